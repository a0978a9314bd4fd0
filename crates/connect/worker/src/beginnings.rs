//! Finds the offsets with which a source begins, which must not wait for the next commit.
//!
//! A source that begins "now", or with a snapshot, first returns that place without records. If a
//! crash took it, the next task would begin at a later place, and miss the changes between the two.
//!
//! Differs: Java has no offset before the first record.

use ottla_connect_api::{Offsets, SourceBatch};

/// The partitions that have begun, until the first batch with both records and offsets.
pub(super) struct Beginnings(Option<Offsets>);

impl Beginnings {
    pub(super) fn new() -> Beginnings {
        Beginnings(Some(Offsets::default()))
    }

    /// Returns whether this batch, the task's next one, says where a partition begins.
    pub(super) fn has_new(&mut self, batch: &SourceBatch) -> bool {
        if !batch.records.is_empty() && !batch.offsets.is_empty() {
            self.0 = None;
        }
        let Some(begun) = &mut self.0 else { return false };
        let has_new = batch.offsets.iter().any(|(partition, _)| begun.get(partition).is_none());
        begun.extend(batch.offsets.clone());
        has_new
    }
}
