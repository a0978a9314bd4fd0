//! Persists log start offsets in the store ([`LogStarts`]), for replicas that lose their disk,
//! restores and direct readers of the bucket. Kafka keeps them only on the replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_replication::partition::Partition;
use ottla_tiered_storage::{LogStartBatches, LogStarts};
use ottla_wire::protocol::error_code::ErrorCode;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::{Key, Tiering, TieringError, partition_key};

/// The timeout for storing a log start offset. Below the clients' default 30 s request timeout.
const STORE_TIMEOUT: Duration = Duration::from_secs(20);

/// Collects the log starts that are stored at the same time, each as an epoch and an offset.
#[derive(Default)]
pub(super) struct StartQueue {
    waiting: Mutex<BTreeMap<Key, (i32, i64)>>,
    /// What this broker's batches have stored. It is locked while one is written.
    stored: tokio::sync::Mutex<BTreeMap<Key, (i32, i64)>>,
}

impl Tiering {
    /// Stores the new log start, so DeleteRecords cannot succeed while its records could reappear.
    pub async fn confirm_deletion(
        &self,
        partition: &Partition,
        offset: i64,
    ) -> Result<(), ErrorCode> {
        let stored = self.store_log_start(partition, offset).await;
        stored.map_err(|cause| {
            let name = partition.topic_partition();
            let effect = format!(
                "{name}: DeleteRecords is not confirmed until the store knows the new log start"
            );
            self.warnings.warn_limited(&effect, &cause);
            ErrorCode::KafkaStorageError
        })
    }

    pub(super) async fn log_starts(
        &self,
        partition: &Partition,
    ) -> Result<LogStarts, TieringError> {
        let (topic_id, index) = partition_key(partition);
        timeout(
            STORE_TIMEOUT,
            LogStarts::read(self.storage(), topic_id, index),
        )
        .await
        .map_err(|_| "the store does not answer")?
        .map_err(TieringError::from)
    }

    /// Persists `offset` as the partition's log start offset in the object store.
    pub(super) async fn store_log_start(
        &self,
        partition: &Partition,
        offset: i64,
    ) -> Result<(), TieringError> {
        if offset <= 0 {
            return Ok(());
        }
        let epochs = partition
            .check_disk()
            .and_then(|()| partition.leader_log(-1))?
            .history()
            .epochs;
        // The first retained record's epoch is an upper bound on the epochs of the deleted records.
        let first = epochs
            .iter()
            .rfind(|(_, start)| *start <= offset)
            .or(epochs.first());
        let epoch = first.map_or_else(|| partition.leader_epoch(), |(epoch, _)| *epoch);
        let stored = Box::pin(self.store_with_others(partition_key(partition), epoch, offset));
        timeout(STORE_TIMEOUT, stored)
            .await
            .unwrap_or_else(|_| Err("the store does not answer".into()))
    }

    /// Stores a log start together with all that are waiting. If it is alone or that fails, it
    /// gets an object of its own.
    async fn store_with_others(
        &self,
        key: Key,
        epoch: i32,
        offset: i64,
    ) -> Result<(), TieringError> {
        let queue = &self.start_queue;
        let storage = self.storage();
        queue.waiting.lock().insert(key, (epoch, offset));

        // Let the other partitions of a request join.
        tokio::task::yield_now().await;
        let mut stored = queue.stored.lock().await;
        queue.waiting.lock().remove(&key);

        // Another partition's batch may have stored this log start during the wait for the lock.
        if stored
            .get(&key)
            .is_some_and(|&(stored_epoch, stored_offset)| {
                stored_epoch >= epoch && stored_offset >= offset
            })
        {
            return Ok(());
        }

        let mut batch = std::mem::take(&mut *queue.waiting.lock());
        if !batch.is_empty() {
            batch.insert(key, (epoch, offset));
            if self.store_batch(&batch).await.is_ok() {
                let image = self.replicas.image();
                stored.append(&mut batch);
                stored.retain(|(topic_id, _), _| image.topics.topic_by_id(*topic_id).is_some());
                return Ok(());
            }
        }

        drop(stored);
        self.create_store_if_unused().await?;
        let starts =
            LogStarts::read_with(storage, &LogStartBatches::default(), key.0, key.1).await?;
        if starts.has(epoch, offset) {
            return Ok(());
        }

        // Check ownership first: a cloned cluster's log start offset would delete the original's
        // records.
        self.owns_bucket().await?;
        starts
            .add(storage, epoch, offset)
            .await
            .map_err(TieringError::from)
    }

    async fn store_batch(&self, batch: &BTreeMap<Key, (i32, i64)>) -> Result<(), TieringError> {
        self.owns_bucket().await?;
        let mut batches = LogStartBatches::read(self.storage()).await?;
        batch
            .iter()
            .for_each(|(key, (epoch, offset))| batches.add(*key, *epoch, *offset));
        batches
            .save(self.storage())
            .await
            .map_err(TieringError::from)
    }
}
