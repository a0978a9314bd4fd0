//! `kafka-configs` shows and changes the configs of topics, brokers, loggers, groups and client
//! metrics subscriptions, and also quotas and SCRAM credentials.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: users may name several entities of a
//! type, and write durations and sizes with units. Mistakes in a name are reported before anything
//! is sent, and `--dry-run` shows what would change. Passwords can also come from a file or the
//! terminal. A missing entity is an error, and an empty name does not mean the defaults of all.
//! Source: `kafka.admin.ConfigCommand`.
//!
//! `options` and its helpers parse the arguments into a `request`. `describe` and `alter` have the
//! steps of each action, and `description` and `report` print the results.

mod alter;
mod changes;
mod describe;
mod description;
mod description_table;
mod entity_flags;
mod options;
mod pairs;
mod quota_names;
mod report;
mod request;
mod scram;

use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_operations::configs::known;

use request::{Action, Request};

pub(crate) use options::arg_error;

pub const TOOL: Tool = Tool {
    name: "kafka-configs",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

/// The flags that select an entity or a type's defaults, each with its `--entity-type` value.
pub const TYPE_FLAGS: [(&str, &str); 12] = entity_flags::type_flags();

pub fn config_names(type_: &str) -> Vec<&'static str> {
    entity_flags::parse_type(type_, false)
        .map(known::names)
        .unwrap_or_default()
}

pub fn config_definition(
    type_: &str,
    name: &str,
) -> Option<&'static ottla_log::metadata::config::Definition> {
    known::definition(entity_flags::parse_type(type_, false)?, name)
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    options::parse(session, options)
        .and_then(|request| execute(session, &request))
        .map_err(|error| report::with_command_line(session, options.typed(), error))
}

fn execute(session: &mut Session, request: &Request) -> anyhow::Result<Exit> {
    let config = connect::admin_config(session, &request.connection, None)?;

    let mut is_connected = false;
    let result = connect::with_client(session, &config, async |session, admin| {
        is_connected = true;
        match &request.action {
            Action::DescribeConfigs(request) => describe::configs(session, admin, request).await,
            Action::DescribeQuotas(request) => describe::quotas(session, admin, request).await,
            Action::AlterConfigs(request) => alter::configs(session, admin, request).await,
            Action::AlterQuotas(request) => alter::quotas(session, admin, request).await,
            Action::AlterCredentials(request) => alter::credentials(session, admin, request).await,
        }
    });

    if let (Err(error), Action::DescribeConfigs(request)) = (&result, &request.action)
        && !is_connected
        && !connect::is_unresolvable(error)
    {
        description::heading_without_cluster(session, request)?;
    }
    result
}
