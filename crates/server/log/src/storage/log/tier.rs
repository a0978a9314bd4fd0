//! The offsets of a log whose older records are in a remote store (KIP-405). Source: `UnifiedLog`.
//!
//! ```text
//!   log start          local start     highest remote offset          log end
//!       |------------------|------ store ------|                         |
//!                          |------------------------ disk ---------------|
//! ```
//!
//! A log is loaded before its topic config is known. It opens as an untiered log, but keeps the
//! evidence of an earlier start until the first config arrives.
//!
//! Invariant: the leader epochs reach back to the log start, unless their file was lost.
//! Invariant: the highest remote offset is unknown after each truncation.

use std::sync::OnceLock;

use parking_lot::{Mutex, MutexGuard};

use super::Log;
use crate::storage::errors::{StorageError, ignore_disk_full};
use crate::storage::tier_markers::{self, TierMarkers};

/// The configs of a tiered topic. Times are in milliseconds, sizes in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierConfig {
    /// `local.retention.ms`, with -2 resolved to `retention.ms`. Negative for no limit.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`, with -2 resolved to `retention.bytes`. Negative for no limit.
    pub local_retention_bytes: i64,
    /// `remote.log.copy.disable`.
    pub copy_disable: bool,
    /// `remote.copy.lag.ms`.
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`.
    pub copy_lag_bytes: i64,
    /// `remote.upload.interval.ms`. Negative for never.
    pub upload_interval_ms: i64,
    /// `follower.fetch.last.tiered.offset.enable`.
    pub skips_uploaded: bool,
}

impl Default for TierConfig {
    /// Kafka's defaults.
    fn default() -> TierConfig {
        TierConfig {
            local_retention_ms: 7 * 24 * 60 * 60 * 1000,
            local_retention_bytes: -1,
            copy_disable: false,
            copy_lag_ms: 0,
            copy_lag_bytes: -1,
            upload_interval_ms: -1,
            skips_uploaded: false,
        }
    }
}

/// The epochs and offsets of a replica at one moment.
#[derive(Clone, Debug)]
pub struct ReplicaHistory {
    /// Each leader epoch with its first offset. The last may have no record yet.
    pub epochs: Vec<(i32, i64)>,
    pub log_start_offset: i64,
    pub local_log_start_offset: i64,
    pub last_stable_offset: i64,
    pub high_watermark: i64,
    pub log_end_offset: i64,
    truncations: u64,
}

impl ReplicaHistory {
    /// Returns whether the epochs cover all remote-only records. If not, a remote segment before
    /// the first epoch may still belong to this log.
    pub fn is_complete(&self) -> bool {
        self.log_start_offset == self.local_log_start_offset
            || self
                .epochs
                .first()
                .is_some_and(|&(_, start)| start <= self.log_start_offset)
    }
}

/// The tiering state, allocated on demand. No other lock is taken while it is held.
#[derive(Default)]
pub(super) struct LazyTierState(OnceLock<Box<Mutex<TierState>>>);

#[derive(Clone, Copy, Default)]
struct TierState {
    config: Option<TierConfig>,
    /// The log start offset to use if the topic config later shows that the log is tiered.
    earlier_start: Option<i64>,
    markers: TierMarkers,
    /// The highest remote offset, and the truncation count at which it is valid.
    highest_remote: Option<(i64, u64)>,
    /// The last offset confirmed in remote storage, with its truncation count.
    confirmed: Option<(i64, u64)>,
    /// No replica can repair the log, so corrupt segments are deleted locally once uploaded.
    deletes_damaged_segments: bool,
    is_frozen: bool,
    /// Whether the gaps between local segments have been checked against remote storage.
    has_checked_gaps: bool,
}

impl LazyTierState {
    pub(super) fn from_markers(earlier_start: Option<i64>, markers: TierMarkers) -> LazyTierState {
        let tier = LazyTierState::default();
        if earlier_start.is_some() || markers != TierMarkers::default() {
            *tier.lock() = TierState {
                earlier_start,
                markers,
                ..TierState::default()
            };
        }
        tier
    }

    fn get(&self) -> TierState {
        self.0
            .get()
            .map_or_else(TierState::default, |_| *self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, TierState> {
        self.0.get_or_init(Box::default).lock()
    }

    pub(super) fn deletes_damaged_segments(&self) -> bool {
        self.get().deletes_damaged_segments
    }

    pub(super) fn set_deletes_damaged_segments(&self, deletes_damaged_segments: bool) {
        self.lock().deletes_damaged_segments = deletes_damaged_segments;
    }

    /// Discards the start offset found at load time, because the log start has moved.
    pub(super) fn forget_earlier_start(&self) {
        if self.0.get().is_some() {
            self.lock().earlier_start = None;
        }
    }
}

impl Log {
    pub fn tier_config(&self) -> Option<TierConfig> {
        self.tier.get().config
    }

    pub fn is_tiered(&self) -> bool {
        self.tier_config().is_some()
    }

    /// Sets whether and how the log is tiered. With `None` the log start moves to the local start
    /// permanently, so the caller's metadata must be current.
    pub fn set_tier_config(&self, config: Option<TierConfig>) -> Result<(), StorageError> {
        if config.is_none() {
            self.set_lost_end(false)?;
        }

        let known = self.tier.get();
        let is_unchanged = known.config == config
            && known.earlier_start.is_none()
            && known.markers.was_tiered == config.is_some();
        if is_unchanged {
            return Ok(());
        }

        let (_files, mut writer) = self.lock_exclusively()?;
        if config.is_some() {
            if !known.markers.was_tiered {
                self.note(tier_markers::write_tiered_marker(&self.dir(), true))?;
            }

            self.cleaning.abort();
            let mut offsets = self.offsets();
            let mut tier = self.tier.lock();
            if let Some(earlier_start) = tier.earlier_start.take() {
                offsets.log_start_offset = earlier_start;
            }
            tier.config = config;
            tier.markers.was_tiered = true;
            drop((offsets, tier));

            // An open transaction may begin in the remote records.
            self.note(self.update_first_unstable(&writer))?;
        } else {
            let start = self.local_log_start_offset();
            if self.note(self.increment_log_start_offset(&mut writer, start))? {
                self.note(self.checkpoint_log_start())?;
                tracing::warn!(
                    "{} is no longer tiered, so it now starts at offset {start}",
                    self.topic_partition
                );
                self.chores.mark_log_start_advanced(&self.topic_partition);
            }

            // Older epochs would make the next load assume that remote records exist.
            self.epochs().truncate_from_start(start);
            self.note(ignore_disk_full(self.sync_topic_id_and_epochs()))?;
            if known.markers.was_tiered {
                self.note(tier_markers::write_tiered_marker(&self.dir(), false))?;
            }
            *self.tier.lock() = TierState::default();
        }

        self.dir_health.checkpoints.mark_starts_due();
        Ok(())
    }

    /// On a node without remote storage, blocks retention, moves and rebuilds until tiering ends.
    pub fn freeze(&self) {
        self.tier.lock().is_frozen = true;
    }

    pub fn is_frozen(&self) -> bool {
        self.tier.get().is_frozen
    }

    /// Returns whether remote storage may have records past the log end. The flag is persisted.
    pub fn has_lost_end(&self) -> bool {
        self.tier.get().markers.has_lost_end
    }

    /// Returns whether the log is tiered, or was when its node last ran.
    pub fn was_tiered(&self) -> bool {
        self.tier.get().markers.was_tiered
    }

    pub fn set_lost_end(&self, has_lost_end: bool) -> Result<(), StorageError> {
        if self.has_lost_end() != has_lost_end {
            let _writer = self.lock_writer_if_open()?;
            self.note(tier_markers::write_missing_tail_marker(
                &self.dir(),
                has_lost_end,
            ))?;
            self.tier.lock().markers.has_lost_end = has_lost_end;
        }
        Ok(())
    }

    /// Returns whether the log has, or may have, records that exist only in remote storage.
    pub fn relies_on_store(&self) -> bool {
        self.earliest_start() < self.local_log_start_offset()
    }

    /// Returns the first offset that can be read from the disk.
    pub fn local_log_start_offset(&self) -> i64 {
        self.first_segment_base_offset()
            .max(self.log_start_offset())
    }

    /// Returns the log start offset, assuming that a log with an unknown config is tiered.
    pub(in crate::storage) fn earliest_start(&self) -> i64 {
        self.tier
            .get()
            .earlier_start
            .unwrap_or_else(|| self.log_start_offset())
    }

    pub fn has_unchecked_gaps(&self) -> bool {
        let tier = self.tier.get();
        tier.config.is_some() && !tier.has_checked_gaps
    }

    pub fn mark_gaps_checked(&self) {
        self.tier.lock().has_checked_gaps = true;
    }

    pub fn history(&self) -> ReplicaHistory {
        let segments = self.segments();
        let epochs = self.epochs();
        let offsets = self.offsets();

        let first_base_offset = segments.keys().next().copied().unwrap_or(0);
        ReplicaHistory {
            // Skip epochs past the log end, which a concurrent truncation has not removed yet.
            epochs: epochs
                .entries()
                .iter()
                .copied()
                .take_while(|&(_, start)| start <= offsets.log_end.offset)
                .collect(),
            log_start_offset: offsets.log_start_offset,
            local_log_start_offset: first_base_offset.max(offsets.log_start_offset),
            last_stable_offset: offsets.last_stable().offset,
            high_watermark: offsets.high_watermark.offset,
            log_end_offset: offsets.log_end.offset,
            truncations: offsets.truncations,
        }
    }

    /// Returns the last offset that is uploaded, -1 if there is none, or `None` if that is unknown.
    pub fn highest_remote_offset(&self) -> Option<i64> {
        self.tier
            .get()
            .highest_remote
            .filter(|&(_, truncations)| truncations == self.truncations())
            .map(|(offset, _)| offset)
    }

    /// Marks the records from the local start up to `offset` as uploaded. Returns false if the log
    /// is not tiered, or was truncated after `history` was captured.
    pub fn set_highest_remote_offset(&self, history: &ReplicaHistory, offset: Option<i64>) -> bool {
        let offsets = self.offsets();
        let mut tier = self.tier.lock();
        let is_current = tier.config.is_some() && history.truncations == offsets.truncations;
        if is_current {
            // Later appends may diverge from the remote segments.
            tier.highest_remote =
                offset.map(|offset| (offset.min(history.log_end_offset - 1), history.truncations));
        }
        is_current
    }

    /// Confirms that the uploads up to `through` exist in remote storage, so local retention may
    /// delete them. Returns false if the log is not tiered, or was truncated after `history` was
    /// captured.
    pub fn confirm_remote(&self, history: &ReplicaHistory, through: i64) -> bool {
        let offsets = self.offsets();
        let mut tier = self.tier.lock();
        let is_current = tier.config.is_some() && history.truncations == offsets.truncations;
        if is_current {
            tier.confirmed = Some((through.min(history.log_end_offset - 1), history.truncations));
        }
        is_current
    }

    pub(super) fn confirmed_offset(&self) -> i64 {
        self.tier
            .get()
            .confirmed
            .filter(|&(_, truncations)| truncations == self.truncations())
            .map_or(-1, |(offset, _)| offset)
    }

    /// Wakes the tiering task for this log.
    pub(in crate::storage) fn wake_tier(&self) {
        if self.is_tiered() {
            self.chores.mark_rolled(&self.topic_partition);
        }
    }

    /// Inherits the tiering state of the log that this copy replaces.
    pub(in crate::storage) fn continue_tier_of(&self, other: &Log) -> Result<(), StorageError> {
        if let Some(config) = other.tier_config() {
            self.set_tier_config(Some(config))?;
            self.set_lost_end(other.has_lost_end())?;
            self.set_highest_remote_offset(&self.history(), other.highest_remote_offset());
        }
        Ok(())
    }

    /// Returns the first offset to upload, or `None` if the log is not tiered or that is unknown.
    pub(super) fn earliest_pending_upload(&self) -> Option<i64> {
        let start = self.log_start_offset();
        match self.highest_remote_offset() {
            Some(highest @ 0..) => Some(start.max(highest + 1)),
            _ if self.is_tiered() && start == self.local_log_start_offset() => Some(start),
            _ => None,
        }
    }
}
