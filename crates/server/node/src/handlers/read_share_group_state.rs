//! ReadShareGroupState, version 0: returns share partition state to a new partition leader. Source:
//! `KafkaApis.handleReadShareGroupStateRequest`, `ShareCoordinatorService`.
//!
//! Sent by brokers to the share coordinator. Empty requests get an empty response. The response has
//! the log epoch only if the request has that tagged field too.

use std::sync::Arc;

use ottla_coordinator::share::{SharePartitionKey, log_epoch};
use ottla_data_plane::context::Broker;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::messages::read_share_group_state_response::{
    PartitionResult, ReadStateResult,
};
use ottla_wire::protocol::messages::{ReadShareGroupStateRequest, ReadShareGroupStateResponse};

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    _ctx: &RequestContext,
    request: ReadShareGroupStateRequest,
) -> ReadShareGroupStateResponse {
    if request.group_id.is_empty()
        || request
            .topics
            .iter()
            .any(|topic| topic.partitions.is_empty())
    {
        return ReadShareGroupStateResponse::default();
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
            let wants_log_epoch = log_epoch::from_fields(&wanted.unknown_tagged_fields).is_some();

            match broker
                .share_coordinator
                .read(key, wanted.leader_epoch)
                .await
            {
                Ok((read, log_epoch)) => PartitionResult {
                    partition,
                    state_epoch: read.state_epoch,
                    start_offset: read.start_offset,
                    state_batches: read.state_batches.iter().map(Into::into).collect(),
                    unknown_tagged_fields: log_epoch::to_fields(
                        log_epoch.filter(|_| wants_log_epoch),
                    ),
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

        ReadStateResult {
            topic_id,
            partitions: partitions.await,
            ..Default::default()
        }
    });

    ReadShareGroupStateResponse {
        results: results.await,
        ..Default::default()
    }
}
