//! The records of `__consumer_offsets` and their encoding. A key consists of the record type and
//! the key's fields, a value of the version and the value's fields. A record without a value is a
//! tombstone. Source: `GroupCoordinatorRecordHelpers`, `GroupCoordinatorRecordSerde`.

use bytes::Bytes;
use ottla_wire::protocol::codec::{DecodeError, EncodeError, Message, Reader, Writer};
use ottla_wire::protocol::messages::group_metadata_value::MemberMetadata;
use ottla_wire::protocol::messages::{
    ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataKey,
    ConsumerGroupMetadataValue, ConsumerGroupPartitionMetadataKey,
    ConsumerGroupPartitionMetadataValue, ConsumerGroupRegularExpressionKey,
    ConsumerGroupRegularExpressionValue, ConsumerGroupTargetAssignmentMemberKey,
    ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataKey,
    ConsumerGroupTargetAssignmentMetadataValue, GroupMetadataKey, GroupMetadataValue,
    LegacyOffsetCommitKey, LegacyOffsetCommitValue, OffsetCommitKey, OffsetCommitValue,
    ShareGroupCurrentMemberAssignmentKey, ShareGroupCurrentMemberAssignmentValue,
    ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue, ShareGroupMetadataKey,
    ShareGroupMetadataValue, ShareGroupStatePartitionMetadataKey,
    ShareGroupStatePartitionMetadataValue, ShareGroupTargetAssignmentMemberKey,
    ShareGroupTargetAssignmentMemberValue, ShareGroupTargetAssignmentMetadataKey,
    ShareGroupTargetAssignmentMetadataValue, StreamsGroupCurrentMemberAssignmentKey,
    StreamsGroupCurrentMemberAssignmentValue, StreamsGroupMemberMetadataKey,
    StreamsGroupMemberMetadataValue, StreamsGroupMetadataKey, StreamsGroupMetadataValue,
    StreamsGroupTargetAssignmentMemberKey, StreamsGroupTargetAssignmentMemberValue,
    StreamsGroupTargetAssignmentMetadataKey, StreamsGroupTargetAssignmentMetadataValue,
    StreamsGroupTopologyKey, StreamsGroupTopologyValue,
};

use super::{ClassicGroup, ClassicGroupMember, Group, OffsetAndMetadata};

const LEGACY_OFFSET_COMMIT: i16 = 0;
const OFFSET_COMMIT: i16 = 1;
const OFFSET_COMMIT_VALUE_VERSION: i16 = 4;
/// The only record version with an expiry time, which OffsetCommit v4 and older can set.
const OFFSET_COMMIT_VALUE_VERSION_WITH_EXPIRY: i16 = 1;

/// Each record has a row `Variant(Key, Value) = record type, version of the value to write;`, in
/// the order of the types.
macro_rules! group_records {
    ($($variant:ident($key:ident, $value:ident) = $type:literal, $version:literal;)*) => {
        /// A `__consumer_offsets` record. A record without a value is a tombstone.
        #[derive(Clone, Debug, PartialEq)]
        pub enum GroupRecord {
            OffsetCommit(OffsetCommitKey, Option<OffsetCommitValue>),
            $($variant($key, Option<$value>),)*
        }

        impl GroupRecord {
            /// Returns the record's key and value for the log.
            pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
                match self {
                    GroupRecord::OffsetCommit(key, value) => {
                        // The expiry time needs an older version of the value.
                        let version = match value {
                            Some(value) if value.expire_timestamp != -1 => {
                                OFFSET_COMMIT_VALUE_VERSION_WITH_EXPIRY
                            }
                            _ => OFFSET_COMMIT_VALUE_VERSION,
                        };
                        let value = encode_value(value.as_ref(), version)?;
                        Ok((encode_with_prefix(OFFSET_COMMIT, key, 0)?, value))
                    }
                    $(GroupRecord::$variant(key, value) => {
                        let value = encode_value(value.as_ref(), $version)?;
                        Ok((encode_with_prefix($type, key, 0)?, value))
                    })*
                }
            }

            /// Decodes a record of the log. Returns `None` for unknown types, which other versions
            /// of Kafka may have written.
            pub fn decode(
                key: Bytes,
                value: Option<Bytes>,
            ) -> Result<Option<GroupRecord>, DecodeError> {
                let mut key = Reader::new(key);
                let record_type = key.i16()?;

                let record = match record_type {
                    LEGACY_OFFSET_COMMIT => {
                        legacy_offset_commit(LegacyOffsetCommitKey::decode(&mut key, 0)?, value)?
                    }
                    OFFSET_COMMIT => {
                        let key = OffsetCommitKey::decode(&mut key, 0)?;
                        GroupRecord::OffsetCommit(key, decode_value(value)?)
                    }
                    $($type => {
                        let key = $key::decode(&mut key, 0)?;
                        GroupRecord::$variant(key, decode_value(value)?)
                    })*
                    _ => return Ok(None),
                };
                Ok(Some(record))
            }
        }
    };
}

group_records! {
    // Kafka has written this version of the group metadata value since 2.3.
    GroupMetadata(GroupMetadataKey, GroupMetadataValue) = 2, 3;
    ConsumerGroupMetadata(ConsumerGroupMetadataKey, ConsumerGroupMetadataValue) = 3, 0;
    ConsumerGroupPartitionMetadata(
        ConsumerGroupPartitionMetadataKey, ConsumerGroupPartitionMetadataValue
    ) = 4, 0;
    ConsumerGroupMemberMetadata(
        ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue
    ) = 5, 0;
    ConsumerGroupTargetAssignmentMetadata(
        ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue
    ) = 6, 0;
    ConsumerGroupTargetAssignmentMember(
        ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue
    ) = 7, 0;
    ConsumerGroupCurrentMemberAssignment(
        ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue
    ) = 8, 0;
    ShareGroupMemberMetadata(ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue) = 10, 0;
    ShareGroupMetadata(ShareGroupMetadataKey, ShareGroupMetadataValue) = 11, 0;
    ShareGroupTargetAssignmentMetadata(
        ShareGroupTargetAssignmentMetadataKey, ShareGroupTargetAssignmentMetadataValue
    ) = 12, 0;
    ShareGroupTargetAssignmentMember(
        ShareGroupTargetAssignmentMemberKey, ShareGroupTargetAssignmentMemberValue
    ) = 13, 0;
    ShareGroupCurrentMemberAssignment(
        ShareGroupCurrentMemberAssignmentKey, ShareGroupCurrentMemberAssignmentValue
    ) = 14, 0;
    ShareGroupStatePartitionMetadata(
        ShareGroupStatePartitionMetadataKey, ShareGroupStatePartitionMetadataValue
    ) = 15, 0;
    ConsumerGroupRegularExpression(
        ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue
    ) = 16, 0;
    StreamsGroupMetadata(StreamsGroupMetadataKey, StreamsGroupMetadataValue) = 17, 0;
    StreamsGroupMemberMetadata(
        StreamsGroupMemberMetadataKey, StreamsGroupMemberMetadataValue
    ) = 19, 0;
    StreamsGroupTargetAssignmentMetadata(
        StreamsGroupTargetAssignmentMetadataKey, StreamsGroupTargetAssignmentMetadataValue
    ) = 20, 0;
    StreamsGroupTargetAssignmentMember(
        StreamsGroupTargetAssignmentMemberKey, StreamsGroupTargetAssignmentMemberValue
    ) = 21, 0;
    StreamsGroupCurrentMemberAssignment(
        StreamsGroupCurrentMemberAssignmentKey, StreamsGroupCurrentMemberAssignmentValue
    ) = 22, 0;
    StreamsGroupTopology(StreamsGroupTopologyKey, StreamsGroupTopologyValue) = 23, 0;
}

fn legacy_offset_commit(
    key: LegacyOffsetCommitKey,
    value: Option<Bytes>,
) -> Result<GroupRecord, DecodeError> {
    let value = decode_value::<LegacyOffsetCommitValue>(value)?;
    let key = OffsetCommitKey {
        group: key.group,
        topic: key.topic,
        partition: key.partition,
        ..OffsetCommitKey::default()
    };
    let value = value.map(|value| OffsetCommitValue {
        offset: value.offset,
        metadata: value.metadata,
        commit_timestamp: value.commit_timestamp,
        ..OffsetCommitValue::default()
    });
    Ok(GroupRecord::OffsetCommit(key, value))
}

fn encode_with_prefix<M: Message>(
    prefix: i16,
    message: &M,
    version: i16,
) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.i16(prefix);
    message.encode(&mut writer, version)?;
    Ok(writer.into_bytes())
}

/// Encodes a value with its version. A tombstone has none.
fn encode_value<M: Message>(value: Option<&M>, version: i16) -> Result<Option<Bytes>, EncodeError> {
    value
        .map(|value| encode_with_prefix(version, value, version))
        .transpose()
}

fn decode_value<M: Message>(bytes: Option<Bytes>) -> Result<Option<M>, DecodeError> {
    let Some(bytes) = bytes else { return Ok(None) };

    let mut reader = Reader::new(bytes);
    let version = reader.i16()?;
    M::decode(&mut reader, version).map(Some)
}

pub(super) fn group_metadata_record(
    group: &ClassicGroup,
    assignment: impl Fn(&ClassicGroupMember) -> Bytes,
) -> GroupRecord {
    let protocol = group.protocol_name.as_deref().unwrap_or("");
    let members = group
        .members
        .values()
        .map(|member| MemberMetadata {
            member_id: member.member_id.clone(),
            group_instance_id: member.group_instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: member.metadata(protocol).cloned().unwrap_or_default(),
            assignment: assignment(member),
            ..MemberMetadata::default()
        })
        .collect();

    let value = GroupMetadataValue {
        protocol_type: group.protocol_type.clone().unwrap_or_default(),
        generation: group.generation_id,
        protocol: group.protocol_name.clone(),
        leader: group.leader_id.clone(),
        current_state_timestamp: group.current_state_timestamp.unwrap_or(-1),
        members,
        ..GroupMetadataValue::default()
    };
    GroupRecord::GroupMetadata(group_key(&group.group_id), Some(value))
}

pub(super) fn empty_group_metadata_record(
    group_id: &str,
    current_state_timestamp: Option<i64>,
) -> GroupRecord {
    let value = GroupMetadataValue {
        protocol_type: String::new(),
        generation: 0,
        protocol: None,
        leader: None,
        current_state_timestamp: current_state_timestamp.unwrap_or(-1),
        ..GroupMetadataValue::default()
    };
    GroupRecord::GroupMetadata(group_key(group_id), Some(value))
}

/// Adds the tombstones that remove a group of any type, but not its offsets.
pub(super) fn group_tombstones(group: &Group, records: &mut Vec<GroupRecord>) {
    match group {
        Group::Classic(group) => records.push(group_metadata_tombstone(group.group_id())),
        Group::Consumer(group) => super::consumer::records::group_tombstones(group, None, records),
        Group::Share(group) => super::share::records::group_tombstones(group, records),
        Group::Streams(group) => records.extend(super::streams::records::remove_group(group)),
    }
}

pub(super) fn group_metadata_tombstone(group_id: &str) -> GroupRecord {
    GroupRecord::GroupMetadata(group_key(group_id), None)
}

pub(super) fn offset_commit_record(
    group_id: &str,
    topic: &str,
    partition: i32,
    offset: &OffsetAndMetadata,
) -> GroupRecord {
    let value = OffsetCommitValue {
        offset: offset.committed_offset,
        leader_epoch: offset.leader_epoch,
        metadata: offset.metadata.clone(),
        commit_timestamp: offset.commit_timestamp_ms,
        expire_timestamp: offset.expire_timestamp_ms.unwrap_or(-1),
        topic_id: offset.topic_id,
        ..OffsetCommitValue::default()
    };
    GroupRecord::OffsetCommit(offset_key(group_id, topic, partition), Some(value))
}

pub(super) fn offset_commit_tombstone(group_id: &str, topic: &str, partition: i32) -> GroupRecord {
    GroupRecord::OffsetCommit(offset_key(group_id, topic, partition), None)
}

fn group_key(group_id: &str) -> GroupMetadataKey {
    GroupMetadataKey {
        group: group_id.to_owned(),
        ..GroupMetadataKey::default()
    }
}

fn offset_key(group_id: &str, topic: &str, partition: i32) -> OffsetCommitKey {
    OffsetCommitKey {
        group: group_id.to_owned(),
        topic: topic.to_owned(),
        partition,
        ..OffsetCommitKey::default()
    }
}

/// Defines a function for each record key, with the key's string fields as its parameters.
macro_rules! keys {
    ($($name:ident($($field:ident),*) -> $key:ident;)*) => {
        $(fn $name($($field: &str),*) -> $key {
            $key {
                $($field: $field.to_owned(),)*
                ..Default::default()
            }
        })*
    };
}
pub(crate) use keys;
