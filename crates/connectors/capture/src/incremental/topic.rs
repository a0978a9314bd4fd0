//! Reads signals from a topic.
//!
//! Source: `KafkaSignalChannel`.
//!
//! Differs: it reads all partitions, and keeps its position among the connector's offsets. Debezium
//! commits it to a group that all connectors share, so one can make another miss a signal.

use std::time::Duration;

use ottla_client_core::{ClientConfig, ClientKind, Consumer, ConsumerRecord, TopicPartition};
use ottla_connect_api::{ConnectError, Result};

use super::config::{CONSUMER_PREFIX, signal_topic};
use super::signals::Signal;
use super::snapshots::Snapshots;

/// The retry backoff, and the interval for discovering new partitions.
const INTERVAL: Duration = Duration::from_secs(5);

/// Consumes signals until the task stops. Failures are only reported, as streaming can continue.
pub(super) async fn listen(snapshots: Snapshots) {
    let mut listener = Listener {
        topic: signal_topic(snapshots.config()),
        snapshots,
        has_seen_other_key: false,
    };
    let mut last = String::new();
    loop {
        let Err(error) = listener.follow().await;
        let message = format!("cannot read signals from {}: {error}", listener.topic);
        if message != last {
            listener.snapshots.warn(&message);
        }
        last = message;
        tokio::time::sleep(INTERVAL).await;
    }
}

struct Listener {
    snapshots: Snapshots,
    topic: String,
    has_seen_other_key: bool,
}

impl Listener {
    fn client_config(&self) -> Result<ClientConfig> {
        let config = self.snapshots.config();
        let mut properties = match config.optional("signal.kafka.bootstrap.servers") {
            Some(servers) => [("bootstrap.servers".to_owned(), servers.to_owned())].into(),
            None => self.snapshots.context().admin.clone(),
        };
        let defaults = [
            ("group.id", config.string("signal.kafka.groupId")),
            ("enable.auto.commit", "false"),
            ("auto.offset.reset", "earliest"),
            ("isolation.level", "read_committed"),
        ];
        properties.extend(defaults.map(|(key, value)| (key.to_owned(), value.to_owned())));
        properties.extend(config.with_prefix(CONSUMER_PREFIX));
        ClientConfig::builder(ClientKind::Consumer)
            .file(properties)
            .build()
            .map_err(ConnectError::config)
    }

    /// Consumes and applies signals until an error. Reassigns when the partition count changes.
    async fn follow(&mut self) -> Result<std::convert::Infallible> {
        let consumer = Consumer::new(&self.client_config()?)
            .await
            .map_err(ConnectError::failed)?;
        let mut positions = self.snapshots.signal_positions();
        let mut assigned = 0;

        loop {
            let count = consumer
                .partitions_for(&self.topic)
                .await
                .map_err(ConnectError::failed)?
                .partitions
                .len();

            if assigned != count {
                assigned = count;
                let partitions: Vec<_> = (0..count as i32)
                    .map(|number| TopicPartition::new(self.topic.clone(), number))
                    .collect();
                consumer.assign(partitions.clone());
                // Other partitions start at the group's offset, where Debezium stopped.
                for (partition, offset) in positions.iter().filter_map(|(number, offset)| {
                    Some((partitions.get(*number as usize)?, *offset))
                }) {
                    consumer
                        .seek(partition, offset)
                        .map_err(ConnectError::failed)?;
                }
            }

            for record in consumer
                .poll(INTERVAL)
                .await
                .map_err(ConnectError::failed)?
            {
                positions.insert(record.partition, record.offset + 1);
                let signal = self.signal(&record);
                self.snapshots.apply_topic_signal(signal, &positions);
            }
        }
    }

    /// Parses a record as a signal. Returns `None` if it has no value or its key is not
    /// `topic.prefix`.
    fn signal(&mut self, record: &ConsumerRecord) -> Option<Signal> {
        let prefix = self.snapshots.config().string("topic.prefix");
        let value = record.value.as_deref()?;
        let place = format!("{}-{}@{}", self.topic, record.partition, record.offset);
        let key = record.key.as_deref();
        if key == Some(prefix.as_bytes()) {
            return Some(Signal::from_topic_message(
                value,
                place,
                record.timestamp.max(0),
            ));
        }
        // Connectors may share the topic, so warn only once about another connector's signals.
        let is_mistake = key.is_none_or(|key| key == self.snapshots.context().connector.as_bytes());
        if is_mistake || !std::mem::replace(&mut self.has_seen_other_key, true) {
            self.snapshots.warn(&format!(
                "the signal {place} has no effect here: this connector's signals have the key \
                 {prefix}"
            ));
        }
        None
    }
}
