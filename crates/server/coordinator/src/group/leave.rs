//! LeaveGroup for one or several members (KIP-345). Source: `classicGroupLeave*` of
//! `GroupMetadataManager`.

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::leave_group_request::MemberIdentity;
use ottla_wire::protocol::messages::leave_group_response::MemberResponse;
use ottla_wire::protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

use super::{ClassicGroup, ClassicGroupState, Effects, Group, GroupShard, OpContext};
use crate::timers::Now;

impl GroupShard {
    /// Handles a LeaveGroup in the form of version 3 and later (`members`). The response is sent
    /// after the records are committed.
    pub fn leave_group(
        &mut self,
        now: Now,
        request: &LeaveGroupRequest,
    ) -> (LeaveGroupResponse, Effects) {
        if matches!(self.groups.get(&request.group_id), Some(Group::Consumer(_))) {
            return self.leave_consumer_group(now, request);
        }
        if self.classic_group(&request.group_id).is_none() {
            let unknown =
                |member: &MemberIdentity| member_response(member, ErrorCode::UnknownMemberId);
            let members = request.members.iter().map(unknown).collect();
            let response = LeaveGroupResponse {
                members,
                ..LeaveGroupResponse::default()
            };
            return (response, Effects::default());
        }

        let mut response = LeaveGroupResponse::default();
        let effects = self.with_group(now, &request.group_id, |group, context| {
            response = group.leave(&request.members, context)
        });
        (response, effects)
    }
}

impl ClassicGroup {
    fn leave(
        &mut self,
        members: &[MemberIdentity],
        context: &mut OpContext<'_>,
    ) -> LeaveGroupResponse {
        if self.is_in(ClassicGroupState::Dead) {
            return LeaveGroupResponse {
                error_code: ErrorCode::CoordinatorNotAvailable.code(),
                ..LeaveGroupResponse::default()
            };
        }

        let mut responses = Vec::with_capacity(members.len());
        let mut has_any_left = false;
        for member in members {
            let result = self.leave_member(member, context);
            has_any_left |= result.is_ok();
            responses.push(member_response(
                member,
                result.err().unwrap_or(ErrorCode::None),
            ));
        }

        if has_any_left {
            match self.state {
                ClassicGroupState::Stable | ClassicGroupState::CompletingRebalance => {
                    self.maybe_prepare_rebalance_or_complete_join("members left", context);
                }
                ClassicGroupState::PreparingRebalance => self.maybe_complete_join_phase(context),
                ClassicGroupState::Empty | ClassicGroupState::Dead => {}
            }
        }

        LeaveGroupResponse {
            members: responses,
            ..LeaveGroupResponse::default()
        }
    }

    fn leave_member(
        &mut self,
        member: &MemberIdentity,
        context: &mut OpContext<'_>,
    ) -> Result<(), ErrorCode> {
        let member_id = if member.member_id.is_empty() {
            // An operator removes a static member by its instance id alone.
            let instance = member
                .group_instance_id
                .as_deref()
                .ok_or(ErrorCode::UnknownMemberId)?;
            self.static_members
                .get(instance)
                .cloned()
                .ok_or(ErrorCode::UnknownMemberId)?
        } else if self.pending_join_members.contains(&member.member_id) {
            member.member_id.clone()
        } else {
            self.validate_member(&member.member_id, member.group_instance_id.as_deref())?;
            member.member_id.clone()
        };

        let reason = member.reason.as_deref().unwrap_or("not provided");
        tracing::info!(
            group = self.group_id,
            member = member_id,
            reason,
            "member left"
        );
        context.cancel_heartbeat(&self.group_id, &member_id);
        self.respond_and_remove_member(&member_id, context);
        Ok(())
    }
}

fn member_response(member: &MemberIdentity, error: ErrorCode) -> MemberResponse {
    MemberResponse {
        member_id: member.member_id.clone(),
        group_instance_id: member.group_instance_id.clone(),
        error_code: error.code(),
        ..MemberResponse::default()
    }
}
