//! The records of a batch, borrowed, owned or summarised, and the varints that encode them.
//!
//! Source: Kafka's `DefaultRecord` and `ByteUtils`. As there, a negative size of a key, a value or
//! a header's value means null, and surplus bits in the last byte of a varint are ignored.

use super::header::{BatchHeader, TimestampType};
use bytes::Bytes;

/// An owned record. Header keys need not be UTF-8 and may repeat.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Record {
    pub offset: i64,
    /// Epoch milliseconds, or -1 for none. Under LogAppendTime, the batch's append time.
    pub timestamp: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<RecordHeader>,
}

/// One header of a record.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct RecordHeader {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// A borrowed record. Its structure is validated, so reading its parts cannot fail.
#[derive(Clone, Copy, Debug)]
pub struct RecordRef<'a> {
    pub offset: i64,
    pub timestamp: i64,
    /// The size of the record in the uncompressed batch, including its own length field.
    pub size_bytes: usize,
    /// The record attributes, currently unused.
    pub attributes: i8,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    headers: &'a [u8],
    header_count: usize,
}

impl<'a> RecordRef<'a> {
    /// Returns a record of a format without headers.
    pub(super) fn without_headers(
        offset: i64,
        timestamp: i64,
        size_bytes: usize,
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
    ) -> RecordRef<'a> {
        RecordRef {
            offset,
            timestamp,
            size_bytes,
            attributes: 0,
            key,
            value,
            headers: &[],
            header_count: 0,
        }
    }

    /// Returns the headers in their order, including duplicates.
    pub fn headers(&self) -> HeaderRefs<'a> {
        HeaderRefs {
            cursor: Cursor::new(self.headers),
            remaining: self.header_count,
        }
    }

    pub fn header_count(&self) -> usize {
        self.header_count
    }

    /// Returns an owned copy, with one allocation for the data and one for any headers.
    pub fn to_record(&self) -> Record {
        let key_len = self.key.map_or(0, <[u8]>::len);
        let value_len = self.value.map_or(0, <[u8]>::len);
        let mut all = Vec::with_capacity(key_len + value_len + self.headers.len());
        all.extend_from_slice(self.key.unwrap_or_default());
        all.extend_from_slice(self.value.unwrap_or_default());
        all.extend_from_slice(self.headers);

        let all = Bytes::from(all);
        let headers_start = key_len + value_len;
        let mut cursor = Cursor::new(&all[headers_start..]);
        let headers = (0..self.header_count)
            .map_while(|_| {
                let (key, value) = cursor.header().ok()?;
                let slice = |range: std::ops::Range<usize>| {
                    all.slice(headers_start + range.start..headers_start + range.end)
                };
                Some(RecordHeader {
                    key: slice(key),
                    value: value.map(slice),
                })
            })
            .collect();

        Record {
            offset: self.offset,
            timestamp: self.timestamp,
            key: self.key.map(|_| all.slice(..key_len)),
            value: self.value.map(|_| all.slice(key_len..headers_start)),
            headers,
        }
    }

    /// Returns the record as slices of `owner`, which must contain this record's bytes.
    pub fn to_record_in(self, owner: &Bytes) -> Record {
        let slice = |bytes: &[u8]| owner.slice_ref(bytes);
        Record {
            offset: self.offset,
            timestamp: self.timestamp,
            key: self.key.map(slice),
            value: self.value.map(slice),
            headers: self
                .headers()
                .map(|(key, value)| RecordHeader {
                    key: slice(key),
                    value: value.map(slice),
                })
                .collect(),
        }
    }
}

/// The headers of a [`RecordRef`]: keys and values.
#[derive(Clone, Debug)]
pub struct HeaderRefs<'a> {
    cursor: Cursor<'a>,
    remaining: usize,
}

impl<'a> Iterator for HeaderRefs<'a> {
    type Item = (&'a [u8], Option<&'a [u8]>);

    fn next(&mut self) -> Option<Self::Item> {
        self.remaining = self.remaining.checked_sub(1)?;
        let bytes = self.cursor.bytes;
        let (key, value) = self.cursor.header().ok()?;
        Some((&bytes[key], value.map(|range| &bytes[range])))
    }
}

/// The record metadata needed for validation, without the record's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordSummary {
    pub offset: i64,
    pub timestamp: i64,
    /// The size of the record in the uncompressed batch, including its own length field.
    pub size_bytes: usize,
    pub attributes: i8,
    /// `None` for a null key.
    pub key_len: Option<usize>,
    /// `None` for a null value.
    pub value_len: Option<usize>,
}

/// The base values that convert a record's deltas to offsets and timestamps.
#[derive(Clone, Copy, Debug)]
pub(super) struct DeltaBase {
    offset: i64,
    timestamp: i64,
    log_append_time: Option<i64>,
}

impl DeltaBase {
    pub(super) fn from_header(header: &BatchHeader) -> DeltaBase {
        DeltaBase {
            offset: header.base_offset,
            timestamp: header.base_timestamp,
            log_append_time: (header.timestamp_type() == TimestampType::LogAppendTime)
                .then_some(header.max_timestamp),
        }
    }

    #[inline]
    pub(super) fn offset(&self, delta: i32) -> i64 {
        self.offset.wrapping_add(i64::from(delta))
    }

    #[inline]
    pub(super) fn timestamp(&self, delta: i64) -> i64 {
        self.log_append_time
            .unwrap_or_else(|| self.timestamp.wrapping_add(delta))
    }
}

/// Parses a record's body: everything that its length field counts.
#[inline]
pub(super) fn parse_body(body: &[u8], base: DeltaBase) -> Result<RecordRef<'_>, &'static str> {
    let mut cursor = Cursor::new(body);
    let attributes = cursor.byte()? as i8;
    let timestamp = base.timestamp(cursor.varlong()?);
    let offset = base.offset(cursor.varint()?);
    let key = cursor.nullable()?;
    let value = cursor.nullable()?;
    let header_count = header_count(cursor.varint()?, cursor.remaining())?;
    let headers = &body[cursor.position..];
    for _ in 0..header_count {
        cursor.header()?;
    }

    if cursor.remaining() != 0 {
        return Err(LONGER_THAN_CONTENT);
    }

    Ok(RecordRef {
        offset,
        timestamp,
        size_bytes: varint_size(body.len() as i32) + body.len(),
        attributes,
        key: key.map(|range| &body[range]),
        value: value.map(|range| &body[range]),
        headers,
        header_count,
    })
}

/// Parses the record at the cursor like [`parse_body`], but returns only its summary.
pub(super) fn summarize(
    cursor: &mut Cursor<'_>,
    base: DeltaBase,
) -> Result<RecordSummary, &'static str> {
    let begin = cursor.position;
    let len = usize::try_from(cursor.varint()?).map_err(|_| NEGATIVE_LENGTH)?;
    let end = cursor.take(len)?.end;
    let mut body = Cursor {
        bytes: &cursor.bytes[..end],
        position: end - len,
    };
    let attributes = body.byte()? as i8;
    let timestamp = base.timestamp(body.varlong()?);
    let offset = base.offset(body.varint()?);
    let key_len = body.skip_nullable()?;
    let value_len = body.skip_nullable()?;
    for _ in 0..header_count(body.varint()?, body.remaining())? {
        body.header()?;
    }

    if body.remaining() != 0 {
        return Err(LONGER_THAN_CONTENT);
    }

    Ok(RecordSummary {
        offset,
        timestamp,
        size_bytes: end - begin,
        attributes,
        key_len,
        value_len,
    })
}

/// Validates a header count against the remaining bytes; each header takes at least one byte.
#[inline]
pub(super) fn header_count(count: i32, remaining: usize) -> Result<usize, &'static str> {
    let count = usize::try_from(count).map_err(|_| "negative number of headers")?;
    if count > remaining {
        Err("header count exceeds the remaining bytes")
    } else {
        Ok(count)
    }
}

pub(super) const TRUNCATED_ERROR: &str = "the record ends before its declared length";
pub(super) const LONGER_THAN_CONTENT: &str = "its length is larger than its content";
pub(super) const NEGATIVE_LENGTH: &str = "the record length is negative";

pub(super) trait VarintReader {
    type Error: From<&'static str>;

    fn byte(&mut self) -> Result<u8, Self::Error>;

    #[inline]
    fn varint(&mut self) -> Result<i32, Self::Error> {
        let mut value = 0u32;
        let mut shift = 0;
        while shift < 35 {
            let byte = self.byte()?;
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok((value >> 1) as i32 ^ -((value & 1) as i32));
            }
            shift += 7;
        }
        Err("a varint is longer than 5 bytes".into())
    }

    #[inline]
    fn varlong(&mut self) -> Result<i64, Self::Error> {
        let mut value = 0u64;
        let mut shift = 0;
        while shift < 70 {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok((value >> 1) as i64 ^ -((value & 1) as i64));
            }
            shift += 7;
        }
        Err("a varint is longer than 10 bytes".into())
    }
}

impl VarintReader for Cursor<'_> {
    type Error = &'static str;

    #[inline]
    fn byte(&mut self) -> Result<u8, &'static str> {
        let byte = *self.bytes.get(self.position).ok_or(TRUNCATED_ERROR)?;
        self.position += 1;
        Ok(byte)
    }
}

/// Reads varints and ranges from a slice.
#[derive(Clone, Debug)]
pub(super) struct Cursor<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) position: usize,
}

type Range = std::ops::Range<usize>;

impl<'a> Cursor<'a> {
    #[inline]
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Cursor { bytes, position: 0 }
    }

    #[inline]
    pub(super) fn remaining(&self) -> usize {
        self.bytes.len() - self.position
    }

    #[inline]
    pub(super) fn take(&mut self, len: usize) -> Result<Range, &'static str> {
        if len > self.remaining() {
            return Err(TRUNCATED_ERROR);
        }
        let start = self.position;
        self.position += len;
        Ok(start..self.position)
    }

    #[inline]
    fn nullable(&mut self) -> Result<Option<Range>, &'static str> {
        match usize::try_from(self.varint()?) {
            Ok(len) => self.take(len).map(Some),
            Err(_) => Ok(None),
        }
    }

    #[inline]
    fn skip_nullable(&mut self) -> Result<Option<usize>, &'static str> {
        let Ok(len) = usize::try_from(self.varint()?) else {
            return Ok(None);
        };
        if len > self.remaining() {
            return Err(TRUNCATED_ERROR);
        }
        self.position += len;
        Ok(Some(len))
    }

    fn header(&mut self) -> Result<(Range, Option<Range>), &'static str> {
        let len = usize::try_from(self.varint()?).map_err(|_| NULL_HEADER_KEY)?;
        Ok((self.take(len)?, self.nullable()?))
    }
}

pub(super) const NULL_HEADER_KEY: &str = "negative header key size";

#[inline]
pub(super) fn put_varint(out: &mut Vec<u8>, value: i32) {
    put_varlong(out, i64::from(value));
}

#[inline]
pub(super) fn put_varlong(out: &mut Vec<u8>, value: i64) {
    let mut value = ((value << 1) ^ (value >> 63)) as u64;
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

#[inline]
pub(super) fn varint_size(value: i32) -> usize {
    varlong_size(i64::from(value))
}

#[inline]
pub(super) fn varlong_size(value: i64) -> usize {
    let value = ((value << 1) ^ (value >> 63)) as u64;
    ((70 - (value | 1).leading_zeros()) / 7) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_round_trip_and_know_their_size() {
        for shift in 0..64 {
            for value in [
                1i64 << shift,
                -(1i64 << shift.min(62)),
                (1i64 << shift).wrapping_sub(1),
            ] {
                let mut out = Vec::new();
                put_varlong(&mut out, value);
                assert_eq!(out.len(), varlong_size(value), "{value}");
                assert_eq!(Cursor::new(&out).varlong(), Ok(value));
                let small = value as i32;
                out.clear();
                put_varint(&mut out, small);
                assert_eq!(out.len(), varint_size(small), "{small}");
                assert_eq!(Cursor::new(&out).varint(), Ok(small));
            }
        }
    }

    #[test]
    fn overlong_varints_are_rejected() {
        assert!(Cursor::new(&[0xff; 20]).varint().is_err());
        assert!(Cursor::new(&[0xff; 20]).varlong().is_err());
        assert!(Cursor::new(&[0xff; 3]).varint().is_err());
    }
}
