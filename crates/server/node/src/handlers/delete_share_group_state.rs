//! DeleteShareGroupState, version 0: deletes share partition state. Source:
//! `KafkaApis.handleDeleteShareGroupStateRequest`, `ShareCoordinatorService`.
//!
//! Sent by brokers to the share coordinator. Empty requests get an empty response.

use std::sync::Arc;

use ottla_coordinator::share::SharePartitionKey;
use ottla_data_plane::context::Broker;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::delete_share_group_state_response::{
    DeleteStateResult, PartitionResult,
};
use ottla_wire::protocol::messages::{DeleteShareGroupStateRequest, DeleteShareGroupStateResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    _ctx: &RequestContext,
    request: DeleteShareGroupStateRequest,
) -> DeleteShareGroupStateResponse {
    if request.group_id.is_empty()
        || request
            .topics
            .iter()
            .any(|topic| topic.partitions.is_empty())
    {
        return DeleteShareGroupStateResponse::default();
    }

    let group_id = &request.group_id;
    let results = run_concurrently(request.topics, |topic| async move {
        let topic_id = topic.topic_id;
        let partitions = run_concurrently(topic.partitions, |wanted| async move {
            let key = SharePartitionKey {
                group_id: group_id.clone(),
                topic_id,
                partition: wanted.partition,
            };
            let partition = wanted.partition;

            match broker.share_coordinator.delete(key).await {
                Ok(()) => PartitionResult {
                    partition,
                    ..Default::default()
                },
                Err(error) => PartitionResult {
                    partition,
                    error_code: error.code.code(),
                    error_message: Some(error.message),
                    ..Default::default()
                },
            }
        });

        DeleteStateResult {
            topic_id,
            partitions: partitions.await,
            ..Default::default()
        }
    });

    DeleteShareGroupStateResponse {
        results: results.await,
        ..Default::default()
    }
}
