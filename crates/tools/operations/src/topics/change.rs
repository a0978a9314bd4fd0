//! Changes topics where that takes more than one call of the admin client.

use std::collections::BTreeMap;

use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ConfigSource, NewPartitions, Results};

use super::describe::fetch_configs;

/// Raises the topics' number of partitions to `total_count`. An `assignment` has the replicas of
/// every partition, including the existing ones, and needs the topics to have been listed.
pub async fn add_partitions(
    admin: &Admin,
    names: &[String],
    total_count: i32,
    assignment: Option<&[Vec<i32>]>,
    validate_only: bool,
) -> Results<String, ()> {
    let metadata = admin.cluster().metadata();
    let new_partitions = |name: &str| {
        let existing = metadata
            .topic(name)
            .map_or(0, |topic| topic.partitions.len());
        let assignments = assignment.map(|all| all.iter().skip(existing).cloned().collect());
        NewPartitions {
            total_count,
            assignments,
        }
    };
    let by_topic = names
        .iter()
        .map(|name| (name.clone(), new_partitions(name)))
        .collect::<BTreeMap<_, _>>();

    admin.create_partitions(&by_topic, validate_only).await
}

/// Returns the first topic that does not override one of `configs`, and that config. Brokers accept
/// the deletion of such a config, which hides a typo.
pub async fn find_missing_override<'a>(
    admin: &Admin,
    names: &[String],
    configs: &'a [String],
) -> Result<Option<(String, &'a str)>, ClientError> {
    if configs.is_empty() {
        return Ok(None);
    }

    for (topic, entries) in fetch_configs(admin, names).await {
        let entries = entries?;
        let is_set = |name: &String| {
            entries.iter().any(|entry| {
                entry.name == *name && entry.source == ConfigSource::DynamicTopicConfig
            })
        };

        if let Some(name) = configs.iter().find(|name| !is_set(name)) {
            return Ok(Some((topic.name, name)));
        }
    }
    Ok(None)
}
