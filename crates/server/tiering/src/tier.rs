//! The tiering state that exists before the broker runs. It collects metadata and log changes, and
//! serves follower rebuilds. The replicas own it, so it has no reference to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};

use ottla_control_plane::config::tiering::TieringConfig;
use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::{ConfigResourceType, MetadataImage, TopicImage};
use ottla_log::metadata::publisher::Publisher;
use ottla_log::storage::log::continuation::RemoteEndState;
use ottla_replication::partition::Partition;
use ottla_replication::tier::{
    Confirmation, RemoteTier, SegmentEnd, is_tiered, may_be_switched_off,
};
use ottla_tiered_storage::list::ReplicaView;
use ottla_tiered_storage::{IndexType, RemoteError, SegmentMetadata};
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::lists::SegmentLists;
use super::marker_searches::MarkerSearches;
use super::status::TopicCounters;
use super::{Tiering, partition_key};

pub struct Tier {
    pub(super) settings: TieringConfig,
    pub(super) lists: SegmentLists,
    pub(super) updates: PendingUpdates,
    pub(super) running: OnceLock<Weak<Tiering>>,
    pub marker_searches: MarkerSearches,
    counters: Mutex<BTreeMap<String, TopicCounters>>,
}

#[derive(Default)]
pub(super) struct PendingUpdates {
    /// The dirty partitions, and whether all partitions are dirty.
    partitions: Mutex<(BTreeSet<TopicPartition>, bool)>,
    arrived: Notify,
    /// The tiered topics whose deletion this broker has just seen.
    pub(super) deleted_topics: Mutex<BTreeMap<Uuid, String>>,
    /// Notified when a topic with remote segments may have been deleted or restored.
    pub(super) topics_changed: Notify,
}

impl PendingUpdates {
    pub(super) fn wake(&self, names: impl IntoIterator<Item = TopicPartition>) {
        self.partitions.lock().0.extend(names);
        self.arrived.notify_one();
    }

    pub(super) fn wake_all(&self) {
        self.partitions.lock().1 = true;
        self.arrived.notify_one();
        self.topics_changed.notify_one();
    }

    pub(super) fn take(&self) -> (BTreeSet<TopicPartition>, bool) {
        std::mem::take(&mut *self.partitions.lock())
    }

    pub(super) async fn arrived(&self) {
        self.arrived.notified().await;
    }
}

impl Tier {
    pub fn new(settings: TieringConfig) -> Arc<Tier> {
        Arc::new(Tier {
            settings,
            lists: SegmentLists::default(),
            updates: PendingUpdates::default(),
            running: OnceLock::new(),
            marker_searches: MarkerSearches::default(),
            counters: Mutex::default(),
        })
    }

    pub(super) fn count(&self, topic: &str, count: impl FnOnce(&mut TopicCounters)) {
        count(self.counters.lock().entry(topic.to_owned()).or_default());
    }

    pub(super) fn counters(&self) -> BTreeMap<String, TopicCounters> {
        self.counters.lock().clone()
    }

    pub(super) fn forget_counters(&self, image: &MetadataImage) {
        self.counters
            .lock()
            .retain(|topic, _| image.topics.topic(topic).is_some());
    }

    pub(super) async fn download_end(
        &self,
        segment: &SegmentMetadata,
    ) -> Result<RemoteEndState, RemoteError> {
        let storage = &self.settings.storage;
        Ok(RemoteEndState {
            next_offset: segment.end_offset + 1,
            leader_epoch_checkpoint: storage.index(segment, IndexType::LeaderEpoch).await?,
            producer_snapshot: storage.index(segment, IndexType::ProducerSnapshot).await?,
        })
    }
}

impl RemoteTier for Tier {
    fn segment_end<'a>(
        &'a self,
        partition: &'a Partition,
        epoch: i32,
        offset: i64,
    ) -> SegmentEnd<'a> {
        Box::pin(async move {
            self.lists.ready(partition_key(partition)).await;
            let choice = Random::from_entropy().next_u64() as usize;
            let Some(segment) = self.lists.with(partition_key(partition), |list| {
                list.holding(epoch, offset, choice)
            })?
            else {
                return Ok(None);
            };
            let end = self.download_end(&segment).await;
            self.count(&segment.topic, |counters| {
                counters.rebuild_requests += 1;
                counters.rebuild_errors += u64::from(end.is_err());
            });
            end.map(Some).map_err(|error| error.to_string())
        })
    }

    fn confirm<'a>(
        &'a self,
        partition: &'a Partition,
        offset: i64,
        end: &'a RemoteEndState,
    ) -> Confirmation<'a> {
        Box::pin(async move {
            let tiering = self
                .running
                .get()
                .and_then(Weak::upgrade)
                .ok_or("this broker is not running")?;
            tiering.check_store(false).await?;

            let (epochs, log_end_offset) = (&end.epochs()?, end.next_offset);
            let spans = self.lists.with(partition_key(partition), |list| {
                let view = ReplicaView {
                    list,
                    epochs,
                    log_start_offset: offset,
                    local_log_start_offset: offset,
                    log_end_offset,
                    without: &[],
                };
                view.spans_covering(offset..log_end_offset)
            })?;

            let spans = spans.ok_or_else(|| {
                format!("not all records from offset {offset} on are listed as uploaded")
            })?;
            tiering
                .confirm(&spans)
                .await
                .1
                .map_err(|error| error.to_string())
        })
    }

    fn wake(&self, topic_partition: &TopicPartition) {
        self.updates.wake([topic_partition.clone()]);
    }
}

impl Publisher for Tier {
    fn name(&self) -> &str {
        "Tiering"
    }

    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let wake = |topic: &TopicImage| {
            self.updates.wake(
                topic
                    .partitions
                    .keys()
                    .map(|&index| TopicPartition::new(topic.name.clone(), index)),
            )
        };

        for topic in delta.deleted_topics() {
            wake(topic);
            if is_tiered(delta.image(), &topic.name)
                || may_be_switched_off(delta.image(), &topic.name)
            {
                self.updates
                    .deleted_topics
                    .lock()
                    .insert(topic.id, topic.name.clone());
            }
            self.updates.topics_changed.notify_one();
        }

        for (topic, changes) in delta.changed_topics() {
            self.updates.wake(
                changes
                    .partitions
                    .iter()
                    .map(|&index| TopicPartition::new(topic.name.clone(), index)),
            );
            if changes.created {
                self.updates.topics_changed.notify_one();
            }
        }

        for resource in delta.changed_configs() {
            match (resource.type_, image.topics.topic(&resource.name)) {
                (ConfigResourceType::Topic, Some(topic)) => wake(topic),
                (ConfigResourceType::Broker, _) => self.updates.wake_all(),
                _ => {}
            }
        }
    }
}
