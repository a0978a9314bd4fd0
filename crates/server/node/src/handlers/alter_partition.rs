//! AlterPartition, versions 2-3: a partition leader requests an ISR change from the controller.
//! Source: `ControllerApis.handleAlterPartitionRequest`.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: AlterPartitionRequest,
) -> AlterPartitionResponse {
    node.controller
        .on_behalf_of(ctx)
        .alter_partition(request)
        .await
}
