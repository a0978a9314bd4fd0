//! Removes the files of deleted segments. Source: `LocalLog.deleteSegmentFiles`.
//!
//! Invariant: files are first renamed to `.deleted`. They are unlinked after
//! `file.delete.delay.ms`, once all readers (which may reopen them) have finished.
//! Invariant: segments are deleted one at a time, outermost first, and each `.log` file before its
//! indexes. So a crash leaves neither a hole nor a segment without its transaction index.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use super::{Log, WriterState};
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::segment::{DELETED_SUFFIX, INDEX_SUFFIX, Segment, segment_path};

/// The renamed files of a segment.
pub(super) struct DeletedFiles {
    /// The earliest time to unlink them (monotonic, ms).
    due_ms: u64,
    base_offset: i64,
    segment: Weak<Segment>,
    paths: Vec<PathBuf>,
}

impl DeletedFiles {
    /// Handles a rename of the log's directory, which also moves these files.
    pub(super) fn on_dir_renamed(self, dir: &Path) {
        if let Some(segment) = self.segment.upgrade() {
            segment.on_dir_renamed(dir);
        }
    }
}

impl Log {
    /// Renames the files of segments that were removed from the map, in this order, and schedules
    /// them for unlinking.
    pub(super) fn delete_files(
        &self,
        writer: &mut WriterState,
        segments: impl IntoIterator<Item = Arc<Segment>>,
    ) -> Result<(), StorageError> {
        for segment in segments {
            let paths = self.mark_records_deleted(writer, &segment)?;
            fs::sync_dir(&self.dir())?;
            self.mark_indexes_deleted(writer, &segment, paths)?;
            self.delete_snapshot(writer, segment.base_offset())?;
        }
        Ok(())
    }

    /// Renames the `.log` file of a segment. Returns the paths for [`Log::mark_indexes_deleted`].
    pub(super) fn mark_records_deleted(
        &self,
        writer: &mut WriterState,
        segment: &Segment,
    ) -> Result<Vec<PathBuf>, StorageError> {
        let base_offset = segment.base_offset();
        let mut paths = Vec::new();

        // This segment's files overwrite those of an earlier deleted one at the same offset.
        for earlier in writer
            .deleted
            .extract_if(.., |earlier| earlier.base_offset == base_offset)
        {
            if let Some(earlier_segment) = earlier.segment.upgrade() {
                earlier_segment.pin_files()?;
            }
            // The loader uses this file to detect a pending index deletion.
            let index = segment_path(&self.dir(), base_offset, INDEX_SUFFIX, DELETED_SUFFIX);
            fs::remove_file(&index)?;
            paths.extend(earlier.paths);
        }

        paths.extend(segment.mark_records_deleted()?);
        Ok(paths)
    }

    /// Renames the indexes of a segment, and schedules them and `paths` for unlinking.
    pub(super) fn mark_indexes_deleted(
        &self,
        writer: &mut WriterState,
        segment: &Arc<Segment>,
        mut paths: Vec<PathBuf>,
    ) -> Result<(), StorageError> {
        paths.extend(segment.mark_indexes_deleted()?);
        paths.sort();
        paths.dedup();
        self.schedule_unlink(
            writer,
            segment.base_offset(),
            Arc::downgrade(segment),
            paths,
        );
        Ok(())
    }

    /// Renames the producer snapshot at `offset`, if there is one, and schedules it for unlinking.
    pub(super) fn delete_snapshot(
        &self,
        writer: &mut WriterState,
        offset: i64,
    ) -> Result<(), StorageError> {
        if let Some(path) = writer.producers.mark_snapshot_deleted(offset)? {
            self.schedule_unlink(writer, offset, Weak::new(), vec![path]);
        }
        Ok(())
    }

    fn schedule_unlink(
        &self,
        writer: &mut WriterState,
        base_offset: i64,
        segment: Weak<Segment>,
        paths: Vec<PathBuf>,
    ) {
        let due_ms = self
            .clock
            .monotonic_ms()
            .saturating_add_signed(self.config().file_delete_delay_ms.max(0));
        writer.deleted.push(DeletedFiles {
            due_ms,
            base_offset,
            segment,
            paths,
        });
        self.chores.schedule_file_deletion(due_ms);
    }

    pub(super) fn end_delete_delay(&self) {
        for deleted in &mut self.writer().deleted {
            deleted.due_ms = 0;
        }
    }

    /// Unlinks deleted files whose `file.delete.delay.ms` has passed, unless they are still read.
    pub fn remove_deleted_files(&self) -> Result<(), StorageError> {
        let now_ms = self.clock.monotonic_ms();
        let is_any_due = self
            .writer()
            .deleted
            .iter()
            .any(|deleted| deleted.due_ms <= now_ms);
        if is_any_due {
            // After a crash, an index without its `.log` file would look like a lost segment.
            fs::sync_path(&self.dir())
                .inspect_err(|_| self.chores.schedule_file_deletion(now_ms))?;
        }

        loop {
            let mut writer = self.writer();
            let is_due = |deleted: &DeletedFiles| {
                deleted.due_ms <= now_ms && deleted.segment.strong_count() == 0
            };
            let waiting = writer.deleted.iter().filter(|deleted| !is_due(deleted));
            if let Some(due_ms) = waiting.map(|deleted| deleted.due_ms).min() {
                self.chores.schedule_file_deletion(due_ms);
            }

            let Some(index) = writer.deleted.iter().position(is_due) else {
                return Ok(());
            };
            let paths = writer.deleted.swap_remove(index).paths;

            // Unlink under the lock, so that no new segment can reuse the names. Holding the files
            // open defers the slow block deallocation until the lock is released.
            let open: Vec<_> = paths.iter().map(|path| fs::open(path)).collect();
            let removed = paths.iter().try_for_each(|path| fs::remove_file(path));
            drop((writer, open));
            if removed.is_err() {
                self.chores.schedule_file_deletion(now_ms);
                return removed;
            }
        }
    }
}
