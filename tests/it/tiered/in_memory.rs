//! An in-process node with an in-memory remote store that can be made to fail or hang.

use std::ops::Range;

use ottla::broker::TemporaryBroker;
use ottla_object_storage::{Fault, Memory, Operation};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::ListOffsetsRequest;
use ottla_wire::protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsTopic,
};
use test_support::connection::Connection;
use test_support::ports::free_address;
use test_support::programs::program;
use test_support::records::batch;
use test_support::wait::wait_until;

use super::fixture::{EARLIEST_LOCAL, value};
use crate::broker::metrics;

pub(super) struct Node {
    pub(super) broker: TemporaryBroker,
    pub(super) store: Memory,
    metrics: String,
}

impl Node {
    pub(super) fn start(settings: &[(&str, &str)]) -> Node {
        let metrics = free_address();
        let name = format!("store{}", metrics.port());
        let metrics = metrics.to_string();
        let store = Memory::named(&name);

        let url = format!("memory://{name}");
        let own = [
            ("remote.log.storage.system.enable", "true"),
            ("rsm.config.storage.url", url.as_str()),
            ("remote.log.manager.task.interval.ms", "100"),
            ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
            ("log.retention.check.interval.ms", "100"),
            ("log.initial.task.delay.ms", "0"),
            ("transaction.state.log.num.partitions", "1"),
            ("metrics.listener", metrics.as_str()),
        ];

        Node {
            broker: TemporaryBroker::start_with(&[&own[..], settings].concat()).expect("a broker"),
            store,
            metrics,
        }
    }

    pub(super) fn connect(&self) -> Connection {
        Connection::open(self.broker.address().parse().expect("an address"))
    }

    pub(super) fn run(&self, line: &str) -> (Option<i32>, String) {
        let mut words = line.split_whitespace();
        let name = words.next().expect("a tool");
        let output = program(name)
            .args(words)
            .args(["--bootstrap-server", self.broker.address()])
            .output()
            .expect("runs");
        (
            output.status.code(),
            String::from_utf8([output.stdout, output.stderr].concat()).expect("text"),
        )
    }

    pub(super) fn tool(&self, line: &str) -> String {
        let (code, text) = self.run(line);
        assert_eq!(code, Some(0), "{line}: {text}");
        text
    }

    /// Creates `t`, which is not tiered yet. A segment holds ten records of [`Node::produce`].
    pub(super) fn create(&self, partitions: i32) {
        self.connect().create_topic_with(
            "t",
            partitions,
            &[("internal.segment.bytes", "11000"), ("retention.ms", "-1")],
        );
    }

    pub(super) fn alter(&self, configs: &str) {
        self.tool(&format!(
            "kafka-configs --alter --topic t --add-config {configs}"
        ));
    }

    pub(super) fn produce(&self, partition: i32, numbers: Range<i64>) {
        let mut connection = self.connect();
        numbers.for_each(|number| {
            assert_eq!(
                connection
                    .produce("t", partition, batch(&[&value(number)]), -1)
                    .error_code,
                0
            )
        });
    }

    /// Enables tiering for `t`, and waits until these partitions have no local data below `offset`.
    pub(super) fn offload(&self, partitions: Range<i32>, offset: i64) {
        self.alter("remote.storage.enable=true,local.retention.bytes=1");
        for partition in partitions {
            wait_until("the records leave the disk", || {
                self.list(partition, EARLIEST_LOCAL, 0)
                    .is_ok_and(|found| found.0 >= offset)
            });
        }
    }

    /// Returns a node whose partitions have the offsets below 30 in the bucket, and five more on
    /// disk.
    pub(super) fn start_with_records(partitions: i32, settings: &[(&str, &str)]) -> Node {
        let node = Node::start(settings);
        node.create(partitions);
        (0..partitions).for_each(|partition| node.produce(partition, 0..35));
        node.offload(0..partitions, 30);
        node
    }

    /// Returns the offset, the timestamp and the epoch that ListOffsets finds in `t`.
    pub(super) fn list(
        &self,
        partition_index: i32,
        timestamp: i64,
        timeout_ms: i32,
    ) -> Result<(i64, i64, i32), ErrorCode> {
        let partitions = vec![ListOffsetsPartition {
            partition_index,
            timestamp,
            ..Default::default()
        }];
        let topics = vec![ListOffsetsTopic {
            name: "t".to_owned(),
            partitions,
            ..Default::default()
        }];
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics,
            timeout_ms,
            ..Default::default()
        };
        let found = self
            .connect()
            .call(&request, 11)
            .topics
            .remove(0)
            .partitions
            .remove(0);
        ErrorCode::from_code(found.error_code)
            .into_result()
            .map(|()| (found.offset, found.timestamp, found.leader_epoch))
    }

    /// Injects a fault into one operation on the objects whose keys contain `part`.
    pub(super) fn inject_fault(&self, disturbed: Operation, part: &'static str, fault: Fault) {
        self.store.set_faults(move |operation, key| {
            (operation == disturbed && key.contains(part)).then_some(fault)
        });
    }

    pub(super) fn metric(&self, series: &str) -> f64 {
        let page = metrics::get(&self.metrics, "GET /metrics").1;
        let value = page
            .lines()
            .find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok());
        value.unwrap_or_else(|| panic!("there is no {series}"))
    }
}
