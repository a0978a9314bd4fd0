//! `kafka-console-producer` sends the lines of standard input as records.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: the tool counts records that were
//! not delivered on standard error, and exits with code 1 if there are any. If the cluster or topic
//! does not exist, it reports an error before it sends anything. It keeps bytes that are not UTF-8,
//! and uses the client's defaults for missing flags.
//!
//! Beyond Kafka's tool: JSON records, fixed keys, headers, partitions and timestamps, deletions,
//! generated records, and on a terminal a line editor and partitions that take turns for lines
//! without a key.
//!
//! Like Kafka's tool, this one begins no transactions, so with `transactional.id` the first record
//! is an error.
//!
//! Invariant: the tool sends everything that it has read before it ends, whether the input ends, a
//! line is not a record, or the user presses Ctrl-C (then only for a short time). Source:
//! `org.apache.kafka.tools.ConsoleProducer`.

mod destination;
mod encoding;
mod generate;
mod input;
mod json_input;
mod lookahead;
mod options;
mod prompt;
mod reader;
mod schemas;
mod template_reader;
mod topic_configs;

pub use json_input::read_all;
pub use options::READER_PROPERTIES;
pub use ottla_generator::quickstarts::NAMES as QUICKSTARTS;

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context;
use ottla_schema::SchemaType;
use tokio::sync::Notify;

use destination::{Asked, Destination};
use encoding::Encoding;
use generate::Generated;
use input::{Blocks, Lines};
use json_input::Records;
use options::{Input, Request};
use prompt::{Prompt, Typed};

use super::args::Options;
use super::exit::{Exit, Failure};
use super::lost_brokers::Notices;
use super::output::{Format, print_json};
use super::record_json::{self, RecordJsonError, RecordRead};
use super::session::Session;
use super::signals::{Signals, end_if_stuck};
use super::{Parser, Tool, connect};
use crate::client::producer::{Producer, ProducerRecord};
use crate::client::{ApiError, ClientConfig, ClientError, TransactionError};
use crate::common::clock::{Clock, SystemClock};
use crate::common::text::{self, Utf8Reader};
use crate::protocol::batch::RecordHeader;
use crate::protocol::error_code::ErrorCode;

pub const TOOL: Tool = Tool {
    name: "kafka-console-producer",
    parser: Parser::Jopt,
    command: options::command,
    run: |session, options| run(session, options, None),
};

/// The number of lines that can share one timestamp if they were read together. Reading the clock
/// costs more than everything else that this tool does for a line.
const SAME_TIME: u64 = 64;
/// The time limit for closing connections after everything is delivered.
const CLOSE_WITHIN: Duration = Duration::from_secs(1);
/// The time limit for delivering records after Ctrl-C.
const HURRY: Duration = Duration::from_millis(1500);
/// How much longer than its record a line may be, for separators and the names of fields.
const LINE_OVERHEAD: usize = 64 << 10;
/// The most bytes that JSON needs for one byte, as in `\u0000`.
const JSON_ESCAPE: usize = 6;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Runs the tool. With `confluents`, the default line reader is Confluent's for that format.
pub(crate) fn run(session: &mut Session, options: &Options, confluents: Option<SchemaType>) -> anyhow::Result<Exit> {
    options::check(session, options)?;
    let request = Request::read(session, options, confluents)?;
    let config = options::producer_config(session, options)?;
    // The main thread reads the records; the runtime's thread compresses and sends the batches.
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().context("cannot start the runtime")?;
    let result = runtime.block_on(end_if_stuck(session.program().to_owned(), produce(session, &request, &config)));
    // This does not wait for names that are still being resolved.
    runtime.shutdown_background();
    result
}

async fn produce(session: &mut Session, request: &Request, config: &ClientConfig) -> anyhow::Result<Exit> {
    let mut signals = Signals::listen().context("cannot listen for signals")?;
    let encoding = match &request.schemas {
        Some(schemas) => tokio::select! {
            encoding = Box::pin(Encoding::prepare(session, schemas, request.topic.as_deref())) => encoding?,
            exit = signals.next() => return Ok(exit),
        },
        None => None,
    };
    let generated = match &request.input {
        Input::Generated(generation) => Some(Generated::new(session, generation, encoding.as_ref().map_or([None; 2], Encoding::loaded))?),
        _ => None,
    };
    let connecting = connect::reach_or_begin::<Producer>(session, config, Some(connect::call_limit(config)));
    let producer = tokio::select! {
        producer = connecting => producer?,
        exit = signals.next() => return Ok(exit),
    };
    let is_typed = session.terminals.stdin && session.terminals.stdout && !session.compat() && generated.is_none();
    let _printing = (!is_typed).then(|| session.tell_of_lost_brokers(producer.cluster()));
    let mut sending = Sending::new(&producer, request, config, is_typed, encoding);
    let mut ended = tokio::select! {
        result = sending.all(session, generated) => result,
        exit = signals.next() => Ok(Some(exit)),
    };
    if let Ok(None) | Err(_) = ended {
        let flushing = async {
            if is_typed {
                let notice = "the last records are not delivered yet; Ctrl-C gives them up";
                session.patiently("Sending the last records", notice, producer.flush()).await;
            } else {
                producer.flush().await;
            }
        };
        tokio::select! {
            () = flushing => {}
            exit = signals.next() => ended = Ok(Some(exit)),
        }
    }
    let Sending { outcomes, accepted, .. } = sending;
    let is_interrupted = matches!(ended, Ok(Some(_)));
    tokio::select! {
        _ = producer.close(if is_interrupted { HURRY } else { CLOSE_WITHIN }) => {}
        // A second Ctrl-C ends the tool immediately.
        _ = signals.next() => {}
    }
    drop(producer);
    let failed = outcomes.summary(accepted, request.input.unit());
    if let Some(failure) = &failed {
        session.report(failure);
    }
    if session.format() == Format::Json {
        print_json(session, &serde_json::json!({"records": accepted, "failed": outcomes.failed()}))?;
    }
    match ended? {
        Some(interrupted) => Ok(interrupted),
        None if failed.is_some() && !session.compat() => Ok(Exit::FAILURE),
        None => Ok(Exit::SUCCESS),
    }
}

/// Counts the records that were not delivered. The producer's task updates it.
#[derive(Default)]
struct Outcomes {
    failed: AtomicU64,
    /// The line and the error of the first record that failed.
    first: Mutex<Option<(u64, ClientError)>>,
    news: Notify,
}

impl Outcomes {
    fn fail(&self, line: u64, error: ClientError) {
        self.failed.fetch_add(1, Ordering::Relaxed);
        self.first.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert((line, error));
        self.news.notify_one();
    }

    fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// Returns how many records were lost and why the first one was, or `None` if none was lost.
    fn summary(&self, offered: u64, unit: &str) -> Option<anyhow::Error> {
        let first = self.first.lock().unwrap_or_else(PoisonError::into_inner);
        let (line, error) = first.as_ref()?;
        let mut why = match error {
            ClientError::Closed(_) => "no broker took it before the end".to_owned(),
            error => error.to_string(),
        };
        if error.is(ErrorCode::MessageTooLarge) {
            let limit =
                if why.contains("max.request.size") { "raise it with --command-property" } else { "raise the topic's max.message.bytes" };
            why = format!("{}; {limit}", why.trim_end_matches('.'));
        }
        let summary = match self.failed() {
            1 => format!("{unit} {line} was not delivered: {why}"),
            failed => format!("{failed} of {offered} records were not delivered, beginning with {unit} {line}: {why}"),
        };
        Some(Failure::new(summary).caused_by(error).into())
    }
}

/// Turns lines into records and hands them to the producer.
struct Sending<'a> {
    producer: &'a Producer,
    request: &'a Request,
    /// Whether a user types the lines.
    is_typed: bool,
    /// Whether typed lines without a key go to each partition in turn. This is off if the user has
    /// set a partitioner.
    takes_turns: bool,
    outcomes: Arc<Outcomes>,
    destination: Destination<'a>,
    encoding: Option<Encoding<'a>>,
    /// Whether keys and values are JSON that a schema encodes.
    by_schema: [bool; 2],
    /// The number of records that were passed to the producer.
    accepted: u64,
    /// The number of the current line, counted from 1.
    line: u64,
    /// `max.request.size`, which no record can exceed.
    max_size: usize,
    /// Collects JSON records that are spread over several lines.
    records: Records,
    /// Whether a line was read as Latin-1 because it is not UTF-8.
    is_latin1: bool,
    /// The headers of the current record. All records reuse this list, which saves allocations.
    headers: Vec<RecordHeader>,
    /// When the current lines were read, in milliseconds since the epoch. It is set when the first
    /// of them becomes a record.
    read_ms: Option<i64>,
    clock: SystemClock,
}

impl<'a> Sending<'a> {
    fn new(
        producer: &'a Producer,
        request: &'a Request,
        config: &ClientConfig,
        is_typed: bool,
        encoding: Option<Encoding<'a>>,
    ) -> Sending<'a> {
        let outcomes = Arc::<Outcomes>::default();
        let told = Arc::clone(&outcomes);
        producer.set_failure_listener(Arc::new(move |line, error| told.fail(line, error)));
        Sending {
            producer,
            request,
            is_typed,
            takes_turns: is_typed && !config.is_set("partitioner.class"),
            outcomes,
            destination: Destination::new(producer, config.millis("max.block.ms"), request.needs_topic),
            by_schema: encoding.as_ref().map_or([false; 2], Encoding::parts),
            encoding,
            accepted: 0,
            line: 0,
            max_size: config.size("max.request.size"),
            records: Records::default(),
            is_latin1: false,
            headers: Vec::new(),
            read_ms: None,
            clock: SystemClock::new(),
        }
    }

    /// Sends the whole input. Returns early with an error at the first line that is not a record,
    /// and with `--sync` at the first record that fails. Returns an exit code if the user
    /// interrupted the tool.
    async fn all(&mut self, session: &mut Session, generated: Option<Generated>) -> anyhow::Result<Option<Exit>> {
        // The user learns of a misspelt topic before typing a record.
        if let Some(topic) = self.request.topic.as_deref().filter(|_| self.request.needs_topic) {
            self.destination.exists(topic).await?;
        }
        if let Some(generated) = generated {
            return Box::pin(self.generate(session, generated)).await.map(|()| None);
        }
        if matches!(self.request.input, Input::OneTombstone) {
            self.line(session, &[]).await?;
            return Ok(None);
        }
        let exit = if self.is_typed { self.typed(session).await? } else { self.piped(session).await.map(|()| None)? };
        self.records.finish()?;
        Ok(exit)
    }

    /// Sends generated records up to their count, or until one is not delivered.
    async fn generate(&mut self, session: &mut Session, mut generated: Generated) -> anyhow::Result<()> {
        let request = self.request;
        let (topic, Request { partition, timestamp, .. }) = (request.topic.as_deref().unwrap_or_default(), request);
        while self.outcomes.failed() == 0
            && let Some((key, value)) = generated.next().await?
        {
            self.line += 1;
            let (key, value) = (key.as_ref().map(String::as_bytes).or(request.key.as_deref()), Some(value.as_bytes()));
            let record = ProducerRecord { topic, partition: *partition, timestamp: *timestamp, key, value, headers: &request.headers };
            self.offer(session, record, None).await?;
            if self.line.is_multiple_of(SAME_TIME) {
                // The code above may never have to wait, so this lets the runtime handle signals.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Sends lines that a user types.
    async fn typed(&mut self, session: &mut Session) -> anyhow::Result<Option<Exit>> {
        let mut prompt = Prompt::open(session.variable("TERM"), self.longest_line()).context("cannot read from the terminal")?;
        let mut notices = Notices::of(self.producer.cluster());
        loop {
            let outcomes = Arc::clone(&self.outcomes);
            let typed = tokio::select! {
                typed = prompt.next() => typed.context("cannot read from the terminal")?,
                () = outcomes.news.notified() => {
                    prompt.hide()?;
                    self.report_failures(session);
                    continue;
                }
                notice = notices.next(), if !session.quiet() => {
                    prompt.hide()?;
                    session.warn(notice);
                    continue;
                }
            };
            self.read_ms = None;
            match typed {
                Typed::Line(line) => self.line(session, &line).await?,
                Typed::TooLong => {
                    self.line += 1;
                    self.too_long(self.line)?;
                }
                Typed::End => return Ok(None),
                Typed::Interrupted => return Ok(Some(Exit::INTERRUPTED)),
            }
        }
    }

    fn report_failures(&self, session: &mut Session) {
        if let Some(summary) = self.outcomes.summary(self.accepted, self.request.input.unit()) {
            session.report(&summary);
        }
    }

    /// Sends the lines of a pipe or file. In the compatible mode this also reads a terminal, as
    /// Kafka's tool does.
    async fn piped(&mut self, session: &mut Session) -> anyhow::Result<()> {
        let prompts = session.terminals.stdin && session.terminals.stdout;
        let keeps_partitions = matches!(self.request.input, Input::Json) && self.request.partition.is_none() && !self.request.repartition;
        if keeps_partitions && self.request.topic.is_some() && !session.compat() {
            let needed = session.with_progress("Looking through the records", lookahead::partitions_needed()).await;
            self.destination.expect(needed);
        }
        let blocks = if self.reads_json() {
            Blocks::read(Utf8Reader::new(io::stdin()), self.longest_line())
        } else {
            Blocks::read(io::stdin(), self.longest_line())
        };
        let mut blocks = blocks.context("cannot read standard input")?;
        let mut lines = Lines::default();
        let mut is_in_long_line = false;
        loop {
            if prompts {
                prompt(session)?;
            }
            let outcomes = Arc::clone(&self.outcomes);
            let block = tokio::select! {
                block = blocks.next() => block.context("cannot read standard input")?,
                () = outcomes.news.notified(), if session.terminals.stdin => {
                    self.report_failures(session);
                    continue;
                }
            };
            let Some(block) = block else { return Ok(()) };
            if self.line == 0 && !session.compat() && (block.starts_with(b"\xff\xfe") || block.starts_with(b"\xfe\xff")) {
                session.warn("standard input is UTF-16, and its bytes are sent as they are; save it as UTF-8 to send text");
            }
            let mut rest = block.as_slice();
            self.read_ms = None;
            if self.line == 0 && !session.compat() && self.request.input.has_fields() {
                rest = rest.strip_prefix(BYTE_ORDER_MARK).unwrap_or(rest);
            }
            let is_piece = || memchr::memchr2(b'\n', b'\r', &block).is_none();
            if is_in_long_line || (block.len() > self.longest_line() && is_piece()) {
                let is_first = !std::mem::replace(&mut is_in_long_line, is_piece());
                self.piece(session, lines.next(&mut rest).unwrap_or_default(), is_first).await?;
            }
            while let Some(line) = lines.next(&mut rest) {
                if session.compat() && std::str::from_utf8(line).is_err() {
                    self.line(session, String::from_utf8_lossy(line).as_bytes()).await?;
                } else {
                    self.line(session, line).await?;
                }
                if prompts && !rest.is_empty() {
                    prompt(session)?;
                }
            }
            blocks.done(block);
            // The code above may never have to wait, so this lets the runtime handle signals and
            // run the producer's task.
            tokio::task::yield_now().await;
        }
    }

    fn reads_json(&self) -> bool {
        matches!(self.request.input, Input::Json) || self.by_schema[1]
    }

    /// Returns the length above which a line cannot be one record that may be sent.
    fn longest_line(&self) -> usize {
        let factor = if self.reads_json() { JSON_ESCAPE } else { 1 };
        self.max_size.saturating_mul(factor).saturating_add(LINE_OVERHEAD)
    }

    /// Handles a piece of a line that is too long for one record. In JSON it may be a list of many.
    async fn piece(&mut self, session: &mut Session, piece: &[u8], is_first: bool) -> anyhow::Result<()> {
        self.line += u64::from(is_first);
        if !matches!(self.request.input, Input::Json) {
            return if is_first { self.too_long(self.line) } else { Ok(()) };
        }
        let ended = self.records.take_piece(piece, self.line).ok_or_else(|| Failure::new(format!("line {} is not a record", self.line)))?;
        self.json_records(session, ended).await?
    }

    /// Counts a record as not delivered, as the producer would if it got all of it.
    fn too_long(&mut self, line: u64) -> anyhow::Result<()> {
        let reason = format!("the record is larger than max.request.size, which is {} bytes", self.max_size);
        if self.request.sync {
            return Err(Failure::new(format!("line {line} was not delivered: {reason}")).into());
        }
        self.accepted += 1;
        self.outcomes.fail(line, ApiError::new(ErrorCode::MessageTooLarge, Some(reason)).into());
        Ok(())
    }

    async fn line(&mut self, session: &mut Session, line: &[u8]) -> anyhow::Result<()> {
        self.line += 1;
        let request = self.request;
        let mut headers = std::mem::take(&mut self.headers);
        headers.clear();
        let topic = request.topic.as_deref().unwrap_or_default();
        let key = request.key.as_deref();
        let Request { partition, timestamp, .. } = *request;
        if self.line.is_multiple_of(SAME_TIME) {
            self.read_ms = None;
        }
        // Editors leave empty lines, and one that is not a record holds nothing that could be lost.
        let is_blank = line.is_empty() && !session.compat();
        match &request.input {
            Input::Lines(_) | Input::Template(_) if self.by_schema[1] && line.trim_ascii().is_empty() => {}
            Input::Lines(reader) => {
                let timestamp = timestamp.or_else(|| Some(*self.read_ms.get_or_insert_with(|| self.clock.now_ms())));
                match reader.parse(line, self.line, &mut headers) {
                    Ok(parsed) => {
                        headers.extend_from_slice(&request.headers);
                        let key = parsed.key.or(key);
                        let record = ProducerRecord { topic, partition, timestamp, key, value: parsed.value, headers: &headers };
                        self.offer(session, record, None).await?;
                    }
                    Err(_) if is_blank => {}
                    Err(failure) => self.not_a_record(session, reader.explained(failure, line, self.line, session.compat()).into())?,
                }
            }
            Input::Template(reader) => {
                let mut record = ProducerRecord { topic, partition, timestamp, key, value: None, headers: &[] };
                match reader.parse(line, self.line, &mut record, &mut headers) {
                    Ok(()) => {
                        headers.extend_from_slice(&request.headers);
                        self.offer(session, ProducerRecord { headers: &headers, ..record }, None).await?;
                    }
                    Err(_) if is_blank => {}
                    Err(failure) => self.not_a_record(session, failure.into())?,
                }
            }
            Input::Keys if is_blank => {}
            Input::Keys | Input::OneTombstone => {
                headers.extend_from_slice(&request.headers);
                let record = ProducerRecord { topic, partition, timestamp, key: key.or(Some(line)), value: None, headers: &headers };
                self.offer(session, record, None).await?;
            }
            Input::Generated(_) => unreachable!("generated records have no lines"),
            Input::Json => {
                if let Err(error) = self.json_line(session, line).await? {
                    self.not_a_record(session, error)?;
                }
            }
        }
        self.headers = headers;
        Ok(())
    }

    /// Handles a line that is not a record. This is an error for a pipe; a user who types can
    /// simply type the line again.
    fn not_a_record(&mut self, session: &mut Session, error: anyhow::Error) -> anyhow::Result<()> {
        if !self.is_typed {
            return Err(error);
        }
        session.report(&error);
        Ok(())
    }

    /// Sends the record in this line, or the records that end on it. The inner error is about the
    /// line.
    async fn json_line(&mut self, session: &mut Session, line: &[u8]) -> anyhow::Result<anyhow::Result<()>> {
        let decoded;
        let line = if std::str::from_utf8(line).is_ok() {
            line
        } else {
            if !std::mem::replace(&mut self.is_latin1, true) {
                session.warn(format_args!("line {} is not UTF-8, so it is read as Latin-1", self.line));
            }
            decoded = text::decode(line);
            decoded.as_bytes()
        };
        if self.records.is_empty() {
            if line.iter().all(u8::is_ascii_whitespace) {
                return Ok(Ok(()));
            }
            match self.read_json(line, self.line) {
                Ok(record) => return self.json_record(session, record).await,
                Err(error) if !error.may_go_on() => return Ok(Err(error.into())),
                Err(_) => {}
            }
        } else if self.records.has_begun() && line.starts_with(b"{") && self.read_json(line, self.line).is_ok() {
            // Programs indent the lines of a record that they spread over several lines. This line
            // is a whole record, so the record before it is incomplete.
            let error = self.records.unfinished();
            self.records = Records::default();
            return Ok(Err(error.into()));
        }
        let Some(ended) = self.records.take(line, self.line) else {
            self.records = Records::default();
            let error = self.read_json(line, self.line).err().map_or_else(|| Failure::new("not a record").into(), Into::into);
            return Ok(Err(error));
        };
        self.json_records(session, ended).await
    }

    /// Parses a JSON record. A key that was exported without a schema is a mistake only if the user
    /// has named one.
    fn read_json(&mut self, text: &[u8], line: u64) -> Result<RecordRead, RecordJsonError> {
        let read = record_json::read(text, line, self.by_schema);
        let Some(encoding) = self.encoding.as_mut().filter(|encoding| encoding.has_found_key_schema()) else { return read };
        encoding.has_stored_key = read.is_err() && self.request.key.is_none();
        read.or_else(|error| record_json::read(text, line, [false, self.by_schema[1]]).map_err(|_| error))
    }

    /// Sends the records that [`Records`] has collected.
    async fn json_records(&mut self, session: &mut Session, ended: Vec<(u64, Vec<u8>)>) -> anyhow::Result<anyhow::Result<()>> {
        let longest = self.longest_line();
        self.records.limit(longest);
        for (line, text) in ended {
            if text.is_empty() || text.len() > longest {
                self.too_long(line)?;
                continue;
            }
            let record = match self.read_json(&text, line) {
                Ok(record) => record,
                Err(error) => return Ok(Err(error.into())),
            };
            if let Err(error) = self.json_record(session, record).await? {
                return Ok(Err(error));
            }
        }
        Ok(Ok(()))
    }

    async fn json_record(&mut self, session: &mut Session, mut read: RecordRead) -> anyhow::Result<anyhow::Result<()>> {
        let request = self.request;
        let Some(topic) = request.topic.as_deref().or(read.topic.as_deref()) else {
            let failure = Failure::new(format!("line {}: topic is missing", self.line)).advise("--topic sets it for all records");
            return Ok(Err(failure.into()));
        };
        read.headers.extend_from_slice(&request.headers);
        let own_partition = read.partition.filter(|_| !request.repartition);
        let record = ProducerRecord {
            topic,
            partition: request.partition.or(own_partition),
            timestamp: request.timestamp.or(read.timestamp),
            key: request.key.as_deref().or(read.key.as_deref()),
            value: read.value.as_deref(),
            headers: &read.headers,
        };
        if let Some(encoding) = &mut self.encoding {
            encoding.warn_of_stored_key(session, &record, self.line);
        }
        self.offer(session, record, Some(read.topic.as_deref().unwrap_or(topic))).await?;
        Ok(Ok(()))
    }

    /// Passes a record to the producer. `original` is the topic from which a JSON record was
    /// exported.
    async fn offer(&mut self, session: &mut Session, record: ProducerRecord<'_>, original: Option<&str>) -> anyhow::Result<()> {
        // In the compatible mode, each record waits for its topic in the producer, as with Kafka's
        // tool.
        if !session.compat() && !self.destination.is_known(&record) {
            let source = original.filter(|_| self.request.partition.is_none());
            let asked = Asked { record, line: self.line, source, original, sent: self.accepted };
            // Boxing this rare call keeps the future small that runs for every record.
            Box::pin(self.destination.check(session, &asked)).await?;
        }
        let encoded = match &mut self.encoding {
            Some(encoding) => Some(Box::pin(encoding.encode(&record, self.request.input.unit(), self.line)).await?),
            None => None,
        };
        let mut record = match &encoded {
            Some(Ok(encoded)) => encoded.replace(record),
            Some(Err(failure)) => return self.not_a_record(session, failure.clone().into()),
            None => record,
        };
        if self.takes_turns && record.key.is_none() && record.partition.is_none() {
            record.partition = self.destination.in_turn(record.topic);
        }
        self.accepted += 1;
        let line = self.line;
        if self.request.sync {
            let unit = self.request.input.unit();
            let sent = match self.producer.send(record).await {
                Ok(delivery) => delivery.wait().await,
                Err(error) => Err(error),
            };
            sent.map_err(|error| Failure::new(format!("{unit} {line} was not delivered: {error}")).caused_by(&error))?;
            return Ok(());
        }
        match self.producer.send_tagged(record, line).await {
            Ok(_) => {}
            Err(error @ ClientError::Transaction(TransactionError::InvalidState(_))) => {
                self.accepted -= 1;
                let failure = Failure::new(error.to_string());
                return Err(failure.advise("this tool begins no transactions: leave transactional.id out").into());
            }
            Err(error) => self.outcomes.fail(line, error),
        }
        Ok(())
    }
}

fn prompt(session: &mut Session) -> io::Result<()> {
    write!(session.out, ">")?;
    session.out.flush()
}
