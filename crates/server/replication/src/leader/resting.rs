//! Followers whose fetch sessions do not read a partition while it has no news. Each request of such
//! a session still counts as a fetch at the log's end.
//!
//! Invariant: only a follower in the ISR rests. All that lets another one join is checked at its
//! next fetch, and needs no wake-up.

use std::sync::Arc;

use super::{FollowerFetch, Followers};
use crate::waiters::news::Watch;

impl Followers {
    /// Returns whether another fetch like this one would tell the leader nothing but its time.
    pub(crate) fn may_rest(&self, fetch: &FollowerFetch, fetch_offset: i64, isr: &[i32]) -> bool {
        let known = self.of(fetch.replica_id).map(|known| (known.log_end_offset, known.log_start_offset, known.broker_epoch));
        self.pending.is_none()
            && isr.contains(&fetch.replica_id)
            && known == Some((fetch_offset, fetch.log_start_offset, Some(fetch.broker_epoch)))
    }

    /// Counts a follower that has all records as caught up at each request, until the watch ends.
    pub(crate) fn rest(&mut self, replica_id: i32, watch: Arc<Watch>, isr: &[i32]) {
        self.note_resting_fetches(isr);
        self.resting.reserve_exact(1);
        self.resting.push((replica_id, watch));
    }

    /// Returns whether the log of every follower is known to end at this offset.
    pub(crate) fn all_end_at(&self, offset: i64) -> bool {
        self.progress.iter().all(|follower| follower.log_end_offset == offset)
    }

    pub(crate) fn is_resting(&self, replica_id: i32) -> bool {
        self.resting.iter().any(|(resting, watch)| *resting == replica_id && watch.is_open())
    }

    /// Brings the times up to date at which followers were caught up. Called before the ISR may
    /// shrink. A follower that has left the ISR gains nothing, or it would hold the high watermark
    /// back when it returns.
    pub(crate) fn note_resting_fetches(&mut self, isr: &[i32]) {
        self.resting.retain(|(replica_id, watch)| {
            // Asked first, so that the time of a watch that is dropped here is final.
            let is_open = watch.is_open();
            let follower = self.progress.iter_mut().find(|follower| follower.replica_id == *replica_id);
            if let Some(follower) = follower.filter(|_| isr.contains(replica_id)) {
                follower.last_caught_up_ms = follower.last_caught_up_ms.max(Some(watch.last_fetch_ms()));
            }
            is_open
        });
    }
}
