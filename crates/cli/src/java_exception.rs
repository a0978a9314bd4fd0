//! Failed calls, together with the messages that Kafka's tools print for them. A message depends on
//! how many Java exceptions wrap the error.

use crate::client::ClientError;
use crate::client::admin::Results;
use crate::client::conn::AuthenticationError;
use crate::common::topic_partition::TopicPartition;
use crate::connect_error::{ConnectError, NO_ADMIN_CLIENT, is_unresolvable};
use crate::exit::one_line;

/// A failed call.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct KafkaFailure {
    /// The message of the exception that Kafka's tool would have caught.
    pub kafka: String,
    #[source]
    pub error: ClientError,
}

/// Returns the message of the exception that Kafka's tool would have caught.
pub fn message(error: &anyhow::Error) -> String {
    if is_unresolvable(error) {
        return NO_ADMIN_CLIENT.to_owned();
    }
    if let Some(failure) = error.downcast_ref::<KafkaFailure>() {
        return failure.kafka.clone();
    }
    if let Some(error) = error.downcast_ref::<ClientError>() {
        return exception(error);
    }
    error.downcast_ref::<ConnectError>().map_or_else(|| one_line(error), ConnectError::kafka_message)
}

/// Returns the text of a Java exception, which is its class and its message.
pub fn exception(error: &ClientError) -> String {
    if let Some(refusal) = error.authentication() {
        return format!("org.apache.kafka.common.errors.{}: {}", refusal.exception(), bare_message(error));
    }
    match error {
        ClientError::Api(error) => format!("org.apache.kafka.common.errors.{}: {}", error.code.exception(), error.message()),
        other => format!("org.apache.kafka.common.errors.TimeoutException: {other}"),
    }
}

/// Returns the failure of a call for which Kafka's tool waits, and whose exception it wraps once
/// more.
pub fn thrown(error: ClientError) -> anyhow::Error {
    KafkaFailure { kafka: format!("java.util.concurrent.ExecutionException: {}", exception(&error)), error }.into()
}

/// Returns the failure of a call for which Kafka's tool waits.
pub fn awaited(error: ClientError) -> anyhow::Error {
    KafkaFailure { kafka: exception(&error), error }.into()
}

/// Returns a failure from which Kafka's tool extracts the cause.
pub fn unwrapped(error: ClientError) -> anyhow::Error {
    KafkaFailure { kafka: bare_message(&error), error }.into()
}

/// Returns the message of a Java exception without its class.
pub(crate) fn bare_message(error: &ClientError) -> String {
    match error.authentication() {
        Some(AuthenticationError::Tls(_)) => "SSL handshake failed".to_owned(),
        Some(refusal) => refusal.to_string(),
        None => error.to_string(),
    }
}

/// Returns an error if some offsets of a group were not set. As in Kafka's client, its message
/// names all such partitions.
pub fn check_altered(outcomes: Results<TopicPartition, ()>) -> anyhow::Result<()> {
    let failed: Vec<(String, ClientError)> =
        outcomes.into_iter().filter_map(|(partition, outcome)| Some((partition.to_string(), outcome.err()?))).collect();
    let names: Vec<&str> = failed.iter().map(|(partition, _)| partition.as_str()).collect();
    let names = names.join(", ");
    match failed.first() {
        None => Ok(()),
        Some((_, error @ ClientError::Api(_))) => {
            let kafka = format!("Failed altering group offsets for the following partitions: [{names}]");
            Err(anyhow::Error::from(KafkaFailure { kafka, error: error.clone() }).context(format!("cannot set the offset of {names}")))
        }
        Some((_, error)) => Err(unwrapped(error.clone())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::error_code::ErrorCode;

    #[test]
    fn context_does_not_hide_kafkas_words() {
        let error = thrown(ErrorCode::InvalidGroupId.into()).context("on the way");
        assert!(error.downcast_ref::<KafkaFailure>().is_some());
    }
}
