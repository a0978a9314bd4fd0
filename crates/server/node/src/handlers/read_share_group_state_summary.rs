//! ReadShareGroupStateSummary, versions 0-1: returns share partitions' start offsets. Version 1
//! adds the delivery complete count (KIP-1226). Source:
//! `KafkaApis.handleReadShareGroupStateSummaryRequest`, `ShareCoordinatorService`.
//!
//! Sent by brokers to the share coordinator. Empty requests get an empty response.

use std::sync::Arc;

use ottla_coordinator::share::SharePartitionKey;
use ottla_data_plane::context::Broker;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::read_share_group_state_summary_response::{
    PartitionResult, ReadStateSummaryResult,
};
use ottla_wire::protocol::messages::{
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse,
};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    _ctx: &RequestContext,
    request: ReadShareGroupStateSummaryRequest,
) -> ReadShareGroupStateSummaryResponse {
    if request.group_id.is_empty()
        || request
            .topics
            .iter()
            .any(|topic| topic.partitions.is_empty())
    {
        return ReadShareGroupStateSummaryResponse::default();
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

            match broker.share_coordinator.read_summary(key).await {
                Ok(summary) => PartitionResult {
                    partition,
                    state_epoch: summary.state_epoch,
                    leader_epoch: summary.leader_epoch,
                    start_offset: summary.start_offset,
                    delivery_complete_count: summary.delivery_complete_count,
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

        ReadStateSummaryResult {
            topic_id,
            partitions: partitions.await,
            ..Default::default()
        }
    });

    ReadShareGroupStateSummaryResponse {
        results: results.await,
        ..Default::default()
    }
}
