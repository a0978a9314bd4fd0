//! StreamsGroupTopologyDescriptionUpdate, version 0: a member of a streams group sends the
//! description of its topology, after a heartbeat's response has asked for it (KIP-1331). Source:
//! `KafkaApis.handleStreamsGroupTopologyDescriptionUpdate`.

use std::sync::Arc;

use ottla_coordinator::group::streams::StreamsError;
use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::Read;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> StreamsGroupTopologyDescriptionUpdateResponse {
    let response = |code: ErrorCode, error_message| StreamsGroupTopologyDescriptionUpdateResponse {
        error_code: code.code(),
        error_message,
        ..Default::default()
    };
    if !broker.groups.is_streams_protocol_enabled() {
        return response(ErrorCode::UnsupportedVersion, None);
    }
    if let Err(code) = broker
        .access(ctx)
        .check(Read, Resource::group(&request.group_id))
    {
        return response(code, None);
    }
    match broker.groups.update_topology_description(request).await {
        Ok(()) => response(ErrorCode::None, None),
        Err(StreamsError { code, message }) => response(code, message),
    }
}
