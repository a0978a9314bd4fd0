//! The lock on a partition's state. Appends hold it during disk I/O, which may hang for ever.
//!
//! Threads poll the lock instead of blocking, and check the disk's health between attempts. Once
//! the disk has failed, a new state replaces the locked one.
//!
//! Invariant: a waiting writer blocks new readers unless the disk is stalled, so it cannot starve.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_log::storage::dir_health::DirHealth;
use ottla_log::storage::is_any_stalled;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

pub(super) struct StateLock<T> {
    first: RwLock<T>,
    replacement: OnceLock<Box<RwLock<T>>>,
    waiting_writers: AtomicU32,
    /// The health state of the partition's log directory.
    disk: Mutex<Option<Arc<DirHealth>>>,
}

impl<T> StateLock<T> {
    pub(super) fn new(state: T, disk: Option<Arc<DirHealth>>) -> StateLock<T> {
        StateLock {
            first: RwLock::new(state),
            replacement: OnceLock::new(),
            waiting_writers: AtomicU32::new(0),
            disk: Mutex::new(disk),
        }
    }

    pub(super) fn disk(&self) -> MutexGuard<'_, Option<Arc<DirHealth>>> {
        self.disk.lock()
    }

    #[inline]
    pub(super) fn is_stalled(&self) -> bool {
        is_any_stalled() && self.disk().as_ref().is_some_and(|disk| disk.may_block())
    }

    #[inline]
    fn current(&self) -> &RwLock<T> {
        match self.replacement.get() {
            Some(replacement) => replacement,
            None => &self.first,
        }
    }

    #[inline]
    pub(super) fn read(&self) -> RwLockReadGuard<'_, T> {
        if self.waiting_writers.load(Ordering::Relaxed) == 0
            && let Some(guard) = self.current().try_read()
        {
            return guard;
        }
        self.read_contended()
    }

    #[cold]
    fn read_contended(&self) -> RwLockReadGuard<'_, T> {
        let may_try = || self.waiting_writers.load(Ordering::Relaxed) == 0 || self.is_stalled();
        retry(|| {
            if may_try() {
                self.current().try_read()
            } else {
                None
            }
        })
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, T> {
        self.waiting_writers.fetch_add(1, Ordering::Relaxed);
        let guard = retry(|| self.try_write());
        self.waiting_writers.fetch_sub(1, Ordering::Relaxed);
        guard
    }

    pub(super) fn try_read(&self) -> Option<RwLockReadGuard<'_, T>> {
        self.current().try_read()
    }

    pub(super) fn try_write(&self) -> Option<RwLockWriteGuard<'_, T>> {
        self.current().try_write()
    }

    /// Replaces the state; lock holders keep the old one. Returns false if already replaced.
    pub(super) fn replace(&self, state: T) -> bool {
        self.replacement.set(Box::new(RwLock::new(state))).is_ok()
    }
}

/// Polls `attempt` with a backoff of an eighth of the time waited so far.
fn retry<G>(mut attempt: impl FnMut() -> Option<G>) -> G {
    const MIN_BACKOFF: Duration = Duration::from_micros(10);
    const MAX_BACKOFF: Duration = Duration::from_millis(50);

    let mut waited = Duration::ZERO;
    loop {
        if let Some(guard) = attempt() {
            return guard;
        }
        let pause = (waited / 8).clamp(MIN_BACKOFF, MAX_BACKOFF);
        std::thread::sleep(pause);
        waited += pause;
    }
}
