//! Reads by offset and by timestamp. Sources: `UnifiedLog.read`,
//! `UnifiedLog.fetchOffsetByTimestamp`.
//!
//! Invariant: reads of an open log take no writer lock, so they run concurrently with appends.
//! Invariant: a read never skips corrupt data, and never returns data known to be corrupt.
//!
//! Differs: Kafka sends file contents unverified. ottla verifies batches on read, except for those
//! that this process appended to the active segment in the last few minutes. They were verified on
//! append and are usually still cached, so tailing consumers have no overhead.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ottla_wire::protocol::batch::Batches;
use ottla_wire::protocol::records::Records;

use super::{Log, OffsetMetadata, Offsets};
use crate::storage::empty_batches::{offset_after_empty_batches, remove_empty_batches};
use crate::storage::errors::{ReadError, StorageError};
use crate::storage::fs::page_cache::{self, CacheMiss, MayWait};
use crate::storage::segment::{BatchPosition, Boundary, FoundRecord, OffsetLookup, Segment};
use crate::storage::txn_index::AbortedTxn;
use crate::storage::{damage, fs};

/// Which records a reader may see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchIsolation {
    /// All records (a replica).
    LogEnd,
    /// Records below the high watermark (a consumer with read_uncommitted).
    HighWatermark,
    /// Records below the last stable offset (a consumer with read_committed).
    TransactionCommitted,
}

/// An aborted transaction that overlaps the range that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    pub first_offset: i64,
}

impl AbortedTransaction {
    fn of(txn: &AbortedTxn) -> AbortedTransaction {
        AbortedTransaction {
            producer_id: txn.producer_id,
            first_offset: txn.first_offset,
        }
    }
}

/// The fetched batches and the log's offsets at the time of the read. As in Kafka, the last batch
/// may be truncated at `max_bytes`, and readers discard it.
#[derive(Clone, Debug)]
pub struct ReadInfo {
    pub records: Records,
    /// The first batch is larger than `max_bytes` and `min_one_message` was false, so the batch is
    /// cut (Kafka's `firstEntryIncomplete`).
    pub first_entry_incomplete: bool,
    pub high_watermark: i64,
    pub log_start_offset: i64,
    pub log_end_offset: i64,
    pub last_stable_offset: i64,
    /// Set only for [`FetchIsolation::TransactionCommitted`].
    pub aborted_transactions: Option<Vec<AbortedTransaction>>,
}

/// A record's offset, found by timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampAndOffset {
    pub timestamp: i64,
    pub offset: i64,
    /// -1 if unknown.
    pub leader_epoch: i32,
}

impl TimestampAndOffset {
    fn of(record: FoundRecord) -> TimestampAndOffset {
        TimestampAndOffset {
            timestamp: record.timestamp,
            offset: record.offset,
            leader_epoch: record.leader_epoch,
        }
    }
}

/// ListOffsets' special timestamps.
pub const LATEST_TIMESTAMP: i64 = -1;
pub const EARLIEST_TIMESTAMP: i64 = -2;
pub const MAX_TIMESTAMP: i64 = -3;
pub const EARLIEST_LOCAL_TIMESTAMP: i64 = -4;
pub const LATEST_TIERED_TIMESTAMP: i64 = -5;
pub const EARLIEST_PENDING_UPLOAD_TIMESTAMP: i64 = -6;

#[derive(Clone, Copy)]
pub(super) struct ReadParams {
    pub(super) fetch_offset: i64,
    pub(super) max_bytes: usize,
    pub(super) min_one_message: bool,
    /// Whether records that were recently appended to the active segment need no verification.
    pub(super) trusts_fresh: bool,
    /// The number of bytes at the fetch offset that the read pool has just verified.
    pub(super) verified_bytes: usize,
    /// Whether to apply the rules of [`crate::storage::empty_batches`].
    pub(super) is_consumer: bool,
    /// If fewer bytes than this need verification, the read fails with their number instead.
    pub(super) plan_below_bytes: usize,
    /// The reader has no use for the batches after the one with this offset.
    pub(super) last_offset: Option<i64>,
}

impl ReadParams {
    fn new(fetch_offset: i64, max_bytes: usize, min_one_message: bool) -> ReadParams {
        let trusts_fresh = damage::skips_verifying_recent_writes();
        ReadParams {
            fetch_offset,
            max_bytes,
            min_one_message,
            trusts_fresh,
            verified_bytes: 0,
            is_consumer: false,
            plan_below_bytes: 0,
            last_offset: None,
        }
    }

    /// Returns whether the read can return only the log's offsets.
    pub(super) fn is_empty(&self) -> bool {
        self.max_bytes == 0 && !self.min_one_message
    }
}

/// Smaller reads of recent records skip the page cache check, which sending them repeats anyway.
const MIN_PROBED_BYTES: usize = 64 << 10;

/// Records are read without the segment's lock, so the pool may wait for them.
fn record_read_mode() -> MayWait {
    match page_cache::mode() {
        MayWait::Never => MayWait::Never,
        MayWait::ToOpenFiles | MayWait::Always => MayWait::Always,
    }
}

/// Fills `info` with the records of `segment` from the batch `start` up to at most byte `end`,
/// which are verified unless they can be trusted. Returns their length.
fn read_records(
    segment: &Segment,
    start: BatchPosition,
    end: u64,
    params: ReadParams,
    is_active: bool,
    info: &mut ReadInfo,
) -> Result<usize, StorageError> {
    let wanted_bytes = if params.min_one_message {
        params.max_bytes.max(start.size_bytes)
    } else {
        params.max_bytes
    };
    let mut len = wanted_bytes.min((end - start.position) as usize);
    if len == 0 {
        return Ok(0);
    }
    info.first_entry_incomplete = wanted_bytes < start.size_bytes;

    let is_fresh = params.trusts_fresh && is_active && segment.is_recently_written(start.position);
    if !is_fresh
        && let Some(last_offset) = params.last_offset
        && let OffsetLookup::Batch(last) = segment.find(last_offset, end)?
    {
        let bytes_before_last = last.position.saturating_sub(start.position) as usize;
        len = len.min(bytes_before_last + last.size_bytes);
    }

    let is_trusted = (is_fresh || len <= params.verified_bytes) && !segment.is_damaged();
    let needs_verification = !is_trusted && !info.first_entry_incomplete;
    if needs_verification && len < params.plan_below_bytes {
        return Err(page_cache::fail_with(CacheMiss::Unverified(len)));
    }

    // A request thread must not wait for the disk. A cache miss fails this read, and the read pool
    // repeats it.
    let mode = record_read_mode();
    if mode == MayWait::Never && len >= MIN_PROBED_BYTES && !info.first_entry_incomplete {
        let file = segment.file()?;
        let _call = fs::calls::Call::begin_read(&file);
        let range = start.position..start.position + len as u64;
        page_cache::check_cached(&file, segment.path(), range)?;
    }

    if needs_verification {
        len = page_cache::with_mode(mode, || {
            verified_length(segment, start, params.fetch_offset, len)
        })?;
    }
    info.records = segment.records(start.position, len)?;
    Ok(len)
}

/// Verifies `len` bytes from `start`. Returns the intact length, or fails if that is 0.
fn verified_length(
    segment: &Segment,
    start: BatchPosition,
    fetch_offset: i64,
    len: usize,
) -> Result<usize, StorageError> {
    let from = Boundary {
        position: start.position,
        offset: start
            .base_offset
            .min(fetch_offset)
            .max(segment.base_offset()),
    };
    let until = start.position + len as u64;

    let verified = segment.verify(from, until)?;
    let reached_known_damage = segment
        .damage_from(start.position)
        .is_some_and(|damage| damage.bytes.start <= verified.position);
    if !reached_known_damage {
        // The range may end in a partial batch, whose checksum cannot be verified.
        segment.verify_readable(verified, until)?;
    }

    match segment.damage_from(start.position) {
        Some(damage) if damage.bytes.start <= start.position => Err(damage.into()),
        Some(damage) => {
            let intact_bytes = damage.bytes.start - start.position;
            Ok(len.min(usize::try_from(intact_bytes).unwrap_or(len)))
        }
        None => Ok(len),
    }
}

/// Returns the position up to which a reader with this isolation level may read.
fn readable_end(offsets: &Offsets, isolation: FetchIsolation) -> OffsetMetadata {
    match isolation {
        FetchIsolation::LogEnd => offsets.log_end,
        FetchIsolation::HighWatermark => offsets.high_watermark,
        FetchIsolation::TransactionCommitted => offsets.last_stable(),
    }
}

impl Log {
    /// Reads up to `max_bytes`, starting with the batch that contains `fetch_offset`. With
    /// `min_one_message`, an oversized first batch is returned in full. An offset that is only in
    /// remote storage gives an out-of-range error, whose reported range includes that offset.
    pub fn read(
        &self,
        fetch_offset: i64,
        max_bytes: usize,
        min_one_message: bool,
        isolation: FetchIsolation,
    ) -> Result<ReadInfo, ReadError> {
        let params = ReadParams::new(fetch_offset, max_bytes, min_one_message);
        self.read_or_defer(params, isolation)
    }

    /// Like [`Log::read`], but leaves out empty batches where they would break a client.
    pub fn read_for_consumer(
        &self,
        fetch_offset: i64,
        max_bytes: usize,
        min_one_message: bool,
        isolation: FetchIsolation,
    ) -> Result<ReadInfo, ReadError> {
        let params = ReadParams {
            is_consumer: true,
            ..ReadParams::new(fetch_offset, max_bytes, min_one_message)
        };
        self.read_or_defer(params, isolation)
    }

    /// Returns whether `offset` lies before the segment in which the readable records end. A read
    /// stops at the end of a segment, so no append can enlarge a read from there.
    pub fn is_in_older_segment(&self, offset: i64, isolation: FetchIsolation) -> bool {
        offset < readable_end(&self.offsets(), isolation).segment_base_offset
    }

    /// Reads complete, verified batches from `offset` for internal readers. Returns up to
    /// `max_bytes`, but always at least one batch if there is any.
    pub fn read_verified(&self, offset: i64, max_bytes: usize) -> Result<Bytes, ReadError> {
        self.read_verified_up_to(offset, max_bytes, FetchIsolation::LogEnd)
    }

    pub fn read_verified_up_to(
        &self,
        offset: i64,
        max_bytes: usize,
        isolation: FetchIsolation,
    ) -> Result<Bytes, ReadError> {
        let params = ReadParams {
            trusts_fresh: false,
            ..ReadParams::new(offset, max_bytes, true)
        };
        let bytes = match self.read_with_params(params, isolation)?.records {
            Records::Bytes(bytes) => bytes,
            Records::File(slice) => {
                let mut bytes = vec![0; slice.len];
                let read = fs::with_retry(|| {
                    fs::read_at(&slice.file, &self.dir(), &mut bytes, slice.position)
                });
                let len = self.note(read.map_err(StorageError::into_damage_if_unreadable))?;
                bytes.truncate(len);
                bytes.into()
            }
        };

        // The last batch may be cut off, so find the end of the complete ones.
        let mut batches = Batches::new(&bytes);
        while batches.next().is_some_and(|batch| batch.is_ok()) {}
        Ok(bytes.slice(..batches.position()))
    }

    pub(super) fn read_with_params(
        &self,
        params: ReadParams,
        isolation: FetchIsolation,
    ) -> Result<ReadInfo, ReadError> {
        loop {
            let offsets = *self.offsets();
            let info = self.read_at(offsets, params, isolation)?;
            // Retry after a concurrent segment swap: stale positions could expose batches beyond
            // the reader's isolation level.
            if self.offsets().swaps == offsets.swaps {
                return Ok(info);
            }
        }
    }

    /// Reads within one snapshot of the log's `offsets`.
    fn read_at(
        &self,
        offsets: Offsets,
        mut params: ReadParams,
        isolation: FetchIsolation,
    ) -> Result<ReadInfo, ReadError> {
        let fetch_offset = params.fetch_offset;
        let log_end_offset = offsets.log_end.offset;
        let mut info = ReadInfo {
            records: Records::default(),
            first_entry_incomplete: false,
            high_watermark: offsets.high_watermark.offset,
            log_start_offset: offsets.log_start_offset,
            log_end_offset,
            last_stable_offset: offsets.last_stable().offset,
            aborted_transactions: (isolation == FetchIsolation::TransactionCommitted)
                .then(Vec::new),
        };

        if fetch_offset < offsets.log_start_offset || fetch_offset > log_end_offset {
            return Err(ReadError::OffsetOutOfRange {
                offset: fetch_offset,
                log_start_offset: offsets.log_start_offset,
                log_end_offset,
            });
        }

        let limit = readable_end(&offsets, isolation);
        if fetch_offset >= limit.offset {
            return Ok(info);
        }
        self.dir_health.check()?;

        // A follower that fetches committed records is either rebuilding its log or has rejected
        // them as corrupt, so they are always verified.
        params.trusts_fresh &=
            isolation != FetchIsolation::LogEnd || fetch_offset >= offsets.high_watermark.offset;

        let active_base_offset = offsets.log_end.segment_base_offset;
        let is_local =
            self.reading(|| self.read_below(params, limit, active_base_offset, &mut info))?;
        if !is_local && fetch_offset >= self.log_start_offset() {
            return Err(ReadError::OffsetOutOfRange {
                offset: fetch_offset,
                log_start_offset: offsets.log_start_offset,
                log_end_offset,
            });
        }
        Ok(info)
    }

    /// Runs a read, and retries it if the log's directory was renamed concurrently.
    pub(super) fn reading<T>(
        &self,
        mut read: impl FnMut() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        match read() {
            Err(error) if self.closed.load(Ordering::Acquire) && !page_cache::is_miss(&error) => {
                // Wait for the rename, which holds the writer lock.
                drop(self.writer());
                read()
            }
            result => self.note(result),
        }
    }

    /// Fills `info` with the records below `limit` from the first segment that has any at or after
    /// the fetch offset. Returns false if the records at the fetch offset are no longer local.
    fn read_below(
        &self,
        mut params: ReadParams,
        limit: OffsetMetadata,
        active_base_offset: i64,
        info: &mut ReadInfo,
    ) -> Result<bool, StorageError> {
        let mut candidate = self.floor_segment(params.fetch_offset);
        if candidate.is_none() || params.is_empty() {
            return Ok(candidate.is_some());
        }

        while let Some(segment) = candidate {
            let base_offset = segment.base_offset();
            let end = match base_offset.cmp(&limit.segment_base_offset) {
                std::cmp::Ordering::Less => segment.size_bytes(),
                std::cmp::Ordering::Equal => limit.position,
                std::cmp::Ordering::Greater => return Ok(true),
            };
            let Some(start) = segment.translate_offset(params.fetch_offset, end)? else {
                candidate = self.higher_segment(base_offset);
                if self.first_segment_base_offset() > base_offset {
                    // Later segments may have been deleted too, and the reader must not skip them.
                    return Ok(false);
                }
                continue;
            };

            let is_active = base_offset == active_base_offset;
            let len = read_records(&segment, start, end, params, is_active, info)?;
            if len == 0 {
                return Ok(true);
            }

            if params.is_consumer && segment.has_empty_batches() && !info.first_entry_incomplete {
                let bytes = page_cache::with_mode(record_read_mode(), || {
                    segment.read_bytes(start.position, len)
                })?;
                if let Some(kept) = remove_empty_batches(&bytes, limit.offset) {
                    info.records = Records::Bytes(kept);
                }
                // Read on if there were only empty batches. If nothing follows them, an empty batch
                // is sent so that the consumer's position reaches the end.
                if let Some(next_offset) = offset_after_empty_batches(&bytes)
                    && next_offset < limit.offset
                    && !self.is_in_unchecked_gap(next_offset)
                {
                    params.fetch_offset = next_offset;
                    params.verified_bytes = 0;
                    candidate = Some(segment);
                    continue;
                }
            }

            if let Some(aborted) = &mut info.aborted_transactions {
                let upper_bound = self
                    .offset_after_position(&segment, start.position + len as u64)?
                    .map_or(limit.offset, |offset| offset.min(limit.offset));
                *aborted = self.collect_aborted(segment, params.fetch_offset, upper_bound)?;

                // A concurrent deletion may have removed a transaction index that these records
                // need.
                if !is_active && self.first_segment_base_offset() > base_offset {
                    info.records = Records::default();
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        Ok(true)
    }

    /// Returns an upper bound of the offsets before byte `position` of `segment`, if one is known.
    fn offset_after_position(
        &self,
        segment: &Segment,
        position: u64,
    ) -> Result<Option<i64>, StorageError> {
        let indexed = segment.offset_after_position(position)?;
        Ok(indexed.or_else(|| Some(self.higher_segment(segment.base_offset())?.base_offset())))
    }

    /// Returns the aborted transactions that overlap `[from, to)`, searching from `first` on.
    pub(super) fn collect_aborted(
        &self,
        first: Arc<Segment>,
        from: i64,
        to: i64,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        let mut found = Vec::new();
        let mut candidate = Some(first);
        while let Some(segment) = candidate {
            if segment.collect_aborted(from, to, &mut found)? {
                break;
            }
            candidate = self.next_segment_with_aborts(segment.base_offset());
        }

        Ok(found.iter().map(AbortedTransaction::of).collect())
    }

    /// Makes reads search `segment` if it has aborted transactions, or if damage may hide some.
    /// Call this before readers can see the markers.
    pub(super) fn note_aborts(&self, segment: &Segment) {
        if segment.aborted_count() == 0 && !segment.is_damaged() {
            return;
        }

        let segments = self.segments();
        let mut with_aborts = self.segments_with_aborts.lock();
        with_aborts.insert(segment.base_offset());

        // Forget deleted segments once they are the majority, so that this is rarely a scan.
        if with_aborts.len() > 2 * segments.len() {
            with_aborts.retain(|base_offset| segments.contains_key(base_offset));
        }
    }

    pub(super) fn next_segment_with_aborts(&self, base_offset: i64) -> Option<Arc<Segment>> {
        let segments = self.segments();
        self.segments_with_aborts
            .lock()
            .range(base_offset + 1..)
            .find_map(|later| segments.get(later).cloned())
    }

    /// Returns the aborted transactions that overlap `[from, to)` and whose markers are on the
    /// disk.
    pub fn aborted_transactions(
        &self,
        from: i64,
        to: i64,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        self.dir_health.check()?;
        let found = self.reading(|| self.aborted_between(from, to))?;
        Ok(found.iter().map(AbortedTransaction::of).collect())
    }

    pub(super) fn aborted_between(
        &self,
        from: i64,
        to: i64,
    ) -> Result<Vec<AbortedTxn>, StorageError> {
        let segments = self.all_segments();
        let first = segments
            .partition_point(|segment| segment.base_offset() <= from)
            .saturating_sub(1);

        let mut found = Vec::new();
        for segment in &segments[first..] {
            if segment.collect_aborted(from, to, &mut found)? {
                break;
            }
        }
        Ok(found)
    }

    /// For ListOffsets: returns the first offset whose timestamp is at least `timestamp`, if any,
    /// or resolves a special timestamp. The caller must apply the isolation level.
    pub fn offset_for_timestamp(
        &self,
        timestamp: i64,
    ) -> Result<Option<TimestampAndOffset>, StorageError> {
        self.dir_health.check()?;
        self.reading(|| self.find_offset_for_timestamp(timestamp))
    }

    /// Returns the offset for a ListOffsets timestamp, which may be one of the special values.
    pub(super) fn find_offset_for_timestamp(
        &self,
        timestamp: i64,
    ) -> Result<Option<TimestampAndOffset>, StorageError> {
        let offsets = *self.offsets();

        let without_time = |offset, leader_epoch: Option<i32>| {
            Ok(Some(TimestampAndOffset {
                timestamp: -1,
                offset,
                leader_epoch: leader_epoch.unwrap_or(-1),
            }))
        };
        let with_epoch = |offset| without_time(offset, self.epoch_of(offset));

        match timestamp {
            EARLIEST_LOCAL_TIMESTAMP if self.is_tiered() => {
                with_epoch(self.local_log_start_offset())
            }
            EARLIEST_TIMESTAMP | EARLIEST_LOCAL_TIMESTAMP => {
                let start = offsets.log_start_offset;
                let epoch = self
                    .epochs()
                    .earliest()
                    .filter(|&(_, epoch_start)| epoch_start <= start)
                    .map(|(epoch, _)| epoch);
                without_time(start, epoch)
            }
            LATEST_TIMESTAMP => without_time(offsets.log_end.offset, self.latest_epoch()),
            LATEST_TIERED_TIMESTAMP => with_epoch(self.highest_remote_offset().unwrap_or(-1)),
            EARLIEST_PENDING_UPLOAD_TIMESTAMP => {
                with_epoch(self.earliest_pending_upload().unwrap_or(-1))
            }
            MAX_TIMESTAMP => Ok(self.find_max_timestamp()?.map(TimestampAndOffset::of)),
            _ => {
                // Differs: Kafka stops at the first segment whose largest timestamp is late enough,
                // and finds nothing if all matching records there lie before the log start offset.
                for segment in self.all_segments() {
                    if segment.largest_timestamp()? >= timestamp
                        && let Some(found) =
                            segment.find_offset_by_timestamp(timestamp, offsets.log_start_offset)?
                    {
                        return Ok(Some(TimestampAndOffset::of(found)));
                    }
                }
                Ok(None)
            }
        }
    }

    /// Returns the first record with the largest timestamp.
    fn find_max_timestamp(&self) -> Result<Option<FoundRecord>, StorageError> {
        let mut latest: Option<(i64, Arc<Segment>)> = None;
        for segment in self.all_segments() {
            let max_timestamp = segment.max_timestamp()?;
            if latest
                .as_ref()
                .is_none_or(|(known, _)| max_timestamp > *known)
            {
                latest = Some((max_timestamp, segment));
            }
        }
        latest.map_or(Ok(None), |(_, segment)| segment.find_max_timestamp())
    }
}
