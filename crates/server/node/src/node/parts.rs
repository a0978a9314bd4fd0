//! Builds a [`Node`] from the components common to brokers and controllers.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use ottla_client_core::nodes::NodeConnections;
use ottla_control_plane::authentication::Authentication;
use ottla_control_plane::config::{BrokerConfig, DynamicConfig, NodeConfigSchema};
use ottla_control_plane::controller_link::heartbeat_connections::HeartbeatConnections;
use ottla_control_plane::controller_link::link;
use ottla_control_plane::quorum::{
    BrokerOptions, MetadataLogConfig, Quorum, QuorumError, QuorumOptions, QuorumTimeouts,
};
use ottla_data_plane::access::AccessControl;
use ottla_data_plane::context::Node;
use ottla_data_plane::metrics::{ElectionCounters, Metrics};
use ottla_data_plane::net::request_memory::RequestMemory;
use ottla_data_plane::net::user_connections::UserConnections;
use ottla_data_plane::quota::Quotas;
use ottla_log::metadata::cache::MetadataCache;
use ottla_log::metadata::format::FormatOptions;
use ottla_log::metadata::publisher::Publisher;
use ottla_log::raft::snapshot::SnapshotPolicy;
use ottla_log::raft::voters::{KRAFT_VERSIONS, ReplicaKey, Voter, VoterEndpoint, VoterSet};
use ottla_log::storage::load_progress::LoadProgress;
use ottla_log::storage::log_dirs::LogDirsOptions;
use ottla_resource_limits::memory_limit;
use ottla_server_common::runtimes::Runtimes;
use ottla_server_common::tasks::{boxed, spawn_on};
use ottla_server_common::warning_limiter::WarningLimiter;
use ottla_wire::common::address::{BracketMode, split_host_port};
use ottla_wire::common::clock::Clock;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use tokio::sync::watch;

use crate::{balancing, controller_registration, death_watch};

/// The node components that consume metadata updates. Created before the Raft client starts.
pub(super) struct NodeParts {
    dynamic_config: Arc<DynamicConfig>,
    authentication: Arc<Authentication>,
    clock: Arc<dyn Clock>,
    quotas: Arc<Quotas>,
    elections: Arc<ElectionCounters>,
    metadata: Arc<MetadataCache>,
    pub(super) has_telemetry_subscriptions: Arc<AtomicBool>,
}

impl NodeParts {
    pub(super) fn new(dynamic_config: Arc<DynamicConfig>, clock: Arc<dyn Clock>) -> NodeParts {
        let authentication = Authentication::new(dynamic_config.static_config());
        dynamic_config.add_validator(Arc::clone(&authentication) as _);
        NodeParts {
            authentication,
            quotas: Arc::new(Quotas::new(
                dynamic_config.static_config(),
                Arc::clone(&clock),
            )),
            elections: Arc::new(ElectionCounters::new(
                dynamic_config.static_config().node_id,
            )),
            metadata: Arc::new(MetadataCache::new()),
            has_telemetry_subscriptions: Arc::default(),
            dynamic_config,
            clock,
        }
    }

    pub(super) fn dynamic_config(&self) -> &Arc<DynamicConfig> {
        &self.dynamic_config
    }

    pub(super) fn authentication(&self) -> &Arc<Authentication> {
        &self.authentication
    }

    pub(super) fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    /// Returns the metadata cache, which is empty until the Raft client starts.
    pub(super) fn metadata(&self) -> &Arc<MetadataCache> {
        &self.metadata
    }

    pub(super) fn quorum_options(&self, random: Random) -> QuorumOptions {
        let NodeParts {
            dynamic_config,
            authentication,
            clock,
            ..
        } = self;
        let config = dynamic_config.static_config();
        let connections = NodeConnections::with_credentials(
            link::connection_options(config.node_id),
            authentication.outgoing.controller_credentials(),
        );

        QuorumOptions {
            node_id: config.node_id,
            metadata_log_dir: config.metadata_log_dir.clone(),
            is_controller: config.is_controller(),
            static_voters: static_voters(config),
            bootstrap_servers: servers(config, "controller.quorum.bootstrap.servers"),
            auto_join: config
                .value("controller.quorum.auto.join.enable")
                .as_bool()
                .unwrap_or(false),
            joins_others: config.roles_are_given(),
            timeouts: quorum_timeouts(config),
            connections: Arc::new(connections),
            controller_endpoint: controller_endpoint(config),
            schema: Arc::new(NodeConfigSchema::new(Arc::clone(dynamic_config))),
            clock: Arc::clone(clock),
            random,
            session_timeout_ms: u64::try_from(config.broker_session_timeout_ms).unwrap_or(0),
            leader_rebalance_interval_ms: leader_rebalance_interval_ms(config),
            unclean_election_interval_ms: u64::try_from(
                config.long("unclean.leader.election.interval.ms"),
            )
            .unwrap_or(u64::MAX),
            max_idle_interval_ms: u64::try_from(config.metadata_max_idle_interval_ms).unwrap_or(0),
            snapshot_policy: snapshot_policy(config),
            log_config: MetadataLogConfig {
                segment_bytes: config.metadata_log_segment_bytes,
                segment_ms: config.metadata_log_segment_ms,
            },
        }
    }

    /// Starts the Raft client and returns the node. Only brokers pass `broker` and `publishers`.
    pub(super) fn start(
        self,
        mut quorum: Quorum,
        broker: Option<BrokerOptions>,
        publishers: Vec<Arc<dyn Publisher>>,
        runtimes: Arc<Runtimes>,
    ) -> Result<Arc<Node>, QuorumError> {
        let NodeParts {
            dynamic_config,
            authentication,
            clock,
            quotas,
            elections,
            metadata,
            has_telemetry_subscriptions,
        } = self;

        // Publish to the configs first, because other components read them. Publish to the metadata
        // cache late, so that a topic is writable by the time clients see it. Only the connections
        // of removed users are closed after that, when those users can no longer log in.
        let mut ordered: Vec<Arc<dyn Publisher>> =
            vec![Arc::clone(&dynamic_config) as _, Arc::clone(&quotas) as _];
        let authorizer = dynamic_config.static_config().authorizer.clone();
        let access_control = authorizer
            .map(|authorizer| Arc::new(AccessControl::new(authorizer, Arc::clone(&clock))));
        ordered.extend(access_control.clone().map(|control| control as _));
        ordered.extend(publishers);

        let user_connections = Arc::new(UserConnections::default());
        ordered.extend([
            Arc::clone(&elections) as Arc<dyn Publisher>,
            Arc::clone(&metadata) as _,
            Arc::clone(&user_connections) as _,
        ]);

        let cluster_id = quorum.cluster_id().to_owned();
        let registration = quorum.controller_registration();
        quorum.set_cluster_runtime(runtimes.cluster.clone());

        let controller = quorum.start(broker, ordered)?;
        let node = Arc::new(Node {
            shutdown: watch::Sender::new(false),
            quorum_ended: watch::Sender::new(false),
            metrics: Metrics::new(elections),
            balancer_polls: Default::default(),
            balancer_status: Default::default(),
            warning_limiter: WarningLimiter::default(),
            rejected_records: Default::default(),
            has_telemetry_subscriptions,
            request_memory: RequestMemory::from_config(
                dynamic_config.static_config(),
                memory_limit(),
            ),
            dynamic_config,
            authentication,
            clock,
            cluster_id,
            controller,
            heartbeat_connections: HeartbeatConnections::default(),
            follower_connections: Arc::default(),
            user_connections,
            metadata,
            access_control,
            quotas,
            runtimes,
        });
        if node.config().is_controller() {
            tokio::spawn(boxed(controller_registration::run(
                Arc::clone(&node),
                registration,
            )));
            spawn_on(&node.runtimes.cluster, death_watch::run(Arc::clone(&node)));
            tokio::spawn(boxed(balancing::rounds::run(Arc::clone(&node))));
        }

        Ok(node)
    }
}

/// Returns `metadata.log.dir` if it is not one of `log.dirs`.
pub(super) fn metadata_only_dir(config: &BrokerConfig) -> Option<&PathBuf> {
    Some(&config.metadata_log_dir).filter(|dir| !config.log_dirs.contains(dir))
}

pub(super) fn log_dirs_options(
    config: &BrokerConfig,
    clock: &Arc<dyn Clock>,
    progress: Arc<LoadProgress>,
) -> LogDirsOptions {
    LogDirsOptions {
        dirs: config.log_dirs.clone(),
        metadata_only_dir: metadata_only_dir(config).cloned(),
        node_id: config.node_id,
        clock: Arc::clone(clock),
        recovery_threads_per_data_dir: usize::try_from(config.num_recovery_threads_per_data_dir)
            .unwrap_or(1)
            .max(1),
        producer_id_expiration_ms: i64::from(config.producer_id_expiration_ms),
        progress,
    }
}

pub(super) fn format_options(config: &BrokerConfig, clock: &Arc<dyn Clock>) -> FormatOptions {
    FormatOptions {
        log_dirs: config
            .log_dirs
            .iter()
            .chain(metadata_only_dir(config))
            .cloned()
            .collect(),
        metadata_log_dir: config.metadata_log_dir.clone(),
        node_id: config.node_id,
        cluster_id: None,
        controller_endpoint: controller_endpoint(config),
        clock: Arc::clone(clock),
    }
}

/// Returns the voters in `controller.quorum.voters`.
fn static_voters(config: &BrokerConfig) -> VoterSet {
    let listener = config
        .controller_listener_names
        .first()
        .cloned()
        .unwrap_or_default();

    VoterSet::new(config.quorum_voters().filter_map(|(id, server)| {
        let (host, port) = server_address(server)?;
        let key = ReplicaKey {
            id,
            directory_id: Uuid::ZERO,
        };

        Some(Voter {
            key,
            endpoints: vec![VoterEndpoint {
                name: listener.clone(),
                host,
                port,
            }],
            kraft_versions: KRAFT_VERSIONS,
        })
    }))
}

/// Parses the config `name` as a list of `host:port` addresses.
fn servers(config: &BrokerConfig, name: &str) -> Vec<(String, u16)> {
    let servers = config.value(name).as_list().unwrap_or_default();
    servers
        .iter()
        .filter_map(|server| server_address(server))
        .collect()
}

/// Splits `host:port` or `[v6]:port`.
pub(super) fn server_address(server: &str) -> Option<(String, u16)> {
    let (host, port) = split_host_port(server.trim(), BracketMode::Any)?;
    Some((host.to_owned(), port.parse().ok()?))
}

fn quorum_timeouts(config: &BrokerConfig) -> QuorumTimeouts {
    let ms = |name: &str| u64::try_from(config.long(name)).unwrap_or(0);
    let bytes = |name: &str| i32::try_from(config.long(name)).unwrap_or(i32::MAX);
    QuorumTimeouts {
        election_timeout_ms: ms("controller.quorum.election.timeout.ms"),
        fetch_timeout_ms: ms("controller.quorum.fetch.timeout.ms"),
        request_timeout_ms: ms("controller.quorum.request.timeout.ms"),
        election_backoff_max_ms: ms("controller.quorum.election.backoff.max.ms"),
        retry_backoff_ms: ms("controller.quorum.retry.backoff.ms"),
        fetch_max_bytes: bytes("controller.quorum.fetch.max.bytes"),
        fetch_snapshot_max_bytes: bytes("controller.quorum.fetch.snapshot.max.bytes"),
    }
}

/// Returns the controller's address, even if its listener is closed. It is not reachable yet.
fn controller_endpoint(config: &BrokerConfig) -> VoterEndpoint {
    let listener = config.controller_listeners().next();
    VoterEndpoint {
        name: config
            .controller_listener_names
            .first()
            .cloned()
            .unwrap_or_else(|| "CONTROLLER".to_owned()),
        host: listener
            .and_then(|endpoint| endpoint.host.clone())
            .unwrap_or_else(|| "localhost".to_owned()),
        port: listener.map_or(9093, |endpoint| endpoint.port),
    }
}

/// Returns how often leaders are balanced, or `None` if `auto.leader.rebalance.enable` is off.
fn leader_rebalance_interval_ms(config: &BrokerConfig) -> Option<u64> {
    let is_enabled = config
        .value("auto.leader.rebalance.enable")
        .as_bool()
        .unwrap_or(true);
    let seconds =
        u64::try_from(config.long("leader.imbalance.check.interval.seconds")).unwrap_or(u64::MAX);
    is_enabled.then_some(seconds.saturating_mul(1000))
}

fn snapshot_policy(config: &BrokerConfig) -> SnapshotPolicy {
    SnapshotPolicy {
        max_new_record_bytes: u64::try_from(config.metadata_log_max_record_bytes_between_snapshots)
            .unwrap_or(u64::MAX),
        max_interval_ms: u64::try_from(config.metadata_log_max_snapshot_interval_ms).unwrap_or(0),
        retention_bytes: config.metadata_max_retention_bytes,
        retention_ms: config.metadata_max_retention_ms,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ottla_data_plane::context::Role;
    use ottla_data_plane::dispatch::ThrottledReply;
    use ottla_data_plane::reply::{DispatchError, Reply};
    use ottla_log::metadata::format::format_if_new;
    use ottla_log::metadata::image::Endpoint;
    use ottla_server_common::request_context::{ListenerKind, Peer, Principal};
    use ottla_wire::common::clock::SystemClock;
    use ottla_wire::common::uuid::Uuid;
    use ottla_wire::protocol::codec::{Message, Reader, Request};
    use ottla_wire::protocol::error_code::ErrorCode;
    use ottla_wire::protocol::frame::{decode_response_header, encode_request};
    use ottla_wire::protocol::messages::create_topics_request::CreatableTopic;
    use ottla_wire::protocol::messages::{
        ApiVersionsRequest, ApiVersionsResponse, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
        BrokerRegistrationResponse, CreateTopicsRequest, CreateTopicsResponse,
        DescribeClusterRequest, DescribeClusterResponse, EnvelopeRequest, EnvelopeResponse,
        MetadataRequest,
    };
    use tokio::net::TcpListener;

    use super::*;

    /// Sends a request to the node's handlers as if it came from a controller's listener.
    async fn send_request<Q: Request, R: Message>(
        node: &Arc<Node>,
        request: &Q,
        version: i16,
    ) -> Result<R, DispatchError> {
        let peer = Peer {
            address: ([127, 0, 0, 1], 5000).into(),
            listener_name: "CONTROLLER".into(),
            listener_kind: ListenerKind::Controller,
            served_apis: &crate::dispatch::apis_on(ListenerKind::Controller).versions,
            principal: Arc::new(Principal::anonymous()),
            security_protocol: ottla_control_plane::config::SecurityProtocol::Plaintext,
            token_authenticated: false,
            connection: Arc::default(),
        };

        let frame = encode_request(1, None, request, version)
            .expect("encodes")
            .to_bytes();
        let dispatcher = crate::dispatch::dispatcher(Role::Controller(Arc::clone(node)));
        let ThrottledReply { reply, .. } = dispatcher.handle(&peer, frame.slice(4..)).await?;
        let Reply::Frame(frame) = reply else {
            panic!("no response: {reply:?}")
        };

        let mut reader = Reader::new(frame.to_bytes().slice(4..));
        decode_response_header(&mut reader, Q::KEY, version).expect("a header");
        Ok(R::decode(&mut reader, version).expect("a response"))
    }

    fn controller(dir: &Path) -> Arc<Node> {
        // Broker sessions are long enough not to expire during a test.
        let dir = dir.display().to_string();
        let properties = [
            ("log.dirs", dir.as_str()),
            ("broker.heartbeat.interval.ms", "20"),
            ("broker.session.timeout.ms", "600000"),
        ];
        let properties = properties
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
        let config = Arc::new(BrokerConfig::from_properties(&properties).expect("valid"));
        let clock = SystemClock::shared();
        let mut random = Random::new(1);
        format_if_new(&format_options(&config, &clock), &mut random).expect("formatted");
        let dynamic_config = Arc::new(DynamicConfig::new(Arc::clone(&config)));
        let parts = NodeParts::new(dynamic_config, clock);
        let quorum = Quorum::open(parts.quorum_options(random)).expect("opened");
        parts
            .start(quorum, None, Vec::new(), Runtimes::new(None))
            .expect("started")
    }

    /// Registers and unfences broker 2. A new `incarnation` simulates a restarted process.
    async fn register(
        node: &Arc<Node>,
        incarnation: u128,
        directory: u128,
        port: u16,
    ) -> ErrorCode {
        let endpoint = Endpoint {
            name: "PLAINTEXT".to_owned(),
            host: "127.0.0.1".to_owned(),
            port,
            security_protocol: 0,
        };

        let options = BrokerOptions {
            cluster_id: node.cluster_id.clone(),
            listeners: vec![endpoint],
            rack: None,
            directories: vec![Uuid::from_u128(directory << 100)],
            previous_broker_epoch: -1,
            intact_logs: None,
            incarnation_id: Uuid::from_u128(incarnation << 100),
            has_backups: false,
        };

        let response: BrokerRegistrationResponse =
            send_request(node, &options.registration_request(2), 4)
                .await
                .expect("served");
        let broker_epoch = response.broker_epoch;
        let current_metadata_offset = i64::MAX;
        let heartbeat = BrokerHeartbeatRequest {
            broker_id: 2,
            broker_epoch,
            current_metadata_offset,
            ..Default::default()
        };
        let _: BrokerHeartbeatResponse = send_request(node, &heartbeat, 1).await.expect("served");

        node.metadata
            .wait_for(|image| {
                image
                    .cluster
                    .broker(2)
                    .is_some_and(|broker| broker.epoch >= broker_epoch && !broker.fenced)
            })
            .await;

        ErrorCode::from_code(response.error_code)
    }

    #[tokio::test]
    async fn a_broker_is_fenced_when_its_process_ends() {
        let dir = tempfile::tempdir().expect("a directory");
        let node = controller(dir.path());
        let listener = TcpListener::bind(("127.0.0.1", 0))
            .await
            .expect("a free port");
        assert_eq!(
            register(&node, 1, 1, listener.local_addr().expect("bound").port()).await,
            ErrorCode::None
        );

        let connection = Arc::default();
        node.heartbeat_connections.record_heartbeat(2, &connection);
        assert!(node.image().cluster.is_active(2));
        listener
            .accept()
            .await
            .expect("the controller looks whether it can reach the broker");
        drop(listener);
        node.heartbeat_connections.closed(&connection);
        node.metadata
            .wait_for(|image| !image.cluster.is_active(2))
            .await;
        node.controller.close().await;
    }

    #[tokio::test]
    async fn a_restarted_broker_with_the_same_directories_can_register() {
        let dir = tempfile::tempdir().expect("a directory");
        let node = controller(dir.path());
        let listener = TcpListener::bind(("127.0.0.1", 0))
            .await
            .expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        assert_eq!(register(&node, 1, 1, port).await, ErrorCode::None);
        assert_eq!(
            register(&node, 2, 1, port).await,
            ErrorCode::DuplicateBrokerRegistration,
            "the first one is connected"
        );

        let connection = Arc::default();
        node.heartbeat_connections.record_heartbeat(2, &connection);
        node.heartbeat_connections.closed(&connection);
        assert_eq!(
            register(&node, 2, 2, port).await,
            ErrorCode::DuplicateBrokerRegistration,
            "another one has no proof"
        );
        assert_eq!(
            register(&node, 2, 1, port).await,
            ErrorCode::DuplicateBrokerRegistration,
            "the first one may connect again"
        );

        tokio::time::sleep(std::time::Duration::from_millis(40)).await;
        assert_eq!(register(&node, 2, 1, port).await, ErrorCode::None);
        node.controller.close().await;
    }

    #[tokio::test]
    async fn a_node_without_a_broker_answers_as_a_controller() {
        let dir = tempfile::tempdir().expect("a directory");
        let node = controller(dir.path());

        let client = ApiVersionsRequest {
            client_software_name: "test".to_owned(),
            client_software_version: "1".to_owned(),
            ..Default::default()
        };
        let versions: ApiVersionsResponse = send_request(&node, &client, 4).await.expect("served");
        assert!(!versions.api_keys.is_empty() && !versions.supported_features.is_empty());

        let controllers = DescribeClusterRequest {
            endpoint_type: 2,
            ..Default::default()
        };
        let cluster: DescribeClusterResponse =
            send_request(&node, &controllers, 1).await.expect("served");
        assert_eq!(cluster.cluster_id, node.cluster_id);
        assert_eq!(
            cluster
                .brokers
                .iter()
                .map(|broker| broker.broker_id)
                .collect::<Vec<_>>(),
            [node.node_id()]
        );

        let topic = CreatableTopic {
            name: "a".to_owned(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };

        let create = encode_request(
            5,
            None,
            &CreateTopicsRequest {
                topics: vec![topic],
                ..Default::default()
            },
            7,
        )
        .expect("encodes");

        let envelope = EnvelopeRequest {
            request_data: create.to_bytes().slice(4..),
            request_principal: Some(vec![0, 0, 5, b'U', b's', b'e', b'r', 2, b'a', 0, 0].into()),
            client_host_address: vec![127, 0, 0, 1].into(),
            ..Default::default()
        };
        let response: EnvelopeResponse = send_request(&node, &envelope, 0).await.expect("served");
        let mut reader = Reader::new(response.response_data.expect("a response"));
        assert_eq!(
            decode_response_header(&mut reader, CreateTopicsRequest::KEY, 7)
                .expect("a header")
                .correlation_id,
            5
        );

        let created = CreateTopicsResponse::decode(&mut reader, 7).expect("a response");
        assert_eq!(
            ErrorCode::from_code(created.topics[0].error_code),
            ErrorCode::InvalidReplicationFactor,
            "there is no broker"
        );

        let refused =
            send_request::<_, ApiVersionsResponse>(&node, &MetadataRequest::default(), 0).await;
        assert!(
            matches!(refused, Err(DispatchError::UnsupportedVersion { .. })),
            "{refused:?}"
        );
        node.controller.close().await;
    }
}
