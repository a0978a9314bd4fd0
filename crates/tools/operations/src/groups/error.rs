//! Why an operation on groups fails. The messages name no flag or command: an interface adds its
//! own next step, and the tools can reword each case as Kafka's tools do.

use ottla_client_core::{ApiError, ClientError};
use ottla_wire::common::errors::Failure;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::kind::Kind;

#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    /// A request failed.
    #[error("{0}")]
    Request(#[from] ClientError),
    /// A request to describe groups or their lag failed.
    #[error("{0}")]
    Describe(#[source] ClientError),
    #[error("{0}")]
    ShareOffsets(#[source] ClientError),
    #[error("cannot find the offset of {0}")]
    LogOffset(Box<TopicPartition>, #[source] ClientError),

    /// A request failed for one group, for a reason without a variant of its own.
    #[error("group '{group}': {error}")]
    Group {
        group: String,
        error: Box<ClientError>,
    },
    #[error("group '{group}' does not exist")]
    NoSuchGroup {
        group: String,
        kind: Kind,
        /// The most similar name of a group of that kind.
        closest: Option<String>,
        error: Box<ClientError>,
    },
    #[error("group '{group}' is a {} group", kind.noun())]
    OtherKind { group: String, kind: Kind },
    #[error("group '{group}' is not empty")]
    NotEmpty {
        group: String,
        members: usize,
        error: Box<ClientError>,
    },
    #[error("no group matches the patterns")]
    NoMatch,

    /// A topic that was named without partitions cannot be described.
    #[error("{0}")]
    Topic(TopicError),
    /// The topic of a named partition cannot be described.
    #[error("{0}")]
    TopicOfPartition(TopicError),
    /// `count` is the number of partitions in the topic of `first`.
    #[error("topic '{}' has no partition {}", first.topic, first.partition)]
    NoSuchPartitions {
        first: TopicPartition,
        count: usize,
        all: Vec<TopicPartition>,
    },

    #[error("group '{0}' has no offsets, so its topics are unknown")]
    NoTopics(String),
    #[error("several topics of group '{group}' have that partition: {}", topics.join(", "))]
    SeveralTopics { group: String, topics: Vec<String> },
    #[error("the reset names no partitions")]
    NoScope,
    #[error("the reset names no position")]
    NoDestination,
    #[error("Cannot shift offset for partition {0} since there is no current committed offset")]
    NothingToShift(TopicPartition),
    #[error("Expected a valid current offset for topic partition: {0}")]
    InvalidOffset(TopicPartition),
    /// A streams group does not read these partitions.
    #[error("group '{group}' has no offsets for {}", names(partitions, ", "))]
    NotRead {
        group: String,
        partitions: Vec<TopicPartition>,
    },
    #[error("the file has an offset for {0}, which is not selected")]
    OutsideScope(TopicPartition),
    #[error("{0}")]
    Leaderless(#[source] ClientError),

    /// An error that has the same words in every interface.
    #[error(transparent)]
    Other(#[from] anyhow::Error),
}

/// Why a topic cannot be described.
#[derive(Debug)]
pub struct TopicError {
    pub topic: String,
    /// The most similar name, if the topic does not exist.
    pub closest: Option<String>,
    pub error: Box<ClientError>,
}

impl std::fmt::Display for TopicError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let topic = &self.topic;
        match self.error.code() {
            Some(ErrorCode::InvalidTopicException) => {
                write!(f, "{topic:?} cannot be the name of a topic")
            }
            Some(ErrorCode::UnknownTopicOrPartition) => write!(f, "topic '{topic}' does not exist"),
            _ => write!(f, "{}", self.error),
        }
    }
}

impl From<Failure> for GroupError {
    fn from(failure: Failure) -> GroupError {
        GroupError::Other(failure.into())
    }
}

impl GroupError {
    /// Returns the message with the next step, if one holds in every interface.
    pub fn failure(&self) -> Failure {
        let did_you_mean = |name: &String| format!("did you mean '{name}'?");
        let advice = match self {
            GroupError::NoSuchGroup { closest, .. } => closest.as_ref().map(did_you_mean),
            GroupError::NotEmpty { members, .. } => Some(stop_members_hint(*members)),
            GroupError::Topic(topic) | GroupError::TopicOfPartition(topic) => {
                if topic.error.is(ErrorCode::InvalidTopicException) {
                    Some("names consist of letters, digits, '.', '_' and '-'".to_owned())
                } else {
                    topic.closest.as_ref().map(did_you_mean)
                }
            }
            GroupError::NoSuchPartitions { count: 1, .. } => {
                Some("it has only partition 0".to_owned())
            }
            GroupError::NoSuchPartitions { count, .. } => {
                Some(format!("it has 0 to {}", count.saturating_sub(1)))
            }
            _ => None,
        };

        Failure {
            advice,
            ..Failure::new(self.to_string())
        }
    }

    /// Converts the error for an interface that has no words of its own for it.
    pub fn into_general(self) -> anyhow::Error {
        match self {
            GroupError::Other(error) => error,
            GroupError::Topic(topic) | GroupError::TopicOfPartition(topic)
                if !topic.is_about_name() =>
            {
                (*topic.error).into()
            }
            error if std::error::Error::source(&error).is_some() => error.into(),
            error => error.failure().into(),
        }
    }
}

impl TopicError {
    /// Returns whether the name is wrong, as opposed to a request that failed.
    pub fn is_about_name(&self) -> bool {
        self.error.is(ErrorCode::InvalidTopicException)
            || self.error.is(ErrorCode::UnknownTopicOrPartition)
    }
}

fn names(partitions: &[TopicPartition], separator: &str) -> String {
    let names: Vec<String> = partitions.iter().map(ToString::to_string).collect();
    names.join(separator)
}

/// Returns the error with which Kafka's tools reject these partitions.
pub fn partitions_error(
    code: ErrorCode,
    partitions: &[TopicPartition],
    problem: &str,
) -> ClientError {
    let text = format!("The partitions \"{}\" {problem}", names(partitions, ","));
    ApiError::new(code, Some(text)).into()
}

/// Returns advice for a group whose offsets cannot be changed while it has members.
pub fn stop_members_hint(members: usize) -> String {
    match members {
        0 => "stop its members first".to_owned(),
        1 => "stop its member first".to_owned(),
        _ => format!("stop its {members} members first"),
    }
}
