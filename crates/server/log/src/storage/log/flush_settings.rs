//! Implements `flush.messages` and `flush.ms`. Sources: `UnifiedLog.append`,
//! `LogManager.flushDirtyLogs`.
//!
//! A sync is *due* while at least `flush.messages` records are unsynced. Without a [`Syncer`], the
//! append syncs inline, as in Kafka. With a syncer, the sync runs in the background, so concurrent
//! appends share one fsync (group commit).
//!
//! Invariant: while a sync is due, no record after the last sync is acknowledged or committed
//! ([`Log::settled_end_offset`]).
//!
//! Differs: a `flush.messages` sync skips the indexes and producer state, so it does not advance
//! the recovery point. Recovery rebuilds both from the records.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, MutexGuard};

use ottla_wire::internal::sync::Mutex;

use super::{Log, WriterState};
use crate::storage::config::LogConfig;
use crate::storage::errors::StorageError;
use crate::storage::fs::{self, sync_rule::block_for_sync};
use crate::storage::partition_metadata::PARTITION_METADATA;
use crate::storage::segment::Segment;

/// The `flush.messages` and `flush.ms` value that disables flushing.
const NEVER_FLUSH: i64 = i64::MAX;

/// Syncs a log on another thread. The log calls it while it holds locks, so it must not wait.
pub trait Syncer: Send + Sync {
    /// Schedules a call of [`Log::sync_if_due`].
    fn sync_soon(&self);

    /// Schedules a call of [`Log::flush`] within `delay_ms`.
    fn flush_within(&self, delay_ms: u64);
}

/// A log's synced offset and its background syncer.
pub(super) struct SyncTracker {
    /// `flush.messages`, cached because every high watermark update reads it.
    flush_messages: AtomicI64,
    state: Mutex<SyncState>,
}

#[derive(Clone)]
struct SyncState {
    syncer: Option<Arc<dyn Syncer>>,
    /// The truncation count at which the following fields are valid.
    truncations: u64,
    /// The records below this offset are synced.
    end_offset: i64,
    /// Directory entries are synced up to this base offset. Unknown until this process has synced.
    dir_synced_to: Option<i64>,
}

impl SyncTracker {
    pub(super) fn new(config: &LogConfig, recovery_point: i64) -> SyncTracker {
        let state = SyncState {
            syncer: None,
            truncations: 0,
            end_offset: recovery_point,
            dir_synced_to: None,
        };
        SyncTracker {
            flush_messages: AtomicI64::new(config.flush_messages),
            state: Mutex::new(state),
        }
    }

    fn state(&self) -> MutexGuard<'_, SyncState> {
        self.state.lock()
    }

    fn syncer(&self) -> Option<Arc<dyn Syncer>> {
        self.state().syncer.clone()
    }
}

pub(super) fn requires_syncs(config: &LogConfig) -> bool {
    config.flush_messages != NEVER_FLUSH || config.flush_ms != NEVER_FLUSH
}

impl Log {
    /// Returns whether `flush.messages` or `flush.ms` is set.
    #[doc(hidden)]
    pub fn has_flush_settings(&self) -> bool {
        requires_syncs(&self.config())
    }

    /// Delegates the syncs required by `flush.messages` and `flush.ms` to `syncer`.
    #[doc(hidden)]
    pub fn set_syncer(&self, syncer: Arc<dyn Syncer>) {
        // The lock excludes appends that are syncing inline.
        let _writer = self.writer();
        self.syncs.state().syncer = Some(Arc::clone(&syncer));
        self.request_sync(&*syncer, &self.config());
    }

    /// Applies changed flush settings, including to already appended records.
    pub(super) fn update_flush_settings(&self, config: &LogConfig) {
        self.syncs
            .flush_messages
            .store(config.flush_messages, Ordering::Release);
        if let Some(syncer) = self.syncs.syncer() {
            self.request_sync(&*syncer, config);
        }
    }

    /// Called at the end of an append to a log with flush settings.
    pub(super) fn apply_flush_settings(
        &self,
        writer: &mut WriterState,
        config: &LogConfig,
    ) -> Result<(), StorageError> {
        match self.syncs.syncer() {
            Some(syncer) => self.request_sync(&*syncer, config),
            None if self.log_end_offset() - self.recovery_point() >= config.flush_messages => {
                block_for_sync(|| self.flush_segments(writer))?
            }
            None => {}
        }
        Ok(())
    }

    fn request_sync(&self, syncer: &dyn Syncer, config: &LogConfig) {
        if self.is_sync_due() {
            syncer.sync_soon();
        }
        // With `flush.messages=1`, the `flush.ms` timer is unnecessary.
        if config.flush_ms != NEVER_FLUSH && config.flush_messages > 1 && self.is_dirty() {
            syncer.flush_within(config.flush_ms.max(0).cast_unsigned());
        }
    }

    fn is_sync_due(&self) -> bool {
        self.synced_end_if_due().is_some()
    }

    /// Returns the end of the synced records, if `flush.messages` or more follow it.
    fn synced_end_if_due(&self) -> Option<i64> {
        let offsets = *self.offsets();
        let state = self.syncs.state();
        // A truncation invalidates the synced offset, because offsets are reused.
        let end_offset = if state.truncations == offsets.truncations {
            state.end_offset
        } else {
            0
        };

        let unsynced_count = offsets.log_end.offset - end_offset;
        let is_due = unsynced_count >= self.syncs.flush_messages.load(Ordering::Acquire);
        is_due.then_some(end_offset)
    }

    /// Returns the offset below which `flush.messages` lets the leader acknowledge records.
    #[doc(hidden)]
    pub fn settled_end_offset(&self) -> i64 {
        // Read the end offset first, to exclude appends that race with the check below.
        let log_end_offset = self.log_end_offset();
        self.synced_end_if_due().unwrap_or(log_end_offset)
    }

    /// Like [`Log::maybe_increment_high_watermark`], but stops at records that await a sync.
    #[doc(hidden)]
    #[inline]
    pub fn maybe_commit(&self, offset: i64) -> bool {
        let waits_for_sync = self.syncs.flush_messages.load(Ordering::Acquire) != NEVER_FLUSH;
        let committable = if waits_for_sync {
            self.committable_offset(offset)
        } else {
            offset
        };
        self.maybe_increment_high_watermark(committable)
    }

    fn committable_offset(&self, offset: i64) -> i64 {
        match (self.synced_end_if_due(), self.syncs.syncer()) {
            (Some(synced_end), Some(syncer)) if synced_end < offset => {
                // An append has usually requested the sync already, except after a truncation.
                syncer.sync_soon();
                synced_end
            }
            _ => offset,
        }
    }

    /// Syncs the records if `flush.messages` requires it. Appends continue meanwhile. After an
    /// error the log is closed or its directory is offline.
    #[doc(hidden)]
    pub fn sync_if_due(&self) -> Result<(), StorageError> {
        if self.is_sync_due() {
            self.sync_records()
        } else {
            Ok(())
        }
    }

    /// Syncs the records and everything that startup needs to find them.
    pub(super) fn sync_records(&self) -> Result<(), StorageError> {
        // The writer lock excludes concurrent truncations and rolls.
        let writer = self.lock_writer_if_open()?;
        let offsets = *self.offsets();
        let mut known = self.syncs.state().clone();
        if known.truncations != offsets.truncations {
            known.truncations = offsets.truncations;
            known.end_offset = offsets.recovery_point;
            known.dir_synced_to = None;
        }

        let segments = self.nonempty_segments_from(known.end_offset.max(offsets.recovery_point));
        drop(writer);

        let dir_synced_to = self.note(self.sync_files(&segments, known.dir_synced_to))?;

        // Another thread may have hit a disk error in the meantime.
        self.dir_health.check()?;
        let mut state = self.syncs.state();
        state.truncations = known.truncations;
        state.end_offset = offsets.log_end.offset;
        state.dir_synced_to = Some(dir_synced_to);
        Ok(())
    }

    /// Returns the segment that contains `offset` and all later ones, except for empty ones.
    fn nonempty_segments_from(&self, offset: i64) -> Vec<Arc<Segment>> {
        let segments = self.segments();
        let first = segments
            .range(..=offset)
            .next_back()
            .map_or(i64::MIN, |(base, _)| *base);
        segments
            .range(first..)
            .map(|(_, segment)| segment)
            .filter(|segment| segment.size_bytes() > 0)
            .cloned()
            .collect()
    }

    /// Syncs the segments. Returns the base offset up to which directory entries are durable.
    fn sync_files(
        &self,
        segments: &[Arc<Segment>],
        dir_synced_to: Option<i64>,
    ) -> Result<i64, StorageError> {
        for segment in segments {
            self.dir_health.flushes.time(|| segment.flush_records())?;
        }

        let newest = segments.last().map_or(-1, |segment| segment.base_offset());
        match dir_synced_to {
            Some(dir_synced_to) if newest <= dir_synced_to => return Ok(dir_synced_to),
            Some(_) => fs::sync_dir(&self.dir())?,
            None => {
                let dir = self.dir();
                // Apache Kafka treats a partition without a topic id as stray.
                fs::sync_path(&dir.join(PARTITION_METADATA))?;
                fs::sync_dir(&dir)?;
                fs::sync_parent(&dir)?;
            }
        }
        Ok(newest)
    }
}

#[cfg(test)]
mod tests;
