//! Tracks records that are waiting to be written to the dead letter queue (KIP-1191).

use ottla_coordinator::share::batches::StateBatch;

use super::{SharePartition, ShareSettings, archive, state_batch};
use crate::share::in_flight::{DeadLetterCause, RecordState};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeadRecord {
    pub(crate) offset: i64,
    pub(crate) delivery_count: i16,
    pub(crate) cause: DeadLetterCause,
}

impl SharePartition {
    pub(crate) fn dead_record_count(&self) -> i64 {
        self.in_flight
            .runs()
            .filter(|(_, run)| run.is_dead())
            .map(|(first, run)| run.last_offset - first + 1)
            .sum()
    }

    /// Returns up to `limit` records that must be written to the dead letter queue.
    pub(crate) fn dead_records(&self, settings: &ShareSettings, limit: usize) -> Vec<DeadRecord> {
        let records = self
            .in_flight
            .runs()
            .filter(|(_, run)| run.is_dead())
            .flat_map(|(first, run)| {
                let delivery_count = run.delivery_count;
                let cause = match run.state {
                    RecordState::Archiving(Some(cause)) => cause,
                    // The cause is not persisted, so after a load it is inferred from the count.
                    _ if delivery_count >= settings.max_delivery_count => {
                        DeadLetterCause::DeliveryCountExceeded
                    }
                    _ => DeadLetterCause::Rejected,
                };
                (first..=run.last_offset).map(move |offset| DeadRecord {
                    offset,
                    delivery_count,
                    cause,
                })
            });

        records.take(limit).collect()
    }

    /// Archives dead-lettered records immediately. Returns the states for the caller to persist.
    pub(crate) fn archive_dead(&mut self, records: &[DeadRecord]) -> Vec<StateBatch> {
        let mut state_batches = Vec::new();
        for adjacent in records.chunk_by(|left, right| left.offset + 1 == right.offset) {
            self.in_flight.update(
                adjacent[0].offset,
                adjacent[adjacent.len() - 1].offset,
                |begin, run| {
                    archive(run);
                    state_batches.push(state_batch(begin, run));
                },
            );
        }
        self.advance_start_offset();
        state_batches
    }

    /// Archives records below the log start offset, except any that may still be dead-lettered.
    pub(super) fn archive_before(&mut self, log_start_offset: i64) {
        let last_offset = log_start_offset - 1;
        self.archive_gaps(&[(self.start_offset, last_offset)]);
        self.skip_new_offsets(last_offset);
    }
}
