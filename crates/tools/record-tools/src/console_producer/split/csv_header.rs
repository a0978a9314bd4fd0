//! Names the columns of a CSV file, and turns a row into a JSON object with those names.
//!
//! Invariant: the names are unique, and a generated name never replaces one that the file has.

use std::collections::HashSet;

use anyhow::{Context, bail};
use csv::StringRecord;
use ottla_cli::exit::excerpt;
use ottla_schema::Schema;

use super::csv_preamble::{Row, is_number};
use super::csv_types::{CellType, FieldTypes, only_similar};
use super::stream::{Item, Stream};

struct Column {
    name: String,
    cell_type: CellType,
    /// Whether the column is left out until it has a value. Spreadsheets export unused columns.
    is_optional: bool,
}

pub(super) struct Header {
    /// Where the names come from, for messages.
    origin: String,
    columns: Vec<Column>,
    key_column: Option<usize>,
    /// The number of columns up to the last one that has a name.
    named_width: usize,
}

/// Returns whether a first row has numbers that are unlikely to be column names.
pub(super) fn looks_like_data(row: &StringRecord) -> bool {
    // pandas numbers the columns that have no names, and leaves the cell above its index empty.
    let is_numbered =
        row[0].is_empty() && row.iter().skip(1).all(|cell| cell.parse::<i64>().is_ok());
    let is_data = |(at, cell): (usize, &str)| {
        let is_year = at > 0 && matches!(cell.parse::<u16>(), Ok(1900..=2100));
        is_number(cell) && !is_year
    };

    !is_numbered && row.iter().enumerate().any(is_data)
}

impl Header {
    /// Builds the columns. It renames empty and duplicate names, and those that the schema spells
    /// in another way. `origin` says where the names come from, for error messages.
    pub(super) fn new(
        names: &[&str],
        origin: String,
        key_field: Option<&str>,
        schema: Option<&dyn Schema>,
    ) -> anyhow::Result<Header> {
        let types = FieldTypes::from_schema(schema);
        let given: HashSet<&str> = names.iter().copied().collect();
        let mut seen = HashSet::new();
        let mut columns = Vec::new();

        for (position, &original) in (1_usize..).zip(names) {
            let is_unnamed = original.is_empty();
            let is_renamed = is_unnamed || !seen.insert(original);
            let mut name = original.to_owned();
            if is_renamed {
                // The position makes generated names differ from each other.
                let stem = if is_unnamed { "column" } else { original };
                name = format!("{stem}_{position}");
                while given.contains(&*name) {
                    name.push('_');
                }
            } else if let Some(field) = types.field_for(original)
                && only_similar(&field, names.iter().copied()) == Some(original)
            {
                name = field;
            }

            let cell_type = types.column_type(&name);
            let is_declared = schema.is_some() && cell_type.accepts_empty_cell();
            columns.push(Column {
                name,
                cell_type,
                is_optional: is_unnamed && !is_declared,
            });
        }

        let find = |field: &str| {
            let names: Vec<&str> = columns.iter().map(|column| &*column.name).collect();
            let meant = only_similar(field, names.iter().copied()).unwrap_or(field);
            let position = names.iter().position(|name| *name == meant);
            position.with_context(|| {
                let all = excerpt(names.join(", "));
                format!(
                    "{origin} has no column '{field}'; found: {all}; correct --key-field, or skip \
                     a title with --header-line"
                )
            })
        };
        Ok(Header {
            key_column: key_field.map(find).transpose()?,
            origin,
            columns,
            named_width: names
                .iter()
                .rposition(|name| !name.is_empty())
                .map_or(0, |at| at + 1),
        })
    }

    /// Rejects a row whose length shows that it is misread. Some programs leave out the empty cells
    /// at the end of a row, so a short row alone does not.
    fn check_width(&self, row: &Row) -> anyhow::Result<()> {
        let Row { line, cells, .. } = row;
        let origin = &self.origin;
        let width = cells.len();
        let expected = self.columns.len();
        if width > expected {
            bail!(
                "line {line} has {width} columns, but {origin} has {expected}; quote cells that \
                 contain the separator, or set --header-line and --columns"
            );
        }

        let named = self.named_width;
        if width < named && !row.has_line_end {
            bail!(
                "line {line} has only {width} of {named} columns and no line end, so the input \
                 seems to be cut off; if it is complete, add a line end"
            );
        }
        // This is a footer, the rest of a cell with a line break, or a row with another separator.
        // Below two columns a single cell is common, so only a form such as `(2 rows)` counts.
        let is_remark = cells[0].starts_with('(') && cells[0].ends_with(')');
        if width == 1 && named > 1 && (is_remark || (named > 2 && !is_number(&cells[0]))) {
            bail!(
                "line {line} has only 1 of {named} columns: '{}'; add its separators, remove \
                 it, or skip a preamble with --header-line",
                excerpt(&cells[0])
            );
        }
        Ok(())
    }

    /// Queues a row. `used_columns` has the unnamed columns in which a value was found.
    pub(super) fn push_record(
        &self,
        stream: &mut Stream,
        row: &Row,
        used_columns: &mut HashSet<usize>,
    ) -> anyhow::Result<()> {
        self.check_width(row)?;
        let (line, cells) = (row.line, &row.cells);

        let mut value = Vec::with_capacity(2 * cells.as_slice().len() + 16 * self.columns.len());
        value.push(b'{');
        for (at, column) in self.columns.iter().enumerate() {
            let cell = cells.get(at).unwrap_or_default();
            if column.is_optional && !used_columns.contains(&at) {
                if cell.trim().is_empty() {
                    continue;
                }
                used_columns.insert(at);
            }

            if let Some(doubt) = column.cell_type.misread_time(cell) {
                bail!("line {line}, column '{}': {doubt}", excerpt(&column.name));
            }
            column.cell_type.write_field(&column.name, cell, &mut value);
        }
        value.pop_if(|last| *last == b',');
        value.push(b'}');

        let key = self
            .key_column
            .map(|at| cells.get(at).unwrap_or_default().as_bytes().to_vec());
        if key.as_ref().is_some_and(Vec::is_empty) {
            bail!("line {line}: the key column is empty; fill it in or remove the row");
        }
        stream.push(Item::Record {
            number: line,
            key,
            value,
        });
        Ok(())
    }
}
