//! Writes to the topic with compare-and-swap semantics, so that no change is based on stale state.
//!
//! An election cannot ensure that, because the old leader may be paused or have a write in flight.
//! So all instances write as one idempotent producer. A batch has the sequence number after the
//! last batch that its writer had read *before it looked at the store*, and the broker appends only
//! the next number. If another batch came first, the broker rejects this one, or treats it as a
//! duplicate and returns the other's offset. A writer therefore reads that offset back before it
//! reports success. This needs no ACL beyond Write on the topic.
//!
//! After an election or a write with an unknown outcome, the leader first writes a NOOP, which
//! fences any in-flight write by using its sequence number. Even with two leaders, each write sees
//! all earlier writes, and the loser of a race gets an error.
//!
//! Compaction keeps each active producer's last batch header. A broker expires a producer after
//! `producer.id.expiration.ms` (a day) and then accepts any sequence, so an idle leader writes a
//! NOOP every [`NOOP_INTERVAL`]. If a broker rejects the sequence implied by its own log, a NOOP
//! with the next epoch resets it. Nothing else bumps the epoch, so 16 bits are enough.

use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::pool::Use;
use ottla_client_core::{ApiError, ClientError, ErrorCode};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::protocol::batch::{BatchBuilder, BatchError, increment_sequence};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::messages::ProduceRequest;
use ottla_wire::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use tokio::time::{Instant, sleep, timeout};

use crate::backend::{Record, WriteError};
use crate::store::records::Key;
use crate::topic::{EpochSequence, PRODUCER_ID, Topic, digest};

pub(crate) const NOOP_INTERVAL: Duration = Duration::from_secs(600);
/// The last Produce version that identifies topics by name instead of by id.
const LAST_PRODUCE_WITH_NAMES: i16 = 12;

pub(crate) struct Writer {
    timeout: Duration,
    /// The term and time of the last write, or `None` if its outcome is unknown.
    settled: Option<(u64, Instant)>,
}

enum AppendOutcome {
    Written,
    /// Another batch has already used this sequence number.
    Overtaken,
    /// The broker expects a different epoch or sequence number.
    Refused,
}

impl Writer {
    pub(crate) fn new(timeout: Duration) -> Writer {
        Writer {
            timeout,
            settled: None,
        }
    }

    /// Catches up and fences in-flight writes. Returns the epoch and sequence for the next write.
    pub(crate) async fn catch_up_and_fence(
        &mut self,
        topic: &Topic,
        term: u64,
    ) -> Result<EpochSequence, WriteError> {
        let needs_fence = self
            .settled
            .is_none_or(|(settled_term, at)| settled_term != term || at.elapsed() >= NOOP_INTERVAL);
        if needs_fence {
            self.settled = None;
            timeout(self.timeout, fence(topic, self.timeout))
                .await
                .map_err(|_| timeout_error(topic))??;
            self.settled = Some((term, Instant::now()));
        }
        Ok(topic.progress.borrow().next_stamp)
    }

    /// Writes the records as one batch, and advances `stamp` past it.
    pub(crate) async fn write(
        &mut self,
        topic: &Topic,
        stamp: &mut EpochSequence,
        records: &[Record],
    ) -> Result<(), WriteError> {
        // Unless this write succeeds, the next one must fence first.
        let settled = self.settled.take();
        match timeout(self.timeout, append(topic, *stamp, records, self.timeout))
            .await
            .map_err(|_| timeout_error(topic))??
        {
            AppendOutcome::Written => {
                stamp.sequence = increment_sequence(
                    stamp.sequence,
                    i32::try_from(records.len()).unwrap_or(i32::MAX),
                );
                self.settled = settled.map(|(term, _)| (term, Instant::now()));
                Ok(())
            }
            _ => Err(WriteError::Failed(
                "the topic was modified concurrently, probably by another instance; try again"
                    .to_owned(),
            )),
        }
    }
}

fn timeout_error(topic: &Topic) -> WriteError {
    let fetch_error = topic.progress.borrow().fetch_error.clone();
    tracing::warn!(
        "a write timed out{}",
        fetch_error
            .map(|fetch_error| format!(": {fetch_error}"))
            .unwrap_or_default()
    );
    WriteError::Timeout
}

/// Writes a NOOP and reads it back. Another instance's NOOP with the same sequence also suffices.
async fn fence(topic: &Topic, limit: Duration) -> Result<(), WriteError> {
    let noop = [Record {
        key: Key::Noop.to_bytes(),
        value: None,
    }];
    let mut stamp = topic.progress.borrow().next_stamp;

    loop {
        let known = topic.progress.borrow().next_stamp;
        match append(topic, stamp, &noop, limit).await? {
            AppendOutcome::Written => return Ok(()),
            AppendOutcome::Overtaken => {}
            AppendOutcome::Refused => {
                // Back off, so that a batch that the broker already appended has time to commit.
                sleep(topic.cluster.backoff().pause(0)).await;
                if topic.wait_for_end().await.is_err() {
                    continue;
                }
            }
        }

        let next = topic.progress.borrow().next_stamp;
        let exhausted =
            || WriteError::Failed("the topic's producer epochs are exhausted".to_owned());
        // If the topic shows no newer stamp to continue from, start a new epoch.
        stamp = if next == known {
            EpochSequence {
                epoch: stamp.epoch.checked_add(1).ok_or_else(exhausted)?,
                sequence: 0,
            }
        } else {
            next
        };
    }
}

/// Sends a batch, retrying until the broker responds, then reads up to the returned offset.
async fn append(
    topic: &Topic,
    stamp: EpochSequence,
    records: &[Record],
    timeout: Duration,
) -> Result<AppendOutcome, WriteError> {
    let batch =
        build_batch(stamp, records).map_err(|error| WriteError::TooLarge(error.to_string()))?;
    let mut failures = 0;
    let offset = loop {
        if let Some(broken) = topic.broken() {
            return Err(WriteError::Failed(broken));
        }

        let error = match produce(topic, batch.clone(), timeout).await {
            Ok(offset) => break offset,
            Err(error) => error,
        };
        match error.code() {
            Some(
                ErrorCode::OutOfOrderSequenceNumber
                | ErrorCode::DuplicateSequenceNumber
                | ErrorCode::InvalidProducerEpoch
                | ErrorCode::UnknownProducerId,
            ) => return Ok(AppendOutcome::Refused),
            Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) => {
                return Err(WriteError::TooLarge(format!(
                    "{} bytes exceed max.message.bytes of the topic {}",
                    batch.len(),
                    topic.name()
                )));
            }
            _ if error.recovery().is_retriable() => topic.cluster.expire_topic(topic.name()),
            _ => {
                return Err(WriteError::Failed(format!(
                    "cannot write to the topic {}: {error}",
                    topic.name()
                )));
            }
        }

        sleep(topic.cluster.backoff().pause(failures)).await;
        failures += 1;
    };
    topic.wait_for_offset(offset + 1).await;

    if let Some(broken) = topic.broken() {
        return Err(WriteError::Failed(broken));
    }

    // If the broker took this batch for a duplicate, the offset is that of another writer's.
    let own_batch = (
        offset,
        digest(
            records
                .iter()
                .map(|record| (record.key.as_slice(), record.value.as_deref())),
        ),
    );

    Ok(if topic.progress.borrow().batches.contains(&own_batch) {
        AppendOutcome::Written
    } else {
        AppendOutcome::Overtaken
    })
}

fn build_batch(stamp: EpochSequence, records: &[Record]) -> Result<Bytes, BatchError> {
    let mut builder =
        BatchBuilder::new(Compression::None).producer(PRODUCER_ID, stamp.epoch, stamp.sequence);
    let now = SystemClock::new().now_ms();
    for record in records {
        builder.append(now, Some(&record.key), record.value.as_deref(), &[])?;
    }
    builder.finish()
}

/// Sends a batch once, and returns its offset.
async fn produce(topic: &Topic, batch: Bytes, limit: Duration) -> Result<i64, ClientError> {
    let (leader, _) = topic.cluster.leader(&topic.log.partition).await?;
    let connection = topic.cluster.connection(leader, Use::General).await?;
    let version = connection.version_up_to::<ProduceRequest>(if topic.log.id.is_zero() {
        LAST_PRODUCE_WITH_NAMES
    } else {
        i16::MAX
    })?;
    let partition_data = vec![PartitionProduceData {
        index: 0,
        records: Some(batch.into()),
        ..Default::default()
    }];

    let data = match version > LAST_PRODUCE_WITH_NAMES {
        true => TopicProduceData {
            topic_id: topic.log.id,
            partition_data,
            ..Default::default()
        },
        false => TopicProduceData {
            name: topic.name().to_owned(),
            partition_data,
            ..Default::default()
        },
    };

    let timeout_ms = i32::try_from(limit.as_millis()).unwrap_or(i32::MAX);
    let response = connection
        .send_at(
            &ProduceRequest {
                acks: -1,
                timeout_ms,
                topic_data: vec![data],
                ..Default::default()
            },
            version,
        )
        .await?;

    let partition = response
        .responses
        .into_iter()
        .flat_map(|topic| topic.partition_responses)
        .next();
    let partition = partition.ok_or(ErrorCode::UnknownServerError)?;
    ApiError::check(partition.error_code, partition.error_message)?;
    Ok(partition.base_offset)
}
