//! A connector that brings records into Kafka.
//!
//! Source: `SourceConnector`, `SourceTask`, KIP-618.

use std::time::Duration;

use async_trait::async_trait;

use crate::Result;
use crate::config::Config;
use crate::connector::{Connector, Context};
use crate::offsets::{JsonMap, Offsets};
use crate::record::Record;

#[async_trait]
pub trait SourceConnector: Connector {
    /// Starts a task. `offsets` contains the stored offsets of all the connector's tasks.
    async fn start_task(
        &self,
        config: &Config,
        context: Context,
        offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>>;

    /// Returns whether a task that starts from a batch's offsets returns exactly the records after
    /// that batch. Only then does `exactly.once.support=required` pass.
    fn supports_exactly_once(&self, _config: &Config) -> bool {
        false
    }

    /// Returns whether tasks set [`SourceBatch::ends_transaction`], as
    /// `transaction.boundary=connector` requires.
    fn defines_transactions(&self, _config: &Config) -> bool {
        false
    }

    /// Returns whether its tasks serve [`Context::snapshot_requests`].
    fn reads_tables_again(&self) -> bool {
        false
    }

    /// Validates offsets that a user wants to store while the connector is stopped. `None` deletes
    /// one. Returns whether the connector recognizes their format, which is reported to the user.
    async fn alter_offsets(
        &self,
        _config: &Config,
        _offsets: &[(JsonMap, Option<JsonMap>)],
    ) -> Result<bool> {
        Ok(false)
    }
}

/// A batch of records, with the source offsets that follow them.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct SourceBatch {
    pub records: Vec<Record>,
    /// Stored once this and all earlier batches are acknowledged. A batch may have offsets but no
    /// records. If a task's first batch is like that, its offsets are stored before the next poll.
    /// With exactly-once, transactions end only after a batch with offsets, because a restarted
    /// task would otherwise produce duplicates.
    pub offsets: Offsets,
    /// With `transaction.boundary=connector`, whether the transaction ends after this batch.
    pub ends_transaction: bool,
}

/// Where the brokers have stored a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    pub partition: i32,
    pub offset: i64,
}

/// A source task. The worker calls one method at a time, and cancels a call only when it abandons
/// the task. After a cancellation or a non-retriable error it calls only `stop`.
#[async_trait]
pub trait SourceTask: Send {
    /// Returns the next records, at most a few megabytes. If there are none, it waits for some, and
    /// returns an empty batch after half a second at most, so that the worker can commit or stop.
    async fn poll(&mut self) -> Result<SourceBatch>;

    /// Called in order for each acknowledged non-empty batch, with each record's location, or
    /// `None` if it was filtered or skipped. With exactly-once, called after the transaction
    /// commits.
    async fn written(&mut self, _records: &[Option<Written>]) -> Result<()> {
        Ok(())
    }

    /// Reports temporarily rejected records, as ascending indexes among those not yet passed to
    /// `written`. A task that can rewind seeks to the first of them in each source partition,
    /// resumes after `pause`, and returns those partitions. Otherwise it returns none, and is not
    /// polled until the worker has delivered the records.
    fn hold_back(&mut self, _refused: &[usize], _pause: Duration) -> Vec<JsonMap> {
        Vec::new()
    }

    /// Returns whether the task has no more records. If so, it is not restarted after a failure.
    fn is_finished(&self) -> bool {
        false
    }

    /// Called once offsets are stored, so that the external system can discard earlier data.
    async fn commit(&mut self, _stored: &Offsets) -> Result<()> {
        Ok(())
    }

    async fn stop(&mut self) {}
}
