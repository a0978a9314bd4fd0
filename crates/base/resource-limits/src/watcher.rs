//! The watchdog thread, which keeps a crash marker for any job likely to crash the process.

use std::fs::File;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use ottla_sys::files::PositionalIo;
use ottla_sys::{aborts, limits};

use crate::account::Account;
use crate::growth::{MemorySurge, Sample};
use crate::limits::memory_limit;
use crate::threads;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
const SURGE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long an abort waits for the watcher, which may need memory or a lock that it cannot get.
const ABORT_WAIT: Duration = Duration::from_secs(2);
/// The bounds on the blame threshold, a third of the memory limit. Ordinary jobs stay below both.
const MIN_BLAME_BYTES: usize = 128 << 20;
const MAX_BLAME_BYTES: usize = 512 << 20;

static IS_ABORTING: AtomicBool = AtomicBool::new(false);

/// Starts the watcher thread, at most once.
pub(crate) fn start() {
    static STARTED: Once = Once::new();

    STARTED.call_once(|| {
        let Ok(stat) = File::open("/proc/self/stat") else {
            return;
        };
        let Ok(watcher) = thread::Builder::new()
            .name("watcher".to_owned())
            .spawn(move || watch(&stat))
        else {
            return;
        };

        // Delay an abort until the watcher has handled it, for at most `ABORT_WAIT`.
        let _ = aborts::install_abort_hook(move || {
            let began = Instant::now();
            IS_ABORTING.store(true, Ordering::SeqCst);
            watcher.thread().unpark();
            while IS_ABORTING.load(Ordering::SeqCst) && began.elapsed() < ABORT_WAIT {
                thread::sleep(Duration::from_millis(1));
            }
        });
    });
}

fn sample(stat: &File) -> Option<Sample> {
    let mut bytes = [0; 1024];
    let length = stat.read_at(&mut bytes, 0).ok()?;
    threads::faults_and_pages(&bytes[..length]).map(|(faults, pages)| Sample {
        at: Instant::now(),
        faults,
        pages,
    })
}

/// Polls the memory use of the process, and blames the jobs that cause a surge or an abort.
fn watch(stat: &File) {
    let blame_bytes = (memory_limit() / 3).clamp(MIN_BLAME_BYTES, MAX_BLAME_BYTES);
    let blame_pages = (blame_bytes / limits::page_size()) as u64;
    let reason = format!(
        "its memory had just grown by over {} MiB",
        blame_bytes >> 20
    );
    let Some(mut growth) = sample(stat).map(|now| MemorySurge::new(blame_pages / 8, now)) else {
        return;
    };

    loop {
        thread::park_timeout(if growth.is_in_progress() {
            SURGE_POLL_INTERVAL
        } else {
            POLL_INTERVAL
        });

        let was_growing = growth.is_in_progress();
        let is_aborting = IS_ABORTING.load(Ordering::SeqCst);
        if was_growing {
            threads::sample_running_jobs();
        }

        let Some(now) = sample(stat) else { continue };
        growth.note(now);

        if was_growing != growth.is_in_progress() {
            threads::set_counting(growth.is_in_progress());
            Account::all()
                .iter()
                .for_each(|account| account.faults.store(0, Ordering::Relaxed));
        }

        let pages_attributed_to_job = |account: &Account| {
            growth.pages_attributed_to_job(account.faults.load(Ordering::Relaxed), now)
        };
        if was_growing {
            for account in Account::all() {
                if pages_attributed_to_job(&account) >= blame_pages {
                    account.blame(&reason)
                } else {
                    account.clear_blame()
                }
            }
        }

        if is_aborting {
            // When memory runs out, the job whose allocation fails may not be the cause.
            let may_lack_memory = limits::allocation().is_some()
                || Account::all().iter().any(|account| account.is_blamed());
            let at_fault = threads::find_account_by_signal_mask(aborts::is_aborting);
            let at_fault = at_fault.filter(|account| {
                !may_lack_memory || 2 * pages_attributed_to_job(account) >= growth.pages(now)
            });
            at_fault.iter().for_each(|account| {
                account.blame("it aborted, as after a stack overflow or a failed allocation")
            });
            IS_ABORTING.store(false, Ordering::SeqCst);
            return;
        }
    }
}
