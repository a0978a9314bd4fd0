//! Replication metrics. Sources: `BrokerTopicStats`, `FetcherLagStats`, `FailedPartitions`.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

#[derive(Debug, Default)]
pub struct Counters {
    /// Bytes that this broker replicated from leaders.
    pub incoming: CopiedBytes,
    /// Bytes that followers replicated from this broker.
    pub outgoing: CopiedBytes,
    /// The number of ISR updates that the controller rejected or did not respond to.
    pub failed_isr_updates: AtomicU64,
}

/// Replication byte counters for one direction.
#[derive(Debug, Default)]
pub struct CopiedBytes {
    pub all: AtomicU64,
    /// The subset of bytes for replicas being added by a reassignment.
    pub reassigned: AtomicU64,
}

impl CopiedBytes {
    pub fn add(&self, bytes: usize, is_reassigned: bool) {
        self.all.fetch_add(bytes as u64, Ordering::Relaxed);
        if is_reassigned {
            self.reassigned.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }
}

/// The replication status of one partition. Valid only while this broker is a follower.
#[derive(Debug, Default)]
pub struct CopyState {
    leader_high_watermark: AtomicI64,
    has_failed: AtomicBool,
}

impl CopyState {
    /// Records a successful append, and the leader's high watermark.
    pub(super) fn copied(&self, leader_high_watermark: i64) {
        self.leader_high_watermark
            .store(leader_high_watermark, Ordering::Relaxed);
        self.has_failed.store(false, Ordering::Relaxed);
    }

    /// Records that the log rejected the leader's records.
    pub(super) fn failed(&self) {
        self.has_failed.store(true, Ordering::Relaxed);
    }

    /// Returns how far `log_end_offset` is behind the last known leader high watermark.
    pub fn lag(&self, log_end_offset: i64) -> i64 {
        self.leader_high_watermark
            .load(Ordering::Relaxed)
            .saturating_sub(log_end_offset)
            .max(0)
    }

    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }
}
