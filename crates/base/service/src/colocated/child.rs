//! `ottla service NAME`: the process in which a node runs one of its services.
//!
//! The process starts with a socket to the node as stdin, and receives the node's real stdin over
//! it. Connectors that use stdin or stdout therefore work as in any other worker.
//!
//! Invariant: the process exits when the node does, even if the node crashes.

use std::ffi::OsString;
use std::io::{self, IoSlice, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::{Command, ExitCode};
use std::sync::OnceLock;

use anyhow::{Context, anyhow, bail};
use ottla_wire::common::errors::one_line;
use ottla_wire::internal::service_report::QueryFinding;
use ottla_wire::internal::sync::Mutex;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags,
};
use tokio::io::{AsyncBufReadExt, BufReader, ReadHalf};
use tokio::runtime::Builder;
use tokio::sync::{mpsc, oneshot};

use super::messages::{Report, ServiceCommand};
use super::{ColocatedService, Properties, ReadyInfo, ServiceContext};
use crate::advertised::BROKER_HOST;
use crate::loggers::{self, LogFormat, loggers};
use crate::open_files;
use crate::signals::StopSignals;

pub const COMMAND: &str = "service";
/// Gives a service about a quarter of a CPU when it competes with a busy broker.
const NICENESS: i32 = 5;

/// What a worker of Connect reports to the node, for `ottla health`.
pub static FAILED_CONNECTORS: Mutex<Vec<String>> = Mutex::new(Vec::new());
/// What a SQL server reports to the node, for `ottla health`.
pub static QUERY_FINDINGS: Mutex<Vec<QueryFinding>> = Mutex::new(Vec::new());

/// The socket to the node. It is unset in a service that runs alone.
static NODE: OnceLock<UnixStream> = OnceLock::new();

/// Tells the node that the service's settings are valid and its ports are open. The node retries a
/// later failure, whereas an earlier one stops it. `topics` are those of [`ReadyInfo`].
pub fn report_bound(url: &str, topics: Properties) {
    let report = Report::Bound(ReadyInfo {
        url: url.to_owned(),
        topics,
        ..ReadyInfo::default()
    });

    // Write at once, so that the report of a failure cannot overtake this one.
    if let Some(mut node) = NODE.get() {
        let _ = node.write_all(report.to_line().as_bytes());
    }
}

/// Returns the command for a service's process, and the node's end of its socket.
pub fn command(name: &str, format: LogFormat) -> io::Result<(Command, UnixStream)> {
    use std::os::unix::process::CommandExt;

    let program = match ottla_wire::internal::process::executable_path() {
        Ok(path) if path.exists() => path,
        // Use `/proc/self/exe`, because an upgrade may have replaced or removed the executable.
        _ if cfg!(target_os = "linux") => "/proc/self/exe".into(),
        gone => gone?,
    };
    let (own, theirs) = UnixStream::pair()?;
    // Queue this process's stdin on the socket, for `take_socket` in the child.
    let input = io::stdin();
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let passed = [input.as_fd()];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&passed));
    rustix::net::sendmsg(
        &own,
        &[IoSlice::new(b"\n")],
        &mut control,
        SendFlags::empty(),
    )?;

    let mut command = Command::new(program);
    command
        .arg0("ottla")
        .args([COMMAND, name])
        .args((format == LogFormat::Json).then_some("json"))
        .stdin(OwnedFd::from(theirs));
    Ok((command, own))
}

/// Runs a service with the arguments after `ottla service`, until the node stops it.
pub fn main(words: &[OsString], known: &[ColocatedService]) -> ExitCode {
    let colocated = known
        .iter()
        .find(|colocated| words.first().is_some_and(|name| name == colocated.name));
    let (Some(colocated), Ok(mut node)) = (colocated, take_socket()) else {
        let _ = writeln!(
            io::stderr(),
            "ottla {COMMAND}: only a node runs this; use 'ottla serve --with NAME'"
        );
        return ExitCode::FAILURE;
    };

    let format = if words.get(1).is_some_and(|word| word == "json") {
        LogFormat::Json
    } else {
        LogFormat::Text
    };

    match run(colocated, format, &node) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = node.write_all(Report::Failed(one_line(&error)).to_line().as_bytes());
            ExitCode::FAILURE
        }
    }
}

/// Takes the node's socket from stdin, and replaces it with the node's real stdin.
fn take_socket() -> io::Result<UnixStream> {
    let socket = io::stdin().as_fd().try_clone_to_owned()?;
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    rustix::net::recvmsg(
        &socket,
        &mut [IoSliceMut::new(&mut [0])],
        &mut control,
        RecvFlags::DONTWAIT,
    )?;
    let Some(RecvAncillaryMessage::ScmRights(mut passed)) = control.drain().next() else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    rustix::stdio::dup2_stdin(passed.next().ok_or(io::ErrorKind::InvalidData)?)?;
    Ok(socket.into())
}

/// Lowers the CPU priority and raises the OOM score, in favour of the broker. Call it before
/// starting threads, which inherit the priority. Steps that the system forbids are skipped.
fn lower_priority() {
    let _ = rustix::process::nice(NICENESS);
    #[cfg(target_os = "linux")]
    {
        const OOM_SCORE: &str = "/proc/self/oom_score_adj";
        let score = std::fs::read_to_string(OOM_SCORE)
            .ok()
            .and_then(|score| score.trim().parse::<i32>().ok())
            .unwrap_or(0);
        let _ = std::fs::write(OOM_SCORE, (score.max(0) + 900).min(1000).to_string());
        let _ = rustix::thread::set_name(c"ottla");
        // This also kills a frozen process, which cannot notice that its socket has closed.
        let _ =
            rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL));
    }
    #[cfg(not(target_os = "linux"))]
    let _ = exit_with_parent();
}

/// Emulates Linux's parent-death signal. It has a thread of its own, because a runtime that is
/// stuck does not notice that the socket to the node has closed.
#[cfg(any(test, not(target_os = "linux")))]
fn exit_with_parent() -> io::Result<()> {
    use rustix::process::{Signal, getpid, getppid, kill_process};
    let parent = getppid();
    let watch = move || {
        while getppid() == parent {
            std::thread::sleep(std::time::Duration::from_millis(500));
        }
        kill_process(getpid(), Signal::KILL)
    };
    std::thread::Builder::new()
        .name("parent".to_owned())
        .spawn(watch)
        .map(drop)
}

fn run(colocated: &ColocatedService, format: LogFormat, node: &UnixStream) -> anyhow::Result<()> {
    lower_priority();
    open_files::raise_limit();
    colocated
        .java_options
        .into_iter()
        .for_each(ottla_wire::internal::adopt_java_options);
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
async fn serve(colocated: &ColocatedService, node: &UnixStream) -> anyhow::Result<()> {
    let (reports, mut queued_reports) = mpsc::unbounded_channel::<Report>();
    let (start, started) = oneshot::channel();
    let (stop, mut stopped) = oneshot::channel();
    let _ = NODE.set(node.try_clone()?);
    let socket = node.try_clone()?;
    socket.set_nonblocking(true)?;

    // `into_split` would shut the socket down before `main` has reported a failure.
    let (commands, mut answers) = tokio::io::split(tokio::net::UnixStream::from_std(socket)?);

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
        ottla_wire::internal::topic_owner::set_colocated_topics(&context.sibling_topics);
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
    commands: BufReader<ReadHalf<tokio::net::UnixStream>>,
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

#[cfg(test)]
mod tests {
    use std::io::{BufRead, Read};
    use std::process::Stdio;
    use std::time::Duration;

    use super::*;

    const IN_CHILD: &str = "OTTLA_TEST_IS_ORPHAN";

    #[test]
    fn a_process_ends_with_its_parent_without_a_signal_from_the_kernel() {
        if std::env::var_os(IN_CHILD).is_some() {
            exit_with_parent().unwrap();
            writeln!(io::stdout(), "watching").unwrap();
            std::thread::sleep(Duration::from_secs(60));
            return writeln!(io::stdout(), "survived").unwrap();
        }

        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-c", r#""$0" --exact "$1" & wait"#])
            .arg(std::env::current_exe().unwrap())
            .arg(std::thread::current().name().unwrap());

        let mut parent = shell
            .env(IN_CHILD, "1")
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut output = io::BufReader::new(parent.stdout.take().unwrap());
        let is_watching = output
            .by_ref()
            .lines()
            .any(|line| line.unwrap().ends_with("watching"));
        parent.kill().unwrap();
        parent.wait().unwrap();
        assert_eq!(
            (is_watching, io::read_to_string(output).unwrap().as_str()),
            (true, "")
        );
    }
}
