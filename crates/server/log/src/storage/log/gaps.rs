//! Finds offsets that are missing between the segments of a log.

use std::ops::Range;

use super::Log;
use crate::storage::errors::StorageError;

impl Log {
    /// Returns the offset gap before the last batch of a recovered log. The CRC does not cover the
    /// base offset, so only a comparison with the leader can rule out corruption. That does not
    /// work for compacted logs, whose gaps differ between replicas.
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

    /// Returns the gaps between segments that local compaction did not cause, in offset order. Each
    /// is either lost data or was replicated from a compacted leader.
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
