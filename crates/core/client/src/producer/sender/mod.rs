//! The task that sends batches in Produce requests and turns the responses into results.
//!
//! A single task owns the sender's state and never blocks on one broker: connecting, coordinator
//! calls and metadata fetches run as background tasks. Produce requests to a broker complete in
//! order ([`in_flight`]), with at most `max.in.flight.requests.per.connection` outstanding.
//!
//! Source: `Sender`, `TransactionManager` (idempotence).

mod in_flight;
mod results;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_wire::protocol::messages::{InitProducerIdRequest, ProduceRequest};
use ottla_wire::protocol::records::Records;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use self::in_flight::{InFlightRequests, Response, SentBatches};
use super::accumulator::DrainParams;
use super::batch::{Batch, Outcome};
use super::result_order::FinishedBatch;
use super::sequences::ProducerIdAndEpoch;
use super::transactions::{Job, JobResponse};
use super::{Shared, coordination};
use crate::cluster::{AutoCreate, Cluster, Topics};
use crate::conn::{Connection, RequestError};
use crate::error::{ApiError, ClientError};
use crate::metadata::Metadata;
use crate::pool::Use;
use crate::retry::{Backoff, RetryTimer};

/// The last version of Produce that has the names of topics instead of their ids.
const MAX_TOPIC_NAME_VERSION: i16 = 12;
/// The last version of Produce that does not imply `transaction.version` 2.
const MAX_PRODUCE_VERSION_FOR_TXN_V1: i16 = 11;

#[derive(Clone, Debug)]
pub(super) struct SenderConfig {
    pub(super) acks: i16,
    pub(super) retries: u32,
    pub(super) max_in_flight: usize,
    pub(super) max_request_size: usize,
    pub(super) delivery_timeout: std::time::Duration,
    pub(super) metadata_max_age: std::time::Duration,
    pub(super) metadata_max_idle: std::time::Duration,
    pub(super) auto_create: AutoCreate,
}

/// The result of one of the sender's background tasks.
enum Event {
    Connected {
        broker: i32,
        outcome: Result<Connection, ClientError>,
    },
    ProducerId(Result<ProducerIdAndEpoch, ClientError>),
    Coordinated {
        job: Box<Job>,
        response: JobResponse,
        bumps_epochs: Option<bool>,
    },
    Refreshed(Result<(), ClientError>),
}

#[derive(Default)]
struct BrokerState {
    connection: Option<Connection>,
    connecting: bool,
    connect_timer: RetryTimer,
    in_flight: InFlightRequests,
}

enum ProducerIdState {
    /// No idempotent producer id is needed: idempotence is off, or transactions manage the id.
    NotWanted,
    /// An id is to be requested, but not before `after`.
    Wanted {
        after: Option<Instant>,
        failures: u32,
    },
    Requested {
        failures: u32,
    },
    Known(ProducerIdAndEpoch),
}

pub(super) struct Sender {
    shared: Arc<Shared>,
    cluster: Cluster,
    /// The metadata snapshot for this loop iteration.
    metadata: Arc<Metadata>,
    sending: SenderConfig,
    backoff: Backoff,
    brokers: HashMap<i32, BrokerState>,
    tasks: JoinSet<Event>,
    /// The results to report as soon as the accumulator is unlocked.
    due: Vec<FinishedBatch>,
    producer_id: ProducerIdState,
    /// Partitions whose sequences restart in the next epoch. Any entry triggers an epoch bump.
    needs_epoch_bump: BTreeSet<TopicPartition>,
    /// Whether to fetch metadata after the backoff, without waiting for `metadata.max.age.ms`.
    refresh_wanted: bool,
    refreshing: bool,
    refresh_has_failed: bool,
    refreshed: Instant,
    leader_timer: RetryTimer,
    producer_id_timer: RetryTimer,
}

impl Sender {
    pub(super) fn new(
        shared: Arc<Shared>,
        cluster: Cluster,
        sending: SenderConfig,
        backoff: Backoff,
        wants_id: bool,
    ) -> Sender {
        let producer_id = if wants_id {
            ProducerIdState::Wanted {
                after: None,
                failures: 0,
            }
        } else {
            ProducerIdState::NotWanted
        };

        Sender {
            shared,
            metadata: cluster.metadata(),
            cluster,
            sending,
            backoff,
            brokers: HashMap::new(),
            tasks: JoinSet::new(),
            due: Vec::new(),
            producer_id,
            needs_epoch_bump: BTreeSet::new(),
            refresh_wanted: false,
            refreshing: false,
            refresh_has_failed: false,
            refreshed: Instant::now(),
            leader_timer: RetryTimer::default(),
            producer_id_timer: RetryTimer::default(),
        }
    }

    /// Sends until the producer is closed and nothing is left to send.
    pub(super) async fn run(mut self) {
        loop {
            while let Some(event) = self.tasks.try_join_next() {
                if let Ok(event) = event {
                    self.handle(event);
                }
            }

            let (progress, next) = self.run_once();
            if progress {
                continue;
            }

            // A closed producer stops when all batches are reported and no transaction is open.
            {
                let mut accumulator = self.shared.accumulator();
                if accumulator.closed && accumulator.is_empty() {
                    match &mut accumulator.transactions {
                        // Wait for the coordinator's response.
                        Some(transactions)
                            if transactions.is_completing() || transactions.has_jobs() => {}
                        Some(transactions) if transactions.is_ongoing() => {
                            if transactions.abort(None).is_err() {
                                return;
                            }
                            continue;
                        }
                        _ => return,
                    }
                }
            }

            let timer = async {
                match next {
                    Some(next) => sleep_until(next).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                responses = next_responses(&mut self.brokers) => {
                    for (sent, response) in responses {
                        self.on_produce_response(sent, response);
                    }
                }
                Some(event) = self.tasks.join_next() => {
                    if let Ok(event) = event {
                        self.handle(event);
                    }
                }
                () = self.shared.wake.notified() => {}
                () = self.cluster.replaced(self.metadata.incarnation) => {}
                () = timer => {}
            }
        }
    }

    /// Starts at most one request per broker. Returns whether any started, and the next wake-up.
    fn run_once(&mut self) -> (bool, Option<Instant>) {
        let now = Instant::now();
        // Each step lowers `next` to the time at which it has to run again.
        let mut next = None;
        self.update_metadata();
        self.expire(now, &mut next);
        self.ensure_producer_id(now, &mut next);
        self.coordinate(now, &mut next);

        let ready = self.shared.accumulator().ready(
            &self.metadata,
            now,
            self.shared.memory_is_short(),
            &self.backoff,
        );
        next = earliest_deadline(next, ready.next);

        let mut progress = false;
        for (broker, partitions) in &ready.brokers {
            progress |= self.send_ready_batches(*broker, partitions, now, &mut next);
        }

        let leaderless_topic = ready
            .unknown_leaders
            .first()
            .filter(|_| !self.refresh_has_failed);
        self.leader_timer.set_leaderless(leaderless_topic);
        if !ready.unknown_leaders.is_empty() {
            self.refresh_wanted = true;
        }
        self.refresh(now, &mut next);

        (progress, next)
    }

    /// Takes the current metadata snapshot. Returns whether it is of a recreated cluster.
    fn update_metadata(&mut self) -> bool {
        let metadata = self.cluster.metadata();
        if Arc::ptr_eq(&metadata, &self.metadata) {
            return false;
        }

        let is_replaced = metadata.incarnation != self.metadata.incarnation;
        self.shared.accumulator().update_topics(&metadata);
        self.metadata = metadata;
        if is_replaced {
            self.discard_cluster_state();
        }
        is_replaced
    }

    /// Discards everything that belongs to the replaced cluster. The new one may give the same
    /// producer id to another producer, and would then take batches for duplicates. Batches without
    /// a result go to the new cluster, unless they belong to a transaction.
    fn discard_cluster_state(&mut self) {
        self.tasks = JoinSet::new();
        self.refreshing = false;
        self.needs_epoch_bump.clear();
        *self.shared.last_error.lock() = None;
        if !matches!(self.producer_id, ProducerIdState::NotWanted) {
            self.producer_id = ProducerIdState::Wanted {
                after: None,
                failures: 0,
            };
        }

        let mut unanswered = Vec::new();
        for broker in self.brokers.values_mut() {
            broker.connecting = false;
            if let Some(connection) = broker.connection.take() {
                connection.close();
            }
            broker.in_flight.take_expired(|_| true, &mut unanswered);
        }

        let mut accumulator = self.shared.accumulator();
        accumulator.reset_sequences();
        for batch in unanswered {
            accumulator.requeue(batch);
        }
        // Expire the topics without batches, because their partition counts may have changed.
        accumulator.topics_in_use(Instant::now(), std::time::Duration::ZERO);
        if let Some(transactions) = &mut accumulator.transactions {
            transactions.cluster_replaced();
        }
    }

    /// Sends one request to a broker, if it is connected and may get another request. Starts to
    /// connect if necessary. Returns whether any batch was taken from the accumulator.
    fn send_ready_batches(
        &mut self,
        broker: i32,
        partitions: &[TopicPartition],
        now: Instant,
        next: &mut Option<Instant>,
    ) -> bool {
        let state = self.brokers.entry(broker).or_default();
        if state.connection.as_ref().is_some_and(Connection::is_closed) {
            state.connection = None;
        }

        let is_ready =
            state.connection.is_some() && state.in_flight.count() < self.sending.max_in_flight;
        self.shared
            .accumulator()
            .update_broker_readiness(broker, is_ready, now);

        let Some(connection) = state.connection.clone() else {
            if !state.connecting {
                state.connecting = true;
                let cluster = self.cluster.clone();
                self.tasks.spawn(async move {
                    Event::Connected {
                        broker,
                        outcome: cluster.connection(broker, Use::General).await,
                    }
                });
            }
            return false;
        };

        if state.in_flight.count() >= self.sending.max_in_flight {
            return false;
        }
        if let Some(until) = connection.throttled_until() {
            *next = earliest_deadline(*next, Some(until));
            return false;
        }

        let producer = match &self.producer_id {
            // A transactional producer has its id from the transaction coordinator.
            ProducerIdState::NotWanted => self
                .shared
                .accumulator()
                .transactions
                .as_ref()
                .and_then(|transactions| transactions.producer()),
            ProducerIdState::Known(producer) => Some(*producer),
            ProducerIdState::Wanted { .. } | ProducerIdState::Requested { .. } => return false,
        };

        let params = DrainParams {
            metadata: &self.metadata,
            max_size: self.sending.max_request_size,
            now,
            producer,
            backoff: &self.backoff,
        };
        let batches = self.shared.accumulator().drain(broker, partitions, &params);
        if batches.is_empty() {
            return false;
        }

        let sealed = self.seal(batches);
        if !sealed.is_empty() {
            self.send(broker, &connection, sealed);
        }
        true
    }

    /// Seals the batches. Called outside the lock, because compression is slow.
    fn seal(&mut self, batches: Vec<Batch>) -> Vec<Batch> {
        let mut sealed = Vec::with_capacity(batches.len());
        for mut batch in batches {
            match batch.seal() {
                Ok(None) => sealed.push(batch),
                Ok(Some((compressed, uncompressed))) => {
                    if compressed != uncompressed {
                        self.shared.accumulator().update_compression_ratio(
                            &batch.topic_partition.topic,
                            compressed,
                            uncompressed,
                        );
                    }
                    sealed.push(batch);
                }
                Err(error) => {
                    self.shared
                        .accumulator()
                        .end_in_flight(&batch.topic_partition);
                    self.fail(batch, super::to_client_error(&error), Vec::new());
                }
            }
        }

        sealed
    }

    /// Starts a Produce request with these sealed batches, and adds it to those in flight.
    fn send(&mut self, broker: i32, connection: &Connection, batches: Vec<Batch>) {
        // Use the same metadata snapshot that the sequence numbers were assigned with.
        let metadata = Arc::clone(&self.metadata);
        let id_of = |topic: &str| metadata.topic(topic).map_or(Uuid::ZERO, |topic| topic.id);

        let mut topics: BTreeMap<&str, Vec<PartitionProduceData>> = BTreeMap::new();
        for batch in &batches {
            let data = PartitionProduceData {
                index: batch.topic_partition.partition,
                records: Some(Records::Bytes(batch.bytes())),
                ..Default::default()
            };
            topics
                .entry(&batch.topic_partition.topic)
                .or_default()
                .push(data);
        }

        let known_by_id = topics.keys().all(|topic| !id_of(topic).is_zero());
        let transaction = self
            .shared
            .accumulator()
            .transactions
            .as_ref()
            .map(|state| (state.id().to_string(), state.is_transaction_v2()));
        let max_version = match transaction {
            // Transaction version 1: a later Produce version would add the partitions implicitly.
            Some((_, false)) => MAX_PRODUCE_VERSION_FOR_TXN_V1,
            _ if known_by_id => i16::MAX,
            _ => MAX_TOPIC_NAME_VERSION,
        };
        let version = connection.version_up_to::<ProduceRequest>(max_version);

        let mut names = HashMap::new();
        let topic_data = topics.into_iter().map(|(name, partition_data)| {
            let topic_id = id_of(name);
            if !topic_id.is_zero() {
                names.insert(topic_id, name.to_owned());
            }
            TopicProduceData {
                name: name.to_owned(),
                topic_id,
                partition_data,
                ..Default::default()
            }
        });
        let request = ProduceRequest {
            transactional_id: transaction.map(|(id, _)| id),
            acks: self.sending.acks,
            timeout_ms: i32::try_from(self.cluster.request_timeout().as_millis())
                .unwrap_or(i32::MAX),
            topic_data: topic_data.collect(),
            ..Default::default()
        };

        let expects_response = self.sending.acks != 0;
        let pending = version.and_then(|version| {
            connection.start_at(
                &request,
                version,
                self.cluster.request_timeout(),
                expects_response,
            )
        });

        // A request that could not be started is queued too, and completes with its error.
        let sent = SentBatches {
            batches,
            expired: Vec::new(),
            names,
        };
        self.brokers
            .entry(broker)
            .or_default()
            .in_flight
            .push(sent, async move { pending?.answer().await });
    }

    fn handle(&mut self, event: Event) {
        // The event's task was started for the replaced cluster.
        if self.update_metadata() {
            return;
        }

        match event {
            Event::Connected { broker, outcome } => self.on_connected(broker, outcome),
            Event::ProducerId(Ok(producer)) => {
                self.producer_id = ProducerIdState::Known(producer);
                self.producer_id_timer.reset();
            }
            Event::ProducerId(Err(error)) => self.on_producer_id_error(error),
            Event::Coordinated {
                job,
                response,
                bumps_epochs,
            } => {
                self.on_coordinator_response(*job, response, bumps_epochs);
            }
            Event::Refreshed(outcome) => self.on_refreshed(outcome),
        }
    }

    fn on_connected(&mut self, broker: i32, outcome: Result<Connection, ClientError>) {
        let state = self.brokers.entry(broker).or_default();
        state.connecting = false;

        match outcome {
            Ok(connection) => {
                state.connection = Some(connection);
                state.connect_timer.reset();
            }
            Err(error) => {
                tracing::debug!(broker, %error, "cannot connect");
                state.connect_timer.failed(&error);
                self.refresh_wanted = true;
                self.on_cluster_unreachable(error);
            }
        }
    }

    /// Schedules another InitProducerId. An error that is not retriable fails the queued batches.
    fn on_producer_id_error(&mut self, error: ClientError) {
        let failures = match self.producer_id {
            ProducerIdState::Requested { failures } => failures,
            _ => 0,
        };

        if error.recovery().is_retriable() {
            self.producer_id_timer.failed(&error);
            self.shared.set_last_error(error);
        } else {
            self.fail_all(&error);
        }

        self.producer_id = ProducerIdState::Wanted {
            after: Some(Instant::now() + self.backoff.pause(failures)),
            failures: failures + 1,
        };
    }

    fn on_coordinator_response(
        &mut self,
        job: Job,
        response: JobResponse,
        bumps_epochs: Option<bool>,
    ) {
        if let JobResponse::NoCoordinator(error) | JobResponse::Failed(error) = &response {
            tracing::debug!(%error, "a transaction's request failed");
            self.shared.set_last_error(error.clone());
        }
        let (kind, key) = job.coordinator();
        let key = key.to_owned();

        let mut accumulator = self.shared.accumulator();
        let Some(transactions) = &mut accumulator.transactions else {
            return;
        };
        let follow_up = transactions.answered(job, response, bumps_epochs, Instant::now());
        if follow_up.reset_sequences {
            accumulator.reset_sequences();
        }
        drop(accumulator);

        if follow_up.find_coordinator {
            self.cluster.forget_coordinator(kind, &key);
        }
    }

    fn on_refreshed(&mut self, outcome: Result<(), ClientError>) {
        self.refreshing = false;
        self.refreshed = Instant::now();
        self.refresh_has_failed = outcome.is_err();
        self.cluster.back_off_refresh(self.refresh_has_failed);

        if let Err(error) = outcome {
            self.refresh_wanted = true;
            self.on_cluster_unreachable(error);
        }
    }

    /// Keeps records queued while the cluster is unreachable, unless sending to it is forbidden.
    fn on_cluster_unreachable(&mut self, error: ClientError) {
        if error.is(ErrorCode::InconsistentClusterId)
            || matches!(error, ClientError::Request(RequestError::Guarded { .. }))
        {
            self.fail_all(&error);
        }
        self.shared.set_last_error(error);
    }

    /// Fails the batches of a failed or aborting transaction, and sends the next coordinator job.
    fn coordinate(&mut self, now: Instant, next: &mut Option<Instant>) {
        let mut accumulator = self.shared.accumulator();
        if accumulator.transactions.is_none() {
            return;
        }

        let has_unknown_outcomes = !accumulator.resolve_sequences().is_empty();
        let Some(transactions) = &mut accumulator.transactions else {
            return;
        };
        if has_unknown_outcomes {
            transactions.deliveries_unknown();
        }

        let error_for_all = transactions
            .fatal_error()
            .cloned()
            .or_else(|| transactions.leave_authorization_error());
        let fails_all = error_for_all.is_some();
        if let Some(error) = error_for_all.or_else(|| transactions.error_for_unsent()) {
            let batches = if fails_all {
                accumulator.take_all()
            } else {
                accumulator.take_unsent()
            };
            for batch in batches {
                let outcome = Outcome::Failed {
                    error: error.clone(),
                    record_errors: Vec::new(),
                };
                accumulator.finish(batch, outcome, &mut self.due);
            }
        }

        // An expired batch has left the accumulator, but its request may still be in flight.
        let under_way = !accumulator.is_empty()
            || self
                .brokers
                .values()
                .any(|broker| broker.in_flight.count() > 0);
        let job = accumulator
            .transactions
            .as_mut()
            .and_then(|transactions| transactions.next_job(under_way, now, next));
        drop(accumulator);
        self.report();

        if let Some(job) = job {
            let cluster = self.cluster.pinned_to(self.metadata.incarnation);
            self.tasks.spawn(async move {
                let (response, bumps_epochs) = coordination::send_job(&cluster, &job).await;
                Event::Coordinated {
                    job: Box::new(job),
                    response,
                    bumps_epochs,
                }
            });
        }
    }

    /// Requests a producer id or bumps the epoch, if needed.
    fn ensure_producer_id(&mut self, now: Instant, next: &mut Option<Instant>) {
        if let ProducerIdState::Known(producer) = self.producer_id {
            let unresolved = self.shared.accumulator().resolve_sequences();
            self.needs_epoch_bump.extend(unresolved);
            if !self.needs_epoch_bump.is_empty() {
                if producer.epoch == i16::MAX {
                    // The epochs are exhausted, so the producer needs a new id.
                    self.producer_id = ProducerIdState::Wanted {
                        after: None,
                        failures: 0,
                    };
                } else {
                    let bumped = ProducerIdAndEpoch {
                        id: producer.id,
                        epoch: producer.epoch + 1,
                    };
                    self.bump_epoch(bumped);
                }
            }
        }

        if let ProducerIdState::Wanted { after, failures } = self.producer_id {
            if let Some(after) = after.filter(|after| *after > now) {
                *next = earliest_deadline(*next, Some(after));
                return;
            }

            self.producer_id = ProducerIdState::Requested { failures };
            let cluster = self.cluster.clone();
            self.tasks
                .spawn(async move { Event::ProducerId(init_producer_id(&cluster).await) });
        }
    }

    /// Switches to a bumped epoch, and restarts the sequences of the partitions that needed it.
    fn bump_epoch(&mut self, producer: ProducerIdAndEpoch) {
        self.producer_id = ProducerIdState::Known(producer);
        let mut accumulator = self.shared.accumulator();
        for topic_partition in std::mem::take(&mut self.needs_epoch_bump) {
            if let Some(sequences) = accumulator.sequences(&topic_partition) {
                sequences.start_at_zero(producer);
            }
        }
    }

    /// Fetches the metadata of the topics in use, if it is needed or too old.
    fn refresh(&mut self, now: Instant, next: &mut Option<Instant>) {
        if self.refreshing {
            return;
        }

        let due = if self.refresh_wanted {
            self.cluster.next_refresh()
        } else {
            self.refreshed + self.sending.metadata_max_age
        };
        if due > now {
            *next = earliest_deadline(*next, Some(due));
            return;
        }

        let (topics, idle) = self
            .shared
            .accumulator()
            .topics_in_use(now, self.sending.metadata_max_idle);
        for topic in idle {
            // Stop refreshing the idle topic until its next record, because a refresh could
            // auto-create it after a deletion.
            self.cluster.forget_topic(&topic);
        }

        self.refresh_wanted = false;
        self.refreshed = now;
        if topics.is_empty() {
            return;
        }

        self.refreshing = true;
        let cluster = self.cluster.clone();
        let auto_create = self.sending.auto_create;
        self.tasks.spawn(async move {
            let outcome = cluster.refresh(Topics::Named(&topics), auto_create).await;
            Event::Refreshed(outcome.map(drop))
        });
    }
}

/// Waits for any broker's oldest request to complete, then returns all completed requests.
async fn next_responses(brokers: &mut HashMap<i32, BrokerState>) -> Vec<(SentBatches, Response)> {
    poll_fn(|context| {
        let mut completed = Vec::new();
        for broker in brokers.values_mut() {
            completed.extend(std::iter::from_fn(|| broker.in_flight.poll_oldest(context)));
        }

        if completed.is_empty() {
            Poll::Pending
        } else {
            Poll::Ready(completed)
        }
    })
    .await
}

fn earliest_deadline(one: Option<Instant>, other: Option<Instant>) -> Option<Instant> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (one, other) => one.or(other),
    }
}

async fn init_producer_id(cluster: &Cluster) -> Result<ProducerIdAndEpoch, ClientError> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    let response = cluster.send_to_any(&request).await?;
    ApiError::check(response.error_code, None)?;
    Ok(ProducerIdAndEpoch {
        id: response.producer_id,
        epoch: response.producer_epoch,
    })
}
