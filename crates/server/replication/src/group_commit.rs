//! Runs the fsyncs that logs ask for on blocking threads; `log/storage/log/flush_settings.rs` says
//! when they do.
//!
//! A partition has at most one fsync in flight, and all appends during it share the next one.
//! Different partitions sync concurrently, so the file system can batch its journal commits.
//!
//! Invariant: a partition that needs an fsync is never marked idle; see [`Partition::awaits_sync`].
//! Invariant: a hung log directory does not delay fsyncs in other directories.
//!
//! Differs: Kafka syncs inside each append, under the log's lock. It checks `flush.ms` only every
//! `log.flush.scheduler.interval.ms`, which is never by default.

use std::collections::{HashMap, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_log::storage::log::{Log, Syncer};
use ottla_log::workers::Task;
use ottla_wire::common::clock::Clock;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::partition::Partition;

/// The maximum number of fsync threads per log directory.
const MAX_SYNC_THREADS: usize = 32;
const NO_FLUSH_SCHEDULED: u64 = u64::MAX;

/// Schedules the fsyncs of all partitions on a broker. Uses no threads while idle.
pub(crate) struct GroupCommit {
    /// The runtime for background fsyncs. If `None`, logs fsync inline during appends.
    runtime: Option<Handle>,
    clock: Arc<dyn Clock>,
    queues: Mutex<HashMap<PathBuf, Arc<SyncQueue>>>,
}

impl GroupCommit {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> GroupCommit {
        GroupCommit {
            runtime: Handle::try_current().ok(),
            clock,
            queues: Mutex::default(),
        }
    }

    /// Enables group commit for the partition's log if its config may require fsyncs. Called
    /// whenever the log or its config changes.
    pub(crate) fn serve(&self, partition: &Arc<Partition>) {
        let may_sync = |log: &Arc<Log>| log.has_flush_settings() || log.config().syncs_sole_replica;
        let (Some(runtime), Some(log)) = (&self.runtime, partition.log().ok().filter(may_sync))
        else {
            return;
        };

        let mut log_dir = log.dir();
        log_dir.pop();
        let new_queue = || {
            Arc::new(SyncQueue {
                runtime: runtime.clone(),
                clock: Arc::clone(&self.clock),
                state: Mutex::default(),
            })
        };
        let queue = Arc::clone(self.queues.lock().entry(log_dir).or_insert_with(new_queue));

        let timer = Arc::new(FlushTimer {
            queue: Arc::clone(&queue),
            log: Arc::downgrade(&log),
            at_ms: AtomicU64::new(NO_FLUSH_SCHEDULED),
        });
        log.set_syncer(Arc::new(PartitionSyncer {
            queue,
            partition: Arc::downgrade(partition),
            timer,
        }));
    }
}

/// Queues one log's fsync requests on its log directory's queue.
struct PartitionSyncer {
    queue: Arc<SyncQueue>,
    partition: Weak<Partition>,
    timer: Arc<FlushTimer>,
}

impl Syncer for PartitionSyncer {
    fn sync_soon(&self) {
        if let Some(partition) = self.partition.upgrade()
            && partition.request_sync()
        {
            self.queue.push(SyncJob::Sync(partition));
        }
    }

    fn flush_within(&self, delay_ms: u64) {
        self.timer.schedule(delay_ms);
    }
}

/// Flushes one log when its `flush.ms` has passed.
struct FlushTimer {
    queue: Arc<SyncQueue>,
    log: Weak<Log>,
    /// The monotonic time of the scheduled or running flush.
    at_ms: AtomicU64,
}

impl FlushTimer {
    /// Schedules a flush after `delay_ms`, unless an earlier one is scheduled.
    fn schedule(self: &Arc<Self>, delay_ms: u64) {
        let at_ms = self.queue.clock.monotonic_ms().saturating_add(delay_ms);
        let scheduled_ms = self.at_ms.fetch_min(at_ms, Ordering::SeqCst);
        if at_ms < scheduled_ms {
            let timer = Arc::clone(self);
            self.queue.runtime.spawn(Task::new(async move {
                tokio::time::sleep(Duration::from_millis(delay_ms)).await;
                timer.queue.push(SyncJob::Flush(Arc::clone(&timer)));
            }));
        }
    }

    fn flush(self: &Arc<Self>) {
        let Some(log) = self.log.upgrade() else {
            return;
        };

        let begun_ms = self.queue.clock.monotonic_ms();
        let end_offset = log.log_end_offset();
        // Ignore the error: a failed flush takes the log directory offline by itself.
        let _ = log.flush();
        self.at_ms.store(NO_FLUSH_SCHEDULED, Ordering::SeqCst);

        if log.log_end_offset() != end_offset {
            // Reschedule here, because appends during the flush could not schedule another flush.
            let taken_ms = self.queue.clock.monotonic_ms().saturating_sub(begun_ms);
            let flush_ms = log.config().flush_ms.max(0).cast_unsigned();
            self.schedule(flush_ms.saturating_sub(taken_ms));
        }
    }
}

enum SyncJob {
    /// An fsync that the high watermark waits for.
    Sync(Arc<Partition>),
    /// A timed flush required by `flush.ms`.
    Flush(Arc<FlushTimer>),
}

impl SyncJob {
    /// Returns the job if it must run again.
    fn run(self) -> Option<SyncJob> {
        match self {
            SyncJob::Sync(partition) => partition.sync().then_some(SyncJob::Sync(partition)),
            SyncJob::Flush(timer) => {
                timer.flush();
                None
            }
        }
    }
}

/// The pending fsync jobs of one log directory.
struct SyncQueue {
    runtime: Handle,
    clock: Arc<dyn Clock>,
    state: Mutex<QueueState>,
}

#[derive(Default)]
struct QueueState {
    jobs: VecDeque<SyncJob>,
    threads: usize,
}

impl SyncQueue {
    /// Queues a job, and starts another thread unless the directory has its maximum.
    fn push(self: &Arc<Self>, job: SyncJob) {
        {
            let mut state = self.state.lock();
            state.jobs.push_back(job);
            if state.threads == MAX_SYNC_THREADS {
                return;
            }
            state.threads += 1;
        }
        let queue = Arc::clone(self);
        self.runtime.spawn_blocking(move || queue.work());
    }

    /// Runs jobs on this thread until the queue is empty.
    fn work(&self) {
        let mut unfinished = None;
        loop {
            let job = {
                let mut state = self.state.lock();
                // Requeue at the back, so that busy partitions do not starve others.
                state.jobs.extend(unfinished);
                let Some(job) = state.jobs.pop_front() else {
                    state.threads -= 1;
                    return;
                };
                job
            };
            unfinished = job.run();
        }
    }
}

#[cfg(test)]
mod tests;
