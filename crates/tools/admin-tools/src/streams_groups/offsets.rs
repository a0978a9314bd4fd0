//! Looks up a streams group's source partitions and offsets.
//!
//! Source: `StreamsGroupService.getOffsets`, `getCommittedOffsets`, `getInputTopicOffsets`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli::java_exception;
use ottla_client_core::admin::{
    Admin, IsolationLevel, OffsetSpec, StreamsGroupDescription, StreamsMemberDescription,
    StreamsSubtopology,
};
use ottla_wire::common::topic_partition::TopicPartition;

use super::rows::PartitionOffset;
use crate::group_tools::target::{CommittedOffsets, fetch_committed};

pub(super) fn subtopologies(group: &StreamsGroupDescription) -> &[StreamsSubtopology] {
    group
        .topology
        .as_ref()
        .and_then(|topology| topology.subtopologies.as_deref())
        .unwrap_or_default()
}

/// Returns a group's source topics, excluding internal topics.
pub(super) fn input_topics(group: &StreamsGroupDescription) -> BTreeSet<&str> {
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

/// Returns a group's committed offsets for all its source topics.
pub(super) async fn committed_in_sources(
    admin: &Admin,
    group: &StreamsGroupDescription,
) -> anyhow::Result<CommittedOffsets> {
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
) -> anyhow::Result<CommittedOffsets> {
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
pub(crate) fn member_partitions(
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
pub(super) async fn offsets(
    admin: &Admin,
    group: &StreamsGroupDescription,
    and_committed: bool,
) -> anyhow::Result<Vec<PartitionOffset>> {
    let committed = committed_in_sources(admin, group).await?;
    let mut partitions = assigned_partitions(group);
    if and_committed {
        partitions.extend(committed.keys().cloned());
    }

    let starts = list_offsets(admin, &partitions, OffsetSpec::Earliest).await?;
    let ends = list_offsets(admin, &partitions, OffsetSpec::Latest).await?;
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

async fn list_offsets(
    admin: &Admin,
    partitions: &BTreeSet<TopicPartition>,
    spec: OffsetSpec,
) -> anyhow::Result<BTreeMap<TopicPartition, i64>> {
    let specs = partitions
        .iter()
        .map(|partition| (partition.clone(), spec))
        .collect::<BTreeMap<_, _>>();
    let listed = admin
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await;
    listed
        .into_iter()
        .map(|(partition, listed)| {
            Ok((
                partition,
                listed.map_err(java_exception::wrap_future_error)?.offset,
            ))
        })
        .collect()
}
