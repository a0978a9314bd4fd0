//! Opens all logs of all directories at a start: the directories in parallel, and several logs of
//! each (`num.recovery.threads.per.data.dir`). Source: `LogManager.loadLogs`.
//!
//! Invariant: a load error takes only its own directory offline. The others keep loading.

use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use ottla_wire::common::topic_partition::TopicPartition;
use parking_lot::Mutex;

use super::{
    CLEANER_OFFSET_CHECKPOINT, CLUSTER_METADATA_DIR, DELETE_DIR_SUFFIX, Dir, FUTURE_DIR_SUFFIX,
    HIGH_WATERMARK_CHECKPOINT, HostedLog, LOG_START_OFFSET_CHECKPOINT, LastStop, LogDirs,
    RECOVERY_POINT_CHECKPOINT, REMOTE_LOG_INDEX_CACHE, STRAY_DIR_SUFFIX, SYNCFS_FILE_THRESHOLD,
    checkpoint, clean_shutdown, moves,
};
use crate::storage::config::LogConfig;
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::log::{Log, LogOptions, lost_records, parse_topic_partition_name};
use crate::storage::segment::LOG_SUFFIX;
use crate::storage::truncated_records::TruncatedRecords;

/// The interval between progress log messages.
const PROGRESS_INTERVAL_MS: u64 = 1000;

pub(super) type TopicConfigLookup<'a> = &'a (dyn Fn(&str) -> Arc<LogConfig> + Sync);

struct Checkpoints {
    recovery_points: BTreeMap<TopicPartition, i64>,
    log_start_offsets: BTreeMap<TopicPartition, i64>,
    high_watermarks: BTreeMap<TopicPartition, i64>,
    cleaned_to: BTreeMap<TopicPartition, i64>,
    fetch_times: BTreeMap<TopicPartition, i64>,
}

impl Checkpoints {
    fn read(dir: &Dir) -> Result<Checkpoints, StorageError> {
        let read = |name| checkpoint::read_offsets_or_none(&dir.path.join(name));
        Ok(Checkpoints {
            recovery_points: read(RECOVERY_POINT_CHECKPOINT)?,
            log_start_offsets: read(LOG_START_OFFSET_CHECKPOINT)?,
            high_watermarks: read(HIGH_WATERMARK_CHECKPOINT)?,
            cleaned_to: read(CLEANER_OFFSET_CHECKPOINT)?,
            fetch_times: read(checkpoint::FETCH_TIME_CHECKPOINT)?,
        })
    }
}

type LogPaths = Vec<(PathBuf, TopicPartition)>;

impl LogDirs {
    /// Loads every partition's log, in parallel. `config` returns a topic's config. A directory
    /// that fails goes offline.
    pub fn load(&self, config: TopicConfigLookup<'_>) {
        self.load_before_metadata(config);
        self.forget_clean_shutdown();
        self.resolve_duplicates(&|_| true);
        self.pause_cleaning_of_moves();
    }

    /// Like [`LogDirs::load`], before the broker has the cluster metadata. Call [`LogDirs::settle`]
    /// once the replica assignments are known.
    pub fn load_before_metadata(&self, config: TopicConfigLookup<'_>) {
        // Without it, nothing shows which logs a directory had.
        let lacks_checkpoint = |dir: &&Dir| !fs::exists(&dir.path.join(RECOVERY_POINT_CHECKPOINT));
        let unverifiable = self.dirs.iter().find(lacks_checkpoint);

        let all_checkpoints = Mutex::new(Vec::new());
        std::thread::scope(|scope| {
            for index in 0..self.dirs.len() {
                let all_checkpoints = &all_checkpoints;
                scope.spawn(move || {
                    let dir = &self.dirs[index];
                    // A full disk is fatal here too, because a partly loaded directory must not be
                    // written.
                    if dir.health.check().is_ok()
                        && let Ok(checkpoints) = dir.health.note(self.load_dir(index, config))
                    {
                        dir.loaded.store(true, Ordering::Release);
                        all_checkpoints.lock().push((index, checkpoints));
                    }
                });
            }
        });

        self.end_loading();
        if let Some(dir) = unverifiable {
            let path = dir.path.display();
            self.distrust_clean_shutdown(format_args!("{path} has no {RECOVERY_POINT_CHECKPOINT}"));
        }
        let all_checkpoints = all_checkpoints.into_inner();
        for (_, checkpoints) in &all_checkpoints {
            for (topic_partition, offset) in &checkpoints.recovery_points {
                self.check_recovery_point(topic_partition, *offset);
            }
        }
        for (index, checkpoints) in all_checkpoints {
            if !self.is_blank(index) {
                self.note_last_stop(self.last_stop_of(&self.dirs[index], &checkpoints));
            }
            self.fetch_times.lock().extend(checkpoints.fetch_times);
        }

        let loaded = self.options.progress.now();
        if loaded.segments_recovered > 0 {
            tracing::info!(
                "recovery read {} bytes of {} segments",
                loaded.bytes_recovered,
                loaded.segments_recovered
            );
        }
    }

    /// Returns how the last run has ended, judging by one loaded directory.
    fn last_stop_of(&self, dir: &Dir, checkpoints: &Checkpoints) -> LastStop {
        if self.previous_broker_epoch() >= 0 {
            return LastStop::Clean;
        }

        // After a power failure, a high watermark can be beyond the synced records.
        let last_stop = dir.unclean_stop();
        let certain_offsets = match last_stop {
            LastStop::Crash => &checkpoints.high_watermarks,
            _ => &checkpoints.recovery_points,
        };
        let is_short = |(name, offset): (&TopicPartition, &i64)| {
            self.log(name)
                .is_some_and(|log| log.log_end_offset() < *offset)
        };
        if certain_offsets.iter().any(is_short) {
            LastStop::Unknown
        } else {
            last_stop
        }
    }

    /// Opens the current and future logs of directory `index`, and returns its checkpoints.
    fn load_dir(
        &self,
        index: usize,
        config: TopicConfigLookup<'_>,
    ) -> Result<Checkpoints, StorageError> {
        let dir = &self.dirs[index];
        let began_ms = self.options.clock.monotonic_ms();
        clean_shutdown::begin_loading(dir)?;
        fs::dir_renames::finish_interrupted(&dir.path)?;
        let checkpoints = Checkpoints::read(dir)?;
        let (found, futures) = self.find_logs(dir)?;

        let count = found.len();
        let path = dir.path.display();
        let progress = &self.options.progress;
        progress
            .logs_found
            .fetch_add((count + futures.len()) as u64, Ordering::AcqRel);

        if count > 0 {
            match dir.had_clean_shutdown {
                true => tracing::info!(
                    "skipping recovery of {count} logs from {path} since clean shutdown file was \
                     found"
                ),
                false => tracing::info!(
                    "recovering {count} logs from {path} since no clean shutdown file was found"
                ),
            }
        }

        self.load_logs(index, &found, &checkpoints, config, began_ms)?;
        if !dir.had_clean_shutdown {
            self.sync_recovered_records(index)?;
        }

        for (path, topic_partition) in futures {
            let options = LogOptions {
                had_clean_shutdown: dir.had_clean_shutdown,
                ..self.log_options(dir, path, &topic_partition, config(&topic_partition.topic))
            };
            let log = Arc::new(Log::load(options, false)?);
            self.futures()
                .insert(topic_partition, HostedLog { dir: index, log });
            progress.logs_loaded.fetch_add(1, Ordering::AcqRel);
        }

        if count > 0 {
            tracing::info!(
                "loaded {count} logs from {path} in {} ms",
                self.options.clock.monotonic_ms().saturating_sub(began_ms)
            );
        }

        Ok(checkpoints)
    }

    /// Syncs what a killed process has left in the page cache. A sole replica could otherwise not
    /// serve those records, and its high watermark would have gone back.
    fn sync_recovered_records(&self, index: usize) -> Result<(), StorageError> {
        let mut logs = self.logs_in(index);
        logs.retain(|(_, log)| log.config().syncs_sole_replica && !log.are_records_synced());

        // A log's first sync covers four files.
        if 4 * logs.len() <= SYNCFS_FILE_THRESHOLD {
            return logs.iter().try_for_each(|(_, log)| log.sync_records());
        }
        fs::sync_file_system(&self.dirs[index].path)?;
        logs.iter().for_each(|(_, log)| log.mark_records_synced());
        Ok(())
    }

    /// Loads the `found` logs of a directory on its recovery threads, which all stop at an error.
    fn load_logs(
        &self,
        index: usize,
        found: &LogPaths,
        checkpoints: &Checkpoints,
        config: TopicConfigLookup<'_>,
        began_ms: u64,
    ) -> Result<(), StorageError> {
        let next = AtomicUsize::new(0);
        let loaded = AtomicUsize::new(0);
        let logged_ms = Mutex::new(began_ms);
        let has_failed = AtomicBool::new(false);
        let work = || -> Result<(), StorageError> {
            while let Some((path, topic_partition)) =
                found.get(next.fetch_add(1, Ordering::Relaxed))
            {
                if has_failed.load(Ordering::Acquire) {
                    return Ok(());
                }
                self.load_log(index, path, topic_partition, checkpoints, config)
                    .inspect_err(|_| has_failed.store(true, Ordering::Release))?;

                self.options
                    .progress
                    .logs_loaded
                    .fetch_add(1, Ordering::AcqRel);
                let loaded = loaded.fetch_add(1, Ordering::Relaxed) + 1;
                self.log_progress(&self.dirs[index], loaded, found.len(), &logged_ms);
            }
            Ok(())
        };

        let threads = self
            .options
            .recovery_threads_per_data_dir
            .clamp(1, found.len().max(1));
        std::thread::scope(|scope| {
            let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
            // Join all workers before looking at their results, so that no panic is lost.
            let results: Vec<_> = workers
                .into_iter()
                .map(|worker| worker.join().unwrap_or_else(|panic| resume_unwind(panic)))
                .collect();
            results.into_iter().collect()
        })
    }

    /// Returns the logs in a directory, and the future replicas there. Schedules directories that
    /// are marked as deleted for removal.
    fn find_logs(&self, dir: &Dir) -> Result<(LogPaths, LogPaths), StorageError> {
        let mut found = LogPaths::new();
        let mut futures = LogPaths::new();
        for path in fs::list_dirs(&dir.path)? {
            let name = path
                .file_name()
                .and_then(|name| name.to_str())
                .unwrap_or("");
            if name == CLUSTER_METADATA_DIR || name == REMOTE_LOG_INDEX_CACHE {
                continue;
            }

            if name.ends_with(DELETE_DIR_SUFFIX) {
                self.deleted()
                    .push((self.due_ms(LogConfig::default().file_delete_delay_ms), path));
            } else if let Some(topic_partition) = moves::parse_future_name(&path) {
                futures.push((path, topic_partition));
            } else if TruncatedRecords::partition_of(&path).is_some() {
                tracing::warn!(
                    "{} contains committed records that were truncated from their log; ottla check \
                     says how to restore them",
                    path.display()
                );
                dir.health.truncated_record_dirs().push(path);
            } else if name.ends_with(STRAY_DIR_SUFFIX) || name.ends_with(FUTURE_DIR_SUFFIX) {
                tracing::warn!(
                    path = %path.display(),
                    "skipping a stray or unfinished replica directory"
                );
            } else if let Some(topic_partition) = parse_topic_partition_name(&path) {
                found.push((path, topic_partition));
            } else {
                tracing::warn!(path = %path.display(), "not the directory of a partition");
            }
        }

        Ok((found, futures))
    }

    fn load_log(
        &self,
        index: usize,
        path: &std::path::Path,
        topic_partition: &TopicPartition,
        checkpoints: &Checkpoints,
        config: TopicConfigLookup<'_>,
    ) -> Result<(), StorageError> {
        let dir = &self.dirs[index];
        let offset_in = |file: &BTreeMap<TopicPartition, i64>| file.get(topic_partition).copied();
        let log_start_offset = offset_in(&checkpoints.log_start_offsets);
        let cleaned_to = offset_in(&checkpoints.cleaned_to);
        let recovery_point = offset_in(&checkpoints.recovery_points);
        let high_watermark = offset_in(&checkpoints.high_watermarks).unwrap_or(0);

        // The loader compares the log with its recovery point. A clean stop writes one for every
        // log, but after a crash it can be a minute old.
        let is_unverifiable = match dir.had_clean_shutdown {
            true => recovery_point.is_none(),
            false => high_watermark > recovery_point.unwrap_or(0) && !has_segments(path)?,
        };
        if is_unverifiable {
            lost_records::write_marker(path)?;
        }

        let options = LogOptions {
            log_start_offset: log_start_offset.unwrap_or(0),
            recovery_point: recovery_point.unwrap_or(0),
            had_clean_shutdown: dir.had_clean_shutdown,
            was_compacted: cleaned_to.is_some(),
            ..self.log_options(
                dir,
                path.to_owned(),
                topic_partition,
                config(&topic_partition.topic),
            )
        };
        let log = Arc::new(Log::load(options, log_start_offset.is_some())?);

        // A power failure can lose records below the high watermark, but a crash cannot.
        if log.log_end_offset() < high_watermark
            && !dir.had_clean_shutdown
            && dir.unclean_stop() == LastStop::Crash
        {
            lost_records::write_marker(path)?;
        }

        log.update_high_watermark(high_watermark);
        log.cleaning()
            .set_cleaned_to(cleaned_to.map(|offset| offset.min(log.log_end_offset())));
        self.add_loaded_log(topic_partition, HostedLog { dir: index, log });
        Ok(())
    }

    /// Logs a progress message from time to time, unless progress is shown in another way.
    fn log_progress(&self, dir: &Dir, loaded: usize, count: usize, logged_ms: &Mutex<u64>) {
        if self.options.progress.is_shown.load(Ordering::Relaxed) {
            return;
        }
        let now_ms = self.options.clock.monotonic_ms();
        let mut logged_ms = logged_ms.lock();
        if now_ms.saturating_sub(*logged_ms) >= PROGRESS_INTERVAL_MS {
            *logged_ms = now_ms;
            let what = if dir.had_clean_shutdown {
                "loaded"
            } else {
                "recovered"
            };
            tracing::info!(
                "{what} {loaded} of {count} logs from {}",
                dir.path.display()
            );
        }
    }
}

fn has_segments(dir: &std::path::Path) -> Result<bool, StorageError> {
    let is_segment = |path: &PathBuf| path.to_string_lossy().ends_with(LOG_SUFFIX);
    Ok(fs::list(dir)?.iter().any(is_segment))
}
