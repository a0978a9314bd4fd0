//! UnregisterController, version 0: removes a controller from the cluster's metadata (KIP-1312).
//! The active controller decides. Source: `ControllerApis.handleUnregisterController`.

use crate::broker::context::Node;
use crate::broker::request_context::RequestContext;
use crate::protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

pub(crate) async fn handle(node: &Node, ctx: &RequestContext, request: UnregisterControllerRequest) -> UnregisterControllerResponse {
    node.controller.on_behalf_of(ctx).change(request, None, Into::into).await
}
