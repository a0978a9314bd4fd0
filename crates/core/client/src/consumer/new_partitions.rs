//! Decides whether a partition without a committed offset is new to a group that already reads.
//!
//! Unless `auto.offset.reset` is set, such a partition starts at its beginning, and any other at
//! its end. A member has two kinds of evidence: the partition did not exist when it subscribed, or
//! the group has offsets for other partitions of the topic.
//!
//! Differs: Kafka starts all of them at the end, which skips the first records of a new partition.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::MetadataResponse;

use super::state::Subscription;

/// A topic as this member first saw it. One that did not exist has no partitions.
#[derive(Default)]
struct FirstSeen {
    id: Uuid,
    partition_count: usize,
}

#[derive(Default)]
pub(super) struct NewPartitions {
    first_seen: BTreeMap<String, FirstSeen>,
    /// Whether `first_seen` is from a listing of all topics, so that any other topic is new.
    has_all_topics: bool,
    /// The topics that this member began to read before the group had offsets for them. Offsets
    /// that the group has committed since then are no evidence of a new partition.
    first_read: BTreeSet<String>,
    /// Whether the topics of the current subscription have yet to be looked up.
    pub(super) needs_metadata: bool,
}

impl NewPartitions {
    /// Starts a subscription. What is known of the topics that it names is kept.
    pub(super) fn subscribe(&mut self, subscription: &Subscription) {
        let names = |topic: &String| match subscription {
            Subscription::Topics(topics) => topics.contains(topic),
            _ => false,
        };
        self.first_seen.retain(|topic, _| names(topic));
        self.first_read.retain(names);
        self.has_all_topics = false;
        self.needs_metadata = true;
    }

    /// Takes note of a response that has all topics of the subscription.
    pub(super) fn note_metadata(
        &mut self,
        subscription: &Subscription,
        response: &MetadataResponse,
    ) {
        self.needs_metadata = false;
        if self.has_all_topics {
            return;
        }

        for topic in &response.topics {
            let Some(name) = topic.name.as_ref().filter(|name| subscription.covers(name)) else {
                continue;
            };
            let seen = match ErrorCode::from_code(topic.error_code) {
                ErrorCode::None => FirstSeen {
                    id: topic.topic_id,
                    partition_count: topic.partitions.len(),
                },
                // A topic has no leader while it is being created.
                ErrorCode::UnknownTopicOrPartition | ErrorCode::LeaderNotAvailable => {
                    FirstSeen::default()
                }
                _ => continue,
            };
            self.first_seen.entry(name.clone()).or_insert(seen);
        }
        self.has_all_topics = !matches!(subscription, Subscription::Topics(_));
    }

    /// Returns whether a partition without a committed offset is new. `topic_id` is zero if it is
    /// unknown, and `has_offsets` says whether the group has any for the partition's topic.
    pub(super) fn is_new(
        &mut self,
        partition: &TopicPartition,
        topic_id: Uuid,
        has_offsets: bool,
    ) -> bool {
        if !has_offsets {
            self.first_read.insert(partition.topic.clone());
        }

        let has_appeared = match self.first_seen.get(&partition.topic) {
            Some(seen) => {
                let is_recreated = !seen.id.is_zero() && !topic_id.is_zero() && seen.id != topic_id;
                let is_added = usize::try_from(partition.partition)
                    .is_ok_and(|index| index >= seen.partition_count);
                is_recreated || is_added
            }
            None => self.has_all_topics,
        };
        has_appeared || !self.first_read.contains(&partition.topic)
    }
}

#[cfg(test)]
mod tests {
    use ottla_wire::protocol::messages::metadata_response::MetadataResponseTopic;

    use super::*;

    const ID: Uuid = Uuid::from_u128(1);

    /// Returns the state after a subscription that found one partition of `t`.
    fn subscribed(subscription: &Subscription) -> NewPartitions {
        let topic = MetadataResponseTopic {
            name: Some("t".to_owned()),
            topic_id: ID,
            partitions: vec![Default::default()],
            ..Default::default()
        };
        let response = MetadataResponse {
            topics: vec![topic],
            ..Default::default()
        };

        let mut new = NewPartitions::default();
        new.subscribe(subscription);
        new.note_metadata(subscription, &response);
        new
    }

    #[test]
    fn a_partition_is_new_if_it_has_appeared_or_its_topic_has_offsets() {
        let pattern = Subscription::ServerPattern(".*".to_owned());
        for (topic, partition, id, has_offsets, expected) in [
            ("t", 0, ID, false, false),
            ("t", 0, Uuid::ZERO, false, false),
            ("t", 0, ID, true, true),
            ("t", 1, ID, false, true),
            ("t", 0, Uuid::from_u128(2), false, true),
            ("later", 0, Uuid::from_u128(2), false, true),
        ] {
            let partition = TopicPartition::new(topic, partition);
            let is_new = subscribed(&pattern).is_new(&partition, id, has_offsets);
            assert_eq!(is_new, expected, "{partition} {has_offsets}");
        }
    }

    #[test]
    fn the_first_commits_of_a_new_group_make_no_partition_new() {
        let mut new = subscribed(&Subscription::Topics(["t".to_owned()].into()));
        for has_offsets in [false, true] {
            assert!(!new.is_new(&TopicPartition::new("t", 0), ID, has_offsets));
        }
    }
}
