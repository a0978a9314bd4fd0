//! The error of a connector, converter or transform. Its kind tells the worker what to do next.

use std::fmt::{self, Display};

pub type Result<T, E = ConnectError> = std::result::Result<T, E>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A record cannot be converted, transformed or written, and retrying will not help.
    /// `errors.tolerance=all` skips the record, so do not use this kind for errors that affect
    /// every record, such as a wrong password or a missing table.
    Data,
    /// The external system is unavailable or busy. The worker retries a task's `poll` or `put`
    /// indefinitely, so return `Failed` to give up. Converters and transforms are retried until
    /// `errors.retry.timeout` expires.
    Retriable,
    /// The configuration is invalid.
    Config,
    /// The task cannot continue. It fails, and a new one starts from the stored offsets.
    Failed,
}

/// A Connect error. The message appears in logs, task status and REST responses, so it should state
/// the cause and the fix, and must not contain secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectError {
    kind: ErrorKind,
    message: String,
    is_permanent: bool,
    restarts_slowly: bool,
}

impl ConnectError {
    pub fn data(message: impl Display) -> ConnectError {
        ConnectError::new(ErrorKind::Data, &message)
    }

    pub fn retriable(message: impl Display) -> ConnectError {
        ConnectError::new(ErrorKind::Retriable, &message)
    }

    pub fn config(message: impl Display) -> ConnectError {
        ConnectError::new(ErrorKind::Config, &message)
    }

    pub fn failed(message: impl Display) -> ConnectError {
        ConnectError::new(ErrorKind::Failed, &message)
    }

    fn new(kind: ErrorKind, message: &dyn Display) -> ConnectError {
        ConnectError {
            kind,
            message: message.to_string(),
            is_permanent: false,
            restarts_slowly: false,
        }
    }

    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Marks an error that must not be repeated, such as a rejected password that the service locks
    /// after a few attempts. The task is restarted automatically only when a secret changes.
    pub fn permanent(self) -> ConnectError {
        ConnectError {
            is_permanent: true,
            ..self
        }
    }

    pub fn is_permanent(&self) -> bool {
        self.is_permanent
    }

    /// Marks an error that is likely to last, such as a refused login. The task is restarted after
    /// 30 seconds and then ever less often, or as soon as a secret changes.
    pub fn with_slow_restart(self) -> ConnectError {
        ConnectError {
            restarts_slowly: true,
            ..self
        }
    }

    pub fn restarts_slowly(&self) -> bool {
        self.restarts_slowly
    }

    /// Prefixes the message with the operation that failed.
    pub fn context(self, doing: impl Display) -> ConnectError {
        ConnectError {
            message: format!("{doing}: {}", self.message),
            ..self
        }
    }

    /// Returns the Java exception class, for the task status and dead-letter record headers.
    pub fn class(&self) -> &'static str {
        match self.kind {
            ErrorKind::Data => "org.apache.kafka.connect.errors.DataException",
            ErrorKind::Retriable => "org.apache.kafka.connect.errors.RetriableException",
            ErrorKind::Config => "org.apache.kafka.common.config.ConfigException",
            ErrorKind::Failed => "org.apache.kafka.connect.errors.ConnectException",
        }
    }
}

impl Display for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ConnectError {}
