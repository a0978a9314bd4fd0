//! `ottla health` shows on one screen a cluster's problems and their fixes, or whether a node can
//! be stopped. It uses only Kafka's protocol, so it also works with Apache Kafka.
//!
//! [`ottla_operations::health`] makes the report, and `screen` prints it.
//!
//! Invariant: if the cluster reports something to nobody, the exit code ignores it, except with
//! `--can-stop`.

mod screen;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::io::{self, Write};
use std::time::Duration;

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, flag, optional_value, value};
use ottla_cli::exit::{Exit, Usage, is_broken_pipe};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::{Session, runtime};
use ottla_cli::suggestion::complete_advice;
use ottla_cli::{advertised, connect, time};
use ottla_client_core::ClientConfig;
use ottla_operations::health::report::{Report, Status};
use ottla_operations::health::{self, REQUEST_TIMEOUT, VOTER_SETTLE_TIME, poll_interval};
use tokio::time::{Instant, sleep, sleep_until};

/// The timeout when `--wait` is given without a value.
const DEFAULT_WAIT: Duration = Duration::from_secs(600);
/// The exit code if no problem was found, but something could not be checked.
const EXIT_NOT_CHECKED: Exit = Exit(3);

pub(super) fn command() -> Command {
    let command = args::command("health", "Check cluster health and suggest fixes")
        .args([
            optional_value(
                "wait",
                "DURATION",
                "Retry until healthy, for up to this long [default: 10m]",
            ),
            value(
                "can-stop",
                "NODE",
                "Check only whether this node is safe to stop",
            ),
            flag(
                "fail-on-warning",
                "Treat warnings as problems. Does not apply to warnings about balance",
            ),
        ])
        .args(connection_args())
        .arg(
            args::wait_limit("Request timeout per node [default: 5000]").help_heading("Connection"),
        )
        .after_help(
            "Examples:\n  \
             ottla health\n  \
             ottla health --bootstrap-server kafka:9092\n  \
             ottla health --profile prod --can-stop 2 --wait 5m",
        );

    args::with_general_args(command)
}

struct HealthArgs {
    can_stop: Option<i32>,
    /// Zero without `--wait`.
    wait: Duration,
    fails_on_warning: bool,
    answer_within: Duration,
}

impl HealthArgs {
    fn read(options: &Options) -> Result<HealthArgs, Usage> {
        if let Some(word) = options.stray().first() {
            return Err(Usage(format!("unexpected argument '{word}'")));
        }
        options.conflict("can-stop", &["fail-on-warning"])?;
        let wait = match options.value("wait")? {
            None => Duration::ZERO,
            Some("") => DEFAULT_WAIT,
            Some(text) => Duration::from_millis(
                time::duration_ms(text)
                    .map_err(|why| Usage(format!("--wait: {why}")))?
                    .unsigned_abs(),
            ),
        };
        Ok(HealthArgs {
            can_stop: options.parsed("can-stop")?,
            wait,
            fails_on_warning: options.has("fail-on-warning"),
            answer_within: options.wait_limit()?.unwrap_or(REQUEST_TIMEOUT),
        })
    }
}

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    session.default_to_local_broker();
    let Some(options) = crate::tool::parse_builtin_args(session, command(), words)? else {
        return Ok(Exit::SUCCESS);
    };

    let health_args = HealthArgs::read(&options)?;
    let config = connect::admin_config(session, options.connection(), None)?;
    session.log_to_stderr();
    let runtime = runtime()?;
    let report = runtime.block_on(poll_report(session, &config, &health_args));

    // Do not wait for pending DNS lookups.
    runtime.shutdown_background();
    let mut report = report?;
    let flags = session.connection_flags();
    report.complete_advice(|text| complete_advice(text, &flags));

    match print(session, &report) {
        // Other tools exit with 0 on a closed pipe, but here that would mean "healthy".
        Err(error) if is_broken_pipe(&error) => session.out = Box::new(io::sink()),
        printed => printed?,
    }

    Ok(match report.status() {
        Status::Problem => Exit::FAILURE,
        Status::Unknown => EXIT_NOT_CHECKED,
        Status::NotApplicable | Status::Ok | Status::Warning => Exit::SUCCESS,
    })
}

/// Polls the cluster until waiting cannot improve the report, or `--wait` expires.
async fn poll_report(
    session: &mut Session,
    config: &ClientConfig,
    question: &HealthArgs,
) -> anyhow::Result<Report> {
    let began = Instant::now();
    let mut announced_kind = "";
    loop {
        let poll_start = Instant::now();
        let checking = health::check(
            config,
            question.answer_within,
            question.can_stop,
            |problem| advertised::explain(problem, advertised::FLAG),
        );
        let mut report = session.with_progress("Asking the nodes", checking).await?;

        if question.fails_on_warning {
            report.count_warnings_as_problems();
        }

        let Some((kind, obstacle)) = report.obstacle() else {
            // A voter that has just stopped still looks alive, so confirm an early answer.
            if question.can_stop.is_some()
                && report.status() == Status::Ok
                && poll_start < began + VOTER_SETTLE_TIME
            {
                sleep_until(began + VOTER_SETTLE_TIME).await;
                continue;
            }
            return Ok(report);
        };

        let left = question.wait.saturating_sub(began.elapsed());
        if left.is_zero() || report.is_final() {
            return Ok(report);
        }

        if kind != announced_kind && !session.quiet() {
            session.warn(format_args!("waiting: {obstacle}"));
            announced_kind = kind;
        }
        sleep(poll_interval(poll_start).min(left)).await;
    }
}

fn print(session: &mut Session, report: &Report) -> anyhow::Result<()> {
    if session.format() == Format::Json {
        print_json(session, &report.to_json())?;
    } else {
        for line in screen::lines(report, session.width(), session.color()) {
            writeln!(session.out, "{line}")?;
        }
    }
    Ok(session.out.flush()?)
}
