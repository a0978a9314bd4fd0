//! `schema-registry-start` and `schema-registry-stop`: Confluent-compatible scripts that start and
//! stop `ottla schema-registry`.

use clap::{Arg, Command, ValueHint};
use ottla_cli::args::{self, Options, flag};
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};

use super::daemon::Daemon;
use super::stop::stop_all;

pub const START: Tool = Tool {
    name: "schema-registry-start",
    parser: Parser::Jopt,
    command: start_command,
    run: start,
};
pub const STOP: Tool = Tool {
    name: "schema-registry-stop",
    parser: Parser::Jopt,
    command: stop_command,
    run: |session, _| stop_all(session, &REGISTRY, START.name),
};

const REGISTRY: Daemon = Daemon {
    noun: "registry",
    command: "schema-registry",
    ready: "schema-registry ready on ",
    output: "schema-registry.out",
};

fn start_command() -> Command {
    let command = args::command(
        "schema-registry-start",
        "Run a Schema Registry with a properties file",
    )
    .args([
        Arg::new("file")
            .value_name("FILE")
            .value_hint(ValueHint::FilePath)
            .help("Path to schema-registry.properties"),
        flag("daemon", "Run in the background, and return when ready"),
        args::wait_limit("With -daemon: startup timeout [default: 60000]"),
    ])
    .after_help("Examples:\n  schema-registry-start -daemon schema-registry.properties");
    args::with_general_args(command)
}

fn start(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let [file] = options.stray() else {
        return Err(options
            .mistake(
                "USAGE: [-daemon] schema-registry.properties",
                "specify exactly one properties file",
            )
            .into());
    };
    REGISTRY.start(session, START.name, options, vec![file])
}

fn stop_command() -> Command {
    let command = args::command(
        "schema-registry-stop",
        "Stop registries started by schema-registry-start",
    )
    .arg(args::wait_limit(
        "Time to wait for shutdown [default: 20000]",
    ));
    args::with_general_args(command)
}
