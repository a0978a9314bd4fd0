//! One partition with a replica on this broker: its leadership, its log, its high watermark, and
//! the requests that wait for it. Source: Kafka's `Partition`.
//!
//! Invariants:
//! - Only the leader accepts client appends, under the leader epoch from the metadata.
//! - The high watermark advances when the whole ISR has the records, so immediately if the leader
//!   is its only member.
//! - Leadership and log changes wake all waiters; high watermark changes wake only clients. Fetch
//!   sessions rely on this, because they skip a partition until it wakes them.
//! - A single-replica partition has no [`Followers`], and so no replication overhead.
//!
//! Lock order: state, then follower progress or gaps, then log. Appends and fetches share the
//! state's read lock, which pins the leader epoch. No request is sent while a lock is held.
//!
//! An `acks=all` write is acknowledged once it is below the high watermark. It is then on two
//! machines, or synced on the only in-sync replica. As with Kafka's defaults, a power failure on
//! all of several in-sync replicas can lose records. With `flush.messages=1`, a replica counts a
//! record only after its fsync.

mod following;
mod isr;
mod last_copy;
pub mod leader_wait;
mod loss;
mod outdated;
mod reads;
mod stalls;
mod state_lock;
mod syncs;
mod tiering;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use ottla_log::metadata::image::{ClusterImage, PartitionRegistration};
use ottla_log::storage::errors::{AppendError, StorageError};
use ottla_log::storage::log::{AppendInfo, LeaderAppend, Log, VerificationGuard};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use parking_lot::{Mutex, MutexGuard, RwLockReadGuard, RwLockWriteGuard};

use super::absence::Absence;
use super::counters::CopyState;
use super::gaps::Gaps;
use super::host::Host;
use super::leader::{Followers, Moment};
use super::replica_log::ReplicaLog;
use super::waiters::{Registration, Waiter, WaiterSet};
pub use following::FetchedRecords;
pub use isr::AcceptedIsr;
use last_copy::LastCopyTracker;
use loss::LossTracker;
pub use reads::{FetchOutcome, FetchParams};
use state_lock::StateLock;
use syncs::SyncState;
pub use tiering::RemoteLogState;
use tiering::TierStatus;

#[derive(Debug, Clone, thiserror::Error)]
pub enum PartitionAppendError {
    /// This broker is not the leader, has no log, or has too few in-sync replicas.
    #[error("{}", .0.message())]
    Refused(ErrorCode),
    /// The log rejected the append.
    #[error(transparent)]
    Log(#[from] AppendError),
}

impl PartitionAppendError {
    pub fn error_code(&self) -> ErrorCode {
        match self {
            PartitionAppendError::Refused(code) => *code,
            PartitionAppendError::Log(error) => append_error_code(error),
        }
    }
}

fn append_error_code(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::Storage(_) => ErrorCode::KafkaStorageError,
        AppendError::CorruptMessage(_) => ErrorCode::CorruptMessage,
        AppendError::InvalidRecord { .. } => ErrorCode::InvalidRecord,
        AppendError::InvalidTimestamp { .. } => ErrorCode::InvalidTimestamp,
        AppendError::MessageTooLarge(_) => ErrorCode::MessageTooLarge,
        AppendError::RecordListTooLarge(_) => ErrorCode::RecordListTooLarge,
        AppendError::UnsupportedForMessageFormat(_) => ErrorCode::UnsupportedForMessageFormat,
        AppendError::UnsupportedCompressionType(_) => ErrorCode::UnsupportedCompressionType,
        AppendError::OutOfOrderSequence(_) => ErrorCode::OutOfOrderSequenceNumber,
        AppendError::InvalidProducerEpoch(_) => ErrorCode::InvalidProducerEpoch,
        AppendError::InvalidTxnState(_) => ErrorCode::InvalidTxnState,
        AppendError::TransactionCoordinatorFenced(_) => ErrorCode::TransactionCoordinatorFenced,
        AppendError::UnexpectedAppendOffset(_) => ErrorCode::UnknownServerError,
    }
}

/// The replica of one partition on this broker.
pub struct Partition<L = Log> {
    host: Arc<Host>,
    topic_partition: TopicPartition,
    topic_id: Uuid,
    waiters: Arc<WaiterSet>,
    /// Delayed follower fetches, which wait for the log end offset to advance.
    follower_waiters: Arc<WaiterSet>,
    sync_state: SyncState,
    /// Set after each change that can leave a follower or the high watermark behind the log's end.
    may_lag: AtomicBool,
    /// Set while client appends are blocked to reserve the last disk space for uploads.
    pub(super) reserves_disk: AtomicBool,
    /// Set if another broker leads although `state` does not say so yet.
    is_deposed: AtomicBool,
    /// Set while the replica must stay out of the ISR, because its disk is full or unresponsive.
    pub is_withdrawn: AtomicBool,
    /// The offset after the last record whose producer did not wait for the followers.
    unawaited_end_offset: AtomicI64,
    /// The leader epoch and offset of each follower's last fetch during a stall.
    stalled_fetches: Mutex<BTreeMap<i32, (i32, i64)>>,
    state: StateLock<State<L>>,
    gaps: Mutex<Gaps>,
    /// Never held while another lock of the partition is taken.
    absence: Mutex<Absence>,
    pub(super) last_copy: LastCopyTracker,
    pub copy_state: CopyState,
}

struct State<L> {
    /// None while its log directory is offline.
    log: Option<Arc<L>>,
    registration: Arc<PartitionRegistration>,
    /// Set once the partition is deleted or reassigned, to fail requests that still hold it.
    gone: bool,
    /// The epoch since which this broker has led continuously; `None` if not leading or offline.
    leading_since: Option<i32>,
    lost_leadership_ms: Option<u64>,
    /// The other replicas of a partition that this broker leads. `None` if there are none.
    followers: Option<Mutex<Followers>>,
    tier_status: TierStatus,
    losses: LossTracker,
}

impl<L: ReplicaLog> Partition<L> {
    /// Creates a partition from its metadata. `log` is `None` if its directory is offline.
    pub fn new(
        host: &Arc<Host>,
        topic_partition: TopicPartition,
        topic_id: Uuid,
        registration: Arc<PartitionRegistration>,
        log: Option<Arc<L>>,
    ) -> Partition<L> {
        // Only a replica that has others can compare its log with theirs.
        let replicated_log = log.as_ref().filter(|_| registration.replicas.len() > 1);

        // Errors can be ignored here, because they take the log directory offline.
        let gaps = replicated_log.and_then(|log| log.unexplained_gaps().ok());
        if gaps.as_ref().is_some_and(|gaps| !gaps.is_empty()) {
            host.repairs
                .logs_with_gaps
                .lock()
                .push(topic_partition.clone());
        }

        let last_write = replicated_log
            .filter(|log| log.config().cleanup_policy.compact)
            .and_then(|log| log.last_write());

        let disk = log.as_ref().and_then(|log| log.disk());
        let last_copy = LastCopyTracker::new(registration.leader_epoch);
        let state = State {
            log,
            registration,
            gone: false,
            leading_since: None,
            lost_leadership_ms: None,
            followers: None,
            tier_status: TierStatus::Unknown,
            losses: LossTracker::default(),
        };

        let partition = Partition {
            host: Arc::clone(host),
            topic_partition,
            topic_id,
            waiters: Arc::default(),
            follower_waiters: Arc::default(),
            sync_state: SyncState::default(),
            may_lag: AtomicBool::new(true),
            reserves_disk: AtomicBool::new(false),
            is_deposed: AtomicBool::new(false),
            is_withdrawn: AtomicBool::new(false),
            unawaited_end_offset: AtomicI64::new(0),
            stalled_fetches: Mutex::default(),
            state: StateLock::new(state, disk),
            gaps: Mutex::new(Gaps::new(gaps.unwrap_or_default())),
            absence: Mutex::new(Absence::new(last_write)),
            last_copy,
            copy_state: CopyState::default(),
        };

        let role_change = partition.state_mut().take_role(&partition.host, true);
        partition.handle_log_result(role_change);
        partition
    }

    pub fn topic_partition(&self) -> &TopicPartition {
        &self.topic_partition
    }

    pub fn topic_id(&self) -> Uuid {
        self.topic_id
    }

    pub fn registration(&self) -> Arc<PartitionRegistration> {
        Arc::clone(&self.state().registration)
    }

    pub fn is_leader(&self) -> bool {
        self.state().registration.leader == self.host.broker_id
    }

    pub fn leader_epoch(&self) -> i32 {
        self.state().registration.leader_epoch
    }

    /// Returns the local log, on leaders and followers, or KAFKA_STORAGE_ERROR if it is offline.
    pub fn log(&self) -> Result<Arc<L>, ErrorCode> {
        self.state().log.clone().ok_or(ErrorCode::KafkaStorageError)
    }

    /// Returns the log if this broker leads the partition. `current_leader_epoch` is the epoch that
    /// the client expects, or -1.
    pub fn leader_log(&self, current_leader_epoch: i32) -> Result<Arc<L>, ErrorCode> {
        let state = self.state();
        state.check_leader_epoch(current_leader_epoch)?;
        state.leader_log(self.host.broker_id).cloned()
    }

    /// Appends batches as the leader. With `required_acks` -1, `min.insync.replicas` must be met.
    /// All waiting readers are woken before this returns, but the in-sync replicas need not have
    /// the records yet; see [`Partition::is_replicated`].
    pub fn append_as_leader(
        &self,
        records: &[u8],
        append: impl Into<LeaderAppend>,
        required_acks: i16,
    ) -> Result<AppendInfo, PartitionAppendError> {
        let append = LeaderAppend {
            is_awaited: required_acks == -1,
            ..append.into()
        };
        self.append(required_acks, i32::MAX, |log, leader_epoch| {
            log.append_as_leader(records, leader_epoch, append)
        })
    }

    /// Appends with `acks=all` for a coordinator that loaded the partition in `since_epoch`. Fails
    /// if another broker has been leader since then, because the coordinator's state would be
    /// stale.
    pub fn append_as_coordinator(
        &self,
        records: &[u8],
        append: impl Into<LeaderAppend>,
        since_epoch: i32,
    ) -> Result<AppendInfo, PartitionAppendError> {
        self.append(-1, since_epoch, |log, leader_epoch| {
            log.append_as_leader(records, leader_epoch, append.into())
        })
    }

    /// Runs `append` on the log with the current leader epoch, and wakes the requests that wait for
    /// its records. Fails unless this broker has been the leader since `since_epoch`.
    fn append(
        &self,
        required_acks: i16,
        since_epoch: i32,
        append: impl FnOnce(&L, i32) -> Result<AppendInfo, AppendError>,
    ) -> Result<AppendInfo, PartitionAppendError> {
        self.check_may_acknowledge(required_acks)?;

        // Hold the read lock during the append, so that the leader epoch cannot change midway.
        let state = self.state();
        let log = state
            .leader_log_since(self.host.broker_id, since_epoch)
            .map_err(PartitionAppendError::Refused)?;

        let isr = &state.registration.isr;
        if required_acks == -1 && (isr.len() as i64) < state.effective_min_insync_replicas(log) {
            return Err(PartitionAppendError::Refused(ErrorCode::NotEnoughReplicas));
        }

        let appended = append(log, state.registration.leader_epoch);
        if appended.is_ok() && !log.is_online() {
            // The disk may have been marked failed during the write, and leadership may have moved.
            return Err(PartitionAppendError::Refused(ErrorCode::KafkaStorageError));
        }

        // If the leader is the whole ISR, no follower's fetch will commit the records.
        let high_watermark_advanced = appended.is_ok()
            && isr.as_slice() == [self.host.broker_id]
            && state.advance_high_watermark(&self.host);
        let has_followers = state.followers.is_some();
        drop(state);

        // Taking the log offline needs the write lock, so it must follow the `drop` above.
        if let Err(AppendError::Storage(error)) = &appended {
            self.log_failed(error);
        }
        let appended = appended?;

        if has_followers && required_acks != -1 {
            self.unawaited_end_offset
                .fetch_max(appended.last_offset + 1, Ordering::AcqRel);
        }

        // Check again: if the write hung, the leadership may have been handed over meanwhile.
        self.check_may_acknowledge(required_acks)?;

        if has_followers {
            self.mark_for_isr_check();
            self.follower_waiters.wake_chained();
        }
        if high_watermark_advanced || !has_followers {
            self.waiters.wake_all();
        }
        Ok(appended)
    }

    /// Fails if another broker leads. With `acks=1`, also fails during a hand-over, which could
    /// lose the records.
    #[inline]
    fn check_may_acknowledge(&self, required_acks: i16) -> Result<(), PartitionAppendError> {
        let is_leaving = required_acks == 1 && self.is_withdrawn.load(Ordering::Acquire);
        if is_leaving || self.check_not_deposed().is_err() {
            return Err(PartitionAppendError::Refused(
                ErrorCode::NotLeaderOrFollower,
            ));
        }
        Ok(())
    }

    /// Returns the effective `min.insync.replicas`, or `None` if this broker is not the leader.
    pub fn min_insync_replicas(&self) -> Option<i64> {
        let state = self.state();
        let log = state.leader_log(self.host.broker_id).ok()?;
        Some(state.effective_min_insync_replicas(log))
    }

    /// Returns whether the ISR has replicated the records through `last_offset`. Fails if this
    /// broker has lost leadership since `leader_epoch`. Source:
    /// `Partition.checkEnoughReplicasReachOffset`.
    pub fn is_replicated(&self, last_offset: i64, leader_epoch: i32) -> Result<bool, ErrorCode> {
        let state = self.state();
        let log = state.leader_log(self.host.broker_id)?;
        if state.leading_since.is_none_or(|since| leader_epoch < since) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }

        if log.high_watermark() <= last_offset {
            return Ok(false);
        }

        let isr_len = match state.followers() {
            Some(followers) => followers.maximal_isr_len(&state.registration),
            None => state.registration.isr.len(),
        };
        if (isr_len as i64) < state.effective_min_insync_replicas(log) {
            return Err(ErrorCode::NotEnoughReplicasAfterAppend);
        }
        Ok(true)
    }

    /// Returns whether the high watermark has reached `offset`. Fails if another broker has been
    /// leader since `since_epoch`, because the records may have been overwritten.
    pub fn is_committed(&self, offset: i64, since_epoch: i32) -> Result<bool, ErrorCode> {
        self.check_not_deposed()?;
        let state = self.state();
        let log = state.leader_log_since(self.host.broker_id, since_epoch)?;
        Ok(log.high_watermark() >= offset)
    }

    /// Waits until [`Partition::is_committed`] returns true, or returns its error.
    pub async fn committed(&self, offset: i64, since_epoch: i32) -> Result<(), ErrorCode> {
        self.wait_until(|| self.is_committed(offset, since_epoch))
            .await
    }

    /// Like [`Partition::committed`], but fails once too few replicas are in sync for a commit.
    pub async fn committed_unless_degraded(
        &self,
        offset: i64,
        since_epoch: i32,
    ) -> Result<(), ErrorCode> {
        self.wait_until(|| match self.is_committed(offset, since_epoch)? {
            false if self.is_below_min_isr() => Err(ErrorCode::NotEnoughReplicasAfterAppend),
            is_committed => Ok(is_committed),
        })
        .await
    }

    async fn wait_until(
        &self,
        is_done: impl Fn() -> Result<bool, ErrorCode>,
    ) -> Result<(), ErrorCode> {
        if is_done()? {
            return Ok(());
        }

        // Check again after registering, so that a change in between is not missed.
        let waiter = Waiter::new();
        let _registration = self.register(&waiter);
        while !is_done()? {
            waiter.woken().await;
        }
        Ok(())
    }

    /// Returns whether this broker leads with too few replicas in sync for a commit.
    pub fn is_below_min_isr(&self) -> bool {
        let state = self.state();
        state.leader_log(self.host.broker_id).is_ok_and(|log| {
            (state.registration.isr.len() as i64) < state.effective_min_insync_replicas(log)
        })
    }

    /// Returns how many times this partition has woken its waiting requests.
    pub fn wake_ups(&self) -> u64 {
        self.waiters.wake_ups()
    }

    /// Wakes `waiter` on every change of this partition, until the registration is dropped.
    pub fn register(&self, waiter: &Arc<Waiter>) -> Registration {
        self.waiters.register(waiter)
    }

    /// Returns the waiters on the log end if `is_follower`, else on the high watermark.
    pub fn waiters(&self, is_follower: bool) -> &Arc<WaiterSet> {
        if is_follower {
            &self.follower_waiters
        } else {
            &self.waiters
        }
    }

    fn mark_for_isr_check(&self) {
        self.may_lag.store(true, Ordering::Release);
    }

    pub(super) fn wake_all(&self) {
        self.mark_for_isr_check();
        self.waiters.wake_all();
        self.follower_waiters.wake_all();
    }

    /// Applies a registration from the metadata, unless AlterPartition returned a newer one.
    pub fn update(&self, registration: &Arc<PartitionRegistration>) {
        let role_change = {
            let mut state = self.state_mut();
            let known_epoch = state.registration.partition_epoch;
            if known_epoch > registration.partition_epoch {
                return;
            }

            let adds_replicas = !registration.adding_replicas.is_empty()
                && registration.adding_replicas != state.registration.adding_replicas;
            if adds_replicas && state.log.as_ref().is_some_and(|log| log.is_tiered()) {
                self.host.request_upload(&self.topic_partition);
            }

            if registration.leader_epoch > state.registration.leader_epoch
                || registration.leader != self.host.broker_id
            {
                self.is_deposed.store(false, Ordering::Release);
            }

            let before = std::mem::replace(&mut state.registration, Arc::clone(registration));
            state.losses.note_change(&self.host, &before, registration);
            let is_new = known_epoch < registration.partition_epoch;
            state.take_role(&self.host, is_new)
        };

        self.handle_log_result(role_change);
        self.wake_all();
    }

    /// Removes the log, because its directory is offline.
    pub fn set_offline(&self) {
        self.state_mut().drop_offline_log(&self.host);
        self.wake_all();
    }

    /// Sets the log of a partition that has none.
    pub fn set_online(&self, log: Arc<L>) {
        let role_change = {
            let mut state = self.state_mut();
            if state.log.is_some() {
                return;
            }

            *self.state.disk() = log.disk();
            state.log = Some(log);
            self.sync_state.forget_failure();
            state.take_role(&self.host, true)
        };

        self.handle_log_result(role_change);
        self.wake_all();
    }

    /// Swaps in the log from `replace`, if any, with appends blocked. Returns whether it did.
    pub fn replace_log<E>(
        &self,
        replace: impl FnOnce() -> Result<Option<Arc<L>>, E>,
    ) -> Result<bool, E> {
        self.swap_log(|_| replace())
    }

    /// Like [`Partition::replace_log`], but `replace` also sees the locked registration.
    fn swap_log<E>(
        &self,
        replace: impl FnOnce(&PartitionRegistration) -> Result<Option<Arc<L>>, E>,
    ) -> Result<bool, E> {
        let role_change = {
            let mut state = self.state_mut();
            let Some(log) = replace(&state.registration)? else {
                return Ok(false);
            };

            *self.state.disk() = log.disk();
            state.log = Some(log);
            self.sync_state.forget_failure();
            // Reapply the role, as the new log may lack the current leader epoch's start offset.
            state.take_role(&self.host, false)
        };

        self.handle_log_result(role_change);
        self.wake_all();
        Ok(true)
    }

    /// Marks the partition as removed: later requests fail, and all waiters are woken.
    pub fn set_gone(&self) {
        self.state_mut().gone = true;
        self.wake_all();
    }

    fn handle_log_result(&self, result: Result<(), StorageError>) {
        if let Err(error) = result {
            self.log_failed(&error);
        }
    }

    /// Takes the partition offline if `error` failed its log directory. A full disk or a corrupt
    /// segment does not.
    fn log_failed(&self, error: &StorageError) {
        if (error.is_full() || error.is_damage()) && self.log().is_ok_and(|log| log.is_online()) {
            return;
        }

        // Only the first thread to find the failure logs it.
        if self.state_mut().drop_offline_log(&self.host).is_some() {
            tracing::error!(
                "{}: {error}; taking the partition offline",
                self.topic_partition
            );
            self.wake_all();
        }
    }

    fn gaps(&self) -> MutexGuard<'_, Gaps> {
        self.gaps.lock()
    }

    fn state(&self) -> RwLockReadGuard<'_, State<L>> {
        self.state.read()
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, State<L>> {
        self.state.write()
    }
}

impl Partition {
    /// Refuses a producer's records while the rest of the disk is reserved for uploads.
    pub fn check_disk_reserve(&self) -> Result<(), PartitionAppendError> {
        if self.reserves_disk.load(Ordering::Relaxed) {
            return Err(PartitionAppendError::Refused(ErrorCode::KafkaStorageError));
        }
        Ok(())
    }

    /// Starts transaction verification on the leader's log; see [`Log::maybe_begin_verification`].
    pub fn maybe_begin_verification(
        &self,
        producer_id: i64,
        producer_epoch: i16,
        sequence: i32,
        supports_epoch_bump: bool,
    ) -> Result<Option<VerificationGuard>, ErrorCode> {
        self.check_disk()?;
        let log = self.leader_log(-1)?;

        let begun = log.maybe_begin_verification(
            producer_id,
            producer_epoch,
            sequence,
            supports_epoch_bump,
        );
        begun.map_err(|error| append_error_code(&error))
    }
}

impl<L: ReplicaLog> State<L> {
    /// Becomes leader or follower according to the registration. `is_new_registration` is false if
    /// its partition epoch is unchanged.
    fn take_role(&mut self, host: &Host, is_new_registration: bool) -> Result<(), StorageError> {
        self.tier_status = self.next_tier_status(host);
        self.note_isr(host);

        let registration = &self.registration;
        let is_leader = registration.leader == host.broker_id
            && host.is_registered()
            && self.tier_status != TierStatus::AwaitsStore;
        let Some(log) = self.log.as_ref().filter(|_| is_leader) else {
            // This broker follows the partition, or cannot lead it yet.
            if self.leading_since.take().is_some() {
                self.lost_leadership_ms = Some(host.clock.monotonic_ms());
            }
            self.followers = None;
            return self.persist_tier_status();
        };

        log.set_lost_end(false)?;
        let is_new_leader = self.leading_since.is_none();
        let log_end_offset = log.log_end_offset();
        let begins_epoch = log
            .latest_epoch()
            .is_none_or(|epoch| epoch < registration.leader_epoch);
        if begins_epoch {
            // Followers with records of later epochs use this to find where to truncate.
            log.assign_epoch_start_offset(registration.leader_epoch, log_end_offset)?;
        }

        self.leading_since.get_or_insert(registration.leader_epoch);
        if registration.replicas == [host.broker_id] {
            self.followers = None;
        } else {
            let is_new_leader = is_new_leader || self.followers.is_none();
            let followers = self.followers.get_or_insert_default().get_mut();
            followers.register(host.broker_id, registration, is_new_registration);
            if begins_epoch || is_new_leader {
                followers.begin_epoch(
                    &registration.isr,
                    log_end_offset,
                    is_new_leader,
                    host.clock.monotonic_ms(),
                );
            }
        }

        self.advance_high_watermark(host);
        Ok(())
    }

    /// Tells the log whether a sync must take the place of replication.
    fn note_isr(&self, host: &Host) {
        let registration = &self.registration;
        if let Some(log) = &self.log {
            let is_leader = registration.leader == host.broker_id;
            log.set_sole_replica(is_leader && registration.isr.len() == 1);
        }
    }

    /// Advances the high watermark to the offset that the whole ISR has. Returns whether it moved.
    fn advance_high_watermark(&self, host: &Host) -> bool {
        let Some(log) = &self.log else { return false };
        let Some(followers) = self.followers() else {
            return log.maybe_commit(log.log_end_offset());
        };

        let image = host.image();
        // Keep the followers locked, so that no replica joins the ISR below the new high watermark.
        let high_watermark = followers.high_watermark(&self.moment(host, log, &image.cluster));
        high_watermark.is_some_and(|offset| log.maybe_commit(offset))
    }

    fn followers(&self) -> Option<MutexGuard<'_, Followers>> {
        self.followers.as_ref().map(|followers| followers.lock())
    }

    fn followers_mut(&mut self) -> Option<&mut Followers> {
        self.followers.as_mut().map(|followers| followers.get_mut())
    }

    fn moment<'a>(&'a self, host: &Host, log: &L, cluster: &'a ClusterImage) -> Moment<'a> {
        Moment {
            registration: &self.registration,
            cluster,
            min_insync_replicas: self.effective_min_insync_replicas(log),
            high_watermark: log.high_watermark(),
            log_end_offset: log.log_end_offset(),
            now_ms: host.clock.monotonic_ms(),
            max_lag_ms: host.max_lag_ms,
        }
    }

    /// Stops leading and removes the log. Returns the log, unless it was already offline.
    fn drop_offline_log(&mut self, host: &Host) -> Option<Arc<L>> {
        host.note_missing_log();
        self.leading_since = None;
        self.followers = None;
        self.log.take()
    }

    fn leader_log(&self, broker_id: i32) -> Result<&Arc<L>, ErrorCode> {
        if self.gone || self.registration.leader != broker_id {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let log = self.log.as_ref().ok_or(ErrorCode::KafkaStorageError)?;
        // The metadata can list this broker as leader shortly before its registration arrives.
        if self.leading_since.is_some() {
            Ok(log)
        } else {
            Err(ErrorCode::NotLeaderOrFollower)
        }
    }

    /// Returns the log if this broker has been leader continuously since `since_epoch`.
    fn leader_log_since(&self, broker_id: i32, since_epoch: i32) -> Result<&Arc<L>, ErrorCode> {
        let log = self.leader_log(broker_id)?;
        if self.leading_since.is_none_or(|since| since_epoch < since) {
            Err(ErrorCode::NotLeaderOrFollower)
        } else {
            Ok(log)
        }
    }

    /// Returns `min.insync.replicas`, capped at the replica count. Source:
    /// `Partition.effectiveMinIsr`.
    fn effective_min_insync_replicas(&self, log: &L) -> i64 {
        // Count replicas that a reassignment adds. It may complete before the local metadata shows
        // it, and the controller then treats such a replica as an eligible leader (KIP-966).
        i64::from(log.config().min_insync_replicas).min(self.registration.replicas.len() as i64)
    }

    /// Compares the client's leader epoch with the current one (KIP-320).
    fn check_leader_epoch(&self, current_leader_epoch: i32) -> Result<(), ErrorCode> {
        match current_leader_epoch {
            -1 => Ok(()),
            epoch if epoch < self.registration.leader_epoch => Err(ErrorCode::FencedLeaderEpoch),
            epoch if epoch > self.registration.leader_epoch => Err(ErrorCode::UnknownLeaderEpoch),
            _ => Ok(()),
        }
    }
}
