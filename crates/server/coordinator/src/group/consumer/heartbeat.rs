//! ConsumerGroupHeartbeat: a member joins, reports its subscription and its partitions, gets its
//! assignment, and leaves. Source: `consumerGroupHeartbeat`, `consumerGroupLeave`,
//! `consumerGroupFenceMembers` of `GroupMetadataManager`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::consumer_group_heartbeat_response::{
    Assignment, TopicPartitions as ResponseTopicPartitions,
};
use ottla_wire::protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    consumer_group_heartbeat_request as heartbeat_request,
};

use super::current_assignment::Reconciliation;
use super::member::without_epochs;
use super::regex::RegexUpdate;
use super::{
    ConsumerGroup, ConsumerGroupMember, LEAVE_GROUP_MEMBER_EPOCH, PartitionEpochs,
    consumer_subscription_type, records,
};
use crate::group::config::GroupCoordinatorConfig;
use crate::group::empty_since;
use crate::group::modern::target_assignment::TargetAssignment;
use crate::group::modern::{
    LEAVE_GROUP_STATIC_MEMBER_EPOCH, MemberState, ModernMember, SubscriptionType, TopicPartitions,
    assignor,
};
use crate::group::records::GroupRecord;
use crate::group::{
    ClientContext, Effects, Group, GroupError, GroupShard, GroupTimers, TimerAction, TimerKey,
};
use crate::timers::Now;

/// From this version on members generate their own ids.
const CONSUMER_GENERATED_MEMBER_ID_REQUIRED_VERSION: i16 = 1;

/// Performs the request validation that does not depend on group state.
pub fn validate_consumer_group_heartbeat(
    config: &GroupCoordinatorConfig,
    request: &ConsumerGroupHeartbeatRequest,
    api_version: i16,
) -> Result<(), GroupError> {
    let invalid = |message: &str| Err(GroupError::new(ErrorCode::InvalidRequest, message));
    let is_blank = |text: &str| text.trim().is_empty();

    let needs_member_id = api_version >= CONSUMER_GENERATED_MEMBER_ID_REQUIRED_VERSION
        || request.member_epoch > 0
        || request.member_epoch == LEAVE_GROUP_MEMBER_EPOCH;
    if needs_member_id && is_blank(&request.member_id) {
        return invalid("MemberId can't be empty.");
    }
    if is_blank(&request.group_id) {
        return invalid("GroupId can't be empty.");
    }
    if request.instance_id.as_deref().is_some_and(is_blank) {
        return invalid("InstanceId can't be empty.");
    }
    if request.rack_id.as_deref().is_some_and(is_blank) {
        return invalid("RackId can't be empty.");
    }

    let has_empty_partitions = request.topic_partitions.as_ref().is_some_and(Vec::is_empty);
    let has_subscription =
        request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    // Epoch 0 means that the member is joining.
    match request.member_epoch {
        0 if request.rebalance_timeout_ms == -1 => {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        0 if !has_empty_partitions => {
            return invalid("TopicPartitions must be empty when (re-)joining.");
        }
        0 if !has_subscription => {
            return invalid(
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when \
                 (re-)joining.",
            );
        }
        LEAVE_GROUP_STATIC_MEMBER_EPOCH if request.instance_id.is_none() => {
            return invalid("InstanceId can't be null.");
        }
        epoch if epoch < LEAVE_GROUP_STATIC_MEMBER_EPOCH => {
            return invalid("MemberEpoch is invalid.");
        }
        _ => {}
    }

    if let Some(name) = &request.server_assignor
        && !config.consumer_assignors.contains(name)
    {
        let message = format!(
            "ServerAssignor {name} is not supported. Supported assignors: {}.",
            config.consumer_assignors.join(", ")
        );
        return Err(GroupError::new(ErrorCode::UnsupportedAssignor, message));
    }

    Ok(())
}

/// The changes that a request makes to a member of either protocol.
pub(super) struct MemberUpdate<'a> {
    pub(super) now: Now,
    pub(super) old: &'a ConsumerGroupMember,
    pub(super) new: ConsumerGroupMember,
    pub(super) owned: Option<TopicPartitions>,
    pub(super) is_classic: bool,
}

/// The state of a group after a member's update, before the member's own assignment changes.
pub(super) struct GroupUpdate {
    pub(super) group_epoch: i32,
    pub(super) subscription_type: SubscriptionType,
    pub(super) has_subscription_changed: bool,
}

impl GroupShard {
    /// Handles a ConsumerGroupHeartbeat that has passed [`validate_consumer_group_heartbeat`]. It
    /// may request a resolution of regular expressions ([`GroupShard::take_regex_resolution`]),
    /// even if the response is an error.
    pub fn consumer_group_heartbeat(
        &mut self,
        now: Now,
        client: &ClientContext,
        request: ConsumerGroupHeartbeatRequest,
    ) -> (ConsumerGroupHeartbeatResponse, Effects) {
        let answer = match request.member_epoch {
            LEAVE_GROUP_MEMBER_EPOCH | LEAVE_GROUP_STATIC_MEMBER_EPOCH => {
                self.consumer_group_leave(now, &request)
            }
            _ => self.consumer_group_member_heartbeat(now, client, request),
        };
        answer.unwrap_or_else(|error| {
            let response = ConsumerGroupHeartbeatResponse {
                error_code: error.error.code(),
                error_message: Some(error.message),
                ..ConsumerGroupHeartbeatResponse::default()
            };
            (response, Effects::default())
        })
    }

    fn consumer_group_member_heartbeat(
        &mut self,
        now: Now,
        client: &ClientContext,
        request: ConsumerGroupHeartbeatRequest,
    ) -> Result<(ConsumerGroupHeartbeatResponse, Effects), GroupError> {
        let mut effects = Effects::replaying(Vec::new());
        let is_joining = request.member_epoch == 0;
        let mut detached =
            self.detach_or_create_group(&request.group_id, is_joining, &mut effects.records)?;
        let result = self.apply_heartbeat(now, client, request, &mut detached.group, &mut effects);
        self.reattach_group(now, detached, result.is_ok(), &mut effects);
        Ok((result?, effects))
    }

    fn apply_heartbeat(
        &mut self,
        now: Now,
        client: &ClientContext,
        request: ConsumerGroupHeartbeatRequest,
        group: &mut ConsumerGroup,
        effects: &mut Effects,
    ) -> Result<ConsumerGroupHeartbeatResponse, GroupError> {
        let is_joining = request.member_epoch == 0;
        self.check_consumer_group_size(group, &request.member_id)?;

        // In version 0 the coordinator generates the member id.
        let member_id = if request.member_id.is_empty() {
            Uuid::random(&mut self.random).to_string()
        } else {
            request.member_id
        };
        let owned = request.topic_partitions.map(owned_partitions);
        let reported = Some(ReportedState {
            epoch: request.member_epoch,
            owned: owned.as_ref(),
        });
        let member = match request.instance_id.as_deref() {
            None => resolve_dynamic_member(group, &member_id, reported, is_joining)?,
            Some(instance) => resolve_static_member(
                group,
                &member_id,
                reported,
                instance,
                is_joining,
                &mut effects.records,
            )?,
        };

        // A member sends all fields after an error, and then needs its assignment again.
        let is_full_request = request.rebalance_timeout_ms != -1
            && (request.subscribed_topic_names.is_some()
                || request.subscribed_topic_regex.is_some())
            && owned.is_some();

        // A field that the request omits is unchanged.
        let mut updated = member.clone();
        updated.instance_id = request.instance_id.or(updated.instance_id);
        updated.rack_id = request.rack_id.or(updated.rack_id);
        if request.rebalance_timeout_ms != -1 {
            updated.rebalance_timeout_ms = request.rebalance_timeout_ms;
        }
        updated.server_assignor = request.server_assignor.or(updated.server_assignor);
        if let Some(names) = request.subscribed_topic_names {
            updated.subscribed_topic_names = names.into_iter().collect();
        }
        updated.subscribed_topic_regex = request
            .subscribed_topic_regex
            .or(updated.subscribed_topic_regex);
        updated.client_id.clone_from(&client.client_id);
        updated.client_host.clone_from(&client.client_host);
        updated.classic = None;

        let mut update = MemberUpdate {
            now,
            old: &member,
            new: updated,
            owned,
            is_classic: false,
        };
        let group_update = self.update_group(group, &update, effects)?;

        let (epoch, target) =
            self.update_target_assignment(group, &update, &group_update, effects)?;
        update.new = self.reconcile(group, &update, &group_update, epoch, &target, effects)?;

        let updated = update.new;
        let session_timeout_ms = self.consumer_session_timeout_ms(&request.group_id);
        self.schedule_session(
            now,
            &request.group_id,
            &updated.member_id,
            session_timeout_ms,
        );

        let has_changed = member.assigned_partitions != updated.assigned_partitions;
        Ok(ConsumerGroupHeartbeatResponse {
            assignment: (is_joining || is_full_request || has_changed)
                .then(|| response_assignment(&updated.assigned_partitions)),
            member_id: Some(updated.member_id),
            member_epoch: updated.member_epoch,
            heartbeat_interval_ms: self.consumer_heartbeat_interval_ms(&request.group_id),
            ..ConsumerGroupHeartbeatResponse::default()
        })
    }

    pub(super) fn check_consumer_group_size(
        &self,
        group: &ConsumerGroup,
        member_id: &str,
    ) -> Result<(), GroupError> {
        let max_size = self.config.consumer_max_size;
        if group.common.members().len() < max_size
            || (!member_id.is_empty() && group.member(member_id).is_some())
        {
            return Ok(());
        }

        let message =
            format!("The consumer group has reached its maximum capacity of {max_size} members.");
        Err(GroupError::new(ErrorCode::GroupMaxSizeReached, message))
    }

    /// Adds records for the member's changes, and for a new group epoch if the group's
    /// subscriptions, topics or assignor have changed.
    pub(super) fn update_group(
        &mut self,
        group: &mut ConsumerGroup,
        update: &MemberUpdate<'_>,
        effects: &mut Effects,
    ) -> Result<GroupUpdate, GroupError> {
        let group_id = group.group_id();
        let old = update.old;
        let new = &update.new;

        if old != new {
            effects
                .records
                .push(records::member_metadata(group_id, new));
        }

        let names_changed = old.subscribed_topic_names != new.subscribed_topic_names;
        let regex_update =
            self.update_regexes(update.now, group, old, new, &mut effects.records)?;
        let regex_changes_topics = match regex_update {
            RegexUpdate::Unchanged => false,
            // With the consumer protocol, a new regex bumps the epoch only once resolved.
            RegexUpdate::Updated => update.is_classic,
            RegexUpdate::UpdatedAndResolved => true,
        };
        let mut needs_new_epoch = names_changed
            || regex_changes_topics
            || (!update.is_classic && self.changes_assignor(group, old, new));

        let is_existing_member = group.member(&new.member_id).is_some()
            || new
                .instance_id
                .as_ref()
                .is_some_and(|instance| group.static_members.contains_key(instance));
        let mut member_count = group.common.members().len();
        if !is_existing_member {
            member_count += 1;
        }

        // Differs: Kafka ignores a member that joins without a subscription, or with one that is
        // not resolved yet, because it does not increase the epoch. If a new target assignment is
        // due at that moment, such a member would get partitions that it does not read.
        let regexes = group.subscribed_regexes_after(old, new);
        let mut group_update = GroupUpdate {
            group_epoch: group.common.group_epoch(),
            subscription_type: consumer_subscription_type(
                &regexes,
                group.common.subscribed_topics(),
                member_count,
            ),
            has_subscription_changed: names_changed || regex_update != RegexUpdate::Unchanged,
        };
        if !needs_new_epoch && !group.common.has_metadata_expired(update.now.wall_ms) {
            return Ok(group_update);
        }

        let topics = group.subscribed_topics_after(old, new);
        let hash = self.topics.group_hash(topics.names());
        group_update.subscription_type =
            consumer_subscription_type(&regexes, &topics, member_count);
        needs_new_epoch |= hash != group.common.metadata_hash();
        if needs_new_epoch {
            group_update.group_epoch += 1;
            effects.records.push(records::group_epoch(
                group_id,
                group_update.group_epoch,
                hash,
            ));
            tracing::info!(
                group = group_id,
                epoch = group_update.group_epoch,
                hash,
                "group epoch raised"
            );
        }

        if group.has_subscription_metadata_record {
            effects
                .records
                .push(records::partition_metadata_tombstone(group_id));
        }

        group
            .common
            .metadata_refreshed(update.now.wall_ms, group_update.group_epoch);
        Ok(group_update)
    }

    /// Returns whether updating a member from `old` to `new` changes the group's assignor.
    fn changes_assignor(
        &self,
        group: &ConsumerGroup,
        old: &ConsumerGroupMember,
        new: &ConsumerGroupMember,
    ) -> bool {
        let or_default =
            |name: Option<String>| name.or_else(|| self.config.consumer_assignors.first().cloned());
        old.server_assignor != new.server_assignor
            && or_default(group.preferred_assignor())
                != or_default(group.preferred_assignor_after(old, new))
    }

    /// Returns the member's target assignment and its epoch, recomputing it if due.
    pub(super) fn update_target_assignment(
        &mut self,
        group: &ConsumerGroup,
        update: &MemberUpdate<'_>,
        group_update: &GroupUpdate,
        effects: &mut Effects,
    ) -> Result<(i32, TopicPartitions), GroupError> {
        let group_id = group.group_id();
        let new = &update.new;
        let interval_ms = self.consumer_assignment_interval_ms(group_id);
        if !group
            .common
            .is_target_assignment_due(group_update.group_epoch, interval_ms, update.now)
        {
            let target = member_target_assignment(group, new);
            return Ok((group.common.assignment_epoch(), target));
        }

        let name = group.preferred_assignor_after(update.old, new);
        let name = name
            .as_deref()
            .or_else(|| self.config.consumer_assignors.first().map(String::as_str))
            .unwrap_or("uniform");

        let failed = |message: String| {
            let message = format!(
                "Failed to compute a new target assignment for epoch {}: {message}",
                group_update.group_epoch
            );
            tracing::error!(group = group_id, message);
            GroupError::new(ErrorCode::UnknownServerError, message)
        };

        let assignor = assignor::consumer_assignor(name)
            .ok_or_else(|| failed(format!("no assignor {name}")))?;
        let replaced = new
            .instance_id
            .as_deref()
            .and_then(|instance| group.static_members.get(instance));

        let input = TargetAssignment {
            group: &group.common,
            assignor,
            subscription_type: group_update.subscription_type,
            image: self.topics.image(),
            updated: Some(new),
            replaced: replaced
                .filter(|&id| *id != new.member_id)
                .map(String::as_str),
            assignable: None,
        };
        let mut computed = input
            .compute(|member| Cow::Owned(group.topics_of(member).into_owned()))
            .map_err(|error| failed(error.to_string()))?;
        tracing::info!(
            group = group_id,
            epoch = group_update.group_epoch,
            assignor = name,
            "new target assignment"
        );

        for (member_id, partitions) in &computed.changed {
            effects
                .records
                .push(records::target_assignment(group_id, member_id, partitions));
        }
        effects.records.push(records::target_assignment_metadata(
            group_id,
            group_update.group_epoch,
            update.now.wall_ms,
        ));

        let target = computed.all.remove(&new.member_id).unwrap_or_default();
        Ok((group_update.group_epoch, target))
    }

    /// Moves the member one step closer to its target assignment.
    pub(super) fn reconcile(
        &mut self,
        group: &ConsumerGroup,
        update: &MemberUpdate<'_>,
        group_update: &GroupUpdate,
        target_epoch: i32,
        target: &TopicPartitions,
        effects: &mut Effects,
    ) -> Result<ConsumerGroupMember, GroupError> {
        let member = &update.new;
        if !group_update.has_subscription_changed && member.is_reconciled_to(target_epoch) {
            return Ok(member.clone());
        }

        let reconciliation = Reconciliation {
            group,
            target_epoch,
            target,
            subscribed_topics: self.topics.ids(group.topics_of(member).iter()),
            has_subscription_changed: group_update.has_subscription_changed,
            owned: update.owned.as_ref(),
        };
        let next = reconciliation.next(member)?;
        if next == *member {
            return Ok(next);
        }

        effects
            .records
            .push(records::current_assignment(group.group_id(), &next));
        // Classic members have their own timeouts for joining and syncing.
        if !next.uses_classic_protocol() {
            update_rebalance_timeout(&mut self.timers, update.now, group.group_id(), &next);
        }
        Ok(next)
    }

    fn consumer_group_leave(
        &mut self,
        now: Now,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<(ConsumerGroupHeartbeatResponse, Effects), GroupError> {
        let group = self.consumer_group(&request.group_id)?;
        let response = ConsumerGroupHeartbeatResponse {
            member_id: Some(request.member_id.clone()),
            member_epoch: request.member_epoch,
            ..ConsumerGroupHeartbeatResponse::default()
        };

        let member = match request.instance_id.as_deref() {
            None => group.known_member(&request.member_id)?,
            Some(instance) => known_static_member(group, &request.member_id, instance)?,
        };
        let member_id = member.member_id.clone();
        tracing::info!(
            group = request.group_id,
            member = member_id,
            epoch = request.member_epoch,
            "member left"
        );

        if request.instance_id.is_some() && request.member_epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH
        {
            // A static member keeps its partitions until it rejoins or its session expires.
            let mut leaving = member.clone();
            leaving.member_epoch = LEAVE_GROUP_STATIC_MEMBER_EPOCH;
            leaving.partitions_pending_revocation = PartitionEpochs::new();
            for epochs in leaving.assigned_partitions.values_mut() {
                epochs.values_mut().for_each(|epoch| *epoch = 0);
            }

            let records = vec![records::current_assignment(&request.group_id, &leaving)];
            return Ok((response, Effects::replaying(records)));
        }

        let effects = self.fence_consumer_members(now, &request.group_id, &[member_id])?;
        Ok((response, effects))
    }

    /// Removes members from a group. If only classic members remain, it becomes a classic group.
    pub(super) fn fence_consumer_members(
        &mut self,
        now: Now,
        group_id: &str,
        member_ids: &[String],
    ) -> Result<Effects, GroupError> {
        let mut effects = Effects::replaying(Vec::new());
        let detached = self.detach_group(group_id)?;
        let result = self.fence_members(now, &detached.group, member_ids, &mut effects);
        self.reattach_group(now, detached, true, &mut effects);
        result.map(|()| effects)
    }

    /// Adds the records that remove members. Their timers stay scheduled: if the write fails, the
    /// members still exist, and otherwise the timers have no effect.
    fn fence_members(
        &mut self,
        now: Now,
        group: &ConsumerGroup,
        member_ids: &[String],
        effects: &mut Effects,
    ) -> Result<(), GroupError> {
        let group_id = group.group_id();
        let members: Vec<&ConsumerGroupMember> = member_ids
            .iter()
            .filter_map(|id| group.member(id))
            .collect();
        if members.is_empty() {
            return Ok(());
        }

        if self.may_downgrade_without(group, &members) {
            // The members' departure requires a rebalance (`true`).
            self.downgrade(now, group, &members, None, true, effects)?;
            return Ok(());
        }

        for member in &members {
            records::remove_member(group_id, &member.member_id, &mut effects.records);
        }

        // Remove the regexes that lose all of their subscribers.
        let mut unused_regexes = BTreeSet::new();
        for regex in members.iter().filter_map(|member| member.regex()) {
            let leaving_subscribers = members
                .iter()
                .filter(|member| member.regex() == Some(regex))
                .count();
            if group.regex_subscribers(regex) == leaving_subscribers
                && !unused_regexes.contains(regex)
            {
                unused_regexes.insert(regex.to_owned());
                effects
                    .records
                    .push(records::regular_expression_tombstone(group_id, regex));
            }
        }

        let topics = group.subscribed_topics_without(&members, &unused_regexes);
        let hash = self.topics.group_hash(topics.names());
        let epoch = group.common.group_epoch() + 1;
        effects
            .records
            .push(records::group_epoch(group_id, epoch, hash));

        if members.len() == group.common.members().len() {
            // Timestamp 0 lets the next member to join skip the assignment interval.
            let target = records::target_assignment_metadata(group_id, epoch, 0);
            effects.records.push(empty_since::add(target, now.wall_ms));
        }

        Ok(())
    }

    /// Fences a member whose session has expired, or which missed another deadline.
    pub(in crate::group) fn fence_consumer_member(
        &mut self,
        now: Now,
        group_id: &str,
        member_id: &str,
    ) -> Effects {
        self.fence_consumer_members(now, group_id, &[member_id.to_owned()])
            .unwrap_or_default()
    }

    /// Handles a rebalance timeout: fences the member if it is still at `member_epoch`.
    pub(in crate::group) fn end_consumer_rebalance(
        &mut self,
        now: Now,
        group_id: &str,
        member_id: &str,
        member_epoch: i32,
    ) -> Effects {
        let group = self.consumer_group(group_id).ok();
        match group.and_then(|group| group.member(member_id)) {
            Some(member) if member.member_epoch == member_epoch => {
                self.fence_consumer_member(now, group_id, member_id)
            }
            _ => Effects::default(),
        }
    }

    /// Schedules the timeouts of the members that were loaded from the log.
    pub(in crate::group) fn on_consumer_group_loaded(&mut self, now: Now, group_id: &str) {
        let session_timeout_ms = self.consumer_session_timeout_ms(group_id);
        let Some(Group::Consumer(group)) = self.groups.get(group_id) else {
            return;
        };

        for member in group.members() {
            let key = TimerKey::Session {
                group_id: group_id.to_owned(),
                member_id: member.member_id.clone(),
            };
            self.timers
                .schedule(now, key, i64::from(session_timeout_ms), TimerAction::Fence);

            if member.state == MemberState::UnrevokedPartitions {
                update_rebalance_timeout(&mut self.timers, now, group_id, member);
            }
        }
    }
}

/// Starts the rebalance timeout if the member must revoke partitions, and otherwise cancels it.
fn update_rebalance_timeout(
    timers: &mut GroupTimers,
    now: Now,
    group_id: &str,
    member: &ConsumerGroupMember,
) {
    let key = TimerKey::Rebalance {
        group_id: group_id.to_owned(),
        member_id: member.member_id.clone(),
    };
    if member.state == MemberState::UnrevokedPartitions {
        let action = TimerAction::FenceIfInEpoch {
            member_epoch: member.member_epoch,
        };
        timers.schedule(now, key, i64::from(member.rebalance_timeout_ms), action);
    } else {
        timers.cancel(&key);
    }
}

/// Returns the current target assignment of the member, or of the static member that it replaces.
fn member_target_assignment(
    group: &ConsumerGroup,
    member: &ConsumerGroupMember,
) -> TopicPartitions {
    match member.instance_id.as_deref() {
        None => group.common.target_assignment(&member.member_id),
        Some(instance) => group
            .static_members
            .get(instance)
            .map(|id| group.common.target_assignment(id))
            .unwrap_or_default(),
    }
}

/// The epoch and the partitions that a member of the consumer protocol reports. Classic members
/// have none, and their generation is checked elsewhere.
pub(super) struct ReportedState<'a> {
    epoch: i32,
    owned: Option<&'a TopicPartitions>,
}

/// Returns the member that sent a request, or a new one if it is joining.
pub(super) fn resolve_dynamic_member(
    group: &ConsumerGroup,
    member_id: &str,
    reported: Option<ReportedState<'_>>,
    is_joining: bool,
) -> Result<ConsumerGroupMember, GroupError> {
    let member = match group.member(member_id) {
        None if is_joining => ConsumerGroupMember::new(member_id),
        _ => group.known_member(member_id)?.clone(),
    };
    check_epoch(&member, reported)?;
    Ok(member)
}

/// Like [`resolve_dynamic_member`], but a joining member takes over the partitions of the previous
/// member with its instance id. That adds records.
pub(super) fn resolve_static_member(
    group: &ConsumerGroup,
    member_id: &str,
    reported: Option<ReportedState<'_>>,
    instance: &str,
    is_joining: bool,
    records: &mut Vec<GroupRecord>,
) -> Result<ConsumerGroupMember, GroupError> {
    // Only a member with the consumer protocol reports an epoch.
    let uses_classic_protocol = reported.is_none();
    if !is_joining {
        let member = known_static_member(group, member_id, instance)?;
        check_epoch(member, reported)?;
        return Ok(member.clone());
    }

    let Some(existing) = group.static_member(instance) else {
        return Ok(group.member_or_new(member_id));
    };

    // Classic members do not release their instance id, so they may replace and be replaced.
    let has_left = existing.member_epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH;
    if !uses_classic_protocol && !existing.uses_classic_protocol() && !has_left {
        let message = format!(
            "Static member {member_id} with instance id {instance} cannot join the group because \
             the instance id is owned by {} member.",
            existing.member_id
        );
        return Err(GroupError::new(ErrorCode::UnreleasedInstanceId, message));
    }

    let mut member = existing.clone();
    member.member_id = member_id.to_owned();
    member.member_epoch = 0;
    member.previous_member_epoch = 0;

    let group_id = group.group_id();
    records::remove_member(group_id, &existing.member_id, records);
    records.push(records::member_metadata(group_id, &member));
    records.push(records::target_assignment(
        group_id,
        member_id,
        &group.common.target_assignment(&existing.member_id),
    ));
    records.push(records::current_assignment(group_id, &member));
    tracing::info!(
        group = group_id,
        instance,
        old = existing.member_id,
        new = member_id,
        "static member rejoined"
    );

    Ok(member)
}

/// Looks up a static member by instance id and validates its member id.
pub(super) fn known_static_member<'a>(
    group: &'a ConsumerGroup,
    member_id: &str,
    instance: &str,
) -> Result<&'a ConsumerGroupMember, GroupError> {
    let member = group.known_instance(instance)?;
    if member.member_id != member_id {
        let message = format!(
            "Static member {member_id} with instance id {instance} was fenced by member {}.",
            member.member_id
        );
        return Err(GroupError::new(ErrorCode::FencedInstanceId, message));
    }
    Ok(member)
}

/// Validates a member epoch. To tolerate a lost response, the previous epoch is also accepted if
/// the member owns only partitions in its current assignment.
fn check_epoch(
    member: &ConsumerGroupMember,
    reported: Option<ReportedState<'_>>,
) -> Result<(), GroupError> {
    let Some(ReportedState { epoch, owned }) = reported else {
        return Ok(());
    };
    if epoch == 0 || epoch == member.member_epoch {
        return Ok(());
    }

    let owns_only_assigned = || {
        owned.is_some_and(|owned| {
            let assigned = without_epochs(&member.assigned_partitions);
            owned.iter().all(|(topic, partitions)| {
                assigned
                    .get(topic)
                    .is_some_and(|assigned| partitions.is_subset(assigned))
            })
        })
    };
    let is_behind = epoch < member.member_epoch;
    if is_behind && epoch == member.previous_member_epoch && owns_only_assigned() {
        return Ok(());
    }

    let comparison = if is_behind { "smaller" } else { "greater" };
    let message = format!(
        "The consumer group member has a {comparison} member epoch ({epoch}) than the one known by \
         the group coordinator ({}). The member must abandon all its partitions and rejoin.",
        member.member_epoch
    );
    Err(GroupError::new(ErrorCode::FencedMemberEpoch, message))
}

fn owned_partitions(topics: Vec<heartbeat_request::TopicPartitions>) -> TopicPartitions {
    topics
        .into_iter()
        .map(|topic| (topic.topic_id, topic.partitions.into_iter().collect()))
        .collect()
}

fn response_assignment(partitions: &PartitionEpochs) -> Assignment {
    let topic = |(&topic_id, epochs): (&Uuid, &BTreeMap<i32, i32>)| ResponseTopicPartitions {
        topic_id,
        partitions: epochs.keys().copied().collect(),
        ..ResponseTopicPartitions::default()
    };
    Assignment {
        topic_partitions: partitions.iter().map(topic).collect(),
        ..Assignment::default()
    }
}
