//! AlterPartition, versions 2-3: the leader of partitions asks for other in-sync replicas. The
//! controller decides. Source: `ControllerApis.handleAlterPartitionRequest`.

use crate::broker::context::Node;
use crate::broker::request_context::RequestContext;
use crate::protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};

pub(crate) async fn handle(node: &Node, ctx: &RequestContext, request: AlterPartitionRequest) -> AlterPartitionResponse {
    node.controller.on_behalf_of(ctx).alter_partition(request).await
}
