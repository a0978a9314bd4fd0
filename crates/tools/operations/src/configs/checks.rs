//! Finds the problems of a config change that the brokers do not report, or not clearly.

use ottla_client_core::admin::{Admin, ConfigEntry, ConfigResource, ConfigResourceType};
use ottla_wire::common::errors::Failure;
use ottla_wire::common::suggest;
use ottla_wire::protocol::error_code::ErrorCode;

use super::changes::Changes;
use super::describe::configs_of;
use super::entity::EntityType;
use super::known;
use super::values::values;

const DLQ_TOPIC_CONFIG: &str = "errors.deadletterqueue.topic.name";
const DLQ_PREFIX_CONFIG: &str = "errors.deadletterqueue.topic.name.prefix";
const AUTO_CREATE: &str = "errors.deadletterqueue.auto.create.topics.enable";
const GROUP_ENABLE: &str = "errors.deadletterqueue.group.enable";

/// Returns the names that look like typos of a known config and that the cluster does not know,
/// each with the similar name.
pub async fn misspelt_names<'a>(
    admin: &Admin,
    type_: EntityType,
    resource: &ConfigResource,
    changes: &'a Changes,
) -> Vec<(&'a str, &'static str)> {
    let mut typos: Vec<(&str, &str)> = changes
        .names()
        .filter_map(|name| Some((name.as_str(), known::suggest_name(type_, name)?)))
        .collect();
    if typos.is_empty() {
        return typos;
    }

    // Ignore describe errors: the alter request will report them.
    let Ok(entries) = configs_of(admin, resource).await else {
        return Vec::new();
    };
    typos.retain(|(name, _)| !entries.iter().any(|entry| entry.name == *name));
    typos
}

/// Returns an error for the loggers of the changes that a broker with these `loggers` lacks.
pub fn check_loggers(loggers: &[ConfigEntry], changes: &Changes) -> Result<(), Failure> {
    let loggers: Vec<&str> = loggers.iter().map(|entry| entry.name.as_str()).collect();
    let names = changes.deleted.iter().chain(changes.set.keys());
    let unknown: Vec<&str> = names
        .map(String::as_str)
        .filter(|name| !loggers.contains(name))
        .collect();
    let Some(first) = unknown.first() else {
        return Ok(());
    };

    Err(Failure {
        advice: suggest::closest(first, loggers).map(|near| format!("did you mean '{near}'?")),
        ..Failure::new(format!("Invalid broker logger(s): {}", unknown.join(",")))
    })
}

/// Returns a warning if a change of `min.insync.replicas` makes the controller forget the eligible
/// leader replicas (KIP-966) of a partition without a leader. `None` stands for all topics.
pub async fn leaderless_warning(
    admin: &Admin,
    topics: Option<Vec<String>>,
    changes: &Changes,
) -> Option<String> {
    if !changes.names().any(|name| name == "min.insync.replicas") {
        return None;
    }

    // Ignore errors, because the change does not need permission to describe topics.
    let topics = match topics {
        Some(topics) => topics,
        None => Vec::from_iter(
            admin
                .list_topics()
                .await
                .into_iter()
                .flatten()
                .map(|listing| listing.name),
        ),
    };
    for topic in admin.describe_topics(&topics).await.into_values().flatten() {
        if let Some(found) = topic.partitions.iter().find(|partition| {
            partition.leader.is_none() && partition.elr.iter().any(|elr| !elr.is_empty())
        }) {
            return Some(format!(
                "{}-{} has no leader, and a change of min.insync.replicas clears its eligible \
                 leader replicas, so it can need an unclean election after its brokers return; \
                 bring them back first",
                topic.name, found.partition
            ));
        }
    }
    None
}

/// Returns a warning if a share group's new dead-letter queue cannot accept records. The brokers
/// accept the name, and only log the problem when the first record is rejected.
pub async fn dead_letter_warning(admin: &Admin, changes: &Changes) -> Option<String> {
    let queue = changes
        .set
        .get(DLQ_TOPIC_CONFIG)
        .filter(|queue| !queue.is_empty())?;
    let problem = unusable_reason(admin, queue).await?;
    Some(format!(
        "topic '{queue}' cannot take dead letters, because {problem}"
    ))
}

/// Returns why the queue is unusable, based only on the configs that the user may read.
async fn unusable_reason(admin: &Admin, queue: &str) -> Option<String> {
    let id = admin
        .describe_cluster(false)
        .await
        .ok()?
        .brokers
        .first()?
        .id;

    let broker = configs_of(
        admin,
        &ConfigResource::new(ConfigResourceType::Broker, id.to_string()),
    )
    .await
    .unwrap_or_default();
    let broker = values(&broker);

    if let Some(prefix) = broker.get(DLQ_PREFIX_CONFIG)
        && !queue.starts_with(prefix.as_str())
    {
        return Some(format!(
            "its name must begin with '{prefix}' ({DLQ_PREFIX_CONFIG})"
        ));
    }

    match configs_of(admin, &ConfigResource::topic(queue)).await {
        Ok(topic) => (values(&topic).get(GROUP_ENABLE)? == "false")
            .then(|| format!("it lacks {GROUP_ENABLE}=true")),
        Err(error) => (error.is(ErrorCode::UnknownTopicOrPartition)
            && broker.get(AUTO_CREATE)? == "false")
            .then(|| format!("it does not exist; create it with {GROUP_ENABLE}=true")),
    }
}
