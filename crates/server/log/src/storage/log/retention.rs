//! Retention: which segments are deleted. Source: `UnifiedLog.deleteOldSegments`.
//!
//! Retention holds the `files` lock throughout, and the writer lock only between its syncs.

use std::sync::Arc;

use super::Log;
use crate::storage::config::LogConfig;
use crate::storage::errors::{StorageError, ignore_disk_full};
use crate::storage::fs;
use crate::storage::segment::Segment;

/// How much of retention to apply.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// Only moves the log start offset in memory, as DeleteRecords does.
    StartOffset,
    Segments,
}

impl Log {
    /// Applies retention: always by log start offset, and by time and size if the policy includes
    /// delete. Returns the number of deleted segments.
    pub fn delete_old_segments(&self) -> Result<usize, StorageError> {
        self.apply_retention(Extent::Segments)
    }

    /// Moves the log start offset past the records that [`Log::delete_old_segments`] would delete,
    /// and leaves the checkpoint to the caller. Does nothing in a tiered log.
    pub(in crate::storage) fn expire_old_records(&self) -> Result<(), StorageError> {
        self.apply_retention(Extent::StartOffset).map(drop)
    }

    fn apply_retention(&self, extent: Extent) -> Result<usize, StorageError> {
        let _files = self.files.lock();
        self.check_open()?;
        let deleted = self.delete_past_retention(extent);
        self.fail_dir_unless_full(deleted)
    }

    /// Deletes segments by log start offset, then by size and by age. Returns how many.
    fn delete_past_retention(&self, extent: Extent) -> Result<usize, StorageError> {
        if self.is_frozen() || (extent == Extent::StartOffset && self.is_tiered()) {
            return Ok(0);
        }

        let config = self.config();
        let log_start_offset = self.log_start_offset();
        let before_start =
            |_: &Segment, next: Option<i64>| Ok(next.is_some_and(|next| next <= log_start_offset));
        let mut deleted = self.delete_while(&config, extent, "log start offset", before_start)?;

        if let Some(tier) = self.tier_config() {
            deleted += self.delete_uploaded(&tier)?;
            // With uploads disabled, `retention.*` applies locally once all remote data has
            // expired.
            if !tier.copy_disable || log_start_offset < self.first_segment_base_offset() {
                return Ok(deleted);
            }
        }

        if !config.cleanup_policy.delete {
            return Ok(deleted);
        }

        // A negative `retention.bytes` means no limit.
        if let Ok(limit) = u64::try_from(config.retention_bytes) {
            let mut surplus = self.size_bytes().saturating_sub(limit);
            deleted += self.delete_while(&config, extent, "retention.bytes", |segment, _| {
                let size = segment.size_bytes();
                let breached = surplus > 0 && surplus >= size;
                if breached {
                    surplus -= size;
                }
                Ok(breached)
            })?;
        }

        if config.retention_ms >= 0 {
            let now_ms = self.clock.now_ms();
            let is_old = |segment: &Segment| {
                Ok::<_, StorageError>(now_ms - segment.largest_timestamp()? > config.retention_ms)
            };
            // A truncated time index makes a segment look older than it is, so check again.
            let expired = |segment: &Segment, _| {
                if !is_old(segment)? {
                    return Ok(false);
                }
                segment.verify_max_timestamp()?;
                is_old(segment)
            };
            deleted += self.delete_while(&config, extent, "retention.ms", expired)?;
        }

        Ok(deleted)
    }

    /// Deletes the oldest segments below the high watermark while `breached` returns true.
    /// `breached` also receives the next segment's base offset.
    fn delete_while(
        &self,
        config: &LogConfig,
        extent: Extent,
        reason: &str,
        mut breached: impl FnMut(&Segment, Option<i64>) -> Result<bool, StorageError>,
    ) -> Result<usize, StorageError> {
        // An append must not reach the active segment between its expiry and its roll.
        let mut writer = self.writer();
        let high_watermark = self.high_watermark();
        let segments = self.all_segments();
        let mut deletable = Vec::new();
        for (index, segment) in segments.iter().enumerate() {
            let next = segments.get(index + 1).map(|next| next.base_offset());
            let upper_bound = next.unwrap_or_else(|| self.log_end_offset());
            let is_last_and_empty = next.is_none() && segment.size_bytes() == 0;
            if high_watermark < upper_bound || is_last_and_empty || !breached(segment, next)? {
                break;
            }
            deletable.push(segment.clone());
        }

        // The log always needs an active segment.
        if deletable.len() == segments.len() && extent == Extent::Segments {
            match self.roll_at(&mut writer, config, self.log_end_offset()) {
                // No space to roll: keep the active segment, and delete the others to free space.
                Err(error) if error.is_full() && deletable.len() > 1 => drop(deletable.pop()),
                rolled => rolled?,
            }
        }

        let count = deletable.len();
        let Some(last) = deletable.last() else {
            return Ok(0);
        };
        let new_start = self
            .higher_segment(last.base_offset())
            .map_or(self.log_end_offset(), |next| next.base_offset());
        let has_moved = self.increment_log_start_offset(&mut writer, new_start)?;
        drop(writer);
        if has_moved {
            self.chores.mark_log_start_advanced(&self.topic_partition);
        }

        let topic_partition = &self.topic_partition;
        if extent == Extent::StartOffset {
            if has_moved {
                tracing::info!(%topic_partition, reason, new_start, "expiring old records");
            }
            return Ok(0);
        }
        tracing::info!(%topic_partition, count, reason, new_start, "deleting old segments");

        // Until the checkpoint follows, the epochs and the next segment's name record the start.
        ignore_disk_full(self.sync_topic_id_and_epochs())?;
        fs::sync_dir(&self.dir())?;
        if self.is_tiered() {
            // After a crash, an older checkpoint would imply that these records are in remote
            // storage.
            self.checkpoint_log_start()?;
        }
        self.remove_oldest(deletable).map(|()| count)
    }

    /// Takes the first segments out of the log and deletes their files.
    pub(super) fn remove_oldest(&self, deletable: Vec<Arc<Segment>>) -> Result<(), StorageError> {
        {
            let _writer = self.writer();
            let mut map = self.segments_mut();
            for segment in &deletable {
                map.remove(&segment.base_offset());
            }
        }

        let delete = |segment: &Arc<Segment>| {
            let paths = self.mark_records_deleted(&mut self.writer(), segment)?;
            fs::sync_dir(&self.dir())?;
            self.mark_indexes_deleted(&mut self.writer(), segment, paths)?;
            self.delete_snapshot(&mut self.writer(), segment.base_offset())
        };
        // A full disk is fatal here too, because a leftover segment would create a hole.
        self.note(deletable.iter().try_for_each(delete))
    }
}
