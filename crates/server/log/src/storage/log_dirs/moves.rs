//! Moves a replica between the log directories of this node (KIP-113). Sources:
//! `LogManager.replaceCurrentWithFutureLog`, `ReplicaAlterLogDirsThread`.
//!
//! ```text
//!   A/t-0                         the current log, in use
//!   B/t-0.<unique>-future         the future log, filled from the current one
//!   B/t-0, A/t-0.<unique>-delete  the future log replaces the complete current one
//! ```
//!
//! Invariant: a partition has at most one future log, and its current log is not compacted
//! meanwhile, so the copied records stay valid.
//! Invariant: the future log replaces the current one only when it has all of its records and they
//! are durable.
//! Invariant: a crash between the two renames leaves two current logs; loading keeps the one with
//! the larger end offset.
//! Invariant: a copy is deleted only if its move is cancelled or its partition deleted. If the
//! current log is lost, the copy may be all that is left, so it is kept, possibly as a stray.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use parking_lot::{Mutex, MutexGuard};

use super::{
    DELETE_DIR_SUFFIX, FUTURE_DIR_SUFFIX, HostedLog, LogDirs, LogDirsError, LogsByPartition,
    STRAY_DIR_SUFFIX, unique_dir_name,
};
use crate::storage::checkpoint::{HIGH_WATERMARK_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT};
use crate::storage::errors::{AppendError, ReadError, StorageError};
use crate::storage::fs;
use crate::storage::fs::dir_renames::rename_dir;
use crate::storage::log::{Log, LogOptions, parse_topic_partition_name};
use crate::storage::quarantine::start_retention;

/// Why a replica cannot be moved.
#[derive(Debug, thiserror::Error)]
pub enum MoveError {
    #[error("{path} is not among the log directories", path = .0)]
    UnknownDirectory(String),
    #[error("the log directory is offline")]
    Offline,
    #[error("the log directory is cordoned")]
    Cordoned,
    #[error("the topic name is too long for a future replica directory")]
    NameTooLong,
    #[error("there is no replica of the partition here")]
    NoReplica,
    #[error(transparent)]
    LogDirs(#[from] LogDirsError),
    #[error("cannot copy the current log to the future log: {0}")]
    Copy(String),
}

impl From<StorageError> for MoveError {
    fn from(error: StorageError) -> MoveError {
        MoveError::LogDirs(LogDirsError::Storage(error))
    }
}

/// A replica that is being moved.
#[derive(Clone)]
pub struct FutureReplica {
    pub topic_partition: TopicPartition,
    pub log: Arc<Log>,
    /// The number of offsets that are still to be copied.
    pub offset_lag: i64,
}

#[derive(Default)]
pub(super) struct MoveState {
    /// Held while a move begins, copies, ends or is cancelled. Locked before the maps of logs.
    turn: Mutex<()>,
    /// The partitions whose destination directory may have been reported to the controller.
    announced: Mutex<BTreeSet<TopicPartition>>,
}

impl MoveState {
    pub(super) fn turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock()
    }

    fn announced(&self) -> MutexGuard<'_, BTreeSet<TopicPartition>> {
        self.announced.lock()
    }
}

/// Parses a directory name `<topic>-<partition>.<unique>-future`.
pub(super) fn parse_future_name(path: &Path) -> Option<TopicPartition> {
    let name = path
        .file_name()?
        .to_str()?
        .strip_suffix(FUTURE_DIR_SUFFIX)?;
    parse_topic_partition_name(Path::new(name.rsplit_once('.')?.0))
}

impl LogDirs {
    pub(super) fn futures(&self) -> MutexGuard<'_, LogsByPartition> {
        self.futures.lock()
    }

    pub(super) fn preferred(&self) -> MutexGuard<'_, BTreeMap<TopicPartition, usize>> {
        self.preferred.lock()
    }

    /// Returns all replicas that are being moved.
    pub fn future_replicas(&self) -> Vec<FutureReplica> {
        let futures: Vec<(TopicPartition, Arc<Log>)> = self
            .futures()
            .iter()
            .map(|(topic_partition, hosted)| (topic_partition.clone(), hosted.log.clone()))
            .collect();
        let lag = |topic_partition: &TopicPartition, log: &Log| {
            self.log(topic_partition).map_or(0, |current| {
                (current.log_end_offset() - log.log_end_offset()).max(0)
            })
        };
        futures
            .into_iter()
            .map(|(topic_partition, log)| FutureReplica {
                offset_lag: lag(&topic_partition, &log),
                topic_partition,
                log,
            })
            .collect()
    }

    /// Starts moving a replica to the log directory at `path`, and returns whether copying is
    /// needed. If the replica is already there, cancels any pending move. If the replica does not
    /// exist, records `path` as its preferred directory and returns an error.
    pub fn begin_move(
        &self,
        topic_partition: &TopicPartition,
        path: &Path,
    ) -> Result<bool, MoveError> {
        // Bound the map, because these replicas may never be assigned to this broker.
        const MAX_PREFERRED_DIR_ENTRIES: usize = 100_000;

        let wanted = self.check_destination(topic_partition, path)?;

        let _turn = self.moves.turn();
        let current = {
            let logs = self.hosted();
            let Some(current) = logs.get(topic_partition) else {
                let mut preferred = self.preferred();
                if preferred.len() < MAX_PREFERRED_DIR_ENTRIES {
                    preferred.insert(topic_partition.clone(), wanted);
                }
                return Err(MoveError::NoReplica);
            };
            current.clone()
        };
        if !self.is_online(&current) || current.log.is_frozen() {
            return Err(MoveError::Offline);
        }

        if self
            .futures()
            .get(topic_partition)
            .is_some_and(|future| future.dir == wanted)
        {
            return Ok(true);
        }

        if let Some(future) = self.end_move(topic_partition) {
            self.discard(topic_partition, &future)?;
        }

        if current.dir == wanted {
            return Ok(false);
        }

        // An offline directory may hold another future log, which could reappear later.
        if self.has_offline_directory() {
            return Err(MoveError::Offline);
        }

        let dir = &self.dirs[wanted];
        let _name = dir.reserve_name(topic_partition)?;
        let future_path = dir
            .path
            .join(unique_dir_name(topic_partition, FUTURE_DIR_SUFFIX));
        let options = self.log_options(dir, future_path, topic_partition, current.log.config());
        let log = Arc::new(Log::open(LogOptions {
            topic_id: current.log.topic_id(),
            had_clean_shutdown: true,
            ..options
        })?);
        self.register_future_log(topic_partition, HostedLog { dir: wanted, log });
        Ok(true)
    }

    /// Returns the index of the log directory at `path`, if it can take a copy of the partition.
    fn check_destination(
        &self,
        topic_partition: &TopicPartition,
        path: &Path,
    ) -> Result<usize, MoveError> {
        const MAX_UNIQUE_SUFFIX_LEN: usize = 1 + 32;
        const MAX_FILE_NAME_LEN: usize = 255;

        let name_len =
            topic_partition.to_string().len() + MAX_UNIQUE_SUFFIX_LEN + FUTURE_DIR_SUFFIX.len();
        if name_len > MAX_FILE_NAME_LEN {
            return Err(MoveError::NameTooLong);
        }

        let is_wanted = |known: &Path| {
            known == path || std::path::absolute(known).is_ok_and(|known| known == path)
        };
        let Some(index) = self.dirs.iter().position(|dir| is_wanted(&dir.path)) else {
            return Err(MoveError::UnknownDirectory(path.display().to_string()));
        };
        if !self.dirs[index].health.is_online() {
            return Err(MoveError::Offline);
        }
        if self.dirs[index].cordoned.load(Ordering::Relaxed) {
            return Err(MoveError::Cordoned);
        }
        Ok(index)
    }

    /// Registers `future` and pauses compaction of its source log.
    pub(super) fn register_future_log(&self, topic_partition: &TopicPartition, future: HostedLog) {
        if let Some(current) = self.log(topic_partition) {
            current.cleaning().pause();
        }
        self.futures().insert(topic_partition.clone(), future);
    }

    pub(super) fn future(&self, topic_partition: &TopicPartition) -> Option<HostedLog> {
        self.futures().get(topic_partition).cloned()
    }

    /// Unregisters a move and returns its future log, without deleting it.
    fn end_move(&self, topic_partition: &TopicPartition) -> Option<HostedLog> {
        let future = self.futures().remove(topic_partition)?;
        self.moves.announced().remove(topic_partition);
        if let Some(current) = self.log(topic_partition) {
            current.cleaning().resume();
        }
        Some(future)
    }

    /// Cancels an unfinished move and deletes the copy.
    pub fn cancel_move(&self, topic_partition: &TopicPartition) -> Result<(), MoveError> {
        // Lock only if this partition is moving, to avoid blocking on another move's I/O.
        if self.future(topic_partition).is_none() {
            return Ok(());
        }

        let _turn = self.moves.turn();
        if let Some(future) = self.end_move(topic_partition) {
            self.discard(topic_partition, &future)?;
        }
        Ok(())
    }

    /// Aborts a move whose future log does not match the current log, and marks it as stray.
    fn mark_future_stray(&self, topic_partition: &TopicPartition) -> Result<(), StorageError> {
        let Some(future) = self.end_move(topic_partition) else {
            return Ok(());
        };
        let dir = &self.dirs[future.dir];
        let path = dir
            .path
            .join(unique_dir_name(topic_partition, STRAY_DIR_SUFFIX));
        tracing::warn!(
            %topic_partition,
            path = %path.display(),
            "the source replica of a move is missing; marking the future replica as stray"
        );

        dir.health.check()?;
        dir.retry_if_denied(&future, STRAY_DIR_SUFFIX, future.log.set_aside(&path))?;
        start_retention(&path, future.log.topic_id());
        Ok(())
    }

    /// Marks future logs without a current log as stray, unless `is_assigned` accepts them.
    pub fn mark_abandoned_futures_stray(
        &self,
        is_assigned: impl Fn(&TopicPartition, Uuid) -> bool,
    ) {
        let _turn = self.moves.turn();
        for FutureReplica {
            topic_partition,
            log,
            ..
        } in self.future_replicas()
        {
            if self.directory_of(&topic_partition).is_none()
                && !log
                    .topic_id()
                    .is_some_and(|id| is_assigned(&topic_partition, id))
            {
                // Ignore the error, which has already taken the directory offline.
                let _ = self.mark_future_stray(&topic_partition);
            }
        }
    }

    /// Handles a future log whose current log is missing. If the controller has assigned the
    /// replica to its `directory`, it had caught up and is promoted. Otherwise it is marked as
    /// stray, to save it from truncation. Source: `LogManager.recoverAbandonedFutureLogs`.
    pub(super) fn recover_future(
        &self,
        topic_partition: &TopicPartition,
        topic_id: Uuid,
        directory: Option<Uuid>,
    ) -> Result<(), StorageError> {
        let abandoned = || {
            self.future(topic_partition)
                .filter(|_| self.directory_of(topic_partition).is_none())
        };
        // Check before locking too, to avoid blocking on another move's I/O.
        if abandoned().is_none() {
            return Ok(());
        }
        let _turn = self.moves.turn();
        let Some(future) = abandoned() else {
            return Ok(());
        };

        if directory != Some(self.dirs[future.dir].id) || future.log.topic_id() != Some(topic_id) {
            return self.mark_future_stray(topic_partition);
        }
        tracing::warn!(
            %topic_partition,
            "the source replica of a move is missing; promoting the future replica"
        );
        self.install(topic_partition, &future, None).map(drop)
    }

    /// Returns both logs if the move can proceed. Aborts a move that can never complete.
    fn current_and_future_logs(
        &self,
        topic_partition: &TopicPartition,
    ) -> Result<Option<(HostedLog, HostedLog)>, StorageError> {
        let Some(future) = self.future(topic_partition) else {
            return Ok(None);
        };

        let Some(current) = self
            .hosted()
            .get(topic_partition)
            .filter(|hosted| self.is_online(hosted))
            .cloned()
        else {
            return Ok(None);
        };

        if current.log.is_frozen() {
            return Ok(None);
        }

        if !self.is_online(&future) {
            tracing::warn!(
                %topic_partition,
                "cancelling the replica move: the destination log directory is offline"
            );
            self.end_move(topic_partition);
            return Ok(None);
        }

        if future.dir == current.dir || future.log.topic_id() != current.log.topic_id() {
            self.mark_future_stray(topic_partition)?;
            return Ok(None);
        }

        Ok(Some((current, future)))
    }

    /// Renames the directory of a log that is out of use for deletion, now or as soon as it can.
    fn discard(
        &self,
        topic_partition: &TopicPartition,
        hosted: &HostedLog,
    ) -> Result<(), StorageError> {
        let renamed = self.try_discard(topic_partition, hosted);
        self.dirs[hosted.dir].retry_if_denied(hosted, DELETE_DIR_SUFFIX, renamed)
    }

    /// Renames a log's directory for deletion. If that is denied, the log stays in use.
    pub(super) fn try_discard(
        &self,
        topic_partition: &TopicPartition,
        hosted: &HostedLog,
    ) -> Result<(), StorageError> {
        let dir = &self.dirs[hosted.dir];
        let path = dir
            .path
            .join(unique_dir_name(topic_partition, DELETE_DIR_SUFFIX));
        hosted.log.set_aside(&path)?;
        dir.gone().insert(topic_partition.clone());
        let due_ms = self.due_ms(hosted.log.config().file_delete_delay_ms);
        self.deleted().push((due_ms, path));
        Ok(())
    }

    /// Copies up to about `max_bytes` from the current log to the future one. Returns the number of
    /// bytes copied, 0 if nothing is left, or 1 if the current log has changed and the caller must
    /// try again.
    pub fn copy_to_future(
        &self,
        topic_partition: &TopicPartition,
        max_bytes: usize,
    ) -> Result<usize, MoveError> {
        let _turn = self.moves.turn();
        let Some((HostedLog { log: current, .. }, HostedLog { log: future, .. })) =
            self.current_and_future_logs(topic_partition)?
        else {
            return Ok(0);
        };

        let truncations = current.truncations();
        future.set_tier_config(current.tier_config())?;
        let start = current.log_start_offset();
        let local_start = current.local_log_start_offset();
        let end = current.log_end_offset();

        truncate_diverged(&current, &future)?;
        if future.log_end_offset() > end {
            future.truncate_to(end)?;
        }

        // A copy truncated into a gap has no epoch that could reveal divergence.
        let is_empty = future.size_bytes() == 0 && future.log_end_offset() > local_start;
        if future.log_end_offset() < local_start || future.log_start_offset() > start || is_empty {
            future.begin_as_copy_of(&current)?;
        }

        let max_bytes = max_bytes.min(future.config().segment_bytes.max(0) as usize);
        let bytes = match current.read_verified(future.log_end_offset(), max_bytes) {
            Ok(bytes) => bytes,
            Err(ReadError::OffsetOutOfRange { .. }) => return Ok(1),
            Err(ReadError::Storage(error)) => return Err(error.into()),
        };
        if current.truncations() != truncations {
            // Appending after stale records would hide the divergence from the next step.
            return Ok(1);
        }

        if !bytes.is_empty() {
            match future.append_as_follower(&bytes) {
                Ok(_) => future.write_back(i64::MAX)?,
                Err(AppendError::Storage(error)) => return Err(error.into()),
                Err(error) => return Err(MoveError::Copy(error.to_string())),
            }
        }

        future.maybe_increment_high_watermark(current.high_watermark());
        future.maybe_increment_log_start_offset(start)?;
        Ok(bytes.len())
    }

    /// Syncs a copy that has nearly caught up, and returns the id of its directory. The caller
    /// tells the controller before it calls [`LogDirs::promote_future`].
    pub fn prepare_future_promotion(
        &self,
        topic_partition: &TopicPartition,
    ) -> Result<Option<Uuid>, MoveError> {
        let _turn = self.moves.turn();
        let Some((_, future)) = self.current_and_future_logs(topic_partition)? else {
            return Ok(None);
        };
        future.log.flush()?;
        self.moves.announced().insert(topic_partition.clone());
        Ok(Some(self.dirs[future.dir].id))
    }

    /// Returns the directory to report to the controller: the destination of an announced move that
    /// can still complete, or else the current log's directory.
    pub fn announced_directory_of(&self, topic_partition: &TopicPartition) -> Option<Uuid> {
        let is_announced = self.moves.announced().contains(topic_partition);
        if is_announced
            && let Some(future) = self.future(topic_partition)
            && self.is_online(&future)
            && self.log(topic_partition).is_some()
        {
            return Some(self.dirs[future.dir].id);
        }
        self.directory_of(topic_partition)
    }

    /// Replaces the current log by the future one if the copy is complete, and returns the new
    /// current log. The caller prevents appends meanwhile.
    pub fn promote_future(
        &self,
        topic_partition: &TopicPartition,
    ) -> Result<Option<Arc<Log>>, MoveError> {
        let _turn = self.moves.turn();
        let Some((current, future)) = self.current_and_future_logs(topic_partition)? else {
            return Ok(None);
        };

        truncate_diverged(&current.log, &future.log)?;
        if future.log.log_end_offset() != current.log.log_end_offset() {
            return Ok(None);
        }

        let log = self.install(topic_partition, &future, Some(&current.log))?;
        // The partition must get its new log even if the old disk fails now.
        if let Err(error) = self.discard(topic_partition, &current) {
            tracing::warn!(
                %topic_partition,
                %error,
                "the old log of a moved replica could not be removed"
            );
        }

        let from = self.dirs[current.dir].path.display();
        let to = self.dirs[future.dir].path.display();
        tracing::info!(%topic_partition, %from, %to, "moved the replica");
        Ok(Some(log))
    }

    /// Renames a future log to the partition's directory name, replacing `current`.
    fn install(
        &self,
        topic_partition: &TopicPartition,
        future: &HostedLog,
        current: Option<&Log>,
    ) -> Result<Arc<Log>, StorageError> {
        let source: &Log = current.unwrap_or(&future.log);
        let promoted = self.promote_copy(
            topic_partition,
            future,
            source.earliest_start(),
            source,
            current,
            |copy| Ok(copy.to_owned()),
        );
        if promoted.as_ref().is_err_and(StorageError::is_denied_rename) {
            // The copy is closed, and the next attempt needs it open.
            let dir = &self.dirs[future.dir];
            let options = self.log_options(dir, future.log.dir(), topic_partition, source.config());
            let reopened = HostedLog {
                dir: future.dir,
                log: Arc::new(Log::load(options, false)?),
            };
            self.futures().insert(topic_partition.clone(), reopened);
        }

        let log = promoted?;
        self.futures().remove(topic_partition);
        self.moves.announced().remove(topic_partition);
        Ok(log)
    }

    /// Like `install`, and copies the high watermark from `source` and the producer state from
    /// `current`. `make_room` takes the closed copy's path, frees the partition's directory name
    /// and returns the copy's new path.
    pub(super) fn promote_copy(
        &self,
        topic_partition: &TopicPartition,
        future: &HostedLog,
        log_start_offset: i64,
        source: &Log,
        current: Option<&Log>,
        make_room: impl FnOnce(&Path) -> Result<PathBuf, StorageError>,
    ) -> Result<Arc<Log>, StorageError> {
        let dir = &self.dirs[future.dir];
        let high_watermark = source.high_watermark();
        future.log.flush()?;

        for (name, offset) in [
            (LOG_START_OFFSET_CHECKPOINT, log_start_offset),
            (HIGH_WATERMARK_CHECKPOINT, high_watermark),
        ] {
            let written = dir.health.checkpoints.set(name, topic_partition, offset);
            dir.health.note_unless_full(written)?;
        }

        let continue_producers =
            |log: &Log| current.map_or(Ok(()), |current| log.copy_producer_state_from(current));

        // Copy the producer state now for the snapshot, and again below for the in-memory part.
        continue_producers(&future.log)?;
        future.log.close()?;
        let from = make_room(&future.log.dir())?;

        let path = dir.path.join(topic_partition.to_string());
        let options = LogOptions {
            log_start_offset,
            recovery_point: future.log.recovery_point(),
            had_clean_shutdown: true,
            ..self.log_options(dir, path.clone(), topic_partition, source.config())
        };
        dir.health.note(rename_dir(&from, &path, || ()))?;

        let opened = fs::sync_dir(&dir.path)
            .and_then(|()| Log::load(options, source.is_tiered()))
            .and_then(|log| {
                log.continue_tier_of(source)?;
                log.update_high_watermark(high_watermark);
                continue_producers(&log).map(|()| log)
            });

        // On failure, undo the rename so that the copy does not conflict with the current log.
        let log = dir.health.note(opened).inspect_err(|_| {
            drop(rename_dir(&path, &from, || ()).and_then(|()| fs::sync_dir(&dir.path)))
        })?;
        let log = Arc::new(log);

        log.cleaning()
            .set_cleaned_to(source.cleaning().cleaned_to());
        self.hosted_logs_mut().insert(
            topic_partition.clone(),
            HostedLog {
                dir: future.dir,
                log: log.clone(),
            },
        );
        log.wake_tier();

        // Adding the partition to `gone` triggers an early rewrite of the checkpoints.
        dir.gone().insert(topic_partition.clone());
        Ok(log)
    }
}

/// Truncates the future log where its leader epochs diverge from the current log, which a follower
/// may truncate and rewrite during a move.
fn truncate_diverged(current: &Log, future: &Log) -> Result<(), StorageError> {
    while let Some(epoch) = future.latest_epoch() {
        let latest = current
            .latest_epoch()
            .map(|latest| (latest, current.log_end_offset()));
        let Some((common_epoch, current_end)) = current.end_offset_for_epoch(epoch).or(latest)
        else {
            return Ok(());
        };
        if common_epoch == epoch && future.log_end_offset() <= current_end {
            return Ok(());
        }

        let future_end = match future.end_offset_for_epoch(common_epoch) {
            Some((found, future_end)) if found == common_epoch => future_end.min(current_end),
            Some((_, future_end)) => future_end,
            None => current_end,
        };
        // Stop if nothing has changed, because the next round would be the same.
        let was_truncated = future.truncate_to(future_end)?;
        if !was_truncated && future.latest_epoch() == Some(epoch) {
            return Ok(());
        }
    }

    Ok(())
}
