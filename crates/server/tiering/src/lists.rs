//! The remote segment list of each partition, built by consuming `__remote_log_metadata`. Sources:
//! `TopicBasedRemoteLogMetadataManager`, `ConsumerTask`.
//!
//! Invariant: the segment lists mirror the topic, and are reloaded if it is truncated, recreated or
//! repartitioned. Leaders can then repair missing entries before another broker needs them.
//!
//! Lock order: the remote segments of one partition of `__remote_log_metadata` come before its
//! progress and before tiering's pending updates.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::producer::partition_for_key;
use ottla_log::metadata::image::{MetadataImage, TopicImage};
use ottla_log::storage::log::{EARLIEST_TIMESTAMP, LATEST_TIMESTAMP};
use ottla_server_common::tasks::boxed;
use ottla_tiered_storage::SegmentMetadata;
use ottla_tiered_storage::list::SegmentList;
use ottla_tiered_storage::records::{Event, METADATA_TOPIC, partitioning_key};
use ottla_wire::common::backoff::Backoff;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::internal_topics::{Cursor, FetchResult, InternalTopics};
use super::status::QUIET_FAILURES;
use super::{Key, Tiering};
use crate::TieringError;

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
/// The number of failed fetches that are not logged, about three seconds of backoff.
const MAX_UNLOGGED_FAILURES: u32 = 8;
const RECORDS_PER_BATCH: usize = 250;

#[derive(Default)]
pub(super) struct SegmentLists {
    /// One shard per partition of `__remote_log_metadata`.
    shards: watch::Sender<Vec<Arc<Shard>>>,
    is_wanted: AtomicBool,
    wanted: Notify,
    creation_problem: Mutex<Option<String>>,
}

struct Shard {
    topic_id: Uuid,
    lists: Mutex<BTreeMap<Key, SegmentList>>,
    /// The shard's read progress. Updated only while the segment lists are locked.
    progress: watch::Sender<Progress>,
    problem: Mutex<Option<String>>,
}

#[derive(Clone, Copy)]
struct Progress {
    cursor: Cursor,
    /// The first end offset seen. The shard is ready once it has read this far.
    ready_at: Option<i64>,
}

impl Progress {
    fn is_ready(&self) -> bool {
        self.ready_at
            .is_some_and(|offset| self.cursor.next_offset >= offset)
    }
}

fn shard_of((topic_id, partition): Key, count: usize) -> i32 {
    partition_for_key(&partitioning_key(topic_id, partition), count)
}

pub(super) fn not_ready_error() -> TieringError {
    format!("{METADATA_TOPIC} has not been read yet").into()
}

impl SegmentLists {
    /// Requests the creation of `__remote_log_metadata` if it is missing.
    pub(super) fn want(&self) {
        if !self.is_wanted.swap(true, Ordering::AcqRel) {
            self.wanted.notify_one();
        }
    }

    fn shard(&self, key: Key) -> Option<Arc<Shard>> {
        let shards = self.shards.borrow();
        shards.get(shard_of(key, shards.len()) as usize).cloned()
    }

    /// Calls `look` with a partition's segment list. Fails if that is not loaded.
    pub(super) fn with<T>(
        &self,
        key: Key,
        look: impl FnOnce(&SegmentList) -> T,
    ) -> Result<T, TieringError> {
        let shard = self.shard(key).ok_or_else(not_ready_error)?;
        let lists = shard.lists.lock();
        if !shard.progress().is_ready() {
            return Err(not_ready_error());
        }
        Ok(look(lists.get(&key).unwrap_or(&SegmentList::default())))
    }

    /// Waits until a partition's list is loaded.
    pub(super) async fn ready(&self, key: Key) {
        loop {
            let mut replaced = self.shards.subscribe();
            match self.shard(key).map(|shard| shard.progress.subscribe()) {
                // The wait fails when the shard is replaced.
                Some(mut progress) => {
                    if progress.wait_for(Progress::is_ready).await.is_ok() {
                        return;
                    }
                }
                None => drop(replaced.changed().await),
            }
        }
    }

    /// Visits each loaded, non-empty segment list. Returns whether all are loaded.
    pub(super) fn each(&self, visit: &mut dyn FnMut(Key, &SegmentList)) -> bool {
        let shards = self.shards.borrow().clone();
        let ready: Vec<_> = shards
            .iter()
            .filter(|shard| shard.progress().is_ready())
            .collect();
        for shard in &ready {
            shard
                .lists
                .lock()
                .iter()
                .filter(|(_, list)| !list.is_empty())
                .for_each(|(key, list)| visit(*key, list));
        }
        !shards.is_empty() && ready.len() == shards.len()
    }

    /// Returns a sample of fully uploaded segments from existing topics. Fails if it found none
    /// while some lists are still loading.
    pub(super) fn samples(
        &self,
        image: &MetadataImage,
    ) -> Result<Vec<SegmentMetadata>, TieringError> {
        let mut samples = Vec::new();
        let are_all_loaded = self.each(&mut |(topic_id, _), list| {
            if samples.len() < 3 && image.topics.topic_by_id(topic_id).is_some() {
                samples.extend(list.last_finished());
            }
        });
        if are_all_loaded || !samples.is_empty() || image.topics.topic(METADATA_TOPIC).is_none() {
            Ok(samples)
        } else {
            Err(not_ready_error())
        }
    }

    /// Returns the offset up to which a partition of the topic is loaded.
    pub(super) fn loaded_until(&self, index: i32) -> i64 {
        self.shards
            .borrow()
            .get(index as usize)
            .map_or(0, |shard| shard.progress().cursor.next_offset)
    }

    pub(super) fn forget(&self, topic_id: Uuid) {
        let shards = self.shards.borrow().clone();
        for shard in shards {
            shard
                .lists
                .lock()
                .retain(|key, list| key.0 != topic_id || !list.is_empty());
        }
    }

    pub(super) fn problem(&self) -> Option<String> {
        let of_creation = self.creation_problem.lock().clone();
        of_creation.or_else(|| {
            self.shards
                .borrow()
                .iter()
                .find_map(|shard| shard.problem.lock().clone())
        })
    }
}

impl Shard {
    fn new(topic_id: Uuid, partition: i32) -> Arc<Shard> {
        let progress = watch::Sender::new(Progress {
            cursor: Cursor::new(partition, 0),
            ready_at: None,
        });
        Arc::new(Shard {
            topic_id,
            lists: Mutex::default(),
            progress,
            problem: Mutex::default(),
        })
    }

    fn progress(&self) -> Progress {
        *self.progress.borrow()
    }

    fn begin_again(&self, tiering: &Tiering, start_offset: i64) {
        let mut lists = self.lists.lock();
        self.progress.send_replace(Progress {
            cursor: Cursor::new(self.progress().cursor.partition, start_offset),
            ready_at: None,
        });
        tiering.tier.updates.wake(
            lists
                .iter()
                .map(|(key, list)| TopicPartition::new(list.topic(), key.1)),
        );
        lists.clear();
    }

    /// Applies fetched batches to the shard's lists. Once the shard is ready, wakes the tasks of
    /// the partitions whose lists have changed.
    fn apply(
        &self,
        tiering: &Tiering,
        shard_count: usize,
        bytes: &Bytes,
        high_watermark: i64,
    ) -> Result<(), TieringError> {
        let (mut lists, before) = (self.lists.lock(), self.progress());
        if bytes.is_empty() && before.is_ready() {
            return Ok(());
        }

        let mut progress = Progress {
            ready_at: before.ready_at.or(Some(high_watermark)),
            ..before
        };
        let index = before.cursor.partition;
        let mut changed = BTreeSet::<Key>::new();

        let advanced = progress.cursor.advance(bytes, &mut |record| match record
            .value
            .map_or(Ok(None), Event::decode)
        {
            Ok(Some(event)) => {
                let key = (event.segment.topic_id, event.segment.partition);
                // Like Kafka, ignore records that map to another partition after the count changed.
                if shard_of(key, shard_count) == index {
                    lists.entry(key).or_default().apply(&event);
                    changed.extend(before.is_ready().then_some(key));
                }
            }
            Ok(None) => {}
            Err(reason) => tiering.warnings.warn_limited(
                &format!(
                    "offset {} of {METADATA_TOPIC}-{index} is skipped",
                    record.offset
                ),
                &reason,
            ),
        });

        self.progress.send_replace(progress);
        if progress.is_ready() && !before.is_ready() {
            changed.extend(lists.keys().copied());
        }

        let updates = &tiering.tier.updates;
        let image = tiering.replicas.image();
        updates.wake(
            changed
                .iter()
                .map(|key| TopicPartition::new(lists[key].topic(), key.1)),
        );

        if changed
            .iter()
            .any(|key| image.topics.topic_by_id(key.0).is_none())
        {
            updates.topics_changed.notify_one();
        }

        advanced.map_err(|error| {
            format!(
                "{METADATA_TOPIC}-{index} cannot be read at offset {}: {error}",
                progress.cursor.next_offset
            )
            .into()
        })
    }
}

impl Tiering {
    /// Writes a partition's segment metadata events, and waits until its segment list reflects
    /// them.
    pub(super) async fn write(&self, mut events: Vec<Event>) -> Result<(), TieringError> {
        for batch in events.chunks_mut(RECORDS_PER_BATCH) {
            let (topic, shard) =
                self.topic_and_shard((batch[0].segment.topic_id, batch[0].segment.partition))?;
            let mut records = Vec::new();
            for event in batch {
                event.segment.broker_id = self.broker_id();
                event.segment.event_timestamp_ms = self.clock.now_ms();
                records.push((None, Some(event.encode()?)));
            }
            let end_offset = self
                .metadata_topic
                .append(&topic, shard.progress().cursor.partition, &records)
                .await?;
            self.read_up_to(shard, end_offset).await?;
        }
        Ok(())
    }

    /// Waits until a partition's segment list reflects all writes made before this call.
    pub(super) async fn catch_up_with_list(&self, key: Key) -> Result<(), TieringError> {
        let (topic, shard) = self.topic_and_shard(key)?;
        let end_offset = self
            .metadata_topic
            .offset(&topic, shard.progress().cursor.partition, LATEST_TIMESTAMP)
            .await?;
        self.read_up_to(shard, end_offset).await
    }

    fn topic_and_shard(&self, key: Key) -> Result<(Arc<TopicImage>, Arc<Shard>), TieringError> {
        let topic = self.metadata_topic.topic(METADATA_TOPIC)?;
        let shard = self
            .tier
            .lists
            .shard(key)
            .filter(|shard| shard.topic_id == topic.id)
            .ok_or_else(not_ready_error)?;
        Ok((topic, shard))
    }

    async fn read_up_to(&self, shard: Arc<Shard>, end_offset: i64) -> Result<(), TieringError> {
        let mut progress = shard.progress.subscribe();
        drop(shard);
        let has_ended = progress
            .wait_for(|progress| progress.cursor.next_offset >= end_offset || !progress.is_ready());
        let is_read = matches!(timeout(self.tier.settings.consume_wait, has_ended).await, Ok(Ok(it)) if it.is_ready());
        if is_read {
            Ok(())
        } else {
            Err(not_ready_error())
        }
    }
}

/// Creates `__remote_log_metadata` on demand, and runs one reader task per leader broker.
pub(super) async fn follow_metadata_topic(tiering: Arc<Tiering>) {
    let lists = &tiering.tier.lists;
    let mut readers = JoinSet::new();
    loop {
        let topic = tiering
            .metadata
            .image()
            .topics
            .topic(METADATA_TOPIC)
            .cloned();
        readers.shutdown().await;

        let mut shards = lists.shards.borrow().clone();
        let followed = shards.first().map(|shard| (shard.topic_id, shards.len()));
        let current = topic
            .as_ref()
            .map(|topic| (topic.id, topic.partition_count()));
        if followed != current {
            if !shards.is_empty() {
                tracing::warn!(
                    "{METADATA_TOPIC} was deleted or has more partitions; leaders will list their \
                     segments again from the store"
                );
            }

            shards = topic
                .iter()
                .flat_map(|topic| {
                    topic
                        .partitions
                        .keys()
                        .map(|&index| Shard::new(topic.id, index))
                })
                .collect();

            lists.shards.send_replace(shards.clone());
            tiering.tier.updates.wake_all();
        }

        let mut by_leader: BTreeMap<i32, Vec<Arc<Shard>>> = BTreeMap::new();
        if let Some(topic) = &topic {
            *lists.creation_problem.lock() = None;
            topic
                .partitions
                .values()
                .zip(shards)
                .for_each(|(partition, shard)| {
                    by_leader.entry(partition.leader).or_default().push(shard)
                });
            for shards in by_leader.into_values() {
                readers.spawn(boxed(read(Arc::clone(&tiering), Arc::clone(topic), shards)));
            }
        }

        let has_changed = |image: &MetadataImage| {
            image.topics.topic(METADATA_TOPIC).map(Arc::as_ptr) != topic.as_ref().map(Arc::as_ptr)
        };
        tokio::select! {
            biased;
            _ = tiering.metadata.wait_for(has_changed) => {}
            () = create(&tiering), if topic.is_none() => {}
        }
    }
}

/// Retries creating `__remote_log_metadata` until the future is dropped.
async fn create(tiering: &Tiering) {
    let lists = &tiering.tier.lists;
    let settings = &tiering.tier.settings;
    while !lists.is_wanted.load(Ordering::Acquire) {
        lists.wanted.notified().await;
    }

    let retention_ms = settings.retention_ms.to_string();
    let configs = [
        ("cleanup.policy", "delete"),
        ("retention.ms", retention_ms.as_str()),
    ];

    for failures in 0..u32::MAX {
        let created = tiering
            .metadata_topic
            .create(METADATA_TOPIC, settings.partitions, settings, &configs)
            .await;
        if let Some(problem) = created.err().filter(|_| failures >= QUIET_FAILURES) {
            tiering
                .warnings
                .warn_limited("failed to start tiered storage", &problem);
            *lists.creation_problem.lock() = Some(problem.to_string());
        }
        sleep(tiering.retry_backoff(failures.min(4))).await;
    }
}

/// Consumes the `__remote_log_metadata` partitions led by one broker.
async fn read(tiering: Arc<Tiering>, topic: Arc<TopicImage>, shards: Vec<Arc<Shard>>) {
    let topics = tiering.metadata_topic.detached();
    let mut failures = 0_u32;
    let mut waits = false;
    loop {
        let problem = read_once(&tiering, &topics, &topic, &shards, waits)
            .await
            .err();
        failures = if problem.is_some() {
            (failures + 1).min(MAX_UNLOGGED_FAILURES)
        } else {
            0
        };

        let problem = problem
            .filter(|_| failures == MAX_UNLOGGED_FAILURES)
            .map(String::from);
        shards
            .iter()
            .for_each(|shard| shard.problem.lock().clone_from(&problem));

        if let Some(problem) = problem {
            tiering
                .warnings
                .warn_limited("the list of remote segments cannot be read", &problem);
        }

        waits = failures == 0
            && shards
                .iter()
                .all(|shard| shard.progress().ready_at.is_some());
        if failures > 0 {
            sleep(RETRY_BACKOFF.exact(failures - 1)).await;
        }
    }
}

/// Fetches once for `shards`, which have the same leader. Applies all results, and returns the
/// first error.
async fn read_once(
    tiering: &Tiering,
    topics: &InternalTopics,
    topic: &TopicImage,
    shards: &[Arc<Shard>],
    waits: bool,
) -> Result<(), TieringError> {
    let cursors: Vec<Cursor> = shards.iter().map(|shard| shard.progress().cursor).collect();
    let mut outcome = Ok(());
    for (at, fetched) in topics
        .fetch(topic, &cursors, waits)
        .await?
        .into_iter()
        .enumerate()
    {
        let shard = &shards[at];
        let index = cursors[at].partition;
        let result = match fetched {
            Ok(FetchResult::Records {
                bytes,
                high_watermark,
            }) => {
                if !bytes.is_empty() {
                    // Yield, so that a long load does not starve client requests.
                    tokio::task::yield_now().await;
                }
                shard.apply(tiering, topic.partition_count(), &bytes, high_watermark)
            }
            Ok(FetchResult::Truncated) => topics
                .offset(topic, index, EARLIEST_TIMESTAMP)
                .await
                .map(|start_offset| {
                    tracing::info!(
                        "{METADATA_TOPIC}-{index} was truncated, so it is read from offset \
                         {start_offset}"
                    );
                    shard.begin_again(tiering, start_offset);
                }),
            Err(problem) => Err(problem),
        };
        outcome = outcome.and(result);
    }

    outcome
}
