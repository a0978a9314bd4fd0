//! Reads a node's dynamic configs from the metadata, and applies as many of them as are valid.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_log::metadata::config::ConfigError;
use ottla_log::metadata::image::{ConfigResource, MetadataImage};
use ottla_log::unapplied::{DROPPED_CONFIGS_WARNING, PROVIDERS, is_provider_reference};

use super::DynamicConfig;
use crate::config::{BrokerConfig, Properties, fallbacks};

/// Configs with these prefixes change atomically, so that no listener is half secured.
const LISTENER_PREFIXES: [&str; 5] = [
    "listener",
    "advertised.listeners",
    "ssl.",
    "sasl.",
    "principal.",
];

const TIMESTAMP_TYPE: &str = "log.message.timestamp.type";
const TIMESTAMP_TYPE_WARNING: &str =
    "; topics without a message.timestamp.type of their own refuse records until it is set again";

/// A config's raw value and its value with provider references resolved.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ConfigEntry {
    text: String,
    value: String,
}

impl ConfigEntry {
    fn literal(text: &str) -> ConfigEntry {
        ConfigEntry {
            text: text.to_owned(),
            value: text.to_owned(),
        }
    }
}

/// The dynamic configs: [cluster-wide, per-broker].
pub(super) type ConfigLayers = [BTreeMap<String, ConfigEntry>; 2];

/// The stored configs that are individually valid, and the errors to log.
#[derive(Debug, Default, PartialEq)]
pub(super) struct ParsedLayers {
    pub(super) layers: ConfigLayers,
    pub(super) errors: BTreeSet<String>,
    pub(super) lacks_timestamp_type: bool,
}

impl DynamicConfig {
    /// Parses this node's dynamic configs from `image`. Entries in `applied` are re-resolved only
    /// if `refresh` is set, and keep their old value if a referenced file is missing.
    pub(super) fn read(
        &self,
        image: &MetadataImage,
        applied: &ConfigLayers,
        refresh: bool,
    ) -> ParsedLayers {
        let mut parsed = ParsedLayers::default();

        for (resource, per_broker, scope) in [
            (ConfigResource::broker_default(), false, "all brokers"),
            (
                ConfigResource::broker(self.static_config.node_id),
                true,
                "this broker",
            ),
        ] {
            let Some(stored) = image.configs.resource(&resource) else {
                continue;
            };

            let layer = usize::from(per_broker);
            for (name, text) in stored.iter() {
                let known = applied[layer].get(name).filter(|entry| entry.text == *text);
                let value = match known {
                    Some(entry) if !refresh => Ok(entry.value.clone()),
                    _ => self.resolve_stored(name, text, stored, per_broker),
                };
                let decides_timestamps =
                    name == TIMESTAMP_TYPE && (value.is_ok() || is_provider_reference(text));

                if value.is_err() && is_provider_reference(text) && self.static_config.is_broker() {
                    parsed.errors.insert(format!(
                        "Apache Kafka's brokers may fail on {name} of {scope} too, \
                         {DROPPED_CONFIGS_WARNING}; mend or delete it before one of them runs"
                    ));
                }

                let entry = match value {
                    Ok(value) => Some(ConfigEntry {
                        text: text.clone(),
                        value,
                    }),
                    Err(error) if known.is_some() => {
                        parsed.errors.insert(format!(
                            "a dynamic broker config keeps its last value: {name} of {scope}: \
                             {error}"
                        ));
                        known.cloned()
                    }
                    Err(error) => {
                        let fallback = fallbacks::broker_config_fallback(name);
                        let remark = if decides_timestamps {
                            TIMESTAMP_TYPE_WARNING.to_owned()
                        } else {
                            fallbacks::warning_suffix(fallback)
                        };
                        parsed.errors.insert(format!(
                            "a dynamic broker config is ignored: {name} of {scope}: {error}{remark}"
                        ));
                        fallback.map(ConfigEntry::literal)
                    }
                };

                if decides_timestamps {
                    parsed.lacks_timestamp_type = entry.is_none();
                }
                if let Some(entry) = entry {
                    parsed.layers[layer].insert(name.clone(), entry);
                }
            }
        }

        parsed
    }

    /// Applies each change from `applied` to `wanted` that keeps the config valid, and reports the
    /// rest in `errors`. Both layers change together, so an overridden default is never exposed.
    pub(super) fn apply_valid_changes(
        &self,
        applied: &ConfigLayers,
        wanted: &ConfigLayers,
        errors: &mut BTreeSet<String>,
    ) -> (ConfigLayers, Arc<BrokerConfig>) {
        let mut reached = applied.clone();
        let mut config = self.current();
        let mut try_step = |names: &[&str], fallback: Option<&str>| -> Result<(), ConfigError> {
            let mut layers = reached.clone();
            for (layer, wanted) in layers.iter_mut().zip(wanted) {
                for &name in names {
                    layer.remove(name);
                    if let Some(entry) = wanted.get(name) {
                        let entry = fallback.map_or(entry.clone(), ConfigEntry::literal);
                        layer.insert(name.to_owned(), entry);
                    }
                }
            }

            config = Arc::new(self.build_config(&layers)?);
            reached = layers;
            Ok(())
        };

        // Repeat, because one change may make another valid.
        let mut steps = steps(applied, wanted);
        loop {
            let before = steps.len();
            steps.retain(|names| try_step(names, None).is_err());
            if steps.len() == before {
                break;
            }
        }

        for names in &steps {
            let Err(error) = try_step(names, None) else {
                continue;
            };

            let fallback = names
                .first()
                .and_then(|name| fallbacks::broker_config_fallback(name))
                .filter(|fallback| try_step(names, Some(fallback)).is_ok());
            errors.insert(format!(
                "a dynamic broker config could not be applied: {}: {error}{}",
                names.join(", "),
                fallbacks::warning_suffix(fallback)
            ));
        }

        (reached, config)
    }

    pub(super) fn build_config(&self, layers: &ConfigLayers) -> Result<BrokerConfig, ConfigError> {
        let values = layers
            .iter()
            .flatten()
            .filter(|(name, _)| !name.starts_with(PROVIDERS))
            .map(|(name, entry)| (name.clone(), entry.value.clone()));
        self.apply_overrides(values.collect(), &to_properties(layers).each_ref())
    }
}

/// Groups the names of the configs that differ into steps, each of which is applied as a whole.
fn steps<'a>(applied: &'a ConfigLayers, wanted: &'a ConfigLayers) -> Vec<Vec<&'a str>> {
    let names = applied.iter().chain(wanted).flat_map(BTreeMap::keys);
    let has_changed = |name: &&String| {
        let mut layers = applied.iter().zip(wanted);
        layers.any(|(old, new)| old.get(*name) != new.get(*name))
    };

    let mut steps = Vec::new();
    let mut of_listeners = Vec::new();
    for name in names
        .filter(has_changed)
        .map(String::as_str)
        .collect::<BTreeSet<_>>()
    {
        if LISTENER_PREFIXES
            .iter()
            .any(|prefix| name.starts_with(prefix))
        {
            of_listeners.push(name);
        } else {
            steps.push(vec![name]);
        }
    }

    steps.push(of_listeners);
    steps
}

pub(super) fn to_properties(layers: &ConfigLayers) -> [Properties; 2] {
    layers.each_ref().map(|layer| {
        layer
            .iter()
            .map(|(name, entry)| (name.clone(), entry.text.clone()))
            .collect::<BTreeMap<_, _>>()
    })
}
