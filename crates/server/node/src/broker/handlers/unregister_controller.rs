//! UnregisterController, version 0: removes a controller from the cluster's metadata (KIP-1312).
//! The active controller decides. Source: `ControllerApis.handleUnregisterController`.

use ottla_wire::protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

use crate::broker::context::Node;
use crate::broker::request_context::RequestContext;

pub(crate) async fn handle(node: &Node, ctx: &RequestContext, request: UnregisterControllerRequest) -> UnregisterControllerResponse {
    node.controller.on_behalf_of(ctx).change(request, None, Into::into).await
}
