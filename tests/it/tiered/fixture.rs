//! A test cluster with a directory as its remote store, short intervals and no grace periods.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Output;

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};
use ottla_wire::protocol::messages::metadata_response::MetadataResponsePartition;
use ottla_wire::protocol::messages::{DeleteRecordsRequest, ListOffsetsRequest, MetadataRequest};
use tempfile::TempDir;
use test_support::broker::{Broker, command};
use test_support::connection::Connection;
use test_support::ports::free_address;
use test_support::programs::{program, tool};
use test_support::records::{batch, values};
use test_support::wait::{eventually, wait_until};

pub(crate) const EARLIEST: i64 = -2;
pub(crate) const EARLIEST_LOCAL: i64 = -4;
pub(crate) const LATEST_TIERED: i64 = -5;

/// Topic configs for ten-record segments that are deleted locally as soon as they are uploaded.
const TOPIC: [&str; 4] = [
    "remote.storage.enable=true",
    "internal.segment.bytes=11000",
    "local.retention.bytes=1",
    "retention.ms=-1",
];

const NODE: &str = "controller.listener.names=CONTROLLER
remote.log.storage.system.enable=true
remote.log.manager.task.interval.ms=200
remote.log.delete.delay.ms=0
remote.log.deleted.topic.retention.ms=0
rlmm.config.remote.log.metadata.topic.num.partitions=3
rlmm.config.remote.log.metadata.topic.min.isr=1
log.retention.check.interval.ms=200
log.initial.task.delay.ms=0
log.segment.delete.delay.ms=0
auto.create.topics.enable=false
auto.leader.rebalance.enable=false
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.num.partitions=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0
broker.heartbeat.interval.ms=300
";

/// One combined node, or controller 0 and brokers 1 to n, so that any broker can be stopped.
pub(crate) struct TieredCluster {
    /// Indexed by node id. Declared before `dir`, so that they are dropped first.
    processes: Vec<Option<Broker>>,
    pub(crate) dir: TempDir,
}

pub(crate) fn value(number: i64) -> String {
    format!("{number:01000}")
}

impl TieredCluster {
    /// Starts the cluster. `settings` are property lines that override the fixture's defaults.
    pub(crate) fn start(brokers: usize, settings: &[&str]) -> TieredCluster {
        let mut tiered = TieredCluster::formatted(brokers, settings);
        (usize::from(brokers == 1)..=brokers).for_each(|id| tiered.start_node(id));
        tiered
    }

    pub(crate) fn formatted(brokers: usize, settings: &[&str]) -> TieredCluster {
        let tiered = TieredCluster {
            processes: (0..=brokers).map(|_| None).collect(),
            dir: tempfile::tempdir().expect("a directory"),
        };
        let first = usize::from(brokers == 1);
        let controller = free_address();

        for id in first..=brokers {
            let (roles, listeners) = match (id, brokers) {
                (0, _) => ("controller", format!("CONTROLLER://{controller}")),
                (_, 1) => (
                    "broker,controller",
                    format!("PLAINTEXT://{},CONTROLLER://{controller}", free_address()),
                ),
                _ => ("broker", format!("PLAINTEXT://{}", free_address())),
            };

            let text = format!(
                "{NODE}node.id={id}\nprocess.roles={roles}\nlisteners={listeners}\ncontroller.quorum.voters={first}@{controller}\n\
                 log.dirs={}\nrsm.config.storage.url={}\noffsets.topic.replication.factor={brokers}\n\
                 transaction.state.log.replication.factor={brokers}\nshare.coordinator.state.topic.replication.factor={brokers}\n",
                tiered.data(id).display(),
                tiered.store().display(),
            );
            std::fs::write(tiered.properties(id), text).expect("written");
            tiered.configure(id, settings);
            tiered.format(id);
        }

        tiered
    }

    pub(crate) fn format(&self, id: usize) {
        tool(
            "kafka-storage",
            &[
                "format",
                "-t",
                "Mk3OEYBSD34fcwNTJENDM2",
                "-c",
                &self.properties(id),
            ],
        );
    }

    pub(crate) fn properties(&self, id: usize) -> String {
        self.dir
            .path()
            .join(format!("{id}.properties"))
            .display()
            .to_string()
    }

    pub(crate) fn data(&self, id: usize) -> PathBuf {
        self.dir.path().join(format!("data-{id}"))
    }

    pub(crate) fn store(&self) -> PathBuf {
        self.dir.path().join("store")
    }

    /// Changes a node's properties for its next start.
    pub(crate) fn configure(&self, id: usize, settings: &[&str]) {
        let old = std::fs::read_to_string(self.properties(id)).expect("read");
        std::fs::write(
            self.properties(id),
            merge_properties(old.lines(), settings).join("\n"),
        )
        .expect("written");
    }

    pub(crate) fn start_node(&mut self, id: usize) {
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.dir.path().join(format!("{id}.log")))
            .expect("opened");
        let mut command = command(&["--config", &self.properties(id)]);
        command
            .env("KAFKA_LOG", "info")
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .stderr(log);
        self.processes[id] = Some(Broker::start_command(&mut command));
    }

    /// Removes a node's process from the fixture, so that the caller can kill, pause or stop it.
    pub(crate) fn take(&mut self, id: usize) -> Broker {
        self.processes[id].take().expect("it runs")
    }

    pub(crate) fn node(&self, id: usize) -> &Broker {
        self.processes[id].as_ref().expect("it runs")
    }

    pub(crate) fn log(&self, id: usize) -> String {
        std::fs::read_to_string(self.dir.path().join(format!("{id}.log"))).unwrap_or_default()
    }

    fn any_broker(&self) -> &Broker {
        self.processes
            .iter()
            .skip(1)
            .flatten()
            .next()
            .expect("a broker runs")
    }

    pub(crate) fn bootstrap(&self) -> String {
        self.any_broker().address.to_string()
    }

    pub(crate) fn try_tool(&self, line: &str) -> Output {
        let mut words = line.split_whitespace();
        let name = words.next().expect("a tool");
        program(name)
            .args(words)
            .args(["--bootstrap-server", &self.bootstrap()])
            .output()
            .expect("runs")
    }

    /// Runs a tool that must succeed, and returns its output.
    pub(crate) fn tool(&self, line: &str) -> String {
        let output = self.try_tool(line);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    /// Creates a tiered topic. `assignment` is as for `kafka-topics`, such as `1:2`.
    pub(crate) fn create(&self, topic: &str, assignment: &str, configs: &[&str]) {
        let configs = merge_properties(TOPIC.into_iter(), configs).join(" --config ");
        self.tool(&format!(
            "kafka-topics --create --topic {topic} --replica-assignment {assignment} --config \
             {configs}"
        ));
    }

    pub(crate) fn alter(&self, topic: &str, configs: &str) {
        self.tool(&format!(
            "kafka-configs --alter --topic {topic} --add-config {configs}"
        ));
    }

    pub(crate) fn alter_brokers(&self, configs: &str) {
        self.tool(&format!(
            "kafka-configs --alter --broker-defaults --add-config {configs}"
        ));
    }

    /// Creates a topic with 35 records, and waits until the leader has offloaded the first 30.
    pub(crate) fn fill(&self, topic: &str, assignment: &str) {
        self.create(topic, assignment, &[]);
        self.produce(topic, 0..35);
        self.await_offset(topic, EARLIEST_LOCAL, 30);
    }

    /// Deletes records of partition 0, without waiting for followers.
    pub(crate) fn delete_records(&self, topic: &str, offset: i64) -> ErrorCode {
        let partitions = vec![DeleteRecordsPartition {
            offset,
            ..Default::default()
        }];
        let topics = vec![DeleteRecordsTopic {
            name: topic.to_owned(),
            partitions,
            ..Default::default()
        }];
        let response = self.leader(topic).call(
            &DeleteRecordsRequest {
                topics,
                ..Default::default()
            },
            2,
        );
        ErrorCode::from_code(response.topics[0].partitions[0].error_code)
    }

    pub(crate) fn await_log(&self, id: usize, text: &str) {
        wait_until(format!("node {id} logs '{text}'"), || {
            self.log(id).contains(text)
        });
    }

    /// Waits until the store has the three objects of each of these segments, and no others.
    pub(crate) fn await_remote_segments(&self, topic: &str, first_offsets: &[i64]) {
        let has_them = || {
            self.remote_segments(topic) == first_offsets
                && self.objects(topic).len() == 3 * first_offsets.len()
        };
        wait_until(
            format!("the store has {first_offsets:?} of {topic}"),
            has_them,
        );
    }

    pub(crate) fn partition(&self, topic: &str) -> Option<MetadataResponsePartition> {
        let topics = self
            .any_broker()
            .connect()
            .call(
                &MetadataRequest {
                    topics: None,
                    ..Default::default()
                },
                12,
            )
            .topics;
        topics
            .into_iter()
            .find(|listed| listed.name.as_deref() == Some(topic))?
            .partitions
            .into_iter()
            .find(|partition| partition.partition_index == 0)
    }

    /// Waits until a running broker leads partition 0, and connects to it.
    pub(crate) fn leader(&self, topic: &str) -> Connection {
        eventually("a leader", || {
            let mut leader = self.processes
                [usize::try_from(self.partition(topic)?.leader_id).ok()?]
            .as_ref()?
            .connect();
            list_offset(&mut leader, topic, -1).map(|_| leader)
        })
    }

    /// Writes a batch with one [`value`] for each number to partition 0.
    pub(crate) fn produce(&self, topic: &str, numbers: Range<i64>) {
        let mut leader = self.leader(topic);
        for number in numbers {
            assert_eq!(
                ErrorCode::from_code(
                    leader
                        .produce(topic, 0, batch(&[&value(number)]), -1)
                        .error_code
                ),
                ErrorCode::None
            );
        }
    }

    pub(crate) fn offset(&self, topic: &str, timestamp: i64) -> i64 {
        eventually("an offset", || {
            list_offset(&mut self.leader(topic), topic, timestamp)
        })
    }

    pub(crate) fn await_offset(&self, topic: &str, timestamp: i64, offset: i64) {
        wait_until(
            format!("ListOffsets {timestamp} of {topic} gives {offset}"),
            || self.offset(topic, timestamp) == offset,
        );
    }

    /// Returns the numbers at these offsets of partition 0, retrying like a consumer.
    pub(crate) fn read(&self, topic: &str, offsets: Range<i64>) -> Vec<i64> {
        let mut numbers = Vec::new();
        let mut next = offsets.start;
        wait_until(format!("{offsets:?} of {topic} are read"), || {
            let data = self.leader(topic).fetch(topic, 0, next);
            let from = next;
            assert_ne!(
                ErrorCode::from_code(data.error_code),
                ErrorCode::OffsetOutOfRange,
                "offset {next}"
            );

            for (offset, value) in values(&data)
                .into_iter()
                .filter(|(offset, _)| (from..offsets.end).contains(offset))
            {
                assert_eq!(offset, next);
                numbers.push(value.parse().expect("a number"));
                next += 1;
            }

            next == offsets.end
        });

        numbers
    }

    /// Asserts that the record at each of these offsets has that offset as its number.
    pub(crate) fn assert_has(&self, topic: &str, offsets: Range<i64>) {
        assert_eq!(self.read(topic, offsets.clone()), Vec::from_iter(offsets));
    }

    /// Returns the sorted remote objects of every topic that has had this name.
    pub(crate) fn objects(&self, topic: &str) -> Vec<PathBuf> {
        let prefix = format!("{}/{topic}-", self.store().display());
        files(&self.store())
            .into_iter()
            .filter(|path| path.to_string_lossy().starts_with(&prefix))
            .collect()
    }

    /// Returns the base offsets of the topic's remote segments.
    pub(crate) fn remote_segments(&self, topic: &str) -> Vec<i64> {
        base_offsets(&self.objects(topic))
    }

    /// Returns the base offsets of partition 0's local segments on a node.
    pub(crate) fn local_segments(&self, id: usize, topic: &str) -> Vec<i64> {
        base_offsets(&files(&self.data(id).join(format!("{topic}-0"))))
    }
}

impl Drop for TieredCluster {
    #[expect(
        clippy::print_stderr,
        reason = "a failed test shows what its nodes have logged"
    )]
    fn drop(&mut self) {
        for id in (0..self.processes.len()).filter(|_| std::thread::panicking()) {
            let log = self.log(id);
            let lines: Vec<&str> = log.lines().collect();
            eprintln!(
                "node {id}:\n{}",
                lines[lines.len().saturating_sub(25)..].join("\n")
            );
        }
    }
}

pub(crate) fn list_offset(broker: &mut Connection, topic: &str, timestamp: i64) -> Option<i64> {
    let partitions = vec![ListOffsetsPartition {
        timestamp,
        ..Default::default()
    }];
    let topics = vec![ListOffsetsTopic {
        name: topic.to_owned(),
        partitions,
        ..Default::default()
    }];
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics,
        timeout_ms: 30_000,
        ..Default::default()
    };
    let found = broker
        .call(&request, 11)
        .topics
        .remove(0)
        .partitions
        .remove(0);
    (found.error_code == 0).then_some(found.offset)
}

/// Merges `KEY=VALUE` lists. Entries in `new` override entries in `old`.
fn merge_properties<'a>(old: impl Iterator<Item = &'a str>, new: &[&'a str]) -> Vec<&'a str> {
    old.filter(|old| {
        new.iter()
            .all(|new| new.split('=').next() != old.split('=').next())
    })
    .chain(new.iter().copied())
    .collect()
}

/// Lists a directory's files recursively in sorted order, tolerating concurrent changes.
pub(crate) fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let mut found: Vec<PathBuf> = paths
        .flat_map(|path| {
            if path.is_file() {
                vec![path]
            } else {
                files(&path)
            }
        })
        .collect();
    found.sort();
    found
}

fn base_offsets(files: &[PathBuf]) -> Vec<i64> {
    files
        .iter()
        .filter_map(|path| {
            path.file_name()?
                .to_str()?
                .strip_suffix(".log")?
                .get(..20)?
                .parse()
                .ok()
        })
        .collect()
}
