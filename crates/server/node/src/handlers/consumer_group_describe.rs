//! ConsumerGroupDescribe, versions 0-1: returns the epochs, members and assignments of consumer
//! groups (KIP-848). Source: `KafkaApis.handleConsumerGroupDescribe`.
//!
//! - Version 1 also says whether a member uses the classic or the consumer protocol.

use std::sync::Arc;

use ottla_data_plane::access::groups::describe_authorized;
use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::consumer_group_describe_response::DescribedGroup;
use ottla_wire::protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let groups = if broker.groups.is_consumer_protocol_enabled() {
        let describe = |ids| broker.groups.describe_consumer_groups(ids);
        describe_authorized(
            broker.access(ctx),
            request.group_ids,
            request.include_authorized_operations,
            describe,
        )
        .await
    } else {
        let error_code = ErrorCode::UnsupportedVersion.code();
        request
            .group_ids
            .into_iter()
            .map(|group_id| DescribedGroup {
                group_id,
                error_code,
                ..Default::default()
            })
            .collect()
    };

    ConsumerGroupDescribeResponse {
        groups,
        ..Default::default()
    }
}
