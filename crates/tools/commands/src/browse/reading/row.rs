//! The in-memory form of a record in the browser.
//!
//! Invariant: a list row is at most a few kilobytes and does not reference a fetch buffer, so the
//! row limit bounds memory regardless of record size.

use bytes::Bytes;
use ottla_cli::exit::excerpt;
use ottla_client_core::consumer::TimestampType;
use ottla_client_core::{ConsumerRecord, RecordHeader};
use ottla_record_tools::lens::RecordInspector;
use ottla_serdes_core::SchemaId;

/// The maximum bytes that a list row keeps of a key, a value, and a header's name or value.
const MAX_KEPT_BYTES: [usize; 3] = [256, 1024, 96];
const MAX_KEPT_HEADERS: usize = 8;

/// A key or a value.
#[derive(Clone)]
pub(in crate::browse) struct Part {
    pub(in crate::browse) bytes: Bytes,
    /// The size before truncation.
    pub(in crate::browse) size_bytes: usize,
    /// The decoded JSON and its schema id.
    pub(in crate::browse) decoded: Option<(Bytes, Option<SchemaId>)>,
}

impl Part {
    /// Returns the decoded JSON if there is any, and otherwise the raw bytes.
    pub(in crate::browse) fn shown(&self) -> &Bytes {
        self.decoded.as_ref().map_or(&self.bytes, |(json, _)| json)
    }
}

#[derive(Clone)]
pub(in crate::browse) struct Row {
    pub(in crate::browse) partition: i32,
    pub(in crate::browse) offset: i64,
    pub(in crate::browse) timestamp: i64,
    pub(in crate::browse) timestamp_type: TimestampType,
    pub(in crate::browse) key: Option<Part>,
    pub(in crate::browse) value: Option<Part>,
    pub(in crate::browse) headers: Vec<RecordHeader>,
    pub(in crate::browse) is_truncated: bool,
    /// Why a key or value with a schema id could not be decoded.
    pub(in crate::browse) problem: Option<String>,
}

impl Row {
    /// Returns a truncated copy of the record that was just decoded.
    pub(super) fn new_truncated(record: &ConsumerRecord, lens: &RecordInspector) -> Row {
        let mut is_truncated = false;
        let mut row = Row::new(record, lens, MAX_KEPT_HEADERS, &mut |bytes, kind| {
            let mut end = bytes.len().min(MAX_KEPT_BYTES[kind]);
            // Do not truncate inside a UTF-8 character.
            while end < bytes.len() && end + 3 > MAX_KEPT_BYTES[kind] && bytes[end] & 0xc0 == 0x80 {
                end -= 1;
            }
            is_truncated |= end < bytes.len();
            Bytes::copy_from_slice(&bytes[..end])
        });
        row.is_truncated |= is_truncated;
        row
    }

    pub(super) fn new_full(record: &ConsumerRecord, lens: &RecordInspector) -> Row {
        Row::new(record, lens, usize::MAX, &mut |bytes, _| {
            Bytes::copy_from_slice(bytes)
        })
    }

    /// Copies a record with at most `headers` headers. `keep` copies or truncates each part; its
    /// second argument is 0 for the key, 1 for the value and 2 for a header.
    fn new(
        record: &ConsumerRecord,
        lens: &RecordInspector,
        headers: usize,
        keep: &mut dyn FnMut(&[u8], usize) -> Bytes,
    ) -> Row {
        let decoded = lens.decoded(record);
        let [key, value] = [(0, &record.key), (1, &record.value)].map(|(at, bytes)| {
            let bytes = bytes.as_ref()?;
            let decoded = decoded[at].map(|(json, id)| (keep(json, at), id));
            Some(Part {
                bytes: keep(bytes, at),
                size_bytes: bytes.len(),
                decoded,
            })
        });

        let header = |header: &RecordHeader| RecordHeader {
            key: keep(&header.key, 2),
            value: header.value.as_ref().map(|value| keep(value, 2)),
        };
        Row {
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            timestamp_type: record.timestamp_type,
            key,
            value,
            headers: record.headers.iter().take(headers).map(header).collect(),
            is_truncated: record.headers.len() > headers,
            problem: lens.problem().map(excerpt),
        }
    }
}
