//! WriteTxnMarkers, versions 1-2: writes markers that end transactions to partitions that this
//! broker leads. A transaction coordinator sends the request, or an operator who ends a hanging
//! transaction. Source: `KafkaApis.handleWriteTxnMarkersRequest`.
//!
//! - Version 2 has the transaction.version of the marker's producer (KIP-1228); before, it is 0.
//!
//! As in Kafka, the response groups the results by producer id.

use std::sync::Arc;

use bytes::Bytes;
use ottla_controller::refusal::Refuse;
use ottla_coordinator::runtime::TransactionMarker;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::acls::AclOperation::{Alter, ClusterAction};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::write_txn_markers_request::WritableTxnMarker;
use ottla_wire::protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use ottla_wire::protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use crate::access::Resource;
use crate::context::Broker;
use crate::respond::{ReplyFuture, respond};

pub fn serve<'a>(broker: &'a Arc<Broker>, ctx: &'a RequestContext, body: Bytes) -> ReplyFuture<'a> {
    respond(broker, ctx, body, handle)
}

async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    if let Err(error) = broker
        .access(ctx)
        .with_cluster_override(Alter)
        .check(ClusterAction, Resource::CLUSTER)
    {
        return request.refuse(error);
    }

    ctx.exempt_from_quotas();
    let markers: Vec<(TransactionMarker, Vec<TopicPartition>)> =
        request.markers.into_iter().map(parse_marker).collect();
    let producer_ids: Vec<i64> = markers
        .iter()
        .map(|(marker, _)| marker.producer_id)
        .collect();
    let mut response = WriteTxnMarkersResponse::default();

    for (producer_id, results) in producer_ids
        .into_iter()
        .zip(broker.transactions.markers().write_local(markers).await)
    {
        // Markers of the same producer share one result.
        let at = response
            .markers
            .iter()
            .position(|known| known.producer_id == producer_id)
            .unwrap_or_else(|| {
                response.markers.push(WritableTxnMarkerResult {
                    producer_id,
                    ..Default::default()
                });
                response.markers.len() - 1
            });
        results.into_iter().for_each(|(partition, error)| {
            add_partition_result(&mut response.markers[at], partition, error)
        });
    }

    response
}

fn parse_marker(writable: WritableTxnMarker) -> (TransactionMarker, Vec<TopicPartition>) {
    let marker = TransactionMarker {
        producer_id: writable.producer_id,
        producer_epoch: writable.producer_epoch,
        coordinator_epoch: writable.coordinator_epoch,
        commit: writable.transaction_result,
        transaction_version: i16::from(writable.transaction_version),
    };
    let topics = writable.topics.into_iter();
    let partitions = topics.flat_map(|topic| {
        topic
            .partition_indexes
            .into_iter()
            .map(move |index| TopicPartition::new(topic.name.clone(), index))
    });
    (marker, partitions.collect())
}

fn add_partition_result(
    result: &mut WritableTxnMarkerResult,
    partition: TopicPartition,
    error: ErrorCode,
) {
    let at = result
        .topics
        .iter()
        .position(|topic| topic.name == partition.topic)
        .unwrap_or_else(|| {
            result.topics.push(WritableTxnMarkerTopicResult {
                name: partition.topic.clone(),
                ..Default::default()
            });
            result.topics.len() - 1
        });
    let partitions = &mut result.topics[at].partitions;
    // If a request has two markers for one partition, keep only the last result.
    partitions.retain(|known| known.partition_index != partition.partition);
    let partition_index = partition.partition;
    partitions.push(WritableTxnMarkerPartitionResult {
        partition_index,
        error_code: error.code(),
        ..Default::default()
    });
}
