//! Stores when the last member left a consumer or streams group, which starts the retention of its
//! offsets. The time is a tagged field of the target assignment's metadata record, which Apache
//! Kafka and earlier releases skip.
//!
//! Differs: Kafka counts from each offset's commit, so a short stop of the consumers can expire the
//! offsets of a quiet topic.

use bytes::Bytes;
use ottla_wire::protocol::codec::{TaggedField, TaggedFields};

use super::records::GroupRecord;

const EMPTY_SINCE_TAG: u32 = 10_060;

/// Adds the time to a target assignment's metadata record.
pub(super) fn add(mut record: GroupRecord, time_ms: i64) -> GroupRecord {
    let fields = match &mut record {
        GroupRecord::ConsumerGroupTargetAssignmentMetadata(_, Some(value)) => {
            &mut value.unknown_tagged_fields
        }
        GroupRecord::StreamsGroupTargetAssignmentMetadata(_, Some(value)) => {
            &mut value.unknown_tagged_fields
        }
        _ => return record,
    };
    fields.push(TaggedField {
        tag: EMPTY_SINCE_TAG,
        data: Bytes::copy_from_slice(&time_ms.to_be_bytes()),
    });

    record
}

/// Returns the time in such a record's tagged fields, if it has one.
pub(super) fn read(fields: &TaggedFields) -> Option<i64> {
    let field = fields
        .as_slice()
        .iter()
        .find(|field| field.tag == EMPTY_SINCE_TAG)?;
    Some(i64::from_be_bytes(*field.data.first_chunk()?))
}
