//! JoinGroup: how a member joins a group or its next generation. Source: `classicGroupJoin*` of
//! `GroupMetadataManager`; KIP-394 (a member id before membership), KIP-345 (static members),
//! KIP-814 (skip assignment).

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_wire::protocol::messages::{JoinGroupRequest, JoinGroupResponse};

use super::classic_group::{MemberProtocol, join_effects, join_error, sync_error};
use super::records::{empty_group_metadata_record, group_metadata_record, group_tombstones};
use super::{
    AfterCommit, ClassicGroup, ClassicGroupMember, ClassicGroupState, ClientContext, Completed,
    Effects, Group, GroupCoordinatorConfig, GroupShard, OpContext, ParkedResponse,
    StaticMemberReplaced, TimerAction, TimerKey, WaiterId,
};
use crate::runtime::operation_error;
use crate::timers::Now;

/// The member id that a client sends before it has been assigned one.
const UNKNOWN_MEMBER_ID: &str = "";

/// Performs the request validation that does not depend on group state.
pub fn validate_join_group(
    config: &GroupCoordinatorConfig,
    request: &JoinGroupRequest,
) -> Result<(), ErrorCode> {
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }

    let allowed_timeouts_ms = config.min_session_timeout_ms..=config.max_session_timeout_ms;
    if !allowed_timeouts_ms.contains(&request.session_timeout_ms) {
        return Err(ErrorCode::InvalidSessionTimeout);
    }
    Ok(())
}

impl GroupShard {
    /// Handles a JoinGroup that has passed [`validate_join_group`]. The response is sent to
    /// `waiter`, now or later. For a consumer group this may request a resolution of regular
    /// expressions ([`GroupShard::take_regex_resolution`]).
    pub fn join_group(
        &mut self,
        now: Now,
        client: &ClientContext,
        request: JoinGroupRequest,
        waiter: WaiterId,
    ) -> Effects {
        let group_id = request.group_id.clone();
        let is_unknown_member = request.member_id == UNKNOWN_MEMBER_ID;
        let mut tombstones = Vec::new();
        let mut replaced_group = None;
        match self.groups.get(&group_id) {
            None | Some(Group::Classic(_)) => {}
            Some(Group::Consumer(group)) if !group.is_empty() => {
                return self.join_consumer_group(now, client, request, waiter);
            }
            Some(group) if !group.group_type().may_become_classic() || !group.is_empty() => {
                let response = join_error(UNKNOWN_MEMBER_ID, ErrorCode::InconsistentGroupProtocol);
                return join_effects(waiter, response);
            }
            Some(_) if !is_unknown_member => {
                let response = join_error(&request.member_id, ErrorCode::UnknownMemberId);
                return join_effects(waiter, response);
            }
            // The existing group is empty, so a new classic group replaces it.
            Some(group) => {
                group_tombstones(group, &mut tombstones);
                replaced_group = self.groups.remove(&group_id);
            }
        }

        let is_new_group = !self.groups.contains_key(&group_id);
        if is_new_group {
            if !is_unknown_member {
                let response = join_error(&request.member_id, ErrorCode::UnknownMemberId);
                return join_effects(waiter, response);
            }

            let group = ClassicGroup::empty(&group_id, Some(now.wall_ms));
            self.groups
                .insert(group_id.clone(), Group::Classic(Box::new(group)));
            self.replaced_group = replaced_group;
        }

        let mut effects = self.with_group(now, &group_id, |group, context| {
            if !group.accepts_joining_member(&request.member_id, context.config) {
                group.remove(&request.member_id);
                context.answer_join(
                    waiter,
                    join_error(UNKNOWN_MEMBER_ID, ErrorCode::GroupMaxSizeReached),
                );
            } else if is_unknown_member {
                group.join_new_member(client, request, waiter, context);
            } else {
                group.join_existing_member(client, request, waiter, context);
            }
        });

        if is_new_group && effects.records.is_empty() {
            // The group must be in the log before anything can refer to it.
            let record = empty_group_metadata_record(&group_id, Some(now.wall_ms));
            effects.records.push(record);
            effects.after_commit = Some(AfterCommit::GroupCreated { group_id });
        }

        // The replaced group must be deleted before the new one is written.
        effects.records.splice(0..0, tombstones);
        effects
    }

    /// Fails the parked requests of a group whose first record was not committed, and puts back
    /// what the log has under its id. Without a group, its offsets would be invisible.
    pub(super) fn revert_group_creation(
        &mut self,
        now: Now,
        group_id: &str,
        cause: ErrorCode,
    ) -> Effects {
        let mut effects = Effects::default();
        let Some(mut group) = self.remove_classic_group(group_id) else {
            return effects;
        };

        let error = operation_error(cause);
        for member_id in group.member_ids() {
            group.complete_join(
                &member_id,
                join_error(UNKNOWN_MEMBER_ID, error),
                &mut effects,
            );
            group.complete_sync(&member_id, sync_error(error), &mut effects);
        }

        // After a timeout the record is in the log. A failed append is reported before any other
        // operation runs, so the replaced group is this one's.
        let stored = if cause == ErrorCode::RequestTimedOut {
            let empty = ClassicGroup::empty(group_id, Some(now.wall_ms));
            Some(Group::Classic(Box::new(empty)))
        } else {
            self.replaced_group.take()
        };
        if let Some(stored) = stored {
            self.groups.insert(group_id.to_owned(), stored);
        }
        effects
    }

    /// Removes a group and cancels its timers, unless it has another type.
    pub(super) fn remove_classic_group(&mut self, group_id: &str) -> Option<Box<ClassicGroup>> {
        self.classic_group(group_id)?;
        let Group::Classic(group) = self.groups.remove(group_id)? else {
            return None;
        };
        self.cancel_timers(&group);
        Some(group)
    }

    fn cancel_timers(&mut self, group: &ClassicGroup) {
        let group_id = group.group_id.clone();
        self.timers.cancel(&TimerKey::Join {
            group_id: group_id.clone(),
        });
        self.timers.cancel(&TimerKey::Sync {
            group_id: group_id.clone(),
        });
        for member_id in group.members.keys().chain(&group.pending_join_members) {
            self.timers.cancel(&TimerKey::Heartbeat {
                group_id: group_id.clone(),
                member_id: member_id.clone(),
            });
        }
    }
}

impl OpContext<'_> {
    pub(super) fn answer_join(&mut self, waiter: WaiterId, response: JoinGroupResponse) {
        self.effects.completed.push(Completed {
            waiter,
            response: ParkedResponse::Join(response),
        });
    }
}

impl ClassicGroup {
    /// Returns whether `group.max.size` allows the member to join. During a rebalance only rejoined
    /// members count, so if the limit was lowered, the last members to rejoin are rejected.
    fn accepts_joining_member(&self, member_id: &str, config: &GroupCoordinatorConfig) -> bool {
        match self.state {
            ClassicGroupState::Empty | ClassicGroupState::Dead => true,
            ClassicGroupState::PreparingRebalance => {
                self.member(member_id)
                    .is_some_and(ClassicGroupMember::is_awaiting_join)
                    || self.awaiting_join < config.max_size
            }
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                self.has_member(member_id) || self.members.len() < config.max_size
            }
        }
    }

    /// Handles a JoinGroup without a member id.
    fn join_new_member(
        &mut self,
        client: &ClientContext,
        request: JoinGroupRequest,
        waiter: WaiterId,
        context: &mut OpContext<'_>,
    ) {
        if self.is_in(ClassicGroupState::Dead) {
            return context.answer_join(
                waiter,
                join_error(UNKNOWN_MEMBER_ID, ErrorCode::CoordinatorNotAvailable),
            );
        }

        if !self.supports_protocols(&request.protocol_type, &protocols(&request)) {
            return context.answer_join(
                waiter,
                join_error(UNKNOWN_MEMBER_ID, ErrorCode::InconsistentGroupProtocol),
            );
        }

        let instance = request.group_instance_id.as_deref();
        let new_member_id =
            ClassicGroup::generate_member_id(context.random, &client.client_id, instance);
        let existing = instance.and_then(|instance| self.static_members.get(instance).cloned());

        match existing {
            Some(existing) => {
                tracing::info!(
                    group = self.group_id,
                    instance,
                    old = existing,
                    new = new_member_id,
                    "replacing static member"
                );

                self.replace_static_member_and_rejoin(
                    client,
                    request,
                    &existing,
                    new_member_id,
                    waiter,
                    context,
                );
            }
            // KIP-394: require a rejoin with an assigned member id, so that client retries do not
            // each leave an orphaned member.
            None if instance.is_none() && client.api_version >= 4 => {
                tracing::debug!(
                    group = self.group_id,
                    member = new_member_id,
                    "assigned a member id"
                );
                self.pending_join_members.insert(new_member_id.clone());
                context.schedule_heartbeat(
                    &self.group_id,
                    &new_member_id,
                    request.session_timeout_ms,
                );
                context.answer_join(
                    waiter,
                    join_error(&new_member_id, ErrorCode::MemberIdRequired),
                );
            }
            None => self.add_member(client, request, new_member_id, waiter, context),
        }
    }

    /// Handles a JoinGroup with a member id, from a member or a pending member (KIP-394).
    fn join_existing_member(
        &mut self,
        client: &ClientContext,
        request: JoinGroupRequest,
        waiter: WaiterId,
        context: &mut OpContext<'_>,
    ) {
        let member_id = request.member_id.clone();
        if self.is_in(ClassicGroupState::Dead) {
            return context.answer_join(
                waiter,
                join_error(&member_id, ErrorCode::CoordinatorNotAvailable),
            );
        }

        let protocols = protocols(&request);
        if !self.supports_protocols(&request.protocol_type, &protocols) {
            return context.answer_join(
                waiter,
                join_error(&member_id, ErrorCode::InconsistentGroupProtocol),
            );
        }

        if self.pending_join_members.contains(&member_id) {
            if request.group_instance_id.is_some() {
                // Unexpected: a static member is never a pending member.
                return context.answer_join(
                    waiter,
                    join_error(&member_id, ErrorCode::UnknownServerError),
                );
            }
            return self.add_member(client, request, member_id, waiter, context);
        }

        if let Err(error) = self.validate_member(&member_id, request.group_instance_id.as_deref()) {
            let response = JoinGroupResponse {
                protocol_type: None,
                protocol_name: None,
                ..join_error(&member_id, error)
            };
            return context.answer_join(waiter, response);
        }

        let has_same_protocols = self
            .member(&member_id)
            .is_some_and(|member| member.protocols == protocols);

        match self.state {
            ClassicGroupState::PreparingRebalance => {
                self.rejoin(&request, protocols, waiter, context)
            }
            // The member probably missed the JoinGroup response, so resend the current generation.
            ClassicGroupState::CompletingRebalance if has_same_protocols => {
                let members = self.members_for(&member_id);
                context.answer_join(waiter, self.join_response(&member_id, members));
            }
            ClassicGroupState::CompletingRebalance => {
                self.rejoin(&request, protocols, waiter, context)
            }
            // A leader may request a rebalance because the topics that it assigns have changed,
            // even if no subscription has.
            ClassicGroupState::Stable if self.is_leader(&member_id) || !has_same_protocols => {
                self.rejoin(&request, protocols, waiter, context)
            }
            ClassicGroupState::Stable => {
                context.answer_join(waiter, self.join_response(&member_id, Vec::new()))
            }
            ClassicGroupState::Empty | ClassicGroupState::Dead => {
                context.answer_join(waiter, join_error(&member_id, ErrorCode::UnknownMemberId));
            }
        }
    }

    /// Handles a JoinGroup from an existing member for the next generation.
    fn rejoin(
        &mut self,
        request: &JoinGroupRequest,
        protocols: Vec<MemberProtocol>,
        waiter: WaiterId,
        context: &mut OpContext<'_>,
    ) {
        self.fence_earlier_join(&request.member_id, context);
        self.update_member(
            &request.member_id,
            protocols,
            request.rebalance_timeout_ms,
            request.session_timeout_ms,
            Some(waiter),
        );
        self.maybe_prepare_rebalance_or_complete_join(
            &format_join_reason("member rejoins", request),
            context,
        );
    }

    /// Fails the member's parked JoinGroup, which a newer JoinGroup has superseded.
    fn fence_earlier_join(&mut self, member_id: &str, context: &mut OpContext<'_>) {
        self.complete_join(
            member_id,
            join_error(member_id, ErrorCode::RebalanceInProgress),
            &mut context.effects,
        );
    }

    fn add_member(
        &mut self,
        client: &ClientContext,
        request: JoinGroupRequest,
        member_id: String,
        waiter: WaiterId,
        context: &mut OpContext<'_>,
    ) {
        let reason = format_join_reason("new member", &request);
        let member = ClassicGroupMember {
            member_id: member_id.clone(),
            client_id: client.client_id.clone(),
            client_host: client.client_host.clone(),
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            session_timeout_ms: request.session_timeout_ms,
            protocols: protocols(&request),
            protocol_type: request.protocol_type,
            group_instance_id: request.group_instance_id,
            assignment: bytes::Bytes::new(),
            is_new: true,
            awaiting_join: Some(waiter),
            awaiting_sync: None,
        };

        // A member that joins during the initial rebalance delay extends it.
        if self.is_in(ClassicGroupState::PreparingRebalance)
            && self.previous_state == ClassicGroupState::Empty
        {
            self.new_member_added = true;
        }

        self.add(member);

        // A new member has no id for heartbeats yet, and a lost connection is not noticed while its
        // request is parked. Without a time limit, every retry of a slow client would leave an
        // abandoned member.
        context.schedule_heartbeat(
            &self.group_id,
            &member_id,
            context.config.new_member_join_timeout_ms,
        );
        self.maybe_prepare_rebalance_or_complete_join(&reason, context);
    }

    /// Assigns a new member id to a static member that rejoins without one, replacing its old id.
    fn replace_static_member_and_rejoin(
        &mut self,
        client: &ClientContext,
        request: JoinGroupRequest,
        old_member_id: &str,
        new_member_id: String,
        waiter: WaiterId,
        context: &mut OpContext<'_>,
    ) {
        let Some(instance) = request.group_instance_id.clone() else {
            return;
        };
        let Some(old) = self.members.get(old_member_id).cloned() else {
            return;
        };

        let old_leader = self.leader_id.clone();
        let replaced = self.replace_static_member(
            &instance,
            old_member_id,
            &new_member_id,
            &mut context.effects,
        );
        if replaced.is_none() {
            return;
        }

        // The old id's timer is a no-op when it fires.
        context.schedule_heartbeat(&self.group_id, &new_member_id, old.session_timeout_ms);
        self.update_member(
            &new_member_id,
            protocols(&request),
            request.rebalance_timeout_ms,
            request.session_timeout_ms,
            Some(waiter),
        );

        match self.state {
            // The assignment remains valid, so only the new id is stored, without a rebalance.
            ClassicGroupState::Stable if self.select_protocol() == self.protocol_name => {
                let record = group_metadata_record(self, |member| member.assignment.clone());
                context.effects.records.push(record);

                let replaced = StaticMemberReplaced {
                    group_id: self.group_id.clone(),
                    group_instance_id: instance,
                    old_member_id: old_member_id.to_owned(),
                    new_member_id,
                    old_leader,
                    old_protocols: old.protocols,
                    old_rebalance_timeout_ms: old.rebalance_timeout_ms,
                    old_session_timeout_ms: old.session_timeout_ms,
                    waiter,
                    supports_skipping_assignment: client.api_version >= 9,
                };
                context.effects.after_commit =
                    Some(AfterCommit::StaticMemberReplaced(Box::new(replaced)));
            }
            ClassicGroupState::Stable => {
                self.maybe_prepare_rebalance_or_complete_join(
                    &format_join_reason("static member changes the protocol", &request),
                    context,
                );
            }
            // The leader may assign to the old member id, so it needs a new member list.
            ClassicGroupState::CompletingRebalance => {
                self.prepare_rebalance(
                    &format_join_reason("static member rejoins", &request),
                    context,
                );
            }
            _ => self.maybe_complete_join_phase(context),
        }
    }

    /// Responds to a replaced static member once its new id is stored, or restores the old id.
    ///
    /// Differs: if the JoinGroup was already completed by a rebalance or another replacement, the
    /// new id is in use and is kept. Kafka restores the old id even then, which fences the member.
    pub(super) fn static_member_replaced(
        &mut self,
        replaced: StaticMemberReplaced,
        result: Result<(), ErrorCode>,
        context: &mut OpContext<'_>,
    ) {
        let new_id = replaced.new_member_id.as_str();
        // The JoinGroup is no longer parked, so it has had its response.
        if self
            .member(new_id)
            .is_none_or(|member| member.awaiting_join != Some(replaced.waiter))
        {
            return;
        }

        // A session timeout that fired during the wait had no effect, and was not set again.
        self.renew_session(new_id, context);

        match result {
            Err(error) => {
                tracing::warn!(
                    group = self.group_id,
                    %error,
                    member = new_id,
                    "could not store the static member's new id"
                );

                let updated = self.update_member(
                    new_id,
                    replaced.old_protocols,
                    replaced.old_rebalance_timeout_ms,
                    replaced.old_session_timeout_ms,
                    None,
                );
                if updated.is_some() {
                    self.replace_static_member(
                        &replaced.group_instance_id,
                        new_id,
                        &replaced.old_member_id,
                        &mut context.effects,
                    );
                    context.schedule_heartbeat(
                        &self.group_id,
                        &replaced.old_member_id,
                        replaced.old_session_timeout_ms,
                    );
                }

                let mut response = self.join_response(UNKNOWN_MEMBER_ID, Vec::new());
                response.leader = replaced.old_leader.unwrap_or_default();
                response.error_code = error.code();
                context.answer_join(replaced.waiter, response);
            }
            // KIP-814: a returning leader gets the list of members but need not assign again.
            Ok(()) if replaced.supports_skipping_assignment => {
                let mut response = self.join_response(new_id, self.members_for(new_id));
                response.skip_assignment = self.is_leader(new_id);
                self.complete_join(new_id, response, &mut context.effects);
            }
            // An older client would reassign if it were the leader, so return the old leader id.
            Ok(()) => {
                let mut response = self.join_response(new_id, Vec::new());
                response.leader = replaced.old_leader.unwrap_or_default();
                self.complete_join(new_id, response, &mut context.effects);
            }
        }
    }
}

impl OpContext<'_> {
    /// Schedules or resets the member's session timeout.
    pub(super) fn schedule_heartbeat(&mut self, group_id: &str, member_id: &str, timeout_ms: i32) {
        let key = TimerKey::Heartbeat {
            group_id: group_id.to_owned(),
            member_id: member_id.to_owned(),
        };
        self.timers.schedule(
            self.now,
            key,
            i64::from(timeout_ms),
            TimerAction::ExpireMember,
        );
    }

    pub(super) fn cancel_heartbeat(&mut self, group_id: &str, member_id: &str) {
        self.timers.cancel(&TimerKey::Heartbeat {
            group_id: group_id.to_owned(),
            member_id: member_id.to_owned(),
        });
    }
}

fn protocols(request: &JoinGroupRequest) -> Vec<MemberProtocol> {
    let convert = |protocol: &JoinGroupRequestProtocol| MemberProtocol {
        name: protocol.name.clone(),
        metadata: protocol.metadata.clone(),
    };
    request.protocols.iter().map(convert).collect()
}

/// Formats the rebalance reason for logging, including the client-supplied reason.
fn format_join_reason(cause: &str, request: &JoinGroupRequest) -> String {
    let client_reason = request
        .reason
        .as_deref()
        .filter(|reason| !reason.is_empty())
        .unwrap_or("not provided");
    format!("{cause}; client reason: {client_reason}")
}
