//! Implements `connect-internal-topics create`, using the worker's own topic creation logic.
//!
//! Differs: the default replication factor is capped for small clusters, and existing topics must
//! be compacted. Source: `ConnectInternalTopics`.

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use anyhow::ensure;
use clap::Command;
use ottla_cli::args::{self, Options};
use ottla_cli::connect;
use ottla_cli::exit::Exit;
use ottla_cli::outcome::Outcome;
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_client_core::{Admin, ClientConfig, ClientKind};
use ottla_connect::{InternalTopic, WorkerTopics};
use serde_json::json;

use crate::defaults;

/// Kafka's exit codes.
const INVALID_FILE: Exit = Exit(2);
const NOT_CREATED: Exit = Exit(3);

/// Defines the command that the CLI tool delegates to, since the tools do not link the worker.
pub fn command() -> Command {
    let command =
        args::command("create-connect-topics", "Create the topics of a worker").hide(true);
    args::with_general_args(command.arg(args::file("worker-config", "Worker properties file")))
}

pub fn main(words: Vec<OsString>) -> ExitCode {
    let mut session = Session::from_process("connect-internal-topics".to_owned(), Exit::FAILURE);
    let (result, failure) = match read(&mut session, words) {
        Ok((config, topics)) => (
            connect::with_client(&mut session, &config, async |session, admin| {
                create(session, admin, &topics).await
            }),
            NOT_CREATED,
        ),
        Err(error) => (Err(error), INVALID_FILE),
    };
    ExitCode::from(if session.conclude(result) == Exit::SUCCESS {
        Exit::SUCCESS
    } else {
        failure
    })
}

/// Returns the admin client's config and the topics of the worker that the arguments name.
fn read(
    session: &mut Session,
    words: Vec<OsString>,
) -> anyhow::Result<(ClientConfig, Vec<InternalTopic>)> {
    let options = Options::parse(command(), &args::args_to_utf8(words)?, false)?;
    session.choose(&options);
    session.set_wait_limit(options.wait_limit()?);
    session.report_retries();
    session.log_to_stderr();
    ottla_security::allow_commands();
    options.require("worker-config")?;

    let path = options.value("worker-config")?.unwrap_or_default();
    let mut properties = connect::properties_file(session, path)?;
    if let Some(servers) = connect::env_servers_unless_compat(session) {
        properties
            .entry("bootstrap.servers".to_owned())
            .or_insert(servers);
    }

    ensure!(
        properties.contains_key("bootstrap.servers"),
        "{path} names no brokers; add bootstrap.servers"
    );
    ensure!(
        !defaults::is_standalone(&properties),
        "{path} is the file of a standalone worker, which needs no topics"
    );
    defaults::apply_defaults(&mut properties, false);

    let WorkerTopics {
        admin,
        topics,
        warnings,
    } = WorkerTopics::new(properties)?;
    for warning in warnings {
        session.warn(warning);
    }

    let config = ClientConfig::builder(ClientKind::Admin)
        .profile_from(connect::profile(session)?)
        .file(admin)
        .build()?;
    Ok((config, topics))
}

/// Creates the missing topics, and reports each one.
async fn create(
    session: &mut Session,
    admin: &Admin,
    topics: &[InternalTopic],
) -> anyhow::Result<Exit> {
    let is_plain = session.format() == Format::Plain;
    if is_plain {
        writeln!(
            session.out,
            "Parsed arguments and loaded worker properties\nSubcommand: create"
        )?;
        writeln!(
            session.out,
            "Running create command for internal topics\nAdmin properties loaded for topic admin"
        )?;
    }

    let mut outcome = Outcome::new(topics.len());
    for topic in topics {
        let name = &topic.name;
        let is_new = topic.ensure(admin).await?;
        let text = format!(
            "{}: {name}",
            if is_new {
                "Created internal topic"
            } else {
                "Internal topic already exists"
            }
        );

        outcome.done(
            session,
            Some(&text),
            json!({"topic": name, "created": is_new}),
        )?;
    }

    if is_plain {
        writeln!(session.out, "Command executed successfully")?;
    }

    outcome.finish(session)
}
