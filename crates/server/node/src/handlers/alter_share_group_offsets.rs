//! AlterShareGroupOffsets, version 0: sets a share group's start offsets. The group must have no
//! members (KIP-932). Source: `KafkaApis.handleAlterShareGroupOffsetsRequest`.
//!
//! Differs: Kafka returns the id of an unauthorized topic, which reveals that it exists.

use std::sync::Arc;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_data_plane::share::groups;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::Read;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic;
use ottla_wire::protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use ottla_wire::protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    mut request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let failed = |error: ErrorCode, message: String| AlterShareGroupOffsetsResponse {
        error_code: error.code(),
        error_message: Some(message),
        ..Default::default()
    };

    if !broker.share_groups_enabled() {
        return failed(
            ErrorCode::UnsupportedVersion,
            ErrorCode::UnsupportedVersion.message().to_owned(),
        );
    }

    if let Err(error) = broker
        .access(ctx)
        .check(Read, Resource::group(&request.group_id))
    {
        return failed(error, error.message().to_owned());
    }

    let image = broker.image();
    let mut refused = Vec::new();
    request.topics.retain(|topic| {
        let allowed = broker
            .access(ctx)
            .check(Read, Resource::topic(&topic.topic_name));
        let found = allowed.and_then(|()| {
            image
                .topics
                .topic(&topic.topic_name)
                .ok_or(ErrorCode::UnknownTopicOrPartition)
        });
        if let Err(error) = found {
            refused.push(topic_error(topic, error));
        }
        found.is_ok()
    });

    match groups::alter_offsets(broker, request).await {
        Ok(mut responses) => {
            responses.extend(refused);
            AlterShareGroupOffsetsResponse {
                responses,
                ..Default::default()
            }
        }
        Err(error) => failed(error.error, error.message),
    }
}

fn topic_error(
    topic: &AlterShareGroupOffsetsRequestTopic,
    error: ErrorCode,
) -> AlterShareGroupOffsetsResponseTopic {
    let partitions =
        topic
            .partitions
            .iter()
            .map(|partition| AlterShareGroupOffsetsResponsePartition {
                partition_index: partition.partition_index,
                error_code: error.code(),
                error_message: Some(error.message().to_owned()),
                ..Default::default()
            });
    AlterShareGroupOffsetsResponseTopic {
        topic_name: topic.topic_name.clone(),
        partitions: partitions.collect(),
        ..Default::default()
    }
}
