//! Adds partitions to a transaction, and verifies for a partition's leader that it belongs to one
//! (KIP-890). Source: `TransactionCoordinator.handleAddPartitionsToTransaction`,
//! `handleVerifyPartitionsInTransaction`.

use std::collections::BTreeSet;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::metadata::{ProducerIdAndEpoch, TransactionMetadata, TransactionState};
use super::{Effects, TransactionShard};
use crate::timers::Now;

impl TransactionShard {
    /// Adds partitions to the producer's transaction. The first ones begin it. `client_version` is
    /// the transaction.version that the client uses.
    pub fn add_partitions(
        &mut self,
        now: Now,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
        partitions: &BTreeSet<TopicPartition>,
        client_version: i16,
    ) -> Result<((), Effects), ErrorCode> {
        let metadata = self.find(transactional_id)?;
        if metadata.state.is_prepared() {
            // Checked first, because the end of this transaction may have given the producer a new
            // id that is not valid yet.
            return Err(ErrorCode::ConcurrentTransactions);
        }
        check_producer(metadata, producer)?;
        if metadata.state == TransactionState::Ongoing && partitions.is_subset(&metadata.partitions) {
            return Ok(((), Effects::default()));
        }
        Ok(((), self.step(transactional_id, metadata.with_partitions(partitions, client_version, now.wall_ms))))
    }

    /// Checks that each partition is in the producer's transaction, with an error code each.
    pub fn verify_partitions(
        &self,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Vec<(TopicPartition, ErrorCode)> {
        let all = |error: ErrorCode| partitions.iter().map(|partition| (partition.clone(), error)).collect();
        let metadata = match self.find(transactional_id) {
            Ok(metadata) => metadata,
            Err(error) => return all(error),
        };
        if let Err(error) = check_producer(metadata, producer) {
            return all(error);
        }
        if metadata.state.is_prepared() {
            return all(ErrorCode::ConcurrentTransactions);
        }
        let error = |partition| if metadata.partitions.contains(partition) { ErrorCode::None } else { ErrorCode::TransactionAbortable };
        partitions.iter().map(|partition| (partition.clone(), error(partition))).collect()
    }
}

fn check_producer(metadata: &TransactionMetadata, producer: ProducerIdAndEpoch) -> Result<(), ErrorCode> {
    if metadata.producer_id != producer.producer_id {
        Err(ErrorCode::InvalidProducerIdMapping)
    } else if metadata.producer_epoch != producer.producer_epoch {
        Err(ErrorCode::ProducerFenced)
    } else {
        Ok(())
    }
}
