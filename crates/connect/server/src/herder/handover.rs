//! Herder support for moving connectors to or from Java, and for hosting the Java worker.

use std::future::pending;

use ottla_connect_api::{JsonMap, Properties};
use ottla_connect_core::storage::Job;
use ottla_connect_rest::bodies::TargetState;
use ottla_connect_worker::OffsetChanges;

use super::Herder;
use super::error::{HerderError, Result};
use super::membership::Leader;

impl Herder {
    /// Fails unless this worker is the leader, which allocates connector names in both groups.
    pub(crate) async fn require_leader(&self) -> Result<()> {
        self.core()
            .await?
            .begin_change("Only the leader can change this connector.")
            .await
            .map(drop)
    }

    pub(crate) fn remote_leader_url(&self) -> Option<String> {
        if let Leader::Other { url } = &self.started()?.membership.borrow().leader {
            Some(url.clone())
        } else {
            None
        }
    }

    pub(crate) async fn wait_until_leader(&self) {
        self.wait_for_leader_state(|leader| matches!(leader, Leader::This { .. }))
            .await;
    }

    pub(crate) async fn wait_until_follower(&self) {
        self.wait_for_leader_state(|leader| matches!(leader, Leader::Other { .. }))
            .await;
    }

    async fn wait_for_leader_state(&self, condition: fn(&Leader) -> bool) {
        let Ok(core) = self.core().await else {
            return pending().await;
        };
        let _ = core
            .membership
            .subscribe()
            .wait_for(|group| condition(&group.leader))
            .await;
    }

    pub(crate) async fn target_state(&self, name: &str) -> Result<TargetState> {
        Ok(self.core().await?.configs.snapshot().target_state(name))
    }

    /// Stops a connector and waits for its tasks on all workers. The caller must apply a timeout.
    pub(crate) async fn stop_everywhere(&self, name: &str) -> Result<()> {
        self.set_target_state(name, TargetState::Stopped).await?;
        let mut membership = self.core().await?.membership.subscribe();
        let tasks = Job::task(name, 0)..=Job::task(name, u32::MAX);
        let _ = membership
            .wait_for(|group| group.owners.range(tasks.clone()).next().is_none())
            .await;
        Ok(())
    }

    /// Returns the offsets at which a connector with this config would begin.
    pub(crate) async fn offsets_for(
        &self,
        name: &str,
        config: &Properties,
    ) -> Result<Vec<(JsonMap, JsonMap)>> {
        Ok(self.core().await?.worker.offsets(name, config).await?)
    }

    /// Returns whether this worker has the connector's class and can resolve its secrets.
    pub(crate) async fn can_load_config(&self, config: &Properties) -> Result<bool> {
        Ok(self.core().await?.worker.resolve(config).await.is_ok())
    }

    /// Returns a source's offsets from the worker's global offset store, ignoring its config.
    pub(crate) async fn offsets_by_name(&self, name: &str) -> Result<Vec<(JsonMap, JsonMap)>> {
        Ok(self.core().await?.worker.offsets_by_name(name).await?)
    }

    /// Changes the offsets of a connector that is stopped, or does not exist yet.
    pub(crate) async fn set_offsets_for(
        &self,
        name: &str,
        config: &Properties,
        changes: OffsetChanges,
    ) -> Result<()> {
        self.core()
            .await?
            .worker
            .modify_offsets(name, config, Some(changes))
            .await
            .map(drop)
            .map_err(HerderError::from_request_error)
    }
}
