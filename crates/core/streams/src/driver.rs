//! Runs a topology in a test, without brokers, threads or files.

mod patterns;
mod upgrade;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::producer::partition_for_key;
use ottla_wire::protocol::batch::{Record, RecordHeader};

use crate::background::thread_waker;
use crate::byte_store::{ByteStore, MemoryStore};
use crate::codec::Data;
use crate::description::{Changelog, TopicDescription};
use crate::error::{Stage, StreamsError};
use crate::format::{Format, KeyWindowing};
use crate::partitioner::partition_for_number;
use crate::plan::Plan;
use crate::query::StoreReader;
use crate::record::Destination;
use crate::settings::{Counters, Failure, Response, Settings};
use crate::task::Task;
use crate::time::millis;
use crate::topic::{Store, Topic};
use crate::topology::Topology;

/// A record of a [`TestDriver`]'s topic, as bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RawRecord {
    /// `None` is a null key.
    pub key: Option<Bytes>,
    /// `None` is a null value, which deletes the row of a table.
    pub value: Option<Bytes>,
    /// The timestamp in epoch milliseconds.
    pub timestamp: i64,
    /// The headers, in order. A name may repeat.
    pub headers: Vec<RecordHeader>,
    /// With `None`, a sent record is partitioned by murmur2, or goes to 0 if its key is null.
    pub partition: Option<i32>,
    /// The offset, which the driver assigns.
    pub offset: i64,
}

impl RawRecord {
    /// Creates a record without headers, to be partitioned by its key.
    pub fn new(key: Option<Bytes>, value: Option<Bytes>, timestamp: i64) -> RawRecord {
        RawRecord {
            key,
            value,
            timestamp,
            ..RawRecord::default()
        }
    }
}

#[derive(Default)]
struct Log {
    records: Vec<RawRecord>,
    /// The next offset of each partition.
    ends: HashMap<i32, i64>,
    /// How many records `read` has returned.
    read: usize,
    /// The queue index for partition 0, if any task reads the topic.
    queues: Option<usize>,
}

/// One input of one task.
struct Queue {
    task: usize,
    input: usize,
    records: Vec<Record>,
    next: usize,
    committed: Option<(i64, String)>,
}

struct TaskSlot {
    subtopology: usize,
    partition: i32,
    store: Arc<MemoryStore>,
    task: Task,
    /// The index of each input's queue.
    queues: Vec<Option<usize>>,
}

/// Runs a topology in a test. Each call synchronously processes the record end to end.
///
/// By default every topic has one partition, the driver commits after each record, and the cache is
/// off, so a test sees every change. The clock stands at 0. Typed calls panic when the topology
/// fails; [`named`](Self::named), [`set`](Self::set) and [`pipe`](Self::pipe) return the error.
#[doc(alias = "TopologyTestDriver")]
pub struct TestDriver {
    plan: Arc<Plan>,
    settings: Settings,
    default_partitions: usize,
    partitions: HashMap<String, usize>,
    commit_every: usize,
    now_ms: i64,
    topics: BTreeMap<String, Log>,
    slots: Vec<TaskSlot>,
    queues: Vec<Queue>,
    /// The non-empty queues, in the same heap order as Java's `PartitionGroup`.
    heap: Vec<usize>,
    /// The records of the open transaction.
    uncommitted: Vec<(String, RawRecord)>,
    since_commit: usize,
    global: Arc<MemoryStore>,
    counters: Counters,
    failure: Option<StreamsError>,
}

#[track_caller]
fn or_panic<T>(result: Result<T, impl std::fmt::Display>) -> T {
    match result {
        Ok(value) => value,
        Err(error) => panic!("{error}"),
    }
}

impl TestDriver {
    /// Creates a driver with the application id `test`.
    #[track_caller]
    pub fn new(topology: impl FnOnce(&Topology)) -> TestDriver {
        or_panic(TestDriver::named("test", topology))
    }

    /// Like [`new`](Self::new), with an application id. Returns an error for an invalid topology.
    pub fn named(
        application_id: &str,
        topology: impl FnOnce(&Topology),
    ) -> Result<TestDriver, StreamsError> {
        Ok(TestDriver {
            plan: Topology::build(application_id, topology)?,
            settings: Settings {
                cache_bytes: 0,
                ..Settings::default()
            },
            default_partitions: 1,
            partitions: HashMap::new(),
            commit_every: 1,
            now_ms: 0,
            topics: BTreeMap::new(),
            slots: Vec::new(),
            queues: Vec::new(),
            heap: Vec::new(),
            uncommitted: Vec::new(),
            since_commit: 0,
            global: Arc::default(),
            counters: Counters::default(),
            failure: None,
        })
    }

    /// Sets the number of partitions of every topic that is not internal.
    #[track_caller]
    pub fn partitions(mut self, partitions: usize) -> TestDriver {
        or_panic(self.check_unstarted());
        self.default_partitions = partitions.max(1);
        self
    }

    /// Sets the number of partitions of one topic.
    #[track_caller]
    pub fn partitions_of(mut self, topic: &str, partitions: usize) -> TestDriver {
        or_panic(self.check_unstarted());
        self.partitions.insert(topic.to_owned(), partitions.max(1));
        self
    }

    /// Commits only after this many records, counting those of repartition topics, or before a test
    /// reads a result. Until then a cache holds its changes, and a crash loses work.
    pub fn commit_every(mut self, records: usize) -> TestDriver {
        self.commit_every = records;
        self
    }

    /// Sets a property of tasks, such as `statestore.cache.max.bytes`.
    #[track_caller]
    pub fn property(mut self, name: &str, value: &str) -> TestDriver {
        or_panic(self.set(name, value));
        self
    }

    /// Like [`property`](Self::property), but returns the error.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), StreamsError> {
        self.check_unstarted()?;
        if name == "max.task.idle.ms" || !self.settings.set(name, value)? {
            return Err(StreamsError::Config(format!(
                "the test driver has no property {name}"
            )));
        }
        Ok(())
    }

    /// Sets the error handler of a stage.
    #[track_caller]
    pub fn on_error(
        mut self,
        stage: Stage,
        handler: impl Fn(&Failure<'_>) -> Response + Send + Sync + 'static,
    ) -> TestDriver {
        or_panic(self.check_unstarted());
        *self.settings.handler(stage) = Arc::new(handler);
        self
    }

    /// Sends a record, timestamped with the mock clock.
    #[track_caller]
    pub fn send<K: Data, V: Data>(
        &mut self,
        topic: Topic<K, V>,
        key: impl Into<K>,
        value: impl Into<V>,
    ) {
        self.send_at(topic, key, value, self.now_ms);
    }

    /// Sends a record with this timestamp.
    #[track_caller]
    pub fn send_at<K: Data, V: Data>(
        &mut self,
        topic: Topic<K, V>,
        key: impl Into<K>,
        value: impl Into<V>,
        timestamp: i64,
    ) {
        self.send_typed(&topic, &key.into(), Some(&value.into()), timestamp);
    }

    /// Sends a tombstone, timestamped with the mock clock.
    #[track_caller]
    pub fn delete<K: Data, V: Data>(&mut self, topic: Topic<K, V>, key: impl Into<K>) {
        self.send_typed(&topic, &key.into(), None, self.now_ms);
    }

    /// Sends a record as bytes. After an error every call fails, until
    /// [`crash_and_restore`](Self::crash_and_restore).
    #[doc(alias = "pipeInput")]
    pub fn pipe(&mut self, topic: &str, mut record: RawRecord) -> Result<(), StreamsError> {
        self.run_recording_error(|driver| driver.subscribe(topic))?;
        let partitions = self.partitions_in(topic);
        let Some(key_suffix_bytes) = self.input(topic).map(|input| input.shape.size_bytes()) else {
            return Err(StreamsError::Topology(format!(
                "the topology does not read the topic {topic}"
            )));
        };
        let by_key = record.key.as_ref().map_or(0, |key| {
            partition_for_key(
                &key[..key.len().saturating_sub(key_suffix_bytes)],
                partitions,
            )
        });
        let partition = *record.partition.get_or_insert(by_key);
        if !(0..partitions as i32).contains(&partition) {
            return Err(StreamsError::Config(format!(
                "{topic} has no partition {partition}"
            )));
        }
        self.append(topic, record);
        self.run_recording_error(TestDriver::work)
    }

    /// Advances the mock clock, and fires any timers that are due.
    #[doc(alias = "advanceWallClockTime")]
    #[track_caller]
    pub fn advance_clock(&mut self, by: Duration) {
        or_panic(self.commit());
        self.now_ms = self.now_ms.saturating_add(millis(by));
        or_panic(self.run_recording_error(|driver| {
            (0..driver.slots.len()).try_for_each(|task| driver.run(task))
        }));
        or_panic(self.commit());
    }

    /// Signals end of input like `Streams::until_end`, flushing records held by
    /// [`Within::until_end`](crate::Within::until_end).
    #[track_caller]
    pub fn end_input(&mut self) {
        or_panic(self.commit());
        for turn in 0..self.plan.endings {
            let end = |driver: &mut TestDriver, task: usize| {
                driver.slots[task]
                    .task
                    .end_input(turn)
                    .and_then(|()| driver.run(task))
            };
            or_panic(self.run_recording_error(|driver| {
                (0..driver.slots.len()).try_for_each(|task| end(driver, task))
            }));
            or_panic(self.commit());
        }
    }

    /// Commits and processes the resulting records, until none are left.
    pub fn commit(&mut self) -> Result<(), StreamsError> {
        self.run_recording_error(|driver| {
            driver.commit_once()?;
            while !driver.heap.is_empty() {
                driver.work()?;
                driver.commit_once()?;
            }
            Ok(())
        })
    }

    /// Simulates a crash by discarding all stores and uncommitted work. New tasks restore from the
    /// changelogs and resume from the committed offsets.
    #[track_caller]
    pub fn crash_and_restore(&mut self) {
        self.failure = None;
        or_panic(self.run_recording_error(TestDriver::restart));
    }

    /// The last value of each key in a topic. A tombstone removes its key.
    #[track_caller]
    pub fn latest<K: Data + Ord, V: Data>(&mut self, topic: Topic<K, V>) -> BTreeMap<K, V> {
        or_panic(self.commit());
        let mut latest = BTreeMap::new();
        for (key, value, _) in self.decode(&topic, 0) {
            match value.filter(|value| !value.is_null()) {
                Some(value) => latest.insert(key, value),
                None => latest.remove(&key),
            };
        }
        latest
    }

    /// Returns the key, value and timestamp of each record written since the last call.
    #[doc(alias = "readRecordsToList")]
    #[track_caller]
    pub fn read<K: Data, V: Data>(&mut self, topic: Topic<K, V>) -> Vec<(K, Option<V>, i64)> {
        or_panic(self.commit());
        let log = self.topics.entry(topic.name().to_owned()).or_default();
        let from = std::mem::replace(&mut log.read, log.records.len());
        self.decode(&topic, from)
    }

    /// Returns all committed records of a topic, in write order. Works for internal topics too.
    pub fn records(&self, topic: &str) -> &[RawRecord] {
        self.topics.get(topic).map_or(&[], |log| &log.records)
    }

    /// The names of the topics that have records.
    pub fn topics(&self) -> Vec<&str> {
        self.topics
            .iter()
            .filter(|(_, log)| !log.records.is_empty())
            .map(|(name, _)| name.as_str())
            .collect()
    }

    /// Commits, and opens all partitions of a store for queries.
    pub fn store<K: Data, V: Data>(
        &mut self,
        store: impl Into<Store<K, V>>,
    ) -> Result<StoreReader<K, V>, StreamsError> {
        self.commit()?;
        StoreReader::new(&self.plan.description, store.into(), |subtopology| {
            let slots = self
                .slots
                .iter()
                .filter(|slot| slot.subtopology == subtopology);
            let count = if self.plan.description.subtopologies[subtopology].global {
                1
            } else {
                usize::MAX
            };
            Ok(slots
                .take(count)
                .map(|slot| (slot.partition, slot.store.clone() as Arc<dyn ByteStore>))
                .collect())
        })
    }

    /// Returns the counters. A record that is reprocessed after a crash counts again.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// The warnings that the tasks have logged since the last crash.
    pub fn warnings(&self) -> Vec<&str> {
        self.slots
            .iter()
            .flat_map(|slot| slot.task.warnings())
            .collect()
    }

    fn check_unstarted(&self) -> Result<(), StreamsError> {
        if self.slots.is_empty() {
            Ok(())
        } else {
            Err(StreamsError::Config(
                "set up the test driver before its first record".into(),
            ))
        }
    }

    /// Finds the input that subscribes to `topic`, by name or pattern.
    fn input(&self, topic: &str) -> Option<&TopicDescription> {
        let description = &self.plan.description;
        let named = description
            .subtopologies
            .iter()
            .flat_map(|subtopology| &subtopology.inputs)
            .find(|input| input.name == topic);
        named.or_else(|| {
            description
                .matching(topic)
                .ok()?
                .map(|(id, input)| &description.subtopologies[id].inputs[input])
        })
    }

    #[track_caller]
    fn formats<K: Data, V: Data>(&self, topic: &Topic<K, V>) -> (Format<K>, Format<V>) {
        let written = self
            .plan
            .description
            .sinks
            .iter()
            .find(|sink| sink.name == topic.name());
        let (key, value) = topic.formats(written.map_or(KeyWindowing::Plain, |sink| sink.shape));
        or_panic(
            key.zip(value)
                .ok_or_else(|| format!("the topic {} lacks a format", topic.name())),
        )
    }

    #[track_caller]
    fn send_typed<K: Data, V: Data>(
        &mut self,
        topic: &Topic<K, V>,
        key: &K,
        value: Option<&V>,
        timestamp: i64,
    ) {
        let (keys, values) = self.formats(topic);
        let name = topic.name();
        let partitioner = topic
            .partitioner
            .as_ref()
            .or_else(|| self.input(name)?.partitioner.as_ref());
        let number = partitioner.and_then(|partitioner| partitioner.number(key));
        let partition = number.map(|number| partition_for_number(number, self.partitions_in(name)));
        let key = or_panic(keys.encode(name, key));
        let value = or_panic(value.map_or(Ok(None), |value| values.encode(name, value)));
        or_panic(self.pipe(
            name,
            RawRecord {
                partition,
                ..RawRecord::new(key.map(Bytes::from), value.map(Bytes::from), timestamp)
            },
        ));
    }

    /// Decodes the topic's records from index `from` on, as key, value and timestamp.
    #[track_caller]
    fn decode<K: Data, V: Data>(
        &self,
        topic: &Topic<K, V>,
        from: usize,
    ) -> Vec<(K, Option<V>, i64)> {
        let (keys, values) = self.formats(topic);
        let name = topic.name();
        let decode = |record: &RawRecord| {
            let key = or_panic(keys.decode(name, record.key.as_deref()))
                .ok_or_else(|| format!("{name} has a null key; read it as an Option"));
            (
                or_panic(key),
                or_panic(values.decode(name, record.value.as_deref())),
                record.timestamp,
            )
        };
        self.records(name)[from..].iter().map(decode).collect()
    }

    /// Starts the tasks if need be, runs `work`, and remembers its error.
    fn run_recording_error(
        &mut self,
        work: impl FnOnce(&mut TestDriver) -> Result<(), StreamsError>,
    ) -> Result<(), StreamsError> {
        self.failure.clone().map_or(Ok(()), Err)?;
        let started = if self.slots.is_empty() {
            self.start()
        } else {
            Ok(())
        };
        started
            .and_then(|()| work(self))
            .inspect_err(|error| self.failure = Some(error.clone()))
    }

    fn partitions_in(&self, topic: &str) -> usize {
        self.partitions
            .get(topic)
            .copied()
            .unwrap_or(self.default_partitions)
    }

    fn new_task(&self, subtopology: usize, partition: i32, store: &Arc<MemoryStore>) -> Task {
        let mut task = Task::new(
            self.plan.clone(),
            subtopology,
            partition,
            Arc::new(self.settings.clone()),
            store.clone(),
            Some(self.global.clone()),
        );
        for (input, topic) in self.plan.description.subtopologies[subtopology]
            .inputs
            .iter()
            .enumerate()
        {
            task.set_lag(input, Some(0));
            task.set_partitions(input, self.partitions_in(&topic.name));
        }
        task
    }

    /// Creates a task for each partition of each subtopology, and a queue for each of its inputs.
    fn start(&mut self) -> Result<(), StreamsError> {
        let description = self.plan.description.clone();
        self.widen_patterns()?;
        let counts = description.partition_counts(|topic| self.partitions_in(topic))?;
        self.partitions.extend(counts);

        for (id, subtopology) in description.subtopologies.iter().enumerate() {
            let first = self.slots.len();
            let task_count = subtopology
                .inputs
                .iter()
                .map(|topic| self.partitions_in(&topic.name))
                .max()
                .unwrap_or(0);
            for partition in 0..task_count as i32 {
                let store = if subtopology.global {
                    self.global.clone()
                } else {
                    Arc::default()
                };
                let task = self.new_task(id, partition, &store);
                let queues = vec![None; subtopology.inputs.len()];
                self.slots.push(TaskSlot {
                    subtopology: id,
                    partition,
                    store,
                    task,
                    queues,
                });
            }

            for (input, topic) in subtopology.inputs.iter().enumerate() {
                self.topics.entry(topic.name.clone()).or_default().queues = Some(self.queues.len());
                for task in first..first + self.partitions_in(&topic.name) {
                    self.slots[task].queues[input] = Some(self.queues.len());
                    self.queues.push(Queue {
                        task,
                        input,
                        records: Vec::new(),
                        next: 0,
                        committed: None,
                    });
                }
            }
        }

        Vec::from_iter(self.topics.keys().cloned())
            .iter()
            .try_for_each(|topic| self.subscribe(topic))?;
        (0..self.slots.len()).try_for_each(|task| self.run(task))
    }

    /// Discards uncommitted work, restores the stores from their changelogs, and resumes at the
    /// committed offsets.
    fn restart(&mut self) -> Result<(), StreamsError> {
        let description = self.plan.description.clone();
        self.uncommitted.clear();
        self.heap.clear();

        for at in 0..self.slots.len() {
            let TaskSlot {
                subtopology,
                partition,
                ..
            } = self.slots[at];
            let store = if description.subtopologies[subtopology].global {
                self.global.clone()
            } else {
                Arc::default()
            };
            let mut task = self.new_task(subtopology, partition, &store);
            self.resubscribe(at, &mut task);

            for &id in &description.subtopologies[subtopology].stores {
                let (topic, end) = match &description.stores[id].changelog {
                    Changelog::None => continue,
                    Changelog::Own(topic) => (topic, i64::MAX),
                    Changelog::Source(topic) => {
                        let queue = self.topics[topic]
                            .queues
                            .and_then(|first| self.queues.get(first + partition as usize));
                        (
                            topic,
                            queue
                                .and_then(|queue| queue.committed.as_ref())
                                .map_or(0, |(offset, _)| *offset),
                        )
                    }
                };

                for record in self
                    .records(topic)
                    .iter()
                    .filter(|record| record.partition == Some(partition) && record.offset < end)
                {
                    task.restore(
                        id,
                        record.key.as_deref(),
                        record.value.as_deref(),
                        record.timestamp,
                    )?;
                }
            }

            store.apply(task.take_writes());
            self.slots[at].task = task;
            self.slots[at].store = store;
        }

        for at in 0..self.queues.len() {
            let queue = &mut self.queues[at];
            queue.next = queue
                .committed
                .as_ref()
                .map_or(0, |(offset, _)| *offset as usize);
            queue.committed.iter().for_each(|(offset, metadata)| {
                self.slots[queue.task]
                    .task
                    .resume(queue.input, *offset, metadata)
            });
            if queue.next < queue.records.len() {
                self.offer(at);
            }
        }

        (0..self.slots.len()).try_for_each(|task| self.run(task))?;
        self.work()
    }

    /// Adds a record to the topic's log, and queues it for the task that reads it, if any.
    fn append(&mut self, topic: &str, mut record: RawRecord) {
        let log = self.topics.entry(topic.to_owned()).or_default();
        let partition = record.partition.unwrap_or(0);
        let end = log.ends.entry(partition).or_default();
        record.offset = std::mem::replace(end, *end + 1);
        let Some(first) = log.queues else {
            return log.records.push(record);
        };

        log.records.push(record.clone());
        let at = first + partition as usize;

        let RawRecord {
            key,
            value,
            timestamp,
            headers,
            offset,
            ..
        } = record;

        let queue = &mut self.queues[at];
        queue.records.push(Record {
            offset,
            timestamp,
            key,
            value,
            headers,
        });

        if queue.next + 1 == queue.records.len() {
            self.offer(at);
        }
    }

    fn head_time(&self, place: usize) -> i64 {
        let queue = &self.queues[self.heap[place]];
        queue.records[queue.next].timestamp
    }

    // Mimics the `PriorityQueue` in Java's driver, so that timestamp ties break the same way.
    fn offer(&mut self, queue: usize) {
        let mut place = self.heap.len();
        self.heap.push(queue);
        while place > 0 && self.head_time(place) < self.head_time((place - 1) / 2) {
            self.heap.swap(place, (place - 1) / 2);
            place = (place - 1) / 2;
        }
    }

    fn poll(&mut self) -> Option<usize> {
        let first = (!self.heap.is_empty()).then(|| self.heap.swap_remove(0))?;
        let mut place = 0;
        while let Some(child) = (2 * place + 1..self.heap.len())
            .take(2)
            .min_by_key(|child| self.head_time(*child))
            && self.head_time(child) < self.head_time(place)
        {
            self.heap.swap(place, child);
            place = child;
        }
        Some(first)
    }

    /// Processes all committed records.
    fn work(&mut self) -> Result<(), StreamsError> {
        while let Some(at) = self.poll() {
            let queue = &mut self.queues[at];
            let task = queue.task;
            self.slots[task]
                .task
                .push(queue.input, queue.records[queue.next].clone());
            queue.next += 1;
            if queue.next < queue.records.len() {
                self.offer(at);
            }
            self.run(task)?;
            self.since_commit += 1;
            // Joins see a global table's row only when it is committed.
            if self.since_commit >= self.commit_every
                || self.plan.description.subtopologies[self.slots[task].subtopology].global
            {
                self.commit_once()?;
            }
        }
        Ok(())
    }

    fn run(&mut self, at: usize) -> Result<(), StreamsError> {
        self.slots[at].task.set_async(None, thread_waker());
        loop {
            let steps = self.slots[at].task.process(self.now_ms, usize::MAX);
            self.collect(at);
            let TaskSlot { task, queues, .. } = &self.slots[at];
            match steps? {
                0 if (0..queues.len()).all(|input| task.queued(input) == 0) => return Ok(()),
                0 if task.is_waiting() => std::thread::park(),
                _ => {}
            }
        }
    }

    /// Moves a task's outputs into the transaction.
    fn collect(&mut self, at: usize) {
        let task = &mut self.slots[at].task;
        self.counters += task.take_counters();

        for output in task.outputs().iter() {
            let topic = match output.destination {
                Destination::Sink(sink) => output
                    .chosen
                    .unwrap_or(&self.plan.description.sinks[sink].name)
                    .to_owned(),
                Destination::Changelog(store) => {
                    self.plan.description.stores[store].format_topic.clone()
                }
                Destination::DeadLetters => {
                    self.settings.dead_letter_topic.clone().unwrap_or_default()
                }
            };

            let partition = Some(
                output.partition(
                    self.partitions
                        .get(&topic)
                        .copied()
                        .unwrap_or(self.default_partitions),
                ),
            );

            let record = RawRecord::new(
                output.key.map(Bytes::copy_from_slice),
                output.value.map(Bytes::copy_from_slice),
                output.timestamp,
            );

            self.uncommitted.push((
                topic,
                RawRecord {
                    headers: output.headers.to_vec(),
                    partition,
                    ..record
                },
            ));
        }

        task.outputs().clear();
    }

    /// Flushes and commits the tasks that have changes, and publishes their output. Repeats while
    /// resumed work produces more.
    fn commit_once(&mut self) -> Result<(), StreamsError> {
        let changed: Vec<_> = (0..self.slots.len())
            .filter(|at| self.slots[*at].task.needs_commit())
            .collect();
        for &at in &changed {
            self.slots[at].task.set_async(None, thread_waker());
            while !self.slots[at].task.flush(self.now_ms)? {
                self.collect(at);
                if self.slots[at].task.is_waiting() {
                    std::thread::park();
                }
            }
            self.collect(at);
        }

        for &at in &changed {
            let slot = &mut self.slots[at];
            for offset in slot.task.offsets() {
                slot.queues[offset.input].iter().for_each(|queue| {
                    self.queues[*queue].committed = Some((offset.offset, offset.metadata.clone()))
                });
            }
            slot.store.apply(slot.task.take_writes());
        }

        self.since_commit = 0;
        for (topic, record) in std::mem::take(&mut self.uncommitted) {
            self.append(&topic, record);
        }

        // Resume any deferred work that the commit interrupted.
        changed.into_iter().try_for_each(|at| self.run(at))?;

        if self.uncommitted.is_empty() {
            Ok(())
        } else {
            self.commit_once()
        }
    }
}
