//! `schema-registry-start` and `schema-registry-stop`, for the scripts and service files of
//! Confluent's registry. They do for `ottla schema-registry` what their neighbours do for a broker.

use std::time::{Duration, Instant};

use clap::{Arg, Command, ValueHint};
use rustix::io::Errno;
use rustix::process::{Signal, kill_process};
use serde_json::{Value, json};

use super::daemon::Daemon;
use super::stop::running;
use crate::args::{self, Options, flag};
use crate::exit::{Exit, Failure};
use crate::output::{Format, print_json};
use crate::session::Session;
use crate::{Parser, Tool};

pub(crate) const START: Tool = Tool { name: "schema-registry-start", parser: Parser::Jopt, command: start_command, run: start };
pub(crate) const STOP: Tool = Tool { name: "schema-registry-stop", parser: Parser::Jopt, command: stop_command, run: stop };

const REGISTRY: Daemon =
    Daemon { noun: "registry", command: "schema-registry", ready: "schema-registry ready on ", output: "schema-registry.out" };
const STOP_PATIENCE: Duration = Duration::from_secs(20);
const LOOK: Duration = Duration::from_millis(50);

fn start_command() -> Command {
    let command = args::command("schema-registry-start", "Run a Schema Registry with a properties file")
        .args([
            Arg::new("file").value_name("FILE").value_hint(ValueHint::FilePath).help("The registry's schema-registry.properties"),
            flag("daemon", "Leave the registry running, apart from this terminal, and come back when it is ready"),
            args::wait_limit("With -daemon: the most time to wait until the registry is ready [default: 60000]"),
        ])
        .after_help("Examples:\n  schema-registry-start -daemon schema-registry.properties");
    args::with_general_args(command)
}

fn start(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let [file] = options.stray() else {
        return Err(options.mistake("USAGE: [-daemon] schema-registry.properties", "name one properties file").into());
    };
    REGISTRY.start(session, options, vec![file])
}

fn stop_command() -> Command {
    let command = args::command("schema-registry-stop", "Stop the registries that schema-registry-start runs on this machine")
        .arg(args::wait_limit("Wait this long at most until the registries have ended [default: 20000]"));
    args::with_general_args(command)
}

fn stop(session: &mut Session, _options: &Options) -> anyhow::Result<Exit> {
    let stopping = running(REGISTRY.command)?;
    if session.format() == Format::Json {
        print_json(session, &stopping.iter().map(|(process, _)| json!({"process": process.as_raw_nonzero()})).collect::<Vec<Value>>())?;
    }
    if stopping.is_empty() {
        return Err(Failure::new("no registry that schema-registry-start has started is running").into());
    }
    for (process, _) in &stopping {
        match kill_process(*process, Signal::TERM) {
            Ok(()) | Err(Errno::SRCH) => {}
            Err(error) => return Err(Failure::new(format!("cannot stop process {}: {error}", process.as_raw_nonzero())).into()),
        }
    }
    let began = Instant::now();
    while let Some((process, _)) = running(REGISTRY.command)?.into_iter().find(|it| stopping.contains(it)) {
        if began.elapsed() >= session.wait_limit().unwrap_or(STOP_PATIENCE) {
            let failure = Failure::new(format!("the registry (process {}) has not ended yet", process.as_raw_nonzero()));
            return Err(failure.advise("its log says what it waits for").into());
        }
        std::thread::sleep(LOOK);
    }
    Ok(Exit::SUCCESS)
}
