//! What handlers work with. [`Node`] contains the parts that every node has, and [`Broker`] the
//! parts of a node that stores topics.
//!
//! A broker's listener gives its handlers the `Broker`, and a controller's listener gives them only
//! the `Node`. So a handler that a controller serves cannot depend on topics, which a node with
//! only the controller's role does not have.
//!
//! Invariant: the types of the fields know neither `Node` nor `Broker`. If a field needs another
//! part, it receives it when it is created or called. So it can be tested and used without a whole
//! node.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use ottla_log::internal::damage::report::DamageReport;
use ottla_tiered_storage::report::BackupReport;
use tokio::sync::{Notify, watch};
use ottla_wire::common::clock::Clock;
use ottla_log::metadata::cache::MetadataCache;
use ottla_log::metadata::image::MetadataImage;

use super::access::{Access, AccessControl};
use super::authentication::Authentication;
use super::backup::state::Backups;
use super::balancing::desk::Desk;
use super::balancing::status::Board;
use super::config::{BrokerConfig, DynamicConfig};
use super::controller_link::heartbeat_connections::HeartbeatConnections;
use super::coordinators::add_partitions_to_txn::AddPartitionsToTxn;
use super::coordinators::group::GroupCoordinator;
use super::coordinators::producer_ids::ProducerIds;
use super::coordinators::share::ShareCoordinator;
use super::coordinators::share_persister::SharePersister;
use super::coordinators::streams_topics::StreamsTopics;
use super::coordinators::topics_in_creation::TopicsInCreation;
use super::coordinators::transaction::TransactionCoordinator;
use super::fetch_session::FetchSessions;
use super::inter_broker::InterBroker;
use super::metrics::Metrics;
use super::metrics::telemetry::Telemetry;
use super::net::complaints::Complaints;
use super::net::request_memory::RequestMemory;
use super::quorum::ControllerHandle;
use super::quota::Quotas;
use super::rejected_records::RejectedRecords;
use super::remote_reads::RemoteReads;
use super::request_context::{ListenerKind, RequestContext};
use super::schema_validation::SchemaValidation;
use super::share::SharePartitions;
use super::tasks::spawn_blocking;
use super::tiering::Tiering;
use crate::broker::net::follower_connections::FollowerConnections;
use crate::replication::append_queue::AppendQueue;
use crate::replication::replicas::Replicas;

/// What every node has in each of its roles. Every field synchronises itself.
pub(crate) struct Node {
    /// The current configs; see [`Node::config`].
    pub(crate) dynamic_config: Arc<DynamicConfig>,
    pub(crate) authentication: Arc<Authentication>,
    /// Where the balancer meets the brokers, while this node is the active controller.
    pub(crate) balancer_desk: Desk,
    pub(crate) balancer_status: Board,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) cluster_id: String,
    pub(crate) controller: ControllerHandle,
    /// The brokers that send their heartbeats to this node.
    pub(crate) heartbeat_connections: HeartbeatConnections,
    pub(crate) follower_connections: Arc<FollowerConnections>,
    pub(crate) metadata: Arc<MetadataCache>,
    /// `None` if the node has no authorizer; see [`Node::access`].
    pub(crate) access_control: Option<Arc<AccessControl>>,
    pub(crate) quotas: Arc<Quotas>,
    /// The memory that large requests share, if it is limited.
    pub(crate) request_memory: Option<RequestMemory>,
    /// Decides which warnings about malformed requests the log gets.
    pub(crate) complaints: Complaints,
    pub(crate) rejected_records: RejectedRecords,
    /// Whether the cluster has a subscription to client metrics. [`Telemetry`] keeps it current.
    pub(crate) has_telemetry_subscriptions: Arc<AtomicBool>,
    pub(crate) metrics: Metrics,
    /// Becomes true when the node stops serving.
    pub(crate) shutdown: watch::Sender<bool>,
    /// Becomes true when the node's part in the quorum has ended. Until then the controllers'
    /// listeners stay open, because other nodes copy the metadata log from here.
    pub(crate) quorum_ended: watch::Sender<bool>,
}

impl Node {
    /// Returns the current configs.
    pub(crate) fn config(&self) -> Arc<BrokerConfig> {
        self.dynamic_config.current()
    }

    /// Returns the newest metadata.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.metadata.image()
    }

    /// Returns what the client of a request may do.
    pub(crate) fn access<'a>(&'a self, ctx: &'a RequestContext) -> Access<'a> {
        Access::new(self.access_control.as_ref(), ctx)
    }

    pub(crate) fn node_id(&self) -> i32 {
        self.dynamic_config.static_config().node_id
    }

    /// Returns whether a request names a cluster, and not the one of this node.
    pub(crate) fn is_other_cluster(&self, cluster_id: Option<&str>) -> bool {
        cluster_id.is_some_and(|id| id != self.cluster_id)
    }

    /// Returns a signal that becomes true when the node stops serving.
    pub(crate) fn shutdown_signal(&self) -> watch::Receiver<bool> {
        self.shutdown.subscribe()
    }

    /// Returns whether the node is about to end.
    pub(crate) fn is_stopping(&self) -> bool {
        *self.shutdown.borrow()
    }

    /// Tells listeners, connections and periodic work to end.
    pub(crate) fn begin_shutdown(&self) {
        self.shutdown.send_replace(true);
    }
}

/// What a node has in addition if it is a broker: topics, and the coordinators that store their
/// state in topics.
pub(crate) struct Broker {
    pub(crate) node: Arc<Node>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) backups: Option<Arc<Backups>>,
    pub(crate) fetch_sessions: FetchSessions,
    pub(crate) producer_ids: Arc<ProducerIds>,
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) streams_topics: Arc<StreamsTopics>,
    pub(crate) topics_in_creation: Arc<TopicsInCreation>,
    pub(crate) transactions: Arc<TransactionCoordinator>,
    pub(crate) add_partitions_to_txn: AddPartitionsToTxn,
    /// The other brokers of the cluster.
    pub(crate) inter_broker: Arc<InterBroker>,
    /// Wakes the task that moves replicas to other directories.
    pub(crate) replica_moves: Notify,
    pub(crate) telemetry: Arc<Telemetry>,
    pub(crate) share_coordinator: Arc<ShareCoordinator>,
    pub(crate) share_persister: Arc<SharePersister>,
    pub(crate) shares: Arc<SharePartitions>,
    pub(crate) append_queue: AppendQueue,
    pub(crate) schema_validation: Arc<SchemaValidation>,
    /// `None` without `remote.log.storage.system.enable`.
    pub(crate) tiering: Option<Arc<Tiering>>,
    pub(crate) remote_reads: Option<Arc<RemoteReads>>,
}

/// Lets the handlers of a broker use the fields of its node directly, such as `broker.clock`.
impl Deref for Broker {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

impl Broker {
    pub(crate) async fn damage_report(&self) -> DamageReport {
        let replicas = Arc::clone(&self.replicas);
        let report = spawn_blocking(move || replicas.host().repairs.report(replicas.log_dirs(), replicas.host().clock.now_ms()));
        report.await.unwrap_or_else(|failure| std::panic::resume_unwind(Box::new(failure)))
    }

    pub(crate) fn backup_status(&self) -> Option<BackupReport> {
        self.backups.as_deref().map(Backups::report)
    }

    /// Returns whether the cluster has share groups (KIP-932).
    pub(crate) fn share_groups_enabled(&self) -> bool {
        self.image().features.level("share.version") >= 1
    }

    /// Returns whether other brokers are there that can take over this one's partitions.
    pub(crate) fn has_successors(&self) -> bool {
        self.image().cluster.brokers.values().any(|broker| broker.id != self.node_id() && broker.is_active())
    }
}

/// The part of the node that a listener gives to its handlers.
#[derive(Clone)]
pub(crate) enum Role {
    Broker(Arc<Broker>),
    Controller(Arc<Node>),
}

impl Role {
    pub(crate) fn node(&self) -> &Arc<Node> {
        match self {
            Role::Broker(broker) => &broker.node,
            Role::Controller(node) => node,
        }
    }

    /// Returns a signal that becomes true when the listeners that lead to this role close.
    pub(crate) fn shutdown_signal(&self) -> watch::Receiver<bool> {
        match self {
            Role::Broker(broker) => broker.shutdown_signal(),
            Role::Controller(node) => node.quorum_ended.subscribe(),
        }
    }

    pub(crate) fn listener_kind(&self) -> ListenerKind {
        match self {
            Role::Broker(_) => ListenerKind::Broker,
            Role::Controller(_) => ListenerKind::Controller,
        }
    }
}
