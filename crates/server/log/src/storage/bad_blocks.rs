//! The blocks of one file that its disk cannot read: bad sectors, or on btrfs and ZFS any corruption.
//!
//! They are remembered, because a failing read can take seconds, and so that all readers of the file
//! agree on what is readable even if the errors come and go.

use std::ops::Range;
use std::path::Path;
use std::sync::{MutexGuard, OnceLock};

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::internal::sync::Mutex;

/// The unit in which reads fail, and to which those that bypass the page cache must be aligned.
pub(super) const BLOCK_BYTES: usize = 4096;
const BLOCK_BYTES_U64: u64 = BLOCK_BYTES as u64;

/// The unreadable byte ranges of a file, sorted and not adjacent.
#[derive(Default)]
pub(super) struct BadBlocks(OnceLock<Box<Mutex<Vec<Range<u64>>>>>);

/// Returns the block that holds the byte at `position`.
pub(super) fn block_at(position: u64) -> Range<u64> {
    let start = position - position % BLOCK_BYTES_U64;
    start..start + BLOCK_BYTES_U64
}

/// Splits `bytes` at the boundaries of blocks.
pub(super) fn split_into_blocks(bytes: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let starts = (block_at(bytes.start).start..bytes.end).step_by(BLOCK_BYTES);
    starts.map(move |start| start.max(bytes.start)..(start + BLOCK_BYTES_U64).min(bytes.end))
}

pub(super) fn ranges_overlap(a: &Range<u64>, b: &Range<u64>) -> bool {
    a.start < b.end && b.start < a.end
}

/// Returns what to do about a bad block in a segment in `dir`, while the broker is stopped.
pub(super) fn repair_advice(dir: &Path, topic_partition: &TopicPartition) -> String {
    format!(
        "If another replica has {topic_partition}, wait until it is the leader, then delete {} and start this broker, which copies \
         the partition again. Only on the last replica, run ottla check --accept-loss {topic_partition} {}",
        dir.display(),
        dir.parent().unwrap_or(dir).display()
    )
}

impl BadBlocks {
    /// Returns `None`, without a lock, for a file that never had a bad block.
    fn ranges(&self) -> Option<MutexGuard<'_, Vec<Range<u64>>>> {
        self.0.get().map(|ranges| ranges.lock())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges().is_none_or(|ranges| ranges.is_empty())
    }

    pub(super) fn all(&self) -> Vec<Range<u64>> {
        self.ranges().map(|ranges| ranges.clone()).unwrap_or_default()
    }

    pub(super) fn first_overlapping(&self, bytes: Range<u64>) -> Option<Range<u64>> {
        self.ranges()?.iter().find(|range| ranges_overlap(range, &bytes)).cloned()
    }

    /// Adds the block that holds `position`, and returns the range that it is now part of. A long
    /// range grows by a quarter at a time, so that a file that is unreadable throughout costs few reads.
    pub(super) fn add(&self, position: u64) -> Range<u64> {
        let mut ranges = self.0.get_or_init(Box::default).lock();
        let mut added = block_at(position);
        if let Some(before) = ranges.iter().find(|range| range.end == added.start) {
            added.end = added.end.max(block_at(before.end + (before.end - before.start) / 4).start);
        }
        ranges.retain(|range| {
            let touches = range.start <= added.end && added.start <= range.end;
            if touches {
                added = added.start.min(range.start)..added.end.max(range.end);
            }
            !touches
        });
        let at = ranges.partition_point(|range| range.start < added.start);
        ranges.insert(at, added.clone());
        added
    }

    pub(super) fn forget(&self, is_gone: impl Fn(&Range<u64>) -> bool) {
        if let Some(mut ranges) = self.ranges() {
            ranges.retain(|range| !is_gone(range));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_blocks_are_joined_and_an_unreadable_gigabyte_takes_few_reads() {
        let bad = BadBlocks::default();
        for block in [5, 1, 3, 2] {
            bad.add(block * BLOCK_BYTES_U64 + 7);
        }
        assert_eq!(bad.all(), [BLOCK_BYTES_U64..4 * BLOCK_BYTES_U64, 5 * BLOCK_BYTES_U64..6 * BLOCK_BYTES_U64]);
        assert_eq!((bad.first_overlapping(0..BLOCK_BYTES_U64), bad.first_overlapping(4 * BLOCK_BYTES_U64..u64::MAX)), (None, Some(5 * BLOCK_BYTES_U64..6 * BLOCK_BYTES_U64)));
        let ends = std::iter::successors(Some(0), |end| Some(bad.add(*end).end));
        assert!(ends.take_while(|end| *end < 1 << 30).count() < 100);
    }
}
