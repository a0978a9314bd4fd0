//! The crate's error type.

use ottla_wire::common::errors::truncate;
use ottla_wire::common::escape;

/// A serialization or registry error. The message is one line and contains no credentials.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SerdesError {
    /// A configuration property or argument is invalid.
    #[error("{0}")]
    Config(String),
    /// The registry did not respond, or the request was skipped after earlier failures.
    #[error("{0}")]
    Unavailable(String),
    /// A TLS error occurred, or the server is not a Schema Registry.
    #[error("{0}")]
    Protocol(String),
    /// The registry returned an error response.
    #[error("{message}")]
    #[non_exhaustive]
    Registry {
        /// The HTTP status.
        status: u16,
        /// The registry's error code, such as 40401 (unknown subject). Defaults to the HTTP status.
        error_code: i32,
        message: String,
    },
    /// A schema is invalid, too large, or in the wrong format.
    #[error("{0}")]
    Schema(String),
    /// A record has no schema id, or does not match its schema.
    #[error("{0}")]
    Record(String),
}

impl SerdesError {
    /// Names a tool's flag in the advice about a missing import.
    pub fn with_include_flag(self, flag: &str) -> SerdesError {
        match self {
            SerdesError::Schema(text) => {
                SerdesError::Schema(text.replace("as an include folder", &format!("with {flag}")))
            }
            other => other,
        }
    }

    /// Returns whether the error is transient. If so, consumers should retry the record, not skip
    /// it.
    pub fn is_retriable(&self) -> bool {
        matches!(
            self,
            SerdesError::Unavailable(_)
                | SerdesError::Registry {
                    status: 408 | 429 | 500 | 502..=504,
                    ..
                }
        )
    }

    /// Returns whether the registry has no such subject, version or schema.
    pub fn is_not_found(&self) -> bool {
        matches!(self, SerdesError::Registry { status: 404, .. })
    }

    /// Returns the registry's code for the error.
    pub fn error_code(&self) -> Option<i32> {
        match self {
            SerdesError::Registry { error_code, .. } => Some(*error_code),
            _ => None,
        }
    }

    /// Prefixes the message with context.
    pub(crate) fn about(mut self, topic: impl std::fmt::Display) -> SerdesError {
        let (SerdesError::Config(message)
        | SerdesError::Unavailable(message)
        | SerdesError::Protocol(message)
        | SerdesError::Registry { message, .. }
        | SerdesError::Schema(message)
        | SerdesError::Record(message)) = &mut self;
        *message = format!("{topic}: {message}");
        self
    }
}

pub(crate) type Result<T, E = SerdesError> = std::result::Result<T, E>;

/// A boxed future. Boxing compiles it once in this crate instead of in every calling crate.
pub type BoxedFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;

pub(crate) fn invalid_schema(cause: impl ToString) -> SerdesError {
    SerdesError::Schema(bounded(&cause.to_string()))
}

pub(crate) fn invalid_record(cause: impl ToString) -> SerdesError {
    SerdesError::Record(bounded(&cause.to_string()))
}

/// Truncates a message, which may quote untrusted text.
pub(crate) fn bounded(text: &str) -> String {
    escape::line(&truncate(text, 4_000)).into_owned()
}
