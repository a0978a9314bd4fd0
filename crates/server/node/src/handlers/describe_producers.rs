//! DescribeProducers, version 0: returns a partition's active producers (KIP-664).
//! Source: `KafkaApis.handleDescribeProducersRequest`.

use std::sync::Arc;

use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_data_plane::disk_wait::DiskWait;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_name;
use ottla_wire::protocol::acls::AclOperation::Read;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use ottla_wire::protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};

/// Caps the invalid-topic error message, which quotes the name and repeats for each partition.
const MAX_TEXT_CHARS: usize = 400;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let mut topics = Vec::with_capacity(request.topics.len());
    let disk_wait = DiskWait::default();
    for topic in request.topics {
        let mut response = TopicResponse {
            name: topic.name,
            ..Default::default()
        };
        let found = check_topic(broker, ctx, &response.name);

        for partition_index in topic.partition_indexes {
            disk_wait
                .before(broker, &response.name, partition_index)
                .await;

            // As in Kafka, topic errors have a message and partition errors do not.
            let producers = found.clone().and_then(|()| {
                producers(broker, &response.name, partition_index).map_err(|code| (code, None))
            });
            response.partitions.push(match producers {
                Ok(active_producers) => PartitionResponse {
                    partition_index,
                    active_producers,
                    ..Default::default()
                },
                Err((code, error_message)) => PartitionResponse {
                    partition_index,
                    error_code: code.code(),
                    error_message,
                    ..Default::default()
                },
            });
        }

        topics.push(response);
    }

    DescribeProducersResponse {
        topics,
        ..Default::default()
    }
}

fn check_topic(
    broker: &Broker,
    ctx: &RequestContext,
    name: &str,
) -> Result<(), (ErrorCode, Option<String>)> {
    topic_name::validate(name).map_err(|message| {
        (
            ErrorCode::InvalidTopicException,
            Some(message.chars().take(MAX_TEXT_CHARS).collect()),
        )
    })?;
    let allowed = broker.access(ctx).check(Read, Resource::topic(name));
    let found = allowed.and_then(|()| {
        broker
            .image()
            .topics
            .topic(name)
            .map(drop)
            .ok_or(ErrorCode::UnknownTopicOrPartition)
    });
    found.map_err(|code| (code, Some(code.message().to_owned())))
}

fn producers(
    broker: &Broker,
    topic: &str,
    partition: i32,
) -> Result<Vec<ProducerState>, ErrorCode> {
    let partition = broker.replicas.partition(topic, partition)?;
    let log = partition.check_disk().and_then(|()| partition.log())?;
    let active = log.active_producers().into_iter();
    Ok(active
        .map(|producer| ProducerState {
            producer_id: producer.producer_id,
            producer_epoch: i32::from(producer.producer_epoch),
            last_sequence: producer.last_sequence,
            last_timestamp: producer.last_timestamp,
            coordinator_epoch: producer.coordinator_epoch,
            current_txn_start_offset: producer.current_txn_start_offset,
            ..Default::default()
        })
        .collect())
}
