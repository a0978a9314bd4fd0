//! Reads one connector's dead letter queue, up to the end offsets at the start of the command.
//!
//! Source: `DeadLetterQueueReporter`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use ottla_cli::connect::{Connection, admin_config, client_builder, connect_with_retry};
use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::admin::{OffsetAndMetadata, OffsetSpec};
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::{Admin, ClientKind, Consumer, ConsumerRecord, ErrorCode, TopicPartition};
use serde_json::Value;
use tokio::time::Instant;

use crate::client::{Client, json_str};
use crate::lag::{list_offsets, partitions_of};
use crate::subscription::Subscription;

pub(super) const ERROR_HEADER_PREFIX: &str = "__connect.errors.";
pub(super) const HEADERS_KEY: &str = "errors.deadletterqueue.context.headers.enable";
const TOPIC_KEY: &str = "errors.deadletterqueue.topic.name";
const POLL_TIMEOUT: Duration = Duration::from_millis(100);

pub const CONSUMER_PROPERTIES: [(&str, &str); 4] = [
    ("enable.auto.commit", "false"),
    ("isolation.level", "read_committed"),
    ("auto.offset.reset", "earliest"),
    ("allow.auto.create.topics", "false"),
];

/// Returns a connector's dead letter topic. `info` is the response to `GET /connectors/NAME`.
pub fn dead_letter_topic(info: &Value) -> Result<&str, Failure> {
    let topic = json_str(&info["config"][TOPIC_KEY]).trim();
    if topic.is_empty() {
        let advice = format!(
            "a sink gets one with errors.tolerance=all, {TOPIC_KEY}=TOPIC and {HEADERS_KEY}=true"
        );
        return Err(Failure::new(format!(
            "the connector '{}' has no dead letter queue",
            json_str(&info["name"])
        ))
        .advise(advice));
    }
    Ok(topic)
}

/// Returns a header that the worker has added. A record that has failed twice may have two.
pub(super) fn header<'a>(record: &'a ConsumerRecord, name: &str) -> Option<Cow<'a, str>> {
    let found = record.headers.iter().rfind(|header| {
        header.key.strip_prefix(ERROR_HEADER_PREFIX.as_bytes()) == Some(name.as_bytes())
    })?;
    found.value.as_deref().map(String::from_utf8_lossy)
}

/// Returns the original record's timestamp. An old record's dead letter is stamped when written.
pub(super) fn record_time(letter: &ConsumerRecord) -> i64 {
    header(letter, "timestamp")
        .and_then(|time| time.parse().ok())
        .unwrap_or(letter.timestamp)
}

/// Returns whether a dead letter only points to its record, which was too large for the queue.
pub(super) fn is_pointer_only(letter: &ConsumerRecord) -> bool {
    header(letter, "omitted.bytes").is_some()
}

pub struct Queue {
    pub(super) connector: String,
    pub(super) subscription: Subscription,
    pub topic: String,
    /// Whether the sink skips bad records. If not, it will also retry the original record.
    pub(super) is_tolerant: bool,
    /// The consumer group whose offsets track which dead letters were resent.
    pub group: String,
    pub(super) admin: Admin,
    consumer: Consumer,
    /// Stored with each committed offset, to ignore offsets from a deleted topic of the same name.
    topic_id: String,
    /// The end offsets. A caller may lower them before reading.
    pub ends: BTreeMap<TopicPartition, i64>,
    /// The partitions that have not been read to their ends.
    unread: Vec<TopicPartition>,
}

impl Queue {
    pub(super) async fn open(
        session: &mut Session,
        connection: &Connection,
        client: &Client,
        connector: &str,
    ) -> anyhow::Result<Queue> {
        let info = client.connector(connector).await?;
        // Fail before connecting if the connector has no dead letter queue.
        dead_letter_topic(&info)?;
        let config = admin_config(session, connection, None)?;
        let admin: Admin = connect_with_retry(session, &config).await?;
        client
            .check_cluster(admin.cluster().metadata().cluster_id.as_deref())
            .await?;
        let mut config = client_builder(session, connection, ClientKind::Consumer)?;
        for (key, value) in CONSUMER_PROPERTIES {
            config = config.flag(key, value);
        }
        let consumer: Consumer = connect_with_retry(session, &config.build()?).await?;
        Queue::from_info(&info, admin, consumer).await
    }

    /// `info` is the response to `GET /connectors/NAME`. The clients must use the worker's cluster.
    pub async fn from_info(
        info: &Value,
        admin: Admin,
        consumer: Consumer,
    ) -> anyhow::Result<Queue> {
        let connector = json_str(&info["name"]);
        let topic = dead_letter_topic(info)?.to_owned();
        let (topic_id, partitions) = match admin.cluster().topic(&topic, AutoCreate::Never).await {
            Err(error) if error.is(ErrorCode::UnknownTopicOrPartition) => {
                (String::new(), Vec::new())
            }
            found => (found?.id.to_string(), partitions_of(&admin, &topic).await?),
        };

        Ok(Queue {
            connector: connector.to_owned(),
            subscription: Subscription::from_info(info),
            is_tolerant: json_str(&info["config"]["errors.tolerance"])
                .trim()
                .eq_ignore_ascii_case("all"),
            group: format!("ottla-dead-letters-{connector}"),
            ends: list_offsets(&admin, &partitions, OffsetSpec::Latest).await?,
            unread: Vec::new(),
            topic,
            admin,
            consumer,
            topic_id,
        })
    }

    /// Seeks to the first dead letter, or with `skips_resent` to the first one not yet resent.
    pub(super) async fn rewind(&mut self, skips_resent: bool) -> anyhow::Result<()> {
        self.unread = self.ends.keys().cloned().collect();
        self.consumer.assign([]);
        self.consumer.assign(self.unread.clone());

        let mut starts = list_offsets(&self.admin, &self.unread, OffsetSpec::Earliest).await?;
        if skips_resent && !self.unread.is_empty() {
            for (partition, committed) in self
                .admin
                .list_group_offsets(&self.group, Some(&self.unread), false)
                .await?
            {
                // The commit's metadata is the topic id, so offsets of a deleted queue are ignored.
                if let Some(committed) =
                    committed?.filter(|committed| committed.metadata == self.topic_id)
                {
                    starts
                        .entry(partition)
                        .and_modify(|start| *start = committed.offset.max(*start));
                }
            }
        }

        for (partition, start) in starts {
            self.consumer.seek(&partition, start)?;
        }

        Ok(())
    }

    /// Returns the next dead letters, or `None` at the end. In a shared queue, skips other sinks'.
    pub(super) async fn next(&mut self) -> anyhow::Result<Option<Vec<ConsumerRecord>>> {
        let began = Instant::now();
        let limit = self.admin.cluster().call_timeout();
        loop {
            for partition in std::mem::take(&mut self.unread) {
                match self.consumer.position(&partition).await? < self.ends[&partition] {
                    true => self.unread.push(partition),
                    false => self.consumer.pause(&[partition])?,
                }
            }

            if self.unread.is_empty() {
                return Ok(None);
            }

            let mut records = self.consumer.poll(POLL_TIMEOUT).await?;
            if !records.is_empty() {
                records.retain(|record| {
                    self.ends
                        .get(&partition_of(record))
                        .is_some_and(|end| record.offset < *end)
                });
                records.retain(|record| {
                    header(record, "connector.name").is_none_or(|name| name == self.connector)
                });
                return Ok(Some(records));
            }

            if began.elapsed() > limit {
                return Err(Failure::new(format!(
                    "no records received from {} for {} ms",
                    self.topic,
                    limit.as_millis()
                ))
                .into());
            }
        }
    }

    /// Returns the offsets to commit once these records are resent.
    pub(super) fn after(
        &self,
        records: &[ConsumerRecord],
    ) -> BTreeMap<TopicPartition, OffsetAndMetadata> {
        let mut offsets = BTreeMap::new();
        for record in records {
            let offset = OffsetAndMetadata {
                offset: record.offset + 1,
                leader_epoch: None,
                metadata: self.topic_id.clone(),
            };
            offsets.insert(partition_of(record), offset);
        }
        offsets
    }
}

fn partition_of(record: &ConsumerRecord) -> TopicPartition {
    TopicPartition::new(&*record.topic, record.partition)
}
