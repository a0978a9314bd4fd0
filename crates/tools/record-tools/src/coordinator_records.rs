//! Decodes the coordinators' records in `__consumer_offsets`, `__transaction_state` and
//! `__share_group_state` into JSON.
//!
//! Keys start with a 16-bit record type, and values with a 16-bit version. Source:
//! `CoordinatorRecordSerde`, the generated `CoordinatorRecordType` and
//! `CoordinatorRecordJsonConverters` of each coordinator.

use bytes::Bytes;
use ottla_wire::protocol::codec::{DecodeError, Message, Reader, VersionRange};
use ottla_wire::protocol::messages::*;
use serde_json::Value;

/// A coordinator, each of which has its own topic and types of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Coordinator {
    Group,
    Transaction,
    Share,
}

/// The functions that turn the key and the value of one type of record into JSON.
#[derive(Clone, Copy)]
pub(crate) struct RecordType {
    pub(crate) key: fn(Bytes) -> Result<Value, DecodeError>,
    pub(crate) value: fn(Bytes, i16) -> Result<Value, DecodeError>,
    pub(crate) value_versions: VersionRange,
}

/// Decodes a message into JSON. Bytes after the message are ignored, as in Kafka.
fn decode_to_json<M: Message>(bytes: Bytes, version: i16) -> Result<Value, DecodeError> {
    M::decode(&mut Reader::new(bytes), version).map(|message| message.to_json(version))
}

fn type_decoder<K: Message, V: Message>() -> Option<RecordType> {
    Some(RecordType {
        key: |bytes| decode_to_json::<K>(bytes, 0),
        value: decode_to_json::<V>,
        value_versions: V::VERSIONS,
    })
}

impl Coordinator {
    /// Looks up a record type by number. Returns `None` for types from newer Kafka versions.
    pub(crate) fn record_type(self, number: i16) -> Option<RecordType> {
        match (self, number) {
            (Coordinator::Group, 0) => {
                type_decoder::<LegacyOffsetCommitKey, LegacyOffsetCommitValue>()
            }
            (Coordinator::Group, 1) => type_decoder::<OffsetCommitKey, OffsetCommitValue>(),
            (Coordinator::Group, 2) => type_decoder::<GroupMetadataKey, GroupMetadataValue>(),
            (Coordinator::Group, 3) => {
                type_decoder::<ConsumerGroupMetadataKey, ConsumerGroupMetadataValue>()
            }
            (Coordinator::Group, 4) => {
                type_decoder::<ConsumerGroupPartitionMetadataKey, ConsumerGroupPartitionMetadataValue>(
                )
            }
            (Coordinator::Group, 5) => {
                type_decoder::<ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue>()
            }
            (Coordinator::Group, 6) => type_decoder::<
                ConsumerGroupTargetAssignmentMetadataKey,
                ConsumerGroupTargetAssignmentMetadataValue,
            >(),
            (Coordinator::Group, 7) => type_decoder::<
                ConsumerGroupTargetAssignmentMemberKey,
                ConsumerGroupTargetAssignmentMemberValue,
            >(),
            (Coordinator::Group, 8) => type_decoder::<
                ConsumerGroupCurrentMemberAssignmentKey,
                ConsumerGroupCurrentMemberAssignmentValue,
            >(),
            (Coordinator::Group, 10) => {
                type_decoder::<ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue>()
            }
            (Coordinator::Group, 11) => {
                type_decoder::<ShareGroupMetadataKey, ShareGroupMetadataValue>()
            }
            (Coordinator::Group, 12) => type_decoder::<
                ShareGroupTargetAssignmentMetadataKey,
                ShareGroupTargetAssignmentMetadataValue,
            >(),
            (Coordinator::Group, 13) => type_decoder::<
                ShareGroupTargetAssignmentMemberKey,
                ShareGroupTargetAssignmentMemberValue,
            >(),
            (Coordinator::Group, 14) => type_decoder::<
                ShareGroupCurrentMemberAssignmentKey,
                ShareGroupCurrentMemberAssignmentValue,
            >(),
            (Coordinator::Group, 15) => type_decoder::<
                ShareGroupStatePartitionMetadataKey,
                ShareGroupStatePartitionMetadataValue,
            >(),
            (Coordinator::Group, 16) => {
                type_decoder::<ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue>(
                )
            }
            (Coordinator::Group, 17) => {
                type_decoder::<StreamsGroupMetadataKey, StreamsGroupMetadataValue>()
            }
            (Coordinator::Group, 19) => {
                type_decoder::<StreamsGroupMemberMetadataKey, StreamsGroupMemberMetadataValue>()
            }
            (Coordinator::Group, 20) => type_decoder::<
                StreamsGroupTargetAssignmentMetadataKey,
                StreamsGroupTargetAssignmentMetadataValue,
            >(),
            (Coordinator::Group, 21) => type_decoder::<
                StreamsGroupTargetAssignmentMemberKey,
                StreamsGroupTargetAssignmentMemberValue,
            >(),
            (Coordinator::Group, 22) => type_decoder::<
                StreamsGroupCurrentMemberAssignmentKey,
                StreamsGroupCurrentMemberAssignmentValue,
            >(),
            (Coordinator::Group, 23) => {
                type_decoder::<StreamsGroupTopologyKey, StreamsGroupTopologyValue>()
            }
            (Coordinator::Transaction, 0) => {
                type_decoder::<TransactionLogKey, TransactionLogValue>()
            }
            (Coordinator::Share, 0) => type_decoder::<ShareSnapshotKey, ShareSnapshotValue>(),
            (Coordinator::Share, 1) => type_decoder::<ShareUpdateKey, ShareUpdateValue>(),
            _ => None,
        }
    }
}

pub(crate) fn split_i16_prefix(bytes: &Bytes) -> Option<(i16, Bytes)> {
    let (number, _) = bytes.split_first_chunk::<2>()?;
    Some((i16::from_be_bytes(*number), bytes.slice(2..)))
}
