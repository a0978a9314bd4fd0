//! The configs of one topic that its logs use. Source: `LogConfig`.

use std::num::NonZeroU32;

/// `message.timestamp.type`.
pub use ottla_wire::protocol::batch::TimestampType;
use ottla_wire::protocol::compression::Compression;

/// `cleanup.policy`: delete, compact or both. An empty policy retains all data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    pub compact: bool,
    pub delete: bool,
}

/// `compression.type` of a topic, levels included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompressionType {
    /// Keep the producer's codec.
    Producer,
    Uncompressed,
    Gzip {
        level: i32,
    },
    Snappy,
    Lz4 {
        level: i32,
    },
    Zstd {
        level: i32,
    },
}

impl CompressionType {
    /// Returns the codec and level to store a batch with, or None to keep it as it is.
    pub fn recompress(self, source: Compression) -> Option<(Compression, Option<i32>)> {
        let (target, level) = match self {
            CompressionType::Producer => return None,
            CompressionType::Uncompressed => (Compression::None, None),
            CompressionType::Gzip { level } => (Compression::Gzip, Some(level)),
            CompressionType::Snappy => (Compression::Snappy, None),
            CompressionType::Lz4 { level } => (Compression::Lz4, Some(level)),
            CompressionType::Zstd { level } => (Compression::Zstd, Some(level)),
        };
        (target != source).then_some((target, level))
    }
}

/// Typed topic configs. Each field has its config's name, with `_` for `.`. Times are in
/// milliseconds, sizes in bytes.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    pub segment_bytes: i32,
    pub segment_ms: i64,
    pub segment_jitter_ms: i64,
    pub segment_index_bytes: i32,
    pub flush_messages: i64,
    pub flush_ms: i64,
    /// Whether the only in-sync replica syncs a record with `acks=all` before it commits it. No
    /// config has this name: it holds unless `flush.messages` is set or the node is ephemeral.
    pub syncs_sole_replica: bool,
    /// Negative for no limit.
    pub retention_bytes: i64,
    /// Negative for no limit.
    pub retention_ms: i64,
    pub max_message_bytes: i32,
    /// `None` for no limit.
    pub max_decompressed_message_bytes: Option<NonZeroU32>,
    pub index_interval_bytes: i32,
    pub file_delete_delay_ms: i64,
    pub delete_retention_ms: i64,
    pub min_compaction_lag_ms: i64,
    pub max_compaction_lag_ms: i64,
    pub min_cleanable_dirty_ratio: f64,
    pub cleanup_policy: CleanupPolicy,
    pub unclean_leader_election_enable: bool,
    pub min_insync_replicas: i32,
    pub compression_type: CompressionType,
    pub preallocate: bool,
    pub message_timestamp_type: TimestampType,
    pub message_timestamp_before_max_ms: i64,
    pub message_timestamp_after_max_ms: i64,
}

impl LogConfig {
    /// Returns whether every acknowledged record is synced if a partition has this many replicas.
    pub fn syncs_before_ack(&self, replicas: usize) -> bool {
        self.flush_messages == 1 || (self.syncs_sole_replica && replicas == 1)
    }

    /// Returns the age at which the active segment is rolled.
    pub fn max_segment_ms(&self) -> i64 {
        if self.cleanup_policy.compact && self.max_compaction_lag_ms > 0 {
            self.max_compaction_lag_ms.min(self.segment_ms)
        } else {
            self.segment_ms
        }
    }
}

impl Default for LogConfig {
    /// Kafka's defaults.
    fn default() -> LogConfig {
        const DAY_MS: i64 = 24 * 60 * 60 * 1000;

        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * DAY_MS,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 * 1024 * 1024,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            syncs_sole_replica: true,
            retention_bytes: -1,
            retention_ms: 7 * DAY_MS,
            max_message_bytes: 1024 * 1024 + 12,
            max_decompressed_message_bytes: None,
            index_interval_bytes: 4096,
            file_delete_delay_ms: 60_000,
            delete_retention_ms: DAY_MS,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            min_cleanable_dirty_ratio: 0.5,
            cleanup_policy: CleanupPolicy {
                compact: false,
                delete: true,
            },
            unclean_leader_election_enable: false,
            min_insync_replicas: 1,
            compression_type: CompressionType::Producer,
            preallocate: false,
            message_timestamp_type: TimestampType::CreateTime,
            message_timestamp_before_max_ms: i64::MAX,
            message_timestamp_after_max_ms: 60 * 60 * 1000,
        }
    }
}
