//! A node's two runtimes. Clients' requests run on one, and the cluster's own traffic on the other:
//! the controller listeners, Raft, heartbeats and probes. Tokio has no priorities, so on a shared
//! runtime a vote or a heartbeat would wait behind every ready client.
//!
//! Invariant: a task of the cluster runtime neither calls a disk nor locks a log or a partition.
//! Invariant: the request threads count as stuck only while they poll no connection and do not get
//! to a new task either. Their latency does not matter, because it also grows with the load.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};

use crate::tasks::spawn_on;

/// With two threads, a large administrative request does not delay Raft.
const CLUSTER_THREADS: usize = 2;
/// Limits the wait for a DNS lookup, which cannot be cancelled.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);
/// How often [`Runtimes::check_progress`] must be called.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Owns the cluster runtime. Dropping it ends the tasks, and waits until they have closed their
/// ports and files.
pub struct ClusterRuntime(Option<Runtime>);

impl ClusterRuntime {
    pub fn start() -> io::Result<(ClusterRuntime, Handle)> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(CLUSTER_THREADS)
            .thread_name("cluster")
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        Ok((ClusterRuntime(Some(runtime)), handle))
    }
}

impl Drop for ClusterRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            // Tokio refuses to wait for a shutdown on a thread of another runtime.
            let _ = std::thread::spawn(|| runtime.shutdown_timeout(STOP_TIMEOUT)).join();
        }
    }
}

pub struct Runtimes {
    requests: Handle,
    pub cluster: Handle,
    checks_without_progress: AtomicU32,
}

impl Runtimes {
    /// Uses the caller's runtime for requests, and without `cluster` for everything.
    pub fn new(cluster: Option<Handle>) -> Arc<Runtimes> {
        Arc::new(Runtimes {
            requests: Handle::current(),
            cluster: cluster.unwrap_or_else(Handle::current),
            checks_without_progress: AtomicU32::new(0),
        })
    }

    /// Records that a request thread works.
    #[inline]
    pub fn record_progress(&self) {
        // Reading first keeps the cache line shared between the cores.
        if self.checks_without_progress.load(Ordering::Relaxed) > 0 {
            self.checks_without_progress.store(0, Ordering::Relaxed);
        }
    }

    /// Starts the next interval in which the request threads must make progress.
    pub fn check_progress(self: &Arc<Self>) {
        if self.checks_without_progress.fetch_add(1, Ordering::Relaxed) == 0 {
            // Idle threads need a task to show that they work.
            let this = Arc::clone(self);
            spawn_on(&self.requests, async move { this.record_progress() });
        }
    }

    /// Returns how long the request threads have been stuck. It counts checks, so that a pause of
    /// the whole process is left out.
    pub fn stuck_for(&self) -> Duration {
        let checks = self.checks_without_progress.load(Ordering::Relaxed);
        CHECK_INTERVAL * checks.saturating_sub(1)
    }
}

/// Polls `work` on the caller's thread, but gives its sockets, timers and tasks to `runtime`.
pub async fn within<T>(runtime: &Handle, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    std::future::poll_fn(|context| {
        let _entered = runtime.enter();
        work.as_mut().poll(context)
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    // The test's runtime has one thread, so it runs no task until the test yields.
    #[tokio::test]
    async fn threads_are_stuck_until_they_poll_a_connection_or_a_new_task() {
        let runtimes = Runtimes::new(None);
        for _ in 0..5 {
            runtimes.check_progress();
            assert_eq!(runtimes.stuck_for(), Duration::ZERO, "they are busy");
            runtimes.record_progress();
        }

        (0..4).for_each(|_| runtimes.check_progress());
        assert_eq!(runtimes.stuck_for(), 3 * CHECK_INTERVAL);

        tokio::spawn(async {}).await.expect("no panic");
        assert_eq!(runtimes.stuck_for(), Duration::ZERO, "they are idle");
    }
}
