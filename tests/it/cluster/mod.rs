//! Clusters of three nodes: real processes on loopback, with short timeouts. The tests wait for what
//! must happen, never for a time.

mod balancer;
mod coordinators;
mod copy;
mod damage;
mod failover;
mod flush;
mod health;
mod hung_disks;
mod moves;
mod placement;
mod probes;
mod rebalance;
mod secured;
mod service;
mod start;
mod story;
mod tokens;
mod voters;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ottla::client::admin::NewTopic;
use ottla::client::config::{ClientConfig, ClientKind};
use ottla::client::{Admin, Producer, ProducerRecord};
use ottla::protocol::messages::ApiVersionsRequest;
use serde_json::Value;
use tempfile::TempDir;

use crate::broker::free_address;
use crate::broker::{Broker, Connection, command};

/// Long enough that only a hang reaches it.
const PATIENCE: Duration = Duration::from_secs(60);

struct Node {
    id: u16,
    port: u16,
    properties: PathBuf,
    process: Option<Broker>,
}

struct Cluster {
    /// Ends before `dir`, which the nodes need.
    nodes: Vec<Node>,
    dir: TempDir,
    /// The properties that every client needs.
    credentials: BTreeMap<String, String>,
}

impl Cluster {
    /// Formats and starts three nodes, each broker and controller.
    fn start() -> Cluster {
        let mut cluster = Cluster::planned();
        (1..=3).for_each(|id| cluster.format(id));
        cluster.start_nodes(&[1, 2, 3]);
        cluster
    }

    fn format(&self, id: usize) {
        let file = self.nodes[id - 1].properties.display().to_string();
        tool("kafka-storage", &["format", "-t", "Mk3OEYBSD34fcwNTJENDM2", "-c", &file]);
    }

    /// The directories and properties of three nodes, not formatted yet.
    fn planned() -> Cluster {
        let dir = tempfile::tempdir().expect("a directory");
        let ports = [(); 6].map(|()| free_address().port());
        let voters: Vec<String> = (1..=3).map(|id| format!("{id}@127.0.0.1:{}", ports[id + 2])).collect();
        let node = |id: u16| {
            let (port, controller_port) = (ports[usize::from(id) - 1], ports[usize::from(id) + 2]);
            let (properties, data) = (dir.path().join(format!("{id}.properties")), dir.path().join(format!("data-{id}")));
            let text = format!(
                "process.roles=broker,controller\nnode.id={id}\ncontroller.quorum.voters={}\nlog.dirs={}\n\
                 listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}\ncontroller.listener.names=CONTROLLER\n\
                 inter.broker.listener.name=PLAINTEXT\ndefault.replication.factor=3\nmin.insync.replicas=2\n\
                 offsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=3\ngroup.initial.rebalance.delay.ms=0\n\
                 broker.session.timeout.ms=3000\nbroker.heartbeat.interval.ms=500\nreplica.lag.time.max.ms=3000\n\
                 controller.quorum.election.timeout.ms=300\n",
                voters.join(","),
                data.display(),
            );
            std::fs::write(&properties, text).expect("written");
            Node { id, port, properties, process: None }
        };
        let nodes = (1..=3).map(node).collect();
        Cluster { dir, nodes, credentials: BTreeMap::new() }
    }

    /// Starts these nodes at the same time; returns when each serves clients.
    fn start_nodes(&mut self, ids: &[u16]) {
        std::thread::scope(|scope| {
            for node in self.nodes.iter_mut().filter(|node| ids.contains(&node.id)) {
                scope.spawn(|| {
                    let file = node.properties.display().to_string();
                    node.process = Some(Broker::start_command(&mut command(&["--config", &file])));
                });
            }
        });
    }

    fn take(&mut self, id: i32) -> Broker {
        let node = self.nodes.iter_mut().find(|node| i32::from(node.id) == id).expect("a node of the cluster");
        node.process.take().expect("it runs")
    }

    fn bootstrap(&self) -> String {
        self.nodes.iter().map(|node| format!("127.0.0.1:{}", node.port)).collect::<Vec<_>>().join(",")
    }

    fn config(&self, kind: ClientKind, properties: &[(&str, &str)]) -> ClientConfig {
        let builder = ClientConfig::builder(kind).file(&self.credentials).flag("bootstrap.servers", self.bootstrap());
        properties.iter().fold(builder, |builder, (key, value)| builder.property(*key, *value)).build().expect("valid")
    }

    async fn admin(&self) -> Admin {
        Admin::connect(&self.config(ClientKind::Admin, &[])).await.expect("connects")
    }

    /// Creates a topic with a replica on each node.
    async fn create(&self, topic: &str, partitions: i32) {
        let new = NewTopic { name: topic.to_owned(), num_partitions: Some(partitions), replication_factor: Some(3), ..Default::default() };
        self.admin().await.create_topics(&[new], false).await.remove(topic).expect("an outcome").expect("created");
    }

    /// Waits until every running broker has the metadata that any of them has now. It skips a cluster that needs credentials.
    fn spread_metadata(&self) {
        let (client_software_name, client_software_version) = ("test".to_owned(), "1".to_owned());
        let request = ApiVersionsRequest { client_software_name, client_software_version, ..Default::default() };
        let running = self.nodes.iter().filter(|node| node.process.is_some() && self.credentials.is_empty());
        let mut brokers: Vec<Connection> = running.map(|node| Connection::to(([127, 0, 0, 1], node.port).into())).collect();
        // This epoch is the offset of the broker's metadata.
        let offset = |broker: &mut Connection| broker.call(&request, 3).finalized_features_epoch;
        let newest = brokers.iter_mut().map(offset).max().unwrap_or(-1);
        for broker in &mut brokers {
            crate::broker::hung_disks::wait_until("every broker has the metadata", || offset(broker) >= newest);
        }
    }

    /// Returns the leader of each partition once every partition has all replicas in sync, and every broker knows that.
    async fn whole(&self, topic: &str) -> BTreeMap<i32, i32> {
        let end = Instant::now() + PATIENCE;
        let admin = self.admin().await;
        loop {
            self.spread_metadata();
            let found = admin.describe_topics(&[topic.to_owned()]).await.remove(topic).expect("an outcome");
            if let Ok(found) = &found
                && found.partitions.iter().all(|partition| partition.isr.len() == 3 && partition.leader.is_some())
            {
                self.spread_metadata();
                return found.partitions.iter().map(|it| (it.partition, it.leader.expect("checked"))).collect();
            }
            assert!(Instant::now() < end, "{topic} does not become whole: {found:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Stops the nodes one after the other, and holds their replicas equal. The topics in `idle` got no records since all replicas
    /// were in sync, so they end at the same offsets.
    fn stop_and_compare(mut self, idle: &[&str]) {
        for node in &mut self.nodes {
            if let Some(process) = node.process.take() {
                assert_eq!(process.terminate(), Some(0), "node {}", node.id);
            }
        }
        let directories: Vec<PathBuf> = (1..=3).map(|id| self.dir.path().join(format!("data-{id}"))).collect();
        let notes = replicas_are_equal(&directories);
        let unequal: Vec<&Value> = notes.iter().filter(|note| idle.iter().any(|topic| note["topic"] == *topic)).collect();
        assert!(unequal.is_empty(), "{unequal:#?}");
    }
}

/// Asserts that `ottla check` finds nothing wrong with the directories of stopped nodes. Returns what it notes.
fn replicas_are_equal(directories: &[PathBuf]) -> Vec<Value> {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_ottla")).args(["check", "--output", "json"]).args(directories).output();
    let output = output.expect("runs");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"));
    assert!(output.status.success(), "{report:#}");
    assert!(report["comparedPartitions"].as_u64() > Some(0), "{report:#}");
    report["notes"].as_array().expect("notes").clone()
}

fn run(name: &str, words: &[&str]) -> std::process::Output {
    let program = Path::new(env!("CARGO_BIN_EXE_ottla")).with_file_name(name);
    std::process::Command::new(program).args(words).output().expect("runs")
}

/// Runs a tool that must succeed, and returns what it prints.
pub(crate) fn tool(name: &str, words: &[&str]) -> String {
    let output = run(name, words);
    assert!(output.status.success(), "{name} {words:?}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

async fn send(producer: &Producer, topic: &str, partition: i32, text: &str) {
    let record = ProducerRecord { topic, partition: Some(partition), value: Some(text.as_bytes()), ..Default::default() };
    producer.send(record).await.expect("accepted").wait().await.expect("delivered");
}
