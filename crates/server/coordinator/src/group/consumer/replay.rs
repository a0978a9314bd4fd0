//! Applies the records of consumer groups to the state. Source: the `replay` methods of
//! `GroupMetadataManager`.
//!
//! A compacted log may contain tombstones for unknown keys, and a member's records may appear out
//! of order. Replay therefore ignores inconsistent records instead of failing.

use std::collections::BTreeSet;

use super::{ConsumerGroup, LEAVE_GROUP_MEMBER_EPOCH, PartitionEpochs, ResolvedRegex};
use crate::group::modern::TopicPartitions;
use crate::group::records::GroupRecord;
use crate::group::{Group, GroupShard, GroupType, empty_since};

impl GroupShard {
    /// Applies a record of a consumer group, and ignores other records.
    pub(in crate::group) fn replay_consumer_group(&mut self, record: GroupRecord) {
        let (group_id, has_value) = match &record {
            GroupRecord::ConsumerGroupMetadata(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::ConsumerGroupPartitionMetadata(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::ConsumerGroupTargetAssignmentMember(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::ConsumerGroupRegularExpression(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            _ => return,
        };

        // A tombstone does not create the group.
        let new_group = |id: &str| Group::Consumer(Box::new(ConsumerGroup::new(id)));
        let Some(Group::Consumer(group)) =
            self.persisted_group(&group_id, GroupType::Consumer, has_value, new_group)
        else {
            return;
        };

        if matches!(record, GroupRecord::ConsumerGroupMetadata(_, None)) {
            let old_topics = topic_names(group);
            self.groups.remove(&group_id);
            self.subscriptions_changed(&group_id, &old_topics, &BTreeSet::new());
            return;
        }

        let changes_topics = matches!(
            record,
            GroupRecord::ConsumerGroupMemberMetadata(..)
                | GroupRecord::ConsumerGroupRegularExpression(..)
        );
        let old_topics = if changes_topics {
            topic_names(group)
        } else {
            BTreeSet::new()
        };
        group.replay(record);

        if changes_topics {
            let new_topics = topic_names(group);
            self.subscriptions_changed(&group_id, &old_topics, &new_topics);
        }
    }
}

fn topic_names(group: &ConsumerGroup) -> BTreeSet<String> {
    group
        .common
        .subscribed_topics()
        .names()
        .map(str::to_owned)
        .collect()
}

impl ConsumerGroup {
    /// Applies one of this group's records. The caller handles the group's own tombstone.
    pub(super) fn replay(&mut self, record: GroupRecord) {
        match record {
            GroupRecord::ConsumerGroupMetadata(_, Some(value)) => {
                self.common.group_epoch = value.epoch;
                self.common.metadata_hash = value.metadata_hash;
            }
            GroupRecord::ConsumerGroupPartitionMetadata(_, value) => {
                self.has_subscription_metadata_record = value.is_some()
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, Some(value)) => {
                let mut member = self.member_or_new(&key.member_id);
                member.update_metadata(value);
                self.put_member(member);
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, None) => {
                self.remove_member(&key.member_id)
            }
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(_, Some(value)) => {
                self.common.assignment_epoch = value.assignment_epoch;
                self.common.assignment_timestamp_ms = value.assignment_timestamp;
                self.empty_since_ms = empty_since::read(&value.unknown_tagged_fields);
            }
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(_, None) => {
                self.common.assignment_epoch = -1;
                self.common.assignment_timestamp_ms = 0;
            }
            GroupRecord::ConsumerGroupTargetAssignmentMember(key, Some(value)) => {
                let topics = value
                    .topic_partitions
                    .into_iter()
                    .map(|topic| (topic.topic_id, topic.partitions.into_iter().collect()));
                self.common
                    .put_target_assignment(&key.member_id, topics.collect::<TopicPartitions>());
            }
            GroupRecord::ConsumerGroupTargetAssignmentMember(key, None) => {
                self.common.remove_target_assignment(&key.member_id)
            }
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, Some(value)) => {
                let mut member = self.member_or_new(&key.member_id);
                member.update_assignment(value);
                self.put_member(member);
            }
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, None) => {
                let Some(mut member) = self.member(&key.member_id).cloned() else {
                    return;
                };
                member.member_epoch = LEAVE_GROUP_MEMBER_EPOCH;
                member.previous_member_epoch = LEAVE_GROUP_MEMBER_EPOCH;
                member.assigned_partitions = PartitionEpochs::new();
                member.partitions_pending_revocation = PartitionEpochs::new();
                self.put_member(member);
            }
            GroupRecord::ConsumerGroupRegularExpression(key, Some(value)) => {
                let resolved = ResolvedRegex {
                    topics: value.topics.into_iter().collect(),
                    version: value.version,
                    timestamp_ms: value.timestamp,
                };
                self.put_resolved_regex(&key.regular_expression, resolved);
            }
            GroupRecord::ConsumerGroupRegularExpression(key, None) => {
                self.remove_resolved_regex(&key.regular_expression)
            }
            _ => {}
        }
    }
}
