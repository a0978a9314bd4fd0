//! Tracks partitions added after the application's first start, which `latest` reads in full.
//!
//! A missing offset alone does not prove that a partition is new: its thread may just be slow to
//! start. So with `latest`, offset metadata records the topic's initial partition count.
//!
//! Java instead applies `latest` to every partition without an offset.

use std::collections::BTreeMap;

use ottla_client_core::TopicPartition;
use ottla_client_core::consumer::OffsetAndMetadata;
use ottla_client_core::producer::murmur2;
use ottla_wire::common::uuid::Uuid;

use super::offset_file::OffsetFile;
use crate::offset_metadata;

/// Each topic's id and partition count at the application's first start.
#[derive(Default)]
pub(super) struct InitialPartitionCounts(BTreeMap<String, (Uuid, usize)>);

impl InitialPartitionCounts {
    /// Records a topic's current state. A recreated topic has only new partitions.
    pub(super) fn see(&mut self, topic: &str, id: Uuid, partitions: usize) {
        let known = self.0.entry(topic.to_owned()).or_insert((id, partitions));
        if known.0 != id {
            *known = (id, 0);
        }
    }

    /// Records that a topic had at most this many partitions at the first start.
    pub(super) fn limit(&mut self, topic: &str, partitions: usize) {
        self.0
            .get_mut(topic)
            .into_iter()
            .for_each(|(_, known)| *known = partitions.min(*known));
    }

    /// Reads the counts from the group's offsets. Offsets from a tool, Java or an earlier run lack
    /// them, so the highest committed partition is used instead.
    pub(super) fn learn(&mut self, offsets: &BTreeMap<TopicPartition, OffsetAndMetadata>) {
        for (topic, (id, known)) in &mut self.0 {
            let own =
                offsets.range(TopicPartition::new(topic, 0)..=TopicPartition::new(topic, i32::MAX));
            let name = metadata_key(*id);
            let recorded_count = own
                .clone()
                .filter_map(|(_, offset)| offset_metadata::get_entry(&offset.metadata, &name))
                .min();
            let committed_count = own
                .map(|(partition, _)| i64::from(partition.partition) + 1)
                .next_back();
            *known = recorded_count
                .or(committed_count)
                .and_then(|count| usize::try_from(count).ok())
                .map_or(*known, |count| count.min(*known));
        }
    }

    /// Reads the counts from the local offset file, which may lack other processes' partitions.
    pub(super) fn load_from_file(&mut self, file: &OffsetFile) {
        for (topic, (id, known)) in &mut self.0 {
            let name = metadata_key(*id);
            let mut copied = (0..*known as i32)
                .filter_map(|partition| file.get(&TopicPartition::new(topic, partition)));
            let carried =
                copied.find_map(|offset| offset_metadata::get_entry(&offset.metadata, &name));
            *known = carried
                .and_then(|count| usize::try_from(count).ok())
                .map_or(*known, |count| count.min(*known));
        }
    }

    pub(super) fn partitions(&self, topic: &str) -> Option<usize> {
        self.0.get(topic).map(|(_, partitions)| *partitions)
    }

    pub(super) fn was_added_later(&self, partition: &TopicPartition) -> bool {
        self.partitions(&partition.topic)
            .is_some_and(|count| partition.partition as usize >= count)
    }
}

/// Adds the partition count for [`InitialPartitionCounts::learn`] to an offset's metadata.
pub(super) fn with_partitions(metadata: &str, topic_id: Uuid, partitions: usize) -> String {
    offset_metadata::add_entry(metadata, &metadata_key(topic_id), partitions as i64)
}

/// The key is per topic, because Java copies metadata entries to all inputs of a task.
fn metadata_key(topic_id: Uuid) -> String {
    format!("@{:08x}", murmur2(&topic_id.0))
}
