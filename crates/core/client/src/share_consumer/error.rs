//! Why a share consumer's call fails.

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::BatchError;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::config::ConfigError;
use crate::error::ClientError;

/// Why a share consumer's call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareConsumerError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The records starting at `offset` are corrupt. The next poll rejects them, unless the caller
    /// acknowledges them first.
    #[error("the record at offset {offset} of {partition} cannot be read: {error}")]
    Corrupt {
        partition: TopicPartition,
        offset: i64,
        error: BatchError,
    },
    /// The call is not allowed in the consumer's current state, and had no effect.
    #[error("{0}")]
    InvalidState(&'static str),
}

impl ShareConsumerError {
    /// Returns the error code if a broker refused the request.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ShareConsumerError::Client(error) => error.code(),
            _ => None,
        }
    }
}

impl From<ConfigError> for ShareConsumerError {
    fn from(error: ConfigError) -> ShareConsumerError {
        ShareConsumerError::Client(error.into())
    }
}
