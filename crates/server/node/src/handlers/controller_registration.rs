//! ControllerRegistration, version 0: registers a controller's listeners and supported features.
//! Source: `ControllerApis.handleControllerRegistration`.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{
    ControllerRegistrationRequest, ControllerRegistrationResponse,
};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: ControllerRegistrationRequest,
) -> ControllerRegistrationResponse {
    node.controller
        .on_behalf_of(ctx)
        .register_controller(request)
        .await
}
