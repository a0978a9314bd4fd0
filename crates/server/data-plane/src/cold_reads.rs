//! Tracks the partitions of a fetch whose records the read pool is loading from the disk.
//!
//! Loaded records stay in the page cache until they are sent. If many replays load more than it
//! holds, they evict each other's pages, and everything is read twice. So all fetches share a
//! budget, of which each may take half of what the others have left.
//!
//! Invariant: no fetch waits for the budget, and each may load [`MIN_LOAD_BYTES`] beyond it. So
//! consumers that stop reading their responses only make those of others smaller.

use std::sync::Arc;
use std::time::Duration;

use ottla_log::storage::log::cold_reads::{Load, ReadScope, defer_cold_read};
use ottla_replication::partition::Partition;
use tokio::sync::{Semaphore, SemaphorePermit};

/// A waiting fetch reads again after this time, to notice a stalled disk or another leader.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A client gets an empty response after this many waits, before its request times out.
pub(crate) const MAX_DISK_WAITS: usize = 20;

/// The bytes that may be loaded but not yet sent. It is global, as the page cache is.
static LOAD_BUDGET: Semaphore = Semaphore::const_new(64 << 20);

/// The clients' default `max.partition.fetch.bytes`.
const MIN_LOAD_BYTES: usize = 1 << 20;

#[derive(Default)]
pub(crate) struct ColdReads {
    /// The size up to which loads may fill the response even if the budget is used up.
    guaranteed_bytes: usize,
    loads: Vec<Arc<Load>>,
    /// The loads' share of the budget.
    pub(crate) permits: Vec<SemaphorePermit<'static>>,
    /// The size of the records that were only planned, and are missing from the response.
    pub(crate) planned_bytes: usize,
    /// The most bytes that the loads can add to the response.
    pub(crate) reserved_bytes: usize,
}

impl ColdReads {
    /// The budget never keeps a response below `min_bytes`, which would make its fetch wait.
    pub(crate) fn new(min_bytes: usize) -> ColdReads {
        ColdReads {
            guaranteed_bytes: min_bytes.max(MIN_LOAD_BYTES),
            ..ColdReads::default()
        }
    }

    /// Runs `fetch`, which adds up to `max_bytes` from `partition` to a response of
    /// `response_bytes`. If that needs the disk, the result has no records, and their load begins.
    #[inline]
    pub(crate) fn read<T>(
        &mut self,
        partition: &Partition,
        scope: ReadScope,
        response_bytes: usize,
        max_bytes: usize,
        fetch: impl FnOnce() -> T,
    ) -> T {
        let (result, cold) = defer_cold_read(scope, fetch);
        let Some(cold) = cold else { return result };
        self.planned_bytes += cold.planned_bytes;

        // This fetch's own permits are no longer available, so it stops at half of the rest.
        let allowed_bytes = LOAD_BUDGET
            .available_permits()
            .max(self.guaranteed_bytes)
            .saturating_sub(response_bytes + self.reserved_bytes);

        // A read that was only planned starts no load.
        if cold.planned_bytes == 0
            && allowed_bytes > 0
            && let Ok(log) = partition.log()
        {
            let max_bytes = max_bytes.min(allowed_bytes.div_ceil(2).max(self.guaranteed_bytes));
            let bytes = (max_bytes as u64).min(log.size_bytes()).max(1) as u32;

            self.reserved_bytes += bytes as usize;
            self.permits.extend(LOAD_BUDGET.try_acquire_many(bytes));
            self.loads.push(log.start_load(cold, max_bytes));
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

#[cfg(test)]
mod tests {
    use ottla_log::metadata::image::{LeaderRecoveryState, PartitionRegistration};
    use ottla_log::storage::log::{AppendOrigin, FetchIsolation, Log, LogOptions};
    use ottla_replication::host::Host;
    use ottla_wire::common::clock::SystemClock;
    use ottla_wire::common::topic_partition::TopicPartition;
    use ottla_wire::common::uuid::Uuid;
    use ottla_wire::protocol::batch::BatchBuilder;
    use ottla_wire::protocol::compression::Compression;

    use super::*;

    /// Returns a partition with more than [`MIN_LOAD_BYTES`], whose files are closed.
    fn cold_partition(dir: &std::path::Path, index: i32) -> Partition {
        let name = TopicPartition::new("t", index);
        let dir = dir.join(name.to_string());
        let options = LogOptions::new(dir, name.clone(), Arc::default(), SystemClock::shared());

        let mut batch = BatchBuilder::new(Compression::None);
        let value = vec![1; MIN_LOAD_BYTES / 2];
        batch.append(1, None, Some(&value), &[]).expect("a record");
        let batch = batch.finish().expect("a batch");
        let log = Log::open(options.clone()).expect("created");
        for _ in 0..2 {
            log.append_as_leader(&batch, 0, AppendOrigin::Client)
                .expect("appended");
        }
        drop(log);

        let registration = PartitionRegistration {
            replicas: vec![1],
            directories: Vec::new(),
            isr: vec![1],
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            leader: 1,
            leader_recovery_state: LeaderRecoveryState::Recovered,
            leader_epoch: 0,
            partition_epoch: 0,
        };
        let host = Arc::new(Host::new(1, SystemClock::shared(), 30_000));
        let log = Arc::new(Log::open(options).expect("opened"));
        Partition::new(&host, name, Uuid::ZERO, Arc::new(registration), Some(log))
    }

    /// Starts a fetch of four cold partitions.
    async fn load_four(min_bytes: usize) -> ColdReads {
        let dir = tempfile::tempdir().expect("a directory");
        let mut cold = ColdReads::new(min_bytes);
        for index in 0..4 {
            let partition = cold_partition(dir.path(), index);
            let log = partition.log().expect("online");
            let read = || log.read(0, MIN_LOAD_BYTES, true, FetchIsolation::LogEnd);
            cold.read(&partition, ReadScope::default(), 0, MIN_LOAD_BYTES, read)
                .expect("read");
        }

        while !cold.wait().await {}
        cold
    }

    #[tokio::test]
    async fn fetches_share_the_budget_and_each_loads_something_without_it() {
        assert_eq!(load_four(1).await.loads.len(), 4);

        let used_bytes = LOAD_BUDGET.available_permits() - 4 * MIN_LOAD_BYTES;
        let _stalled = LOAD_BUDGET
            .try_acquire_many(used_bytes as u32)
            .expect("free");
        let mut unsent = Vec::new();
        for expected_loads in [2, 1, 1, 1] {
            let cold = load_four(1).await;
            assert_eq!(cold.loads.len(), expected_loads);
            unsent.push(cold);
        }
        assert_eq!(LOAD_BUDGET.available_permits(), 0);
        assert_eq!(load_four(3 * MIN_LOAD_BYTES).await.loads.len(), 3);

        drop(unsent);
        assert_eq!(LOAD_BUDGET.available_permits(), 4 * MIN_LOAD_BYTES);
    }
}
