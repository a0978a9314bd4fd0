//! Tests of routine operations under load. They count records, bytes and log lines; the simulator
//! runs the same operations, and judges the clients' pace too.

use std::fs::{self, File};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use ottla_coordinator::java_hash;
use ottla_wire::protocol::batch::{BatchBuilder, Batches};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{ConsumerGroupHeartbeatRequest, InitProducerIdRequest};
use rustix::process::Signal;
use serde_json::json;
use test_support::cluster::Cluster;
use test_support::connection::Connection;
use test_support::records::write_transaction;
use test_support::wait::{eventually, wait_until, wait_until_async};
use tokio::task::JoinHandle;

use super::moves::run_ok;
use super::placement::{await_output, create};
use super::*;

/// As many batches as a producer may have without a response.
const IN_FLIGHT: usize = 5;

/// Far more than a node needs to explain an operation, and less than one line for each retry.
const MAX_LOG_LINES: usize = 150;

/// A cluster whose nodes log at the default level, each to a file.
struct LoggingCluster {
    cluster: Cluster,
}

impl LoggingCluster {
    fn start(properties: &str) -> LoggingCluster {
        let cluster = Cluster::new_unformatted();
        for node in &cluster.nodes {
            node.add_properties(properties);
            cluster.format(node.id.into());
        }

        let mut nodes = LoggingCluster { cluster };
        nodes.start_nodes(&[1, 2, 3]);
        nodes
    }

    fn start_nodes(&mut self, ids: &[u16]) {
        self.cluster.start_nodes_with(ids, |node| {
            let path = node.properties.with_extension("log");
            let log = File::options().create(true).append(true).open(path);
            let mut command = node.command();
            command
                .env("KAFKA_LOG", "info")
                .stderr(log.expect("opened"));
            command
        });
    }

    fn connect(&self, node: i32) -> Connection {
        let process = &self.cluster.nodes[node as usize - 1].process;
        process.as_ref().expect("it runs").connect()
    }

    fn logs(&self) -> Vec<String> {
        let nodes = self.cluster.nodes.iter();
        nodes
            .map(|node| fs::read_to_string(node.properties.with_extension("log")).expect("read"))
            .collect()
    }

    /// Asserts that no node has logged much since `before`.
    fn assert_quiet_since(&self, before: &[String]) {
        for (log, before) in self.logs().iter().zip(before) {
            let added = &log[before.len()..];
            let count = added.lines().count();
            let first_lines = Vec::from_iter(added.lines().take(MAX_LOG_LINES));
            assert!(count <= MAX_LOG_LINES, "{count} lines: {first_lines:#?}");
        }
    }

    /// Returns a node's segments of a topic, also those of a second or a quarantined copy.
    fn segments(&self, node: i32, topic: &str) -> Vec<PathBuf> {
        let list = |directory: PathBuf| {
            let entries = fs::read_dir(directory).into_iter().flatten().flatten();
            entries.map(|entry| entry.path())
        };
        let is_of_topic = |directory: &PathBuf| {
            let name = directory.file_name().expect("a name").to_string_lossy();
            name.starts_with(&format!("{topic}-"))
        };

        list(self.cluster.dir.path().join(format!("data-{node}")))
            .filter(is_of_topic)
            .flat_map(list)
            .filter(|file| file.extension().is_some_and(|extension| extension == "log"))
            .collect()
    }

    fn bytes(&self, node: i32, topic: &str) -> u64 {
        let segments = self.segments(node, topic);
        let sizes = segments.iter().filter_map(|file| file.metadata().ok());
        sizes.map(|metadata| metadata.len()).sum()
    }

    /// Starts to move partitions of a topic, from the first on, to these replicas.
    fn reassign(&self, topic: &str, assignment: &[&[i32]]) {
        let partitions = (0..).zip(assignment).map(
            |(index, replicas)| json!({ "topic": topic, "partition": index, "replicas": replicas }),
        );
        let plan = json!({ "version": 1, "partitions": Vec::from_iter(partitions) });
        let file = self.cluster.dir.path().join("plan.json");
        fs::write(&file, plan.to_string()).expect("written");

        let file = file.display();
        let execute =
            format!("kafka-reassign-partitions --execute --reassignment-json-file {file}");
        run_ok(&self.cluster, &execute);
    }

    fn await_no_reassignment(&self) {
        await_output(&self.cluster, "kafka-reassign-partitions --list", |said| {
            said.starts_with("No partition reassignments")
        });
    }
}

/// A producer that writes numbers to the topic `load`, with several batches in flight.
struct Load {
    acknowledged: Arc<AtomicUsize>,
    is_over: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Load {
    async fn start(cluster: &Cluster, replicas: &str, transactional_id: Option<&str>) -> Load {
        create(cluster, "load", replicas);
        let mut properties = vec![("batch.size", "1"), ("linger.ms", "0")];
        properties.extend(transactional_id.map(|id| ("transactional.id", id)));
        let config = cluster.config(ClientKind::Producer, &properties);
        let producer = Producer::connect(&config).await.expect("connects");

        let is_transactional = transactional_id.is_some();
        if is_transactional {
            producer.init_transactions().await.expect("initialized");
        }

        let acknowledged = Arc::new(AtomicUsize::new(0));
        let is_over = Arc::new(AtomicBool::new(false));
        let load = Load {
            acknowledged: Arc::clone(&acknowledged),
            is_over: Arc::clone(&is_over),
            task: tokio::spawn(async move {
                while !is_over.load(Ordering::Relaxed) {
                    let first = acknowledged.load(Ordering::Relaxed);
                    write_burst(&producer, first, is_transactional).await;
                    acknowledged.store(first + IN_FLIGHT, Ordering::Relaxed);
                    // The load leaves the processors to other tests.
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }),
        };
        load.await_progress().await;
        load
    }

    /// Waits for a burst that has begun after this call.
    async fn await_progress(&self) {
        let wanted = self.acknowledged.load(Ordering::Relaxed) + 2 * IN_FLIGHT;
        wait_until_async("the load makes progress", async || {
            assert!(!self.task.is_finished(), "the producer has failed");
            self.acknowledged.load(Ordering::Relaxed) >= wanted
        })
        .await;
    }

    /// Ends the load, and asserts that each of its records is stored once and in order.
    async fn finish(self, cluster: &Cluster) {
        self.await_progress().await;
        self.is_over.store(true, Ordering::Relaxed);
        self.task.await.expect("no error");

        let count = self.acknowledged.load(Ordering::Relaxed);
        let expected: String = (0..count).map(|number| format!("{number}\n")).collect();
        let consume = "ottla consume load --isolation-level read_committed";
        await_output(cluster, consume, |said| said.lines().count() >= count);
        assert_eq!(run_ok(cluster, consume), expected);
    }
}

async fn write_burst(producer: &Producer, first: usize, is_transactional: bool) {
    if is_transactional {
        producer.begin_transaction().expect("begun");
    }

    let mut deliveries = Vec::new();
    for number in first..first + IN_FLIGHT {
        let value = number.to_string();
        let record = ProducerRecord {
            topic: "load",
            value: Some(value.as_bytes()),
            ..Default::default()
        };
        deliveries.push(producer.send(record).await.expect("accepted"));
    }
    for delivery in deliveries {
        delivery.await.expect("delivered");
    }

    if is_transactional {
        producer.commit_transaction().await.expect("committed");
    }
}

/// The batches of a producer that has missed all their responses. The load meets that case only
/// by chance.
struct UnansweredBatches(Vec<Bytes>);

impl UnansweredBatches {
    fn write(nodes: &LoggingCluster) -> UnansweredBatches {
        create(&nodes.cluster, "retried", "1:2:3");
        let mut leader = nodes.connect(1);
        leader.await_producer_ids();
        let init = InitProducerIdRequest {
            transactional_id: None,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let producer_id = leader.call(&init, 4).producer_id;

        // A broker forgets a producer whose timestamps are old.
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now_ms = now.expect("after 1970").as_millis() as i64;
        let batch = |sequence: usize| {
            let mut builder = BatchBuilder::new(Compression::None);
            builder.set_producer(producer_id, 0, sequence as i32);
            builder.append(now_ms, None, None, &[]).expect("appended");
            builder.finish().expect("a batch")
        };
        let batches = UnansweredBatches((0..IN_FLIGHT).map(batch).collect());
        batches.assert_stored_once(nodes);
        batches
    }

    /// Sends all batches, and asserts that they get the first offsets of the partition.
    fn assert_stored_once(&self, nodes: &LoggingCluster) {
        for (offset, batch) in (0..).zip(&self.0) {
            let response = eventually("a node leads", || {
                let not_leader = ErrorCode::NotLeaderOrFollower.code();
                (1..=3)
                    .map(|node| nodes.connect(node).produce("retried", 0, batch.clone(), -1))
                    .find(|response| response.error_code != not_leader)
            });

            let error = ErrorCode::from_code(response.error_code);
            assert_eq!((error, response.base_offset), (ErrorCode::None, offset));
        }
    }
}

/// Restarts the nodes of each group together, and one group after another.
async fn assert_restarts_are_harmless(groups: &[&[u16]], transactional_id: Option<&str>) {
    let mut nodes = LoggingCluster::start("");
    let load = Load::start(&nodes.cluster, "1:2:3", transactional_id).await;
    let unanswered = UnansweredBatches::write(&nodes);
    let bytes = nodes.bytes(1, "retried");

    for ids in groups {
        let logs = nodes.logs();
        let mut stopping = Vec::from_iter(ids.iter().map(|&id| nodes.cluster.take(id.into())));
        stopping.iter().for_each(|node| node.signal(Signal::TERM));
        for node in &mut stopping {
            assert_eq!(node.process.wait_for_exit(), Some(0));
        }

        nodes.start_nodes(ids);
        for topic in ["load", "retried"] {
            nodes.cluster.whole(topic).await;
        }
        load.await_progress().await;
        nodes.assert_quiet_since(&logs);
    }

    unanswered.assert_stored_once(&nodes);
    assert_eq!([1, 2, 3].map(|id| nodes.bytes(id, "retried")), [bytes; 3]);
    load.finish(&nodes.cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_clean_stop_of_all_nodes_duplicates_no_record() {
    assert_restarts_are_harmless(&[&[1, 2, 3]], None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_rolling_restart_duplicates_no_record_and_fences_no_producer() {
    assert_restarts_are_harmless(&[&[1], &[2], &[3]], Some("steady")).await;
}

/// Returns the transactional IDs or groups of one of a coordinator topic's two partitions.
fn ids_in(partition: i32) -> impl Iterator<Item = String> {
    let ids = (0..).map(|number| format!("app-{number}"));
    ids.filter(move |id| java_hash::partition_for(id, 2) == partition)
}

/// Opens a transaction in every partition of the topic `degraded`.
async fn open_transaction(cluster: &Cluster, id: &str, partitions: i32) -> Producer {
    let config = cluster.config(ClientKind::Producer, &[("transactional.id", id)]);
    let producer = Producer::connect(&config).await.expect("connects");
    producer.init_transactions().await.expect("initialized");
    producer.begin_transaction().expect("begun");
    for partition in 0..partitions {
        send(&producer, "degraded", partition, id).await;
    }
    producer
}

fn join_group(coordinator: &mut Connection, group: &str, member: usize) {
    let join = ConsumerGroupHeartbeatRequest {
        group_id: group.to_owned(),
        member_id: format!("member-{member}"),
        rebalance_timeout_ms: 300_000,
        subscribed_topic_names: Some(vec!["degraded".to_owned()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    wait_until("the member joins", || {
        coordinator.errors(&join, 1).is_empty()
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn partitions_below_their_minimum_isr_stop_no_other_client_and_flood_no_log() {
    const TRANSACTIONS: usize = 8;
    const PARTITIONS: i32 = 10;

    let mut nodes = LoggingCluster::start(
        "group.consumer.min.heartbeat.interval.ms=500\ngroup.consumer.heartbeat.interval.ms=500\n\
         group.consumer.min.session.timeout.ms=1000\ngroup.consumer.session.timeout.ms=1000",
    );
    // Node 1 coordinates everything. Without node 3, the first partitions have too few replicas.
    let cluster = &nodes.cluster;
    create(cluster, "__transaction_state", "1:3,1:2");
    create(cluster, "__consumer_offsets", "1:3,1:2");
    create(cluster, "degraded", &["1:3"; PARTITIONS as usize].join(","));
    create(cluster, "healthy", "2:1");

    let mut healthy_ids = ids_in(1);
    let load = Load::start(cluster, "2:1", healthy_ids.next().as_deref()).await;
    let mut producers = Vec::new();
    for id in healthy_ids.take(TRANSACTIONS) {
        producers.push(open_transaction(cluster, &id, PARTITIONS).await);
    }
    let degraded_id = ids_in(0).next().expect("an ID");
    let mut coordinator = nodes.connect(1);
    (0..20).for_each(|member| join_group(&mut coordinator, &degraded_id, member));

    assert_eq!(nodes.cluster.take(3).terminate(), Some(0));
    let logs = nodes.logs();

    // This producer retries, and the coordinator retries the markers of the others.
    let servers = nodes.cluster.bootstrap();
    let stalled = tokio::spawn(async move {
        write_transaction(&servers, &degraded_id, "healthy", "stalled", Some(true)).await;
    });
    for producer in &producers {
        producer.commit_transaction().await.expect("committed");
    }
    let bytes = ["__consumer_offsets", "degraded"].map(|topic| nodes.bytes(1, topic));
    for _ in 0..5 {
        load.await_progress().await;
    }

    assert!(!stalled.is_finished());
    nodes.assert_quiet_since(&logs);
    assert_eq!(
        ["__consumer_offsets", "degraded"].map(|topic| nodes.bytes(1, topic)),
        bytes
    );

    nodes.start_nodes(&[3]);
    stalled.await.expect("committed");
    let consume = "ottla consume degraded --isolation-level read_committed";
    await_output(&nodes.cluster, consume, |said| {
        said.lines().count() == TRANSACTIONS * PARTITIONS as usize
    });
    load.finish(&nodes.cluster).await;
}

/// Each response to a follower has one batch of this size.
const BATCH_BYTES: u64 = 100_000;

/// Writes batches from 2023. Compaction removes one of the two records of each.
fn fill_archive(leader: &mut Connection, batches: u64) {
    let padding = vec![b'x'; BATCH_BYTES as usize - 1000];
    for number in 0..batches {
        let mut builder = BatchBuilder::new(Compression::None);
        for (key, value) in [(&*number.to_string(), &padding[..]), ("counter", b"x")] {
            builder
                .append(1_700_000_000_000, Some(key.as_bytes()), Some(value), &[])
                .expect("appended");
        }
        let response = leader.produce("archive", 0, builder.finish().expect("a batch"), -1);
        assert_eq!(ErrorCode::from_code(response.error_code), ErrorCode::None);
    }
}

async fn assert_throttle_outlasts_a_kill(is_compacted: bool) {
    const BATCHES: u64 = 12;

    // The throttle lets one response through after each start, and the next one after hours.
    let mut nodes = LoggingCluster::start(&format!(
        "log.retention.ms=-1\nlog.segment.bytes=1048576\nlog.cleaner.backoff.ms=50\n\
         replica.fetch.max.bytes={BATCH_BYTES}\nreplication.quota.window.size.seconds=3600\n\
         replica.high.watermark.checkpoint.interval.ms=50\nbroker.session.timeout.ms=5000"
    ));
    let configure = |nodes: &LoggingCluster, change: &str| {
        run_ok(&nodes.cluster, &format!("kafka-configs --alter {change}"));
    };
    create(&nodes.cluster, "archive", "1");
    fill_archive(&mut nodes.connect(1), BATCHES);
    if is_compacted {
        configure(
            &nodes,
            "--topic archive --add-config cleanup.policy=compact",
        );
        wait_until("the archive is compacted", || {
            let fetched = nodes.connect(1).fetch("archive", 0, 0);
            let bytes = fetched
                .records
                .and_then(|records| records.as_bytes().cloned());
            let first = Batches::new(bytes.as_deref().unwrap_or_default()).next();
            matches!(first, Some(Ok(batch)) if batch.header().record_count == 1)
        });
    }
    let load = Load::start(&nodes.cluster, "1:2", None).await;

    let rate = "follower.replication.throttled.rate";
    let replicas = "follower.replication.throttled.replicas";
    configure(&nodes, &format!("--broker 3 --add-config {rate}=1"));
    configure(
        &nodes,
        &format!("--topic archive --add-config {replicas}=0:3"),
    );
    nodes.reassign("archive", &[&[3]]);

    let checkpoint = nodes
        .cluster
        .dir
        .path()
        .join("data-3/replication-offset-checkpoint");
    wait_until("the target has noted its first batch", || {
        fs::read_to_string(&checkpoint).is_ok_and(|text| text.contains("archive 0 2\n"))
    });
    let logs = nodes.logs();

    nodes.cluster.take(3).kill();
    load.await_progress().await;
    nodes.start_nodes(&[3]);

    wait_until("the move continues", || {
        nodes.bytes(3, "archive") > BATCH_BYTES
    });
    load.await_progress().await;
    let bytes = nodes.bytes(3, "archive");
    assert!(bytes <= 2 * BATCH_BYTES, "the target has {bytes} bytes");

    configure(&nodes, &format!("--broker 3 --delete-config {rate}"));
    nodes.await_no_reassignment();
    let keys = run_ok(&nodes.cluster, "ottla consume archive --format %k\\n");
    let numbers = keys.lines().filter_map(|key| key.parse::<u64>().ok());
    assert_eq!(Vec::from_iter(numbers), Vec::from_iter(0..BATCHES));
    assert!(nodes.bytes(3, "archive") <= BATCHES * BATCH_BYTES);
    nodes.assert_quiet_since(&logs);
    load.finish(&nodes.cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_move_keeps_its_throttle_when_the_target_is_killed() {
    assert_throttle_outlasts_a_kill(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_move_of_old_compacted_records_keeps_its_throttle_when_the_target_is_killed() {
    assert_throttle_outlasts_a_kill(true).await;
}
