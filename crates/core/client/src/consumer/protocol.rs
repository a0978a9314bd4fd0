//! The data that members of a classic group exchange in JoinGroup and SyncGroup.
//!
//! Invariant: newer versions are read as the latest known one, and invalid data never panics.
//!
//! Source: `ConsumerProtocol`, the schemas `ConsumerProtocolSubscription` and
//! `ConsumerProtocolAssignment`.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::codec::{DecodeError, EncodeError, Message, Reader, Writer};
use ottla_wire::protocol::messages::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use ottla_wire::protocol::messages::{
    consumer_protocol_assignment as assignment, consumer_protocol_subscription as subscription,
};

use super::assignors::Member;

fn encode_with_version<M: Message>(message: &M) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.i16(M::VERSIONS.max);
    message.encode(&mut writer, M::VERSIONS.max)?;
    Ok(writer.into_bytes())
}

fn read<M: Message>(bytes: Bytes) -> Result<M, DecodeError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?;
    // Newer versions only append fields, so decode them as the latest known version.
    M::decode(&mut reader, version.min(M::VERSIONS.max))
}

fn group_by_topic(partitions: &[TopicPartition]) -> BTreeMap<&str, Vec<i32>> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics
            .entry(&partition.topic)
            .or_default()
            .push(partition.partition);
    }
    topics
}

fn topic_partitions(topic: String, partitions: Vec<i32>) -> impl Iterator<Item = TopicPartition> {
    partitions
        .into_iter()
        .map(move |partition| TopicPartition::new(topic.clone(), partition))
}

pub(super) fn write_subscription(member: &Member) -> Result<Bytes, EncodeError> {
    let owned = group_by_topic(&member.owned_partitions)
        .into_iter()
        .map(|(topic, partitions)| subscription::TopicPartition {
            topic: topic.to_owned(),
            partitions,
            ..Default::default()
        });
    encode_with_version(&ConsumerProtocolSubscription {
        topics: member.topics.clone(),
        user_data: member.user_data.clone(),
        owned_partitions: owned.collect(),
        generation_id: member.generation.unwrap_or(-1),
        rack_id: member.rack.clone(),
        ..Default::default()
    })
}

/// Decodes the result of [`write_subscription`] for the member with this id.
pub(super) fn read_subscription(
    id: String,
    group_instance_id: Option<String>,
    bytes: Bytes,
) -> Result<Member, DecodeError> {
    let read: ConsumerProtocolSubscription = read(bytes)?;
    let owned_partitions = read
        .owned_partitions
        .into_iter()
        .flat_map(|owned| topic_partitions(owned.topic, owned.partitions))
        .collect();
    Ok(Member {
        id,
        group_instance_id,
        topics: read.topics,
        user_data: read.user_data,
        owned_partitions,
        generation: (read.generation_id >= 0).then_some(read.generation_id),
        rack: read.rack_id.filter(|rack| !rack.is_empty()),
    })
}

pub(super) fn write_assignment(partitions: &[TopicPartition]) -> Result<Bytes, EncodeError> {
    let assigned = group_by_topic(partitions)
        .into_iter()
        .map(|(topic, partitions)| assignment::TopicPartition {
            topic: topic.to_owned(),
            partitions,
            ..Default::default()
        });
    encode_with_version(&ConsumerProtocolAssignment {
        assigned_partitions: assigned.collect(),
        ..Default::default()
    })
}

/// Decodes the result of [`write_assignment`]. No bytes mean no partitions.
pub(super) fn read_assignment(bytes: Bytes) -> Result<Vec<TopicPartition>, DecodeError> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }

    let read: ConsumerProtocolAssignment = read(bytes)?;
    let assigned = read
        .assigned_partitions
        .into_iter()
        .flat_map(|assigned| topic_partitions(assigned.topic, assigned.partitions));
    Ok(assigned.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscription_round_trips() {
        let member = Member {
            id: "m".to_owned(),
            topics: vec!["a".to_owned(), "b".to_owned()],
            user_data: Some(Bytes::from_static(b"x")),
            owned_partitions: vec![TopicPartition::new("a", 1), TopicPartition::new("a", 2)],
            generation: Some(4),
            rack: Some("r".to_owned()),
            ..Member::default()
        };
        let bytes = write_subscription(&member).expect("encodes");
        assert_eq!(read_subscription("m".to_owned(), None, bytes), Ok(member));
    }

    #[test]
    fn a_version_from_the_future_is_read_as_the_last_known() {
        let mut bytes = write_assignment(&[TopicPartition::new("a", 1)])
            .expect("encodes")
            .to_vec();
        bytes[1] = 9;
        bytes.extend_from_slice(b"news");
        assert_eq!(
            read_assignment(bytes.into()),
            Ok(vec![TopicPartition::new("a", 1)])
        );
        assert!(read_assignment(Bytes::from_static(&[0, 1, 0x7f, 0xff, 0xff, 0xff])).is_err());
    }
}
