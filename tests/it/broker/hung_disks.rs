//! Tests of hung disks, simulated by replacing a file with a FIFO, which blocks when opened.

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    DeleteTopicsRequest, DescribeLogDirsRequest, MetadataRequest, ProduceRequest,
};
use rustix::process::Signal;
use tempfile::TempDir;
use test_support::broker::{Broker, command};
use test_support::connection::{Connection, fetch_request, produce_request};
use test_support::ports::free_address;
use test_support::records::batch;
use test_support::wait::wait_until;

use super::metrics;

const NEVER_MS: u32 = 3_600_000;

/// Creates a FIFO with `mkfifo`, because rustix lacks that call on macOS. Retries while a node has
/// a temporary file with the same name.
pub(crate) fn make_pipe(path: &Path) {
    wait_until("the pipe's name is free", || {
        let output = std::process::Command::new("mkfifo")
            .arg(path)
            .env("LC_ALL", "C")
            .output()
            .expect("it runs");
        assert!(
            output.status.success()
                || String::from_utf8_lossy(&output.stderr).contains("File exists"),
            "{output:?}"
        );
        output.status.success()
    });
}

/// Returns the file that the first append in a leader epoch writes while holding its locks.
pub(crate) fn epoch_file(partition_dir: &Path) -> PathBuf {
    partition_dir.join("leader-epoch-checkpoint.tmp")
}

/// Unblocks the append that waits on the FIFO. Keep the returned file open until it is done.
pub(crate) fn unblock_fifo(pipe: &Path) -> File {
    let aside = pipe.with_extension("pipe");
    std::fs::rename(pipe, &aside).expect("renamed");
    std::fs::write(pipe, "0\n1\n0 0\n").expect("written");
    File::options()
        .read(true)
        .custom_flags(rustix::fs::OFlags::NONBLOCK.bits().cast_signed())
        .open(aside)
        .expect("opened")
}

pub(crate) fn patient_request(topic: &str, partition: i32, acks: i16) -> ProduceRequest {
    ProduceRequest {
        timeout_ms: i32::MAX,
        ..produce_request(topic, partition, batch(&["held up"]), acks)
    }
}

/// A node with a single request thread and a separate disk for the metadata log.
struct Node {
    broker: Broker,
    endpoint: String,
    root: TempDir,
}

impl Node {
    fn start(disks: &[&str], limit_ms: u32, settings: &[&str]) -> Node {
        let root = tempfile::tempdir().expect("a directory");
        let endpoint = free_address().to_string();
        let path = |name: &&str| root.path().join(name).display().to_string();
        let own = [
            format!(
                "log.dirs={}",
                disks.iter().map(path).collect::<Vec<_>>().join(",")
            ),
            format!("metadata.log.dir={}", path(&"metadata")),
            format!("log.dir.hang.timeout.ms={limit_ms}"),
            format!("metrics.listener={endpoint}"),
        ];

        let mut command = command(&["--listen", "127.0.0.1:0"]);
        command.args(
            own.iter()
                .map(String::as_str)
                .chain(settings.iter().copied())
                .flat_map(|setting| ["--override", setting]),
        );
        command.env("TOKIO_WORKER_THREADS", "1").stderr(Stdio::from(
            File::create(root.path().join("log")).expect("created"),
        ));
        Node {
            broker: Broker::start_command(&mut command),
            endpoint,
            root,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn partitions_on(&self, disk: &str, topic: &str) -> Vec<i32> {
        (0..8)
            .filter(|index| self.path(&format!("{disk}/{topic}-{index}")).exists())
            .collect()
    }

    /// Sends a record whose append hangs on disk `a`.
    fn hang(&self, topic: &str, partition: i32) -> (Connection, PathBuf) {
        let mut connection = self.broker.connect();
        let pipe = epoch_file(&self.path(&format!("a/{topic}-{partition}")));
        make_pipe(&pipe);
        connection.send(&patient_request(topic, partition, 1), 9);
        (connection, pipe)
    }

    /// Waits for a gauge of disk `a` to be 1.
    fn await_gauge(&self, name: &str) {
        let series = format!(
            "kafka_log_logmanager_logdirectory{name}{{logDirectory=\"{}\"}}",
            self.path("a").display()
        );
        wait_until(&series, || metrics::value(&self.endpoint, &series) == 1.0);
    }

    fn last_words(self) -> String {
        last_log_line(self.broker, &self.root.path().join("log"))
    }
}

/// Waits for the node to exit, and returns the last line of its log.
pub(crate) fn last_log_line(mut broker: Broker, log: &Path) -> String {
    wait_until("the node ends", || {
        broker.process.try_wait().expect("a child").is_some()
    });
    assert_eq!(broker.process.wait().expect("ended").code(), Some(1));
    std::fs::read_to_string(log)
        .expect("read")
        .lines()
        .last()
        .expect("a line")
        .to_owned()
}

pub(crate) fn read_error_code(connection: &mut Connection) -> i16 {
    connection
        .receive::<ProduceRequest>(9)
        .expect("a response")
        .responses[0]
        .partition_responses[0]
        .error_code
}

fn delete(connection: &mut Connection, topic: &str) {
    let request = DeleteTopicsRequest {
        topic_names: vec![topic.to_owned()],
        timeout_ms: 60_000,
        ..Default::default()
    };
    assert_eq!(connection.call(&request, 5).responses[0].error_code, 0);
}

#[test]
fn a_hung_disk_blocks_no_other_work_and_later_catches_up() {
    let node = Node::start(&["a", "b"], NEVER_MS, &[]);
    let mut client = node.broker.connect();
    client.create_topic("t", 8);
    client.create_topic("old", 2);
    let hung = node.partitions_on("a", "t");
    let sound = node.partitions_on("b", "t")[0];
    let mut held_up: Vec<_> = hung
        .iter()
        .map(|&partition| node.hang("t", partition))
        .collect();
    node.await_gauge("stalled");

    assert_eq!(
        client.produce("t", sound, batch(&["sound"]), -1).error_code,
        0
    );
    assert_eq!(client.fetch("t", sound, 0).high_watermark, 1);
    assert_eq!(client.fetch("t", hung[0], 0).error_code, 0);

    let mut repair = fetch_request("t", hung[0], 0);
    let topics = client
        .call(
            &MetadataRequest {
                topics: None,
                ..Default::default()
            },
            12,
        )
        .topics;

    repair.topics[0].topic_id = topics
        .iter()
        .find(|topic| topic.partitions.len() == 8)
        .expect("topic t")
        .topic_id;
    repair.replica_state.replica_id = -2;
    repair.replica_state.replica_epoch = 0;
    assert_eq!(
        client.call(&repair, 15).responses[0].partitions[0].error_code,
        ErrorCode::ReplicaNotAvailable.code()
    );

    let mut impatient = node.broker.connect();
    let request = ProduceRequest {
        timeout_ms: 1,
        ..produce_request("t", hung[0], batch(&["late"]), 1)
    };
    impatient.send(&request, 9);
    assert_eq!(
        read_error_code(&mut impatient),
        ErrorCode::RequestTimedOut.code()
    );

    impatient.send(&request, 9);
    assert!(
        impatient.receive::<ProduceRequest>(9).is_none(),
        "a later request must not overtake the retry"
    );

    let mut unacknowledged = node.broker.connect();
    unacknowledged.send(&produce_request("t", hung[1], batch(&["waits"]), 0), 9);
    assert_eq!(
        client
            .call(
                &MetadataRequest {
                    topics: None,
                    ..Default::default()
                },
                12
            )
            .topics
            .len(),
        2
    );
    assert_eq!(
        client
            .call(
                &DescribeLogDirsRequest {
                    topics: None,
                    ..Default::default()
                },
                4
            )
            .results
            .len(),
        2
    );

    assert_eq!(
        metrics::get(&node.endpoint, "GET /health").0,
        "HTTP/1.1 200 OK"
    );

    delete(&mut client, "old");
    client.create_topic("new", 2);
    assert_eq!(
        (
            node.partitions_on("b", "old"),
            node.partitions_on("b", "new")
        ),
        (vec![], vec![0, 1])
    );

    let _ends: Vec<File> = held_up.iter().map(|(_, pipe)| unblock_fifo(pipe)).collect();
    let answers: Vec<i16> = held_up
        .iter_mut()
        .map(|(connection, _)| read_error_code(connection))
        .collect();
    assert_eq!(answers, [0; 4]);

    // Rejecting the acks=0 request would have closed this connection.
    assert_eq!(
        unacknowledged
            .call(
                &MetadataRequest {
                    topics: None,
                    ..Default::default()
                },
                12
            )
            .topics
            .len(),
        2
    );

    wait_until("the deletion is made up for", || {
        node.partitions_on("a", "old").is_empty()
    });
    wait_until("the disk takes records again", || {
        client
            .produce("t", hung[0], batch(&["later"]), -1)
            .error_code
            == 0
    });
    assert_eq!(node.broker.terminate(), Some(0));
}

#[test]
#[cfg(target_os = "linux")]
fn requests_wait_for_a_hung_disk_without_a_thread_each() {
    let node = Node::start(&["a"], NEVER_MS, &[]);
    node.broker.connect().create_topic("t", 1);
    let mut clients: Vec<_> = (0..200).map(|_| node.broker.connect()).collect();
    let (_first, pipe) = node.hang("t", 0);
    for client in &mut clients {
        client.send(&patient_request("t", 0, 1), 9);
    }
    node.await_gauge("stalled");
    node.broker.connect().call(&MetadataRequest::default(), 12);
    let threads = std::fs::read_dir(format!("/proc/{}/task", node.broker.process.id()))
        .expect("listed")
        .count();
    assert!(threads < 100, "{threads} threads");
    let _end = unblock_fifo(&pipe);
    assert!(
        clients
            .iter_mut()
            .all(|client| read_error_code(client) == 0)
    );
}

#[test]
fn a_disk_fails_after_the_limit_and_a_late_write_is_not_acknowledged() {
    let node = Node::start(&["a", "b"], 5000, &[]);
    let mut client = node.broker.connect();
    client.create_topic("t", 4);
    let hung = node.partitions_on("a", "t");
    let sound = node.partitions_on("b", "t")[0];
    let (mut late, pipe) = node.hang("t", hung[0]);
    node.await_gauge("offline");

    let offline = "kafka_server_replicamanager_offlinereplicacount";
    wait_until("its replicas are offline", || {
        metrics::value(&node.endpoint, offline) == 2.0
    });
    let _end = unblock_fifo(&pipe);
    assert_eq!(
        read_error_code(&mut late),
        ErrorCode::KafkaStorageError.code()
    );
    assert_eq!(
        client.produce("t", sound, batch(&["sound"]), -1).error_code,
        0
    );
}

#[test]
fn a_partition_whose_creation_hangs_is_created_on_another_disk() {
    let node = Node::start(&["a", "b"], 5000, &[]);
    std::fs::create_dir(node.path("a/t-0")).expect("created");
    make_pipe(&node.path("a/t-0/partition.metadata"));
    let mut client = node.broker.connect();
    client.create_topic("t", 3);
    assert_eq!(client.produce("t", 1, batch(&["sound"]), -1).error_code, 0);
    wait_until("the partition takes records", || {
        client.produce("t", 0, batch(&["later"]), -1).error_code == 0
    });
    assert_eq!(node.partitions_on("b", "t"), [0, 1, 2]);
}

#[test]
fn the_other_disks_get_their_checkpoints_after_one_has_hung() {
    let node = Node::start(
        &["a", "b"],
        5000,
        &["replica.high.watermark.checkpoint.interval.ms=100"],
    );
    let mut client = node.broker.connect();
    client.create_topic("t", 2);

    let is_noted = |disk: &str, entry: &str| {
        std::fs::read_to_string(node.path(disk).join("replication-offset-checkpoint"))
            .is_ok_and(|text| text.contains(entry))
    };
    wait_until("the first checkpoint", || is_noted("a", "t 0 0"));
    make_pipe(&node.path("a/replication-offset-checkpoint.tmp"));
    assert_eq!(
        [0, 1].map(|partition| client
            .produce("t", partition, batch(&["record"]), -1)
            .error_code),
        [0, 0]
    );

    node.await_gauge("offline");
    client.produce("t", 1, batch(&["record"]), -1);
    wait_until("the next checkpoint", || is_noted("b", "t 1 2"));
}

#[test]
fn shutdown_skips_a_hung_disk_and_closes_the_others() {
    let node = Node::start(&["a", "b"], NEVER_MS, &[]);
    node.broker.connect().create_topic("t", 2);
    let _held_up = node.hang("t", 0);
    node.await_gauge("stalled");
    let Node { broker, root, .. } = node;
    assert_eq!(broker.terminate(), Some(0));
    assert_eq!(
        ["a", "b"].map(|disk| root.path().join(disk).join(".kafka_cleanshutdown").exists()),
        [false, true]
    );
}

#[test]
fn a_process_pause_does_not_count_as_a_disk_hang() {
    let node = Node::start(&["a"], 5000, &[]);
    node.broker.connect().create_topic("t", 1);
    let (mut held_up, pipe) = node.hang("t", 0);
    node.await_gauge("stalled");
    node.broker.signal(Signal::STOP);
    std::thread::sleep(Duration::from_secs(6));
    node.broker.signal(Signal::CONT);
    node.await_gauge("stalled");
    let _end = unblock_fifo(&pipe);
    assert_eq!(read_error_code(&mut held_up), 0);
}

#[test]
fn a_node_exits_when_its_last_disk_fails() {
    let node = Node::start(&["a"], 3000, &[]);
    node.broker.connect().create_topic("t", 1);
    let _held_up = node.hang("t", 0);
    let line = node.last_words();
    assert!(
        line.contains("every log directory has failed")
            && line.ends_with("the disk has not answered for 3000 ms"),
        "{line}"
    );
}

#[test]
fn an_idle_broker_notices_that_a_directory_has_vanished() {
    // Disable checkpoints, which would also detect the hung disk.
    let no_checkpoints = [
        "replica.high.watermark.checkpoint.interval.ms=3600000",
        "log.initial.task.delay.ms=3600000",
    ];
    let node = Node::start(&["a", "b"], NEVER_MS, &no_checkpoints);
    std::fs::rename(node.path("a"), node.path("elsewhere")).expect("renamed");
    node.await_gauge("offline");
}

#[cfg(target_os = "linux")]
#[test]
fn no_batch_overtakes_one_that_a_full_disk_rejected() {
    let node = Node::start(&["a"], NEVER_MS, &[]);
    let mut client = node.broker.connect();
    client.create_topic("t", 1);

    // The failed write removes the link, so the next one would succeed.
    std::os::unix::fs::symlink("/dev/full", epoch_file(&node.path("a/t-0"))).expect("linked");
    assert_eq!(
        client.produce("t", 0, batch(&["first"]), 1).error_code,
        ErrorCode::KafkaStorageError.code()
    );

    wait_until("the connection is closed", || {
        client.send(&produce_request("t", 0, batch(&["second"]), 1), 9);
        let code = client
            .receive::<ProduceRequest>(9)
            .map(|response| response.responses[0].partition_responses[0].error_code);
        code.inspect(|&code| assert_eq!(code, ErrorCode::KafkaStorageError.code()))
            .is_none()
    });
    assert_eq!(
        node.broker
            .connect()
            .produce("t", 0, batch(&["first"]), 1)
            .base_offset,
        0
    );
}
