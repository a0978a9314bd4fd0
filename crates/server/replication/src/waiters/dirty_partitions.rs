//! Tells a fetch session which of its partitions have changed, so that it need not read the others.
//!
//! Invariant: a [`Watch`] fires at most once, so an abandoned session costs each partition only one
//! wake-up and keeps no partition alive.
//!
//! No other lock is taken while this module's lock is held.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};

use super::Waiter;

const NOT_ENDED: u64 = u64::MAX;

/// The changed partitions of one fetch session, shared with the partitions that it watches.
#[derive(Debug, Default)]
pub struct DirtyPartitions {
    inbox: Mutex<Inbox>,
    /// When the session's last request arrived.
    last_fetch_ms: AtomicU64,
    /// Set when the follower requests an early response, until a fetch consumes the flag.
    is_hurried: AtomicBool,
}

#[derive(Debug, Default)]
struct Inbox {
    /// The session indexes of the partitions that have changed.
    indexes: Vec<usize>,
    waiter: Option<Arc<Waiter>>,
}

impl DirtyPartitions {
    /// Records a fetch request, which counts as fetching every watched partition.
    pub fn note_fetch(&self, now_ms: u64) {
        self.last_fetch_ms.store(now_ms, Ordering::Release);
    }

    /// Drains the session indexes of the changed partitions.
    pub fn take(&self) -> Vec<usize> {
        std::mem::take(&mut self.inbox().indexes)
    }

    /// Sets the waiter to wake on a change, and wakes it at once if changes are pending.
    pub fn send_to(&self, waiter: &Arc<Waiter>) {
        let mut inbox = self.inbox();
        inbox.waiter = Some(Arc::clone(waiter));
        if !inbox.indexes.is_empty() || self.is_hurried.load(Ordering::Acquire) {
            waiter.wake();
        }
    }

    /// Makes the waiting fetch, or else the next one, respond at once.
    pub fn hurry(&self) {
        self.is_hurried.store(true, Ordering::Release);
        self.inbox().waiter.iter().for_each(|waiter| waiter.wake());
    }

    /// Clears and returns the flag that requests an immediate response.
    pub fn take_respond_now_flag(&self) -> bool {
        self.is_hurried.load(Ordering::Acquire) && self.is_hurried.swap(false, Ordering::AcqRel)
    }

    /// Starts watching the partition at this session index.
    pub fn watch(self: &Arc<Self>, index: usize) -> WatchGuard {
        WatchGuard(Arc::new(Watch {
            dirty: Arc::clone(self),
            index,
            ended_ms: AtomicU64::new(NOT_ENDED),
        }))
    }

    fn inbox(&self) -> MutexGuard<'_, Inbox> {
        self.inbox.lock()
    }
}

/// A fetch session's one-shot subscription to the next change of a partition.
#[derive(Debug)]
pub struct Watch {
    dirty: Arc<DirtyPartitions>,
    index: usize,
    /// The session's last fetch time when the watch ended, or [`NOT_ENDED`].
    ended_ms: AtomicU64,
}

impl Watch {
    pub(crate) fn is_open(&self) -> bool {
        self.ended_ms.load(Ordering::Acquire) == NOT_ENDED
    }

    /// Returns the time of the session's last fetch while this watch was active.
    pub(crate) fn last_fetch_ms(&self) -> u64 {
        // Read before `ended_ms`, so that a fetch after the watch ended is never counted.
        let of_session = self.dirty.last_fetch_ms.load(Ordering::Acquire);
        of_session.min(self.ended_ms.load(Ordering::Acquire))
    }

    /// If the watch is still active, ends it and notifies the session. Returns the waiter to wake.
    #[must_use]
    pub(super) fn fire(&self) -> Option<Arc<Waiter>> {
        if !self.end() {
            return None;
        }

        let mut inbox = self.dirty.inbox();
        inbox.indexes.push(self.index);
        inbox.waiter.clone()
    }

    /// Ends the watch, and returns whether it was still active.
    fn end(&self) -> bool {
        let last_fetch_ms = self.dirty.last_fetch_ms.load(Ordering::Acquire);
        self.ended_ms
            .compare_exchange(
                NOT_ENDED,
                last_fetch_ms,
                Ordering::AcqRel,
                Ordering::Acquire,
            )
            .is_ok()
    }
}

#[derive(Debug)]
pub struct WatchGuard(Arc<Watch>);

impl WatchGuard {
    pub fn watch(&self) -> Arc<Watch> {
        Arc::clone(&self.0)
    }
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        self.0.end();
    }
}
