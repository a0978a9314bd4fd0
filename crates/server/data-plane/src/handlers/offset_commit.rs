//! OffsetCommit, versions 2-10: commits offsets. Source: `KafkaApis.handleOffsetCommitRequest`.
//!
//! Unknown topics and partitions are rejected here. The rest go to the group coordinator.
//!
//! - Up to version 4 a request has its own retention time.
//! - From version 7 on, a request may come from a static member (KIP-345).
//! - From version 9 on, an unknown group is GROUP_ID_NOT_FOUND; before, it is ILLEGAL_GENERATION.
//! - From version 10 on, requests name topics by id (KIP-848).

use std::sync::Arc;

use bytes::Bytes;
use indexmap::IndexMap;
use ottla_controller::refusal::Refuse;
use ottla_log::metadata::image::{MetadataImage, TopicImage};
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::AclOperation::Read;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_wire::protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_wire::protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use crate::access::{Access, Resource};
use crate::context::Broker;
use crate::respond::{ReplyFuture, respond};

/// Partition results, keyed by topic name and id.
type ResultsByTopic = IndexMap<(String, Uuid), Vec<OffsetCommitResponsePartition>>;

pub fn serve<'a>(broker: &'a Arc<Broker>, ctx: &'a RequestContext, body: Bytes) -> ReplyFuture<'a> {
    respond(broker, ctx, body, handle)
}

async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    mut request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let access = broker.access(ctx);
    if let Err(error) = access.check(Read, Resource::group(&request.group_id)) {
        return request.refuse(error);
    }

    let by_id = ctx.api_version >= 10;
    let image = broker.image();
    let mut results = ResultsByTopic::default();
    for mut topic in std::mem::take(&mut request.topics) {
        let found =
            match find_readable_topic(access, &image, &topic.name, by_id.then_some(topic.topic_id))
            {
                Ok(found) => found,
                Err(error) => {
                    reject_partitions(&mut results, &topic, &topic.partitions, error);
                    continue;
                }
            };
        topic.name.clone_from(&found.name);
        topic.topic_id = found.id;

        let missing: Vec<_> = topic
            .partitions
            .extract_if(.., |p| found.partition(p.partition_index).is_none())
            .collect();
        reject_partitions(
            &mut results,
            &topic,
            &missing,
            ErrorCode::UnknownTopicOrPartition,
        );
        if !topic.partitions.is_empty() {
            request.topics.push(topic);
        }
    }

    if !request.topics.is_empty() {
        let asked = request.topics.clone();
        match broker.groups.commit_offsets(ctx, request).await {
            Ok(committed) => committed.topics.into_iter().for_each(|topic| {
                results
                    .entry((topic.name, topic.topic_id))
                    .or_default()
                    .extend(topic.partitions)
            }),
            Err(error) => asked
                .iter()
                .for_each(|topic| reject_partitions(&mut results, topic, &topic.partitions, error)),
        }
    }

    let topic = |((name, topic_id), partitions)| OffsetCommitResponseTopic {
        name,
        topic_id,
        partitions,
        ..Default::default()
    };
    OffsetCommitResponse {
        topics: results.into_iter().map(topic).collect(),
        ..Default::default()
    }
}

/// Returns the topic if it exists and is readable. `id` is `None` in versions without topic ids.
pub(super) fn find_readable_topic<'a>(
    access: Access<'_>,
    image: &'a MetadataImage,
    name: &str,
    id: Option<Uuid>,
) -> Result<&'a Arc<TopicImage>, ErrorCode> {
    if let Some(id) = id {
        let found = image
            .topics
            .topic_by_id(id)
            .ok_or(ErrorCode::UnknownTopicId)?;
        return access
            .check(Read, Resource::topic(&found.name))
            .map(|()| found);
    }
    access.check(Read, Resource::topic(name))?;
    image
        .topics
        .topic(name)
        .ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn reject_partitions(
    results: &mut ResultsByTopic,
    topic: &OffsetCommitRequestTopic,
    partitions: &[OffsetCommitRequestPartition],
    error: ErrorCode,
) {
    if !partitions.is_empty() {
        let refused = |partition_index| OffsetCommitResponsePartition {
            partition_index,
            error_code: error.code(),
            ..Default::default()
        };
        results
            .entry((topic.name.clone(), topic.topic_id))
            .or_default()
            .extend(
                partitions
                    .iter()
                    .map(|partition| refused(partition.partition_index)),
            );
    }
}
