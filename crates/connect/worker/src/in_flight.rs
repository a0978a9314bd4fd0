//! Tracks a source task's unacknowledged batches, in poll order.
//!
//! Source: `SubmittedRecords`.

use std::collections::VecDeque;
use std::pin::Pin;
use std::time::{Duration, Instant};

use ottla_client_core::ClientError;
use ottla_client_core::producer::Delivery;
use ottla_connect_api::{Offsets, Written};

use super::stages::EncodedRecord;

/// A task is not polled while this many bytes are in flight.
const MAX_BYTES: usize = 4 << 20;
const RECORD_OVERHEAD_BYTES: usize = 64;
const BATCH_OVERHEAD_BYTES: usize = 4096;

pub(super) struct RejectedRecord {
    pub(super) index: usize,
    /// `None` if the producer rejected the record before sending it.
    pub(super) partition: Option<i32>,
    pub(super) error: ClientError,
}

/// Records that were handed to the producer. One that was filtered or skipped is `None`.
pub(super) struct SentBatch {
    pub(super) records: Vec<Option<EncodedRecord>>,
    pub(super) deliveries: Vec<Option<Delivery>>,
    pub(super) refusals: Vec<RejectedRecord>,
    pub(super) bytes: usize,
}

pub(super) struct BatchOutcome {
    pub(super) records: Vec<Option<EncodedRecord>>,
    pub(super) written: Vec<Option<Written>>,
    /// Sorted by record index.
    pub(super) refusals: Vec<RejectedRecord>,
}

impl SentBatch {
    /// Waits for every delivery, and returns where each record was written or why it was rejected.
    pub(super) async fn outcome(self) -> BatchOutcome {
        let SentBatch {
            records,
            deliveries,
            mut refusals,
            ..
        } = self;
        let mut written = Vec::with_capacity(deliveries.len());

        for (index, delivery) in deliveries.into_iter().enumerate() {
            let mut position = None;
            if let Some(delivery) = delivery {
                let partition = delivery.partition();
                match delivery.wait().await {
                    Ok(stored) => {
                        position = stored.offset.map(|offset| Written { partition, offset })
                    }
                    Err(error) => refusals.push(RejectedRecord {
                        index,
                        partition: Some(partition),
                        error,
                    }),
                }
            }
            written.push(position);
        }

        refusals.sort_by_key(|refusal| refusal.index);
        BatchOutcome {
            records,
            written,
            refusals,
        }
    }
}

impl BatchOutcome {
    pub(super) fn topic_of(&self, refusal: &RejectedRecord) -> &str {
        self.records[refusal.index]
            .as_ref()
            .map_or("", |record| &*record.topic)
    }
}

pub(super) struct AckedBatch {
    pub(super) outcome: BatchOutcome,
    pub(super) offsets: Offsets,
    /// The timestamp of the batch's last record.
    pub(super) record_ms: Option<i64>,
}

struct Batch {
    results: Pin<Box<dyn Future<Output = AckedBatch> + Send>>,
    bytes: usize,
    /// When the batch was sent, or last reported as late.
    since: Instant,
}

#[derive(Default)]
pub(super) struct InFlight {
    batches: VecDeque<Batch>,
    bytes: usize,
}

impl InFlight {
    pub(super) fn push(&mut self, sent: SentBatch, offsets: Offsets, record_ms: Option<i64>) {
        let bytes = sent.bytes + sent.records.len() * RECORD_OVERHEAD_BYTES + BATCH_OVERHEAD_BYTES;
        self.bytes += bytes;
        let results = async move {
            AckedBatch {
                outcome: sent.outcome().await,
                offsets,
                record_ms,
            }
        };
        self.batches.push_back(Batch {
            results: Box::pin(results),
            bytes,
            since: Instant::now(),
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= MAX_BYTES
    }

    /// Returns true once per `timeout` while the oldest batch remains unacknowledged.
    pub(super) fn is_late(&mut self, timeout: Duration) -> bool {
        let Some(oldest) = self
            .batches
            .front_mut()
            .filter(|oldest| oldest.since.elapsed() >= timeout)
        else {
            return false;
        };
        oldest.since = Instant::now();
        true
    }

    /// Waits for the oldest batch, if any. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<AckedBatch> {
        let oldest = self.batches.front_mut()?;
        let acknowledged = oldest.results.as_mut().await;
        self.bytes -= oldest.bytes;
        self.batches.pop_front();
        Some(acknowledged)
    }
}

/// A batch's record offsets in an open transaction. Run-length encoded, because a whole snapshot
/// may be one transaction.
pub(super) struct OffsetRuns(Vec<(Option<Written>, u32)>);

impl OffsetRuns {
    pub(super) fn new(written: &[Option<Written>]) -> OffsetRuns {
        let runs = written.chunk_by(|one, next| advance_offset(*one, 1) == *next);
        OffsetRuns(runs.map(|run| (run[0], run.len() as u32)).collect())
    }

    pub(super) fn written(&self) -> Vec<Option<Written>> {
        self.0
            .iter()
            .flat_map(|(first, count)| (0..*count).map(|steps| advance_offset(*first, steps)))
            .collect()
    }
}

fn advance_offset(written: Option<Written>, steps: u32) -> Option<Written> {
    written.map(|written| Written {
        offset: written.offset + i64::from(steps),
        ..written
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offset_runs_round_trip() {
        let at = |partition, offset| Some(Written { partition, offset });
        let written = [
            at(0, 5),
            at(0, 6),
            None,
            None,
            at(0, 7),
            at(1, 8),
            at(1, 9),
            at(1, 11),
        ];
        let runs = OffsetRuns::new(&written);
        assert_eq!((runs.0.len(), runs.written()), (5, written.to_vec()));
    }
}
