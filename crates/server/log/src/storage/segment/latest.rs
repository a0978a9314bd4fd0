//! Remembers where the last batches of a segment begin. Most fetches read at the end of the log;
//! this spares them a search of the file, which reads up to 8 KiB and looks at each header in it.

use std::collections::VecDeque;

use super::BatchPosition;

/// The cache size, enough for the batches that arrive during one fetch round trip.
const MAX_CACHED_BATCHES: usize = 8;

/// Invariant: the batches are adjacent, and the last of them is the last of the segment.
#[derive(Default)]
pub(super) struct LatestBatches(VecDeque<(BatchPosition, i64)>);

impl LatestBatches {
    /// Adds an appended batch, whose last offset is `last_offset`.
    pub(super) fn push(&mut self, batch: BatchPosition, last_offset: i64) {
        if self.0.len() == MAX_CACHED_BATCHES {
            self.0.pop_front();
        }
        self.0.push_back((batch, last_offset));
    }

    /// Returns the offset after the segment's last batch, if that is remembered.
    pub(super) fn next_offset(&self) -> Option<i64> {
        self.0.back().map(|(_, last_offset)| last_offset + 1)
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns the segment's first batch whose last offset is at least `offset`, if it is
    /// remembered.
    pub(super) fn find_batch_position(&self, offset: i64) -> Option<BatchPosition> {
        let (first, _) = self.0.front()?;
        if offset < first.base_offset {
            return None;
        }
        self.0.iter().find(|(_, last_offset)| *last_offset >= offset).map(|&(batch, _)| batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_batches_are_found_and_older_ones_are_not() {
        let mut latest = LatestBatches::default();
        assert_eq!(latest.find_batch_position(0), None);
        // Each batch covers ten offsets without the last: 0 to 8, 10 to 18 and so on.
        let batch = |n: i64| BatchPosition { base_offset: n * 10, position: n as u64 * 100, size_bytes: 100 };
        (0..12).for_each(|n| latest.push(batch(n), n * 10 + 8));
        assert_eq!(latest.find_batch_position(39), None, "perhaps an older one reaches it");
        assert_eq!(latest.find_batch_position(40), Some(batch(4)));
        assert_eq!(latest.find_batch_position(48), Some(batch(4)));
        assert_eq!(latest.find_batch_position(49), Some(batch(5)));
        assert_eq!(latest.find_batch_position(118), Some(batch(11)));
        assert_eq!(latest.find_batch_position(119), None);
        latest.clear();
        assert_eq!(latest.find_batch_position(118), None);
    }
}
