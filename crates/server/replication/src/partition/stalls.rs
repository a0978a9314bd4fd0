//! Partition behaviour while its disk is stalled, and once that disk is marked failed.
//!
//! Invariant: this module never waits for a lock that may be held during disk I/O.

use std::sync::Arc;
use std::time::Duration;

use ottla_log::internal::StallLevel;
use ottla_log::metadata::image::{LeaderRecoveryState, PartitionRegistration};
use ottla_log::storage::dir_health::DirHealth;
use ottla_wire::protocol::error_code::ErrorCode;

use super::tiering::TierStatus;
use super::{Partition, State};
use crate::replica_log::ReplicaLog;

/// How often a write polls a stalled disk.
const STALL_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl<L: ReplicaLog> Partition<L> {
    /// Returns the health state of the partition's log directory.
    #[doc(hidden)]
    pub fn disk(&self) -> Option<Arc<DirHealth>> {
        self.state.disk().clone()
    }

    /// Returns whether the partition's disk is stalled, so that accessing it may block.
    #[inline]
    #[doc(hidden)]
    pub fn is_stalled(&self) -> bool {
        self.state.stall() != StallLevel::None
    }

    /// Fails while the disk is stalled, so that a request's other partitions are still served.
    #[inline]
    #[doc(hidden)]
    pub fn check_disk(&self) -> Result<(), ErrorCode> {
        if self.is_stalled() { Err(ErrorCode::KafkaStorageError) } else { Ok(()) }
    }

    /// Waits asynchronously while the disk may be merely slow, then fails. Without `can_retry` (the
    /// writer would never see the error), waits until the directory has failed.
    #[doc(hidden)]
    pub async fn await_disk(&self, can_retry: bool) -> Result<(), ErrorCode> {
        let may_answer = || self.is_stalled() && self.disk().is_some_and(|disk| disk.is_online());
        while self.state.stall() == StallLevel::Short || (!can_retry && may_answer()) {
            tokio::time::sleep(STALL_POLL_INTERVAL).await;
        }
        self.check_disk()
    }

    /// Takes the partition offline if its directory has failed, and returns whether it was online.
    /// `known` supplies the registration in case a stuck thread holds the state lock.
    pub(crate) fn leave_failed_disk(&self, known: impl FnOnce() -> Option<Arc<PartitionRegistration>>) -> bool {
        let is_failed = |disk: &Option<Arc<DirHealth>>| disk.as_ref().is_some_and(|disk| !disk.is_online());
        if !is_failed(&self.state.disk()) {
            return false;
        }
        let was_online = if let Some(mut state) = self.state.try_write() {
            // Recheck the disk, because the replica may just have moved to a healthy directory.
            if self.state.disk().take_if(|disk| !disk.is_online()).is_none() {
                return false;
            }
            state.drop_offline_log(&self.host).is_some()
        } else {
            let known = known();
            let (gone, registration) = (known.is_none(), known.unwrap_or_else(unassigned_registration));
            if !self.state.replace(State {
                log: None,
                registration,
                gone,
                leading_since: None,
                lost_leadership_ms: None,
                followers: None,
                tier_status: TierStatus::Unknown,
            }) {
                // The next call tries the lock again.
                return false;
            }
            *self.state.disk() = None;
            self.host.note_missing_log();
            true
        };
        self.wake_all();
        was_online
    }
}

/// Returns a placeholder registration for a partition that was removed from the metadata.
fn unassigned_registration() -> Arc<PartitionRegistration> {
    Arc::new(PartitionRegistration {
        replicas: Vec::new(),
        directories: Vec::new(),
        isr: Vec::new(),
        removing_replicas: Vec::new(),
        adding_replicas: Vec::new(),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        leader: -1,
        leader_recovery_state: LeaderRecoveryState::Recovered,
        leader_epoch: -1,
        partition_epoch: -1,
    })
}
