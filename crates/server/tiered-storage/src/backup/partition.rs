//! Determines a restored partition's start and end from the bucket's content.

use std::ops::Range;

use bytes::Bytes;
use futures_util::FutureExt;
use ottla_log::storage::inspect::snapshot_producers;
use ottla_wire::common::topic_name;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::internal::SharedSort;

use super::cluster::{Backup, ReplicaOffsets};
use super::format::stored;
use super::logs::{BackupIndex, TxnProducerState};
use super::store::{Result, Store, backup_error, retry_if_replaced, run_concurrently};
use crate::{History, IndexType, ListedSegment, LogStarts, RemoteError, SegmentMetadata};

/// The leader epoch bump of a restore. It exceeds any elections since the last backup.
const LEADER_EPOCH_BUMP: i32 = 1_000_000;
/// The leader epochs with which a restored partition may begin.
pub(super) const VALID_LEADER_EPOCHS: Range<i32> = 0..i32::MAX - LEADER_EPOCH_BUMP;
const OFFSET_GAP_WARNING: &str = "readers wait there until they are moved past them";

/// How much of the bucket is read to plan a restore.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ScanDepth {
    /// Read every backup object, and each segment's manifest and object sizes.
    All,
    /// Only the last few manifests, unless they leave the end offset uncertain.
    Least,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct RestoredPartition {
    pub topic: String,
    pub topic_id: Uuid,
    pub partition: i32,
    /// The initial leader epoch, which is higher than any epoch of the old cluster.
    pub leader_epoch: i32,
    pub log_start_offset: i64,
    /// The offset after the last restored record. Markers of open transactions may follow.
    pub end_offset: i64,
    /// The number of offsets that the old cluster is known to have had but the bucket lacks.
    pub lost_offsets: i64,
    /// Whether `lost_offsets` is exact rather than a lower bound.
    pub is_loss_exact: bool,
    /// All records written before this time are in the bucket.
    pub(super) complete_until_ms: i64,
    pub(super) producers: Vec<TxnProducerState>,
    /// The leader epochs and the producer snapshot of the last tiered segment.
    pub(super) tiered: Option<(Bytes, Bytes)>,
    pub(super) index: Option<BackupIndex>,
    /// Whether the topic is neither tiered nor compacted.
    pub is_only_local: bool,
    /// Whether the partition holds source connector offsets, whose corrections need this exact
    /// backup.
    pub(super) has_source_offsets: bool,
    /// The records that the restore adds, each as its timestamp, key and value.
    pub(super) corrections: Vec<(i64, (Bytes, Bytes))>,
    pub warnings: Vec<String>,
}
stored!(
    RestoredPartition: topic, topic_id, partition, leader_epoch, log_start_offset, end_offset, lost_offsets, complete_until_ms, producers,
    tiered, index, is_only_local, warnings; 0 => is_loss_exact, 1 => has_source_offsets, 2 => corrections
);

/// A partition to restore, as described by the metadata.
pub(super) struct PartitionSpec {
    pub(super) name: TopicPartition,
    pub(super) topic_id: Uuid,
    pub(super) leader_epoch: i32,
    pub(super) is_tiered: bool,
    /// Whether the partition's backed-up offsets are known to be final.
    pub(super) is_final: bool,
}

pub(super) fn is_tiered(topic: &str, configs: &[(String, String)]) -> bool {
    !topic_name::is_internal(topic)
        && configs.iter().any(|(name, value)| name == "remote.storage.enable" && value.trim().eq_ignore_ascii_case("true"))
}

pub(super) async fn plan_partitions(
    store: &Store,
    backup: &Backup,
    wanted: Vec<PartitionSpec>,
    reading: ScanDepth,
) -> Result<Vec<RestoredPartition>> {
    let mut parts = Vec::new();
    for wanted in &wanted {
        parts.push(retry_if_replaced(move || plan_partition(store, backup, wanted, reading)).boxed());
    }
    run_concurrently(if reading == ScanDepth::All { 8 } else { 32 }, parts).await
}

async fn plan_partition(store: &Store, backup: &Backup, wanted: &PartitionSpec, reading: ScanDepth) -> Result<RestoredPartition> {
    let (topic_id, partition) = (wanted.topic_id, wanted.name.partition);
    let known = backup.positions.get(&(topic_id, partition)).copied();
    let (position_ms, position) = known.unwrap_or_default();
    let mut restored = RestoredPartition {
        topic: wanted.name.topic.clone(),
        topic_id,
        partition,
        leader_epoch: wanted.leader_epoch.max(position.leader_epoch),
        log_start_offset: position.log_start_offset,
        is_loss_exact: wanted.is_final && known.is_some(),
        is_only_local: !wanted.is_tiered && known.is_some() && !position.is_compacted,
        ..RestoredPartition::default()
    };
    if wanted.is_tiered {
        restored.use_remote_segments(store, position, reading).await?;
    } else if !restored.is_only_local
        && let Some(index) = BackupIndex::load(store, topic_id, partition, &mut restored.warnings).await?
    {
        if reading == ScanDepth::All {
            index.check(store, topic_id, partition).await?;
        }
        restored.use_backup_index(index);
    }
    if known.is_none() && restored.end_offset == 0 {
        restored
            .warnings
            .push(format!("no broker has backed up where {} ends, so its empty partitions may have had records", restored.topic));
    }
    let lost_at_end = position.high_watermark.saturating_sub(restored.end_offset.max(restored.log_start_offset)).max(0);
    restored.lost_offsets = restored.lost_offsets.saturating_add(lost_at_end);
    if lost_at_end == 0 {
        restored.complete_until_ms =
            if wanted.is_final && known.is_some() { i64::MAX } else { restored.complete_until_ms.max(position_ms) };
    }
    if restored.end_offset <= restored.log_start_offset {
        // An empty log starts after the lost records, so that their offsets are not reused.
        let end_offset = restored.log_start_offset.max(position.high_watermark);
        restored =
            RestoredPartition { log_start_offset: end_offset, end_offset, producers: Vec::new(), tiered: None, index: None, ..restored };
    }
    let leader_epoch = restored.leader_epoch.checked_add(LEADER_EPOCH_BUMP).filter(|epoch| VALID_LEADER_EPOCHS.contains(epoch));
    restored.leader_epoch = leader_epoch.ok_or_else(|| backup_error(format!("{} has used up its leader epochs", restored.name())))?;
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

    /// Maps a group's committed offset to the restored log.
    pub(super) fn translate_offset(&self, offset: i64) -> i64 {
        if offset >= 0 && self.log_start_offset == self.end_offset { self.end_offset } else { offset.min(self.end_offset) }
    }

    /// Returns this partition with the newer backup that a running cluster has written.
    pub(super) async fn with_newer_backup(&self, store: &Store) -> Result<Option<RestoredPartition>> {
        let load = || async move { BackupIndex::load(store, self.topic_id, self.partition, &mut Vec::new()).await };
        let Some(index) = retry_if_replaced(load).await? else { return Ok(None) };
        let mut new = RestoredPartition { is_loss_exact: false, ..self.clone() };
        new.use_backup_index(index);
        if new.end_offset <= new.log_start_offset {
            (new.end_offset, new.producers, new.index) = (new.log_start_offset, Vec::new(), None);
        }
        new.lost_offsets = self.lost_offsets.saturating_sub(new.end_offset.saturating_sub(self.end_offset)).max(0);
        Ok(Some(new))
    }

    /// Verifies that all objects needed to restore this partition are readable.
    pub(super) async fn check(&self, store: &Store) -> Result<()> {
        let Some(index) = &self.index else { return Ok(()) };
        match index.check(store, self.topic_id, self.partition).await {
            Err(error) if error.is_gone() => {
                let newer = self.with_newer_backup(store).await?.and_then(|it| it.index).ok_or(error)?;
                newer.check(store, self.topic_id, self.partition).await
            }
            checked => checked,
        }
    }

    /// Records a range of lost offsets below the restored end offset.
    fn record_lost_offsets(&mut self, offsets: Range<i64>, effect: &str) {
        if !offsets.is_empty() {
            self.lost_offsets = self.lost_offsets.saturating_add(offsets.end.saturating_sub(offsets.start));
            self.warnings.push(format!("{} lacks the offsets {} to {}; {effect}", self.name(), offsets.start, offsets.end - 1));
        }
    }

    /// Records the segments that have a manifest but are missing other objects.
    async fn confirm(&mut self, store: &Store, history: &History) -> Result<()> {
        let mut parts = Vec::new();
        for segment in &history.segments {
            parts.push(find_segment_error(store, segment).boxed());
        }
        let flaws = run_concurrently(16, parts).await?;
        if flaws.iter().all(Option::is_none) {
            return Ok(());
        }
        let listed = store.storage.list_partition(&self.topic, self.topic_id, self.partition).await?;
        let mut counted_until = self.log_start_offset;
        for (segment, flaw) in history.segments.iter().zip(flaws) {
            let offsets = history.offsets_of(segment);
            match flaw {
                // The segment expired concurrently.
                Some(flaw) if !listed.iter().any(|it| it.id == segment.id && it.is_whole) => return Err(flaw.into()),
                Some(flaw) => {
                    self.record_lost_offsets(offsets.start.max(counted_until)..offsets.end, &format!("{flaw}, so {OFFSET_GAP_WARNING}"))
                }
                None => {}
            }
            counted_until = counted_until.max(offsets.end);
        }
        Ok(())
    }

    fn use_backup_index(&mut self, mut index: BackupIndex) {
        self.leader_epoch = self.leader_epoch.max(index.last_epoch);
        self.log_start_offset = self.log_start_offset.max(index.log_start_offset);
        self.end_offset = index.end_offset;
        self.complete_until_ms = index.max_timestamp.min(index.time_ms);
        self.producers = std::mem::take(&mut index.producers);
        self.index = Some(index);
    }

    async fn use_remote_segments(&mut self, store: &Store, position: ReplicaOffsets, reading: ScanDepth) -> Result<()> {
        let storage = &store.storage;
        let mut listed = storage.list_partition(&self.topic, self.topic_id, self.partition).await?;
        listed.retain(|segment| segment.is_whole);
        let starts = LogStarts::read(storage, self.topic_id, self.partition).await?;
        let Some(first) = listed.first() else {
            self.log_start_offset = self.log_start_offset.max(starts.of(&[]));
            return Ok(());
        };
        self.record_lost_offsets(
            self.log_start_offset..first.start_offset.min(position.high_watermark),
            "they have expired since the backup, or are lost",
        );
        self.log_start_offset = self.log_start_offset.max(first.start_offset);
        let (last_few, mut history) = (newest_segments(&listed), None);
        if reading == ScanDepth::Least && last_few.len() < listed.len() {
            history = storage.histories(&last_few).await?.pop().filter(|history| has_no_divergence(history, &listed, position));
        }
        self.is_loss_exact &= reading == ScanDepth::All;
        if history.is_none() {
            history = storage.histories(&listed).await?.pop();
            for hole in history.iter().flat_map(History::holes) {
                self.record_lost_offsets(hole.start.max(self.log_start_offset)..hole.end, OFFSET_GAP_WARNING);
            }
        }
        let unreadable =
            || backup_error(format!("the segments of {}-{} changed during the restore; try again", first.topic, first.partition));
        let history = history.ok_or_else(unreadable)?;
        let last = history.segments.last().ok_or_else(unreadable)?;
        if starts.is_segment_superseded(last) {
            // Earlier records are deleted, and later ones belong to a diverged history.
            self.log_start_offset = self.log_start_offset.max(starts.of(&[]));
            return Ok(());
        }
        if reading == ScanDepth::All {
            self.confirm(store, &history).await?;
        }
        let epochs = storage.index(last, IndexType::LeaderEpoch).await?;
        let snapshot = storage.index(last, IndexType::ProducerSnapshot).await?;
        let open = storage.open_txns(&history).await?;
        let producers =
            snapshot_producers(&snapshot).map_err(|_| backup_error(format!("the last producer snapshot of {} is damaged", self.name())))?;
        for producer in producers.iter().filter(|it| it.coordinator_epoch >= 0 || it.current_txn_first_offset.is_some()) {
            self.producers.push(TxnProducerState {
                id: producer.producer_id,
                epoch: producer.producer_epoch,
                last_timestamp: producer.last_timestamp,
                open_since: producer.current_txn_first_offset,
                is_aborted: open.iter().find(|open| open.producer_id == producer.producer_id).and_then(|open| open.is_aborted),
            });
        }
        self.leader_epoch = self.leader_epoch.max(last_epoch(&history));
        self.log_start_offset = self.log_start_offset.max(starts.of(&history.leader_epochs));
        self.end_offset = history.end_offset();
        self.complete_until_ms = last.max_timestamp_ms.min(last.event_timestamp_ms);
        self.tiered = Some((epochs, snapshot));
        Ok(())
    }
}

async fn find_segment_error(store: &Store, segment: &SegmentMetadata) -> Result<Option<RemoteError>> {
    match store.storage.confirm(segment).await {
        Ok(()) => Ok(None),
        Err(flaw @ (RemoteError::Missing { .. } | RemoteError::Damaged { .. })) => Ok(Some(flaw)),
        Err(error) => Err(error.into()),
    }
}

fn last_epoch(history: &History) -> i32 {
    history.leader_epochs.last().map_or(0, |(epoch, _)| *epoch)
}

/// Returns the segments with the highest offsets, and those that were uploaded last.
fn newest_segments(listed: &[ListedSegment]) -> Vec<ListedSegment> {
    const SAMPLE_COUNT: usize = 4;
    let mut by_time: Vec<usize> = (0..listed.len()).collect();
    by_time.shared_sort_by_key(|&at| listed[at].modified_ms);
    let from = listed.len().saturating_sub(SAMPLE_COUNT);
    (0..listed.len()).filter(|at| *at >= from || by_time[from..].contains(at)).map(|at| listed[at].clone()).collect()
}

/// Returns whether there is no sign that a later leader resumed from a lower offset.
fn has_no_divergence(history: &History, listed: &[ListedSegment], position: ReplicaOffsets) -> bool {
    let is_last = history.segments.last().map(|last| last.id) == listed.last().map(|last| last.id);
    is_last && (position.leader_epoch <= last_epoch(history) || position.high_watermark >= history.end_offset())
}
