//! DeleteShareGroupOffsets, version 0: deletes the offsets of a share group for whole topics. The
//! group must have no members (KIP-932). Source: `KafkaApis.handleDeleteShareGroupOffsetsRequest`.

use std::sync::Arc;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_data_plane::share::groups;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::{Delete, Read};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use ottla_wire::protocol::messages::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    mut request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let failed = |error: ErrorCode, message: String| DeleteShareGroupOffsetsResponse {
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
        .check(Delete, Resource::group(&request.group_id))
    {
        return failed(error, error.message().to_owned());
    }

    let denied = broker
        .access(ctx)
        .take_denied(Read, &mut request.topics, |topic| {
            Resource::topic(&topic.topic_name)
        });

    let denied = denied
        .into_iter()
        .map(|topic| DeleteShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name,
            error_code: ErrorCode::TopicAuthorizationFailed.code(),
            error_message: Some(ErrorCode::TopicAuthorizationFailed.message().to_owned()),
            ..Default::default()
        });

    match groups::delete_offsets(broker, request).await {
        Ok(responses) => DeleteShareGroupOffsetsResponse {
            responses: denied.chain(responses).collect(),
            ..Default::default()
        },
        Err(error) => failed(error.error, error.message),
    }
}
