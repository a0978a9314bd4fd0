//! Creates and deletes the logs of partitions. Sources: `LogManager.getOrCreateLog`,
//! `LogManager.asyncDelete`.
//!
//! Thousands may be created or deleted at once, so each costs only a few system calls and no sync.
//! Whatever must be durable is synced for all of them together within a second
//! ([`LogDirs::remove_deleted`]).
//!
//! Invariant: a new partition never inherits the recovery point or high watermark of an older one
//! with the same name, because the checkpoints are rewritten without the old one before the new one
//! is created.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use parking_lot::MutexGuard;

use super::{DELETE_DIR_SUFFIX, Dir, HostedLog, LogDirs, LogDirsError, STRAY_DIR_SUFFIX};
use crate::storage::config::LogConfig;
use crate::storage::dir_names::unique_dir_name;
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::log::{Log, LogOptions};
use crate::storage::quarantine::start_retention;

/// The logs whose small files are synced together. A flush or truncation of one waits for them all.
const LOGS_PER_SYNC: usize = 32;
/// For more new logs than this, the whole file system is synced. That delays other appends on the
/// disk, but the groups would take more than a second.
pub(super) const MAX_NEW_LOGS_IN_GROUPS: usize = 768;
const REMOVAL_BACKOFF_MS: u64 = 5000;

/// A per-partition creation lock. It expires if its directory fails, as the holder may hang.
struct CreationGuard<'a> {
    dirs: &'a LogDirs,
    topic_partition: &'a TopicPartition,
    dir: Cell<Option<usize>>,
}

impl<'a> CreationGuard<'a> {
    fn new(dirs: &'a LogDirs, topic_partition: &'a TopicPartition) -> CreationGuard<'a> {
        let has_expired =
            |dir: &Option<usize>| dir.is_some_and(|index| !dirs.dirs[index].health.is_online());
        loop {
            let mut claims = dirs.claims();
            if claims.get(topic_partition).is_none_or(has_expired) {
                claims.insert(topic_partition.clone(), None);
                return CreationGuard {
                    dirs,
                    topic_partition,
                    dir: Cell::new(None),
                };
            }
            drop(claims);
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn set_dir_index(&self, dir: usize) {
        self.dir.set(Some(dir));
        self.dirs
            .claims()
            .insert(self.topic_partition.clone(), Some(dir));
    }
}

impl Drop for CreationGuard<'_> {
    fn drop(&mut self) {
        let mut claims = self.dirs.claims();
        if claims.get(self.topic_partition) == Some(&self.dir.get()) {
            claims.remove(self.topic_partition);
        }
    }
}

impl LogDirs {
    fn claims(&self) -> MutexGuard<'_, BTreeMap<TopicPartition, Option<usize>>> {
        self.creating.lock()
    }

    /// Returns the log of a partition, and creates it if it is missing: in the directory chosen by
    /// [`LogDirs::begin_move`], otherwise in `directory` if that is online, otherwise in the online
    /// one with the fewest logs that is not cordoned. Either way the log has `config` afterwards.
    pub fn create(
        &self,
        topic_partition: &TopicPartition,
        topic_id: Uuid,
        directory: Option<Uuid>,
        config: Arc<LogConfig>,
    ) -> Result<Arc<Log>, LogDirsError> {
        // Do not hold the `logs` lock during I/O, or a hung disk would block all readers.
        let claim = CreationGuard::new(self, topic_partition);
        self.recover_future(topic_partition, topic_id, directory)?;

        let known = self.hosted().get(topic_partition).cloned();
        if let Some(hosted) = known {
            self.dirs[hosted.dir].health.check()?;
            match hosted.log.topic_id() {
                Some(found) if found == topic_id => {}
                Some(found) => {
                    return Err(LogDirsError::InconsistentTopicId {
                        topic_partition: topic_partition.clone(),
                        found,
                        wanted: topic_id,
                    });
                }
                None => {
                    hosted.log.adopt_topic_id(topic_id)?;
                    hosted.log.dir_health().checkpoints.mark_small_files_due();
                }
            }
            // The log was loaded with a possibly stale config from before the restart.
            hosted.log.update_config(config);
            return Ok(hosted.log);
        }

        let index = self
            .choose_dir(topic_partition, directory)
            .ok_or(LogDirsError::AllOffline)?;
        let dir = &self.dirs[index];
        claim.set_dir_index(index);

        let _name = dir.reserve_name(topic_partition)?;
        if dir.gone().contains(topic_partition) {
            self.checkpoint_dir(index)?;
        }

        // If the directory exists already, its content is unknown, so the log is opened as after an
        // unclean stop.
        let path = dir.path.join(topic_partition.to_string());
        let options = LogOptions {
            topic_id: Some(topic_id),
            ..self.log_options(dir, path, topic_partition, config)
        };
        let log = Arc::new(Log::open(options)?);

        {
            let mut logs = self.hosted_logs_mut();
            // If the disk has hung meanwhile, the partition may have a log in another directory.
            dir.health.check()?;
            logs.insert(
                topic_partition.clone(),
                HostedLog {
                    dir: index,
                    log: log.clone(),
                },
            );
        }

        dir.health.checkpoints.mark_small_files_due();
        Ok(log)
    }

    /// Returns the index of the directory for a new log; see [`LogDirs::create`].
    fn choose_dir(
        &self,
        topic_partition: &TopicPartition,
        directory: Option<Uuid>,
    ) -> Option<usize> {
        let online = || (0..self.dirs.len()).filter(|&index| self.dirs[index].health.is_online());
        let preferred = self
            .preferred()
            .remove(topic_partition)
            .filter(|&index| self.dirs[index].health.is_online());
        let assigned =
            || directory.and_then(|id| online().find(|&index| self.dirs[index].id == id));

        let emptiest = || {
            let logs = self.hosted();
            let futures = self.futures();
            // All directories may be cordoned if the controller's view was stale. Pick one anyway.
            online().min_by_key(|&index| {
                let log_count = logs.count_in(index) + futures.count_in(index);
                (self.dirs[index].placement_penalty(), log_count)
            })
        };

        preferred.or_else(assigned).or_else(emptiest)
    }

    /// Returns whether a missing log can be created: false if it may be in an offline directory.
    pub fn can_create(&self, topic_partition: &TopicPartition, directory: Option<Uuid>) -> bool {
        // A full disk can have kept an empty log from getting its topic id.
        self.hosted()
            .get(topic_partition)
            .is_none_or(|hosted| hosted.log.topic_id().is_none() && hosted.log.is_online())
            && !self.may_be_offline(directory)
            && self.dirs.iter().any(|dir| dir.health.is_online())
    }

    /// Returns whether this directory id may belong to an offline directory. Any id that is not
    /// online qualifies, because the id of a directory that failed to open is unknown.
    /// Source: `Partition.createLogInAssignedDirectoryId`.
    pub fn may_be_offline(&self, directory: Option<Uuid>) -> bool {
        let is_online = |id| {
            self.dirs
                .iter()
                .any(|dir| dir.id == id && dir.health.is_online())
        };
        self.has_offline_directory() && directory.is_some_and(|id| !is_online(id))
    }

    pub fn has_offline_directory(&self) -> bool {
        self.dirs.iter().any(|dir| !dir.health.is_online())
    }

    /// Removes the log from use and renames its directory to `…-delete`.
    /// [`LogDirs::remove_deleted`] removes the files after `file.delete.delay.ms`.
    pub fn delete(&self, topic_partition: &TopicPartition) -> Result<(), LogDirsError> {
        self.set_aside(topic_partition, DELETE_DIR_SUFFIX)
    }

    /// Renames a log's directory to `…-stray`, because it is not in the cluster metadata.
    pub fn mark_stray(&self, topic_partition: &TopicPartition) -> Result<(), LogDirsError> {
        self.set_aside(topic_partition, STRAY_DIR_SUFFIX)
    }

    fn set_aside(
        &self,
        topic_partition: &TopicPartition,
        suffix: &'static str,
    ) -> Result<(), LogDirsError> {
        if let Err(error) = self.cancel_move(topic_partition) {
            tracing::warn!(%topic_partition, %error, "could not remove a future replica");
        }
        let Some(hosted) = self.hosted_logs_mut().remove(topic_partition) else {
            return Ok(());
        };
        self.close_and_rename(&hosted, suffix)?;
        Ok(())
    }

    /// Closes a log that is no longer listed and renames its directory. Returns the new path.
    pub(super) fn close_and_rename(
        &self,
        hosted: &HostedLog,
        suffix: &'static str,
    ) -> Result<PathBuf, StorageError> {
        let dir = &self.dirs[hosted.dir];
        let topic_partition = hosted.log.topic_partition();
        dir.health.check()?;
        dir.gone().insert(topic_partition.clone());

        let _paused = hosted.log.cleaning().abort_and_pause();
        let path = dir.path.join(unique_dir_name(topic_partition, suffix));
        dir.retry_if_denied(hosted, suffix, hosted.log.close_and_rename(&path))?;
        dir.renames_are_unsynced.store(true, Ordering::Release);

        if suffix == STRAY_DIR_SUFFIX {
            start_retention(&path, hosted.log.topic_id());
        } else {
            let due_ms = self.due_ms(hosted.log.config().file_delete_delay_ms);
            self.deleted().push((due_ms, path.clone()));
        }
        Ok(path)
    }

    /// Tries again to rename the logs of `dir` whose files another program was using.
    fn retry_denied_renames(&self, dir: &Dir) {
        // Each stays listed meanwhile, which keeps a new log out of its directory.
        let denied = dir.denied_renames.lock().clone();
        for (hosted, suffix) in denied {
            if self.close_and_rename(&hosted, suffix).is_ok() {
                let mut denied = dir.denied_renames.lock();
                denied.retain(|(other, _)| !Arc::ptr_eq(&other.log, &hosted.log));
            }
        }
    }

    /// Removes deleted segments and partitions after their delay, and syncs recent changes of
    /// partitions, log start offsets and leader epochs. Called about once a second.
    pub fn remove_deleted(&self) {
        let now_ms = self.options.clock.monotonic_ms();
        if self.chores.take_due_deletion(now_ms) {
            for log in self.logs() {
                if let Err(error) = log.remove_deleted_files() {
                    tracing::warn!(%error, "cannot remove a deleted segment");
                }
            }
        }

        self.remove_deleted_partitions(now_ms);
        self.prune_truncated_record_dirs();

        for (index, dir) in self.dirs.iter().enumerate() {
            self.retry_denied_renames(dir);

            let checkpoints = &dir.health.checkpoints;
            // A failure takes the directory offline. If it is only full, the next call tries again.
            if self.sync_small_files(index).is_err() {
                checkpoints.mark_small_files_due();
            }
            let is_due =
                checkpoints.starts_are_due.swap(false, Ordering::AcqRel) || !dir.gone().is_empty();
            if is_due && self.checkpoint_dir(index).is_err() {
                checkpoints.mark_starts_due();
            }
        }
    }

    fn remove_deleted_partitions(&self, now_ms: u64) {
        let due: Vec<PathBuf> = self
            .deleted()
            .extract_if(.., |(due_ms, _)| *due_ms <= now_ms)
            .map(|(_, path)| path)
            .collect();

        for path in due {
            let Err(error) = fs::remove_dir_all(&path) else {
                continue;
            };
            // FUSE and NFS keep an open file under a hidden name until its last reader closes it.
            if let ErrorKind::DirectoryNotEmpty | ErrorKind::ResourceBusy = error.reason.kind() {
                tracing::debug!(%error, "a deleted partition is still in use");
                self.deleted().push((now_ms + REMOVAL_BACKOFF_MS, path));
            } else {
                tracing::warn!(%error, "cannot remove a deleted partition");
            }
        }
    }

    /// Syncs the renames of deleted partitions, and the small files of the logs if any are due.
    pub(super) fn sync_small_files(&self, index: usize) -> Result<(), StorageError> {
        let dir @ Dir { path, health, .. } = &self.dirs[index];
        health.check()?;
        if dir.renames_are_unsynced.swap(false, Ordering::AcqRel) {
            health.note(fs::sync_dir(path))?;
        }

        // Waiting for a stalled disk would hold up the work of the other directories.
        if health.may_block() {
            return Ok(());
        }
        let were_synced = health
            .checkpoints
            .are_small_files_synced
            .swap(true, Ordering::AcqRel);
        if were_synced {
            return Ok(());
        }

        let hosted = self.logs_in(index);
        let logs = hosted.iter().map(|(_, log)| &**log);
        let new_logs: Vec<&Log> = logs.clone().filter(|log| log.has_unsynced_id()).collect();
        if new_logs.len() > MAX_NEW_LOGS_IN_GROUPS {
            health.note(fs::sync_file_system(path))?;
            new_logs.into_iter().for_each(Log::topic_id_is_synced);
        }

        // Each group is prepared just before its sync, which keeps the journal's commits small.
        let mut due = logs.filter(|log| log.prepare_small_files());
        loop {
            let group: Vec<&Log> = due.by_ref().take(LOGS_PER_SYNC).collect();
            if group.is_empty() {
                return Ok(());
            }
            health.note_unless_full(Log::sync_small_files(&group))?;
        }
    }
}
