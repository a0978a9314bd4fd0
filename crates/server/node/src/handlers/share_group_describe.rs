//! ShareGroupDescribe, version 1: returns the epochs, members and assignments of share groups
//! (KIP-932). Source: `KafkaApis.handleShareGroupDescribe`.

use std::sync::Arc;

use ottla_data_plane::access::groups::describe_authorized;
use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::share_group_describe_response::DescribedGroup;
use ottla_wire::protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    if !broker.share_groups_enabled() {
        let error_code = ErrorCode::UnsupportedVersion.code();
        let groups = request
            .group_ids
            .into_iter()
            .map(|group_id| DescribedGroup {
                group_id,
                error_code,
                ..Default::default()
            });
        return ShareGroupDescribeResponse {
            groups: groups.collect(),
            ..Default::default()
        };
    }

    let describe = |ids| broker.groups.describe_share_groups(ids);
    let groups = describe_authorized(
        broker.access(ctx),
        request.group_ids,
        request.include_authorized_operations,
        describe,
    )
    .await;

    ShareGroupDescribeResponse {
        groups,
        ..Default::default()
    }
}
