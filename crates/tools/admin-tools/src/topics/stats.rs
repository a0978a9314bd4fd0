//! The offsets, sizes, last writes and consumer groups that `--describe` adds on a terminal.
//!
//! Invariant: statistics are best effort. Values that are unauthorized or time out are shown as
//! unknown, and a total is shown only if it covers every partition.

use std::collections::BTreeMap;
use std::time::Duration;

use indicatif::{HumanBytes, HumanDuration};
use ottla_cli::output::{Column, TableCell, number, or_dash, printable};
use ottla_client::TopicPartition;
use ottla_client::admin::{Admin, IsolationLevel, OffsetSpec, TopicDescription};
use ottla_client::internal::with_latency_allowance;
use ottla_wire::common::clock::{Clock, SystemClock};
use tokio::time::Instant;

use crate::counts::pluralize_with_commas;
use crate::{group_status, tiered};

/// Statistics are omitted above this many topics, because each partition costs a disk read.
pub(super) const MAX_TOPICS: usize = 50;
const TIMEOUT: Duration = Duration::from_secs(2);
const MAX_GROUPS: usize = 10;

pub(super) const COLUMNS: [Column; 4] = [
    number("FIRST"),
    number("END"),
    number("SIZE").optional(),
    number("LAST-WRITE").optional(),
];

#[derive(Clone, Debug)]
pub(super) struct TopicStats {
    pub(super) partitions: BTreeMap<i32, PartitionStats>,
    /// Each group's name and status, or `None` if the groups are unknown.
    groups: Option<Vec<(String, String)>>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PartitionStats {
    first_offset: Option<i64>,
    end_offset: Option<i64>,
    size_bytes: Option<i64>,
    /// The age of the largest timestamp. It is negative if a producer has set a future one.
    age_ms: Option<i64>,
}

/// Returns the statistics of each topic, by its name.
pub(super) async fn fetch(
    admin: &Admin,
    topics: &[TopicDescription],
) -> BTreeMap<String, TopicStats> {
    let deadline = Instant::now() + with_latency_allowance(admin.cluster(), TIMEOUT);
    let admin = &Admin::new(admin.cluster().until(deadline));

    // Skip leaderless partitions, which the client would retry until the deadline.
    let mut online = Vec::new();
    for topic in topics {
        for info in &topic.partitions {
            if let Some(leader) = info.leader {
                online.push((TopicPartition::new(&topic.name, info.partition), leader));
            }
        }
    }

    let list = async |spec: OffsetSpec| {
        let specs = online
            .iter()
            .map(|(partition, _)| (partition.clone(), spec))
            .collect::<BTreeMap<_, _>>();
        let results = admin
            .list_offsets(&specs, IsolationLevel::ReadUncommitted)
            .await;
        results
            .into_iter()
            .filter_map(|(partition, result)| Some((partition, result.ok()?)))
            .collect::<BTreeMap<_, _>>()
    };
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let (firsts, ends, newest, sizes, groups) = tokio::join!(
        list(OffsetSpec::Earliest),
        list(OffsetSpec::Latest),
        list(OffsetSpec::MaxTimestamp),
        tiered::partition_sizes(admin, &online),
        group_status::load_for_topics(admin, &names),
    );

    let now_ms = SystemClock::new().now_ms();
    let of_partition = |partition: TopicPartition| {
        let first_offset = firsts.get(&partition).map(|listed| listed.offset);
        let end_offset = ends.get(&partition).map(|listed| listed.offset);
        let newest = newest
            .get(&partition)
            .filter(|listed| listed.timestamp >= 0 && first_offset != end_offset);

        let stats = PartitionStats {
            first_offset,
            end_offset,
            size_bytes: sizes.get(&partition).copied(),
            age_ms: newest.map(|listed| now_ms.saturating_sub(listed.timestamp)),
        };
        (partition.partition, stats)
    };

    let of_topic = |topic: &TopicDescription| {
        let partitions = topic
            .partitions
            .iter()
            .map(|info| of_partition(TopicPartition::new(&topic.name, info.partition)))
            .collect::<BTreeMap<_, _>>();
        let groups = groups.as_ref().ok().map(|groups| {
            groups
                .iter()
                .filter_map(|group| {
                    Some((group.name.clone(), group.for_topic(&topic.name)?.summary()))
                })
                .collect()
        });
        (topic.name.clone(), TopicStats { partitions, groups })
    };

    topics.iter().map(of_topic).collect()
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
    /// Returns an upper bound on the record count: compaction and transaction markers leave gaps.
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

impl TopicStats {
    /// Returns the lines below a topic's partitions: its totals, and its consumer groups.
    pub(super) fn summary(&self, topic: &str) -> String {
        let partitions = || self.partitions.values();

        let records = match partitions().map(PartitionStats::records).sum() {
            None => "unknown".to_owned(),
            Some(0) => "no records".to_owned(),
            Some(count) => format!("up to {}", pluralize_with_commas(count, "record")),
        };
        let size_bytes: Option<i64> = partitions().map(|stats| stats.size_bytes).sum();

        // `None` sorts first, so one unknown age makes the result unknown.
        let newest_age_ms = partitions()
            .filter(|stats| stats.records() != Some(0))
            .map(|stats| stats.age_ms)
            .min()
            .flatten();

        let mut totals = vec![records];
        totals.extend(size_bytes.map(format_size));
        totals.extend(newest_age_ms.map(|ms| format!("last write {}", format_age(ms))));

        let groups = match self.groups.as_deref() {
            None => format!(" unknown; run 'ottla lag -t {topic}'"),
            Some([]) => " none found".to_owned(),
            Some(groups) => {
                let mut lines: String = groups
                    .iter()
                    .take(MAX_GROUPS)
                    .map(|(name, status)| format!("\n  {}: {}", printable(name), printable(status)))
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
