//! The context in which a connector or task runs, and the state kept across its restarts.

use std::sync::Arc;

use ottla_client_core::ClientKind;
use ottla_connect_api::{Context, Origin, Properties, Result, async_trait};
use ottla_connect_core::config::{ConnectorConfig, ResolvedConfig, WorkerConfig, check};
use ottla_connect_core::plugins::Plugins;
use ottla_connect_core::storage::StatusStore;
use ottla_connect_rest::bodies::TargetState;
use ottla_resource_limits::{Job, Jobs};

use super::control::{Command, Control};
use super::ledger::TaskLedger;
use super::offsets::OffsetStore;
use super::reporter::{JobId, Reporter};
use super::slots::Slots;
use super::status::{RunState, StatusListener};

/// The fencing calls that an exactly-once source task makes to its herder at each start.
#[async_trait]
pub trait SourceGate: Send + Sync {
    /// Asks the leader to fence the connector's old tasks. Called before `initTransactions`.
    async fn fence_zombies(&self) -> Result<()>;

    /// Fails if the task was reconfigured or reassigned. Called after `initTransactions`, and on a
    /// restart also before it. A `Config` error marks a zombie, which is never restarted
    /// automatically.
    async fn verify(&self) -> Result<()>;
}

pub(super) struct WorkerShared {
    pub(super) config: Arc<WorkerConfig>,
    pub(super) plugins: Arc<Plugins>,
    pub(super) listener: Arc<dyn StatusListener>,
    pub(super) statuses: Arc<StatusStore>,
    pub(super) offsets: OffsetStore,
    pub(super) slots: Slots,
    pub(super) jobs: Jobs,
}

pub(super) struct JobContext {
    pub(super) shared: Arc<WorkerShared>,
    pub(super) reporter: Arc<Reporter>,
    pub(super) ledger: Arc<TaskLedger>,
    pub(super) control: Control,
    /// Shared by a connector and all its tasks.
    pub(super) job: Job,
    /// The connector's config, with unresolved references.
    pub(super) connector_config: Properties,
    /// The task's config, with unresolved references.
    pub(super) task_config: Properties,
    pub(super) gate: Option<Arc<dyn SourceGate>>,
}

/// The state that a task carries across restarts.
#[derive(Default)]
pub(super) struct RunHistory {
    pub(super) has_failed: bool,
    /// The records that made a sink fail.
    pub(super) bad_records: Vec<Origin>,
    /// Whether a sink has converted a key, and whether a value, that was not null.
    pub(super) has_converted: [bool; 2],
    /// Whether a sink has failed because it could not write a dead letter.
    pub(super) lacks_dead_letter: bool,
    /// Whether restarting this source will produce duplicates.
    pub(super) repeats_records: bool,
    /// The topics of a transaction that was aborted by an authorization failure.
    pub(super) suspect_topics: Vec<String>,
    /// Whether the source has no more records to deliver.
    pub(super) is_finished: bool,
    /// Whether a newer task instance has replaced this one.
    pub(super) is_zombie: bool,
    /// Whether a source starts again only because its transactional id has expired.
    pub(super) is_renewal: bool,
}

impl JobContext {
    /// Resolves and validates the connector config, and registers its secrets for redaction.
    pub(super) async fn load(&self) -> Result<ConnectorConfig> {
        let WorkerShared {
            config, plugins, ..
        } = &*self.shared;
        let resolved = ResolvedConfig::new(config, &self.connector_config)
            .await?
            .redact_passwords(plugins);
        self.reporter.set_redactor(resolved.redactor.clone());
        let warnings = check(config, plugins, &resolved)?;
        if let JobId::Connector(name) = &self.reporter.subject {
            if !warnings.is_empty() {
                self.reporter.report_config_warnings(&warnings.join(" "));
            }
            self.shared
                .listener
                .on_secrets(name, resolved.fingerprint());
        }
        ConnectorConfig::new(config, plugins, &resolved)
    }

    /// Returns a name for a client, such as `connector-producer-orders-0`.
    pub(super) fn client_id(&self, role: &str) -> String {
        match &self.reporter.subject {
            JobId::Connector(name) => format!("connector-{role}-{name}"),
            JobId::Task(id) => format!("connector-{role}-{id}"),
        }
    }

    pub(super) fn context(&self, config: &ConnectorConfig, is_source: bool) -> Result<Context> {
        let subject = &self.reporter.subject;
        let reporter = self.reporter.clone();
        let task = if let JobId::Task(id) = subject {
            Some(id.task)
        } else {
            None
        };
        let context = Context::new(subject.connector(), task, move |message| {
            reporter.warn(message)
        })
        .with_gauges(self.reporter.counts.gauges.clone());
        let mut context = context
            .with_ledger(self.ledger.clone())
            .with_snapshots(self.ledger.clone());
        context.exactly_once = is_source && config.worker.exactly_once();
        context.admin = config
            .clients()
            .properties(ClientKind::Admin, &self.client_id("adminclient"))?;
        Ok(context)
    }

    /// Waits while the job is paused or stopped. Returns false on shutdown.
    pub(super) async fn rest(&self) -> bool {
        let mut order = self.control.order();
        loop {
            match (order, &self.reporter.subject) {
                (Command::End(_), _) => return false,
                (Command::SetState(TargetState::Started), _) => return true,
                (Command::SetState(TargetState::Stopped), JobId::Connector(_)) => {
                    self.reporter.enter(RunState::Stopped)
                }
                (Command::SetState(_), _) => self.reporter.enter(RunState::Paused),
            }
            order = self.control.wait_for_change(order).await;
        }
    }

    /// Reports a batch's topics as active. Consecutive duplicates are reported once.
    pub(super) fn report_active_topics(&self, topics: &mut dyn Iterator<Item = &Arc<str>>) {
        let JobId::Task(id) = &self.reporter.subject else {
            return;
        };
        if !self.shared.config.values().boolean("topic.tracking.enable") {
            return;
        }
        let mut last = None;
        for topic in topics {
            if last.replace(topic) != Some(topic) {
                self.shared.listener.on_topic(id, topic);
            }
        }
    }
}
