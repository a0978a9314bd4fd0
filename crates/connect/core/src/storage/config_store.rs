//! Stores connector and task configs in memory (standalone) or in the config topic (distributed).
//!
//! Invariant: only a record that was read back changes the state, so all workers see the same
//! changes in the same order.
//!
//! Source: `KafkaConfigBackingStore`, `MemoryConfigBackingStore`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_client_core::{ClientConfig, ClientError, ClientKind, ConsumerRecord, Producer};
use ottla_connect_api::{ConnectError, Result};
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::Value;
use tokio::sync::{Mutex, OwnedMutexGuard, mpsc, watch};
use tracing::warn;

use super::config_record::{ConfigRecord, RestartRequest};
use super::config_state::{ConfigState, Revision};
use super::failure::client_failure;
use super::log::{KeyValue, LogClients, TopicLog, config_with, send_all, start_producer};
use super::topic::InternalTopic;

/// A short timeout, because a killed leader's open transaction blocks workers reading to the end.
const TXN_PRODUCER_CONFIG: &[(&str, &str)] = &[
    ("acks", "all"),
    ("enable.idempotence", "true"),
    ("transaction.timeout.ms", "10000"),
];

/// A one-time event for the worker. Records written before startup raise no events.
pub enum ConfigEvent {
    Restart(RestartRequest),
    LogLevel {
        logger: String,
        level: String,
    },
    /// The config topic has lost records that this worker already read.
    LostRecords,
}

struct Reader {
    state: watch::Sender<Arc<ConfigState>>,
    notices: mpsc::UnboundedSender<ConfigEvent>,
    has_caught_up: AtomicBool,
}

impl Reader {
    fn apply(&self, state: &mut ConfigState, revision: Revision, record: ConfigRecord) {
        match record.clone() {
            ConfigRecord::Restart(request) => self.notify(ConfigEvent::Restart(request)),
            ConfigRecord::LogLevel { logger, level } => {
                self.notify(ConfigEvent::LogLevel { logger, level })
            }
            _ => {}
        }
        state.apply(revision, record);
    }

    fn notify(&self, notice: ConfigEvent) {
        if self.has_caught_up.load(Ordering::Acquire) {
            let _ = self.notices.send(notice);
        }
    }

    /// Applies one record of the config topic to `state`, or reports lost records if its offset is
    /// before the current revision.
    fn read(&self, state: &mut ConfigState, record: &ConsumerRecord) {
        if record.offset < state.revision {
            return self.notify(ConfigEvent::LostRecords);
        }

        let key = String::from_utf8_lossy(record.key.as_deref().unwrap_or_default());
        let value = record
            .value
            .as_deref()
            .map_or(Ok(Value::Null), serde_json::from_slice);

        // Like Java, advance the revision for every valid JSON record, so that all workers agree.
        if value.is_ok() {
            state.revision = record.offset + 1;
        }

        match value
            .ok()
            .and_then(|value| ConfigRecord::decode(&key, &value))
        {
            Some(decoded) => self.apply(state, record.offset + 1, decoded),
            None => warn!(
                "skipping the record at offset {} of the topic {}, which is not one of Connect's",
                record.offset, record.topic
            ),
        }
    }
}

struct Topic {
    name: String,
    log: TopicLog,
    /// The leader's producer config, if config writes are transactional.
    transactional: Option<ClientConfig>,
}

/// The transactional producer, and the term of leadership in which it fenced its predecessors.
type LeaderProducer = Option<(u64, Producer)>;

pub struct ConfigStore {
    reader: Arc<Reader>,
    topic: Option<Topic>,
    claim: Arc<Mutex<LeaderProducer>>,
}

impl ConfigStore {
    pub fn in_memory(notices: mpsc::UnboundedSender<ConfigEvent>) -> ConfigStore {
        let reader = Arc::new(Reader {
            state: watch::Sender::default(),
            notices,
            has_caught_up: AtomicBool::new(true),
        });
        ConfigStore {
            reader,
            topic: None,
            claim: Arc::default(),
        }
    }

    /// Creates or validates the topic, and reads to the end. With a transactional id, the leader
    /// uses transactions, which fences previous leaders.
    pub async fn open(
        topic: &InternalTopic,
        clients: &LogClients,
        transactional_id: Option<&str>,
        notices: mpsc::UnboundedSender<ConfigEvent>,
    ) -> Result<ConfigStore> {
        let leader_producer_config = |(id, properties)| {
            config_with(
                ClientKind::Producer,
                properties,
                &[TXN_PRODUCER_CONFIG, &[("transactional.id", id)]].concat(),
            )
        };

        let transactional = transactional_id
            .zip(clients.producer.as_ref())
            .map(leader_producer_config)
            .transpose()?;
        let reader = Arc::new(Reader {
            state: watch::Sender::default(),
            notices,
            has_caught_up: AtomicBool::new(false),
        });
        let log_reader = Arc::clone(&reader);
        let apply = move |records: &[ConsumerRecord]| {
            log_reader.state.send_modify(|state| {
                records
                    .iter()
                    .for_each(|record| log_reader.read(Arc::make_mut(state), record))
            });
        };

        let log = TopicLog::open(topic, clients, Box::new(apply)).await?;
        if log.partition_count() != 1 {
            return Err(ConnectError::config(format!(
                "the topic {}, set by {}, has {} partitions, but a config topic must have exactly \
                 one; name another topic, or delete this one if it is empty",
                topic.name,
                topic.key,
                log.partition_count()
            )));
        }

        log.read_to_end().await?;
        reader.has_caught_up.store(true, Ordering::Release);

        Ok(ConfigStore {
            reader,
            topic: Some(Topic {
                name: topic.name.clone(),
                log,
                transactional,
            }),
            claim: Arc::default(),
        })
    }

    pub fn snapshot(&self) -> Arc<ConfigState> {
        Arc::clone(&self.reader.state.borrow())
    }

    pub fn subscribe(&self) -> watch::Receiver<Arc<ConfigState>> {
        self.reader.state.subscribe()
    }

    /// Reads to the end of the topic and returns the state. The caller must apply a timeout.
    pub async fn refresh(&self) -> Result<Arc<ConfigState>> {
        if let Some(topic) = &self.topic {
            topic.log.read_to_end().await?;
        }
        Ok(self.snapshot())
    }

    /// Writes records that do not require leadership, and reads them back.
    pub async fn write(&self, records: Vec<ConfigRecord>) -> Result<()> {
        match &self.topic {
            Some(topic) => topic.log.write(&encode(&records)).await?,
            None => self.reader.state.send_modify(|state| {
                let state = Arc::make_mut(state);
                records
                    .into_iter()
                    .for_each(|record| self.reader.apply(state, state.revision + 1, record));
            }),
        }
        self.refresh().await.map(drop)
    }

    pub async fn writer(self: &Arc<ConfigStore>) -> Writer {
        Writer {
            store: Arc::clone(self),
            claim: Arc::clone(&self.claim).lock_owned().await,
        }
    }
}

/// The leader's write lock, held while it checks and then changes the state.
pub struct Writer {
    store: Arc<ConfigStore>,
    claim: OwnedMutexGuard<LeaderProducer>,
}

impl Writer {
    /// Fences the producers of earlier leaders, once in each term, and returns the latest state.
    pub async fn claim(&mut self, term: u64) -> Result<Arc<ConfigState>> {
        if let Some(Topic {
            name,
            transactional: Some(config),
            ..
        }) = &self.store.topic
            && self
                .claim
                .as_ref()
                .is_none_or(|(claimed, _)| *claimed != term)
        {
            let failed = |error| {
                client_failure(
                    format_args!("failed to claim write access to the topic {name}"),
                    &error,
                )
            };
            *self.claim = None;
            let producer = start_producer(config).await.map_err(failed)?;
            producer.init_transactions().await.map_err(failed)?;
            *self.claim = Some((term, producer));
        }

        self.store.refresh().await
    }

    /// Writes the batches sequentially, then reads them back. Continues if the caller is cancelled,
    /// because an open transaction would block all workers' readers.
    pub async fn write(mut self, batches: Vec<Vec<ConfigRecord>>) -> Result<()> {
        let writing = tokio::spawn(async move {
            let store = Arc::clone(&self.store);
            if let Some(Topic {
                name,
                transactional: Some(_),
                ..
            }) = &store.topic
            {
                return self.write_claimed(name, &encode(&batches.concat())).await;
            }
            for batch in batches.into_iter().filter(|batch| !batch.is_empty()) {
                self.store.write(batch).await?;
            }
            Ok(())
        });
        writing.await.map_err(ConnectError::failed)?
    }

    /// Writes the records in a transaction, and reads them back.
    async fn write_claimed(&mut self, topic: &str, records: &[KeyValue]) -> Result<()> {
        let revision = self.store.snapshot().revision;
        let mut may_retry = true;
        loop {
            let (term, producer) = self
                .claim
                .take()
                .ok_or_else(|| ConnectError::failed("this worker is not the leader"))?;
            let Err(error) = write_in_transaction(&producer, topic, records).await else {
                *self.claim = Some((term, producer));
                return self.store.refresh().await.map(drop);
            };
            // If the producer is fenced, the brokers have already aborted.
            let _ = producer.abort_transaction().await;

            // The brokers forget an idle transactional id. The caller's checks still hold after a
            // new claim, unless another leader has written meanwhile.
            let is_expired = may_retry && error.is(ErrorCode::InvalidProducerIdMapping);
            if !is_expired || self.claim(term).await?.revision != revision {
                return Err(client_failure(
                    format_args!("cannot write to the topic {topic}"),
                    &error,
                ));
            }
            may_retry = false;
        }
    }
}

fn encode(records: &[ConfigRecord]) -> Vec<KeyValue> {
    records.iter().map(ConfigRecord::encode).collect()
}

async fn write_in_transaction(
    producer: &Producer,
    topic: &str,
    records: &[KeyValue],
) -> Result<(), ClientError> {
    producer.begin_transaction()?;
    send_all(producer, topic, 1, records).await?;
    producer.commit_transaction().await
}
