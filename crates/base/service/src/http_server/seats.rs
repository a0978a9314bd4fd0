//! Connection slots: the server's connection limit and its eviction policy.
//!
//! Invariant: idle connections cannot lock out new clients. A full server evicts an idle one:
//! unauthenticated first, then from the address with the most connections, then the oldest.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_wire::internal::sync::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use crate::shares::{Holder, Share};

/// How long an idle connection is safe from eviction. A kubelet's default probe timeout is 1 s.
const GRACE: Duration = Duration::from_millis(100);

struct Occupant {
    holder: Holder,
    is_admitted: bool,
    /// The requests in progress.
    requests: usize,
    idle_since: Instant,
    must_leave: watch::Sender<bool>,
}

#[derive(Default)]
struct Occupants {
    by_number: HashMap<u64, Occupant>,
    strangers: usize,
    next: u64,
}

pub(super) struct Seats {
    limit: usize,
    for_strangers: usize,
    occupants: Mutex<Occupants>,
    freed: Notify,
}

pub(super) struct Seat {
    seats: Arc<Seats>,
    number: u64,
    must_leave: watch::Receiver<bool>,
}

/// Marks a connection as busy, until the response has ended.
pub(super) struct Lease {
    seat: Arc<Seat>,
    _share: Option<Share>,
}

impl Seats {
    pub(super) fn new(limit: usize, for_strangers: usize) -> Arc<Seats> {
        Arc::new(Seats { limit, for_strangers, occupants: Mutex::default(), freed: Notify::new() })
    }

    /// Waits for a free slot, evicting an idle connection if possible.
    pub(super) async fn take(self: &Arc<Self>, address: IpAddr) -> Arc<Seat> {
        loop {
            let freed = self.freed.notified();
            {
                let mut occupants = self.occupants.lock();
                let is_full = occupants.by_number.len() >= self.limit;
                if !is_full && occupants.strangers < self.for_strangers {
                    let (number, (must_leave, told)) = (occupants.next, watch::channel(false));
                    let holder = Holder::at(address);
                    occupants
                        .by_number
                        .insert(number, Occupant { holder, is_admitted: false, requests: 0, idle_since: Instant::now(), must_leave });
                    (occupants.next, occupants.strangers) = (number + 1, occupants.strangers + 1);
                    return Arc::new(Seat { seats: Arc::clone(self), number, must_leave: told });
                }
                occupants.make_room(is_full, &Holder::at(address));
            }
            let _ = timeout(GRACE / 4, freed).await;
        }
    }
}

impl Occupants {
    fn make_room(&self, is_full: bool, newcomer: &Holder) {
        let idle = || self.by_number.values().filter(|it| it.requests == 0 && !*it.must_leave.borrow());
        // A few new unauthenticated connections are probably just about to send a request.
        let are_many = self.strangers * 8 > self.by_number.len();
        let is_silent = |it: &Occupant| !it.is_admitted && it.idle_since.elapsed() > GRACE * 10;
        let of_admitted = is_full && !are_many && !idle().any(is_silent) && idle().any(|it| it.is_admitted);
        let candidates = || idle().filter(|it| it.is_admitted == of_admitted);
        let mut counts = HashMap::<&Holder, usize>::new();
        candidates().for_each(|it| *counts.entry(&it.holder).or_default() += 1);
        let chosen = candidates().max_by_key(|it| (counts[&it.holder], std::cmp::Reverse(it.idle_since)));
        // Otherwise one address could keep all connections by using each of them often.
        let has_too_many = |it: &Occupant| it.is_admitted && counts[&it.holder] > counts.get(newcomer).map_or(1, |own| own + 1);
        if let Some(chosen) = chosen.filter(|it| it.idle_since.elapsed() >= GRACE || has_too_many(it)) {
            chosen.must_leave.send_replace(true);
        }
    }
}

impl Seat {
    /// Waits until the connection is evicted.
    pub(super) async fn must_leave(&self) {
        let _ = self.must_leave.clone().wait_for(|must| *must).await;
    }

    fn with<T: Default>(&self, work: impl FnOnce(&mut Occupant) -> T) -> T {
        self.seats.occupants.lock().by_number.get_mut(&self.number).map(work).unwrap_or_default()
    }

    pub(super) fn is_busy(&self) -> bool {
        self.with(|it| it.requests > 0)
    }

    pub(super) fn is_admitted(&self) -> bool {
        self.with(|it| it.is_admitted)
    }

    /// Begins a request. `admits` marks the connection as admitted: the request passed all checks.
    pub(super) fn lease(self: &Arc<Self>, admits: bool, share: Option<Share>) -> Lease {
        let Occupants { by_number, strangers, .. } = &mut *self.seats.occupants.lock();
        if let Some(own) = by_number.get_mut(&self.number) {
            own.requests += 1;
            if admits && !std::mem::replace(&mut own.is_admitted, true) {
                *strangers -= 1;
                self.seats.freed.notify_waiters();
            }
        }
        Lease { seat: Arc::clone(self), _share: share }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.seat.with(|own| {
            own.requests -= 1;
            // Probe requests do not reset an unauthenticated connection's idle time.
            if own.is_admitted {
                own.idle_since = Instant::now();
            }
        });
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut occupants = self.seats.occupants.lock();
        if occupants.by_number.remove(&self.number).is_some_and(|own| !own.is_admitted) {
            occupants.strangers -= 1;
        }
        self.seats.freed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_oldest_silent_connection_of_the_busiest_address_gives_way() {
        let (seats, mut held) = (Seats::new(5, 5), Vec::new());
        for address in ["10.0.0.1", "10.0.0.1", "10.0.0.2", "10.0.0.1", "10.0.0.1"] {
            held.push(seats.take(address.parse().unwrap()).await);
            tokio::time::advance(GRACE).await;
        }
        let _busy = held[0].lease(true, None);
        drop(held[1].lease(true, None));
        tokio::select! {
            _ = seats.take("10.0.0.3".parse().unwrap()) => panic!("there is no room yet"),
            () = held[3].must_leave() => {}
        }
        assert_eq!(held.iter().filter(|seat| *seat.must_leave.borrow()).count(), 1);
        held.remove(3);
        seats.take("10.0.0.3".parse().unwrap()).await;
    }
}
