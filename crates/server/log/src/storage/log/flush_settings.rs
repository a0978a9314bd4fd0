//! Decides when a log syncs its records: for `flush.messages`, for `flush.ms`, and for `acks=all`
//! on the only in-sync replica. Sources: `UnifiedLog.append`, `LogManager.flushDirtyLogs`.
//!
//! A sync is *due* while at least `flush.messages` records are unsynced, or while the only in-sync
//! replica has an unsynced record that was written with `acks=all`. Without a [`Syncer`], the
//! append syncs inline, as in Kafka. With a syncer, the sync runs in the background, so concurrent
//! appends share one fsync (group commit).
//!
//! Invariant: while a sync is due, no record after the last sync is committed
//! ([`Log::maybe_commit`]). With `acks=1`, only `flush.messages` delays a response
//! ([`Log::settled_end_offset`]).
//!
//! Differs: Kafka acknowledges `acks=all` from the page cache of a single machine.
//!
//! Differs: a due sync skips the indexes and producer state, so it does not advance the recovery
//! point. Recovery rebuilds both from the records.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use parking_lot::{Mutex, MutexGuard};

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
    /// [`LogConfig::syncs_sole_replica`], cached likewise.
    syncs_sole_replica: AtomicBool,
    is_sole_replica: AtomicBool,
    /// The end of the last records whose producer has, or may have, asked for `acks=all`. Only the
    /// leader that appended them knows that it has not.
    awaited_end_offset: AtomicI64,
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
    pub(super) fn new(config: &LogConfig, recovery_point: i64, end_offset: i64) -> SyncTracker {
        let state = SyncState {
            syncer: None,
            truncations: 0,
            end_offset: recovery_point,
            dir_synced_to: None,
        };
        SyncTracker {
            flush_messages: AtomicI64::new(config.flush_messages),
            syncs_sole_replica: AtomicBool::new(config.syncs_sole_replica),
            is_sole_replica: AtomicBool::new(false),
            awaited_end_offset: AtomicI64::new(end_offset),
            state: Mutex::new(state),
        }
    }

    /// Call this before the log end moves, so that nothing commits the records without their sync.
    pub(super) fn await_records_below(&self, end_offset: i64) {
        self.awaited_end_offset.store(end_offset, Ordering::Release);
    }

    /// Returns whether `acks=all` needs a sync.
    pub(super) fn replaces_replication(&self) -> bool {
        self.is_sole_replica.load(Ordering::Acquire)
            && self.syncs_sole_replica.load(Ordering::Acquire)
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
    pub fn has_flush_settings(&self) -> bool {
        requires_syncs(&self.config())
    }

    /// Sets whether this replica leads with no other in the ISR. Its earlier records then get a
    /// sync too, because the replicas that have left may never be elected.
    pub fn set_sole_replica(&self, is_sole: bool) {
        let was_sole = self.syncs.is_sole_replica.swap(is_sole, Ordering::AcqRel);
        if is_sole
            && !was_sole
            && let Some(syncer) = self.syncs.syncer()
        {
            self.request_sync(&*syncer, &self.config());
        }
    }

    /// Delegates the due syncs, and those of `flush.ms`, to `syncer`.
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
        self.syncs
            .syncs_sole_replica
            .store(config.syncs_sole_replica, Ordering::Release);
        if let Some(syncer) = self.syncs.syncer() {
            self.request_sync(&*syncer, config);
        }
    }

    /// Called at the end of an append that may make a sync due.
    pub(super) fn apply_flush_settings(
        &self,
        writer: &mut WriterState,
        config: &LogConfig,
    ) -> Result<(), StorageError> {
        match self.syncs.syncer() {
            Some(syncer) => self.request_sync(&*syncer, config),
            None if self.is_sync_due() => block_for_sync(|| self.flush_segments(writer))?,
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

    /// Returns the end of the synced records, and the end of the log.
    fn unsynced_offsets(&self) -> Range<i64> {
        let offsets = *self.offsets();
        let state = self.syncs.state();
        // A truncation invalidates the synced offset, because offsets are reused.
        let synced_end = if state.truncations == offsets.truncations {
            state.end_offset
        } else {
            0
        };
        synced_end.max(offsets.recovery_point)..offsets.log_end.offset
    }

    fn reaches_flush_messages(&self, unsynced: &Range<i64>) -> bool {
        unsynced.end - unsynced.start >= self.syncs.flush_messages.load(Ordering::Acquire)
    }

    /// Returns the end of the synced records, if a sync is due.
    fn synced_end_if_due(&self) -> Option<i64> {
        let unsynced = self.unsynced_offsets();
        let awaited_end = self.syncs.awaited_end_offset.load(Ordering::Acquire);
        let is_awaited =
            self.syncs.replaces_replication() && unsynced.start < awaited_end.min(unsynced.end);
        (is_awaited || self.reaches_flush_messages(&unsynced)).then_some(unsynced.start)
    }

    /// Returns the offset below which `flush.messages` lets the leader acknowledge records.
    pub fn settled_end_offset(&self) -> i64 {
        let unsynced = self.unsynced_offsets();
        if self.reaches_flush_messages(&unsynced) {
            unsynced.start
        } else {
            unsynced.end
        }
    }

    /// Like [`Log::maybe_increment_high_watermark`], but stops at records that await a sync.
    #[inline]
    pub fn maybe_commit(&self, offset: i64) -> bool {
        let waits_for_sync = self.syncs.flush_messages.load(Ordering::Acquire) != NEVER_FLUSH
            || self.syncs.replaces_replication();
        let committable = if waits_for_sync {
            self.committable_offset(offset)
        } else {
            offset
        };
        self.maybe_increment_high_watermark(committable)
    }

    fn committable_offset(&self, offset: i64) -> i64 {
        let Some(synced_end) = self.synced_end_if_due().filter(|end| *end < offset) else {
            return offset;
        };

        // An append has usually requested the sync already, except after a truncation.
        if let Some(syncer) = self.syncs.syncer() {
            syncer.sync_soon();
        }
        synced_end
    }

    /// Syncs the records if that is due. Appends continue meanwhile. After an
    /// error the log is closed or its directory is offline.
    pub fn sync_if_due(&self) -> Result<(), StorageError> {
        if self.is_sync_due() {
            self.sync_records()
        } else {
            Ok(())
        }
    }

    /// Records that a sync of the whole file system has covered the records of this idle log.
    pub(in crate::storage) fn mark_records_synced(&self) {
        let end_offset = self.log_end_offset();
        self.syncs.state().end_offset = end_offset;
    }

    /// Returns whether the records up to the log end are known to be synced.
    pub(in crate::storage) fn are_records_synced(&self) -> bool {
        self.unsynced_offsets().is_empty()
    }

    /// Syncs the records and everything that startup needs to find them.
    pub(in crate::storage) fn sync_records(&self) -> Result<(), StorageError> {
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
