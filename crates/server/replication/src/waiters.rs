//! Delayed requests: long-polling fetches, and `acks=all` produces waiting for the high watermark.
//!
//! A delayed request registers one [`Waiter`] in the [`WaiterSet`] of each of its partitions.
//! Before sleeping, it rechecks its condition if [`WaiterSet::wake_ups`] changed since the first
//! check. A partition change wakes all its waiters, so wake-ups can be spurious. This corresponds
//! to Kafka's purgatory (`DelayedOperation`).
//!
//! A fetch session registers a [`Watch`] instead, which outlasts its requests.
//!
//! Invariant: a wake-up between registration and sleep is not lost ([`Notify::notify_one`] stores a
//! permit).
//! Invariant: dropping a [`Registration`] removes its waiter completely.
//!
//! Lock order: the waiters of a partition, then the dirty partitions of a fetch session.

pub mod dirty_partitions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use dirty_partitions::Watch;

/// One waiting request, shared by all partitions that it waits for.
#[derive(Debug, Default)]
pub struct Waiter {
    notify: Notify,
    wake_state: Mutex<WakeState>,
    /// Whether the request runs as soon as it is woken, and so may be the head of a chain. A
    /// pipelined produce request does not: it waits for the requests before it.
    may_be_head: bool,
}

#[derive(Debug, Default)]
enum WakeState {
    #[default]
    Awake,
    Asleep,
    /// The head of a chained wake-up: when it runs, it wakes the listed waiters.
    ChainHead(Vec<Arc<Waiter>>),
    /// Queued in a chained wake-up, to be woken by the head of the chain.
    Chained,
}

/// A guard that resets the waiter's state when its sleep ends or is cancelled.
struct SleepGuard<'a>(&'a Waiter);

impl Drop for SleepGuard<'_> {
    fn drop(&mut self) {
        let wake_state = std::mem::take(&mut *self.0.wake_state());
        if let WakeState::ChainHead(chained) = wake_state {
            chained.iter().for_each(|waiter| waiter.wake());
        }
    }
}

impl Waiter {
    pub fn new() -> Arc<Waiter> {
        Arc::default()
    }

    /// Returns a waiter for a request that is the only one of its connection.
    pub fn for_fetch() -> Arc<Waiter> {
        Arc::new(Waiter {
            may_be_head: true,
            ..Waiter::default()
        })
    }

    /// Completes the pending [`Waiter::woken`] call, or else the next one.
    pub fn wake(&self) {
        self.notify.notify_one();
    }

    /// Waits until any of the waiter's partitions has changed since the previous call returned.
    pub async fn woken(&self) {
        *self.wake_state() = WakeState::Asleep;
        let _sleep = SleepGuard(self);
        self.notify.notified().await;
    }

    fn wake_state(&self) -> MutexGuard<'_, WakeState> {
        self.wake_state.lock()
    }

    /// Adds this waiter to the wake-up chain of `head`, or wakes it as the head of a new chain.
    fn join_chain(self: &Arc<Self>, head: &mut Option<Arc<Waiter>>) {
        match &mut *self.wake_state() {
            // A wake-up is already pending.
            WakeState::ChainHead(_) | WakeState::Chained => return,
            // Only a sleeping waiter has the `SleepGuard` that passes a wake-up on.
            WakeState::Awake => return self.wake(),
            asleep if head.is_some() => *asleep = WakeState::Chained,
            _ if !self.may_be_head => return self.wake(),
            asleep => *asleep = WakeState::ChainHead(Vec::new()),
        }

        if let Some(head) = head
            && let WakeState::ChainHead(chained) = &mut *head.wake_state()
        {
            chained.push(Arc::clone(self));
            return;
        }

        // Either this waiter is the head, or the head has already run and will wake no one else.
        head.get_or_insert_with(|| Arc::clone(self));
        self.wake();
    }
}

/// The requests waiting on one partition. Adding and removing must not scan the set, because a
/// thousand consumers may each do both twice a second.
#[derive(Debug, Default)]
pub struct WaiterSet {
    waiters: Mutex<Waiters>,
    wake_ups: AtomicU64,
}

#[derive(Debug, Default)]
struct Waiters {
    registered: BTreeMap<u64, Arc<Waiter>>,
    next_id: u64,
    /// One-shot watches, which the next wake-up fires and removes. Some may be cancelled.
    watches: Vec<Arc<Watch>>,
}

impl WaiterSet {
    /// Adds `waiter` until the registration is dropped.
    pub fn register(self: &Arc<Self>, waiter: &Arc<Waiter>) -> Registration {
        let mut waiters = self.lock();
        let id = waiters.next_id;
        waiters.next_id += 1;
        waiters.registered.insert(id, Arc::clone(waiter));

        Registration {
            set: Arc::clone(self),
            id,
        }
    }

    /// Fires `watch` once [`WaiterSet::wake_ups`] differs from `seen`, possibly at once.
    pub fn watch(&self, watch: Arc<Watch>, seen: u64) {
        let mut waiters = self.lock();
        if self.wake_ups() != seen {
            watch.fire().iter().for_each(|waiter| waiter.wake());
            return;
        }

        if waiters.registered.is_empty() {
            // An emptied `BTreeMap` keeps a node allocated, so replace it.
            waiters.registered = BTreeMap::new();
        }

        let watches = &mut waiters.watches;
        if watches.len() == watches.capacity() {
            watches.retain(|watch| watch.is_open());
            // Double the capacity, so that scans for ended watches are rare.
            watches.reserve_exact(watches.len().max(1));
        }
        watches.push(watch);
    }

    /// Returns the number of wake-ups so far. If it has not changed since the caller checked its
    /// condition, no wake-up was missed.
    pub fn wake_ups(&self) -> u64 {
        self.wake_ups.load(Ordering::Acquire)
    }

    pub fn wake_all(&self) {
        self.wake_each(|waiter| waiter.wake());
    }

    /// Wakes one fetch, which wakes the remaining waiters when it runs.
    ///
    /// Tokio runs one woken task on the current thread, but a second task unparks another thread.
    /// That costs more than the fetch response, and would send the response before the whole
    /// produce request is appended.
    pub(crate) fn wake_chained(&self) {
        let mut head = None;
        self.wake_each(|waiter| waiter.join_chain(&mut head));
    }

    fn wake_each(&self, mut wake: impl FnMut(&Arc<Waiter>)) {
        self.wake_ups.fetch_add(1, Ordering::AcqRel);

        let mut waiters = self.lock();
        // Watches come first, because each belongs to a fetch, which can be the head of a chain.
        while let Some(watch) = waiters.watches.pop() {
            watch.fire().iter().for_each(&mut wake);
        }
        waiters.registered.values().for_each(&mut wake);
    }

    fn lock(&self) -> MutexGuard<'_, Waiters> {
        self.waiters.lock()
    }
}

/// Keeps a waiter in a set until it is dropped.
#[derive(Debug)]
pub struct Registration {
    set: Arc<WaiterSet>,
    id: u64,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.set.lock().registered.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::dirty_partitions::DirtyPartitions;
    use super::*;

    #[tokio::test]
    async fn a_wake_up_before_the_sleep_is_not_lost() {
        let set = Arc::new(WaiterSet::default());
        let waiter = Waiter::new();
        let _registration = set.register(&waiter);
        set.wake_all();
        waiter.woken().await;
    }

    #[test]
    fn chained_waiters_all_wake_even_if_the_first_is_cancelled() {
        for gives_up in [false, true] {
            let set = Arc::new(WaiterSet::default());
            let waiters = [(); 3].map(|()| Waiter::for_fetch());
            let _registrations = waiters.each_ref().map(|waiter| set.register(waiter));
            let context = &mut std::task::Context::from_waker(std::task::Waker::noop());
            let [mut first, mut second] = [0, 1].map(|at| Box::pin(waiters[at].woken()));
            assert!(
                first.as_mut().poll(context).is_pending()
                    && second.as_mut().poll(context).is_pending()
            );

            (0..2).for_each(|_| set.wake_chained());
            assert!(
                second.as_mut().poll(context).is_pending(),
                "it waits for its turn"
            );
            assert!(gives_up || first.as_mut().poll(context).is_ready());

            drop(first);
            assert!(second.as_mut().poll(context).is_ready());
            assert!(
                Box::pin(waiters[2].woken())
                    .as_mut()
                    .poll(context)
                    .is_ready(),
                "it did not sleep yet"
            );
        }
    }

    #[test]
    fn no_waiter_depends_on_a_produce_request_that_is_not_polled() {
        let set = Arc::new(WaiterSet::default());
        let waiters = [Waiter::new(), Waiter::for_fetch(), Waiter::new()];
        let _registrations = waiters.each_ref().map(|waiter| set.register(waiter));
        let context = &mut std::task::Context::from_waker(std::task::Waker::noop());
        let mut sleeps = waiters.each_ref().map(|waiter| Box::pin(waiter.woken()));
        let mut is_woken = |at: usize| sleeps[at].as_mut().poll(context).is_ready();
        assert_eq!([0, 1, 2].map(&mut is_woken), [false; 3]);

        set.wake_chained();
        assert_eq!([1, 2, 0].map(&mut is_woken), [true; 3]);
    }

    #[test]
    fn a_watch_fires_once_even_for_a_change_before_it_was_added() {
        let set = WaiterSet::default();
        let dirty = Arc::new(DirtyPartitions::default());
        let early = dirty.watch(1);
        let late = dirty.watch(2);
        let seen = set.wake_ups();
        set.watch(early.watch(), seen);
        assert!(dirty.take().is_empty());
        set.wake_all();
        set.watch(late.watch(), seen);
        set.wake_all();
        assert_eq!(dirty.take(), [1, 2]);
    }

    #[tokio::test]
    async fn a_partition_change_before_the_sleep_is_not_lost() {
        let set = WaiterSet::default();
        let dirty = Arc::new(DirtyPartitions::default());
        let waiter = Waiter::new();
        let guard = dirty.watch(0);
        set.watch(guard.watch(), set.wake_ups());
        set.wake_all();
        dirty.send_to(&waiter);
        waiter.woken().await;
    }

    #[test]
    fn ended_watches_do_not_pile_up_in_an_idle_partition() {
        let set = WaiterSet::default();
        let dirty = Arc::new(DirtyPartitions::default());
        (0..100).for_each(|place| set.watch(dirty.watch(place).watch(), 0));
        assert_eq!(set.lock().watches.len(), 1);
    }

    #[test]
    fn a_dropped_registration_leaves_nothing_behind() {
        let set = Arc::new(WaiterSet::default());
        let a = Waiter::new();
        let b = Waiter::new();
        let first = set.register(&a);
        let second = set.register(&b);
        drop(first);
        assert!(
            set.lock()
                .registered
                .values()
                .all(|left| Arc::ptr_eq(left, &b))
        );
        assert_eq!(set.lock().registered.len(), 1);
        drop(second);
        assert!(set.lock().registered.is_empty());
    }
}
