//! ConsumerGroupHeartbeat, versions 0-1: a member of a consumer group (KIP-848) joins, stays alive,
//! learns its partitions, and leaves. Source: `KafkaApis.handleConsumerGroupHeartbeat`.
//!
//! - From version 1 on, members may subscribe by regular expression, and they create their own ids.

use std::sync::Arc;

use bytes::Bytes;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::{Describe, Read};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};

use crate::access::Resource;
use crate::context::Broker;
use crate::respond::{ReplyFuture, respond};

pub fn serve<'a>(broker: &'a Arc<Broker>, ctx: &'a RequestContext, body: Bytes) -> ReplyFuture<'a> {
    respond(broker, ctx, body, handle)
}

async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    if !broker.groups.is_consumer_protocol_enabled() {
        let error = ErrorCode::UnsupportedVersion;
        let error_message = Some(error.message().to_owned());
        return ConsumerGroupHeartbeatResponse {
            error_code: error.code(),
            error_message,
            ..Default::default()
        };
    }

    let access = broker.access(ctx);
    let allowed = access.check(Read, Resource::group(&request.group_id));
    if let Err(error) = allowed.and_then(|()| {
        access.check_topics(Describe, request.subscribed_topic_names.iter().flatten())
    }) {
        return ConsumerGroupHeartbeatResponse {
            error_code: error.code(),
            ..Default::default()
        };
    }

    broker
        .groups
        .consumer_group_heartbeat(ctx, request, access.visible_topics())
        .await
}
