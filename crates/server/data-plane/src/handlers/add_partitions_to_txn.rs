//! AddPartitionsToTxn, versions 0-5: adds partitions to a transaction, or checks whether they
//! belong to it. Source: `KafkaApis.handleAddPartitionsToTxnRequest`.
//!
//! Up to version 3 a producer sends the request. From version 4 on a broker sends it on behalf of
//! producers, for many transactions at once, and may ask only for the check (KIP-890). If one
//! partition does not exist, none of its transaction's partitions is added: the others get
//! OPERATION_NOT_ATTEMPTED.
//!
//! - A fenced producer gets PRODUCER_FENCED, or INVALID_PRODUCER_EPOCH before version 2.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ottla_coordinator::transaction::ProducerIdAndEpoch;
use ottla_coordinator::transaction::metadata::EPOCH_BUMP_VERSION;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::common::topic_name;
use ottla_wire::common::topic_partition::{TopicPartition, by_topic, with_each};
use ottla_wire::protocol::acls::AclOperation::{ClusterAction, Write};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use ottla_wire::protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use ottla_wire::protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use crate::access::Resource;
use crate::context::Broker;
use crate::respond::{ReplyFuture, respond};

pub fn serve<'a>(broker: &'a Arc<Broker>, ctx: &'a RequestContext, body: Bytes) -> ReplyFuture<'a> {
    respond(broker, ctx, body, handle)
}

async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    // Versions before 4 come from producers, and later ones from brokers.
    if ctx.api_version < 4 {
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            topics: request.v3_and_below_topics,
            ..Default::default()
        };
        let results_by_topic_v3_and_below = add_for_producer(broker, ctx, transaction).await;
        return AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below,
            ..Default::default()
        };
    }

    if let Err(error) = broker.access(ctx).check(ClusterAction, Resource::CLUSTER) {
        return AddPartitionsToTxnResponse {
            error_code: error.code(),
            ..Default::default()
        };
    }

    ctx.exempt_from_quotas();
    let add = |transaction| add_partitions(broker, ctx.api_version, transaction, BTreeSet::new());
    AddPartitionsToTxnResponse {
        results_by_transaction: run_concurrently(request.transactions, add).await,
        ..Default::default()
    }
}

/// Handles a producer's own request, which needs WRITE on the transactional id and the topics.
async fn add_for_producer(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    transaction: AddPartitionsToTxnTransaction,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let access = broker.access(ctx);
    if let Err(error) = access.check(
        Write,
        Resource::transactional_id(&transaction.transactional_id),
    ) {
        return error_results(&transaction, |_, _| error);
    }
    // Only coordinators write to internal topics, so a client's transaction cannot include them.
    let is_denied =
        |name: &&String| topic_name::is_internal(name) || !access.may(Write, Resource::topic(name));
    let denied = transaction
        .topics
        .iter()
        .map(|topic| &topic.name)
        .filter(is_denied)
        .cloned()
        .collect();
    add_partitions(broker, ctx.api_version, transaction, denied)
        .await
        .topic_results
}

fn partitions_of(transaction: &AddPartitionsToTxnTransaction) -> BTreeSet<TopicPartition> {
    let topics = transaction.topics.iter();
    topics
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|&partition| TopicPartition::new(topic.name.clone(), partition))
        })
        .collect()
}

/// Adds or verifies one transaction's partitions. If any is denied or unknown, none is attempted.
async fn add_partitions(
    broker: &Broker,
    api_version: i16,
    transaction: AddPartitionsToTxnTransaction,
    denied_topics: BTreeSet<String>,
) -> AddPartitionsToTxnResult {
    let image = broker.image();
    let id = transaction.transactional_id.clone();

    let problem = |topic: &str, partition| match denied_topics.contains(topic) {
        true => Some(ErrorCode::TopicAuthorizationFailed),
        false => image
            .topics
            .partition(topic, partition)
            .is_none()
            .then_some(ErrorCode::UnknownTopicOrPartition),
    };

    if transaction.topics.iter().any(|topic| {
        topic
            .partitions
            .iter()
            .any(|&partition| problem(&topic.name, partition).is_some())
    }) {
        let topic_results = error_results(&transaction, |topic, partition| {
            problem(topic, partition).unwrap_or(ErrorCode::OperationNotAttempted)
        });
        return AddPartitionsToTxnResult {
            transactional_id: id,
            topic_results,
            ..Default::default()
        };
    }

    let partitions = partitions_of(&transaction);
    let producer = ProducerIdAndEpoch {
        producer_id: transaction.producer_id,
        producer_epoch: transaction.producer_epoch,
    };

    let errors = if transaction.verify_only {
        broker
            .transactions
            .verify_partitions(id, producer, partitions)
            .await
    } else {
        let client_version = if api_version > 3 {
            EPOCH_BUMP_VERSION
        } else {
            0
        };
        let added = broker
            .transactions
            .add_partitions(id, producer, partitions.clone(), client_version)
            .await;
        let error = added.err().unwrap_or(ErrorCode::None);
        let error = if api_version < 2 {
            error.before_producer_fenced()
        } else {
            error
        };
        with_each(partitions, |_| error)
    };

    AddPartitionsToTxnResult {
        transactional_id: transaction.transactional_id,
        topic_results: topic_results(errors),
        ..Default::default()
    }
}

/// Builds an error result per partition. Each topic name is copied only once, as it may be huge.
fn error_results(
    transaction: &AddPartitionsToTxnTransaction,
    error: impl Fn(&str, i32) -> ErrorCode,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let mut topics: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for topic in transaction
        .topics
        .iter()
        .filter(|topic| !topic.partitions.is_empty())
    {
        topics
            .entry(&topic.name)
            .or_default()
            .extend(&topic.partitions);
    }

    topics
        .into_iter()
        .map(|(name, partitions)| {
            topic_result(
                name.to_owned(),
                partitions
                    .into_iter()
                    .map(|index| (index, error(name, index))),
            )
        })
        .collect()
}

fn topic_results(errors: Vec<(TopicPartition, ErrorCode)>) -> Vec<AddPartitionsToTxnTopicResult> {
    let topics = by_topic(
        errors
            .into_iter()
            .map(|(TopicPartition { topic, partition }, error)| (topic, (partition, error))),
    );
    topics
        .into_iter()
        .map(|(name, errors)| topic_result(name, errors))
        .collect()
}

fn topic_result(
    name: String,
    errors: impl IntoIterator<Item = (i32, ErrorCode)>,
) -> AddPartitionsToTxnTopicResult {
    let results =
        errors.into_iter().map(
            |(partition_index, error)| AddPartitionsToTxnPartitionResult {
                partition_index,
                partition_error_code: error.code(),
                ..Default::default()
            },
        );
    AddPartitionsToTxnTopicResult {
        name,
        results_by_partition: results.collect(),
        ..Default::default()
    }
}
