//! Sends input that is read line by line, from the line editor or from a pipe or file.

use anyhow::Context;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::lost_brokers::OutageNotices;
use ottla_cli::session::Session;
use ottla_client_core::producer::ProducerRecord;
use ottla_operations::routing::Route;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::text;

use super::{Ending, Input, LINES_PER_TIMESTAMP, SendLoop, import};
use crate::console_producer::input::{BlockReader, LineSplitter};
use crate::console_producer::not_lines::{self, PastedJson};
use crate::console_producer::prompt::{Prompt, PromptInput};
use crate::console_producer::source::{self, Source};

impl SendLoop<'_> {
    /// Sends the lines that the user types, and shows failures and outages as they happen.
    pub(super) async fn send_typed_lines(&mut self, session: &mut Session) -> Ending {
        let mut prompt = Prompt::open(session.variable("TERM"), self.max_line_bytes())
            .context("cannot read from the terminal")?;
        let mut notices = OutageNotices::new(self.producer.cluster());
        let mut pasted = self.request.checks_lines.then(PastedJson::default);

        loop {
            let typed = tokio::select! {
                typed = prompt.next() => typed.context("cannot read from the terminal")?,
                () = self.deliveries.failures.added.notified() => {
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
                PromptInput::Line(line) => {
                    // A document can be pasted at any time, so check each line.
                    match pasted.as_mut().map(|pasted| pasted.is_record(&line)) {
                        None | Some(Ok(true)) => self.send_line(session, &line).await?,
                        Some(Ok(false)) => {}
                        Some(Err(failure)) => self.handle_invalid_line(session, failure.into())?,
                    }
                }
                PromptInput::TooLong => {
                    self.line += 1;
                    self.reject_oversized_record(self.line)?;
                }
                PromptInput::End => return Ok(None),
                PromptInput::Interrupted => return Ok(Some(Exit::INTERRUPTED)),
            }
        }
    }

    /// Sends the lines of a pipe, of a file, or of a terminal without the line editor.
    pub(super) async fn send_streamed_lines(
        &mut self,
        session: &mut Session,
    ) -> anyhow::Result<()> {
        let request = self.request;
        let path = &request.paths[0];
        let unreadable = || format!("cannot read {}", source::name(path));
        let reads_terminal = self.presentation.reads_terminal;

        let source = Source::new(path, &self.bytes_read);
        let encoding = session.encoding();
        // Kafka's tool has only plain lines, whose bytes it keeps.
        let is_text = request.behavior.decodes_marked_text
            || !matches!(request.input, Input::Lines(_))
            || self.has_value_schema();
        let blocks = if is_text || !encoding.is_utf8() {
            BlockReader::spawn(encoding.reader(source), self.max_line_bytes())
        } else {
            BlockReader::spawn(source, self.max_line_bytes())
        };
        let mut blocks = blocks.with_context(unreadable)?;
        let mut lines = LineSplitter::default();
        let mut is_in_long_line = false;

        loop {
            self.presentation.print_plain_prompt(session)?;
            let block = tokio::select! {
                block = blocks.next() => block.with_context(unreadable)?,
                () = self.deliveries.failures.added.notified(), if reads_terminal => {
                    self.report_failures(session);
                    continue;
                }
            };
            let Some(block) = block else { return Ok(()) };

            self.read_ms = None;
            let mut rest = &block[..];
            if self.line == 0 {
                // Kafka's name does not decode, but a mark cannot be meant as part of a field.
                if request.behavior.skips_editor_artifacts && request.input.has_fields() {
                    rest = text::bytes_without_mark(rest);
                }
                if request.checks_lines {
                    Box::pin(not_lines::check_start(rest, &mut blocks)).await?;
                }
                if !self.is_validated {
                    self.warn_about_format(session, path, rest);
                }

                let is_only_pass = !self.is_validating && !self.is_validated;
                let is_import = matches!(request.input, Input::Json);
                if is_import && is_only_pass && request.behavior.checks_destination {
                    Box::pin(self.check_import_ahead(rest)).await?;
                }
            }

            // An oversized line arrives in several blocks, of which only the last has a line end.
            let lacks_line_end = || memchr::memchr2(b'\n', b'\r', &block).is_none();
            if is_in_long_line || (block.len() > self.max_line_bytes() && lacks_line_end()) {
                let is_first = !is_in_long_line;
                is_in_long_line = lacks_line_end();
                let fragment = lines.next(&mut rest).unwrap_or_default();
                self.handle_fragment(session, fragment, is_first).await?;
            }

            while let Some(line) = self.buffer_plain_lines(&mut lines, &mut rest) {
                if request.behavior.replaces_invalid_utf8 && std::str::from_utf8(line).is_err() {
                    let replaced = String::from_utf8_lossy(line);
                    self.send_line(session, replaced.as_bytes()).await?;
                } else {
                    self.send_line(session, line).await?;
                }
                if !rest.is_empty() {
                    self.presentation.print_plain_prompt(session)?;
                }
            }

            blocks.recycle(block);
            self.show_progress();
            // This loop may never block, so yield to let signals and the producer's task run.
            tokio::task::yield_now().await;
        }
    }

    /// Adds lines to the producer's open batches, at a fraction of the cost of `send_line`.
    /// Returns the first line that needs that function, or `None` at the end of the block.
    ///
    /// Such a line starts a batch, gets a new timestamp, is invalid, or needs one of the steps of
    /// `send_record`.
    fn buffer_plain_lines<'b>(
        &mut self,
        lines: &mut LineSplitter,
        rest: &mut &'b [u8],
    ) -> Option<&'b [u8]> {
        let request = self.request;
        let Input::Lines(reader) = &request.input else {
            return lines.next(rest);
        };

        let base = ProducerRecord {
            timestamp: self.read_ms,
            ..request.base_record()
        };
        let is_plain = self.read_ms.is_some()
            && !reader.parses_headers()
            && !self.presentation.has_prompt()
            && self.sends_unchanged(&base);
        if !is_plain {
            return lines.next(rest);
        }

        let router = self.routers.get(base.topic);
        let mut try_send = self.producer.tagged_appender();
        loop {
            let line = lines.next(rest)?;
            let number = self.line + 1;
            if number.is_multiple_of(LINES_PER_TIMESTAMP)
                || (line.is_empty() && request.behavior.skips_empty_lines)
                || (request.behavior.replaces_invalid_utf8 && std::str::from_utf8(line).is_err())
            {
                return Some(line);
            }

            let Ok(parsed) = reader.parse(line, number, &mut self.headers) else {
                return Some(line);
            };
            let mut record = ProducerRecord {
                key: parsed.key.or(base.key),
                value: parsed.value,
                ..base
            };
            if let Some(key) = record.key.filter(|_| request.routes_keys) {
                match router.map(|router| router.route(key, record.value.is_some())) {
                    Some(Ok(Route::Default)) => {}
                    Some(Ok(Route::One(partition))) => record.partition = Some(partition),
                    _ => return Some(line),
                }
            }

            if !try_send(&record, number) {
                return Some(line);
            }

            self.line = number;
            self.deliveries.accepted += 1;
        }
    }

    /// Warns if the start of the input has a byte order mark.
    fn warn_about_format(&self, session: &mut Session, path: &str, block: &[u8]) {
        if text::has_mark(block) && self.request.behavior.explains_mistakes {
            session.warn_unless_scripted(format_args!(
                "{} starts with a byte order mark, and its bytes are sent as they are; 'ottla \
                 produce' sends it as UTF-8 text",
                source::name(path)
            ));
        }
    }

    fn report_failures(&self, session: &mut Session) {
        if let Some(error) = self.deliveries.error(self.request) {
            session.report(&error);
        }
    }

    /// Handles a fragment of an oversized line, which in JSON may be an array of records.
    async fn handle_fragment(
        &mut self,
        session: &mut Session,
        fragment: &[u8],
        is_first: bool,
    ) -> anyhow::Result<()> {
        self.line += u64::from(is_first);
        if !matches!(self.request.input, Input::Json) {
            if is_first {
                self.reject_oversized_record(self.line)?;
            }
            return Ok(());
        }

        let completed = self
            .json_splitter
            .feed_fragment(fragment, self.line)
            .ok_or_else(|| Failure::new(format!("line {} is not a record", self.line)))?;
        self.send_json_records(session, completed).await?
    }

    /// Parses one line in the input format, and sends its record.
    pub(super) async fn send_line(
        &mut self,
        session: &mut Session,
        line: &[u8],
    ) -> anyhow::Result<()> {
        self.line += 1;
        if self.line.is_multiple_of(LINES_PER_TIMESTAMP) {
            self.read_ms = None;
        }

        let request = self.request;
        let base = request.base_record();
        let mut headers = std::mem::take(&mut self.headers);
        headers.clear();
        // Editors leave empty lines, and skipping one that does not parse loses no data.
        let is_blank = line.is_empty() && request.behavior.skips_editor_artifacts;

        match &request.input {
            Input::Lines(_) | Input::Template(_)
                if (line.is_empty() && request.behavior.skips_empty_lines)
                    || (self.has_value_schema() && line.trim_ascii().is_empty()) => {}
            Input::Lines(reader) => {
                let timestamp = match base.timestamp {
                    None if self.pacer.is_none() => {
                        Some(*self.read_ms.get_or_insert_with(|| self.clock.now_ms()))
                    }
                    // A record that waits for its turn gets the time at which it is sent.
                    given => given,
                };

                match reader.parse(line, self.line, &mut headers) {
                    Ok(parsed) => {
                        headers.extend_from_slice(&request.headers);
                        let record = ProducerRecord {
                            timestamp,
                            key: parsed.key.or(base.key),
                            value: parsed.value,
                            headers: &headers,
                            ..base
                        };
                        self.send_record(session, record, None).await?;
                    }
                    Err(_) if is_blank => {}
                    Err(error) => {
                        let failure = if request.behavior.explains_mistakes {
                            reader.explain(error, line, self.line)
                        } else {
                            error.failure
                        };
                        self.handle_invalid_line(session, failure.into())?;
                    }
                }
            }
            Input::Template(reader) => {
                let mut record = base;
                match reader.parse(line, self.line, &mut record, &mut headers) {
                    Ok(()) => {
                        headers.extend_from_slice(&request.headers);
                        record.headers = &headers;
                        self.send_record(session, record, None).await?;
                    }
                    Err(_) if is_blank => {}
                    Err(failure) => self.handle_invalid_line(session, failure.into())?,
                }
            }
            Input::Keys if is_blank => {}
            Input::Keys | Input::OneTombstone => {
                let record = ProducerRecord {
                    key: base.key.or(Some(line)),
                    ..base
                };
                self.send_record(session, record, None).await?;
            }
            Input::Json => {
                // Try the fast parser for the consumer's own output before the general one.
                let mut parser = std::mem::take(&mut self.export_parser);
                if self.encoder.is_none()
                    && self.json_splitter.is_empty()
                    && let Some(exported) = parser.parse(line, &mut headers)
                {
                    self.check_key_order(&exported)?;
                    headers.extend_from_slice(&request.headers);
                    let record = ProducerRecord {
                        headers: &headers,
                        ..import::with_overrides(request, exported)
                    };
                    self.send_record(session, record, Some(exported.topic))
                        .await?;
                } else if let Err(error) = self.send_json_line(session, line).await? {
                    self.handle_invalid_line(session, error)?;
                }
                self.export_parser = parser;
            }
            Input::Generated(_) => unreachable!("generated records have no lines"),
        }

        self.headers = headers;
        Ok(())
    }
}
