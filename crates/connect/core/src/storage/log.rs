//! A compacted topic that a worker tails from the beginning and appends to.
//!
//! Source: `KafkaBasedLog`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::producer::partition_for_key;
use ottla_client_core::{
    Admin, ClientConfig, ClientError, ClientKind, Cluster, Consumer, ConsumerError, ConsumerRecord,
    discard_on_drop,
};
use ottla_client_core::{ErrorCode, Producer, ProducerRecord, TopicPartition};
use ottla_connect_api::{ConnectError, ErrorKind, Properties, Result};
use ottla_wire::common::clock::SystemClock;
use ottla_wire::common::uuid::Uuid;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tracing::warn;

use super::failure::client_failure;
use super::topic::InternalTopic;

/// The poll timeout while a caller waits for progress. It is short because a poll does not return
/// when it only passes a transaction marker.
const ACTIVE_POLL_TIMEOUT: Duration = Duration::from_millis(5);
const IDLE_POLL_TIMEOUT: Duration = Duration::from_secs(60);
const ERROR_BACKOFF: Duration = Duration::from_secs(1);

/// Must be below the herder's 30-second read timeout, which equals the client's default. The client
/// looks for a frozen leader's replacement only after a request times out.
const ADMIN_REQUEST_TIMEOUT_MS: &str = "10000";

const CONSUMER_CONFIG: &[(&str, &str)] = &[
    ("allow.auto.create.topics", "false"),
    ("auto.offset.reset", "earliest"),
    ("enable.auto.commit", "false"),
    ("isolation.level", "read_committed"),
];
/// One in-flight request keeps order without idempotence, which needs an ACL on old brokers.
const PRODUCER_CONFIG: &[(&str, &str)] = &[
    ("acks", "all"),
    ("enable.idempotence", "false"),
    ("linger.ms", "0"),
    ("max.in.flight.requests.per.connection", "1"),
];

/// A key, and its value. `None` removes the key.
pub(crate) type KeyValue = (Vec<u8>, Option<Vec<u8>>);

/// A log's client properties. The log adds what it needs, such as `acks=all` and `read_committed`.
#[derive(Clone)]
pub struct LogClients {
    pub admin: Properties,
    pub consumer: Properties,
    /// `None` if the log is only read, or written by another producer.
    pub producer: Option<Properties>,
}

/// A callback that receives records in partition order. It must not block.
pub(crate) type RecordCallback = Box<dyn FnMut(&[ConsumerRecord]) + Send>;

#[derive(Default)]
struct Progress {
    /// For each partition, the offset of the next record to apply.
    positions: Vec<i64>,
    /// The last poll error, unless the brokers were merely unreachable.
    refusal: Option<ConnectError>,
}

#[derive(Default)]
struct Shared {
    progress: watch::Sender<Progress>,
    /// Notified when somebody starts to wait for progress.
    watched: Notify,
}

/// Dropping it stops the reader and its clients. Unreachable brokers cause `Retriable` errors.
pub struct TopicLog {
    name: String,
    /// Zero if the brokers are older than topic ids.
    id: Uuid,
    partitions: Vec<TopicPartition>,
    admin: Admin,
    producer: Option<Producer>,
    shared: Arc<Shared>,
    reader: JoinHandle<()>,
}

impl TopicLog {
    /// Creates or validates the topic, and starts passing committed records to `apply` in the
    /// background. Use [`TopicLog::read_to_end`] to wait for them.
    pub async fn open(
        topic: &InternalTopic,
        clients: &LogClients,
        apply: RecordCallback,
    ) -> Result<TopicLog> {
        let name = topic.name.clone();
        let failed = |error: ClientError| {
            client_failure(
                format_args!("failed to open the topic {}", topic.name),
                &error,
            )
        };
        let mut admin = clients.admin.clone();
        admin
            .entry("request.timeout.ms".to_owned())
            .or_insert_with(|| ADMIN_REQUEST_TIMEOUT_MS.to_owned());

        let admin = Admin::connect(&config_with(ClientKind::Admin, &admin, &[])?)
            .await
            .map_err(failed)?;
        topic.ensure(&admin).await?;
        let (id, count) = id_and_partition_count(admin.cluster(), &name)
            .await
            .map_err(failed)?;
        let partitions: Vec<_> = (0..)
            .take(count)
            .map(|partition| TopicPartition::new(name.as_str(), partition))
            .collect();

        let producer = match &clients.producer {
            Some(properties) => Some(
                start_producer(&config_with(
                    ClientKind::Producer,
                    properties,
                    PRODUCER_CONFIG,
                )?)
                .await
                .map_err(failed)?,
            ),
            None => None,
        };

        let consumer = config_with(ClientKind::Consumer, &clients.consumer, CONSUMER_CONFIG)?;
        let consumer = Consumer::new(&consumer)
            .await
            .map_err(|error| read_failure(&name, error))?;

        // Use the admin client, because the consumer would log an offset reset for each partition.
        let positions = list_offsets(&admin, &partitions, OffsetSpec::Earliest)
            .await
            .map_err(failed)?;
        consumer.assign(partitions.iter().cloned());

        for (partition, position) in partitions.iter().zip(&positions) {
            consumer
                .seek(partition, *position)
                .map_err(|error| read_failure(&name, error))?;
        }

        let shared = Arc::new(Shared::default());
        shared
            .progress
            .send_modify(|progress| progress.positions = positions);
        let reader = tokio::spawn(run_consumer_loop(
            name.clone(),
            consumer,
            partitions.clone(),
            Arc::clone(&shared),
            apply,
        ));

        Ok(TopicLog {
            name,
            id,
            partitions,
            admin,
            producer,
            shared,
            reader,
        })
    }

    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Compares topic ids. Addresses are ambiguous, and cluster ids get copied from examples.
    pub fn is_same_topic(&self, other: &TopicLog) -> bool {
        !self.id.is_zero() && self.id == other.id
    }

    /// Waits until all records written before this call are applied. This includes waiting for open
    /// transactions, so the caller must apply a timeout.
    pub async fn read_to_end(&self) -> Result<()> {
        let ends = list_offsets(&self.admin, &self.partitions, OffsetSpec::Latest).await;
        let ends = ends.map_err(|error| {
            client_failure(
                format_args!("cannot find the end of the topic {}", self.name),
                &error,
            )
        })?;
        let is_at_end = |progress: &Progress| {
            progress
                .positions
                .iter()
                .zip(&ends)
                .all(|(position, end)| position >= end)
        };

        let mut progress = self.shared.progress.subscribe();
        self.shared.watched.notify_one();

        match progress
            .wait_for(|progress| progress.refusal.is_some() || is_at_end(progress))
            .await
        {
            Ok(progress) => progress.refusal.clone().map_or(Ok(()), Err),
            Err(closed) => Err(ConnectError::failed(closed)),
        }
    }

    /// Writes the records in order, and waits until all are acknowledged.
    pub async fn write(&self, records: &[KeyValue]) -> Result<()> {
        let producer = self.producer.as_ref().ok_or_else(|| {
            ConnectError::failed(format!("the topic {} was opened read-only", self.name))
        })?;
        send_all(producer, &self.name, self.partitions.len(), records)
            .await
            .map_err(|error| {
                client_failure(
                    format_args!("cannot write to the topic {}", self.name),
                    &error,
                )
            })
    }
}

impl Drop for TopicLog {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

/// Builds a client config in which `settings` override `properties`.
pub(super) fn config_with(
    kind: ClientKind,
    properties: &Properties,
    settings: &[(&str, &str)],
) -> Result<ClientConfig> {
    let builder = ClientConfig::builder(kind).file(properties.clone());
    settings
        .iter()
        .fold(builder, |builder, (key, value)| builder.flag(*key, *value))
        .build()
        .map_err(ConnectError::config)
}

/// Disables auto-creation, so a deleted topic does not return with the default `cleanup.policy`.
pub(super) async fn start_producer(config: &ClientConfig) -> Result<Producer, ClientError> {
    Producer::start(
        config,
        Cluster::connect(config, "connect").await?,
        AutoCreate::Never,
        SystemClock::shared(),
    )
    .map(discard_on_drop)
}

/// Builds a record with an explicit partition. A user's `partitioner.*` could otherwise scatter the
/// values of a key, and readers could not determine the latest.
pub fn partitioned_record<'a>(
    topic: &'a str,
    partitions: usize,
    (key, value): &'a KeyValue,
) -> ProducerRecord<'a> {
    let partition = Some(partition_for_key(key, partitions.max(1)));
    ProducerRecord {
        topic,
        partition,
        key: Some(key),
        value: value.as_deref(),
        ..Default::default()
    }
}

pub(super) async fn send_all(
    producer: &Producer,
    topic: &str,
    partitions: usize,
    records: &[KeyValue],
) -> Result<(), ClientError> {
    let mut deliveries = Vec::new();
    for record in records {
        deliveries.push(
            producer
                .send(partitioned_record(topic, partitions, record))
                .await?,
        );
    }
    for delivery in deliveries {
        delivery.wait().await?;
    }
    Ok(())
}

/// Retries, because a new topic's metadata takes a moment to reach the brokers.
async fn id_and_partition_count(
    cluster: &Cluster,
    name: &str,
) -> Result<(Uuid, usize), ClientError> {
    let mut attempts = cluster.attempts("finding the topic");
    loop {
        match cluster.topic(name, AutoCreate::Never).await {
            Ok(topic) => return Ok((topic.id, topic.partitions.len())),
            Err(error) => attempts.pause(error).await?,
        }
    }
}

/// End offsets include open transactions, because committed records may follow them.
async fn list_offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<Vec<i64>, ClientError> {
    let wanted = partitions
        .iter()
        .map(|partition| (partition.clone(), spec))
        .collect::<BTreeMap<_, _>>();
    let mut listed = admin
        .list_offsets(&wanted, IsolationLevel::ReadUncommitted)
        .await;
    partitions
        .iter()
        .map(|partition| {
            Ok(listed
                .remove(partition)
                .ok_or(ErrorCode::UnknownTopicOrPartition)??
                .offset)
        })
        .collect()
}

fn read_failure(topic: &str, error: ConsumerError) -> ConnectError {
    match error {
        ConsumerError::Client(error) => {
            client_failure(format_args!("cannot read the topic {topic}"), &error)
        }
        error => ConnectError::failed(format!("cannot read the topic {topic}: {error}")),
    }
}

/// Passes records to `apply` forever, and publishes the positions and any non-retriable error.
async fn run_consumer_loop(
    topic: String,
    consumer: Consumer,
    partitions: Vec<TopicPartition>,
    shared: Arc<Shared>,
    mut apply: RecordCallback,
) {
    loop {
        let is_watched = shared.progress.receiver_count() > 0;
        let timeout = if is_watched {
            ACTIVE_POLL_TIMEOUT
        } else {
            IDLE_POLL_TIMEOUT
        };
        let polled = tokio::select! {
            biased;
            polled = consumer.poll(timeout) => polled,
            () = shared.watched.notified() => Ok(Vec::new()),
        };

        match polled {
            Ok(records) => {
                if !records.is_empty() {
                    apply(&records);
                }
                shared.progress.send_modify(|progress| {
                    progress.refusal = None;
                    for (partition, position) in partitions.iter().zip(&mut progress.positions) {
                        if let Some(Ok(current)) = consumer.position(partition).now_or_never() {
                            *position = current;
                        }
                    }
                });
            }
            Err(error) => {
                let error = read_failure(&topic, error);
                if error.kind() != ErrorKind::Retriable
                    && shared.progress.borrow().refusal.as_ref() != Some(&error)
                {
                    warn!("{error}");
                    shared
                        .progress
                        .send_modify(|progress| progress.refusal = Some(error));
                }
                sleep(ERROR_BACKOFF).await;
            }
        }
    }
}
