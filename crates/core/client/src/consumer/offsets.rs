//! Reads the group's committed offsets from its coordinator.
//!
//! Source: `ConsumerCoordinator` (`OffsetFetchResponseHandler`), KIP-709.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::OffsetFetchRequest;
use ottla_wire::protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use tokio::time::timeout;

use super::{ConsumerError, OffsetAndMetadata, Shared};
use crate::cluster::{AutoCreate, Cluster, CoordinatorKind, Topics};
use crate::error::{ApiError, ClientError};
use crate::metadata::Metadata;
use crate::pool::Use;

/// The last version that identifies topics by name.
const MAX_TOPIC_NAME_VERSION: i16 = 9;
/// The first OffsetFetch version with which a broker waits for the offsets of open transactions.
const MIN_REQUIRE_STABLE_VERSION: i16 = 7;
/// The first OffsetFetch version with a list of groups (KIP-709).
const MIN_BATCHED_VERSION: i16 = 8;
/// The first OffsetFetch version with the member id and epoch (KIP-848).
const MIN_VERSION_WITH_MEMBER: i16 = 9;
/// Limits the partitions that are inferred from an assignment, which another member may have made.
const MAX_UNSEEN_SIBLINGS: i32 = 10_000;

/// Returns the group's committed offsets of some partitions; those without one are left out.
pub(super) async fn committed(
    shared: &Shared,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, OffsetAndMetadata>, ConsumerError> {
    let group = shared
        .settings
        .group_id
        .as_deref()
        .ok_or(ConsumerError::NoGroup)?;

    let mut attempts = shared.cluster.attempts("committed");
    loop {
        let attempt = try_fetch_committed(shared, group, partitions);
        let error = match timeout(attempts.remaining(), attempt).await {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(error)) => error,
            Err(_) => ErrorCode::RequestTimedOut.into(),
        };

        attempts.pause(error.clone()).await?;
        shared
            .cluster
            .recover(&error, None, Some((CoordinatorKind::Group, group)))
            .await;
    }
}

/// What decides where a group starts to read some partitions.
pub(super) struct GroupOffsets {
    pub(super) offsets: BTreeMap<TopicPartition, OffsetAndMetadata>,
    /// Their topics for which the group has any offset; `None` if that makes no difference.
    pub(super) topics: Option<BTreeSet<String>>,
}

/// Fetches the committed offsets of partitions that need a position, without retrying.
pub(super) async fn try_fetch_for_start(
    shared: &Shared,
    partitions: &[TopicPartition],
) -> Result<GroupOffsets, ClientError> {
    let group = shared.settings.group_id.as_deref().unwrap_or_default();
    let offsets = try_fetch_committed(shared, group, partitions).await?;
    if !shared.settings.avoids_skipping || !shared.state().subscription.is_group_managed() {
        return Ok(GroupOffsets {
            offsets,
            topics: None,
        });
    }

    let mut topics: BTreeSet<String> = offsets.keys().map(|key| key.topic.clone()).collect();
    let siblings = siblings(&shared.cluster.metadata(), partitions, &topics);
    if !siblings.is_empty() {
        // Only their existence matters, so the transactions of other members need not end first.
        let found = fetch(&shared.cluster, group, false, false, &|| None, &siblings).await?;
        topics.extend(found.into_keys().map(|partition| partition.topic));
    }

    Ok(GroupOffsets {
        offsets,
        topics: Some(topics),
    })
}

/// Returns the other partitions of the topics of `partitions`, except for the topics in `skipped`.
fn siblings(
    metadata: &Metadata,
    partitions: &[TopicPartition],
    skipped: &BTreeSet<String>,
) -> Vec<TopicPartition> {
    let mut indexes: BTreeMap<&String, BTreeSet<i32>> = BTreeMap::new();
    for TopicPartition { topic, partition } in partitions {
        if !skipped.contains(topic) {
            indexes.entry(topic).or_default().insert(*partition);
        }
    }

    let mut siblings = Vec::new();
    for (topic, own) in indexes {
        // The metadata may not have the topic or its newest partitions yet.
        let known = metadata.topic(topic).map(|topic| topic.partitions.len());
        let known = known.and_then(|count| i32::try_from(count).ok());
        let highest = own
            .last()
            .map_or(0, |last| (*last).min(MAX_UNSEEN_SIBLINGS));
        let others = (0..known.unwrap_or(0).max(highest)).filter(|index| !own.contains(index));
        siblings.extend(others.map(|index| TopicPartition::new(topic.clone(), index)));
    }
    siblings
}

/// Fetches the committed offsets without retrying.
async fn try_fetch_committed(
    shared: &Shared,
    group: &str,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, OffsetAndMetadata>, ClientError> {
    let has_epochs = shared.settings.by_consumer_protocol;
    let member = || {
        let member = shared.state().member.clone();
        (has_epochs && member.generation >= 0).then_some((member.id, member.generation))
    };

    let metadata = shared.cluster.metadata();
    let found = fetch_committed(&shared.cluster, group, has_epochs, &member, partitions).await?;

    let mut state = shared.state();
    for (partition, offset) in &found {
        let topic_id = metadata
            .topic(&partition.topic)
            .map(|topic| topic.id)
            .unwrap_or_default();
        state
            .seen_epochs
            .note(partition, topic_id, offset.leader_epoch);
    }
    Ok(found)
}

/// Fetches stable committed offsets without retrying, by topic id if `prefers_ids` is set. `member`
/// returns the caller's member id and epoch, if its group uses member epochs.
pub async fn fetch_committed(
    cluster: &Cluster,
    group: &str,
    prefers_ids: bool,
    member: &(dyn Fn() -> Option<(String, i32)> + Sync),
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, OffsetAndMetadata>, ClientError> {
    fetch(cluster, group, prefers_ids, true, member, partitions).await
}

/// As [`fetch_committed`]. Unless `wants_stable` is set, an open transaction is no error.
async fn fetch(
    cluster: &Cluster,
    group: &str,
    prefers_ids: bool,
    wants_stable: bool,
    member: &(dyn Fn() -> Option<(String, i32)> + Sync),
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, OffsetAndMetadata>, ClientError> {
    let coordinator = cluster.coordinator(CoordinatorKind::Group, group).await?;
    let connection = cluster.connection(coordinator, Use::General).await?;

    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics
            .entry(&partition.topic)
            .or_default()
            .push(partition.partition);
    }

    let metadata = cluster.metadata();
    let id_of = |name: &str| {
        metadata
            .topic(name)
            .map(|topic| topic.id)
            .unwrap_or_default()
    };
    // Given the topic id, the coordinator omits stale offsets of a deleted topic.
    let by_id = prefers_ids && topics.keys().all(|name| !id_of(name).is_zero());
    let max_version = if by_id {
        i16::MAX
    } else {
        MAX_TOPIC_NAME_VERSION
    };
    let version = connection.version_up_to::<OffsetFetchRequest>(max_version)?;

    let mut request = OffsetFetchRequest {
        require_stable: wants_stable && version >= MIN_REQUIRE_STABLE_VERSION,
        ..Default::default()
    };
    if version >= MIN_BATCHED_VERSION {
        let topics = topics
            .into_iter()
            .map(|(name, partition_indexes)| OffsetFetchRequestTopics {
                name: name.to_owned(),
                topic_id: id_of(name),
                partition_indexes,
                ..Default::default()
            });
        let topics = Some(topics.collect());
        let mut asked = OffsetFetchRequestGroup {
            group_id: group.to_owned(),
            topics,
            ..Default::default()
        };
        // Given the member epoch, a stale coordinator fails instead of returning old offsets.
        if let Some((id, epoch)) = member().filter(|_| version >= MIN_VERSION_WITH_MEMBER) {
            asked.member_id = Some(id);
            asked.member_epoch = epoch;
        }
        request.groups = vec![asked];
    } else {
        let topics = topics
            .into_iter()
            .map(|(name, partition_indexes)| OffsetFetchRequestTopic {
                name: name.to_owned(),
                partition_indexes,
                ..Default::default()
            });
        request.group_id = group.to_owned();
        request.topics = Some(topics.collect());
    }

    let response = connection.send_at(&request, version).await?;

    // The two layouts of the response have different types with the same fields.
    let mut found = BTreeMap::new();
    let mut add_offset = |topic: &str,
                          partition: i32,
                          offset: i64,
                          epoch: i32,
                          metadata: Option<String>,
                          code: i16| {
        match ErrorCode::from_code(code) {
            ErrorCode::None => {}
            code => return Err(ClientError::from(code)),
        }

        if offset >= 0 {
            let leader_epoch = (epoch >= 0).then_some(epoch);
            let metadata = metadata.unwrap_or_default();
            found.insert(
                TopicPartition::new(topic, partition),
                OffsetAndMetadata {
                    offset,
                    leader_epoch,
                    metadata,
                },
            );
        }
        Ok(())
    };

    if version >= MIN_BATCHED_VERSION {
        for answer in response
            .groups
            .into_iter()
            .filter(|answer| answer.group_id == group)
        {
            if let code @ (ErrorCode::StaleMemberEpoch | ErrorCode::UnknownMemberId) =
                ErrorCode::from_code(answer.error_code)
            {
                // Either side may have a stale epoch. Retry, and let the next heartbeat resolve it.
                let message = Some(code.message().to_owned());
                return Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message).into());
            }
            ApiError::check(answer.error_code, None)?;

            for topic in answer.topics {
                let name = metadata
                    .topic_by_id(topic.topic_id)
                    .map_or(&topic.name, |known| &known.name);
                let has_stale_id = topic
                    .partitions
                    .iter()
                    .any(|partition| partition.error_code == ErrorCode::UnknownTopicId.code());
                if has_stale_id {
                    cluster
                        .refresh(Topics::Named(std::slice::from_ref(name)), AutoCreate::Never)
                        .await?;
                }

                for partition in topic.partitions {
                    add_offset(
                        name,
                        partition.partition_index,
                        partition.committed_offset,
                        partition.committed_leader_epoch,
                        partition.metadata,
                        partition.error_code,
                    )?;
                }
            }
        }
    } else {
        ApiError::check(response.error_code, None)?;
        for topic in response.topics {
            for partition in topic.partitions {
                add_offset(
                    &topic.name,
                    partition.partition_index,
                    partition.committed_offset,
                    partition.committed_leader_epoch,
                    partition.metadata,
                    partition.error_code,
                )?;
            }
        }
    }

    Ok(found)
}
