//! Share groups on the leader of a partition (KIP-932). The leader decides which member has which
//! record, and persists its decisions through the share coordinator.
//!
//! Source: `SharePartitionManager`, the parts of `SharePartition` that do I/O,
//! `PersisterStateManager`.
//!
//! - [`share_partition`] is the state machine of one group in one partition, without I/O, and
//!   [`in_flight`] contains its records.
//! - [`sessions`] remembers which partitions a member reads.
//! - [`fetch`] handles a ShareFetch, which may wait for records.
//! - [`dead_letters`] writes undeliverable records to the queue of their group.
//! - [`lost_writes`] repairs a state after a log has lost its tail.
//! - This module loads share partitions, writes their changes in order, and releases records whose
//!   locks have expired.
//!
//! Invariants:
//! - A share partition is loaded on first use. It is unloaded when this broker loses leadership or
//!   is fenced, or when its group's last session has closed and its dead letters are written.
//! - Each share partition has one state write in flight. Later changes are batched into the next.
//! - No lock is held across an `await`. Lock order: the partition map, then a share partition.

pub mod acknowledgements;
pub mod dead_letters;
mod fetch;
pub mod groups;
mod in_flight;
mod log_batches;
mod lost_writes;
mod offset_reset;
mod resets;
mod sessions;
mod share_partition;

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_service::exposition::Exposition;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc, oneshot};

pub(crate) use self::fetch::{FetchedPartition, ShareFetch};
use self::offset_reset::OffsetReset;
pub(crate) use self::sessions::{
    FINAL_EPOCH, SessionContext, SessionKey, ShareSessions, TopicIdPartition,
};
pub(crate) use self::share_partition::{AcknowledgementBatch, AcquireMode, acknowledge_type};
use ottla_control_plane::config::DynamicConfig;
use ottla_coordinator::share::batches::StateBatch;
use ottla_coordinator::share::{SharePartitionKey, ShareStateError, UNINITIALIZED_START_OFFSET};
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{ConfigResource, MetadataImage};
use ottla_log::metadata::publisher::Publisher;
use ottla_log::storage::log::FetchIsolation;
use ottla_replication::partition::Partition;
use ottla_replication::replicas::Replicas;
use ottla_replication::waiters::WaiterSet;
use ottla_server_common::tasks::boxed;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

use self::share_partition::{SharePartition, ShareSettings, StateChange};
use super::coordinators::share_persister::SharePersister;
use super::remote_reads::RemoteReads;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", message.as_deref().unwrap_or(code.message()))]
pub(crate) struct ShareError {
    pub(crate) code: ErrorCode,
    pub(crate) message: Option<String>,
}

impl From<ErrorCode> for ShareError {
    fn from(code: ErrorCode) -> ShareError {
        ShareError {
            code,
            message: Some(code.message().to_owned()),
        }
    }
}

impl From<ShareStateError> for ShareError {
    /// Maps a share coordinator error to a client error. Source:
    /// `SharePartition.fetchPersisterError`.
    fn from(error: ShareStateError) -> ShareError {
        let code = match error.code {
            ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress => ErrorCode::CoordinatorNotAvailable,
            ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => {
                ErrorCode::NotLeaderOrFollower
            }
            code @ (ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition) => code,
            _ => ErrorCode::UnknownServerError,
        };
        ShareError {
            code,
            message: Some(error.message),
        }
    }
}

/// Returns whether the error means that the cached share partition state is stale.
fn is_fencing(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::FencedStateEpoch
            | ErrorCode::GroupIdNotFound
            | ErrorCode::UnknownTopicOrPartition
    )
}

struct StateWrite {
    /// The transition that this write completes, or `None` if the change is already in effect.
    transition: Option<u64>,
    state_batches: Vec<StateBatch>,
    answer: Option<oneshot::Sender<Result<(), ShareError>>>,
}

enum State {
    /// The coordinator has not returned the state yet.
    Loading,
    Active(SharePartition),
    /// The share partition could not be loaded, or this broker's copy is out of date.
    Ended(ShareError),
}

struct LoadedShareState {
    state: State,
    writes: Vec<StateWrite>,
    /// Whether a task is sending `writes` to the coordinator.
    is_writing: bool,
    /// Whether a task is writing dead letters.
    is_archiving: bool,
    /// Why the dead letters cannot be written, if that has lasted.
    dead_letter_failure: Option<String>,
    persisted: resets::PersistedState,
    /// How sparse the log was at the last read, which decides how far the next one goes.
    offsets_per_record: i64,
}

impl LoadedShareState {
    fn dead_record_count(&self) -> i64 {
        if let State::Active(partition) = &self.state {
            partition.dead_record_count()
        } else {
            0
        }
    }
}

/// A share partition that this broker has loaded or is loading.
struct LoadedShare {
    key: SharePartitionKey,
    partition: Arc<Partition>,
    inner: Mutex<LoadedShareState>,
    /// ShareFetches that wait until records of this group become available.
    waiters: Arc<WaiterSet>,
    /// Notified when records are acquired or locks renewed, to reschedule lock expiry.
    locks_changed: Arc<Notify>,
    /// Whether the share partition stays loaded only to write dead letters after all members left.
    /// It is never reused, because an empty group's offsets can be reset.
    is_abandoned: AtomicBool,
}

impl LoadedShare {
    fn lock(&self) -> MutexGuard<'_, LoadedShareState> {
        self.inner.lock()
    }

    fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(Ordering::Relaxed)
    }

    /// Closes the share partition, and fails all pending writes with `error`.
    fn end(&self, error: ShareError) {
        let writes = {
            let mut inner = self.lock();
            inner.state = State::Ended(error.clone());
            std::mem::take(&mut inner.writes)
        };
        for write in writes {
            if let Some(answer) = write.answer {
                let _ = answer.send(Err(error.clone()));
            }
        }
        self.waiters.wake_all();
        self.locks_changed.notify_one();
    }
}

impl Drop for LoadedShare {
    /// Wakes the lock expiry task so that it exits.
    fn drop(&mut self) {
        self.locks_changed.notify_one();
    }
}

/// All share partitions of this broker, and the sessions that read them.
pub struct SharePartitions {
    pub(crate) sessions: ShareSessions,
    loaded: Mutex<HashMap<SharePartitionKey, Arc<LoadedShare>>>,
    persister: Arc<SharePersister>,
    dead_letter_groups: dead_letters::GroupDlqStates,
    /// Requests a task from [`dead_letters::writer`]. At most one request per share partition is
    /// pending.
    request_archiving: mpsc::UnboundedSender<Arc<LoadedShare>>,
    archiving_requests: tokio::sync::Mutex<mpsc::UnboundedReceiver<Arc<LoadedShare>>>,
    replicas: Arc<Replicas>,
    remote_reads: Option<Arc<RemoteReads>>,
    config: Arc<DynamicConfig>,
    clock: Arc<dyn Clock>,
    tasks: tokio::runtime::Handle,
    /// A weak self-reference for background tasks.
    this: Weak<SharePartitions>,
}

impl SharePartitions {
    /// Creates the share partition manager. Requires a tokio runtime.
    pub fn new(
        config: Arc<DynamicConfig>,
        clock: Arc<dyn Clock>,
        replicas: Arc<Replicas>,
        persister: Arc<SharePersister>,
        remote_reads: Option<Arc<RemoteReads>>,
    ) -> Arc<SharePartitions> {
        let max_sessions = usize::try_from(
            config
                .static_config()
                .long("group.share.max.share.sessions"),
        )
        .unwrap_or(0);
        let (request_archiving, archiving_requests) = mpsc::unbounded_channel();

        Arc::new_cyclic(|this| SharePartitions {
            sessions: ShareSessions::new(max_sessions),
            loaded: Mutex::default(),
            persister,
            dead_letter_groups: dead_letters::GroupDlqStates::default(),
            request_archiving,
            archiving_requests: archiving_requests.into(),
            replicas,
            remote_reads,
            config,
            clock,
            tasks: tokio::runtime::Handle::current(),
            this: Weak::clone(this),
        })
    }

    /// Returns a group's numeric config, clamped to the broker's limits. `name` is the common part
    /// of the group and broker config names.
    fn setting(&self, image: &MetadataImage, group_id: &str, name: &str) -> i64 {
        let config = self.config.current();
        let set = image
            .configs
            .value(&ConfigResource::group(group_id), &format!("share.{name}"));
        match set.and_then(|text| text.trim().parse::<i64>().ok()) {
            // `clamp` would panic if an operator had set a minimum above the maximum.
            Some(value) => {
                let min = config.long(&format!("group.share.min.{name}"));
                let max = config.long(&format!("group.share.max.{name}"));
                value.min(max).max(min)
            }
            None => config.long(&format!("group.share.{name}")),
        }
    }

    pub(crate) fn lock_duration_ms(&self, group_id: &str) -> i32 {
        i32::try_from(self.setting(&self.replicas.image(), group_id, "record.lock.duration.ms"))
            .unwrap_or(i32::MAX)
    }

    fn settings(&self, group_id: &str) -> ShareSettings {
        let image = self.replicas.image();
        let group = ConfigResource::group(group_id);
        let renew = image
            .configs
            .value(&group, "share.renew.acknowledge.enable");

        ShareSettings {
            lock_duration_ms: u64::try_from(self.setting(
                &image,
                group_id,
                "record.lock.duration.ms",
            ))
            .unwrap_or(0),
            max_delivery_count: i16::try_from(self.setting(
                &image,
                group_id,
                "delivery.count.limit",
            ))
            .unwrap_or(i16::MAX),
            max_in_flight_records: self.setting(&image, group_id, "partition.max.record.locks"),
            renew_enabled: renew.is_none_or(|text| !text.trim().eq_ignore_ascii_case("false")),
            has_dead_letter_queue: dead_letters::is_enabled(&image, &group),
        }
    }

    /// Returns the isolation level that a group has set with `share.isolation.level`.
    fn isolation(&self, group_id: &str) -> FetchIsolation {
        let image = self.replicas.image();
        match image
            .configs
            .value(&ConfigResource::group(group_id), "share.isolation.level")
        {
            Some(level) if level.trim().eq_ignore_ascii_case("read_committed") => {
                FetchIsolation::TransactionCommitted
            }
            _ => FetchIsolation::HighWatermark,
        }
    }

    /// Returns the partition if this broker leads it and its topic still has this id.
    fn led_partition(&self, topic_id: Uuid, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        let image = self.replicas.image();
        let topic = image
            .topics
            .topic_by_id(topic_id)
            .ok_or(ErrorCode::UnknownTopicId)?;
        let partition = self.replicas.partition(&topic.name, index)?;
        match partition.topic_id() == topic_id {
            true if partition.is_leader() => Ok(partition),
            true => Err(ErrorCode::NotLeaderOrFollower),
            false => Err(ErrorCode::UnknownTopicOrPartition),
        }
    }

    /// Returns the share partition, and begins to load it if it is not loaded.
    fn open(
        &self,
        group_id: &str,
        (topic_id, index): TopicIdPartition,
    ) -> Result<Arc<LoadedShare>, ErrorCode> {
        let key = SharePartitionKey {
            group_id: group_id.to_owned(),
            topic_id,
            partition: index,
        };
        let mut loaded = self.loaded.lock();
        if let Some(loaded) = loaded.get(&key).filter(|share| !share.is_abandoned()) {
            return Ok(Arc::clone(loaded));
        }

        if let Some(abandoned) = loaded.remove(&key) {
            abandoned.end(ErrorCode::NotLeaderOrFollower.into());
        }

        let partition = self.led_partition(topic_id, index)?;
        let new = Arc::new(LoadedShare {
            key: key.clone(),
            partition,
            inner: Mutex::new(LoadedShareState {
                state: State::Loading,
                writes: Vec::new(),
                is_writing: false,
                is_archiving: false,
                dead_letter_failure: None,
                persisted: resets::PersistedState::default(),
                offsets_per_record: 1,
            }),
            waiters: Arc::default(),
            locks_changed: Arc::default(),
            is_abandoned: AtomicBool::new(false),
        });
        loaded.insert(key, Arc::clone(&new));

        if let Some(this) = self.this.upgrade() {
            self.tasks.spawn(boxed(load(this, Arc::clone(&new))));
        }

        Ok(new)
    }

    fn find(
        &self,
        group_id: &str,
        (topic_id, partition): TopicIdPartition,
    ) -> Option<Arc<LoadedShare>> {
        self.loaded
            .lock()
            .get(&SharePartitionKey {
                group_id: group_id.to_owned(),
                topic_id,
                partition,
            })
            .map(Arc::clone)
    }

    /// Unloads a share partition. It is reloaded on next use.
    fn drop_loaded(&self, share: &Arc<LoadedShare>, error: ShareError) {
        {
            let mut loaded = self.loaded.lock();
            if loaded
                .get(&share.key)
                .is_some_and(|current| Arc::ptr_eq(current, share))
            {
                loaded.remove(&share.key);
            }
        }
        share.end(error);
    }

    fn drop_where(&self, gone: impl Fn(&LoadedShare) -> bool, error: ErrorCode) {
        let gone: Vec<Arc<LoadedShare>> = self
            .loaded
            .lock()
            .values()
            .filter(|share| gone(share))
            .map(Arc::clone)
            .collect();
        for share in gone {
            self.drop_loaded(&share, error.into());
        }
    }

    /// Applies a member's acknowledgements of a partition's records. The returned future is ready
    /// when they are persisted, and borrows nothing.
    pub(crate) fn acknowledge(
        &self,
        key: &SessionKey,
        partition: TopicIdPartition,
        batches: &[AcknowledgementBatch],
    ) -> impl Future<Output = Result<(), ShareError>> + use<> {
        let begun = self.begin_acknowledge(key, partition, batches);
        async move {
            match begun? {
                Some(answer) => answer
                    .await
                    .unwrap_or(Err(ErrorCode::NotLeaderOrFollower.into())),
                None => Ok(()),
            }
        }
    }

    /// Applies acknowledgements in memory. Returns the channel for the result of their state write,
    /// or `None` if there is nothing to persist.
    fn begin_acknowledge(
        &self,
        key: &SessionKey,
        partition: TopicIdPartition,
        batches: &[AcknowledgementBatch],
    ) -> Result<Option<WriteResultReceiver>, ShareError> {
        let loaded = self
            .find(&key.group_id, partition)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let settings = self.settings(&key.group_id);
        let answer = {
            let mut inner = loaded.lock();
            let State::Active(partition) = &mut inner.state else {
                return Err(ErrorCode::UnknownTopicOrPartition.into());
            };

            let change = partition.acknowledge(
                self.clock.monotonic_ms(),
                &settings,
                &key.member_id,
                batches,
            );
            let change = change.map_err(|error| ShareError {
                code: error.code,
                message: Some(error.message.to_owned()),
            })?;
            change.map(|change| self.submit(&loaded, &mut inner, change))
        };

        // Renewals extend locks, so reschedule the expiry timer.
        loaded.locks_changed.notify_one();
        Ok(answer)
    }

    /// Queues a state write. The returned channel resolves when it is persisted.
    fn submit(
        &self,
        loaded: &Arc<LoadedShare>,
        inner: &mut LoadedShareState,
        change: StateChange,
    ) -> WriteResultReceiver {
        let (sender, answer) = oneshot::channel();
        let write = StateWrite {
            transition: Some(change.transition),
            state_batches: change.state_batches,
            answer: Some(sender),
        };
        self.queue(loaded, inner, write);
        answer
    }

    fn queue(&self, loaded: &Arc<LoadedShare>, inner: &mut LoadedShareState, write: StateWrite) {
        inner.writes.push(write);
        if !inner.is_writing
            && let Some(this) = self.this.upgrade()
        {
            inner.is_writing = true;
            self.tasks.spawn(boxed(write_all(this, Arc::clone(loaded))));
        }
    }

    /// Closes a session and releases its member's acquired records. After a group's last session,
    /// its share partitions are unloaded once their pending writes finish.
    pub(crate) fn release_session(&self, key: &SessionKey) {
        let Some(partitions) = self.sessions.remove(key) else {
            return;
        };

        let settings = self.settings(&key.group_id);
        for partition in partitions {
            let Some(loaded) = self.find(&key.group_id, partition) else {
                continue;
            };
            let mut inner = loaded.lock();
            let State::Active(partition) = &mut inner.state else {
                continue;
            };

            if let Some(change) = partition.release_acquired(&settings, &key.member_id) {
                let write = StateWrite {
                    transition: Some(change.transition),
                    state_batches: change.state_batches,
                    answer: None,
                };
                self.queue(&loaded, &mut inner, write);
            }
        }

        if !self.sessions.has_group(&key.group_id) {
            self.unload_after_writes(&key.group_id);
        }
    }

    /// Ends the sessions of a connection that has closed.
    pub(crate) fn connection_closed(&self, connection: SocketAddr) {
        for key in self.sessions.keys_for_connection(connection) {
            self.release_session(&key);
        }
    }

    /// Drops a group's share partitions once their state writes and dead letters are finished.
    fn unload_after_writes(&self, group_id: &str) {
        let is_idle = |share: &LoadedShare| {
            let inner = share.lock();
            let has_dead_records = inner.dead_record_count() > 0;
            // A partition that stays loaded only for its dead letters is marked as abandoned.
            share
                .is_abandoned
                .fetch_or(has_dead_records && !inner.is_writing, Ordering::Relaxed);
            !has_dead_records && !inner.is_writing
        };
        let idle: Vec<Arc<LoadedShare>> = self
            .loaded
            .lock()
            .values()
            .filter(|share| share.key.group_id == group_id && is_idle(share))
            .map(Arc::clone)
            .collect();
        for share in idle {
            self.drop_loaded(&share, ErrorCode::NotLeaderOrFollower.into());
        }
    }

    /// Returns the groups whose dead letters cannot be written, each with the reason.
    pub(crate) fn blocked_groups(&self) -> BTreeMap<String, String> {
        self.loaded
            .lock()
            .values()
            .filter_map(|share| {
                Some((
                    share.key.group_id.clone(),
                    share.lock().dead_letter_failure.clone()?,
                ))
            })
            .collect()
    }

    pub fn metrics(&self, out: &mut Exposition) {
        let mut waiting = BTreeMap::new();
        for share in self.loaded.lock().values() {
            if let count @ 1.. = share.lock().dead_record_count() {
                *waiting.entry(share.key.group_id.clone()).or_insert(0) += count;
            }
        }
        self.dead_letter_groups.metrics(out, &waiting);
    }
}

type WriteResultReceiver = oneshot::Receiver<Result<(), ShareError>>;

/// Reads a share partition's state and makes it active.
async fn load(shares: Arc<SharePartitions>, loaded: Arc<LoadedShare>) {
    match restore(&shares, &loaded).await {
        Ok(partition) => {
            {
                let mut inner = loaded.lock();
                if !matches!(inner.state, State::Loading) {
                    return;
                }
                inner.state = State::Active(partition);
            }
            shares.tasks.spawn(boxed(expire_locks(
                Weak::clone(&shares.this),
                Arc::downgrade(&loaded),
                Arc::clone(&loaded.locks_changed),
            )));
            loaded.waiters.wake_all();
        }
        Err(error) => {
            tracing::debug!(
                "share partition {} could not be loaded: {error}",
                loaded.key
            );
            shares.drop_loaded(&loaded, error);
        }
    }
}

/// Returns the persisted state, with a start offset if the group has none yet.
///
/// Differs: a time-dependent start offset is persisted before any record is delivered. Kafka waits
/// for the first acknowledgement, so a new leader may pick a later offset and skip records.
async fn restore(
    shares: &SharePartitions,
    loaded: &LoadedShare,
) -> Result<SharePartition, ShareError> {
    let leader_epoch = loaded.partition.leader_epoch();
    let (read, log_epoch) =
        lost_writes::read_and_repair(&shares.persister, loaded, leader_epoch).await?;
    loaded.lock().persisted = resets::PersistedState::read(&read);

    let reset =
        (read.start_offset == UNINITIALIZED_START_OFFSET).then(|| offset_reset_of(shares, loaded));
    let start_offset = match reset {
        Some(reset) => initial_offset(shares, loaded, reset, log_epoch).await?,
        None => read.start_offset,
    };
    let partition = SharePartition::new(leader_epoch, start_offset, &read).map_err(|problem| {
        tracing::error!(
            "the share group state of {} is damaged: {problem}",
            loaded.key
        );
        ShareError {
            code: ErrorCode::UnknownServerError,
            message: Some(format!(
                "Failed to initialize the share partition {}",
                loaded.key
            )),
        }
    })?;

    if reset.is_some_and(|reset| reset != OffsetReset::Earliest) {
        shares
            .persist(loaded, &partition.write_state(Vec::new()))
            .await?;
    }

    Ok(partition)
}

fn offset_reset_of(shares: &SharePartitions, loaded: &LoadedShare) -> OffsetReset {
    let image = shares.replicas.image();
    let reset = image.configs.value(
        &ConfigResource::group(loaded.key.group_id.as_str()),
        "share.auto.offset.reset",
    );
    OffsetReset::parse(reset.unwrap_or("latest").trim())
}

/// Returns the start offset for a group with no stored offset, according to `reset`.
async fn initial_offset(
    shares: &SharePartitions,
    loaded: &LoadedShare,
    reset: OffsetReset,
    log_epoch: Option<i32>,
) -> Result<i64, ShareError> {
    let log = loaded.partition.leader_log(-1)?;
    match reset {
        OffsetReset::Earliest => Ok(log.log_start_offset()),
        OffsetReset::Latest => {
            // An earlier leader may have chosen a start offset that a power cut has lost, so the
            // group gets all records of the epochs that began after it had subscribed.
            let epoch_end = log_epoch.and_then(|epoch| log.end_offset_for_epoch(epoch));
            let latest = epoch_end.map_or(i64::MAX, |(_, end_offset)| end_offset);
            Ok(latest.min(log.high_watermark()))
        }
        OffsetReset::ByDuration(duration_ms) => {
            let timestamp = shares.clock.now_ms().saturating_sub(duration_ms).max(0);
            let found = match shares.remote_reads.as_ref().filter(|_| log.is_tiered()) {
                Some(reads) => {
                    let search = reads.offset_for_timestamp(
                        &loaded.partition,
                        timestamp,
                        tokio::time::Instant::now() + reads.search_timeout(),
                    );
                    // Avoid a partition-level REQUEST_TIMED_OUT, which consumers treat as fatal.
                    Box::pin(search).await.map_err(|code| {
                        if code == ErrorCode::RequestTimedOut {
                            ErrorCode::OffsetNotAvailable
                        } else {
                            code
                        }
                    })?
                }
                None => log
                    .look_up(move |log| log.offset_for_timestamp(timestamp))
                    .await
                    .map_err(|error| loaded.partition.read_error_code(&error))?,
            };

            let found = found
                .map(|found| found.offset)
                .filter(|&offset| offset < log.high_watermark());
            found.ok_or_else(|| {
                let message = format!(
                    "Offset for timestamp {timestamp} not found for topic partition: {}",
                    loaded.key
                );
                ShareError {
                    code: ErrorCode::OffsetNotAvailable,
                    message: Some(message),
                }
            })
        }
    }
}

/// Sends a share partition's queued writes to the coordinator, one at a time.
async fn write_all(shares: Arc<SharePartitions>, loaded: Arc<LoadedShare>) {
    loop {
        let (writes, request) = {
            let mut inner = loaded.lock();
            let writes = std::mem::take(&mut inner.writes);
            let State::Active(partition) = &inner.state else {
                inner.is_writing = false;
                break;
            };
            if writes.is_empty() {
                inner.is_writing = false;
                break;
            }

            let state_batches = writes
                .iter()
                .flat_map(|write| write.state_batches.iter().copied())
                .collect();
            (writes, partition.write_state(state_batches))
        };

        let result = shares.persist(&loaded, &request).await;
        let result = result.map_err(ShareError::from);
        if let Err(error) = &result {
            tracing::warn!(
                "the share group state of {} could not be written: {error}",
                loaded.key
            );
        }

        let settings = shares.settings(&loaded.key.group_id);
        {
            let mut inner = loaded.lock();
            if let State::Active(partition) = &mut inner.state {
                for transition in writes.iter().filter_map(|write| write.transition) {
                    partition.complete(
                        shares.clock.monotonic_ms(),
                        &settings,
                        transition,
                        result.is_ok(),
                    );
                }
            }
        }

        for answer in writes.into_iter().filter_map(|write| write.answer) {
            let _ = answer.send(result.clone());
        }

        loaded.waiters.wake_all();
        loaded.locks_changed.notify_one();

        if let Err(error) = result
            && is_fencing(error.code)
        {
            loaded.lock().is_writing = false;
            return shares.drop_loaded(&loaded, error);
        }
    }

    if !shares.sessions.has_group(&loaded.key.group_id) {
        shares.unload_after_writes(&loaded.key.group_id);
    }
}

/// Releases records when their locks expire, as long as the share partition exists. It runs after
/// the load and after each write, so it also finds the records that need dead letters.
async fn expire_locks(
    shares: Weak<SharePartitions>,
    loaded: Weak<LoadedShare>,
    locks_changed: Arc<Notify>,
) {
    loop {
        let next = {
            let (Some(shares), Some(loaded)) = (shares.upgrade(), loaded.upgrade()) else {
                return;
            };
            let settings = shares.settings(&loaded.key.group_id);
            let now_ms = shares.clock.monotonic_ms();
            let mut inner = loaded.lock();
            let State::Active(partition) = &mut inner.state else {
                return;
            };

            let expired = partition.expire_locks(now_ms, &settings);
            let next = partition.next_lock_expiry();

            if !inner.is_archiving && inner.dead_record_count() > 0 {
                inner.is_archiving = true;
                let _ = shares.request_archiving.send(Arc::clone(&loaded));
            }

            if !expired.is_empty() {
                shares.queue(
                    &loaded,
                    &mut inner,
                    StateWrite {
                        transition: None,
                        state_batches: expired,
                        answer: None,
                    },
                );
                drop(inner);
                loaded.waiters.wake_all();
            }

            next.map(|at| Duration::from_millis(at.saturating_sub(now_ms).max(1)))
        };

        tokio::select! {
            () = locks_changed.notified() => {}
            () = tokio::time::sleep(next.unwrap_or_default()), if next.is_some() => {}
        }
    }
}

impl Publisher for SharePartitions {
    fn name(&self) -> &str {
        "SharePartitions"
    }

    /// Drops the share partitions whose topics were deleted or that this broker no longer leads.
    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        self.dead_letter_groups.publish(delta, image);
        let broker_id = self.replicas.broker_id();
        let topics_changed =
            delta.deleted_topics().next().is_some() || delta.changed_topics().next().is_some();
        if topics_changed && !self.loaded.lock().is_empty() {
            let is_led = |share: &LoadedShare| {
                let topic = image.topics.topic_by_id(share.key.topic_id);
                topic
                    .and_then(|topic| topic.partition(share.key.partition))
                    .is_some_and(|partition| partition.leader == broker_id)
            };
            self.drop_where(|share| !is_led(share), ErrorCode::NotLeaderOrFollower);
        }
        if delta.features_changed() && image.features.level("share.version") < 1 {
            self.sessions.clear();
            self.drop_where(|_| true, ErrorCode::NotLeaderOrFollower);
        }
    }
}
