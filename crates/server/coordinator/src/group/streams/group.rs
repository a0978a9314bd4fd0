//! A streams group: the durable state from the log, and the soft state of its coordinator. Source:
//! `StreamsGroup`.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::StreamsGroupMetadataValue;

use super::StreamsError;
use super::internal_topics::ConfiguredTopology;
use super::member::StreamsGroupMember;
use super::reconcile::CurrentTasks;
use super::task_offsets::TaskOffsets;
use super::tasks::{AssignedTasks, TaskId, Tasks};
use super::topology::StreamsTopology;
use super::topology_description::Description;
use crate::group::consumer::CommitPermission;
use crate::group::modern::INITIAL_EPOCH;

/// The protocol type in ListGroups.
pub(in crate::group) const PROTOCOL_TYPE: &str = "streams";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamsGroupState {
    /// The group has no members.
    Empty,
    /// The topology is not valid for the existing topics.
    NotReady,
    /// The target assignment is older than the group's epoch.
    Assigning,
    /// Some members have not reached the target assignment yet.
    Reconciling,
    Stable,
}

impl StreamsGroupState {
    /// Returns the state name used in describe responses and ListGroups filters.
    pub fn name(self) -> &'static str {
        match self {
            StreamsGroupState::Empty => "Empty",
            StreamsGroupState::NotReady => "NotReady",
            StreamsGroupState::Assigning => "Assigning",
            StreamsGroupState::Reconciling => "Reconciling",
            StreamsGroupState::Stable => "Stable",
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct StreamsGroup {
    pub group_id: String,
    pub group_epoch: i32,
    pub(super) metadata_hash: i64,
    /// The last topology epoch validated against the cluster's topics, or -1.
    pub(super) validated_topology_epoch: i32,
    pub(super) last_assignment_configs: BTreeMap<String, String>,
    /// The topology epochs whose descriptions Apache Kafka's plugin stored and rejected. Unused
    /// here, but preserved for a later coordinator that has the plugin.
    pub(super) stored_description_epoch: i32,
    pub(super) failed_description_epoch: i32,
    members: BTreeMap<String, StreamsGroupMember>,
    /// -1 if the assignment was deleted.
    pub assignment_epoch: i32,
    /// When the assignment was computed, in milliseconds since 1970, or 0 if unknown.
    pub(super) assignment_timestamp_ms: i64,
    /// When the last member left, unless there is a newer target assignment.
    pub(in crate::group) empty_since_ms: Option<i64>,
    pub(super) target_assignment: BTreeMap<String, Tasks>,
    topology: Option<StreamsTopology>,
    owners: TaskOwners,
    // The remaining fields are soft state: they are not written to the log.
    pub(super) configured: Option<ConfiguredTopology>,
    pub(super) metadata_deadline: MetadataDeadline,
    pub(super) shutdown_requested_by: Option<String>,
    pub(super) endpoint_information_epoch: i32,
    /// The reported task offsets, by member id.
    pub(super) task_offsets: BTreeMap<String, TaskOffsets>,
    pub(super) description: Description,
}

/// When the topics' metadata hash must be recomputed. Tied to a group epoch, so that it has no
/// effect if writing that epoch failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct MetadataDeadline {
    /// Milliseconds since 1970.
    pub(super) at_ms: i64,
    pub(super) group_epoch: i32,
}

/// The processes that currently own each task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct TaskOwners {
    active: HashMap<TaskId, String>,
    standby: HashMap<TaskId, BTreeSet<String>>,
    warmup: HashMap<TaskId, BTreeSet<String>>,
}

impl StreamsGroup {
    pub fn new(group_id: &str) -> StreamsGroup {
        StreamsGroup {
            group_id: group_id.to_owned(),
            group_epoch: INITIAL_EPOCH,
            metadata_hash: 0,
            validated_topology_epoch: -1,
            last_assignment_configs: BTreeMap::new(),
            stored_description_epoch: -1,
            failed_description_epoch: -1,
            members: BTreeMap::new(),
            assignment_epoch: INITIAL_EPOCH,
            assignment_timestamp_ms: 0,
            empty_since_ms: None,
            target_assignment: BTreeMap::new(),
            topology: None,
            owners: TaskOwners::default(),
            configured: None,
            metadata_deadline: MetadataDeadline::default(),
            shutdown_requested_by: None,
            endpoint_information_epoch: 0,
            task_offsets: BTreeMap::new(),
            description: Description::default(),
        }
    }

    pub fn state(&self) -> StreamsGroupState {
        let topology_epoch = self.topology.as_ref().map(|topology| topology.epoch);
        let is_reconciled =
            |member: &StreamsGroupMember| member.is_reconciled_to(self.assignment_epoch);

        if self.members.is_empty() {
            StreamsGroupState::Empty
        } else if topology_epoch != Some(self.validated_topology_epoch) {
            StreamsGroupState::NotReady
        } else if self.group_epoch > self.assignment_epoch {
            StreamsGroupState::Assigning
        } else if !self.members.values().all(is_reconciled) {
            StreamsGroupState::Reconciling
        } else {
            StreamsGroupState::Stable
        }
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub fn members(&self) -> &BTreeMap<String, StreamsGroupMember> {
        &self.members
    }

    /// Returns the member, or UNKNOWN_MEMBER_ID.
    pub fn member(&self, member_id: &str) -> Result<&StreamsGroupMember, StreamsError> {
        self.members.get(member_id).ok_or_else(|| {
            StreamsError::new(
                ErrorCode::UnknownMemberId,
                &format!(
                    "Member {member_id} is not a member of group {}.",
                    self.group_id
                ),
            )
        })
    }

    pub(super) fn static_member(&self, instance_id: &str) -> Option<&StreamsGroupMember> {
        self.members
            .values()
            .find(|member| member.instance_id.as_deref() == Some(instance_id))
    }

    /// Iterates over the members, substituting `updated` by member id or instance id.
    pub(super) fn members_after_update<'a>(
        &'a self,
        updated: Option<&'a StreamsGroupMember>,
    ) -> impl Iterator<Item = &'a StreamsGroupMember> {
        self.members
            .values()
            .filter(move |old| updated.is_none_or(|new| !new.replaces(old)))
            .chain(updated)
    }

    /// Returns a member's target assignment, or that of the static member which it replaces.
    pub(super) fn target_of(&self, member: &StreamsGroupMember) -> Option<&Tasks> {
        let inherited = || {
            let replaced = self.static_member(member.instance_id.as_deref()?)?;
            self.target_assignment.get(&replaced.member_id)
        };
        self.target_assignment
            .get(&member.member_id)
            .or_else(inherited)
    }

    pub fn topology(&self) -> Option<&StreamsTopology> {
        self.topology.as_ref()
    }

    pub fn target(&self, member_id: &str) -> Tasks {
        self.target_assignment
            .get(member_id)
            .cloned()
            .unwrap_or_default()
    }

    /// Returns whether the offsets of `topic` are in use.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.is_empty()
            && self
                .topology
                .as_ref()
                .is_some_and(|topology| topology.subtopology_of(topic).is_some())
    }

    pub(super) fn has_metadata_expired(&self, now_ms: i64) -> bool {
        now_ms >= self.metadata_deadline.at_ms
            || self.group_epoch < self.metadata_deadline.group_epoch
    }

    /// Forces a topic metadata refresh on the next heartbeat.
    pub fn request_metadata_refresh(&mut self) {
        self.metadata_deadline = MetadataDeadline::default();
    }

    pub(super) fn set_topology(&mut self, topology: Option<StreamsTopology>) {
        self.topology = topology;
        self.description = Description::default();
    }

    pub(super) fn set_metadata(&mut self, value: StreamsGroupMetadataValue) {
        self.group_epoch = value.epoch;
        self.metadata_hash = value.metadata_hash;
        self.validated_topology_epoch = value.validated_topology_epoch;
        self.stored_description_epoch = value.stored_description_topology_epoch;
        self.failed_description_epoch = value.failed_description_topology_epoch;
        let configs = value.last_assignment_configs.unwrap_or_default();
        self.last_assignment_configs = configs
            .into_iter()
            .map(|config| (config.key, config.value))
            .collect::<BTreeMap<_, _>>();
    }

    pub(super) fn update_member(&mut self, member: StreamsGroupMember) {
        let process_id = member.process_id.clone();
        let assigned = member.assigned.clone();
        let pending_revocation = member.pending_revocation.clone();

        if let Some(old) = self.members.insert(member.member_id.clone(), member) {
            self.owners.remove_all(&old);
        }
        self.owners.add(&assigned, &process_id);
        self.owners.add(&pending_revocation, &process_id);
    }

    pub(super) fn remove_member(&mut self, member_id: &str) {
        if let Some(old) = self.members.remove(member_id) {
            self.owners.remove_all(&old);
        }
        self.task_offsets.remove(member_id);
        if self.members.is_empty() {
            self.shutdown_requested_by = None;
        }
    }

    /// Drops the task offsets of non-members, whose join records never reached the log.
    pub(super) fn drop_non_member_offsets(&mut self) {
        self.task_offsets
            .retain(|member_id, _| self.members.contains_key(member_id));
    }

    /// Asks all members to shut down, and remembers the first member that requested it.
    pub(super) fn request_shutdown(&mut self, member_id: &str) {
        self.shutdown_requested_by.get_or_insert_with(|| {
            tracing::info!(
                group = self.group_id,
                member_id,
                "a member requested the shutdown of the streams application"
            );
            member_id.to_owned()
        });
    }

    /// Validates an offset commit, in the same order as Kafka. Transactional commits may omit the
    /// member id. A stale epoch is accepted for tasks the member has owned since that epoch.
    pub(in crate::group) fn validate_offset_commit(
        &self,
        member_id: &str,
        group_instance_id: Option<&str>,
        member_epoch: i32,
        is_transactional: bool,
        api_version: i16,
    ) -> Result<CommitPermission, ErrorCode> {
        // Admin clients and standalone consumers may commit only to an empty group.
        if member_epoch < 0 && self.members.is_empty() {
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

        let member = self
            .members
            .get(member_id)
            .ok_or(ErrorCode::UnknownMemberId)?;
        if !is_transactional && api_version < 9 {
            return Err(ErrorCode::UnsupportedVersion);
        }

        match member_epoch.cmp(&member.member_epoch) {
            Ordering::Equal => Ok(CommitPermission::Everything),
            Ordering::Greater => Err(ErrorCode::StaleMemberEpoch),
            Ordering::Less => Ok(CommitPermission::SinceTaskEpoch {
                since: self.topic_epochs(member),
                member_epoch,
            }),
        }
    }

    /// Returns the assignment epoch of each partition that the member's tasks read.
    fn topic_epochs(&self, member: &StreamsGroupMember) -> BTreeMap<String, BTreeMap<i32, i32>> {
        let tasks = member
            .pending_revocation
            .clone()
            .merged(member.assigned.clone())
            .active;
        let topics = self
            .topology
            .iter()
            .flat_map(StreamsTopology::topics_and_subtopologies);
        topics
            .filter_map(|(topic, subtopology)| {
                Some((topic.to_owned(), tasks.get(subtopology)?.clone()))
            })
            .collect()
    }

    /// Validates the member id and epoch of an OffsetFetch. Admin clients send neither and pass.
    pub(in crate::group) fn validate_offset_fetch(
        &self,
        member_id: Option<&str>,
        epoch: i32,
    ) -> Result<(), ErrorCode> {
        let Some(member_id) = member_id else {
            return if epoch < 0 {
                Ok(())
            } else {
                Err(ErrorCode::UnknownMemberId)
            };
        };
        let member = self
            .members
            .get(member_id)
            .ok_or(ErrorCode::UnknownMemberId)?;
        if member.member_epoch == epoch {
            Ok(())
        } else {
            Err(ErrorCode::StaleMemberEpoch)
        }
    }
}

impl CurrentTasks for StreamsGroup {
    fn active_process(&self, subtopology_id: &str, partition: i32) -> Option<&str> {
        self.owners
            .active
            .get(&task_id(subtopology_id, partition))
            .map(String::as_str)
    }

    fn is_standby_in(&self, subtopology_id: &str, partition: i32, process_id: &str) -> bool {
        self.owners
            .standby
            .get(&task_id(subtopology_id, partition))
            .is_some_and(|processes| processes.contains(process_id))
    }

    fn is_warmup_in(&self, subtopology_id: &str, partition: i32, process_id: &str) -> bool {
        self.owners
            .warmup
            .get(&task_id(subtopology_id, partition))
            .is_some_and(|processes| processes.contains(process_id))
    }
}

fn task_id(subtopology_id: &str, partition: i32) -> TaskId {
    TaskId {
        subtopology_id: subtopology_id.to_owned(),
        partition,
    }
}

impl TaskOwners {
    fn add(&mut self, tasks: &AssignedTasks, process_id: &str) {
        for task in active_ids(tasks) {
            self.active.insert(task, process_id.to_owned());
        }
        for (owners, tasks) in [
            (&mut self.standby, &tasks.standby),
            (&mut self.warmup, &tasks.warmup),
        ] {
            for task in super::tasks::ids(tasks) {
                owners
                    .entry(task)
                    .or_default()
                    .insert(process_id.to_owned());
            }
        }
    }

    fn remove_all(&mut self, member: &StreamsGroupMember) {
        self.remove(&member.assigned, &member.process_id);
        self.remove(&member.pending_revocation, &member.process_id);
    }

    fn remove(&mut self, tasks: &AssignedTasks, process_id: &str) {
        for task in active_ids(tasks) {
            // The task may already belong to another process.
            if self
                .active
                .get(&task)
                .is_some_and(|owner| owner == process_id)
            {
                self.active.remove(&task);
            }
        }

        for (owners, tasks) in [
            (&mut self.standby, &tasks.standby),
            (&mut self.warmup, &tasks.warmup),
        ] {
            for task in super::tasks::ids(tasks) {
                if let Some(processes) = owners.get_mut(&task) {
                    processes.remove(process_id);
                    if processes.is_empty() {
                        owners.remove(&task);
                    }
                }
            }
        }
    }
}

fn active_ids(tasks: &AssignedTasks) -> impl Iterator<Item = TaskId> {
    tasks.active.iter().flat_map(|(subtopology, partitions)| {
        partitions
            .keys()
            .map(|&partition| task_id(subtopology, partition))
    })
}
