//! Shows the members of a group.
//!
//! Source: `ConsumerGroupCommand.printMembers`.

use ottla_cli::output::{Table, TableCell, max_width, number, or_dash};
use ottla_wire::common::topic_partition::TopicPartition;
use serde::Serialize;

use crate::group_tools::assignment::{as_names, assignment_text};
use crate::group_tools::columns::{member_columns, no_members_row, pad_columns};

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
    let assignments: Vec<(String, String)> = members
        .iter()
        .map(|member| {
            (
                assignment_text(&member.assignment),
                assignment_text(&member.target_assignment),
            )
        })
        .collect();
    let instance_ids = members
        .iter()
        .filter_map(|member| member.group_instance_id.as_deref());
    let has_instance_ids = instance_ids.clone().any(|id| !id.is_empty());
    let is_migrating = members.iter().any(|member| member.upgraded == Some(true))
        && members.iter().any(|member| member.upgraded == Some(false));

    let group_width = if members.is_empty() {
        15
    } else {
        max_width([group.group.as_str()], 15)
    };
    let current_width = max_width(assignments.iter().map(|(current, _)| current.as_str()), 20);
    let target_width = max_width(assignments.iter().map(|(_, target)| target.as_str()), 20);
    let widths = [
        Some(group_width),
        Some(max_width(
            members.iter().map(|member| member.consumer_id.as_str()),
            15,
        )),
        has_instance_ids.then_some(max_width(instance_ids, 17)),
        Some(max_width(
            members.iter().map(|member| member.host.as_str()),
            15,
        )),
        Some(max_width(
            members.iter().map(|member| member.client_id.as_str()),
            15,
        )),
        Some(15),
        verbose.then_some(15),
        verbose.then_some(current_width),
        verbose.then_some(15),
        // Kafka pads the last column only if another one follows.
        verbose.then_some(target_width),
        (verbose && is_migrating).then_some(0),
    ];
    let line_end = if verbose { "\n" } else { " \n" };
    let line = |cells: [&str; 11]| pad_columns(&cells, &widths) + line_end;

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

pub(crate) fn members_table(groups: &[GroupMembers], verbose: bool) -> Table {
    let mut table = member_columns(number("PARTITIONS").or("COUNT"));

    for group in groups {
        if group.members.is_empty() {
            table.row(no_members_row(&group.group));
        }
        for member in &group.members {
            let name = member
                .group_instance_id
                .as_ref()
                .unwrap_or(&member.consumer_id);
            table.row([
                TableCell::from(&group.group),
                name.into(),
                member.host.as_str().into(),
                member.client_id.as_str().into(),
                member.assignment.len().into(),
                assignment_text(&member.assignment).into(),
            ]);
            if verbose {
                table.note(&format!(
                    "epoch {}, target epoch {}, target assignment {}",
                    or_dash(&member.current_epoch),
                    or_dash(&member.target_epoch),
                    assignment_text(&member.target_assignment)
                ));
            }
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
