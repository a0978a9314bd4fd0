//! DeleteShareGroupState, version 0: deletes share partition state. Source:
//! `KafkaApis.handleDeleteShareGroupStateRequest`, `ShareCoordinatorService`.
//!
//! Sent by brokers to the share coordinator. Empty requests get an empty response.

use std::sync::Arc;

use ottla_data_plane::context::Broker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::delete_share_group_state_response::{
    DeleteStateResult, PartitionResult,
};
use ottla_wire::protocol::messages::{DeleteShareGroupStateRequest, DeleteShareGroupStateResponse};

use super::share_group_state::for_each_partition;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    _ctx: &RequestContext,
    request: DeleteShareGroupStateRequest,
) -> DeleteShareGroupStateResponse {
    for_each_partition!(
        request => DeleteShareGroupStateResponse, DeleteStateResult, PartitionResult,
        |key, wanted| {
            let deleted = broker.share_coordinator.delete(key).await;
            deleted.map(|()| PartitionResult::default())
        }
    )
}
