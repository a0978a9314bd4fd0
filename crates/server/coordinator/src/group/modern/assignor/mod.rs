//! Server-side partition assignors. Sources: `PartitionAssignor`, `GroupSpec`,
//! `SubscribedTopicDescriber` of `coordinator.group.api.assignor`.
//!
//! Invariant: an assignment depends only on its input, so it is the same on every coordinator.

mod range;
mod simple;
mod uniform;
mod uniform_heterogeneous;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use range::RangeAssignor;
pub use simple::SimpleAssignor;
pub use uniform::UniformAssignor;

use ottla_log::metadata::image::MetadataImage;
use ottla_wire::common::uuid::Uuid;

use super::{SubscriptionType, TopicPartitions};

/// Why no assignment could be computed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct PartitionAssignorError(pub String);

/// A member's subscription and assignment, as input to an assignor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberSpec {
    pub instance_id: Option<String>,
    pub rack_id: Option<String>,
    /// The subscribed topics that exist. Shared, because most subscriptions are identical.
    pub subscribed_topics: Arc<BTreeSet<Uuid>>,
    /// The member's part of the previous target assignment.
    pub assignment: TopicPartitions,
}

/// The group state that is passed to an assignor.
#[derive(Debug)]
pub struct GroupSpec<'a> {
    pub members: BTreeMap<String, MemberSpec>,
    pub subscription_type: SubscriptionType,
    /// The owner of each partition in the previous target assignment.
    pub inverted: &'a BTreeMap<Uuid, BTreeMap<i32, String>>,
    /// The partitions that may be assigned, or `None` for all.
    pub assignable: Option<&'a TopicPartitions>,
    /// The cluster metadata, used for partition counts and racks.
    pub image: &'a MetadataImage,
}

impl GroupSpec<'_> {
    pub fn partition_count(&self, topic: Uuid) -> Result<i32, PartitionAssignorError> {
        let image = self.image.topics.topic_by_id(topic);
        let unknown = || {
            PartitionAssignorError(format!(
                "Members are subscribed to topic {topic} which doesn't exist in the topic metadata."
            ))
        };
        image
            .and_then(|topic| i32::try_from(topic.partition_count()).ok())
            .ok_or_else(unknown)
    }

    pub fn is_partition_assigned(&self, topic: Uuid, partition: i32) -> bool {
        self.inverted
            .get(&topic)
            .is_some_and(|owners| owners.contains_key(&partition))
    }

    pub fn is_partition_assignable(&self, topic: Uuid, partition: i32) -> bool {
        self.assignable.is_none_or(|map| {
            map.get(&topic)
                .is_some_and(|partitions| partitions.contains(&partition))
        })
    }
}

/// Assigns partitions to members.
pub trait PartitionAssignor: Send + Sync {
    /// Returns the assignor name used in configs, requests and describe responses.
    fn name(&self) -> &'static str;

    /// Computes the target assignment. Members omitted from the result get no partitions.
    fn assign(
        &self,
        group: &GroupSpec<'_>,
    ) -> Result<BTreeMap<String, TopicPartitions>, PartitionAssignorError>;
}

/// Looks up a built-in assignor by name or Kafka class name, like `group.consumer.assignors`.
pub fn consumer_assignor(name: &str) -> Option<&'static dyn PartitionAssignor> {
    match name {
        "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => {
            Some(&UniformAssignor)
        }
        "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => {
            Some(&RangeAssignor)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests;
