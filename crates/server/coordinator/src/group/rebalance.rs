//! The phases of a rebalance: preparing it, ending its join phase, and handling members that do not
//! respond in time. Source: `prepareRebalance`, `completeClassicGroupJoin`,
//! `tryCompleteInitialRebalanceElseSchedule`, `expire*` of `GroupMetadataManager`; KIP-134 (initial
//! delay).
//!
//! Invariant: a group in PreparingRebalance has a Join timer. The state ends immediately once all
//! members have joined.

use ottla_wire::protocol::error_code::ErrorCode;

use super::classic_group::{join_error, sync_error};
use super::records::group_metadata_record;
use super::{AfterCommit, ClassicGroup, ClassicGroupState, OpContext, TimerAction, TimerKey};

/// The shortest wait for absent static members. With a rebalance timeout of 0, their timer would
/// always be due, and the shard would serve no other group.
const MIN_REJOIN_WAIT_MS: i32 = 1000;

impl ClassicGroup {
    pub(super) fn maybe_prepare_rebalance_or_complete_join(
        &mut self,
        reason: &str,
        context: &mut OpContext<'_>,
    ) {
        if self.can_rebalance() {
            self.prepare_rebalance(reason, context);
        } else {
            self.maybe_complete_join_phase(context);
        }
    }

    /// Asks all members to rejoin.
    pub(super) fn prepare_rebalance(&mut self, reason: &str, context: &mut OpContext<'_>) {
        if self.is_in(ClassicGroupState::CompletingRebalance) {
            self.reset_assignment_with_error(ErrorCode::RebalanceInProgress, context);
        }

        self.pending_sync_members.clear();
        context.timers.cancel(&TimerKey::Sync {
            group_id: self.group_id.clone(),
        });

        let is_initial = self.is_in(ClassicGroupState::Empty);
        self.transition_to(context.now, ClassicGroupState::PreparingRebalance);
        // The removal of the last member is already logged, with its reason.
        if !self.members.is_empty() {
            tracing::info!(
                group = self.group_id,
                generation = self.generation_id,
                reason,
                "preparing to rebalance"
            );
        }

        if is_initial {
            // A new group's members arrive one by one. A short delay avoids a rebalance for each.
            let delay_ms = context.config.initial_rebalance_delay_ms;
            let remaining_ms = self.rebalance_timeout_ms().saturating_sub(delay_ms).max(0);
            let action = TimerAction::InitialJoin {
                delay_ms,
                remaining_ms,
            };
            self.schedule_join(delay_ms, action, context);
        } else if self.has_all_members_joined() {
            self.complete_join_phase(context);
        } else {
            self.schedule_join(
                self.rebalance_timeout_ms(),
                TimerAction::CompleteJoin,
                context,
            );
        }
    }

    fn schedule_join(&self, delay_ms: i32, action: TimerAction, context: &mut OpContext<'_>) {
        context.timers.schedule(
            context.now,
            TimerKey::Join {
                group_id: self.group_id.clone(),
            },
            i64::from(delay_ms),
            action,
        );
    }

    /// Extends the initial wait while new members keep arriving, within the rebalance timeout.
    pub(super) fn try_complete_initial_join(
        &mut self,
        delay_ms: i32,
        remaining_ms: i32,
        context: &mut OpContext<'_>,
    ) {
        if self.new_member_added && remaining_ms != 0 {
            self.new_member_added = false;
            let next_delay_ms = context.config.initial_rebalance_delay_ms.min(remaining_ms);
            let next_remaining_ms = remaining_ms.saturating_sub(delay_ms).max(0);
            let action = TimerAction::InitialJoin {
                delay_ms: next_delay_ms,
                remaining_ms: next_remaining_ms,
            };
            self.schedule_join(next_delay_ms, action, context);
        } else {
            self.complete_join_phase(context);
        }
    }

    /// Ends the join phase if all members have joined, except in an initial rebalance.
    pub(super) fn maybe_complete_join_phase(&mut self, context: &mut OpContext<'_>) {
        if self.is_in(ClassicGroupState::PreparingRebalance)
            && self.previous_state != ClassicGroupState::Empty
            && self.has_all_members_joined()
        {
            self.complete_join_phase(context);
        }
    }

    /// Ends the join phase, removing the dynamic members that have not rejoined.
    pub(super) fn complete_join_phase(&mut self, context: &mut OpContext<'_>) {
        context.timers.cancel(&TimerKey::Join {
            group_id: self.group_id.clone(),
        });

        self.remove_absent_members(context);
        if self.is_in(ClassicGroupState::Dead) {
            return;
        }

        if !self.members.is_empty() && !self.maybe_elect_new_joined_leader() {
            // Only static members remain. They may rejoin until their sessions expire.
            tracing::warn!(
                group = self.group_id,
                "no member has rejoined, still waiting"
            );
            let wait_ms = self.rebalance_timeout_ms().max(MIN_REJOIN_WAIT_MS);
            self.schedule_join(wait_ms, TimerAction::CompleteJoin, context);
            return;
        }

        self.init_next_generation(context.now);
        if self.is_in(ClassicGroupState::Empty) {
            tracing::info!(
                group = self.group_id,
                generation = self.generation_id,
                "group is now empty"
            );
            context
                .effects
                .records
                .push(group_metadata_record(self, |_| bytes::Bytes::new()));
            context.effects.after_commit = Some(AfterCommit::GroupEmptied {
                group_id: self.group_id.clone(),
            });
            return;
        }

        tracing::info!(
            group = self.group_id,
            generation = self.generation_id,
            members = self.members.len(),
            "stabilized"
        );
        self.begin_sync_phase(context);
    }

    /// Removes the dynamic members that have not rejoined.
    fn remove_absent_members(&mut self, context: &mut OpContext<'_>) {
        let absent: Vec<String> = self
            .members
            .values()
            .filter(|member| !member.is_awaiting_join() && !member.is_static())
            .map(|member| member.member_id.clone())
            .collect();
        for member_id in &absent {
            self.drop_parked_sync(member_id, context);
            self.remove(member_id);
            context.cancel_heartbeat(&self.group_id, member_id);
        }

        if !absent.is_empty() {
            tracing::info!(
                group = self.group_id,
                members = ?absent,
                "removed members that have not rejoined"
            );
        }
    }

    /// Responds to the members' JoinGroup requests, and starts the timeout for their SyncGroup.
    fn begin_sync_phase(&mut self, context: &mut OpContext<'_>) {
        for member_id in self.member_ids() {
            let response = self.join_response(&member_id, self.members_for(&member_id));
            self.complete_join(&member_id, response, &mut context.effects);
            if let Some(member) = self.members.get_mut(&member_id) {
                member.is_new = false;
                context.schedule_heartbeat(&self.group_id, &member_id, member.session_timeout_ms);
            }
            self.pending_sync_members.insert(member_id);
        }

        let action = TimerAction::ExpireSync {
            generation_id: self.generation_id,
        };
        let key = TimerKey::Sync {
            group_id: self.group_id.clone(),
        };
        context.timers.schedule(
            context.now,
            key,
            i64::from(self.rebalance_timeout_ms()),
            action,
        );
    }

    /// Removes a member whose session has timed out.
    pub(super) fn expire_member(&mut self, member_id: &str, context: &mut OpContext<'_>) {
        if self.is_in(ClassicGroupState::Dead) {
            return;
        }

        if self.pending_join_members.contains(member_id) {
            tracing::info!(
                group = self.group_id,
                member = member_id,
                "the pending member did not join in time"
            );
            self.remove(member_id);
            if self.is_in(ClassicGroupState::PreparingRebalance) && self.has_all_members_joined() {
                self.complete_join_phase(context);
            }
            return;
        }

        if self
            .member(member_id)
            .is_none_or(super::ClassicGroupMember::has_satisfied_heartbeat)
        {
            return;
        }

        tracing::info!(
            group = self.group_id,
            member = member_id,
            "member has failed"
        );
        self.respond_and_remove_member(member_id, context);

        match self.state {
            ClassicGroupState::Stable | ClassicGroupState::CompletingRebalance => {
                self.maybe_prepare_rebalance_or_complete_join(
                    "a member's heartbeat expired",
                    context,
                );
            }
            ClassicGroupState::PreparingRebalance if self.has_all_members_joined() => {
                self.complete_join_phase(context)
            }
            _ => {}
        }
    }

    /// Removes a member whose JoinGroup may be parked. If the client is alive after all,
    /// UNKNOWN_MEMBER_ID makes it start again.
    pub(super) fn respond_and_remove_member(
        &mut self,
        member_id: &str,
        context: &mut OpContext<'_>,
    ) {
        self.complete_join(
            member_id,
            join_error("", ErrorCode::UnknownMemberId),
            &mut context.effects,
        );
        self.drop_parked_sync(member_id, context);
        self.remove(member_id);
    }

    /// Differs: Kafka lets the parked SyncGroup of a removed member time out.
    fn drop_parked_sync(&mut self, member_id: &str, context: &mut OpContext<'_>) {
        self.complete_sync(
            member_id,
            sync_error(ErrorCode::UnknownMemberId),
            &mut context.effects,
        );
    }

    /// Removes this generation's members that never sent SyncGroup, and starts a rebalance.
    pub(super) fn expire_pending_sync(&mut self, generation_id: i32, context: &mut OpContext<'_>) {
        let expects_sync = matches!(
            self.state,
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable
        );
        if generation_id != self.generation_id
            || !expects_sync
            || self.pending_sync_members.is_empty()
        {
            return;
        }

        let pending = std::mem::take(&mut self.pending_sync_members);
        for member_id in &pending {
            self.respond_and_remove_member(member_id, context);
            context.cancel_heartbeat(&self.group_id, member_id);
        }
        tracing::info!(
            group = self.group_id,
            members = ?pending,
            "removed members that have not synced"
        );
        self.prepare_rebalance("members have not synced in time", context);
    }

    /// Starts the members' session timers after the group is loaded from the log.
    pub(super) fn on_loaded(&mut self, context: &mut OpContext<'_>) {
        for member in self.members.values() {
            context.schedule_heartbeat(
                &self.group_id,
                &member.member_id,
                member.session_timeout_ms,
            );
        }
        if self.members.len() > context.config.max_size {
            self.prepare_rebalance("the loaded group is over capacity", context);
        }
    }
}
