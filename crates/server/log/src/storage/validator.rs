//! Batch validation on the leader. Sources: `LogValidator`, `UnifiedLog.analyzeAndValidateRecords`.
//!
//! A client must send exactly one batch, of magic 2, with offsets from 0, a valid checksum and the
//! records that it claims, keys if the topic is compacted, and timestamps within bounds. Only its
//! header changes, unless the topic wants another codec; then the batch is rewritten.
//!
//! Compressed batches are validated record by record too. The caller may have decompressed and
//! scanned them already ([`BatchInspection`]); otherwise they are streamed. For trusted producers,
//! a header check may suffice ([`Validator::can_skip_decompression`]).
//!
//! Invariant: nothing here needs the log's lock. Offsets and epoch are stamped later
//! ([`StampedBatch::set_offset_and_epoch`]).
//! Invariant: the memory and time that a client's batch costs are bounded, whatever it decompresses
//! to.
//!
//! Differs: a batch that decompresses to more than [`Validator::limits`] is too large. Only the
//! first [`MAX_RECORD_ERRORS`] invalid records are named. Batches that this node writes itself
//! (coordinators, the Raft leader) are checked as a whole, not record by record. If the records'
//! offsets do not count up from 0, an uncompressed batch is renumbered, where Kafka stores it as it
//! is. A compressed one is refused with INVALID_RECORD, where Kafka says UNKNOWN_SERVER_ERROR.
//! A refusal for `max.decompressed.message.bytes` names the record, where Kafka sends only the
//! code.

use std::borrow::Cow;
use std::num::NonZeroU32;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{
    BATCH_OVERHEAD, BatchBuilder, BatchError, BatchHeader, BatchView, Batches, DecompressionLimits,
    NO_TIMESTAMP, Survey, TimestampType,
};
use ottla_wire::protocol::compression::Compression;

use super::config::LogConfig;
use super::errors::{AppendError, RecordError};
use super::inflate::BatchInspection;
use super::log::AppendOrigin;
use super::segment::StampedBatch;

/// The maximum number of record errors in a response. Compression allows 1000 records per byte.
pub const MAX_RECORD_ERRORS: usize = 10_000;
/// The decompressed size that is always allowed. It costs a few tenths of a second of CPU.
const INFLATED_BATCH_BYTES: u64 = 256 << 20;
/// The decompression limit as a multiple of `max.message.bytes`, used if that is higher.
const INFLATED_BATCH_RATIO: u64 = 64;

/// Batches ready to be stamped and appended.
pub(super) struct ValidatedBatches<'a> {
    pub(super) batches: Vec<StampedBatch<'a>>,
    /// -1 unless the topic's timestamp type is LogAppendTime.
    pub(super) log_append_time_ms: i64,
}

/// Validates the batches of one append on the leader.
pub(super) struct Validator<'a> {
    pub(super) topic_partition: &'a TopicPartition,
    pub(super) config: &'a LogConfig,
    pub(super) origin: AppendOrigin,
    pub(super) leader_epoch: i32,
    pub(super) now_ms: i64,
    /// The result of any earlier inspection of the batch's records.
    pub(super) content: BatchInspection,
    /// The limit for each record of a client's compressed batch, if the topic has one.
    pub(super) max_decompressed_message_bytes: Option<NonZeroU32>,
}

impl Validator<'_> {
    /// Checks `records` and prepares its batches. Ignores an incomplete batch at the end.
    pub(super) fn validate<'a>(
        &self,
        records: &'a [u8],
    ) -> Result<ValidatedBatches<'a>, AppendError> {
        let stamps_append_time = self.config.message_timestamp_type == TimestampType::LogAppendTime;

        let mut batches = Vec::new();
        for batch in Batches::new(records) {
            let batch = match batch {
                Ok(batch) => batch,
                Err(BatchError::Truncated { .. }) if !batches.is_empty() => break,
                Err(error) => return Err(self.to_append_error(error)),
            };
            if self.origin == AppendOrigin::Client && !batches.is_empty() {
                return Err(invalid_record(
                    "Compressed outer record has more than one batch".to_owned(),
                ));
            }
            batches.push(self.validate_batch(batch)?);
        }

        if batches.is_empty() {
            return Err(invalid_record(
                "Record batch has no batches at all".to_owned(),
            ));
        }
        Ok(ValidatedBatches {
            batches,
            log_append_time_ms: if stamps_append_time { self.now_ms } else { -1 },
        })
    }

    /// Checks a batch's header, checksum and records, and returns it as it will be stored.
    fn validate_batch<'a>(&self, batch: BatchView<'a>) -> Result<StampedBatch<'a>, AppendError> {
        let header = batch.header();
        let tp = self.topic_partition;
        let from_client = self.origin == AppendOrigin::Client;

        if self.origin == AppendOrigin::RaftLeader
            && header.partition_leader_epoch != self.leader_epoch
        {
            return Err(invalid_record(format!(
                "Append from Raft leader did not set the batch epoch correctly, expected {} but \
                 the batch has {}",
                self.leader_epoch, header.partition_leader_epoch
            )));
        }
        if from_client && header.base_offset != 0 {
            return Err(invalid_record(format!(
                "The baseOffset of the record batch in the append to {tp} should be 0, but it is \
                 {}",
                header.base_offset
            )));
        }

        let max_bytes = self.config.max_message_bytes.max(0) as usize;
        if self.origin != AppendOrigin::RaftLeader && header.size_bytes() > max_bytes {
            return Err(AppendError::MessageTooLarge(format!(
                "The record batch size in the append to {tp} is {} bytes which exceeds the maximum \
                 configured value of {max_bytes}).",
                header.size_bytes()
            )));
        }
        if batch.verify_crc().is_err() {
            return Err(AppendError::CorruptMessage(format!(
                "Record is corrupt (stored crc = {}) in topic partition {tp}.",
                header.crc
            )));
        }
        if from_client {
            header
                .check_from_client()
                .map_err(|error| invalid_record(format!("{error} in topic partition {tp}")))?;
        }

        let source = header
            .compression()
            .map_err(|error| self.to_append_error(error))?;
        let target = self.recompression(header, source);
        let must_read_records = from_client
            && !(self.content == BatchInspection::Trusted && self.can_skip_decompression(header));
        let records = if must_read_records {
            self.validate_records(&batch, source, target)?
        } else {
            RecordStats {
                max_timestamp: header.max_timestamp,
                offsets_are_dense: true,
            }
        };

        if target.is_some() || !records.offsets_are_dense {
            let (compression, level) = target.unwrap_or((source, None));
            return self.rebuild(&batch, compression, level);
        }

        // The records stay as they are. At most the timestamp fields of the header change.
        let mut stamped = StampedBatch::from_view(&batch);
        let (timestamp_type, max_timestamp) = match self.config.message_timestamp_type {
            TimestampType::LogAppendTime => (TimestampType::LogAppendTime, self.now_ms),
            TimestampType::CreateTime => (TimestampType::CreateTime, records.max_timestamp),
        };
        if header.timestamp_type() != timestamp_type || header.max_timestamp != max_timestamp {
            stamped.set_timestamps(with_timestamp_type(header, timestamp_type), max_timestamp);
        }
        Ok(stamped)
    }

    /// Returns the codec and level to recompress a batch with, or None to keep it.
    fn recompression(
        &self,
        header: &BatchHeader,
        source: Compression,
    ) -> Option<(Compression, Option<i32>)> {
        if header.is_control() && source == Compression::None {
            None
        } else {
            self.config.compression_type.recompress(source)
        }
    }

    /// Returns whether a trusted client's batch can be accepted without decompression.
    pub(super) fn can_skip_decompression(&self, header: &BatchHeader) -> bool {
        let Ok(source) = header.compression() else {
            return false;
        };
        source != Compression::None
            && self.max_decompressed_message_bytes.is_none()
            && self.recompression(header, source).is_none()
            && self.is_header_check_sufficient(header)
    }

    /// Returns whether the header alone implies valid records. The record count was already checked
    /// against the offset range.
    fn is_header_check_sufficient(&self, header: &BatchHeader) -> bool {
        let config = self.config;
        let timestamps_are_valid = match config.message_timestamp_type {
            TimestampType::LogAppendTime => true,
            TimestampType::CreateTime => {
                // The header shows only the first and the maximum timestamp, not the minimum.
                header.base_timestamp <= header.max_timestamp
                    && self.time_is_in_bounds(header.base_timestamp)
                    && self.time_is_in_bounds(header.max_timestamp)
            }
        };

        !config.cleanup_policy.compact
            && timestamps_are_valid
            && header.timestamp_type() == TimestampType::CreateTime
    }

    /// Returns whether a timestamp is absent or within `message.timestamp.*.max.ms` of now.
    fn time_is_in_bounds(&self, timestamp: i64) -> bool {
        timestamp == NO_TIMESTAMP || self.is_near_now(timestamp)
    }

    /// As [`Validator::time_is_in_bounds`], but treats [`NO_TIMESTAMP`] as an ordinary time.
    fn is_near_now(&self, timestamp: i64) -> bool {
        let age = self.now_ms.wrapping_sub(timestamp);
        age <= self.config.message_timestamp_before_max_ms
            && age.wrapping_neg() <= self.config.message_timestamp_after_max_ms
    }

    /// Returns how much a batch may decompress to. If it will be stored without compression,
    /// `max.message.bytes` limits its records too.
    fn limits(&self, target: Option<Compression>) -> DecompressionLimits {
        decompression_limits(self.config, target)
    }

    /// Checks the records' structure, keys and timestamps. `target` is the codec to recompress the
    /// batch with.
    fn validate_records(
        &self,
        batch: &BatchView<'_>,
        source: Compression,
        target: Option<(Compression, Option<i32>)>,
    ) -> Result<RecordStats, AppendError> {
        // Do not renumber compressed records, or a client could force expensive recompression.
        let keeps_offsets = source != Compression::None && target.is_none();
        let survey = match self.content {
            // The fast path's summary lacks the sizes of individual records.
            BatchInspection::Inflated { size_bytes, .. }
                if self
                    .max_decompressed_message_bytes
                    .is_some_and(|max| size_bytes > max.get() as usize) =>
            {
                None
            }
            BatchInspection::Inflated { survey, .. } => survey,
            BatchInspection::Unknown | BatchInspection::Trusted => batch.survey(),
        };

        // Fast path: the summary of the batch shows that every record is valid.
        if let Some(Survey {
            max_timestamp,
            offsets_are_dense,
            has_null_key,
            min_timestamp,
        }) = survey
            && (offsets_are_dense || !keeps_offsets)
            && !(has_null_key && self.config.cleanup_policy.compact)
            && self.times_are_in_bounds(min_timestamp, max_timestamp)
        {
            return Ok(RecordStats {
                max_timestamp: max_timestamp.max(NO_TIMESTAMP),
                offsets_are_dense,
            });
        }

        let limits = self.limits(target.map(|(codec, _)| codec));
        self.validate_each_record(batch, limits, keeps_offsets)
    }

    fn times_are_in_bounds(&self, min_timestamp: i64, max_timestamp: i64) -> bool {
        self.config.message_timestamp_type == TimestampType::LogAppendTime
            || (self.is_near_now(min_timestamp) && self.is_near_now(max_timestamp))
            || (min_timestamp == NO_TIMESTAMP && max_timestamp == NO_TIMESTAMP)
    }

    /// The slow path of [`Validator::validate_records`], which reports each invalid record.
    /// `keeps_offsets` means that the records will not be renumbered.
    fn validate_each_record(
        &self,
        batch: &BatchView<'_>,
        limits: DecompressionLimits,
        keeps_offsets: bool,
    ) -> Result<RecordStats, AppendError> {
        let header = batch.header();
        let config = self.config;
        let is_compacted = config.cleanup_policy.compact;
        let uses_create_time = config.message_timestamp_type == TimestampType::CreateTime;
        let is_compressed = header
            .compression()
            .is_ok_and(|codec| codec != Compression::None);
        let max_body_bytes = self
            .max_decompressed_message_bytes
            .filter(|_| is_compressed);

        let mut stats = RecordStats {
            max_timestamp: -1,
            offsets_are_dense: true,
        };
        let mut errors: Vec<RecordError> = Vec::new();
        let mut error_count: usize = 0;
        let mut has_invalid_timestamp = false;
        for (index, record) in (0..).zip(batch.summaries(limits)) {
            let record = record.map_err(|error| self.to_append_error(error))?;
            if let Some(max) = max_body_bytes {
                check_record_size(index, record.size_bytes, max)?;
            }

            let expected_offset = header.base_offset + i64::from(index);
            stats.offsets_are_dense &= record.offset == expected_offset;
            stats.max_timestamp = stats.max_timestamp.max(record.timestamp);

            let without_key = is_compacted && record.key_len.is_none();
            let out_of_range = uses_create_time && !self.time_is_in_bounds(record.timestamp);
            let wrong_type = (!uses_create_time || record.timestamp == -1)
                && header.timestamp_type() == TimestampType::LogAppendTime;
            let wrong_offset = keeps_offsets && record.offset != expected_offset;
            if !(without_key || out_of_range || wrong_type || wrong_offset) {
                continue;
            }

            has_invalid_timestamp |= !without_key && (out_of_range || wrong_type);
            error_count += 1;
            if errors.len() == MAX_RECORD_ERRORS {
                continue;
            }

            let message = if without_key {
                format!(
                    "Compacted topic cannot accept message without key in topic partition {}",
                    self.topic_partition
                )
            } else if out_of_range {
                format!(
                    "Timestamp {} of message with offset {} is out of range. The timestamp should \
                     be within [{}, {}]",
                    record.timestamp,
                    record.offset,
                    self.now_ms
                        .wrapping_sub(config.message_timestamp_before_max_ms),
                    self.now_ms
                        .wrapping_add(config.message_timestamp_after_max_ms)
                )
            } else if wrong_type {
                format!(
                    "Invalid timestamp type in message with offset {}. Producer should not set \
                     timestamp type to LogAppendTime.",
                    record.offset
                )
            } else {
                format!(
                    "Record {index} of a compressed batch has the offset {}, but it must be \
                     {expected_offset}",
                    record.offset
                )
            };
            errors.push(RecordError {
                batch_index: index,
                message,
            });
        }

        if errors.is_empty() {
            return Ok(stats);
        }
        if has_invalid_timestamp {
            let message =
                "One or more records have been rejected due to invalid timestamp".to_owned();
            return Err(AppendError::InvalidTimestamp {
                message,
                record_errors: errors,
            });
        }
        Err(invalid_records(error_count, errors))
    }

    /// Rewrites the batch with consecutive offsets, starting at its base offset.
    fn rebuild<'a>(
        &self,
        batch: &BatchView<'a>,
        compression: Compression,
        level: Option<i32>,
    ) -> Result<StampedBatch<'a>, AppendError> {
        let header = batch.header();
        let mut builder = BatchBuilder::new(compression)
            .compression_level(level)
            .base_offset(header.base_offset)
            .producer(
                header.producer_id,
                header.producer_epoch,
                header.base_sequence,
            )
            .transactional(header.is_transactional());
        if self.config.message_timestamp_type == TimestampType::LogAppendTime {
            builder = builder.log_append_time(self.now_ms);
        }

        let mut offset = header.base_offset;
        let copied = batch.visit_records(self.limits(Some(compression)), |mut record| {
            record.offset = offset;
            offset += 1;
            builder.append_record_ref(&record)
        });
        copied.map_err(|error| self.to_append_error(error))?;
        let bytes = builder
            .finish_vec()
            .map_err(|error| self.to_append_error(error))?;

        // The batch may have grown beyond the limit that it met when it arrived.
        let max_bytes = self.config.max_message_bytes.max(0) as usize;
        if self.origin != AppendOrigin::RaftLeader && bytes.len() > max_bytes {
            return Err(AppendError::MessageTooLarge(format!(
                "Message batch size is {} bytes in append to partition {} which exceeds the \
                 maximum configured size of {max_bytes}.",
                bytes.len(),
                self.topic_partition
            )));
        }

        let header = BatchHeader::parse(&bytes).map_err(|error| self.to_append_error(error))?;
        let header_bytes = bytes[..BATCH_OVERHEAD]
            .try_into()
            .expect("a parsed batch has a whole header");
        Ok(StampedBatch {
            header,
            header_bytes,
            payload: Cow::Owned(bytes[BATCH_OVERHEAD..].to_vec()),
        })
    }

    fn to_append_error(&self, error: BatchError) -> AppendError {
        let message = format!("{error} in topic partition {}", self.topic_partition);
        match error {
            BatchError::OldMagic { .. }
            | BatchError::InvalidBatch(_)
            | BatchError::InvalidRecord { .. }
            | BatchError::Unwritable(_) => invalid_record(message),
            BatchError::UnknownCompression { .. } => {
                AppendError::UnsupportedCompressionType(message)
            }
            BatchError::TooLarge { .. } => AppendError::MessageTooLarge(message),
            BatchError::Truncated { .. }
            | BatchError::InvalidLength { .. }
            | BatchError::InvalidMagic { .. }
            | BatchError::CrcMismatch { .. }
            | BatchError::Decompression { .. } => AppendError::CorruptMessage(message),
        }
    }
}

/// What validation learns about the records of a batch.
struct RecordStats {
    max_timestamp: i64,
    /// Offsets increase by one from record to record.
    offsets_are_dense: bool,
}

/// Refuses the batch if its record `index` exceeds `max.decompressed.message.bytes`.
fn check_record_size(index: i32, size_bytes: usize, max: NonZeroU32) -> Result<(), AppendError> {
    let size = record_body_size(size_bytes);
    if size <= max.get() as usize {
        return Ok(());
    }

    let error = RecordError {
        batch_index: index,
        message: format!(
            "Record {index} has {size} bytes after decompression, but \
             max.decompressed.message.bytes is {max}"
        ),
    };
    Err(invalid_records(1, vec![error]))
}

/// Returns the size of a record without its length field, which is a signed varint.
fn record_body_size(size_bytes: usize) -> usize {
    // A varint has 7 bits in each of its at most 5 bytes, and one of those bits is the sign.
    let field_bytes = (1..5)
        .find(|&bytes| size_bytes.saturating_sub(bytes) < 1 << (7 * bytes - 1))
        .unwrap_or(5);
    size_bytes.saturating_sub(field_bytes)
}

/// Returns the header's attributes with the timestamp type replaced.
fn with_timestamp_type(header: &BatchHeader, timestamp_type: TimestampType) -> i16 {
    const TIMESTAMP_TYPE_BIT: i16 = 1 << 3;
    match timestamp_type {
        TimestampType::CreateTime => header.attributes & !TIMESTAMP_TYPE_BIT,
        TimestampType::LogAppendTime => header.attributes | TIMESTAMP_TYPE_BIT,
    }
}

pub fn decompression_limits(
    config: &LogConfig,
    target: Option<Compression>,
) -> DecompressionLimits {
    let max_message_bytes = config.max_message_bytes.max(0) as u64;
    let max_batch_bytes = match target {
        Some(Compression::None) => max_message_bytes,
        _ => INFLATED_BATCH_BYTES.max(max_message_bytes.saturating_mul(INFLATED_BATCH_RATIO)),
    };

    let default = DecompressionLimits::default();
    let max_record_bytes = default
        .max_record_bytes
        .min(usize::try_from(max_batch_bytes).unwrap_or(usize::MAX));
    DecompressionLimits {
        max_record_bytes,
        max_batch_bytes,
    }
}

/// Returns Kafka's error for a batch with `count` invalid records. `errors` lists the first few.
pub fn invalid_records(count: usize, errors: Vec<RecordError>) -> AppendError {
    let show = |error: &RecordError| {
        format!(
            "RecordError(batchIndex={}, message='{}')",
            error.batch_index, error.message
        )
    };
    let shown: Vec<String> = errors.iter().take(3).map(show).collect();
    let message = format!(
        "One or more records have been rejected due to {count} record errors in total, and only \
         showing the first three errors at most: [{}]",
        shown.join(", ")
    );
    AppendError::InvalidRecord {
        message,
        record_errors: errors,
    }
}

fn invalid_record(message: String) -> AppendError {
    AppendError::InvalidRecord {
        message,
        record_errors: Vec::new(),
    }
}

/// Validates the CRCs and offset order of replicated batches. Ignores a trailing partial batch.
pub(super) fn check_replicated_batches<'a>(
    records: &'a [u8],
    topic_partition: &TopicPartition,
) -> Result<Vec<StampedBatch<'a>>, AppendError> {
    let mut batches: Vec<StampedBatch<'a>> = Vec::new();
    for batch in Batches::new(records) {
        let batch = match batch {
            Ok(batch) => batch,
            Err(BatchError::Truncated { .. }) => break,
            Err(error) => {
                return Err(AppendError::CorruptMessage(format!(
                    "{error} in topic partition {topic_partition}"
                )));
            }
        };

        batch.verify_crc().map_err(|error| {
            AppendError::CorruptMessage(format!("{error} in topic partition {topic_partition}"))
        })?;

        let header = batch.header();
        let is_ascending = batches
            .last()
            .is_none_or(|last| header.base_offset > last.header.last_offset());
        if !is_ascending || header.last_offset() < header.base_offset {
            return Err(AppendError::UnexpectedAppendOffset(format!(
                "Out of order offsets found in append to {topic_partition}: {} to {}",
                header.base_offset,
                header.last_offset()
            )));
        }
        batches.push(StampedBatch::from_view(&batch));
    }
    Ok(batches)
}

#[cfg(test)]
mod tests;
