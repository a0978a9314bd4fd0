//! Quarantines committed records before a follower truncates them; see [`TruncatedRecords`].
//!
//! Invariant: the log is truncated only after the quarantined copy is durable.

use std::path::Path;
use std::sync::Arc;

use super::Log;
use crate::storage::dir_names::stray_dir_name;
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::quarantine::Marker;
use crate::storage::segment::{LOG_SUFFIX, Segment, segment_path};
use crate::storage::truncated_records::TruncatedRecords;

struct SegmentTail {
    segment: Arc<Segment>,
    position: u64,
    /// The truncation deletes the whole file, so a hard link preserves it.
    is_linked: bool,
}

impl Log {
    /// Like [`Log::truncate_to`], but first quarantines the tail if it has committed records.
    pub fn quarantine_and_truncate(&self, offset: i64) -> Result<bool, StorageError> {
        let offset = self.note(self.gap_start_offset(offset))?;
        match self.quarantine_committed(offset) {
            Ok(()) => self.truncate_to(offset),
            // Do not mark the disk as full: the copy did not fit, but appends still may.
            Err(error) if error.is_full() => Err(error),
            Err(error) => self.note(Err(error)),
        }
    }

    /// Returns the start of the gap that contains `offset`, unless compaction may explain the gap.
    /// A corrupt base offset in the last batch causes such a gap, and requires a refetch.
    fn gap_start_offset(&self, offset: i64) -> Result<i64, StorageError> {
        let segment = self
            .floor_segment(offset)
            .filter(|_| !self.may_be_compacted() && offset < self.log_end_offset());
        let gap_start = match segment {
            Some(segment) => segment.end_below(offset)?,
            None => offset,
        };
        Ok(gap_start.max(self.log_start_offset().min(offset)))
    }

    /// Waits until a truncation in progress has written its quarantine entry.
    pub(in crate::storage) fn wait_for_quarantine(&self) {
        drop(self.writer());
    }

    /// Copies the log from `offset` on to the quarantine, if that part has committed records.
    fn quarantine_committed(&self, offset: i64) -> Result<(), StorageError> {
        let _locks = self.lock_exclusively()?;
        let first_offset = offset.max(self.local_log_start_offset());
        let high_watermark = self.high_watermark();
        if first_offset >= high_watermark {
            return Ok(());
        }

        let start = self.resolve(first_offset)?;
        let active = self.active().base_offset();
        let tail_of = |segment: Arc<Segment>| {
            let base_offset = segment.base_offset();
            let position = if base_offset == start.segment_base_offset {
                start.position
            } else {
                0
            };
            let is_linked = position == 0 && base_offset > offset && base_offset != active;
            let is_truncated =
                base_offset >= start.segment_base_offset && position < segment.size_bytes();
            is_truncated.then_some(SegmentTail {
                segment,
                position,
                is_linked,
            })
        };
        let tails: Vec<SegmentTail> = self
            .all_segments()
            .into_iter()
            .filter_map(tail_of)
            .collect();

        let stray = self
            .dir()
            .with_file_name(stray_dir_name(&self.topic_partition));
        let bytes_to_copy: u64 = tails
            .iter()
            .filter(|tail| !tail.is_linked)
            .map(|tail| tail.segment.size_bytes() - tail.position)
            .sum();
        let (_, free_bytes) = fs::space(&self.dir())?;
        if bytes_to_copy > free_bytes {
            return Err(StorageError::new(
                stray,
                std::io::ErrorKind::StorageFull.into(),
            ));
        }

        let previous_epoch = self.epoch_of(first_offset - 1).unwrap_or(-1);
        let records = TruncatedRecords {
            topic_id: self.topic_id(),
            first_offset,
            previous_epoch,
            high_watermark,
        };
        let marker = records.topic_id.map(|id| Marker::new(id, &self.dir()));
        write_quarantine_dir(&stray, &tails, &records, marker)
            .inspect_err(|_| drop(fs::remove_dir_all(&stray)))?;
        tracing::error!(
            "{}: truncating committed offsets {first_offset} to {}; the records are kept in {}, \
             and ottla check says how to restore them",
            self.topic_partition,
            high_watermark - 1,
            stray.display()
        );

        self.dir_health.truncated_record_dirs().push(stray);
        Ok(())
    }
}

fn write_quarantine_dir(
    stray: &Path,
    tails: &[SegmentTail],
    records: &TruncatedRecords,
    marker: Option<Marker>,
) -> Result<(), StorageError> {
    let dir = TruncatedRecords::segments_dir(stray);
    fs::create_dir(stray)?;
    fs::create_dir(&dir)?;

    for SegmentTail {
        segment,
        position,
        is_linked,
    } in tails
    {
        let path = segment_path(&dir, segment.base_offset(), LOG_SUFFIX, "");
        // Fall back to copying if the file system does not support hard links.
        if !is_linked || fs::hard_link(segment.path(), &path).is_err() {
            fs::copy_range(
                &*segment.file()?,
                segment.path(),
                *position..segment.size_bytes(),
                &path,
            )?;
        }
        fs::sync_path(&path)?;
    }

    records.write(stray)?;
    if let Some(marker) = marker {
        marker.write_synced(stray)?;
    }
    // Sync the new directory, and its entry in the log directory.
    stray.ancestors().take(2).try_for_each(fs::sync_dir)
}
