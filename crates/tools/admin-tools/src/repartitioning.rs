//! Warns before partitions are added to a compacted topic that has records.
//!
//! Compaction works within a partition. Once a key hashes to another one, neither an update nor a
//! tombstone replaces its old record, and partitions cannot be removed again.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::TopicPartition;
use ottla_client::admin::{Admin, ConfigResource, IsolationLevel, OffsetSpec, TopicDescription};
use ottla_client::internal::with_latency_allowance;
use tokio::time::Instant;

use crate::config_values::values;

/// Limits the wait for a leader that has failed, which adding partitions does not need.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(10);

/// A request to give a topic more partitions.
pub struct PartitionIncrease<'a> {
    pub topic: &'a str,
    pub total_count: i32,
    /// The topic's `cleanup.policy` after the whole change. `None` looks up the current one.
    pub policy: Option<&'a str>,
}

/// Returns a warning for each affected topic, by its name. A topic whose policy cannot be read gets
/// none, and a compacted topic gets one unless it is known to be empty.
pub async fn repartition_warnings(
    admin: &Admin,
    increases: &[PartitionIncrease<'_>],
) -> BTreeMap<String, String> {
    let compacted = compacted_topics(admin, increases).await;
    if compacted.is_empty() {
        return BTreeMap::new();
    }

    // The controller rejects a request that adds no partition.
    let mut described = admin.describe_topics(&compacted).await;
    let growing: Vec<TopicDescription> = increases
        .iter()
        .filter_map(|increase| {
            let topic = described.remove(increase.topic)?.ok()?;
            (increase.total_count > topic.partitions.len() as i32).then_some(topic)
        })
        .collect();

    let warning = |name: &str| {
        format!(
            "topic '{name}' is compacted, and more partitions move its keys for good: updates and \
             tombstones will miss the existing records. To avoid that, produce them again to a new \
             topic"
        )
    };
    topics_with_records(admin, &growing)
        .await
        .into_iter()
        .map(|name| (name.to_owned(), warning(name)))
        .collect()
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
    let deadline = Instant::now() + with_latency_allowance(admin.cluster(), OFFSETS_TIMEOUT);
    let admin = Admin::new(admin.cluster().until(deadline));

    // Skip leaderless partitions, which the client would retry until the deadline.
    let list = async |spec: OffsetSpec| {
        let mut specs = BTreeMap::new();
        for topic in topics {
            for info in topic.partitions.iter().filter(|info| info.leader.is_some()) {
                specs.insert(TopicPartition::new(&topic.name, info.partition), spec);
            }
        }
        admin
            .list_offsets(&specs, IsolationLevel::ReadUncommitted)
            .await
    };
    let (starts, ends) = tokio::join!(list(OffsetSpec::Earliest), list(OffsetSpec::Latest));

    let is_empty = |partition: TopicPartition| match (starts.get(&partition), ends.get(&partition))
    {
        (Some(Ok(start)), Some(Ok(end))) => start.offset >= end.offset,
        _ => false,
    };
    topics
        .iter()
        .filter(|topic| {
            let mut partitions = topic.partitions.iter();
            !partitions.all(|info| is_empty(TopicPartition::new(&topic.name, info.partition)))
        })
        .map(|topic| topic.name.as_str())
        .collect()
}
