//! Warns before partitions are added to a topic whose keys must stay where they are.
//!
//! - Compaction works within a partition. Once a key hashes to another one, neither an update nor a
//!   tombstone replaces its old record.
//! - A Streams task keeps the state of one partition of its input, and its changelog must have as
//!   many partitions. State behind a repartition topic does not depend on the input's partitions.
//!
//! Partitions cannot be removed again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client_core::admin::{
    Admin, ConfigResource, GroupType, ListGroupsFilter, TopicDescription,
};
use ottla_client_core::{TopicPartition, with_latency_allowance};
use tokio::time::Instant;

use super::offset_ranges::offset_ranges;
use crate::configs::values::values;

/// Limits the wait for a broker that has failed, which adding partitions does not need.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A request to give a topic more partitions.
pub struct PartitionIncrease<'a> {
    pub topic: &'a str,
    pub total_count: i32,
    /// The topic's `cleanup.policy` after the whole change. `None` looks up the current one.
    pub policy: Option<&'a str>,
}

/// Returns a warning for each affected topic, by its name. A policy or a group that cannot be read
/// causes none, and a compacted topic gets one unless it is known to be empty.
pub async fn repartition_warnings(
    admin: &Admin,
    increases: &[PartitionIncrease<'_>],
) -> BTreeMap<String, String> {
    let mut warnings = BTreeMap::new();
    if increases.is_empty() {
        return warnings;
    }

    let (compacted, mut readers) =
        tokio::join!(compacted_topics(admin, increases), stateful_readers(admin));
    let affected: Vec<String> = increases
        .iter()
        .map(|increase| increase.topic.to_owned())
        .filter(|name| compacted.contains(name) || readers.contains_key(name))
        .collect();
    if affected.is_empty() {
        return warnings;
    }

    // The controller rejects a request that adds no partition.
    let mut described = admin.describe_topics(&affected).await;
    let growing: Vec<TopicDescription> = increases
        .iter()
        .filter_map(|increase| {
            let topic = described.remove(increase.topic)?.ok()?;
            (increase.total_count > topic.partitions.len() as i32).then_some(topic)
        })
        .collect();
    let with_records = topics_with_records(admin, &growing).await;

    for TopicDescription { name, .. } in &growing {
        let mut parts = Vec::new();
        if compacted.contains(name) && with_records.contains(&name.as_str()) {
            parts.push(format!(
                "topic '{name}' is compacted, and more partitions move its keys for good: updates \
                 and tombstones will miss the existing records. To avoid that, produce them again \
                 to a new topic"
            ));
        }
        if let Some(groups) = readers.remove(name) {
            parts.push(format!(
                "topic '{name}' is the input of {}, whose state depends on its partitions: with \
                 more of them, such a Streams application or SQL query stops until it is reset, \
                 which deletes the state",
                Vec::from_iter(groups).join(" and ")
            ));
        }

        if !parts.is_empty() {
            warnings.insert(name.clone(), parts.join("; "));
        }
    }
    warnings
}

/// Returns, for each topic, the running streams groups that read it in a subtopology with state.
/// Applications with the classic protocol do not tell the brokers their topology.
async fn stateful_readers(admin: &Admin) -> BTreeMap<String, BTreeSet<String>> {
    let admin = with_timeout(admin);
    let listed = admin.list_groups(&ListGroupsFilter::default()).await;
    let ids: Vec<String> = listed
        .unwrap_or_default()
        .groups
        .into_iter()
        .filter(|group| group.type_ == Some(GroupType::Streams))
        .map(|group| group.group_id)
        .collect();

    let mut readers = BTreeMap::<String, BTreeSet<String>>::new();
    let groups = admin.describe_streams_groups(&ids).await.into_values();
    for group in groups.flatten().filter(|group| !group.members.is_empty()) {
        let subtopologies = group.topology.and_then(|topology| topology.subtopologies);
        let inputs = subtopologies
            .into_iter()
            .flatten()
            .filter(|subtopology| !subtopology.state_changelog_topics.is_empty())
            .flat_map(|subtopology| subtopology.source_topics);

        for topic in inputs {
            let groups = readers.entry(topic).or_default();
            groups.insert(format!("'{}'", group.group_id));
        }
    }
    readers
}

fn with_timeout(admin: &Admin) -> Admin {
    let deadline = Instant::now() + with_latency_allowance(admin.cluster(), TIMEOUT);
    Admin::new(admin.cluster().until(deadline))
}

/// Returns the topics whose `cleanup.policy` includes `compact`. The policy is fetched for
/// increases that do not state it.
async fn compacted_topics(admin: &Admin, increases: &[PartitionIncrease<'_>]) -> Vec<String> {
    let without_policy: Vec<ConfigResource> = increases
        .iter()
        .filter(|increase| increase.policy.is_none())
        .map(|increase| ConfigResource::topic(increase.topic))
        .collect();
    let keys = ["cleanup.policy".to_owned()];
    let configs = admin
        .describe_configs(&without_policy, Some(&keys), false, false)
        .await;

    let policy = |increase: &PartitionIncrease| {
        increase.policy.map(str::to_owned).or_else(|| {
            let entries = configs.get(&ConfigResource::topic(increase.topic))?;
            values(entries.as_ref().ok()?).remove("cleanup.policy")
        })
    };
    increases
        .iter()
        .filter(|increase| policy(increase).is_some_and(|policy| policy.contains("compact")))
        .map(|increase| increase.topic.to_owned())
        .collect()
}

/// Returns the names of the topics that are not known to be empty.
async fn topics_with_records<'a>(admin: &Admin, topics: &'a [TopicDescription]) -> Vec<&'a str> {
    let mut led = Vec::new();
    for topic in topics {
        for info in &topic.partitions {
            let partition = TopicPartition::new(&topic.name, info.partition);
            led.extend(info.leader.map(|leader| (partition, leader)));
        }
    }
    let ranges = offset_ranges(&with_timeout(admin), &led).await;

    let is_empty = |partition: TopicPartition| matches!(ranges.get(&partition), Some(Ok(range)) if range.is_empty());
    topics
        .iter()
        .filter(|topic| {
            let mut partitions = topic.partitions.iter();
            !partitions.all(|info| is_empty(TopicPartition::new(&topic.name, info.partition)))
        })
        .map(|topic| topic.name.as_str())
        .collect()
}
