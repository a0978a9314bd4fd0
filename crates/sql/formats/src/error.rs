//! Serialization errors, classified by whether to skip, retry or stop.

use std::fmt::Display;

use ottla_sql_language::SqlType;
use ottla_wire::common::errors::truncate;

/// The maximum length of an error message, which may quote a record.
const MAX_MESSAGE_LEN: usize = 1_000;

/// The cause of an error, which decides whether the record may be skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorCause {
    /// The record does not fit the format or the columns. Only such a record may be skipped.
    Record,
    /// The registry did not respond. Retry the record later.
    RegistryDown,
    /// The registry rejects the request, or the schema is unusable or does not fit the columns.
    /// Later records would fail too, so the query stops without skipping.
    Setup,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RecordError {
    pub fault: ErrorCause,
    pub message: String,
    /// Set if the record is valid for its registered schema, but a column cannot hold its value.
    pub mismatch: Option<Box<SchemaMismatch>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaMismatch {
    /// The id of the record's schema.
    pub schema_id: i32,
    /// A type with which the value can be read: a struct of all columns, or the unwrapped column.
    pub wider_type: Option<SqlType>,
}

impl RecordError {
    pub fn is_skippable(&self) -> bool {
        self.fault == ErrorCause::Record
    }

    #[cold]
    pub fn bad_record(message: impl Display) -> RecordError {
        let message = truncate(&message.to_string(), MAX_MESSAGE_LEN).into_owned();
        RecordError {
            fault: ErrorCause::Record,
            message,
            mismatch: None,
        }
    }

    #[cold]
    pub fn bad_setup(message: impl Display) -> RecordError {
        RecordError {
            fault: ErrorCause::Setup,
            message: message.to_string(),
            mismatch: None,
        }
    }

    #[cold]
    pub(crate) fn schema_mismatch(message: impl Display, mismatch: SchemaMismatch) -> RecordError {
        RecordError {
            mismatch: Some(Box::new(mismatch)),
            ..RecordError::bad_setup(message)
        }
    }

    /// Prefixes the message with the operation that failed.
    #[cold]
    pub(crate) fn after(self, doing: impl Display) -> RecordError {
        RecordError {
            message: format!("{doing}{}", self.message),
            ..self
        }
    }
}

/// A failed registry request. A missing subject or id is not an error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegistryError {
    /// No response. Retriable.
    #[error("{0}")]
    Unavailable(String),
    /// The credentials, request or schema were rejected.
    #[error("{0}")]
    Refused(String),
}

impl From<RegistryError> for RecordError {
    fn from(error: RegistryError) -> RecordError {
        match error {
            RegistryError::Unavailable(message) => RecordError {
                fault: ErrorCause::RegistryDown,
                ..RecordError::bad_setup(message)
            },
            RegistryError::Refused(message) => RecordError::bad_setup(message),
        }
    }
}
