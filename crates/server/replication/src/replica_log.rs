//! The log interface used by a [`super::partition::Partition`].
//!
//! See [`Log`] for the documentation of each method.

use std::ops::Range;
use std::sync::Arc;

use ottla_log::storage::config::LogConfig;
use ottla_log::storage::dir_health::DirHealth;
use ottla_log::storage::errors::{AppendError, ReadError, StorageError};
use ottla_log::storage::log::{AppendInfo, FetchIsolation, LastWrite, LeaderAppend, Log, ReadInfo};

pub trait ReplicaLog {
    fn config(&self) -> Arc<LogConfig>;
    fn is_online(&self) -> bool;
    fn log_start_offset(&self) -> i64;
    fn log_end_offset(&self) -> i64;
    fn high_watermark(&self) -> i64;
    fn last_stable_offset(&self) -> i64;
    fn latest_epoch(&self) -> Option<i32>;
    fn end_offset_for_epoch(&self, leader_epoch: i32) -> Option<(i32, i64)>;
    fn assign_epoch_start_offset(
        &self,
        leader_epoch: i32,
        start_offset: i64,
    ) -> Result<(), StorageError>;
    fn append_as_leader(
        &self,
        records: &[u8],
        leader_epoch: i32,
        append: LeaderAppend,
    ) -> Result<AppendInfo, AppendError>;
    fn append_as_follower(&self, records: &[u8]) -> Result<AppendInfo, AppendError>;
    fn read(
        &self,
        fetch_offset: i64,
        max_bytes: usize,
        min_one_message: bool,
        isolation: FetchIsolation,
    ) -> Result<ReadInfo, ReadError>;
    fn read_for_consumer(
        &self,
        fetch_offset: i64,
        max_bytes: usize,
        min_one_message: bool,
        isolation: FetchIsolation,
    ) -> Result<ReadInfo, ReadError> {
        self.read(fetch_offset, max_bytes, min_one_message, isolation)
    }
    fn maybe_increment_high_watermark(&self, offset: i64) -> bool;
    fn maybe_commit(&self, offset: i64) -> bool {
        self.maybe_increment_high_watermark(offset)
    }
    fn set_sole_replica(&self, _is_sole: bool) {}
    fn maybe_increment_log_start_offset(&self, offset: i64) -> Result<bool, StorageError>;
    /// Truncates the log, and quarantines the removed records if any were committed.
    fn truncate_to(&self, offset: i64) -> Result<bool, StorageError>;
    fn truncate_fully_and_start_at(&self, offset: i64) -> Result<(), StorageError>;
    fn unexplained_gaps(&self) -> Result<Vec<Range<i64>>, StorageError> {
        Ok(Vec::new())
    }
    fn is_in_unchecked_gap(&self, _offset: i64) -> bool {
        false
    }
    /// Checks the batches starting at `offset` for corruption, which the log then reports itself.
    fn look_for_damage(&self, _offset: i64, _max_bytes: usize) {}
    fn last_write(&self) -> Option<LastWrite> {
        None
    }
    fn clear_for_refill(&self, offset: i64) -> Result<bool, StorageError> {
        self.truncate_fully_and_start_at(offset).map(|()| true)
    }
    fn keep_deletions_for(&self, _follower: i32, _position: Option<(i64, u64)>) {}
    fn has_lost_end(&self) -> bool {
        false
    }
    fn set_lost_end(&self, _has_lost_end: bool) -> Result<(), StorageError> {
        Ok(())
    }
    fn is_tiered(&self) -> bool {
        false
    }
    fn local_log_start_offset(&self) -> i64 {
        self.log_start_offset()
    }
    fn disk(&self) -> Option<Arc<DirHealth>> {
        None
    }
}

impl ReplicaLog for Log {
    fn config(&self) -> Arc<LogConfig> {
        self.config()
    }

    fn disk(&self) -> Option<Arc<DirHealth>> {
        Some(Arc::clone(self.dir_health()))
    }

    fn is_online(&self) -> bool {
        self.is_online()
    }

    fn log_start_offset(&self) -> i64 {
        self.log_start_offset()
    }

    fn is_in_unchecked_gap(&self, offset: i64) -> bool {
        self.is_in_unchecked_gap(offset)
    }

    fn last_write(&self) -> Option<LastWrite> {
        self.last_write()
    }

    fn clear_for_refill(&self, offset: i64) -> Result<bool, StorageError> {
        self.clear_for_refill(offset)
    }

    fn keep_deletions_for(&self, follower: i32, position: Option<(i64, u64)>) {
        self.keep_deletions_for(follower, position)
    }

    fn is_tiered(&self) -> bool {
        self.is_tiered()
    }

    fn has_lost_end(&self) -> bool {
        self.has_lost_end()
    }

    fn set_lost_end(&self, has_lost_end: bool) -> Result<(), StorageError> {
        self.set_lost_end(has_lost_end)
    }

    fn local_log_start_offset(&self) -> i64 {
        self.local_log_start_offset()
    }

    fn log_end_offset(&self) -> i64 {
        self.log_end_offset()
    }

    fn high_watermark(&self) -> i64 {
        self.high_watermark()
    }

    fn last_stable_offset(&self) -> i64 {
        self.last_stable_offset()
    }

    fn latest_epoch(&self) -> Option<i32> {
        self.latest_epoch()
    }

    fn end_offset_for_epoch(&self, leader_epoch: i32) -> Option<(i32, i64)> {
        self.end_offset_for_epoch(leader_epoch)
    }

    fn assign_epoch_start_offset(
        &self,
        leader_epoch: i32,
        start_offset: i64,
    ) -> Result<(), StorageError> {
        self.assign_epoch_start_offset(leader_epoch, start_offset)
    }

    fn append_as_leader(
        &self,
        records: &[u8],
        leader_epoch: i32,
        append: LeaderAppend,
    ) -> Result<AppendInfo, AppendError> {
        self.append_as_leader(records, leader_epoch, append)
    }

    fn append_as_follower(&self, records: &[u8]) -> Result<AppendInfo, AppendError> {
        self.append_as_follower(records)
    }

    fn read(
        &self,
        fetch_offset: i64,
        max_bytes: usize,
        min_one_message: bool,
        isolation: FetchIsolation,
    ) -> Result<ReadInfo, ReadError> {
        self.read(fetch_offset, max_bytes, min_one_message, isolation)
    }

    fn read_for_consumer(
        &self,
        fetch_offset: i64,
        max_bytes: usize,
        min_one_message: bool,
        isolation: FetchIsolation,
    ) -> Result<ReadInfo, ReadError> {
        self.read_for_consumer(fetch_offset, max_bytes, min_one_message, isolation)
    }

    fn maybe_increment_high_watermark(&self, offset: i64) -> bool {
        self.maybe_increment_high_watermark(offset)
    }

    fn maybe_commit(&self, offset: i64) -> bool {
        self.maybe_commit(offset)
    }

    fn set_sole_replica(&self, is_sole: bool) {
        self.set_sole_replica(is_sole)
    }

    fn maybe_increment_log_start_offset(&self, offset: i64) -> Result<bool, StorageError> {
        self.maybe_increment_log_start_offset(offset)
    }

    fn truncate_to(&self, offset: i64) -> Result<bool, StorageError> {
        self.quarantine_and_truncate(offset)
    }

    fn truncate_fully_and_start_at(&self, offset: i64) -> Result<(), StorageError> {
        self.truncate_fully_and_start_at(offset)
    }

    fn unexplained_gaps(&self) -> Result<Vec<Range<i64>>, StorageError> {
        Ok(self
            .unexplained_gaps()?
            .into_iter()
            .chain(self.gap_before_last_batch())
            .collect())
    }

    fn look_for_damage(&self, offset: i64, max_bytes: usize) {
        // Ignore the error, because the follower's next fetch returns it.
        let _ = self.read_verified(offset, max_bytes);
    }
}
