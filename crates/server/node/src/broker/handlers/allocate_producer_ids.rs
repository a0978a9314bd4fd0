//! AllocateProducerIds, version 0: gives a broker the next block of producer ids. The controller
//! decides. Source: `ControllerApis.handleAllocateProducerIdsRequest`.

use ottla_wire::protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

use crate::broker::context::Node;
use crate::broker::request_context::RequestContext;

pub(crate) async fn handle(node: &Node, ctx: &RequestContext, request: AllocateProducerIdsRequest) -> AllocateProducerIdsResponse {
    node.controller.on_behalf_of(ctx).allocate_producer_ids(request).await
}
