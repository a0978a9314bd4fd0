//! The records of `__remote_log_metadata`. Sources: `RemoteLogMetadataSerde`,
//! `RemoteLogMetadataTopicPartitioner`.

use bytes::Bytes;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::codec::{DecodeError, Message, Reader};
use ottla_wire::protocol::messages::{
    RemoteLogSegmentMetadataRecord, RemoteLogSegmentMetadataUpdateRecord,
    remote_log_segment_metadata_record as added,
    remote_log_segment_metadata_update_record as updated,
};

use crate::segment::SegmentMetadata;

/// Kafka's topic with the list of remote segments.
pub const METADATA_TOPIC: &str = "__remote_log_metadata";
/// The ottla-only topic that proves a cluster's ownership of its remote store.
pub const OWNER_TOPIC: &str = "__remote_log_owner";
/// The fixed client id prefix that brokers use to write the tiering topics.
pub const CLIENT_ID_PREFIX: &str = "__remote_log_metadata_client_";

/// Returns whether this is one of tiered storage's internal topics.
pub fn is_tiering_topic(name: &str) -> bool {
    name == METADATA_TOPIC || name == OWNER_TOPIC
}

const FRAME_VERSION: u8 = 1;

/// Kafka's `RemoteLogSegmentState`, with its numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentState {
    CopyStarted = 0,
    CopyFinished = 1,
    DeleteStarted = 2,
    DeleteFinished = 3,
}

impl SegmentState {
    fn from_id(id: i8) -> Result<SegmentState, String> {
        let all = [
            Self::CopyStarted,
            Self::CopyFinished,
            Self::DeleteStarted,
            Self::DeleteFinished,
        ];
        all.into_iter()
            .find(|state| *state as i8 == id)
            .ok_or_else(|| format!("unknown state {id}"))
    }

    pub(crate) fn can_transition_to(self, next: SegmentState) -> bool {
        self == next
            || next as i8 == self as i8 + 1
            || (self, next) == (Self::CopyStarted, Self::DeleteStarted)
    }
}

/// A record of `__remote_log_metadata`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The segment. An update event has only its ids, broker id, timestamp and custom metadata.
    pub segment: SegmentMetadata,
    pub state: SegmentState,
    pub is_update: bool,
}

impl Event {
    /// Creates the event that transitions a segment to `state`.
    pub fn new(segment: &SegmentMetadata, state: SegmentState) -> Event {
        Event {
            segment: segment.clone(),
            state,
            is_update: state != SegmentState::CopyStarted,
        }
    }

    /// Decodes an event. Returns `None` for record types that Kafka defines but never writes.
    pub fn decode(value: Bytes) -> Result<Option<Event>, String> {
        let malformed = |error: DecodeError| error.to_string();
        let mut reader = Reader::new(value);
        let mut next_uvarint = || reader.uvarint().map_err(malformed);
        let frame = next_uvarint()?;
        let kind = next_uvarint()?;
        let version = next_uvarint()?;
        if frame != u32::from(FRAME_VERSION) || kind > 3 || version != 0 {
            return Err(format!(
                "unknown frame {frame}, type {kind} or version {version}"
            ));
        }
        // Type 0 is a new segment, and type 1 an update of one.
        match kind {
            0 => Event::from_segment_record(Message::decode(&mut reader, 0).map_err(malformed)?)
                .map(Some),
            1 => Event::from_update_record(Message::decode(&mut reader, 0).map_err(malformed)?)
                .map(Some),
            _ => Ok(None),
        }
    }

    fn from_segment_record(record: RemoteLogSegmentMetadataRecord) -> Result<Event, String> {
        let mut leader_epochs: Vec<_> = record
            .segment_leader_epochs
            .iter()
            .map(|entry| (entry.leader_epoch, entry.offset))
            .collect();
        leader_epochs.sort_unstable();

        let id = record.remote_log_segment_id;
        let segment = SegmentMetadata {
            topic: id.topic_id_partition.name,
            topic_id: id.topic_id_partition.id,
            partition: id.topic_id_partition.partition,
            id: id.id,
            start_offset: record.start_offset,
            end_offset: record.end_offset,
            max_timestamp_ms: record.max_timestamp_ms,
            broker_id: record.broker_id,
            event_timestamp_ms: record.event_timestamp_ms,
            leader_epochs,
            size_bytes: u64::try_from(record.segment_size_in_bytes)
                .map_err(|_| "a negative size")?,
            custom_metadata: record.custom_metadata,
            txn_index_empty: record.txn_index_empty,
        };

        if !is_valid_segment(&segment) {
            return Err(format!(
                "segment {} has invalid offsets or leader epochs",
                segment.id
            ));
        }

        Ok(Event {
            segment,
            state: SegmentState::from_id(record.remote_log_segment_state)?,
            is_update: false,
        })
    }

    fn from_update_record(record: RemoteLogSegmentMetadataUpdateRecord) -> Result<Event, String> {
        let id = record.remote_log_segment_id;
        let segment = SegmentMetadata {
            topic: id.topic_id_partition.name,
            topic_id: id.topic_id_partition.id,
            partition: id.topic_id_partition.partition,
            id: id.id,
            broker_id: record.broker_id,
            event_timestamp_ms: record.event_timestamp_ms,
            custom_metadata: record.custom_metadata,
            ..Default::default()
        };
        Ok(Event {
            segment,
            state: SegmentState::from_id(record.remote_log_segment_state)?,
            is_update: true,
        })
    }

    /// Encodes the event. Rejects segment metadata that would make Kafka's reader fail.
    pub fn encode(&self) -> Result<Bytes, String> {
        let segment = &self.segment;
        let name = segment.topic.clone();
        let id = segment.topic_id;
        let partition = segment.partition;
        let body = if self.is_update {
            let topic_id_partition = updated::TopicIdPartitionEntry {
                name,
                id,
                partition,
                ..Default::default()
            };

            let record = RemoteLogSegmentMetadataUpdateRecord {
                remote_log_segment_id: updated::RemoteLogSegmentIdEntry {
                    topic_id_partition,
                    id: segment.id,
                    ..Default::default()
                },
                broker_id: segment.broker_id,
                event_timestamp_ms: segment.event_timestamp_ms,
                custom_metadata: segment.custom_metadata.clone(),
                remote_log_segment_state: self.state as i8,
                ..Default::default()
            };
            record.to_bytes(0)
        } else {
            let size = i32::try_from(segment.size_bytes)
                .ok()
                .filter(|_| is_valid_segment(segment));
            let topic_id_partition = added::TopicIdPartitionEntry {
                name,
                id,
                partition,
                ..Default::default()
            };
            let epoch = |&(leader_epoch, offset): &(i32, i64)| added::SegmentLeaderEpochEntry {
                leader_epoch,
                offset,
                ..Default::default()
            };

            let record = RemoteLogSegmentMetadataRecord {
                remote_log_segment_id: added::RemoteLogSegmentIdEntry {
                    topic_id_partition,
                    id: segment.id,
                    ..Default::default()
                },
                start_offset: segment.start_offset,
                end_offset: segment.end_offset,
                broker_id: segment.broker_id,
                max_timestamp_ms: segment.max_timestamp_ms,
                event_timestamp_ms: segment.event_timestamp_ms,
                segment_leader_epochs: segment.leader_epochs.iter().map(epoch).collect(),
                segment_size_in_bytes: size.ok_or_else(|| {
                    format!(
                        "the segment at {} has no leader epoch or an invalid size",
                        segment.start_offset
                    )
                })?,
                custom_metadata: segment.custom_metadata.clone(),
                remote_log_segment_state: self.state as i8,
                txn_index_empty: segment.txn_index_empty,
                ..Default::default()
            };

            record.to_bytes(0)
        };

        let body = body.map_err(|error| error.to_string())?;
        // The header is the frame version, the record type (1 for an update) and its version.
        Ok(
            [&[FRAME_VERSION, u8::from(self.is_update), 0][..], &body[..]]
                .concat()
                .into(),
        )
    }
}

pub(crate) fn is_valid_segment(segment: &SegmentMetadata) -> bool {
    let has_epochs = !segment.leader_epochs.is_empty()
        && segment.leader_epochs.iter().all(|&(_, offset)| offset >= 0);
    has_epochs
        && (0..=segment.end_offset).contains(&segment.start_offset)
        && segment.end_offset < i64::MAX
}

/// Returns the bytes that are hashed, like a record key, to pick the metadata topic partition.
pub fn partitioning_key(topic_id: Uuid, partition: i32) -> [u8; 4] {
    let (high, low) = topic_id.halves();
    let fold = |half: i64| (half ^ (half >> 32)) as i32;
    [fold(low), fold(high), partition]
        .into_iter()
        .fold(1_i32, |hash, part| hash.wrapping_mul(31).wrapping_add(part))
        .to_be_bytes()
}
