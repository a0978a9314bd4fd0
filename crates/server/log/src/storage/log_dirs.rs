//! All log directories of a node. Sources: `LogManager`, `CleanShutdownFileHandler`,
//! `LogDirFailureChannel`, KIP-858.
//!
//! Startup calls [`LogDirs::open`] (locks the directories and reads meta.properties and the
//! clean-shutdown file), then [`LogDirs::load`] (opens all partition logs and removes the
//! clean-shutdown file). A broker does the second step in two halves, before and after it knows the
//! cluster's metadata. A clean stop calls [`LogDirs::shutdown`] (flushes, writes producer
//! snapshots, checkpoints and last the clean-shutdown file, and unlocks).
//!
//! Lock order: `creating`, then `MoveState.turn`, then `logs`, then `duplicates`, `futures` or
//! `preferred`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use ottla_wire::common::clock::Clock;
use ottla_wire::common::histogram::Observations;
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::checkpoint::{
    self, CLEANER_OFFSET_CHECKPOINT, HIGH_WATERMARK_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
};
use super::chores::Chores;
use super::config::LogConfig;
use super::dir_health::DirHealth;
use super::dir_names::{STRAY_DIR_SUFFIX, unique_dir_name};
use super::errors::{StorageError, ignore_disk_full};
use super::fs::{self, LOCK_FILE};
use super::letter_case;
use super::load_progress::LoadProgress;
use super::log::{Log, LogOptions};
use super::meta_properties::MetaProperties;

mod by_partition;
mod clean_shutdown;
mod cleaning;
mod last_stop;
mod loading;
mod moves;
mod partitions;
pub mod quarantined;
pub(crate) mod rebuild;
mod retention;
mod rolled;
pub(crate) mod scrub;
mod strays;
mod watching;

use by_partition::{HostedLog, LogsByPartition};
use clean_shutdown::LastShutdown;
pub(super) use clean_shutdown::remove as remove_clean_shutdown;
pub use cleaning::CleanerMetrics;
use cleaning::SharedCleanerState;
pub use last_stop::LastStop;
pub use moves::{FutureReplica, MoveError};

/// The directory of the metadata log, which is not managed here.
pub const CLUSTER_METADATA_DIR: &str = "__cluster_metadata-0";
const REMOTE_LOG_INDEX_CACHE: &str = "remote-log-index-cache";
pub(super) const DELETE_DIR_SUFFIX: &str = "-delete";
pub(super) const FUTURE_DIR_SUFFIX: &str = "-future";
/// Directory ids below this value are reserved (KIP-858).
const RESERVED_DIRECTORY_IDS: u128 = 100;
/// If more files than this need a sync, the whole file system is synced instead.
const SYNCFS_FILE_THRESHOLD: usize = 64;

/// The settings of a node's log directories.
#[derive(Clone)]
pub struct LogDirsOptions {
    /// `log.dirs`. Each must be formatted (contain a meta.properties file).
    pub dirs: Vec<PathBuf>,
    /// `metadata.log.dir` if it is not one of `dirs`. It is checked and locked like them, but holds
    /// no partitions.
    pub metadata_only_dir: Option<PathBuf>,
    pub node_id: i32,
    pub clock: Arc<dyn Clock>,
    /// `num.recovery.threads.per.data.dir`.
    pub recovery_threads_per_data_dir: usize,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: i64,
    /// Counts the loaded logs.
    pub progress: Arc<LoadProgress>,
}

/// A fatal error while opening the log directories.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(
        "failed to acquire lock on file {path}: another process is using the directory",
        path = path.display()
    )]
    Locked { path: PathBuf },
    #[error(
        "no meta.properties file in {path}: the directory is not formatted",
        path = path.display()
    )]
    NotFormatted { path: PathBuf },
    #[error("{0}")]
    Inconsistent(String),
    #[error("{path} is a ZooKeeper broker's (meta.properties is of version 0): migrate to KRaft \
             with Kafka 3.9 first", path = path.display())]
    OfZooKeeper { path: PathBuf },
}

/// Why a partition's log is unavailable on this broker.
#[derive(Debug, thiserror::Error)]
pub enum LogDirsError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("no log directory is online")]
    AllOffline,
    #[error("the log of {topic_partition} belongs to topic id {found}, not {wanted}")]
    InconsistentTopicId {
        topic_partition: TopicPartition,
        found: Uuid,
        wanted: Uuid,
    },
}

/// One log directory, for DescribeLogDirs and registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDir {
    pub path: PathBuf,
    pub id: Uuid,
    pub online: bool,
    /// Whether the directory takes no new replicas.
    pub cordoned: bool,
}

struct Dir {
    path: PathBuf,
    id: Uuid,
    health: Arc<DirHealth>,
    had_clean_shutdown: bool,
    /// The directory takes no new replicas (`cordoned.log.dirs`).
    cordoned: AtomicBool,
    /// Every log of the directory was loaded, so a clean stop may write the clean-shutdown file.
    loaded: AtomicBool,
    /// Deleted or moved partitions that the checkpoints still list.
    gone: Mutex<BTreeSet<TopicPartition>>,
    /// Partition directories were renamed, and the renames are not synced.
    renames_are_unsynced: AtomicBool,
    /// Logs that are out of use and still have their old name, each with the suffix that it gets.
    denied_renames: Mutex<Vec<(HostedLog, &'static str)>>,
    /// Serializes log creation on a case-insensitive file system. `None` on others.
    naming: Option<Mutex<()>>,
    /// The lock file, kept open to hold its lock.
    lock: Mutex<Option<File>>,
}

impl Dir {
    /// Returns a directory that is neither locked nor loaded.
    fn new(path: &Path, id: Uuid) -> Dir {
        Dir {
            path: path.to_owned(),
            id,
            health: Arc::default(),
            had_clean_shutdown: false,
            cordoned: AtomicBool::new(false),
            loaded: AtomicBool::new(false),
            gone: Mutex::default(),
            renames_are_unsynced: AtomicBool::new(false),
            denied_renames: Mutex::default(),
            naming: None,
            lock: Mutex::new(None),
        }
    }

    fn gone(&self) -> MutexGuard<'_, BTreeSet<TopicPartition>> {
        self.gone.lock()
    }

    /// Passes on the result of a rename. If it was denied, [`LogDirs::remove_deleted`] tries again.
    fn retry_if_denied(
        &self,
        hosted: &HostedLog,
        suffix: &'static str,
        renamed: Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        if renamed.as_ref().is_err_and(StorageError::is_denied_rename) {
            let mut denied = self.denied_renames.lock();
            if !denied
                .iter()
                .any(|(known, _)| Arc::ptr_eq(&known.log, &hosted.log))
            {
                denied.push((hosted.clone(), suffix));
            }
        }
        renamed
    }

    /// Fails if the partition's directory name is taken, or the file system cannot hold it. The
    /// caller must hold the returned guard until the log is created.
    fn reserve_name(
        &self,
        topic_partition: &TopicPartition,
    ) -> Result<Option<MutexGuard<'_, ()>>, StorageError> {
        for (earlier, _) in self.denied_renames.lock().iter() {
            if earlier.log.topic_partition() == topic_partition {
                let reason = "an earlier log is still here; close the program that uses its files";
                return Err(StorageError::new(&self.path, std::io::Error::other(reason)));
            }
        }

        let Some(naming) = &self.naming else {
            return Ok(None);
        };
        let guard = naming.lock();
        letter_case::check_name(&self.path, &topic_partition.to_string())?;
        Ok(Some(guard))
    }

    fn unlock(&self) {
        let lock = self.lock.lock().take();
        if self.health.is_offline_after_hang() {
            // A hung call may still write here, so hold the lock until the process exits.
            std::mem::forget(lock);
        }
    }
}

/// All log directories, shared as `Arc<LogDirs>`.
pub struct LogDirs {
    options: LogDirsOptions,
    cluster_id: String,
    previous_broker_epoch: AtomicI64,
    last_stop: Mutex<LastStop>,
    has_recorded_page_cache: AtomicBool,
    /// Whether the clean-shutdown files get no epoch, so that the controller assumes a crash.
    withholds_broker_epoch: AtomicBool,
    /// The entries of the fetch time checkpoints, as they were at the start.
    fetch_times: Mutex<BTreeMap<TopicPartition, i64>>,
    /// A separate `metadata.log.dir`, which is locked and monitored but has no partitions.
    metadata_only_dir: Option<Dir>,
    dirs: Vec<Dir>,
    /// The partitions whose logs are being created, with the directory index once it is chosen.
    creating: Mutex<BTreeMap<TopicPartition, Option<usize>>>,
    logs: RwLock<LogsByPartition>,
    /// Duplicate logs from other directories, until startup resolves them. Locked after `logs`.
    duplicates: Mutex<Vec<HostedLog>>,
    /// Directories of deleted partitions, each with the earliest time to remove it (monotonic, ms).
    deleted: Mutex<Vec<(u64, PathBuf)>>,
    /// Replicas that are moving to another directory; see [`moves`]. Locked after `logs`.
    futures: Mutex<LogsByPartition>,
    moves: moves::MoveState,
    /// The last listing of the quarantine, by log directory and path.
    quarantined: Mutex<BTreeMap<PathBuf, BTreeMap<PathBuf, quarantined::QuarantineEntry>>>,
    /// The preferred directory index for replicas that are not yet assigned to this broker.
    preferred: Mutex<BTreeMap<TopicPartition, usize>>,
    cleaners: SharedCleanerState,
    chores: Arc<Chores>,
    /// The current `producer.id.expiration.ms`; `options` has the value at the start.
    producer_id_expiration_ms: AtomicI64,
    /// See [`LogDirs::hold_history`].
    history_ms: AtomicI64,
}

impl LogDirs {
    /// Returns whether [`LogDirs::open`] would add a lock file or a directory id, without writing.
    /// Fails if the `meta.properties` files are inconsistent or belong to another node.
    pub fn is_first_opening(options: &LogDirsOptions) -> Result<bool, OpenError> {
        check_meta_properties(options)?;
        let lacks_id = |dir: &Path| match MetaProperties::read(dir) {
            Ok(Some(properties)) => properties.directory_id.is_none(),
            Ok(None) | Err(_) => false,
        };
        let is_first = |dir: &PathBuf| !fs::exists(&dir.join(LOCK_FILE)) || lacks_id(dir);
        Ok(options
            .dirs
            .iter()
            .chain(&options.metadata_only_dir)
            .any(is_first))
    }

    /// Locks the directories, validates their `meta.properties`, and reads the clean-shutdown
    /// files. An unreadable directory starts offline.
    pub fn open(options: LogDirsOptions) -> Result<LogDirs, OpenError> {
        check_meta_properties(&options)?;
        let metadata_only_dir = match &options.metadata_only_dir {
            Some(path) => Some(open_dir(path, &options)?.0),
            None => None,
        };

        let mut dirs = Vec::new();
        let mut clusters = BTreeSet::new();
        let mut broker_epochs = BTreeSet::new();
        for path in &options.dirs {
            match open_dir(path, &options) {
                Ok((dir, cluster_id, last_shutdown)) => {
                    clusters.insert(cluster_id);
                    broker_epochs.insert(last_shutdown.broker_epoch);
                    dirs.push(dir);
                }
                Err(OpenError::Storage(error)) if options.dirs.len() > 1 => {
                    let dir = Dir::new(path, Uuid::ZERO);
                    dir.health.fail(&error);
                    dirs.push(dir);
                }
                Err(error) => return Err(error),
            }
        }

        // Without a cluster id, no directory could be opened.
        if clusters.is_empty()
            && let Some(error) = dirs.first().and_then(|dir| dir.health.error())
        {
            return Err(error.into());
        }

        let mut clusters = clusters.into_iter();
        let (Some(cluster_id), None) = (clusters.next(), clusters.next()) else {
            return Err(OpenError::Inconsistent(
                "the log directories do not all belong to one cluster".to_owned(),
            ));
        };

        // The last shutdown counts as clean only if all directories agree on its broker epoch.
        let mut broker_epochs = broker_epochs.into_iter();
        let previous_broker_epoch = match (broker_epochs.next(), broker_epochs.next()) {
            (Some(epoch), None) => epoch,
            _ => -1,
        };

        Ok(LogDirs {
            producer_id_expiration_ms: AtomicI64::new(options.producer_id_expiration_ms),
            history_ms: AtomicI64::new(0),
            options,
            cluster_id,
            previous_broker_epoch: AtomicI64::new(previous_broker_epoch),
            last_stop: Mutex::default(),
            has_recorded_page_cache: AtomicBool::new(false),
            withholds_broker_epoch: AtomicBool::new(false),
            fetch_times: Mutex::default(),
            metadata_only_dir,
            dirs,
            creating: Mutex::default(),
            logs: RwLock::default(),
            duplicates: Mutex::default(),
            deleted: Mutex::default(),
            futures: Mutex::default(),
            moves: moves::MoveState::default(),
            quarantined: Mutex::default(),
            preferred: Mutex::default(),
            cleaners: SharedCleanerState::default(),
            chores: Arc::default(),
        })
    }

    fn hosted(&self) -> RwLockReadGuard<'_, LogsByPartition> {
        self.logs.read()
    }

    fn hosted_logs_mut(&self) -> RwLockWriteGuard<'_, LogsByPartition> {
        self.logs.write()
    }

    fn deleted(&self) -> MutexGuard<'_, Vec<(u64, PathBuf)>> {
        self.deleted.lock()
    }

    /// Returns the monotonic time `delay_ms` from now.
    fn due_ms(&self, delay_ms: i64) -> u64 {
        self.options
            .clock
            .monotonic_ms()
            .saturating_add_signed(delay_ms.max(0))
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Returns the broker epoch of the last clean shutdown (BrokerRegistration's
    /// PreviousBrokerEpoch). Returns -1 if data may be missing: after an unclean shutdown or with
    /// an offline directory.
    pub fn previous_broker_epoch(&self) -> i64 {
        if self.has_offline_directory() {
            -1
        } else {
            self.previous_broker_epoch.load(Ordering::Acquire)
        }
    }

    pub fn directories(&self) -> Vec<LogDir> {
        self.dirs
            .iter()
            .map(|dir| LogDir {
                path: dir.path.clone(),
                id: dir.id,
                online: dir.health.is_online(),
                cordoned: dir.cordoned.load(Ordering::Relaxed),
            })
            .collect()
    }

    /// Takes full directories offline, so that their partitions fail over to other brokers.
    pub fn give_up_full_directories(&self) {
        self.dirs
            .iter()
            .for_each(|dir| dir.health.fail_if_full(&dir.path));
    }

    /// Sets which directories are cordoned (accept no new replicas). Existing replicas stay.
    pub fn set_cordoned(&self, is_cordoned: impl Fn(&Path) -> bool) {
        for dir in &self.dirs {
            dir.cordoned
                .store(is_cordoned(&dir.path), Ordering::Relaxed);
        }
    }

    /// Returns the durations of all segment flushes in all directories.
    pub fn flushes(&self) -> Observations {
        let mut all = Observations::default();
        self.dirs
            .iter()
            .for_each(|dir| all.add(&dir.health.flushes.read()));
        all
    }

    /// Returns whether the last stop left a clean-shutdown file in this directory. (The metadata
    /// log ignores it.)
    pub fn had_clean_shutdown(&self, dir: &Path) -> bool {
        self.dirs
            .iter()
            .any(|known| known.path == dir && known.had_clean_shutdown)
    }

    /// Returns a directory's health, for sharing with external logs such as the metadata log.
    pub fn health(&self, dir: &Path) -> Option<Arc<DirHealth>> {
        self.dirs
            .iter()
            .find(|known| known.path == dir)
            .map(|known| known.health.clone())
    }

    /// Returns why the node cannot continue: its metadata directory has failed, or every directory
    /// has.
    pub fn fatal_failure(&self, metadata_dir: &Path) -> Option<String> {
        let reason = |dir: &Dir| {
            dir.health
                .error()
                .map_or_else(String::new, |error| format!(": {error}"))
        };

        if let Some(dir) = self
            .all_dirs()
            .find(|dir| !dir.health.is_online() && dir.path == metadata_dir)
        {
            return Some(format!(
                "the metadata log directory {} has failed{}",
                dir.path.display(),
                reason(dir)
            ));
        }

        if self.dirs.iter().any(|dir| dir.health.is_online()) {
            return None;
        }
        let last = self.dirs.last()?;
        Some(format!(
            "every log directory has failed, the last {}{}",
            last.path.display(),
            reason(last)
        ))
    }

    fn log_options(
        &self,
        dir: &Dir,
        path: PathBuf,
        topic_partition: &TopicPartition,
        config: Arc<LogConfig>,
    ) -> LogOptions {
        dir.health.checkpoints.attach(&dir.path);
        LogOptions {
            producer_id_expiration_ms: self.producer_id_expiration_ms.load(Ordering::Relaxed),
            dir_health: dir.health.clone(),
            progress: self.options.progress.clone(),
            chores: self.chores.clone(),
            ..LogOptions::new(
                path,
                topic_partition.clone(),
                config,
                self.options.clock.clone(),
            )
        }
    }

    fn is_online(&self, hosted: &HostedLog) -> bool {
        self.dirs[hosted.dir].health.is_online()
    }

    /// Returns the log of a partition, or None if there is none or its directory is offline.
    pub fn log(&self, topic_partition: &TopicPartition) -> Option<Arc<Log>> {
        self.hosted()
            .get(topic_partition)
            .filter(|hosted| self.is_online(hosted))
            .map(|hosted| hosted.log.clone())
    }

    /// Returns all logs in online directories, sorted by partition.
    pub fn logs(&self) -> Vec<Arc<Log>> {
        self.hosted()
            .values()
            .filter(|hosted| self.is_online(hosted))
            .map(|hosted| hosted.log.clone())
            .collect()
    }

    fn logs_in(&self, dir: usize) -> Vec<(TopicPartition, Arc<Log>)> {
        let logs = self.hosted();
        logs.iter()
            .filter(|(_, hosted)| hosted.dir == dir)
            .map(|(topic_partition, hosted)| (topic_partition.clone(), hosted.log.clone()))
            .collect()
    }

    /// Returns the id of the directory that holds the log of a partition.
    pub fn directory_of(&self, topic_partition: &TopicPartition) -> Option<Uuid> {
        self.hosted()
            .get(topic_partition)
            .map(|hosted| self.dirs[hosted.dir].id)
    }

    /// Takes a directory offline after an I/O error. [`LogDirs::log`] no longer returns its logs.
    pub fn fail(&self, dir: &Path, error: &StorageError) {
        if let Some(health) = self.health(dir) {
            health.fail(error);
        }
    }

    /// Applies a new `producer.id.expiration.ms` to all open and future logs.
    pub fn set_producer_id_expiration_ms(&self, expiration_ms: i64) {
        let old_ms = self
            .producer_id_expiration_ms
            .swap(expiration_ms, Ordering::Relaxed);
        if old_ms != expiration_ms {
            for log in self.logs() {
                log.set_producer_id_expiration_ms(expiration_ms);
            }
        }
    }

    /// Expires idle producer ids. Called every `producer.id.expiration.check.interval.ms`.
    pub fn remove_expired_producers(&self) {
        self.logs()
            .iter()
            .for_each(|log| log.remove_expired_producers());
    }

    /// Flushes rolled segments, and whole logs whose `flush.ms` has passed
    /// (`log.flush.scheduler.interval.ms`).
    pub fn flush_dirty_logs(&self) {
        for log in self.logs() {
            let overdue = log.is_dirty() && {
                let now_ms = self.options.clock.monotonic_ms();
                let unflushed_ms = now_ms.saturating_sub(log.last_flush_time_ms());
                unflushed_ms >= log.config().flush_ms.max(0).cast_unsigned()
            };
            // Ignore the error, which has already taken the directory offline.
            let _ = if overdue {
                log.flush()
            } else {
                log.flush_rolled()
            };
        }
    }

    /// Flushes rolled segments, then writes `recovery-point-offset-checkpoint` and
    /// `log-start-offset-checkpoint`. Called every minute.
    pub fn checkpoint_offsets(&self) {
        // Ignore errors, which have already taken the directory offline.
        for log in self.logs() {
            let _ = log.flush_rolled();
        }

        // Ignore errors: either the directory is now offline, or it is full and the next call
        // retries.
        for index in 0..self.dirs.len() {
            let _ = self.checkpoint_dir_offsets(index);
        }
    }

    /// Makes the log start offsets in the directory at `path` durable, unless its disk is full.
    ///
    /// Differs: Kafka waits for the periodic checkpoint, so deleted records reappear after a crash.
    pub fn checkpoint_log_starts(&self, path: &Path) -> Result<(), StorageError> {
        let index = self.dirs.iter().position(|dir| dir.path == path);
        ignore_disk_full(index.map_or(Ok(()), |index| self.checkpoint_dir_starts(index)))
    }

    /// Writes `replication-offset-checkpoint` (`replica.high.watermark.checkpoint.interval.ms`, 5
    /// s). Returns false if no high watermark has moved.
    pub fn checkpoint_high_watermarks(&self) -> bool {
        if !self.chores.take_high_watermark_flag() {
            return false;
        }
        for index in 0..self.dirs.len() {
            if self.checkpoint_dir_high_watermarks(index).is_err() {
                // Retry on the next call, when the disk may have space again.
                self.chores.note_high_watermark();
            }
        }
        true
    }

    /// Stores for each of these replicas a time until which it has kept up with its leader.
    pub fn checkpoint_fetch_times(&self, times: &BTreeMap<TopicPartition, i64>) {
        for index in 0..self.dirs.len() {
            // Ignore the error, because an earlier time is true too.
            let _ = self.write_checkpoint(index, checkpoint::FETCH_TIME_CHECKPOINT, |log| {
                times.get(log.topic_partition()).copied()
            });
        }
    }

    /// Returns a replica's stored fetch time, once. It is void if the log may have lost records.
    pub fn take_fetch_time(&self, topic_partition: &TopicPartition) -> Option<i64> {
        let stored_ms = self.fetch_times.lock().remove(topic_partition);
        stored_ms.filter(|_| self.last_stop() <= LastStop::Crash)
    }

    /// Returns the partitions whose log start was advanced by retention since the last call.
    pub fn take_shortened(&self) -> BTreeSet<TopicPartition> {
        self.chores.take_shortened()
    }

    /// Removes the padding of idle logs. Called every few seconds.
    pub fn remove_idle_padding(&self) {
        if !self.chores.take_padding_flag() {
            return;
        }
        for log in self.logs() {
            // Ignore the error, which has already taken the directory offline.
            if log.remove_idle_padding().is_ok_and(|is_left| is_left) {
                self.chores.mark_padded();
            }
        }
    }

    /// Writes all checkpoints, without the partitions in `gone`. If that fails, they stay in
    /// `gone`.
    fn checkpoint_dir(&self, index: usize) -> Result<(), StorageError> {
        let gone = std::mem::take(&mut *self.dirs[index].gone());
        // Try all files, even if one fails.
        let results = [
            self.checkpoint_dir_offsets(index),
            self.checkpoint_dir_high_watermarks(index),
            self.write_cleaner_checkpoint(index),
        ];
        let written: Result<(), StorageError> = results.into_iter().collect();
        if written.is_err() {
            self.dirs[index].gone().extend(gone);
        }
        written
    }

    fn checkpoint_dir_offsets(&self, index: usize) -> Result<(), StorageError> {
        self.write_checkpoint(index, RECOVERY_POINT_CHECKPOINT, |log| {
            Some(log.recovery_point())
        })?;
        self.checkpoint_dir_starts(index)
    }

    /// Differs: Kafka omits a log that starts at its first segment, so losing that goes unnoticed.
    fn checkpoint_dir_starts(&self, index: usize) -> Result<(), StorageError> {
        self.write_checkpoint(index, LOG_START_OFFSET_CHECKPOINT, |log| {
            Some(log.earliest_start())
        })
    }

    fn checkpoint_dir_high_watermarks(&self, index: usize) -> Result<(), StorageError> {
        self.write_checkpoint(index, HIGH_WATERMARK_CHECKPOINT, |log| {
            Some(log.high_watermark())
        })
    }

    fn write_checkpoint(
        &self,
        index: usize,
        name: &'static str,
        offset: impl Fn(&Log) -> Option<i64>,
    ) -> Result<(), StorageError> {
        let dir = &self.dirs[index];
        dir.health.check()?;
        let text = || {
            let logs: Vec<Arc<Log>> = self
                .hosted()
                .values()
                .filter(|hosted| hosted.dir == index)
                .map(|hosted| hosted.log.clone())
                .collect();
            checkpoint::offsets_text(
                logs.iter()
                    .filter_map(|log| Some((log.topic_partition(), offset(log)?))),
            )
        };
        dir.health
            .note_unless_full(dir.health.checkpoints.write(&dir.path, name, text))
    }

    /// Stops cleanly: flushes and closes every log, writes the checkpoints and last the
    /// clean-shutdown file. Appends must have stopped.
    pub fn shutdown(&self, broker_epoch: i64) {
        self.stop_cleaning();
        std::thread::scope(|scope| {
            for dir in self.all_dirs() {
                scope.spawn(move || self.shutdown_dir_at_path(&dir.path, broker_epoch));
            }
        });
    }

    /// Like [`LogDirs::shutdown`] for a single directory, so that a hung disk does not block
    /// others.
    pub fn shutdown_dir_at_path(&self, path: &Path, broker_epoch: i64) {
        match self.dirs.iter().position(|dir| dir.path == path) {
            Some(index) => self.shutdown_dir(index, broker_epoch),
            None => self.metadata_only_dir.iter().for_each(Dir::unlock),
        }
    }

    fn shutdown_dir(&self, index: usize, broker_epoch: i64) {
        let dir = &self.dirs[index];
        if dir.health.is_online() {
            // This only saves time. Closing a log syncs what is left, and reports the error.
            dir.health.checkpoints.mark_small_files_due();
            let _ = self.sync_small_files(index);
            let closed = self.close_logs(index);

            // Unresolved duplicate logs are not flushed or checkpointed, so the shutdown is
            // unclean.
            let was_loaded = dir.loaded.load(Ordering::Acquire)
                && self
                    .duplicates()
                    .iter()
                    .all(|duplicate| duplicate.dir != index);

            if closed.is_ok() && was_loaded && self.checkpoint_dir(index).is_ok() {
                let is_withheld = self.withholds_broker_epoch.load(Ordering::Acquire);
                let broker_epoch = if is_withheld { -1 } else { broker_epoch };
                let written = clean_shutdown::write(&dir.path, broker_epoch);
                let _ = dir.health.note(written);
            }
        }

        dir.unlock();
    }

    /// Syncs and closes the logs of a directory, including its future replicas.
    fn close_logs(&self, index: usize) -> Result<(), StorageError> {
        let dir = &self.dirs[index];
        let mut logs: Vec<_> = self
            .logs_in(index)
            .into_iter()
            .map(|(_, log)| log)
            .collect();
        for future in self.future_replicas() {
            if future.log.dir().parent() == Some(&dir.path) {
                logs.push(future.log);
            }
        }

        let dirty_count = logs.iter().filter(|log| log.is_dirty()).count();
        let syncs_file_system = dirty_count > SYNCFS_FILE_THRESHOLD;
        for log in &logs {
            let _paused = log.cleaning().abort_and_pause();
            if syncs_file_system {
                log.close_unsynced()?;
            } else {
                log.flush()?;
                log.close()?;
            }
        }

        if syncs_file_system {
            dir.health.note(fs::sync_file_system(&dir.path))?;
            logs.iter().for_each(|log| log.mark_synced());
        }
        Ok(())
    }
}

/// Validates the `meta.properties` of all readable directories. Runs before locking, so that
/// another node's directories are not modified. Source: `MetaPropertiesEnsemble.verify`.
fn check_meta_properties(options: &LogDirsOptions) -> Result<(), OpenError> {
    let mut cluster = None::<(String, &Path)>;
    let mut ids = BTreeMap::new();
    for path in options.dirs.iter().chain(&options.metadata_only_dir) {
        if MetaProperties::is_of_zookeeper(path) {
            return Err(OpenError::OfZooKeeper { path: path.clone() });
        }

        // An unreadable directory is taken offline later.
        let Ok(Some(properties)) = MetaProperties::read(path) else {
            continue;
        };

        let inconsistent = |text: String| Err(OpenError::Inconsistent(text));
        if properties.node_id != options.node_id {
            let found = properties.node_id;
            let wanted = options.node_id;
            return inconsistent(format!(
                "stored node id {found} doesn't match node.id {wanted} in {}",
                path.display()
            ));
        }

        match &cluster {
            Some((id, _)) if *id == properties.cluster_id => {}
            Some((id, first)) => {
                let found = properties.cluster_id;
                let first = first.display();
                let path = path.display();
                return inconsistent(format!(
                    "cluster id {found} in {path} differs from {id} in {first}"
                ));
            }
            None => cluster = Some((properties.cluster_id, path)),
        }

        let Some(id) = properties.directory_id else {
            continue;
        };
        if u128::from_be_bytes(id.0) < RESERVED_DIRECTORY_IDS {
            return inconsistent(format!(
                "directory id {id} in {} is reserved",
                path.display()
            ));
        }

        if let Some(first) = ids.insert(id, path) {
            return inconsistent(format!(
                "duplicate directory id {id} in {} and {}",
                first.display(),
                path.display()
            ));
        }
    }

    Ok(())
}

/// Returns whether another process has locked the directory. Fails if [`open_dir`] would fail, but
/// neither locks nor writes.
pub fn is_in_use(path: &Path) -> Result<bool, StorageError> {
    MetaProperties::read(path)?;
    fs::check_writable(path)?;
    let lock_path = path.join(LOCK_FILE);
    Ok(fs::exists(&lock_path) && fs::is_locked(&fs::open_for_writing(&lock_path)?, &lock_path)?)
}

/// Locks one directory. Returns it with its cluster id and the broker epoch of its last clean stop.
fn open_dir(
    path: &Path,
    options: &LogDirsOptions,
) -> Result<(Dir, String, LastShutdown), OpenError> {
    if !fs::is_dir(path) {
        // Distinguish a failing disk from an unformatted directory.
        fs::size(path)?;
        return Err(OpenError::NotFormatted {
            path: path.to_owned(),
        });
    }

    let lock_path = path.join(LOCK_FILE);
    let lock = fs::open_or_create(&lock_path)?;
    if !fs::try_lock(&lock, &lock_path)? {
        return Err(OpenError::Locked { path: lock_path });
    }

    let mut properties = MetaProperties::read(path)?.ok_or_else(|| OpenError::NotFormatted {
        path: path.to_owned(),
    })?;
    let id = match properties.directory_id {
        Some(id) => id,
        None => {
            let id = Uuid::random(&mut Random::from_entropy());
            properties.directory_id = Some(id);
            properties.write(path, &java_date(options.clock.now_ms()))?;
            id
        }
    };

    let last_shutdown = clean_shutdown::read(path)?;
    let dir = Dir {
        had_clean_shutdown: last_shutdown.is_clean,
        naming: letter_case::is_case_insensitive(path).then(Mutex::default),
        lock: Mutex::new(Some(lock)),
        ..Dir::new(path, id)
    };
    Ok((dir, properties.cluster_id, last_shutdown))
}

/// Returns the date for the comment of a properties file, in Java's format.
pub fn java_date(now_ms: i64) -> String {
    let time = jiff::Timestamp::from_millisecond(now_ms)
        .unwrap_or_default()
        .to_zoned_datetime(jiff::tz::TimeZone::UTC);
    time.strftime("%a %b %d %H:%M:%S UTC %Y").to_string()
}

#[cfg(test)]
mod bad_block_tests;
#[cfg(test)]
mod checkpoint_tests;
#[cfg(test)]
mod damage_tests;
#[cfg(test)]
mod move_tests;
#[cfg(test)]
mod rename_tests;
#[cfg(test)]
mod tests;
