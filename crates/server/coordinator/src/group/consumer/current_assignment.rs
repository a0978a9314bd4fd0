//! Reconciles a member with its target assignment. Source: `CurrentAssignmentBuilder`.
//!
//! A member first revokes the partitions it is losing, while still in its old epoch. It then moves
//! to the new epoch and receives its unowned target partitions. It receives the remaining
//! partitions as their previous owners revoke them.
//!
//! Invariant: a partition is only assigned to a member when no other member has it.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

use super::{ConsumerGroup, ConsumerGroupMember, PartitionEpochs};
use crate::group::GroupError;
use crate::group::modern::{MemberState, TopicPartitions};

/// The inputs for reconciling a member with its target assignment.
pub(super) struct Reconciliation<'a> {
    pub(super) group: &'a ConsumerGroup,
    pub(super) target_epoch: i32,
    pub(super) target: &'a TopicPartitions,
    /// The member's subscribed topics, excluding nonexistent ones.
    pub(super) subscribed_topics: BTreeSet<Uuid>,
    pub(super) has_subscription_changed: bool,
    /// The owned partitions listed in the heartbeat, or `None` if omitted.
    pub(super) owned: Option<&'a TopicPartitions>,
}

impl Reconciliation<'_> {
    /// Performs one reconciliation step and returns the member's resulting state.
    pub(super) fn next(
        &self,
        member: &ConsumerGroupMember,
    ) -> Result<ConsumerGroupMember, GroupError> {
        match member.state {
            MemberState::Stable if member.member_epoch != self.target_epoch => {
                Ok(self.advance(member, member.member_epoch))
            }
            MemberState::Stable if self.has_subscription_changed => {
                Ok(self.drop_unsubscribed(member))
            }
            MemberState::Stable => Ok(member.clone()),
            MemberState::UnrevokedPartitions
                if self.owns_any(&member.partitions_pending_revocation) =>
            {
                if self.has_subscription_changed {
                    Ok(self.drop_unsubscribed(member))
                } else {
                    Ok(member.clone())
                }
            }
            MemberState::UnrevokedPartitions | MemberState::UnreleasedPartitions => {
                Ok(self.advance(member, member.member_epoch))
            }
            // A member in an unknown state can only continue if it owns nothing.
            MemberState::Unknown if self.owned.is_some_and(BTreeMap::is_empty) => {
                Ok(self.advance(member, self.target_epoch))
            }
            MemberState::Unknown => Err(GroupError::new(
                ErrorCode::FencedMemberEpoch,
                "The consumer group member is in a unknown state. The member must abandon all its \
                 partitions and rejoin.",
            )),
        }
    }

    /// Returns whether the member owns any of `partitions`. Assumes so if `owned` is `None`.
    fn owns_any(&self, partitions: &PartitionEpochs) -> bool {
        let Some(owned) = self.owned else { return true };
        owned.iter().any(|(topic, owned)| {
            partitions.get(topic).is_some_and(|pending| {
                owned
                    .iter()
                    .any(|partition| pending.contains_key(partition))
            })
        })
    }

    /// Removes unsubscribed topics from the assignment without waiting for a new target.
    fn drop_unsubscribed(&self, member: &ConsumerGroupMember) -> ConsumerGroupMember {
        let mut next = member.clone();
        next.assigned_partitions
            .retain(|topic, _| self.subscribed_topics.contains(topic));
        if next.assigned_partitions.len() == member.assigned_partitions.len() {
            return next;
        }

        let mut pending = member.partitions_pending_revocation.clone();
        for (topic, epochs) in &member.assigned_partitions {
            if !self.subscribed_topics.contains(topic) {
                pending.entry(*topic).or_default().extend(epochs);
            }
        }

        next.set_epoch(member.member_epoch);
        if self.owns_any(&pending) {
            next.state = MemberState::UnrevokedPartitions;
            next.partitions_pending_revocation = pending;
        }

        next
    }

    /// Computes the member's next assignment by comparing the current one with the target.
    /// `member_epoch` is the epoch in which it stays if it must first revoke partitions.
    fn advance(&self, member: &ConsumerGroupMember, member_epoch: i32) -> ConsumerGroupMember {
        let mut assigned = PartitionEpochs::new();
        let mut to_revoke = PartitionEpochs::new();
        let mut to_assign = TopicPartitions::new();
        let mut has_unreleased = false;

        let topics: BTreeSet<Uuid> = self
            .target
            .keys()
            .chain(member.assigned_partitions.keys())
            .copied()
            .collect();
        for topic in topics {
            let target = self
                .target
                .get(&topic)
                .filter(|_| self.subscribed_topics.contains(&topic));
            let current = member.assigned_partitions.get(&topic);

            for (&partition, &epoch) in current.into_iter().flatten() {
                let kept = target.is_some_and(|target| target.contains(&partition));
                let destination = if kept { &mut assigned } else { &mut to_revoke };
                destination
                    .entry(topic)
                    .or_default()
                    .insert(partition, epoch);
            }

            for &partition in target.into_iter().flatten() {
                if current.is_some_and(|current| current.contains_key(&partition)) {
                    continue;
                }
                let is_revoked_by_member = member
                    .partitions_pending_revocation
                    .get(&topic)
                    .is_some_and(|pending| pending.contains_key(&partition));
                if is_revoked_by_member || self.group.partition_epoch(topic, partition).is_none() {
                    to_assign.entry(topic).or_default().insert(partition);
                } else {
                    has_unreleased = true;
                }
            }
        }

        // The member gets no new partitions until it has revoked the old ones.
        let mut next = member.clone();
        if !to_revoke.is_empty() && self.owns_any(&to_revoke) {
            next.state = MemberState::UnrevokedPartitions;
            next.set_epoch(member_epoch);
            next.assigned_partitions = assigned;
            next.partitions_pending_revocation = to_revoke;
            return next;
        }

        for (topic, partitions) in to_assign {
            let epochs = assigned.entry(topic).or_default();
            for partition in partitions {
                epochs.insert(partition, self.target_epoch);
            }
        }

        next.state = if has_unreleased {
            MemberState::UnreleasedPartitions
        } else {
            MemberState::Stable
        };
        next.set_epoch(self.target_epoch);
        next.assigned_partitions = assigned;
        next.partitions_pending_revocation = PartitionEpochs::new();
        next
    }
}
