//! The leader's writes to the config topic, and followers' requests for such writes.
//!
//! Source: `DistributedHerder`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_connect_api::Properties;
use ottla_connect_core::storage::{ConfigRecord, ConfigState, Writer};
use ottla_connect_rest::bodies::TargetState;
use ottla_wire::common::clock::{Clock, SystemClock};
use tokio::time::timeout;

use super::core::{CONFIG_TIMEOUT, Core, timeout_error};
use super::error::{HerderError, Result};
use super::leader_client::{LeaderCall, LeaderRequest};
use super::membership::{Leader, Membership};

/// The leader's config write lock. While it is held, other workers can change only target states.
pub(super) struct ConfigChange {
    writer: Writer,
    pub(super) configs: Arc<ConfigState>,
}

impl ConfigChange {
    /// Writes each batch after the previous one is acknowledged, and reads them back.
    pub(super) async fn write(self, batches: Vec<Vec<ConfigRecord>>) -> Result<()> {
        Ok(timeout(CONFIG_TIMEOUT, self.writer.write(batches))
            .await
            .map_err(|_| timeout_error(CONFIG_TIMEOUT))??)
    }
}

impl Core {
    /// Succeeds on the leader. A follower awaits any rebalance, then returns a forward error.
    pub(super) async fn require_leader(&self, reason: &'static str) -> Result<()> {
        let knows_leader = |group: &Membership| {
            group.term().is_some() || (group.is_member() && !group.is_rebalancing)
        };
        let _ = timeout(
            CONFIG_TIMEOUT,
            self.membership.subscribe().wait_for(knows_leader),
        )
        .await;

        let group = self.membership.borrow();
        match &group.leader {
            Leader::This { .. } if knows_leader(&group) => Ok(()),
            Leader::Other { url } if knows_leader(&group) => Err(HerderError::Forward {
                url: url.clone(),
                reason,
            }),
            Leader::Unknown(cause) => Err(HerderError::RebalanceNeeded(format!(
                "Request cannot be completed because {cause}"
            ))),
            _ => Err(rebalance_error()),
        }
    }

    /// Waits for a rebalance after which the worker at `url` is neither the leader nor, as far as
    /// this worker knows, the owner of a job.
    pub(super) async fn replaced(&self, url: &str) {
        let generation = self.membership.borrow().generation;
        let is_replaced = |group: &Membership| {
            let leads = matches!(&group.leader, Leader::Other { url: leader } if leader == url);
            let owns = group.owners.values().any(|owner| owner == url);
            group.generation != generation && !leads && !owns
        };
        // This cannot fail, because `self` owns the sender.
        let _ = self.membership.subscribe().wait_for(is_replaced).await;
    }

    /// Takes the config write lock. Fails like [`Core::require_leader`].
    pub(super) async fn begin_change(&self, reason: &'static str) -> Result<ConfigChange> {
        self.require_leader(reason).await?;
        let claiming = async {
            let mut writer = self.configs.writer().await;
            let term = self
                .membership
                .borrow()
                .term()
                .ok_or_else(rebalance_error)?;
            let configs = writer.claim(term).await?;
            // Leadership may have been lost while claiming the writer.
            let still_leads = self.membership.borrow().term() == Some(term);
            if still_leads {
                Ok(ConfigChange { writer, configs })
            } else {
                Err(rebalance_error())
            }
        };
        timeout(CONFIG_TIMEOUT, claiming)
            .await
            .map_err(|_| timeout_error(CONFIG_TIMEOUT))?
    }

    pub(super) async fn write_task_configs(
        &self,
        name: &str,
        configs: &[Properties],
    ) -> Result<()> {
        let change = self
            .begin_change("Only the leader may write task configurations.")
            .await?;
        if !change.configs.connectors.contains_key(name) {
            return Err(HerderError::connector_not_found(name));
        }

        if !configs.is_empty() && change.configs.target_state(name) == TargetState::Stopped {
            return Err(HerderError::BadRequest(format!(
                "Cannot submit non-empty set of task configs for stopped connector {name}"
            )));
        }

        let tasks: Vec<_> = (0..)
            .zip(configs)
            .map(|(task, config)| ConfigRecord::Task(name.to_owned(), task, config.clone()))
            .collect();
        let commit = ConfigRecord::Commit(
            name.to_owned(),
            u32::try_from(tasks.len()).unwrap_or(u32::MAX),
        );
        change.write(vec![tasks, vec![commit]]).await
    }

    /// Sends a request to the leader at `url`, then catches up with the config topic.
    pub(super) async fn call_leader(
        &self,
        url: &str,
        call: LeaderCall,
        connector: &str,
        body: Bytes,
    ) -> Result<()> {
        let (Some(client), Some(cluster)) = (&self.context.leader_client, &self.cluster) else {
            let text = "this worker has no way to reach the leader; give MirrorMaker \
                        dedicated.mode.enable.internal.rest=true";
            return Err(HerderError::Failed(text.to_owned()));
        };

        // The leader may just have written a new key.
        let signature = self
            .latest_configs(CONFIG_TIMEOUT)
            .await?
            .session_key
            .as_ref()
            .map(|key| cluster.signing.sign(key, &body));

        let sending = client.send(LeaderRequest {
            leader_url: url,
            call,
            connector,
            body,
            signature,
        });
        // The callers retry with the new leader.
        let sent = tokio::select! {
            biased;
            sent = sending => sent,
            () = self.replaced(url) => Err("it is no longer the leader".to_owned()),
        };

        self.latest_configs(CONFIG_TIMEOUT).await?;
        sent.map_err(|error| {
            HerderError::Failed(format!(
                "the request to the leader at {url} has failed: {error}"
            ))
        })
    }

    /// Fences earlier leaders, and rotates the session key if due. Returns its remaining lifetime.
    pub(super) async fn lead(&self) -> Result<Duration> {
        let change = self
            .begin_change("Only the leader may write a session key.")
            .await?;

        let Some(cluster) = self
            .cluster
            .as_ref()
            .filter(|cluster| cluster.needs_signatures())
        else {
            return Ok(Duration::MAX);
        };

        let now = SystemClock::new().now_ms();
        if cluster
            .signing
            .time_left(change.configs.session_key.as_ref(), now)
            .is_zero()
        {
            change
                .write(vec![vec![ConfigRecord::SessionKey(
                    cluster.signing.new_key(now)?,
                )]])
                .await?;
        }

        Ok(cluster
            .signing
            .time_left(self.configs.snapshot().session_key.as_ref(), now))
    }
}

pub(super) fn rebalance_error() -> HerderError {
    HerderError::RebalanceNeeded(
        "Request cannot be completed because a rebalance is expected".to_owned(),
    )
}
