//! JoinGroup, versions 0-9: joins a classic group. The response is delayed until the join phase of
//! the rebalance completes. Source: `KafkaApis.handleJoinGroupRequest`.
//!
//! - Version 0 has no rebalance timeout, so the session timeout is used for it.
//! - From version 4 on, a new member first gets its id in an error response, and must join again
//!   with this id (KIP-394).
//! - From version 7 on, the protocol's name may be null; before, it is empty instead.
//! - From version 9 on, a static leader that returns is told to skip the assignment (KIP-814).

use std::sync::Arc;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::Read;
use ottla_wire::protocol::messages::{JoinGroupRequest, JoinGroupResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    mut request: JoinGroupRequest,
) -> JoinGroupResponse {
    if ctx.api_version == 0 {
        request.rebalance_timeout_ms = request.session_timeout_ms;
    }

    let access = broker.access(ctx);
    let mut response = match access.check(Read, Resource::group(&request.group_id)) {
        Ok(()) => {
            broker
                .groups
                .join_group(ctx, request, access.visible_topics())
                .await
        }
        Err(error) => JoinGroupResponse {
            error_code: error.code(),
            ..Default::default()
        },
    };

    let name = response
        .protocol_name
        .take()
        .filter(|name| !name.is_empty());
    response.protocol_name = if ctx.api_version < 7 {
        Some(name.unwrap_or_default())
    } else {
        name
    };
    response
}
