//! StreamsGroupDescribe, versions 0 and 1: returns the epochs, topology, members and tasks of
//! streams groups (KIP-1071). Version 1 adds the assignor and the topology's description.
//! Source: `KafkaApis.handleStreamsGroupDescribe`.

use std::sync::Arc;

use ottla_data_plane::access::groups::describe_authorized;
use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::streams_group_describe_response::DescribedGroup;
use ottla_wire::protocol::messages::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    let groups = if broker.groups.is_streams_protocol_enabled() {
        let describe = |ids| {
            broker
                .groups
                .describe_streams_groups(ids, request.include_topology_description)
        };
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

    StreamsGroupDescribeResponse {
        groups,
        ..Default::default()
    }
}
