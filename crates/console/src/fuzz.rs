//! Exposes the console's parsers to property tests and the fuzzer. They need no cluster.

use bytes::Bytes;
use ottla_client_core::ConsumerRecord;
use ottla_record_tools::lens::RecordInspector;
use ottla_wire::common::topic_owner::TopicOwner;
use ottla_wire::protocol::batch::TimestampType;
use serde_json::Value;

use crate::records::cursor::Cursor;
use crate::records::formats::Format;
use crate::records::{filter, secrets};

fn record(topic: &str, key: &[u8], value: &[u8]) -> ConsumerRecord {
    ConsumerRecord {
        topic: topic.into(),
        partition: 0,
        offset: 0,
        leader_epoch: None,
        timestamp: 0,
        timestamp_type: TimestampType::CreateTime,
        key: Some(Bytes::copy_from_slice(key)),
        value: Some(Bytes::copy_from_slice(value)),
        headers: Vec::new(),
    }
}

pub fn round_trip_cursor(text: &str) -> Option<String> {
    Cursor::parse(text).map(|cursor| cursor.to_string())
}

/// Returns whether a filter matches a record, or why the filter is invalid.
pub fn filter_matches(filter: &Value, key: &[u8], value: &[u8]) -> Result<bool, String> {
    let searches =
        filter::parse_searches(filter, Format::AUTO).map_err(|problem| problem.message)?;
    let record = record("t", key, value);
    Ok(searches.iter().all(|search| {
        RecordInspector::new(None, Some(search), &Default::default()).matches_search(&record)
    }))
}

pub fn redact_record(topic: &str, key: &[u8], value: &[u8]) -> [Vec<u8>; 2] {
    let record = record(topic, key, value);
    let record =
        secrets::hidden(TopicOwner::from_name(topic, &|_| true), &record).unwrap_or(record);
    [record.key, record.value].map(|part| part.unwrap_or_default().into())
}
