//! ListOffsets, versions 1-11: returns the offset for a time, or a special offset such as the
//! latest, the earliest, or that of the largest timestamp. Sources:
//! `KafkaApis.handleListOffsetRequest`, `Partition.fetchOffsetForTimestamp`, KIP-734, KIP-405,
//! KIP-1005, KIP-1023.
//!
//! - A consumer sees offsets up to the high watermark, with `read_committed` up to the last stable
//!   offset.
//! - The special timestamps came with versions 7 (max), 8 (earliest local), 9 (latest tiered) and
//!   11 (earliest pending upload). In an older version they are refused with UNSUPPORTED_VERSION,
//!   as is any other negative number.
//! - A partition that a request names twice gets INVALID_REQUEST.
//! - A new leader whose high watermark has not reached its leader epoch tells consumers
//!   OFFSET_NOT_AVAILABLE, because the offset that they get must not be before an earlier one
//!   (KIP-207). Before version 5 the error is LEADER_NOT_AVAILABLE.
//! - A search by time in a tiered partition asks the bucket too. After the request's `timeout_ms`
//!   (version 10), that partition gets REQUEST_TIMED_OUT (KIP-1075).

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_log::storage::log::{
    EARLIEST_LOCAL_TIMESTAMP, EARLIEST_PENDING_UPLOAD_TIMESTAMP, EARLIEST_TIMESTAMP,
    LATEST_TIERED_TIMESTAMP, LATEST_TIMESTAMP, Log, MAX_TIMESTAMP, TimestampAndOffset,
};
use ottla_replication::leader_session::DEBUGGING_REPLICA;
use ottla_replication::partition::Partition;
use ottla_server_common::concurrent::run_concurrently;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::Describe;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};
use ottla_wire::protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_wire::protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};

use crate::access::Resource;
use crate::context::Broker;
use crate::disk_wait::DiskWait;
use crate::respond::{ReplyFuture, respond};

const CONSUMER_REPLICA_ID: i32 = -1;

type OffsetResult = Result<Option<TimestampAndOffset>, ErrorCode>;

enum OffsetLookup {
    Now(Option<TimestampAndOffset>),
    /// The search may have to wait for the disk or for remote storage.
    Later(OffsetSearch),
}

struct OffsetSearch {
    partition: Arc<Partition>,
    log: Arc<Log>,
    timestamp: i64,
    last_fetchable: i64,
    /// Whether the high watermark is still below the start offset of the current leader epoch.
    is_behind: bool,
}

impl OffsetSearch {
    /// Filters a lookup result down to the offsets visible to the client.
    fn visible(&self, found: Option<TimestampAndOffset>) -> OffsetResult {
        match found.filter(|found| found.offset < self.last_fetchable) {
            None if self.is_behind => Err(ErrorCode::OffsetNotAvailable),
            found => Ok(found),
        }
    }
}

pub fn serve<'a>(broker: &'a Arc<Broker>, ctx: &'a RequestContext, body: Bytes) -> ReplyFuture<'a> {
    respond(broker, ctx, body, handle)
}

async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    mut request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let denied = broker
        .access(ctx)
        .take_denied(Describe, &mut request.topics, |topic| {
            Resource::topic(&topic.name)
        });
    let disk_wait = DiskWait::new(request.timeout_ms);
    let duplicates = duplicate_partitions(&request);
    let mut topics = Vec::with_capacity(request.topics.len());
    // The lookups that finish later, each with its topic and partition position in the response.
    let mut searches = Vec::new();

    for topic in &request.topics {
        let mut response = ListOffsetsTopicResponse {
            name: topic.name.clone(),
            ..Default::default()
        };
        let mut answered_duplicates = HashSet::new();

        for partition in &topic.partitions {
            if request.replica_id == CONSUMER_REPLICA_ID {
                disk_wait
                    .before(broker, &topic.name, partition.partition_index)
                    .await;
            }

            let duplicate = duplicates.contains(&(topic.name.as_str(), partition.partition_index));
            // A partition that is named more than once gets a single error.
            if duplicate && !answered_duplicates.insert(partition.partition_index) {
                continue;
            }

            let found = if duplicate {
                Err(ErrorCode::InvalidRequest)
            } else if !is_supported(partition.timestamp, ctx.api_version) {
                Err(ErrorCode::UnsupportedVersion)
            } else {
                look_up_offset(
                    broker,
                    &topic.name,
                    partition,
                    request.replica_id,
                    request.isolation_level,
                )
                .map(|listed| match listed {
                    OffsetLookup::Now(found) => found,
                    OffsetLookup::Later(search) => {
                        searches.push((topics.len(), response.partitions.len(), search));
                        None
                    }
                })
            };

            response.partitions.push(to_partition_response(
                partition.partition_index,
                found,
                ctx.api_version,
            ));
        }

        if !response.partitions.is_empty() {
            topics.push(response);
        }
    }

    if !searches.is_empty() {
        Box::pin(run_searches(
            broker,
            ctx,
            searches,
            request.timeout_ms,
            &mut topics,
        ))
        .await;
    }

    topics.extend(denied.into_iter().map(denied_topic));
    ListOffsetsResponse {
        topics,
        ..Default::default()
    }
}

/// Runs the offset searches. Each has the topic and partition index of its result in `topics`.
async fn run_searches(
    broker: &Broker,
    ctx: &RequestContext,
    searches: Vec<(usize, usize, OffsetSearch)>,
    timeout_ms: i32,
    topics: &mut [ListOffsetsTopicResponse],
) {
    let limit = (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms.unsigned_abs().into()));
    let begun = tokio::time::Instant::now();
    let run = |(topic_at, at, search): (usize, usize, OffsetSearch)| async move {
        let partition = &search.partition;
        let timestamp = search.timestamp;
        let found = match broker
            .remote_reads
            .as_ref()
            .filter(|_| search.log.is_tiered())
        {
            Some(reads) => {
                reads
                    .offset_for_timestamp(
                        partition,
                        timestamp,
                        begun + limit.unwrap_or_else(|| reads.search_timeout()),
                    )
                    .await
            }
            None => search
                .log
                .look_up(move |log| log.offset_for_timestamp(timestamp))
                .await
                .map_err(|error| partition.read_error_code(&error)),
        };

        (topic_at, at, found.and_then(|found| search.visible(found)))
    };

    for (topic_at, at, found) in run_concurrently(searches, run).await {
        let result = &mut topics[topic_at].partitions[at];
        *result = to_partition_response(result.partition_index, found, ctx.api_version);
    }
    ctx.waited.add(begun.elapsed());
}

/// Converts a lookup's result to a response of `version`.
fn to_partition_response(
    partition_index: i32,
    found: OffsetResult,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let mut result = ListOffsetsPartitionResponse {
        partition_index,
        ..Default::default()
    };
    match found {
        Ok(Some(found)) => {
            result.timestamp = found.timestamp;
            result.offset = found.offset;
            result.leader_epoch = if version >= 4 { found.leader_epoch } else { -1 };
        }
        Ok(None) => {}
        Err(ErrorCode::OffsetNotAvailable) if version < 5 => {
            result.error_code = ErrorCode::LeaderNotAvailable.code()
        }
        Err(error) => result.error_code = error.code(),
    }
    result
}

fn denied_topic(topic: ListOffsetsTopic) -> ListOffsetsTopicResponse {
    let error_code = ErrorCode::TopicAuthorizationFailed.code();
    let denied = |partition_index| ListOffsetsPartitionResponse {
        partition_index,
        error_code,
        ..Default::default()
    };
    let partitions = topic
        .partitions
        .iter()
        .map(|partition| denied(partition.partition_index))
        .collect();
    ListOffsetsTopicResponse {
        name: topic.name,
        partitions,
        ..Default::default()
    }
}

/// Returns the requested offset if that needs no search, and otherwise the search to run.
fn look_up_offset(
    broker: &Broker,
    topic: &str,
    wanted: &ListOffsetsPartition,
    replica_id: i32,
    isolation_level: i8,
) -> Result<OffsetLookup, ErrorCode> {
    let partition = broker.replicas.partition(topic, wanted.partition_index)?;
    partition.check_disk()?;
    let log = match replica_id {
        DEBUGGING_REPLICA => partition.log()?,
        _ => partition.leader_log(wanted.current_leader_epoch)?,
    };
    // Isolation level 1 is `read_committed`.
    let last_fetchable = match (replica_id, isolation_level) {
        (CONSUMER_REPLICA_ID, 1) => log.last_stable_offset(),
        (CONSUMER_REPLICA_ID, _) => log.high_watermark(),
        _ => log.log_end_offset(),
    };
    // A new leader's high watermark may be below one that clients have already seen.
    let is_behind = replica_id == CONSUMER_REPLICA_ID && !partition.knows_committed_offsets();
    let search = OffsetSearch {
        partition,
        log,
        timestamp: wanted.timestamp,
        last_fetchable,
        is_behind,
    };

    Ok(OffsetLookup::Now(match wanted.timestamp {
        LATEST_TIMESTAMP if is_behind => return Err(ErrorCode::OffsetNotAvailable),
        LATEST_TIMESTAMP => Some(TimestampAndOffset {
            timestamp: -1,
            offset: last_fetchable,
            leader_epoch: search.partition.leader_epoch(),
        }),
        0.. | MAX_TIMESTAMP => return Ok(OffsetLookup::Later(search)),
        special => search
            .log
            .offset_for_timestamp(special)
            .map_err(|error| search.partition.read_error_code(&error))?,
    }))
}

fn is_supported(timestamp: i64, version: i16) -> bool {
    match timestamp {
        0.. | LATEST_TIMESTAMP | EARLIEST_TIMESTAMP => true,
        MAX_TIMESTAMP => version >= 7,
        EARLIEST_LOCAL_TIMESTAMP => version >= 8,
        LATEST_TIERED_TIMESTAMP => version >= 9,
        EARLIEST_PENDING_UPLOAD_TIMESTAMP => version >= 11,
        _ => false,
    }
}

fn duplicate_partitions(request: &ListOffsetsRequest) -> HashSet<(&str, i32)> {
    let mut seen = HashSet::new();
    let all = request.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| (&topic.name, partition.partition_index))
    });
    all.filter(|&(topic, partition)| !seen.insert((topic, partition)))
        .map(|(topic, partition)| (topic.as_str(), partition))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_timestamps_require_a_minimum_version() {
        for (timestamp, first) in [
            (-1, 1),
            (-2, 1),
            (-3, 7),
            (-4, 8),
            (-5, 9),
            (-6, 11),
            (0, 1),
        ] {
            assert!(
                is_supported(timestamp, first)
                    && (first == 1 || !is_supported(timestamp, first - 1)),
                "{timestamp}"
            );
        }
        assert!(!is_supported(-7, 11));
    }
}
