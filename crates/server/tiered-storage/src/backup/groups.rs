//! Adjusts group state to the restored partitions. Members are dropped, because they must rejoin
//! anyway, and offsets are clamped to the partition's end.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures_util::FutureExt;
use ottla_wire::common::topic_name::{CONSUMER_OFFSETS, SHARE_GROUP_STATE};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::batch::BatchBuilder;
use ottla_wire::protocol::codec::{Message, Reader};
use ottla_wire::protocol::compression::Compression;
use ottla_wire::protocol::messages::{
    OffsetCommitKey, OffsetCommitValue, ShareGroupMetadataKey,
    ShareGroupStatePartitionMetadataValue, ShareSnapshotKey, ShareSnapshotValue, ShareUpdateValue,
};

use super::logs::BackupIndex;
use super::partition::RestoredPartition;
use super::store::{Result, Store, backup_error, run_concurrently};

// The types of records in `__consumer_offsets`.
const LEGACY_OFFSET_COMMIT: i16 = 0;
const OFFSET_COMMIT: i16 = 1;
const SHARE_GROUP: i16 = 11;
const SHARE_GROUP_PARTITIONS: i16 = 15;
// The types of records in `__share_group_state`.
const SHARE_SNAPSHOT: i16 = 0;
const SHARE_UPDATE: i16 = 1;

const RECORDS_PER_BATCH: usize = 100;

/// Splits a key into its type and the rest, or a value into its version and the rest.
pub(super) fn split_i16_prefix(bytes: Bytes) -> Result<(i16, Bytes)> {
    let mut reader = Reader::new(bytes);
    Ok((reader.i16().map_err(backup_error)?, reader.into_rest()))
}

pub(super) fn decode_message<M: Message>(version: i16, bytes: Bytes) -> Result<M> {
    let read = M::decode(&mut Reader::new(bytes), version);
    read.map_err(|error| {
        backup_error(format!(
            "cannot read a record {} in the backup: {error}",
            M::NAME
        ))
    })
}

fn with_i16_prefix(number: i16, rest: &[u8]) -> Bytes {
    [&number.to_be_bytes()[..], rest].concat().into()
}

/// A live coordinator record, which no later record has superseded.
pub(super) struct CoordinatorEntry {
    kind: i16,
    key: Bytes,
    version: i16,
    value: Bytes,
}

impl CoordinatorEntry {
    fn change<M: Message>(&mut self, change: impl FnOnce(&mut M)) -> Result<()> {
        let mut value = decode_message(self.version, self.value.clone())?;
        change(&mut value);
        self.value = value.to_bytes(self.version).map_err(backup_error)?;
        Ok(())
    }

    /// Decodes a `__consumer_offsets` entry if it is an offset commit.
    pub(super) fn offset_commit(&self) -> Result<Option<(OffsetCommitKey, OffsetCommitValue)>> {
        (self.kind == OFFSET_COMMIT)
            .then(|| {
                Ok((
                    decode_message(0, self.key.clone())?,
                    decode_message(self.version, self.value.clone())?,
                ))
            })
            .transpose()
    }
}

/// Reads each partition of `__consumer_offsets` and `__share_group_state`. Ignores records after
/// `until_ms` and tombstones after `tombstones_until_ms`.
pub(super) async fn read_entries(
    store: &Store,
    logs: &[RestoredPartition],
    until_ms: i64,
    tombstones_until_ms: i64,
) -> Result<Vec<Vec<CoordinatorEntry>>> {
    let parts = logs
        .iter()
        .map(|log| read_partition_entries(store, log, until_ms, tombstones_until_ms).boxed())
        .collect();
    run_concurrently(16, parts).await
}

/// Returns the current offset commits and share group records of one partition, as of the given
/// times.
async fn read_partition_entries(
    store: &Store,
    log: &RestoredPartition,
    until_ms: i64,
    tombstones_until_ms: i64,
) -> Result<Vec<CoordinatorEntry>> {
    let Some(index) = &log.index else {
        return Ok(Vec::new());
    };

    let mut by_key: BTreeMap<(i16, Bytes), Vec<CoordinatorEntry>> = BTreeMap::new();
    index
        .for_each_record(store, &mut |record| {
            let limit_ms = if record.value.is_some() {
                until_ms
            } else {
                tombstones_until_ms
            };
            let Some(key) = record.key.filter(|_| record.timestamp <= limit_ms) else {
                return Ok(());
            };

            let (kind, key) = split_i16_prefix(key)?;

            // A share update is a delta on the previous snapshot. Other records overwrite their
            // key.
            let (kind, family) = match (log.topic.as_str(), kind) {
                (CONSUMER_OFFSETS, LEGACY_OFFSET_COMMIT | OFFSET_COMMIT) => {
                    (OFFSET_COMMIT, OFFSET_COMMIT)
                }
                (CONSUMER_OFFSETS, SHARE_GROUP | SHARE_GROUP_PARTITIONS) => (kind, kind),
                (SHARE_GROUP_STATE, SHARE_SNAPSHOT | SHARE_UPDATE) => (kind, SHARE_SNAPSHOT),
                _ => return Ok(()),
            };

            let entries = by_key.entry((family, key.clone())).or_default();
            if kind == family {
                entries.clear();
            }

            entries.extend(record.value.map(split_i16_prefix).transpose()?.map(
                |(version, value)| CoordinatorEntry {
                    kind,
                    key,
                    version,
                    value,
                },
            ));

            Ok(())
        })
        .await?;

    Ok(by_key.into_values().flatten().collect())
}

/// Truncates share state at the log end. A macro, as snapshots and updates share no type.
macro_rules! cut_state {
    ($state:ident, $partition:ident) => {{
        let (start, end) = (
            $partition.translate_offset($state.start_offset),
            $partition.end_offset,
        );
        let is_cut = start != $state.start_offset
            || $state
                .state_batches
                .iter()
                .any(|batch| batch.last_offset >= end);
        if is_cut {
            $state.start_offset = start;
            $state
                .state_batches
                .retain(|batch| batch.first_offset < end && start < end);
            $state
                .state_batches
                .iter_mut()
                .for_each(|batch| batch.last_offset = batch.last_offset.min(end - 1));
            // -1 makes the partition leader recompute the count when it loads the state.
            $state.delivery_complete_count = -1;
        }
        is_cut
    }};
}

struct GroupAdjuster<'a> {
    by_name: BTreeMap<(&'a str, i32), &'a RestoredPartition>,
    by_id: BTreeMap<(Uuid, i32), &'a RestoredPartition>,
    share_states: BTreeSet<(String, Uuid, i32)>,
    /// For each group, the partitions whose offsets were adjusted.
    groups: BTreeMap<String, BTreeSet<String>>,
    now_ms: i64,
}

impl GroupAdjuster<'_> {
    /// Adjusts a share state entry to the restored log. Returns false to drop it.
    fn adjust_share_state(&mut self, entry: &mut CoordinatorEntry) -> Result<bool> {
        let key: ShareSnapshotKey = decode_message(0, entry.key.clone())?;
        let Some(partition) = self.by_id.get(&(key.topic_id, key.partition)) else {
            return Ok(false);
        };
        let mut is_cut = false;
        match entry.kind {
            SHARE_SNAPSHOT => entry
                .change(|state: &mut ShareSnapshotValue| is_cut = cut_state!(state, partition))?,
            _ => entry
                .change(|state: &mut ShareUpdateValue| is_cut = cut_state!(state, partition))?,
        }
        // Record the group, and also the partition if its offsets were adjusted.
        self.groups
            .entry(key.group_id.clone())
            .or_default()
            .extend(is_cut.then(|| partition.name().to_string()));
        self.share_states
            .insert((key.group_id, key.topic_id, key.partition));
        Ok(true)
    }

    /// Adjusts a `__consumer_offsets` entry. Returns false to drop it.
    fn adjust_group_entry(&mut self, entry: &mut CoordinatorEntry) -> Result<bool> {
        if entry.kind == SHARE_GROUP_PARTITIONS {
            // Group and share state are backed up separately. The group reinitializes missing
            // state.
            let group = decode_message::<ShareGroupMetadataKey>(0, entry.key.clone())?.group_id;
            entry.change(|known: &mut ShareGroupStatePartitionMetadataValue| {
                known.initialized_topics.retain_mut(|topic| {
                    topic.partitions.retain(|&index| {
                        self.share_states
                            .contains(&(group.clone(), topic.topic_id, index))
                    });
                    !topic.partitions.is_empty()
                });
            })?;
        }

        let Some((key, old)) = entry.offset_commit()? else {
            return Ok(true);
        };
        let partition = self
            .by_name
            .get(&(key.topic.as_str(), key.partition))
            .copied();

        let Some(partition) = partition
            .filter(|partition| old.topic_id.is_zero() || old.topic_id == partition.topic_id)
        else {
            return Ok(false);
        };

        let offset = partition.translate_offset(old.offset);
        // Record the group, and also the partition if its offsets were adjusted.
        self.groups
            .entry(key.group)
            .or_default()
            .extend((offset != old.offset).then(|| partition.name().to_string()));

        // Reset the epoch, which the log may lack, and the commit time, which drives expiry.
        entry.change(|new: &mut OffsetCommitValue| {
            (new.offset, new.leader_epoch, new.commit_timestamp) = (offset, -1, self.now_ms)
        })?;
        Ok(true)
    }
}

/// Rewrites the `__consumer_offsets` and `__share_group_state` partitions in `logs`. Returns each
/// group with the partitions whose offsets were adjusted.
pub(super) async fn adjust_group_state(
    store: &Store,
    logs: &mut [RestoredPartition],
    partitions: &[RestoredPartition],
    now_ms: i64,
) -> Result<Vec<(String, Vec<String>)>> {
    // Adjust `__share_group_state` first, because the group entries are checked against it.
    logs.sort_by_key(|log| log.topic != SHARE_GROUP_STATE);
    let entries = read_entries(store, logs, i64::MAX, i64::MAX).await?;

    let mut adjuster = GroupAdjuster {
        by_name: partitions
            .iter()
            .map(|partition| ((partition.topic.as_str(), partition.partition), partition))
            .collect(),
        by_id: partitions
            .iter()
            .map(|partition| ((partition.topic_id, partition.partition), partition))
            .collect(),
        share_states: BTreeSet::new(),
        groups: BTreeMap::new(),
        now_ms,
    };

    for (log, entries) in logs.iter_mut().zip(entries) {
        let mut kept = Vec::new();
        for mut entry in entries {
            let stays = if log.topic == SHARE_GROUP_STATE {
                adjuster.adjust_share_state(&mut entry)?
            } else {
                adjuster.adjust_group_entry(&mut entry)?
            };
            kept.extend(stays.then_some(entry));
        }

        let mut batches = Vec::new();
        for (entries, base_offset) in kept
            .chunks(RECORDS_PER_BATCH)
            .zip((0..).step_by(RECORDS_PER_BATCH))
        {
            let mut batch = BatchBuilder::new(Compression::None)
                .base_offset(base_offset)
                .partition_leader_epoch(log.leader_epoch);
            for entry in entries {
                let key = with_i16_prefix(entry.kind, &entry.key);
                let value = with_i16_prefix(entry.version, &entry.value);
                batch
                    .append(now_ms, Some(&key), Some(&value), &[])
                    .map_err(backup_error)?;
            }
            batches.push(batch.finish().map_err(backup_error)?);
        }

        log.log_start_offset = 0;
        log.end_offset = kept.len() as i64;
        log.producers = Vec::new();
        log.index = (!kept.is_empty())
            .then(|| BackupIndex::from_inline_batches(&batches))
            .transpose()?;
    }

    Ok(adjuster
        .groups
        .into_iter()
        .map(|(group, moved)| (group, moved.into_iter().collect()))
        .collect())
}
