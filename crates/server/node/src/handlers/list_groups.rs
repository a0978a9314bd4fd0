//! ListGroups, versions 0-5: returns the groups that this broker coordinates. Source:
//! `KafkaApis.handleListGroupsRequest`.
//!
//! - From version 4 on, a client may filter by state (KIP-518).
//! - From version 5 on, a client may filter by type (KIP-848).

use std::sync::Arc;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::Describe;
use ottla_wire::protocol::messages::{ListGroupsRequest, ListGroupsResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: ListGroupsRequest,
) -> ListGroupsResponse {
    match broker
        .groups
        .list_groups(request.states_filter, request.types_filter)
        .await
    {
        Ok(mut groups) => {
            broker
                .access(ctx)
                .with_cluster_override(Describe)
                .without_denial_log()
                .hide(&mut groups, |group| Resource::group(&group.group_id));
            ListGroupsResponse {
                groups,
                ..Default::default()
            }
        }
        Err(error) => ListGroupsResponse {
            error_code: error.code(),
            ..Default::default()
        },
    }
}
