//! `kafka-server-start` runs a broker with a properties file, in the background with `-daemon`.
//!
//! Unlike Kafka's script, `-daemon` waits until the broker is ready, and fails if it cannot start.

use clap::{Arg, Command};
use ottla_cli::args::{self, Options, flag, value};
use ottla_cli::connect;
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};

use super::ServerMarker;
use super::daemon::Daemon;
use crate::java_class;

pub const TOOL: Tool = Tool {
    name: "kafka-server-start",
    parser: Parser::Jopt,
    command,
    run,
};

const BROKER: Daemon = Daemon {
    noun: "broker",
    command: "serve",
    ready: "ottla ready on ",
    output: "kafkaServer.out",
};

fn command() -> Command {
    let command = args::command(
        "kafka-server-start",
        "Run a broker or controller with a properties file",
    )
    .args([
        Arg::new("file")
            .value_name("FILE")
            .value_hint(clap::ValueHint::FilePath)
            .help("Path to server.properties"),
        value(
            "override",
            "NAME=VALUE",
            "Override a property from the file. May be repeated",
        ),
        flag("daemon", "Run in the background, and return when ready").long_help(
            "Run in the background, and return when ready. Output goes to kafkaServer.out in \
             $LOG_DIR, or else in $XDG_STATE_HOME/ottla (usually ~/.local/state/ottla)",
        ),
        args::wait_limit("With -daemon: startup timeout [default: 60000]"),
    ])
    .after_help(
        "Examples:\n  \
             kafka-server-start server.properties --override log.dirs=/var/lib/kafka\n  \
             kafka-server-start -daemon server.properties",
    );

    args::with_general_args(command)
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let Some((file, rest)) = options.stray().split_first() else {
        return Err(options
            .mistake(
                "USAGE: server.properties [--override property=value]*",
                "specify the node's properties file",
            )
            .into());
    };

    if !rest.is_empty() {
        let rest = rest.join(",");
        return Err(options
            .mistake(
                format!("Found non argument parameters: {rest}"),
                format!("unexpected argument '{rest}'"),
            )
            .into());
    }

    let overrides = options.values("override");
    if let Some(text) = overrides.iter().find(|text| {
        text.split_once('=')
            .is_none_or(|(name, _)| name.trim().is_empty())
    }) {
        return Err(options
            .mistake(
                format!("Invalid command line properties: {text}"),
                format!("--override takes NAME=VALUE, not '{text}'"),
            )
            .into());
    }

    let mut properties = connect::read_properties(file)?;
    properties.extend(
        overrides
            .iter()
            .filter_map(|text| text.split_once('='))
            .map(|(name, value)| (name.trim().to_owned(), value.to_owned())),
    );

    let property = |names: [&str; 2]| {
        names
            .iter()
            .find_map(|name| properties.get(*name))
            .map_or("", |value| value.trim())
    };
    let roles = match property(["process.roles", ""]) {
        // Without `process.roles`, the node is both broker and controller.
        "" => "broker,controller",
        roles => roles,
    };
    let mark = ServerMarker {
        node_id: property(["node.id", "broker.id"]).to_owned(),
        roles: roles
            .split(',')
            .map(|role| role.trim().to_owned())
            .collect(),
    };

    let mut words = vec!["serve", "--config", file.as_str()];
    words.extend(overrides.iter().flat_map(|text| ["--override", *text]));

    let class = java_class::class_args(TOOL.name, Some(file.as_str()));
    BROKER.launch(session, options, &words, &class, &mark)
}
