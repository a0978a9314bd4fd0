//! At startup, marks the logs that are not assigned here as stray. Source: `LogManager.loadLog`.
//!
//! Invariant: nothing is deleted here, and the topic id takes precedence over a log's content.

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use parking_lot::MutexGuard;

use super::{HostedLog, LogDirs, STRAY_DIR_SUFFIX};
use crate::storage::fs;
use crate::storage::log::Log;

impl LogDirs {
    pub(super) fn duplicates(&self) -> MutexGuard<'_, Vec<HostedLog>> {
        self.duplicates.lock()
    }

    /// Adds a log that was found on disk. Another directory may have the same partition.
    pub(super) fn add_loaded_log(&self, topic_partition: &TopicPartition, loaded: HostedLog) {
        let mut logs = self.hosted_logs_mut();
        if logs.contains_key(topic_partition) {
            self.duplicates().push(loaded);
        } else {
            logs.insert(topic_partition.clone(), loaded);
        }
    }

    /// Reconciles the loaded logs with the metadata. Keeps at most one log per partition, with the
    /// `expected` topic id, and marks the rest as stray. A directory goes offline on error.
    pub fn settle(&self, expected: &dyn Fn(&TopicPartition) -> Option<Uuid>) {
        self.forget_clean_shutdown();

        // A log without a topic id is matched by topic name.
        let is_expected = |log: &Log| {
            expected(log.topic_partition())
                .is_some_and(|expected| log.topic_id().is_none_or(|id| id == expected))
        };
        self.resolve_duplicates(&is_expected);

        let strays: Vec<HostedLog> = self
            .hosted()
            .values()
            .filter(|hosted| !is_expected(&hosted.log))
            .cloned()
            .collect();

        for stray in strays {
            self.hosted_logs_mut().remove(stray.log.topic_partition());
            self.rename_as_stray(
                &stray,
                "the partition is not assigned to this broker under this topic id",
            );
        }
        self.pause_cleaning_of_moves();
    }

    /// Keeps the best log of each partition that was found in several directories: after a crash in
    /// a move, or when a disk has come back.
    pub(super) fn resolve_duplicates(&self, is_expected: &dyn Fn(&Log) -> bool) {
        let rank = |log: &Log| {
            let end_offset = log.log_end_offset();
            // Compare epochs before lengths: a longer log with an older epoch has diverged.
            (
                is_expected(log),
                log.topic_id().is_some(),
                log.epoch_of(end_offset - 1),
                end_offset,
            )
        };

        let duplicates = std::mem::take(&mut *self.duplicates());
        for duplicate in duplicates {
            let topic_partition = duplicate.log.topic_partition().clone();
            let mut logs = self.hosted_logs_mut();
            let worse = match logs.get(&topic_partition).cloned() {
                Some(known) if rank(&duplicate.log) > rank(&known.log) => {
                    logs.insert(topic_partition, duplicate);
                    known
                }
                _ => duplicate,
            };

            drop(logs);
            self.rename_as_stray(
                &worse,
                "another log directory has a newer log of the partition",
            );
        }
    }

    pub(super) fn pause_cleaning_of_moves(&self) {
        for future in self.future_replicas() {
            if let Some(current) = self.log(&future.topic_partition) {
                current.cleaning().pause();
            }
        }
    }

    /// Returns the number of directories with committed records that followers truncated.
    pub fn truncated_record_dir_count(&self) -> usize {
        self.dirs
            .iter()
            .map(|dir| dir.health.truncated_record_dirs().len())
            .sum()
    }

    /// Stops counting the quarantined records that an operator has deleted.
    pub(super) fn prune_truncated_record_dirs(&self) {
        for dir in &self.dirs {
            let known = dir.health.truncated_record_dirs().clone();
            for deleted in known
                .iter()
                .filter(|path| matches!(fs::size(path), Ok(None)))
            {
                dir.health
                    .truncated_record_dirs()
                    .retain(|path| path != deleted);
            }
        }
    }

    fn rename_as_stray(&self, stray: &HostedLog, reason: &str) {
        let from = stray.log.dir();
        // If this fails, it is tried again, or the next start finds the log again.
        if let Ok(to) = self.close_and_rename(stray, STRAY_DIR_SUFFIX) {
            tracing::warn!(
                "renamed stray log {} to {}, because {reason}",
                from.display(),
                to.display()
            );
        }
    }
}
