//! Repairs damage in place, with the same batches from another replica; see [`damage`].
//!
//! Invariant: only verified batches of this log's own history are written, and only if they fill the
//! damaged bytes exactly. Every position stays as it is, so the indexes stay right, readers go on, and
//! a crash leaves no more damage than there was.

use std::sync::Arc;

use bytes::Bytes;

use super::Log;
use crate::protocol::batch::{BatchHeader, Batches};
use crate::storage::damage::{self, Damage, Spoils};
use crate::storage::errors::StorageError;
use crate::storage::segment::Segment;

/// The batches for a repair in place are held in memory.
const MOST_BYTES: u64 = 64 << 20;

/// Another replica of the partition.
pub trait Source: std::fmt::Display {
    /// Returns its committed batches from the one that holds `offset` on, unverified, or why not.
    fn read(&self, offset: i64) -> Result<Bytes, String>;
    fn is_in_sync(&self) -> bool;
    /// Returns whether its last read has failed because of its own disk.
    fn is_damaged(&self) -> bool;
}

/// Why damage is still there.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// Only a new copy of the whole log can repair it.
    #[error("the other replicas' batches do not fit in its place")]
    NeedsRebuild,
    /// The other replicas cannot give the batches now.
    #[error("{0}")]
    NoSource(String),
    /// This replica cannot take them now.
    #[error("{0}")]
    Failed(String),
}

impl From<StorageError> for RepairError {
    fn from(error: StorageError) -> RepairError {
        RepairError::Failed(error.to_string())
    }
}

/// Returns one or more sound batches from `offset` on, from the first of `sources` that has them. They
/// end at the first for which `is_wanted` is false; the result is empty if that is the first of all.
pub(in crate::storage) fn sound_batches(
    log: &Log,
    sources: &[&dyn Source],
    offset: i64,
    is_wanted: impl Fn(&BatchHeader) -> bool,
) -> Result<Vec<(BatchHeader, Bytes)>, RepairError> {
    let from = |source: &dyn Source| {
        let (bytes, mut next_offset, mut sound) = (source.read(offset)?, None, Vec::new());
        for batch in Batches::new(&bytes) {
            let Some(batch) = batch.ok().filter(|batch| batch.verify_crc().is_ok()) else { break };
            let header = *batch.header();
            let is_in_order = next_offset.map_or(header.last_offset() >= offset, |next| header.base_offset >= next);
            if is_in_order && !is_wanted(&header) {
                return Ok(sound);
            }
            // Records with the same offset and epoch are the same. So are the committed ones of the ISR.
            let is_ours = log.epoch_of(header.base_offset) == Some(header.partition_leader_epoch)
                || (source.is_in_sync() && header.next_offset() <= log.high_watermark());
            if !is_in_order || !is_ours {
                break;
            }
            next_offset = Some(header.next_offset());
            sound.push((header, bytes.slice_ref(batch.bytes())));
        }
        if sound.is_empty() { Err(format!("has no sound, committed batch at offset {offset}")) } else { Ok(sound) }
    };
    let mut refusals = Vec::new();
    for source in sources {
        match from(*source) {
            Ok(sound) => return Ok(sound),
            Err(refusal) => refusals.push(format!("{source} {refusal}")),
        }
    }
    Err(RepairError::NoSource(refusals.join(", and ")))
}

impl Log {
    /// Returns the damage that is known in this log, but for that in deleted records.
    #[doc(hidden)]
    pub fn damage(&self) -> Vec<Damage> {
        let damaged: Vec<Arc<Segment>> = self.segments().values().filter(|segment| segment.is_damaged()).cloned().collect();
        let start = self.log_start_offset();
        damaged.iter().flat_map(|segment| segment.damage()).filter(|damage| damage.offsets.end > start).collect()
    }

    /// Returns whether [`Log::damage`] may return some. It does not wait for the disk.
    #[doc(hidden)]
    pub fn has_damage(&self) -> bool {
        self.segments().values().any(|segment| segment.is_damaged())
    }

    pub(in crate::storage) fn is_uncleanable(&self) -> bool {
        self.cleaning.is_uncleanable() || self.has_damage()
    }

    /// Has reads verify the bytes that were there at the last call.
    #[doc(hidden)]
    pub fn age(&self) {
        self.active().age();
    }

    /// Returns whether `source` has a sound batch of this log at `offset`.
    #[doc(hidden)]
    pub fn can_read_from(&self, source: &dyn Source, offset: i64) -> bool {
        sound_batches(self, &[source], offset, |_| true).is_ok()
    }

    /// Sets the damaged bytes aside, and writes the batches of `sources` in their place.
    #[doc(hidden)]
    pub fn repair(&self, damage: &Damage, sources: &[&dyn Source]) -> Result<(), RepairError> {
        let offsets = &damage.offsets;
        if damage.spoils != Spoils::Nothing || damage.len() > MOST_BYTES || offsets.is_empty() || offsets.start < self.log_start_offset() {
            return Err(RepairError::NeedsRebuild);
        }
        let (mut batches, mut next_offset) = (Vec::new(), offsets.start);
        while next_offset < offsets.end && batches.len() as u64 <= damage.len() {
            let sound = sound_batches(self, sources, next_offset, |header| header.base_offset < offsets.end)?;
            if sound.is_empty() {
                break;
            }
            for (header, bytes) in sound {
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
        let has_changed = || RepairError::Failed("the log has changed meanwhile".to_owned());
        let segment = self.segments().get(&damage.segment_base_offset).cloned().ok_or_else(has_changed)?;
        damage::set_aside(&damage.path, damage.bytes.clone(), &damage::create_aside_dir(&self.dir(), &self.topic_partition)?)?;
        let writer = self.open_writer()?;
        if !self.note_unless_full(segment.overwrite(damage, &batches))? {
            return Err(has_changed());
        }
        drop(writer);
        self.note(segment.flush_records())?;
        self.cleaning.mark_cleanable();
        Ok(())
    }
}
