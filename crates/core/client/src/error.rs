//! Client errors: configuration, connection, request and broker errors.

use std::fmt;
use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::config::ConfigError;
use super::conn::{AuthenticationError, ConnectFailures, Disconnect, RequestError};

/// Why a call failed. Cheap to clone, because a failed request fails all of its items.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The required broker, or the whole cluster, is unreachable.
    #[error(transparent)]
    Connect(#[from] ConnectFailures),
    /// The request was not sent, or its response did not arrive or could not be read.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// A broker responded with an error.
    #[error(transparent)]
    Api(#[from] ApiError),
    /// The call timed out. `last` is the most recent retriable error.
    #[error(
        "{call} did not finish within {} ms{}",
        timeout.as_millis(),
        DisplayCause(last.as_deref())
    )]
    TimedOut {
        call: &'static str,
        timeout: Duration,
        last: Option<Box<ClientError>>,
    },
    /// A transaction cannot continue, or the call is not allowed in its current state.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// The client was closed during the call.
    #[error("the {0} was closed")]
    Closed(&'static str),
}

struct DisplayCause<'a>(Option<&'a ClientError>);

impl fmt::Display for DisplayCause<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.map_or(Ok(()), |cause| write!(f, ": {cause}"))
    }
}

impl ClientError {
    /// Returns the broker's error code if a broker refused the request.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Api(error) => Some(error.code),
            ClientError::TimedOut {
                last: Some(last), ..
            } => last.code(),
            ClientError::Transaction(error) => error.code(),
            _ => None,
        }
    }

    /// Returns whether a broker refused the request with this error.
    pub fn is(&self, code: ErrorCode) -> bool {
        self.code() == Some(code)
    }

    /// Returns the reason if a TLS handshake or a login has failed.
    pub fn authentication(&self) -> Option<&AuthenticationError> {
        match self {
            ClientError::Connect(failures) => failures.authentication(),
            ClientError::Request(RequestError::Disconnected {
                reason: Disconnect::Authentication(error),
                ..
            }) => Some(error),
            _ => None,
        }
    }

    /// Returns whether the error concerns a whole transaction.
    pub fn is_of_transaction(&self) -> bool {
        matches!(self, ClientError::Transaction(_))
    }

    /// Returns whether a record was rejected only because others in its batch are invalid.
    pub fn is_caused_by_other_records(&self) -> bool {
        match self {
            ClientError::Api(error) => error.is_caused_by_other_records,
            ClientError::TimedOut {
                last: Some(cause), ..
            }
            | ClientError::Transaction(
                TransactionError::Abortable(cause) | TransactionError::Fatal(cause),
            ) => cause.is_caused_by_other_records(),
            _ => false,
        }
    }

    /// Returns whether the broker is too old for the request.
    pub fn is_unsupported_version(&self) -> bool {
        matches!(
            self,
            ClientError::Request(
                RequestError::UnsupportedVersion { .. } | RequestError::Encode { .. }
            )
        ) || self.is(ErrorCode::UnsupportedVersion)
    }
}

impl From<ErrorCode> for ClientError {
    fn from(code: ErrorCode) -> ClientError {
        ClientError::Api(ApiError::new(code, None))
    }
}

/// A transactional producer's error. The variant determines how the caller can recover.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// A newer producer has the same transactional id, so this one can only be closed.
    #[error(
        "Producer with transactionalId '{transactional_id}' and {} has been fenced by another \
         producer with the same transactionalId",
        DisplayProducerId(*producer)
    )]
    Fenced {
        transactional_id: String,
        producer: Option<(i64, i16)>,
    },
    /// The transaction can only be aborted; after that the next one may begin.
    #[error("the transaction must be aborted: {0}")]
    Abortable(Box<ClientError>),
    /// The producer can only be closed.
    #[error("the producer cannot continue: {0}")]
    Fatal(Box<ClientError>),
    /// A record was not sent because its transaction was aborted first.
    #[error("Failing batch since transaction was aborted")]
    Aborted,
    /// The call is not allowed in the producer's current state. It has changed nothing.
    #[error("{0}")]
    InvalidState(String),
}

impl TransactionError {
    /// Returns the broker's error code, if the error came from a broker.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            TransactionError::Fenced { .. } => Some(ErrorCode::ProducerFenced),
            TransactionError::Abortable(error) | TransactionError::Fatal(error) => error.code(),
            TransactionError::Aborted | TransactionError::InvalidState(_) => None,
        }
    }
}

struct DisplayProducerId(Option<(i64, i16)>);

impl fmt::Display for DisplayProducerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, epoch) = self.0.unwrap_or((-1, -1));
        write!(f, "ProducerIdAndEpoch(producerId={id}, epoch={epoch})")
    }
}

/// An error returned by a broker.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.message())]
pub struct ApiError {
    pub code: ErrorCode,
    /// The broker's own message, if it sent one.
    pub message: Option<String>,
    is_caused_by_other_records: bool,
}

impl ApiError {
    pub fn new(code: ErrorCode, message: Option<String>) -> ApiError {
        ApiError {
            code,
            message: message.filter(|message| !message.is_empty()),
            is_caused_by_other_records: false,
        }
    }

    /// Returns the error for a valid record in a rejected batch. Its code is that of the invalid
    /// records, as in Java.
    pub(crate) fn batch_has_invalid_record() -> ApiError {
        let message = "The record was not appended, because others in its batch are invalid";
        ApiError {
            is_caused_by_other_records: true,
            ..ApiError::new(ErrorCode::InvalidRecord, Some(message.to_owned()))
        }
    }

    /// Returns the error for a fetch that got CORRUPT_MESSAGE, whose own text names no place. A
    /// share consumer does not know the offset.
    pub fn damaged_batch(partition: &TopicPartition, offset: Option<i64>) -> ApiError {
        let at = offset.map_or(String::new(), |offset| format!(" at offset {offset}"));
        let message = format!(
            "topic '{}' has a corrupt batch in partition {}{at}; the broker's log has the details",
            partition.topic, partition.partition
        );
        ApiError::new(ErrorCode::CorruptMessage, Some(message))
    }

    /// Returns the broker's message, or Kafka's standard message for the code.
    pub fn message(&self) -> &str {
        self.message
            .as_deref()
            .unwrap_or_else(|| self.code.message())
    }

    /// Returns `Ok` if the code means success, otherwise the error.
    pub fn check(code: i16, message: Option<String>) -> Result<(), ClientError> {
        match ErrorCode::from_code(code) {
            ErrorCode::None => Ok(()),
            code => Err(ApiError::new(code, message).into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_valid_record_of_a_rejected_batch_is_recognized_in_a_transaction_too() {
        let rejected = |message: &str| -> ClientError {
            ApiError::new(ErrorCode::InvalidRecord, Some(message.to_owned())).into()
        };
        let in_transaction =
            |error| ClientError::from(TransactionError::Abortable(Box::new(error)));

        let valid = ClientError::from(ApiError::batch_has_invalid_record());
        assert!(valid.is_caused_by_other_records());
        assert!(in_transaction(valid).is_caused_by_other_records());

        let invalid = rejected("Compacted topic cannot accept message without key");
        assert!(!invalid.is_caused_by_other_records());
        assert!(!in_transaction(invalid).is_caused_by_other_records());
    }
}
