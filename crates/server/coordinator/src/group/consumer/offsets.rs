//! Checks whether a member of a consumer group may commit and read offsets. Source:
//! `validateOffsetCommit`, `validateOffsetFetch` of `ConsumerGroup`.

use std::collections::BTreeMap;

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

use super::{ConsumerGroup, ConsumerGroupMember};

/// The partitions that a member may commit offsets for: all, or only those it has owned since the
/// epoch in its request. The latter lets a member commit safely with a stale epoch (KIP-1251).
#[derive(Clone, Debug)]
pub enum CommitPermission {
    Everything,
    /// The member's partitions with their assignment epochs.
    SinceEpoch {
        member: Box<ConsumerGroupMember>,
        member_epoch: i32,
    },
    /// The input partitions of a streams group member's tasks.
    SinceTaskEpoch {
        since: BTreeMap<String, BTreeMap<i32, i32>>,
        member_epoch: i32,
    },
}

impl CommitPermission {
    pub fn check(&self, topic: &str, topic_id: Uuid, partition: i32) -> Result<(), ErrorCode> {
        let (assignment_epoch, member_epoch, error) = match self {
            CommitPermission::Everything => return Ok(()),
            CommitPermission::SinceEpoch {
                member,
                member_epoch,
            } => (
                member.partition_epoch(topic_id, partition),
                member_epoch,
                stale_epoch_error(member),
            ),
            CommitPermission::SinceTaskEpoch {
                since,
                member_epoch,
            } => {
                let assignment_epoch = since
                    .get(topic)
                    .and_then(|partitions| partitions.get(&partition))
                    .copied();
                (assignment_epoch, member_epoch, ErrorCode::StaleMemberEpoch)
            }
        };

        if assignment_epoch.is_some_and(|epoch| *member_epoch >= epoch) {
            Ok(())
        } else {
            Err(error)
        }
    }
}

/// Returns the error code for an epoch mismatch, which depends on the member's protocol.
fn stale_epoch_error(member: &ConsumerGroupMember) -> ErrorCode {
    if member.uses_classic_protocol() {
        ErrorCode::IllegalGeneration
    } else {
        ErrorCode::StaleMemberEpoch
    }
}

impl ConsumerGroup {
    /// Validates the member and epoch of an offset commit, in the same order as Kafka.
    pub(in crate::group) fn validate_offset_commit(
        &self,
        member_id: &str,
        group_instance_id: Option<&str>,
        member_epoch: i32,
        is_transactional: bool,
        api_version: i16,
    ) -> Result<CommitPermission, ErrorCode> {
        // Admin clients and standalone consumers may commit only to an empty group.
        if member_epoch < 0 && self.is_empty() {
            return Ok(CommitPermission::Everything);
        }

        // Producers that send no group metadata are fenced by their producer epoch.
        if is_transactional
            && member_epoch == -1
            && member_id.is_empty()
            && group_instance_id.is_none()
        {
            return Ok(CommitPermission::Everything);
        }

        let member = self.member(member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if !is_transactional && !member.uses_classic_protocol() && api_version < 9 {
            return Err(ErrorCode::UnsupportedVersion);
        }

        match member_epoch.cmp(&member.member_epoch) {
            std::cmp::Ordering::Equal => Ok(CommitPermission::Everything),
            std::cmp::Ordering::Greater => Err(stale_epoch_error(member)),
            std::cmp::Ordering::Less => Ok(CommitPermission::SinceEpoch {
                member: Box::new(member.clone()),
                member_epoch,
            }),
        }
    }

    pub(in crate::group) fn validate_offset_fetch(
        &self,
        member_id: Option<&str>,
        member_epoch: i32,
    ) -> Result<(), ErrorCode> {
        // Admin clients send neither a member id nor an epoch.
        if member_id.is_none() && member_epoch < 0 {
            return Ok(());
        }

        let member_id = member_id.unwrap_or("");
        let member = self.member(member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if member.member_epoch == member_epoch {
            Ok(())
        } else {
            Err(stale_epoch_error(member))
        }
    }
}
