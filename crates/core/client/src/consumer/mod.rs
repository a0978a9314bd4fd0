//! The consumer, with the method names of Kafka's `KafkaConsumer`.
//!
//! [`Consumer::poll`] only takes records from a buffer. Three tasks do the rest of the work, and
//! share `state` with the caller:
//! - `driver` finds positions and fetches records in advance, in fetch sessions (`fetch_session`).
//!   It reads committed offsets with `offsets`.
//! - `group`, or `membership` with `group.protocol=consumer`, keeps this consumer a member of its
//!   group. [`assignors`] divides the partitions among the members of a classic group.
//! - `commits` sends offset commits in order.
//!
//! All futures are cancel-safe: a position advances atomically with returning its records.
//!
//! Invariant: a rebalance revokes partitions only during a poll, when the caller has processed
//! everything it got before. So positions that are committed at that point, or by the timer, are
//! never ahead of the caller. `rebalance` has these rules. A caller that processes records
//! concurrently chooses the offsets itself (`stored`). `failures` decides which error to return.
//!
//! Source: `ClassicKafkaConsumer`, `AsyncKafkaConsumer`; KIP-227, KIP-320, KIP-345, KIP-429,
//! KIP-848.

pub(crate) mod aborted;
pub mod assignors;
mod commits;
mod driver;
mod error;
mod failures;
mod fetch_session;
pub(crate) mod fetched;
mod group;
mod hook;
mod membership;
mod new_partitions;
pub(crate) mod observer;
pub(crate) mod offsets;
pub(crate) mod partition_reader;
pub(crate) mod peek;
mod positions;
mod protocol;
mod rebalance;
mod seek_target;
mod seen_epochs;
mod settings;
mod state;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;

pub use self::error::ConsumerError;
pub use self::hook::{ConsumerEvent, RebalanceHook};
pub use self::settings::OffsetReset;
use self::settings::Settings;
use self::state::{State, Subscription};
use super::admin::Admin;
use super::cluster::{AutoCreate, Cluster, Topics};
pub use super::committed::OffsetAndMetadata;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::topic_partition::TopicPartition;

use super::config::ClientConfig;
use super::metadata::TopicMetadata;
pub use ottla_wire::protocol::batch::{RecordHeader, RecordRef, TimestampType};
use ottla_wire::protocol::messages::fetch_response::PartitionData;

use crate::error::ClientError;
use crate::retry::MAX_TIMEOUT;

/// A consumed record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerRecord {
    pub topic: Arc<str>,
    pub partition: i32,
    pub offset: i64,
    pub leader_epoch: Option<i32>,
    /// Milliseconds since the epoch; -1 if there is none.
    pub timestamp: i64,
    pub timestamp_type: TimestampType,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    /// The headers in order, including duplicate keys.
    pub headers: Vec<RecordHeader>,
}

/// A record that borrows its data instead of owning it.
#[derive(Clone, Copy, Debug)]
pub struct LentRecord<'a> {
    pub topic_partition: &'a TopicPartition,
    pub leader_epoch: Option<i32>,
    pub timestamp_type: TimestampType,
    pub record: RecordRef<'a>,
}

/// The identity with which offsets are committed in a transaction. A producer passes it to the
/// group's coordinator (KIP-447).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupMetadata {
    pub group_id: String,
    /// The generation, or the member's epoch with `group.protocol=consumer`; -1 outside a group.
    pub generation_id: i32,
    pub member_id: String,
    pub group_instance_id: Option<String>,
}

impl ConsumerGroupMetadata {
    /// Returns the metadata for a group that is only used to store offsets.
    pub fn new(group_id: impl Into<String>) -> ConsumerGroupMetadata {
        ConsumerGroupMetadata {
            group_id: group_id.into(),
            generation_id: -1,
            member_id: String::new(),
            group_instance_id: None,
        }
    }
}

/// An assignment change caused by a rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RebalanceEvent {
    /// The added partitions, reported at the end of each rebalance. Only this variant may be empty.
    Assigned(Vec<TopicPartition>),
    /// Partitions that were revoked cleanly, with a chance to commit their positions.
    Revoked(Vec<TopicPartition>),
    /// Removed without a commit: other members may already have them.
    Lost(Vec<TopicPartition>),
}

/// Called after each rebalance. It runs on a background task, so it must not block. A
/// [`RebalanceHook`] runs early enough to commit and to seek.
pub type RebalanceListener = Box<dyn Fn(&RebalanceEvent) + Send + Sync>;

type FetchObserver = Box<dyn Fn(&TopicPartition, i64, &PartitionData) + Send + Sync>;

/// The state that the handle and the tasks share.
struct Shared {
    cluster: Cluster,
    settings: Settings,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    /// Wakes callers when records, an error or a position are available.
    ready: Notify,
    /// Wakes the driver after an assignment, a seek or freed buffer space.
    wake: Notify,
    /// Wakes the group task after a subscription, a poll, a revoke permission or a topic change.
    group_wake: Notify,
    closing: watch::Sender<bool>,
    /// The queue of the [`commits`] task.
    commits: mpsc::UnboundedSender<commits::Commit>,
    /// Poisoned once the listener has panicked, so that it is not called again.
    listener: std::sync::Mutex<Option<RebalanceListener>>,
    fetch_observer: OnceLock<FetchObserver>,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Logs a rebalance event and passes it to the listener, unless it removes no partitions.
    fn notify_listener(&self, event: RebalanceEvent) {
        if let RebalanceEvent::Revoked(partitions) | RebalanceEvent::Lost(partitions) = &event
            && partitions.is_empty()
        {
            return;
        }

        tracing::info!(?event, "rebalanced");
        if let Ok(listener) = self.listener.lock()
            && let Some(listener) = listener.as_ref()
        {
            listener(&event);
        }
    }

    /// Returns the names of the subscribed topics; `None` without a subscription.
    fn subscribed_topics(&self) -> Option<BTreeSet<String>> {
        let state = self.state();
        match &state.subscription {
            _ if state.must_leave => None,
            Subscription::Topics(topics) => Some(topics.clone()),
            Subscription::Pattern(pattern) => {
                let metadata = self.cluster.metadata();
                let is_excluded =
                    |is_internal| is_internal && self.settings.exclude_internal_topics;
                let is_match = |name: &str| {
                    pattern.is_match(name).unwrap_or_else(|error| {
                        tracing::warn!(%error, "the subscribed pattern");
                        false
                    })
                };

                let matching = metadata
                    .topics
                    .values()
                    .filter(|topic| is_match(&topic.name) && !is_excluded(topic.is_internal));
                Some(matching.map(|topic| topic.name.clone()).collect())
            }
            Subscription::None | Subscription::ServerPattern(_) | Subscription::Manual => None,
        }
    }

    /// Returns whether subscribed topics may be auto-created. A pattern subscription must not
    /// recreate a deleted topic.
    fn auto_create(&self) -> AutoCreate {
        match self.state().subscription {
            Subscription::Pattern(_) | Subscription::ServerPattern(_) => AutoCreate::Never,
            Subscription::None | Subscription::Topics(_) | Subscription::Manual => {
                self.settings.auto_create
            }
        }
    }

    /// Waits until the consumer is closed or dropped.
    async fn closed(&self) {
        let _ = self.closing.subscribe().wait_for(|closing| *closing).await;
    }
}

/// Marks a poll as active until it ends or its future is dropped.
struct PollGuard<'a>(Option<&'a Shared>);

impl<'a> PollGuard<'a> {
    fn start(shared: &'a Shared, has_hook: bool) -> PollGuard<'a> {
        shared.state().begin_poll(has_hook);
        shared.group_wake.notify_one();
        PollGuard(Some(shared))
    }

    /// Ends the poll without releasing the lock used to take its records. Otherwise a rebalance
    /// could intervene and commit offsets of unprocessed records.
    fn end(mut self, state: &mut State) {
        self.0 = None;
        state.end_poll();
    }
}

impl Drop for PollGuard<'_> {
    fn drop(&mut self) {
        if let Some(shared) = self.0 {
            shared.state().end_poll();
        }
    }
}

/// Ends the consumer when one of its tasks stops early, through a panic or with its runtime.
struct TaskGuard(Arc<Shared>);

impl TaskGuard {
    fn spawn(
        shared: &Arc<Shared>,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> tokio::task::JoinHandle<()> {
        let guard = TaskGuard(Arc::clone(shared));
        tokio::spawn(async move {
            let _guard = guard;
            task.await
        })
    }
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        let error = ClientError::Closed("consumer's background task");
        self.0.fail_for_good(error.into());
    }
}

/// How long a poll waits before it repeats a lasting error. Without this, a loop that logs the
/// error and polls again would use a whole core.
const ERROR_REPEAT_INTERVAL: Duration = Duration::from_millis(100);

/// The default time limit for closing a consumer, as in Kafka.
pub const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
const TIME_RESERVED_FOR_LEAVE: Duration = Duration::from_millis(500);

/// A consumer. Dropping it ends its tasks without a commit, and without waiting for the group to be
/// left; [`Consumer::close`] does both. It works only as long as the runtime that created it.
pub struct Consumer {
    shared: Arc<Shared>,
    admin: Admin,
    tasks: tokio::sync::Mutex<Vec<tokio::task::JoinHandle<()>>>,
}

impl Consumer {
    /// Connects as [`Cluster::connect`] does. Fails if the properties are invalid or no bootstrap
    /// server responds.
    pub async fn new(config: &ClientConfig) -> Result<Consumer, ConsumerError> {
        let settings = Settings::new(config)?;
        let client_id = match &settings.group_id {
            Some(group) => format!("consumer-{group}-1"),
            None => "consumer-null-1".to_owned(),
        };
        let cluster = Cluster::connect(config, &client_id).await?;
        Ok(Consumer::start(settings, cluster))
    }

    /// Starts the tasks. Separate from the async [`Consumer::new`], so that it is compiled once.
    #[inline(never)]
    fn start(settings: Settings, cluster: Cluster) -> Consumer {
        let (commits, queue) = mpsc::unbounded_channel();
        let shared = Arc::new(Shared {
            cluster: cluster.clone(),
            state: Mutex::new(State::new(settings.commits_stored_offsets)),
            settings,
            clock: SystemClock::shared(),
            ready: Notify::new(),
            wake: Notify::new(),
            group_wake: Notify::new(),
            closing: watch::Sender::new(false),
            commits,
            listener: std::sync::Mutex::default(),
            fetch_observer: OnceLock::new(),
        });

        tokio::spawn(commits::run(Arc::clone(&shared), queue));
        let driver = TaskGuard::spawn(&shared, driver::run(Arc::clone(&shared)));
        let group = shared.settings.group_id.is_some().then(|| {
            if shared.settings.by_consumer_protocol {
                TaskGuard::spawn(&shared, membership::run(Arc::clone(&shared)))
            } else {
                TaskGuard::spawn(&shared, group::run(Arc::clone(&shared)))
            }
        });

        Consumer {
            shared,
            admin: Admin::new(cluster),
            tasks: tokio::sync::Mutex::new(group.into_iter().chain([driver]).collect()),
        }
    }

    /// Returns the cluster, for requests that have no method here.
    pub fn cluster(&self) -> &Cluster {
        &self.shared.cluster
    }

    /// Sets the listener for all subsequent rebalances.
    pub fn set_rebalance_listener(&self, listener: RebalanceListener) {
        if let Ok(mut current) = self.shared.listener.lock() {
            *current = Some(listener);
        }
    }

    pub(crate) fn set_fetch_observer(&self, observer: FetchObserver) {
        let _ = self.shared.fetch_observer.set(observer);
    }

    /// Reads topics as a member of the group. This replaces any earlier subscription or assignment.
    /// Without topics it is the same as [`Consumer::unsubscribe`].
    pub fn subscribe<S: Into<String>>(
        &self,
        topics: impl IntoIterator<Item = S>,
    ) -> Result<(), ConsumerError> {
        let topics: BTreeSet<String> = topics.into_iter().map(Into::into).collect();
        if topics.is_empty() {
            self.unsubscribe();
            return Ok(());
        }
        self.subscribe_to(Subscription::Topics(topics))
    }

    /// Subscribes to all current and future topics whose whole name matches a regex.
    pub fn subscribe_pattern(&self, pattern: &str) -> Result<(), ConsumerError> {
        let pattern =
            Pattern::whole(pattern).map_err(|error| ConsumerError::Pattern(error.to_string()))?;
        self.subscribe_to(Subscription::Pattern(pattern))
    }

    /// Reads all topics that match a regular expression in RE2's syntax, which the group's
    /// coordinator evaluates. This needs `group.protocol=consumer`.
    pub fn subscribe_server_pattern(&self, pattern: &str) -> Result<(), ConsumerError> {
        if !self.shared.settings.by_consumer_protocol {
            return Err(ConsumerError::ClassicProtocol);
        }
        self.subscribe_to(Subscription::ServerPattern(pattern.to_owned()))
    }

    fn subscribe_to(&self, subscription: Subscription) -> Result<(), ConsumerError> {
        if self.shared.settings.group_id.is_none() {
            return Err(ConsumerError::NoGroup);
        }

        let mut state = self.shared.state();
        state.check_usable()?;
        if matches!(state.subscription, Subscription::Manual) {
            state.assign([]);
        }
        if self.shared.settings.avoids_skipping {
            state.new_partitions.subscribe(&subscription);
        }
        state.subscription = subscription;
        state.error = None;
        drop(state);

        self.shared.group_wake.notify_one();
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Stops reading and leaves the group.
    pub fn unsubscribe(&self) {
        let mut state = self.shared.state();
        state.end_subscription(Subscription::None);
        state.assign([]);
        drop(state);
        self.shared.group_wake.notify_one();
    }

    /// Assigns these partitions manually, replacing any earlier subscription or assignment.
    pub fn assign(&self, partitions: impl IntoIterator<Item = TopicPartition>) {
        let mut state = self.shared.state();
        state.end_subscription(Subscription::Manual);
        state.assign(partitions);
        drop(state);
        self.shared.group_wake.notify_one();
        self.shared.wake.notify_one();
    }

    /// Returns the partitions that are assigned now.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.shared.state().assigned().keys().cloned().collect()
    }

    /// Returns the member id and generation (or member epoch), if the consumer is in a group.
    pub fn group_member(&self) -> Option<(String, i32)> {
        let state = self.shared.state();
        let member = &state.member;
        let is_in_group = member.generation >= 0 && !member.id.is_empty();
        is_in_group.then(|| (member.id.clone(), member.generation))
    }

    /// Returns the group metadata for a transactional offset commit. Fails without a group. A
    /// fenced member keeps its old generation until it rejoins, so that commits for lost partitions
    /// are rejected.
    pub fn group_metadata(&self) -> Result<ConsumerGroupMetadata, ConsumerError> {
        let settings = &self.shared.settings;
        let group_id = settings.group_id.clone().ok_or(ConsumerError::NoGroup)?;

        let state = self.shared.state();
        let member = if matches!(state.subscription, Subscription::Manual) {
            state::Member::default()
        } else {
            state.last_member.clone()
        };

        Ok(ConsumerGroupMetadata {
            group_id,
            generation_id: member.generation,
            member_id: member.id,
            group_instance_id: settings.group_instance_id.clone(),
        })
    }

    /// Returns the next records, at most `max.poll.records` and in order for each partition, or
    /// none if there are none within `timeout`. This moves the positions past them.
    ///
    /// The call may be repeated after an error, unless [`Consumer::is_fatal`] says otherwise. While
    /// a partition cannot be read, polls return the records of the others, or else its error. A
    /// seek clears that error, and a pause suspends it.
    pub async fn poll(&self, timeout: Duration) -> Result<Vec<ConsumerRecord>, ConsumerError> {
        let deadline = Instant::now().checked_add(timeout);
        self.poll_until(deadline, false, State::take, Vec::is_empty)
            .await
    }

    /// Waits for one record. This is slower than [`Consumer::poll`], which takes many at once.
    pub async fn recv(&self) -> Result<ConsumerRecord, ConsumerError> {
        loop {
            let take_one = |state: &mut State, _| state.take(1);
            let mut records = self
                .poll_until(None, false, take_one, Vec::is_empty)
                .await?;
            if let Some(record) = records.pop() {
                return Ok(record);
            }
        }
    }

    /// Returns the results of [`Consumer::recv`] as a stream, which ends after a fatal error. It
    /// holds no records, so dropping it loses none.
    pub fn stream(
        &self,
    ) -> impl Stream<Item = Result<ConsumerRecord, ConsumerError>> + Send + Unpin + '_ {
        let results = futures_util::stream::unfold(false, move |has_ended: bool| async move {
            if has_ended {
                return None;
            }
            let result = self.recv().await;
            let is_last = result.as_ref().is_err_and(|error| self.is_fatal(error));
            Some((result, is_last))
        });
        Box::pin(results.fuse())
    }

    /// Like [`Consumer::poll`], but passes borrowed records to `visit` without allocating. Visits
    /// whole batches until `max.poll.records` is reached, and returns the record count. `visit`
    /// must be fast and must not call this consumer. If a partly visited batch is corrupt, this or
    /// the next poll fails.
    pub async fn poll_visit(
        &self,
        timeout: Duration,
        mut visit: impl FnMut(&LentRecord<'_>),
    ) -> Result<usize, ConsumerError> {
        let deadline = Instant::now().checked_add(timeout);
        self.poll_until(
            deadline,
            false,
            |state, max| state.visit(max, &mut visit),
            |count| *count == 0,
        )
        .await
    }

    /// Calls `take` under the state's lock until it returns something. Otherwise returns a lasting
    /// error, or an empty result at `deadline`, if there is one.
    async fn poll_until<T: Default>(
        &self,
        deadline: Option<Instant>,
        has_hook: bool,
        mut take: impl FnMut(&mut State, usize) -> Result<T, ConsumerError>,
        is_nothing: impl Fn(&T) -> bool,
    ) -> Result<T, ConsumerError> {
        self.shared.auto_commit_if_due();
        let polling = PollGuard::start(&self.shared, has_hook);

        loop {
            // Register before looking at the buffer, to avoid a lost wake-up.
            let mut ready = std::pin::pin!(self.shared.ready.notified());
            ready.as_mut().enable();

            let mut wake_at = deadline;
            {
                let mut state = self.shared.state();
                let records = take(&mut state, self.shared.settings.max_poll_records)?;
                if !is_nothing(&records) {
                    polling.end(&mut state);
                    drop(state);
                    self.shared.wake.notify_one();
                    return Ok(records);
                }

                if state.lasting_error().is_some() {
                    let due = state.repeat_error_at.unwrap_or_else(Instant::now);
                    wake_at = Some(deadline.map_or(due, |deadline| deadline.min(due)));
                }
            }

            // Wake the driver: `take` may have freed buffer space without returning records.
            self.shared.wake.notify_one();
            let is_due = match wake_at {
                Some(at) => tokio::time::timeout_at(at, ready).await.is_err(),
                None => {
                    ready.await;
                    false
                }
            };

            if is_due {
                let mut state = self.shared.state();
                if let Some(error) = state.lasting_error() {
                    state.repeat_error_at = Some(Instant::now() + ERROR_REPEAT_INTERVAL);
                    return Err(error);
                }
                if wake_at == deadline {
                    return Ok(T::default());
                }
            }

            self.shared.auto_commit_if_due();
        }
    }

    /// Returns the offsets that the group has committed; partitions without one are left out.
    ///
    /// As in Kafka, a partitioned former coordinator can return stale offsets. After aborting a
    /// transaction, seek to its first record instead of the committed offsets.
    pub async fn committed(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, OffsetAndMetadata>, ConsumerError> {
        self.shared.state().check_usable()?;
        offsets::committed(&self.shared, partitions).await
    }

    /// Returns a topic's partitions. Creates the topic if `allow.auto.create.topics` and the broker
    /// allow it.
    pub async fn partitions_for(&self, topic: &str) -> Result<Arc<TopicMetadata>, ConsumerError> {
        self.shared.state().check_usable()?;
        let auto_create = self.shared.settings.auto_create;
        Ok(self.shared.cluster.topic(topic, auto_create).await?)
    }

    /// Returns the names of all topics.
    pub async fn list_topics(&self) -> Result<Vec<String>, ConsumerError> {
        self.shared.state().check_usable()?;
        let cluster = &self.shared.cluster;
        let response = cluster.refresh(Topics::All, AutoCreate::Never).await?;
        let names = response.topics.into_iter().filter_map(|topic| topic.name);
        Ok(names.collect())
    }

    /// Closes the consumer: waits for commits in progress, commits the positions if commits are
    /// automatic, leaves the group unless this is a static member, and closes all connections.
    /// Takes at most `timeout`, a small part of which is reserved for leaving; [`CLOSE_TIMEOUT`] is
    /// Kafka's default. Returns an error if a commit failed; a failure to leave the group is only
    /// logged. Closing it again does nothing. Other calls that return a [`ConsumerError`] fail from
    /// now on, including a waiting poll.
    pub async fn close(&self, timeout: Duration) -> Result<(), ConsumerError> {
        let timeout = timeout.min(MAX_TIMEOUT);
        let deadline = Instant::now() + timeout;
        let mut tasks = self.tasks.lock().await;
        if *self.shared.closing.borrow() {
            return Ok(());
        }
        self.shared
            .fail_for_good(ClientError::Closed("consumer").into());

        // Even a commit without positions waits for the commits that are in progress.
        let mut outcome = Ok(());
        if self.shared.settings.group_id.is_some() {
            let auto_commit = self.shared.settings.auto_commit_interval.is_some();
            let positions = |state: &State| {
                if auto_commit && !state.is_waiting_to_join() {
                    state.positions()
                } else {
                    state::Positions::new()
                }
            };
            let commit_timeout = timeout - (timeout / 4).min(TIME_RESERVED_FOR_LEAVE);
            outcome = self.shared.commit(positions, commit_timeout).await;
        }

        // On this signal the group task leaves the group, and the driver ends its fetch sessions.
        self.shared.closing.send_replace(true);
        for mut task in tasks.drain(..) {
            if tokio::time::timeout_at(deadline, &mut task).await.is_err() {
                task.abort();
                tracing::warn!(
                    "the consumer closed before leaving its group; the coordinator will wait for \
                     the session timeout"
                );
            }
        }

        self.shared.cluster.close();
        outcome
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.shared.closing.send_replace(true);
    }
}
