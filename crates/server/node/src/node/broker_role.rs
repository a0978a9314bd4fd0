//! Starts and stops a node's broker role: replicas and coordinators. Source: `BrokerServer`.

use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::nodes::NodeCredentials;
use ottla_control_plane::backup_state::BackupState;
use ottla_control_plane::config::tiering::TieringConfig;
use ottla_control_plane::config::{BrokerConfig, DynamicConfig};
use ottla_control_plane::controller_link::lifecycle::{
    CordonedDirectories, Lifecycle, LifecycleOptions,
};
use ottla_control_plane::quorum::{BrokerOptions, QuorumError};
use ottla_data_plane::context::{Broker, Node, Role};
use ottla_data_plane::coordinators::add_partitions_to_txn::AddPartitionsToTxn;
use ottla_data_plane::coordinators::group::GroupCoordinator;
use ottla_data_plane::coordinators::producer_ids::ProducerIds;
use ottla_data_plane::coordinators::share::ShareCoordinator;
use ottla_data_plane::coordinators::share_persister::SharePersister;
use ottla_data_plane::coordinators::streams_topics::StreamsTopics;
use ottla_data_plane::coordinators::transaction::TransactionCoordinator;
use ottla_data_plane::fetch_session::FetchSessions;
use ottla_data_plane::inter_broker::InterBrokerClient;
use ottla_data_plane::metrics::telemetry::Telemetry;
use ottla_data_plane::net::listener::ConnectionLimiter;
use ottla_data_plane::remote_reads::RemoteReads;
use ottla_data_plane::schema_validation::SchemaValidation;
use ottla_data_plane::share::SharePartitions;
use ottla_log::metadata::image::MetadataImage;
use ottla_log::metadata::publisher::Publisher;
use ottla_log::raft::log::RaftLogError;
use ottla_log::storage::log_dirs::LogDirs;
use ottla_replication::append_queue::AppendQueue;
use ottla_replication::replicas::Replicas;
use ottla_server_common::tasks::{boxed, spawn_blocking};
use ottla_service::ports::ReservedSocket;
use ottla_tiering::{Tier, Tiering, TieringParts};
use ottla_wire::common::clock::Clock;
use ottla_wire::common::random::Random;
use tokio::sync::Notify;
use tokio::task::{JoinHandle, JoinSet};
use tracing::{error, warn};

use super::hung_disks::{DiskAbandoned, DiskWatchdog};
use super::parts::NodeParts;
use super::start_error::StartError;
use super::startup_topics::StartupTopics;
use super::{housekeeping, replication};
use crate::backup::last::{self, ShutdownBackup};
use crate::net::acceptors;
use crate::net::endpoints::BoundListener;

/// How long shutdown waits for running log maintenance tasks.
const HOUSEKEEPING_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for moving partition leadership away during controlled shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a broker keeps serving after handing over its partitions, to redirect clients. A closed
/// connection would make them search for the new leader, which takes longer.
const REDIRECT_GRACE: Duration = Duration::from_millis(100);

/// The broker components that consume metadata updates. Created before the Raft client starts.
pub(super) struct BrokerParts {
    config: Arc<BrokerConfig>,
    random: Random,
    lifecycle: LifecycleOptions,
    replicas: Arc<Replicas>,
    groups: Arc<GroupCoordinator>,
    producer_ids: Arc<ProducerIds>,
    inter_broker: Arc<InterBrokerClient>,
    transactions: Arc<TransactionCoordinator>,
    telemetry: Arc<Telemetry>,
    share_coordinator: Arc<ShareCoordinator>,
    share_persister: Arc<SharePersister>,
    shares: Arc<SharePartitions>,
    remote_reads: Option<Arc<RemoteReads>>,
    schema_validation: Arc<SchemaValidation>,
    tier: Option<Arc<Tier>>,
}

impl BrokerParts {
    pub(super) fn new(
        config: Arc<BrokerConfig>,
        node: &NodeParts,
        log_dirs: &Arc<LogDirs>,
        registration: BrokerOptions,
        tiering: Option<TieringConfig>,
        mut random: Random,
    ) -> BrokerParts {
        let dynamic_config: &Arc<DynamicConfig> = node.dynamic_config();
        let clock: &Arc<dyn Clock> = node.clock();
        let credentials = node.authentication().outgoing.broker_credentials();

        let replicas = create_replicas(dynamic_config, clock, log_dirs, credentials.clone());
        replicas
            .host()
            .await_registration(registration.incarnation_id);
        let tier = tiering.map(Tier::new);
        if let Some(tier) = &tier {
            replicas.tier_with(Arc::clone(tier) as _);
        }

        let groups = Arc::new(GroupCoordinator::new(
            Arc::clone(dynamic_config),
            Arc::clone(clock),
            Arc::clone(&replicas),
        ));
        let producer_ids = Arc::new(ProducerIds::new(config.node_id));
        let inter_broker =
            InterBrokerClient::new(&config, Arc::clone(node.metadata()), credentials);

        let transactions = Arc::new(TransactionCoordinator::new(
            &config,
            Arc::clone(clock),
            Arc::clone(&replicas),
            Arc::clone(&groups),
            Arc::clone(&producer_ids),
            Arc::clone(&inter_broker),
        ));

        let max_bytes = config.long("telemetry.max.bytes");
        let has_subscriptions = Arc::clone(&node.has_telemetry_subscriptions);
        let telemetry = Arc::new(Telemetry::new(
            max_bytes,
            Arc::clone(clock),
            Random::new(random.next_u64()),
            has_subscriptions,
        ));
        let share_coordinator =
            ShareCoordinator::new(&config, Arc::clone(clock), Arc::clone(&replicas));
        let share_persister = SharePersister::new(
            Arc::clone(&share_coordinator),
            Arc::clone(&groups),
            Arc::clone(&inter_broker),
        );

        let remote_reads = tier
            .clone()
            .map(|tier| RemoteReads::new(tier, Arc::clone(dynamic_config), Arc::clone(clock)));
        let shares = SharePartitions::new(
            Arc::clone(dynamic_config),
            Arc::clone(clock),
            Arc::clone(&replicas),
            Arc::clone(&share_persister),
            remote_reads.clone(),
        );

        BrokerParts {
            lifecycle: LifecycleOptions::new(
                &config,
                registration,
                cordoned_directories(dynamic_config, log_dirs),
            ),
            config,
            random,
            replicas,
            groups,
            producer_ids,
            inter_broker,
            transactions,
            telemetry,
            share_coordinator,
            share_persister,
            shares,
            remote_reads,
            schema_validation: Arc::default(),
            tier,
        }
    }

    pub(super) fn replicas(&self) -> &Arc<Replicas> {
        &self.replicas
    }

    /// Returns the publishers in dependency order: validation rules, partitions, coordinators.
    pub(super) fn publishers(&self) -> Vec<Arc<dyn Publisher>> {
        let mut publishers: Vec<Arc<dyn Publisher>> = vec![
            Arc::clone(&self.telemetry) as _,
            Arc::clone(&self.schema_validation) as _,
            Arc::clone(&self.replicas) as _,
            Arc::clone(&self.groups) as _,
            Arc::clone(&self.transactions) as _,
            Arc::clone(&self.share_coordinator) as _,
            Arc::clone(&self.shares) as _,
        ];
        publishers.extend(self.tier.clone().map(|tier| tier as Arc<dyn Publisher>));
        publishers
    }

    /// Registers the broker and starts its listeners. They stay closed until the broker is ready,
    /// because TCP health checks treat an open port as healthy.
    pub(super) async fn start(
        self,
        node: Arc<Node>,
        reserved: Vec<BoundListener<ReservedSocket>>,
        limiter: Arc<ConnectionLimiter>,
        disk_abandoned: DiskAbandoned,
        topics: &StartupTopics,
    ) -> Result<BrokerRole, StartError> {
        let config = self.config;
        let lifecycle = Lifecycle::start(
            &node.controller,
            Arc::clone(&node.metadata),
            &node.runtimes,
            self.lifecycle,
        );

        wait_until_unfenced(&node, &lifecycle).await?;

        let backups = BackupState::new(&config).map(Arc::new);
        if backups.is_some()
            && let Some(tier) = &self.tier
        {
            boxed(last::clear_shutdown_record(
                tier.storage().clone(),
                node.cluster_id.clone(),
                config.node_id,
            ))
            .await;
        }

        Box::pin(topics.create_before_listening(&node)).await;
        let bound = reserved
            .into_iter()
            .map(BoundListener::listen)
            .collect::<Result<_, _>>()?;
        let session_slots =
            usize::try_from(config.max_incremental_fetch_session_cache_slots).unwrap_or(0);

        let tiering = self.tier.map(|tier| {
            let parts = TieringParts {
                cluster_id: node.cluster_id.clone(),
                config: Arc::clone(&node.dynamic_config),
                controller: node.controller.clone(),
                metadata: Arc::clone(&node.metadata),
                replicas: Arc::clone(&self.replicas),
                credentials: node.authentication.outgoing.broker_credentials(),
            };
            Tiering::new(tier, parts)
        });

        let broker = Arc::new(Broker {
            streams_topics: Arc::new(StreamsTopics::new(
                node.controller.clone(),
                Arc::clone(&node.clock),
            )),
            fetch_sessions: FetchSessions::new(session_slots, self.random),
            backups,
            topics_in_creation: Arc::default(),
            replica_moves: Notify::new(),
            append_queue: AppendQueue::new(Arc::clone(&node.clock))
                .with_trusted_headers(config.trusts_compressed_batches()),
            node,
            replicas: self.replicas,
            producer_ids: self.producer_ids,
            groups: self.groups,
            add_partitions_to_txn: AddPartitionsToTxn::new(
                Arc::clone(&self.transactions),
                Arc::clone(&self.inter_broker),
            ),
            inter_broker: self.inter_broker,
            transactions: self.transactions,
            telemetry: self.telemetry,
            share_coordinator: self.share_coordinator,
            share_persister: self.share_persister,
            shares: self.shares,
            remote_reads: self.remote_reads,
            schema_validation: self.schema_validation,
            tiering,
        });

        let accepting = tokio::spawn(boxed(acceptors::run(
            Role::Broker(Arc::clone(&broker)),
            Arc::clone(&config),
            bound,
            limiter,
        )));
        let housekeeping = housekeeping::start(&config, &broker, &disk_abandoned);
        Ok(BrokerRole {
            broker,
            lifecycle,
            accepting,
            housekeeping,
        })
    }
}

pub(super) struct BrokerRole {
    pub(super) broker: Arc<Broker>,
    lifecycle: Lifecycle,
    accepting: JoinHandle<()>,
    pub(super) housekeeping: JoinSet<()>,
}

impl BrokerRole {
    /// Hands over the partitions and closes connections. Waiting requests get no response.
    pub(super) async fn shutdown(&mut self, disks: &DiskWatchdog) {
        let config = self.broker.config();
        let hand_over = || {
            disks.await_unless_hung(
                Some(&config.metadata_log_dir),
                self.lifecycle.controlled_shutdown(SHUTDOWN_TIMEOUT),
            )
        };
        let last_backup = disks
            .await_unless_hung(None, Box::pin(ShutdownBackup::prepare(&self.broker)))
            .await
            .flatten();

        // Keep connections open during the handover, so that followers can fetch and clients are
        // redirected. If no broker can take over, close client connections first.
        let has_failover_brokers = self.broker.has_failover_brokers();
        if has_failover_brokers {
            hand_over().await;
            tokio::time::sleep(REDIRECT_GRACE).await;
        }

        self.broker.begin_shutdown();
        if let Some(Err(failure)) = disks.await_unless_hung(None, &mut self.accepting).await {
            error!("accepting connections failed: {failure}");
        }

        let ended = async { while self.housekeeping.join_next().await.is_some() {} };
        let ended = disks.await_unless_hung(None, ended);
        if tokio::time::timeout(HOUSEKEEPING_TIMEOUT, ended)
            .await
            .is_err()
        {
            warn!("closing the logs while a compaction or deletion is still running");
        }

        if !has_failover_brokers {
            hand_over().await;
        }

        disks
            .await_unless_hung(None, self.broker.replicas.stop_fetching())
            .await;
        let replicas = Arc::clone(&self.broker.replicas);
        let checkpoint = spawn_blocking(move || {
            let partitions = replicas.partitions();
            if partitions.iter().any(|it| it.last_loss().is_some()) {
                replicas.log_dirs().carry_last_stop_over();
            }
            replicas.checkpoint_fetch_times(true);
        });
        disks.await_unless_hung(None, checkpoint).await;

        if let Some(last_backup) = last_backup {
            disks
                .await_unless_hung(None, Box::pin(last_backup.make()))
                .await;
        }
    }
}

async fn wait_until_unfenced(node: &Node, lifecycle: &Lifecycle) -> Result<(), QuorumError> {
    tokio::select! {
        biased;
        // Abort startup if the metadata log fails, because the broker could never catch up.
        reason = node.controller.failed() => {
            Err(RaftLogError::Failed(format!("the controller failed: {reason}")).into())
        }
        unfenced = lifecycle.wait_until_unfenced() => {
            unfenced.map_err(|code| QuorumError::RegistrationRefused { code })
        }
    }
}

/// Creates the replica manager, which looks up each topic's configs in `dynamic_config`.
fn create_replicas(
    dynamic_config: &Arc<DynamicConfig>,
    clock: &Arc<dyn Clock>,
    log_dirs: &Arc<LogDirs>,
    credentials: NodeCredentials,
) -> Arc<Replicas> {
    let configs = Arc::clone(dynamic_config);
    let log_configs = move |image: &MetadataImage, topic: &str| configs.log_config(image, topic);

    let configs = Arc::clone(dynamic_config);
    let tier_configs =
        move |image: &MetadataImage, topic: &str| configs.current().tier_config(image, topic);

    // A dynamic `num.replica.fetchers` takes effect only at startup.
    replication::replicas(
        &dynamic_config.current(),
        clock,
        log_dirs,
        Box::new(log_configs),
        Box::new(tier_configs),
        credentials,
    )
}

fn cordoned_directories(
    dynamic_config: &Arc<DynamicConfig>,
    log_dirs: &Arc<LogDirs>,
) -> CordonedDirectories {
    let dynamic_config = Arc::clone(dynamic_config);
    let log_dirs = Arc::clone(log_dirs);
    Box::new(move || {
        let config = dynamic_config.current();
        log_dirs
            .directories()
            .into_iter()
            .filter(|dir| config.is_cordoned(&dir.path) && !dir.id.is_zero())
            .map(|dir| dir.id)
            .collect()
    })
}
