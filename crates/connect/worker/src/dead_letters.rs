//! Writes a sink's bad records to its dead letter queue.
//!
//! Source: `DeadLetterQueueReporter`.
//!
//! Differs: if Java cannot write a dead letter, it logs that and loses the record. Here an
//! oversized one is replaced by a pointer to the record, and other errors fail the task. Java keeps
//! the record's timestamp, so retention deletes an old record's dead letter at once. Java also
//! fails if the replication factor exceeds the number of brokers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::admin::{ConfigResource, NewTopic};
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::producer::Delivery;
use ottla_client_core::{
    Admin, ClientError, ClientKind, ConsumerRecord, ErrorCode, Producer, ProducerRecord,
    discard_on_drop, service_replicas,
};
use ottla_connect_api::{
    ConnectError, Discrepancy, ErrorKind, Origin, RecordHeader, Result, TopicPartition,
};
use ottla_connect_core::config::ConnectorConfig;
use ottla_connect_core::storage::client_failure;
use ottla_wire::common::clock::{Clock, SystemClock};
use tokio::time::timeout;

use super::counts::Count;
use super::errors::StageError;
use super::ledger::TaskLedger;
use super::reporter::Reporter;
use super::run::JobContext;
use super::status::TaskId;
use super::topics::{connect_admin, create, is_missing};

const MAX_UNCONFIRMED: usize = 1000;
/// How long a write may take before the task warns and checks that the queue exists.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The size limit of a new queue and its producer. The input topics' limit is too low, because a
/// dead letter has extra headers and the original may have been compressed.
const MAX_LETTER_BYTES: &str = "67108864";
/// A dead letter keeps the original timestamp only if that is this close to now.
const MAX_TIME_SHIFT_MS: u64 = 60_000;
/// The maximum error message length in the substitute for an oversized dead letter.
const MAX_SHORT_MESSAGE_LEN: usize = 200;
/// How many leading [`ErrorContext::headers`] identify the connector and the record's position.
const POSITION_HEADER_COUNT: usize = 4;
const ERROR_HEADER_PREFIX: &str = "__connect.errors.";

struct ErrorContext {
    origin: Origin,
    timestamp: i64,
    bytes: usize,
    stage: &'static str,
    class: &'static str,
    exception: &'static str,
    message: String,
}

impl ErrorContext {
    fn headers(&self, task: &TaskId) -> [RecordHeader; 10] {
        let ErrorContext {
            origin,
            exception,
            message,
            ..
        } = self;
        [
            header("topic", origin.partition.topic.clone()),
            header("partition", origin.partition.partition.to_string()),
            header("offset", origin.offset.to_string()),
            header("connector.name", task.connector.clone()),
            header("task.id", task.task.to_string()),
            header("stage", self.stage.to_owned()),
            header("class.name", self.class.to_owned()),
            header("exception.class.name", (*exception).to_owned()),
            header("exception.message", message.clone()),
            header("exception.stacktrace", format!("{exception}: {message}\n")),
        ]
    }
}

fn header(name: &str, value: String) -> RecordHeader {
    RecordHeader {
        key: format!("{ERROR_HEADER_PREFIX}{name}").into(),
        value: Some(value.into()),
    }
}

pub(super) struct DeadLetters {
    topic: String,
    producer: Producer,
    task: TaskId,
    has_context_headers: bool,
    like_kafka: bool,
    is_compacted: bool,
    reporter: Arc<Reporter>,
    /// `None` if the sink fails on bad records, so that none is skipped.
    ledger: Option<Arc<TaskLedger>>,
    unconfirmed: Vec<(Delivery, ErrorContext)>,
    pub(super) has_failed: bool,
}

impl DeadLetters {
    /// Creates the topic, if the connector has a dead letter queue.
    pub(super) async fn open(
        run: &JobContext,
        id: &TaskId,
        config: &ConnectorConfig,
    ) -> Result<Option<DeadLetters>> {
        let Some(topic) = config.values.optional("errors.deadletterqueue.topic.name") else {
            return Ok(None);
        };

        let admin = connect_admin(config, &run.client_id("dlq-adminclient")).await?;
        let mut is_compacted = false;
        if is_missing(&admin, topic).await? {
            create_queue(
                &admin,
                topic,
                config
                    .values
                    .count("errors.deadletterqueue.topic.replication.factor"),
            )
            .await?;
        } else {
            is_compacted = is_topic_compacted(&admin, topic).await;
        }

        admin.close();
        let mut properties = config
            .clients()
            .properties(ClientKind::Producer, &run.client_id("dlq-producer"))?;
        for key in ["max.request.size", "buffer.memory"] {
            properties
                .entry(key.to_owned())
                .or_insert_with(|| MAX_LETTER_BYTES.to_owned());
        }

        let client = config
            .clients()
            .config_with(ClientKind::Producer, &properties)?;
        Ok(Some(DeadLetters {
            topic: topic.to_owned(),
            producer: Producer::connect(&client)
                .await
                .map(discard_on_drop)
                .map_err(|error| client_failure("cannot connect to the brokers", &error))?,
            task: id.clone(),
            has_context_headers: config
                .values
                .boolean("errors.deadletterqueue.context.headers.enable"),
            like_kafka: config.worker.like_kafka(),
            is_compacted,
            reporter: run.reporter.clone(),
            ledger: (config.values.string("errors.tolerance") == "all").then(|| run.ledger.clone()),
            unconfirmed: Vec::new(),
            has_failed: false,
        }))
    }

    pub(super) async fn send(&mut self, raw: &ConsumerRecord, failure: &StageError) -> Result<()> {
        if self.unconfirmed.len() >= MAX_UNCONFIRMED {
            self.confirm().await?;
        }

        let key = raw.key.as_deref();
        let value = raw.value.as_deref();
        let facts = ErrorContext {
            origin: Origin::new(TopicPartition::new(&*raw.topic, raw.partition), raw.offset),
            timestamp: raw.timestamp,
            bytes: key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len),
            stage: failure.stage,
            class: failure.class,
            exception: failure.error.class(),
            message: self.reporter.shown(&failure.error.to_string()),
        };

        let mut headers = raw.headers.clone();
        if self.has_context_headers {
            headers.extend(facts.headers(&self.task));
        }

        let mut timestamp = Some(raw.timestamp).filter(|timestamp| *timestamp >= 0);
        if !self.like_kafka
            && let Some(own) = timestamp.take_if(|own| !can_keep_timestamp(*own, raw))
        {
            headers.push(header("timestamp", own.to_string()));
        }

        if self.is_compacted {
            let problem = format!(
                "{} is compacted, so a dead letter erases the earlier one of its key",
                self.topic
            );
            self.enter(
                "compacted-dead-letters",
                &facts,
                problem,
                format!(
                    "set cleanup.policy=delete for {}, with retention.ms=-1 and retention.bytes=-1 \
                     to keep its old records, and restart the sink",
                    self.topic
                ),
            );
        }

        let sent = self
            .producer
            .send(ProducerRecord {
                topic: &self.topic,
                partition: None,
                timestamp,
                key,
                value,
                headers: &headers,
            })
            .await;

        match sent {
            Ok(delivery) => self.unconfirmed.push((delivery, facts)),
            Err(error) => self.replace_oversized(facts, &error).await?,
        }

        self.reporter.counts.add(Count::DeadLetters, 1);
        Ok(())
    }

    /// Waits until all dead letters are acknowledged. After an error, offsets must not be
    /// committed.
    pub(super) async fn confirm(&mut self) -> Result<()> {
        for (delivery, facts) in std::mem::take(&mut self.unconfirmed) {
            if let Err(error) = self.await_ack(delivery).await {
                self.replace_oversized(facts, &error).await?;
            }
        }
        Ok(())
    }

    /// Waits for a dead letter's acknowledgement. The producer would wait forever if the queue was
    /// deleted, and only a new task re-creates it.
    async fn await_ack(&self, delivery: Delivery) -> Result<(), ClientError> {
        let mut delivered = std::pin::pin!(delivery.wait());
        let cluster = self.producer.cluster();
        loop {
            if let Ok(result) = timeout(STALL_TIMEOUT, &mut delivered).await {
                return result.map(drop);
            }
            self.reporter.warn(&format!(
                "waiting for the brokers to acknowledge a dead letter in {}",
                self.topic
            ));
            cluster.expire_topic(&self.topic);
            let found = timeout(STALL_TIMEOUT, cluster.topic(&self.topic, AutoCreate::Never)).await;
            if let Ok(Err(error)) = found
                && error.is(ErrorCode::UnknownTopicOrPartition)
            {
                return Err(error);
            }
        }
    }

    /// Replaces an oversized dead letter with just its error context or, if that is still too
    /// large, just the record's position.
    async fn replace_oversized(
        &mut self,
        mut facts: ErrorContext,
        error: &ClientError,
    ) -> Result<()> {
        if !is_too_large(error) {
            return Err(self.write_error(error));
        }

        facts
            .message
            .truncate(facts.message.floor_char_boundary(MAX_SHORT_MESSAGE_LEN));
        let mut headers = Vec::from(facts.headers(&self.task));
        let position_headers = headers[..POSITION_HEADER_COUNT].to_vec();
        headers.push(header("timestamp", facts.timestamp.to_string()));

        let mut written = self.write_headers_only(&facts, headers).await;
        if written.as_ref().is_err_and(is_too_large) {
            written = self.write_headers_only(&facts, position_headers).await;
        }

        written.map_err(|error| self.write_error(&error))?;
        let problem = format!(
            "a bad record is too large for {}, so its letter only says where it is",
            self.topic
        );
        let suggested_fix = format!(
            "read it there before retention deletes it; raise max.message.bytes of {}, and \
             producer.override.max.request.size if it is set",
            self.topic
        );
        self.enter("dead-letter-without-record", &facts, problem, suggested_fix);
        Ok(())
    }

    async fn write_headers_only(
        &self,
        facts: &ErrorContext,
        mut headers: Vec<RecordHeader>,
    ) -> Result<(), ClientError> {
        headers.push(header("omitted.bytes", facts.bytes.to_string()));
        // A compacted topic rejects records without a key.
        let key = format!("{}@{}", facts.origin.partition, facts.origin.offset);
        let letter = ProducerRecord {
            topic: &self.topic,
            key: Some(key.as_bytes()),
            headers: &headers,
            ..ProducerRecord::default()
        };
        let delivery = self.producer.send(letter).await?;
        self.await_ack(delivery).await
    }

    fn enter(
        &self,
        kind: &'static str,
        facts: &ErrorContext,
        problem: String,
        suggested_fix: String,
    ) {
        if let Some(ledger) = &self.ledger {
            ledger.record(
                &Discrepancy::new(kind, &facts.origin.partition.topic, problem, suggested_fix),
                Some(&facts.origin),
            );
        }
    }

    fn write_error(&mut self, error: &ClientError) -> ConnectError {
        self.has_failed = true;
        ConnectError::failed(format!(
            "cannot write a bad record to the dead letter queue {}, so it stays unread: {error}",
            self.topic
        ))
    }
}

fn is_too_large(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
    )
}

/// Returns whether a dead letter can keep the original timestamp. An old timestamp shortens
/// retention, a future one may be rejected, and a reprocessed dead letter may carry a different
/// one.
fn can_keep_timestamp(timestamp: i64, raw: &ConsumerRecord) -> bool {
    let names_time = |header: &RecordHeader| {
        header.key.strip_prefix(ERROR_HEADER_PREFIX.as_bytes()) == Some(b"timestamp".as_slice())
    };
    timestamp.abs_diff(SystemClock::new().now_ms()) <= MAX_TIME_SHIFT_MS
        && !raw.headers.iter().any(names_time)
}

async fn create_queue(admin: &Admin, topic: &str, wanted_replicas: usize) -> Result<()> {
    let wanted_replicas = wanted_replicas as i16;
    let replicas = service_replicas(admin, topic, wanted_replicas)
        .await
        .map_err(|error| client_failure(format_args!("cannot create the topic {topic}"), &error))?;
    if replicas < wanted_replicas {
        tracing::warn!(
            "the topic {topic} gets the replication factor {replicas}, not {wanted_replicas}, \
             because there are no more brokers"
        );
    }

    let replication_factor = Some(replicas).filter(|replicas| *replicas > 0);
    let plain = || NewTopic {
        name: topic.to_owned(),
        num_partitions: Some(1),
        replication_factor,
        ..NewTopic::default()
    };
    let configs = [
        ("cleanup.policy", "delete"),
        ("max.message.bytes", MAX_LETTER_BYTES),
    ];
    let configs = BTreeMap::from(configs.map(|(key, value)| (key.to_owned(), value.to_owned())));

    match create(admin, NewTopic { configs, ..plain() }).await {
        // Retry without the size limit, because a managed cluster may forbid such a large value.
        Err(error) if error.kind() != ErrorKind::Retriable => create(admin, plain()).await,
        created => created,
    }
}

/// Best effort, because a user with Write permission may lack DescribeConfigs.
async fn is_topic_compacted(admin: &Admin, topic: &str) -> bool {
    let described = admin
        .describe_configs(&[ConfigResource::topic(topic)], None, false, false)
        .await;
    let mut entries = described.into_values().flatten().flatten();
    entries.any(|entry| {
        entry.name == "cleanup.policy"
            && entry.value.is_some_and(|policy| policy.contains("compact"))
    })
}
