//! Finds the member that has sent a heartbeat. A static member is known by its instance id, so that
//! it can stop, return under another member id, and keep its tasks. Source:
//! `GroupMetadataManager.getOrMaybeCreateStaticStreamsGroupMember`.

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::StreamsGroupHeartbeatRequest;

use super::member::StreamsGroupMember;
use super::tasks::AssignedTasks;
use super::{StreamsError, StreamsGroup, records};
use crate::group::modern::LEAVE_GROUP_STATIC_MEMBER_EPOCH;
use crate::group::records::GroupRecord;

/// Looks up the existing member that sent the heartbeat.
pub(super) fn existing_member<'a>(
    group: &'a StreamsGroup,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<&'a StreamsGroupMember, StreamsError> {
    let member_id = &request.member_id;
    let Some(instance) = &request.instance_id else {
        return group.member(member_id);
    };

    if let Some(member) = group.members().get(member_id)
        && member.instance_id == request.instance_id
    {
        return Ok(member);
    }

    Err(match group.static_member(instance) {
        None => StreamsError::new(
            ErrorCode::UnknownMemberId,
            &format!("Instance id {instance} is unknown."),
        ),
        Some(other) => {
            let message = format!(
                "Static member {member_id} with instance id {instance} was fenced by member {}.",
                other.member_id
            );
            StreamsError::new(ErrorCode::FencedInstanceId, &message)
        }
    })
}

/// Builds the joining member, adding replacement records if it takes over a static member.
pub(super) fn joining_member(
    group: &StreamsGroup,
    request: &StreamsGroupHeartbeatRequest,
    max_size: usize,
    records: &mut Vec<GroupRecord>,
) -> Result<StreamsGroupMember, StreamsError> {
    let member_id = &request.member_id;
    if let Some(instance) = &request.instance_id
        && let Some(old) = group.static_member(instance)
    {
        return replace_static_member(group, old, instance, member_id, records);
    }

    if group.members().len() >= max_size && !group.members().contains_key(member_id) {
        let message =
            format!("The streams group has reached its maximum capacity of {max_size} members.");
        return Err(StreamsError::new(ErrorCode::GroupMaxSizeReached, &message));
    }
    Ok(group.member_or_new(member_id))
}

/// Gives the tasks of a static member that has left to its successor, `member_id`.
fn replace_static_member(
    group: &StreamsGroup,
    old: &StreamsGroupMember,
    instance: &str,
    member_id: &str,
    records: &mut Vec<GroupRecord>,
) -> Result<StreamsGroupMember, StreamsError> {
    let group_id = &group.group_id;
    if old.member_epoch != LEAVE_GROUP_STATIC_MEMBER_EPOCH {
        let message = format!(
            "Static member {member_id} with instance id {instance} cannot join the group because \
             the instance id is owned by {} member.",
            old.member_id
        );
        return Err(StreamsError::new(ErrorCode::UnreleasedInstanceId, &message));
    }

    // Differs: Kafka overwrites the other member, whose tasks then have no owner.
    if old.member_id != member_id && group.members().contains_key(member_id) {
        let message = format!(
            "Instance {instance} cannot join as {member_id}, because another member has that id."
        );
        return Err(StreamsError::new(ErrorCode::InvalidRequest, &message));
    }

    let member = StreamsGroupMember {
        member_id: member_id.to_owned(),
        member_epoch: 0,
        previous_member_epoch: 0,
        ..old.clone()
    };

    // Keep the old member's timers in case this write fails.
    records.extend(records::remove_member(group_id, &old.member_id));
    records.push(records::member_metadata(group_id, &member));
    records.push(records::target_assignment(
        group_id,
        member_id,
        &group.target(&old.member_id),
    ));
    records.push(records::current_assignment(group_id, &member));
    tracing::info!(
        group = group_id,
        instance,
        old = old.member_id,
        new = member_id,
        "static member rejoined"
    );

    Ok(member)
}

/// Marks a static member as temporarily left. It keeps its tasks until its session expires.
pub(super) fn mark_temporarily_left(member: &StreamsGroupMember) -> StreamsGroupMember {
    let mut left = member.clone();
    left.member_epoch = LEAVE_GROUP_STATIC_MEMBER_EPOCH;
    left.pending_revocation = AssignedTasks::default();
    for epochs in left.assigned.active.values_mut() {
        epochs.values_mut().for_each(|epoch| *epoch = 0);
    }
    left
}
