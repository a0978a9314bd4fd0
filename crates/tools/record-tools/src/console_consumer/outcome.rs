//! Why reading ended, and the closing messages and the exit code that follow from it.

use std::io::Write;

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
    /// Turns a normal end into a failure if the output is incomplete.
    pub(crate) fn or_fail(self, shortfall: Option<Failure>) -> EndReason {
        match (self, shortfall) {
            // A `FormatError` sets the exit code in compatibility mode too.
            (EndReason::Done | EndReason::Idle, Some(failure)) => {
                EndReason::Failed(FormatError::new(failure.to_string()).into())
            }
            (end, _) => end,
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
    let like_kafka = Mode::of(session).kafka_errors;
    if like_kafka && matches!(end, EndReason::Idle) {
        // Scripts detect the expiry of --timeout-ms by this exception in the output.
        let timeout = Failure::new("Error processing message, terminating consumer process")
            .with_code(ErrorCode::RequestTimedOut);
        session.report(&timeout.into());
    }

    // If nothing was read, the error message is enough.
    let failed_at_once = matches!(end, EndReason::Failed(_)) && count == 0;
    if (like_kafka || !failed_at_once) && !session.has_quiet_flag() && !session.is_short() {
        // Standard error may be closed, so an error here is ignored.
        let _ = writeln!(session.err, "Processed a total of {count} messages");
    }

    // This line tells Kafka's system tests that the tool has shut down cleanly.
    let was_cut_short = matches!(
        end,
        EndReason::Stopped(StopReason::HangUp | StopReason::SecondSignal)
    );
    if systest_events && !was_cut_short {
        writeln!(session.out, "shutdown_complete")?;
    }

    match end {
        EndReason::Done
        | EndReason::Idle
        | EndReason::Stopped(StopReason::HangUp | StopReason::No) => Ok(Exit::SUCCESS),
        EndReason::Stopped(StopReason::Signal(code)) if like_kafka => Ok(Exit(code)),
        EndReason::Stopped(_) => Ok(Exit::INTERRUPTED),
        // Kafka's tool treats any consumer error as a normal end of input.
        EndReason::Failed(error) if like_kafka && !error.is::<FormatError>() => {
            session.report(&error);
            Ok(Exit::SUCCESS)
        }
        EndReason::Failed(error) => Err(error),
    }
}
