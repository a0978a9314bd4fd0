//! The logs by partition, with the number of logs in each directory.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use ottla_wire::common::topic_partition::TopicPartition;

use crate::storage::log::Log;

#[derive(Clone)]
pub(super) struct HostedLog {
    /// The index of the directory.
    pub(super) dir: usize,
    pub(super) log: Arc<Log>,
}

/// Invariant: `counts` holds the number of logs in each directory.
#[derive(Default)]
pub(super) struct LogsByPartition {
    logs: BTreeMap<TopicPartition, HostedLog>,
    counts: BTreeMap<usize, usize>,
    /// The number of logs that were ever inserted.
    pub(super) insertions: u64,
}

impl LogsByPartition {
    pub(super) fn insert(&mut self, topic_partition: TopicPartition, hosted: HostedLog) {
        self.insertions += 1;
        *self.counts.entry(hosted.dir).or_default() += 1;
        if let Some(old) = self.logs.insert(topic_partition, hosted) {
            self.decrement_count(&old);
        }
    }

    pub(super) fn remove(&mut self, topic_partition: &TopicPartition) -> Option<HostedLog> {
        let removed = self.logs.remove(topic_partition)?;
        self.decrement_count(&removed);
        Some(removed)
    }

    fn decrement_count(&mut self, hosted: &HostedLog) {
        *self
            .counts
            .get_mut(&hosted.dir)
            .expect("each log was counted when it came") -= 1;
    }

    pub(super) fn count_in(&self, dir: usize) -> usize {
        self.counts.get(&dir).copied().unwrap_or(0)
    }
}

impl Deref for LogsByPartition {
    type Target = BTreeMap<TopicPartition, HostedLog>;

    fn deref(&self) -> &BTreeMap<TopicPartition, HostedLog> {
        &self.logs
    }
}
