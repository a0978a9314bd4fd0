//! Requests that read native and Java connectors and plugins.
//!
//! Invariant: a connector on an unresponsive worker is listed as `UNASSIGNED`, with the reason.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Method, Response, StatusCode};
use ottla_connect_core::config::JavaSecrets;
use ottla_connect_rest::encode_segment;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::hybrid::{HybridRequest, parse_json_body, response};
use crate::java::{JavaConnector, Unavailable};
use crate::rest::error::{RestError, Result, error_message, ok};
use crate::rest::routes::ConnectorRoute;
use crate::rest::{entities, plugins};

/// Longer than the leader's own timeout for the Java worker.
const LEADER_TIMEOUT: Duration = Duration::from_secs(25);
const NO_STATUS_MESSAGE: &str = "No Java worker has reported a status";

impl HybridRequest<'_> {
    /// Handles `GET /connectors` by adding the Java connectors to the native response.
    pub(super) async fn list(&self) -> Result<Response<Bytes>> {
        let mut all = parse_json_body(&self.native().list().await?);
        let connectors = self.java.connectors().await?;

        // Without `?expand`, the response is an array of names. With it, it is an object by name.
        if let Some(native_names) = all.as_array() {
            let names: BTreeSet<&str> = native_names
                .iter()
                .filter_map(Value::as_str)
                .chain(connectors.keys().map(String::as_str))
                .collect();
            return Ok(ok(&json!(names)));
        }

        if connectors.is_empty() {
            return Ok(ok(&all));
        }

        let native = self.native();
        let wanted = native.expansions();
        let wanted: Vec<&str> = ["status", "info"]
            .into_iter()
            .filter(|part| wanted.contains(part))
            .collect();

        // Only the leader runs the child JVM, so a follower forwards the request to it.
        let jvm_host_url = self.host();
        let mut live = match &jvm_host_url {
            Some(url) => self.ask_leader(url).await,
            None => self
                .java
                .read("/connectors?expand=status&expand=info")
                .await
                .map(|(_, all)| all),
        };

        for (name, connector) in &connectors {
            // If both runtimes have the name, list the native connector.
            if let Some(native) = all.get_mut(name) {
                native
                    .get_mut("status")
                    .into_iter()
                    .for_each(|status| self.warn_of_duplicate(name, status));
                continue;
            }

            let mut expanded = json!({});
            for &part in &wanted {
                expanded[part] = match live
                    .as_mut()
                    .ok()
                    .and_then(|all| all.get_mut(name)?.get_mut(part))
                    .map(Value::take)
                {
                    // The leader ran this same handler, so it has already sanitized its answer.
                    Some(answer) if jvm_host_url.is_some() => answer,
                    Some(mut answer) => self
                        .sanitize(&connector.config, &mut answer)
                        .await
                        .map(|()| answer)?,
                    None if part == "info" => self.last_info(name, connector),
                    None => self.unassigned_status(
                        name,
                        connector,
                        live.as_ref()
                            .map_or_else(|reason| reason.0.as_str(), |_| NO_STATUS_MESSAGE),
                    ),
                };
            }

            all[name] = expanded;
        }

        Ok(ok(&all))
    }

    async fn ask_leader(&self, url: &str) -> std::result::Result<Value, Unavailable> {
        let reason = match timeout(LEADER_TIMEOUT, self.peers.forward(url, self.call)).await {
            Ok(Ok(answer)) if answer.status().is_success() => return Ok(parse_json_body(&answer)),
            Ok(Ok(answer)) => error_message(&answer),
            Ok(Err(RestError::Status(_, message) | RestError::Forward(message))) => message,
            Err(_) => format!("no answer within {} seconds", LEADER_TIMEOUT.as_secs()),
        };
        Err(Unavailable(format!(
            "The leader at {url}, which has to run Java's worker, did not report its state: \
             {reason}"
        )))
    }

    /// Serves a read of one connector, natively if it is a native one. If Java is unavailable, info
    /// and status come from what is known of the connector.
    pub(super) async fn read(&self, route: ConnectorRoute) -> Result<Response<Bytes>> {
        let name = self.call.path[1].as_str();
        let known = self.java.known(name);
        if self.native_connector(name).await?.is_some() {
            let answer = self.native().one(route).await?;
            if route != ConnectorRoute::Status || known.is_none() {
                return Ok(answer);
            }
            let mut status = parse_json_body(&answer);
            self.warn_of_duplicate(name, &mut status);
            return Ok(ok(&status));
        }

        let found = if known.is_some() {
            known
        } else {
            self.java.find(name).await?
        };
        let Some(connector) = found else {
            return self.native().one(route).await;
        };

        let answer = match (self.host(), route) {
            (Some(url), ConnectorRoute::Info | ConnectorRoute::Status) => {
                self.ask_leader(&url).await.map(|body| ok(&body))
            }
            (Some(url), _) => return Err(RestError::Forward(url)),
            (None, _) => self.read_from_java(route, &connector).await?,
        };

        match (answer, route) {
            (Ok(answer), _) => Ok(answer),
            (Err(reason), _) if self.is_deleted(name).await => Err(RestError::not_found(format!(
                "Connector {name} not found: {reason}"
            ))),
            (Err(_), ConnectorRoute::Info) => Ok(ok(&self.last_info(name, &connector))),
            (Err(reason), ConnectorRoute::Status) => {
                Ok(ok(&self.unassigned_status(name, &connector, &reason.0)))
            }
            (Err(reason), _) => Err(reason.into()),
        }
    }

    /// Checks for a recent deletion, which followers see slightly later than the leader.
    async fn is_deleted(&self, name: &str) -> bool {
        self.host().is_some()
            && self
                .java
                .connectors()
                .await
                .is_ok_and(|all| !all.contains_key(name))
    }

    /// The inner error means that Java is unavailable, which the caller may recover from.
    async fn read_from_java(
        &self,
        route: ConnectorRoute,
        connector: &JavaConnector,
    ) -> Result<std::result::Result<Response<Bytes>, Unavailable>> {
        let answer = match route {
            // Use the longer timeout, because reading offsets waits for open transactions.
            ConnectorRoute::Offsets => {
                self.java
                    .send(&Method::GET, &self.path(), &Value::Null)
                    .await
            }
            _ => self.java.read(&self.path()).await,
        };

        let (status, mut body) = match answer {
            Ok(answer) => answer,
            Err(reason) => return Ok(Err(reason)),
        };
        match (status, route) {
            (StatusCode::OK, ConnectorRoute::Config) => self.sanitize_config(&mut body).await,
            (StatusCode::OK, ConnectorRoute::Tasks) => {
                self.sanitize_tasks(&connector.config, &mut body).await?
            }
            (StatusCode::OK, ConnectorRoute::Topics | ConnectorRoute::Offsets) => {}
            _ => self.sanitize(&connector.config, &mut body).await?,
        }

        Ok(Ok(response(status, &body)))
    }

    fn last_info(&self, name: &str, connector: &JavaConnector) -> Value {
        let config = JavaSecrets {
            plugins: self.plugins,
            passwords: None,
        }
        .hide(&connector.config);
        let tasks: Vec<Value> = (0..connector.task_count as usize)
            .map(|task| entities::task_id(name, task))
            .collect();
        json!({"name": name, "config": config, "tasks": tasks, "type": connector.kind})
    }

    fn unassigned_status(&self, name: &str, connector: &JavaConnector, reason: &str) -> Value {
        let task = |id| {
            json!({
                "id": id,
                "state": "UNASSIGNED",
                "worker_id": self.worker_id,
                "trace": reason,
            })
        };
        let tasks: Vec<Value> = (0..connector.task_count).map(task).collect();
        let mut own = json!({"state": "UNASSIGNED", "worker_id": self.worker_id, "trace": reason});
        if !self.worker.like_kafka() {
            own["runtime"] = json!("java");
        }
        json!({"name": name, "connector": own, "tasks": tasks, "type": connector.kind})
    }

    /// Warns of a name in both groups, after an interrupted move or direct use of Java's API.
    fn warn_of_duplicate(&self, name: &str, status: &mut Value) {
        if status["connector"].is_object() && status["connector"]["trace"].is_null() {
            status["connector"]["trace"] = json!(format!(
                "Java's workers have a connector {name} too; 'ottla connect move' leaves one"
            ));
        }
    }

    pub(super) async fn list_plugins(&self) -> Result<Response<Bytes>> {
        self.require_java_host()?;
        let includes_non_connectors = self.call.flag("connectorsOnly")? == Some(false);
        let mut all = parse_json_body(&plugins::list(self.plugins, self.call)?);
        let of_java = self.java.plugins().await?;
        let is_wanted = |plugin: &&Value| {
            let is_native = self
                .plugins
                .any(plugin["class"].as_str().unwrap_or_default())
                .is_some();
            !is_native
                && (includes_non_connectors
                    || plugin["type"] == "source"
                    || plugin["type"] == "sink")
        };

        if let Some(all) = all.as_array_mut() {
            all.extend(
                of_java
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter(is_wanted)
                    .cloned(),
            );
        }

        Ok(ok(&all))
    }

    /// Asks Java for a plugin's config keys. Returns `None` if the plugin is native.
    pub(super) async fn describe_plugin(&self) -> Result<Option<Response<Bytes>>> {
        if self.plugins.any(&self.call.path[1]).is_some() {
            return Ok(None);
        }
        self.require_java_host()?;
        let version = self
            .call
            .parameter("version")
            .map(|version| format!("?version={}", encode_segment(version)))
            .unwrap_or_default();
        let (status, keys) = self
            .java
            .send(&Method::GET, &(self.path() + &version), &Value::Null)
            .await?;
        Ok(Some(response(status, &keys)))
    }
}
