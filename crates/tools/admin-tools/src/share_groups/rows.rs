//! The output of `kafka-share-groups`: Kafka's padded columns, tables and JSON.
//!
//! Source: `ShareGroupService.printOffsets`, `printStates`, `printMembers`.

use ottla_cli::output::{Elide, Table, TableCell, max_width, number, or_dash, text};
use ottla_wire::common::topic_partition::TopicPartition;
use serde::Serialize;

use crate::group_tools::assignment::{as_names, assignment_text};
use crate::group_tools::columns::{member_columns, no_members_row, pad_columns};
use crate::group_tools::lag::{lag_tone, with_total};
use crate::group_tools::list::state_cell;

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PartitionOffset {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) leader_epoch: Option<i32>,
    /// `None` if the group has not consumed from this partition yet.
    pub(super) start_offset: Option<i64>,
    pub(super) lag: Option<i64>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct GroupOffsets {
    pub(super) group: String,
    pub(super) state: String,
    pub(super) total_lag: Option<i64>,
    /// Sorted by topic and partition.
    pub(super) partitions: Vec<PartitionOffset>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Member {
    pub(super) consumer_id: String,
    pub(super) host: String,
    pub(super) client_id: String,
    pub(super) member_epoch: i32,
    #[serde(serialize_with = "as_names")]
    pub(super) assignment: Vec<TopicPartition>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Group {
    pub(super) group: String,
    pub(super) state: String,
    /// The address as `host:port`.
    pub(super) coordinator: String,
    pub(super) coordinator_id: i32,
    pub(super) group_epoch: i32,
    pub(super) assignment_epoch: i32,
    pub(super) members: Vec<Member>,
}

pub(super) fn offsets_plain(group: &GroupOffsets, verbose: bool) -> String {
    let group_width = max_width([group.group.as_str()], 15);
    let topic_width = max_width(group.partitions.iter().map(|row| row.topic.as_str()), 15);
    let widths = [
        Some(group_width),
        Some(topic_width),
        Some(10),
        verbose.then_some(13),
        Some(13),
        Some(0),
    ];

    let columns = |cells: [&str; 6]| format!("\n{}", pad_columns(&cells, &widths));
    let mut lines = columns([
        "GROUP",
        "TOPIC",
        "PARTITION",
        "LEADER-EPOCH",
        "START-OFFSET",
        "LAG",
    ]);

    for row in &group.partitions {
        lines += &columns([
            &group.group,
            &row.topic,
            &row.partition.to_string(),
            &or_dash(&row.leader_epoch),
            &or_dash(&row.start_offset),
            &or_dash(&row.lag),
        ]);
    }

    lines + "\n"
}

/// Formats one group as a heading with totals and a table.
pub(super) fn offsets_table(group: &GroupOffsets, width: Option<usize>, color: bool) -> String {
    let mut table = Table::new([
        text("TOPIC").cut(Elide::Middle),
        number("PARTITION").or("PART"),
        number("START-OFFSET").or("START"),
        number("LAG"),
    ]);

    for row in &group.partitions {
        let lag = TableCell::with_tone(or_dash(&row.lag), lag_tone(row.lag));
        table.row([
            TableCell::from(&row.topic),
            row.partition.into(),
            or_dash(&row.start_offset).into(),
            lag,
        ]);
    }

    let lags = group.partitions.iter().map(|row| row.lag).collect();
    with_total(&group.group, &group.state, lags, table, 4, width, color)
}

pub(super) fn state_plain(group: &Group, verbose: bool) -> String {
    let coordinator = format!("{}  ({})", group.coordinator, group.coordinator_id);
    let widths = [
        Some(max_width([group.group.as_str()], 15)),
        Some(max_width([coordinator.as_str()], 25)),
        Some(15),
        verbose.then_some(12),
        verbose.then_some(17),
        Some(0),
    ];

    let columns = |cells: [&str; 6]| format!("\n{}", pad_columns(&cells, &widths));
    let mut lines = columns([
        "GROUP",
        "COORDINATOR (ID)",
        "STATE",
        "GROUP-EPOCH",
        "ASSIGNMENT-EPOCH",
        "#MEMBERS",
    ]);

    lines += &columns([
        &group.group,
        &coordinator,
        &group.state,
        &group.group_epoch.to_string(),
        &group.assignment_epoch.to_string(),
        &group.members.len().to_string(),
    ]);

    lines + "\n"
}

pub(super) fn state_table(groups: &[Group]) -> Table {
    let mut table = Table::new([
        text("GROUP").cut(Elide::Middle),
        text("COORDINATOR").optional(),
        text("STATE"),
        number("MEMBERS"),
    ]);
    for group in groups {
        table.row([
            TableCell::from(&group.group),
            format!("{} ({})", group.coordinator, group.coordinator_id).into(),
            state_cell(&group.state),
            group.members.len().into(),
        ]);
    }
    table
}

pub(super) fn members_plain(group: &Group, verbose: bool) -> String {
    let members = &group.members;
    let widths = [
        Some(max_width([group.group.as_str()], 15)),
        Some(max_width(
            members.iter().map(|member| member.consumer_id.as_str()),
            15,
        )),
        Some(max_width(
            members.iter().map(|member| member.host.as_str()),
            15,
        )),
        Some(max_width(
            members.iter().map(|member| member.client_id.as_str()),
            15,
        )),
        Some(12),
        verbose.then_some(13),
        Some(0),
    ];

    let columns = |cells: [&str; 7]| format!("\n{}", pad_columns(&cells, &widths));
    let mut lines = columns([
        "GROUP",
        "CONSUMER-ID",
        "HOST",
        "CLIENT-ID",
        "#PARTITIONS",
        "MEMBER-EPOCH",
        "ASSIGNMENT",
    ]);

    for member in members {
        // Kafka's tool prints no dash for a member without partitions.
        let assignment = if member.assignment.is_empty() {
            String::new()
        } else {
            assignment_text(&member.assignment)
        };
        let count = member.assignment.len().to_string();
        let epoch = member.member_epoch.to_string();

        lines += &columns([
            &group.group,
            &member.consumer_id,
            &member.host,
            &member.client_id,
            &count,
            &epoch,
            &assignment,
        ]);
    }

    lines + "\n"
}

pub(super) fn members_table(groups: &[Group]) -> Table {
    let mut table = member_columns(number("PARTITIONS").or("COUNT"));
    for group in groups {
        if group.members.is_empty() {
            table.row(no_members_row(&group.group));
        }
        for member in &group.members {
            table.row([
                TableCell::from(&group.group),
                member.consumer_id.as_str().into(),
                member.host.as_str().into(),
                member.client_id.as_str().into(),
                member.assignment.len().into(),
                assignment_text(&member.assignment).into(),
            ]);
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(members: Vec<Member>) -> Group {
        Group {
            group: "g".to_owned(),
            state: "Empty".to_owned(),
            coordinator: "localhost:9092".to_owned(),
            coordinator_id: 1,
            group_epoch: 4,
            assignment_epoch: 3,
            members,
        }
    }

    #[test]
    fn offset_columns_match_kafka() {
        let row = |partition, start_offset, lag| PartitionOffset {
            topic: "t".to_owned(),
            partition,
            leader_epoch: Some(2),
            start_offset,
            lag,
        };

        let partitions = vec![row(0, Some(6), Some(4)), row(1, None, None)];
        let group = GroupOffsets {
            group: "g".to_owned(),
            state: "Empty".to_owned(),
            total_lag: None,
            partitions,
        };
        assert_eq!(
            offsets_plain(&group, false),
            "\nGROUP           TOPIC           PARTITION  START-OFFSET  LAG\n\
             g               t               0          6             4\n\
             g               t               1          -             -\n"
        );
        assert_eq!(
            offsets_plain(&group, true).lines().nth(2),
            Some("g               t               0          2             6             4")
        );
        assert_eq!(
            offsets_table(&group, None, false),
            "g: Empty, lag 4+\n\
             TOPIC  PARTITION  START-OFFSET  LAG\n\
             t              0             6    4\n\
             t              1             -    -\n\
             TOTAL                            4+\n"
        );
    }

    #[test]
    fn state_columns_match_kafka() {
        assert_eq!(
            state_plain(&group(vec![]), false),
            "\nGROUP           COORDINATOR (ID)          STATE           #MEMBERS\n\
             g               localhost:9092  (1)       Empty           0\n"
        );
        assert_eq!(
            state_plain(&group(vec![]), true),
            "\nGROUP           COORDINATOR (ID)          STATE           GROUP-EPOCH  ASSIGNMENT-EPOCH  #MEMBERS\n\
             g               localhost:9092  (1)       Empty           4            3                 0\n"
        );
    }

    #[test]
    fn member_columns_match_kafka() {
        let member = |assignment| Member {
            consumer_id: "9b86f69a".to_owned(),
            host: "/127.0.0.1".to_owned(),
            client_id: "console-share-consumer".to_owned(),
            member_epoch: 2,
            assignment,
        };

        let group = group(vec![
            member(vec![
                TopicPartition::new("t", 1),
                TopicPartition::new("t", 0),
            ]),
            member(vec![]),
        ]);
        assert_eq!(
            members_plain(&group, false),
            "\nGROUP           CONSUMER-ID     HOST            CLIENT-ID              #PARTITIONS  ASSIGNMENT\n\
             g               9b86f69a        /127.0.0.1      console-share-consumer 2            t:0,1\n\
             g               9b86f69a        /127.0.0.1      console-share-consumer 0            \n"
        );
        assert!(members_plain(&group, true).contains(" #PARTITIONS  MEMBER-EPOCH  ASSIGNMENT\n"));
    }
}
