//! `sticky` and `cooperative-sticky`: balanced assignments with minimal partition movement.
//!
//! If all members have subscribed to the same topics, [`constrained`] assigns by quotas; otherwise
//! [`general`] moves partitions until the assignment is balanced. The cooperative assignor leaves
//! out partitions that another member still owns: the owner gives them up first, and the next
//! rebalance assigns them.
//!
//! Source: `AbstractStickyAssignor`, `StickyAssignor`, `CooperativeStickyAssignor`; KIP-54,
//! KIP-429, KIP-881.

mod constrained;
mod general;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use bytes::{BufMut, Bytes, BytesMut};
use ottla_wire::common::java::hash::sort_in_java_hash_map_order;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::codec::{DecodeError, Reader};

use super::{Assignment, Member, TopicRacks, is_rack_aware};

const NO_GENERATION: i32 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Eager,
    Cooperative,
}

struct PreviousAssignment {
    partitions: Vec<TopicPartition>,
    generation: Option<i32>,
}

/// The racks of members and partitions. Empty if racks do not matter.
#[derive(Default)]
struct Racks<'a> {
    of_members: HashMap<&'a str, &'a str>,
    of_partitions: HashMap<TopicPartition, &'a BTreeSet<String>>,
    /// How many members are in a rack of the partition.
    members_in_rack: HashMap<TopicPartition, usize>,
}

impl<'a> Racks<'a> {
    fn new(topics: &'a TopicRacks, members: &'a [Member]) -> Racks<'a> {
        let of_members: HashMap<&str, &str> = members
            .iter()
            .filter_map(|member| Some((member.id.as_str(), member.rack.as_deref()?)))
            .collect();
        if of_members.is_empty() {
            return Racks::default();
        }

        let mut racks = Racks::default();
        for (topic, partitions) in topics {
            for (partition, replica_racks) in partitions.iter().enumerate() {
                let count = of_members
                    .values()
                    .filter(|rack| replica_racks.contains(**rack))
                    .count();
                let partition = TopicPartition::new(topic.as_str(), partition as i32);
                racks.members_in_rack.insert(partition.clone(), count);
                racks.of_partitions.insert(partition, replica_racks);
            }
        }

        let member_racks = of_members.values().copied().collect();
        if is_rack_aware(&member_racks, topics.values().flatten()) {
            racks.of_members = of_members;
        } else {
            racks.of_partitions.clear();
        }
        racks
    }

    fn matter(&self) -> bool {
        !self.of_members.is_empty()
    }

    fn is_off_rack(&self, member: &str, partition: &TopicPartition) -> bool {
        let Some(rack) = self.of_members.get(member) else {
            return false;
        };
        !self
            .of_partitions
            .get(partition)
            .is_some_and(|racks| racks.contains(*rack))
    }

    fn is_in_rack(&self, member: &str, partition: &TopicPartition) -> bool {
        self.of_members.contains_key(member) && !self.is_off_rack(member, partition)
    }
}

/// The partitions that the members claim to own.
struct OwnershipClaims<'a> {
    /// In the iteration order of Java's map of the members.
    owned: Vec<(&'a str, Vec<TopicPartition>)>,
    /// Partitions that two members claim in the same generation.
    disputed: BTreeSet<TopicPartition>,
    same_subscriptions: bool,
    max_generation: i32,
}

pub(super) fn assign(topics: &TopicRacks, members: &[Member], kind: Kind) -> Assignment {
    let previous: Vec<PreviousAssignment> = members
        .iter()
        .map(|member| previous_assignment(member, kind))
        .collect();
    let racks = Racks::new(topics, members);
    let claims = claims(topics, members, &previous);

    let (mut assignment, moving) = if claims.same_subscriptions {
        constrained::assign(topics, &racks, claims)
    } else {
        let assignment = general::assign(topics, members, &previous, &racks, claims);
        let moving = if kind == Kind::Cooperative {
            transferring_partitions(members, &assignment)
        } else {
            BTreeMap::new()
        };
        (assignment, moving)
    };

    // A partition that changes owners stays unassigned until its old owner has revoked it.
    if kind == Kind::Cooperative {
        for (partition, member) in moving {
            if let Some(list) = assignment.get_mut(&member) {
                list.retain(|other| *other != partition);
            }
        }
    }
    assignment
}

/// Collects the members' claims. If two claim a partition, the higher generation wins.
fn claims<'a>(
    topics: &TopicRacks,
    members: &'a [Member],
    previous: &[PreviousAssignment],
) -> OwnershipClaims<'a> {
    let mut claims = OwnershipClaims {
        owned: Vec::new(),
        disputed: BTreeSet::new(),
        same_subscriptions: true,
        max_generation: NO_GENERATION,
    };

    let mut first_subscription: HashSet<&str> = HashSet::new();
    let mut owners: HashMap<TopicPartition, usize> = HashMap::new();
    for (index, (member, before)) in members.iter().zip(previous).enumerate() {
        if first_subscription.is_empty() {
            first_subscription.extend(member.topics.iter().map(String::as_str));
        } else if member.topics.len() != first_subscription.len()
            || !member
                .topics
                .iter()
                .all(|topic| first_subscription.contains(topic.as_str()))
        {
            claims.same_subscriptions = false;
        }

        let generation = before.generation.unwrap_or(NO_GENERATION);
        claims.max_generation = claims.max_generation.max(generation);
        claims.owned.push((&member.id, Vec::new()));

        for partition in before
            .partitions
            .iter()
            .filter(|partition| topics.contains_key(&partition.topic))
        {
            let Some(&other_index) = owners.get(partition) else {
                claims.owned[index].1.push(partition.clone());
                owners.insert(partition.clone(), index);
                continue;
            };

            // Kafka compares with the generation in the subscription itself, which can be lower
            // than the one in the sticky assignor's user data.
            let other_generation = members[other_index].generation.unwrap_or(NO_GENERATION);
            if generation < other_generation {
                continue;
            }
            // On a tie, neither member keeps the partition.
            if generation == other_generation {
                claims.disputed.insert(partition.clone());
            } else {
                claims.owned[index].1.push(partition.clone());
            }
            if let Some(position) = claims.owned[other_index]
                .1
                .iter()
                .position(|owned| owned == partition)
            {
                claims.owned[other_index].1.remove(position);
            }
            owners.insert(partition.clone(), index);
        }
    }

    // Java keeps the claims in a separate hash map, filled in member order.
    sort_in_java_hash_map_order(&mut claims.owned, |(member, _)| *member);
    claims
}

/// Returns the reassigned partitions that their previous owner has not revoked yet.
fn transferring_partitions(
    members: &[Member],
    assignment: &Assignment,
) -> BTreeMap<TopicPartition, String> {
    let mut added = BTreeMap::new();
    let mut revoked = BTreeSet::new();
    for member in members {
        let owned: BTreeSet<&TopicPartition> = member.owned_partitions.iter().collect();
        let assigned: BTreeSet<&TopicPartition> =
            assignment.get(&member.id).into_iter().flatten().collect();
        added.extend(
            assigned
                .difference(&owned)
                .map(|partition| ((*partition).clone(), member.id.clone())),
        );
        revoked.extend(
            owned
                .difference(&assigned)
                .map(|partition| (*partition).clone()),
        );
    }

    added.retain(|partition, _| revoked.contains(partition));
    added
}

/// Returns a member's earlier partitions and generation: from its subscription if cooperative, and
/// from its user data if eager.
fn previous_assignment(member: &Member, kind: Kind) -> PreviousAssignment {
    match kind {
        Kind::Cooperative => {
            let generation = member.generation.or_else(|| {
                let bytes = member.user_data.clone()?;
                Some(Reader::new(bytes).i32().unwrap_or(NO_GENERATION))
            });
            PreviousAssignment {
                partitions: member.owned_partitions.clone(),
                generation,
            }
        }
        Kind::Eager => match member.user_data.clone().filter(|bytes| !bytes.is_empty()) {
            None => PreviousAssignment {
                partitions: Vec::new(),
                generation: None,
            },
            Some(bytes) => match read_user_data(bytes) {
                Ok(previous) => previous,
                Err(_) => PreviousAssignment {
                    partitions: Vec::new(),
                    generation: Some(NO_GENERATION),
                },
            },
        },
    }
}

/// Encodes the user data of the sticky assignor: the partitions by topic, then the generation,
/// which its version 0 does not have.
pub(super) fn write_user_data(partitions: &[TopicPartition], generation: i32) -> Bytes {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics
            .entry(&partition.topic)
            .or_default()
            .push(partition.partition);
    }

    let mut bytes = BytesMut::new();
    bytes.put_i32(topics.len() as i32);
    for (topic, partitions) in topics {
        // The cast is safe: topic names are at most 249 bytes.
        bytes.put_i16(topic.len() as i16);
        bytes.put_slice(topic.as_bytes());
        bytes.put_i32(partitions.len() as i32);
        for partition in partitions {
            bytes.put_i32(partition);
        }
    }
    bytes.put_i32(generation);
    bytes.freeze()
}

fn read_user_data(bytes: Bytes) -> Result<PreviousAssignment, DecodeError> {
    let mut reader = Reader::new(bytes);
    let topics = reader.array(false, "previous_assignment", |reader| {
        let topic = reader.string(false, "topic")?;
        let partitions = reader.array(false, "partitions", |reader| reader.i32())?;
        Ok((topic, partitions))
    })?;
    let generation = reader.i32().ok();

    let partitions = topics.into_iter().flat_map(|(topic, partitions)| {
        partitions
            .into_iter()
            .map(move |index| TopicPartition::new(topic.clone(), index))
    });
    Ok(PreviousAssignment {
        partitions: partitions.collect(),
        generation,
    })
}
