//! Why a remote segment cannot be written or read.

use std::path::PathBuf;

/// It is `Clone` because many readers can wait for one download.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteError {
    /// The store has answered that there is no such object.
    #[error("the object {object} does not exist")]
    Missing { object: String },
    #[error("the object {object} is damaged: {reason}")]
    Damaged { object: String, reason: String },
    /// The store gave no usable answer, so nothing is known about the object.
    #[error("{0}")]
    Unavailable(String),
    /// The encryption key is missing or wrong.
    #[error("{0}")]
    Key(String),
    #[error("{} is damaged at position {position}, so it is not uploaded: {reason}", path.display())]
    LocalDamage { path: PathBuf, position: u64, reason: String },
    /// The disk failed during an upload.
    #[error("{0}")]
    LocalRead(String),
    #[error("{0}")]
    Config(String),
}

/// For callers to whom a missing object means nothing special. The message names the object.
impl From<ottla_object_storage::Error> for RemoteError {
    fn from(error: ottla_object_storage::Error) -> RemoteError {
        RemoteError::Unavailable(error.to_string())
    }
}
