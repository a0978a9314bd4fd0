//! Tiered storage status for the metrics and `ottla health`, and rate-limited warnings.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use ottla_wire::common::topic_partition::TopicPartition;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The consecutive failures tolerated without a warning, as a leader change causes a few.
pub(super) const QUIET_FAILURES: u32 = 3;
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const MAX_CAUSES: usize = 20;

pub struct Status {
    /// A broker-wide error that prevents using the object store or the remote segment lists.
    pub problem: Option<String>,
    pub partitions: Vec<PartitionStatus>,
    pub topics: BTreeMap<String, TopicCounters>,
}

#[derive(Clone)]
pub struct PartitionStatus {
    pub topic_partition: TopicPartition,
    pub is_leader: bool,
    /// Whether the partition's remote segment list is loaded.
    pub is_ready: bool,
    pub remote_bytes: u64,
    pub remote_segments: u64,
    pub copy_lag_bytes: u64,
    pub copy_lag_segments: u64,
    /// When a closed segment became due for upload, if no upload has finished since.
    pub copy_due_since_ms: Option<i64>,
    pub delete_lag_bytes: u64,
    pub delete_lag_segments: u64,
    pub problem: Option<String>,
}

impl PartitionStatus {
    pub(super) fn new(topic_partition: TopicPartition) -> PartitionStatus {
        PartitionStatus {
            topic_partition,
            is_leader: false,
            is_ready: false,
            remote_bytes: 0,
            remote_segments: 0,
            copy_lag_bytes: 0,
            copy_lag_segments: 0,
            copy_due_since_ms: None,
            delete_lag_bytes: 0,
            delete_lag_segments: 0,
            problem: None,
        }
    }
}

#[derive(Clone, Copy, Default)]
pub struct TopicCounters {
    pub copy_requests: u64,
    pub copy_bytes: u64,
    pub copy_errors: u64,
    pub copy_throttle_ms: u64,
    pub delete_requests: u64,
    pub delete_errors: u64,
    pub rebuild_requests: u64,
    pub rebuild_errors: u64,
}

/// Logs each distinct error at most once a minute, as it may affect thousands of partitions.
#[derive(Default)]
pub(super) struct Warnings(Mutex<BTreeMap<String, Instant>>);

impl Warnings {
    pub(super) fn warn_limited(&self, effect: &str, cause: &dyn Display) {
        let cause = cause.to_string();
        let mut told = self.0.lock();
        told.retain(|_, at| at.elapsed() < LOG_INTERVAL);
        if told.len() < MAX_CAUSES && !told.contains_key(&cause) {
            tracing::warn!("{effect}: {cause}");
            told.insert(cause, Instant::now());
        }
    }
}
