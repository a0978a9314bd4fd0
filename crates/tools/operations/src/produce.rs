//! Prepares the topic to which records are about to be sent, and reads the configs that decide
//! whether it accepts and keeps them.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client_core::admin::{
    Admin, AlterConfigOp, AlterConfigOpType, ConfigEntry, ConfigResource, ConfigSource, NewTopic,
};
use ottla_client_core::producer::Producer;
use ottla_client_core::{ClientError, ErrorCode};
use ottla_wire::common::validation_configs;

use crate::configs::values::{Configs, values};

/// How long the brokers may take to auto-create a topic before it is created explicitly.
const AUTO_CREATE_TIMEOUT: Duration = Duration::from_secs(1);

/// Creates a missing topic. Without `configs`, auto-creation is tried first, because it uses the
/// broker's defaults and CreateTopics those of the controller. Brokers do not say whether it is on.
pub async fn create_topic(
    producer: &Producer,
    topic: &str,
    configs: &Configs,
) -> Result<(), ClientError> {
    if configs.is_empty() {
        let auto_creation = producer.partitions_for(topic);
        if let Ok(Ok(_)) = tokio::time::timeout(AUTO_CREATE_TIMEOUT, auto_creation).await {
            return Ok(());
        }
    }

    let new = [new_topic(topic, configs)];
    let admin = Admin::new(producer.cluster().clone());
    let Some(Err(error)) = admin.create_topics(&new, false).await.remove(topic) else {
        return Ok(());
    };

    // Auto-creation may have been slow, and is the only way with brokers before Kafka 2.4.
    if error.is(ErrorCode::TopicAlreadyExists) || error.is(ErrorCode::UnsupportedVersion) {
        return Ok(());
    }
    Err(error)
}

fn new_topic(topic: &str, configs: &Configs) -> NewTopic {
    NewTopic {
        name: topic.to_owned(),
        configs: configs.clone(),
        ..NewTopic::default()
    }
}

/// Returns a topic's configs, or `None` if it does not exist or access is denied.
async fn describe(admin: &Admin, topic: &str) -> Option<Vec<ConfigEntry>> {
    admin
        .describe_configs(&[ConfigResource::topic(topic)], None, false, false)
        .await
        .into_values()
        .next()?
        .ok()
}

/// Returns whether to copy this config to a new topic. Throttles and schema validation are specific
/// to the source topic, and timestamp rules would overwrite or reject copied timestamps.
fn should_copy(entry: &ConfigEntry) -> bool {
    entry.source == ConfigSource::DynamicTopicConfig
        && !entry.name.ends_with(".throttled.replicas")
        && !entry.name.starts_with("message.timestamp.")
        && !validation_configs::contains(&entry.name)
}

/// Returns the config overrides that a new topic takes from `original`, besides the `given` ones.
async fn inherited_configs(admin: &Admin, original: &str, given: &Configs) -> Configs {
    let mut entries = describe(admin, original).await.unwrap_or_default();
    entries.retain(|entry| should_copy(entry) && !given.contains_key(&entry.name));
    values(&entries)
}

/// Copies the config overrides of topic `original` to `topic`, which was created with the `given`
/// ones and keeps those. Returns the changes.
pub async fn copy_configs(
    admin: &Admin,
    original: &str,
    topic: &str,
    given: &Configs,
) -> Result<Vec<AlterConfigOp>, ClientError> {
    let set = |(name, value)| AlterConfigOp {
        name,
        type_: AlterConfigOpType::Set,
        value: Some(value),
    };
    let inherited = inherited_configs(admin, original, given).await;
    let changes: Vec<AlterConfigOp> = inherited.into_iter().map(set).collect();

    if !changes.is_empty() {
        let request = BTreeMap::from([(ConfigResource::topic(topic), changes.clone())]);
        admin
            .incremental_alter_configs(&request, false)
            .await
            .into_values()
            .collect::<Result<(), _>>()?;
    }
    Ok(changes)
}

/// Returns false also if the configs cannot be read.
pub async fn is_compacted(admin: &Admin, topic: &str) -> bool {
    let entries = describe(admin, topic).await.unwrap_or_default();
    entries.iter().any(|entry| {
        entry.name == "cleanup.policy"
            && entry
                .value
                .as_ref()
                .is_some_and(|policy| policy.contains("compact"))
    })
}

/// Returns `retention.ms` or `retention.bytes`, if the topic deletes records by that limit.
pub fn retention_limit(configs: &Configs, name: &str) -> Option<i64> {
    let deletes = configs.get("cleanup.policy")?.contains("delete");
    let limit: i64 = configs.get(name)?.parse().ok()?;
    (deletes && limit >= 0).then_some(limit)
}

/// Returns the retention time, if it applies to the timestamps that producers give.
fn retention_of_given_times(configs: &Configs) -> Option<i64> {
    let timestamp_type = configs.get("message.timestamp.type").map(String::as_str);
    retention_limit(configs, "retention.ms").filter(|_| timestamp_type != Some("LogAppendTime"))
}

/// Returns the retention time, if the topic deletes records by their producers' timestamps.
pub async fn retention_ms(admin: &Admin, topic: &str) -> Option<i64> {
    retention_of_given_times(&values(&describe(admin, topic).await?))
}

/// Like [`retention_ms`], for a missing topic that would be created with the `given` configs and
/// those of `original`. It creates nothing.
pub async fn planned_retention_ms(
    admin: &Admin,
    topic: &str,
    original: Option<&str>,
    given: &Configs,
) -> Option<i64> {
    let new = [new_topic(topic, given)];
    let planned = admin.create_topics(&new, true).await.remove(topic)?.ok()?;

    let mut configs = values(&planned.configs?);
    if let Some(original) = original {
        configs.extend(inherited_configs(admin, original, given).await);
    }
    retention_of_given_times(&configs)
}
