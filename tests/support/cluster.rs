//! A test cluster of three combined broker and controller processes on loopback.
//!
//! The nodes have Kafka's default timeouts, so that a busy machine does not fence a broker or start
//! an election. A test of a timeout sets it with [`Node::add_properties`].

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;

use ottla_client_core::Admin;
use ottla_client_core::admin::NewTopic;
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::conn::{Connection, ConnectionOptions};
use ottla_wire::common::properties;
use ottla_wire::protocol::messages::ApiVersionsRequest;
use serde_json::Value;
use tempfile::TempDir;

use crate::broker::{Broker, NO_SYNCS, command};
use crate::ports::free_address;
use crate::programs::{ottla, tool};
use crate::wait::wait_until_async;

pub struct Node {
    pub id: u16,
    /// The port for clients.
    pub port: u16,
    pub properties: PathBuf,
    pub process: Option<Broker>,
}

impl Node {
    /// Appends lines to the node's properties, for its next start. They override earlier lines.
    pub fn add_properties(&self, lines: &str) {
        let text = std::fs::read_to_string(&self.properties).expect("read");
        std::fs::write(&self.properties, format!("{text}{lines}\n")).expect("written");
    }

    fn is_broker(&self) -> bool {
        let text = std::fs::read_to_string(&self.properties).expect("read");
        properties::parse(&text).expect("properties")["process.roles"].contains("broker")
    }

    pub fn command(&self) -> Command {
        command(&["--config", &self.properties.display().to_string()])
    }
}

pub struct Cluster {
    /// Declared before `dir`, so that the nodes stop before it is deleted.
    pub nodes: Vec<Node>,
    pub dir: TempDir,
    /// The properties that every client needs.
    pub credentials: BTreeMap<String, String>,
}

impl Cluster {
    /// Formats and starts three nodes.
    pub fn start() -> Cluster {
        Cluster::new_unformatted().started()
    }

    /// Like [`Cluster::start`], with more lines of properties for every node.
    pub fn start_with(properties: &str) -> Cluster {
        let cluster = Cluster::new_unformatted();
        cluster
            .nodes
            .iter()
            .for_each(|node| node.add_properties(properties));
        cluster.started()
    }

    pub fn new_unformatted() -> Cluster {
        let dir = tempfile::tempdir().expect("a directory");
        let ports = [(); 6].map(|()| free_address().port());
        let voters: Vec<String> = (1..=3)
            .map(|id| format!("{id}@127.0.0.1:{}", ports[id + 2]))
            .collect();

        let node = |id: u16| {
            let port = ports[usize::from(id) - 1];
            let controller_port = ports[usize::from(id) + 2];
            let properties = dir.path().join(format!("{id}.properties"));

            let data = dir.path().join(format!("data-{id}"));
            let text = format!(
                "process.roles=broker,controller\nnode.id={id}\ncontroller.quorum.voters={}\nlog.dirs={}\n\
                 listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}\ncontroller.listener.names=CONTROLLER\n\
                 inter.broker.listener.name=PLAINTEXT\ndefault.replication.factor=3\nmin.insync.replicas=2\n\
                 offsets.topic.num.partitions=3\ntransaction.state.log.num.partitions=3\ngroup.initial.rebalance.delay.ms=0\n\
                 broker.heartbeat.interval.ms=500\n{NO_SYNCS}\n",
                voters.join(","),
                data.display(),
            );
            std::fs::write(&properties, text).expect("written");
            Node {
                id,
                port,
                properties,
                process: None,
            }
        };

        let nodes = (1..=3).map(node).collect();
        Cluster {
            dir,
            nodes,
            credentials: BTreeMap::new(),
        }
    }

    /// Formats and starts the nodes of an unformatted cluster.
    pub fn started(mut self) -> Cluster {
        (1..=3).for_each(|id| self.format(id));
        self.start_nodes(&[1, 2, 3]);
        self
    }

    pub fn format(&self, id: usize) {
        let file = self.nodes[id - 1].properties.display().to_string();
        tool(
            "kafka-storage",
            &["format", "-t", "Mk3OEYBSD34fcwNTJENDM2", "-c", &file],
        );
    }

    /// Starts these nodes concurrently, and waits until all running brokers see them as ready.
    pub fn start_nodes(&mut self, ids: &[u16]) {
        self.start_nodes_with(ids, Node::command);
    }

    /// Like [`Cluster::start_nodes`], but `command` builds each node's command line.
    pub fn start_nodes_with(&mut self, ids: &[u16], command: impl Fn(&Node) -> Command) {
        std::thread::scope(|scope| {
            for node in self.nodes.iter_mut().filter(|node| ids.contains(&node.id)) {
                let mut command = command(node);
                scope.spawn(move || node.process = Some(Broker::start_command(&mut command)));
            }
        });
        self.sync_metadata();
    }

    /// Removes a node's process from the cluster, so that the caller can kill, pause or stop it.
    pub fn take(&mut self, id: i32) -> Broker {
        let node = self
            .nodes
            .iter_mut()
            .find(|node| i32::from(node.id) == id)
            .expect("a node of the cluster");
        node.process.take().expect("it runs")
    }

    pub fn bootstrap(&self) -> String {
        self.nodes
            .iter()
            .map(|node| format!("127.0.0.1:{}", node.port))
            .collect::<Vec<_>>()
            .join(",")
    }

    pub fn config(&self, kind: ClientKind, properties: &[(&str, &str)]) -> ClientConfig {
        let builder = ClientConfig::builder(kind)
            .file(&self.credentials)
            .flag("bootstrap.servers", self.bootstrap());
        properties
            .iter()
            .fold(builder, |builder, (key, value)| {
                builder.property(*key, *value)
            })
            .build()
            .expect("valid")
    }

    pub async fn admin(&self) -> Admin {
        Admin::connect(&self.config(ClientKind::Admin, &[]))
            .await
            .expect("connects")
    }

    /// Creates a topic with a replica on each node, and waits until all are in sync.
    pub async fn create(&self, topic: &str, partitions: i32) {
        let new = NewTopic {
            name: topic.to_owned(),
            num_partitions: Some(partitions),
            replication_factor: Some(3),
            ..Default::default()
        };
        self.admin()
            .await
            .create_topics(&[new], false)
            .await
            .remove(topic)
            .expect("an outcome")
            .expect("created");
        self.whole(topic).await;
    }

    /// Waits until all running brokers have caught up to the newest current metadata.
    pub fn sync_metadata(&self) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        // Use a new thread, because `block_on` panics if the caller is already inside a runtime.
        std::thread::scope(|scope| {
            drop(scope.spawn(move || runtime.block_on(self.await_same_metadata())))
        });
    }

    async fn await_same_metadata(&self) {
        let config = self.config(ClientKind::Admin, &[]);
        let options = ConnectionOptions::new(&config, "test");
        let mut brokers = Vec::new();
        for node in self
            .nodes
            .iter()
            .filter(|node| node.process.is_some() && node.is_broker())
        {
            let address = ([127, 0, 0, 1], node.port).into();
            brokers.push(
                Connection::connect_as(config.credentials(), "127.0.0.1", address, &options)
                    .await
                    .expect("connects"),
            );
        }

        let client_software_name = "test".to_owned();
        let client_software_version = "1".to_owned();
        let request = ApiVersionsRequest {
            client_software_name,
            client_software_version,
            ..Default::default()
        };

        // The finalized features epoch equals the broker's metadata offset.
        let offset = async |broker: &Connection| {
            broker
                .send(&request)
                .await
                .expect("a response")
                .finalized_features_epoch
        };

        let mut newest = -1;
        for broker in &brokers {
            newest = newest.max(offset(broker).await);
        }

        for broker in &brokers {
            wait_until_async("every broker has the metadata", async || {
                offset(broker).await >= newest
            })
            .await;
        }
    }

    /// Waits until all brokers see the topic's replicas in sync. Returns each partition's leader.
    pub async fn whole(&self, topic: &str) -> BTreeMap<i32, i32> {
        let admin = self.admin().await;
        let mut leaders = None;
        wait_until_async(format!("all replicas of {topic} are in sync"), async || {
            self.await_same_metadata().await;
            let Ok(found) = admin
                .describe_topics(&[topic.to_owned()])
                .await
                .remove(topic)
                .expect("an outcome")
            else {
                return false;
            };

            leaders = found
                .partitions
                .iter()
                .map(|partition| {
                    Some((
                        partition.partition,
                        partition.leader.filter(|_| partition.isr.len() == 3)?,
                    ))
                })
                .collect();
            leaders.is_some()
        })
        .await;

        self.await_same_metadata().await;
        leaders.expect("checked")
    }

    /// Stops the nodes in turn, and checks that their replicas are equal. Topics in `idle` have had
    /// no writes since their ISR was full, so their end offsets must match too.
    pub fn stop_and_compare(mut self, idle: &[&str]) {
        for node in &mut self.nodes {
            if let Some(process) = node.process.take() {
                assert_eq!(process.terminate(), Some(0), "node {}", node.id);
            }
        }
        let directories: Vec<PathBuf> = (1..=3)
            .map(|id| self.dir.path().join(format!("data-{id}")))
            .collect();
        let notes = replicas_are_equal(&directories);
        let unequal: Vec<&Value> = notes
            .iter()
            .filter(|note| idle.iter().any(|topic| note["topic"] == *topic))
            .collect();
        assert!(unequal.is_empty(), "{unequal:#?}");
    }
}

/// Asserts that `ottla check` passes on stopped nodes' directories, and returns its notes.
pub fn replicas_are_equal(directories: &[PathBuf]) -> Vec<Value> {
    let output = ottla(&["check", "--output", "json"])
        .args(directories)
        .output()
        .expect("runs");
    let report: Value = serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|error| panic!("{error}: {output:?}"));
    assert!(output.status.success(), "{report:#}");
    assert!(
        report["comparedPartitions"].as_u64() > Some(0),
        "{report:#}"
    );
    report["notes"].as_array().expect("notes").clone()
}
