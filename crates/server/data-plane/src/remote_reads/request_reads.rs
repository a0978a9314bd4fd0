//! The remote reads of one request.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_log::storage::log::{FetchIsolation, ReadInfo};
use ottla_replication::partition::{FetchParams, Partition};
use ottla_replication::waiters::{Registration, Waiter};
use ottla_wire::protocol::batch::BatchView;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::records::Records;
use tokio::time::{Instant, timeout};

use super::{ReadJob, ReadKey, RemoteReads, duration_config};

/// A request starts reads for an eighth of the free memory, so that consumers that stop reading their
/// sockets leave some for the others.
const FREE_MEMORY_DIVISOR: usize = 8;
const MIN_ALLOWANCE_BYTES: usize = 256 << 10;

/// The maximum number of responses sent without waiting for a pending remote read.
const MAX_RESPONSES_WITHOUT_WAIT: usize = 2;

pub(crate) struct RequestReads {
    reads: Arc<RemoteReads>,
    waiter: Arc<Waiter>,
    /// `remote.fetch.max.wait.ms`.
    pub(crate) max_wait: Duration,
    /// Whether the reader is a broker, which may delete its own copy of what it gets.
    pub(crate) skips_cache: bool,
    /// The bytes for which the request may still start reads.
    allowance: usize,
    /// By the position of the partition in the request.
    joined: HashMap<usize, JoinedRead>,
    has_records: bool,
}

struct JoinedRead {
    job: Arc<ReadJob>,
    /// The bytes charged to the request's `allowance`.
    bytes: usize,
    is_overtaken: bool,
    _registration: Registration,
}

impl RequestReads {
    /// `waiter` is woken whenever one of the reads ends. `max_bytes` is the limit of the response.
    pub(crate) fn new(reads: &Arc<RemoteReads>, waiter: &Arc<Waiter>, max_bytes: usize) -> RequestReads {
        RequestReads {
            reads: Arc::clone(reads),
            waiter: Arc::clone(waiter),
            max_wait: duration_config(&reads.config.current(), "remote.fetch.max.wait.ms"),
            skips_cache: false,
            allowance: (reads.memory.available_permits() / FREE_MEMORY_DIVISOR).max(MIN_ALLOWANCE_BYTES).min(max_bytes.max(1)),
            joined: HashMap::new(),
            has_records: false,
        }
    }

    /// Continues a fetch that the partition has just answered with OFFSET_MOVED_TO_TIERED_STORAGE. The
    /// result has no records until they have arrived. `at` is the partition's position in the request.
    pub(crate) fn fetch(&mut self, at: usize, partition: &Arc<Partition>, params: &FetchParams) -> Result<ReadInfo, ErrorCode> {
        let (log, is_committed) = (partition.log()?, params.isolation == FetchIsolation::TransactionCommitted);
        let mut info = ReadInfo {
            records: Records::default(),
            first_entry_incomplete: false,
            log_start_offset: log.log_start_offset(),
            last_stable_offset: log.last_stable_offset(),
            high_watermark: log.high_watermark(),
            log_end_offset: log.log_end_offset(),
            aborted_transactions: is_committed.then(Vec::new),
        };
        let place = ReadKey {
            topic_id: partition.topic_id(),
            partition: partition.topic_partition().partition,
            leader_epoch: partition.leader_epoch(),
            offset: params.fetch_offset,
            is_committed,
            skips_cache: self.skips_cache,
        };
        let Some(job) = self.join(at, partition, place, params.max_bytes.max(params.min_one_message.into())) else { return Ok(info) };
        match job.outcome.get() {
            None => {}
            Some(Err(error)) => {
                job.collected.notify_one();
                return Err(*error);
            }
            Some(Ok(read)) => {
                let first_bytes = BatchView::parse(&read.records).map_or(read.records.len(), |batch| batch.bytes().len());
                if first_bytes <= params.max_bytes || params.min_one_message {
                    job.collected.notify_one();
                    // As in a local read, the last batch may be truncated.
                    info.records = Records::Bytes(read.records.slice(..params.max_bytes.clamp(first_bytes, read.records.len())));
                    info.aborted_transactions = is_committed.then(|| read.aborted.clone());
                }
            }
        }
        self.has_records |= !info.records.is_empty();
        Ok(info)
    }

    /// Lets other requests go before a response with remote records, which is copied to its socket.
    /// One download can make hundreds of them ready, and a producer would wait behind them all. So
    /// only half of the threads send such responses, and each looks at the sockets in between.
    pub(crate) async fn give_way(&self) {
        if self.has_records {
            let _turn = timeout(self.max_wait, self.reads.responses.acquire()).await;
            tokio::task::yield_now().await;
        }
    }

    fn join(&mut self, at: usize, partition: &Arc<Partition>, place: ReadKey, max_bytes: usize) -> Option<&ReadJob> {
        if self.joined.get(&at).is_none_or(|joined| joined.job.place != place) {
            self.allowance += self.joined.remove(&at).map_or(0, |left| left.bytes);
            let (job, is_new) = self.reads.job(partition, place, max_bytes.min(self.allowance))?;
            // Joining is free, so a hung or failed read cannot starve later partitions.
            let bytes = if is_new { self.expected_bytes(partition, &job) } else { 0 };
            self.allowance -= bytes;
            let is_overtaken = job.requests.fetch_add(1, Ordering::Relaxed) >= MAX_RESPONSES_WITHOUT_WAIT;
            self.joined.insert(at, JoinedRead { _registration: job.waiters.register(&self.waiter), job, bytes, is_overtaken });
        }
        self.joined.get(&at).map(|joined| &*joined.job)
    }

    /// A read ends with its segment, so a request can start many reads of small segments.
    fn expected_bytes(&self, partition: &Partition, job: &ReadJob) -> usize {
        let span = self.reads.tier.span(partition, job.place.offset).ok().flatten();
        span.and_then(|span| usize::try_from(span.segment.size_bytes).ok()).unwrap_or(usize::MAX).clamp(1, job.max_bytes)
    }

    /// Returns the deadline for awaiting a read that earlier responses skipped. It counts from the
    /// start of the read, so a hung read delays the other partitions only once.
    pub(crate) fn wait_deadline(&self) -> Option<Instant> {
        let awaited = self.joined.values().filter(|joined| joined.is_overtaken && joined.job.outcome.get().is_none());
        awaited.map(|joined| joined.job.begun + self.max_wait).max().filter(|until| *until > Instant::now())
    }

    /// Returns whether a read that this request has started is still under way.
    pub(crate) fn is_reading(&self) -> bool {
        self.joined.values().any(|joined| joined.bytes > 0 && joined.job.outcome.get().is_none())
    }
}
