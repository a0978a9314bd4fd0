//! `ottla service NAME`: the process in which a node runs one of its services.
//!
//! The process has the node's standard streams, and talks to the node over a separate channel.
//! Connectors that use stdin or stdout therefore work as in any other worker.
//!
//! Invariant: the process exits when the node does, even if the node crashes.

use std::ffi::OsString;
use std::io::{self, Write};
use std::process::{Command, ExitCode};
use std::sync::OnceLock;

use anyhow::{Context, anyhow, bail};
use ottla_sys::channel::{Parent, Reader};
use ottla_sys::process;
use ottla_wire::common::errors::one_line;
use ottla_wire::protocol::service_report::QueryFinding;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::runtime::Builder;
use tokio::sync::{mpsc, oneshot};

use super::messages::{Report, ServiceCommand};
use super::{ColocatedService, Properties, ReadyInfo, ServiceContext};
use crate::advertised::BROKER_HOST;
use crate::loggers::{self, LogFormat, loggers};
use crate::open_files;
use crate::signals::StopSignals;

pub const COMMAND: &str = "service";

/// What a worker of Connect reports to the node, for `ottla health`.
pub static FAILED_CONNECTORS: Mutex<Vec<String>> = Mutex::new(Vec::new());
/// What a SQL server reports to the node, for `ottla health`.
pub static QUERY_FINDINGS: Mutex<Vec<QueryFinding>> = Mutex::new(Vec::new());

/// The channel to the node. It is unset in a service that runs alone.
static NODE: OnceLock<Parent> = OnceLock::new();

/// Tells the node that the service's settings are valid and its ports are open. The node retries a
/// later failure, whereas an earlier one stops it. `topics` are those of [`ReadyInfo`].
pub fn report_bound(url: &str, topics: Properties) {
    let report = Report::Bound(ReadyInfo {
        url: url.to_owned(),
        topics,
        ..ReadyInfo::default()
    });

    // Write at once, so that the report of a failure cannot overtake this one.
    if let Some(node) = NODE.get() {
        let _ = node.send(report.to_line().as_bytes());
    }
}

/// Returns the command for a service's process, which [`ottla_sys::channel::spawn`] must start.
pub fn command(name: &str, format: LogFormat) -> io::Result<Command> {
    let program = match process::executable_path() {
        Ok(path) if path.exists() => path,
        // Use `/proc/self/exe`, because an upgrade may have replaced or removed the executable.
        _ if cfg!(target_os = "linux") => "/proc/self/exe".into(),
        gone => gone?,
    };

    let mut command = Command::new(program);
    process::set_called_name(&mut command, "ottla");
    command
        .args([COMMAND, name])
        .args((format == LogFormat::Json).then_some("json"));
    Ok(command)
}

/// Runs a service with the arguments after `ottla service`, until the node stops it.
pub fn main(words: &[OsString], known: &[ColocatedService]) -> ExitCode {
    let colocated = known
        .iter()
        .find(|colocated| words.first().is_some_and(|name| name == colocated.name));
    let (Some(colocated), Ok(node)) = (colocated, Parent::connect()) else {
        let _ = writeln!(
            io::stderr(),
            "ottla {COMMAND}: only a node runs this; use 'ottla serve --with NAME'"
        );
        return ExitCode::FAILURE;
    };

    let node = NODE.get_or_init(|| node);

    let format = if words.get(1).is_some_and(|word| word == "json") {
        LogFormat::Json
    } else {
        LogFormat::Text
    };

    match run(colocated, format, node) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = node.send(Report::Failed(one_line(&error)).to_line().as_bytes());
            ExitCode::FAILURE
        }
    }
}

fn run(colocated: &ColocatedService, format: LogFormat, node: &Parent) -> anyhow::Result<()> {
    process::lower_priority();
    open_files::raise_limit();
    colocated
        .java_options
        .into_iter()
        .for_each(ottla_wire::common::java_options::add_service_variable);
    loggers::start(format, io::stderr).map_err(anyhow::Error::msg)?;
    let mut builder = if colocated.is_parallel {
        Builder::new_multi_thread()
    } else {
        Builder::new_current_thread()
    };
    let runtime = builder
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(serve(colocated, node));
    // Do not wait for the tasks: one may be blocked forever.
    runtime.shutdown_background();
    result
}

/// Starts the service on the node's command, and runs it until it fails or is told to stop.
async fn serve(colocated: &ColocatedService, node: &Parent) -> anyhow::Result<()> {
    let (reports, mut queued_reports) = mpsc::unbounded_channel::<Report>();
    let (start, started) = oneshot::channel();
    let (stop, mut stopped) = oneshot::channel();
    let (commands, mut answers) = node.split()?;

    // Run on the service's runtime, so that the node notices when that is stuck.
    tokio::spawn(handle_commands(
        BufReader::new(commands),
        StopSignals::new(false)?,
        reports.clone(),
        Some(start),
        Some(stop),
    ));

    tokio::spawn(async move {
        while let Some(report) = queued_reports.recv().await {
            let _ = tokio::io::AsyncWriteExt::write_all(&mut answers, report.to_line().as_bytes())
                .await;
        }
    });

    let starting = async {
        let context: Box<ServiceContext> = started.await?;
        ottla_wire::common::topic_owner::set_colocated_topics(&context.sibling_topics);
        if let Some(host) = context.broker_host.clone() {
            let _ = BROKER_HOST.set(host);
        }
        (colocated.start)(*context)
            .await
            .map_err(|problem| anyhow!(problem))
    };

    let running = tokio::select! {
        running = starting => running?,
        _ = &mut stopped => return Ok(()),
    };
    let _ = reports.send(Report::Ready(running.ready));
    let failure = tokio::select! {
        failure = running.failed => Some(failure),
        _ = stopped => None,
    };
    running.stop.await;
    failure.map_or(Ok(()), |failure| bail!(failure))
}

/// Executes the node's commands, and answers each with a report. Exits the process if the node is
/// gone.
async fn handle_commands(
    commands: BufReader<Reader>,
    mut signals: StopSignals,
    reports: mpsc::UnboundedSender<Report>,
    mut start: Option<oneshot::Sender<Box<ServiceContext>>>,
    mut stop: Option<oneshot::Sender<()>>,
) {
    let mut commands = commands.lines();
    let mut reported_loggers = 0;
    loop {
        let line = tokio::select! {
            line = commands.next_line() => line,
            // The node receives the same signal, and stops its services in order.
            () = signals.received() => {
                let _ = reports.send(Report::Signalled);
                continue;
            }
        };

        // The node is gone, so there is no broker to flush to.
        let Ok(Some(line)) = line else {
            std::process::exit(1)
        };

        match ServiceCommand::from_line(&line) {
            Some(ServiceCommand::Start(context)) => {
                _ = start.take().map(|start| start.send(context))
            }
            Some(ServiceCommand::Levels(levels)) => levels
                .iter()
                .for_each(|(name, level)| _ = loggers().set_level(name, level.as_deref())),
            Some(ServiceCommand::Stop) => drop(stop.take()),
            Some(ServiceCommand::Ping) | None => {}
        }

        // Send the names of the loggers only if their number has changed.
        let seen = Some(loggers().seen())
            .filter(|seen| std::mem::replace(&mut reported_loggers, seen.len()) != seen.len());
        let _ = reports.send(Report::Alive(seen.unwrap_or_default()));
        let failed = FAILED_CONNECTORS.lock().clone();
        let queries = QUERY_FINDINGS.lock().clone();
        let _ = reports.send(Report::Findings(failed, queries));
    }
}
