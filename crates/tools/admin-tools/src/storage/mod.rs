//! `kafka-storage` formats the directories of a node, and shows their contents.
//!
//! [`ottla_log::metadata::format`] writes the files, as it does when a broker starts with new
//! directories. Differs: the files of all directories are durable before the first directory counts
//! as formatted. Beyond Kafka: `--output json`. Source: `kafka.tools.StorageTool`,
//! `org.apache.kafka.metadata.storage.Formatter`.

pub mod config;
pub mod format;
mod info;
pub mod scram;

use std::io::Write;

use clap::{Command, ValueHint};
use ottla_cli::args::{self, Commands, Options, ToolCommand, file, flag, value, with_general_args};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use serde_json::json;

use self::config::NodeConfig;
use super::feature_levels;

pub(crate) use self::config::parse_listener;
pub(crate) use self::info::Meta;

pub const TOOL: Tool = Tool {
    name: "kafka-storage",
    parser: Parser::Argparse4j,
    command,
    run,
};

const COMMANDS: Commands = Commands {
    shared: &[],
    commands: &[
        ToolCommand {
            name: "info",
            options: &["config"],
        },
        ToolCommand {
            name: "format",
            options: &[
                "config",
                "cluster-id",
                "standalone",
                "initial-controllers",
                "no-initial-controllers",
                "ignore-formatted",
                "release-version",
                "feature",
                "add-scram",
            ],
        },
        ToolCommand {
            name: "version-mapping",
            options: &["release-version"],
        },
        ToolCommand {
            name: "feature-dependencies",
            options: &["feature"],
        },
        ToolCommand {
            name: "random-uuid",
            options: &[],
        },
    ],
};

fn command() -> Command {
    let command = with_general_args(
        args::command("storage", "Format or inspect the log directories of a node").args([
            COMMANDS.arg(),
            file(
                "config",
                "Path to server.properties (-c). For info and format",
            )
            .alias("c")
            .value_hint(ValueHint::FilePath),
            value("cluster-id", "ID", "Cluster ID to format with (-t)").alias("t"),
            flag(
                "standalone",
                "Format as the only voter of a new quorum (-s)",
            )
            .alias("s"),
            value(
                "initial-controllers",
                "ID@HOST:PORT:DIRECTORY,...",
                "Initial voters of a new quorum (-I). Use the same value on every node",
            )
            .alias("I"),
            flag(
                "no-initial-controllers",
                "Format without initial voters, to join a quorum later (-N)",
            )
            .alias("N"),
            flag(
                "ignore-formatted",
                "Skip directories that are already formatted (-g)",
            )
            .alias("g"),
            value(
                "release-version",
                "RELEASE",
                "Use the feature levels of this release (-r). For format and version-mapping",
            )
            .alias("r"),
            value(
                "feature",
                "NAME=LEVEL",
                "Set a feature level (-f). For format and feature-dependencies; may be repeated",
            )
            .alias("f"),
            value(
                "add-scram",
                "MECHANISM=[NAME=VALUE,...]",
                "Add an initial SCRAM user (-S). Keys: name, password or password-file, and \
                 optionally salt, iterations and saltedpassword; may be repeated",
            )
            .alias("S"),
        ]),
    );

    COMMANDS.add_to(command)
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    match COMMANDS.chosen(options)? {
        "info" => {
            let config = node_config(session, options)?;
            info::run(session, &config)
        }
        "format" => {
            require_flag(options, "cluster-id")?;
            let config = node_config(session, options)?;
            format::run(session, options, &config)
        }
        "version-mapping" => {
            feature_levels::print_version_mapping(session, options.last("release-version"))
        }
        "feature-dependencies" => {
            require_flag(options, "feature")?;
            feature_levels::print_dependencies(session, &options.values("feature"), &LEVEL_SYNTAX)
        }
        // `random-uuid`
        _ => {
            let id = Uuid::random(&mut Random::from_entropy()).to_string();
            match session.format() {
                Format::Json => print_json(session, &json!(id))?,
                _ => writeln!(session.out, "{id}")?,
            }
            Ok(Exit::SUCCESS)
        }
    }
}

const LEVEL_SYNTAX: feature_levels::LevelSyntax = feature_levels::LevelSyntax {
    parse: parse_level,
    unknown_level: |name, level| {
        format!("Feature level {level} is not supported for feature {name}")
    },
};

fn parse_level(argument: &str) -> Result<(String, i16), Failure> {
    let Some((name, level)) = argument.split_once('=') else {
        return Err(Failure::new(format!(
            "Invalid feature format: {argument}. Expected format: 'feature=version' (e.g. \
             'group.version=1')"
        )));
    };
    let name = name.trim().to_owned();
    let level = level.trim();
    let level = level.parse().map_err(|_| {
        Failure::new(format!(
            "Invalid version format: {level} for feature {name}"
        ))
    })?;
    Ok((name, level))
}

fn require_flag(options: &Options, name: &str) -> Result<(), Usage> {
    if options.has(name) {
        Ok(())
    } else {
        Err(Usage(format!("argument --{name} is required")))
    }
}

fn node_config(session: &mut Session, options: &Options) -> anyhow::Result<NodeConfig> {
    require_flag(options, "config")?;
    NodeConfig::read(session, options.last("config").unwrap_or_default().as_ref())
}
