//! Views on batches in borrowed bytes, and the different ways to read their records.

use super::header::{BatchHeader, compute_crc};
use super::record::{
    Cursor, DeltaBase, LONGER_THAN_CONTENT, NEGATIVE_LENGTH, NULL_HEADER_KEY, TRUNCATED_ERROR,
    VarintReader, header_count, parse_body, summarize, varint_size,
};
use super::survey::{Survey, survey};
use super::{BATCH_OVERHEAD, BatchError, DecompressionLimits, Record, RecordRef, RecordSummary};
use crate::protocol::compression::{Compression, Decompressor};
use bytes::Bytes;
use std::io::{BufRead, BufReader};

/// An iterator over concatenated batches that stops after the first error. Error positions are
/// relative to the buffer, and [`Batches::position`] marks the end of the valid data.
///
/// Only lengths and magic are checked; see [`BatchView::verify_crc`].
#[derive(Clone, Debug)]
pub struct Batches<'a> {
    bytes: &'a [u8],
    position: usize,
    failed: bool,
}

impl<'a> Batches<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Batches {
            bytes,
            position: 0,
            failed: false,
        }
    }

    /// Returns the byte position of the next batch, or of the invalid one.
    pub fn position(&self) -> usize {
        self.position
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<BatchView<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed || self.position == self.bytes.len() {
            return None;
        }
        match BatchView::parse(&self.bytes[self.position..]) {
            Ok(batch) => {
                self.position += batch.bytes.len();
                Some(Ok(batch))
            }
            Err(error) => {
                self.failed = true;
                Some(Err(error.at(self.position)))
            }
        }
    }
}

/// One whole batch: its bytes and its parsed header.
#[derive(Clone, Copy, Debug)]
pub struct BatchView<'a> {
    bytes: &'a [u8],
    header: BatchHeader,
}

impl<'a> BatchView<'a> {
    /// Parses the batch at the start of `bytes`, which may contain more. Fails as
    /// [`BatchHeader::parse`] does, and with [`BatchError::Truncated`] if the batch is incomplete.
    pub fn parse(bytes: &'a [u8]) -> Result<BatchView<'a>, BatchError> {
        let header = BatchHeader::parse(bytes)?;
        match bytes.get(..header.size_bytes()) {
            Some(bytes) => Ok(BatchView { bytes, header }),
            None => Err(BatchError::Truncated {
                position: 0,
                needed: header.size_bytes(),
                available: bytes.len(),
            }),
        }
    }

    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Returns the whole batch, including its header.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the bytes after the header, which may be compressed.
    pub fn payload(&self) -> &'a [u8] {
        &self.bytes[BATCH_OVERHEAD..]
    }

    /// Compares the stored CRC-32C with that of the bytes. Fails with [`BatchError::CrcMismatch`].
    pub fn verify_crc(&self) -> Result<(), BatchError> {
        let computed = compute_crc(self.bytes);
        if computed == self.header.crc {
            Ok(())
        } else {
            Err(BatchError::CrcMismatch {
                stored: self.header.crc,
                computed,
            })
        }
    }

    /// Returns the records as separate copies, with the default [`DecompressionLimits`]. Ends after
    /// the first error.
    pub fn records(&self) -> RecordIter<'a> {
        self.records_within(DecompressionLimits::default())
    }

    /// As [`BatchView::records`], with other limits.
    pub fn records_within(&self, limits: DecompressionLimits) -> RecordIter<'a> {
        RecordIter {
            owner: None,
            walk: RecordCursor::new(self, limits),
        }
    }

    /// As [`BatchView::records`], but the records of an uncompressed batch are slices of `owner`,
    /// which must contain this batch's bytes (otherwise they are copied). The records then keep all
    /// of `owner` alive.
    pub fn records_shared(&self, owner: &Bytes) -> RecordIter<'a> {
        let outer = owner.as_ptr_range();
        let inner = self.bytes.as_ptr_range();
        let within = outer.start <= inner.start && inner.end <= outer.end;
        RecordIter {
            owner: within.then(|| owner.clone()),
            walk: RecordCursor::new(self, DecompressionLimits::default()),
        }
    }

    /// Returns all uncompressed records at once: the batch's own bytes, or `buffer` after
    /// decompressing into it. This is faster than streaming the records, but needs memory for all
    /// of them.
    pub fn unpack<'b>(
        &self,
        limits: DecompressionLimits,
        buffer: &'b mut Vec<u8>,
    ) -> Result<&'b [u8], BatchError>
    where
        'a: 'b,
    {
        // A batch that compaction has emptied contains no compressed stream.
        if self.header.record_count <= 0 {
            return Ok(self.payload());
        }
        let compression = self.header.compression()?;
        if compression == Compression::None {
            return Ok(self.payload());
        }
        buffer.clear();
        let limit = usize::try_from(limits.max_batch_bytes).unwrap_or(usize::MAX - 1);
        match compression.decompress_into(self.payload(), limit, buffer) {
            Ok(()) => Ok(buffer),
            Err(_) if buffer.len() > limit => Err(BatchError::TooLarge {
                limit: limits.max_batch_bytes,
            }),
            Err(error) => Err(BatchError::Decompression {
                index: 0,
                reason: error.to_string(),
            }),
        }
    }

    /// Calls `visit` with each record in `unpacked`, which comes from [`BatchView::unpack`]. Stops
    /// at the first error of the batch or of `visit`.
    pub fn visit_unpacked<'b, E: From<BatchError>>(
        &self,
        unpacked: &'b [u8],
        mut visit: impl FnMut(RecordRef<'b>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut walk = RecordCursor::from_uncompressed(&self.header, unpacked);
        while let Some(body) = walk.next_plain() {
            visit(walk.parse(body?)?)?;
        }
        Ok(())
    }

    /// Calls `visit` with each record, borrowed. This needs no allocation for an uncompressed
    /// batch, and one reused buffer otherwise. Stops at the first error of the batch or of `visit`.
    pub fn visit_records<E: From<BatchError>>(
        &self,
        limits: DecompressionLimits,
        mut visit: impl FnMut(RecordRef<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut walk = RecordCursor::new(self, limits);
        let mut buffer = Vec::new();
        while let Some(body) = walk.next_body(&mut buffer) {
            visit(walk.parse(body?)?)?;
        }
        Ok(())
    }

    /// Returns a summary of all records of an uncompressed batch, in half the time of
    /// [`BatchView::summaries`]. Returns `None` if the records must be checked one by one, because
    /// they are compressed or something about them is wrong or unusual.
    pub fn survey(&self) -> Option<Survey> {
        if self.header.compression() == Ok(Compression::None) {
            survey(&self.header, self.payload())
        } else {
            None
        }
    }

    /// Returns the sizes, offsets and timestamps of the records. A compressed batch is streamed
    /// through a small buffer. The structure is checked as strictly as in the other methods. Ends
    /// after the first error.
    pub fn summaries(&self, limits: DecompressionLimits) -> Summaries<'a> {
        Summaries {
            walk: RecordCursor::new(self, limits),
        }
    }
}

/// The owned records of a batch.
pub struct RecordIter<'a> {
    owner: Option<Bytes>,
    walk: RecordCursor<'a>,
}

impl Iterator for RecordIter<'_> {
    type Item = Result<Record, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        // Each record gets a new buffer, because a decompressed record consists of slices of it.
        let mut buffer = Vec::new();
        let body = match self.walk.next_body(&mut buffer)? {
            Ok(body) => body,
            Err(error) => return Some(Err(error)),
        };
        if let Source::Plain(_) = self.walk.source {
            return Some(self.walk.parse(body).map(|record| match &self.owner {
                Some(owner) => record.to_record_in(owner),
                None => record.to_record(),
            }));
        }
        let body = Bytes::from(buffer);
        Some(
            self.walk
                .parse(&body)
                .map(|record| record.to_record_in(&body)),
        )
    }
}

/// The summaries of a batch's records.
pub struct Summaries<'a> {
    walk: RecordCursor<'a>,
}

impl Iterator for Summaries<'_> {
    type Item = Result<RecordSummary, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.walk.next_summary()
    }
}

/// The low-level record iterator shared by all record readers.
struct RecordCursor<'a> {
    base: DeltaBase,
    limits: DecompressionLimits,
    /// The number of records that the header declares.
    count: usize,
    /// The number of records read, including the last one returned.
    read: usize,
    source: Source<'a>,
}

enum Source<'a> {
    Plain(Cursor<'a>),
    Stream(Box<Stream<'a>>),
    /// Iteration has ended, possibly with an error still to be returned.
    Ended(Option<BatchError>),
}

impl<'a> RecordCursor<'a> {
    /// Returns an iterator over uncompressed records, whatever codec the header names.
    fn from_uncompressed(header: &BatchHeader, unpacked: &'a [u8]) -> Self {
        let plain = Source::Plain(Cursor::new(unpacked));
        let source = Self::end_if_empty(header).map_or(plain, Source::Ended);
        let count = usize::try_from(header.record_count).unwrap_or(0);
        RecordCursor {
            base: DeltaBase::from_header(header),
            limits: DecompressionLimits::default(),
            count,
            read: 0,
            source,
        }
    }

    /// For a batch without records, returns the error (if any) that ends iteration. Else `None`.
    fn end_if_empty(header: &BatchHeader) -> Option<Option<BatchError>> {
        match header.record_count {
            0 => Some(None),
            ..0 => {
                let text = format!(
                    "Found invalid record count {} in magic v2 batch",
                    header.record_count
                );
                Some(Some(BatchError::InvalidBatch(text)))
            }
            _ => None,
        }
    }

    /// Returns the body of the next record of [`RecordCursor::from_uncompressed`].
    fn next_plain(&mut self) -> Option<Result<&'a [u8], BatchError>> {
        self.step(
            |cursor| {
                let len = usize::try_from(cursor.varint()?).map_err(|_| NEGATIVE_LENGTH)?;
                let range = cursor.take(len)?;
                Ok(&cursor.bytes[range])
            },
            |_| Err(StreamError::Invalid(TRUNCATED_ERROR)),
        )
    }

    fn new(batch: &BatchView<'a>, limits: DecompressionLimits) -> Self {
        let header = batch.header();
        let source = match (Self::end_if_empty(header), header.compression()) {
            (Some(end), _) => Source::Ended(end),
            (None, Err(error)) => Source::Ended(Some(error)),
            (None, Ok(Compression::None)) => Source::Plain(Cursor::new(batch.payload())),
            (None, Ok(compression)) => match Decompressor::new(compression, batch.payload()) {
                Ok(decompressor) => Source::Stream(Box::new(Stream {
                    reader: BufReader::with_capacity(STREAM_BUFFER_BYTES, decompressor),
                    remaining: limits.max_batch_bytes,
                })),
                Err(error) => Source::Ended(Some(BatchError::Decompression {
                    index: 0,
                    reason: error.to_string(),
                })),
            },
        };

        RecordCursor {
            base: DeltaBase::from_header(header),
            limits,
            count: usize::try_from(header.record_count).unwrap_or(0),
            read: 0,
            source,
        }
    }

    /// Returns the next record's body: a slice of the batch, or the whole of `buffer`.
    fn next_body<'b>(&mut self, buffer: &'b mut Vec<u8>) -> Option<Result<&'b [u8], BatchError>>
    where
        'a: 'b,
    {
        let max_record_bytes = self.limits.max_record_bytes;
        self.step(
            |cursor| {
                let len = usize::try_from(cursor.varint()?).map_err(|_| NEGATIVE_LENGTH)?;
                let range = cursor.take(len)?;
                Ok(Some(&cursor.bytes[range]))
            },
            |stream| stream.body(buffer, max_record_bytes).map(|()| None),
        )
        .map(|result| result.map(|plain| plain.unwrap_or(buffer)))
    }

    #[inline]
    fn next_summary(&mut self) -> Option<Result<RecordSummary, BatchError>> {
        let base = self.base;
        self.step(
            |cursor| summarize(cursor, base),
            |stream| stream.summary(base),
        )
    }

    /// Reads one record from either kind of source. Bytes after the last record are an error.
    #[inline]
    fn step<T>(
        &mut self,
        plain: impl FnOnce(&mut Cursor<'a>) -> Result<T, &'static str>,
        streamed: impl FnOnce(&mut Stream<'a>) -> Result<T, StreamError>,
    ) -> Option<Result<T, BatchError>> {
        let index = self.read;
        if index == self.count && !matches!(self.source, Source::Ended(_)) {
            return None;
        }

        self.read += 1;
        let is_last = self.read == self.count;
        let result = match &mut self.source {
            Source::Ended(error) => return error.take().map(Err),
            Source::Plain(cursor) => match plain(cursor) {
                Ok(_) if is_last && cursor.remaining() > 0 => {
                    Err(StreamError::Invalid(TRAILING_BYTES_ERROR))
                }
                result => result.map_err(StreamError::Invalid),
            },
            Source::Stream(stream) => match streamed(stream) {
                Ok(value) if is_last => stream.ensure_end().map(|()| value),
                result => result,
            },
        };

        Some(result.map_err(|error| {
            self.source = Source::Ended(None);
            match error {
                StreamError::Invalid(reason) => BatchError::InvalidRecord { index, reason },
                StreamError::Broken(reason) => BatchError::Decompression { index, reason },
                StreamError::TooLarge => BatchError::TooLarge {
                    limit: self.limits.max_batch_bytes,
                },
                StreamError::RecordTooLarge => BatchError::TooLarge {
                    limit: self.limits.max_record_bytes as u64,
                },
            }
        }))
    }

    /// Parses the body that [`RecordCursor::next_body`] returned last.
    fn parse<'b>(&mut self, body: &'b [u8]) -> Result<RecordRef<'b>, BatchError> {
        parse_body(body, self.base).map_err(|reason| {
            self.source = Source::Ended(None);
            BatchError::InvalidRecord {
                index: self.read - 1,
                reason,
            }
        })
    }
}

const STREAM_BUFFER_BYTES: usize = 16 * 1024;
const TRAILING_BYTES_ERROR: &str = "bytes are left after the last record";

/// The records of a compressed batch, read as they are decompressed.
struct Stream<'a> {
    reader: BufReader<Decompressor<'a>>,
    /// The remaining decompressed bytes allowed by the batch size limit.
    remaining: u64,
}

enum StreamError {
    Invalid(&'static str),
    Broken(String),
    TooLarge,
    RecordTooLarge,
}

impl From<&'static str> for StreamError {
    fn from(reason: &'static str) -> Self {
        StreamError::Invalid(reason)
    }
}

impl Stream<'_> {
    /// Returns at least one decompressed byte, or none at the end of the stream.
    fn fill(&mut self) -> Result<&[u8], StreamError> {
        self.reader
            .fill_buf()
            .map_err(|error| StreamError::Broken(error.to_string()))
    }

    fn consume(&mut self, len: usize) -> Result<(), StreamError> {
        self.reader.consume(len);
        self.remaining = self
            .remaining
            .checked_sub(len as u64)
            .ok_or(StreamError::TooLarge)?;
        Ok(())
    }

    fn length(&mut self) -> Result<usize, StreamError> {
        usize::try_from(self.varint()?).map_err(|_| NEGATIVE_LENGTH.into())
    }

    /// Reads the body of the next record into `buffer`, replacing its content.
    fn body(&mut self, buffer: &mut Vec<u8>, max_record_bytes: usize) -> Result<(), StreamError> {
        let len = self.length()?;
        if len > max_record_bytes {
            return Err(StreamError::RecordTooLarge);
        }
        buffer.clear();
        // Preallocate at most 64 KiB; larger records grow the buffer as their data arrives.
        buffer.reserve_exact(len.min(64 * 1024));
        while buffer.len() < len {
            let chunk = self.fill()?;
            if chunk.is_empty() {
                return Err(TRUNCATED_ERROR.into());
            }
            let taken = chunk.len().min(len - buffer.len());
            buffer.extend_from_slice(&chunk[..taken]);
            self.consume(taken)?;
        }
        Ok(())
    }

    fn summary(&mut self, base: DeltaBase) -> Result<RecordSummary, StreamError> {
        let len = self.length()?;
        let mut body = StreamedBody {
            stream: self,
            remaining: len,
        };
        let attributes = body.byte()? as i8;
        let timestamp = base.timestamp(body.varlong()?);
        let offset = base.offset(body.varint()?);
        let key_len = body.skip_nullable()?;
        let value_len = body.skip_nullable()?;

        let headers = body.varint()?;
        for _ in 0..header_count(headers, body.remaining)? {
            body.skip_nullable()?.ok_or(NULL_HEADER_KEY)?;
            body.skip_nullable()?;
        }

        if body.remaining > 0 {
            return Err(LONGER_THAN_CONTENT.into());
        }

        Ok(RecordSummary {
            offset,
            timestamp,
            size_bytes: varint_size(len as i32) + len,
            attributes,
            key_len,
            value_len,
        })
    }

    fn ensure_end(&mut self) -> Result<(), StreamError> {
        if self.fill()?.is_empty() {
            Ok(())
        } else {
            Err(TRAILING_BYTES_ERROR.into())
        }
    }
}

impl VarintReader for Stream<'_> {
    type Error = StreamError;

    fn byte(&mut self) -> Result<u8, StreamError> {
        let byte = *self.fill()?.first().ok_or(TRUNCATED_ERROR)?;
        self.consume(1)?;
        Ok(byte)
    }
}

/// A streamed record body that is parsed without being buffered.
struct StreamedBody<'s, 'a> {
    stream: &'s mut Stream<'a>,
    remaining: usize,
}

impl VarintReader for StreamedBody<'_, '_> {
    type Error = StreamError;

    fn byte(&mut self) -> Result<u8, StreamError> {
        self.remaining = self.remaining.checked_sub(1).ok_or(TRUNCATED_ERROR)?;
        self.stream.byte()
    }
}

impl StreamedBody<'_, '_> {
    /// Skips a key, a value or a part of a header. Returns its length, or `None` for null.
    fn skip_nullable(&mut self) -> Result<Option<usize>, StreamError> {
        let Ok(len) = usize::try_from(self.varint()?) else {
            return Ok(None);
        };
        self.remaining = self.remaining.checked_sub(len).ok_or(TRUNCATED_ERROR)?;
        let mut left = len;
        while left > 0 {
            let available = self.stream.fill()?.len();
            if available == 0 {
                return Err(TRUNCATED_ERROR.into());
            }
            let skipped = available.min(left);
            self.stream.consume(skipped)?;
            left -= skipped;
        }
        Ok(Some(len))
    }
}
