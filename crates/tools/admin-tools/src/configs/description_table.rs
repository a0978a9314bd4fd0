//! A table with a wrapped description per row: in a last column, or below it on narrow terminals.

use ottla_cli::output::{COLUMN_GAP, Column, Table, TableCell, Tone, printable, text, wrap_words};
use unicode_width::UnicodeWidthStr;

const MIN_WIDTH: usize = 24;
/// The largest width of the descriptions, because longer lines are hard to read.
const MAX_WIDTH: usize = 70;

pub(super) struct Row {
    pub(super) cells: Vec<TableCell>,
    pub(super) meaning: String,
}

pub(super) struct DescriptionTable {
    columns: Vec<Column>,
    pub(super) rows: Vec<Row>,
    width: Option<usize>,
}

impl DescriptionTable {
    pub(super) fn new(columns: impl Into<Vec<Column>>, width: Option<usize>) -> DescriptionTable {
        DescriptionTable {
            columns: columns.into(),
            rows: Vec::new(),
            width,
        }
    }

    pub(super) fn render(&self, color: bool) -> String {
        let widest = |at: usize| {
            let cells = self
                .rows
                .iter()
                .map(|row| printable(&row.cells[at].text).width())
                .max()
                .unwrap_or(0);
            cells.max(self.columns[at].heading(false).width())
        };

        let other_columns_width: usize = (0..self.columns.len())
            .map(|at| widest(at) + COLUMN_GAP)
            .sum();
        let room = self.width.map_or(MAX_WIDTH, |width| {
            width.saturating_sub(other_columns_width).min(MAX_WIDTH)
        });
        let has_meaning_column =
            room >= MIN_WIDTH && self.rows.iter().any(|row| !row.meaning.is_empty());
        let mut columns = self.columns.clone();
        if has_meaning_column {
            columns.push(text("MEANING"));
        }

        let mut table = Table::new(columns);
        for row in &self.rows {
            let mut cells = row.cells.clone();
            if !has_meaning_column {
                table.row(cells);
                if !row.meaning.is_empty() {
                    table.note(&row.meaning);
                }
                continue;
            }

            for line in wrap_words(&row.meaning, room) {
                cells.push(TableCell::with_tone(line, Tone::Quiet));
                table.row(std::mem::replace(
                    &mut cells,
                    vec![TableCell::default(); self.columns.len()],
                ));
            }
        }

        table.render(self.width, color)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(width: Option<usize>) -> String {
        let mut meanings = DescriptionTable::new([text("CONFIG"), text("VALUE")], width);
        meanings.rows = vec![
            Row {
                cells: ["a", "1"].map(TableCell::from).into(),
                meaning: "How long something is kept, in milliseconds.".into(),
            },
            Row {
                cells: ["b", "2"].map(TableCell::from).into(),
                meaning: String::new(),
            },
        ];
        meanings.render(false)
    }

    #[test]
    fn long_descriptions_wrap() {
        assert_eq!(
            sample(Some(45)),
            "CONFIG  VALUE  MEANING\n\
             a       1      How long something is kept, in\n\
             \x20              milliseconds.\n\
             b       2\n"
        );
    }

    #[test]
    fn description_goes_below_the_row_on_narrow_terminals() {
        assert_eq!(
            sample(Some(30)),
            "CONFIG  VALUE\na       1\n    How long something is\n    kept, in milliseconds.\nb       2\n"
        );
    }
}
