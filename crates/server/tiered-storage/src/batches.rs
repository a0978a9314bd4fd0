//! Validates a segment's batches during uploads and remote reads.
//!
//! A batch's CRC does not cover its offset and length, so these are checked against its neighbours.

use std::collections::BTreeSet;

use bytes::{Buf, Bytes};
use ottla_log::storage::inspect::{IndexEntry, OffsetPosition, TimestampOffset};
use ottla_wire::protocol::batch::{BATCH_OVERHEAD, BatchHeader, BatchView, ControlRecordType};

use crate::segment::{AbortedTxn, SegmentMetadata};

/// The batch size limit for uploads and reads, because readers buffer whole batches.
const MAX_BATCH_SIZE: usize = 256 << 20;
/// The position of the first byte that a batch's CRC covers.
const CRC_START: usize = 21;
/// The default of `index.interval.bytes`.
const INDEX_INTERVAL_BYTES: u64 = 4096;
/// An upper bound on the size of a transaction marker batch.
const MAX_MARKER_SIZE: usize = 256;

/// Returns whether this control batch aborts a transaction.
pub fn is_abort_marker(batch: &[u8]) -> bool {
    let key = BatchView::parse(batch)
        .ok()
        .and_then(|batch| batch.records().next()?.ok()?.key);
    key.is_some_and(|key| ControlRecordType::parse(&key) == Some(ControlRecordType::Abort))
}

/// An invalid batch's position in the segment, and the reason.
#[derive(Debug)]
pub(crate) struct InvalidBatch {
    pub(crate) position: u64,
    pub(crate) reason: String,
}

impl std::fmt::Display for InvalidBatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "at position {} of the segment, {}",
            self.position, self.reason
        )
    }
}

/// A batch boundary in a segment, with the limits that the next batch must satisfy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchCursor {
    pub(crate) position: u64,
    pub(crate) next_offset: i64,
    end_offset: i64,
    size: u64,
}

impl BatchCursor {
    pub(crate) fn new(segment: &SegmentMetadata, position: u64) -> BatchCursor {
        BatchCursor {
            position,
            next_offset: segment.start_offset,
            end_offset: segment.end_offset,
            size: segment.size_bytes,
        }
    }

    pub(crate) fn is_at_end(&self) -> bool {
        self.position >= self.size
    }

    pub(crate) fn invalid_batch(&self, reason: impl Into<String>) -> InvalidBatch {
        InvalidBatch {
            position: self.position,
            reason: reason.into(),
        }
    }

    /// Parses the next batch header, and checks that it is valid at this position.
    pub(crate) fn header(&self, bytes: &[u8]) -> Result<BatchHeader, InvalidBatch> {
        let header = BatchHeader::parse(bytes)
            .map_err(|_| self.invalid_batch("no batch of format 2 begins"))?;
        let first = header.base_offset;
        let last = header.last_offset();
        let size = header.size_bytes();
        if size > MAX_BATCH_SIZE || self.position + size as u64 > self.size {
            return Err(self.invalid_batch(format!("a batch claims to have {size} bytes")));
        }
        if first < self.next_offset || last < first || last > self.end_offset {
            return Err(self.invalid_batch(format!(
                "a batch has the offsets {first} to {last}, outside {} to {}",
                self.next_offset, self.end_offset
            )));
        }
        Ok(header)
    }

    pub(crate) fn advance_past(&mut self, header: &BatchHeader) {
        self.position += header.size_bytes() as u64;
        self.next_offset = header.next_offset();
    }

    fn compare_crc(&self, header: &BatchHeader, crc: u32) -> Result<(), InvalidBatch> {
        if crc == header.crc {
            Ok(())
        } else {
            Err(self.invalid_batch(format!(
                "the batch with offset {} has a wrong CRC",
                header.base_offset
            )))
        }
    }

    /// Verifies and advances past the batches within `max_bytes` that start below `upper_offset`.
    /// `bytes` must include the following header, which is needed to detect a too high offset.
    pub(crate) fn verify_batches(
        mut self,
        bytes: &[u8],
        max_bytes: usize,
        upper_offset: i64,
    ) -> Result<BatchCursor, InvalidBatch> {
        let mut start = 0;
        while !self.is_at_end() {
            let header = self.header(&bytes[start..])?;
            let end = start + header.size_bytes();
            if end > max_bytes.min(bytes.len()) || header.base_offset >= upper_offset {
                break;
            }
            self.compare_crc(&header, crc32c::crc32c(&bytes[start + CRC_START..end]))?;
            self.advance_past(&header);
            start = end;
        }
        Ok(self)
    }
}

/// Checks an index against the batches, and builds a replacement in case it is wrong.
#[derive(Default)]
pub(crate) struct IndexCheck {
    /// The index entries not yet matched to a batch. Matching stops at the first wrong entry.
    unconfirmed: Bytes,
    pub(crate) rebuilt: Vec<u8>,
}

impl IndexCheck {
    pub(crate) fn fits(&self) -> bool {
        self.unconfirmed.is_empty()
    }

    fn confirm<E: IndexEntry<SIZE>, const SIZE: usize>(
        &mut self,
        base_offset: i64,
        is_right: impl Fn(E) -> bool,
    ) {
        while self
            .unconfirmed
            .first_chunk::<SIZE>()
            .is_some_and(|entry| is_right(E::parse(entry, base_offset)))
        {
            self.unconfirmed.advance(SIZE);
        }
    }
}

/// Verifies a segment as a stream of arbitrary chunks, without buffering its batches.
pub(crate) struct SegmentVerifier {
    walk: BatchCursor,
    base_offset: i64,
    /// The current batch's header, and its record if it is a marker.
    head: Vec<u8>,
    /// The current batch's header, its remaining byte count, and its running CRC.
    current: Option<(BatchHeader, usize, u32)>,
    /// The largest timestamp so far, and the relative offset of its batch.
    latest: (i64, i32),
    indexed_position: u64,
    indexed_timestamp: i64,
    /// The producers with an open transaction that has records in this segment.
    open: BTreeSet<i64>,
    txn_index: Vec<AbortedTxn>,
    pub(crate) offset_index: IndexCheck,
    pub(crate) time_index: IndexCheck,
}

impl SegmentVerifier {
    pub(crate) fn new(
        segment: &SegmentMetadata,
        offset_index: Bytes,
        time_index: Bytes,
        txn_index: Vec<AbortedTxn>,
    ) -> SegmentVerifier {
        SegmentVerifier {
            walk: BatchCursor::new(segment, 0),
            base_offset: segment.start_offset,
            head: Vec::new(),
            current: None,
            latest: (-1, 0),
            indexed_position: 0,
            indexed_timestamp: -1,
            open: BTreeSet::new(),
            txn_index,
            offset_index: IndexCheck {
                unconfirmed: offset_index,
                rebuilt: Vec::new(),
            },
            time_index: IndexCheck {
                unconfirmed: time_index,
                rebuilt: Vec::new(),
            },
        }
    }

    /// Verifies the next bytes of the segment. They may begin and end anywhere in a batch.
    pub(crate) fn feed(&mut self, mut bytes: &[u8]) -> Result<(), InvalidBatch> {
        while !bytes.is_empty() {
            let (header, remaining_len, crc) = match self.current.take() {
                Some(current) => current,
                None => {
                    let (head, rest) =
                        bytes.split_at(bytes.len().min(BATCH_OVERHEAD - self.head.len()));
                    self.head.extend_from_slice(head);
                    bytes = rest;
                    if self.head.len() < BATCH_OVERHEAD {
                        break;
                    }
                    let header = self.walk.header(&self.head)?;
                    (
                        header,
                        header.size_bytes() - BATCH_OVERHEAD,
                        crc32c::crc32c(&self.head[CRC_START..]),
                    )
                }
            };

            let (body, rest) = bytes.split_at(bytes.len().min(remaining_len));
            bytes = rest;
            if header.is_control() && header.size_bytes() < MAX_MARKER_SIZE {
                self.head.extend_from_slice(body);
            }

            let crc = crc32c::crc32c_append(crc, body);
            if body.len() < remaining_len {
                self.current = Some((header, remaining_len - body.len(), crc));
                break;
            }

            self.walk.compare_crc(&header, crc)?;
            self.track_transaction(&header)?;
            self.index(&header);
            self.walk.advance_past(&header);
            self.head.clear();
        }

        Ok(())
    }

    pub(crate) fn finish(&mut self) -> Result<(), InvalidBatch> {
        self.update_time_index();
        if self.walk.is_at_end() {
            Ok(())
        } else {
            Err(self.walk.invalid_batch("the last batch is cut short"))
        }
    }

    /// Tracks the open transactions. Fails if the transaction index lacks the abort of one, because
    /// consumers would then see aborted records.
    fn track_transaction(&mut self, header: &BatchHeader) -> Result<(), InvalidBatch> {
        if !header.is_control() {
            if header.is_transactional() && header.record_count > 0 {
                self.open.insert(header.producer_id);
            }
        } else if self.open.remove(&header.producer_id) {
            let is_abort = is_abort_marker(&self.head);
            let wanted = (header.base_offset, header.producer_id);
            if is_abort
                && self
                    .txn_index
                    .binary_search_by_key(&wanted, |txn| (txn.last_offset, txn.producer_id))
                    .is_err()
            {
                return Err(self.walk.invalid_batch(format!(
                    "the transaction index lacks the abort at offset {}",
                    header.base_offset
                )));
            }
        }

        Ok(())
    }

    /// Confirms the offset and time index entries that fit this batch, and extends the rebuilt
    /// indexes.
    fn index(&mut self, header: &BatchHeader) {
        let position = self.walk.position;
        let earlier_max_timestamp = self.latest.0;
        let points_here = |entry: OffsetPosition| {
            u64::try_from(entry.position) == Ok(position) && entry.offset >= header.base_offset
        };
        self.offset_index
            .confirm::<OffsetPosition, 8>(self.base_offset, points_here);
        let skips_nothing = |entry: TimestampOffset| {
            entry.offset <= header.last_offset() && entry.timestamp >= earlier_max_timestamp
        };
        self.time_index
            .confirm::<TimestampOffset, 12>(self.base_offset, skips_nothing);

        let Ok(relative_offset) = i32::try_from(header.last_offset() - self.base_offset) else {
            return;
        };
        if header.max_timestamp > earlier_max_timestamp {
            self.latest = (header.max_timestamp, relative_offset);
        }
        if position - self.indexed_position > INDEX_INTERVAL_BYTES {
            self.offset_index.rebuilt.extend(
                relative_offset
                    .to_be_bytes()
                    .into_iter()
                    .chain((position as u32).to_be_bytes()),
            );
            self.indexed_position = position;
            self.update_time_index();
        }
    }

    fn update_time_index(&mut self) {
        let (timestamp, relative) = self.latest;
        if timestamp > self.indexed_timestamp {
            self.time_index.rebuilt.extend(
                timestamp
                    .to_be_bytes()
                    .into_iter()
                    .chain(relative.to_be_bytes()),
            );
            self.indexed_timestamp = timestamp;
        }
    }
}
