//! Tracks the tiered storage reads of a single fetch request.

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

/// Limits a request to an eighth of the free memory, so that stalled consumers cannot take it all.
const FREE_MEMORY_DIVISOR: usize = 8;
const MIN_ALLOWANCE_BYTES: usize = 256 << 10;

/// The maximum number of responses sent without waiting for a pending remote read.
const MAX_RESPONSES_WITHOUT_WAIT: usize = 2;

pub(crate) struct RequestReads {
    reads: Arc<RemoteReads>,
    waiter: Arc<Waiter>,
    /// `remote.fetch.max.wait.ms`.
    pub(crate) max_wait: Duration,
    /// Whether to bypass the cache. Set for brokers, which may delete their copy after reading.
    pub(crate) skips_cache: bool,
    /// The request's remaining byte budget for starting reads.
    allowance: usize,
    /// The reads that this request has joined, keyed by the partition's index in the request.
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
    pub(crate) fn new(
        reads: &Arc<RemoteReads>,
        waiter: &Arc<Waiter>,
        max_bytes: usize,
    ) -> RequestReads {
        RequestReads {
            reads: Arc::clone(reads),
            waiter: Arc::clone(waiter),
            max_wait: duration_config(&reads.config.current(), "remote.fetch.max.wait.ms"),
            skips_cache: false,
            allowance: (reads.memory.available_permits() / FREE_MEMORY_DIVISOR)
                .max(MIN_ALLOWANCE_BYTES)
                .min(max_bytes.max(1)),
            joined: HashMap::new(),
            has_records: false,
        }
    }

    /// Serves a fetch from remote storage after the local read returned
    /// OFFSET_MOVED_TO_TIERED_STORAGE. Returns no records while the read is pending. `at` is the
    /// partition's index in the request.
    pub(crate) fn fetch(
        &mut self,
        at: usize,
        partition: &Arc<Partition>,
        params: &FetchParams,
    ) -> Result<ReadInfo, ErrorCode> {
        let (log, is_committed) = (
            partition.log()?,
            params.isolation == FetchIsolation::TransactionCommitted,
        );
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

        let Some(job) = self.join(
            at,
            partition,
            place,
            params.max_bytes.max(params.min_one_message.into()),
        ) else {
            return Ok(info);
        };

        match job.outcome.get() {
            None => {}
            Some(Err(error)) => {
                job.collected.notify_one();
                return Err(*error);
            }
            Some(Ok(read)) => {
                let first_bytes = BatchView::parse(&read.records)
                    .map_or(read.records.len(), |batch| batch.bytes().len());
                if first_bytes <= params.max_bytes || params.min_one_message {
                    job.collected.notify_one();
                    // As in a local read, the last batch may be truncated.
                    info.records = Records::Bytes(
                        read.records
                            .slice(..params.max_bytes.clamp(first_bytes, read.records.len())),
                    );
                    info.aborted_transactions = is_committed.then(|| read.aborted.clone());
                }
            }
        }

        self.has_records |= !info.records.is_empty();
        Ok(info)
    }

    /// Yields to other requests before sending remote records, which must be copied to the socket.
    /// One download can complete hundreds of fetches, which would delay producers. So at most half
    /// the threads send these responses, and they poll for I/O in between.
    pub(crate) async fn give_way(&self) {
        if self.has_records {
            let _turn = timeout(self.max_wait, self.reads.responses.acquire()).await;
            tokio::task::yield_now().await;
        }
    }

    /// Returns the read for the request's partition number `at`, joining or starting one for
    /// `place` if necessary. Returns `None` if the limits allow no new read.
    fn join(
        &mut self,
        at: usize,
        partition: &Arc<Partition>,
        place: ReadKey,
        max_bytes: usize,
    ) -> Option<&ReadJob> {
        if self
            .joined
            .get(&at)
            .is_none_or(|joined| joined.job.place != place)
        {
            self.allowance += self.joined.remove(&at).map_or(0, |left| left.bytes);
            let (job, is_new) = self
                .reads
                .job(partition, place, max_bytes.min(self.allowance))?;

            // Joining an existing read uses no budget, so a hung or failed read cannot starve later
            // partitions.
            let bytes = if is_new {
                self.expected_bytes(partition, &job)
            } else {
                0
            };
            self.allowance -= bytes;

            let is_overtaken =
                job.requests.fetch_add(1, Ordering::Relaxed) >= MAX_RESPONSES_WITHOUT_WAIT;
            self.joined.insert(
                at,
                JoinedRead {
                    _registration: job.waiters.register(&self.waiter),
                    job,
                    bytes,
                    is_overtaken,
                },
            );
        }

        self.joined.get(&at).map(|joined| &*joined.job)
    }

    /// Estimates a read's size. Reads stop at the segment end, so small segments use less budget.
    fn expected_bytes(&self, partition: &Partition, job: &ReadJob) -> usize {
        let span = self
            .reads
            .tier
            .span(partition, job.place.offset)
            .ok()
            .flatten();
        span.and_then(|span| usize::try_from(span.segment.size_bytes).ok())
            .unwrap_or(usize::MAX)
            .clamp(1, job.max_bytes)
    }

    /// Returns the deadline for awaiting a read that earlier responses skipped. It counts from the
    /// start of the read, so a hung read delays the other partitions only once.
    pub(crate) fn wait_deadline(&self) -> Option<Instant> {
        let awaited = self
            .joined
            .values()
            .filter(|joined| joined.is_overtaken && joined.job.outcome.get().is_none());
        awaited
            .map(|joined| joined.job.begun + self.max_wait)
            .max()
            .filter(|until| *until > Instant::now())
    }

    /// Returns whether a read that this request has started is still under way.
    pub(crate) fn is_reading(&self) -> bool {
        self.joined
            .values()
            .any(|joined| joined.bytes > 0 && joined.job.outcome.get().is_none())
    }
}
