//! Read-only requests. Every worker serves them locally, even during a rebalance.
//!
//! Source: `AbstractHerder`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_connect_api::{Gauges, JsonMap, Properties};
use ottla_connect_core::plugins::PluginType;
use ottla_connect_core::storage::{ConfigState, Job, Status, StoredConnector};
use ottla_connect_worker::{Counts, TaskId};

use super::Herder;
use super::core::Core;
use super::error::{HerderError, Result};
use super::responses::{ConnectorInfo, ConnectorStateInfo};

const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

impl Core {
    /// Returns the configs, catching up first if `name` is missing: it may just have been created.
    pub(super) async fn configs_including(&self, name: &str) -> Arc<ConfigState> {
        let known = self.configs.snapshot();
        if known.connectors.contains_key(name) {
            known
        } else {
            self.latest_configs(CATCH_UP_TIMEOUT).await.unwrap_or(known)
        }
    }

    async fn connector(&self, name: &str) -> Result<Arc<StoredConnector>> {
        self.configs_including(name)
            .await
            .connectors
            .get(name)
            .cloned()
            .ok_or_else(|| HerderError::connector_not_found(name))
    }

    pub(super) fn kind(&self, config: &Properties) -> &'static str {
        self.worker
            .plugins()
            .connector_type(config)
            .map_or("unknown", PluginType::name)
    }

    /// Checks existence in `configs`, because statuses are removed with a delay. Omits the ledger
    /// and snapshots, which may be large and are rarely needed.
    pub(super) fn connector_status(
        &self,
        configs: &ConfigState,
        name: &str,
    ) -> Option<ConnectorStateInfo> {
        let stored = configs.connectors.get(name)?;
        let statuses = self.statuses.read();
        let connector = statuses.jobs.get(&Job::connector(name))?.clone();
        let tasks = statuses
            .jobs
            .range(Job::task(name, 0)..Job::task(name, stored.task_count()));
        let tasks = tasks
            .filter_map(|(job, status)| Some((job.task?, status.clone())))
            .collect();
        let (ledger, snapshots) = Default::default();
        Some(ConnectorStateInfo {
            name: name.to_owned(),
            connector,
            tasks,
            ledger,
            snapshots,
            kind: self.kind(&stored.config),
        })
    }

    fn with_ledger(&self, mut info: ConnectorStateInfo) -> ConnectorStateInfo {
        if !self.worker.config().like_kafka() {
            let statuses = self.statuses.read();
            info.ledger = statuses.ledger_of(&info.name);
            info.snapshots = statuses
                .snapshots
                .get(&info.name)
                .cloned()
                .unwrap_or_default();
        }
        info
    }
}

impl Herder {
    /// Returns the connector names, sorted.
    pub(crate) async fn connectors(&self) -> Result<Vec<String>> {
        Ok(self
            .core()
            .await?
            .configs
            .snapshot()
            .connectors
            .keys()
            .cloned()
            .collect())
    }

    pub(crate) async fn connector_info(&self, name: &str) -> Result<ConnectorInfo> {
        let core = self.core().await?;
        let stored = core.connector(name).await?;
        Ok(ConnectorInfo {
            name: name.to_owned(),
            config: stored.config.clone(),
            task_count: stored.task_count(),
            kind: core.kind(&stored.config),
        })
    }

    pub(crate) async fn task_configs(&self, name: &str) -> Result<Vec<Properties>> {
        Ok(self.core().await?.connector(name).await?.tasks.clone())
    }

    pub(crate) async fn connector_status(&self, name: &str) -> Result<ConnectorStateInfo> {
        let core = self.core().await?;
        let configs = core.configs_including(name).await;
        let info = core
            .connector_status(&configs, name)
            .map(|info| core.with_ledger(info));
        info.ok_or_else(|| HerderError::NotFound(format!("No status found for connector {name}")))
    }

    /// Returns all statuses, or none during startup. Only local connectors include ledgers.
    pub(crate) fn known_statuses(&self) -> Vec<ConnectorStateInfo> {
        let Some(core) = self.started() else {
            return Vec::new();
        };
        let configs = core.configs.snapshot();
        let all = configs
            .connectors
            .keys()
            .filter_map(|name| core.connector_status(&configs, name));
        all.map(|info| {
            if info.connector.worker_id == self.context.worker_id {
                core.with_ledger(info)
            } else {
                info
            }
        })
        .collect()
    }

    pub(crate) fn task_counts(&self) -> BTreeMap<TaskId, Arc<Counts>> {
        self.started()
            .map(|core| core.worker.task_counts())
            .unwrap_or_default()
    }

    /// Returns the gauges of local connectors and tasks, each with its connector's name.
    pub(crate) fn gauges(&self) -> Vec<(String, Arc<dyn Gauges>)> {
        self.started()
            .map(|core| core.worker.gauges())
            .unwrap_or_default()
    }

    pub(crate) fn worker_id(&self) -> &str {
        &self.context.worker_id
    }

    pub(crate) async fn task_status(&self, name: &str, task: u32) -> Result<Status> {
        let core = self.core().await?;
        let job = Job::task(name, task);
        let status = core
            .configs
            .snapshot()
            .revision_of(&job)
            .and_then(|_| core.statuses.read().jobs.get(&job).cloned());
        status.ok_or_else(|| HerderError::NotFound(format!("No status found for task {job}")))
    }

    /// As in Java, returns an empty list for an unknown connector.
    pub(crate) async fn active_topics(&self, name: &str) -> Result<Vec<String>> {
        self.require_setting("topic.tracking.enable", "Topic tracking is disabled.")?;
        let core = self.core().await?;
        let topics = core.statuses.read().topics.get(name).cloned();
        Ok(topics.into_iter().flatten().collect())
    }

    /// Returns each partition with its offset, as REST shows them.
    pub(crate) async fn offsets(&self, name: &str) -> Result<Vec<(JsonMap, JsonMap)>> {
        let core = self.core().await?;
        let connector = core.connector(name).await?;
        Ok(core.worker.offsets(name, &connector.config).await?)
    }

    pub(super) fn require_setting(&self, key: &str, refusal: &str) -> Result<()> {
        if self.config.values().boolean(key) {
            Ok(())
        } else {
            Err(HerderError::Forbidden(refusal.to_owned()))
        }
    }
}
