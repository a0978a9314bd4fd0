//! The `connect-*` programs, for existing Kafka Connect scripts. Each execs an `ottla` subcommand.
//!
//! Source: the scripts of these names in Kafka's `bin`.

use anyhow::Context;
use clap::Command;
use ottla_cli::args::{self, Commands, Options, ToolCommand, values};
use ottla_cli::exit::Exit;
use ottla_cli::output::Format;
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_sys::process::{ottla_command, run_in_place};

use super::daemon::{Daemon, start_command};

pub const STANDALONE: Tool = Tool {
    name: "connect-standalone",
    parser: Parser::Jopt,
    command: standalone_command,
    run: standalone,
};
pub const DISTRIBUTED: Tool = Tool {
    name: "connect-distributed",
    parser: Parser::Jopt,
    command: distributed_command,
    run: distributed,
};
pub const MIRROR_MAKER: Tool = Tool {
    name: "connect-mirror-maker",
    parser: Parser::Jopt,
    command: mirror_command,
    run: mirror,
};
pub const INTERNAL_TOPICS: Tool = Tool {
    name: "connect-internal-topics",
    parser: Parser::Argparse4jOrFail,
    command: topics_command,
    run: topics,
};

const TOPICS_COMMANDS: Commands = Commands {
    shared: &[],
    commands: &[ToolCommand {
        name: "create",
        options: &["worker-config"],
    }],
};

const WORKER: Daemon = Daemon {
    noun: "worker",
    command: "connect",
    ready: "connect ready on ",
    output: "connect.out",
};
const MIRROR: Daemon = Daemon {
    noun: "worker",
    command: "mirror-maker",
    ready: "mirror-maker ready",
    output: "mirror-maker.out",
};

fn standalone_command() -> Command {
    let about = "Run a standalone Kafka Connect worker";
    let files = "Worker properties file, followed by one file per connector";
    let command = start_command(
        STANDALONE.name,
        about,
        files,
        "worker.properties source.properties sink.json",
    );
    args::with_general_args(command.mut_arg("file", |file| file.num_args(0..)))
}

fn distributed_command() -> Command {
    let about = "Run a distributed Kafka Connect worker";
    args::with_general_args(start_command(
        DISTRIBUTED.name,
        about,
        "Worker properties file",
        "-daemon worker.properties",
    ))
}

fn mirror_command() -> Command {
    let command = start_command(
        MIRROR_MAKER.name,
        "Run MirrorMaker 2",
        "MirrorMaker 2 properties file",
        "mm2.properties --clusters B",
    );
    args::with_general_args(command.arg(values(
        "clusters",
        "ALIAS",
        "Replicate only to these clusters",
    )))
}

fn topics_command() -> Command {
    let command = args::command(
        INTERNAL_TOPICS.name,
        "Create the internal topics of a Kafka Connect cluster",
    )
    .args([
        TOPICS_COMMANDS.arg(),
        args::file("worker-config", "Worker properties file"),
        args::wait_limit(
            "Timeout for connecting and for each request. The default is 60000 in most tools",
        ),
    ])
    .after_help("Examples:\n  connect-internal-topics create --worker-config worker.properties");
    TOPICS_COMMANDS.add_to(args::with_general_args(command))
}

fn standalone(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    if options.stray().is_empty() {
        return Err(options
            .mistake(
                "USAGE: [-daemon] connect-standalone.properties",
                "specify the worker's properties file",
            )
            .into());
    }
    let files = options.stray().iter().map(String::as_str);
    WORKER.start(
        session,
        STANDALONE.name,
        options,
        ["--mode", "standalone"].into_iter().chain(files).collect(),
    )
}

fn distributed(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let [file, others @ ..] = options.stray() else {
        return Err(options
            .mistake(
                "USAGE: [-daemon] connect-distributed.properties",
                "specify the worker's properties file",
            )
            .into());
    };

    for other in others {
        session.warn(format_args!(
            "{other} is ignored, as in Kafka; 'ottla connect apply' sends a connector to the \
             cluster"
        ));
    }

    WORKER.start(
        session,
        DISTRIBUTED.name,
        options,
        vec!["--mode", "distributed", file],
    )
}

fn mirror(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let [file] = options.stray() else {
        return Err(options
            .mistake(
                "USAGE: [-daemon] mm2.properties",
                "specify exactly one properties file",
            )
            .into());
    };
    let clusters = options
        .has("clusters")
        .then_some("--clusters")
        .into_iter()
        .chain(options.values("clusters"));
    MIRROR.start(
        session,
        MIRROR_MAKER.name,
        options,
        [file.as_str()].into_iter().chain(clusters).collect(),
    )
}

fn topics(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    TOPICS_COMMANDS.chosen(options)?;
    let Some(file) = options
        .value("worker-config")?
        .filter(|file| !file.trim().is_empty())
    else {
        return Err(options
            .mistake(
                "--worker-config must be specified and non-blank",
                "--worker-config FILE is missing",
            )
            .into());
    };

    let mut command = ottla_command().context("cannot find the current executable")?;
    command
        .arg("create-connect-topics")
        .arg(format!("--worker-config={file}"));
    command.arg(match session.format() {
        Format::Plain => "--output=plain",
        Format::Table => "--output=table",
        Format::Json => "--output=json",
    });
    command.args(
        session
            .wait_limit()
            .map(|limit| format!("--timeout={}ms", limit.as_millis())),
    );

    command.args(
        ["yes", "quiet"]
            .into_iter()
            .filter(|flag| options.has(flag))
            .map(|flag| format!("--{flag}")),
    );
    Err(run_in_place(&mut command)).context("cannot re-execute ottla")
}
