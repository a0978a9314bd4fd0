//! Task settings, error handlers and counters.

use std::sync::Arc;

use crate::error::{Stage, StreamsError};
use crate::host::Host;
use crate::record::RecordContext;

/// A failed record, as passed to an error handler.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Failure<'a> {
    /// The stage at which the record failed.
    pub stage: Stage,
    /// The record's source position, timestamp and headers.
    pub record: &'a RecordContext,
    /// The source record's raw key, or the row's key if a store emitted the record.
    pub key: Option<&'a [u8]>,
    /// The raw value corresponding to [`key`](Self::key).
    pub value: Option<&'a [u8]>,
    /// The cause of the failure.
    pub error: &'a (dyn std::error::Error + Send + Sync + 'static),
}

/// An error handler's decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Response {
    /// Stop the application. Its next start reads the record again.
    Fail,
    /// Skip the record: count it, log it, and send it to the dead letter queue, if any.
    #[doc(alias = "continue")]
    Resume,
}

pub(crate) type Handler = Arc<dyn Fn(&Failure<'_>) -> Response + Send + Sync>;

/// The settings shared by all tasks of an application.
#[derive(Clone)]
pub(crate) struct Settings {
    /// The cache size per task. With 0, every change is forwarded.
    pub cache_bytes: usize,
    /// `max.task.idle.ms`. With -1, tasks never wait for an empty partition.
    pub max_task_idle_ms: i64,
    /// Reproduces the Kafka Streams bugs that src/guide/streams.md lists.
    pub compat: bool,
    /// Imitates Java's in-memory stores, which lose more final results than its default, RocksDB.
    pub compat_in_memory: bool,
    /// False for an application that keeps no changelogs.
    pub logged: bool,
    /// False without transactions, where a changelog may be ahead of the committed offsets.
    pub is_log_exact: bool,
    pub dead_letter_topic: Option<String>,
    pub on_deserialization_error: Handler,
    pub on_processing_error: Handler,
    pub on_production_error: Handler,
    pub host: Option<Arc<dyn Host>>,
    /// The memory limit for a task's outputs and write buffer. Exceeding it fails the task.
    pub max_held_bytes: usize,
}

impl Default for Settings {
    fn default() -> Settings {
        let fail: Handler = Arc::new(|_| Response::Fail);
        Settings {
            cache_bytes: 10 << 20,
            max_task_idle_ms: 0,
            compat: false,
            compat_in_memory: false,
            logged: true,
            is_log_exact: true,
            dead_letter_topic: None,
            on_deserialization_error: fail.clone(),
            on_processing_error: fail.clone(),
            on_production_error: fail,
            host: None,
            max_held_bytes: usize::MAX,
        }
    }
}

impl Settings {
    /// Sets a property by its Java name. Returns false if it is not a task-level property.
    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<bool, StreamsError> {
        let wrong = |expected: &str| {
            StreamsError::Config(format!("{name} must be {expected}, not {value:?}"))
        };
        let value = value.trim();
        let handler = || -> Result<Handler, StreamsError> {
            let class = value.rsplit('.').next().unwrap_or_default();
            if class == "resume" || class.starts_with("LogAndContinue") {
                Ok(Arc::new(|_| Response::Resume))
            } else if class == "fail"
                || class.starts_with("LogAndFail")
                || class == "DefaultProductionExceptionHandler"
            {
                Ok(Arc::new(|_| Response::Fail))
            } else {
                Err(wrong("fail, resume or one of Kafka's own handlers"))
            }
        };

        match name {
            "statestore.cache.max.bytes" | "cache.max.bytes.buffering" => {
                self.cache_bytes = value.parse().map_err(|_| wrong("a number of bytes"))?;
            }
            "max.task.idle.ms" => {
                self.max_task_idle_ms = value
                    .parse()
                    .ok()
                    .filter(|ms| *ms >= -1)
                    .ok_or_else(|| wrong("-1 or more"))?;
            }
            "emit.final.compat" => {
                self.compat_in_memory = value == "in_memory";
                self.compat = self.compat_in_memory
                    || value
                        .to_ascii_lowercase()
                        .parse()
                        .map_err(|_| wrong("true, false or in_memory"))?;
            }
            "errors.dead.letter.queue.topic.name" => {
                self.dead_letter_topic = (!value.is_empty()).then(|| value.to_owned())
            }
            "deserialization.exception.handler" | "default.deserialization.exception.handler" => {
                self.on_deserialization_error = handler()?
            }
            "processing.exception.handler" => self.on_processing_error = handler()?,
            "production.exception.handler" | "default.production.exception.handler" => {
                self.on_production_error = handler()?
            }
            _ => return Ok(false),
        }

        Ok(true)
    }

    pub(crate) fn handler(&mut self, stage: Stage) -> &mut Handler {
        match stage {
            Stage::Deserialization => &mut self.on_deserialization_error,
            Stage::Processing => &mut self.on_processing_error,
            Stage::Production => &mut self.on_production_error,
        }
    }
}

/// Record counts by outcome, since the application started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Records read, including from repartition topics.
    pub processed: u64,
    /// Records dropped because an operator cannot use a null key or value.
    pub nulls: u64,
    /// Records whose windows had all closed, or that predate a versioned table's history.
    pub late: u64,
    /// Records that the deserialization handler skipped.
    pub unreadable: u64,
    /// Records that the processing handler skipped.
    pub failed: u64,
    /// Results that the production handler skipped.
    pub unwritten: u64,
    /// Sampled records of a joined topic that are not in the partition that murmur2 gives.
    pub misplaced: u64,
}

/// Returns the dropped record counts, labeled by reason.
pub fn dropped_by_reason(counters: Counters) -> [(&'static str, u64); 5] {
    let Counters {
        unreadable,
        late,
        nulls,
        failed,
        unwritten,
        ..
    } = counters;
    [
        ("unreadable", unreadable),
        ("late", late),
        ("null", nulls),
        ("failed", failed),
        ("unwritten", unwritten),
    ]
}

impl std::ops::AddAssign for Counters {
    fn add_assign(&mut self, other: Counters) {
        self.processed += other.processed;
        self.nulls += other.nulls;
        self.late += other.late;
        self.unreadable += other.unreadable;
        self.failed += other.failed;
        self.unwritten += other.unwritten;
        self.misplaced += other.misplaced;
    }
}
