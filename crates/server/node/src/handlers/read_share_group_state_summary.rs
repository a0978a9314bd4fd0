//! ReadShareGroupStateSummary, versions 0-1: returns share partitions' start offsets. Version 1
//! adds the delivery complete count (KIP-1226). Source:
//! `KafkaApis.handleReadShareGroupStateSummaryRequest`, `ShareCoordinatorService`.
//!
//! Sent by brokers to the share coordinator. Empty requests get an empty response.

use std::sync::Arc;

use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::read_share_group_state_summary_response::{
    PartitionResult, ReadStateSummaryResult,
};
use ottla_wire::protocol::messages::{
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse,
};

use super::share_group_state::for_each_partition;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    _ctx: &RequestContext,
    request: ReadShareGroupStateSummaryRequest,
) -> ReadShareGroupStateSummaryResponse {
    for_each_partition!(
        request => ReadShareGroupStateSummaryResponse, ReadStateSummaryResult, PartitionResult,
        |key, wanted| {
            let summary = broker.share_coordinator.read_summary(key).await;
            summary.map(|summary| PartitionResult {
                state_epoch: summary.state_epoch,
                leader_epoch: summary.leader_epoch,
                start_offset: summary.start_offset,
                delivery_complete_count: summary.delivery_complete_count,
                ..Default::default()
            })
        }
    )
}
