//! Stores source offsets in the worker's file or topic, and in optional per-connector topics.
//!
//! A connector with its own topic falls back to the worker's offsets. Offsets are also mirrored to
//! the worker's topic, so that the connector can switch back.
//!
//! Source: `KafkaOffsetBackingStore`, `ConnectorOffsetBackingStore`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::{ClientKind, ConsumerRecord};
use ottla_connect_api::{ConnectError, Offsets, Result};
use ottla_connect_core::config::{ConnectorConfig, Mode, WorkerConfig};
use ottla_connect_core::storage::{Entries, InternalTopic, LogClients, MapFile, TopicLog};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::records::{Change, OffsetChanges, StoredOffsets, parse_key};

/// The timeout for reading or altering offsets. Reads wait for open transactions, whose default
/// timeout is one minute.
const TIMEOUT: Duration = Duration::from_secs(80);

type EntriesByConnector = Arc<Mutex<HashMap<String, Entries>>>;

/// The partition and the timestamp of the last record of each key.
#[derive(Default)]
struct LatestRecords(HashMap<Vec<u8>, (i32, i64)>);

impl LatestRecords {
    /// Adding partitions can move a key, so records in different partitions are ordered by
    /// timestamp.
    ///
    /// Differs: Java uses whichever record it reads last.
    fn is_newest(&mut self, key: &[u8], partition: i32, timestamp: i64) -> bool {
        match self.0.get_mut(key) {
            Some(last) if last.0 != partition && last.1 > timestamp => return false,
            Some(last) => *last = (partition, timestamp),
            None => _ = self.0.insert(key.to_vec(), (partition, timestamp)),
        }
        true
    }
}

enum OffsetBackend {
    File(MapFile),
    Topic {
        name: String,
        log: Box<TopicLog>,
        table: EntriesByConnector,
    },
}

impl OffsetBackend {
    /// Opens a backend that mirrors an offsets topic in memory.
    async fn topic(topic: &InternalTopic, clients: &LogClients) -> Result<OffsetBackend> {
        let table = EntriesByConnector::default();
        let shared = table.clone();
        let mut latest = LatestRecords::default();
        let apply = move |records: &[ConsumerRecord]| {
            let mut table = shared.lock();
            for record in records {
                let Some((key, (connector, _))) = record
                    .key
                    .as_deref()
                    .and_then(|key| Some((key, parse_key(key)?)))
                else {
                    continue;
                };

                if !latest.is_newest(key, record.partition, record.timestamp) {
                    continue;
                }

                let entries = table.entry(connector).or_default();
                match &record.value {
                    Some(value) => entries.insert(key.to_vec(), value.to_vec()),
                    None => entries.remove(key),
                };
            }
        };

        Ok(OffsetBackend::Topic {
            name: topic.name.clone(),
            log: Box::new(TopicLog::open(topic, clients, Box::new(apply)).await?),
            table,
        })
    }

    /// Returns this connector's entries, possibly along with other connectors' entries.
    async fn read(&self, connector: &str) -> Result<Entries> {
        match self {
            OffsetBackend::File(file) => file.read().await,
            OffsetBackend::Topic { name, log, table } => {
                let reason = "the brokers are unreachable, or a transaction in it is still open";
                timeout(TIMEOUT, log.read_to_end()).await.map_err(|_| {
                    ConnectError::retriable(format!("cannot read {name}: {reason}"))
                })??;
                Ok(table.lock().get(connector).cloned().unwrap_or_default())
            }
        }
    }

    async fn write(&self, changes: Vec<Change>, limit: Duration) -> Result<()> {
        match self {
            // No timeout: an abandoned write could still complete, and overwrite a later one.
            OffsetBackend::File(file) => file.write(changes).await,
            OffsetBackend::Topic { name, log, .. } => {
                let timeout_message = || {
                    format!(
                        "the brokers have not acknowledged a write to {name} within {} ms",
                        limit.as_millis()
                    )
                };
                timeout(limit, log.write(&changes))
                    .await
                    .map_err(|_| ConnectError::retriable(timeout_message()))?
            }
        }
    }
}

pub(crate) struct OffsetStore(OffsetBackend);

impl OffsetStore {
    pub(crate) async fn open(config: &WorkerConfig) -> Result<OffsetStore> {
        if config.mode() == Mode::Standalone {
            let file =
                MapFile::offsets_file(config.values().string("offset.storage.file.filename"));
            file.read().await?;
            return Ok(OffsetStore(OffsetBackend::File(file)));
        }

        let client = |kind| {
            let mut properties = config.client_properties(kind);
            properties.insert(
                "client.id".to_owned(),
                format!("{}-offsets", config.values().string("group.id")),
            );
            properties
        };

        let clients = LogClients {
            admin: client(ClientKind::Admin),
            consumer: client(ClientKind::Consumer),
            producer: Some(client(ClientKind::Producer)),
        };
        OffsetBackend::topic(&config.internal_topic("offset"), &clients)
            .await
            .map(OffsetStore)
    }

    /// Reads a connector's offsets from the global store only, which needs no config.
    pub(crate) async fn by_name(&self, connector: &str) -> Result<Offsets> {
        let mut stored = StoredOffsets::default();
        stored.add(connector, self.0.read(connector).await?);
        stored.offsets()
    }

    /// Opens a source's offset stores, creating its own offsets topic if configured.
    pub(crate) async fn of(
        &self,
        config: &ConnectorConfig,
        client_id: &str,
    ) -> Result<ConnectorOffsets<'_>> {
        let mut own = None;
        if let OffsetBackend::Topic { name, .. } = &self.0 {
            let (clients, named) = (
                config.clients().of_offsets(client_id)?,
                config.values.optional("offsets.storage.topic"),
            );
            let is_elsewhere = clients.admin.get("bootstrap.servers")
                != config.worker.values().originals().get("bootstrap.servers");

            // A transaction cannot span two clusters, so the offsets go where the records go.
            let has_own_topic = named.is_some_and(|own| own != name)
                || (is_elsewhere && (named.is_some() || config.worker.exactly_once()));
            if has_own_topic {
                let name = named.unwrap_or(name).to_owned();
                let topic = InternalTopic {
                    name,
                    key: "offsets.storage.topic",
                    ..config.worker.internal_topic("offset")
                };
                own = Some(OffsetBackend::topic(&topic, &clients).await?);
            }
        }

        let connector = config.values.string("name").to_owned();
        let write_limit = config.worker.values().millis("offset.flush.timeout.ms");
        Ok(ConnectorOffsets {
            connector,
            of_worker: &self.0,
            own,
            stored: StoredOffsets::default(),
            write_limit,
        })
    }
}

/// A connector's view of the global offset store and its own offsets topic.
pub(crate) struct ConnectorOffsets<'a> {
    connector: String,
    of_worker: &'a OffsetBackend,
    own: Option<OffsetBackend>,
    /// The result of the last read.
    stored: StoredOffsets,
    write_limit: Duration,
}

impl ConnectorOffsets<'_> {
    fn primary(&self) -> &OffsetBackend {
        self.own.as_ref().unwrap_or(self.of_worker)
    }

    /// Returns the primary offsets topic and its partition count, or `None` for a file.
    pub(crate) fn topic(&self) -> Option<(&str, usize)> {
        if let OffsetBackend::Topic { name, log, .. } = self.primary() {
            Some((name, log.partition_count()))
        } else {
            None
        }
    }

    async fn load(&mut self) -> Result<()> {
        let mut stored = StoredOffsets::default();
        stored.add(&self.connector, self.of_worker.read(&self.connector).await?);
        if let Some(own) = &self.own {
            stored.add(&self.connector, own.read(&self.connector).await?);
        }
        self.stored = stored;
        Ok(())
    }

    pub(crate) async fn read(&mut self) -> Result<Offsets> {
        self.load().await?;
        self.stored.offsets()
    }

    /// Fails early if the offsets file is not writable, which would cause duplicates on restart.
    pub(crate) async fn check_writable(&self) -> Result<()> {
        if let OffsetBackend::File(file) = self.primary() {
            file.write(Vec::new()).await
        } else {
            Ok(())
        }
    }

    pub(crate) fn records(&self, offsets: &Offsets) -> Vec<Change> {
        let mut changes = Vec::new();
        offsets.iter().for_each(|(partition, offset)| {
            self.stored
                .change(&self.connector, partition, Some(offset), &mut changes)
        });
        changes
    }

    pub(crate) async fn write(&self, offsets: &Offsets) -> Result<()> {
        self.primary()
            .write(self.records(offsets), self.write_limit)
            .await
    }

    /// Mirrors offsets to the worker's topic, unless it is the connector's own under another
    /// address. Mirror writes are not fenced, so a zombie could then overwrite its successor's
    /// offset.
    ///
    /// Differs: Java compares broker addresses, so it may mirror a topic into itself.
    pub(crate) async fn copy_to_worker(&self, offsets: &Offsets) -> Result<()> {
        match (&self.own, self.of_worker) {
            (Some(OffsetBackend::Topic { log: own, .. }), OffsetBackend::Topic { log, .. })
                if !own.is_same_topic(log) =>
            {
                self.of_worker
                    .write(self.records(offsets), self.write_limit)
                    .await
            }
            _ => Ok(()),
        }
    }

    /// Reads the stores, and returns `changes`, or deletions for all offsets if it is `None`.
    pub(crate) async fn plan(&mut self, changes: Option<OffsetChanges>) -> Result<OffsetChanges> {
        self.load().await?;
        Ok(changes.unwrap_or_else(|| {
            self.stored
                .partitions()
                .map(|partition| (partition.clone(), None))
                .collect()
        }))
    }

    pub(crate) async fn modify(&self, offsets: &OffsetChanges) -> Result<()> {
        let mut changes = Vec::new();
        offsets.iter().for_each(|(partition, offset)| {
            self.stored
                .change(&self.connector, partition, offset.as_ref(), &mut changes)
        });
        // Write the global store first. Otherwise a failure between the writes could resurrect an
        // offset that was deleted from the connector's topic.
        self.of_worker.write(changes.clone(), TIMEOUT).await?;
        if let Some(own) = &self.own {
            own.write(changes, TIMEOUT).await
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_order_the_records_of_a_key_only_across_partitions() {
        let mut places = LatestRecords::default();
        let taken = [(3, 20), (0, 10), (3, 15), (0, 16)]
            .map(|(partition, timestamp)| places.is_newest(b"k", partition, timestamp));
        assert_eq!(taken, [true, false, true, true]);
    }
}
