//! Decides which records of a batch survive compaction, and rewrites the batch. Sources:
//! `Cleaner.shouldRetainRecord`, `MemoryRecords.filterTo`, KIP-534.
//!
//! This module does no I/O: it maps an input batch to a filtered batch.
//!
//! Invariant: the record with the largest offset of a key survives, unless it is a tombstone that
//! is past its delete horizon or belongs to an aborted transaction.
//! Invariant: offsets never change. The remaining batch keeps its first and last offset.
//! Invariant: for each producer that the log knows, the batch with its last sequence number stays,
//! even if it becomes empty. So does the last batch of the round. No other empty batch stays.
//! Invariant: tombstones, and markers of transactions without remaining data, get a delete horizon
//! the first time they are seen, and stay until then.
//!
//! Differs: they also stay for a follower that is catching up, which may have what they delete.

use std::collections::BTreeMap;

use ottla_wire::protocol::batch::{
    BatchBuilder, BatchError, BatchHeader, BatchView, DecompressionLimits, RecordRef, empty_batch,
};

use super::offset_map::OffsetMap;
use super::transactions::AbortedTxnTracker;

/// The last record of a producer in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LastProducerRecord {
    pub(super) producer_epoch: i16,
    /// None if the producer wrote only a marker.
    pub(super) data_offset: Option<i64>,
}

/// Statistics on the data read and retained by compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::storage) struct Counts {
    pub(in crate::storage) records_read: u64,
    pub(in crate::storage) records_kept: u64,
    pub(in crate::storage) bytes_read: u64,
    pub(in crate::storage) bytes_kept: u64,
    /// Records without a key, which a compacted log must not contain.
    pub(in crate::storage) without_key: u64,
}

/// The state that decides which records one compaction round retains.
pub(super) struct CompactionFilter<'a> {
    pub(super) map: &'a OffsetMap,
    pub(super) transactions: AbortedTxnTracker,
    pub(super) last_records: BTreeMap<i64, LastProducerRecord>,
    pub(super) now_ms: i64,
    pub(super) delete_retention_ms: i64,
    /// No tombstone or marker from this offset on expires.
    pub(super) first_offset_to_replicate: i64,
    /// The first uncleanable offset. The batch just before it stays even if it becomes empty, so
    /// that a consumer's position can reach this offset.
    pub(super) round_end_offset: i64,
    pub(super) counts: Counts,
}

struct RetainedRecords {
    /// For each record of the batch, whether compaction retains it.
    kept: Vec<bool>,
    kept_count: usize,
    has_tombstones: bool,
}

impl CompactionFilter<'_> {
    /// Appends the remaining part of a batch to `out`. Batches must come in the order of the log.
    /// Fails if the batch is unreadable, in which case nothing may be removed from it.
    pub(super) fn filter(
        &mut self,
        batch: &BatchView<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), BatchError> {
        let before = out.len();
        self.counts.bytes_read += batch.bytes().len() as u64;
        self.counts.records_read += u64::try_from(batch.header().record_count).unwrap_or(0);
        self.filter_batch(batch, out)?;
        self.counts.bytes_kept += (out.len() - before) as u64;
        Ok(())
    }

    fn filter_batch(&mut self, batch: &BatchView<'_>, out: &mut Vec<u8>) -> Result<(), BatchError> {
        let header = batch.header();

        // A rewritten batch gets a new checksum, which must not make damaged data look valid.
        batch.verify_crc()?;

        // The tracker must see every batch, also those that stay for another reason.
        let is_discardable = if header.is_control() {
            self.transactions.is_discardable_marker(batch)
        } else {
            self.transactions.is_aborted(header)
        };

        if header.base_offset > self.map.latest_offset() {
            // The batch is beyond the range that this round compacts.
            self.retain_whole_batch(batch, out);
            return Ok(());
        }

        if header.is_control() {
            return self.filter_control(batch, is_discardable, out);
        }
        if is_discardable {
            self.keep_header_if_needed(header, out);
            return Ok(());
        }

        let retained = self.select_retained(batch)?;
        let needs_horizon = retained.has_tombstones && header.delete_horizon_ms().is_none();
        if retained.kept_count == 0 {
            self.keep_header_if_needed(header, out);
        } else if retained.kept_count == retained.kept.len() && !needs_horizon {
            self.retain_whole_batch(batch, out);
        } else {
            self.counts.records_kept += retained.kept_count as u64;
            self.rebuild(batch, &retained.kept, needs_horizon, out)?;
        }

        Ok(())
    }

    /// A discardable marker first gets a delete horizon, and is removed once that has passed.
    fn filter_control(
        &mut self,
        batch: &BatchView<'_>,
        is_discardable: bool,
        out: &mut Vec<u8>,
    ) -> Result<(), BatchError> {
        let header = batch.header();
        match header.delete_horizon_ms() {
            _ if header.record_count == 0 => self.keep_header_if_needed(header, out),
            Some(_) if is_discardable && self.has_expired(header) => {
                self.keep_header_if_needed(header, out)
            }
            None if is_discardable => {
                self.counts.records_kept += header.record_count as u64;
                self.rebuild(batch, &vec![true; header.record_count as usize], true, out)?;
            }
            _ => self.retain_whole_batch(batch, out),
        }
        Ok(())
    }

    /// Returns whether the batch's tombstones, or its marker, may go.
    fn has_expired(&self, header: &BatchHeader) -> bool {
        let horizon_ms = header.delete_horizon_ms();
        horizon_ms.is_some_and(|horizon_ms| horizon_ms <= self.now_ms)
            && header.last_offset() < self.first_offset_to_replicate
    }

    fn retain_whole_batch(&mut self, batch: &BatchView<'_>, out: &mut Vec<u8>) {
        self.counts.records_kept += u64::try_from(batch.header().record_count).unwrap_or(0);
        out.extend_from_slice(batch.bytes());
    }

    fn keep_header_if_needed(&self, header: &BatchHeader, out: &mut Vec<u8>) {
        if header.next_offset() == self.round_end_offset || self.is_last_of_its_producer(header) {
            out.extend_from_slice(&empty_batch(header));
        }
    }

    fn is_last_of_its_producer(&self, header: &BatchHeader) -> bool {
        if !header.has_producer_id() {
            return false;
        }
        self.last_records
            .get(&header.producer_id)
            .is_some_and(|last| match last.data_offset {
                Some(offset) => header.last_offset() == offset,
                // Keep the marker with the producer's latest epoch, which fences older epochs.
                None => header.is_control() && header.producer_epoch == last.producer_epoch,
            })
    }

    fn select_retained(&mut self, batch: &BatchView<'_>) -> Result<RetainedRecords, BatchError> {
        let has_expired = self.has_expired(batch.header());
        let mut retained = RetainedRecords {
            kept: Vec::new(),
            kept_count: 0,
            has_tombstones: false,
        };
        batch.visit_records::<BatchError>(DecompressionLimits::default(), |record| {
            let kept = self.should_retain_record(&record, has_expired);
            retained.kept.push(kept);
            if kept {
                retained.kept_count += 1;
                retained.has_tombstones |= record.value.is_none();
            }
            Ok(())
        })?;
        Ok(retained)
    }

    fn should_retain_record(&mut self, record: &RecordRef<'_>, has_expired: bool) -> bool {
        if record.offset > self.map.latest_offset() {
            return true;
        }
        // Drop records without a key, which predate the topic's `compact` policy.
        let Some(key) = record.key else {
            self.counts.without_key += 1;
            return false;
        };

        let is_latest = self
            .map
            .get(key)
            .is_none_or(|latest| record.offset >= latest);
        let is_expired_tombstone = record.value.is_none() && has_expired;
        is_latest && !is_expired_tombstone
    }

    /// Appends a copy of `batch` to `out`, with only the records that `kept` marks.
    fn rebuild(
        &self,
        batch: &BatchView<'_>,
        kept: &[bool],
        needs_horizon: bool,
        out: &mut Vec<u8>,
    ) -> Result<(), BatchError> {
        let header = batch.header();
        let mut builder = BatchBuilder::like(header, header.compression()?);
        if needs_horizon {
            builder =
                builder.delete_horizon_ms(self.now_ms.saturating_add(self.delete_retention_ms));
        }

        let mut kept = kept.iter();
        batch.visit_records::<BatchError>(DecompressionLimits::default(), |record| {
            if kept.next().copied().unwrap_or(true) {
                builder.append_record_ref(&record)
            } else {
                Ok(())
            }
        })?;

        builder.override_last_offset(header.last_offset());
        out.extend_from_slice(&builder.finish_vec()?);
        Ok(())
    }
}
