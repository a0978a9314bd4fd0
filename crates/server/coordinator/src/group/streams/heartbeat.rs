//! StreamsGroupHeartbeat: a member joins, reports its topology, receives and revokes tasks, and
//! leaves. Source: `GroupMetadataManager.streamsGroupHeartbeat`, `GroupCoordinatorService`,
//! `TargetAssignmentBuilder`.
//!
//! Differs: the assignment is resent if a member's reported tasks do not match it. Kafka sends it
//! only once, so if that response is lost, the member never runs the tasks.

use std::collections::BTreeMap;

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::create_topics_request::CreatableTopic;
use ottla_wire::protocol::messages::streams_group_heartbeat_request::{TaskIds, Topology};
use ottla_wire::protocol::messages::streams_group_heartbeat_response::Status;
use ottla_wire::protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

use super::assignor::{self, AssignmentMember, PlacementHints};
use super::group::MetadataDeadline;
use super::internal_topics::{self, ConfiguredTopology, StatusCode};
use super::member::{MemberState, StreamsGroupMember, UserEndpoint};
use super::task_offsets::TaskOffsets;
use super::tasks::{Tasks, to_response};
use super::topology::{StreamsTopology, topology_value};
use super::{StreamsError, StreamsGroup, endpoints, identity, reconcile, records};
use crate::group::empty_since;
use crate::group::modern::{
    LEAVE_GROUP_MEMBER_EPOCH, LEAVE_GROUP_STATIC_MEMBER_EPOCH, METADATA_REFRESH_INTERVAL_MS,
};
use crate::group::records::{GroupRecord, group_tombstones};
use crate::group::{ClientContext, Effects, Group, GroupShard, TimerAction, TimerKey};
use crate::timers::Now;

/// The result of a heartbeat.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StreamsHeartbeatAnswer {
    pub response: StreamsGroupHeartbeatResponse,
    /// The internal topics that the group needs but that do not exist.
    pub topics_to_create: Vec<CreatableTopic>,
}

impl From<StreamsError> for StreamsHeartbeatAnswer {
    fn from(error: StreamsError) -> StreamsHeartbeatAnswer {
        let response = StreamsGroupHeartbeatResponse {
            error_code: error.code.code(),
            error_message: error.message,
            ..Default::default()
        };
        StreamsHeartbeatAnswer {
            response,
            topics_to_create: Vec::new(),
        }
    }
}

impl From<ErrorCode> for StreamsHeartbeatAnswer {
    fn from(code: ErrorCode) -> StreamsHeartbeatAnswer {
        StreamsError {
            code,
            message: Some(code.message().to_owned()),
        }
        .into()
    }
}

/// Performs the request validation that does not depend on group state.
pub fn validate_streams_group_heartbeat(
    request: &StreamsGroupHeartbeatRequest,
) -> Result<(), StreamsError> {
    let invalid = |message: &str| Err(StreamsError::new(ErrorCode::InvalidRequest, message));
    let is_blank = |text: &str| text.trim().is_empty();
    let is_null_or_has_tasks =
        |tasks: &Option<Vec<TaskIds>>| tasks.as_ref().is_none_or(|tasks| !tasks.is_empty());

    let subtopologies = request
        .topology
        .iter()
        .flat_map(|topology| &topology.subtopologies);
    if subtopologies
        .clone()
        .any(|subtopology| !subtopology.source_topic_regex.is_empty())
    {
        return invalid("Regular expressions for source topics are not supported yet.");
    }

    if is_blank(&request.member_id) {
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

    // Epoch 0 means that the member is joining.
    match request.member_epoch {
        0 if request.rebalance_timeout_ms == -1 => {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        0 if is_null_or_has_tasks(&request.active_tasks) => {
            return invalid("ActiveTasks must be empty when (re-)joining.");
        }
        0 if is_null_or_has_tasks(&request.standby_tasks) => {
            return invalid("StandbyTasks must be empty when (re-)joining.");
        }
        0 if is_null_or_has_tasks(&request.warmup_tasks) => {
            return invalid("WarmupTasks must be empty when (re-)joining.");
        }
        0 if request.topology.is_none() => {
            return invalid("Topology must be non-null when (re-)joining.");
        }
        0 => {
            let mut changelogs =
                subtopologies.flat_map(|subtopology| &subtopology.state_changelog_topics);
            if let Some(topic) = changelogs.find(|topic| topic.partitions != 0) {
                return Err(StreamsError::invalid_topology(&format!(
                    "Changelog topic {} must have an undefined partition count, but it is set to \
                     {}.",
                    topic.name, topic.partitions
                )));
            }
        }
        LEAVE_GROUP_STATIC_MEMBER_EPOCH if request.instance_id.is_none() => {
            return invalid("InstanceId can't be null.");
        }
        epoch if epoch < LEAVE_GROUP_STATIC_MEMBER_EPOCH => {
            return invalid(&format!(
                "MemberEpoch is {epoch}, but must be greater than or equal to -2."
            ));
        }
        _ => {}
    }

    if !matches!(task_lists(request).count(), 0 | 3) {
        return invalid("If one task-type is non-null, all must be non-null.");
    }

    if request.member_epoch != 0 && request.topology.is_some() {
        return invalid("Topology can only be provided when (re-)joining.");
    }

    Ok(())
}

/// Returns the request's lists of active, standby and warm-up tasks, except those that are null.
fn task_lists(request: &StreamsGroupHeartbeatRequest) -> impl Iterator<Item = &Vec<TaskIds>> {
    [
        &request.active_tasks,
        &request.standby_tasks,
        &request.warmup_tasks,
    ]
    .into_iter()
    .flatten()
}

/// A streams group temporarily moved out of the shard while a heartbeat is handled.
struct DetachedGroup {
    group: Box<StreamsGroup>,
    /// Whether to put the group back afterwards. New groups are instead created by replay.
    is_persisted: bool,
}

/// What a target assignment is computed from, besides the group's stored state.
struct AssignmentInput<'a> {
    group_epoch: i32,
    /// The member with the current heartbeat's changes, which are not in the group yet.
    updated: Option<&'a StreamsGroupMember>,
    configured: &'a ConfiguredTopology,
    configs: &'a BTreeMap<String, String>,
}

/// A member's target tasks and their assignment epoch.
struct MemberTargetAssignment {
    epoch: i32,
    tasks: Tasks,
}

impl GroupShard {
    /// Handles a StreamsGroupHeartbeat that has passed [`validate_streams_group_heartbeat`].
    pub fn streams_group_heartbeat(
        &mut self,
        now: Now,
        client: &ClientContext,
        request: StreamsGroupHeartbeatRequest,
    ) -> (StreamsHeartbeatAnswer, Effects) {
        let answer = match request.member_epoch {
            LEAVE_GROUP_MEMBER_EPOCH | LEAVE_GROUP_STATIC_MEMBER_EPOCH => {
                self.streams_group_leave(now, &request)
            }
            _ => self.streams_group_member_heartbeat(now, client, request),
        };
        match answer {
            Ok((answer, records)) => (answer, Effects::replaying(records)),
            Err(error) => (error.into(), Effects::default()),
        }
    }

    fn streams_group_member_heartbeat(
        &mut self,
        now: Now,
        client: &ClientContext,
        request: StreamsGroupHeartbeatRequest,
    ) -> Result<(StreamsHeartbeatAnswer, Vec<GroupRecord>), StreamsError> {
        let mut records = Vec::new();
        let is_joining = request.member_epoch == 0;
        let mut detached =
            self.detach_streams_group(&request.group_id, is_joining, &mut records)?;
        let answer =
            self.heartbeat_in_streams_group(now, client, request, &mut detached, &mut records);
        self.reattach_streams_group(detached);
        Ok((answer?, records))
    }

    /// Takes the group out of the shard. With `create` a missing group is created; the records then
    /// also remove an empty classic group of the same name.
    fn detach_streams_group(
        &mut self,
        group_id: &str,
        create: bool,
        records: &mut Vec<GroupRecord>,
    ) -> Result<DetachedGroup, StreamsError> {
        let new = || DetachedGroup {
            group: Box::new(StreamsGroup::new(group_id)),
            is_persisted: false,
        };
        let not_found =
            |message: String| Err(StreamsError::new(ErrorCode::GroupIdNotFound, &message));

        match self.groups.get(group_id) {
            None if create => Ok(new()),
            None => not_found(format!("Streams group {group_id} not found.")),
            Some(classic @ Group::Classic(_)) if create && classic.is_empty() => {
                tracing::info!(
                    group = group_id,
                    "replacing an empty classic group with a streams group"
                );
                group_tombstones(classic, records);
                Ok(new())
            }
            Some(Group::Streams(_)) => match self.groups.remove(group_id) {
                Some(Group::Streams(group)) => Ok(DetachedGroup {
                    group,
                    is_persisted: true,
                }),
                _ => not_found(format!("Streams group {group_id} not found.")),
            },
            Some(_) => not_found(format!("Group {group_id} is not a streams group.")),
        }
    }

    fn reattach_streams_group(&mut self, detached: DetachedGroup) {
        if detached.is_persisted {
            self.groups.insert(
                detached.group.group_id.clone(),
                Group::Streams(detached.group),
            );
        }
    }

    /// Handles the heartbeat of a member that joins or stays. Its changes are added to `records`,
    /// and reach the group only through replay.
    fn heartbeat_in_streams_group(
        &mut self,
        now: Now,
        client: &ClientContext,
        request: StreamsGroupHeartbeatRequest,
        detached: &mut DetachedGroup,
        records: &mut Vec<GroupRecord>,
    ) -> Result<StreamsHeartbeatAnswer, StreamsError> {
        let group = detached.group.as_mut();
        let group_id = request.group_id.as_str();
        let is_joining = request.member_epoch == 0;
        let owned = Tasks::from_request(&request);
        let member = if is_joining {
            identity::joining_member(group, &request, self.config.streams_max_size, records)?
        } else {
            identity::existing_member(group, &request)?.clone()
        };
        check_epoch(&member, request.member_epoch, owned.as_ref())?;

        let updated = updated_member(&member, client, &request);
        let mut needs_rebalance = false;
        if updated != member {
            records.push(records::member_metadata(group_id, &updated));
            // A static member triggers a rebalance only if an assignor input has changed.
            needs_rebalance = request.instance_id.is_none() || !updated.has_same_placement(&member);
        }

        // Resolve the topology against the cluster's topics, and check the reported tasks.
        let topology = get_or_init_topology(group, request.topology.as_ref(), records)?;
        let mut status = Vec::from_iter(stale_topology_status(group, &updated));
        let (configured, metadata_hash) = self.configure_streams_topology(now, group, &topology)?;
        check_tasks(&configured, &request)?;
        record_task_offsets(group, &request, &topology)?;

        // Bump the group epoch if any input of the assignment has changed.
        let validated_epoch = configured.ready().map_or(-1, |_| topology.epoch);
        let configs = self.streams_assignment_configs(group_id);
        needs_rebalance |= metadata_hash != group.metadata_hash
            || validated_epoch != group.validated_topology_epoch
            || configs != group.last_assignment_configs;
        let group_epoch = if needs_rebalance {
            bump_group_epoch(
                now,
                group,
                metadata_hash,
                validated_epoch,
                &configs,
                records,
            )
        } else {
            group.group_epoch
        };
        self.maybe_delay_initial_rebalance(now, group);

        // Update the group's assignment, then the member's.
        let input = AssignmentInput {
            group_epoch,
            updated: Some(&updated),
            configured: &configured,
            configs: &configs,
        };
        let target = self.update_streams_target(now, group, &input, records, &mut status)?;
        let updated =
            self.reconcile_streams_member(now, group, updated, &target, owned.as_ref(), records)?;

        let session_timeout_ms = self.streams_session_timeout_ms(group_id);
        self.schedule_session(now, group_id, &updated.member_id, session_timeout_ms);
        if request.shutdown_application {
            group.request_shutdown(&request.member_id);
        }

        let mut response = self.response_with_assignment(group, &request, &member, &updated, owned);
        // A new group loses its soft state, because replay creates it again.
        if detached.is_persisted {
            response.endpoint_information_epoch = group.endpoint_information_epoch;
        }
        status.extend(configured.problem.clone());
        status.extend(shutdown_status(group));

        // Java clients that send version 0 fail on an unknown status code.
        if client.api_version >= 1 {
            status.extend(missing_tags_status(&updated, &configs));
            response.acceptable_recovery_lag_v1 = self.streams_acceptable_recovery_lag(group_id);
            let can_describe = self.streams_settings.keeps_descriptions
                && updated.topology_epoch >= topology.epoch;
            response.topology_description_required =
                can_describe && group.description.should_request(now);
        }

        response.status = Some(status);
        Ok(StreamsHeartbeatAnswer {
            response,
            topics_to_create: configured.topics_to_create,
        })
    }

    /// Returns the topology resolved against the cluster's topics, and the hash of these topics.
    /// The group caches the result until they change.
    fn configure_streams_topology(
        &mut self,
        now: Now,
        group: &mut StreamsGroup,
        topology: &StreamsTopology,
    ) -> Result<(ConfiguredTopology, i64), StreamsError> {
        let is_new = group.topology().is_none();
        let mut metadata_hash = group.metadata_hash;
        if is_new || group.configured.is_none() || group.has_metadata_expired(now.wall_ms) {
            metadata_hash = self.topics.group_hash(topology.required_topics());
        }

        if let Some(cached) = &group.configured
            && !is_new
            && metadata_hash == group.metadata_hash
        {
            return Ok((cached.clone(), metadata_hash));
        }

        let configured =
            internal_topics::configure(topology, &|topic| self.partition_count(topic))?;
        match &configured.problem {
            None => tracing::info!(
                group = group.group_id,
                epoch = topology.epoch,
                "all topics required by the streams topology are ready"
            ),
            Some(problem) => tracing::info!(
                group = group.group_id,
                epoch = topology.epoch,
                problem = problem.status_detail
            ),
        }
        group.configured = Some(configured.clone());
        Ok((configured, metadata_hash))
    }

    /// Delays the first assignment of an empty group, so that more members can join before it.
    fn maybe_delay_initial_rebalance(&mut self, now: Now, group: &StreamsGroup) {
        let key = TimerKey::InitialRebalance {
            group_id: group.group_id.clone(),
        };
        let delay_ms = i64::from(self.streams_initial_rebalance_delay_ms(&group.group_id));
        if group.is_empty() && delay_ms > 0 && !self.timers.is_set(&key) {
            self.timers
                .schedule(now, key, delay_ms, TimerAction::InitialRebalance);
        }
    }

    /// Builds a response with the tasks and endpoints that the member may not know yet. Bumps the
    /// group's endpoint epoch if the change from `old` to `new` affects interactive queries.
    fn response_with_assignment(
        &self,
        group: &mut StreamsGroup,
        request: &StreamsGroupHeartbeatRequest,
        old: &StreamsGroupMember,
        new: &StreamsGroupMember,
        owned: Option<Tasks>,
    ) -> StreamsGroupHeartbeatResponse {
        let mut response = StreamsGroupHeartbeatResponse {
            member_id: new.member_id.clone(),
            member_epoch: new.member_epoch,
            heartbeat_interval_ms: self.streams_heartbeat_interval_ms(&request.group_id),
            task_offset_interval_ms: self.streams_task_offset_interval_ms(&request.group_id),
            ..Default::default()
        };

        let is_joining = request.member_epoch == 0;
        let tasks_changed = old.assigned != new.assigned;
        // Resend the assignment on a mismatch, since an earlier response may have been lost.
        let owns_other_tasks = owned.is_some_and(|owned| owned != new.assigned.without_epochs());
        if is_joining || tasks_changed || owns_other_tasks {
            response.active_tasks = Some(to_response(&new.assigned.active_sets()));
            response.standby_tasks = Some(to_response(&new.assigned.standby));
            response.warmup_tasks = Some(to_response(&new.assigned.warmup));
        }

        let endpoint_changed = old.user_endpoint != new.user_endpoint;
        if endpoint_changed || (tasks_changed && new.user_endpoint.is_some()) {
            group.endpoint_information_epoch = group.endpoint_information_epoch.wrapping_add(1);
        }
        if group.endpoint_information_epoch != request.endpoint_information_epoch {
            let by_endpoint =
                endpoints::partitions_by_endpoint(group, new, &|topic| self.partition_count(topic));
            response.partitions_by_user_endpoint = Some(by_endpoint);
        }

        response
    }

    /// Returns the settings that an assignment depends on.
    fn streams_assignment_configs(&self, group_id: &str) -> BTreeMap<String, String> {
        let mut configs = BTreeMap::from([(
            NUM_STANDBY_REPLICAS.to_owned(),
            self.streams_num_standby_replicas(group_id).to_string(),
        )]);
        let tags = self.streams_rack_tags(group_id);
        if !tags.is_empty() {
            configs.insert(RACK_TAGS.to_owned(), tags);
        }
        configs
    }

    fn partition_count(&self, topic: &str) -> Option<i32> {
        self.topics
            .topic(topic)
            .map(|topic| i32::try_from(topic.partition_count()).unwrap_or(i32::MAX))
    }

    /// Returns the target assignment, recomputed if the group changed and no delay applies.
    fn update_streams_target(
        &self,
        now: Now,
        group: &StreamsGroup,
        input: &AssignmentInput<'_>,
        records: &mut Vec<GroupRecord>,
        status: &mut Vec<Status>,
    ) -> Result<MemberTargetAssignment, StreamsError> {
        let AssignmentInput {
            group_epoch,
            updated,
            ..
        } = *input;
        let group_id = group.group_id.as_str();

        let initial_delay = TimerKey::InitialRebalance {
            group_id: group_id.to_owned(),
        };
        if self.timers.is_set(&initial_delay) {
            let detail =
                "Assignment delayed due to the configured initial rebalance delay.".to_owned();
            status.push(StatusCode::AssignmentDelayed.with(detail));
            return Ok(MemberTargetAssignment {
                epoch: group.assignment_epoch,
                tasks: Tasks::default(),
            });
        }

        let current_target = || MemberTargetAssignment {
            epoch: group.assignment_epoch,
            tasks: updated
                .and_then(|member| group.target_of(member))
                .cloned()
                .unwrap_or_default(),
        };
        if group.assignment_epoch >= group_epoch {
            return Ok(current_target());
        }

        let interval_ms = i64::from(self.streams_assignment_interval_ms(group_id));
        // Timestamp 0 exempts the next assignment from the interval.
        if group.assignment_timestamp_ms != 0
            && !now.is_past(group.assignment_timestamp_ms, interval_ms)
        {
            let detail = "Assignment delayed due to the configured assignment interval.".to_owned();
            status.push(StatusCode::AssignmentDelayed.with(detail));
            return Ok(current_target());
        }

        self.warn_of_unused_streams_configs(group_id);
        let mut targets = compute_target(group, input).ok_or_else(|| {
            StreamsError::unknown("cannot assign tasks: the group has no members")
        })?;
        tracing::info!(
            group = group_id,
            epoch = group_epoch,
            members = targets.len(),
            "computed a new target assignment for the streams group"
        );

        for (member_id, tasks) in &targets {
            let old = match updated {
                Some(updated) if updated.member_id == *member_id => group.target_of(updated),
                _ => group.target_assignment.get(member_id),
            };
            if old != Some(tasks) {
                records.push(records::target_assignment(group_id, member_id, tasks));
            }
        }
        records.push(records::target_assignment_metadata(
            group_id,
            group_epoch,
            now.wall_ms,
        ));

        let tasks = updated
            .and_then(|member| targets.remove(&member.member_id))
            .unwrap_or_default();
        Ok(MemberTargetAssignment {
            epoch: group_epoch,
            tasks,
        })
    }

    /// Runs a group's first rebalance when the initial rebalance delay expires.
    pub(in crate::group) fn initial_streams_rebalance(
        &mut self,
        now: Now,
        group_id: &str,
    ) -> Effects {
        let Some(Group::Streams(group)) = self.groups.get(group_id) else {
            return Effects::default();
        };
        let Some(configured) = &group.configured else {
            return Effects::default();
        };
        if group.is_empty() || group.group_epoch <= group.assignment_epoch {
            return Effects::default();
        }

        let mut records = Vec::new();
        let input = AssignmentInput {
            group_epoch: group.group_epoch,
            updated: None,
            configured,
            configs: &group.last_assignment_configs,
        };
        // No heartbeat waits for this assignment, so its status is dropped.
        match self.update_streams_target(now, group, &input, &mut records, &mut Vec::new()) {
            Ok(_) => Effects::replaying(records),
            Err(error) => {
                tracing::error!(
                    group = group_id,
                    %error,
                    "the first assignment of a streams group failed"
                );
                Effects::default()
            }
        }
    }

    fn reconcile_streams_member(
        &mut self,
        now: Now,
        group: &StreamsGroup,
        member: StreamsGroupMember,
        target: &MemberTargetAssignment,
        owned: Option<&Tasks>,
        records: &mut Vec<GroupRecord>,
    ) -> Result<StreamsGroupMember, StreamsError> {
        if member.is_reconciled_to(target.epoch) {
            return Ok(member);
        }
        let next = reconcile::reconcile(&member, target.epoch, &target.tasks, owned, group)?;
        if next != member {
            records.push(records::current_assignment(&group.group_id, &next));
            self.schedule_streams_rebalance_timeout(now, &group.group_id, &next);
        }
        Ok(next)
    }

    /// Sets the rebalance timeout of a member that must revoke tasks.
    fn schedule_streams_rebalance_timeout(
        &mut self,
        now: Now,
        group_id: &str,
        member: &StreamsGroupMember,
    ) {
        let key = TimerKey::Rebalance {
            group_id: group_id.to_owned(),
            member_id: member.member_id.clone(),
        };
        if member.state == MemberState::UnrevokedTasks {
            let action = TimerAction::FenceIfInEpoch {
                member_epoch: member.member_epoch,
            };
            self.timers
                .schedule(now, key, i64::from(member.rebalance_timeout_ms), action);
        } else {
            self.timers.cancel(&key);
        }
    }

    fn streams_group_leave(
        &mut self,
        now: Now,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<(StreamsHeartbeatAnswer, Vec<GroupRecord>), StreamsError> {
        let group = self.streams_group_mut(&request.group_id)?;
        if request.shutdown_application {
            group.request_shutdown(&request.member_id);
        }

        let member = identity::existing_member(group, request)?;
        tracing::info!(
            group = request.group_id,
            member = request.member_id,
            "member left the streams group"
        );

        let response = StreamsGroupHeartbeatResponse {
            member_id: request.member_id.clone(),
            member_epoch: request.member_epoch,
            status: Some(Vec::new()),
            ..Default::default()
        };

        let records = if request.member_epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH {
            let left = identity::mark_temporarily_left(member);
            vec![records::current_assignment(&request.group_id, &left)]
        } else {
            self.remove_streams_member(now, &request.group_id, &request.member_id)
        };

        let answer = StreamsHeartbeatAnswer {
            response,
            topics_to_create: Vec::new(),
        };
        Ok((answer, records))
    }

    pub(in crate::group) fn streams_group(
        &self,
        group_id: &str,
    ) -> Result<&StreamsGroup, StreamsError> {
        match self.groups.get(group_id) {
            Some(Group::Streams(group)) => Ok(group),
            other => Err(not_a_streams_group(group_id, other.is_some())),
        }
    }

    pub(super) fn streams_group_mut(
        &mut self,
        group_id: &str,
    ) -> Result<&mut StreamsGroup, StreamsError> {
        match self.groups.get_mut(group_id) {
            Some(Group::Streams(group)) => Ok(group),
            other => Err(not_a_streams_group(group_id, other.is_some())),
        }
    }

    /// Returns the records that remove a member, or none if there is no such member.
    fn remove_streams_member(
        &mut self,
        now: Now,
        group_id: &str,
        member_id: &str,
    ) -> Vec<GroupRecord> {
        let Ok(group) = self.streams_group(group_id) else {
            return Vec::new();
        };
        if group.member(member_id).is_err() {
            return Vec::new();
        }

        let mut records = Vec::from(records::remove_member(group_id, member_id));
        records.push(records::group_metadata(
            group,
            group.group_epoch + 1,
            group.metadata_hash,
            group.validated_topology_epoch,
            &group.last_assignment_configs,
        ));

        if group.members().len() == 1 {
            // Timestamp 0 lets the next member to join skip the assignment interval.
            let target = records::target_assignment_metadata(group_id, group.group_epoch + 1, 0);
            records.push(empty_since::add(target, now.wall_ms));
        }
        records
    }

    /// Fences a member whose session has expired, or which missed another deadline.
    pub(in crate::group) fn fence_streams_member(
        &mut self,
        now: Now,
        group_id: &str,
        member_id: &str,
    ) -> Effects {
        Effects::replaying(self.remove_streams_member(now, group_id, member_id))
    }

    /// Handles a rebalance timeout: fences the member if it is still at `member_epoch`.
    pub(in crate::group) fn end_streams_rebalance(
        &mut self,
        now: Now,
        group_id: &str,
        member_id: &str,
        member_epoch: i32,
    ) -> Effects {
        let epoch = self
            .streams_group(group_id)
            .ok()
            .and_then(|group| group.members().get(member_id))
            .map(|member| member.member_epoch);
        match epoch {
            Some(epoch) if epoch == member_epoch => {
                self.fence_streams_member(now, group_id, member_id)
            }
            _ => Effects::default(),
        }
    }

    /// Schedules the timeouts of the members that were loaded from the log.
    pub(in crate::group) fn on_streams_group_loaded(&mut self, now: Now, group_id: &str) {
        let session_timeout_ms = self.streams_session_timeout_ms(group_id);
        let Ok(group) = self.streams_group(group_id) else {
            return;
        };

        let members: Vec<_> = group.members().values().cloned().collect();
        for member in members {
            self.schedule_session(now, group_id, &member.member_id, session_timeout_ms);
            if member.state == MemberState::UnrevokedTasks {
                self.schedule_streams_rebalance_timeout(now, group_id, &member);
            }
        }
    }
}

/// Adds the record of the next group epoch, and returns that epoch.
fn bump_group_epoch(
    now: Now,
    group: &mut StreamsGroup,
    metadata_hash: i64,
    validated_topology_epoch: i32,
    assignment_configs: &BTreeMap<String, String>,
    records: &mut Vec<GroupRecord>,
) -> i32 {
    let group_epoch = group.group_epoch + 1;
    records.push(records::group_metadata(
        group,
        group_epoch,
        metadata_hash,
        validated_topology_epoch,
        assignment_configs,
    ));
    tracing::info!(
        group = group.group_id,
        epoch = group_epoch,
        metadata_hash,
        validated_topology_epoch,
        "bumped the streams group epoch"
    );

    group.metadata_deadline = MetadataDeadline {
        at_ms: now.wall_ms.saturating_add(METADATA_REFRESH_INTERVAL_MS),
        group_epoch,
    };
    group_epoch
}

fn not_a_streams_group(group_id: &str, exists: bool) -> StreamsError {
    let message = if exists {
        format!("Group {group_id} is not a streams group.")
    } else {
        format!("Group {group_id} not found.")
    };
    StreamsError::new(ErrorCode::GroupIdNotFound, &message)
}

/// Validates a member epoch. To tolerate a lost response, the previous epoch is also accepted if
/// the member owns only tasks in its current assignment.
fn check_epoch(
    member: &StreamsGroupMember,
    epoch: i32,
    owned: Option<&Tasks>,
) -> Result<(), StreamsError> {
    if epoch == 0 || epoch == member.member_epoch {
        return Ok(());
    }

    let is_behind = epoch < member.member_epoch;
    let owns_only_assigned = || owned.is_some_and(|owned| member.assigned.contains_all(owned));
    if is_behind && epoch == member.previous_member_epoch && owns_only_assigned() {
        return Ok(());
    }

    let comparison = if is_behind { "smaller" } else { "greater" };
    Err(StreamsError::fenced(&format!(
        "The streams group member has a {comparison} member epoch ({epoch}) than the one known by \
         the group coordinator ({}). The member must abandon all its partitions and rejoin.",
        member.member_epoch
    )))
}

/// Returns the member with the request's changes. A field that the request omits is unchanged.
fn updated_member(
    member: &StreamsGroupMember,
    client: &ClientContext,
    request: &StreamsGroupHeartbeatRequest,
) -> StreamsGroupMember {
    let mut updated = member.clone();
    updated.instance_id = request.instance_id.clone().or(updated.instance_id);
    updated.rack_id = request.rack_id.clone().or(updated.rack_id);
    if request.rebalance_timeout_ms != -1 {
        updated.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(topology) = &request.topology {
        updated.topology_epoch = topology.epoch;
    }
    updated.client_id.clone_from(&client.client_id);
    updated.client_host.clone_from(&client.client_host);
    if let Some(process_id) = &request.process_id {
        updated.process_id.clone_from(process_id);
    }
    if let Some(tags) = &request.client_tags {
        updated.client_tags = tags
            .iter()
            .map(|tag| (tag.key.clone(), tag.value.clone()))
            .collect::<BTreeMap<_, _>>();
    }
    if request.member_epoch == 0 || request.user_endpoint.is_some() {
        updated.user_endpoint = request.user_endpoint.as_ref().map(|endpoint| UserEndpoint {
            host: endpoint.host.clone(),
            port: endpoint.port,
        });
    }

    updated
}

/// Stores the changelog offsets that a heartbeat reports, if any.
fn record_task_offsets(
    group: &mut StreamsGroup,
    request: &StreamsGroupHeartbeatRequest,
    topology: &StreamsTopology,
) -> Result<(), StreamsError> {
    if request.task_offsets.is_none() && request.task_end_offsets.is_none() {
        return Ok(());
    }

    let known = group.task_offsets.get(&request.member_id);
    let offsets = known
        .unwrap_or(&TaskOffsets::default())
        .updated_from(request, topology)?;
    if request.member_epoch == 0 {
        group.drop_non_member_offsets();
    }
    group
        .task_offsets
        .insert(request.member_id.clone(), offsets);
    Ok(())
}

fn rack_tags(assignment_configs: &BTreeMap<String, String>) -> impl Iterator<Item = &str> {
    assignment_configs
        .get(RACK_TAGS)
        .into_iter()
        .flat_map(|tags| tags.split(','))
}

fn stale_topology_status(group: &StreamsGroup, member: &StreamsGroupMember) -> Option<Status> {
    let group_topology_epoch = group.topology()?.epoch;
    (member.topology_epoch < group_topology_epoch).then(|| {
        StatusCode::StaleTopology.with(format!(
            "The member's topology epoch {} is behind the group's topology epoch {}.",
            member.topology_epoch, group_topology_epoch
        ))
    })
}

fn shutdown_status(group: &StreamsGroup) -> Option<Status> {
    let requester = group.shutdown_requested_by.as_ref()?;
    Some(StatusCode::ShutdownApplication.with(format!(
        "Streams group member {requester} encountered a fatal error and requested a shutdown for \
         the entire application."
    )))
}

/// Returns the status for a member that lacks some of the group's rack tags.
fn missing_tags_status(
    member: &StreamsGroupMember,
    assignment_configs: &BTreeMap<String, String>,
) -> Option<Status> {
    let missing: Vec<&str> = rack_tags(assignment_configs)
        .filter(|tag| !member.client_tags.contains_key(*tag))
        .collect();
    if missing.is_empty() {
        return None;
    }
    let status_detail = format!(
        "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via \
         'client.tag.<tagKey>' in your Streams config.",
        missing.join(", ")
    );
    Some(StatusCode::MissingClientTags.with(status_detail))
}

/// Returns the group's topology. The first member sets it, and it cannot be changed. An older
/// topology in a request is ignored.
fn get_or_init_topology(
    group: &StreamsGroup,
    requested: Option<&Topology>,
    records: &mut Vec<GroupRecord>,
) -> Result<StreamsTopology, StreamsError> {
    let requested = match requested {
        Some(topology) => {
            let parsed = StreamsTopology::from_record(topology_value(topology))?;
            Some((topology_value(topology), parsed))
        }
        None => None,
    };

    match (group.topology(), requested) {
        (None, None) => Err(StreamsError::unknown(
            "neither the group nor the request has a topology",
        )),
        (None, Some((value, topology))) => {
            tracing::info!(
                group = group.group_id,
                epoch = topology.epoch,
                "initialized the topology of a streams group"
            );
            records.push(records::topology(&group.group_id, value));
            Ok(topology)
        }
        (Some(known), Some((_, topology)))
            if known.epoch <= topology.epoch && *known != topology =>
        {
            Err(StreamsError::new(
                ErrorCode::InvalidRequest,
                "Topology updates are not supported yet.",
            ))
        }
        (Some(known), _) => Ok(known.clone()),
    }
}

/// Checks that a member reports only existing tasks.
fn check_tasks(
    configured: &ConfiguredTopology,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<(), StreamsError> {
    let Some(subtopologies) = configured.ready() else {
        return Ok(());
    };

    let invalid = |message: String| Err(StreamsError::new(ErrorCode::InvalidRequest, &message));
    for task in task_lists(request).flatten() {
        let id = &task.subtopology_id;
        let Some(subtopology) = subtopologies.get(id) else {
            return invalid(format!("Subtopology {id} does not exist in the topology."));
        };

        let tasks = subtopology.number_of_tasks;
        let is_out_of_range = |partition: &&i32| !(0..tasks).contains(*partition);
        if let Some(partition) = task.partitions.iter().find(is_out_of_range) {
            return invalid(format!(
                "Task {partition} for subtopology {id} is invalid. Number of tasks for this \
                 subtopology: {tasks}"
            ));
        }
    }

    Ok(())
}

/// Computes the target assignment. Members get no tasks until the topology is ready.
/// Returns `None` if there are tasks to assign but no members.
fn compute_target(
    group: &StreamsGroup,
    input: &AssignmentInput<'_>,
) -> Option<BTreeMap<String, Tasks>> {
    let mut members = BTreeMap::new();
    let mut hints = BTreeMap::new();
    for member in group.members_after_update(input.updated) {
        let id = &member.member_id;
        members.insert(
            id.clone(),
            AssignmentMember {
                process_id: member.process_id.clone(),
                previous: member.assigned.without_epochs(),
            },
        );

        let racks = rack_tags(input.configs)
            .map(|tag| member.client_tags.get(tag).cloned())
            .collect();
        hints.insert(
            id.as_str(),
            PlacementHints {
                offsets: group.task_offsets.get(id).map(|reported| &reported.offsets),
                racks,
            },
        );
    }

    let Some(subtopologies) = input.configured.ready() else {
        let without_tasks = members.into_keys().map(|id| (id, Tasks::default()));
        return Some(without_tasks.collect::<BTreeMap<_, _>>());
    };

    let standby_replicas = input
        .configs
        .get(NUM_STANDBY_REPLICAS)
        .and_then(|count| count.parse().ok())
        .unwrap_or(0);
    let (assignment, unplaced) =
        assignor::assign_with_hints(&members, &hints, subtopologies, standby_replicas)?;
    if unplaced > 0 {
        tracing::warn!(
            group = group.group_id,
            unplaced,
            "too few application instances for all standby replicas"
        );
    }

    Some(assignment)
}

pub(super) const NUM_STANDBY_REPLICAS: &str = "num.standby.replicas";
const RACK_TAGS: &str = "rack.aware.assignment.tags";
