//! Protects transactional ids from a coordinator log that has lost its tail. Kafka has no
//! equivalent.
//!
//! Neither this log nor the partitions are synced, so after a power cut a partition can be ahead of
//! the coordinator. The coordinator would then issue an epoch again. The partition would fence the
//! new producer, or take its batches for duplicates. The coordinator could also confirm a commit
//! without writing the marker to a partition that it has forgotten.
//!
//! So the ids that a shard has loaded are treated as follows:
//!
//! | Request | After a clean election | After one that may have lost records |
//! |---|---|---|
//! | The first InitProducerId | Keeps the producer id only if no partition is ahead | Gets a new producer id |
//! | The first EndTxn | Needs no check | Is fenced if a partition is ahead |
//!
//! Clean elections need the check because this state is kept only in memory: the loss may have
//! happened under an earlier coordinator. A crash that has lost nothing fences no producer.

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::TransactionShard;
use super::metadata::{ProducerIdAndEpoch, TransactionMetadata, TransactionState};

/// What is known about the producer id that a transactional id had when it was loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LoadedProducer {
    Unchecked,
    /// The producer may continue, but the next one gets a new producer id.
    Retiring,
    /// A partition is ahead of the coordinator, so the producer is fenced.
    Diverged,
    /// This producer id was replaced.
    Retired(i64),
}

/// The request that waits for a comparison with the partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckedRequest {
    InitProducerId,
    EndTxn,
}

/// A producer's state in one partition, according to its leader or its coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionProducer {
    pub partition: TopicPartition,
    pub producer: ProducerIdAndEpoch,
    pub is_in_transaction: bool,
}

impl TransactionShard {
    /// Declares that the election of this coordinator may have lost records. Call before loading.
    #[doc(hidden)]
    pub fn suspect_loss(&mut self) {
        self.may_have_lost_records = true;
    }

    /// Returns the producer id whose partitions must be compared before this request is handled.
    #[doc(hidden)]
    pub fn producer_to_check(
        &self,
        transactional_id: &str,
        request: CheckedRequest,
    ) -> Option<i64> {
        let is_unchecked = self.loaded.get(transactional_id) == Some(&LoadedProducer::Unchecked);
        let needs_check = match request {
            CheckedRequest::InitProducerId => !self.may_have_lost_records,
            CheckedRequest::EndTxn => self.may_have_lost_records,
        };
        if !is_unchecked || !needs_check {
            return None;
        }

        // The partitions of a prepared transaction are changing, and the request fails anyway.
        let metadata = self.transactions.get(transactional_id)?;
        (!metadata.state.is_prepared()).then_some(metadata.producer_id)
    }

    /// Compares an id's state with what the partitions' leaders know of its producer.
    /// `is_complete` is false if some partitions could not be asked.
    #[doc(hidden)]
    pub fn compare_with_partitions(
        &mut self,
        transactional_id: &str,
        found: &[PartitionProducer],
        is_complete: bool,
    ) {
        let Some(metadata) = self.transactions.get(transactional_id) else {
            return;
        };
        if self.loaded.get(transactional_id) != Some(&LoadedProducer::Unchecked) {
            return;
        }

        let is_ahead = |known: &&PartitionProducer| {
            known.producer.producer_epoch > metadata.producer_epoch
                || (known.is_in_transaction && !metadata.partitions.contains(&known.partition))
        };
        if let Some(ahead) = found.iter().find(is_ahead) {
            self.fence_diverged(transactional_id, &ahead.partition);
        } else if is_complete && !self.may_have_lost_records {
            self.loaded.remove(transactional_id);
        } else {
            self.loaded
                .insert(transactional_id.to_owned(), LoadedProducer::Retiring);
        }
    }

    /// Fences the producer of an id, because `partition` knows more of it than the coordinator.
    pub(super) fn fence_diverged(&mut self, transactional_id: &str, partition: &TopicPartition) {
        tracing::warn!(
            transactional_id,
            %partition,
            "the partition and the transaction log disagree, as after a power failure; the \
             producer is fenced, and gets a new producer id when it restarts"
        );
        self.loaded
            .insert(transactional_id.to_owned(), LoadedProducer::Diverged);
    }

    /// Rejects a producer whose id has diverged or was replaced.
    pub(super) fn check_not_retired(
        &self,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
    ) -> Result<(), ErrorCode> {
        match self.loaded.get(transactional_id) {
            Some(LoadedProducer::Diverged) => Err(ErrorCode::ProducerFenced),
            Some(&LoadedProducer::Retired(id)) if id == producer.producer_id => {
                Err(ErrorCode::ProducerFenced)
            }
            _ => Ok(()),
        }
    }

    /// Returns whether InitProducerId must replace this id's producer id.
    pub(super) fn needs_new_producer_id(&self, transactional_id: &str) -> bool {
        match self.loaded.get(transactional_id) {
            Some(LoadedProducer::Retiring | LoadedProducer::Diverged) => true,
            Some(LoadedProducer::Unchecked) => self.may_have_lost_records,
            Some(LoadedProducer::Retired(_)) | None => false,
        }
    }

    /// Returns whether `expected` repeats the InitProducerId that has replaced its producer id.
    pub(super) fn is_retry_of_replacement(
        &self,
        transactional_id: &str,
        metadata: &TransactionMetadata,
        expected: ProducerIdAndEpoch,
    ) -> bool {
        self.loaded.get(transactional_id) == Some(&LoadedProducer::Retired(expected.producer_id))
            && metadata.state == TransactionState::Empty
            && metadata.last_producer_epoch == expected.producer_epoch
    }

    /// Updates what is known about a loaded id, before its state changes to `next`.
    pub(super) fn track_producer_id(
        &mut self,
        transactional_id: &str,
        next: Option<&TransactionMetadata>,
    ) {
        let Some(loaded) = self.loaded.get_mut(transactional_id) else {
            return;
        };
        let current = self.transactions.get(transactional_id);

        match current.zip(next) {
            Some((current, next)) if current.producer_id == next.producer_id => {}
            Some((current, next)) if next.state == TransactionState::Empty => {
                *loaded = LoadedProducer::Retired(current.producer_id);
            }
            // The id has expired, or a transaction has used up the epochs.
            _ => {
                self.loaded.remove(transactional_id);
            }
        }
    }

    /// Returns the partitions of these producers' open and prepared transactions, and the leader
    /// epoch in which this shard runs.
    #[doc(hidden)]
    pub fn tracked_partitions(
        &self,
        is_wanted: impl Fn(i64) -> bool,
    ) -> (Vec<PartitionProducer>, i32) {
        let mut tracked = Vec::new();
        for metadata in self.transactions.values() {
            if !is_wanted(metadata.producer_id) {
                continue;
            }
            for partition in &metadata.partitions {
                tracked.push(PartitionProducer {
                    partition: partition.clone(),
                    producer: metadata.producer(),
                    is_in_transaction: true,
                });
            }
        }
        (tracked, self.leader_epoch)
    }
}
