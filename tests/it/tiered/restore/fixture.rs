//! Helpers to run `ottla restore`, parse its reports, and read and write test data.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;

use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::config::{ClientConfig, ClientKind};
use ottla_client_core::consumer::{Consumer, OffsetAndMetadata};
use ottla_client_core::{Admin, ClientError, Producer, ProducerRecord};
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use serde_json::{Value, json};
use test_support::broker::{Broker, command};
use test_support::programs::program;
use test_support::wait::{eventually, wait_until};
use tokio::runtime::Runtime;

use crate::tiered::fixture::{TieredCluster, files, value};

pub(crate) const BACKUP: [&str; 4] = [
    "remote.backup.enable=true",
    "remote.backup.interval.ms=200",
    "remote.log.deleted.topic.retention.ms=3600000",
    LONG_SHUTDOWN,
];
/// A long shutdown timeout, so that the final backup completes even on a loaded machine.
pub(super) const LONG_SHUTDOWN: &str = "remote.backup.shutdown.timeout.ms=120000";
pub(crate) const COMPACTED: [&str; 3] = [
    "remote.storage.enable=false",
    "local.retention.bytes=-2",
    "cleanup.policy=compact",
];
pub(super) const WITH_ACLS: [&str; 2] = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];

pub(super) fn ottla(line: &str) -> Output {
    program("ottla")
        .args(line.split_whitespace())
        .output()
        .expect("runs")
}

pub(super) fn expect_success(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

pub(super) fn assert_refused(output: &Output, reason: &str) {
    assert!(
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(reason),
        "{reason}: {output:?}"
    );
}

pub(super) fn try_restore(tiered: &TieredCluster, options: &str) -> Output {
    ottla(&format!(
        "restore --from {} --output json {options}",
        tiered.store().display()
    ))
}

pub(super) fn restore(tiered: &TieredCluster, options: &str) -> Value {
    serde_json::from_str(&expect_success(try_restore(
        tiered,
        &format!("--yes {options}"),
    )))
    .expect("JSON")
}

pub(crate) fn await_backup(
    tiered: &TieredCluster,
    options: &str,
    holds: impl Fn(&Value) -> bool,
) -> Value {
    eventually("a backup", || {
        let output = try_restore(tiered, &format!("--dry-run {options}"));
        let report: Option<Value> = serde_json::from_slice(&output.stdout)
            .ok()
            .filter(|report: &Value| report.get("error").is_none() && holds(report));
        if report.is_none() {
            // Each attempt starts a process, and backups are 200 ms apart.
            std::thread::sleep(Duration::from_millis(100));
        }
        report
    })
}

/// Returns the reported offset range of partition 0, unless the bucket has only its end so far.
pub(crate) fn reported_range(report: &Value, topic: &str) -> Range<i64> {
    let found = report["partitions"]
        .as_array()
        .expect("a list")
        .iter()
        .find(|row| row["topic"] == topic && row["partition"] == 0);
    let is_only_local = report["notInBucket"]["topics"]
        .as_array()
        .expect("a list")
        .contains(&json!(topic));
    let found = found.filter(|row| is_only_local || row["source"] != "none");
    found.map_or(0..0, |row| {
        row["startOffset"].as_i64().expect("a start")..row["endOffset"].as_i64().expect("an end")
    })
}

pub(super) fn new_id() -> Uuid {
    Uuid::random(&mut Random::from_entropy())
}

pub(super) fn lose_disks(tiered: &mut TieredCluster, ids: &[usize]) {
    ids.iter().for_each(|&id| tiered.take(id).kill());
    ids.iter()
        .for_each(|&id| std::fs::remove_dir_all(tiered.data(id)).expect("removed"));
}

pub(super) fn restore_and_start(tiered: &mut TieredCluster, ids: &[usize]) -> Value {
    let cluster_id = new_id();
    let of_node = |&id: &usize| {
        restore(
            tiered,
            &format!(
                "--config {} --cluster-id {cluster_id}",
                tiered.properties(id)
            ),
        )
    };
    let reports: Vec<Value> = ids.iter().map(of_node).collect();
    assert!(
        reports.iter().all(|report| *report == reports[0]),
        "{reports:?}"
    );
    ids.iter().for_each(|&id| tiered.start_node(id));
    reports[0].clone()
}

/// Reads every file below `dir`. Stop its brokers first, because a backup deletes older objects.
pub(super) fn content(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    files(dir)
        .into_iter()
        .map(|path| (path.clone(), std::fs::read(path).expect("read")))
        .collect()
}

/// Blocking wrappers around the async clients.
pub(crate) struct Clients {
    pub(super) runtime: Runtime,
    pub(super) servers: String,
}

impl Clients {
    pub(crate) fn new(servers: String) -> Clients {
        Clients {
            runtime: Runtime::new().expect("a runtime"),
            servers,
        }
    }

    pub(super) fn config(&self, kind: ClientKind, properties: &[(&str, &str)]) -> ClientConfig {
        let builder = ClientConfig::builder(kind).flag("bootstrap.servers", self.servers.as_str());
        properties
            .iter()
            .fold(builder, |builder, (key, value)| {
                builder.property(*key, *value)
            })
            .build()
            .expect("valid")
    }

    pub(super) fn admin(&self) -> Admin {
        self.runtime
            .block_on(Admin::connect(&self.config(ClientKind::Admin, &[])))
            .expect("connects")
    }

    pub(super) fn producer(&self, transactional_id: &str) -> Producer {
        self.producer_with(transactional_id, &[])
    }

    pub(super) fn producer_with(
        &self,
        transactional_id: &str,
        properties: &[(&str, &str)],
    ) -> Producer {
        let transactional = [
            ("transactional.id", transactional_id),
            ("transaction.timeout.ms", "600000"),
        ];
        let config = self.config(ClientKind::Producer, &[&transactional, properties].concat());
        let producer = self
            .runtime
            .block_on(Producer::connect(&config))
            .expect("connects");
        self.runtime
            .block_on(producer.init_transactions())
            .expect("a producer id");
        producer
    }

    /// Writes one transaction, and returns its records by their offsets.
    pub(crate) fn write(
        &self,
        topic: &str,
        numbers: Range<i64>,
        commits: bool,
    ) -> BTreeMap<i64, i64> {
        let producer = self.producer("writer-0");
        producer.begin_transaction().expect("begun");
        let written = numbers
            .map(|number| {
                (
                    self.runtime
                        .block_on(send(&producer, topic, number))
                        .expect("written"),
                    number,
                )
            })
            .collect();
        self.runtime
            .block_on(end(&producer, commits))
            .expect("ended");
        written
    }

    /// Reads partition 0's committed records, starting at `group`'s offset if given. It reads to
    /// the log end, so an open transaction would block it.
    pub(super) fn read(&self, topic: &str, group: Option<&str>) -> BTreeMap<i64, i64> {
        let name = TopicPartition::new(topic, 0);
        let mut numbers = BTreeMap::new();
        let wanted = BTreeMap::from([(name.clone(), OffsetSpec::Latest)]);
        let ends = self.runtime.block_on(
            self.admin()
                .list_offsets(&wanted, IsolationLevel::ReadUncommitted),
        );
        let end = ends[&name].as_ref().expect("an end").offset;
        let mut properties = vec![
            ("isolation.level", "read_committed"),
            ("enable.auto.commit", "false"),
        ];
        properties.extend(group.map_or(vec![("auto.offset.reset", "earliest")], |id| {
            vec![("group.id", id), ("auto.offset.reset", "none")]
        }));

        let consumer = self
            .runtime
            .block_on(Consumer::new(
                &self.config(ClientKind::Consumer, &properties),
            ))
            .expect("connects");
        let _inside = self.runtime.enter();

        match group {
            Some(_) => consumer.subscribe([topic]).expect("a group"),
            None => consumer.assign([name.clone()]),
        }

        wait_until(format!("{topic} is read up to {end}"), || {
            for record in &self
                .runtime
                .block_on(consumer.poll(Duration::from_millis(100)))
                .expect("records")
            {
                numbers.insert(
                    record.offset,
                    String::from_utf8_lossy(record.value.as_deref().expect("a value"))
                        .parse()
                        .expect("a number"),
                );
            }

            self.runtime
                .block_on(consumer.position(&name))
                .is_ok_and(|position| position >= end)
        });

        numbers
    }

    pub(crate) fn commit(&self, group: &str, topic: &str, offset: i64) {
        let offsets = BTreeMap::from([(
            TopicPartition::new(topic, 0),
            OffsetAndMetadata::from(offset),
        )]);
        self.runtime
            .block_on(self.admin().alter_group_offsets(group, &offsets))
            .into_values()
            .for_each(|result| result.expect("committed"));
    }

    pub(super) fn delete_records(&self, topic: &str, offset: i64) {
        let deleted = self.runtime.block_on(
            self.admin()
                .delete_records(&BTreeMap::from([(TopicPartition::new(topic, 0), offset)])),
        );
        assert!(deleted.values().all(Result::is_ok), "{deleted:?}");
    }
}

/// Sends a record with a unique key, so that compaction never removes it.
pub(super) async fn send(
    producer: &Producer,
    topic: &str,
    number: i64,
) -> Result<i64, ClientError> {
    let key = number.to_be_bytes();
    let text = value(number);
    let record = ProducerRecord {
        topic,
        partition: Some(0),
        key: Some(&key),
        value: Some(text.as_bytes()),
        ..Default::default()
    };
    Ok(producer
        .send(record)
        .await?
        .wait()
        .await?
        .offset
        .expect("an offset"))
}

pub(super) async fn end(producer: &Producer, commits: bool) -> Result<(), ClientError> {
    if commits {
        producer.commit_transaction().await
    } else {
        producer.abort_transaction().await
    }
}

/// Starts `ottla serve` in its short form on the fixture's bucket.
pub(super) fn serve(tiered: &TieredCluster, options: &[&str]) -> Broker {
    Broker::start_command(
        command(options)
            .args(["--listen", "127.0.0.1:0", "--remote"])
            .arg(tiered.store()),
    )
}

pub(super) fn partition_row<'a>(report: &'a Value, topic: &str, partition: i32) -> &'a Value {
    let found = report["partitions"]
        .as_array()
        .expect("a list")
        .iter()
        .find(|row| row["topic"] == topic && row["partition"] == partition);
    found.unwrap_or(&Value::Null)
}

/// Returns how many offsets of partition 0 are lost, and whether there may be more.
pub(super) fn reported_loss(report: &Value, topic: &str) -> (i64, bool) {
    let row = partition_row(report, topic, 0);
    (
        row["lostOffsets"].as_i64().expect("a count"),
        row["mayHaveLostMore"].as_bool().expect("a flag"),
    )
}

/// Makes the leader of `state` rewrite its whole backup. Returns the records that trigger it, which
/// are too many for the checkpoint.
pub(super) fn rewrite_backup(tiered: &TieredCluster, number: i64) -> BTreeMap<i64, i64> {
    let report = await_backup(tiered, "", |report| reported_range(report, "state").end > 0);
    let folder = tiered.store().join(format!(
        "ottla/backup/logs/{}",
        partition_row(&report, "state", 0)["topicId"]
            .as_str()
            .expect("an id")
    ));
    let pieces: Vec<PathBuf> = files(&folder)
        .into_iter()
        .filter(|path| path.to_string_lossy().contains("-piece-"))
        .collect();
    assert!(!pieces.is_empty());

    pieces
        .iter()
        .for_each(|path| std::fs::remove_file(path).expect("removed"));
    let written = Clients::new(tiered.bootstrap()).write("state", number..number + 70, true);
    await_backup(tiered, "", |latest| {
        reported_range(latest, "state").end == reported_range(&report, "state").end + 71
    });
    written
}
