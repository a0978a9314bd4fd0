//! `kafka-metadata-shell` shows the cluster's metadata as a tree of directories. It reads a
//! snapshot or the metadata log.
//!
//! Beyond Kafka's tool: `--snapshot` also accepts a data directory, from which the shell reads the
//! newest snapshot and the log after it. A broker may use the directory at the same time, because
//! the shell locks and writes nothing. Source: `org.apache.kafka.shell`.

mod commands;
mod glob;
mod json;
mod load;
mod prompt;
mod tree;

use std::path::Path;

use clap::{Arg, Command};
use ottla_cli::args::{self, Options, value};
use ottla_cli::exit::Exit;
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};

use commands::Shell;

pub const TOOL: Tool = Tool {
    name: "kafka-metadata-shell",
    parser: Parser::Argparse4jOrFail,
    command,
    run,
};

fn command() -> Command {
    let command = args::command(
        "kafka-metadata-shell",
        "Browse cluster metadata as a file tree",
    )
    .args([
        value(
            "snapshot",
            "PATH",
            "Snapshot (.checkpoint), metadata log segment or data directory",
        )
        .value_hint(clap::ValueHint::AnyPath),
        Arg::new("command")
            .value_name("COMMAND")
            .num_args(0..)
            .help("Command to run: ls, cat, find or tree [default: interactive shell]"),
    ])
    .after_help(
        "Examples:\n  \
             kafka-metadata-shell --snapshot /var/lib/kafka/data\n  \
             kafka-metadata-shell --snapshot /var/lib/kafka/data tree /image/topics/byName",
    );

    args::with_general_args(command)
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    if !options.has("snapshot") {
        return Err(options
            .mistake(
                "argument --snapshot/-s is required",
                "--snapshot is missing: specify a snapshot or a data directory",
            )
            .into());
    }

    let path = options.value("snapshot")?.unwrap_or_default();
    let image = load::image(session, Path::new(path))?;

    // A default output format from the environment must not disable the interactive shell.
    if session.format() == Format::Json && (options.has("output") || !options.stray().is_empty()) {
        print_json(
            session,
            &json::run_command(&tree::Tree::new(image), options.stray())?,
        )?;
        return Ok(Exit::SUCCESS);
    }

    let mut shell = Shell::new(image, session.terminals.stdout);
    // The non-option arguments are the command to run.
    if options.stray().is_empty() {
        return prompt::run(session, shell);
    }

    shell.run(options.stray(), None, &mut session.out)?;
    Ok(Exit::SUCCESS)
}
