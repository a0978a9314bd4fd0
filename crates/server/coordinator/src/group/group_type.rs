//! A group of any type. Source: `Group`.

use ottla_wire::protocol::error_code::ErrorCode;

use super::consumer::CommitPermission;
use super::offsets::OffsetAndMetadata;
use super::share::SHARE_PROTOCOL_TYPE;
use super::streams::{self, StreamsGroup};
use super::{
    CONSUMER_PROTOCOL_TYPE, ClassicGroup, ClassicGroupState, ConsumerGroup, GroupShard, ShareGroup,
};

/// The group type, as reported by ListGroups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum GroupType {
    Classic,
    Consumer,
    Share,
    Streams,
}

impl GroupType {
    pub fn name(self) -> &'static str {
        match self {
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
            GroupType::Share => "share",
            GroupType::Streams => "streams",
        }
    }

    /// Returns whether an empty group of this type may be replaced by a classic one.
    pub(super) fn may_become_classic(self) -> bool {
        matches!(
            self,
            GroupType::Classic | GroupType::Consumer | GroupType::Streams
        )
    }
}

/// The error code and message with which a group request is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct GroupError {
    pub error: ErrorCode,
    pub message: String,
}

impl GroupError {
    pub fn new(error: ErrorCode, message: impl Into<String>) -> GroupError {
        GroupError {
            error,
            message: message.into(),
        }
    }

    /// Returns a GROUP_ID_NOT_FOUND error.
    pub fn not_found(message: impl Into<String>) -> GroupError {
        GroupError::new(ErrorCode::GroupIdNotFound, message)
    }
}

/// A classic, consumer, share or streams group.
#[derive(Clone, Debug)]
pub enum Group {
    Classic(Box<ClassicGroup>),
    Consumer(Box<ConsumerGroup>),
    Share(Box<ShareGroup>),
    Streams(Box<StreamsGroup>),
}

impl Group {
    pub fn group_type(&self) -> GroupType {
        match self {
            Group::Classic(_) => GroupType::Classic,
            Group::Consumer(_) => GroupType::Consumer,
            Group::Share(_) => GroupType::Share,
            Group::Streams(_) => GroupType::Streams,
        }
    }

    pub fn group_id(&self) -> &str {
        match self {
            Group::Classic(group) => group.group_id(),
            Group::Consumer(group) => group.group_id(),
            Group::Share(group) => group.group_id(),
            Group::Streams(group) => &group.group_id,
        }
    }

    /// Returns the state's name, as used in DescribeGroups and ListGroups.
    pub fn state_name(&self) -> &'static str {
        match self {
            Group::Classic(group) => group.state().name(),
            Group::Consumer(group) => group.state().name(),
            Group::Share(group) => group.state_name(),
            Group::Streams(group) => group.state().name(),
        }
    }

    /// Returns whether the group has no members. A joining member counts as a member.
    pub fn is_empty(&self) -> bool {
        match self {
            Group::Classic(group) => group.is_in(ClassicGroupState::Empty),
            Group::Consumer(group) => group.is_empty(),
            Group::Share(group) => group.is_empty(),
            Group::Streams(group) => group.is_empty(),
        }
    }

    pub fn member_count(&self) -> usize {
        match self {
            Group::Classic(group) => group.members().count(),
            Group::Consumer(group) => group.members().count(),
            Group::Share(group) => group.members().count(),
            Group::Streams(group) => group.members().len(),
        }
    }

    pub fn protocol_type(&self) -> &str {
        match self {
            Group::Classic(group) => group.protocol_type().unwrap_or(""),
            Group::Consumer(_) => CONSUMER_PROTOCOL_TYPE,
            Group::Share(_) => SHARE_PROTOCOL_TYPE,
            Group::Streams(_) => streams::PROTOCOL_TYPE,
        }
    }

    pub fn is_subscribed_to_topic(&self, topic: &str) -> bool {
        match self {
            Group::Classic(group) => group.is_subscribed_to_topic(topic),
            Group::Consumer(group) => group.common().subscribed_topics().contains(topic),
            Group::Share(group) => group.common().subscribed_topics().contains(topic),
            Group::Streams(group) => group.is_subscribed_to(topic),
        }
    }

    /// Forces a topic metadata refresh on the next heartbeat.
    pub(super) fn request_metadata_refresh(&mut self) {
        match self {
            // Classic members detect topic metadata changes on the client side.
            Group::Classic(_) => {}
            Group::Consumer(group) => group.common.request_metadata_refresh(),
            Group::Share(group) => group.common.request_metadata_refresh(),
            Group::Streams(group) => group.request_metadata_refresh(),
        }
    }

    /// Checks whether this member, with this generation or member epoch, may commit offsets.
    pub(super) fn validate_offset_commit(
        &self,
        member_id: &str,
        group_instance_id: Option<&str>,
        epoch: i32,
        is_transactional: bool,
        api_version: i16,
    ) -> Result<CommitPermission, ErrorCode> {
        match self {
            Group::Classic(group) => {
                group.validate_offset_commit(
                    member_id,
                    group_instance_id,
                    epoch,
                    is_transactional,
                )?;
                Ok(CommitPermission::Everything)
            }
            Group::Consumer(group) => group.validate_offset_commit(
                member_id,
                group_instance_id,
                epoch,
                is_transactional,
                api_version,
            ),
            // The share coordinator stores the offsets of share groups.
            Group::Share(_) => Err(ErrorCode::GroupIdNotFound),
            Group::Streams(group) => group.validate_offset_commit(
                member_id,
                group_instance_id,
                epoch,
                is_transactional,
                api_version,
            ),
        }
    }

    /// Validates the member epoch of an OffsetFetch. Requests without a member id always pass.
    pub(super) fn validate_offset_fetch(
        &self,
        member_id: Option<&str>,
        member_epoch: i32,
    ) -> Result<(), ErrorCode> {
        match self {
            // Classic OffsetFetch names no member, and a dead group has no offsets.
            Group::Classic(_) => Ok(()),
            Group::Consumer(group) => group.validate_offset_fetch(member_id, member_epoch),
            Group::Share(_) => Err(ErrorCode::GroupIdNotFound),
            Group::Streams(group) => group.validate_offset_fetch(member_id, member_epoch),
        }
    }

    /// Checks that the group allows OffsetDelete. Subscribed topics are checked separately.
    pub(super) fn validate_offset_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Group::Classic(group) => group.validate_offset_delete(),
            Group::Consumer(_) | Group::Streams(_) => Ok(()),
            Group::Share(_) => Err(ErrorCode::GroupIdNotFound),
        }
    }

    pub(super) fn validate_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Group::Classic(group) if group.is_in(ClassicGroupState::Dead) => {
                Err(ErrorCode::GroupIdNotFound)
            }
            group if group.is_empty() => Ok(()),
            _ => Err(ErrorCode::NonEmptyGroup),
        }
    }

    /// Returns whether the offset is past its retention. Subscribed topics never expire.
    pub(super) fn is_offset_expired(
        &self,
        topic: &str,
        offset: &OffsetAndMetadata,
        now_ms: i64,
        retention_ms: i64,
    ) -> bool {
        let empty_since_ms = match self {
            Group::Classic(group) => {
                return group.is_offset_expired(topic, offset, now_ms, retention_ms);
            }
            Group::Consumer(group) => group.empty_since_ms,
            Group::Streams(group) => group.empty_since_ms,
            Group::Share(_) => return false,
        };
        // Retention counts from the commit or from when the last member left, whichever is later.
        let since_ms = empty_since_ms
            .unwrap_or(i64::MIN)
            .max(offset.commit_timestamp_ms);

        !self.is_subscribed_to_topic(topic) && offset.has_expired(since_ms, now_ms, retention_ms)
    }

    /// Returns whether the group is removed when it has neither members nor offsets. The offsets of
    /// share groups are stored elsewhere.
    pub(super) fn should_expire(&self) -> bool {
        !matches!(self, Group::Share(_))
    }
}

impl GroupShard {
    /// Looks up a group during replay, creating it with `new` if `create` is set. Returns `None` if
    /// the group does not exist or has a different type.
    pub(super) fn persisted_group(
        &mut self,
        group_id: &str,
        group_type: GroupType,
        create: bool,
        new: impl FnOnce(&str) -> Group,
    ) -> Option<&mut Group> {
        let may_create = match self.groups.get(group_id) {
            // A group that only has offsets is converted, except to a share group, as in Kafka.
            Some(Group::Classic(group)) => group.is_simple() && group_type != GroupType::Share,
            Some(_) => false,
            None => true,
        };
        if create && may_create {
            self.groups.insert(group_id.to_owned(), new(group_id));
        }

        let group = self.groups.get_mut(group_id)?;
        if group.group_type() == group_type {
            return Some(group);
        }

        if create {
            tracing::error!(
                group = group_id,
                "skipping a {} group's record for a group of another type",
                group_type.name()
            );
        }

        None
    }
}
