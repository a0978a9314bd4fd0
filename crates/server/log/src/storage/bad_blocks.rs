//! Tracks a file's unreadable blocks: bad sectors, or any corruption on btrfs and ZFS.
//!
//! Bad blocks are cached because a failing read can take seconds, and so that all readers see the
//! same result even if errors are intermittent.

use std::ops::Range;
use std::path::Path;
use std::sync::OnceLock;

use ottla_wire::common::topic_partition::TopicPartition;
use parking_lot::{Mutex, MutexGuard};

/// The disk block size: the granularity of read errors and the alignment for direct I/O.
pub(super) const BLOCK_BYTES: usize = 4096;
const BLOCK_BYTES_U64: u64 = BLOCK_BYTES as u64;

/// The unreadable byte ranges of a file, sorted and not adjacent.
#[derive(Default)]
pub(super) struct BadBlocks(OnceLock<Box<Mutex<Vec<Range<u64>>>>>);

pub(super) fn block_at(position: u64) -> Range<u64> {
    let start = position - position % BLOCK_BYTES_U64;
    start..start + BLOCK_BYTES_U64
}

pub(super) fn split_into_blocks(bytes: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let starts = (block_at(bytes.start).start..bytes.end).step_by(BLOCK_BYTES);
    starts.map(move |start| start.max(bytes.start)..(start + BLOCK_BYTES_U64).min(bytes.end))
}

pub(super) fn ranges_overlap(a: &Range<u64>, b: &Range<u64>) -> bool {
    a.start < b.end && b.start < a.end
}

/// Returns instructions for the offline repair of a bad block in a segment in `dir`.
pub(super) fn repair_advice(dir: &Path, topic_partition: &TopicPartition) -> String {
    format!(
        "If another replica has {topic_partition}, wait until it is the leader, then delete {} and \
         start this broker, which copies the partition again. Only on the last replica, run ottla \
         check --accept-loss {topic_partition} {}",
        dir.display(),
        dir.parent().unwrap_or(dir).display()
    )
}

impl BadBlocks {
    /// Locks the ranges, or returns `None` if the file has never had a bad block.
    fn ranges(&self) -> Option<MutexGuard<'_, Vec<Range<u64>>>> {
        self.0.get().map(|ranges| ranges.lock())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges().is_none_or(|ranges| ranges.is_empty())
    }

    pub(super) fn all(&self) -> Vec<Range<u64>> {
        self.ranges()
            .map(|ranges| ranges.clone())
            .unwrap_or_default()
    }

    pub(super) fn first_overlapping(&self, bytes: Range<u64>) -> Option<Range<u64>> {
        self.ranges()?
            .iter()
            .find(|range| ranges_overlap(range, &bytes))
            .cloned()
    }

    /// Marks the block at `position` as bad and returns the merged range. Long ranges grow by 25%
    /// at a time, which limits the failed reads of a completely unreadable file.
    pub(super) fn add(&self, position: u64) -> Range<u64> {
        let mut ranges = self.0.get_or_init(Box::default).lock();
        let mut added = block_at(position);
        if let Some(before) = ranges.iter().find(|range| range.end == added.start) {
            let grown_end = before.end + (before.end - before.start) / 4;
            added.end = added.end.max(block_at(grown_end).start);
        }

        // Replace the ranges that the new one touches by their union.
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

        assert_eq!(
            bad.all(),
            [
                BLOCK_BYTES_U64..4 * BLOCK_BYTES_U64,
                5 * BLOCK_BYTES_U64..6 * BLOCK_BYTES_U64
            ]
        );
        assert_eq!(
            (
                bad.first_overlapping(0..BLOCK_BYTES_U64),
                bad.first_overlapping(4 * BLOCK_BYTES_U64..u64::MAX)
            ),
            (None, Some(5 * BLOCK_BYTES_U64..6 * BLOCK_BYTES_U64))
        );

        let ends = std::iter::successors(Some(0), |end| Some(bad.add(*end).end));
        assert!(ends.take_while(|end| *end < 1 << 30).count() < 100);
    }
}
