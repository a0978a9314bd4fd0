//! Why a remote segment cannot be written or read.

use std::path::PathBuf;

/// A remote storage error. It is `Clone` because many readers can wait for one download.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    /// The store reported that the object does not exist.
    #[error("the object {object} does not exist")]
    Missing { object: String },
    #[error("the object {object} is damaged: {reason}")]
    Damaged { object: String, reason: String },
    /// The request failed, so it is unknown whether the object exists.
    #[error("{0}")]
    Unavailable(String),
    /// The encryption key is missing or wrong.
    #[error("{0}")]
    Key(String),
    #[error(
        "{} is damaged at position {position}, so it is not uploaded: {reason}",
        path.display()
    )]
    LocalDamage {
        path: PathBuf,
        position: u64,
        reason: String,
    },
    /// Reading the local segment failed during an upload.
    #[error("{0}")]
    LocalRead(String),
    #[error("{0}")]
    Config(String),
}

/// A generic conversion, for callers that do not handle missing objects specially.
impl From<ottla_object_storage::Error> for RemoteError {
    fn from(error: ottla_object_storage::Error) -> RemoteError {
        RemoteError::Unavailable(error.to_string())
    }
}
