//! One partition's log: segments, indexes, leader epochs, producer state and high watermark.
//! Sources: `UnifiedLog`, `LocalLog`.
//!
//! ```text
//!   log start offset        last stable offset   high watermark     log end offset
//!          |                         |                 |                  |
//!   ----|--v------------|------------v----|------------v------------------v
//!      segment 0      segment 40        segment 90 (active: appended to, rolled when full or old)
//!
//!   truncate_to:                cuts at the end     (a follower that diverged)
//!   delete_records_before:      moves the start     (segments go later)
//!   delete_old_segments:        drops whole segments at the start
//! ```
//!
//! Lock order (`replication/lib.rs` has the locks that come before these):
//! 1. `files`, held to delete, replace or rename segments. Retention and compaction sync under it.
//! 2. `writer`, which every change of the log holds. Only [`Log::lock_exclusively`] allows syncs.
//! 3. `epoch_file`, then `unsynced_tail`, then `txn_indexes`. Each guards one small file.
//! 4. `segments` (the map), then `epochs`, then `offsets` (plain numbers), all held briefly. Reads
//!    take only these three, so they run in parallel with an append. `tier` comes after `offsets`,
//!    and `segments_with_aborts` after `segments`.
//! 5. A segment's `failed_sync`, held during a sync or writeback. Then its `inner`, which guards
//!    its indexes.
//!
//! Invariant: log start offset <= last stable offset <= high watermark <= log end offset.
//! Invariant: the log end offset moves after the bytes are in the file, so everything below it can
//! be read.
//! Invariant: there is always an active segment, and it is never deleted or compacted.
//!
//! This file defines the log, its locks and how it is opened. Each other concern has its own file:
//! `append`, `roll`, `read`, `offsets`, `truncation`, `retention`, `deletion`, `flush`,
//! `flush_settings`, `small_files`, `swap`, `renaming`, `repair`, `orphans`, and for tiered topics
//! `tier`, `upload`, `local_retention` and `continuation`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_wire::common::clock::Clock;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::checkpoint::{CLEANER_OFFSET_CHECKPOINT, RECOVERY_POINT_CHECKPOINT};
use super::chores::Chores;
use super::cleaner::state::Cleaning;
use super::config::LogConfig;
use super::dir_health::DirHealth;
use super::epochs::LeaderEpochs;
use super::errors::StorageError;
use super::fs::sync_rule::NoSync;
use super::load_progress::LoadProgress;
use super::loader::{self, Segments};
use super::producer_state::ProducerState;
use super::segment::Segment;
use super::txn_index_list::TxnIndexList;
use super::unsynced_tail::UnsyncedTail;
use super::{fs, partition_metadata};

mod append;
pub mod cold_reads;
pub mod continuation;
mod deletion;
mod flush;
mod flush_settings;
mod gaps;
mod local_retention;
pub(super) mod lost_records;
mod offsets;
pub(crate) mod orphans;
mod quarantine;
mod read;
mod renaming;
pub(crate) mod repair;
mod retention;
mod roll;
mod small_files;
mod swap;
pub mod tier;
mod truncation;
pub mod upload;

pub use append::{AppendInfo, AppendOrigin, AppendTransaction, LeaderAppend, VerificationGuard};
use deletion::DeletedFiles;
use flush_settings::SyncTracker;
pub use flush_settings::Syncer;
use offsets::{OffsetMetadata, Offsets};
pub use read::{
    AbortedTransaction, EARLIEST_LOCAL_TIMESTAMP, EARLIEST_PENDING_UPLOAD_TIMESTAMP,
    EARLIEST_TIMESTAMP, FetchIsolation, LATEST_TIERED_TIMESTAMP, LATEST_TIMESTAMP, MAX_TIMESTAMP,
    ReadInfo, TimestampAndOffset,
};

/// A producer's state, as DescribeProducers reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub last_sequence: i32,
    pub last_timestamp: i64,
    pub coordinator_epoch: i32,
    /// -1 if no transaction is open.
    pub current_txn_start_offset: i64,
}

/// What the files of a log show about the time of its last append.
#[derive(Clone, Copy, Debug)]
pub struct LastWrite {
    pub modified_ms: i64,
    pub max_timestamp: i64,
}

/// How to open a log.
#[derive(Clone)]
pub struct LogOptions {
    /// The partition's directory, created if it is missing.
    pub dir: PathBuf,
    pub topic_partition: TopicPartition,
    /// Written to `partition.metadata` if that file is missing. None writes nothing.
    pub topic_id: Option<Uuid>,
    /// True for the metadata log, which acknowledges records only after [`Log::flush`], so all
    /// syncs can be deferred until then. Such a log is always recovered on open, which rebuilds its
    /// indexes, so a flush skips them.
    pub records_count_when_flushed: bool,
    pub config: Arc<LogConfig>,
    pub clock: Arc<dyn Clock>,
    /// From `log-start-offset-checkpoint`; 0 if it has no entry.
    pub log_start_offset: i64,
    /// From `recovery-point-offset-checkpoint`; 0 if it has no entry. Unless the stop was clean,
    /// everything from this offset on is scanned.
    pub recovery_point: i64,
    pub had_clean_shutdown: bool,
    /// The log was compacted at some point, so recovery does not warn about offset gaps.
    pub was_compacted: bool,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: i64,
    /// The health of the log directory; failed operations are reported to it.
    pub dir_health: Arc<DirHealth>,
    /// The recovery progress counters.
    pub progress: Arc<LoadProgress>,
    /// The flags for deferred log maintenance.
    pub chores: Arc<Chores>,
}

impl LogOptions {
    /// Returns the default options for a log, which open it as if after an unclean stop.
    pub fn new(
        dir: impl Into<PathBuf>,
        topic_partition: TopicPartition,
        config: Arc<LogConfig>,
        clock: Arc<dyn Clock>,
    ) -> LogOptions {
        LogOptions {
            dir: dir.into(),
            topic_partition,
            topic_id: None,
            records_count_when_flushed: false,
            config,
            clock,
            log_start_offset: 0,
            recovery_point: 0,
            had_clean_shutdown: false,
            was_compacted: false,
            producer_id_expiration_ms: 24 * 60 * 60 * 1000,
            dir_health: Arc::default(),
            progress: Arc::default(),
            chores: Arc::default(),
        }
    }
}

/// The state protected by the writer lock.
struct WriterState {
    producers: ProducerState,
    /// Files waiting to be unlinked.
    deleted: Vec<DeletedFiles>,
}

type Writer<'a> = MutexGuard<'a, WriterState>;

/// One partition's log, shared as `Arc<Log>`. Writes are serialized, and reads run concurrently.
pub struct Log {
    topic_partition: TopicPartition,
    dir: RwLock<PathBuf>,
    clock: Arc<dyn Clock>,
    dir_health: Arc<DirHealth>,
    chores: Arc<Chores>,
    topic_id: OnceLock<Uuid>,
    /// True while a power cut could still lose `partition.metadata`.
    topic_id_is_unsynced: AtomicBool,
    records_count_when_flushed: bool,
    config: RwLock<Arc<LogConfig>>,
    closed: AtomicBool,
    files: Mutex<()>,
    writer: Mutex<WriterState>,
    epoch_file: Mutex<()>,
    segments: RwLock<Segments>,
    epochs: Mutex<LeaderEpochs>,
    offsets: Mutex<Offsets>,
    /// Locked after `writer` and before `segments`.
    unsynced_tail: Mutex<UnsyncedTail>,
    /// Locked after `unsynced_tail` and before `segments`.
    txn_indexes: Mutex<TxnIndexList>,
    /// The base offsets of all segments that may have aborted transactions.
    segments_with_aborts: Mutex<BTreeSet<i64>>,
    cleaning: Cleaning,
    syncs: SyncTracker,
    loads: cold_reads::Loads,
    tier: tier::LazyTierState,
}

impl Log {
    /// Opens or creates the log, and recovers it if `had_clean_shutdown` is false.
    pub fn open(options: LogOptions) -> Result<Log, StorageError> {
        // Remove stale checkpoint entries first, or a restart would apply them to the new log.
        let checkpoints = &options.dir_health.checkpoints;
        let forgotten = if fs::exists(&options.dir) {
            Ok(())
        } else {
            checkpoints.forget(&options.topic_partition)
        };

        let opened = forgotten
            .and_then(|()| fs::create_dir(&options.dir))
            .and_then(|is_new| Log::open_inner(&options, is_new, false));
        options.dir_health.note_unless_full(opened)
    }

    /// Opens an existing log. `is_start_known` is false if the checkpoint has no start offset.
    pub(super) fn load(options: LogOptions, is_start_known: bool) -> Result<Log, StorageError> {
        // Any log that fails to load must take its directory offline.
        let loaded = Log::open_inner(&options, false, is_start_known).map_err(|error| {
            let is_segment_file = error
                .path
                .extension()
                .is_some_and(|extension| extension == "log");
            if error.is_unreadable() && is_segment_file {
                let advice =
                    super::bad_blocks::repair_advice(&options.dir, &options.topic_partition);
                let reason = std::io::Error::other(format!("{}. {advice}", error.reason));
                StorageError::new(&error.path, reason)
            } else if error.is_damage() {
                error.to_fatal()
            } else {
                error
            }
        });
        options.dir_health.note(loaded)
    }

    /// `is_new` means that the directory was just created, and `is_start_known` that the log has an
    /// entry in the log start offset checkpoint.
    fn open_inner(
        options: &LogOptions,
        is_new: bool,
        is_start_known: bool,
    ) -> Result<Log, StorageError> {
        let stored_id = if is_new {
            None
        } else {
            partition_metadata::read(&options.dir)?
        };
        let unstored_id = options.topic_id.filter(|_| stored_id.is_none());
        if let Some(topic_id) = unstored_id {
            // Write it at once, because Apache Kafka treats a partition without this file as stray.
            let written = partition_metadata::write(&options.dir, topic_id);
            if written.is_err() && is_new {
                // Do not leave a new directory without a topic id behind.
                _ = fs::remove_dir_all(&options.dir);
            }
            written?;
        }
        let topic_id = stored_id.or(unstored_id);

        let loaded = if is_new {
            loader::new_empty_log(options)
        } else {
            loader::load(options, is_start_known)?
        };

        // High watermarks beyond the log end are common after a power cut, so they are left to the
        // next periodic checkpoint.
        options.dir_health.checkpoints.lower_offsets(
            &[RECOVERY_POINT_CHECKPOINT, CLEANER_OFFSET_CHECKPOINT],
            &options.topic_partition,
            loaded.log_end_offset,
        )?;

        let (&active_base_offset, active) = loaded
            .segments
            .iter()
            .next_back()
            .expect("loading leaves an active segment");
        let log_end = OffsetMetadata {
            offset: loaded.log_end_offset,
            segment_base_offset: active_base_offset,
            position: active.size_bytes(),
        };

        // A process that was killed before the log's first record may have left the id unsynced.
        let is_id_unsynced = unstored_id.is_some()
            || (stored_id.is_some()
                && !options.had_clean_shutdown
                && loaded.epochs.latest().is_none());

        let log = Log {
            topic_partition: options.topic_partition.clone(),
            dir: RwLock::new(options.dir.clone()),
            clock: options.clock.clone(),
            dir_health: options.dir_health.clone(),
            chores: options.chores.clone(),
            topic_id: topic_id.map_or_else(OnceLock::new, OnceLock::from),
            topic_id_is_unsynced: is_id_unsynced.into(),
            files: Mutex::default(),
            epoch_file: Mutex::default(),
            records_count_when_flushed: options.records_count_when_flushed,
            config: RwLock::new(options.config.clone()),
            closed: AtomicBool::new(false),
            offsets: Mutex::new(Offsets {
                log_start_offset: loaded.log_start_offset,
                log_end,
                high_watermark: log_end,
                first_unstable: None,
                recovery_point: loaded.recovery_point,
                last_flush_time_ms: options.clock.monotonic_ms(),
                truncations: 0,
                swaps: 0,
            }),
            writer: Mutex::new(WriterState {
                producers: loaded.producers,
                deleted: Vec::new(),
            }),
            segments: RwLock::new(loaded.segments),
            epochs: Mutex::new(loaded.epochs),
            unsynced_tail: Mutex::new(loaded.unsynced_tail),
            txn_indexes: Mutex::new(loaded.txn_indexes),
            segments_with_aborts: Mutex::default(),
            cleaning: Cleaning::default(),
            loads: cold_reads::Loads::default(),
            syncs: SyncTracker::new(&options.config, loaded.recovery_point, log_end.offset),
            tier: tier::LazyTierState::from_markers(loaded.earlier_start, loaded.signs),
        };

        log.finish_opening(options, active_base_offset, loaded.log_start_offset)?;
        Ok(log)
    }

    /// Completes the state that can only be computed, or synced, once the log exists.
    fn finish_opening(
        &self,
        options: &LogOptions,
        active_base_offset: i64,
        log_start_offset: i64,
    ) -> Result<(), StorageError> {
        if options.had_clean_shutdown {
            self.unsynced_tail()
                .advance(&options.dir, active_base_offset)?;
        }

        // The high watermark begins at the log start offset until the caller sets it.
        let high_watermark = self.resolve(log_start_offset)?;
        self.offsets().high_watermark = high_watermark;
        self.chores.note_high_watermark();
        self.update_first_unstable(&self.writer())?;

        if !options.had_clean_shutdown && self.has_flush_settings() && self.size_bytes() > 0 {
            // A killed process may have left its last records in the page cache only.
            self.sync_records()?;
        }

        self.list_txn_indexes()?;
        for segment in self.all_segments() {
            self.note_aborts(&segment);
        }

        // Close the files, because most of the thousands of logs loaded at startup stay idle.
        self.all_segments()
            .iter()
            .try_for_each(|segment| segment.release_files())
    }

    fn writer(&self) -> NoSync<Writer<'_>> {
        NoSync::new(self.writer.lock())
    }

    /// Locks the writer; fails if the log is closed or its directory is offline.
    fn lock_writer_if_open(&self) -> Result<NoSync<Writer<'_>>, StorageError> {
        let writer = self.writer();
        self.check_open().map(|()| writer)
    }

    /// Locks the files and the writer for a change that must exclude appends until it is durable:
    /// a truncation, a repair, a change of tiering or the close.
    fn lock_exclusively(&self) -> Result<(MutexGuard<'_, ()>, Writer<'_>), StorageError> {
        let guards = (self.files.lock(), self.writer.lock());
        self.check_open().map(|()| guards)
    }

    fn check_open(&self) -> Result<(), StorageError> {
        if !self.is_open() {
            return Err(StorageError::new(
                self.dir(),
                std::io::Error::other("the log is closed"),
            ));
        }

        self.dir_health.check()
    }

    /// Returns `result`. An error takes the directory offline, unless it is only a miss of the page
    /// cache or the log is closed.
    pub(super) fn note<T>(&self, result: Result<T, StorageError>) -> Result<T, StorageError> {
        let is_cache_miss = result.as_ref().is_err_and(fs::page_cache::is_miss);
        if is_cache_miss || self.closed.load(Ordering::Acquire) {
            result
        } else {
            self.dir_health.note(result)
        }
    }

    /// Returns `result`. An error takes the directory offline, unless the log is closed or the disk
    /// is full. A full disk must have left the log unchanged.
    fn fail_dir_unless_full<T>(&self, result: Result<T, StorageError>) -> Result<T, StorageError> {
        if self.closed.load(Ordering::Acquire) {
            result
        } else {
            self.dir_health.note_unless_full(result)
        }
    }

    /// Waits for any change in progress, and returns whether the log is still open.
    pub(super) fn is_open_after_pending_write(&self) -> bool {
        // A swap holds only this lock from its first rename to its last.
        let _files = self.files.lock();
        self.lock_writer_if_open().is_ok()
    }

    pub(super) fn is_open(&self) -> bool {
        !self.closed.load(Ordering::Acquire)
    }

    /// Returns whether the log's directory is online.
    pub fn is_online(&self) -> bool {
        self.dir_health.is_online()
    }

    #[inline]
    pub fn dir_health(&self) -> &Arc<DirHealth> {
        &self.dir_health
    }

    /// Returns [`Log::producer_id_count`] and, if `wants_active`, [`Log::active_producers`].
    /// Returns `None` rather than blocking on a stalled disk.
    pub fn producers_unless_stalled(
        &self,
        wants_active: bool,
    ) -> Option<(usize, Vec<ActiveProducer>)> {
        let writer = loop {
            match self.writer.try_lock() {
                Some(writer) => break writer,
                None if self.dir_health.may_block() => return None,
                None => std::thread::sleep(Duration::from_micros(100)),
            }
        };

        let id_count = writer.producers.producer_id_count();
        let active = if wants_active {
            writer.producers.active_producers()
        } else {
            Vec::new()
        };
        Some((id_count, active))
    }

    fn offsets(&self) -> MutexGuard<'_, Offsets> {
        self.offsets.lock()
    }

    fn epochs(&self) -> MutexGuard<'_, LeaderEpochs> {
        self.epochs.lock()
    }

    fn unsynced_tail(&self) -> MutexGuard<'_, UnsyncedTail> {
        self.unsynced_tail.lock()
    }

    fn segments(&self) -> RwLockReadGuard<'_, Segments> {
        self.segments.read()
    }

    fn segments_mut(&self) -> RwLockWriteGuard<'_, Segments> {
        self.segments.write()
    }

    /// Returns the last segment, which receives the appends.
    fn active(&self) -> Arc<Segment> {
        self.segments()
            .values()
            .next_back()
            .expect("there is always an active segment")
            .clone()
    }

    /// Returns all segments, oldest first.
    pub(super) fn all_segments(&self) -> Vec<Arc<Segment>> {
        self.segments().values().cloned().collect()
    }

    /// Returns whether `segment` is still part of the log, and was neither deleted nor replaced.
    pub(super) fn has_segment(&self, segment: &Arc<Segment>) -> bool {
        self.segments()
            .get(&segment.base_offset())
            .is_some_and(|listed| Arc::ptr_eq(listed, segment))
    }

    /// Returns the last segment whose base offset is at most `offset`.
    fn floor_segment(&self, offset: i64) -> Option<Arc<Segment>> {
        self.segments()
            .range(..=offset)
            .next_back()
            .map(|(_, segment)| segment.clone())
    }

    /// Returns the first segment whose base offset is above `base_offset`.
    fn higher_segment(&self, base_offset: i64) -> Option<Arc<Segment>> {
        use std::ops::Bound::{Excluded, Unbounded};
        self.segments()
            .range((Excluded(base_offset), Unbounded))
            .next()
            .map(|(_, segment)| segment.clone())
    }

    pub fn topic_partition(&self) -> &TopicPartition {
        &self.topic_partition
    }

    /// Returns the id in `partition.metadata`.
    pub fn topic_id(&self) -> Option<Uuid> {
        self.topic_id.get().copied()
    }

    /// Sets the topic id of a log that lost it in a crash before the first append.
    pub(super) fn adopt_topic_id(&self, topic_id: Uuid) -> Result<(), StorageError> {
        let is_empty = self.log_end_offset() == 0;
        let _epoch_file = self.epoch_file.lock();

        if self.topic_id().is_none() {
            let written = partition_metadata::write(&self.dir(), topic_id);
            // An empty log is retried like a new one, and a partial file does not harm it.
            if is_empty {
                self.fail_dir_unless_full(written)?;
            } else {
                self.note(written)?;
            }

            self.topic_id.get_or_init(|| topic_id);
            self.topic_id_is_unsynced.store(true, Ordering::Release);
        }
        Ok(())
    }

    pub fn dir(&self) -> PathBuf {
        self.dir.read().clone()
    }

    pub(super) fn cleaning(&self) -> &Cleaning {
        &self.cleaning
    }

    /// Keeps the tombstones and markers from an offset on until a monotonic time, for a follower
    /// that has yet to copy them. `None` ends that.
    pub fn keep_deletions_for(&self, follower: i32, position: Option<(i64, u64)>) {
        self.cleaning.set_lagging_follower(follower, position);
    }

    /// Returns the number of tail truncations so far.
    pub(super) fn truncations(&self) -> u64 {
        self.offsets().truncations
    }

    pub fn config(&self) -> Arc<LogConfig> {
        self.config.read().clone()
    }

    pub fn update_config(&self, config: Arc<LogConfig>) {
        if !config.cleanup_policy.compact {
            self.cleaning.abort();
        }

        *self.config.write() = Arc::clone(&config);
        self.chores.note_config_change();
        self.update_flush_settings(&config);
    }

    pub fn recovery_point(&self) -> i64 {
        self.offsets().recovery_point
    }

    pub fn size_bytes(&self) -> u64 {
        self.segments()
            .values()
            .map(|segment| segment.size_bytes())
            .sum()
    }

    /// Returns the total size of the segment that contains `offset` and all later segments.
    pub fn size_bytes_from(&self, offset: i64) -> u64 {
        let first = self
            .floor_segment(offset)
            .map_or(i64::MIN, |segment| segment.base_offset());
        self.segments()
            .range(first..)
            .map(|(_, segment)| segment.size_bytes())
            .sum()
    }

    /// Returns the last epoch in the leader epoch file.
    pub fn latest_epoch(&self) -> Option<i32> {
        self.epochs().latest().map(|(epoch, _)| epoch)
    }

    /// Returns the leader epoch that wrote `offset`.
    pub fn epoch_of(&self, offset: i64) -> Option<i32> {
        self.epochs().epoch_of(offset)
    }

    /// Returns the last `count` leader epochs, each with its start offset.
    pub fn last_epoch_starts(&self, count: usize) -> Vec<(i32, i64)> {
        let epochs = self.epochs();
        let entries = epochs.entries();
        entries[entries.len().saturating_sub(count)..].to_vec()
    }

    /// For OffsetForLeaderEpoch: returns the largest epoch not above `leader_epoch` and its end
    /// offset, or None if the epoch is unknown.
    pub fn end_offset_for_epoch(&self, leader_epoch: i32) -> Option<(i32, i64)> {
        let log_end_offset = self.log_end_offset();
        self.epochs().end_offset_for(leader_epoch, log_end_offset)
    }

    /// Records the start offset of a new leader's epoch. It is persisted after the first append.
    pub fn assign_epoch_start_offset(
        &self,
        leader_epoch: i32,
        start_offset: i64,
    ) -> Result<(), StorageError> {
        let _writer = self.lock_writer_if_open()?;
        self.epochs().insert(leader_epoch, start_offset);
        Ok(())
    }

    /// Copies the producer state from the log being replaced. Replay would miss producers whose
    /// records were deleted.
    pub(super) fn copy_producer_state_from(&self, other: &Log) -> Result<(), StorageError> {
        let mut writer = self.writer();
        writer.producers.copy_state_from(&other.writer().producers);
        self.note(self.update_first_unstable(&writer))
    }

    pub fn active_producers(&self) -> Vec<ActiveProducer> {
        self.writer().producers.active_producers()
    }

    /// Returns the number of producer ids tracked by this log.
    pub fn producer_id_count(&self) -> usize {
        self.writer().producers.producer_id_count()
    }

    pub(super) fn set_producer_id_expiration_ms(&self, expiration_ms: i64) {
        self.writer().producers.set_expiration_ms(expiration_ms);
    }

    pub fn remove_expired_producers(&self) {
        self.writer().producers.remove_expired(self.clock.now_ms());
    }

    /// Returns the base offset of the oldest segment.
    pub fn first_segment_base_offset(&self) -> i64 {
        self.segments().keys().next().copied().unwrap_or(0)
    }

    /// Returns when the last segment with records was written, and its largest timestamp.
    pub fn last_write(&self) -> Option<LastWrite> {
        let segments = self.all_segments();
        let segment = segments.iter().rfind(|segment| segment.size_bytes() > 0)?;
        Some(LastWrite {
            modified_ms: fs::modified_ms(segment.path()).ok()?,
            max_timestamp: segment.max_timestamp().ok()?,
        })
    }

    pub fn segment_count(&self) -> usize {
        self.segments().len()
    }

    /// Returns the paths of the segment files, oldest first (for tools and tests).
    pub fn segment_paths(&self) -> Vec<PathBuf> {
        self.segments()
            .values()
            .map(|segment| segment.path().to_owned())
            .collect()
    }
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log")
            .field("topic_partition", &self.topic_partition)
            .field("offsets", &*self.offsets())
            .finish_non_exhaustive()
    }
}

/// Parses a directory name `<topic>-<partition>`; None if it does not name a partition.
pub fn parse_topic_partition_name(dir: &Path) -> Option<TopicPartition> {
    let name = dir.file_name()?.to_str()?;
    let (topic, partition) = name.rsplit_once('-')?;
    if topic.is_empty() {
        return None;
    }

    let partition = partition.parse().ok().filter(|&index: &i32| index >= 0)?;
    Some(TopicPartition::new(topic, partition))
}

#[cfg(test)]
pub(crate) mod tests;
