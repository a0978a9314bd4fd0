//! The client's view of a cluster: broker addresses, partition leaders and request routing.
//!
//! [`Cluster::connect`] asks the bootstrap servers; after that the client uses the addresses that
//! the brokers announce. It caches metadata, and fetches it again when it is older than
//! `metadata.max.age.ms` or when a call finds that it is wrong ([`Cluster::recover`]). When none of
//! the announced brokers can be reached, the client asks the bootstrap servers again, unless
//! `metadata.recovery.strategy` is `none`. `connections` chooses the broker for a request,
//! `identity` checks that a connection has reached it, `refresh` combines the metadata requests of
//! concurrent callers, `coordinators` finds the coordinators of groups and transactions, and
//! `departures` gives up brokers that have left the cluster.
//!
//! Invariant: only one cache refresh runs at a time, and only this file replaces the snapshot.
//!
//! Source: `Metadata`, `NetworkClient`; KIP-899 and KIP-1102 (rebootstrap), KIP-919 (controllers).

mod connections;
mod coordinators;
mod departures;
pub(crate) mod identity;
pub(crate) mod probes;
mod refresh;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_wire::common::retries::NOTICES;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_wire::protocol::messages::metadata_response::MetadataResponseBroker;
use ottla_wire::protocol::messages::{DescribeClusterRequest, MetadataRequest, MetadataResponse};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use self::departures::Departures;
use self::identity::IdentityCheck;
use self::refresh::Refreshes;
use crate::boxed::Boxed;
use crate::config::{ClientConfig, ClientKind};
use crate::conn::{Connection, ConnectionOptions, RequestError};
use crate::dns::canonical_servers;
use crate::error::{ApiError, ClientError};
use crate::guard::ChangeGuard;
use crate::liveness::Liveness;
use crate::metadata::{Broker, Metadata, TopicMetadata};
use crate::pool::{Pool, Use, await_address};
use crate::retry::{Attempts, Backoff, Recovery, recovery};

/// The topics that a metadata request asks for.
#[derive(Clone, Copy, Debug)]
pub enum Topics<'a> {
    /// No topics, only the brokers.
    None,
    All,
    Named(&'a [String]),
    /// By id. Brokers since Kafka 3.1 support this.
    Ids(&'a [Uuid]),
}

/// Whether a request for a topic that does not exist may create the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCreate {
    /// The broker's `auto.create.topics.enable` decides.
    Allowed,
    Never,
}

/// The type of a coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CoordinatorKind {
    Group,
    Transaction,
}

/// A handle to a cluster; clones share connections and caches.
#[derive(Clone)]
pub struct Cluster {
    inner: Arc<Inner>,
    /// The deadline for all operations on this handle.
    deadline: Option<Instant>,
    /// A private connection pool that this handle and its clones use for one kind of request.
    own: Option<(Use, Arc<Pool>)>,
    /// The broker that gets the requests that any broker could serve, while it is reachable.
    preferred_broker: Option<i32>,
    /// The only incarnation of the cluster that this handle may change.
    pinned: Option<u64>,
}

/// The endpoint types of DescribeCluster (KIP-919).
const BROKER_ENDPOINT_TYPE: i8 = 1;
const CONTROLLER_ENDPOINT_TYPE: i8 = 2;

struct Inner {
    pool: Pool,
    guard: Option<ChangeGuard>,
    bootstrap: Vec<(String, u16)>,
    /// Whether the configuration names one address, even if `bootstrap` has several names for it.
    has_one_bootstrap_server: bool,
    /// Whether the bootstrap servers are controllers, which provide no topic metadata.
    controllers: bool,
    /// How long metadata may be unavailable before a rebootstrap; `None` disables it.
    rebootstrap_after: Option<Duration>,
    /// `None` if new connections are not checked.
    identity_check: Option<IdentityCheck>,
    /// The start of the current run of unsuccessful metadata fetches.
    metadata_missing_since: Mutex<Option<Instant>>,
    is_reconnecting: AtomicBool,
    max_age: Duration,
    call_timeout: Duration,
    retries: u32,
    backoff: Backoff,
    metadata: watch::Sender<Arc<Metadata>>,
    brokers_fetched: Mutex<Instant>,
    /// The duration of the fastest metadata request so far.
    round_trip: Mutex<Option<Duration>>,
    refreshes: Refreshes,
    departures: Departures,
    coordinators: Mutex<HashMap<(CoordinatorKind, String), i32>>,
    /// The newest finalized feature levels that a broker has announced, and their epoch.
    features: Mutex<(i64, HashMap<String, i16>)>,
}

impl Cluster {
    /// Connects to the first bootstrap server that responds. If none does within the setup timeout
    /// (5 s, or `socket.connection.setup.timeout.ms` if it is set), the error names every address
    /// and its reason. `client_id` is used if `client.id` is not set. Before that it waits up to
    /// `bootstrap.resolve.timeout.ms` for one of the names to resolve.
    pub async fn connect(config: &ClientConfig, client_id: &str) -> Result<Cluster, ClientError> {
        crate::config::logging::log_at_start(config.warnings());
        if !config.is_lazy_connect() {
            crate::conn::login::prefetch_credentials(config)
                .await
                .map_err(ClientError::Connect)?;
        }

        let map = &config.credentials().address_map;
        let mut bootstrap: Vec<_> = config
            .bootstrap_servers()
            .iter()
            .map(|server| map.advertised((server.host.clone(), server.port)))
            .collect();
        let has_one_bootstrap_server = bootstrap.iter().all(|server| *server == bootstrap[0]);
        let resolve_timeout = config.millis("bootstrap.resolve.timeout.ms");

        // A lazily connecting client retries DNS resolution during each call instead.
        if !resolve_timeout.is_zero() && !config.is_lazy_connect() {
            let actual: Vec<_> = bootstrap.iter().map(|server| map.actual(server)).collect();
            await_address(&actual, resolve_timeout, config.millis("retry.backoff.ms")).await?;
        }

        if config.string("client.dns.lookup") == Some("resolve_canonical_bootstrap_servers_only") {
            let (mapped, unmapped): (Vec<_>, Vec<_>) = bootstrap
                .into_iter()
                .partition(|address| map.get(&address.0, address.1.into()).is_some());
            let limit = ConnectionOptions::new(config, client_id).setup_timeout;
            bootstrap = [mapped, canonical_servers(unmapped, limit).await].concat();
        }

        let call_timeout = match config.kind() {
            ClientKind::Producer => config.millis("max.block.ms"),
            ClientKind::Admin | ClientKind::Consumer => config.millis("default.api.timeout.ms"),
        };
        let rebootstraps = config
            .string("metadata.recovery.strategy")
            .is_none_or(|strategy| !strategy.eq_ignore_ascii_case("none"));

        let inner = Arc::new_cyclic(|inner: &Weak<Inner>| {
            let inner = Weak::clone(inner);
            let liveness = Liveness::new(move |broker| departures::check_soon(&inner, broker));
            Inner {
                pool: Pool::new(config, client_id, Arc::default(), liveness),
                guard: config.guard().cloned(),
                bootstrap,
                has_one_bootstrap_server,
                controllers: config.uses_controllers(),
                rebootstrap_after: rebootstraps
                    .then(|| config.millis("metadata.recovery.rebootstrap.trigger.ms")),
                identity_check: IdentityCheck::new(config, rebootstraps),
                metadata_missing_since: Mutex::default(),
                is_reconnecting: AtomicBool::new(false),
                max_age: config.millis("metadata.max.age.ms"),
                call_timeout,
                // The `retries` of a producer apply to its batches, not to these calls.
                retries: if config.kind() == ClientKind::Admin {
                    config.int("retries").unsigned_abs()
                } else {
                    u32::MAX
                },
                backoff: Backoff::for_retries(config),
                metadata: watch::Sender::default(),
                brokers_fetched: Mutex::new(Instant::now()),
                round_trip: Mutex::default(),
                refreshes: Refreshes::new(),
                departures: Departures::default(),
                coordinators: Mutex::default(),
                features: Mutex::new((-1, HashMap::new())),
            }
        });
        let cluster = Cluster::from_inner(inner);

        match config.kind() {
            _ if config.is_lazy_connect() => {}
            // For an admin client, the initial connection counts towards the call timeout.
            ClientKind::Admin => {
                cluster
                    .until(Instant::now() + call_timeout)
                    .first_connect()
                    .await?
            }
            ClientKind::Producer | ClientKind::Consumer => cluster.first_connect().await?,
        }

        Ok(cluster)
    }

    fn from_inner(inner: Arc<Inner>) -> Cluster {
        Cluster {
            inner,
            deadline: None,
            own: None,
            preferred_broker: None,
            pinned: None,
        }
    }

    /// Fetches the initial broker list, waiting for a broker that is still starting or throttles
    /// logins. Unlike a reconnect, it fails fast if the peer is unreachable or not a broker,
    /// because the address is probably wrong.
    async fn first_connect(&self) -> Result<(), ClientError> {
        let mut attempts = self.attempts("connect");
        loop {
            match self.refresh(Topics::None, AutoCreate::Never).await {
                Ok(_) => return Ok(()),
                Err(error @ ClientError::Api(_)) => attempts.pause(error).await?,
                Err(ClientError::Connect(failures)) if failures.is_throttled() => {
                    attempts.pause(failures.into()).await?
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns a handle whose connection attempts, requests and waits all end by `deadline`.
    pub fn until(&self, deadline: Instant) -> Cluster {
        Cluster {
            deadline: Some(
                self.deadline
                    .map_or(deadline, |earlier| earlier.min(deadline)),
            ),
            ..self.clone()
        }
    }

    /// Returns a handle with its own broker connections for `use_`, made with `config`. It shares
    /// the caches and all other connections, and closing it closes only its own.
    pub fn with_own_connections(
        &self,
        use_: Use,
        config: &ClientConfig,
        client_id: &str,
    ) -> Cluster {
        let outages = Arc::clone(&self.inner.pool.outages);
        let liveness = Arc::clone(&self.inner.pool.liveness);
        let pool = Pool::new(config, client_id, outages, liveness);
        Cluster {
            own: Some((use_, Arc::new(pool))),
            ..self.clone()
        }
    }

    pub(crate) fn prefer_broker(&self, broker_id: i32) -> Cluster {
        Cluster {
            preferred_broker: Some(broker_id),
            ..self.clone()
        }
    }

    pub(crate) fn round_trip(&self) -> Duration {
        self.inner.round_trip.lock().unwrap_or_default()
    }

    fn record_round_trip(&self, elapsed: Duration) {
        let mut fastest = self.inner.round_trip.lock();
        *fastest = Some(fastest.map_or(elapsed, |fastest| fastest.min(elapsed)));
    }

    fn is_past_deadline(&self) -> bool {
        self.deadline
            .is_some_and(|deadline| deadline <= Instant::now())
    }

    /// Awaits `work` until the call's deadline.
    async fn with_deadline<F: Future>(&self, work: F) -> Result<F::Output, ClientError> {
        let Some(deadline) = self.deadline else {
            return Ok(work.await);
        };
        let start = Instant::now();
        let late = |_| ClientError::TimedOut {
            call: "metadata",
            timeout: start.elapsed(),
            last: None,
        };
        timeout_at(deadline, work).await.map_err(late)
    }

    /// Returns the cached metadata, without a request.
    pub fn metadata(&self) -> Arc<Metadata> {
        Arc::clone(&self.inner.metadata.borrow())
    }

    /// Replaces the snapshot if `change` returns one, and returns whether it did.
    fn replace(&self, change: impl FnOnce(&Metadata) -> Option<Metadata>) -> bool {
        self.inner.metadata.send_if_modified(|metadata| {
            let Some(next) = change(metadata) else {
                return false;
            };
            self.inner.pool.close_stale_addresses(next.brokers.values());
            *metadata = Arc::new(next);
            true
        })
    }

    /// Returns `default.api.timeout.ms` (for a producer `max.block.ms`), the time limit for calls
    /// that send several requests.
    pub fn call_timeout(&self) -> Duration {
        self.inner.call_timeout
    }

    /// Returns whether the client uses `bootstrap.controllers`, and so has no topic metadata.
    pub fn is_of_controllers(&self) -> bool {
        self.inner.controllers
    }

    pub(crate) fn endpoint_type(&self) -> i8 {
        if self.inner.controllers {
            CONTROLLER_ENDPOINT_TYPE
        } else {
            BROKER_ENDPOINT_TYPE
        }
    }

    /// Returns the retry backoff.
    pub fn backoff(&self) -> &Backoff {
        &self.inner.backoff
    }

    /// Returns the retry state for one call, with the cluster's timeout, retries and backoff.
    pub fn attempts(&self, call: &'static str) -> Attempts<'_> {
        Attempts::new(call, self.inner.call_timeout, &self.inner.backoff)
            .limited(self.inner.retries, self.deadline)
    }

    /// Returns `request.timeout.ms`, or the time that the call has left if that is less.
    pub fn request_timeout(&self) -> Duration {
        let of_request = self.inner.pool.options().request_timeout;
        self.deadline.map_or(of_request, |deadline| {
            deadline
                .saturating_duration_since(Instant::now())
                .min(of_request)
        })
    }

    /// Fetches metadata once and updates the cache. The returned response has per-topic errors.
    /// Concurrent callers share one request, which is sent after each of their calls began.
    pub async fn refresh(
        &self,
        topics: Topics<'_>,
        auto_create: AutoCreate,
    ) -> Result<MetadataResponse, ClientError> {
        self.refresh_after(Duration::ZERO, topics, auto_create)
            .await
    }

    /// Sends one request and updates the cache. The caller holds the lock of [`Refreshes`].
    #[inline(never)]
    fn fetch_metadata<'a>(
        &'a self,
        topics: Topics<'a>,
        auto_create: AutoCreate,
    ) -> Boxed<'a, Result<MetadataResponse, ClientError>> {
        Box::pin(async move {
            self.rebootstrap_if_overdue();
            let connection = self.any_connection().await?;
            let sent_at = Instant::now();

            let (response, version) = if self.inner.controllers {
                (controllers(&connection, topics).await?, i16::MAX)
            } else {
                let version = connection.version_of::<MetadataRequest>()?;
                (
                    connection
                        .send(&metadata_request(topics, auto_create, version))
                        .await?,
                    version,
                )
            };

            self.record_round_trip(sent_at.elapsed());
            let code = ErrorCode::from_code(response.error_code);
            if code == ErrorCode::RebootstrapRequired && self.inner.rebootstrap_after.is_some() {
                self.rebootstrap();
            }

            ApiError::check(response.error_code, None)?;
            if response.brokers.is_empty() {
                // Keep the cached metadata: stale metadata is better than none.
                let message = "the broker does not know the cluster yet: it is starting, or this \
                               listener is not in advertised.listeners";
                return Err(
                    ApiError::new(ErrorCode::LeaderNotAvailable, Some(message.to_owned())).into(),
                );
            }

            self.report_cluster_to_guard(&response)?;
            self.replace(|metadata| {
                Some(metadata.updated(&response, version, matches!(topics, Topics::All)))
            });
            self.inner.departures.note_listed(&response);
            *self.inner.brokers_fetched.lock() = Instant::now();
            *self.inner.metadata_missing_since.lock() = None;
            self.adopt(&response, connection).await;
            Ok(response)
        })
    }

    /// Reports the connected cluster to the change guard. Fails if the guard forbids that cluster.
    fn report_cluster_to_guard(&self, response: &MetadataResponse) -> Result<(), RequestError> {
        let Some(guard) = &self.inner.guard else {
            return Ok(());
        };

        let nodes = response.brokers.iter().flat_map(|node| {
            let actual = self
                .inner
                .pool
                .credentials()
                .address_map
                .get(&node.host, node.port);

            // A remapped loopback address belongs to another host or container.
            let is_loopback = node.host == "localhost"
                || node
                    .host
                    .parse()
                    .is_ok_and(|ip: std::net::IpAddr| ip.is_loopback());
            let advertised =
                (actual.is_none() || !is_loopback).then(|| format!("{}:{}", node.host, node.port));
            advertised
                .into_iter()
                .chain(actual.map(|(host, port)| format!("{host}:{port}")))
        });

        guard
            .report_cluster(response.cluster_id.as_deref(), nodes)
            .map_err(|(api, reason)| RequestError::Guarded { api, reason })
    }

    /// Switches to the recreated cluster that has replaced `old_id`, and discards the caches. The
    /// new incarnation makes producers, consumers and group members discard their own state.
    fn switch_cluster(&self, old_id: &str, new: &MetadataResponse) -> Result<(), RequestError> {
        self.report_cluster_to_guard(new)?;

        let new_id = new.cluster_id.as_deref().unwrap_or_default();
        // Several calls may find the new cluster at the same time.
        let is_first = self.replace(|metadata| {
            (metadata.cluster_id.as_deref() == Some(old_id)).then(|| {
                self.inner.pool.close();
                self.inner.pool.outages.forget_brokers();
                self.inner.coordinators.lock().clear();
                *self.inner.features.lock() = (-1, HashMap::new());
                metadata.replaced_by(new_id)
            })
        });
        if is_first {
            tracing::warn!(
                target: NOTICES,
                "cluster {new_id} has replaced cluster {old_id} at the bootstrap servers; \
                 continuing with the new one"
            );
        }
        Ok(())
    }

    pub(crate) fn incarnation(&self) -> u64 {
        self.inner.metadata.borrow().incarnation
    }

    /// Waits until the client has switched from `incarnation` to a recreated cluster.
    pub(crate) fn replaced(&self, incarnation: u64) -> impl Future<Output = ()> + Send + use<> {
        let mut snapshots = self.inner.metadata.subscribe();
        async move {
            // This only fails when the last handle is dropped, and then nobody waits.
            let _ = snapshots
                .wait_for(|snapshot| snapshot.incarnation != incarnation)
                .await;
        }
    }

    /// Returns a handle that refuses to change any cluster but `incarnation`. It can still read
    /// from a later one. A handle that is already pinned stays so.
    pub(crate) fn pinned_to(&self, incarnation: u64) -> Cluster {
        Cluster {
            pinned: self.pinned.or(Some(incarnation)),
            ..self.clone()
        }
    }

    /// Rebootstraps after `metadata.recovery.rebootstrap.trigger.ms` without metadata.
    fn rebootstrap_if_overdue(&self) {
        let Some(after) = self.inner.rebootstrap_after else {
            return;
        };
        let mut wanted = self.inner.metadata_missing_since.lock();
        let since = wanted.get_or_insert_with(Instant::now);
        if since.elapsed() > after {
            *since = Instant::now();
            self.rebootstrap();
        }
    }

    /// Reuses a bootstrap connection for the broker that advertises the same address.
    async fn adopt(&self, response: &MetadataResponse, connection: Connection) {
        let port = connection.peer().port();
        let ip = connection.peer().ip();
        let has_same_ip = |host: &str| {
            host.parse()
                .is_ok_and(|address: std::net::IpAddr| address == ip)
                || (host == "localhost" && ip.is_loopback())
        };

        // With a mapped address, the name does not say where the socket is connected.
        let has_mappings = !self.inner.pool.credentials().address_map.0.is_empty();
        let is_same_host = |host: &str| {
            has_same_ip(host) || (!has_mappings && host.eq_ignore_ascii_case(connection.host()))
        };
        let mut matching = response
            .brokers
            .iter()
            .filter(|broker| broker.port == i32::from(port) && is_same_host(&broker.host));

        // Only if exactly one broker matches, and its address is not remapped.
        if let (Some(broker), None) = (matching.next(), matching.next())
            && self
                .inner
                .pool
                .credentials()
                .address_map
                .get(&broker.host, broker.port)
                .is_none()
        {
            self.inner
                .pool
                .adopt(broker.node_id, &broker.host, port, connection.until(None))
                .await;
        }
    }

    /// Returns the metadata of topics, and fetches it if it is not cached or too old. Waits until
    /// leaders are elected and topics created, up to the time limit of the call. A topic that does
    /// not exist is an error at once, unless `auto_create` allows its creation.
    pub async fn topics(
        &self,
        names: &[String],
        auto_create: AutoCreate,
    ) -> Result<BTreeMap<String, Result<Arc<TopicMetadata>, ClientError>>, ClientError> {
        self.wait_for_topics(names, auto_create, 0).await
    }

    /// Like [`Cluster::topics`], but also waits until each topic has `min_partitions`.
    async fn wait_for_topics(
        &self,
        names: &[String],
        auto_create: AutoCreate,
        min_partitions: usize,
    ) -> Result<BTreeMap<String, Result<Arc<TopicMetadata>, ClientError>>, ClientError> {
        let is_large_enough =
            |topic: &&Arc<TopicMetadata>| topic.partitions.len() >= min_partitions;
        let call = &self.until(Instant::now() + self.inner.call_timeout);
        let mut attempts = call.attempts("metadata");

        let mut found = BTreeMap::new();
        let mut wanted: Vec<String> = names.to_vec();
        {
            let metadata = self.metadata();
            let fresh = |topic: &Arc<TopicMetadata>| {
                topic.is_complete() && topic.fetched.elapsed() < self.inner.max_age
            };
            wanted.retain(|name| {
                match metadata
                    .topic(name)
                    .filter(is_large_enough)
                    .filter(|topic| fresh(topic))
                {
                    Some(topic) => {
                        found.insert(name.clone(), Ok(Arc::clone(topic)));
                        false
                    }
                    None => true,
                }
            });
        }

        let mut pause = Duration::ZERO;
        while !wanted.is_empty() {
            let refreshed = call
                .refresh_after(pause, Topics::Named(&wanted), auto_create)
                .await;
            let response = match refreshed {
                Ok(response) => response,
                Err(error) => {
                    pause = attempts.next_pause(error)?;
                    continue;
                }
            };

            let metadata = self.metadata();
            let mut error = None;
            for topic in &response.topics {
                let Some(name) = &topic.name else { continue };
                let code = ErrorCode::from_code(topic.error_code);
                match code {
                    ErrorCode::None => {
                        if let Some(topic) = metadata.topic(name).filter(is_large_enough) {
                            found.insert(name.clone(), Ok(Arc::clone(topic)));
                        }
                    }
                    ErrorCode::UnknownTopicOrPartition if auto_create == AutoCreate::Never => {
                        found.insert(name.clone(), Err(code.into()));
                    }
                    code if recovery(code).is_retriable() => error = Some(ClientError::from(code)),
                    code => {
                        found.insert(name.clone(), Err(code.into()));
                    }
                }
            }

            wanted.retain(|name| !found.contains_key(name));
            if !wanted.is_empty() {
                // Treat a topic missing from the response as not yet created.
                let error = error.unwrap_or_else(|| ErrorCode::UnknownTopicOrPartition.into());
                match attempts.next_pause(error) {
                    Ok(next) => pause = next,
                    Err(last) => {
                        found.extend(wanted.drain(..).map(|name| (name, Err(last.clone()))))
                    }
                }
            }
        }

        Ok(found)
    }

    /// As [`Cluster::topics`], for one topic.
    pub async fn topic(
        &self,
        name: &str,
        auto_create: AutoCreate,
    ) -> Result<Arc<TopicMetadata>, ClientError> {
        self.wait_for_topic(name, auto_create, 0).await
    }

    /// Like [`Cluster::topic`], but also waits until the topic has `min_partitions`.
    #[inline(never)]
    pub(crate) fn wait_for_topic<'a>(
        &'a self,
        name: &'a str,
        auto_create: AutoCreate,
        min_partitions: usize,
    ) -> Boxed<'a, Result<Arc<TopicMetadata>, ClientError>> {
        Box::pin(async move {
            let mut found = self
                .wait_for_topics(&[name.to_owned()], auto_create, min_partitions)
                .await?;
            found
                .remove(name)
                .unwrap_or_else(|| Err(ErrorCode::UnknownTopicOrPartition.into()))
        })
    }

    /// Returns the leader of a partition and its epoch (-1 if unknown), and fetches them if
    /// necessary. There is one attempt: callers retry with [`Cluster::recover`].
    pub async fn leader(
        &self,
        topic_partition: &TopicPartition,
    ) -> Result<(i32, i32), ClientError> {
        let mut found = self.leaders(std::slice::from_ref(topic_partition)).await;
        found
            .pop()
            .unwrap_or_else(|| Err(ErrorCode::UnknownTopicOrPartition.into()))
    }

    /// Looks up the leaders of many partitions, in input order, with at most one request. Each
    /// leader is a broker id and a leader epoch.
    pub async fn leaders(
        &self,
        partitions: &[TopicPartition],
    ) -> Vec<Result<(i32, i32), ClientError>> {
        let metadata = self.metadata();
        let known = |partition: &TopicPartition| {
            let fresh = metadata
                .topic(&partition.topic)
                .is_some_and(|topic| topic.fetched.elapsed() < self.inner.max_age);
            fresh && metadata.leader(partition).is_some()
        };
        let mut wanted: Vec<String> = partitions
            .iter()
            .filter(|partition| !known(partition))
            .map(|partition| partition.topic.clone())
            .collect();
        wanted.sort();
        wanted.dedup();

        let mut errors: HashMap<String, ClientError> = HashMap::new();
        if !wanted.is_empty() {
            match self
                .refresh(Topics::Named(&wanted), AutoCreate::Never)
                .await
            {
                Ok(response) => {
                    for topic in response.topics {
                        if let (Some(name), Err(error)) =
                            (topic.name, ApiError::check(topic.error_code, None))
                        {
                            errors.insert(name, error);
                        }
                    }
                }
                Err(error) => errors.extend(wanted.into_iter().map(|name| (name, error.clone()))),
            }
        }

        let metadata = self.metadata();
        let leader = |partition: &TopicPartition| match (
            errors.get(&partition.topic),
            metadata.partition(partition),
        ) {
            (Some(error), _) => Err(error.clone()),
            (None, None) => Err(ErrorCode::UnknownTopicOrPartition.into()),
            (None, Some(_)) => metadata
                .leader(partition)
                .ok_or_else(|| ErrorCode::LeaderNotAvailable.into()),
        };
        partitions.iter().map(leader).collect()
    }

    /// Caches a leader hint from a response (KIP-951). Returns false if it is known or stale.
    pub fn update_leader(
        &self,
        topic_partition: &TopicPartition,
        leader: i32,
        leader_epoch: i32,
    ) -> bool {
        self.replace(|metadata| metadata.with_leader(topic_partition, leader, leader_epoch))
    }

    /// Like [`Cluster::update_leader`], but guards against hints for a deleted topic of the same
    /// name. `topic_id` is zero if unknown, and `leader` is negative if the response has no hint.
    pub(crate) fn apply_leader_hint(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        leader: i32,
        leader_epoch: i32,
    ) -> bool {
        leader >= 0
            && self.replace(|metadata| {
                metadata.with_leader_hint(partition, topic_id, leader, leader_epoch)
            })
    }

    /// Stores a broker's address that came with a response (KIP-951).
    pub fn update_broker(&self, broker: Broker) {
        self.replace(|metadata| {
            (metadata.brokers.get(&broker.id) != Some(&broker))
                .then(|| metadata.with_broker(broker))
        });
    }

    /// Removes a topic from the cache, so that the next call fetches it.
    pub fn forget_topic(&self, name: &str) {
        self.replace(|metadata| {
            metadata
                .topic(name)
                .is_some()
                .then(|| metadata.without_topic(name))
        });
    }

    /// Makes the next call that needs a topic fetch its metadata again. Until the response arrives,
    /// the cached metadata is still used.
    pub fn expire_topic(&self, name: &str) {
        let long_ago = Instant::now().checked_sub(self.inner.max_age);
        self.replace(|metadata| match long_ago {
            Some(fetched) => metadata.with_topic_fetched(name, fetched),
            None => metadata
                .topic(name)
                .is_some()
                .then(|| metadata.without_topic(name)),
        });
    }

    /// Returns the name of a topic whose metadata is cached.
    pub fn name_of(&self, topic_id: Uuid) -> Option<String> {
        self.metadata()
            .topic_by_id(topic_id)
            .map(|topic| topic.name.clone())
    }

    /// Prepares a retry by expiring the cached topic or coordinator. Does not back off.
    pub async fn recover(
        &self,
        error: &ClientError,
        topic: Option<&str>,
        coordinator: Option<(CoordinatorKind, &str)>,
    ) {
        match error.recovery() {
            Recovery::RefreshMetadata => {
                if let Some((kind, key)) = coordinator {
                    self.forget_coordinator(kind, key);
                }
                match topic {
                    // Keep the cached leader epochs, to detect stale responses.
                    Some(topic) => self.expire_topic(topic),
                    // Ignore a refresh error: the next attempt will report it.
                    None => drop(self.refresh(Topics::None, AutoCreate::Never).await),
                }
            }
            Recovery::FindCoordinator => {
                if let Some((kind, key)) = coordinator {
                    self.forget_coordinator(kind, key);
                }
            }
            Recovery::Retry | Recovery::Fatal => {}
        }
    }

    /// Returns the epoch of the newest feature levels that a broker has announced, and the level of
    /// this feature (0 if it is not in use). Returns `None` if no broker has announced any.
    pub fn finalized_feature(&self, name: &str) -> Option<(i64, i16)> {
        let features = self.inner.features.lock();
        (features.0 >= 0).then(|| (features.0, features.1.get(name).copied().unwrap_or(0)))
    }

    /// Fetches the brokers again if the cached ones are too old.
    pub async fn refresh_if_old(&self) -> Result<(), ClientError> {
        let old = self.inner.brokers_fetched.lock().elapsed() >= self.inner.max_age;
        if old {
            self.refresh(Topics::None, AutoCreate::Never).await?;
        }
        Ok(())
    }
}

fn metadata_request(topics: Topics<'_>, auto_create: AutoCreate, version: i16) -> MetadataRequest {
    let named = |name: &String| MetadataRequestTopic {
        name: Some(name.clone()),
        ..Default::default()
    };
    let of_id = |id: &Uuid| MetadataRequestTopic {
        name: None,
        topic_id: *id,
        ..Default::default()
    };

    MetadataRequest {
        topics: match topics {
            // In version 0 an empty list requests all topics.
            Topics::All if version == 0 => Some(Vec::new()),
            Topics::None => Some(Vec::new()),
            Topics::All => None,
            Topics::Named(names) => Some(names.iter().map(named).collect()),
            Topics::Ids(ids) => Some(ids.iter().map(of_id).collect()),
        },
        // Before version 4, only the broker's config controls auto-creation.
        allow_auto_topic_creation: version < 4 || auto_create == AutoCreate::Allowed,
        ..Default::default()
    }
}

/// Returns the controllers of a cluster in the form of a metadata response.
async fn controllers(
    connection: &Connection,
    topics: Topics<'_>,
) -> Result<MetadataResponse, ClientError> {
    if !matches!(topics, Topics::None) {
        let message = "This Admin API is not yet supported when communicating directly with the \
                       controller quorum.";
        return Err(
            ApiError::new(ErrorCode::UnsupportedEndpointType, Some(message.to_owned())).into(),
        );
    }

    let request = DescribeClusterRequest {
        endpoint_type: CONTROLLER_ENDPOINT_TYPE,
        ..Default::default()
    };
    let response = connection.send(&request).await?;
    ApiError::check(response.error_code, response.error_message)?;

    if response.endpoint_type != CONTROLLER_ENDPOINT_TYPE {
        let message = "bootstrap.controllers names a broker: use bootstrap.servers for it";
        return Err(
            ApiError::new(ErrorCode::MismatchedEndpointType, Some(message.to_owned())).into(),
        );
    }

    let controllers = response
        .brokers
        .into_iter()
        .map(|controller| MetadataResponseBroker {
            node_id: controller.broker_id,
            host: controller.host,
            port: controller.port,
            rack: controller.rack,
            ..Default::default()
        });

    Ok(MetadataResponse {
        brokers: controllers.collect(),
        cluster_id: Some(response.cluster_id),
        controller_id: response.controller_id,
        ..Default::default()
    })
}
