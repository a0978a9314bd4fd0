//! DescribeGroups, versions 0-6: returns the state, protocol and members of classic groups. Source:
//! `KafkaApis.handleDescribeGroupsRequest`.
//!
//! - From version 3 on, a client may ask which operations it may perform on the group.
//! - From version 6 on, an unknown group is GROUP_ID_NOT_FOUND (KIP-1043); before, the response
//!   shows it as a dead group without an error.

use std::sync::Arc;

use ottla_data_plane::access::groups::describe_authorized;
use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let describe = |ids| broker.groups.describe_groups(ids, ctx.api_version);
    let groups = describe_authorized(
        broker.access(ctx),
        request.groups,
        request.include_authorized_operations,
        describe,
    )
    .await;
    DescribeGroupsResponse {
        groups,
        ..Default::default()
    }
}
