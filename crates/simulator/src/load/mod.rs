//! The workload clients. Each is a subprocess that uses ottla's real client library, and prints a
//! [`Report`] for each result from a broker.

mod copier;
mod malformed_producer;
mod provisioner;
mod reader;
mod recovery;
mod share_consumer;
mod steady;
mod updater;
mod writer;

use std::collections::BTreeMap;
use std::io::Write;
use std::time::Duration;

use anyhow::Result;
use ottla_client_core::consumer::{ConsumerGroupMetadata, OffsetAndMetadata};
use ottla_client_core::{
    ClientConfig, ClientError, ClientKind, Consumer, ConsumerRecord, Producer, TopicPartition,
};
use ottla_wire::common::random::Random;
use serde::{Deserialize, Serialize};

pub(crate) use self::recovery::ABORTED_SUFFIX;
pub(crate) use self::steady::{
    ARCHIVE_BATCH_BYTES, DEGRADED_PARTITION, HEALTHY_PARTITION, id_in_partition,
};

/// The input and output topics of the exactly-once workload. Their records are never deleted.
pub(crate) const INPUT_TOPIC: &str = "input";
pub(crate) const OUTPUT_TOPIC: &str = "output";

/// A compacted topic that is written in transactions, and whose keys get deleted.
pub(crate) const TABLE_TOPIC: &str = "table";

/// A topic of routine operations, whose records are two days old. Only its replicas read it.
pub(crate) const ARCHIVE_TOPIC: &str = "archive";

pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub(crate) const TRANSACTIONS_TOPIC: &str = "__transaction_state";

pub(crate) const READER_GROUP: &str = "readers";
pub(crate) const COPIER_GROUP: &str = "copiers";
pub(crate) const SHARE_GROUP: &str = "sharers";

/// The internal topics of tiered storage.
pub(crate) const REMOTE_METADATA: &str = "__remote_log_metadata";
pub(crate) const REMOTE_OWNER_TOPIC: &str = "__remote_log_owner";
pub(crate) const TIERING_TOPICS: [&str; 2] = [REMOTE_METADATA, REMOTE_OWNER_TOPIC];

/// A per-partition fetch limit that fits a few normal batches, but not a large one.
pub(crate) const SMALL_FETCH_BYTES: i32 = 400;

/// The maximum number of delivery attempts per record in a share group.
pub(crate) const DELIVERY_COUNT_LIMIT: i16 = 10;

/// The role and parameters of a workload client.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ClientTask {
    pub(crate) role: Role,
    /// The client's name, unique within a simulation run.
    pub(crate) name: String,
    /// The transactional ID or the group, if the role does not imply it.
    pub(crate) id: String,
    pub(crate) servers: String,
    /// Topic names with their partition counts.
    pub(crate) topics: Vec<(String, i32)>,
    pub(crate) group_protocol: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Role {
    /// Writes to all topics with idempotent producers.
    Writer,
    /// Consumes all topics in a consumer group and commits offsets.
    Reader,
    /// Copies [`INPUT_TOPIC`] to [`OUTPUT_TOPIC`] exactly once, under the transactional ID with
    /// this number.
    Copier(u8),
    /// Reads [`INPUT_TOPIC`] in a share group, and accepts or releases each record.
    Sharer,
    /// Writes and deletes the keys of [`TABLE_TOPIC`] in transactions.
    Updater,
    /// Reads all topics from their beginning for a few seconds, and exits.
    Latecomer,
    /// Like `Latecomer`, until it is killed.
    Watcher,
    /// Sends a few batches that may be malformed, and exits.
    Forger,
    /// Sets many quotas through the broker with this ID, and exits.
    Provisioner(i32),
    /// Reads all topics from their beginning to their end, and exits.
    Auditor,
    /// Writes to every partition with an idempotent producer, and exits.
    RecoveryProducer,
    /// Commits and aborts transactions on every partition, and exits.
    RecoveryTransactor,
    /// Reads all topics in a consumer group.
    RecoveryReader,
    /// Reads all topics in a share group.
    RecoverySharer,
    /// Exits when all transactions that were open at its start have ended.
    StableOffsetWatcher,
    /// Writes bursts of batches with an idempotent producer, until SIGTERM.
    SteadyWriter,
    /// Commits transactions until SIGTERM, and pauses inside them or between them.
    SteadyTransactor { stays_open: bool },
    /// Reports the records of one transaction, commits it a moment later, and exits.
    Committer,
    /// Opens transactions and joins a group with many members, and exits.
    Abandoner { coordinator: i32 },
    /// Writes large batches with old timestamps, and exits.
    Archiver { batches: usize },
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct RecordPosition {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Report {
    /// A produced record was acknowledged. The offset is -1 if the broker no longer knew it.
    Acknowledged {
        place: RecordPosition,
        value: String,
    },
    Read {
        place: RecordPosition,
        value: String,
    },
    /// The reader's group has committed this offset.
    Committed(RecordPosition),
    /// A record was delivered to the share group.
    Delivered {
        place: RecordPosition,
        value: String,
    },
    /// A broker confirmed that the group has accepted this record, or committed past it.
    Accepted(RecordPosition),
    /// A partition's last stable offset is still below `end`.
    Unstable { place: RecordPosition, end: i64 },
    /// A burst of batches or a transaction has taken this many nanoseconds.
    Latency(u64),
    /// A transaction ended. Its records use the transaction's name as their key.
    TransactionEnded {
        name: String,
        is_committed: bool,
        records: usize,
    },
}

impl Report {
    fn print(&self) {
        let mut line = serde_json::to_vec(self).expect("a report is JSON");
        line.push(b'\n');
        std::io::stdout()
            .write_all(&line)
            .expect("the simulator reads all output");
    }
}

impl ClientTask {
    fn config(&self, kind: ClientKind, properties: &[(&str, &str)]) -> Result<ClientConfig> {
        // A request that times out leaves open whether a share group has accepted its records.
        let request_timeout_ms = if self.role == Role::RecoverySharer {
            "30000"
        } else {
            "3000"
        };
        let usual = [
            ("request.timeout.ms", request_timeout_ms),
            ("metadata.max.age.ms", "5000"),
            ("socket.connection.setup.timeout.ms", "2000"),
            ("socket.connection.setup.timeout.max.ms", "4000"),
        ];
        let builder = ClientConfig::builder(kind)
            .flag("bootstrap.servers", &self.servers)
            .property("client.id", &self.name);
        let builder = if matches!(self.role, Role::Sharer | Role::RecoverySharer) {
            builder.of_share_group()
        } else {
            builder
        };
        Ok(usual
            .iter()
            .chain(properties)
            .fold(builder, |builder, (key, value)| {
                builder.property(*key, *value)
            })
            .build()?)
    }

    fn consumer_config(&self, group: Option<&str>) -> Result<ClientConfig> {
        let small_fetch_bytes = SMALL_FETCH_BYTES.to_string();
        let mut properties = vec![
            ("enable.auto.commit", "false"),
            ("auto.offset.reset", "earliest"),
            ("isolation.level", "read_committed"),
            ("allow.auto.create.topics", "false"),
            ("default.api.timeout.ms", "10000"),
        ];

        if let Some(group) = group {
            properties.extend([
                ("group.id", group),
                ("group.protocol", &self.group_protocol),
                ("max.poll.interval.ms", "10000"),
            ]);
            if self.group_protocol == "classic" {
                properties.extend([
                    ("session.timeout.ms", "4000"),
                    ("heartbeat.interval.ms", "1000"),
                ]);
            }
        } else {
            properties.push(("max.partition.fetch.bytes", &small_fetch_bytes));
        }

        self.config(ClientKind::Consumer, &properties)
    }

    fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.topics.iter().flat_map(|(topic, count)| {
            (0..*count).map(move |index| TopicPartition::new(topic.as_str(), index))
        })
    }

    /// Runs the client. Returns an error where a real application would restart.
    pub(crate) fn run(self) -> Result<()> {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?
            .block_on(async {
                match self.role {
                    Role::Writer => writer::write(self).await,
                    Role::Reader => reader::read(&self).await,
                    Role::Copier(number) => copier::copy(&self, number).await,
                    Role::Sharer => share_consumer::run_share_consumer(&self).await,
                    Role::Updater => updater::update_table(&self).await,
                    Role::Latecomer => reader::catch_up(&self, Duration::from_secs(4)).await,
                    Role::Watcher => reader::catch_up(&self, Duration::MAX).await,
                    Role::Forger => malformed_producer::send_malformed_batches(&self).await,
                    Role::Provisioner(broker) => provisioner::set_quotas(&self, broker).await,
                    Role::Auditor => reader::audit_topics(&self).await,
                    Role::RecoveryProducer => recovery::produce(&self).await,
                    Role::RecoveryTransactor => recovery::transact(&self).await,
                    Role::RecoveryReader => recovery::consume(&self).await,
                    Role::RecoverySharer => recovery::consume_shared(&self).await,
                    Role::StableOffsetWatcher => recovery::await_stable_offsets(&self).await,
                    Role::SteadyWriter => steady::write(&self).await,
                    Role::SteadyTransactor { stays_open } => {
                        steady::transact(&self, stays_open).await
                    }
                    Role::Committer => steady::commit_late(&self).await,
                    Role::Abandoner { coordinator } => steady::abandon(&self, coordinator).await,
                    Role::Archiver { batches } => steady::fill_archive(&self, batches).await,
                }
            })
    }
}

pub(crate) fn copier_id(number: u8) -> String {
    format!("copier-{number}")
}

/// Returns the updater's transactional IDs. There are enough for some to stay unused for long.
pub(crate) fn updater_ids() -> Vec<String> {
    (1..=5).map(|number| format!("updater-{number}")).collect()
}

/// Returns whether the writer produces to a topic. The others are written in transactions.
pub(crate) fn is_written_by_writer(topic: &str) -> bool {
    topic != OUTPUT_TOPIC && topic != TABLE_TOPIC
}

/// Returns the groups in which a transactional ID stores offsets without consuming. Their hash
/// codes are consecutive, so each partition of [`OFFSETS_TOPIC`] has one of them.
fn offset_groups(transactional_id: &str) -> [String; 2] {
    ["a", "b"].map(|suffix| format!("{transactional_id}-{suffix}"))
}

/// Adds an offset for each of the [`offset_groups`] to the open transaction.
async fn send_offsets(
    producer: &Producer,
    transactional_id: &str,
    offset: i64,
) -> Result<(), ClientError> {
    let partition = TopicPartition::new(INPUT_TOPIC, 0);
    let offsets = BTreeMap::from([(partition, OffsetAndMetadata::from(offset))]);
    for group in offset_groups(transactional_id) {
        let group = ConsumerGroupMetadata::new(group);
        producer
            .send_offsets_to_transaction(&offsets, &group)
            .await?;
    }
    Ok(())
}

/// Seeks back to the start of `records` in each partition. Committed offsets are not used because,
/// as in Kafka, an isolated former coordinator may return stale ones.
fn rewind(consumer: &Consumer, records: &[ConsumerRecord]) -> Result<()> {
    for partition in consumer.assignment() {
        let is_of_partition = |record: &&ConsumerRecord| {
            *record.topic == *partition.topic && record.partition == partition.partition
        };
        if let Some(first) = records.iter().find(is_of_partition) {
            consumer.seek(&partition, first.offset)?;
        }
    }
    Ok(())
}

async fn pause(random: &mut Random, max_ms: u64) {
    tokio::time::sleep(Duration::from_millis(random.below(max_ms))).await;
}

fn record_position(record: &ConsumerRecord) -> RecordPosition {
    RecordPosition {
        topic: record.topic.to_string(),
        partition: record.partition,
        offset: record.offset,
    }
}

fn text(value: Option<&[u8]>) -> String {
    String::from_utf8_lossy(value.unwrap_or_default()).into_owned()
}
