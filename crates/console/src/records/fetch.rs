//! Fetches batches from all leaders concurrently, and determines their transaction outcomes.
//!
//! A consumer cannot label aborted records. Brokers list aborted transactions only in
//! `read_committed` fetches, which stop at the last stable offset. This module therefore uses
//! `read_committed` below that offset, and `read_uncommitted` from there on.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::join_all;
use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::metadata::TopicMetadata;
use ottla_client_core::{
    AbortedFilter, Admin, ApiError, ClientError, Cluster, ConsumerRecord, ErrorCode,
    TopicPartition, control_type,
};
use ottla_wire::protocol::batch::{
    BatchError, BatchView, ControlRecordType, DecompressionLimits, OldMessage, Record,
    TimestampType,
};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::messages::FetchRequest;
use ottla_wire::protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_wire::protocol::messages::fetch_response::AbortedTransaction;
use ottla_wire::protocol::records::Records;

use crate::problem::{Cause, Problem, Result, single_result};

/// The fetch wait time. Only tiered storage reads need it, since local reads return immediately.
const MAX_WAIT_MS: i32 = 2000;
const DECOMPRESSION_LIMITS: DecompressionLimits = DecompressionLimits {
    max_record_bytes: 32 << 20,
    max_batch_bytes: 256 << 20,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TxnOutcome {
    Plain,
    Committed,
    Aborted,
    /// No commit or abort marker was seen.
    Open,
}

#[derive(Clone, Debug)]
pub(crate) struct OffsetBounds {
    pub(crate) offsets: Range<i64>,
    /// The last stable offset.
    pub(crate) stable: i64,
}

/// Returns the offset bounds of `chosen` or all partitions, and a note on unreadable partitions.
pub(crate) async fn bounds(
    admin: &Admin,
    topic: &TopicMetadata,
    chosen: Option<i32>,
) -> Result<(BTreeMap<i32, OffsetBounds>, Option<String>)> {
    if let Some(partition) = chosen.filter(|partition| topic.partition(*partition).is_none()) {
        return Err(Cause::NotFound.because(format!(
            "topic '{}' has no partition {partition}",
            topic.name
        )));
    }

    let partitions = || {
        topic
            .partitions
            .iter()
            .filter(|info| chosen.is_none_or(|chosen| chosen == info.partition))
    };
    let list = |spec, isolation| async move {
        let led = partitions()
            .filter(|info| info.leader.is_some())
            .map(|info| (TopicPartition::new(&topic.name, info.partition), spec));
        admin.list_offsets(&led.collect(), isolation).await
    };
    let (starts, stables, ends) = tokio::join!(
        list(OffsetSpec::Earliest, IsolationLevel::ReadUncommitted),
        list(OffsetSpec::Latest, IsolationLevel::ReadCommitted),
        list(OffsetSpec::Latest, IsolationLevel::ReadUncommitted),
    );

    let mut bounds = BTreeMap::new();
    for (partition, end) in &ends {
        if let (Some(Ok(start)), Some(Ok(stable)), Ok(end)) =
            (starts.get(partition), stables.get(partition), end)
        {
            let offsets = start.offset.min(end.offset)..end.offset;
            bounds.insert(
                partition.partition,
                OffsetBounds {
                    stable: stable.offset.clamp(offsets.start, offsets.end),
                    offsets,
                },
            );
        }
    }

    let missing: Vec<i32> = partitions()
        .map(|info| info.partition)
        .filter(|partition| !bounds.contains_key(partition))
        .collect();

    if bounds.is_empty() {
        let leaderless = || {
            Cause::Unreachable
                .because("no partition has a leader")
                .advise("start the brokers that have the replicas")
        };
        return Err(ends
            .into_values()
            .find_map(|end| end.err())
            .map_or_else(leaderless, Problem::from));
    }

    let note = missing.first().map(|first| match missing.len() {
        1 => format!("Partition {first} has no reachable leader, so its records are missing."),
        count => format!(
            "{count} partitions, such as {first}, have no reachable leader, so their records are \
             missing."
        ),
    });
    Ok((bounds, note))
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchSpec {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) max_bytes: usize,
    /// Whether the fetch offset is below the last stable offset.
    pub(crate) is_stable: bool,
}

pub(crate) struct FetchedPartition {
    topic: Arc<str>,
    partition: i32,
    bytes: Bytes,
    /// The aborted transactions, or `None` for a fetch beyond the last stable offset.
    aborted: Option<Vec<AbortedTransaction>>,
}

type FetchResult = std::result::Result<FetchedPartition, ClientError>;

/// Sends one request to each leader. A partition whose next batch exceeds `max_bytes` comes back
/// empty, unless it is the first of its request.
pub(crate) async fn fetch(
    cluster: &Cluster,
    topic: &str,
    wanted: &[FetchSpec],
) -> Vec<(i32, FetchResult)> {
    let cluster = &cluster.until(tokio::time::Instant::now() + cluster.call_timeout());
    let partitions: Vec<TopicPartition> = wanted
        .iter()
        .map(|spec| TopicPartition::new(topic, spec.partition))
        .collect();
    let mut requests = BTreeMap::<(i32, bool), Vec<FetchPartition>>::new();
    let mut answers = Vec::new();

    for (
        &FetchSpec {
            partition,
            offset,
            max_bytes,
            is_stable,
        },
        leader,
    ) in wanted.iter().zip(cluster.leaders(&partitions).await)
    {
        match leader {
            Ok((broker, current_leader_epoch)) => requests
                .entry((broker, is_stable))
                .or_default()
                .push(FetchPartition {
                    partition,
                    current_leader_epoch,
                    fetch_offset: offset,
                    partition_max_bytes: i32::try_from(max_bytes).unwrap_or(i32::MAX),
                    ..Default::default()
                }),
            Err(error) => answers.push((partition, Err(error))),
        }
    }

    let sending = requests
        .into_iter()
        .map(|((broker, is_stable), partitions)| async move {
            let numbers: Vec<i32> = partitions.iter().map(|fetch| fetch.partition).collect();
            let answers = send(cluster, broker, topic, is_stable, partitions).await;
            answers.unwrap_or_else(|error| {
                numbers
                    .into_iter()
                    .map(|partition| (partition, Err(error.clone())))
                    .collect()
            })
        });
    answers.extend(join_all(sending).await.into_iter().flatten());
    if answers.iter().any(|(_, answer)| answer.is_err()) {
        cluster.expire_topic(topic);
    }

    answers
}

/// Sends one Fetch request, and returns a result for each partition, in the order of `partitions`.
async fn send(
    cluster: &Cluster,
    broker: i32,
    topic: &str,
    is_stable: bool,
    partitions: Vec<FetchPartition>,
) -> std::result::Result<Vec<(i32, FetchResult)>, ClientError> {
    let asked: Vec<i32> = partitions.iter().map(|fetch| fetch.partition).collect();
    let request = FetchRequest {
        max_wait_ms: MAX_WAIT_MS,
        min_bytes: 1,
        max_bytes: partitions.iter().fold(0, |sum: i32, fetch| {
            sum.saturating_add(fetch.partition_max_bytes)
        }),
        isolation_level: i8::from(is_stable),
        topics: vec![FetchTopic {
            topic: topic.to_owned(),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };

    let connection = cluster
        .connection(broker, ottla_client_core::pool::Use::Fetch)
        .await?;
    let response = ottla_client_core::fetch_existing(cluster, &connection, &request).await?;
    ApiError::check(response.error_code, None)?;

    let mut sent: HashMap<_, _> = response
        .responses
        .into_iter()
        .flat_map(|topic| topic.partitions)
        .map(|data| (data.partition_index, data))
        .collect();
    let topic: Arc<str> = topic.into();

    let answer = |(place, partition): (usize, i32)| {
        let data = sent.remove(&partition).unwrap_or_default();
        let bytes = data
            .records
            .as_ref()
            .and_then(Records::as_bytes)
            .cloned()
            .unwrap_or_default();
        let fetched = FetchedPartition {
            topic: Arc::clone(&topic),
            partition,
            bytes,
            aborted: is_stable.then(|| data.aborted_transactions.unwrap_or_default()),
        };

        // The first partition's batch is exempt from the size limit, so it must not be missing.
        let answer = ApiError::check(data.error_code, None).and_then(|()| {
            match place == 0 && fetched.batch_at(0).is_none() {
                true => Err(ApiError::new(
                    ErrorCode::OffsetNotAvailable,
                    Some(format!("broker {broker} returned no complete batch")),
                )
                .into()),
                false => Ok(fetched),
            }
        });
        (partition, answer)
    };

    Ok(asked.into_iter().enumerate().map(answer).collect())
}

enum BatchContent<'a> {
    Batch(BatchView<'a>),
    /// A message in the pre-0.11 format, which upgraded clusters may still store.
    Old(OldMessage),
}

pub(crate) struct Batch<'a> {
    fetched: &'a FetchedPartition,
    content: BatchContent<'a>,
    pub(crate) bytes: usize,
    pub(crate) next_offset: i64,
    pub(crate) txn_outcome: TxnOutcome,
}

impl FetchedPartition {
    /// Parses the batch at byte position `at`. Returns `None` if it is truncated or malformed.
    fn batch_at(&self, at: usize) -> Option<Batch<'_>> {
        let (content, bytes, next_offset) = match BatchView::parse(&self.bytes[at..]) {
            Ok(view) => (
                BatchContent::Batch(view),
                view.bytes().len(),
                view.header().next_offset(),
            ),
            Err(BatchError::OldMagic { .. }) => {
                let message = OldMessage::first_of(&self.bytes.slice(at..)).ok()?;
                let bytes = message.size_bytes as usize;
                let next_offset = message.offset.saturating_add(1);
                (BatchContent::Old(message), bytes, next_offset)
            }
            Err(_) => return None,
        };

        Some(Batch {
            fetched: self,
            content,
            bytes,
            next_offset,
            txn_outcome: TxnOutcome::Plain,
        })
    }

    /// Returns the complete batches, without a truncated last one.
    pub(crate) fn batches(&self) -> Vec<Batch<'_>> {
        let mut batches = Vec::new();
        let mut at = 0;
        while let Some(batch) = self.batch_at(at) {
            at += batch.bytes;
            batches.push(batch);
        }
        match &self.aborted {
            Some(aborted) => apply_aborted_list(&mut batches, aborted),
            None => apply_txn_markers(&mut batches),
        }
        batches
    }
}

/// Marks the batches below the last stable offset from the broker's list.
fn apply_aborted_list(batches: &mut [Batch<'_>], aborted: &[AbortedTransaction]) {
    let mut filter = AbortedFilter::new(aborted.to_vec());
    for batch in batches {
        if let Some(view) = batch.transactional() {
            // `Batch::records` reports a marker that cannot be read.
            batch.txn_outcome = match filter.is_aborted(view) {
                Ok(true) => TxnOutcome::Aborted,
                Ok(false) | Err(_) => TxnOutcome::Committed,
            };
        }
    }
}

/// Marks the batches beyond the last stable offset from the markers that follow them.
fn apply_txn_markers(batches: &mut [Batch<'_>]) {
    let mut next_markers = HashMap::new();
    for batch in batches.iter_mut().rev() {
        let Some(view) = batch.transactional() else {
            continue;
        };

        let outcome = next_markers
            .entry(view.header().producer_id)
            .or_insert(TxnOutcome::Open);
        match control_type(view) {
            Ok(Some(ControlRecordType::Abort)) => *outcome = TxnOutcome::Aborted,
            Ok(Some(ControlRecordType::Commit)) => *outcome = TxnOutcome::Committed,
            _ => {}
        }
        batch.txn_outcome = *outcome;
    }
}

type RecordIter<'a> = Box<dyn Iterator<Item = std::result::Result<Record, BatchError>> + 'a>;

impl Batch<'_> {
    /// Returns the batch if it has records of a transaction, or its marker.
    fn transactional(&self) -> Option<&BatchView<'_>> {
        match &self.content {
            BatchContent::Batch(view) if view.header().is_transactional() => Some(view),
            _ => None,
        }
    }

    /// Returns the records, or none for a control batch. The caller must stop after an error.
    pub(crate) fn records(
        &self,
    ) -> impl Iterator<Item = std::result::Result<ConsumerRecord, BatchError>> {
        let (timestamp_type, leader_epoch) = match &self.content {
            BatchContent::Batch(view) => (
                view.header().timestamp_type(),
                Some(view.header().partition_leader_epoch).filter(|epoch| *epoch >= 0),
            ),
            BatchContent::Old(_) => (TimestampType::CreateTime, None),
        };

        let topic = &self.fetched.topic;
        let partition = self.fetched.partition;
        self.open()
            .unwrap_or_else(|error| Box::new(std::iter::once(Err(error))))
            .map(move |record| {
                let Record {
                    offset,
                    timestamp,
                    key,
                    value,
                    headers,
                } = record?;

                Ok(ConsumerRecord {
                    topic: Arc::clone(topic),
                    partition,
                    offset,
                    leader_epoch,
                    timestamp,
                    timestamp_type,
                    key,
                    value,
                    headers,
                })
            })
    }

    /// Verifies the checksum and returns an iterator over the records. A control batch has none.
    fn open(&self) -> std::result::Result<RecordIter<'_>, BatchError> {
        Ok(match &self.content {
            BatchContent::Batch(view) if view.header().is_control() => {
                // After a damaged marker, the outcomes of its producer's batches may be wrong.
                view.verify_crc()?;
                control_type(view)?;
                Box::new(std::iter::empty())
            }
            BatchContent::Batch(view) => {
                view.verify_crc()?;
                let is_uncompressed = view.header().compression()? == Compression::None;
                Box::new(if is_uncompressed {
                    view.records_shared(&self.fetched.bytes)
                } else {
                    view.records_within(DECOMPRESSION_LIMITS)
                })
            }
            BatchContent::Old(message) => {
                message.verify_crc()?;
                let messages = message.messages().map_err(BatchError::InvalidBatch)?;
                Box::new(messages.map(|message| {
                    Ok(message
                        .map_err(BatchError::InvalidBatch)?
                        .as_record()
                        .to_record())
                }))
            }
        })
    }
}

/// Fetches once, and returns the first record at or after the offset and the response size.
pub(crate) async fn first_record(
    cluster: &Cluster,
    topic: &str,
    wanted: FetchSpec,
) -> Result<(Option<(ConsumerRecord, TxnOutcome)>, usize)> {
    let fetched = single_result(fetch(cluster, topic, &[wanted]).await.into_iter().collect())?;
    let bytes = fetched.bytes.len();

    for batch in fetched.batches() {
        for record in batch.records() {
            let record = record.map_err(|error| {
                Cause::Failed.because(format!("the batch cannot be read: {error}"))
            })?;
            if record.offset >= wanted.offset {
                return Ok((Some((record, batch.txn_outcome)), bytes));
            }
        }
    }
    Ok((None, bytes))
}

/// Fetches the record at exactly `offset`, with the outcome of its transaction.
pub(crate) async fn record_at(
    admin: &Admin,
    topic: &TopicMetadata,
    partition: i32,
    offset: i64,
) -> Result<(ConsumerRecord, TxnOutcome)> {
    let (bounds, _) = bounds(admin, topic, Some(partition)).await?;
    let missing = |advice: &str| {
        Cause::NotFound
            .because(format!(
                "partition {partition} has no record at offset {offset}"
            ))
            .advise(advice)
    };

    let bounds = bounds
        .get(&partition)
        .filter(|bounds| bounds.offsets.contains(&offset));
    let bounds =
        bounds.ok_or_else(|| missing("the record was deleted, or has not been written yet"))?;
    let wanted = FetchSpec {
        partition,
        offset,
        max_bytes: 64 << 10,
        is_stable: offset < bounds.stable,
    };
    let (found, _) = first_record(admin.cluster(), &topic.name, wanted).await?;
    found
        .filter(|(record, _)| record.offset == offset)
        .ok_or_else(|| missing("it was compacted, or marks the end of a transaction"))
}
