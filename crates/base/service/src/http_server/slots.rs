//! Connection slots: the server's connection limit and its eviction policy.
//!
//! Invariant: idle connections cannot lock out new clients. A full server evicts an idle one:
//! unauthenticated first, then from the address with the most connections, then the oldest.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use crate::shares::{ClientKey, Share};

/// How long an idle connection is safe from eviction. A kubelet's default probe timeout is 1 s.
const EVICTION_GRACE_PERIOD: Duration = Duration::from_millis(100);

struct SlotState {
    holder: ClientKey,
    is_admitted: bool,
    /// The requests in progress.
    requests: usize,
    idle_since: Instant,
    wait_for_eviction: watch::Sender<bool>,
}

#[derive(Default)]
struct SlotTable {
    by_number: HashMap<u64, SlotState>,
    unauthenticated: usize,
    next: u64,
}

pub(super) struct ConnectionSlots {
    limit: usize,
    max_unauthenticated: usize,
    occupants: Mutex<SlotTable>,
    freed: Notify,
}

pub(super) struct Slot {
    pool: Arc<ConnectionSlots>,
    number: u64,
    wait_for_eviction: watch::Receiver<bool>,
}

/// Marks a connection as busy, until the response has ended.
pub(super) struct Lease {
    slot: Arc<Slot>,
    _share: Option<Share>,
}

impl ConnectionSlots {
    pub(super) fn new(limit: usize, max_unauthenticated: usize) -> Arc<ConnectionSlots> {
        Arc::new(ConnectionSlots {
            limit,
            max_unauthenticated,
            occupants: Mutex::default(),
            freed: Notify::new(),
        })
    }

    /// Waits for a free slot, evicting an idle connection if possible.
    pub(super) async fn take(self: &Arc<Self>, address: IpAddr) -> Arc<Slot> {
        loop {
            let freed = self.freed.notified();
            {
                let mut occupants = self.occupants.lock();
                let is_full = occupants.by_number.len() >= self.limit;
                if !is_full && occupants.unauthenticated < self.max_unauthenticated {
                    let number = occupants.next;
                    let (wait_for_eviction, told) = watch::channel(false);
                    let holder = ClientKey::from_address(address);
                    occupants.by_number.insert(
                        number,
                        SlotState {
                            holder,
                            is_admitted: false,
                            requests: 0,
                            idle_since: Instant::now(),
                            wait_for_eviction,
                        },
                    );

                    occupants.next = number + 1;
                    occupants.unauthenticated += 1;
                    return Arc::new(Slot {
                        pool: Arc::clone(self),
                        number,
                        wait_for_eviction: told,
                    });
                }

                occupants.evict_idle(is_full, &ClientKey::from_address(address));
            }

            let _ = timeout(EVICTION_GRACE_PERIOD / 4, freed).await;
        }
    }
}

impl SlotTable {
    /// Tells at most one idle connection to close: the longest idle one of the client that has the
    /// most candidates. `is_full` is false if only the limit on unauthenticated connections is
    /// reached.
    fn evict_idle(&self, is_full: bool, newcomer: &ClientKey) {
        let idle = || {
            self.by_number
                .values()
                .filter(|slot| slot.requests == 0 && !*slot.wait_for_eviction.borrow())
        };

        // A few new unauthenticated connections are probably just about to send a request.
        let has_many_unauthenticated = self.unauthenticated * 8 > self.by_number.len();
        let is_silent = |slot: &SlotState| {
            !slot.is_admitted && slot.idle_since.elapsed() > EVICTION_GRACE_PERIOD * 10
        };
        let evicts_admitted = is_full
            && !has_many_unauthenticated
            && !idle().any(is_silent)
            && idle().any(|slot| slot.is_admitted);
        let candidates = || idle().filter(|slot| slot.is_admitted == evicts_admitted);
        let mut counts = HashMap::<&ClientKey, usize>::new();
        candidates().for_each(|slot| *counts.entry(&slot.holder).or_default() += 1);

        let chosen = candidates()
            .max_by_key(|slot| (counts[&slot.holder], std::cmp::Reverse(slot.idle_since)));

        // Also evict from addresses with too many connections, so none can hold them all.
        let has_too_many = |slot: &SlotState| {
            slot.is_admitted && counts[&slot.holder] > counts.get(newcomer).map_or(1, |own| own + 1)
        };
        if let Some(chosen) = chosen
            .filter(|slot| slot.idle_since.elapsed() >= EVICTION_GRACE_PERIOD || has_too_many(slot))
        {
            chosen.wait_for_eviction.send_replace(true);
        }
    }
}

impl Slot {
    pub(super) async fn wait_for_eviction(&self) {
        let _ = self.wait_for_eviction.clone().wait_for(|must| *must).await;
    }

    fn with<T: Default>(&self, work: impl FnOnce(&mut SlotState) -> T) -> T {
        self.pool
            .occupants
            .lock()
            .by_number
            .get_mut(&self.number)
            .map(work)
            .unwrap_or_default()
    }

    pub(super) fn is_busy(&self) -> bool {
        self.with(|slot| slot.requests > 0)
    }

    pub(super) fn is_admitted(&self) -> bool {
        self.with(|slot| slot.is_admitted)
    }

    /// Begins a request. `admits` marks the connection as admitted: the request passed all checks.
    pub(super) fn lease(self: &Arc<Self>, admits: bool, share: Option<Share>) -> Lease {
        let SlotTable {
            by_number,
            unauthenticated,
            ..
        } = &mut *self.pool.occupants.lock();
        if let Some(own) = by_number.get_mut(&self.number) {
            own.requests += 1;
            if admits && !std::mem::replace(&mut own.is_admitted, true) {
                *unauthenticated -= 1;
                self.pool.freed.notify_waiters();
            }
        }
        Lease {
            slot: Arc::clone(self),
            _share: share,
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.slot.with(|own| {
            own.requests -= 1;
            // Probe requests do not reset an unauthenticated connection's idle time.
            if own.is_admitted {
                own.idle_since = Instant::now();
            }
        });
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut occupants = self.pool.occupants.lock();
        if occupants
            .by_number
            .remove(&self.number)
            .is_some_and(|own| !own.is_admitted)
        {
            occupants.unauthenticated -= 1;
        }
        self.pool.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn evicts_oldest_idle_connection_of_busiest_address() {
        let pool = ConnectionSlots::new(5, 5);
        let mut held = Vec::new();
        for address in ["10.0.0.1", "10.0.0.1", "10.0.0.2", "10.0.0.1", "10.0.0.1"] {
            held.push(pool.take(address.parse().unwrap()).await);
            tokio::time::advance(EVICTION_GRACE_PERIOD).await;
        }

        let _busy = held[0].lease(true, None);
        drop(held[1].lease(true, None));
        tokio::select! {
            _ = pool.take("10.0.0.3".parse().unwrap()) => panic!("there is no room yet"),
            () = held[3].wait_for_eviction() => {}
        }
        assert_eq!(
            held.iter()
                .filter(|slot| *slot.wait_for_eviction.borrow())
                .count(),
            1
        );

        held.remove(3);
        pool.take("10.0.0.3".parse().unwrap()).await;
    }
}
