//! The range assignor of consumer groups. Each member gets a range of adjacent partitions of every
//! topic. The members have the same order for all topics, so partitions with the same number in
//! topics of the same size go to the same member. Source: `assignor.RangeAssignor`.

use std::collections::BTreeMap;

use ottla_wire::common::uuid::Uuid;

use super::{GroupSpec, PartitionAssignor, PartitionAssignorError, TopicPartitions};

/// Kafka's `range` assignor.
#[derive(Debug)]
pub struct RangeAssignor;

/// Splits a topic's partitions into one contiguous range per subscriber.
struct RangeSplitter {
    partitions: i32,
    subscribers: i32,
    /// The first partition of the next range.
    next: i32,
    /// The number of members so far that got one partition more than the others.
    extras_given: i32,
}

impl RangeSplitter {
    fn next_range(&mut self) -> std::ops::Range<i32> {
        let mut quota = self.partitions / self.subscribers;
        if self.extras_given < self.partitions % self.subscribers {
            self.extras_given += 1;
            quota += 1;
        }
        let start = self.next;
        self.next = (start + quota).min(self.partitions);
        start..self.next
    }
}

impl PartitionAssignor for RangeAssignor {
    fn name(&self) -> &'static str {
        "range"
    }

    fn assign(
        &self,
        group: &GroupSpec<'_>,
    ) -> Result<BTreeMap<String, TopicPartitions>, PartitionAssignorError> {
        let mut topics: BTreeMap<Uuid, RangeSplitter> = BTreeMap::new();
        for member in group.members.values() {
            for &topic in member.subscribed_topics.iter() {
                if let Some(splitter) = topics.get_mut(&topic) {
                    splitter.subscribers += 1;
                } else {
                    let partitions = group.partition_count(topic)?;
                    topics.insert(
                        topic,
                        RangeSplitter {
                            partitions,
                            subscribers: 1,
                            next: 0,
                            extras_given: 0,
                        },
                    );
                }
            }
        }

        // Sort static members first, by instance id, so they keep their partitions across restarts.
        let mut members: Vec<_> = group.members.iter().collect();
        members.sort_by_key(|(id, member)| {
            (
                member.instance_id.is_none(),
                member.instance_id.as_ref().unwrap_or(id),
            )
        });

        let mut assignment = BTreeMap::new();
        for (id, member) in members {
            let mut partitions = TopicPartitions::new();
            for topic in member.subscribed_topics.iter() {
                let Some(splitter) = topics.get_mut(topic) else {
                    continue;
                };
                let range = splitter.next_range();
                if !range.is_empty() {
                    partitions.insert(*topic, range.collect());
                }
            }
            assignment.insert(id.clone(), partitions);
        }

        Ok(assignment)
    }
}
