//! Makes every replica of a service's topic sync each write, so that a schema, a connector's config
//! or a SQL statement survives the power failure of all brokers.
//!
//! Invariant: a topic's own `flush.messages` is never changed, and a refusal never stops a service.

use std::time::Duration;

use ottla_wire::common::escape::shell_word;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::Instant;

use crate::admin::{
    Admin, AlterConfigOp, AlterConfigOpType, ConfigEntry, ConfigResource, ConfigSource, NewTopic,
};
use crate::error::ClientError;

const FLUSH_MESSAGES: &str = "flush.messages";
/// How long a service's start waits for the change, which needs a controller.
const ALTER_TIMEOUT: Duration = Duration::from_secs(10);

/// Creates a topic that syncs each write. That takes no permission but Create.
pub async fn create_synced_topic(admin: &Admin, topic: NewTopic) -> Result<(), ClientError> {
    let create = async |topic: NewTopic| {
        let name = topic.name.clone();
        let created = admin.create_topics(&[topic], false).await.remove(&name);
        created.transpose().map(drop)
    };

    let mut synced = topic.clone();
    let flush_messages = synced.configs.entry(FLUSH_MESSAGES.to_owned());
    flush_messages.or_insert_with(|| "1".to_owned());

    match create(synced).await {
        // Hosted clusters allow only some topic configs.
        Err(error)
            if error.is(ErrorCode::PolicyViolation) || error.is(ErrorCode::InvalidConfig) =>
        {
            let name = topic.name.clone();
            create(topic)
                .await
                .inspect(|()| warn_unsynced(&name, &error))
        }
        created => created,
    }
}

/// Makes an existing topic sync each write, or warns.
pub async fn sync_topic(admin: &Admin, topic: &str) {
    let admin = Admin::new(admin.cluster().until(Instant::now() + ALTER_TIMEOUT));
    if let Err(error) = set_flush_messages(&admin, topic).await {
        warn_unsynced(topic, &error);
    }
}

async fn set_flush_messages(admin: &Admin, topic: &str) -> Result<(), ClientError> {
    let entry = topic_config(admin, topic, FLUSH_MESSAGES).await?;
    if entry.is_none_or(|entry| entry.source == ConfigSource::DynamicTopicConfig) {
        return Ok(());
    }

    let change = AlterConfigOp {
        name: FLUSH_MESSAGES.to_owned(),
        type_: AlterConfigOpType::Set,
        value: Some("1".to_owned()),
    };
    let changes = [(ConfigResource::topic(topic), vec![change])].into();
    let altered = admin.incremental_alter_configs(&changes, false).await;
    altered.into_values().collect()
}

fn warn_unsynced(topic: &str, error: &ClientError) {
    tracing::warn!(
        "cannot make the topic {topic} sync each write: {}; unless it does, a power failure can \
         lose its last records, so run: ottla topics alter {} --config {FLUSH_MESSAGES}=1 --yes",
        error.to_string().trim_end_matches('.'),
        shell_word(topic)
    );
}

/// Returns one config of a topic, or `None` if the brokers do not report it.
pub async fn topic_config(
    admin: &Admin,
    topic: &str,
    key: &str,
) -> Result<Option<ConfigEntry>, ClientError> {
    let resources = [ConfigResource::topic(topic)];
    let mut attempts = admin.cluster().attempts("describing the topic");
    loop {
        let mut described = admin.describe_configs(&resources, None, false, false).await;
        match described.remove(&resources[0]).unwrap_or(Ok(Vec::new())) {
            Ok(entries) => return Ok(entries.into_iter().find(|entry| entry.name == key)),
            // A new topic's metadata takes a moment to reach the brokers.
            Err(error) => attempts.pause(error).await?,
        }
    }
}
