//! Classifies errors as fatal, or as recoverable by restarting from the last commit.

use std::fmt::Display;

use ottla_client_core::{ClientError, ConsumerError, ErrorCode, TopicPartition, TransactionError};
use ottla_wire::common::escape::line;

use crate::error::StreamsError;

/// Classifies a client error as `Unavailable` (recoverable) or `Cluster` (fatal).
pub(super) fn client_error(what: impl Display, error: &ClientError) -> StreamsError {
    let message = format!("{what}: {}", line(&error.to_string()));
    if is_transient(error) {
        StreamsError::Unavailable(message)
    } else {
        StreamsError::Cluster(message)
    }
}

/// Converts a consumer error. An invalid position is recovered by a restart.
pub(super) fn from_consumer_error(error: ConsumerError) -> StreamsError {
    match error {
        ConsumerError::Client(error) => {
            client_error("cannot read the input topics or changelogs", &error)
        }
        ConsumerError::Corrupt {
            partition,
            offset,
            error,
        } => unreadable_batch_error(&partition, offset, &error),
        ConsumerError::OffsetOutOfRange { partition, offset } => {
            StreamsError::Unavailable(format!("{partition} has no offset {offset}"))
        }
        ConsumerError::NoOffsetForPartition(partitions) => {
            let topic = partitions.first().map_or("", |partition| &partition.topic);
            StreamsError::Unavailable(format!("the topic {topic} was deleted and created again"))
        }
        error => StreamsError::Unavailable(error.to_string()),
    }
}

pub(super) fn unreadable_batch_error(
    partition: &TopicPartition,
    offset: i64,
    error: &dyn Display,
) -> StreamsError {
    StreamsError::Cluster(format!(
        "the batch at offset {offset} of {partition} cannot be read: {error}"
    ))
}

fn is_transient(error: &ClientError) -> bool {
    match error {
        ClientError::Transaction(
            TransactionError::Abortable(cause) | TransactionError::Fatal(cause),
        ) => is_transient(cause),
        ClientError::Transaction(_) | ClientError::TimedOut { .. } | ClientError::Closed(_) => true,
        // The member or its producer was fenced, or its transaction has timed out.
        ClientError::Api(refusal) if FENCING_ERRORS.contains(&refusal.code) => true,
        error => error.recovery().is_retriable(),
    }
}

const FENCING_ERRORS: [ErrorCode; 14] = [
    ErrorCode::FencedMemberEpoch,
    ErrorCode::GroupIdNotFound,
    ErrorCode::IllegalGeneration,
    ErrorCode::InvalidProducerEpoch,
    ErrorCode::InvalidProducerIdMapping,
    ErrorCode::InvalidTxnState,
    ErrorCode::OutOfOrderSequenceNumber,
    ErrorCode::ProducerFenced,
    ErrorCode::RebalanceInProgress,
    ErrorCode::StaleMemberEpoch,
    ErrorCode::TransactionAbortable,
    ErrorCode::UnknownMemberId,
    ErrorCode::UnknownProducerId,
    ErrorCode::UnknownServerError,
];
