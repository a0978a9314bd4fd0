//! ShareGroupDescribe, version 1: returns the epochs, members and assignments of share groups
//! (KIP-932). Source: `KafkaApis.handleShareGroupDescribe`.

use std::sync::Arc;

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::share_group_describe_response::DescribedGroup;
use ottla_wire::protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use crate::broker::access::groups::described;
use crate::broker::context::Broker;
use crate::broker::request_context::RequestContext;

pub(crate) async fn handle(broker: &Arc<Broker>, ctx: &RequestContext, request: ShareGroupDescribeRequest) -> ShareGroupDescribeResponse {
    if !broker.share_groups_enabled() {
        let error_code = ErrorCode::UnsupportedVersion.code();
        let groups = request.group_ids.into_iter().map(|group_id| DescribedGroup { group_id, error_code, ..Default::default() });
        return ShareGroupDescribeResponse { groups: groups.collect(), ..Default::default() };
    }
    let describe = |ids| broker.groups.describe_share_groups(ids);
    let groups = described(broker.access(ctx), request.group_ids, request.include_authorized_operations, describe).await;
    ShareGroupDescribeResponse { groups, ..Default::default() }
}
