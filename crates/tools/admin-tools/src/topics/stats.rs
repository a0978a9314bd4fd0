//! The record counts and sizes that `--list` adds to a table and to JSON, and the offsets, last
//! writes and consumer groups that `--describe` also adds.
//!
//! Invariant: statistics are best effort. Values that are unauthorized or time out are shown as
//! unknown, and a total is shown only if it covers every partition.

use std::collections::BTreeMap;
use std::time::Duration;

use indicatif::{HumanBytes, HumanCount, HumanDuration};
use ottla_cli::output::{Column, TableCell, number, or_dash, printable};
use ottla_client_core::admin::{Admin, OffsetSpec};
use ottla_client_core::{TopicPartition, with_latency_allowance};
use ottla_operations::groups::status;
use ottla_wire::common::clock::{Clock, SystemClock};
use serde::Serialize;
use tokio::time::Instant;

use crate::counts::pluralize_with_commas;
use crate::offset_ranges::{list, offset_ranges};
use crate::tiered;

/// `--describe` omits statistics above this many topics, because each partition costs a disk read.
pub(super) const MAX_TOPICS: usize = 50;
const TIMEOUT: Duration = Duration::from_secs(2);
const TIMEOUT_PER_PARTITION: Duration = Duration::from_micros(500);
const MAX_GROUPS: usize = 10;

pub(super) const COLUMNS: [Column; 4] = [
    number("FIRST"),
    number("END"),
    number("SIZE").optional(),
    number("LAST-WRITE").optional(),
];

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Totals {
    /// An upper bound, because compaction and transaction markers leave gaps in the offsets.
    records: Option<u64>,
    /// The size of the leaders' logs.
    size_bytes: Option<i64>,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct TopicStats {
    #[serde(skip)]
    pub(super) partitions: BTreeMap<i32, PartitionStats>,
    #[serde(flatten)]
    pub(super) totals: Totals,
    /// `None` if the groups are unknown.
    groups: Option<Vec<GroupSummary>>,
}

#[derive(Clone, Debug, Serialize)]
struct GroupSummary {
    group: String,
    summary: String,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PartitionStats {
    first_offset: Option<i64>,
    end_offset: Option<i64>,
    size_bytes: Option<i64>,
    /// The age of the largest timestamp. It is negative if a producer has set a future one.
    #[serde(rename = "lastWriteAgeMs")]
    age_ms: Option<i64>,
}

/// Returns the statistics of each topic, by its name. The topics must have been listed. Last writes
/// and groups are unknown unless `is_detailed` is set.
pub(super) async fn fetch(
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
        let (newest, groups) = tokio::join!(
            list(admin, &online, OffsetSpec::MaxTimestamp),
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

fn format_size(bytes: i64) -> String {
    HumanBytes(bytes.max(0).unsigned_abs()).to_string()
}

fn format_age(ms: i64) -> String {
    let duration = HumanDuration(Duration::from_millis(ms.unsigned_abs()));
    if ms <= -1000 {
        format!("in {duration:#}")
    } else {
        format!("{duration:#} ago")
    }
}

impl PartitionStats {
    fn records(&self) -> Option<u64> {
        u64::try_from(self.end_offset?.checked_sub(self.first_offset?)?).ok()
    }

    pub(super) fn cells(self) -> [TableCell; 4] {
        let size = self.size_bytes.map(format_size);
        let age = self.age_ms.map(format_age);

        [
            or_dash(&self.first_offset),
            or_dash(&self.end_offset),
            or_dash(&size),
            or_dash(&age),
        ]
        .map(TableCell::from)
    }
}

impl Totals {
    pub(super) fn cells(&self) -> [TableCell; 2] {
        let records = self.records.map(HumanCount);
        let size = self.size_bytes.map(format_size);
        [or_dash(&records).into(), or_dash(&size).into()]
    }
}

impl TopicStats {
    /// Returns the lines below a topic's partitions: its totals, and its consumer groups.
    pub(super) fn summary(&self, topic: &str) -> String {
        let records = match self.totals.records {
            None => "unknown".to_owned(),
            Some(0) => "no records".to_owned(),
            Some(count) => format!("up to {}", pluralize_with_commas(count, "record")),
        };

        // `None` sorts first, so one unknown age makes the result unknown.
        let newest_age_ms = self
            .partitions
            .values()
            .filter(|stats| stats.records() != Some(0))
            .map(|stats| stats.age_ms)
            .min()
            .flatten();

        let mut totals = vec![records];
        totals.extend(self.totals.size_bytes.map(format_size));
        totals.extend(newest_age_ms.map(|ms| format!("last write {}", format_age(ms))));

        let groups = match self.groups.as_deref() {
            None => format!(" unknown; run 'ottla lag -t {topic}'"),
            Some([]) => " none found".to_owned(),
            Some(groups) => {
                let mut lines: String = groups
                    .iter()
                    .take(MAX_GROUPS)
                    .map(|GroupSummary { group, summary }| {
                        format!("\n  {}: {}", printable(group), printable(summary))
                    })
                    .collect();
                let more = groups.len().saturating_sub(MAX_GROUPS);
                if more > 0 {
                    lines += &format!("\n  and {more} more; run 'ottla lag -t {topic}'");
                }
                lines
            }
        };

        format!("Total: {}\nConsumer groups:{groups}\n", totals.join(", "))
    }
}
