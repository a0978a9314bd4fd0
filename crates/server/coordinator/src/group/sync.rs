//! SyncGroup distributes the assignment of a generation, and Heartbeat shows that a member is
//! alive. Source: `classicGroupSync*`, `classicGroupHeartbeat*` of `GroupMetadataManager`.

use std::collections::HashMap;

use bytes::Bytes;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{HeartbeatRequest, SyncGroupRequest, SyncGroupResponse};

use super::classic_group::sync_error;
use super::records::group_metadata_record;
use super::{
    AfterCommit, ClassicGroup, ClassicGroupState, Completed, Effects, Group, GroupShard, OpContext,
    ParkedResponse, TimerKey, WaiterId,
};
use crate::timers::Now;

impl GroupShard {
    /// Handles a SyncGroup. The response is sent to `waiter`, now or later.
    pub fn sync_group(&mut self, now: Now, request: SyncGroupRequest, waiter: WaiterId) -> Effects {
        match self.groups.get(&request.group_id) {
            Some(Group::Consumer(group)) if !group.is_empty() => {
                let response = self.sync_consumer_group(now, &request);
                Effects {
                    completed: vec![completed_sync(waiter, response)],
                    ..Effects::default()
                }
            }
            Some(Group::Classic(group)) if !group.is_in(ClassicGroupState::Empty) => {
                let group_id = request.group_id.clone();
                self.with_group(now, &group_id, |group, context| {
                    group.sync(request, waiter, context)
                })
            }
            _ => Effects {
                completed: vec![completed_sync(
                    waiter,
                    sync_error(ErrorCode::UnknownMemberId),
                )],
                ..Effects::default()
            },
        }
    }

    /// Handles a Heartbeat. `RebalanceInProgress` requests a rejoin, but renews the session.
    pub fn heartbeat(&mut self, now: Now, request: &HeartbeatRequest) -> Result<(), ErrorCode> {
        if matches!(self.groups.get(&request.group_id), Some(Group::Consumer(_))) {
            return self.heartbeat_consumer_group(now, request);
        }
        let mut result = Err(ErrorCode::UnknownMemberId);
        self.with_group(now, &request.group_id, |group, context| {
            result = group.heartbeat(request, context)
        });
        result
    }
}

impl OpContext<'_> {
    fn answer_sync(&mut self, waiter: WaiterId, response: SyncGroupResponse) {
        self.effects
            .completed
            .push(completed_sync(waiter, response));
    }
}

impl ClassicGroup {
    fn sync(&mut self, request: SyncGroupRequest, waiter: WaiterId, context: &mut OpContext<'_>) {
        if let Err(error) = self.validate_sync(&request) {
            return context.answer_sync(waiter, sync_error(error));
        }

        match self.state {
            ClassicGroupState::PreparingRebalance => {
                context.answer_sync(waiter, sync_error(ErrorCode::RebalanceInProgress));
            }
            ClassicGroupState::CompletingRebalance => {
                // A second SyncGroup replaces the first one, which its sender has abandoned.
                self.complete_sync(
                    &request.member_id,
                    sync_error(ErrorCode::RebalanceInProgress),
                    &mut context.effects,
                );
                if let Some(member) = self.members.get_mut(&request.member_id) {
                    member.awaiting_sync = Some(waiter);
                }
                self.remove_pending_sync(&request.member_id, context);
                if self.is_leader(&request.member_id) {
                    self.store_assignment(request, context);
                }
            }
            ClassicGroupState::Stable => {
                self.remove_pending_sync(&request.member_id, context);
                let assignment = self
                    .member(&request.member_id)
                    .map(|member| member.assignment.clone())
                    .unwrap_or_default();
                let response = SyncGroupResponse {
                    protocol_type: self.protocol_type.clone(),
                    protocol_name: self.protocol_name.clone(),
                    assignment,
                    ..SyncGroupResponse::default()
                };
                context.answer_sync(waiter, response);
            }
            ClassicGroupState::Empty | ClassicGroupState::Dead => {
                context.answer_sync(waiter, sync_error(ErrorCode::UnknownMemberId));
            }
        }
    }

    fn validate_sync(&self, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        if self.is_in(ClassicGroupState::Dead) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        self.validate_member(&request.member_id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation_id {
            return Err(ErrorCode::IllegalGeneration);
        }

        let differs = |sent: &Option<String>, own: &Option<String>| {
            sent.is_some() && own.is_some() && sent != own
        };
        if differs(&request.protocol_type, &self.protocol_type)
            || differs(&request.protocol_name, &self.protocol_name)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    fn remove_pending_sync(&mut self, member_id: &str, context: &mut OpContext<'_>) {
        self.pending_sync_members.remove(member_id);
        if self.pending_sync_members.is_empty() {
            context.timers.cancel(&TimerKey::Sync {
                group_id: self.group_id.clone(),
            });
        }
    }

    /// Stores the leader's assignment, which takes effect when it is committed. Members that it
    /// does not contain get an empty assignment.
    fn store_assignment(&mut self, request: SyncGroupRequest, context: &mut OpContext<'_>) {
        let assignment: HashMap<String, Bytes> = request
            .assignments
            .into_iter()
            .map(|entry| (entry.member_id, entry.assignment))
            .collect();
        tracing::debug!(
            group = self.group_id,
            generation = self.generation_id,
            members = self.members.len(),
            "assignment received"
        );

        context
            .effects
            .records
            .push(group_metadata_record(self, |member| {
                assignment
                    .get(&member.member_id)
                    .cloned()
                    .unwrap_or_default()
            }));
        context.effects.after_commit = Some(AfterCommit::AssignmentStored {
            group_id: self.group_id.clone(),
            generation_id: self.generation_id,
            assignment,
        });
    }

    /// Handles the result of writing an assignment. Ignored if another rebalance has started.
    pub(super) fn assignment_stored(
        &mut self,
        generation_id: i32,
        mut assignment: HashMap<String, Bytes>,
        result: Result<(), ErrorCode>,
        context: &mut OpContext<'_>,
    ) {
        if !self.is_in(ClassicGroupState::CompletingRebalance)
            || generation_id != self.generation_id
        {
            return;
        }

        match result {
            Ok(()) => {
                for member in self.members.values_mut() {
                    member.assignment = assignment.remove(&member.member_id).unwrap_or_default();
                }
                self.propagate_assignment(ErrorCode::None, context);
                self.transition_to(context.now, ClassicGroupState::Stable);
            }
            Err(error) => {
                self.reset_assignment_with_error(error, context);
                self.maybe_prepare_rebalance_or_complete_join(
                    "the assignment could not be stored",
                    context,
                );
            }
        }
    }

    /// Fails all parked SyncGroup requests with `error`.
    pub(super) fn reset_assignment_with_error(
        &mut self,
        error: ErrorCode,
        context: &mut OpContext<'_>,
    ) {
        for member in self.members.values_mut() {
            member.assignment = Bytes::new();
        }
        self.propagate_assignment(error, context);
    }

    /// Responds to all parked SyncGroup requests with their members' assignments and `error`.
    fn propagate_assignment(&mut self, error: ErrorCode, context: &mut OpContext<'_>) {
        let (protocol_type, protocol_name) = match error {
            ErrorCode::None => (self.protocol_type.clone(), self.protocol_name.clone()),
            _ => (None, None),
        };

        for member_id in self.member_ids() {
            let Some(member) = self.members.get(&member_id) else {
                continue;
            };
            let session_timeout_ms = member.session_timeout_ms;
            let response = SyncGroupResponse {
                protocol_type: protocol_type.clone(),
                protocol_name: protocol_name.clone(),
                assignment: member.assignment.clone(),
                error_code: error.code(),
                ..SyncGroupResponse::default()
            };

            if self.complete_sync(&member_id, response, &mut context.effects) {
                // Restart the session timeout, which was not enforced while the SyncGroup was
                // parked.
                context.schedule_heartbeat(&self.group_id, &member_id, session_timeout_ms);
            }
        }
    }

    fn heartbeat(
        &mut self,
        request: &HeartbeatRequest,
        context: &mut OpContext<'_>,
    ) -> Result<(), ErrorCode> {
        if self.is_in(ClassicGroupState::Dead) {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        self.validate_member(&request.member_id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation_id {
            return Err(ErrorCode::IllegalGeneration);
        }

        match self.state {
            ClassicGroupState::Empty | ClassicGroupState::Dead => Err(ErrorCode::UnknownMemberId),
            ClassicGroupState::PreparingRebalance => {
                self.renew_session(&request.member_id, context);
                Err(ErrorCode::RebalanceInProgress)
            }
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                self.renew_session(&request.member_id, context);
                Ok(())
            }
        }
    }

    pub(super) fn renew_session(&mut self, member_id: &str, context: &mut OpContext<'_>) {
        if let Some(member) = self.members.get(member_id) {
            context.schedule_heartbeat(&self.group_id, member_id, member.session_timeout_ms);
        }
    }
}

fn completed_sync(waiter: WaiterId, response: SyncGroupResponse) -> Completed {
    Completed {
        waiter,
        response: ParkedResponse::Sync(response),
    }
}
