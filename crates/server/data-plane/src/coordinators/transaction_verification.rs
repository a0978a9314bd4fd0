//! Checks that a partition belongs to a producer's transaction before it takes the transaction's
//! first records (KIP-890). Source: `ReplicaManager.handleProduceAppend`.
//!
//! Older clients add the partition with AddPartitionsToTxn, which this module verifies with the
//! coordinator. For newer clients it adds the partition itself. In both cases the append needs a
//! verification guard, obtained from the log before the coordinator call. If the transaction ends
//! in between, the guard is invalidated and the log rejects the records.
//!
//! Differs: while the previous transaction is completing, Kafka retries every
//! `add.partitions.to.txn.retry.backoff.ms`. This broker also retries as soon as a locally
//! coordinated transaction completes.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use ottla_coordinator::transaction::ProducerIdAndEpoch;
use ottla_log::storage::log::VerificationGuard;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::add_partitions_to_txn::AddPartitions;
use super::orphaned_transactions;
use crate::context::Broker;
use crate::disk_wait::DiskWait;

/// The transaction features that a client supports, derived from its request version. Source:
/// `TransactionSupportedOperation`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransactionSupport {
    /// The client supports INVALID_TXN_STATE, but not TRANSACTION_ABORTABLE.
    DefaultError,
    /// The client supports TRANSACTION_ABORTABLE.
    AbortableError,
    /// The broker adds a partition to the transaction implicitly on the first write.
    AddPartition,
}

impl TransactionSupport {
    pub(crate) fn from_produce_version(version: i16) -> TransactionSupport {
        TransactionSupport::from_version(version, 11)
    }

    pub(crate) fn from_offset_commit_version(version: i16) -> TransactionSupport {
        TransactionSupport::from_version(version, 4)
    }

    fn from_version(version: i16, first_with_abortable: i16) -> TransactionSupport {
        match version {
            _ if version > first_with_abortable => TransactionSupport::AddPartition,
            _ if version == first_with_abortable => TransactionSupport::AbortableError,
            _ => TransactionSupport::DefaultError,
        }
    }

    fn adds_partitions(self) -> bool {
        self == TransactionSupport::AddPartition
    }
}

/// The guard for an append, or `None` if the partition is already in the open transaction.
pub(crate) type VerificationResult = Result<Option<VerificationGuard>, ErrorCode>;

/// Returns the value of `transaction.partition.verification.enable`.
pub(crate) fn is_required(broker: &Broker) -> bool {
    broker
        .config()
        .value("transaction.partition.verification.enable")
        .as_bool()
        .unwrap_or(true)
}

/// Checks that the partitions belong to the producer's transaction, or adds them. Each partition
/// comes with the sequence number of its batch. If no check is required, the result is empty.
pub(crate) async fn verify(
    broker: &Broker,
    transactional_id: &str,
    producer: ProducerIdAndEpoch,
    partitions: &[(TopicPartition, i32)],
    support: TransactionSupport,
) -> HashMap<TopicPartition, VerificationResult> {
    if !support.adds_partitions() && !is_required(broker) {
        return HashMap::new();
    }

    let config = broker.config();
    let millis = |name: &str| Duration::from_millis(u64::try_from(config.long(name)).unwrap_or(0));
    let backoff = millis("add.partitions.to.txn.retry.backoff.ms");
    let max_wait =
        millis("add.partitions.to.txn.retry.backoff.max.ms").min(millis("request.timeout.ms"));
    let deadline = tokio::time::Instant::now() + max_wait;

    loop {
        // Registered before the coordinator is called, so that no completion is missed.
        let mut completed = std::pin::pin!(broker.transactions.completions().notified());
        completed.as_mut().enable();
        let verified = verify_once(broker, transactional_id, producer, partitions, support).await;
        // The producer's previous transaction may still be completing, so retry for a while.
        let is_concurrent = verified
            .values()
            .any(|outcome| *outcome == Err(ErrorCode::ConcurrentTransactions));
        if !is_concurrent || !support.adds_partitions() || tokio::time::Instant::now() >= deadline {
            return verified;
        }
        let _ = tokio::time::timeout(backoff, completed).await;
    }
}

/// Gets a verification guard from each log, and then asks the coordinator about the partitions in
/// which the transaction is not open yet.
async fn verify_once(
    broker: &Broker,
    transactional_id: &str,
    producer: ProducerIdAndEpoch,
    partitions: &[(TopicPartition, i32)],
    support: TransactionSupport,
) -> HashMap<TopicPartition, VerificationResult> {
    let mut verified: HashMap<TopicPartition, VerificationResult> =
        HashMap::with_capacity(partitions.len());
    let mut unverified = BTreeSet::new();
    let disk_wait = DiskWait::default();
    for (topic_partition, sequence) in partitions {
        disk_wait
            .before(broker, &topic_partition.topic, topic_partition.partition)
            .await;
        let ProducerIdAndEpoch {
            producer_id,
            producer_epoch,
        } = producer;

        let begun = broker
            .replicas
            .partition(&topic_partition.topic, topic_partition.partition)
            .and_then(|partition| {
                partition.maybe_begin_verification(
                    producer_id,
                    producer_epoch,
                    *sequence,
                    support.adds_partitions(),
                )
            });

        if matches!(begun, Ok(Some(_))) {
            unverified.insert(topic_partition.clone());
        }
        verified.insert(topic_partition.clone(), begun);
    }

    if unverified.is_empty() {
        return verified;
    }

    let call = AddPartitions {
        transactional_id: transactional_id.to_owned(),
        producer,
        partitions: unverified,
        verify_only: !support.adds_partitions(),
    };
    let errors = broker.add_partitions_to_txn.ask(call).await;

    for (partition, error) in errors {
        let error = match error {
            ErrorCode::None => {
                let has_aborted =
                    orphaned_transactions::abort_earlier(broker, &partition, producer).await;
                if !has_aborted {
                    continue;
                }
                // The marker may have invalidated the guard, so the verification is repeated.
                ErrorCode::ConcurrentTransactions
            }
            // Producers expect this error here.
            ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            ErrorCode::TransactionAbortable if support == TransactionSupport::DefaultError => {
                ErrorCode::InvalidTxnState
            }
            error => error,
        };
        verified.insert(partition, Err(error));
    }

    verified
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_versions_map_to_transaction_support_as_in_kafka() {
        use TransactionSupport::{AbortableError, AddPartition, DefaultError};
        for (version, support) in [
            (3, DefaultError),
            (10, DefaultError),
            (11, AbortableError),
            (12, AddPartition),
            (13, AddPartition),
        ] {
            assert_eq!(TransactionSupport::from_produce_version(version), support);
        }
        for (version, support) in [(3, DefaultError), (4, AbortableError), (5, AddPartition)] {
            assert_eq!(
                TransactionSupport::from_offset_commit_version(version),
                support
            );
        }
    }
}
