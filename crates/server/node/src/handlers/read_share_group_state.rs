//! ReadShareGroupState, version 0: returns share partition state to a new partition leader. Source:
//! `KafkaApis.handleReadShareGroupStateRequest`, `ShareCoordinatorService`.
//!
//! Sent by brokers to the share coordinator. Empty requests get an empty response. The response has
//! the log epoch only if the request has that tagged field too.

use std::sync::Arc;

use ottla_coordinator::share::log_epoch;
use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::read_share_group_state_response::{
    PartitionResult, ReadStateResult,
};
use ottla_wire::protocol::messages::{ReadShareGroupStateRequest, ReadShareGroupStateResponse};

use super::share_group_state::for_each_partition;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    _ctx: &RequestContext,
    request: ReadShareGroupStateRequest,
) -> ReadShareGroupStateResponse {
    for_each_partition!(
        request => ReadShareGroupStateResponse, ReadStateResult, PartitionResult,
        |key, wanted| {
            let wants_log_epoch = log_epoch::from_fields(&wanted.unknown_tagged_fields).is_some();
            let read = broker.share_coordinator.read(key, wanted.leader_epoch).await;

            read.map(|(read, log_epoch)| PartitionResult {
                state_epoch: read.state_epoch,
                start_offset: read.start_offset,
                state_batches: read.state_batches.iter().map(Into::into).collect(),
                unknown_tagged_fields: log_epoch::to_fields(log_epoch.filter(|_| wants_log_epoch)),
                ..Default::default()
            })
        }
    )
}
