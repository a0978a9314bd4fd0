//! Application errors, and the stages at which a record can fail.

use std::fmt;

use ottla_wire::common::escape;

/// The error type of closures and formats. `?` converts any error or string to it.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// An error from an application, a task or a store query.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StreamsError {
    /// The topology is invalid.
    #[error("invalid topology: {0}")]
    Topology(String),
    /// A property is unknown, or has a wrong value.
    #[error("{0}")]
    Config(String),
    /// A record failed, and its handler did not skip it.
    #[error(
        "cannot {stage} the record at offset {offset} of {topic}-{partition}: {}",
        escape::line(message)
    )]
    #[non_exhaustive]
    Record {
        /// The stage at which the record failed.
        stage: Stage,
        /// The source topic, or for a timer's output the topic that rejected it.
        topic: String,
        /// The task's partition.
        partition: i32,
        /// The record's offset, or -1 if it has none.
        offset: i64,
        /// The error message.
        message: String,
    },
    /// A store cannot be read or written, or is full. No error handler can skip this.
    #[error("{0}")]
    State(String),
    /// A dependency is unreachable. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The cluster rejects the application, or its topics are incompatible. Not retriable.
    #[error("{0}")]
    Cluster(String),
}

/// Marks a closure or format error as not caused by the record, such as a registry outage. It
/// bypasses the error handlers, so the record is never skipped.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub struct Unavailable {
    cause: BoxError,
    is_transient: bool,
}

impl Unavailable {
    /// Marks an error as transient.
    pub fn new(cause: impl Into<BoxError>) -> Unavailable {
        Unavailable {
            cause: cause.into(),
            is_transient: true,
        }
    }

    /// Marks an error as not retriable, so that it stops the application at once.
    pub fn permanent(cause: impl Into<BoxError>) -> Unavailable {
        Unavailable {
            cause: cause.into(),
            is_transient: false,
        }
    }

    pub(crate) fn to_streams_error(&self) -> StreamsError {
        if self.is_transient {
            StreamsError::Unavailable(self.to_string())
        } else {
            StreamsError::Cluster(self.to_string())
        }
    }
}

/// Where a record failed. Each stage has its own handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stage {
    /// The record's bytes or its timestamp cannot be read.
    Deserialization,
    /// A closure returned an error or panicked.
    Processing,
    /// A result cannot be serialized, or its topic rejects it or does not exist.
    Production,
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Stage::Deserialization => "read",
            Stage::Processing => "process",
            Stage::Production => "write the result of",
        })
    }
}
