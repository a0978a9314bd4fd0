//! The console consumer's checks between polls: for end offsets, timeouts and new partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::admin::OffsetSpec;
use ottla_client_core::with_latency_allowance;
use ottla_wire::common::topic_partition::TopicPartition;
use tokio::time::Instant;

use super::{EndReason, ReadLoop, commits, leaderless_error, notices, now_ms};
use crate::console_consumer::partitions::{format_partitions, known_position, list_offsets};
use crate::console_consumer::writer::Writer;

/// The idle time after which a search is assumed to have caught up.
const CAUGHT_UP_IDLE_TIME: Duration = Duration::from_secs(2);
/// How often to compare positions with the end offsets, as the last offset may be a marker.
const END_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How often to look for new topics and partitions.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);
/// The retry interval for looking up an unknown end offset.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for a leader before failing, once only leaderless partitions remain.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The poll timeout when no time limit is set.
const MAX_POLL_WAIT: Duration = Duration::from_secs(3600);

/// When a search last printed a record.
pub(super) struct LastMatch {
    count: u64,
    at: Instant,
    /// The end offsets at the time when the search timed out. The records before them still count.
    ends: Option<BTreeMap<TopicPartition, i64>>,
}

impl LastMatch {
    pub(super) fn new(count: u64) -> LastMatch {
        LastMatch {
            count,
            at: Instant::now(),
            ends: None,
        }
    }
}

impl ReadLoop<'_> {
    /// Returns the time that is left for a match, if other records do not reset the timeout.
    fn time_left_for_match(&self) -> Option<Duration> {
        let is_waiting = self.request.awaits_matches && self.has_fetched && self.ends.is_none();
        let timeout = self.request.timeout.filter(|_| is_waiting)?;
        Some(timeout.saturating_sub(self.last_match.at.elapsed()))
    }

    /// Ends a search that had no match for the timeout, once it has seen all records of that time.
    pub(super) async fn check_match_timeout(&mut self) -> Result<(), EndReason> {
        if self.printer.count != self.last_match.count {
            self.last_match = LastMatch::new(self.printer.count);
        }
        if self.time_left_for_match() != Some(Duration::ZERO) {
            return Ok(());
        }

        if self.last_match.ends.is_none() {
            let assigned = self.consumer.assignment();
            let ends = tokio::select! {
                ends = list_offsets(self.consumer, &assigned, OffsetSpec::Latest) => ends?,
                reason = self.stop.wait() => return Err(EndReason::Stopped(reason)),
            };
            self.last_match.ends = Some(ends.known);
        }

        for (partition, end) in self.last_match.ends.iter().flatten() {
            let position = known_position(self.consumer, partition).await?;
            if position.is_some_and(|position| position < *end) && !self.reached.contains(partition)
            {
                return Ok(());
            }
        }
        Err(EndReason::Idle)
    }

    /// Runs the periodic checks while the consumer is idle.
    pub(super) async fn run_idle_checks(&mut self, session: &mut Session) -> Result<(), EndReason> {
        self.report_while_idle(session).await;
        if self.needs_search_hint() && self.idle_since.elapsed() >= CAUGHT_UP_IDLE_TIME {
            self.notices.has_printed_search_hints = true;
            self.print_search_hints(session, true);
        }

        // Resolve the end offsets once the time of `--to` has come, and retry failed lookups.
        if self.ends.is_none() && self.request.to.is_some_and(|to| to <= now_ms()) {
            let found = self.finder.find(self.consumer).await?.unwrap_or_default();
            self.resolve_end_offsets(&found.all).await?;
        } else if !self.unknown_ends.is_empty()
            && self.ends_requested_at.elapsed() >= RETRY_INTERVAL
        {
            let unknown_ends = std::mem::take(&mut self.unknown_ends);
            self.resolve_end_offsets(&unknown_ends).await?;
        }
        self.check_end_offsets(session).await?;

        let is_open_ended = !self.request.by_group() && self.ends.is_none();
        if is_open_ended && self.discovered_at.elapsed() >= DISCOVERY_INTERVAL {
            self.discovered_at = Instant::now();
            self.assign_new_partitions().await?;
        }
        Ok(())
    }

    /// Adds the partitions that were created since the last check, and reads them from their start.
    async fn assign_new_partitions(&self) -> Result<(), EndReason> {
        // Ignore errors, since the next check retries.
        let Ok(Some(found)) = self.finder.find(self.consumer).await else {
            return Ok(());
        };

        let assigned = self.consumer.assignment();
        let new: Vec<TopicPartition> = found
            .all
            .into_iter()
            .filter(|partition| !assigned.contains(partition))
            .collect();
        if !new.is_empty() {
            self.consumer
                .assign(assigned.into_iter().chain(new.iter().cloned()));
            self.consumer.seek_to_beginning(&new)?;
        }
        Ok(())
    }

    /// Ends reading if every partition was read up to its end.
    async fn check_end_offsets(&mut self, session: &mut Session) -> Result<(), EndReason> {
        let Some(ends) = &self.ends else {
            return Ok(());
        };

        let assigned = self.consumer.assignment();
        for partition in &assigned {
            if self.reached.contains(partition) {
                continue;
            }
            let Some(end) = ends.get(partition) else {
                continue;
            };

            // A position that is not known yet is checked again next time.
            let position = known_position(self.consumer, partition).await?;
            if position.is_some_and(|position| position >= *end) {
                self.reached.insert(partition.clone());
            }
        }

        let has_read_known_ends = assigned
            .iter()
            .all(|partition| self.reached.contains(partition) || !ends.contains_key(partition));
        if !has_read_known_ends {
            return Ok(());
        }

        // In a group, other members read the other partitions.
        let assigned_without_end: BTreeSet<TopicPartition> = self
            .unknown_ends
            .iter()
            .filter(|partition| assigned.contains(partition))
            .cloned()
            .collect();

        if !assigned_without_end.is_empty() {
            let limit = with_latency_allowance(self.consumer.cluster(), ELECTION_TIMEOUT);
            if self.started_at.elapsed() >= limit {
                return Err(leaderless_error(&assigned_without_end).into());
            }
            return Ok(());
        }
        if !self.request.by_group() {
            return Err(EndReason::Done);
        }

        let unread = ends
            .keys()
            .chain(&self.unknown_ends)
            .filter(|partition| !self.reached.contains(partition))
            .cloned()
            .collect::<BTreeSet<_>>();
        self.check_other_members(session, unread).await
    }

    /// Ends reading once the group has assigned all `unread` partitions to other members.
    async fn check_other_members(
        &mut self,
        session: &mut Session,
        unread: BTreeSet<TopicPartition>,
    ) -> Result<(), EndReason> {
        if unread.is_empty() {
            return Err(EndReason::Done);
        }
        if !self.assignment.excludes(&unread) {
            return Ok(());
        }

        let name = self.assignment.group;
        let group = match self.assignment.stable_group().await {
            Ok(Some(group)) => group,
            Ok(None) => return Ok(()),
            // The assignment may have changed during the request.
            Err(_) if !self.assignment.excludes(&unread) => return Ok(()),
            // A user may not describe a group whose other members read topics hidden from that
            // user.
            Err(error) => {
                let failure = Failure::new(format!(
                    "cannot check that other members of group '{name}' read {}: {error}",
                    format_partitions(&unread)
                ));
                return Err(failure.advise("add --follow to wait for partitions").into());
            }
        };

        if unread.is_subset(&group.of_others) {
            if self.reached.is_empty() {
                self.report_idle_member(session, &group);
            }
            return Err(EndReason::Done);
        }

        // Partitions have no owner between the two rounds of a cooperative rebalance. They stay so
        // if the group's leader does not know them.
        let unassigned = unread
            .difference(&group.of_others)
            .filter(|partition| !group.own.contains(partition))
            .cloned()
            .collect::<BTreeSet<_>>();
        if !unassigned.is_empty() && group.age >= self.consumer.cluster().call_timeout() {
            let names = format_partitions(&unassigned);
            let failure = Failure::new(format!("group '{name}' has assigned {names} to no member"))
                .advise("check that the topic exists and that all members may describe it");
            return Err(failure.into());
        }
        Ok(())
    }

    /// Returns the timeout for the next poll, or ends reading if the idle timeout has expired.
    pub(super) fn next_poll_timeout(&self, writer: &Writer) -> Result<Duration, EndReason> {
        let mut wait = MAX_POLL_WAIT;
        if let Some(mut timeout) = self.request.timeout {
            // The round trips before the first fetch do not show that the topic is idle.
            if !self.has_fetched && self.request.mode.allows_for_latency {
                timeout = with_latency_allowance(self.consumer.cluster(), timeout);
            }

            let left = timeout.saturating_sub(self.idle_since.elapsed());
            if left.is_zero() {
                return Err(if self.unknown_ends.is_empty() {
                    EndReason::Idle
                } else {
                    leaderless_error(&self.unknown_ends).into()
                });
            }
            wait = wait.min(left);
        }

        // Wake up in time for each of the idle checks that applies.
        if self.ends.is_some() {
            wait = wait.min(END_CHECK_INTERVAL);
        } else if let Some(to) = self.request.to {
            let ms_left = u64::try_from(to - now_ms()).unwrap_or(0);
            wait = wait.min(Duration::from_millis(ms_left.max(1)));
        }

        if let Some(left) = self.time_left_for_match() {
            wait = wait.min(left.max(END_CHECK_INTERVAL));
        }
        if self.needs_search_hint() {
            wait = wait.min(CAUGHT_UP_IDLE_TIME);
        }
        if self.request.reports_resets || self.request.by_group() {
            wait = wait.min(notices::INTERVAL);
        }
        if !self.request.by_group() {
            wait = wait.min(DISCOVERY_INTERVAL);
        } else if writer.taken_bytes() < writer.sent_bytes {
            wait = wait.min(commits::STORE_INTERVAL);
        }
        Ok(wait)
    }
}
