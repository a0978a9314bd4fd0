//! The errors of log operations. The replication crate maps them to protocol error codes.

use std::path::PathBuf;
use std::sync::Arc;

/// A failed file operation: which file and why. The error has already taken the file's log
/// directory offline, unless the disk was full ([`StorageError::is_full`]), only some bytes of a
/// segment are damaged, or another program prevents the rename of a directory.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{path}: {reason}", path = path.display())]
pub struct StorageError {
    pub path: PathBuf,
    /// The I/O error. Not named `source`, because error chains would then print it twice.
    pub reason: Arc<std::io::Error>,
}

/// Why a log's directory keeps its name for now. Nothing has changed.
#[derive(Debug, thiserror::Error)]
#[error("{0}; close the program that uses this file")]
pub(super) struct DeniedRename(pub(super) Arc<std::io::Error>);

impl StorageError {
    pub fn new(path: impl Into<PathBuf>, reason: std::io::Error) -> StorageError {
        StorageError {
            path: path.into(),
            reason: Arc::new(reason),
        }
    }

    /// Returns whether the disk was full. Unlike other errors this one says nothing about the
    /// disk's health, and the write may be retried later. A failed sync never counts as full,
    /// because it leaves the file in an unknown state.
    pub fn is_full(&self) -> bool {
        matches!(
            self.reason.kind(),
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded
        )
    }

    /// Returns whether some bytes of a segment are corrupt or unreadable. The rest of the log and
    /// of its directory stays in use.
    pub fn is_damage(&self) -> bool {
        self.reason
            .get_ref()
            .is_some_and(|reason| reason.is::<CorruptionReason>())
    }

    pub(super) fn is_denied_rename(&self) -> bool {
        self.reason
            .get_ref()
            .is_some_and(|reason| reason.is::<DeniedRename>())
    }

    /// Returns whether a single bad block could have caused this read error. A failure of the whole
    /// disk is detected by writes instead.
    pub fn is_unreadable(&self) -> bool {
        self.bad_block().is_some() || ottla_sys::files::is_bad_block(&self.reason)
    }

    pub(super) fn from_bad_block(path: impl Into<PathBuf>, position: u64) -> StorageError {
        StorageError::new(path, std::io::Error::other(BadBlock(position)))
    }

    /// Returns the position of the block that could not be read, if it is known.
    pub(super) fn bad_block(&self) -> Option<u64> {
        self.reason
            .get_ref()?
            .downcast_ref::<BadBlock>()
            .map(|block| block.0)
    }

    /// Marks a read error as non-fatal corruption if a bad block may have caused it.
    pub(super) fn into_damage_if_unreadable(self) -> StorageError {
        if !self.is_unreadable() {
            return self;
        }
        StorageError::new(
            self.path,
            std::io::Error::new(
                std::io::ErrorKind::InvalidData,
                CorruptionReason(self.reason.to_string()),
            ),
        )
    }

    /// Converts any error into a fatal error, which takes the directory offline.
    pub(super) fn to_fatal(&self) -> StorageError {
        StorageError::new(&self.path, std::io::Error::other(self.reason.to_string()))
    }
}

/// Treats a full disk as success, for a write that can be skipped or repeated later.
pub(super) fn ignore_disk_full(written: Result<(), StorageError>) -> Result<(), StorageError> {
    written.or_else(|error| if error.is_full() { Ok(()) } else { Err(error) })
}

#[derive(Debug, thiserror::Error)]
#[error("I/O error: the disk cannot read the block at byte {0}")]
struct BadBlock(u64);

/// The inner error that makes [`StorageError::is_damage`] return true.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct CorruptionReason(pub(super) String);

/// An invalid record in a produce request. `batch_index` is its zero-based index in the partition's
/// data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordError {
    pub batch_index: i32,
    pub message: String,
}

/// Why an append was rejected. No records were written.
#[derive(Debug, Clone, thiserror::Error)]
pub enum AppendError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// CORRUPT_MESSAGE.
    #[error("{0}")]
    CorruptMessage(String),
    /// INVALID_RECORD, with the invalid records if they are known.
    #[error("{message}")]
    InvalidRecord {
        message: String,
        record_errors: Vec<RecordError>,
    },
    /// INVALID_TIMESTAMP, with the invalid records.
    #[error("{message}")]
    InvalidTimestamp {
        message: String,
        record_errors: Vec<RecordError>,
    },
    /// MESSAGE_TOO_LARGE: a batch exceeds `max.message.bytes`.
    #[error("{0}")]
    MessageTooLarge(String),
    /// RECORD_LIST_TOO_LARGE: the whole append exceeds `segment.bytes`.
    #[error("{0}")]
    RecordListTooLarge(String),
    /// UNSUPPORTED_FOR_MESSAGE_FORMAT.
    #[error("{0}")]
    UnsupportedForMessageFormat(String),
    /// UNSUPPORTED_COMPRESSION_TYPE.
    #[error("{0}")]
    UnsupportedCompressionType(String),
    /// OUT_OF_ORDER_SEQUENCE_NUMBER.
    #[error("{0}")]
    OutOfOrderSequence(String),
    /// INVALID_PRODUCER_EPOCH.
    #[error("{0}")]
    InvalidProducerEpoch(String),
    /// INVALID_TXN_STATE.
    #[error("{0}")]
    InvalidTxnState(String),
    /// TRANSACTION_COORDINATOR_FENCED.
    #[error("{0}")]
    TransactionCoordinatorFenced(String),
    /// A follower received batches that do not continue its log.
    #[error("{0}")]
    UnexpectedAppendOffset(String),
}

/// Why a read failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReadError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// OFFSET_OUT_OF_RANGE.
    #[error(
        "offset {offset} is outside the log, which holds {log_start_offset} up to {log_end_offset}"
    )]
    OffsetOutOfRange {
        offset: i64,
        log_start_offset: i64,
        log_end_offset: i64,
    },
}
