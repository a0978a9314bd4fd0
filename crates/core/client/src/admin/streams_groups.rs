//! Describes streams groups. They commit offsets as consumer groups do, so
//! [`Admin::list_group_offsets`] and the related methods work for them too.
//!
//! Source: `DescribeStreamsGroupsHandler`; KIP-1071.

use std::collections::BTreeMap;

use ottla_wire::protocol::messages::streams_group_describe_response::{
    self, Assignment, TaskIds, TaskOffset, TopicInfo,
};
use ottla_wire::protocol::messages::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};

use super::groups::GroupState;
use super::{Admin, Results, authorized_operations};
use crate::boxed::Boxed;
use crate::error::ApiError;
use crate::metadata::Broker;

/// A streams group.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct StreamsGroupDescription {
    pub group_id: String,
    pub group_epoch: i32,
    pub target_assignment_epoch: i32,
    pub topology: Option<StreamsTopology>,
    /// Sorted by member id.
    pub members: Vec<StreamsMemberDescription>,
    pub state: GroupState,
    pub coordinator: Broker,
    pub authorized_operations: Option<i32>,
    /// `None` before Kafka 4.4.
    pub assignor: Option<String>,
    /// The topology's processors and stores, from [`Admin::describe_streams_topologies`].
    pub topology_description: Option<streams_group_describe_response::TopologyDescription>,
    /// The response's `TopologyDescriptionStatus`.
    pub topology_description_status: i8,
}

/// The topics that a streams application reads and writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsTopology {
    pub epoch: i32,
    /// `None` until the group has agreed on a topology.
    pub subtopologies: Option<Vec<StreamsSubtopology>>,
}

/// A part of a topology. It runs as one task for each partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsSubtopology {
    pub subtopology_id: String,
    pub source_topics: Vec<String>,
    pub repartition_sink_topics: Vec<String>,
    pub state_changelog_topics: Vec<StreamsTopicInfo>,
    pub repartition_source_topics: Vec<StreamsTopicInfo>,
}

/// An internal topic of a topology.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsTopicInfo {
    pub name: String,
    /// 0 means as many as the subtopology's source topics have.
    pub partitions: i32,
    /// 0 means the broker's default.
    pub replication_factor: i16,
    pub configs: BTreeMap<String, String>,
}

/// A member of a streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsMemberDescription {
    pub member_id: String,
    pub member_epoch: i32,
    pub instance_id: Option<String>,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub host: String,
    pub topology_epoch: i32,
    pub process_id: String,
    /// The host and port at which the member answers interactive queries.
    pub user_endpoint: Option<(String, u16)>,
    pub client_tags: BTreeMap<String, String>,
    /// The offset that each task's state has reached, by subtopology and partition.
    pub task_offsets: BTreeMap<(String, i32), i64>,
    /// The end offset of each task's changelogs, by subtopology and partition.
    pub task_end_offsets: BTreeMap<(String, i32), i64>,
    pub assignment: StreamsTasks,
    pub target_assignment: StreamsTasks,
    pub is_classic: bool,
}

/// A member's tasks: the partitions of each subtopology.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsTasks {
    pub active: BTreeMap<String, Vec<i32>>,
    pub standby: BTreeMap<String, Vec<i32>>,
    pub warmup: BTreeMap<String, Vec<i32>>,
}

fn tasks(assignment: Assignment) -> StreamsTasks {
    let by_subtopology = |tasks: Vec<TaskIds>| {
        tasks
            .into_iter()
            .map(|task| (task.subtopology_id, task.partitions))
            .collect()
    };
    StreamsTasks {
        active: by_subtopology(assignment.active_tasks),
        standby: by_subtopology(assignment.standby_tasks),
        warmup: by_subtopology(assignment.warmup_tasks),
    }
}

fn offsets(offsets: Vec<TaskOffset>) -> BTreeMap<(String, i32), i64> {
    offsets
        .into_iter()
        .map(|task| ((task.subtopology_id, task.partition), task.offset))
        .collect()
}

fn topics(topics: Vec<TopicInfo>) -> Vec<StreamsTopicInfo> {
    let topics = topics.into_iter().map(|topic| StreamsTopicInfo {
        name: topic.name,
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: topic
            .topic_configs
            .into_iter()
            .map(|config| (config.key, config.value))
            .collect(),
    });
    topics.collect()
}

fn topology(topology: streams_group_describe_response::Topology) -> StreamsTopology {
    let subtopologies = topology.subtopologies.map(|subtopologies| {
        let subtopologies = subtopologies
            .into_iter()
            .map(|subtopology| StreamsSubtopology {
                subtopology_id: subtopology.subtopology_id,
                source_topics: subtopology.source_topics,
                repartition_sink_topics: subtopology.repartition_sink_topics,
                state_changelog_topics: topics(subtopology.state_changelog_topics),
                repartition_source_topics: topics(subtopology.repartition_source_topics),
            });
        subtopologies.collect()
    });
    StreamsTopology {
        epoch: topology.epoch,
        subtopologies,
    }
}

fn to_member_description(
    member: streams_group_describe_response::Member,
) -> StreamsMemberDescription {
    StreamsMemberDescription {
        member_id: member.member_id,
        member_epoch: member.member_epoch,
        instance_id: member.instance_id,
        rack_id: member.rack_id,
        client_id: member.client_id,
        host: member.client_host,
        topology_epoch: member.topology_epoch,
        process_id: member.process_id,
        user_endpoint: member
            .user_endpoint
            .map(|endpoint| (endpoint.host, endpoint.port)),
        client_tags: member
            .client_tags
            .into_iter()
            .map(|tag| (tag.key, tag.value))
            .collect(),
        task_offsets: offsets(member.task_offsets),
        task_end_offsets: offsets(member.task_end_offsets),
        assignment: tasks(member.assignment),
        target_assignment: tasks(member.target_assignment),
        is_classic: member.is_classic,
    }
}

impl Admin {
    /// Describes streams groups.
    pub async fn describe_streams_groups(
        &self,
        groups: &[String],
    ) -> Results<String, StreamsGroupDescription> {
        describe(self, groups, false).await
    }

    /// Describes streams groups with their topologies' processors and stores. It needs Kafka 4.4.
    pub async fn describe_streams_topologies(
        &self,
        groups: &[String],
    ) -> Results<String, StreamsGroupDescription> {
        describe(self, groups, true).await
    }
}

#[inline(never)]
fn describe<'a>(
    admin: &'a Admin,
    groups: &'a [String],
    with_topology: bool,
) -> Boxed<'a, Results<String, StreamsGroupDescription>> {
    Box::pin(async move {
        let call = &admin.call();
        let request = |groups: &[String]| StreamsGroupDescribeRequest {
            group_ids: groups.to_vec(),
            include_topology_description: with_topology,
            ..Default::default()
        };

        let read = |broker, response: StreamsGroupDescribeResponse| {
            let described = response.groups.into_iter().map(|group| {
                let outcome = ApiError::check(group.error_code, group.error_message);
                let mut members: Vec<StreamsMemberDescription> = group
                    .members
                    .into_iter()
                    .map(to_member_description)
                    .collect();
                members.sort_by(|a, b| a.member_id.cmp(&b.member_id));

                let description = StreamsGroupDescription {
                    group_id: group.group_id.clone(),
                    group_epoch: group.group_epoch,
                    target_assignment_epoch: group.assignment_epoch,
                    topology: group.topology.map(topology),
                    members,
                    state: GroupState::parse(&group.group_state),
                    coordinator: call.coordinator_node(broker),
                    authorized_operations: authorized_operations(group.authorized_operations),
                    assignor: group.assignor_name,
                    topology_description: group.topology_description,
                    topology_description_status: group.topology_description_status,
                };
                (group.group_id, outcome.map(|()| description))
            });

            described.collect::<BTreeMap<_, _>>()
        };

        call.send_to_coordinators(
            "describeStreamsGroups",
            groups.iter().cloned(),
            request,
            read,
        )
        .await
    })
}
