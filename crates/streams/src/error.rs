//! Application errors, and the stages at which a record can fail.

use std::fmt;

use ottla_wire::common::escape;

/// The error of a closure or a format. `?` turns any error, and any text, into one.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why an application, a task or a query of a store stopped.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StreamsError {
    /// The topology cannot run as it is written.
    #[error("invalid topology: {0}")]
    Topology(String),
    /// A property is unknown, or has a wrong value.
    #[error("{0}")]
    Config(String),
    /// A record failed, and its handler did not skip it.
    #[error("cannot {stage} the record at offset {offset} of {topic}-{partition}: {}", escape::line(message))]
    #[non_exhaustive]
    Record {
        /// Where it failed.
        stage: Stage,
        /// The source topic, or for a timer's output the topic that rejected it.
        topic: String,
        /// The task's partition.
        partition: i32,
        /// Its offset, or -1 if it has none.
        offset: i64,
        /// Why it failed.
        message: String,
    },
    /// A store cannot be read or written, or is full.
    #[error("{0}")]
    State(String),
    /// A dependency is unreachable. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The cluster rejects the application, or its topics are incompatible. Not retriable.
    #[error("{0}")]
    Cluster(String),
}

/// Wraps the error of a closure or a format when the record is not at fault, as when a registry is
/// down. No handler sees such an error, so the record is never skipped.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unavailable(BoxError);

impl Unavailable {
    /// Marks an error as transient.
    pub fn new(cause: impl Into<BoxError>) -> Unavailable {
        Unavailable(cause.into())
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
