//! A task runs one partition of a sub-topology: records and time in, records and store writes out.
//!
//! A task's only I/O is reading its committed `ByteStore`. Its owner drives it as follows:
//!
//! 1. `load_store_times`, and `restore` each changelog record, with `take_writes` now and then. A
//!    standby stays here.
//! 2. `resume` each input from its committed offset's metadata.
//! 3. `push` records, `set_lag`, call `process`, and send `outputs`; again and again.
//! 4. To commit, call `flush` and send `outputs` until it returns true; commit `offsets`; then
//!    apply `take_writes` to the `ByteStore`, before the next `process`.
//!
//! An owner that runs tasks at different speeds also calls the methods in `held_time`.
//!
//! After an error or an aborted transaction, drop the task and make a new one.

mod held_time;

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use ottla_client_core::producer::partition_for_key;
use ottla_wire::protocol::batch::Record;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::barriers::held_time_entry;
use crate::byte_store::{ByteStore, StoreWrites};
use crate::context::{Cx, DeferredWork, Flow, Panic, PendingAsyncCall};
use crate::description::{Changelog, Register, StoreDescription, StoreKind};
use crate::error::{BoxError, Stage, StreamsError};
use crate::extent::Pair;
use crate::layout::{changelog_key, split_timestamp};
use crate::plan::Plan;
use crate::queue::{Queue, QueuedRecord, SourceBytes};
use crate::record::{Headers, Output, Outputs, RecordContext, apply_framing, headers};
use crate::settings::{Counters, Settings};
use crate::{background, offset_metadata, stores};

/// `process` returns when the outputs have this size, so that the owner can send them.
const OUTPUT_BYTES: usize = 1 << 20;
/// The interval at which wall-clock time advances an idle task's stream time.
const IDLE_STEP_MS: i64 = 100;
/// How many keys of a joined topic are checked against murmur2.
const PARTITIONING_SAMPLE_KEYS: u32 = 100;

struct Input {
    topic: Arc<str>,
    /// The input's index in the sub-topology. Topics matching one pattern share an index.
    source: usize,
    queue: Queue,
    /// The timestamp of the first queued record, computed lazily.
    head_time: Option<i64>,
    /// The offset following the last pushed record.
    position: Option<i64>,
    time: i64,
    lag: Option<i64>,
    empty_since: Option<i64>,
    partitions: usize,
    to_sample: u32,
}

impl Input {
    fn new(source: usize, topic: &str) -> Input {
        Input {
            topic: topic.into(),
            source,
            queue: Queue::default(),
            head_time: None,
            position: None,
            time: -1,
            lag: None,
            empty_since: None,
            partitions: 0,
            to_sample: 0,
        }
    }

    /// Returns the offset of the next record to process.
    fn next_offset(&self) -> Option<i64> {
        let first = self.queue.first();
        first.map(|(record, _)| record.offset).or(self.position)
    }

    /// Frees an empty queue's buffers, unless more records are expected.
    fn trim(&mut self) {
        if self.lag.is_none_or(|lag| lag == 0) {
            self.queue.trim();
        }
    }
}

struct RunningCall {
    record: RecordContext,
    source: SourceBytes,
    handle: JoinHandle<DeferredWork>,
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        self.handle.abort();
    }
}

/// The in-flight calls of one `map_async` operator, in record order.
#[derive(Default)]
struct AsyncCalls {
    limit: usize,
    running: VecDeque<RunningCall>,
    waiting: VecDeque<PendingAsyncCall>,
}

/// The offset and metadata to commit for one input.
pub(crate) struct Offset {
    pub input: usize,
    pub offset: i64,
    pub metadata: String,
}

pub(crate) struct Task {
    plan: Arc<Plan>,
    subtopology: usize,
    cx: Cx,
    inputs: Vec<Input>,
    calls: Vec<AsyncCalls>,
    runtime: Option<Handle>,
    waker: Waker,
    started: bool,
    changed: bool,
    /// When the task last had a record or lag.
    busy_at: i64,
    /// The idle time already applied to each buffering operator.
    idle_given: Vec<i64>,
    /// The buffering operators whose clocks a barrier allows to rise, and the times, in order.
    due_times: VecDeque<(usize, i64)>,
}

impl Task {
    /// `global` holds all global tables, if the topology has any.
    pub(crate) fn new(
        plan: Arc<Plan>,
        subtopology: usize,
        partition: i32,
        settings: Arc<Settings>,
        store: Arc<dyn ByteStore>,
        global: Option<Arc<dyn ByteStore>>,
    ) -> Task {
        let inputs = plan.description.subtopologies[subtopology]
            .inputs
            .iter()
            .enumerate();
        Task {
            inputs: inputs
                .map(|(source, topic)| Input::new(source, &topic.name))
                .collect(),
            cx: Cx::new(
                plan.description.clone(),
                settings,
                (subtopology, partition),
                store,
                global,
            ),
            idle_given: vec![0; plan.entries[subtopology].waiting.len()],
            plan,
            subtopology,
            calls: Vec::new(),
            runtime: None,
            waker: Waker::noop().clone(),
            started: false,
            changed: false,
            busy_at: 0,
            due_times: VecDeque::new(),
        }
    }

    /// Sets the runtime (default: the library's own thread) and the waker for `map_async`.
    pub(crate) fn set_async(&mut self, runtime: Option<Handle>, waker: Waker) {
        self.runtime = runtime;
        self.waker = waker;
    }

    /// Returns the index of the input for a topic that matches the pattern `source`. A new input
    /// has no lag, because the topic may lack this task's partition.
    pub(crate) fn input_for(&mut self, source: usize, topic: &str) -> usize {
        self.inputs
            .iter()
            .position(|input| *input.topic == *topic)
            .unwrap_or_else(|| {
                self.inputs.push(Input {
                    lag: Some(0),
                    ..Input::new(source, topic)
                });
                self.inputs.len() - 1
            })
    }

    pub(crate) fn sources(&self) -> impl Iterator<Item = (usize, &str)> {
        self.inputs
            .iter()
            .map(|input| (input.source, &*input.topic))
    }

    /// Sets an input's partition count, which enables the warning about misplaced keys.
    pub(crate) fn set_partitions(&mut self, input: usize, partitions: usize) {
        let subtopology = &self.plan.description.subtopologies[self.subtopology];
        // Whether the input is co-partitioned with a repartition topic.
        let meets_murmur2 = |group: &Vec<usize>| {
            group.contains(&input)
                && group
                    .iter()
                    .any(|other| subtopology.inputs[*other].internal)
        };
        let topic = &subtopology.inputs[self.inputs[input].source];
        if partitions > 1
            && !topic.internal
            && topic.partitioner.is_none()
            && subtopology.copartitioned.iter().any(meets_murmur2)
        {
            self.inputs[input].partitions = partitions;
            self.inputs[input].to_sample = PARTITIONING_SAMPLE_KEYS;
        }
    }

    /// Applies one record of a store's changelog. `store` is an index into `Description::stores`.
    pub(crate) fn restore(
        &mut self,
        store: usize,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        timestamp: i64,
    ) -> Result<(), StreamsError> {
        let Some(key) = key else { return Ok(()) };
        let result = match &self.plan.stores[store].read_source {
            None => stores::restore(&mut self.cx, store, key, value, timestamp),
            Some(read) => {
                match std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| read(key, value)))
                    .unwrap_or(Ok(None))
                {
                    Ok(Some((key, value))) if timestamp >= 0 => {
                        stores::restore(&mut self.cx, store, &key, value.as_deref(), timestamp)
                    }
                    // The record precedes the committed offset, so the error handler already
                    // skipped it, unless its error is one that bypasses the handlers.
                    Err(error) => error
                        .downcast_ref::<crate::error::Unavailable>()
                        .map_or(Ok(()), |unavailable| Err(unavailable.to_streams_error())),
                    Ok(_) => Ok(()),
                }
            }
        };
        self.cx.state.keep();
        result
    }

    /// A bulk variant of `restore` for key-value and window stores. Passes each entry to `write`,
    /// without reading the store or deleting expired rows.
    pub(crate) fn restore_into(
        &mut self,
        store: usize,
        key: &[u8],
        stored: Option<&[u8]>,
        mut write: impl FnMut(&[u8], Option<&[u8]>),
    ) -> Result<(), StreamsError> {
        if !self.plan.description.stores[store].kind.expires() {
            write(key, stored);
        } else if let Some(key) = stores::restored_key(&mut self.cx, store, key)? {
            write(&key.row(), stored);
            write(&key.index(), stored.map(|_| &[][..]));
            self.cx.state.keep();
        }
        Ok(())
    }

    /// Loads the stores' stream times from offset metadata, so that restoration can skip expired
    /// rows. Versioned stores are excluded, because they need their old rows.
    pub(crate) fn load_store_times(&mut self, metadata: &str) {
        let description = &self.plan.description;
        for (name, time) in offset_metadata::decode(metadata)
            .into_iter()
            .flat_map(|(_, numbers)| numbers)
        {
            for store in &description.stores {
                let newest = store.kind.expires().then_some(store.time);
                for register in newest.into_iter().chain([store.expiry_time]) {
                    if description.registers[register.0].name.as_ref() == Some(&name) {
                        self.cx.state.raise(register, time);
                    }
                }
            }
        }
        self.cx.state.keep();
    }

    /// Warns and returns true if the changelog's retention, `kept_ms`, is too short for the store.
    pub(crate) fn check_retention(&mut self, store: usize, kept_ms: i64, now_ms: i64) -> bool {
        let plan = self.plan.clone();
        let StoreDescription {
            name,
            kind,
            changelog,
            retention_ms,
            time,
            ..
        } = &plan.description.stores[store];
        let (Changelog::Own(topic) | Changelog::Source(topic)) = changelog else {
            return false;
        };

        let newest = self.cx.state.register(*time);
        let suggested_fix = if !kind.expires() {
            "Set its cleanup.policy to compact"
        } else if newest >= 0
            && (self.cx.stream_time.max(newest) - retention_ms).max(0) < now_ms - kept_ms
        {
            "The store's windows outlive that retention: raise \
             windowstore.changelog.additional.retention.ms"
        } else {
            return false;
        };

        self.cx.warn_once(&format!("{topic} retention"), |_| {
            format!(
                "a restore of {name} may lose rows, because {topic} deletes records {kept_ms} ms \
                 after their timestamps. {suggested_fix}"
            )
        });
        true
    }

    /// Sets an input's committed offset, and stream times from its metadata. Call after `restore`.
    pub(crate) fn resume(&mut self, input: usize, offset: i64, metadata: &str) {
        self.inputs[input].position = Some(offset);
        let Some((time, numbers)) = offset_metadata::decode(metadata) else {
            return;
        };
        self.inputs[input].time = time;
        self.cx.knows_times = true;
        self.cx.stream_time = self.cx.stream_time.max(time);
        for (name, number) in numbers {
            if let Some(at) = self
                .plan
                .description
                .registers
                .iter()
                .position(|register| register.name.as_ref() == Some(&name))
            {
                self.cx.state.raise(Register(at), number);
            }
        }
        self.cx.state.keep();
    }

    pub(crate) fn push(&mut self, input: usize, record: Record) {
        let Record {
            offset,
            timestamp,
            key,
            value,
            headers: list,
        } = record;
        self.push_copy(
            input,
            offset,
            timestamp,
            (key.as_deref(), value.as_deref()),
            headers(list),
        );
    }

    /// Like `push`, for borrowed bytes.
    #[inline(always)]
    pub(crate) fn push_copy(
        &mut self,
        input: usize,
        offset: i64,
        timestamp: i64,
        (key, value): Pair<'_>,
        headers: Headers,
    ) {
        let input = &mut self.inputs[input];
        input.position = Some(offset + 1);
        input.empty_since = None;
        match headers {
            None => input.queue.push(offset, timestamp, (key, value), None),
            Some(list) => {
                let framing = &self.plan.entries[self.subtopology].sources[input.source].framing;
                let ([key, value], headers) = apply_framing(framing, [key, value], list);
                input.queue.push(
                    offset,
                    timestamp,
                    (key.as_deref(), value.as_deref()),
                    headers,
                );
            }
        }
    }

    /// Like `push`, for a task that processes all partitions, one record at a time.
    pub(crate) fn push_from(&mut self, partition: i32, input: usize, record: Record) {
        self.cx.partition = partition;
        self.push(input, record);
    }

    /// Sets an input's fetch position, which is past markers and aborted records.
    pub(crate) fn advance(&mut self, input: usize, position: i64) {
        let input = &mut self.inputs[input];
        self.changed |= input.position.is_some_and(|known| known < position);
        input.position = input.position.max(Some(position));
    }

    /// Sets an input's lag after the pushed records. `None` is unknown.
    pub(crate) fn set_lag(&mut self, input: usize, lag: Option<i64>) {
        self.inputs[input].lag = lag;
        self.inputs[input].trim();
    }

    pub(crate) fn lag(&self, input: usize) -> Option<i64> {
        self.inputs[input].lag
    }

    /// Whether any input has queued records, or may have unfetched ones.
    pub(crate) fn is_behind(&self) -> bool {
        self.inputs
            .iter()
            .any(|input| !input.queue.is_empty() || input.lag != Some(0))
    }

    pub(crate) fn queued(&self, input: usize) -> usize {
        self.inputs[input].queue.len()
    }

    /// The size of the keys and values in an input's back buffer.
    pub(crate) fn queued_bytes(&self, input: usize) -> usize {
        self.inputs[input].queue.back_bytes()
    }

    pub(crate) fn has_records(&self) -> bool {
        self.inputs.iter().any(|input| !input.queue.is_empty())
    }

    /// Fires due timers and runs up to `limit` steps, usually one record each. Returns the step
    /// count. If 0, the task is idle until the next `push`, `set_lag`, wake-up or `deadline`.
    pub(crate) fn process(&mut self, now_ms: i64, limit: usize) -> Result<usize, StreamsError> {
        let plan = self.plan.clone();
        self.cx.now_ms = now_ms;

        if !std::mem::replace(&mut self.started, true) {
            self.busy_at = now_ms;
            for waiting in &plan.entries[self.subtopology].waiting {
                self.step_without_record(self.cx.stream_time, |cx| (waiting.advance)(cx, 0))?;
            }
            self.cx.knows_times = true;
            // The previous owner may have committed a held time that is out of date.
            self.changed |= self.cx.holds_time();
        }
        self.pass_barriers();

        // Suppression defers its changelog writes even when caching is off, so keep a limit.
        let cache_bytes = if self.cx.settings.cache_bytes == 0 {
            OUTPUT_BYTES
        } else {
            self.cx.settings.cache_bytes
        };
        let has_stream_time_timers = plan.entries[self.subtopology]
            .timers
            .iter()
            .any(|timer| !timer.by_clock);
        let mut steps = 0;

        while steps < limit && (steps == 0 || self.cx.outputs.size_bytes() < OUTPUT_BYTES) {
            let may_have_work = !self.cx.deferred.is_empty() || !self.calls.is_empty();
            let has_continued = may_have_work && self.continue_work()?;
            if !has_continued {
                if self.due_times.is_empty() {
                    let is_at_call_limit = self
                        .calls
                        .iter()
                        .any(|calls| calls.running.len() >= calls.limit.max(1));
                    let Some(input) = (!is_at_call_limit).then(|| self.choose(&plan)).flatten()
                    else {
                        break;
                    };
                    self.take_record(&plan, input)?;
                } else if self.is_unfinished() {
                    // Records from before the barrier are still in `map_async`.
                    break;
                } else {
                    self.raise_next_clock(&plan)?;
                }

                if has_stream_time_timers {
                    self.fire_timers(&plan, false)?;
                }
            }

            steps += 1;
            if self.cx.state.held_bytes > cache_bytes {
                self.flush_cache()?;
            }
        }

        self.fire_timers(&plan, true)?;
        self.advance_idle_time(&plan, steps > 0)?;

        // Deferred work counts as a step, because 0 would report the task as idle.
        let has_only_deferred_work = steps == 0 && limit > 0 && !self.cx.deferred.is_empty();
        Ok(steps + usize::from(has_only_deferred_work))
    }

    /// The next time at which `process` has timer work.
    pub(crate) fn deadline(&self) -> Option<i64> {
        let entries = &self.plan.entries[self.subtopology];
        let timers = entries
            .timers
            .iter()
            .filter(|timer| timer.by_clock)
            .map(|timer| self.cx.state.register(timer.next));
        let idle = entries.waiting.iter().zip(&self.idle_given);
        let idle = idle.filter_map(|(waiting, given)| {
            Some(
                self.busy_at
                    .saturating_add(waiting.idle_ms?.max(given + IDLE_STEP_MS)),
            )
        });
        let has_records = self.has_records();
        let max_wait = self.inputs.iter().filter_map(|input| {
            Some(
                input
                    .empty_since?
                    .saturating_add(self.cx.settings.max_task_idle_ms),
            )
        });

        timers
            .chain(idle)
            .chain(max_wait.filter(|end| has_records && *end > self.cx.now_ms))
            .min()
    }

    /// Completes in-flight records and flushes the cache. If it returns false, send the outputs and
    /// call it again (after a wake-up, if `is_waiting`).
    pub(crate) fn flush(&mut self, now_ms: i64) -> Result<bool, StreamsError> {
        self.cx.now_ms = now_ms;
        loop {
            while self.is_unfinished() {
                if !self.continue_work()? || self.cx.outputs.size_bytes() >= OUTPUT_BYTES {
                    return Ok(false);
                }
            }
            self.flush_cache()?;
            if !self.is_unfinished() {
                return Ok(true);
            }
        }
    }

    /// Whether the only remaining work is in-flight `map_async` calls.
    pub(crate) fn is_waiting(&self) -> bool {
        let mut firsts = self
            .calls
            .iter()
            .filter_map(|calls| calls.running.front())
            .peekable();
        self.cx.deferred.is_empty()
            && firsts.peek().is_some()
            && firsts.all(|call| !call.handle.is_finished())
    }

    /// Returns the output buffer, which the owner must send and clear.
    pub(crate) fn outputs(&mut self) -> &mut Outputs {
        &mut self.cx.outputs
    }

    /// Calls the production handler for a rejected output, and writes its dead-letter record. Never
    /// call it for changelog or dead-letter records, which must not be skipped.
    pub(crate) fn refused(
        &mut self,
        topic: &str,
        output: &Output<'_>,
        error: BoxError,
    ) -> Result<(), StreamsError> {
        let record = RecordContext::for_timer(self.cx.partition, output.timestamp);
        let offset = output.origin.offset;
        let topic = if offset < 0 {
            topic.into()
        } else {
            Arc::clone(output.origin.topic)
        };
        self.cx.record = RecordContext {
            topic,
            offset,
            headers: headers(output.headers.to_vec()),
            ..record
        };
        self.cx.source = SourceBytes::copy_of((output.key, output.value));
        self.cx.handle(Stage::Production, None, &error)
    }

    /// Whether the task has made progress since the last `take_writes`.
    pub(crate) fn needs_commit(&self) -> bool {
        self.changed
    }

    /// The offsets to commit after `flush`, for each input whose position is known.
    pub(crate) fn offsets(&self) -> Vec<Offset> {
        let registers = self
            .plan
            .description
            .registers
            .iter()
            .enumerate()
            .filter_map(|(at, register)| {
                let number = self.cx.state.register(Register(at));
                (number != register.initial).then_some((register.name.as_deref()?, number))
            });

        let numbers: Vec<_> = registers.collect();
        let held_time = self.held_time();
        let offset = |(at, input): (usize, &Input)| {
            let offset = input.next_offset()?;

            // Missing stream times are recovered from the stores only once the task has started.
            let mut metadata = if self.cx.knows_times {
                offset_metadata::encode(input.time, &numbers)
            } else {
                String::new()
            };
            if let Some(time) = held_time {
                metadata = offset_metadata::add_entry(&metadata, &held_time_entry(offset), time);
            }

            Some(Offset {
                input: at,
                offset,
                metadata,
            })
        };

        self.inputs.iter().enumerate().filter_map(offset).collect()
    }

    /// Empties the write buffer, after a commit or during a restore.
    pub(crate) fn take_writes(&mut self) -> Vec<StoreWrites> {
        self.changed = false;
        if self.cx.outputs.len() == 0 && !self.is_behind() {
            // The writer may have left a large buffer here, which an idle task must not keep.
            self.cx.outputs = Outputs::default();
        }
        self.cx.state.take_writes()
    }

    /// Estimates the write buffer's size, so that the owner can commit early if it grows large.
    pub(crate) fn written_bytes(&self) -> usize {
        self.cx.state.written_bytes
    }

    pub(crate) fn stream_time(&self) -> Option<i64> {
        Some(self.cx.stream_time).filter(|time| *time >= 0)
    }

    pub(crate) fn take_counters(&mut self) -> Counters {
        std::mem::take(&mut self.cx.counters)
    }

    /// Logs a warning, and keeps it for [`Task::warnings`].
    pub(crate) fn warn(&mut self, text: String) {
        self.cx.warn_once(&text, |_| text.clone());
    }

    pub(crate) fn warnings(&self) -> impl Iterator<Item = &str> {
        self.cx.warnings.iter().map(|(_, text)| text.as_str())
    }

    fn is_unfinished(&self) -> bool {
        self.cx
            .deferred
            .iter()
            .any(|deferred| deferred.blocks_commit)
            || self.calls.iter().any(|calls| !calls.running.is_empty())
    }

    /// Picks the input with the oldest head record. `None` while waiting for an empty input.
    fn choose(&mut self, plan: &Plan) -> Option<usize> {
        if let [only] = &self.inputs[..] {
            return (!only.queue.is_empty()).then_some(0);
        }

        let max_wait = self.cx.settings.max_task_idle_ms;
        let now_ms = self.cx.now_ms;

        let mut oldest = None;
        let mut waits = false;
        for (at, input) in self.inputs.iter_mut().enumerate() {
            if let Some((record, (key, value))) = input.queue.first() {
                let time = *input.head_time.get_or_insert_with(|| {
                    let Some(read) = &plan.entries[self.subtopology].sources[input.source].time
                    else {
                        return record.timestamp;
                    };

                    let QueuedRecord {
                        offset, timestamp, ..
                    } = *record;
                    let topic = Arc::clone(&input.topic);
                    let headers = input.queue.first_headers();
                    let context = RecordContext {
                        topic,
                        partition: self.cx.partition,
                        offset,
                        timestamp,
                        headers,
                    };

                    let read = std::panic::AssertUnwindSafe(|| read(&context, key, value));

                    // If timestamp extraction fails, sort the record first; processing reports the
                    // error.
                    std::panic::catch_unwind(read)
                        .ok()
                        .and_then(Result::ok)
                        .unwrap_or(-1)
                });

                oldest =
                    Some(oldest.map_or((time, at), |oldest: (i64, usize)| oldest.min((time, at))));
            } else if max_wait >= 0 && input.lag.is_none_or(|lag| lag > 0) {
                // The input may have records that are not fetched yet.
                input.empty_since = None;
                waits = true;
            }
        }

        let (_, chosen) = oldest.filter(|_| !waits)?;
        for input in self
            .inputs
            .iter_mut()
            .filter(|input| max_wait > 0 && input.queue.is_empty())
        {
            let empty_since = *input.empty_since.get_or_insert(now_ms);
            waits |= now_ms < empty_since.saturating_add(max_wait);
        }

        (!waits).then_some(chosen)
    }

    /// Pops the next record of input `at`, and passes it to each operator that reads that source.
    fn take_record(&mut self, plan: &Plan, at: usize) -> Result<(), StreamsError> {
        let input = &mut self.inputs[at];
        let Some((
            QueuedRecord {
                offset,
                timestamp,
                extent,
                ..
            },
            headers,
        )) = input.queue.pop()
        else {
            return Ok(());
        };

        input.head_time = None;
        let record = &mut self.cx.record;
        if !Arc::ptr_eq(&record.topic, &input.topic) {
            record.topic = Arc::clone(&input.topic);
        }

        record.partition = self.cx.partition;
        record.offset = offset;
        record.timestamp = timestamp;
        record.headers = headers;

        if input.to_sample > 0
            && let (Some(key), _) = extent.of(input.queue.front())
        {
            input.to_sample -= 1;
            check_key_partition(&mut self.cx, key, input.partitions);
        }

        self.cx.source.set(input.queue.front(), extent);
        self.cx.counters.processed += 1;
        self.cx.arrived = -1;
        self.changed = true;

        for read in &plan.entries[self.subtopology].sources[input.source].readers {
            let (key, value) = extent.of(self.inputs[at].queue.front());
            self.cx.record.timestamp = timestamp;
            self.cx.attempt(None, |cx| read(cx, key, value))?;
            self.finish_step()?;
        }

        let input = &mut self.inputs[at];
        input.time = input.time.max(self.cx.arrived);
        self.cx.source.unset();

        if input.queue.is_front_used_up() {
            // Drop this reference, so that the queue can reuse its buffer.
            self.cx.source = SourceBytes::default();
            input.trim();
        }

        Ok(())
    }

    fn step(&mut self, work: impl FnOnce(&mut Cx) -> Flow) -> Result<(), StreamsError> {
        self.cx.attempt(None, work)?;
        self.finish_step()
    }

    /// Flushes the `turn`-th end-of-input operator. The previous one must be fully processed.
    pub(crate) fn end_input(&mut self, turn: usize) -> Result<(), StreamsError> {
        if let Some(barriers) = &mut self.cx.barriers {
            barriers.idle_limit = i64::MAX;
        }

        let plan = self.plan.clone();
        let mut hooks = plan.entries[self.subtopology]
            .endings
            .iter()
            .filter(|(own, _)| *own == turn);
        hooks.try_for_each(|(_, hook)| {
            self.step_without_record(self.cx.stream_time, |cx| hook(cx, i64::MAX))
        })
    }

    fn step_without_record(
        &mut self,
        timestamp: i64,
        work: impl FnOnce(&mut Cx) -> Flow,
    ) -> Result<(), StreamsError> {
        self.cx.record = RecordContext::for_timer(self.cx.partition, timestamp);
        self.cx.source = SourceBytes::default();
        self.step(work)
    }

    #[inline(always)]
    fn finish_step(&mut self) -> Result<(), StreamsError> {
        self.changed |= self.cx.state.keep() || self.cx.outputs.len() > 0;
        if self.cx.calls.is_empty() && self.calls.is_empty() {
            Ok(())
        } else {
            self.start_calls()
        }
    }

    /// Starts the step's `map_async` calls, now that it can no longer be rolled back.
    #[inline(never)]
    fn start_calls(&mut self) -> Result<(), StreamsError> {
        for call in self.cx.calls.drain(..) {
            if self.calls.len() <= call.queue {
                self.calls.resize_with(call.queue + 1, AsyncCalls::default);
            }
            let calls = &mut self.calls[call.queue];
            calls.limit = call.limit;
            calls.waiting.push_back(call);
        }

        for calls in &mut self.calls {
            while calls.running.len() < calls.limit
                && let Some(PendingAsyncCall {
                    record,
                    source,
                    future,
                    ..
                }) = calls.waiting.pop_front()
            {
                let runtime = self
                    .runtime
                    .as_ref()
                    .map_or_else(|| background::handle(), Ok)?;
                calls.running.push_back(RunningCall {
                    record,
                    source,
                    handle: runtime.spawn(future),
                });
            }
        }

        Ok(())
    }

    /// Runs one deferred step, or forwards one async result. Returns false if there is none.
    fn continue_work(&mut self) -> Result<bool, StreamsError> {
        if let Some(deferred) = self.cx.deferred.pop_front() {
            self.cx.record = deferred.record;
            self.cx.source = SourceBytes::default();
            // The held time, which is committed, depends on whether deferred work is left.
            self.changed |= self.cx.holds_time();
            return self.step(deferred.work).map(|()| true);
        }

        for calls in &mut self.calls {
            let Some(first) = calls.running.front_mut() else {
                continue;
            };
            let mut polled = tokio::task::unconstrained(&mut first.handle);
            let Poll::Ready(result) =
                Pin::new(&mut polled).poll(&mut Context::from_waker(&self.waker))
            else {
                continue;
            };

            self.cx.record = first.record.clone();
            self.cx.source = first.source.clone();
            calls.running.pop_front();

            let work: DeferredWork = match result.map_err(|error| error.try_into_panic()) {
                Ok(work) => work,
                Err(Ok(payload)) => Box::new(|_| Err(Panic::from_payload(payload).into())),
                Err(Err(_)) => {
                    return Err(StreamsError::Unavailable(
                        "the runtime of map_async has shut down".into(),
                    ));
                }
            };
            return self.step(work).map(|()| true);
        }

        Ok(false)
    }

    /// Fires the due wall-clock timers if `by_clock`, and otherwise the due stream-time timers.
    fn fire_timers(&mut self, plan: &Plan, by_clock: bool) -> Result<(), StreamsError> {
        let timers = plan.entries[self.subtopology]
            .timers
            .iter()
            .filter(|timer| timer.by_clock == by_clock);
        let mut due = Vec::new();
        for timer in timers {
            let now = if by_clock {
                self.cx.now_ms
            } else if self.cx.holds_time() {
                self.cx.observe(timer.clock, self.cx.stream_time)
            } else {
                self.cx.stream_time
            };
            let next = self.cx.state.register(timer.next);
            if next <= now {
                due.push((next, now, timer));
            }
        }
        due.sort_by_key(|(next, ..)| *next);

        for (next, now, timer) in due {
            if next < 0 {
                // The timer is not scheduled yet.
                self.cx
                    .state
                    .set(timer.next, now.saturating_add(timer.interval_ms));
                self.finish_step()?;
            } else {
                // Missed intervals are skipped.
                self.cx.state.set(
                    timer.next,
                    (now - (now - next) % timer.interval_ms).saturating_add(timer.interval_ms),
                );
                self.step_without_record(now, |cx| (timer.fire)(cx, now))?;
            }
        }

        Ok(())
    }

    /// Passes the time without input to the buffering operators whose idle timeout has elapsed.
    /// `idle_given` is how much of it each has already received.
    fn advance_idle_time(&mut self, plan: &Plan, worked: bool) -> Result<(), StreamsError> {
        let has_input = |input: &Input| !input.queue.is_empty() || input.lag != Some(0);
        if worked || self.is_unfinished() || self.inputs.iter().any(has_input) {
            self.busy_at = self.cx.now_ms;
            self.idle_given.fill(0);
            return Ok(());
        }

        let idle_ms = self.cx.now_ms - self.busy_at;
        for (at, waiting) in plan.entries[self.subtopology].waiting.iter().enumerate() {
            let given = self.idle_given[at];
            if waiting
                .idle_ms
                .is_some_and(|least| idle_ms >= least && idle_ms > given)
            {
                self.idle_given[at] = idle_ms;
                self.step_without_record(self.cx.stream_time, |cx| {
                    (waiting.advance)(cx, idle_ms - given)
                })?;
            }
        }

        Ok(())
    }

    /// Logs and forwards the cached changes, which may in turn fill downstream caches.
    fn flush_cache(&mut self) -> Result<(), StreamsError> {
        while self.cx.state.has_cached_changes() {
            self.flush_stores_below(usize::MAX)?;
        }

        self.cx.state.held_bytes = 0;
        Ok(())
    }

    /// Flushes the caches of the stores below an index once. Returns whether they had changes.
    fn flush_stores_below(&mut self, end: usize) -> Result<bool, StreamsError> {
        let plan = self.plan.clone();
        let stores = &plan.description.subtopologies[self.subtopology].stores;
        let mut had_changes = false;
        for &store in stores.iter().filter(|store| **store < end) {
            let kind = plan.description.stores[store].kind;
            for (key, held) in self.cx.state.release(store) {
                had_changes = true;
                let old = held.old.as_deref();
                let new = held.new.as_deref();
                if old.is_none() && new.is_none() && kind != StoreKind::Suppression {
                    continue;
                }

                self.cx.record = held.record;
                self.cx.log(store, &key, new)?;

                if let Some(forward) = &plan.stores[store].forward {
                    let value = new
                        .map(split_timestamp)
                        .transpose()?
                        .map(|(_, value)| value);
                    self.cx
                        .attempt(Some((&changelog_key(kind, &key)?, value)), |cx| {
                            forward(cx, &key, old, new)
                        })?;
                }
                self.finish_step()?;
            }
        }

        Ok(had_changes)
    }
}

/// Counts a key that murmur2 would not put into the task's partition, and warns once per topic.
fn check_key_partition(cx: &mut Cx, key: &[u8], partitions: usize) {
    // Windowed keys are partitioned without their 8- or 16-byte window suffix.
    let fits = |ignored: usize| {
        key.len() >= ignored
            && partition_for_key(&key[..key.len() - ignored], partitions) == cx.partition
    };

    if ![0, 8, 16].into_iter().any(fits) {
        cx.counters.misplaced += 1;
        let RecordContext {
            topic,
            partition,
            offset,
            ..
        } = cx.record.clone();

        cx.warn_once(&format!("{topic} placement"), |_| {
            format!(
                "the key at offset {offset} of {topic}-{partition} belongs in partition {} by \
                 murmur2, so a join misses it. If librdkafka writes the topic, set \
                 partitioner=murmur2_random there and write the records again",
                partition_for_key(key, partitions)
            )
        });
    }
}
