//! Detects a source's initial offsets, which must be stored before the next regular commit.
//!
//! A source that starts from "now" or with a snapshot first returns that position without records.
//! If a crash lost it, the next task would start later and miss the changes in between.
//!
//! Differs: Java has no offset before the first record.

use ottla_connect_api::{Offsets, SourceBatch};

/// The partitions seen so far. Tracking ends at the first batch with records and offsets.
pub(super) struct InitialOffsets(Option<Offsets>);

impl InitialOffsets {
    pub(super) fn new() -> InitialOffsets {
        InitialOffsets(Some(Offsets::default()))
    }

    /// Returns whether the task's next batch carries a partition's initial offset.
    pub(super) fn has_new(&mut self, batch: &SourceBatch) -> bool {
        if !batch.records.is_empty() && !batch.offsets.is_empty() {
            self.0 = None;
        }
        let Some(begun) = &mut self.0 else {
            return false;
        };
        let has_new = batch
            .offsets
            .iter()
            .any(|(partition, _)| begun.get(partition).is_none());
        begun.extend(batch.offsets.clone());
        has_new
    }
}
