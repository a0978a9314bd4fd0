//! Group and consumer lag metrics. Sources: `GroupCoordinatorMetrics`, kafka_exporter.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::TopicPartition;
use ottla_client_core::lag::{LogOffsets, Position};
use ottla_coordinator::group::GroupType;
use ottla_data_plane::context::Broker;
use ottla_data_plane::coordinators::group::GroupSummary;
use ottla_service::exposition::{Exposition, Labels};
use ottla_wire::common::topic_name;

use super::group_detail::{self, Detail, offset_count};
use super::{log_offsets, next_records};

/// (metric name suffix, group state, help text) for each classic group gauge.
const CLASSIC_GROUPS_BY_STATE: [(&str, &str, &str); 4] = [
    (
        "preparingrebalance",
        "PreparingRebalance",
        "Classic groups that wait for their members.",
    ),
    (
        "completingrebalance",
        "CompletingRebalance",
        "Classic groups that wait for their leader's assignment.",
    ),
    ("stable", "Stable", "Classic groups at rest."),
    ("empty", "Empty", "Classic groups without members."),
];

/// For each gauge: the type of group that it counts, its help text, and the possible states.
const GROUPS_BY_STATE: [(GroupType, &str, &[&str]); 4] = [
    (
        GroupType::Classic,
        "Classic groups, by state.",
        &[
            "Empty",
            "PreparingRebalance",
            "CompletingRebalance",
            "Stable",
        ],
    ),
    (
        GroupType::Consumer,
        "Groups of the consumer protocol, by state.",
        &["Empty", "Assigning", "Reconciling", "Stable"],
    ),
    (
        GroupType::Share,
        "Share groups, by state.",
        &["Empty", "Stable"],
    ),
    (
        GroupType::Streams,
        "Streams groups, by state.",
        &["Empty", "NotReady", "Assigning", "Reconciling", "Stable"],
    ),
];

/// A figure that is added up over the partitions of a topic.
struct TopicSum {
    suffix: &'static str,
    help: &'static str,
    value: fn(&Position) -> Option<i64>,
}

const TOPIC_SUMS: [TopicSum; 5] = [
    TopicSum {
        suffix: "current_offset_sum",
        help: "The offsets that a group has committed, added up over the partitions of a topic.",
        value: |position| position.committed,
    },
    TopicSum {
        suffix: "lag_sum",
        help: "Records of a topic that a group has not read yet.",
        value: offset_lag,
    },
    TopicSum {
        suffix: "unread_records",
        help: "The lag without deleted records. It is 0 if only transaction markers and aborted \
               records remain.",
        value: Position::unread,
    },
    TopicSum {
        suffix: "deleted_unread_records",
        help: "Offsets that were deleted before the group had read them.",
        value: |position| position.log.start.map(|_| position.deleted()),
    },
    TopicSum {
        suffix: "blocked_partitions",
        help: "Partitions in which the group waits for an open transaction.",
        value: |position| position.log.stable.map(|_| position.is_blocked().into()),
    },
];

/// The label of the groups that have no series of their own. They get only the first two of
/// [`TOPIC_SUMS`], because alerts on the others would fire whenever a group joins the sum.
const SUMMED_GROUPS: &str = "__summed_groups";

/// A group as the reader of one topic.
struct Reader<'a> {
    /// The group's id, or [`SUMMED_GROUPS`].
    group: &'a str,
    detail: Detail,
    topic: &'a str,
    /// The committed offset of each partition.
    offsets: &'a [(i32, i64)],
}

type Logs<'a> = BTreeMap<(&'a str, i32), LogOffsets>;

pub(super) async fn write_groups(
    out: &mut Exposition,
    broker: &Broker,
    per_partition: bool,
    max_series: usize,
) {
    let _one_scrape_at_a_time = broker.metrics.group_scrape.lock().await;
    let summaries = broker.groups.summaries().await;
    write_group_counts(out, &summaries);

    let groups = group_detail::choose(&summaries, per_partition, max_series, broker.clock.now_ms());
    let count = |wanted| {
        groups
            .iter()
            .filter(|(_, detail)| *detail == wanted)
            .count() as f64
    };
    let without_partitions = if per_partition {
        count(Detail::Topics)
    } else {
        0.0
    };
    out.gauge(
        "ottla_metrics_summed_groups",
        "Groups whose series are summed, because of metrics.max.group.series.",
        [
            (Labels::one("over", "partitions"), without_partitions),
            (Labels::one("over", "groups"), count(Detail::Summed)),
        ],
    );

    let mut members = BTreeMap::new();
    let mut readers = Vec::new();
    let mut partitions = BTreeSet::new();
    for (group, detail) in groups {
        let label = match detail {
            Detail::Summed => SUMMED_GROUPS,
            _ => &group.group_id,
        };
        *members.entry(label).or_insert(0.0) += group.members as f64;
        for (topic, offsets) in &group.offsets {
            readers.push(Reader {
                group: label,
                detail,
                topic,
                offsets,
            });
            partitions.extend(offsets.iter().map(|&(partition, _)| (&**topic, partition)));
        }
    }
    let members = members
        .into_iter()
        .map(|(group, count)| (Labels::one("consumergroup", group), count));
    out.gauge(
        "kafka_consumergroup_members",
        "Members of a group.",
        members,
    );

    let logs = log_offsets::fetch_log_offsets(broker, &partitions).await;
    write_partition_lag(out, &readers, &logs);
    look_up_next_records(broker, &readers, &logs, max_series / 2).await;
    write_topic_lag(out, broker, &readers, &logs).await;
}

fn write_group_counts(out: &mut Exposition, groups: &[GroupSummary]) {
    let count = |group_type: GroupType, state: Option<&str>| {
        let counts = |group: &&GroupSummary| {
            group.group_type == group_type && state.is_none_or(|state| group.state == state)
        };
        groups.iter().filter(counts).count() as f64
    };

    out.gauge(
        "kafka_server_group_coordinator_metrics_group_count",
        "Groups that this broker coordinates, by protocol.",
        [
            GroupType::Classic,
            GroupType::Consumer,
            GroupType::Share,
            GroupType::Streams,
        ]
        .map(|group_type| {
            (
                Labels::one("protocol", group_type.name()),
                count(group_type, None),
            )
        }),
    );

    let manager = "kafka_coordinator_group_groupmetadatamanager_numgroups";
    out.value(
        manager,
        "Groups of the classic protocol.",
        count(GroupType::Classic, None),
    );

    for (name, state, help) in CLASSIC_GROUPS_BY_STATE {
        out.value(
            &format!("{manager}{name}"),
            help,
            count(GroupType::Classic, Some(state)),
        );
    }

    for (group_type, help, states) in GROUPS_BY_STATE {
        let name = format!(
            "kafka_server_group_coordinator_metrics_{}_group_count",
            group_type.name()
        );
        out.gauge(
            &name,
            help,
            states
                .iter()
                .map(|&state| (Labels::one("state", state), count(group_type, Some(state)))),
        );
    }

    let offsets: usize = groups.iter().map(offset_count).sum();
    for name in [
        "kafka_coordinator_group_groupmetadatamanager_numoffsets",
        "kafka_server_group_coordinator_metrics_offset_count",
    ] {
        out.value(name, "Offsets committed by groups.", offsets as f64);
    }
}

fn position(logs: &Logs<'_>, topic: &str, (partition, offset): (i32, i64)) -> Position {
    Position {
        committed: Some(offset),
        log: logs.get(&(topic, partition)).copied().unwrap_or_default(),
        ..Position::default()
    }
}

fn offset_lag(position: &Position) -> Option<i64> {
    Some(position.offset_lag()?.max(0))
}

fn write_partition_lag(out: &mut Exposition, readers: &[Reader<'_>], logs: &Logs<'_>) {
    let mut samples = Vec::new();
    for reader in readers
        .iter()
        .filter(|reader| reader.detail == Detail::Partitions)
    {
        for &(partition, offset) in reader.offsets {
            let labels = Labels::new([
                ("consumergroup", reader.group),
                ("topic", reader.topic),
                ("partition", &partition.to_string()),
            ]);
            let lag = offset_lag(&position(logs, reader.topic, (partition, offset)));
            samples.push((labels, offset, lag));
        }
    }

    out.gauge(
        "kafka_consumergroup_current_offset",
        "The offset that a group has committed.",
        samples
            .iter()
            .map(|(labels, offset, _)| (labels, *offset as f64)),
    );
    out.gauge(
        "kafka_consumergroup_lag",
        "Records that a group has not read yet.",
        samples
            .iter()
            .filter_map(|(labels, _, lag)| Some((labels, (*lag)? as f64))),
    );
}

/// Caches the next records of at most `limit` different positions that are behind.
async fn look_up_next_records(
    broker: &Broker,
    readers: &[Reader<'_>],
    logs: &Logs<'_>,
    limit: usize,
) {
    let mut wanted = Vec::new();
    let mut seen = BTreeSet::new();
    for reader in readers
        .iter()
        .filter(|reader| reader.detail != Detail::Summed)
    {
        let topic = reader.topic;
        let mut behind = Vec::new();
        for &(partition, offset) in reader.offsets {
            let position = position(logs, topic, (partition, offset));
            let is_behind = position.offset_lag() > Some(0);
            if is_behind && seen.len() < limit && seen.insert((topic, partition, offset)) {
                behind.push((TopicPartition::new(topic, partition), position));
            }
        }
        wanted.push(behind);
    }
    next_records::look_up(broker, wanted.iter_mut().collect()).await;
}

/// Writes each group's offsets and lag, summed over the partitions of each topic.
async fn write_topic_lag(
    out: &mut Exposition,
    broker: &Broker,
    readers: &[Reader<'_>],
    logs: &Logs<'_>,
) {
    let cache = broker.metrics.next_records.lock().await;
    // All summed groups share one row for each topic.
    let mut rows = BTreeMap::new();
    for &Reader {
        group,
        detail,
        topic,
        offsets,
    } in readers
    {
        let mut positions = Vec::new();
        for &(partition, offset) in offsets {
            let mut position = position(logs, topic, (partition, offset));
            let key = (TopicPartition::new(topic, partition), position.committed);
            position.set_log(position.log, cache.positions.get(&key));
            positions.push(position);
        }

        let labels = Labels::new([("consumergroup", group), ("topic", topic)]);
        let (_, sums, age_ms) =
            rows.entry((group, topic))
                .or_insert((labels, [Some(0.0); 5], None));
        for (sum, figure) in sums.iter_mut().zip(TOPIC_SUMS) {
            // Omit the total if any part is unknown, because it would understate the lag.
            let parts = positions
                .iter()
                .map(|position| Some((figure.value)(position)? as f64));
            *sum = parts.chain([*sum]).sum();
        }
        match detail {
            // Summed groups get only the offset and lag sums; see `SUMMED_GROUPS`.
            Detail::Summed => sums[2..].fill(None),
            _ => *age_ms = Position::max_lag_ms(positions.iter(), broker.clock.now_ms()),
        }
    }

    for (index, TopicSum { suffix, help, .. }) in TOPIC_SUMS.into_iter().enumerate() {
        let sums = rows
            .values()
            .filter_map(|(labels, sums, _)| Some((labels, sums[index]?)));
        out.gauge(&format!("kafka_consumergroup_{suffix}"), help, sums);
    }
    out.gauge(
        "kafka_consumergroup_lag_seconds",
        "The age of the oldest record that a group has not read yet.",
        rows.values()
            .filter_map(|(labels, _, ms)| Some((labels, (*ms)? as f64 / 1000.0))),
    );
}

pub(super) fn write_share_coordinator(out: &mut Exposition, broker: &Broker, per_partition: bool) {
    out.count(
        "kafka_server_share_coordinator_metrics_write",
        "Writes of share group state.",
        broker.share_coordinator.writes() as f64,
    );

    out.gauge(
        "kafka_server_share_coordinator_metrics_last_pruned_offset",
        "The offset up to which a partition of the share group state topic was last pruned.",
        broker
            .share_coordinator
            .pruned()
            .into_iter()
            .filter(|_| per_partition)
            .map(|(partition, offset)| {
                let labels = Labels::new([
                    ("topic", topic_name::SHARE_GROUP_STATE),
                    ("partition", &partition.to_string()),
                ]);
                (labels, offset as f64)
            }),
    );
}
