//! Finds out what the bucket has of one partition, and so where its restored log starts and ends.

use bytes::Bytes;
use futures_util::FutureExt;
use ottla_log::storage::inspect::snapshot_producers;
use ottla_wire::common::topic_name;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;

use super::cluster::{Backup, Position};
use super::format::stored;
use super::logs::{Index, Producer};
use super::store::{Result, Store, failed, side_by_side};
use crate::{History, IndexType, ListedSegment};

/// More elections than the old cluster can have held since its last backup.
const EPOCH_STEP: i32 = 1_000_000;
/// The leader epochs with which a restored partition may begin.
pub(super) const EPOCHS: std::ops::Range<i32> = 0..i32::MAX - EPOCH_STEP;

/// Which manifests of a tiered partition are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Manifests {
    /// This also finds holes.
    All,
    /// Only the last few, unless they leave a doubt about the end.
    Last,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct RestoredPartition {
    pub topic: String,
    pub topic_id: Uuid,
    pub partition: i32,
    /// Above all that the old cluster has used.
    pub leader_epoch: i32,
    pub log_start_offset: i64,
    /// The offset after the last restored record. Markers of open transactions may follow.
    pub end_offset: i64,
    /// The number of offsets that the old cluster is known to have had and the bucket lacks.
    pub lost_offsets: i64,
    /// The bucket has all that was written before this time.
    pub(super) complete_until_ms: i64,
    pub(super) producers: Vec<Producer>,
    /// The leader epochs and the producer snapshot of the last tiered segment.
    pub(super) tiered: Option<(Bytes, Bytes)>,
    pub(super) index: Option<Index>,
    /// Whether the topic is neither tiered nor compacted.
    pub is_only_local: bool,
    pub warnings: Vec<String>,
}
stored!(
    RestoredPartition: topic, topic_id, partition, leader_epoch, log_start_offset, end_offset, lost_offsets, complete_until_ms, producers,
    tiered, index, is_only_local, warnings
);

/// A partition as the metadata has it.
pub(super) struct Wanted {
    pub(super) name: TopicPartition,
    pub(super) topic_id: Uuid,
    pub(super) leader_epoch: i32,
    pub(super) is_tiered: bool,
}

pub(super) fn is_tiered(topic: &str, configs: &[(String, String)]) -> bool {
    !topic_name::is_internal(topic)
        && configs.iter().any(|(name, value)| name == "remote.storage.enable" && value.trim().eq_ignore_ascii_case("true"))
}

pub(super) async fn survey(store: &Store, backup: &Backup, wanted: Vec<Wanted>, manifests: Manifests) -> Result<Vec<RestoredPartition>> {
    let parts = wanted.into_iter().map(|wanted| survey_one(store, backup, wanted, manifests).boxed()).collect();
    side_by_side(if manifests == Manifests::All { 8 } else { 32 }, parts).await
}

async fn survey_one(store: &Store, backup: &Backup, wanted: Wanted, manifests: Manifests) -> Result<RestoredPartition> {
    let (topic_id, partition) = (wanted.topic_id, wanted.name.partition);
    let known = backup.positions.get(&(topic_id, partition)).copied();
    let (position_ms, position) = known.unwrap_or_default();
    let mut restored = RestoredPartition {
        topic: wanted.name.topic,
        topic_id,
        partition,
        leader_epoch: wanted.leader_epoch.max(position.leader_epoch),
        log_start_offset: position.log_start_offset,
        is_only_local: !wanted.is_tiered && known.is_some() && !position.is_compacted,
        ..RestoredPartition::default()
    };
    if wanted.is_tiered {
        restored.take_segments(store, position, manifests).await?;
    } else if !restored.is_only_local
        && let Some(index) = Index::load(store, topic_id, partition, &mut restored.warnings).await?
    {
        restored.take_index(index);
    }
    if known.is_none() && restored.end_offset == 0 {
        restored
            .warnings
            .push(format!("no broker has backed up where {} ends, so its empty partitions may have had records", restored.topic));
    }
    restored.lost_offsets = position.high_watermark.saturating_sub(restored.end_offset.max(restored.log_start_offset)).max(0);
    if restored.lost_offsets == 0 {
        restored.complete_until_ms = restored.complete_until_ms.max(position_ms);
    }
    if restored.end_offset <= restored.log_start_offset {
        // An empty log goes on after the lost records, so that their offsets are not used again.
        let end_offset = restored.log_start_offset.max(position.high_watermark);
        restored =
            RestoredPartition { log_start_offset: end_offset, end_offset, producers: Vec::new(), tiered: None, index: None, ..restored };
    }
    let leader_epoch = restored.leader_epoch.checked_add(EPOCH_STEP).filter(|epoch| EPOCHS.contains(epoch));
    restored.leader_epoch = leader_epoch.ok_or_else(|| failed(format!("{} has used up its leader epochs", restored.name())))?;
    Ok(restored)
}

impl RestoredPartition {
    pub fn name(&self) -> TopicPartition {
        TopicPartition::new(self.topic.clone(), self.partition)
    }

    /// Returns `tiered`, `backup` or `none`.
    pub fn source(&self) -> &'static str {
        match (&self.tiered, &self.index) {
            (Some(_), _) => "tiered",
            (None, Some(_)) => "backup",
            (None, None) => "none",
        }
    }

    /// Returns where a group goes on that had come to `offset`.
    pub(super) fn fit(&self, offset: i64) -> i64 {
        if offset >= 0 && self.log_start_offset == self.end_offset { self.end_offset } else { offset.min(self.end_offset) }
    }

    fn take_index(&mut self, mut index: Index) {
        self.leader_epoch = self.leader_epoch.max(index.last_epoch);
        self.log_start_offset = self.log_start_offset.max(index.log_start_offset);
        self.end_offset = index.end_offset;
        self.complete_until_ms = index.max_timestamp.min(index.time_ms);
        self.producers = std::mem::take(&mut index.producers);
        self.index = Some(index);
    }

    async fn take_segments(&mut self, store: &Store, position: Position, manifests: Manifests) -> Result<()> {
        let storage = &store.storage;
        let mut listed = storage.list_partition(&self.topic, self.topic_id, self.partition).await?;
        listed.retain(|segment| segment.is_whole);
        let Some(first) = listed.first() else { return Ok(()) };
        self.log_start_offset = self.log_start_offset.max(first.start_offset);
        let (last_few, mut history) = (last_few(&listed), None);
        if manifests == Manifests::Last && last_few.len() < listed.len() {
            history = storage.histories(&last_few).await?.pop().filter(|history| is_undisputed(history, &listed, position));
        }
        if history.is_none() {
            history = storage.histories(&listed).await?.pop();
            for hole in history.iter().flat_map(History::holes).filter(|hole| hole.end > self.log_start_offset) {
                let (name, first, last) = (TopicPartition::new(self.topic.clone(), self.partition), hole.start, hole.end - 1);
                self.warnings
                    .push(format!("{name} lacks the offsets {first} to {last}; readers wait there until they are moved past them"));
            }
        }
        let unreadable = || failed(format!("the segments of {}-{} have changed meanwhile; try again", first.topic, first.partition));
        let history = history.ok_or_else(unreadable)?;
        let last = history.segments.last().ok_or_else(unreadable)?;
        let epochs = storage.index(last, IndexType::LeaderEpoch).await?;
        let snapshot = storage.index(last, IndexType::ProducerSnapshot).await?;
        let open = storage.open_txns(&history).await?;
        let producers =
            snapshot_producers(&snapshot).map_err(|_| failed(format!("the last producer snapshot of {} is damaged", self.name())))?;
        for producer in producers.iter().filter(|it| it.coordinator_epoch >= 0 || it.current_txn_first_offset.is_some()) {
            self.producers.push(Producer {
                id: producer.producer_id,
                epoch: producer.producer_epoch,
                last_timestamp: producer.last_timestamp,
                open_since: producer.current_txn_first_offset,
                is_aborted: open.iter().find(|open| open.producer_id == producer.producer_id).and_then(|open| open.is_aborted),
            });
        }
        self.leader_epoch = self.leader_epoch.max(last_epoch(&history));
        self.end_offset = history.end_offset();
        self.complete_until_ms = last.max_timestamp_ms.min(last.event_timestamp_ms);
        self.tiered = Some((epochs, snapshot));
        Ok(())
    }
}

fn last_epoch(history: &History) -> i32 {
    history.leader_epochs.last().map_or(0, |(epoch, _)| *epoch)
}

/// Returns the segments with the highest offsets, and those that were uploaded last.
fn last_few(listed: &[ListedSegment]) -> Vec<ListedSegment> {
    const FEW: usize = 4;
    let mut by_time: Vec<usize> = (0..listed.len()).collect();
    by_time.sort_by_key(|&at| listed[at].modified_ms);
    let from = listed.len().saturating_sub(FEW);
    (0..listed.len()).filter(|at| *at >= from || by_time[from..].contains(at)).map(|at| listed[at].clone()).collect()
}

/// Returns whether nothing suggests that a later leader has gone on from a lower offset.
fn is_undisputed(history: &History, listed: &[ListedSegment], position: Position) -> bool {
    let is_last = history.segments.last().map(|last| last.id) == listed.last().map(|last| last.id);
    is_last && (position.leader_epoch <= last_epoch(history) || position.high_watermark >= history.end_offset())
}
