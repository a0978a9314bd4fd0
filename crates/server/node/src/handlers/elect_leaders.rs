//! ElectLeaders, versions 0-2: triggers preferred or unclean leader elections on the controller.
//! Source: `ControllerApis.handleElectLeaders`.

use ottla_controller::refusal::Refuse;
use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::Alter;
use ottla_wire::protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: ElectLeadersRequest,
) -> ElectLeadersResponse {
    let response = match node.access(ctx).check(Alter, Resource::CLUSTER) {
        Ok(()) => {
            node.controller
                .on_behalf_of(ctx)
                .elect_leaders(request)
                .await
        }
        Err(error) => request.refuse(error),
    };
    // Version 0 has no top-level error code.
    if ctx.api_version == 0 {
        ElectLeadersResponse {
            error_code: 0,
            ..response
        }
    } else {
        response
    }
}
