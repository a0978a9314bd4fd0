//! Finds the metadata log segments that follow the latest snapshot, and removes the others.
//!
//! A crash during snapshot installation, truncation or log cleaning can leave any subset of the
//! obsolete segments. So neither the log's length nor its file names prove that it matches the
//! snapshot. Source: `KafkaRaftLog.truncateToLatestSnapshot`.
//!
//! Invariant: a record after the snapshot counts only if the log has the snapshot's last record,
//! with the same epoch, or begins where the snapshot ends. Invariant: [`read`] changes nothing.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use ottla_log::raft::control::{LogBatch, read_batches};
use ottla_log::raft::snapshot::SnapshotId;
use ottla_log::storage::errors::StorageError;
use ottla_log::storage::fs;
use ottla_log::storage::inspect::{InspectError, LogFile};

use super::QuorumError;

#[derive(Debug)]
pub(super) struct LogAfterSnapshot {
    /// The first segment's base offset, or the snapshot's end offset if there is no segment.
    pub(super) start_offset: i64,
    /// The log end offset.
    pub(super) end_offset: i64,
    /// The size of the batches after the snapshot.
    pub(super) size_bytes: u64,
    /// The obsolete segments to remove, oldest first.
    surplus: Vec<PathBuf>,
    /// The closed segments with trailing garbage, each with its valid size.
    overlong: Vec<(PathBuf, u64)>,
}

impl LogAfterSnapshot {
    /// Removes obsolete segments and trailing garbage, which would mislead log recovery.
    pub(super) fn remove_leftovers(&self, dir: &Path) -> Result<(), StorageError> {
        for (path, size_bytes) in &self.overlong {
            let file = fs::open_for_writing(path)?;
            fs::set_len(&file, path, *size_bytes)?;
            fs::sync(&file, path)?;
        }
        if self.surplus.is_empty() {
            return Ok(());
        }
        // Sync first, because the latest snapshot's rename may not be durable after a crash.
        fs::sync_dir(dir)?;
        for path in self.surplus.iter().rev() {
            tracing::info!(
                path = %path.display(),
                "deleting a segment that does not continue the newest metadata snapshot"
            );
            fs::remove_file(path)?;
        }
        fs::sync_dir(dir)
    }
}

struct ContiguousSegments {
    /// The index of the first segment in this run.
    first: usize,
    start_offset: i64,
    end_offset: i64,
    /// Whether these segments are a valid continuation of the snapshot.
    continues: bool,
    /// Each segment's valid size, or `None` if it has no trailing garbage.
    lengths: Vec<Option<u64>>,
}

impl ContiguousSegments {
    fn new(first: usize, start_offset: i64, snapshot: SnapshotId) -> ContiguousSegments {
        ContiguousSegments {
            first,
            start_offset,
            end_offset: start_offset,
            continues: start_offset == snapshot.end_offset,
            lengths: Vec::new(),
        }
    }
}

/// Reads the log in `dir`, and passes the batches that follow `snapshot` to `load`.
pub(super) fn read(
    dir: &Path,
    snapshot: SnapshotId,
    mut load: impl FnMut(LogBatch) -> Result<(), QuorumError>,
) -> Result<LogAfterSnapshot, QuorumError> {
    let mut segments = list(dir)?;
    let mut run = ContiguousSegments::new(
        0,
        segments
            .first()
            .map_or(snapshot.end_offset, |(base_offset, _)| *base_offset),
        snapshot,
    );

    let mut size_bytes = 0;
    // Whether a batch past the snapshot's end has an older epoch than the snapshot.
    let mut is_stale = false;
    for (index, (base_offset, path)) in segments.iter().enumerate() {
        if *base_offset != run.end_offset {
            if *base_offset > snapshot.end_offset || size_bytes > 0 {
                break;
            }
            // The gap is harmless, because the snapshot covers everything before this segment.
            run = ContiguousSegments::new(index, *base_offset, snapshot);
            is_stale = false;
        }

        let file = LogFile::open(path)?;
        let mut batches = file.batches(0, file.size_bytes());
        let mut valid_bytes = 0;
        loop {
            let found = match batches.next_batch() {
                Ok(Some(found))
                    if found.header.base_offset == run.end_offset
                        && batches.is_valid(&found)? =>
                {
                    found
                }
                Err(InspectError::Storage(error)) => return Err(error.into()),
                // Recovery truncates the segment here.
                _ => break,
            };

            let epoch = found.header.partition_leader_epoch;
            let end_offset = found.header.last_offset() + 1;
            if end_offset == snapshot.end_offset {
                run.continues = epoch == snapshot.epoch;
            } else if end_offset > snapshot.end_offset {
                is_stale |= epoch < snapshot.epoch;
                run.continues &= !is_stale;
                if run.continues {
                    let bytes = match batches.bytes(&found) {
                        Ok(bytes) => Bytes::from(bytes),
                        Err(InspectError::Storage(error)) => return Err(error.into()),
                        Err(_) => break,
                    };
                    size_bytes += bytes.len() as u64;
                    read_batches(&bytes).try_for_each(|batch| load(batch?))?;
                }
            }

            run.end_offset = end_offset;
            valid_bytes = batches.position();
        }

        // A valid size is recorded only for a segment with trailing garbage.
        run.lengths
            .push((valid_bytes < file.size_bytes()).then_some(valid_bytes));
    }

    if run.start_offset > snapshot.end_offset && !is_stale {
        return Err(QuorumError::NoSnapshot {
            start_offset: run.start_offset,
        });
    }

    if !run.continues {
        run = ContiguousSegments::new(0, snapshot.end_offset, snapshot);
    }

    let kept: Vec<_> = segments
        .drain(run.first..run.first + run.lengths.len())
        .collect();

    // Recovery truncates the last segment itself.
    run.lengths.pop();
    let overlong = kept
        .into_iter()
        .zip(run.lengths)
        .filter_map(|((_, path), valid_bytes)| Some((path, valid_bytes?)))
        .collect();
    let surplus = segments.into_iter().map(|(_, path)| path).collect();
    Ok(LogAfterSnapshot {
        start_offset: run.start_offset,
        end_offset: run.end_offset,
        size_bytes,
        surplus,
        overlong,
    })
}

/// Returns the log's segments with their base offsets, oldest first.
fn list(dir: &Path) -> Result<Vec<(i64, PathBuf)>, StorageError> {
    if !fs::is_dir(dir) {
        return Ok(Vec::new());
    }
    let base_offset = |path: &PathBuf| {
        path.file_name()?
            .to_str()?
            .strip_suffix(".log")?
            .parse()
            .ok()
    };
    let mut segments: Vec<_> = fs::list(dir)?
        .into_iter()
        .filter_map(|path| Some((base_offset(&path)?, path)))
        .collect();
    segments.sort_unstable();
    Ok(segments)
}
