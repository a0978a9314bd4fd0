//! Node startup and shutdown. Sources: `KafkaRaftServer`, `SharedServer`, `ControllerServer`.
//!
//! Startup order: metrics endpoint, log directories (format, lock, check), metadata log, partition
//! logs, ports, quorum, controller listeners, broker. The broker is registered and unfenced before
//! clients can connect, so they see every topic. A single-node cluster does this in one commit.
//!
//! Add new startup checks to the read-only steps that `serve/check.rs` also runs.
//!
//! Shutdown order: hand over leadership, then close client connections, the quorum and the logs.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_tiered_storage::backup::install::IN_PROGRESS_MARKER;
use tokio::task::{JoinHandle, JoinSet};
use tracing::{error, info, warn};

use super::broker_role::{BrokerParts, BrokerRole};
use super::hung_disks::DiskWatchdog;
use super::parts::{NodeParts, format_options, log_dirs_options};
pub use super::start_error::StartError;
use ottla_control_plane::config::tiering::TieringConfig;
use ottla_control_plane::config::{BrokerConfig, DynamicConfig};
use ottla_control_plane::quorum::{BrokerOptions, METADATA_DIR, Quorum};
use ottla_data_plane::context::{Node, Role};
use ottla_data_plane::net::listener::{self, ConnectionLimiter};
use ottla_log::metadata::config::directory_names;
use ottla_log::metadata::format::{format_if_new_with, serve_bootstrap_records};
use ottla_log::metadata::image::{MetadataImage, ScramImage};
use ottla_log::storage::load_progress::LoadProgress;
use ottla_log::storage::log_dirs::LogDirs;
use ottla_log::storage::meta_properties::META_PROPERTIES;
use ottla_security::internal::{INITIAL_USERS_FILE, UserStore};
use ottla_server_common::request_context::ListenerKind;
use ottla_server_common::runtimes::{ClusterRuntime, Runtimes, within};
use ottla_server_common::tasks::{boxed, spawn_blocking, spawn_on};
use ottla_tiering::incarnation_at;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::internal::user_store::is_marker;

use super::startup_topics::StartupTopics;
use super::{bootstrap_check, directories, full_disks, housekeeping, pauses, troubled_disks};
use crate::delegation_tokens;
use crate::metrics::endpoint::MetricsSources;
use crate::net::acceptors;
use crate::net::endpoints::{self, AdvertisedAddresses, BoundListener, Ports};
use crate::net::ports::{ReservedSocket, host_and_port};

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

impl Server {
    /// Starts a node, and returns when it serves clients. `progress` counts loaded logs.
    pub async fn start(
        config: Arc<BrokerConfig>,
        clock: Arc<dyn Clock>,
        progress: Arc<LoadProgress>,
    ) -> Result<Server, StartError> {
        let topics = StartupTopics::default();
        let Ok(server) = Server::start_until(
            config,
            clock,
            progress,
            &topics,
            false,
            |_, _| Ok(()),
            std::future::pending::<Infallible>(),
        )
        .await?;
        Ok(server)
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
    ) -> Result<Result<Server, T>, StartError> {
        check_config(&config)?;
        let tiering = tiering_config(&config)?;
        let user_store = UserStore::load(&config.settings())
            .map_err(|error| StartError::Config(error.0))?
            .map(Arc::new);

        let started = config.is_broker().then(ClusterRuntime::start).transpose();
        let (cluster_runtime, cluster) = started
            .map_err(|error| StartError::Config(format!("cannot start the runtime: {error}")))?
            .unzip();
        let runtimes = Runtimes::new(cluster);
        let cluster = &runtimes.cluster;

        // Serve probes first: startup can take minutes, and a failed probe would get the node
        // restarted.
        let observed = MetricsSources::new(&config).map_err(StartError::Config)?;
        let serve = async {
            endpoints::open_metrics(&config)
                .await
                .map(|it| observed.serve(it))
        };
        let mut tasks = within(cluster, serve).await?;
        let mut random = Random::from_entropy();
        let format = format_options(&config, &clock);
        let bootstrap = serve_bootstrap_records(is_ephemeral, &mut random);
        let is_new = format_if_new_with(&format, bootstrap, &mut random)?;

        if is_new {
            info!(
                "formatted {}",
                format
                    .log_dirs
                    .iter()
                    .map(|dir| dir.display().to_string())
                    .collect::<Vec<_>>()
                    .join(", ")
            );
        }

        let log_dirs = log_dirs_options(&config, &clock, progress);
        let dynamic_config = Arc::new(DynamicConfig::new(Arc::clone(&config)));
        let parts = NodeParts::new(Arc::clone(&dynamic_config), Arc::clone(&clock));
        let quorum = parts.quorum_options(Random::new(random.next_u64()));
        if !is_new && LogDirs::is_first_opening(&log_dirs)? {
            // Check first: a rejected directory must not change, not even by a lock file.
            Quorum::check_with_log_dirs(&quorum, &config.log_dirs)?;
        }

        let log_dirs = Arc::new(LogDirs::open(log_dirs)?);
        let mut quorum = Quorum::open_with_log_dirs(quorum, &config.log_dirs)?;
        quorum.set_topic_policy(Arc::clone(&config.topic_policy));
        quorum.set_user_store(user_store.clone());
        quorum.set_bootstrap_timeout_ms(bootstrap_check::bootstrap_timeout_ms(&config));

        let image = quorum.image();
        config.topic_policy.warn_of_unmatched_patterns(image);
        before_ports(&config, image).map_err(StartError::Config)?;
        dynamic_config.update(image);
        log_dirs.set_producer_id_expiration_ms(i64::from(
            dynamic_config.current().producer_id_expiration_ms,
        ));
        log_dirs.load_before_metadata(&|topic| dynamic_config.log_config(image, topic));

        let previous_broker_epoch =
            directories::previous_broker_epoch(&log_dirs, image, config.node_id);
        let current = dynamic_config.current();
        log_dirs.set_cordoned(|path| current.is_cordoned(path));
        if let Some(reason) = log_dirs.fatal_failure(&config.metadata_log_dir) {
            return Err(StartError::LogDirsFailed(reason));
        }

        let (bound, ports) =
            open_listeners(&parts, quorum.is_alone(), quorum.stored_users()).await?;
        parts
            .authentication()
            .save_crl_issuers(&config)
            .map_err(|error| StartError::Config(error.0))?;

        let (for_controllers, for_brokers): (Vec<_>, Vec<_>) = bound
            .into_iter()
            .partition(|bound| bound.kind == ListenerKind::Controller);
        let listening = for_controllers.into_iter().map(BoundListener::listen);
        let for_controllers =
            within(cluster, async { listening.collect::<Result<_, _>>() }).await?;
        let AdvertisedAddresses {
            brokers: advertised,
            controller,
        } = endpoints::advertised(&config, &ports).await;
        let addresses = advertised
            .iter()
            .map(|it| (it.name.clone(), host_and_port(&it.host, it.port)))
            .collect();
        let address = advertised
            .first()
            .map(|endpoint| host_and_port(&endpoint.host, endpoint.port));
        let address = address.or_else(|| {
            controller
                .as_ref()
                .map(|endpoint| host_and_port(&endpoint.host, endpoint.port))
        });

        if let Some(controller) = controller {
            let protocol = config.security_protocol(&controller.name);
            quorum.advertise_controller(controller);
            quorum.advertise_security_protocol(protocol);
        }

        let incarnation_id = Uuid::random(&mut random);
        let registration = config.is_broker().then(|| BrokerOptions {
            cluster_id: quorum.cluster_id().to_owned(),
            listeners: advertised,
            rack: config.broker_rack.clone(),
            directories: log_dirs
                .directories()
                .iter()
                .filter(|dir| dir.online)
                .map(|dir| dir.id)
                .collect(),
            previous_broker_epoch,
            incarnation_id: if tiering.is_some() {
                incarnation_at(&config.metadata_log_dir, incarnation_id)
            } else {
                incarnation_id
            },
        });

        let broker = registration.clone().map(|registration| {
            BrokerParts::new(
                Arc::clone(&config),
                &parts,
                &log_dirs,
                registration,
                tiering,
                random,
            )
        });

        let publishers = broker
            .as_ref()
            .map(BrokerParts::publishers)
            .unwrap_or_default();
        let metadata_without_space = quorum.writes_without_space();
        let node = parts.start(quorum, registration, publishers, Arc::clone(&runtimes))?;
        observed.node.get_or_init(|| Arc::clone(&node));

        let hung_disks = DiskWatchdog::watch(
            &log_dirs,
            Arc::clone(&node.follower_connections),
            config.hang_timeout_ms(),
        );
        let hung_disks = hung_disks.map_err(|error| {
            StartError::Config(format!(
                "cannot start the thread that watches the disks: {error}"
            ))
        })?;

        // Accept controller connections before a leader is known, as the election may need this
        // node's vote.
        let admissions =
            ConnectionLimiter::new(Arc::clone(&node.quotas), Arc::clone(&node.dynamic_config));
        tasks.spawn(boxed(
            Arc::clone(&node.authentication).run_reload_loop(dynamic_config, clock),
        ));
        tasks.spawn(boxed(listener::close_excess_connections(
            Arc::clone(&node),
            Arc::clone(&admissions),
        )));
        tasks.spawn_on(pauses::report(Arc::clone(&runtimes)), cluster);
        tasks.spawn(boxed(delegation_tokens::remove_expired(Arc::clone(&node))));

        let role = Role::Controller(Arc::clone(&node));
        let controllers = spawn_on(
            cluster,
            acceptors::run(
                role,
                Arc::clone(&config),
                for_controllers,
                Arc::clone(&admissions),
            ),
        );

        let mut server = Server {
            node,
            broker: None,
            log_dirs,
            hung_disks,
            metadata_without_space,
            address: address.unwrap_or_default(),
            addresses,
            outdated_logins: Vec::new(),
            controllers,
            _background_tasks: tasks,
            _cluster_runtime: cluster_runtime,
        };

        if let Some(broker) = broker {
            let replicas = Arc::clone(broker.replicas());
            let started = tokio::select! {
                biased;
                started = broker.start(Arc::clone(&server.node), for_brokers, admissions, server.hung_disks.given_up(), topics) => match started {
                    // Close the logs, or the next start would count as unclean, and this broker's
                    // replicas as incomplete.
                    Err(error) if server.node.controller.has_failed() && server.node.controller.broker_epoch() < 0 => Err(Err(error)),
                    started => Ok(started?),
                },
                stopped = stop => Err(Ok(stopped)),
            };

            match started {
                Ok(mut role) => {
                    let watch = troubled_disks::run(
                        Arc::clone(&role.broker),
                        Arc::clone(&server.metadata_without_space),
                    );
                    role.housekeeping
                        .spawn(boxed(housekeeping::run_until_shutdown(&role.broker, watch)));
                    observed.broker.get_or_init(|| Arc::clone(&role.broker));
                    server.broker = Some(role);
                }
                Err(stopped) => {
                    server.hung_disks.begin_shutdown();
                    server
                        .hung_disks
                        .await_unless_hung(None, replicas.stop_fetching())
                        .await;
                    server.shutdown().await;
                    return stopped.map(Err);
                }
            }
        }

        server
            .node
            .authentication
            .advise(&config, &server.node.image());

        if let Some(store) = user_store.as_ref().filter(|store| store.has_file) {
            server.outdated_logins = server
                .node
                .authentication
                .report_generated_passwords(store, server.node.image());
        } else if config.originals().contains_key(INITIAL_USERS_FILE)
            && server
                .node
                .image()
                .scram
                .credentials
                .keys()
                .any(|(_, name)| is_marker(name))
        {
            warn!(
                "{INITIAL_USERS_FILE} is now empty, so generated passwords that were changed or \
                 removed work again, and --revoke leaves their SCRAM logins; set it again, or \
                 revoke those users and delete their SCRAM credentials"
            );
        }

        Ok(Ok(server))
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

    async fn log_dirs_failed(&self) -> String {
        let config = self.node.config();
        let mut refused = self.metadata_without_space.load(Ordering::Relaxed);
        let mut due_at_ms: Option<u64> = None;
        loop {
            if let Some(reason) = self.log_dirs.fatal_failure(&config.metadata_log_dir) {
                return reason;
            }

            let before = std::mem::replace(
                &mut refused,
                self.metadata_without_space.load(Ordering::Relaxed),
            );
            if refused > before {
                let is_due = full_disks::must_exit_for_metadata(
                    &self.node,
                    self.broker.as_ref().map(|role| &*role.broker),
                )
                .await;
                let now_ms = self.node.clock.monotonic_ms();
                due_at_ms = due_at_ms
                    .filter(|due_at_ms| is_due && now_ms - due_at_ms < DISK_FULL_WINDOW_MS);

                if due_at_ms.is_some_and(|due_at_ms| now_ms - due_at_ms >= DISK_FULL_GRACE_MS) {
                    let dir = config.metadata_log_dir.display();
                    return format!(
                        "the metadata log directory {dir} has failed: No space left on device; \
                         free some, and start the node again"
                    );
                }

                // Space may have been freed meanwhile, so only a later failure counts.
                due_at_ms = due_at_ms.or(is_due.then_some(now_ms));
                refused = self.metadata_without_space.load(Ordering::Relaxed);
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
        let broker_epoch = self.node.controller.broker_epoch();

        // A broker that never registered keeps the epoch of its previous clean shutdown.
        let broker_epoch = if broker_epoch < 0 {
            log_dirs.previous_broker_epoch()
        } else {
            broker_epoch
        };
        log_dirs.stop_cleaning();

        let close = |(dir, _): (PathBuf, _)| {
            let log_dirs = Arc::clone(&log_dirs);
            (
                dir.clone(),
                spawn_blocking(move || log_dirs.shutdown_dir_at_path(&dir, broker_epoch)),
            )
        };

        for (dir, closing) in log_dirs
            .health_by_dir()
            .into_iter()
            .map(close)
            .collect::<Vec<_>>()
        {
            if let Some(Err(failure)) = disks.await_unless_hung(Some(&dir), closing).await {
                error!("the logs could not be closed: {failure}");
            }
        }
    }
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

    for warning in directory_names::check(config.originals())
        .map_err(|error| StartError::Config(error.to_string()))?
    {
        warn!("{warning}");
    }

    bootstrap_check::check(
        config,
        config.metadata_log_dir.join(META_PROPERTIES).exists(),
    )?;

    let misplaced = config
        .log_dirs
        .iter()
        .filter(|dir| **dir != config.metadata_log_dir)
        .map(|dir| dir.join(METADATA_DIR));
    match misplaced.into_iter().find(|path| path.exists()) {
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
    tiering
        .iter()
        .flat_map(|tiering| &tiering.warnings)
        .for_each(|warning| warn!("{warning}"));
    Ok(tiering)
}
