//! Group and consumer lag metrics. Sources: `GroupCoordinatorMetrics`, kafka_exporter.

use std::collections::BTreeMap;

use ottla_client::TopicPartition;
use ottla_client::internal::lag::Position;
use ottla_coordinator::group::GroupType;
use ottla_data_plane::context::Broker;
use ottla_data_plane::coordinators::group::GroupSize;
use ottla_service::exposition::{Exposition, Labels};
use ottla_wire::common::topic_name;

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

/// Per-partition consumer positions, keyed by (group, topic).
type GroupPositions<'a> = BTreeMap<(&'a str, &'a str), Vec<(TopicPartition, Position)>>;

pub(super) async fn write_groups(out: &mut Exposition, broker: &Broker, per_partition: bool) {
    let groups = broker.groups.group_sizes().await;
    write_group_counts(out, &groups);
    let sizes = groups.iter().map(|group| {
        (
            Labels::one("consumergroup", &group.group_id),
            group.members as f64,
        )
    });
    out.gauge("kafka_consumergroup_members", "Members of a group.", sizes);
    write_offsets(out, broker, per_partition).await;
}

fn write_group_counts(out: &mut Exposition, groups: &[GroupSize]) {
    let count = |group_type: GroupType, state: Option<&str>| {
        let counts = |group: &&GroupSize| {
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
}

async fn write_offsets(out: &mut Exposition, broker: &Broker, per_partition: bool) {
    let offsets = broker.groups.committed_offsets().await;
    out.value(
        "kafka_coordinator_group_groupmetadatamanager_numoffsets",
        "Offsets committed by groups.",
        offsets.len() as f64,
    );
    out.value(
        "kafka_server_group_coordinator_metrics_offset_count",
        "Offsets committed by groups.",
        offsets.len() as f64,
    );
    let labels: Vec<Labels> = offsets
        .iter()
        .filter(|_| per_partition)
        .map(|it| {
            Labels::new([
                ("consumergroup", it.group_id.as_str()),
                ("topic", &it.topic),
                ("partition", &it.partition.to_string()),
            ])
        })
        .collect();
    let logs = log_offsets::fetch_log_offsets(
        broker,
        &offsets
            .iter()
            .map(|it| (it.topic.as_str(), it.partition))
            .collect(),
    )
    .await;
    let (mut readers, mut lags) = (GroupPositions::new(), Vec::new());
    for it in &offsets {
        let log = logs
            .get(&(it.topic.as_str(), it.partition))
            .copied()
            .unwrap_or_default();
        let position = Position {
            committed: Some(it.offset),
            log,
            ..Position::default()
        };
        readers
            .entry((&it.group_id, &it.topic))
            .or_default()
            .push((TopicPartition::new(&it.topic, it.partition), position));
        lags.push(offset_lag(&position));
    }
    out.gauge(
        "kafka_consumergroup_current_offset",
        "The offset that a group has committed.",
        labels.iter().zip(offsets.iter().map(|it| it.offset as f64)),
    );
    out.gauge(
        "kafka_consumergroup_lag",
        "Records that a group has not read yet.",
        labels
            .iter()
            .zip(&lags)
            .filter_map(|(labels, lag)| Some((labels, (*lag)? as f64))),
    );
    next_records::look_up(broker, readers.values_mut().collect()).await;
    write_topic_lag(out, &readers, broker.clock.now_ms());
}

fn offset_lag(position: &Position) -> Option<i64> {
    Some(position.offset_lag()?.max(0))
}

fn write_topic_lag(out: &mut Exposition, readers: &GroupPositions<'_>, now_ms: i64) {
    let labels: Vec<Labels> = readers
        .keys()
        .map(|&(group, topic)| Labels::new([("consumergroup", group), ("topic", topic)]))
        .collect();
    let mut sum = |name: &str, help: &str, figure: fn(&Position) -> Option<i64>| {
        // Omit the total if any partition's value is unknown, because it would understate the lag.
        let sums = readers.values().map(|positions| {
            positions
                .iter()
                .map(|(_, it)| Some(figure(it)? as f64))
                .sum::<Option<f64>>()
        });
        out.gauge(
            &format!("kafka_consumergroup_{name}"),
            help,
            labels
                .iter()
                .zip(sums)
                .filter_map(|(labels, sum)| Some((labels, sum?))),
        );
    };
    sum(
        "current_offset_sum",
        "The offsets that a group has committed, added up over the partitions of a topic.",
        |it| it.committed,
    );
    sum(
        "lag_sum",
        "Records of a topic that a group has not read yet.",
        offset_lag,
    );
    sum(
        "unread_records",
        "The lag without deleted records. It is 0 if only transaction markers and aborted records \
         remain.",
        Position::unread,
    );
    sum(
        "deleted_unread_records",
        "Offsets that were deleted before the group had read them.",
        |it| it.log.start.map(|_| it.deleted()),
    );
    sum(
        "blocked_partitions",
        "Partitions in which the group waits for an open transaction.",
        |it| it.log.stable.map(|_| it.is_blocked().into()),
    );
    let ages = readers
        .values()
        .map(|positions| Position::max_lag_ms(positions.iter().map(|(_, it)| it), now_ms));
    out.gauge(
        "kafka_consumergroup_lag_seconds",
        "The age of the oldest record that a group has not read yet.",
        labels
            .iter()
            .zip(ages)
            .filter_map(|(labels, ms)| Some((labels, ms? as f64 / 1000.0))),
    );
}

pub(super) fn share_coordinator(out: &mut Exposition, broker: &Broker, per_partition: bool) {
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
