//! A producer batch for one partition, and its shared delivery result.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{BatchBuilder, BatchError, BatchViewMut};
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::time::Instant;

use super::failures::Failures;
use super::sequences::ProducerSequence;
use crate::error::{ApiError, ClientError};
use crate::retry::RetryTimer;

/// The metadata of a delivered record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordMetadata {
    pub topic_partition: TopicPartition,
    /// `None` if the broker sent no response (`acks=0`), or if the batch was a duplicate whose
    /// offset the broker no longer knows.
    pub offset: Option<i64>,
    /// The record's timestamp in milliseconds, set by the broker under `LogAppendTime`.
    pub timestamp: i64,
}

/// The receiver of a record's result. It runs on the producer's own task.
pub(super) enum Callback {
    Once(Box<dyn FnOnce(Result<RecordMetadata, ClientError>) + Send>),
    /// A tag to pass to the producer's listeners, which avoids allocating a closure.
    Tagged(u64),
}

/// Called with the tag of each record that was not delivered. It runs on the producer's own task,
/// so it must be quick and must not wait.
pub type FailureListener = dyn Fn(u64, ClientError) + Send + Sync;

/// Called once per delivered batch with its records' tags, in order. Like [`FailureListener`], it
/// must be fast and must not block.
pub type DeliveryListener = dyn Fn(&mut dyn Iterator<Item = u64>) + Send + Sync;

/// The receivers of a batch's result, other than its deliveries and callbacks.
#[derive(Clone, Default)]
pub(super) struct Listeners {
    pub(super) failure: Option<Arc<FailureListener>>,
    pub(super) delivery: Option<Arc<DeliveryListener>>,
    pub(super) failures: Arc<Failures>,
}

#[derive(Debug)]
pub(super) enum Outcome {
    Delivered {
        base_offset: Option<i64>,
        log_append_time: Option<i64>,
    },
    Failed {
        error: ClientError,
        /// The index and message of each record that the broker named as invalid.
        record_errors: Vec<(i32, Option<String>)>,
    },
    /// The batch was split. Each part comes with the index of its first record in this batch.
    Split(Vec<(u32, Arc<BatchResult>)>),
}

/// A batch's result, shared with the delivery handles of its records.
#[derive(Debug)]
pub(super) struct BatchResult {
    topic_partition: TopicPartition,
    outcome: OnceLock<Outcome>,
    done: Notify,
}

impl BatchResult {
    pub(super) fn new(topic_partition: TopicPartition) -> BatchResult {
        BatchResult {
            topic_partition,
            outcome: OnceLock::new(),
            done: Notify::new(),
        }
    }

    /// Sets the result, unless it is already set.
    pub(super) fn complete(&self, outcome: Outcome) {
        if self.outcome.set(outcome).is_ok() {
            self.done.notify_waiters();
        }
    }

    fn is_complete(&self) -> bool {
        self.outcome.get().is_some()
    }

    pub(super) async fn wait(&self) -> &Outcome {
        loop {
            let done = self.done.notified();
            tokio::pin!(done);
            // Register before the check, to avoid a lost wake-up.
            done.as_mut().enable();
            if let Some(outcome) = self.outcome.get() {
                return outcome;
            }
            done.await;
        }
    }

    /// Returns the result of the record at `index` in the batch.
    fn record_result(
        &self,
        outcome: &Outcome,
        index: u32,
        timestamp: i64,
    ) -> Result<RecordMetadata, ClientError> {
        match outcome {
            Outcome::Delivered {
                base_offset,
                log_append_time,
            } => Ok(RecordMetadata {
                topic_partition: self.topic_partition.clone(),
                offset: base_offset.map(|base| base + i64::from(index)),
                timestamp: log_append_time.unwrap_or(timestamp),
            }),
            Outcome::Failed {
                error,
                record_errors,
            } if record_errors.is_empty() => Err(error.clone()),
            Outcome::Failed {
                error,
                record_errors,
            } => {
                let own_error = record_errors
                    .iter()
                    .find(|(at, _)| i64::from(*at) == i64::from(index));
                let message = match own_error {
                    Some((_, Some(message))) => message.clone(),
                    Some((_, None)) => return Err(error.clone()),
                    None => return Err(ApiError::batch_has_invalid_record().into()),
                };
                Err(ApiError::new(ErrorCode::InvalidRecord, Some(message)).into())
            }
            Outcome::Split(_) => Err(ErrorCode::UnknownServerError.into()),
        }
    }
}

/// A handle to a record's delivery result, which can be awaited. Dropping it does not cancel the
/// send, and leaves a failure to [`Producer::flush`](super::Producer::flush) or
/// [`Producer::close`](super::Producer::close).
#[derive(Debug)]
#[must_use = "the record can still fail; await this, or drop it and check `flush` or `close`"]
pub struct Delivery {
    pub(super) result: Arc<BatchResult>,
    pub(super) index: u32,
    pub(super) timestamp: i64,
}

impl Delivery {
    /// Waits until the record is delivered or has failed.
    pub async fn wait(self) -> Result<RecordMetadata, ClientError> {
        let Delivery {
            mut result,
            mut index,
            timestamp,
        } = self;

        // If the batch was split, follow the record into its part, which may be split again.
        loop {
            let part = match result.wait().await {
                Outcome::Split(parts) => find_split_part(parts, index),
                outcome => return result.record_result(outcome, index, timestamp),
            };
            match part {
                Some((first, part)) => {
                    index -= first;
                    result = part;
                }
                None => return Err(ErrorCode::UnknownServerError.into()),
            }
        }
    }

    /// Returns the partition that the producer chose.
    pub fn partition(&self) -> i32 {
        self.result.topic_partition.partition
    }
}

impl IntoFuture for Delivery {
    type Output = Result<RecordMetadata, ClientError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.wait())
    }
}

/// Returns the part that holds the record at `index`, with the index of the part's first record.
fn find_split_part(
    parts: &[(u32, Arc<BatchResult>)],
    index: u32,
) -> Option<(u32, Arc<BatchResult>)> {
    let at = parts
        .partition_point(|(first, _)| *first <= index)
        .checked_sub(1)?;
    parts
        .get(at)
        .map(|(first, part)| (*first, Arc::clone(part)))
}

#[derive(Debug)]
enum Content {
    Open(BatchBuilder),
    Closed(Bytes),
}

/// Records of one partition that are sent together.
pub(super) struct Batch {
    pub(super) id: u64,
    /// The position in the partition's send order, shared by the parts of a split batch.
    pub(super) order: u64,
    pub(super) topic_partition: TopicPartition,
    pub(super) result: Arc<BatchResult>,
    /// The index, timestamp and callback of each record that has a callback.
    pub(super) callbacks: Vec<(u32, i64, Callback)>,
    listeners: Listeners,
    pub(super) record_count: i32,
    pub(super) created: Instant,
    pub(super) last_attempt: Instant,
    /// The number of failed attempts so far.
    pub(super) attempts: u32,
    pub(super) retry_timer: RetryTimer,
    /// The leader epoch at the last attempt, used to skip the backoff after a leader change.
    pub(super) attempted_epoch: Option<i32>,
    /// Whether a broker may have stored the batch in an attempt that failed.
    pub(super) may_be_stored: bool,
    /// The batch takes no more records, because it is full or was sent.
    closed: bool,
    content: Content,
    /// The producer id, epoch and sequence that were last written into the batch.
    stamped: Option<ProducerSequence>,
    is_transactional: bool,
    /// The part of `buffer.memory` that the batch occupies.
    pub(super) memory: Option<OwnedSemaphorePermit>,
}

impl Batch {
    pub(super) fn new(
        id: u64,
        topic_partition: TopicPartition,
        builder: BatchBuilder,
        now: Instant,
        memory: Option<OwnedSemaphorePermit>,
        listeners: Listeners,
    ) -> Batch {
        Batch {
            id,
            order: id,
            result: Arc::new(BatchResult::new(topic_partition.clone())),
            topic_partition,
            callbacks: Vec::new(),
            listeners,
            record_count: 0,
            created: now,
            last_attempt: now,
            attempts: 0,
            retry_timer: RetryTimer::default(),
            attempted_epoch: None,
            may_be_stored: false,
            closed: false,
            is_transactional: builder.is_transactional(),
            content: Content::Open(builder),
            stamped: None,
            memory,
        }
    }

    /// Builds one sealed part of the split batch `whole`.
    pub(super) fn part(id: u64, whole: &Batch, builder: BatchBuilder) -> Result<Batch, BatchError> {
        let mut part = Batch::new(
            id,
            whole.topic_partition.clone(),
            builder,
            whole.created,
            None,
            whole.listeners.clone(),
        );
        part.record_count = part.builder().map_or(0, |builder| builder.record_count());
        part.order = whole.order;
        part.may_be_stored = whole.may_be_stored;
        part.closed = true;

        part.seal()?;
        Ok(part)
    }

    /// Returns the builder if the batch still takes records.
    pub(super) fn builder(&mut self) -> Option<&mut BatchBuilder> {
        match &mut self.content {
            Content::Open(builder) if !self.closed => Some(builder),
            _ => None,
        }
    }

    pub(super) fn close(&mut self) {
        self.closed = true;
    }

    pub(super) fn is_full(&self, limit: usize) -> bool {
        match &self.content {
            Content::Open(builder) => self.closed || builder.is_full(limit),
            Content::Closed(_) => true,
        }
    }

    pub(super) fn estimated_size(&self) -> usize {
        match &self.content {
            Content::Open(builder) => builder.estimated_size_bytes(),
            Content::Closed(bytes) => bytes.len(),
        }
    }

    /// Finishes the batch. The first call returns its compressed and uncompressed sizes.
    pub(super) fn seal(&mut self) -> Result<Option<(usize, usize)>, BatchError> {
        self.closed = true;
        let Content::Open(builder) = &mut self.content else {
            return Ok(None);
        };

        let builder = std::mem::replace(builder, BatchBuilder::new(builder.compression()));
        let uncompressed = builder.uncompressed_size_bytes();
        let bytes = builder.finish()?;
        let compressed = bytes.len();
        self.content = Content::Closed(bytes);
        Ok(Some((compressed, uncompressed)))
    }

    /// Returns the finished bytes, which are empty if the batch is still open.
    pub(super) fn bytes(&self) -> Bytes {
        match &self.content {
            Content::Open(_) => Bytes::new(),
            Content::Closed(bytes) => bytes.clone(),
        }
    }

    /// Writes the producer id, epoch and sequence into the batch, which may be open or finished.
    pub(super) fn stamp(&mut self, stamp: ProducerSequence) -> Result<(), BatchError> {
        if self.stamped == Some(stamp) {
            return Ok(());
        }

        let ProducerSequence {
            producer,
            base_sequence,
        } = stamp;
        match &mut self.content {
            Content::Open(builder) => {
                builder.set_producer(producer.id, producer.epoch, base_sequence)
            }
            Content::Closed(bytes) => {
                // An earlier attempt may still use the bytes, so this changes a copy.
                let mut copy = bytes.to_vec();
                BatchViewMut::parse(&mut copy)?.set_producer_state(
                    producer.id,
                    producer.epoch,
                    base_sequence,
                    self.is_transactional,
                );
                *bytes = copy.into();
            }
        }

        self.stamped = Some(stamp);
        Ok(())
    }

    /// Sets the result and passes it to the callbacks and listeners. A batch that is dropped
    /// without this fails as if the producer had been closed.
    pub(super) fn complete(mut self, outcome: Outcome) {
        self.report(outcome);
    }

    fn report(&mut self, outcome: Outcome) {
        if let Outcome::Failed { record_errors, .. } = &outcome {
            // The other records only failed because of the one that the broker names.
            let invalid = record_errors.first().map_or(0, |(index, _)| *index);
            let invalid = u32::try_from(invalid).unwrap_or(0);
            if let Err(error) = self.result.record_result(&outcome, invalid, 0) {
                self.listeners.failures.record(error, self.record_count);
            }
        }

        let callbacks = std::mem::take(&mut self.callbacks);
        report_result(&self.result, &self.listeners, callbacks, outcome);
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        if !self.callbacks.is_empty() || !self.result.is_complete() {
            self.report(closed_outcome());
        }
    }
}

fn closed_outcome() -> Outcome {
    Outcome::Failed {
        error: ClientError::Closed("producer"),
        record_errors: Vec::new(),
    }
}

/// Runs a user callback and contains its panic, so that other records get their results.
fn catch_panic(callback: impl FnOnce()) {
    if std::panic::catch_unwind(std::panic::AssertUnwindSafe(callback)).is_err() {
        tracing::error!("a producer's callback has panicked");
    }
}

/// Passes a result to callbacks, listeners and deliveries.
fn report_result(
    result: &BatchResult,
    listeners: &Listeners,
    callbacks: Vec<(u32, i64, Callback)>,
    outcome: Outcome,
) {
    if let (Outcome::Delivered { .. }, Some(listener)) = (&outcome, &listeners.delivery) {
        let mut tags = callbacks
            .iter()
            .filter_map(|(_, _, callback)| match callback {
                Callback::Tagged(tag) => Some(*tag),
                Callback::Once(_) => None,
            });
        catch_panic(|| listener(&mut tags));
    }

    for (index, timestamp, callback) in callbacks {
        match callback {
            Callback::Once(callback) => {
                catch_panic(|| callback(result.record_result(&outcome, index, timestamp)))
            }
            // The delivery listener has already got this tag.
            Callback::Tagged(_) if matches!(outcome, Outcome::Delivered { .. }) => {}
            Callback::Tagged(tag) => {
                if let Some(listener) = &listeners.failure
                    && let Err(error) = result.record_result(&outcome, index, timestamp)
                {
                    catch_panic(|| listener(tag, error));
                }
            }
        }
    }

    // This comes last, so that `flush` and `Delivery::wait` return after the callbacks have run.
    result.complete(outcome);
}
