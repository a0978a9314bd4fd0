//! Wraps a connector's source task with support for incremental snapshots.

use std::collections::VecDeque;

use ottla_connect_api::{Offsets, Result, SourceBatch, SourceTask, Written, async_trait};
use tokio::task::JoinHandle;

use super::config::has_channel;
use super::snapshots::Snapshots;
use super::topic;

impl Snapshots {
    /// Wraps `task`, which must call [`attach`](Self::attach) on its batches.
    pub fn wrap_task(self, task: impl SourceTask + 'static) -> Box<dyn SourceTask> {
        let listener =
            has_channel(self.config(), "kafka").then(|| tokio::spawn(topic::listen(self.clone())));
        Box::new(SnapshotTask {
            task: Box::new(task),
            snapshots: self,
            listener,
            rest: VecDeque::new(),
        })
    }
}

struct SnapshotTask {
    task: Box<dyn SourceTask>,
    snapshots: Snapshots,
    listener: Option<JoinHandle<()>>,
    /// The remaining parts of a batch that was split.
    rest: VecDeque<SourceBatch>,
}

#[async_trait]
impl SourceTask for SnapshotTask {
    async fn poll(&mut self) -> Result<SourceBatch> {
        if let Some(part) = self.rest.pop_front() {
            return Ok(part);
        }
        let snapshots = &self.snapshots;
        if snapshots.config().string("snapshot.mode") == "initial_only" {
            snapshots.take_requests();
            let reason = "snapshot.mode=initial_only does not support incremental snapshots: reset \
                          the connector's offsets to read all again";
            snapshots.resolve(&snapshots.orders(), Err(reason));
        }
        let mut batch = self.task.poll().await?;
        let max_batch_size = snapshots.config().count("max.batch.size");
        // Keep a change's records (up to three) with their offset. Only chunks are split.
        while batch.records.len() > max_batch_size + 2 {
            let mut part = SourceBatch::default();
            part.records = batch
                .records
                .split_off(batch.records.len() - max_batch_size);
            part.offsets = std::mem::take(&mut batch.offsets);
            self.rest.push_front(part);
        }
        Ok(batch)
    }

    async fn written(&mut self, records: &[Option<Written>]) -> Result<()> {
        self.task.written(records).await
    }

    async fn commit(&mut self, stored: &Offsets) -> Result<()> {
        self.snapshots.stored(stored);
        self.task.commit(stored).await
    }

    async fn stop(&mut self) {
        self.task.stop().await;
    }
}

impl Drop for SnapshotTask {
    fn drop(&mut self) {
        self.listener.iter().for_each(JoinHandle::abort);
    }
}
