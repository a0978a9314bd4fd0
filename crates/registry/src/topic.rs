//! Creates and checks the `_schemas` topic, and applies its records to the store.
//!
//! Invariant: a record is applied to the store before [`ReaderProgress`] advances past it.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use ottla_client_core::admin::NewTopic;
use ottla_client_core::{Cluster, CompactedTopic, ErrorCode, ReadError, ReadPosition};
use ottla_wire::common::escape::shell_word;
use ottla_wire::protocol::batch::{BatchHeader, Record, increment_sequence};
use parking_lot::RwLock;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, warn};

use crate::config::Config;
use crate::store::Store;

/// The producer id shared by all instances: "ottla" in ASCII, far above broker-assigned ids.
pub(crate) const PRODUCER_ID: i64 = 0x6f74_746c_6100_0000;
const FETCH_MAX_WAIT: Duration = Duration::from_secs(5);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// How long lookups skip catching up after a catch-up times out.
const CATCH_UP_BACKOFF: Duration = Duration::from_secs(5);
/// The number of recent batches kept so that a writer can verify its own write.
const REMEMBERED_BATCHES: usize = 16;
/// The maximum number of skipped records to log. Further skips are only counted.
const MAX_LOGGED_SKIPS: u64 = 100;

/// The producer epoch and the first sequence number of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EpochSequence {
    pub(crate) epoch: i16,
    pub(crate) sequence: i32,
}

#[derive(Debug, Default)]
pub(crate) struct ReaderProgress {
    /// The offset of the next record.
    pub(crate) offset: i64,
    /// The epoch and sequence number expected for the next batch from [`PRODUCER_ID`].
    pub(crate) next_stamp: EpochSequence,
    /// The first offset and the [`digest`] of the last batches of [`PRODUCER_ID`].
    pub(crate) batches: VecDeque<(i64, u64)>,
    pub(crate) fetch_error: Option<String>,
    /// Whether the reader has stopped permanently because of `fetch_error`.
    pub(crate) is_broken: bool,
}

/// Hashes a batch's records, so that a writer can recognize its own batch when reading it back.
pub(crate) fn digest<'a>(records: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>) -> u64 {
    let mut hasher = DefaultHasher::new();
    records.for_each(|record| record.hash(&mut hasher));
    hasher.finish()
}

pub(crate) struct Topic {
    pub(crate) cluster: Cluster,
    pub(crate) log: CompactedTopic,
    pub(crate) store: RwLock<Store>,
    pub(crate) progress: watch::Sender<ReaderProgress>,
    pub(crate) skipped: AtomicU64,
    /// The result of the last catch-up, shared by all callers that arrived before this time.
    caught_up: Mutex<(Instant, bool)>,
}

impl Topic {
    /// Creates or checks the topic, and reads it to its end.
    pub(crate) async fn load(
        cluster: Cluster,
        config: &Config,
    ) -> anyhow::Result<(Topic, ReadPosition)> {
        let name = &config.topic.name;
        let log = CompactedTopic::open(&cluster, NewTopic::clone(&config.topic))
            .await
            .map_err(|error| {
                let is_denied = error.is(ErrorCode::TopicAuthorizationFailed);
                let advice = if is_denied {
                    "; allow this user Read, Write and DescribeConfigs on it, and Create if it is \
                     new"
                } else {
                    ""
                };
                anyhow!(
                    "cannot open the topic {name}: {}{advice}",
                    error.to_string().trim_end_matches('.')
                )
            })?;

        if log.is_new {
            info!(
                "created the topic {name} with the replication factor {}; ids begin at 1",
                log.replication_factor
            );
        } else if config.validates_topic {
            check_topic_config(&log).await?;
        }

        if let Some(wanted) = config
            .topic
            .replication_factor
            .filter(|wanted| usize::from(wanted.unsigned_abs()) > log.replication_factor)
        {
            let replicas = log.replication_factor;
            let text =
                format!("the topic {name} has the replication factor {replicas}, not {wanted}");
            match cluster.metadata().brokers.len() {
                1 => info!("{text}, because the cluster has one broker"),
                _ => warn!("{text}; kafka-reassign-partitions adds replicas"),
            }
        }

        let store = RwLock::new(Store::new(config.settings.clone()));
        let caught_up = Mutex::new((Instant::now(), false));
        let topic = Topic {
            cluster,
            log,
            store,
            progress: watch::Sender::default(),
            skipped: AtomicU64::new(0),
            caught_up,
        };

        let mut position = ReadPosition::default();
        let mut attempts = topic.cluster.attempts("reading");
        while !position.is_at_end() {
            match topic.read(&mut position, Duration::ZERO).await {
                Ok(()) => attempts = topic.cluster.attempts("reading"),
                Err(ReadError::Unavailable(error)) => attempts
                    .pause(error)
                    .await
                    .with_context(|| format!("cannot read the topic {name}"))?,
                Err(broken) => bail!("the topic {name} {broken}"),
            }
        }

        if position.start() > 0 {
            topic.warn_of_deletion(position.start());
        }

        Ok((topic, position))
    }

    pub(crate) fn name(&self) -> &str {
        &self.log.partition.topic
    }

    fn warn_of_deletion(&self, start: i64) {
        warn!(
            "the topic {} begins at offset {start}; if retention or kafka-delete-records has \
             removed schemas, import them again from a backup or from a running instance, or their \
             ids may be given again",
            self.name()
        );
    }

    /// Tails the topic and applies new records. Returns only if already-read records were lost.
    pub(crate) async fn follow(&self, mut position: ReadPosition) {
        let name = self.name();
        let mut failures = 0_u32;
        loop {
            let start = position.start();
            let max_wait = if failures == 0 {
                FETCH_MAX_WAIT
            } else {
                Duration::ZERO
            };
            match self.read(&mut position, max_wait).await {
                Ok(()) => {
                    if position.start() > start {
                        self.warn_of_deletion(position.start());
                    }
                    if std::mem::take(&mut failures) > 0 {
                        info!("resumed reading the topic {name}");
                        self.progress
                            .send_modify(|progress| progress.fetch_error = None);
                    }
                }
                Err(ReadError::Unavailable(error)) => {
                    let fetch_error = match error.is(ErrorCode::UnknownTopicOrPartition) {
                        true => format!("the topic {name} does not exist any more"),
                        false => format!("cannot read the topic {name}: {error}"),
                    };
                    // Ignore the first two failures, often just a partition leader change.
                    if failures == 2 {
                        warn!("{fetch_error}; look-ups continue from memory");
                    }
                    self.progress
                        .send_modify(|progress| progress.fetch_error = Some(fetch_error));
                    sleep(self.cluster.backoff().pause(failures)).await;
                    failures = failures.saturating_add(1);
                }
                Err(broken) => {
                    let fetch_error = format!(
                        "the topic {name} {broken}. This instance still answers look-ups from \
                         memory, but refuses changes, because ids could be given twice. Save its \
                         schemas before you restart it, and then import them"
                    );
                    error!("{fetch_error}");
                    return self.progress.send_modify(|progress| {
                        progress.fetch_error = Some(fetch_error);
                        progress.is_broken = true;
                    });
                }
            }
        }
    }

    async fn read(&self, position: &mut ReadPosition, wait: Duration) -> Result<(), ReadError> {
        self.log
            .read(position, wait, &mut |header, records| {
                self.apply(header, records)
            })
            .await
    }

    /// Applies a batch to the store, and then publishes the reader's progress.
    fn apply(&self, header: &BatchHeader, records: &[Record]) {
        let mut store = self.store.write();
        for record in records {
            let applied = store.apply(
                record.key.as_deref().unwrap_or_default(),
                record.value.as_deref(),
                record.offset,
                record.timestamp,
            );
            if let Err(skip) = applied
                && self.skipped.fetch_add(1, Ordering::Relaxed) < MAX_LOGGED_SKIPS
            {
                warn!("{}: {skip}", self.name());
            }
        }

        drop(store);
        self.progress.send_modify(|progress| {
            progress.offset = header.next_offset();
            if header.producer_id == PRODUCER_ID {
                progress.next_stamp = EpochSequence {
                    epoch: header.producer_epoch,
                    sequence: increment_sequence(header.last_sequence(), 1),
                };
                let contents = records.iter().map(|record| {
                    (
                        record.key.as_deref().unwrap_or_default(),
                        record.value.as_deref(),
                    )
                });
                if progress.batches.len() == REMEMBERED_BATCHES {
                    progress.batches.pop_front();
                }

                progress
                    .batches
                    .push_back((header.base_offset, digest(contents)));
            }
        });
    }

    /// Returns why the reader has stopped, if it has.
    pub(crate) fn broken(&self) -> Option<String> {
        let progress = self.progress.borrow();
        progress.fetch_error.clone().filter(|_| progress.is_broken)
    }

    /// Waits until the store has all records before `offset`, or the reader has stopped.
    pub(crate) async fn wait_for_offset(&self, offset: i64) {
        let _ = self
            .progress
            .subscribe()
            .wait_for(|progress| progress.offset >= offset || progress.is_broken)
            .await;
    }

    /// Waits until the store has caught up to the topic's current high watermark.
    pub(crate) async fn wait_for_end(&self) -> Result<(), ReadError> {
        let offset = self.progress.borrow().offset;
        self.wait_for_offset(self.log.end(offset).await?).await;
        Ok(())
    }

    /// Like [`Topic::wait_for_end`], but shared and with a short timeout. Returns `true` on
    /// success.
    pub(crate) async fn catch_up(&self) -> bool {
        let called = Instant::now();
        if self.progress.borrow().fetch_error.is_some() {
            return false;
        }
        let mut last = self.caught_up.lock().await;
        // Reuse the result of an attempt that began after this call, or that is backing off.
        let (valid_until, _) = *last;
        if valid_until <= called {
            let began = Instant::now();
            *last = match timeout(CATCH_UP_TIMEOUT, self.wait_for_end()).await {
                Ok(reached) => (began, reached.is_ok()),
                Err(_) => (Instant::now() + CATCH_UP_BACKOFF, false),
            };
        }
        let (_, succeeded) = *last;
        succeeded
    }
}

/// Rejects a topic whose configuration could cause schemas to be deleted.
async fn check_topic_config(log: &CompactedTopic) -> anyhow::Result<()> {
    let name = &log.partition.topic;
    if log.partitions != 1 {
        bail!(
            "the topic {name} has {} partitions, but must have exactly one; delete the topic if it \
             is empty, or set kafkastore.topic to another",
            log.partitions
        );
    }

    let policy = log.cleanup_policy().await.with_context(|| {
        format!("cannot read the config of the topic {name} (it needs DescribeConfigs)")
    })?;
    if policy.split(',').any(|policy| policy.trim() != "compact") {
        bail!(
            "the topic {name} has cleanup.policy={policy}, so the brokers would delete old \
             schemas; change it with: ottla configs --alter --topic {} --add-config \
             cleanup.policy=compact --yes",
            shell_word(name)
        );
    }

    Ok(())
}
