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
mod options;
mod regex_check;
mod reset;
mod rows;
mod selection;
mod watch;

use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::{Session, runtime};
use ottla_cli::tool::{Parser, Tool};
use ottla_client::admin::{Admin, GroupType, ListGroupsFilter};
use serde_json::json;

use super::group_tools::target::ResetTarget;
use super::group_tools::{self, Kind, TIMEOUT_MS, list};
use lag_check::LagLimits;
use options::Action;

pub const TOOL: Tool = Tool {
    name: "kafka-consumer-groups",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let action = options::parse_action(session, options)?;
    if action == Action::ValidateRegex {
        return validate_regex(session, options);
    }
    let limits = LagLimits::read(options)?;
    match execute(session, action, options, limits) {
        Err(error) if limits.is_some() && !error.is::<Usage>() => {
            session.report(&error);
            Ok(lag_check::EXIT_UNKNOWN)
        }
        result => group_tools::to_exit_code(session, Kind::Consumer, Exit::SUCCESS, result),
    }
}

fn execute(
    session: &mut Session,
    action: Action,
    options: &Options,
    limits: Option<LagLimits>,
) -> anyhow::Result<Exit> {
    let filter = if action == Action::List {
        Some(list_filter(options)?)
    } else {
        None
    };
    let target = if action == Action::ResetOffsets {
        ResetTarget::read(session, options)?
    } else {
        None
    };
    let timeout_ms = options.parsed("timeout")?.unwrap_or(TIMEOUT_MS);
    let config = connect::admin_config(session, options, Some(timeout_ms))?;
    let servers = connect::describe_servers(&config);
    let runtime = runtime()?;
    let result = runtime.block_on(async {
        let admin =
            group_tools::connection::connect(session, options, &config, Kind::Consumer).await?;
        let _printing = session.report_lost_brokers(admin.cluster());
        if action == Action::Describe {
            check_topics(session, options, &admin).await?;
        }
        match action {
            Action::List => list(session, options, &admin, filter.unwrap_or_default()).await,
            Action::Describe if options.has("watch") => watch::run(session, options, &admin).await,
            Action::Describe if selection::wants_status(options) => {
                lag_check::run(session, options, &admin, limits).await
            }
            Action::Describe => describe::run(session, options, &admin).await,
            Action::Delete => delete::groups(session, options, &admin, &servers).await,
            Action::DeleteOffsets => delete::offsets(session, options, &admin).await,
            Action::ResetOffsets => reset::run(session, options, &admin, target).await,
            Action::ValidateRegex => Ok(Exit::SUCCESS),
        }
    });
    // Do not wait for pending DNS lookups, so that Ctrl-C exits immediately.
    runtime.shutdown_background();
    result
}

/// Fails for a misspelled topic, which would otherwise look like one that no group reads.
async fn check_topics(session: &Session, options: &Options, admin: &Admin) -> anyhow::Result<()> {
    for topic in options.values("topic") {
        if let Some(Err(error)) = admin
            .describe_topics(&[topic.to_owned()])
            .await
            .remove(topic)
        {
            return Err(group_tools::partitions::no_such_topic(session, admin, topic, error).await);
        }
    }
    Ok(())
}

fn validate_regex(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let expression = options.value("validate-regex")?.unwrap_or_default();
    let verdict = regex_check::check(expression);
    if session.format() == Format::Json {
        print_json(
            session,
            &json!({"expression": expression, "valid": verdict.is_ok(), "reason": verdict.err()}),
        )?;
        return Ok(if verdict.is_ok() {
            Exit::SUCCESS
        } else {
            Exit::FAILURE
        });
    }
    match verdict {
        Ok(()) => {
            writeln!(
                session.out,
                "The regular expression `{expression}` is valid."
            )?;
            Ok(Exit::SUCCESS)
        }
        Err(reason) => {
            writeln!(
                session.out,
                "The regular expression `{expression}` is invalid: {reason}."
            )?;
            Ok(if session.compat() {
                Exit::SUCCESS
            } else {
                Exit::FAILURE
            })
        }
    }
}

fn list_filter(options: &Options) -> Result<ListGroupsFilter, Usage> {
    let mut filter = Kind::Consumer.filter();
    if let Some(text) = options.value("state")?.filter(|text| !text.is_empty()) {
        filter.states = Kind::Consumer.parse_states(text)?;
    }
    if let Some(text) = options.value("type")?.filter(|text| !text.is_empty()) {
        filter.types = text
            .split(',')
            .map(|name| GroupType::parse(name.trim()))
            .collect();
        if !filter
            .types
            .iter()
            .all(|type_| matches!(type_, GroupType::Classic | GroupType::Consumer))
        {
            return Err(Usage(format!(
                "Invalid types list '{text}'. Valid types are: Classic, Consumer"
            )));
        }
    }
    Ok(filter)
}

async fn list(
    session: &mut Session,
    options: &Options,
    admin: &Admin,
    filter: ListGroupsFilter,
) -> anyhow::Result<Exit> {
    let (groups, exit) = list::groups(session, admin, &filter).await?;
    let (with_type, with_state) = (options.has("type"), options.has("state"));
    match session.format() {
        Format::Json => print_json(session, &groups)?,
        Format::Table => list::list_table(&groups).print(session)?,
        Format::Plain if with_type || with_state => {
            session
                .out
                .write_all(rows::list_plain(&groups, with_type, with_state).as_bytes())?;
        }
        Format::Plain => {
            for group in &groups {
                writeln!(session.out, "{}", group.group)?;
            }
        }
    }
    Ok(exit)
}
