//! Determines which part of a partition of `__share_group_state` is redundant. Source:
//! `ShareCoordinatorOffsetsManager`.
//!
//! Recovery starts from each share partition's latest snapshot, so everything before the oldest of
//! these snapshots can be deleted.

use std::collections::{BTreeSet, HashMap};

use super::SharePartitionKey;

/// The log offset of each share partition's latest snapshot.
#[derive(Debug, Default)]
pub(super) struct SnapshotOffsets {
    by_key: HashMap<SharePartitionKey, i64>,
    ordered: BTreeSet<i64>,
    last_redundant_offset: Option<i64>,
}

impl SnapshotOffsets {
    /// Notes a snapshot or a tombstone of `key` at `offset`.
    pub(super) fn update(&mut self, key: &SharePartitionKey, offset: i64, is_delete: bool) {
        if let Some(previous) = self.by_key.insert(key.clone(), offset) {
            self.ordered.remove(&previous);
        }
        self.ordered.insert(offset);
        self.last_redundant_offset = self.ordered.first().copied();
        if is_delete {
            self.by_key.remove(key);
            self.ordered.remove(&offset);
        }
    }

    pub(super) fn last_redundant_offset(&self) -> Option<i64> {
        self.last_redundant_offset.filter(|&offset| offset > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::common::uuid::Uuid;

    fn key(partition: i32) -> SharePartitionKey {
        SharePartitionKey {
            group_id: "g".to_owned(),
            topic_id: Uuid::from_u128(1),
            partition,
        }
    }

    #[test]
    fn log_is_redundant_below_the_oldest_live_snapshot() {
        let mut offsets = SnapshotOffsets::default();
        offsets.update(&key(0), 0, false);
        offsets.update(&key(1), 10, false);
        assert_eq!(offsets.last_redundant_offset(), None);
        offsets.update(&key(0), 20, false);
        assert_eq!(offsets.last_redundant_offset(), Some(10));
        offsets.update(&key(1), 30, false);
        assert_eq!(offsets.last_redundant_offset(), Some(20));
    }

    #[test]
    fn deleted_state_does_not_block_pruning() {
        let mut offsets = SnapshotOffsets::default();
        offsets.update(&key(0), 5, false);
        offsets.update(&key(1), 10, false);
        offsets.update(&key(0), 15, true);
        assert_eq!(offsets.last_redundant_offset(), Some(10));
        offsets.update(&key(1), 20, true);
        assert_eq!(offsets.last_redundant_offset(), Some(20));
    }
}
