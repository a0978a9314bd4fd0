//! Quorum tests with operator errors and hung or unresponsive nodes.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use ottla_control_plane::quorum::BrokerOptions;
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::Endpoint;
use ottla_wire::protocol::messages::create_topics_request::CreatableTopic;
use ottla_wire::protocol::messages::{
    BrokerHeartbeatRequest, BrokerRegistrationRequest, CreateTopicsRequest,
};

use super::*;
use crate::death_watch;
use crate::node::full_disks;
use crate::node::server::Server;

impl Cluster {
    /// Wipes and reformats a node's disk, like `kafka-storage format --standalone`.
    async fn format_standalone(&mut self, index: usize) {
        self.drop_node(index).await;
        std::fs::remove_dir_all(self.path(index)).expect("removed");

        let key = ReplicaKey {
            id: index as i32 + 1,
            directory_id: Uuid::from_u128(2000),
        };
        let endpoints = vec![VoterEndpoint {
            name: "CONTROLLER".to_owned(),
            host: "127.0.0.1".to_owned(),
            port: self.ports[index].number,
        }];
        format_node(
            self.dir.path(),
            index,
            key.directory_id,
            Some(VoterSet::new([Voter {
                key,
                endpoints,
                kraft_versions: (0, 1),
            }])),
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_is_formatted_as_standalone_stops_and_the_others_go_on() {
    let mut cluster = Cluster::start(3, 0, &[]).await;
    cluster.write("before").await;
    let lost = cluster.leader().await;
    cluster.format_standalone(lost).await;
    cluster.write("without").await;
    cluster.start_node(lost);

    let reason = tokio::time::timeout(TIMEOUT, cluster.node(lost).controller.failed())
        .await
        .expect("it stops");
    assert!(reason.contains("--no-initial-controllers"), "{reason}");
    assert!(
        reason.contains("if this node has the cluster's topics"),
        "it cannot know which quorum is the right one: {reason}"
    );

    cluster.drop_node(lost).await;
    assert_eq!(
        cluster.open(lost).err().map(|error| error.to_string()),
        Some(reason),
        "it does not start again"
    );

    cluster.write("after").await;
    assert_eq!(
        users(&*cluster.settled().await),
        ["after", "before", "without"]
    );
}

/// Builds a registration for a fake broker, optionally with a listener on `port`.
fn registration(node: &Node, id: i32, port: Option<u16>) -> BrokerRegistrationRequest {
    let endpoint = |port| Endpoint {
        name: "INTERNAL".to_owned(),
        host: "127.0.0.1".to_owned(),
        port,
        security_protocol: 0,
    };
    let options = BrokerOptions {
        cluster_id: node.cluster_id.clone(),
        listeners: port.map(endpoint).into_iter().collect(),
        rack: None,
        directories: vec![Uuid::from_u128((id as u128) << 100)],
        previous_broker_epoch: -1,
        intact_logs: None,
        incarnation_id: Uuid::from_u128((id as u128) << 101),
        has_backups: false,
    };
    options.registration_request(id)
}

/// Creates a topic on a controller-only cluster, after registering a fake broker.
async fn create_topic(node: &Node) {
    let broker_epoch = node
        .controller
        .register_broker(registration(node, 9, None))
        .await
        .broker_epoch;
    let heartbeat = BrokerHeartbeatRequest {
        broker_id: 9,
        broker_epoch,
        current_metadata_offset: i64::MAX,
        ..Default::default()
    };
    node.controller.heartbeat(heartbeat).await;

    let topic = CreatableTopic {
        name: "t".to_owned(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };

    let response = node
        .controller
        .create_topics(
            CreateTopicsRequest {
                topics: vec![topic],
                ..Default::default()
            },
            None,
        )
        .await;
    assert_eq!(response.topics[0].error_code, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_rejects_a_reformatted_quorum_and_keeps_its_metadata() {
    // The new quorum demands truncation, or offers a snapshot behind or ahead of the broker's log.
    for (has_snapshots, writes) in [(false, 0), (true, 0), (true, 100)] {
        let mut cluster = Cluster::start(1, 1, &[("metadata.max.idle.interval.ms", "0")]).await;
        create_topic(cluster.node(0)).await;
        for index in 0..20 {
            cluster.write(&format!("user-{index}")).await;
        }
        cluster.settled().await;
        cluster.drop_node(1).await;
        let log = cluster.path(1).join("__cluster_metadata-0");
        let files = || {
            let paths = std::fs::read_dir(&log)
                .expect("listed")
                .map(|entry| entry.expect("a file").path());
            let paths = paths.filter(|path| {
                path.extension()
                    .is_some_and(|suffix| suffix == "log" || suffix == "checkpoint")
            });
            paths
                .map(|path| (std::fs::metadata(&path).expect("a file").len(), path))
                .collect::<BTreeSet<_>>()
        };

        cluster.close(0).await;
        let copy = cluster.dir.path().join("copy");
        std::fs::rename(cluster.path(0), &copy).expect("renamed");
        std::fs::create_dir(cluster.path(0)).expect("created");
        cluster.format_standalone(0).await;
        for _ in 0..3 {
            cluster.start_node(0);
            cluster.close(0).await;
        }
        // With Apache Kafka or an earlier release as the controller, no history id shows the
        // mistake.
        std::fs::copy(
            log.join("history-id"),
            cluster.path(0).join("__cluster_metadata-0/history-id"),
        )
        .expect("copied");
        let usual = cluster.properties.clone();
        if has_snapshots {
            cluster.properties.extend([
                ("metadata.log.max.record.bytes.between.snapshots", "1"),
                ("metadata.max.retention.bytes", "1"),
            ]);
        }
        cluster.start_node(0);
        for _ in 0..writes {
            cluster.write("other").await;
        }
        let first = cluster
            .path(0)
            .join("__cluster_metadata-0/00000000000000000000-0000000000.checkpoint");
        eventually("cleaning", || {
            (first.exists() != has_snapshots).then_some(())
        })
        .await;
        cluster.properties = usual;

        let before = files();
        for _ in 0..2 {
            cluster.drop_node(1).await;
            cluster.start_node(1);
            let broker = cluster.node(1);
            eventually("decision", || {
                (broker.controller.refused_leaders() > 0 || broker.image().provenance.offset > 0)
                    .then_some(())
            })
            .await;
            assert_eq!(
                (broker.controller.refused_leaders(), files()),
                (1, before.clone()),
                "{has_snapshots}, {writes}"
            );
        }

        // The original controller returns, with a lower epoch than its mistaken replacement.
        cluster.close(0).await;
        std::fs::remove_dir_all(cluster.path(0)).expect("removed");
        std::fs::rename(&copy, cluster.path(0)).expect("renamed");
        cluster.start_node(0);
        assert_eq!(users(&*cluster.settled().await).len(), 20);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_with_a_full_disk_exits_unless_it_is_the_only_one() {
    let cluster = Cluster::format(3, 0, &[]).await;
    let properties = [
        ("process.roles", "controller".to_owned()),
        ("node.id", "1".to_owned()),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("listeners", "CONTROLLER://127.0.0.1:0".to_owned()),
        (
            "controller.quorum.bootstrap.servers",
            format!("127.0.0.1:{}", cluster.ports[1].number),
        ),
        ("log.dirs", cluster.path(0).display().to_string()),
    ];
    let config = BrokerConfig::from_properties(
        &properties
            .map(|(name, value)| (name.to_owned(), value))
            .into(),
    )
    .expect("valid");
    let server = Server::start_with_config(Arc::new(config))
        .await
        .expect("started");
    let refusals = eventually("end", || {
        server
            .metadata_without_space()
            .fetch_add(1, Ordering::Relaxed);
        None::<String>
    });
    let reason = tokio::select! {
        reason = server.failed() => reason,
        reason = refusals => reason,
    };
    assert!(reason.contains("No space left on device"), "{reason}");
    server.shutdown().await;

    let alone = Cluster::start(1, 0, &[]).await;
    assert!(!full_disks::must_exit_for_metadata(alone.node(0), None).await);
}

/// A publisher whose disk hangs until the sender is dropped.
struct HangingPublisher(Mutex<std::sync::mpsc::Receiver<()>>);

impl Publisher for HangingPublisher {
    fn name(&self) -> &str {
        "Hanging"
    }

    fn publish(&self, _: &MetadataDelta, _: &Arc<MetadataImage>) {
        let _ = self.0.lock().recv();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_whose_publisher_hangs_becomes_active_and_answers_other_nodes() {
    // Raise the fetch timeout: the leader writes nothing for a second while it waits for its image,
    // and holds each fetch for 500 ms, so followers would otherwise start an election.
    let mut cluster =
        Cluster::format(3, 1, &[("controller.quorum.fetch.timeout.ms", "5000")]).await;
    let mut disks = Vec::new();

    for index in 0..3 {
        let (disk, hanging) = std::sync::mpsc::channel();
        cluster.start_publishing(index, vec![Arc::new(HangingPublisher(Mutex::new(hanging)))]);
        disks.push(disk);
    }

    cluster.start_node(3);
    tokio::time::timeout(TIMEOUT, create_topic(cluster.node(3)))
        .await
        .expect("answered");
    assert!((0..3).all(|index| cluster.node(index).image().topics.is_empty()));

    drop(disks);
    eventually("topic everywhere", || {
        cluster
            .running()
            .all(|(_, node)| node.image().topics.topic("t").is_some())
            .then_some(())
    })
    .await;
}

/// Tests that need a bound, non-listening port to refuse connections. On macOS they time out.
#[cfg(target_os = "linux")]
mod closed_ports {
    use tokio::net::TcpSocket;

    use super::*;

    /// A fake broker with only a port and a heartbeat connection.
    struct FakeBroker {
        id: i32,
        epoch: i64,
        /// Keeps the port reserved while the broker is not listening.
        port: TcpSocket,
        listener: Option<TcpListener>,
        connection: Option<Connection>,
    }

    /// Sessions never expire during a test, so only crash detection can fence a broker.
    const LONG_SESSIONS: (&str, &str) = ("broker.session.timeout.ms", "600000");

    impl FakeBroker {
        fn socket(port: u16) -> TcpSocket {
            let socket = TcpSocket::new_v4().expect("a socket");
            socket.set_reuseport(true).expect("set");
            socket.bind(([127, 0, 0, 1], port).into()).expect("bound");
            socket
        }

        /// Registers and unfences a broker whose port refuses connections.
        async fn register(cluster: &Cluster, id: i32) -> FakeBroker {
            let port = FakeBroker::socket(0);
            let node = cluster.node(cluster.leader().await);
            let request = registration(node, id, Some(port.local_addr().expect("bound").port()));
            let epoch = node.controller.register_broker(request).await.broker_epoch;
            let mut shell = FakeBroker {
                id,
                epoch,
                port,
                listener: None,
                connection: None,
            };
            shell.heartbeat(cluster).await;
            eventually("unfencing", || {
                cluster
                    .running()
                    .all(|(_, node)| node.image().cluster.is_active(id))
                    .then_some(())
            })
            .await;

            shell
        }

        /// Sends a heartbeat over a new connection to the active controller.
        async fn heartbeat(&mut self, cluster: &Cluster) {
            cluster.write("active").await;
            let address = ([127, 0, 0, 1], cluster.ports[cluster.leader().await].number).into();
            let connection = Connection::connect(address, &connection_options(self.id))
                .await
                .expect("connected");
            let broker_id = self.id;
            let broker_epoch = self.epoch;
            let request = BrokerHeartbeatRequest {
                broker_id,
                broker_epoch,
                current_metadata_offset: i64::MAX,
                ..Default::default()
            };
            assert_eq!(
                connection
                    .send(&request)
                    .await
                    .expect("answered")
                    .error_code,
                0
            );
            self.connection = Some(connection);
        }

        /// Starts listening, and waits until `controllers` controllers have probed the port.
        async fn listen(&mut self, controllers: usize) {
            let listener = FakeBroker::socket(self.port.local_addr().expect("bound").port())
                .listen(16)
                .expect("listening");
            for _ in 0..controllers {
                tokio::time::timeout(TIMEOUT, listener.accept())
                    .await
                    .expect("the controller tries again")
                    .expect("accepted");
            }
            self.listener = Some(listener);
        }

        /// Simulates a broker crash, and waits until the broker is fenced.
        async fn die(&mut self, node: &Node) {
            self.listener = None;
            self.connection = None;
            eventually("fencing", || {
                (!node.image().cluster.is_active(self.id)).then_some(())
            })
            .await;
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_death_watch_finds_a_port_that_opens_late_under_any_name() {
        let cluster = Cluster::start(1, 0, &[LONG_SESSIONS]).await;
        let mut broker = FakeBroker::register(&cluster, 11).await;
        broker.heartbeat(&cluster).await;
        broker.listen(1).await;
        broker.die(cluster.node(0)).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_new_controller_does_not_fence_a_firewalled_broker() {
        let patient = [
            ("controller.quorum.fetch.timeout.ms", "20000"),
            ("inter.broker.listener.name", "INTERNAL"),
            (
                "listener.security.protocol.map",
                "INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
            ),
            LONG_SESSIONS,
        ];

        let mut cluster = Cluster::start(3, 0, &patient).await;
        let mut walled = FakeBroker::register(&cluster, 11).await;
        walled.listen(3).await;
        walled.listener = None;
        let leader = cluster.leader().await;
        cluster.close(leader).await;

        // Once the death watch has checked a later broker, it has checked the first one too.
        let mut later = FakeBroker::register(&cluster, 12).await;
        later.listen(2).await;
        let node = cluster.node(cluster.leader().await);
        later.die(node).await;
        assert!(node.image().cluster.is_active(11));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_broker_is_not_fenced_if_live_brokers_refuse_connections_too() {
        let cluster = Cluster::start(1, 0, &[LONG_SESSIONS]).await;
        let mut broken = FakeBroker::register(&cluster, 11).await;
        let mut witness = FakeBroker::register(&cluster, 12).await;
        broken.listen(1).await;
        witness.listen(1).await;
        cluster.write("seen").await;
        witness.listener = None;
        broken.listener = None;
        broken.connection = None;
        // Give crash detection time to probe the suspected broker several times.
        for _ in 0..20 {
            tokio::time::sleep(Duration::from_millis(10)).await;
            assert!(cluster.node(0).image().cluster.is_active(11));
        }
        witness.listen(1).await;
        broken.die(cluster.node(0)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_death_watch_can_be_turned_off() {
    let cluster = Cluster::start(1, 0, &[("controller.death.watch.enable", "false")]).await;
    tokio::time::timeout(TIMEOUT, death_watch::run(Arc::clone(cluster.node(0))))
        .await
        .expect("it does not run");
    let misspelled = [("controller.death.watch.enable".to_owned(), "off".to_owned())]
        .into_iter()
        .collect();
    let error = BrokerConfig::from_properties(&misspelled).expect_err("refused");
    assert_eq!(
        error.to_string(),
        "controller.death.watch.enable=off: expected true or false"
    );
}
