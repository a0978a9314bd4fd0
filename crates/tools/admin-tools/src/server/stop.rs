//! `kafka-server-stop` stops brokers started by `kafka-server-start`: all, or by node id or role.

use std::io::Write;
use std::time::{Duration, Instant};

use clap::Command;
use ottla_cli::args::{self, Options, value};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_sys::process::{SIGNALS, request_stop, send_signal};
use serde_json::{Value, json};

use super::ServerMarker;
use super::daemon::Daemon;
use super::processes::find_running;

pub const TOOL: Tool = Tool {
    name: "kafka-server-stop",
    parser: Parser::Jopt,
    command,
    run,
};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

fn command() -> Command {
    let command = args::command(
        "kafka-server-stop",
        "Stop brokers and controllers started by kafka-server-start",
    )
    .args([
        value(
            "node-id",
            "ID",
            "Stop only the node with this ID. Takes precedence over --process-role",
        ),
        value(
            "process-role",
            "ROLE",
            "Stop only nodes with this role: broker or controller",
        ),
        args::wait_limit("Time to wait for shutdown [default: do not wait]"),
    ])
    .after_help("Set the SIGNAL environment variable to send a different signal.");
    args::with_general_args(command)
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let node_id = options.value("node-id")?;
    let role = options.value("process-role")?;
    let name = session
        .variable("SIGNAL")
        .filter(|name| !name.is_empty())
        .unwrap_or("TERM")
        .trim_start_matches("SIG")
        .to_owned();
    let signal = SIGNALS
        .iter()
        .find(|(known, signal)| *known == name || signal.to_string() == name);
    let Some((_, signal)) = signal else {
        let known = args::join_names(SIGNALS.iter().map(|(name, _)| *name), "or");
        return Err(Usage(format!("SIGNAL is '{name}'; valid values are {known}")).into());
    };

    let is_selected = |mark: &ServerMarker| match (node_id, role) {
        (Some(id), _) => mark.node_id == id,
        (None, Some(role)) => mark.roles.iter().any(|own_role| own_role == role),
        (None, None) => true,
    };
    let mut running = find_running("serve")?;
    running.retain(|(_, mark)| is_selected(mark));

    if session.format() == Format::Json {
        let node = |(process, mark): &(u32, ServerMarker)| {
            json!({
                "nodeId": mark.node_id.parse::<i32>().ok(),
                "process": process,
            })
        };
        print_json(session, &running.iter().map(node).collect::<Vec<Value>>())?;
        if running.is_empty() {
            return Err(Failure::new("No kafka server to stop").into());
        }
    }

    if running.is_empty() {
        // Scripts look for this text on standard output.
        writeln!(session.out, "No kafka server to stop")?;
        return Ok(Exit::FAILURE);
    }

    let mut exit = Exit::SUCCESS;
    for (process, mark) in &running {
        match send_signal(*process, *signal) {
            Ok(()) if session.terminals.stdout && !session.quiet() => {
                session.warn(format_args!(
                    "node {} (process {process}) is stopping",
                    mark.node_id
                ));
            }
            Ok(()) => {}
            Err(error) => {
                session.warn(format_args!(
                    "cannot stop node {} (process {process}): {error}",
                    mark.node_id
                ));
                exit = Exit::FAILURE;
            }
        }
    }

    if let Some(limit) = session.wait_limit() {
        wait_for_exit(&running, limit)?;
    }

    Ok(exit)
}

/// Waits for the nodes to exit. Fails if any is still running after `limit`.
fn wait_for_exit(stopping: &[(u32, ServerMarker)], limit: Duration) -> anyhow::Result<()> {
    let began = Instant::now();
    while let Some((process, mark)) = find_running("serve")?
        .into_iter()
        .find(|(process, _)| stopping.iter().any(|(stopped, _)| stopped == process))
    {
        if began.elapsed() >= limit {
            let failure = Failure::new(format!(
                "node {} (process {process}) has not exited yet",
                mark.node_id
            ));
            return Err(failure.advise("check its log for the cause").into());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Stops the servers of one kind that the tool `starter` started, and waits for them to exit.
pub(super) fn stop_all(
    session: &mut Session,
    kind: &Daemon,
    starter: &str,
) -> anyhow::Result<Exit> {
    const STOP_TIMEOUT: Duration = Duration::from_secs(20);

    let noun = kind.noun;
    let stopping = find_running(kind.command)?;
    if session.format() == Format::Json {
        print_json(
            session,
            &stopping
                .iter()
                .map(|(process, _)| json!({"process": process}))
                .collect::<Vec<Value>>(),
        )?;
    }

    if stopping.is_empty() {
        return Err(Failure::new(format!("no {noun} started by {starter} is running")).into());
    }

    for (process, _) in &stopping {
        request_stop(*process)
            .map_err(|error| Failure::new(format!("cannot stop process {process}: {error}")))?;
    }

    let began = Instant::now();
    while let Some((process, _)) = find_running(kind.command)?
        .into_iter()
        .find(|running| stopping.contains(running))
    {
        if began.elapsed() >= session.wait_limit().unwrap_or(STOP_TIMEOUT) {
            let failure =
                Failure::new(format!("the {noun} (process {process}) has not exited yet"));
            return Err(failure.advise("check its log for the cause").into());
        }
        std::thread::sleep(POLL_INTERVAL);
    }

    Ok(Exit::SUCCESS)
}
