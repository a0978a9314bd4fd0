//! Shows the states of groups.
//!
//! Source: `ConsumerGroupCommand.printStates`.

use ottla_cli::output::{Elide, MISSING, Table, TableCell, Tone, max_width, number, or_dash, text};
use serde::Serialize;

use crate::group_tools::columns::pad_columns;

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GroupState {
    pub(crate) group: String,
    /// The address as `host:port`.
    pub(crate) coordinator: String,
    pub(crate) coordinator_id: i32,
    pub(crate) assignment_strategy: Option<String>,
    pub(crate) state: String,
    pub(crate) group_epoch: Option<i32>,
    pub(crate) target_assignment_epoch: Option<i32>,
    pub(crate) member_count: usize,
}

/// Formats a group's state as Kafka's tool does, with a newline before each row and at the end.
pub(crate) fn state_plain(group: &GroupState, verbose: bool) -> String {
    let coordinator = format!("{}  ({})", group.coordinator, group.coordinator_id);
    let strategy = group
        .assignment_strategy
        .as_deref()
        .filter(|name| !name.is_empty());

    let widths = [
        Some(max_width([group.group.as_str()], 15)),
        Some(max_width([coordinator.as_str()], 25)),
        Some(20),
        Some(20),
        verbose.then_some(15),
        verbose.then_some(25),
        Some(0),
    ];
    let line = |cells: [&str; 7]| format!("\n{}", pad_columns(&cells, &widths));

    let mut lines = line([
        "GROUP",
        "COORDINATOR (ID)",
        "ASSIGNMENT-STRATEGY",
        "STATE",
        "GROUP-EPOCH",
        "TARGET-ASSIGNMENT-EPOCH",
        "#MEMBERS",
    ]);
    lines.push_str(&line([
        &group.group,
        &coordinator,
        strategy.unwrap_or(MISSING),
        &group.state,
        &or_dash(&group.group_epoch),
        &or_dash(&group.target_assignment_epoch),
        &group.member_count.to_string(),
    ]));
    lines.push('\n');
    lines
}

pub(crate) fn state_table(groups: &[GroupState], verbose: bool) -> Table {
    let mut table = Table::new([
        text("GROUP").cut(Elide::Middle),
        text("COORDINATOR").optional(),
        text("STRATEGY").optional(),
        text("STATE"),
        number("MEMBERS"),
    ]);

    for group in groups {
        let tone = if group.state == "Stable" {
            Tone::Good
        } else {
            Tone::Normal
        };
        table.row([
            TableCell::from(&group.group),
            format!("{} ({})", group.coordinator, group.coordinator_id).into(),
            or_dash(&group.assignment_strategy).into(),
            TableCell::with_tone(&group.state, tone),
            group.member_count.into(),
        ]);
        if verbose {
            table.note(&format!(
                "group epoch {}, target assignment epoch {}",
                or_dash(&group.group_epoch),
                or_dash(&group.target_assignment_epoch)
            ));
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_columns_match_kafka() {
        let state = GroupState {
            group: "g".into(),
            coordinator: "localhost:9092".into(),
            coordinator_id: 1,
            assignment_strategy: Some(String::new()),
            state: "Empty".into(),
            group_epoch: None,
            target_assignment_epoch: Some(3),
            member_count: 0,
        };
        assert_eq!(
            state_plain(&state, false),
            "\nGROUP           COORDINATOR (ID)          ASSIGNMENT-STRATEGY  STATE                #MEMBERS\n\
             g               localhost:9092  (1)       -                    Empty                0\n"
        );
        assert_eq!(
            state_plain(&state, true),
            "\nGROUP           COORDINATOR (ID)          ASSIGNMENT-STRATEGY  STATE                GROUP-EPOCH     TARGET-ASSIGNMENT-EPOCH   #MEMBERS\n\
             g               localhost:9092  (1)       -                    Empty                -               3                         0\n"
        );
    }
}
