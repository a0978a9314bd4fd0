//! The producer, which batches and sends records, and reports each record's result.
//!
//! [`Producer::send`] chooses the partition, appends the record to that partition's batch and
//! returns a [`Delivery`]. A separate task (`sender`) sends a batch when it is full or has waited
//! for `linger.ms`. The producer is idempotent unless the properties disable that: retries neither
//! duplicate nor reorder records.
//!
//! Invariants: batches take at most `buffer.memory` bytes together; `send` waits for free memory,
//! `max.block.ms` at most. Every accepted record gets exactly one result.
//!
//! With a `transactional.id` the producer sends records in transactions
//! ([`Producer::begin_transaction`] and the methods after it): readers of committed records see all
//! records of a transaction or none. [`TransactionError`] says what a program can still do after an
//! error.
//!
//! `transaction.two.phase.commit.enable` changes nothing on the wire, as in Kafka 4.3.
//!
//! `send` is a hot path, where even clock reads, hashing and copies are measurable.
//! [`Producer::send_tagged`] avoids allocating a callback per record.
//!
//! Source: `KafkaProducer`, KIP-91, KIP-98, KIP-447, KIP-480, KIP-794, KIP-890.

mod accumulator;
mod batch;
mod coordination;
pub(crate) mod discard;
mod failures;
pub(crate) mod partitioner;
mod result_order;
mod sender;
mod sequences;
mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};

use accumulator::{Accumulator, AppendError, BatchConfig, batch_size_upper_bound};
use batch::{BatchResult, Callback, Outcome};
pub use batch::{Delivery, DeliveryListener, FailureListener, RecordMetadata};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{BatchError, RecordHeader};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use partitioner::KeyPartitioner;
pub use partitioner::{murmur2, partition_for_key};

use super::cluster::{AutoCreate, Cluster};
use super::config::ClientConfig;
use super::consumer::{ConsumerGroupMetadata, OffsetAndMetadata};
use super::error::{ApiError, ClientError, TransactionError};
use super::metadata::TopicMetadata;
use super::retry::Backoff;
use sender::{Sender, SenderConfig};
use transactions::{ClusterTxnVersion, Completion, Transactions};

/// Lets a metadata request that ends at a send's deadline report why it has failed.
const TIME_TO_REPORT_CAUSE: Duration = Duration::from_millis(50);

/// A record to send. The producer copies its bytes into the batch.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProducerRecord<'a> {
    pub topic: &'a str,
    /// `None` lets the partitioner choose.
    pub partition: Option<i32>,
    /// Milliseconds since the epoch; `None` means the current time.
    pub timestamp: Option<i64>,
    pub key: Option<&'a [u8]>,
    /// `None` makes the record a tombstone, which deletes the key in a compacted topic.
    pub value: Option<&'a [u8]>,
    pub headers: &'a [RecordHeader],
}

/// The state that the producer's handle and its task share.
struct Shared {
    accumulator: Mutex<Accumulator>,
    /// Wakes the sender task.
    wake: Notify,
    batching: BatchConfig,
    /// The number of `send` calls that are blocked on `buffer.memory`.
    waiting: AtomicUsize,
    last_error: Mutex<Option<ClientError>>,
    /// See [`discard::discard_on_drop`].
    discards_on_drop: AtomicBool,
}

impl Drop for Shared {
    fn drop(&mut self) {
        if !*self.discards_on_drop.get_mut() {
            let failures = &self.accumulator.get_mut().listeners.failures;
            failures.log_lost_records();
        }
    }
}

impl Shared {
    fn accumulator(&self) -> MutexGuard<'_, Accumulator> {
        self.accumulator.lock()
    }

    fn memory_is_short(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }

    fn set_last_error(&self, error: ClientError) {
        *self.last_error.lock() = Some(error);
    }

    fn last_error(&self) -> Option<ClientError> {
        self.last_error.lock().clone()
    }

    /// Fails every record that has no result yet, when the sender task has ended or is aborted.
    fn fail_unfinished(&self) {
        let (finished, batches, results) = {
            let mut accumulator = self.accumulator();
            accumulator.closed = true;
            if let Some(transactions) = &mut accumulator.transactions {
                transactions.close();
            }
            (
                accumulator.take_waiting_results(),
                accumulator.take_all(),
                accumulator.unfinished(),
            )
        };

        // These batches have their results, and only waited for older ones to be reported.
        for (batch, outcome) in finished {
            batch.complete(outcome);
        }

        let outcome = || Outcome::Failed {
            error: ClientError::Closed("producer"),
            record_errors: Vec::new(),
        };
        for batch in batches {
            batch.complete(outcome());
        }
        for result in results {
            result.complete(outcome());
        }
    }
}

/// A producer. Clones share its buffer, its connections and its transaction. Closing one closes
/// all.
///
/// It sends from a task on the runtime that created it. When that runtime ends, all calls fail.
/// After the last clone is dropped, that task sends the remaining records, and logs a warning if
/// any fail. A transactional producer stops at once instead, because nothing could commit them.
#[derive(Clone)]
pub struct Producer {
    shared: Arc<Shared>,
    cluster: Cluster,
    clock: Arc<dyn Clock>,
    memory: Arc<Semaphore>,
    buffer_memory: usize,
    max_block: Duration,
    max_request_size: usize,
    auto_create: AutoCreate,
    task: Arc<Mutex<Option<JoinHandle<()>>>>,
    /// Counts the clones, so that exactly one finds itself the last. `None` only during the drop.
    clones: Option<Arc<()>>,
}

impl Producer {
    /// Connects and starts the producer. As in Kafka, a topic that does not exist is created on
    /// first use if the brokers allow it.
    pub async fn connect(config: &ClientConfig) -> Result<Producer, ClientError> {
        config.require_kind(crate::ClientKind::Producer)?;
        let client_id = format!(
            "producer-{}",
            config.string("transactional.id").unwrap_or("1")
        );
        let cluster = Cluster::connect(config, &client_id).await?;
        Producer::start(config, cluster, AutoCreate::Allowed, SystemClock::shared())
    }

    /// Starts a producer that uses a cluster's connections. With [`AutoCreate::Never`] a topic that
    /// does not exist is an error at once.
    pub fn start(
        config: &ClientConfig,
        cluster: Cluster,
        auto_create: AutoCreate,
        clock: Arc<dyn Clock>,
    ) -> Result<Producer, ClientError> {
        config.require_kind(crate::ClientKind::Producer)?;
        crate::config::logging::log_at_start(config.warnings());
        let batching = batch_config(config);
        let idempotent = batching.idempotent;
        let sending = sender_config(config, auto_create);
        let transactions = config.string("transactional.id").map(|id| {
            let retry_pause = config.millis("retry.backoff.ms");
            Transactions::new(id, config.int("transaction.timeout.ms"), retry_pause)
        });
        let is_transactional = transactions.is_some();

        let buffer_memory = config.size("buffer.memory").min(Semaphore::MAX_PERMITS);
        let shared = Arc::new(Shared {
            accumulator: Mutex::new(Accumulator::new(
                batching.clone(),
                transactions,
                Random::from_entropy(),
            )),
            wake: Notify::new(),
            batching,
            waiting: AtomicUsize::new(0),
            last_error: Mutex::default(),
            discards_on_drop: AtomicBool::new(false),
        });

        // A transactional producer gets its id in `init_transactions`.
        let wants_id = idempotent && !is_transactional;
        let sender = Sender::new(
            Arc::clone(&shared),
            cluster.clone(),
            sending,
            Backoff::for_retries(config),
            wants_id,
        );

        let guard = SenderGuard(Arc::clone(&shared));
        let task = tokio::spawn(async move {
            let _guard = guard;
            sender.run().await;
        });

        Ok(Producer {
            task: Arc::new(Mutex::new(Some(task))),
            clones: Some(Arc::new(())),
            shared,
            cluster,
            clock,
            memory: Arc::new(Semaphore::new(buffer_memory)),
            buffer_memory,
            max_block: config.millis("max.block.ms"),
            max_request_size: config.size("max.request.size"),
            auto_create,
        })
    }

    /// Returns the cluster, for requests about topics and partitions.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns the metadata of a topic, and fetches it if necessary.
    pub async fn partitions_for(&self, topic: &str) -> Result<Arc<TopicMetadata>, ClientError> {
        self.cluster.topic(topic, self.auto_create).await
    }

    /// Buffers a record and returns its [`Delivery`] without waiting for the broker. Blocks for up
    /// to `max.block.ms` on topic metadata and buffer memory.
    ///
    /// Errors: the record is too large, the topic or partition does not exist, there was not enough
    /// free memory in time, or the producer is closed.
    pub async fn send(&self, record: ProducerRecord<'_>) -> Result<Delivery, ClientError> {
        self.send_record(record, &mut None).await
    }

    /// Like [`Producer::send`], with a completion callback. Callbacks run on the sender task, so
    /// they must be fast and must not block. They run in record order per partition, unless the
    /// producer stops early. If this call fails, the callback is dropped.
    pub async fn send_with(
        &self,
        record: ProducerRecord<'_>,
        callback: impl FnOnce(Result<RecordMetadata, ClientError>) + Send + 'static,
    ) -> Result<Delivery, ClientError> {
        self.send_record(record, &mut Some(Callback::Once(Box::new(callback))))
            .await
    }

    /// As [`Producer::send`], but the result goes to a listener with this tag: to the delivery
    /// listener if the record is delivered, otherwise to the failure listener. This is cheaper than
    /// a callback for each record.
    pub async fn send_tagged(
        &self,
        record: ProducerRecord<'_>,
        tag: u64,
    ) -> Result<Delivery, ClientError> {
        self.send_record(record, &mut Some(Callback::Tagged(tag)))
            .await
    }

    /// Returns a function that adds a tagged record to an open batch, without a [`Delivery`]. If it
    /// returns false, the record was not accepted and must go to [`Producer::send_tagged`].
    ///
    /// The function holds the producer's lock, so that many records cost no atomic operation. It
    /// must be dropped before the caller waits or uses the producer in any other way.
    pub fn tagged_appender(&self) -> impl FnMut(&ProducerRecord<'_>, u64) -> bool {
        let mut accumulator = self.shared.accumulator();
        let max_size = self.max_request_size.min(self.buffer_memory);

        move |record, tag| {
            if self.shared.batching.round_robin || batch_size_upper_bound(record) > max_size {
                return false;
            }

            let mut callback = Some(Callback::Tagged(tag));
            let Ok(appended) = accumulator.append(record, &*self.clock, &mut None, &mut callback)
            else {
                return false;
            };

            if appended.wake_sender {
                self.shared.wake.notify_one();
            }
            true
        }
    }

    /// Sets the listener for failed tagged records. It applies to later sends.
    pub fn set_failure_listener(&self, listener: Arc<FailureListener>) {
        self.shared.accumulator().listeners.failure = Some(listener);
    }

    /// Sets the listener for delivered tagged records. It applies to later sends.
    pub fn set_delivery_listener(&self, listener: Arc<DeliveryListener>) {
        self.shared.accumulator().listeners.delivery = Some(listener);
    }

    /// Buffers a record. If the record is not accepted, the open transaction fails too.
    async fn send_record(
        &self,
        record: ProducerRecord<'_>,
        callback: &mut Option<Callback>,
    ) -> Result<Delivery, ClientError> {
        let outcome = self.append(record, callback).await;
        if let Err(error) = &outcome
            && let Some(transactions) = &mut self.shared.accumulator().transactions
        {
            transactions.delivery_failed(error);
        }
        outcome
    }

    /// Appends a record to the accumulator. If the accumulator lacks memory or metadata, waits for
    /// it without the lock and tries again.
    async fn append(
        &self,
        mut record: ProducerRecord<'_>,
        callback: &mut Option<Callback>,
    ) -> Result<Delivery, ClientError> {
        self.check_size(&record)?;

        // Set at the first wait, so that a send that does not wait avoids this clock read.
        let mut deadline = None;
        let mut memory = None;
        loop {
            let appended = {
                let mut accumulator = self.shared.accumulator();
                if record.partition.is_none() && self.shared.batching.round_robin {
                    record.partition = accumulator.next_round_robin(record.topic);
                }
                accumulator
                    .append(&record, &*self.clock, &mut memory, callback)
                    .map(|appended| (appended.delivery(), appended.wake_sender))
            };

            match appended {
                Ok((delivery, wake_sender)) => {
                    if wake_sender {
                        self.shared.wake.notify_one();
                    }
                    return Ok(delivery);
                }
                Err(AppendError::Refused(error)) => return Err(error),
                Err(AppendError::NeedsMemory(bytes)) => {
                    let deadline = *deadline.get_or_insert_with(|| Instant::now() + self.max_block);
                    memory = Some(self.allocate(bytes, deadline).await?);
                }
                Err(AppendError::NeedsMetadata) => {
                    let deadline = *deadline.get_or_insert_with(|| Instant::now() + self.max_block);
                    self.wait_for_metadata(&record, deadline).await?;
                }
            }
        }
    }

    /// Fails if the record is too large. Unlike a failed `send`, it leaves the transaction usable.
    pub fn check_size(&self, record: &ProducerRecord<'_>) -> Result<(), ClientError> {
        let size = batch_size_upper_bound(record);
        let message = if size > self.max_request_size {
            format!(
                "The message is {size} bytes when serialized which is larger than {}, which is the \
                 value of the max.request.size configuration.",
                self.max_request_size
            )
        } else if size > self.buffer_memory {
            format!(
                "The message is {size} bytes when serialized which is larger than the total memory \
                 buffer you have configured with the buffer.memory configuration."
            )
        } else {
            return Ok(());
        };
        Err(ApiError::new(ErrorCode::MessageTooLarge, Some(message)).into())
    }

    /// Reserves `bytes` of `buffer.memory`, and waits until `deadline` if they are not free.
    async fn allocate(
        &self,
        bytes: usize,
        deadline: Instant,
    ) -> Result<OwnedSemaphorePermit, ClientError> {
        // A request for more than `buffer.memory` would block forever.
        let permits = u32::try_from(bytes.min(self.buffer_memory)).unwrap_or(u32::MAX);
        if let Ok(permit) = Arc::clone(&self.memory).try_acquire_many_owned(permits) {
            return Ok(permit);
        }

        // While a send waits for memory, the sender does not hold batches back for `linger.ms`.
        let _waiting = MemoryWaitGuard::new(&self.shared);
        self.shared.wake.notify_one();

        let acquire = Arc::clone(&self.memory).acquire_many_owned(permits);
        match timeout_at(deadline, acquire).await {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(_)) => Err(ClientError::Closed("producer")),
            Err(_) => {
                let message = format!(
                    "Failed to allocate {bytes} bytes within the configured max blocking time {} \
                     ms. Total memory: {} bytes. Available memory: {} bytes.",
                    self.max_block.as_millis(),
                    self.buffer_memory,
                    self.memory.available_permits()
                );
                Err(ApiError::new(ErrorCode::RequestTimedOut, Some(message)).into())
            }
        }
    }

    /// Waits until the client knows the record's topic, and its partition if the record names one.
    async fn wait_for_metadata(
        &self,
        record: &ProducerRecord<'_>,
        deadline: Instant,
    ) -> Result<(), ClientError> {
        let name = record.topic;
        let needed = usize::try_from(record.partition.unwrap_or(0)).map_or(usize::MAX, |at| at + 1);
        let cluster = self.cluster.until(deadline);
        let waiting = cluster.wait_for_topic(name, self.auto_create, needed);
        let found = timeout_at(deadline + TIME_TO_REPORT_CAUSE, waiting).await;
        let metadata = self.cluster.metadata();

        let cause = match found {
            Ok(Ok(topic)) => {
                let mut accumulator = self.shared.accumulator();
                accumulator.set_topic_metadata(&topic);
                accumulator.update_racks(&metadata);
                return Ok(());
            }
            Ok(Err(ClientError::TimedOut {
                last: Some(last), ..
            })) => format!(" ({last})"),
            Ok(Err(ClientError::TimedOut { .. })) | Err(_) => String::new(),
            Ok(Err(error)) => return Err(error),
        };

        let limit = self.max_block.as_millis();
        let count = metadata.topic(name).map(|topic| topic.partitions.len());
        let message = match (record.partition, count) {
            (Some(partition), Some(count)) if count < needed => format!(
                "Partition {partition} of topic {name} with partition count {count} is not \
                 present in metadata after {limit} ms."
            ),
            _ => format!("Topic {name} not present in metadata after {limit} ms.{cause}"),
        };
        Err(ApiError::new(ErrorCode::RequestTimedOut, Some(message)).into())
    }

    /// Runs `call` on the transaction state under the accumulator's lock, then wakes the sender,
    /// which sends any request that the call has queued.
    fn with_transactions<T>(
        &self,
        call: impl FnOnce(&mut Transactions) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let mut accumulator = self.shared.accumulator();
        if accumulator.closed {
            return Err(ClientError::Closed("producer"));
        }

        let transactions = accumulator.transactions.as_mut().ok_or_else(|| {
            let message = "Cannot use transactional methods without enabling transactions by \
                           setting the transactional.id configuration property";
            TransactionError::InvalidState(message.to_owned())
        })?;

        let outcome = call(transactions)?;
        drop(accumulator);
        self.shared.wake.notify_one();
        Ok(outcome)
    }

    /// Waits up to `max.block.ms` for a transactional call to complete.
    async fn wait_for_completion(
        &self,
        call: &'static str,
        completion: Arc<Completion>,
    ) -> Result<(), ClientError> {
        match timeout(self.max_block, completion.wait()).await {
            Ok(outcome) => outcome,
            Err(_) => Err(ClientError::TimedOut {
                call,
                timeout: self.max_block,
                last: self.shared.last_error().map(Box::new),
            }),
        }
    }

    /// Returns the cluster's finalized `transaction.version`, if it is known.
    fn announced_version(&self) -> Option<ClusterTxnVersion> {
        let (epoch, level) = self.cluster.finalized_feature("transaction.version")?;
        Some(ClusterTxnVersion { epoch, level })
    }

    /// Initializes transactions. This fences any earlier producer with the same id and waits until
    /// its open transaction is completed. It has to be called once, before any other transactional
    /// call.
    ///
    /// Waits up to `max.block.ms`. If this call, a commit or an abort times out or is cancelled, it
    /// must be retried before any other call.
    pub async fn init_transactions(&self) -> Result<(), ClientError> {
        let completion = self.with_transactions(Transactions::initialize)?;
        self.wait_for_completion("initTransactions", completion)
            .await?;

        if let Some(announced) = self.announced_version() {
            self.with_transactions(|transactions| {
                transactions.update_txn_version(announced, true);
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Begins a transaction, which includes all records sent until it is committed or aborted.
    pub fn begin_transaction(&self) -> Result<(), ClientError> {
        self.with_transactions(Transactions::begin)
    }

    /// Adds a group's offsets to the transaction, so that the offsets and the records of the
    /// transaction are committed together or not at all. `offsets` are those of the next records to
    /// read. With the result of
    /// [`Consumer::group_metadata`](super::consumer::Consumer::group_metadata) the coordinator can
    /// refuse a member that has left the group.
    pub async fn send_offsets_to_transaction(
        &self,
        offsets: &BTreeMap<TopicPartition, OffsetAndMetadata>,
        group: &ConsumerGroupMetadata,
    ) -> Result<(), ClientError> {
        if group.generation_id > 0 && group.member_id.is_empty() {
            let message = format!(
                "Passed in group metadata {group:?} has generationId > 0 but the member.id is \
                 unknown"
            );
            return Err(TransactionError::InvalidState(message).into());
        }

        if offsets.is_empty() {
            return Ok(());
        }

        let completion = self.with_transactions(|transactions| {
            transactions.send_offsets(offsets.clone(), group.clone())
        })?;
        self.wait_for_completion("sendOffsetsToTransaction", completion)
            .await
    }

    /// Sends the remaining records of the transaction and commits it. If any record was not
    /// delivered, this fails and commits nothing.
    pub async fn commit_transaction(&self) -> Result<(), ClientError> {
        let announced = self.announced_version();
        let completion = self.with_transactions(|transactions| transactions.commit(announced))?;
        self.wait_for_completion("commitTransaction", completion)
            .await
    }

    /// Aborts the transaction; records that were not sent yet fail. After this, [`Producer::flush`]
    /// and [`Producer::close`] no longer return the failures of its records.
    pub async fn abort_transaction(&self) -> Result<(), ClientError> {
        let announced = self.announced_version();
        let completion = self.with_transactions(|transactions| transactions.abort(announced))?;
        self.wait_for_completion("abortTransaction", completion)
            .await?;

        // A batch of the transaction that is still being reported keeps the old value.
        self.shared.accumulator().listeners.failures = Arc::default();
        Ok(())
    }

    /// Sends everything that was accepted before this call, and waits for the results.
    ///
    /// Returns the first failure of a record since a `flush` of any clone last returned one, even
    /// if its [`Delivery`] or callback has reported it too. The producer remains usable.
    pub async fn flush(&self) -> Result<(), ClientError> {
        let (results, failures) = {
            let mut accumulator = self.shared.accumulator();
            accumulator.flushes += 1;
            let failures = Arc::clone(&accumulator.listeners.failures);
            (accumulator.incomplete(), failures)
        };
        let watched = failures.watch();

        let flushing = FlushGuard(&self.shared);
        self.shared.wake.notify_one();
        wait_for_results(results).await;
        drop(flushing);

        failures.take(&watched)
    }

    /// Closes the producer: accepts no more records, sends the accepted ones and aborts an open
    /// transaction. Records that are not delivered within `limit` fail.
    ///
    /// Returns the first failure as [`Producer::flush`] does, or [`ClientError::TimedOut`] if
    /// records or the transaction were unfinished at the limit.
    pub async fn close(&self, limit: Duration) -> Result<(), ClientError> {
        let (failures, is_transactional) = {
            let mut accumulator = self.shared.accumulator();
            accumulator.closed = true;
            let failures = Arc::clone(&accumulator.listeners.failures);
            (failures, accumulator.transactions.is_some())
        };
        let watched = failures.watch();
        self.shared.wake.notify_one();

        let timed_out = || ClientError::TimedOut {
            call: "close",
            timeout: limit,
            last: self.shared.last_error().map(Box::new),
        };
        let task = self.task.lock().take();
        let mut closing = CloseGuard {
            producer: self,
            task,
        };
        let Some(task) = &mut closing.task else {
            // Another call has closed the producer, or is closing it.
            let flushed = timeout(limit, self.flush()).await;
            return flushed.unwrap_or_else(|_| Err(timed_out()));
        };

        let in_time = timeout(limit, &mut *task).await.is_ok();
        if !in_time {
            task.abort();
            // This waits until the task has failed its batches.
            drop(task.await);
        }

        closing.task = None;
        self.cluster.close();

        match failures.take(&watched) {
            Err(ClientError::Closed(_)) if !in_time => Err(timed_out()),
            Ok(()) if !in_time && is_transactional => Err(timed_out()),
            outcome => outcome,
        }
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        let is_last = self.clones.take().and_then(Arc::into_inner).is_some();
        let Some(task) = self.task.lock().take_if(|_| is_last) else {
            return;
        };

        let is_transactional = {
            let mut accumulator = self.shared.accumulator();
            accumulator.closed = true;
            accumulator.listeners.failures.producer_dropped();
            accumulator.transactions.is_some()
        };
        if is_transactional || self.shared.discards_on_drop.load(Ordering::Relaxed) {
            task.abort();
            self.shared.fail_unfinished();
        } else {
            self.shared.wake.notify_one();
        }
    }
}

/// Fails the remaining records and all later calls when the sender task ends, because otherwise
/// they would wait forever.
struct SenderGuard(Arc<Shared>);

impl Drop for SenderGuard {
    fn drop(&mut self) {
        {
            let mut accumulator = self.0.accumulator();
            if !accumulator.closed {
                accumulator.fatal = Some(ClientError::Closed("producer's tokio runtime"));
            }
        }
        self.0.fail_unfinished();
    }
}

fn batch_config(config: &ClientConfig) -> BatchConfig {
    let compression: Compression = config
        .string("compression.type")
        .unwrap_or("none")
        .parse()
        .unwrap_or(Compression::None);
    let compression_level = match compression {
        Compression::Gzip => {
            Some(config.int("compression.gzip.level")).filter(|level| *level != -1)
        }
        Compression::Lz4 => Some(config.int("compression.lz4.level")),
        Compression::Zstd => Some(config.int("compression.zstd.level")),
        Compression::None | Compression::Snappy => None,
    };

    BatchConfig {
        batch_size: config.size("batch.size").max(1),
        linger: config.millis("linger.ms"),
        compression,
        compression_level,
        partitioner: KeyPartitioner::of(config),
        adaptive: config.boolean("partitioner.adaptive.partitioning.enable"),
        availability_timeout: config.millis("partitioner.availability.timeout.ms"),
        round_robin: config.string("partitioner.class").is_some(),
        rack: config
            .string("client.rack")
            .filter(|rack| !rack.is_empty() && config.boolean("partitioner.rack.aware"))
            .map(str::to_owned),
        idempotent: config.boolean("enable.idempotence"),
        one_at_a_time: config.size("max.in.flight.requests.per.connection") == 1,
    }
}

fn sender_config(config: &ClientConfig, auto_create: AutoCreate) -> SenderConfig {
    SenderConfig {
        acks: match config.string("acks") {
            Some("0") => 0,
            Some("1") => 1,
            _ => -1,
        },
        retries: u32::try_from(config.int("retries")).unwrap_or(0),
        max_in_flight: config.size("max.in.flight.requests.per.connection"),
        max_request_size: config.size("max.request.size"),
        delivery_timeout: config.millis("delivery.timeout.ms"),
        metadata_max_age: config.millis("metadata.max.age.ms"),
        metadata_max_idle: config.millis("metadata.max.idle.ms"),
        auto_create,
    }
}

/// Returns the sender task to the producer if `close` is cancelled, so that a later close or the
/// drop can end it.
struct CloseGuard<'a> {
    producer: &'a Producer,
    task: Option<JoinHandle<()>>,
}

impl Drop for CloseGuard<'_> {
    fn drop(&mut self) {
        if let Some(task) = self.task.take() {
            *self.producer.task.lock() = Some(task);
        }
    }
}

/// Counts a `send` call as blocked on memory until this guard is dropped.
struct MemoryWaitGuard<'a>(&'a Shared);

impl MemoryWaitGuard<'_> {
    fn new(shared: &Shared) -> MemoryWaitGuard<'_> {
        shared.waiting.fetch_add(1, Ordering::Relaxed);
        MemoryWaitGuard(shared)
    }
}

impl Drop for MemoryWaitGuard<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Counts one flush, until it ends or its future is dropped.
struct FlushGuard<'a>(&'a Shared);

impl Drop for FlushGuard<'_> {
    fn drop(&mut self) {
        self.0.accumulator().flushes -= 1;
    }
}

/// Waits for these results, and for those of the parts of any batch that was split.
async fn wait_for_results(mut results: Vec<Arc<BatchResult>>) {
    while let Some(result) = results.pop() {
        if let Outcome::Split(parts) = result.wait().await {
            results.extend(parts.iter().map(|(_, part)| Arc::clone(part)));
        }
    }
}

fn to_client_error(error: &BatchError) -> ClientError {
    ApiError::new(ErrorCode::InvalidRecord, Some(error.to_string())).into()
}
