//! The state shared by request handlers: [`Node`] on every node, and [`Broker`] on brokers.
//!
//! Handlers on a broker listener receive the `Broker`; those on a controller listener receive only
//! the `Node`. So controller handlers cannot use topics, which controller-only nodes lack.
//!
//! Invariant: no field's type depends on `Node` or `Broker`. Dependencies are passed in as
//! arguments, so each component can be tested and used without a whole node.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use ottla_control_plane::authentication::Authentication;
use ottla_control_plane::backup_state::BackupState;
use ottla_control_plane::balancing::poll_registry::PollRegistry;
use ottla_control_plane::balancing::status::SharedBalancerStatus;
use ottla_control_plane::config::{BrokerConfig, DynamicConfig};
use ottla_control_plane::controller_link::heartbeat_connections::HeartbeatConnections;
use ottla_control_plane::quorum::ControllerHandle;
use ottla_log::metadata::cache::MetadataCache;
use ottla_log::metadata::image::MetadataImage;
use ottla_log::storage::damage::report::DamageReport;
use ottla_replication::append_queue::AppendQueue;
use ottla_replication::replicas::Replicas;
use ottla_server_common::request_context::{ListenerKind, RequestContext};
use ottla_server_common::runtimes::Runtimes;
use ottla_server_common::tasks::spawn_blocking;
use ottla_server_common::warning_limiter::WarningLimiter;
use ottla_tiered_storage::report::BackupReport;
use ottla_tiering::Tiering;
use ottla_wire::common::clock::Clock;
use tokio::sync::{Notify, watch};

use super::access::{Access, AccessControl};
use super::coordinators::add_partitions_to_txn::AddPartitionsToTxn;
use super::coordinators::group::GroupCoordinator;
use super::coordinators::producer_ids::ProducerIds;
use super::coordinators::share::ShareCoordinator;
use super::coordinators::share_persister::SharePersister;
use super::coordinators::streams_topics::StreamsTopics;
use super::coordinators::topics_in_creation::TopicsInCreation;
use super::coordinators::transaction::TransactionCoordinator;
use super::fetch_session::FetchSessions;
use super::inter_broker::InterBrokerClient;
use super::metrics::Metrics;
use super::metrics::telemetry::Telemetry;
use super::net::follower_connections::FollowerConnections;
use super::net::request_memory::RequestMemory;
use super::net::user_connections::UserConnections;
use super::quota::Quotas;
use super::rejected_records::RejectedRecords;
use super::remote_reads::RemoteReads;
use super::schema_validation::SchemaValidation;
use super::share::SharePartitions;

/// The state common to brokers and controllers. Every field does its own locking.
pub struct Node {
    /// The current configs; see [`Node::config`].
    pub dynamic_config: Arc<DynamicConfig>,
    pub authentication: Arc<Authentication>,
    /// The brokers' long polls for balancer commands, while this node is the active controller.
    pub balancer_polls: PollRegistry,
    pub balancer_status: SharedBalancerStatus,
    pub clock: Arc<dyn Clock>,
    pub cluster_id: String,
    pub controller: ControllerHandle,
    /// The brokers that send their heartbeats to this node.
    pub heartbeat_connections: HeartbeatConnections,
    pub follower_connections: Arc<FollowerConnections>,
    pub user_connections: Arc<UserConnections>,
    pub metadata: Arc<MetadataCache>,
    /// `None` if the node has no authorizer; see [`Node::access`].
    pub access_control: Option<Arc<AccessControl>>,
    pub quotas: Arc<Quotas>,
    pub runtimes: Arc<Runtimes>,
    /// The memory pool for large requests, or `None` if their memory is unlimited.
    pub request_memory: Option<Arc<RequestMemory>>,
    /// Rate-limits warnings about malformed requests.
    pub warning_limiter: WarningLimiter,
    pub rejected_records: RejectedRecords,
    /// Whether any client metrics subscription exists. Updated by [`Telemetry`].
    pub has_telemetry_subscriptions: Arc<AtomicBool>,
    pub metrics: Metrics,
    /// Becomes true when the node stops serving.
    pub shutdown: watch::Sender<bool>,
    /// Becomes true when the node's Raft client has stopped. Controller listeners stay open until
    /// then, because other nodes replicate the metadata log from this node.
    pub quorum_ended: watch::Sender<bool>,
}

impl Node {
    pub fn config(&self) -> Arc<BrokerConfig> {
        self.dynamic_config.current()
    }

    pub fn image(&self) -> Arc<MetadataImage> {
        self.metadata.image()
    }

    /// Returns the permission checker for a request's client.
    pub fn access<'a>(&'a self, ctx: &'a RequestContext) -> Access<'a> {
        Access::new(self.access_control.as_ref(), ctx)
    }

    pub fn node_id(&self) -> i32 {
        self.dynamic_config.static_config().node_id
    }

    /// Returns whether `cluster_id` is set and differs from this node's cluster id.
    pub fn is_other_cluster(&self, cluster_id: Option<&str>) -> bool {
        cluster_id.is_some_and(|id| id != self.cluster_id)
    }

    /// Returns a signal that becomes true when the node stops serving.
    pub fn shutdown_signal(&self) -> watch::Receiver<bool> {
        self.shutdown.subscribe()
    }

    pub fn is_stopping(&self) -> bool {
        *self.shutdown.borrow()
    }

    /// Signals listeners, connections and periodic tasks to stop.
    pub fn begin_shutdown(&self) {
        self.shutdown.send_replace(true);
    }
}

/// The state that only brokers have: replicas, and the coordinators that store state in topics.
pub struct Broker {
    pub node: Arc<Node>,
    pub replicas: Arc<Replicas>,
    pub backups: Option<Arc<BackupState>>,
    pub fetch_sessions: FetchSessions,
    pub producer_ids: Arc<ProducerIds>,
    pub groups: Arc<GroupCoordinator>,
    pub streams_topics: Arc<StreamsTopics>,
    pub topics_in_creation: Arc<TopicsInCreation>,
    pub transactions: Arc<TransactionCoordinator>,
    pub add_partitions_to_txn: AddPartitionsToTxn,
    pub inter_broker: Arc<InterBrokerClient>,
    /// Wakes the task that moves replicas to other directories.
    pub replica_moves: Notify,
    pub telemetry: Arc<Telemetry>,
    pub share_coordinator: Arc<ShareCoordinator>,
    pub share_persister: Arc<SharePersister>,
    pub shares: Arc<SharePartitions>,
    pub append_queue: AppendQueue,
    pub schema_validation: Arc<SchemaValidation>,
    /// `None` without `remote.log.storage.system.enable`.
    pub tiering: Option<Arc<Tiering>>,
    pub remote_reads: Option<Arc<RemoteReads>>,
}

/// Lets the handlers of a broker use the fields of its node directly, such as `broker.clock`.
impl Deref for Broker {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

impl Broker {
    pub async fn damage_report(&self) -> DamageReport {
        let replicas = Arc::clone(&self.replicas);
        let report = spawn_blocking(move || {
            let host = replicas.host();
            host.repairs
                .report(replicas.log_dirs(), host.clock.now_ms())
        });
        let report = report
            .await
            .unwrap_or_else(|failure| std::panic::resume_unwind(Box::new(failure)));

        DamageReport {
            blocked_groups: self.shares.blocked_groups(),
            ..report
        }
    }

    pub fn backup_status(&self) -> Option<BackupReport> {
        self.backups.as_deref().map(BackupState::report)
    }

    pub fn share_groups_enabled(&self) -> bool {
        self.image().features.level("share.version") >= 1
    }

    /// Returns whether any other broker can take over this broker's partitions.
    pub fn has_failover_brokers(&self) -> bool {
        self.image()
            .cluster
            .brokers
            .values()
            .any(|broker| broker.id != self.node_id() && broker.is_active())
    }
}

/// The part of the node that a listener gives to its handlers.
#[derive(Clone)]
pub enum Role {
    Broker(Arc<Broker>),
    Controller(Arc<Node>),
}

impl Role {
    pub fn node(&self) -> &Arc<Node> {
        match self {
            Role::Broker(broker) => &broker.node,
            Role::Controller(node) => node,
        }
    }

    /// Returns a signal that becomes true when this role's listeners must close.
    pub fn shutdown_signal(&self) -> watch::Receiver<bool> {
        match self {
            Role::Broker(broker) => broker.shutdown_signal(),
            Role::Controller(node) => node.quorum_ended.subscribe(),
        }
    }

    pub fn listener_kind(&self) -> ListenerKind {
        match self {
            Role::Broker(_) => ListenerKind::Broker,
            Role::Controller(_) => ListenerKind::Controller,
        }
    }
}
