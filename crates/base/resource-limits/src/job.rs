//! A handle for tracking the resource use of a connector or persistent query.

use std::hash::Hash;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::account::Account;
use crate::crash_markers::{CrashMarkers, MarkerRootDir, Quarantine};
use crate::threads::JobScope;
use crate::watcher;

/// A run this long marks a job as slow, until it has had [`FAST_RUNS_TO_RECOVER`] faster runs.
const SLOW_RUN_THRESHOLD: Duration = Duration::from_millis(200);
const FAST_RUNS_TO_RECOVER: u32 = 1000;

/// The jobs of one service.
pub struct Jobs {
    root: MarkerRootDir,
    service: String,
}

impl Jobs {
    /// Crash markers go under `state_dir`, or else a temporary directory. `service` must be unique
    /// on this machine and stable across restarts.
    pub fn new(state_dir: Option<&Path>, service: String) -> Jobs {
        Jobs {
            root: MarkerRootDir::new(state_dir),
            service,
        }
    }

    /// Returns a job's handle. Crashes of one `version` do not count against another.
    pub fn job(&self, name: &str, version: &impl Hash) -> Job {
        watcher::start();
        Job(Account::get_or_create(CrashMarkers::new(
            &self.root,
            &(&self.service, name),
            version,
        )))
    }

    /// Clears a job's crash history.
    pub fn clear_crashes(&self, name: &str) {
        self.root.clear(&(&self.service, name));
    }
}

#[derive(Clone)]
pub struct Job(Arc<Account>);

impl Job {
    /// Returns why the job is quarantined, if it has crashed earlier processes.
    pub fn quarantine(&self) -> Option<Quarantine> {
        self.0.marks.verdict()
    }

    /// Runs `work`, attributing its memory use and any abort to this job.
    pub fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let _turn = JobScope::begin(&self.0);
        let result = work();
        if began.elapsed() > SLOW_RUN_THRESHOLD {
            self.0
                .slow_runs
                .store(FAST_RUNS_TO_RECOVER, Ordering::Relaxed);
        } else {
            let _ = self
                .0
                .slow_runs
                .try_update(Ordering::Relaxed, Ordering::Relaxed, |runs| {
                    runs.checked_sub(1)
                });
        }
        result
    }

    /// Returns whether a recent run was slow, so that the next should be treated as blocking.
    pub fn is_slow(&self) -> bool {
        self.0.slow_runs.load(Ordering::Relaxed) > 0
    }

    /// Records that the job was stopped. Its memory use so far is not blamed for a later crash.
    pub fn stopped(&self) {
        self.0.faults.store(0, Ordering::Relaxed);
        self.0.clear_blame();
    }
}
