//! Remembers the authenticators that were accepted, for as long as their time would let them in.
//!
//! Invariant: what is forgotten is refused. Each removal raises a floor, and no authenticator at or
//! below a floor is taken. A client that floods the cache raises only its own floor.
//!
//! The cache is in memory, as Java's is, so another process with the same key takes a token again.
//! With mutual authentication a recording then fails at SASL's last step, which needs a new subkey.
//! Without it, as Kafka's Java client logs in, nothing of the acceptor's is new: only TLS helps.

use std::collections::{BTreeSet, HashMap};

use ring::digest::{SHA256, digest};

use crate::error::{Error, Kind};
use crate::messages::Moment;
use crate::principal::Principal;

/// More than 200 logins a second for the usual five minutes. Beyond it the oldest are forgotten.
const MAX_OF_A_CLIENT: usize = 1 << 16;
/// Beyond it each login takes the place of its client's oldest. Refusing it would let one user lock
/// out all, since Active Directory gives tickets for a name in any mix of upper and lower case.
const MAX_OF_ALL: usize = 1 << 20;
const SWEEP_SECS: u64 = 10;

pub(super) struct ReplayCache {
    pub(super) max_of_a_client: usize,
    pub(super) max_of_all: usize,
    clients: HashMap<Principal, Seen>,
    len: usize,
    /// In microseconds, like all floors.
    floor: i64,
    /// The most that any acceptor allows.
    skew_secs: i64,
    swept_at: i64,
}

#[derive(Default)]
struct Seen {
    /// The time of each in microseconds, and the beginning of its hash.
    authenticators: BTreeSet<(i64, [u8; 16])>,
    floor: i64,
}

impl Default for ReplayCache {
    fn default() -> ReplayCache {
        let (max_of_a_client, max_of_all) = (MAX_OF_A_CLIENT, MAX_OF_ALL);
        ReplayCache { max_of_a_client, max_of_all, clients: HashMap::new(), len: 0, floor: 0, skew_secs: 0, swept_at: 0 }
    }
}

impl ReplayCache {
    /// Notes an authenticator by its cipher text, which nobody can vary without the session key.
    pub(super) fn admit(&mut self, client: &Principal, time: Moment, cipher: &[u8], now: i64, skew_secs: i64) -> Result<(), Error> {
        self.skew_secs = self.skew_secs.max(skew_secs);
        if now.abs_diff(self.swept_at) >= SWEEP_SECS {
            self.sweep(now);
        }
        if self.clients.len() >= self.max_of_all && !self.clients.contains_key(client) {
            let text = format!("{client} is refused, because {} principals fill the replay cache; connect again", self.clients.len());
            return Err(Error::of(Kind::Passing, &text));
        }
        let (micros, hash) = (time.secs * 1_000_000 + i64::from(time.micros), digest(&SHA256, cipher));
        let seen = self.clients.entry(client.clone()).or_default();
        if micros <= self.floor.max(seen.floor) || !seen.authenticators.insert((micros, std::array::from_fn(|index| hash.as_ref()[index])))
        {
            return Err(Error::of(Kind::Passing, &format!("the request of {client} is a replay, or too old to tell; connect again")));
        }
        let share = if self.len < self.max_of_all { self.max_of_a_client } else { 1 };
        if seen.authenticators.len() <= share {
            self.len += 1;
        } else if let Some((oldest, _)) = seen.authenticators.pop_first() {
            seen.floor = oldest;
        }
        Ok(())
    }

    fn sweep(&mut self, now: i64) {
        let limit = (now - self.skew_secs) * 1_000_000;
        self.swept_at = now;
        self.clients.retain(|_, seen| {
            while let Some(&(oldest, _)) = seen.authenticators.first().filter(|(micros, _)| *micros < limit) {
                seen.authenticators.pop_first();
                (self.floor, self.len) = (self.floor.max(oldest), self.len - 1);
            }
            !seen.authenticators.is_empty()
        });
    }
}
