//! Idle followers: their fetch sessions skip a partition until it changes. Each request of such a
//! session still counts as a fetch at the log end offset.
//!
//! Invariant: only ISR members go idle, so ISR expansion is checked on fetch and needs no wake-up.

use std::sync::Arc;

use super::{FollowerFetch, Followers};
use crate::waiters::dirty_partitions::Watch;

impl Followers {
    /// Returns whether the follower may go idle: another fetch would only update its fetch time.
    pub(crate) fn may_go_idle(
        &self,
        fetch: &FollowerFetch,
        fetch_offset: i64,
        isr: &[i32],
    ) -> bool {
        let is_unchanged = self.progress_of(fetch.replica_id).is_some_and(|known| {
            known.log_end_offset == fetch_offset
                && known.log_start_offset == fetch.log_start_offset
                && known.broker_epoch == Some(fetch.broker_epoch)
        });
        self.pending.is_none() && isr.contains(&fetch.replica_id) && is_unchanged
    }

    /// Marks a follower idle: each session fetch counts it as caught up until the watch closes.
    pub(crate) fn mark_idle(&mut self, replica_id: i32, watch: Arc<Watch>, isr: &[i32]) {
        self.record_idle_fetches(isr);
        self.idle.reserve_exact(1);
        self.idle.push((replica_id, watch));
    }

    /// Returns whether every follower's log end offset equals `offset`.
    pub(crate) fn all_end_at(&self, offset: i64) -> bool {
        self.progress
            .iter()
            .all(|follower| follower.log_end_offset == offset)
    }

    pub(crate) fn is_follower_idle(&self, replica_id: i32) -> bool {
        self.idle
            .iter()
            .any(|(idle_id, watch)| *idle_id == replica_id && watch.is_open())
    }

    /// Updates the last-caught-up times of idle followers before an ISR shrink. Skips followers
    /// outside the ISR, which would otherwise hold back the high watermark when they return.
    pub(crate) fn record_idle_fetches(&mut self, isr: &[i32]) {
        self.idle.retain(|(replica_id, watch)| {
            // Check the watch before reading its fetch time, so that the time is final if it has
            // closed.
            let is_open = watch.is_open();
            let follower = self
                .progress
                .iter_mut()
                .find(|follower| follower.replica_id == *replica_id);
            if let Some(follower) = follower
                && isr.contains(replica_id)
            {
                follower.last_caught_up_ms =
                    follower.last_caught_up_ms.max(Some(watch.last_fetch_ms()));
            }
            is_open
        });
    }
}
