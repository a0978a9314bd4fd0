//! Keeps a replica with a hole (a gap of lost records) out of the ISR. Kafka has no such check.
//!
//! A gap in the offsets does not prove a hole, because the topic may have been compacted once, and the
//! metadata has no history. So a follower asks the leader about each gap in its own log: it fetches
//! there first, which also keeps it from counting as in sync. And it refuses a gap in the leader's
//! log only where it knows that nothing was compacted.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use ottla_log::storage::config::LogConfig;
use ottla_wire::protocol::batch::Batches;

/// What a follower knows of gaps in its partition.
#[derive(Default)]
pub(super) struct Gaps {
    /// The gaps in its own log that the leader has not confirmed, in their order.
    unconfirmed: VecDeque<Range<i64>>,
    /// The topic's config when the follower last had all committed records. While that is in force and
    /// does not compact, no later record can be missing.
    caught_up_under: Option<Arc<LogConfig>>,
}

impl Gaps {
    pub(super) fn new(unconfirmed: Vec<Range<i64>>) -> Gaps {
        Gaps { unconfirmed: unconfirmed.into(), caught_up_under: None }
    }

    /// Returns where to fetch for a log with these offsets.
    pub(super) fn fetch_offset(&mut self, log: Range<i64>) -> i64 {
        self.forget_below(log.start);
        self.unconfirmed.retain(|gap| gap.end <= log.end);
        self.unconfirmed.front().map_or(log.end, |gap| gap.start)
    }

    /// Returns the end of the gap that the follower asks about.
    pub(super) fn first_gap_end(&self) -> Option<i64> {
        self.unconfirmed.front().map(|gap| gap.end)
    }

    /// Notes that the records before `offset` were deleted.
    pub(super) fn forget_below(&mut self, offset: i64) {
        self.unconfirmed.retain(|gap| gap.end > offset);
        if let Some(gap) = self.unconfirmed.front_mut() {
            gap.start = gap.start.max(offset);
        }
    }

    /// Returns the gap at `fetch_offset` if the leader's `records` show that it is data loss.
    pub(super) fn hole(&mut self, fetch_offset: i64, records: &[u8]) -> Option<Range<i64>> {
        let gap = self.unconfirmed.front().filter(|gap| gap.start == fetch_offset)?.clone();
        let mut headers = Batches::new(records).map_while(Result::ok).map(|batch| *batch.header()).peekable();
        headers.peek()?;
        // Compaction leaves empty batches, which differ between replicas.
        if headers.any(|header| header.base_offset < gap.end && header.record_count > 0) {
            return Some(gap);
        }
        self.unconfirmed.pop_front();
        None
    }

    /// Records that the follower has all committed records, or with `None` that it truncated.
    pub(super) fn set_caught_up(&mut self, config: Option<Arc<LogConfig>>) {
        self.caught_up_under = config;
    }

    /// Returns the batches before the first gap that compaction cannot have left, and that gap.
    /// Compaction stays below the high watermark.
    pub(super) fn batches_before_hole<'a>(
        &self,
        config: &Arc<LogConfig>,
        fetch_offset: i64,
        high_watermark: i64,
        records: &'a [u8],
    ) -> (&'a [u8], Option<Range<i64>>) {
        if config.cleanup_policy.compact {
            return (records, None);
        }
        let is_never_compacted = self.caught_up_under.as_ref().is_some_and(|known| Arc::ptr_eq(known, config));
        let (mut next_offset, mut len) = (fetch_offset, 0);
        for batch in Batches::new(records).map_while(Result::ok) {
            let base_offset = batch.header().base_offset;
            if base_offset > next_offset && (is_never_compacted || next_offset >= high_watermark) {
                return (&records[..len], Some(next_offset..base_offset));
            }
            (next_offset, len) = (batch.header().next_offset(), len + batch.bytes().len());
        }
        (records, None)
    }
}
