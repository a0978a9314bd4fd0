//! WriteShareGroupState, versions 0-1: stores share partition state sent by a partition leader.
//! Version 1 adds the delivery complete count (KIP-1226). Source:
//! `KafkaApis.handleWriteShareGroupStateRequest`, `ShareCoordinatorService`.
//!
//! Sent by brokers. A request without a group, topics or partitions gets an empty response.

use std::sync::Arc;

use ottla_coordinator::share::{SharePartitionKey, WriteState, log_epoch};
use ottla_data_plane::context::Broker;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::write_share_group_state_response::{
    PartitionResult, WriteStateResult,
};
use ottla_wire::protocol::messages::{WriteShareGroupStateRequest, WriteShareGroupStateResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    _ctx: &RequestContext,
    request: WriteShareGroupStateRequest,
) -> WriteShareGroupStateResponse {
    if request.group_id.is_empty()
        || request
            .topics
            .iter()
            .any(|topic| topic.partitions.is_empty())
    {
        return WriteShareGroupStateResponse::default();
    }

    let group_id = &request.group_id;
    let results = run_concurrently(request.topics, |topic| async move {
        let topic_id = topic.topic_id;
        let partitions = run_concurrently(topic.partitions, |update| async move {
            let key = SharePartitionKey {
                group_id: group_id.clone(),
                topic_id,
                partition: update.partition,
            };
            let partition = update.partition;
            let write = WriteState {
                state_epoch: update.state_epoch,
                leader_epoch: update.leader_epoch,
                start_offset: update.start_offset,
                delivery_complete_count: update.delivery_complete_count,
                state_batches: update.state_batches.iter().map(Into::into).collect(),
            };

            let log_epoch = log_epoch::from_fields(&update.unknown_tagged_fields);
            match broker
                .share_coordinator
                .write_state(key, write, log_epoch)
                .await
            {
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

        WriteStateResult {
            topic_id,
            partitions: partitions.await,
            ..Default::default()
        }
    });

    WriteShareGroupStateResponse {
        results: results.await,
        ..Default::default()
    }
}
