//! Keeps the last megabytes of a disk free of records, so that a full broker can still store
//! metadata, write checkpoints, apply retention and start.

use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};

use ottla_wire::common::topic_name::CLUSTER_METADATA;

use crate::storage::{fs, open_files};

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

/// Like [`fs::space`], but a disk that seems to have no room also counts what XFS has speculatively
/// allocated for growing files. That can be as much as their size, and XFS takes it back when a
/// write needs it. Truncating the files would release it too, but waits for their writeback.
/// Returns `None` if the file system reports no size.
pub(in crate::storage) fn usable_space(dir: &Path) -> Option<(u64, u64)> {
    let (total, mut free) = fs::space(dir).ok().filter(|&(total, _)| total > 0)?;
    if !has_room((total, free)) {
        free += fs::xfs_device(dir).map_or(0, open_files::preallocated_bytes);
    }
    Some((total, free))
}

/// The bytes that may be appended before the free space is checked again.
#[derive(Debug, Default)]
pub(in crate::storage) struct SpaceBudget(AtomicI64);

impl SpaceBudget {
    /// Returns whether `bytes` may be appended to `topic`. `space` gives the total and free bytes.
    /// A disk that `is_full` stays so until it has room, or small batches would overtake large
    /// ones.
    #[inline]
    pub(in crate::storage) fn claim(
        &self,
        topic: &str,
        bytes: u64,
        is_full: bool,
        space: impl FnOnce() -> Option<(u64, u64)>,
    ) -> bool {
        let budget = self.0.fetch_sub(bytes.cast_signed(), Ordering::Relaxed);
        if budget > bytes.cast_signed() {
            return true;
        }

        // Some file systems report no size.
        let (total, free) = space()
            .filter(|&(total, _)| total > 0)
            .unwrap_or((0, u64::MAX));
        let reserved = reserved_bytes(total);
        let left = free.saturating_sub(bytes);
        let min_free = if is_full && !has_room((total, free)) {
            u64::MAX
        } else {
            reserved
        };

        // Other writers may share the disk, so only a part of its space is taken for granted.
        let new_budget = MAX_UNCHECKED_BYTES.min(left.saturating_sub(min_free) / 4);
        self.0.store(new_budget.cast_signed(), Ordering::Relaxed);

        // Consumers need the internal topics to go on reading.
        left >= min_free
            || (topic.starts_with("__") && left >= reserved / 2)
            || topic == CLUSTER_METADATA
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
        let budget = SpaceBudget::default();
        let mut free = 32_000;
        let left = ["t", "__consumer_offsets", CLUSTER_METADATA].map(|topic| {
            while free > 0 && budget.claim(topic, 10, false, || Some((32_000, free))) {
                free -= 10;
            }
            free
        });
        assert_eq!(left, [1000, 500, 0]);
        assert!(budget.claim("t", 10, false, || Some((0, 0))));
    }

    #[test]
    fn a_full_disk_rejects_even_small_batches_until_it_has_room() {
        let budget = SpaceBudget::default();
        let claims = [
            ("t", 2999),
            ("__consumer_offsets", 2999),
            ("t", 2989),
            ("t", 3000),
        ];
        assert_eq!(
            claims.map(|(topic, free)| budget.claim(topic, 10, true, || Some((32_000, free)))),
            [false, true, false, true]
        );
    }
}
