//! The snapshots in the metadata log's directory.
//!
//! Invariant: a file that has a snapshot's name is complete, because it is written and synced under
//! another name and then renamed. Source: Kafka's `FileRawSnapshotWriter`, `Snapshots`.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use ottla_log::raft::control::{BatchContent, LogBatch, RaftRecord, read_batches};
use ottla_log::raft::fetching::SnapshotRange;
use ottla_log::raft::snapshot::{Snapshot, SnapshotError, SnapshotId};
use ottla_log::storage::errors::StorageError;
use ottla_log::storage::{damage, fs};
use ottla_wire::protocol::batch::Batches;
use parking_lot::Mutex;

/// The maximum size of a snapshot's first batch, which includes the voter set.
const MAX_HEADER_BYTES: usize = 64 << 10;

#[derive(Debug, Clone)]
pub(super) struct SnapshotFiles {
    dir: PathBuf,
    /// A snapshot known to be corrupt, until an equal or newer snapshot replaces it.
    damaged: Arc<Mutex<Option<SnapshotId>>>,
}

/// Why a snapshot's file cannot be read or written.
#[derive(Debug, Clone, thiserror::Error)]
pub enum SnapshotFileError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("{path}: {source}", path = path.display())]
    Malformed {
        path: PathBuf,
        source: SnapshotError,
    },
}

impl SnapshotFiles {
    /// Creates a handle for the snapshots in `dir`, which need not exist yet.
    pub(super) fn new(dir: PathBuf) -> SnapshotFiles {
        SnapshotFiles {
            dir,
            damaged: Arc::default(),
        }
    }

    /// Removes incomplete files that a crash left.
    pub(super) fn remove_unfinished(&self) -> Result<(), StorageError> {
        for path in fs::list(&self.dir)? {
            let name = path
                .file_name()
                .and_then(|name| name.to_str())
                .unwrap_or_default();
            if name.ends_with(".checkpoint.part") || name.ends_with(".checkpoint.deleted") {
                fs::remove_file(&path)?;
            }
        }
        Ok(())
    }

    /// Returns all snapshots, oldest first, with the sizes of their files.
    pub(super) fn list(&self) -> Result<Vec<(SnapshotId, u64)>, StorageError> {
        let mut snapshots = Vec::new();
        if !fs::is_dir(&self.dir) {
            return Ok(snapshots);
        }
        for path in fs::list(&self.dir)? {
            let id = path
                .file_name()
                .and_then(|name| name.to_str())
                .and_then(SnapshotId::from_file_name);
            if let (Some(id), Some(size)) = (id, fs::size(&path)?) {
                snapshots.push((id, size));
            }
        }
        snapshots.sort_unstable();
        Ok(snapshots)
    }

    pub(super) fn read(&self, id: SnapshotId) -> Result<Snapshot, SnapshotFileError> {
        let read = read_snapshot(&self.dir.join(id.file_name()));
        if let Err(SnapshotFileError::Malformed { path, source }) = &read {
            let bytes = fs::read(path)?;
            let sound = Batches::new(&bytes)
                .map_while(|batch| batch.ok().filter(|batch| batch.verify_crc().is_ok()));
            damage::report_damage(
                path,
                sound.map(|batch| batch.bytes().len() as u64).sum(),
                format_args!("({source})"),
            );
        }
        read
    }

    /// Returns whether a snapshot is corrupt or unreadable, and if so schedules a replacement.
    pub(super) fn is_damaged(&self, id: SnapshotId) -> bool {
        if *self.damaged.lock() == Some(id) {
            return true;
        }
        let is_damaged = match self.read(id) {
            Err(SnapshotFileError::Storage(error)) if error.is_unreadable() => {
                damage::report_damage(&error.path, 0, format_args!("or later ({})", error.reason));
                true
            }
            read => matches!(read, Err(SnapshotFileError::Malformed { .. })),
        };
        if is_damaged {
            let mut damaged = self.damaged.lock();
            *damaged = Some(id).max(*damaged);
        }
        is_damaged
    }

    /// Returns whether a new snapshot at `end_offset` would replace a corrupt snapshot.
    pub(super) fn awaits_replacement(&self, end_offset: i64) -> bool {
        self.damaged
            .lock()
            .is_some_and(|id| id.end_offset <= end_offset)
    }

    /// Returns the time of the last record that a snapshot covers, in milliseconds. Only the header
    /// is read, because the quorum's thread must not wait for a large file.
    pub(super) fn last_contained_log_timestamp_ms(
        &self,
        id: SnapshotId,
    ) -> Result<i64, SnapshotFileError> {
        let path = self.dir.join(id.file_name());
        let mut bytes = vec![0; MAX_HEADER_BYTES];
        let size_bytes = fs::read_at(&fs::open(&path)?, &path, &mut bytes, 0)?;
        bytes.truncate(size_bytes);
        if let Some(Ok(LogBatch {
            content: BatchContent::Control(records),
            ..
        })) = read_batches(&bytes.into()).next()
            && let Some(&RaftRecord::SnapshotHeader {
                last_contained_log_timestamp_ms,
            }) = records.first()
        {
            return Ok(last_contained_log_timestamp_ms);
        }
        Err(SnapshotFileError::Malformed {
            path,
            source: SnapshotError::NoHeader,
        })
    }

    /// Returns the oldest and the newest snapshot.
    pub(super) fn range(&self) -> Result<SnapshotRange, StorageError> {
        let snapshots = self.list()?;
        Ok(SnapshotRange {
            earliest: snapshots.first().map(|&(id, _)| id),
            latest: snapshots.last().map(|&(id, _)| id),
        })
    }

    /// Opens a snapshot's file, and returns it with its size; `None` if there is none.
    pub(super) fn open(&self, id: SnapshotId) -> Result<Option<(File, u64)>, StorageError> {
        let path = self.dir.join(id.file_name());
        let Some(size_bytes) = fs::size(&path)? else {
            return Ok(None);
        };
        Ok(Some((fs::open(&path)?, size_bytes)))
    }

    /// Writes a snapshot; durable on return.
    pub(super) fn write(&self, id: SnapshotId, content: &[u8]) -> Result<(), StorageError> {
        let mut part = self.begin(id)?;
        part.append(content)?;
        part.finish()?;
        self.damaged
            .lock()
            .take_if(|damaged| damaged.end_offset <= id.end_offset);
        Ok(())
    }

    /// Creates a partial snapshot file, to be written in chunks.
    pub(super) fn begin(&self, id: SnapshotId) -> Result<PartialSnapshot, StorageError> {
        let path = self.dir.join(id.file_name());
        let part = fs::with_suffix(&path, ".part");
        fs::remove_file(&part)?;
        Ok(PartialSnapshot {
            id,
            file: fs::open_or_create(&part)?,
            path,
            part,
            size_bytes: 0,
            is_finished: false,
        })
    }

    /// Deletes the snapshots that end before `offset`. A leader assumes that its oldest snapshot is
    /// contiguous with the log, so older snapshots must not remain.
    pub(super) fn delete_before(&self, offset: i64) -> Result<(), StorageError> {
        let older: Vec<_> = self
            .list()?
            .into_iter()
            .filter(|(id, _)| id.end_offset < offset)
            .collect();
        if !older.is_empty() {
            // The rename of the newer snapshot may not be durable yet.
            fs::sync_dir(&self.dir)?;
        }
        older
            .into_iter()
            .try_for_each(|(id, _)| fs::remove_file(&self.dir.join(id.file_name())))
    }
}

/// A snapshot being written. Dropping it unfinished deletes its file.
pub(super) struct PartialSnapshot {
    pub(super) id: SnapshotId,
    path: PathBuf,
    part: PathBuf,
    file: File,
    pub(super) size_bytes: u64,
    is_finished: bool,
}

impl PartialSnapshot {
    pub(super) fn append(&mut self, content: &[u8]) -> Result<(), StorageError> {
        fs::write_at(&self.file, &self.part, content, self.size_bytes)?;
        self.size_bytes += content.len() as u64;
        Ok(())
    }

    /// Parses the bytes received so far.
    pub(super) fn read(&self) -> Result<Snapshot, SnapshotFileError> {
        read_snapshot(&self.part)
    }

    /// Durably renames the snapshot to its final name.
    pub(super) fn finish(mut self) -> Result<(), StorageError> {
        fs::make_read_only(&self.part)?;
        fs::sync(&self.file, &self.part)?;
        fs::rename(&self.part, &self.path)?;
        self.is_finished = true;
        Ok(())
    }
}

impl Drop for PartialSnapshot {
    fn drop(&mut self) {
        if !self.is_finished {
            let _ = fs::remove_file(&self.part);
        }
    }
}

pub(super) fn read_snapshot(path: &Path) -> Result<Snapshot, SnapshotFileError> {
    let bytes = Bytes::from(fs::read(path)?);
    Snapshot::parse(&bytes).map_err(|source| SnapshotFileError::Malformed {
        path: path.to_owned(),
        source,
    })
}
