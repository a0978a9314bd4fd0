//! Buffers unsent records in a queue of batches for each partition.
//!
//! This file only keeps state: it does no I/O and never waits. The [`super::Producer`] appends
//! records and the [`super::sender`] takes batches out, both under one lock.
//!
//! Invariants: a partition's batches are sent in queue order, and a retried batch precedes all
//! newer batches. Every unreported batch is in `incomplete` or `reporting`.
//!
//! Source: `RecordAccumulator`, `BuiltInPartitioner`.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ottla_wire::common::clock::Clock;
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::batch::{BATCH_OVERHEAD, BatchBuilder, CompressionRatio};
use ottla_wire::protocol::compression::Compression;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;

use super::ProducerRecord;
use super::batch::{Batch, BatchResult, Callback, Delivery, Listeners, Outcome};
use super::partitioner::{KeyPartitioner, RoundRobin, StickyPartitioner};
use super::result_order::{FinishedBatch, ResultOrder};
use super::sequences::{ProducerIdAndEpoch, REMEMBERED_BATCHES, Sequences};
use super::transactions::Transactions;
use crate::error::ClientError;
use crate::metadata::{Metadata, TopicMetadata};
use crate::retry::Backoff;

#[derive(Clone, Debug)]
pub(super) struct BatchConfig {
    pub(super) batch_size: usize,
    pub(super) linger: Duration,
    pub(super) compression: Compression,
    pub(super) compression_level: Option<i32>,
    pub(super) partitioner: KeyPartitioner,
    /// Whether keyless records prefer partitions with shorter queues.
    pub(super) adaptive: bool,
    /// How long a broker may be unready before keyless records avoid it. Zero disables this.
    pub(super) availability_timeout: Duration,
    pub(super) round_robin: bool,
    /// The preferred leader rack for keyless records.
    pub(super) rack: Option<String>,
    pub(super) idempotent: bool,
    /// Whether ordering requires limiting each partition to one in-flight batch.
    pub(super) one_at_a_time: bool,
}

/// A record that is now in a batch.
pub(super) struct Appended<'a> {
    result: &'a Arc<BatchResult>,
    index: u32,
    timestamp: i64,
    pub(super) wake_sender: bool,
}

impl Appended<'_> {
    pub(super) fn delivery(&self) -> Delivery {
        Delivery {
            result: Arc::clone(self.result),
            index: self.index,
            timestamp: self.timestamp,
        }
    }
}

/// Why a record was not appended.
pub(super) enum AppendError {
    /// The record needs a new batch: reserve this much of `buffer.memory` and retry.
    NeedsMemory(usize),
    /// The topic or partition is missing from the accumulator's metadata.
    NeedsMetadata,
    Refused(ClientError),
}

/// The state of one partition.
#[derive(Default)]
struct Queue {
    batches: VecDeque<Batch>,
    sequences: Sequences,
    results: ResultOrder,
    in_flight: usize,
    /// The uncompressed size of the last full batch, used to preallocate the next batch.
    filled_bytes: usize,
    /// The number of callbacks of that batch, for the same purpose.
    filled_callbacks: usize,
}

impl Queue {
    /// Returns whether the last batch is still being filled.
    fn has_open_batch(&self, batch_size: usize) -> bool {
        self.batches
            .back()
            .is_some_and(|batch| !batch.is_full(batch_size))
    }
}

struct Topic {
    metadata: Arc<TopicMetadata>,
    sticky: StickyPartitioner,
    round_robin: RoundRobin,
    ratio: CompressionRatio,
    queues: BTreeMap<i32, Queue>,
    /// When the topic last got a new batch.
    used: Instant,
}

impl Topic {
    /// Returns whether the topic has metadata, without which it accepts no records.
    fn is_known(&self) -> bool {
        !self.metadata.partitions.is_empty()
    }
}

/// The batches that could be sent now.
#[derive(Default)]
pub(super) struct ReadyBatches {
    /// The brokers for which a batch is due, each with its partitions that have batches.
    pub(super) brokers: BTreeMap<i32, Vec<TopicPartition>>,
    /// Topics with batches for partitions without a leader.
    pub(super) unknown_leaders: BTreeSet<String>,
    /// The sender's next wake-up time.
    pub(super) next: Option<Instant>,
}

pub(super) struct DrainParams<'a> {
    pub(super) metadata: &'a Metadata,
    /// The size limit of a request in bytes; a single batch may be larger.
    pub(super) max_size: usize,
    pub(super) now: Instant,
    pub(super) producer: Option<ProducerIdAndEpoch>,
    pub(super) backoff: &'a Backoff,
}

pub(super) struct Accumulator {
    batching: BatchConfig,
    /// A producer has few topics, for which comparing names is cheaper than hashing them.
    topics: BTreeMap<String, Topic>,
    /// The results of the batches that are not reported yet, by batch id.
    incomplete: BTreeMap<u64, Arc<BatchResult>>,
    /// The most recently completed results, whose callbacks may still be running.
    reporting: Vec<Arc<BatchResult>>,
    next_batch_id: u64,
    random: Random,
    /// For each broker, the index of the partition at which the next drain starts.
    drain_start: HashMap<i32, usize>,
    /// When each broker with queued data became unready.
    waiting_since: HashMap<i32, Instant>,
    /// Set if the producer has a transactional id.
    pub(super) transactions: Option<Transactions>,
    pub(super) listeners: Listeners,
    /// The number of `flush` calls in progress.
    pub(super) flushes: usize,
    pub(super) closed: bool,
    /// The fatal error that stopped the producer, if any.
    pub(super) fatal: Option<ClientError>,
}

/// Kafka's upper bound for the size of a record's own fields, without key, value and headers.
const RECORD_OVERHEAD: usize = 21;

/// Returns the largest size in bytes that a batch with only this record can have.
pub(super) fn batch_size_upper_bound(record: &ProducerRecord<'_>) -> usize {
    let field =
        |bytes: Option<&[u8]>| bytes.map_or(1, |bytes| varint_len(bytes.len()) + bytes.len());
    let headers: usize = record
        .headers
        .iter()
        .map(|header| field(Some(&header.key)) + field(header.value.as_deref()))
        .sum();

    BATCH_OVERHEAD
        + RECORD_OVERHEAD
        + field(record.key)
        + field(record.value)
        + varint_len(record.headers.len())
        + headers
}

/// Returns the length of a zig-zag varint.
fn varint_len(value: usize) -> usize {
    let bits = usize::BITS - (value << 1).leading_zeros();
    (bits.max(1) as usize).div_ceil(7)
}

impl Accumulator {
    pub(super) fn new(
        batching: BatchConfig,
        transactions: Option<Transactions>,
        random: Random,
    ) -> Accumulator {
        Accumulator {
            batching,
            topics: BTreeMap::new(),
            incomplete: BTreeMap::new(),
            reporting: Vec::new(),
            next_batch_id: 0,
            random,
            drain_start: HashMap::new(),
            waiting_since: HashMap::new(),
            transactions,
            listeners: Listeners::default(),
            flushes: 0,
            closed: false,
            fatal: None,
        }
    }

    /// Stores the metadata of a topic, which is needed to choose partitions.
    pub(super) fn set_topic_metadata(&mut self, metadata: &Arc<TopicMetadata>) {
        match self.topics.get_mut(&metadata.name) {
            Some(topic) => {
                topic.metadata = Arc::clone(metadata);
                topic.used = Instant::now();
            }
            None => {
                let topic = Topic {
                    metadata: Arc::clone(metadata),
                    sticky: StickyPartitioner::default(),
                    round_robin: RoundRobin::default(),
                    ratio: CompressionRatio::default(),
                    queues: BTreeMap::new(),
                    used: Instant::now(),
                };
                self.topics.insert(metadata.name.clone(), topic);
            }
        }
    }

    pub(super) fn update_topics(&mut self, metadata: &Metadata) {
        for (name, topic) in &mut self.topics {
            if let Some(update) = metadata.topic(name)
                && topic.is_known()
                && !Arc::ptr_eq(update, &topic.metadata)
            {
                topic.metadata = Arc::clone(update);
            }
        }
        self.update_racks(metadata);
    }

    /// Notes which leaders are in the producer's rack.
    pub(super) fn update_racks(&mut self, metadata: &Metadata) {
        let Some(rack) = &self.batching.rack else {
            return;
        };

        for topic in self.topics.values_mut() {
            topic.sticky.prefer_rack(rack, &topic.metadata, metadata);
        }
    }

    /// Returns the active topics, and the topics that just expired after `max_idle`. Expired topics
    /// drop their metadata but keep their sequence numbers, which the brokers still expect.
    pub(super) fn topics_in_use(
        &mut self,
        now: Instant,
        max_idle: Duration,
    ) -> (Vec<String>, Vec<String>) {
        let mut in_use = Vec::new();
        let mut idle = Vec::new();
        for (name, topic) in self.topics.iter_mut().filter(|(_, topic)| topic.is_known()) {
            let is_empty = topic
                .queues
                .values()
                .all(|queue| queue.batches.is_empty() && queue.in_flight == 0);

            if is_empty && topic.used + max_idle <= now {
                topic.metadata = Arc::new(TopicMetadata {
                    partitions: Vec::new(),
                    ..TopicMetadata::clone(&topic.metadata)
                });
                idle.push(name.clone());
            } else {
                in_use.push(name.clone());
            }
        }

        (in_use, idle)
    }

    /// Notes whether a broker accepts data now. Called for brokers that have data waiting.
    pub(super) fn update_broker_readiness(&mut self, broker: i32, is_ready: bool, now: Instant) {
        if is_ready {
            self.waiting_since.remove(&broker);
        } else {
            self.waiting_since.entry(broker).or_insert(now);
        }
    }

    /// Returns the round-robin partitioner's next partition, if the topic has metadata.
    pub(super) fn next_round_robin(&mut self, topic: &str) -> Option<i32> {
        let topic = self
            .topics
            .get_mut(topic)
            .filter(|topic| topic.is_known())?;
        Some(topic.round_robin.partition(&topic.metadata))
    }

    /// Appends a record to the last batch of its partition. If it needs a new batch, `memory` has
    /// to hold the reserved memory for it.
    pub(super) fn append(
        &mut self,
        record: &ProducerRecord<'_>,
        clock: &dyn Clock,
        memory: &mut Option<OwnedSemaphorePermit>,
        callback: &mut Option<Callback>,
    ) -> Result<Appended<'_>, AppendError> {
        if let Some(error) = &self.fatal {
            return Err(AppendError::Refused(error.clone()));
        }
        if self.closed {
            return Err(AppendError::Refused(ClientError::Closed("producer")));
        }
        if let Some(transactions) = &mut self.transactions
            && let Err(error) = transactions.check_send()
        {
            return Err(AppendError::Refused(error));
        }

        let batch_size = self.batching.batch_size;
        let Some(topic) = self.topics.get_mut(record.topic) else {
            return Err(AppendError::NeedsMetadata);
        };

        // Choose the partition: the record's own, else by its key, else the sticky one.
        let partition_count = topic.metadata.partitions.len();
        let partitioner = self.batching.partitioner;
        let chosen = record
            .partition
            .or_else(|| partitioner.partition(record.key, partition_count));
        let (mut partition, is_sticky) = match chosen {
            Some(partition)
                if usize::try_from(partition)
                    .is_ok_and(|partition| partition < partition_count) =>
            {
                (partition, false)
            }
            Some(_) => return Err(AppendError::NeedsMetadata),
            None if partition_count == 0 => return Err(AppendError::NeedsMetadata),
            None if partitioner.is_random && record.key.is_some() => {
                (topic.sticky.draw(&topic.metadata, &mut self.random), false)
            }
            None => (
                topic.sticky.current(&topic.metadata, &mut self.random),
                true,
            ),
        };
        if is_sticky
            && !topic
                .queues
                .get(&partition)
                .is_some_and(|queue| queue.has_open_batch(batch_size))
        {
            // The sticky partition switch was deferred until the batch filled up, so allow it now.
            topic.sticky.produced(0, batch_size, true);
            partition = topic.sticky.current(&topic.metadata, &mut self.random);
        }

        // Use the partition's last batch if the record fits. Otherwise close it and start another.
        let queue = topic.queues.entry(partition).or_default();
        let timestamp = record.timestamp.unwrap_or_else(|| clock.now_ms());
        let fits = match queue.batches.back_mut() {
            None => false,
            Some(last) => {
                let fits = last.builder().is_some_and(|builder| {
                    builder.has_room_for(
                        batch_size,
                        timestamp,
                        record.key,
                        record.value,
                        record.headers,
                    )
                });
                if !fits {
                    if let Some(builder) = last.builder() {
                        queue.filled_bytes = builder.uncompressed_size_bytes();
                        queue.filled_callbacks = last.callbacks.len();
                    }
                    last.close();
                }
                fits
            }
        };

        if !fits {
            let Some(permit) = memory.take() else {
                return Err(AppendError::NeedsMemory(
                    batch_size.max(batch_size_upper_bound(record)),
                ));
            };

            // Without a margin, the last record would make the buffer double, which copies it.
            let capacity = queue.filled_bytes + queue.filled_bytes / 16;
            let builder = BatchBuilder::new(self.batching.compression)
                .compression_level(self.batching.compression_level)
                .estimated_compression_ratio(topic.ratio.estimate())
                .reserve(capacity)
                .transactional(self.transactions.is_some());
            let topic_partition = TopicPartition::new(record.topic, partition);
            // Only needed for a new batch: an open one is already part of the current transaction.
            if let Some(transactions) = &mut self.transactions {
                transactions.add_partition(&topic_partition);
            }

            let listeners = self.listeners.clone();
            topic.used = Instant::now();
            let mut batch = Batch::new(
                self.next_batch_id,
                topic_partition,
                builder,
                topic.used,
                Some(permit),
                listeners,
            );
            batch.callbacks.reserve(queue.filled_callbacks);

            self.incomplete.insert(batch.id, Arc::clone(&batch.result));
            self.next_batch_id += 1;
            queue.results.push(batch.id);
            queue.batches.push_back(batch);
        }

        // The last batch is open at this point, so neither of these fails.
        let Some(batch) = queue.batches.back_mut() else {
            return Err(AppendError::NeedsMetadata);
        };
        let Some(builder) = batch.builder() else {
            return Err(AppendError::NeedsMetadata);
        };

        let before = builder.estimated_size_bytes();
        if let Err(error) = builder.append(timestamp, record.key, record.value, record.headers) {
            return Err(AppendError::Refused(super::to_client_error(&error)));
        }
        let appended = builder.estimated_size_bytes() - before;

        let index = batch.record_count as u32;
        batch.record_count += 1;
        if let Some(callback) = callback.take() {
            batch.callbacks.push((index, timestamp, callback));
        }

        // A new batch has a `linger.ms` deadline for the sender to track, and a full one is due.
        let full = batch.is_full(batch_size);
        let wake_sender = !fits || full;
        if is_sticky {
            topic.sticky.produced(appended, batch_size, full);
        }

        Ok(Appended {
            result: &batch.result,
            index,
            timestamp,
            wake_sender,
        })
    }

    /// Returns the batches that can be sent according to `metadata`, and gives the sticky
    /// partitioners the queue lengths. `memory_is_short` means that a `send` waits for free memory.
    pub(super) fn ready(
        &mut self,
        metadata: &Metadata,
        now: Instant,
        memory_is_short: bool,
        backoff: &Backoff,
    ) -> ReadyBatches {
        let mut ready = ReadyBatches::default();
        let mut with_batches: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        let mut sendable = BTreeSet::new();

        let completing = self
            .transactions
            .as_ref()
            .is_some_and(Transactions::is_completing);
        let skip_linger = memory_is_short || self.closed || self.flushes > 0 || completing;
        let slow_brokers = self.slow_brokers(now);

        for (name, topic) in &mut self.topics {
            let known = metadata.topic(name);
            let mut loads = Vec::new();
            for (partition, queue) in &topic.queues {
                let leader = known
                    .and_then(|topic| topic.partition(*partition))
                    .and_then(|known| Some((known.leader?, known.leader_epoch)));
                if leader.is_some_and(|(leader, _)| !slow_brokers.contains(&leader)) {
                    loads.push((*partition, queue.batches.len()));
                }

                let Some(first) = queue.batches.front() else {
                    continue;
                };
                let Some((leader, epoch)) = leader else {
                    ready.unknown_leaders.insert(name.clone());
                    continue;
                };
                if self.batching.one_at_a_time && queue.in_flight > 0 {
                    continue;
                }

                with_batches
                    .entry(leader)
                    .or_default()
                    .push(TopicPartition::new(name.clone(), *partition));

                let full = queue.batches.len() > 1 || first.is_full(self.batching.batch_size);
                let due = match backoff_deadline(first, epoch, backoff) {
                    Some(until) => until,
                    None if full || skip_linger => now,
                    None => first.last_attempt + self.batching.linger,
                };
                if due <= now {
                    sendable.insert(leader);
                } else {
                    ready.next = Some(ready.next.map_or(due, |next| next.min(due)));
                }
            }

            // The queue lengths are only used once every partition has a queue.
            let adaptive =
                self.batching.adaptive && topic.queues.len() >= topic.metadata.partitions.len();
            topic
                .sticky
                .set_load(adaptive.then_some(&loads), topic.queues.len());
        }

        // If one batch is due, the request also takes the broker's batches that still linger.
        ready.brokers = with_batches
            .into_iter()
            .filter(|(leader, _)| sendable.contains(leader))
            .collect();
        ready
    }

    /// Returns the brokers that have been unready for `partitioner.availability.timeout.ms`.
    fn slow_brokers(&self, now: Instant) -> BTreeSet<i32> {
        let timeout = self.batching.availability_timeout;
        self.waiting_since
            .iter()
            .filter(|(_, since)| !timeout.is_zero() && **since + timeout < now)
            .map(|(broker, _)| *broker)
            .collect()
    }

    /// Drains one batch per partition of a broker, round-robin, up to a total size.
    pub(super) fn drain(
        &mut self,
        broker: i32,
        partitions: &[TopicPartition],
        params: &DrainParams<'_>,
    ) -> Vec<Batch> {
        let DrainParams {
            metadata,
            max_size,
            now,
            producer,
            backoff,
        } = *params;

        let mut drained = Vec::new();
        let mut size = 0;
        let start = self.drain_start.get(&broker).copied().unwrap_or(0) % partitions.len().max(1);
        for step in 0..partitions.len() {
            let at = (start + step) % partitions.len();
            let topic_partition = &partitions[at];
            let epoch = metadata
                .partition(topic_partition)
                .and_then(|known| known.leader_epoch);

            let Some(topic) = self.topics.get_mut(&topic_partition.topic) else {
                continue;
            };
            let Some(queue) = topic.queues.get_mut(&topic_partition.partition) else {
                continue;
            };
            let Some(first) = queue.batches.front() else {
                continue;
            };

            if backoff_deadline(first, epoch, backoff).is_some_and(|until| until > now) {
                continue;
            }
            if self
                .transactions
                .as_ref()
                .is_some_and(|transactions| !transactions.may_send_to(topic_partition))
            {
                continue;
            }

            // When the request is full, the next one starts with this partition.
            if size + first.estimated_size() > max_size && !drained.is_empty() {
                self.drain_start.insert(broker, at);
                break;
            }

            if self.batching.idempotent {
                let Some(producer) = producer else { continue };
                if let Some(topic) = metadata.topic(&topic_partition.topic) {
                    queue.sequences.set_topic_id(topic.id);
                }
                if !queue.sequences.may_send(first.id, producer) {
                    continue;
                }
                // Limit in-flight batches per partition, including those at a former leader.
                if !queue.results.is_among_oldest(first.id, REMEMBERED_BATCHES) {
                    continue;
                }
            }

            let Some(mut batch) = queue.batches.pop_front() else {
                continue;
            };
            if let Some(producer) = producer.filter(|_| self.batching.idempotent) {
                // A retried batch already has a sequence.
                let sequences = &mut queue.sequences;
                let stamp = sequences
                    .send_again(batch.id)
                    .unwrap_or_else(|| sequences.assign(batch.id, batch.record_count, producer));
                if let Err(error) = batch.stamp(stamp) {
                    tracing::error!(
                        %error,
                        "failed to write the producer id and sequence into a batch"
                    );
                }
            }

            queue.in_flight += 1;
            batch.close();
            batch.last_attempt = now;
            batch.attempted_epoch = epoch;

            size += batch.estimated_size();
            drained.push(batch);
            self.drain_start.insert(broker, at + 1);
        }

        drained
    }

    pub(super) fn update_compression_ratio(
        &mut self,
        topic: &str,
        compressed: usize,
        uncompressed: usize,
    ) {
        if let Some(topic) = self.topics.get_mut(topic) {
            topic.ratio.observe(compressed, uncompressed);
        }
    }

    /// Assumes no compression for a topic, after one of its batches turned out too large.
    pub(super) fn reset_compression_ratio(&mut self, topic: &str) {
        if let Some(topic) = self.topics.get_mut(topic) {
            topic.ratio = CompressionRatio::default();
        }
    }

    fn queue(&mut self, topic_partition: &TopicPartition) -> Option<&mut Queue> {
        self.topics
            .get_mut(&topic_partition.topic)?
            .queues
            .get_mut(&topic_partition.partition)
    }

    /// Returns the sequences of a partition, if it has had a batch.
    pub(super) fn sequences(&mut self, topic_partition: &TopicPartition) -> Option<&mut Sequences> {
        self.queue(topic_partition)
            .map(|queue| &mut queue.sequences)
    }

    /// Notes that a sent batch has got a response or an error.
    pub(super) fn end_in_flight(&mut self, topic_partition: &TopicPartition) {
        if let Some(queue) = self.queue(topic_partition) {
            queue.in_flight = queue.in_flight.saturating_sub(1);
        }
    }

    /// Requeues a batch for a retry, in sequence order.
    pub(super) fn requeue(&mut self, batch: Batch) {
        let Some(queue) = self.queue(&batch.topic_partition.clone()) else {
            return;
        };

        let rank = |batch: &Batch| (queue.sequences.rank(batch.id), batch.order);
        let place = queue
            .batches
            .iter()
            .take_while(|other| rank(other) < rank(&batch))
            .count();
        queue.batches.insert(place, batch);
    }

    /// Replaces a batch that was too large with its parts.
    pub(super) fn replace(
        &mut self,
        whole: u64,
        topic_partition: &TopicPartition,
        parts: Vec<Batch>,
    ) {
        for part in &parts {
            self.incomplete.insert(part.id, Arc::clone(&part.result));
        }
        self.incomplete.remove(&whole);

        if let Some(queue) = self.queue(topic_partition) {
            let counts: Vec<(u64, i32)> = parts
                .iter()
                .map(|part| (part.id, part.record_count))
                .collect();
            queue.sequences.split(whole, &counts);
            queue.results.split(whole, parts.iter().map(|part| part.id));
        }

        // In reverse, because a batch without a sequence goes before those of equal `order`.
        for part in parts.into_iter().rev() {
            self.requeue(part);
        }
    }

    pub(super) fn new_batch_id(&mut self) -> u64 {
        self.next_batch_id += 1;
        self.next_batch_id - 1
    }

    /// Removes the batches older than `timeout`, and lowers `next` to the next expiry time.
    pub(super) fn expired(
        &mut self,
        now: Instant,
        timeout: Duration,
        next: &mut Option<Instant>,
    ) -> Vec<Batch> {
        let mut expired = Vec::new();
        for topic in self.topics.values_mut() {
            for queue in topic.queues.values_mut() {
                while let Some(first) = queue.batches.front() {
                    let end = first.created + timeout;
                    if end > now {
                        *next = Some(next.map_or(end, |next| next.min(end)));
                        break;
                    }
                    expired.extend(queue.batches.pop_front());
                }
            }
        }
        expired
    }

    fn queues_mut(&mut self) -> impl Iterator<Item = &mut Queue> {
        self.topics
            .values_mut()
            .flat_map(|topic| topic.queues.values_mut())
    }

    /// Removes and returns all queued batches.
    pub(super) fn take_all(&mut self) -> Vec<Batch> {
        self.queues_mut()
            .flat_map(|queue| queue.batches.drain(..))
            .collect()
    }

    /// Removes and returns the queued batches that have no sequence, because they were never sent.
    pub(super) fn take_unsent(&mut self) -> Vec<Batch> {
        let mut unsent = Vec::new();
        for queue in self.queues_mut() {
            let (sent, rest) = queue
                .batches
                .drain(..)
                .partition(|batch| queue.sequences.stamp(batch.id).is_some());
            queue.batches = sent;
            unsent.extend::<VecDeque<Batch>>(rest);
        }
        unsent
    }

    /// Restarts the sequences of all partitions. No batch may be in flight.
    pub(super) fn reset_sequences(&mut self) {
        for queue in self.queues_mut() {
            queue.sequences = Sequences::default();
        }
    }

    /// Resolves batches with unknown outcomes, and returns the partitions that need an epoch bump.
    pub(super) fn resolve_sequences(&mut self) -> Vec<TopicPartition> {
        let mut need_epoch_bump = Vec::new();
        for (name, topic) in &mut self.topics {
            for (partition, queue) in &mut topic.queues {
                if queue.sequences.resolve() {
                    need_epoch_bump.push(TopicPartition::new(name.clone(), *partition));
                }
            }
        }
        need_epoch_bump
    }

    /// Stores the result of a batch. Adds the results that can be reported now to `due`; the caller
    /// reports them without the lock.
    pub(super) fn finish(&mut self, batch: Batch, outcome: Outcome, due: &mut Vec<FinishedBatch>) {
        let before = due.len();
        if before == 0 {
            // The caller has reported all earlier results.
            self.reporting.clear();
        }

        match self.queue(&batch.topic_partition) {
            Some(queue) => queue.results.finish((batch, outcome), due),
            None => due.push((batch, outcome)),
        }

        for (batch, _) in &due[before..] {
            self.reporting.extend(self.incomplete.remove(&batch.id));
        }
    }

    /// Removes and returns the results that are blocked on older batches.
    pub(super) fn take_waiting_results(&mut self) -> Vec<FinishedBatch> {
        self.queues_mut()
            .flat_map(|queue| queue.results.take_waiting())
            .collect()
    }

    /// Returns the results that are pending, or whose callbacks may not have run yet.
    pub(super) fn incomplete(&self) -> Vec<Arc<BatchResult>> {
        self.incomplete
            .values()
            .chain(&self.reporting)
            .cloned()
            .collect()
    }

    /// Returns the results that are pending.
    pub(super) fn unfinished(&self) -> Vec<Arc<BatchResult>> {
        self.incomplete.values().cloned().collect()
    }

    /// Returns whether no batch is queued, in flight or waiting to be reported.
    pub(super) fn is_empty(&self) -> bool {
        self.incomplete.is_empty()
    }
}

/// Returns when a failed batch's retry backoff ends. A leader change skips the backoff.
fn backoff_deadline(
    batch: &Batch,
    leader_epoch: Option<i32>,
    backoff: &Backoff,
) -> Option<Instant> {
    if batch.attempts == 0 || (leader_epoch.is_some() && leader_epoch != batch.attempted_epoch) {
        return None;
    }
    Some(batch.last_attempt + backoff.base(batch.attempts - 1))
}

#[cfg(test)]
mod tests {
    use ottla_wire::common::clock::SystemClock;
    use ottla_wire::protocol::messages::MetadataResponse;
    use ottla_wire::protocol::messages::metadata_response::{
        MetadataResponsePartition, MetadataResponseTopic,
    };
    use tokio::sync::Semaphore;

    use super::*;

    const IDLE: Duration = Duration::from_secs(300);

    /// The metadata of topic `t`, whose partitions are led by brokers 1 and 2.
    fn metadata() -> Metadata {
        let partition = |index: i32| MetadataResponsePartition {
            partition_index: index,
            leader_id: index + 1,
            leader_epoch: 0,
            ..Default::default()
        };
        let topic = MetadataResponseTopic {
            name: Some("t".to_owned()),
            partitions: vec![partition(0), partition(1)],
            ..Default::default()
        };
        Metadata::default().updated(
            &MetadataResponse {
                topics: vec![topic],
                ..Default::default()
            },
            12,
            false,
        )
    }

    /// An accumulator whose batches are full after one record.
    fn accumulator() -> Accumulator {
        let batching = BatchConfig {
            batch_size: 1,
            linger: Duration::ZERO,
            compression: Compression::None,
            compression_level: None,
            partitioner: KeyPartitioner::default(),
            adaptive: true,
            availability_timeout: Duration::from_secs(1),
            round_robin: false,
            rack: None,
            idempotent: false,
            one_at_a_time: false,
        };
        let mut accumulator = Accumulator::new(batching, None, Random::new(1));
        accumulator.set_topic_metadata(metadata().topic("t").expect("known"));
        accumulator
    }

    /// Appends a record and returns its partition, or `None` without metadata.
    fn append(accumulator: &mut Accumulator, partition: Option<i32>) -> Option<i32> {
        let record = ProducerRecord {
            topic: "t",
            partition,
            value: Some(b"v"),
            ..Default::default()
        };
        let mut memory = Arc::new(Semaphore::new(1)).try_acquire_owned().ok();
        match accumulator.append(&record, &*SystemClock::shared(), &mut memory, &mut None) {
            Ok(appended) => Some(appended.delivery().partition()),
            Err(AppendError::NeedsMetadata) => None,
            _ => panic!("there is memory and no transaction"),
        }
    }

    #[test]
    fn a_topic_without_new_records_is_forgotten_until_the_next_one() {
        let mut accumulator = accumulator();
        append(&mut accumulator, Some(0));
        let later = Instant::now() + IDLE;
        let t = || vec!["t".to_owned()];
        assert_eq!(
            accumulator.topics_in_use(later, IDLE),
            (t(), vec![]),
            "a batch waits"
        );

        accumulator.take_all();
        assert_eq!(
            accumulator.topics_in_use(Instant::now(), IDLE),
            (t(), vec![])
        );
        assert_eq!(accumulator.topics_in_use(later, IDLE), (vec![], t()));

        accumulator.update_topics(&metadata());
        assert_eq!(
            accumulator.topics_in_use(later, IDLE),
            (vec![], vec![]),
            "nobody asks for it any more"
        );
        assert_eq!(append(&mut accumulator, Some(0)), None);
    }

    #[test]
    fn keyless_records_avoid_an_unavailable_broker() {
        let (mut accumulator, backoff, now) =
            (accumulator(), Backoff::new(IDLE, IDLE), Instant::now());
        for partition in [0, 1] {
            append(&mut accumulator, Some(partition));
        }
        accumulator.update_broker_readiness(1, false, now);
        accumulator.update_broker_readiness(2, true, now);
        accumulator.ready(&metadata(), now + Duration::from_secs(2), false, &backoff);
        let chosen: BTreeSet<i32> = (0..50)
            .filter_map(|_| append(&mut accumulator, None))
            .collect();
        assert_eq!(chosen, BTreeSet::from([1]));
        accumulator.update_broker_readiness(1, true, now);
        accumulator.take_all();
        accumulator.ready(&metadata(), now + Duration::from_secs(2), false, &backoff);
        let chosen: BTreeSet<i32> = (0..50)
            .filter_map(|_| append(&mut accumulator, None))
            .collect();
        assert_eq!(chosen, BTreeSet::from([0, 1]));
    }
}
