//! Quorums whose operator makes a mistake, or whose nodes hang or go silent.

use std::collections::BTreeSet;

use super::*;
use crate::broker::quorum::BrokerOptions;
use crate::metadata::delta::MetadataDelta;
use crate::metadata::image::Endpoint;
use crate::protocol::messages::create_topics_request::CreatableTopic;
use crate::protocol::messages::{BrokerHeartbeatRequest, BrokerRegistrationRequest, CreateTopicsRequest};

impl Cluster {
    fn node(&self, index: usize) -> &Arc<Node> {
        self.nodes[index].as_ref().expect("it runs")
    }

    /// Gives a node a new disk, as `kafka-storage format --standalone` does.
    async fn format_standalone(&mut self, index: usize) {
        self.drop_node(index).await;
        std::fs::remove_dir_all(self.path(index)).expect("removed");
        let key = ReplicaKey { id: index as i32 + 1, directory_id: Uuid::from_u128(2000) };
        let endpoints = vec![VoterEndpoint { name: "CONTROLLER".to_owned(), host: "127.0.0.1".to_owned(), port: self.ports[index].number }];
        format_node(self.dir.path(), index, key.directory_id, Some(VoterSet::new([Voter { key, endpoints, kraft_versions: (0, 1) }])));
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
    let reason = tokio::time::timeout(PATIENCE, cluster.node(lost).controller.failed()).await.expect("it stops");
    assert!(reason.contains("--no-initial-controllers"), "{reason}");
    cluster.drop_node(lost).await;
    assert_eq!(cluster.open(lost).err().map(|error| error.to_string()), Some(reason), "it does not start again");
    cluster.write("after").await;
    assert_eq!(users(&*cluster.settled().await), ["after", "before", "without"]);
}

/// Returns the registration of a broker that has no process, and listens on `port` if any.
fn registration(node: &Node, id: i32, port: Option<u16>) -> BrokerRegistrationRequest {
    let endpoint = |port| Endpoint { name: "INTERNAL".to_owned(), host: "127.0.0.1".to_owned(), port, security_protocol: 0 };
    let options = BrokerOptions {
        cluster_id: node.cluster_id.clone(),
        listeners: port.map(endpoint).into_iter().collect(),
        rack: None,
        directories: vec![Uuid::from_u128((id as u128) << 100)],
        previous_broker_epoch: -1,
        incarnation_id: Uuid::from_u128((id as u128) << 101),
    };
    options.registration_request(id)
}

/// Creates a topic on a cluster without brokers, by registering one that does not exist.
async fn create_topic(node: &Node) {
    let broker_epoch = node.controller.register_broker(registration(node, 9, None)).await.broker_epoch;
    let heartbeat = BrokerHeartbeatRequest { broker_id: 9, broker_epoch, current_metadata_offset: i64::MAX, ..Default::default() };
    node.controller.heartbeat(heartbeat).await;
    let topic = CreatableTopic { name: "t".to_owned(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let response = node.controller.create_topics(CreateTopicsRequest { topics: vec![topic], ..Default::default() }, None).await;
    assert_eq!(response.topics[0].error_code, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_keeps_its_metadata_from_a_quorum_that_was_founded_again() {
    // The new quorum asks for a cut, offers a short snapshot, or offers one that is further than the
    // broker's log.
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
            let paths = std::fs::read_dir(&log).expect("listed").map(|entry| entry.expect("a file").path());
            let paths = paths.filter(|path| path.extension().is_some_and(|suffix| suffix == "log" || suffix == "checkpoint"));
            paths.map(|path| (std::fs::metadata(&path).expect("a file").len(), path)).collect::<BTreeSet<_>>()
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
        let usual = cluster.properties.clone();
        if has_snapshots {
            cluster.properties.extend([("metadata.log.max.record.bytes.between.snapshots", "1"), ("metadata.max.retention.bytes", "1")]);
        }
        cluster.start_node(0);
        for _ in 0..writes {
            cluster.write("other").await;
        }
        let first = cluster.path(0).join("__cluster_metadata-0/00000000000000000000-0000000000.checkpoint");
        eventually("cleaning", || (first.exists() != has_snapshots).then_some(())).await;
        cluster.properties = usual;

        let before = files();
        for _ in 0..2 {
            cluster.drop_node(1).await;
            cluster.start_node(1);
            let broker = cluster.node(1);
            eventually("decision", || (broker.controller.refused_leaders() > 0 || broker.image().provenance.offset > 0).then_some(()))
                .await;
            assert_eq!((broker.controller.refused_leaders(), files()), (1, before.clone()), "{has_snapshots}, {writes}");
        }

        // The right controller comes back, in a lower epoch than the wrong one had.
        cluster.close(0).await;
        std::fs::remove_dir_all(cluster.path(0)).expect("removed");
        std::fs::rename(&copy, cluster.path(0)).expect("renamed");
        cluster.start_node(0);
        assert_eq!(users(&*cluster.settled().await).len(), 20);
    }
}

/// A publisher whose disk hangs until the sender is dropped.
struct Hanging(Mutex<std::sync::mpsc::Receiver<()>>);

impl Publisher for Hanging {
    fn name(&self) -> &str {
        "Hanging"
    }

    fn publish(&self, _: &MetadataDelta, _: &Arc<MetadataImage>) {
        let _ = self.0.lock().expect("not poisoned").recv();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_whose_publisher_hangs_becomes_active_and_answers_other_nodes() {
    let mut cluster = Cluster::format(3, 1, &[]).await;
    let mut disks = Vec::new();
    for index in 0..3 {
        let (disk, hanging) = std::sync::mpsc::channel();
        cluster.start_publishing(index, vec![Arc::new(Hanging(Mutex::new(hanging)))]);
        disks.push(disk);
    }
    cluster.start_node(3);
    tokio::time::timeout(PATIENCE, create_topic(cluster.node(3))).await.expect("answered");
    assert!((0..3).all(|index| cluster.node(index).image().topics.is_empty()));
    drop(disks);
    eventually("topic everywhere", || cluster.running().all(|(_, node)| node.image().topics.topic("t").is_some()).then_some(())).await;
}
