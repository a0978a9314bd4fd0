//! Lets a leader abort an orphan: an open transaction that its coordinator does not know.
//!
//! The producer may write again while the coordinator is being asked, and then commit those
//! records. So the leader first watches the transaction, and the log accepts the abort marker only
//! if the producer has appended nothing since.

use super::{ActiveProducer, Log, WriterState};
use crate::storage::errors::AppendError;

/// The transaction version of a marker that aborts an orphan. No request can carry this value. The
/// rules of version 2 apply too, so the marker needs a higher epoch than the transaction.
pub const ORPHAN_MARKER_VERSION: i16 = i16::MAX;

impl Log {
    /// Watches all open transactions. Returns those without an append since the previous call.
    pub fn watch_open_transactions(&self) -> Vec<ActiveProducer> {
        if self.offsets().first_unstable.is_none() {
            return Vec::new();
        }

        let producers = &mut self.writer().producers;
        let mut open = producers.open_transactions();
        open.retain(|producer| producers.verifications.watch(producer.producer_id));
        open
    }

    /// Watches and returns the producer's open transaction, if it has an epoch below `epoch`.
    pub fn watch_earlier_transaction(
        &self,
        producer_id: i64,
        epoch: i16,
    ) -> Option<ActiveProducer> {
        let producers = &mut self.writer().producers;
        let producer = producers.active_producer(producer_id)?;
        if producer.current_txn_start_offset < 0 || producer.producer_epoch >= epoch {
            return None;
        }

        producers.verifications.watch(producer_id);
        Some(producer)
    }
}

/// Rejects the abort of an orphan whose producer has appended since it was watched.
pub(super) fn check_is_idle(writer: &WriterState, producer_id: i64) -> Result<(), AppendError> {
    if writer.producers.verifications.is_watched(producer_id) {
        return Ok(());
    }
    Err(AppendError::InvalidTxnState(format!(
        "The transaction of producer {producer_id} has continued"
    )))
}
