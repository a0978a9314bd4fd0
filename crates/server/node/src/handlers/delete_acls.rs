//! DeleteAcls, versions 1-3. Requires an authorizer. Source: `AclApis.handleDeleteAcls`.

use ottla_controller::acls::{reject_delete_acls, security_disabled_error};
use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: DeleteAclsRequest,
) -> DeleteAclsResponse {
    let controller = node.controller.on_behalf_of(ctx);
    match node.access_control {
        Some(_) => controller.delete_acls(request).await,
        None => controller
            .forward(&request)
            .await
            .unwrap_or_else(|| reject_delete_acls(&request, security_disabled_error())),
    }
}
