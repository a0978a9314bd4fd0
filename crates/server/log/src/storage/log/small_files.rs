//! Syncs a log's small files: the leader epochs, `partition.metadata` and the sync marker.
//!
//! An append only marks them as due, and [`Log::sync_small_files`] syncs those of many logs
//! together within a second.
//!
//! Invariant: the topic id is durable before the first record is written, so that records are never
//! attributed to another topic of the same name.
//!
//! Differs: Kafka syncs the epochs within the first append of each leader epoch.

use std::sync::atomic::Ordering;

use super::Log;
use crate::storage::errors::StorageError;
use crate::storage::fs::{self, sync_rule::block_for_sync};
use crate::storage::partition_metadata::PARTITION_METADATA;
use crate::storage::segment::StampedBatch;

impl Log {
    /// Records the leader epochs of batches that are about to be written.
    pub(super) fn assign_epochs(&self, batches: &[StampedBatch<'_>]) -> Result<(), StorageError> {
        let mut epochs = self.epochs();
        let was_written = !epochs.is_unwritten;
        let mut is_new = false;
        let mut is_stale = false;
        for StampedBatch { header, .. } in batches {
            is_stale |= epochs.has_entry_after(header.partition_leader_epoch, header.base_offset);
            is_new |= epochs.assign(header.partition_leader_epoch, header.base_offset);
        }
        let checkpoint = (is_new && was_written).then(|| epochs.checkpoint());
        drop(epochs);

        if self.records_count_when_flushed {
            return Ok(());
        }
        if is_new {
            self.dir_health.checkpoints.mark_small_files_due();
        }
        if is_stale || self.has_unsynced_id() {
            return block_for_sync(|| self.sync_topic_id_and_epochs());
        }

        // Take the file's space now. A full disk should reject the epoch's first batch, rather than
        // keep the recovery point from moving and the log from closing cleanly.
        if let Some((path, content)) = checkpoint
            && let Some(_epoch_file) = self.epoch_file.try_lock()
        {
            fs::write_temporary(&path, &content)?;
        }
        Ok(())
    }

    pub fn has_unsynced_id(&self) -> bool {
        self.topic_id_is_unsynced.load(Ordering::Acquire)
    }

    pub(in crate::storage) fn topic_id_is_synced(&self) {
        self.topic_id_is_unsynced.store(false, Ordering::Release);
    }

    pub(super) fn has_unsynced_id_or_epochs(&self) -> bool {
        self.has_unsynced_id() || self.epochs().is_unwritten
    }

    /// Places the sync marker that the next roll needs. Returns whether any small file is unsynced.
    pub(in crate::storage) fn prepare_small_files(&self) -> bool {
        let Ok(_writer) = self.lock_writer_if_open() else {
            return false;
        };

        // A tiered log of Apache Kafka needs its tiering marker first, or its remote segments would
        // look lost at the next start.
        let is_unmarked = self.relies_on_store() && !self.was_tiered();
        let active = self.active();
        let mut tail = self.unsynced_tail();
        if active.size_bytes() > 0 && !is_unmarked {
            // The roll tries again, and reports the error.
            let _ = tail.mark_segments_after(&self.dir(), active.base_offset());
        }
        tail.unsynced().is_some() || self.has_unsynced_id_or_epochs()
    }

    /// Makes `partition.metadata` and the leader epochs durable if they have changed.
    pub fn sync_topic_id_and_epochs(&self) -> Result<(), StorageError> {
        if self.has_unsynced_id_or_epochs() {
            Log::sync_small_files(&[self])?;
        }
        Ok(())
    }

    /// Makes the small files of `logs` durable, with concurrent syncs. Appends and reads continue.
    pub(in crate::storage) fn sync_small_files(logs: &[&Log]) -> Result<(), StorageError> {
        let mut pending = Vec::new();
        let mut checkpoints = Vec::new();
        let mut paths = Vec::new();
        for log in logs {
            let epoch_file = log.epoch_file.lock();
            // The directory of a closed log may belong to a new partition.
            if !log.is_open() {
                continue;
            }

            let unwritten_epochs = Some(log.epochs().clone()).filter(|epochs| epochs.is_unwritten);
            let marker = log.unsynced_tail().unsynced();
            if let Some(epochs) = &unwritten_epochs {
                checkpoints.push(epochs.checkpoint());
            }
            if marker.is_some() {
                paths.push(log.dir());
            }
            if log.has_unsynced_id() {
                paths.push(log.dir().join(PARTITION_METADATA));
            }
            pending.push((log, unwritten_epochs, marker, epoch_file));
        }

        fs::write_all_atomically(&checkpoints, &paths)?;

        for (log, written_epochs, marker, _epoch_file) in pending {
            if let Some(epochs) = &written_epochs {
                log.epochs().written(epochs);
            }
            log.topic_id_is_synced();
            // A marker that has moved meanwhile needs another sync.
            let mut tail = log.unsynced_tail();
            tail.is_durable |= marker.is_some() && tail.unsynced() == marker;
        }
        Ok(())
    }
}
