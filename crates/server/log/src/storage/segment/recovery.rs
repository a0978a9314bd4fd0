//! Segment recovery after an unclean stop: finds where the valid data ends.

use std::fs::File;
use std::ops::Range;
use std::sync::atomic::Ordering;

use ottla_wire::protocol::batch::{BatchError, BatchHeader, BatchView, HEADER_SIZE_UP_TO_MAGIC};

use super::{Boundary, Inner, Segment};
use crate::storage::damage::TaintedState;
use crate::storage::epochs::LeaderEpochs;
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::inspect::{InspectError, LogEntry, LogFile};
use crate::storage::loader::replay_batch;
use crate::storage::producer_state::ProducerState;
use crate::storage::scan::{BatchScanner, NextHeader};
use crate::storage::txn_index::AbortedTxn;

pub(in crate::storage) struct RecoveryResult {
    /// Whether bytes after the last valid batch were truncated.
    pub(in crate::storage) is_cut: bool,
    /// False if an already replayed batch had to be truncated too. The caller must then repeat the
    /// recovery with the original `producers`.
    pub(in crate::storage) is_state_valid: bool,
}

/// The part of a segment that recovery keeps.
struct ValidBatches {
    end: Boundary,
    /// See [`RecoveryResult::is_state_valid`].
    is_state_valid: bool,
    /// The batches in unreadable blocks, each range with its error.
    skipped: Vec<(Range<Boundary>, String)>,
}

impl Inner {
    /// Empties the indexes, and forgets all that was derived from the batches.
    fn reset_indexes(&mut self) -> Result<(), StorageError> {
        self.offset_index.file.reset()?;
        self.time_index.reset()?;
        self.txn_index.reset()?;
        self.max_timestamp = None;
        self.first_batch_timestamp = None;
        self.gap_before_last = None;
        self.bytes_since_last_index_entry = 0;
        Ok(())
    }

    /// Rewrites the transaction index with the `known` entries and the replayed ones after them, as
    /// far as their markers are below `end_offset`.
    fn restore_aborts(
        &mut self,
        known: &[AbortedTxn],
        end_offset: i64,
    ) -> Result<(), StorageError> {
        let mut replayed = self.txn_index.entries()?;
        if let Some(last_known) = known.last() {
            replayed.retain(|txn| last_known.last_offset < txn.last_offset);
        }

        self.txn_index.reset()?;
        known
            .iter()
            .chain(&replayed)
            .filter(|txn| txn.last_offset < end_offset)
            .try_for_each(|txn| self.txn_index.append(*txn))
    }
}

impl Segment {
    /// Truncates the segment at its first incomplete or invalid batch, rebuilds its indexes, and
    /// updates `producers` and `epochs`. Calls `read` with each batch's size, and `before_cut` with
    /// the truncation point.
    ///
    /// The CRC does not cover the base offset. A batch that follows a gap and overlaps the next
    /// batch is assumed to have a corrupt base offset.
    ///
    /// An unreadable block is not a torn write. With `skips_bad_blocks` its batches become damage,
    /// unless they are the last of the log. Otherwise it fails the recovery.
    pub(in crate::storage) fn recover(
        &self,
        producers: &mut ProducerState,
        epochs: &mut LeaderEpochs,
        skips_bad_blocks: bool,
        read: &dyn Fn(u64),
        before_cut: &dyn Fn(Boundary) -> Result<(), StorageError>,
    ) -> Result<RecoveryResult, StorageError> {
        let end = self.end();
        let file = self.file()?;
        fs::empty_if_unreadable(|| self.reject_old_messages(&file, end.position))?;
        self.damage.forget(&mut self.damage.list(), |_| true);
        self.bad_blocks.forget(|_| true);

        let mut inner = self.inner();
        let known_aborts = fs::empty_if_unreadable(|| {
            inner
                .txn_index
                .is_sane()?
                .then(|| inner.txn_index.entries())
                .transpose()
        })?;
        inner.reset_indexes()?;

        let replay = |inner: &mut Inner, batch: &BatchView<'_>| {
            let header = batch.header();
            epochs.assign_if_later(header.partition_leader_epoch, header.base_offset);
            if let Some(aborted) = replay_batch(producers, header, Some(batch)) {
                inner.txn_index.append(aborted)?;
            }
            producers.set_map_end_offset(header.next_offset());
            read(header.size_bytes() as u64);
            Ok(())
        };
        let valid = self.index_valid_batches(&mut inner, &file, end, skips_bad_blocks, replay)?;

        let valid_size = valid.end.position;
        let is_cut = valid_size < self.size_bytes();
        if is_cut {
            before_cut(valid.end)?;
            fs::set_len(&file, self.path(), valid_size)?;
            // Sync here, because no later flush covers a truncation at the recovery point.
            fs::sync(&file, self.path())?;
            self.size.store(valid_size, Ordering::Release);
            self.bad_blocks.forget(|bad| bad.start >= valid_size);
        }

        let max_timestamp = inner.max_timestamp()?;
        inner.time_index.maybe_append(max_timestamp)?;
        inner.offset_index.file.write_out_if_there_is_space()?;
        inner.time_index.file.write_out_if_there_is_space()?;

        // Only the old index has the transactions that begin or end in the skipped batches.
        if !valid.skipped.is_empty()
            && let Some(known) = &known_aborts
        {
            inner.restore_aborts(known, valid.end.offset)?;
        }
        drop(inner);

        for (between, problem) in valid.skipped {
            self.add_damage(&mut self.damage.list(), between, problem);
        }
        let taints = match known_aborts {
            Some(_) => TaintedState::State,
            None => TaintedState::AbortedTransactions,
        };
        self.mark_tainted(0, taints);

        Ok(RecoveryResult {
            is_cut,
            is_state_valid: valid.is_state_valid,
        })
    }

    /// Indexes each batch and passes it to `replay`, up to `end` or the first invalid one.
    fn index_valid_batches(
        &self,
        inner: &mut Inner,
        file: &File,
        end: Boundary,
        skips_bad_blocks: bool,
        mut replay: impl FnMut(&mut Inner, &BatchView<'_>) -> Result<(), StorageError>,
    ) -> Result<ValidBatches, StorageError> {
        let mut batches = BatchScanner::new(file, self.path(), 0, end.position);
        let mut next_offset = self.base_offset;
        // The position of the previous batch, if offsets are missing before it.
        let mut batch_after_gap = None;
        let mut is_state_valid = true;
        let mut skipped = Vec::new();

        let valid_size = loop {
            let position = batches.position();
            let batch = match batches.next() {
                Err(error) if error.is_unreadable() && skips_bad_blocks => {
                    let at = Boundary {
                        position,
                        offset: next_offset,
                    };
                    let next = self.boundary_after_bad_block(at, end, &error)?;
                    skipped.push((at..next, error.reason.to_string()));
                    batches = BatchScanner::new(file, self.path(), next.position, end.position);
                    next_offset = next.offset;
                    batch_after_gap = None;
                    // Index the next batch, so that later scans can start after the block.
                    inner.bytes_since_last_index_entry = self.index_interval_bytes + 1;
                    continue;
                }
                Err(error) => return Err(error),
                Ok(None) => break position,
                Ok(Some(batch)) => batch
                    .and_then(|batch| self.check_recovered(&batch, next_offset).map(|()| batch)),
            };

            let batch = match batch {
                Ok(batch) => batch,
                Err(_) if self.cut_padding_at(position)? => break position,
                Err(error) => {
                    // If this batch overlaps one that follows a gap, that one is cut off too.
                    let overlaps = matches!(error, BatchError::InvalidBatch(_));
                    let misplaced = batch_after_gap.filter(|_| overlaps);
                    is_state_valid = misplaced.is_none();
                    let position = misplaced.unwrap_or(position);
                    tracing::warn!(
                        path = %self.path().display(),
                        position,
                        %error,
                        "found an invalid batch; truncating the log here"
                    );
                    break position;
                }
            };

            let header = batch.header();
            let follows_gap = header.base_offset > next_offset;
            inner.gap_before_last = follows_gap.then(|| Box::new(next_offset..header.base_offset));
            batch_after_gap = follows_gap.then_some(position);
            inner.index_batch(header, position, self.index_interval_bytes)?;
            replay(inner, &batch)?;
            next_offset = header.next_offset();
        };

        Ok(ValidBatches {
            end: Boundary {
                position: valid_size,
                offset: next_offset,
            },
            is_state_valid,
            skipped,
        })
    }

    /// Returns the gap before the last batch that recovery has read.
    pub(in crate::storage) fn gap_before_last(&self) -> Option<Range<i64>> {
        self.inner().gap_before_last.as_deref().cloned()
    }

    /// Rejects a segment that starts with pre-0.11 messages, which truncation would destroy. They
    /// precede all newer batches, and their checksum distinguishes them from corruption.
    pub(super) fn reject_old_messages(&self, file: &File, size: u64) -> Result<(), StorageError> {
        const MAX_BYTES: u64 = 256 << 20;

        let path = self.path();
        let mut header = [0; HEADER_SIZE_UP_TO_MAGIC];
        let read = fs::read_at(file, path, &mut header, 0)?;
        let magic = header[HEADER_SIZE_UP_TO_MAGIC - 1];
        if read < header.len() || magic > 1 {
            return Ok(());
        }

        match LogFile::open(path)?
            .batches(0, size.min(MAX_BYTES))
            .next_entry()
        {
            Ok(Some(LogEntry::Message(message))) if message.is_valid => {
                let reason = format!(
                    "holds messages of the format before Kafka 0.11 (magic {}), which cannot be \
                     recovered here after an unclean stop; it is left as it is",
                    message.magic
                );
                Err(StorageError::new(path, std::io::Error::other(reason)))
            }
            Err(InspectError::Storage(error)) => Err(error),
            _ => Ok(()),
        }
    }

    fn check_recovered(&self, batch: &BatchView<'_>, next_offset: i64) -> Result<(), BatchError> {
        batch.verify_crc()?;
        let header = batch.header();
        let ascending =
            header.base_offset >= next_offset && header.last_offset() >= header.base_offset;
        if ascending && self.can_index(header.last_offset()) {
            Ok(())
        } else {
            let first = header.base_offset;
            let last = header.last_offset();
            Err(BatchError::InvalidBatch(format!(
                "batch offsets {first} to {last} are invalid for next offset {next_offset}"
            )))
        }
    }

    /// Trims the file to `end` if only padding follows, and returns whether that was the case.
    pub(in crate::storage) fn cut_padding_at(&self, end: u64) -> Result<bool, StorageError> {
        let size = self.size_bytes();
        if end >= size {
            return Ok(true);
        }
        let is_padding = fs::empty_if_unreadable(|| {
            LogFile::open(self.path())?
                .batches(end, size)
                .is_at_padding()
        })?;
        if is_padding {
            fs::set_len(&*self.file()?, self.path(), end)?;
            self.size.store(end, Ordering::Release);
        }
        Ok(is_padding)
    }

    /// Returns whether the transaction index matches this segment and the other two indexes exist
    /// and are well-formed. If not, the caller rebuilds them.
    pub(in crate::storage) fn indexes_are_sane(&self) -> Result<bool, StorageError> {
        Ok(self.offset_and_time_indexes_are_sane()?
            && fs::empty_if_unreadable(|| self.txn_index_is_sane(&mut self.inner()))?)
    }

    pub(in crate::storage) fn offset_and_time_indexes_are_sane(
        &self,
    ) -> Result<bool, StorageError> {
        let mut inner = self.inner();
        let index_size = fs::size(inner.offset_index.file.path())?;
        let time_index_size = fs::size(inner.time_index.file.path())?;
        let (Some(index_size), Some(time_index_size)) = (index_size, time_index_size) else {
            return Ok(false);
        };

        // An offset index entry, an offset and a position, has 8 bytes. A time index entry has 12.
        // The trailing zeroes of a preallocated index sort before its first entry, failing this.
        let sane = index_size % 8 == 0
            && time_index_size % 12 == 0
            && (index_size == 0 || inner.offset_index.last()?.0 > self.base_offset)
            && inner.offset_index.last()?.1 < self.size_bytes().max(1)
            && (time_index_size == 0
                || inner.time_index.last()?.timestamp > 0
                || time_index_size == 12);
        // A time index entry without any batch means that the segment has lost its content.
        let is_emptied = self.size_bytes() == 0 && inner.time_index.last()?.timestamp > 0;
        Ok(sane && !is_emptied && !inner.has_unreadable_entries())
    }

    /// Returns whether the indexes have no entry at or beyond `end`. If so, it also looks for the
    /// largest timestamp after the last entries, because an unclean stop does not add it to the
    /// index.
    pub(in crate::storage) fn indexes_end_below(&self, end: i64) -> Result<bool, StorageError> {
        let mut inner = self.inner();
        let time_is_below =
            inner.time_index.file.len() == 0 || inner.time_index.last()?.offset < end;
        if !time_is_below || inner.offset_index.last()?.0 >= end {
            return Ok(false);
        }
        for index in 0..inner.txn_index.file.len() {
            if inner.txn_index.entry(index)?.last_offset >= end {
                return Ok(false);
            }
        }

        self.rescan_max_timestamp(&mut inner)?;
        Ok(true)
    }

    /// Checks each entry against its marker, and against the transaction's first batch if that is
    /// in this segment. No other file says which transactions were aborted.
    fn txn_index_is_sane(&self, inner: &mut Inner) -> Result<bool, StorageError> {
        if inner.txn_index.file.len() == 0 {
            return Ok(true);
        }
        if !inner.txn_index.is_sane()? {
            return Ok(false);
        }

        let file = self.file()?;
        let size = self.size_bytes();
        for index in 0..inner.txn_index.file.len() {
            let txn = inner.txn_index.entry(index)?;
            let mut batch_at = |offset| {
                let from = inner.offset_index.lookup(offset)?;
                let headers = self.headers_from(&file, from, size)?;
                match self.find_batch_at_or_after(headers, offset)? {
                    NextHeader::Batch(located) => Ok::<_, StorageError>(Some(located.header)),
                    NextHeader::Unreadable(_) | NextHeader::End => Ok(None),
                }
            };
            let is_of_producer = |header: &BatchHeader| {
                header.producer_id == txn.producer_id && header.is_transactional()
            };

            let is_marker = |header: BatchHeader| {
                header.base_offset <= txn.last_offset
                    && header.is_control()
                    && is_of_producer(&header)
            };
            if !batch_at(txn.last_offset)?.is_some_and(is_marker) {
                return Ok(false);
            }

            // Compaction may have removed the first batch.
            let is_first = |header: BatchHeader| {
                header.base_offset > txn.first_offset
                    || (header.base_offset == txn.first_offset && is_of_producer(&header))
            };
            if txn.first_offset >= self.base_offset
                && !batch_at(txn.first_offset)?.is_some_and(is_first)
            {
                return Ok(false);
            }
        }

        Ok(true)
    }
}
