//! A connector or a persistent query, as its service sees it.

use std::hash::Hash;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::account::Account;
use crate::marks::{Marks, Root, SetAside};
use crate::turns::Turn;
use crate::watcher;

/// A job that keeps a thread for so long counts as slow, until it has taken so many quicker turns.
const SLOW_TURN: Duration = Duration::from_millis(200);
const QUICK_TURNS: u32 = 1000;

/// The jobs of one service.
pub struct Jobs {
    root: Root,
    service: String,
}

impl Jobs {
    /// Marks go below `state_dir`, or else into a temporary folder. `service` tells the jobs from
    /// those of other services on this machine, and must be the same after a restart.
    pub fn new(state_dir: Option<&Path>, service: String) -> Jobs {
        Jobs { root: Root::new(state_dir), service }
    }

    /// What one `version` of a job has done does not count against another.
    pub fn job(&self, name: &str, version: &impl Hash) -> Job {
        watcher::start();
        Job(Account::of(Marks::new(&self.root, &(&self.service, name), version)))
    }

    /// Forgets the ends that a job has caused.
    pub fn pardon(&self, name: &str) {
        self.root.clear(&(&self.service, name));
    }
}

#[derive(Clone)]
pub struct Job(Arc<Account>);

impl Job {
    /// Returns why the job must not run, if it has ended earlier processes.
    pub fn set_aside(&self) -> Option<SetAside> {
        self.0.marks.verdict()
    }

    /// Does a piece of the job's work. An abort in it and the memory that it takes are the job's.
    pub fn run<T>(&self, work: impl FnOnce() -> T) -> T {
        let (began, _turn) = (Instant::now(), Turn::begin(&self.0));
        let result = work();
        if began.elapsed() > SLOW_TURN {
            self.0.slow_turns.store(QUICK_TURNS, Ordering::Relaxed);
        } else {
            let _ = self.0.slow_turns.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |turns| turns.checked_sub(1));
        }
        result
    }

    /// Returns whether a piece of its work has lately taken long, so the next should run aside.
    pub fn is_slow(&self) -> bool {
        self.0.slow_turns.load(Ordering::Relaxed) > 0
    }

    /// Tells that the job was stopped. What it has taken so far will not count if the process ends.
    pub fn stopped(&self) {
        self.0.faults.store(0, Ordering::Relaxed);
        self.0.acquit();
    }
}
