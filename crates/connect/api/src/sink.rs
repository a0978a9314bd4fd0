//! A connector that takes records out of Kafka.
//!
//! Source: `SinkConnector`, `SinkTask`, `ErrantRecordReporter`.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use ottla_wire::common::topic_partition::TopicPartition;

use crate::config::Config;
use crate::connector::{Connector, Context};
use crate::record::{Origin, Record};
use crate::{Bytes, ConnectError, Result};

/// For each partition, the offset of the next record to read.
pub type SinkOffsets = BTreeMap<TopicPartition, i64>;

#[async_trait]
pub trait SinkConnector: Connector {
    async fn start_task(&self, config: &Config, context: Context) -> Result<Box<dyn SinkTask>>;
}

#[derive(Clone, Debug, PartialEq)]
pub struct SinkRecord {
    /// The record after its transforms.
    pub record: Record,
    pub origin: Origin,
}

/// A record that the external system rejects permanently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The record's index in the slice passed to `put`.
    pub index: usize,
    pub error: ConnectError,
}

/// What a failed `put` has completed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PutProgress {
    /// For each record, whether it was written, buffered, skipped or rejected. It may end early.
    pub done: Vec<bool>,
    pub rejections: Vec<Rejection>,
    /// Replaces the worker's backoff and warning after a `Retriable` error.
    pub resume_after: Option<Duration>,
}

impl PutProgress {
    pub fn new(done: Vec<bool>, rejections: Vec<Rejection>) -> PutProgress {
        PutProgress {
            done,
            rejections,
            resume_after: None,
        }
    }
}

/// The external system's response to a record, for Confluent's reporter topics.
pub struct SinkResponse {
    pub origin: Origin,
    pub timestamp: Option<i64>,
    pub result: Result<Bytes>,
}

/// A sink task. The worker calls one method at a time, and cancels a call only when it abandons the
/// task. After a cancellation or a fatal error it calls only `stop`, unless the task
/// [reports its progress](SinkTask::take_progress).
#[async_trait]
pub trait SinkTask: Send {
    /// Writes records, or keeps them until `pre_commit`. While none arrive, the worker passes an
    /// empty slice about once a second.
    ///
    /// If the task can identify the bad records, it writes the rest and returns the bad ones.
    /// Otherwise it returns a `Data` error, and the worker bisects the batch to find them.
    /// `errors.tolerance` decides whether a bad record fails the task. Records are redelivered
    /// after a `Data` or `Retriable` error, so a failed call must be atomic or idempotent, or
    /// report its progress.
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>>;

    /// Called after a `put` has failed with any kind but `Data`. If it returns the progress of that
    /// call, the worker calls `pre_commit`, and commits each partition up to its first record that
    /// is not done. After a `Retriable` error, only the leading records that are done count.
    fn take_progress(&mut self) -> Option<PutProgress> {
        None
    }

    /// Returns the responses since the last call, or `None` if the config names no topic for them.
    fn take_responses(&mut self) -> Option<Vec<SinkResponse>> {
        None
    }

    /// Flushes records, and returns the offsets that are safe to commit. `current` covers all
    /// records passed to `put`. A task that still buffers records returns lower offsets or omits
    /// their partitions. After a `Retriable` error the worker calls `close` and redelivers all
    /// unconfirmed records.
    async fn pre_commit(&mut self, current: SinkOffsets) -> Result<SinkOffsets> {
        Ok(current)
    }

    /// Returns whether the task has a pending write that is only safe while it owns its partitions.
    /// The worker then commits after each poll, even if no offset has changed.
    fn awaits_commit(&self) -> bool {
        false
    }

    /// Returns whether earlier `put`s survive a fatal error in a later one. If so, the worker
    /// commits them as on a clean stop, so that the next task does not repeat them.
    fn keeps_earlier_puts(&self) -> bool {
        false
    }

    /// Called once the offsets of the last `pre_commit` are committed, which proves that the task
    /// still owned its partitions at that call.
    fn committed(&mut self) {}

    /// Called when partitions are revoked. The task must discard their buffered records, because
    /// the next owner starts at the committed offsets.
    async fn close(&mut self, _partitions: &[TopicPartition]) -> Result<()> {
        Ok(())
    }

    async fn stop(&mut self) {}
}
