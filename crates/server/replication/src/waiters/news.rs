//! Tells a fetch session which of its partitions have changed, so that it need not read the others.
//!
//! Invariant: a [`Watch`] fires at most once. So a session that its client has abandoned costs each
//! partition one wake-up, and holds on to no partition.
//!
//! The lock is a leaf.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};

use ottla_wire::internal::sync::Mutex;

use super::Waiter;

/// The end of a watch that has not ended.
const OPEN: u64 = u64::MAX;

/// What one session shares with the partitions that it watches.
#[derive(Debug, Default)]
pub struct News {
    inbox: Mutex<Inbox>,
    /// When the session's last request arrived.
    last_fetch_ms: AtomicU64,
    /// The follower wants its response now, and no request has taken that wish yet.
    is_hurried: AtomicBool,
}

#[derive(Debug, Default)]
struct Inbox {
    /// The places in the session of the partitions that have changed.
    places: Vec<usize>,
    waiter: Option<Arc<Waiter>>,
}

impl News {
    /// Notes a request, which counts as a fetch of every partition that is watched now.
    pub fn note_fetch(&self, now_ms: u64) {
        self.last_fetch_ms.store(now_ms, Ordering::Release);
    }

    /// Returns the places of the partitions that have changed since the last call.
    pub fn take(&self) -> Vec<usize> {
        std::mem::take(&mut self.inbox().places)
    }

    /// Has news wake `waiter` instead of an earlier one, and at once if some is not taken yet.
    pub fn send_to(&self, waiter: &Arc<Waiter>) {
        let mut inbox = self.inbox();
        inbox.waiter = Some(Arc::clone(waiter));
        if !inbox.places.is_empty() || self.is_hurried.load(Ordering::Acquire) {
            waiter.wake();
        }
    }

    /// Ends the wait of the request that waits, or else that of the next one.
    pub fn hurry(&self) {
        self.is_hurried.store(true, Ordering::Release);
        self.inbox().waiter.iter().for_each(|waiter| waiter.wake());
    }

    /// Returns whether [`News::hurry`] was called since the last call.
    pub fn take_hurry(&self) -> bool {
        self.is_hurried.load(Ordering::Acquire) && self.is_hurried.swap(false, Ordering::AcqRel)
    }

    /// Begins a watch for the partition at this place in the session.
    pub fn watch(self: &Arc<Self>, place: usize) -> WatchGuard {
        WatchGuard(Arc::new(Watch { news: Arc::clone(self), place, ended_ms: AtomicU64::new(OPEN) }))
    }

    fn inbox(&self) -> MutexGuard<'_, Inbox> {
        self.inbox.lock()
    }
}

/// A session's wish to hear of the next change of one partition.
#[derive(Debug)]
pub struct Watch {
    news: Arc<News>,
    place: usize,
    /// The time of the session's last request before the end of the watch, or [`OPEN`].
    ended_ms: AtomicU64,
}

impl Watch {
    pub(crate) fn is_open(&self) -> bool {
        self.ended_ms.load(Ordering::Acquire) == OPEN
    }

    /// Returns the time of the last request that wanted the partition and found it unchanged.
    pub(crate) fn last_fetch_ms(&self) -> u64 {
        // Read first, because a request after the end must not count.
        let of_session = self.news.last_fetch_ms.load(Ordering::Acquire);
        of_session.min(self.ended_ms.load(Ordering::Acquire))
    }

    /// Ends the watch and tells the session, unless it has ended before. Returns the waiter to wake.
    #[must_use]
    pub(super) fn fire(&self) -> Option<Arc<Waiter>> {
        let mut inbox = self.end().then(|| self.news.inbox())?;
        inbox.places.push(self.place);
        inbox.waiter.clone()
    }

    /// Returns whether the watch was open.
    fn end(&self) -> bool {
        let last_fetch_ms = self.news.last_fetch_ms.load(Ordering::Acquire);
        self.ended_ms.compare_exchange(OPEN, last_fetch_ms, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }
}

/// The session's end of a watch. Dropping it ends the watch.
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
