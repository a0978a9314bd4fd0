//! The identifier of a topic partition.

use std::collections::BTreeMap;
use std::fmt;

/// A topic name and partition index, ordered by topic first and displayed as `topic-partition`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TopicPartition {
    pub topic: String,
    pub partition: i32,
}

impl TopicPartition {
    pub fn new(topic: impl Into<String>, partition: i32) -> TopicPartition {
        TopicPartition {
            topic: topic.into(),
            partition,
        }
    }
}

/// Groups entries by topic, as requests and responses need them.
pub fn by_topic<K: Ord, T>(entries: impl IntoIterator<Item = (K, T)>) -> BTreeMap<K, Vec<T>> {
    let mut topics: BTreeMap<K, Vec<T>> = BTreeMap::new();
    for (topic, entry) in entries {
        topics.entry(topic).or_default().push(entry);
    }
    topics
}

/// Pairs each partition with the result of `value` for it.
pub fn with_each<T>(
    partitions: impl IntoIterator<Item = TopicPartition>,
    value: impl Fn(&TopicPartition) -> T,
) -> Vec<(TopicPartition, T)> {
    let pair = |partition| {
        let value = value(&partition);
        (partition, value)
    };
    partitions.into_iter().map(pair).collect()
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}
