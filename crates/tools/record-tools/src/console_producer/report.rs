//! Decides which prompts, progress and summary the user sees, and prints the outcome of a run.

use std::io::{self, Write};

use ottla_cli::exit::Exit;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_client_core::producer::ProducerRecord;

use super::generate::Generation;
use super::outcome::{Deliveries, Ending};
use super::request::{Input, Request};
use super::source::STDIN;
use crate::console_consumer::progress::{Progress, record_count};
use crate::readable::{self, Layout};
use crate::record_json;

#[derive(Clone, Copy)]
pub(super) struct Presentation<'a> {
    request: &'a Request,
    /// Whether the user types the records into the line editor.
    pub(super) is_interactive: bool,
    /// Whether to print `>` before each line that is read without the line editor, as Kafka's tool
    /// does on a console.
    has_plain_prompt: bool,
    /// Whether standard error is a terminal that gets a progress line and a summary.
    shows_status: bool,
    /// Whether someone reads standard error, and so gets notices that would be noise in a log.
    pub(super) is_watched: bool,
    /// Whether the input is typed, so that a failed record is reported at once.
    pub(super) reads_terminal: bool,
    pub(super) prints_between_records: bool,
}

impl<'a> Presentation<'a> {
    pub(super) fn choose(session: &Session, request: &'a Request) -> Self {
        let terminals = session.terminals;
        let adapts = request.behavior.adapts_to_terminal;
        // The line editor reads only UTF-8.
        let is_interactive = adapts
            && session.encoding().is_utf8()
            && terminals.stdin
            && terminals.stdout
            && request.reads_stdin_lines()
            && !matches!(request.input, Input::Generated(_));
        let is_watched = terminals.stderr && !session.quiet();

        Presentation {
            request,
            is_interactive,
            has_plain_prompt: session.has_console() && request.reads_stdin_lines(),
            shows_status: adapts && is_watched && !is_interactive,
            is_watched,
            reads_terminal: terminals.stdin && request.paths == [STDIN],
            prints_between_records: terminals.stdin
                || session.has_console()
                || is_watched
                || request.prints_offsets,
        }
    }

    pub(super) fn has_prompt(self) -> bool {
        self.is_interactive || self.has_plain_prompt
    }

    pub(super) fn announce_generation(self, session: &mut Session, generation: &Generation) {
        if let Some(rate) = generation
            .rate
            .filter(|_| generation.count.is_none() && self.is_watched)
        {
            session.warn(format_args!(
                "generating {rate} records per second; press Ctrl-C to stop"
            ));
        }
    }

    /// Returns the progress line. Input from a terminal has none, and gets a hint instead if it is
    /// not read by lines.
    pub(super) fn start_progress(self, session: &mut Session, input_bytes: u64) -> Progress {
        if self.shows_status && self.reads_terminal && self.request.split.is_some() {
            session.warn("reading from the terminal; press Ctrl-D to finish");
        }

        // The progress bar would overwrite lines that are printed on the same terminal.
        let prints_to_terminal =
            self.request.is_dry_run || (self.request.prints_offsets && session.terminals.stdout);
        let is_visible = self.shows_status && !self.reads_terminal && !prints_to_terminal;
        Progress::from_input_size(is_visible, input_bytes)
    }

    pub(super) fn print_plain_prompt(self, session: &mut Session) -> io::Result<()> {
        if self.has_plain_prompt {
            write!(session.out, ">")?;
            session.out.flush()?;
        }
        Ok(())
    }

    /// Prints a record of a dry run. `readable` is the same record before it was encoded.
    pub(super) fn print_unsent(
        self,
        session: &mut Session,
        record: &ProducerRecord<'_>,
        readable: &ProducerRecord<'_>,
    ) -> io::Result<()> {
        let mut line = Vec::new();
        if session.format() == Format::Json {
            record_json::write_unsent(&mut line, record);
        } else {
            write_plain(&mut line, readable, self.request.topic.is_none())?;
        }
        session.out.write_all(&line)
    }

    /// Awaits the producer's `flush`, and shows what the tool is waiting for if that is slow.
    pub(super) async fn wait_for_flush(self, session: &mut Session, flush: impl Future) {
        let message = "Sending the last records";
        if self.is_interactive {
            let notice = "the last records are not delivered yet; press Ctrl-C to discard them";
            session.with_notice(message, notice, flush).await;
        } else {
            session.with_progress(message, flush).await;
        }
    }

    /// Prints the summary and the delivery failures. Returns the exit code, or the error that
    /// stopped the run.
    pub(super) fn report(
        self,
        session: &mut Session,
        ending: Ending,
        deliveries: &Deliveries,
        is_producer_closed: bool,
    ) -> anyhow::Result<Exit> {
        // If a signal cut closing short, records may be in flight, and would be counted as sent.
        if is_producer_closed {
            self.print_sent_count(session, deliveries.sent(), ending.is_err());
        }

        let undelivered = deliveries.error(self.request);
        if let Some(error) = &undelivered {
            session.report(error);
        }

        // Offsets or records replace the counts, so that all lines have the same fields.
        let prints_records = self.request.prints_offsets || self.request.is_dry_run;
        let has_failed_at_once = ending.is_err() && deliveries.accepted == 0;
        if session.format() == Format::Json && !prints_records && !has_failed_at_once {
            let counts = serde_json::json!({
                "records": deliveries.accepted,
                "failed": deliveries.failures.count(),
            });
            print_json(session, &counts)?;
        }

        let has_failed = undelivered.is_some() && self.request.behavior.fails_if_undelivered;
        match ending? {
            Some(interrupted) => Ok(interrupted),
            None if has_failed => Ok(Exit::FAILURE),
            None => Ok(Exit::SUCCESS),
        }
    }

    fn print_sent_count(self, session: &mut Session, sent: u64, has_error: bool) {
        let request = self.request;
        let is_wanted = if has_error {
            // Stay silent when lines are piped in, for compatibility with scripts for Kafka's tool.
            sent > 0 && (self.shows_status || session.is_short() || !request.reads_stdin_lines())
        } else {
            self.shows_status && session.format() != Format::Json
        };
        if !is_wanted || (has_error && request.is_dry_run) {
            return;
        }

        let to_topic = match &request.topic {
            Some(topic) => format!(" to {topic}"),
            None => String::new(),
        };
        let when = if has_error { " before the error" } else { "" };
        let verb = if request.is_dry_run {
            "Would send"
        } else {
            "Sent"
        };
        let _ = session.out.flush();
        let _ = writeln!(
            session.err,
            "{verb} {}{to_topic}{when}.",
            record_count(sent)
        );
    }
}

/// Writes the fields that are set, with tabs between them, in the order of Kafka's consumer.
fn write_plain(
    out: &mut Vec<u8>,
    record: &ProducerRecord<'_>,
    names_topic: bool,
) -> io::Result<()> {
    let text = |bytes: Option<&[u8]>| readable::render(bytes.unwrap_or(b"null"), Layout::OneLine);

    if names_topic {
        write!(out, "Topic:{}\t", record.topic)?;
    }
    if let Some(timestamp) = record.timestamp {
        write!(out, "CreateTime:{timestamp}\t")?;
    }
    if let Some(partition) = record.partition {
        write!(out, "Partition:{partition}\t")?;
    }
    for header in record.headers {
        let name = text(Some(&header.key));
        let value = text(header.value.as_deref());
        write!(out, "{name}:{value}\t")?;
    }
    if record.key.is_some() {
        write!(out, "{}\t", text(record.key))?;
    }
    writeln!(out, "{}", text(record.value))
}
