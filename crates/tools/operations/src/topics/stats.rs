//! The record counts, sizes, offsets and last writes of topics.
//!
//! Invariant: statistics are best effort. Values that are unauthorized or time out are unknown, and
//! a total is known only if it covers every partition.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client_core::admin::{Admin, OffsetSpec};
use ottla_client_core::{TopicPartition, with_latency_allowance};
use ottla_wire::common::clock::{Clock, SystemClock};
use serde::Serialize;
use tokio::time::Instant;

use super::offset_ranges::{list, offset_ranges, without_leaders};
use super::tiered;
use crate::groups::status;

const TIMEOUT: Duration = Duration::from_secs(2);
const TIMEOUT_PER_PARTITION: Duration = Duration::from_micros(500);

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Totals {
    /// An upper bound, because compaction and transaction markers leave gaps in the offsets.
    pub records: Option<u64>,
    /// The size of the leaders' logs.
    pub size_bytes: Option<i64>,
}

#[derive(Clone, Debug, Serialize)]
pub struct TopicStats {
    #[serde(skip)]
    pub partitions: BTreeMap<i32, PartitionStats>,
    #[serde(flatten)]
    pub totals: Totals,
    /// `None` if the groups are unknown.
    pub groups: Option<Vec<GroupSummary>>,
}

#[derive(Clone, Debug, Serialize)]
pub struct GroupSummary {
    pub group: String,
    pub summary: String,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PartitionStats {
    pub first_offset: Option<i64>,
    pub end_offset: Option<i64>,
    pub size_bytes: Option<i64>,
    /// The age of the largest timestamp. It is negative if a producer has set a future one.
    #[serde(rename = "lastWriteAgeMs")]
    pub age_ms: Option<i64>,
}

impl PartitionStats {
    pub fn records(&self) -> Option<u64> {
        u64::try_from(self.end_offset?.checked_sub(self.first_offset?)?).ok()
    }
}

/// Returns the statistics of each topic, by its name. The topics must have been listed. Last writes
/// and groups are unknown unless `is_detailed` is set.
pub async fn fetch(
    admin: &Admin,
    names: &[String],
    is_detailed: bool,
) -> BTreeMap<String, TopicStats> {
    let metadata = admin.cluster().metadata();
    let topics = || names.iter().filter_map(|name| metadata.topic(name));

    let mut online = Vec::new();
    for topic in topics() {
        for info in &topic.partitions {
            if let Some(leader) = info.leader {
                online.push((TopicPartition::new(&topic.name, info.partition), leader));
            }
        }
    }

    let timeout = TIMEOUT + TIMEOUT_PER_PARTITION * online.len() as u32;
    let deadline = Instant::now() + with_latency_allowance(admin.cluster(), timeout);
    let admin = &Admin::new(admin.cluster().until(deadline));

    let details = async {
        if !is_detailed {
            return (BTreeMap::new(), None);
        }
        let partitions = without_leaders(&online);
        let (newest, groups) = tokio::join!(
            list(admin, &partitions, OffsetSpec::MaxTimestamp),
            status::load_for_topics(admin, names),
        );
        (newest, groups.ok())
    };
    let (ranges, sizes, (newest, groups)) = tokio::join!(
        offset_ranges(admin, &online),
        tiered::partition_sizes(admin, &online),
        details,
    );

    let now_ms = SystemClock::new().now_ms();
    let of_partition = |partition: TopicPartition| {
        let range = ranges.get(&partition).and_then(|range| range.as_ref().ok());
        let newest = newest
            .get(&partition)
            .and_then(|listed| listed.as_ref().ok())
            .filter(|listed| listed.timestamp >= 0 && range.is_some_and(|range| !range.is_empty()));

        let stats = PartitionStats {
            first_offset: range.map(|range| range.start),
            end_offset: range.map(|range| range.end),
            size_bytes: sizes.get(&partition).copied(),
            age_ms: newest.map(|listed| now_ms.saturating_sub(listed.timestamp)),
        };
        (partition.partition, stats)
    };

    let mut all = BTreeMap::new();
    for topic in topics() {
        let partitions = topic
            .partitions
            .iter()
            .map(|info| of_partition(TopicPartition::new(&topic.name, info.partition)))
            .collect::<BTreeMap<_, _>>();
        let totals = Totals {
            records: partitions.values().map(PartitionStats::records).sum(),
            size_bytes: partitions.values().map(|stats| stats.size_bytes).sum(),
        };
        let groups = groups.as_ref().map(|groups| {
            groups
                .iter()
                .filter_map(|group| {
                    Some(GroupSummary {
                        group: group.name.clone(),
                        summary: group.for_topic(&topic.name)?.summary(),
                    })
                })
                .collect()
        });

        let stats = TopicStats {
            partitions,
            totals,
            groups,
        };
        all.insert(topic.name.clone(), stats);
    }
    all
}
