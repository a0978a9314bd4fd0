//! Formats assigned partitions as text and as JSON.

use std::collections::BTreeMap;

use ottla_cli::output::MISSING;
use ottla_wire::common::topic_partition::TopicPartition;
use serde::Serialize;

/// Serializes the partitions as a map from topic name to partition numbers.
pub(crate) fn as_names<S: serde::Serializer>(
    partitions: &[TopicPartition],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    numbers_by_topic(partitions).serialize(serializer)
}

/// Formats partitions as `a:0,1;b:2`.
pub(crate) fn assignment_text(partitions: &[TopicPartition]) -> String {
    if partitions.is_empty() {
        return MISSING.to_owned();
    }

    let mut texts: Vec<String> = numbers_by_topic(partitions)
        .into_iter()
        .map(|(topic, mut numbers)| {
            numbers.sort_unstable();
            let numbers: Vec<String> = numbers.iter().map(ToString::to_string).collect();
            format!("{topic}:{}", numbers.join(","))
        })
        .collect();

    // Kafka sorts the formatted strings, including the colon after the topic name.
    texts.sort();
    texts.join(";")
}

fn numbers_by_topic(partitions: &[TopicPartition]) -> BTreeMap<&str, Vec<i32>> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics
            .entry(&partition.topic)
            .or_default()
            .push(partition.partition);
    }
    topics
}
