//! TxnOffsetCommit, versions 0-6: commits a group's offsets. The offsets take effect when the
//! producer commits its transaction. Source: `KafkaApis.handleTxnOffsetCommitRequest`.
//!
//! - Before version 2, a coordinator that is still loading answers COORDINATOR_NOT_AVAILABLE,
//!   because old clients do not know COORDINATOR_LOAD_IN_PROGRESS here.
//! - From version 3 on, a request names the consumer's membership, so that the coordinator can
//!   fence former members (KIP-447). Clients know TRANSACTION_ABORTABLE from version 4 on.
//! - From version 5 on, this request also adds the group's partition to the transaction (KIP-890).
//! - From version 6 on, requests name topics by id. GROUP_ID_NOT_FOUND and STALE_MEMBER_EPOCH no
//!   longer become ILLEGAL_GENERATION (KIP-1319).

use std::sync::Arc;

use bytes::Bytes;
use indexmap::IndexMap;
use ottla_controller::refusal::Refuse;
use ottla_coordinator::runtime::{TransactionalProducer, operation_error};
use ottla_coordinator::transaction::ProducerIdAndEpoch;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_name;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::AclOperation::{Read, Write};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_wire::protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_wire::protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use super::offset_commit::find_readable_topic;
use crate::access::Resource;
use crate::context::Broker;
use crate::coordinators::transaction_verification::{self, TransactionSupport};
use crate::respond::{ReplyFuture, respond};

/// The sequence number for coordinator batches, whose sequences are not checked.
const NO_SEQUENCE: i32 = -1;

/// Partition results, keyed by topic name and id.
type ResultsByTopic = IndexMap<(String, Uuid), Vec<TxnOffsetCommitResponsePartition>>;

pub fn serve<'a>(broker: &'a Arc<Broker>, ctx: &'a RequestContext, body: Bytes) -> ReplyFuture<'a> {
    respond(broker, ctx, body, handle)
}

async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    mut request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let access = broker.access(ctx);
    let allowed = access.check(Write, Resource::transactional_id(&request.transactional_id));
    if let Err(error) =
        allowed.and_then(|()| access.check(Read, Resource::group(&request.group_id)))
    {
        return request.refuse(error);
    }

    let image = broker.image();
    let mut results = ResultsByTopic::default();
    for mut topic in std::mem::take(&mut request.topics) {
        let found = match find_readable_topic(
            access,
            &image,
            &topic.name,
            (ctx.api_version >= 6).then_some(topic.topic_id),
        ) {
            Ok(found) => found,
            Err(error) => {
                reject_partitions(&mut results, &topic, &topic.partitions, error);
                continue;
            }
        };
        topic.name.clone_from(&found.name);
        topic.topic_id = found.id;

        let missing: Vec<_> = topic
            .partitions
            .extract_if(.., |partition| {
                found.partition(partition.partition_index).is_none()
            })
            .collect();
        reject_partitions(
            &mut results,
            &topic,
            &missing,
            ErrorCode::UnknownTopicOrPartition,
        );
        if !topic.partitions.is_empty() {
            request.topics.push(topic);
        }
    }

    if !request.topics.is_empty() {
        let asked = request.topics.clone();
        let committed = commit(broker, ctx, request)
            .await
            .map_err(|error| match error {
                ErrorCode::CoordinatorLoadInProgress if ctx.api_version < 2 => {
                    ErrorCode::CoordinatorNotAvailable
                }
                error => error,
            });

        match committed {
            Ok(committed) => committed.topics.into_iter().for_each(|topic| {
                results
                    .entry((topic.name, topic.topic_id))
                    .or_default()
                    .extend(topic.partitions)
            }),
            Err(error) => asked
                .iter()
                .for_each(|topic| reject_partitions(&mut results, topic, &topic.partitions, error)),
        }
    }

    let topic = |((name, topic_id), partitions)| TxnOffsetCommitResponseTopic {
        name,
        topic_id,
        partitions,
        ..Default::default()
    };
    TxnOffsetCommitResponse {
        topics: results.into_iter().map(topic).collect(),
        ..Default::default()
    }
}

/// Verifies that the group's `__consumer_offsets` partition is in the transaction, or adds it, and
/// then commits the offsets.
async fn commit(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: TxnOffsetCommitRequest,
) -> Result<TxnOffsetCommitResponse, ErrorCode> {
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }

    let partition = TopicPartition::new(
        topic_name::CONSUMER_OFFSETS,
        broker.groups.partition_for(&request.group_id),
    );
    let producer_id = request.producer_id;
    let producer_epoch = request.producer_epoch;

    let verified = transaction_verification::verify(
        broker,
        &request.transactional_id,
        ProducerIdAndEpoch {
            producer_id,
            producer_epoch,
        },
        &[(partition.clone(), NO_SEQUENCE)],
        TransactionSupport::from_offset_commit_version(ctx.api_version),
    )
    .await;

    let guard = verified
        .get(&partition)
        .copied()
        .unwrap_or(Ok(None))
        .map_err(|error| match error {
            // Older clients do not expect NETWORK_EXCEPTION here. COORDINATOR_LOAD_IN_PROGRESS
            // makes them retry without rediscovering the coordinator.
            ErrorCode::NetworkException => ErrorCode::CoordinatorLoadInProgress,
            error => operation_error(error),
        })?;

    let producer = TransactionalProducer {
        producer_id,
        producer_epoch,
        verify: transaction_verification::is_required(broker),
        guard: guard.map(|guard| guard.0),
    };
    broker
        .groups
        .commit_transactional_offsets(ctx, producer, request)
        .await
}

fn reject_partitions(
    results: &mut ResultsByTopic,
    topic: &TxnOffsetCommitRequestTopic,
    partitions: &[TxnOffsetCommitRequestPartition],
    error: ErrorCode,
) {
    if !partitions.is_empty() {
        let refused = |partition_index| TxnOffsetCommitResponsePartition {
            partition_index,
            error_code: error.code(),
            ..Default::default()
        };
        results
            .entry((topic.name.clone(), topic.topic_id))
            .or_default()
            .extend(
                partitions
                    .iter()
                    .map(|partition| refused(partition.partition_index)),
            );
    }
}
