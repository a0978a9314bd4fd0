//! The share consumer, with the method names of Kafka's `KafkaShareConsumer`. The members of a
//! share group read the same partitions, and the broker delivers each record to one member at a
//! time until a member acknowledges it.
//!
//! Two tasks do the work: `membership` keeps this consumer a member of its group, `driver`
//! fetches and acknowledges. They and the caller share `state`. `in_flight` tracks the records
//! that the caller holds; `acknowledgements` and `requests` encode what it decided.
//!
//! Callers may drop any future of this module at any point: a record counts as in flight once it is
//! returned, and the broker delivers unacknowledged records again, to this member or another.
//!
//! Source: `ShareConsumerImpl`; KIP-932, KIP-1206 (limit of records), KIP-1222 (renewal).

mod acknowledgements;
mod acquired;
mod driver;
mod error;
mod in_flight;
mod membership;
mod requests;
mod session;
mod settings;
mod state;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, timeout_at};

pub use self::acknowledgements::AcknowledgeType;
pub use self::error::ShareConsumerError;
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

use self::settings::Settings;
use self::state::{PendingAcks, State};
use super::cluster::Cluster;
use super::config::ClientConfig;
use crate::admin::Results;
use crate::consumer::ConsumerRecord;
use crate::error::ClientError;

/// Kafka's default limit for closing a share consumer.
pub const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// A record and how often the broker has delivered it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareRecord {
    pub record: ConsumerRecord,
    /// 1 for the first delivery.
    pub delivery_count: i16,
}

/// Called with the outcome of acknowledgements: the partition, the ranges of offsets (first and
/// last) and the result. It runs on a background task and must not block.
pub type AcknowledgementCommitCallback =
    Box<dyn Fn(&TopicPartition, &[(i64, i64)], &Result<(), ClientError>) + Send + Sync>;

/// A partition together with its topic id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TopicIdPartition {
    topic_partition: TopicPartition,
    topic_id: Uuid,
}

impl TopicIdPartition {
    /// Returns the topic id and partition index, as responses identify it.
    fn key(&self) -> (Uuid, i32) {
        (self.topic_id, self.topic_partition.partition)
    }
}

/// The phases of closing, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ClosePhase {
    Open,
    /// The driver sends pending acknowledgements and ends its sessions.
    Acknowledging,
    /// The consumer leaves its group.
    Leaving,
}

/// The data that the handle and the tasks share.
struct Shared {
    cluster: Cluster,
    settings: Settings,
    member_id: String,
    state: Mutex<State>,
    /// Wakes callers: there are records or an error.
    ready: Notify,
    /// Wakes the driver: there is an assignment, a poll or an acknowledgement.
    wake: Notify,
    /// Wakes the membership task: the subscription changed or a poll began.
    group_wake: Notify,
    phase: watch::Sender<ClosePhase>,
    /// Poisoned once the callback has panicked, so that it is not called again.
    callback: std::sync::Mutex<Option<AcknowledgementCommitCallback>>,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Stores an error for the next poll, unless the same error is already pending.
    fn fail(&self, error: ShareConsumerError) {
        {
            let mut state = self.state();
            if !state.errors.contains(&error) {
                state.errors.push_back(error);
            }
        }
        self.ready.notify_waiters();
    }

    async fn reached(&self, phase: ClosePhase) {
        let _ = self
            .phase
            .subscribe()
            .wait_for(|reached| *reached >= phase)
            .await;
    }

    /// Reports the outcome of acknowledgements to the callback and to waiting commits.
    fn settle(&self, outgoing: PendingAcks, outcome: Result<(), ClientError>) {
        let PendingAcks {
            origin,
            acknowledgements,
            settled,
            ..
        } = outgoing;
        self.state()
            .in_flight
            .settled(&origin, &acknowledgements, outcome.is_ok());
        self.ready.notify_waiters();
        let partition = origin.0.topic_partition;
        if let Ok(callback) = self.callback.lock()
            && let Some(callback) = callback.as_ref()
        {
            callback(&partition, &acknowledgements.records(), &outcome);
        }
        if let Some(settled) = settled {
            // The caller may have stopped waiting.
            let _ = settled.send((partition, outcome));
        }
    }
}

/// Counts a running poll, and stops counting it when the poll ends or is dropped.
struct PollGuard<'a>(&'a Shared);

impl<'a> PollGuard<'a> {
    fn start(shared: &'a Shared) -> PollGuard<'a> {
        let mut state = shared.state();
        state.polls += 1;
        state.last_poll = Some(Instant::now());
        drop(state);
        shared.group_wake.notify_one();
        PollGuard(shared)
    }
}

impl Drop for PollGuard<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state();
        state.polls -= 1;
        state.last_poll = Some(Instant::now());
    }
}

/// A share consumer. Dropping it stops its tasks at once; [`ShareConsumer::close`] first sends
/// pending acknowledgements and leaves the group.
pub struct ShareConsumer {
    shared: Arc<Shared>,
    tasks: tokio::sync::Mutex<Option<[tokio::task::JoinHandle<()>; 2]>>,
}

impl ShareConsumer {
    /// Connects as [`Cluster::connect`] does. `config` is a consumer's, made with
    /// [`of_share_group`](crate::config::ClientConfigBuilder::of_share_group). Fails if a property
    /// is invalid or no bootstrap server answers.
    pub async fn new(config: &ClientConfig) -> Result<ShareConsumer, ShareConsumerError> {
        let settings = Settings::new(config)?;
        let cluster =
            Cluster::connect(config, &format!("consumer-{}-1", settings.group_id)).await?;
        Ok(ShareConsumer::start(settings, cluster))
    }

    /// Starts the tasks. Separate from the async `new`, so that it is compiled only once.
    #[inline(never)]
    fn start(settings: Settings, cluster: Cluster) -> ShareConsumer {
        let shared = Arc::new(Shared {
            cluster,
            settings,
            member_id: Uuid::random(&mut Random::from_entropy()).to_string(),
            state: Mutex::default(),
            ready: Notify::new(),
            wake: Notify::new(),
            group_wake: Notify::new(),
            phase: watch::Sender::new(ClosePhase::Open),
            callback: std::sync::Mutex::default(),
        });
        let tasks = [
            tokio::spawn(driver::run(Arc::clone(&shared))),
            tokio::spawn(membership::run(Arc::clone(&shared))),
        ];
        ShareConsumer {
            shared,
            tasks: tokio::sync::Mutex::new(Some(tasks)),
        }
    }

    /// Returns the cluster, for requests that this type has no method for.
    pub fn cluster(&self) -> &Cluster {
        &self.shared.cluster
    }

    /// Sets the callback for outcomes of acknowledgements; it replaces an earlier one.
    pub fn set_acknowledgement_commit_callback(
        &self,
        callback: Option<AcknowledgementCommitCallback>,
    ) {
        if let Ok(mut place) = self.shared.callback.lock() {
            *place = callback;
        }
    }

    /// Replaces the subscription. An empty list means the same as [`ShareConsumer::unsubscribe`].
    pub fn subscribe<S: Into<String>>(&self, topics: impl IntoIterator<Item = S>) {
        self.shared.state().subscription = topics.into_iter().map(Into::into).collect();
        self.shared.group_wake.notify_one();
        self.shared.wake.notify_one();
    }

    /// Drops the subscription and leaves the group.
    pub fn unsubscribe(&self) {
        self.subscribe([] as [String; 0]);
    }

    /// Returns the subscribed topics.
    pub fn subscription(&self) -> BTreeSet<String> {
        self.shared.state().subscription.clone()
    }

    /// Returns the next records, about `max.poll.records` of them, or none if `timeout` ends first.
    ///
    /// A poll accepts the records of the previous poll. With `share.acknowledgement.mode=explicit`
    /// it instead fails unless the caller has acknowledged all of them. It also returns errors that
    /// concern a partition's data; callers may poll again after any error.
    pub async fn poll(&self, timeout: Duration) -> Result<Vec<ShareRecord>, ShareConsumerError> {
        let deadline = Instant::now().checked_add(timeout);
        let settings = &self.shared.settings;
        let max = usize::try_from(settings.max_poll_records).unwrap_or(1);

        {
            let mut state = self.shared.state();
            if let Some(error) = state.errors.pop_front() {
                return Err(error);
            }

            if !settings.is_explicit {
                state.in_flight.accept_all();
            } else if !state.in_flight.is_all_acknowledged() {
                return Err(ShareConsumerError::InvalidState(
                    "All records must be acknowledged in explicit acknowledgement mode.",
                ));
            }

            if state.subscription.is_empty() {
                return Err(ShareConsumerError::InvalidState(
                    "Consumer is not subscribed to any topics.",
                ));
            }
        }

        let _polling = PollGuard::start(&self.shared);
        loop {
            let mut ready = std::pin::pin!(self.shared.ready.notified());
            ready.as_mut().enable();

            {
                let mut state = self.shared.state();
                if let Some(error) = state.errors.pop_front() {
                    return Err(error);
                }

                // Queue the previous poll's acknowledgements first, to keep them separate.
                state.send_acknowledged(self.deadline(), None);

                let has_renewals = state.in_flight.has_renewals();
                let records = if has_renewals {
                    state.in_flight.take_renewed()
                } else {
                    state.take(max, settings.is_explicit)?
                };
                if !records.is_empty() {
                    drop(state);
                    self.shared.wake.notify_one();
                    return Ok(records);
                }

                // The fetch may have contained only gaps, which are acknowledged too.
                state.send_acknowledged(self.deadline(), None);
                state.wants_records = !has_renewals;
            }

            self.shared.wake.notify_one();
            match deadline {
                Some(deadline) => tokio::select! {
                    biased;
                    () = &mut ready => {}
                    () = tokio::time::sleep_until(deadline) => return Ok(Vec::new()),
                },
                None => ready.await,
            }
        }
    }

    /// Returns the time until which the driver retries acknowledgements.
    fn deadline(&self) -> Instant {
        Instant::now() + self.shared.cluster.call_timeout()
    }

    /// Acknowledges a record of the last poll. The next poll, commit or close sends it to the
    /// broker. Fails if the record is not in flight or acknowledgement is not explicit.
    pub fn acknowledge(
        &self,
        record: &ShareRecord,
        acknowledge_type: AcknowledgeType,
    ) -> Result<(), ShareConsumerError> {
        let partition = TopicPartition::new(&*record.record.topic, record.record.partition);
        self.acknowledge_offset(&partition, record.record.offset, acknowledge_type)
    }

    /// As [`ShareConsumer::acknowledge`], but by offset, so it also works for a corrupt record.
    pub fn acknowledge_offset(
        &self,
        partition: &TopicPartition,
        offset: i64,
        acknowledge_type: AcknowledgeType,
    ) -> Result<(), ShareConsumerError> {
        if !self.shared.settings.is_explicit {
            return Err(ShareConsumerError::InvalidState(
                "Implicit acknowledgement of delivery is being used.",
            ));
        }
        match self
            .shared
            .state()
            .in_flight
            .acknowledge(partition, offset, acknowledge_type)
        {
            true => Ok(()),
            false => Err(ShareConsumerError::InvalidState(
                "The record cannot be acknowledged.",
            )),
        }
    }

    /// Sends pending acknowledgements and waits up to `timeout` for the outcome of each partition.
    /// Without explicit acknowledgement it first accepts all records of the last poll.
    pub async fn commit_sync(&self, timeout: Duration) -> Results<TopicPartition, ()> {
        let deadline = Instant::now()
            .checked_add(timeout)
            .unwrap_or_else(|| self.deadline());
        let (sender, mut settled) = mpsc::unbounded_channel();
        let partitions = self.commit(deadline, Some(&sender));
        drop(sender);
        let mut outcomes: Results<TopicPartition, ()> = BTreeMap::new();
        while let Ok(Some((partition, outcome))) = timeout_at(deadline, settled.recv()).await {
            // Acknowledgements of one partition may have gone to two brokers.
            match outcomes.get(&partition) {
                Some(Err(_)) => {}
                _ => drop(outcomes.insert(partition, outcome)),
            }
        }
        for partition in partitions {
            outcomes
                .entry(partition)
                .or_insert_with(|| Err(ErrorCode::RequestTimedOut.into()));
        }
        outcomes
    }

    /// Sends pending acknowledgements without waiting. Without explicit acknowledgement it first
    /// accepts all records of the last poll.
    pub fn commit_async(&self) {
        self.commit(self.deadline(), None);
    }

    fn commit(
        &self,
        deadline: Instant,
        settled: Option<&mpsc::UnboundedSender<state::AckResult>>,
    ) -> Vec<TopicPartition> {
        let mut state = self.shared.state();
        if !self.shared.settings.is_explicit {
            state.in_flight.accept_all();
        }
        let partitions = state.send_acknowledged(deadline, settled);
        drop(state);
        self.shared.wake.notify_one();
        partitions
    }

    /// Returns how long this consumer may hold acquired records, as a broker last reported it.
    pub fn acquisition_lock_timeout(&self) -> Option<Duration> {
        self.shared.state().acquisition_lock_timeout
    }

    /// Sends pending acknowledgements, releases all other records, leaves the group and closes all
    /// connections, within `timeout` (Kafka's default is [`CLOSE_TIMEOUT`]). Later calls do
    /// nothing.
    pub async fn close(&self, timeout: Duration) {
        let Some([driver, membership]) = self.tasks.lock().await.take() else {
            return;
        };
        let deadline = Instant::now()
            .checked_add(timeout)
            .unwrap_or_else(|| Instant::now() + CLOSE_TIMEOUT);
        self.shared.state().send_acknowledged(deadline, None);
        for (phase, mut task) in [
            (ClosePhase::Acknowledging, driver),
            (ClosePhase::Leaving, membership),
        ] {
            self.shared.phase.send_replace(phase);
            if timeout_at(deadline, &mut task).await.is_err() {
                task.abort();
                tracing::warn!("the share consumer closed before it could notify its brokers");
            }
        }
        self.shared.cluster.close();
    }
}

impl Drop for ShareConsumer {
    fn drop(&mut self) {
        self.shared.phase.send_replace(ClosePhase::Leaving);
    }
}
