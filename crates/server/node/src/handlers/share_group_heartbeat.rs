//! ShareGroupHeartbeat, version 1: a member of a share group (KIP-932) joins, stays alive, learns
//! its partitions, and leaves. Source: `KafkaApis.handleShareGroupHeartbeat`.

use std::sync::Arc;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_data_plane::share::acknowledgements::is_member_id_valid;
use ottla_data_plane::share::groups;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::{Describe, Read};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let failed = |error: ErrorCode| ShareGroupHeartbeatResponse {
        error_code: error.code(),
        ..Default::default()
    };
    if !broker.share_groups_enabled() {
        return failed(ErrorCode::UnsupportedVersion);
    }

    if let Err(error) = broker
        .access(ctx)
        .check(Read, Resource::group(&request.group_id))
    {
        return failed(error);
    }

    if !is_member_id_valid(&request.member_id) {
        return failed(ErrorCode::InvalidRequest);
    }

    if let Err(error) = broker
        .access(ctx)
        .check_topics(Describe, request.subscribed_topic_names.iter().flatten())
    {
        return failed(error);
    }

    let (response, initialization) = broker.groups.share_group_heartbeat(ctx, request).await;
    if let Some(initialization) = initialization {
        groups::initialize_in_background(broker, initialization);
    }

    response
}
