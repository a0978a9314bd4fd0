//! Supervises one service process: starts it, pings it, restarts it with backoff, and stops it.
//!
//! Invariant: every wait for the process has a timeout, so it cannot block the node's shutdown.

use std::collections::BTreeMap;
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_service::colocated::messages::{Report, ServiceCommand};
use ottla_service::colocated::{ReadyInfo, ServiceContext, child};
use ottla_service::loggers::{LogFormat, loggers};
use ottla_sys::{channel, process};
use ottla_wire::common::backoff::Backoff;
use ottla_wire::common::clock::SystemClock;
use ottla_wire::protocol::service_report::State;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::Child;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout, timeout_at};
use tracing::{error, info, warn};

use super::STOP_TIMEOUT;
use crate::service_states;

const RESTART_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(30));
/// The uptime after which the restart backoff is reset.
const BACKOFF_RESET_UPTIME: Duration = Duration::from_secs(60);
/// After this many failures in a row, a failure is logged only if its cause is new.
const LOGGED_FAILURES: u32 = 5;
const PING_INTERVAL: Duration = Duration::from_secs(2);
/// Missed pings before a service is unresponsive. Not a timeout, as the node may be paused too.
const SILENT_AFTER_PINGS: u32 = 3;
/// The pings after which a service that is still starting is reported.
const SLOW_AFTER_PINGS: u32 = 15;
const KILL_AFTER_PINGS: u32 = 30;
/// The timeout for a process to acknowledge a stop command, or to exit after being killed.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The time allowed for a signal sent to the whole process group to reach the node too.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(1);

type Levels = watch::Receiver<BTreeMap<String, Option<String>>>;
type LineSender = watch::Sender<Option<String>>;
type BoundSender = oneshot::Sender<Result<ReadyInfo, String>>;

struct Process {
    child: Child,
    commands: mpsc::UnboundedSender<ServiceCommand>,
    reports: Lines<BufReader<channel::Reader>>,
    /// Writes commands in a separate task, because a frozen process may not drain its socket.
    _writer: JoinSet<()>,
}

impl Process {
    fn start(name: &str, format: LogFormat) -> std::io::Result<Process> {
        let (child, reader, mut writer) = channel::spawn(child::command(name, format)?)?;
        let (commands, mut waiting) = mpsc::unbounded_channel::<ServiceCommand>();
        let mut writing = JoinSet::new();
        writing.spawn(async move {
            while let Some(command) = waiting.recv().await {
                let _ = writer.write_all(command.to_line().as_bytes()).await;
            }
        });
        Ok(Process {
            child,
            commands,
            reports: BufReader::new(reader).lines(),
            _writer: writing,
        })
    }

    fn send(&self, command: ServiceCommand) {
        let _ = self.commands.send(command);
    }

    /// Receives the service's next status report, or `None` if its process has exited.
    async fn report(&mut self) -> Option<Report> {
        Report::from_line(&self.reports.next_line().await.ok()??)
    }

    /// Waits for the process to exit. Kills it and returns `None` if the deadline passes.
    async fn end(&mut self, deadline: Instant) -> Option<ExitStatus> {
        let status = timeout_at(deadline, self.child.wait())
            .await
            .ok()
            .and_then(Result::ok);
        if status.is_none() {
            let _ = timeout(RESPONSE_TIMEOUT, self.child.kill()).await;
        }
        status
    }

    /// Stops the process. Returns whether it exited without being killed.
    async fn stop(&mut self, deadline: Instant) -> bool {
        if let Some(id) = self.child.id() {
            // Resume a suspended process, so that it can shut down cleanly.
            process::resume(id);
        }
        self.send(ServiceCommand::Stop);
        let answers = timeout(RESPONSE_TIMEOUT, self.report()).await.is_ok();
        let deadline = if answers { deadline } else { Instant::now() };
        self.end(deadline).await.is_some()
    }
}

fn describe(status: Option<ExitStatus>) -> String {
    match status {
        Some(status) if process::was_killed(status) => {
            "it was killed, perhaps because memory was short".to_owned()
        }
        Some(status) => format!("it has ended with {status}"),
        None => "the service closed its socket to the node".to_owned(),
    }
}

pub(super) struct Supervisor {
    name: &'static str,
    format: LogFormat,
    /// Whether the node has begun to stop its services, one at a time.
    is_node_stopping: Arc<AtomicBool>,
    process: Option<Process>,
    ready_at: Option<Instant>,
    /// Gets the service's URL and topics, or why its settings are invalid. `None` once it has.
    bound: Option<BoundSender>,
    /// Gets the ready line, after a `None` for each failed start. Unset once the service has run.
    ready_line: Option<LineSender>,
}

impl Supervisor {
    pub(super) fn new(
        name: &'static str,
        format: LogFormat,
        is_node_stopping: Arc<AtomicBool>,
    ) -> Supervisor {
        Supervisor {
            name,
            format,
            is_node_stopping,
            process: None,
            ready_at: None,
            bound: None,
            ready_line: None,
        }
    }

    /// Starts the service once its context arrives. Every failure is retried, unless the first
    /// process fails before it has accepted its settings and opened its ports.
    pub(super) async fn run(
        mut self,
        context: oneshot::Receiver<ServiceContext>,
        bound: BoundSender,
        ready_line: LineSender,
        stop: oneshot::Receiver<Instant>,
    ) {
        self.bound = Some(bound);
        self.ready_line = Some(ready_line);
        self.process = Process::start(self.name, self.format).ok();

        let supervising = async {
            if let Ok(context) = context.await {
                self.keep_running(context).await;
            }
            std::future::pending().await
        };
        let deadline = tokio::select! {
            biased;
            deadline = stop => deadline.unwrap_or_else(|_| Instant::now()),
            deadline = supervising => deadline,
        };
        if let Some(process) = &mut self.process
            && !process.stop(deadline).await
        {
            warn!(
                "killed the service {}, because it did not stop in time",
                self.name
            );
        }
    }

    async fn keep_running(&mut self, mut context: ServiceContext) {
        let name = self.name;
        let mut failures = 0;
        let mut last_cause = String::new();
        loop {
            let cause = self.run_process(&mut context).await;
            self.process = None;
            if let Some(bound) = self.bound.take() {
                let _ = bound.send(Err(cause));
                return;
            }

            if self
                .ready_at
                .take()
                .is_some_and(|at| at.elapsed() > BACKOFF_RESET_UPTIME)
            {
                failures = 0;
            }

            let pause = RESTART_BACKOFF.exact(failures);
            let has_run = self.ready_line.is_none();
            if failures < LOGGED_FAILURES || cause != last_cause {
                let what = if has_run {
                    "has stopped"
                } else {
                    "could not start"
                };
                error!(
                    "the service {name} {what}, and starts again in {} ms: {cause}",
                    pause.as_millis()
                );
            }
            last_cause.clone_from(&cause);
            if let Some(line) = &self.ready_line {
                let _ = line.send(None);
            }
            service_states::record_exit(name, SystemClock::shared().now_ms(), cause, has_run);

            sleep(pause).await;
            failures += 1;
        }
    }

    /// Runs the service process until it exits, and returns the exit reason.
    async fn run_process(&mut self, context: &mut ServiceContext) -> String {
        let name = self.name;
        let spawned = self.process.take();
        let process = match spawned.map_or_else(|| Process::start(name, self.format), Ok) {
            Ok(process) => self.process.insert(process),
            Err(error) => return format!("cannot start its process: {error}"),
        };

        let mut levels: Levels = loggers().changes();
        process.send(ServiceCommand::Levels(levels.borrow_and_update().clone()));
        process.send(ServiceCommand::Start(Box::new(context.clone())));

        let mut pings = interval(PING_INTERVAL);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut unanswered_pings = 0;
        let mut failure = None;
        let mut sent_pings = 0;

        loop {
            let report = tokio::select! {
                biased;
                report = process.report() => report,
                Ok(()) = levels.changed() => {
                    process.send(ServiceCommand::Levels(levels.borrow_and_update().clone()));
                    continue;
                }
                _ = pings.tick() => {
                    if unanswered_pings == KILL_AFTER_PINGS {
                        process.end(Instant::now()).await;
                        let seconds = (PING_INTERVAL * unanswered_pings).as_secs();
                        return format!(
                            "it did not answer for {seconds} s, so the node has killed it"
                        );
                    }
                    if unanswered_pings == SILENT_AFTER_PINGS && self.ready_at.is_some() {
                        warn!("the service {name} does not answer");
                        service_states::set_state(name, State::Silent);
                    }
                    if sent_pings == SLOW_AFTER_PINGS && self.ready_at.is_none() {
                        warn!("the service {name} is still starting");
                        service_states::set_state(name, State::Restarting);
                    }
                    sent_pings += 1;
                    unanswered_pings += 1;
                    process.send(ServiceCommand::Ping);
                    continue;
                }
            };

            if unanswered_pings > SILENT_AFTER_PINGS && report.is_some() && self.ready_at.is_some()
            {
                info!("the service {name} answers again");
                service_states::set_state(name, State::Running);
            }
            unanswered_pings = 0;

            match report {
                Some(Report::Alive(used)) => used.iter().for_each(|logger| loggers().see(logger)),
                Some(Report::Findings(failed, queries)) => {
                    service_states::set_findings(name, &failed, &queries)
                }
                Some(Report::Bound(bound)) => on_bound(&mut self.bound, context, bound),
                Some(Report::Ready(ready)) => {
                    self.ready_at = Some(Instant::now());
                    service_states::set_state(name, State::Running);
                    process.send(ServiceCommand::Ping);
                    match self.ready_line.take() {
                        Some(line) => drop(line.send(Some(ready.line.clone()))),
                        None => info!("the service {name} is ready again on {}", ready.url),
                    }
                    on_bound(&mut self.bound, context, ready);
                }
                Some(Report::Signalled) => {
                    sleep(SIGNAL_TIMEOUT).await;
                    // The services that stop before this one may still need it.
                    if self.is_node_stopping.load(Ordering::Relaxed) {
                        continue;
                    }

                    process.stop(Instant::now() + STOP_TIMEOUT).await;
                    return "it received a stop signal".to_owned();
                }
                Some(Report::Failed(reason)) => failure = Some(reason),
                None => {
                    let status = process.end(Instant::now() + RESPONSE_TIMEOUT).await;
                    return failure.unwrap_or_else(|| describe(status));
                }
            }
        }
    }
}

/// Makes a restarted process reuse this one's port and link, and reports the first one's.
fn on_bound(first: &mut Option<BoundSender>, context: &mut ServiceContext, ready: ReadyInfo) {
    let has_own_port = ["listeners", "port"]
        .iter()
        .any(|key| context.properties.contains_key(*key));
    if !has_own_port
        && let Some(host) = context.listen.strip_suffix(":0")
        && let Some((_, port)) = ready.url.rsplit_once(':')
    {
        context.listen = format!("{host}:{port}");
    }
    context.token.clone_from(&ready.token);

    if let Some(first) = first.take() {
        let _ = first.send(Ok(ready));
    }
}
