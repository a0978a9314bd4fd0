//! A partition's fsync state in the group commit.
//!
//! Invariant: the state is idle only if no fsync is due or newly requested. The log requests the
//! fsync before the append returns, so an appender that sees the idle state need not wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use ottla_log::storage::errors::StorageError;
use ottla_log::storage::log::Log;
use ottla_wire::protocol::error_code::ErrorCode;

use super::Partition;
use crate::replica_log::ReplicaLog;
use crate::waiters::Waiter;

const IDLE: u8 = 0;
/// A new fsync is needed, even if one is already running.
const SYNC_REQUESTED: u8 = 1;
const RUNNING: u8 = 2;
/// The log went offline before its records were synced.
const FAILED: u8 = 3;

#[derive(Default)]
pub(super) struct SyncState(AtomicU8);

impl SyncState {
    /// Clears the failed state. Called under the partition's write lock when its log is replaced.
    pub(super) fn forget_failure(&self) {
        self.change(FAILED, IDLE);
    }

    fn get(&self) -> u8 {
        self.0.load(Ordering::SeqCst)
    }

    fn set(&self, state: u8) {
        self.0.store(state, Ordering::SeqCst);
    }

    /// Compare-and-swap. Returns whether the state was `from`.
    fn change(&self, from: u8, to: u8) -> bool {
        self.0
            .compare_exchange(from, to, Ordering::SeqCst, Ordering::SeqCst)
            .is_ok()
    }
}

impl<L: ReplicaLog> Partition<L> {
    /// Returns whether a due fsync may be outstanding.
    pub fn awaits_sync(&self) -> bool {
        self.sync_state.get() != IDLE
    }

    /// Returns whether the only in-sync replica has a sync outstanding.
    pub fn syncs_as_sole_replica(&self) -> bool {
        self.awaits_sync() && self.state().registration.isr.len() == 1
    }

    /// Waits until the syncs have ended or failed. Returns early if this broker stops following,
    /// since a leader's syncs may never end.
    pub(crate) async fn wait_for_follower_sync(&self) {
        let waiter = Waiter::new();
        let _registration = self.register(&waiter);
        while matches!(self.sync_state.get(), SYNC_REQUESTED | RUNNING)
            && self.leader_to_follow().is_some()
        {
            waiter.woken().await;
        }
    }
}

impl Partition {
    /// Returns whether the records through `last_offset` are flushed as `flush.messages` requires.
    /// Returns the same errors as [`Partition::is_committed`].
    pub fn is_settled(&self, last_offset: i64, leader_epoch: i32) -> Result<bool, ErrorCode> {
        let state = self.state();
        let log = state.leader_log_since(self.host.broker_id, leader_epoch)?;
        Ok(log.settled_end_offset() > last_offset)
    }

    /// Marks an fsync as due. Returns whether the caller must schedule [`Partition::sync`].
    pub(crate) fn request_sync(&self) -> bool {
        let unless_failed = |state| (state != FAILED).then_some(SYNC_REQUESTED);
        let previous =
            self.sync_state
                .0
                .try_update(Ordering::SeqCst, Ordering::SeqCst, unless_failed);
        previous == Ok(IDLE)
    }

    /// Syncs the log if that is due, moves the leader's high watermark, and wakes the waiters.
    /// Returns whether it must be called again.
    pub(crate) fn sync(&self) -> bool {
        self.sync_state.set(RUNNING);
        let Ok(log) = self.log() else {
            return self.handle_failed_sync(None, None);
        };
        if let Err(error) = log.sync_if_due() {
            return self.handle_failed_sync(Some(&log), Some(error));
        }

        let state = self.state();
        if state.leader_log(self.host.broker_id).is_ok() {
            state.advance_high_watermark(&self.host);
        }
        drop(state);

        // An append during the fsync may have requested another one.
        let is_done = self.sync_state.change(RUNNING, IDLE);
        self.waiters.wake_all();
        !is_done
    }

    /// Takes the partition offline, because it had no `log` or its sync failed with `error`. If it
    /// has another log by now, returns true instead, so that the caller syncs that one.
    fn handle_failed_sync(&self, log: Option<&Arc<Log>>, error: Option<StorageError>) -> bool {
        let mut state = self.state_mut();
        if let Some(current) = &state.log
            && log.is_none_or(|log| !Arc::ptr_eq(log, current))
        {
            // The replica has moved to another directory meanwhile.
            return true;
        }

        self.sync_state.set(FAILED);
        let removed = state.drop_offline_log(&self.host);
        drop(state);

        // If the log is still online, the error only means that deletion or shutdown closed it.
        let is_offline = removed.is_some_and(|log| !log.is_online());
        if is_offline && let Some(error) = error {
            tracing::error!(
                "{}: {error}; taking the partition offline",
                self.topic_partition
            );
        }

        self.wake_all();
        false
    }
}
