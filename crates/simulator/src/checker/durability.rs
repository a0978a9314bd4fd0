//! Decides whether a power cut can explain the loss of a partition's committed records.
//!
//! A leader that is the only in-sync replica must have synced all that is committed, so its power
//! cut explains nothing. One that has just lost its followers needs time to learn that and to sync.

use std::collections::BTreeSet;

use ottla_log::metadata::image::PartitionRegistration;

use super::InvariantChecker;
use crate::kernel::SECOND;

/// How long a leader may take to sync its log after the last follower has left the ISR.
pub(crate) const SYNC_TIMEOUT_NS: u64 = 5 * SECOND;

#[derive(Default)]
pub(super) struct Durability {
    /// The broker whose disk must have all committed records.
    synced_on: Option<i32>,
    /// The leader, and since when it has been the only in-sync replica.
    sole_replica: Option<(i32, u64)>,
    /// The brokers that have lost their power since the last convergence, and were allowed to have
    /// unsynced records then.
    pub(super) may_have_lost: BTreeSet<i32>,
}

impl Durability {
    pub(super) fn of_new_partition(partition: &PartitionRegistration) -> Durability {
        Durability {
            synced_on: (partition.isr == [partition.leader]).then_some(partition.leader),
            ..Default::default()
        }
    }

    pub(super) fn on_change(&mut self, leader: i32, isr: &[i32], now_ns: u64) {
        self.synced_on
            .take_if(|synced_on| isr.iter().any(|id| id != synced_on));
        self.sole_replica = (isr == [leader]).then_some((leader, now_ns));
    }

    /// Notes that a broker was able to sync during the last [`SYNC_TIMEOUT_NS`].
    fn on_time_to_sync(&mut self, broker: i32, now_ns: u64) {
        if let Some((leader, since_ns)) = self.sole_replica
            && leader == broker
            && since_ns + SYNC_TIMEOUT_NS <= now_ns
        {
            self.synced_on = Some(broker);
        }
    }

    pub(super) fn on_power_cut(&mut self, broker: i32) {
        if self.synced_on != Some(broker) {
            self.may_have_lost.insert(broker);
        }
    }
}

impl InvariantChecker {
    /// Notes that a broker had its metadata and working disks for the last [`SYNC_TIMEOUT_NS`].
    pub(crate) fn note_time_to_sync(&mut self, broker: i32) {
        for ledger in self.ledgers.values_mut() {
            ledger.durability.on_time_to_sync(broker, self.now_ns);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether broker 1 may lose records at a power cut, long after these changes.
    fn may_lose(changes: &[(i32, &[i32])]) -> bool {
        let mut durability = Durability::default();
        let mut now_ns = 0;
        for (leader, isr) in changes {
            durability.on_change(*leader, isr, now_ns);
            now_ns += SYNC_TIMEOUT_NS;
            durability.on_time_to_sync(1, now_ns);
        }

        durability.on_power_cut(1);
        durability.may_have_lost.contains(&1)
    }

    #[test]
    fn only_a_leader_with_followers_may_have_unsynced_records() {
        assert!(may_lose(&[(1, &[1, 2])]));
        assert!(may_lose(&[(1, &[1]), (1, &[1, 2])]));
        assert!(!may_lose(&[(1, &[1, 2]), (1, &[1])]));
        assert!(!may_lose(&[(1, &[1]), (-1, &[])]));
    }

    #[test]
    fn a_leader_gets_time_to_sync_after_its_last_follower_has_left() {
        let mut durability = Durability::default();
        durability.on_change(1, &[1], 0);
        durability.on_time_to_sync(1, SYNC_TIMEOUT_NS - 1);

        durability.on_power_cut(1);

        assert!(durability.may_have_lost.contains(&1));
    }
}
