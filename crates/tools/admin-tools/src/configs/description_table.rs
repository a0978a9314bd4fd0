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

pub(super) fn render(
    columns: &[Column],
    rows: &[Row],
    width: Option<usize>,
    color: bool,
) -> String {
    let widest = |at: usize| {
        let cells = rows
            .iter()
            .map(|row| printable(&row.cells[at].text).width())
            .max()
            .unwrap_or(0);
        cells.max(columns[at].heading(false).width())
    };

    let other_columns_width: usize = (0..columns.len()).map(|at| widest(at) + COLUMN_GAP).sum();
    let room = width.map_or(MAX_WIDTH, |width| {
        width.saturating_sub(other_columns_width).min(MAX_WIDTH)
    });
    let has_meaning_column = room >= MIN_WIDTH && rows.iter().any(|row| !row.meaning.is_empty());
    let mut shown = columns.to_vec();
    if has_meaning_column {
        shown.push(text("MEANING"));
    }

    let mut table = Table::new(shown);
    for row in rows {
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
                vec![TableCell::default(); columns.len()],
            ));
        }
    }

    table.render(width, color)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(width: Option<usize>) -> String {
        let rows = [
            Row {
                cells: ["a", "1"].map(TableCell::from).into(),
                meaning: "How long something is kept, in milliseconds.".into(),
            },
            Row {
                cells: ["b", "2"].map(TableCell::from).into(),
                meaning: String::new(),
            },
        ];
        render(&[text("CONFIG"), text("VALUE")], &rows, width, false)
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
