//! DeleteTopics on a controller's listener, where brokers forward it.

use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    super::delete_topics::delete(node, None, ctx, request).await
}
