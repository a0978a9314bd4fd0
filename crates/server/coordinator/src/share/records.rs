//! The records of `__share_group_state` and their encoding. A key consists of the record type and
//! the key's fields, a value of the version and the value's fields. A record without a value is a
//! tombstone. Source: `ShareCoordinatorRecordHelpers`, `ShareCoordinatorRecordSerde`.

use bytes::Bytes;
use ottla_wire::protocol::codec::{
    DecodeError, EncodeError, Message, Reader, TaggedFields, Writer,
};
use ottla_wire::protocol::messages::{
    ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue,
};

use super::{ShareGroupOffset, SharePartitionKey};
use crate::runtime::LogEntry;

const SHARE_SNAPSHOT: i16 = 0;
const SHARE_UPDATE: i16 = 1;

/// One record of a share partition's state.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareRecord {
    /// A share partition's full state, or a tombstone if `None`.
    Snapshot(SharePartitionKey, Option<ShareGroupOffset>),
    /// The changes since the snapshot with the same epoch. The state epoch and the timestamps in
    /// [`ShareGroupOffset`] are not written.
    Update(SharePartitionKey, ShareGroupOffset),
}

impl ShareRecord {
    pub(super) fn key(&self) -> &SharePartitionKey {
        let (ShareRecord::Snapshot(key, _) | ShareRecord::Update(key, _)) = self;
        key
    }

    /// Returns the record's key and value for the log.
    pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        self.encode_with_fields(TaggedFields::default())
    }

    /// Like [`ShareRecord::encode`], with more tagged fields in the value.
    pub(super) fn encode_with_fields(
        &self,
        fields: TaggedFields,
    ) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        let SharePartitionKey {
            group_id,
            topic_id,
            partition,
        } = self.key().clone();

        match self {
            ShareRecord::Snapshot(_, state) => {
                let key = ShareSnapshotKey {
                    group_id,
                    topic_id,
                    partition,
                    ..Default::default()
                };
                let value = state
                    .as_ref()
                    .map(|state| encode_with_prefix(0, &snapshot_value(state, fields)))
                    .transpose()?;
                Ok((encode_with_prefix(SHARE_SNAPSHOT, &key)?, value))
            }
            ShareRecord::Update(_, state) => {
                let key = ShareUpdateKey {
                    group_id,
                    topic_id,
                    partition,
                    ..Default::default()
                };
                let key = encode_with_prefix(SHARE_UPDATE, &key)?;
                let value = encode_with_prefix(0, &update_value(state, fields))?;
                Ok((key, Some(value)))
            }
        }
    }

    /// Decodes a log record. Returns `None` for unknown types from newer Kafka versions.
    pub fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<ShareRecord>, DecodeError> {
        let decoded = ShareRecord::decode_with_fields(key, value)?;
        Ok(decoded.map(|(record, _)| record))
    }

    fn decode_with_fields(
        key: Bytes,
        value: Option<Bytes>,
    ) -> Result<Option<(ShareRecord, TaggedFields)>, DecodeError> {
        let mut key = Reader::new(key);
        match key.i16()? {
            SHARE_SNAPSHOT => {
                let key = ShareSnapshotKey::decode(&mut key, 0)?;
                let key = SharePartitionKey {
                    group_id: key.group_id,
                    topic_id: key.topic_id,
                    partition: key.partition,
                };

                let value = value
                    .map(decode_versioned::<ShareSnapshotValue>)
                    .transpose()?;
                let fields = value
                    .as_ref()
                    .map(|value| value.unknown_tagged_fields.clone());
                let record = ShareRecord::Snapshot(key, value.map(from_snapshot));
                Ok(Some((record, fields.unwrap_or_default())))
            }
            SHARE_UPDATE => {
                let key = ShareUpdateKey::decode(&mut key, 0)?;
                let key = SharePartitionKey {
                    group_id: key.group_id,
                    topic_id: key.topic_id,
                    partition: key.partition,
                };

                // Only snapshot records can be tombstones, so ignore an update without a value.
                let Some(value) = value else { return Ok(None) };
                let value: ShareUpdateValue = decode_versioned(value)?;
                let fields = value.unknown_tagged_fields.clone();
                Ok(Some((ShareRecord::Update(key, from_update(value)), fields)))
            }
            _ => Ok(None),
        }
    }
}

/// Returns the offset, the record and the unknown tagged fields of an entry that can be replayed.
pub(super) fn decode_entry(entry: LogEntry) -> Option<(i64, ShareRecord, TaggedFields)> {
    let LogEntry::Record {
        offset, key, value, ..
    } = entry
    else {
        return None;
    };

    match ShareRecord::decode_with_fields(key, value) {
        Ok(Some((record, fields))) => return Some((offset, record, fields)),
        Ok(None) => tracing::debug!(offset, "skipping a record of an unknown type"),
        Err(error) => tracing::warn!(offset, %error, "skipping a record that cannot be read"),
    }
    None
}

fn encode_with_prefix<M: Message>(prefix: i16, message: &M) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.i16(prefix);
    message.encode(&mut writer, 0)?;
    Ok(writer.into_bytes())
}

fn decode_versioned<M: Message>(bytes: Bytes) -> Result<M, DecodeError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?;
    M::decode(&mut reader, version)
}

fn snapshot_value(state: &ShareGroupOffset, fields: TaggedFields) -> ShareSnapshotValue {
    ShareSnapshotValue {
        snapshot_epoch: state.snapshot_epoch,
        state_epoch: state.state_epoch,
        leader_epoch: state.leader_epoch,
        start_offset: state.start_offset,
        delivery_complete_count: state.delivery_complete_count,
        create_timestamp: state.create_timestamp,
        write_timestamp: state.write_timestamp,
        state_batches: state.state_batches.iter().map(Into::into).collect(),
        unknown_tagged_fields: fields,
    }
}

fn update_value(state: &ShareGroupOffset, fields: TaggedFields) -> ShareUpdateValue {
    ShareUpdateValue {
        snapshot_epoch: state.snapshot_epoch,
        leader_epoch: state.leader_epoch,
        start_offset: state.start_offset,
        delivery_complete_count: state.delivery_complete_count,
        state_batches: state.state_batches.iter().map(Into::into).collect(),
        unknown_tagged_fields: fields,
    }
}

fn from_snapshot(value: ShareSnapshotValue) -> ShareGroupOffset {
    ShareGroupOffset {
        snapshot_epoch: value.snapshot_epoch,
        state_epoch: value.state_epoch,
        leader_epoch: value.leader_epoch,
        start_offset: value.start_offset,
        delivery_complete_count: value.delivery_complete_count,
        state_batches: value.state_batches.iter().map(Into::into).collect(),
        create_timestamp: value.create_timestamp,
        write_timestamp: value.write_timestamp,
    }
}

fn from_update(value: ShareUpdateValue) -> ShareGroupOffset {
    ShareGroupOffset {
        snapshot_epoch: value.snapshot_epoch,
        state_epoch: 0,
        leader_epoch: value.leader_epoch,
        start_offset: value.start_offset,
        delivery_complete_count: value.delivery_complete_count,
        state_batches: value.state_batches.iter().map(Into::into).collect(),
        create_timestamp: 0,
        write_timestamp: 0,
    }
}

#[cfg(test)]
mod tests {
    use super::super::batches::StateBatch;
    use super::*;
    use ottla_wire::common::uuid::Uuid;

    fn hex(bytes: &Bytes) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn encoding_matches_kafka_and_round_trips() {
        let key = SharePartitionKey {
            group_id: "g".to_owned(),
            topic_id: Uuid::from_u128(1),
            partition: 2,
        };

        let state = ShareGroupOffset {
            snapshot_epoch: 1,
            state_epoch: 2,
            leader_epoch: 3,
            start_offset: 4,
            delivery_complete_count: 5,
            state_batches: vec![StateBatch {
                first_offset: 6,
                last_offset: 7,
                delivery_state: 2,
                delivery_count: 8,
            }],
            create_timestamp: 9,
            write_timestamp: 10,
        };

        let snapshot = ShareRecord::Snapshot(key.clone(), Some(state.clone()));
        let (key_bytes, value) = snapshot.encode().expect("encoded");
        assert_eq!(
            hex(&key_bytes),
            "0000000167000000000000000000000000000000010000 0002".replace(' ', "")
        );

        let value_hex =
            "0000000000010000000200000003000000000000000400000000000000090000 00000000000a02\
                         000000000000000600000000000000070200080001000400000005"
                .replace(' ', "");
        assert_eq!(hex(value.as_ref().expect("a value")), value_hex);
        assert_eq!(
            ShareRecord::decode(key_bytes.clone(), value).expect("decoded"),
            Some(snapshot)
        );

        let tombstone = ShareRecord::Snapshot(key.clone(), None);
        assert_eq!(
            ShareRecord::decode(key_bytes, None).expect("decoded"),
            Some(tombstone)
        );

        let state = ShareGroupOffset {
            state_epoch: 0,
            create_timestamp: 0,
            write_timestamp: 0,
            ..state
        };
        let update = ShareRecord::Update(key, state);
        let (key_bytes, value) = update.encode().expect("encoded");
        assert_eq!(
            ShareRecord::decode(key_bytes, value).expect("decoded"),
            Some(update)
        );
    }

    #[test]
    fn unknown_types_and_damaged_records_do_no_harm() {
        assert_eq!(
            ShareRecord::decode(Bytes::from_static(&[0, 9, 1]), None).expect("skipped"),
            None
        );
        assert!(ShareRecord::decode(Bytes::from_static(&[0]), None).is_err());
        assert!(ShareRecord::decode(Bytes::from_static(&[0, 0, 0, 5]), None).is_err());
    }
}
