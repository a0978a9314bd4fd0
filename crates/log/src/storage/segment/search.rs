//! Finds batches and records in a segment, and reads its batches in order.

use std::fs::File;

use super::{Inner, Position, Segment};
use crate::protocol::batch::{BatchError, BatchHeader, BatchView};
use crate::storage::epochs::LeaderEpochs;
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::scan::{Headers, Located, WholeBatches};
use crate::storage::time_index::TimestampOffset;

/// Returns `max`, or the largest timestamp of these batches if it is larger, with the first batch
/// that has it.
pub(super) fn later_timestamp(mut max: TimestampOffset, mut headers: Headers<'_>) -> Result<TimestampOffset, StorageError> {
    while let Some(Located { header, .. }) = headers.next()? {
        if header.max_timestamp > max.timestamp {
            max = TimestampOffset { timestamp: header.max_timestamp, offset: header.last_offset() };
        }
    }
    Ok(max)
}

impl Segment {
    /// Returns the first batch whose last offset is at least `offset`, or None if it does not lie
    /// below byte `end`.
    pub(in crate::storage) fn translate_offset(&self, offset: i64, end: u64) -> Result<Option<Position>, StorageError> {
        if end == 0 {
            return Ok(None);
        }
        let entry = {
            let mut inner = self.inner();
            if let Some(batch) = inner.latest.reaching(offset) {
                return Ok((batch.position + batch.size_bytes as u64 <= end).then_some(batch));
            }
            inner.offset_index.lookup(offset)?
        };
        let file = self.file()?;
        let found = self.first_reaching(&file, entry, offset, end)?;
        Ok(found.map(|Located { header, position }| Position {
            base_offset: header.base_offset,
            position,
            size_bytes: header.size_bytes(),
        }))
    }

    /// Returns the headers from an offset index entry up to byte `end`, or from the beginning of
    /// the segment if the entry does not point to a batch at or before its offset.
    pub(super) fn headers_from<'a>(
        &'a self,
        file: &'a File,
        (offset, position): (i64, u64),
        end: u64,
    ) -> Result<Headers<'a>, StorageError> {
        if position > 0 {
            let mut headers = Headers::new(file, self.path(), position, end);
            let is_right = |header: &BatchHeader| header.base_offset >= self.base_offset && header.last_offset() <= offset;
            if headers.peek()?.is_some_and(|located| is_right(&located.header)) {
                return Ok(headers);
            }
            tracing::debug!(path = %self.path().display(), position, offset, "an index entry is wrong, or its batch is being cut off");
        }
        Ok(Headers::new(file, self.path(), 0, end))
    }

    /// Returns the first batch from `entry` on whose last offset is at least `offset`.
    pub(super) fn first_reaching(&self, file: &File, entry: (i64, u64), offset: i64, end: u64) -> Result<Option<Located>, StorageError> {
        let mut headers = self.headers_from(file, entry, end)?;
        while let Some(located) = headers.next()? {
            if located.header.last_offset() >= offset {
                return Ok(Some(located));
            }
        }
        Ok(None)
    }

    /// Returns whether the batch that a time index entry points to has the entry's timestamp.
    fn is_true(&self, inner: &mut Inner, entry: TimestampOffset) -> Result<bool, StorageError> {
        let from = inner.offset_index.lookup(entry.offset)?;
        let found = self.first_reaching(&*self.file()?, from, entry.offset, self.size_bytes())?;
        let is_it = |header: BatchHeader| header.base_offset <= entry.offset && header.max_timestamp == entry.timestamp;
        Ok(found.is_some_and(|located| is_it(located.header)))
    }

    /// Finds the largest timestamp: in the last entry of the time index if that is right, otherwise
    /// in the batches.
    pub(super) fn know_max_timestamp(&self, inner: &mut Inner) -> Result<(), StorageError> {
        if inner.max_timestamp.is_some() {
            return Ok(());
        }
        let mut max = inner.time_index.last()?;
        let size = self.size_bytes();
        let is_empty = inner.time_index.file.len() == 0;
        if !is_empty && size > 0 && !self.is_true(inner, max)? {
            tracing::warn!(path = %inner.time_index.file.path().display(), "the last time index entry is wrong; looking for the largest timestamp");
            max = TimestampOffset { timestamp: -1, offset: self.base_offset };
            let file = self.file()?;
            max = later_timestamp(max, Headers::new(&file, self.path(), 0, size))?;
        }
        inner.max_timestamp = Some(max);
        Ok(())
    }

    /// Returns the offset of the first index entry at or after a byte, or None beyond the last
    /// entry.
    pub(in crate::storage) fn offset_after_position(&self, position: u64) -> Result<Option<i64>, StorageError> {
        self.inner().offset_index.upper_bound(position)
    }

    /// Returns the offset after the last batch.
    pub(in crate::storage) fn read_next_offset(&self) -> Result<i64, StorageError> {
        let known = self.inner().latest.next_offset();
        known.map_or_else(|| self.read_end().map(|(next_offset, _)| next_offset), Ok)
    }

    /// Returns the offset after the last batch and the byte after it. That byte is the segment's
    /// size, unless the segment ends with something that is not a batch.
    pub(in crate::storage) fn read_end(&self) -> Result<(i64, u64), StorageError> {
        let size = self.size_bytes();
        if size == 0 {
            return Ok((self.base_offset, 0));
        }
        let last = self.inner().offset_index.last()?;
        let file = self.file()?;
        let (mut next_offset, mut end) = (self.base_offset, 0);
        let mut headers = self.headers_from(&file, last, size)?;
        while let Some(Located { header, position }) = headers.next()? {
            (next_offset, end) = (header.next_offset(), position + header.size_bytes() as u64);
        }
        Ok((next_offset, end))
    }

    /// Returns the timestamp, offset and leader epoch of the first record at or after
    /// `starting_offset` whose timestamp is at least `timestamp`.
    pub(in crate::storage) fn find_offset_by_timestamp(
        &self,
        timestamp: i64,
        starting_offset: i64,
    ) -> Result<Option<(i64, i64, i32)>, StorageError> {
        let from = {
            let mut inner = self.inner();
            let entry = inner.time_index.lookup(timestamp)?;
            let floor = if entry.timestamp >= 0 && self.is_true(&mut inner, entry)? { entry.offset } else { self.base_offset };
            inner.offset_index.lookup(floor.max(starting_offset))?
        };
        self.find_record(from, |header| header.max_timestamp >= timestamp, |at, offset| at >= timestamp && offset >= starting_offset)
    }

    /// Returns the first record with the segment's largest timestamp, as
    /// [`Segment::find_offset_by_timestamp`] does.
    pub(in crate::storage) fn find_max_timestamp(&self) -> Result<Option<(i64, i64, i32)>, StorageError> {
        let (max, from) = {
            let mut inner = self.inner();
            self.know_max_timestamp(&mut inner)?;
            let max = inner.max_timestamp()?;
            (max.timestamp, inner.offset_index.lookup(max.offset)?)
        };
        self.find_record(from, |header| header.max_timestamp == max, |at, _| at == max)
    }

    fn find_record(
        &self,
        from: (i64, u64),
        in_batch: impl Fn(&BatchHeader) -> bool,
        is_it: impl Fn(i64, i64) -> bool,
    ) -> Result<Option<(i64, i64, i32)>, StorageError> {
        let size = self.size_bytes();
        if size == 0 {
            return Ok(None);
        }
        let file = self.file()?;
        let mut headers = self.headers_from(&file, from, size)?;
        while let Some(Located { header, position }) = headers.next()? {
            if !in_batch(&header) {
                continue;
            }
            let mut batches = WholeBatches::new(&file, self.path(), position, size);
            let Some(Ok(batch)) = batches.next()? else { break };
            // An unreadable record ends the search in its batch, as if no later record matched.
            let mut summaries = batch.summaries(Default::default()).map_while(Result::ok);
            if let Some(record) = summaries.find(|record| is_it(record.timestamp, record.offset)) {
                return Ok(Some((record.timestamp, record.offset, header.partition_leader_epoch)));
            }
        }
        Ok(None)
    }

    /// Returns the largest timestamp, or -1 if there is none.
    pub(in crate::storage) fn max_timestamp(&self) -> Result<i64, StorageError> {
        let mut inner = self.inner();
        self.know_max_timestamp(&mut inner)?;
        Ok(inner.max_timestamp()?.timestamp)
    }

    /// Returns the largest timestamp, or if there is none, the time when the file last changed.
    pub(in crate::storage) fn largest_timestamp(&self) -> Result<i64, StorageError> {
        match self.max_timestamp()? {
            timestamp @ 0.. => Ok(timestamp),
            _ if !self.is_created() => Ok(self.inner().created_ms),
            _ => fs::modified_ms(&self.file.current_path()),
        }
    }

    /// Calls `visit` with the header of each whole batch from byte `from` on, and with the batch
    /// itself if it is a control batch, until `visit` returns false.
    pub(in crate::storage) fn visit_headers(
        &self,
        from: u64,
        mut visit: impl FnMut(&BatchHeader, Option<&BatchView<'_>>) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        let size = self.size_bytes();
        let file = self.file()?;
        let mut headers = Headers::new(&file, self.path(), from, size);
        while let Some(Located { header, position }) = headers.next()? {
            let goes_on = if header.is_control() {
                match WholeBatches::new(&file, self.path(), position, position + header.size_bytes() as u64).next()? {
                    Some(Ok(batch)) => visit(&header, Some(&batch))?,
                    _ => return Ok(()),
                }
            } else {
                visit(&header, None)?
            };
            if !goes_on {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Calls `visit` with each batch in `[from, to)` until it returns false. The first invalid
    /// batch is passed as an error and ends the walk.
    pub(in crate::storage) fn visit_whole_batches<E: From<StorageError>>(
        &self,
        from: u64,
        to: u64,
        mut visit: impl FnMut(Result<BatchView<'_>, BatchError>, u64) -> Result<bool, E>,
    ) -> Result<(), E> {
        if from >= to {
            return Ok(());
        }
        let file = self.file()?;
        let mut batches = WholeBatches::new(&file, self.path(), from, to);
        loop {
            let position = batches.position();
            let Some(batch) = batches.next()? else { return Ok(()) };
            let is_last = batch.is_err();
            if !visit(batch, position)? || is_last {
                return Ok(());
            }
        }
    }

    /// Adds to `epochs` where each leader epoch in this segment begins.
    pub(in crate::storage) fn collect_epochs(&self, epochs: &mut LeaderEpochs) -> Result<(), StorageError> {
        let size = self.size_bytes();
        if size == 0 {
            return Ok(());
        }
        let file = self.file()?;
        let mut headers = Headers::new(&file, self.path(), 0, size);
        while let Some(Located { header, .. }) = headers.next()? {
            epochs.assign_if_later(header.partition_leader_epoch, header.base_offset);
        }
        Ok(())
    }
}
