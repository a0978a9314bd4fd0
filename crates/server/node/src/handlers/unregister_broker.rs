//! UnregisterBroker, version 0. Source: `ControllerApis.handleUnregisterBroker`.
//!
//! Differs: a node rejects unregistering its own broker while it is active. Kafka allows it, which
//! leaves the broker running unregistered until it restarts.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    // Reject only while the broker is active: a combined node's controller may outlive it.
    if request.broker_id == node.node_id()
        && node.config().is_broker()
        && node.image().cluster.is_active(request.broker_id)
    {
        return UnregisterBrokerResponse {
            error_code: ErrorCode::InvalidRequest.code(),
            error_message: Some(format!(
                "Broker {} is running; stop it before unregistering it.",
                request.broker_id
            )),
            ..Default::default()
        };
    }
    node.controller
        .on_behalf_of(ctx)
        .unregister_broker(request)
        .await
}
