//! Reads records from remote storage, for consumers, share groups and timestamp lookups. Sources:
//! `RemoteLogManager.read`, `RemoteLogReader`, `DelayedRemoteFetch`, KIP-405, KIP-956.
//!
//! A request polls its [`RequestReads`], which never blocks. That starts a job, which reads through
//! [`tiers`] in its own task and then wakes the request.
//!
//! Invariants:
//! - Failures return a retriable error, never OFFSET_OUT_OF_RANGE, which would reset the consumer's
//!   offset. Unreadable records are never skipped.
//! - Records count against a shared memory budget until their response is sent.
//!
//! Lock order: the jobs, then their statistics.
//!
//! Differs: a job outlives its request, and the next request gets its records. Kafka cancels the
//! read, so a store that is slower than `remote.fetch.max.wait.ms` serves nothing.
//!
//! Differs: excess reads queue, and failures return KAFKA_STORAGE_ERROR. Kafka returns
//! UNKNOWN_SERVER_ERROR in both cases.

mod recheck;
mod request_reads;
mod stats;
mod tiers;

use std::collections::HashMap;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use self::recheck::Lookup;
pub(crate) use self::request_reads::RequestReads;
use self::stats::RemoteReadStats;
pub use self::stats::TopicFetchCounts;
use ottla_control_plane::config::{BrokerConfig, DynamicConfig};
use ottla_log::storage::log::{FetchIsolation, MAX_TIMESTAMP, TimestampAndOffset};
use ottla_replication::partition::Partition;
use ottla_replication::waiters::WaiterSet;
use ottla_server_common::tasks::boxed;
use ottla_tiering::Tier;
use ottla_wire::common::clock::Clock;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

use self::tiers::{ReadBatches, ReadFailure, TieredLogReader};

/// The memory budget for remote records not yet sent to consumers. Excludes the store's caches.
const BUDGET_BYTES: usize = 64 << 20;
/// The maximum number of pending reads. Clients control their number, and each takes memory.
const MAX_JOBS: usize = 10_000;
/// The timeout of a remote read, after which it releases its permit.
const READ_TIMEOUT: Duration = Duration::from_secs(120);
/// How long uncollected records are kept if memory allows: the default `max.poll.interval.ms`.
const RESULT_TTL: Duration = Duration::from_secs(300);
/// How long a failure is cached, because consumers retry without backoff.
const FAILURE_TTL: Duration = Duration::from_secs(1);

/// Identifies a remote read. Requests with the same key share one job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct ReadKey {
    topic_id: Uuid,
    partition: i32,
    /// Part of the key, because the same offset may hold different records after a leader change.
    leader_epoch: i32,
    offset: i64,
    is_committed: bool,
    skips_cache: bool,
}

/// The arguments of one read.
#[derive(Clone, Copy)]
struct RecordsRead {
    offset: i64,
    max_bytes: usize,
    isolation: FetchIsolation,
    skips_cache: bool,
}

struct ReadJob {
    place: ReadKey,
    max_bytes: usize,
    begun: Instant,
    /// The number of fetch requests that have joined this read.
    requests: AtomicUsize,
    outcome: OnceLock<Result<ReadBatches, ErrorCode>>,
    waiters: Arc<WaiterSet>,
    /// Notified when a request collects the result.
    collected: Notify,
}

/// Records that hold their share of the memory budget until dropped.
struct BudgetedRecords {
    records: Bytes,
    _memory: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for BudgetedRecords {
    fn as_ref(&self) -> &[u8] {
        &self.records
    }
}

pub struct RemoteReads {
    tier: Arc<Tier>,
    config: Arc<DynamicConfig>,
    pub account: RemoteReadStats,
    jobs: Mutex<HashMap<ReadKey, Arc<ReadJob>>>,
    /// The memory budget, with one permit per byte.
    memory: Arc<Semaphore>,
    permits: Semaphore,
    /// The total capacity of the `permits` semaphore.
    permit_count: Mutex<usize>,
    /// Limits concurrent responses with remote records; see [`RequestReads::give_way`].
    responses: Semaphore,
}

fn duration_config(config: &BrokerConfig, name: &str) -> Duration {
    Duration::from_millis(config.long(name).clamp(0, i32::MAX.into()).unsigned_abs())
}

impl RemoteReads {
    pub fn new(
        tier: Arc<Tier>,
        config: Arc<DynamicConfig>,
        clock: Arc<dyn Clock>,
    ) -> Arc<RemoteReads> {
        Arc::new(RemoteReads {
            tier,
            account: RemoteReadStats::new(config.static_config(), clock),
            config,
            jobs: Mutex::default(),
            memory: Arc::new(Semaphore::new(BUDGET_BYTES)),
            permits: Semaphore::new(0),
            permit_count: Mutex::new(0),
            responses: Semaphore::new(
                std::thread::available_parallelism()
                    .map_or(1, usize::from)
                    .div_ceil(2),
            ),
        })
    }

    /// Returns the number of unfinished remote reads.
    pub fn pending(&self) -> usize {
        self.jobs
            .lock()
            .values()
            .filter(|job| job.outcome.get().is_none())
            .count()
    }

    pub fn used_bytes(&self) -> usize {
        BUDGET_BYTES - self.memory.available_permits()
    }

    /// Returns the timeout for an offset lookup whose request does not specify one.
    pub(crate) fn search_timeout(&self) -> Duration {
        duration_config(
            &self.config.current(),
            "remote.list.offsets.request.timeout.ms",
        )
    }

    /// Looks up the offset for a timestamp or [`MAX_TIMESTAMP`] in both local and remote segments.
    pub(crate) async fn offset_for_timestamp(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        timestamp: i64,
        deadline: Instant,
    ) -> Result<Option<TimestampAndOffset>, ErrorCode> {
        let found = timeout_at(deadline, self.search(partition, timestamp))
            .await
            .map_err(|_| ErrorCode::RequestTimedOut)?;
        found.map_err(|failure| self.failed(partition, Lookup::Timestamp(timestamp), failure))
    }

    async fn search(
        &self,
        partition: &Partition,
        timestamp: i64,
    ) -> Result<Option<TimestampAndOffset>, ReadFailure> {
        let tiers = TieredLogReader::new(&self.tier, partition)?;
        if timestamp == MAX_TIMESTAMP {
            tiers.latest_record().await
        } else {
            tiers.find_by_timestamp(timestamp).await
        }
    }

    /// Reads verified batches from remote storage, for an offset below the local log start offset.
    pub(crate) async fn read_verified(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        offset: i64,
        max_bytes: usize,
    ) -> Result<Bytes, ErrorCode> {
        let read = RecordsRead {
            offset,
            max_bytes,
            isolation: FetchIsolation::HighWatermark,
            skips_cache: false,
        };
        Ok(self.read(partition, read).await?.records)
    }

    /// Returns the job for a key, and whether it is new. Starts one only if `max_bytes` is above 0
    /// and the limits allow it.
    fn job(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        place: ReadKey,
        max_bytes: usize,
    ) -> Option<(Arc<ReadJob>, bool)> {
        let mut jobs = self.jobs.lock();
        if let Some(job) = jobs.get(&place) {
            return Some((Arc::clone(job), false));
        }

        if max_bytes == 0
            || jobs.len() >= MAX_JOBS
            || self.account.is_over_quota(&self.config.current())
        {
            return None;
        }

        let job = ReadJob {
            place,
            max_bytes,
            begun: Instant::now(),
            requests: AtomicUsize::new(0),
            outcome: OnceLock::new(),
            waiters: Arc::default(),
            collected: Notify::new(),
        };

        let job = Arc::clone(jobs.entry(place).or_insert(Arc::new(job)));
        drop(jobs);
        tokio::spawn(boxed(
            Arc::clone(self).run(Arc::clone(partition), Arc::clone(&job)),
        ));
        Some((job, true))
    }

    /// Runs a job's read, and keeps the outcome until a request collects it or it expires.
    async fn run(self: Arc<Self>, partition: Arc<Partition>, job: Arc<ReadJob>) {
        let isolation = if job.place.is_committed {
            FetchIsolation::TransactionCommitted
        } else {
            FetchIsolation::HighWatermark
        };

        let read = RecordsRead {
            offset: job.place.offset,
            max_bytes: job.max_bytes,
            isolation,
            skips_cache: job.place.skips_cache,
        };
        let outcome = self.read(&partition, read).await;

        // A weak reference, so that uncollected records do not keep a stopped broker in memory.
        let reads = Arc::downgrade(&self);
        drop((self, partition));
        let outcome = job.outcome.get_or_init(|| outcome);
        job.waiters.wake_all();

        let ended = Instant::now();
        if matches!(outcome, Err(ErrorCode::KafkaStorageError)) {
            sleep(FAILURE_TTL).await;
        }

        // A retained result acts as a cache, so reads that bypass the cache do not keep theirs.
        let may_stay = outcome.is_ok() && !job.place.skips_cache;
        let is_kept = || {
            may_stay
                && ended.elapsed() < RESULT_TTL
                && reads.upgrade().is_some_and(|reads| reads.has_room())
        };

        loop {
            let is_collected = timeout(FAILURE_TTL, job.collected.notified()).await.is_ok();
            if is_collected || !is_kept() {
                break;
            }
        }

        if let Some(reads) = reads.upgrade() {
            reads.jobs.lock().remove(&job.place);
        }
    }

    fn has_room(&self) -> bool {
        self.used_bytes() < BUDGET_BYTES / 2 && self.jobs.lock().len() < MAX_JOBS / 2
    }

    /// Reads for a client, and records the result in the metrics.
    async fn read(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        read: RecordsRead,
    ) -> Result<ReadBatches, ErrorCode> {
        let begun = Instant::now();
        let outcome = self.read_store(partition, read).await;
        let batches =
            outcome.map_err(|failure| self.failed(partition, Lookup::Records(read), failure))?;

        self.account
            .fetched(partition, read.offset, &batches.records, begun.elapsed());
        Ok(batches)
    }

    /// Acquires a read permit and memory, and reads.
    async fn read_store(
        &self,
        partition: &Partition,
        read: RecordsRead,
    ) -> Result<ReadBatches, ReadFailure> {
        let RecordsRead {
            offset,
            max_bytes,
            isolation,
            skips_cache,
        } = read;
        let mut tiers = TieredLogReader::new(&self.tier, partition)?;
        tiers.skips_cache = skips_cache;
        self.resize_read_permits();

        // What the read is waiting for, for the message after a timeout.
        let mut awaited = "a read permit and memory, which other reads and their consumers hold";
        let reading = async {
            let _turn = self.permits.acquire().await;
            let mut reserved = self.reserve(max_bytes).await;
            awaited = "the store";

            // Only a broker that repairs its log skips the cache, and it needs every batch.
            let read = if skips_cache {
                tiers.read(offset, max_bytes, isolation).await?
            } else {
                tiers
                    .read_for_consumer(offset, max_bytes, isolation)
                    .await?
            };

            let enough = reserved.split(read.records.len());

            // Release the memory before reserving more, or two reads could deadlock.
            drop(reserved);
            let memory = match enough {
                Some(memory) => memory,
                None => self.reserve(read.records.len()).await,
            };
            Ok(ReadBatches {
                records: Bytes::from_owner(BudgetedRecords {
                    records: read.records,
                    _memory: memory,
                }),
                aborted: read.aborted,
            })
        };

        let read = timeout(READ_TIMEOUT, reading).await;
        match read.unwrap_or_else(|_| {
            Err(ReadFailure::Store(format!(
                "the read has waited {} s for {awaited}",
                READ_TIMEOUT.as_secs()
            )))
        }) {
            // Retention deleted the offset meanwhile. The retry gets the real error from the log.
            Err(_) if tiers.is_deleted(offset) => Err(ErrorCode::ReplicaNotAvailable.into()),
            outcome => outcome,
        }
    }

    async fn reserve(&self, bytes: usize) -> OwnedSemaphorePermit {
        Arc::clone(&self.memory)
            .acquire_many_owned(bytes.min(BUDGET_BYTES) as u32)
            .await
            .expect("the semaphore is never closed")
    }

    /// Resizes the permits to Kafka's reader threads plus queue size, as a read needs no thread.
    fn resize_read_permits(&self) {
        let config = self.config.current();
        let wanted = config.long("remote.log.reader.threads")
            + config.long("remote.log.reader.max.pending.tasks");
        let wanted = wanted.clamp(1, MAX_JOBS as i64) as usize;
        let mut count = self.permit_count.lock();
        if wanted > *count {
            self.permits.add_permits(wanted - *count);
            *count = wanted;
        } else {
            *count -= self.permits.forget_permits(*count - wanted);
        }
    }
}
