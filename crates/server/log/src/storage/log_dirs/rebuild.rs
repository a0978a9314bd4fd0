//! Rebuilds a log that is corrupt and cannot be repaired in place. Like a directory move, the old
//! log stays in use until the new copy has caught up.
//!
//! | The log | The copy gets |
//! |---|---|
//! | was never compacted | the log's own sound batches, and the damaged offsets from any other replica, without a gap |
//! | is compacted | everything before the active segment from one in-sync replica |
//!
//! Replicas compact independently, so mixing two could keep a value without its tombstone, or an
//! aborted record without its marker. The rebuild therefore switches to local batches early only if
//! the source is corrupt too, and only between transactions. That can bring back a deleted key.
//!
//! Invariant: startup deletes an unfinished copy. A finished copy is renamed to a future log before
//! the old log is removed, so after a crash startup promotes it if the old log is gone.

use std::cell::Cell;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use ottla_wire::protocol::batch::BatchHeader;

use super::{DELETE_DIR_SUFFIX, FUTURE_DIR_SUFFIX, HostedLog, LogDirs, unique_dir_name};
use crate::storage::damage::{self, TaintedState};
use crate::storage::dir_health::space::reserved_bytes;
use crate::storage::errors::{ReadError, StorageError};
use crate::storage::fs;
use crate::storage::fs::dir_renames::rename_dir;
use crate::storage::log::repair::{RepairError, Source, intact_batches};
use crate::storage::log::{Log, LogOptions};

const COPY_STEP_BYTES: usize = 1 << 20;
/// The maximum number of copy steps between syncing the copy and blocking appends.
const MAX_CATCH_UP_STEPS: usize = 64;
/// The minimum free space during a backfill, whose size is not known in advance.
const MIN_FREE_BYTES: u64 = 256 << 20;

/// A rebuild of a log in progress. Dropping it early deletes the copy.
pub struct LogRebuild<'a> {
    dirs: &'a LogDirs,
    sources: &'a [&'a dyn Source],
    current: HostedLog,
    copy: HostedLog,
    truncations: u64,
    /// The offset range to backfill before the start of the local log.
    backfill: Option<Range<i64>>,
    /// For a compacted or backfilled log, the offset at which copying switches to local batches.
    local_from: Cell<Option<i64>>,
    /// Allows a compacted log to fall back to local batches if its source is corrupt.
    pub mixes: bool,
}

fn repair_error(reason: impl std::fmt::Display) -> RepairError {
    RepairError::Failed(reason.to_string())
}

impl LogDirs {
    /// Begins rebuilding `log`. A compacted log uses only the first of `sources`.
    pub fn begin_rebuild<'a>(
        &'a self,
        log: &Arc<Log>,
        sources: &'a [&'a dyn Source],
    ) -> Result<LogRebuild<'a>, RepairError> {
        let damage = log.damage();
        let start = log.log_start_offset();
        let is_compacted = log.config().cleanup_policy.compact
            || log
                .cleaning()
                .cleaned_to()
                .is_some_and(|offset| offset > log.local_log_start_offset());

        let active_base_offset = log
            .all_segments()
            .last()
            .map_or(start, |segment| segment.base_offset());
        let local_from = is_compacted.then(|| {
            damage
                .iter()
                .map(|damage| damage.offsets.end)
                .fold(active_base_offset, i64::max)
        });

        let sources = if is_compacted {
            &sources[..sources.len().min(1)]
        } else {
            sources
        };
        if is_compacted && !sources.iter().any(|source| source.is_in_sync()) {
            return Err(RepairError::NoSource(
                "no other replica is in sync".to_owned(),
            ));
        }

        // Fail early if no replica has the corrupt range.
        for damage in damage.iter().filter(|damage| !damage.offsets.is_empty()) {
            intact_batches(log, sources, damage.offsets.start.max(start), |_| true)?;
        }

        let rebuild = self.open_copy(log, sources, start)?;
        rebuild.local_from.set(local_from);
        Ok(rebuild)
    }

    /// Creates an empty log that starts at `start`, on the disk of `log`.
    fn open_copy<'a>(
        &'a self,
        log: &Arc<Log>,
        sources: &'a [&'a dyn Source],
        start: i64,
    ) -> Result<LogRebuild<'a>, RepairError> {
        let topic_partition = log.topic_partition();
        let current = self
            .hosted()
            .get(topic_partition)
            .filter(|hosted| Arc::ptr_eq(&hosted.log, log))
            .cloned();
        let current = current.ok_or_else(|| repair_error("the log was moved or deleted"))?;
        let truncations = log.truncations();

        // The copy must leave the disk's reserve free, also if it grows by a quarter meanwhile.
        let dir = &self.dirs[current.dir].path;
        let (total, available) = fs::space(dir)?;
        let needed = log.size_bytes() + log.size_bytes() / 4 + reserved_bytes(total);
        if needed > available {
            return Err(repair_error(format_args!(
                "rebuilding the log needs {needed} bytes in {}, but only {available} are free",
                dir.display()
            )));
        }

        // The copy must not use the directory's checkpoints, which belong to the current log.
        let path = dir.join(unique_dir_name(topic_partition, DELETE_DIR_SUFFIX));
        let options = LogOptions::new(
            &path,
            topic_partition.clone(),
            log.config(),
            self.options.clock.clone(),
        );
        let copy = Log::open(LogOptions {
            topic_id: log.topic_id(),
            log_start_offset: start,
            had_clean_shutdown: true,
            ..options
        });
        let copy = HostedLog {
            dir: current.dir,
            log: Arc::new(copy.inspect_err(|_| drop(fs::remove_dir_all(&path)))?),
        };

        Ok(LogRebuild {
            dirs: self,
            sources,
            current,
            copy,
            truncations,
            local_from: Cell::new(None),
            backfill: None,
            mixes: false,
        })
    }

    /// Like [`LogDirs::begin_rebuild`], but also backfills the offsets from `start` to the log
    /// start.
    pub fn begin_backfill<'a>(
        &'a self,
        log: &Arc<Log>,
        sources: &'a [&'a dyn Source],
        start: i64,
    ) -> Result<LogRebuild<'a>, RepairError> {
        let mut rebuild = self.begin_rebuild(log, sources)?;
        let local_start = log.local_log_start_offset();
        rebuild.copy.log.truncate_fully_and_start_at(start)?;
        rebuild
            .local_from
            .set(rebuild.local_from.get().or(Some(local_start)));
        rebuild.backfill = Some(start..local_start);
        Ok(rebuild)
    }
}

impl LogRebuild<'_> {
    /// Copies the next batches. Returns false if there were none.
    pub fn step(&self) -> Result<bool, RepairError> {
        let current = &self.current.log;
        let copy = &self.copy.log;
        if let Some(backfill) = &self.backfill {
            if current.local_log_start_offset() != backfill.end
                || current.config().cleanup_policy.compact != copy.config().cleanup_policy.compact
            {
                return Err(repair_error("the log changed during the rebuild"));
            }
            let (_, free_bytes) = fs::space(&copy.dir())?;
            if free_bytes < MIN_FREE_BYTES {
                return Err(repair_error(
                    "the disk has too little space for a new copy of the log",
                ));
            }
        } else if copy.log_end_offset() < current.local_log_start_offset() {
            copy.begin_as_copy_of(current)?;
        }

        copy.write_back(i64::MAX)?;
        let offset = copy.log_end_offset();
        // Below `local_from`, batches come from the sources instead of the local log.
        if let Some(local_from) = self
            .local_from
            .get()
            .filter(|local_from| offset < *local_from)
        {
            let end = current.log_end_offset();
            return match self.fetch(local_from, |header| header.next_offset() <= end) {
                Ok(true) => Ok(true),
                // The source compacted away the rest of the range, so skip it locally too.
                Ok(false) => self.copy_local_batches(local_from),
                Err(error @ RepairError::NoSource(_))
                    if self.mixes && self.sources.iter().any(|source| source.is_damaged()) =>
                {
                    if self.switch_to_local_log()? {
                        Ok(true)
                    } else {
                        Err(error)
                    }
                }
                Err(error) => Err(error),
            };
        }
        self.copy_local_batches(offset)
    }

    /// Switches to copying the log's own batches. Returns false if corruption is still ahead.
    fn switch_to_local_log(&self) -> Result<bool, RepairError> {
        let current = &self.current.log;
        let copy = &self.copy.log;

        // This log may have dropped the marker of a transaction that is open in the copy.
        let first_open = || {
            copy.active_producers()
                .iter()
                .map(|producer| producer.current_txn_start_offset)
                .filter(|offset| *offset >= 0)
                .min()
        };

        while let Some(offset) = first_open() {
            if !copy.truncate_to(offset)? {
                return Ok(false);
            }
        }

        let offset = copy.log_end_offset();
        if current
            .damage()
            .iter()
            .any(|damage| damage.offsets.end > offset)
        {
            return Ok(false);
        }

        tracing::warn!(
            "{}: the other replica is damaged too; copying from the local log from offset {offset}",
            current.topic_partition()
        );
        self.local_from.set(Some(offset));
        Ok(true)
    }

    /// Appends the log's own batches at `offset`, or those of a source if they are corrupt. Returns
    /// false if there were none.
    fn copy_local_batches(&self, offset: i64) -> Result<bool, RepairError> {
        let current = &self.current.log;
        let copy = &self.copy.log;
        let max_bytes = COPY_STEP_BYTES.min(copy.config().segment_bytes.max(0) as usize);
        match current.read_verified(offset, max_bytes) {
            Ok(batches) => {
                copy.append_as_follower(&batches).map_err(repair_error)?;
                Ok(!batches.is_empty())
            }
            Err(ReadError::Storage(error)) if error.is_damage() => {
                let damage = current
                    .damage()
                    .into_iter()
                    .find(|damage| damage.offsets.end > offset)
                    .ok_or(error)?;
                if self.fetch(damage.offsets.end, |_| true)? {
                    Ok(true)
                } else {
                    Err(missing_offset_error(offset))
                }
            }
            Err(error) => Err(repair_error(error)),
        }
    }

    /// Appends the next source batches below `end` that are wanted. Returns false if none.
    fn fetch(
        &self,
        end: i64,
        is_wanted: impl Fn(&BatchHeader) -> bool,
    ) -> Result<bool, RepairError> {
        let copy = &self.copy.log;
        let batches = intact_batches(
            &self.current.log,
            self.sources,
            copy.log_end_offset(),
            |header| header.base_offset < end && is_wanted(header),
        )?;
        for (header, bytes) in &batches {
            if self.local_from.get().is_none() && header.base_offset > copy.log_end_offset() {
                return Err(missing_offset_error(copy.log_end_offset()));
            }
            copy.append_as_follower(bytes).map_err(repair_error)?;
        }
        Ok(!batches.is_empty())
    }

    /// Copies and syncs until little is left for [`LogRebuild::finish`].
    pub fn catch_up(&self, is_stopping: impl Fn() -> bool) -> Result<(), RepairError> {
        let step = || {
            if is_stopping() {
                Err(repair_error("the broker stops"))
            } else {
                self.step()
            }
        };
        while step()? {}
        self.flush()?;
        for _ in 0..MAX_CATCH_UP_STEPS {
            if !step()? {
                break;
            }
        }
        Ok(())
    }

    /// Syncs the copy in advance, to shorten [`LogRebuild::finish`].
    pub fn flush(&self) -> Result<(), RepairError> {
        Ok(self.copy.log.flush()?)
    }

    /// Copies the rest, quarantines the damage and replaces the log. The caller prevents appends.
    pub fn finish(&mut self) -> Result<Arc<Log>, RepairError> {
        let dirs = self.dirs;
        let current = &self.current.log;
        let topic_partition = current.topic_partition();

        // Appends are blocked now, so stop fetching from other replicas.
        self.sources = &[];
        while self.step()? {}

        let _turn = dirs.moves.turn();
        if !self.is_ready_to_replace() {
            return Err(repair_error("the log changed during the rebuild"));
        }

        self.flush()?;
        let _paused = current.cleaning().abort_and_pause();
        let damage = current.damage();
        let is_repair = self.backfill.is_none() || !damage.is_empty();
        let quarantine_dir = is_repair
            .then(|| damage::create_quarantine_dir(&current.dir(), topic_partition))
            .transpose()?;

        if let Some(quarantine_dir) = &quarantine_dir
            && self.local_from.get().is_none()
        {
            for damage in &damage {
                damage::quarantine(&damage.path, damage.bytes.clone(), quarantine_dir)?;
            }
        }

        let dir = &dirs.dirs[self.current.dir];
        let has_made_room = Cell::new(false);
        let make_room = |copy: &Path| {
            let future = dir
                .path
                .join(unique_dir_name(topic_partition, FUTURE_DIR_SUFFIX));
            has_made_room.set(true);

            let made_room = rename_dir(copy, &future, || ()).and_then(|()| {
                fs::sync_dir(&dir.path)?;
                match self.local_from.get().and(quarantine_dir.as_ref()) {
                    // The copy lacks the old log's intact batches too, so quarantine the whole log.
                    Some(quarantine_dir) => {
                        current.set_aside(&damage::unique_path(&quarantine_dir.join("log")))
                    }
                    None => dirs.try_discard(topic_partition, &self.current),
                }
            });
            if made_room
                .as_ref()
                .is_err_and(StorageError::is_denied_rename)
            {
                // The old log is still in use, and the next rebuild makes a new copy.
                has_made_room.set(false);
                let _ = fs::remove_dir_all(&future);
            }
            made_room.map(|()| future)
        };

        let is_tainted = damage
            .iter()
            .any(|damage| damage.taints != TaintedState::Nothing);
        let installed = dirs.promote_copy(
            topic_partition,
            &self.copy,
            self.new_log_start_offset(),
            current,
            (!is_tainted).then_some(current),
            make_room,
        );
        if let Err(error) = &installed
            && has_made_room.get()
        {
            // The log may be closed now, so only a restart can recover.
            dir.health.fail(&error.to_fatal());
        }

        let log = installed?;
        self.update_cleaning_and_move(&log);
        Ok(log)
    }

    /// Returns whether the copy is complete, and its original is unchanged and still in use.
    fn is_ready_to_replace(&self) -> bool {
        let current = &self.current.log;
        let is_current = self
            .dirs
            .log(current.topic_partition())
            .is_some_and(|log| Arc::ptr_eq(&log, current) && !log.is_frozen());
        let is_complete = self.copy.log.log_end_offset() == current.log_end_offset();
        is_current && is_complete && current.truncations() == self.truncations
    }

    fn new_log_start_offset(&self) -> i64 {
        let current = &self.current.log;
        match &self.backfill {
            // A tiered log's start offset may have advanced into the backfilled range.
            Some(copied) if current.is_tiered() => copied.start.max(current.log_start_offset()),
            Some(copied) => copied.start,
            None => current.earliest_start(),
        }
    }

    /// Restarts the compaction and any move of the new `log`, as far as its records have changed.
    fn update_cleaning_and_move(&self, log: &Log) {
        // The batches of another replica may be less compacted than the local ones were.
        if self.local_from.get().is_some() {
            let cleaned_to = self.current.log.cleaning().cleaned_to();
            log.cleaning()
                .set_cleaned_to(cleaned_to.filter(|_| !log.config().cleanup_policy.compact));
        }

        if let Some(future) = self.dirs.future(log.topic_partition()) {
            log.cleaning().pause();
            // Ignore the error, which takes that directory offline and aborts the move.
            let _ = future
                .log
                .truncate_fully_and_start_at(log.log_start_offset());
        }
    }
}

fn missing_offset_error(offset: i64) -> RepairError {
    RepairError::NoSource(format!("the other replicas lack offset {offset}"))
}

impl Drop for LogRebuild<'_> {
    fn drop(&mut self) {
        // A no-op if the copy was finished and renamed. On error, the next startup deletes it.
        let _ = fs::remove_dir_all(&self.copy.log.dir());
    }
}
