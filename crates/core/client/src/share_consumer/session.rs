//! The client side of a share session, which lets requests list only changed partitions.
//!
//! Invariant: each request has the next session epoch. After a lost response or a session error a
//! new session begins, and the broker releases the records acquired in the old one.
//! Source: `ShareSessionHandler`, `ShareRequestMetadata`; KIP-932.

use std::collections::BTreeSet;

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

use super::TopicIdPartition;

const INITIAL_EPOCH: i32 = 0;
/// The epoch that closes a share session.
pub(super) const FINAL_EPOCH: i32 = -1;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Session {
    epoch: i32,
    partitions: BTreeSet<TopicIdPartition>,
}

/// The changes to a session's partitions that a fetch sends.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Changes {
    pub(super) added: Vec<TopicIdPartition>,
    pub(super) removed: Vec<TopicIdPartition>,
}

impl Session {
    pub(super) fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Returns whether the next request opens a session, and so cannot carry acknowledgements.
    pub(super) fn is_new(&self) -> bool {
        self.epoch == INITIAL_EPOCH
    }

    pub(super) fn partition(&self, topic_id: Uuid, partition: i32) -> Option<&TopicIdPartition> {
        self.partitions
            .iter()
            .find(|member| member.key() == (topic_id, partition))
    }

    /// Sets the session's partitions.
    pub(super) fn read(&mut self, partitions: BTreeSet<TopicIdPartition>) -> Changes {
        let before = if self.is_new() {
            BTreeSet::new()
        } else {
            std::mem::take(&mut self.partitions)
        };
        let changes = Changes {
            added: partitions.difference(&before).cloned().collect(),
            removed: before.difference(&partitions).cloned().collect(),
        };
        self.partitions = partitions;
        changes
    }

    /// Handles the top-level error code of a response.
    pub(super) fn answered(&mut self, code: ErrorCode) {
        use ErrorCode::{InvalidShareSessionEpoch, ShareSessionLimitReached, ShareSessionNotFound};
        self.epoch = match self.epoch {
            _ if matches!(
                code,
                ShareSessionNotFound | InvalidShareSessionEpoch | ShareSessionLimitReached
            ) =>
            {
                INITIAL_EPOCH
            }
            i32::MAX => 1,
            epoch => epoch + 1,
        };
    }

    /// Resets the session after a missing response or a disconnect.
    pub(super) fn lost(&mut self) {
        self.epoch = INITIAL_EPOCH;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::common::topic_partition::TopicPartition;

    fn partition(number: i32, id: u128) -> TopicIdPartition {
        TopicIdPartition {
            topic_partition: TopicPartition::new("t", number),
            topic_id: Uuid::from_u128(id),
        }
    }

    #[test]
    fn session_sends_only_changed_partitions() {
        let mut session = Session::default();
        let changes = session.read([partition(0, 1), partition(1, 1)].into());
        assert_eq!((changes.added.len(), changes.removed.len()), (2, 0));
        session.answered(ErrorCode::None);
        assert_eq!(session.epoch(), 1);
        // The topic was deleted and created again.
        let changes = session.read([partition(0, 2), partition(1, 1)].into());
        assert_eq!(
            (changes.added, changes.removed),
            (vec![partition(0, 2)], vec![partition(0, 1)])
        );
        assert_eq!(
            session.read([partition(0, 2), partition(1, 1)].into()),
            Changes::default()
        );
    }

    #[test]
    fn session_restarts_only_when_lost() {
        let mut session = Session::default();
        session.read([partition(0, 1)].into());
        session.answered(ErrorCode::None);
        session.answered(ErrorCode::UnknownTopicId);
        assert_eq!(session.epoch(), 2, "the broker has counted the request");
        session.answered(ErrorCode::ShareSessionNotFound);
        assert!(session.is_new());
        assert_eq!(
            session.read([partition(0, 1)].into()).added,
            [partition(0, 1)]
        );
        session.answered(ErrorCode::None);
        session.lost();
        assert!(session.is_new());
    }
}
