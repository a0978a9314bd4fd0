//! Divides partitions among the members of a group. The results are exactly those of Kafka's
//! assignors, including the order of Java's hash maps where it makes a difference.
//!
//! Source: `RangeAssignor`, `RoundRobinAssignor`, `StickyAssignor`, `CooperativeStickyAssignor`,
//! KIP-54, KIP-429, KIP-881 (racks).

mod range;
mod round_robin;
mod sticky;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_wire::common::java::hash::sort_in_java_hash_map_order;
use ottla_wire::common::topic_partition::TopicPartition;

/// A built-in assignor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    Range,
    RoundRobin,
    Sticky,
    CooperativeSticky,
}

/// A group member's subscription, as input to an assignor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub id: String,
    pub group_instance_id: Option<String>,
    pub topics: Vec<String>,
    /// Assignor-specific data.
    pub user_data: Option<Bytes>,
    pub owned_partitions: Vec<TopicPartition>,
    /// The generation in which the member owned the partitions.
    pub generation: Option<i32>,
    pub rack: Option<String>,
}

impl Member {
    /// Returns a sort key: static members first, by instance id, then the others by member id.
    fn order(&self) -> (bool, &str) {
        match &self.group_instance_id {
            Some(instance) => (false, instance),
            None => (true, &self.id),
        }
    }
}

/// The existing topics, with the racks of each partition's replicas.
pub type TopicRacks = BTreeMap<String, Vec<BTreeSet<String>>>;

/// Partitions by member id. Every member has an entry.
pub type Assignment = BTreeMap<String, Vec<TopicPartition>>;

impl Assignor {
    /// Returns the assignor with this protocol name or Java class name.
    pub fn parse(text: &str) -> Option<Assignor> {
        match text
            .strip_prefix("org.apache.kafka.clients.consumer.")
            .unwrap_or(text)
        {
            "range" | "RangeAssignor" => Some(Assignor::Range),
            "roundrobin" | "RoundRobinAssignor" => Some(Assignor::RoundRobin),
            "sticky" | "StickyAssignor" => Some(Assignor::Sticky),
            "cooperative-sticky" | "CooperativeStickyAssignor" => Some(Assignor::CooperativeSticky),
            _ => None,
        }
    }

    /// Returns the name in the protocol.
    pub fn name(self) -> &'static str {
        match self {
            Assignor::Range => "range",
            Assignor::RoundRobin => "roundrobin",
            Assignor::Sticky => "sticky",
            Assignor::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// Returns whether members may keep their partitions while the group rebalances.
    pub fn is_cooperative(self) -> bool {
        self == Assignor::CooperativeSticky
    }

    /// Divides the partitions of `topics` among `members`, which must be in the order of the
    /// coordinator's list. A subscribed topic that is not in `topics` does not exist yet.
    pub fn assign(self, topics: &TopicRacks, members: &[Member]) -> Assignment {
        let wanted = |topic: &str| {
            members
                .iter()
                .any(|member| member.topics.iter().any(|subscribed| subscribed == topic))
        };
        let topics: TopicRacks = topics
            .iter()
            .filter(|(topic, racks)| !racks.is_empty() && wanted(topic))
            .map(clone_entry)
            .collect::<BTreeMap<_, _>>();
        if members.is_empty() {
            return Assignment::new();
        }

        // Kafka breaks ties by the members' hash map order, so reproduce that order.
        let mut members = members.to_vec();
        sort_in_java_hash_map_order(&mut members, |member| member.id.as_str());

        match self {
            Assignor::Range => range::assign(&topics, &members),
            Assignor::RoundRobin => round_robin::assign(&topics, &members),
            Assignor::Sticky => sticky::assign(&topics, &members, sticky::Kind::Eager),
            Assignor::CooperativeSticky => {
                sticky::assign(&topics, &members, sticky::Kind::Cooperative)
            }
        }
    }

    /// Returns the data that a member sends to the assignor when it joins: its last assignment
    /// (`None` if there was none) and the generation of that assignment (-1 if there was none).
    pub fn user_data(self, assigned: Option<&[TopicPartition]>, generation: i32) -> Option<Bytes> {
        match self {
            Assignor::Range | Assignor::RoundRobin => None,
            Assignor::Sticky => Some(sticky::write_user_data(assigned?, generation)),
            Assignor::CooperativeSticky => Some(Bytes::copy_from_slice(&generation.to_be_bytes())),
        }
    }
}

fn clone_entry<K: Clone, V: Clone>((key, value): (&K, &V)) -> (K, V) {
    (key.clone(), value.clone())
}

fn empty_assignment(members: &[Member]) -> Assignment {
    members
        .iter()
        .map(|member| (member.id.clone(), Vec::new()))
        .collect()
}

/// Returns whether to use rack-aware assignment: members and replicas share a rack, and some
/// partition is not replicated to every rack.
fn is_rack_aware<'a>(
    member_racks: &BTreeSet<&str>,
    mut partition_racks: impl Iterator<Item = &'a BTreeSet<String>> + Clone,
) -> bool {
    let all: BTreeSet<&str> = partition_racks
        .clone()
        .flatten()
        .map(String::as_str)
        .collect();
    if member_racks.is_disjoint(&all) {
        return false;
    }
    partition_racks.any(|racks| racks.len() != all.len())
}

#[cfg(test)]
mod tests;
