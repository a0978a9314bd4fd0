//! Archives the offsets that hold nothing to deliver: compacted records, transaction markers, and
//! aborted records if the group reads only committed ones.
//!
//! Differs: Kafka lets members acquire most of these offsets and acknowledge them as gaps. Clients
//! then need time and memory for each offset, and stall on a response without records. Here a gap
//! is one run of any length, and counts towards no limit. It is not persisted, because the next
//! leader finds it in the log again.

use super::{SharePartition, archive};
use crate::share::in_flight::{RecordRange, RecordState};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogBatch {
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    /// The first and last offset of each range in the batch that has nothing to deliver, in order.
    pub(crate) gaps: Vec<(i64, i64)>,
}

impl LogBatch {
    /// Counts the deliverable records at or after `offset`.
    pub(crate) fn record_count_from(&self, offset: i64) -> i64 {
        let size = |(first, last): (i64, i64)| (last - first.max(offset) + 1).max(0);
        let gap_size: i64 = self.gaps.iter().copied().map(size).sum();
        size((self.base_offset, self.last_offset)) - gap_size
    }
}

/// Returns the gaps in and between `batches`, which were read from `fetch_offset`.
/// Each gap is an inclusive offset range, and adjacent ones are merged.
pub(super) fn find(fetch_offset: i64, batches: &[LogBatch]) -> Vec<(i64, i64)> {
    let mut gaps: Vec<(i64, i64)> = Vec::new();
    let mut add = |first: i64, last: i64| match gaps.last_mut() {
        _ if first > last => {}
        Some(previous) if previous.1 + 1 == first => previous.1 = last,
        _ => gaps.push((first, last)),
    };

    let mut next_offset = fetch_offset;
    for batch in batches {
        add(next_offset, batch.base_offset - 1);
        for &(first, last) in &batch.gaps {
            add(first, last);
        }
        next_offset = batch.last_offset + 1;
    }
    gaps
}

impl SharePartition {
    /// Archives the available offsets in `gaps`. A member that holds one may still acknowledge it.
    pub(super) fn archive_gaps(&mut self, gaps: &[(i64, i64)]) {
        for &(first, last) in gaps {
            self.in_flight.update(first, last, |_, run| {
                if run.is_available() {
                    archive(run);
                }
            });
        }
        self.advance_start_offset();
    }

    /// Archives the offsets up to `last_offset` that have never been delivered.
    pub(super) fn skip_new_offsets(&mut self, last_offset: i64) {
        let first_offset = self.first_new_offset();
        if first_offset > last_offset {
            return;
        }

        // While one record holds back the start offset, gaps must not pile up behind it.
        if !self.in_flight.extend_last_gap(last_offset) {
            let gap = RecordRange::unlocked(last_offset, RecordState::Archived, 0);
            self.in_flight.insert(first_offset, gap);
        }
        self.end_offset = last_offset;
        self.advance_start_offset();
    }
}
