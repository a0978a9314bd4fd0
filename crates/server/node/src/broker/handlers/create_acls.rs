//! CreateAcls, versions 1-3: adds ACLs. The controller decides, if it has an
//! authorizer. Source: `AclApis.handleCreateAcls`.

use ottla_wire::protocol::messages::{CreateAclsRequest, CreateAclsResponse};

use crate::broker::context::Node;
use crate::broker::request_context::RequestContext;
use crate::controller::acls::{refuse_creations, security_disabled};

pub(crate) async fn handle(node: &Node, ctx: &RequestContext, request: CreateAclsRequest) -> CreateAclsResponse {
    let controller = node.controller.on_behalf_of(ctx);
    match node.access_control {
        Some(_) => controller.create_acls(request).await,
        None => controller.forward(&request).await.unwrap_or_else(|| refuse_creations(&request, security_disabled())),
    }
}
