//! Segment rolling. Sources: `UnifiedLog.roll`, `LocalLog.roll`.
//!
//! Invariant: a roll leaves unsynced records to a background sync, unless it must leave an offset
//! gap between the two segments.
//!
//! Differs: Kafka begins a follower's segment at its first batch. Here it begins where the log
//! ends, so that recovery can find holes; see [`crate::storage::unsynced_tail`].

use std::sync::Arc;

use ottla_wire::protocol::batch::BatchHeader;

use super::{Log, OffsetMetadata, WriterState};
use crate::storage::config::LogConfig;
use crate::storage::errors::StorageError;
use crate::storage::fs::sync_rule::block_for_sync;
use crate::storage::segment::{RollParams, Segment};

impl Log {
    /// Rolls a new segment at the log end offset, unless the active segment is empty.
    pub fn roll(&self) -> Result<(), StorageError> {
        let mut writer = self.lock_writer_if_open()?;
        let rolled = self.roll_at(&mut writer, &self.config(), self.log_end_offset());
        self.fail_dir_unless_full(rolled)
    }

    /// Returns whether an append of `records` is likely to create a segment's files, which takes
    /// many times as long as the write.
    pub fn would_create_segment(&self, records: &[u8]) -> bool {
        let Ok(first) = BatchHeader::parse(records) else {
            return false;
        };

        let config = self.config();
        let roll = RollParams {
            max_segment_ms: config.max_segment_ms(),
            max_segment_bytes: config.segment_bytes.max(0) as u64,
            max_timestamp: first.max_timestamp,
            last_offset: first.last_offset(),
            append_bytes: records.len() as u64,
            now_ms: self.clock.now_ms(),
        };
        let active = self.active();
        // The append itself reports an error.
        !active.is_created() || active.should_roll(&roll).unwrap_or(false)
    }

    /// Begins a new segment that can hold the offsets from `first_offset` to `last_offset`.
    pub(super) fn roll_for_offsets(
        &self,
        writer: &mut WriterState,
        config: &LogConfig,
        first_offset: i64,
        last_offset: i64,
    ) -> Result<(), StorageError> {
        let log_end_offset = self.log_end_offset();
        let base_offset = if Segment::can_hold_offset(log_end_offset, last_offset) {
            log_end_offset
        } else {
            first_offset
        };
        self.roll_at(writer, config, base_offset)
    }

    /// Begins a new segment at `base_offset`, unless the active one begins there.
    pub(super) fn roll_at(
        &self,
        writer: &mut WriterState,
        config: &LogConfig,
        base_offset: i64,
    ) -> Result<(), StorageError> {
        let log_end_offset = self.log_end_offset();
        let active = self.active();
        let dir = self.dir();
        if active.base_offset() == base_offset {
            return Ok(());
        }

        // Even an empty segment needs files, because its file name records the log start offset.
        active.create_files()?;
        active.on_become_inactive()?;

        let is_contiguous = active.read_next_offset()? == base_offset;
        if is_contiguous {
            let mut tail = self.unsynced_tail();
            tail.mark_segments_after(&dir, active.base_offset())?;
            if let Some(from) = tail.unsynced() {
                block_for_sync(|| tail.set(&dir, from))?;
            }
        } else {
            // This gap (wider than a segment, or left by a truncation) would look like lost data to
            // recovery, so sync everything before it.
            block_for_sync(|| {
                active.flush()?;
                self.flush_segments(writer)?;
                self.unsynced_tail().set(&dir, base_offset)
            })?;
        }

        // Recovery of the new segment begins with this snapshot.
        writer.producers.set_map_end_offset(base_offset);
        writer.producers.take_snapshot(false)?;
        let segment = Segment::open(&dir, base_offset, config, self.clock.now_ms(), true, "")
            .or_else(|error| Segment::remove_partial(&dir, base_offset).and(Err(error)))?;
        self.segments_mut().insert(base_offset, Arc::new(segment));

        {
            let mut offsets = self.offsets();
            offsets.log_end = OffsetMetadata {
                offset: log_end_offset,
                segment_base_offset: base_offset,
                position: 0,
            };
            if offsets.high_watermark.offset >= log_end_offset {
                offsets.high_watermark = offsets.log_end;
            }
            if is_contiguous {
                // The roll has changed the old segment's files, so the next flush must include it.
                offsets.recovery_point = offsets.recovery_point.min(log_end_offset - 1);
            }
        }
        self.chores.mark_rolled(&self.topic_partition);
        Ok(())
    }
}
