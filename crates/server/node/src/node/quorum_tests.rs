//! Tests of in-process quorums over loopback: elections, lagging followers, uncommitted records.

mod empty_voters;
mod faults;
mod upgrade;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::conn::Connection;
use ottla_control_plane::config::{BrokerConfig, DynamicConfig};
use ottla_control_plane::controller_link::link::connection_options;
use ottla_control_plane::quorum::{MetadataLogConfig, Quorum, QuorumError, QuorumOptions};
use ottla_data_plane::context::{Node, Role};
use ottla_data_plane::net::connection;
use ottla_log::metadata::format::{Formatting, NewDirectory, bootstrap_records};
use ottla_log::metadata::image::MetadataImage;
use ottla_log::metadata::publisher::Publisher;
use ottla_log::raft::voters::{ReplicaKey, Voter, VoterEndpoint, VoterSet};
use ottla_server_common::request_context::{ListenerKind, Peer, Principal};
use ottla_server_common::runtimes::Runtimes;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::AlterClientQuotasRequest;
use ottla_wire::protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::parts::NodeParts;

/// A pseudo-property that selects a static quorum (`controller.quorum.voters`).
const STATIC: (&str, &str) = ("", "static");

const TIMEOUT: Duration = Duration::from_secs(60);

/// A TCP proxy that gives a node a stable port across restarts.
struct ForwardingPort {
    number: u16,
    node: Arc<Mutex<Option<Arc<Node>>>>,
    accepting: JoinHandle<()>,
}

impl ForwardingPort {
    async fn open() -> ForwardingPort {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
        let number = listener.local_addr().expect("bound").port();

        let node = Arc::<Mutex<Option<Arc<Node>>>>::default();
        let behind = Arc::clone(&node);
        let accepting = tokio::spawn(async move {
            loop {
                let (stream, address) = listener.accept().await.expect("a connection");
                let Some(node) = behind.lock().clone() else {
                    continue;
                };

                let peer = Peer {
                    address,
                    listener_name: "CONTROLLER".into(),
                    listener_kind: ListenerKind::Controller,
                    served_apis: &crate::dispatch::apis_on(ListenerKind::Controller).versions,
                    principal: Arc::new(Principal::anonymous()),
                    security_protocol: ottla_control_plane::config::SecurityProtocol::Plaintext,
                    token_authenticated: false,
                    connection: Arc::default(),
                };

                let dispatcher = crate::dispatch::dispatcher(Role::Controller(node));
                tokio::spawn(connection::serve(dispatcher, stream, peer, ()));
            }
        });

        ForwardingPort {
            number,
            node,
            accepting,
        }
    }

    fn forward_to(&self, node: Option<Arc<Node>>) {
        *self.node.lock() = node;
    }
}

impl Drop for ForwardingPort {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

/// A test cluster with node ids from 1. The lowest ids are the voters.
struct Cluster {
    dir: tempfile::TempDir,
    ports: Vec<ForwardingPort>,
    voters: usize,
    nodes: Vec<Option<Arc<Node>>>,
    /// Extra properties for every node.
    properties: Vec<(&'static str, &'static str)>,
}

impl Cluster {
    async fn format(
        voters: usize,
        observers: usize,
        properties: &[(&'static str, &'static str)],
    ) -> Cluster {
        let dir = tempfile::tempdir().expect("a directory");
        let mut ports = Vec::new();
        for _ in 0..voters + observers {
            ports.push(ForwardingPort::open().await);
        }
        let nodes = ports.iter().map(|_| None).collect();
        let cluster = Cluster {
            dir,
            ports,
            voters,
            nodes,
            properties: properties.to_vec(),
        };
        (0..voters + observers).for_each(|index| cluster.format_initial_node(index));
        cluster
    }

    fn format_initial_node(&self, index: usize) {
        let directory_id = |index: usize| Uuid::from_u128(1000 + index as u128);
        let voter = |index: usize| Voter {
            key: ReplicaKey {
                id: index as i32 + 1,
                directory_id: directory_id(index),
            },
            endpoints: vec![VoterEndpoint {
                name: "CONTROLLER".to_owned(),
                host: "127.0.0.1".to_owned(),
                port: self.ports[index].number,
            }],
            kraft_versions: (0, 1),
        };
        let is_static = self.properties.contains(&STATIC);
        let voters =
            (index < self.voters && !is_static).then(|| VoterSet::new((0..self.voters).map(voter)));
        format_node(self.dir.path(), index, directory_id(index), voters);
    }

    async fn start(
        voters: usize,
        observers: usize,
        properties: &[(&'static str, &'static str)],
    ) -> Cluster {
        let mut cluster = Cluster::format(voters, observers, properties).await;
        (0..cluster.nodes.len()).for_each(|index| cluster.start_node(index));
        cluster
    }

    fn node(&self, index: usize) -> &Arc<Node> {
        self.nodes[index].as_ref().expect("it runs")
    }

    fn path(&self, index: usize) -> PathBuf {
        self.dir.path().join(format!("{}", index + 1))
    }

    fn start_node(&mut self, index: usize) {
        self.start_publishing(index, Vec::new());
    }

    fn start_publishing(&mut self, index: usize, publishers: Vec<Arc<dyn Publisher>>) {
        let (parts, quorum) = self.open(index).expect("opened");
        let node = parts
            .start(quorum, None, publishers, Runtimes::new(None))
            .expect("started");
        self.ports[index].forward_to(Some(Arc::clone(&node)));
        self.nodes[index] = Some(node);
    }

    fn open(&self, index: usize) -> Result<(NodeParts, Quorum), QuorumError> {
        self.open_with_clock(index, SystemClock::shared())
    }

    fn open_with_clock(
        &self,
        index: usize,
        clock: Arc<dyn Clock>,
    ) -> Result<(NodeParts, Quorum), QuorumError> {
        let is_voter = index < self.voters;
        let port = self.ports[index].number;
        let servers: Vec<String> = self.ports[..self.voters]
            .iter()
            .map(|port| format!("127.0.0.1:{}", port.number))
            .collect();

        let mut properties = vec![
            (
                "process.roles",
                if is_voter { "controller" } else { "broker" }.to_owned(),
            ),
            ("node.id", format!("{}", index + 1)),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            (
                "listeners",
                if is_voter {
                    format!("CONTROLLER://127.0.0.1:{port}")
                } else {
                    format!("PLAINTEXT://127.0.0.1:{port}")
                },
            ),
            ("controller.quorum.election.timeout.ms", "200".to_owned()),
            ("controller.quorum.fetch.timeout.ms", "500".to_owned()),
            ("log.dirs", self.path(index).display().to_string()),
        ];

        if self.properties.contains(&STATIC) {
            let voters: Vec<String> = servers
                .iter()
                .enumerate()
                .map(|(index, server)| format!("{}@{server}", index + 1))
                .collect();
            properties.push(("controller.quorum.voters", voters.join(",")));
        } else {
            properties.push(("controller.quorum.bootstrap.servers", servers.join(",")));
        }

        properties.extend(
            self.properties
                .iter()
                .filter(|&property| *property != STATIC)
                .map(|&(name, value)| (name, value.to_owned())),
        );

        let properties = properties
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value))
            .collect();
        let config = Arc::new(BrokerConfig::from_properties(&properties).expect("valid"));
        let dynamic_config = Arc::new(DynamicConfig::new(Arc::clone(&config)));
        let parts = NodeParts::new(dynamic_config, clock);
        let options = parts.quorum_options(Random::from_entropy());
        let log_config = MetadataLogConfig {
            segment_bytes: 2000,
            ..options.log_config
        };
        let mut quorum = Quorum::open(QuorumOptions {
            joins_others: true,
            log_config,
            ..options
        })?;
        quorum.set_bootstrap_timeout_ms(super::bootstrap_check::bootstrap_timeout_ms(&config));
        Ok((parts, quorum))
    }

    /// Shuts a node down gracefully.
    async fn close(&mut self, index: usize) {
        let Some(node) = self.nodes[index].take() else {
            return;
        };
        node.controller.close().await;
        self.cut_off(index);
        node.begin_shutdown();
        node.quorum_ended.send_replace(true);
    }

    /// Stops a node abruptly, without notifying the others.
    async fn drop_node(&mut self, index: usize) {
        self.cut_off(index);
        let Some(node) = self.nodes[index].take() else {
            return;
        };
        node.begin_shutdown();
        node.quorum_ended.send_replace(true);
        let mut leader = node.controller.leader();
        drop(node);
        // The channel closes when the quorum thread exits, after its last write to the directory.
        while leader.changed().await.is_ok() {}
    }

    fn cut_off(&self, index: usize) {
        self.ports[index].forward_to(None);
    }

    fn running(&self) -> impl Iterator<Item = (usize, &Arc<Node>)> {
        self.nodes
            .iter()
            .enumerate()
            .filter_map(|(index, node)| Some((index, node.as_ref()?)))
    }

    /// Waits until all running nodes agree on a live leader, and returns its index.
    async fn leader(&self) -> usize {
        eventually("a leader", || {
            let mut leaders = self
                .running()
                .map(|(_, node)| node.controller.leader().borrow().id);
            let first = leaders.next()?;
            let index = usize::try_from(first - 1).ok()?;
            (leaders.all(|leader| leader == first) && self.nodes[index].is_some()).then_some(index)
        })
        .await
    }

    /// Sets a user quota on the leader, retrying until it is committed.
    async fn write(&self, user: &str) {
        tokio::time::timeout(TIMEOUT, async {
            loop {
                let leader = self.leader().await;
                if set_quota(&self.ports[leader], user).await == ErrorCode::None {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
        .await
        .expect("a leader takes the write");
    }

    /// Waits until all running nodes have published the same state, and returns it.
    async fn settled(&self) -> Arc<MetadataImage> {
        eventually("the same image everywhere", || {
            let images: Vec<_> = self.running().map(|(_, node)| node.image()).collect();
            let (first, others) = images.split_first()?;
            let is_same =
                |image: &Arc<MetadataImage>| image.same_state(first) && image.provenance.offset > 0;
            (is_same(first) && others.iter().all(is_same)).then(|| Arc::clone(first))
        })
        .await
    }
}

fn format_node(dir: &Path, index: usize, directory_id: Uuid, voters: Option<VoterSet>) {
    let formatting = Formatting {
        cluster_id: "a-cluster-of-several-01".to_owned(),
        node_id: index as i32 + 1,
        bootstrap: bootstrap_records(),
        kraft_version: i16::from(voters.is_some()),
        voters,
        now_ms: 0,
    };
    let path = dir.join(format!("{}", index + 1));
    formatting
        .write(&[NewDirectory {
            path,
            id: directory_id,
            is_metadata: true,
        }])
        .expect("formatted");
}

async fn eventually<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let wait = async {
        loop {
            if let Some(found) = check() {
                return found;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, wait)
        .await
        .unwrap_or_else(|_| panic!("no {what} in {TIMEOUT:?}"))
}

fn quota(user: &str) -> AlterClientQuotasRequest {
    let entity = EntityData {
        entity_type: "user".to_owned(),
        entity_name: Some(user.to_owned()),
        ..Default::default()
    };
    let op = OpData {
        key: "producer_byte_rate".to_owned(),
        value: 1000.0,
        ..Default::default()
    };
    let entry = EntryData {
        entity: vec![entity],
        ops: vec![op],
        ..Default::default()
    };
    AlterClientQuotasRequest {
        entries: vec![entry],
        ..Default::default()
    }
}

/// Sets a user quota directly on one controller, without forwarding.
async fn set_quota(port: &ForwardingPort, user: &str) -> ErrorCode {
    let address = ([127, 0, 0, 1], port.number).into();
    let Ok(connection) = Connection::connect(address, &connection_options(0)).await else {
        return ErrorCode::BrokerNotAvailable;
    };
    let response = connection.send(&quota(user)).await;
    response.map_or(ErrorCode::BrokerNotAvailable, |response| {
        ErrorCode::from_code(response.entries[0].error_code)
    })
}

fn users(image: &MetadataImage) -> Vec<String> {
    image
        .client_quotas
        .entities
        .keys()
        .filter_map(|entity| entity.get("user")?.clone())
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_voters_and_an_observer_agree() {
    for properties in [&[][..], &[STATIC]] {
        assert_nodes_agree(Cluster::start(3, 1, properties).await).await;
    }
}

async fn assert_nodes_agree(cluster: Cluster) {
    cluster.write("alice").await;
    let image = eventually("alice everywhere", || {
        let images: Vec<_> = cluster.running().map(|(_, node)| node.image()).collect();
        images
            .iter()
            .all(|image| users(image) == ["alice"])
            .then(|| Arc::clone(&images[0]))
    })
    .await;
    assert!(
        image.features.metadata_version.is_some(),
        "the first leader has written the first records"
    );

    let leader = cluster.leader().await;
    for index in (0..3).filter(|&index| index != leader) {
        assert_eq!(
            set_quota(&cluster.ports[index], "bob").await,
            ErrorCode::NotController,
            "node {} does not lead",
            index + 1
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_quorum_survives_the_loss_of_its_leader() {
    let mut cluster = Cluster::start(3, 1, &[]).await;
    cluster.write("first").await;
    for (user, in_good_order) in [("second", true), ("third", false)] {
        let leader = cluster.leader().await;
        if in_good_order {
            cluster.close(leader).await
        } else {
            cluster.drop_node(leader).await
        }
        cluster.write(user).await;
        cluster.start_node(leader);
    }
    let image = cluster.settled().await;
    assert_eq!(users(&image), ["first", "second", "third"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_finds_the_leader_for_its_clients_and_sees_their_changes_at_once() {
    let mut cluster = Cluster::start(3, 1, &[]).await;
    let broker = Arc::clone(cluster.nodes[3].as_ref().expect("it runs"));
    for user in ["first", "second", "third"] {
        let response = broker
            .controller
            .alter_client_quotas(quota(user), Default::default())
            .await;
        assert_eq!(
            ErrorCode::from_code(response.entries[0].error_code),
            ErrorCode::None
        );
        assert!(
            users(&broker.image()).iter().any(|known| known == user),
            "{user} is not published"
        );
        let leader = cluster.leader().await;
        cluster.drop_node(leader).await;
        cluster.start_node(leader);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_absent_node_catches_up_from_a_snapshot() {
    // Snapshot frequently, and delete all log segments that a snapshot covers.
    let policy = [
        ("metadata.log.max.record.bytes.between.snapshots", "2000"),
        ("metadata.max.retention.bytes", "1"),
        ("controller.quorum.fetch.snapshot.max.bytes", "500"),
    ];
    let mut cluster = Cluster::start(3, 1, &policy).await;
    cluster.write("before").await;

    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;

    // One node will rejoin with an outdated log, and the other with an empty disk.
    cluster.close(away).await;
    cluster.close(3).await;
    std::fs::remove_dir_all(cluster.path(3).join("__cluster_metadata-0")).expect("removed");
    for index in 0..100 {
        cluster.write(&format!("user-{index:03}")).await;
    }

    let files =
        || std::fs::read_dir(cluster.path(leader).join("__cluster_metadata-0")).expect("listed");
    let has_snapshot = files().any(|file| {
        file.expect("a file")
            .file_name()
            .to_string_lossy()
            .ends_with(".checkpoint")
    });
    assert!(has_snapshot);

    cluster.start_node(away);
    cluster.start_node(3);
    let image = cluster.settled().await;
    assert_eq!(users(&image).len(), 101);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uncommitted_records_of_a_former_leader_are_discarded() {
    let mut cluster = Cluster::start(3, 0, &[]).await;
    cluster.write("committed").await;
    let leader = cluster.leader().await;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    for other in others {
        cluster.drop_node(other).await;
    }

    // No majority is left to commit the write, so the leader eventually resigns.
    assert_eq!(
        set_quota(&cluster.ports[leader], "void").await,
        ErrorCode::NotController
    );
    assert_eq!(
        users(&cluster.nodes[leader].as_ref().expect("it runs").image()),
        ["committed"]
    );

    cluster.drop_node(leader).await;
    others.iter().for_each(|&other| cluster.start_node(other));
    cluster.write("later").await;
    cluster.start_node(leader);
    let image = cluster.settled().await;
    assert_eq!(users(&image), ["committed", "later"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_with_a_new_disk_joins_by_itself() {
    let mut cluster = Cluster::start(3, 0, &[("controller.quorum.auto.join.enable", "true")]).await;
    cluster.write("before").await;
    cluster.close(1).await;
    std::fs::remove_dir_all(cluster.path(1)).expect("removed");
    let directory_id = Uuid::from_u128(2000);
    format_node(cluster.dir.path(), 1, directory_id, None);
    cluster.start_node(1);

    let voter = ReplicaKey {
        id: 2,
        directory_id,
    };
    let joined = async {
        loop {
            let leader = cluster.leader().await;
            let quorum = cluster.nodes[leader]
                .as_ref()
                .expect("it runs")
                .controller
                .describe_quorum()
                .await
                .expect("it runs");
            if quorum.voters.contains(voter) && quorum.voters.len() == 3 {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };

    tokio::time::timeout(TIMEOUT, joined)
        .await
        .expect("node 2 votes again");

    // Prove that the new voter counts: without it there is no majority.
    let leader = cluster.leader().await;
    cluster
        .close(
            (0..3)
                .find(|&index| index != 1 && index != leader)
                .unwrap_or(0),
        )
        .await;

    cluster.write("after").await;
    let image = cluster.settled().await;
    assert_eq!(users(&image), ["after", "before"]);
}
