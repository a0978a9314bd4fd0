//! Turns the entries of a DescribeConfigs response into a map.

use std::collections::BTreeMap;

use ottla_client_core::admin::{ConfigEntry, ConfigSource};

pub type Configs = BTreeMap<String, String>;

pub fn values(entries: &[ConfigEntry]) -> Configs {
    entries
        .iter()
        .filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?)))
        .collect()
}

/// Returns the topic-level config overrides.
pub fn topic_overrides(entries: &[ConfigEntry]) -> Configs {
    let own = entries
        .iter()
        .filter(|entry| entry.source == ConfigSource::DynamicTopicConfig);
    own.filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?)))
        .collect()
}
