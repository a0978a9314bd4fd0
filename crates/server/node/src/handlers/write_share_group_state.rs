//! WriteShareGroupState, versions 0-1: stores share partition state sent by a partition leader.
//! Version 1 adds the delivery complete count (KIP-1226). Source:
//! `KafkaApis.handleWriteShareGroupStateRequest`, `ShareCoordinatorService`.
//!
//! Sent by brokers. A request without a group, topics or partitions gets an empty response.

use std::sync::Arc;

use ottla_coordinator::share::{WriteState, log_epoch};
use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::write_share_group_state_response::{
    PartitionResult, WriteStateResult,
};
use ottla_wire::protocol::messages::{WriteShareGroupStateRequest, WriteShareGroupStateResponse};

use super::share_group_state::for_each_partition;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    _ctx: &RequestContext,
    request: WriteShareGroupStateRequest,
) -> WriteShareGroupStateResponse {
    for_each_partition!(
        request => WriteShareGroupStateResponse, WriteStateResult, PartitionResult,
        |key, update| {
            let write = WriteState {
                state_epoch: update.state_epoch,
                leader_epoch: update.leader_epoch,
                start_offset: update.start_offset,
                delivery_complete_count: update.delivery_complete_count,
                state_batches: update.state_batches.iter().map(Into::into).collect(),
            };

            let log_epoch = log_epoch::from_fields(&update.unknown_tagged_fields);
            let written = broker.share_coordinator.write_state(key, write, log_epoch);
            written.await.map(|()| PartitionResult::default())
        }
    )
}
