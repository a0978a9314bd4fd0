//! `ottla health` shows on one screen a cluster's problems and their fixes, or whether a node can
//! be stopped. It uses only Kafka's protocol, so it also works with Apache Kafka.
//!
//! `gather`, `hanging`, `incomplete` and `uploads` collect a snapshot (`facts`). `checks`,
//! `bucket`, `balance`, `redundancy`, `services` and `can_stop` turn it into a [`report`] without
//! any I/O, and `screen` prints it. `before_stop` is the same check for a node's `/can-stop`.
//!
//! Invariant: anything the cluster does not report is shown as not checked, never as healthy. If
//! the cluster reports it to nobody, the exit code ignores it, except with `--can-stop`.

pub(crate) mod advice;
mod balance;
pub(crate) mod before_stop;
mod bucket;
mod can_stop;
mod checks;
mod facts;
mod gather;
mod hanging;
mod incomplete;
mod redundancy;
mod report;
mod request;
mod screen;
mod services;
#[cfg(test)]
mod tests;
mod uploads;

use std::ffi::OsString;
use std::io::{self, Write};
use std::time::Duration;

use clap::Command;
pub(crate) use hanging::MIN_HANGING_AGE_MS;
use ottla_cli::args::{self, Options, connection_args, flag, optional_value, value};
use ottla_cli::exit::{Exit, Usage, is_broken_pipe};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::{Session, runtime};
use ottla_cli::{connect, time};
use ottla_client_core::ClientConfig;
use report::{Report, Status};
pub(crate) use request::DENIED_PREFIX;
use tokio::time::{Instant, sleep, sleep_until};

/// The default request timeout per node. `--timeout` overrides it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout when `--wait` is given without a value.
const DEFAULT_WAIT: Duration = Duration::from_secs(600);
/// `--can-stop` waits this long before it trusts a snapshot, because a voter that has just stopped
/// still looks alive for `VOTER_TIMEOUT_MS`.
const VOTER_SETTLE_TIME: Duration = Duration::from_secs(3);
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
    let config = connect::admin_config(session, options.connection(), None)?
        .with_call_timeout(health_args.answer_within);
    session.log_to_stderr();
    let runtime = runtime()?;
    let report = runtime.block_on(poll_report(session, &config, &health_args));

    // Do not wait for pending DNS lookups.
    runtime.shutdown_background();
    let mut report = report?;
    report.complete_advice(&session.connection_flags());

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
        let gathering =
            gather::collect_snapshot(config, question.answer_within, question.can_stop.is_none());
        let mut report = match (
            session.with_progress("Asking the nodes", gathering).await?,
            question.can_stop,
        ) {
            (Ok(facts), None) => checks::check_cluster(&facts),
            (Ok(facts), Some(node)) => can_stop::evaluate(&facts, node),
            (Err(unreachable), node) => checks::unreachable(&unreachable, node),
        };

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

/// Returns the pause after a snapshot that began at `look`. A large cluster responds more slowly,
/// so it is polled less often.
fn poll_interval(look: Instant) -> Duration {
    look.elapsed()
        .clamp(Duration::from_millis(500), Duration::from_secs(5))
}

/// Checks the cluster once, and returns what `--output json` prints.
pub(crate) async fn check_once(
    config: &ClientConfig,
    connection_flags: &str,
) -> anyhow::Result<serde_json::Value> {
    let mut report = match gather::collect_snapshot(
        &config.clone().with_call_timeout(REQUEST_TIMEOUT),
        REQUEST_TIMEOUT,
        true,
    )
    .await?
    {
        Ok(facts) => checks::check_cluster(&facts),
        Err(unreachable) => checks::unreachable(&unreachable, None),
    };
    report.complete_advice(connection_flags);
    Ok(report.to_json())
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
