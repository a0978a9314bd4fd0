//! Shows one line for each group, with the largest lag first.

use std::cmp::Reverse;

use ottla_cli::output::{Elide, Table, number, text};
use ottla_operations::groups::status::GroupStatus;

use crate::group_tools::columns::table_of;
use crate::group_tools::lag::{Toned, lag_cell};

/// With `is_by_topic`, each of the groups must be restricted to one topic.
pub(crate) fn totals_table(groups: &[GroupStatus], is_by_topic: bool) -> Table {
    let has_deleted = groups.iter().any(|group| group.deleted() > 0);
    let columns = [
        (true, text("GROUP").cut(Elide::Middle)),
        (is_by_topic, text("TOPIC").cut(Elide::Middle)),
        (true, text("STATE").optional()),
        (true, number("MEMBERS").optional()),
        (true, number("LAG")),
        (true, number("BEHIND")),
        (has_deleted, number("DELETED-UNREAD").or("DELETED")),
        (true, text("NOTE").cut(Elide::Middle).optional()),
    ];

    // An unknown lag comes before one that is known to be 0.
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_cached_key(|group| {
        let lag = group.lag();
        Reverse((lag.worst().unwrap_or(0), group.deleted(), lag.is_partial()))
    });

    let rows = groups.iter().map(|group| {
        [
            (&group.name).into(),
            group.topics().next().unwrap_or_default().into(),
            group.label().into(),
            group.members().len().into(),
            lag_cell(group.lag(), group.tone()),
            group.behind_text().into(),
            group.deleted().into(),
            group.idle_text().unwrap_or_default().into(),
        ]
    });
    table_of(columns, rows.collect())
}
