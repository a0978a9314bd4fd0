//! A connector that takes records out of Kafka.
//!
//! Source: `SinkConnector`, `SinkTask`, `ErrantRecordReporter`.

use std::collections::BTreeMap;

use async_trait::async_trait;
use ottla_wire::common::topic_partition::TopicPartition;

use crate::config::Config;
use crate::connector::{Connector, Context};
use crate::record::{Origin, Record};
use crate::{ConnectError, Result};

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

/// The worker calls one method at a time. It cancels a call only when it gives up the task, and
/// after that, or after an error that fails the task, it calls nothing but `stop`.
#[async_trait]
pub trait SinkTask: Send {
    /// Writes records, or keeps them until `pre_commit`. While none arrive, the worker passes an
    /// empty slice about once a second.
    ///
    /// A task that knows which records are bad writes the others, and returns the bad ones. A task
    /// that knows only that one is bad returns an error of kind `Data`. The worker then puts
    /// each half in turn until it has found the record. `errors.tolerance` decides whether a bad
    /// record fails the task. After a `Data` or `Retriable` error the same records come again, so
    /// the failed call must have written nothing, or only what is harmless to write twice.
    async fn put(&mut self, records: &[SinkRecord]) -> Result<Vec<Rejection>>;

    /// Makes what was put durable, and returns the offsets that the worker may commit. `current`
    /// lies after all that was put. A task that still holds records returns lower offsets, or leaves
    /// out their partitions. After a `Retriable` error the worker calls `close`, and puts again all
    /// that the task has not confirmed.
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
    #[doc(hidden)]
    fn keeps_earlier_puts(&self) -> bool {
        false
    }

    /// Called once the offsets of the last `pre_commit` are committed, which proves that the task
    /// still owned its partitions at that call.
    fn committed(&mut self) {}

    /// Reports partitions that the task has lost. It drops what it still holds of them, because
    /// their next owner starts at the committed offsets.
    async fn close(&mut self, _partitions: &[TopicPartition]) -> Result<()> {
        Ok(())
    }

    async fn stop(&mut self) {}
}
