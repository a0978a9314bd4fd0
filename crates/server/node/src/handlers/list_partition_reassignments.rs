//! ListPartitionReassignments, version 0. Served by the active controller, because other nodes may
//! have stale metadata. Source: `ControllerApis.handleListPartitionReassignments`.
//!
//! Differs: a client can also request the balancer's status.

use ottla_balance::json::STATUS_TAG;
use ottla_controller::reassignments::list_partition_reassignments;
use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::codec::TaggedField;
use ottla_wire::protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    if let Some(response) = node.controller.on_behalf_of(ctx).forward(&request).await {
        return response;
    }

    let image = node.image();
    let mut response = list_partition_reassignments(&image, &request);
    if request
        .unknown_tagged_fields
        .as_slice()
        .iter()
        .any(|field| field.tag == STATUS_TAG)
    {
        let status = node.balancer_status.to_json(
            node.dynamic_config.static_config(),
            &image,
            node.clock.monotonic_ms(),
        );
        response.unknown_tagged_fields.push(TaggedField {
            tag: STATUS_TAG,
            data: status.to_string().into(),
        });
    }

    response
}
