//! `kafka-server-start` runs a broker with a properties file, either in the foreground or with
//! `-daemon` in the background.
//!
//! Beyond Kafka's script: `-daemon` returns when the broker is ready for clients, and fails if the
//! broker does not start.

use std::fs::{self, File, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{self, Stdio};
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::{Arg, Command};
use serde_json::json;

use super::{MARK, Mark};
use crate::args::{self, Options, flag, value};
use crate::connect;
use crate::exit::{Exit, Failure};
use crate::output::{Format, print_json};
use crate::session::Session;
use crate::{Parser, Tool};

pub(crate) const TOOL: Tool = Tool { name: "kafka-server-start", parser: Parser::Jopt, command, run };

/// The beginning of the line that a broker prints when it is ready for clients.
const READY: &str = "ottla ready on ";
/// The longest wait for the broker. If it needs more time to load, it continues in the background.
const PATIENCE: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(50);

fn command() -> Command {
    let command = args::command("kafka-server-start", "Run a broker or controller with a properties file")
        .args([
            Arg::new("file").value_name("FILE").value_hint(clap::ValueHint::FilePath).help("The node's server.properties"),
            value("override", "NAME=VALUE", "A property that goes before the file's; may be repeated"),
            flag("daemon", "Leave the node running, apart from this terminal, and come back when it is ready").long_help(
                "Leave the node running, apart from this terminal, and come back when it is ready. What it prints goes to kafkaServer.out in \
                 $LOG_DIR, else in $XDG_STATE_HOME/ottla (most often ~/.local/state/ottla)",
            ),
            args::wait_limit("With -daemon: the most time to wait until the node is ready [default: 60000]"),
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
        return Err(options.mistake("USAGE: server.properties [--override property=value]*", "name the node's properties file").into());
    };
    if !rest.is_empty() {
        let rest = rest.join(",");
        return Err(options.mistake(format!("Found non argument parameters: {rest}"), format!("unexpected argument '{rest}'")).into());
    }
    let overrides = options.values("override");
    if let Some(text) = overrides.iter().find(|text| text.split_once('=').is_none_or(|(name, _)| name.trim().is_empty())) {
        return Err(options
            .mistake(format!("Invalid command line properties: {text}"), format!("--override takes NAME=VALUE, not '{text}'"))
            .into());
    }
    let mut properties = connect::read_properties(file)?;
    properties
        .extend(overrides.iter().filter_map(|text| text.split_once('=')).map(|(name, value)| (name.trim().to_owned(), value.to_owned())));
    let property = |names: [&str; 2]| names.iter().find_map(|name| properties.get(*name)).map_or("", |value| value.trim());
    let roles = match property(["process.roles", ""]) {
        // A node without configured roles has both.
        "" => "broker,controller",
        roles => roles,
    };
    let mark = Mark {
        node_id: property(["node.id", "broker.id"]).to_owned(),
        roles: roles.split(',').map(|role| role.trim().to_owned()).collect(),
    };
    let program = std::env::current_exe().context("cannot find this program")?;
    let mut words = vec!["serve", "--config", file.as_str()];
    words.extend(overrides.iter().flat_map(|text| ["--override", *text]));
    if options.has("daemon") {
        return leave_running(session, &program, &words, &mark);
    }
    if options.has("output") && session.format() == Format::Json {
        words.extend(["--log-format", "json"]);
    }
    let error = process::Command::new(&program).arg0("ottla").args(words).env(MARK, mark.text()).exec();
    Err(error).context("cannot run the broker")
}

/// Returns the file for the output of a node that has no terminal.
fn output_file(session: &Session) -> anyhow::Result<PathBuf> {
    let variable = |name: &str| session.variable(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let dir = variable("LOG_DIR")
        .or_else(|| Some(variable("XDG_STATE_HOME")?.join("ottla")))
        .or_else(|| Some(variable("HOME")?.join(".local/state/ottla")));
    let dir = dir.ok_or_else(|| Failure::new("there is no folder for the broker's output").advise("set LOG_DIR"))?;
    fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    Ok(dir.join("kafkaServer.out"))
}

fn leave_running(session: &mut Session, program: &Path, words: &[&str], mark: &Mark) -> anyhow::Result<Exit> {
    let path = output_file(session)?;
    let cannot_write = || format!("cannot write {}", path.display());
    let mut output = OpenOptions::new().create(true).append(true).read(true).open(&path).with_context(cannot_write)?;
    let start = output.seek(SeekFrom::End(0)).with_context(cannot_write)?;
    let copy = || output.try_clone().with_context(cannot_write);
    // nohup makes the broker ignore the end of the terminal, and a separate process group protects
    // it from Ctrl-C.
    let mut child = process::Command::new("nohup")
        .arg(program)
        .args(words)
        .env(MARK, mark.text())
        .stdin(Stdio::null())
        .stdout(copy()?)
        .stderr(copy()?)
        .process_group(0)
        .spawn()
        .context("cannot run nohup, which keeps the broker running")?;
    if session.compat() {
        return Ok(Exit::SUCCESS);
    }
    let began = Instant::now();
    loop {
        let printed = printed_since(&mut output, start).with_context(|| format!("cannot read {}", path.display()))?;
        if let Some(ready) = printed.lines().find(|line| line.starts_with(READY)) {
            if !session.quiet() {
                session.warn(format_args!("{}; process {}, its log is {}", ready.trim_start_matches("ottla "), child.id(), path.display()));
            }
            return started(session, mark, child.id(), &path, true);
        }
        if child.try_wait().context("cannot wait for the broker")?.is_some() {
            let last = printed.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("it printed nothing");
            let reason = last.trim_start_matches("ottla serve: ");
            return Err(Failure::new(format!("the broker has ended: {reason}")).advise(format!("see {}", path.display())).into());
        }
        if began.elapsed() >= session.wait_limit().unwrap_or(PATIENCE) {
            session.warn(format_args!("the broker, process {}, is still starting; its log is {}", child.id(), path.display()));
            return started(session, mark, child.id(), &path, false);
        }
        std::thread::sleep(LOOK);
    }
}

/// Ends a call that leaves a node running.
fn started(session: &mut Session, mark: &Mark, process: u32, log: &Path, is_ready: bool) -> anyhow::Result<Exit> {
    if session.format() == Format::Json {
        let (node_id, log) = (mark.node_id.parse::<i32>().ok(), log.display().to_string());
        print_json(session, &json!({"nodeId": node_id, "process": process, "log": log, "ready": is_ready}))?;
    }
    Ok(if is_ready || session.wait_limit().is_none() { Exit::SUCCESS } else { Exit::FAILURE })
}

fn printed_since(output: &mut File, start: u64) -> std::io::Result<String> {
    let mut printed = Vec::new();
    output.seek(SeekFrom::Start(start))?;
    output.read_to_end(&mut printed)?;
    Ok(String::from_utf8_lossy(&printed).into_owned())
}
