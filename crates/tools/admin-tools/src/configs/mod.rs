//! `kafka-configs` shows and changes the configs of topics, brokers, loggers, groups and client
//! metrics subscriptions, and also quotas and SCRAM credentials.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: users may name several entities of a
//! type, and write durations and sizes with units. Mistakes in a name are reported before anything
//! is sent, and `--dry-run` shows what would change. Passwords can also come from a file or the
//! terminal. A missing entity is an error, and an empty name does not mean the defaults of all.
//! Source: `kafka.admin.ConfigCommand`.

mod alter;
mod changes;
mod dead_letters;
mod describe;
mod description_table;
mod entity;
mod known;
mod min_isr;
mod options;
mod pairs;
mod quotas;
mod scram;

use std::io::Write;

use ottla_cli::args::Options;
use ottla_cli::exit::{Exit, Failure, Usage, is_broken_pipe};
use ottla_cli::java_exception::KafkaFailure;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_cli::{connect, secret_text};

use changes::Changes;
use options::{Action, Request};

pub const TOOL: Tool = Tool {
    name: "kafka-configs",
    parser: Parser::Jopt,
    command: options::command,
    run,
};

/// The flags that select an entity or a type's defaults, each with its `--entity-type` value.
pub const TYPE_FLAGS: [(&str, &str); 12] = entity::type_flags();

pub fn config_names(type_: &str) -> Vec<&'static str> {
    entity::EntityType::parse(type_, false)
        .map(known::names)
        .unwrap_or_default()
}

pub fn config_definition(
    type_: &str,
    name: &str,
) -> Option<&'static ottla_log::metadata::config::Definition> {
    known::definition(entity::EntityType::parse(type_, false)?, name)
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let request = Request::read(session, options)?;
    let result = execute(session, options, &request);
    if !session.compat() {
        return result;
    }

    result.map_err(|error| {
        // Except for argument errors, Kafka's tool prints the command line first.
        if error.is::<Usage>() || error.is::<Failure>() || is_broken_pipe(&error) {
            return error;
        }

        let words: Vec<String> = options
            .typed()
            .iter()
            .map(|word| secret_text::redact(word))
            .collect();
        let _ = writeln!(
            session.err,
            "Error while executing config command with args '{}'",
            words.join(" ")
        );

        match error.downcast_ref::<KafkaFailure>() {
            Some(failure) => Failure::new(&failure.kafka).into(),
            None => error,
        }
    })
}

fn execute(session: &mut Session, options: &Options, request: &Request) -> anyhow::Result<Exit> {
    let config = connect::admin_config(session, options.connection(), None)?;
    let is_quota = request.type_().resource_type().is_none();
    let changes = match request.action {
        Action::Alter => Changes::read(session, options, request.type_())?,
        Action::Describe => Changes::default(),
    };
    if is_quota {
        quotas::check(session, request, &changes)?;
    }

    let mut is_connected = false;
    let result = connect::with_client(session, &config, async |session, admin| {
        is_connected = true;
        match (request.action, is_quota) {
            (Action::Describe, false) => describe::describe(session, request, admin).await,
            (Action::Describe, true) => quotas::describe(session, request, admin).await,
            (Action::Alter, false) => alter::alter(session, request, &changes, admin).await,
            (Action::Alter, true) => {
                quotas::alter(session, options, request, &changes, admin).await
            }
        }
    });

    if let Err(error) = &result
        && session.compat()
        && !is_connected
        && !connect::is_unresolvable(error)
        && request.all
        && let (Action::Describe, false, Some(name)) =
            (request.action, is_quota, request.targets[0].first())
    {
        // Kafka's tool prints this heading before it contacts a broker.
        writeln!(
            session.out,
            "{}",
            describe::heading(request.type_(), name, true)
        )?;
    }

    result
}
