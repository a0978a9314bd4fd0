//! Starts and stops connectors and tasks, and reads and changes their offsets.
//!
//! Source: `Worker`.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::{Admin, ClientKind};
use ottla_connect_api::{ConnectError, ErrorKind, Factory, Gauges, JsonMap, Properties, Result};
use ottla_connect_core::config::{
    Clients, ConnectorConfig, ResolvedConfig, WorkerConfig, client_config,
};
use ottla_connect_core::plugins::{Plugins, catch_panic};
use ottla_connect_core::storage::{StatusStore, client_failure};
use ottla_connect_rest::bodies::TargetState;
use ottla_resource_limits::{Job, Jobs};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use super::control::{Command, Control};
use super::counts::Counts;
use super::ledger::TaskLedger;
use super::offsets::{OffsetChanges, OffsetStore, modify_sink_offsets, sink_offsets};
use super::reporter::{JobId, Reporter};
use super::run::{JobContext, SourceGate, WorkerShared};
use super::slots::Slots;
use super::source::transactional_id;
use super::status::{RunState, StatusListener, TaskId};
use super::supervisor::supervise;
use super::threads;
use super::topics::connect_admin;

/// Caps the timeout to avoid overflowing `Instant`.
const MAX_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3600);

/// A connector or task on this worker. Dropping it aborts the job.
struct RunningJob {
    commands: watch::Sender<Command>,
    supervisor: JoinHandle<()>,
    reporter: Arc<Reporter>,
    ledger: Arc<TaskLedger>,
    job: Job,
}

impl Drop for RunningJob {
    fn drop(&mut self) {
        self.supervisor.abort();
    }
}

pub struct Worker {
    shared: Arc<WorkerShared>,
    running: Mutex<BTreeMap<JobId, RunningJob>>,
}

impl Worker {
    /// Validates the worker's converters and clients, and opens its offset store. A standalone
    /// worker needs no broker for this.
    pub async fn start(
        config: Arc<WorkerConfig>,
        plugins: Arc<Plugins>,
        listener: Arc<dyn StatusListener>,
        statuses: Arc<StatusStore>,
    ) -> Result<Arc<Worker>> {
        ConnectorConfig::check_worker(&config, &plugins)?;
        for warning in Clients::check_worker(&config)? {
            tracing::warn!("{warning}");
        }

        let offsets = OffsetStore::open(&config).await?;
        let jobs = Jobs::new(
            config.values().optional("state.dir").map(Path::new),
            config.identity(),
        );
        let slots = Slots::new(&config, config.identity());

        let shared = Arc::new(WorkerShared {
            config,
            plugins,
            listener,
            statuses,
            offsets,
            slots,
            jobs,
        });

        Ok(Arc::new(Worker {
            shared,
            running: Mutex::default(),
        }))
    }

    pub fn config(&self) -> &Arc<WorkerConfig> {
        &self.shared.config
    }

    pub fn plugins(&self) -> &Arc<Plugins> {
        &self.shared.plugins
    }

    pub fn task_counts(&self) -> BTreeMap<TaskId, Arc<Counts>> {
        let mut counts = BTreeMap::new();
        for (subject, running) in self.running.lock().iter() {
            if let JobId::Task(id) = subject {
                counts.insert(id.clone(), Arc::clone(&running.reporter.counts));
            }
        }
        counts
    }

    pub fn gauges(&self) -> Vec<(String, Arc<dyn Gauges>)> {
        let running = self.running.lock();
        running
            .iter()
            .filter_map(|(subject, instance)| {
                Some((
                    subject.connector().to_owned(),
                    Arc::clone(instance.reporter.counts.gauges.get()?),
                ))
            })
            .collect()
    }

    /// Starts a connector unless it is already running. Outcomes are reported to the listener.
    pub fn start_connector(&self, name: &str, config: Properties, target: TargetState) {
        self.launch(
            JobId::Connector(name.to_owned()),
            config,
            Properties::new(),
            target,
            None,
        );
    }

    /// Starts a task unless it is already running. An exactly-once source needs a `SourceGate`.
    pub fn start_task(
        &self,
        id: &TaskId,
        connector_config: Properties,
        config: Properties,
        target: TargetState,
        gate: Option<Arc<dyn SourceGate>>,
    ) {
        self.launch(
            JobId::Task(id.clone()),
            connector_config,
            config,
            target,
            gate,
        );
    }

    fn launch(
        &self,
        subject: JobId,
        connector_config: Properties,
        task_config: Properties,
        target: TargetState,
        gate: Option<Arc<dyn SourceGate>>,
    ) {
        self.running
            .lock()
            .entry(subject.clone())
            .or_insert_with(|| {
                let shared = self.shared.clone();
                let (commands, control) = Control::new(target);
                let reporter =
                    Reporter::new(subject, shared.listener.clone(), shared.config.like_kafka());
                let job = shared
                    .jobs
                    .job(reporter.subject.connector(), &connector_config);
                let ledger = TaskLedger::new(
                    reporter.clone(),
                    (!shared.config.like_kafka()).then(|| shared.statuses.clone()),
                );

                let run = JobContext {
                    shared,
                    reporter: reporter.clone(),
                    ledger: ledger.clone(),
                    control,
                    job: job.clone(),
                    connector_config,
                    task_config,
                    gate,
                };

                RunningJob {
                    commands,
                    supervisor: threads::spawn(job.clone(), reporter.clone(), supervise(run)),
                    reporter,
                    ledger,
                    job,
                }
            });
    }

    /// Resets a connector's crash history on this worker.
    pub fn clear_crashes(&self, connector: &str) {
        self.shared.jobs.clear_crashes(connector);
    }

    /// Applies to the given task, or to the connector itself if `task` is `None`.
    pub fn set_target_state(&self, connector: &str, task: Option<u32>, target: TargetState) {
        let subject = task.map_or_else(
            || JobId::Connector(connector.to_owned()),
            |task| JobId::Task(TaskId::new(connector, task)),
        );
        if let Some(running) = self.running.lock().get(&subject) {
            running.commands.send_replace(Command::SetState(target));
        }
    }

    pub async fn stop_connectors(&self, names: &[String]) {
        self.stop_all(names.iter().cloned().map(JobId::Connector).collect())
            .await;
    }

    pub async fn stop_tasks(&self, ids: &[TaskId]) {
        self.stop_all(ids.iter().cloned().map(JobId::Task).collect())
            .await;
    }

    pub async fn stop(&self) {
        let all = self.running.lock().keys().cloned().collect();
        self.stop_all(all).await;
    }

    /// Stops the jobs concurrently, waiting up to `task.shutdown.graceful.timeout.ms`. On return,
    /// each job has reported its final state, `Unassigned`.
    async fn stop_all(&self, subjects: Vec<JobId>) {
        let grace = self
            .shared
            .config
            .values()
            .millis("task.shutdown.graceful.timeout.ms")
            .min(MAX_SHUTDOWN_TIMEOUT);
        let now = Instant::now();
        let stopping: Vec<RunningJob> = subjects
            .iter()
            .filter_map(|subject| self.running.lock().remove(subject))
            .collect();
        for running in &stopping {
            running.commands.send_replace(Command::End(now + grace / 2));
        }

        for mut running in stopping {
            if timeout_at(now + grace, &mut running.supervisor)
                .await
                .is_err()
            {
                running.supervisor.abort();
                let limit = format!(
                    "task.shutdown.graceful.timeout.ms, {} ms",
                    grace.as_millis()
                );
                running.reporter.warn(&format!(
                    "it was given up, because it has not stopped within {limit}"
                ));
            }

            let _ = timeout_at(now + grace, running.ledger.flush()).await;
            running.job.stopped();
            running.reporter.enter(RunState::Unassigned);
        }
    }

    pub async fn resolve(&self, config: &Properties) -> Result<ConnectorConfig> {
        let resolved = ResolvedConfig::new(&self.shared.config, config)
            .await?
            .redact_passwords(&self.shared.plugins)
            .complete()?;
        ConnectorConfig::new(&self.shared.config, &self.shared.plugins, &resolved)
            .map_err(|error| resolved.redactor.redact_error(&error))
    }

    pub async fn reads_tables_again(&self, config: &Properties) -> Result<bool> {
        let resolved = self.resolve(config).await?;
        Ok(matches!(&resolved.plugin.factory, Factory::Source(make) if make().reads_tables_again()))
    }

    pub async fn offsets(
        &self,
        connector: &str,
        config: &Properties,
    ) -> Result<Vec<(JsonMap, JsonMap)>> {
        let config = self.resolve(config).await?;
        let client_id = client_id(connector);
        let read = async {
            if matches!(config.plugin.factory, Factory::Sink(_)) {
                return sink_offsets(
                    &connect_admin(&config, &client_id).await?,
                    &config.clients().group(),
                )
                .await;
            }

            let offsets = self
                .shared
                .offsets
                .of(&config, &client_id)
                .await?
                .read()
                .await?;

            Ok(offsets
                .iter()
                .map(|(partition, offset)| (partition.clone(), offset.clone()))
                .collect())
        };

        read.await
            .map_err(|error| config.redactor.redact_error(&error))
    }

    pub async fn offsets_by_name(&self, connector: &str) -> Result<Vec<(JsonMap, JsonMap)>> {
        let offsets = self.shared.offsets.by_name(connector).await?;
        Ok(offsets
            .iter()
            .map(|(partition, offset)| (partition.clone(), offset.clone()))
            .collect())
    }

    /// Alters offsets, or resets them if `changes` is `None`, and returns the response message. A
    /// `Config` error means a bad request. The connector must be stopped and its zombies fenced.
    pub async fn modify_offsets(
        &self,
        connector: &str,
        config: &Properties,
        changes: Option<OffsetChanges>,
    ) -> Result<String> {
        let config = self.resolve(config).await?;
        let done = if changes.is_some() {
            "altered"
        } else {
            "reset"
        };
        let modified = catch_panic(self.modify(&config, &client_id(connector), changes)).await;
        // `true` means that the connector recognizes the offset format.
        Ok(
            match modified.map_err(|error| config.redactor.redact_error(&error))? {
                true => format!("The offsets for this connector have been {done} successfully"),
                false => format!(
                    "The Connect framework-managed offsets for this connector have been {done} \
                     successfully. However, if this connector manages offsets externally, they \
                     will need to be manually {done} in the system that the connector uses."
                ),
            },
        )
    }

    /// Returns whether the connector recognizes the offset format.
    async fn modify(
        &self,
        config: &ConnectorConfig,
        client_id: &str,
        changes: Option<OffsetChanges>,
    ) -> Result<bool> {
        let Factory::Source(make) = &config.plugin.factory else {
            // A sink always starts from its consumer group's offsets.
            return modify_sink_offsets(
                &connect_admin(config, client_id).await?,
                &config.clients().group(),
                changes,
            )
            .await
            .map(|()| true);
        };
        check_primitive(changes.as_deref().unwrap_or_default())?;
        let mut store = self.shared.offsets.of(config, client_id).await?;
        let changes = store.plan(changes).await?;
        let is_known = match make().alter_offsets(&config.own()?, &changes).await {
            Err(error) if error.kind() == ErrorKind::Data => Err(ConnectError::config(error)),
            result => result,
        }?;
        store.modify(&changes).await.map(|()| is_known)
    }

    /// Fences the producers of task ids `0..tasks`.
    pub async fn fence_zombies(
        &self,
        connector: &str,
        tasks: u32,
        config: &Properties,
    ) -> Result<()> {
        let config = self.resolve(config).await?;
        let ids: Vec<String> = (0..tasks)
            .map(|task| transactional_id(&config.worker, &TaskId::new(connector, task)))
            .collect();
        let fence = async {
            let unfenced = |error| {
                client_failure(
                    format_args!("cannot fence the earlier tasks of {connector}"),
                    &error,
                )
            };
            let client = client_config(
                ClientKind::Admin,
                &config.clients().of_offsets(&client_id(connector))?.admin,
            )?;
            let admin = Admin::connect(&client).await.map_err(unfenced)?;
            admin
                .fence_producers(&ids)
                .await
                .into_values()
                .try_for_each(|result| result.map(drop))
                .map_err(unfenced)
        };

        fence
            .await
            .map_err(|error| config.redactor.redact_error(&error))
    }
}

fn client_id(connector: &str) -> String {
    format!("connector-worker-adminclient-{connector}")
}

fn check_primitive(changes: &[(JsonMap, Option<JsonMap>)]) -> Result<()> {
    let mut fields = changes
        .iter()
        .flat_map(|(partition, offset)| partition.iter().chain(offset.iter().flatten()));
    match fields.find(|(_, value)| value.is_array() || value.is_object()) {
        Some((name, _)) => Err(ConnectError::config(format!(
            "Offsets may only contain primitive types as values, but field {name} does not"
        ))),
        None => Ok(()),
    }
}
