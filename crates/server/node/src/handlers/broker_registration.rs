//! BrokerRegistration, versions 0-4: a broker's process joins the cluster. The controller decides.
//! Source: `ControllerApis.handleBrokerRegistration`.
//!
//! Differs: a broker that was killed need not wait until its last session has run out. If its new
//! process has the same log directories, it has their locks, so the old process has ended. But the
//! directories may be copies. So the connection for that process's heartbeats must be closed too, and
//! stay so for longer than a living broker needs to send its next heartbeat.

use ottla_controller::operation::EndedBroker;
use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};

pub(crate) async fn handle(node: &Node, ctx: &RequestContext, request: BrokerRegistrationRequest) -> BrokerRegistrationResponse {
    let controller = node.controller.on_behalf_of(ctx);
    let response = controller.register_broker(request.clone()).await;
    if response.error_code != ErrorCode::DuplicateBrokerRegistration.code() {
        return response;
    }
    let image = node.image();
    let registered = image.cluster.broker(request.broker_id);
    let has_its_directories = registered.is_some_and(|broker| broker.directories.iter().any(|id| request.log_dirs.contains(id)));
    if !has_its_directories || node.heartbeat_connections.has(request.broker_id) {
        return response;
    }
    let quorum_epoch = node.controller.leader().borrow().epoch;
    let max_wait_ms = u64::try_from(node.config().broker_heartbeat_interval_ms).unwrap_or(0) * 3 / 2;
    if node.heartbeat_connections.track_duplicate_id_ms(request.broker_id, quorum_epoch, node.clock.monotonic_ms()) < max_wait_ms {
        return response;
    }
    let broker_epoch = registered.map(|broker| broker.epoch);
    controller.end_session(EndedBroker { broker_id: request.broker_id, broker_epoch }).await;
    controller.register_broker(request).await
}
