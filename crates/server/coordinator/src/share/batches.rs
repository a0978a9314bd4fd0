//! The delivery states of ranges of offsets, and how new ones replace old ones. Source:
//! `PersisterStateBatch`, `PersisterStateBatchCombiner`.
//!
//! Invariant: [`combine`] returns sorted, non-overlapping batches and merges adjacent ones with the
//! same state. On overlap, the higher delivery count wins, then the later delivery state.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use ottla_wire::protocol::messages::{
    read_share_group_state_response, share_snapshot_value, share_update_value,
    write_share_group_state_request,
};

/// The protocol's codes for [`StateBatch::delivery_state`]. An acquired record is never persisted,
/// so readers of the state see it as available.
pub mod delivery_state {
    pub const AVAILABLE: i8 = 0;
    pub const ACQUIRED: i8 = 1;
    pub const ACKNOWLEDGED: i8 = 2;
    /// The record is waiting to be written to the dead-letter queue (KIP-1191).
    pub const ARCHIVING: i8 = 3;
    pub const ARCHIVED: i8 = 4;

    /// Returns whether this state never changes again.
    pub fn is_terminal(state: i8) -> bool {
        matches!(state, ACKNOWLEDGED | ARCHIVED)
    }
}

/// The delivery state of the records from `first_offset` to `last_offset`, inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    pub first_offset: i64,
    pub last_offset: i64,
    /// One of [`delivery_state`].
    pub delivery_state: i8,
    pub delivery_count: i16,
}

impl StateBatch {
    fn rank(&self) -> (i16, i8) {
        (self.delivery_count, self.delivery_state)
    }
}

/// Implements conversions between [`StateBatch`] and each protocol message's own batch type.
macro_rules! state_batch_of {
    ($($message:ident),*) => {$(
        impl From<&$message::StateBatch> for StateBatch {
            fn from(batch: &$message::StateBatch) -> StateBatch {
                StateBatch {
                    first_offset: batch.first_offset,
                    last_offset: batch.last_offset,
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                }
            }
        }

        impl From<&StateBatch> for $message::StateBatch {
            fn from(batch: &StateBatch) -> $message::StateBatch {
                $message::StateBatch {
                    first_offset: batch.first_offset,
                    last_offset: batch.last_offset,
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                    ..Default::default()
                }
            }
        }
    )*};
}

state_batch_of!(
    share_snapshot_value,
    share_update_value,
    read_share_group_state_response,
    write_share_group_state_request
);

/// A batch that covers the current offset in [`combine`]. The highest-ranked one wins.
struct ActiveBatch(StateBatch);

impl Ord for ActiveBatch {
    fn cmp(&self, other: &ActiveBatch) -> Ordering {
        (self.0.rank(), self.0.last_offset).cmp(&(other.0.rank(), other.0.last_offset))
    }
}

impl PartialOrd for ActiveBatch {
    fn partial_cmp(&self, other: &ActiveBatch) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ActiveBatch {
    fn eq(&self, other: &ActiveBatch) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for ActiveBatch {}

/// Removes the highest-ranked batches while they end before `offset`.
fn pop_ended(active: &mut BinaryHeap<ActiveBatch>, offset: i64) {
    while active.peek().is_some_and(|top| top.0.last_offset < offset) {
        active.pop();
    }
}

/// Merges `new` into `old` and drops offsets below `start_offset` (-1 keeps everything). Ignores
/// batches with an inverted offset range.
pub fn combine(old: &[StateBatch], new: &[StateBatch], start_offset: i64) -> Vec<StateBatch> {
    let mut batches: Vec<StateBatch> = old
        .iter()
        .chain(new)
        .copied()
        .filter(|batch| batch.first_offset <= batch.last_offset)
        .collect();

    if start_offset != -1 {
        batches.retain(|batch| batch.last_offset >= start_offset);
        for batch in &mut batches {
            batch.first_offset = batch.first_offset.max(start_offset);
        }
    }

    batches.sort_by_key(|batch| batch.first_offset);

    // Sweep through the offsets. Each round emits one range in which the same batch wins.
    let mut combined: Vec<StateBatch> = Vec::with_capacity(batches.len());
    let mut active: BinaryHeap<ActiveBatch> = BinaryHeap::new();
    let mut next_index = 0;
    let mut offset = i64::MIN;

    loop {
        pop_ended(&mut active, offset);
        // Skip the gap before the next batch.
        if active.is_empty() {
            match batches.get(next_index) {
                Some(batch) => offset = batch.first_offset.max(offset),
                None => return combined,
            }
        }

        while let Some(batch) = batches
            .get(next_index)
            .filter(|batch| batch.first_offset <= offset)
        {
            active.push(ActiveBatch(*batch));
            next_index += 1;
        }
        pop_ended(&mut active, offset);

        let Some(ActiveBatch(winner)) = active.peek() else {
            continue;
        };
        // The range ends with the winner, or where another batch begins and may outrank it.
        let end = batches.get(next_index).map_or(winner.last_offset, |batch| {
            winner.last_offset.min(batch.first_offset - 1)
        });

        match combined.last_mut() {
            Some(last) if last.last_offset + 1 == offset && last.rank() == winner.rank() => {
                last.last_offset = end
            }
            _ => combined.push(StateBatch {
                first_offset: offset,
                last_offset: end,
                ..*winner
            }),
        }

        match end.checked_add(1) {
            Some(after) => offset = after,
            None => return combined,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::common::random::Random;

    fn batch(
        first_offset: i64,
        last_offset: i64,
        delivery_state: i8,
        delivery_count: i16,
    ) -> StateBatch {
        StateBatch {
            first_offset,
            last_offset,
            delivery_state,
            delivery_count,
        }
    }

    #[test]
    fn adjacent_batches_with_equal_state_are_merged() {
        assert_eq!(
            combine(&[batch(0, 4, 0, 1)], &[batch(5, 9, 0, 1)], -1),
            [batch(0, 9, 0, 1)]
        );
        assert_eq!(
            combine(&[batch(0, 4, 0, 1)], &[batch(6, 9, 0, 1)], -1),
            [batch(0, 4, 0, 1), batch(6, 9, 0, 1)]
        );
        assert_eq!(
            combine(&[batch(0, 4, 0, 1)], &[batch(5, 9, 2, 1)], -1),
            [batch(0, 4, 0, 1), batch(5, 9, 2, 1)]
        );
    }

    #[test]
    fn higher_delivery_count_wins() {
        assert_eq!(
            combine(&[batch(0, 9, 0, 1)], &[batch(3, 5, 2, 2)], -1),
            [batch(0, 2, 0, 1), batch(3, 5, 2, 2), batch(6, 9, 0, 1)]
        );
        assert_eq!(
            combine(&[batch(0, 9, 0, 2)], &[batch(3, 5, 2, 1)], -1),
            [batch(0, 9, 0, 2)]
        );
        assert_eq!(
            combine(&[batch(0, 9, 0, 1)], &[batch(0, 9, 2, 1)], -1),
            [batch(0, 9, 2, 1)]
        );
        assert_eq!(
            combine(&[batch(0, 3, 0, 3)], &[batch(0, 9, 2, 1)], -1),
            [batch(0, 3, 0, 3), batch(4, 9, 2, 1)]
        );
    }

    #[test]
    fn offsets_before_the_start_offset_are_dropped() {
        assert_eq!(
            combine(&[batch(0, 4, 2, 1), batch(5, 9, 0, 1)], &[], 7),
            [batch(7, 9, 0, 1)]
        );
        assert_eq!(combine(&[batch(0, 4, 2, 1)], &[], 5), []);
        assert_eq!(combine(&[batch(4, 3, 2, 1)], &[], -1), []);
        assert_eq!(
            combine(&[batch(0, i64::MAX, 2, 1)], &[batch(5, i64::MAX, 2, 1)], 1),
            [batch(1, i64::MAX, 2, 1)]
        );
    }

    #[test]
    fn every_offset_has_the_greatest_state_that_covers_it() {
        for seed in 0..500 {
            let mut random = Random::new(seed);
            let mut some = |count: u64| -> Vec<StateBatch> {
                (0..random.below(count))
                    .map(|_| {
                        let first = random.below(40) as i64;
                        let state = [0, 2, 4][random.below(3) as usize];
                        batch(
                            first,
                            first + random.below(12) as i64,
                            state,
                            random.below(4) as i16,
                        )
                    })
                    .collect()
            };

            let old = some(8);
            let new = some(8);
            let start_offset = if seed % 3 == 0 {
                -1
            } else {
                random.below(20) as i64
            };
            let combined = combine(&old, &new, start_offset);
            assert!(
                combined
                    .windows(2)
                    .all(|pair| pair[0].last_offset < pair[1].first_offset),
                "seed {seed}"
            );

            for offset in 0..60 {
                let covering = |batches: &[StateBatch]| -> Vec<(i16, i8)> {
                    batches
                        .iter()
                        .filter(|batch| (batch.first_offset..=batch.last_offset).contains(&offset))
                        .map(StateBatch::rank)
                        .collect()
                };

                let expected = covering(&old)
                    .into_iter()
                    .chain(covering(&new))
                    .max()
                    .filter(|_| offset >= start_offset);
                assert_eq!(
                    covering(&combined).into_iter().next(),
                    expected,
                    "seed {seed}, offset {offset}"
                );
            }
        }
    }
}
