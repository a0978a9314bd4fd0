//! Waits for a missing topic, and warns when this group member has no assigned partitions.

use std::time::Duration;

use ottla_cli::session::Session;
use ottla_client::admin::Admin;
use ottla_client::consumer::Consumer;
use tokio::time::Instant;

use super::options::ConsumerArgs;
use super::partitions::{PartitionFinder, Source};
use super::reading::EndReason;

const TOPIC_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The delay before printing a waiting notice, long enough for a group to assign partitions.
const NOTICE_DELAY: Duration = Duration::from_secs(1);

/// Waits for a single topic; several must already exist. True if it waited, so all records are new.
pub(super) async fn wait_for_topic(
    session: &mut Session,
    request: &ConsumerArgs,
    consumer: &Consumer,
    finder: &PartitionFinder,
) -> Result<bool, EndReason> {
    let Source::Topics(topics) = &request.source else { return Ok(false) };
    let (began, mut was_missing, mut has_warned) = (Instant::now(), false, false);
    loop {
        match finder.find(consumer).await {
            Ok(Some(_)) => return Ok(was_missing),
            Ok(None) => {}
            // The broker may still be starting as well.
            Err(error) if was_missing && error.recovery().is_retriable() => {}
            Err(error) => return Err(error.into()),
        }
        was_missing = true;
        let is_over = request.timeout.is_some_and(|timeout| began.elapsed() >= timeout);
        if session.compat() {
            if is_over {
                return Err(EndReason::Idle);
            }
        } else if is_over || request.has_fixed_end() || topics.len() > 1 {
            return Err(EndReason::Failed(finder.missing_topic_error(consumer).await));
        } else if !has_warned && (request.timeout.is_none() || began.elapsed() >= NOTICE_DELAY) {
            has_warned = true;
            let (topic, near) = finder.missing(consumer).await;
            let near = near.map(|near| format!("; did you mean '{near}'?")).unwrap_or_default();
            session.warn(format_args!("topic '{topic}' does not exist yet, waiting for it{near}"));
        }
        tokio::time::sleep(TOPIC_POLL_INTERVAL).await;
    }
}

/// Warns the user when this group member has no assigned partitions.
#[derive(Debug, Default)]
pub(super) struct IdleMember {
    since: Option<Instant>,
    has_warned: bool,
}

impl IdleMember {
    /// How often to check, because a rebalance may take the partitions away at any time.
    pub(super) const CHECK_INTERVAL: Duration = NOTICE_DELAY;

    pub(super) async fn look(&mut self, session: &mut Session, consumer: &Consumer) {
        let Some((member, _)) = consumer.group_member().filter(|_| consumer.assignment().is_empty()) else {
            *self = IdleMember { since: None, has_warned: self.has_warned && consumer.assignment().is_empty() };
            return;
        };
        if self.has_warned || self.since.get_or_insert_with(Instant::now).elapsed() < NOTICE_DELAY {
            return;
        }
        self.has_warned = true;
        let Ok(group) = consumer.group_metadata().map(|metadata| metadata.group_id) else { return };
        let described = Admin::new(consumer.cluster().clone()).describe_consumer_groups(std::slice::from_ref(&group)).await.remove(&group);
        let members = described.and_then(Result::ok).map(|group| group.members).unwrap_or_default();
        let partitions: usize = members.iter().filter(|other| other.member_id != member).map(|other| other.assignment.len()).sum();
        if partitions == 0 {
            return;
        }
        let s = if partitions == 1 { "" } else { "s" };
        session.warn(format_args!(
            "group '{group}' has {} members for {partitions} partition{s}: nothing to read here until another member leaves",
            members.len()
        ));
    }
}
