//! Node startup and shutdown. Sources: `KafkaRaftServer`, `SharedServer`, `ControllerServer`.
//!
//! Startup order: metrics endpoint, log directories (format, lock, check), metadata log, ports,
//! partition logs, quorum, controller listeners, broker. The broker is registered and unfenced
//! before clients can connect, so they see every topic. A single node does this in one commit.
//!
//! Add new startup checks to the read-only steps that `serve/check.rs` also runs.
//!
//! Shutdown order: hand over leadership, then close client connections, the quorum and the logs.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_client_core::host_and_port;
use ottla_tiered_storage::backup::install::IN_PROGRESS_MARKER;
use tokio::runtime::Handle;
use tokio::task::{JoinHandle, JoinSet};
use tracing::{error, info, warn};

use super::broker_role::{BrokerParts, BrokerRole};
use super::hung_disks::DiskWatchdog;
use super::last_stop::LastStop;
use super::parts::{NodeParts, format_options, log_dirs_options};
pub(crate) use super::start_error::StartError;
use ottla_control_plane::config::tiering::TieringConfig;
use ottla_control_plane::config::{BrokerConfig, DynamicConfig};
use ottla_control_plane::quorum::{BrokerOptions, METADATA_DIR, Quorum, QuorumOptions};
use ottla_data_plane::context::{Node, Role};
use ottla_data_plane::net::listener::{self, ConnectionLimiter};
use ottla_log::metadata::config::directory_names;
use ottla_log::metadata::format::{format_if_new_with, serve_bootstrap_records};
use ottla_log::metadata::image::{Endpoint, MetadataImage, ScramImage};
use ottla_log::storage::load_progress::LoadProgress;
use ottla_log::storage::log_dirs::{LogDirs, LogDirsOptions};
use ottla_log::storage::meta_properties::META_PROPERTIES;
use ottla_replication::replicas::Replicas;
use ottla_security::sasl::{INITIAL_USERS_FILE, UserStore};
use ottla_server_common::request_context::ListenerKind;
use ottla_server_common::runtimes::{ClusterRuntime, Runtimes, within};
use ottla_server_common::tasks::{boxed, spawn_blocking, spawn_on};
use ottla_service::ports::ReservedSocket;
use ottla_tiered_storage::backup::completeness::HISTORY_MS;
use ottla_tiering::incarnation_at;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::user_store::is_marker;

use super::startup_topics::StartupTopics;
use super::{bootstrap_check, full_disks, housekeeping, pauses, troubled_disks};
use crate::delegation_tokens;
use crate::metrics::endpoint::MetricsSources;
use crate::net::acceptors;
use crate::net::endpoints::{self, AdvertisedAddresses, BoundListener, Ports};

/// How often the node checks that it still has a working log directory.
const LOG_DIRS_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Disk-full errors of the metadata log that are further apart than this count as unrelated.
const DISK_FULL_WINDOW_MS: u64 = 600_000;
/// The time for a broker to release the space that it holds for the metadata log.
const DISK_FULL_GRACE_MS: u64 = 4000;

/// A node that serves clients, other nodes, or both.
pub struct Server {
    node: Arc<Node>,
    /// `None` on a node that is only a controller.
    broker: Option<BrokerRole>,
    log_dirs: Arc<LogDirs>,
    hung_disks: DiskWatchdog,
    /// The number of metadata log writes that failed because the disk was full.
    metadata_without_space: Arc<AtomicU64>,
    /// The advertised `host:port`.
    address: String,
    /// The advertised `host:port` of each broker listener, by its name.
    pub(super) addresses: BTreeMap<String, String>,
    /// The users whose generated password no longer worked at startup.
    pub(super) outdated_logins: Vec<String>,
    /// The task that serves the controller listeners.
    controllers: JoinHandle<()>,
    /// Tasks for metrics, connection limits, certificate reloads, pause detection and token expiry.
    _background_tasks: JoinSet<()>,
    /// `None` on a node that is only a controller, which has no clients to keep apart.
    _cluster_runtime: Option<ClusterRuntime>,
}

/// The end of a startup that did not fail.
pub(super) enum StartOutcome<T> {
    Ready(Box<Server>),
    /// A stop was requested first, and the node has shut down cleanly.
    Stopped(T),
}

/// A node's ports during startup, and the addresses that it advertises.
struct Listeners {
    for_controllers: Vec<BoundListener>,
    /// These ports do not listen until the broker is ready.
    for_brokers: Vec<BoundListener<ReservedSocket>>,
    advertised: Vec<Endpoint>,
    /// The `host:port` of the first broker listener, or else of the controller.
    address: String,
    addresses: BTreeMap<String, String>,
}

impl Server {
    /// Starts a node with the settings of a `server.properties` file, and returns when it serves
    /// clients. It needs a multi-threaded runtime.
    ///
    /// ```no_run
    /// # use ottla_node::server::Server;
    /// # async fn run() -> std::io::Result<()> {
    /// let listeners = ("listeners", "PLAINTEXT://localhost:9092");
    /// let server = Server::start([listeners, ("log.dirs", "data")]).await?;
    /// server.shutdown().await;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn start(
        properties: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> io::Result<Server> {
        let pairs = properties.into_iter();
        let properties = pairs.map(|(key, value)| (key.into(), value.into()));
        let config = BrokerConfig::from_properties(&properties.collect())
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;

        for warning in config.warnings() {
            warn!("{warning}");
        }
        let started = Server::start_with_config(Arc::new(config));
        started.await.map_err(io::Error::other)
    }

    pub(crate) async fn start_with_config(config: Arc<BrokerConfig>) -> Result<Server, StartError> {
        Server::start_with_topics(config, &StartupTopics::default()).await
    }

    /// Starts a node, which tries to create `topics` before it accepts clients.
    pub(super) async fn start_with_topics(
        config: Arc<BrokerConfig>,
        topics: &StartupTopics,
    ) -> Result<Server, StartError> {
        let (clock, progress) = (SystemClock::shared(), Arc::default());
        let never = std::future::pending::<Infallible>();
        let starting =
            Server::start_until(config, clock, progress, topics, false, |_, _| Ok(()), never);
        let StartOutcome::Ready(server) = starting.await?;
        Ok(*server)
    }

    /// Starts a node. If `stop` resolves while the broker waits for the cluster, shuts down cleanly
    /// and returns its output. `before_ports` can inspect the stored metadata and abort the
    /// startup.
    pub(super) async fn start_until<T>(
        config: Arc<BrokerConfig>,
        clock: Arc<dyn Clock>,
        progress: Arc<LoadProgress>,
        topics: &StartupTopics,
        is_ephemeral: bool,
        before_ports: impl FnOnce(&BrokerConfig, &MetadataImage) -> Result<(), String>,
        stop: impl Future<Output = T>,
    ) -> Result<StartOutcome<T>, StartError> {
        check_config(&config)?;
        let tiering = tiering_config(&config)?;
        let user_store = UserStore::load(&config.settings())
            .map_err(|error| StartError::Config(error.0))?
            .map(Arc::new);
        let (cluster_runtime, runtimes) = start_runtimes(&config)?;
        let cluster = &runtimes.cluster;

        // Serve probes first: startup can take minutes, and a failed probe would get the node
        // restarted.
        let metrics = MetricsSources::new(&config).map_err(StartError::Config)?;
        let sockets = within(cluster, endpoints::open_metrics(&config)).await?;
        let mut tasks = within(cluster, async { metrics.serve(sockets) }).await;

        let mut random = Random::from_entropy();
        let is_new = format_if_new(&config, &clock, is_ephemeral, &mut random)?;
        let dirs_options = log_dirs_options(&config, &clock, progress);
        let dynamic_config = Arc::new(DynamicConfig::new(Arc::clone(&config)));
        let parts = NodeParts::new(dynamic_config, clock);
        let quorum_options = parts.quorum_options(Random::new(random.next_u64()));
        let (log_dirs, mut quorum) = open_storage(&config, dirs_options, quorum_options, is_new)?;
        quorum.set_user_store(user_store.clone());

        let image = quorum.image();
        config.topic_policy.warn_of_unmatched_patterns(image);
        before_ports(&config, image).map_err(StartError::Config)?;
        parts.dynamic_config().update(image);
        let reserved = open_listeners(&parts, quorum.is_alone(), quorum.stored_users()).await?;

        let heartbeats = config
            .is_broker()
            .then(|| quorum.announce_recovery(cluster));
        let last_stop = load_logs(&log_dirs, parts.dynamic_config(), image)?;
        drop(heartbeats);
        let listeners = bind_listeners(&config, &parts, reserved, &mut quorum, cluster).await?;

        let mut incarnation_id = Uuid::random(&mut random);
        if config.is_broker() && tiering.is_some() {
            incarnation_id = incarnation_at(&config.metadata_log_dir, incarnation_id);
        }
        let registration = config.is_broker().then(|| BrokerOptions {
            cluster_id: quorum.cluster_id().to_owned(),
            listeners: listeners.advertised,
            rack: config.broker_rack.clone(),
            directories: online_directory_ids(&log_dirs),
            previous_broker_epoch: last_stop.broker_epoch,
            intact_logs: last_stop.intact_logs,
            incarnation_id,
            has_backups: config.is_backup_enabled(),
        });
        let broker = registration.clone().map(|registration| {
            let config = Arc::clone(&config);
            BrokerParts::new(config, &parts, &log_dirs, registration, tiering, random)
        });

        let publishers = broker.as_ref().map_or(Vec::new(), BrokerParts::publishers);
        let metadata_without_space = quorum.writes_without_space();
        let node = parts.start(quorum, registration, publishers, Arc::clone(&runtimes))?;
        metrics.node.get_or_init(|| Arc::clone(&node));
        let hung_disks = watch_disks(&config, &node, &log_dirs)?;
        let limiter =
            ConnectionLimiter::new(Arc::clone(&node.quotas), Arc::clone(&node.dynamic_config));
        spawn_background_tasks(&mut tasks, &node, &limiter);

        // Accept controller connections before a leader is known, as the election may need this
        // node's vote.
        let accepting = acceptors::run(
            Role::Controller(Arc::clone(&node)),
            Arc::clone(&config),
            listeners.for_controllers,
            Arc::clone(&limiter),
        );
        let server = Box::new(Server {
            node,
            broker: None,
            log_dirs,
            hung_disks,
            metadata_without_space,
            address: listeners.address,
            addresses: listeners.addresses,
            outdated_logins: Vec::new(),
            controllers: spawn_on(cluster, accepting),
            _background_tasks: tasks,
            _cluster_runtime: cluster_runtime,
        });

        let mut outcome = match broker {
            Some(broker) => {
                let ports = listeners.for_brokers;
                server
                    .start_broker(broker, ports, limiter, topics, &metrics, stop)
                    .await?
            }
            None => StartOutcome::Ready(server),
        };
        if let StartOutcome::Ready(server) = &mut outcome {
            for log in last_stop.incomplete_logs {
                log.forget_lost_records();
            }
            server.check_security(&config, user_store.as_deref());
        }
        Ok(outcome)
    }

    /// Registers the broker and lets it serve clients, unless `stop` resolves first.
    async fn start_broker<T>(
        mut self: Box<Self>,
        broker: BrokerParts,
        ports: Vec<BoundListener<ReservedSocket>>,
        limiter: Arc<ConnectionLimiter>,
        topics: &StartupTopics,
        metrics: &MetricsSources,
        stop: impl Future<Output = T>,
    ) -> Result<StartOutcome<T>, StartError> {
        let replicas = Arc::clone(broker.replicas());
        let node = Arc::clone(&self.node);
        let starting = broker.start(
            node,
            ports,
            limiter,
            self.hung_disks.disk_abandoned(),
            topics,
        );
        let started = tokio::select! {
            biased;
            started = starting => started,
            stopped = stop => {
                self.abort_startup(&replicas).await;
                return Ok(StartOutcome::Stopped(stopped));
            }
        };

        let controller = &self.node.controller;
        let mut role = match started {
            Ok(role) => role,
            Err(error) => {
                if controller.has_failed() && controller.broker_epoch() < 0 {
                    // Close the logs, or the next start would count as unclean, and this broker's
                    // replicas as incomplete.
                    self.abort_startup(&replicas).await;
                }
                return Err(error);
            }
        };

        let watch = troubled_disks::run(
            Arc::clone(&role.broker),
            Arc::clone(&self.metadata_without_space),
        );
        let watch = housekeeping::run_until_shutdown(&role.broker, watch);
        role.housekeeping.spawn(boxed(watch));
        metrics.broker.get_or_init(|| Arc::clone(&role.broker));
        self.broker = Some(role);
        Ok(StartOutcome::Ready(self))
    }

    /// Shuts down a node whose broker has not started. Its replicas may already be fetching.
    async fn abort_startup(self, replicas: &Arc<Replicas>) {
        self.hung_disks.begin_shutdown();
        self.hung_disks
            .await_unless_hung(None, replicas.stop_fetching())
            .await;
        self.shutdown().await;
    }

    /// Warns of likely security misconfigurations, and records the outdated generated passwords.
    fn check_security(&mut self, config: &BrokerConfig, user_store: Option<&UserStore>) {
        let node = &self.node;
        node.authentication.advise(config, &node.image());

        let has_user_store_marker = || {
            let image = node.image();
            image
                .scram
                .credentials
                .keys()
                .any(|(_, name)| is_marker(name))
        };
        if let Some(store) = user_store.filter(|store| store.has_file) {
            self.outdated_logins = node
                .authentication
                .report_generated_passwords(store, node.image());
        } else if config.originals().contains_key(INITIAL_USERS_FILE) && has_user_store_marker() {
            warn!(
                "{INITIAL_USERS_FILE} is now empty, so generated passwords that were changed or \
                 removed work again, and --revoke leaves their SCRAM logins; set it again, or \
                 revoke those users and delete their SCRAM credentials"
            );
        }
    }

    #[cfg(test)]
    pub(crate) fn stop_housekeeping(&mut self) {
        self.broker_role().housekeeping.abort_all();
    }

    #[cfg(test)]
    pub(crate) fn broker(&self) -> &ottla_data_plane::context::Broker {
        &self.broker.as_ref().expect("the node is a broker").broker
    }

    #[cfg(test)]
    pub(super) fn broker_role(&mut self) -> &mut BrokerRole {
        self.broker.as_mut().expect("the node is a broker")
    }

    #[cfg(test)]
    pub(super) fn metadata_without_space(&self) -> &AtomicU64 {
        &self.metadata_without_space
    }

    /// Waits until the `--topics` topics exist. Returns immediately on a controller-only node.
    pub(super) async fn wait_for_topics(&self, topics: &StartupTopics) -> anyhow::Result<()> {
        if self.broker.is_none() {
            return Ok(());
        }
        tokio::select! {
            biased;
            result = topics.finish(&self.node) => result,
            reason = self.failed() => anyhow::bail!(reason),
        }
    }

    /// Returns the `host:port` to which clients connect.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns the node's settings, with the dynamic ones.
    pub(super) fn config(&self) -> Arc<BrokerConfig> {
        self.node.config()
    }

    pub fn cluster_id(&self) -> &str {
        &self.node.cluster_id
    }

    pub fn node_id(&self) -> i32 {
        self.node.node_id()
    }

    /// Waits for a fatal error that requires shutting the node down, and returns its description.
    pub async fn failed(&self) -> String {
        tokio::select! {
            reason = self.node.controller.failed() => format!("the controller failed: {reason}"),
            reason = self.log_dirs_failed() => reason,
        }
    }

    /// Waits until the node cannot go on for lack of a log directory, or of space for metadata.
    async fn log_dirs_failed(&self) -> String {
        let config = self.node.config();
        let mut seen_failures = self.metadata_without_space.load(Ordering::Relaxed);
        let mut since_ms: Option<u64> = None;
        loop {
            if let Some(reason) = self.log_dirs.fatal_failure(&config.metadata_log_dir) {
                return reason;
            }

            if self.metadata_without_space.load(Ordering::Relaxed) > seen_failures {
                let broker = self.broker.as_ref().map(|role| &*role.broker);
                let must_exit = full_disks::must_exit_for_metadata(&self.node, broker).await;
                let now_ms = self.node.clock.monotonic_ms();
                since_ms = since_ms
                    .filter(|since_ms| must_exit && now_ms - since_ms < DISK_FULL_WINDOW_MS);

                if since_ms.is_some_and(|since_ms| now_ms - since_ms >= DISK_FULL_GRACE_MS) {
                    let dir = config.metadata_log_dir.display();
                    return format!(
                        "the metadata log directory {dir} has failed: No space left on device; \
                         free some, and start the node again"
                    );
                }

                if must_exit && since_ms.is_none() {
                    since_ms = Some(now_ms);
                }
                // Space may have been freed meanwhile, so only a later failure counts.
                seen_failures = self.metadata_without_space.load(Ordering::Relaxed);
            }

            tokio::time::sleep(LOG_DIRS_CHECK_INTERVAL).await;
        }
    }

    /// Stops everything in order. When this function returns, all acknowledged records are on disk,
    /// except in a directory that has failed.
    pub async fn shutdown(mut self) {
        let disks = &self.hung_disks;
        let config = self.node.config();
        disks.begin_shutdown();
        if let Some(broker) = &mut self.broker {
            broker.shutdown(disks).await;
        }

        self.node.begin_shutdown();
        disks
            .await_unless_hung(Some(&config.metadata_log_dir), self.node.controller.close())
            .await;
        self.node.quorum_ended.send_replace(true);
        if let Some(Err(failure)) = disks.await_unless_hung(None, self.controllers).await {
            error!("accepting connections of other nodes failed: {failure}");
        }

        let log_dirs = self.log_dirs;
        let mut broker_epoch = self.node.controller.broker_epoch();
        if broker_epoch < 0 {
            // A broker that never registered keeps the epoch of its previous clean shutdown.
            broker_epoch = log_dirs.previous_broker_epoch();
        }
        log_dirs.stop_cleaning();

        // Close all directories at once, so that a hung disk does not delay the others.
        let mut closing_dirs = Vec::new();
        for (dir, _) in log_dirs.health_by_dir() {
            let log_dirs = Arc::clone(&log_dirs);
            let path = dir.clone();
            let closing =
                spawn_blocking(move || log_dirs.shutdown_dir_at_path(&path, broker_epoch));
            closing_dirs.push((dir, closing));
        }
        for (dir, closing) in closing_dirs {
            if let Some(Err(failure)) = disks.await_unless_hung(Some(&dir), closing).await {
                error!("the logs could not be closed: {failure}");
            }
        }
    }
}

/// Returns the node's runtimes. Only a broker starts a separate one for the cluster's traffic.
fn start_runtimes(
    config: &BrokerConfig,
) -> Result<(Option<ClusterRuntime>, Arc<Runtimes>), StartError> {
    let started = config.is_broker().then(ClusterRuntime::start).transpose();
    let (cluster_runtime, handle) = started
        .map_err(|error| StartError::Config(format!("cannot start the runtime: {error}")))?
        .unzip();
    Ok((cluster_runtime, Runtimes::new(handle)))
}

/// Formats the log directories if they are new, and returns whether they were.
fn format_if_new(
    config: &BrokerConfig,
    clock: &Arc<dyn Clock>,
    is_ephemeral: bool,
    random: &mut Random,
) -> Result<bool, StartError> {
    let options = format_options(config, clock);
    let bootstrap = serve_bootstrap_records(is_ephemeral, random);
    let is_new = format_if_new_with(&options, bootstrap, random)?;
    if is_new {
        let dirs = options.log_dirs.iter().map(|dir| dir.display().to_string());
        info!("formatted {}", dirs.collect::<Vec<_>>().join(", "));
    }
    Ok(is_new)
}

/// Locks the log directories, and opens the metadata log.
fn open_storage(
    config: &BrokerConfig,
    dirs_options: LogDirsOptions,
    quorum_options: QuorumOptions,
    is_new: bool,
) -> Result<(Arc<LogDirs>, Quorum), StartError> {
    if !is_new && LogDirs::is_first_opening(&dirs_options)? {
        // Check first: a rejected directory must not change, not even by a lock file.
        Quorum::check_with_log_dirs(&quorum_options, &config.log_dirs)?;
    }

    let log_dirs = Arc::new(LogDirs::open(dirs_options)?);
    let mut quorum = Quorum::open_with_log_dirs(quorum_options, &config.log_dirs)?;
    quorum.set_topic_policy(Arc::clone(&config.topic_policy));
    quorum.set_bootstrap_timeout_ms(bootstrap_check::bootstrap_timeout_ms(config));
    Ok((log_dirs, quorum))
}

/// Loads the partition logs with the configs in the stored metadata.
fn load_logs(
    log_dirs: &LogDirs,
    dynamic_config: &DynamicConfig,
    image: &MetadataImage,
) -> Result<LastStop, StartError> {
    let current = dynamic_config.current();
    log_dirs.set_producer_id_expiration_ms(i64::from(current.producer_id_expiration_ms));
    if current.is_backup_enabled() {
        log_dirs.hold_history(HISTORY_MS);
    }
    log_dirs.load_before_metadata(&|topic| dynamic_config.log_config(image, topic));

    let config = dynamic_config.static_config();
    let last_stop = LastStop::assess(log_dirs, image, config.node_id);
    log_dirs.set_cordoned(|path| current.is_cordoned(path));
    match log_dirs.fatal_failure(&config.metadata_log_dir) {
        Some(reason) => Err(StartError::LogDirsFailed(reason)),
        None => Ok(last_stop),
    }
}

fn online_directory_ids(log_dirs: &LogDirs) -> Vec<Uuid> {
    let online = log_dirs.directories().into_iter().filter(|dir| dir.online);
    online.map(|dir| dir.id).collect()
}

/// Listens on the controller's reserved ports, and tells `quorum` its address.
async fn bind_listeners(
    config: &BrokerConfig,
    parts: &NodeParts,
    (bound, ports): (Vec<BoundListener<ReservedSocket>>, Ports),
    quorum: &mut Quorum,
    cluster: &Handle,
) -> Result<Listeners, StartError> {
    parts
        .authentication()
        .save_crl_issuers(config)
        .map_err(|error| StartError::Config(error.0))?;

    let (for_controllers, for_brokers): (Vec<_>, Vec<_>) = bound
        .into_iter()
        .partition(|bound| bound.kind == ListenerKind::Controller);
    let listening = for_controllers.into_iter().map(BoundListener::listen);
    let for_controllers = within(cluster, async { listening.collect::<Result<_, _>>() }).await?;

    let AdvertisedAddresses {
        brokers,
        controller,
    } = endpoints::advertised(config, &ports).await;
    let address_of = |endpoint: &Endpoint| host_and_port(&endpoint.host, endpoint.port);
    let addresses = brokers
        .iter()
        .map(|endpoint| (endpoint.name.clone(), address_of(endpoint)))
        .collect();
    let mut address = brokers.first().map(address_of);

    if let Some(controller) = controller {
        address.get_or_insert_with(|| host_and_port(&controller.host, controller.port));
        let protocol = config.security_protocol(&controller.name);
        quorum.advertise_controller(controller);
        quorum.advertise_security_protocol(protocol);
    }

    Ok(Listeners {
        for_controllers,
        for_brokers,
        advertised: brokers,
        address: address.unwrap_or_default(),
        addresses,
    })
}

fn watch_disks(
    config: &BrokerConfig,
    node: &Node,
    log_dirs: &Arc<LogDirs>,
) -> Result<DiskWatchdog, StartError> {
    let followers = Arc::clone(&node.follower_connections);
    DiskWatchdog::watch(log_dirs, followers, config.hang_timeout_ms()).map_err(|error| {
        StartError::Config(format!(
            "cannot start the thread that watches the disks: {error}"
        ))
    })
}

/// Spawns the tasks that brokers and controllers both need.
fn spawn_background_tasks(
    tasks: &mut JoinSet<()>,
    node: &Arc<Node>,
    limiter: &Arc<ConnectionLimiter>,
) {
    let reload = Arc::clone(&node.authentication)
        .run_reload_loop(Arc::clone(&node.dynamic_config), Arc::clone(&node.clock));
    tasks.spawn(boxed(reload));

    let close_excess = listener::close_excess_connections(Arc::clone(node), Arc::clone(limiter));
    tasks.spawn(boxed(close_excess));

    let runtimes = &node.runtimes;
    tasks.spawn_on(pauses::report(Arc::clone(runtimes)), &runtimes.cluster);
    tasks.spawn(boxed(delegation_tokens::remove_expired(Arc::clone(node))));
}

/// Reserves the listener ports, and checks the credentials for connecting to other nodes.
/// `is_alone` means that this is the only voter, and `users` come from its metadata log.
pub(super) async fn open_listeners(
    parts: &NodeParts,
    is_alone: bool,
    users: ScramImage,
) -> Result<(Vec<BoundListener<ReservedSocket>>, Ports), StartError> {
    let config = parts.dynamic_config().current();
    let opened = endpoints::open(
        parts.dynamic_config(),
        parts.authentication(),
        is_alone && config.is_broker(),
    )
    .await?;

    match parts.authentication().load(&config, users) {
        Err(error) if !is_alone => {
            return Err(StartError::Config(format!(
                "this node cannot connect to others: {error}"
            )));
        }
        Err(error) if config.roles_are_given() => {
            warn!("this node could not connect to others if they joined it: {error}")
        }
        Err(_) | Ok(()) => {}
    }
    Ok(opened)
}

/// Rejects properties that need a feature this build lacks, if the node must not run without it.
pub(super) fn check_config(config: &BrokerConfig) -> Result<(), StartError> {
    let is_set = |name: &str| {
        config
            .originals()
            .get(name)
            .is_some_and(|value| !value.trim().is_empty())
    };
    let is_true = |name: &str| {
        config
            .originals()
            .get(name)
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };

    let refuse = |text: String| Err(StartError::Config(text));
    if let Some(dir) = config
        .log_dirs
        .iter()
        .chain([&config.metadata_log_dir])
        .find(|dir| dir.join(IN_PROGRESS_MARKER).exists())
    {
        return refuse(format!(
            "the restore into {} has not finished; run 'ottla restore' again",
            dir.display()
        ));
    }

    if is_true("zookeeper.metadata.migration.enable") {
        return refuse(
            "zookeeper.metadata.migration.enable=true: migrate to KRaft with Kafka 3.9 first"
                .to_owned(),
        );
    }

    // If `process.roles` is set too, `zookeeper.connect` is a leftover, which Kafka 4 ignores too.
    if is_set("zookeeper.connect") && !config.roles_are_given() {
        return refuse(
            "zookeeper.connect is set, and process.roles is not: migrate to KRaft with Kafka 3.9 \
             first, or delete the zookeeper lines to start an empty cluster"
                .to_owned(),
        );
    }

    let warnings = directory_names::check(config.originals())
        .map_err(|error| StartError::Config(error.to_string()))?;
    for warning in warnings {
        warn!("{warning}");
    }

    let is_formatted = config.metadata_log_dir.join(META_PROPERTIES).exists();
    bootstrap_check::check(config, is_formatted)?;

    let misplaced = config
        .log_dirs
        .iter()
        .filter(|dir| **dir != config.metadata_log_dir)
        .map(|dir| dir.join(METADATA_DIR))
        .find(|path| path.exists());
    match misplaced {
        Some(path) => {
            let path = path.display();
            let expected = config.metadata_log_dir.display();
            refuse(format!(
                "{path} is a metadata log, but metadata.log.dir is {expected}"
            ))
        }
        None => Ok(()),
    }
}

/// Reads the tiered storage config, and logs any ignored settings.
pub(super) fn tiering_config(config: &BrokerConfig) -> Result<Option<TieringConfig>, StartError> {
    let tiering = TieringConfig::of(config).map_err(StartError::Config)?;
    for warning in tiering.iter().flat_map(|tiering| &tiering.warnings) {
        warn!("{warning}");
    }
    Ok(tiering)
}
