//! Detects hung file calls, marks their log directories as stalled, and enforces an optional
//! timeout.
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
use super::errors::StorageError;
use super::fs::{self, calls};

/// The duration after which a file call or latency-critical step counts as overdue.
const OVERDUE_CALL_MS: u64 = 200;
/// A directory is stalled after blocking critical work for this long.
const STALL_MS: u64 = 1000;
/// A directory that blocks this many threads is stalled at once, so that it blocks no more.
const STALL_THREADS: usize = 8;
/// A call that takes this long is more than a saturated disk explains.
const UNRESPONSIVE_MS: u64 = 3000;
/// A sync or a removal that blocks no request may take this many times as long.
const BULK_FACTOR: u64 = 4;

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
    /// The number of overdue steps, if a directory is stalled.
    pub blocked_threads: usize,
    /// A directory has just become unresponsive.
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
    /// The time spent in the current series of very slow calls.
    slow_ms: u64,
    /// The time since the last very slow call.
    quiet_ms: u64,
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
    /// Returns the age `passed_ms` later, when the thread is in the call or step `number`.
    fn next(self, number: Option<u64>, passed_ms: u64) -> CallAge {
        let is_same = number.is_some() && number == self.number;
        let ms = if is_same { self.ms + passed_ms } else { 0 };
        CallAge { number, ms }
    }
}

impl HangWatchdog {
    pub fn new(dirs: Vec<(PathBuf, Arc<DirHealth>)>) -> HangWatchdog {
        let watched = |(path, health): (PathBuf, Arc<DirHealth>)| WatchedDir {
            real_path: fs::real_path(&path),
            path,
            health,
            slow_ms: 0,
            quiet_ms: 0,
        };
        HangWatchdog {
            dirs: dirs.into_iter().map(watched).collect(),
            threads: Vec::new(),
        }
    }

    /// Checks all threads, `passed_ms` after the last check, and updates directory health.
    pub fn look(&mut self, passed_ms: u64, limits: HangLimits) -> HangReport {
        self.update_threads(passed_ms);
        let mut report = HangReport {
            has_call: self.threads.iter().any(|busy| busy.call.number.is_some()),
            ..HangReport::default()
        };

        // Attribute each overdue call to its directory.
        let mut held_up_ms = vec![0; self.dirs.len()];
        let mut slowest_ms = vec![0; self.dirs.len()];
        for busy in &self.threads {
            if busy.call.ms < OVERDUE_CALL_MS {
                continue;
            }
            let Some((path, is_bulk)) = busy.call.number.and_then(|call| busy.thread.target(call))
            else {
                continue;
            };

            let held_ms = self.held_up_ms(busy);
            report.has_overdue_call = true;
            report.is_held_up |= held_ms >= OVERDUE_CALL_MS;
            let Some(index) = self.index_of(&path) else {
                continue;
            };

            let (weighted_ms, limit_ms) = if is_bulk {
                (busy.call.ms / BULK_FACTOR, limits.bulk_call_ms)
            } else {
                (busy.call.ms, limits.call_ms)
            };
            held_up_ms[index] = held_ms.max(held_up_ms[index]);
            slowest_ms[index] = held_ms.max(slowest_ms[index]).max(weighted_ms);

            let dir = &self.dirs[index];
            if busy.call.ms >= limit_ms && !dir.health.is_offline_after_hang() {
                self.give_up(dir, path, limit_ms);
                report.has_given_up = true;
            }
        }

        let blocked_threads = self
            .threads
            .iter()
            .filter(|busy| busy.step.ms >= OVERDUE_CALL_MS)
            .count();
        let stall_ms = if blocked_threads >= STALL_THREADS {
            OVERDUE_CALL_MS
        } else {
            STALL_MS
        };

        for (index, dir) in self.dirs.iter_mut().enumerate() {
            // A failed directory stays stalled: hung threads hold their locks between two calls
            // too.
            let is_stalled = held_up_ms[index] >= stall_ms || dir.health.is_offline_after_hang();
            let is_slow = slowest_ms[index] >= UNRESPONSIVE_MS;
            report.has_new_stall |= dir.update(is_stalled, is_slow, passed_ms);
            if is_stalled {
                report.blocked_threads = blocked_threads;
            }
        }

        report
    }

    /// Lists the threads that are in a call or step now, and how long they have been in it.
    fn update_threads(&mut self, passed_ms: u64) {
        let before = std::mem::take(&mut self.threads);
        for thread in calls::threads() {
            let call = thread.calls.current();
            let step = thread.steps.current();
            if call.is_none() && step.is_none() {
                continue;
            }

            let known = before
                .iter()
                .find(|busy| Arc::ptr_eq(&busy.thread, &thread));
            let (last_call, last_step) =
                known.map(|busy| (busy.call, busy.step)).unwrap_or_default();
            self.threads.push(BusyThread {
                thread,
                call: last_call.next(call, passed_ms),
                step: last_step.next(step, passed_ms),
            });
        }
    }

    /// Takes `dir` offline because a call on `path` has timed out, and refuses new calls in it.
    fn give_up(&self, dir: &WatchedDir, path: PathBuf, limit_ms: u64) {
        let reason = io::Error::new(
            ErrorKind::TimedOut,
            format!("the disk has not answered for {limit_ms} ms"),
        );
        let error = StorageError::new(path, reason);
        dir.health.give_up(&error);

        // A log directory inside this one may be on another disk.
        let nested_dirs = self
            .dirs
            .iter()
            .map(|other| other.path.clone())
            .filter(|other| other.starts_with(&dir.path) && *other != dir.path);
        calls::block_dir(calls::BlockedDir {
            dir: dir.path.clone(),
            except: nested_dirs.collect(),
            error,
        });
    }

    /// Returns how long a call may have blocked a latency-critical step, directly or through a
    /// lock. Steps that stalled long before the call began are not attributed to it.
    fn held_up_ms(&self, caller: &BusyThread) -> u64 {
        let steps = self
            .threads
            .iter()
            .map(|busy| busy.step.ms)
            .filter(|&step_ms| step_ms <= caller.call.ms + STALL_MS);
        steps.fold(caller.step.ms, u64::max).min(caller.call.ms)
    }

    /// Returns the innermost directory that holds `path`.
    fn index_of(&self, path: &Path) -> Option<usize> {
        let prefix_len = |dir: &WatchedDir| {
            [&dir.path, &dir.real_path]
                .into_iter()
                .find(|prefix| path.starts_with(prefix))
                .map(|prefix| prefix.as_os_str().len())
        };
        self.dirs
            .iter()
            .enumerate()
            .filter_map(|(index, dir)| Some((prefix_len(dir)?, index)))
            .max()
            .map(|(_, index)| index)
    }
}

impl WatchedDir {
    /// Updates the directory's health, and returns whether it has just become unresponsive.
    fn update(&mut self, is_stalled: bool, is_slow: bool, passed_ms: u64) -> bool {
        let became_unresponsive = is_slow && self.health.unresponsive_ms() == 0;
        let dir = self.path.display();

        if is_slow {
            self.quiet_ms = 0;
            if self.slow_ms == 0 && self.health.is_online() {
                tracing::warn!(%dir, "the disk is unresponsive: requests for its partitions wait");
            }
            self.slow_ms += if became_unresponsive {
                UNRESPONSIVE_MS
            } else {
                passed_ms
            };
        } else {
            // The series ends only when another slow call would have shown by now.
            self.quiet_ms += passed_ms;
            if self.slow_ms > 0 && self.quiet_ms > UNRESPONSIVE_MS + STALL_MS {
                self.slow_ms = 0;
                if self.health.is_online() {
                    tracing::info!(%dir, "the disk is responsive again");
                }
            }
        }

        self.health
            .set_stall(is_stalled, if is_slow { self.slow_ms } else { 0 });
        became_unresponsive
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const LIMITS: HangLimits = HangLimits {
        call_ms: 10_000,
        bulk_call_ms: 40_000,
    };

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
        let dirs = ["data-1", "data"].map(|name| root.path().join(name));
        let health_by_dir = <[Arc<DirHealth>; 2]>::default();
        dirs.iter()
            .for_each(|dir| fs::create_dir_all(dir).expect("created"));
        let file = dirs[0].join("file");
        fs::write(&file, b"content").expect("written");
        Fixture {
            watch: HangWatchdog::new(dirs.into_iter().zip(health_by_dir.clone()).collect()),
            health_by_dir,
            file,
            _root: root,
        }
    }

    impl Fixture {
        /// Returns the stall and the state of the first directory after a further `ms`.
        fn check_after_ms(&mut self, ms: u64) -> (bool, bool) {
            self.watch.look(ms, LIMITS);
            assert!(self.health_by_dir[1].is_online() && !self.health_by_dir[1].may_block());
            (
                self.health_by_dir[0].may_block(),
                self.health_by_dir[0].is_online(),
            )
        }
    }

    #[test]
    fn a_call_that_does_not_return_stalls_its_directory_and_then_fails_it() {
        let mut it = fixture();
        let file = fs::open(&it.file).expect("opened");
        calls::step(|| {
            let _call = calls::Call::begin_read(&file);
            let seen = [0, 999, 1, 2000, 6999, 1].map(|ms| it.check_after_ms(ms));
            let sound = (false, true);
            let stalled = (true, true);
            assert_eq!(
                seen,
                [sound, sound, stalled, stalled, stalled, (true, false)]
            );
        });
        let error = fs::write(&it.file, b"late").expect_err("barred");
        assert!(
            error
                .to_string()
                .ends_with("file: the disk has not answered for 10000 ms"),
            "{error}"
        );
    }

    #[test]
    fn consecutive_slow_calls_are_not_a_hang() {
        let mut it = fixture();
        let file = fs::open(&it.file).expect("opened");
        for _ in 0..3 {
            calls::step(|| {
                let _call = calls::Call::begin_read(&file);
                assert_eq!(
                    [it.check_after_ms(9000), it.check_after_ms(9000)],
                    [(false, true), (true, true)]
                );
            });
        }
        assert_eq!(it.check_after_ms(9000), (false, true));
    }

    #[test]
    fn very_slow_calls_add_up_and_those_of_a_saturated_disk_do_not() {
        let mut it = fixture();
        let file = fs::open(&it.file).expect("opened");
        let seen = [2500, 2500, 3000, 3000, 3000, 2500, 2500, 3000].map(|call_ms| {
            let _call = calls::Call::begin_read(&file);
            it.check_after_ms(0);
            it.check_after_ms(call_ms);
            it.health_by_dir[0].unresponsive_ms()
        });
        assert_eq!(seen, [0, 0, 3000, 6000, 9000, 0, 0, 3000]);
    }

    #[test]
    fn fsync_has_a_longer_hang_timeout() {
        let mut it = fixture();
        let pipe = fs::with_suffix(&it.file, ".pipe");
        assert!(
            std::process::Command::new("mkfifo")
                .arg(&pipe)
                .status()
                .expect("it runs")
                .success()
        );

        let path = pipe.clone();
        let (ended, end) = mpsc::channel();

        // Simulate a hang: opening a FIFO blocks until its other end is opened.
        std::thread::spawn(move || ended.send(fs::sync_path(&path)));
        let is_in_call = |thread: &Arc<calls::Thread>| {
            thread.calls.current().and_then(|call| thread.target(call))
                == Some((pipe.clone(), true))
        };
        while !calls::threads().iter().any(is_in_call) {
            std::thread::yield_now();
        }

        assert_eq!(
            [0, 39_999, 1].map(|ms| it.check_after_ms(ms).1),
            [true, true, false]
        );

        std::fs::write(&pipe, b"").expect("opened");
        end.recv()
            .expect("ended")
            .expect_err("a pipe cannot be synced");
    }
}
