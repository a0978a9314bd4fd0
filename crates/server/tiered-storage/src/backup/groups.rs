//! Adjusts group state to the restored partitions. Members are dropped, because they must rejoin
//! anyway, and offsets are clamped to the partition's end.
//!
//! Offsets are backed up more often than records, so they are also rewound. A commit in a
//! transaction is aborted with its output. For any other commit the output is unknown, so it
//! counts only if all other topics are complete up to its time. A group without such a commit
//! starts at the beginning.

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

use super::completeness::Completeness;
use super::format::stored;
use super::logs::BackupIndex;
use super::partition::{RestoredPartition, TxnOutcome};
use super::store::{Result, Store, backup_error, run_concurrently};

// The types of records in `__consumer_offsets`.
const LEGACY_OFFSET_COMMIT: i16 = 0;
pub(super) const OFFSET_COMMIT: i16 = 1;
const SHARE_GROUP: i16 = 11;
const SHARE_GROUP_PARTITIONS: i16 = 15;
// The types of records in `__share_group_state`.
const SHARE_SNAPSHOT: i16 = 0;
const SHARE_UPDATE: i16 = 1;

const RECORDS_PER_BATCH: usize = 100;

/// A group's offset that was ahead of what the group may have written.
#[derive(Clone, Debug, PartialEq)]
pub struct RewoundOffset {
    pub group: String,
    pub partition: String,
    pub last: i64,
    pub restored: i64,
}
stored!(RewoundOffset: group, partition, last, restored);

/// Each group, with the partitions whose offsets move to the end.
pub(super) type RestoredGroups = Vec<(String, Vec<String>)>;

/// Decides which coordinator records count.
pub(super) struct ReadLimits<'a> {
    /// Later records are ignored.
    pub(super) until_ms: i64,
    pub(super) tombstones_until_ms: i64,
    /// The groups' possible outputs with the times until which they are complete, earliest first.
    pub(super) outputs: Vec<(i64, &'a RestoredPartition)>,
}

impl ReadLimits<'_> {
    /// Returns whether records may be lost that a group wrote before it committed `entry`.
    fn is_ahead(&self, entry: &CoordinatorEntry, time_ms: i64) -> Result<bool> {
        for (_, output) in self.outputs.iter().take_while(|(ms, _)| *ms < time_ms) {
            let is_input = match entry.offset_commit()? {
                Some((key, _)) => key.topic == output.topic,
                None => entry.share_key()?.topic_id == output.topic_id,
            };
            if !is_input {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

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
    /// Whether this is an offset commit. A share update has the same `kind` in its topic.
    is_commit: bool,
    key: Bytes,
    version: i16,
    value: Bytes,
    /// The offset in the last record that was left out because it was ahead.
    rewound_from: Option<i64>,
}

impl CoordinatorEntry {
    fn change<M: Message>(&mut self, change: impl FnOnce(&mut M)) -> Result<()> {
        let mut value = decode_message(self.version, self.value.clone())?;
        change(&mut value);
        self.value = value.to_bytes(self.version).map_err(backup_error)?;
        Ok(())
    }

    fn share_key(&self) -> Result<ShareSnapshotKey> {
        decode_message(0, self.key.clone())
    }

    /// Returns a commit's offset, or the start offset of share state.
    fn offset(&self) -> Result<i64> {
        let (version, value) = (self.version, self.value.clone());
        Ok(match self.kind {
            _ if self.is_commit => decode_message::<OffsetCommitValue>(version, value)?.offset,
            SHARE_SNAPSHOT => decode_message::<ShareSnapshotValue>(version, value)?.start_offset,
            _ => decode_message::<ShareUpdateValue>(version, value)?.start_offset,
        })
    }

    /// Decodes the entry if it is an offset commit.
    pub(super) fn offset_commit(&self) -> Result<Option<(OffsetCommitKey, OffsetCommitValue)>> {
        self.is_commit
            .then(|| {
                Ok((
                    decode_message(0, self.key.clone())?,
                    decode_message(self.version, self.value.clone())?,
                ))
            })
            .transpose()
    }
}

/// Reads each partition of `__consumer_offsets` and `__share_group_state`.
pub(super) async fn read_entries(
    store: &Store,
    logs: &[RestoredPartition],
    limits: &ReadLimits<'_>,
) -> Result<Vec<Vec<CoordinatorEntry>>> {
    let parts = logs
        .iter()
        .map(|log| read_partition_entries(store, log, limits).boxed())
        .collect();
    run_concurrently(16, parts).await
}

/// Notes a record that is ahead of its group's output, in place of applying it to `entries`.
fn rewind(entries: &mut Vec<CoordinatorEntry>, mut ahead: CoordinatorEntry) -> Result<()> {
    let offset = ahead.offset()?;
    let is_initialized = match entries.last() {
        Some(last) => last.is_commit || last.offset()? >= 0,
        None => false,
    };

    // Share state is not kept for long, so its oldest record may not be the group's first. That
    // record is the best one available.
    if !is_initialized {
        if ahead.is_commit {
            ahead.change(|commit: &mut OffsetCommitValue| commit.offset = 0)?;
        }
        entries.push(ahead);
    }

    let last = entries.last_mut().expect("there is an entry");
    last.rewound_from = Some(offset);

    // The group may have been reset to an earlier offset.
    if last.is_commit && offset < last.offset()? {
        last.change(|commit: &mut OffsetCommitValue| commit.offset = offset)?;
    }
    Ok(())
}

/// Returns the offset commits and share group records of one partition that count.
async fn read_partition_entries(
    store: &Store,
    log: &RestoredPartition,
    limits: &ReadLimits<'_>,
) -> Result<Vec<CoordinatorEntry>> {
    let mut by_key: BTreeMap<(i16, Bytes), Vec<CoordinatorEntry>> = BTreeMap::new();
    // After an aborted commit, another member's later one would skip its input.
    let mut aborted_keys = BTreeSet::new();

    log.for_each_record(store, &mut |record, outcome| {
        let limit_ms = if record.value.is_some() {
            limits.until_ms
        } else {
            limits.tombstones_until_ms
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
        let Some((version, value)) = record.value.map(split_i16_prefix).transpose()? else {
            aborted_keys.remove(&key);
            entries.clear();
            return Ok(());
        };

        if outcome == TxnOutcome::Aborted {
            aborted_keys.insert(key.clone());
        }
        let entry = CoordinatorEntry {
            kind,
            is_commit: family == OFFSET_COMMIT,
            key,
            version,
            value,
            rewound_from: None,
        };

        let has_offset = [OFFSET_COMMIT, SHARE_SNAPSHOT].contains(&family);
        let is_ahead = aborted_keys.contains(&entry.key)
            || (has_offset
                && outcome == TxnOutcome::NotTransactional
                && limits.is_ahead(&entry, record.timestamp)?);
        if is_ahead {
            return rewind(entries, entry);
        }

        if kind == family {
            entries.clear();
        }
        entries.push(entry);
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
    rewound: Vec<RewoundOffset>,
    /// For each group, the topics that have deleted records which it would have to read again.
    purged: BTreeMap<String, BTreeSet<String>>,
    now_ms: i64,
}

impl GroupAdjuster<'_> {
    /// Records an adjusted entry that is now before the group's last offset.
    fn note_rewind(
        &mut self,
        group: &str,
        partition: &RestoredPartition,
        entry: &CoordinatorEntry,
    ) -> Result<()> {
        if let Some(last) = entry.rewound_from
            && let restored = entry.offset()?
            && restored < partition.translate_offset(last)
        {
            self.rewound.push(RewoundOffset {
                group: group.to_owned(),
                partition: partition.name().to_string(),
                last,
                restored,
            });
        }
        Ok(())
    }

    /// Adjusts a share state entry to the restored log. Returns false to drop it.
    fn adjust_share_state(&mut self, entry: &mut CoordinatorEntry) -> Result<bool> {
        let key = entry.share_key()?;
        let Some(&partition) = self.by_id.get(&(key.topic_id, key.partition)) else {
            return Ok(false);
        };
        let mut is_cut = false;
        match entry.kind {
            SHARE_SNAPSHOT => entry
                .change(|state: &mut ShareSnapshotValue| is_cut = cut_state!(state, partition))?,
            _ => entry
                .change(|state: &mut ShareUpdateValue| is_cut = cut_state!(state, partition))?,
        }
        self.note_rewind(&key.group_id, partition, entry)?;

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

        let wanted = match entry.rewound_from {
            Some(last) => old.offset.max(partition.log_start_offset.min(last)),
            None => old.offset,
        };
        let offset = partition.translate_offset(wanted);

        // A reader that has caught up can still be before the last transaction marker.
        let skips_in_flight = partition.is_purged_repartition() && offset - 1 > old.offset;
        let is_purged = wanted.min(partition.first_lost_offset()) > old.offset;
        if skips_in_flight || (is_purged && !partition.is_only_local) {
            let topics = self.purged.entry(key.group.clone()).or_default();
            topics.insert(key.topic.clone());
        }

        // Reset the epoch, which the log may lack, and the times that drive expiry.
        entry.change(|new: &mut OffsetCommitValue| {
            (new.offset, new.leader_epoch) = (offset, -1);
            (new.commit_timestamp, new.expire_timestamp) = (self.now_ms, -1);
        })?;
        self.note_rewind(&key.group, partition, entry)?;

        // Record the group, and also the partition if its offsets were adjusted.
        self.groups
            .entry(key.group)
            .or_default()
            .extend((offset != wanted).then(|| partition.name().to_string()));
        Ok(true)
    }
}

/// Rewrites the `__consumer_offsets` and `__share_group_state` partitions in `logs`.
pub(super) async fn adjust_group_state(
    store: &Store,
    logs: &mut [RestoredPartition],
    partitions: &[RestoredPartition],
    completeness: &Completeness,
    now_ms: i64,
    warnings: &mut Vec<String>,
) -> Result<(RestoredGroups, Vec<RewoundOffset>)> {
    let mut limits = ReadLimits {
        until_ms: i64::MAX,
        tombstones_until_ms: i64::MAX,
        outputs: partitions
            .iter()
            .map(|output| (completeness.of(output).max(completeness.floor_ms), output))
            .collect(),
    };
    limits.outputs.sort_by_key(|(until_ms, _)| *until_ms);

    // Adjust `__share_group_state` first, because the group entries are checked against it.
    logs.sort_by_key(|log| log.topic != SHARE_GROUP_STATE);
    let entries = read_entries(store, logs, &limits).await?;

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
        rewound: Vec::new(),
        purged: BTreeMap::new(),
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
                // With a current timestamp, a second restore could take the record to be ahead.
                batch
                    .append(0, Some(&key), Some(&value), &[])
                    .map_err(backup_error)?;
            }
            batches.push(batch.finish().map_err(backup_error)?);
        }

        log.log_start_offset = 0;
        log.end_offset = kept.len() as i64;
        log.producers = Vec::new();
        log.cutoffs = Vec::new();
        log.index = (!kept.is_empty())
            .then(|| BackupIndex::from_inline_batches(&batches))
            .transpose()?;
    }

    warnings.extend(adjuster.purged.into_iter().map(|(group, topics)| {
        format!(
            "the results of group {group} may lack records that it cannot read again from {}; \
             compute them anew, by resetting its application or recreating its query",
            Vec::from_iter(topics).join(", ")
        )
    }));

    let groups = adjuster
        .groups
        .into_iter()
        .map(|(group, moved)| (group, moved.into_iter().collect()));
    Ok((groups.collect(), adjuster.rewound))
}
