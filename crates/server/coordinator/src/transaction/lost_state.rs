//! Protects transactions from logs that have lost committed records, as after a power failure of
//! all replicas. Kafka has no equivalent.
//!
//! | May be lost | Risk | Defence |
//! |---|---|---|
//! | The end of this log | A commit forgets a partition, or an old epoch is valid again | Every id from before the loss is fenced |
//! | The end of a partition | A commit lacks records | A transaction that was open during an election asks its partitions' leaders, at once and before it commits |
//! | Either, unnoticed in a crash | An epoch is issued twice, and new batches pass for retries | A loaded id gets a new producer id when its producer restarts |
//!
//! A fenced id loses its open transaction and gets a new producer id in the log, so that later
//! coordinators reject its producer too.

use std::collections::BTreeSet;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::metadata::{ProducerIdAndEpoch, TransactionMetadata, TransactionState};
use super::{
    AfterCommit, Effects, EndTransaction, IDS_PER_SWEEP, SWEEP_BACKOFF_MS, TimerKey,
    TransactionShard,
};
use crate::timers::Now;

/// What is known about the producer id that a transactional id had when it was loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LoadedProducer {
    /// The producer may continue, but the next one gets a new producer id.
    Retiring,
    /// The producer may have lost records, and its id is about to be replaced.
    Fenced,
    /// This producer id was replaced.
    Retired(i64),
}

/// A transaction that may commit only if none of its partitions has lost records since it began.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LossCheck {
    pub transactional_id: String,
    producer: ProducerIdAndEpoch,
    start_timestamp_ms: i64,
    pub partitions: BTreeSet<TopicPartition>,
    pub age_ms: i64,
}

/// A partition of a producer's transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionProducer {
    pub partition: TopicPartition,
    pub producer: ProducerIdAndEpoch,
}

impl TransactionShard {
    /// Declares that the log may have lost records that followed those below `offset`. Call before
    /// loading.
    pub fn suspect_loss(&mut self, offset: i64) {
        self.loss_offset = offset;
    }

    /// Declares that this broker did not stop cleanly. Call before loading.
    pub fn note_crash(&mut self) {
        self.has_crashed = true;
    }

    /// Notes an id whose last record so far was loaded from `offset`.
    pub(super) fn note_loaded(&mut self, transactional_id: String, offset: i64) {
        if offset < self.loss_offset {
            self.loaded.insert(transactional_id, LoadedProducer::Fenced);
        } else if self.has_crashed {
            self.loaded
                .insert(transactional_id, LoadedProducer::Retiring);
        } else {
            self.loaded.remove(&transactional_id);
        }
    }

    /// Makes open transactions ask their partitions' leaders before they commit, if one of those
    /// partitions `is_suspect`.
    pub fn suspect_partitions(&mut self, is_suspect: impl Fn(&TopicPartition) -> bool) {
        for (id, metadata) in &self.transactions {
            if metadata.state == TransactionState::Ongoing
                && metadata.partitions.iter().any(&is_suspect)
            {
                self.unchecked.insert(id.clone());
            }
        }
    }

    /// Returns what must be asked of the partitions' leaders before `request` is handled.
    pub fn loss_check(&self, now: Now, request: &EndTransaction) -> Option<LossCheck> {
        let id = &request.transactional_id;
        if !request.commit || !self.unchecked.contains(id) {
            return None;
        }

        self.check_of(now, id)
            .filter(|check| check.producer == request.producer)
    }

    /// Returns what must be asked for each transaction that was open during an election.
    pub fn loss_checks(&self, now: Now) -> Vec<LossCheck> {
        let ids = self.unchecked.iter();
        ids.filter_map(|id| self.check_of(now, id)).collect()
    }

    fn check_of(&self, now: Now, transactional_id: &str) -> Option<LossCheck> {
        let metadata = self.transactions.get(transactional_id)?;
        let producer = metadata.producer();
        self.check_not_retired(transactional_id, producer).ok()?;

        (metadata.state == TransactionState::Ongoing).then(|| LossCheck {
            transactional_id: transactional_id.to_owned(),
            producer,
            start_timestamp_ms: metadata.start_timestamp_ms,
            partitions: metadata.partitions.clone(),
            age_ms: now.wall_ms.saturating_sub(metadata.start_timestamp_ms),
        })
    }

    /// Fences the producer of a checked transaction, unless that has ended meanwhile.
    pub fn fail_check(&mut self, now: Now, check: &LossCheck, partition: &TopicPartition) {
        let identity = |check: &LossCheck| (check.producer, check.start_timestamp_ms);
        let current = self.check_of(now, &check.transactional_id);
        if current.is_some_and(|current| identity(&current) == identity(check)) {
            self.fence_after_loss(now, &check.transactional_id, partition);
        }
    }

    /// Fences the producer of an id, because `partition` may lack its records or is ahead of it.
    pub fn fence_after_loss(
        &mut self,
        now: Now,
        transactional_id: &str,
        partition: &TopicPartition,
    ) {
        tracing::warn!(
            transactional_id,
            %partition,
            "records of the transaction may be lost, as after a power failure; its producer is \
             fenced, and must be restarted"
        );
        self.loaded
            .insert(transactional_id.to_owned(), LoadedProducer::Fenced);
        self.timers.schedule(now, TimerKey::RetireFenced, 0, ());
    }

    /// Returns the fenced ids that still have their producer id.
    pub fn fenced_ids(&self) -> impl Iterator<Item = &String> {
        let loaded = self.loaded.iter();
        loaded.filter_map(|(id, state)| (*state == LoadedProducer::Fenced).then_some(id))
    }

    /// Takes the next step for each fenced id: aborts its transaction, or replaces its producer id.
    pub(super) fn retire_fenced(&mut self, now: Now) -> Effects {
        if self.fenced_ids().next().is_none() {
            return Effects::default();
        }

        let mut records = Vec::new();
        let mut aborted = Vec::new();
        let states = self
            .fenced_ids()
            .filter_map(|id| self.transactions.get_key_value(id))
            .filter(|(_, metadata)| !metadata.state.is_prepared());
        for (id, metadata) in states.take(IDS_PER_SWEEP) {
            let is_open = metadata.state == TransactionState::Ongoing;
            let next = if is_open {
                self.fenced(metadata, now)
            } else {
                // The old timestamp lets an unused id expire when it would have.
                let updated_ms = metadata.last_update_timestamp_ms;
                self.next_producer(id, metadata, metadata.timeout_ms, None, updated_ms)
            };

            // The broker has no producer id left, and is fetching more.
            let Ok(next) = next else { break };
            records.push(self.record(id, Some(next)));
            aborted.extend(is_open.then(|| id.clone()));
        }

        let delay_ms = if records.is_empty() {
            SWEEP_BACKOFF_MS
        } else {
            SWEEP_BACKOFF_MS / 10
        };
        self.timers
            .schedule(now, TimerKey::RetireFenced, delay_ms, ());
        Effects {
            divisible: true,
            after_commit: (!aborted.is_empty()).then_some(AfterCommit::SendMarkers(aborted)),
            ..Effects::replaying(records)
        }
    }

    /// Rejects a producer whose id is fenced or was replaced.
    pub(super) fn check_not_retired(
        &self,
        transactional_id: &str,
        producer: ProducerIdAndEpoch,
    ) -> Result<(), ErrorCode> {
        match self.loaded.get(transactional_id) {
            Some(LoadedProducer::Fenced) => Err(ErrorCode::ProducerFenced),
            Some(&LoadedProducer::Retired(id)) if id == producer.producer_id => {
                Err(ErrorCode::ProducerFenced)
            }
            _ => Ok(()),
        }
    }

    /// Returns whether this id's next producer must get a new producer id.
    pub(super) fn needs_new_producer_id(&self, transactional_id: &str) -> bool {
        matches!(
            self.loaded.get(transactional_id),
            Some(LoadedProducer::Retiring | LoadedProducer::Fenced)
        )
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
                });
            }
        }
        (tracked, self.leader_epoch)
    }
}
