//! Lists the entities that have configs, and explains a described config.

use std::collections::BTreeSet;

use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    Admin, ConfigEntry, ConfigResource, ConfigResourceType, ConfigSource, ListGroupsFilter,
};
use ottla_log::metadata::config::{documentation, synonyms};
use ottla_wire::protocol::error_code::ErrorCode;

use super::entity::EntityType;
use super::known;

/// Returns the configs of one resource, without synonyms and documentation.
pub async fn configs_of(
    admin: &Admin,
    resource: &ConfigResource,
) -> Result<Vec<ConfigEntry>, ClientError> {
    let mut described = admin
        .describe_configs(std::slice::from_ref(resource), None, false, false)
        .await;
    described
        .remove(resource)
        .unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()))
}

/// Returns the config source that marks an override, or `None` for loggers, which are not filtered.
pub fn override_source(type_: EntityType, name: &str) -> Option<ConfigSource> {
    match type_ {
        EntityType::Topics => Some(ConfigSource::DynamicTopicConfig),
        EntityType::Brokers if name.is_empty() => Some(ConfigSource::DynamicDefaultBrokerConfig),
        EntityType::Brokers => Some(ConfigSource::DynamicBrokerConfig),
        EntityType::ClientMetrics => Some(ConfigSource::DynamicClientMetricsConfig),
        EntityType::Groups => Some(ConfigSource::DynamicGroupConfig),
        EntityType::BrokerLoggers | EntityType::Clients | EntityType::Users | EntityType::Ips => {
            None
        }
    }
}

/// Returns the names of all entities of a type, or `None` if the cluster cannot list them.
pub async fn list_entity_names(
    admin: &Admin,
    type_: EntityType,
) -> Result<Option<BTreeSet<String>>, ClientError> {
    Ok(Some(match type_ {
        EntityType::Topics => admin
            .list_topics()
            .await?
            .into_iter()
            .map(|topic| topic.name)
            .collect(),
        EntityType::Brokers | EntityType::BrokerLoggers => admin
            .describe_cluster(false)
            .await?
            .brokers
            .iter()
            .map(|broker| broker.id.to_string())
            .collect(),
        EntityType::Groups => {
            let mut names = BTreeSet::from_iter(group_ids(admin).await?);
            match admin.list_config_resources(ConfigResourceType::Group).await {
                Ok(resources) => names.extend(resources.into_iter().map(|resource| resource.name)),
                // Listing is unsupported on older brokers, and the user may not be authorized.
                Err(error)
                    if error.is_unsupported_version()
                        || error.is(ErrorCode::ClusterAuthorizationFailed) =>
                {
                    return Ok(None);
                }
                Err(error) => return Err(error),
            }

            names
        }
        _ => {
            let resources = admin
                .list_config_resources(ConfigResourceType::ClientMetrics)
                .await?;
            resources
                .into_iter()
                .map(|resource| resource.name)
                .collect()
        }
    }))
}

/// Returns a config's default value, in the config's own unit.
pub fn default_value(type_: EntityType, entry: &ConfigEntry) -> Option<String> {
    if entry.is_default() {
        return entry.value.clone();
    }

    let default_synonym = entry
        .synonyms
        .iter()
        .find(|synonym| synonym.source == ConfigSource::DefaultConfig);

    match default_synonym {
        // For example, `log.retention.hours` is the default of `retention.ms` in another unit.
        Some(synonym) if type_ == EntityType::Topics => {
            let unit = synonyms::of_topic_config(&entry.name)
                .into_iter()
                .find(|(name, _)| *name == synonym.name)
                .map_or(1, |(_, unit)| unit);
            let value = synonym.value.as_deref()?;
            Some(if unit == 1 {
                value.to_owned()
            } else {
                value.parse::<i64>().ok()?.checked_mul(unit)?.to_string()
            })
        }
        Some(synonym) if type_ != EntityType::Brokers || synonym.name == entry.name => {
            synonym.value.clone()
        }
        _ => known::definition(type_, &entry.name)?
            .default_text()
            .map(str::to_owned),
    }
}

/// Returns a config's built-in description, falling back to the broker's documentation. For broker
/// configs, the broker's comes first, because ottla's often do not hold for Apache Kafka.
pub fn config_description(type_: EntityType, entry: &ConfigEntry) -> Option<&str> {
    let built_in = documentation::of(&entry.name);
    let of_broker = entry
        .documentation
        .as_deref()
        .filter(|text| !text.is_empty());
    match type_ {
        EntityType::Brokers => of_broker.or(built_in),
        _ => built_in.or(of_broker),
    }
}

pub async fn group_ids(admin: &Admin) -> Result<Vec<String>, ClientError> {
    let listed = admin.list_groups(&ListGroupsFilter::default()).await?;
    Ok(listed
        .groups
        .into_iter()
        .map(|group| group.group_id)
        .collect())
}
