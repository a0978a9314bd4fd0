//! Share groups (KIP-932), whose members share the records of partitions. A partition may have any
//! number of members. Source: `modern.share.ShareGroup`, the share parts of `GroupMetadataManager`.
//!
//! - `heartbeat` handles ShareGroupHeartbeat: joining, leaving, and moving to the target
//!   assignment.
//! - `state_partitions` tracks the share partitions that have a state at the share coordinator.
//!   Only those are assigned.
//! - `offsets` sets and deletes the offsets of groups without members, through the share
//!   coordinator.
//! - `describe` handles ShareGroupDescribe.
//!
//! Partitions need not be revoked first, so a member reaches its target in one step.
//!
//! Operations that involve the share coordinator have two phases. The first logs the intent and
//! returns a request to send ([`StateInitialization`], [`StateDeletion`]). The second logs the
//! result.

mod describe;
mod heartbeat;
mod member;
mod offsets;
pub(super) mod records;
mod replay;
mod state_partitions;

#[cfg(test)]
mod tests;

pub use heartbeat::validate_share_group_heartbeat;
pub use member::ShareGroupMember;
pub use offsets::OffsetDeletion;
pub use state_partitions::{InitTopic, StateDeletion, StateInitialization, StatePartitions};

use ottla_wire::protocol::error_code::ErrorCode;

use super::modern::ModernGroup;
use super::{GroupError, GroupShard};
use crate::group::Group;

/// The protocol type in ListGroups.
pub const SHARE_PROTOCOL_TYPE: &str = "share";

/// One share group.
#[derive(Clone, Debug, PartialEq)]
pub struct ShareGroup {
    pub(super) common: ModernGroup<ShareGroupMember>,
    /// `None` until the first share partition is initialized.
    state_partitions: Option<StatePartitions>,
}

impl ShareGroup {
    pub(super) fn new(group_id: &str) -> ShareGroup {
        ShareGroup {
            common: ModernGroup::new(group_id),
            state_partitions: None,
        }
    }

    pub fn group_id(&self) -> &str {
        self.common.group_id()
    }

    pub fn common(&self) -> &ModernGroup<ShareGroupMember> {
        &self.common
    }

    /// Returns the group's initializing, initialized and deleting share partitions.
    pub fn state_partitions(&self) -> Option<&StatePartitions> {
        self.state_partitions.as_ref()
    }

    pub fn members(&self) -> impl Iterator<Item = &ShareGroupMember> {
        self.common.members().values()
    }

    pub fn member(&self, member_id: &str) -> Option<&ShareGroupMember> {
        self.common.member(member_id)
    }

    fn known_member(&self, member_id: &str) -> Result<&ShareGroupMember, GroupError> {
        self.member(member_id).ok_or_else(|| {
            GroupError::new(
                ErrorCode::UnknownMemberId,
                format!(
                    "Member {member_id} is not a member of group {}.",
                    self.group_id()
                ),
            )
        })
    }

    pub fn is_empty(&self) -> bool {
        self.common.members().is_empty()
    }

    pub fn state_name(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }
}

impl GroupShard {
    /// Returns the share group with this id, or GROUP_ID_NOT_FOUND.
    pub fn share_group(&self, group_id: &str) -> Result<&ShareGroup, GroupError> {
        match self.group(group_id) {
            Some(Group::Share(group)) => Ok(group),
            Some(_) => Err(GroupError::not_found(format!(
                "Group {group_id} is not a share group."
            ))),
            None => Err(GroupError::not_found(format!(
                "Group {group_id} not found."
            ))),
        }
    }
}
