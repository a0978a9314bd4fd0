//! Describes and changes the configs of topics, brokers, groups and other resources.

use std::collections::BTreeMap;
use std::fmt;

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::create_topics_response::CreatableTopicConfigs;
use ottla_wire::protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_wire::protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_wire::protocol::messages::{
    AlterConfigsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
    alter_configs_request, incremental_alter_configs_request,
};

use super::{Admin, RequestTarget, Results, per_item_results};
use crate::error::ApiError;

/// A type of resource that has configs. The discriminants are the wire values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ConfigResourceType {
    Unknown = 0,
    Topic = 2,
    Broker = 4,
    BrokerLogger = 8,
    ClientMetrics = 16,
    Group = 32,
}

impl ConfigResourceType {
    pub(super) fn from_code(code: i8) -> ConfigResourceType {
        match code {
            2 => ConfigResourceType::Topic,
            4 => ConfigResourceType::Broker,
            8 => ConfigResourceType::BrokerLogger,
            16 => ConfigResourceType::ClientMetrics,
            32 => ConfigResourceType::Group,
            _ => ConfigResourceType::Unknown,
        }
    }
}

/// A resource that has configs. A broker's name is its id, and the empty name stands for the
/// defaults of all brokers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ConfigResource {
    pub type_: ConfigResourceType,
    pub name: String,
}

impl ConfigResource {
    pub fn new(type_: ConfigResourceType, name: impl Into<String>) -> ConfigResource {
        ConfigResource {
            type_,
            name: name.into(),
        }
    }

    pub fn topic(name: impl Into<String>) -> ConfigResource {
        ConfigResource::new(ConfigResourceType::Topic, name)
    }

    /// Returns the broker that must get the request, because only a broker knows its own configs.
    fn broker(&self) -> Option<i32> {
        match self.type_ {
            ConfigResourceType::Broker | ConfigResourceType::BrokerLogger => self.name.parse().ok(),
            _ => None,
        }
    }
}

/// Where a config's value comes from. The names are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigSource {
    Unknown,
    DynamicTopicConfig,
    DynamicBrokerConfig,
    DynamicDefaultBrokerConfig,
    StaticBrokerConfig,
    DefaultConfig,
    DynamicBrokerLoggerConfig,
    DynamicClientMetricsConfig,
    DynamicGroupConfig,
}

impl ConfigSource {
    fn from_code(code: i8) -> ConfigSource {
        match code {
            1 => ConfigSource::DynamicTopicConfig,
            2 => ConfigSource::DynamicBrokerConfig,
            3 => ConfigSource::DynamicDefaultBrokerConfig,
            4 => ConfigSource::StaticBrokerConfig,
            5 => ConfigSource::DefaultConfig,
            6 => ConfigSource::DynamicBrokerLoggerConfig,
            7 => ConfigSource::DynamicClientMetricsConfig,
            8 => ConfigSource::DynamicGroupConfig,
            _ => ConfigSource::Unknown,
        }
    }

    /// Returns the name that Kafka's tools print, for example `DYNAMIC_TOPIC_CONFIG`.
    pub fn name(self) -> &'static str {
        match self {
            ConfigSource::Unknown => "UNKNOWN",
            ConfigSource::DynamicTopicConfig => "DYNAMIC_TOPIC_CONFIG",
            ConfigSource::DynamicBrokerConfig => "DYNAMIC_BROKER_CONFIG",
            ConfigSource::DynamicDefaultBrokerConfig => "DYNAMIC_DEFAULT_BROKER_CONFIG",
            ConfigSource::StaticBrokerConfig => "STATIC_BROKER_CONFIG",
            ConfigSource::DefaultConfig => "DEFAULT_CONFIG",
            ConfigSource::DynamicBrokerLoggerConfig => "DYNAMIC_BROKER_LOGGER_CONFIG",
            ConfigSource::DynamicClientMetricsConfig => "DYNAMIC_CLIENT_METRICS_CONFIG",
            ConfigSource::DynamicGroupConfig => "DYNAMIC_GROUP_CONFIG",
        }
    }
}

impl fmt::Display for ConfigSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The type of a config's value. The names are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigType {
    Unknown,
    Boolean,
    String,
    Int,
    Short,
    Long,
    Double,
    List,
    Class,
    Password,
}

impl ConfigType {
    fn from_code(code: i8) -> ConfigType {
        match code {
            1 => ConfigType::Boolean,
            2 => ConfigType::String,
            3 => ConfigType::Int,
            4 => ConfigType::Short,
            5 => ConfigType::Long,
            6 => ConfigType::Double,
            7 => ConfigType::List,
            8 => ConfigType::Class,
            9 => ConfigType::Password,
            _ => ConfigType::Unknown,
        }
    }
}

/// A config's value in one source. A source with higher precedence overrides it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigSynonym {
    pub name: String,
    pub value: Option<String>,
    pub source: ConfigSource,
}

/// One config of a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    pub name: String,
    /// `None` if the config has no value or is sensitive.
    pub value: Option<String>,
    pub source: ConfigSource,
    pub is_sensitive: bool,
    pub is_read_only: bool,
    pub synonyms: Vec<ConfigSynonym>,
    pub type_: ConfigType,
    pub documentation: Option<String>,
}

impl ConfigEntry {
    pub fn is_default(&self) -> bool {
        self.source == ConfigSource::DefaultConfig
    }
}

impl From<DescribeConfigsResourceResult> for ConfigEntry {
    fn from(config: DescribeConfigsResourceResult) -> ConfigEntry {
        let synonyms = config.synonyms.into_iter().map(|synonym| ConfigSynonym {
            name: synonym.name,
            value: synonym.value,
            source: ConfigSource::from_code(synonym.source),
        });
        ConfigEntry {
            name: config.name,
            value: config.value,
            source: ConfigSource::from_code(config.config_source),
            is_sensitive: config.is_sensitive,
            is_read_only: config.read_only,
            synonyms: synonyms.collect(),
            type_: ConfigType::from_code(config.config_type),
            documentation: config.documentation,
        }
    }
}

impl From<CreatableTopicConfigs> for ConfigEntry {
    fn from(config: CreatableTopicConfigs) -> ConfigEntry {
        ConfigEntry {
            name: config.name,
            value: config.value,
            source: ConfigSource::from_code(config.config_source),
            is_sensitive: config.is_sensitive,
            is_read_only: config.read_only,
            synonyms: Vec::new(),
            type_: ConfigType::Unknown,
            documentation: None,
        }
    }
}

/// A config operation. The discriminants are the wire values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlterConfigOpType {
    Set = 0,
    Delete = 1,
    Append = 2,
    Subtract = 3,
}

/// A change to one config. `value` is `None` for a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterConfigOp {
    pub name: String,
    pub type_: AlterConfigOpType,
    pub value: Option<String>,
}

impl Admin {
    /// Returns the configs of resources: those named in `keys`, or all if that is `None`.
    pub async fn describe_configs(
        &self,
        resources: &[ConfigResource],
        keys: Option<&[String]>,
        include_synonyms: bool,
        include_documentation: bool,
    ) -> Results<ConfigResource, Vec<ConfigEntry>> {
        let call = &self.call();
        let requests = group_by_broker(resources.iter().cloned().map(|resource| (resource, ())))
            .into_iter()
            .map(|(broker, resources)| {
                let request = DescribeConfigsRequest {
                    resources: resources
                        .iter()
                        .map(|(resource, ())| DescribeConfigsResource {
                            resource_type: resource.type_ as i8,
                            resource_name: resource.name.clone(),
                            configuration_keys: keys.map(<[String]>::to_vec),
                            ..Default::default()
                        })
                        .collect(),
                    include_synonyms,
                    include_documentation,
                    ..Default::default()
                };

                let resources: Vec<ConfigResource> = resources
                    .into_iter()
                    .map(|(resource, ())| resource)
                    .collect();
                (
                    resources,
                    broker.map_or(RequestTarget::AnyBroker, RequestTarget::Broker),
                    request,
                )
            });

        let mut results = BTreeMap::new();
        for (resources, outcome) in call
            .call_each_target("describeConfigs", requests, |_| ErrorCode::None)
            .await
        {
            let outcome = outcome.map(|response| {
                let results = response.results.into_iter().map(|result| {
                    let resource = ConfigResource::new(
                        ConfigResourceType::from_code(result.resource_type),
                        result.resource_name,
                    );
                    let entries = result.configs.into_iter().map(ConfigEntry::from).collect();
                    (
                        resource,
                        ApiError::check(result.error_code, result.error_message).map(|()| entries),
                    )
                });
                results.collect::<BTreeMap<_, _>>()
            });
            results.extend(per_item_results(resources, outcome));
        }

        results
    }

    /// Changes only the given configs. With `validate_only` the changes are not applied.
    pub async fn incremental_alter_configs(
        &self,
        changes: &BTreeMap<ConfigResource, Vec<AlterConfigOp>>,
        validate_only: bool,
    ) -> Results<ConfigResource, ()> {
        let call = &self.call();
        let requests = group_by_broker(
            changes
                .iter()
                .map(|(resource, ops)| (resource.clone(), ops)),
        )
        .into_iter()
        .map(|(broker, changes)| {
            let config = |op: &AlterConfigOp| incremental_alter_configs_request::AlterableConfig {
                name: op.name.clone(),
                config_operation: op.type_ as i8,
                value: op.value.clone(),
                ..Default::default()
            };

            let request = IncrementalAlterConfigsRequest {
                resources: changes
                    .iter()
                    .map(|(resource, ops)| {
                        incremental_alter_configs_request::AlterConfigsResource {
                            resource_type: resource.type_ as i8,
                            resource_name: resource.name.clone(),
                            configs: ops.iter().map(config).collect(),
                            ..Default::default()
                        }
                    })
                    .collect(),
                validate_only,
                ..Default::default()
            };

            let resources: Vec<ConfigResource> =
                changes.into_iter().map(|(resource, _)| resource).collect();
            (
                resources,
                broker.map_or(RequestTarget::Controller, RequestTarget::Broker),
                request,
            )
        });

        let mut results = BTreeMap::new();
        for (resources, outcome) in call
            .call_each_target("incrementalAlterConfigs", requests, |_| ErrorCode::None)
            .await
        {
            let outcome = outcome.map(|response| {
                let results = response.responses.into_iter().map(|result| {
                    let resource = ConfigResource::new(
                        ConfigResourceType::from_code(result.resource_type),
                        result.resource_name,
                    );
                    (
                        resource,
                        ApiError::check(result.error_code, result.error_message),
                    )
                });
                results.collect::<BTreeMap<_, _>>()
            });
            results.extend(per_item_results(resources, outcome));
        }

        results
    }

    /// Replaces all dynamic configs of resources. This is for brokers before Kafka 2.3, which do
    /// not support [`Admin::incremental_alter_configs`].
    pub async fn alter_configs(
        &self,
        configs: &BTreeMap<ConfigResource, BTreeMap<String, String>>,
        validate_only: bool,
    ) -> Results<ConfigResource, ()> {
        let call = &self.call();
        let requests = group_by_broker(
            configs
                .iter()
                .map(|(resource, configs)| (resource.clone(), configs)),
        )
        .into_iter()
        .map(|(broker, configs)| {
            let config =
                |(name, value): (&String, &String)| alter_configs_request::AlterableConfig {
                    name: name.clone(),
                    value: Some(value.clone()),
                    ..Default::default()
                };

            let request = AlterConfigsRequest {
                resources: configs
                    .iter()
                    .map(
                        |(resource, configs)| alter_configs_request::AlterConfigsResource {
                            resource_type: resource.type_ as i8,
                            resource_name: resource.name.clone(),
                            configs: configs.iter().map(config).collect(),
                            ..Default::default()
                        },
                    )
                    .collect(),
                validate_only,
                ..Default::default()
            };

            let resources: Vec<ConfigResource> =
                configs.into_iter().map(|(resource, _)| resource).collect();
            (
                resources,
                broker.map_or(RequestTarget::Controller, RequestTarget::Broker),
                request,
            )
        });

        let mut results = BTreeMap::new();
        for (resources, outcome) in call
            .call_each_target("alterConfigs", requests, |_| ErrorCode::None)
            .await
        {
            let outcome = outcome.map(|response| {
                let results = response.responses.into_iter().map(|result| {
                    let resource = ConfigResource::new(
                        ConfigResourceType::from_code(result.resource_type),
                        result.resource_name,
                    );
                    (
                        resource,
                        ApiError::check(result.error_code, result.error_message),
                    )
                });
                results.collect()
            });
            results.extend(per_item_results(resources, outcome));
        }

        results
    }
}

fn group_by_broker<T>(
    resources: impl Iterator<Item = (ConfigResource, T)>,
) -> BTreeMap<Option<i32>, Vec<(ConfigResource, T)>> {
    let mut brokers: BTreeMap<Option<i32>, Vec<(ConfigResource, T)>> = BTreeMap::new();
    for (resource, value) in resources {
        brokers
            .entry(resource.broker())
            .or_default()
            .push((resource, value));
    }
    brokers
}
