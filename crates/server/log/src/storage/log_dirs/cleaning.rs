//! Selects the next log to compact and checkpoints its progress. Source: `LogCleanerManager`.
//!
//! Invariant: two threads never choose the same log; only one thread chooses at a time.
//! Invariant: `cleaner-offset-checkpoint` never names an offset beyond what is compacted and
//! durable.
//!
//! Lock order: the cleaners' `choosing` comes before the map of logs, the list of compacted logs,
//! and the locks of each log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_wire::common::topic_name;
use ottla_wire::common::topic_partition::TopicPartition;
use parking_lot::{Mutex, RwLock};

use super::{HostedLog, LogDirs};
use crate::storage::checkpoint::CLEANER_OFFSET_CHECKPOINT;
use crate::storage::cleaner::state::SpaceWait;
use crate::storage::cleaner::{self, CleanError, Cleanable, Cleaner, CleanerConfig, Throttle};
use crate::storage::dir_health::space::{reserved_bytes, usable_space};
use crate::storage::errors::StorageError;
use crate::storage::log::Log;

/// How long a log that had no space is skipped, unless space is freed. Newer records may have
/// replaced enough of the old ones by then.
const NO_SPACE_BACKOFF_MS: i64 = 600_000;

/// The cleaner's metrics (`kafka.log:type=LogCleaner` and `LogCleanerManager`).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CleanerMetrics {
    /// `max-dirty-percent`, for the dirtiest log.
    pub max_dirty_percent: f64,
    /// The wall-clock time (ms) of the cleaner's last log selection, or 0 if it has not run.
    pub last_run_ms: i64,
    /// The bytes written in the last round, as a percentage of the bytes read.
    pub recopy_percent: f64,
    /// The duration of the last round in ms.
    pub clean_time_ms: u64,
    /// How full the offset map was in the last round, in percent.
    pub buffer_utilization_percent: f64,
    /// The longest time by which a log exceeds `max.compaction.lag.ms`, in ms.
    pub max_compaction_delay_ms: i64,
    /// Partitions that cannot be cleaned, by directory.
    pub uncleanable: Vec<(std::path::PathBuf, Vec<TopicPartition>)>,
}

pub(super) struct SharedCleanerState {
    config: RwLock<Arc<CleanerConfig>>,
    throttle: Throttle,
    choosing: Mutex<()>,
    /// Locked after the map of logs.
    compacted: Mutex<CompactedPartitions>,
    stopping: AtomicBool,
    metrics: Mutex<CleanerMetrics>,
}

/// A cache of the compacted partitions, so that cleaners need not scan all logs every round.
#[derive(Default)]
struct CompactedPartitions {
    /// The log insertion count and config change count at which the list was built.
    as_of: (u64, u64),
    partitions: Vec<TopicPartition>,
}

impl Default for SharedCleanerState {
    fn default() -> SharedCleanerState {
        SharedCleanerState {
            config: RwLock::default(),
            throttle: Throttle::new(),
            choosing: Mutex::default(),
            compacted: Mutex::default(),
            stopping: AtomicBool::new(false),
            metrics: Mutex::default(),
        }
    }
}

impl LogDirs {
    /// Sets `log.cleaner.*`. Rounds that are running keep their settings.
    pub fn configure_cleaner(&self, config: CleanerConfig) {
        let mut current = self.cleaners.config.write();
        if **current != config {
            *current = Arc::new(config);
        }
    }

    pub(super) fn cleaner_config(&self) -> Arc<CleanerConfig> {
        self.cleaners.config.read().clone()
    }

    /// Stops all cleaning soon and prevents new rounds.
    pub fn stop_cleaning(&self) {
        self.cleaners.stopping.store(true, Ordering::Release);
        for hosted in self.hosted().values() {
            hosted.log.cleaning().abort();
        }
    }

    /// Compacts the log that needs it most. Returns false if no log needs it or it cannot be done
    /// now. Call this until it returns false, then wait for `log.cleaner.backoff.ms`. Up to
    /// `log.cleaner.threads` threads may call it at the same time.
    pub fn clean(&self) -> bool {
        let cleaned = !self.cleaners.stopping.load(Ordering::Acquire) && self.clean_filthiest();
        self.delete_old_segments_of_compacted();
        cleaned
    }

    /// Compacts the log that needs it most, and returns whether its cleaned offset advanced.
    fn clean_filthiest(&self) -> bool {
        // A thread that is selecting a log may be stuck on a hung disk, so do not wait for it then.
        let has_hung_dir = self
            .dirs
            .iter()
            .any(|dir| dir.health.is_offline_after_hang());
        let choosing = (!has_hung_dir).then(|| self.cleaners.choosing.lock());
        let Some((hosted, cleanable)) = self.filthiest() else {
            return false;
        };
        let Some(running) = hosted.log.cleaning().begin() else {
            return false;
        };
        drop(choosing);

        let has_advanced = self.clean_log(&hosted, &cleanable);
        drop(running);

        // If the write fails, the part missing from the checkpoint is compacted again.
        let _ = self.write_cleaner_checkpoint(hosted.dir);
        has_advanced
    }

    /// Returns the logs in online directories whose policy includes compaction, sorted by
    /// partition.
    fn compacted(&self) -> Vec<HostedLog> {
        let logs = self.hosted();
        let mut known = self.cleaners.compacted.lock();
        let as_of = (logs.insertions, self.chores.config_changes());
        if known.as_of != as_of {
            let compacted = logs
                .iter()
                .filter(|(_, hosted)| hosted.log.config().cleanup_policy.compact);
            *known = CompactedPartitions {
                as_of,
                partitions: compacted
                    .map(|(topic_partition, _)| topic_partition.clone())
                    .collect(),
            };
        }

        let found = known
            .partitions
            .iter()
            .filter_map(|topic_partition| logs.get(topic_partition));
        found
            .filter(|hosted| self.is_online(hosted))
            .cloned()
            .collect()
    }

    /// Delays the compaction of the coordinators' logs and of those with transactions. A restore
    /// aborts transactions and rewinds offsets, and then needs the values that they replaced.
    pub fn hold_history(&self, held_ms: i64) {
        self.history_ms.store(held_ms, Ordering::Relaxed);
    }

    fn held_ms(&self, log: &Log) -> i64 {
        let held_ms = self.history_ms.load(Ordering::Relaxed);
        let is_held = held_ms > 0
            && (topic_name::is_internal(&log.topic_partition().topic)
                || log
                    .active_producers()
                    .iter()
                    .any(|producer| producer.coordinator_epoch >= 0));
        if is_held { held_ms } else { 0 }
    }

    /// Returns the log with the highest dirty ratio among those that are due, and updates the
    /// metrics. Source: `LogCleanerManager.grabFilthiestCompactedLog`.
    fn filthiest(&self) -> Option<(HostedLog, Cleanable)> {
        let now_ms = self.options.clock.now_ms();
        let mut compacted = self.compacted();

        // Skip tiered logs, which can inherit compaction from a changed default but have remote
        // data.
        compacted.retain(|hosted| {
            hosted.log.cleaning().is_idle()
                && !hosted.log.is_tiered()
                && !hosted.log.is_uncleanable()
        });

        let mut filthiest = None::<(f64, HostedLog, Cleanable)>;
        let mut max_ratio = 0.0f64;
        let mut max_overdue_ms = 0;
        for hosted in compacted {
            let found = cleaner::cleanable(&hosted.log, now_ms, self.held_ms(&hosted.log));
            let Ok(found) = hosted.log.note(found) else {
                continue;
            };
            if found.checkpoint_is_invalid {
                let start = found.first_dirty_offset;
                tracing::warn!(
                    topic_partition = %hosted.log.topic_partition(),
                    start,
                    "the cleaner's checkpoint lies outside the log"
                );
                hosted.log.cleaning().set_cleaned_to(Some(start));
            }

            let ratio = found.dirty_ratio();
            max_ratio = max_ratio.max(ratio);
            max_overdue_ms = max_overdue_ms.max(found.overdue_ms);
            let is_wanted = found.is_wanted(hosted.log.config().min_cleanable_dirty_ratio);

            // Retries come last, so that many logs without space cannot starve the others.
            let is_retry = hosted.log.cleaning().space_wait().is_some();
            let rank = if is_retry { ratio - 1.0 } else { ratio };
            if !is_wanted {
                hosted.log.cleaning().set_space_wait(None);
            } else if !self.waits_for_space(&hosted.log)
                && filthiest.as_ref().is_none_or(|(known, ..)| rank > *known)
            {
                filthiest = Some((rank, hosted, found));
            }
        }

        self.update_metrics(|metrics| {
            metrics.max_dirty_percent = 100.0 * max_ratio;
            metrics.max_compaction_delay_ms = max_overdue_ms;
            metrics.last_run_ms = now_ms;
        });
        filthiest.map(|(_, hosted, found)| (hosted, found))
    }

    fn waits_for_space(&self, log: &Log) -> bool {
        log.cleaning().space_wait().is_some_and(|wait| {
            self.options.clock.monotonic_ms() < wait.until_ms
                && usable_space(&log.dir()).is_none_or(|(_, free)| free < wait.free_bytes)
        })
    }

    /// Returns the partitions whose last compaction had no space.
    pub fn blocked_compactions(&self) -> Vec<String> {
        let mut logs = self.compacted();
        logs.retain(|hosted| hosted.log.cleaning().space_wait().is_some());
        logs.iter()
            .map(|hosted| hosted.log.topic_partition().to_string())
            .collect()
    }

    /// Compacts a log, and returns whether its cleaned offset advanced.
    fn clean_log(&self, hosted: &HostedLog, cleanable: &Cleanable) -> bool {
        let log = &hosted.log;
        let clock = &self.options.clock;
        let topic_partition = log.topic_partition();
        let config = self.cleaner_config();
        let began_ms = clock.monotonic_ms();
        let cleaner = Cleaner {
            config: &config,
            throttle: &self.cleaners.throttle,
            clock: &**clock,
            stopping: &self.cleaners.stopping,
        };

        // Measure first, because a file system may free a removed segment's space only later.
        let (total, free) = usable_space(&log.dir()).unwrap_or_default();
        match cleaner.clean(log, cleanable) {
            Ok(round) => {
                log.cleaning().on_cleaned(round.end_offset);
                log.cleaning().set_space_wait(None);

                let counts = round.counts;
                let clean_time_ms = clock.monotonic_ms() - began_ms;
                tracing::info!(
                    %topic_partition,
                    from = cleanable.first_dirty_offset,
                    to = round.end_offset,
                    bytes_before = counts.bytes_read,
                    bytes_after = counts.bytes_kept,
                    records_before = counts.records_read,
                    records_after = counts.records_kept,
                    map_bytes = round.map_bytes_read,
                    ms = clean_time_ms,
                    "compacted the log"
                );

                if counts.without_key > 0 {
                    tracing::info!(
                        %topic_partition,
                        count = counts.without_key,
                        "records without a key were removed"
                    );
                }

                self.update_metrics(|metrics| {
                    metrics.recopy_percent =
                        100.0 * counts.bytes_kept as f64 / counts.bytes_read.max(1) as f64;
                    metrics.clean_time_ms = clean_time_ms;
                    metrics.buffer_utilization_percent = 100.0 * round.buffer_utilization;
                });
                round.end_offset > cleanable.first_dirty_offset
            }
            Err(CleanError::Aborted) => {
                tracing::info!(%topic_partition, "log cleaning was aborted");
                false
            }
            // The new segment is removed again, so the disk is not full for appends.
            Err(CleanError::Storage(error)) if error.is_full() => {
                tracing::warn!(
                    %topic_partition,
                    %error,
                    "no space to compact the log, trying again later"
                );

                // Other files may have filled the disk meanwhile. A round needs at most a copy.
                let left = usable_space(&log.dir()).map_or(free, |(_, left)| left);
                let too_little = free.min(left + log.size_bytes());
                log.cleaning().set_space_wait(Some(SpaceWait {
                    free_bytes: too_little + reserved_bytes(total),
                    until_ms: self.due_ms(NO_SPACE_BACKOFF_MS),
                }));
                false
            }
            Err(CleanError::Storage(error)) => {
                self.dirs[hosted.dir].health.fail(&error);
                false
            }
            Err(error @ (CleanError::Unreadable { .. } | CleanError::TooLarge { .. })) => {
                tracing::error!(
                    %topic_partition,
                    %error,
                    "failed to compact the log; skipping it until a restart"
                );
                log.cleaning().mark_uncleanable();
                false
            }
        }
    }

    /// Applies retention to compacted logs. A log that is being cleaned keeps its segments until
    /// its round ends.
    fn delete_old_segments_of_compacted(&self) {
        for HostedLog { log, .. } in self
            .compacted()
            .iter()
            .filter(|hosted| hosted.log.config().cleanup_policy.compact)
        {
            if self.cleaners.stopping.load(Ordering::Acquire) {
                return;
            }
            if let Some(_running) = log.cleaning().begin() {
                // Ignore the error, which has already taken the directory offline.
                let _ = log.delete_old_segments();
            }
        }
    }

    pub(super) fn write_cleaner_checkpoint(&self, index: usize) -> Result<(), StorageError> {
        self.write_checkpoint(index, CLEANER_OFFSET_CHECKPOINT, |log| {
            log.cleaning().cleaned_to()
        })
    }

    fn update_metrics(&self, update: impl FnOnce(&mut CleanerMetrics)) {
        update(&mut self.cleaners.metrics.lock());
    }

    /// Returns the metrics for the metrics endpoint.
    pub fn cleaner_metrics(&self) -> CleanerMetrics {
        let mut metrics = self.cleaners.metrics.lock().clone();
        metrics.uncleanable.clear();
        for (index, dir) in self.dirs.iter().enumerate() {
            let partitions = self
                .logs_in(index)
                .into_iter()
                .filter(|(_, log)| log.is_uncleanable())
                .map(|(topic_partition, _)| topic_partition);
            metrics
                .uncleanable
                .push((dir.path.clone(), partitions.collect()));
        }
        metrics
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::cleaner::tests::{batch, compacted};
    use crate::storage::config::{CleanupPolicy, LogConfig};
    use crate::storage::fs::{self, faults};
    use crate::storage::log::AppendOrigin;
    use crate::storage::log::tests::{marker, produce};
    use crate::storage::log_dirs::tests::{Node, tp};
    use ottla_wire::common::uuid::Uuid;

    /// Creates a compacted log with one closed segment of 20 records, of 100 kB each.
    fn dirty_log(dirs: &LogDirs, partition: i32, keys: i32) -> Arc<Log> {
        let config = compacted(1 << 30).options().config;
        let log = dirs
            .create(&tp(partition), Uuid::from_u128(5), None, config)
            .expect("created");
        let value = "x".repeat(100_000);
        for n in 0..20 {
            produce(
                &log,
                &batch(1, n, false, &[(&(n % keys).to_string(), Some(&value))]),
            );
        }
        log.roll().expect("rolled");
        log.update_high_watermark(log.log_end_offset());
        log
    }

    #[test]
    fn a_log_without_space_leaves_room_for_appends_and_for_other_logs() {
        let node = Node::new(1);
        let dirs = node.start();
        let large = dirty_log(&dirs, 0, 20);
        let small = dirty_log(&dirs, 1, 3);

        // The reserve of this disk is 100 kB.
        faults::set_disk(3_200_000, 1_500_000);
        assert!(!dirs.clean());
        assert!(fs::space(&large.dir()).expect("measured").1 >= 200_000);
        assert!(large.is_online() && !large.dir_health().is_full());
        assert_eq!(dirs.blocked_compactions(), ["t-0"]);

        // The other segment exceeds the free space too, but its surviving records do not.
        faults::set_disk(3_200_000, 700_000);
        assert!(dirs.clean());
        assert!(small.size_bytes() < 400_000);
        assert!(dirs.filthiest().is_none(), "a retry waits for more space");

        faults::set_disk(3_200_000, 3_000_000);
        assert!(dirs.clean());
        faults::clear();
        assert!(dirs.blocked_compactions().is_empty());
    }

    #[test]
    fn held_history_delays_only_the_compaction_of_logs_with_transactions() {
        let node = Node::new(1);
        let dirs = node.start();
        dirs.hold_history(i64::MAX);
        dirty_log(&dirs, 0, 1);
        let with_transaction = dirty_log(&dirs, 1, 1);
        with_transaction
            .append_as_leader(&marker(2, true), 0, AppendOrigin::Coordinator)
            .expect("appended");

        assert!(dirs.clean());
        assert!(dirs.filthiest().is_none());

        dirs.hold_history(0);
        let (hosted, _) = dirs.filthiest().expect("the held log");
        assert_eq!(*hosted.log.topic_partition(), tp(1));
    }

    #[test]
    fn a_log_that_is_deleted_during_the_selection_leaves_its_directory_online() {
        let node = Node::new(1);
        let dirs = node.start();
        dirty_log(&dirs, 0, 1);
        dirs.shutdown(1);
        drop(dirs);
        let dirs = node.start();
        let log = dirs.log(&tp(0)).expect("loaded");
        log.update_config(compacted(1 << 30).options().config);

        // During a deletion the log is closed, and its files are not at the paths that it knows.
        let aside = node.dirs[0].path().join("t-0.1-delete");
        log.set_aside(&aside).expect("renamed");
        std::fs::remove_dir_all(aside).expect("removed");

        assert!(cleaner::cleanable(&log, 0, 0).is_err());
        assert!(dirs.filthiest().is_none());
        assert!(log.is_online());
    }

    #[test]
    fn the_cleaners_learn_of_new_logs_changed_policies_and_deletions() {
        let node = Node::new(1);
        let dirs = node.start();
        let compact = Arc::new(LogConfig {
            cleanup_policy: CleanupPolicy {
                compact: true,
                delete: false,
            },
            ..LogConfig::default()
        });

        let compacted = || {
            dirs.compacted()
                .iter()
                .map(|hosted| hosted.log.topic_partition().partition)
                .collect::<Vec<_>>()
        };
        let first = node.create(&dirs, 0);
        assert!(compacted().is_empty());

        dirs.create(&tp(1), Uuid::from_u128(5), None, Arc::clone(&compact))
            .expect("created");
        assert_eq!(compacted(), [1]);
        first.update_config(compact);
        assert_eq!(compacted(), [0, 1]);

        first.update_config(Arc::default());
        dirs.delete(&tp(1)).expect("deleted");
        assert!(compacted().is_empty());
    }
}
