//! Handles a ShareFetch: waits until there are records that the member may acquire, and then
//! acquires them. Sources: `DelayedShareFetch`, `ShareFetchUtils`, `PartitionMaxBytesStrategy`.
//!
//! - The broker responds immediately on an error, if `min_bytes` of records can be acquired, or if
//!   the records come from an older segment than the log's end.
//!   Otherwise it waits until records become available or the request times out.
//! - `max_bytes` is split equally among the partitions. Only the first non-empty partition may
//!   exceed its share, and the session moves partitions that returned records to the back.
//!
//! Differs: Kafka also rotates the partition order by session epoch. Acknowledgements bump the
//! epoch too, so the two effects can cancel out and keep the same partition first forever.

use std::sync::Arc;
use std::time::Duration;

use ottla_log::storage::log::cold_reads::ReadScope;
use ottla_log::storage::log::{FetchIsolation, ReadInfo};
use ottla_replication::partition::{FetchOutcome, FetchParams};
use ottla_replication::waiters::Waiter;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::records::Records;

use super::log_batches;
use super::share_partition::{AcquireMode, AcquireParams, AcquiredRange, LogBatch};
use super::{LoadedShare, ShareError, SharePartitions, State, StateWrite, TopicIdPartition};
use crate::cold_reads::{ColdReads, MAX_DISK_WAITS};
use crate::remote_reads::RequestReads;

/// The size of a remote read. Small, because records that are not acquired are read again.
const REMOTE_READ_BYTES: usize = 1 << 20;

/// The factor by which a read may exceed the previous one, so that one gap causes no huge read.
const MAX_READ_GROWTH: i64 = 16;

#[derive(Clone, Debug)]
pub(crate) struct ShareFetch {
    pub(crate) group_id: String,
    pub(crate) member_id: Arc<str>,
    pub(crate) mode: AcquireMode,
    pub(crate) batch_size: i64,
    pub(crate) max_records: i64,
    pub(crate) min_bytes: usize,
    pub(crate) max_bytes: usize,
    pub(crate) max_wait_ms: u64,
}

/// The ShareFetch result for one partition.
#[derive(Debug)]
pub(crate) struct FetchedPartition {
    pub(crate) partition: TopicIdPartition,
    pub(crate) error: Option<ShareError>,
    pub(crate) records: Records,
    pub(crate) acquired: Vec<AcquiredRange>,
}

impl FetchedPartition {
    pub(crate) fn failed(partition: TopicIdPartition, error: ShareError) -> FetchedPartition {
        FetchedPartition {
            partition,
            error: Some(error),
            records: Records::default(),
            acquired: Vec::new(),
        }
    }

    fn empty(partition: TopicIdPartition) -> FetchedPartition {
        FetchedPartition {
            partition,
            error: None,
            records: Records::default(),
            acquired: Vec::new(),
        }
    }
}

/// A partition whose records may be acquired, and the records that were read from its log.
struct Candidate {
    at: usize,
    fetch_offset: i64,
    read: Result<ReadInfo, ErrorCode>,
    is_remote: bool,
}

struct PendingFetch<'a> {
    shares: &'a SharePartitions,
    fetch: &'a ShareFetch,
    isolation: FetchIsolation,
    partitions: Vec<(TopicIdPartition, Result<Arc<LoadedShare>, ShareError>)>,
}

impl SharePartitions {
    /// Acquires records for a member. Partitions with nothing to report are omitted.
    pub(crate) async fn fetch(
        &self,
        fetch: &ShareFetch,
        partitions: Vec<TopicIdPartition>,
    ) -> Vec<FetchedPartition> {
        if partitions.is_empty() || fetch.max_records <= 0 || fetch.max_bytes == 0 {
            return Vec::new();
        }
        let opened = partitions
            .into_iter()
            .map(|id| (id, self.open(&fetch.group_id, id).map_err(ShareError::from)));
        let fetching = PendingFetch {
            shares: self,
            fetch,
            isolation: self.isolation(&fetch.group_id),
            partitions: opened.collect(),
        };
        fetching.run().await
    }
}

impl PendingFetch<'_> {
    /// Reads and acquires until a partition has records or an error to report, or the wait times
    /// out.
    async fn run(&self) -> Vec<FetchedPartition> {
        let deadline = tokio::time::Instant::now() + Duration::from_millis(self.fetch.max_wait_ms);
        let waiter = Waiter::new();
        let loaded = || {
            self.partitions
                .iter()
                .filter_map(|(_, loaded)| loaded.as_ref().ok())
        };

        // Register the waiter before the first read, so that no wake-up is missed.
        let _of_groups: Vec<_> = loaded()
            .map(|share| share.waiters.register(&waiter))
            .collect();
        let _of_logs: Vec<_> = loaded()
            .map(|share| share.partition.register(&waiter))
            .collect();
        let mut is_timed_out = self.fetch.max_wait_ms == 0;
        let mut remote_reads = None;
        let mut disk_waits = Vec::new();

        loop {
            let mut failed = self.failed();
            if failed.len() == self.partitions.len() {
                return failed;
            }

            let mut cold = ColdReads::new(self.fetch.min_bytes);
            let candidates = self.candidates(&waiter, &mut remote_reads, &mut cold);
            let bytes: usize = candidates
                .iter()
                .filter_map(|candidate| candidate.read.as_ref().ok())
                .map(|read| read.records.len())
                .sum();

            // Wait for records that are not in the page cache, but only once if there are enough.
            let max_disk_waits = if bytes < self.fetch.min_bytes.max(1) {
                MAX_DISK_WAITS
            } else {
                1
            };
            if !cold.is_empty() && disk_waits.len() < max_disk_waits {
                Box::pin(cold.wait()).await;
                disk_waits.push(cold);
                continue;
            }

            // A failed remote read does not complete the fetch, because the member would retry in a
            // loop.
            let is_due = |candidate: &Candidate| match &candidate.read {
                Ok(read) => candidate.is_remote && !read.records.is_empty(),
                Err(_) => !candidate.is_remote,
            };
            let has_min_bytes = !candidates.is_empty() && bytes >= self.fetch.min_bytes;

            if is_timed_out
                || has_min_bytes
                || candidates
                    .iter()
                    .any(|candidate| is_due(candidate) || self.has_backlog(candidate))
            {
                let (fetched, should_retry) = self.acquire(candidates);
                let has_changes = fetched
                    .iter()
                    .any(|result| result.error.is_some() || !result.acquired.is_empty());
                if should_retry && !has_changes && tokio::time::Instant::now() < deadline {
                    // A long run of batches without records takes many reads.
                    disk_waits.clear();
                    tokio::task::yield_now().await;
                    continue;
                }

                if is_timed_out || has_changes {
                    failed.extend(fetched);
                    return failed;
                }
            }

            is_timed_out = tokio::time::timeout_at(deadline, waiter.woken())
                .await
                .is_err();
        }
    }

    fn has_backlog(&self, candidate: &Candidate) -> bool {
        let (Ok(loaded), Ok(read)) = (&self.partitions[candidate.at].1, &candidate.read) else {
            return false;
        };
        loaded
            .partition
            .has_backlog(read.records.len(), candidate.fetch_offset, self.isolation)
    }

    fn failed(&self) -> Vec<FetchedPartition> {
        let error = |loaded: &Result<Arc<LoadedShare>, ShareError>| match loaded {
            Err(error) => Some(error.clone()),
            Ok(loaded) => match &loaded.lock().state {
                State::Ended(error) => Some(error.clone()),
                _ => None,
            },
        };
        self.partitions
            .iter()
            .filter_map(|(id, loaded)| Some(FetchedPartition::failed(*id, error(loaded)?)))
            .collect()
    }

    /// Reads the logs of the partitions in which records may be acquired.
    fn candidates(
        &self,
        waiter: &Arc<Waiter>,
        remote_reads: &mut Option<Box<RequestReads>>,
        cold: &mut ColdReads,
    ) -> Vec<Candidate> {
        let settings = self.shares.settings(&self.fetch.group_id);
        let mut offsets = Vec::new();
        for (at, (_, loaded)) in self.partitions.iter().enumerate() {
            let Ok(loaded) = loaded else { continue };
            let inner = loaded.lock();
            if let State::Active(partition) = &inner.state
                && partition.can_acquire(&settings)
            {
                // Estimate how many offsets hold `max_records`, as the log may be sparse.
                let span = self
                    .fetch
                    .max_records
                    .saturating_mul(inner.offsets_per_record);
                let bound = partition.first_new_offset().saturating_add(span);
                offsets.push((at, partition.next_fetch_offset(), bound));
            }
        }

        let max_bytes = (self.fetch.max_bytes / offsets.len().max(1)).max(1);
        let mut bytes = 0;
        let mut candidates = Vec::with_capacity(offsets.len());
        for (at, fetch_offset, bound) in offsets {
            let Ok(loaded) = &self.partitions[at].1 else {
                continue;
            };

            let min_one_message = bytes == 0;
            let isolation = self.isolation;
            let params = FetchParams {
                fetch_offset,
                current_leader_epoch: -1,
                last_fetched_epoch: -1,
                max_bytes,
                min_one_message,
                isolation,
            };

            // Records that cannot be acquired are needed only to count towards `min_bytes`.
            let scope = ReadScope {
                plan_below_bytes: 0,
                last_offset: (self.fetch.min_bytes <= 1).then_some(bound),
            };
            let mut read = cold.read(&loaded.partition, scope, bytes, max_bytes, || {
                Self::read(loaded, &params)
            });
            let is_remote = matches!(read, Err(ErrorCode::OffsetMovedToTieredStorage));

            if is_remote && let Some(reads) = &self.shares.remote_reads {
                let remote_reads = remote_reads.get_or_insert_with(|| {
                    Box::new(RequestReads::new(reads, waiter, self.fetch.max_bytes))
                });
                read = remote_reads.fetch(
                    at,
                    &loaded.partition,
                    &FetchParams {
                        max_bytes: max_bytes.min(REMOTE_READ_BYTES),
                        ..params
                    },
                );
            }

            bytes += read.as_ref().map_or(0, |read| read.records.len());
            candidates.push(Candidate {
                at,
                fetch_offset,
                read,
                is_remote,
            });
        }

        candidates
    }

    /// Reads from the partition's log. An incomplete first batch yields no records.
    fn read(loaded: &LoadedShare, params: &FetchParams) -> Result<ReadInfo, ErrorCode> {
        let outcome = if loaded.partition.is_stalled() {
            loaded.partition.fetch_while_stalled()
        } else {
            loaded.partition.fetch(params)
        };
        match outcome? {
            FetchOutcome::Data(mut info) => {
                if info.first_entry_incomplete {
                    info.records = Records::default();
                }
                Ok(info)
            }
            // Divergence needs a last fetched epoch, which share fetches do not send.
            FetchOutcome::Diverging { .. } => Err(ErrorCode::UnknownServerError),
        }
    }

    /// Acquires the records that were read. Also returns whether to retry immediately, because
    /// another member won the race or the share partition skipped offsets without records.
    fn acquire(&self, candidates: Vec<Candidate>) -> (Vec<FetchedPartition>, bool) {
        let mut remaining = self.fetch.max_records;
        let mut should_retry = false;
        let mut fetched = Vec::with_capacity(candidates.len());
        for candidate in candidates {
            let (id, Ok(loaded)) = &self.partitions[candidate.at] else {
                continue;
            };
            let result = match &candidate.read {
                Ok(read) => self.acquire_from(loaded, *id, candidate.fetch_offset, read, remaining),
                Err(ErrorCode::OffsetOutOfRange) => Ok(self.skip_to_log_start(loaded, *id)),
                Err(error) => Err((*error).into()),
            };
            let result = result.unwrap_or_else(|error| FetchedPartition::failed(*id, error));
            remaining -= result
                .acquired
                .iter()
                .map(|range| range.last_offset - range.first_offset + 1)
                .sum::<i64>();
            should_retry |= result.acquired.is_empty()
                && matches!(
                    &loaded.lock().state,
                    State::Active(active) if active.next_fetch_offset() != candidate.fetch_offset
                );
            fetched.push(result);
        }

        (fetched, should_retry)
    }

    /// Acquires up to `max_records` of the records that were read at `fetch_offset`.
    fn acquire_from(
        &self,
        loaded: &Arc<LoadedShare>,
        id: TopicIdPartition,
        fetch_offset: i64,
        read: &ReadInfo,
        max_records: i64,
    ) -> Result<FetchedPartition, ShareError> {
        if read.records.is_empty() || max_records <= 0 {
            return Ok(FetchedPartition::empty(id));
        }

        let first_new_offset = match &loaded.lock().state {
            State::Active(partition) => partition.first_new_offset(),
            _ => return Ok(FetchedPartition::empty(id)),
        };
        let dir = loaded.partition.log()?.dir();
        let located = log_batches::read(
            &read.records,
            &dir,
            first_new_offset,
            max_records,
            read.aborted_transactions.as_deref(),
        );

        let located = located.map_err(|error| {
            tracing::error!("records of {} cannot be read: {error}", loaded.key);
            ErrorCode::KafkaStorageError
        })?;
        let settings = self.shares.settings(&self.fetch.group_id);
        let params = AcquireParams {
            member_id: &self.fetch.member_id,
            mode: self.fetch.mode,
            batch_size: self.fetch.batch_size,
            max_records,
            fetch_offset,
        };

        let acquired = {
            let mut inner = loaded.lock();
            let State::Active(partition) = &mut inner.state else {
                return Ok(FetchedPartition::empty(id));
            };
            if partition.next_fetch_offset() != fetch_offset {
                // Another member acquired the records first.
                return Ok(FetchedPartition::empty(id));
            }

            let now_ms = self.shares.clock.monotonic_ms();
            let acquired = partition.acquire(now_ms, &settings, &params, &located.batches);

            if acquired.is_empty() && partition.next_fetch_offset() != fetch_offset {
                // No acknowledgement will follow, so store the progress that lowers the lag now.
                let write = StateWrite {
                    transition: None,
                    state_batches: Vec::new(),
                    answer: None,
                };
                self.shares.queue(loaded, &mut inner, write);
            }

            let max_ratio = inner.offsets_per_record.saturating_mul(MAX_READ_GROWTH);
            inner.offsets_per_record =
                offsets_per_record(fetch_offset, &located.batches).min(max_ratio);
            acquired
        };

        // There are new locks to expire, and the start offset may have skipped deleted records.
        loaded.locks_changed.notify_one();
        let (Some(first), Some(last)) = (acquired.first(), acquired.last()) else {
            return Ok(FetchedPartition::empty(id));
        };

        let records = log_batches::slice(
            &read.records,
            &located,
            first.first_offset,
            last.last_offset,
        );
        Ok(FetchedPartition {
            partition: id,
            error: None,
            records,
            acquired,
        })
    }

    /// Advances the share partition's start offset to the log start offset.
    fn skip_to_log_start(
        &self,
        loaded: &Arc<LoadedShare>,
        id: TopicIdPartition,
    ) -> FetchedPartition {
        let settings = self.shares.settings(&self.fetch.group_id);
        if let Ok(log) = loaded.partition.leader_log(-1)
            && let State::Active(partition) = &mut loaded.lock().state
        {
            partition.advance_log_start_offset(&settings, log.log_start_offset());
        }
        FetchedPartition::empty(id)
    }
}

/// Returns how many offsets `batches` span for each record that they deliver, rounded up.
fn offsets_per_record(fetch_offset: i64, batches: &[LogBatch]) -> i64 {
    let last_offset = batches
        .last()
        .map_or(fetch_offset, |batch| batch.last_offset);
    let record_count: i64 = batches
        .iter()
        .map(|batch| batch.record_count_from(fetch_offset))
        .sum();
    (last_offset - fetch_offset).max(0) / record_count.max(1) + 1
}
