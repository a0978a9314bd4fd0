//! Resets a log to continue after its remote segments. Source:
//! `TierStateMachine.buildRemoteLogAuxState`.
//!
//! Differs: Kafka creates the new segment first and then downloads the epochs and the producers. A
//! crash in between leaves a replica that would expire the remote segments as foreign. Here the
//! segment comes last. Until it exists, a start finds a shorter or an empty log, and discards the
//! epochs and the snapshot because they lie beyond its end.

use std::io;

use bytes::Bytes;

use super::{Log, WriterState};
use crate::storage::checkpoint::{self, LOG_START_OFFSET_CHECKPOINT};
use crate::storage::errors::{StorageError, ignore_disk_full};
use crate::storage::producer_state::snapshot_producers;
use crate::storage::{dir_checkpoints, fs, tier_markers};

/// The leader epochs and producer snapshot that were uploaded with a remote segment.
#[derive(Clone, Debug)]
pub struct RemoteEndState {
    /// The offset after the segment.
    pub next_offset: i64,
    pub leader_epoch_checkpoint: Bytes,
    pub producer_snapshot: Bytes,
}

impl RemoteEndState {
    /// Validates the epoch checkpoint and producer snapshot. Returns the non-empty epochs.
    pub fn epochs(&self) -> Result<Vec<(i32, i64)>, String> {
        let unusable = |file: &str, problem: &str| {
            format!(
                "the remote {file} for offset {} is unusable: {problem}",
                self.next_offset
            )
        };
        snapshot_producers(&self.producer_snapshot)
            .map_err(|problem| unusable("producer snapshot", &problem.to_string()))?;

        let mut epochs = parse_remote_epochs(&self.leader_epoch_checkpoint)
            .map_err(|problem| unusable("epoch file", &problem))?;
        epochs.retain(|&(_, start)| start < self.next_offset);

        if epochs
            .first()
            .is_none_or(|&(epoch, start)| epoch < 0 || start < 0)
        {
            return Err(unusable(
                "epoch file",
                "leader epochs are missing or negative",
            ));
        }

        // Of the epochs that start at the same offset, only the last one has records.
        epochs.reverse();
        epochs.dedup_by_key(|&mut (_, start)| start);
        epochs.reverse();
        Ok(epochs)
    }
}

/// Parses a remote leader epoch checkpoint, more strictly than a local one.
pub fn parse_remote_epochs(content: &[u8]) -> Result<Vec<(i32, i64)>, String> {
    let epochs = checkpoint::parse_epochs(content)?;
    if !content.ends_with(b"\n") || content.split_inclusive(|byte| *byte == b'\n').count() < 2 {
        return Err("it is truncated".to_owned());
    }
    if epochs_ascend(&epochs) {
        Ok(epochs)
    } else {
        Err("leader epochs are out of order".to_owned())
    }
}

/// Returns whether epochs strictly increase and start offsets never decrease.
pub fn epochs_ascend(epochs: &[(i32, i64)]) -> bool {
    epochs
        .windows(2)
        .all(|pair| pair[0].0 < pair[1].0 && pair[0].1 <= pair[1].1)
}

impl Log {
    /// Empties the log, which then starts at `log_start_offset` and continues after `end`, durably.
    /// Changes nothing if the files in `end` are unusable.
    pub fn continue_after(
        &self,
        log_start_offset: i64,
        end: &RemoteEndState,
    ) -> Result<(), StorageError> {
        let epochs = end.epochs().map_err(|problem| {
            StorageError::new(
                self.dir(),
                io::Error::new(io::ErrorKind::InvalidData, problem),
            )
        })?;
        self.check_not_negative(log_start_offset)?;

        let (_files, mut writer) = self.lock_exclusively()?;
        self.check_space_for_reset()?;
        self.note(self.reset_with_remote_state(
            &mut writer,
            log_start_offset,
            end.next_offset,
            &epochs,
            &end.producer_snapshot,
        ))
    }

    /// Empties this copy and restarts it at the local log start offset of `source`.
    pub(in crate::storage) fn begin_as_copy_of(&self, source: &Log) -> Result<(), StorageError> {
        let mut source_writer = source.lock_writer_if_open()?;
        let start = source.log_start_offset();
        let local_start = source.local_log_start_offset();
        let snapshot = if start < local_start {
            source.note(source.snapshot_at(&mut source_writer, local_start))?
        } else {
            Vec::new()
        };
        let epochs = source.epochs().before(local_start);
        drop(source_writer);

        let (_files, mut writer) = self.lock_exclusively()?;
        self.check_space_for_reset()?;
        self.note(self.reset_with_remote_state(&mut writer, start, local_start, &epochs, &snapshot))
    }

    /// Empties the log, so that its remote records begin at `start` and its local ones at `offset`.
    /// `epochs` and `snapshot` are the state at `offset`.
    fn reset_with_remote_state(
        &self,
        writer: &mut WriterState,
        start: i64,
        offset: i64,
        epochs: &[(i32, i64)],
        snapshot: &[u8],
    ) -> Result<(), StorageError> {
        if start >= offset {
            return self.start_at(writer, start);
        }

        tracing::info!(
            topic_partition = %self.topic_partition,
            start,
            offset,
            "continuing the log after its remote segments"
        );
        let checkpoints = &self.dir_health.checkpoints;
        let dir = self.dir();

        // Clear the epochs, so that readers do not use stale epochs for remote lookups.
        self.epochs().replace(&[]);
        let (segment, old) = self.reset_segments_in_memory(start, offset);
        checkpoints.lower_offsets(
            &dir_checkpoints::CHECKPOINT_FILES,
            &self.topic_partition,
            start,
        )?;
        self.delete_files(writer, old.into_values().rev())?;

        // Without the marker, a start would take the remote segments for lost ones.
        tier_markers::write_tiered_marker(&dir, true)?;
        self.clear_epochs()?;
        writer.producers.truncate_fully_and_start_at(offset)?;
        checkpoints.set(LOG_START_OFFSET_CHECKPOINT, &self.topic_partition, start)?;
        writer.producers.store_snapshot(offset, snapshot)?;
        writer.producers.load_snapshot_bytes(offset, snapshot)?;
        self.update_first_unstable(writer)?;

        {
            let mut own = self.epochs();
            own.replace(epochs);
            own.truncate_from_start(start);
        }

        self.sync_topic_id_and_epochs()?;
        segment.create_files()?;
        self.list_txn_indexes()?;
        self.wake_tier();

        // Sync the partition's directory, and its entry in the log directory.
        dir.ancestors()
            .take(2)
            .filter(|dir| !dir.as_os_str().is_empty())
            .try_for_each(fs::sync_dir)
    }

    /// Restores lost epoch entries for remote records. `earlier` is a remote segment's epoch
    /// history, which must extend to the first local epoch.
    pub fn complete_epochs(&self, earlier: &[(i32, i64)]) -> Result<(), StorageError> {
        let writer = self.lock_writer_if_open()?;
        let start = self.log_start_offset();
        let mut epochs = self.epochs();
        // The log may have been emptied meanwhile.
        if epochs.earliest().is_none() {
            return Ok(());
        }

        let mut older = epochs.without_entries();
        older.replace(earlier);
        epochs.prepend(older);
        epochs.truncate_from_start(start);
        drop((epochs, writer));
        self.note(ignore_disk_full(self.sync_topic_id_and_epochs()))
    }
}
