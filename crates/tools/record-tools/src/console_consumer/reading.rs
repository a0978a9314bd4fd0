//! The console consumer's main loop: poll, format and write.
//!
//! Invariant: in a group, output is flushed before the next poll, which may commit offsets.

mod checks;
mod group;
mod notices;
mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use ottla_cli::connect;
use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client::ClientError;
use ottla_client::consumer::{Consumer, ConsumerError, ConsumerRecord, LentRecord, RecordHeader};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::internal::Collect;
use tokio::time::Instant;

use super::assignment::AssignmentWatcher;
use super::decoding::RecordDecoder;
use super::formatter::FormatError;
use super::in_pipe::UnreadOutput;
use super::latest::LatestPerKey;
use super::options::{ConsumerArgs, StartPosition};
use super::partitions::{self, FoundPartitions, PartitionChoice, PartitionFinder};
use super::printer::Printer;
use super::search::Search;
use super::stop::{StopReason, StopSignal};
use super::writer::Writer;
use crate::to_print::{AS_BYTES, PrintableRecord};

pub(crate) enum EndReason {
    /// All requested records were formatted.
    Done,
    /// No record arrived within `--timeout-ms`.
    Idle,
    Stopped(StopReason),
    Failed(anyhow::Error),
}

impl From<anyhow::Error> for EndReason {
    fn from(error: anyhow::Error) -> EndReason {
        EndReason::Failed(error)
    }
}

impl From<ClientError> for EndReason {
    fn from(error: ClientError) -> EndReason {
        EndReason::Failed(error.into())
    }
}

impl From<ConsumerError> for EndReason {
    fn from(error: ConsumerError) -> EndReason {
        EndReason::Failed(connect::unwrap_client_error(error))
    }
}

/// The result of processing the borrowed records of one poll.
#[derive(Default)]
struct PollOutcome {
    /// Partitions that were read up to their end.
    reached: Vec<TopicPartition>,
    /// The records deferred until a schema is fetched, starting with the first that needs it.
    waiting: Vec<ConsumerRecord>,
    end: Option<EndReason>,
}

pub(super) struct ReadLoop<'a> {
    request: &'a ConsumerArgs,
    /// The requested start position, unless the topic was created after the tool started.
    start: StartPosition,
    compat: bool,
    consumer: &'a Consumer,
    finder: &'a PartitionFinder,
    stop: &'a StopSignal,
    pub(super) printer: Printer<'a>,
    latest: Option<LatestPerKey>,
    notices: notices::Notices,
    /// Whether the hints for an empty search result were already printed.
    has_explained: bool,
    /// In a group, the offset of the first record of each partition that may not have been written.
    unwritten: BTreeMap<TopicPartition, i64>,
    in_pipe: UnreadOutput,
    /// For a bounded read, the end offsets resolved so far.
    ends: Option<BTreeMap<TopicPartition, i64>>,
    /// Partitions whose end is not known yet.
    unknown_ends: BTreeSet<TopicPartition>,
    /// Partitions that were read up to their end.
    reached: BTreeSet<TopicPartition>,
    assignment: AssignmentWatcher<'a>,
    /// Whether a poll has returned records.
    has_fetched: bool,
    began: Instant,
    /// When end offsets were last requested.
    asked: Instant,
    idle_since: Instant,
    discovered: Instant,
}

impl<'a> ReadLoop<'a> {
    pub(super) fn new(
        session: &Session,
        request: &'a ConsumerArgs,
        start: StartPosition,
        (consumer, finder): (&'a Consumer, &'a PartitionFinder),
        stop: &'a StopSignal,
        decoding: Option<Box<RecordDecoder>>,
        search: Search,
    ) -> ReadLoop<'a> {
        let now = Instant::now();
        // A key with a schema can only be compared after decoding, which happens when it is
        // printed.
        let only_key = search
            .key
            .as_ref()
            .filter(|_| search.decoding.is_none())
            .map(|key| key.bytes.clone());
        ReadLoop {
            request,
            start,
            compat: session.compat(),
            consumer,
            finder,
            stop,
            printer: Printer::new(session, request, stop, decoding, search),
            latest: request
                .latest_limit
                .map(|limit| LatestPerKey::new(limit, only_key)),
            notices: notices::Notices::default(),
            has_explained: false,
            unwritten: BTreeMap::new(),
            in_pipe: UnreadOutput::default(),
            ends: None,
            unknown_ends: BTreeSet::new(),
            reached: BTreeSet::new(),
            assignment: AssignmentWatcher::new(
                consumer,
                request.config.string("group.id").unwrap_or_default(),
            ),
            has_fetched: false,
            began: now,
            asked: now,
            idle_since: now,
            discovered: now,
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
        let Err(end) = self.try_run(session, writer, found).await;
        // After an incomplete read, any value that `--latest` has collected may be outdated.
        let end = match (end, self.latest.take()) {
            (EndReason::Done, Some(latest)) => self
                .print_latest(session, writer, latest)
                .await
                .err()
                .unwrap_or(EndReason::Done),
            (EndReason::Idle, Some(_)) => EndReason::Failed(
                Failure::new("timed out before the end of the topic")
                    .advise("raise --timeout-ms")
                    .into(),
            ),
            (end, _) => end,
        };
        self.printer.ended(end)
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
            if self.printer.is_due() {
                self.printer.flush_to_writer(writer).await?;
            }
        }
        Ok(())
    }

    /// Reports the records that the search has skipped since the last call, and likely mistakes.
    fn print_search_hints(&mut self, session: &mut Session, is_complete: bool) {
        self.printer.progress.hide();
        self.printer.search.conclude(session);
        let began_at_end = self.began_at_end();
        if let Some(key) = self.printer.search.key.as_mut().filter(|_| is_complete) {
            let is_hashed = matches!(self.request.partitions, PartitionChoice::OfKey(_));
            let hashed = is_hashed.then(|| {
                partitions::format_partitions(&self.consumer.assignment().into_iter().collect_set())
            });
            key.not_found(hashed.as_deref(), began_at_end)
                .into_iter()
                .for_each(|notice| session.warn(notice));
        }
    }

    fn began_at_end(&self) -> bool {
        !self.request.by_group
            && matches!(
                self.start,
                StartPosition::Configured | StartPosition::Latest
            )
    }

    /// Returns whether an interactive search of old records is still running without any match.
    fn needs_search_hint(&self) -> bool {
        let is_watched = self.request.is_search
            && self.printer.progress.is_visible()
            && !self.request.by_group
            && self.latest.is_none();
        is_watched
            && !self.has_explained
            && self.printer.count == 0
            && self.ends.is_none()
            && !self.began_at_end()
    }

    async fn try_run(
        &mut self,
        session: &mut Session,
        writer: &mut Writer,
        found: Option<FoundPartitions>,
    ) -> Result<Infallible, EndReason> {
        let stop = self.stop;
        tokio::select! {
            started = self.begin(session, found) => started?,
            ending = stop.wait() => return Err(EndReason::Stopped(ending)),
        }
        self.idle_since = Instant::now();
        loop {
            if self.printer.has_reached_limit() {
                return Err(EndReason::Done);
            }
            match self.stop.now() {
                StopReason::No => {}
                ending => return Err(EndReason::Stopped(ending)),
            }
            self.report_resets(session).await;
            if !self.poll(session, Duration::ZERO).await? {
                self.printer.flush_to_writer(writer).await?;
                tokio::select! {
                    looked = self.look(session) => looked?,
                    ending = stop.wait() => return Err(EndReason::Stopped(ending)),
                }
                let wait = self.next_poll_timeout()?;
                if !self.poll(session, wait).await? {
                    continue;
                }
            }
            self.idle_since = Instant::now();
            self.has_fetched = true;
            self.notices.is_screen_empty = false;
            if self.request.by_group {
                let bytes = self.printer.buffer.len();
                self.printer.flush_to_writer(writer).await?;
                self.written(writer, bytes).await?;
            } else if self.printer.is_due() {
                self.printer.flush_to_writer(writer).await?;
            }
        }
    }

    /// Polls and formats records, and returns whether there were any. Not cancel safe: records may
    /// be held while their schemas are fetched.
    async fn poll(&mut self, session: &mut Session, wait: Duration) -> Result<bool, EndReason> {
        let (consumer, stop) = (self.consumer, self.stop);
        if self.request.by_group {
            let records = tokio::select! {
                biased;
                records = consumer.poll(wait) => records?,
                ending = stop.wait() => return Err(EndReason::Stopped(ending)),
            };
            self.take(session, &records).await?;
            return Ok(!records.is_empty());
        }
        // Without a group there is no need to seek back, so records are borrowed, not copied.
        let (count_before, bytes_before) = (self.printer.count, self.printer.buffer.len());
        let mut lent = PollOutcome::default();
        let visiting = async {
            match self.latest {
                Some(_) => {
                    consumer
                        .poll_visit(wait, |record| {
                            self.process_borrowed_record::<true>(session, record, &mut lent)
                        })
                        .await
                }
                None => {
                    consumer
                        .poll_visit(wait, |record| {
                            self.process_borrowed_record::<false>(session, record, &mut lent)
                        })
                        .await
                }
            }
        };
        let found = tokio::select! {
            biased;
            count = visiting => count? > 0,
            ending = stop.wait() => return Err(EndReason::Stopped(ending)),
        };
        if let Err(end) = self.printer.print_all(session, &lent.waiting).await {
            lent.end = Some(end);
        }
        self.printer.progress.add(
            self.printer.count - count_before,
            (self.printer.buffer.len().saturating_sub(bytes_before)) as u64,
        );
        // Pause the partitions that have reached their end offset.
        if !lent.reached.is_empty() {
            let _ = consumer.pause(&lent.reached);
            self.reached.extend(lent.reached);
        }
        match lent.end {
            Some(end) => Err(end),
            None => Ok(found),
        }
    }

    /// Formats a record, or with `LATEST` collects it, unless it is after the end of its partition.
    fn process_borrowed_record<const LATEST: bool>(
        &mut self,
        session: &mut Session,
        lent: &LentRecord<'_>,
        outcome: &mut PollOutcome,
    ) {
        if outcome.end.is_some() {
            return;
        }
        if self.printer.has_reached_limit() {
            outcome.end = Some(EndReason::Done);
            return;
        }
        let LentRecord {
            topic_partition,
            record,
            ..
        } = lent;
        if let Some(end) = self
            .ends
            .as_mut()
            .and_then(|ends| ends.get_mut(topic_partition))
        {
            if self
                .request
                .to
                .is_some_and(|to| record.timestamp >= to && to <= now_ms())
            {
                *end = record.offset.min(*end);
            }
            if record.offset >= end.saturating_sub(1) && !outcome.reached.contains(topic_partition)
            {
                outcome.reached.push((*topic_partition).clone());
            }
            if record.offset >= *end {
                return;
            }
        }
        // Without headers this allocates nothing.
        let headers = record.headers().map(|(key, value)| RecordHeader {
            key: Bytes::copy_from_slice(key),
            value: value.map(Bytes::copy_from_slice),
        });
        let headers: Vec<RecordHeader> = headers.collect();
        let to_print = PrintableRecord {
            topic: &topic_partition.topic,
            partition: topic_partition.partition,
            offset: record.offset,
            leader_epoch: lent.leader_epoch,
            delivery_count: None,
            timestamp: record.timestamp,
            timestamp_type: lent.timestamp_type,
            key: record.key,
            value: record.value,
            headers: &headers,
            shown: AS_BYTES,
        };
        if LATEST {
            self.printer.progress.scan();
            if let Some(latest) = self.latest.as_mut().filter(|_| {
                self.request
                    .latest_before
                    .is_none_or(|to| record.timestamp < to)
            }) {
                outcome.end = latest
                    .add(topic_partition, &to_print)
                    .err()
                    .map(EndReason::Failed);
            }
            return;
        }
        let is_done = if outcome.waiting.is_empty() {
            self.printer.print_one(session, &to_print)
        } else {
            Ok(false)
        };
        match is_done {
            Ok(true) => {}
            Ok(false) => outcome.waiting.push(to_print.to_record()),
            Err(end) => outcome.end = Some(end),
        }
    }

    /// Waits until the writer has drained its queue.
    async fn written(&mut self, writer: &mut Writer, bytes: usize) -> Result<(), EndReason> {
        let stop = self.stop;
        tokio::select! {
            drained = writer.drain() => drained.map_err(|_| EndReason::Stopped(StopReason::HangUp))?,
            ending = stop.wait() => return Err(EndReason::Stopped(ending)),
        }
        self.in_pipe.add(bytes, std::mem::take(&mut self.unwritten));
        Ok(())
    }

    /// Sets the positions at which the group resumes. Returns the number of printed records.
    pub(super) fn finish(mut self, session: &mut Session, printed: bool, end: &EndReason) -> u64 {
        if let Some(decoding) = &self.printer.decoding {
            decoding.conclude(session);
        }
        self.print_search_hints(session, !matches!(end, EndReason::Failed(_)));
        // Ctrl-C also kills a pipe's reader, but in that case treat the records as read.
        let is_signalled = matches!(
            self.stop.now(),
            StopReason::Signal(_) | StopReason::SecondSignal
        );
        let is_closed =
            (!printed || matches!(end, EndReason::Stopped(StopReason::HangUp))) && !is_signalled;
        let is_unused = is_closed && !session.terminals.stdout && !self.compat;
        let mut again = if printed && !is_unused {
            BTreeMap::new()
        } else {
            self.unwritten
        };
        if is_unused {
            again.extend(self.in_pipe.offsets());
            if !again.is_empty() && !session.quiet() {
                session.warn(
                    "the output was closed, so the group gets the last records again; \
                     --max-messages takes an exact number",
                );
            }
        }
        for (partition, offset) in &again {
            let _ = self.consumer.seek(partition, *offset);
        }
        self.printer.count
    }
}

fn now_ms() -> i64 {
    SystemClock::new().now_ms()
}

fn leaderless_error(partitions: &BTreeSet<TopicPartition>) -> anyhow::Error {
    let (was, it) = if partitions.len() == 1 {
        ("was", "it has")
    } else {
        ("were", "they have")
    };
    Failure::new(format!(
        "{} {was} not read: {it} no leader",
        partitions::format_partitions(partitions)
    ))
    .advise("is a broker down?")
    .into()
}

pub(crate) fn with_record_position(
    record: &PrintableRecord<'_>,
    error: FormatError,
) -> anyhow::Error {
    let place = format!(
        "the record at offset {} of {}-{} cannot be printed",
        record.offset, record.topic, record.partition
    );
    let cause = Failure::new(format!("{place}: {error}"))
        .with_java_exception("org.apache.kafka.common.errors.SerializationException".to_owned());
    anyhow::Error::from(cause).context(error).context(place)
}
