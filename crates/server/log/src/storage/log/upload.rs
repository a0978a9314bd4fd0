//! Prepares a segment for upload. Source: `RemoteLogManager.copyLogSegment`.
//!
//! Differs: Kafka uploads the files as they are. The remote copy will become the only copy, so in
//! ottla the batches and the producer snapshot are verified first. The segment is also synced, so
//! that a power cut cannot leave this log shorter than what it has uploaded.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use super::{Log, WriterState};
use crate::storage::errors::{StorageError, ignore_disk_full};
use crate::storage::fs::sync_rule::block_for_sync;
use crate::storage::producer_state::ProducerState;
use crate::storage::segment::Segment;
use crate::storage::txn_index::AbortedTxn;
use crate::storage::{checkpoint, loader};

/// A segment on the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalSegment {
    pub base_offset: i64,
    /// The base offset of the next segment, or the log end offset.
    pub next_offset: i64,
    pub size_bytes: u64,
    pub largest_timestamp: i64,
    pub is_active: bool,
}

/// A closed segment with the indexes and state that are uploaded with it.
#[derive(Debug)]
pub struct SegmentUpload {
    pub base_offset: i64,
    /// The segment's inclusive end offset: the next segment's base offset minus 1.
    pub end_offset: i64,
    pub largest_timestamp: i64,
    /// A shared handle (use positional reads) that survives deletion or a move.
    pub file: Arc<File>,
    pub path: PathBuf,
    pub size_bytes: u64,
    /// The segment's (leader epoch, start offset) pairs.
    pub epochs: Vec<(i32, i64)>,
    pub offset_index: Bytes,
    pub time_index: Bytes,
    pub txn_index: Option<Bytes>,
    /// The producer state snapshot at the end of the segment.
    pub producer_snapshot: Bytes,
    /// All epochs from the log start to the segment's end.
    pub leader_epoch_checkpoint: Bytes,
    /// The aborted transactions that overlap the segment, wherever their markers are.
    pub aborted: Vec<AbortedTxn>,
}

impl Log {
    /// Returns the segments on the disk, oldest first.
    pub fn local_segments(&self) -> Result<Vec<LocalSegment>, StorageError> {
        self.dir_health.check()?;
        let segments = self.all_segments();
        let describe =
            |(index, segment): (usize, &Arc<Segment>)| -> Result<LocalSegment, StorageError> {
                let next = segments.get(index + 1).map(|next| next.base_offset());
                Ok(LocalSegment {
                    base_offset: segment.base_offset(),
                    next_offset: next.unwrap_or_else(|| self.log_end_offset()),
                    size_bytes: segment.size_bytes(),
                    largest_timestamp: segment.largest_timestamp()?,
                    is_active: next.is_none(),
                })
            };
        self.reading(|| segments.iter().enumerate().map(describe).collect())
    }

    /// Returns the segment at `base_offset` for its upload, or `None` if it is gone, active, or not
    /// wholly below the last stable offset. Fails if it is damaged.
    pub fn prepare_upload(&self, base_offset: i64) -> Result<Option<SegmentUpload>, StorageError> {
        let mut writer = self.lock_writer_if_open()?;
        let segment = self.segments().get(&base_offset).cloned();
        let next_offset = self
            .higher_segment(base_offset)
            .map(|next| next.base_offset())
            .filter(|next| *next <= self.last_stable_offset());
        let (Some(segment), Some(next_offset)) = (segment, next_offset) else {
            return Ok(None);
        };
        let snapshot = self.note(self.snapshot_at(&mut writer, next_offset))?;
        let truncations = self.truncations();
        drop(writer);

        self.flush_below(next_offset)?;
        let upload = self.read_for_upload(&segment, next_offset, snapshot);

        // A concurrent truncation or deletion explains any error, and outdates any result.
        if self.truncations() != truncations || self.local_log_start_offset() >= next_offset {
            return Ok(None);
        }

        self.note(upload.map_err(StorageError::into_damage_if_unreadable))
            .map(Some)
    }

    /// Verifies a segment that ends before `next_offset`, and collects what its upload needs. Fails
    /// if records at or after the log start offset are damaged.
    fn read_for_upload(
        &self,
        segment: &Segment,
        next_offset: i64,
        snapshot: Vec<u8>,
    ) -> Result<SegmentUpload, StorageError> {
        let base_offset = segment.base_offset();
        let size_bytes = segment.size_bytes();
        if size_bytes > 0 {
            segment.verify(segment.start(), size_bytes)?;
        }

        if segment.is_damaged() {
            // Corruption in deleted records is not repaired, so scan past it for more.
            segment.survey(base_offset, u64::MAX)?;
            if let Some(damage) = segment
                .damage()
                .into_iter()
                .find(|damage| damage.offsets.end > self.log_start_offset())
            {
                return Err(damage.into());
            }
        }

        segment.scrub_indexes()?;
        segment.verify_max_timestamp()?;

        let history = self.epochs().before(next_offset);
        let first_epoch_index = history
            .partition_point(|&(_, start)| start <= base_offset)
            .saturating_sub(1);
        let indexes = segment.index_bytes()?;
        Ok(SegmentUpload {
            base_offset,
            end_offset: next_offset - 1,
            largest_timestamp: segment.largest_timestamp()?,
            file: segment.file()?,
            path: segment.path().to_owned(),
            size_bytes,
            epochs: history[first_epoch_index..]
                .iter()
                .map(|&(epoch, start)| (epoch, start.max(base_offset)))
                .collect(),
            offset_index: indexes.offset_index,
            time_index: indexes.time_index,
            txn_index: Some(indexes.txn_index).filter(|index| !index.is_empty()),
            producer_snapshot: snapshot.into(),
            leader_epoch_checkpoint: checkpoint::epochs_text(&history).into(),
            aborted: self.aborted_between(base_offset, next_offset)?,
        })
    }

    /// Returns the producer snapshot at a segment's base offset, rebuilding it if missing or
    /// corrupt.
    pub(super) fn snapshot_at(
        &self,
        writer: &mut WriterState,
        offset: i64,
    ) -> Result<Vec<u8>, StorageError> {
        if let Some(snapshot) = writer.producers.read_snapshot(offset)? {
            return Ok(snapshot);
        }

        tracing::warn!(
            topic_partition = %self.topic_partition,
            offset,
            "rebuilding a missing or damaged producer snapshot"
        );
        let segments = self.segments().clone();
        let mut state = self.snapshot_state_below(writer, &segments, offset)?;
        loader::advance_producer_state(&mut state, &segments, 0, offset, &[])?;

        // Without an earlier snapshot, replay misses transactions that began in remote storage.
        let aborted = self
            .aborted_between(offset, offset)?
            .into_iter()
            .map(|txn| (txn.producer_id, txn.first_offset));
        let open = writer
            .producers
            .active_producers()
            .into_iter()
            .map(|producer| (producer.producer_id, producer.current_txn_start_offset));
        let open_at_offset = aborted
            .chain(open)
            .filter(|(_, first_offset)| (0..offset).contains(first_offset));
        let snapshot = state.into_snapshot(open_at_offset);

        // A full disk must not prevent the upload, which is what frees space.
        ignore_disk_full(block_for_sync(|| {
            writer.producers.store_snapshot(offset, &snapshot)
        }))?;
        Ok(snapshot)
    }

    /// Returns the producer state of the newest intact snapshot below `offset`, or an empty one.
    pub(super) fn snapshot_state_below(
        &self,
        writer: &WriterState,
        segments: &loader::Segments,
        offset: i64,
    ) -> Result<ProducerState, StorageError> {
        let mut state = ProducerState::new(&self.dir(), self.topic_partition.clone(), i64::MAX);
        for (&base_offset, _) in segments.range(..offset).rev() {
            if let Some(earlier) = writer.producers.read_snapshot(base_offset)? {
                state.load_snapshot_bytes(base_offset, &earlier)?;
                break;
            }
        }
        Ok(state)
    }
}
