//! The uniform assignor of consumer groups. All members get the same number of partitions, and keep
//! as many of their previous ones as possible. Sources: `assignor.UniformAssignor`,
//! `UniformHomogeneousAssignmentBuilder`.

use std::collections::BTreeMap;

use ottla_wire::common::uuid::Uuid;

use super::{
    GroupSpec, PartitionAssignor, PartitionAssignorError, SubscriptionType, TopicPartitions,
    uniform_heterogeneous,
};

/// Kafka's `uniform` assignor.
#[derive(Debug)]
pub struct UniformAssignor;

impl PartitionAssignor for UniformAssignor {
    fn name(&self) -> &'static str {
        "uniform"
    }

    fn assign(
        &self,
        group: &GroupSpec<'_>,
    ) -> Result<BTreeMap<String, TopicPartitions>, PartitionAssignorError> {
        if group.members.is_empty() {
            return Ok(BTreeMap::new());
        }
        match group.subscription_type {
            SubscriptionType::Homogeneous => assign_homogeneous(group),
            SubscriptionType::Heterogeneous => uniform_heterogeneous::assign(group),
        }
    }
}

/// Assigns partitions when all members subscribe to the same topics.
fn assign_homogeneous(
    group: &GroupSpec<'_>,
) -> Result<BTreeMap<String, TopicPartitions>, PartitionAssignorError> {
    let Some(first_member) = group.members.values().next() else {
        return Ok(BTreeMap::new());
    };
    let topics = &first_member.subscribed_topics;
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }

    let mut unassigned: Vec<(Uuid, i32)> = Vec::new();
    let mut total = 0usize;
    for &topic in topics.iter() {
        let partitions = group.partition_count(topic)?;
        unassigned.extend(
            (0..partitions)
                .filter(|&partition| !group.is_partition_assigned(topic, partition))
                .map(|partition| (topic, partition)),
        );
        total += usize::try_from(partitions).unwrap_or(0);
    }

    let member_count = group.members.len();
    let quota = total / member_count;
    let mut extras_left = total % member_count;

    let mut assignment = BTreeMap::new();
    let mut unfilled: Vec<(&String, usize)> = Vec::new();
    for (index, (id, member)) in group.members.iter().enumerate() {
        // Each member in turn may claim one of the extra partitions (the division's remainder). An
        // extra is consumed if the member takes it, or if all remaining members need one.
        let mut has_extra = extras_left > 0;
        let mut capacity = if has_extra { quota + 1 } else { quota };

        let mut kept = TopicPartitions::new();
        for (&topic, partitions) in &member.assignment {
            if !topics.contains(&topic) {
                continue;
            }
            for &partition in partitions {
                if capacity > 0 {
                    capacity -= 1;
                    kept.entry(topic).or_default().insert(partition);
                } else {
                    unassigned.push((topic, partition));
                }
            }
        }

        // Leave the extra to a later member, which may be able to keep a partition with it.
        if capacity > 0 && has_extra && member_count - index > extras_left {
            capacity -= 1;
            has_extra = false;
        }
        if has_extra {
            extras_left -= 1;
        }

        if capacity > 0 {
            unfilled.push((id, capacity));
        }

        assignment.insert(id.clone(), kept);
    }

    let mut unassigned = unassigned.into_iter();
    for (id, capacity) in unfilled {
        let Some(partitions) = assignment.get_mut(id) else {
            continue;
        };
        for (topic, partition) in unassigned.by_ref().take(capacity) {
            partitions.entry(topic).or_default().insert(partition);
        }
    }

    if unassigned.next().is_some() {
        return Err(PartitionAssignorError(
            "Partitions were left unassigned".to_owned(),
        ));
    }

    Ok(assignment)
}
