//! Swaps a compacted segment in for its source segments. Source: `LocalLog.replaceSegments`.
//!
//! ```text
//!   x.log.cleaned --1--> x.log.swap --3--> x.log
//!   x.log, y.log  --2--> x.log.deleted, y.log.deleted
//! ```
//!
//! Invariant: once `.log.swap` is durable, loading finishes the replacement; before that, loading
//! undoes it.
//! Invariant: appends continue during the syncs, because they touch only the active segment.
//! Invariant: the map of segments and the positions of high watermark and last stable offset change
//! in one step, which `swaps` counts. A reader that saw only part of the change reads again.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::{Log, OffsetMetadata};
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::loader::{CLEANED_SUFFIX, SWAP_SUFFIX, finish_swap, segment_files};
use crate::storage::segment::Segment;

impl Log {
    /// Returns the epoch and offset of each producer's last data batch.
    pub(in crate::storage) fn last_data_offsets(&self) -> BTreeMap<i64, (i16, i64)> {
        self.writer().producers.last_data_offsets()
    }

    /// Replaces `old` by `new`, whose files end with `.cleaned`. Returns false and changes nothing
    /// if the log was truncated since the caller read `truncations`, or if a segment of `old` is
    /// gone.
    pub(in crate::storage) fn replace_segments(
        &self,
        old: &[Arc<Segment>],
        new: &Segment,
        truncations: u64,
    ) -> Result<bool, StorageError> {
        let _files = self.files.lock();
        self.check_open()?;
        let is_untouched = {
            let segments = self.segments();
            let is_known = |segment: &Arc<Segment>| {
                segments
                    .get(&segment.base_offset())
                    .is_some_and(|known| Arc::ptr_eq(known, segment))
            };
            self.offsets().truncations == truncations && old.iter().all(is_known)
        };
        if !is_untouched {
            return Ok(false);
        }

        self.note(self.replace(old, new))?;
        Ok(true)
    }

    /// Swaps `new` in for `old`, first on disk and then in memory.
    fn replace(&self, old: &[Arc<Segment>], new: &Segment) -> Result<(), StorageError> {
        let dir = self.dir();
        let base_offset = new.base_offset();
        // The active segment is never replaced, so there is a next one.
        let last_old = old.last().map_or(base_offset, |last| last.base_offset());
        let next_base_offset = self
            .higher_segment(last_old)
            .map_or(base_offset, |next| next.base_offset());

        // The new segment may end before the next one begins. Recovery would take that gap for a
        // hole if it lay after the sync marker. The cleaner has flushed all of these segments.
        self.unsynced_tail().advance(&dir, next_base_offset)?;

        self.swap_files(&dir, old, base_offset)?;
        let segment = Arc::new(Segment::open(
            &dir,
            base_offset,
            &self.config(),
            self.clock.now_ms(),
            false,
            "",
        )?);
        segment.set_end_offset(old.last().unwrap_or(&segment).end().offset);
        self.note_aborts(&segment);

        // The positions of the high watermark and the first unstable offset may be in `old`.
        let is_old = |base_offset: i64| {
            old.iter()
                .any(|segment| segment.base_offset() == base_offset)
        };
        let relocate = |known: OffsetMetadata| -> Result<OffsetMetadata, StorageError> {
            if !is_old(known.segment_base_offset) {
                return Ok(known);
            }
            if let Some(position) = segment.position_of(known.offset)? {
                return Ok(OffsetMetadata {
                    segment_base_offset: base_offset,
                    position,
                    ..known
                });
            }
            // The offset lies beyond the last batch, so its place is the beginning of the next
            // segment.
            Ok(OffsetMetadata {
                segment_base_offset: next_base_offset,
                position: 0,
                ..known
            })
        };

        // The writer lock keeps both offsets from changing.
        let mut writer = self.writer();
        let before = *self.offsets();
        let high_watermark = relocate(before.high_watermark)?;
        let first_unstable = before.first_unstable.map(relocate).transpose()?;
        {
            let mut segments = self.segments_mut();
            let mut offsets = self.offsets();
            for segment in old {
                segments.remove(&segment.base_offset());
            }
            segments.insert(base_offset, segment);
            offsets.high_watermark = high_watermark;
            offsets.first_unstable = first_unstable;
            offsets.swaps += 1;
        }

        // Only snapshots at the beginning of a segment are kept.
        for segment in old
            .iter()
            .filter(|segment| segment.base_offset() != base_offset)
        {
            self.delete_snapshot(&mut writer, segment.base_offset())?;
        }
        self.list_txn_indexes()
    }

    /// Does the three renames in the diagram above.
    fn swap_files(
        &self,
        dir: &Path,
        old: &[Arc<Segment>],
        base_offset: i64,
    ) -> Result<(), StorageError> {
        // The loader rolls back the swap if any `.cleaned` file remains, so all of these files must
        // be durable before the first rename.
        fs::sync_dir(dir)?;
        for cleaned in segment_files(dir, base_offset, CLEANED_SUFFIX).iter().rev() {
            let swap = fs::with_suffix(&cleaned.with_extension(""), SWAP_SUFFIX);
            fs::rename_unsynced(cleaned, &swap)?;
        }
        fs::sync_dir(dir)?;

        for segment in old {
            let mut writer = self.writer();
            let paths = self.mark_records_deleted(&mut writer, segment)?;
            self.mark_indexes_deleted(&mut writer, segment, paths)?;
        }

        finish_swap(dir, &segment_files(dir, base_offset, SWAP_SUFFIX))
    }
}
