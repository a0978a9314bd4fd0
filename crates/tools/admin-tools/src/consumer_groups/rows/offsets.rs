//! Shows the offsets and the lag of a group.
//!
//! Source: `ConsumerGroupCommand.printOffsets`.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use ottla_cli::output::{
    Column, Elide, MISSING, TableCell, Tone, max_width, number, or_dash, paint, printable,
    split_by_width, text, wrap_words,
};
use ottla_operations::groups::status::{GroupStatus, Member, PartitionStatus, duration_text};
use ottla_wire::common::topic_partition::TopicPartition;
use serde::Serialize;
use serde_json::Value;

use crate::group_tools::columns::{pad_columns, table_of};
use crate::group_tools::lag::{Toned, heading, lag_cell};

/// A group's offsets and lag, as Kafka's tool reports them.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GroupOffsets<'a> {
    group: &'a str,
    /// Set if all partitions are of one topic, as with `--by topic`.
    topic: Option<&'a str>,
    state: &'a str,
    /// `None` if some partitions have unknown lag and the rest have zero lag.
    total_lag: Option<i64>,
    /// Whether `total_lag` omits some partitions.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    lag_is_partial: bool,
    #[serde(flatten)]
    status: Option<Value>,
    partitions: Vec<PartitionOffsets<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PartitionOffsets<'a> {
    topic: &'a str,
    partition: i32,
    leader_epoch: Option<i32>,
    current_offset: Option<i64>,
    log_end_offset: Option<i64>,
    lag: Option<i64>,
    /// The member that the partition is assigned to.
    consumer_id: Option<&'a str>,
    host: Option<&'a str>,
    client_id: Option<&'a str>,
    #[serde(flatten)]
    status: Option<Value>,
}

impl GroupOffsets<'_> {
    pub(crate) fn new(group: &GroupStatus, kafkas_order: bool) -> GroupOffsets<'_> {
        let partitions = partitions(group, kafkas_order)
            .into_iter()
            .map(|(partition, state)| PartitionOffsets {
                topic: &partition.topic,
                partition: partition.partition,
                leader_epoch: state.leader_epoch,
                current_offset: state.position.committed,
                log_end_offset: state.position.log.end,
                lag: state.position.offset_lag(),
                consumer_id: group.member_of(state).map(|member| member.id.as_str()),
                host: group.member_of(state).map(|member| member.host.as_str()),
                client_id: group
                    .member_of(state)
                    .map(|member| member.client_id.as_str()),
                status: group.is_inspected.then(|| group.partition_json(state)),
            });

        GroupOffsets {
            group: &group.name,
            topic: group
                .topics()
                .next()
                .filter(|_| group.topics().count() == 1),
            state: group.state.name(),
            total_lag: group.offset_lag().total,
            lag_is_partial: group.lag().is_partial() && group.lag().total.is_some(),
            status: group.is_inspected.then(|| group.json()),
            partitions: partitions.collect(),
        }
    }
}

/// Returns a group's partitions. Kafka's order is by member, largest assignment first.
pub(crate) fn partitions(
    group: &GroupStatus,
    kafkas_order: bool,
) -> Vec<&(TopicPartition, PartitionStatus)> {
    let mut partitions: Vec<_> = group.partitions.iter().collect();
    if kafkas_order {
        partitions.sort_by_key(|(_, status)| {
            let assigned = group
                .member_of(status)
                .map(|member| member.assignment.len());
            (Reverse(assigned), status.member)
        });
    }
    partitions
}

/// Formats a group's offsets like Kafka's tool, with a newline before each row and at the end.
pub(crate) fn offsets_plain<'a>(group: &GroupOffsets<'a>, verbose: bool) -> String {
    let width_of = |value: fn(&PartitionOffsets<'a>) -> Option<&'a str>| {
        let cells = group
            .partitions
            .iter()
            .map(|row| value(row).unwrap_or(MISSING));
        max_width(cells, 15)
    };

    let widths = [
        Some(max_width([group.group], 15)),
        Some(width_of(|row| Some(row.topic))),
        Some(10),
        verbose.then_some(15),
        Some(15),
        Some(15),
        Some(15),
        Some(width_of(|row| row.consumer_id)),
        Some(width_of(|row| row.host)),
        Some(0),
    ];

    let line = |cells: [&str; 10]| format!("\n{}", pad_columns(&cells, &widths));

    let mut lines = line([
        "GROUP",
        "TOPIC",
        "PARTITION",
        "LEADER-EPOCH",
        "CURRENT-OFFSET",
        "LOG-END-OFFSET",
        "LAG",
        "CONSUMER-ID",
        "HOST",
        "CLIENT-ID",
    ]);

    for row in &group.partitions {
        lines.push_str(&line([
            group.group,
            row.topic,
            &row.partition.to_string(),
            &or_dash(&row.leader_epoch),
            &or_dash(&row.current_offset),
            &or_dash(&row.log_end_offset),
            &or_dash(&row.lag),
            row.consumer_id.unwrap_or(MISSING),
            row.host.unwrap_or(MISSING),
            row.client_id.unwrap_or(MISSING),
        ]));
    }

    lines.push('\n');
    lines
}

/// Formats a group's summary line, followed by its diagnostic notes.
pub(crate) fn status_text(group: &GroupStatus, width: Option<usize>, color: bool) -> String {
    let mut text = heading(&group.name, &group.summary(), width, color) + "\n";

    // The notes are indented by two columns.
    let width = width.map_or(usize::MAX, |width| width.saturating_sub(2));
    for note in group.notes() {
        let tone = match note.severity {
            "warning" => Tone::Warning,
            _ => Tone::Quiet,
        };
        let sentences = printable(&format!("{} {}", note.message, note.advice));
        for line in wrap_words(sentences.trim_end(), width) {
            for piece in split_by_width(&line, width) {
                text += &format!("  {}\n", paint(&piece, tone, color));
            }
        }
    }
    text
}

/// Returns the columns CLIENT and MEMBER. A narrow table keeps them only if they tell apart members
/// on the same host.
fn client_columns(members: &[Member]) -> [Column; 2] {
    let hosts: BTreeSet<_> = members.iter().map(|it| &it.host).collect();
    let clients: BTreeSet<_> = members.iter().map(|it| (&it.host, &it.client_id)).collect();

    [
        ("CLIENT", clients.len() > hosts.len()),
        ("MEMBER", members.len() > clients.len()),
    ]
    .map(|(heading, is_needed)| {
        let column = text(heading).cut(Elide::Front);
        if is_needed { column } else { column.optional() }
    })
}

/// Formats a group's status, and a table of these partitions.
pub(crate) fn offsets_table(
    group: &GroupStatus,
    rows: &[&(TopicPartition, PartitionStatus)],
    verbose: bool,
    width: Option<usize>,
    color: bool,
) -> String {
    if rows.is_empty() {
        return status_text(group, width, color);
    }

    let has_deleted = group.is_inspected && group.deleted() > 0;
    let has_members = !group.is_inspected || !group.members().is_empty();
    let [client, member] = client_columns(group.members());
    let columns = [
        (true, text("TOPIC").cut(Elide::Middle)),
        (true, number("PARTITION").or("PART")),
        (true, number("CURRENT-OFFSET").or("OFFSET")),
        (true, number("LOG-END-OFFSET").or("END")),
        (true, number("LAG")),
        (group.is_inspected, number("BEHIND")),
        (has_deleted, number("DELETED-UNREAD").or("DELETED")),
        (verbose, number("LEADER-EPOCH").or("EPOCH")),
        (has_members, text("HOST")),
        (has_members, client),
        (has_members, member),
    ];

    let mut cells = Vec::new();
    for (partition, status) in rows {
        let lag = group.lag_in(&status.position);
        let behind_ms = lag.total.and(status.position.lag_ms(group.sampled_ms));
        let member = group.member_of(status);
        cells.push([
            (&partition.topic).into(),
            partition.partition.into(),
            or_dash(&status.position.committed).into(),
            or_dash(&status.position.log.end).into(),
            lag_cell(lag, lag.tone()),
            or_dash(&behind_ms.map(duration_text)).into(),
            status.position.deleted().into(),
            or_dash(&status.leader_epoch).into(),
            or_dash(&member.map(|member| &member.host)).into(),
            or_dash(&member.map(|member| &member.client_id)).into(),
            or_dash(&member.map(|member| &member.id)).into(),
        ]);
    }

    if rows.len() > 1 || !group.uncommitted.is_empty() {
        // The indexes are those of TOPIC, LAG and DELETED-UNREAD in `columns`.
        let mut total: [TableCell; 11] = Default::default();
        total[0] = TableCell::with_tone("TOTAL", Tone::Quiet);
        total[4] = lag_cell(group.lag(), group.lag().tone());
        total[6] = group.deleted().into();
        cells.push(total);
    }

    status_text(group, width, color) + &table_of(columns, cells).render(width, color)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_operations::groups::status::samples::group;

    fn table(group: &GroupStatus, width: Option<usize>) -> String {
        offsets_table(group, &partitions(group, false), false, width, false)
    }

    fn add_member(group: &mut GroupStatus, id: &str, partitions: &[usize]) {
        let members = group.members.get_or_insert_default();
        partitions
            .iter()
            .for_each(|&partition| group.partitions[partition].1.member = Some(members.len()));
        let assignment = partitions
            .iter()
            .map(|&partition| group.partitions[partition].0.clone())
            .collect();
        members.push(Member {
            id: id.into(),
            client_id: "console-consumer".into(),
            host: "/192.168.100.100".into(),
            instance_id: None,
            assignment,
        });
    }

    #[test]
    fn kafkas_order_begins_with_the_member_that_has_the_most_partitions() {
        let mut group = group("g", &[(None, 10); 4]);
        add_member(&mut group, "few", &[0]);
        add_member(&mut group, "many", &[2, 3]);
        let order = |kafkas| {
            partitions(&group, kafkas)
                .iter()
                .map(|(key, _)| key.partition)
                .collect::<Vec<_>>()
        };
        assert_eq!([order(true), order(false)], [[2, 3, 0, 1], [0, 1, 2, 3]]);
    }

    #[test]
    fn offset_columns_match_kafka() {
        let group = group("g", &[(Some(4), 10), (None, 0)]);
        let group = GroupOffsets::new(&group, false);
        assert_eq!(
            offsets_plain(&group, false),
            "\nGROUP           TOPIC           PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG             CONSUMER-ID     HOST            CLIENT-ID\n\
             g               t               0          4               10              6               -               -               -\n\
             g               t               1          -               0               -               -               -               -\n"
        );
        assert_eq!(
            offsets_plain(&group, true).lines().nth(2),
            Some(
                "g               t               0          -               4               10              6               -               -               -"
            )
        );
    }

    #[test]
    fn the_table_has_totals() {
        let shown = table(&group("g", &[(Some(4), 10), (Some(1), 3)]), None);
        assert_eq!(
            shown,
            "g: Empty, lag 8\n\
             TOPIC  PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG  HOST  CLIENT  MEMBER\n\
             t              0               4              10    6  -     -       -\n\
             t              1               1               3    2  -     -       -\n\
             TOTAL                                               8\n"
        );
    }

    #[test]
    fn unknown_lag_is_not_shown_as_zero() {
        let lag = |partitions: &[(Option<i64>, i64)]| {
            let lag = group("g", partitions).offset_lag();
            (lag.total, lag.text())
        };
        assert_eq!(lag(&[(None, 500)]), (None, "-".into()));
        assert_eq!(lag(&[]), (None, "-".into()));
        assert_eq!(lag(&[(Some(5), 5), (None, 500)]), (None, "-".into()));
        assert_eq!(lag(&[(Some(4), 5), (None, 500)]), (Some(1), "1+".into()));
        assert_eq!(lag(&[(Some(5), 5), (None, 0)]), (Some(0), "0".into()));
        assert_eq!(lag(&[(Some(9), 5), (Some(1), 5)]), (Some(4), "4".into()));
        assert!(
            table(&group("g", &[(None, 500)]), None)
                .starts_with("g: Empty, lag unknown until it commits\n")
        );
    }

    #[test]
    fn a_group_without_offsets_has_no_table() {
        assert_eq!(
            table(&group("g", &[]), None),
            "g: Empty, no committed offsets\n"
        );
    }

    #[test]
    fn a_narrow_table_keeps_the_host_and_what_tells_members_apart() {
        let mut group = group("g", &[(Some(123_456), 123_999); 2]);
        for (partition, _) in &mut group.partitions {
            partition.topic = "com.example.shop.order-events.v1".to_owned();
        }
        add_member(&mut group, "app-6ae64fdb-5cd4-4b25-8ab3-1111", &[0]);
        add_member(&mut group, "app-6ae64fdb-5cd4-4b25-8ab3-2222", &[1]);

        let mut other_host = group.clone();
        other_host.members.as_mut().unwrap()[1].host = "/192.168.100.101".into();
        group.members.as_mut().unwrap()[1].client_id = "app-7d9f8c6b5-x2kqp".into();

        for width in [80, 100, 120] {
            let shown = table(&other_host, Some(width));
            assert!(shown.contains("/192.168.100.101"), "{shown}");
            let shown = table(&group, Some(width));
            assert!(
                shown.contains("/192.168.100.100") && shown.contains("x2kqp"),
                "{shown}"
            );
        }
    }

    #[test]
    fn member_ids_stay_distinct_at_80_columns() {
        let mut group = group("g", &[(Some(123_456_789), 123_456_999); 2]);
        add_member(
            &mut group,
            "console-consumer-6ae64fdb-5cd4-4b25-8ab3-1111",
            &[0],
        );
        add_member(
            &mut group,
            "console-consumer-6ae64fdb-5cd4-4b25-8ab3-2222",
            &[1],
        );

        let shown = table(&group, Some(80));
        let lines: Vec<&str> = shown.lines().collect();
        assert!(
            lines.iter().all(|line| line.chars().count() <= 80),
            "{shown}"
        );
        assert!(
            lines[2].contains("123456789") && lines[2].contains("…") && lines[2].contains("-1111"),
            "{shown}"
        );
        assert!(lines[3].contains("-2222"), "{shown}");
    }
}
