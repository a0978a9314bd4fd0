//! Detects hung file calls, and fails their log directories after a timeout.
//!
//! Invariant: only the time passed to [`HangWatchdog::look`] counts, so a process pause is not
//! mistaken for a hang.
//! Invariant: the timeout applies per call, so a merely slow disk does not trigger it.
//! Invariant: no new call starts in a directory that failed by hanging. A call that completes later
//! makes at most one more change, which crash recovery also tolerates.
//!
//! Differs: Kafka does not notice a disk that hangs.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::dir_health::DirHealth;
use super::dir_health::stall::StallLevel;
use super::errors::StorageError;
use super::fs::{self, calls};

/// The duration after which a file call or latency-critical step counts as overdue.
const OVERDUE_CALL_MS: u64 = 200;
/// A directory becomes [`StallLevel::Short`] after blocking critical work for this long.
const SHORT_STALL_MS: u64 = 1000;
/// A directory becomes [`StallLevel::Long`] after blocking critical work for this long.
const LONG_STALL_MS: u64 = 3000;

/// How long one call may take before its directory fails.
#[derive(Clone, Copy, Debug)]
pub struct HangLimits {
    pub call_ms: u64,
    /// The timeout for syncs and removals.
    pub bulk_call_ms: u64,
}

/// The result of one check for hung calls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HangReport {
    /// Whether any file call is in progress.
    pub has_call: bool,
    pub has_overdue_call: bool,
    /// Whether latency-critical work is overdue as well as a file call.
    pub is_held_up: bool,
    /// The number of latency-critical steps that are currently in a sync or a removal.
    pub steps_in_bulk_calls: usize,
    /// A directory has just become [`StallLevel::Long`].
    pub has_new_stall: bool,
    /// A directory has just been taken offline.
    pub has_given_up: bool,
}

/// Monitors all threads for hung file calls in a set of directories.
pub struct HangWatchdog {
    dirs: Vec<WatchedDir>,
    threads: Vec<BusyThread>,
}

struct WatchedDir {
    path: PathBuf,
    real_path: PathBuf,
    health: Arc<DirHealth>,
}

/// A thread that was busy at the last check.
struct BusyThread {
    thread: Arc<calls::Thread>,
    call: CallAge,
    step: CallAge,
}

/// The sequence number of a call or step, and how long it has been running.
#[derive(Clone, Copy, Default)]
struct CallAge {
    number: Option<u64>,
    ms: u64,
}

impl CallAge {
    fn next(self, number: Option<u64>, passed_ms: u64) -> CallAge {
        CallAge { number, ms: if number.is_some() && number == self.number { self.ms + passed_ms } else { 0 } }
    }
}

impl HangWatchdog {
    pub fn new(dirs: Vec<(PathBuf, Arc<DirHealth>)>) -> HangWatchdog {
        let watched = |(path, health): (PathBuf, Arc<DirHealth>)| WatchedDir { real_path: fs::real_path(&path), path, health };
        HangWatchdog { dirs: dirs.into_iter().map(watched).collect(), threads: Vec::new() }
    }

    /// Checks all threads, `passed_ms` after the last check, and updates directory health.
    pub fn look(&mut self, passed_ms: u64, limits: HangLimits) -> HangReport {
        let before = std::mem::take(&mut self.threads);
        for thread in calls::threads() {
            let (call, step) = (thread.calls.current(), thread.steps.current());
            if call.is_some() || step.is_some() {
                let known = before.iter().find(|seen| Arc::ptr_eq(&seen.thread, &thread));
                let (last_call, last_step) = known.map(|seen| (seen.call, seen.step)).unwrap_or_default();
                self.threads.push(BusyThread { thread, call: last_call.next(call, passed_ms), step: last_step.next(step, passed_ms) });
            }
        }
        let mut sight = HangReport { has_call: self.threads.iter().any(|seen| seen.call.number.is_some()), ..HangReport::default() };
        sight.steps_in_bulk_calls = self.threads.iter().filter(|seen| seen.step.number.is_some() && seen.thread.is_in_bulk_call()).count();
        let mut held_up_ms = vec![0; self.dirs.len()];
        for seen in self.threads.iter().filter(|seen| seen.call.ms >= OVERDUE_CALL_MS) {
            let Some((path, is_bulk)) = seen.call.number.and_then(|call| seen.thread.target(call)) else { continue };
            let held_ms = self.held_up_ms(seen);
            sight.has_overdue_call = true;
            sight.is_held_up |= held_ms >= OVERDUE_CALL_MS;
            let Some(index) = self.index_of(&path) else { continue };
            held_up_ms[index] = held_ms.max(held_up_ms[index]);
            let dir = &self.dirs[index];
            let limit_ms = if is_bulk { limits.bulk_call_ms } else { limits.call_ms };
            if seen.call.ms >= limit_ms && !dir.health.is_offline_after_hang() {
                let reason = io::Error::new(ErrorKind::TimedOut, format!("the disk has not answered for {limit_ms} ms"));
                let error = StorageError::new(path, reason);
                dir.health.give_up(&error);
                let inner = self.dirs.iter().map(|other| other.path.clone()).filter(|it| it.starts_with(&dir.path) && *it != dir.path);
                calls::block_dir(calls::BlockedDir { dir: dir.path.clone(), except: inner.collect(), error });
                sight.has_given_up = true;
            }
        }
        for (dir, held_up_ms) in self.dirs.iter().zip(held_up_ms) {
            sight.has_new_stall |= dir.update_stall_level(held_up_ms);
        }
        sight
    }

    /// Returns how long a call may have blocked a latency-critical step, directly or through a
    /// lock. Steps that stalled long before the call began are not attributed to it.
    fn held_up_ms(&self, caller: &BusyThread) -> u64 {
        let steps = self.threads.iter().map(|seen| seen.step.ms).filter(|&step_ms| step_ms <= caller.call.ms + SHORT_STALL_MS);
        steps.fold(caller.step.ms, u64::max).min(caller.call.ms)
    }

    /// Returns the innermost directory that holds `path`.
    fn index_of(&self, path: &Path) -> Option<usize> {
        let depth =
            |dir: &WatchedDir| [&dir.path, &dir.real_path].into_iter().find(|it| path.starts_with(it)).map(|it| it.as_os_str().len());
        self.dirs.iter().enumerate().filter_map(|(index, dir)| Some((depth(dir)?, index))).max().map(|(_, index)| index)
    }
}

impl WatchedDir {
    /// Updates the stall level, and returns whether it has just become `Long`.
    fn update_stall_level(&self, held_up_ms: u64) -> bool {
        let stall = match held_up_ms {
            // Stay stalled: hung threads hold their locks, even between two calls.
            _ if self.health.is_offline_after_hang() => StallLevel::Long,
            LONG_STALL_MS.. => StallLevel::Long,
            SHORT_STALL_MS.. => StallLevel::Short,
            _ => StallLevel::None,
        };
        let (before, dir) = (self.health.set_stall(stall), self.path.display());
        match (before == StallLevel::Long, stall == StallLevel::Long) {
            (false, true) if self.health.is_online() => {
                tracing::warn!(%dir, "the disk is unresponsive: requests for its partitions are delayed or rejected")
            }
            (true, false) => tracing::info!(%dir, "the disk is responsive again"),
            _ => {}
        }
        before != StallLevel::Long && stall == StallLevel::Long
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const LIMITS: HangLimits = HangLimits { call_ms: 10_000, bulk_call_ms: 40_000 };

    /// Two watched directories, and a file in the first.
    struct Fixture {
        watch: HangWatchdog,
        health_by_dir: [Arc<DirHealth>; 2],
        file: PathBuf,
        _root: tempfile::TempDir,
    }

    fn fixture() -> Fixture {
        let root = tempfile::tempdir().expect("a directory");
        // One directory name is deliberately a prefix of the other.
        let (dirs, health_by_dir) = (["data-1", "data"].map(|name| root.path().join(name)), <[Arc<DirHealth>; 2]>::default());
        dirs.iter().for_each(|dir| fs::create_dir_all(dir).expect("created"));
        let file = dirs[0].join("file");
        fs::write(&file, b"content").expect("written");
        Fixture { watch: HangWatchdog::new(dirs.into_iter().zip(health_by_dir.clone()).collect()), health_by_dir, file, _root: root }
    }

    impl Fixture {
        /// Returns the stall and the state of the first directory after a further `ms`.
        fn check_after_ms(&mut self, ms: u64) -> (StallLevel, bool) {
            self.watch.look(ms, LIMITS);
            assert!(self.health_by_dir[1].is_online() && self.health_by_dir[1].stall() == StallLevel::None);
            (self.health_by_dir[0].stall(), self.health_by_dir[0].is_online())
        }
    }

    #[test]
    fn a_call_that_does_not_return_stalls_its_directory_and_then_fails_it() {
        let mut it = fixture();
        let file = fs::open(&it.file).expect("opened");
        calls::step(|| {
            let _call = calls::Call::begin_read(&file);
            let seen = [0, 999, 1, 2000, 6999, 1].map(|ms| it.check_after_ms(ms));
            let (none, short, long) = ((StallLevel::None, true), (StallLevel::Short, true), (StallLevel::Long, true));
            assert_eq!(seen, [none, none, short, long, long, (StallLevel::Long, false)]);
        });
        let error = fs::write(&it.file, b"late").expect_err("barred");
        assert!(error.to_string().ends_with("file: the disk has not answered for 10000 ms"), "{error}");
    }

    #[test]
    fn consecutive_slow_calls_are_not_a_hang() {
        let mut it = fixture();
        let file = fs::open(&it.file).expect("opened");
        for _ in 0..3 {
            calls::step(|| {
                let _call = calls::Call::begin_read(&file);
                assert_eq!([it.check_after_ms(9000), it.check_after_ms(9000)], [(StallLevel::None, true), (StallLevel::Long, true)]);
            });
        }
        assert_eq!(it.check_after_ms(9000), (StallLevel::None, true));
    }

    #[test]
    fn fsync_has_a_longer_hang_timeout() {
        let mut it = fixture();
        let pipe = fs::with_suffix(&it.file, ".pipe");
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().expect("it runs").success());
        let (path, (ended, end)) = (pipe.clone(), mpsc::channel());
        // Simulate a hang: opening a FIFO blocks until its other end is opened.
        std::thread::spawn(move || ended.send(fs::sync_path(&path)));
        let is_in_call =
            |thread: &Arc<calls::Thread>| thread.calls.current().and_then(|call| thread.target(call)) == Some((pipe.clone(), true));
        while !calls::threads().iter().any(is_in_call) {
            std::thread::yield_now();
        }
        assert_eq!([0, 39_999, 1].map(|ms| it.check_after_ms(ms).1), [true, true, false]);
        std::fs::write(&pipe, b"").expect("opened");
        end.recv().expect("ended").expect_err("a pipe cannot be synced");
    }
}
