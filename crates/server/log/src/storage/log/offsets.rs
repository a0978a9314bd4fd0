//! The four offsets of a log: start, last stable, high watermark, end. Sources: `UnifiedLog`,
//! `LogOffsetMetadata`.

use super::{Log, WriterState};
use crate::storage::errors::StorageError;

/// An offset with its segment and byte position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OffsetMetadata {
    pub(super) offset: i64,
    pub(super) segment_base_offset: i64,
    /// Byte position in that segment.
    pub(super) position: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Offsets {
    pub(super) log_start_offset: i64,
    pub(super) log_end: OffsetMetadata,
    pub(super) high_watermark: OffsetMetadata,
    /// The producer state's first unstable offset, which caps the last stable offset.
    pub(super) first_unstable: Option<OffsetMetadata>,
    pub(super) recovery_point: i64,
    pub(super) last_flush_time_ms: u64,
    /// The truncation count, so that a concurrent flush does not move the recovery point.
    pub(super) truncations: u64,
    /// The compaction swap count, so that a concurrent read can detect stale positions.
    pub(super) swaps: u64,
}

impl Offsets {
    pub(super) fn last_stable(&self) -> OffsetMetadata {
        match self.first_unstable {
            Some(unstable) if unstable.offset < self.high_watermark.offset => unstable,
            _ => self.high_watermark,
        }
    }
}

impl Log {
    /// Returns the position of an offset, or of the log end if the offset is beyond it.
    pub(super) fn resolve(&self, offset: i64) -> Result<OffsetMetadata, StorageError> {
        let log_end = self.offsets().log_end;
        if offset >= log_end.offset {
            return Ok(log_end);
        }

        let mut candidate = self.floor_segment(offset);
        if candidate.is_none() {
            candidate = self.segments().values().next().cloned();
        }

        while let Some(segment) = candidate {
            let segment_base_offset = segment.base_offset();
            if offset <= segment_base_offset && segment.size_bytes() > 0 {
                return Ok(OffsetMetadata {
                    offset,
                    segment_base_offset,
                    position: 0,
                });
            }

            if let Some(position) = segment.position_of(offset)? {
                return Ok(OffsetMetadata {
                    offset,
                    segment_base_offset,
                    position,
                });
            }
            candidate = self.higher_segment(segment_base_offset);
        }

        Ok(OffsetMetadata { offset, ..log_end })
    }

    pub fn log_start_offset(&self) -> i64 {
        self.offsets().log_start_offset
    }

    pub fn log_end_offset(&self) -> i64 {
        self.offsets().log_end.offset
    }

    pub fn high_watermark(&self) -> i64 {
        self.offsets().high_watermark.offset
    }

    /// Returns the offset below which every transaction has ended. It is never above the high
    /// watermark.
    pub fn last_stable_offset(&self) -> i64 {
        self.offsets().last_stable().offset
    }

    /// Moves the high watermark forward to `offset`, within the log. Returns whether it moved.
    pub fn maybe_increment_high_watermark(&self, offset: i64) -> bool {
        let mut writer = self.writer();
        if offset <= self.high_watermark() {
            return false;
        }
        self.set_high_watermark(&mut writer, offset)
    }

    /// Sets the high watermark, clamped to the log. It may decrease, as for a new follower.
    pub fn update_high_watermark(&self, offset: i64) {
        let mut writer = self.writer();
        // Records before the first local segment are committed.
        self.set_high_watermark(&mut writer, offset.max(self.first_segment_base_offset()));
    }

    /// Returns whether the high watermark changed.
    pub(super) fn set_high_watermark(&self, writer: &mut WriterState, offset: i64) -> bool {
        let before = self.high_watermark();
        let offset = offset.max(self.log_start_offset());
        // If the position cannot be read now, a later read finds it or fails.
        let Ok(high_watermark) = self.note(self.resolve(offset)) else {
            return false;
        };

        self.offsets().high_watermark = high_watermark;
        if high_watermark.offset != before {
            self.chores.note_high_watermark();
        }
        writer
            .producers
            .on_high_watermark_updated(high_watermark.offset);
        let _ = self.note(self.update_first_unstable(writer));
        high_watermark.offset != before
    }

    /// Copies the first unstable offset from the producer state to where readers see it.
    pub(super) fn update_first_unstable(&self, writer: &WriterState) -> Result<(), StorageError> {
        let log_start_offset = self.log_start_offset();
        let offset = writer
            .producers
            .first_unstable_offset()
            .map(|offset| offset.max(log_start_offset));
        if self.offsets().first_unstable.map(|known| known.offset) != offset {
            let first_unstable = match offset {
                Some(offset) => Some(self.resolve(offset)?),
                None => None,
            };
            self.offsets().first_unstable = first_unstable;
        }
        Ok(())
    }
}
