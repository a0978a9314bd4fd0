//! Verifies the headers, checksums and offset order (which no checksum covers) of a segment's
//! batches, and finds where intact batches resume after corruption.

use std::ops::Range;

use ottla_wire::protocol::batch::{
    BATCH_OVERHEAD, BatchHeader, HEADER_SIZE_UP_TO_MAGIC, LOG_OVERHEAD,
};

use crate::storage::bad_blocks::block_at;
use crate::storage::errors::StorageError;
use crate::storage::padding::may_be_padding;
use crate::storage::scan::ReadWindow;

/// A batch's checksum covers everything from this byte on.
const CRC_START_POSITION: u64 = 21;
const READ_CHUNK_BYTES: usize = 64 << 10;
/// How far to keep verifying around an offset gap. Misplaced copies of later batches look like a
/// gap until the original batches resume, and copies of earlier ones are followed by a gap.
pub(super) const GAP_CHECK_BYTES: u64 = 128 << 10;
/// A run of batches this long is assumed not to be embedded in a record's value.
const MIN_VALID_RUN_BYTES: u64 = 4 << 20;

/// A batch boundary: the previous batch ends below `offset`, and the next starts at or above it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::storage) struct Boundary {
    pub(in crate::storage) position: u64,
    pub(in crate::storage) offset: i64,
}

/// The first position that does not hold a valid batch.
pub(super) struct InvalidBatch {
    pub(super) at: Boundary,
    pub(super) problem: String,
    pub(super) is_unreadable: bool,
}

pub(super) struct BatchWalker<'w, 'f> {
    window: &'w mut ReadWindow<'f>,
    pub(super) at: Boundary,
    end: Boundary,
    /// The location of the most recent offset gap.
    pub(super) gap: Option<Boundary>,
    /// Set by [`BatchWalker::verify`] if there is a gap after the first batch. The offsets before
    /// the gap may then be too low, which only earlier batches can show.
    pub(super) first_unverified: bool,
    pub(super) has_seen_empty_batch: bool,
}

impl<'w, 'f> BatchWalker<'w, 'f> {
    pub(super) fn new(
        window: &'w mut ReadWindow<'f>,
        at: Boundary,
        end: Boundary,
    ) -> BatchWalker<'w, 'f> {
        BatchWalker {
            window,
            at,
            end,
            gap: None,
            first_unverified: false,
            has_seen_empty_batch: false,
        }
    }

    /// Advances by one batch, verifying its CRC if it ends at or before byte `verified_to`.
    pub(super) fn step(
        &mut self,
        verified_to: u64,
    ) -> Result<Result<BatchHeader, InvalidBatch>, StorageError> {
        match self.step_readable(verified_to) {
            Err(error) if error.is_unreadable() => Ok(Err(InvalidBatch {
                at: self.at,
                problem: error.reason.to_string(),
                is_unreadable: true,
            })),
            stepped => stepped,
        }
    }

    /// Implements `step`, but returns an unreadable block as an outer error. The inner error
    /// describes a batch that is invalid.
    fn step_readable(
        &mut self,
        verified_to: u64,
    ) -> Result<Result<BatchHeader, InvalidBatch>, StorageError> {
        let at = self.at;
        let fault = |at, problem: &str| {
            Ok(Err(InvalidBatch {
                at,
                problem: problem.to_owned(),
                is_unreadable: false,
            }))
        };

        let bytes = self.window.bytes(at.position, BATCH_OVERHEAD)?;
        let header = match BatchHeader::parse(bytes) {
            Ok(header) => header,
            Err(_) if bytes.len() < BATCH_OVERHEAD => {
                return fault(at, "the file ends inside a batch");
            }
            Err(_) if bytes.iter().all(|byte| *byte == 0) => {
                return fault(at, "there are zeroes instead of a batch");
            }
            Err(_) => return fault(at, "there is no header of a batch with magic 2"),
        };

        let batch_end = at.position + header.size_bytes() as u64;
        if batch_end > self.end.position {
            return fault(at, "the batch length is invalid");
        }

        if batch_end <= verified_to
            && self.checksum(at.position + CRC_START_POSITION, batch_end)? != Some(header.crc)
        {
            return fault(at, "the batch's checksum is wrong");
        }

        if header.base_offset < at.offset {
            // If this batch fits at the start of the gap, the batches after the gap are misplaced.
            let gap = self.gap.filter(|gap| header.base_offset >= gap.offset);
            return fault(gap.unwrap_or(at), "the offsets are out of order");
        }

        if !(header.base_offset..self.end.offset).contains(&header.last_offset()) {
            return fault(at, "the offsets are out of order");
        }

        if header.base_offset > at.offset {
            self.gap = Some(at);
        }

        self.has_seen_empty_batch |= header.record_count == 0;
        self.at = Boundary {
            position: batch_end,
            offset: header.next_offset(),
        };
        Ok(Ok(header))
    }

    /// Returns `None` if the file ends before `to`.
    fn checksum(&mut self, mut from: u64, to: u64) -> Result<Option<u32>, StorageError> {
        let mut crc = 0;
        while from < to {
            let len = (to - from).min(READ_CHUNK_BYTES as u64) as usize;
            let piece = self.window.bytes(from, len)?;
            if piece.is_empty() {
                return Ok(None);
            }
            crc = crc32c::crc32c_append(crc, piece);
            from += piece.len() as u64;
        }
        Ok(Some(crc))
    }

    /// Verifies the next batch, those that end by byte `until`, and the following header, which
    /// confirms their offsets. Returns the boundary after the last fully verified batch.
    pub(super) fn verify(
        &mut self,
        until: u64,
    ) -> Result<Result<Boundary, InvalidBatch>, StorageError> {
        let first = self.at.position;
        let mut first_end = None;
        let mut verified = self.at;
        loop {
            let lookahead_bytes = if self.gap.is_some() {
                GAP_CHECK_BYTES
            } else {
                1
            };
            let stop = self.end.position.min(until.saturating_add(lookahead_bytes));
            if self.at.position >= stop {
                break;
            }

            let verified_to = if self.at.position == first {
                u64::MAX
            } else {
                until
            };
            if let Err(fault) = self.step(verified_to)? {
                return Ok(Err(fault));
            }

            first_end.get_or_insert(self.at);
            self.first_unverified |= self.gap.is_some_and(|gap| gap.position > first);
            if self.at.position <= verified_to {
                verified = self.at;
            }
        }

        // The gap may also lie between the only batch and the end.
        self.first_unverified |= first_end
            .is_some_and(|at| at.position == self.end.position && at.offset < self.end.offset);
        Ok(Ok(verified))
    }
}

/// Returns the intact batches after `at` that end an unclosed file, and whether zeroes (not a
/// partial batch) follow them. Both windows are on the same file.
pub(super) fn find_trailing_batches(
    window: &mut ReadWindow<'_>,
    ahead: &mut ReadWindow<'_>,
    at: Boundary,
    end: Boundary,
) -> Result<Option<(Range<Boundary>, bool)>, StorageError> {
    let zeroes_from = find_trailing_zeroes(ahead, at.position..end.position)?;
    if zeroes_from == at.position {
        return Ok(Some((at..at, true)));
    }

    // Accept a run of batches if its last one is followed by zeroes or by a torn batch.
    let mut found = None;
    let first = find_next_valid_boundary(window, at, end, |_, position| {
        let mut walk = BatchWalker::new(ahead, Boundary { position, ..at }, end);
        let is_passed = walk.step(0)?.is_ok();
        let next = walk.at;
        if !is_passed || walk.step(u64::MAX)?.is_ok() {
            return Ok(false);
        }

        // One zero is not enough: a batch embedded in a value is followed by a zero header count.
        let is_padding = may_be_padding(next.position, end.position)
            || end.position - next.position >= BATCH_OVERHEAD as u64;
        let is_zeroes = next.position >= zeroes_from && is_padding;

        // A torn batch begins with the next offset, and its length reaches the end of the data.
        let (bytes, _) = ahead.readable_bytes(next.position, LOG_OVERHEAD)?;
        let length = bytes
            .strip_prefix(&next.offset.to_be_bytes())
            .and_then(|length| length.try_into().ok())
            .map(u32::from_be_bytes);
        let is_torn = length.is_some_and(|length| {
            next.position + LOG_OVERHEAD as u64 + u64::from(length) >= zeroes_from
        });

        found = (is_zeroes || is_torn).then_some((next, is_zeroes));
        Ok(found.is_some())
    })?;

    Ok(found.map(|(next, is_zeroes)| (first..next, is_zeroes)))
}

/// Returns where the zeroes at the end of `range` begin. An unreadable block counts as not zero.
fn find_trailing_zeroes(
    window: &mut ReadWindow<'_>,
    range: Range<u64>,
) -> Result<u64, StorageError> {
    let mut zeroes_from = range.end;
    while zeroes_from > range.start {
        let from = block_at(zeroes_from - 1).start.max(range.start);
        let (bytes, None) = window.readable_bytes(from, (zeroes_from - from) as usize)? else {
            break;
        };
        if let Some(last) = bytes.iter().rposition(|byte| *byte != 0) {
            return Ok(from + last as u64 + 1);
        }
        zeroes_from = from;
    }
    Ok(zeroes_from)
}

/// Returns the first boundary after a fault `at` from which intact batches resume, or `end`.
/// `is_indexed` says whether the offset index has a batch's last offset and position.
pub(super) fn find_next_valid_boundary(
    window: &mut ReadWindow<'_>,
    at: Boundary,
    end: Boundary,
    mut is_indexed: impl FnMut(i64, u64) -> Result<bool, StorageError>,
) -> Result<Boundary, StorageError> {
    // Returns the base offset, if the bytes look like the header of a batch that belongs here.
    let plausible_base_offset = |bytes: &[u8]| {
        let magic = bytes[HEADER_SIZE_UP_TO_MAGIC - 1];
        if magic != 2 {
            return None;
        }
        let offset = BatchHeader::parse(bytes).ok()?.base_offset;
        (at.offset..end.offset).contains(&offset).then_some(offset)
    };

    let mut position = at.position + 1;
    while position + BATCH_OVERHEAD as u64 <= end.position {
        let (bytes, bad) = window.readable_bytes(position, READ_CHUNK_BYTES)?;
        if bytes.len() < BATCH_OVERHEAD {
            position = bad.map_or(end.position, |bad| bad.end);
            continue;
        }

        let mut headers = bytes.windows(BATCH_OVERHEAD).zip(position..end.position);
        let candidate = headers.find_map(|(bytes, position)| {
            let offset = plausible_base_offset(bytes)?;
            Some(Boundary { position, offset })
        });
        let Some(candidate) = candidate else {
            position += (bytes.len() - BATCH_OVERHEAD + 1) as u64;
            continue;
        };

        // The candidate may be a batch within a record's value, so follow it until that is ruled
        // out. Otherwise the search resumes where the run of batches ends.
        let mut walk = BatchWalker::new(window, candidate, end);
        position = loop {
            let before = walk.at.position;
            let Ok(header) = walk.step(u64::MAX)? else {
                break before.max(candidate.position + 1);
            };
            // Zeroes that end inside a header leave a valid batch at offset 0.
            if candidate.offset == at.offset && walk.gap.is_some_and(|gap| gap.position == before) {
                break before;
            }
            let is_long = walk.at.position == end.position
                || walk.at.position - candidate.position >= MIN_VALID_RUN_BYTES;
            if is_long || is_indexed(header.last_offset(), before)? {
                return Ok(candidate);
            }
        };
    }

    Ok(end)
}
