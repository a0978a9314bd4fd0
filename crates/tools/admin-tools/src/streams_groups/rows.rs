//! The output of `kafka-streams-groups`: Kafka's padded columns, tables and JSON.
//!
//! Source: `StreamsGroupService.printOffsets`, `printMembers`, `printStates`.

use std::collections::BTreeMap;

use ottla_cli::output::{Elide, Table, TableCell, max_width, number, or_dash, pad, text};
use ottla_client_core::admin::{StreamsMemberDescription, StreamsTasks};
use ottla_operations::groups::streams::PartitionOffset;
use serde::Serialize;

use crate::group_tools::columns::{member_columns, no_members_row, pad_columns};
use crate::group_tools::lag::{lag_tone, with_total};
use crate::group_tools::list::state_cell;

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct GroupOffsets {
    pub(super) group: String,
    pub(super) state: String,
    pub(super) total_lag: i64,
    /// Sorted by topic and partition.
    pub(super) partitions: Vec<PartitionOffset>,
}

/// A member's tasks, as partition numbers by subtopology.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Tasks {
    pub(super) active: BTreeMap<String, Vec<i32>>,
    pub(super) standby: BTreeMap<String, Vec<i32>>,
    pub(super) warmup: BTreeMap<String, Vec<i32>>,
}

impl From<StreamsTasks> for Tasks {
    fn from(tasks: StreamsTasks) -> Tasks {
        Tasks {
            active: tasks.active,
            standby: tasks.standby,
            warmup: tasks.warmup,
        }
    }
}

impl Tasks {
    /// Formats the tasks as `ACTIVE: 0:[0,1]; 1:[0]; STANDBY: …`, with `prefix` before each label.
    fn text(&self, prefix: &str) -> String {
        let mut text = String::new();
        for (kind, tasks) in [
            ("ACTIVE", &self.active),
            ("STANDBY", &self.standby),
            ("WARMUP", &self.warmup),
        ] {
            if !tasks.is_empty() {
                text += &format!("{prefix}{kind}: ");
            }
            for (subtopology, partitions) in tasks {
                let partitions: Vec<String> = partitions.iter().map(ToString::to_string).collect();
                text += &format!("{subtopology}:[{}]; ", partitions.join(","));
            }
        }
        text
    }

    fn count(&self) -> usize {
        self.active.values().map(Vec::len).sum()
    }
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Member {
    pub(super) member_id: String,
    pub(super) member_epoch: i32,
    /// `streams` or `classic`.
    pub(super) protocol: &'static str,
    pub(super) process_id: String,
    pub(super) client_id: String,
    pub(super) host: String,
    pub(super) assignment: Tasks,
    pub(super) target_assignment: Tasks,
}

impl From<StreamsMemberDescription> for Member {
    fn from(member: StreamsMemberDescription) -> Member {
        Member {
            member_id: member.member_id,
            member_epoch: member.member_epoch,
            protocol: if member.is_classic {
                "classic"
            } else {
                "streams"
            },
            process_id: member.process_id,
            client_id: member.client_id,
            host: member.host,
            assignment: member.assignment.into(),
            target_assignment: member.target_assignment.into(),
        }
    }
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
    pub(super) target_assignment_epoch: i32,
    pub(super) topology_epoch: i32,
    pub(super) members: Vec<Member>,
    /// `None` for brokers before Kafka 4.4.
    pub(super) assignor: Option<String>,
}

pub(super) fn offsets_plain(group: &GroupOffsets, verbose: bool) -> String {
    let group_width = max_width([group.group.as_str()], 15);
    let topic_width = max_width(group.partitions.iter().map(|row| row.topic.as_str()), 15);
    let detail = verbose.then_some(15);
    let widths = [
        Some(group_width),
        Some(topic_width),
        Some(10),
        detail,
        detail,
        detail,
        detail.or(Some(0)),
    ];
    let line = |cells: [&str; 7]| pad_columns(&cells, &widths) + "\n";

    let mut lines = line([
        "GROUP",
        "TOPIC",
        "PARTITION",
        "CURRENT-OFFSET",
        "LEADER-EPOCH",
        "LOG-END-OFFSET",
        "OFFSET-LAG",
    ]);

    for row in &group.partitions {
        lines += &line([
            &group.group,
            &row.topic,
            &row.partition.to_string(),
            &or_dash(&row.current_offset),
            &or_dash(&row.leader_epoch),
            &row.log_end_offset.to_string(),
            &row.lag.to_string(),
        ]);
    }

    lines
}

/// Formats one group as a heading with totals and a table.
pub(super) fn offsets_table(group: &GroupOffsets, width: Option<usize>, color: bool) -> String {
    let mut table = Table::new([
        text("TOPIC").cut(Elide::Middle),
        number("PARTITION").or("PART"),
        number("CURRENT-OFFSET").or("OFFSET"),
        number("LOG-END-OFFSET").or("END"),
        number("LAG"),
    ]);

    for row in &group.partitions {
        table.row([
            TableCell::from(&row.topic),
            row.partition.into(),
            or_dash(&row.current_offset).into(),
            row.log_end_offset.into(),
            TableCell::with_tone(row.lag, lag_tone(Some(row.lag))),
        ]);
    }

    let lags = group.partitions.iter().map(|row| Some(row.lag)).collect();
    with_total(&group.group, &group.state, lags, table, 5, width, color)
}

pub(super) fn state_plain(group: &Group, verbose: bool, with_assignor: bool) -> String {
    let coordinator = format!("{} ({})", group.coordinator, group.coordinator_id);
    let assignor = group.assignor.as_deref().unwrap_or_default();
    let widths = [
        Some(max_width([group.group.as_str()], 15)),
        Some(max_width([coordinator.as_str()], 25)),
        with_assignor.then_some(max_width([assignor], 15)),
        Some(25),
        verbose.then_some(15),
        verbose.then_some(25),
        Some(0),
    ];
    let line = |cells: [&str; 7]| pad_columns(&cells, &widths) + "\n";

    let heading = line([
        "GROUP",
        "COORDINATOR (ID)",
        "ASSIGNOR",
        "STATE",
        "GROUP-EPOCH",
        "TARGET-ASSIGNMENT-EPOCH",
        "#MEMBERS",
    ]);

    let epoch = group.group_epoch.to_string();
    let target_epoch = group.target_assignment_epoch.to_string();
    heading
        + &line([
            &group.group,
            &coordinator,
            assignor,
            &group.state,
            &epoch,
            &target_epoch,
            &group.members.len().to_string(),
        ])
}

pub(super) fn state_table(groups: &[Group]) -> Table {
    let mut table = Table::new([
        text("GROUP").cut(Elide::Middle),
        text("COORDINATOR").optional(),
        text("STATE"),
        number("MEMBERS"),
        text("ASSIGNOR").optional(),
    ]);
    for group in groups {
        table.row([
            TableCell::from(&group.group),
            format!("{} ({})", group.coordinator, group.coordinator_id).into(),
            state_cell(&group.state),
            group.members.len().into(),
            or_dash(&group.assignor).into(),
        ]);
    }
    table
}

pub(super) fn members_plain(group: &Group, verbose: bool) -> String {
    let group_width = max_width([group.group.as_str()], 15);
    let member_width = max_width(
        group.members.iter().map(|member| member.member_id.as_str()),
        15,
    );
    let process_width = max_width(
        group
            .members
            .iter()
            .map(|member| member.process_id.as_str()),
        15,
    );
    let client_width = max_width(
        group.members.iter().map(|member| member.client_id.as_str()),
        15,
    );
    let line = |[
        group,
        target_epoch,
        topology_epoch,
        member,
        protocol,
        epoch,
        process,
        client,
        tasks,
    ]: [&str; 9]| {
        let start = pad(&[(group, group_width)]);
        let end = pad(&[(process, process_width), (client, client_width), (tasks, 0)]);
        if !verbose {
            return format!("{start} {} {end}\n", pad(&[(member, member_width)]));
        }
        // Kafka's tool prints no space before the member column.
        let epochs = pad(&[(target_epoch, 25), (topology_epoch, 15)]);
        format!(
            "{start} {epochs}{} {end}\n",
            pad(&[(member, member_width), (protocol, 15), (epoch, 15)])
        )
    };

    let mut lines = line([
        "GROUP",
        "TARGET-ASSIGNMENT-EPOCH",
        "TOPOLOGY-EPOCH",
        "MEMBER",
        "MEMBER-PROTOCOL",
        "MEMBER-EPOCH",
        "PROCESS",
        "CLIENT-ID",
        "ASSIGNMENTS",
    ]);

    for member in &group.members {
        let target = if verbose {
            member.target_assignment.text("TARGET-")
        } else {
            String::new()
        };

        lines += &line([
            &group.group,
            &group.target_assignment_epoch.to_string(),
            &group.topology_epoch.to_string(),
            &member.member_id,
            member.protocol,
            &member.member_epoch.to_string(),
            &member.process_id,
            &member.client_id,
            &(member.assignment.text("") + &target),
        ]);
    }

    lines
}

pub(super) fn members_table(groups: &[Group]) -> Table {
    let mut table = member_columns(number("TASKS"));
    for group in groups {
        if group.members.is_empty() {
            table.row(no_members_row(&group.group));
        }
        for member in &group.members {
            table.row([
                TableCell::from(&group.group),
                member.member_id.as_str().into(),
                member.host.as_str().into(),
                member.client_id.as_str().into(),
                member.assignment.count().into(),
                member.assignment.text("").trim_end_matches("; ").into(),
            ]);
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group() -> Group {
        let tasks = |numbers: &[i32]| Tasks {
            active: [("0".to_owned(), numbers.to_vec())].into(),
            ..Tasks::default()
        };
        let member = Member {
            member_id: "m".to_owned(),
            member_epoch: 5,
            protocol: "streams",
            process_id: "p".to_owned(),
            client_id: "c".to_owned(),
            host: "/127.0.0.1".to_owned(),
            assignment: tasks(&[0, 1]),
            target_assignment: tasks(&[0]),
        };

        Group {
            group: "g".to_owned(),
            state: "Stable".to_owned(),
            coordinator: "localhost:9092".to_owned(),
            coordinator_id: 1,
            group_epoch: 6,
            target_assignment_epoch: 5,
            topology_epoch: 0,
            members: vec![member],
            assignor: Some("sticky".to_owned()),
        }
    }

    #[test]
    fn offset_columns_match_kafka() {
        let row = |partition, current: Option<i64>| PartitionOffset {
            topic: "t".to_owned(),
            partition,
            current_offset: current,
            leader_epoch: None,
            log_end_offset: 10,
            lag: 10 - current.unwrap_or(0),
        };

        let partitions = vec![row(0, Some(4)), row(1, None)];
        let group = GroupOffsets {
            group: "g".to_owned(),
            state: "Stable".to_owned(),
            total_lag: 16,
            partitions,
        };
        assert_eq!(
            offsets_plain(&group, false),
            "GROUP           TOPIC           PARTITION  OFFSET-LAG\n\
             g               t               0          6\n\
             g               t               1          10\n"
        );
        assert_eq!(
            offsets_plain(&group, true),
            "GROUP           TOPIC           PARTITION  CURRENT-OFFSET  LEADER-EPOCH    LOG-END-OFFSET  OFFSET-LAG     \n\
             g               t               0          4               -               10              6              \n\
             g               t               1          -               -               10              10             \n"
        );
        assert!(offsets_table(&group, None, false).starts_with("g: Stable, lag 16\n"));
    }

    #[test]
    fn state_columns_match_kafka() {
        assert_eq!(
            state_plain(&group(), false, true),
            "GROUP           COORDINATOR (ID)          ASSIGNOR        STATE                     #MEMBERS\n\
             g               localhost:9092 (1)        sticky          Stable                    1\n"
        );
        assert_eq!(
            state_plain(&group(), false, false),
            "GROUP           COORDINATOR (ID)          STATE                     #MEMBERS\n\
             g               localhost:9092 (1)        Stable                    1\n"
        );
        assert_eq!(
            state_plain(&group(), true, false).lines().last(),
            Some(
                "g               localhost:9092 (1)        Stable                    6               5                         1"
            )
        );
    }

    #[test]
    fn member_columns_match_kafka() {
        assert_eq!(
            members_plain(&group(), false),
            "GROUP           MEMBER          PROCESS         CLIENT-ID       ASSIGNMENTS\n\
             g               m               p               c               ACTIVE: 0:[0,1]; \n"
        );
        assert_eq!(
            members_plain(&group(), true).lines().last(),
            Some(
                "g               5                         0              m               streams         5               p               \
                 c               ACTIVE: 0:[0,1]; TARGET-ACTIVE: 0:[0]; "
            )
        );
    }
}
