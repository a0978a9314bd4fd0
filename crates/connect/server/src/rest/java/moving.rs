//! Migrates a connector and its offsets between the native and Java worker groups.
//!
//! Invariant: at most one instance runs, and the old one is deleted only after the new one has the
//! config and offsets. An interrupted move can therefore be retried.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, Response, StatusCode};
use ottla_connect_api::{JsonMap, Properties, UNKNOWN_KEY};
use ottla_connect_core::config::{RUNTIME_KEY, missing_plugins, validate};
use ottla_connect_core::plugins::PluginType;
use ottla_connect_rest::bodies::{NewConnector, TargetState};
use ottla_connect_rest::encode_segment;
use ottla_connect_worker::OffsetChanges;
use ottla_wire::common::escape::shell_word;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};
use tracing::info;

use super::changes::offsets_body;
use super::hybrid::{HybridRequest, connector_path};
use crate::herder::HerderError;
use crate::java::exclude_old_tasks;
use crate::rest::error::{RestError, Result, ok};

/// Below the request timeout, so that the response can say what remains to be done.
const MOVE_TIMEOUT: Duration = Duration::from_secs(80);
const STATE_TIMEOUT: Duration = Duration::from_secs(20);
/// Longer than Java's default task shutdown timeout.
const STOP_PAUSE: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

type Offsets = Vec<(JsonMap, JsonMap)>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum WorkerRuntime {
    Native,
    Java,
}

struct ExistingConnector {
    config: Properties,
    task_count: u32,
    state: TargetState,
}

struct ConnectorMove<'a> {
    both: &'a HybridRequest<'a>,
    name: &'a str,
    from: WorkerRuntime,
    to: WorkerRuntime,
    config: Properties,
}

impl HybridRequest<'_> {
    pub(super) async fn move_connector(&self) -> Result<Response<Bytes>> {
        let name = self.call.path[1].as_str();
        let deadline = Instant::now() + MOVE_TIMEOUT;

        let body: Value = serde_json::from_slice(self.call.body()?).unwrap_or_default();
        let (from, to) = match body["to"].as_str() {
            Some("native") => (WorkerRuntime::Java, WorkerRuntime::Native),
            Some("java") => (WorkerRuntime::Native, WorkerRuntime::Java),
            _ => {
                return Err(RestError::bad_request(
                    r#"The body must be {"to":"native"} or {"to":"java"}"#,
                ));
            }
        };

        let _name_lock = self.java.turn(name).await;
        self.herder.require_leader().await?;
        let mut moving = ConnectorMove {
            both: self,
            name,
            from,
            to,
            config: Properties::new(),
        };

        let answer = |is_moved: bool, state: TargetState| {
            ok(&json!({
                "name": name,
                "runtime": body["to"],
                "moved": is_moved,
                "state": state.name(),
            }))
        };
        // `old` is the connector in the runtime that it leaves, and `new` its copy in the other.
        let (old, new) = match (moving.find(from).await?, moving.find(to).await?) {
            (Some(old), new) => (old, new),
            (None, Some(new)) => return Ok(answer(false, new.state)),
            (None, None) => {
                return Err(RestError::not_found(format!("Connector {name} not found")));
            }
        };
        moving.config = without_runtime(&old.config);
        self.keep_out_of_log(&moving.config).await?;
        moving.check(&old, new.as_ref()).await?;

        let timeout_error = || {
            RestError::bad_request(
                "The old tasks did not stop in time, or the sink's group has other members.",
            )
        };

        match timeout_at(deadline, moving.run(&old, new.as_ref()))
            .await
            .unwrap_or_else(|_| Err(timeout_error()))
        {
            Ok(state) => Ok(answer(true, state)),
            // Clients silently retry a 409, which would leave the connector stopped.
            Err(RestError::Status(_, reason) | RestError::Forward(reason)) => {
                Err(RestError::Status(
                    StatusCode::INTERNAL_SERVER_ERROR,
                    format!(
                        "The move was interrupted, and {name} may be stopped; move it again, and \
                         then resume it. {reason}"
                    ),
                ))
            }
        }
    }
}

fn without_runtime(config: &Properties) -> Properties {
    let mut config = config.clone();
    config.remove(RUNTIME_KEY);
    config
}

impl ConnectorMove<'_> {
    /// Sends a request to Java, retrying during rebalances. Fails on an error status.
    async fn call_java(&self, method: Method, path: &str, body: &Value) -> Result<Value> {
        loop {
            let (status, mut answer) = self.both.java.send(&method, path, body).await?;
            if status.is_success() {
                return Ok(answer);
            }
            self.both.sanitize(&self.config, &mut answer).await?;
            let message = answer["message"].as_str().unwrap_or_default();
            let is_rebalancing =
                status == StatusCode::CONFLICT && !message.contains("already exists");
            if !is_rebalancing {
                return Err(RestError::Status(
                    status,
                    format!("Java's worker says: {message}"),
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn call_java_no_body(&self, method: Method, below: &str) -> Result<Value> {
        self.call_java(method, &connector_path(self.name, below), &Value::Null)
            .await
    }

    /// Returns `Null` before the connector has a status.
    async fn status_in_java(&self) -> Result<Value> {
        let (status, body) = self
            .both
            .java
            .send(
                &Method::GET,
                &connector_path(self.name, "/status"),
                &Value::Null,
            )
            .await?;
        Ok(if status.is_success() {
            body
        } else {
            Value::Null
        })
    }

    async fn find(&self, side: WorkerRuntime) -> Result<Option<ExistingConnector>> {
        let both = self.both;
        let name = self.name;
        if side == WorkerRuntime::Native {
            let state = both.herder.target_state(name).await?;
            return Ok(both
                .native_connector(name)
                .await?
                .map(|native| ExistingConnector {
                    config: native.config,
                    task_count: native.task_count,
                    state,
                }));
        }

        let Some(found) = both.java.find(name).await? else {
            return Ok(None);
        };
        let state = match found.target_state {
            Some(state) => state,
            None => self.settled_state_in_java().await?,
        };
        Ok(Some(ExistingConnector {
            config: found.config,
            task_count: found.task_count,
            state,
        }))
    }

    /// Waits for a stable state: a restarting or unassigned connector hides its target state.
    async fn settled_state_in_java(&self) -> Result<TargetState> {
        let began = Instant::now();
        while began.elapsed() < STATE_TIMEOUT {
            match self.status_in_java().await?["connector"]["state"].as_str() {
                Some("RUNNING" | "FAILED") => return Ok(TargetState::Started),
                Some("PAUSED") => return Ok(TargetState::Paused),
                Some("STOPPED") => return Ok(TargetState::Stopped),
                _ => sleep(POLL_INTERVAL).await,
            }
        }
        let reason = "The connector is unassigned in Java, so its state is unknown; retry once it \
                      is assigned.";
        Err(RestError::bad_request(format!(
            "{} stays where it is. {reason}",
            self.name
        )))
    }

    /// Rejects a move that cannot work, before anything has changed.
    async fn check(&self, old: &ExistingConnector, new: Option<&ExistingConnector>) -> Result<()> {
        let both = self.both;
        let name = self.name;
        let refuse = |reason: String| {
            Err(RestError::bad_request(format!(
                "{name} stays where it is. {reason}"
            )))
        };

        if new.is_some_and(|new| without_runtime(&new.config) != self.config) {
            return refuse(
                "Both groups have a connector of this name, with different configs; delete one of \
                 them."
                    .to_owned(),
            );
        }

        if new.is_some() && both.java.group().is_none() {
            return refuse(
                "Both runtimes list the connector and may share a group, so deleting one would \
                 delete both; set java.group.id."
                    .to_owned(),
            );
        }

        // A connector that cannot run here has never used this worker's converters.
        let can_run_here = missing_plugins(both.plugins, &self.config).is_empty();
        let mut unset = both.java.uncertain_converters();
        unset.retain(|key| can_run_here && !self.config.contains_key(*key));

        if !unset.is_empty() {
            let keys = unset.join(" and ");
            return refuse(format!(
                "Java's workers may have other converters than this one; set {keys} and their \
                 properties in the connector config."
            ));
        }

        let is_sink = both.plugins.connector_type(&self.config) == Some(PluginType::Sink);
        if self.old_group().is_none() && both.worker.exactly_once() && !is_sink {
            return refuse(
                "The Java tasks cannot be fenced without their group id; set java.group.id in this \
                 worker."
                    .to_owned(),
            );
        }

        if self.call_java(Method::GET, "/", &Value::Null).await?["kafka_cluster_id"].as_str()
            != both.cluster_id.as_deref()
        {
            return refuse("Java's workers use another Kafka cluster.".to_owned());
        }

        if self.to == WorkerRuntime::Native && both.uses_java_provider(&self.config) {
            return refuse(
                "The config uses a config provider that only Java's worker has.".to_owned(),
            );
        }

        both.check_name(name, self.to == WorkerRuntime::Java)
            .await?;

        if self.has_conflicting_offsets(old, new).await? {
            return refuse(format!(
                "Both sides have it stopped, at different offsets, as after an interrupted move to \
                 Java. Resume the one whose offsets count, and move it again; 'ottla connect \
                 resume {}' on this worker resumes ottla's.",
                shell_word(name)
            ));
        }

        let mut errors = if self.to == WorkerRuntime::Java {
            self.errors_in_java().await?
        } else {
            self.native_errors().await
        };
        errors.extend(
            both.ignored_key_errors(&self.config, &Properties::new())
                .await?,
        );
        if errors.is_empty() {
            return Ok(());
        }

        let mut answer = json!({"message": errors.join(" ")});
        both.sanitize(&self.config, &mut answer).await?;
        refuse(answer["message"].as_str().unwrap_or_default().to_owned())
    }

    /// An interrupted move to Java can leave a copy without offsets, which must not overwrite the
    /// real offsets.
    async fn has_conflicting_offsets(
        &self,
        old: &ExistingConnector,
        new: Option<&ExistingConnector>,
    ) -> Result<bool> {
        let are_stopped = old.state == TargetState::Stopped
            && new.is_some_and(|new| new.state == TargetState::Stopped);
        Ok(are_stopped
            && self.to == WorkerRuntime::Native
            && !self.offset_changes_from_java().await?.is_empty())
    }

    async fn native_errors(&self) -> Vec<String> {
        let lacking = missing_plugins(self.both.plugins, &self.config);
        if !lacking.is_empty() {
            return lacking
                .into_iter()
                .map(|(_, class)| format!("ottla lacks the class {class}."))
                .collect();
        }
        let mut errors = match validate(self.both.worker, self.both.plugins, &self.config).await {
            Ok(infos) => infos.errors().into_iter().map(str::to_owned).collect(),
            Err(error) => vec![error.to_string()],
        };
        // Correcting the typo would change the connector's behavior.
        if errors.iter().any(|error| error.starts_with(UNKNOWN_KEY)) {
            errors.push("To keep the current behavior, remove unknown keys.".to_owned());
        }
        errors
    }

    async fn errors_in_java(&self) -> Result<Vec<String>> {
        let class = self
            .config
            .get("connector.class")
            .map_or("", |class| class.trim());
        if !self.both.java.has_plugin(class).await? {
            return Ok(vec![format!(
                "Java's worker lacks the class {class}; add its jar to plugin.path."
            )]);
        }

        let path = format!(
            "/connector-plugins/{}/config/validate",
            encode_segment(class)
        );
        let infos = self
            .call_java(Method::PUT, &path, &json!(self.config))
            .await?;
        let errors = infos["configs"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|key| key["value"]["errors"].as_array())
            .flatten();
        Ok(errors
            .filter_map(Value::as_str)
            .map(str::to_owned)
            .collect())
    }

    /// Returns the group id that prefixes the old tasks' transactional ids.
    fn old_group(&self) -> Option<&str> {
        match self.from {
            WorkerRuntime::Java => self.both.java.group(),
            WorkerRuntime::Native => self
                .both
                .worker
                .values()
                .originals()
                .get("group.id")
                .map(|group| group.trim()),
        }
    }

    /// Performs the move, and returns the connector's resulting state.
    async fn run(
        &self,
        old: &ExistingConnector,
        new: Option<&ExistingConnector>,
    ) -> Result<TargetState> {
        let both = self.both;
        self.stop_old_connector().await?;

        // A resumed copy is ahead of the old connector, and keeps a sink's group non-empty.
        if let Some(new) = new.filter(|new| new.state != TargetState::Stopped) {
            return self.delete_old_connector().await.map(|()| new.state);
        }

        let excluded = exclude_old_tasks(
            both.worker,
            both.plugins,
            &self.config,
            self.old_group().unwrap_or_default(),
            old.task_count,
        );
        excluded.await.map_err(HerderError::from)?;

        match self.to {
            WorkerRuntime::Native => self.create_native(new.is_some()).await?,
            WorkerRuntime::Java => self.create_in_java(new.is_some()).await?,
        }

        self.delete_old_connector().await?;
        match (self.to, old.state) {
            (_, TargetState::Stopped) => {}
            (WorkerRuntime::Native, state) => {
                both.herder.set_target_state(self.name, state).await?
            }
            (WorkerRuntime::Java, TargetState::Paused) => {
                _ = self.call_java_no_body(Method::PUT, "/pause").await?
            }
            (WorkerRuntime::Java, TargetState::Started) => {
                _ = self.call_java_no_body(Method::PUT, "/resume").await?
            }
        }

        info!(
            "moved the connector {} {} Java's workers",
            self.name,
            if self.to == WorkerRuntime::Java {
                "to"
            } else {
                "from"
            }
        );

        Ok(old.state)
    }

    async fn stop_old_connector(&self) -> Result<()> {
        if self.from == WorkerRuntime::Native {
            return Ok(self.both.herder.stop_everywhere(self.name).await?);
        }

        // Java removes task statuses after the rebalance in which the tasks stop. A task cancelled
        // during startup may write its status later, and only another rebalance removes it.
        let mut next_stop = Instant::now();
        loop {
            if Instant::now() >= next_stop {
                self.call_java_no_body(Method::PUT, "/stop").await?;
                next_stop = Instant::now() + STOP_PAUSE;
            }

            let status = self.status_in_java().await?;
            if status["tasks"] == json!([])
                && matches!(
                    status["connector"]["state"].as_str(),
                    Some("STOPPED" | "FAILED")
                )
            {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn delete_old_connector(&self) -> Result<()> {
        if self.from == WorkerRuntime::Native {
            return Ok(self.both.herder.delete_connector(self.name).await?);
        }
        self.call_java_no_body(Method::DELETE, "").await?;
        self.both.java.remember(self.name, None);
        // Refresh the cache, so that the next status shows no duplicate.
        Ok(self.both.java.find(self.name).await.map(drop)?)
    }

    /// Writes the offsets before the config, so that the connector cannot resume without them.
    async fn create_native(&self, exists: bool) -> Result<()> {
        let herder = self.both.herder;
        let name = self.name;
        let changes = self.offset_changes_from_java().await?;
        if !changes.is_empty() {
            herder.set_offsets_for(name, &self.config, changes).await?;
        }
        if !exists {
            herder
                .put_connector_config(name, self.config.clone(), Some(TargetState::Stopped), false)
                .await?;
        }
        Ok(())
    }

    /// Creates the connector in Java as stopped, unless it `exists`, and copies its offsets there.
    async fn create_in_java(&self, exists: bool) -> Result<()> {
        let java = self.both.java;
        let name = self.name;
        if !exists {
            let new = NewConnector {
                name: name.to_owned(),
                config: self.config.clone(),
                initial_state: Some(TargetState::Stopped),
            };
            let info = self
                .call_java(Method::POST, "/connectors", &new.to_json())
                .await?;
            java.remember(name, Some(&info));
        }

        let changes = self.offset_changes_for_java().await?;
        if !changes.is_empty() {
            self.call_java(
                Method::PATCH,
                &connector_path(name, "/offsets"),
                &offsets_body(changes),
            )
            .await?;
        }

        Ok(())
    }

    /// Returns the changes that import Java's offsets. A child worker already shares them.
    async fn offset_changes_from_java(&self) -> Result<OffsetChanges> {
        if self.both.java.is_child() {
            return Ok(Vec::new());
        }
        Ok(diff_offsets(
            self.offsets_in_java().await?,
            self.both
                .herder
                .offsets_for(self.name, &self.config)
                .await?,
        ))
    }

    /// Returns the changes that give Java the connector's native offsets.
    async fn offset_changes_for_java(&self) -> Result<OffsetChanges> {
        if self.both.java.is_child() {
            return Ok(Vec::new());
        }
        let herder = self.both.herder;
        let present = self.offsets_in_java().await?;
        if herder.can_load_config(&self.config).await? {
            return Ok(diff_offsets(
                herder.offsets_for(self.name, &self.config).await?,
                present,
            ));
        }
        // The connector was moved here from Java. Sink offsets are in the consumer group, and a
        // source's own offsets topic takes precedence, so Java already has those.
        let stored = herder.offsets_by_name(self.name).await?;
        let keeps_java_offsets =
            stored.is_empty() || self.config.contains_key("offsets.storage.topic");
        let mut changes = diff_offsets(stored, present.clone());
        changes.retain(|(partition, _)| {
            !(keeps_java_offsets && present.iter().any(|(other, _)| other == partition))
        });
        Ok(changes)
    }

    async fn offsets_in_java(&self) -> Result<Offsets> {
        let answer = self.call_java_no_body(Method::GET, "/offsets").await?;
        let entry = |entry: &Value| {
            Some((
                entry["partition"].as_object()?.clone(),
                entry["offset"].as_object()?.clone(),
            ))
        };
        let offsets = answer["offsets"].as_array().and_then(|all| {
            all.iter()
                .filter(|entry| !entry["offset"].is_null())
                .map(entry)
                .collect()
        });
        offsets.ok_or_else(|| {
            RestError::bad_request(
                "Java's worker has offsets without a partition, which cannot be copied.",
            )
        })
    }
}

/// Returns the changes that turn `present` into `wanted`. A `None` offset deletes a partition's.
fn diff_offsets(wanted: Offsets, present: Offsets) -> OffsetChanges {
    // Sort the fields, so that equal partitions have equal keys.
    let key = |partition: &JsonMap| json!(partition.iter().collect::<BTreeMap<_, _>>()).to_string();
    let mut present: BTreeMap<String, _> = present
        .into_iter()
        .map(|entry| (key(&entry.0), entry))
        .collect();
    // This also removes each wanted partition, so that only those to delete remain in `present`.
    let is_changed = |(partition, offset): &(JsonMap, JsonMap)| {
        present
            .remove(&key(partition))
            .is_none_or(|(_, other)| other != *offset)
    };
    let mut changes: OffsetChanges = wanted
        .into_iter()
        .filter(is_changed)
        .map(|(partition, offset)| (partition, Some(offset)))
        .collect();
    changes.extend(
        present
            .into_values()
            .map(|(partition, _)| (partition, None)),
    );
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_that_differ_are_set_and_stale_ones_removed() {
        let map = |json: Value| json.as_object().cloned().expect("an object");
        let entry = |partition: Value, at: i64| (map(partition), map(json!({"at": at})));
        let wanted = vec![
            entry(json!({"a": 1, "b": 1}), 1),
            entry(json!({"a": 2}), 5),
            entry(json!({"a": 3}), 7),
        ];
        let present = vec![
            entry(json!({"b": 1, "a": 1}), 1),
            entry(json!({"a": 2}), 4),
            entry(json!({"a": 9}), 9),
        ];
        let changes = offsets_body(diff_offsets(wanted, present));
        let expected = [
            (2, json!({"at": 5})),
            (3, json!({"at": 7})),
            (9, Value::Null),
        ];
        assert_eq!(
            changes["offsets"],
            json!(expected.map(|(a, offset)| json!({"partition": {"a": a}, "offset": offset})))
        );
    }
}
