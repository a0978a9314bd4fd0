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
    for (n, &base_offset) in bases.iter().enumerate() {
        let segment = Segment::open(&log.dir, base_offset, &config, 0, false, "")?;
        segment.set_end_offset(
            bases
                .get(n + 1)
                .copied()
                .unwrap_or(base_offset.saturating_add(i64::from(i32::MAX))),
        );
        segment.has_lost_records()?;

        if n + 1 == bases.len() && segment.has_bad_blocks() {
            // A bad block prevents recovery, so the log may still have a torn tail.
            segment.survey_unclosed_end()?;
        }

        let mut damage = segment.damage();
        let is_at_end =
            |damage: &mut Damage| n + 1 == bases.len() && damage.bytes.end == segment.size_bytes();
        if let Some(last) = damage
            .pop_if(is_at_end)
            .filter(|_| segment.has_bad_blocks())
        {
            // Committed offsets must not be reused.
            damage.push(Damage {
                offsets: last.offsets.start
                    ..log
                        .high_watermark
                        .clamp(last.offsets.start, last.offsets.end),
                ..last
            });
        }
        segments.push((segment, damage));
    }

    let markers = infer_lost_markers(&log.dir, &segments)?;
    let mut lost = Vec::new();
    for (segment, damage) in segments
        .into_iter()
        .filter(|(_, damage)| !damage.is_empty())
    {
        let base_offset = segment.base_offset();
        let aside = damage::create_quarantine_dir(&log.dir, &log.topic_partition)?;
        damage.iter().try_for_each(|damage| {
            damage::quarantine(segment.path(), damage.bytes.clone(), &aside)
        })?;

        let new = fs::with_suffix(segment.path(), CLEANED_SUFFIX);
        write_without_damage(&segment, &damage, &markers, &epochs, &new)
            .inspect_err(|_| drop(fs::remove_file(&new)))?;

        // Delete the indexes, whose positions are now stale. Startup rebuilds them.
        [INDEX_SUFFIX, TIME_INDEX_SUFFIX]
            .iter()
            .try_for_each(|suffix| {
                fs::remove_file(&segment_path(&log.dir, base_offset, suffix, ""))
            })?;
        fs::sync_dir(&log.dir)?;
        fs::rename(&new, segment.path())?;
        lost.extend(damage);
    }

    if !lost.is_empty() {
        // Recover only the last segment, to preserve the earlier producer snapshots.
        let options = LogOptions::new(
            &log.dir,
            log.topic_partition.clone(),
            config,
            SystemClock::shared(),
        );
        let log_start_offset = log.checkpointed_start;
        let recovery_point = bases.last().copied().unwrap_or(0);
        let log = Log::open(LogOptions {
            log_start_offset,
            recovery_point,
            was_compacted: true,
            ..options
        })?;
        log.flush()?;
        log.close()?;
    }

    Ok(lost)
}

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
    let mut from = 0;
    let mut write = |bytes: Result<&[u8], &BatchError>| {
        let bytes = bytes.map_err(|error| invalid_data_error(segment.path(), error))?;
        fs::write_at(&file, path, bytes, written).map(|()| written += bytes.len() as u64)
    };
    let begin = |offset| {
        BatchBuilder::new(Compression::None)
            .base_offset(offset)
            .partition_leader_epoch(epochs.epoch_of(offset).unwrap_or(0))
    };

    for damage in damage.iter().map(Some).chain([None]) {
        let to = damage.map_or(segment.size_bytes(), |damage| damage.bytes.start);
        segment.visit_whole_batches(from, to, |batch, _| {
            write(batch.as_ref().map(BatchView::bytes)).map(|()| true)
        })?;
        let Some(Damage { offsets, bytes, .. }) = damage else {
            break;
        };

        let mut next = offsets.start;
        for (end, marker) in markers
            .range(offsets.clone())
            .map(|(offset, marker)| (*offset, Some(marker)))
            .chain([(offsets.end, None)])
        {
            if next < end {
                write(build_empty_batch(begin(next), end - 1).as_deref())?;
            }
            if let Some(marker) = marker {
                write(marker_batch(begin(end), marker).as_deref())?;
            }
            next = end + 1;
        }
        from = bytes.end;
    }

    fs::sync(&file, path)
}

fn build_empty_batch(mut builder: BatchBuilder, last_offset: i64) -> Result<Bytes, BatchError> {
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
