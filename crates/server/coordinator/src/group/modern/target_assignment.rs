//! Computes the next target assignment of a group. Source: `TargetAssignmentBuilder`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_log::metadata::image::MetadataImage;
use ottla_wire::common::uuid::Uuid;

use super::assignor::{GroupSpec, MemberSpec, PartitionAssignor, PartitionAssignorError};
use super::{ModernGroup, ModernMember, SubscriptionType, TopicPartitions};

/// The inputs for computing a group's target assignment.
pub struct TargetAssignment<'a, M> {
    pub group: &'a ModernGroup<M>,
    pub assignor: &'a dyn PartitionAssignor,
    pub subscription_type: SubscriptionType,
    pub image: &'a MetadataImage,
    /// The member with the current request's changes, which are not in the group yet.
    pub updated: Option<&'a M>,
    /// The static member that `updated` replaces, and whose assignment it inherits.
    pub replaced: Option<&'a str>,
    /// The partitions that may be assigned, or `None` for all.
    pub assignable: Option<&'a TopicPartitions>,
}

/// A target assignment and its difference from the previous one.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ComputedAssignment {
    /// The members whose target assignment is new or changed and must be written.
    pub changed: Vec<(String, TopicPartitions)>,
    pub all: BTreeMap<String, TopicPartitions>,
}

impl<M: ModernMember> TargetAssignment<'_, M> {
    /// Computes the assignment. `topics_of` returns a member's topics, including regex matches.
    pub fn compute(
        &self,
        topics_of: impl Fn(&M) -> Cow<'_, BTreeSet<String>>,
    ) -> Result<ComputedAssignment, PartitionAssignorError> {
        // Most members have the same subscription, so each one is resolved to ids only once.
        let mut resolved: BTreeMap<BTreeSet<String>, Arc<BTreeSet<Uuid>>> = BTreeMap::new();
        let mut spec = |member: &M, assignment: TopicPartitions| {
            let names = topics_of(member);
            let subscribed_topics = match resolved.get(names.as_ref()) {
                Some(ids) => Arc::clone(ids),
                None => {
                    let topics = names
                        .iter()
                        .filter_map(|name| self.image.topics.topic(name));
                    let ids = Arc::new(topics.map(|topic| topic.id).collect());
                    resolved.insert(names.into_owned(), Arc::clone(&ids));
                    ids
                }
            };

            MemberSpec {
                instance_id: member.instance_id().map(str::to_owned),
                rack_id: member.rack_id().map(str::to_owned),
                subscribed_topics,
                assignment,
            }
        };

        let mut members = BTreeMap::new();
        for (id, member) in self.group.members() {
            let is_updated = self
                .updated
                .is_some_and(|updated| updated.member_id() == id);
            if !is_updated && self.replaced != Some(id) {
                members.insert(id.clone(), spec(member, self.group.target_assignment(id)));
            }
        }

        if let Some(updated) = self.updated {
            let id = updated.member_id();
            let assignment = self.group.target_assignment(self.replaced.unwrap_or(id));
            members.insert(id.to_owned(), spec(updated, assignment));
        }

        let group = GroupSpec {
            members,
            subscription_type: self.subscription_type,
            inverted: self.group.inverted_target(),
            assignable: self.assignable,
            image: self.image,
        };

        let mut assigned = self.assignor.assign(&group)?;
        let mut computed = ComputedAssignment::default();
        for id in group.members.into_keys() {
            let mut assignment = assigned.remove(&id).unwrap_or_default();
            assignment.retain(|_, partitions| !partitions.is_empty());
            if self.group.target().get(&id) != Some(&assignment) {
                computed.changed.push((id.clone(), assignment.clone()));
            }
            computed.all.insert(id, assignment);
        }

        Ok(computed)
    }
}
