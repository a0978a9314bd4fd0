//! The assignors of the broker. They get a group's members and topics, and return the partitions of
//! each member. Sources: `PartitionAssignor`, `GroupSpec`, `SubscribedTopicDescriber` of
//! `coordinator.group.api.assignor`.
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

/// The data of one member for an assignor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberSpec {
    pub instance_id: Option<String>,
    pub rack_id: Option<String>,
    /// The existing topics that the member reads. Shared, because most members read the same ones.
    pub subscribed_topics: Arc<BTreeSet<Uuid>>,
    /// The member's part of the previous target assignment.
    pub assignment: TopicPartitions,
}

/// The data of a group for an assignor.
#[derive(Debug)]
pub struct GroupSpec<'a> {
    pub members: BTreeMap<String, MemberSpec>,
    pub subscription_type: SubscriptionType,
    /// The member of each partition in the previous target assignment.
    pub inverted: &'a BTreeMap<Uuid, BTreeMap<i32, String>>,
    /// The partitions that may be assigned, or `None` for all.
    pub assignable: Option<&'a TopicPartitions>,
    /// Contains the numbers of partitions and the racks.
    pub image: &'a MetadataImage,
}

impl GroupSpec<'_> {
    /// Returns the number of the topic's partitions.
    pub fn partition_count(&self, topic: Uuid) -> Result<i32, PartitionAssignorError> {
        let image = self.image.topics.topic_by_id(topic);
        let unknown =
            || PartitionAssignorError(format!("Members are subscribed to topic {topic} which doesn't exist in the topic metadata."));
        image.and_then(|topic| i32::try_from(topic.partition_count()).ok()).ok_or_else(unknown)
    }

    pub fn is_partition_assigned(&self, topic: Uuid, partition: i32) -> bool {
        self.inverted.get(&topic).is_some_and(|owners| owners.contains_key(&partition))
    }

    pub fn is_partition_assignable(&self, topic: Uuid, partition: i32) -> bool {
        self.assignable.is_none_or(|map| map.get(&topic).is_some_and(|partitions| partitions.contains(&partition)))
    }
}

/// Assigns partitions to members.
pub trait PartitionAssignor: Send + Sync {
    /// Returns the name in configs, requests and descriptions.
    fn name(&self) -> &'static str;

    /// Returns the new target assignment. A member that is missing in it gets nothing.
    fn assign(&self, group: &GroupSpec<'_>) -> Result<BTreeMap<String, TopicPartitions>, PartitionAssignorError>;
}

/// Returns the built-in assignor with this name, or with this name of Kafka's class, since
/// `group.consumer.assignors` accepts both.
pub fn consumer_assignor(name: &str) -> Option<&'static dyn PartitionAssignor> {
    match name {
        "uniform" | "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => Some(&UniformAssignor),
        "range" | "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => Some(&RangeAssignor),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
