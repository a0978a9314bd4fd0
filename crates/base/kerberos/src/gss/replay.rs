//! The replay cache, which remembers accepted authenticators while their timestamps are valid.
//!
//! Invariant: an evicted authenticator is still rejected. Each eviction raises a timestamp floor,
//! at or below which nothing is accepted. A flooding client raises only its own floor.
//!
//! As in Java, the cache is in memory, so a token can be replayed to another process with the same
//! key. With mutual authentication the replay fails at the last SASL step, which needs a new
//! subkey. Without it (Kafka's Java client), only TLS protects against this.

use std::collections::{BTreeSet, HashMap};

use ring::digest::{SHA256, digest};

use crate::error::{Error, Kind};
use crate::messages::Timestamp;
use crate::principal::Principal;

/// Enough for 200 logins per second for five minutes. Beyond it, the oldest entries are evicted.
const MAX_PER_CLIENT: usize = 1 << 16;
/// The total cache limit, beyond which a login evicts that client's oldest entry. Rejecting logins
/// instead would let one Active Directory user lock out all others by varying name case.
const MAX_ENTRIES: usize = 1 << 20;
const SWEEP_INTERVAL_SECS: u64 = 10;

pub(super) struct ReplayCache {
    pub(super) max_per_client: usize,
    pub(super) max_entries: usize,
    clients: HashMap<Principal, ClientEntries>,
    len: usize,
    /// The timestamp in microseconds at or below which authenticators are rejected.
    floor: i64,
    /// The largest clock skew that any acceptor allows.
    skew_secs: i64,
    swept_at: i64,
}

#[derive(Default)]
struct ClientEntries {
    /// Each authenticator's timestamp in microseconds, and its truncated hash.
    authenticators: BTreeSet<(i64, [u8; 16])>,
    floor: i64,
}

impl Default for ReplayCache {
    fn default() -> ReplayCache {
        let max_per_client = MAX_PER_CLIENT;
        let max_entries = MAX_ENTRIES;
        ReplayCache {
            max_per_client,
            max_entries,
            clients: HashMap::new(),
            len: 0,
            floor: 0,
            skew_secs: 0,
            swept_at: 0,
        }
    }
}

impl ReplayCache {
    /// Detects replays by ciphertext, which cannot be altered without the session key.
    pub(super) fn check_and_insert(
        &mut self,
        client: &Principal,
        time: Timestamp,
        cipher: &[u8],
        now: i64,
        skew_secs: i64,
    ) -> Result<(), Error> {
        self.skew_secs = self.skew_secs.max(skew_secs);
        if now.abs_diff(self.swept_at) >= SWEEP_INTERVAL_SECS {
            self.sweep(now);
        }

        if self.clients.len() >= self.max_entries && !self.clients.contains_key(client) {
            let text = format!(
                "{client} is refused, because {} principals fill the replay cache; connect again",
                self.clients.len()
            );
            return Err(Error::with_kind(Kind::Transient, &text));
        }

        let micros = time.secs * 1_000_000 + i64::from(time.micros);
        let hash = digest(&SHA256, cipher);
        let seen = self.clients.entry(client.clone()).or_default();
        if micros <= self.floor.max(seen.floor)
            || !seen
                .authenticators
                .insert((micros, std::array::from_fn(|index| hash.as_ref()[index])))
        {
            return Err(Error::with_kind(
                Kind::Transient,
                &format!("the request of {client} is a replay, or too old to tell; connect again"),
            ));
        }

        // Once the cache is full, a client can only replace its own oldest entry, or add its first.
        let client_limit = if self.len < self.max_entries {
            self.max_per_client
        } else {
            1
        };

        if seen.authenticators.len() <= client_limit {
            self.len += 1;
        } else if let Some((oldest, _)) = seen.authenticators.pop_first() {
            seen.floor = oldest;
        }

        Ok(())
    }

    /// Evicts the authenticators that are older than the allowed clock skew. `now` is in seconds.
    fn sweep(&mut self, now: i64) {
        let cutoff_micros = (now - self.skew_secs) * 1_000_000;
        self.swept_at = now;
        self.clients.retain(|_, seen| {
            while let Some(&(oldest, _)) = seen
                .authenticators
                .first()
                .filter(|(micros, _)| *micros < cutoff_micros)
            {
                seen.authenticators.pop_first();
                self.floor = self.floor.max(oldest);
                self.len -= 1;
            }
            !seen.authenticators.is_empty()
        });
    }
}
