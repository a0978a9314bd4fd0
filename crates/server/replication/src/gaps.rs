//! Keeps a replica with a hole (a gap of lost records) out of the ISR. Kafka has no such check.
//!
//! An offset gap does not prove data loss: the topic may have been compacted in the past, and the
//! metadata has no config history. So a follower verifies each local gap by fetching that offset
//! from the leader first, which also keeps it out of the ISR. It rejects a gap in the leader's log
//! only if compaction is ruled out.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use ottla_log::storage::config::LogConfig;
use ottla_wire::protocol::batch::Batches;

/// A follower's state for verifying offset gaps against the leader.
#[derive(Default)]
pub(super) struct Gaps {
    /// The local offset gaps not yet verified against the leader, in offset order.
    unconfirmed: VecDeque<Range<i64>>,
    /// The topic config when the follower last reached the high watermark. While this config is
    /// unchanged and compaction is off, later offsets cannot have legitimate gaps.
    caught_up_under: Option<Arc<LogConfig>>,
    /// Whether the node has finished or abandoned its attempt to fill the holes.
    pub(super) is_repair_over: bool,
    /// The replicas that this one, as the leader, has yet to ask about its gaps. `None` means all.
    pub(super) awaited_replicas: Option<Vec<i32>>,
}

impl Gaps {
    pub(super) fn new(unconfirmed: Vec<Range<i64>>) -> Gaps {
        Gaps {
            unconfirmed: unconfirmed.into(),
            ..Gaps::default()
        }
    }

    /// Returns the next fetch offset: the first unverified gap, or else the log end offset.
    pub(super) fn fetch_offset(&mut self, log: Range<i64>) -> i64 {
        self.forget_below(log.start);
        self.unconfirmed.retain(|gap| gap.end <= log.end);
        self.unconfirmed.front().map_or(log.end, |gap| gap.start)
    }

    pub(super) fn first_gap_end(&self) -> Option<i64> {
        self.unconfirmed.front().map(|gap| gap.end)
    }

    /// Returns whether `offsets` overlap a gap that some replica may be able to fill.
    pub(super) fn is_unverified(&self, offsets: Range<i64>) -> bool {
        let overlaps = |gap: &Range<i64>| gap.start < offsets.end && offsets.start < gap.end;
        self.unconfirmed.iter().any(overlaps)
            && self
                .awaited_replicas
                .as_ref()
                .is_none_or(|ids| !ids.is_empty())
    }

    /// Discards the gap that ends at offset `end`.
    pub(super) fn forget(&mut self, end: i64) {
        self.unconfirmed.retain(|gap| gap.end != end);
    }

    /// Discards the gaps below `offset`, after the records there were deleted.
    pub(super) fn forget_below(&mut self, offset: i64) {
        self.unconfirmed.retain(|gap| gap.end > offset);
        if let Some(gap) = self.unconfirmed.front_mut() {
            gap.start = gap.start.max(offset);
        }
    }

    /// Returns the gap at `fetch_offset` if the leader's `records` show that it is data loss.
    pub(super) fn hole(&mut self, fetch_offset: i64, records: &[u8]) -> Option<Range<i64>> {
        let gap = self
            .unconfirmed
            .front()
            .filter(|gap| gap.start == fetch_offset)?
            .clone();
        let mut headers = Batches::new(records)
            .map_while(Result::ok)
            .map(|batch| *batch.header())
            .peekable();

        // A response without batches proves nothing, so the gap stays unverified.
        headers.peek()?;

        // Compaction leaves empty batches, which differ between replicas.
        if headers.any(|header| header.base_offset < gap.end && header.record_count > 0) {
            return Some(gap);
        }

        self.unconfirmed.pop_front();
        None
    }

    /// Records that the follower reached the high watermark. Pass `None` after a truncation.
    pub(super) fn set_caught_up(&mut self, config: Option<Arc<LogConfig>>) {
        self.caught_up_under = config;
    }

    /// Finds the first offset gap that compaction cannot explain, and returns it with the batches
    /// before it. Compaction only removes records below the high watermark.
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

        let is_never_compacted = self
            .caught_up_under
            .as_ref()
            .is_some_and(|known| Arc::ptr_eq(known, config));
        let mut next_offset = fetch_offset;
        let mut len = 0;
        for batch in Batches::new(records).map_while(Result::ok) {
            let base_offset = batch.header().base_offset;
            if base_offset > next_offset && (is_never_compacted || next_offset >= high_watermark) {
                return (&records[..len], Some(next_offset..base_offset));
            }
            next_offset = batch.header().next_offset();
            len += batch.bytes().len();
        }
        (records, None)
    }
}
