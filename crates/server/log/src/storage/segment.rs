//! One segment: a `.log` file and its indexes. Sources: `LogSegment`, `FileRecords`.
//!
//! ```text
//!   00000000000000000100.log        batches, nothing else
//!   00000000000000000100.index      offset    -> position     an entry every index.interval.bytes
//!   00000000000000000100.timeindex  timestamp -> offset       with each of those, and one when the
//!                                                             segment is rolled or closed
//!   00000000000000000100.txnindex   aborted transactions      only when there are some
//! ```
//!
//! Invariant: `size` is published after the bytes below it are in the file, so a reader that loads
//! it may read up to it.
//! Invariant: only the holder of the log's writer lock appends and truncates.
//! Invariant: the files of a log's first segment are created with its first batch, so a partition
//! without records is a directory with only its topic id. All files of a later segment are created
//! together when it begins.
//!
//! Invariant: an index entry is only a hint. The batch that an entry points to is checked, and if
//! it does not match, the segment is scanned from its beginning. A damaged index therefore makes a
//! lookup slow, not wrong. (Apache Kafka trusts every entry.)
//!
//! Differs: `preallocate` is ignored. A segment that is written to ends with padding instead, see
//! [`super::padding`]. A file that Kafka preallocated is cut after its last batch.

use std::fs::File;
use std::io::IoSlice;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use ottla_wire::common::file_slice::FileSlice;
use ottla_wire::protocol::batch::BatchHeader;
use ottla_wire::protocol::records::Records;
use parking_lot::{Mutex, MutexGuard};

use super::bad_blocks::BadBlocks;
use super::config::LogConfig;
use super::damage::TaintedState;
use super::entry_file::UnsyncedFile;
use super::errors::StorageError;
use super::fs;
use super::index::OffsetIndex;
use super::open_files::LazyFile;
use super::padding::Padding;
use super::producer_state::CompletedTxn;
use super::scan::{HeaderScanner, NextHeader, ReadWindow};
use super::time_index::{TimeIndex, TimestampOffset};
use super::txn_index::{AbortedTxn, TxnIndex};

mod batch;
mod latest;
mod names;
mod recovery;
mod search;
mod survey;
mod unreadable;
mod walk;
mod writeback;

pub(super) use batch::{StampedBatch, end_txn_marker, end_txn_marker_of, producer_batch};
use latest::LatestBatches;
pub(super) use search::{FoundRecord, OffsetLookup};
use survey::KnownDamage;
pub(super) use walk::Boundary;
use writeback::Writeback;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BatchPosition {
    pub(super) base_offset: i64,
    pub(super) position: u64,
    pub(super) size_bytes: usize,
}

/// The properties of an append that determine whether to roll the segment.
pub(super) struct RollParams {
    pub(super) max_segment_ms: i64,
    pub(super) max_segment_bytes: u64,
    pub(super) max_timestamp: i64,
    pub(super) last_offset: i64,
    pub(super) append_bytes: u64,
    pub(super) now_ms: i64,
}

/// The content of a segment's index files.
pub(super) struct IndexBytes {
    pub(super) offset_index: Bytes,
    pub(super) time_index: Bytes,
    pub(super) txn_index: Bytes,
}

struct Inner {
    offset_index: OffsetIndex,
    time_index: TimeIndex,
    txn_index: TxnIndex,
    /// The largest timestamp so far; None until it is first needed.
    max_timestamp: Option<TimestampOffset>,
    /// The first batch's maximum timestamp, loaded lazily. `None` for an empty segment.
    first_batch_timestamp: Option<i64>,
    created_ms: i64,
    bytes_since_last_index_entry: u64,
    latest: LatestBatches,
    /// An exclusive upper bound of the offsets. `i64::MAX` until the loader sets it.
    end_offset: i64,
    /// See [`Segment::gap_before_last`].
    gap_before_last: Option<Box<Range<i64>>>,
}

impl Inner {
    /// Returns the largest timestamp. Requires [`Segment::load_max_timestamp`] unless empty.
    fn max_timestamp(&mut self) -> Result<TimestampOffset, StorageError> {
        match self.max_timestamp {
            Some(known) => Ok(known),
            None => Ok(*self.max_timestamp.insert(self.time_index.last()?)),
        }
    }

    /// Records a batch at `position`, and adds index entries once per index interval.
    fn index_batch(
        &mut self,
        header: &BatchHeader,
        position: u64,
        index_interval_bytes: u64,
    ) -> Result<(), StorageError> {
        if header.max_timestamp > self.max_timestamp()?.timestamp {
            self.max_timestamp = Some(TimestampOffset {
                timestamp: header.max_timestamp,
                offset: header.last_offset(),
            });
        }

        if self.bytes_since_last_index_entry > index_interval_bytes {
            self.offset_index.append(header.last_offset(), position)?;
            let max_timestamp = self.max_timestamp()?;
            self.time_index.maybe_append(max_timestamp)?;
            self.bytes_since_last_index_entry = 0;
        }
        self.bytes_since_last_index_entry += header.size_bytes() as u64;
        Ok(())
    }
}

/// A log segment. Any number of readers can run concurrently with its single writer.
pub(super) struct Segment {
    base_offset: i64,
    /// The `.log` file.
    file: LazyFile,
    /// True once the files exist.
    is_created: AtomicBool,
    size: AtomicU64,
    padding: Padding,
    index_interval_bytes: u64,
    roll_jitter_ms: i64,
    /// Serializes syncs and writeback, and stores the error of a failed one. Locked before `inner`.
    failed_sync: Mutex<Option<Box<StorageError>>>,
    writeback: Writeback,
    inner: Mutex<Inner>,
    damage: KnownDamage,
    bad_blocks: BadBlocks,
    is_txn_index_unreadable: AtomicBool,
    /// Where the recently written bytes begin.
    recent_from: AtomicU64,
    /// The size at the last [`Segment::age`], which becomes `recent_from` at the next one.
    period_start: AtomicU64,
    has_empty_batches: AtomicBool,
}

pub(super) const LOG_SUFFIX: &str = ".log";
pub(super) const INDEX_SUFFIX: &str = ".index";
pub(super) const TIME_INDEX_SUFFIX: &str = ".timeindex";
pub(super) const TXN_INDEX_SUFFIX: &str = ".txnindex";
pub(super) const DELETED_SUFFIX: &str = ".deleted";

/// Returns random jitter, so that segments created together do not all roll at once.
fn roll_jitter_ms(config: &LogConfig) -> i64 {
    match config.segment_jitter_ms.min(config.segment_ms) {
        ..=0 => 0,
        bound => ottla_wire::common::random::Random::from_entropy().below(bound as u64) as i64,
    }
}

/// Returns the path of a segment's file: 20 digits, `suffix`, and `extra_suffix`, which is
/// `.cleaned`, `.swap` or "".
pub(super) fn segment_path(
    dir: &Path,
    base_offset: i64,
    suffix: &str,
    extra_suffix: &str,
) -> PathBuf {
    dir.join(format!("{base_offset:020}{suffix}{extra_suffix}"))
}

impl Segment {
    /// Returns an empty segment. Its files must not exist; the first append creates them.
    pub(super) fn new_empty(
        dir: &Path,
        base_offset: i64,
        config: &LogConfig,
        now_ms: i64,
    ) -> Segment {
        let path = |suffix| segment_path(dir, base_offset, suffix, "");
        Segment {
            base_offset,
            size: AtomicU64::new(0),
            padding: Padding::default(),
            file: LazyFile::new(path(LOG_SUFFIX)),
            is_created: AtomicBool::new(false),
            index_interval_bytes: config.index_interval_bytes.max(0) as u64,
            roll_jitter_ms: roll_jitter_ms(config),
            failed_sync: Mutex::default(),
            writeback: Writeback::starting_at(0),
            inner: Mutex::new(Inner {
                offset_index: OffsetIndex::new_uncreated(
                    path(INDEX_SUFFIX),
                    base_offset,
                    config.segment_index_bytes,
                ),
                time_index: TimeIndex::new_uncreated(
                    path(TIME_INDEX_SUFFIX),
                    base_offset,
                    config.segment_index_bytes,
                ),
                txn_index: TxnIndex::new_uncreated(path(TXN_INDEX_SUFFIX), base_offset),
                max_timestamp: None,
                first_batch_timestamp: None,
                created_ms: now_ms,
                bytes_since_last_index_entry: 0,
                latest: LatestBatches::default(),
                end_offset: base_offset,
                gap_before_last: None,
            }),
            damage: KnownDamage::default(),
            bad_blocks: BadBlocks::default(),
            is_txn_index_unreadable: AtomicBool::new(false),
            recent_from: AtomicU64::new(0),
            period_start: AtomicU64::new(0),
            has_empty_batches: AtomicBool::new(false),
        }
    }

    /// Removes the files left by a failed [`Segment::open`] of a new segment. After a restart they
    /// would hide any records that the previous segment receives beyond their base offset.
    pub(super) fn remove_partial(dir: &Path, base_offset: i64) -> Result<(), StorageError> {
        let mut paths = [LOG_SUFFIX, INDEX_SUFFIX, TIME_INDEX_SUFFIX]
            .iter()
            .map(|suffix| segment_path(dir, base_offset, suffix, ""));

        // The removal must succeed, so treat even a full disk as a fatal I/O error.
        paths
            .try_for_each(|path| fs::remove_file(&path))
            .map_err(|error| StorageError::new(error.path, std::io::Error::other(error.reason)))
    }

    /// Opens the segment whose `.log` exists, or begins a new one if `create` is set.
    /// `extra_suffix` is "" except for the cleaner and for interrupted swaps.
    pub(super) fn open(
        dir: &Path,
        base_offset: i64,
        config: &LogConfig,
        now_ms: i64,
        create: bool,
        extra_suffix: &str,
    ) -> Result<Segment, StorageError> {
        let path = |suffix| segment_path(dir, base_offset, suffix, extra_suffix);
        let file = LazyFile::new(path(LOG_SUFFIX));
        if create {
            fs::make_empty(&*file.open_or_create()?, file.path())?;
        }

        let inner = Inner {
            offset_index: OffsetIndex::new(
                path(INDEX_SUFFIX),
                base_offset,
                config.segment_index_bytes,
                create,
            )?,
            time_index: TimeIndex::new(
                path(TIME_INDEX_SUFFIX),
                base_offset,
                config.segment_index_bytes,
                create,
            )?,
            txn_index: TxnIndex::new(path(TXN_INDEX_SUFFIX), base_offset)?,
            max_timestamp: None,
            first_batch_timestamp: None,
            created_ms: now_ms,
            bytes_since_last_index_entry: 0,
            latest: LatestBatches::default(),
            end_offset: if create { base_offset } else { i64::MAX },
            gap_before_last: None,
        };

        let size = fs::size(file.path())?.unwrap_or(0);
        Ok(Segment {
            base_offset,
            size: AtomicU64::new(size),
            damage: KnownDamage::default(),
            bad_blocks: BadBlocks::default(),
            is_txn_index_unreadable: AtomicBool::new(false),
            recent_from: AtomicU64::new(size),
            period_start: AtomicU64::new(size),
            has_empty_batches: AtomicBool::new(false),
            padding: Padding::default(),
            file,
            is_created: AtomicBool::new(true),
            index_interval_bytes: config.index_interval_bytes.max(0) as u64,
            roll_jitter_ms: roll_jitter_ms(config),
            failed_sync: Mutex::default(),
            writeback: Writeback::starting_at(size),
            inner: Mutex::new(inner),
        })
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    pub(super) fn is_locked(&self) -> bool {
        self.inner.try_lock().is_none()
    }

    pub(super) fn base_offset(&self) -> i64 {
        self.base_offset
    }

    pub(super) fn path(&self) -> &Path {
        self.file.path()
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.size.load(Ordering::Acquire)
    }

    /// Returns the `.log` file, which must exist.
    pub(super) fn file(&self) -> Result<Arc<File>, StorageError> {
        self.file.open()
    }

    /// Returns a window on the first `end` bytes of the file, sized to read about `bytes`.
    fn window<'a>(&'a self, file: &'a File, end: u64, bytes: u64) -> ReadWindow<'a> {
        ReadWindow::with_read_size(file, self.path(), end, bytes).with_bad_blocks(&self.bad_blocks)
    }

    fn headers<'a>(&'a self, file: &'a File, position: u64, end: u64) -> HeaderScanner<'a> {
        HeaderScanner::new(file, self.path(), position, end).with_bad_blocks(&self.bad_blocks)
    }

    /// Returns a file slice for a zero-copy send, or reads the bytes if too many files are open.
    pub(super) fn records(&self, position: u64, len: usize) -> Result<Records, StorageError> {
        let file = self.file()?;
        if !self.file.is_over_limit() && !fs::is_reserved(&*file) {
            return Ok(Records::File(FileSlice {
                file,
                position,
                len,
            }));
        }

        Ok(Records::Bytes(self.read_bytes(position, len)?.into()))
    }

    /// Copies up to `len` bytes at `position` into memory.
    pub(super) fn read_bytes(&self, position: u64, len: usize) -> Result<Vec<u8>, StorageError> {
        let mut bytes = vec![0; len];
        let read = fs::read_at(&*self.file()?, self.path(), &mut bytes, position)
            .map_err(StorageError::into_damage_if_unreadable)?;
        bytes.truncate(read);
        Ok(bytes)
    }

    /// Returns whether this process has appended or verified a batch without records here. That
    /// is enough for reads, which return only batches that this process has appended or verified.
    pub(super) fn has_empty_batches(&self) -> bool {
        self.has_empty_batches.load(Ordering::Relaxed)
    }

    /// Returns whether `position` was written after the second-to-last [`Segment::age`].
    pub(super) fn is_recently_written(&self, position: u64) -> bool {
        position >= self.recent_from.load(Ordering::Relaxed)
    }

    /// Ends the current period of writes. The bytes of the period before it stop being recent.
    pub(super) fn age(&self) {
        let period_start = self.period_start.swap(self.size_bytes(), Ordering::Relaxed);
        self.recent_from.store(period_start, Ordering::Relaxed);
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.damage.is_present()
    }

    pub(super) fn is_created(&self) -> bool {
        self.is_created.load(Ordering::Acquire)
    }

    /// Closes the files until they are needed again.
    pub(super) fn release_files(&self) -> Result<(), StorageError> {
        let mut inner = self.inner();
        inner.offset_index.file.write_out_if_there_is_space()?;
        inner.time_index.file.write_out_if_there_is_space()?;
        inner.txn_index.file.write_out_if_there_is_space()?;

        inner.offset_index.file.release();
        inner.time_index.file.release();
        inner.txn_index.file.release();
        self.file.close();
        Ok(())
    }

    /// Returns whether `offset` fits in a 31-bit index offset relative to `base_offset`.
    pub(super) fn can_hold_offset(base_offset: i64, offset: i64) -> bool {
        (0..=i64::from(i32::MAX)).contains(&offset.wrapping_sub(base_offset))
    }

    fn can_index(&self, offset: i64) -> bool {
        Segment::can_hold_offset(self.base_offset, offset)
    }

    /// Returns whether the append that `params` describes must go to a new segment.
    pub(super) fn should_roll(&self, params: &RollParams) -> Result<bool, StorageError> {
        let size = self.size_bytes();
        if size + params.append_bytes > params.max_segment_bytes
            || !self.can_index(params.last_offset)
        {
            return Ok(true);
        }

        {
            let inner = self.inner();
            if inner.offset_index.is_full() || inner.time_index.is_full() {
                return Ok(true);
            }
        }

        if size == 0 {
            return Ok(false);
        }
        // Roll away from bad blocks, which make partial writes fail.
        if self.has_bad_blocks() {
            return Ok(true);
        }

        // The age is measured in record timestamps, or by the clock if the first batch has none.
        let age_ms = match self.first_batch_timestamp()? {
            Some(first) if first >= 0 => params.max_timestamp.saturating_sub(first),
            _ => params.now_ms - self.inner().created_ms,
        };
        Ok(age_ms > params.max_segment_ms - self.roll_jitter_ms)
    }

    /// Returns the maximum timestamp of the first batch, or None if there is none or it is damaged.
    /// It only decides when to roll and to compact.
    pub(super) fn first_batch_timestamp(&self) -> Result<Option<i64>, StorageError> {
        if let Some(known) = self.inner().first_batch_timestamp {
            return Ok(Some(known));
        }

        let size = self.size_bytes();
        if size == 0 {
            return Ok(None);
        }

        let first = match self.headers(&*self.file()?, 0, size).next()? {
            NextHeader::Batch(first) => Some(first.header.max_timestamp),
            NextHeader::Unreadable(_) if !self.is_damaged() => {
                // Record the corruption, which is not known yet.
                self.survey(self.base_offset, 1)?;
                None
            }
            NextHeader::Unreadable(_) | NextHeader::End => None,
        };
        self.inner().first_batch_timestamp = first;
        Ok(first)
    }

    /// Creates the files of a segment from [`Segment::new_empty`], unless they exist.
    pub(super) fn create_files(&self) -> Result<(), StorageError> {
        if !self.is_created() {
            self.file.open_or_create()?;
            let mut inner = self.inner();
            inner.offset_index.file.ensure()?;
            inner.time_index.file.ensure()?;
            self.is_created.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// Appends batches in one write and returns their start position. If `more_follows`, the write
    /// may add padding after them.
    pub(super) fn append(
        &self,
        batches: &[StampedBatch<'_>],
        more_follows: bool,
    ) -> Result<u64, StorageError> {
        let start = self.size_bytes();
        self.create_files()?;
        let file = self.file()?;
        let total_bytes: u64 = batches.iter().map(|batch| batch.size_bytes() as u64).sum();
        let end = start + total_bytes;

        let write = |zeroes: &[u8]| {
            let zeroes = (!zeroes.is_empty()).then_some(zeroes);
            // A single batch without padding needs no allocation.
            if let ([batch], None) = (batches, zeroes) {
                let mut parts = [
                    IoSlice::new(&batch.header_bytes),
                    IoSlice::new(&batch.payload),
                ];
                return fs::write_vectored_at(&file, self.path(), &mut parts, start);
            }

            let mut parts: Vec<_> = batches
                .iter()
                .flat_map(|batch| [&batch.header_bytes, &*batch.payload])
                .chain(zeroes)
                .map(IoSlice::new)
                .collect();
            fs::write_vectored_at(&file, self.path(), &mut parts, start)
        };

        let mut zeroes = if more_follows {
            self.padding.zeroes_after(start, end)
        } else {
            &[]
        };
        let mut written = write(zeroes);
        if !zeroes.is_empty() && written.as_ref().is_err_and(StorageError::is_full) {
            // Retry without padding, because the records alone may still fit.
            zeroes = &[];
            written = write(zeroes);
        }

        if let Err(error) = written {
            // Remove the partial write, which would otherwise look like a torn acknowledged batch.
            fs::set_len(&file, self.path(), start)?;
            self.padding.mark_removed();
            return Err(error);
        }
        self.padding.record_write(end, zeroes.len());

        self.publish(batches, start..end)?;
        Ok(start)
    }

    /// Makes batches that were written to `bytes` visible to readers, and indexes them.
    fn publish(&self, batches: &[StampedBatch<'_>], bytes: Range<u64>) -> Result<(), StorageError> {
        let mut inner = self.inner();
        self.size.store(bytes.end, Ordering::Release);
        if let Some(last) = batches.last() {
            inner.end_offset = last.header.next_offset();
        }

        // Update the recent batch cache before any fallible step, because it must have no gaps.
        let mut position = bytes.start;
        for batch in batches {
            let size_bytes = batch.size_bytes();
            let batch_position = BatchPosition {
                base_offset: batch.header.base_offset,
                position,
                size_bytes,
            };
            inner
                .latest
                .push(batch_position, batch.header.last_offset());
            if batch.header.record_count == 0 {
                self.has_empty_batches.store(true, Ordering::Relaxed);
            }
            position += size_bytes as u64;
        }

        self.load_max_timestamp(&mut inner)?;
        let mut position = bytes.start;
        for batch in batches {
            inner.index_batch(&batch.header, position, self.index_interval_bytes)?;
            position += batch.size_bytes() as u64;
        }
        Ok(())
    }

    /// Adds an aborted transaction to the index; does nothing for a committed one.
    pub(super) fn append_completed_txn(
        &self,
        completed: &CompletedTxn,
        last_stable_offset: i64,
    ) -> Result<(), StorageError> {
        if !completed.is_aborted {
            return Ok(());
        }

        let CompletedTxn {
            producer_id,
            first_offset,
            last_offset,
            ..
        } = *completed;
        self.inner().txn_index.append(AbortedTxn {
            producer_id,
            first_offset,
            last_offset,
            last_stable_offset,
        })
    }

    /// Adds aborted transactions from the index of another segment.
    pub(super) fn append_aborted(&self, txns: &[AbortedTxn]) -> Result<(), StorageError> {
        let mut inner = self.inner();
        txns.iter().try_for_each(|txn| inner.txn_index.append(*txn))
    }

    /// Collects the aborted transactions that overlap `[from, to)`; see [`TxnIndex::collect`].
    pub(super) fn collect_aborted(
        &self,
        from: i64,
        to: i64,
        found: &mut Vec<AbortedTxn>,
    ) -> Result<bool, StorageError> {
        if self.is_damaged()
            && let Some(damage) = self
                .damage()
                .into_iter()
                .find(|damage| damage.taints == TaintedState::AbortedTransactions)
        {
            return Err(damage.into());
        }

        self.inner()
            .txn_index
            .collect(from, to, found)
            .map_err(|error| self.note_txn_index_error(error))
    }

    pub(super) fn aborted_count(&self) -> usize {
        self.inner().txn_index.file.len()
    }

    /// Returns the sizes of the offset index and the time index.
    pub(super) fn index_sizes_bytes(&self) -> (u64, u64) {
        let inner = self.inner();
        (
            inner.offset_index.file.size_bytes(),
            inner.time_index.file.size_bytes(),
        )
    }

    pub(super) fn index_bytes(&self) -> Result<IndexBytes, StorageError> {
        let inner = self.inner();
        Ok(IndexBytes {
            offset_index: inner.offset_index.file.bytes()?.into(),
            time_index: inner.time_index.file.bytes()?.into(),
            txn_index: inner.txn_index.file.bytes()?.into(),
        })
    }

    /// Truncates the segment at the batch that holds `offset`.
    pub(super) fn truncate_to(&self, offset: i64, now_ms: i64) -> Result<(), StorageError> {
        let position = self.position_of(offset)?;
        let file = self.file()?;
        let mut damage = self.damage.list();

        self.inner().latest.clear();
        self.set_end_offset(offset);
        if let Some(position) = position {
            self.damage
                .forget(&mut damage, |damage| damage.bytes.start >= position);
            self.bad_blocks.forget(|bad| bad.start >= position);
            self.size.store(position, Ordering::Release);
            self.writeback.continue_at(position);
            fs::set_len(&file, self.path(), position)?;
            self.padding.mark_removed();
            // Sync the log first: recovery detects extra index entries, but not missing aborts.
            self.flush_records()?;
        }

        let mut inner = self.inner();
        inner.offset_index.truncate_to(offset)?;
        inner.time_index.truncate_to(offset)?;
        inner.txn_index.truncate_to(offset)?;

        let size = self.size_bytes();
        if size == 0 {
            inner.created_ms = now_ms;
            inner.first_batch_timestamp = None;
        }
        inner.bytes_since_last_index_entry = 0;

        // The batch with the largest timestamp may be gone: start from the last index entry and
        // look for a larger one in the batches after it.
        let last_entry = inner.time_index.last()?;
        let scan_from = inner.offset_index.lookup(last_entry.offset)?;
        inner.max_timestamp = Some(self.scan_max_timestamp(last_entry, scan_from)?);
        Ok(())
    }

    pub(super) fn has_padding(&self) -> bool {
        self.padding.is_present()
    }

    fn remove_padding(&self) -> Result<(), StorageError> {
        if self.padding.is_present() {
            fs::set_len(&*self.file()?, self.path(), self.size_bytes())?;
            self.padding.mark_removed();
        }
        Ok(())
    }

    /// Trims the padding if idle since the last call. Returns whether padding remains.
    pub(super) fn remove_idle_padding(&self) -> Result<bool, StorageError> {
        if self.padding.is_present() && !self.padding.is_in_use(self.size_bytes()) {
            self.remove_padding()?;
        }
        Ok(self.padding.is_present())
    }

    /// Adds the last entry of the time index and writes all index files out. Called before the next
    /// segment begins, and at a clean stop.
    pub(super) fn on_become_inactive(&self) -> Result<(), StorageError> {
        self.remove_padding()?;

        let mut inner = self.inner();
        self.load_max_timestamp(&mut inner)?;
        let max_timestamp = inner.max_timestamp()?;
        inner.time_index.maybe_append(max_timestamp)?;
        drop(inner);

        self.write_indexes()
    }

    /// Writes the index entries that are only in memory, without syncing.
    pub(super) fn write_indexes(&self) -> Result<(), StorageError> {
        let mut inner = self.inner();
        inner.offset_index.file.write_out()?;
        inner.time_index.file.write_out()?;
        inner.txn_index.file.write_out()
    }

    /// Returns whether a file was created since the last call; the directory must then be synced.
    pub(super) fn take_needs_dir_sync(&self) -> bool {
        self.inner().txn_index.take_needs_dir_sync()
    }

    /// Syncs only the `.log` file. The kernel reports a lost write to just one fsync, so syncs are
    /// serialized and a failure is permanent.
    pub(super) fn flush_records(&self) -> Result<(), StorageError> {
        if !self.is_created() {
            return Ok(());
        }

        let file = self.file()?;
        self.writeback.continue_at(self.size_bytes());
        self.padding.count_sync();

        let mut failed = self.failed_sync.lock();
        if failed.is_none() {
            *failed = fs::sync(&file, self.path()).err().map(Box::new);
        }
        failed.as_deref().cloned().map_or(Ok(()), Err)
    }

    /// Syncs the `.log` file first, so that it is durable even if the indexes hit a full disk.
    pub(super) fn flush(&self) -> Result<(), StorageError> {
        self.flush_records()?;
        self.flush_index(|inner| inner.offset_index.file.begin_flush())?;
        self.flush_index(|inner| inner.time_index.file.begin_flush())?;
        self.flush_index(|inner| inner.txn_index.file.begin_flush())
    }

    /// Syncs an index without holding `inner`, which request threads need.
    fn flush_index(
        &self,
        begin: fn(&mut Inner) -> Result<Option<UnsyncedFile>, StorageError>,
    ) -> Result<(), StorageError> {
        let mut failed = self.failed_sync.lock();
        if failed.is_none() {
            let unsynced = begin(&mut self.inner())?;
            *failed = unsynced
                .and_then(|(file, path)| fs::sync(&file, &path).err())
                .map(Box::new);
        }
        failed.as_deref().cloned().map_or(Ok(()), Err)
    }
}
