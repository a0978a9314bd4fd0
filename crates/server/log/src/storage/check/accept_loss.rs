//! Removes corrupt ranges from a log that no other replica can repair, and keeps the batches around
//! them. Recovery would instead truncate at the first corruption.
//!
//! Invariant: an empty batch replaces each range, so no offset is reused and no gap appears.
//! Invariant: corrupt bytes are quarantined first, and a segment is replaced atomically.
//! Invariant: a lost marker is rewritten, or the producer's next one would decide its transaction.

mod markers;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use ottla_wire::common::clock::SystemClock;
use ottla_wire::protocol::batch::{
    BatchBuilder, BatchError, BatchView, ControlRecord, empty_batch,
};
use ottla_wire::protocol::compression::Compression;

use self::markers::{TxnMarker, infer_lost_markers};
use super::CheckedLog;
use crate::storage::config::LogConfig;
use crate::storage::damage::{self, Damage};
use crate::storage::epochs::LeaderEpochs;
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::loader::{CLEANED_SUFFIX, segment_base_offsets};
use crate::storage::log::{Log, LogOptions};
use crate::storage::segment::{INDEX_SUFFIX, Segment, TIME_INDEX_SUFFIX, segment_path};

/// Returns the removed ranges. Corruption at the log end has unknown offsets and is left to
/// recovery, unless a bad block would stop recovery.
pub fn accept_loss(log: &CheckedLog) -> Result<Vec<Damage>, StorageError> {
    let config = Arc::new(LogConfig::default());
    let bases = segment_base_offsets(&fs::list(&log.dir)?);
    let epochs = LeaderEpochs::load(&log.dir).unwrap_or_else(|_| LeaderEpochs::new(&log.dir));

    let mut segments = Vec::new();
    for (index, &base_offset) in bases.iter().enumerate() {
        let segment = Segment::open(&log.dir, base_offset, &config, 0, false, "")?;
        let next_base = bases.get(index + 1).copied();
        let damage = find_damage(&segment, next_base, log.high_watermark)?;
        segments.push((segment, damage));
    }
    let markers = infer_lost_markers(&log.dir, &segments)?;

    let mut lost = Vec::new();
    for (segment, damage) in segments {
        if damage.is_empty() {
            continue;
        }

        let aside = damage::create_quarantine_dir(&log.dir, &log.topic_partition)?;
        for range in &damage {
            damage::quarantine(segment.path(), range.bytes.clone(), &aside)?;
        }

        let cleaned = fs::with_suffix(segment.path(), CLEANED_SUFFIX);
        write_without_damage(&segment, &damage, &markers, &epochs, &cleaned)
            .inspect_err(|_| drop(fs::remove_file(&cleaned)))?;

        // Delete the indexes, whose positions are now stale. Startup rebuilds them.
        for suffix in [INDEX_SUFFIX, TIME_INDEX_SUFFIX] {
            fs::remove_file(&segment_path(&log.dir, segment.base_offset(), suffix, ""))?;
        }
        fs::sync_dir(&log.dir)?;

        // Some file systems cannot replace an open file.
        segment.close_files();
        fs::rename(&cleaned, segment.path())?;
        lost.extend(damage);
    }

    if !lost.is_empty() {
        let defaults = LogOptions::new(
            &log.dir,
            log.topic_partition.clone(),
            config,
            SystemClock::shared(),
        );
        let log = Log::open(LogOptions {
            log_start_offset: log.checkpointed_start,
            // Recover only the last segment, to preserve the earlier producer snapshots.
            recovery_point: bases.last().copied().unwrap_or(0),
            was_compacted: true,
            ..defaults
        })?;
        log.flush()?;
        log.close()?;
    }

    Ok(lost)
}

/// Returns the ranges to remove from a segment. `next_base` is `None` for the last segment.
fn find_damage(
    segment: &Segment,
    next_base: Option<i64>,
    high_watermark: i64,
) -> Result<Vec<Damage>, StorageError> {
    let is_last = next_base.is_none();
    let largest_end = segment.base_offset().saturating_add(i64::from(i32::MAX));
    segment.set_end_offset(next_base.unwrap_or(largest_end));

    // The scan records the damage in the segment, so its result is not needed.
    segment.has_lost_records()?;
    if is_last && segment.has_bad_blocks() {
        // A bad block prevents recovery, so the log may still have a torn tail.
        segment.survey_unclosed_end()?;
    }

    // Damage at the log end is left to recovery, unless a bad block would stop it.
    let mut damage = segment.damage();
    let at_log_end = damage.pop_if(|range| is_last && range.bytes.end == segment.size_bytes());
    if let Some(mut tail) = at_log_end
        && segment.has_bad_blocks()
    {
        // Committed offsets must not be reused.
        tail.offsets.end = high_watermark.clamp(tail.offsets.start, tail.offsets.end);
        damage.push(tail);
    }

    Ok(damage)
}

/// Copies a segment to `path`, with empty batches and the lost `markers` in place of its `damage`.
fn write_without_damage(
    segment: &Segment,
    damage: &[Damage],
    markers: &BTreeMap<i64, TxnMarker>,
    epochs: &LeaderEpochs,
    path: &Path,
) -> Result<(), StorageError> {
    fs::remove_file(path)?;
    let file = fs::open_or_create(path)?;
    let mut written = 0;
    let mut write = |batch: Result<&[u8], &BatchError>| -> Result<(), StorageError> {
        let bytes = batch.map_err(|error| invalid_data_error(segment.path(), error))?;
        fs::write_at(&file, path, bytes, written)?;
        written += bytes.len() as u64;
        Ok(())
    };
    let builder_at = |offset| {
        BatchBuilder::new(Compression::None)
            .base_offset(offset)
            .partition_leader_epoch(epochs.epoch_of(offset).unwrap_or(0))
    };

    let mut ranges = damage.iter();
    let mut intact_from = 0;
    loop {
        // Copy the intact batches up to the next damaged range, or to the end.
        let range = ranges.next();
        let intact_to = range.map_or(segment.size_bytes(), |range| range.bytes.start);
        segment.visit_whole_batches(intact_from, intact_to, |batch, _| {
            write(batch.as_ref().map(BatchView::bytes)).map(|()| true)
        })?;
        let Some(Damage { offsets, bytes, .. }) = range else {
            break;
        };

        // Write the lost markers, and cover the offsets around them with empty batches.
        let mut next = offsets.start;
        for (&offset, marker) in markers.range(offsets.clone()) {
            if next < offset {
                write(build_empty_batch(builder_at(next), offset - 1).as_deref())?;
            }
            write(marker_batch(builder_at(offset), marker).as_deref())?;
            next = offset + 1;
        }
        if next < offsets.end {
            write(build_empty_batch(builder_at(next), offsets.end - 1).as_deref())?;
        }
        intact_from = bytes.end;
    }

    fs::sync(&file, path)
}

fn build_empty_batch(mut builder: BatchBuilder, last_offset: i64) -> Result<Bytes, BatchError> {
    // Build a batch with one placeholder record, and keep only its header.
    builder.append(-1, None, None, &[])?;
    builder.override_last_offset(last_offset);
    Ok(empty_batch(BatchView::parse(&builder.finish()?)?.header()))
}

fn marker_batch(builder: BatchBuilder, marker: &TxnMarker) -> Result<Bytes, BatchError> {
    let mut builder = builder
        .producer(marker.producer_id, marker.producer_epoch, -1)
        .transactional(true)
        .control(true);
    builder.append_control(-1, &ControlRecord::end_transaction(marker.commits, 0))?;
    builder.finish()
}

fn invalid_data_error(path: &Path, error: impl std::fmt::Display) -> StorageError {
    StorageError::new(path, std::io::Error::other(error.to_string()))
}
