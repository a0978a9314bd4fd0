//! Names the columns of a CSV file, and turns a row into a JSON object with those names.
//!
//! Invariant: the names are unique, and a generated name never replaces one that the file has.

use std::collections::HashSet;

use anyhow::{Context, bail};
use csv::StringRecord;
use ottla_cli::exit::excerpt;
use ottla_schema::Schema;

use super::csv_types::{CellType, FieldTypes};
use super::stream::{Item, Stream};

struct Column {
    name: String,
    cell_type: CellType,
    /// Whether the column is left out until it has a value. Spreadsheets export unused columns.
    is_optional: bool,
    is_renamed: bool,
}

pub(super) struct Header {
    /// Where the names come from, for messages.
    origin: String,
    columns: Vec<Column>,
    key_column: Option<usize>,
    has_warned_of_names: bool,
    has_warned_of_short_row: bool,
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

fn is_number(cell: &str) -> bool {
    cell.bytes().any(|byte| byte.is_ascii_digit()) && cell.parse::<f64>().is_ok()
}

pub(super) fn filled_cells(row: &StringRecord) -> usize {
    row.iter().filter(|cell| !cell.trim().is_empty()).count()
}

/// Returns the line of the column names below a preamble that is as wide as the table, and so is
/// valid CSV. Such a preamble has a date or a number, or is padded with empty cells, and the names
/// are the last row without digits.
pub(super) fn likely_header(first_rows: &[(u64, StringRecord)]) -> Option<u64> {
    let has_digits = |row: &StringRecord| row.as_slice().bytes().any(|byte| byte.is_ascii_digit());
    let ((_, first), rows) = first_rows.split_first()?;
    let is_preamble = has_digits(first) || filled_cells(first) < first.len();
    let index = rows.iter().rposition(|(_, row)| !has_digits(row))?;
    let (line, names) = &rows[index];

    // Most rows of a table with few numbers lack digits.
    let has_data = rows.len() - index > index + 2;
    let are_names = names != first && filled_cells(names) == rows.get(index + 1)?.1.len();
    (is_preamble && has_data && are_names).then_some(*line)
}

impl Header {
    /// Builds the columns, renaming empty and duplicate names. `origin` says where the names come
    /// from, for error messages.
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
            }

            let cell_type = types.column_type(&name);
            let is_declared = schema.is_some() && cell_type.accepts_empty_cell();
            columns.push(Column {
                name,
                cell_type,
                is_optional: is_unnamed && !is_declared,
                is_renamed,
            });
        }

        let find = |field: &str| {
            let names: Vec<&str> = columns.iter().map(|column| &*column.name).collect();
            let position = names.iter().position(|name| *name == field);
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
            has_warned_of_names: false,
            has_warned_of_short_row: false,
        })
    }

    /// Queues a row. `used_columns` has the unnamed columns in which a value was found.
    pub(super) fn push_record(
        &mut self,
        stream: &mut Stream,
        cells: &StringRecord,
        line: u64,
        used_columns: &mut HashSet<usize>,
    ) -> anyhow::Result<()> {
        let origin = &self.origin;
        let width = cells.len();
        let expected = self.columns.len();
        if width > expected {
            bail!(
                "line {line} has {width} columns, but {origin} has {expected}; quote cells that \
                 contain the separator, or set --header-line and --columns"
            );
        }

        let mut value = Vec::with_capacity(2 * cells.as_slice().len() + 16 * expected);
        value.push(b'{');
        for (at, column) in self.columns.iter().enumerate() {
            let cell = cells.get(at).unwrap_or_default();
            if column.is_optional && !used_columns.contains(&at) {
                if cell.trim().is_empty() {
                    continue;
                }
                used_columns.insert(at);
            }
            column.cell_type.write_field(&column.name, cell, &mut value);

            if column.is_renamed && !std::mem::replace(&mut self.has_warned_of_names, true) {
                stream.push(Item::Warning(format!(
                    "columns without a unique name are named by their position, as in '{}'; \
                     --columns sets other names",
                    excerpt(&column.name)
                )));
            }
            if at >= width && !std::mem::replace(&mut self.has_warned_of_short_row, true) {
                stream.push(Item::Warning(format!(
                    "line {line} has only {width} of {expected} columns; the cells that are \
                     missing at the end of a row are read as empty"
                )));
            }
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
