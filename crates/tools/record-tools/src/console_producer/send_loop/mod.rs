//! Turns the input into records and passes them to the producer.
//!
//! [`SendLoop::send_all`] chooses how to read the input, and records go through
//! [`SendLoop::send_record`]. Only plain lines that need none of its steps bypass it.

mod dry_run;
mod import;
mod key_order;
mod lines;
mod placement;
mod validation;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context;
use ottla_cli::exit::Failure;
use ottla_cli::java_exception::CausedBy;
use ottla_cli::session::Session;
use ottla_client_core::producer::{Producer, ProducerRecord};
use ottla_client_core::{ApiError, ClientError, KeyPartitioner, TransactionError};
use ottla_operations::placement::ImportCheck;
use ottla_operations::routing::{KeyRouter, Route};
use ottla_wire::common::clock::SystemClock;
use ottla_wire::protocol::batch::RecordHeader;
use ottla_wire::protocol::error_code::ErrorCode;

use super::destination::{Destination, PendingRecord};
use super::encoding::RecordEncoder;
use super::generate::RecordGenerator;
use super::json_input::JsonRecordSplitter;
use super::offset_printer::{self, OffsetPrinter};
use super::outcome::{Deliveries, Ending};
use super::pacer::Pacer;
use super::report::Presentation;
use super::request::{Input, MissingTopic, Request};
use super::split::{InputSplitter, Item};
use crate::console_consumer::progress::Progress;
use crate::record_json::exported;
use key_order::NewestRecords;
use validation::TopicUse;

/// How many lines read together may share a timestamp. Clock reads dominate the per-line cost.
const LINES_PER_TIMESTAMP: u64 = 64;
/// The extra line length allowed beyond the record size, for separators and field names.
const LINE_OVERHEAD_BYTES: usize = 64 << 10;
/// The maximum length of the JSON escape for one byte, as in `\u0000`.
const MAX_JSON_ESCAPE_BYTES: usize = 6;

pub(super) struct SendLoop<'a> {
    producer: &'a Producer,
    request: &'a Request,
    presentation: Presentation<'a>,
    /// Places the records of a dry run, if the user has asked about partitions.
    preview_partitioner: Option<KeyPartitioner>,
    /// Chooses the partitions of keys, for each topic that has got one.
    routers: BTreeMap<String, KeyRouter>,
    /// Where the keys are in the topics of an import.
    import_checks: BTreeMap<String, ImportCheck>,
    newest_records: NewestRecords,
    /// `max.request.size`, which no record can exceed.
    max_request_size: usize,
    destination: Destination<'a>,
    encoder: Option<RecordEncoder<'a>>,
    /// Whether keys and values are JSON that a schema encodes, without a mark that says so.
    has_schema: [bool; 2],
    has_sought_subject: [bool; 2],
    pacer: Option<Pacer>,

    pub(super) deliveries: Deliveries,
    pub(super) offsets: Option<OffsetPrinter>,
    pub(super) progress: Progress,
    bytes_read: Arc<AtomicU64>,

    /// Whether this is the first pass over a file, which sends nothing.
    is_validating: bool,
    /// Whether this is the second pass, which does not repeat the warnings of the first.
    is_validated: bool,
    /// The topics that the first pass has found.
    topics: BTreeMap<String, TopicUse>,

    /// The number of the current line, counted from 1.
    line: u64,
    /// Collects JSON records that are spread over several lines.
    json_splitter: JsonRecordSplitter,
    export_parser: exported::Parser,
    /// The headers of the current record. All records reuse this list, which saves allocations.
    headers: Vec<RecordHeader>,
    /// When the current lines were read, in epoch milliseconds. Set at their first record.
    read_ms: Option<i64>,
    clock: SystemClock,
}

impl<'a> SendLoop<'a> {
    pub(super) fn new(
        producer: &'a Producer,
        request: &'a Request,
        presentation: Presentation<'a>,
        encoder: Option<RecordEncoder<'a>>,
        progress: Progress,
    ) -> SendLoop<'a> {
        let config = &request.config;
        let deliveries = Deliveries::default();
        let failures = Arc::clone(&deliveries.failures);
        producer.set_failure_listener(Arc::new(move |line, error| failures.add(line, error)));

        SendLoop {
            producer,
            request,
            presentation,
            preview_partitioner: (request.prints_offsets || config.is_set("partitioner"))
                .then(|| KeyPartitioner::of(config)),
            routers: BTreeMap::new(),
            import_checks: BTreeMap::new(),
            newest_records: NewestRecords::new(),
            max_request_size: config.size("max.request.size"),
            destination: Destination::new(producer, request, presentation.is_watched),
            has_schema: encoder
                .as_ref()
                .map_or([false; 2], RecordEncoder::has_schema),
            has_sought_subject: [false; 2],
            encoder,
            pacer: request.rate.map(Pacer::new),
            deliveries,
            offsets: None,
            progress,
            bytes_read: Arc::default(),
            is_validating: false,
            is_validated: false,
            topics: BTreeMap::new(),
            line: 0,
            json_splitter: JsonRecordSplitter::default(),
            export_parser: exported::Parser::default(),
            headers: Vec::new(),
            read_ms: None,
            clock: SystemClock::new(),
        }
    }

    /// Sends all input, stopping at the first invalid line or, with `--sync`, the first failed
    /// send.
    pub(super) async fn send_all(
        &mut self,
        session: &mut Session,
        generator: Option<RecordGenerator>,
    ) -> Ending {
        // Report a misspelt topic before the user types a record.
        if self.request.missing_topic == MissingTopic::Fail
            && let Some(topic) = &self.request.topic
        {
            self.destination.exists(topic).await?;
        }

        if self.request.is_dry_run
            && let Some(encoder) = &mut self.encoder
        {
            Box::pin(encoder.skip_registration(session)).await?;
        }
        Box::pin(self.validate_files(session)).await?;

        if let Some(generator) = generator {
            Box::pin(self.send_generated(session, generator)).await?;
            return Ok(None);
        }
        if matches!(self.request.input, Input::OneTombstone) {
            self.send_line(session, &[]).await?;
            return Ok(None);
        }
        if let Some(splitter) = &self.request.split {
            Box::pin(self.send_split_input(session, splitter)).await?;
            return Ok(None);
        }

        let interrupted = if self.presentation.is_interactive {
            self.send_typed_lines(session).await?
        } else {
            self.send_streamed_lines(session).await?;
            None
        };
        self.json_splitter.finish()?;
        Ok(interrupted)
    }

    /// Sends generated records until the count is reached or a delivery fails.
    async fn send_generated(
        &mut self,
        session: &mut Session,
        mut generator: RecordGenerator,
    ) -> anyhow::Result<()> {
        let base = self.request.base_record();

        while self.deliveries.failures.count() == 0
            && let Some((key, value)) = generator.next().await?
        {
            self.line += 1;
            let record = ProducerRecord {
                key: key.as_ref().map(String::as_bytes).or(base.key),
                value: Some(value.as_bytes()),
                ..base
            };
            self.send_record(session, record, None).await?;

            if self.line.is_multiple_of(LINES_PER_TIMESTAMP) {
                // This loop may never block, so yield to let the runtime handle signals.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Sends input that is split by file, by a delimiter, by JSON value or by CSV row.
    async fn send_split_input(
        &mut self,
        session: &mut Session,
        splitter: &InputSplitter,
    ) -> anyhow::Result<()> {
        let base = self.request.base_record();
        let paths = self.request.paths.clone();
        let value_schema = self
            .encoder
            .as_ref()
            .and_then(|encoder| encoder.loaded_schemas()[1])
            .map(|schema| Arc::clone(&schema.parsed));
        // Indentation and escapes make the input larger than its record.
        let limit = self
            .max_line_bytes()
            .max(self.max_request_size.saturating_mul(MAX_JSON_ESCAPE_BYTES));

        let mut batches = splitter
            .clone()
            .start(
                paths,
                session.encoding(),
                limit,
                value_schema,
                Arc::clone(&self.bytes_read),
            )
            .context("cannot read the input")?;

        while let Some(batch) = batches.recv().await {
            self.read_ms = None;
            for item in batch {
                match item {
                    // Unless a flag makes each chunk a value, it is parsed like a line.
                    Item::Record { number, value, .. } if splitter.value_flag().is_none() => {
                        // `send_line` advances the line number itself.
                        self.line = number - 1;
                        self.send_line(session, &value).await?;
                    }
                    Item::Record { number, key, value } => {
                        self.line = number;
                        let record = ProducerRecord {
                            key: key.as_deref().or(base.key),
                            value: Some(&value),
                            ..base
                        };
                        self.send_record(session, record, None).await?;
                    }
                    // The validation pass has already printed it.
                    Item::Warning(_) if self.is_validated => {}
                    Item::Warning(warning) => {
                        self.progress.hide();
                        session.warn(warning);
                    }
                    Item::Failed(error) => return Err(error),
                }
            }

            self.show_progress();
            // This loop may never block, so yield to let the runtime handle signals.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Returns whether [`SendLoop::send_record`] would only route and count a record that is not
    /// imported, and pass it to the producer.
    fn sends_unchanged(&self, record: &ProducerRecord<'_>) -> bool {
        let request = self.request;
        let has_steps = self.is_validating
            || self.encoder.is_some()
            || self.pacer.is_some()
            || request.is_dry_run
            || request.sync
            || request.prints_offsets;

        !has_steps && (!request.behavior.checks_destination || self.destination.is_known(record))
    }

    /// Passes a record to the producer. `exported_from` is the source topic of an imported record.
    async fn send_record(
        &mut self,
        session: &mut Session,
        record: ProducerRecord<'_>,
        exported_from: Option<&str>,
    ) -> anyhow::Result<()> {
        let source =
            exported_from.filter(|_| self.request.checks_placement && record.key.is_some());
        if let Some(encoder) = &mut self.encoder
            && encoder.needs_check_of(record.topic)
        {
            Box::pin(encoder.refuse_subjects(record.topic)).await?;
        }

        if self.is_validating {
            let place = || self.request.place(self.line);
            let encoder = self.encoder.as_ref();
            let encoded = encoder.map(|encoder| encoder.convert(&record, &place));
            let encoded = encoded.transpose()?;
            let record = encoded
                .as_ref()
                .map_or(record, |parts| parts.replace(record));

            if let Some(source) = source.filter(|_| encoder.is_none_or(RecordEncoder::knows_keys)) {
                Box::pin(self.check_placement(&record, source)).await?;
            }
            return self.validate_record(&record, exported_from);
        }

        if self.request.behavior.checks_destination && !self.destination.is_known(&record) {
            let pending = PendingRecord {
                record,
                line: self.line,
                exported_from,
                partition_source: exported_from.filter(|_| self.request.partition.is_none()),
                sent: self.deliveries.accepted,
                needed: None,
            };
            self.progress.hide();
            // Box this rare call to keep the per-record future small.
            Box::pin(self.destination.check(session, &pending)).await?;
        }

        let encoded = match &mut self.encoder {
            Some(encoder) => {
                let place = || self.request.place(self.line);
                Some(Box::pin(encoder.encode(&record, &place)).await?)
            }
            None => None,
        };
        let input = record;
        let record = match &encoded {
            Some(Ok(encoded)) => encoded.replace(record),
            Some(Err(failure)) => return self.handle_invalid_line(session, failure.clone().into()),
            None => record,
        };
        // The first pass has checked the keys, unless their schema had no id yet.
        if let Some(source) = source.filter(|_| !self.is_validated || encoded.is_some()) {
            Box::pin(self.check_placement(&record, source)).await?;
        }

        let route = loop {
            match self.route(&record)? {
                Some(route) => break route,
                None => Box::pin(self.sample_topic(record.topic)).await,
            }
        };
        let partition = match route {
            Route::Default => record.partition,
            Route::One(partition) => Some(partition),
            Route::Each(partitions) => {
                for partition in partitions.into_iter().map(Some) {
                    let copy = ProducerRecord {
                        partition,
                        ..record
                    };
                    Box::pin(self.deliver(session, input, copy)).await?;
                }
                return Ok(());
            }
        };
        let record = ProducerRecord {
            partition,
            ..record
        };
        self.deliver(session, input, record).await
    }

    /// Sends or prints a final record. `input` is that record before it was encoded.
    async fn deliver<'r>(
        &mut self,
        session: &mut Session,
        input: ProducerRecord<'r>,
        record: ProducerRecord<'r>,
    ) -> anyhow::Result<()> {
        if let Some(pacer) = &mut self.pacer {
            Box::pin(pacer.wait()).await;
            self.show_progress();
        }
        if self.request.is_dry_run {
            return Box::pin(self.print_record(session, input, record)).await;
        }

        self.deliveries.accepted += 1;
        let line = self.line;
        if self.request.sync {
            let sent = match self.producer.send(record).await {
                Ok(delivery) => delivery.wait().await,
                Err(error) => Err(error),
            };
            self.deliveries.has_sync_failure = sent.is_err();
            if self.request.prints_offsets
                && let Ok(stored) = &sent
            {
                offset_printer::print(session, line, stored);
            }
            if let Err(error) = sent {
                let message = format!("{} was not delivered: {error}", self.request.place(line));
                return Err(Failure::new(message).caused_by(&error).into());
            }
            return Ok(());
        }

        // The producer passes the tag, here the line number, to the failure listener.
        match self.producer.send_tagged(record, line).await {
            Ok(delivery) => match &self.offsets {
                None if self.request.prints_offsets => {
                    Box::pin(offset_printer::print_typed(session, line, delivery)).await;
                }
                None => {}
                Some(offsets) => Box::pin(offsets.add(line, delivery)).await,
            },
            Err(error @ ClientError::Transaction(TransactionError::InvalidState(_))) => {
                self.deliveries.accepted -= 1;
                let advice = "this tool does not support transactions; remove transactional.id";
                return Err(Failure::new(error.to_string()).advise(advice).into());
            }
            Err(error) => self.deliveries.failures.add(line, error),
        }
        Ok(())
    }

    /// Handles an invalid line: fatal for a pipe, while an interactive user can retype it.
    fn handle_invalid_line(
        &mut self,
        session: &mut Session,
        error: anyhow::Error,
    ) -> anyhow::Result<()> {
        if !self.presentation.is_interactive {
            return Err(error);
        }

        session.report(&error);
        Ok(())
    }

    /// Counts an oversized record as failed, as the producer would if it got the whole record.
    fn reject_oversized_record(&mut self, line: u64) -> anyhow::Result<()> {
        let reason = format!(
            "the record is larger than max.request.size, which is {} bytes",
            self.max_request_size
        );
        if self.is_validating || self.request.is_dry_run {
            let advice = "raise the limit with --command-property";
            return Err(Failure::new(format!("line {line}: {reason}; {advice}")).into());
        }
        if self.request.sync {
            return Err(Failure::new(format!("line {line} was not delivered: {reason}")).into());
        }

        let error = ApiError::new(ErrorCode::MessageTooLarge, Some(reason));
        self.deliveries.accepted += 1;
        self.deliveries.failures.add(line, error.into());
        Ok(())
    }

    fn show_progress(&mut self) {
        let bytes_read = self.bytes_read.load(Ordering::Relaxed);
        self.progress
            .set_input(self.deliveries.accepted, bytes_read);
    }

    fn has_value_schema(&self) -> bool {
        self.has_schema[1]
    }

    fn reads_json(&self) -> bool {
        matches!(self.request.input, Input::Json) || self.has_value_schema()
    }

    /// Returns the maximum length of a line that could still fit in one record.
    fn max_line_bytes(&self) -> usize {
        let factor = if self.reads_json() || self.request.has_value_serializer() {
            MAX_JSON_ESCAPE_BYTES
        } else {
            1
        };
        self.max_request_size
            .saturating_mul(factor)
            .saturating_add(LINE_OVERHEAD_BYTES)
    }
}
