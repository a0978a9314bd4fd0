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
    #[doc(hidden)]
    pub fn reserve_space_for_uploads(&self) {
        let mut short = self.log_dirs.health_by_dir();
        let is_short = |(total, free): (u64, u64)| free < MAX_RESERVED_BYTES.min(total / 20);
        short.retain(|(path, disk)| {
            disk.is_online() && !disk.is_stalled() && fs::space(path).is_ok_and(is_short)
        });
        if short.is_empty() && !self.tiers.reserves_disk.load(Ordering::Relaxed) {
            return;
        }

        let partitions = self.partitions();
        let logs: Vec<Option<Arc<Log>>> = partitions
            .iter()
            .map(|partition| uploading_log(partition))
            .collect();
        short.retain(|(_, disk)| {
            logs.iter()
                .flatten()
                .any(|log| Arc::ptr_eq(log.dir_health(), disk) && has_backlog(log))
        });

        for (partition, log) in partitions.iter().zip(logs) {
            let reserves_disk = log.is_some_and(|log| {
                short
                    .iter()
                    .any(|(_, disk)| Arc::ptr_eq(log.dir_health(), disk))
            });
            partition
                .reserves_disk
                .store(reserves_disk, Ordering::Relaxed);
        }

        match (
            self.tiers
                .reserves_disk
                .swap(!short.is_empty(), Ordering::Relaxed),
            short.first(),
        ) {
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

fn uploading_log(partition: &Partition) -> Option<Arc<Log>> {
    let log = partition
        .check_disk()
        .and_then(|()| partition.leader_log(-1))
        .ok()?;
    log.tier_config()
        .is_some_and(|config| !config.copy_disable)
        .then_some(log)
}

fn has_backlog(log: &Log) -> bool {
    let first_pending = log
        .highest_remote_offset()
        .map_or(0, |highest| highest + 1)
        .max(log.log_start_offset());
    log.size_bytes_from(first_pending) > log.size_bytes_from(i64::MAX)
}
