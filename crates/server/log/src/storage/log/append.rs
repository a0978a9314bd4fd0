//! Appends: validation, offsets, leader epochs, the producer state's checks, the write. Source:
//! `UnifiedLog.append`.
//!
//! Invariant: nothing is written unless every batch of the append is accepted.
//! Invariant: an append that fails because the disk is full changes nothing. The file ends where it
//! did, and the next append continues there.

use std::collections::BTreeMap;

use ottla_wire::protocol::batch::{BatchHeader, BatchView};

use super::flush_settings::requires_syncs;
use super::orphans::{ORPHAN_MARKER_VERSION, check_is_idle};
use super::{Log, OffsetMetadata, WriterState};
use crate::storage::config::LogConfig;
use crate::storage::dir_health::space::usable_space;
use crate::storage::errors::{AppendError, StorageError};
use crate::storage::fs::sync_rule::block_for_sync;
use crate::storage::inflate::BatchInspection;
use crate::storage::producer_state::{
    BatchKind, BatchMetadata, CompletedTxn, ProducerAppend, ProducerBatch, SameSequence,
};
use crate::storage::segment::{
    RollParams, Segment, StampedBatch, end_txn_marker_of, producer_batch,
};
use crate::storage::validator::{Validator, check_replicated_batches};
pub use crate::storage::verification::VerificationGuard;

/// The source of an append, which decides how much is checked. Source: `AppendOrigin`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A produce request; everything is checked.
    Client,
    /// A coordinator of this broker; sequence numbers are not checked, and control batches are
    /// allowed.
    Coordinator,
    /// A follower that copies its leader.
    Replication,
    /// The Raft leader, for the metadata log.
    RaftLeader,
}

/// The transaction parameters of an append.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppendTransaction {
    /// Reject records that begin a transaction, unless `guard` matches their verification.
    pub verify: bool,
    /// From [`Log::maybe_begin_verification`].
    pub guard: Option<VerificationGuard>,
    /// The transaction.version of a marker's transaction. From version 2 on the checks are
    /// stricter.
    pub version: i16,
}

/// The parameters of a leader append. Converting from an [`AppendOrigin`] gives an append without
/// a transaction, whose records are not yet inspected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderAppend {
    pub origin: AppendOrigin,
    pub transaction: AppendTransaction,
    pub inspection: BatchInspection,
    /// Whether the producer waits for the high watermark.
    pub is_awaited: bool,
}

impl From<AppendOrigin> for LeaderAppend {
    fn from(origin: AppendOrigin) -> LeaderAppend {
        LeaderAppend {
            origin,
            transaction: AppendTransaction::default(),
            inspection: BatchInspection::Unknown,
            is_awaited: true,
        }
    }
}

/// The result of an append.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppendInfo {
    /// Offset of the first record; for a duplicate, the offset it got the first time. -1 when
    /// nothing was appended.
    pub first_offset: i64,
    pub last_offset: i64,
    pub last_leader_epoch: i32,
    /// -1 unless the topic's timestamp type is LogAppendTime.
    pub log_append_time_ms: i64,
    pub log_start_offset: i64,
    pub max_timestamp: i64,
    pub record_count: i64,
    pub size_bytes: usize,
    /// The batch was already in the log, so nothing was written.
    pub duplicate: bool,
}

impl AppendInfo {
    fn with_duplicate_metadata(self, known: BatchMetadata) -> AppendInfo {
        AppendInfo {
            first_offset: known.first_offset(),
            last_offset: known.last_offset,
            log_append_time_ms: known.timestamp,
            duplicate: true,
            ..self
        }
    }
}

impl Log {
    fn validator<'a>(
        &'a self,
        config: &'a LogConfig,
        origin: AppendOrigin,
        leader_epoch: i32,
        content: BatchInspection,
    ) -> Validator<'a> {
        Validator {
            topic_partition: &self.topic_partition,
            config,
            origin,
            leader_epoch,
            now_ms: self.clock.now_ms(),
            content,
            max_decompressed_message_bytes: config
                .max_decompressed_message_bytes
                .filter(|_| origin == AppendOrigin::Client),
        }
    }

    /// Returns whether [`BatchInspection::Trusted`] saves decompressing a batch with this header.
    pub fn can_skip_decompression(&self, header: &BatchHeader) -> bool {
        let config = self.config();
        let validator = self.validator(&config, AppendOrigin::Client, -1, BatchInspection::Trusted);
        validator.can_skip_decompression(header)
    }

    /// Validates `records` (magic 2 batches), assigns offsets and `leader_epoch`, and appends.
    /// `records` itself does not change and is copied only if it must be rewritten (recompression).
    pub fn append_as_leader(
        &self,
        records: &[u8],
        leader_epoch: i32,
        append: impl Into<LeaderAppend>,
    ) -> Result<AppendInfo, AppendError> {
        let append = append.into();

        // Validation is the expensive step, so it runs before the writer lock is taken.
        let config = self.config();
        let validator = self.validator(&config, append.origin, leader_epoch, append.inspection);
        let mut validated = validator.validate(records)?;

        let mut writer = self.lock_writer_if_open()?;
        let mut next_offset = self.log_end_offset();
        for batch in &mut validated.batches {
            batch.set_offset_and_epoch(next_offset, leader_epoch);
            next_offset = batch.header.next_offset();
        }

        self.append(
            &mut writer,
            &config,
            &validated.batches,
            append,
            validated.log_append_time_ms,
        )
    }

    /// Begins to verify that the producer's transaction includes this partition. Returns the guard
    /// that the append must pass, or None if the transaction is already open here. `sequence` is
    /// the base sequence of the batch to be appended.
    pub fn maybe_begin_verification(
        &self,
        producer_id: i64,
        producer_epoch: i16,
        sequence: i32,
        supports_epoch_bump: bool,
    ) -> Result<Option<VerificationGuard>, AppendError> {
        let mut writer = self.lock_writer_if_open()?;
        check_epoch_is_current(&writer, producer_id, producer_epoch)?;

        if writer
            .producers
            .has_ongoing_transaction(producer_id, producer_epoch)
        {
            return Ok(None);
        }

        let now_ms = self.clock.now_ms();
        let guard = writer.producers.verifications.begin(
            producer_id,
            producer_epoch,
            sequence,
            supports_epoch_bump,
            now_ms,
        );
        Ok(Some(guard))
    }

    /// Appends batches that already carry their offsets and epochs.
    pub fn append_as_follower(&self, records: &[u8]) -> Result<AppendInfo, AppendError> {
        let batches = check_replicated_batches(records, &self.topic_partition)?;
        let mut writer = self.lock_writer_if_open()?;
        let log_end_offset = self.log_end_offset();

        let Some(first) = batches.first() else {
            return Ok(AppendInfo {
                first_offset: -1,
                last_offset: -1,
                log_append_time_ms: -1,
                max_timestamp: -1,
                ..AppendInfo::default()
            });
        };

        let base_offset = first.header.base_offset;
        let first_batch_last_offset = first.header.last_offset();
        let last_offset = batches
            .last()
            .map_or(first_batch_last_offset, |last| last.header.last_offset());
        if !Segment::can_hold_offset(base_offset, last_offset) {
            return Err(AppendError::UnexpectedAppendOffset(format!(
                "Unexpected offsets in append to {}. One segment cannot hold the offsets from \
                 {base_offset} to {last_offset}.",
                self.topic_partition
            )));
        }

        if base_offset < log_end_offset {
            let has_records = self.log_start_offset() < log_end_offset;
            if has_records || first_batch_last_offset < log_end_offset {
                return Err(AppendError::UnexpectedAppendOffset(format!(
                    "Unexpected offset in append to {}. First offset {base_offset} is less than \
                     the next offset {log_end_offset}. Log start offset = {}",
                    self.topic_partition,
                    self.log_start_offset()
                )));
            }

            // If the leader's log starts inside a batch, the leader serves the whole batch, so an
            // empty log begins with it.
            drop(writer);
            block_for_sync(|| self.truncate_fully_and_start_at(base_offset))?;
            writer = self.lock_writer_if_open()?;
        }

        self.append(
            &mut writer,
            &self.config(),
            &batches,
            AppendOrigin::Replication.into(),
            -1,
        )
    }

    /// Checks batches that have their offsets against the segment size, the producer state and the
    /// free disk space, and writes them. For a client's retry, it writes nothing and returns the
    /// offsets of the original batch.
    pub(super) fn append(
        &self,
        writer: &mut WriterState,
        config: &LogConfig,
        batches: &[StampedBatch<'_>],
        append: LeaderAppend,
        log_append_time_ms: i64,
    ) -> Result<AppendInfo, AppendError> {
        let LeaderAppend {
            origin,
            transaction,
            is_awaited,
            ..
        } = append;
        let size_bytes: usize = batches.iter().map(StampedBatch::size_bytes).sum();
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else {
            return Ok(AppendInfo::default());
        };

        let info = AppendInfo {
            first_offset: first.header.base_offset,
            last_offset: last.header.last_offset(),
            last_leader_epoch: last.header.partition_leader_epoch,
            log_append_time_ms,
            log_start_offset: self.log_start_offset(),
            max_timestamp: batches
                .iter()
                .map(|batch| batch.header.max_timestamp)
                .max()
                .unwrap_or(-1),
            record_count: batches
                .iter()
                .map(|batch| i64::from(batch.header.record_count))
                .sum(),
            size_bytes,
            duplicate: false,
        };

        // Differs: a Kafka follower stalls on oversized segments, which a restore can create.
        if size_bytes as u64 > config.segment_bytes.max(0) as u64
            && origin != AppendOrigin::Replication
        {
            return Err(AppendError::RecordListTooLarge(format!(
                "Message batch size is {size_bytes} bytes in append to partition {}, which exceeds \
                 the maximum configured segment size of {}.",
                self.topic_partition, config.segment_bytes
            )));
        }

        // Only collect the changes to the producer state here. `write` applies them.
        let mut updates: BTreeMap<i64, ProducerAppend> = BTreeMap::new();
        let mut completed_txns: Vec<CompletedTxn> = Vec::new();
        for batch in batches {
            let Some(producer_batch) = producer_batch(&batch.header, || end_txn_marker_of(batch))
            else {
                continue;
            };
            if origin == AppendOrigin::Client
                && let Some(known) = self.find_first_attempt(writer, batch, &producer_batch)
            {
                return Ok(info.with_duplicate_metadata(known));
            }

            let producer_id = producer_batch.producer_id;
            if transaction.version == ORPHAN_MARKER_VERSION {
                check_is_idle(writer, producer_id)?;
            }

            if producer_batch.is_transactional
                && matches!(origin, AppendOrigin::Client | AppendOrigin::Coordinator)
            {
                check_transaction(writer, &producer_batch, transaction)?;
            }

            let producers = &writer.producers;
            let update = updates.entry(producer_id).or_insert_with(|| {
                producers.prepare_update(producer_id).with_txn_rules(
                    transaction.version,
                    producers.verifications.get(producer_id),
                )
            });
            let completed = update.append(&producer_batch, origin, &self.topic_partition)?;
            completed_txns.extend(completed);
        }

        self.claim_disk_space(size_bytes as u64)?;
        if is_awaited {
            self.syncs.await_records_below(info.last_offset + 1);
        }
        let written = self.write(writer, config, batches, &info, updates, &completed_txns);
        self.fail_dir_unless_full(written)?;
        if self.dir_health.space.is_left() {
            self.dir_health.has_space();
        }
        Ok(info)
    }

    /// Returns the appended batch of which a client's `batch` is a retry.
    fn find_first_attempt(
        &self,
        writer: &WriterState,
        batch: &StampedBatch<'_>,
        producer_batch: &ProducerBatch,
    ) -> Option<BatchMetadata> {
        match writer.producers.find_same_sequence(producer_batch)? {
            SameSequence::Recent(known) => Some(known),
            // The timestamps may differ, because some clients take the time of each attempt.
            SameSequence::Restored(known) => self
                .read_uncompacted(known)
                .is_none_or(|(_, payload)| payload == *batch.payload)
                .then_some(known),
            SameSequence::Older(known) => {
                let (header, payload) = self.read_uncompacted(known)?;
                let has_same_time = header.base_timestamp == batch.header.base_timestamp;
                (has_same_time && payload == *batch.payload).then_some(known)
            }
        }
    }

    /// Returns the header and the records of a stored batch, unless they were changed or deleted.
    fn read_uncompacted(&self, known: BatchMetadata) -> Option<(BatchHeader, Vec<u8>)> {
        let bytes = self.read_verified(known.first_offset(), 1).ok()?;
        let stored = BatchView::parse(&bytes).ok()?;
        let header = *stored.header();
        let is_unchanged = header.base_offset == known.first_offset()
            && header.record_count > header.last_offset_delta
            && header.delete_horizon_ms().is_none();
        is_unchanged.then(|| (header, stored.payload().to_vec()))
    }

    /// Fails as a full disk does, unless the directory has room for an append of this size.
    fn claim_disk_space(&self, size_bytes: u64) -> Result<(), StorageError> {
        // A full disk is measured for every rejected batch, and has little preallocated space left.
        let measure_space = || match self.dir_health.is_full() {
            true => crate::storage::fs::space(&self.dir()).ok(),
            false => usable_space(&self.dir()),
        };
        let fits_on_disk = self.dir_health.space.claim(
            &self.topic_partition.topic,
            size_bytes,
            self.dir_health.is_full(),
            measure_space,
        );
        if fits_on_disk {
            return Ok(());
        }

        let error = StorageError::new(self.dir(), std::io::ErrorKind::StorageFull.into());
        self.fail_dir_unless_full(Err(error))
    }

    /// Writes accepted batches to the active segment, after rolling it if necessary. Then
    /// updates the producer state and the log end offset.
    pub(super) fn write(
        &self,
        writer: &mut WriterState,
        config: &LogConfig,
        batches: &[StampedBatch<'_>],
        info: &AppendInfo,
        updates: BTreeMap<i64, ProducerAppend>,
        completed_txns: &[CompletedTxn],
    ) -> Result<(), StorageError> {
        self.assign_epochs(batches)?;

        let mut segment = self.active();
        let roll = RollParams {
            max_segment_ms: config.max_segment_ms(),
            max_segment_bytes: config.segment_bytes.max(0) as u64,
            max_timestamp: info.max_timestamp,
            last_offset: info.last_offset,
            append_bytes: info.size_bytes as u64,
            now_ms: self.clock.now_ms(),
        };
        if segment.should_roll(&roll)? {
            self.roll_for_offsets(writer, config, info.first_offset, info.last_offset)?;
            segment = self.active();
        }

        let position = segment.append(batches, !self.records_count_when_flushed)?;
        segment.schedule_writeback(&self.dir_health);
        if segment.has_padding() {
            self.chores.mark_padded();
        }

        for update in updates.into_values() {
            writer.producers.update(update);
        }
        for batch in batches {
            let header = &batch.header;
            if header.is_transactional() {
                writer.producers.verifications.on_append(
                    header.producer_id,
                    header.producer_epoch,
                    header.is_control(),
                );
            }
        }
        for completed in completed_txns {
            let last_stable_offset = writer.producers.last_stable_offset_after(completed);
            segment.append_completed_txn(completed, last_stable_offset)?;
            self.note_aborts(&segment);
            writer.producers.complete_txn(completed);
        }

        // Advance the log end offset last. Otherwise a flush could move the recovery point past an
        // abort that is not in the transaction index yet.
        let next_offset = info.last_offset + 1;
        {
            let mut offsets = self.offsets();
            offsets.log_end = OffsetMetadata {
                offset: next_offset,
                segment_base_offset: segment.base_offset(),
                position: position + info.size_bytes as u64,
            };
        }
        writer.producers.set_map_end_offset(next_offset);
        self.update_first_unstable(writer)?;

        if requires_syncs(config) || self.syncs.replaces_replication() {
            self.apply_flush_settings(writer, config)?;
        }
        Ok(())
    }
}

/// Rejects a transactional batch outside an ongoing transaction if its producer is fenced, or if
/// it lacks the verification that `transaction` requires.
fn check_transaction(
    writer: &WriterState,
    batch: &ProducerBatch,
    transaction: AppendTransaction,
) -> Result<(), AppendError> {
    let producers = &writer.producers;
    if producers.has_ongoing_transaction(batch.producer_id, batch.producer_epoch) {
        return Ok(());
    }
    check_epoch_is_current(writer, batch.producer_id, batch.producer_epoch)?;

    let needs_guard = matches!(batch.kind, BatchKind::Data) && transaction.verify;
    if needs_guard
        && !producers
            .verifications
            .matches(batch.producer_id, transaction.guard)
    {
        return Err(AppendError::InvalidTxnState(
            "Record was not part of an ongoing transaction".to_owned(),
        ));
    }
    Ok(())
}

/// Rejects a producer that a newer epoch has fenced.
fn check_epoch_is_current(
    writer: &WriterState,
    producer_id: i64,
    producer_epoch: i16,
) -> Result<(), AppendError> {
    match writer.producers.producer_epoch(producer_id) {
        Some(known) if producer_epoch < known => Err(AppendError::InvalidProducerEpoch(format!(
            "Epoch of producer {producer_id} is {producer_epoch}, which is smaller than the last \
             seen epoch {known}"
        ))),
        _ => Ok(()),
    }
}
