//! The console consumer's main loop, which polls records and passes them to the [`Printer`].
//!
//! `start` finds the partitions and their offsets. `group` polls as a member of a group, and
//! `assigned` polls without one. `commits` chooses a member's offsets, and `members` looks at the
//! group before it joins. While no records arrive, `checks` looks for the end, and `notices` and
//! `open_transactions` explain the output.

mod assigned;
mod checks;
mod commits;
mod group;
mod members;
mod notices;
mod open_transactions;
mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use ottla_cli::error_code::TOO_FEW_RECORDS;
use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::consumer::Consumer;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::Instant;

use super::assignment::AssignmentWatcher;
use super::latest::LatestPerKey;
use super::output_offsets::OutputOffsets;
use super::partitions::{self, FoundPartitions, PartitionFinder};
use super::printer::Printer;
use super::progress::record_count;
use super::request::{ConsumerRequest, StartPosition};
use super::stop::{StopReason, StopSignal};
use super::writer::Writer;

// The share consumer's read loop uses these too.
pub(crate) use super::format_error::with_record_position;
pub(crate) use super::outcome::EndReason;
pub(crate) use notices::LOOKUP_TIMEOUT;

pub(super) struct ReadLoop<'a> {
    request: &'a ConsumerRequest,
    /// The requested start position, unless the topic was created after the tool started.
    start: StartPosition,
    consumer: &'a Consumer,
    finder: &'a PartitionFinder,
    stop: &'a StopSignal,
    pub(super) printer: Printer<'a>,
    /// With `--latest`, the records that are printed once all partitions were read.
    latest: Option<LatestPerKey>,
    notices: notices::Notices,
    open_transactions: open_transactions::OpenTransactions,
    /// In a group, where the records of each partition end in the output.
    output_offsets: OutputOffsets,
    stored_at: Instant,
    /// For a bounded read, the end offsets resolved so far.
    ends: Option<BTreeMap<TopicPartition, i64>>,
    /// Partitions whose end is not known yet.
    unknown_ends: BTreeSet<TopicPartition>,
    /// Partitions that were read up to their end.
    reached: BTreeSet<TopicPartition>,
    assignment: AssignmentWatcher<'a>,
    /// Whether a poll has returned records.
    has_fetched: bool,
    started_at: Instant,
    ends_requested_at: Instant,
    idle_since: Instant,
    last_match: checks::LastMatch,
    /// When the loop last looked for new topics and partitions.
    discovered_at: Instant,
}

impl<'a> ReadLoop<'a> {
    pub(super) fn new(
        request: &'a ConsumerRequest,
        start: StartPosition,
        consumer: &'a Consumer,
        finder: &'a PartitionFinder,
        stop: &'a StopSignal,
        printer: Printer<'a>,
    ) -> ReadLoop<'a> {
        let now = Instant::now();
        let group = request.config.string("group.id").unwrap_or_default();

        // A key with a schema can only be compared after decoding, which happens when it is
        // printed.
        let only_key = match (&printer.search.key, &printer.search.decoding) {
            (Some(key), None) => Some(key.bytes.clone()),
            _ => None,
        };
        let latest = request
            .latest
            .map(|latest| LatestPerKey::new(latest.memory_limit, only_key));

        ReadLoop {
            request,
            start,
            consumer,
            finder,
            stop,
            printer,
            latest,
            notices: notices::Notices::default(),
            open_transactions: open_transactions::OpenTransactions::default(),
            output_offsets: OutputOffsets::new(),
            stored_at: now,
            ends: None,
            unknown_ends: BTreeSet::new(),
            reached: BTreeSet::new(),
            assignment: AssignmentWatcher::new(consumer, group),
            has_fetched: false,
            started_at: now,
            ends_requested_at: now,
            idle_since: now,
            last_match: checks::LastMatch::new(0),
            discovered_at: now,
        }
    }

    /// Consumes until done, and returns why it stopped. May leave output in the buffer. `found`
    /// holds the partitions to read if the caller has just looked them up.
    pub(super) async fn run(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
        found: Option<FoundPartitions>,
    ) -> EndReason {
        let Err(end) = self.poll_until_end(session, writer, found).await;

        // `--latest` prints nothing after an incomplete read, because any value that it has
        // collected may be outdated.
        let end = match (end, self.latest.take()) {
            (EndReason::Done, Some(latest)) => {
                let printed = self.print_latest(session, writer, latest).await;
                printed.err().unwrap_or(EndReason::Done)
            }
            (EndReason::Idle, latest) if latest.is_some() || self.has_strict_end() => {
                self.timeout_error(session).into()
            }
            (EndReason::Done | EndReason::Idle, None)
                if self.request.awaits_max_messages && !self.printer.has_reached_limit() =>
            {
                self.too_few_error().into()
            }
            (end, _) => end,
        };

        self.printer.ended(end)
    }

    /// Returns whether the output is incomplete unless reading reaches the end offsets.
    fn has_strict_end(&self) -> bool {
        self.ends.is_some() && !self.request.mode.kafka_errors
    }

    fn timeout_error(&self, session: &Session) -> Failure {
        let problem = if self.request.by_group() && self.consumer.assignment().is_empty() {
            let group = self.assignment.group;
            format!("timed out before group '{group}' assigned any partition")
        } else {
            "timed out before the end of the topic".to_owned()
        };

        let flag = if session.is_short() {
            "--timeout"
        } else {
            "--timeout-ms"
        };
        Failure::new(problem)
            .with_code(ErrorCode::RequestTimedOut)
            .advise(format!("raise {flag}"))
    }

    fn too_few_error(&self) -> Failure {
        let wanted = record_count(self.request.max_messages.unwrap_or_default());
        let found = self.printer.count;
        TOO_FEW_RECORDS.attach(Failure::new(format!(
            "timed out after finding {found} of {wanted}"
        )))
    }

    /// Polls and prints until reading ends. Even a normal end is returned as an `EndReason`.
    async fn poll_until_end(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
        found: Option<FoundPartitions>,
    ) -> Result<Infallible, EndReason> {
        let stop = self.stop;
        tokio::select! {
            started = self.begin(session, found) => started?,
            reason = stop.wait() => return Err(EndReason::Stopped(reason)),
        }
        self.idle_since = Instant::now();
        self.last_match = checks::LastMatch::new(self.printer.count);

        loop {
            if self.printer.has_reached_limit() {
                return Err(EndReason::Done);
            }
            match stop.now() {
                StopReason::No => {}
                reason => return Err(EndReason::Stopped(reason)),
            }
            self.report_resets(session).await;
            self.store_offsets_if_due(writer).await?;
            self.check_match_timeout().await?;

            // Output is buffered only while more records are ready. Otherwise it is flushed before
            // the loop waits.
            let has_ready_records = self.poll(session, writer, Duration::ZERO).await?;
            if !has_ready_records {
                self.printer.flush_to_writer(writer).await?;
                tokio::select! {
                    checked = self.run_idle_checks(session) => checked?,
                    reason = stop.wait() => return Err(EndReason::Stopped(reason)),
                }

                let wait = self.next_poll_timeout(writer)?;
                let has_records = self.poll(session, writer, wait).await?;
                if !has_records {
                    continue;
                }
            }

            self.idle_since = Instant::now();
            self.has_fetched = true;
            self.notices.is_screen_empty = false;

            if self.request.by_group() {
                self.wait_for_reader(session, writer, commits::Until::Queued)
                    .await?;
            } else if self.printer.should_flush() {
                self.printer.flush_to_writer(writer).await?;
            }
        }
    }

    /// Polls and formats records, and returns whether there were any. Not cancel safe: records may
    /// be held while their schemas are fetched.
    async fn poll(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
        wait: Duration,
    ) -> Result<bool, EndReason> {
        if self.request.by_group() {
            self.poll_as_member(session, writer, wait).await
        } else {
            self.poll_assigned(session, wait).await
        }
    }

    async fn print_latest(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
        latest: LatestPerKey,
    ) -> Result<(), EndReason> {
        self.printer.progress.hide();

        for record in latest.finish(session) {
            self.printer.print_all(session, &[record]).await?;
            if self.printer.should_flush() {
                self.printer.flush_to_writer(writer).await?;
            }
        }
        Ok(())
    }

    /// Prints the totals of decoding and searching. Returns the number of printed records.
    pub(super) fn finish(mut self, session: &mut Session, end: &EndReason) -> u64 {
        self.printer.report_decoding_totals(session);
        self.print_search_hints(session, !matches!(end, EndReason::Failed(_)));
        self.printer.count
    }
}

fn now_ms() -> i64 {
    SystemClock::new().now_ms()
}

fn leaderless_error(partitions: &BTreeSet<TopicPartition>) -> Failure {
    let names = partitions::format_partitions(partitions);
    let (was, it_has) = if partitions.len() == 1 {
        ("was", "it has")
    } else {
        ("were", "they have")
    };

    Failure::new(format!("{names} {was} not read: {it_has} no leader")).advise("is a broker down?")
}
