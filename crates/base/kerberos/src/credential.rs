//! A client's Kerberos credential: a ticket and its session key.

use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::crypto::Key;
use crate::messages::{RENEWABLE, TicketTimes, Timestamp};
use crate::principal::Principal;

/// A ticket with its session key.
#[derive(Clone)]
pub struct Credential {
    pub(crate) client: Principal,
    pub(crate) service: Principal,
    pub(crate) key: Key,
    pub(crate) flags: u32,
    pub(crate) times: TicketTimes,
    pub(crate) ticket: Vec<u8>,
}

impl Credential {
    pub fn client(&self) -> &Principal {
        &self.client
    }

    pub fn service(&self) -> &Principal {
        &self.service
    }

    /// Returns whether renewing the ticket would extend its lifetime.
    pub(crate) fn is_renewable(&self) -> bool {
        self.flags & RENEWABLE != 0 && self.times.renew_till > self.times.end
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ticket of {} for {}", self.client, self.service)
    }
}

/// Returns a unique authenticator timestamp, with a counter below the millisecond, because some
/// services treat equal timestamps from one client as a replay.
pub(crate) fn unique_timestamp(now_ms: i64) -> Timestamp {
    static COUNTER: AtomicU32 = AtomicU32::new(0);
    let micros =
        now_ms.rem_euclid(1000) as u32 * 1000 + COUNTER.fetch_add(1, Ordering::Relaxed) % 1000;
    Timestamp {
        secs: now_ms.div_euclid(1000),
        micros,
    }
}
