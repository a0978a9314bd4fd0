//! Truncates a log's end and advances its start offset. Source: `UnifiedLog.truncateTo`.
//!
//! Invariant: a truncation changes the offsets in memory, then the checkpoints, then the files.

use std::sync::Arc;

use super::{Log, OffsetMetadata, WriterState};
use crate::storage::checkpoint::LOG_START_OFFSET_CHECKPOINT;
use crate::storage::errors::{ReadError, StorageError, ignore_disk_full};
use crate::storage::segment::{OffsetLookup, Segment};
use crate::storage::{dir_checkpoints, fs, loader};

impl Log {
    /// For DeleteRecords: moves the log start offset to `offset`, durably, and returns it. Fails
    /// with OFFSET_OUT_OF_RANGE if `offset` lies above the high watermark.
    pub fn delete_records_before(&self, offset: i64) -> Result<i64, ReadError> {
        let start = self.advance_log_start_offset(offset)?;
        self.sync_log_start_offset()?;
        Ok(start)
    }

    /// Like [`Log::delete_records_before`], but leaves the checkpoint to the caller.
    pub fn advance_log_start_offset(&self, offset: i64) -> Result<i64, ReadError> {
        let mut writer = self.lock_writer_if_open()?;
        let offsets = *self.offsets();
        if offset < 0 || offset > offsets.high_watermark.offset {
            let log_end_offset = offsets.log_end.offset;
            return Err(ReadError::OffsetOutOfRange {
                offset,
                log_start_offset: offsets.log_start_offset,
                log_end_offset,
            });
        }

        let moved = self.increment_log_start_offset(&mut writer, offset);
        self.fail_dir_unless_full(moved)?;
        Ok(self.log_start_offset())
    }

    /// Moves the log start offset forward, at most to the high watermark, for a follower whose
    /// leader did so or after a Raft snapshot. Returns whether it moved.
    pub fn maybe_increment_log_start_offset(&self, offset: i64) -> Result<bool, StorageError> {
        let mut writer = self.lock_writer_if_open()?;
        let offset = offset.min(self.high_watermark());
        let moved = self.increment_log_start_offset(&mut writer, offset);
        self.fail_dir_unless_full(moved)
    }

    /// Makes the log start offset durable.
    pub fn sync_log_start_offset(&self) -> Result<(), StorageError> {
        let _files = self.files.lock();
        self.check_open()?;
        self.note(self.checkpoint_log_start())
    }

    /// Deleting records must work on a full disk, so this leaves the files to a later write there.
    pub(super) fn checkpoint_log_start(&self) -> Result<(), StorageError> {
        ignore_disk_full(self.sync_topic_id_and_epochs())?;
        let checkpoints = &self.dir_health.checkpoints;
        let start = self.log_start_offset();
        // A concurrent DeleteRecords may have stored a higher offset.
        ignore_disk_full(checkpoints.set_unless(
            LOG_START_OFFSET_CHECKPOINT,
            &self.topic_partition,
            start,
            |entry| entry.unwrap_or(0) >= start,
        ))
    }

    /// Changes only the memory. The directory's checkpoint follows within a second.
    pub(super) fn increment_log_start_offset(
        &self,
        writer: &mut WriterState,
        offset: i64,
    ) -> Result<bool, StorageError> {
        if offset <= self.log_start_offset() {
            return Ok(false);
        }

        self.offsets().log_start_offset = offset;
        self.tier.forget_earlier_start();
        self.wake_tier();
        self.epochs().truncate_from_start(offset);
        self.dir_health.checkpoints.mark_starts_due();
        writer.producers.on_log_start_offset_incremented(offset);
        self.update_first_unstable(writer)?;
        Ok(true)
    }

    /// Truncates the log to end at or before `offset`. Returns whether anything was removed.
    pub fn truncate_to(&self, offset: i64) -> Result<bool, StorageError> {
        let (_files, mut writer) = self.lock_exclusively()?;
        self.check_not_negative(offset)?;
        if offset < self.local_log_start_offset() {
            self.check_space_for_reset()?;
        } else if let Some(segment) = self
            .floor_segment(offset)
            .filter(|_| offset < self.log_end_offset() && !self.records_count_when_flushed)
        {
            // The truncation syncs these indexes. A full disk must fail it before any change.
            self.fail_dir_unless_full(segment.write_indexes())?;
        }

        let truncated = self.truncate(&mut writer, offset);
        self.wake_tier();
        self.note(truncated)
    }

    pub(super) fn check_not_negative(&self, offset: i64) -> Result<(), StorageError> {
        if offset >= 0 {
            return Ok(());
        }
        let reason = std::io::Error::new(
            std::io::ErrorKind::InvalidInput,
            format!("a log cannot be truncated to offset {offset}"),
        );
        Err(StorageError::new(self.dir(), reason))
    }

    /// Truncates the log to end at or before `offset`. Returns whether anything was removed.
    pub(super) fn truncate(
        &self,
        writer: &mut WriterState,
        offset: i64,
    ) -> Result<bool, StorageError> {
        let log_end_offset = self.log_end_offset();
        if offset >= log_end_offset {
            // Still remove any empty epoch that starts at the log end.
            self.truncate_epochs(log_end_offset)?;
            return Ok(false);
        }

        if self.first_segment_base_offset() > offset {
            // The producer state is unknown within remote records, so a tiered log resets to its
            // start and the follower rebuilds it.
            self.start_at(writer, offset.min(self.log_start_offset()))?;
            return Ok(true);
        }

        let offset = self.damage_start_offset(offset)?;

        // Fail before any change, so that the caller can retry once the index is rebuilt.
        if let Some(segment) = self.floor_segment(offset) {
            segment.verify_txn_index_readable()?;
        }

        tracing::info!(topic_partition = %self.topic_partition, offset, "truncating the log");
        self.cleaning.on_truncated(offset);

        let active = self
            .floor_segment(offset)
            .expect("the first segment does not begin after the offset");

        let log_end = OffsetMetadata {
            offset,
            segment_base_offset: active.base_offset(),
            position: active.position_of(offset)?.unwrap_or(active.size_bytes()),
        };

        // Lower the high watermark first, so that readers stay out of the truncated range.
        {
            let mut offsets = self.offsets();
            offsets.truncations += 1;
            offsets.log_end = log_end;
            offsets.recovery_point = offsets.recovery_point.min(offset);
            offsets.log_start_offset = offsets.log_start_offset.min(offset);
            if offsets.high_watermark.offset >= offset {
                offsets.high_watermark = log_end;
                self.chores.note_high_watermark();
            }
        }

        let later = self.segments_mut().split_off(&(offset + 1));
        self.dir_health.checkpoints.lower_offsets(
            &dir_checkpoints::CHECKPOINT_FILES,
            &self.topic_partition,
            offset,
        )?;
        self.delete_files(writer, later.into_values().rev())?;
        active.truncate_to(offset, self.clock.now_ms())?;

        // Sync now: a later flush may be a no-op, and a crash could undo the truncation.
        active.flush()?;
        self.list_txn_indexes()?;
        self.truncate_epochs(offset)?;
        self.truncate_producer_state(writer, offset)?;
        Ok(true)
    }

    /// Rebuilds the producer state of a log that now ends at `offset`.
    fn truncate_producer_state(
        &self,
        writer: &mut WriterState,
        offset: i64,
    ) -> Result<(), StorageError> {
        let segments = self.segments().clone();
        loader::rebuild_producer_state(
            &mut writer.producers,
            &segments,
            self.log_start_offset(),
            offset,
            false,
        )?;

        // A stale producer snapshot must not survive a crash, or recovery would apply it.
        fs::sync_dir(&self.dir())?;

        // Reapply the high watermark, so that replayed markers below it count as replicated.
        writer
            .producers
            .on_high_watermark_updated(self.high_watermark());
        self.offsets().first_unstable = None;
        self.update_first_unstable(writer)
    }

    /// Tolerates a full disk if the next append writes the checkpoint first. Until then, loading
    /// removes the same epochs.
    fn truncate_epochs(&self, end_offset: i64) -> Result<(), StorageError> {
        // Wait for a write in progress, which may add such an epoch to the file.
        let epoch_file = self.epoch_file.lock();
        if !self.epochs().truncate_from_end(end_offset) {
            return Ok(());
        }
        drop(epoch_file);

        let written = self.sync_topic_id_and_epochs();
        if self.records_count_when_flushed {
            written
        } else {
            ignore_disk_full(written)
        }
    }

    pub(super) fn clear_epochs(&self) -> Result<(), StorageError> {
        self.epochs().clear();
        match Log::sync_small_files(&[self]) {
            // The metadata log cannot postpone a reset. A later flush writes the file again.
            Err(error) if error.is_full() && self.records_count_when_flushed => {
                let (path, _) = self.epochs().checkpoint();
                fs::remove_file(&path)
            }
            written => written,
        }
    }

    /// Rounds `offset` down to the start of any corrupt range it is in, to avoid leaving a hole.
    fn damage_start_offset(&self, offset: i64) -> Result<i64, StorageError> {
        if let Some(segment) = self.floor_segment(offset)
            && let OffsetLookup::Damage(damage) = segment.find(offset, segment.size_bytes())?
        {
            return Ok(damage.offsets.start.min(offset));
        }
        Ok(offset)
    }

    /// Deletes all records and restarts the log at `offset`.
    pub fn truncate_fully_and_start_at(&self, offset: i64) -> Result<(), StorageError> {
        let (_files, mut writer) = self.lock_exclusively()?;
        self.check_not_negative(offset)?;
        self.check_space_for_reset()?;
        let emptied = self.start_at(&mut writer, offset);
        self.wake_tier();
        self.note(emptied)
    }

    /// Like [`Log::truncate_fully_and_start_at`], for a log that is about to be filled again, so
    /// its files are not kept for `file.delete.delay.ms`. Returns false, and does nothing, while
    /// the log is being compacted or moved to another directory, which would keep the old records.
    pub fn clear_for_refill(&self, offset: i64) -> Result<bool, StorageError> {
        let Some(_exclusive) = self.cleaning.begin() else {
            return Ok(false);
        };
        self.truncate_fully_and_start_at(offset)?;
        self.end_delete_delay();
        self.note(self.remove_deleted_files()).map(|()| true)
    }

    /// Does the work of [`Log::truncate_fully_and_start_at`], under the locks of the caller.
    pub(super) fn start_at(
        &self,
        writer: &mut WriterState,
        offset: i64,
    ) -> Result<(), StorageError> {
        tracing::info!(topic_partition = %self.topic_partition, offset, "truncating the log fully");
        let (segment, old) = self.reset_segments_in_memory(offset, offset);
        self.dir_health.checkpoints.lower_offsets(
            &dir_checkpoints::CHECKPOINT_FILES,
            &self.topic_partition,
            offset,
        )?;
        self.delete_files(writer, old.into_values().rev())?;
        self.clear_epochs()?;
        writer.producers.truncate_fully_and_start_at(offset)?;

        if self.is_tiered() {
            // The old checkpoint entry would imply remote records before the new segment.
            self.dir_health.checkpoints.set(
                LOG_START_OFFSET_CHECKPOINT,
                &self.topic_partition,
                offset,
            )?;
        }

        self.dir_health.checkpoints.mark_starts_due();
        match segment.create_files() {
            // The metadata log's snapshot names the new start, and an append creates the files.
            Err(error) if error.is_full() && self.records_count_when_flushed => {}
            created => created?,
        }
        fs::sync_dir(&self.dir())
    }

    /// Replaces all segments with an empty segment at `offset`. Returns the new and old segments.
    /// Earlier remote records count as unstable until the caller restores the producer state.
    pub(super) fn reset_segments_in_memory(
        &self,
        log_start_offset: i64,
        offset: i64,
    ) -> (Arc<Segment>, loader::Segments) {
        self.tier.forget_earlier_start();
        self.cleaning.on_truncated(offset);

        let segment = Arc::new(Segment::new_empty(
            &self.dir(),
            offset,
            &self.config(),
            self.clock.now_ms(),
        ));
        let old = {
            let start = OffsetMetadata {
                offset,
                segment_base_offset: offset,
                position: 0,
            };
            let mut segments = self.segments_mut();
            let mut offsets = self.offsets();
            offsets.truncations += 1;
            offsets.log_start_offset = log_start_offset;
            offsets.log_end = start;
            offsets.high_watermark = start;
            offsets.first_unstable = (log_start_offset < offset).then_some(OffsetMetadata {
                offset: log_start_offset,
                ..start
            });
            offsets.recovery_point = offsets.recovery_point.min(offset);
            std::mem::replace(&mut *segments, [(offset, segment.clone())].into())
        };

        self.chores.note_high_watermark();
        (segment, old)
    }
}
