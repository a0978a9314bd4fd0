//! `kafka-reassign-partitions` moves partitions to other brokers or directories.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: flags can describe a plan, which
//! then moves as little as possible ([`crate::moves::spread`]); the whole plan is checked before
//! any part of it starts; the tool can follow the moves ([`watch`]); errors go to standard error.
//! Source: `org.apache.kafka.tools.reassign.ReassignPartitionsCommand`.

mod execute;
mod generate;
mod options;
mod plan;
mod throttles;
mod verify;
mod watch;

use std::collections::BTreeMap;
use std::fmt;
use std::io::Write;
use std::time::Duration;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Usage, is_broken_pipe};
use ottla_cli::output::{Elide, Format, number, text};
use ottla_cli::report::Report;
use ottla_cli::session::{Session, runtime};
use ottla_cli::tool::{Parser, Tool};
use ottla_cli::{connect, java_exception};
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, PartitionReassignment};
use ottla_operations::reassignment::format_ids;
use ottla_wire::common::topic_partition::TopicPartition;

use crate::moves::{self, Assignment};
use execute::ExecuteOptions;
use options::Action;
use plan::Plan;

pub const TOOL: Tool = Tool {
    name: "kafka-reassign-partitions",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

/// The timeout for starting log directory moves.
const TIMEOUT_MS: u64 = 10_000;

/// A failure that Kafka's tool prints without `Error:` in front.
#[derive(Debug)]
struct TerseError {
    text: String,
    lines: Vec<String>,
}

impl TerseError {
    fn new(text: impl Into<String>, lines: Vec<String>) -> TerseError {
        TerseError {
            text: text.into(),
            lines,
        }
    }
}

impl fmt::Display for TerseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)?;
        self.lines.iter().try_for_each(|line| write!(f, "\n{line}"))
    }
}

impl std::error::Error for TerseError {}

/// Returns the message of an error without the name of its exception.
fn message(error: &ClientError) -> String {
    match error {
        ClientError::Api(error) => error.message().to_owned(),
        other => other.to_string(),
    }
}

/// Prints a status line of Kafka's tool on standard output, or with JSON on standard error.
fn print_status(session: &mut Session, line: &str) -> anyhow::Result<()> {
    match session.format() {
        Format::Json => session.warn(line),
        _ => writeln!(session.out, "{line}")?,
    }
    Ok(())
}

struct CancelOptions {
    preserve_throttles: bool,
    timeout_ms: u64,
    is_dry_run: bool,
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let action = options::parse_action(session, options)?;
    match run_action(session, options, action) {
        Err(error) if session.compat() && !is_broken_pipe(&error) => {
            match error.downcast_ref::<TerseError>() {
                Some(terse) => writeln!(session.out, "{terse}")?,
                None => writeln!(session.out, "Error: {}", java_exception::message(&error))?,
            }
            // Print a readable error where Kafka's tool prints a stack trace.
            session.report(&error);
            Ok(Exit::FAILURE)
        }
        other => other,
    }
}

fn run_action(session: &mut Session, options: &Options, action: Action) -> anyhow::Result<Exit> {
    let timeout_ms = options.parsed("timeout")?.unwrap_or(TIMEOUT_MS);

    // Except with `--execute` and `--cancel`, `--timeout` is ottla's request timeout.
    if !matches!(action, Action::Execute | Action::Cancel) {
        session.set_wait_limit(options.parsed("timeout")?.map(Duration::from_millis));
    }

    let preserve_throttles = options.has("preserve-throttles");
    let execution = ExecuteOptions {
        is_additional: options.has("additional"),
        throttle: moves::parse_rate(options, "throttle")?.unwrap_or(-1),
        log_dirs_throttle: moves::parse_rate(options, "replica-alter-log-dirs-throttle")?
            .unwrap_or(-1),
        timeout_ms,
        allows_factor_change: !options.has("disallow-replication-factor-change"),
        is_dry_run: options.has("dry-run"),
        is_by_flags: options::PLAN_FLAGS.iter().any(|flag| options.has(flag)),
    };

    let watch = watch_interval(options)?;
    let file = match options.value("reassignment-json-file")? {
        Some(path) if action != Action::Generate => {
            Some(Plan::read(path, session.compat(), session.encoding())?)
        }
        _ => None,
    };
    let request = generate::Request::read(session, options, action)?;
    let config = connect::admin_config(session, options.connection(), None)?;

    runtime()?.block_on(async {
        let call = if action == Action::Generate {
            "listNodes"
        } else {
            "listPartitionReassignments"
        };
        let admin = connect::admin(session, &config, call).await?;
        let _printing = session.report_lost_brokers(admin.cluster());
        if action == Action::List {
            return list(session, &admin).await;
        }

        if action == Action::Generate {
            return generate::run(session, &admin, &request).await;
        }

        let (plan, disks) = match file {
            Some(plan) => (plan, None),
            None if action == Action::Execute => {
                let (_, proposed, disks) = request.proposal(session, &admin).await?;
                (Plan::from_assignment(proposed), Some(disks))
            }
            None => (request.current_plan(session, &admin).await?, None),
        };

        match action {
            Action::Cancel => {
                let cancel = CancelOptions {
                    preserve_throttles,
                    timeout_ms,
                    is_dry_run: execution.is_dry_run,
                };
                verify::cancel(session, &admin, &plan, &cancel).await
            }
            Action::Execute => {
                let (exit, has_moves) =
                    execute::run(session, &admin, &plan, &execution, disks).await?;
                match watch {
                    Some(every) if has_moves => {
                        watch_and_verify(session, &admin, &plan, every, false).await
                    }
                    _ => Ok(exit),
                }
            }
            // Only `--verify` remains.
            _ => match watch {
                Some(every) => {
                    watch_and_verify(session, &admin, &plan, every, preserve_throttles).await
                }
                None => verify::run(session, &admin, &plan, preserve_throttles).await,
            },
        }
    })
}

/// Follows the moves until they end, and then verifies them, which removes the throttles.
async fn watch_and_verify(
    session: &mut Session,
    admin: &Admin,
    plan: &Plan,
    every: Duration,
    preserve_throttles: bool,
) -> anyhow::Result<Exit> {
    match watch::follow(session, admin, plan, every).await? {
        Exit::SUCCESS => verify::run(session, admin, plan, preserve_throttles).await,
        interrupted => Ok(interrupted),
    }
}

/// Shows progress until these reassignments finish.
pub(crate) async fn wait_for_moves(
    session: &mut Session,
    admin: &Admin,
    targets: Assignment,
) -> anyhow::Result<()> {
    watch::wait_until_done(
        session,
        admin,
        &Plan::from_assignment(targets),
        Duration::from_secs(1),
    )
    .await
}

fn watch_interval(options: &Options) -> Result<Option<Duration>, Usage> {
    match options.value("watch")? {
        None => Ok(None),
        Some("") => Ok(Some(Duration::from_secs(2))),
        Some(text) => match text.parse::<f64>() {
            Ok(seconds) if (0.1..=86_400.0).contains(&seconds) => {
                Ok(Some(Duration::from_secs_f64(seconds)))
            }
            _ => Err(Usage(format!("--watch takes seconds, not '{text}'"))),
        },
    }
}

async fn list(session: &mut Session, admin: &Admin) -> anyhow::Result<Exit> {
    let moving = admin
        .list_partition_reassignments(None)
        .await
        .map_err(java_exception::wrap_future_error)?;
    let rows = Vec::from_iter(&moving);
    let report = Report::new(&rows)
        .column("topic", text("TOPIC").cut(Elide::Middle), |(key, _)| {
            &key.topic
        })
        .column("partition", number("PARTITION").or("PART"), |(key, _)| {
            key.partition
        })
        .column("replicas", text("REPLICAS"), |(_, state)| &state.replicas)
        .column("adding", text("ADDING"), |(_, state)| {
            &state.adding_replicas
        })
        .shown_as(|(_, state)| format_ids(&state.adding_replicas))
        .column("removing", text("REMOVING"), |(_, state)| {
            &state.removing_replicas
        })
        .shown_as(|(_, state)| format_ids(&state.removing_replicas));

    match session.format() {
        Format::Json => report.print(session)?,
        Format::Table if !moving.is_empty() => report.print(session)?,
        _ => writeln!(session.out, "{}", format_reassignments(&moving))?,
    }

    Ok(Exit::SUCCESS)
}

fn format_reassignments(moving: &BTreeMap<TopicPartition, PartitionReassignment>) -> String {
    if moving.is_empty() {
        return "No partition reassignments found.".to_owned();
    }

    let part = |name: &str, brokers: &[i32]| {
        if brokers.is_empty() {
            String::new()
        } else {
            format!(" {name}: {}.", format_ids(brokers))
        }
    };

    let line = |(partition, reassignment): (&TopicPartition, &PartitionReassignment)| {
        let adding = part("adding", &reassignment.adding_replicas);
        let removing = part("removing", &reassignment.removing_replicas);
        format!(
            "{partition}: replicas: {}.{adding}{removing}",
            format_ids(&reassignment.replicas)
        )
    };
    let lines: Vec<String> = moving.iter().map(line).collect();
    format!("Current partition reassignments:\n{}", lines.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_are_listed_as_kafka_does() {
        let reassignment = PartitionReassignment {
            replicas: vec![1, 2, 3],
            adding_replicas: vec![3],
            removing_replicas: vec![1, 2],
        };
        let shrinking = PartitionReassignment {
            replicas: vec![1, 2],
            adding_replicas: vec![],
            removing_replicas: vec![2],
        };
        let moving = BTreeMap::from([
            (TopicPartition::new("t", 0), reassignment),
            (TopicPartition::new("t", 1), shrinking),
        ]);
        assert_eq!(
            format_reassignments(&moving),
            "Current partition reassignments:\nt-0: replicas: 1,2,3. adding: 3. removing: \
             1,2.\nt-1: replicas: 1,2. removing: 2."
        );
        assert_eq!(
            format_reassignments(&BTreeMap::new()),
            "No partition reassignments found."
        );
    }
}
