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
}

/// A seek target to resolve, with the partition's current leader epoch.
pub(super) struct OffsetQuery {
    pub(super) partition: TopicPartition,
    pub(super) leader_epoch: i32,
    pub(super) place: SeekTarget,
}

/// Each partition's resolved offset or error.
pub(super) type ResolvedOffsets = BTreeMap<TopicPartition, Result<i64, ErrorCode>>;

/// Resolves seek targets at one leader, without retries. Omits partitions missing in the response.
pub(super) async fn resolve_offsets(
    shared: &Shared,
    leader: i32,
    sought: &[OffsetQuery],
) -> Result<ResolvedOffsets, ClientError> {
    let first = sought.iter().map(|it| match it.place {
        SeekTarget::Beginning => (it, EARLIEST),
        SeekTarget::End | SeekTarget::BeforeEnd(_) => (it, LATEST),
        SeekTarget::Time(timestamp) => (it, timestamp.max(0)),
    });
    let mut found = list_offsets(shared, leader, first).await?;
    // A tail seek also needs the log start, and a timestamp without a match needs the log end.
    let mut second = Vec::new();
    for it in sought {
        match (it.place, found.get(&it.partition)) {
            (SeekTarget::BeforeEnd(_), Some(Ok(_))) => second.push((it, EARLIEST)),
            (SeekTarget::Time(_), Some(Ok(..0))) => second.push((it, LATEST)),
            _ => {}
        }
    }
    if second.is_empty() {
        return Ok(found);
    }
    let others = list_offsets(shared, leader, second.iter().copied()).await?;
    for (it, _) in second {
        let other = others
            .get(&it.partition)
            .copied()
            .unwrap_or(Err(ErrorCode::UnknownServerError));
        let end = found.get(&it.partition).copied();
        let offset = match (it.place, end, other) {
            (SeekTarget::BeforeEnd(count), Some(Ok(end)), Ok(beginning)) => {
                Ok(end.saturating_sub(count.max(0)).max(beginning))
            }
            _ => other,
        };
        found.insert(it.partition.clone(), offset);
    }
    Ok(found)
}

async fn list_offsets<'a>(
    shared: &Shared,
    leader: i32,
    sought: impl Iterator<Item = (&'a OffsetQuery, i64)>,
) -> Result<ResolvedOffsets, ClientError> {
    let topics = by_topic(sought.map(|(it, timestamp)| {
        let partition = ListOffsetsPartition {
            partition_index: it.partition.partition,
            current_leader_epoch: it.leader_epoch,
            timestamp,
            ..Default::default()
        };
        (&it.partition.topic, partition)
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
        for it in topic.partitions {
            let offset = match ErrorCode::from_code(it.error_code) {
                ErrorCode::None => Ok(it.offset),
                code => Err(code),
            };
            found.insert(
                TopicPartition::new(topic.name.clone(), it.partition_index),
                offset,
            );
        }
    }
    Ok(found)
}
