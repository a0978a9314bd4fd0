//! DeleteAcls, versions 1-3: removes the ACLs that match filters. The controller decides, if it has an
//! authorizer. Source: `AclApis.handleDeleteAcls`.

use ottla_wire::protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};

use crate::broker::context::Node;
use crate::broker::request_context::RequestContext;
use crate::controller::acls::{refuse_filters, security_disabled};

pub(crate) async fn handle(node: &Node, ctx: &RequestContext, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let controller = node.controller.on_behalf_of(ctx);
    match node.access_control {
        Some(_) => controller.delete_acls(request).await,
        None => controller.forward(&request).await.unwrap_or_else(|| refuse_filters(&request, security_disabled())),
    }
}
