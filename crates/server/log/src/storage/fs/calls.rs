//! Publishes each thread's current file system call, so that a watchdog can detect hangs.
//!
//! Each thread has two counters that are odd while it is busy: one for its calls, and one for its
//! steps. A step is a piece of work that others wait for, such as one poll of a task. No clock is
//! read here: `storage::hangs` samples the counters and detects any that stop advancing.

use std::ffi::OsString;
use std::fs::File;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use ottla_sys::files::OpenFileName;
use parking_lot::Mutex;

use crate::storage::errors::StorageError;

static THREADS: Mutex<Vec<Weak<Thread>>> = Mutex::new(Vec::new());
static BLOCKED_DIRS: Mutex<Vec<BlockedDir>> = Mutex::new(Vec::new());
static IS_ANY_BLOCKED: AtomicBool = AtomicBool::new(false);

thread_local! {
    static THREAD: Arc<Thread> = {
        let thread = Arc::<Thread>::default();
        let mut threads = THREADS.lock();
        threads.retain(|known| known.strong_count() > 0);
        threads.push(Arc::downgrade(&thread));
        thread
    };
}

/// A thread's current activity, written only by that thread.
#[derive(Default)]
pub(in crate::storage) struct Thread {
    pub(in crate::storage) calls: Counter,
    pub(in crate::storage) steps: Counter,
    target: Mutex<CallTarget>,
}

/// The file of a thread's last call.
#[derive(Default)]
struct CallTarget {
    path: OsString,
    /// Set if the caller does not know the path.
    open_file: Option<OpenFileName>,
    is_bulk: bool,
}

impl Thread {
    /// Returns the file of the call with this number, and whether that is a bulk call. Returns
    /// `None` if the call has ended.
    pub(in crate::storage) fn target(&self, call: u64) -> Option<(PathBuf, bool)> {
        let target = self.target.lock();
        let path = match &target.open_file {
            Some(name) => name.path(),
            None => target.path.clone().into(),
        };
        (self.calls.current() == Some(call)).then_some((path, target.is_bulk))
    }
}

#[derive(Default)]
pub(in crate::storage) struct Counter(AtomicU64);

impl Counter {
    /// Returns the sequence number of the call or step in progress.
    pub(in crate::storage) fn current(&self) -> Option<u64> {
        Some(self.0.load(Ordering::Acquire)).filter(|count| count & 1 == 1)
    }

    /// Advances to the next odd value.
    #[inline]
    fn begin(&self) {
        self.0
            .store((self.0.load(Ordering::Relaxed) + 1) | 1, Ordering::Release);
    }

    /// Advances to the next even value, unless the counter is even already.
    #[inline]
    fn end(&self) {
        self.0
            .store((self.0.load(Ordering::Relaxed) + 1) & !1, Ordering::Release);
    }
}

/// Returns the live threads that have registered a call or a step.
pub(in crate::storage) fn threads() -> Vec<Arc<Thread>> {
    THREADS.lock().iter().filter_map(Weak::upgrade).collect()
}

/// A hung directory in which new file calls fail.
pub(in crate::storage) struct BlockedDir {
    pub(in crate::storage) dir: PathBuf,
    /// Subdirectories that are exempt, because they may be on other disks.
    pub(in crate::storage) except: Vec<PathBuf>,
    pub(in crate::storage) error: StorageError,
}

impl BlockedDir {
    fn covers(&self, path: &Path) -> bool {
        path.starts_with(&self.dir) && !self.except.iter().any(|inner| path.starts_with(inner))
    }
}

/// Makes all later file calls in the directory fail until the process exits.
pub(in crate::storage) fn block_dir(blocked: BlockedDir) {
    BLOCKED_DIRS.lock().push(blocked);
    IS_ANY_BLOCKED.store(true, Ordering::Release);
}

/// A guard that marks a file system call as in progress on this thread.
#[must_use]
pub struct Call(PhantomData<*const ()>);

impl Call {
    /// Begins a call that a healthy disk completes quickly.
    pub(super) fn begin_fast(path: &Path) -> Result<Call, StorageError> {
        Call::begin(path, false)
    }

    /// Begins a call whose duration grows with the amount of data: a sync or a removal.
    pub(super) fn begin_bulk(path: &Path) -> Result<Call, StorageError> {
        Call::begin(path, true)
    }

    /// Like [`Call::begin_fast`], but for a read-only call that cannot return an error.
    pub(super) fn begin_infallible(path: &Path) -> Call {
        Call::track_path(path, false)
    }

    /// Begins a read of a file whose name the caller does not know.
    pub fn begin_read(file: &File) -> Call {
        let name = OpenFileName::of(file);
        Call::track_target(|target| {
            target.open_file = Some(name);
            target.is_bulk = false;
        })
    }

    fn begin(path: &Path, is_bulk: bool) -> Result<Call, StorageError> {
        if IS_ANY_BLOCKED.load(Ordering::Acquire)
            && let Some(blocked) = BLOCKED_DIRS
                .lock()
                .iter()
                .find(|blocked| blocked.covers(path))
        {
            return Err(blocked.error.clone());
        }
        Ok(Call::track_path(path, is_bulk))
    }

    fn track_path(path: &Path, is_bulk: bool) -> Call {
        Call::track_target(|target| {
            target.path.clear();
            target.path.push(path);
            target.open_file = None;
            target.is_bulk = is_bulk;
        })
    }

    fn track_target(set_target: impl FnOnce(&mut CallTarget)) -> Call {
        // `try_with` fails only during thread exit.
        let _ = THREAD.try_with(|thread| {
            set_target(&mut thread.target.lock());
            thread.calls.begin();
        });
        Call(PhantomData)
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let _ = THREAD.try_with(|thread| thread.calls.end());
    }
}

pub(super) fn is_in_step() -> bool {
    THREAD.try_with(|thread| thread.steps.current().is_some()) == Ok(true)
}

/// Runs latency-critical work. A disk that blocks it counts as stalled.
#[inline]
pub fn step<T>(work: impl FnOnce() -> T) -> T {
    struct StepGuard<'a>(&'a Counter);

    impl Drop for StepGuard<'_> {
        #[inline]
        fn drop(&mut self) {
            self.0.end();
        }
    }

    THREAD.with(|thread| {
        thread.steps.begin();
        let _step = StepGuard(&thread.steps);
        work()
    })
}
