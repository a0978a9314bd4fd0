//! Read-your-writes consistency for stores that serve reads from a lagging replica. Callers read
//! each object back, and would otherwise treat every write as lost.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::store::{MAX_LAG, Version};

/// The time and the key of each write, with the unquoted version that it replaced, if known.
#[derive(Default)]
pub(super) struct RecentWrites(Mutex<VecDeque<(Instant, String, Option<Version>)>>);

impl RecentWrites {
    pub(super) fn record(&self, key: &str, replaced: Option<Version>) {
        let mut writes = self.0.lock();
        let expired = writes.partition_point(|(at, ..)| at.elapsed() >= MAX_LAG);
        writes.drain(..expired);
        writes.push_back((Instant::now(), key.to_owned(), replaced));
    }

    pub(super) fn forget(&self, key: &str) {
        self.0.lock().retain(|(_, written, _)| written != key);
    }

    /// Returns the backoff for a stale read. `found` is `None` if the read found no object.
    pub(super) fn retry_after(&self, key: &str, found: Option<&Version>) -> Option<Duration> {
        let writes = self.0.lock();
        let (at, _, replaced) = writes.iter().rfind(|(_, written, _)| written == key)?;
        let is_stale = at.elapsed() < MAX_LAG && (found.is_none() || found == replaced.as_ref());
        is_stale.then(|| {
            at.elapsed()
                .clamp(Duration::from_millis(50), Duration::from_secs(1))
        })
    }
}
