//! Reproduces the Java exception messages that Kafka's tools print for failed calls. The text
//! depends on how many exceptions wrap the error.

use ottla_client_core::ClientError;
use ottla_client_core::admin::Results;
use ottla_client_core::conn::{AuthenticationError, RequestError};
use ottla_client_core::consumer::ConsumerError;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::connect_error::{
    ADMIN_CREATION_ERROR, CONFIG_EXCEPTION, ConnectError, has_no_address, is_unresolvable,
};
use crate::exit::{Failure, one_line};

/// Separates an exception from its cause, which Java prints further down in the trace.
pub(crate) const CAUSED_BY: &str = "; Caused by: ";

/// Adds [`CausedBy::caused_by`] to [`Failure`], whose crate does not know the client.
pub trait CausedBy {
    /// Attaches the Java exception of the client error that this failure rewords.
    fn caused_by(self, error: &ClientError) -> Self;
}

impl CausedBy for Failure {
    fn caused_by(self, error: &ClientError) -> Failure {
        self.with_java_exception(from_client_error(error))
    }
}

/// A client error, with the message that Kafka's tool would print for it.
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
        return ADMIN_CREATION_ERROR.to_owned();
    }
    if let Some(failure) = error.downcast_ref::<KafkaFailure>() {
        return failure.kafka.clone();
    }
    if let Some(error) = error.downcast_ref::<ClientError>() {
        return exception(error);
    }
    error
        .downcast_ref::<ConnectError>()
        .map_or_else(|| one_line(error), ConnectError::kafka_message)
}

/// Replaces an error's text with the result of [`message`].
pub fn with_kafka_message(error: &anyhow::Error) -> anyhow::Error {
    Failure::new(message(error))
        .with_java_exception(from_error(error))
        .into()
}

/// Returns the text of a Java exception, which is its class and its message.
pub fn exception(error: &ClientError) -> String {
    if let Some(refusal) = error.authentication() {
        return format!(
            "org.apache.kafka.common.errors.{}: {}",
            refusal.exception(),
            bare_message(error)
        );
    }

    match error {
        ClientError::Api(error) => format!(
            "org.apache.kafka.common.errors.{}: {}",
            error.code.exception(),
            error.message()
        ),
        _ if error.is_unsupported_version() => {
            format!(
                "{}: {error}",
                ErrorCode::UnsupportedVersion.exception_class()
            )
        }
        ClientError::Request(RequestError::Guarded { .. } | RequestError::Decode { .. }) => {
            format!("org.apache.kafka.common.KafkaException: {error}")
        }
        other => format!("org.apache.kafka.common.errors.TimeoutException: {other}"),
    }
}

/// Returns an error's Java exception, which scripts match on, with Kafka's message if known.
pub fn from_error(error: &anyhow::Error) -> Option<String> {
    // Fall back to matching the text, because aggregated failures lose their error types.
    from_error_type(error).or_else(|| {
        let text = one_line(error);
        let is_quoted = |code: &&ErrorCode| {
            !code.message().is_empty() && text.contains(code.message().trim_end_matches('.'))
        };
        from_client_error(&(*ErrorCode::ALL.iter().find(is_quoted)?).into())
    })
}

/// Like [`from_error`], but never looks at the message.
pub(crate) fn from_error_type(error: &anyhow::Error) -> Option<String> {
    error.chain().find_map(|cause| {
        (cause
            .downcast_ref::<Failure>()
            .and_then(|failure| failure.exception.clone()))
        .or_else(|| from_client_error(cause.downcast_ref()?))
        .or_else(|| from_consumer_error(cause.downcast_ref()?))
        .or_else(|| {
            cause
                .downcast_ref::<ConnectError>()?
                .kafka_class()
                .map(str::to_owned)
        })
    })
}

/// Like [`from_error`], but for a `ClientError`.
pub fn from_client_error(error: &ClientError) -> Option<String> {
    match error {
        ClientError::Api(_) => Some(exception(error)),
        _ if matches!(error.authentication(), Some(AuthenticationError::Tls(_))) => Some(format!(
            "{}{CAUSED_BY}javax.net.ssl.SSLHandshakeException",
            exception(error)
        )),
        _ if error.authentication().is_some() => Some(exception(error)),
        _ if error.is_unsupported_version() => {
            Some(ErrorCode::UnsupportedVersion.exception_class())
        }
        ClientError::Request(RequestError::Guarded { .. } | RequestError::Decode { .. }) => None,
        ClientError::Config(_) => Some(CONFIG_EXCEPTION.to_owned()),
        ClientError::Connect(failures) if has_no_address(failures) => {
            Some(CONFIG_EXCEPTION.to_owned())
        }
        ClientError::Connect(_) | ClientError::Request(_) | ClientError::TimedOut { .. } => {
            let cause = error
                .code()
                .filter(|code| *code != ErrorCode::RequestTimedOut)
                .map(|code| format!(": {}", code.exception_class()));
            Some(ErrorCode::RequestTimedOut.exception_class() + &cause.unwrap_or_default())
        }
        _ => error.code().map(ErrorCode::exception_class),
    }
}

fn from_consumer_error(error: &ConsumerError) -> Option<String> {
    let name = match error {
        ConsumerError::Client(error) => return from_client_error(error),
        ConsumerError::NoOffsetForPartition(_) => "NoOffsetForPartitionException",
        ConsumerError::OffsetOutOfRange { .. } => "OffsetOutOfRangeException",
        ConsumerError::LogTruncation { .. } => "LogTruncationException",
        ConsumerError::CommitFailed => "CommitFailedException",
        _ => return None,
    };
    Some(format!("org.apache.kafka.clients.consumer.{name}"))
}

/// Wraps an error as Kafka's tool does when it rethrows a future's exception inside another one.
pub fn wrap_rethrown(error: ClientError) -> anyhow::Error {
    KafkaFailure {
        kafka: format!(
            "java.util.concurrent.ExecutionException: {}",
            exception(&error)
        ),
        error,
    }
    .into()
}

/// Wraps an error as Kafka's tool sees it from `Future.get()`.
pub fn wrap_future_error(error: ClientError) -> anyhow::Error {
    KafkaFailure {
        kafka: exception(&error),
        error,
    }
    .into()
}

/// Wraps an error as Kafka's tool prints it after unwrapping the exception's cause.
pub fn wrap_cause(error: ClientError) -> anyhow::Error {
    KafkaFailure {
        kafka: bare_message(&error),
        error,
    }
    .into()
}

/// Returns the message of a Java exception without its class.
pub(crate) fn bare_message(error: &ClientError) -> String {
    match error.authentication() {
        Some(AuthenticationError::Tls(_)) => "SSL handshake failed".to_owned(),
        Some(refusal) => refusal.to_string(),
        None => error.to_string(),
    }
}

/// Fails if some offsets of a group were not set, naming all such partitions as Kafka does.
pub fn check_offsets_altered(outcomes: Results<TopicPartition, ()>) -> anyhow::Result<()> {
    let failed: Vec<(String, ClientError)> = outcomes
        .into_iter()
        .filter_map(|(partition, outcome)| Some((partition.to_string(), outcome.err()?)))
        .collect();
    let names: Vec<&str> = failed
        .iter()
        .map(|(partition, _)| partition.as_str())
        .collect();
    let names = names.join(", ");

    match failed.first() {
        None => Ok(()),
        Some((_, error @ ClientError::Api(_))) => {
            let kafka =
                format!("Failed altering group offsets for the following partitions: [{names}]");
            Err(anyhow::Error::from(KafkaFailure {
                kafka,
                error: error.clone(),
            })
            .context(format!("cannot set the offset of {names}")))
        }
        Some((_, error)) => Err(wrap_cause(error.clone())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::error_code::ErrorCode;

    #[test]
    fn error_context_keeps_the_kafka_message() {
        let error = wrap_rethrown(ErrorCode::InvalidGroupId.into()).context("on the way");
        assert!(error.downcast_ref::<KafkaFailure>().is_some());
    }
}
