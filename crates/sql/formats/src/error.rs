//! Why a record could not be read or written, and what its reader should do about it.

use std::fmt::Display;

/// The characters of a record that a message may repeat.
const MAX_MESSAGE: usize = 1_000;

/// What is to blame. It decides whether a record may be skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The record does not fit the format or the columns. Only such a record may be skipped.
    Record,
    /// The registry gave no answer. The record is to be tried again later.
    RegistryDown,
    /// The registry refuses, or has a schema that cannot be used. This strikes every record alike, so
    /// the query must stop without skipping one.
    Setup,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RecordError {
    pub fault: Fault,
    pub message: String,
}

impl RecordError {
    pub fn is_skippable(&self) -> bool {
        self.fault == Fault::Record
    }

    #[cold]
    pub(crate) fn record(message: impl Display) -> RecordError {
        let mut message = message.to_string();
        if let Some((end, _)) = message.char_indices().nth(MAX_MESSAGE) {
            message.replace_range(end.., "…");
        }
        RecordError { fault: Fault::Record, message }
    }

    #[cold]
    pub(crate) fn setup(message: impl Display) -> RecordError {
        RecordError { fault: Fault::Setup, message: message.to_string() }
    }

    /// Puts what was being done before the message.
    #[cold]
    pub(crate) fn after(self, doing: impl Display) -> RecordError {
        RecordError { message: format!("{doing}{}", self.message), ..self }
    }
}

/// Why a registry did not do what it was asked. A subject or an id that it lacks is not an error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RegistryError {
    /// It gave no answer, and may give one later.
    #[error("{0}")]
    Unavailable(String),
    /// It refuses the login, the request or the schema.
    #[error("{0}")]
    Refused(String),
}

impl From<RegistryError> for RecordError {
    fn from(error: RegistryError) -> RecordError {
        match error {
            RegistryError::Unavailable(message) => RecordError { fault: Fault::RegistryDown, message },
            RegistryError::Refused(message) => RecordError { fault: Fault::Setup, message },
        }
    }
}
