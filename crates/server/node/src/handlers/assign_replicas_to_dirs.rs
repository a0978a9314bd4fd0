//! AssignReplicasToDirs, version 0: a broker reports each replica's log directory to the
//! controller. Source: `ControllerApis.handleAssignReplicasToDirs`, KIP-858.
//!
//! Differs: a request without directories can long-poll for balancer commands ([`Poll`]).

use ottla_control_plane::balancing::poll::Poll;
use ottla_data_plane::context::Node;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};

pub(crate) async fn handle(
    node: &Node,
    ctx: &RequestContext,
    request: AssignReplicasToDirsRequest,
) -> AssignReplicasToDirsResponse {
    if let Some(poll) = Poll::from_request(&request) {
        return node
            .balancer_polls
            .answer(poll, &node.image())
            .await
            .into_response();
    }
    node.controller
        .on_behalf_of(ctx)
        .assign_replicas_to_directories(request)
        .await
}
