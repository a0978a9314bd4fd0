//! Tracks which job each thread is running, and the page faults that it causes.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};

use crate::account::Account;

static THREADS: Mutex<Vec<Weak<Thread>>> = Mutex::new(Vec::new());
/// Counting faults costs two file reads per run, so it is on only during a memory surge.
static IS_COUNTING_FAULTS: AtomicBool = AtomicBool::new(false);

thread_local! {
    static CURRENT_THREAD: Arc<Thread> = Thread::register();
}

/// Parses the page fault count and resident pages from a `/proc` `stat` file.
pub(crate) fn faults_and_pages(stat: &[u8]) -> Option<(u64, u64)> {
    let after_name = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
    let field = |index| {
        after_name
            .split_ascii_whitespace()
            .nth(index)?
            .parse::<u64>()
            .ok()
    };
    Some((field(7)? + field(9)?, field(21)?))
}

struct Thread {
    /// The thread's directory in `/proc`.
    folder: Option<PathBuf>,
    work: Mutex<Work>,
}

#[derive(Default)]
struct Work {
    account: Option<Arc<Account>>,
    /// The thread's page fault count at the last sample in this run.
    faults: Option<u64>,
}

impl Thread {
    fn register() -> Arc<Thread> {
        let folder = std::fs::read_link("/proc/thread-self")
            .ok()
            .map(|link| Path::new("/proc").join(link));
        let thread = Arc::new(Thread {
            folder,
            work: Mutex::default(),
        });
        let mut all = THREADS.lock();
        all.retain(|known| known.strong_count() > 0);
        all.push(Arc::downgrade(&thread));
        thread
    }

    fn all() -> Vec<Arc<Thread>> {
        THREADS.lock().iter().filter_map(Weak::upgrade).collect()
    }

    fn work(&self) -> MutexGuard<'_, Work> {
        self.work.lock()
    }

    fn read(&self, file: &str) -> Option<Vec<u8>> {
        std::fs::read(self.folder.as_ref()?.join(file)).ok()
    }

    /// Charges the page faults since the last sample to the running job.
    fn count(&self, work: &mut Work) {
        let before = work.faults.take();
        if let Some(account) = work
            .account
            .as_ref()
            .filter(|_| IS_COUNTING_FAULTS.load(Ordering::Relaxed))
        {
            work.faults = self
                .read("stat")
                .and_then(|stat| faults_and_pages(&stat))
                .map(|(faults, _)| faults);
            account.faults.fetch_add(
                work.faults
                    .zip(before)
                    .map_or(0, |(now, before)| now.saturating_sub(before)),
                Ordering::Relaxed,
            );
        }
    }

    fn switch_account(&self, account: Option<Arc<Account>>) {
        let mut work = self.work();
        self.count(&mut work);
        *work = Work {
            account,
            faults: None,
        };
        self.count(&mut work);
    }
}

/// A guard that attributes this thread's work to one job.
pub(crate) struct JobScope(());

impl JobScope {
    pub(crate) fn begin(account: &Arc<Account>) -> JobScope {
        CURRENT_THREAD.with(|thread| thread.switch_account(Some(Arc::clone(account))));
        JobScope(())
    }
}

impl Drop for JobScope {
    fn drop(&mut self) {
        CURRENT_THREAD.with(|thread| thread.switch_account(None));
    }
}

pub(crate) fn set_counting(is_on: bool) {
    IS_COUNTING_FAULTS.store(is_on, Ordering::Relaxed);
    sample_running_jobs();
}

/// Samples the runs in progress, because the offending job's run may never finish.
pub(crate) fn sample_running_jobs() {
    Thread::all()
        .iter()
        .for_each(|thread| thread.count(&mut thread.work()));
}

/// Returns the account of the job running on a thread whose signal mask satisfies `test`.
pub(crate) fn find_account_by_signal_mask(test: impl Fn(u64) -> bool) -> Option<Arc<Account>> {
    Thread::all().iter().find_map(|thread| {
        let account = thread.work().account.clone()?;
        let status = String::from_utf8(thread.read("status")?).ok()?;
        let blocked = status
            .lines()
            .find_map(|line| u64::from_str_radix(line.strip_prefix("SigBlk:")?.trim(), 16).ok())?;
        test(blocked).then_some(account)
    })
}
