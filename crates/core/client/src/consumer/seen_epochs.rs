//! Tracks leader epochs from committed offsets and seeks, to detect stale metadata. A former
//! leader's log may end before the offset, which would wrongly reset the position.
//!
//! Source: `Metadata.updateLastSeenEpochIfNewer`; KIP-320.

use std::collections::BTreeMap;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;

struct SeenEpoch {
    epoch: i32,
    /// Zero if unknown; filled in when the epoch is compared with metadata.
    topic_id: Uuid,
    has_warned: bool,
}

#[derive(Default)]
pub(super) struct SeenEpochs(BTreeMap<TopicPartition, SeenEpoch>);

impl SeenEpochs {
    /// Records a partition's leader epoch, if it is newer than any seen so far.
    pub(super) fn note(&mut self, partition: &TopicPartition, topic_id: Uuid, epoch: Option<i32>) {
        if let Some(epoch) = epoch
            && self.0.get(partition).is_none_or(|seen| seen.epoch < epoch)
        {
            let seen = SeenEpoch {
                epoch,
                topic_id,
                has_warned: false,
            };
            self.0.insert(partition.clone(), seen);
        }
    }

    pub(super) fn forget(&mut self, partition: &TopicPartition) {
        self.0.remove(partition);
    }

    /// Returns whether an epoch newer than `leader_epoch` (negative on old brokers) was seen.
    pub(super) fn is_outdated(
        &mut self,
        partition: &TopicPartition,
        topic_id: Uuid,
        leader_epoch: i32,
    ) -> bool {
        let Some(seen) = self.0.get_mut(partition) else {
            return false;
        };
        if leader_epoch < 0 {
            return false;
        }

        // Cached epochs never decrease, and a recreated topic restarts its epochs.
        if leader_epoch >= seen.epoch || (!seen.topic_id.is_zero() && seen.topic_id != topic_id) {
            self.forget(partition);
            return false;
        }

        seen.topic_id = topic_id;
        if !std::mem::replace(&mut seen.has_warned, true) {
            tracing::warn!(
                "an offset of {partition} has the leader epoch {}, but the brokers name \
                 {leader_epoch}: waiting for newer metadata; if the offset comes from another \
                 cluster, commit it without its epoch",
                seen.epoch
            );
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epoch_of_deleted_topic_does_not_block_recreated_topic() {
        let partition = TopicPartition::new("t", 0);
        let mut epochs = SeenEpochs::default();
        epochs.note(&partition, Uuid::ZERO, Some(5));
        epochs.note(&partition, Uuid::ZERO, Some(2));
        assert!(epochs.is_outdated(&partition, Uuid::from_u128(7), 4));
        assert!(!epochs.is_outdated(&partition, Uuid::from_u128(7), -1));
        assert!(!epochs.is_outdated(&partition, Uuid::from_u128(8), 0));
    }
}
