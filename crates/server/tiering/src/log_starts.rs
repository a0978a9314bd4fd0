//! Persists log start offsets in the store ([`LogStarts`]), for replicas that lose their disk,
//! restores and direct readers of the bucket. Kafka keeps them only on the replicas.

use std::time::Duration;

use ottla_replication::partition::Partition;
use ottla_tiered_storage::LogStarts;
use ottla_wire::protocol::error_code::ErrorCode;
use tokio::time::timeout;

use super::{Tiering, partition_key, text};

/// The timeout for storing a log start offset. Below the clients' default 30 s request timeout.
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
        timeout(STORE_TIMEOUT, LogStarts::read(self.storage(), topic_id, index))
            .await
            .map_err(|_| "the store does not answer")?
            .map_err(text)
    }

    /// Persists `offset` as the partition's log start offset in the object store.
    pub(super) async fn store_log_start(&self, partition: &Partition, offset: i64) -> Result<(), String> {
        if offset <= 0 {
            return Ok(());
        }
        let epochs = partition.check_disk().and_then(|()| partition.leader_log(-1)).map_err(|code| text(code.message()))?.history().epochs;
        // The first retained record's epoch is an upper bound on the epochs of the deleted records.
        let first = epochs.iter().rfind(|(_, start)| *start <= offset).or(epochs.first());
        let epoch = first.map_or_else(|| partition.leader_epoch(), |(epoch, _)| *epoch);
        let stored = async {
            self.create_store_if_unused().await?;
            let starts = self.log_starts(partition).await?;
            if starts.has(epoch, offset) {
                return Ok(());
            }
            // Check ownership first: a cloned cluster's log start offset would delete the
            // original's records.
            self.owns_bucket().await?;
            starts.add(self.storage(), epoch, offset).await.map_err(text)
        };
        timeout(STORE_TIMEOUT, stored).await.unwrap_or_else(|_| Err("the store does not answer".to_owned()))
    }
}
