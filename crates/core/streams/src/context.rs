//! The per-task context that operators use while processing a record.
//!
//! Operator closures are shared by all tasks, so all per-task state lives in the context.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use ottla_wire::common::escape;
use ottla_wire::protocol::batch::RecordHeader;

use crate::barriers::Barriers;
use crate::buffer::{KeyRange, State};
use crate::byte_store::{Blob, ByteStore};
use crate::description::{Changelog, Description, StoreKind, StreamClock};
use crate::error::{BoxError, Stage, StreamsError, Unavailable};
use crate::layout::{changelog_key, split_timestamp};
use crate::queue::SourceBytes;
use crate::record::{Destination, Outputs, Placement, RecordContext, headers};
use crate::settings::{Counters, Failure, Response, Settings};

pub(crate) type Flow<T = ()> = Result<T, BoxError>;
pub(crate) type DeferredWork = Box<dyn FnOnce(&mut Cx) -> Flow + Send>;

/// The maximum stored rows emitted per step. The rest is deferred, to bound memory.
pub(crate) const MAX_ROWS_PER_STEP: usize = 1024;

/// Deferred emission of stored rows, which the task finishes before its next record.
pub(crate) struct Deferred {
    pub record: RecordContext,
    /// False if the remaining work can be recovered from the stores after a restart.
    pub blocks_commit: bool,
    pub work: DeferredWork,
}

/// A future of `map_async` that has not been started.
pub(crate) struct PendingAsyncCall {
    pub queue: usize,
    pub limit: usize,
    pub record: RecordContext,
    pub source: SourceBytes,
    pub future: Pin<Box<dyn Future<Output = DeferredWork> + Send>>,
}

/// Wraps a source's error, so that it is routed to the deserialization handler.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct DeserializeError(pub BoxError);

#[cold]
fn negative_timestamp_error(timestamp: i64) -> BoxError {
    DeserializeError(format!("record timestamp {timestamp} is negative").into()).into()
}

#[derive(Debug, thiserror::Error)]
#[error("panicked: {0}")]
pub(crate) struct Panic(String);

impl Panic {
    pub(crate) fn from_payload(payload: Box<dyn std::any::Any + Send>) -> Panic {
        let text = payload
            .downcast_ref::<&str>()
            .copied()
            .or_else(|| payload.downcast_ref::<String>().map(String::as_str));
        Panic(text.unwrap_or("without a message").to_owned())
    }
}

/// Converts a panic to an error. Infallible closures can signal one by unwinding with a `BoxError`.
pub(crate) fn error_of_panic(payload: Box<dyn std::any::Any + Send>) -> BoxError {
    payload.downcast::<BoxError>().map_or_else(
        |payload| Panic::from_payload(payload).into(),
        |error| *error,
    )
}

pub(crate) struct Cx {
    pub description: Arc<Description>,
    pub settings: Arc<Settings>,
    pub subtopology: usize,
    pub partition: i32,
    pub record: RecordContext,
    pub source: SourceBytes,
    pub state: State,
    pub global: Option<Arc<dyn ByteStore>>,
    pub outputs: Outputs,
    pub deferred: VecDeque<Deferred>,
    pub calls: Vec<PendingAsyncCall>,
    pub counters: Counters,
    pub now_ms: i64,
    /// The largest timestamp that the task has read.
    pub stream_time: i64,
    /// Present if the task holds back its operators' stream times.
    pub barriers: Option<Box<Barriers>>,
    /// Whether the committed offsets carry the operators' stream times in their metadata.
    pub knows_times: bool,
    /// The timestamp that the source gave the current record.
    pub arrived: i64,
    /// The topic and offset of the record that last advanced `stream_time`.
    pub advanced_by: (Arc<str>, i64),
    /// The (subject, message) of each warning logged so far.
    pub warnings: Vec<(String, String)>,
    /// Buffers for a sink's key and value.
    pub scratch: (Vec<u8>, Vec<u8>),
    /// A fatal error, which handlers and user closures cannot suppress.
    fatal: Option<StreamsError>,
}

impl Cx {
    pub(crate) fn new(
        description: Arc<Description>,
        settings: Arc<Settings>,
        (subtopology, partition): (usize, i32),
        store: Arc<dyn ByteStore>,
        global: Option<Arc<dyn ByteStore>>,
    ) -> Cx {
        Cx {
            state: State::new(&description, store),
            description,
            settings,
            subtopology,
            partition,
            record: RecordContext::for_timer(partition, -1),
            source: SourceBytes::default(),
            global,
            outputs: Outputs::default(),
            deferred: VecDeque::new(),
            calls: Vec::new(),
            counters: Counters::default(),
            now_ms: 0,
            stream_time: -1,
            barriers: None,
            knows_times: false,
            arrived: -1,
            advanced_by: ("".into(), -1),
            warnings: Vec::new(),
            scratch: Default::default(),
            fatal: None,
        }
    }

    /// Sets the source record's extracted timestamp.
    #[inline]
    pub(crate) fn arrive(&mut self, timestamp: i64) -> Flow {
        if timestamp < 0 {
            return Err(negative_timestamp_error(timestamp));
        }
        self.record.timestamp = timestamp;
        self.arrived = timestamp;
        if timestamp > self.stream_time {
            self.stream_time = timestamp;
            if !Arc::ptr_eq(&self.advanced_by.0, &self.record.topic) {
                self.advanced_by.0 = self.record.topic.clone();
            }
            self.advanced_by.1 = self.record.offset;
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn holds_time(&self) -> bool {
        self.barriers.is_some()
    }

    /// Notes that a timestamp has reached an operator, and returns the operator's stream time.
    #[inline]
    pub(crate) fn observe(&mut self, clock: StreamClock, timestamp: i64) -> i64 {
        if self.holds_time() {
            self.state.raise(clock.seen, timestamp);
            self.state.register(clock.time)
        } else {
            self.state.raise(clock.time, timestamp)
        }
    }

    /// Advances an idle operator's stream time, but not past `latest` or a lagging upstream task.
    pub(crate) fn advance_idle(&mut self, clock: StreamClock, by_ms: i64, latest: i64) {
        let limit = self
            .barriers
            .as_ref()
            .map_or(latest, |barriers| barriers.idle_limit.min(latest));
        let time = self.state.register(clock.time).saturating_add(by_ms);
        self.state.raise(clock.time, time.min(limit));
    }

    /// Runs `work` as if the record had this timestamp.
    pub(crate) fn at<T>(&mut self, timestamp: i64, work: impl FnOnce(&mut Cx) -> T) -> T {
        let before = std::mem::replace(&mut self.record.timestamp, timestamp);
        let result = work(self);
        self.record.timestamp = before;
        result
    }

    pub(crate) fn stop(&mut self, error: StreamsError) -> StreamsError {
        self.fatal.get_or_insert(error).clone()
    }

    /// Fails the task if processing one record has exceeded the host's memory limit.
    #[inline]
    pub(crate) fn check_memory(&mut self) -> Result<(), StreamsError> {
        if self.outputs.size_bytes() + self.state.written_bytes <= self.settings.max_held_bytes {
            Ok(())
        } else {
            self.fail_memory_limit()
        }
    }

    #[cold]
    fn fail_memory_limit(&mut self) -> Result<(), StreamsError> {
        let Some((name, bytes)) = self.settings.host.as_ref().map(|host| host.memory_limit())
        else {
            return Ok(());
        };
        let RecordContext {
            topic,
            partition,
            offset,
            ..
        } = &self.record;
        let place = format!("the record at offset {offset} of {topic}-{partition}");
        Err(self.stop(StreamsError::State(format!(
            "the results of {place} take more than {bytes} bytes; emit fewer results, or raise \
             {name}"
        ))))
    }

    /// Stops the task if the host has cancelled it partway through a record.
    pub(crate) fn check_host(&mut self) -> Result<(), StreamsError> {
        match self
            .settings
            .host
            .as_ref()
            .is_some_and(|host| host.has_given_up())
        {
            true => Err(self.stop(StreamsError::State(
                "the task was cancelled in the middle of a record".to_owned(),
            ))),
            false => Ok(()),
        }
    }

    pub(crate) fn get(&mut self, store: usize, key: &[u8]) -> Result<Option<Blob>, StreamsError> {
        self.state.get(store, key).map_err(|error| self.stop(error))
    }

    pub(crate) fn page(
        &mut self,
        store: usize,
        span: &KeyRange,
        reverse: bool,
        limit: usize,
    ) -> Result<Vec<(Blob, Blob)>, StreamsError> {
        self.state
            .page(store, span, reverse, limit)
            .map_err(|error| self.stop(error))
    }

    /// Updates a row from `old` to `new`, and either writes the changelog or caches the change.
    /// Returns true if the caller must forward the change.
    pub(crate) fn write(
        &mut self,
        store: usize,
        key: &[u8],
        old: Option<Blob>,
        new: Option<Blob>,
    ) -> Result<bool, StreamsError> {
        let description = &self.description.stores[store];
        // Like Java, write a suppression buffer's changelog only on commit, even with no cache.
        let is_cached = description.cached && self.settings.cache_bytes > 0
            || description.kind == StoreKind::Suppression;
        if !is_cached {
            self.log(store, key, new.as_deref())?;
        }
        let slot = self.state.put(store, key, new, old.is_some());
        if is_cached {
            self.state.hold(store, slot, old, self.record.clone());
        }
        self.check_memory().map(|()| !is_cached)
    }

    /// Appends a row to the store's changelog. `key` and `stored` use the store's encoding.
    pub(crate) fn log(
        &mut self,
        store: usize,
        key: &[u8],
        stored: Option<&[u8]>,
    ) -> Result<(), StreamsError> {
        let description = &self.description.stores[store];
        if !self.settings.logged || !matches!(description.changelog, Changelog::Own(_)) {
            return Ok(());
        }

        let row = stored.map(split_timestamp).transpose()?;
        let mut timestamp = row.map_or(self.record.timestamp, |(timestamp, _)| timestamp);
        let mut version = None;
        // As in Java, a suppression buffer's rows have wall-clock time and a format version header.
        if description.kind == StoreKind::Suppression {
            timestamp = self.now_ms;
            version = row.and_then(|_| {
                headers(vec![RecordHeader {
                    key: "v".into(),
                    value: Some(Bytes::from_static(&[3])),
                }])
            });
        }

        let to = (
            Destination::Changelog(store),
            Placement::Exact(self.partition),
        );
        self.outputs.push(
            to,
            Some(&changelog_key(description.kind, key)?),
            row.map(|(_, value)| value),
            timestamp,
            version,
            self.record.origin(),
        );

        Ok(())
    }

    pub(crate) fn defer(
        &mut self,
        blocks_commit: bool,
        work: impl FnOnce(&mut Cx) -> Flow + Send + 'static,
    ) {
        self.deferred.push_back(Deferred {
            record: self.record.clone(),
            blocks_commit,
            work: Box::new(work),
        });
    }

    /// Logs a warning at most once per task and `subject`.
    pub(crate) fn warn_once(&mut self, subject: &str, text: impl FnOnce(&Cx) -> String) {
        if self.warnings.iter().all(|(known, _)| known != subject) {
            let text = text(self);
            tracing::warn!(application = self.description.application_id, "{text}");
            self.warnings.push((subject.to_owned(), text));
        }
    }

    /// Counts a record that is dropped for a null key or value, and warns the first time.
    pub(crate) fn drop_null(&mut self) -> Flow {
        self.counters.nulls += 1;
        self.warn_once("null key or value", |cx| {
            let RecordContext {
                topic,
                partition,
                offset,
                ..
            } = &cx.record;
            format!(
                "the record at offset {offset} of {topic}-{partition} is dropped, because a \
                 required key or value is null. Further drops are counted but not logged"
            )
        });
        Ok(())
    }

    /// Drops a null-key record on behalf of an operator that requires a key.
    pub(crate) fn drop_keyless(&mut self) -> Flow {
        self.counters.nulls += 1;
        self.warn_once("no key", |cx| {
            let RecordContext {
                topic,
                partition,
                offset,
                ..
            } = &cx.record;
            format!(
                "the record at offset {offset} of {topic}-{partition} has no key, and is dropped \
                 by an operator that needs one. To keep such records in a stream, call key_by \
                 first, or read the keys as an Option. Further ones are only counted"
            )
        });
        Ok(())
    }

    /// Counts a record that is too late for `store`, and warns once per store.
    pub(crate) fn drop_late(&mut self, store: usize) {
        self.counters.late += 1;
        let description = self.description.clone();
        let name = &description.stores[store].name;
        self.warn_once(name, |cx| {
            let RecordContext {
                topic,
                partition,
                offset,
                timestamp,
                ..
            } = &cx.record;

            let cause = match &cx.advanced_by {
                (_, -1) => "before this task started".to_owned(),
                (topic, offset) => format!("by offset {offset} of {topic}-{partition}"),
            };
            format!(
                "{name} drops the late record at offset {offset} of {topic}-{partition}: it has \
                 the timestamp {timestamp}, and stream time was moved to {} {cause}. A longer \
                 grace period keeps such records. Further ones are only counted",
                cx.stream_time
            )
        });
    }

    /// Runs `work`. On error or panic, rolls it back and calls the error handler. `row` is the
    /// failing key and value, if not the source record's.
    pub(crate) fn attempt(
        &mut self,
        row: Option<(&[u8], Option<&[u8]>)>,
        work: impl FnOnce(&mut Cx) -> Flow,
    ) -> Result<(), StreamsError> {
        let state_mark = self.state.mark();
        let outputs_len = self.outputs.len();
        let deferred_len = self.deferred.len();
        let calls_len = self.calls.len();
        let timestamp = self.record.timestamp;
        let headers = self.record.headers.clone();

        let error = match catch_unwind(AssertUnwindSafe(|| work(self))) {
            Ok(Ok(())) => {
                return self
                    .fatal
                    .as_ref()
                    .map_or(Ok(()), |fatal| Err(fatal.clone()));
            }
            Ok(Err(error)) => error,
            Err(payload) => error_of_panic(payload),
        };

        if let Some(fatal) = &self.fatal {
            return Err(fatal.clone());
        }

        self.state.undo(state_mark);
        self.outputs.truncate(outputs_len);
        self.deferred.truncate(deferred_len);
        self.calls.truncate(calls_len);
        self.record.timestamp = timestamp;
        self.record.headers = headers;

        match error.downcast::<DeserializeError>() {
            Ok(unreadable) => self.handle(Stage::Deserialization, row, &unreadable.0),
            Err(error) => self.handle(Stage::Processing, row, &error),
        }
    }

    /// Forwards a row emitted by a store, and handles its errors separately. Rolling back the
    /// triggering record would keep the row, and fail every later record too.
    pub(crate) fn release(
        &mut self,
        record: RecordContext,
        key: &[u8],
        value: Option<&[u8]>,
        work: impl FnOnce(&mut Cx) -> Flow,
    ) -> Flow {
        let before = std::mem::replace(&mut self.record, record);
        let result = self.attempt(Some((key, value)), work);
        self.record = before;
        Ok(result?)
    }

    /// Returns a copy of the current record's context with the given timestamp.
    pub(crate) fn record_at(&self, timestamp: i64) -> RecordContext {
        RecordContext {
            timestamp,
            ..self.record.clone()
        }
    }

    /// Calls the stage's error handler. Returns an error unless the handler skips the record.
    pub(crate) fn handle(
        &mut self,
        stage: Stage,
        row: Option<(&[u8], Option<&[u8]>)>,
        error: &BoxError,
    ) -> Result<(), StreamsError> {
        if let Some(unavailable) = error.downcast_ref::<Unavailable>() {
            return Err(self.stop(unavailable.to_streams_error()));
        }

        // The store is at fault, so skipping would lose every record that needs the same row.
        if stage == Stage::Processing
            && let Some(error @ StreamsError::State(_)) = error.downcast_ref::<StreamsError>()
        {
            return Err(self.stop(error.clone()));
        }

        let source = self.source.clone();
        let settings = self.settings.clone();
        let (key, value) = row.map_or(source.pair(), |(key, value)| (Some(key), value));
        let failure = Failure {
            stage,
            record: &self.record,
            key,
            value,
            error: &**error,
        };

        let (handler, skipped) = match stage {
            Stage::Deserialization => (
                &settings.on_deserialization_error,
                &mut self.counters.unreadable,
            ),
            Stage::Processing => (&settings.on_processing_error, &mut self.counters.failed),
            Stage::Production => (&settings.on_production_error, &mut self.counters.unwritten),
        };

        let RecordContext {
            topic,
            partition,
            offset,
            timestamp,
            ..
        } = self.record.clone();

        let message = error.to_string();
        match catch_unwind(AssertUnwindSafe(|| handler(&failure))).unwrap_or(Response::Fail) {
            Response::Resume => *skipped += 1,
            Response::Fail => {
                return Err(self.stop(StreamsError::Record {
                    stage,
                    topic: topic.to_string(),
                    partition,
                    offset,
                    message,
                }));
            }
        }

        tracing::warn!(
            application = self.description.application_id,
            "cannot {stage} the record at offset {offset} of {topic}-{partition}; skipping it: {}",
            escape::line(&message)
        );

        if settings.dead_letter_topic.is_some() {
            let causes = std::iter::successors(Some(&**error as &dyn std::error::Error), |error| {
                error.source()
            });
            let fields = [
                ("exception", format!("{stage:?}Error")),
                ("message", message),
                (
                    "stacktrace",
                    causes
                        .map(ToString::to_string)
                        .collect::<Vec<_>>()
                        .join("\nCaused by: "),
                ),
                ("topic", topic.to_string()),
                ("partition", partition.to_string()),
                ("offset", offset.to_string()),
            ];

            let added = fields.map(|(name, text)| RecordHeader {
                key: format!("__streams.errors.{name}").into(),
                value: Some(text.into()),
            });
            let all = self.record.headers().iter().cloned().chain(added).collect();
            let to = (
                Destination::DeadLetters,
                Placement::ByKey {
                    ignored: 0,
                    otherwise: self.partition,
                },
            );

            self.outputs.push(
                to,
                key,
                value,
                if timestamp < 0 {
                    self.now_ms
                } else {
                    timestamp
                },
                headers(all),
                self.record.origin(),
            );
        }

        Ok(())
    }
}
