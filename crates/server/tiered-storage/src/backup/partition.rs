//! Determines a restored partition's start and end from the bucket's content.
//!
//! Invariant: the result depends only on which objects exist and on what they contain. A copy of a
//! bucket keeps neither their modification times nor the order in which they appeared.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use futures_util::FutureExt;
use ottla_log::storage::inspect::snapshot_producers;
use ottla_wire::common::topic_name;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::{BatchHeader, Record};

use super::cluster::{Backup, ReplicaOffsets};
use super::ends::{RestoredEnd, RestoredEnds, TxnCutoff};
use super::format::stored;
use super::logs::{BackupIndex, TailsByIndex, TxnProducerState};
use super::schemas;
use super::store::{Result, Store, backup_error, retry_if_replaced, run_concurrently};
use crate::{History, IndexType, LogStartBatches, LogStarts, RemoteError, SegmentMetadata};

/// The leader epoch bump of a restore. It exceeds any elections since the last backup.
pub const LEADER_EPOCH_BUMP: i32 = 1_000_000;
/// The leader epochs with which a restored partition may begin.
pub(super) const VALID_LEADER_EPOCHS: Range<i32> = 0..i32::MAX - LEADER_EPOCH_BUMP;
const OFFSET_GAP_WARNING: &str = "readers wait there until they are moved past them";
/// A partition ends before a gap in the uploads of this last period, as a lagging replica of the
/// bucket has them. Ending before an older gap would give up too many records.
const MAX_REPLICATION_LAG_MS: i64 = 3_600_000;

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
    /// Whether objects are missing or damaged. The first warning then says which.
    pub has_missing_objects: bool,
    pub warnings: Vec<String>,
    /// The producers whose last transactions the restore aborts here.
    pub cutoffs: Vec<TxnCutoff>,
}
stored!(
    RestoredPartition: topic, topic_id, partition, leader_epoch, log_start_offset, end_offset,
    lost_offsets, complete_until_ms, producers, tiered, index, is_only_local, warnings;
    0 => is_loss_exact, 1 => has_source_offsets, 2 => corrections, 3 => has_missing_objects,
    4 => cutoffs
);

/// What a restore does with the transaction of a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TxnOutcome {
    NotTransactional,
    Committed,
    Aborted,
}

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
        && configs.iter().any(|(name, value)| {
            name == "remote.storage.enable" && value.trim().eq_ignore_ascii_case("true")
        })
}

/// Plans the `wanted` partitions concurrently, and returns them in the same order.
pub(super) async fn plan_partitions(
    store: &Store,
    backup: &Backup,
    wanted: Vec<PartitionSpec>,
    ends: &RestoredEnds,
) -> Result<Vec<RestoredPartition>> {
    let batches = &LogStartBatches::read(&store.storage).await?;
    let mut parts = Vec::new();
    for wanted in &wanted {
        let end = ends.of((wanted.topic_id, wanted.name.partition));
        parts.push(
            retry_if_replaced(move || plan_partition(store, backup, batches, wanted, end)).boxed(),
        );
    }

    let mut partitions = run_concurrently(32, parts).await?;
    for partition in &mut partitions {
        partition.cutoffs = ends.cutoffs(partition.key(), partition.end_offset);
    }
    Ok(partitions)
}

/// Reads everything that a restore of these partitions would download.
pub async fn check_backups(store: &Store, partitions: &[RestoredPartition]) -> Result<()> {
    let mut parts = Vec::new();
    for partition in partitions {
        parts.push(retry_if_replaced(move || partition.check(store)).boxed());
    }
    run_concurrently(8, parts).await.map(drop)
}

/// Determines what a partition is restored from, where it starts and ends, and what it has lost.
async fn plan_partition(
    store: &Store,
    backup: &Backup,
    batches: &LogStartBatches,
    wanted: &PartitionSpec,
    earlier_end: RestoredEnd,
) -> Result<RestoredPartition> {
    let topic_id = wanted.topic_id;
    let partition = wanted.name.partition;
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
        restored
            .use_remote_segments(
                store,
                batches,
                earlier_end,
                position,
                position_ms.max(backup.metadata.time_ms),
            )
            .await?;
    } else if !restored.is_only_local
        && let Some(index) = BackupIndex::load(
            store,
            &backup.tails,
            topic_id,
            partition,
            &mut restored.warnings,
        )
        .await?
    {
        restored.use_backup_index(index);
    }

    restored.has_missing_objects = !restored.warnings.is_empty();
    if known.is_none() && restored.end_offset == 0 {
        restored.warnings.push(format!(
            "no broker has backed up where {} ends, so its empty partitions may have had records",
            restored.topic
        ));
    }

    let lost_at_end = position
        .high_watermark
        .saturating_sub(restored.end_offset.max(restored.log_start_offset))
        .max(0);
    restored.lost_offsets = restored.lost_offsets.saturating_add(lost_at_end);

    if lost_at_end == 0 {
        restored.complete_until_ms = if wanted.is_final && known.is_some() {
            i64::MAX
        } else {
            restored.complete_until_ms.max(position_ms)
        };
    }

    if restored.end_offset <= restored.log_start_offset {
        // An empty log starts after the lost records, so that their offsets are not reused.
        let end_offset = restored.log_start_offset.max(position.high_watermark);
        restored = RestoredPartition {
            log_start_offset: end_offset,
            end_offset,
            producers: Vec::new(),
            tiered: None,
            index: None,
            ..restored
        };
    }

    let leader_epoch = restored
        .leader_epoch
        .checked_add(LEADER_EPOCH_BUMP)
        .filter(|epoch| VALID_LEADER_EPOCHS.contains(epoch));
    restored.leader_epoch = leader_epoch.ok_or_else(|| {
        backup_error(format!("{} has used up its leader epochs", restored.name()))
    })?;

    // If this is a schema registry's topic, skip the ids that lost records may have used.
    if partition == 0 && restored.complete_until_ms < i64::MAX {
        let topic = &wanted.name.topic;
        let index = restored.index.clone().unwrap_or_default();
        if let Some(id) = schemas::last_skipped_id(
            store,
            topic,
            &index,
            restored.leader_epoch / LEADER_EPOCH_BUMP,
        )
        .await?
        {
            restored
                .corrections
                .extend(schemas::markers(id).map(|marker| (backup.metadata.time_ms, marker)));
            restored.warnings.push(format!(
                "{topic} may lack the newest schemas, so ottla's registry continues with the id {}",
                id + 1
            ));
        }
    }

    Ok(restored)
}

impl RestoredPartition {
    pub fn name(&self) -> TopicPartition {
        TopicPartition::new(self.topic.clone(), self.partition)
    }

    pub(super) fn key(&self) -> (Uuid, i32) {
        (self.topic_id, self.partition)
    }

    pub(super) fn has_records(&self) -> bool {
        self.log_start_offset < self.end_offset
    }

    /// Returns the offset after the last record in the bucket. An empty log starts after the lost
    /// records instead.
    pub(super) fn first_lost_offset(&self) -> i64 {
        match self.has_records() {
            true => self.end_offset,
            false => self.end_offset.saturating_sub(self.lost_offsets),
        }
    }

    /// Returns whether this is a repartition topic whose records were purged before their upload,
    /// so that no transaction which has read them can be repeated.
    pub(super) fn is_purged_repartition(&self) -> bool {
        let mut endings = topic_name::REPARTITION_ENDINGS.iter();
        endings.any(|ending| self.topic.ends_with(ending))
            && !self.has_records()
            && self.first_lost_offset() > 0
    }

    pub(super) fn has_cutoff(&self, producer_id: i64) -> bool {
        let mut cutoffs = self.cutoffs.iter();
        cutoffs.any(|cutoff| cutoff.producer_id == producer_id)
    }

    /// Returns whether a batch is the marker of a transaction that the restore aborts.
    pub(super) fn aborts(&self, batch: &BatchHeader) -> bool {
        batch.is_control()
            && self.cutoffs.iter().any(|cutoff| {
                cutoff.precedes(batch.producer_id, batch.producer_epoch, batch.max_timestamp)
            })
    }

    /// Visits the records of a compacted partition. Those of a producer with a cutoff are visited
    /// at their marker.
    pub(super) async fn for_each_record(
        &self,
        store: &Store,
        visit: &mut (dyn FnMut(Record, TxnOutcome) -> Result<()> + Send),
    ) -> Result<()> {
        let Some(index) = &self.index else {
            return Ok(());
        };

        let mut open: BTreeMap<i64, Vec<Record>> = BTreeMap::new();
        index
            .for_each_batch(store, &mut |batch| {
                let header = batch.header();
                let outcome = match (header.is_transactional(), self.aborts(header)) {
                    (false, _) => TxnOutcome::NotTransactional,
                    (true, false) => TxnOutcome::Committed,
                    (true, true) => TxnOutcome::Aborted,
                };

                let records = match header.is_control() {
                    true => open.remove(&header.producer_id).unwrap_or_default(),
                    false => Result::from_iter(batch.records().map(|it| it.map_err(backup_error)))?,
                };
                if !header.is_control() && self.has_cutoff(header.producer_id) {
                    open.entry(header.producer_id).or_default().extend(records);
                    return Ok(());
                }
                records
                    .into_iter()
                    .try_for_each(|record| visit(record, outcome))
            })
            .await?;

        let mut unfinished = open.into_values().flatten();
        unfinished.try_for_each(|record| visit(record, TxnOutcome::Aborted))
    }

    /// Ends a tiered partition before the first segment that may have a marker to replace. Returns
    /// the segments from there on with their offsets, which the log then gets from a download.
    pub(super) async fn split_off_aborted_segments(
        &mut self,
        store: &Store,
    ) -> Result<Vec<(SegmentMetadata, Range<i64>)>> {
        let after_ms = self.cutoffs.iter().map(|cutoff| cutoff.after_ms).min();
        let Some(after_ms) = after_ms.filter(|_| self.tiered.is_some()) else {
            return Ok(Vec::new());
        };

        let storage = &store.storage;
        let end = RestoredEnd {
            leader_epoch: self.leader_epoch,
            end_offset: self.end_offset,
        };
        let mut segments = self.complete_segments(store).await?;
        end.trim(&mut segments);
        let history = storage.history(segments).await?;
        let history =
            history.ok_or_else(|| backup_error("the bucket no longer has its segments"))?;

        let mut kept = Vec::new();
        for segment in &history.segments {
            let offsets = history.offsets_of(segment);
            let offsets =
                offsets.start.max(self.log_start_offset)..offsets.end.min(self.end_offset);
            kept.extend((!offsets.is_empty()).then(|| (segment.clone(), offsets)));
        }

        let Some(first) = kept.iter().position(|(segment, _)| {
            segment.max_timestamp_ms.min(segment.event_timestamp_ms) > after_ms
        }) else {
            return Ok(Vec::new());
        };

        // Only a segment that is valid to its end has the producer snapshot to continue from.
        let last_whole = kept[..first]
            .iter()
            .rposition(|(segment, offsets)| offsets.end > segment.end_offset);
        let downloaded = kept.split_off(last_whole.map_or(0, |at| at + 1));

        self.tiered = None;
        if let Some((last, offsets)) = kept.last() {
            self.end_offset = offsets.end;
            self.tiered = Some(end_state(store, last).await?);
        }
        Ok(downloaded)
    }

    /// Returns `tiered`, `backup` or `none`.
    pub fn source(&self) -> &'static str {
        match (&self.tiered, &self.index) {
            (Some(_), _) => "tiered",
            (None, Some(_)) => "backup",
            (None, None) => "none",
        }
    }

    /// Returns the batches in one part of a compacted partition's backup, or `None` after the last.
    pub async fn read_part(&self, store: &Store, number: usize) -> Result<Option<Bytes>> {
        let Some(index) = self
            .index
            .as_ref()
            .filter(|index| number < index.part_count())
        else {
            return Ok(None);
        };
        index.part(store, number).await.map(Some)
    }

    /// Maps a group's committed offset to the restored log.
    pub(super) fn translate_offset(&self, offset: i64) -> i64 {
        if offset >= 0 && self.log_start_offset == self.end_offset {
            self.end_offset
        } else {
            offset.min(self.end_offset)
        }
    }

    /// Returns this partition with the newer backup that a running cluster has written. Returns
    /// `None` if there is no backup, or if loading it gave warnings.
    pub(super) async fn with_newer_backup(
        &self,
        store: &Store,
    ) -> Result<Option<RestoredPartition>> {
        let load = || async move {
            let mut warnings = Vec::new();
            let index = BackupIndex::load(
                store,
                &TailsByIndex::new(),
                self.topic_id,
                self.partition,
                &mut warnings,
            )
            .await?;
            Ok(index.filter(|_| warnings.is_empty()))
        };
        let Some(index) = retry_if_replaced(load).await? else {
            return Ok(None);
        };

        let mut new = RestoredPartition {
            is_loss_exact: false,
            ..self.clone()
        };
        new.use_backup_index(index);
        if new.end_offset <= new.log_start_offset {
            (new.end_offset, new.producers, new.index) = (new.log_start_offset, Vec::new(), None);
        }

        new.lost_offsets = self
            .lost_offsets
            .saturating_sub(new.end_offset.saturating_sub(self.end_offset))
            .max(0);
        Ok(Some(new))
    }

    /// Verifies that all objects needed to restore this partition are readable.
    async fn check(&self, store: &Store) -> Result<()> {
        let Some(index) = &self.index else {
            return Ok(());
        };
        match index.check(store, self.topic_id, self.partition).await {
            Err(error) if error.is_gone() => {
                let newer = self
                    .with_newer_backup(store)
                    .await?
                    .and_then(|newer| newer.index)
                    .ok_or(error)?;
                newer.check(store, self.topic_id, self.partition).await
            }
            checked => checked,
        }
    }

    /// Records a range of lost offsets below the restored end offset.
    fn record_lost_offsets(&mut self, offsets: Range<i64>, effect: &str) {
        if !offsets.is_empty() {
            self.lost_offsets = self
                .lost_offsets
                .saturating_add(offsets.end.saturating_sub(offsets.start));
            self.warnings.push(format!(
                "{} lacks the offsets {} to {}; {effect}",
                self.name(),
                offsets.start,
                offsets.end - 1
            ));
        }
    }

    /// Returns the segments whose objects all exist with the right sizes, and warns of the others.
    async fn complete_segments(&mut self, store: &Store) -> Result<Vec<SegmentMetadata>> {
        let storage = &store.storage;
        let mut listed = storage
            .list_partition(&self.topic, self.topic_id, self.partition)
            .await?;
        listed.retain(|segment| segment.is_whole);

        let mut parts = Vec::new();
        let mut segments = Vec::new();
        let mut flaws = Vec::new();

        for segment in &listed {
            parts.push(
                async move {
                    match storage.describe_complete(segment).await {
                        Err(flaw @ (RemoteError::Missing { .. } | RemoteError::Damaged { .. })) => {
                            Ok(Err((segment.id, flaw)))
                        }
                        described => Ok(Ok(described?)),
                    }
                }
                .boxed(),
            );
        }

        for described in run_concurrently(16, parts).await? {
            match described {
                Ok(segment) => segments.push(segment),
                Err(flaw) => flaws.push(flaw),
            }
        }

        if !flaws.is_empty() {
            // A running cluster may have deleted or replaced the segment, so the caller reads
            // again.
            let now = storage
                .list_partition(&self.topic, self.topic_id, self.partition)
                .await?;
            for (id, flaw) in flaws {
                if !now
                    .iter()
                    .any(|segment| segment.id == id && segment.is_whole)
                {
                    return Err(flaw.into());
                }
                self.warnings
                    .push(format!("{flaw}, so its segment is left out"));
            }
        }

        Ok(segments)
    }

    /// Ends `history` before its first gap that lies among the uploads since `since_ms`, and
    /// records the earlier gaps.
    fn end_before_recent_gap(
        &mut self,
        history: &mut History,
        position: ReplicaOffsets,
        since_ms: i64,
    ) {
        for at in 1..history.segments.len() {
            let next = &history.segments[at];
            let gap =
                history.offsets_of(&history.segments[at - 1]).end..history.offsets_of(next).start;
            if gap.is_empty() || gap.end <= self.log_start_offset {
                continue;
            }

            // An earlier restore without a readable plan, such as a deleted topic's, ended it here.
            let is_abandoned =
                position.leader_epoch > last_epoch(history) && position.high_watermark == gap.start;
            if next.event_timestamp_ms < since_ms && !is_abandoned {
                self.record_lost_offsets(
                    gap.start.max(self.log_start_offset)..gap.end,
                    OFFSET_GAP_WARNING,
                );
                continue;
            }

            self.warnings.push(format!(
                "{} lacks the offsets {} to {}, so it ends before them; until the new cluster \
                 uploads, read the later records with 'ottla consume --remote URL --topic {} \
                 --partition {} --offset {}'",
                self.name(),
                gap.start,
                gap.end - 1,
                self.topic,
                self.partition,
                gap.end
            ));

            // The caller counts the offsets up to the high watermark.
            let uncounted = history
                .end_offset()
                .saturating_sub(position.high_watermark.max(gap.start))
                .max(0);
            self.lost_offsets = self.lost_offsets.saturating_add(uncounted);
            history.segments.truncate(at);
            return;
        }
    }

    fn use_backup_index(&mut self, mut index: BackupIndex) {
        self.leader_epoch = self.leader_epoch.max(index.last_epoch);
        self.log_start_offset = self.log_start_offset.max(index.log_start_offset);
        self.end_offset = index.end_offset;
        self.complete_until_ms = index.max_timestamp.min(index.time_ms);
        self.producers = std::mem::take(&mut index.producers);
        self.index = Some(index);
    }

    /// Sets the partition's offsets, leader epoch and transactional producers from its remote
    /// segments.
    async fn use_remote_segments(
        &mut self,
        store: &Store,
        batches: &LogStartBatches,
        earlier_end: RestoredEnd,
        position: ReplicaOffsets,
        backup_ms: i64,
    ) -> Result<()> {
        let storage = &store.storage;
        let mut segments = self.complete_segments(store).await?;
        earlier_end.trim(&mut segments);
        let history = storage.history(segments).await?;
        let starts = LogStarts::read_with(storage, batches, self.topic_id, self.partition).await?;

        // If the last segment is superseded, earlier records are deleted, and later ones have
        // diverged.
        let Some(mut history) = history.filter(|history| {
            history
                .segments
                .last()
                .is_some_and(|last| !starts.is_segment_superseded(last))
        }) else {
            self.log_start_offset = self.log_start_offset.max(starts.of(&[]));
            return Ok(());
        };

        let start = self.log_start_offset.max(starts.of(&history.leader_epochs));
        let retained = history
            .segments
            .iter()
            .chain(&history.others)
            .filter(|segment| segment.end_offset >= start);
        self.log_start_offset = retained
            .map(|segment| segment.start_offset)
            .min()
            .unwrap_or(start)
            .max(start);
        self.record_lost_offsets(
            start..self.log_start_offset.min(position.high_watermark),
            "they have expired since the backup, or are lost",
        );

        self.end_before_recent_gap(
            &mut history,
            position,
            backup_ms.saturating_sub(MAX_REPLICATION_LAG_MS),
        );

        let last = history.segments.last().expect("a history has segments");
        let (epochs, snapshot) = end_state(store, last).await?;
        let open = storage.open_txns(&history).await?;
        let producers = snapshot_producers(&snapshot).map_err(|_| {
            backup_error(format!(
                "the last producer snapshot of {} is damaged",
                self.name()
            ))
        })?;

        for producer in producers.iter().filter(|producer| {
            producer.coordinator_epoch >= 0 || producer.current_txn_first_offset.is_some()
        }) {
            self.producers.push(TxnProducerState {
                id: producer.producer_id,
                epoch: producer.producer_epoch,
                last_timestamp: producer.last_timestamp,
                open_since: producer.current_txn_first_offset,
                is_aborted: open
                    .iter()
                    .find(|open| open.producer_id == producer.producer_id)
                    .and_then(|open| open.is_aborted),
            });
        }

        self.leader_epoch = self.leader_epoch.max(last_epoch(&history));
        self.end_offset = history.end_offset();
        self.complete_until_ms = last.max_timestamp_ms.min(last.event_timestamp_ms);
        self.tiered = Some((epochs, snapshot));
        Ok(())
    }
}

/// Returns the leader epochs and the producer snapshot at a segment's end.
async fn end_state(store: &Store, segment: &SegmentMetadata) -> Result<(Bytes, Bytes)> {
    let index = |index| store.storage.index(segment, index);
    Ok((
        index(IndexType::LeaderEpoch).await?,
        index(IndexType::ProducerSnapshot).await?,
    ))
}

fn last_epoch(history: &History) -> i32 {
    history.leader_epochs.last().map_or(0, |(epoch, _)| *epoch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_gap_ends_a_partition_only_if_an_earlier_restore_ended_it_there() {
        let segments = [0, 20].map(|start_offset| SegmentMetadata {
            start_offset,
            end_offset: start_offset + 9,
            leader_epochs: vec![(0, start_offset)],
            ..Default::default()
        });

        for (since_ms, leader_epoch, high_watermark, end) in [
            (0, 0, 30, 10),
            (1, 0, 30, 30),
            (1, LEADER_EPOCH_BUMP, 10, 10),
        ] {
            let mut history =
                History::new(&segments[1], vec![(0, 0)], segments.to_vec()).expect("a history");
            let position = ReplicaOffsets {
                leader_epoch,
                high_watermark,
                ..Default::default()
            };
            RestoredPartition::default().end_before_recent_gap(&mut history, position, since_ms);
            assert_eq!(history.end_offset(), end);
        }
    }
}
