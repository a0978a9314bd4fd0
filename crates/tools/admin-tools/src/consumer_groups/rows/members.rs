//! Shows the members of a group.
//!
//! Source: `ConsumerGroupCommand.printMembers`.

use ottla_cli::output::{Elide, MISSING, Table, TableCell, max_width, number, or_dash, pad, text};
use ottla_wire::common::topic_partition::TopicPartition;
use serde::Serialize;

use crate::group_tools::assignment::{as_names, assignment_text};

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Member {
    pub(crate) consumer_id: String,
    pub(crate) group_instance_id: Option<String>,
    pub(crate) host: String,
    pub(crate) client_id: String,
    /// The group's target epoch. Kafka's tool prints it under TARGET-EPOCH.
    pub(crate) target_epoch: Option<i32>,
    pub(crate) current_epoch: Option<i32>,
    #[serde(serialize_with = "as_names")]
    pub(crate) assignment: Vec<TopicPartition>,
    #[serde(serialize_with = "as_names")]
    pub(crate) target_assignment: Vec<TopicPartition>,
    /// During a protocol migration, whether this member already uses the new protocol.
    pub(crate) upgraded: Option<bool>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GroupMembers {
    pub(crate) group: String,
    pub(crate) state: String,
    pub(crate) members: Vec<Member>,
}

/// Formats a group's members as Kafka's tool does. The heading is printed even if there are none.
pub(crate) fn members_plain(group: &GroupMembers, verbose: bool) -> String {
    let members = &group.members;
    let group_width = if members.is_empty() {
        15
    } else {
        max_width([group.group.as_str()], 15)
    };
    let consumer_width = max_width(members.iter().map(|it| it.consumer_id.as_str()), 15);
    let instance_width = max_width(
        members
            .iter()
            .filter_map(|it| it.group_instance_id.as_deref()),
        17,
    );
    let host_width = max_width(members.iter().map(|it| it.host.as_str()), 15);
    let client_width = max_width(members.iter().map(|it| it.client_id.as_str()), 15);
    let assignments: Vec<(String, String)> = members
        .iter()
        .map(|it| {
            (
                assignment_text(&it.assignment),
                assignment_text(&it.target_assignment),
            )
        })
        .collect();
    let current_width = max_width(assignments.iter().map(|(current, _)| current.as_str()), 20);
    let target_width = max_width(assignments.iter().map(|(_, target)| target.as_str()), 20);
    let with_instance = members.iter().any(|it| {
        it.group_instance_id
            .as_deref()
            .is_some_and(|id| !id.is_empty())
    });
    let migrating = members.iter().any(|it| it.upgraded == Some(true))
        && members.iter().any(|it| it.upgraded == Some(false));
    let line = |cells: [&str; 11]| {
        let widths = [
            group_width,
            consumer_width,
            instance_width,
            host_width,
            client_width,
            15,
            15,
            current_width,
            15,
            // Kafka pads the last column only if another one follows.
            target_width,
            0,
        ];
        let shown: Vec<(&str, usize)> = cells
            .into_iter()
            .zip(widths)
            .enumerate()
            .filter(|&(at, _)| {
                (at != 2 || with_instance) && (at < 6 || verbose) && (at != 10 || migrating)
            })
            .map(|(_, cell)| cell)
            .collect();
        let blank = if verbose { "" } else { " " };
        format!("{}{blank}\n", pad(&shown))
    };
    let mut lines = String::from("\n");
    lines.push_str(&line([
        "GROUP",
        "CONSUMER-ID",
        "GROUP-INSTANCE-ID",
        "HOST",
        "CLIENT-ID",
        "#PARTITIONS",
        "CURRENT-EPOCH",
        "CURRENT-ASSIGNMENT",
        "TARGET-EPOCH",
        "TARGET-ASSIGNMENT",
        "UPGRADED",
    ]));
    for (member, (current, target)) in members.iter().zip(&assignments) {
        lines.push_str(&line([
            &group.group,
            &member.consumer_id,
            member.group_instance_id.as_deref().unwrap_or_default(),
            &member.host,
            &member.client_id,
            &member.assignment.len().to_string(),
            &or_dash(&member.current_epoch),
            current,
            &or_dash(&member.target_epoch),
            target,
            &or_dash(&member.upgraded),
        ]));
    }
    lines
}

pub(crate) fn members_table(groups: &[GroupMembers]) -> Table {
    let mut table = Table::new([
        text("GROUP").cut(Elide::Middle),
        text("MEMBER").cut(Elide::Front),
        text("HOST").optional(),
        text("CLIENT").optional(),
        number("PARTITIONS").or("COUNT"),
        text("ASSIGNMENT"),
    ]);
    for group in groups {
        if group.members.is_empty() {
            table.row([
                TableCell::from(&group.group),
                MISSING.into(),
                MISSING.into(),
                MISSING.into(),
                0.into(),
                MISSING.into(),
            ]);
        }
        for member in &group.members {
            table.row([
                TableCell::from(&group.group),
                member
                    .group_instance_id
                    .as_deref()
                    .unwrap_or(&member.consumer_id)
                    .into(),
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

    #[test]
    fn member_columns_match_kafka() {
        let mut group = GroupMembers {
            group: "g".into(),
            state: "Empty".into(),
            members: vec![],
        };
        assert_eq!(
            members_plain(&group, false),
            "\nGROUP           CONSUMER-ID     HOST            CLIENT-ID       #PARTITIONS     \n"
        );
        assert_eq!(
            members_plain(&group, true),
            "\nGROUP           CONSUMER-ID     HOST            CLIENT-ID       #PARTITIONS     CURRENT-EPOCH   CURRENT-ASSIGNMENT   TARGET-EPOCH    TARGET-ASSIGNMENT   \n"
        );
        group.members.push(Member {
            consumer_id: "console-consumer-1".into(),
            host: "/127.0.0.1".into(),
            client_id: "console-consumer".into(),
            assignment: vec![TopicPartition::new("t", 1), TopicPartition::new("t", 0)],
            ..Default::default()
        });
        assert_eq!(
            members_plain(&group, true).lines().nth(2),
            Some(
                "g               console-consumer-1 /127.0.0.1      console-consumer 2               -               t:0,1                -               -                   "
            )
        );
        group.members[0].group_instance_id = Some("static".into());
        assert_eq!(
            members_plain(&group, false),
            "\nGROUP           CONSUMER-ID        GROUP-INSTANCE-ID HOST            CLIENT-ID        #PARTITIONS     \n\
             g               console-consumer-1 static            /127.0.0.1      console-consumer 2               \n"
        );
    }
}
