//! OffsetFetch, versions 1-10: returns the offsets that groups have committed. Source:
//! `KafkaApis.handleOffsetFetchRequest`, `OffsetFetchResponse`.
//!
//! - In version 1, every partition carries the error of the group.
//! - From version 2 on, a null list of topics asks for all, and the response itself carries the
//!   error of the group.
//! - From version 7 on, a client may ask for stable offsets only, with `require_stable` (KIP-447).
//! - From version 8 on, a request may have many groups (KIP-709).
//! - From version 10 on, requests name topics by id (KIP-848).

use std::sync::Arc;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::AclOperation::Describe;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use ottla_wire::protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use ottla_wire::protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    if ctx.api_version >= 8 {
        let require_stable = request.require_stable;
        let groups = run_concurrently(request.groups, |group| {
            fetch_group(broker, ctx, group, require_stable)
        })
        .await;
        return OffsetFetchResponse {
            groups,
            ..Default::default()
        };
    }

    let topics = request.topics.map(|topics| {
        let convert = |topic: OffsetFetchRequestTopic| OffsetFetchRequestTopics {
            name: topic.name,
            partition_indexes: topic.partition_indexes,
            ..Default::default()
        };
        topics.into_iter().map(convert).collect()
    });

    let group = OffsetFetchRequestGroup {
        group_id: request.group_id,
        topics,
        ..Default::default()
    };
    let group = fetch_group(broker, ctx, group, request.require_stable).await;
    OffsetFetchResponse {
        error_code: group.error_code,
        topics: group.topics.into_iter().map(single_group_topic).collect(),
        ..Default::default()
    }
}

/// Converts a topic result to the single-group format used before version 8.
fn single_group_topic(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let convert = |partition: OffsetFetchResponsePartitions| OffsetFetchResponsePartition {
        partition_index: partition.partition_index,
        committed_offset: partition.committed_offset,
        committed_leader_epoch: partition.committed_leader_epoch,
        metadata: partition.metadata,
        error_code: partition.error_code,
        ..Default::default()
    };
    OffsetFetchResponseTopic {
        name: topic.name,
        partitions: topic.partitions.into_iter().map(convert).collect(),
        ..Default::default()
    }
}

async fn fetch_group(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    mut group: OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let access = broker.access(ctx);
    if let Err(error) = access.check(Describe, Resource::group(&group.group_id)) {
        return group_error(&group, error, ctx.api_version);
    }

    let by_id = ctx.api_version >= 10;
    let image = broker.image();
    let asked = group.clone();

    let mut refused = Vec::new();
    if by_id && let Some(topics) = group.topics.take() {
        let mut known = Vec::with_capacity(topics.len());
        for mut topic in topics {
            match image.topics.topic_by_id(topic.topic_id) {
                Some(found) => {
                    topic.name.clone_from(&found.name);
                    known.push(topic);
                }
                None => refused.push(topic_error(&topic, ErrorCode::UnknownTopicId)),
            }
        }
        group.topics = Some(known);
    }

    if let Some(topics) = &mut group.topics {
        let denied = access.take_denied(Describe, topics, |topic| Resource::topic(&topic.name));
        refused.extend(
            denied
                .iter()
                .map(|topic| topic_error(topic, ErrorCode::TopicAuthorizationFailed)),
        );

        // Differs: Kafka compares topic ids only if the request has them. So a coordinator that
        // has missed a topic's deletion gives its offsets to the consumers of a new topic with
        // that name, which skip records or wait for a leader epoch that does not exist.
        for topic in topics {
            if let Some(current) = image.topics.topic(&topic.name) {
                topic.topic_id = current.id;
            }
        }
    }

    let wants_all = group.topics.is_none();
    let mut response = match broker.groups.fetch_offsets(group, require_stable).await {
        Ok(response) => response,
        Err(error) => return group_error(&asked, error, ctx.api_version),
    };
    if wants_all {
        access.hide(&mut response.topics, |topic| Resource::topic(&topic.name));
    }

    if by_id && wants_all {
        // Offsets are stored by topic name. A deleted topic has no id, so it is omitted.
        response.topics.retain_mut(|topic| {
            topic.topic_id = image
                .topics
                .topic(&topic.name)
                .map_or(Uuid::ZERO, |found| found.id);
            !topic.topic_id.is_zero()
        });
    }

    response.topics.extend(refused);
    response
}

fn group_error(
    group: &OffsetFetchRequestGroup,
    error: ErrorCode,
    api_version: i16,
) -> OffsetFetchResponseGroup {
    let group_id = group.group_id.clone();
    if api_version >= 2 {
        return OffsetFetchResponseGroup {
            group_id,
            error_code: error.code(),
            ..Default::default()
        };
    }
    let topics = group
        .topics
        .iter()
        .flatten()
        .map(|topic| topic_error(topic, error))
        .collect();
    OffsetFetchResponseGroup {
        group_id,
        topics,
        ..Default::default()
    }
}

fn topic_error(topic: &OffsetFetchRequestTopics, error: ErrorCode) -> OffsetFetchResponseTopics {
    let partition = |&partition_index: &i32| OffsetFetchResponsePartitions {
        partition_index,
        committed_offset: -1,
        metadata: Some(String::new()),
        error_code: error.code(),
        ..Default::default()
    };
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partition_indexes.iter().map(partition).collect(),
        ..Default::default()
    }
}
