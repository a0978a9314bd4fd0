//! Local retention of tiered logs. Source: `UnifiedLog.deletableSegments`.
//!
//! Invariant: only segments confirmed in remote storage are deleted. The log start is unchanged.
//! Invariant: the producer snapshot at the new local start is synced first, because it is the only
//! local record of the transactions open there.

use std::sync::Arc;

use super::Log;
use super::tier::TierConfig;
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::segment::Segment;

impl Log {
    /// Applies `local.retention.*`, and returns the number of deleted segments.
    pub(super) fn delete_uploaded(&self, tier: &TierConfig) -> Result<usize, StorageError> {
        let segments = self.all_segments();
        let due = self.count_expired_segments(&segments, tier)?;
        let count = due.min(self.count_uploaded(&segments, self.confirmed_offset()));
        self.delete_locally(&segments, count)?;

        let mut writer = self.writer();
        if due == segments.len()
            && Arc::ptr_eq(&self.active(), &segments[due - 1])
            && self.active().size_bytes() > 0
            && self.high_watermark() == self.log_end_offset()
        {
            // Roll, because only closed segments can be uploaded.
            self.roll_at(&mut writer, &self.config(), self.log_end_offset())?;
        }
        Ok(count)
    }

    /// Returns the last offset whose local deletion only awaits [`Log::confirm_remote`].
    pub fn offset_awaiting_confirmation(&self) -> Option<i64> {
        let tier = self.tier_config()?;
        let segments = self.all_segments();
        // Ignore errors here. The next deletion will hit and report them.
        let count = self
            .count_expired_segments(&segments, &tier)
            .ok()?
            .min(self.count_uploaded(&segments, i64::MAX));

        let last_offset = segments[count].base_offset() - 1;
        (count > 0 && last_offset > self.confirmed_offset()).then_some(last_offset)
    }

    /// Deletes local segments through the last corrupt one that is uploaded, so that reads use
    /// remote storage. Returns whether there is such a segment.
    pub fn delete_damaged_if_uploaded(&self) -> bool {
        let segments = self.all_segments();
        let is_uploaded = segments[..self.count_uploaded(&segments, i64::MAX)]
            .iter()
            .any(|segment| segment.is_damaged());
        if is_uploaded {
            self.tier.set_deletes_damaged_segments(true);
            // The error can be ignored, because it has already taken the directory offline.
            let _ = self.delete_old_segments();
            self.wake_tier();
        }
        is_uploaded
    }

    /// Deletes the local segments that end by `offset`. They must be uploaded.
    pub fn delete_local_before(&self, offset: i64) -> Result<(), StorageError> {
        let _files = self.files.lock();
        self.check_open()?;
        let segments = self.all_segments();
        let count = segments
            .iter()
            .skip(1)
            .take_while(|next| self.is_tiered() && next.base_offset() <= offset)
            .count();
        self.fail_dir_unless_full(self.delete_locally(&segments, count))
    }

    /// Counts the oldest segments due for local deletion. May include the first non-uploaded one.
    fn count_expired_segments(
        &self,
        segments: &[Arc<Segment>],
        tier: &TierConfig,
    ) -> Result<usize, StorageError> {
        let uploaded = self.count_uploaded(segments, i64::MAX);
        let mut surplus = u64::try_from(tier.local_retention_bytes)
            .map_or(0, |limit| self.size_bytes().saturating_sub(limit));

        let mut due = 0;
        for segment in &segments[..=uploaded] {
            let size = segment.size_bytes();
            let is_due = !tier.copy_disable
                && (surplus >= size.max(1) || self.is_older(segment, tier.local_retention_ms)?);
            if !is_due {
                break;
            }
            surplus = surplus.saturating_sub(size);
            due += 1;
        }

        let last_damaged = segments[..uploaded]
            .iter()
            .rposition(|segment| segment.is_damaged())
            .filter(|_| self.tier.deletes_damaged_segments());
        Ok(due.max(last_damaged.map_or(0, |index| index + 1)))
    }

    /// Returns how many of the first segments are closed, committed, uploaded and end by
    /// `last_offset`.
    fn count_uploaded(&self, segments: &[Arc<Segment>], last_offset: i64) -> usize {
        let Some(highest) = self.highest_remote_offset() else {
            return 0;
        };
        let end = self.high_watermark().min(highest.min(last_offset) + 1);
        segments
            .iter()
            .skip(1)
            .take_while(|next| next.base_offset() <= end)
            .count()
    }

    fn is_older(&self, segment: &Segment, limit_ms: i64) -> Result<bool, StorageError> {
        if limit_ms < 0 {
            return Ok(false);
        }
        let now_ms = self.clock.now_ms();
        let timestamp = segment.largest_timestamp()?;
        // A future timestamp must not block the deletion of all later segments.
        let written_ms = if timestamp > now_ms && segment.is_created() {
            fs::modified_ms(segment.path())?
        } else {
            timestamp
        };
        Ok(now_ms.saturating_sub(written_ms) > limit_ms)
    }

    /// Deletes the first `count` of all `segments`.
    fn delete_locally(&self, segments: &[Arc<Segment>], count: usize) -> Result<(), StorageError> {
        if count == 0 {
            return Ok(());
        }

        // Sync each snapshot, because a crash could make any of these segments the first.
        for next in &segments[1..=count] {
            self.snapshot_at(&mut self.writer(), next.base_offset())?;
            let path = self.writer().producers.snapshot_path(next.base_offset());
            fs::sync_path(&path)?;
        }

        let local_start = segments[count].base_offset();
        if self.recovery_point() < local_start {
            // Recovery cannot read the epochs of deleted batches.
            self.sync_topic_id_and_epochs()?;
        }
        fs::sync_dir(&self.dir())?;

        tracing::info!(
            topic_partition = %self.topic_partition,
            count,
            local_start,
            "deleting local copies of uploaded segments"
        );
        self.tier.set_deletes_damaged_segments(false);
        self.remove_oldest(segments[..count].to_vec())
    }
}
