//! The first and end offsets of partitions, from which record counts follow.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_client_core::TopicPartition;
use ottla_client_core::admin::{Admin, IsolationLevel, ListedOffset, OffsetSpec, Results};

/// A partition with its leader. Callers leave out leaderless partitions, which the client would
/// retry until it times out.
pub type Led = (TopicPartition, i32);

/// Returns each partition's offsets. Their number is an upper bound on its records, because
/// compaction and transaction markers leave gaps.
pub async fn offset_ranges(admin: &Admin, led: &[Led]) -> Results<TopicPartition, Range<i64>> {
    // In this order, retention cannot move a start past its end.
    let starts = list(admin, led, OffsetSpec::Earliest).await;
    let mut ends = list(admin, led, OffsetSpec::Latest).await;

    let range = |(partition, start): (TopicPartition, Result<ListedOffset, _>)| {
        let end = ends.remove(&partition)?;
        Some((partition, end.and_then(|end| Ok(start?.offset..end.offset))))
    };
    starts.into_iter().filter_map(range).collect()
}

pub(crate) async fn list(
    admin: &Admin,
    led: &[Led],
    spec: OffsetSpec,
) -> Results<TopicPartition, ListedOffset> {
    let specs: BTreeMap<TopicPartition, OffsetSpec> = led
        .iter()
        .map(|(partition, _)| (partition.clone(), spec))
        .collect();
    admin
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await
}
