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
use ottla_cli::args::{
    self, Commands, Options, ToolCommand, bootstrap_controller, connection_args, flag, value,
};
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};

pub const TOOL: Tool = Tool {
    name: "kafka-metadata-quorum",
    parser: Parser::Argparse4j,
    command,
    run,
};

const COMMANDS: Commands = Commands {
    shared: &["bootstrap-server", "bootstrap-controller", "command-config"],
    commands: &[
        ToolCommand {
            name: "describe",
            options: &["status", "replication", "human-readable"],
        },
        ToolCommand {
            name: "add-controller",
            options: &["dry-run", "force"],
        },
        ToolCommand {
            name: "remove-controller",
            options: &[
                "controller-id",
                "controller-directory-id",
                "unregister",
                "dry-run",
                "force",
            ],
        },
    ],
};

fn command() -> Command {
    let command = args::command(
        "kafka-metadata-quorum",
        "Inspect the controller quorum, and add or remove controllers",
    )
    .arg(COMMANDS.arg())
    .args([
        flag("status", "Show a summary of the quorum (describe)"),
        flag("replication", "Show the lag of each replica (describe)"),
        flag(
            "human-readable",
            "With --replication: show relative times instead of timestamps",
        ),
        value("controller-id", "ID", "ID of the controller to remove (-i)").alias("i"),
        value(
            "controller-directory-id",
            "ID",
            "Directory ID of that controller (-d). 'describe' shows it",
        )
        .alias("d"),
        flag(
            "unregister",
            "Also unregister the controller (remove-controller). A running controller registers \
             again",
        ),
        flag("dry-run", "Preview the changes without applying them"),
        flag(
            "force",
            "Change the voters even if that leaves no running majority",
        ),
    ])
    .args(connection_args())
    .arg(bootstrap_controller())
    .after_help(
        "Commands:\n  \
         describe           Show the quorum\n  \
         add-controller     Add a voter; pass its server.properties as --command-config\n  \
         remove-controller  Remove a voter\n\n\
         Examples:\n  \
         kafka-metadata-quorum --bootstrap-server localhost:9092 describe --status\n  \
         kafka-metadata-quorum --bootstrap-controller localhost:9093 --command-config \
         controller.properties add-controller",
    );

    COMMANDS.add_to(args::with_general_args(command))
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let command = COMMANDS.chosen(options)?;
    options.check_bootstrap_flags()?;
    connect::require_servers_or(
        session,
        options.connection(),
        "one of the arguments --bootstrap-server --bootstrap-controller is required",
    )?;

    if let Some(path) = options
        .last("command-config")
        .filter(|path| session.compat() && !Path::new(path).exists())
    {
        return Err(Failure::new(format!("Properties file {path} does not exists!")).into());
    }

    match command {
        "describe" => {
            let status = options.has("status");
            let replication = options.has("replication");
            if status && replication {
                let text = "Only one of --status or --replication should be specified with \
                            describe sub-command";
                return Err(Failure::new(text).into());
            }

            if options.has("human-readable") && !replication && (status || !session.compat()) {
                return Err(Failure::new(
                    "The option --human-readable is only supported along with --replication",
                )
                .into());
            }

            if !status && !replication && session.compat() {
                return Err(Failure::new(
                    "One of --status or --replication must be specified with describe sub-command",
                )
                .into());
            }

            let human_readable = options.has("human-readable");
            let call = if replication {
                "describeMetadataQuorum"
            } else {
                "listNodes"
            };

            connect::with_admin(
                session,
                options.connection(),
                call,
                async |session, admin| match replication {
                    true => describe::replication(session, admin, human_readable).await,
                    false => describe::status(session, admin).await,
                },
            )
        }
        "add-controller" => {
            let Some(config_file) = options.last("command-config") else {
                return Err(voters::missing_config_error(session).into());
            };
            let request = voters::Addition {
                connection: options.connection(),
                config_file,
                is_forced: options.has("force"),
                is_dry_run: options.has("dry-run"),
            };
            voters::add(session, &request)
        }
        // The remaining command is `remove-controller`.
        _ => {
            let missing = |name: &str, letter: char| {
                options.mistake(
                    format!("argument --{name}/-{letter} is required"),
                    format!("--{name} is missing"),
                )
            };
            let id = options
                .integer("controller-id", "/-i")?
                .ok_or_else(|| missing("controller-id", 'i'))?;
            let Some(directory) = options.last("controller-directory-id") else {
                return Err(missing("controller-directory-id", 'd').into());
            };
            let request = voters::Removal {
                connection: options.connection(),
                id,
                directory,
                unregisters: options.has("unregister"),
                is_forced: options.has("force"),
                is_dry_run: options.has("dry-run"),
            };
            voters::remove(session, &request)
        }
    }
}
