//! Fetches and commits group offsets, and validates them against the partition leaders' logs.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::cluster::CoordinatorKind;
use ottla_client_core::pool::Use;
use ottla_client_core::{
    ApiError, ClientError, ErrorCode, TopicPartition, fetch_committed, offset_commit_topics_by_id,
};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_wire::protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_wire::protocol::messages::{
    MetadataRequest, MetadataResponse, OffsetCommitRequest, OffsetForLeaderEpochRequest,
};

use super::application::Application;
use super::fault::client_error;
use super::membership::MemberLink;
use super::topology_change::Offsets;
use crate::error::StreamsError;

/// The OffsetCommit version that supports member epochs and still uses topic names.
const COMMIT_VERSION: i16 = 9;

/// Retries a request to `topic`'s leader, or else the coordinator, until it times out.
async fn with_retries<T, F: Future<Output = Result<T, ClientError>>>(
    app: &Application,
    topic: Option<&str>,
    attempt: impl Fn() -> F,
) -> Result<T, ClientError> {
    let coordinator = topic
        .is_none()
        .then_some((CoordinatorKind::Group, app.id.as_str()));
    let mut attempts = app.cluster.attempts("the request");
    loop {
        let error = match attempt().await {
            Ok(outcome) => return Ok(outcome),
            Err(error) => error,
        };
        attempts.pause(error.clone()).await?;
        app.cluster.recover(&error, topic, coordinator).await;
    }
}

/// Fetches stable committed offsets, waiting for pending transactions.
pub(super) async fn committed(
    app: &Application,
    link: &MemberLink,
    partitions: &[TopicPartition],
) -> Result<Offsets, StreamsError> {
    if partitions.is_empty() {
        return Ok(Offsets::new());
    }
    let member = || Some(link.member()).map(|member| (member.member_id, member.generation_id));
    let found = with_retries(app, None, || {
        fetch_committed(&app.cluster, &app.id, true, &member, partitions)
    })
    .await;
    found.map_err(|error| {
        client_error(
            format_args!("cannot read the offsets of the group {}", app.id),
            &error,
        )
    })
}

/// Returns the offsets of all partitions, without waiting for the transactions of other members.
pub(super) async fn fetch_all(app: &Application) -> Result<Offsets, StreamsError> {
    let listed = match app.admin.list_group_offsets(&app.id, None, false).await {
        Err(error) if error.is(ErrorCode::GroupIdNotFound) => BTreeMap::new(),
        listed => listed.map_err(|error| {
            client_error(
                format_args!("cannot read the offsets of the group {}", app.id),
                &error,
            )
        })?,
    };
    Ok(listed
        .into_iter()
        .filter_map(|(partition, offset)| Some((partition, offset.ok()??)))
        .collect())
}

/// Commits outside a transaction.
pub(super) async fn commit(
    app: &Application,
    link: &MemberLink,
    offsets: &Offsets,
) -> Result<(), ClientError> {
    let attempt = || async {
        let member = link.member();
        let request = OffsetCommitRequest {
            group_id: member.group_id,
            generation_id_or_member_epoch: member.generation_id,
            member_id: member.member_id,
            topics: offset_commit_topics_by_id(
                offsets
                    .iter()
                    .map(|(partition, offset)| (partition, Uuid::ZERO, offset)),
            ),
            ..Default::default()
        };

        let coordinator = app
            .cluster
            .coordinator(CoordinatorKind::Group, &app.id)
            .await?;
        let response = app
            .cluster
            .connection(coordinator, Use::General)
            .await?
            .send_at(&request, COMMIT_VERSION)
            .await?;

        response
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .try_for_each(|partition| {
                match ErrorCode::from_code(partition.error_code) {
                    // The next heartbeat response will either bring the new epoch or fence the
                    // member. Until then, substitute a retriable error.
                    code @ ErrorCode::StaleMemberEpoch if link.state().lost.is_none() => {
                        Err(ApiError::new(
                            ErrorCode::CoordinatorLoadInProgress,
                            Some(code.message().to_owned()),
                        )
                        .into())
                    }
                    _ => ApiError::check(partition.error_code, None),
                }
            })
    };

    with_retries(app, None, attempt).await
}

/// Gets partition leaders from the coordinator, which has just written the assignment. A broker cut
/// off from the controller could report stale leaders and end offsets.
pub(super) async fn refresh_leaders(
    app: &Application,
    partitions: &[TopicPartition],
) -> Result<(), StreamsError> {
    if partitions.is_empty() {
        return Ok(());
    }
    with_retries(app, None, || request_leaders(app, partitions))
        .await
        .map_err(|error| client_error("failed to find the partition leaders for the tasks", &error))
}

/// Updates the cached leaders of `partitions` from the group coordinator's metadata.
async fn request_leaders(
    app: &Application,
    partitions: &[TopicPartition],
) -> Result<(), ClientError> {
    let names: BTreeSet<&str> = partitions
        .iter()
        .map(|partition| partition.topic.as_str())
        .collect();
    let topics: Vec<_> = names
        .into_iter()
        .map(|name| MetadataRequestTopic {
            name: Some(name.to_owned()),
            ..Default::default()
        })
        .collect();

    let request = MetadataRequest {
        topics: Some(topics),
        allow_auto_topic_creation: false,
        ..Default::default()
    };
    let coordinator = app
        .cluster
        .coordinator(CoordinatorKind::Group, &app.id)
        .await?;
    let response = app.cluster.send_to(coordinator, &request).await?;
    ApiError::check(response.error_code, None)?;

    let known = app.cluster.metadata();
    for partition in partitions {
        let Some(topic) = known.topic(&partition.topic) else {
            continue;
        };
        let Some((leader, epoch)) = leader_in(&response, topic.id, partition.partition) else {
            continue;
        };
        if leader < 0 {
            return Err(ErrorCode::LeaderNotAvailable.into());
        }
        app.cluster.update_leader(partition, leader, epoch);
    }

    Ok(())
}

/// Returns a partition's leader and epoch, if the topic id matches.
fn leader_in(response: &MetadataResponse, topic_id: Uuid, partition: i32) -> Option<(i32, i32)> {
    let topic = response
        .topics
        .iter()
        .find(|topic| topic.topic_id == topic_id)?;
    topic
        .partitions
        .iter()
        .find(|state| state.partition_index == partition)
        .map(|state| (state.leader_id, state.leader_epoch))
}

/// Returns the end offset of each offset's leader epoch, if the leader knows it. An end below the
/// committed offset means that processed records were truncated (KIP-320).
pub(super) async fn epoch_ends(
    app: &Application,
    offsets: &Offsets,
) -> Result<BTreeMap<TopicPartition, i64>, StreamsError> {
    let mut questions = Vec::new();
    for (partition, offset) in offsets {
        if let Some(epoch) = offset.leader_epoch {
            questions.push(epoch_end(app, partition, epoch));
        }
    }
    let mut ends = BTreeMap::new();
    for answer in futures_util::future::join_all(questions).await {
        ends.extend(answer?);
    }
    Ok(ends)
}

async fn epoch_end(
    app: &Application,
    partition: &TopicPartition,
    epoch: i32,
) -> Result<Option<(TopicPartition, i64)>, StreamsError> {
    let found = with_retries(app, Some(partition.topic.as_str()), || {
        request_epoch_end(app, partition, epoch)
    })
    .await;
    let end = found.map_err(|error| {
        client_error(
            format_args!("cannot compare a stored offset of {partition} with its log"),
            &error,
        )
    })?;
    Ok(end.map(|end| (partition.clone(), end)))
}

async fn request_epoch_end(
    app: &Application,
    partition: &TopicPartition,
    leader_epoch: i32,
) -> Result<Option<i64>, ClientError> {
    let (leader, current_leader_epoch) = app.cluster.leader(partition).await?;
    let asked = OffsetForLeaderPartition {
        partition: partition.partition,
        current_leader_epoch,
        leader_epoch,
        ..Default::default()
    };
    let topic = OffsetForLeaderTopic {
        topic: partition.topic.clone(),
        partitions: vec![asked],
        ..Default::default()
    };
    let request = OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: vec![topic],
        ..Default::default()
    };
    let response = app.cluster.send_to(leader, &request).await?;

    let Some(end) = response
        .topics
        .first()
        .and_then(|topic| topic.partitions.first())
    else {
        return Ok(None);
    };

    ApiError::check(end.error_code, None)?;
    Ok((end.leader_epoch >= 0 && end.end_offset >= 0).then_some(end.end_offset))
}

#[cfg(test)]
mod tests {
    use ottla_wire::protocol::messages::metadata_response::{
        MetadataResponsePartition, MetadataResponseTopic,
    };

    use super::*;

    #[test]
    fn a_leader_is_taken_only_from_the_same_topic() {
        let partition = MetadataResponsePartition {
            partition_index: 1,
            leader_id: 2,
            leader_epoch: 5,
            ..Default::default()
        };
        let topic = MetadataResponseTopic {
            topic_id: Uuid([7; 16]),
            partitions: vec![partition],
            ..Default::default()
        };
        let response = MetadataResponse {
            topics: vec![topic],
            ..Default::default()
        };
        assert_eq!(leader_in(&response, Uuid([7; 16]), 1), Some((2, 5)));
        assert_eq!(leader_in(&response, Uuid([7; 16]), 0), None);
        assert_eq!(leader_in(&response, Uuid([8; 16]), 1), None);
    }
}
