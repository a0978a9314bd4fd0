//! The main loop of the console consumer: it polls, formats the records and passes them to the
//! writer until reading ends.
//!
//! Invariant: in a group, everything before a position is written before the next poll, because
//! that poll may commit the position.

mod checks;
mod group;
mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use ottla_wire::internal::Collect;
use tokio::time::Instant;

use super::decoding::Decoding;
use super::formatter::FormatError;
use super::in_pipe::InPipe;
use super::options::{Request, Start};
use super::partitions::{self, Choice, Finder};
use super::progress::Progress;
use super::search::Search;
use super::stop::{Ending, Stop};
use super::waiting::IdleMember;
use super::writer::Writer;
use crate::client::ClientError;
use crate::client::consumer::{Consumer, ConsumerError, ConsumerRecord, LentRecord, RecordHeader};
use crate::common::clock::{Clock, SystemClock};
use crate::common::topic_partition::TopicPartition;
use crate::connect;
use crate::exit::Failure;
use crate::readable;
use crate::session::Session;
use crate::to_print::{AS_BYTES, Shown, ToPrint};

/// The size at which the buffer is passed to the writer, even if more records are available.
const BUFFER: usize = 256 << 10;
/// How long a search keeps the records that it has found, so that it need not write each alone.
const HELD: Duration = Duration::from_millis(100);

/// Why reading ended.
pub(crate) enum End {
    /// All requested records were formatted.
    Done,
    /// No record arrived within `--timeout-ms`.
    Idle,
    Stopped(Ending),
    Failed(anyhow::Error),
}

impl From<anyhow::Error> for End {
    fn from(error: anyhow::Error) -> End {
        End::Failed(error)
    }
}

impl From<ClientError> for End {
    fn from(error: ClientError) -> End {
        End::Failed(error.into())
    }
}

impl From<ConsumerError> for End {
    fn from(error: ConsumerError) -> End {
        End::Failed(connect::unwrapped(error))
    }
}

/// The result of visiting the records of one poll.
#[derive(Default)]
struct Lent {
    /// Partitions that were read up to their end.
    reached: Vec<TopicPartition>,
    /// The first record whose schema is not known yet, and all after it.
    waiting: Vec<ConsumerRecord>,
    end: Option<End>,
}

/// The state of reading, from the first poll to the end.
pub(super) struct Reading<'a> {
    request: &'a Request,
    /// The start from the request, unless the topic was created after the call.
    start: Start,
    compat: bool,
    consumer: &'a Consumer,
    finder: &'a Finder,
    stop: &'a Stop,
    decoding: Option<Box<Decoding>>,
    search: Search,
    /// Whether the user was told before the end why a search may have found nothing.
    has_explained: bool,
    progress: Progress,
    count: u64,
    /// Formatted records that the writer does not have yet.
    buffer: Vec<u8>,
    /// In a group, the offset of the first record of each partition that may not have been written.
    unwritten: BTreeMap<TopicPartition, i64>,
    in_pipe: InPipe,
    /// Whether the user knows that the template prints a deletion like an empty value.
    knows_of_deletions: bool,
    /// Whether to say how to decode the next value that seems to have a schema.
    hints_at_schemas: bool,
    /// If reading stops at the ends of the partitions, their end offsets as far as they are known.
    ends: Option<BTreeMap<TopicPartition, i64>>,
    /// Partitions whose end is not known yet.
    endless: BTreeSet<TopicPartition>,
    /// Partitions that were read up to their end.
    reached: BTreeSet<TopicPartition>,
    /// How many checks in a row found that this member of the group has no partition.
    looks_without_partition: u32,
    idle_member: Option<IdleMember>,
    began: Instant,
    /// When the leaders were last asked for the ends of partitions.
    asked: Instant,
    handed_over: Instant,
    idle_since: Instant,
    discovered: Instant,
}

impl<'a> Reading<'a> {
    pub(super) fn new(
        session: &Session,
        request: &'a Request,
        start: Start,
        (consumer, finder): (&'a Consumer, &'a Finder),
        stop: &'a Stop,
        decoding: Option<Box<Decoding>>,
        search: Search,
    ) -> Reading<'a> {
        let now = Instant::now();
        let watches = request.by_group && session.terminals.stderr && !session.compat() && !session.quiet();
        Reading {
            request,
            start,
            compat: session.compat(),
            consumer,
            finder,
            stop,
            decoding,
            search,
            has_explained: false,
            progress: Progress::new(session, request.is_search),
            count: 0,
            buffer: Vec::with_capacity(2 * BUFFER),
            unwritten: BTreeMap::new(),
            in_pipe: InPipe::default(),
            knows_of_deletions: session.quiet() || !request.formatter.hides_deletions(),
            hints_at_schemas: request.hints_at_schemas,
            ends: None,
            endless: BTreeSet::new(),
            reached: BTreeSet::new(),
            looks_without_partition: 0,
            idle_member: watches.then(IdleMember::default),
            began: now,
            asked: now,
            handed_over: now,
            idle_since: now,
            discovered: now,
        }
    }

    /// Reads until there is a reason to end, and returns that reason. Afterwards the buffer may
    /// still contain formatted records.
    pub(super) async fn run(&mut self, session: &mut Session, writer: &mut Writer) -> End {
        let Err(end) = self.try_run(session, writer).await;
        self.progress.hide();
        match (end, self.stop.now()) {
            // A signal has interrupted a filter.
            (End::Failed(error), signal @ Ending::Signal(_)) if self.request.is_search && error.is::<FormatError>() => End::Stopped(signal),
            (end, _) => end,
        }
    }

    /// Tells the user what a search has left out since the last call, and why it may be wrong.
    fn explain_search(&mut self, session: &mut Session, is_complete: bool) {
        self.progress.hide();
        self.search.conclude(session);
        let began_at_end = self.began_at_end();
        if let Some(key) = self.search.key.as_mut().filter(|_| is_complete) {
            let is_hashed = matches!(self.request.partitions, Choice::OfKey(_));
            let hashed = is_hashed.then(|| partitions::named(&self.consumer.assignment().into_iter().collect_set()));
            key.not_found(hashed.as_deref(), began_at_end).into_iter().for_each(|notice| session.warn(notice));
        }
    }

    fn began_at_end(&self) -> bool {
        !self.request.by_group && matches!(self.start, Start::Configured | Start::Latest)
    }

    /// Returns whether a user watches a search of old records that has found nothing, and goes on.
    fn owes_explanation(&self) -> bool {
        let is_watched = self.request.is_search && self.progress.is_wanted() && !self.request.by_group;
        is_watched && !self.has_explained && self.count == 0 && self.ends.is_none() && !self.began_at_end()
    }

    async fn try_run(&mut self, session: &mut Session, writer: &mut Writer) -> Result<Infallible, End> {
        let stop = self.stop;
        tokio::select! {
            started = self.begin(session) => started?,
            ending = stop.wait() => return Err(End::Stopped(ending)),
        }
        self.idle_since = Instant::now();
        loop {
            if self.is_enough() {
                return Err(End::Done);
            }
            match self.stop.now() {
                Ending::No => {}
                ending => return Err(End::Stopped(ending)),
            }
            if !self.poll(session, Duration::ZERO).await? {
                self.hand_over(writer).await?;
                tokio::select! {
                    looked = self.look(session) => looked?,
                    ending = stop.wait() => return Err(End::Stopped(ending)),
                }
                let wait = self.longest_wait()?;
                if !self.poll(session, wait).await? {
                    continue;
                }
            }
            self.idle_since = Instant::now();
            if self.request.by_group {
                let bytes = self.buffer.len();
                self.hand_over(writer).await?;
                self.written(writer, bytes).await?;
            } else if self.buffer.len() >= BUFFER || (self.request.is_search && self.handed_over.elapsed() >= HELD) {
                self.hand_over(writer).await?;
            }
        }
    }

    /// Waits for records and formats them. Returns whether there were any. The future must not be
    /// dropped, because it may hold records while it waits for their schema.
    async fn poll(&mut self, session: &mut Session, wait: Duration) -> Result<bool, End> {
        let (consumer, stop) = (self.consumer, self.stop);
        if self.request.by_group {
            let records = tokio::select! {
                biased;
                records = consumer.poll(wait) => records?,
                ending = stop.wait() => return Err(End::Stopped(ending)),
            };
            self.take(session, &records).await?;
            return Ok(!records.is_empty());
        }
        // Without a group the consumer never has to return to a record, so the records are borrowed
        // instead of copied.
        let (count_before, bytes_before) = (self.count, self.buffer.len());
        let mut lent = Lent::default();
        let found = tokio::select! {
            biased;
            count = consumer.poll_visit(wait, |record| self.take_lent(session, record, &mut lent)) => count? > 0,
            ending = stop.wait() => return Err(End::Stopped(ending)),
        };
        if let Err(end) = self.print_all(session, &lent.waiting).await {
            lent.end = Some(end);
        }
        self.progress.add(self.count - count_before, (self.buffer.len().saturating_sub(bytes_before)) as u64);
        // Nothing after the end is needed, so the consumer can stop fetching these partitions.
        if !lent.reached.is_empty() {
            let _ = consumer.pause(&lent.reached);
            self.reached.extend(lent.reached);
        }
        match lent.end {
            Some(end) => Err(end),
            None => Ok(found),
        }
    }

    /// Formats a record unless it is after the end of its partition.
    fn take_lent(&mut self, session: &mut Session, lent: &LentRecord<'_>, outcome: &mut Lent) {
        if outcome.end.is_some() {
            return;
        }
        if self.is_enough() {
            outcome.end = Some(End::Done);
            return;
        }
        let LentRecord { topic_partition, record, .. } = lent;
        if let Some(end) = self.ends.as_mut().and_then(|ends| ends.get_mut(topic_partition)) {
            if self.request.to.is_some_and(|to| record.timestamp >= to && to <= now_ms()) {
                *end = record.offset.min(*end);
            }
            if record.offset >= end.saturating_sub(1) && !outcome.reached.contains(topic_partition) {
                outcome.reached.push((*topic_partition).clone());
            }
            if record.offset >= *end {
                return;
            }
        }
        // Without headers this allocates nothing.
        let headers = record
            .headers()
            .map(|(key, value)| RecordHeader { key: Bytes::copy_from_slice(key), value: value.map(Bytes::copy_from_slice) });
        let headers: Vec<RecordHeader> = headers.collect();
        let to_print = ToPrint {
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
        let is_done = if outcome.waiting.is_empty() { self.print_one(session, &to_print) } else { Ok(false) };
        match is_done {
            Ok(true) => {}
            Ok(false) => outcome.waiting.push(to_print.to_record()),
            Err(end) => outcome.end = Some(end),
        }
    }

    /// Formats records that were read without a group, and waits for their schemas.
    async fn print_all(&mut self, session: &mut Session, records: &[ConsumerRecord]) -> Result<(), End> {
        for record in records {
            if self.is_enough() {
                return Err(End::Done);
            }
            let record = ToPrint::from(record);
            while !self.print_one(session, &record)? {
                self.fetch_schemas(&record).await?;
            }
        }
        Ok(())
    }

    async fn fetch_schemas(&mut self, record: &ToPrint<'_>) -> Result<(), End> {
        let stop = self.stop;
        for decoding in [&mut self.search.decoding, &mut self.decoding].into_iter().flatten() {
            tokio::select! {
                fetched = decoding.fetch(record) => fetched?,
                ending = stop.wait() => return Err(End::Stopped(ending)),
            }
        }
        Ok(())
    }

    fn is_enough(&self) -> bool {
        self.request.max_messages.is_some_and(|max| self.count >= max)
    }

    /// Formats a record if it is in the requested time range and passes the filter. Returns false,
    /// and does nothing, if its schemas have to be fetched first.
    fn print_one(&mut self, session: &mut Session, record: &ToPrint<'_>) -> Result<bool, End> {
        let from = if let Start::Time(from) = self.request.start { from } else { i64::MIN };
        let to = self.request.to.unwrap_or(i64::MAX);
        let is_early = matches!(self.start, Start::AtLeast(first) if record.offset < first);
        // A record without a timestamp is in every time range.
        if is_early || (record.timestamp >= 0 && !(from..to).contains(&record.timestamp)) {
            return Ok(true);
        }
        let start = self.buffer.len();
        let Some(is_found) = self.search.passes(record) else { return Ok(false) };
        let selected = self.search.selected();
        let written = match (is_found, &mut self.decoding) {
            (Ok(false), _) => Ok(false),
            (Err(_), _) if self.stop.now() != Ending::No => return Err(End::Stopped(self.stop.now())),
            (Err(error), _) => Err(error),
            (Ok(true), None) => write_if_wanted(self.request, record, selected, &mut self.buffer),
            (Ok(true), Some(decoding)) => {
                if !decoding.decode(record) {
                    return Ok(false);
                }
                if decoding.problem().is_some() {
                    self.progress.hide();
                }
                decoding.current(session, record).and_then(|decoded| write_if_wanted(self.request, &decoded, selected, &mut self.buffer))
            }
        };
        self.progress.scan();
        for decoding in [&self.search.decoding, &self.decoding].into_iter().flatten() {
            decoding.tell(session, || self.progress.hide());
        }
        if matches!(written, Ok(false)) {
            return Ok(true);
        }
        if record.value.is_none() && !std::mem::replace(&mut self.knows_of_deletions, true) {
            self.progress.hide();
            session.warn("a deletion is printed like an empty value; --formatter-property null.literal=NULL tells them apart");
        }
        let stays_bytes = |value| self.decoding.as_ref().is_none_or(|decoding| decoding.takes_for_long(value));
        if self.hints_at_schemas && record.value.is_some_and(|value| readable::may_have_schema_id(value) && stays_bytes(value)) {
            self.hints_at_schemas = false;
            self.progress.hide();
            session.warn("a value seems to have a schema; --schema-registry URL prints it as JSON");
        }
        let Err(error) = written else {
            self.count += 1;
            return Ok(true);
        };
        // Kafka's tool prints the columns before the one that fails, and counts the record.
        if self.compat {
            self.count += 1;
        } else {
            self.buffer.truncate(start);
        }
        if !self.request.skip_errors {
            return Err(End::Failed(explained(record, error)));
        }
        self.progress.hide();
        session.warn(format_args!("skipped: {}", crate::exit::one_line(&explained(record, error))));
        Ok(true)
    }

    /// Passes the formatted records to the writer.
    async fn hand_over(&mut self, writer: &mut Writer) -> Result<(), End> {
        let stop = self.stop;
        self.handed_over = Instant::now();
        let must_wait = self.progress.make_room(&self.buffer);
        let sending = async {
            writer.send(&mut self.buffer).await?;
            if must_wait { writer.drain().await } else { Ok(()) }
        };
        tokio::select! {
            sent = sending => sent.map_err(|_| End::Stopped(Ending::HangUp)),
            ending = stop.wait() => Err(End::Stopped(ending)),
        }
    }

    /// Waits until the writer has written everything that it was given.
    async fn written(&mut self, writer: &mut Writer, bytes: usize) -> Result<(), End> {
        let stop = self.stop;
        tokio::select! {
            drained = writer.drain() => drained.map_err(|_| End::Stopped(Ending::HangUp))?,
            ending = stop.wait() => return Err(End::Stopped(ending)),
        }
        self.in_pipe.add(bytes, std::mem::take(&mut self.unwritten));
        Ok(())
    }

    /// Prints the rest of the buffer. Returns whether it was written.
    pub(super) async fn print(&mut self, writer: &mut Writer) -> bool {
        writer.send(&mut self.buffer).await.is_ok() && writer.drain().await.is_ok()
    }

    /// Sets the positions from which the group will continue. Returns how many records were
    /// printed.
    pub(super) fn finish(mut self, session: &mut Session, printed: bool, end: &End) -> u64 {
        if let Some(decoding) = &self.decoding {
            decoding.conclude(session);
        }
        self.explain_search(session, !matches!(end, End::Failed(_)));
        // Ctrl-C also ends the reader of a pipe, but then the user has seen the records.
        let is_signalled = matches!(self.stop.now(), Ending::Signal(_) | Ending::Again);
        let is_closed = (!printed || matches!(end, End::Stopped(Ending::HangUp))) && !is_signalled;
        let is_unused = is_closed && !session.terminals.stdout && !self.compat;
        let mut again = if printed && !is_unused { BTreeMap::new() } else { self.unwritten };
        if is_unused {
            again.extend(self.in_pipe.offsets());
            if !again.is_empty() && !session.quiet() {
                session.warn("the output was closed, so the group gets the last records again; --max-messages takes an exact number");
            }
        }
        for (partition, offset) in &again {
            let _ = self.consumer.seek(partition, *offset);
        }
        self.count
    }
}

/// Formats a record if it passes the filter, and returns whether it does. If texts were selected, it
/// is formatted once with each as its value.
#[inline]
fn write_if_wanted(request: &Request, record: &ToPrint<'_>, selected: &[Vec<u8>], out: &mut Vec<u8>) -> Result<bool, FormatError> {
    if !request.filter.passes(record)? {
        return Ok(false);
    }
    if selected.is_empty() {
        request.formatter.write(record, out)?;
    }
    for text in selected {
        request.formatter.write(&ToPrint { value: Some(text), shown: &[record.shown[0], Shown::Bytes], ..*record }, out)?;
    }
    Ok(true)
}

fn now_ms() -> i64 {
    SystemClock::new().now_ms()
}

/// Returns the error for partitions that were not read because they have no leader.
fn not_read(partitions: &BTreeSet<TopicPartition>) -> anyhow::Error {
    let (was, it) = if partitions.len() == 1 { ("was", "it has") } else { ("were", "they have") };
    Failure::new(format!("{} {was} not read: {it} no leader", partitions::named(partitions))).advise("is a broker down?").into()
}

/// Adds to an error which record cannot be printed.
pub(crate) fn explained(record: &ToPrint<'_>, error: FormatError) -> anyhow::Error {
    let place = format!("the record at offset {} of {}-{} cannot be printed", record.offset, record.topic, record.partition);
    let cause = Failure::new(format!("{place}: {error}")).thrown_as("org.apache.kafka.common.errors.SerializationException".to_owned());
    anyhow::Error::from(cause).context(error).context(place)
}
