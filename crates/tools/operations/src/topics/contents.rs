//! Finds out whether topics have records, and whether those have keys, before a change to them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use ottla_client_core::admin::{Admin, IsolationLevel};
use ottla_client_core::lag::Scanner;
use ottla_client_core::{ConsumerRecord, TopicPartition, with_latency_allowance};
use tokio::time::Instant;

use super::offset_ranges::offset_ranges;

/// Limits the wait for a broker that has failed, which the change itself does not need.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A sample has the newest records of each topic's first partitions with records.
const SAMPLE_PARTITIONS: usize = 32;
const SAMPLE_OFFSETS: i64 = 100;
const SAMPLE_BYTES: usize = 32 << 20;

/// The offsets of each partition of a topic. They are `None` if they cannot be listed.
pub(crate) struct Contents(BTreeMap<i32, Option<Range<i64>>>);

impl Contents {
    pub(crate) fn partition_count(&self) -> usize {
        self.0.len()
    }

    /// Returns an upper bound on the number of records, if all partitions are known.
    pub(crate) fn records(&self) -> Option<u64> {
        let length = |range: &Range<i64>| range.end.abs_diff(range.start);
        self.0
            .values()
            .map(|range| range.as_ref().map(length))
            .sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.records() == Some(0)
    }
}

/// Returns a client whose calls end soon, for lookups that a change can do without.
pub(crate) fn with_timeout(admin: &Admin) -> Admin {
    let deadline = Instant::now() + with_latency_allowance(admin.cluster(), TIMEOUT);
    Admin::new(admin.cluster().until(deadline))
}

/// Returns the contents of those topics that can be described.
pub(crate) async fn contents(admin: &Admin, names: &[String]) -> BTreeMap<String, Contents> {
    if names.is_empty() {
        return BTreeMap::new();
    }
    let described = admin.describe_topics(names).await;
    let topics = Vec::from_iter(described.into_values().flatten());

    let mut led = Vec::new();
    for topic in &topics {
        for info in &topic.partitions {
            let partition = TopicPartition::new(&topic.name, info.partition);
            led.extend(info.leader.map(|leader| (partition, leader)));
        }
    }
    let mut ranges = offset_ranges(&with_timeout(admin), &led).await;

    let mut all = BTreeMap::new();
    for topic in topics {
        let partitions = topic.partitions.iter().map(|info| {
            let range = ranges.remove(&TopicPartition::new(&topic.name, info.partition));
            (info.partition, range.and_then(Result::ok))
        });
        let contents = Contents(partitions.collect());
        all.insert(topic.name, contents);
    }
    all
}

/// Returns whether a sample of each topic has a key. It omits the topics that cannot be read.
pub(crate) async fn sample_keys(
    admin: &Admin,
    topics: &[(&String, &Contents)],
) -> BTreeMap<String, bool> {
    let mut ranges = BTreeMap::new();
    for (topic, Contents(partitions)) in topics {
        let with_records = partitions
            .iter()
            .filter_map(|(partition, range)| Some((*partition, range.as_ref()?)))
            .filter(|(_, range)| !range.is_empty());
        for (partition, range) in with_records.take(SAMPLE_PARTITIONS) {
            let newest = range.start.max(range.end - SAMPLE_OFFSETS)..range.end;
            ranges.insert(TopicPartition::new(topic.as_str(), partition), newest);
        }
    }

    let mut has_keys = BTreeMap::<String, bool>::new();
    let mut visit = |partition: &TopicPartition, record: &ConsumerRecord, _: Option<i64>| {
        *has_keys.entry(partition.topic.clone()).or_default() |= record.key.is_some();
        record.offset + 1
    };

    let timeout = with_latency_allowance(admin.cluster(), TIMEOUT);
    let mut denied = BTreeSet::new();
    let mut scanner = Scanner::new(admin.cluster(), timeout, SAMPLE_BYTES, &mut denied);
    let complete = scanner
        .scan(ranges, IsolationLevel::ReadUncommitted, &mut visit)
        .await;

    // A partition may have nothing but the markers of transactions.
    for partition in complete {
        has_keys.entry(partition.topic).or_default();
    }
    has_keys
}
