//! Requests that create, validate and change native and Java connectors.
//!
//! A new connector runs natively unless it needs a jar. Existing connectors keep their runtime.

use bytes::Bytes;
use hyper::header::{HeaderValue, LOCATION};
use hyper::{Method, Response, StatusCode};
use ottla_connect_api::Properties;
use ottla_connect_core::config::{
    lacks_other_class, missing_plugins, old_names, plugin_class_keys, providers_in,
    requests_java_runtime,
};
use ottla_connect_rest::bodies::{self, NewConnector};
use ottla_connect_rest::encode_segment;
use ottla_connect_rest::secrets::HIDDEN;
use ottla_connect_worker::OffsetChanges;
use ottla_resource_limits::poll_blocking;
use ottla_wire::common::escape::shell_word;
use serde_json::{Value, json};

use super::hybrid::{HybridRequest, connector_path, response};
use crate::java::{JavaConnector, is_addressable};
use crate::rest::error::{RestError, Result};
use crate::rest::routes::ConnectorRoute;

impl HybridRequest<'_> {
    /// Returns whether a config must run in Java. A class unknown to both runtimes is left to
    /// native validation, which suggests a similar name.
    async fn needs_java(&self, config: &Properties) -> Result<bool> {
        let Some(connector) = config
            .get("connector.class")
            .filter(|class| !class.trim().is_empty())
        else {
            return Ok(false);
        };

        let mut is_needed = requests_java_runtime(config) || self.uses_java_provider(config);
        let lacking = missing_plugins(self.plugins, config);
        let may_need = is_needed
            || !lacking.is_empty()
            || poll_blocking(async { lacks_other_class(self.worker, self.plugins, config) }).await;
        if !may_need {
            return Ok(false);
        }

        self.require_java_host()?;
        for (_, class) in &lacking {
            is_needed = is_needed || self.java.has_plugin(class).await?;
        }

        match (self.java.has_plugin(connector).await?, is_needed) {
            (false, true) => Err(RestError::bad_request(format!(
                "This config needs Java's worker, which lacks the class {connector}. A connector \
                 runs there as a whole, so add its jar to plugin.path."
            ))),
            (false, false) if self.plugins.is_unlike_any_connector(connector) => {
                Err(RestError::bad_request(format!(
                    "Neither ottla nor Java's worker has the class {connector}. Put its jars into \
                     a folder below plugin.path, and restart."
                )))
            }
            (has_connector, _) => Ok(has_connector && (is_needed || lacking.is_empty())),
        }
    }

    /// Returns an error for each deprecated key that ottla applies but Java ignores, because it may
    /// be a filter. Keys in `stored` were already being ignored.
    pub(super) async fn ignored_key_errors(
        &self,
        config: &Properties,
        stored: &Properties,
    ) -> Result<Vec<String>> {
        let mut names = old_names(self.plugins, config);
        let class = config
            .get("connector.class")
            .map_or("", |class| class.trim());
        names.retain(|_, old| !stored.contains_key(old));
        if names.is_empty() {
            return Ok(Vec::new());
        }

        self.keep_out_of_log(config).await?;
        let path = format!(
            "/connector-plugins/{}/config/validate",
            encode_segment(class)
        );
        let (status, mut infos) = self.java.send(&Method::PUT, &path, &json!(config)).await?;

        if !status.is_success() {
            self.sanitize(config, &mut infos).await?;
            return Ok(vec![format!(
                "Java's worker cannot validate the config: {}",
                infos["message"].as_str().unwrap_or_default()
            )]);
        }

        let java_defines = |key: &str| {
            infos["configs"]
                .as_array()
                .into_iter()
                .flatten()
                .any(|entry| entry["definition"]["name"] == key)
        };

        let ignored = names
            .iter()
            .filter(|(new, old)| java_defines(new) && !java_defines(old));
        Ok(ignored
            .map(|(new, old)| {
                format!("Java's worker ignores {old}, which ottla obeys; use {new}, or remove it.")
            })
            .collect())
    }

    async fn reject_ignored_keys(&self, config: &Properties, stored: &Properties) -> Result<()> {
        let refusals = self.ignored_key_errors(config, stored).await?;
        if refusals.is_empty() {
            Ok(())
        } else {
            Err(RestError::bad_request(refusals.join(" ")))
        }
    }

    /// Names a class that Java's worker lacks. For Debezium, it only reports a null pointer.
    async fn reject_missing_class(&self, config: &Properties) -> Result<()> {
        for key in plugin_class_keys(self.plugins, config) {
            if let Some(class) = config
                .get(&key)
                .filter(|class| !class.trim().is_empty() && !class.contains("${"))
                && !self.java.has_plugin(class).await?
            {
                return Err(RestError::bad_request(format!(
                    "Java's worker lacks the class {class} of {key}; add its jar to plugin.path."
                )));
            }
        }
        Ok(())
    }

    /// Returns whether a config uses a config provider that only the child JVM has.
    pub(super) fn uses_java_provider(&self, config: &Properties) -> bool {
        let own = self.worker.values().list("config.providers");
        providers_in(config).into_iter().any(|name| {
            self.java.providers().any(|provider| provider == name)
                && !own.iter().any(|provider| provider == name)
        })
    }

    pub(super) async fn create(&self) -> Result<Response<Bytes>> {
        let new =
            NewConnector::from_request(self.call.body()?, &[]).map_err(RestError::bad_request)?;
        let _turn = self.java.turn(&new.name).await;
        self.herder.require_leader().await?;
        if self.native_connector(&new.name).await?.is_some()
            || self.java.find(&new.name).await?.is_some()
        {
            return Err(RestError::Status(
                StatusCode::CONFLICT,
                format!("Connector {} already exists", new.name),
            ));
        }
        match self.create_in_java_if_needed(&new).await? {
            Some(created) => Ok(created),
            None => self.native().create().await,
        }
    }

    /// Returns `None`, and creates nothing, if the connector should run natively.
    /// The caller has checked that neither group uses the name.
    async fn create_in_java_if_needed(
        &self,
        new: &NewConnector,
    ) -> Result<Option<Response<Bytes>>> {
        let is_for_java = self.needs_java(&new.config).await?;
        self.check_name(&new.name, is_for_java).await?;
        if !is_for_java {
            return Ok(None);
        }

        reject_masked_values(&new.config)?;
        self.reject_ignored_keys(&new.config, &Properties::new())
            .await?;

        let mut created = self
            .store(
                &new.name,
                &new.config,
                Method::POST,
                "/connectors",
                &new.to_json(),
            )
            .await?;

        let location = HeaderValue::try_from(connector_path(&new.name, ""))
            .ok()
            .filter(|_| created.status().is_success());
        created
            .headers_mut()
            .extend(location.map(|location| (LOCATION, location)));
        Ok(Some(created))
    }

    /// Rejects a name that Java cannot address, or whose transactional ids would collide with those
    /// of a connector in the other group.
    pub(super) async fn check_name(&self, name: &str, is_for_java: bool) -> Result<()> {
        if is_for_java && !is_addressable(name) {
            return Err(RestError::bad_request(format!(
                "Java's REST API cannot address the name {name:?}; choose one without /, \\ and %"
            )));
        }

        if !self.java.is_child() || !self.worker.exactly_once() {
            return Ok(());
        }

        // Names can collide: transactional ids are GROUP-NAME-TASK, and Java uses GROUP-java.
        let rival = match (is_for_java, name.strip_prefix("java-")) {
            (true, _) => self
                .native_connector(&format!("java-{name}"))
                .await?
                .map(|rival| rival.name),
            (false, Some(rest)) => self.java.find(rest).await?.map(|_| rest.to_owned()),
            (false, None) => None,
        };

        let refusal = |rival| {
            RestError::bad_request(format!(
                "{name} would have the transactional ids of {rival}; choose another name"
            ))
        };
        rival.map_or(Ok(()), |rival| Err(refusal(rival)))
    }

    /// Sends Java a request that stores `config`, and returns its response with secrets removed.
    async fn store(
        &self,
        name: &str,
        config: &Properties,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Result<Response<Bytes>> {
        self.keep_out_of_log(config).await?;
        let (status, mut answer) = self.java.send(&method, path, body).await?;
        if status.is_success() {
            self.java.remember(name, Some(&answer));
        } else if status.is_server_error() {
            self.reject_missing_class(config).await?;
        }
        self.sanitize(config, &mut answer).await?;
        Ok(response(status, &answer))
    }

    /// Applies a change to one connector, in the runtime that has it or that it needs.
    pub(super) async fn change(&self, route: ConnectorRoute) -> Result<Response<Bytes>> {
        let name = self.call.path[1].as_str();
        let _name_lock = self.java.turn(name).await;

        // Route these to the leader, or another worker could start tasks in the middle of a move.
        if matches!(
            route,
            ConnectorRoute::PutConfig | ConnectorRoute::Resume | ConnectorRoute::Pause
        ) {
            self.herder.require_leader().await?;
        }

        if let Some(native) = self.native_connector(name).await? {
            if let Some(config) = self.requested_config(route, &native.config)?
                && self.needs_java(&config).await?
            {
                let command = format!("ottla connect move {} --java", shell_word(name));
                return Err(RestError::bad_request(format!(
                    "This config needs Java's worker, but {name} runs natively. First run: \
                     {command}"
                )));
            }
            return self.native().one(route).await;
        }

        if let Some(connector) = self.java.find(name).await? {
            // A move holds the connector's lock on the leader.
            self.herder.require_leader().await?;
            return self.change_in_java(route, name, &connector).await;
        }

        if route == ConnectorRoute::PutConfig
            && let Some(config) = self.requested_config(route, &Properties::new())?
            && let Some(created) = self
                .create_in_java_if_needed(&NewConnector {
                    name: name.to_owned(),
                    config,
                    initial_state: None,
                })
                .await?
        {
            return Ok(created);
        }

        self.native().one(route).await
    }

    /// Returns the new config, if this request creates or updates one.
    fn requested_config(
        &self,
        route: ConnectorRoute,
        before: &Properties,
    ) -> Result<Option<Properties>> {
        let config = match route {
            ConnectorRoute::PutConfig => bodies::parse_config(self.call.body()?),
            ConnectorRoute::PatchConfig => bodies::parse_patch(self.call.body()?).map(|patch| {
                let mut config = before.clone();
                config.retain(|key, _| !patch.contains_key(key));
                config.extend(
                    patch
                        .into_iter()
                        .filter_map(|(key, value)| Some((key, value?))),
                );
                config
            }),
            _ => return Ok(None),
        };
        config
            .and_then(|config| bodies::with_name_key(&self.call.path[1], config))
            .map(Some)
            .map_err(RestError::bad_request)
    }

    async fn change_in_java(
        &self,
        route: ConnectorRoute,
        name: &str,
        connector: &JavaConnector,
    ) -> Result<Response<Bytes>> {
        self.keep_out_of_log(&connector.config).await?;
        let mut target = self.path();
        let mut body = Value::Null;
        match route {
            ConnectorRoute::PutConfig | ConnectorRoute::PatchConfig => {
                return self.reconfigure(route, name, &connector.config).await;
            }
            ConnectorRoute::ClearLedger | ConnectorRoute::RequestSnapshots => {
                return Err(RestError::bad_request(format!(
                    "{name} runs in Java, which keeps no ledger and does not support snapshot \
                     requests"
                )));
            }
            // Java would ignore the body and reset all offsets, so reject it natively.
            ConnectorRoute::ResetOffsets if !bodies::is_blank(self.call.request.body()) => {
                return self.native().one(route).await;
            }
            ConnectorRoute::AlterOffsets => {
                body = offsets_body(
                    bodies::parse_offsets(self.call.body()?).map_err(RestError::bad_request)?,
                )
            }
            ConnectorRoute::Restart => {
                let include_tasks = self.call.flag("includeTasks")?;
                let only_failed = self.call.flag("onlyFailed")?;
                target += &format!(
                    "?includeTasks={}&onlyFailed={}",
                    include_tasks == Some(true),
                    only_failed == Some(true)
                );
            }
            _ => {}
        }

        let (status, mut answer) = self
            .java
            .send(self.call.request.method(), &target, &body)
            .await?;
        if route == ConnectorRoute::Delete && status.is_success() {
            self.java.remember(name, None);
        }

        self.sanitize(&connector.config, &mut answer).await?;
        Ok(response(status, &answer))
    }

    /// Updates a Java connector's config. Masked secrets in the request keep their stored values.
    async fn reconfigure(
        &self,
        route: ConnectorRoute,
        name: &str,
        stored: &Properties,
    ) -> Result<Response<Bytes>> {
        // Wait for a starting worker, so that its password keys can be fetched.
        self.java.send(&Method::GET, "/", &Value::Null).await?;
        let secrets = self.secrets(stored).await;
        let mut config = self
            .requested_config(route, &secrets.hide(stored))?
            .unwrap_or_default();
        secrets.restore(&mut config, stored);
        reject_masked_values(&config)?;
        self.reject_ignored_keys(&config, stored).await?;
        self.store(
            name,
            &config,
            Method::PUT,
            &connector_path(name, "/config"),
            &json!(config),
        )
        .await
    }

    /// Validates the request's config in Java. Returns `None` if it should be validated natively.
    pub(super) async fn validate(&self) -> Result<Option<Response<Bytes>>> {
        let mut config = bodies::parse_config(self.call.body()?).map_err(RestError::bad_request)?;
        let name = config.get("name").cloned().unwrap_or_default();
        let stored = match self.java.known(&name) {
            Some(stored) if self.native_connector(&name).await?.is_none() => Some(stored.config),
            _ => None,
        };
        if stored.is_none() && !self.needs_java(&config).await? {
            return Ok(None);
        }

        self.require_java_host()?;
        if let Some(stored) = &stored {
            // Wait for a starting worker, so that its password keys can be fetched.
            self.java.send(&Method::GET, "/", &Value::Null).await?;
            self.secrets(stored).await.restore(&mut config, stored);
        }

        reject_masked_values(&config)?;
        self.keep_out_of_log(&config).await?;
        let (status, mut infos) = self
            .java
            .send(&Method::PUT, &self.path(), &json!(config))
            .await?;
        self.sanitize_validation(&config, &mut infos).await?;
        Ok(Some(response(status, &infos)))
    }
}

pub(super) fn offsets_body(changes: OffsetChanges) -> Value {
    json!({
        "offsets": changes
            .into_iter()
            .map(|(partition, offset)| json!({"partition": partition, "offset": offset}))
            .collect::<Value>(),
    })
}

/// Rejects masked values, which Java would use as the actual password.
fn reject_masked_values(config: &Properties) -> Result<()> {
    let Some((key, _)) = config.iter().find(|(_, value)| value.contains(HIDDEN)) else {
        return Ok(());
    };
    Err(RestError::bad_request(format!(
        "{key} has the text {HIDDEN} in place of its value. Write the value, or a reference to it: \
         a stored secret is kept only while the address and the TLS stay the same."
    )))
}
