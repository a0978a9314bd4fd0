//! Sanitizes Java's responses: removes secrets and the stale states of a dead worker.

use ottla_connect_api::Properties;
use ottla_connect_core::config::JavaSecrets;
use ottla_connect_core::storage::properties;
use serde_json::{Value, json};

use super::hybrid::HybridRequest;
use crate::herder::HerderError;
use crate::java::JavaWorkers;
use crate::rest::error::Result;

impl HybridRequest<'_> {
    pub(super) async fn secrets(&self, config: &Properties) -> JavaSecrets<'_> {
        self.java.secrets(self.plugins, config).await
    }

    pub(super) async fn keep_out_of_log(&self, config: &Properties) -> Result<()> {
        Ok(self
            .java
            .keep_out_of_log(self.worker, self.plugins, config)
            .await
            .map_err(HerderError::from)?)
    }

    /// Redacts the secrets of `config` in those of `texts` that are strings.
    async fn redact(&self, config: &Properties, texts: Vec<&mut Value>) -> Result<()> {
        if texts.is_empty() {
            return Ok(());
        }
        let redactor = self
            .secrets(config)
            .await
            .redactor(self.worker, config)
            .await
            .map_err(HerderError::from)?;
        for text in texts {
            if let Value::String(text) = text {
                *text = redactor.redact(text);
            }
        }
        Ok(())
    }

    /// Sanitizes a response about a connector, other than its bare config or its tasks.
    pub(super) async fn sanitize(&self, config: &Properties, answer: &mut Value) -> Result<()> {
        if let Some(shown) = answer.get_mut("config") {
            self.sanitize_config(shown).await;
        }

        if answer["connector"].is_object() && !self.worker.like_kafka() {
            answer["connector"]["runtime"] = json!("java");
        }

        let mut texts = Vec::new();
        for part in status_objects(answer) {
            fix_stale_state(self.java, part);
            if self.java.is_child() && part["worker_id"].is_string() {
                // Report our worker id, because clients cannot use the child's private port.
                part["worker_id"] = json!(self.worker_id);
            }
            let fields = part.as_object_mut().into_iter().flatten();
            texts.extend(
                fields
                    .filter(|(name, _)| ["trace", "message"].contains(&name.as_str()))
                    .map(|(_, text)| text),
            );
        }

        self.redact(config, texts).await
    }

    pub(super) async fn sanitize_config(&self, shown: &mut Value) {
        if self.worker.hides_passwords() {
            let config = properties(shown).unwrap_or_default();
            *shown = json!(self.secrets(&config).await.hide(&config));
        }
    }

    /// Masks secrets in task configs, including passwords copied to a different key.
    pub(super) async fn sanitize_tasks(
        &self,
        config: &Properties,
        tasks: &mut Value,
    ) -> Result<()> {
        if !self.worker.hides_passwords() {
            return Ok(());
        }

        let secrets = self.secrets(config).await;
        let mut values = Vec::new();
        for shown in tasks
            .as_array_mut()
            .into_iter()
            .flatten()
            .filter_map(|task| task.get_mut("config"))
        {
            *shown = json!(secrets.hide(&properties(shown).unwrap_or_default()));
            values.extend(
                shown
                    .as_object_mut()
                    .into_iter()
                    .flat_map(|all| all.values_mut()),
            );
        }

        self.redact(config, values).await
    }

    /// Java's validation response includes resolved values, even from secret providers.
    pub(super) async fn sanitize_validation(
        &self,
        config: &Properties,
        infos: &mut Value,
    ) -> Result<()> {
        self.sanitize(config, infos).await?;
        let shown = self.secrets(config).await.hide(config);
        let mut errors = Vec::new();
        let keys = infos
            .get_mut("configs")
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten();

        for value in keys.filter_map(|key| key.get_mut("value")?.as_object_mut()) {
            if let Some(own) = value.get("name").and_then(|name| shown.get(name.as_str()?)) {
                value.insert("value".to_owned(), json!(own));
            }
            errors.extend(
                value
                    .get_mut("errors")
                    .and_then(Value::as_array_mut)
                    .into_iter()
                    .flatten(),
            );
        }

        self.redact(config, errors).await
    }
}

/// Returns the connector and task status objects in a response, or else the response itself.
pub(super) fn status_objects(answer: &mut Value) -> Vec<&mut Value> {
    if !answer["connector"].is_object() {
        return vec![answer];
    }
    let mut parts = Vec::new();
    for (name, field) in answer.as_object_mut().into_iter().flatten() {
        match (name.as_str(), field) {
            ("tasks", Value::Array(tasks)) => parts.extend(tasks),
            ("connector", connector) => parts.push(connector),
            _ => {}
        }
    }
    parts
}

/// The status topic keeps a killed child's last state until the next child takes the job.
pub(super) fn fix_stale_state(java: &JavaWorkers, part: &mut Value) {
    if java.is_child()
        && part["state"] == "RUNNING"
        && part["worker_id"].as_str() != java.child_id().as_deref()
    {
        part["state"] = json!("UNASSIGNED");
    }
}
