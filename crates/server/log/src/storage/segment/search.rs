//! Finds batches and records in a segment, and reads its batches in order.

use std::fs::File;

use ottla_wire::protocol::batch::{BatchError, BatchHeader, BatchView};

use super::survey::{end_boundary, start_boundary};
use super::walk::find_next_valid_boundary;
use super::{BatchPosition, Boundary, Inner, Segment};
use crate::storage::damage::Damage;
use crate::storage::epochs::LeaderEpochs;
use crate::storage::errors::StorageError;
use crate::storage::fs;
use crate::storage::scan::{BatchScanner, HeaderScanner, LocatedHeader, NextHeader};
use crate::storage::time_index::TimestampOffset;

pub(in crate::storage) enum OffsetLookup {
    Batch(BatchPosition),
    Damage(Box<Damage>),
    Nothing,
}

/// A record that was found by its timestamp.
pub(in crate::storage) struct FoundRecord {
    pub(in crate::storage) timestamp: i64,
    pub(in crate::storage) offset: i64,
    pub(in crate::storage) leader_epoch: i32,
}

impl From<LocatedHeader> for OffsetLookup {
    fn from(LocatedHeader { header, position }: LocatedHeader) -> OffsetLookup {
        OffsetLookup::Batch(BatchPosition {
            base_offset: header.base_offset,
            position,
            size_bytes: header.size_bytes(),
        })
    }
}

impl Segment {
    /// Returns the first batch before byte `end` whose last offset is at least `offset`. Fails if
    /// that batch may be in a corrupt range.
    pub(in crate::storage) fn translate_offset(
        &self,
        offset: i64,
        end: u64,
    ) -> Result<Option<BatchPosition>, StorageError> {
        match self.find(offset, end)? {
            OffsetLookup::Batch(batch) => Ok(Some(batch)),
            OffsetLookup::Damage(damage) => Err((*damage).into()),
            OffsetLookup::Nothing => Ok(None),
        }
    }

    /// Returns the byte position at which `offset` begins, even within a corrupt range.
    pub(in crate::storage) fn position_of(&self, offset: i64) -> Result<Option<u64>, StorageError> {
        Ok(match self.find(offset, self.size_bytes())? {
            OffsetLookup::Batch(batch) => Some(batch.position),
            OffsetLookup::Damage(damage) => Some(damage.bytes.start),
            OffsetLookup::Nothing => None,
        })
    }

    /// Looks for the first batch before byte `end` whose last offset is at least `offset`.
    pub(in crate::storage) fn find(
        &self,
        offset: i64,
        end: u64,
    ) -> Result<OffsetLookup, StorageError> {
        if self.is_damaged() {
            return self.find_verified(offset, end);
        }
        if end == 0 {
            return Ok(OffsetLookup::Nothing);
        }

        let entry = {
            let mut inner = self.inner();
            if let Some(batch) = inner.latest.find_batch_position(offset) {
                return Ok(if batch.position + batch.size_bytes as u64 <= end {
                    OffsetLookup::Batch(batch)
                } else {
                    OffsetLookup::Nothing
                });
            }
            inner.offset_index.lookup(offset)?
        };

        match self.find_batch_at_or_after(self.headers_from(&*self.file()?, entry, end)?, offset)? {
            NextHeader::Batch(located) if located.header.base_offset <= offset => {
                Ok(located.into())
            }
            _ => self.find_verified(offset, end),
        }
    }

    /// The slow path of [`Segment::find`], for gaps and corrupt segments. A corrupt header can look
    /// like a gap, so the batches around a gap are verified.
    #[cold]
    fn find_verified(&self, offset: i64, end: u64) -> Result<OffsetLookup, StorageError> {
        // A first attempt that finds a gap or unreadable bytes is repeated after a survey. If the
        // second fails too, the next ones ignore the index.
        let mut is_surveyed = false;
        let mut trusts_index = true;
        loop {
            // Search only between the known corrupt ranges on either side of `offset`.
            let known = self.damage();
            let floor = known
                .iter()
                .rfind(|damage| damage.offsets.end <= offset)
                .map_or(self.start(), end_boundary);

            // A file with a lost tail has an empty corrupt range at its end.
            let is_below_end =
                |damage: &Damage| damage.bytes.start < end || damage.bytes.end == end;
            let ahead = known
                .into_iter()
                .find(|damage| damage.offsets.end > offset)
                .filter(is_below_end);
            let stop = ahead
                .as_ref()
                .map_or(end, |damage| damage.bytes.start)
                .min(self.size_bytes());

            let is_in_damage = ahead
                .as_ref()
                .is_some_and(|damage| damage.offsets.start <= offset);
            let next = if floor.position >= stop || is_in_damage {
                is_surveyed = true;
                NextHeader::End
            } else {
                let file = self.file()?;
                let entry @ (_, position) = self.inner().offset_index.lookup(offset)?;
                let indexed = if trusts_index && position > floor.position {
                    self.headers_at(&file, entry, stop)?
                } else {
                    None
                };
                let headers = indexed.unwrap_or_else(|| self.headers(&file, floor.position, stop));
                self.find_batch_at_or_after(headers, offset)?
            };

            let until = match next {
                NextHeader::Batch(located)
                    if is_surveyed || located.header.base_offset <= offset =>
                {
                    return Ok(located.into());
                }
                NextHeader::End if is_surveyed => {
                    return Ok(ahead.map_or(OffsetLookup::Nothing, |damage| {
                        OffsetLookup::Damage(damage.into())
                    }));
                }
                // The bytes are intact, so the segment was truncated concurrently.
                NextHeader::Unreadable(_) if !trusts_index => return Ok(OffsetLookup::Nothing),
                NextHeader::Batch(LocatedHeader { position, .. })
                | NextHeader::Unreadable(position) => position + 1,
                NextHeader::End => stop,
            };
            self.survey(offset, until)?;
            trusts_index = !is_surveyed;
            is_surveyed = true;
        }
    }

    /// Returns the headers from an offset index entry up to byte `end`, or from the beginning of
    /// the segment if the entry does not point to a batch at or before its offset.
    pub(super) fn headers_from<'a>(
        &'a self,
        file: &'a File,
        entry: (i64, u64),
        end: u64,
    ) -> Result<HeaderScanner<'a>, StorageError> {
        Ok(self
            .headers_at(file, entry, end)?
            .unwrap_or_else(|| self.headers(file, 0, end)))
    }

    /// Like [`Segment::headers_from`], but returns `None` if the entry is of no use.
    fn headers_at<'a>(
        &'a self,
        file: &'a File,
        (offset, position): (i64, u64),
        end: u64,
    ) -> Result<Option<HeaderScanner<'a>>, StorageError> {
        if position > 0 {
            let mut headers = self.headers(file, position, end);
            let is_right = |header: &BatchHeader| {
                header.base_offset >= self.base_offset && header.last_offset() <= offset
            };
            if matches!(headers.peek()?, NextHeader::Batch(located) if is_right(&located.header)) {
                return Ok(Some(headers));
            }
            tracing::debug!(
                path = %self.path().display(),
                position,
                offset,
                "an index entry is invalid, or its batch is being truncated"
            );
        }
        Ok(None)
    }

    /// Scans to the first batch that ends at or after `offset`. Stops at unreadable bytes or the
    /// end.
    pub(super) fn find_batch_at_or_after(
        &self,
        mut headers: HeaderScanner<'_>,
        offset: i64,
    ) -> Result<NextHeader, StorageError> {
        loop {
            match headers.next()? {
                NextHeader::Batch(located) if located.header.last_offset() < offset => {}
                next => return Ok(next),
            }
        }
    }

    /// Calls `visit` for each readable header, starting at an index entry. For callers that cannot
    /// use [`Segment::survey`], because they hold `inner` or are loading a torn log.
    fn visit_readable_headers(
        &self,
        entry: (i64, u64),
        mut visit: impl FnMut(&BatchHeader),
    ) -> Result<(), StorageError> {
        self.visit_located_headers(entry, |located| {
            visit(&located.header);
            Ok(())
        })
    }

    pub(super) fn visit_located_headers(
        &self,
        entry: (i64, u64),
        mut visit: impl FnMut(&LocatedHeader) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let size = self.size_bytes();
        if size == 0 {
            return Ok(());
        }

        let file = self.file()?;
        let mut headers = self.headers_from(&file, entry, size)?;
        loop {
            match headers.next()? {
                NextHeader::Batch(located) => visit(&located)?,
                NextHeader::End => return Ok(()),
                // Skip to where valid batches resume.
                NextHeader::Unreadable(position) => headers.seek_with(|window, end| {
                    let at = Boundary {
                        position,
                        ..self.start()
                    };
                    let end = Boundary {
                        position: end,
                        offset: i64::MAX,
                    };
                    Ok(find_next_valid_boundary(window, at, end, |_, _| Ok(false))?.position)
                })?,
            }
        }
    }

    /// Scans from an index entry for timestamps above `max`. Returns the maximum and its offset.
    pub(super) fn scan_max_timestamp(
        &self,
        mut max: TimestampOffset,
        entry: (i64, u64),
    ) -> Result<TimestampOffset, StorageError> {
        self.visit_readable_headers(entry, |header| {
            if header.max_timestamp > max.timestamp {
                max = TimestampOffset {
                    timestamp: header.max_timestamp,
                    offset: header.last_offset(),
                };
            }
        })?;
        Ok(max)
    }

    /// Returns the largest timestamp of all batches, without using an index.
    pub(super) fn scan_all_timestamps(&self) -> Result<TimestampOffset, StorageError> {
        let none = TimestampOffset {
            timestamp: -1,
            offset: self.base_offset,
        };
        self.scan_max_timestamp(none, (self.base_offset, 0))
    }

    /// Returns whether a time index entry matches its batch, or `None` if that is unreadable.
    fn entry_is_valid(
        &self,
        inner: &mut Inner,
        entry: TimestampOffset,
    ) -> Result<Option<bool>, StorageError> {
        let file = self.file()?;
        let from = inner.offset_index.lookup(entry.offset)?;
        let headers = self.headers_from(&file, from, self.size_bytes())?;
        Ok(match self.find_batch_at_or_after(headers, entry.offset)? {
            NextHeader::Batch(LocatedHeader { header, .. }) => {
                Some(header.base_offset <= entry.offset && header.max_timestamp == entry.timestamp)
            }
            NextHeader::End => Some(false),
            NextHeader::Unreadable(_) => None,
        })
    }

    /// Loads the largest timestamp from the time index, or from the batches if it is wrong.
    pub(super) fn load_max_timestamp(&self, inner: &mut Inner) -> Result<(), StorageError> {
        if inner.max_timestamp.is_some() {
            return Ok(());
        }

        let mut max = inner.time_index.last()?;
        let size = self.size_bytes();
        let is_empty = inner.time_index.file.len() == 0;

        // Trust the entry if its batch is unreadable, or retention could delete too early.
        if !is_empty && size > 0 && self.entry_is_valid(inner, max)? == Some(false) {
            tracing::warn!(
                path = %inner.time_index.file.path().display(),
                "the last time index entry is wrong; looking for the largest timestamp"
            );
            max = self.scan_all_timestamps()?;
        }

        // A truncated index has valid entries, but lacks the latest timestamps.
        if inner.latest.next_offset().is_none() {
            let max_of_tail = self.scan_max_timestamp(max, inner.offset_index.last()?)?;
            if max_of_tail.timestamp > max.timestamp {
                max = self.scan_max_timestamp(max, inner.offset_index.lookup(max.offset)?)?;
            }
        }

        inner.max_timestamp = Some(max);
        Ok(())
    }

    pub(in crate::storage) fn has_index_entry(&self) -> Result<bool, StorageError> {
        let mut inner = self.inner();
        let (_, last_position) = inner.offset_index.last()?;
        Ok(last_position > 0 || inner.time_index.last()?.timestamp > 0)
    }

    /// Verifies a loaded segment's largest timestamp, since its time index may be truncated.
    pub(in crate::storage) fn verify_max_timestamp(&self) -> Result<(), StorageError> {
        let mut inner = self.inner();
        if inner.latest.next_offset().is_none() {
            self.rescan_max_timestamp(&mut inner)?;
        }
        Ok(())
    }

    /// Looks for a larger timestamp in the batches after the one with the largest known timestamp.
    pub(super) fn rescan_max_timestamp(&self, inner: &mut Inner) -> Result<(), StorageError> {
        self.load_max_timestamp(inner)?;
        let max = inner.max_timestamp()?;
        let from = inner.offset_index.lookup(max.offset)?;
        inner.max_timestamp = Some(self.scan_max_timestamp(max, from)?);
        Ok(())
    }

    /// Returns whether the segment would end at `end_offset` without the gap before its last batch.
    pub(in crate::storage) fn would_end_at(&self, end_offset: i64) -> Result<bool, StorageError> {
        let entry = {
            let mut inner = self.inner();
            // Start one entry earlier, because the last one may point to the last batch itself.
            let (last_offset, _) = inner.offset_index.last()?;
            inner.offset_index.lookup(last_offset - 1)?
        };

        let mut next_offset = self.base_offset;
        let mut would_end = None;
        self.visit_readable_headers(entry, |header| {
            would_end = next_offset.checked_add(i64::from(header.last_offset_delta) + 1);
            next_offset = header.next_offset();
        })?;
        Ok(would_end == Some(end_offset))
    }

    /// Returns the offset after the last batch below `offset`, or `offset` if a batch has it.
    pub(in crate::storage) fn end_below(&self, offset: i64) -> Result<i64, StorageError> {
        let OffsetLookup::Batch(next) = self.find(offset, self.size_bytes())? else {
            return Ok(offset);
        };
        if next.base_offset <= offset {
            return Ok(offset);
        }

        let entry = self.inner().offset_index.lookup(offset - 1)?;
        let mut end = self.base_offset;
        self.visit_readable_headers(entry, |header| {
            if header.next_offset() <= offset {
                end = end.max(header.next_offset());
            }
        })?;
        Ok(end)
    }

    /// Returns the offset of the first index entry at or after byte `position`, if any.
    pub(in crate::storage) fn offset_after_position(
        &self,
        position: u64,
    ) -> Result<Option<i64>, StorageError> {
        self.inner().offset_index.upper_bound(position)
    }

    /// Returns the offset after the last batch, or after the damage at the segment's end.
    pub(in crate::storage) fn read_next_offset(&self) -> Result<i64, StorageError> {
        if let Some(known) = self.inner().latest.next_offset() {
            return Ok(known);
        }

        let (next_offset, position) = self.read_end()?;
        let end = self.end();
        if next_offset == end.offset || (position == end.position && end.offset == i64::MAX) {
            return Ok(next_offset);
        }

        // The headers do not end where the segment does, which compaction or corruption explains.
        self.survey(next_offset.min(end.offset), u64::MAX)?;
        match self.damage().pop() {
            Some(damage) if end.offset == i64::MAX => Err(damage.into()),
            Some(damage) if damage.bytes.end == end.position => Ok(end.offset),
            // The scan above stopped at the damage, and intact batches follow it.
            Some(damage) if damage.bytes.end > position => {
                let mut next_offset = damage.offsets.end;
                self.visit_headers(damage.bytes.end, |header, _| {
                    next_offset = header.next_offset();
                    Ok(true)
                })?;
                Ok(next_offset)
            }
            _ => Ok(next_offset),
        }
    }

    /// Scans from the last index entry, and returns the end offset and position of the valid
    /// headers. A position below the segment's size indicates trailing garbage.
    pub(in crate::storage) fn read_end(&self) -> Result<(i64, u64), StorageError> {
        let size = self.size_bytes();
        if size == 0 {
            return Ok((self.base_offset, 0));
        }

        let last = self.inner().offset_index.last()?;
        let file = self.file()?;
        let mut next_offset = self.base_offset;
        let mut end = 0;
        let mut headers = self.headers_from(&file, last, size)?;
        while let NextHeader::Batch(LocatedHeader { header, position }) = headers.next()? {
            next_offset = header.next_offset();
            end = position + header.size_bytes() as u64;
        }
        Ok((next_offset, end))
    }

    /// Returns the first record from `starting_offset` on whose timestamp is at least `timestamp`.
    pub(in crate::storage) fn find_offset_by_timestamp(
        &self,
        timestamp: i64,
        starting_offset: i64,
    ) -> Result<Option<FoundRecord>, StorageError> {
        let floor = {
            let mut inner = self.inner();
            let entry = inner.time_index.lookup(timestamp)?;
            if entry.timestamp >= 0 && self.entry_is_valid(&mut inner, entry)? != Some(false) {
                entry.offset
            } else {
                self.base_offset
            }
        };

        self.find_record(
            floor.max(starting_offset),
            |header| header.max_timestamp >= timestamp,
            |record| record.timestamp >= timestamp && record.offset >= starting_offset,
        )
    }

    /// Returns the first record with the largest timestamp.
    pub(in crate::storage) fn find_max_timestamp(
        &self,
    ) -> Result<Option<FoundRecord>, StorageError> {
        let max = {
            let mut inner = self.inner();
            self.load_max_timestamp(&mut inner)?;
            inner.max_timestamp()?
        };
        self.find_record(
            max.offset,
            |header| header.max_timestamp == max.timestamp,
            |record| record.timestamp == max.timestamp,
        )
    }

    /// Returns the first record that matches `is_wanted`, starting with the batch at offset `from`.
    /// Searches only the batches that match `is_candidate`. Fails at a corrupt range, which might
    /// hide an earlier match.
    fn find_record(
        &self,
        from: i64,
        is_candidate: impl Fn(&BatchHeader) -> bool,
        is_wanted: impl Fn(&FoundRecord) -> bool,
    ) -> Result<Option<FoundRecord>, StorageError> {
        const STEP_BYTES: u64 = 16 << 10;

        let size = self.size_bytes();
        let Some(first) = self.translate_offset(from, size)? else {
            return Ok(None);
        };

        let mut at = Boundary {
            position: first.position,
            offset: first.base_offset.min(from).max(self.base_offset),
        };
        let mut found = None;
        while found.is_none() {
            let verified = if at.position < size {
                self.verify(at, size.min(at.position + STEP_BYTES))?
            } else {
                at
            };

            if verified.position <= at.position {
                return self
                    .damage_from(at.position)
                    .map_or(Ok(None), |damage| Err(damage.into()));
            }

            self.visit_whole_batches(at.position, verified.position, |batch, _| {
                // The batches were just verified, so an error means a truncation.
                if let Some(batch) = batch.ok().filter(|batch| is_candidate(batch.header())) {
                    // The search of a batch stops at a malformed record.
                    let summaries = batch.summaries(Default::default()).map_while(Result::ok);
                    let mut records = summaries.map(|record| FoundRecord {
                        timestamp: record.timestamp,
                        offset: record.offset,
                        leader_epoch: batch.header().partition_leader_epoch,
                    });
                    found = records.find(&is_wanted);
                }
                Ok::<_, StorageError>(found.is_none())
            })?;
            at = verified;
        }

        Ok(found)
    }

    /// Returns the largest timestamp, or -1 if there is none.
    pub(in crate::storage) fn max_timestamp(&self) -> Result<i64, StorageError> {
        let mut inner = self.inner();
        self.load_max_timestamp(&mut inner)?;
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

    /// Passes each intact header from byte `from` on to `visit` (with the batch, if it is a control
    /// batch) until it returns false. Returns whether corrupt bytes were skipped.
    pub(in crate::storage) fn visit_headers(
        &self,
        mut from: u64,
        mut visit: impl FnMut(&BatchHeader, Option<&BatchView<'_>>) -> Result<bool, StorageError>,
    ) -> Result<bool, StorageError> {
        const STEP_BYTES: u64 = 256 << 10;

        let size = self.size_bytes();
        let mut has_passed_damage = false;
        let mut wants_more = true;
        let mut offset = match self.headers(&*self.file()?, from, size).next()? {
            NextHeader::Batch(first) => first.header.base_offset.max(self.base_offset),
            NextHeader::End | NextHeader::Unreadable(_) => self.base_offset,
        };

        while wants_more {
            let at = Boundary {
                position: from,
                offset,
            };
            let mut next = if from < size {
                self.verify(at, size.min(from + STEP_BYTES))?
            } else {
                at
            };

            self.visit_whole_batches(from, next.position, |batch, _| {
                wants_more = match batch {
                    Ok(batch) => visit(
                        batch.header(),
                        batch.header().is_control().then_some(&batch),
                    )?,
                    Err(_) => false,
                };
                Ok::<_, StorageError>(wants_more)
            })?;

            if let Some(damage) = self
                .damage_from(next.position)
                .filter(|damage| wants_more && start_boundary(damage).position <= next.position)
            {
                has_passed_damage = true;
                next = end_boundary(&damage);
            }

            if next.position <= from {
                break;
            }
            from = next.position;
            offset = next.offset;
        }

        Ok(has_passed_damage)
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
        let mut batches = BatchScanner::new(&file, self.path(), from, to);
        loop {
            let position = batches.position();
            let Some(batch) = batches.next()? else {
                return Ok(());
            };
            let is_last = batch.is_err();
            if !visit(batch, position)? || is_last {
                return Ok(());
            }
        }
    }

    /// Adds the start offset of each leader epoch in this segment to `epochs`.
    pub(in crate::storage) fn collect_epochs(
        &self,
        epochs: &mut LeaderEpochs,
    ) -> Result<(), StorageError> {
        self.visit_readable_headers((self.base_offset, 0), |header| {
            epochs.assign_if_later(header.partition_leader_epoch, header.base_offset)
        })
    }
}
