//! Record batches of magic 2 (KIP-98): a view on their bytes to store and serve them, records to
//! read them, and a builder to write them.
//!
//! - [`Batches`] iterates over concatenated batches. Each is a [`BatchView`] with its parsed
//!   [`BatchHeader`], its CRC and its records.
//! - There are five ways to read records, cheapest first: [`BatchView::survey`] (a summary of all
//!   records, enough for a leader's validation), [`BatchView::summaries`] (the size, offset and
//!   timestamp of each), [`BatchView::visit_records`] (borrowed, with one buffer for all),
//!   [`BatchView::records_shared`] (owned, as slices of the `Bytes` that hold the batch) and
//!   [`BatchView::records`] (owned).
//! - [`BatchViewMut`] stamps offsets, epochs and timestamps in place.
//! - [`OldMessage`] is a message of the formats before batches, for readers of old logs.
//! - [`BatchBuilder`] writes batches. [`ControlRecord`] is a record of a control batch.
//!
//! Sources: Kafka's `DefaultRecordBatch`, `DefaultRecord`, `MemoryRecordsBuilder`,
//! `ByteBufferLogInputStream`, `ControlRecordType`.
//!
//! Invariant: malformed input never causes a panic, or an allocation based on a declared length or
//! count. [`DecompressionLimits`] bounds the decompressed size.

use crate::protocol::error_code::ErrorCode;

mod builder;
mod control;
mod header;
pub mod old_message;
mod record;
mod survey;
mod view;

pub use builder::{BatchBuilder, CompressionRatio, empty_batch, record_size};
pub use control::{ControlRecord, ControlRecordType};
pub use header::{
    BATCH_OVERHEAD, BatchHeader, BatchViewMut, HEADER_SIZE_UP_TO_MAGIC, LOG_OVERHEAD,
    NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, NO_TIMESTAMP,
    TimestampType, decrement_sequence, increment_sequence,
};
pub use old_message::{OldMessage, OldMessages};
pub use record::{HeaderRefs, Record, RecordHeader, RecordRef, RecordSummary};
pub use survey::Survey;
pub use view::{BatchView, Batches, RecordIter, Summaries};

/// The limits for the content of a compressed batch. [`BatchError::TooLarge`] is returned as soon
/// as the stream exceeds them: a record's buffer grows only with the bytes that the decompressor
/// produces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecompressionLimits {
    /// The size of the largest record in bytes. It does not apply to records that are only
    /// summarised ([`BatchView::summaries`]).
    pub max_record_bytes: usize,
    /// The size of all records of one batch in bytes.
    pub max_batch_bytes: u64,
}

impl Default for DecompressionLimits {
    /// Defaults to 256 MiB per record and 1 GiB per batch: far above normal batches, and far below
    /// the output of a 1 MB zstd decompression bomb.
    fn default() -> Self {
        DecompressionLimits {
            max_record_bytes: 256 << 20,
            max_batch_bytes: 1 << 30,
        }
    }
}

/// An error from parsing or building a record batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The batch is incomplete: the normal tail of a fetch response, a torn write at the end of a
    /// log, or a short request (CORRUPT_MESSAGE).
    #[error(
        "the batch at position {position} needs {needed} bytes, but only {available} are there"
    )]
    Truncated {
        position: usize,
        needed: usize,
        available: usize,
    },
    /// The length field is invalid: CORRUPT_MESSAGE.
    #[error("the batch at position {position} declares an impossible length of {length}")]
    InvalidLength { position: usize, length: i32 },
    /// A message format from before Kafka 0.11, whose support KIP-896 and KIP-724 ended:
    /// UNSUPPORTED_FOR_MESSAGE_FORMAT, or INVALID_RECORD in Produce.
    #[error("the batch at position {position} has the old message format {magic}")]
    OldMagic { position: usize, magic: i8 },
    /// The magic byte is unknown: CORRUPT_MESSAGE.
    #[error("invalid magic {magic} in the batch at position {position}")]
    InvalidMagic { position: usize, magic: i8 },
    /// The checksum does not match: CORRUPT_MESSAGE.
    #[error("Record is corrupt (stored crc = {stored}, computed crc = {computed})")]
    CrcMismatch { stored: u32, computed: u32 },
    /// The codec id is unknown: UNSUPPORTED_COMPRESSION_TYPE.
    #[error("Unknown compression type id: {id}")]
    UnknownCompression { id: u8 },
    /// The header contradicts itself: INVALID_RECORD, with Kafka's text.
    #[error("{0}")]
    InvalidBatch(String),
    /// A record is malformed: INVALID_RECORD.
    #[error("record {index} of the batch is invalid: {reason}")]
    InvalidRecord { index: usize, reason: &'static str },
    /// The compressed stream is broken: CORRUPT_MESSAGE.
    #[error("failed to decompress record {index} of the batch: {reason}")]
    Decompression { index: usize, reason: String },
    /// The batch exceeds the [`DecompressionLimits`]: MESSAGE_TOO_LARGE.
    #[error("the batch expands beyond the limit of {limit} bytes")]
    TooLarge { limit: u64 },
    /// A builder cannot write this record or this header.
    #[error("{0}")]
    Unwritable(&'static str),
}

impl BatchError {
    /// Returns the error code for a broker's response. Produce uses INVALID_RECORD for
    /// [`BatchError::OldMagic`].
    pub fn error_code(&self) -> ErrorCode {
        match self {
            BatchError::Truncated { .. }
            | BatchError::InvalidLength { .. }
            | BatchError::InvalidMagic { .. }
            | BatchError::CrcMismatch { .. }
            | BatchError::Decompression { .. } => ErrorCode::CorruptMessage,
            BatchError::OldMagic { .. } => ErrorCode::UnsupportedForMessageFormat,
            BatchError::UnknownCompression { .. } => ErrorCode::UnsupportedCompressionType,
            BatchError::InvalidBatch(_) | BatchError::InvalidRecord { .. } => {
                ErrorCode::InvalidRecord
            }
            BatchError::TooLarge { .. } => ErrorCode::MessageTooLarge,
            BatchError::Unwritable(_) => ErrorCode::UnknownServerError,
        }
    }

    /// Returns the same error for a batch that starts `offset` bytes later.
    pub(crate) fn at(self, offset: usize) -> BatchError {
        match self {
            BatchError::Truncated {
                position,
                needed,
                available,
            } => BatchError::Truncated {
                position: position + offset,
                needed,
                available,
            },
            BatchError::InvalidLength { position, length } => BatchError::InvalidLength {
                position: position + offset,
                length,
            },
            BatchError::OldMagic { position, magic } => BatchError::OldMagic {
                position: position + offset,
                magic,
            },
            BatchError::InvalidMagic { position, magic } => BatchError::InvalidMagic {
                position: position + offset,
                magic,
            },
            other => other,
        }
    }
}

impl From<BatchError> for ErrorCode {
    fn from(error: BatchError) -> ErrorCode {
        error.error_code()
    }
}

#[cfg(test)]
mod tests;
