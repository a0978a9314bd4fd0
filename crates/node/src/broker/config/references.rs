//! Resolves `${provider:…}` in the configs that are set while a node runs.
//!
//! Invariant: the right to change configs is not a right to read the node's files or variables. Only
//! the node's own providers count, with their limits, and no error repeats what they have found.
//!
//! Differs: in Kafka a request names its own providers, and any config may have a reference.

use std::collections::BTreeMap;

use super::{BrokerConfig, definition, is_secret};
use crate::common::config_providers;
use crate::metadata::config::{ConfigError, ConfigType};

type Properties = BTreeMap<String, String>;

const PROVIDERS: &str = "config.providers";

/// Returns the configs with their references resolved, and without those that name providers.
pub(super) fn resolved(configs: &Properties, node: &BrokerConfig) -> Result<Properties, ConfigError> {
    let mut resolved = Properties::new();
    for (name, text) in configs {
        if name.starts_with(PROVIDERS) {
            check_is_of_node(name, text, node)?;
        } else {
            resolved.insert(name.clone(), resolve(name, text, node)?);
        }
    }
    Ok(resolved)
}

/// Returns the references behind which certificates may be renewed, once `layers` have overridden
/// the node's properties.
pub(super) fn renewable(layers: &[&Properties], node: &BrokerConfig) -> Properties {
    let mut all = node.references.clone();
    let dynamic = layers.iter().flat_map(|layer| layer.iter()).filter(|(name, _)| !name.starts_with(PROVIDERS));
    all.extend(dynamic.map(|(name, text)| (name.clone(), text.clone())));
    config_providers::renewable(&all)
}

/// Apache Kafka needs the providers in the request, so they may be repeated there.
fn check_is_of_node(name: &str, text: &str, node: &BrokerConfig) -> Result<(), ConfigError> {
    let own = node.originals.get(name).map_or("", |own| own.trim());
    let is_own = |item: &str| item.is_empty() || own.split(',').any(|own| own.trim() == item);
    if own == text.trim() || (name == PROVIDERS && text.split(',').map(str::trim).all(is_own)) {
        return Ok(());
    }
    Err(ConfigError::Config(format!("{name} differs from the node's properties, whose providers alone count: set it there")))
}

fn resolve(name: &str, text: &str, node: &BrokerConfig) -> Result<String, ConfigError> {
    let refuse = |problem: &str| ConfigError::Config(format!("{name} {problem}"));
    let mut values = Properties::from([(name.to_owned(), text.to_owned())]);
    // Without providers, each reference is reported as unresolved.
    if config_providers::resolve(&mut values).is_ok_and(|references| references.is_empty()) {
        return Ok(text.to_owned());
    }
    let own = node.originals.iter().filter(|(key, _)| key.starts_with(PROVIDERS));
    values.extend(own.map(|(key, value)| (key.clone(), value.clone())));
    // DescribeConfigs shows every value but a secret. So other text cannot come from a file, and a
    // number only from a place that the operator has chosen.
    let shown = if is_secret(name) {
        None
    } else {
        use ConfigType::{Boolean, Double, Int, Long, Short};
        let number = definition(name).filter(|definition| matches!(definition.config_type, Boolean | Double | Int | Long | Short));
        values.insert(PROVIDERS.to_owned(), limited_providers(node));
        Some(number.ok_or_else(|| refuse("cannot have a reference, because DescribeConfigs would show its value: give the value itself"))?)
    };
    let unresolved = config_providers::resolve(&mut values).map_err(|error| ConfigError::Config(error.to_string()))?;
    let value = values.remove(name).unwrap_or_default();
    match shown {
        None if unresolved.is_empty() => Ok(value),
        None => Err(refuse("has a reference that the providers in the node's properties cannot resolve")),
        Some(definition) if definition.parse(&value).is_ok() => Ok(value),
        Some(_) => Err(refuse("needs a valid value from a provider in the node's properties that has allowed.paths or allowlist.pattern")),
    }
}

fn limited_providers(node: &BrokerConfig) -> String {
    let own = |key: &str| node.originals.get(key).map_or("", |value| value.trim());
    let is_limited = |name: &&str| {
        let is_environment = own(&format!("{PROVIDERS}.{name}.class")).ends_with("EnvVarConfigProvider");
        let limit = if is_environment { "allowlist.pattern" } else { "allowed.paths" };
        !["", ".*"].contains(&own(&format!("{PROVIDERS}.{name}.param.{limit}")))
    };
    own(PROVIDERS).split(',').map(str::trim).filter(is_limited).collect::<Vec<_>>().join(",")
}
