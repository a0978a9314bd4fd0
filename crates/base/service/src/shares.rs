//! Fair sharing of a service's limits among its clients.
//!
//! Invariant: no client can exhaust a limit. [`FairQuota`] reserves a part for the others, and
//! [`FairSemaphore`] makes them wait only for a client's started work, not for its backlog.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A client's identity for limits: its user, or its address if it is unauthenticated.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ClientKey {
    User(Arc<str>),
    Address(IpAddr),
}

impl ClientKey {
    /// Identifies a client by address. An IPv6 network counts as one, as a host may own all of it.
    pub fn from_address(address: IpAddr) -> ClientKey {
        ClientKey::Address(match address.to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            address => address,
        })
    }
}

/// A non-blocking quota with a total limit and a per-client limit.
#[derive(Debug)]
pub struct FairQuota {
    total: usize,
    per_client_limit: usize,
    /// The total usage and the per-client usage.
    held: Mutex<(usize, HashMap<ClientKey, usize>)>,
}

/// A reserved part of a quota, released on drop.
#[derive(Debug)]
pub struct Share {
    shares: Arc<FairQuota>,
    holder: ClientKey,
    amount: usize,
}

impl FairQuota {
    /// One client may have three quarters of `total`, rounded up.
    pub fn new(total: usize) -> Arc<FairQuota> {
        Arc::new(FairQuota {
            total,
            per_client_limit: total - total / 4,
            held: Mutex::default(),
        })
    }

    pub fn per_client_limit(&self) -> usize {
        self.per_client_limit
    }

    pub fn take(self: &Arc<Self>, holder: &ClientKey, amount: usize) -> Option<Share> {
        self.add(holder, amount).then(|| Share {
            shares: Arc::clone(self),
            holder: holder.clone(),
            amount,
        })
    }

    fn add(&self, holder: &ClientKey, amount: usize) -> bool {
        let (sum, parts) = &mut *self.held.lock();
        let own = parts.get(holder).map_or(amount, |own| own + amount);
        let fits = own <= self.per_client_limit && *sum + amount <= self.total;
        if fits {
            *sum += amount;
            parts.insert(holder.clone(), own);
        }
        fits
    }
}

impl Share {
    /// Tries to reserve `amount` more. Returns whether it succeeded.
    pub fn grow(&mut self, amount: usize) -> bool {
        let fits = self.shares.add(&self.holder, amount);
        self.amount += if fits { amount } else { 0 };
        fits
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let (sum, parts) = &mut *self.shares.held.lock();
        *sum -= self.amount;
        if let Some(own) = parts
            .remove(&self.holder)
            .map(|own| own - self.amount)
            .filter(|own| *own > 0)
        {
            parts.insert(self.holder.clone(), own);
        }
    }
}

/// A semaphore with a total limit and a per-client limit.
#[derive(Debug)]
pub struct FairSemaphore<Key = ClientKey> {
    all: Arc<Semaphore>,
    per_client_limit: usize,
    /// Per-client semaphores, so that at most `per_client_limit` requests queue ahead of another
    /// client's.
    own: Mutex<HashMap<Key, Weak<Semaphore>>>,
}

/// A permit, released on drop.
#[derive(Debug)]
pub struct FairPermit {
    _permits: [Option<OwnedSemaphorePermit>; 2],
}

impl<Key: Eq + Hash> FairSemaphore<Key> {
    pub fn new(total: usize, per_client_limit: usize) -> FairSemaphore<Key> {
        FairSemaphore {
            all: Arc::new(Semaphore::new(total)),
            per_client_limit,
            own: Mutex::default(),
        }
    }

    /// Waits for a permit within the holder's own limit, and then within the overall limit.
    pub async fn take(&self, holder: Key) -> FairPermit {
        let queue = {
            let mut own = self.own.lock();
            own.get(&holder).and_then(Weak::upgrade).unwrap_or_else(|| {
                let queue = Arc::new(Semaphore::new(self.per_client_limit));
                own.retain(|_, queue| queue.strong_count() > 0);
                own.insert(holder, Arc::downgrade(&queue));
                queue
            })
        };
        // Acquiring cannot fail, because the semaphores are never closed.
        FairPermit {
            _permits: [
                queue.acquire_owned().await.ok(),
                Arc::clone(&self.all).acquire_owned().await.ok(),
            ],
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    fn user(name: &str) -> ClientKey {
        ClientKey::User(name.into())
    }

    #[test]
    fn a_client_that_takes_all_it_can_leaves_a_quarter() {
        let shares = FairQuota::new(8);
        let mut greedy = shares.take(&user("greedy"), 5).unwrap();
        assert!(greedy.grow(1) && !greedy.grow(1) && shares.take(&user("greedy"), 1).is_none());
        let other = shares.take(&user("other"), 2).unwrap();
        assert!(shares.take(&user("third"), 1).is_none());
        drop((greedy, other));
        assert!(shares.take(&user("greedy"), 6).is_some());
    }

    #[tokio::test]
    async fn backlog_of_one_client_does_not_starve_another() {
        let turns = FairSemaphore::new(1, 1);
        let context = &mut Context::from_waker(Waker::noop());
        let first = turns.take(user("greedy")).await;
        let mut second = pin!(turns.take(user("greedy")));
        let mut other = pin!(turns.take(user("other")));
        assert!(
            second.as_mut().poll(context).is_pending() && other.as_mut().poll(context).is_pending()
        );
        drop(first);
        assert!(
            second.as_mut().poll(context).is_pending() && other.as_mut().poll(context).is_ready()
        );
    }

    #[test]
    fn the_addresses_of_one_network_of_ipv6_are_one_client() {
        let at = |address: &str| ClientKey::from_address(address.parse().unwrap());
        assert_eq!(
            [at("2001:db8::1"), at("::ffff:10.0.0.1")],
            [at("2001:db8::2:3"), at("10.0.0.1")]
        );
        assert_ne!(at("2001:db8::1"), at("2001:db8:0:1::1"));
    }
}
