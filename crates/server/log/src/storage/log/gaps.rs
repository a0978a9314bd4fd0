//! Finds offsets that are missing between the segments of a log.

use std::ops::Range;

use super::Log;
use crate::storage::errors::StorageError;

impl Log {
    /// Returns the gap before the last batch of a log that was recovered. Nothing vouches for that
    /// batch's base offset, so only the leader can tell such a gap from damage. It cannot if the replicas
    /// compact, because their gaps differ.
    #[doc(hidden)]
    pub fn gap_before_last_batch(&self) -> Option<Range<i64>> {
        let gap = self.all_segments().iter().rfind(|segment| segment.size_bytes() > 0)?.gap_before_last()?;
        (!self.may_be_compacted() && gap.end > self.log_start_offset() && gap.end < self.log_end_offset()).then_some(gap)
    }

    /// Returns whether a read from `offset` would skip a gap that remote storage may cover.
    #[doc(hidden)]
    pub fn is_in_unchecked_gap(&self, offset: i64) -> bool {
        if !self.has_unchecked_gaps() || self.config().cleanup_policy.compact {
            return false;
        }
        let Some((segment, next)) = self.floor_segment(offset).zip(self.higher_segment(offset)) else { return false };
        next.base_offset() > self.gaps_allowed_below() && segment.read_next_offset().is_ok_and(|end| end <= offset)
    }

    fn gaps_allowed_below(&self) -> i64 {
        self.cleaning.cleaned_to().unwrap_or(0).max(self.log_start_offset())
    }

    pub(super) fn may_be_compacted(&self) -> bool {
        self.config().cleanup_policy.compact || self.cleaning.cleaned_to().is_some()
    }

    /// Returns the gaps between segments that no compaction of this replica explains, in their
    /// order. Each is a hole, or was copied from a leader that had compacted its log.
    #[doc(hidden)]
    pub fn unexplained_gaps(&self) -> Result<Vec<Range<i64>>, StorageError> {
        if self.config().cleanup_policy.compact {
            return Ok(Vec::new());
        }
        let gaps_allowed_below = self.gaps_allowed_below();
        let mut gaps = Vec::new();
        for pair in self.all_segments().windows(2).filter(|pair| pair[1].base_offset() > gaps_allowed_below) {
            let end = self.note(pair[0].read_next_offset().and_then(|end| pair[0].release_files().map(|()| end)))?;
            gaps.extend(Some(end..pair[1].base_offset()).filter(|gap| !gap.is_empty()));
        }
        Ok(gaps)
    }
}
