//! Implements the controller's config schema, with this node's properties as defaults.
//!
//! Sources: `KafkaConfigSchema`, `ControllerConfigurationValidator`.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_controller::config_source::{
    DEFAULT, DYNAMIC_BROKER, DYNAMIC_DEFAULT_BROKER, DYNAMIC_TOPIC, STATIC_BROKER,
};
use ottla_log::metadata::config::{
    self, ConfigDef, ConfigError, ConfigType, Definition, rules, synonyms,
};
use ottla_log::metadata::image::{ConfigResource, ConfigResourceType};
use ottla_log::metadata::schema::{ConfigSchema, EffectiveConfig, InvalidConfig};
use ottla_log::settings;
use ottla_wire::common::topic_name;
use ottla_wire::protocol::error_code::ErrorCode;

use super::{DynamicConfig, Properties};

/// The definitions of all configs, with the values of one node.
pub struct NodeConfigSchema {
    /// Topic and group configs are validated against the current config. Inherited values use only
    /// the static properties, because the controller supplies the dynamic broker configs.
    config: Arc<DynamicConfig>,
}

impl NodeConfigSchema {
    /// Returns the schema for a controller on the node that has these configs.
    pub fn new(config: Arc<DynamicConfig>) -> NodeConfigSchema {
        NodeConfigSchema { config }
    }

    /// Returns the value of a topic config and where it comes from.
    fn resolve(
        &self,
        definition: &'static Definition,
        topic: &Properties,
        broker: &Properties,
        cluster: &Properties,
    ) -> (Option<String>, i8) {
        if let Some(value) = topic.get(definition.name) {
            return (Some(value.clone()), DYNAMIC_TOPIC);
        }

        let synonyms = synonyms::of_topic_config(definition.name);
        let layers = [
            (broker, DYNAMIC_BROKER),
            (cluster, DYNAMIC_DEFAULT_BROKER),
            (self.config.static_config().originals(), STATIC_BROKER),
        ];

        for (layer, source) in layers {
            // Differs: Kafka's controller also counts a stored `log.retention.hours`, which brokers
            // ignore.
            for &(name, unit_ms) in &synonyms {
                if let Some(value) = layer.get(name)
                    && (source == STATIC_BROKER || !settings::needs_restart(name))
                {
                    return (Some(to_millis_string(value, unit_ms)), source);
                }
            }
        }

        (definition.default_text().map(str::to_owned), DEFAULT)
    }
}

/// Converts hours or minutes to milliseconds. A non-numeric (invalid) value is unchanged.
fn to_millis_string(text: &str, unit_ms: i64) -> String {
    match text.trim().parse::<i64>() {
        Ok(count) if unit_ms != 1 => count.saturating_mul(unit_ms).to_string(),
        _ => text.to_owned(),
    }
}

fn definitions(type_: ConfigResourceType) -> Option<&'static ConfigDef> {
    match type_ {
        ConfigResourceType::Topic => Some(config::topic()),
        ConfigResourceType::Broker => Some(config::broker()),
        ConfigResourceType::Group => Some(config::group()),
        ConfigResourceType::ClientMetrics => Some(config::client_metrics()),
        ConfigResourceType::BrokerLogger => None,
    }
}

impl ConfigSchema for NodeConfigSchema {
    fn is_list(&self, type_: ConfigResourceType, name: &str) -> bool {
        definitions(type_)
            .and_then(|definitions| definitions.get(name))
            .is_some_and(|definition| definition.config_type == ConfigType::List)
    }

    fn default_value(&self, type_: ConfigResourceType, name: &str) -> Option<String> {
        definitions(type_)?
            .get(name)?
            .default_text()
            .map(str::to_owned)
    }

    fn validate(
        &self,
        resource: &ConfigResource,
        configs: &BTreeMap<String, Option<String>>,
        existing: &Properties,
    ) -> Result<(), InvalidConfig> {
        validate_name(resource)?;

        let current = self.config.current();
        let checked = match resource.type_ {
            ConfigResourceType::Topic => rules::validate_topic(
                existing,
                &reject_nulls(configs, "topic")?,
                &current.topic_defaults(),
                current.is_remote_storage_enabled(),
            )
            .map(drop),
            ConfigResourceType::ClientMetrics => {
                let configs = reject_nulls(configs, "client metrics")?;
                rules::validate_client_metrics(&resource.name, &configs)
            }
            ConfigResourceType::Group => {
                rules::validate_group(&reject_nulls(configs, "group")?, current.values())
            }
            ConfigResourceType::Broker | ConfigResourceType::BrokerLogger => Ok(()),
        };

        checked.map_err(InvalidConfig::from)
    }

    fn effective_topic_value(
        &self,
        name: &str,
        topic: &Properties,
        broker: &Properties,
        cluster: &Properties,
    ) -> Option<String> {
        self.resolve(config::topic().get(name)?, topic, broker, cluster)
            .0
    }

    fn effective_topic_configs(
        &self,
        topic: &Properties,
        broker: &Properties,
        cluster: &Properties,
    ) -> Vec<EffectiveConfig> {
        let mut configs: Vec<EffectiveConfig> = config::topic()
            .iter()
            .filter(|definition| !definition.internal || topic.contains_key(definition.name))
            .map(|definition| {
                let (value, source) = self.resolve(definition, topic, broker, cluster);
                EffectiveConfig {
                    name: definition.name.to_owned(),
                    value,
                    read_only: false,
                    source,
                    is_sensitive: definition.is_sensitive(),
                }
            })
            .collect();
        configs.sort_by(|a, b| a.name.cmp(&b.name));
        configs
    }

    fn default_replication_factor(&self) -> i16 {
        i16::try_from(self.config.static_config().default_replication_factor).unwrap_or(i16::MAX)
    }

    fn default_num_partitions(&self) -> i32 {
        self.config.static_config().num_partitions
    }

    fn static_min_insync_replicas(&self) -> i32 {
        self.config.static_config().min_insync_replicas
    }
}

fn reject_nulls(
    configs: &BTreeMap<String, Option<String>>,
    kind: &str,
) -> Result<Properties, ConfigError> {
    let nulls: Vec<&str> = configs
        .iter()
        .filter(|(_, value)| value.is_none())
        .map(|(name, _)| name.as_str())
        .collect();
    if !nulls.is_empty() {
        return Err(ConfigError::InvalidConfiguration(format!(
            "Null value not supported for {kind} configs: {}",
            nulls.join(",")
        )));
    }

    Ok(configs
        .iter()
        .filter_map(|(name, value)| Some((name.clone(), value.clone()?)))
        .collect::<BTreeMap<_, _>>())
}

fn validate_name(resource: &ConfigResource) -> Result<(), InvalidConfig> {
    let invalid_request = |message: &str| {
        Err(InvalidConfig {
            code: ErrorCode::InvalidRequest,
            message: message.to_owned(),
        })
    };

    match resource.type_ {
        ConfigResourceType::Topic if resource.name.is_empty() => {
            invalid_request("Default topic resources are not allowed.")
        }
        ConfigResourceType::Topic => {
            topic_name::validate(&resource.name).map_err(|message| InvalidConfig {
                code: ErrorCode::InvalidTopicException,
                message,
            })
        }
        ConfigResourceType::Broker if resource.name.is_empty() => Ok(()),
        ConfigResourceType::Broker => match resource.name.parse::<i32>() {
            Err(_) => invalid_request("Unable to parse broker name as a base 10 number."),
            Ok(id) if id < 0 => invalid_request("Invalid negative broker ID."),
            Ok(_) => Ok(()),
        },
        ConfigResourceType::Group if resource.name.is_empty() => {
            invalid_request("Default group resources are not allowed.")
        }
        ConfigResourceType::Group | ConfigResourceType::ClientMetrics => Ok(()),
        ConfigResourceType::BrokerLogger => invalid_request("Unknown resource type BROKER_LOGGER"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::BrokerConfig;
    use super::*;

    fn properties(pairs: &[(&str, &str)]) -> Properties {
        pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect()
    }

    fn schema(pairs: &[(&str, &str)]) -> NodeConfigSchema {
        let config = BrokerConfig::from_properties(&properties(pairs)).expect("valid");
        NodeConfigSchema::new(Arc::new(DynamicConfig::new(Arc::new(config))))
    }

    fn validation_error(
        resource: (ConfigResourceType, &str),
        configs: &[(&str, Option<&str>)],
    ) -> (ErrorCode, String) {
        let resource = ConfigResource {
            type_: resource.0,
            name: resource.1.to_owned(),
        };
        let configs = configs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), value.map(str::to_owned)))
            .collect();
        let refused = schema(&[])
            .validate(&resource, &configs, &Properties::new())
            .expect_err("refused");
        (refused.code, refused.message)
    }

    #[test]
    fn the_nearest_layer_gives_the_value_of_a_topic_config() {
        let schema = schema(&[("log.retention.hours", "2"), ("log.retention.minutes", "5")]);
        let none = Properties::new();

        let value = |topic: &Properties, broker: &Properties, cluster: &Properties| {
            schema.resolve(
                config::topic().get("retention.ms").expect("defined"),
                topic,
                broker,
                cluster,
            )
        };
        assert_eq!(
            value(&none, &none, &none),
            (Some("300000".to_owned()), STATIC_BROKER)
        );

        let cluster = properties(&[("log.retention.ms", "3")]);
        assert_eq!(
            value(&none, &none, &cluster),
            (Some("3".to_owned()), DYNAMIC_DEFAULT_BROKER)
        );

        let ignored = properties(&[
            ("log.retention.hours", "-1"),
            ("log.retention.minutes", "-1"),
        ]);
        assert_eq!(
            value(&none, &ignored, &ignored),
            (Some("300000".to_owned()), STATIC_BROKER)
        );

        let broker = properties(&[("log.retention.ms", "3600000")]);
        assert_eq!(
            value(&none, &broker, &cluster),
            (Some("3600000".to_owned()), DYNAMIC_BROKER)
        );

        let topic = properties(&[("retention.ms", "1")]);
        assert_eq!(
            value(&topic, &broker, &cluster),
            (Some("1".to_owned()), DYNAMIC_TOPIC)
        );
        assert_eq!(
            schema.effective_topic_value("segment.ms", &none, &none, &none),
            Some("604800000".to_owned())
        );
    }

    #[test]
    fn refusals_have_kafkas_code_and_text() {
        use ConfigResourceType::{Broker, Group, Topic};

        assert_eq!(
            validation_error((Topic, "t"), &[("nope", Some("1"))]),
            (
                ErrorCode::InvalidConfig,
                "Unknown topic config name: nope".to_owned()
            )
        );
        assert_eq!(
            validation_error((Topic, "t"), &[("retention.ms", Some("x"))]),
            (
                ErrorCode::InvalidConfig,
                "Invalid value x for configuration retention.ms: Not a number of type LONG"
                    .to_owned()
            )
        );
        assert_eq!(
            validation_error((Topic, "t"), &[("retention.ms", None)]),
            (
                ErrorCode::InvalidConfig,
                "Null value not supported for topic configs: retention.ms".to_owned()
            )
        );

        assert_eq!(
            validation_error((Topic, ""), &[]),
            (
                ErrorCode::InvalidRequest,
                "Default topic resources are not allowed.".to_owned()
            )
        );
        assert_eq!(
            validation_error((Broker, "x"), &[]).0,
            ErrorCode::InvalidRequest
        );
        assert_eq!(
            validation_error((Group, ""), &[]).1,
            "Default group resources are not allowed."
        );
    }

    #[test]
    fn list_configs_are_recognized() {
        let schema = schema(&[]);
        assert!(schema.is_list(ConfigResourceType::Topic, "cleanup.policy"));
        assert!(!schema.is_list(ConfigResourceType::Topic, "retention.ms"));
        assert_eq!(
            schema
                .default_value(ConfigResourceType::Topic, "cleanup.policy")
                .as_deref(),
            Some("delete")
        );
    }
}
