//! Waits for a missing topic.

use std::time::Duration;

use ottla_cli::session::Session;
use ottla_client::consumer::Consumer;
use tokio::time::Instant;

use super::options::ConsumerArgs;
use super::partitions::{FoundPartitions, PartitionFinder, Source};
use super::reading::EndReason;

const TOPIC_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The delay before printing a waiting notice.
const NOTICE_DELAY: Duration = Duration::from_secs(1);

/// Waits for a single topic; several must already exist. Returns the partitions of named topics,
/// and whether it waited, in which case all records are new.
pub(super) async fn wait_for_topic(
    session: &mut Session,
    request: &ConsumerArgs,
    consumer: &Consumer,
    finder: &PartitionFinder,
) -> Result<(Option<FoundPartitions>, bool), EndReason> {
    let Source::Topics(topics) = &request.source else {
        return Ok((None, false));
    };
    let (began, mut was_missing, mut has_warned) = (Instant::now(), false, false);
    loop {
        match finder.find(consumer).await {
            Ok(Some(found)) => return Ok((Some(found), was_missing)),
            Ok(None) => {}
            // The broker may still be starting as well.
            Err(error) if was_missing && error.recovery().is_retriable() => {}
            Err(error) => return Err(error.into()),
        }
        was_missing = true;
        let is_over = request
            .timeout
            .is_some_and(|timeout| began.elapsed() >= timeout);
        if session.compat() {
            if is_over {
                return Err(EndReason::Idle);
            }
        } else if is_over || request.has_fixed_end() || topics.len() > 1 {
            return Err(EndReason::Failed(
                finder.missing_topic_error(consumer).await,
            ));
        } else if !has_warned && (request.timeout.is_none() || began.elapsed() >= NOTICE_DELAY) {
            has_warned = true;
            let (topic, near) = finder.missing(consumer).await;
            let near = near
                .map(|near| format!("; did you mean '{near}'?"))
                .unwrap_or_default();
            session.warn(format_args!(
                "topic '{topic}' does not exist yet, waiting for it{near}"
            ));
        }
        tokio::time::sleep(TOPIC_POLL_INTERVAL).await;
    }
}
