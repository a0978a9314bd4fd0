//! Fetches the start and end offsets of partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::{Admin, ClientError, ErrorCode};
use ottla_connect_api::TopicPartition;

pub(crate) type OffsetRanges = BTreeMap<TopicPartition, Result<Range<i64>, ClientError>>;

/// Omits nonexistent partitions, because listing their offsets would block.
pub(crate) async fn fetch_offset_ranges(
    admin: &Admin,
    mut partitions: BTreeSet<TopicPartition>,
) -> OffsetRanges {
    let mut extents = OffsetRanges::new();
    let mut topics: Vec<String> = partitions
        .iter()
        .map(|partition| partition.topic.clone())
        .collect();
    topics.dedup();
    if topics.is_empty() {
        return extents;
    }

    let described = admin.describe_topics(&topics).await;
    partitions.retain(|partition| match described.get(&partition.topic) {
        Some(Ok(topic)) => (partition.partition as usize) < topic.partitions.len(),
        Some(Err(error)) if !error.is(ErrorCode::UnknownTopicOrPartition) => {
            extents.insert(partition.clone(), Err(error.clone()));
            false
        }
        _ => false,
    });

    let all = |spec: OffsetSpec| {
        partitions
            .iter()
            .map(|partition| (partition.clone(), spec))
            .collect::<BTreeMap<_, _>>()
    };
    let starts = admin
        .list_offsets(&all(OffsetSpec::Earliest), IsolationLevel::ReadUncommitted)
        .await;
    let mut ends = admin
        .list_offsets(&all(OffsetSpec::Latest), IsolationLevel::ReadUncommitted)
        .await;

    for (partition, start) in starts {
        let Some(end) = ends.remove(&partition) else {
            continue;
        };
        extents.insert(
            partition,
            start.and_then(|start| Ok(start.offset..end?.offset)),
        );
    }

    extents
}
