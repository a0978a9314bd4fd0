//! Applies the records of streams groups to the state. Source: the `replay` methods of
//! `GroupMetadataManager`.
//!
//! A compacted log may contain tombstones for unknown keys, and a member's records may appear out
//! of order. Replay therefore ignores inconsistent records instead of failing.

use std::collections::BTreeSet;

use super::StreamsGroup;
use super::member::StreamsGroupMember;
use super::tasks::Tasks;
use super::topology::StreamsTopology;
use crate::group::records::GroupRecord;
use crate::group::{Group, GroupShard, GroupType, empty_since};

impl GroupShard {
    /// Applies a record of a streams group, and ignores other records.
    pub(in crate::group) fn replay_streams_group(&mut self, record: GroupRecord) {
        let (group_id, has_value) = match &record {
            GroupRecord::StreamsGroupMetadata(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::StreamsGroupTopology(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::StreamsGroupMemberMetadata(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::StreamsGroupTargetAssignmentMetadata(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::StreamsGroupTargetAssignmentMember(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, value) => {
                (key.group_id.clone(), value.is_some())
            }
            _ => return,
        };

        // A tombstone does not create the group.
        let new_group = |id: &str| Group::Streams(Box::new(StreamsGroup::new(id)));
        let Some(Group::Streams(group)) =
            self.persisted_group(&group_id, GroupType::Streams, has_value, new_group)
        else {
            return;
        };

        let is_group_tombstone = matches!(record, GroupRecord::StreamsGroupMetadata(_, None));
        let old_topics = required_topics(group);
        let changes_topics =
            is_group_tombstone || matches!(record, GroupRecord::StreamsGroupTopology(..));
        group.replay(record);
        if !changes_topics {
            return;
        }

        let new_topics = if is_group_tombstone {
            self.groups.remove(&group_id);
            BTreeSet::new()
        } else {
            required_topics(group)
        };
        self.topics
            .subscriptions_changed(&group_id, &old_topics, &new_topics);
    }
}

fn required_topics(group: &StreamsGroup) -> BTreeSet<String> {
    group
        .topology()
        .into_iter()
        .flat_map(StreamsTopology::required_topics)
        .map(str::to_owned)
        .collect()
}

impl StreamsGroup {
    /// Applies one of this group's records. The caller removes the group on its own tombstone.
    fn replay(&mut self, record: GroupRecord) {
        match record {
            GroupRecord::StreamsGroupMetadata(_, Some(value)) => self.set_metadata(value),
            GroupRecord::StreamsGroupTopology(_, value) => {
                let topology = value.map(StreamsTopology::from_record).transpose();
                match topology {
                    Ok(topology) => self.set_topology(topology),
                    Err(error) => {
                        tracing::error!(
                            group = self.group_id,
                            %error,
                            "skipping an invalid topology"
                        )
                    }
                }
            }
            GroupRecord::StreamsGroupMemberMetadata(key, Some(value)) => {
                let member = self.member_or_new(&key.member_id).with_metadata(value);
                self.update_member(member);
            }
            GroupRecord::StreamsGroupMemberMetadata(key, None) => {
                self.remove_member(&key.member_id)
            }
            GroupRecord::StreamsGroupTargetAssignmentMetadata(_, Some(value)) => {
                self.assignment_epoch = value.assignment_epoch;
                self.assignment_timestamp_ms = value.assignment_timestamp;
                self.empty_since_ms = empty_since::read(&value.unknown_tagged_fields);
            }
            GroupRecord::StreamsGroupTargetAssignmentMetadata(_, None) => {
                self.assignment_epoch = -1;
                self.assignment_timestamp_ms = 0;
                self.empty_since_ms = None;
            }
            GroupRecord::StreamsGroupTargetAssignmentMember(key, Some(value)) => {
                self.target_assignment
                    .insert(key.member_id, Tasks::from_record(&value));
            }
            GroupRecord::StreamsGroupTargetAssignmentMember(key, None) => {
                self.target_assignment.remove(&key.member_id);
            }
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, Some(value)) => {
                let member = self
                    .member_or_new(&key.member_id)
                    .with_current_assignment(&value);
                self.update_member(member);
            }
            GroupRecord::StreamsGroupCurrentMemberAssignment(key, None) => {
                if let Ok(member) = self.member(&key.member_id) {
                    let member = member.without_assignment();
                    self.update_member(member);
                }
            }
            _ => {}
        }
    }

    pub(super) fn member_or_new(&self, member_id: &str) -> StreamsGroupMember {
        self.members()
            .get(member_id)
            .cloned()
            .unwrap_or_else(|| StreamsGroupMember::new(member_id))
    }
}
