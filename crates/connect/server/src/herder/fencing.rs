//! Zombie fencing for exactly-once sources: stops two task generations from writing concurrently.
//!
//! A task's producer fences the previous task with the same id. That is not enough after
//! reconfiguration, because work may move between tasks. So the leader first fences all old tasks,
//! then records the new task count.
//!
//! Source: `DistributedHerder.ZombieFencing`; KIP-618.

use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use ottla_connect_api::ConnectError;
use ottla_connect_core::plugins::PluginType;
use ottla_connect_core::storage::{ConfigRecord, ConfigState, Job, Revision, StoredConnector};
use ottla_connect_worker::SourceGate;
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::core::{CONFIG_TIMEOUT, Core};
use super::error::{HerderError, Result};
use super::leader_client::LeaderCall;

const NOT_LEADER_ERROR: &str = "Only the leader may perform zombie fencing.";
/// A task's retry backoffs, in total long enough to cover a leader change.
const BACKOFFS_MS: [u64; 5] = [100, 400, 1500, 4000, 8000];

fn is_fenced(configs: &ConfigState, name: &str, tasks_revision: Revision) -> bool {
    configs.fenced.get(name).map_or(0, |fenced| fenced.revision) >= tasks_revision
}

impl Core {
    pub(super) fn is_source(&self, connector: &StoredConnector) -> bool {
        self.worker.plugins().connector_type(&connector.config) == Some(PluginType::Source)
    }

    /// Fences all tasks that predate the connector's latest task configs.
    pub(super) async fn fence_zombies(&self, name: &str) -> Result<()> {
        // A concurrent round would fence the tasks that the first round allowed to start.
        let round = self.fencing_lock(name).await;
        let _round = round.lock().await;

        let configs = self.begin_change(NOT_LEADER_ERROR).await?.configs;
        let connector = configs
            .connectors
            .get(name)
            .ok_or_else(|| HerderError::connector_not_found(name))?;
        if self.worker.plugins().connector_type(&connector.config) == Some(PluginType::Sink) {
            return Err(HerderError::BadRequest(format!(
                "Connector {name} is not a source connector"
            )));
        }

        if is_fenced(&configs, name, connector.tasks_revision) {
            return Ok(());
        }

        let old_count = configs.fenced.get(name).map_or(0, |fenced| fenced.tasks);
        let new_count = connector.task_count();
        // A single task that replaces a single task fences it with its own producer.
        if old_count > 0 && (old_count, new_count) != (1, 1) {
            self.worker
                .fence_zombies(name, old_count, &connector.config)
                .await?;
        }

        let change = self.begin_change(NOT_LEADER_ERROR).await?;
        if change
            .configs
            .connectors
            .get(name)
            .is_none_or(|latest| latest.tasks_revision != connector.tasks_revision)
        {
            return Err(HerderError::RebalanceNeeded(
                "Fencing failed because new task configurations were generated for the connector"
                    .to_owned(),
            ));
        }

        change
            .write(vec![vec![ConfigRecord::TaskCount(
                name.to_owned(),
                new_count,
            )]])
            .await
    }

    async fn fencing_lock(&self, name: &str) -> Arc<Mutex<()>> {
        let mut locks = self.fencings.lock().await;
        locks.retain(|_, lock| lock.strong_count() > 0);
        let lock = locks.get(name).and_then(Weak::upgrade).unwrap_or_default();
        locks.insert(name.to_owned(), Arc::downgrade(&lock));
        lock
    }
}

/// The fencing checks for a task started with the configs of `revision`.
pub(super) struct FencingGate {
    core: Arc<Core>,
    job: Job,
    revision: Revision,
}

impl FencingGate {
    pub(super) fn new(core: &Arc<Core>, job: Job, revision: Revision) -> FencingGate {
        FencingGate {
            core: Arc::clone(core),
            job,
            revision,
        }
    }

    /// Returns the latest configs, if the task may still run here.
    async fn check(&self) -> Result<Arc<ConfigState>, ConnectError> {
        let configs = self
            .core
            .latest_configs(CONFIG_TIMEOUT)
            .await
            .map_err(ConnectError::retriable)?;
        let cannot = format!("Cannot start source task {}", self.job);

        if configs.revision_of(&self.job) != Some(self.revision) {
            return Err(ConnectError::config(format!(
                "{cannot} as the connector has already generated a new set of task configs"
            )));
        }

        if !self
            .core
            .schedule
            .borrow()
            .runs(&self.job, Some(self.revision))
        {
            return Err(ConnectError::config(format!(
                "{cannot} as it has already been revoked from this worker"
            )));
        }

        let is_member = self.core.membership.borrow().is_member();
        if is_member {
            Ok(configs)
        } else {
            Err(ConnectError::retriable(format!(
                "{cannot} as this worker has lost contact with its group"
            )))
        }
    }
}

#[async_trait]
impl SourceGate for FencingGate {
    async fn fence_zombies(&self) -> Result<(), ConnectError> {
        let name = &self.job.connector;
        let mut pauses = BACKOFFS_MS.into_iter();

        // The check also keeps a zombie from starting a producer, which would fence its successor.
        while !is_fenced(&*self.check().await?, name, self.revision) {
            let fenced = match self.core.fence_zombies(name).await {
                Err(HerderError::Forward { url, .. }) => {
                    self.core
                        .call_leader(&url, LeaderCall::Fence, name, Bytes::new())
                        .await
                }
                fenced => fenced,
            };

            match (fenced, pauses.next()) {
                (Ok(()), _) => return self.check().await.map(drop),
                (Err(_), Some(pause)) => sleep(Duration::from_millis(pause)).await,
                (Err(error), None) => {
                    return Err(ConnectError::failed(format!(
                        "cannot fence the earlier tasks of {name}: {error}"
                    )));
                }
            }
        }

        Ok(())
    }

    async fn verify(&self) -> Result<(), ConnectError> {
        self.check().await.map(drop)
    }
}
