//! Groups that change their protocol while they have members (KIP-848). A classic group becomes a
//! consumer group when the first member with the new protocol joins. It becomes a classic group
//! again when the last such member has left and classic members remain. Sources:
//! `validateOnlineUpgrade`, `convertToConsumerGroup`, `validateOnlineDowngrade*`,
//! `convertToClassicGroup` of `GroupMetadataManager`, `ConsumerGroup.fromClassicGroup`,
//! `ClassicGroup.fromConsumerGroup`.
//!
//! In both directions a single batch of records removes the old group and writes the new one.
//! Replaying them makes the change.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::ConsumerProtocolAssignment;
use ottla_wire::protocol::messages::consumer_group_member_metadata_value::{
    ClassicMemberMetadata, ClassicProtocol,
};
use ottla_wire::protocol::messages::consumer_protocol_assignment::TopicPartition;

use super::member::with_epoch;
use super::{ConsumerGroup, ConsumerGroupMember, records};
use crate::group::modern::topics::Topics;
use crate::group::modern::{MemberState, TopicPartitions};
use crate::group::records::{GroupRecord, group_metadata_record, group_metadata_tombstone};
use crate::group::{
    AfterCommit, CONSUMER_PROTOCOL_TYPE, ClassicGroup, ClassicGroupMember, ClassicGroupState,
    ConversionToClassic, Effects, Group, GroupError, GroupShard, MemberProtocol, subscription,
};
use crate::timers::Now;

/// A consumer group moved out of the shard for one operation, so that both can be borrowed.
pub(super) struct DetachedGroup {
    pub(super) group: Box<ConsumerGroup>,
    origin: GroupOrigin,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum GroupOrigin {
    /// An existing group, which is put back into the shard after the operation.
    Shard,
    /// A new group, created when the operation's records are replayed.
    New,
    /// A group being upgraded. The classic group remains until the records are replayed.
    ClassicGroup,
}

impl GroupShard {
    pub(super) fn detach_group(&mut self, group_id: &str) -> Result<DetachedGroup, GroupError> {
        self.consumer_group(group_id)?;
        match self.groups.remove(group_id) {
            Some(Group::Consumer(group)) => Ok(DetachedGroup {
                group,
                origin: GroupOrigin::Shard,
            }),
            // Unreachable: the group type was checked above.
            _ => Err(GroupError::not_found(format!(
                "Group {group_id} is not a consumer group."
            ))),
        }
    }

    /// Detaches the group for a heartbeat. If `create` is set, may create the group or upgrade a
    /// classic group, appending the necessary records to `records`.
    pub(super) fn detach_or_create_group(
        &mut self,
        group_id: &str,
        create: bool,
        records: &mut Vec<GroupRecord>,
    ) -> Result<DetachedGroup, GroupError> {
        let new = |origin| DetachedGroup {
            group: Box::new(ConsumerGroup::new(group_id)),
            origin,
        };
        match self.groups.get(group_id) {
            Some(Group::Consumer(_)) => self.detach_group(group_id),
            None if create => Ok(new(GroupOrigin::New)),
            None => Err(GroupError::not_found(format!(
                "Consumer group {group_id} not found."
            ))),
            Some(Group::Classic(group)) if create && group.is_in(ClassicGroupState::Empty) => {
                records.push(group_metadata_tombstone(group_id));
                Ok(new(GroupOrigin::New))
            }
            Some(Group::Classic(group)) if create => {
                self.check_upgrade(group)?;

                let mut upgraded = to_consumer_group(group, &self.topics)?;
                let topics = upgraded.common.subscribed_topics().names();
                upgraded.common.metadata_hash = self.topics.group_hash(topics);

                records.push(group_metadata_tombstone(group_id));
                records::add_group_records(&upgraded, records);
                Ok(DetachedGroup {
                    group: Box::new(upgraded),
                    origin: GroupOrigin::ClassicGroup,
                })
            }
            Some(_) => Err(GroupError::not_found(format!(
                "Group {group_id} is not a consumer group."
            ))),
        }
    }

    /// Ends an operation on a detached group. If it `succeeded`, its records will be written.
    pub(super) fn reattach_group(
        &mut self,
        now: Now,
        detached: DetachedGroup,
        succeeded: bool,
        effects: &mut Effects,
    ) {
        let group_id = detached.group.group_id().to_owned();
        match detached.origin {
            GroupOrigin::Shard => {
                self.groups
                    .insert(group_id, Group::Consumer(detached.group));
            }
            GroupOrigin::ClassicGroup if succeeded => {
                tracing::info!(
                    group = group_id,
                    "upgrading classic group to a consumer group"
                );
                if let Some(Group::Classic(classic)) = self.groups.get_mut(&group_id) {
                    classic.fail_parked_requests(ErrorCode::RebalanceInProgress, effects);
                }

                for member in detached.group.members() {
                    let session_timeout_ms = member.classic_session_timeout_ms();
                    self.schedule_session(now, &group_id, &member.member_id, session_timeout_ms);
                }
            }
            GroupOrigin::ClassicGroup | GroupOrigin::New => {}
        }
    }

    fn check_upgrade(&self, group: &ClassicGroup) -> Result<(), GroupError> {
        let group_id = group.group_id();
        let refused = |why: &str| {
            tracing::info!(
                group = group_id,
                why,
                "cannot upgrade classic group to a consumer group"
            );
            Err(GroupError::not_found(format!(
                "Cannot upgrade classic group {group_id} to consumer group because {why}."
            )))
        };

        if !self.config.consumer_migration_policy.allows_upgrade() {
            refused("online upgrade is disabled")
        } else if !group.uses_consumer_group_protocol() {
            refused("the group does not use the consumer embedded protocol")
        } else if group.members().count() > self.config.consumer_max_size {
            refused("the group size exceeds the consumer group maximum size")
        } else {
            Ok(())
        }
    }

    /// Returns whether the group may downgrade once the `leaving` members have left.
    pub(super) fn may_downgrade_without(
        &self,
        group: &ConsumerGroup,
        leaving: &[&ConsumerGroupMember],
    ) -> bool {
        let remaining = group.common.members().len() - leaving.len();
        group.are_all_classic_except(leaving)
            && remaining > 0
            && self.may_downgrade_to(group, remaining)
    }

    /// Returns whether the group may downgrade once a classic member replaces `replaced`.
    pub(super) fn may_downgrade_replacing(
        &self,
        group: &ConsumerGroup,
        replaced: &ConsumerGroupMember,
    ) -> bool {
        let members = group.common.members().len();
        !replaced.uses_classic_protocol()
            && group.classic_members == members - 1
            && self.may_downgrade_to(group, members)
    }

    fn may_downgrade_to(&self, group: &ConsumerGroup, members: usize) -> bool {
        let is_allowed = self.config.consumer_migration_policy.allows_downgrade()
            && members <= self.config.max_size;
        if !is_allowed {
            tracing::info!(
                group = group.group_id(),
                members,
                "cannot downgrade consumer group to a classic group"
            );
        }
        is_allowed
    }

    /// Converts the group to a classic one without the members in `leaving`. `joining` is a static
    /// member that replaces another.
    /// `rebalance` makes the classic group start a rebalance once the conversion is committed.
    pub(super) fn downgrade(
        &mut self,
        now: Now,
        group: &ConsumerGroup,
        leaving: &[&ConsumerGroupMember],
        joining: Option<&ConsumerGroupMember>,
        rebalance: bool,
        effects: &mut Effects,
    ) -> Result<ConversionToClassic, GroupError> {
        let group_id = group.group_id();
        let replaced =
            joining.and_then(|joining| group.static_member(joining.instance_id.as_deref()?));
        let old_and_new_id = joining
            .zip(replaced)
            .map(|(joining, replaced)| (replaced.member_id.as_str(), joining.member_id.as_str()));
        records::group_tombstones(group, old_and_new_id, &mut effects.records);

        let mut classic = ClassicGroup::empty(group_id, Some(now.wall_ms));
        classic.state = ClassicGroupState::Stable;
        classic.generation_id = group.common.group_epoch();
        classic.protocol_type = Some(CONSUMER_PROTOCOL_TYPE.to_owned());

        let is_removed = |member: &ConsumerGroupMember| {
            leaving
                .iter()
                .chain(&replaced)
                .any(|leaving| leaving.member_id == member.member_id)
        };
        let remaining = group.members().filter(|member| !is_removed(member));
        for member in remaining.chain(joining) {
            classic.add(to_classic_member(member));
        }
        classic.protocol_name = classic.select_protocol();

        // Encode each member's target assignment in the version of its own subscription.
        let protocol = classic.protocol_name.clone().unwrap_or_default();
        let mut assignments = BTreeMap::new();
        for member in classic.members() {
            let target = match old_and_new_id {
                Some((old, new)) if new == member.member_id => group.common.target_assignment(old),
                _ => group.common.target_assignment(&member.member_id),
            };

            let version = member
                .metadata(&protocol)
                .and_then(subscription::version)
                .ok_or_else(|| {
                    GroupError::not_found(format!(
                        "Cannot downgrade the classic group {group_id}: the embedded consumer \
                         protocol is malformed."
                    ))
                })?;

            let encoded =
                subscription::encode_assignment(&self.protocol_assignment(&target), version);
            assignments.insert(member.member_id.clone(), encoded);
        }

        let record = group_metadata_record(&classic, |member| {
            assignments
                .get(&member.member_id)
                .cloned()
                .unwrap_or_default()
        });
        effects.records.push(record);
        tracing::info!(
            group = group_id,
            generation = classic.generation_id,
            "downgrading consumer group to a classic group"
        );

        let protocols = classic
            .members()
            .map(|member| (member.member_id.clone(), member.protocols.clone()))
            .collect();
        let conversion = ConversionToClassic {
            group_id: group_id.to_owned(),
            protocols,
            rebalance,
        };
        effects.after_commit = Some(AfterCommit::ConvertedToClassic(Box::new(
            conversion.clone(),
        )));
        Ok(conversion)
    }

    /// Completes a committed downgrade: starts the members' sessions and restores the state that
    /// the group's record lacks.
    pub(in crate::group) fn converted_to_classic(
        &mut self,
        now: Now,
        conversion: ConversionToClassic,
    ) -> Effects {
        let ConversionToClassic {
            group_id,
            protocols,
            rebalance,
        } = conversion;
        if self.classic_group(&group_id).is_none() {
            return Effects::default();
        }

        for (member_id, _) in &protocols {
            self.cancel_member_timers(&group_id, member_id);
        }

        self.with_group(now, &group_id, |group, context| {
            // The record stores only the selected protocol. A member with more has rejoined since.
            for (member_id, protocols) in protocols {
                let Some(member) = group
                    .member(&member_id)
                    .filter(|member| member.protocols.len() == 1)
                    .cloned()
                else {
                    continue;
                };

                group.update_member(
                    &member_id,
                    protocols,
                    member.rebalance_timeout_ms,
                    member.session_timeout_ms,
                    member.awaiting_join,
                );
            }

            for member_id in group.member_ids() {
                group.renew_session(&member_id, context);
            }

            if rebalance && group.is_in(ClassicGroupState::Stable) {
                group.prepare_rebalance("downgrade from a consumer group", context);
            }
        })
    }

    /// Converts an assignment to the name-based classic format, omitting deleted topics.
    pub(super) fn protocol_assignment(
        &self,
        partitions: &TopicPartitions,
    ) -> ConsumerProtocolAssignment {
        let topic = |(&id, partitions): (&Uuid, &BTreeSet<i32>)| {
            Some(TopicPartition {
                topic: self.topics.topic_by_id(id)?.name.clone(),
                partitions: partitions.iter().copied().collect(),
                ..TopicPartition::default()
            })
        };
        ConsumerProtocolAssignment {
            assigned_partitions: partitions.iter().filter_map(topic).collect(),
            ..Default::default()
        }
    }
}

fn to_classic_member(member: &ConsumerGroupMember) -> ClassicGroupMember {
    let classic = member.classic.clone().unwrap_or_default();
    let protocol = |protocol: ClassicProtocol| MemberProtocol {
        name: protocol.name,
        metadata: protocol.metadata,
    };

    ClassicGroupMember {
        member_id: member.member_id.clone(),
        group_instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        session_timeout_ms: classic.session_timeout_ms,
        protocol_type: CONSUMER_PROTOCOL_TYPE.to_owned(),
        protocols: classic
            .supported_protocols
            .into_iter()
            .map(protocol)
            .collect(),
        assignment: bytes::Bytes::new(),
        is_new: false,
        awaiting_join: None,
        awaiting_sync: None,
    }
}

/// Converts a classic group to a consumer group. The members keep their partitions, and their
/// generation becomes the epoch.
fn to_consumer_group(classic: &ClassicGroup, topics: &Topics) -> Result<ConsumerGroup, GroupError> {
    let group_id = classic.group_id();
    let malformed = || {
        GroupError::not_found(format!(
            "Cannot upgrade classic group {group_id} to consumer group because the embedded \
             consumer protocol is malformed."
        ))
    };

    let generation_id = classic.generation_id();
    let mut group = ConsumerGroup::new(group_id);
    group.common.group_epoch = generation_id;
    group.common.assignment_epoch = generation_id;

    for member in classic.members() {
        let mut assigned = TopicPartitions::new();
        if !member.assignment.is_empty() {
            let assignment =
                subscription::decode_assignment(&member.assignment).ok_or_else(malformed)?;
            if assignment.user_data.is_some_and(|data| !data.is_empty()) {
                return Err(GroupError::not_found(format!(
                    "Cannot upgrade classic group {group_id} to consumer group because an \
                     unsupported custom assignor is in use. Please refer to the documentation or \
                     switch to a default assignor before re-attempting the upgrade."
                )));
            }

            for topic in assignment.assigned_partitions {
                if let Some(known) = topics.topic(&topic.topic) {
                    assigned.insert(known.id, topic.partitions.into_iter().collect());
                }
            }
        }

        let protocol = classic.protocol_name().unwrap_or("");
        let subscription = member
            .metadata(protocol)
            .and_then(subscription::subscription)
            .ok_or_else(malformed)?;

        let mut converted = ConsumerGroupMember::new(&member.member_id);
        converted.member_epoch = generation_id;
        converted.previous_member_epoch = generation_id;
        converted.state = MemberState::Stable;
        converted.instance_id.clone_from(&member.group_instance_id);
        converted.rack_id = subscription.rack_id.filter(|rack| !rack.is_empty());
        converted.rebalance_timeout_ms = member.rebalance_timeout_ms;
        converted.client_id.clone_from(&member.client_id);
        converted.client_host.clone_from(&member.client_host);
        converted.subscribed_topic_names = subscription.topics.into_iter().collect();
        converted.assigned_partitions = with_epoch(&assigned, generation_id);
        converted.classic = Some(ClassicMemberMetadata {
            session_timeout_ms: member.session_timeout_ms,
            supported_protocols: member.protocols.iter().map(to_classic_protocol).collect(),
            ..ClassicMemberMetadata::default()
        });

        group
            .common
            .put_target_assignment(&member.member_id, assigned);
        group.put_member(converted);
    }

    Ok(group)
}

fn to_classic_protocol(protocol: &MemberProtocol) -> ClassicProtocol {
    ClassicProtocol {
        name: protocol.name.clone(),
        metadata: protocol.metadata.clone(),
        ..ClassicProtocol::default()
    }
}
