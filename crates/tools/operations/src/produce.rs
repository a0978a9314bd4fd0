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

/// How long the brokers may take to auto-create a topic before it is created explicitly.
const AUTO_CREATE_TIMEOUT: Duration = Duration::from_secs(1);

/// Creates a missing topic. Auto-creation is tried first, because it uses the broker's defaults
/// and CreateTopics those of the controller. Brokers do not say whether it is enabled.
pub async fn create_topic(producer: &Producer, topic: &str) -> Result<(), ClientError> {
    let auto_creation = producer.partitions_for(topic);
    if let Ok(Ok(_)) = tokio::time::timeout(AUTO_CREATE_TIMEOUT, auto_creation).await {
        return Ok(());
    }

    let new = [NewTopic {
        name: topic.to_owned(),
        ..NewTopic::default()
    }];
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

/// Copies the config overrides of topic `original` to `topic`. Returns the changes.
pub async fn copy_configs(
    admin: &Admin,
    original: &str,
    topic: &str,
) -> Result<Vec<AlterConfigOp>, ClientError> {
    let set = |entry: ConfigEntry| AlterConfigOp {
        name: entry.name,
        type_: AlterConfigOpType::Set,
        value: entry.value,
    };
    let changes: Vec<AlterConfigOp> = describe(admin, original)
        .await
        .into_iter()
        .flatten()
        .filter(should_copy)
        .map(set)
        .collect();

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

/// Returns the retention time, if the topic deletes records by their producers' timestamps.
pub async fn retention_ms(admin: &Admin, topic: &str) -> Option<i64> {
    let entries = describe(admin, topic).await?;
    let value = |name: &str| {
        let entry = entries.iter().find(|entry| entry.name == name)?;
        entry.value.as_deref()
    };

    let deletes = value("cleanup.policy")?.contains("delete")
        && value("message.timestamp.type") != Some("LogAppendTime");
    let retention_ms: i64 = value("retention.ms")?.parse().ok()?;
    (deletes && retention_ms >= 0).then_some(retention_ms)
}
