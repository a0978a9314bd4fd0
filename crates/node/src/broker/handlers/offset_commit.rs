//! OffsetCommit, versions 2-10: a group stores how far it has read. Source:
//! `KafkaApis.handleOffsetCommitRequest`.
//!
//! This handler refuses topics and partitions that do not exist, and passes the others to the group
//! coordinator.
//!
//! - Up to version 4 a request has its own retention time.
//! - From version 7 on, a request may come from a static member (KIP-345).
//! - From version 9 on, an unknown group is GROUP_ID_NOT_FOUND; before, it is ILLEGAL_GENERATION.
//! - From version 10 on, requests name topics by id (KIP-848).

use std::sync::Arc;

use crate::broker::access::{Access, Resource};
use crate::broker::context::Broker;
use crate::broker::request_context::RequestContext;
use crate::controller::refusal::Refuse;
use crate::metadata::image::{MetadataImage, TopicImage};
use crate::protocol::acls::AclOperation::Read;
use crate::protocol::error_code::ErrorCode;
use crate::protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use crate::protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use crate::protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

pub(crate) async fn handle(broker: &Arc<Broker>, ctx: &RequestContext, mut request: OffsetCommitRequest) -> OffsetCommitResponse {
    let access = broker.access(ctx);
    if let Err(error) = access.check(Read, Resource::group(&request.group_id)) {
        return request.refuse(error);
    }
    let by_id = ctx.api_version >= 10;
    let image = broker.image();
    let mut response = OffsetCommitResponse::default();
    let mut known = Vec::with_capacity(request.topics.len());
    for mut topic in std::mem::take(&mut request.topics) {
        let found = match find(access, &image, &topic, by_id) {
            Ok(found) => found,
            Err(error) => {
                topic.partitions.iter().for_each(|p| add(&mut response, &topic, p.partition_index, error));
                continue;
            }
        };
        topic.name.clone_from(&found.name);
        topic.topic_id = found.id;
        let (exist, missing): (Vec<_>, Vec<_>) =
            std::mem::take(&mut topic.partitions).into_iter().partition(|p| found.partition(p.partition_index).is_some());
        missing.iter().for_each(|p| add(&mut response, &topic, p.partition_index, ErrorCode::UnknownTopicOrPartition));
        if !exist.is_empty() {
            topic.partitions = exist;
            known.push(topic);
        }
    }
    if known.is_empty() {
        return response;
    }
    let asked: Vec<OffsetCommitRequestTopic> = known.clone();
    request.topics = known;
    match broker.groups.commit_offsets(ctx, request).await {
        Ok(committed) => {
            for topic in committed.topics {
                match response.topics.iter_mut().find(|other| same_topic(other, &topic.name, topic.topic_id)) {
                    Some(other) => other.partitions.extend(topic.partitions),
                    None => response.topics.push(topic),
                }
            }
        }
        Err(error) => {
            for topic in &asked {
                topic.partitions.iter().for_each(|p| add(&mut response, topic, p.partition_index, error));
            }
        }
    }
    response
}

/// Returns the topic if it exists and the client may read it.
fn find<'a>(
    access: Access<'_>,
    image: &'a MetadataImage,
    topic: &OffsetCommitRequestTopic,
    by_id: bool,
) -> Result<&'a Arc<TopicImage>, ErrorCode> {
    if by_id {
        let found = image.topics.topic_by_id(topic.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        return access.check(Read, Resource::topic(&found.name)).map(|()| found);
    }
    access.check(Read, Resource::topic(&topic.name))?;
    image.topics.topic(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn same_topic(topic: &OffsetCommitResponseTopic, name: &str, id: crate::common::uuid::Uuid) -> bool {
    topic.topic_id == id && topic.name == name
}

/// Adds one partition's error to the response, next to its topic's other partitions.
fn add(response: &mut OffsetCommitResponse, topic: &OffsetCommitRequestTopic, partition_index: i32, error: ErrorCode) {
    let partition = OffsetCommitResponsePartition { partition_index, error_code: error.code(), ..Default::default() };
    match response.topics.iter_mut().find(|other| same_topic(other, &topic.name, topic.topic_id)) {
        Some(other) => other.partitions.push(partition),
        None => response.topics.push(OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: vec![partition],
            ..Default::default()
        }),
    }
}
