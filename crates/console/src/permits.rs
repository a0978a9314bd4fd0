//! Limits how much work of one kind runs at once.
//!
//! Invariant: each user can always get [`GUARANTEED_PER_USER`] permits, so nobody can starve the
//! others.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use tokio::sync::watch;

use crate::problem::{Cause, Result};

const GUARANTEED_PER_USER: usize = 2;
/// The number of users whose guaranteed permits may exceed a limit. Equals the user limit.
const MAX_GUARANTEED_USERS: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PermitOwner {
    /// A cluster and user name. A user gets at most half of the permits, across all sessions.
    User(String, String),
    /// The key of a session that uses the console's own credentials.
    Session(String),
    /// The client's IP address, used if authentication is disabled.
    Anybody(IpAddr),
}

type HeldPermits = watch::Sender<BTreeMap<PermitOwner, usize>>;

pub(crate) struct Permits {
    most: usize,
    /// The plural noun for the limited work, for error messages.
    what: &'static str,
    held: Arc<HeldPermits>,
}

/// A permit, released on drop.
pub(crate) struct Permit(Arc<HeldPermits>, PermitOwner);

impl Permits {
    pub(crate) fn new(most: usize, what: &'static str) -> Permits {
        Permits {
            most,
            what,
            held: Arc::default(),
        }
    }

    /// Takes a permit without waiting. Fails if `taker`, or all owners together, hold too many.
    pub(crate) fn take(&self, taker: &PermitOwner) -> Result<Permit> {
        let Permits { most, what, .. } = self;
        let mut refusal = None;
        self.held.send_if_modified(|held| {
            let own = held.get(taker).copied().unwrap_or(0);
            let all = held.values().sum::<usize>();
            let most_own = if matches!(taker, PermitOwner::User(..)) {
                most / 2
            } else {
                *most
            };

            // An owner below the guaranteed number may exceed the total limit.
            let reserve = if own < GUARANTEED_PER_USER {
                GUARANTEED_PER_USER * MAX_GUARANTEED_USERS
            } else {
                0
            };

            if own >= most_own || all >= most + reserve {
                refusal = Some(format!(
                    "too many {what} are running: {all} in total, and {own} of yours"
                ));
            } else {
                held.insert(taker.clone(), own + 1);
            }

            // Do not notify the channel's receivers.
            false
        });

        refusal.map_or_else(
            || Ok(Permit(Arc::clone(&self.held), taker.clone())),
            |refusal| Err(Cause::Limit.because(refusal)),
        )
    }

    pub(crate) async fn wait_for(&self, taker: &PermitOwner) -> Permit {
        let mut ended = self.held.subscribe();
        loop {
            if let Ok(permit) = self.take(taker) {
                return permit;
            }
            let _ = ended.changed().await;
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.send_modify(|held| {
            held.entry(self.1.clone()).and_modify(|own| *own -= 1);
            held.retain(|_, own| *own > 0);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_user_gets_the_guaranteed_permits() {
        let permits = Permits::new(16, "scans");
        let all_of = |name: &str| {
            std::iter::from_fn(|| {
                permits
                    .take(&PermitOwner::User("c".to_owned(), name.to_owned()))
                    .ok()
            })
            .collect::<Vec<_>>()
        };
        let held = ["ann", "bob", "cy", "dee"].map(all_of);
        assert_eq!(
            held.each_ref().map(Vec::len),
            [8, 8, GUARANTEED_PER_USER, GUARANTEED_PER_USER]
        );
        drop(held);
        assert_eq!(all_of("dee").len(), 8);
    }
}
