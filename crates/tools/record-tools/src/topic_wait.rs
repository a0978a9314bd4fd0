//! Waits for the topic of a producing tool, and tells the user if that is slow or fails.

use std::time::Duration;

use ottla_cli::exit::Failure;
use ottla_cli::retry_notices::{self, RetryKind};
use ottla_cli::session::Session;
use ottla_client_core::ErrorCode;
use ottla_client_core::producer::Producer;

/// Waits for the topic's metadata, which may auto-create it, and returns its partition count.
/// `max_block` is the producer's `max.block.ms`.
pub(crate) async fn wait_for_topic(
    session: &mut Session,
    producer: &Producer,
    topic: &str,
    max_block: Duration,
) -> anyhow::Result<i32> {
    let message = format!("Looking for topic '{topic}'");
    let notice = format!("topic '{topic}' does not exist yet");
    retry_notices::ignore(RetryKind::MissingTopic);

    let finding = producer.partitions_for(topic);
    match session.with_notice(&message, &notice, finding).await {
        Ok(found) => Ok(i32::try_from(found.partitions.len()).unwrap_or(i32::MAX)),
        Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => {
            let limit = max_block.as_millis();
            let message =
                format!("topic '{topic}' does not exist, and was not created within {limit} ms");
            let create = if session.is_short() {
                "ottla topics create"
            } else {
                "kafka-topics --create --topic"
            };

            Err(Failure::new(message)
                .with_code(ErrorCode::RequestTimedOut)
                .advise(format!("create it with '{create} {topic}'"))
                .into())
        }
        Err(error) => Err(anyhow::Error::from(error).context(format!("topic '{topic}'"))),
    }
}
