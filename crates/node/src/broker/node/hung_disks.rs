//! Watches the node's disks from a thread of its own, which no disk can block.
//!
//! `storage::hangs` decides when a directory is stalled or given up, and `Workers` keeps the tasks
//! running meanwhile. This file gives both their time, and lets the node's stop leave behind what hangs.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ottla_log::internal::{HangLimits, HangWatch, Workers};
use tokio::sync::watch;

use crate::broker::net::follower_connections::FollowerConnections;
use crate::storage::dir_health::DirHealth;
use crate::storage::log_dirs::LogDirs;

const IDLE_INTERVAL_MS: u64 = 500;
/// The interval while a file call is under way.
const BUSY_INTERVAL_MS: u64 = 100;
/// An alarm ends after this long without an overdue call.
const CALM_MS: u64 = 2000;
/// A sync or a removal may take this many times the limit, because it can move gigabytes.
const BULK_FACTOR: u64 = 4;
/// The limit for other calls while the node stops. Supervisors commonly wait for 30 seconds.
const STOPPING_LIMIT_MS: u64 = 10_000;
/// How long a step of the stop may take once a directory that it may wait for was given up.
const GRACE: Duration = Duration::from_secs(2);

/// The watch over a node's directories. It ends when this is dropped.
pub(super) struct HungDisks {
    log_dirs: Arc<LogDirs>,
    is_stopping: Arc<AtomicBool>,
    given_up: GivenUp,
    _running: mpsc::Sender<()>,
}

/// Changes whenever a directory is given up.
pub(super) type GivenUp = watch::Receiver<()>;

impl HungDisks {
    /// `limit_ms` is `log.dir.hang.timeout.ms`.
    pub(super) fn watch(log_dirs: &Arc<LogDirs>, followers: Arc<FollowerConnections>, limit_ms: u64) -> std::io::Result<HungDisks> {
        let ((running, ended), (giving_up, given_up)) = (mpsc::channel(), watch::channel(()));
        let is_stopping = Arc::<AtomicBool>::default();
        let watcher = Watcher {
            watch: HangWatch::new(log_dirs.healths()),
            workers: Workers::current(),
            followers,
            limit_ms,
            is_stopping: Arc::clone(&is_stopping),
            giving_up,
        };
        std::thread::Builder::new().name("disk-watch".to_owned()).spawn(move || watcher.run(&ended))?;
        Ok(HungDisks { log_dirs: Arc::clone(log_dirs), is_stopping, given_up, _running: running })
    }

    pub(super) fn given_up(&self) -> GivenUp {
        self.given_up.clone()
    }

    /// Gives up sooner from now on.
    pub(super) fn begin_shutdown(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Waits for `work`, but only briefly if `dir`, or without one any directory, was given up.
    pub(super) async fn unless_hung<T>(&self, dir: Option<&Path>, work: impl Future<Output = T>) -> Option<T> {
        let healths = self.log_dirs.healths().into_iter().filter(|(path, _)| dir.is_none_or(|dir| dir == path));
        let healths: Vec<Arc<DirHealth>> = healths.map(|(_, health)| health).collect();
        let mut given_up = self.given_up();
        let hung = async {
            // The sender lives as long as `self`.
            let _ = given_up.wait_for(|()| healths.iter().any(|health| health.is_given_up())).await;
            tokio::time::sleep(GRACE).await;
        };
        tokio::select! {
            biased;
            done = work => Some(done),
            () = hung => None,
        }
    }
}

struct Watcher {
    watch: HangWatch,
    /// `None` if the node runs on another program's runtime.
    workers: Option<&'static Workers>,
    followers: Arc<FollowerConnections>,
    limit_ms: u64,
    is_stopping: Arc<AtomicBool>,
    giving_up: watch::Sender<()>,
}

impl Watcher {
    fn run(mut self, ended: &mpsc::Receiver<()>) {
        let (mut interval_ms, mut alarm_ms) = (IDLE_INTERVAL_MS, 0);
        // Only the planned interval counts. What a wait takes longer is a pause of the process.
        while ended.recv_timeout(Duration::from_millis(interval_ms)) == Err(mpsc::RecvTimeoutError::Timeout) {
            let call_ms = if self.is_stopping.load(Ordering::Relaxed) { self.limit_ms.min(STOPPING_LIMIT_MS) } else { self.limit_ms };
            let sight = self.watch.look(interval_ms, HangLimits { call_ms, bulk_call_ms: self.limit_ms.saturating_mul(BULK_FACTOR) });
            let was_alarmed = alarm_ms > 0;
            let is_alarming = sight.is_held_up || (was_alarmed && sight.has_overdue_call);
            alarm_ms = if is_alarming { CALM_MS } else { alarm_ms.saturating_sub(interval_ms) };
            match (self.workers, was_alarmed, alarm_ms > 0) {
                (Some(workers), false, true) => workers.alarm(),
                (Some(workers), true, false) => workers.calm(),
                _ => {}
            }
            if sight.has_new_stall {
                self.followers.close_all();
            }
            if sight.has_given_up {
                self.giving_up.send_replace(());
            }
            interval_ms = if sight.has_call { BUSY_INTERVAL_MS } else { IDLE_INTERVAL_MS };
        }
    }
}
