//! A committed offset, as all clients use it, and its conversion for OffsetCommit.
//!
//! Source: `org.apache.kafka.clients.consumer.OffsetAndMetadata`.

use std::collections::BTreeMap;

use ottla_wire::common::topic_partition::{TopicPartition, by_topic};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};

/// An offset to commit, with its leader epoch and metadata string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetAndMetadata {
    /// The offset of the next record to read.
    pub offset: i64,
    /// The leader epoch of the last record that was read.
    pub leader_epoch: Option<i32>,
    pub metadata: String,
}

impl From<i64> for OffsetAndMetadata {
    fn from(offset: i64) -> OffsetAndMetadata {
        OffsetAndMetadata {
            offset,
            ..OffsetAndMetadata::default()
        }
    }
}

pub(super) fn offset_commit_topics(
    offsets: &BTreeMap<TopicPartition, OffsetAndMetadata>,
) -> Vec<OffsetCommitRequestTopic> {
    offset_commit_topics_by_id(
        offsets
            .iter()
            .map(|(partition, offset)| (partition, Uuid::ZERO, offset)),
    )
}

/// Groups offsets by topic for OffsetCommit, with both the name and the id (version 10 and later).
pub fn offset_commit_topics_by_id<'a>(
    offsets: impl IntoIterator<Item = (&'a TopicPartition, Uuid, &'a OffsetAndMetadata)>,
) -> Vec<OffsetCommitRequestTopic> {
    let topics = by_topic(offsets.into_iter().map(|(partition, topic_id, offset)| {
        let entry = OffsetCommitRequestPartition {
            partition_index: partition.partition,
            committed_offset: offset.offset,
            committed_leader_epoch: offset.leader_epoch.unwrap_or(-1),
            committed_metadata: Some(offset.metadata.clone()),
            ..Default::default()
        };
        ((&partition.topic, topic_id), entry)
    }));
    let topics = topics.into_iter();
    topics
        .map(|((name, topic_id), partitions)| OffsetCommitRequestTopic {
            name: name.clone(),
            topic_id,
            partitions,
            ..Default::default()
        })
        .collect()
}
