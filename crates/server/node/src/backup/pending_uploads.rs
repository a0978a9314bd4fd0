//! Rolls active segments, and waits until tiering has uploaded them.

use std::sync::Arc;
use std::time::Duration;

use ottla_log::storage::log::Log;
use ottla_replication::partition::Partition;
use ottla_server_common::tasks::spawn_blocking;
use tokio::time::sleep;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A tiered partition whose records below `end_offset` are not all in the bucket.
#[derive(Clone)]
pub(super) struct PendingUpload {
    pub(super) partition: Arc<Partition>,
    end_offset: i64,
    is_rolled: bool,
}

impl PendingUpload {
    /// Returns `None` if the topic's config disables or delays uploads.
    pub(super) fn from_partition(partition: &Arc<Partition>, log: &Log) -> Option<PendingUpload> {
        let config = log.tier_config().filter(|config| !config.copy_disable)?;
        let is_delayed = config.copy_lag_ms != 0 && config.copy_lag_bytes != 0;
        (!is_delayed).then(|| PendingUpload {
            partition: Arc::clone(partition),
            end_offset: log.log_end_offset(),
            is_rolled: false,
        })
    }

    /// Rolls the active segment once earlier ones are uploaded. Returns false when finished.
    fn advance(&mut self) -> bool {
        let Ok(log) = self.partition.leader_log(-1) else {
            return false;
        };
        if self.partition.is_stalled() {
            return false;
        }

        let log_start = log.log_start_offset();
        let remote_end = log.highest_remote_offset().map_or(0, |offset| offset + 1);
        if log_start.max(remote_end) >= self.end_offset {
            return false;
        }

        if !self.is_rolled {
            self.is_rolled = self.partition.roll_for_upload();
        }
        true
    }
}

/// Waits until the led partitions' current records are uploaded. `waiting` holds those pending.
pub(super) async fn wait_for_uploads(waiting: &mut Vec<PendingUpload>) {
    while !waiting.is_empty() {
        let mut rest = waiting.clone();
        let advanced = spawn_blocking(move || {
            rest.retain_mut(PendingUpload::advance);
            rest
        });
        *waiting = advanced.await.unwrap_or_default();
        if !waiting.is_empty() {
            sleep(POLL_INTERVAL).await;
        }
    }
}
