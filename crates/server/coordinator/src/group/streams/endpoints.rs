//! The partitions that can be queried at each user endpoint, for interactive queries of Kafka
//! Streams. Source: `EndpointToPartitionsManager`.
//!
//! Differs: Kafka fails the heartbeat while the topology is not configured; here the list is empty.
//! If the topics of a subtopology have different numbers of partitions, Kafka lists partitions that
//! do not exist; here only existing ones are listed.

use ottla_wire::protocol::messages::streams_group_heartbeat_response::{
    Endpoint, EndpointToPartitions, TopicPartition,
};

use super::StreamsGroup;
use super::member::StreamsGroupMember;
use super::tasks::{TaskSets, ids, insert};

/// Returns the endpoints of all members, with `updated` instead of the stored member.
pub(super) fn partitions_by_endpoint(
    group: &StreamsGroup,
    updated: &StreamsGroupMember,
    partition_count: &dyn Fn(&str) -> Option<i32>,
) -> Vec<EndpointToPartitions> {
    let endpoint = |member: &StreamsGroupMember| {
        let endpoint = member.user_endpoint.as_ref()?;
        // Members run warm-up tasks as standbys.
        let mut standby = member.assigned.standby.clone();
        ids(&member.assigned.warmup).for_each(|task| insert(&mut standby, task));
        Some(EndpointToPartitions {
            user_endpoint: Endpoint {
                host: endpoint.host.clone(),
                port: endpoint.port,
                ..Default::default()
            },
            active_partitions: topic_partitions(
                group,
                &member.assigned.active_sets(),
                partition_count,
            ),
            standby_partitions: topic_partitions(group, &standby, partition_count),
            ..Default::default()
        })
    };
    group
        .members_after_update(Some(updated))
        .filter_map(endpoint)
        .collect()
}

/// Returns the existing input partitions of `tasks`, by topic.
fn topic_partitions(
    group: &StreamsGroup,
    tasks: &TaskSets,
    partition_count: &dyn Fn(&str) -> Option<i32>,
) -> Vec<TopicPartition> {
    let Some(subtopologies) = group
        .configured
        .as_ref()
        .and_then(|configured| configured.subtopologies.as_ref())
    else {
        return Vec::new();
    };

    let mut listed = Vec::new();
    for (id, tasks) in tasks {
        let Some(subtopology) = subtopologies.get(id) else {
            continue;
        };

        let repartition_topics = subtopology.repartition_source_topics.keys();
        for topic in subtopology.source_topics.iter().chain(repartition_topics) {
            let Some(count) = partition_count(topic) else {
                continue;
            };
            let partitions = tasks
                .iter()
                .copied()
                .filter(|&partition| partition < count)
                .collect();
            listed.push(TopicPartition {
                topic: topic.clone(),
                partitions,
                ..Default::default()
            });
        }
    }

    listed
}
