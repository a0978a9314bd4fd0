//! Rejects writes to tiered partitions before an upload backlog fills the disk.
//!
//! Tiered segments are deleted only after upload, and uploads must write to
//! `__remote_log_metadata`. So a disk filled during an object store outage would never recover.
//! Kafka has no such guard.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_log::storage::fs;
use ottla_log::storage::log::Log;
use tracing::{error, info};

use super::Replicas;
use crate::partition::Partition;

/// The cap on reserved disk space, which is otherwise 5% of the disk.
const MAX_RESERVED_BYTES: u64 = 2 << 30;

impl Replicas {
    /// Blocks or unblocks writes to tiered partitions by free space. Called about once a second.
    pub fn reserve_space_for_uploads(&self) {
        let mut low_disks = self.log_dirs.health_by_dir();
        let is_low = |(total, free): (u64, u64)| free < MAX_RESERVED_BYTES.min(total / 20);
        low_disks.retain(|(path, disk)| {
            disk.is_online() && !disk.is_stalled() && fs::space(path).is_ok_and(is_low)
        });
        if low_disks.is_empty() && !self.tiers.reserves_disk.load(Ordering::Relaxed) {
            return;
        }

        let partitions = self.partitions();
        let logs: Vec<Option<Arc<Log>>> = partitions
            .iter()
            .map(|partition| uploading_log(partition))
            .collect();

        // Blocking writes helps only on a disk where segments wait for their upload.
        low_disks.retain(|(_, disk)| {
            logs.iter()
                .flatten()
                .any(|log| Arc::ptr_eq(log.dir_health(), disk) && has_backlog(log))
        });

        for (partition, log) in partitions.iter().zip(logs) {
            let reserves_disk = log.is_some_and(|log| {
                low_disks
                    .iter()
                    .any(|(_, disk)| Arc::ptr_eq(log.dir_health(), disk))
            });
            partition
                .reserves_disk
                .store(reserves_disk, Ordering::Relaxed);
        }

        let was_reserving = self
            .tiers
            .reserves_disk
            .swap(!low_disks.is_empty(), Ordering::Relaxed);
        match (was_reserving, low_disks.first()) {
            (false, Some((path, _))) => error!(
                "{} is almost full, so its tiered partitions refuse writes until their segments \
                 are uploaded; ottla health says what holds the uploads up",
                path.display()
            ),
            (true, None) => info!("tiered partitions take writes again"),
            _ => {}
        }
    }
}

/// Returns the partition's log if this broker uploads its segments.
fn uploading_log(partition: &Partition) -> Option<Arc<Log>> {
    partition.check_disk().ok()?;
    let log = partition.leader_log(-1).ok()?;
    log.tier_config()
        .is_some_and(|config| !config.copy_disable)
        .then_some(log)
}

/// Returns whether a closed segment is not uploaded yet.
fn has_backlog(log: &Log) -> bool {
    let first_pending = log
        .highest_remote_offset()
        .map_or(0, |highest| highest + 1)
        .max(log.log_start_offset());
    let pending_bytes = log.size_bytes_from(first_pending);
    let active_segment_bytes = log.size_bytes_from(i64::MAX);
    pending_bytes > active_segment_bytes
}
