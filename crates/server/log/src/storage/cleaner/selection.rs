//! Computes a log's cleanable range and dirty ratio. Sources: `LogToClean`,
//! `LogCleanerManager.cleanableOffsets`, KIP-354.

use std::ops::Range;

use crate::storage::errors::StorageError;
use crate::storage::log::Log;

/// The part of a log that could be compacted now.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::storage) struct Cleanable {
    pub(in crate::storage) first_dirty_offset: i64,
    /// The base offset of the first segment that cannot be compacted completely yet.
    pub(in crate::storage) end_offset: i64,
    pub(in crate::storage) clean_bytes: u64,
    pub(in crate::storage) dirty_bytes: u64,
    /// By how much the oldest dirty record exceeds `max.compaction.lag.ms`; 0 if it does not.
    pub(in crate::storage) overdue_ms: i64,
    /// The checkpoint lies outside the log and was ignored.
    pub(in crate::storage) checkpoint_is_invalid: bool,
}

impl Cleanable {
    pub(in crate::storage) fn dirty_ratio(&self) -> f64 {
        self.dirty_bytes as f64 / (self.clean_bytes + self.dirty_bytes).max(1) as f64
    }

    /// Returns whether the log is due for compaction.
    pub(in crate::storage) fn is_wanted(&self, min_cleanable_dirty_ratio: f64) -> bool {
        self.dirty_bytes > 0
            && (self.overdue_ms > 0 || self.dirty_ratio() > min_cleanable_dirty_ratio)
    }
}

/// Returns the part of `log` that a round beginning at `now_ms` could compact. Records stay for at
/// least `held_ms`, unless `max.compaction.lag.ms` is lower.
pub(in crate::storage) fn cleanable(
    log: &Log,
    now_ms: i64,
    held_ms: i64,
) -> Result<Cleanable, StorageError> {
    let config = log.config();
    let min_lag_ms = held_ms
        .min(config.max_compaction_lag_ms)
        .max(config.min_compaction_lag_ms);

    let segments = log.all_segments();
    let log_start_offset = log.log_start_offset();
    let (active_base_offset, inactive) = match segments.split_last() {
        Some((active, inactive)) => (active.base_offset(), inactive),
        None => (log_start_offset, &[][..]),
    };
    let checkpointed = log.cleaning().cleaned_to();

    // Ignore a checkpoint outside the log, which predates a truncation or deletion.
    let valid_checkpoint =
        checkpointed.filter(|offset| (log_start_offset..=log.log_end_offset()).contains(offset));
    let first_dirty_offset = valid_checkpoint.unwrap_or(log_start_offset);

    let mut uncleanable_from = active_base_offset.min(log.last_stable_offset());
    let mut oldest_dirty_ms = i64::MAX;
    for (n, segment) in inactive.iter().enumerate() {
        let next = inactive
            .get(n + 1)
            .map_or(active_base_offset, |next| next.base_offset());
        if next <= first_dirty_offset {
            continue;
        }

        if let Some(timestamp) = segment
            .first_batch_timestamp()?
            .filter(|timestamp| *timestamp > 0)
        {
            oldest_dirty_ms = oldest_dirty_ms.min(timestamp);
        }

        if min_lag_ms > 0 && segment.largest_timestamp()? > now_ms.saturating_sub(min_lag_ms) {
            uncleanable_from = uncleanable_from.min(segment.base_offset());
            break;
        }
    }

    let segment_start = |offset| {
        let mut bases = segments.iter().map(|segment| segment.base_offset());
        bases.rfind(|base| *base <= offset).unwrap_or(offset)
    };
    let size_of_segments = |base_offsets: Range<i64>| -> u64 {
        segments
            .iter()
            .filter(|segment| base_offsets.contains(&segment.base_offset()))
            .map(|segment| segment.size_bytes())
            .sum()
    };

    // Segments are compacted as a whole.
    let end_offset = segment_start(uncleanable_from);
    // As in Kafka, a segment that contains the first dirty offset counts as both clean and dirty.
    let clean_bytes = size_of_segments(i64::MIN..first_dirty_offset);
    let dirty_bytes = size_of_segments(segment_start(first_dirty_offset)..end_offset);
    let clean_until_ms = now_ms.saturating_sub(config.max_compaction_lag_ms.max(0));

    Ok(Cleanable {
        first_dirty_offset,
        end_offset: end_offset.max(first_dirty_offset),
        clean_bytes,
        dirty_bytes,
        overdue_ms: clean_until_ms.saturating_sub(oldest_dirty_ms).max(0),
        checkpoint_is_invalid: checkpointed.is_some() && valid_checkpoint.is_none(),
    })
}
