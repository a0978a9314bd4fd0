//! The columns that the output of the group tools has in common.

use ottla_cli::output::{Column, Elide, Table, pad, text};

/// Pads each cell to the width of its column. Columns whose width is `None` are left out.
pub(crate) fn pad_columns(cells: &[&str], widths: &[Option<usize>]) -> String {
    let shown: Vec<(&str, usize)> = cells
        .iter()
        .zip(widths)
        .filter_map(|(&cell, &width)| Some((cell, width?)))
        .collect();
    pad(&shown)
}

/// Returns an empty table of members. `count` is the column that counts their partitions or tasks.
pub(crate) fn member_columns(count: Column) -> Table {
    Table::new([
        text("GROUP").cut(Elide::Middle),
        text("MEMBER").cut(Elide::Front),
        text("HOST").optional(),
        text("CLIENT").optional(),
        count,
        text("ASSIGNMENT"),
    ])
}
