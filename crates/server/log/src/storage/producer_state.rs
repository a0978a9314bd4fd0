//! The state of a log's idempotent and transactional producers, and the `.snapshot` files that
//! store it (KIP-98, KIP-360).
//!
//! For each producer id the state holds the epoch, the last five batches, and the open transaction.
//! A retry of one of these batches gets the offsets of the first attempt. A snapshot with offset N
//! in its name contains the state before record N.
//!
//! Differs: the last five batches of two earlier leader epochs stay too. A producer that waits for
//! a dead leader's responses goes on writing to the new one, and retries those batches much later.
//!
//! Invariant: an append is first checked and collected in a [`ProducerAppend`];
//! [`ProducerState::update`] applies it after the write.
//!
//! Sources: `ProducerStateManager`, `ProducerStateEntry`, `ProducerAppendInfo`.

mod append;
mod snapshot;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

use ottla_wire::common::topic_partition::TopicPartition;

use super::errors::{StorageError, ignore_disk_full};
use super::fs;
use super::log::ActiveProducer;
use super::verification::Verifications;
pub(super) use append::ProducerAppend;
pub use snapshot::{SnapshotProblem, SnapshotProducer, snapshot_entries, snapshot_producers};
use snapshot::{parse_snapshot, snapshot_bytes};

/// The most batches that an idempotent producer has in flight to one leader.
const MAX_IN_FLIGHT_BATCHES: usize = 5;
const MAX_RETAINED_BATCHES: usize = 3 * MAX_IN_FLIGHT_BATCHES;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EndTxnMarker {
    pub(super) commit: bool,
    pub(super) coordinator_epoch: i32,
    pub(super) timestamp: i64,
}

/// The batch header fields that the producer state needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct ProducerBatch {
    pub(super) producer_id: i64,
    pub(super) producer_epoch: i16,
    pub(super) base_sequence: i32,
    pub(super) last_sequence: i32,
    pub(super) base_offset: i64,
    pub(super) last_offset: i64,
    pub(super) max_timestamp: i64,
    pub(super) leader_epoch: i32,
    pub(super) is_transactional: bool,
    pub(super) kind: BatchKind,
}

/// Data, or a control batch with its marker. The marker is missing if compaction has removed it.
#[derive(Clone, Copy, Debug)]
pub(super) enum BatchKind {
    Data,
    Control(Option<EndTxnMarker>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BatchMetadata {
    pub(super) last_sequence: i32,
    pub(super) last_offset: i64,
    pub(super) offset_delta: i32,
    pub(super) timestamp: i64,
    /// -1 if the batch comes from a snapshot.
    pub(super) leader_epoch: i32,
}

/// An appended batch with the same producer epoch and sequence numbers as a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SameSequence {
    /// One of the producer's last five, so the protocol defines the new batch as its retry.
    Recent(BatchMetadata),
    /// One of those five that only a snapshot has kept, which Kafka would no longer know.
    Restored(BatchMetadata),
    /// An older one. Sequence numbers wrap and can be reused, so only the records can tell.
    Older(BatchMetadata),
}

impl BatchMetadata {
    fn first_sequence(&self) -> i32 {
        // Sequence numbers wrap from i32::MAX to 0.
        let first = i64::from(self.last_sequence) - i64::from(self.offset_delta);
        if first < 0 && self.last_sequence >= 0 {
            (first + (1 << 31)) as i32
        } else {
            first as i32
        }
    }

    pub(super) fn first_offset(&self) -> i64 {
        self.last_offset - i64::from(self.offset_delta)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ProducerEntry {
    producer_epoch: i16,
    coordinator_epoch: i32,
    last_timestamp: i64,
    current_txn_first_offset: Option<i64>,
    batches: VecDeque<BatchMetadata>,
    /// Whether the producer has appended since the last check for expired ones.
    has_appended: bool,
}

impl ProducerEntry {
    fn empty() -> ProducerEntry {
        ProducerEntry {
            producer_epoch: -1,
            coordinator_epoch: -1,
            last_timestamp: -1,
            current_txn_first_offset: None,
            batches: VecDeque::new(),
            has_appended: false,
        }
    }

    fn last_sequence(&self) -> i32 {
        self.batches.back().map_or(-1, |batch| batch.last_sequence)
    }

    pub(super) fn last_data_offset(&self) -> i64 {
        self.batches.back().map_or(-1, |batch| batch.last_offset)
    }

    fn set_epoch(&mut self, epoch: i16) {
        if self.producer_epoch != epoch {
            self.batches.clear();
            self.producer_epoch = epoch;
        }
    }

    fn add_batch(&mut self, batch: BatchMetadata) {
        if let Some(index) = self.batches.len().checked_sub(MAX_IN_FLIGHT_BATCHES)
            && self.batches[index].leader_epoch == batch.leader_epoch
        {
            self.batches.remove(index);
        } else if self.batches.len() == MAX_RETAINED_BATCHES {
            self.batches.pop_front();
        }
        self.batches.push_back(batch);
    }

    fn merge(&mut self, next: ProducerEntry) {
        self.set_epoch(next.producer_epoch);
        for batch in next.batches {
            self.add_batch(batch);
        }
        self.coordinator_epoch = next.coordinator_epoch;
        self.current_txn_first_offset = next.current_txn_first_offset;
        self.last_timestamp = next.last_timestamp;
        self.has_appended = true;
    }

    fn describe(&self, producer_id: i64) -> ActiveProducer {
        ActiveProducer {
            producer_id,
            producer_epoch: self.producer_epoch,
            last_sequence: self.last_sequence(),
            last_timestamp: self.last_timestamp,
            coordinator_epoch: self.coordinator_epoch,
            current_txn_start_offset: self.current_txn_first_offset.unwrap_or(-1),
        }
    }

    fn is_expired(&self, now_ms: i64, expiration_ms: i64) -> bool {
        self.current_txn_first_offset.is_none() && now_ms - self.last_timestamp >= expiration_ms
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CompletedTxn {
    pub(super) producer_id: i64,
    pub(super) first_offset: i64,
    /// The offset of the marker.
    pub(super) last_offset: i64,
    pub(super) is_aborted: bool,
}

#[derive(Clone, Copy, Debug)]
struct Txn {
    producer_id: i64,
    /// The offset of the marker, if there is one.
    last_offset: Option<i64>,
}

/// The producers of one log.
#[derive(Debug)]
pub(super) struct ProducerState {
    dir: PathBuf,
    topic_partition: TopicPartition,
    expiration_ms: i64,
    producers: BTreeMap<i64, ProducerEntry>,
    pub(super) verifications: Verifications,
    /// Open transactions, by first offset.
    ongoing: BTreeMap<i64, Txn>,
    /// Ended transactions whose marker is not below the high watermark yet, by first offset.
    unreplicated: BTreeMap<i64, Txn>,
    /// The offsets of the snapshot files.
    snapshots: BTreeSet<i64>,
    /// The state covers the records before this offset.
    map_end_offset: i64,
    last_snapshot_offset: i64,
    /// Snapshots that were written or removed. They must be synced, with the directory, before the
    /// recovery point moves. Without that, a removed snapshot could return after a crash and
    /// describe records that have been replaced since.
    pub(super) unsynced_snapshots: Vec<PathBuf>,
}

impl ProducerState {
    /// Returns the state of a log without snapshots.
    pub(super) fn new(
        dir: &Path,
        topic_partition: TopicPartition,
        expiration_ms: i64,
    ) -> ProducerState {
        ProducerState {
            dir: dir.to_owned(),
            topic_partition,
            expiration_ms,
            producers: BTreeMap::new(),
            verifications: Verifications::default(),
            ongoing: BTreeMap::new(),
            unreplicated: BTreeMap::new(),
            snapshots: BTreeSet::new(),
            map_end_offset: 0,
            last_snapshot_offset: 0,
            unsynced_snapshots: Vec::new(),
        }
    }

    /// Creates an empty state that tracks the snapshot files among `files`.
    pub(super) fn with_snapshots(
        dir: &Path,
        topic_partition: TopicPartition,
        expiration_ms: i64,
        files: &[PathBuf],
    ) -> ProducerState {
        let mut state = ProducerState::new(dir, topic_partition, expiration_ms);
        state.snapshots = files
            .iter()
            .filter_map(|path| ProducerState::snapshot_offset(path))
            .collect();
        state
    }

    /// Stops tracking the snapshots after `offset` without deleting them. Returns their offsets.
    pub(super) fn ignore_snapshots_after(&mut self, offset: i64) -> BTreeSet<i64> {
        self.snapshots.split_off(&offset.saturating_add(1))
    }

    /// Parses the offset from a snapshot's file name. Returns `None` for other files.
    pub(super) fn snapshot_offset(path: &Path) -> Option<i64> {
        if path.extension()? != "snapshot" {
            return None;
        }
        path.file_stem()?.to_str()?.parse().ok()
    }

    pub(super) fn snapshot_path(&self, offset: i64) -> PathBuf {
        self.dir.join(format!("{offset:020}.snapshot"))
    }

    /// Removes the snapshots that belong to no segment. The newest one stays if it is after all
    /// segments, because then a clean stop wrote it.
    pub(super) fn remove_stray_snapshots(
        &mut self,
        base_offsets: &[i64],
    ) -> Result<(), StorageError> {
        let mut stray: Vec<i64> = self
            .snapshots
            .iter()
            .copied()
            .filter(|offset| !base_offsets.contains(offset))
            .collect();
        let newest_base = base_offsets.iter().max().copied().unwrap_or(i64::MIN);
        stray.pop_if(|newest| *newest >= newest_base);

        for offset in stray {
            self.remove_snapshot(offset)?;
        }
        Ok(())
    }

    fn remove_snapshot(&mut self, offset: i64) -> Result<(), StorageError> {
        self.snapshots.remove(&offset);
        self.unsynced_snapshots.push(self.snapshot_path(offset));
        fs::remove_file(&self.snapshot_path(offset))
    }

    /// Renames the snapshot of a deleted segment. Returns the new path, which the caller removes
    /// later. Does not sync.
    pub(super) fn mark_snapshot_deleted(
        &mut self,
        offset: i64,
    ) -> Result<Option<PathBuf>, StorageError> {
        let path = self.snapshot_path(offset);
        if !self.snapshots.remove(&offset) || !fs::exists(&path) {
            return Ok(None);
        }
        let deleted = fs::with_suffix(&path, ".deleted");
        fs::rename_unsynced(&path, &deleted)?;
        Ok(Some(deleted))
    }

    /// Copies all producer state from `other`. Both logs must end at the same offset.
    pub(super) fn copy_state_from(&mut self, other: &ProducerState) {
        self.producers.clone_from(&other.producers);
        self.verifications.clone_from(&other.verifications);
        self.ongoing.clone_from(&other.ongoing);
        self.unreplicated.clone_from(&other.unreplicated);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.producers.is_empty() && self.unreplicated.is_empty()
    }

    pub(super) fn map_end_offset(&self) -> i64 {
        self.map_end_offset
    }

    pub(super) fn set_map_end_offset(&mut self, offset: i64) {
        self.map_end_offset = offset;
    }

    pub(super) fn latest_snapshot_offset(&self) -> Option<i64> {
        self.snapshots.last().copied()
    }

    /// Returns the first offset of the oldest transaction without a replicated marker.
    pub(super) fn first_unstable_offset(&self) -> Option<i64> {
        let ongoing = self.ongoing.keys().next();
        let unreplicated = self.unreplicated.keys().next();
        ongoing.into_iter().chain(unreplicated).min().copied()
    }

    pub(super) fn on_high_watermark_updated(&mut self, high_watermark: i64) {
        self.unreplicated
            .retain(|_, txn| txn.last_offset.is_none_or(|last| last >= high_watermark));
    }

    pub(super) fn on_log_start_offset_incremented(&mut self, log_start_offset: i64) {
        self.on_high_watermark_updated(log_start_offset);
        self.map_end_offset = self.map_end_offset.max(log_start_offset);
        self.last_snapshot_offset = self.latest_snapshot_offset().unwrap_or(log_start_offset);
    }

    /// Finds the newest retained batch with the same epoch and sequence numbers.
    pub(super) fn find_same_sequence(&self, batch: &ProducerBatch) -> Option<SameSequence> {
        let entry = self.producers.get(&batch.producer_id)?;
        if entry.producer_epoch != batch.producer_epoch {
            return None;
        }

        let index = entry.batches.iter().rposition(|known| {
            known.first_sequence() == batch.base_sequence
                && known.last_sequence == batch.last_sequence
        })?;
        let known = entry.batches[index];
        Some(match entry.batches.len() - index {
            2..=MAX_IN_FLIGHT_BATCHES if known.leader_epoch < 0 => SameSequence::Restored(known),
            ..=MAX_IN_FLIGHT_BATCHES => SameSequence::Recent(known),
            _ => SameSequence::Older(known),
        })
    }

    /// Returns whether the producer has an open transaction in this epoch. A transaction of an
    /// earlier epoch may have ended without the producer knowing.
    pub(super) fn has_ongoing_transaction(&self, producer_id: i64, producer_epoch: i16) -> bool {
        let entry = self.producers.get(&producer_id);
        entry.is_some_and(|entry| {
            entry.current_txn_first_offset.is_some() && entry.producer_epoch == producer_epoch
        })
    }

    /// Returns the newest epoch with which the producer has written.
    pub(super) fn producer_epoch(&self, producer_id: i64) -> Option<i16> {
        self.producers
            .get(&producer_id)
            .map(|entry| entry.producer_epoch)
    }

    pub(super) fn prepare_update(&self, producer_id: i64) -> ProducerAppend {
        let known = self.producers.get(&producer_id);
        let empty = ProducerEntry::empty();
        let known = known.unwrap_or(&empty);
        ProducerAppend {
            producer_id,
            known_epoch: known.producer_epoch,
            known_last_sequence: known.last_sequence(),
            known_has_batches: !known.batches.is_empty(),
            updated: ProducerEntry {
                batches: VecDeque::new(),
                ..*known
            },
            started: Vec::new(),
            transaction_version: 0,
            verification: None,
        }
    }

    /// Applies a validated append to the producer state.
    pub(super) fn update(&mut self, append: ProducerAppend) {
        for first_offset in append.started {
            self.ongoing.insert(
                first_offset,
                Txn {
                    producer_id: append.producer_id,
                    last_offset: None,
                },
            );
        }
        self.producers
            .entry(append.producer_id)
            .or_insert_with(ProducerEntry::empty)
            .merge(append.updated);
    }

    /// Returns the last stable offset that the log will have after `completed`.
    pub(super) fn last_stable_offset_after(&self, completed: &CompletedTxn) -> i64 {
        let next = self
            .ongoing
            .iter()
            .find(|(_, txn)| txn.producer_id != completed.producer_id);
        // A follower appends many batches at once, so `ongoing` can hold transactions that begin
        // after the marker. Kafka counts them, and a search of the index then ends too early.
        next.map_or(i64::MAX, |(first_offset, _)| *first_offset)
            .min(completed.last_offset + 1)
    }

    /// Completes a transaction. It stays unstable until the high watermark passes its marker.
    pub(super) fn complete_txn(&mut self, completed: &CompletedTxn) {
        self.ongoing.remove(&completed.first_offset);
        let txn = Txn {
            producer_id: completed.producer_id,
            last_offset: Some(completed.last_offset),
        };
        self.unreplicated.insert(completed.first_offset, txn);
    }

    pub(super) fn set_expiration_ms(&mut self, expiration_ms: i64) {
        self.expiration_ms = expiration_ms;
    }

    /// Differs: Kafka goes by the timestamps of the records alone, also when it loads a snapshot.
    /// So it can forget a producer of old records between a batch and its retry.
    pub(super) fn remove_expired(&mut self, now_ms: i64) {
        let expiration_ms = self.expiration_ms;
        self.producers.retain(|_, entry| {
            std::mem::take(&mut entry.has_appended) || !entry.is_expired(now_ms, expiration_ms)
        });
        self.verifications.remove_expired(now_ms, expiration_ms);
    }

    pub(super) fn producer_id_count(&self) -> usize {
        self.producers.len()
    }

    pub(super) fn active_producers(&self) -> Vec<ActiveProducer> {
        let producers = self.producers.iter();
        producers.map(|(&id, entry)| entry.describe(id)).collect()
    }

    pub(super) fn active_producer(&self, producer_id: i64) -> Option<ActiveProducer> {
        let entry = self.producers.get(&producer_id)?;
        Some(entry.describe(producer_id))
    }

    /// Returns the producers that have an open transaction.
    pub(super) fn open_transactions(&self) -> Vec<ActiveProducer> {
        let open = self.ongoing.values();
        open.filter_map(|txn| self.active_producer(txn.producer_id))
            .collect()
    }

    /// Returns the epoch and offset of each producer's last data batch. Compaction keeps these
    /// batches, so that sequence numbers can still be checked after it.
    pub(super) fn last_data_offsets(&self) -> BTreeMap<i64, (i16, i64)> {
        self.producers
            .iter()
            .map(|(&id, entry)| (id, (entry.producer_epoch, entry.last_data_offset())))
            .collect()
    }

    /// Loads the newest snapshot in `(log_start_offset, log_end_offset]`, unless the state already
    /// ends at `log_end_offset`.
    pub(super) fn truncate_and_reload(
        &mut self,
        log_start_offset: i64,
        log_end_offset: i64,
    ) -> Result<(), StorageError> {
        let outside: Vec<i64> = self
            .snapshots
            .iter()
            .copied()
            .filter(|&offset| offset > log_end_offset || offset <= log_start_offset)
            .collect();
        for offset in outside {
            self.remove_snapshot(offset)?;
        }

        if log_end_offset == self.map_end_offset {
            self.on_log_start_offset_incremented(log_start_offset);
            return Ok(());
        }

        self.producers.clear();
        self.ongoing.clear();
        self.unreplicated.clear();

        while let Some(offset) = self.latest_snapshot_offset() {
            let path = self.snapshot_path(offset);
            let content = fs::empty_if_unreadable(|| fs::read(&path))?;
            let Ok(producers) = parse_snapshot(&content) else {
                tracing::warn!(path = %path.display(), "removing a corrupt producer snapshot");
                self.remove_snapshot(offset)?;
                continue;
            };
            self.fill(offset, producers);
            return Ok(());
        }

        self.last_snapshot_offset = log_start_offset;
        self.map_end_offset = log_start_offset;
        Ok(())
    }

    /// Takes over the producers of the snapshot at `offset`.
    fn fill(&mut self, offset: i64, producers: Vec<(i64, ProducerEntry)>) {
        for (producer_id, entry) in producers {
            if let Some(first_offset) = entry.current_txn_first_offset {
                self.ongoing.insert(
                    first_offset,
                    Txn {
                        producer_id,
                        last_offset: None,
                    },
                );
            }

            // A producer has an entry for each of its batches, oldest first.
            let known = self.producers.entry(producer_id);
            let known = known.or_insert_with(ProducerEntry::empty);
            known.set_epoch(entry.producer_epoch);
            let mut batches = std::mem::take(&mut known.batches);
            batches.extend(entry.batches);
            batches.drain(..batches.len().saturating_sub(MAX_RETAINED_BATCHES));
            *known = ProducerEntry { batches, ..entry };
        }
        self.last_snapshot_offset = offset;
        self.map_end_offset = offset;
    }

    /// Fills an empty state from the content of the snapshot at `offset`.
    pub(super) fn load_snapshot_bytes(
        &mut self,
        offset: i64,
        snapshot: &[u8],
    ) -> Result<(), StorageError> {
        let producers = parse_snapshot(snapshot).map_err(|problem| {
            StorageError::new(self.snapshot_path(offset), std::io::Error::other(problem))
        })?;
        self.fill(offset, producers);
        Ok(())
    }

    pub(super) fn has_snapshot(&self, offset: i64) -> bool {
        self.snapshots.contains(&offset)
    }

    /// Returns the content of the snapshot at `offset`, unless it is missing or damaged.
    pub(super) fn read_snapshot(&self, offset: i64) -> Result<Option<Vec<u8>>, StorageError> {
        let content = fs::empty_if_unreadable(|| fs::read_if_exists(&self.snapshot_path(offset)))?;
        Ok(content.filter(|content| parse_snapshot(content).is_ok()))
    }

    /// Writes the snapshot at `offset`, durably.
    pub(super) fn store_snapshot(
        &mut self,
        offset: i64,
        content: &[u8],
    ) -> Result<(), StorageError> {
        fs::write_atomically(&self.snapshot_path(offset), content)?;
        self.snapshots.insert(offset);
        Ok(())
    }

    /// Serializes a snapshot with these open transactions, as (producer id, first offset).
    pub(super) fn into_snapshot(mut self, open: impl Iterator<Item = (i64, i64)>) -> Vec<u8> {
        for (producer_id, first_offset) in open {
            self.producers
                .entry(producer_id)
                .or_insert_with(ProducerEntry::empty)
                .current_txn_first_offset = Some(first_offset);
        }
        snapshot_bytes(&self.producers)
    }

    /// Clears the state and removes all snapshots. The log continues at `offset`.
    pub(super) fn truncate_fully_and_start_at(&mut self, offset: i64) -> Result<(), StorageError> {
        self.producers.clear();
        self.ongoing.clear();
        self.unreplicated.clear();
        for offset in std::mem::take(&mut self.snapshots) {
            fs::remove_file(&self.snapshot_path(offset))?;
        }
        self.last_snapshot_offset = 0;
        self.map_end_offset = offset;
        Ok(())
    }

    /// Writes a snapshot of the current state unless one exists. Returns a new one's path.
    pub(super) fn take_snapshot(&mut self, sync: bool) -> Result<Option<PathBuf>, StorageError> {
        if self.map_end_offset <= self.last_snapshot_offset {
            return Ok(None);
        }

        let path = self.snapshot_path(self.map_end_offset);
        let content = snapshot_bytes(&self.producers);
        let written = if sync {
            fs::write_synced(&path, &content)
        } else {
            fs::write(&path, &content)
        };
        if let Err(error) = written {
            // Remove the partial snapshot to free space. Loading would reject it anyway.
            let _ = fs::remove_file(&path);
            return Err(error);
        }

        if !sync {
            self.unsynced_snapshots.push(path.clone());
        }

        self.snapshots.insert(self.map_end_offset);
        self.last_snapshot_offset = self.map_end_offset;
        Ok(Some(path))
    }

    /// Writes an unsynced snapshot that only saves a later scan, so that a full disk can skip it.
    pub(super) fn take_snapshot_if_there_is_space(&mut self) -> Result<(), StorageError> {
        ignore_disk_full(self.take_snapshot(false).map(drop))
    }

    pub(super) fn topic_partition(&self) -> &TopicPartition {
        &self.topic_partition
    }
}
