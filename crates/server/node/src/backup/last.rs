//! The final backup during a clean broker shutdown.
//!
//! Segment uploads and the bucket ownership check need other brokers, so they run before leadership
//! is handed over. Everything else is stored after writes have stopped. A restore therefore knows
//! the final log end offsets, and reports records written after the uploads as lost.

use std::sync::Arc;
use std::time::Duration;

use ottla_data_plane::context::Broker;
use ottla_log::metadata::image::MetadataImage;
use ottla_log::storage::log::Log;
use ottla_replication::partition::Partition;
use ottla_tiered_storage::backup::Store;
use ottla_tiered_storage::backup::cluster::{self, ReplicaOffsets, is_tiering_metadata_topic};
use ottla_tiered_storage::{RemoteStorage, marker};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{debug, info, warn};

use super::pending_uploads::{POLL_INTERVAL, PendingUpload, wait_for_uploads};
use super::rounds::{BackupLoop, position};

const OWNER_CHECK_ATTEMPTS: u32 = 8;
/// The number of logs backed up concurrently. High, because no clients are left to slow down.
const MAX_CONCURRENT_LOGS: usize = 16;
/// The timeout for object store requests at broker startup.
const START_TIMEOUT: Duration = Duration::from_secs(2);
const TIMEOUT_REASON: &str = "it takes longer than remote.backup.shutdown.timeout.ms allows";

/// Removes this broker's clean-shutdown record from the bucket before clients can write. This needs
/// no ownership check, because it only makes a restore more cautious.
pub(crate) async fn clear_shutdown_record(
    storage: RemoteStorage,
    cluster_id: String,
    broker_id: i32,
) {
    let deleted = timeout(
        START_TIMEOUT,
        cluster::delete_shutdown_marker(&Store::new(storage), &cluster_id, broker_id),
    )
    .await;
    // Not fatal: the first periodic backup also clears the record, and warns if it cannot.
    if !matches!(deleted, Ok(Ok(()))) {
        debug!("could not record this broker start in the bucket yet");
    }
}

pub(crate) struct ShutdownBackup {
    backup_loop: Arc<BackupLoop>,
    /// The metadata from before controlled shutdown moved leadership away.
    before: Arc<MetadataImage>,
    time_left: Duration,
}

impl ShutdownBackup {
    /// Runs the upload step in at most half the timeout. Returns `None` if no backup can follow.
    pub(crate) async fn prepare(broker: &Arc<Broker>) -> Option<ShutdownBackup> {
        let backup_loop = BackupLoop::from_broker(broker)?;
        let limit = backup_loop.backups.config.shutdown_timeout;
        let begun = Instant::now();
        if limit.is_zero() {
            return None;
        }

        let owned = timeout_at(begun + limit / 2, check_owner(&backup_loop)).await;
        if let Err(reason) = owned.unwrap_or_else(|_| Err(TIMEOUT_REASON.to_owned())) {
            warn_of_failure(&reason);
            return None;
        }

        let mut waiting = Vec::new();
        let uploads = async {
            waiting = backup_loop
                .map_logs(|_, partition, log| early_upload(partition, log))
                .await;
            wait_for_uploads(&mut waiting).await;
        };

        if timeout_at(begun + limit / 2, uploads).await.is_err()
            && let Some(first) = waiting.first()
        {
            let name = first.partition.topic_partition();
            let others = waiting.len() - 1;
            warn!(
                "the last records of {name} and of {others} other partitions are not uploaded, \
                 because {TIMEOUT_REASON}"
            );
        }

        Some(ShutdownBackup {
            before: broker.image(),
            time_left: limit.saturating_sub(begun.elapsed()),
            backup_loop,
        })
    }

    /// Stores the final backup. Periodic backups must have stopped, and logs must no longer change.
    pub(crate) async fn make(self) {
        let stored = timeout(self.time_left, self.store_all()).await;
        match stored.unwrap_or_else(|_| Err(TIMEOUT_REASON.to_owned())) {
            Ok(()) => info!("made a last backup"),
            Err(reason) => warn_of_failure(&reason),
        }
    }

    async fn store_all(&self) -> Result<(), String> {
        // Recheck ownership: a restored cluster may have claimed the bucket during controlled
        // shutdown.
        let owner = marker::owner(self.backup_loop.tiering.storage())
            .await
            .map_err(|error| error.to_string())?;
        if owner.as_ref() != Some(&self.backup_loop.broker.cluster_id) {
            return Err("the bucket no longer belongs to this cluster".to_owned());
        }

        self.backup_loop.load_tails().await?;
        let due = self.extend_tails().await;
        let (timestamp, logs) =
            tokio::join!(self.store_metadata_and_checkpoint(), self.store_logs(due));
        let now_ms = timestamp?;
        let broker = &self.backup_loop.broker;
        logs?;

        cluster::write_shutdown_marker(
            &self.backup_loop.store,
            &broker.cluster_id,
            broker.node_id(),
            now_ms,
        )
        .await
        .map_err(|error| error.to_string())
    }

    /// Backs up the cluster metadata and the checkpoint, and returns the backup's timestamp.
    async fn store_metadata_and_checkpoint(&self) -> Result<i64, String> {
        let backup_loop = &self.backup_loop;
        let broker = &backup_loop.broker;
        let id = broker.node_id();
        let now_ms = broker.clock.now_ms();

        // Records above the high watermark may be acknowledged too, and the next start commits
        // them.
        let present = backup_loop
            .map_logs(|_, partition, log| {
                Some(ReplicaOffsets {
                    high_watermark: log.log_end_offset(),
                    ..position(partition, log)
                })
            })
            .await;

        let image = broker.image();
        let assigned = image
            .topics
            .iter()
            .filter(|topic| !is_tiering_metadata_topic(&topic.name))
            .flat_map(|topic| topic.partitions.values());
        let has_all_logs = assigned
            .filter(|partition| partition.replicas.contains(&id))
            .count()
            == present.len();
        let checkpoint =
            backup_loop.save_checkpoint(present, backup_loop.backups.tails.unflushed(), now_ms);
        let (metadata, checkpoint) = tokio::join!(backup_loop.try_upload_metadata(), checkpoint);
        metadata.and(checkpoint)?;

        if !has_all_logs {
            return Err(
                "cannot determine the end offsets, because some logs are offline".to_owned(),
            );
        }

        Ok(now_ms)
    }

    /// Returns the leader epoch for a partition's final backup, or `None` if leadership moved.
    fn epoch_of(&self, partition: &Partition) -> Option<i32> {
        let id = self.backup_loop.broker.node_id();
        let name = partition.topic_partition();
        let current = partition.registration();
        // A broker that was the last leader in an earlier run may have lost records since.
        let before = self.before.topics.partition(&name.topic, name.partition);
        let has_just_ended = !current.has_leader()
            && before.is_none_or(|before| before.leader_epoch < current.leader_epoch);
        let was_last_leader =
            has_just_ended && (current.isr.contains(&id) || current.last_known_elr.contains(&id));
        (current.leader == id || was_last_leader).then_some(current.leader_epoch)
    }

    /// Adds small changes to the checkpoint, and returns the logs that need objects of their own.
    async fn extend_tails(&self) -> Vec<(Arc<Partition>, Arc<Log>)> {
        let tails = &self.backup_loop.backups.tails;
        let now_ms = self.backup_loop.broker.clock.now_ms();
        let mut due = Vec::new();
        for (partition, log) in self.backup_loop.map_logs(changed_log).await {
            let epoch = log.latest_epoch().unwrap_or(-1);
            if !tails
                .extend(&log, partition.topic_id(), epoch, now_ms)
                .await
            {
                due.push((partition, log));
            }
        }
        due
    }

    /// Backs up these logs, continuing after failures. Returns the first error.
    async fn store_logs(&self, due: Vec<(Arc<Partition>, Arc<Log>)>) -> Result<(), String> {
        let mut tasks = JoinSet::new();
        let mut outcome = Ok(());
        let mut due = due.into_iter();
        loop {
            while tasks.len() < MAX_CONCURRENT_LOGS
                && let Some((partition, log)) = due.next()
            {
                let Some(leader_epoch) = self.epoch_of(&partition) else {
                    continue;
                };

                let backup_loop = Arc::clone(&self.backup_loop);
                let now_ms = self.backup_loop.broker.clock.now_ms();
                tasks.spawn(async move {
                    let BackupLoop { backups, store, .. } = &*backup_loop;
                    let topic_id = partition.topic_id();
                    let stored = backups
                        .tails
                        .back_up(store, &log, topic_id, leader_epoch, now_ms, &|| true)
                        .await;
                    stored.map_err(|error| {
                        format!("cannot back up {}: {error}", partition.topic_partition())
                    })
                });
            }

            let Some(stored) = tasks.join_next().await else {
                return outcome;
            };
            outcome = outcome.and(stored.unwrap_or_else(|error| Err(error.to_string())));
        }
    }
}

/// Checks that this cluster still owns the bucket. The check may read a topic whose leader is
/// stopping at the same time, so a failure is retried a few times.
async fn check_owner(backup_loop: &BackupLoop) -> Result<(), String> {
    for _ in 1..OWNER_CHECK_ATTEMPTS {
        if backup_loop.tiering.still_owns_bucket().await.is_ok() {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(backup_loop.tiering.still_owns_bucket().await?)
}

fn warn_of_failure(reason: &str) {
    warn!("the last backup has failed, so a restore would lack the latest changes: {reason}");
}

/// Selects a compacted log for backup, unless its backup is known to be current.
fn changed_log(
    backup_loop: &BackupLoop,
    partition: &Arc<Partition>,
    log: &Log,
) -> Option<(Arc<Partition>, Arc<Log>)> {
    let name = partition.topic_partition();
    let stored = backup_loop
        .backups
        .stored_logs()
        .get(&(partition.topic_id(), name.partition))
        .copied();
    let is_current = stored.is_some_and(|(epoch, end_offset)| {
        log.latest_epoch() == Some(epoch) && log.last_stable_offset() == end_offset
    });
    if is_current || !backup_loop.is_backed_up(log) {
        return None;
    }
    Some((Arc::clone(partition), partition.log().ok()?))
}

/// Only topics with `remote.upload.interval.ms` allow early rolls.
fn early_upload(partition: &Arc<Partition>, log: &Log) -> Option<PendingUpload> {
    log.tier_config()
        .filter(|config| config.upload_interval_ms >= 0)
        .and_then(|_| PendingUpload::from_partition(partition, log))
}
