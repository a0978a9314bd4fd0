//! BrokerHeartbeat, versions 0-2: a broker reports its metadata offset, and learns whether it is
//! fenced or may shut down. Source: `ControllerApis.handleBrokerHeartBeatRequest`.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: BrokerHeartbeatRequest,
) -> BrokerHeartbeatResponse {
    let broker_id = request.broker_id;
    // Record liveness first, because the response may wait for a slow commit.
    let is_registered = node
        .image()
        .cluster
        .broker(broker_id)
        .is_some_and(|broker| broker.epoch == request.broker_epoch);
    if is_registered {
        node.heartbeat_connections
            .record_heartbeat(broker_id, &ctx.connection);
    }

    let response = node.controller.on_behalf_of(ctx).heartbeat(request).await;
    // The controller may know a registration that this node's image does not have yet.
    if !is_registered && response.error_code == ErrorCode::None.code() {
        node.heartbeat_connections
            .record_heartbeat(broker_id, &ctx.connection);
    }
    response
}
