//! Persists log start offsets in the store ([`LogStarts`]), for replicas that lose their disk,
//! restores and direct readers of the bucket. Kafka keeps them only on the replicas.

use std::time::Duration;

use ottla_replication::partition::Partition;
use ottla_tiered_storage::LogStarts;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::timeout;

use super::{Tiering, partition_key, text};

/// Shorter than the clients' default request timeout of 30 seconds.
const STORE_TIMEOUT: Duration = Duration::from_secs(20);

impl Tiering {
    /// Stores the new log start, so DeleteRecords cannot succeed while its records could reappear.
    pub async fn confirm_deletion(&self, partition: &Partition, offset: i64) -> Result<(), ErrorCode> {
        self.store_log_start(partition, offset).await.map_err(|cause| {
            let name = partition.topic_partition();
            self.warnings.warn_limited(&format!("{name}: DeleteRecords is not confirmed until the store knows the new log start"), &cause);
            ErrorCode::KafkaStorageError
        })
    }

    pub(super) async fn log_starts(&self, partition: &Partition) -> Result<LogStarts, String> {
        let (topic_id, index) = partition_key(partition);
        timeout(STORE_TIMEOUT, LogStarts::read(self.storage(), topic_id, index)).await.map_err(|_| "the store does not answer")?.map_err(text)
    }

    /// Returns when the store knows that the records before `offset` are deleted.
    pub(super) async fn store_log_start(&self, partition: &Partition, offset: i64) -> Result<(), String> {
        if offset <= 0 {
            return Ok(());
        }
        let epochs = partition.check_disk().and_then(|()| partition.leader_log(-1)).map_err(|code| text(code.message()))?.history().epochs;
        // No deleted record has a later epoch than the first that stays.
        let first = epochs.iter().rfind(|(_, start)| *start <= offset).or(epochs.first());
        let epoch = first.map_or_else(|| partition.leader_epoch(), |(epoch, _)| *epoch);
        let stored = async {
            self.create_store_if_unused().await?;
            let starts = self.log_starts(partition).await?;
            if starts.has(epoch, offset) {
                return Ok(());
            }
            // A cloned cluster's log start would delete the original cluster's records.
            self.owns_bucket().await?;
            starts.add(self.storage(), epoch, offset).await.map_err(text)
        };
        timeout(STORE_TIMEOUT, stored).await.unwrap_or_else(|_| Err("the store does not answer".to_owned()))
    }
}
