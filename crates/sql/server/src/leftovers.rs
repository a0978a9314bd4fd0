//! Deletes a terminated query's internal topics, subjects and group.
//!
//! Invariant: only topics listed by the query's group are deleted, never similarly named ones. The
//! group is deleted last, so a restarted server can finish an interrupted cleanup.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::ErrorCode;
use ottla_client_core::admin::{
    AlterConfigOp, AlterConfigOpType, ConfigResource, ConfigResourceType, ConfigSource,
};
use ottla_sql_formats::{Part, SchemaRegistry, subject};
use ottla_wire::common::backoff::Backoff;
use tokio::time::sleep;
use tracing::{info, warn};

use crate::kafka::Kafka;

/// Retries span a few minutes, longer than a dead member's session timeout.
const MAX_ATTEMPTS: u32 = 60;
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(5));

/// Cleans up a query. Topics in `declared` back streams or tables and are never deleted.
pub(crate) async fn remove(
    kafka: &Kafka,
    registry: Option<Arc<dyn SchemaRegistry>>,
    application: &str,
    declared: &BTreeSet<String>,
) {
    let mut problem = String::new();
    for attempt in 0..MAX_ATTEMPTS {
        match try_to_remove(kafka, &registry, application, declared).await {
            Ok(()) => return,
            Err(error) => problem = error.to_string(),
        }
        sleep(RETRY_BACKOFF.exact(attempt)).await;
    }
    warn!(
        "Failed to delete the group {application} and its topics: {problem}. Will retry at the \
         next startup"
    );
}

/// Deletes the group `application` with its internal topics, except those in `declared`.
async fn try_to_remove(
    kafka: &Kafka,
    registry: &Option<Arc<dyn SchemaRegistry>>,
    application: &str,
    declared: &BTreeSet<String>,
) -> anyhow::Result<()> {
    let groups = [application.to_owned()];
    let group = match kafka
        .admin
        .describe_streams_groups(&groups)
        .await
        .remove(application)
    {
        Some(Err(error)) if error.is(ErrorCode::GroupIdNotFound) => None,
        described => described.transpose()?,
    };

    anyhow::ensure!(
        group.as_ref().is_none_or(|group| group.members.is_empty()),
        "another server still runs the query"
    );
    let subtopologies = group
        .and_then(|group| group.topology?.subtopologies)
        .unwrap_or_default();
    let internal = subtopologies.into_iter().flat_map(|subtopology| {
        subtopology
            .state_changelog_topics
            .into_iter()
            .chain(subtopology.repartition_source_topics)
    });
    let prefix = format!("{application}-");
    let topics: Vec<_> = internal
        .map(|topic| topic.name)
        .filter(|name| name.starts_with(&prefix) && !declared.contains(name))
        .collect();
    for topic in &topics {
        kafka.delete(topic).await?;
    }

    if let Some(registry) = registry.clone().filter(|_| !topics.is_empty()) {
        let subjects: Vec<_> = topics
            .iter()
            .flat_map(|topic| [subject(topic, Part::Key), subject(topic, Part::Value)])
            .collect();
        // Soft-delete, because sink records may reference the same schema ids.
        let delete = move || {
            registry
                .subjects(&prefix)?
                .iter()
                .filter(|subject| subjects.contains(subject))
                .try_for_each(|subject| registry.delete_subject(subject, false))
        };
        tokio::task::spawn_blocking(delete).await??;
    }

    // Deleting a group does not delete its configs, so remove them explicitly.
    let resource = ConfigResource::new(ConfigResourceType::Group, application);
    let configs = kafka
        .admin
        .describe_configs(std::slice::from_ref(&resource), None, false, false)
        .await
        .into_values()
        .flatten()
        .flatten();

    let group_overrides = configs.filter(|entry| entry.source == ConfigSource::DynamicGroupConfig);
    let deletions: Vec<_> = group_overrides
        .map(|entry| AlterConfigOp {
            name: entry.name,
            type_: AlterConfigOpType::Delete,
            value: None,
        })
        .collect();

    if !deletions.is_empty() {
        kafka
            .admin
            .incremental_alter_configs(&[(resource, deletions)].into(), false)
            .await
            .into_values()
            .collect::<Result<(), _>>()?;
    }

    match kafka.admin.delete_groups(&groups).await.remove(application) {
        Some(Err(error)) if error.is(ErrorCode::GroupIdNotFound) => {}
        Some(Err(error)) => return Err(error.into()),
        _ => info!(
            "Deleted the group {application} and its {} internal topics",
            topics.len()
        ),
    }

    Ok(())
}
