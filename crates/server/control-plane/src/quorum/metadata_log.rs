//! The metadata log on disk, `__cluster_metadata-0`. It has the format of any partition's log, but
//! follows the rules of Raft.
//!
//! Invariant: the log always goes through crash recovery, so every batch is checked before it is
//! used. Source: Kafka's `KafkaMetadataLog` (`KafkaRaftLog` in 4.3).
//!
//! Lock order: `replacement`, then the locks of the log.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use ottla_log::raft::log::{RaftLog, RaftLogError};
use ottla_log::storage::config::LogConfig;
use ottla_log::storage::errors::AppendError;
use ottla_log::storage::log::{AppendOrigin, Log, LogOptions};
use ottla_wire::common::clock::Clock;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use parking_lot::RwLock;

/// The name of the metadata log's directory.
pub const METADATA_DIR: &str = "__cluster_metadata-0";

/// The metadata log's topic ID.
pub const METADATA_TOPIC_ID: Uuid = Uuid::from_u128(1);

/// The metadata log's segment rolling configs.
#[derive(Debug, Clone, Copy)]
pub struct MetadataLogConfig {
    /// `metadata.log.segment.bytes`.
    pub segment_bytes: i32,
    /// `metadata.log.segment.ms`.
    pub segment_ms: i64,
}

impl Default for MetadataLogConfig {
    fn default() -> MetadataLogConfig {
        let LogConfig {
            segment_bytes,
            segment_ms,
            ..
        } = LogConfig::default();
        MetadataLogConfig {
            segment_bytes,
            segment_ms,
        }
    }
}

/// The metadata log, stored by [`ottla_log::storage`].
pub(super) struct MetadataLog {
    log: Arc<Log>,
    /// Held while a snapshot replaces the log, so that readers never see an intermediate state.
    replacement: Arc<RwLock<()>>,
    /// The number of appends and snapshot downloads that failed on a full disk.
    pub(super) writes_without_space: Arc<AtomicU64>,
}

/// Reads the metadata log concurrently with its writer.
#[derive(Clone)]
pub(super) struct MetadataLogReader {
    log: Arc<Log>,
    replacement: Arc<RwLock<()>>,
}

impl MetadataLogReader {
    /// Reads about `max_bytes` of whole batches from `offset`: at least one, except at the end.
    pub(super) fn read(&self, offset: i64, max_bytes: usize) -> Result<Bytes, RaftLogError> {
        let _unreplaced = self.replacement.read();
        self.log
            .read_verified(offset, max_bytes)
            .map_err(to_raft_log_error)
    }

    pub(super) fn start_offset(&self) -> i64 {
        self.log.log_start_offset()
    }
}

fn to_raft_log_error(error: impl std::fmt::Display) -> RaftLogError {
    RaftLogError::Failed(format!("metadata log: {error}"))
}

impl MetadataLog {
    /// Opens or creates the log in `metadata_log_dir`, with `start_offset` as its log start offset.
    pub(super) fn open(
        metadata_log_dir: &Path,
        start_offset: i64,
        config: &MetadataLogConfig,
        clock: Arc<dyn Clock>,
    ) -> Result<MetadataLog, RaftLogError> {
        let config = LogConfig {
            segment_bytes: config.segment_bytes,
            segment_ms: config.segment_ms,
            retention_ms: -1,
            max_message_bytes: i32::MAX,
            message_timestamp_after_max_ms: i64::MAX,
            ..LogConfig::default()
        };

        let topic_partition = TopicPartition {
            topic: ottla_wire::common::topic_name::CLUSTER_METADATA.to_owned(),
            partition: 0,
        };
        let options = LogOptions {
            topic_id: Some(METADATA_TOPIC_ID),
            records_count_when_flushed: true,
            log_start_offset: start_offset,
            ..LogOptions::new(
                metadata_log_dir.join(METADATA_DIR),
                topic_partition,
                Arc::new(config),
                clock,
            )
        };

        Ok(MetadataLog {
            log: Arc::new(Log::open(options).map_err(to_raft_log_error)?),
            replacement: Arc::default(),
            writes_without_space: Arc::default(),
        })
    }

    pub(super) fn reader(&self) -> MetadataLogReader {
        MetadataLogReader {
            log: Arc::clone(&self.log),
            replacement: Arc::clone(&self.replacement),
        }
    }

    /// Updates the high watermark, above which segments are never deleted.
    pub(super) fn note_high_watermark(&mut self, offset: i64) {
        self.log.maybe_increment_high_watermark(offset);
    }

    /// Unlinks the files of deleted segments once their deletion delay has passed.
    pub(super) fn remove_deleted_files(&mut self) -> Result<(), RaftLogError> {
        self.log.remove_deleted_files().map_err(to_raft_log_error)
    }

    pub(super) fn record_disk_full(&self) {
        self.writes_without_space.fetch_add(1, Ordering::Relaxed);
    }

    fn map_append_error(&self, error: AppendError) -> RaftLogError {
        match error {
            AppendError::Storage(storage) if storage.is_full() && self.log.is_online() => {
                self.record_disk_full();
                RaftLogError::Full(format!("metadata log: {storage}"))
            }
            other => to_raft_log_error(other),
        }
    }

    pub(super) fn close(&mut self) -> Result<(), RaftLogError> {
        self.log.flush().map_err(to_raft_log_error)?;
        self.log.close().map_err(to_raft_log_error)
    }
}

impl RaftLog for MetadataLog {
    fn append_as_leader(&mut self, batch: &[u8], epoch: i32) -> Result<(), RaftLogError> {
        let appended = self
            .log
            .append_as_leader(batch, epoch, AppendOrigin::RaftLeader);
        appended
            .map(drop)
            .map_err(|error| self.map_append_error(error))
    }

    fn append_as_follower(&mut self, batches: &[u8]) -> Result<(), RaftLogError> {
        self.log
            .append_as_follower(batches)
            .map(drop)
            .map_err(|error| self.map_append_error(error))
    }

    fn flush(&mut self) -> Result<(), RaftLogError> {
        self.log.flush().map(drop).map_err(to_raft_log_error)
    }

    fn read(&self, offset: i64, max_bytes: usize) -> Result<Bytes, RaftLogError> {
        self.reader().read(offset, max_bytes)
    }

    fn start_offset(&self) -> i64 {
        self.log.log_start_offset()
    }

    fn end_offset(&self) -> i64 {
        self.log.log_end_offset()
    }

    fn last_epoch(&self) -> i32 {
        self.log.latest_epoch().unwrap_or(0)
    }

    fn end_offset_for_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        self.log.end_offset_for_epoch(epoch)
    }

    fn truncate_to(&mut self, offset: i64) -> Result<(), RaftLogError> {
        self.log
            .truncate_to(offset)
            .map(drop)
            .map_err(to_raft_log_error)
    }

    fn truncate_fully_and_start_at(&mut self, offset: i64) -> Result<(), RaftLogError> {
        let _replacing = self.replacement.write();
        self.log
            .truncate_fully_and_start_at(offset)
            .map_err(to_raft_log_error)
    }

    fn delete_before(&mut self, offset: i64) -> Result<(), RaftLogError> {
        self.log
            .maybe_increment_log_start_offset(offset)
            .map_err(to_raft_log_error)?;
        self.log
            .delete_old_segments()
            .map(drop)
            .map_err(to_raft_log_error)
    }

    fn size_bytes(&self) -> u64 {
        self.log.size_bytes()
    }
}
