//! AddPartitionsToTxn, including verification requests from partition leaders (KIP-890). Source:
//! `TransactionCoordinator.handleAddPartitionsToTransaction`,
//! `handleVerifyPartitionsInTransaction`.

use std::collections::BTreeSet;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::metadata::{ProducerIdAndEpoch, TransactionMetadata, TransactionState};
use super::{Effects, TransactionShard};
use crate::timers::Now;

impl TransactionShard {
    /// Adds partitions to the producer's transaction. Starts the transaction if necessary.
    /// `client_version` is the transaction.version that the client uses.
    pub fn add_partitions(
        &mut self,
        now: Now,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
        partitions: &BTreeSet<TopicPartition>,
        client_version: i16,
    ) -> Result<((), Effects), ErrorCode> {
        let metadata = self.find(transactional_id, producer)?;
        if metadata.state.is_prepared() {
            // Check the state before the producer id, which a completing transaction may be
            // rotating.
            return Err(ErrorCode::ConcurrentTransactions);
        }
        check_producer(metadata, producer)?;

        // A retry changes nothing.
        if metadata.state == TransactionState::Ongoing && partitions.is_subset(&metadata.partitions)
        {
            return Ok(((), Effects::default()));
        }

        let next = metadata.with_partitions(partitions, client_version, now.wall_ms);
        Ok(((), self.write_transition(transactional_id, next)))
    }

    /// Checks that the partitions are in the producer's transaction. Returns per-partition errors.
    pub fn verify_partitions(
        &self,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Vec<(TopicPartition, ErrorCode)> {
        let fail_all = |error: ErrorCode| {
            partitions
                .iter()
                .map(|partition| (partition.clone(), error))
                .collect()
        };

        let metadata = match self.find(transactional_id, producer) {
            Ok(metadata) => metadata,
            Err(error) => return fail_all(error),
        };
        if let Err(error) = check_producer(metadata, producer) {
            return fail_all(error);
        }
        if metadata.state.is_prepared() {
            return fail_all(ErrorCode::ConcurrentTransactions);
        }

        let result_of = |partition| {
            if metadata.partitions.contains(partition) {
                ErrorCode::None
            } else {
                ErrorCode::TransactionAbortable
            }
        };

        partitions
            .iter()
            .map(|partition| (partition.clone(), result_of(partition)))
            .collect()
    }
}

pub(super) fn check_producer(
    metadata: &TransactionMetadata,
    producer: ProducerIdAndEpoch,
) -> Result<(), ErrorCode> {
    if metadata.producer_id != producer.producer_id {
        Err(ErrorCode::InvalidProducerIdMapping)
    } else if metadata.producer_epoch != producer.producer_epoch {
        Err(ErrorCode::ProducerFenced)
    } else {
        Ok(())
    }
}
