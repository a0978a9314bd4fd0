//! Asks the coordinator of a transaction, on this broker or another one, to add partitions to it or
//! to verify that they belong to it (KIP-890). Source: `AddPartitionsToTxnManager`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_coordinator::transaction::ProducerIdAndEpoch;
use ottla_coordinator::transaction::metadata::EPOCH_BUMP_VERSION;
use ottla_wire::common::topic_name;
use ottla_wire::common::topic_partition::{TopicPartition, by_topic, with_each};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_wire::protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use super::transaction::TransactionCoordinator;
use crate::inter_broker::batches::{BatchedCall, CallBatcher};
use crate::inter_broker::{InterBrokerClient, LeaderLocation};

type PartitionResults = Vec<(TopicPartition, ErrorCode)>;

/// The partitions of one producer's transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AddPartitions {
    pub(crate) transactional_id: String,
    pub(crate) producer: ProducerIdAndEpoch,
    pub(crate) partitions: BTreeSet<TopicPartition>,
    /// Only verify that the partitions are already in the transaction, without adding them.
    pub(crate) verify_only: bool,
}

/// Routes AddPartitionsToTxn calls to the local or a remote transaction coordinator.
pub struct AddPartitionsToTxn {
    coordinator: Arc<TransactionCoordinator>,
    brokers: Arc<InterBrokerClient>,
    others: Arc<CallBatcher<AddPartitions>>,
}

impl AddPartitionsToTxn {
    pub fn new(
        coordinator: Arc<TransactionCoordinator>,
        brokers: Arc<InterBrokerClient>,
    ) -> AddPartitionsToTxn {
        AddPartitionsToTxn {
            coordinator,
            others: CallBatcher::new(Arc::clone(&brokers)),
            brokers,
        }
    }

    /// Sends the call to the coordinator, without retries.
    pub(crate) async fn ask(&self, call: AddPartitions) -> PartitionResults {
        let state_partition = self.coordinator.partition_for(&call.transactional_id);
        match self
            .brokers
            .leader(topic_name::TRANSACTION_STATE, state_partition)
        {
            Some(LeaderLocation::ThisBroker) => self.call_local(call).await,
            Some(LeaderLocation::Other(broker)) => {
                let partitions = call.partitions.clone();
                // The result channel closes if the request failed with an internal error.
                self.others
                    .submit(broker, call)
                    .await
                    .unwrap_or_else(|_| with_each(partitions, |_| ErrorCode::NetworkException))
            }
            None => call.all(ErrorCode::CoordinatorNotAvailable),
        }
    }

    async fn call_local(&self, call: AddPartitions) -> PartitionResults {
        let AddPartitions {
            transactional_id,
            producer,
            partitions,
            verify_only,
        } = call;

        if verify_only {
            return self
                .coordinator
                .verify_partitions(transactional_id, producer, partitions)
                .await;
        }

        let added = self
            .coordinator
            .add_partitions(
                transactional_id,
                producer,
                partitions.clone(),
                EPOCH_BUMP_VERSION,
            )
            .await;
        with_each(partitions, |_| added.err().unwrap_or(ErrorCode::None))
    }
}

impl AddPartitions {
    fn all(self, error: ErrorCode) -> PartitionResults {
        with_each(self.partitions, |_| error)
    }
}

impl BatchedCall for AddPartitions {
    type Request = AddPartitionsToTxnRequest;
    type Answer = PartitionResults;

    fn conflicts_with(&self, other: &AddPartitions) -> bool {
        self.transactional_id == other.transactional_id
    }

    fn request(calls: &[AddPartitions]) -> AddPartitionsToTxnRequest {
        let transaction = |call: &AddPartitions| {
            let topics = by_topic(
                call.partitions
                    .iter()
                    .map(|partition| (partition.topic.clone(), partition.partition)),
            );
            let topic = |(name, partitions)| AddPartitionsToTxnTopic {
                name,
                partitions,
                ..Default::default()
            };

            AddPartitionsToTxnTransaction {
                transactional_id: call.transactional_id.clone(),
                producer_id: call.producer.producer_id,
                producer_epoch: call.producer.producer_epoch,
                verify_only: call.verify_only,
                topics: topics.into_iter().map(topic).collect(),
                ..Default::default()
            }
        };

        AddPartitionsToTxnRequest {
            transactions: calls.iter().map(transaction).collect(),
            ..Default::default()
        }
    }

    fn answer(self, response: Result<&AddPartitionsToTxnResponse, ErrorCode>) -> PartitionResults {
        let response = match response {
            Ok(response) => response,
            // As in Kafka, records are accepted if the coordinator is too old to verify them.
            Err(ErrorCode::UnsupportedVersion) => return self.all(ErrorCode::None),
            Err(error) => return self.all(error),
        };

        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => {}
            // The broker lacks the permission, not the producer, so return a different error.
            ErrorCode::ClusterAuthorizationFailed => return self.all(ErrorCode::InvalidTxnState),
            error => return self.all(error),
        }

        let mut errors: BTreeMap<(&str, i32), ErrorCode> = BTreeMap::new();
        for transaction in response
            .results_by_transaction
            .iter()
            .filter(|result| result.transactional_id == self.transactional_id)
        {
            for topic in &transaction.topic_results {
                let partitions = topic.results_by_partition.iter();
                errors.extend(partitions.map(|result| {
                    (
                        (topic.name.as_str(), result.partition_index),
                        ErrorCode::from_code(result.partition_error_code),
                    )
                }));
            }
        }

        let error = |partition: &TopicPartition| {
            errors
                .get(&(partition.topic.as_str(), partition.partition))
                .copied()
                .unwrap_or(ErrorCode::NetworkException)
        };
        with_each(self.partitions, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::messages::add_partitions_to_txn_response::{
        AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
    };

    fn call(transactional_id: &str) -> AddPartitions {
        AddPartitions {
            transactional_id: transactional_id.to_owned(),
            producer: ProducerIdAndEpoch {
                producer_id: 7,
                producer_epoch: 1,
            },
            partitions: [TopicPartition::new("t", 0), TopicPartition::new("t", 1)].into(),
            verify_only: true,
        }
    }

    fn answer(
        call: AddPartitions,
        response: Result<&AddPartitionsToTxnResponse, ErrorCode>,
    ) -> Vec<ErrorCode> {
        call.answer(response)
            .into_iter()
            .map(|(_, error)| error)
            .collect()
    }

    #[test]
    fn each_transaction_gets_its_own_results() {
        let result = |id: &str, errors: [ErrorCode; 2]| {
            let partition =
                |(index, error): (usize, ErrorCode)| AddPartitionsToTxnPartitionResult {
                    partition_index: index as i32,
                    partition_error_code: error.code(),
                    ..Default::default()
                };
            let results_by_partition = errors.into_iter().enumerate().map(partition).collect();
            let topic = AddPartitionsToTxnTopicResult {
                name: "t".to_owned(),
                results_by_partition,
                ..Default::default()
            };
            AddPartitionsToTxnResult {
                transactional_id: id.to_owned(),
                topic_results: vec![topic],
                ..Default::default()
            }
        };

        let a = [ErrorCode::None, ErrorCode::TransactionAbortable];
        let b = [ErrorCode::ProducerFenced, ErrorCode::None];
        let response = AddPartitionsToTxnResponse {
            results_by_transaction: vec![result("a", a), result("b", b)],
            ..Default::default()
        };
        assert_eq!(answer(call("a"), Ok(&response)), a);
        assert_eq!(answer(call("b"), Ok(&response)), b);
        assert_eq!(
            answer(call("missing"), Ok(&response)),
            [ErrorCode::NetworkException; 2]
        );
    }

    #[test]
    fn a_request_level_error_applies_to_every_partition() {
        assert_eq!(
            answer(call("a"), Err(ErrorCode::NetworkException)),
            [ErrorCode::NetworkException; 2]
        );
        assert_eq!(
            answer(call("a"), Err(ErrorCode::UnsupportedVersion)),
            [ErrorCode::None; 2]
        );
        let refused = AddPartitionsToTxnResponse {
            error_code: ErrorCode::ClusterAuthorizationFailed.code(),
            ..Default::default()
        };
        assert_eq!(
            answer(call("a"), Ok(&refused)),
            [ErrorCode::InvalidTxnState; 2]
        );
    }
}
