//! The task that fetches and acknowledges.
//!
//! After an empty poll it fetches from each assigned partition's leader until one has records.
//! Acknowledgements are piggybacked on a fetch, or sent alone if there is nothing to fetch.
//!
//! Invariant: one request at a time per broker, because each advances the session epoch.
//! Source: `ShareConsumeRequestManager`.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::share_fetch_response::{LeaderIdAndEpoch, PartitionData};
use ottla_wire::protocol::messages::{
    MetadataResponse, ShareAcknowledgeResponse, ShareFetchResponse,
};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::acknowledgements::Acknowledgements;
use super::acquired::AcquiredRecordIter;
use super::session::{FINAL_EPOCH, Session};
use super::state::{Assignment, PendingAcks};
use super::{ClosePhase, ShareConsumerError, Shared, TopicIdPartition, requests};
use crate::admin::IsolationLevel;
use crate::cluster::Topics;
use crate::consumer::fetched::{CompletedFetch, ReadOptions};
use crate::error::{ApiError, ClientError};
use crate::metadata::{Broker, Metadata};
use crate::retry::{Recovery, RetryTimer, recovery};

const MISSING_FROM_RESPONSE: &str =
    "Acknowledgement not successful due to invalid response from broker";

enum JobResult {
    Metadata(Result<MetadataResponse, ClientError>),
    Fetched {
        node: i32,
        session: Session,
        sent: Vec<PendingAcks>,
        result: Result<ShareFetchResponse, ClientError>,
    },
    Acknowledged {
        node: i32,
        session: Session,
        sent: Vec<PendingAcks>,
        result: Result<ShareAcknowledgeResponse, ClientError>,
    },
}

struct Driver {
    shared: Arc<Shared>,
    jobs: JoinSet<JobResult>,
    busy: HashSet<i32>,
    /// The share sessions of brokers without a request in flight.
    sessions: HashMap<i32, Session>,
    /// Each failing broker's consecutive failure count and next retry time.
    failures: HashMap<i32, (u32, Instant)>,
    /// The broker last fetched from. In `record_limit` mode, brokers are fetched one at a time.
    last_fetched: i32,
    metadata_in_flight: bool,
    leader_timer: RetryTimer,
    /// By broker.
    fetch_timers: BTreeMap<i32, RetryTimer>,
}

/// Runs until the consumer closes, then sends the last acknowledgements and ends the sessions.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut driver = Driver {
        shared: Arc::clone(&shared),
        jobs: JoinSet::new(),
        busy: HashSet::new(),
        sessions: HashMap::new(),
        failures: HashMap::new(),
        last_fetched: -1,
        metadata_in_flight: false,
        leader_timer: RetryTimer::default(),
        fetch_timers: BTreeMap::new(),
    };

    loop {
        let next = driver.start_jobs();
        tokio::select! {
            biased;
            () = shared.reached(ClosePhase::Acknowledging) => break,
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
}

fn merge_acks(outgoing: &[PendingAcks]) -> BTreeMap<TopicIdPartition, Acknowledgements> {
    let mut merged: BTreeMap<TopicIdPartition, Acknowledgements> = BTreeMap::new();
    for pending in outgoing {
        merged
            .entry(pending.origin.0.clone())
            .or_default()
            .merge(&pending.acknowledgements);
    }
    merged
}

/// Groups the assigned partitions by leader. Also returns whether all leaders are known.
fn by_leader(
    assignment: &Assignment,
    metadata: &Metadata,
) -> (BTreeMap<i32, BTreeSet<TopicIdPartition>>, bool) {
    let mut by_leader: BTreeMap<i32, BTreeSet<TopicIdPartition>> = BTreeMap::new();
    let mut complete = true;
    for (&topic_id, partitions) in assignment {
        let Some(topic) = metadata.topic_by_id(topic_id) else {
            complete = false;
            continue;
        };

        for &partition in partitions {
            let topic_partition = TopicPartition::new(topic.name.clone(), partition);
            match metadata.leader(&topic_partition) {
                Some((leader, _)) => {
                    by_leader
                        .entry(leader)
                        .or_default()
                        .insert(TopicIdPartition {
                            topic_partition,
                            topic_id,
                        });
                }
                None => complete = false,
            }
        }
    }

    (by_leader, complete)
}

impl Driver {
    /// Starts all requests that can start. Returns the time of the next check.
    fn start_jobs(&mut self) -> Instant {
        let now = Instant::now();
        let shared = Arc::clone(&self.shared);
        let metadata = shared.cluster.metadata();
        let mut next = now + Duration::from_secs(60);
        let mut refused: Vec<(PendingAcks, ErrorCode)> = Vec::new();
        let mut state = shared.state();
        let (mut readable, complete) = by_leader(&state.assignment, &metadata);
        if !state.wants_records || !state.acquired.is_empty() {
            readable.clear();
        }

        // With a record limit, fetch from one broker at a time, in turn.
        if shared.settings.has_record_limit {
            let others = readable
                .keys()
                .copied()
                .filter(|node| *node > self.last_fetched);
            let turn = others.min().or_else(|| readable.keys().next().copied());
            readable.retain(|node, _| Some(*node) == turn && self.busy.is_empty());
        }

        let nodes: BTreeSet<i32> = readable
            .keys()
            .chain(state.outgoing.keys())
            .copied()
            .collect();

        for node in nodes
            .into_iter()
            .filter(|node| !self.busy.contains(node))
            .collect::<Vec<_>>()
        {
            if let Some((_, at)) = self.failures.get(&node).filter(|(_, at)| *at > now) {
                next = next.min(*at);
                continue;
            }

            let mut session = self.sessions.remove(&node).unwrap_or_default();
            let mut sent = Vec::new();
            // Acknowledgements need an existing session with the broker that still leads.
            for outgoing in state.outgoing.remove(&node).unwrap_or_default() {
                let leader = metadata.leader(&outgoing.origin.0.topic_partition);
                if session.is_new() || leader.is_some_and(|(leader, _)| leader != node) {
                    refused.push((outgoing, ErrorCode::NotLeaderOrFollower));
                } else if outgoing.deadline <= now {
                    refused.push((outgoing, ErrorCode::RequestTimedOut));
                } else {
                    sent.push(outgoing);
                }
            }

            let acknowledgements = merge_acks(&sent);

            // A lock renewal cannot be piggybacked on a fetch that waits for records.
            let renews = acknowledgements
                .values()
                .any(|acks| !acks.renewals().is_empty());
            let partitions = readable.remove(&node).filter(|_| !renews);
            if partitions.is_none() && sent.is_empty() {
                self.sessions.insert(node, session);
                continue;
            }

            self.busy.insert(node);
            let shared = Arc::clone(&shared);
            match partitions {
                Some(partitions) => {
                    self.last_fetched = node;
                    let request =
                        requests::fetch(&shared, &mut session, partitions, &acknowledgements);
                    self.jobs.spawn(async move {
                        let result = requests::send_fetch(&shared, node, &request).await;
                        JobResult::Fetched {
                            node,
                            session,
                            sent,
                            result,
                        }
                    });
                }
                None => {
                    let request =
                        requests::acknowledge(&shared, session.epoch(), &acknowledgements);
                    self.jobs.spawn(async move {
                        let result = requests::send_acknowledge(&shared, node, &request).await;
                        JobResult::Acknowledged {
                            node,
                            session,
                            sent,
                            result,
                        }
                    });
                }
            }
        }

        let next = next.min(self.request_metadata(&state.subscription, &metadata, complete, now));
        drop(state);
        for (outgoing, code) in refused {
            shared.settle(outgoing, Err(code.into()));
        }

        next
    }

    /// Refreshes the subscribed topics' metadata if it is missing or stale. `complete` means that
    /// all assigned partitions have a known leader. Returns when to check again.
    fn request_metadata(
        &mut self,
        subscription: &BTreeSet<String>,
        metadata: &Metadata,
        complete: bool,
        now: Instant,
    ) -> Instant {
        let max_age = self
            .shared
            .settings
            .metadata_max_age
            .max(Duration::from_millis(100));
        let expiries = subscription.iter().map(|name| {
            metadata
                .topic(name)
                .map_or(now, |topic| topic.fetched + max_age)
        });
        let due = if complete {
            expiries.min().unwrap_or(now + max_age)
        } else {
            now
        };
        let due = due.max(self.shared.cluster.next_refresh());

        if subscription.is_empty() || self.metadata_in_flight {
            return now + max_age;
        }
        if due > now {
            return due;
        }

        self.metadata_in_flight = true;
        let shared = Arc::clone(&self.shared);
        let names: Vec<String> = subscription.iter().cloned().collect();
        self.jobs.spawn(async move {
            JobResult::Metadata(
                shared
                    .cluster
                    .refresh(Topics::Named(&names), shared.settings.auto_create)
                    .await,
            )
        });

        now + max_age
    }

    fn finish(&mut self, outcome: JobResult) {
        match outcome {
            JobResult::Metadata(result) => self.finish_metadata(result),
            JobResult::Fetched {
                node,
                mut session,
                sent,
                result,
            } => {
                self.busy.remove(&node);
                self.finish_fetch(node, &mut session, sent, result);
                self.sessions.insert(node, session);
            }
            JobResult::Acknowledged {
                node,
                mut session,
                sent,
                result,
            } => {
                self.busy.remove(&node);
                self.finish_acknowledge(node, &mut session, sent, result);
                self.sessions.insert(node, session);
            }
        }
    }

    fn finish_metadata(&mut self, result: Result<MetadataResponse, ClientError>) {
        self.metadata_in_flight = false;
        let mut failed = false;
        match result {
            Err(error) => {
                failed = true;
                if !error.recovery().is_retriable() {
                    self.shared.fail(error.into());
                }
            }
            Ok(response) => {
                let leaderless = response.topics.iter().find(|topic| {
                    topic
                        .partitions
                        .iter()
                        .any(|partition| partition.leader_id < 0)
                });
                self.leader_timer
                    .set_leaderless(leaderless.and_then(|topic| topic.name.as_ref()));

                for topic in &response.topics {
                    let code = ErrorCode::from_code(topic.error_code);
                    failed |= code.is_error()
                        || topic
                            .partitions
                            .iter()
                            .any(|partition| partition.leader_id < 0);
                    if let (true, Some(name)) = (code.is_error(), &topic.name) {
                        tracing::warn!("Error while fetching metadata: {{{name}={}}}", code.name());
                    }

                    if matches!(
                        code,
                        ErrorCode::InvalidTopicException | ErrorCode::TopicAuthorizationFailed
                    ) {
                        self.shared.fail(ClientError::from(code).into());
                    }
                }
            }
        }

        self.shared.cluster.back_off_refresh(failed);
    }

    fn back_off(&mut self, node: i32) {
        let failures = self
            .failures
            .get(&node)
            .map_or(0, |(failures, _)| *failures);
        let at = Instant::now() + self.shared.cluster.backoff().pause(failures);
        self.failures.insert(node, (failures.saturating_add(1), at));
    }

    /// Handles the top-level error of a response. Fails if the broker did not process the request.
    fn answered(
        &mut self,
        node: i32,
        session: &mut Session,
        result: Result<(i16, Option<String>), &ClientError>,
    ) -> Result<(), ClientError> {
        let error = match result {
            Ok((code, message)) => {
                session.answered(ErrorCode::from_code(code));
                match ApiError::check(code, message) {
                    Ok(()) => {
                        self.failures.remove(&node);
                        return Ok(());
                    }
                    Err(error) => error,
                }
            }
            Err(error) => {
                session.lost();
                error.clone()
            }
        };
        tracing::info!(node, %error, "a share session request failed");

        self.fetch_timers.entry(node).or_default().failed(&error);
        self.back_off(node);
        if error.recovery() == Recovery::RefreshMetadata {
            self.expire_metadata();
        }

        if error.is_unsupported_version() {
            self.shared.fail(error.clone().into());
        }

        Err(error)
    }

    fn expire_metadata(&self) {
        let subscription = self.shared.state().subscription.clone();
        for topic in subscription {
            self.shared.cluster.expire_topic(&topic);
        }
    }

    /// Buffers the acquired records, and completes the acknowledgements that the fetch carried.
    fn finish_fetch(
        &mut self,
        node: i32,
        session: &mut Session,
        sent: Vec<PendingAcks>,
        result: Result<ShareFetchResponse, ClientError>,
    ) {
        let top_level_error = result
            .as_ref()
            .map(|response| (response.error_code, response.error_message.clone()));
        if let Err(error) = self.answered(node, session, top_level_error) {
            return self.fail_all_acks(sent, &error);
        }

        let Ok(response) = result else { return };
        for endpoint in response.node_endpoints {
            let broker = Broker {
                id: endpoint.node_id,
                host: endpoint.host,
                port: endpoint.port,
                rack: endpoint.rack,
            };
            self.shared.cluster.update_broker(broker);
        }

        let lock_timeout = u64::try_from(response.acquisition_lock_timeout_ms)
            .ok()
            .filter(|millis| *millis > 0)
            .map(Duration::from_millis);

        let mut outcomes: BTreeMap<(Uuid, i32), Result<(), ClientError>> = BTreeMap::new();
        let mut all_acquired = Vec::new();
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                outcomes.insert(
                    key,
                    ApiError::check(
                        data.acknowledge_error_code,
                        data.acknowledge_error_message.clone(),
                    ),
                );

                if let Some(partition) = session.partition(key.0, key.1).cloned() {
                    match self.finish_partition(node, partition, data) {
                        Ok(acquired) => all_acquired.extend(acquired),
                        Err(error) => {
                            self.back_off(node);
                            self.shared.fail(error);
                        }
                    }
                }
            }
        }

        if !self.failures.contains_key(&node) {
            self.fetch_timers.remove(&node);
        }

        {
            let mut state = self.shared.state();
            state.acquisition_lock_timeout = lock_timeout.or(state.acquisition_lock_timeout);
            if !all_acquired.is_empty() {
                state.wants_records = false;
                state.acquired.extend(all_acquired);
            }
        }

        self.complete_acks(sent, outcomes);
        self.shared.ready.notify_waiters();
    }

    /// Handles the records that a broker acquired in one partition.
    fn finish_partition(
        &mut self,
        node: i32,
        partition: TopicIdPartition,
        data: PartitionData,
    ) -> Result<Option<AcquiredRecordIter>, ShareConsumerError> {
        let code = ErrorCode::from_code(data.error_code);
        if code.is_error() {
            tracing::debug!(
                partition = %partition.topic_partition,
                error = code.name(),
                "the broker rejected a share fetch"
            );
            self.fetch_timers
                .entry(node)
                .or_default()
                .failed(&code.into());
            self.moved(&partition, code, &data.current_leader.into());
            self.back_off(node);

            return match recovery(code) {
                Recovery::Fatal if code != ErrorCode::UnknownServerError => {
                    Err(ClientError::from(code).into())
                }
                // Report CORRUPT_MESSAGE although it is retriable, like Kafka's consumer.
                _ if code == ErrorCode::CorruptMessage => {
                    let error = ApiError::damaged_batch(&partition.topic_partition, None);
                    Err(ClientError::from(error).into())
                }
                _ => Ok(None),
            };
        }

        let Some(first) = data
            .acquired_records
            .iter()
            .map(|range| range.first_offset)
            .min()
        else {
            return Ok(None);
        };

        let bytes = data
            .records
            .as_ref()
            .and_then(|records| records.as_bytes())
            .cloned()
            .unwrap_or_default();
        let reading = ReadOptions {
            isolation_level: IsolationLevel::ReadUncommitted,
            check_crcs: self.shared.settings.check_crcs,
        };

        let fetched = CompletedFetch::new(
            partition.topic_partition.clone(),
            0,
            first,
            bytes,
            Vec::new(),
            reading,
        );

        Ok(Some(AcquiredRecordIter::new(
            (partition, node),
            fetched,
            data.acquired_records,
        )))
    }

    /// Updates the cached leader if the error indicates a leader change.
    fn moved(&self, partition: &TopicIdPartition, code: ErrorCode, leader: &Leader) {
        if recovery(code) != Recovery::RefreshMetadata {
            return;
        }
        let cluster = &self.shared.cluster;
        if !cluster.apply_leader_hint(
            &partition.topic_partition,
            partition.topic_id,
            leader.0,
            leader.1,
        ) {
            cluster.expire_topic(&partition.topic_partition.topic);
        }
    }

    /// Completes the acknowledgements in `sent`, or queues them again after a retriable error.
    fn finish_acknowledge(
        &mut self,
        node: i32,
        session: &mut Session,
        sent: Vec<PendingAcks>,
        result: Result<ShareAcknowledgeResponse, ClientError>,
    ) {
        let top_level_error = result
            .as_ref()
            .map(|response| (response.error_code, response.error_message.clone()));
        if let Err(error) = self.answered(node, session, top_level_error) {
            if result.is_ok() && error.recovery().is_retriable() {
                self.shared
                    .state()
                    .outgoing
                    .entry(node)
                    .or_default()
                    .extend(sent);
            } else {
                self.fail_all_acks(sent, &error);
            }
            return;
        }

        let Ok(response) = result else { return };
        let mut outcomes: BTreeMap<(Uuid, i32), Result<(), ClientError>> = BTreeMap::new();
        let mut to_retry = HashSet::new();
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                let code = ErrorCode::from_code(data.error_code);
                if recovery(code) == Recovery::Retry {
                    to_retry.insert(key);
                }
                if let Some(pending) = sent.iter().find(|pending| pending.origin.0.key() == key) {
                    self.moved(&pending.origin.0, code, &data.current_leader.into());
                }
                outcomes.insert(key, ApiError::check(data.error_code, data.error_message));
            }
        }

        let (to_retry, sent): (Vec<PendingAcks>, Vec<PendingAcks>) = sent
            .into_iter()
            .partition(|pending| to_retry.contains(&pending.origin.0.key()));
        if !to_retry.is_empty() {
            self.back_off(node);
            self.shared
                .state()
                .outgoing
                .entry(node)
                .or_default()
                .extend(to_retry);
        }
        self.complete_acks(sent, outcomes);
    }

    fn fail_all_acks(&self, sent: Vec<PendingAcks>, error: &ClientError) {
        for outgoing in sent {
            self.shared.settle(outgoing, Err(error.clone()));
        }
    }

    /// Reports the outcome of each partition's acknowledgements.
    fn complete_acks(
        &self,
        sent: Vec<PendingAcks>,
        outcomes: BTreeMap<(Uuid, i32), Result<(), ClientError>>,
    ) {
        for outgoing in sent {
            let outcome = outcomes.get(&outgoing.origin.0.key()).cloned();
            let missing = || {
                Err(ApiError::new(
                    ErrorCode::InvalidRecordState,
                    Some(MISSING_FROM_RESPONSE.to_owned()),
                )
                .into())
            };
            self.shared
                .settle(outgoing, outcome.unwrap_or_else(missing));
        }
    }

    /// Sends pending acknowledgements and closes the sessions, which releases all other records.
    async fn end_sessions(&mut self) {
        while let Some(done) = self.jobs.join_next().await {
            if let Ok(outcome) = done {
                self.finish(outcome);
            }
        }

        let mut outgoing = std::mem::take(&mut self.shared.state().outgoing);
        let open = self
            .sessions
            .drain()
            .filter(|(_, session)| !session.is_new());
        let open: Vec<(i32, Session)> = open.collect();

        for (node, session) in open {
            let sent = outgoing.remove(&node).unwrap_or_default();
            let shared = Arc::clone(&self.shared);
            self.jobs.spawn(async move {
                let request = requests::acknowledge(&shared, FINAL_EPOCH, &merge_acks(&sent));
                let result = requests::send_acknowledge(&shared, node, &request).await;
                JobResult::Acknowledged {
                    node,
                    session,
                    sent,
                    result,
                }
            });
        }

        for lost in outgoing.into_values() {
            self.fail_all_acks(lost, &ErrorCode::NotLeaderOrFollower.into());
        }

        while let Some(done) = self.jobs.join_next().await {
            if let Ok(outcome) = done {
                self.finish(outcome);
            }
        }

        // The remaining acknowledgements will not be retried.
        let outgoing = std::mem::take(&mut self.shared.state().outgoing);
        for lost in outgoing.into_values() {
            self.fail_all_acks(lost, &ErrorCode::RequestTimedOut.into());
        }
    }
}

/// A leader's id and epoch from a ShareFetch or ShareAcknowledge response.
struct Leader(i32, i32);

impl From<LeaderIdAndEpoch> for Leader {
    fn from(leader: LeaderIdAndEpoch) -> Leader {
        Leader(leader.leader_id, leader.leader_epoch)
    }
}

impl From<ottla_wire::protocol::messages::share_acknowledge_response::LeaderIdAndEpoch> for Leader {
    fn from(
        leader: ottla_wire::protocol::messages::share_acknowledge_response::LeaderIdAndEpoch,
    ) -> Leader {
        Leader(leader.leader_id, leader.leader_epoch)
    }
}
