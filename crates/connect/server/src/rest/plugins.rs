//! Handlers for the `/connector-plugins` endpoints.
//!
//! Source: `ConnectorPluginsResource`.

use bytes::Bytes;
use hyper::Response;
use ottla_connect_api::PluginSpec;
use ottla_connect_core::config::{self, WorkerConfig};
use ottla_connect_core::plugins::{PLUGIN_VERSION, PluginType, Plugins};
use ottla_connect_rest::bodies;
use serde_json::json;

use super::call::Call;
use super::error::{RestError, Result, ok};
use crate::herder::{Health, Herder};

pub(super) fn list(plugins: &Plugins, call: &Call<'_>) -> Result<Response<Bytes>> {
    let has_all = call.flag("connectorsOnly")? == Some(false);
    let listed = plugins
        .iter()
        .filter(|plugin| has_all || PluginType::from_spec(plugin).is_connector());
    let info = |plugin: &PluginSpec| {
        json!({
            "class": plugin.class,
            "type": PluginType::from_spec(plugin).name(),
            "version": PLUGIN_VERSION,
        })
    };
    Ok(ok(&listed.map(info).collect()))
}

pub(super) fn describe(plugins: &Plugins, call: &Call<'_>) -> Result<Response<Bytes>> {
    let name = &call.path[1];
    let plugin = plugins
        .any(name)
        .ok_or_else(|| RestError::not_found(format!("Unknown plugin {name}.")))?;
    match call
        .parameter("version")
        .map(|version| version.trim_matches(['[', ']']))
    {
        None | Some("latest" | PLUGIN_VERSION) => Ok(ok(&config::describe(plugin))),
        Some(version) => Err(RestError::bad_request(format!(
            "{name} has only the version {PLUGIN_VERSION}, not {version}"
        ))),
    }
}

pub(super) async fn validate(
    worker: &WorkerConfig,
    plugins: &Plugins,
    herder: &Herder,
    call: &Call<'_>,
) -> Result<Response<Bytes>> {
    let name = call.path[1].as_str();
    let mut config = bodies::parse_config(call.body()?).map_err(RestError::bad_request)?;
    if let Some(class) = config.get("connector.class") {
        let short = |name: &str| {
            name.strip_suffix("Connector")
                .filter(|short| !short.is_empty())
                .unwrap_or(name)
                .to_owned()
        };
        let class_of = |name: &str| plugins.connector(name).ok().map(|plugin| plugin.class);

        // The path may abbreviate the class, or be another name of the same plugin.
        if !short(class).ends_with(&short(name))
            && (class_of(class).is_none() || class_of(class) != class_of(name))
        {
            return Err(RestError::bad_request(format!(
                "Included connector type {class} does not match request type {name}"
            )));
        }
    }

    // Restore masked secrets, because UIs validate a fetched config before saving it.
    if let Some(connector) = config
        .get("name")
        .filter(|_| herder.health() == Health::Healthy)
        .cloned()
        && let Ok(stored) = herder.connector_info(&connector).await
    {
        config::restore_secrets(plugins, &mut config, &stored.config);
    }

    let mut infos = config::validate(worker, plugins, &config)
        .await
        .map_err(|error| RestError::bad_request(error.to_string()))?;
    if worker.like_kafka() {
        infos.drop_warnings();
    }

    Ok(ok(&infos.to_json()))
}
