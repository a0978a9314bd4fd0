//! The columns that the output of the group tools has in common.

use ottla_cli::output::{Column, Elide, Table, TableCell, pad, text};

/// Pads each cell to the width of its column. Columns whose width is `None` are left out.
pub(crate) fn pad_columns(cells: &[&str], widths: &[Option<usize>]) -> String {
    let shown: Vec<(&str, usize)> = cells
        .iter()
        .zip(widths)
        .filter_map(|(&cell, &width)| Some((cell, width?)))
        .collect();
    pad(&shown)
}

/// Returns a table with the columns that are marked as shown.
pub(crate) fn table_of<const N: usize>(
    columns: [(bool, Column); N],
    rows: Vec<[TableCell; N]>,
) -> Table {
    let shown = columns.iter().filter(|(is_shown, _)| *is_shown);
    let mut table = Table::new(shown.map(|(_, column)| *column).collect::<Vec<_>>());

    for row in rows {
        let cells = row.into_iter().zip(columns);
        let shown = cells.filter_map(|(cell, (is_shown, _))| is_shown.then_some(cell));
        table.row(shown.collect::<Vec<_>>());
    }
    table
}

/// Returns an empty table of members. `count` is the column that counts their partitions or tasks.
pub(crate) fn member_columns(count: Column) -> Table {
    Table::new([
        text("GROUP").cut(Elide::Middle),
        text("MEMBER").cut(Elide::Front),
        text("HOST"),
        text("CLIENT").optional(),
        count,
        text("ASSIGNMENT"),
    ])
}

/// Returns the row of a group without members, for [`member_columns`].
pub(crate) fn no_members_row(group: &str) -> [TableCell; 6] {
    [group, "-", "-", "-", "0", "-"].map(TableCell::from)
}
