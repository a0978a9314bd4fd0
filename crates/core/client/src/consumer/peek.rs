//! One-off fetches without sessions or prefetching, for tools that need random access to a topic.

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::BatchError;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_wire::protocol::messages::{FetchRequest, FetchResponse};
use ottla_wire::protocol::records::Records;

use super::ConsumerRecord;
use super::fetched::{CompletedFetch, ReadOptions};
use crate::admin::IsolationLevel;
use crate::cluster::Cluster;
use crate::conn::Connection;
use crate::error::{ApiError, ClientError};
use crate::group::classic::BoxFuture;
use crate::pool::Use;

const MAX_TOPIC_NAME_VERSION: i16 = 12;
/// Only reads from tiered storage use this wait; local reads return at once.
const MAX_WAIT_MS: i32 = 2000;

/// Each fetch waits 500 ms for remote storage, regardless of its `max_wait_ms`.
const MAX_REMOTE_FETCHES: usize = 20;

/// A request to read one partition from an offset, which must be below the log end offset.
#[derive(Clone, Copy, Debug)]
pub struct PeekRequest {
    pub partition: i32,
    pub offset: i64,
    pub max_bytes: usize,
}

/// The batches of one partition. There is at least one.
pub struct PeekedBatches(CompletedFetch);

impl PeekedBatches {
    pub fn partition(&self) -> i32 {
        self.0.partition.partition
    }

    /// Returns the next record, which may precede the fetch offset within the first batch.
    pub fn next_record(&mut self) -> Result<Option<ConsumerRecord>, BatchError> {
        self.0.next()
    }

    /// Moves past the batch that cannot be read. Returns the offset after it, if that is known.
    pub fn skip_batch(&mut self) -> Option<i64> {
        self.0.skip_batch()
    }

    /// Returns the next offset to read; after the last record, the end of the last batch.
    pub fn position(&self) -> i64 {
        self.0.position().0
    }

    /// Returns the size of the batches that were opened so far.
    pub fn bytes_read(&self) -> usize {
        self.0.bytes_read()
    }

    pub fn first_batch_bytes(&self) -> usize {
        self.0.first_batch_bytes()
    }
}

/// Fetches once from the first partition's leader, returning at least one partition or an error.
/// Skips partitions on other brokers, and batches over the size limits except the first batch.
pub fn peek<'a>(
    cluster: &'a Cluster,
    topic: &'a str,
    wanted: &'a [PeekRequest],
    max_bytes: usize,
    isolation_level: IsolationLevel,
) -> BoxFuture<'a, Result<Vec<PeekedBatches>, ClientError>> {
    Box::pin(async move {
        let cluster = cluster.until(tokio::time::Instant::now() + cluster.call_timeout());
        let reading = ReadOptions {
            isolation_level,
            check_crcs: true,
        };
        let peeked = fetch(&cluster, topic, wanted, max_bytes, reading).await;
        if peeked.is_err() {
            cluster.expire_topic(topic);
        }
        peeked
    })
}

/// Fetches one topic by name. Retries while the first partition has records at its offset but the
/// broker returns none, which happens when remote storage is slow.
pub async fn fetch_existing(
    cluster: &Cluster,
    connection: &Connection,
    request: &FetchRequest,
) -> Result<FetchResponse, ClientError> {
    let version = connection.version_up_to::<FetchRequest>(MAX_TOPIC_NAME_VERSION)?;
    let wanted = request
        .topics
        .first()
        .and_then(|topic| topic.partitions.first());
    let mut response = connection
        .start_at(request, version, cluster.request_timeout(), true)?
        .answer()
        .await?;

    let mut retries_left = MAX_REMOTE_FETCHES;
    while let (Some(wanted), Some(data)) = (
        wanted,
        response
            .responses
            .first_mut()
            .and_then(|topic| topic.partitions.first_mut()),
    ) && (data.partition_index, data.error_code) == (wanted.partition, 0)
        && data.records.as_ref().is_none_or(Records::is_empty)
        && wanted.fetch_offset < data.last_stable_offset
        && retries_left > 0
    {
        retries_left -= 1;

        // Fetch this partition alone, or other partitions' data would end the wait early.
        let mut alone = FetchRequest {
            max_wait_ms: 0,
            ..request.clone()
        };
        alone.topics[0].partitions.truncate(1);
        let again = connection
            .start_at(&alone, version, cluster.request_timeout(), true)?
            .answer()
            .await?;
        let Some(again) = again
            .responses
            .into_iter()
            .next()
            .and_then(|topic| topic.partitions.into_iter().next())
        else {
            break;
        };
        *data = again;
    }
    Ok(response)
}

/// Fetches once from the leader of the first wanted partition, and skips the partitions that have
/// another leader. Fails if no records come back.
async fn fetch(
    cluster: &Cluster,
    topic: &str,
    wanted: &[PeekRequest],
    max_bytes: usize,
    reading: ReadOptions,
) -> Result<Vec<PeekedBatches>, ClientError> {
    let partitions: Vec<TopicPartition> = wanted
        .iter()
        .map(|peek| TopicPartition::new(topic, peek.partition))
        .collect();
    let leaders = cluster.leaders(&partitions).await;
    let Some(first) = leaders.first() else {
        return Ok(Vec::new());
    };
    let (broker, _) = first.clone()?;

    let limit = |bytes: usize| i32::try_from(bytes).unwrap_or(i32::MAX);
    let mut partitions = Vec::new();
    for (peek, leader) in wanted.iter().zip(leaders) {
        let Some((_, current_leader_epoch)) = leader.ok().filter(|(leader, _)| *leader == broker)
        else {
            continue;
        };
        partitions.push(FetchPartition {
            partition: peek.partition,
            current_leader_epoch,
            fetch_offset: peek.offset,
            partition_max_bytes: limit(peek.max_bytes),
            ..Default::default()
        });
    }

    let request = FetchRequest {
        max_wait_ms: MAX_WAIT_MS,
        min_bytes: 1,
        max_bytes: limit(max_bytes),
        isolation_level: reading.isolation_level as i8,
        topics: vec![FetchTopic {
            topic: topic.to_owned(),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };

    let connection = cluster.connection(broker, Use::Fetch).await?;
    let response = fetch_existing(cluster, &connection, &request).await?;
    ApiError::check(response.error_code, None)?;

    let mut peeked = Vec::new();
    for data in response
        .responses
        .into_iter()
        .flat_map(|topic| topic.partitions)
    {
        let Some(peek) = wanted
            .iter()
            .find(|peek| peek.partition == data.partition_index)
        else {
            continue;
        };
        if data.error_code == ErrorCode::CorruptMessage.code() {
            let partition = TopicPartition::new(topic, peek.partition);
            return Err(ApiError::damaged_batch(&partition, Some(peek.offset)).into());
        }
        ApiError::check(data.error_code, None)?;

        let bytes = data
            .records
            .as_ref()
            .and_then(Records::as_bytes)
            .cloned()
            .unwrap_or_default();
        let aborted = data.aborted_transactions.unwrap_or_default();
        let fetched = CompletedFetch::new(
            TopicPartition::new(topic, peek.partition),
            0,
            0,
            bytes,
            aborted,
            reading,
        );
        if fetched.end().is_some_and(|end| end > peek.offset) {
            peeked.push(PeekedBatches(fetched));
        }
    }

    if peeked.is_empty() {
        let message = format!(
            "broker {broker} returned no records for offset {} of partition {}",
            wanted[0].offset, wanted[0].partition
        );
        return Err(ApiError::new(ErrorCode::OffsetNotAvailable, Some(message)).into());
    }
    Ok(peeked)
}
