//! Sets and deletes the offsets of a share group without members (AlterShareGroupOffsets,
//! DeleteShareGroupOffsets). This is the group's part; the share coordinator stores the offsets
//! themselves. Source: `alterShareGroupOffsets`, `sharePartitionsEligibleForOffsetDeletion`,
//! `completeDeleteShareGroupOffsets` of `GroupMetadataManager`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use ottla_wire::protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use ottla_wire::protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest,
};

use super::{InitTopic, ShareGroup, StateDeletion, StateInitialization};
use crate::group::modern::TopicPartitions;
use crate::group::{Effects, Group, GroupError, GroupShard};
use crate::timers::Now;

/// An in-progress DeleteShareGroupOffsets: the share state to delete, and the partial response.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OffsetDeletion {
    pub deletion: Option<StateDeletion>,
    pub errors: Vec<DeleteShareGroupOffsetsResponseTopic>,
}

fn check_is_empty(group: &ShareGroup) -> Result<(), GroupError> {
    if group.is_empty() {
        return Ok(());
    }
    Err(GroupError::new(
        ErrorCode::NonEmptyGroup,
        ErrorCode::NonEmptyGroup.message(),
    ))
}

fn unknown_partition_response(partition_index: i32) -> AlterShareGroupOffsetsResponsePartition {
    AlterShareGroupOffsetsResponsePartition {
        partition_index,
        error_code: ErrorCode::UnknownTopicOrPartition.code(),
        error_message: Some(ErrorCode::UnknownTopicOrPartition.message().to_owned()),
        ..Default::default()
    }
}

impl GroupShard {
    /// Begins to set offsets, and creates the group if it does not exist. The response is only
    /// valid if the share coordinator succeeds.
    pub fn alter_share_group_offsets(
        &mut self,
        now: Now,
        request: &AlterShareGroupOffsetsRequest,
    ) -> Result<
        (
            (
                Vec<AlterShareGroupOffsetsResponseTopic>,
                StateInitialization,
            ),
            Effects,
        ),
        GroupError,
    > {
        let group_id = &request.group_id;
        let group = match self.groups.get(group_id) {
            Some(Group::Share(group)) => (**group).clone(),
            Some(_) => {
                return Err(GroupError::not_found(format!(
                    "Group {group_id} is not a share group."
                )));
            }
            None => ShareGroup::new(group_id),
        };
        check_is_empty(&group)?;

        let mut initializing: BTreeMap<Uuid, InitTopic> = BTreeMap::new();
        let mut offsets: BTreeMap<(Uuid, i32), i64> = BTreeMap::new();
        let mut responses = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let mut response = AlterShareGroupOffsetsResponseTopic {
                topic_name: topic.topic_name.clone(),
                ..Default::default()
            };
            let Some(image) = self.topics.topic(&topic.topic_name) else {
                response.partitions = topic
                    .partitions
                    .iter()
                    .map(|partition| unknown_partition_response(partition.partition_index))
                    .collect();
                responses.push(response);
                continue;
            };

            response.topic_id = image.id;
            let init_topic = initializing.entry(image.id).or_insert_with(|| InitTopic {
                name: image.name.clone(),
                partitions: BTreeSet::new(),
            });

            for partition in &topic.partitions {
                let partition_index = partition.partition_index;
                if image.partition(partition_index).is_none() {
                    response
                        .partitions
                        .push(unknown_partition_response(partition_index));
                    continue;
                }

                init_topic.partitions.insert(partition_index);
                offsets.insert((image.id, partition_index), partition.start_offset);
                response
                    .partitions
                    .push(AlterShareGroupOffsetsResponsePartition {
                        partition_index,
                        ..Default::default()
                    });
            }

            responses.push(response);
        }

        let mut effects = Effects::replaying(Vec::new());
        self.add_initializing(now, &group, &initializing, &mut effects);

        let initialization = StateInitialization {
            group_id: group_id.clone(),
            state_epoch: group.common.group_epoch(),
            partitions: offsets
                .into_iter()
                .map(|((topic, partition), offset)| (topic, partition, offset))
                .collect(),
        };
        Ok(((responses, initialization), effects))
    }

    /// Runs the first phase of DeleteShareGroupOffsets.
    pub fn begin_share_offset_deletion(
        &mut self,
        request: &DeleteShareGroupOffsetsRequest,
    ) -> Result<(OffsetDeletion, Effects), GroupError> {
        let group = self.share_group(&request.group_id)?;
        check_is_empty(group)?;

        let Some(mut state) = group.state_partitions.clone() else {
            return Ok((OffsetDeletion::default(), Effects::default()));
        };

        let mut partitions = TopicPartitions::new();
        let mut errors = Vec::new();
        for topic in &request.topics {
            let mut add_error = |message: &str| {
                errors.push(DeleteShareGroupOffsetsResponseTopic {
                    topic_name: topic.topic_name.clone(),
                    error_code: ErrorCode::UnknownTopicOrPartition.code(),
                    error_message: Some(message.to_owned()),
                    ..Default::default()
                });
            };
            let Some(image) = self.topics.topic(&topic.topic_name) else {
                add_error(ErrorCode::UnknownTopicOrPartition.message());
                continue;
            };

            if let Some(known) = state.initialized.remove(&image.id) {
                partitions.insert(image.id, known.partitions);
                state.deleting.insert(image.id);
            } else if state.deleting.contains(&image.id) {
                // Resume a deletion that was interrupted.
                partitions.insert(image.id, image.partitions.keys().copied().collect());
            } else {
                add_error("There is no offset information to delete.");
            }
        }

        let effects = self.state_partitions_effects(&request.group_id, &state);
        let deletion = (!partitions.is_empty()).then(|| StateDeletion {
            group_id: request.group_id.clone(),
            partitions,
        });
        Ok((OffsetDeletion { deletion, errors }, effects))
    }

    /// Records that the share coordinator has deleted the share state of `topics`.
    pub fn complete_share_offset_deletion(
        &mut self,
        group_id: &str,
        topics: &BTreeSet<Uuid>,
    ) -> Effects {
        let state = self
            .share_group(group_id)
            .ok()
            .and_then(|group| group.state_partitions.clone());
        let Some(mut state) = state else {
            return Effects::default();
        };
        state.deleting.retain(|id| !topics.contains(id));
        self.state_partitions_effects(group_id, &state)
    }
}
