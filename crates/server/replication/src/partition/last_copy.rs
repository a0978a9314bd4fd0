//! Tracks whether a replica that is reassigned away may hold the last copy of a record.
//!
//! A follower quarantines committed records that it truncates after an unclean election. But a
//! paused, partitioned or throttled follower may be reassigned away before it reaches the new
//! leader. Differs: Kafka deletes the log even then.

use std::sync::atomic::{AtomicI32, Ordering};

use ottla_log::storage::log::Log;

pub(crate) struct LastCopyTracker {
    /// The last leader epoch in which a leader has found no divergence in this log.
    agreed_epoch: AtomicI32,
    /// The last leader epoch whose election may have lost committed records.
    maybe_unclean_epoch: AtomicI32,
}

impl LastCopyTracker {
    /// Treats all elections up to `leader_epoch` as unverified.
    pub(super) fn new(leader_epoch: i32) -> LastCopyTracker {
        LastCopyTracker {
            agreed_epoch: AtomicI32::new(-1),
            maybe_unclean_epoch: AtomicI32::new(leader_epoch),
        }
    }

    /// Records that the leader of `leader_epoch` has found no divergence in this log.
    pub(super) fn note_agreement(&self, leader_epoch: i32) {
        self.agreed_epoch.store(leader_epoch, Ordering::Relaxed);
    }

    /// Records that the election of `leader_epoch` may have lost committed records.
    pub(crate) fn note_maybe_unclean_election(&self, leader_epoch: i32) {
        self.maybe_unclean_epoch
            .fetch_max(leader_epoch, Ordering::Relaxed);
    }

    pub(crate) fn may_have_last_copy(&self, log: &Log) -> bool {
        // The log's latest epoch also counts: this replica either led or replicated records in it.
        let agreed_epoch = self
            .agreed_epoch
            .load(Ordering::Relaxed)
            .max(log.latest_epoch().unwrap_or(-1));
        let has_records = log.log_end_offset() > log.local_log_start_offset();
        has_records && agreed_epoch < self.maybe_unclean_epoch.load(Ordering::Relaxed)
    }
}
