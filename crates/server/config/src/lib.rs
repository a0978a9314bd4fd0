//! The definitions of Kafka 4.3's configs: names, types, defaults, validators, update modes and
//! synonyms of broker, topic, group and client metrics configs. Each kind has one table.
//! `broker.rs` has every broker setting, including ottla's own.
//!
//! Invariant: this crate only defines configs. The control plane decides which value is in force
//! on a node.
//! Invariant: the texts of [`ConfigError`] are Kafka's own, because clients and tools print them
//! unchanged.
//!
//! Sources: `ConfigDef`, `AbstractKafkaConfig`, `LogConfig`, `GroupConfig`, `ClientMetricsConfigs`,
//! `DynamicBrokerConfig`.

mod broker;
mod client_metrics;
pub mod documentation;
mod effect;
pub mod formatting;
mod group;
pub mod rules;
mod setting;
pub mod settings;
pub mod synonyms;
mod topic;
pub mod unapplied;
mod validator;
mod value;
pub mod variables;

use std::collections::{BTreeMap, HashMap};
use std::sync::LazyLock;

use ottla_wire::common::{java_hash, suggest};

use self::setting::{Parsing, Setting};
pub use ottla_wire::protocol::config_type::ConfigType;

pub use effect::Effect;
pub use validator::Validator;
pub use value::{ConfigValue, double_text};

/// How much a config matters to the node's operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Importance {
    High,
    Medium,
    Low,
}

/// Whether and how a broker config can be changed while the node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateMode {
    /// Changing the config requires a restart.
    ReadOnly,
    /// Can be updated dynamically for each broker.
    PerBroker,
    /// Can be updated dynamically for each broker or as a cluster-wide default.
    ClusterWide,
}

/// The value of a config that is not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefaultValue {
    /// There is no default; the config must be set.
    Required,
    /// Java's null: unset.
    Null,
    /// The default as a string, parsed according to the config's type.
    Text(&'static str),
}

/// The definition of one config.
#[derive(Clone, Copy, Debug)]
pub struct Definition {
    pub name: &'static str,
    pub config_type: ConfigType,
    pub default: DefaultValue,
    pub validator: Validator,
    pub importance: Importance,
    /// Internal configs can be set, but are described only if they are set.
    pub internal: bool,
    /// Only for broker configs. Topic, group and client metrics configs can always be changed.
    pub update_mode: UpdateMode,
    /// The broker config that supplies the default of this topic or group config.
    pub synonym: Option<&'static str>,
    /// Whether ottla applies, ignores or rejects the config.
    pub effect: Effect,
}

impl Definition {
    /// Returns whether the value is secret and must never be shown to a client.
    pub fn is_sensitive(&self) -> bool {
        self.config_type == ConfigType::Password
    }

    /// Parses and validates a config value.
    pub fn parse(&self, text: &str) -> Result<ConfigValue, ConfigError> {
        let mut value = ConfigValue::parse(self.name, self.config_type, text)?;
        if self.validator.wants_distinct_values() {
            value.remove_duplicates();
        }

        self.validator.ensure_valid(self.name, &value)?;
        Ok(value)
    }

    /// Returns the default value, or an error for a required config.
    pub fn default_value(&self) -> Result<ConfigValue, ConfigError> {
        match self.default {
            DefaultValue::Required => Err(ConfigError::Config(format!(
                "Missing required configuration \"{}\" which has no default value.",
                self.name
            ))),
            DefaultValue::Null => Ok(ConfigValue::Null),
            DefaultValue::Text(text) => self.parse(text),
        }
    }

    /// Returns the default as it is written in the table, if there is one.
    pub fn default_text(&self) -> Option<&'static str> {
        match self.default {
            DefaultValue::Text(text) => Some(text),
            DefaultValue::Required | DefaultValue::Null => None,
        }
    }
}

/// A config validation error with Kafka's message. The variants are Kafka's exception classes,
/// because the error code that a client gets depends on the class and on where it was thrown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// `ConfigException`: a value of the wrong type or out of bounds.
    #[error("{0}")]
    Config(String),
    /// `InvalidConfigurationException`: error code INVALID_CONFIG.
    #[error("{0}")]
    InvalidConfiguration(String),
    /// `InvalidRequestException`: error code INVALID_REQUEST.
    #[error("{0}")]
    InvalidRequest(String),
    /// `InvalidTopicException`: error code INVALID_TOPIC_EXCEPTION.
    #[error("{0}")]
    InvalidTopic(String),
    /// Scala's failed `require`: settings that contradict each other. Kafka's text for clients
    /// begins with "requirement failed: ".
    #[error("{0}")]
    Requirement(String),
}

impl ConfigError {
    /// Returns the error for an invalid value. `value` is printed as in Java.
    pub fn invalid_value(name: &str, value: impl std::fmt::Display, reason: &str) -> ConfigError {
        ConfigError::Config(format!(
            "Invalid value {value} for configuration {name}: {reason}"
        ))
    }
}

/// The configs of one kind of resource.
pub struct ConfigDef {
    definitions: Vec<&'static Definition>,
    by_name: HashMap<&'static str, &'static Definition>,
    /// The configs that are not internal, in the iteration order of a Java hash map.
    described: Vec<&'static Definition>,
}

/// Parsed values by name, one for every defined config.
pub type ConfigValues = HashMap<&'static str, ConfigValue>;

impl ConfigDef {
    fn new(table: impl IntoIterator<Item = &'static Setting>) -> ConfigDef {
        let definitions: Vec<_> = table
            .into_iter()
            .filter(|setting| setting.parsing == Parsing::ConfigDef)
            .map(|setting| &setting.definition)
            .collect();
        let by_name = definitions
            .iter()
            .map(|definition| (definition.name, *definition))
            .collect();

        // Exclude internal configs as Kafka does, since map capacity affects iteration order.
        let public: Vec<&'static Definition> = definitions
            .iter()
            .copied()
            .filter(|definition| !definition.internal)
            .collect();
        let order = java_hash::map_order(public.iter().map(|definition| definition.name), 16);
        let described = order.into_iter().map(|index| public[index]).collect();

        ConfigDef {
            definitions,
            by_name,
            described,
        }
    }

    /// Returns the definition of a config, or None if there is no such config.
    pub fn get(&self, name: &str) -> Option<&'static Definition> {
        self.by_name.get(name).copied()
    }

    /// Returns all definitions in Kafka's order.
    pub fn iter(&self) -> impl Iterator<Item = &'static Definition> + '_ {
        self.definitions.iter().copied()
    }

    /// Returns the non-internal definitions, in the order of Kafka's DescribeConfigs response.
    pub fn described(&self) -> impl Iterator<Item = &'static Definition> + '_ {
        self.described.iter().copied()
    }

    /// Parses and validates every defined config, with the default for each one missing in `texts`.
    /// Ignores unknown names.
    pub fn parse(&self, texts: &BTreeMap<String, String>) -> Result<ConfigValues, ConfigError> {
        let value_of = |definition: &'static Definition| match texts.get(definition.name) {
            Some(text) => definition.parse(text),
            None => definition.default_value(),
        };
        self.iter()
            .map(|definition| Ok((definition.name, value_of(definition)?)))
            .collect()
    }
}

/// Returns the configs of a node (`server.properties`).
pub fn broker() -> &'static ConfigDef {
    static DEF: LazyLock<ConfigDef> = LazyLock::new(|| ConfigDef::new(broker::BROKER_SETTINGS));
    &DEF
}

/// Returns the configs of a topic.
pub fn topic() -> &'static ConfigDef {
    static DEF: LazyLock<ConfigDef> = LazyLock::new(|| ConfigDef::new(topic::TOPIC_CONFIGS));
    &DEF
}

/// Returns the configs of a group.
pub fn group() -> &'static ConfigDef {
    static DEF: LazyLock<ConfigDef> = LazyLock::new(|| ConfigDef::new(group::GROUP_CONFIGS));
    &DEF
}

/// Returns the configs of a client metrics subscription.
pub fn client_metrics() -> &'static ConfigDef {
    static DEF: LazyLock<ConfigDef> =
        LazyLock::new(|| ConfigDef::new(client_metrics::CLIENT_METRICS));
    &DEF
}

/// Returns the dynamically updatable broker configs, including the replication quotas.
pub fn dynamic_broker() -> &'static ConfigDef {
    static DEF: LazyLock<ConfigDef> = LazyLock::new(|| {
        let dynamic = broker::BROKER_SETTINGS
            .iter()
            .filter(|setting| setting.is_dynamic());
        ConfigDef::new(broker::REPLICATION_QUOTAS.iter().chain(dynamic))
    });
    &DEF
}

/// Returns the config of `known` that the user probably meant by `name`: its counterpart for
/// another kind of resource, or one with a similar name.
pub fn suggestion(name: &str, known: &ConfigDef) -> Option<&'static str> {
    let of_topic = known
        .iter()
        .find(|definition| definition.synonym == Some(name))
        .map(|definition| definition.name);
    let of_broker = topic()
        .get(name)
        .and_then(|definition| definition.synonym)
        .filter(|synonym| known.get(synonym).is_some());
    let names = known
        .iter()
        .filter(|definition| !definition.internal)
        .map(|definition| definition.name);
    of_topic
        .or(of_broker)
        .or_else(|| suggest::closest(name, names))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_is_valid() {
        for def in [
            broker(),
            topic(),
            group(),
            client_metrics(),
            dynamic_broker(),
        ] {
            for definition in def
                .iter()
                .filter(|definition| definition.default != DefaultValue::Required)
            {
                definition
                    .default_value()
                    .unwrap_or_else(|error| panic!("{}: {error}", definition.name));
            }
        }
    }

    #[test]
    fn no_config_is_defined_twice() {
        for def in [
            broker(),
            topic(),
            group(),
            client_metrics(),
            dynamic_broker(),
        ] {
            assert_eq!(def.definitions.len(), def.by_name.len());
        }
    }

    #[test]
    fn every_synonym_is_a_broker_config_of_the_same_type() {
        for definition in topic().iter().chain(group().iter()) {
            if let Some(synonym) = definition.synonym {
                let broker = broker().get(synonym).unwrap_or_else(|| panic!("{synonym}"));
                // As in Kafka, a group chooses one assignor from the broker's list.
                let expected = if definition.name == "streams.assignor.name" {
                    ConfigType::List
                } else {
                    definition.config_type
                };
                assert_eq!(broker.config_type, expected, "{synonym}");
            }
        }
    }

    #[test]
    fn a_missing_required_config_is_named() {
        let error = broker()
            .parse(&BTreeMap::new())
            .expect_err("process.roles has no default");
        assert_eq!(
            error.to_string(),
            "Missing required configuration \"process.roles\" which has no default value."
        );
    }

    #[test]
    fn the_order_of_a_response_is_that_of_javas_hash_map() {
        // Each line has a kind of resource and a config's name, in the order in which Kafka 4.4
        // lists them.
        let recorded = include_str!("../../../../tests/golden/configs/order.txt");
        let kinds = [
            ("broker", broker()),
            ("topic", topic()),
            ("group", group()),
            ("client-metrics", client_metrics()),
        ];
        let ours = kinds.iter().flat_map(|(kind, def)| {
            def.described()
                .map(move |definition| format!("{kind} {}", definition.name))
        });
        assert_eq!(
            ours.collect::<Vec<_>>(),
            recorded.lines().collect::<Vec<_>>()
        );
    }
}
