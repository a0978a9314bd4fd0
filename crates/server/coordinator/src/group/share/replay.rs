//! Applies the records of share groups to the state. Source: the `replay` methods of
//! `GroupMetadataManager`.
//!
//! Compaction can leave inconsistent records, so replay ignores them instead of failing.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::share_group_state_partition_metadata_value::TopicPartitionsInfo;

use super::{InitTopic, ShareGroup, ShareGroupMember, StatePartitions};
use crate::group::modern::{LEAVE_GROUP_MEMBER_EPOCH, TopicPartitions};
use crate::group::records::GroupRecord;
use crate::group::{Group, GroupShard, GroupType};

impl GroupShard {
    /// Applies a record of a share group, and ignores other records.
    pub(in crate::group) fn replay_share_group(&mut self, record: GroupRecord) {
        let (group_id, has_value) = match &record {
            GroupRecord::ShareGroupMetadata(key, value) => (key.group_id.clone(), value.is_some()),
            GroupRecord::ShareGroupMemberMetadata(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::ShareGroupTargetAssignmentMetadata(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::ShareGroupTargetAssignmentMember(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::ShareGroupStatePartitionMetadata(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            _ => return,
        };

        // A tombstone does not create the group.
        let new_group = |id: &str| Group::Share(Box::new(ShareGroup::new(id)));
        let Some(Group::Share(group)) =
            self.persisted_group(&group_id, GroupType::Share, has_value, new_group)
        else {
            return;
        };

        if matches!(record, GroupRecord::ShareGroupMetadata(_, None)) {
            let old_topics = topic_names(group);
            self.groups.remove(&group_id);
            self.share_initializing.remove(&group_id);
            self.subscriptions_changed(&group_id, &old_topics, &BTreeSet::new());
            return;
        }

        let changes_topics = matches!(record, GroupRecord::ShareGroupMemberMetadata(..));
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

fn by_topic_id(topics: Vec<TopicPartitionsInfo>) -> BTreeMap<Uuid, InitTopic> {
    let topics = topics.into_iter().map(|info| {
        let topic = InitTopic {
            name: info.topic_name,
            partitions: info.partitions.into_iter().collect(),
        };
        (info.topic_id, topic)
    });
    topics.collect()
}

fn topic_names(group: &ShareGroup) -> BTreeSet<String> {
    group
        .common
        .subscribed_topics()
        .names()
        .map(str::to_owned)
        .collect()
}

impl ShareGroup {
    /// Applies one of this group's records. The caller handles the group's own tombstone.
    fn replay(&mut self, record: GroupRecord) {
        match record {
            GroupRecord::ShareGroupMetadata(_, Some(value)) => {
                self.common.group_epoch = value.epoch;
                self.common.metadata_hash = value.metadata_hash;
            }
            GroupRecord::ShareGroupMemberMetadata(key, Some(value)) => {
                let mut member = self
                    .member(&key.member_id)
                    .cloned()
                    .unwrap_or_else(|| ShareGroupMember::new(&key.member_id));
                member.update_metadata(value);
                self.common.put_member(member);
            }
            GroupRecord::ShareGroupMemberMetadata(key, None) => {
                self.common.remove_member(&key.member_id);
            }
            GroupRecord::ShareGroupTargetAssignmentMetadata(_, Some(value)) => {
                self.common.assignment_epoch = value.assignment_epoch;
                self.common.assignment_timestamp_ms = value.assignment_timestamp;
            }
            GroupRecord::ShareGroupTargetAssignmentMetadata(_, None) => {
                self.common.assignment_epoch = -1;
                self.common.assignment_timestamp_ms = 0;
            }
            GroupRecord::ShareGroupTargetAssignmentMember(key, Some(value)) => {
                let topics = value
                    .topic_partitions
                    .into_iter()
                    .map(|topic| (topic.topic_id, topic.partitions.into_iter().collect()));
                self.common
                    .put_target_assignment(&key.member_id, topics.collect::<TopicPartitions>());
            }
            GroupRecord::ShareGroupTargetAssignmentMember(key, None) => {
                self.common.remove_target_assignment(&key.member_id)
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, Some(value)) => {
                let mut member = self
                    .member(&key.member_id)
                    .cloned()
                    .unwrap_or_else(|| ShareGroupMember::new(&key.member_id));
                member.update_assignment(value);
                self.common.put_member(member);
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, None) => {
                let Some(mut member) = self.member(&key.member_id).cloned() else {
                    return;
                };
                member.member_epoch = LEAVE_GROUP_MEMBER_EPOCH;
                member.previous_member_epoch = LEAVE_GROUP_MEMBER_EPOCH;
                member.assigned_partitions = TopicPartitions::new();
                self.common.put_member(member);
            }
            GroupRecord::ShareGroupStatePartitionMetadata(_, value) => {
                self.state_partitions = value.map(|value| StatePartitions {
                    initializing: by_topic_id(value.initializing_topics),
                    initialized: by_topic_id(value.initialized_topics),
                    deleting: value
                        .deleting_topics
                        .into_iter()
                        .map(|topic| topic.topic_id)
                        .collect(),
                });
            }
            _ => {}
        }
    }
}
