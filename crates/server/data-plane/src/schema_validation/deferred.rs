//! Preserves an idempotent producer's batch order when a schema registry failure forces a retry.
//!
//! The log accepts any sequence number from an unknown producer, so a new producer's second batch
//! could otherwise be appended before its first.

use std::collections::HashMap;

use parking_lot::Mutex;

/// The maximum number of tracked producers per topic. Above it, all entries are cleared.
const MAX_PRODUCERS: usize = 10_000;

/// A batch's position in its producer's sequence.
#[derive(Clone, Copy)]
pub(super) struct BatchPosition {
    pub(super) partition: i32,
    /// Tracked because the producer may have advanced under another leader.
    pub(super) leader_epoch: i32,
    pub(super) producer_id: i64,
    pub(super) producer_epoch: i16,
    pub(super) base_sequence: i32,
}

impl BatchPosition {
    fn producer(&self) -> (i32, i64) {
        (self.partition, self.producer_id)
    }

    fn comes_after(&self, other: &BatchPosition) -> bool {
        // Sequence numbers wrap around after `i32::MAX`.
        let distance = self.base_sequence.wrapping_sub(other.base_sequence) & i32::MAX;
        (self.leader_epoch, self.producer_epoch) == (other.leader_epoch, other.producer_epoch)
            && (1..i32::MAX / 2).contains(&distance)
    }
}

/// The batch that each producer of a topic has yet to retry.
#[derive(Default)]
pub(super) struct DeferredBatches(Mutex<HashMap<(i32, i64), BatchPosition>>);

impl DeferredBatches {
    pub(super) fn would_overtake_deferred(&self, place: &BatchPosition) -> bool {
        self.0
            .lock()
            .get(&place.producer())
            .is_some_and(|deferred| place.comes_after(deferred))
    }

    /// Records whether an in-order batch was deferred.
    pub(super) fn note(&self, place: BatchPosition, is_deferred: bool) {
        let mut places = self.0.lock();
        if is_deferred {
            if places.len() == MAX_PRODUCERS {
                places.clear();
            }
            places.insert(place.producer(), place);
        } else if !places.is_empty() {
            places.remove(&place.producer());
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }
}
