//! The assignor of share groups, which may assign a partition to any number of members. Sources:
//! `SimpleAssignor`, `SimpleHomogeneousAssignmentBuilder`, `SimpleHeterogeneousAssignmentBuilder`.
//!
//! Each partition gets about the same number of members, and each member about the same number of
//! partitions. Members keep their partitions if possible. If members read different topics, each
//! topic is shared separately.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_wire::common::uuid::Uuid;

use super::{
    GroupSpec, MemberSpec, PartitionAssignor, PartitionAssignorError, SubscriptionType,
    TopicPartitions,
};

/// Kafka's `simple` assignor for share groups.
#[derive(Clone, Copy, Debug)]
pub struct SimpleAssignor;

impl PartitionAssignor for SimpleAssignor {
    fn name(&self) -> &'static str {
        "simple"
    }

    fn assign(
        &self,
        group: &GroupSpec<'_>,
    ) -> Result<BTreeMap<String, TopicPartitions>, PartitionAssignorError> {
        let topics: BTreeSet<Uuid> = group
            .members
            .values()
            .flat_map(|member| member.subscribed_topics.iter().copied())
            .collect();

        let mut targets: BTreeMap<Uuid, Vec<(Uuid, i32)>> = BTreeMap::new();
        for &topic in &topics {
            let partitions = 0..group.partition_count(topic)?;
            let assignable =
                partitions.filter(|&partition| group.is_partition_assignable(topic, partition));
            targets.insert(
                topic,
                assignable.map(|partition| (topic, partition)).collect(),
            );
        }

        let mut assigned: Vec<BTreeSet<(Uuid, i32)>> = group
            .members
            .values()
            .map(|member| retained_partitions(group, member))
            .collect();

        if group.subscription_type == SubscriptionType::Homogeneous {
            let all: Vec<usize> = (0..assigned.len()).collect();
            let targets: Vec<(Uuid, i32)> = targets.into_values().flatten().collect();
            balance(&targets, &all, &mut assigned);
        } else {
            for (topic, targets) in targets {
                let members = group
                    .members
                    .values()
                    .enumerate()
                    .filter(|(_, member)| member.subscribed_topics.contains(&topic));
                let members: Vec<usize> = members.map(|(index, _)| index).collect();
                balance(&targets, &members, &mut assigned);
            }
        }

        let assignment = |partitions: BTreeSet<(Uuid, i32)>| {
            let mut topics = TopicPartitions::new();
            for (topic, partition) in partitions {
                topics.entry(topic).or_default().insert(partition);
            }
            topics
        };
        let member_ids = group.members.keys().cloned();
        Ok(member_ids
            .zip(assigned.into_iter().map(assignment))
            .collect())
    }
}

/// Returns the member's previous partitions that it still subscribes to and that may be assigned.
fn retained_partitions(group: &GroupSpec<'_>, member: &MemberSpec) -> BTreeSet<(Uuid, i32)> {
    member
        .assignment
        .iter()
        .filter(|(topic, _)| member.subscribed_topics.contains(topic))
        .flat_map(|(&topic, partitions)| {
            partitions.iter().map(move |&partition| (topic, partition))
        })
        .filter(|&(topic, partition)| group.is_partition_assignable(topic, partition))
        .collect()
}

/// Shares `targets` evenly among `members`, which are indexes into `assigned`.
fn balance(targets: &[(Uuid, i32)], members: &[usize], assigned: &mut [BTreeSet<(Uuid, i32)>]) {
    if targets.is_empty() || members.is_empty() {
        return;
    }

    // Each partition gets the same number of members. The remainder is spread over the members.
    let members_per_partition = members.len().div_ceil(targets.len());
    let total = members_per_partition * targets.len();
    // Rounding the running total makes the members' shares add up to `total`.
    let share_of_first = |count: usize| (total * count).div_ceil(members.len());
    let desired: Vec<usize> = (0..members.len())
        .map(|index| share_of_first(index + 1) - share_of_first(index))
        .collect();

    // Take partitions away from the members that have too many.
    let target_set: BTreeSet<(Uuid, i32)> = targets.iter().copied().collect();
    let mut counts = Vec::with_capacity(members.len());
    for (&member, &desired) in members.iter().zip(&desired) {
        let current: Vec<(Uuid, i32)> = assigned[member]
            .intersection(&target_set)
            .copied()
            .collect();
        let surplus = current.len().saturating_sub(desired);
        for partition in &current[..surplus] {
            assigned[member].remove(partition);
        }
        counts.push(current.len() - surplus);
    }

    // Take members away from the partitions that have too many.
    let mut holders: BTreeMap<(Uuid, i32), BTreeSet<usize>> = targets
        .iter()
        .map(|&target| (target, BTreeSet::new()))
        .collect();
    for (index, &member) in members.iter().enumerate() {
        for target in assigned[member].intersection(&target_set) {
            if let Some(holders) = holders.get_mut(target) {
                holders.insert(index);
            }
        }
    }
    for (target, holders) in &mut holders {
        while holders.len() > members_per_partition
            && let Some(index) = holders.pop_first()
        {
            assigned[members[index]].remove(target);
            counts[index] -= 1;
        }
    }

    // Give the partitions that have too few members to the unfilled members in turn.
    let mut unfilled: VecDeque<usize> = (0..members.len())
        .filter(|&index| counts[index] < desired[index])
        .collect();
    for (target, holders) in &mut holders {
        let mut skipped = 0;
        while holders.len() < members_per_partition && skipped < unfilled.len() {
            let Some(index) = unfilled.pop_front() else {
                break;
            };
            let already_holds = !holders.insert(index);
            if already_holds {
                unfilled.push_back(index);
                skipped += 1;
                continue;
            }

            skipped = 0;
            assigned[members[index]].insert(*target);
            counts[index] += 1;
            if counts[index] < desired[index] {
                unfilled.push_back(index);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_log::metadata::delta::MetadataDelta;
    use ottla_log::metadata::image::{MetadataImage, Provenance};
    use ottla_wire::protocol::messages::{PartitionRecord, TopicRecord};

    use super::super::MemberSpec;
    use super::*;
    use crate::group::modern::assignor::SubscriptionType::{Heterogeneous, Homogeneous};

    const T1: Uuid = Uuid::from_u128(1);
    const T2: Uuid = Uuid::from_u128(2);

    fn image(topics: &[(Uuid, i32)]) -> MetadataImage {
        let mut delta = MetadataDelta::new(Arc::default());
        for &(topic_id, partitions) in topics {
            delta
                .replay(
                    &TopicRecord {
                        name: topic_id.to_string(),
                        topic_id,
                        ..Default::default()
                    }
                    .into(),
                )
                .expect("a topic");

            for partition_id in 0..partitions {
                delta
                    .replay(
                        &PartitionRecord {
                            partition_id,
                            topic_id,
                            ..Default::default()
                        }
                        .into(),
                    )
                    .expect("a partition");
            }
        }

        delta.apply(Provenance::default())
    }

    type Members<'a> = Vec<(&'a str, Vec<Uuid>, TopicPartitions)>;

    fn assign(
        image: &MetadataImage,
        kind: SubscriptionType,
        members: Members<'_>,
    ) -> BTreeMap<String, TopicPartitions> {
        let members = members.into_iter().map(|(id, topics, assignment)| {
            let subscribed_topics = Arc::new(topics.into_iter().collect());
            (
                id.to_owned(),
                MemberSpec {
                    subscribed_topics,
                    assignment,
                    ..MemberSpec::default()
                },
            )
        });

        let inverted = BTreeMap::new();
        let group = GroupSpec {
            members: members.collect(),
            subscription_type: kind,
            inverted: &inverted,
            assignable: None,
            image,
        };
        SimpleAssignor.assign(&group).expect("an assignment")
    }

    fn partitions(topic: Uuid, partitions: impl IntoIterator<Item = i32>) -> TopicPartitions {
        TopicPartitions::from([(topic, partitions.into_iter().collect())])
    }

    #[test]
    fn single_partition_is_shared_by_all_members() {
        let image = image(&[(T1, 1)]);
        let members = ["a", "b", "c"]
            .map(|id| (id, vec![T1], TopicPartitions::new()))
            .to_vec();
        let assigned = assign(&image, Homogeneous, members);
        assert!(
            assigned
                .values()
                .all(|assignment| *assignment == partitions(T1, [0])),
            "{assigned:?}"
        );
    }

    #[test]
    fn partitions_are_spread_evenly_and_kept() {
        let image = image(&[(T1, 4)]);
        let alone = assign(
            &image,
            Homogeneous,
            vec![("a", vec![T1], TopicPartitions::new())],
        );
        assert_eq!(alone["a"], partitions(T1, 0..4));

        let two = assign(
            &image,
            Homogeneous,
            vec![
                ("a", vec![T1], alone["a"].clone()),
                ("b", vec![T1], TopicPartitions::new()),
            ],
        );
        assert_eq!((two["a"][&T1].len(), two["b"][&T1].len()), (2, 2));
        assert!(two["a"][&T1].is_disjoint(&two["b"][&T1]));

        let again = assign(
            &image,
            Homogeneous,
            vec![
                ("a", vec![T1], two["a"].clone()),
                ("b", vec![T1], two["b"].clone()),
            ],
        );
        assert_eq!(again, two);

        let back = assign(&image, Homogeneous, vec![("a", vec![T1], two["a"].clone())]);
        assert_eq!(back["a"], partitions(T1, 0..4));
    }

    #[test]
    fn every_partition_is_assigned_for_any_group_size() {
        for (count, members) in [(3, 2), (2, 3), (5, 7), (7, 5), (1, 4), (6, 3)] {
            let image = image(&[(T1, count)]);
            let names: Vec<String> = (0..members).map(|at| format!("m{at}")).collect();
            let assigned = assign(
                &image,
                Homogeneous,
                names
                    .iter()
                    .map(|id| (id.as_str(), vec![T1], TopicPartitions::new()))
                    .collect(),
            );

            let had: BTreeSet<i32> = assigned
                .values()
                .filter_map(|assignment| assignment.get(&T1))
                .flatten()
                .copied()
                .collect();
            assert_eq!(had.len() as i32, count);
            assert!(
                assigned.values().all(|assignment| !assignment.is_empty()),
                "{count} partitions, {members} members: {assigned:?}"
            );
        }
    }

    #[test]
    fn members_get_only_subscribed_topics() {
        let image = image(&[(T1, 2), (T2, 3)]);
        let held = partitions(T2, 0..3);
        let assigned = assign(
            &image,
            Heterogeneous,
            vec![
                ("a", vec![T1], held),
                ("b", vec![T1, T2], TopicPartitions::new()),
            ],
        );
        assert_eq!(assigned["a"].keys().copied().collect::<Vec<_>>(), [T1]);
        assert_eq!(assigned["b"][&T2], (0..3).collect());
        assert!(assign(&image, Heterogeneous, Vec::new()).is_empty());
    }
}
