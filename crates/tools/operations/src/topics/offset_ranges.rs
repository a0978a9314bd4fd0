//! The first and end offsets of partitions, from which record counts follow.

use std::ops::Range;

use ottla_client_core::TopicPartition;
use ottla_client_core::admin::{Admin, IsolationLevel, ListedOffset, OffsetSpec, Results};

/// A partition with its leader. Callers leave out leaderless partitions, which the client would
/// retry until it times out.
pub type Led = (TopicPartition, i32);

/// Returns each partition's offsets. Their number is an upper bound on its records, because
/// compaction and transaction markers leave gaps.
pub async fn offset_ranges(admin: &Admin, led: &[Led]) -> Results<TopicPartition, Range<i64>> {
    let partitions = without_leaders(led);

    // In this order, retention cannot move a start past its end.
    let starts = list(admin, &partitions, OffsetSpec::Earliest).await;
    let mut ends = list(admin, &partitions, OffsetSpec::Latest).await;

    let range = |(partition, start): (TopicPartition, Result<ListedOffset, _>)| {
        let end = ends.remove(&partition)?;
        Some((partition, end.and_then(|end| Ok(start?.offset..end.offset))))
    };
    starts.into_iter().filter_map(range).collect()
}

/// Returns the same kind of offset for each partition.
pub async fn list(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Results<TopicPartition, ListedOffset> {
    let specs = partitions
        .iter()
        .map(|partition| (partition.clone(), spec))
        .collect();
    admin
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await
}

pub(super) fn without_leaders(led: &[Led]) -> Vec<TopicPartition> {
    led.iter().map(|(partition, _)| partition.clone()).collect()
}
