//! Finds a streams group's input topics, internal topics and offsets from its topology.
//!
//! Source: `StreamsGroupService.getOffsets`, `getCommittedOffsets`, `getInputTopicOffsets`,
//! `retrieveInternalTopics`.

use std::collections::BTreeSet;

use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    Admin, OffsetSpec, StreamsGroupDescription, StreamsMemberDescription, StreamsSubtopology,
};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use serde::Serialize;

use super::error::GroupError;
use super::internal_topics::is_internal_topic;
use super::offsets::{CommittedOffsets, fetch_committed, log_offsets};

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PartitionOffset {
    pub topic: String,
    pub partition: i32,
    pub current_offset: Option<i64>,
    pub leader_epoch: Option<i32>,
    pub log_end_offset: i64,
    /// If the group has committed no offset, the lag counts from the start of the partition.
    pub lag: i64,
}

pub async fn describe(admin: &Admin, id: &str) -> Result<StreamsGroupDescription, ClientError> {
    let mut described = admin.describe_streams_groups(&[id.to_owned()]).await;
    described
        .remove(id)
        .unwrap_or_else(|| Err(ErrorCode::GroupIdNotFound.into()))
}

fn subtopologies(group: &StreamsGroupDescription) -> &[StreamsSubtopology] {
    group
        .topology
        .as_ref()
        .and_then(|topology| topology.subtopologies.as_deref())
        .unwrap_or_default()
}

/// Returns a group's source topics, excluding internal topics.
fn input_topics(group: &StreamsGroupDescription) -> BTreeSet<&str> {
    subtopologies(group)
        .iter()
        .flat_map(|part| &part.source_topics)
        .map(String::as_str)
        .collect()
}

fn source_topics(part: &StreamsSubtopology) -> impl Iterator<Item = &str> {
    part.source_topics.iter().map(String::as_str).chain(
        part.repartition_source_topics
            .iter()
            .map(|topic| topic.name.as_str()),
    )
}

/// Returns the internal topics in a group's topology, sorted. The second value has the generated
/// topics that do not follow the naming convention of Streams, and so must not be deleted.
pub fn internal_topics(group: &StreamsGroupDescription) -> (Vec<String>, Vec<String>) {
    let inputs = input_topics(group);
    let (mut internal, others): (Vec<String>, Vec<String>) = subtopologies(group)
        .iter()
        .flat_map(|part| {
            part.repartition_source_topics
                .iter()
                .chain(&part.state_changelog_topics)
        })
        .filter(|topic| !inputs.contains(topic.name.as_str()))
        .map(|topic| topic.name.clone())
        .partition(|topic| is_internal_topic(topic, &group.group_id));

    internal.sort();
    internal.dedup();
    (internal, others)
}

/// Deletes topics, and returns the failures.
pub async fn delete_topics(admin: &Admin, topics: &[String]) -> Vec<(String, ClientError)> {
    let outcomes = admin.delete_topics(topics).await.into_iter();
    outcomes
        .filter_map(|(topic, outcome)| Some((topic, outcome.err()?)))
        .collect()
}

/// Returns a group's committed offsets for all its source topics.
pub(super) async fn committed_in_sources(
    admin: &Admin,
    group: &StreamsGroupDescription,
) -> Result<CommittedOffsets, GroupError> {
    let sources: BTreeSet<&str> = subtopologies(group)
        .iter()
        .flat_map(source_topics)
        .collect();
    let mut committed = fetch_committed(admin, &group.group_id).await?;
    committed.retain(|partition, _| sources.contains(partition.topic.as_str()));
    Ok(committed)
}

/// Returns the offsets that a group has committed for its input topics.
pub async fn committed_in_inputs(
    admin: &Admin,
    group: &StreamsGroupDescription,
) -> Result<CommittedOffsets, GroupError> {
    let inputs = input_topics(group);
    let mut committed = fetch_committed(admin, &group.group_id).await?;
    committed.retain(|partition, _| inputs.contains(partition.topic.as_str()));
    Ok(committed)
}

/// Returns the partitions that the members' active tasks read.
fn assigned_partitions(group: &StreamsGroupDescription) -> BTreeSet<TopicPartition> {
    group
        .members
        .iter()
        .flat_map(|member| member_partitions(group, member))
        .collect()
}

/// Returns the partitions that one member's active tasks read.
pub(super) fn member_partitions(
    group: &StreamsGroupDescription,
    member: &StreamsMemberDescription,
) -> BTreeSet<TopicPartition> {
    let mut partitions = BTreeSet::new();
    for (subtopology, numbers) in &member.assignment.active {
        let part = subtopologies(group)
            .iter()
            .find(|part| part.subtopology_id == *subtopology);
        for topic in part.into_iter().flat_map(source_topics) {
            partitions.extend(
                numbers
                    .iter()
                    .map(|number| TopicPartition::new(topic, *number)),
            );
        }
    }
    partitions
}

/// Returns the group's offsets for its assigned partitions. `and_committed` also includes
/// unassigned partitions that have a committed offset.
pub async fn offsets(
    admin: &Admin,
    group: &StreamsGroupDescription,
    and_committed: bool,
) -> Result<Vec<PartitionOffset>, GroupError> {
    let committed = committed_in_sources(admin, group).await?;
    let mut partitions = assigned_partitions(group);
    if and_committed {
        partitions.extend(committed.keys().cloned());
    }

    let failed = |(_, error): (TopicPartition, ClientError)| GroupError::Describe(error);
    let starts = log_offsets(admin, &partitions, OffsetSpec::Earliest)
        .await
        .map_err(failed)?;
    let ends = log_offsets(admin, &partitions, OffsetSpec::Latest)
        .await
        .map_err(failed)?;
    let row = |partition: TopicPartition| {
        let offset = committed.get(&partition).and_then(Option::as_ref);
        let end = ends.get(&partition).copied().unwrap_or_default();

        // A partition without a committed offset is read from its start.
        let next = offset.map_or_else(
            || starts.get(&partition).copied().unwrap_or_default(),
            |offset| offset.offset,
        );

        PartitionOffset {
            topic: partition.topic,
            partition: partition.partition,
            current_offset: offset.map(|offset| offset.offset),
            leader_epoch: offset.and_then(|offset| offset.leader_epoch),
            log_end_offset: end,
            lag: end - next,
        }
    };

    Ok(partitions.into_iter().map(row).collect())
}
