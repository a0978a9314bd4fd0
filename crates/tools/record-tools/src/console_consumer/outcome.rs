//! Why reading ended, and the closing messages and the exit code that follow from it.

use std::io::{self, Write};

use ottla_cli::connect;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::consumer::ConsumerError;
use ottla_wire::protocol::error_code::ErrorCode;

use super::format_error::FormatError;
use super::mode::Mode;
use super::stop::StopReason;

/// Why reading ended. The functions that read return it as their error, so that `?` ends the loop.
pub(crate) enum EndReason {
    /// All requested records were formatted.
    Done,
    /// No record arrived within `--timeout-ms`.
    Idle,
    Stopped(StopReason),
    Failed(anyhow::Error),
}

impl EndReason {
    fn into_exit(self) -> anyhow::Result<Exit> {
        match self {
            EndReason::Done
            | EndReason::Idle
            | EndReason::Stopped(StopReason::HangUp | StopReason::No) => Ok(Exit::SUCCESS),
            EndReason::Stopped(_) => Ok(Exit::INTERRUPTED),
            EndReason::Failed(error) => Err(error),
        }
    }
}

impl From<anyhow::Error> for EndReason {
    fn from(error: anyhow::Error) -> EndReason {
        EndReason::Failed(error)
    }
}

impl From<Failure> for EndReason {
    fn from(failure: Failure) -> EndReason {
        EndReason::Failed(failure.into())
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

/// After Ctrl-C, ends the line on which the terminal has printed `^C`.
pub(super) fn end_interrupted_line(session: &mut Session, end: &EndReason) {
    if matches!(end, EndReason::Stopped(StopReason::Signal(130))) && session.terminals.stderr {
        let _ = writeln!(session.err);
    }
}

/// Exits after no broker was reachable. Kafka's tool fails only if it cannot create its client.
pub(crate) fn exit_unreachable(
    session: &mut Session,
    systest_events: bool,
    error: anyhow::Error,
) -> anyhow::Result<Exit> {
    if !Mode::of(session).kafka_errors || connect::is_unresolvable(&error) {
        return Err(error);
    }
    report_outcome(session, systest_events, 0, EndReason::Failed(error))
}

/// Prints the closing messages after `count` records, and returns the exit code.
pub(crate) fn report_outcome(
    session: &mut Session,
    systest_events: bool,
    count: u64,
    end: EndReason,
) -> anyhow::Result<Exit> {
    let outcome = Outcome {
        count,
        end,
        systest_events,
    };

    if Mode::of(session).kafka_errors {
        outcome.report_like_kafka(session)
    } else {
        outcome.report(session)
    }
}

struct Outcome {
    count: u64,
    end: EndReason,
    systest_events: bool,
}

impl Outcome {
    fn report(self, session: &mut Session) -> anyhow::Result<Exit> {
        // If nothing was read, the error message is enough.
        let failed_at_once = matches!(self.end, EndReason::Failed(_)) && self.count == 0;
        self.print_closing_lines(session, !failed_at_once)?;

        self.end.into_exit()
    }

    fn report_like_kafka(self, session: &mut Session) -> anyhow::Result<Exit> {
        if matches!(self.end, EndReason::Idle) {
            // Scripts detect the expiry of --timeout-ms by this exception in the output.
            let timeout = Failure::new("Error processing message, terminating consumer process")
                .with_code(ErrorCode::RequestTimedOut);
            session.report(&timeout.into());
        }
        self.print_closing_lines(session, true)?;

        match self.end {
            EndReason::Stopped(StopReason::Signal(code)) => Ok(Exit(code)),
            // Kafka's tool treats any consumer error as a normal end of input.
            EndReason::Failed(error) if !error.is::<FormatError>() => {
                session.report(&error);
                Ok(Exit::SUCCESS)
            }
            end => end.into_exit(),
        }
    }

    fn print_closing_lines(&self, session: &mut Session, with_count: bool) -> io::Result<()> {
        if with_count && !session.has_quiet_flag() {
            // Standard error may be closed, so an error here is ignored.
            let _ = writeln!(session.err, "Processed a total of {} messages", self.count);
        }

        // This line tells Kafka's system tests that the tool has shut down cleanly.
        let was_cut_short = matches!(
            self.end,
            EndReason::Stopped(StopReason::HangUp | StopReason::SecondSignal)
        );
        if self.systest_events && !was_cut_short {
            writeln!(session.out, "shutdown_complete")?;
        }
        Ok(())
    }
}
