//! UnregisterBroker, version 0: removes a broker from the cluster's metadata. The controller
//! decides. Source: `ControllerApis.handleUnregisterBroker`.
//!
//! Differs: a node refuses to unregister its own broker while that serves. Kafka allows it, and
//! then the node runs without being known to the cluster until it is restarted.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

pub(crate) async fn handle(node: &Node, ctx: &RequestContext, request: UnregisterBrokerRequest) -> UnregisterBrokerResponse {
    // The active controller gets this request too, and it may outlive the broker of its node.
    if request.broker_id == node.node_id() && node.config().is_broker() && node.image().cluster.is_active(request.broker_id) {
        return UnregisterBrokerResponse {
            error_code: ErrorCode::InvalidRequest.code(),
            error_message: Some(format!("Broker {} is running; stop it before unregistering it.", request.broker_id)),
            ..Default::default()
        };
    }
    node.controller.on_behalf_of(ctx).unregister_broker(request).await
}
