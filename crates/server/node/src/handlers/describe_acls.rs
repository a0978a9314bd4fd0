//! DescribeAcls, versions 1-3, served from local metadata. Source: `AclApis.handleDescribeAcls`.

use ottla_controller::acls::describe_acls;
use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};

pub(crate) async fn handle(
    node: &Node,
    _ctx: &RequestContext,
    request: DescribeAclsRequest,
) -> DescribeAclsResponse {
    if node.access_control.is_some() {
        return describe_acls(&node.image().acls, request);
    }
    DescribeAclsResponse {
        error_code: ErrorCode::SecurityDisabled.code(),
        error_message: Some("No Authorizer is configured on the broker".to_owned()),
        ..Default::default()
    }
}
