//! Notices about empty output, a member without partitions, searches without a match, and records
//! that were deleted before they were read.
//!
//! Invariant: a lookup for a notice never fails the command, and takes at most [`LOOKUP_TIMEOUT`]
//! plus the delay of the network.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ottla_cli::session::Session;
use ottla_client_core::admin::OffsetSpec;
use ottla_client_core::{observe_fetches, with_latency_allowance};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::timeout;

use super::{EndReason, ReadLoop};
use crate::console_consumer::assignment::StableGroup;
use crate::console_consumer::partitions::{self, PartitionChoice};
use crate::console_consumer::progress::record_count;
use crate::console_consumer::request::{GroupRole, StartPosition};

/// How often an idle consumer checks for notices, and the delay before it explains empty output.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay before a terminal is told of a slow rebalance. An ordinary first one takes 3 seconds.
const REBALANCE_NOTICE_DELAY: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Notices {
    /// The positions that the consumer has reset because they were out of range.
    out_of_range: Option<mpsc::Receiver<(TopicPartition, i64)>>,
    /// Whether the terminal has shown neither a record nor an explanation for the empty output.
    pub(super) is_screen_empty: bool,
    /// Whether the group had committed offsets before this member joined, if that is known.
    pub(super) had_offsets: Option<bool>,
    /// The partitions that existed at the start, if this is a group member on a terminal.
    subscribed: BTreeSet<TopicPartition>,
    /// Whether the first rebalance has completed, or the terminal was told that it has not.
    has_checked_first_rebalance: bool,
    /// Whether the group was checked since this member last had partitions.
    has_checked_idle_member: bool,
    /// Whether the hints for a search without a match were printed while the consumer was idle.
    pub(super) has_printed_search_hints: bool,
}

impl ReadLoop<'_> {
    /// Starts collecting data for notices. Must be called before the first fetch.
    pub(super) async fn init_notices(&mut self, partitions: &BTreeSet<TopicPartition>) {
        if !self.request.reports_resets {
            return;
        }

        let has_open_transaction = Arc::clone(&self.open_transactions.is_suspected);
        let (sender, out_of_range) = mpsc::channel();
        observe_fetches(self.consumer, move |partition, offset, data| {
            if ErrorCode::from_code(data.error_code) == ErrorCode::OffsetOutOfRange {
                let _ = sender.send((partition.clone(), offset));
            } else if data.last_stable_offset < data.high_watermark {
                has_open_transaction.store(true, Ordering::Relaxed);
            }
        });
        self.notices.out_of_range = Some(out_of_range);

        if self.request.by_group() && self.request.mode.reports_membership {
            self.notices.subscribed.clone_from(partitions);
        }

        self.notices.is_screen_empty = self.request.mode.explains_empty_output
            && !matches!(self.start, StartPosition::Tail(_));
        if self.notices.is_screen_empty && self.request.by_group() {
            let partitions = Vec::from_iter(partitions.iter().cloned());
            let lookup = timeout(self.lookup_timeout(), self.consumer.committed(&partitions));
            self.notices.had_offsets = match lookup.await {
                Ok(Ok(committed)) => Some(!committed.is_empty()),
                _ => None,
            };
        }
    }

    /// Prints the notices that are due while the consumer waits for records.
    pub(super) async fn report_while_idle(&mut self, session: &mut Session) {
        self.report_slow_rebalance(session);
        if self.ends.is_some() {
            return;
        }

        self.check_idle_member(session).await;
        if self.idle_since.elapsed() >= INTERVAL {
            self.check_open_transactions(session).await;
            self.explain_empty_output(session, "waiting for new records: ")
                .await;
        }
    }

    pub(super) fn lookup_timeout(&self) -> Duration {
        with_latency_allowance(self.consumer.cluster(), LOOKUP_TIMEOUT)
    }

    /// Explains an empty terminal while the member waits for its first assignment.
    fn report_slow_rebalance(&mut self, session: &mut Session) {
        self.notices.has_checked_first_rebalance |= self.assignment.has_assignment();
        if self.notices.has_checked_first_rebalance || !self.notices.is_screen_empty {
            return;
        }

        let delay = with_latency_allowance(self.consumer.cluster(), REBALANCE_NOTICE_DELAY);
        if self.request.by_group() && self.printer.count == 0 && self.started_at.elapsed() >= delay
        {
            self.notices.has_checked_first_rebalance = true;
            let notice = format!(
                "waiting for group '{}' to assign partitions; if a member was killed, that takes \
                 until its session times out",
                self.assignment.group
            );
            self.printer.warn(session, notice);
        }
    }

    /// Warns once if a completed rebalance has left this member without partitions.
    async fn check_idle_member(&mut self, session: &mut Session) {
        if self.notices.subscribed.is_empty() || !self.consumer.assignment().is_empty() {
            self.notices.has_checked_idle_member = false;
            return;
        }
        if self.notices.has_checked_idle_member {
            return;
        }

        match timeout(self.lookup_timeout(), self.assignment.stable_group()).await {
            Ok(Ok(Some(group))) if self.notices.subscribed.is_subset(&group.of_others) => {
                self.report_idle_member(session, &group)
            }
            // The rebalance is not complete, or the lookup has timed out, so check again later.
            Ok(Ok(_)) | Err(_) => return,
            Ok(Err(_)) => {}
        }
        self.notices.has_checked_idle_member = true;
    }

    /// Warns if the group gives this member no partitions.
    pub(super) fn report_idle_member(&mut self, session: &mut Session, group: &StableGroup) {
        if !self.request.wants_notices || !group.own.is_empty() {
            return;
        }

        let name = self.assignment.group;
        let members = group.members;
        let partitions = group.of_others.len();
        let s = if partitions == 1 { "" } else { "s" };
        let notice = format!(
            "group '{name}' has {members} members for {partitions} partition{s}: nothing to read \
             here until another member leaves"
        );
        self.printer.warn(session, notice);
    }

    /// Returns whether an interactive search of old records is still running without any match.
    pub(super) fn needs_search_hint(&self) -> bool {
        let is_interactive_search = self.request.is_search
            && self.printer.progress.is_visible()
            && !self.request.by_group()
            && self.latest.is_none();

        is_interactive_search
            && !self.notices.has_printed_search_hints
            && self.printer.count == 0
            && self.ends.is_none()
            && !self.began_at_end()
    }

    /// Reports the records that the search has skipped since the last call, and likely mistakes.
    /// Only a search that `is_complete` can report that its key was not found.
    pub(super) fn print_search_hints(&mut self, session: &mut Session, is_complete: bool) {
        self.printer.progress.hide();
        self.printer.search.conclude(session);

        let began_at_end = self.began_at_end();
        if is_complete && let Some(key) = &mut self.printer.search.key {
            let is_chosen_by_key = matches!(self.request.partitions, PartitionChoice::OfKey(..));
            let searched = is_chosen_by_key.then(|| {
                partitions::format_partitions(
                    &self
                        .consumer
                        .assignment()
                        .into_iter()
                        .collect::<BTreeSet<_>>(),
                )
            });
            if let Some(notice) = key.not_found(searched.as_deref(), began_at_end) {
                session.warn(notice);
            }
        }
    }

    fn began_at_end(&self) -> bool {
        let is_at_end = matches!(
            self.start,
            StartPosition::Configured | StartPosition::Latest
        );
        is_at_end && self.request.group == GroupRole::None
    }

    /// Prints the remaining notices after the last record.
    pub(crate) async fn report_at_end(&mut self, session: &mut Session, end: &EndReason) {
        self.report_resets(session).await;

        let is_unassigned = self.request.by_group() && self.consumer.assignment().is_empty();
        if matches!(end, EndReason::Idle)
            && is_unassigned
            && self.request.wants_notices
            && !self.notices.has_checked_idle_member
        {
            session.warn(format_args!(
                "timed out before group '{}' assigned any partition; raise --timeout-ms",
                self.assignment.group
            ));
        }

        let is_complete = matches!(end, EndReason::Done | EndReason::Idle);
        if is_complete {
            self.explain_empty_output(session, "").await;
        }
        if is_complete && !self.printer.has_reached_limit() {
            self.report_open_transactions(session).await;
        }
    }

    /// Reports the positions that were out of range since the last call.
    pub(super) async fn report_resets(&mut self, session: &mut Session) {
        let positions: BTreeMap<_, _> = self
            .notices
            .out_of_range
            .iter()
            .flat_map(mpsc::Receiver::try_iter)
            .collect();
        if positions.is_empty() {
            return;
        }

        let partitions = Vec::from_iter(positions.keys().cloned());
        let log_starts = self.log_start_offsets(&partitions).await;

        let mut lost = 0;
        let mut truncated = BTreeSet::new();
        let mut others = BTreeSet::new();
        for (partition, position) in positions {
            match log_starts.get(&partition) {
                Some(log_start) if *log_start > position => {
                    lost += log_start.abs_diff(position);
                    truncated.insert(partition);
                }
                // No warning: an offset range applies to all partitions, and some may be shorter.
                Some(_) if matches!(self.start, StartPosition::AtLeast(_)) => {}
                // A script that names an offset after the end has not missed existing records.
                Some(_)
                    if !self.request.wants_notices
                        && self.start == StartPosition::Offset(position) => {}
                _ => {
                    others.insert(partition);
                }
            }
        }

        self.printer.progress.hide();

        if lost > 0 {
            let (were, them) = if lost == 1 {
                ("was", "it")
            } else {
                ("were", "them")
            };
            let reader = if self.request.by_group() {
                "group"
            } else {
                "consumer"
            };
            let count = record_count(lost);
            let names = partitions::format_partitions(&truncated);
            let config = &self.request.config;
            let next = match config.string("auto.offset.reset") {
                Some(policy) if policy != "earliest" && config.is_set("auto.offset.reset") => {
                    format!("continuing according to auto.offset.reset={policy}")
                }
                _ => "continuing from the oldest remaining record".to_owned(),
            };
            // A deleted offset may have been a transaction marker, or a gap left by compaction.
            session.warn(format_args!(
                "up to {count} {were} deleted before this {reader} read {them} ({names}); {next}"
            ));
        }

        if !others.is_empty() {
            session.warn(format_args!(
                "the offset to read is out of range in {}, so it is reset",
                partitions::format_partitions(&others)
            ));
        }

        let has_warned = lost > 0 || !others.is_empty();
        if has_warned {
            self.notices.is_screen_empty = false;
        }
    }

    /// Explains once why nothing was printed, as soon as all partitions were read to their end.
    async fn explain_empty_output(&mut self, session: &mut Session, prefix: &str) {
        if !self.notices.is_screen_empty || self.printer.count > 0 {
            return;
        }

        let assigned = self.consumer.assignment();
        let mut positions = BTreeMap::new();
        for partition in &assigned {
            let is_caught_up =
                self.consumer.current_lag(partition) == Some(0) || self.reached.contains(partition);
            if !is_caught_up {
                return;
            }

            let Ok(Some(position)) = partitions::known_position(self.consumer, partition).await
            else {
                return;
            };
            positions.insert(partition.clone(), position);
        }
        if positions.is_empty() {
            return;
        }

        self.notices.is_screen_empty = false;

        let config = &self.request.config;
        let group = config.string("group.id").unwrap_or_default();
        let resets_to_end =
            self.start == StartPosition::Configured && !config.is_set("auto.offset.reset");
        let reason = if self.log_start_offsets(&assigned).await == positions {
            let may_have_uncommitted = config.string("isolation.level") == Some("read_committed")
                && self.open_transactions.exist();
            let committed = if may_have_uncommitted {
                "committed "
            } else {
                ""
            };
            let names = partitions::format_partitions(&positions.into_keys().collect());
            format!("there are no {committed}records in {names}")
        } else if self.notices.had_offsets == Some(true) {
            format!(
                "group '{group}' has no records after its committed offsets; to read from the \
                 beginning, omit the group or reset its offsets"
            )
        } else if self.notices.had_offsets == Some(false) && resets_to_end {
            format!(
                "the new group '{group}' starts at the end; to see older records, use \
                 --from-beginning without this group"
            )
        } else if !self.request.by_group() && (resets_to_end || self.start == StartPosition::Latest)
        {
            "reading starts at the end; to see older records, use --from-beginning".to_owned()
        } else {
            "there are no records after the start position".to_owned()
        };

        self.printer.warn(session, format_args!("{prefix}{reason}"));
    }

    /// Fetches log start offsets, omitting partitions whose lookup times out.
    async fn log_start_offsets(
        &self,
        partitions: &[TopicPartition],
    ) -> BTreeMap<TopicPartition, i64> {
        let lookup = partitions::list_offsets(self.consumer, partitions, OffsetSpec::Earliest);
        match timeout(self.lookup_timeout(), lookup).await {
            Ok(Ok(offsets)) => offsets.known,
            _ => BTreeMap::new(),
        }
    }
}
