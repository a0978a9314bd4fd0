//! CreateAcls, versions 1-3. Requires an authorizer. Source: `AclApis.handleCreateAcls`.

use ottla_controller::acls::{reject_create_acls, security_disabled_error};
use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{CreateAclsRequest, CreateAclsResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: CreateAclsRequest,
) -> CreateAclsResponse {
    let controller = node.controller.on_behalf_of(ctx);
    match node.access_control {
        Some(_) => controller.create_acls(request).await,
        None => controller
            .forward(&request)
            .await
            .unwrap_or_else(|| reject_create_acls(&request, security_disabled_error())),
    }
}
