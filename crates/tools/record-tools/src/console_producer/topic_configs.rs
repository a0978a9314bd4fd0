//! Reads and copies the topic configs that affect the retention of imported records.

use std::collections::BTreeMap;

use ottla_cli::propagation::CommittedChanges;
use ottla_cli::session::Session;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    Admin, AlterConfigOp, AlterConfigOpType, ConfigEntry, ConfigResource, ConfigSource,
};
use ottla_wire::common::validation_configs;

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

/// Copies the config overrides of topic `original` to `topic`. Returns their names.
pub(super) async fn copy(
    session: &mut Session,
    admin: &Admin,
    original: &str,
    topic: &str,
) -> Result<Vec<String>, ClientError> {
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

    let names: Vec<String> = changes.iter().map(|change| change.name.clone()).collect();
    if !names.is_empty() {
        let changes = BTreeMap::from([(ConfigResource::topic(topic), changes)]);
        admin
            .incremental_alter_configs(&changes, false)
            .await
            .into_values()
            .collect::<Result<(), _>>()?;

        let committed = CommittedChanges {
            topic_configs: changes,
            ..Default::default()
        };
        committed.wait_for_brokers(session, admin).await;
    }
    Ok(names)
}

/// Returns false also if the configs cannot be read.
pub(super) async fn is_compacted(admin: &Admin, topic: &str) -> bool {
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
pub(super) async fn retention_ms(admin: &Admin, topic: &str) -> Option<i64> {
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
