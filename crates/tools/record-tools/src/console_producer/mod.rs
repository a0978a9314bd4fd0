//! `kafka-console-producer` sends the lines of standard input as records.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: the tool counts records that were
//! not delivered on standard error, and exits with code 1 if there are any. If the cluster or topic
//! does not exist, it reports an error before it sends anything. It keeps bytes that are not UTF-8,
//! and uses the client's defaults for missing flags.
//!
//! Beyond Kafka's tool: files, CSV, JSON, fixed keys, headers, partitions and timestamps,
//! tombstones, generated records, and on a terminal line editing and round-robin for keyless lines.
//!
//! Like Kafka's tool, it begins no transactions, so `transactional.id` fails the first record.
//!
//! Invariant: all records read so far are flushed before exiting, whether on EOF, an invalid line
//! or Ctrl-C (with a short timeout). Source: `org.apache.kafka.tools.ConsoleProducer`.

mod destination;
mod encoding;
mod files;
mod generate;
mod import;
mod input;
mod json_input;
mod lookahead;
mod options;
mod prompt;
mod reader;
mod schemas;
mod source;
mod split;
mod template_reader;
mod topic_configs;

pub use json_input::read_all;
pub use options::READER_PROPERTIES;
pub use ottla_generator::quickstarts::NAMES as QUICKSTARTS;

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context;
use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::lost_brokers::OutageNotices;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::signals::{Signals, exit_if_stuck};
use ottla_cli::tool::{Parser, Tool};
use ottla_client::producer::{Producer, ProducerRecord};
use ottla_client::{ApiError, ClientConfig, ClientError, TransactionError};
use ottla_schema::SchemaType;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::text::Utf8Reader;
use ottla_wire::internal::sync::Mutex;
use ottla_wire::protocol::batch::RecordHeader;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::sync::Notify;

use super::record_json::exported;
use crate::console_consumer::progress::{Progress, record_count};
use destination::{Destination, PendingRecord};
use encoding::RecordEncoder;
use generate::RecordGenerator;
use input::{BlockReader, LineSplitter};
use json_input::JsonRecordSplitter;
use options::{Input, ProducerArgs};
use prompt::{Prompt, PromptInput};
use source::Source;

pub const TOOL: Tool = Tool {
    name: "kafka-console-producer",
    parser: Parser::Jopt,
    command: options::command,
    run: |session, options| run(session, options, None),
};

/// How many lines read together may share a timestamp. Clock reads dominate the per-line cost.
const LINES_PER_TIMESTAMP: u64 = 64;
/// The time limit for closing connections after everything is delivered.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The time limit for delivering records after Ctrl-C.
const INTERRUPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// The extra line length allowed beyond the record size, for separators and field names.
const LINE_OVERHEAD_BYTES: usize = 64 << 10;
/// The maximum length of the JSON escape for one byte, as in `\u0000`.
const MAX_JSON_ESCAPE_BYTES: usize = 6;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Runs the tool. With `confluents`, the default line reader is Confluent's for that format.
pub(crate) fn run(
    session: &mut Session,
    options: &Options,
    confluents: Option<SchemaType>,
) -> anyhow::Result<Exit> {
    options::check_flag_conflicts(session, options)?;
    let request = ProducerArgs::read(session, options, confluents)?;
    let config = options::producer_config(session, options)?;
    // The main thread reads the records; the runtime's thread compresses and sends the batches.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(exit_if_stuck(
        session.program().to_owned(),
        produce(session, &request, &config),
    ));
    // Do not wait for pending DNS lookups.
    runtime.shutdown_background();
    result
}

async fn produce(
    session: &mut Session,
    request: &ProducerArgs,
    config: &ClientConfig,
) -> anyhow::Result<Exit> {
    let mut signals = Signals::listen().context("cannot listen for signals")?;
    let encoding = match &request.schemas {
        Some(schemas) => tokio::select! {
            encoding = Box::pin(RecordEncoder::load_schemas(session, schemas, request.topic.as_deref())) => encoding?,
            exit = signals.next() => return Ok(exit),
        },
        None => None,
    };
    let generated = match &request.input {
        Input::Generated(generation) => Some(RecordGenerator::new(
            session,
            generation,
            encoding.as_ref().map_or([None; 2], RecordEncoder::loaded),
        )?),
        _ => None,
    };
    let has_schema = encoding
        .as_ref()
        .is_some_and(|encoding| encoding.parts()[1]);
    let input_bytes = files::check(
        request,
        (!has_schema).then(|| config.size("max.request.size")),
    )?;
    let connecting =
        connect::connect_or_defer::<Producer>(session, config, Some(connect::call_timeout(config)));
    let producer = tokio::select! {
        producer = connecting => producer?,
        exit = signals.next() => return Ok(exit),
    };
    let is_typed = session.terminals.stdin
        && session.terminals.stdout
        && !session.compat()
        && generated.is_none()
        && request.reads_stdin_lines();
    let _printing = (!is_typed).then(|| session.report_lost_brokers(producer.cluster()));
    let is_watched = session.terminals.stderr && !session.quiet() && !session.compat() && !is_typed;
    let reads_terminal = session.terminals.stdin && request.paths == [source::STDIN];
    if is_watched && reads_terminal && request.split.is_some() {
        session.warn("reading from the terminal; press Ctrl-D to finish");
    }
    let progress = Progress::from_input_size(is_watched && !reads_terminal, input_bytes);
    let mut sending = SendLoop::new(&producer, request, config, is_typed, encoding, progress);
    let mut ended = tokio::select! {
        result = sending.all(session, generated) => result,
        exit = signals.next() => Ok(Some(exit)),
    };
    sending.progress.hide();
    if let Ok(None) | Err(_) = ended {
        let flushing = async {
            if is_typed {
                let notice = "the last records are not delivered yet; press Ctrl-C to discard them";
                session
                    .with_notice("Sending the last records", notice, producer.flush())
                    .await;
            } else {
                session
                    .with_progress("Sending the last records", producer.flush())
                    .await;
            }
        };
        tokio::select! {
            () = flushing => {}
            exit = signals.next() => ended = Ok(Some(exit)),
        }
    }
    let SendLoop {
        outcomes,
        accepted,
        has_sync_failure,
        ..
    } = sending;
    let is_interrupted = matches!(ended, Ok(Some(_)));
    let is_closed = tokio::select! {
        _ = producer.close(if is_interrupted { INTERRUPT_TIMEOUT } else { CLOSE_TIMEOUT }) => true,
        // A second Ctrl-C ends the tool immediately.
        _ = signals.next() => false,
    };
    drop(producer);
    let sent = accepted.saturating_sub(outcomes.failed() + u64::from(has_sync_failure));
    // Stay silent when lines are piped in, for compatibility with scripts for Kafka's tool.
    let reports_partial = is_watched || request.is_short || !request.reads_stdin_lines();
    if is_closed
        && if ended.is_err() {
            reports_partial && sent > 0
        } else {
            is_watched && session.format() != Format::Json
        }
    {
        let topic = request
            .topic
            .as_ref()
            .map(|topic| format!(" to {topic}"))
            .unwrap_or_default();
        let _ = writeln!(
            session.err,
            "Sent {}{topic}{}.",
            record_count(sent),
            if ended.is_err() {
                " before the error"
            } else {
                ""
            }
        );
    }
    let failed = outcomes.summary(accepted, request);
    if let Some(failure) = &failed {
        session.report(failure);
    }
    if session.format() == Format::Json {
        print_json(
            session,
            &serde_json::json!({"records": accepted, "failed": outcomes.failed()}),
        )?;
    }
    match ended? {
        Some(interrupted) => Ok(interrupted),
        None if failed.is_some() && !session.compat() => Ok(Exit::FAILURE),
        None => Ok(Exit::SUCCESS),
    }
}

/// Counts the records that were not delivered. The producer's task updates it.
#[derive(Default)]
struct DeliveryFailures {
    failed: AtomicU64,
    /// The line and the error of the first record that failed.
    first: Mutex<Option<(u64, ClientError)>>,
    failure_signal: Notify,
}

impl DeliveryFailures {
    fn fail(&self, line: u64, error: ClientError) {
        self.failed.fetch_add(1, Ordering::Relaxed);
        self.first.lock().get_or_insert((line, error));
        self.failure_signal.notify_one();
    }

    fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// Returns an error with the number of undelivered records and the first cause, if any.
    fn summary(&self, offered: u64, request: &ProducerArgs) -> Option<anyhow::Error> {
        let first = self.first.lock();
        let (line, error) = first.as_ref()?;
        let mut why = match error {
            ClientError::Closed(_) => "interrupted before it was acknowledged".to_owned(),
            error => error.to_string(),
        };
        if error.is(ErrorCode::MessageTooLarge) {
            let limit = if why.contains("max.request.size") {
                "raise the limit with --command-property"
            } else {
                "raise the topic's max.message.bytes"
            };
            why = format!("{}; {limit}", why.trim_end_matches('.'));
        }
        let place = request.place(*line);
        let summary = match self.failed() {
            1 => format!("{place} was not delivered: {why}"),
            failed => format!(
                "{failed} of {offered} records were not delivered, beginning with {place}: {why}"
            ),
        };
        Some(Failure::new(summary).caused_by(error).into())
    }
}

/// Turns lines into records and hands them to the producer.
struct SendLoop<'a> {
    producer: &'a Producer,
    request: &'a ProducerArgs,
    /// Whether the input is typed interactively.
    is_typed: bool,
    /// Whether typed lines without a key are sent round-robin. Off if a partitioner is configured.
    is_round_robin: bool,
    outcomes: Arc<DeliveryFailures>,
    destination: Destination<'a>,
    encoding: Option<RecordEncoder<'a>>,
    /// Whether keys and values are JSON that a schema encodes.
    by_schema: [bool; 2],
    /// The number of records that were passed to the producer.
    accepted: u64,
    /// Whether the last record failed with `--sync`, which `outcomes` does not count.
    has_sync_failure: bool,
    progress: Progress,
    bytes_read: Arc<AtomicU64>,
    /// The number of the current line, counted from 1.
    line: u64,
    /// `max.request.size`, which no record can exceed.
    max_size: usize,
    /// Collects JSON records that are spread over several lines.
    records: JsonRecordSplitter,
    exported: exported::Parser,
    /// Whether a line was read as Latin-1 because it is not UTF-8.
    is_latin1: bool,
    /// The headers of the current record. All records reuse this list, which saves allocations.
    headers: Vec<RecordHeader>,
    /// When the current lines were read, in epoch milliseconds. Set at their first record.
    read_ms: Option<i64>,
    clock: SystemClock,
}

impl<'a> SendLoop<'a> {
    fn new(
        producer: &'a Producer,
        request: &'a ProducerArgs,
        config: &ClientConfig,
        is_typed: bool,
        encoding: Option<RecordEncoder<'a>>,
        progress: Progress,
    ) -> SendLoop<'a> {
        let outcomes = Arc::<DeliveryFailures>::default();
        let told = Arc::clone(&outcomes);
        producer.set_failure_listener(Arc::new(move |line, error| told.fail(line, error)));
        SendLoop {
            producer,
            request,
            is_typed,
            is_round_robin: is_typed && !config.is_set("partitioner.class"),
            outcomes,
            destination: Destination::new(
                producer,
                config.millis("max.block.ms"),
                request.needs_topic,
            ),
            by_schema: encoding.as_ref().map_or([false; 2], RecordEncoder::parts),
            encoding,
            accepted: 0,
            has_sync_failure: false,
            progress,
            bytes_read: Arc::default(),
            line: 0,
            max_size: config.size("max.request.size"),
            records: JsonRecordSplitter::default(),
            exported: exported::Parser::default(),
            is_latin1: false,
            headers: Vec::new(),
            read_ms: None,
            clock: SystemClock::new(),
        }
    }

    /// Sends all input, stopping at the first invalid line or, with `--sync`, the first failed
    /// send. Returns an exit code if interrupted.
    async fn all(
        &mut self,
        session: &mut Session,
        generated: Option<RecordGenerator>,
    ) -> anyhow::Result<Option<Exit>> {
        // Report a misspelt topic before the user types a record.
        if let Some(topic) = self
            .request
            .topic
            .as_deref()
            .filter(|_| self.request.needs_topic)
        {
            self.destination.exists(topic).await?;
        }
        if let Some(generated) = generated {
            return Box::pin(self.generate(session, generated))
                .await
                .map(|()| None);
        }
        if matches!(self.request.input, Input::OneTombstone) {
            self.line(session, &[]).await?;
            return Ok(None);
        }
        if let Some(split) = &self.request.split {
            return Box::pin(self.send_split(session, split))
                .await
                .map(|()| None);
        }
        let exit = if self.is_typed {
            self.send_interactive_input(session).await?
        } else {
            self.piped(session).await.map(|()| None)?
        };
        self.records.finish()?;
        Ok(exit)
    }

    /// Sends generated records until the count is reached or a delivery fails.
    async fn generate(
        &mut self,
        session: &mut Session,
        mut generated: RecordGenerator,
    ) -> anyhow::Result<()> {
        let request = self.request;
        let (
            topic,
            ProducerArgs {
                partition,
                timestamp,
                ..
            },
        ) = (request.topic.as_deref().unwrap_or_default(), request);
        while self.outcomes.failed() == 0
            && let Some((key, value)) = generated.next().await?
        {
            self.line += 1;
            let (key, value) = (
                key.as_ref()
                    .map(String::as_bytes)
                    .or(request.key.as_deref()),
                Some(value.as_bytes()),
            );
            let record = ProducerRecord {
                topic,
                partition: *partition,
                timestamp: *timestamp,
                key,
                value,
                headers: &request.headers,
            };
            self.send_record(session, record, None).await?;
            if self.line.is_multiple_of(LINES_PER_TIMESTAMP) {
                // This loop may never block, so yield to let the runtime handle signals.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn send_interactive_input(
        &mut self,
        session: &mut Session,
    ) -> anyhow::Result<Option<Exit>> {
        let mut prompt = Prompt::open(session.variable("TERM"), self.max_line_bytes())
            .context("cannot read from the terminal")?;
        let mut notices = OutageNotices::new(self.producer.cluster());
        loop {
            let outcomes = Arc::clone(&self.outcomes);
            let send_interactive_input = tokio::select! {
                send_interactive_input = prompt.next() => send_interactive_input.context("cannot read from the terminal")?,
                () = outcomes.failure_signal.notified() => {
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
            match send_interactive_input {
                PromptInput::Line(line) => self.line(session, &line).await?,
                PromptInput::TooLong => {
                    self.line += 1;
                    self.reject_oversized_record(self.line)?;
                }
                PromptInput::End => return Ok(None),
                PromptInput::Interrupted => return Ok(Some(Exit::INTERRUPTED)),
            }
        }
    }

    fn report_failures(&self, session: &mut Session) {
        if let Some(summary) = self.outcomes.summary(self.accepted, self.request) {
            session.report(&summary);
        }
    }

    /// Sends the lines of a pipe or file, or of a terminal in Kafka compatibility mode.
    async fn piped(&mut self, session: &mut Session) -> anyhow::Result<()> {
        let path = &self.request.paths[0];
        let unreadable = || format!("cannot read {}", source::name(path));
        let prompts = session.has_console() && self.request.reads_stdin_lines();
        let keeps_partitions = matches!(self.request.input, Input::Json)
            && self.request.partition.is_none()
            && !self.request.repartition;
        if keeps_partitions && self.request.topic.is_some() && !session.compat() {
            let needed = session
                .with_progress("Scanning the input", lookahead::partitions_needed(path))
                .await;
            self.destination.expect(needed);
        }
        let source = Source::new(path, &self.bytes_read);
        let blocks = if self.reads_json() {
            BlockReader::spawn(Utf8Reader::new(source), self.max_line_bytes())
        } else {
            BlockReader::spawn(source, self.max_line_bytes())
        };
        let mut blocks = blocks.with_context(unreadable)?;
        let mut lines = LineSplitter::default();
        let mut is_in_long_line = false;
        loop {
            if prompts {
                prompt(session)?;
            }
            let outcomes = Arc::clone(&self.outcomes);
            let block = tokio::select! {
                block = blocks.next() => block.with_context(unreadable)?,
                () = outcomes.failure_signal.notified(), if session.terminals.stdin && self.request.reads_stdin_lines() => {
                    self.report_failures(session);
                    continue;
                }
            };
            let Some(block) = block else { return Ok(()) };
            if self.line == 0
                && !session.compat()
                && (block.starts_with(b"\xff\xfe") || block.starts_with(b"\xfe\xff"))
            {
                session.warn(format_args!(
                    "{} is UTF-16, and its bytes are sent as they are; save it as UTF-8 to send \
                     text",
                    source::name(path)
                ));
            } else if self.line == 0
                && self.request.checks_lines
                && let Some(notice) = input::input_format_warning(&block)
            {
                session.warn(notice);
            }
            let mut rest = block.as_slice();
            self.read_ms = None;
            if self.line == 0 && !session.compat() && self.request.input.has_fields() {
                rest = rest.strip_prefix(BYTE_ORDER_MARK).unwrap_or(rest);
            }
            let is_piece = || memchr::memchr2(b'\n', b'\r', &block).is_none();
            if is_in_long_line || (block.len() > self.max_line_bytes() && is_piece()) {
                let is_first = !std::mem::replace(&mut is_in_long_line, is_piece());
                self.piece(session, lines.next(&mut rest).unwrap_or_default(), is_first)
                    .await?;
            }
            while let Some(line) = lines.next(&mut rest) {
                if session.compat() && std::str::from_utf8(line).is_err() {
                    self.line(session, String::from_utf8_lossy(line).as_bytes())
                        .await?;
                } else {
                    self.line(session, line).await?;
                }
                if prompts && !rest.is_empty() {
                    prompt(session)?;
                }
            }
            blocks.done(block);
            self.show_progress();
            // This loop may never block, so yield to let signals and the producer's task run.
            tokio::task::yield_now().await;
        }
    }

    fn show_progress(&mut self) {
        self.progress
            .set_input(self.accepted, self.bytes_read.load(Ordering::Relaxed));
    }

    fn reads_json(&self) -> bool {
        matches!(self.request.input, Input::Json) || self.by_schema[1]
    }

    /// Returns the maximum length of a line that could still fit in one record.
    fn max_line_bytes(&self) -> usize {
        let factor = if self.reads_json() {
            MAX_JSON_ESCAPE_BYTES
        } else {
            1
        };
        self.max_size
            .saturating_mul(factor)
            .saturating_add(LINE_OVERHEAD_BYTES)
    }

    /// Handles a fragment of an oversized line, which in JSON may be an array of records.
    async fn piece(
        &mut self,
        session: &mut Session,
        piece: &[u8],
        is_first: bool,
    ) -> anyhow::Result<()> {
        self.line += u64::from(is_first);
        if !matches!(self.request.input, Input::Json) {
            return if is_first {
                self.reject_oversized_record(self.line)
            } else {
                Ok(())
            };
        }
        let ended = self
            .records
            .feed_fragment(piece, self.line)
            .ok_or_else(|| Failure::new(format!("line {} is not a record", self.line)))?;
        self.send_json_records(session, ended).await?
    }

    /// Counts an oversized record as failed, as the producer would if it got the whole record.
    fn reject_oversized_record(&mut self, line: u64) -> anyhow::Result<()> {
        let reason = format!(
            "the record is larger than max.request.size, which is {} bytes",
            self.max_size
        );
        if self.request.sync {
            return Err(Failure::new(format!("line {line} was not delivered: {reason}")).into());
        }
        self.accepted += 1;
        self.outcomes.fail(
            line,
            ApiError::new(ErrorCode::MessageTooLarge, Some(reason)).into(),
        );
        Ok(())
    }

    async fn line(&mut self, session: &mut Session, line: &[u8]) -> anyhow::Result<()> {
        self.line += 1;
        let request = self.request;
        let mut headers = std::mem::take(&mut self.headers);
        headers.clear();
        let topic = request.topic.as_deref().unwrap_or_default();
        let key = request.key.as_deref();
        let ProducerArgs {
            partition,
            timestamp,
            ..
        } = *request;
        if self.line.is_multiple_of(LINES_PER_TIMESTAMP) {
            self.read_ms = None;
        }
        // Editors leave empty lines, and skipping one that does not parse loses no data.
        let is_blank = line.is_empty() && !session.compat();
        match &request.input {
            Input::Lines(_) | Input::Template(_)
                if self.by_schema[1] && line.trim_ascii().is_empty() => {}
            Input::Lines(reader) => {
                let timestamp = timestamp
                    .or_else(|| Some(*self.read_ms.get_or_insert_with(|| self.clock.now_ms())));
                match reader.parse(line, self.line, &mut headers) {
                    Ok(parsed) => {
                        headers.extend_from_slice(&request.headers);
                        let key = parsed.key.or(key);
                        let record = ProducerRecord {
                            topic,
                            partition,
                            timestamp,
                            key,
                            value: parsed.value,
                            headers: &headers,
                        };
                        self.send_record(session, record, None).await?;
                    }
                    Err(_) if is_blank => {}
                    Err(failure) => self.handle_invalid_line(
                        session,
                        reader
                            .explained(failure, line, self.line, session.compat())
                            .into(),
                    )?,
                }
            }
            Input::Template(reader) => {
                let mut record = ProducerRecord {
                    topic,
                    partition,
                    timestamp,
                    key,
                    value: None,
                    headers: &[],
                };
                match reader.parse(line, self.line, &mut record, &mut headers) {
                    Ok(()) => {
                        headers.extend_from_slice(&request.headers);
                        self.send_record(
                            session,
                            ProducerRecord {
                                headers: &headers,
                                ..record
                            },
                            None,
                        )
                        .await?;
                    }
                    Err(_) if is_blank => {}
                    Err(failure) => self.handle_invalid_line(session, failure.into())?,
                }
            }
            Input::Keys if is_blank => {}
            Input::Keys | Input::OneTombstone => {
                headers.extend_from_slice(&request.headers);
                let record = ProducerRecord {
                    topic,
                    partition,
                    timestamp,
                    key: key.or(Some(line)),
                    value: None,
                    headers: &headers,
                };
                self.send_record(session, record, None).await?;
            }
            Input::Generated(_) => unreachable!("generated records have no lines"),
            Input::Json => {
                let mut parser = std::mem::take(&mut self.exported);
                if self.encoding.is_none()
                    && self.records.is_empty()
                    && let Some(record) = parser.parse(line, &mut headers)
                {
                    headers.extend_from_slice(&request.headers);
                    self.send_record(
                        session,
                        import::with_overrides(
                            request,
                            ProducerRecord {
                                headers: &headers,
                                ..record
                            },
                        ),
                        Some(record.topic),
                    )
                    .await?;
                } else if let Err(error) = self.send_json_line(session, line).await? {
                    self.handle_invalid_line(session, error)?;
                }
                self.exported = parser;
            }
        }
        self.headers = headers;
        Ok(())
    }

    /// Handles an invalid line: fatal for a pipe, while an interactive user can retype it.
    fn handle_invalid_line(
        &mut self,
        session: &mut Session,
        error: anyhow::Error,
    ) -> anyhow::Result<()> {
        if !self.is_typed {
            return Err(error);
        }
        session.report(&error);
        Ok(())
    }

    /// Passes a record to the producer. `original` is the source topic of an exported record.
    async fn send_record(
        &mut self,
        session: &mut Session,
        record: ProducerRecord<'_>,
        original: Option<&str>,
    ) -> anyhow::Result<()> {
        // In compatibility mode the producer waits for the topic instead, as in Kafka's tool.
        if !session.compat() && !self.destination.is_known(&record) {
            let source = original.filter(|_| self.request.partition.is_none());
            let asked = PendingRecord {
                record,
                line: self.line,
                source,
                original,
                sent: self.accepted,
            };
            self.progress.hide();
            // Box this rare call to keep the per-record future small.
            Box::pin(self.destination.check(session, &asked)).await?;
        }
        let encoded = match &mut self.encoding {
            Some(encoding) => {
                Some(Box::pin(encoding.encode(&record, &|| self.request.place(self.line))).await?)
            }
            None => None,
        };
        let mut record = match &encoded {
            Some(Ok(encoded)) => encoded.replace(record),
            Some(Err(failure)) => return self.handle_invalid_line(session, failure.clone().into()),
            None => record,
        };
        if self.is_round_robin && record.key.is_none() && record.partition.is_none() {
            record.partition = self.destination.round_robin(record.topic);
        }
        self.accepted += 1;
        let line = self.line;
        if self.request.sync {
            let sent = match self.producer.send(record).await {
                Ok(delivery) => delivery.wait().await,
                Err(error) => Err(error),
            };
            self.has_sync_failure = sent.is_err();
            sent.map_err(|error| {
                Failure::new(format!(
                    "{} was not delivered: {error}",
                    self.request.place(line)
                ))
                .caused_by(&error)
            })?;
            return Ok(());
        }
        match self.producer.send_tagged(record, line).await {
            Ok(_) => {}
            Err(error @ ClientError::Transaction(TransactionError::InvalidState(_))) => {
                self.accepted -= 1;
                let failure = Failure::new(error.to_string());
                return Err(failure
                    .advise("this tool does not support transactions; remove transactional.id")
                    .into());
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
