//! AllocateProducerIds, version 0: the controller allocates a block of producer ids to a broker.
//! Source: `ControllerApis.handleAllocateProducerIdsRequest`.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: AllocateProducerIdsRequest,
) -> AllocateProducerIdsResponse {
    node.controller
        .on_behalf_of(ctx)
        .allocate_producer_ids(request)
        .await
}
