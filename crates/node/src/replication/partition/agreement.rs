//! Whether a replica that the cluster has taken from this broker can have a record's last copy.
//!
//! A follower saves the committed records that an unclean election has lost, when it cuts them. A
//! broker that was frozen or cut off may learn of the election and of its replacement at once, and
//! never follows the new leader. Differs: Kafka deletes that log too.

use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};

use super::Partition;
use crate::metadata::image::{LeaderRecoveryState, PartitionRegistration};

pub(super) struct Agreement {
    /// The last leader epoch in which a leader has found no divergence in this log.
    epoch: AtomicI32,
    /// The broker may have been fenced since the partition's registration.
    was_away: AtomicBool,
}

impl Agreement {
    pub(super) fn new() -> Agreement {
        Agreement { epoch: AtomicI32::new(-1), was_away: AtomicBool::new(false) }
    }

    pub(super) fn note(&self, leader_epoch: i32) {
        self.epoch.store(leader_epoch, Ordering::Relaxed);
    }
}

impl Partition {
    pub(crate) fn set_was_away(&self, was_away: bool) {
        self.agreement.was_away.store(was_away, Ordering::Relaxed);
    }

    /// `after` is the first registration without this broker.
    pub(crate) fn may_have_last_copy(&self, after: &PartitionRegistration) -> bool {
        let Some(log) = self.log().ok().filter(|log| log.log_end_offset() > log.log_start_offset()) else { return false };
        let before = self.registration();
        let was_in_sync = before.has_leader() && before.isr.contains(&self.host.broker_id);
        let has_stayed_in_sync = was_in_sync && !self.agreement.was_away.load(Ordering::Relaxed);
        let agreed_epoch = self.agreement.epoch.load(Ordering::Relaxed).max(log.latest_epoch().unwrap_or(-1));
        // The removal itself begins a leader epoch.
        let has_missed_election = after.leader_epoch > agreed_epoch.saturating_add(1);
        after.leader_recovery_state == LeaderRecoveryState::Recovering || (has_missed_election && !has_stayed_in_sync)
    }
}
