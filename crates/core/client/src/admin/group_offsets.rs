//! Reads the committed offsets of many groups with one OffsetFetch request for each coordinator.

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::OffsetFetchRequest;
use ottla_wire::protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_wire::protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use tokio::task::JoinSet;

use super::{Admin, OffsetAndMetadata, Results, fail_all_items};
use crate::boxed::SendBoxed;
use crate::conn::Connection;
use crate::error::{ApiError, ClientError};

/// Bounds the size of a response.
const GROUPS_PER_REQUEST: usize = 500;
/// The concurrency limit for brokers before Kafka 3.0, which accept only one group per request.
const CONCURRENT_REQUESTS: usize = 64;

pub(super) type GroupOffsets = Results<TopicPartition, Option<OffsetAndMetadata>>;

/// Returns all committed offsets of each group. All requests share one timeout.
#[inline(never)]
pub fn offsets_of_groups<'a>(
    admin: &'a Admin,
    groups: &'a [String],
) -> SendBoxed<'a, Results<String, GroupOffsets>> {
    Box::pin(async move {
        let call = &admin.call();
        let mut results = Results::new();
        for groups in groups.chunks(GROUPS_PER_REQUEST) {
            results.extend(
                call.rounds("listConsumerGroupOffsets", groups.to_vec(), |pending| {
                    fetch_in_batches(call, pending)
                })
                .await,
            );
        }

        // Coordinators that are too old for batching get one request per group.
        let mut unsupported = groups.to_vec();
        unsupported.retain(|group| {
            matches!(
                results.get(group),
                Some(Err(error)) if error.is_unsupported_version()
            )
        });

        for groups in unsupported.chunks(CONCURRENT_REQUESTS) {
            let mut requests = JoinSet::new();
            for group in groups {
                let call = call.clone();
                let group = group.clone();
                requests.spawn(async move {
                    (
                        group.clone(),
                        call.list_group_offsets(&group, None, false).await,
                    )
                });
            }
            results.extend(requests.join_all().await);
        }

        results
    })
}

async fn fetch_in_batches(call: &Admin, groups: Vec<String>) -> Results<String, GroupOffsets> {
    let (coordinators, mut results) = call.group_by_coordinator(&groups).await;
    for (_, groups, response) in call.send_to_brokers(coordinators, request).await {
        match response {
            Ok((response, _)) => {
                for group in response.groups {
                    results.insert(
                        group.group_id.clone(),
                        ApiError::check(group.error_code, None).map(|()| extract_offsets(group)),
                    );
                }
            }
            Err(error) => results.extend(fail_all_items(groups, &error)),
        }
    }
    results
}

fn request(
    connection: &Connection,
    groups: &[String],
) -> Result<(OffsetFetchRequest, i16), ClientError> {
    // Batching groups needs version 8, and version 9 is the last that uses topic names.
    let version = connection.version_up_to::<OffsetFetchRequest>(9)?;
    if version < 8 {
        return Err(ErrorCode::UnsupportedVersion.into());
    }
    let groups = groups.iter().map(|group| OffsetFetchRequestGroup {
        group_id: group.clone(),
        topics: None,
        ..Default::default()
    });
    Ok((
        OffsetFetchRequest {
            groups: groups.collect(),
            ..Default::default()
        },
        version,
    ))
}

pub(super) fn extract_offsets(group: OffsetFetchResponseGroup) -> GroupOffsets {
    let mut offsets = GroupOffsets::new();
    for topic in group.topics {
        for partition in topic.partitions {
            let offset = to_committed_offset(
                partition.committed_offset,
                partition.committed_leader_epoch,
                partition.metadata,
                partition.error_code,
            );
            offsets.insert(
                TopicPartition::new(&topic.name, partition.partition_index),
                offset,
            );
        }
    }
    offsets
}

pub(super) fn to_committed_offset(
    offset: i64,
    epoch: i32,
    metadata: Option<String>,
    error_code: i16,
) -> Result<Option<OffsetAndMetadata>, ClientError> {
    let committed = OffsetAndMetadata {
        offset,
        leader_epoch: (epoch >= 0).then_some(epoch),
        metadata: metadata.unwrap_or_default(),
    };
    ApiError::check(error_code, None).map(|()| (offset >= 0).then_some(committed))
}
