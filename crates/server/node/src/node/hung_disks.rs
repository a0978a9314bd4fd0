//! Detects hung disks from a dedicated thread that never blocks on disk I/O.
//!
//! `storage::hangs` decides when a directory is stalled or abandoned, and `Workers` keeps tasks
//! running meanwhile. This file drives both with a timer, and lets shutdown skip hung work.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ottla_data_plane::net::follower_connections::FollowerConnections;
use ottla_log::storage::dir_health::DirHealth;
use ottla_log::storage::log_dirs::LogDirs;
use ottla_log::storage::{HangLimits, HangWatchdog};
use ottla_log::workers::Workers;
use tokio::sync::watch;

const IDLE_INTERVAL_MS: u64 = 500;
/// The watchdog's polling interval while a file system call is in progress.
const BUSY_INTERVAL_MS: u64 = 100;
/// The alarm clears after this long without a trigger.
const ALARM_CLEAR_MS: u64 = 2000;
/// The hang timeout multiplier for fsyncs and deletions, which can involve gigabytes.
const BULK_TIMEOUT_FACTOR: u64 = 4;
/// The hang timeout for ordinary I/O during shutdown. Supervisors commonly allow 30 seconds.
const STOPPING_LIMIT_MS: u64 = 10_000;
/// The hang timeout for fsyncs and deletions during shutdown, if no timeout is configured.
const STOPPING_BULK_LIMIT_MS: u64 = 120_000;
/// The timeout of a shutdown step that may depend on an abandoned directory.
const SHUTDOWN_STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// The hung-disk watchdog for a node's directories. It stops when dropped.
pub(super) struct DiskWatchdog {
    log_dirs: Arc<LogDirs>,
    is_stopping: Arc<AtomicBool>,
    disk_abandoned: DiskAbandoned,
    _running: mpsc::Sender<()>,
}

/// Signals each time a hung directory is abandoned.
pub(super) type DiskAbandoned = watch::Receiver<()>;

impl DiskWatchdog {
    /// `limit_ms` is `log.dir.hang.timeout.ms`.
    pub(super) fn watch(
        log_dirs: &Arc<LogDirs>,
        followers: Arc<FollowerConnections>,
        limit_ms: u64,
    ) -> std::io::Result<DiskWatchdog> {
        let (running, ended) = mpsc::channel();
        let (abandoned_sender, disk_abandoned) = watch::channel(());
        let is_stopping = Arc::<AtomicBool>::default();
        let watcher = Watcher {
            watch: HangWatchdog::new(log_dirs.health_by_dir()),
            workers: Workers::current(),
            followers,
            limit_ms,
            is_stopping: Arc::clone(&is_stopping),
            abandoned_sender,
        };

        std::thread::Builder::new()
            .name("disk-watch".to_owned())
            .spawn(move || watcher.run(&ended))?;
        Ok(DiskWatchdog {
            log_dirs: Arc::clone(log_dirs),
            is_stopping,
            disk_abandoned,
            _running: running,
        })
    }

    pub(super) fn disk_abandoned(&self) -> DiskAbandoned {
        self.disk_abandoned.clone()
    }

    /// Switches to the shorter hang timeout used during shutdown.
    pub(super) fn begin_shutdown(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Awaits `work`, but only briefly once `dir` (any if `None`) is abandoned as hung.
    pub(super) async fn await_unless_hung<T>(
        &self,
        dir: Option<&Path>,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let disks: Vec<Arc<DirHealth>> = self
            .log_dirs
            .health_by_dir()
            .into_iter()
            .filter(|(path, _)| dir.is_none_or(|dir| dir == path))
            .map(|(_, health)| health)
            .collect();
        let mut disk_abandoned = self.disk_abandoned();

        let hung = async {
            // Waiting cannot fail, because the sender lives as long as `self`.
            let _ = disk_abandoned
                .wait_for(|()| disks.iter().any(|health| health.is_offline_after_hang()))
                .await;
            tokio::time::sleep(SHUTDOWN_STEP_TIMEOUT).await;
        };

        tokio::select! {
            biased;
            done = work => Some(done),
            () = hung => None,
        }
    }
}

struct Watcher {
    watch: HangWatchdog,
    /// The runtime's worker pool, or `None` if the node is embedded in another program's runtime.
    workers: Option<&'static Workers>,
    followers: Arc<FollowerConnections>,
    limit_ms: u64,
    is_stopping: Arc<AtomicBool>,
    abandoned_sender: watch::Sender<()>,
}

impl Watcher {
    /// Returns the current hang timeouts, which are bounded during shutdown.
    fn limits(&self) -> HangLimits {
        let mut limits = HangLimits {
            call_ms: self.limit_ms,
            bulk_call_ms: self.limit_ms.saturating_mul(BULK_TIMEOUT_FACTOR),
        };
        if self.is_stopping.load(Ordering::Relaxed) {
            limits.call_ms = self.limit_ms.min(STOPPING_LIMIT_MS);
            if self.limit_ms == u64::MAX {
                limits.bulk_call_ms = STOPPING_BULK_LIMIT_MS;
            }
        }
        limits
    }

    /// Checks the disks regularly, until the sender of `ended` is dropped.
    fn run(mut self, ended: &mpsc::Receiver<()>) {
        let mut interval_ms = IDLE_INTERVAL_MS;
        let mut alarm_left_ms = 0_u64;

        // Count only the planned interval: any excess is a process pause, not a disk stall.
        while ended.recv_timeout(Duration::from_millis(interval_ms))
            == Err(mpsc::RecvTimeoutError::Timeout)
        {
            let limits = self.limits();
            let observed = self.watch.look(interval_ms, limits);
            if let Some(workers) = self.workers {
                workers.replace_blocked(observed.blocked_threads);
            }

            let was_alarmed = alarm_left_ms > 0;
            alarm_left_ms = if observed.is_held_up || (was_alarmed && observed.has_overdue_call) {
                ALARM_CLEAR_MS
            } else {
                alarm_left_ms.saturating_sub(interval_ms)
            };

            match (self.workers, was_alarmed, alarm_left_ms > 0) {
                (Some(workers), false, true) => workers.alarm(),
                (Some(workers), true, false) => workers.calm(),
                _ => {}
            }

            if observed.has_new_stall {
                self.followers.close_all();
            }

            if observed.has_given_up {
                self.abandoned_sender.send_replace(());
            }

            interval_ms = if observed.has_call {
                BUSY_INTERVAL_MS
            } else {
                IDLE_INTERVAL_MS
            };
        }
    }
}
