//! Finds out how many of a group's unread offsets are records, for lag checks.
//!
//! A dead consumer of a compacted topic seems to keep up, because newer records replace its unread
//! ones. A consumer of transactions seems further behind than it is, because markers and aborted
//! records have offsets. The batch headers tell these cases apart. Offsets beyond the fetched ones
//! count as records, as in Kafka's lag.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_client_core::AbortedFilter;
use ottla_client_core::admin::{Admin, IsolationLevel};
use ottla_client_core::lag::{Fetcher, NextRecord};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::Batches;
use ottla_wire::protocol::messages::fetch_request::FetchPartition;
use ottla_wire::protocol::messages::fetch_response::AbortedTransaction;
use tokio::time::Instant;

use super::group::{GroupStatus, OffsetCounts, PartitionStatus};
use super::lag::Lag;

/// A fetch ends at the end of a segment, so a partition's megabyte is read in several of them.
const MAX_FETCHES: usize = 4;
const FETCH_BYTES: i32 = 256 << 10;

impl PartitionStatus {
    /// Returns whether offsets that are gone may have been markers and aborted records.
    pub fn may_have_transactions(&self) -> bool {
        self.counts.has_transactions
            || self.position.is_blocked()
            || self.position.unread() == Some(0)
    }

    /// Returns the largest number of records that were deleted unread. An application that commits
    /// the offset after its last record is one marker behind, and must pass when that is deleted.
    pub fn deleted_records(&self) -> i64 {
        match self.position.deleted() {
            1 if self.may_have_transactions() => 0,
            deleted => deleted,
        }
    }

    /// Returns the largest number of records that were deleted or compacted before the next one.
    pub fn removed_records(&self) -> i64 {
        self.deleted_records().saturating_add(self.counts.compacted)
    }
}

impl GroupStatus {
    /// Returns the lag that a check compares with its limit. Removed records count, so that neither
    /// retention nor compaction can make a failing check pass.
    pub fn unread_records(&self) -> Lag {
        let lag = self.lag();
        let mut min = lag.min();
        let mut max = lag.max;

        for (_, status) in &self.partitions {
            let counts = status.counts;
            let removed = status.removed_records();
            let to_min = match status.position.next {
                // Without Read on the topic, a last offset cannot be told from a marker.
                NextRecord::Unknown if status.position.unread() == Some(1) => -1,
                _ if status.may_have_transactions() => -counts.missing,
                _ => removed,
            };
            let to_max = removed.saturating_add(counts.unexplained);

            min = min.saturating_add(to_min - counts.non_records);
            max = max.map(|max| max.saturating_add(to_max - counts.non_records));
        }

        Lag {
            total: Some(min.max(0)),
            max,
        }
    }
}

/// A pass over the batch headers of one partition.
struct Scan<'a> {
    /// The offsets that are left to look at.
    offsets: Range<i64>,
    /// The offsets from the first unread one to the group's next record.
    gap: Range<i64>,
    counts: &'a mut OffsetCounts,
}

/// Sets `counts` in the partitions whose next records are known. Unless `is_thorough`, it fetches
/// only where records may have been removed.
pub(crate) async fn count_offsets(admin: &Admin, group: &mut GroupStatus, is_thorough: bool) {
    let mut scans = BTreeMap::new();
    for (partition, status) in &mut group.partitions {
        let position = status.position;
        let (NextRecord::Readable(next), Some(first), Some(end), None) = (
            position.next,
            position.first_unread(),
            position.readable_end(),
            position.share_lag,
        ) else {
            continue;
        };

        // A gap of one offset is not worth a request: every transaction leaves one.
        let has_gap = next.offset - first > 1;
        if has_gap {
            status.counts.unexplained = next.offset - first;
        }
        if has_gap || is_thorough || position.deleted() == 1 {
            let scan = Scan {
                offsets: first..if is_thorough { end } else { next.offset + 1 },
                gap: first..next.offset,
                counts: &mut status.counts,
            };
            scans.insert(partition.clone(), scan);
        }
    }

    let cluster = admin.cluster();
    let deadline = Instant::now() + cluster.call_timeout();
    for _ in 0..MAX_FETCHES {
        let wanted = scans.iter().map(|(partition, scan)| {
            let fetch = FetchPartition {
                partition: partition.partition,
                fetch_offset: scan.offsets.start,
                partition_max_bytes: FETCH_BYTES,
                ..Default::default()
            };
            (partition.topic.clone(), fetch)
        });

        let fetched = cluster.fetch(wanted.collect(), IsolationLevel::ReadCommitted, deadline);
        for topic in fetched.await {
            for data in topic.partitions {
                let partition = TopicPartition::new(&topic.topic, data.partition_index);
                if let Some(scan) = scans.get_mut(&partition)
                    && let Some(bytes) = data.records.as_ref().and_then(|it| it.as_bytes())
                {
                    scan.add(bytes, data.aborted_transactions.unwrap_or_default());
                }
            }
        }
        scans.retain(|_, scan| !scan.offsets.is_empty());
    }
}

impl Scan<'_> {
    /// Counts the offsets in batches that were fetched from the start of `offsets`.
    fn add(&mut self, batches: &[u8], aborted: Vec<AbortedTransaction>) {
        let Scan {
            offsets,
            gap,
            counts,
        } = self;
        let mut filter = AbortedFilter::new(aborted);

        for batch in Batches::new(batches).flatten() {
            let header = batch.header();
            if header.base_offset >= offsets.end {
                break;
            }

            // The offsets after a marker that cannot be read count as records.
            let Ok(is_aborted) = filter.is_aborted(&batch) else {
                break;
            };
            counts.has_transactions |= header.is_transactional();

            let missing_before = (header.base_offset - offsets.start).max(0);
            let missing_within = header.count_from_offsets() - i64::from(header.record_count);
            if offsets.start < gap.end && missing_before + missing_within > 0 {
                counts.compacted = gap.end - gap.start;
            }
            if header.base_offset > gap.end {
                counts.missing += missing_before;
            }
            if header.last_offset() >= gap.end {
                counts.missing += missing_within;
                if header.is_control() || is_aborted {
                    counts.non_records += i64::from(header.record_count);
                }
            }
            offsets.start = header.next_offset();
        }

        if offsets.start >= gap.end || counts.compacted > 0 {
            counts.unexplained = 0;
        }
    }
}
