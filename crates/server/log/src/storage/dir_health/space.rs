//! Keeps the last megabytes of a disk free of records, so that a full broker can still store
//! metadata, write checkpoints, apply retention and start.

use std::sync::atomic::{AtomicI64, Ordering};

use ottla_wire::common::topic_name::CLUSTER_METADATA;

const MAX_RESERVED_BYTES: u64 = 32 << 20;
/// The free space is checked at least once per this many appended bytes.
const MAX_UNCHECKED_BYTES: u64 = 16 << 20;

/// Returns how much of a disk of this size is reserved.
pub fn reserved_bytes(total_bytes: u64) -> u64 {
    MAX_RESERVED_BYTES.min(total_bytes / 32)
}

/// Returns whether a disk has enough space to lead partitions, and not be full again at once.
pub fn has_room((total_bytes, free_bytes): (u64, u64)) -> bool {
    free_bytes >= 3 * reserved_bytes(total_bytes)
}

/// The bytes that may be appended before the free space is checked again.
#[derive(Debug, Default)]
pub(in crate::storage) struct SpaceBudget(AtomicI64);

impl SpaceBudget {
    /// Returns whether `bytes` may be appended to `topic`. `space` gives the total and free bytes.
    #[inline]
    pub(in crate::storage) fn claim(&self, topic: &str, bytes: u64, space: impl FnOnce() -> Option<(u64, u64)>) -> bool {
        if self.0.fetch_sub(bytes.cast_signed(), Ordering::Relaxed) > bytes.cast_signed() {
            return true;
        }
        // Some file systems report no size.
        let (total, free) = space().filter(|&(total, _)| total > 0).unwrap_or((0, u64::MAX));
        let (reserved, left) = (reserved_bytes(total), free.saturating_sub(bytes));
        // Other writers may share the disk, so only a part of its space is taken for granted.
        self.0.store(MAX_UNCHECKED_BYTES.min(left.saturating_sub(reserved) / 4).cast_signed(), Ordering::Relaxed);
        // Consumers need the internal topics to go on reading.
        left >= reserved || (topic.starts_with("__") && left >= reserved / 2) || topic == CLUSTER_METADATA
    }

    #[inline]
    pub(in crate::storage) fn is_left(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }

    pub(super) fn reset(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_internal_topics_use_the_reserve() {
        let (budget, mut free) = (SpaceBudget::default(), 32_000);
        let left = ["t", "__consumer_offsets", CLUSTER_METADATA].map(|topic| {
            while free > 0 && budget.claim(topic, 10, || Some((32_000, free))) {
                free -= 10;
            }
            free
        });
        assert_eq!(left, [1000, 500, 0]);
        assert!(budget.claim("t", 10, || Some((0, 0))));
    }
}
