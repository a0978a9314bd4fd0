//! Makes a log durable: syncs, the recovery point, the clean close. Source: `UnifiedLog.flush`.
//!
//! Invariant: the recovery point moves only over synced records whose leader epochs are synced.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Log, WriterState};
use crate::storage::errors::{StorageError, ignore_disk_full};
use crate::storage::fs;
use crate::storage::segment::Segment;

impl Log {
    /// Syncs everything up to the log end offset and moves the recovery point.
    pub fn flush(&self) -> Result<(), StorageError> {
        self.dir_health.check()?;
        self.flush_below(i64::MAX)
    }

    /// Syncs the segments before the active one; a roll leaves this work to another thread.
    pub fn flush_rolled(&self) -> Result<(), StorageError> {
        let active_base_offset = {
            let _writer = self.lock_writer_if_open()?;
            self.active().base_offset()
        };
        if self.recovery_point() >= active_base_offset {
            return Ok(());
        }
        self.write_back(active_base_offset)?;
        self.flush_below(active_base_offset)
    }

    /// Waits for the writeback of the segments that begin below `end`.
    pub(in crate::storage) fn write_back(&self, end: i64) -> Result<(), StorageError> {
        let segments = self.segments_between(self.recovery_point().min(end), end);
        self.note(segments.iter().try_for_each(|segment| segment.write_back()))
    }

    /// Returns the segments that may hold offsets in `[start, end)`.
    fn segments_between(&self, start: i64, end: i64) -> Vec<Arc<Segment>> {
        let segments = self.segments();
        let from = segments
            .range(..=start)
            .next_back()
            .map_or(i64::MIN, |(base, _)| *base);
        segments
            .range(from..end)
            .map(|(_, segment)| segment.clone())
            .collect()
    }

    /// Syncs without holding the writer lock, so that appends continue.
    pub(super) fn flush_below(&self, limit: i64) -> Result<(), StorageError> {
        let snapshots = std::mem::take(&mut self.writer().producers.unsynced_snapshots);
        let flushed = self.sync(limit, &snapshots);
        self.fail_dir_unless_full(flushed)
    }

    pub(super) fn flush_segments(&self, writer: &mut WriterState) -> Result<(), StorageError> {
        let snapshots = std::mem::take(&mut writer.producers.unsynced_snapshots);
        self.sync(i64::MAX, &snapshots)
    }

    /// Syncs the producer `snapshots` and the segments below `limit`.
    pub(super) fn sync(&self, limit: i64, snapshots: &[PathBuf]) -> Result<(), StorageError> {
        snapshots.iter().try_for_each(|path| fs::sync_path(path))?;
        let has_new_names = !snapshots.is_empty();
        if !self.records_count_when_flushed || !self.has_unsynced_id_or_epochs() {
            return self.sync_segments(limit, has_new_names);
        }

        // Commits wait for the metadata log, so its epochs and records are synced concurrently.
        std::thread::scope(|scope| {
            let epoch_thread =
                std::thread::Builder::new().spawn_scoped(scope, || self.sync_topic_id_and_epochs());
            let segments_synced = self.sync_segments(limit, has_new_names);
            let epochs_synced = match epoch_thread {
                Ok(thread) => thread
                    .join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
                Err(_) => self.sync_topic_id_and_epochs(),
            };
            epochs_synced.and(segments_synced)
        })
    }

    /// Syncs the segments below `limit`. `has_new_names` forces a directory sync.
    pub(super) fn sync_segments(
        &self,
        limit: i64,
        mut has_new_names: bool,
    ) -> Result<(), StorageError> {
        let before = *self.offsets();
        let end = before.log_end.offset.min(limit);
        if end <= before.recovery_point {
            ignore_disk_full(self.sync_topic_id_and_epochs())?;
            if has_new_names {
                fs::sync_dir(&self.dir())?;
            }
            return Ok(());
        }

        let unflushed = self.segments_between(before.recovery_point, end);
        let mut indexes_are_complete = true;
        for segment in &unflushed {
            // The transaction index is created late, with the first aborted transaction.
            has_new_names |=
                segment.base_offset() >= before.recovery_point || segment.take_needs_dir_sync();
            let flush = || {
                if self.records_count_when_flushed {
                    segment.flush_records()
                } else {
                    segment.flush()
                }
            };

            match self.dir_health.flushes.time(flush) {
                // The records are durable, which is all that recovery needs. The recovery point
                // stays before this segment, so that recovery completes its indexes.
                Err(error) if error.is_full() => indexes_are_complete = false,
                flushed => flushed?,
            }
        }

        if has_new_names {
            fs::sync_dir(&self.dir())?;
        }
        if before.recovery_point == 0 {
            // The log directory's own entry in its parent has not been synced yet.
            fs::sync_parent(&self.dir())?;
        }

        match self.sync_topic_id_and_epochs() {
            // Recovery completes the epochs too.
            Err(error) if error.is_full() => indexes_are_complete = false,
            synced => synced?,
        }

        let now_ms = self.clock.monotonic_ms();
        {
            let mut offsets = self.offsets();
            offsets.last_flush_time_ms = now_ms;
            if limit > end
                && offsets.log_end.segment_base_offset != before.log_end.segment_base_offset
            {
                // The last segment was rolled concurrently, possibly after it was synced.
                drop(offsets);
                return self.sync_segments(end, has_new_names);
            }
            if indexes_are_complete && offsets.truncations == before.truncations {
                offsets.recovery_point = offsets.recovery_point.max(end);
            }
        }

        let mut tail = self.unsynced_tail();
        if self.closed.load(Ordering::Acquire) {
            return Ok(());
        }

        if has_new_names {
            self.list_txn_indexes()?;
        }

        // A segment that was rolled during this flush still has unsynced changes.
        let unsynced_from = self
            .recovery_point()
            .min(before.log_end.segment_base_offset);
        if let Some(segment) = self.floor_segment(unsynced_from) {
            tail.advance(&self.dir(), segment.base_offset())?;
        }
        Ok(())
    }

    /// Updates the stored list of the segments that have a transaction index.
    pub(super) fn list_txn_indexes(&self) -> Result<(), StorageError> {
        let mut list = self.txn_indexes.lock();
        list.update(
            &self.dir(),
            self.all_segments()
                .iter()
                .map(|segment| (segment.base_offset(), segment.aborted_count_to_list())),
        )
    }

    /// Returns the monotonic time of the last flush, ms.
    pub fn last_flush_time_ms(&self) -> u64 {
        self.offsets().last_flush_time_ms
    }

    /// Trims the padding if the log was idle since the last call. Returns whether any remains.
    pub(in crate::storage) fn remove_idle_padding(&self) -> Result<bool, StorageError> {
        let _writer = self.lock_writer_if_open()?;
        self.note(self.active().remove_idle_padding())
    }

    /// Closes the log at a clean stop, with a producer snapshot and complete, durable indexes. Call
    /// [`Log::flush`] first. The log must not be used afterwards.
    pub fn close(&self) -> Result<(), StorageError> {
        self.close_files(true)
    }

    /// Closes the log without syncing. The caller must sync the whole file system and then call
    /// [`Log::mark_synced`].
    pub(in crate::storage) fn close_unsynced(&self) -> Result<(), StorageError> {
        self.close_files(false)
    }

    fn close_files(&self, sync: bool) -> Result<(), StorageError> {
        let (_files, mut writer) = self.lock_exclusively()?;
        self.fail_dir_unless_full(self.sync_topic_id_and_epochs())?;
        self.closed.store(true, Ordering::Release);

        let closed = self.write_final_state(&mut writer, sync);
        self.dir_health.note(closed)
    }

    /// Writes the producer snapshot and the rest of the indexes, and releases the files.
    fn write_final_state(&self, writer: &mut WriterState, sync: bool) -> Result<(), StorageError> {
        writer.producers.take_snapshot(sync)?;
        let active = self.active();
        active.on_become_inactive()?;
        self.list_txn_indexes()?;

        // A clean shutdown skips recovery, so all indexes and directory entries must be durable.
        if sync && active.is_created() {
            active.flush()?;
            fs::sync_dir(&self.dir())?;
        }

        for segment in &self.all_segments() {
            segment.write_indexes()?;
            segment.release_files()?;
        }
        Ok(())
    }

    /// Marks a closed log as fully synced.
    pub(in crate::storage) fn mark_synced(&self) {
        let mut offsets = self.offsets();
        offsets.recovery_point = offsets.log_end.offset;
    }

    pub(in crate::storage) fn is_dirty(&self) -> bool {
        self.recovery_point() < self.log_end_offset()
    }
}
