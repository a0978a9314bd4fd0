//! Schedules client appends, so that an expensive one does not delay other requests.
//!
//! Appends run on request threads, of which there is one per CPU, and a batch can decompress to
//! thousands of times its size. So the queue first decompresses up to 1 MiB inline
//! (`log/storage/inflate.rs`), which covers a typical batch. A larger one waits for a permit, and
//! the runtime moves other requests off the thread during its append.

use std::sync::Arc;

use ottla_log::storage::inflate::{BatchInspection, InflaterPool};
use ottla_log::storage::is_any_stalled;
use ottla_log::workers::run_unless_stalled;
use ottla_wire::common::clock::Clock;
use ottla_wire::protocol::batch::BatchView;
use ottla_wire::protocol::compression::Compression;
use tokio::sync::Semaphore;

use super::partition::Partition;

/// The size above which recompressing a batch counts as an expensive append.
const HEAVY_RECOMPRESSION_BYTES: usize = 64 * 1024;
/// After an append that took this long, the task yields to other requests.
const LONG_APPEND_MS: u64 = 2;

/// Limits the number of expensive appends that run concurrently.
pub struct AppendQueue {
    clock: Arc<dyn Clock>,
    /// Each expensive append holds one of these.
    permits: Semaphore,
    inflaters: InflaterPool,
    /// `log.trust.compressed.batches`.
    trusts_compressed_batches: bool,
}

impl AppendQueue {
    /// Creates a queue that allows one concurrent expensive append per CPU.
    pub fn new(clock: Arc<dyn Clock>) -> AppendQueue {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        AppendQueue::with_permits(clock, cpus)
    }

    fn with_permits(clock: Arc<dyn Clock>, permits: usize) -> AppendQueue {
        AppendQueue {
            clock,
            permits: Semaphore::new(permits),
            inflaters: InflaterPool::default(),
            trusts_compressed_batches: false,
        }
    }

    /// Sets whether to trust a compressed batch's header without decompressing its records.
    pub fn with_trusted_headers(self, trusts_compressed_batches: bool) -> AppendQueue {
        AppendQueue {
            trusts_compressed_batches,
            ..self
        }
    }

    /// Frees the decoders that are not in use. Called about once a second.
    pub fn release_decoders(&self) {
        self.inflaters.release();
    }

    /// Decompresses a batch up to a limit, and passes it to `read` if it fit.
    pub fn inflate(
        &self,
        batch: &BatchView<'_>,
        read: &mut dyn FnMut(&BatchView<'_>),
    ) -> BatchInspection {
        self.inflaters.inspect(batch, Some(read))
    }

    /// Runs `append` with the inspection of `batch`, after waiting for a permit if the batch is
    /// expensive. `known` is an earlier result of [`AppendQueue::inflate`], if any.
    pub async fn run<T>(
        &self,
        partition: &Partition,
        batch: &BatchView<'_>,
        known: Option<&BatchInspection>,
        append: impl FnOnce(BatchInspection) -> T,
    ) -> T {
        let started_ms = self.clock.monotonic_ms();
        let (content, is_heavy) = self.inspect(partition, batch, known);
        if is_heavy {
            return self.run_heavy(|| append(content)).await;
        }

        let appended = append(content);

        // A request may hold a thousand batches that each decompress in under a millisecond, so
        // yield at every clock tick.
        let yield_after_ms = if matches!(content, BatchInspection::Inflated { .. }) {
            1
        } else {
            LONG_APPEND_MS
        };
        if self.clock.monotonic_ms().saturating_sub(started_ms) >= yield_after_ms {
            tokio::task::yield_now().await;
        }
        appended
    }

    /// Inspects a batch at bounded cost. Returns its content and whether the append is expensive.
    fn inspect(
        &self,
        partition: &Partition,
        batch: &BatchView<'_>,
        known: Option<&BatchInspection>,
    ) -> (BatchInspection, bool) {
        let compression = batch.header().compression().ok();
        let Some(codec) = compression.filter(|&codec| codec != Compression::None) else {
            return (BatchInspection::Unknown, false);
        };

        let can_trust_header = || {
            self.trusts_compressed_batches
                && partition
                    .log()
                    .is_ok_and(|log| log.can_skip_decompression(batch.header()))
        };
        let content = match known {
            Some(content) => *content,
            None if can_trust_header() => return (BatchInspection::Trusted, false),
            None => self.inflaters.inspect(batch, None),
        };

        let is_recompressed = || {
            partition
                .log()
                .is_ok_and(|log| log.config().compression_type.recompress(codec).is_some())
        };
        let is_heavy = match content {
            BatchInspection::Inflated { size_bytes, .. } => {
                size_bytes > HEAVY_RECOMPRESSION_BYTES && is_recompressed()
            }
            // The bounded inspection did not get through the batch, so the append decompresses it.
            BatchInspection::Unknown | BatchInspection::Trusted => true,
        };
        (content, is_heavy)
    }

    /// Waits for a permit, and runs `append` while other threads take over this thread's tasks.
    pub async fn run_heavy<T>(&self, append: impl FnOnce() -> T) -> T {
        // Appends to a hung disk may hold all permits, so stop waiting if a disk stalls.
        let _permit = Box::pin(run_unless_stalled(is_any_stalled, self.permits.acquire())).await;
        tokio::task::block_in_place(append)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use ottla_wire::common::clock::SystemClock;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn concurrent_heavy_appends_are_limited() {
        const PERMITS: usize = 2;

        let queue = Arc::new(AppendQueue::with_permits(SystemClock::shared(), PERMITS));
        let running = Arc::new(AtomicUsize::new(0));
        let most = Arc::new(AtomicUsize::new(0));
        let appends = (0..20).map(|number| {
            let queue = Arc::clone(&queue);
            let running = Arc::clone(&running);
            let most = Arc::clone(&most);
            tokio::spawn(async move {
                let append = || {
                    most.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                    // Yield, so that a broken concurrency limit would let other appends in.
                    std::thread::yield_now();
                    running.fetch_sub(1, Ordering::SeqCst);
                    number
                };
                queue.run_heavy(append).await
            })
        });

        let mut appended = Vec::new();
        for append in appends.collect::<Vec<_>>() {
            appended.push(append.await.expect("no panic"));
        }

        assert_eq!(appended, (0..20).collect::<Vec<_>>());
        assert!(most.load(Ordering::SeqCst) <= PERMITS);
    }
}
