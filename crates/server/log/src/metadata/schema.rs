//! The config schema as a trait, so that the controller does not depend on the definitions.
//!
//! Source: Kafka's `KafkaConfigSchema` and `ConfigurationValidator`.

use std::collections::BTreeMap;

use ottla_wire::protocol::error_code::ErrorCode;

use super::image::{ConfigResource, ConfigResourceType};

/// The effective config of a topic, as CreateTopics returns it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EffectiveConfig {
    pub name: String,
    /// `None` for a sensitive config, or for one without a value.
    pub value: Option<String>,
    pub read_only: bool,
    /// The protocol's config source: 1 dynamic topic, 2 dynamic broker, 3 dynamic default broker, 4
    /// static broker, 5 default.
    pub source: i8,
    pub is_sensitive: bool,
}

/// A config validation error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct InvalidConfig {
    pub code: ErrorCode,
    /// The error message, identical to Kafka's.
    pub message: String,
}

/// The definitions of all configs, and this node's static configs.
pub trait ConfigSchema: Send + Sync {
    /// Returns whether the config is a list, to which values can be appended.
    fn is_list(&self, type_: ConfigResourceType, name: &str) -> bool;

    /// Returns the default of a config of `type_`. For a topic config this is the default in its
    /// definition, not the broker's.
    fn default_value(&self, type_: ConfigResourceType, name: &str) -> Option<String>;

    /// Checks whether `configs` may be set on `resource`, where `existing` is set now. Also checks
    /// the resource's name. `configs` must contain all configs that would be set, including
    /// unchanged ones. A null value is an error for some types.
    fn validate(
        &self,
        resource: &ConfigResource,
        configs: &BTreeMap<String, Option<String>>,
        existing: &BTreeMap<String, String>,
    ) -> Result<(), InvalidConfig>;

    /// Resolves a topic config from the `topic`, `broker` and `cluster` dynamic configs, then the
    /// static configs and the defaults. Returns `None` if it has no value.
    fn effective_topic_value(
        &self,
        name: &str,
        topic: &BTreeMap<String, String>,
        broker: &BTreeMap<String, String>,
        cluster: &BTreeMap<String, String>,
    ) -> Option<String>;

    /// Returns all configs of a topic, sorted by name, for the CreateTopics response.
    fn effective_topic_configs(
        &self,
        topic: &BTreeMap<String, String>,
        broker: &BTreeMap<String, String>,
        cluster: &BTreeMap<String, String>,
    ) -> Vec<EffectiveConfig>;

    /// Returns `default.replication.factor` from the static configs.
    fn default_replication_factor(&self) -> i16;

    /// Returns `num.partitions` from the static configs.
    fn default_num_partitions(&self) -> i32;

    /// Returns `min.insync.replicas` from the static configs.
    fn static_min_insync_replicas(&self) -> i32;
}
