//! Share groups and their offsets. Source: `DescribeShareGroupsHandler`,
//! `ListShareGroupOffsetsHandler` and the related handlers; KIP-932.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use ottla_wire::protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use ottla_wire::protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use ottla_wire::protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
    share_group_describe_response,
};

use super::groups::GroupState;
use super::{Admin, Results, authorized_operations, per_item_results};
use crate::conn::Connection;
use crate::error::{ApiError, ClientError};
use crate::metadata::Broker;

/// A share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupDescription {
    pub group_id: String,
    /// Sorted by member id.
    pub members: Vec<ShareMemberDescription>,
    pub state: GroupState,
    pub coordinator: Broker,
    pub assignor_name: String,
    pub group_epoch: i32,
    pub target_assignment_epoch: i32,
    pub authorized_operations: Option<i32>,
}

/// A member of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareMemberDescription {
    pub member_id: String,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub host: String,
    pub member_epoch: i32,
    pub subscribed_topic_names: Vec<String>,
    pub assignment: BTreeSet<TopicPartition>,
}

/// The progress of a share group in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharePartitionOffset {
    /// The share-partition start offset: the group has finished with all records before it.
    pub start_offset: i64,
    pub leader_epoch: Option<i32>,
    pub lag: Option<i64>,
}

fn to_member_description(member: share_group_describe_response::Member) -> ShareMemberDescription {
    let topics = member.assignment.topic_partitions.into_iter();
    let partitions = topics.flat_map(|topic| {
        topic
            .partitions
            .into_iter()
            .map(move |index| TopicPartition::new(topic.topic_name.clone(), index))
    });
    ShareMemberDescription {
        assignment: partitions.collect(),
        member_id: member.member_id,
        rack_id: member.rack_id,
        client_id: member.client_id,
        host: member.client_host,
        member_epoch: member.member_epoch,
        subscribed_topic_names: member.subscribed_topic_names,
    }
}

impl Admin {
    /// Describes share groups.
    pub async fn describe_share_groups(
        &self,
        groups: &[String],
    ) -> Results<String, ShareGroupDescription> {
        let call = &self.call();
        let request = |groups: &[String]| ShareGroupDescribeRequest {
            group_ids: groups.to_vec(),
            ..Default::default()
        };

        let read = |broker, response: ShareGroupDescribeResponse| {
            let described = response.groups.into_iter().map(|group| {
                let outcome = ApiError::check(group.error_code, group.error_message);
                let mut members: Vec<ShareMemberDescription> = group
                    .members
                    .into_iter()
                    .map(to_member_description)
                    .collect();
                members.sort_by(|a, b| a.member_id.cmp(&b.member_id));

                let description = ShareGroupDescription {
                    group_id: group.group_id.clone(),
                    members,
                    state: GroupState::parse(&group.group_state),
                    coordinator: call.coordinator_node(broker),
                    assignor_name: group.assignor_name,
                    group_epoch: group.group_epoch,
                    target_assignment_epoch: group.assignment_epoch,
                    authorized_operations: authorized_operations(group.authorized_operations),
                };
                (group.group_id, outcome.map(|()| description))
            });

            described.collect::<BTreeMap<_, _>>()
        };

        call.send_to_coordinators("describeShareGroups", groups.iter().cloned(), request, read)
            .await
    }

    /// Returns each group's progress in the given partitions, or in all its partitions if the list
    /// is `None`. A partition that the group has not started to read has `Ok(None)`.
    pub async fn list_share_group_offsets(
        &self,
        groups: &BTreeMap<String, Option<Vec<TopicPartition>>>,
    ) -> Results<String, Results<TopicPartition, Option<SharePartitionOffset>>> {
        let call = &self.call();
        let request = |ids: &[String]| {
            let wanted = ids.iter().map(|group| {
                let topics = groups
                    .get(group)
                    .and_then(Option::as_ref)
                    .map(|partitions| {
                        let topics = by_topic(
                            partitions
                                .iter()
                                .map(|partition| (partition.topic.clone(), partition.partition)),
                        );
                        let topics = topics.into_iter().map(|(topic_name, partitions)| {
                            DescribeShareGroupOffsetsRequestTopic {
                                topic_name,
                                partitions,
                                ..Default::default()
                            }
                        });
                        topics.collect()
                    });

                DescribeShareGroupOffsetsRequestGroup {
                    group_id: group.clone(),
                    topics,
                    ..Default::default()
                }
            });

            DescribeShareGroupOffsetsRequest {
                groups: wanted.collect(),
                ..Default::default()
            }
        };

        let read = |_, response: DescribeShareGroupOffsetsResponse| {
            let described = response.groups.into_iter().map(|group| {
                let outcome = ApiError::check(group.error_code, group.error_message);
                let offsets = group.topics.into_iter().flat_map(|topic| {
                    topic.partitions.into_iter().map(move |entry| {
                        let offset = SharePartitionOffset {
                            start_offset: entry.start_offset,
                            leader_epoch: (entry.leader_epoch >= 0).then_some(entry.leader_epoch),
                            lag: (entry.lag >= 0).then_some(entry.lag),
                        };
                        let outcome = ApiError::check(entry.error_code, entry.error_message);
                        let partition =
                            TopicPartition::new(topic.topic_name.clone(), entry.partition_index);
                        (
                            partition,
                            outcome.map(|()| (offset.start_offset >= 0).then_some(offset)),
                        )
                    })
                });

                let offsets = offsets.collect::<BTreeMap<_, _>>();
                (group.group_id, outcome.map(|()| offsets))
            });

            described.collect::<BTreeMap<_, _>>()
        };

        call.send_to_coordinators(
            "listShareGroupOffsets",
            groups.keys().cloned(),
            request,
            read,
        )
        .await
    }

    /// Sets the start offsets of a share group, which must have no members.
    pub async fn alter_share_group_offsets(
        &self,
        group: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Results<TopicPartition, ()> {
        let call = &self.call();
        let build = |connection: &Connection| {
            let topics = by_topic(offsets.iter().map(
                |(TopicPartition { topic, partition }, offset)| {
                    let partition_index = *partition;
                    let start_offset = *offset;
                    (
                        topic.clone(),
                        AlterShareGroupOffsetsRequestPartition {
                            partition_index,
                            start_offset,
                            ..Default::default()
                        },
                    )
                },
            ));

            let topics = topics.into_iter().map(|(topic_name, partitions)| {
                AlterShareGroupOffsetsRequestTopic {
                    topic_name,
                    partitions,
                    ..Default::default()
                }
            });

            let request = AlterShareGroupOffsetsRequest {
                group_id: group.to_owned(),
                topics: topics.collect(),
                ..Default::default()
            };
            Ok((
                request,
                connection.version_of::<AlterShareGroupOffsetsRequest>()?,
            ))
        };

        let code = |response: &AlterShareGroupOffsetsResponse, _: i16| {
            coordinator_error_code(response.error_code)
        };
        let outcome = call
            .call_coordinator("alterShareGroupOffsets", group, build, code)
            .await
            .and_then(|(response, _)| {
                ApiError::check(response.error_code, response.error_message)?;
                let results = response.responses.into_iter().flat_map(|topic| {
                    topic.partitions.into_iter().map(move |entry| {
                        let partition =
                            TopicPartition::new(topic.topic_name.clone(), entry.partition_index);
                        (
                            partition,
                            ApiError::check(entry.error_code, entry.error_message),
                        )
                    })
                });
                Ok(results.collect::<BTreeMap<_, _>>())
            });

        per_item_results(offsets.keys().cloned(), outcome)
    }

    /// Deletes a share group's offsets for these topics. The group must have no members.
    pub async fn delete_share_group_offsets(
        &self,
        group: &str,
        topics: &[String],
    ) -> Results<String, ()> {
        let call = &self.call();
        let build = |connection: &Connection| {
            let topics = topics
                .iter()
                .map(|name| DeleteShareGroupOffsetsRequestTopic {
                    topic_name: name.clone(),
                    ..Default::default()
                });
            let request = DeleteShareGroupOffsetsRequest {
                group_id: group.to_owned(),
                topics: topics.collect(),
                ..Default::default()
            };
            Ok((
                request,
                connection.version_of::<DeleteShareGroupOffsetsRequest>()?,
            ))
        };

        let code = |response: &DeleteShareGroupOffsetsResponse, _: i16| {
            coordinator_error_code(response.error_code)
        };
        let outcome = call
            .call_coordinator("deleteShareGroupOffsets", group, build, code)
            .await
            .and_then(|(response, _)| {
                ApiError::check(response.error_code, response.error_message)?;
                let results = response.responses.into_iter().map(|topic| {
                    (
                        topic.topic_name,
                        ApiError::check(topic.error_code, topic.error_message),
                    )
                });
                Ok(results.collect::<BTreeMap<_, _>>())
            });
        per_item_results(topics.iter().cloned(), outcome)
    }
}

/// Returns the error if it is retriable. The caller reports all others with the broker's message.
fn coordinator_error_code(code: i16) -> ErrorCode {
    match ErrorCode::from_code(code) {
        code if ClientError::from(code).recovery().is_retriable() => code,
        _ => ErrorCode::None,
    }
}
