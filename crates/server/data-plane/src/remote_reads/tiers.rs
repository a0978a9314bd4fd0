//! Reads and searches a replica's remote segments and its disk as one log. Sources:
//! `RemoteLogManager.read`, `collectAbortedTransactions`, `findOffsetByTimestamp`.
//!
//! The local log start offset can advance at any time. So each scan rechecks it after a local read,
//! and reads the segments deleted meanwhile from remote storage.

use std::sync::Arc;

use bytes::Bytes;
use ottla_log::storage::empty_batches::{offset_after_empty_batches, remove_empty_batches};
use ottla_log::storage::errors::{ReadError, StorageError};
use ottla_log::storage::log::{
    AbortedTransaction, FetchIsolation, Log, MAX_TIMESTAMP, TimestampAndOffset,
};
use ottla_replication::partition::Partition;
use ottla_tiered_storage::list::SegmentSpan;
use ottla_tiered_storage::{AbortedTxn, OpenTxn, RemoteError, RemoteStorage, is_abort_marker};
use ottla_tiering::Tier;
use ottla_wire::protocol::batch::Batches;
use ottla_wire::protocol::error_code::ErrorCode;

/// The read size when scanning for a transaction marker.
const MARKER_SCAN_BYTES: usize = 256 << 10;

/// The result of a read: complete batches only.
pub(super) struct ReadBatches {
    pub(super) records: Bytes,
    /// The aborted transactions. Filled in only for `read_committed`.
    pub(super) aborted: Vec<AbortedTransaction>,
}

pub(super) enum ReadFailure {
    /// The remote segment list is not loaded, or the disk failed. Both are logged elsewhere.
    Replica(ErrorCode),
    /// Data is unavailable in the object store or the segment list. Holds the reason.
    Store(String),
}

impl From<ErrorCode> for ReadFailure {
    fn from(code: ErrorCode) -> ReadFailure {
        ReadFailure::Replica(code)
    }
}

/// Adds the segment's offset range to an error, so that an operator can delete those records.
fn with_segment_context(span: &SegmentSpan) -> impl FnOnce(RemoteError) -> ReadFailure {
    move |error| {
        ReadFailure::Store(format!(
            "{error} (the segment of the offsets {} to {})",
            span.segment.start_offset, span.end_offset
        ))
    }
}

/// Adds an aborted transaction that ends after the read, replacing an entry that starts too late.
fn add_overlapping_abort(found: &mut Vec<AbortedTransaction>, txn: AbortedTransaction) {
    found.retain(|other| {
        other.producer_id != txn.producer_id || other.first_offset < txn.first_offset
    });
    found.push(txn);
}

pub(super) struct TieredLogReader<'a> {
    tier: &'a Tier,
    storage: &'a RemoteStorage,
    partition: &'a Partition,
    log: Arc<Log>,
    /// Whether to bypass the cache and read directly from the object store.
    pub(super) skips_cache: bool,
}

impl<'a> TieredLogReader<'a> {
    pub(super) fn new(
        tier: &'a Tier,
        partition: &'a Partition,
    ) -> Result<TieredLogReader<'a>, ErrorCode> {
        Ok(TieredLogReader {
            tier,
            storage: tier.storage(),
            partition,
            log: partition.log()?,
            skips_cache: false,
        })
    }

    pub(super) fn is_deleted(&self, offset: i64) -> bool {
        offset < self.log.log_start_offset()
    }

    /// Reads up to `max_bytes`, but at least one batch, from the batch that contains `offset`.
    pub(super) async fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        isolation: FetchIsolation,
    ) -> Result<ReadBatches, ReadFailure> {
        let (records, span) = self.batches(offset, max_bytes, isolation).await?;
        let transactional_batches = || {
            Batches::new(&records)
                .map_while(Result::ok)
                .filter(|batch| batch.header().is_transactional())
        };
        let is_read_committed = isolation == FetchIsolation::TransactionCommitted;

        // Only `read_committed` needs aborted transactions, up to the last transactional batch.
        let Some(to) = is_read_committed
            .then(|| {
                transactional_batches()
                    .last()
                    .map(|batch| batch.header().next_offset())
            })
            .flatten()
        else {
            return Ok(ReadBatches {
                records,
                aborted: Vec::new(),
            });
        };

        let mut aborted = self
            .aborted(span.as_ref().map_or(offset, |span| span.start_offset), to)
            .await?;
        if let Some(span) = span {
            self.add_unindexed_aborts(&span, &records, to, &mut aborted)
                .await?;
        }

        Ok(ReadBatches { records, aborted })
    }

    /// Like [`Self::read`], but leaves out empty batches where they would break a client. A topic
    /// has such batches if it was compacted before it was tiered.
    pub(super) async fn read_for_consumer(
        &self,
        offset: i64,
        max_bytes: usize,
        isolation: FetchIsolation,
    ) -> Result<ReadBatches, ReadFailure> {
        let mut read = self.read(offset, max_bytes, isolation).await?;
        while let Some(next_offset) = offset_after_empty_batches(&read.records) {
            let next = self.read(next_offset, max_bytes, isolation).await?;
            if next.records.is_empty() {
                break;
            }
            read = next;
        }

        if let Some(kept) = remove_empty_batches(&read.records, self.readable_end(isolation)) {
            read.records = kept;
        }
        Ok(read)
    }

    fn readable_end(&self, isolation: FetchIsolation) -> i64 {
        if isolation == FetchIsolation::TransactionCommitted {
            self.log.last_stable_offset()
        } else {
            self.log.high_watermark()
        }
    }

    /// Reads batches at `offset`. Also returns their segment span, or `None` for a local read.
    async fn batches(
        &self,
        mut offset: i64,
        max_bytes: usize,
        isolation: FetchIsolation,
    ) -> Result<(Bytes, Option<SegmentSpan>), ReadFailure> {
        let end = self.readable_end(isolation);
        loop {
            if offset >= end {
                return Ok((Bytes::new(), None));
            }

            if offset >= self.log.local_log_start_offset() {
                let records = self
                    .log
                    .look_up(move |log| log.read_verified_up_to(offset, max_bytes, isolation))
                    .await
                    .map_err(|error| match error {
                        ReadError::Storage(error) => self.disk_failed(&error),
                        ReadError::OffsetOutOfRange { .. } => ErrorCode::ReplicaNotAvailable.into(),
                    })?;
                return Ok((records, None));
            }

            let span = self.span_at(offset)?;
            let next = span.end_offset + 1;
            let read = if self.skips_cache {
                self.storage
                    .read_uncached(&span.segment, offset, end.min(next), max_bytes)
                    .await
            } else {
                self.storage
                    .read(&span.segment, offset, end.min(next), max_bytes, true)
                    .await
            };

            match read.map_err(with_segment_context(&span))? {
                Some(batches) if !batches.records.is_empty() => {
                    if batches.is_near_end {
                        let mut at = next;
                        self.storage.prefetch(&mut std::iter::from_fn(|| {
                            Some(self.next_span(&mut at, |_, _| true).ok()??.segment)
                        }));
                    }
                    return Ok((batches.records, Some(span)));
                }
                // Compaction removed the rest of the segment before the topic was tiered.
                _ => offset = next,
            }
        }
    }

    /// Adds aborted transactions before `to` that the span's manifest lists but later indexes lack.
    /// A replica that lost its producer snapshots cannot index a transaction's remote start.
    async fn add_unindexed_aborts(
        &self,
        span: &SegmentSpan,
        records: &[u8],
        to: i64,
        found: &mut Vec<AbortedTransaction>,
    ) -> Result<(), ReadFailure> {
        let Some(listed) = self
            .storage
            .aborted_txns(&span.segment)
            .await
            .map_err(with_segment_context(span))?
        else {
            return self.add_aborts_from_markers(span, records, found).await;
        };

        // Only the transactions that end after the span are in later indexes.
        for txn in &listed[listed.partition_point(|txn| txn.last_offset <= span.end_offset)..] {
            let known = AbortedTransaction {
                producer_id: txn.producer_id,
                first_offset: txn.first_offset,
            };
            if txn.first_offset < to
                && !found.contains(&known)
                && self.is_aborted_locally(span, txn).await?
            {
                add_overlapping_abort(found, known);
            }
        }

        Ok(())
    }

    /// Adds the aborted transactions of a segment that has no ottla manifest, by looking up the
    /// markers of the transactions that its producer snapshot lists as open.
    async fn add_aborts_from_markers(
        &self,
        span: &SegmentSpan,
        records: &[u8],
        found: &mut Vec<AbortedTransaction>,
    ) -> Result<(), ReadFailure> {
        let open = self
            .storage
            .open_txns_after(&span.segment)
            .await
            .map_err(with_segment_context(span))?;

        for txn in &open {
            let known = AbortedTransaction {
                producer_id: txn.producer_id,
                first_offset: txn.first_offset,
            };
            let has_records_in_read = Batches::new(records).map_while(Result::ok).any(|batch| {
                let header = batch.header();
                header.producer_id == txn.producer_id
                    && header.base_offset >= txn.first_offset
                    && header.record_count > 0
            });
            if has_records_in_read
                && !found.contains(&known)
                && self.ends_in_abort(span, &open, txn).await?
            {
                add_overlapping_abort(found, known);
            }
        }

        Ok(())
    }

    /// Scans from `span` to the marker of `txn`, caching the outcomes of other `open` transactions.
    async fn ends_in_abort(
        &self,
        span: &SegmentSpan,
        open: &[OpenTxn],
        txn: &OpenTxn,
    ) -> Result<bool, ReadFailure> {
        let mut search =
            self.tier
                .marker_searches
                .resume(span.segment.id, &self.log, span.end_offset + 1);
        loop {
            if let Some(&aborts) = search.aborts.get(&txn.producer_id) {
                return Ok(aborts);
            }

            let from = search.next_offset;
            let (records, _) = self
                .batches(from, MARKER_SCAN_BYTES, FetchIsolation::HighWatermark)
                .await?;
            for batch in Batches::new(&records).map_while(Result::ok) {
                let header = batch.header();
                if header.is_control()
                    && open
                        .iter()
                        .any(|transaction| transaction.producer_id == header.producer_id)
                {
                    search
                        .aborts
                        .entry(header.producer_id)
                        .or_insert_with(|| is_abort_marker(batch.bytes()));
                }
                search.next_offset = header.next_offset();
                search.epoch = Some(header.partition_leader_epoch);
            }

            if search.next_offset == from {
                let id = txn.producer_id;
                let offset = txn.first_offset;
                return Err(ReadFailure::Store(format!(
                    "the transaction of producer {id} at offset {offset} has no marker yet"
                )));
            }

            self.tier.marker_searches.keep(span.segment.id, &search);
            tokio::task::consume_budget().await;
        }
    }

    /// Returns whether this replica's log also aborts a transaction that is open after `span`. It
    /// may diverge from the uploader's log at a new epoch; then the producer's next marker decides.
    async fn is_aborted_locally(
        &self,
        span: &SegmentSpan,
        txn: &AbortedTxn,
    ) -> Result<bool, ReadFailure> {
        let epoch_end = self
            .log
            .epoch_of(span.end_offset)
            .and_then(|epoch| self.log.end_offset_for_epoch(epoch));
        let mut offset = epoch_end.map_or(span.end_offset + 1, |(_, end)| end.min(txn.last_offset));

        while offset <= txn.last_offset {
            let (records, _) = self
                .batches(offset, MARKER_SCAN_BYTES, FetchIsolation::HighWatermark)
                .await?;
            let batches = || Batches::new(&records).map_while(Result::ok);
            if let Some(marker) = batches().find(|batch| {
                batch.header().is_control() && batch.header().producer_id == txn.producer_id
            }) {
                return Ok(is_abort_marker(marker.bytes()));
            }
            let Some(last) = batches().last() else { break };
            offset = last.header().next_offset();
        }

        // Fail if this replica has not replicated the marker yet, as the records may be aborted.
        if offset <= txn.last_offset {
            Err(ErrorCode::ReplicaNotAvailable.into())
        } else {
            Ok(false)
        }
    }

    /// Returns the aborted transactions that overlap `from..to`. A manifest may list them too, but
    /// after an unclean election or a restore only the markers of this replica's history count.
    async fn aborted(&self, from: i64, to: i64) -> Result<Vec<AbortedTransaction>, ReadFailure> {
        let mut found = Vec::new();
        let mut at = from;
        loop {
            while let Some(span) = self.next_span(&mut at, |_, txn_index_empty| !txn_index_empty)? {
                let index = self
                    .storage
                    .txn_index(&span.segment)
                    .await
                    .map_err(with_segment_context(&span))?;
                let first = index.partition_point(|txn| txn.last_offset < span.start_offset);

                for txn in index[first..]
                    .iter()
                    .take_while(|txn| txn.last_offset <= span.end_offset)
                {
                    if txn.first_offset < to {
                        found.push(AbortedTransaction {
                            producer_id: txn.producer_id,
                            first_offset: txn.first_offset,
                        });
                    }
                    // Every transaction that began before `to` had ended at this point.
                    if txn.last_stable_offset >= to {
                        return Ok(found);
                    }
                }
            }

            let local = self
                .log
                .look_up(move |log| log.aborted_transactions(at, to))
                .await
                .map_err(|error| self.disk_failed(&error))?;
            // Otherwise local segments were deleted meanwhile, so scan their remote copies.
            if self.log.local_log_start_offset() <= at {
                found.extend(local);
                return Ok(found);
            }
        }
    }

    /// Returns the first record whose timestamp is at least `timestamp`.
    pub(super) async fn find_by_timestamp(
        &self,
        timestamp: i64,
    ) -> Result<Option<TimestampAndOffset>, ReadFailure> {
        let mut at = self.log.log_start_offset();
        loop {
            while let Some(span) =
                self.next_span(&mut at, |max_timestamp, _| max_timestamp >= timestamp)?
            {
                if let Some(found) = self.find_timestamp_in_span(&span, timestamp).await? {
                    return Ok(Some(found));
                }
            }
            let local = self
                .log
                .look_up(move |log| log.offset_for_timestamp(timestamp))
                .await
                .map_err(|error| self.disk_failed(&error))?;
            // Otherwise local segments were deleted meanwhile, so scan their remote copies.
            if self.log.local_log_start_offset() <= at {
                return Ok(local);
            }
        }
    }

    /// Returns the first record with the largest timestamp. Differs: Kafka searches only locally.
    pub(super) async fn latest_record(&self) -> Result<Option<TimestampAndOffset>, ReadFailure> {
        // Search the disk first, so that a segment deleted locally meanwhile is not missed.
        let mut best = self
            .log
            .look_up(move |log| log.offset_for_timestamp(MAX_TIMESTAMP))
            .await
            .map_err(|error| self.disk_failed(&error))?;
        // Among equal timestamps, the lowest offset ranks highest.
        let rank = |timestamp: i64, offset: i64| (timestamp, std::cmp::Reverse(offset));
        let min_timestamp = best.map_or(0, |best| best.timestamp);
        let mut at = self.log.log_start_offset();
        let mut candidates = Vec::new();

        while let Some(span) =
            self.next_span(&mut at, |max_timestamp, _| max_timestamp >= min_timestamp)?
        {
            candidates.push((span.segment.max_timestamp_ms, span.start_offset));
            tokio::task::consume_budget().await;
        }

        candidates.sort_unstable_by_key(|&(timestamp, offset)| rank(timestamp, offset));
        while let Some((timestamp, offset)) = candidates.pop()
            && best.is_none_or(|best| rank(timestamp, offset) > rank(best.timestamp, best.offset))
        {
            let found = self.latest_record_in_span(&self.span_at(offset)?).await?;
            best = best
                .into_iter()
                .chain(found)
                .max_by_key(|record| rank(record.timestamp, record.offset));
        }

        Ok(best)
    }

    /// Returns the span's max-timestamp record. Uses binary search if the segment's maximum
    /// timestamp is outside the span.
    async fn latest_record_in_span(
        &self,
        span: &SegmentSpan,
    ) -> Result<Option<TimestampAndOffset>, ReadFailure> {
        let mut low = 0_i64;
        let mut high = span.segment.max_timestamp_ms;
        let mut best = None;
        let mut probe = high;
        while low <= high {
            match self.find_timestamp_in_span(span, probe).await? {
                Some(found) if found.timestamp >= high => return Ok(Some(found)),
                Some(found) => (low, best) = (found.timestamp + 1, Some(found)),
                None => high = probe - 1,
            }
            probe = low.midpoint(high);
        }
        Ok(best)
    }

    /// Returns the first record within `span` whose timestamp is at least `timestamp`.
    async fn find_timestamp_in_span(
        &self,
        span: &SegmentSpan,
        timestamp: i64,
    ) -> Result<Option<TimestampAndOffset>, ReadFailure> {
        let found = self
            .storage
            .find_by_timestamp(&span.segment, timestamp, span.start_offset)
            .await
            .map_err(with_segment_context(span))?;
        let found = found.filter(|found| found.offset <= span.end_offset);
        Ok(found.map(|found| TimestampAndOffset {
            timestamp: found.timestamp_ms,
            offset: found.offset,
            leader_epoch: found.leader_epoch,
        }))
    }

    /// Returns the part of a segment that begins at `offset`.
    fn span_at(&self, offset: i64) -> Result<SegmentSpan, ReadFailure> {
        match self.tier.span(self.partition, offset)? {
            Some(span) if span.start_offset <= offset => Ok(SegmentSpan {
                start_offset: offset,
                ..span
            }),
            _ if self.is_deleted(offset) => Err(ErrorCode::ReplicaNotAvailable.into()),
            next => {
                let last =
                    next.map_or(self.log.local_log_start_offset(), |next| next.start_offset) - 1;
                Err(ReadFailure::Store(format!(
                    "__remote_log_metadata lists no segment for the offsets {offset} to {last}"
                )))
            }
        }
    }

    /// Returns the next span from `at` that passes `wanted(max timestamp, has no txn index)`, and
    /// advances `at` past it. If there is none, advances `at` into the local log.
    fn next_span(
        &self,
        at: &mut i64,
        mut wanted: impl FnMut(i64, bool) -> bool,
    ) -> Result<Option<SegmentSpan>, ReadFailure> {
        let from = *at;
        let local_start = self.log.local_log_start_offset();
        if from >= local_start {
            return Ok(None);
        }

        let span = self.tier.find_span(self.partition, from, &mut wanted)?;

        // Looking up the gap yields an error with its end offset, unless it was filled meanwhile.
        let span = span.map_err(|hole| {
            self.span_at(hole)
                .err()
                .unwrap_or(ErrorCode::ReplicaNotAvailable.into())
        })?;
        let span = span.filter(|span| span.start_offset < local_start);

        // Recheck retention: just-deleted segments are not listed, so the scan could miss their
        // markers.
        if self.is_deleted(from) {
            return Err(ErrorCode::ReplicaNotAvailable.into());
        }

        *at = span
            .as_ref()
            .map_or(local_start, |span| span.end_offset + 1);
        Ok(span.map(|span| SegmentSpan {
            start_offset: span.start_offset.max(from),
            ..span
        }))
    }

    fn disk_failed(&self, error: &StorageError) -> ReadFailure {
        self.partition.read_error_code(error).into()
    }
}
