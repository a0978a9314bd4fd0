//! Builds an image and the history of the voters from the metadata log and its snapshots.
//!
//! Invariant: this module is read-only. At startup it reads the log before recovery, and stops
//! where recovery would truncate. An unsupported directory is therefore never modified.

use std::path::Path;
use std::sync::Arc;

use ottla_log::metadata::image::Provenance;
use ottla_log::metadata::loader::{CommittedBatch, MetadataLoader};
use ottla_log::metadata::record::{MetadataRecord, VersionedRecord};
use ottla_log::metadata::snapshot;
use ottla_log::raft::control::{BatchContent, LogBatch, RaftRecord};
use ottla_log::raft::fetching::note_voters;
use ottla_log::raft::snapshot::{Snapshot, SnapshotId};
use ottla_log::raft::voters::VoterHistory;
use ottla_wire::protocol::messages::LeaderChangeMessage;

use super::QuorumError;
use super::segments::{self, LogAfterSnapshot};
use super::snapshot_files::SnapshotFiles;

/// The state built by replaying the metadata log.
#[derive(Clone)]
pub(super) struct RecoveredMetadata {
    pub(super) voters: VoterHistory,
    /// The newest election in the log.
    pub(super) last_election: Option<LeaderChangeMessage>,
    pub(super) loader: MetadataLoader,
}

impl RecoveredMetadata {
    pub(super) fn new() -> RecoveredMetadata {
        RecoveredMetadata {
            voters: VoterHistory::default(),
            last_election: None,
            loader: MetadataLoader::new(Arc::default()),
        }
    }

    /// Returns the offset after the last record that was loaded.
    pub(super) fn next_offset(&self) -> i64 {
        self.loader.last_offset() + 1
    }

    /// Loads a snapshot's records and voters. The snapshot at offset 0 contributes only its voters.
    pub(super) fn load_snapshot(
        &mut self,
        snapshots: &SnapshotFiles,
        id: SnapshotId,
    ) -> Result<(), QuorumError> {
        let snapshot = snapshots.read(id)?;
        let mut records = Vec::with_capacity(snapshot.values.len());
        for value in snapshot.values {
            let record = MetadataRecord::from_value(value);
            records.push(
                record
                    .map_err(|source| QuorumError::SnapshotRecord {
                        file: id.file_name(),
                        source,
                    })?
                    .0,
            );
        }

        let provenance = Provenance {
            offset: id.end_offset - 1,
            epoch: id.epoch,
            timestamp_ms: snapshot.last_contained_log_timestamp_ms,
        };

        if id.end_offset > 0 {
            let loaded = self.loader.load_snapshot(&records, provenance);
            loaded.map_err(|source| QuorumError::ReplaySnapshot {
                file: id.file_name(),
                source,
            })?;
        }

        self.voters
            .load_snapshot(id.end_offset, snapshot.kraft_version, snapshot.voters);
        Ok(())
    }

    /// Returns a snapshot of everything that is published, or `None` while a metadata transaction
    /// is open and before the first record.
    pub(super) fn snapshot(&self) -> Result<Option<(SnapshotId, Snapshot)>, QuorumError> {
        let image = self.loader.image();
        if self.loader.in_transaction() || image.provenance.offset < 0 {
            return Ok(None);
        }

        let id = SnapshotId {
            end_offset: image.provenance.offset + 1,
            epoch: image.provenance.epoch,
        };
        let values: Result<Vec<_>, _> = snapshot::records(image)
            .iter()
            .map(VersionedRecord::to_value)
            .collect();
        let (kraft_version, voters) = self.voters.at(image.provenance.offset);
        let snapshot = Snapshot {
            last_contained_log_timestamp_ms: image.provenance.timestamp_ms,
            kraft_version,
            voters: voters.cloned(),
            values: values.map_err(QuorumError::Unwritable)?,
        };
        Ok(Some((id, snapshot)))
    }

    /// Replays the log in `dir` on top of `snapshot`, if any, which must already be loaded.
    pub(super) fn load_log(
        &mut self,
        dir: &Path,
        snapshot: Option<SnapshotId>,
    ) -> Result<LogAfterSnapshot, QuorumError> {
        segments::read(
            dir,
            snapshot.unwrap_or(SnapshotId {
                end_offset: 0,
                epoch: 0,
            }),
            |batch| self.load_batch(batch),
        )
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
                self.loader
                    .passed(batch.last_offset, batch.epoch, batch.timestamp_ms);
            }
            BatchContent::Data(values) => {
                let mut records = Vec::with_capacity(values.len());
                for (value, offset) in values.into_iter().zip(batch.base_offset..) {
                    let (record, _version) = MetadataRecord::from_value(value)
                        .map_err(|source| QuorumError::Record { offset, source })?;
                    records.push(record);
                }

                let LogBatch {
                    base_offset,
                    epoch,
                    timestamp_ms,
                    ..
                } = batch;
                let committed = CommittedBatch {
                    base_offset,
                    epoch,
                    timestamp_ms,
                    records: &records,
                };
                let loaded = self.loader.load(&committed);
                loaded.map_err(|source| QuorumError::Replay {
                    offset: base_offset,
                    source,
                })?;
            }
        }

        Ok(())
    }
}
