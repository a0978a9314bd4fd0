//! `kafka-metadata-quorum` shows the state of the controllers' quorum, and adds or removes
//! controllers.
//!
//! Beyond Kafka: `describe` without options shows the status, `remove-controller` asks on a
//! terminal, and both changes first check the quorum, also with `--dry-run`. Source:
//! `org.apache.kafka.tools.MetadataQuorumCommand`.

mod describe;
mod majority;
mod voters;

use std::path::Path;

use clap::Command;

use super::args::{self, Commands, Options, ToolCommand, bootstrap_controller, connection_args, flag, value};
use super::exit::{Exit, Failure, Usage};
use super::session::Session;
use super::{Parser, Tool, connect};

pub(super) const TOOL: Tool = Tool { name: "kafka-metadata-quorum", parser: Parser::Argparse4j, command, run };

const COMMANDS: Commands = Commands {
    shared: &["bootstrap-server", "bootstrap-controller", "command-config"],
    commands: &[
        ToolCommand { name: "describe", options: &["status", "replication", "human-readable"] },
        ToolCommand { name: "add-controller", options: &["dry-run", "force"] },
        ToolCommand { name: "remove-controller", options: &["controller-id", "controller-directory-id", "unregister", "dry-run", "force"] },
    ],
};

fn command() -> Command {
    let command = args::command("kafka-metadata-quorum", "Show the controllers' quorum, and add or remove a controller")
        .arg(COMMANDS.arg())
        .args([
            flag("status", "Who leads, and how far the others are behind (describe)"),
            flag("replication", "Each replica of the metadata log (describe)"),
            flag("human-readable", "With --replication: how long ago in place of timestamps"),
            value("controller-id", "ID", "The controller to remove (remove-controller; -i)").alias("i"),
            value("controller-directory-id", "ID", "The id of its metadata directory, as describe shows it (remove-controller; -d)")
                .alias("d"),
            flag("unregister", "Also forget the controller; one that still runs registers again (remove-controller)"),
            flag("dry-run", "Only say what would be done (add-controller, remove-controller)"),
            flag("force", "Change the voters even if no majority of them runs afterwards (add-controller, remove-controller)"),
        ])
        .args(connection_args())
        .arg(bootstrap_controller())
        .after_help(
            "Commands:\n  \
             describe           Show the quorum\n  \
             add-controller     Make a running controller a voter; --command-config names its server.properties\n  \
             remove-controller  Take a controller's vote away\n\n\
             Examples:\n  \
             kafka-metadata-quorum --bootstrap-server localhost:9092 describe --status\n  \
             kafka-metadata-quorum --bootstrap-controller localhost:9093 --command-config controller.properties add-controller",
        );
    args::with_general_args(command)
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let command = COMMANDS.chosen(options)?;
    options.one_kind_of_server()?;
    connect::require_servers_or(session, options, "one of the arguments --bootstrap-server --bootstrap-controller is required")?;
    if let Some(path) = options.last("command-config").filter(|path| session.compat() && !Path::new(path).exists()) {
        return Err(Failure::new(format!("Properties file {path} does not exists!")).into());
    }
    match command {
        "describe" => {
            let (status, replication) = (options.has("status"), options.has("replication"));
            if status && replication {
                let text = "Only one of --status or --replication should be specified with describe sub-command";
                return Err(Failure::new(text).into());
            }
            if options.has("human-readable") && !replication && (status || !session.compat()) {
                return Err(Failure::new("The option --human-readable is only supported along with --replication").into());
            }
            if !status && !replication && session.compat() {
                return Err(Failure::new("One of --status or --replication must be specified with describe sub-command").into());
            }
            let human_readable = options.has("human-readable");
            let call = if replication { "describeMetadataQuorum" } else { "listNodes" };
            connect::with_admin(session, options, call, async |session, admin| match replication {
                true => describe::replication(session, admin, human_readable).await,
                false => describe::status(session, admin).await,
            })
        }
        "add-controller" => voters::add(session, options),
        _ => {
            let id = options.integer("controller-id", "/-i")?.ok_or_else(|| required(options, "controller-id", "i"))?;
            let Some(directory) = options.last("controller-directory-id") else {
                return Err(required(options, "controller-directory-id", "d").into());
            };
            voters::remove(session, options, id, directory)
        }
    }
}

fn required(options: &Options, name: &str, letter: &str) -> Usage {
    options.mistake(format!("argument --{name}/-{letter} is required"), format!("--{name} is missing"))
}
