//! Builds an image and the history of the voters from the metadata log and its snapshots.
//!
//! Invariant: nothing here writes. At the start, this code reads the log's files before the log is
//! recovered, and stops where recovery would truncate the log. So a directory that this build cannot
//! serve does not change.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::QuorumError;
use super::snapshot_files::SnapshotFiles;
use crate::metadata::image::Provenance;
use crate::metadata::loader::{CommittedBatch, MetadataLoader};
use crate::metadata::record::{MetadataRecord, VersionedRecord};
use crate::metadata::snapshot;
use crate::protocol::messages::LeaderChangeMessage;
use crate::raft::control::{BatchContent, LogBatch, RaftRecord, read_batches};
use crate::raft::fetching::note_voters;
use crate::raft::snapshot::{Snapshot, SnapshotId};
use crate::raft::voters::VoterHistory;
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::inspect::{InspectError, LogFile};

/// The state that the records lead to.
#[derive(Clone)]
pub(super) struct RecoveredMetadata {
    pub(super) voters: VoterHistory,
    /// The newest election in the log.
    pub(super) last_election: Option<LeaderChangeMessage>,
    pub(super) loader: MetadataLoader,
}

/// The part of the log that was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ReadLog {
    /// The offset after the last record that was read.
    pub(super) end_offset: i64,
    /// The size of the batches that were loaded.
    pub(super) size_bytes: u64,
}

impl RecoveredMetadata {
    /// Returns the state before the first record.
    pub(super) fn new() -> RecoveredMetadata {
        RecoveredMetadata { voters: VoterHistory::default(), last_election: None, loader: MetadataLoader::new(Arc::default()) }
    }

    /// Returns the offset after the last record that was loaded.
    pub(super) fn next_offset(&self) -> i64 {
        self.loader.last_offset() + 1
    }

    /// Replaces the state by the one in a snapshot.
    pub(super) fn load_snapshot(&mut self, snapshots: &SnapshotFiles, id: SnapshotId) -> Result<(), QuorumError> {
        let snapshot = snapshots.read(id)?;
        let mut records = Vec::with_capacity(snapshot.values.len());
        for value in snapshot.values {
            let record = MetadataRecord::from_value(value);
            records.push(record.map_err(|source| QuorumError::SnapshotRecord { file: id.file_name(), source })?.0);
        }
        let provenance = Provenance { offset: id.end_offset - 1, epoch: id.epoch, timestamp_ms: snapshot.last_contained_log_timestamp_ms };
        if id.end_offset > 0 {
            let loaded = self.loader.load_snapshot(&records, provenance);
            loaded.map_err(|source| QuorumError::ReplaySnapshot { file: id.file_name(), source })?;
        }
        self.voters.load_snapshot(id.end_offset, snapshot.kraft_version, snapshot.voters);
        Ok(())
    }

    /// Returns a snapshot of everything that is published, or `None` while a metadata transaction is
    /// open and before the first record.
    pub(super) fn snapshot(&self) -> Result<Option<(SnapshotId, Snapshot)>, QuorumError> {
        let image = self.loader.image();
        if self.loader.in_transaction() || image.provenance.offset < 0 {
            return Ok(None);
        }
        let id = SnapshotId { end_offset: image.provenance.offset + 1, epoch: image.provenance.epoch };
        let values: Result<Vec<_>, _> = snapshot::records(image).iter().map(VersionedRecord::to_value).collect();
        let (kraft_version, voters) = self.voters.at(image.provenance.offset);
        let snapshot = Snapshot {
            last_contained_log_timestamp_ms: image.provenance.timestamp_ms,
            kraft_version,
            voters: voters.cloned(),
            values: values.map_err(QuorumError::Unwritable)?,
        };
        Ok(Some((id, snapshot)))
    }

    /// Replays the log in `dir` from `start_offset` on.
    pub(super) fn load_log(&mut self, dir: &Path, start_offset: i64) -> Result<ReadLog, QuorumError> {
        let mut read = ReadLog { end_offset: start_offset, size_bytes: 0 };
        let segments = segments(dir)?;
        // Segments that end before the start offset are not read.
        let first = segments.iter().rposition(|&(base_offset, _)| base_offset <= start_offset).unwrap_or(0);
        for (_, path) in &segments[first..] {
            let file = LogFile::open(path)?;
            let mut batches = file.batches(0, file.size_bytes());
            loop {
                let found = match batches.next_batch() {
                    Ok(Some(found)) if batches.is_valid(&found)? => found,
                    Err(InspectError::Storage(error)) => return Err(error.into()),
                    // Recovery deletes this batch and everything after it.
                    Err(_) | Ok(Some(_)) => return Ok(read),
                    Ok(None) if batches.position() < file.size_bytes() => return Ok(read),
                    Ok(None) => break,
                };
                if found.header.last_offset() < start_offset {
                    continue;
                }
                let bytes = match batches.bytes(&found) {
                    Ok(bytes) => Bytes::from(bytes),
                    Err(InspectError::Storage(error)) => return Err(error.into()),
                    Err(_) => return Ok(read),
                };
                for batch in read_batches(&bytes) {
                    let batch = batch?;
                    if read.end_offset > start_offset && batch.base_offset != read.end_offset {
                        return Ok(read);
                    }
                    read = ReadLog { end_offset: batch.last_offset + 1, size_bytes: read.size_bytes + batch.size_bytes as u64 };
                    self.load_batch(batch)?;
                }
            }
        }
        Ok(read)
    }

    pub(super) fn load_batch(&mut self, batch: LogBatch) -> Result<(), QuorumError> {
        note_voters(&mut self.voters, &batch);
        match batch.content {
            BatchContent::Control(records) => {
                for record in records {
                    if let RaftRecord::LeaderChange(election) = record {
                        self.last_election = Some(election);
                    }
                }
                self.loader.passed(batch.last_offset, batch.epoch, batch.timestamp_ms);
            }
            BatchContent::Data(values) => {
                let mut records = Vec::with_capacity(values.len());
                for (value, offset) in values.into_iter().zip(batch.base_offset..) {
                    let record = MetadataRecord::from_value(value);
                    records.push(record.map_err(|source| QuorumError::Record { offset, source })?.0);
                }
                let LogBatch { base_offset, epoch, timestamp_ms, .. } = batch;
                let committed = CommittedBatch { base_offset, epoch, timestamp_ms, records: &records };
                let loaded = self.loader.load(&committed);
                loaded.map_err(|source| QuorumError::Replay { offset: base_offset, source })?;
            }
        }
        Ok(())
    }
}

/// Returns the log's segments with their base offsets, oldest first.
fn segments(dir: &Path) -> Result<Vec<(i64, PathBuf)>, StorageError> {
    if !fs::is_dir(dir) {
        return Ok(Vec::new());
    }
    let base_offset = |path: &PathBuf| path.file_name()?.to_str()?.strip_suffix(".log")?.parse().ok();
    let mut segments: Vec<_> = fs::list(dir)?.into_iter().filter_map(|path| Some((base_offset(&path)?, path))).collect();
    segments.sort_unstable();
    Ok(segments)
}
