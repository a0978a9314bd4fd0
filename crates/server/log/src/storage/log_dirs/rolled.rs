//! Syncs rolled segments in the background. Source: `UnifiedLog.roll` (`flush-log`).

use std::collections::BTreeSet;
use std::task::{Context, Poll};

use ottla_wire::common::topic_partition::TopicPartition;

use super::LogDirs;

impl LogDirs {
    /// Returns the partitions that have rolled since the last call, or wakes the task at the next
    /// roll. Only one task may call it.
    pub fn poll_rolled(&self, context: &Context<'_>) -> Poll<BTreeSet<TopicPartition>> {
        self.chores.poll_rolled(context.waker())
    }

    /// Syncs the rolled segments of a partition, and those of its copy if it is being moved.
    pub fn flush_rolled(&self, topic_partition: &TopicPartition) {
        let future = self.future(topic_partition).map(|hosted| hosted.log);
        for log in self.log(topic_partition).into_iter().chain(future) {
            // Ignore errors, which have already taken the directory offline.
            let _ = log.flush_rolled();
        }
    }
}
