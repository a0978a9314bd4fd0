//! Resolves seek targets (beginning, end, timestamp, tail) to offsets with ListOffsets.
//!
//! Source: `OffsetFetcher` (`resetPositionsAsync`), `ListOffsetsRequest`.

use std::collections::BTreeMap;

use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::ListOffsetsRequest;
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};

use super::Shared;
use crate::error::ClientError;
use crate::pool::Use;

/// The ListOffsets sentinel timestamps for the log end and the log start.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SeekTarget {
    Beginning,
    End,
    /// The first record at or after this timestamp (in milliseconds), or else the log end.
    Time(i64),
    /// This many offsets before the end, or the beginning if there are fewer.
    BeforeEnd(i64),
    /// The offset at which to continue after `position` was out of range, without skipping records.
    /// That is the beginning, because a log that has shrunk may have new records at any offset. But
    /// if the caller chose the position (`is_sought`), it is the nearest offset that exists.
    AfterOutOfRange {
        position: i64,
        is_sought: bool,
    },
}

/// A seek target to resolve, with the partition's current leader epoch.
pub(super) struct OffsetQuery {
    pub(super) partition: TopicPartition,
    pub(super) leader_epoch: i32,
    pub(super) target: SeekTarget,
}

/// Each partition's resolved offset or error.
pub(super) type ResolvedOffsets = BTreeMap<TopicPartition, Result<i64, ErrorCode>>;

/// Resolves seek targets at one leader, without retries. Omits partitions missing in the response.
pub(super) async fn resolve_offsets(
    shared: &Shared,
    leader: i32,
    queries: &[OffsetQuery],
) -> Result<ResolvedOffsets, ClientError> {
    let first_lookups = queries.iter().map(|query| match query.target {
        SeekTarget::Beginning | SeekTarget::AfterOutOfRange { .. } => (query, EARLIEST),
        SeekTarget::End | SeekTarget::BeforeEnd(_) => (query, LATEST),
        SeekTarget::Time(timestamp) => (query, timestamp.max(0)),
    });
    let mut found = list_offsets(shared, leader, first_lookups).await?;

    // A tail seek also needs the log start. A timestamp without a match needs the log end, and so
    // does a seek beyond it.
    let mut second_lookups = Vec::new();
    for query in queries {
        match (query.target, found.get(&query.partition)) {
            (SeekTarget::BeforeEnd(_), Some(Ok(_))) => second_lookups.push((query, EARLIEST)),
            (SeekTarget::Time(_), Some(Ok(..0))) => second_lookups.push((query, LATEST)),
            (
                SeekTarget::AfterOutOfRange {
                    position,
                    is_sought: true,
                },
                Some(Ok(beginning)),
            ) if position >= *beginning => second_lookups.push((query, LATEST)),
            _ => {}
        }
    }
    if second_lookups.is_empty() {
        return Ok(found);
    }

    let second_results = list_offsets(shared, leader, second_lookups.iter().copied()).await?;
    for (query, _) in second_lookups {
        let other = second_results
            .get(&query.partition)
            .copied()
            .unwrap_or(Err(ErrorCode::UnknownServerError));
        let end = found.get(&query.partition).copied();
        let offset = match (query.target, end, other) {
            (SeekTarget::BeforeEnd(count), Some(Ok(end)), Ok(beginning)) => {
                Ok(end.saturating_sub(count.max(0)).max(beginning))
            }
            (SeekTarget::AfterOutOfRange { position, .. }, _, Ok(end)) => Ok(position.min(end)),
            _ => other,
        };
        found.insert(query.partition.clone(), offset);
    }
    Ok(found)
}

async fn list_offsets<'a>(
    shared: &Shared,
    leader: i32,
    queries: impl Iterator<Item = (&'a OffsetQuery, i64)>,
) -> Result<ResolvedOffsets, ClientError> {
    let topics = by_topic(queries.map(|(query, timestamp)| {
        let partition = ListOffsetsPartition {
            partition_index: query.partition.partition,
            current_leader_epoch: query.leader_epoch,
            timestamp,
            ..Default::default()
        };
        (&query.partition.topic, partition)
    }));
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| ListOffsetsTopic {
            name: name.clone(),
            partitions,
            ..Default::default()
        });
    let request = ListOffsetsRequest {
        replica_id: -1,
        isolation_level: shared.settings.reading.isolation_level as i8,
        topics: topics.collect(),
        timeout_ms: i32::try_from(shared.cluster.request_timeout().as_millis()).unwrap_or(i32::MAX),
        ..Default::default()
    };

    let connection = shared.cluster.connection(leader, Use::General).await?;
    let response = connection.send(&request).await?;

    let mut found = ResolvedOffsets::new();
    for topic in response.topics {
        for partition in topic.partitions {
            let offset = match ErrorCode::from_code(partition.error_code) {
                ErrorCode::None => Ok(partition.offset),
                code => Err(code),
            };
            let topic_partition =
                TopicPartition::new(topic.name.clone(), partition.partition_index);
            found.insert(topic_partition, offset);
        }
    }
    Ok(found)
}
