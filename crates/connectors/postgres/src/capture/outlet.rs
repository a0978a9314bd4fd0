//! The channels between the background capture and the worker.

use ottla_connect_api::{ConnectError, JsonMap, Offsets, Record, Result, SourceBatch};
use ottla_connector_capture::incremental::Snapshots;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

use super::position::{LOSS_REASON_KEY, Lsn, Position};
use super::unverified;

/// A batch ends when the text of its rows has reached this size.
const BATCH_BYTES: usize = 1 << 20;

pub(super) struct BatchSender {
    /// A channel with capacity 1, which applies backpressure when the worker does not poll.
    pub(super) batches: mpsc::Sender<Result<SourceBatch>>,
    /// The commit LSN of the last stored offset.
    pub(super) stored: watch::Receiver<Lsn>,
    pub(super) snapshots: Snapshots,
    pub(super) partition: JsonMap,
    pub(super) max_records: usize,
    /// Offsets of other source partitions, sent along with the next position.
    pub(super) waiting: Mutex<Offsets>,
    /// The serialized unverified TOAST values, attached to each position.
    pub(super) doubts: Option<String>,
}

/// Returns the internal error that ends the capture after its task has stopped.
pub(super) fn task_stopped_error() -> ConnectError {
    ConnectError::failed("the task has stopped")
}

impl BatchSender {
    pub(super) fn is_full(&self, records: &[Record], bytes: usize) -> bool {
        records.len() >= self.max_records || bytes >= BATCH_BYTES
    }

    pub(super) fn batch(&self, records: Vec<Record>, position: Option<Position>) -> SourceBatch {
        let mut batch = SourceBatch::default();
        batch.records = records;
        if let Some(position) = position {
            let mut offset = position.to_offset();
            offset.extend(
                self.doubts
                    .clone()
                    .map(|text| (unverified::OFFSET_KEY.to_owned(), text.into())),
            );
            batch.offsets.insert(self.partition.clone(), offset);
            batch
                .offsets
                .extend(std::mem::take(&mut self.waiting.lock()));
        }
        self.snapshots.attach(&mut batch);
        batch
    }

    pub(super) fn waiting(&mut self) -> &mut Offsets {
        self.waiting.get_mut()
    }

    /// Re-stores a position together with the reason why streaming cannot resume from it.
    pub(super) async fn send_loss(&self, position: Position, reason: String) -> Result<()> {
        let mut batch = SourceBatch::default();
        let mut offset = position.to_offset();
        offset.insert(LOSS_REASON_KEY.to_owned(), reason.into());
        batch.offsets.insert(self.partition.clone(), offset);
        self.snapshots.attach(&mut batch);
        self.batches
            .send(Ok(batch))
            .await
            .map_err(|_| task_stopped_error())
    }

    pub(super) async fn send(
        &self,
        records: Vec<Record>,
        position: Option<Position>,
    ) -> Result<()> {
        self.batches
            .send(Ok(self.batch(records, position)))
            .await
            .map_err(|_| task_stopped_error())
    }
}
