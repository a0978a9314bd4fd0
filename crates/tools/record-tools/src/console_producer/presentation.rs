//! Decides which prompts, progress and summary the user sees, and prints the outcome of a run.

use std::io::{self, Write};

use ottla_cli::exit::Exit;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;

use super::options::{Input, ProducerArgs};
use super::outcome::Outcome;
use super::source::STDIN;
use crate::console_consumer::progress::{Progress, record_count};

#[derive(Clone, Copy)]
pub(super) struct Presentation<'a> {
    args: &'a ProducerArgs,
    /// Whether the user types the records into the line editor.
    pub(super) is_interactive: bool,
    /// Whether to print `>` before each line that is read without the line editor, as Kafka's tool
    /// does on a console.
    has_plain_prompt: bool,
    /// Whether standard error is a terminal that gets a progress line and a summary.
    shows_status: bool,
}

impl<'a> Presentation<'a> {
    pub(super) fn choose(session: &Session, args: &'a ProducerArgs) -> Self {
        let terminals = session.terminals;
        let adapts = args.behavior.adapts_to_terminal;
        let is_interactive = adapts
            && terminals.stdin
            && terminals.stdout
            && args.reads_stdin_lines()
            && !matches!(args.input, Input::Generated(_));

        Presentation {
            args,
            is_interactive,
            has_plain_prompt: session.has_console() && args.reads_stdin_lines(),
            shows_status: adapts && terminals.stderr && !session.quiet() && !is_interactive,
        }
    }

    pub(super) fn has_prompt(self) -> bool {
        self.is_interactive || self.has_plain_prompt
    }

    /// Returns the progress line. Input from a terminal has none, and gets a hint instead if it is
    /// not read by lines.
    pub(super) fn start_progress(self, session: &mut Session, input_bytes: u64) -> Progress {
        let reads_terminal = session.terminals.stdin && self.args.paths == [STDIN];
        if self.shows_status && reads_terminal && self.args.split.is_some() {
            session.warn("reading from the terminal; press Ctrl-D to finish");
        }

        // The progress bar would overwrite lines that are printed on the same terminal.
        let prints_to_terminal =
            self.args.is_dry_run || (self.args.prints_offsets && session.terminals.stdout);
        let is_visible = self.shows_status && !reads_terminal && !prints_to_terminal;
        Progress::from_input_size(is_visible, input_bytes)
    }

    pub(super) fn print_plain_prompt(self, session: &mut Session) -> io::Result<()> {
        if self.has_plain_prompt {
            write!(session.out, ">")?;
            session.out.flush()?;
        }
        Ok(())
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
    pub(super) fn report(self, session: &mut Session, outcome: Outcome) -> anyhow::Result<Exit> {
        let deliveries = &outcome.deliveries;

        // If a signal cut closing short, records may be in flight, and would be counted as sent.
        let is_producer_closed = outcome.is_closed;
        if is_producer_closed {
            self.print_sent_count(session, deliveries.sent(), outcome.ending.is_err());
        }

        let undelivered = deliveries.error(self.args);
        if let Some(error) = &undelivered {
            session.report(error);
        }

        // Offsets or records replace the counts, so that all lines have the same fields.
        let prints_records = self.args.prints_offsets || self.args.is_dry_run;
        if session.format() == Format::Json && !prints_records {
            let counts = serde_json::json!({
                "records": deliveries.accepted,
                "failed": deliveries.failures.count(),
            });
            print_json(session, &counts)?;
        }

        let has_failed = undelivered.is_some() && self.args.behavior.fails_if_undelivered;
        match outcome.ending? {
            Some(interrupted) => Ok(interrupted),
            None if has_failed => Ok(Exit::FAILURE),
            None => Ok(Exit::SUCCESS),
        }
    }

    fn print_sent_count(self, session: &mut Session, sent: u64, has_error: bool) {
        let args = self.args;
        let is_wanted = if has_error {
            // Stay silent when lines are piped in, for compatibility with scripts for Kafka's tool.
            sent > 0 && (self.shows_status || args.is_short || !args.reads_stdin_lines())
        } else {
            self.shows_status && session.format() != Format::Json
        };
        if !is_wanted || (has_error && args.is_dry_run) {
            return;
        }

        let to_topic = match &args.topic {
            Some(topic) => format!(" to {topic}"),
            None => String::new(),
        };
        let when = if has_error { " before the error" } else { "" };
        let verb = if args.is_dry_run {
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
