//! The offsets at which a restore has ended the tiered partitions. The bucket can have segments of
//! the old cluster beyond them, or get them later, but the new cluster reuses those offsets.

use std::collections::BTreeMap;

use ottla_wire::common::uuid::Uuid;

use super::format::stored;
use crate::SegmentMetadata;

/// The point from which a restore aborts a producer's transactions: it aborts those whose markers
/// have at least this producer epoch and a later timestamp, and one that is still open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnCutoff {
    pub(super) producer_id: i64,
    pub(super) epoch: i16,
    pub(super) after_ms: i64,
}
stored!(TxnCutoff: producer_id, epoch, after_ms);

impl TxnCutoff {
    pub(super) fn of_all_epochs(producer_id: i64, after_ms: i64) -> TxnCutoff {
        TxnCutoff {
            producer_id,
            epoch: 0,
            after_ms,
        }
    }

    /// Returns whether a marker with these fields is aborted.
    pub(super) fn precedes(self, producer_id: i64, epoch: i16, timestamp: i64) -> bool {
        producer_id == self.producer_id && epoch >= self.epoch && timestamp > self.after_ms
    }
}

/// The leader epoch and offset with which a restored partition continued. The default is for a
/// partition that was never restored, and leaves nothing out.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoredEnd {
    pub(super) leader_epoch: i32,
    pub(super) end_offset: i64,
}

impl RestoredEnd {
    /// Returns the highest (last epoch, last offset) of the segments that the restore has kept or
    /// that were written since. Higher segments must be ignored. Lower ones must not, even if they
    /// pass the end: after an unclean election, the log can need their first records.
    pub(crate) fn newest(self, ends: impl Iterator<Item = (i32, i64)>) -> Option<(i32, i64)> {
        ends.filter(|&(epoch, offset)| epoch >= self.leader_epoch || offset < self.end_offset)
            .max()
    }

    /// Removes the segments that would continue the old cluster's log.
    pub(super) fn trim(self, segments: &mut Vec<SegmentMetadata>) {
        let end_of = |segment: &SegmentMetadata| {
            (
                segment.leader_epochs.last().map_or(0, |entry| entry.0),
                segment.end_offset,
            )
        };
        let newest = self.newest(segments.iter().map(end_of));
        segments.retain(|segment| Some(end_of(segment)) <= newest);
    }
}

/// The ends in a cluster's restore plan, by topic id and partition.
#[derive(Debug, Default)]
pub struct RestoredEnds(pub(super) BTreeMap<(Uuid, i32), (RestoredEnd, Vec<TxnCutoff>)>);

impl RestoredEnds {
    pub fn of(&self, key: (Uuid, i32)) -> RestoredEnd {
        self.0.get(&key).map(|(end, _)| *end).unwrap_or_default()
    }

    /// Returns the restore's cutoffs if the bucket still ends where it did then. The bucket may
    /// still have the commit markers that the restore has replaced.
    pub(super) fn cutoffs(&self, key: (Uuid, i32), end_offset: i64) -> Vec<TxnCutoff> {
        match self.0.get(&key) {
            Some((end, cutoffs)) if end.end_offset == end_offset => cutoffs.clone(),
            _ => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_segments_that_would_continue_the_old_log_are_removed() {
        let end = RestoredEnd {
            leader_epoch: 100,
            end_offset: 20,
        };
        for (case, end, all, kept) in [
            ("left out", end, &[(0, 19), (0, 29), (1, 39)][..], 1),
            ("all left out", end, &[(0, 29)][..], 0),
            ("partly valid", end, &[(0, 49), (1, 19)][..], 2),
            ("uploaded since", end, &[(0, 19), (100, 29)][..], 2),
            ("no restore", RestoredEnd::default(), &[(0, 29)][..], 1),
        ] {
            let segments = Vec::from_iter(all.iter().map(|&(epoch, end_offset)| SegmentMetadata {
                end_offset,
                leader_epochs: vec![(epoch, 0)],
                ..Default::default()
            }));
            let mut trimmed = segments.clone();
            end.trim(&mut trimmed);
            assert_eq!(trimmed, segments[..kept].to_vec(), "{case}");
        }
    }
}
