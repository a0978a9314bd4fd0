//! AlterPartitionReassignments, versions 0-1: starts or cancels partition reassignments on the
//! controller. Source: `ControllerApis.handleAlterPartitionReassignments`.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    node.controller
        .on_behalf_of(ctx)
        .alter_partition_reassignments(request)
        .await
}
