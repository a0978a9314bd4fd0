//! Tracks the partitions of a fetch whose records the read pool is loading from the disk.

use std::sync::Arc;
use std::time::Duration;

use ottla_log::internal::cold_reads::{Load, defer_cold_read};
use ottla_replication::partition::Partition;

/// A waiting fetch reads again after this time, to notice a stalled disk or another leader.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A client gets an empty response after this many waits, before its request times out.
pub(crate) const MAX_DISK_WAITS: usize = 20;

#[derive(Default)]
pub(crate) struct ColdReads {
    loads: Vec<Arc<Load>>,
    /// The most bytes that the loads can add to the response.
    pub(crate) reserved_bytes: usize,
}

impl ColdReads {
    /// Runs `fetch`, which reads up to `max_bytes` from `partition`. If that needs the disk, the
    /// result has no records, and their load begins.
    #[inline]
    pub(crate) fn read<T>(
        &mut self,
        partition: &Partition,
        max_bytes: usize,
        fetch: impl FnOnce() -> T,
    ) -> T {
        let (result, cold) = defer_cold_read(fetch);
        if let Some(cold) = cold
            && let Ok(log) = partition.log()
        {
            self.reserved_bytes += max_bytes
                .min(usize::try_from(log.size_bytes()).unwrap_or(usize::MAX))
                .max(1);
            self.loads.push(log.start_load(cold));
        }
        result
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.loads.is_empty()
    }

    /// Waits for the first load, or forever if there is none.
    pub(crate) async fn first_finished(&self) {
        match self.loads.first() {
            Some(load) => Box::pin(load.finished()).await,
            None => std::future::pending().await,
        }
    }

    /// Returns whether all loads finish before it is time to read again. Keep `self` for that read.
    pub(crate) async fn wait(&self) -> bool {
        let all = async {
            for load in &self.loads {
                load.finished().await;
            }
        };
        tokio::time::timeout(RECHECK_INTERVAL, all).await.is_ok()
    }
}
