//! Periodic retention, checkpoints, flushes and compaction. Source: `LogManager.startup`.
//!
//! Invariant: a periodic task never overlaps with itself, unless a run is stuck on an abandoned
//! disk. Different tasks may run concurrently, all on the blocking thread pool.
//!
//! # Periodic work and idle partitions
//! The broker's periodic work, here and in other modules, avoids visiting idle partitions. These
//! are the default intervals:
//!
//! - Every second: create missing logs, take failed ones offline, and report directory assignments
//!   to the controller. This visits all partitions, but only while a log is missing, offline or
//!   being moved, and after a change of topics.
//! - Every 5 seconds: write the high watermarks and remove padding. This visits all logs, but only
//!   after a write.
//! - Every 10 seconds: look for orphaned transactions. This visits the offsets of each led log.
//! - Every 15 seconds: shrink ISRs. This visits a flag of each partition, and the partitions in
//!   which a follower may lag.
//! - Every 15 seconds: choose a log to compact. This visits the logs with compaction.
//! - Every 30 seconds: apply retention to remote segments. This visits a counter of each tiered
//!   partition, and the partitions that have changed.
//! - Every minute: write recovery points and log starts. Every 5 minutes: apply retention. Every 10
//!   minutes: expire producers. These visit all logs.

use std::sync::Arc;
use std::time::Duration;

use ottla_control_plane::config::BrokerConfig;
use ottla_data_plane::context::Broker;
use ottla_data_plane::coordinators::orphaned_transactions;
use ottla_data_plane::share::dead_letters;
use ottla_log::storage::cleaner::CleanerConfig;
use ottla_log::storage::stall_ended;
use ottla_server_common::tasks::{boxed, is_stopping, spawn_blocking};
use tokio::task::JoinSet;
use tracing::error;

use super::hung_disks::DiskAbandoned;
use super::{directories, repairs, replica_moves, replication, scrubs};
use crate::{backup, balancing};

/// How often deleted files are removed and failed directories are detected.
const SWEEP_INTERVAL_MS: i64 = 1000;
/// How often the counters of deleted topics are freed.
const TOPIC_COUNTERS_MS: i64 = 60_000;
/// Newly written batches in an active segment are read unverified for one to two such intervals.
const SKIP_VERIFICATION_MS: i64 = 5 * 60_000;

/// Starts the periodic maintenance tasks. At shutdown, each exits after its current run.
pub(super) fn start(
    config: &BrokerConfig,
    broker: &Arc<Broker>,
    disk_abandoned: &DiskAbandoned,
) -> JoinSet<()> {
    let mut scheduler = Scheduler {
        config,
        broker,
        disk_abandoned,
        tasks: JoinSet::new(),
    };
    scheduler.start_loops();
    scheduler.schedule_sweeps();
    scheduler.schedule_log_maintenance();
    scheduler.schedule_expiry();

    let log_dirs = broker.replicas.log_dirs();
    log_dirs.configure_cleaner(cleaner_config(config));
    if config.log_cleaner_enable {
        scheduler.spawn(run_cleaners(Arc::clone(broker), disk_abandoned.clone()));
    }

    scheduler.tasks
}

/// Spawns a broker's background tasks.
struct Scheduler<'a> {
    config: &'a BrokerConfig,
    broker: &'a Arc<Broker>,
    disk_abandoned: &'a DiskAbandoned,
    tasks: JoinSet<()>,
}

impl Scheduler<'_> {
    /// Spawns a task that watches for the shutdown itself.
    fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(boxed(task));
    }

    /// Spawns a task that is cancelled at shutdown.
    fn spawn_until_shutdown(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn(run_until_shutdown(self.broker, task));
    }

    /// Runs the blocking `work` after `delay_ms`, and then with a pause of `interval_ms`.
    fn every(&mut self, delay_ms: i64, interval_ms: i64, work: fn(&Broker)) {
        // Treat huge intervals as disabled, which is how Kafka's configs express "never".
        if interval_ms <= 0 || interval_ms >= i64::from(u32::MAX) * 1000 {
            return;
        }
        self.spawn(run_periodically(
            millis(delay_ms),
            millis(interval_ms),
            Arc::clone(self.broker),
            self.disk_abandoned.clone(),
            work,
        ));
    }

    /// Starts the tasks that have their own loop.
    fn start_loops(&mut self) {
        let broker = || Arc::clone(self.broker);
        self.spawn_until_shutdown(directories::report_failures(broker()));
        self.spawn_until_shutdown(directories::report_assignments(broker()));
        self.spawn_until_shutdown(resume_after_stalls(broker()));
        self.spawn(directories::follow_cordoned(broker()));
        self.spawn(flush_rolled_segments(broker(), self.disk_abandoned.clone()));

        self.spawn_until_shutdown(backup::rounds::run(broker()));
        self.spawn_until_shutdown(balancing::reporter::run(broker()));
        self.spawn(replica_moves::run(broker()));
        self.spawn(repairs::run(broker()));
        self.spawn_until_shutdown(repairs::holes::run(broker()));
        self.spawn(checkpoint_first_copies(
            broker(),
            self.disk_abandoned.clone(),
        ));

        self.spawn_until_shutdown(dead_letters::writer::run(broker()));
        self.spawn_until_shutdown(orphaned_transactions::run(broker()));
        let transactions = Arc::clone(&self.broker.transactions);
        self.spawn_until_shutdown(async move { transactions.check_after_elections().await });
        if let Some(tiering) = &self.broker.tiering {
            self.spawn_until_shutdown(Arc::clone(tiering).run());
        }

        let config = self.config;
        let initial_delay = millis(config.log_initial_task_delay_ms);
        for dir in 0..self.broker.replicas.log_dirs().directories().len() {
            self.spawn(scrubs::run(broker(), dir, initial_delay));
        }

        self.spawn(replication::change_isrs(broker()));
        let producer_ids = Arc::clone(&self.broker.producer_ids);
        self.spawn_until_shutdown(producer_ids.run_prefetch_loop(self.broker.controller.clone()));
        if config.is_remote_storage_enabled() {
            self.spawn_until_shutdown(recover_epoch_histories(broker()));
        }
    }

    /// Schedules the work that is due every second.
    fn schedule_sweeps(&mut self) {
        self.every(SWEEP_INTERVAL_MS, SWEEP_INTERVAL_MS, |broker| {
            broker.append_queue.release_decoders();
            broker.replicas.log_dirs().fail_missing_dirs();
            broker.replicas.log_dirs().remove_deleted();
        });

        // The calls in this task never block on a hung disk.
        self.every(SWEEP_INTERVAL_MS, SWEEP_INTERVAL_MS, |broker| {
            broker.replicas.take_failed_logs_offline();
            broker.replicas.catch_up();
            broker.replicas.open_missing_logs();
            broker.replicas.wake_after_retention();
        });

        self.every(0, SWEEP_INTERVAL_MS, |broker| {
            let is_recovered = || broker.transactions.has_recovered();
            broker.replicas.log_dirs().record_page_cache(is_recovered);
        });

        if self.config.is_remote_storage_enabled() {
            self.every(SWEEP_INTERVAL_MS, SWEEP_INTERVAL_MS, |broker| {
                broker.replicas.roll_for_uploads()
            });
            self.every(0, SWEEP_INTERVAL_MS, |broker| {
                broker.replicas.reserve_space_for_uploads()
            });
            self.every(SWEEP_INTERVAL_MS, SWEEP_INTERVAL_MS, repairs::backfill::run);
        }
    }

    /// Schedules retention, flushes and checkpoints.
    fn schedule_log_maintenance(&mut self) {
        let config = self.config;
        let delay_ms = config.log_initial_task_delay_ms;
        self.every(delay_ms, config.log_retention_check_interval_ms, |broker| {
            broker.replicas.log_dirs().delete_old_segments();
        });
        self.every(delay_ms, config.log_retention_check_interval_ms, |broker| {
            let grace_ms = broker
                .config()
                .long("remote.log.deleted.topic.retention.ms");
            broker.replicas.expire_quarantine(grace_ms)
        });
        self.every(delay_ms, config.log_flush_scheduler_interval_ms, |broker| {
            broker.replicas.log_dirs().flush_dirty_logs()
        });

        let checkpoint_ms = config
            .log_flush_offset_checkpoint_interval_ms
            .min(config.log_flush_start_offset_checkpoint_interval_ms);
        self.every(delay_ms, i64::from(checkpoint_ms), |broker| {
            broker.replicas.log_dirs().checkpoint_offsets()
        });

        let high_watermark_ms = config.replica_high_watermark_checkpoint_interval_ms;
        self.every(high_watermark_ms, high_watermark_ms, |broker| {
            if broker.replicas.log_dirs().checkpoint_high_watermarks() {
                broker.replicas.checkpoint_fetch_times(false);
            }
        });
        self.every(high_watermark_ms, high_watermark_ms, |broker| {
            broker.replicas.log_dirs().remove_idle_padding()
        });
    }

    /// Schedules the expiry of unverified reads, of idle producers and of deleted topics' counters.
    fn schedule_expiry(&mut self) {
        self.every(SKIP_VERIFICATION_MS, SKIP_VERIFICATION_MS, |broker| {
            for log in &broker.replicas.log_dirs().logs() {
                log.age();
            }
            ottla_log::storage::damage::tick_verification_window();
        });

        let producer_check_ms = i64::from(self.config.producer_id_expiration_check_interval_ms);
        self.every(producer_check_ms, producer_check_ms, |broker| {
            let log_dirs = broker.replicas.log_dirs();
            log_dirs.set_producer_id_expiration_ms(i64::from(
                broker.config().producer_id_expiration_ms,
            ));
            log_dirs.remove_expired_producers();
        });

        self.every(TOPIC_COUNTERS_MS, TOPIC_COUNTERS_MS, |broker| {
            let exists = |topic: &str| broker.image().topics.topic(topic).is_some();
            broker.metrics.topics.remove_deleted(exists);
        });
    }
}

/// Converts milliseconds to a duration. A negative number counts as zero.
fn millis(ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

/// Cancels `work` at shutdown. Without a quorum it would block until its request timed out.
pub(super) fn run_until_shutdown<F: Future<Output = ()>>(
    broker: &Broker,
    work: F,
) -> impl Future<Output = ()> + use<F> {
    let mut shutdown = broker.shutdown_signal();
    async move {
        tokio::select! {
            biased;
            _ = shutdown.wait_for(is_stopping) => {}
            () = work => {}
        }
    }
}

/// Runs `work` on the blocking pool, and returns whether it finished. Stops waiting when a hung
/// disk is abandoned, because the work may never return and the other disks still need it.
async fn run_blocking(
    disk_abandoned: &mut DiskAbandoned,
    what: &str,
    work: impl FnOnce() + Send + 'static,
) -> bool {
    disk_abandoned.mark_unchanged();
    tokio::select! {
        biased;
        ended = spawn_blocking(work) => {
            if let Err(failure) = ended {
                error!("{what} failed: {failure}");
            }
            true
        }
        Ok(()) = disk_abandoned.changed() => false,
    }
}

/// Fsyncs each segment when it rolls, so that a power failure mostly affects the active segment.
async fn flush_rolled_segments(broker: Arc<Broker>, mut disk_abandoned: DiskAbandoned) {
    let mut shutdown = broker.shutdown_signal();
    loop {
        let log_dirs = broker.replicas.log_dirs();
        let rolled = tokio::select! {
            biased;
            _ = shutdown.wait_for(is_stopping) => return,
            rolled = std::future::poll_fn(|context| log_dirs.poll_rolled(context)) => rolled,
        };
        broker.replicas.wake_tier(&rolled);

        let broker = Arc::clone(&broker);
        let flush = move || {
            for topic_partition in &rolled {
                broker.replicas.log_dirs().flush_rolled(topic_partition);
            }
        };
        let what = "syncing rolled segments";
        // Start again if a disk was abandoned, because the segments on the others are still due.
        while !run_blocking(&mut disk_abandoned, what, flush.clone()).await {}
    }
}

/// Stores the fetch times as soon as a compacted log begins to be copied. Its records may be old,
/// so a crash before the next checkpoint would look like an absence.
async fn checkpoint_first_copies(broker: Arc<Broker>, mut disk_abandoned: DiskAbandoned) {
    let mut shutdown = broker.shutdown_signal();
    loop {
        tokio::select! {
            biased;
            _ = shutdown.wait_for(is_stopping) => return,
            () = broker.replicas.host().repairs.first_copy_began.notified() => {}
        }

        let replicas = Arc::clone(&broker.replicas);
        let checkpoint = move || replicas.checkpoint_fetch_times(false);
        run_blocking(&mut disk_abandoned, "storing fetch times", checkpoint).await;
    }
}

async fn resume_after_stalls(broker: Arc<Broker>) {
    loop {
        stall_ended().await;
        let replicas = Arc::clone(&broker.replicas);
        spawn_blocking(move || replicas.resume_after_stall());
    }
}

async fn recover_epoch_histories(broker: Arc<Broker>) {
    loop {
        broker.replicas.recover_leader_epochs().await;
        tokio::time::sleep(millis(SWEEP_INTERVAL_MS)).await;
    }
}

fn cleaner_config(config: &BrokerConfig) -> CleanerConfig {
    let number = |key| config.value(key).as_f64();
    let defaults = CleanerConfig::default();
    CleanerConfig {
        enable: config.log_cleaner_enable,
        threads: usize::try_from(config.log_cleaner_threads).unwrap_or(0),
        dedupe_buffer_size_bytes: u64::try_from(config.log_cleaner_dedupe_buffer_size).unwrap_or(0),
        dedupe_buffer_load_factor: number("log.cleaner.io.buffer.load.factor")
            .unwrap_or(defaults.dedupe_buffer_load_factor),
        io_buffer_size_bytes: usize::try_from(config.long("log.cleaner.io.buffer.size"))
            .unwrap_or(0),
        io_max_bytes_per_second: number("log.cleaner.io.max.bytes.per.second")
            .unwrap_or(defaults.io_max_bytes_per_second),
    }
}

/// Runs up to `log.cleaner.threads` concurrent compaction workers. They start immediately, because
/// `log.initial.task.delay.ms` does not apply to compaction. Source: `LogCleaner`.
async fn run_cleaners(broker: Arc<Broker>, mut disk_abandoned: DiskAbandoned) {
    let mut shutdown = broker.shutdown_signal();
    let mut running = JoinSet::new();
    let mut pause = Duration::ZERO;
    while tokio::time::timeout(pause, shutdown.wait_for(is_stopping))
        .await
        .is_err()
    {
        let config = broker.config();
        broker
            .replicas
            .log_dirs()
            .configure_cleaner(cleaner_config(&config));

        if disk_abandoned.has_changed().unwrap_or(false) {
            // Cleaners may be stuck for ever on the abandoned disk.
            disk_abandoned.mark_unchanged();
            running.detach_all();
        }

        // A worker ends when no log needs compaction, so replace those that have ended.
        while running.try_join_next().is_some() {}
        while running.len() < usize::try_from(config.log_cleaner_threads).unwrap_or(0) {
            let broker = Arc::clone(&broker);
            running.spawn_blocking(move || while broker.replicas.log_dirs().clean() {});
        }

        pause = millis(config.log_cleaner_backoff_ms.max(1));
    }

    broker.replicas.log_dirs().stop_cleaning();
    while let Some(ended) = running.join_next().await {
        if let Err(failure) = ended {
            error!("a compaction failed: {failure}");
        }
    }
}

async fn run_periodically(
    delay: Duration,
    interval: Duration,
    broker: Arc<Broker>,
    mut disk_abandoned: DiskAbandoned,
    work: fn(&Broker),
) {
    let mut shutdown = broker.shutdown_signal();
    let mut pause = delay;
    while tokio::time::timeout(pause, shutdown.wait_for(is_stopping))
        .await
        .is_err()
    {
        let broker = Arc::clone(&broker);
        let run = move || work(&broker);
        run_blocking(&mut disk_abandoned, "periodic work on the logs", run).await;
        pause = interval;
    }
}
