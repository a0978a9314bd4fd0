//! Heartbeat, versions 0-4: a member of a group says that it is alive. Source:
//! `KafkaApis.handleHeartbeatRequest`.

use std::sync::Arc;

use bytes::Bytes;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::Read;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use crate::access::Resource;
use crate::context::Broker;
use crate::respond::{ReplyFuture, respond};

pub fn serve<'a>(broker: &'a Arc<Broker>, ctx: &'a RequestContext, body: Bytes) -> ReplyFuture<'a> {
    respond(broker, ctx, body, handle)
}

async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: HeartbeatRequest,
) -> HeartbeatResponse {
    if let Err(error) = broker
        .access(ctx)
        .check(Read, Resource::group(&request.group_id))
    {
        return HeartbeatResponse {
            error_code: error.code(),
            ..Default::default()
        };
    }
    let error = broker
        .groups
        .heartbeat(request)
        .await
        .err()
        .unwrap_or(ErrorCode::None);
    HeartbeatResponse {
        error_code: error.code(),
        ..Default::default()
    }
}
