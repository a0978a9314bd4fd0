//! Caches the positions of a segment's latest batches. Most fetches read at the log end, and the
//! cache saves them a header scan of up to 8 KiB.

use std::collections::VecDeque;

use super::BatchPosition;

/// The cache size, enough for the batches that arrive during one fetch round trip.
const MAX_CACHED_BATCHES: usize = 8;

/// Each batch with its last offset.
///
/// Invariant: the cached batches are contiguous and end with the segment's last batch.
#[derive(Default)]
pub(super) struct LatestBatches(VecDeque<(BatchPosition, i64)>);

impl LatestBatches {
    pub(super) fn push(&mut self, batch: BatchPosition, last_offset: i64) {
        if self.0.len() == MAX_CACHED_BATCHES {
            self.0.pop_front();
        }
        self.0.push_back((batch, last_offset));
    }

    /// Returns the offset after the segment's last batch, if cached.
    pub(super) fn next_offset(&self) -> Option<i64> {
        self.0.back().map(|(_, last_offset)| last_offset + 1)
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns the first batch whose last offset is at least `offset`, if cached.
    pub(super) fn find_batch_position(&self, offset: i64) -> Option<BatchPosition> {
        let (first, _) = self.0.front()?;
        if offset < first.base_offset {
            return None;
        }
        self.0
            .iter()
            .find(|(_, last_offset)| *last_offset >= offset)
            .map(|&(batch, _)| batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_batches_are_found_and_older_ones_are_not() {
        let mut latest = LatestBatches::default();
        assert_eq!(latest.find_batch_position(0), None);

        // The batches cover offsets 0 to 8, 10 to 18 and so on, with gaps in between.
        let batch = |n: i64| BatchPosition {
            base_offset: n * 10,
            position: n as u64 * 100,
            size_bytes: 100,
        };
        (0..12).for_each(|n| latest.push(batch(n), n * 10 + 8));
        assert_eq!(
            latest.find_batch_position(39),
            None,
            "perhaps an older one reaches it"
        );
        assert_eq!(latest.find_batch_position(40), Some(batch(4)));
        assert_eq!(latest.find_batch_position(48), Some(batch(4)));
        assert_eq!(latest.find_batch_position(49), Some(batch(5)));
        assert_eq!(latest.find_batch_position(118), Some(batch(11)));
        assert_eq!(latest.find_batch_position(119), None);

        latest.clear();
        assert_eq!(latest.find_batch_position(118), None);
    }
}
