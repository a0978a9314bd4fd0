//! Checks another cluster's configs for `ottla connect check`, offline and without a worker.

use ottla_connect_api::{Plugin, Properties};
use ottla_connect_core::config::{self, Mode, WorkerConfig};
use ottla_connect_core::plugins::Plugins;
use ottla_connect_rest::ConfigCompat;

/// Permissive worker properties, since those of the other cluster are unknown.
const WORKER_PROPERTIES: [(&str, &str); 8] = [
    ("bootstrap.servers", "localhost:9092"),
    ("key.converter", "JsonConverter"),
    ("value.converter", "JsonConverter"),
    ("group.id", "ottla"),
    ("config.storage.topic", "ottla-check-configs"),
    ("offset.storage.topic", "ottla-check-offsets"),
    ("status.storage.topic", "ottla-check-status"),
    ("exactly.once.source.support", "enabled"),
];

pub fn check_configs(
    connectors: Vec<Plugin>,
    configs: &[Properties],
) -> anyhow::Result<Vec<ConfigCompat>> {
    let properties = WORKER_PROPERTIES
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect();
    let worker = WorkerConfig::new(Mode::Distributed, properties, &|_| false, false)?;
    let plugins = Plugins::new(connectors);
    Ok(configs
        .iter()
        .map(|config| config::check_compatibility(&worker, &plugins, config))
        .collect())
}
