//! A borrowed record for formatters and queries, with decoded keys and values replaced by JSON.

use bytes::Bytes;
use ottla_client_core::consumer::{ConsumerRecord, RecordHeader, TimestampType};
use ottla_serdes_core::SchemaId;

/// Whether a key or value holds raw bytes or decoded JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DataFormat {
    #[default]
    Bytes,
    /// Decoded JSON, with the record's schema id if it has one.
    Json(Option<SchemaId>),
}

pub const AS_BYTES: &[DataFormat; 2] = &[DataFormat::Bytes; 2];

#[derive(Clone, Copy, Debug)]
pub struct PrintableRecord<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    pub leader_epoch: Option<i32>,
    /// The delivery count, set only for records from a share group.
    pub delivery_count: Option<i16>,
    /// Milliseconds since the epoch, or -1 if the record has no timestamp.
    pub timestamp: i64,
    pub timestamp_type: TimestampType,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [RecordHeader],
    /// Whether `key` and `value` hold raw bytes or decoded JSON.
    pub shown: &'a [DataFormat; 2],
}

impl PrintableRecord<'_> {
    /// Returns an owned copy of the record.
    pub fn to_record(self) -> ConsumerRecord {
        ConsumerRecord {
            topic: self.topic.into(),
            partition: self.partition,
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            timestamp: self.timestamp,
            timestamp_type: self.timestamp_type,
            key: self.key.map(Bytes::copy_from_slice),
            value: self.value.map(Bytes::copy_from_slice),
            headers: self.headers.to_vec(),
        }
    }
}

impl<'a> From<&'a ConsumerRecord> for PrintableRecord<'a> {
    fn from(record: &'a ConsumerRecord) -> PrintableRecord<'a> {
        PrintableRecord {
            topic: &record.topic,
            partition: record.partition,
            offset: record.offset,
            leader_epoch: record.leader_epoch,
            delivery_count: None,
            timestamp: record.timestamp,
            timestamp_type: record.timestamp_type,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers,
            shown: AS_BYTES,
        }
    }
}
