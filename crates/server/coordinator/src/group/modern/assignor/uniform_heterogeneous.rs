//! The uniform assignor for members with different subscriptions. Members keep their previous
//! partitions if they still read them. Each partition without an owner goes to the topic's
//! subscriber with the fewest partitions. Then partitions move, topic by topic, from the most to
//! the least loaded subscriber, until the loads of each topic's subscribers differ by one at most
//! or the limit of rounds is reached. Source: `UniformHeterogeneousAssignmentBuilder`.
//!
//! Invariant: `loads` holds the number of partitions that each member has in `owners`.

use std::cmp::Ordering;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::uuid::Uuid;

use super::{GroupSpec, PartitionAssignorError, TopicPartitions};

/// The maximum number of passes over all topics. Overlapping subscriptions converge slowly.
const MAX_ROUNDS: usize = 16;

struct Topic {
    id: Uuid,
    /// The indexes of the members subscribed to this topic.
    subscribers: Vec<usize>,
    /// The index of each partition's owner.
    owners: Vec<Option<usize>>,
}

pub(super) fn assign(
    group: &GroupSpec<'_>,
) -> Result<BTreeMap<String, TopicPartitions>, PartitionAssignorError> {
    let mut topics: BTreeMap<Uuid, Topic> = BTreeMap::new();
    for (index, member) in group.members.values().enumerate() {
        for &id in member.subscribed_topics.iter() {
            let topic = match topics.entry(id) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => {
                    let partitions = usize::try_from(group.partition_count(id)?).unwrap_or(0);
                    entry.insert(Topic {
                        id,
                        subscribers: Vec::new(),
                        owners: vec![None; partitions],
                    })
                }
            };
            topic.subscribers.push(index);
        }
    }

    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }

    // Members keep their previous partitions of the topics that they still subscribe to.
    let mut loads = vec![0usize; group.members.len()];
    for (index, member) in group.members.values().enumerate() {
        for (topic, partitions) in &member.assignment {
            if !member.subscribed_topics.contains(topic) {
                continue;
            }
            let Some(topic) = topics.get_mut(topic) else {
                continue;
            };
            for &partition in partitions {
                if let Ok(partition) = usize::try_from(partition)
                    && let Some(owner) = topic.owners.get_mut(partition)
                    && owner.is_none()
                {
                    *owner = Some(index);
                    loads[index] += 1;
                }
            }
        }
    }

    let mut topics: Vec<Topic> = topics.into_values().collect();
    topics.sort_by(assignment_order);
    for topic in &mut topics {
        place_unassigned(topic, &mut loads);
    }

    balance(&mut topics, &mut loads);
    Ok(build_assignment(group, &topics))
}

/// Sorts topics with more partitions per subscriber first, then those with fewer subscribers.
fn assignment_order(a: &Topic, b: &Topic) -> Ordering {
    // Cross-multiplying compares the two ratios without rounding.
    let a_share = a.owners.len() * b.subscribers.len();
    let b_share = b.owners.len() * a.subscribers.len();
    b_share
        .cmp(&a_share)
        .then(a.subscribers.len().cmp(&b.subscribers.len()))
        .then(a.id.cmp(&b.id))
}

/// Returns a topic's subscribers as (load, member), the least loaded first.
fn subscribers_by_load(topic: &Topic, loads: &[usize]) -> BTreeSet<(usize, usize)> {
    topic
        .subscribers
        .iter()
        .map(|&member| (loads[member], member))
        .collect()
}

/// Gives each partition without an owner to the least loaded subscriber.
fn place_unassigned(topic: &mut Topic, loads: &mut [usize]) {
    let mut queue = subscribers_by_load(topic, loads);
    for owner in topic.owners.iter_mut().filter(|owner| owner.is_none()) {
        let Some((load, member)) = queue.pop_first() else {
            return;
        };
        *owner = Some(member);
        loads[member] = load + 1;
        queue.insert((load + 1, member));
    }
}

fn balance(topics: &mut [Topic], loads: &mut [usize]) {
    for _ in 0..MAX_ROUNDS {
        let mut moved = 0;
        for topic in topics
            .iter_mut()
            .filter(|topic| topic.subscribers.len() > 1)
        {
            moved += balance_topic(topic, loads);
        }
        if moved == 0 {
            return;
        }
    }
}

/// Moves the topic's partitions from the most to the least loaded members. Returns how many.
fn balance_topic(topic: &mut Topic, loads: &mut [usize]) -> usize {
    let mut partitions_of: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (partition, owner) in topic.owners.iter().enumerate() {
        partitions_of
            .entry(owner.unwrap_or(usize::MAX))
            .or_default()
            .push(partition);
    }

    // Any subscriber can receive a partition, but only an owner can give one up.
    // Both sets hold (load, member index), least loaded first.
    let mut receivers = subscribers_by_load(topic, loads);
    let mut donors: BTreeSet<(usize, usize)> = topic
        .subscribers
        .iter()
        .filter(|member| partitions_of.contains_key(member))
        .map(|&member| (loads[member], member))
        .collect();

    let mut moved = 0;
    while let (Some(&(from_load, from)), Some(&(to_load, to))) = (donors.last(), receivers.first())
    {
        if from_load <= to_load + 1 {
            break;
        }

        let Some(partition) = partitions_of.get_mut(&from).and_then(Vec::pop) else {
            // This member owns no more partitions of this topic, so skip it.
            donors.pop_last();
            continue;
        };

        topic.owners[partition] = Some(to);
        partitions_of.entry(to).or_default().push(partition);

        for (member, load) in [(from, from_load - 1), (to, to_load + 1)] {
            receivers.remove(&(loads[member], member));
            donors.remove(&(loads[member], member));
            loads[member] = load;
            receivers.insert((load, member));
            donors.insert((load, member));
        }
        moved += 1;
    }

    moved
}

fn build_assignment(group: &GroupSpec<'_>, topics: &[Topic]) -> BTreeMap<String, TopicPartitions> {
    let ids: Vec<&String> = group.members.keys().collect();
    let mut assignment: BTreeMap<String, TopicPartitions> = ids
        .iter()
        .map(|&id| (id.clone(), TopicPartitions::new()))
        .collect();
    for topic in topics {
        for (partition, owner) in topic.owners.iter().enumerate() {
            let Some(partitions) = owner.and_then(|owner| assignment.get_mut(ids[owner])) else {
                continue;
            };
            partitions
                .entry(topic.id)
                .or_default()
                .extend(i32::try_from(partition));
        }
    }
    assignment
}
