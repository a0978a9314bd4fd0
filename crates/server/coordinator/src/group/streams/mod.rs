//! Streams groups (KIP-1071): Kafka Streams applications whose coordinator knows their topology,
//! requests their internal topics and assigns their tasks. Sources: `coordinator.group.streams` and
//! the streams parts of `GroupMetadataManager`.
//!
//! A heartbeat passes through [`topology`] (the application's structure), [`internal_topics`] (its
//! topics and its number of tasks), [`assignor`] (the target assignment of a group epoch) and
//! [`reconcile`] (one member's next step towards it).
//!
//! As in Kafka 4.4, topology updates, source topic regexes and warm-up tasks are not supported.
//!
//! Invariant: only replay changes the durable state of a group. The configured topology, the
//! endpoints' epoch, the metadata deadline, task offsets, the topology's description and a
//! requested shutdown are soft state, which a new coordinator determines again.

pub mod assignor;
pub(crate) mod describe;
mod endpoints;
mod group;
mod heartbeat;
mod identity;
pub mod internal_topics;
pub mod member;
pub mod reconcile;
pub(super) mod records;
mod replay;
pub(crate) mod settings;
mod task_offsets;
pub mod tasks;
pub mod topology;
mod topology_description;

#[cfg(test)]
mod sim;
#[cfg(test)]
mod tests;

pub(in crate::group) use group::PROTOCOL_TYPE;
pub use group::{StreamsGroup, StreamsGroupState};
pub use heartbeat::{StreamsHeartbeatAnswer, validate_streams_group_heartbeat};
pub use internal_topics::StatusCode;

use ottla_wire::protocol::error_code::ErrorCode;

/// The error code and message for a rejected streams group request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {}", code.name(), message.as_deref().unwrap_or(code.message()))]
pub struct StreamsError {
    pub code: ErrorCode,
    /// The error message, or `None` where Kafka sends only the error code.
    pub message: Option<String>,
}

impl StreamsError {
    fn new(code: ErrorCode, message: &str) -> StreamsError {
        StreamsError {
            code,
            message: Some(message.to_owned()),
        }
    }

    fn invalid_topology(message: &str) -> StreamsError {
        StreamsError::new(ErrorCode::StreamsInvalidTopology, message)
    }

    fn fenced(message: &str) -> StreamsError {
        StreamsError::new(ErrorCode::FencedMemberEpoch, message)
    }

    /// Logs `reason` and returns UNKNOWN_SERVER_ERROR, for cases without a specific Kafka error.
    fn unknown(reason: &str) -> StreamsError {
        tracing::debug!(reason, "refusing an invalid request of a streams group");
        StreamsError {
            code: ErrorCode::UnknownServerError,
            message: None,
        }
    }
}
