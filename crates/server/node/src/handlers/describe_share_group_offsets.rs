//! DescribeShareGroupOffsets, versions 0-1: returns share groups' start offsets (KIP-932).
//! Source: `KafkaApis.handleDescribeShareGroupOffsetsRequest`, `describeShareGroupOffsets` of
//! `GroupCoordinatorService`.
//!
//! - If a request names no topics, it asks for all partitions in which the group has state.
//! - Version 1 adds the lag. It does not count records after the start offset whose delivery is
//!   already complete (KIP-1226), and is -1 until the group has a start offset.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::share::{
    SharePartitionKey, StateSummary, UNINITIALIZED_DELIVERY_COMPLETE_COUNT,
    UNINITIALIZED_START_OFFSET,
};
use ottla_data_plane::access::{Access, Resource};
use ottla_data_plane::context::Broker;
use ottla_data_plane::coordinators::end_offsets::end_offsets;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::AclOperation::Describe;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_wire::protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use ottla_wire::protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
};

/// The lag reported while the group has no start offset for a partition.
const UNINITIALIZED_LAG: i64 = -1;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let groups = run_concurrently(request.groups, |group| async move {
        let group_id = group.group_id.clone();
        let described = if broker.share_groups_enabled() {
            describe(broker, broker.access(ctx), group).await
        } else {
            Err(ErrorCode::UnsupportedVersion)
        };

        match described {
            Ok(topics) => DescribeShareGroupOffsetsResponseGroup {
                group_id,
                topics,
                ..Default::default()
            },
            Err(error) => DescribeShareGroupOffsetsResponseGroup {
                group_id,
                error_code: error.code(),
                error_message: (error != ErrorCode::GroupAuthorizationFailed)
                    .then(|| error.message().to_owned()),
                ..Default::default()
            },
        }
    });

    DescribeShareGroupOffsetsResponse {
        groups: groups.await,
        ..Default::default()
    }
}

async fn describe(
    broker: &Arc<Broker>,
    access: Access<'_>,
    group: DescribeShareGroupOffsetsRequestGroup,
) -> Result<Vec<DescribeShareGroupOffsetsResponseTopic>, ErrorCode> {
    access.check(Describe, Resource::group(&group.group_id))?;
    let image = broker.image();
    let mut wanted: BTreeMap<Uuid, (String, Vec<i32>)> = BTreeMap::new();
    let mut unknown = Vec::new();
    let mut denied = Vec::new();

    match group.topics {
        None => {
            let initialized = broker.groups.initialized_share_partitions(&group.group_id);
            for (topic_id, partitions) in initialized.await? {
                if let Some(topic) = image.topics.topic_by_id(topic_id)
                    && access.may(Describe, Resource::topic(&topic.name))
                {
                    wanted.insert(
                        topic_id,
                        (topic.name.clone(), partitions.into_iter().collect()),
                    );
                }
            }
        }
        Some(mut topics) => {
            denied = access.take_denied(Describe, &mut topics, |topic| {
                Resource::topic(&topic.topic_name)
            });

            for topic in topics {
                match image.topics.topic(&topic.topic_name) {
                    Some(known) => {
                        wanted.insert(known.id, (topic.topic_name, topic.partitions));
                    }
                    None => unknown.push(DescribeShareGroupOffsetsResponseTopic {
                        topic_name: topic.topic_name,
                        partitions: topic.partitions.into_iter().map(without_offset).collect(),
                        ..Default::default()
                    }),
                }
            }
        }
    }

    let group_id = &group.group_id;
    let described = run_concurrently(
        Vec::from_iter(wanted),
        |(topic_id, (topic_name, indexes))| async move {
            let partitions = run_concurrently(indexes, |partition| async move {
                let key = SharePartitionKey {
                    group_id: group_id.clone(),
                    topic_id,
                    partition,
                };
                (partition, read_summary(broker, &key).await)
            });

            let partitions = describe_with_lag(broker, &topic_name, partitions.await).await;
            DescribeShareGroupOffsetsResponseTopic {
                topic_name,
                topic_id,
                partitions,
                ..Default::default()
            }
        },
    );

    let mut described = described.await;
    described.extend(unknown);
    described.extend(
        denied
            .into_iter()
            .map(|topic| denied_topic(topic.topic_name, topic.partitions)),
    );
    Ok(described)
}

fn denied_topic(
    topic_name: String,
    partitions: Vec<i32>,
) -> DescribeShareGroupOffsetsResponseTopic {
    let error = ErrorCode::TopicAuthorizationFailed;
    let partitions =
        partitions
            .into_iter()
            .map(|index| DescribeShareGroupOffsetsResponsePartition {
                error_code: error.code(),
                error_message: Some(error.message().to_owned()),
                ..without_offset(index)
            });
    DescribeShareGroupOffsetsResponseTopic {
        topic_name,
        partitions: partitions.collect(),
        ..Default::default()
    }
}

fn without_offset(partition_index: i32) -> DescribeShareGroupOffsetsResponsePartition {
    DescribeShareGroupOffsetsResponsePartition {
        partition_index,
        start_offset: UNINITIALIZED_START_OFFSET,
        lag: UNINITIALIZED_LAG,
        ..Default::default()
    }
}

/// Returns the group's state in a partition, or `None` if it has none.
async fn read_summary(broker: &Broker, key: &SharePartitionKey) -> Option<StateSummary> {
    // The state topic is created with the first share group, so without it there is no state.
    if !broker.share_coordinator.topic_exists() {
        return None;
    }
    broker.share_persister.read_summary(key).await.ok()
}

/// Describes a topic's partitions, with the lag computed from their leaders' end offsets.
async fn describe_with_lag(
    broker: &Broker,
    topic: &str,
    partitions: Vec<(i32, Option<StateSummary>)>,
) -> Vec<DescribeShareGroupOffsetsResponsePartition> {
    let has_lag = |summary: &StateSummary| {
        summary.start_offset != UNINITIALIZED_START_OFFSET
            && summary.delivery_complete_count != UNINITIALIZED_DELIVERY_COMPLETE_COUNT
    };
    let read = partitions
        .iter()
        .filter(|(_, summary)| summary.as_ref().is_some_and(has_lag));
    let read = read
        .map(|&(partition, _)| TopicPartition::new(topic, partition))
        .collect();
    let ends = end_offsets(&broker.inter_broker, &broker.replicas, read).await;

    let describe = |(partition_index, summary): (i32, Option<StateSummary>)| {
        let Some(summary) = summary else {
            return without_offset(partition_index);
        };
        let lag = match ends.get(&TopicPartition::new(topic, partition_index)) {
            None => UNINITIALIZED_LAG,
            Some(Ok(end_offset)) => {
                end_offset - summary.start_offset - i64::from(summary.delivery_complete_count)
            }
            Some(Err(error)) => {
                return DescribeShareGroupOffsetsResponsePartition {
                    partition_index,
                    error_code: error.code(),
                    error_message: Some(error.message().to_owned()),
                    ..Default::default()
                };
            }
        };

        DescribeShareGroupOffsetsResponsePartition {
            partition_index,
            start_offset: summary.start_offset,
            leader_epoch: summary.leader_epoch,
            lag,
            ..Default::default()
        }
    };

    partitions.into_iter().map(describe).collect()
}
