//! ControllerRegistration, version 0: a controller reports where it listens and which features it
//! supports. The active controller decides. Source: `ControllerApis.handleControllerRegistration`.

use ottla_wire::protocol::messages::{ControllerRegistrationRequest, ControllerRegistrationResponse};

use crate::broker::context::Node;
use crate::broker::request_context::RequestContext;

pub(crate) async fn handle(node: &Node, ctx: &RequestContext, request: ControllerRegistrationRequest) -> ControllerRegistrationResponse {
    node.controller.on_behalf_of(ctx).register_controller(request).await
}
