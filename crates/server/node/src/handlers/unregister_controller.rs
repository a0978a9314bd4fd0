//! UnregisterController, version 0 (KIP-1312). Source: `ControllerApis.handleUnregisterController`.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: UnregisterControllerRequest,
) -> UnregisterControllerResponse {
    node.controller
        .on_behalf_of(ctx)
        .change(request, None, Into::into)
        .await
}
