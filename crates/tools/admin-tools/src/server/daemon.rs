//! `-daemon`: starts a server detached from the terminal, and waits until it is ready.

use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::{Arg, Command, ValueHint};
use ottla_cli::args::{self, Options, flag};
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_sys::files::{create_dirs, inherit_owner};
use ottla_sys::{dirs, process};
use serde_json::json;

use super::{MARKER_VAR, ServerMarker};
use crate::java_class;

/// How long to wait for readiness. A slower server keeps starting in the background.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Daemon {
    /// The server's name in messages.
    pub(super) noun: &'static str,
    /// The `ottla` subcommand that runs the server.
    pub(super) command: &'static str,
    /// The prefix of the output line that signals readiness.
    pub(super) ready: &'static str,
    /// The name of the server's output file.
    pub(super) output: &'static str,
}

struct SpawnedServer {
    process: u32,
    log: PathBuf,
    is_ready: bool,
}

/// Defines the arguments of a script that starts a service. `files` describes its operands.
pub(super) fn start_command(
    name: &'static str,
    about: &'static str,
    files: &'static str,
    example: &str,
) -> Command {
    args::command(name, about)
        .args([
            Arg::new("file")
                .value_name("FILE")
                .value_hint(ValueHint::FilePath)
                .help(files),
            flag("daemon", "Run in the background, and return when ready"),
            args::wait_limit("With -daemon: startup timeout [default: 60000]"),
        ])
        .after_help(format!("Examples:\n  {name} {example}"))
}

impl Daemon {
    /// Execs the server, or with `-daemon` starts it in the background. `arguments` follow its
    /// subcommand, and `tool` is the name of the calling tool.
    pub(super) fn start(
        &self,
        session: &mut Session,
        tool: &str,
        options: &Options,
        arguments: Vec<&str>,
    ) -> anyhow::Result<Exit> {
        let words = [vec![self.command], arguments].concat();
        let class = java_class::class_args(tool, options.stray().first().map(String::as_str));
        self.launch(session, options, &words, &class, &ServerMarker::default())
    }

    /// Runs `ottla` with `words` in place of this process, or with `-daemon` in the background.
    pub(super) fn launch(
        &self,
        session: &mut Session,
        options: &Options,
        words: &[&str],
        class: &[&str],
        mark: &ServerMarker,
    ) -> anyhow::Result<Exit> {
        if options.has("daemon") {
            let Some(spawned) = self.spawn_daemon(session, &[words, class].concat(), mark)? else {
                return Ok(Exit::SUCCESS);
            };

            if session.format() == Format::Json {
                let mut started = json!({});
                // Of these servers, only a broker has a node id.
                if self.command == "serve" {
                    started["nodeId"] = json!(mark.node_id.parse::<i32>().ok());
                }
                started["process"] = json!(spawned.process);
                started["log"] = json!(spawned.log.display().to_string());
                started["ready"] = json!(spawned.is_ready);
                print_json(session, &started)?;
            }

            // A server that is still starting is a failure only with an explicit `--timeout`.
            return Ok(if spawned.is_ready || session.wait_limit().is_none() {
                Exit::SUCCESS
            } else {
                Exit::FAILURE
            });
        }

        let mut command = process::ottla_command().context("cannot find the current executable")?;
        command.args(words);
        if options.has("output") && session.format() == Format::Json {
            command.args(["--log-format", "json"]);
        }
        command.args(class).env(MARKER_VAR, mark.text());

        let error = process::run_in_place(&mut command);
        Err(error).with_context(|| format!("cannot run the {}", self.noun))
    }

    /// Returns the path of the file for the server's output, and creates its directory.
    fn output_file(&self, session: &Session) -> anyhow::Result<PathBuf> {
        let variable = |name: &str| {
            session
                .variable(name)
                .filter(|value| !value.is_empty())
                .map(PathBuf::from)
        };

        // Here `XDG_STATE_HOME` may also be relative.
        let dir = variable("LOG_DIR")
            .or_else(|| Some(variable("XDG_STATE_HOME")?.join("ottla")))
            .or_else(|| dirs::state_dir(variable));
        let dir = dir.ok_or_else(|| {
            Failure::new(format!(
                "cannot find a directory for the {}'s output",
                self.noun
            ))
            .advise("set LOG_DIR")
        })?;
        create_dirs(&dir, 0o777).with_context(|| format!("cannot create {}", dir.display()))?;
        Ok(dir.join(self.output))
    }

    /// Spawns the server and waits until it is ready. Returns `None` if waiting is disabled.
    fn spawn_daemon(
        &self,
        session: &mut Session,
        words: &[&str],
        mark: &ServerMarker,
    ) -> anyhow::Result<Option<SpawnedServer>> {
        let noun = self.noun;
        let program = process::executable_path().context("cannot find the current executable")?;
        let mut command = process::background_command(&program).map_err(|unsupported| {
            Failure::new(unsupported.to_string())
                .advise("leave out -daemon, and give it a window of its own")
        })?;

        let path = self.output_file(session)?;
        let cannot_write = || format!("cannot write {}", path.display());
        let mut output = OpenOptions::new()
            .create(true)
            .append(true)
            .read(true)
            .open(&path)
            .with_context(cannot_write)?;
        inherit_owner(&path);
        let start = output.seek(SeekFrom::End(0)).with_context(cannot_write)?;
        let copy = || output.try_clone().with_context(cannot_write);

        let mut child = command
            .args(words)
            .env(MARKER_VAR, mark.text())
            .stdin(Stdio::null())
            .stdout(copy()?)
            .stderr(copy()?)
            .spawn()
            .with_context(|| format!("cannot run nohup, which keeps the {noun} running"))?;

        if session.compat() {
            return Ok(None);
        }

        let began = Instant::now();
        let is_ready = loop {
            let printed = read_output_from(&mut output, start)
                .with_context(|| format!("cannot read {}", path.display()))?;
            if let Some(ready) = printed.lines().find(|line| line.starts_with(self.ready)) {
                if !session.quiet() {
                    session.warn(format_args!(
                        "{}; process {}, its log is {}",
                        ready.trim_start_matches("ottla "),
                        child.id(),
                        path.display()
                    ));
                }
                break true;
            }

            if child
                .try_wait()
                .with_context(|| format!("cannot wait for the {noun}"))?
                .is_some()
            {
                let last = printed
                    .lines()
                    .rfind(|line| !line.trim().is_empty())
                    .unwrap_or("it printed nothing");
                let reason = last
                    .strip_prefix(&format!("ottla {}: ", self.command))
                    .unwrap_or(last);
                return Err(Failure::new(format!("the {noun} has ended: {reason}"))
                    .advise(format!("see {}", path.display()))
                    .into());
            }

            if began.elapsed() >= session.wait_limit().unwrap_or(READY_TIMEOUT) {
                session.warn(format_args!(
                    "the {noun}, process {}, is still starting; its log is {}",
                    child.id(),
                    path.display()
                ));
                break false;
            }
            std::thread::sleep(POLL_INTERVAL);
        };

        Ok(Some(SpawnedServer {
            process: child.id(),
            log: path,
            is_ready,
        }))
    }
}

fn read_output_from(output: &mut File, start: u64) -> std::io::Result<String> {
    let mut printed = Vec::new();
    output.seek(SeekFrom::Start(start))?;
    output.read_to_end(&mut printed)?;
    Ok(String::from_utf8_lossy(&printed).into_owned())
}
