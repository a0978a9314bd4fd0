//! `kafka-consumer-groups` lists, describes and deletes consumer groups, and resets their offsets.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: a failure is printed on standard
//! error and the exit code is 1, groups that exist are shown even if others do not, all output is
//! sorted, and `--dry-run` works with each action that changes something. Source:
//! `org.apache.kafka.tools.consumer.group.ConsumerGroupCommand`,
//! `org.apache.kafka.tools.OffsetsUtils`.

mod delete;
mod describe;
mod lag_check;
mod list;
mod options;
mod regex_check;
mod report;
mod reset;
mod rows;
mod selection;
mod watch;

use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::admin::Admin;
use serde_json::json;

use super::group_tools::behavior::Behavior;
use super::group_tools::partitions::{check_existence, named_partitions};
use super::group_tools::target::ResetTarget;
use super::group_tools::{self, Kind, connection};
use lag_check::LagLimits;
use options::Action;

pub const TOOL: Tool = Tool {
    name: "kafka-consumer-groups",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let behavior = Behavior::of(session);
    let action = options::parse_action(session, behavior, options)?;
    if action == Action::ValidateRegex {
        return validate_regex(session, behavior, options);
    }

    let limits = LagLimits::read(options)?;
    let is_check = limits.is_some();
    match execute(session, behavior, action, options, limits) {
        Err(error) if is_check && !error.is::<Usage>() => {
            session.report(&error);
            Ok(lag_check::EXIT_UNKNOWN)
        }
        result => {
            group_tools::to_exit_code(session, behavior, Kind::Consumer, Exit::SUCCESS, result)
        }
    }
}

fn execute(
    session: &mut Session,
    behavior: Behavior,
    action: Action,
    options: &Options,
    limits: Option<LagLimits>,
) -> anyhow::Result<Exit> {
    // Parse these values before connecting, so that a mistake is reported without a cluster.
    let filter = if action == Action::List {
        list::parse_filter(options)?
    } else {
        Kind::Consumer.filter()
    };
    let target = if action == Action::ResetOffsets {
        ResetTarget::read(session, behavior, options)?
    } else {
        None
    };

    let run_action = async |session: &mut Session, admin: &Admin, servers: &str| match action {
        Action::List => list::run(session, behavior, options, admin, &filter).await,
        Action::Describe => describe(session, behavior, options, admin, limits).await,
        Action::Delete => delete::groups(session, behavior, options, admin, servers).await,
        Action::DeleteOffsets => delete::offsets(session, behavior, options, admin).await,
        Action::ResetOffsets => {
            reset::run(session, behavior, options, admin, target.as_ref()).await
        }
        // `run` handles this action without connecting.
        Action::ValidateRegex => Ok(Exit::SUCCESS),
    };
    connection::with_admin(session, behavior, options, Kind::Consumer, run_action)
}

/// Runs the form of `--describe` that the flags select.
async fn describe(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
    admin: &Admin,
    limits: Option<LagLimits>,
) -> anyhow::Result<Exit> {
    // A misspelled topic would otherwise look like one that no group reads.
    if options.has("topic") {
        let named = named_partitions(behavior, options, admin, &options.values("topic")).await?;
        check_existence(behavior, admin, &named).await?;
    }

    if options.has("watch") {
        watch::run(session, behavior, options, admin).await
    } else if selection::wants_status(options) {
        lag_check::run(session, behavior, options, admin, limits).await
    } else {
        describe::run(session, behavior, options, admin).await
    }
}

fn validate_regex(
    session: &mut Session,
    behavior: Behavior,
    options: &Options,
) -> anyhow::Result<Exit> {
    let expression = options.value("validate-regex")?.unwrap_or_default();
    let problem = regex_check::check(expression).err();

    let is_json = session.format() == Format::Json;
    if is_json {
        let result = json!({
            "expression": expression,
            "valid": problem.is_none(),
            "reason": problem,
        });
        print_json(session, &result)?;
    } else if let Some(reason) = problem {
        writeln!(
            session.out,
            "The regular expression `{expression}` is invalid: {reason}."
        )?;
    } else {
        writeln!(
            session.out,
            "The regular expression `{expression}` is valid."
        )?;
    }

    // Kafka's tool exits with 0 even if the expression is invalid.
    if problem.is_none() || (!behavior.reports_failure_in_exit_code && !is_json) {
        Ok(Exit::SUCCESS)
    } else {
        Ok(Exit::FAILURE)
    }
}
