//! BrokerRegistration, versions 0-4. Source: `ControllerApis.handleBrokerRegistration`.
//!
//! Differs: a killed broker can re-register before its old session expires. If the new process has
//! the same log directories, it holds their locks, so the old one has exited. As the directories
//! could be copies, the old heartbeat connection must also stay closed past the next heartbeat.

use ottla_controller::operation::EndedBroker;
use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: BrokerRegistrationRequest,
) -> BrokerRegistrationResponse {
    let controller = node.controller.on_behalf_of(ctx);
    let response = controller.register_broker(request.clone()).await;
    if response.error_code != ErrorCode::DuplicateBrokerRegistration.code() {
        return response;
    }

    let image = node.image();
    let registered = image.cluster.broker(request.broker_id);
    let has_its_directories = registered.is_some_and(|broker| {
        broker
            .directories
            .iter()
            .any(|id| request.log_dirs.contains(id))
    });
    if !has_its_directories || node.heartbeat_connections.has(request.broker_id) {
        return response;
    }

    let quorum_epoch = node.controller.leader().borrow().epoch;
    let max_wait_ms =
        u64::try_from(node.config().broker_heartbeat_interval_ms).unwrap_or(0) * 3 / 2;
    let waited_ms = node.heartbeat_connections.track_duplicate_id_ms(
        request.broker_id,
        quorum_epoch,
        node.clock.monotonic_ms(),
    );
    if waited_ms < max_wait_ms {
        return response;
    }

    let broker_epoch = registered.map(|broker| broker.epoch);
    controller
        .end_session(EndedBroker {
            broker_id: request.broker_id,
            broker_epoch,
        })
        .await;
    controller.register_broker(request).await
}
