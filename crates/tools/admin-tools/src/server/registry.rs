//! `schema-registry-start` and `schema-registry-stop`: Confluent-compatible scripts that start and
//! stop `ottla schema-registry`.

use clap::Command;
use ottla_cli::args::{self, Options};
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};

use super::daemon::{Daemon, start_command};
use super::stop::stop_all;

pub const START: Tool = Tool {
    name: "schema-registry-start",
    parser: Parser::Jopt,
    command,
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

fn command() -> Command {
    args::with_general_args(start_command(
        START.name,
        "Run a Schema Registry with a properties file",
        "Path to schema-registry.properties",
        "-daemon schema-registry.properties",
    ))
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
