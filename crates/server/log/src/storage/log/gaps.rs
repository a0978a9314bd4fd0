//! Finds offsets that are missing between the segments of a log.

use std::ops::Range;

use ottla_wire::protocol::batch::BatchHeader;

use super::Log;
use super::repair::{RepairError, Source, intact_batches};
use crate::storage::errors::StorageError;
use crate::storage::fs;

/// Returns whether a batch leaves out no offset from `offset` to its end.
fn is_contiguous(header: &BatchHeader, offset: i64) -> bool {
    header.base_offset <= offset && header.record_count > header.last_offset_delta
}

impl Log {
    /// Returns the offset gap before the last batch of a recovered log. The CRC does not cover the
    /// base offset, so only a comparison with the leader can rule out corruption. That does not
    /// work for compacted logs, whose gaps differ between replicas.
    pub fn gap_before_last_batch(&self) -> Option<Range<i64>> {
        let gap = self
            .all_segments()
            .iter()
            .rfind(|segment| segment.size_bytes() > 0)?
            .gap_before_last()?;
        let needs_comparison = !self.may_be_compacted()
            && gap.end > self.log_start_offset()
            && gap.end < self.log_end_offset();
        needs_comparison.then_some(gap)
    }

    /// Returns whether a read from `offset` would skip a gap that remote storage may cover.
    pub fn is_in_unchecked_gap(&self, offset: i64) -> bool {
        if !self.has_unchecked_gaps() || self.config().cleanup_policy.compact {
            return false;
        }
        let Some((segment, next)) = self.floor_segment(offset).zip(self.higher_segment(offset))
        else {
            return false;
        };
        next.base_offset() > self.gaps_allowed_below()
            && segment.read_next_offset().is_ok_and(|end| end <= offset)
    }

    /// Returns the offset below which compaction or deletion explains any gap.
    fn gaps_allowed_below(&self) -> i64 {
        self.cleaning
            .cleaned_to()
            .unwrap_or(0)
            .max(self.log_start_offset())
    }

    pub(super) fn may_be_compacted(&self) -> bool {
        self.config().cleanup_policy.compact || self.cleaning.cleaned_to().is_some()
    }

    /// Returns the gaps between segments that local compaction did not cause, in offset order. Each
    /// is either lost data or was replicated from a compacted leader.
    pub fn unexplained_gaps(&self) -> Result<Vec<Range<i64>>, StorageError> {
        if self.config().cleanup_policy.compact {
            return Ok(Vec::new());
        }

        let gaps_allowed_below = self.gaps_allowed_below();
        let segments = self.all_segments();
        let mut gaps = Vec::new();
        for (segment, next) in segments.iter().zip(segments.iter().skip(1)) {
            if next.base_offset() <= gaps_allowed_below {
                continue;
            }
            let end = self.note(segment.read_next_offset())?;
            self.note(segment.release_files())?;
            if end < next.base_offset() {
                gaps.push(end..next.base_offset());
            }
        }
        Ok(gaps)
    }

    /// Records as damage each unexplained gap that `source` can fill.
    /// Fails if some gap could not be compared.
    pub fn find_holes(&self, source: &dyn Source) -> Result<(), RepairError> {
        let truncations = self.truncations();
        let mut holes = Vec::new();
        let mut outcome = Ok(());
        for gap in self.unexplained_gaps()? {
            match self.can_fill(&gap, source) {
                Ok(true) if !self.is_compacted_around(&gap)? => holes.push(gap),
                Ok(_) => {}
                // Keep the first error, and still compare the other gaps.
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }

        let _writer = self.lock_writer_if_open()?;
        if self.truncations() != truncations {
            return Err(RepairError::Failed("the log was truncated".to_owned()));
        }
        for hole in &holes {
            if let Some(segment) = self.floor_segment(hole.end - 1) {
                segment.record_hole(hole.start);
            }
        }
        outcome
    }

    /// Reverts [`Log::find_holes`], so that readers skip the gaps again.
    pub fn forget_holes(&self) {
        self.all_segments()
            .iter()
            .for_each(|segment| segment.forget_holes());
    }

    /// Returns whether the disk lacks the space to fetch the log again from its first hole, while
    /// the records after it stay in quarantine. As for a rebuild, 25% headroom is required.
    pub fn lacks_space_to_refetch(&self) -> bool {
        let mut first_hole_end = i64::MAX;
        let mut missing_offsets = 0;
        for hole in self.damage().iter().filter(|damage| damage.is_hole()) {
            first_hole_end = first_hole_end.min(hole.offsets.end);
            missing_offsets += hole.offsets.end.abs_diff(hole.offsets.start);
        }

        // Assume that the missing records have the average size.
        let offsets = self
            .log_end_offset()
            .abs_diff(self.local_log_start_offset());
        let bytes_per_offset = self.size_bytes() / offsets.saturating_sub(missing_offsets).max(1);
        let mut needed = bytes_per_offset.saturating_mul(missing_offsets);
        for segment in self.all_segments() {
            if segment.base_offset() >= first_hole_end {
                needed = needed.saturating_add(segment.size_bytes());
            }
        }
        fs::space(&self.dir()).is_ok_and(|(_, free)| needed > free - free / 5)
    }

    /// Returns whether `source` has every retained offset of `gap`, in this log's leader epochs.
    /// With less, the repair could never finish, and readers would stop at the gap.
    fn can_fill(&self, gap: &Range<i64>, source: &dyn Source) -> Result<bool, RepairError> {
        let mut offset = gap.start.max(self.log_start_offset());
        let is_ours = |header: &BatchHeader| {
            self.epoch_of(header.last_offset()) == Some(header.partition_leader_epoch)
        };

        while offset < gap.end {
            let batches = intact_batches(self, &[source], offset, |header| {
                header.next_offset() <= gap.end && is_ours(header)
            })?;
            let next = batches.iter().try_fold(offset, |next, (header, _)| {
                is_contiguous(header, next).then(|| header.next_offset())
            });
            let Some(next) = next.filter(|next| *next > offset) else {
                return Ok(false);
            };
            offset = next;
        }
        Ok(true)
    }

    /// Returns whether the segments beside `gap` lack records too. They were then replicated from
    /// a compacted log, and filling the gap could bring back a deleted key.
    fn is_compacted_around(&self, gap: &Range<i64>) -> Result<bool, StorageError> {
        for segment in [gap.end - 1, gap.end]
            .into_iter()
            .filter_map(|offset| self.floor_segment(offset))
        {
            // This becomes `None` at the first missing offset.
            let mut next = Some(segment.base_offset());
            let has_passed_damage = segment.visit_headers(0, |header, _| {
                next = next
                    .filter(|next| is_contiguous(header, *next))
                    .map(|_| header.next_offset());
                Ok(next.is_some())
            })?;
            if next.is_none() && !has_passed_damage {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
