//! Waits for a missing topic.

use std::time::Duration;

use ottla_cli::session::Session;
use ottla_client_core::consumer::Consumer;
use tokio::time::Instant;

use super::outcome::EndReason;
use super::partitions::{FoundPartitions, PartitionFinder, Source};
use super::request::ConsumerRequest;

pub(super) const TOPIC_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The delay before printing a waiting notice.
const NOTICE_DELAY: Duration = Duration::from_secs(1);

/// Waits for a single topic; several must already exist. Returns the partitions of named topics,
/// and whether it waited, in which case all records are new.
pub(super) async fn wait_for_topic(
    session: &mut Session,
    request: &ConsumerRequest,
    consumer: &Consumer,
    finder: &PartitionFinder,
) -> Result<(Option<FoundPartitions>, bool), EndReason> {
    let Source::Topics(topics) = &request.source else {
        return Ok((None, false));
    };

    let started_at = Instant::now();
    let mut was_missing = false;
    let mut has_warned = false;
    loop {
        match finder.find(consumer).await {
            Ok(Some(found)) => return Ok((Some(found), was_missing)),
            Ok(None) => {}
            // The broker may still be starting as well.
            Err(error) if was_missing && error.recovery().is_retriable() => {}
            Err(error) => return Err(error.into()),
        }
        was_missing = true;

        let has_timed_out = request
            .timeout
            .is_some_and(|timeout| started_at.elapsed() >= timeout);
        let is_notice_due = request.timeout.is_none() || started_at.elapsed() >= NOTICE_DELAY;
        if !request.mode.reports_missing_topics {
            if has_timed_out {
                return Err(EndReason::Idle);
            }
        } else if has_timed_out || request.has_fixed_end() || topics.len() > 1 {
            return Err(finder.missing(consumer).await.error().into());
        } else if !has_warned && is_notice_due {
            has_warned = true;
            let missing = finder.missing(consumer).await;
            session.warn(missing.waiting_notice());
        }

        tokio::time::sleep(TOPIC_POLL_INTERVAL).await;
    }
}
