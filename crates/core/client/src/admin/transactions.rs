//! Lists and describes transactions, and aborts hanging transactions.
//!
//! Source: `ListTransactionsHandler`, `DescribeTransactionsHandler`, `AbortTransactionHandler`,
//! `FenceProducersHandler`; KIP-664, KIP-939.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use ottla_wire::protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, InitProducerIdRequest,
    ListTransactionsRequest, ListTransactionsResponse, WriteTxnMarkersRequest,
};

use super::groups::named;
use super::{Admin, BatchKey, RequestTarget, Results, wire_millis};
use crate::cluster::CoordinatorKind;
use crate::error::{ApiError, ClientError};

named! {
    /// The state of a transaction.
    TransactionState {
        Unknown,
        Ongoing,
        PrepareAbort,
        PrepareCommit,
        CompleteAbort,
        CompleteCommit,
        Empty,
        PrepareEpochFence
    }
}

/// Selects transactions to list. An empty list or `None` matches all.
#[derive(Clone, Debug, Default)]
pub struct ListTransactionsFilter {
    pub states: Vec<TransactionState>,
    pub producer_ids: Vec<i64>,
    /// Matches only transactions that have been open for more than this many milliseconds.
    pub longer_than_ms: Option<i64>,
    /// A regular expression in RE2's syntax that must match the whole transactional id.
    pub transactional_id_pattern: Option<String>,
}

/// A transactional id in the result of [`Admin::list_transactions`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionListing {
    pub transactional_id: String,
    pub producer_id: i64,
    pub state: TransactionState,
}

/// A transactional id and its last transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionDescription {
    pub coordinator_id: i32,
    pub state: TransactionState,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub transaction_timeout_ms: i64,
    /// `None` if no transaction is open.
    pub transaction_start_time_ms: Option<i64>,
    pub topic_partitions: BTreeSet<TopicPartition>,
}

/// Identifies a partition's open transaction, with values from [`Admin::describe_producers`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AbortTransactionSpec {
    pub topic_partition: TopicPartition,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TransactionalId(String);

impl BatchKey for TransactionalId {
    fn coordinator(&self) -> Option<(CoordinatorKind, &str)> {
        Some((CoordinatorKind::Transaction, &self.0))
    }
}

fn ids(ids: &[String]) -> impl Iterator<Item = TransactionalId> {
    ids.iter().cloned().map(TransactionalId)
}

fn to_string_keys<T>(results: Results<TransactionalId, T>) -> Results<String, T> {
    results
        .into_iter()
        .map(|(id, outcome)| (id.0, outcome))
        .collect()
}

impl Admin {
    /// Lists the transactions on every coordinator. Returns one result per broker.
    pub async fn list_transactions(
        &self,
        filter: &ListTransactionsFilter,
    ) -> Result<Results<i32, Vec<TransactionListing>>, ClientError> {
        let call = &self.call();
        call.describe_cluster(false).await?;

        let request = ListTransactionsRequest {
            state_filters: filter
                .states
                .iter()
                .map(|state| state.name().to_owned())
                .collect(),
            producer_id_filters: filter.producer_ids.clone(),
            duration_filter: filter.longer_than_ms.unwrap_or(-1),
            transactional_id_pattern: filter
                .transactional_id_pattern
                .clone()
                .filter(|pattern| !pattern.is_empty()),
            ..Default::default()
        };

        let metadata = call.cluster.metadata();
        let requests = metadata
            .brokers
            .keys()
            .map(|broker| (*broker, RequestTarget::Broker(*broker), request.clone()));
        let code = |response: &ListTransactionsResponse| ErrorCode::from_code(response.error_code);
        let mut results = BTreeMap::new();

        for (broker, outcome) in call
            .call_each_target("listTransactions", requests, code)
            .await
        {
            let outcome =
                outcome.map(|response| {
                    let listed = response.transaction_states.into_iter().map(|transaction| {
                        TransactionListing {
                            transactional_id: transaction.transactional_id,
                            producer_id: transaction.producer_id,
                            state: TransactionState::parse(&transaction.transaction_state),
                        }
                    });
                    listed.collect()
                });
            results.insert(broker, outcome);
        }

        Ok(results)
    }

    /// Describes transactional ids.
    pub async fn describe_transactions(
        &self,
        transactional_ids: &[String],
    ) -> Results<String, TransactionDescription> {
        let call = &self.call();
        let request = |ids: &[TransactionalId]| {
            let transactional_ids = ids.iter().map(|id| id.0.clone()).collect();
            DescribeTransactionsRequest {
                transactional_ids,
                ..Default::default()
            }
        };

        let read = |coordinator_id, response: DescribeTransactionsResponse| {
            let described = response.transaction_states.into_iter().map(|transaction| {
                let outcome = ApiError::check(transaction.error_code, None);
                let topics = transaction.topics.into_iter();
                let partitions = topics.flat_map(|topic| {
                    topic
                        .partitions
                        .into_iter()
                        .map(move |p| TopicPartition::new(topic.topic.clone(), p))
                });

                let description = TransactionDescription {
                    coordinator_id,
                    state: TransactionState::parse(&transaction.transaction_state),
                    producer_id: transaction.producer_id,
                    producer_epoch: transaction.producer_epoch,
                    transaction_timeout_ms: i64::from(transaction.transaction_timeout_ms),
                    transaction_start_time_ms: (transaction.transaction_start_time_ms >= 0)
                        .then_some(transaction.transaction_start_time_ms),
                    topic_partitions: partitions.collect(),
                };

                (
                    TransactionalId(transaction.transactional_id),
                    outcome.map(|()| description),
                )
            });

            described.collect::<BTreeMap<_, _>>()
        };

        to_string_keys(
            call.send_to_coordinators(
                "describeTransactions",
                ids(transactional_ids),
                request,
                read,
            )
            .await,
        )
    }

    /// Aborts a transaction that hangs. This writes an abort marker into one partition without
    /// involving the coordinator.
    pub async fn abort_transaction(&self, spec: &AbortTransactionSpec) -> Result<(), ClientError> {
        let call = &self.call();
        let partition = &spec.topic_partition;
        let mut results = call
            .rounds(
                "abortTransaction",
                [partition.clone()],
                |pending: Vec<TopicPartition>| async move {
                    let (leaders, mut results) = call.by_leader(&pending).await;
                    let answers =
                        call.send_to_brokers(leaders, |connection, _: &[(TopicPartition, i32)]| {
                            let topic = WritableTxnMarkerTopic {
                                name: partition.topic.clone(),
                                partition_indexes: vec![partition.partition],
                                ..Default::default()
                            };

                            let marker = WritableTxnMarker {
                                producer_id: spec.producer_id,
                                producer_epoch: spec.producer_epoch,
                                transaction_result: false,
                                topics: vec![topic],
                                coordinator_epoch: spec.coordinator_epoch,
                                ..Default::default()
                            };

                            let request = WriteTxnMarkersRequest {
                                markers: vec![marker],
                                ..Default::default()
                            };
                            Ok((request, connection.version_of::<WriteTxnMarkersRequest>()?))
                        });

                    for (_, _, answer) in answers.await {
                        let outcome = match answer {
                            Err(error) => Err(error),
                            Ok((response, _)) => {
                                let partitions = response
                                    .markers
                                    .into_iter()
                                    .flat_map(|marker| marker.topics)
                                    .flat_map(|topic| topic.partitions);
                                let code = partitions
                                    .map(|partition| partition.error_code)
                                    .next()
                                    .unwrap_or(ErrorCode::UnknownServerError.code());
                                ApiError::check(code, None)
                            }
                        };
                        results.insert(partition.clone(), outcome);
                    }

                    results
                },
            )
            .await;

        results
            .remove(partition)
            .unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()))
    }

    /// Fences the producers with these transactional ids, and ends their open transactions. Returns
    /// the new producer id and epoch of each transactional id.
    pub async fn fence_producers(
        &self,
        transactional_ids: &[String],
    ) -> Results<String, (i64, i16)> {
        let call = &self.call();
        let timeout = wire_millis(call.cluster.request_timeout());
        let results = call.rounds(
            "fenceProducers",
            ids(transactional_ids),
            |pending: Vec<TransactionalId>| async move {
                let (coordinators, mut results) = call.group_by_coordinator(&pending).await;
                for (broker, ids) in coordinators {
                    for id in ids {
                        let request = InitProducerIdRequest {
                            transactional_id: Some(id.0.clone()),
                            transaction_timeout_ms: timeout,
                            ..Default::default()
                        };

                        let outcome =
                            call.cluster
                                .send_to(broker, &request)
                                .await
                                .and_then(|response| {
                                    ApiError::check(response.error_code, None)?;
                                    Ok((response.producer_id, response.producer_epoch))
                                });
                        results.insert(id, outcome);
                    }
                }

                results
            },
        );

        to_string_keys(results.await)
    }

    /// Terminates a producer's open two-phase transaction, even if it is already prepared.
    pub async fn force_terminate_transaction(
        &self,
        transactional_id: &str,
    ) -> Result<(), ClientError> {
        let mut results = self.fence_producers(&[transactional_id.to_owned()]).await;
        results
            .remove(transactional_id)
            .unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()))
            .map(drop)
    }
}
