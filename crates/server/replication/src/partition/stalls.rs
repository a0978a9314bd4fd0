//! Partition behaviour while its disk is stalled, and once that disk is marked failed.
//!
//! Invariant: this module never waits for a lock that may be held during disk I/O.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_log::metadata::image::{LeaderRecoveryState, PartitionRegistration};
use ottla_log::storage::dir_health::DirHealth;
use ottla_log::storage::log::ReadInfo;
use ottla_log::storage::stall_ended;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::records::Records;
use tokio::time::timeout;

use super::tiering::TierStatus;
use super::{FetchOutcome, Partition, State};
use crate::replica_log::ReplicaLog;

/// How often a request that waits for a disk checks for another leader.
const STALL_POLL_INTERVAL: Duration = Duration::from_millis(250);

impl<L: ReplicaLog> Partition<L> {
    /// Returns the health state of the partition's log directory.
    pub fn disk(&self) -> Option<Arc<DirHealth>> {
        self.state.disk().clone()
    }

    /// Returns whether the partition's disk is stalled, so that accessing it may block.
    #[inline]
    pub fn is_stalled(&self) -> bool {
        self.state.is_stalled()
    }

    /// Fails while the disk is stalled, so that a request's other partitions are still served.
    #[inline]
    pub fn check_disk(&self) -> Result<(), ErrorCode> {
        if self.is_stalled() {
            self.check_not_deposed()?;
            Err(ErrorCode::KafkaStorageError)
        } else {
            Ok(())
        }
    }

    /// Waits without a thread while the disk is stalled. Fails once waiting has become pointless.
    pub async fn await_disk(&self) -> Result<(), ErrorCode> {
        while self.is_stalled() {
            self.check_worth_waiting()?;
            let _ = Box::pin(timeout(STALL_POLL_INTERVAL, stall_ended())).await;
        }
        Ok(())
    }

    /// Waits until the disk responds or has failed, whichever broker leads.
    pub(crate) async fn await_end_of_stall(&self) {
        while self.disk().is_some_and(|disk| disk.is_stalled()) {
            let _ = timeout(STALL_POLL_INTERVAL, stall_ended()).await;
        }
    }

    /// Serves a consumer during a stall. It gets no records, so it waits as at the end of the log.
    pub fn fetch_while_stalled(&self) -> Result<FetchOutcome, ErrorCode> {
        self.check_worth_waiting()?;
        let log = self
            .state
            .try_read()
            .and_then(|state| state.log.clone())
            .ok_or(ErrorCode::KafkaStorageError)?;
        Ok(FetchOutcome::Data(ReadInfo {
            records: Records::default(),
            first_entry_incomplete: false,
            log_start_offset: log.log_start_offset(),
            last_stable_offset: log.last_stable_offset(),
            high_watermark: log.high_watermark(),
            log_end_offset: log.log_end_offset(),
            aborted_transactions: None,
        }))
    }

    /// Fails if another broker leads, or the disk has failed.
    fn check_worth_waiting(&self) -> Result<(), ErrorCode> {
        if self.has_other_leader() {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        self.check_not_deposed()?;
        if self.disk().is_some_and(|disk| disk.is_online()) {
            Ok(())
        } else {
            Err(ErrorCode::KafkaStorageError)
        }
    }

    /// Returns the latest registration, even if a stall has kept it from being applied.
    pub fn latest_registration(&self) -> Option<Arc<PartitionRegistration>> {
        let published = self.published_registration()?;
        let applied = self
            .state
            .try_read()
            .map(|state| Arc::clone(&state.registration));

        // An AlterPartition response can be ahead of the metadata.
        let newer = applied.filter(|applied| applied.partition_epoch > published.partition_epoch);
        Some(newer.unwrap_or(published))
    }

    /// Returns the registration in the latest metadata image, unless the partition was deleted.
    fn published_registration(&self) -> Option<Arc<PartitionRegistration>> {
        let image = self.host.image();
        let topic = image.topics.topic_by_id(self.topic_id)?;
        topic.partition(self.topic_partition.partition).cloned()
    }

    /// Returns whether another broker leads the partition, or it was deleted.
    pub(crate) fn has_other_leader(&self) -> bool {
        self.latest_registration()
            .is_none_or(|latest| latest.has_leader() && latest.leader != self.host.broker_id)
    }

    /// Stops or resumes acknowledging writes, for a leader change that cannot be applied yet.
    pub fn set_deposed(&self, is_deposed: bool) {
        let was_deposed = self.is_deposed.swap(is_deposed, Ordering::AcqRel);
        if was_deposed != is_deposed {
            self.wake_all();
        }
    }

    #[inline]
    pub fn check_not_deposed(&self) -> Result<(), ErrorCode> {
        if self.is_deposed.load(Ordering::Acquire) {
            Err(ErrorCode::NotLeaderOrFollower)
        } else {
            Ok(())
        }
    }

    /// Takes the partition offline if its directory has failed, and returns whether it was online.
    pub(crate) fn leave_failed_disk(&self) -> bool {
        let is_failed =
            |disk: &Option<Arc<DirHealth>>| disk.as_ref().is_some_and(|disk| !disk.is_online());
        if !is_failed(&self.state.disk()) {
            return false;
        }

        let was_online = if let Some(mut state) = self.state.try_write() {
            // Recheck the disk, because the replica may just have moved to a healthy directory.
            let has_failed = self
                .state
                .disk()
                .take_if(|disk| !disk.is_online())
                .is_some();
            if !has_failed {
                return false;
            }
            state.drop_offline_log(&self.host).is_some()
        } else {
            // The holder of the lock may be stuck for ever, so replace the whole state.
            let published = self.published_registration();
            let gone = published.is_none();
            let registration = published.unwrap_or_else(unassigned_registration);
            let offline = State {
                losses: Default::default(),
                log: None,
                registration,
                gone,
                leading_since: None,
                lost_leadership_ms: None,
                followers: None,
                tier_status: TierStatus::Unknown,
            };
            if !self.state.replace(offline) {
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
