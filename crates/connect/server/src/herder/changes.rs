//! The requests that change connectors, their states and their offsets.
//!
//! Source: `DistributedHerder`, `StandaloneHerder`.

use std::collections::BTreeMap;
use std::sync::{Arc, Once};
use std::time::Duration;

use ottla_connect_api::Properties;
use ottla_connect_core::config::{config_for_display, restore_secrets, validate};
use ottla_connect_core::storage::{
    ConfigRecord, ConfigState, Job, RestartRequest, State, StoredConnector, properties,
};
use ottla_connect_rest::bodies::TargetState;
use ottla_connect_rest::secrets::is_reference;
use ottla_connect_worker::OffsetChanges;
use serde_json::Value;
use tokio::time::timeout;

use super::Herder;
use super::core::{CONFIG_TIMEOUT, Core, timeout_error};
use super::error::{HerderError, Result};
use super::leader::{ConfigChange, rebalance_error};
use super::leader_client::{LeaderCall, Signature};
use super::responses::ConnectorInfo;

/// The group protocol limits strings to 32,767 bytes, and client ids include the connector name.
const MAX_NAME_BYTES: usize = 10_000;
/// How long a response waits for the change to appear in the statuses. The change applies anyway.
const STATUS_WAIT: Duration = Duration::from_secs(1);

type ConfigEditFn<'a> = &'a (dyn Fn(Option<&Properties>) -> Result<Properties> + Sync);

impl Core {
    /// Stores the config that `edit` derives from the current one. Returns whether the connector is
    /// new, and its info.
    async fn put_config(
        self: &Arc<Core>,
        name: &str,
        edit: ConfigEditFn<'_>,
        state: Option<TargetState>,
        may_replace: bool,
    ) -> Result<(bool, ConnectorInfo)> {
        const NOT_LEADER_ERROR: &str = "Only the leader can set connector configs.";

        // Validation may wait for an external system, so it runs without the config write lock.
        let (change, stored, config) = loop {
            let stored = self
                .begin_change(NOT_LEADER_ERROR)
                .await?
                .configs
                .connectors
                .get(name)
                .cloned();

            let mut config = edit(stored.as_ref().map(|stored| &stored.config))?;
            if let Some(stored) = &stored {
                if may_replace && stored.config == config {
                    self.maybe_warn_of_hidden_passwords(name, &config);
                }
                restore_secrets(self.worker.plugins(), &mut config, &stored.config);
            }

            self.validate(name, &config).await?;
            let change = self.begin_change(NOT_LEADER_ERROR).await?;
            let latest_revision = change
                .configs
                .connectors
                .get(name)
                .map(|latest| latest.revision);
            // Start over if the connector changed during validation.
            if latest_revision == stored.as_ref().map(|stored| stored.revision) {
                break (change, stored, config);
            }
        };

        if stored.is_some() && !may_replace {
            return Err(HerderError::AlreadyExists(format!(
                "Connector {name} already exists"
            )));
        }

        // A new connector must not inherit an orphaned target state.
        let sets_state =
            state.is_some() || (stored.is_none() && change.configs.has_target_state(name));
        let state_records =
            Vec::from_iter(sets_state.then(|| ConfigRecord::TargetState(name.to_owned(), state)));

        // Writing an unchanged config would force a rewrite of the task configs, and so restart the
        // tasks.
        let is_unchanged = stored
            .as_ref()
            .is_some_and(|stored| stored.config == config);
        let record = if is_unchanged {
            self.restart_for_unchanged_config(&change.configs, name, &config)
        } else {
            Some(ConfigRecord::Connector(
                name.to_owned(),
                Some(config.clone()),
            ))
        };
        if record.is_some() || sets_state {
            change
                .write(vec![state_records, Vec::from_iter(record)])
                .await?;
        } else {
            drop(change);
        }

        let _ = timeout(STATUS_WAIT, self.wait_for_status(name)).await;

        // As in Java, only a standalone worker answers with the tasks of the new config.
        let counted = if self.cluster.is_some() {
            stored.clone()
        } else {
            self.configs.snapshot().connectors.get(name).cloned()
        };
        let task_count = counted.map_or(0, |connector| connector.task_count());

        Ok((
            stored.is_none(),
            ConnectorInfo {
                name: name.to_owned(),
                kind: self.kind(&config),
                config,
                task_count,
            },
        ))
    }

    /// Returns a restart if it can have an effect: the connector has failed, or the secrets that it
    /// refers to may have changed. Differs: Java always restarts the connector.
    fn restart_for_unchanged_config(
        &self,
        configs: &ConfigState,
        name: &str,
        config: &Properties,
    ) -> Option<ConfigRecord> {
        let status = self.connector_status(configs, name);
        let has_failed = status.is_some_and(|status| status.connector.state == State::Failed);
        let has_references = config
            .values()
            .flat_map(|value| value.split_inclusive('}'))
            .any(|piece| {
                piece
                    .rfind("${")
                    .is_some_and(|at| is_reference(&piece[at..]))
            });

        (has_failed || has_references).then(|| {
            ConfigRecord::Restart(RestartRequest {
                connector: name.to_owned(),
                include_tasks: false,
                only_failed: false,
            })
        })
    }

    /// Explains once why a tool may keep writing `config`, although it is already stored.
    fn maybe_warn_of_hidden_passwords(&self, name: &str, config: &Properties) {
        static WARNING: Once = Once::new();
        if config_for_display(self.worker.config(), self.worker.plugins(), config) == *config {
            return;
        }

        WARNING.call_once(|| {
            tracing::warn!(
                "connector {name:?} was given the config that it already has; a tool that compares \
                 configs sees its passwords as [hidden], so use a config provider for them, or set \
                 rest.hide.passwords=false"
            );
        });
    }

    async fn validate(&self, name: &str, config: &Properties) -> Result<()> {
        if name.len() > MAX_NAME_BYTES {
            return Err(HerderError::BadRequest(format!(
                "A connector's name may have {MAX_NAME_BYTES} bytes at most"
            )));
        }

        if let Some(other) = config.get("name").filter(|other| *other != name) {
            return Err(HerderError::BadRequest(format!(
                "Connector name configuration ({other}) doesn't match connector name in the URL \
                 ({name})"
            )));
        }

        let infos = validate(self.worker.config(), self.worker.plugins(), config)
            .await
            .map_err(HerderError::from_request_error)?;
        match infos.errors() {
            errors if errors.is_empty() => Ok(()),
            errors => Err(HerderError::BadRequest(format!(
                "Connector configuration is invalid and contains the following {} \
                 error(s):\n{}\nYou can also find the above list of errors at the endpoint \
                 `/connector-plugins/{{connectorType}}/config/validate`",
                errors.len(),
                errors.join("\n")
            ))),
        }
    }

    /// Waits until the connector has a status. A standalone worker also waits for its tasks.
    async fn wait_for_status(&self, name: &str) {
        let mut configs = self.configs.subscribe();
        let mut statuses = self.statuses.subscribe();
        loop {
            let known = self.configs.snapshot();
            let Some(stored) = known.connectors.get(name) else {
                return;
            };

            if let Some(status) = self.connector_status(&known, name) {
                let has_tasks = stored.tasks_revision > stored.revision
                    && status.tasks.len() == stored.tasks.len();
                if self.cluster.is_some()
                    || has_tasks
                    || matches!(
                        status.connector.state,
                        State::Paused | State::Stopped | State::Failed
                    )
                {
                    return;
                }
            }

            tokio::select! {
                _ = configs.changed() => {}
                _ = statuses.changed() => {}
            }
        }
    }

    /// Writes a config record that does not require leadership.
    async fn announce(&self, record: ConfigRecord) -> Result<()> {
        Ok(timeout(CONFIG_TIMEOUT, self.configs.write(vec![record]))
            .await
            .map_err(|_| timeout_error(CONFIG_TIMEOUT))??)
    }

    /// Removes the connector's tasks, marks it as stopped, and waits for its local jobs to stop.
    async fn stop_connector(self: &Arc<Core>, name: &str) -> Result<()> {
        let change = self
            .begin_change("Only the leader can transition connectors to the STOPPED state.")
            .await?;
        let connector = change
            .configs
            .connectors
            .get(name)
            .ok_or_else(|| HerderError::NotFound(format!("Unknown connector {name}")))?;

        if change.configs.target_state(name) != TargetState::Stopped || !connector.tasks.is_empty()
        {
            // If the leader dies between these writes, the connector just regenerates its tasks.
            let stopped = ConfigRecord::TargetState(name.to_owned(), Some(TargetState::Stopped));
            change
                .write(vec![
                    vec![ConfigRecord::Commit(name.to_owned(), 0)],
                    vec![stopped],
                ])
                .await?;
        } else {
            drop(change);
        }

        self.settle(&|job| job.connector == name).await;
        Ok(())
    }

    /// Returns the stored connector. Fails unless this worker leads and the connector is stopped.
    async fn stopped_connector(&self, name: &str) -> Result<Arc<StoredConnector>> {
        let ConfigChange { configs, .. } = self
            .begin_change("Only the leader can process external offsets modification requests")
            .await?;
        let connector = configs
            .connectors
            .get(name)
            .ok_or_else(|| HerderError::connector_not_found(name))?;
        if configs.target_state(name) != TargetState::Stopped || !connector.tasks.is_empty() {
            return Err(HerderError::BadRequest(format!(
                "Connectors must be in the STOPPED state before their offsets can be modified. \
                 This can be done for the specified connector by issuing a 'PUT' request to the \
                 '/connectors/{name}/stop' endpoint"
            )));
        }
        Ok(Arc::clone(connector))
    }
}

impl Herder {
    /// Restores masked secrets, then validates and stores the config, which must include `name`.
    /// Returns whether the connector was created.
    pub(crate) async fn put_connector_config(
        &self,
        name: &str,
        config: Properties,
        initial_state: Option<TargetState>,
        allow_replace: bool,
    ) -> Result<(bool, ConnectorInfo)> {
        self.core()
            .await?
            .put_config(name, &|_| Ok(config.clone()), initial_state, allow_replace)
            .await
    }

    /// `None` removes a key.
    pub(crate) async fn patch_connector_config(
        &self,
        name: &str,
        patch: BTreeMap<String, Option<String>>,
    ) -> Result<ConnectorInfo> {
        let edit = |stored: Option<&Properties>| {
            // Masked secrets are restored, unless the patch changes where they are sent.
            let mut config = config_for_display(
                &self.config,
                &self.plugins,
                stored.ok_or_else(|| HerderError::connector_not_found(name))?,
            );
            for (key, value) in &patch {
                match value {
                    Some(value) => config.insert(key.clone(), value.clone()),
                    None => config.remove(key),
                };
            }
            Ok(config)
        };

        let (_is_new, info) = self
            .core()
            .await?
            .put_config(name, &edit, None, true)
            .await?;
        Ok(info)
    }

    pub(crate) async fn delete_connector(&self, name: &str) -> Result<()> {
        let core = self.core().await?;
        let change = core
            .begin_change("Only the leader can delete connector configs.")
            .await?;
        if !change.configs.connectors.contains_key(name) {
            return Err(HerderError::connector_not_found(name));
        }
        // Delete the config before the target state, or a stopped connector would briefly run.
        change
            .write(vec![
                vec![ConfigRecord::Connector(name.to_owned(), None)],
                vec![ConfigRecord::TargetState(name.to_owned(), None)],
            ])
            .await?;
        core.settle(&|job| job.connector == name).await;
        core.purge_deleted_statuses();
        // The connector is gone, so an error would mislead the caller.
        if let Err(error) = core.forget_ledger(name).await {
            tracing::warn!("the ledger of a deleted connector may still be stored: {error}");
        }
        Ok(())
    }

    pub(crate) async fn set_target_state(&self, name: &str, state: TargetState) -> Result<()> {
        let core = self.core().await?;
        if state == TargetState::Stopped {
            return core.stop_connector(name).await;
        }
        if !core
            .configs_including(name)
            .await
            .connectors
            .contains_key(name)
        {
            return Err(HerderError::NotFound(format!("Unknown connector {name}")));
        }
        core.announce(ConfigRecord::TargetState(name.to_owned(), Some(state)))
            .await
    }

    pub(crate) async fn reset_active_topics(&self, name: &str) -> Result<()> {
        self.require_setting("topic.tracking.enable", "Topic tracking is disabled.")?;
        self.require_setting(
            "topic.tracking.allow.reset",
            "Topic tracking reset is disabled.",
        )?;
        let core = self.core().await?;
        core.statuses.reset_topics(name);
        let _ = timeout(STATUS_WAIT, core.statuses.flush()).await;
        Ok(())
    }

    /// Alters offsets, or resets them all if `offsets` is `None`. Returns the response message.
    pub(crate) async fn modify_offsets(
        &self,
        name: &str,
        offsets: Option<OffsetChanges>,
    ) -> Result<String> {
        let core = self.core().await?;
        let connector = core.stopped_connector(name).await?;

        // Wait for the tasks to stop, because their final commit would overwrite the new offsets.
        core.settle(&|job| job.connector == name).await;
        let mut membership = core.membership.subscribe();
        let tasks = Job::task(name, 0)..=Job::task(name, u32::MAX);
        let released =
            membership.wait_for(|group| group.owners.range(tasks.clone()).next().is_none());
        timeout(CONFIG_TIMEOUT, released)
            .await
            .map(drop)
            .map_err(|_| rebalance_error())?;
        if self.config.exactly_once() && core.is_source(&connector) {
            core.fence_zombies(name).await?;
        }

        // The connector may have been resumed and stopped again meanwhile.
        let latest = core.stopped_connector(name).await?;
        if latest.tasks_revision != connector.tasks_revision {
            return Err(rebalance_error());
        }

        core.worker
            .modify_offsets(name, &latest.config, offsets)
            .await
            .map_err(HerderError::from_request_error)
    }

    /// Sets a log level on all workers. The caller must have validated it.
    pub(crate) async fn set_cluster_log_level(&self, logger: &str, level: &str) -> Result<()> {
        self.core()
            .await?
            .announce(ConfigRecord::LogLevel {
                logger: logger.to_owned(),
                level: level.to_owned(),
            })
            .await
    }

    /// Handles an internal request from another worker. `body` is the raw request body.
    pub(crate) async fn handle_leader_call(
        &self,
        call: LeaderCall,
        name: &str,
        body: &[u8],
        signature: Option<Signature>,
    ) -> Result<()> {
        let core = self.core().await?;
        let Some(cluster) = &core.cluster else {
            return Err(HerderError::Failed(
                "A standalone worker takes no requests from other workers.".to_owned(),
            ));
        };

        if cluster.needs_signatures() {
            cluster.signing.verify(
                core.configs.snapshot().session_key.as_ref(),
                body,
                signature,
            )?;
        }

        // Do not forward: the sender retries once it discovers the new leader.
        let refuse_to_forward = |error| match error {
            HerderError::Forward { reason, .. } => HerderError::RebalanceNeeded(reason.to_owned()),
            error => error,
        };
        if call == LeaderCall::Fence {
            return core.fence_zombies(name).await.map_err(refuse_to_forward);
        }

        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        let configs: Option<Vec<_>> = body
            .as_array()
            .and_then(|configs| configs.iter().map(properties).collect());
        let configs = configs.ok_or_else(|| {
            HerderError::BadRequest("The body must be a JSON array of task configs".to_owned())
        })?;
        core.write_task_configs(name, &configs)
            .await
            .map_err(refuse_to_forward)
    }
}
