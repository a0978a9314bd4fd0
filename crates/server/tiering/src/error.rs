//! The error of tiering operations. It displays as a message for the operator.

use ottla_log::storage::errors::{ReadError, StorageError};
use ottla_tiered_storage::RemoteError;
use ottla_tiered_storage::backup::BackupError;
use ottla_wire::protocol::batch::BatchError;
use ottla_wire::protocol::error_code::ErrorCode;

/// Why an operation has failed. It is `Clone` because concurrent callers share one ownership check.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TieringError {
    /// A remote segment or another object is missing, damaged or unavailable.
    #[error(transparent)]
    Remote(#[from] RemoteError),
    /// A request for the bucket itself has failed.
    #[error(transparent)]
    Bucket(#[from] ottla_object_storage::Error),
    /// The local log cannot be read or changed.
    #[error(transparent)]
    Disk(#[from] StorageError),
    /// A batch of an internal topic, or a transaction marker, cannot be read or built.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The local replica refuses the operation, as after a change of the leader.
    #[error("{}", .0.message())]
    Replica(ErrorCode),
    /// Another error, with a message that adds context or advice to it.
    #[error("{message}")]
    Explained {
        message: String,
        cause: Box<TieringError>,
    },
    #[error("{0}")]
    Other(String),
}

impl TieringError {
    /// Replaces the message, and keeps this error as the cause.
    pub(crate) fn explained(self, message: String) -> TieringError {
        let cause = Box::new(self);
        TieringError::Explained { message, cause }
    }
}

impl From<BackupError> for TieringError {
    fn from(error: BackupError) -> TieringError {
        match error {
            BackupError::Remote(error) => TieringError::Remote(error),
            BackupError::Failed(message) => TieringError::Other(message),
        }
    }
}

impl From<ReadError> for TieringError {
    fn from(error: ReadError) -> TieringError {
        match error {
            ReadError::Storage(error) => TieringError::Disk(error),
            ReadError::OffsetOutOfRange { .. } => TieringError::Other(error.to_string()),
        }
    }
}

impl From<ErrorCode> for TieringError {
    fn from(code: ErrorCode) -> TieringError {
        TieringError::Replica(code)
    }
}

impl From<String> for TieringError {
    fn from(message: String) -> TieringError {
        TieringError::Other(message)
    }
}

impl From<&str> for TieringError {
    fn from(message: &str) -> TieringError {
        TieringError::Other(message.to_owned())
    }
}

/// For replication and backups, which only report the message.
impl From<TieringError> for String {
    fn from(error: TieringError) -> String {
        error.to_string()
    }
}
