//! Repairs damage in place, with the same batches from another replica; see [`damage`]. A segment
//! with bad blocks gets a new file instead, because a write to a part of a block must read the rest
//! first.
//!
//! Invariant: only verified batches of this log's own history are written, and only if they fill
//! the damaged bytes exactly. Every position stays as it is, so the indexes stay right, readers go
//! on, and a crash leaves no more damage than there was.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use ottla_wire::protocol::batch::{BatchHeader, Batches};

use super::Log;
use crate::storage::damage::{self, Damage, TaintedState};
use crate::storage::errors::{StorageError, ignore_disk_full};
use crate::storage::segment::Segment;
use crate::storage::{fs, loader};

/// The size limit of an in-place repair, whose batches are buffered in memory.
const MAX_REPAIR_BYTES: u64 = 64 << 20;
/// The temporary file suffix. Both ottla and Kafka remove `.deleted` files at startup.
const NEW_FILE_SUFFIX: &str = ".repair.deleted";
const WRITE_TEST_FILE: &str = "write-test.deleted";
const RESET_SPACE_BYTES: usize = 128 << 10;

/// Another replica of the partition.
pub trait Source: std::fmt::Display {
    /// Returns the replica's committed batches from `offset` on, unverified.
    fn read(&self, offset: i64) -> Result<Bytes, String>;
    fn is_in_sync(&self) -> bool;
    /// Returns whether the last read failed because of a storage error on that replica.
    fn is_damaged(&self) -> bool;
}

/// Why a repair failed.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// The corruption can be repaired only by rebuilding the whole log.
    #[error("the other replicas' batches do not fit the corrupt byte range")]
    NeedsRebuild,
    /// No other replica can supply the batches now.
    #[error("{0}")]
    NoSource(String),
    /// The repair failed locally.
    #[error("{0}")]
    Failed(String),
}

impl From<StorageError> for RepairError {
    fn from(error: StorageError) -> RepairError {
        RepairError::Failed(error.to_string())
    }
}

/// Returns intact batches from `offset` on, from the first source that has them. Stops before the
/// first batch that fails `is_wanted`, so the result may be empty.
pub(in crate::storage) fn intact_batches(
    log: &Log,
    sources: &[&dyn Source],
    offset: i64,
    is_wanted: impl Fn(&BatchHeader) -> bool,
) -> Result<Vec<(BatchHeader, Bytes)>, RepairError> {
    let mut refusals = Vec::new();
    for source in sources {
        match read_intact_batches(log, *source, offset, &is_wanted) {
            Ok(intact) => return Ok(intact),
            Err(refusal) => refusals.push(format!("{source} {refusal}")),
        }
    }
    Err(RepairError::NoSource(refusals.join(", and ")))
}

/// Like [`intact_batches`], for one source. The error says why it has none.
fn read_intact_batches(
    log: &Log,
    source: &dyn Source,
    offset: i64,
    is_wanted: impl Fn(&BatchHeader) -> bool,
) -> Result<Vec<(BatchHeader, Bytes)>, String> {
    let bytes = source.read(offset)?;
    let mut next_offset = None;
    let mut intact = Vec::new();
    for batch in Batches::new(&bytes) {
        let Some(batch) = batch.ok().filter(|batch| batch.verify_crc().is_ok()) else {
            break;
        };
        let header = *batch.header();
        let is_in_order = match next_offset {
            Some(next_offset) => header.base_offset >= next_offset,
            None => header.last_offset() >= offset,
        };
        if is_in_order && !is_wanted(&header) {
            return Ok(intact);
        }

        // A batch belongs to this log if its epoch matches, or if it is committed in the ISR.
        let is_ours = log.epoch_of(header.base_offset) == Some(header.partition_leader_epoch)
            || (source.is_in_sync() && header.next_offset() <= log.high_watermark());
        if !is_in_order || !is_ours {
            break;
        }

        next_offset = Some(header.next_offset());
        intact.push((header, bytes.slice_ref(batch.bytes())));
    }

    if intact.is_empty() {
        return Err(format!("has no intact committed batch at offset {offset}"));
    }
    Ok(intact)
}

impl Log {
    /// Returns the known corrupt ranges, except those in deleted records.
    pub fn damage(&self) -> Vec<Damage> {
        let damaged: Vec<Arc<Segment>> = self
            .segments()
            .values()
            .filter(|segment| segment.is_damaged())
            .cloned()
            .collect();
        let start = self.log_start_offset();
        damaged
            .iter()
            .flat_map(|segment| segment.damage())
            .filter(|damage| damage.offsets.end > start)
            .collect()
    }

    /// Returns whether [`Log::damage`] may be non-empty, without blocking on the disk.
    pub fn has_damage(&self) -> bool {
        self.segments()
            .values()
            .any(|segment| segment.is_damaged() || segment.has_unreadable_txn_index())
    }

    pub(in crate::storage) fn is_uncleanable(&self) -> bool {
        self.cleaning.is_uncleanable() || self.has_damage()
    }

    /// Makes reads verify all bytes that were written before the previous call.
    pub fn age(&self) {
        self.active().age();
    }

    /// Returns whether `source` has an intact batch of this log at `offset`.
    pub fn can_read_from(&self, source: &dyn Source, offset: i64) -> bool {
        intact_batches(self, &[source], offset, |_| true).is_ok()
    }

    /// Retries unreadable blocks. If some still fail, a test write checks for a dead disk.
    pub fn retry_bad_blocks(&self) {
        let segments: Vec<Arc<Segment>> = self
            .all_segments()
            .into_iter()
            .filter(|segment| segment.has_bad_blocks())
            .collect();
        segments
            .iter()
            .for_each(|segment| self.retry_bad_blocks_of(segment));
        if segments.iter().any(|segment| segment.has_bad_blocks()) {
            self.test_write();
        }
    }

    /// Rebuilds the unreadable transaction indexes from the batches, and returns how many.
    pub fn rebuild_txn_indexes(&self) -> Result<u64, RepairError> {
        let mut count = 0;
        for segment in self.all_segments() {
            if segment.has_unreadable_txn_index() {
                self.rebuild_txn_index(&segment)?;
                count += 1;
            }
        }
        Ok(count)
    }

    fn rebuild_txn_index(&self, segment: &Arc<Segment>) -> Result<(), RepairError> {
        let writer = self.lock_writer_if_open()?;
        let base_offset = segment.base_offset();
        let segments = self.segments().clone();
        let truncations = self.truncations();
        let count = segment.aborted_count();
        let end = segment.end().offset;
        let mut state = self.snapshot_state_below(&writer, &segments, base_offset + 1)?;
        drop(writer);

        // The replay is slow, so it runs without the lock. Changes meanwhile are detected below.
        let replayed = state.map_end_offset()..=base_offset;
        let mut aborted = loader::advance_producer_state(&mut state, &segments, 0, end, &[])?;
        aborted.retain(|txn| txn.last_offset >= base_offset);

        let _locks = self.lock_exclusively()?;
        if !self.has_segment(segment) || self.truncations() != truncations {
            return Err(log_changed_error());
        }

        // The replay has skipped any corrupt batches, so its result would be incomplete.
        let replayed_damage = self
            .damage()
            .into_iter()
            .find(|damage| replayed.contains(&damage.segment_base_offset));
        if let Some(damage) = replayed_damage {
            return Err(StorageError::from(damage).into());
        }
        Ok(self.fail_dir_unless_full(segment.replace_aborted(count, aborted))?)
    }

    pub(in crate::storage) fn retry_bad_blocks_of(&self, segment: &Segment) {
        // Ignore errors: the blocks stay marked as bad, or the next read reports the problem.
        if segment.has_bad_blocks() && segment.retry_bad_blocks().unwrap_or(false) {
            self.cleaning.mark_cleanable();
        }
    }

    /// Writes a test file, and takes the directory offline if that fails.
    pub(in crate::storage) fn test_write(&self) {
        let path = self.dir().join(WRITE_TEST_FILE);
        let written = fs::write_synced(&path, b"test").and(fs::remove_file(&path));
        let _ = self.note(ignore_disk_full(written));
    }

    /// Fails unless the disk has room for the checkpoints and other small files that a reset
    /// writes. The caller can then retry later, whereas a failure halfway takes the directory
    /// offline.
    pub(super) fn check_space_for_reset(&self) -> Result<(), StorageError> {
        // The metadata log cannot postpone a reset.
        if self.records_count_when_flushed {
            return Ok(());
        }
        // A quota does not show in the free space, so only a write can tell.
        let path = self.dir().join(WRITE_TEST_FILE);
        self.fail_dir_unless_full(
            fs::write(&path, &vec![1; RESET_SPACE_BYTES]).and(fs::remove_file(&path)),
        )
    }

    /// Quarantines the corrupt bytes and replaces them with batches from `sources`. Returns the
    /// repaired ranges: all of a segment with bad blocks, or none if `damage` was already fixed.
    pub fn repair(
        &self,
        damage: &Damage,
        sources: &[&dyn Source],
    ) -> Result<Vec<Damage>, RepairError> {
        let segment = self
            .segments()
            .get(&damage.segment_base_offset)
            .cloned()
            .ok_or_else(log_changed_error)?;
        if !segment.damage().contains(damage) {
            return Ok(Vec::new());
        }

        let repaired = if segment.has_bad_blocks() {
            let path = fs::with_suffix(segment.path(), NEW_FILE_SUFFIX);
            self.repair_in_new_file(&segment, sources, &path)
                .inspect_err(|_| drop(fs::remove_file(&path)))?
        } else {
            let batches = self.fetch_replacement(damage, sources)?;
            self.quarantine_damage(damage)?;
            let locks = self.lock_exclusively()?;
            if !self.fail_dir_unless_full(segment.overwrite(damage, &batches))? {
                return Err(log_changed_error());
            }
            drop(locks);
            self.note(segment.flush_records())?;
            vec![damage.clone()]
        };

        self.cleaning.mark_cleanable();
        Ok(repaired)
    }

    /// Rebuilds the segment at `path` from intact local batches and `sources`, then swaps it in.
    /// Every corrupt range needs a source, because the old file's errors may be transient.
    fn repair_in_new_file(
        &self,
        segment: &Arc<Segment>,
        sources: &[&dyn Source],
        path: &Path,
    ) -> Result<Vec<Damage>, RepairError> {
        let fetch_replacements = |damage: &[Damage]| -> Result<Vec<_>, _> {
            if damage.iter().map(Damage::len).sum::<u64>() > MAX_REPAIR_BYTES {
                return Err(RepairError::NeedsRebuild);
            }
            damage
                .iter()
                .map(|damage| self.fetch_replacement(damage, sources))
                .collect()
        };

        // The whole segment is read only once the repair is likely to succeed.
        let truncations = self.truncations();
        let known = segment.damage();
        let mut batches = fetch_replacements(&known)?;

        let size = segment.size_bytes();
        let needed = size + size / 4;
        let (_, available) = fs::space(&self.dir())?;
        if needed > available {
            return Err(RepairError::Failed(format!(
                "a new segment file needs {needed} bytes, and {available} are free"
            )));
        }

        // Reading all batches finds any corruption that was not known yet.
        segment.visit_headers(0, |_, _| Ok(true))?;
        let damage = segment.damage();
        let size = segment.size_bytes();
        if damage != known {
            batches = fetch_replacements(&damage)?;
        }

        fs::remove_file(path)?;
        let file = fs::open_or_create(path)?;
        let mut copied = 0;
        for (damage, batches) in damage.iter().zip(&batches) {
            segment.copy_to(copied..damage.bytes.start, &file, path)?;
            fs::write_at(&file, path, batches, damage.bytes.start)?;
            copied = damage.bytes.end;
        }
        segment.copy_to(copied..size, &file, path)?;
        fs::sync(&file, path)?;
        damage
            .iter()
            .try_for_each(|damage| self.quarantine_damage(damage))?;

        let _locks = self.lock_exclusively()?;
        if !self.has_segment(segment)
            || self.truncations() != truncations
            || segment.damage() != damage
        {
            return Err(log_changed_error());
        }

        // Copy what was appended meanwhile.
        if segment.size_bytes() > size {
            segment.copy_to(size..segment.size_bytes(), &file, path)?;
            fs::sync(&file, path)?;
        }

        self.fail_dir_unless_full(segment.replace_file(path))?;
        self.note(fs::sync_dir(&self.dir()))?;
        Ok(damage)
    }

    fn quarantine_damage(&self, damage: &Damage) -> Result<(), StorageError> {
        let dir = damage::create_quarantine_dir(&self.dir(), &self.topic_partition)?;
        damage::quarantine(&damage.path, damage.bytes.clone(), &dir)
    }

    /// Returns the batches of `sources` that fill the damaged bytes exactly.
    fn fetch_replacement(
        &self,
        damage: &Damage,
        sources: &[&dyn Source],
    ) -> Result<Vec<u8>, RepairError> {
        let offsets = &damage.offsets;
        if damage.taints != TaintedState::Nothing
            || damage.len() > MAX_REPAIR_BYTES
            || offsets.is_empty()
            || offsets.start < self.log_start_offset()
        {
            return Err(RepairError::NeedsRebuild);
        }

        let mut batches = Vec::new();
        let mut next_offset = offsets.start;
        while next_offset < offsets.end && batches.len() as u64 <= damage.len() {
            let intact = intact_batches(self, sources, next_offset, |header| {
                header.base_offset < offsets.end
            })?;
            if intact.is_empty() {
                break;
            }
            for (header, bytes) in intact {
                if header.base_offset < next_offset || header.next_offset() > offsets.end {
                    return Err(RepairError::NeedsRebuild);
                }
                next_offset = header.next_offset();
                batches.extend_from_slice(&bytes);
            }
        }

        if batches.len() as u64 != damage.len() {
            return Err(RepairError::NeedsRebuild);
        }

        Ok(batches)
    }
}

fn log_changed_error() -> RepairError {
    RepairError::Failed("the log changed during the repair".to_owned())
}
