//! The errors of a consumer's calls.

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::BatchError;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::config::ConfigError;
use crate::error::ClientError;

/// Why a consumer's call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConsumerError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("Undefined offset with no reset policy for partitions: [{}]", DisplayPartitions(.0))]
    NoOffsetForPartition(Vec<TopicPartition>),
    #[error(
        "Fetch position {offset} is out of range for partition {partition}, and auto.offset.reset \
         is none"
    )]
    OffsetOutOfRange {
        partition: TopicPartition,
        offset: i64,
    },
    /// The log was truncated below the position, and there is no reset policy.
    #[error(
        "the log of {partition} was truncated below the position {offset}{}",
        DisplayEndOffset(*.end_offset)
    )]
    LogTruncation {
        partition: TopicPartition,
        offset: i64,
        end_offset: Option<i64>,
    },
    #[error(
        "the record at offset {offset} of {partition} cannot be read: {error}. If needed, please \
         seek past the record to continue consumption."
    )]
    Corrupt {
        partition: TopicPartition,
        offset: i64,
        error: BatchError,
    },
    #[error("{0} is not assigned to this consumer")]
    NotAssigned(TopicPartition),
    #[error(
        "the record of {0} is not from this consumer, or its topic was replaced; pass the original \
         record, or use store_offset"
    )]
    UnknownRecord(TopicPartition),
    #[error(
        "To use the group management or offset commit APIs, you must provide a valid group.id in \
         the consumer configuration."
    )]
    NoGroup,
    /// The group has assigned this consumer's partitions to other members.
    #[error(
        "Offset commit cannot be completed since the consumer is not part of an active group for \
         auto partition assignment; it is likely that the consumer was kicked out of the group."
    )]
    CommitFailed,
    #[error("not a valid regular expression: {0}")]
    Pattern(String),
    #[error("Operation not supported when using CLASSIC group protocol")]
    ClassicProtocol,
}

impl ConsumerError {
    /// Returns the broker's error code, if the error came from a broker.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ConsumerError::Client(error) => error.code(),
            _ => None,
        }
    }
}

impl From<ConfigError> for ConsumerError {
    fn from(error: ConfigError) -> ConsumerError {
        ConsumerError::Client(error.into())
    }
}

struct DisplayPartitions<'a>(&'a [TopicPartition]);

impl std::fmt::Display for DisplayPartitions<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (number, partition) in self.0.iter().enumerate() {
            write!(f, "{}{partition}", if number == 0 { "" } else { ", " })?;
        }
        Ok(())
    }
}

struct DisplayEndOffset(Option<i64>);

impl std::fmt::Display for DisplayEndOffset {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.map_or(Ok(()), |end| write!(f, ", to {end}"))
    }
}
