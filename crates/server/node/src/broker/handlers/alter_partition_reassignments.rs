//! AlterPartitionReassignments, versions 0-1: moves partitions to other replicas, or cancels such a
//! move. The controller decides. Source: `ControllerApis.handleAlterPartitionReassignments`.

use ottla_wire::protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

use crate::broker::context::Node;
use crate::broker::request_context::RequestContext;

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    node.controller.on_behalf_of(ctx).alter_partition_reassignments(request).await
}
