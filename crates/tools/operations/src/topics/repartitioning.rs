//! Warns before partitions are added to a topic whose keys must stay where they are.
//!
//! - Records are ordered only within a partition. Once a key hashes to another one, its new records
//!   can be read before its old ones.
//! - Compaction works within a partition too, so neither an update nor a tombstone replaces the
//!   key's old record.
//! - A Streams task keeps the state of one partition of its input, and its changelog must have as
//!   many partitions. State behind a repartition topic does not depend on the input's partitions.
//!
//! Partitions cannot be removed again.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::admin::{Admin, ConfigResource, GroupType, ListGroupsFilter};
use ottla_client_core::offsets_of_groups;

use super::contents::{contents, sample_keys, with_timeout};
use crate::configs::values::values;

/// A request to give a topic more partitions.
pub struct PartitionIncrease<'a> {
    pub topic: &'a str,
    pub total_count: i32,
    /// The topic's `cleanup.policy` after the whole change. `None` looks up the current one.
    pub policy: Option<&'a str>,
}

/// Returns a warning for each compacted topic and each input of a Streams application, by its name.
/// A policy or a group that cannot be read causes none, and a compacted topic gets one unless it is
/// known to be empty.
pub async fn repartition_warnings(
    admin: &Admin,
    increases: &[PartitionIncrease<'_>],
) -> BTreeMap<String, String> {
    warnings(admin, increases, false).await
}

/// Like [`repartition_warnings`]. With `samples_keys`, any other topic gets a warning unless it is
/// empty or a sample of its records has no keys.
pub(crate) async fn warnings(
    admin: &Admin,
    increases: &[PartitionIncrease<'_>],
    samples_keys: bool,
) -> BTreeMap<String, String> {
    let names = Vec::from_iter(increases.iter().map(|increase| increase.topic.to_owned()));
    let mut growing = contents(admin, &names).await;

    // The controller rejects a request that adds no partition.
    let mut policies = BTreeMap::new();
    for increase in increases {
        match growing.get(increase.topic) {
            Some(topic) if increase.total_count <= topic.partition_count() as i32 => {
                growing.remove(increase.topic);
            }
            Some(topic) if !topic.is_empty() => {
                policies.insert(increase.topic, increase.policy);
            }
            _ => {}
        }
    }
    if growing.is_empty() {
        return BTreeMap::new();
    }

    let (compacted, readers) =
        tokio::join!(compacted_topics(admin, &policies), stateful_readers(admin));

    let mut warnings = BTreeMap::new();
    let mut unexplained = Vec::new();
    for (name, topic) in &growing {
        let mut parts = Vec::new();
        if compacted.contains(name) {
            parts.push(format!(
                "topic '{name}' is compacted, and more partitions move its keys for good: updates \
                 and tombstones will miss the existing records. To avoid that, produce them again \
                 to a new topic"
            ));
        }
        if let Some(groups) = readers.get(name) {
            let groups = Vec::from_iter(groups.iter().map(|group| format!("'{group}'")));
            parts.push(format!(
                "topic '{name}' is the input of {}, whose state depends on its partitions: with \
                 more of them, such a Streams application or SQL query stops until it is reset, \
                 which deletes the state",
                groups.join(" and ")
            ));
        }

        if !parts.is_empty() {
            warnings.insert(name.clone(), parts.join("; "));
        } else if samples_keys && !topic.is_empty() {
            unexplained.push((name, topic));
        }
    }

    let has_keys = sample_keys(admin, &unexplained).await;
    for (name, _) in unexplained {
        let finding = match has_keys.get(name) {
            Some(false) => continue,
            Some(true) => "has records with keys",
            None => "cannot be read, so it may have records with keys",
        };
        let warning = format!(
            "topic '{name}' {finding}, and more partitions move keys for good: a key's new records \
             can be read before its old ones"
        );
        warnings.insert(name.clone(), warning);
    }
    warnings
}

/// Returns, for each topic, the Streams applications whose state depends on its partitions.
async fn stateful_readers(admin: &Admin) -> BTreeMap<String, BTreeSet<String>> {
    let admin = with_timeout(admin);
    let filter = ListGroupsFilter::default();
    let (groups, topics) = tokio::join!(admin.list_groups(&filter), admin.list_topics());
    let groups = groups.unwrap_or_default().groups;
    let topics = BTreeSet::from_iter(topics.into_iter().flatten().map(|topic| topic.name));

    let streams_groups: Vec<String> = groups
        .iter()
        .filter(|group| group.type_ == Some(GroupType::Streams))
        .map(|group| group.group_id.clone())
        .collect();
    let mut applications = {
        let ids = BTreeSet::from_iter(groups.iter().map(|group| group.group_id.as_str()));
        let owners = topics
            .iter()
            .filter_map(|topic| changelog_owner(topic, &ids));
        BTreeSet::from_iter(owners.map(str::to_owned))
    };

    let mut readers = BTreeMap::<String, BTreeSet<String>>::new();
    let described = admin.describe_streams_groups(&streams_groups).await;
    for group in described.into_values().flatten() {
        let is_running = !group.members.is_empty();
        let subtopologies = group.topology.and_then(|topology| topology.subtopologies);

        for subtopology in subtopologies.into_iter().flatten() {
            applications.remove(&group.group_id);

            // A stopped application has state until a reset deletes its changelogs.
            let mut changelogs = subtopology.state_changelog_topics.iter();
            if changelogs.any(|changelog| is_running || topics.contains(&changelog.name)) {
                for topic in subtopology.source_topics {
                    let groups = readers.entry(topic).or_default();
                    groups.insert(group.group_id.clone());
                }
            }
        }
    }

    // With the classic protocol the brokers know no topology, so every input counts.
    let applications = Vec::from_iter(applications);
    for (group, offsets) in offsets_of_groups(&admin, &applications).await {
        for partition in offsets.unwrap_or_default().into_keys() {
            let groups = readers.entry(partition.topic).or_default();
            groups.insert(group.clone());
        }
    }
    readers
}

/// Returns the group of a topic that is named `GROUP-STORE-changelog`. The longest name wins,
/// because both parts may contain hyphens.
fn changelog_owner<'a>(topic: &'a str, groups: &BTreeSet<&str>) -> Option<&'a str> {
    let stem = topic.strip_suffix("-changelog")?;
    let mut prefixes = stem.rmatch_indices('-').map(|(end, _)| &stem[..end]);
    prefixes.find(|prefix| groups.contains(*prefix))
}

/// Returns the topics whose `cleanup.policy` includes `compact`. It fetches the missing policies.
async fn compacted_topics(
    admin: &Admin,
    policies: &BTreeMap<&str, Option<&str>>,
) -> BTreeSet<String> {
    let mut compacted = BTreeSet::new();
    let mut without_policy = Vec::new();
    for (&topic, policy) in policies {
        match policy {
            Some(policy) => compacted.extend(policy.contains("compact").then(|| topic.to_owned())),
            None => without_policy.push(ConfigResource::topic(topic)),
        }
    }

    let keys = ["cleanup.policy".to_owned()];
    let described = admin
        .describe_configs(&without_policy, Some(&keys), false, false)
        .await;
    for (topic, entries) in described {
        let policy = values(&entries.unwrap_or_default()).remove("cleanup.policy");
        if policy.is_some_and(|policy| policy.contains("compact")) {
            compacted.insert(topic.name);
        }
    }
    compacted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changelog_belongs_to_the_group_with_the_longest_name() {
        let groups = BTreeSet::from(["app", "app-two"]);
        for (topic, owner) in [
            ("app-my-store-changelog", Some("app")),
            ("app-two-store-changelog", Some("app-two")),
            ("app-changelog", None),
            ("application-store-changelog", None),
            ("app-store", None),
        ] {
            assert_eq!(changelog_owner(topic, &groups), owner, "{topic}");
        }
    }
}
