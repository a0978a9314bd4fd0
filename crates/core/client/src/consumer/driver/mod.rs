//! The consumer's background task, which resolves positions and prefetches records.
//!
//! On every state change the driver starts each partition's next step: a metadata refresh, a
//! committed offset lookup, an offset reset, a validation, or a fetch batched by leader.
//!
//! Invariants: one fetch at a time per broker. While a partition has [`MAX_BUFFERED_FETCHES`]
//! buffered responses, nothing is fetched from its leader, which could park a fetch for idle
//! partitions. If the caller polls by partition, the others are still fetched, but with no wait.
//!
//! Source: `Fetcher`, `OffsetsRequestManager`, `AbstractFetch`; KIP-227, KIP-320, KIP-516 (topic
//! ids), KIP-951.

mod fetching;
mod positions;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    FetchResponse, MetadataResponse, OffsetForLeaderEpochResponse,
};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::fetch_session::FetchSession;
use super::seek_target::{self, OffsetQuery, SeekTarget};
use super::seen_epochs::SeenEpochs;
use super::state::{FetchPrerequisite, MAX_BUFFERED_FETCHES, PartitionState, Subscription};
use super::{ConsumerError, Shared, offsets};
use crate::cluster::{AutoCreate, CoordinatorKind, Topics};
use crate::error::ClientError;
use crate::metadata::Metadata;
use crate::pool::Use;
use crate::retry::Recovery;

/// The state of a partition when a request about it was made.
#[derive(Clone, Debug)]
struct PartitionRequest {
    partition: TopicPartition,
    serial: u64,
    offset: i64,
    offset_epoch: Option<i32>,
    leader_epoch: i32,
    topic_id: Uuid,
    is_for_follower: bool,
    /// The partition's end offset in the last response.
    end_offset: Option<i64>,
}

/// The result of one of the driver's requests. `asked` holds the partitions that it was about.
enum JobResult {
    Metadata {
        /// `None` if all topics were requested.
        names: Option<BTreeSet<String>>,
        result: Result<MetadataResponse, ClientError>,
    },
    Committed {
        asked: Vec<PartitionRequest>,
        result: Result<offsets::GroupOffsets, ClientError>,
    },
    Reset {
        asked: Vec<PartitionRequest>,
        result: Result<seek_target::ResolvedOffsets, ClientError>,
    },
    Validated {
        asked: Vec<PartitionRequest>,
        result: Result<Option<OffsetForLeaderEpochResponse>, ClientError>,
    },
    Fetched {
        broker: i32,
        asked: Vec<PartitionRequest>,
        session: FetchSession,
        /// `None` if the fetch was interrupted.
        result: Option<Result<FetchResponse, ClientError>>,
    },
}

impl PartitionRequest {
    fn new(
        partition: &TopicPartition,
        assigned: &PartitionState,
        leader_epoch: i32,
    ) -> PartitionRequest {
        PartitionRequest {
            partition: partition.clone(),
            serial: assigned.serial,
            offset: assigned.fetch_offset,
            offset_epoch: assigned.offset_epoch,
            leader_epoch,
            topic_id: assigned.topic_id,
            is_for_follower: false,
            end_offset: assigned
                .high_watermark
                .filter(|_| assigned.answered_at.is_some()),
        }
    }

    /// Returns whether the last response showed no records after the fetch offset.
    fn is_caught_up(&self) -> bool {
        self.end_offset.is_some_and(|end| end <= self.offset)
    }

    /// Returns whether the leader has changed or the topic was recreated since the request.
    fn is_superseded(&self, assigned: &PartitionState) -> bool {
        let has_new_leader = self.leader_epoch >= 0
            && assigned
                .leader
                .is_some_and(|(_, epoch)| epoch > self.leader_epoch);
        has_new_leader || (!self.topic_id.is_zero() && self.topic_id != assigned.topic_id)
    }
}

/// The next requests for the assigned partitions, grouped by broker.
#[derive(Default)]
struct RequestPlan {
    /// Topics whose metadata is missing, too old or without a leader.
    unknown: BTreeSet<String>,
    /// Whether any partition's metadata is inconsistent with its position.
    is_outdated: bool,
    committed: Vec<PartitionRequest>,
    resets: BTreeMap<i32, Vec<(PartitionRequest, SeekTarget)>>,
    validations: BTreeMap<i32, Vec<PartitionRequest>>,
    fetches: BTreeMap<i32, Vec<PartitionRequest>>,
    /// Brokers that get no fetch until the caller has consumed their buffered responses.
    full: HashSet<i32>,
    /// Whether a partition has just failed, because it has no offset and no reset policy.
    has_failure: bool,
    /// The earliest time at which a delayed partition is due.
    next: Option<Instant>,
}

struct InFlightFetch {
    /// The serial numbers of the fetched partitions, if adding a partition may interrupt the fetch.
    serials: Option<HashSet<u64>>,
    interrupt: Arc<Notify>,
}

/// The fetch interval for caught-up partitions while other partitions' buffers are full.
const IDLE_FETCH_INTERVAL: Duration = Duration::from_millis(100);

struct Driver {
    shared: Arc<Shared>,
    jobs: JoinSet<JobResult>,
    fetching: HashMap<i32, InFlightFetch>,
    /// When the last fetch from each broker ended.
    fetched_at: HashMap<i32, Instant>,
    /// The sessions of brokers to which no fetch is in flight.
    sessions: HashMap<i32, FetchSession>,
    metadata_in_flight: bool,
    metadata_is_outdated: bool,
    /// When the client last requested the topics of a subscription, and which topics these were.
    subscribed_at: Option<Instant>,
    subscribed: Option<BTreeSet<String>>,
}

/// Runs until the consumer is closed.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut driver = Driver {
        shared: Arc::clone(&shared),
        jobs: JoinSet::new(),
        fetching: HashMap::new(),
        fetched_at: HashMap::new(),
        sessions: HashMap::new(),
        metadata_in_flight: false,
        metadata_is_outdated: false,
        subscribed_at: None,
        subscribed: None,
    };

    let mut incarnation = shared.cluster.incarnation();
    shared.state().incarnation = incarnation;
    loop {
        let next = driver.start_jobs();
        tokio::select! {
            biased;
            () = shared.closed() => break,
            () = shared.cluster.replaced(incarnation) => {
                incarnation = shared.cluster.incarnation();
                shared.state().move_to_cluster(incarnation);
                driver.subscribed_at = None;
            }
            Some(done) = driver.jobs.join_next(), if !driver.jobs.is_empty() => {
                if let Ok(outcome) = done {
                    driver.finish(outcome);
                }
            }
            () = shared.wake.notified() => {}
            () = tokio::time::sleep_until(next) => {}
        }
    }

    driver.end_sessions().await;
    if shared.settings.polls_by_partition {
        // A partition reader is dropped without a close, so end the fetch that the broker parked.
        shared.cluster.close();
    }
}

/// The timeout for closing fetch sessions. Those that stay open expire on the broker.
const SESSION_CLOSE_TIMEOUT: Duration = Duration::from_millis(100);

impl Driver {
    async fn end_sessions(&mut self) {
        let mut closing = JoinSet::new();
        for (broker, session) in self.sessions.drain() {
            let Some(request) = session.final_request() else {
                continue;
            };
            let shared = Arc::clone(&self.shared);
            closing.spawn(async move {
                if let Ok(connection) = shared.cluster.connection(broker, Use::Fetch).await {
                    drop(connection.send(&request).await);
                }
            });
        }

        let all = async { while closing.join_next().await.is_some() {} };
        drop(tokio::time::timeout(SESSION_CLOSE_TIMEOUT, all).await);
    }

    /// Starts all jobs that are ready. Returns the next wake-up time.
    fn start_jobs(&mut self) -> Instant {
        let now = Instant::now();
        let (plan, subscription) = self.plan_requests(now);
        self.metadata_is_outdated = plan.is_outdated;
        if plan.has_failure {
            self.shared.ready.notify_waiters();
        }

        let max_age = self.shared.settings.metadata_max_age;
        let latest = now + max_age.clamp(Duration::from_millis(100), Duration::from_secs(60));
        let metadata_due = self.request_metadata(&subscription, plan.unknown, now);
        let mut next = latest.min(plan.next.unwrap_or(latest)).min(metadata_due);

        if !plan.committed.is_empty() {
            self.start_committed_lookup(plan.committed);
        }
        for (leader, wanted) in plan.resets {
            self.start_reset(leader, wanted);
        }
        for (leader, asked) in plan.validations {
            self.start_validation(leader, asked);
        }
        for (broker, asked) in plan.fetches {
            let is_full = plan.full.contains(&broker);
            self.start_fetch(broker, asked, is_full, now, &mut next);
        }
        next
    }

    /// Decides each partition's next request under the state's lock. Also returns the subscription
    /// whose metadata is needed.
    fn plan_requests(&self, now: Instant) -> (RequestPlan, Subscription) {
        let shared = &self.shared;
        let mut state = shared.state();
        let metadata = shared.cluster.metadata();

        for partition in state.recreated_partitions(&metadata) {
            tracing::warn!(
                %partition,
                "the topic was deleted and created again: the position is reset"
            );
            state.clear_position(&partition, FetchPrerequisite::PolicyForNew);
        }

        let mut plan = RequestPlan::default();
        let (partitions, epochs) = state.assigned_with_epochs();
        for (partition, assigned) in partitions {
            plan.choose_leader(shared, &metadata, epochs, partition, assigned);
            plan.add(shared, &metadata, partition, assigned, now);
        }
        (plan, state.watched())
    }

    fn start_committed_lookup(&mut self, asked: Vec<PartitionRequest>) {
        let shared = Arc::clone(&self.shared);
        self.jobs.spawn(async move {
            let partitions: Vec<_> = asked.iter().map(|asked| asked.partition.clone()).collect();
            let result = offsets::try_fetch_for_start(&shared, &partitions).await;
            JobResult::Committed { asked, result }
        });
    }

    fn start_reset(&mut self, leader: i32, wanted: Vec<(PartitionRequest, SeekTarget)>) {
        let shared = Arc::clone(&self.shared);
        self.jobs.spawn(async move {
            let queries: Vec<OffsetQuery> = wanted
                .iter()
                .map(|(asked, target)| OffsetQuery {
                    partition: asked.partition.clone(),
                    leader_epoch: asked.leader_epoch,
                    target: *target,
                })
                .collect();
            let result = seek_target::resolve_offsets(&shared, leader, &queries).await;

            let asked = wanted.into_iter().map(|(asked, _)| asked).collect();
            JobResult::Reset { asked, result }
        });
    }

    fn start_validation(&mut self, leader: i32, asked: Vec<PartitionRequest>) {
        let shared = Arc::clone(&self.shared);
        self.jobs.spawn(async move {
            let result = positions::fetch_epoch_ends(&shared, leader, &asked).await;
            JobResult::Validated { asked, result }
        });
    }

    /// Starts a fetch from a broker, unless it has to wait. `is_full` means that another of the
    /// broker's partitions has a full buffer. Lowers `next` if the fetch is due at a later time.
    fn start_fetch(
        &mut self,
        broker: i32,
        asked: Vec<PartitionRequest>,
        is_full: bool,
        now: Instant,
        next: &mut Instant,
    ) {
        if let Some(in_flight) = self.fetching.get(&broker) {
            // A partition that the parked fetch lacks should not wait for `fetch.max.wait.ms`.
            if let Some(serials) = &in_flight.serials
                && asked.iter().any(|asked| !serials.contains(&asked.serial))
            {
                in_flight.interrupt.notify_one();
            }
            return;
        }

        let by_partition = self.shared.settings.polls_by_partition;
        if is_full && !by_partition {
            return;
        }

        // With a full buffer, fetches do not wait on the broker. If they would come back empty,
        // they need a pause in between to avoid a busy loop.
        if is_full && asked.iter().all(PartitionRequest::is_caught_up) {
            let due = self
                .fetched_at
                .get(&broker)
                .map_or(now, |at| *at + IDLE_FETCH_INTERVAL);
            if due > now {
                *next = due.min(*next);
                return;
            }
        }

        // The lag is unknown until a response has given the end offset.
        let lacks_lag = by_partition && asked.iter().any(|asked| asked.end_offset.is_none());
        let skips_wait = lacks_lag || is_full;
        let wait = if skips_wait {
            Duration::ZERO
        } else {
            self.shared.settings.fetch_max_wait
        };

        let interrupt = Arc::new(Notify::new());
        let in_flight = InFlightFetch {
            serials: (by_partition && !skips_wait)
                .then(|| asked.iter().map(|asked| asked.serial).collect()),
            interrupt: Arc::clone(&interrupt),
        };
        self.fetching.insert(broker, in_flight);

        let mut session = self.sessions.remove(&broker).unwrap_or_default();
        if lacks_lag {
            // Only a full fetch response includes unchanged partitions.
            session.failed();
        }

        let shared = Arc::clone(&self.shared);
        self.jobs.spawn(async move {
            let result = fetching::fetch(&shared, broker, &asked, &mut session, wait, &interrupt)
                .await
                .transpose();
            JobResult::Fetched {
                broker,
                asked,
                session,
                result,
            }
        });
    }

    /// Requests metadata for subscribed topics, and for those that are leaderless or stale. Returns
    /// when to check again.
    fn request_metadata(
        &mut self,
        subscription: &Subscription,
        mut wanted: BTreeSet<String>,
        now: Instant,
    ) -> Instant {
        let max_age = self.shared.settings.metadata_max_age;
        let is_new_subscription = self.shared.state().new_partitions.needs_metadata;
        // `None` needs no metadata, `Some(None)` all topics, and `Some(Some(_))` the named ones.
        let subscribed = match subscription {
            Subscription::Topics(topics) => Some(Some(topics.clone())),
            // A pattern subscription needs metadata for all topics.
            Subscription::Pattern(_) => Some(None),
            // One listing tells the topics that exist now from those that are created later.
            Subscription::ServerPattern(_) if is_new_subscription => Some(None),
            Subscription::None | Subscription::ServerPattern(_) | Subscription::Manual => None,
        };

        let subscribed_at = self.subscribed_at.filter(|_| subscribed.is_some());
        let mut wants_all_topics = false;
        if let Some(subscribed) = subscribed {
            let is_stale = self.subscribed_at.is_none_or(|at| now >= at + max_age)
                || self.subscribed != subscribed
                || is_new_subscription;
            match subscribed {
                Some(topics) if is_stale => wanted.extend(topics),
                Some(topics) => wanted.extend(
                    topics
                        .into_iter()
                        .filter(|topic| self.shared.cluster.metadata().topic(topic).is_none()),
                ),
                None => wants_all_topics = is_stale,
            }
        }

        let next_check = subscribed_at
            .map_or(now + max_age, |at| at + max_age)
            .max(now + Duration::from_millis(50));
        if self.metadata_in_flight || (wanted.is_empty() && !wants_all_topics) {
            return next_check;
        }
        let allowed_at = self.shared.cluster.next_refresh();
        if allowed_at > now {
            return allowed_at;
        }

        self.metadata_in_flight = true;
        let shared = Arc::clone(&self.shared);
        self.jobs.spawn(async move {
            let names: Vec<String> = wanted.iter().cloned().collect();
            let (topics, auto_create) = if wants_all_topics {
                (Topics::All, AutoCreate::Never)
            } else {
                (Topics::Named(&names), shared.auto_create())
            };
            let result = shared.cluster.refresh(topics, auto_create).await;
            JobResult::Metadata {
                names: (!wants_all_topics).then_some(wanted),
                result,
            }
        });
        next_check
    }

    fn finish(&mut self, outcome: JobResult) {
        match outcome {
            JobResult::Metadata { names, result } => self.finish_metadata(names, result),
            JobResult::Committed { asked, result } => self.finish_committed(asked, result),
            JobResult::Reset { asked, result } => self.finish_reset(asked, result),
            JobResult::Validated { asked, result } => self.finish_validation(asked, result),
            JobResult::Fetched {
                broker,
                asked,
                mut session,
                result,
            } => {
                self.fetching.remove(&broker);
                self.fetched_at.insert(broker, Instant::now());
                match result {
                    Some(result) => self.finish_fetch(asked, &mut session, result),
                    None => session.failed(),
                }
                self.sessions.insert(broker, session);
            }
        }
    }

    /// Handles the result of a metadata refresh. `names` is `None` if the topics were not requested
    /// by name.
    fn finish_metadata(
        &mut self,
        names: Option<BTreeSet<String>>,
        result: Result<MetadataResponse, ClientError>,
    ) {
        self.metadata_in_flight = false;

        let mut failed = self.metadata_is_outdated;
        match result {
            Err(error) => {
                if !error.recovery().is_retriable() {
                    self.shared.fail(error.into());
                }
                failed = true;
            }
            Ok(response) => {
                failed |= self.report_topic_errors(&response, names.is_some());
                self.note_subscription_refresh(names.as_ref(), &response);
            }
        }

        self.shared.cluster.back_off_refresh(failed);
        self.shared.group_wake.notify_one();
    }

    /// Logs the errors of the topics in a response, and passes on the permanent ones if the topics
    /// were requested `by_name`. Returns whether any topic has an error or lacks a leader.
    fn report_topic_errors(&self, response: &MetadataResponse, by_name: bool) -> bool {
        let mut failed = false;
        for topic in &response.topics {
            let Some(name) = &topic.name else { continue };
            let code = ErrorCode::from_code(topic.error_code);
            if !code.is_error() {
                failed |= topic
                    .partitions
                    .iter()
                    .any(|partition| partition.leader_id < 0);
                continue;
            }

            failed = true;
            if self.is_read_only_by_others(name) {
                continue;
            }

            tracing::warn!("Error while fetching metadata: {{{name}={}}}", code.name());
            // Other errors may be transient, such as a policy that blocks auto-creation.
            let is_final = matches!(
                code,
                ErrorCode::InvalidTopicException | ErrorCode::TopicAuthorizationFailed
            );
            if is_final && by_name {
                self.shared.fail(ClientError::from(code).into());
            }
        }
        failed
    }

    /// Records that the subscription's metadata is fresh, if the request covered all of it. `names`
    /// is `None` after a request for all topics.
    fn note_subscription_refresh(
        &mut self,
        names: Option<&BTreeSet<String>>,
        response: &MetadataResponse,
    ) {
        let state = &mut *self.shared.state();
        self.subscribed = match state.watched() {
            Subscription::Topics(topics)
                if names.is_some_and(|names| names.is_superset(&topics)) =>
            {
                Some(topics)
            }
            Subscription::Pattern(_) | Subscription::ServerPattern(_) if names.is_none() => None,
            _ => return,
        };
        self.subscribed_at = Some(Instant::now());

        if self.shared.settings.avoids_skipping {
            state
                .new_partitions
                .note_metadata(&state.subscription, response);
        }
    }

    /// Returns whether only other members subscribe to a topic, so that its errors can be ignored.
    fn is_read_only_by_others(&self, topic: &str) -> bool {
        let state = self.shared.state();
        state.group_topics.contains(topic) && !state.subscription.covers(topic)
    }

    /// Invalidates the cached metadata that an error shows to be stale.
    fn recover(&self, error: &ClientError, topic: Option<&str>) {
        let cluster = &self.shared.cluster;
        match (error.recovery(), topic, &self.shared.settings.group_id) {
            (Recovery::RefreshMetadata, Some(topic), _) => cluster.expire_topic(topic),
            (Recovery::RefreshMetadata | Recovery::FindCoordinator, _, Some(group)) => {
                cluster.forget_coordinator(CoordinatorKind::Group, group);
            }
            _ => {}
        }
    }
}

impl RequestPlan {
    /// Decides which broker counts as a partition's leader, and whether that needs newer metadata.
    fn choose_leader(
        &mut self,
        shared: &Shared,
        metadata: &Metadata,
        epochs: &mut SeenEpochs,
        partition: &TopicPartition,
        assigned: &mut PartitionState,
    ) {
        let topic = metadata.topic(&partition.topic);
        // The leader of a topic with another id is not adopted, because the metadata may be stale.
        // See `State::recreated_partitions`.
        let is_another_topic =
            topic.is_some_and(|topic| !topic.id.is_zero() && topic.id != assigned.topic_id);
        if !is_another_topic {
            assigned.leader = metadata.leader(partition);
        }

        if assigned
            .leader
            .is_some_and(|(_, epoch)| epochs.is_outdated(partition, assigned.topic_id, epoch))
        {
            assigned.leader = None;
            self.is_outdated = true;
        }

        let known = topic.and_then(|topic| topic.partition(partition.partition));
        if known.is_some_and(|known| known.leader.is_none()) {
            assigned.retry_timer.set_leaderless(Some(&partition.topic));
        }

        self.is_outdated |= is_another_topic;
        let is_old =
            topic.is_none_or(|topic| topic.fetched.elapsed() >= shared.settings.metadata_max_age);
        if is_old || is_another_topic || assigned.leader.is_none() {
            self.unknown.insert(partition.topic.clone());
        }
    }

    /// Adds a partition's next request to the plan, and marks it as in flight.
    fn add(
        &mut self,
        shared: &Shared,
        metadata: &Metadata,
        partition: &TopicPartition,
        assigned: &mut PartitionState,
        now: Instant,
    ) {
        let settings = &shared.settings;
        if let Some(at) = assigned.retry_at.filter(|at| *at > now) {
            self.next = Some(self.next.map_or(at, |next| next.min(at)));
        }
        if !assigned.is_due(now) {
            return;
        }

        // Without a position, try the committed offset first, and then `auto.offset.reset`.
        if assigned.need == FetchPrerequisite::Committed {
            if settings.group_id.is_some() {
                self.committed
                    .push(PartitionRequest::new(partition, assigned, -1));
                assigned.lookup_in_flight = true;
                return;
            }
            assigned.need = assigned.need_without_commit(false);
        }

        if assigned.need == FetchPrerequisite::PolicyForNew {
            assigned.need = if settings.avoids_skipping {
                FetchPrerequisite::Find(SeekTarget::Beginning)
            } else {
                FetchPrerequisite::Policy
            };
        }

        if assigned.need == FetchPrerequisite::Policy {
            let Some(target) = settings.auto_offset_reset.seek_target(&*shared.clock) else {
                assigned.fail(ConsumerError::NoOffsetForPartition(Vec::new()));
                self.has_failure = true;
                // Only a seek or a new assignment clears the flag.
                assigned.lookup_in_flight = true;
                return;
            };
            assigned.need = FetchPrerequisite::Find(target);
        }

        // All further requests need a leader.
        let Some((leader, epoch)) = assigned.leader else {
            return;
        };
        if let FetchPrerequisite::Find(target) = assigned.need {
            let asked = PartitionRequest::new(partition, assigned, epoch);
            self.resets.entry(leader).or_default().push((asked, target));
            assigned.lookup_in_flight = true;
            return;
        }

        // In a new leader epoch, check that the log was not truncated before fetching (KIP-320).
        let unchecked =
            assigned.offset_epoch.is_some() && epoch >= 0 && assigned.checked_epoch != Some(epoch);
        // Only delivered records can be validated by epoch, so drain the buffer first.
        if unchecked && assigned.buffered == 0 {
            assigned.need = FetchPrerequisite::Validation;
            let asked = PartitionRequest::new(partition, assigned, epoch);
            self.validations.entry(leader).or_default().push(asked);
            assigned.lookup_in_flight = true;
        } else if assigned.paused || unchecked || !assigned.is_readable() {
            // Wait until the partition is resumed, its buffer drains or the rebalance ends.
        } else {
            let broker = match assigned.read_replica(now) {
                Some(replica) if metadata.is_online(partition, replica) => replica,
                Some(_) => {
                    // The metadata may be stale, so let the leader pick a read replica again.
                    assigned.read_replica = None;
                    self.unknown.insert(partition.topic.clone());
                    leader
                }
                None => leader,
            };

            // When polling by partition, also count the response that the caller is reading.
            if assigned.buffered + u32::from(settings.polls_by_partition) >= MAX_BUFFERED_FETCHES {
                self.full.insert(broker);
            } else {
                let asked = PartitionRequest {
                    is_for_follower: broker != leader,
                    ..PartitionRequest::new(partition, assigned, epoch)
                };
                self.fetches.entry(broker).or_default().push(asked);
            }
        }
    }
}
