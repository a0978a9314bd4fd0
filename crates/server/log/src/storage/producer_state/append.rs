//! Checks batches and markers against the state of their producer, before they are written.
//!
//! Source: `ProducerAppendInfo`.

use ottla_wire::common::topic_partition::TopicPartition;

use super::{BatchKind, BatchMetadata, CompletedTxn, EndTxnMarker, ProducerBatch, ProducerEntry};
use crate::storage::errors::AppendError;
use crate::storage::log::AppendOrigin;
use crate::storage::verification::Verification;

/// The changes that one append makes to one producer. They have been checked but not applied.
#[derive(Debug)]
pub(in crate::storage) struct ProducerAppend {
    pub(super) producer_id: i64,
    /// The epoch before this append.
    pub(super) known_epoch: i16,
    pub(super) known_last_sequence: i32,
    pub(super) known_has_batches: bool,
    pub(super) updated: ProducerEntry,
    /// The first offsets of the transactions that this append begins.
    pub(super) started: Vec<i64>,
    /// The transaction.version for checking markers; 0 is the most permissive one.
    pub(super) transaction_version: i16,
    pub(super) verification: Option<Verification>,
}

impl ProducerAppend {
    /// Sets the transaction.version for marker checks and the verification for sequence checks.
    pub(in crate::storage) fn with_txn_rules(
        mut self,
        transaction_version: i16,
        verification: Option<Verification>,
    ) -> ProducerAppend {
        self.transaction_version = transaction_version;
        self.verification = verification;
        self
    }

    /// Validates the next batch and accumulates its state changes.
    pub(in crate::storage) fn append(
        &mut self,
        batch: &ProducerBatch,
        origin: AppendOrigin,
        topic_partition: &TopicPartition,
    ) -> Result<Option<CompletedTxn>, AppendError> {
        match batch.kind {
            BatchKind::Data => self
                .append_data(batch, origin, topic_partition)
                .map(|()| None),
            BatchKind::Control(Some(marker)) => {
                self.append_marker(batch, marker, origin, topic_partition)
            }
            // Compaction has removed the whole transaction and its marker.
            BatchKind::Control(None) => Ok(None),
        }
    }

    fn append_data(
        &mut self,
        batch: &ProducerBatch,
        origin: AppendOrigin,
        tp: &TopicPartition,
    ) -> Result<(), AppendError> {
        self.check_epoch(batch, origin, tp)?;
        if origin == AppendOrigin::Client {
            self.check_sequence(batch, tp)?;
        }

        if self.updated.current_txn_first_offset.is_some() && !batch.is_transactional {
            return Err(AppendError::InvalidTxnState(format!(
                "Expected transactional write from producer {} at offset {} in partition {tp}",
                self.producer_id, batch.base_offset
            )));
        }

        self.updated.set_epoch(batch.producer_epoch);
        self.updated.add_batch(BatchMetadata {
            last_sequence: batch.last_sequence,
            last_offset: batch.last_offset,
            offset_delta: (batch.last_offset - batch.base_offset) as i32,
            timestamp: batch.max_timestamp,
            leader_epoch: batch.leader_epoch,
        });
        self.updated.last_timestamp = batch.max_timestamp;

        if self.updated.current_txn_first_offset.is_none() && batch.is_transactional {
            self.updated.current_txn_first_offset = Some(batch.base_offset);
            self.started.push(batch.base_offset);
        }

        Ok(())
    }

    fn append_marker(
        &mut self,
        batch: &ProducerBatch,
        marker: EndTxnMarker,
        origin: AppendOrigin,
        tp: &TopicPartition,
    ) -> Result<Option<CompletedTxn>, AppendError> {
        self.check_marker_epoch(batch, origin, tp)?;
        if self.updated.coordinator_epoch > marker.coordinator_epoch
            && origin != AppendOrigin::Replication
        {
            return Err(AppendError::TransactionCoordinatorFenced(format!(
                "Invalid coordinator epoch for producerId {} at offset {} in partition {tp}: {} \
                 (zombie), {} (current)",
                self.producer_id,
                batch.base_offset,
                marker.coordinator_epoch,
                self.updated.coordinator_epoch
            )));
        }

        // A marker without data does not change the last stable offset and gets no entry in the
        // transaction index.
        let completed = self
            .updated
            .current_txn_first_offset
            .map(|first_offset| CompletedTxn {
                producer_id: self.producer_id,
                first_offset,
                last_offset: batch.base_offset,
                is_aborted: !marker.commit,
            });

        self.updated.set_epoch(batch.producer_epoch);
        self.updated.coordinator_epoch = marker.coordinator_epoch;
        self.updated.last_timestamp = marker.timestamp;
        self.updated.current_txn_first_offset = None;
        Ok(completed)
    }

    fn check_epoch(
        &self,
        batch: &ProducerBatch,
        origin: AppendOrigin,
        tp: &TopicPartition,
    ) -> Result<(), AppendError> {
        let current = self.updated.producer_epoch;
        if batch.producer_epoch >= current || origin == AppendOrigin::Replication {
            return Ok(());
        }
        Err(AppendError::InvalidProducerEpoch(format!(
            "Epoch of producer {} at offset {} in {tp} is {}, which is smaller than the last seen \
             epoch {current}",
            self.producer_id, batch.base_offset, batch.producer_epoch
        )))
    }

    /// Rejects late markers. Since transaction.version 2 the coordinator bumps the epoch before
    /// writing a marker, so a marker with the data's epoch is late and would end the next
    /// transaction. A retried marker is allowed: it has the current epoch and no open transaction.
    fn check_marker_epoch(
        &self,
        batch: &ProducerBatch,
        origin: AppendOrigin,
        tp: &TopicPartition,
    ) -> Result<(), AppendError> {
        let current = self.updated.producer_epoch;
        let is_open = self.updated.current_txn_first_offset.is_some();
        let is_late = self.transaction_version >= 2
            && batch.producer_epoch == current
            && is_open
            && current != i16::MAX;
        if is_late && origin != AppendOrigin::Replication {
            return Err(AppendError::InvalidProducerEpoch(format!(
                "Epoch of producer {} at offset {} in {tp} is {}, which is <= the last seen epoch \
                 {current} (TV{})",
                self.producer_id, batch.base_offset, batch.producer_epoch, self.transaction_version
            )));
        }
        self.check_epoch(batch, origin, tp)
    }

    /// Checks that a batch's first sequence number may follow the producer's last one.
    fn check_sequence(
        &self,
        batch: &ProducerBatch,
        tp: &TopicPartition,
    ) -> Result<(), AppendError> {
        let first_sequence = batch.base_sequence;
        let epoch = batch.producer_epoch;
        let current_epoch = self.updated.producer_epoch;

        if let Some(verification) = &self.verification {
            if verification.supports_epoch_bump && first_sequence != 0 && !self.known_has_batches {
                return Err(AppendError::OutOfOrderSequence(format!(
                    "Invalid sequence number for producer {} at offset {} in partition {tp}: \
                     {first_sequence} (incoming seq. number). Expected sequence 0 for transactions \
                     v2 idempotent producer with no existing state.",
                    self.producer_id, batch.base_offset
                )));
            }

            if first_sequence > verification.lowest_sequence {
                return Err(AppendError::OutOfOrderSequence(format!(
                    "Out of order sequence number for producer {} at offset {} in partition {tp}: \
                     {first_sequence} (incoming seq. number), {} (earliest seen sequence)",
                    self.producer_id, batch.base_offset, verification.lowest_sequence
                )));
            }
        }

        if epoch != current_epoch {
            if first_sequence != 0 && current_epoch != -1 {
                return Err(AppendError::OutOfOrderSequence(format!(
                    "Invalid sequence number for new epoch of producer {} at offset {} in \
                     partition {tp}: {epoch} (request epoch), {first_sequence} (seq. number), \
                     {current_epoch} (current producer epoch)",
                    self.producer_id, batch.base_offset
                )));
            }
            return Ok(());
        }

        let last_sequence = if !self.updated.batches.is_empty() {
            self.updated.last_sequence()
        } else if epoch == self.known_epoch {
            self.known_last_sequence
        } else {
            -1
        };
        let follows = i64::from(first_sequence) == i64::from(last_sequence) + 1
            || (first_sequence == 0 && last_sequence == i32::MAX);

        // If the epoch is unknown, because all records of the producer were deleted, the producer
        // may continue with any sequence number.
        if self.known_epoch == -1 || follows {
            return Ok(());
        }

        Err(AppendError::OutOfOrderSequence(format!(
            "Out of order sequence number for producer {} at offset {} in partition {tp}: \
             {first_sequence} (incoming seq. number), {last_sequence} (current end sequence \
             number)",
            self.producer_id, batch.base_offset
        )))
    }
}
