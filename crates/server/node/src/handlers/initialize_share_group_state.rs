//! InitializeShareGroupState, version 0: creates or resets share partition state. Source:
//! `KafkaApis.handleInitializeShareGroupStateRequest`, `ShareCoordinatorService`.
//!
//! Sent by brokers to the share coordinator. Empty requests get an empty response.

use std::sync::Arc;

use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::initialize_share_group_state_response::{
    InitializeStateResult, PartitionResult,
};
use ottla_wire::protocol::messages::{
    InitializeShareGroupStateRequest, InitializeShareGroupStateResponse,
};

use super::share_group_state::for_each_partition;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    _ctx: &RequestContext,
    request: InitializeShareGroupStateRequest,
) -> InitializeShareGroupStateResponse {
    for_each_partition!(
        request => InitializeShareGroupStateResponse, InitializeStateResult, PartitionResult,
        |key, wanted| {
            let coordinator = &broker.share_coordinator;
            let initialized = coordinator.initialize(key, wanted.state_epoch, wanted.start_offset);
            initialized.await.map(|()| PartitionResult::default())
        }
    )
}
