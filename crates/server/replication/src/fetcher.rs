//! Replicates partitions from their leaders, with `num.replica.fetchers` tasks per leader. Each
//! task has one Fetch request in flight. Sources: `ReplicaFetcherManager`, `AbstractFetcherThread`,
//! `RemoteLeaderEndPoint`.
//!
//! Invariants:
//! - A fetcher modifies a log only through its [`Partition`], which checks the leader epoch.
//! - Each log directory has its own fetchers, so a hung disk does not block other disks. A
//!   partition that changes directory switches fetchers at its next leader epoch.
//! - An idle fetcher long-polls the leader.
//!
//! Differs: a newly assigned partition is fetched immediately. The fetcher interrupts its pending
//! fetch, or abandons it and opens a new session on another connection. Kafka waits for the pending
//! response, up to 500 ms by default.
//!
//! # During a rolling restart
//! Writes with `acks=all` wait while a fetch reads thousands of partitions, so a restart avoids
//! such fetches. `controller/brokers.rs` describes the controller's part.
//!
//! - A fetcher with more than 100 partitions keeps its session when it gains a partition. Over a
//!   second connection it sends a Fetch with the session epoch -2, and the leader responds to the
//!   waiting request at once. This is safe because no session has that epoch: every leader rejects
//!   it with INVALID_FETCH_SESSION_EPOCH and changes nothing. If the leader does not respond early
//!   (Apache Kafka does not), the fetcher starts a new session after 20 ms plus 1 ms for every 100
//!   partitions.
//! - A stopping broker no longer replicates a partition whose ISR it has left, as in Kafka. It
//!   cannot join again, so no write waits for it.
//! - A fetcher adds 250 replicas that are outside the ISR to its session with each request, and
//!   these requests do not wait. Replicas in the ISR are added at once. The high watermark does not
//!   wait for a replica outside the ISR that has not fetched, so such a replica only joins a little
//!   later.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_client_core::conn::Connection;
use ottla_client_core::nodes::{NodeConnections, Purpose};
use ottla_client_core::outage_log::OutageLog;
use ottla_log::metadata::image::BrokerRegistration;
use ottla_log::storage::dir_health::DirHealth;
use ottla_log::storage::log::{EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};
use ottla_log::workers::Task;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::codec::Request;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::fetch_request::ReplicaState;
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};
use ottla_wire::protocol::messages::{FetchRequest, FetchResponse, ListOffsetsRequest};
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tracing::{debug, info};

use super::fetch_states::{FetchStates, FollowUps};
use super::follower::backoff_ms;
use super::host::Host;
use super::leader_session::{INTERRUPT_FETCH_EPOCH, PartitionKey};
use super::partition::Partition;
use super::tier::RemoteTier;
use super::tier_rebuild::{LeaderClient, RebuildCause, Rebuilder};

/// After working this long, a fetcher yields to other tasks.
const YIELD_AFTER_MS: u64 = 2;
/// The maximum number of a fetcher's connections that wait for abandoned requests.
const MAX_CONNECTIONS: u32 = 8;
/// How long a new partition waits for an in-flight fetch that is not a long poll.
const PROMPT_RESPONSE_MS: u64 = 500;
/// The maximum number of out-of-sync replicas added to the fetch session per request.
const MAX_JOINS_PER_FETCH: usize = 250;

/// The numbers of the pooled connections that no fetcher uses.
const SPARE_CONNECTION: u32 = u32::MAX;
const REBUILD_CONNECTION: u32 = u32::MAX - 1;

/// The configs of fetchers; each field is named after its config.
#[derive(Debug, Clone)]
pub struct FetcherConfig {
    pub inter_broker_listener_name: String,
    pub num_replica_fetchers: u32,
    pub replica_fetch_backoff_ms: u64,
    pub replica_fetch_max_bytes: i32,
    pub replica_fetch_min_bytes: i32,
    pub replica_fetch_response_max_bytes: i32,
    pub replica_fetch_wait_max_ms: u64,
    pub replica_socket_timeout_ms: u64,
}

/// Identifies one fetcher task.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct FetcherKey {
    leader: i32,
    /// Which of the `num.replica.fetchers` for this leader and log directory it is.
    index: u32,
    /// The position of its log directory in [`State::disks`].
    disk: u32,
}

/// A broker's replica fetchers. Dropping this value stops them.
pub struct Fetchers {
    context: Arc<Context>,
    runtime: Handle,
    state: Mutex<State>,
}

struct Context {
    host: Arc<Host>,
    connections: Arc<NodeConnections>,
    config: FetcherConfig,
    rebuilder: OnceLock<Rebuilder>,
}

impl Context {
    /// Returns connection `number` from the pool for a broker.
    async fn connection(&self, broker_id: i32, number: u32) -> Result<Connection, String> {
        let listener = &self.config.inter_broker_listener_name;
        let endpoint = self
            .host
            .image()
            .cluster
            .broker(broker_id)
            .and_then(|broker| broker.listener(listener).cloned());
        let endpoint = endpoint.ok_or_else(|| format!("the broker has no listener {listener}"))?;
        self.connections
            .connection(Purpose::Replication(number), &endpoint.host, endpoint.port)
            .await
            .map_err(|error| error.to_string())
    }
}

#[derive(Default)]
struct State {
    inboxes: HashMap<FetcherKey, Arc<PendingChanges>>,
    /// The fetcher and leader epoch assigned to each partition.
    assigned: HashMap<PartitionKey, (FetcherKey, i32)>,
    /// The log directories that have had a fetcher.
    disks: Vec<Arc<DirHealth>>,
    tasks: JoinSet<()>,
    is_stopped: bool,
}

impl State {
    /// Returns the position of the partition's log directory in `disks`, and adds it if new.
    fn disk_number(&mut self, partition: &Partition) -> u32 {
        let Some(disk) = partition.disk() else {
            return 0;
        };
        let number = self
            .disks
            .iter()
            .take_while(|known| !Arc::ptr_eq(known, &disk))
            .count();
        if number == self.disks.len() {
            self.disks.push(disk);
        }
        number as u32
    }
}

enum AssignmentChange {
    /// Replicate the partition under this leader epoch.
    Follow(Arc<Partition>, i32),
    Leave,
    /// The partition's rebuild has ended.
    Resume,
}

/// Partition assignment changes that a fetcher has not applied yet.
#[derive(Default)]
struct PendingChanges {
    changes: Mutex<BTreeMap<PartitionKey, AssignmentChange>>,
    changed: Notify,
}

impl PendingChanges {
    fn changes(&self) -> MutexGuard<'_, BTreeMap<PartitionKey, AssignmentChange>> {
        self.changes.lock()
    }

    /// Waits until a new partition is assigned to the fetcher.
    async fn wait_for_new_partition(&self) {
        let adds_partition = |change: &AssignmentChange| {
            matches!(
                change,
                AssignmentChange::Follow(..) | AssignmentChange::Resume
            )
        };
        while !self.changes().values().any(adds_partition) {
            self.changed.notified().await;
        }
    }
}

/// Out-of-sync replicas queued for fetching, with their leader epochs. They are added gradually,
/// because a fetch that brings thousands into the ISR would delay producers.
#[derive(Default)]
struct Backlog(BTreeMap<PartitionKey, (Arc<Partition>, i32)>);

impl Backlog {
    /// Returns the changes to apply now, in order, with at most `limit` new out-of-sync replicas.
    fn admit(
        &mut self,
        changes: BTreeMap<PartitionKey, AssignmentChange>,
        broker_id: i32,
        limit: usize,
    ) -> Vec<(PartitionKey, AssignmentChange)> {
        let mut due = Vec::new();
        for (key, change) in changes {
            match change {
                AssignmentChange::Follow(partition, leader_epoch)
                    if !partition.registration().isr.contains(&broker_id) =>
                {
                    self.0.insert(key, (partition, leader_epoch));
                    // Stop fetching under an earlier leader epoch while the replica is queued.
                    due.push((key, AssignmentChange::Leave));
                }
                AssignmentChange::Resume => due.push((key, AssignmentChange::Resume)),
                change => {
                    self.0.remove(&key);
                    due.push((key, change));
                }
            }
        }

        for _ in 0..limit {
            let Some((key, (partition, leader_epoch))) = self.0.pop_first() else {
                break;
            };
            due.push((key, AssignmentChange::Follow(partition, leader_epoch)));
        }

        due
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Fetchers {
    /// Creates an empty set of fetchers, which will run on the caller's runtime.
    pub fn new(
        host: Arc<Host>,
        connections: Arc<NodeConnections>,
        config: FetcherConfig,
    ) -> Fetchers {
        let context = Arc::new(Context {
            host,
            connections,
            config,
            rebuilder: OnceLock::new(),
        });
        Fetchers {
            context,
            runtime: Handle::current(),
            state: Mutex::default(),
        }
    }

    pub(super) fn tier_with(&self, remote: Arc<dyn RemoteTier>) {
        let rebuilder = Rebuilder::new(remote, self.context.host.max_lag_ms);
        let _ = self.context.rebuilder.set(rebuilder);
    }

    /// Assigns each follower partition to a fetcher for its current leader. Called after every
    /// change of the partitions, with all of them at once.
    pub fn assign<'a>(&self, partitions: impl IntoIterator<Item = &'a Arc<Partition>>) {
        let mut state = self.state.lock();
        let state = &mut *state;
        if state.is_stopped {
            return;
        }

        let broker_id = self.context.host.broker_id;
        let image = self.context.host.image();
        let is_stopping = image
            .cluster
            .broker(broker_id)
            .is_some_and(|own| own.in_controlled_shutdown);

        let mut by_fetcher: HashMap<FetcherKey, Vec<_>> = HashMap::new();
        for partition in partitions {
            let key = (partition.topic_id(), partition.topic_partition().partition);
            let leader_and_epoch = partition
                .leader_to_follow()
                .filter(|_| should_replicate(partition, broker_id, is_stopping));
            let current = state.assigned.get(&key).copied();

            // Keep the current fetcher until the leader epoch changes, or two fetchers could modify
            // the log.
            if current.map(|(fetcher, epoch)| (fetcher.leader, epoch)) == leader_and_epoch {
                continue;
            }

            let target = leader_and_epoch.map(|(leader, epoch)| {
                let fetcher = FetcherKey {
                    leader,
                    index: self.fetcher_index(key),
                    disk: state.disk_number(partition),
                };
                (fetcher, epoch)
            });

            if let Some((old, _)) = current
                && target.is_none_or(|(new, _)| new != old)
            {
                by_fetcher
                    .entry(old)
                    .or_default()
                    .push((key, AssignmentChange::Leave));
            }

            if let Some((new, epoch)) = target {
                let follow = AssignmentChange::Follow(Arc::clone(partition), epoch);
                by_fetcher.entry(new).or_default().push((key, follow));
                state.assigned.insert(key, (new, epoch));
            } else {
                state.assigned.remove(&key);
            }
        }

        // A fetcher starts with its first partition.
        for (fetcher, changes) in by_fetcher {
            let inbox = state.inboxes.entry(fetcher).or_insert_with(|| {
                let inbox = Arc::<PendingChanges>::default();
                let task = Fetcher::new(fetcher, Arc::clone(&self.context), Arc::clone(&inbox));
                state.tasks.spawn_on(Task::new(task.run()), &self.runtime);
                inbox
            });
            inbox.changes().extend(changes);
            inbox.changed.notify_one();
        }
    }

    /// Returns a connection to a broker that is not shared with any fetcher.
    pub(super) async fn spare_connection(&self, broker_id: i32) -> Result<Connection, String> {
        self.context.connection(broker_id, SPARE_CONNECTION).await
    }

    pub async fn fetch_once(
        &self,
        broker_id: i32,
        request: &FetchRequest,
    ) -> Result<FetchResponse, String> {
        let connection = self.spare_connection(broker_id).await?;
        connection
            .send(request)
            .await
            .map_err(|error| error.to_string())
    }

    /// Spreads the partitions evenly over the `num.replica.fetchers`.
    fn fetcher_index(&self, (topic_id, partition): PartitionKey) -> u32 {
        let [a, b, c, d, ..] = topic_id.0;
        let topic_hash = u32::from_be_bytes([a, b, c, d]);
        let fetchers = self.context.config.num_replica_fetchers.max(1);
        topic_hash.wrapping_add(partition.unsigned_abs()) % fetchers
    }

    pub async fn stop(&self) {
        let mut tasks = {
            let mut state = self.state.lock();
            state.is_stopped = true;
            std::mem::take(&mut state.tasks)
        };
        tasks.shutdown().await;
    }
}

/// Returns false for an out-of-sync replica during controlled shutdown: it cannot join the ISR, and
/// would cost the leader a read per fetch. Source: `ReplicaManager.applyLocalFollowersDelta`.
fn should_replicate(partition: &Partition, broker_id: i32, is_stopping: bool) -> bool {
    !is_stopping || partition.registration().isr.contains(&broker_id)
}

/// A task that replicates a set of partitions from one leader.
struct Fetcher {
    leader: i32,
    index: u32,
    disk: u32,
    context: Arc<Context>,
    inbox: Arc<PendingChanges>,
    states: FetchStates,
    backlog: Backlog,
    /// The connection of the last fetch, and the leader's registration when it was opened.
    last_connection: Option<(Connection, Arc<BrokerRegistration>)>,
    /// The number of consecutive request-level failures.
    failures: u32,
    /// Set while fetches from the leader keep failing.
    outages: Option<OutageLog>,
}

impl Fetcher {
    fn new(
        FetcherKey {
            leader,
            index,
            disk,
        }: FetcherKey,
        context: Arc<Context>,
        inbox: Arc<PendingChanges>,
    ) -> Fetcher {
        let states = FetchStates::new(
            leader,
            Arc::clone(&context.host),
            context.config.replica_fetch_backoff_ms,
        );
        Fetcher {
            leader,
            index,
            disk,
            context,
            inbox,
            states,
            backlog: Backlog::default(),
            last_connection: None,
            failures: 0,
            outages: None,
        }
    }

    async fn run(mut self) {
        let inbox = Arc::clone(&self.inbox);
        loop {
            self.apply_assignment_changes();
            let until_retry = self.states.resume_due().map(Duration::from_millis);
            self.states.wait_for_syncs().await;

            if self.states.session.is_empty() {
                self.states.session.begin_again();
                let pause = if self.backlog.is_empty() {
                    until_retry.unwrap_or(Duration::MAX)
                } else {
                    Duration::from_millis(1)
                };
                let _ = tokio::time::timeout(pause, inbox.wait_for_new_partition()).await;
                continue;
            }

            let request = self.next_request(until_retry);
            let mut last_connection = self.last_connection.take();
            let response = tokio::select! {
                biased;
                response = self.fetch(&mut last_connection, &request) => response,
                () = self.wait_until_abandoned(&request) => {
                    self.states.session.begin_again();
                    continue;
                }
            };

            self.last_connection = last_connection;
            match response {
                Ok(response) => self.process(response).await,
                Err(reason) => self.back_off(&reason).await,
            }
        }
    }

    /// Resolves when `request` should be abandoned because a newly assigned partition has waited
    /// too long. Apache Kafka and older ottla leaders cannot be asked to respond early.
    async fn wait_until_abandoned(&self, request: &FetchRequest) {
        self.inbox.wait_for_new_partition().await;

        if request.max_wait_ms == 0 {
            tokio::time::sleep(Duration::from_millis(PROMPT_RESPONSE_MS)).await;
        } else if let Some(hurry_timeout_ms) = self.states.session.hurry_timeout_ms() {
            let interrupt_and_wait = Box::pin(async {
                let interrupt = FetchRequest {
                    replica_state: request.replica_state.clone(),
                    session_id: request.session_id,
                    session_epoch: INTERRUPT_FETCH_EPOCH,
                    ..Default::default()
                };
                // Every leader rejects this request, so its response is ignored.
                let _ = self.send(&interrupt).await;
                // Give the interrupted fetch the rest of the time to return.
                std::future::pending::<()>().await;
            });
            let limit = Duration::from_millis(hurry_timeout_ms);
            let _ = tokio::time::timeout(limit, interrupt_and_wait).await;
        }
    }

    fn apply_assignment_changes(&mut self) {
        let changes = std::mem::take(&mut *self.inbox.changes());
        if changes.is_empty() && self.backlog.is_empty() {
            return;
        }

        // Without a fetch session every request lists all partitions, so add them all at once.
        let limit = if self.states.session.is_denied() {
            usize::MAX
        } else {
            MAX_JOINS_PER_FETCH
        };

        let broker_id = self.context.host.broker_id;
        for (key, change) in self.backlog.admit(changes, broker_id, limit) {
            match change {
                AssignmentChange::Follow(partition, leader_epoch) => {
                    self.states.follow(key, partition, leader_epoch)
                }
                AssignmentChange::Leave => self.states.leave(key),
                AssignmentChange::Resume => self.states.resume(key),
            }
        }
    }

    fn next_request(&self, until_retry: Option<Duration>) -> FetchRequest {
        let Context { host, config, .. } = &*self.context;
        let max_wait = if self.states.session.is_opening() || !self.backlog.is_empty() {
            Duration::ZERO
        } else {
            let configured = Duration::from_millis(config.replica_fetch_wait_max_ms);
            until_retry.unwrap_or(Duration::MAX).min(configured)
        };

        let mut request = FetchRequest {
            replica_state: ReplicaState {
                replica_id: host.broker_id,
                replica_epoch: host.broker_epoch(),
                ..Default::default()
            },
            max_wait_ms: i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: config.replica_fetch_min_bytes,
            max_bytes: config.replica_fetch_response_max_bytes,
            ..Default::default()
        };

        self.states
            .session
            .fill(&mut request, config.replica_fetch_max_bytes);
        request
    }

    /// Sends a request to the leader. Returns a message to log on failure.
    async fn send<R: Request>(&self, request: &R) -> Result<R::Response, String> {
        self.send_on(&self.connection().await?, request).await
    }

    async fn send_on<R: Request>(
        &self,
        connection: &Connection,
        request: &R,
    ) -> Result<R::Response, String> {
        let limit = Duration::from_millis(self.context.config.replica_socket_timeout_ms);
        connection
            .send_within(request, limit)
            .await
            .map_err(|error| error.to_string())
    }

    /// Sends a Fetch request to the leader, reusing the previous fetch's connection.
    async fn fetch(
        &self,
        last_connection: &mut Option<(Connection, Arc<BrokerRegistration>)>,
        request: &FetchRequest,
    ) -> Result<FetchResponse, String> {
        let leader = self
            .context
            .host
            .image()
            .cluster
            .broker(self.leader)
            .cloned();

        // A leader with a new registration may have a new address.
        if let Some((connection, known)) = last_connection
            && let Some(leader) = &leader
            && Arc::ptr_eq(leader, known)
            && !connection.is_closed()
            && connection.in_flight() == 0
        {
            return self.send_on(connection, request).await;
        }

        let connection = self.connection().await?;
        *last_connection = leader.map(|leader| (connection.clone(), leader));
        self.send_on(&connection, request).await
    }

    /// Returns an idle connection to the leader. Others may be busy with abandoned requests.
    async fn connection(&self) -> Result<Connection, String> {
        let fetchers = self.context.config.num_replica_fetchers.max(1);
        let mut attempt = 0;
        loop {
            // Each fetcher of a leader has its own `MAX_CONNECTIONS` numbers in the pool.
            let number = self.index + (self.disk * MAX_CONNECTIONS + attempt) * fetchers;
            let connection = self.context.connection(self.leader, number).await?;
            attempt += 1;
            if connection.in_flight() == 0 || attempt == MAX_CONNECTIONS {
                return Ok(connection);
            }
        }
    }

    /// Backs off after a request-level failure. The next request starts a new session.
    async fn back_off(&mut self, reason: &str) {
        self.failures += 1;
        self.states.session.begin_again();

        match self.failures {
            1 => info!(
                "could not fetch from broker {}, trying again: {reason}",
                self.leader
            ),
            _ => debug!("could not fetch from broker {}: {reason}", self.leader),
        }
        self.log_outage(Some(reason));

        let pause_ms = backoff_ms(self.failures, self.context.config.replica_fetch_backoff_ms);
        let pause = Duration::from_millis(pause_ms);
        let _ = tokio::time::timeout(pause, self.inbox.wait_for_new_partition()).await;
    }

    /// Logs a persistent failure to fetch from the leader, and its recovery (`cause` is `None`).
    fn log_outage(&mut self, cause: Option<&str>) {
        if cause.is_none() && self.outages.is_none() {
            return;
        }

        let leader = self.leader;
        let image = self.context.host.image();
        let endpoint = image
            .cluster
            .broker(leader)
            .and_then(|broker| broker.listener(&self.context.config.inter_broker_listener_name));
        let address = endpoint.map_or(("", 0), |endpoint| (endpoint.host.as_str(), endpoint.port));

        if let Some(cause) = cause {
            self.outages.get_or_insert_default().failed(
                address,
                format!("this broker cannot copy from broker {leader}: {cause}"),
            );
        } else if let Some(outages) = self.outages.take() {
            outages.succeeded(address);
        }
    }

    /// Applies a Fetch response to each partition, and then starts the rebuilds and resets that it
    /// calls for.
    async fn process(&mut self, response: FetchResponse) {
        let error = ErrorCode::from_code(response.error_code);
        if error != ErrorCode::None {
            return self.back_off(error.name()).await;
        }

        self.failures = 0;

        // An authorization failure is reported on every partition, so checking the first is enough.
        let first = response
            .responses
            .first()
            .and_then(|topic| topic.partitions.first());
        let is_denied =
            first.is_some_and(|data| data.error_code == ErrorCode::TopicAuthorizationFailed.code());
        self.log_outage(is_denied.then_some("it denies this node CLUSTER_ACTION"));
        self.states.session.confirm(response.session_id);

        let clock = Arc::clone(&self.context.host.clock);
        let mut last_yield_ms = clock.monotonic_ms();
        let mut follow_ups = FollowUps::default();
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                if ottla_log::storage::is_any_stalled()
                    && let Some((partition, _)) = self.states.followed(key)
                {
                    partition.await_end_of_stall().await;
                }

                self.states.apply_response(key, &data, &mut follow_ups);

                if clock.monotonic_ms().saturating_sub(last_yield_ms) >= YIELD_AFTER_MS {
                    tokio::task::yield_now().await;
                    last_yield_ms = clock.monotonic_ms();
                }
            }
        }

        for (key, cause) in follow_ups.tiered {
            self.rebuild(key, cause);
        }

        if !follow_ups.out_of_range.is_empty() {
            self.reset_out_of_range(follow_ups.out_of_range).await;
        }
    }

    /// Rebuilds a partition from remote storage in the background, while others keep fetching.
    fn rebuild(&mut self, key: PartitionKey, cause: RebuildCause) {
        let Some((partition, epoch)) = self.states.followed(key) else {
            return;
        };

        let mut sender = self.states.suspend(key, cause);
        let leader = self.leader;
        let context = Arc::clone(&self.context);
        let inbox = Arc::clone(&self.inbox);

        let rebuild = async move {
            let rebuilder = context
                .rebuilder
                .get()
                .ok_or_else(|| "this broker has no remote storage".to_owned())?;
            let connection = context.connection(leader, REBUILD_CONNECTION).await?;
            let client = LeaderClient {
                connection,
                partition,
                epoch,
                replica_id: context.host.broker_id,
            };
            rebuilder.rebuild(client, cause).await
        };

        tokio::spawn(Task::new(async move {
            let outcome = tokio::select! {
                biased;
                () = sender.closed() => return,
                outcome = rebuild => outcome,
            };
            let _ = sender.send(outcome);

            // Keep any pending assignment change, because it also ends the suspension.
            inbox
                .changes()
                .entry(key)
                .or_insert(AssignmentChange::Resume);
            inbox.changed.notify_one();
        }));
    }

    /// Fetches the leader's log start and end offsets for out-of-range partitions, and resets them.
    async fn reset_out_of_range(&mut self, keys: Vec<PartitionKey>) {
        let ends = self.list_offsets(&keys, LATEST_TIMESTAMP).await;
        let starts = self.list_offsets(&keys, EARLIEST_TIMESTAMP).await;
        for key in keys {
            let offset = |offsets: &Offsets| {
                offsets
                    .get(&key)
                    .copied()
                    .unwrap_or(Err(ErrorCode::NetworkException))
            };
            self.states.reset(key, offset(&starts), offset(&ends));
        }
    }

    /// Sends ListOffsets to the leader. Partitions without a response are omitted.
    async fn list_offsets(&self, keys: &[PartitionKey], timestamp: i64) -> Offsets {
        let (request, topic_ids) = self.list_offsets_request(keys, timestamp);
        let mut offsets = Offsets::new();
        let response = match self.send(&request).await {
            Ok(response) => response,
            Err(reason) => {
                debug!("ListOffsets to broker {} failed: {reason}", self.leader);
                return offsets;
            }
        };

        for topic in response.topics {
            let Some(&topic_id) = topic_ids.get(&topic.name) else {
                continue;
            };
            for partition in topic.partitions {
                let offset = match ErrorCode::from_code(partition.error_code) {
                    ErrorCode::None => Ok(partition.offset),
                    error => Err(error),
                };
                offsets.insert((topic_id, partition.partition_index), offset);
            }
        }
        offsets
    }

    /// Returns the request for the partitions that are still followed, and its topics' ids by name.
    fn list_offsets_request(
        &self,
        keys: &[PartitionKey],
        timestamp: i64,
    ) -> (ListOffsetsRequest, HashMap<String, Uuid>) {
        let mut request = ListOffsetsRequest {
            replica_id: self.context.host.broker_id,
            ..Default::default()
        };
        let mut topic_ids = HashMap::new();

        for &key in keys {
            let Some((partition, current_leader_epoch)) = self.states.followed(key) else {
                continue;
            };
            let (topic_id, partition_index) = key;
            let name = &partition.topic_partition().topic;
            let asked = ListOffsetsPartition {
                partition_index,
                current_leader_epoch,
                timestamp,
                ..Default::default()
            };

            match request.topics.last_mut() {
                Some(topic) if topic.name == *name => topic.partitions.push(asked),
                _ => {
                    topic_ids.insert(name.clone(), topic_id);
                    request.topics.push(ListOffsetsTopic {
                        name: name.clone(),
                        partitions: vec![asked],
                        ..Default::default()
                    });
                }
            }
        }

        (request, topic_ids)
    }
}

type Offsets = HashMap<PartitionKey, Result<i64, ErrorCode>>;

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_log::metadata::image::{LeaderRecoveryState, PartitionRegistration};
    use ottla_wire::common::clock::SystemClock;
    use ottla_wire::common::topic_partition::TopicPartition;

    const TOPIC: Uuid = Uuid::from_u128(1000);

    /// Returns broker 1's replica of a partition that broker 2 leads.
    fn replica(index: i32, isr: &[i32]) -> Arc<Partition> {
        let host = Arc::new(Host::new(1, SystemClock::shared(), 1000));
        let registration = PartitionRegistration {
            replicas: vec![1, 2],
            directories: Vec::new(),
            isr: isr.to_vec(),
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            leader: 2,
            leader_recovery_state: LeaderRecoveryState::Recovered,
            leader_epoch: 0,
            partition_epoch: 0,
        };

        Arc::new(Partition::new(
            &host,
            TopicPartition::new("t", index),
            TOPIC,
            Arc::new(registration),
            None,
        ))
    }

    #[test]
    fn only_out_of_sync_replicas_are_queued_in_the_backlog() {
        let mut backlog = Backlog::default();
        let mut followed = |changes: Vec<(i32, AssignmentChange)>| -> Vec<(i32, i32)> {
            let changes = changes
                .into_iter()
                .map(|(index, change)| ((TOPIC, index), change))
                .collect();
            let epoch = |(key, change): (PartitionKey, AssignmentChange)| match change {
                AssignmentChange::Follow(_, leader_epoch) => Some((key.1, leader_epoch)),
                AssignmentChange::Leave | AssignmentChange::Resume => None,
            };
            backlog
                .admit(changes, 1, 1)
                .into_iter()
                .filter_map(epoch)
                .collect()
        };

        let follow = |index: i32, isr: &[i32], leader_epoch: i32| {
            (
                index,
                AssignmentChange::Follow(replica(index, isr), leader_epoch),
            )
        };
        let first = (0..5)
            .map(|index| follow(index, &[2], 0))
            .chain([follow(5, &[1, 2], 0)])
            .collect();
        assert_eq!(followed(first), [(5, 0), (0, 0)]);

        // A later change replaces the partition's queued change.
        assert_eq!(
            followed(vec![
                (1, AssignmentChange::Leave),
                follow(2, &[2], 1),
                follow(3, &[1, 2], 1)
            ]),
            [(3, 1), (2, 1)]
        );
        assert_eq!(followed(Vec::new()), [(4, 0)]);
        assert!(followed(Vec::new()).is_empty());
    }

    #[test]
    fn a_stopping_broker_copies_while_it_is_in_the_isr() {
        assert!(should_replicate(&replica(0, &[1, 2]), 1, true));
        assert!(!should_replicate(&replica(0, &[2]), 1, true));
        assert!(should_replicate(&replica(0, &[2]), 1, false));
    }
}
