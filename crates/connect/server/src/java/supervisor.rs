//! Runs the Java worker while this worker is the leader, and restarts it when it exits.
//!
//! Only the leader runs a JVM. Multiple Java workers would call each other, so each would need an
//! exposed port in addition to the one that the user has secured.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::retry::Backoff;
use ottla_client_core::{Admin, ClientKind};
use ottla_connect_api::Result;
use ottla_connect_core::config::{WorkerConfig, client_config};
use ottla_connect_core::plugins::Plugins;
use ottla_connect_core::storage::{ConfigStore, LogClients, client_failure};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, warn};

use super::port::{JavaClient, Unavailable};
use super::process::Process;
use super::settings::{ChildSettings, JavaSettings};
use super::workers::{JavaWorkers, LinkState};
use crate::herder::Herder;

const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// The restart backoff resets after a run of this length.
const BACKOFF_RESET_UPTIME: Duration = Duration::from_secs(120);
const STARTUP_POLL_INTERVAL: Duration = Duration::from_millis(250);
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Limits secret resolution, because reading a referenced file may block.
const SECRETS_TIMEOUT: Duration = Duration::from_secs(60);
/// A child that does not respond for this long is killed.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(300);

/// Runs until `stop` completes and the child has exited.
pub(crate) async fn supervise(
    java: Arc<JavaWorkers>,
    worker: Arc<WorkerConfig>,
    plugins: Arc<Plugins>,
    herder: Arc<Herder>,
    stop: oneshot::Receiver<()>,
) {
    let mut supervisor = Supervisor {
        java: &java,
        worker: &worker,
        plugins: &plugins,
        herder: &herder,
        process: None,
    };

    let working = async {
        match &java.settings {
            JavaSettings::Child(settings) => supervisor.run(settings).await,
            JavaSettings::Existing { .. } => poll_external_workers(&java).await,
        }
    };
    tokio::select! {
        never = working => match never {},
        _ = stop => {}
    }
    supervisor
        .stop("Java's worker is shutting down with this worker")
        .await;
}

/// Warns if Java support is off but the group still has jar connectors, which it cannot list.
pub(crate) async fn warn_of_orphaned_connectors(worker: &WorkerConfig) -> Option<()> {
    let topic = format!("{}-java", worker.internal_topic("config").name);
    let admin = Admin::connect(
        &client_config(
            ClientKind::Admin,
            &worker.client_properties(ClientKind::Admin),
        )
        .ok()?,
    )
    .await
    .ok()?;
    let topics = admin.list_topics().await;
    admin.cluster().close();
    if topics.ok()?.iter().any(|listed| listed.name == topic) {
        warn!(
            "this worker neither runs nor lists the connectors from jars in the topic {topic}; set \
             java.kafka.libs, or delete that topic"
        );
    }
    Some(())
}

/// Refreshes the cached connector list, which is served while the Java workers are down.
async fn poll_external_workers(java: &JavaWorkers) -> Infallible {
    let mut last = None;
    loop {
        let result = java.poll().await;
        match &result {
            _ if last.as_ref() == Some(&result) => {}
            Ok(()) => info!("Java's workers answer"),
            Err(reason) => warn!("{reason}"),
        }
        last = Some(result);
        sleep(POLL_INTERVAL).await;
    }
}

struct Supervisor<'a> {
    java: &'a JavaWorkers,
    worker: &'a WorkerConfig,
    plugins: &'a Plugins,
    herder: &'a Herder,
    process: Option<Process>,
}

impl Supervisor<'_> {
    async fn run(&mut self, settings: &ChildSettings) -> Infallible {
        let herder = self.herder;
        herder.ready().await;
        self.open_topics(settings).await;
        loop {
            // Keep the child running during a broker outage, because it reconnects by itself.
            tokio::select! {
                biased;
                () = herder.wait_until_follower() => {}
                never = self.keep_running(settings) => match never {},
            }
            self.stop("Java's worker runs only on the leader, and this worker is a follower")
                .await;
            herder.wait_until_leader().await;
            self.java
                .set_link(LinkState::Starting(Unavailable::starting()));
        }
    }

    async fn stop(&mut self, reason: &str) {
        self.java
            .set_link(LinkState::Down(Unavailable(reason.to_owned())));
        if let Some(process) = self.process.take() {
            info!("stopping Java's worker");
            process.stop().await;
        }
    }

    /// Every worker reads the configs of Java's group, and so knows its connectors without a JVM.
    async fn open_topics(&self, settings: &ChildSettings) {
        for failures in 0.. {
            match open_configs(self.worker, settings).await {
                Ok(configs) => return self.java.set_configs(Ok(Arc::new(configs))),
                Err(cause) => {
                    let reason = Unavailable(format!("Java's connectors are unknown: {cause}"));
                    warn!("{reason}; trying again");
                    self.java.set_configs(Err(reason));
                }
            }
            sleep(Backoff::new(MIN_BACKOFF, MAX_BACKOFF).pause(failures)).await;
        }
    }

    /// Runs the child, and restarts it with backoff whenever it exits.
    async fn keep_running(&mut self, settings: &ChildSettings) -> Infallible {
        let mut failures = 0_u32;
        loop {
            let began = Instant::now();
            let (what, had_started) = self.run_once(settings).await;
            if had_started && began.elapsed() >= BACKOFF_RESET_UPTIME {
                failures = 0;
            }

            let pause = Backoff::new(MIN_BACKOFF, MAX_BACKOFF).pause(failures);
            failures = failures.saturating_add(1);
            error!(
                "Java's worker {what}; starting it again in {} ms",
                pause.as_millis()
            );

            let reason = Unavailable(format!("Java's worker {what}; it is being started again"));
            self.java.count_failure();
            self.java.set_link(if had_started {
                LinkState::Starting(reason)
            } else {
                LinkState::Down(reason)
            });
            sleep(pause).await;
        }
    }

    /// Runs the child once. Returns how it exited, and whether it ever responded.
    async fn run_once(&mut self, settings: &ChildSettings) -> (String, bool) {
        let java = self.java;
        let worker = self.worker;
        let plugins = self.plugins;
        let note_secrets = || {
            timeout(
                SECRETS_TIMEOUT,
                java.register_stored_secrets(worker, plugins, settings),
            )
        };
        let _ = note_secrets().await;
        let process = match Process::start(settings, &java.log_secrets) {
            Ok(process) => self.process.insert(process),
            Err(error) => return (format!("cannot start: {error:#}"), false),
        };
        info!("started Java's worker as process {}", process.id());

        let port = Arc::clone(&process.port);
        let mut had_started = false;
        let serving = async {
            while port.has_started().await.is_err() {
                sleep(STARTUP_POLL_INTERVAL).await;
            }

            had_started = true;
            java.set_link(LinkState::Up(Arc::clone(&port)));
            info!("Java's worker is ready");

            let mut answered = Instant::now();
            while answered.elapsed() < LIVENESS_TIMEOUT {
                if is_responsive(java, &port).await {
                    let _ = note_secrets().await;
                    answered = Instant::now();
                }
                sleep(POLL_INTERVAL).await;
            }
        };

        let outcome = tokio::select! {
            outcome = process.ended() => outcome,
            () = serving => format!("has not answered for {} seconds", LIVENESS_TIMEOUT.as_secs()),
        };
        let cause = match self.process.take() {
            Some(process) => process.kill().await,
            None => None,
        };

        // Show only startup errors. Later ones may come from a connector and contain secrets.
        match cause.filter(|_| !had_started) {
            Some(cause) => (format!("{outcome} at its start: {cause}"), false),
            None => (outcome, had_started),
        }
    }
}

async fn is_responsive(java: &JavaWorkers, port: &JavaClient) -> bool {
    // `GET /` responds even while the worker waits for its brokers.
    java.poll().await.is_ok()
        || timeout(POLL_INTERVAL, port.get("/"))
            .await
            .is_ok_and(|root| root.is_ok())
}

/// Also creates the Java group's status topic, with the same replication factor as ours.
async fn open_configs(worker: &WorkerConfig, settings: &ChildSettings) -> Result<ConfigStore> {
    let admin = worker.client_properties(ClientKind::Admin);
    let consumer = worker.client_properties(ClientKind::Consumer);
    let connected = Admin::connect(&client_config(ClientKind::Admin, &admin)?).await;
    settings
        .statuses
        .ensure(&connected.map_err(|error| client_failure("cannot reach the brokers", &error))?)
        .await?;
    let (notices, _) = mpsc::unbounded_channel();
    ConfigStore::open(
        &settings.configs,
        &LogClients {
            admin,
            consumer,
            producer: None,
        },
        None,
        notices,
    )
    .await
}
