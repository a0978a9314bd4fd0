//! Prints a result as Kafka's plain text, as a table, or as JSON.
//!
//! Invariant: piped output without `--output` is byte-identical to Kafka's, because scripts parse
//! it. Tables and colors appear only on a terminal or on request, and may change. The JSON format
//! is stable.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use comfy_table::{
    Attribute, Cell, CellAlignment, Color, ContentArrangement, Table as Drawing, presets,
};
use ottla_wire::common::escape;
use serde::Serialize;
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use super::session::Session;
use super::terminal::mark_trusted;

pub use super::format::{Format, typed_format};
pub use super::terminal::printable;

/// The importance of a cell, which decides its colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tone {
    #[default]
    Normal,
    Good,
    Warning,
    Bad,
    /// De-emphasized text, such as a default value or the label of a total.
    Quiet,
    /// For headings.
    Strong,
}

/// Wraps `text` in ANSI color codes. Avoids bright colors, which are unreadable on white.
pub fn paint(text: &str, tone: Tone, color: bool) -> String {
    let code = match tone {
        _ if !color || text.is_empty() => return text.to_owned(),
        Tone::Normal => return text.to_owned(),
        Tone::Good => "32",
        Tone::Warning => "33",
        Tone::Bad => "31",
        Tone::Quiet => "2",
        Tone::Strong => "1",
    };
    mark_trusted(&format!("\u{1b}[{code}m{}\u{1b}[0m", printable(text)))
}

/// Returns a cell in the same colour that [`paint`] uses for the tone.
fn style_cell(cell: Cell, tone: Tone, color: bool) -> Cell {
    match tone {
        _ if !color => cell,
        Tone::Normal => cell,
        Tone::Good => cell.fg(Color::DarkGreen),
        Tone::Warning => cell.fg(Color::DarkYellow),
        Tone::Bad => cell.fg(Color::DarkRed),
        Tone::Quiet => cell.add_attribute(Attribute::Dim),
        Tone::Strong => cell.add_attribute(Attribute::Bold),
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableCell {
    pub text: String,
    pub tone: Tone,
}

impl<T: ToString> From<T> for TableCell {
    fn from(text: T) -> TableCell {
        TableCell::with_tone(text, Tone::Normal)
    }
}

impl TableCell {
    pub fn with_tone(text: impl ToString, tone: Tone) -> TableCell {
        TableCell {
            text: text.to_string(),
            tone,
        }
    }
}

/// Which part of an overlong string is replaced by an ellipsis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Elide {
    End,
    /// Elides the middle of names, which may differ at either end. These columns shrink last.
    Middle,
    /// Elides the start. Used for generated ids, which share a prefix and have a random suffix.
    Front,
}

/// A column of a table, and how it shrinks on a narrow terminal.
#[derive(Clone, Copy, Debug)]
pub struct Column {
    heading: &'static str,
    short_heading: &'static str,
    /// Numbers are right-aligned and never truncated.
    numeric: bool,
    cut: Elide,
    optional: bool,
    whole: bool,
}

pub const fn text(heading: &'static str) -> Column {
    Column {
        heading,
        short_heading: heading,
        numeric: false,
        cut: Elide::End,
        optional: false,
        whole: false,
    }
}

pub const fn number(heading: &'static str) -> Column {
    Column {
        numeric: true,
        ..text(heading)
    }
}

impl Column {
    /// Sets a shorter heading for narrow terminals.
    pub const fn or(self, short_heading: &'static str) -> Column {
        Column {
            short_heading,
            ..self
        }
    }

    pub const fn cut(self, cut: Elide) -> Column {
        Column { cut, ..self }
    }

    /// Allows the table to omit this column before it truncates anything important.
    pub const fn optional(self) -> Column {
        Column {
            optional: true,
            ..self
        }
    }

    /// Wraps overlong cells instead of truncating them.
    pub const fn whole(self) -> Column {
        Column {
            whole: true,
            ..self
        }
    }

    pub fn heading(&self, short: bool) -> &'static str {
        if short {
            self.short_heading
        } else {
            self.heading
        }
    }
}

/// A human-readable table that adapts to the terminal's width.
#[derive(Clone, Debug)]
pub struct Table {
    columns: Vec<Column>,
    rows: Vec<Vec<TableCell>>,
    /// Notes printed below rows, by row index.
    notes: BTreeMap<usize, String>,
}

/// The number of spaces between columns.
pub const COLUMN_GAP: usize = 2;
/// The width at which truncated cells usually stay distinct. Below it, optional columns are
/// dropped.
const READABLE_WIDTH: usize = 20;
/// Text columns shrink below this width only when no wider text column remains.
const MIN_WIDTH: usize = 8;

const NOTE_INDENT: &str = "    ";

struct Layout {
    /// The index and the width of each column that is shown.
    columns: Vec<(usize, usize)>,
    short_headings: bool,
}

impl Table {
    pub fn new(columns: impl Into<Vec<Column>>) -> Table {
        Table {
            columns: columns.into(),
            rows: Vec::new(),
            notes: BTreeMap::new(),
        }
    }

    pub fn row(&mut self, cells: impl Into<Vec<TableCell>>) {
        self.push(cells.into());
    }

    /// The non-generic part of [`Table::row`], so that it is compiled only once.
    fn push(&mut self, mut cells: Vec<TableCell>) {
        debug_assert_eq!(
            cells.len(),
            self.columns.len(),
            "a row has a cell for each column"
        );
        for cell in &mut cells {
            if cell.text.contains(escape::is_terminal_control) {
                cell.text = printable(&cell.text);
            }
        }
        self.rows.push(cells);
    }

    /// Adds a note below the last row.
    pub fn note(&mut self, text: &str) {
        self.notes
            .insert(self.rows.len().saturating_sub(1), text.to_owned());
    }

    /// Fits the table into `limit`: drops optional columns from the right, then uses the short
    /// headings, then narrows the widest text columns, names last. Numbers are never truncated.
    fn layout(&self, limit: Option<usize>) -> Layout {
        let content_widths: Vec<usize> = (0..self.columns.len())
            .map(|at| {
                self.rows
                    .iter()
                    .map(|row| row[at].text.width())
                    .max()
                    .unwrap_or(0)
            })
            .collect();

        let natural_width = |at: usize, short: bool| {
            content_widths[at].max(self.columns[at].heading(short).width())
        };
        let readable_width = |at: usize, short: bool| {
            let width = natural_width(at, short);
            if self.columns[at].numeric || self.columns[at].cut == Elide::Middle {
                width
            } else {
                width.min(READABLE_WIDTH)
            }
        };
        let fits = |widths: &mut dyn Iterator<Item = usize>| {
            limit.is_none_or(|limit| {
                widths.map(|width| width + COLUMN_GAP).sum::<usize>() <= limit + COLUMN_GAP
            })
        };

        let mut shown: Vec<usize> = (0..self.columns.len()).collect();
        let mut short = false;
        while !fits(&mut shown.iter().map(|&at| readable_width(at, short))) {
            if let Some(last) = shown.iter().rposition(|&at| self.columns[at].optional) {
                shown.remove(last);
            } else if !short {
                short = true;
            } else {
                break;
            }
        }

        let mut columns: Vec<(usize, usize)> = shown
            .into_iter()
            .map(|at| (at, natural_width(at, short)))
            .collect();

        // Each step names the columns that may shrink, by how they are elided, and their minimum.
        const ALL: &[Elide] = &[Elide::End, Elide::Middle, Elide::Front];
        let steps: [(&[Elide], usize); 4] = [
            (&[Elide::End, Elide::Front], READABLE_WIDTH),
            (&[Elide::Front], MIN_WIDTH),
            (ALL, MIN_WIDTH),
            (ALL, 1),
        ];
        for (cuts, narrowest) in steps {
            let may_shrink = |column: &Column| !column.numeric && cuts.contains(&column.cut);
            while !fits(&mut columns.iter().map(|&(_, width)| width)) {
                let shrinkable = columns
                    .iter_mut()
                    .filter(|(at, width)| may_shrink(&self.columns[*at]) && *width > narrowest);
                match shrinkable.max_by_key(|(_, width)| *width) {
                    Some((_, width)) => *width -= 1,
                    None => break,
                }
            }
        }

        Layout {
            columns,
            short_headings: short,
        }
    }

    /// Returns whether a column must wrap because truncation would make two cells identical.
    fn wraps(&self, at: usize, width: usize) -> bool {
        let texts: BTreeSet<&str> = self
            .rows
            .iter()
            .map(|row| row[at].text.as_str())
            .filter(|text| text.width() > width)
            .collect();

        let column = &self.columns[at];
        let truncated = texts.iter().map(|text| cut(text, width, column.cut));
        column.whole || truncated.collect::<BTreeSet<_>>().len() < texts.len()
    }

    /// Renders the table, with a newline after each line. Without `width` nothing is truncated.
    pub fn render(&self, width: Option<usize>, color: bool) -> String {
        let layout = self.layout(width);

        let mut drawing = Drawing::new();
        drawing
            .load_style(presets::NOTHING)
            .set_content_arrangement(ContentArrangement::Disabled);
        if color {
            drawing.enforce_styling();
        } else {
            drawing.force_no_tty();
        }
        drawing.set_header(layout.columns.iter().map(|&(at, width)| {
            let heading = cut(
                self.columns[at].heading(layout.short_headings),
                width,
                self.columns[at].cut,
            );
            style_cell(Cell::new(heading), Tone::Strong, color)
        }));

        let wraps: Vec<bool> = layout
            .columns
            .iter()
            .map(|&(at, width)| self.wraps(at, width))
            .collect();
        let limit = width.unwrap_or(usize::MAX);

        // Lines that span all columns, keyed by the table line above them. The heading is line 0.
        let mut spanning_lines = BTreeMap::<usize, Vec<String>>::new();
        let mut last_line = 0;
        for (index, row) in self.rows.iter().enumerate() {
            let mut cells: Vec<(Vec<String>, Tone)> = Vec::new();
            for (&(at, width), &wraps) in layout.columns.iter().zip(&wraps) {
                let TableCell { text, tone } = &row[at];
                let lines = if !wraps || text.width() <= width {
                    vec![cut(text, width, self.columns[at].cut)]
                } else if cells.is_empty() {
                    // Print a long first-column name on its own line, above the rest of the row.
                    let pieces = split_by_width(text, limit);
                    let painted = pieces.iter().map(|piece| paint(piece, *tone, color));
                    spanning_lines.entry(last_line).or_default().extend(painted);
                    Vec::new()
                } else {
                    split_by_width(text, width)
                };
                cells.push((lines, *tone));
            }

            let height = cells.iter().map(|(lines, _)| lines.len()).max();
            for line in 0..height.unwrap_or(0) {
                let cell = |(lines, tone): &(Vec<String>, Tone)| {
                    let text = lines.get(line).map_or("", String::as_str);
                    style_cell(Cell::new(text), *tone, color)
                };
                drawing.add_row(cells.iter().map(cell));
                last_line += 1;
            }

            let note = self
                .notes
                .get(&index)
                .into_iter()
                .flat_map(|note| wrap_words(note, limit.saturating_sub(NOTE_INDENT.len())));
            spanning_lines
                .entry(last_line)
                .or_default()
                .extend(note.map(|line| [NOTE_INDENT, &paint(&line, Tone::Quiet, color)].concat()));
        }

        for (place, &(at, _)) in layout.columns.iter().enumerate() {
            if let Some(drawn) = drawing.column_mut(place) {
                let is_last = place + 1 == layout.columns.len();
                let gap = if is_last { 0 } else { COLUMN_GAP as u16 };
                drawn.set_padding((0, gap));

                if self.columns[at].numeric {
                    drawn.set_cell_alignment(CellAlignment::Right);
                }
            }
        }

        let mut text = String::new();
        for (number, line) in drawing.lines().enumerate() {
            // Cells are already escaped, so the only escape sequences in the line are its colors.
            text.push_str(&if color {
                mark_trusted(line.trim_end())
            } else {
                line.trim_end().to_owned()
            });
            text.push('\n');

            for line in spanning_lines.get(&number).into_iter().flatten() {
                text.push_str(line);
                text.push('\n');
            }
        }
        text
    }

    pub fn print(&self, session: &mut Session) -> io::Result<()> {
        let text = self.render(session.width(), session.color());
        session.out.write_all(text.as_bytes())
    }
}

/// Wraps text into one or more lines of at most `width` columns. A longer word is not split.
pub fn wrap_words(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines
            .last_mut()
            .filter(|line| line.width() + 1 + word.width() <= width)
        {
            Some(line) => line.extend([" ", word]),
            None => lines.push(word.to_owned()),
        }
    }

    if lines.is_empty() {
        vec![String::new()]
    } else {
        lines
    }
}

/// Splits `text` into one or more pieces of at most `width` columns, keeping every character.
pub fn split_by_width(text: &str, width: usize) -> Vec<String> {
    let mut pieces = Vec::new();
    let mut piece = String::new();
    let mut used = 0;

    for character in text.chars() {
        let needed = character.width().unwrap_or(0);
        if used > 0 && used + needed > width {
            pieces.push(std::mem::take(&mut piece));
            used = 0;
        }
        piece.push(character);
        used += needed;
    }
    pieces.push(piece);
    pieces
}

/// Truncates `text` to `width` terminal columns, replacing the removed part with an ellipsis.
pub fn cut(text: &str, width: usize, part: Elide) -> String {
    if text.width() <= width {
        return text.to_owned();
    }

    let room = width.saturating_sub(1);
    let (front, back) = match part {
        Elide::End => (room, 0),
        Elide::Middle => (room.div_ceil(2), room / 2),
        Elide::Front => (0, room),
    };

    let as_many_as_fit = |characters: &mut dyn Iterator<Item = char>, room: usize| -> Vec<char> {
        let mut used = 0;
        characters
            .take_while(|character| {
                used += character.width().unwrap_or(0);
                used <= room
            })
            .collect()
    };

    let start = as_many_as_fit(&mut text.chars(), front);
    let end = as_many_as_fit(&mut text.chars().rev(), back);
    start
        .into_iter()
        .chain(['…'])
        .chain(end.into_iter().rev())
        .collect()
}

/// Prints a result as JSON, indented on a terminal and on one line in a pipe.
pub fn print_json(session: &mut Session, value: &impl Serialize) -> anyhow::Result<()> {
    let document = if session.terminals.stdout {
        serde_json::to_vec_pretty(value)?
    } else {
        serde_json::to_vec(value)?
    };

    let document = session.json_error.review(document);
    session.out.write_all(&document)?;
    writeln!(session.out)?;
    Ok(())
}

/// Pads all cells but the last like Java's `%-Ns`, and joins them with a space. Never truncates.
pub fn pad(cells: &[(&str, usize)]) -> String {
    let padded: Vec<String> = cells
        .iter()
        .map(|(text, width)| format!("{text:<width$}"))
        .collect();
    padded.join(" ")
}

/// Formats a table as `ToolsUtils.prettyPrintTable` does: padded cells, each followed by a tab.
pub fn format_tab_table(headings: &[&str], rows: &[Vec<String>]) -> String {
    // Java measures strings in UTF-16 code units.
    let length = |text: &str| text.encode_utf16().count();
    let width = |at: usize| {
        rows.iter()
            .map(|row| length(&row[at]))
            .chain([length(headings[at])])
            .max()
            .unwrap_or(0)
    };
    let widths: Vec<usize> = (0..headings.len()).map(width).collect();

    let headings = headings.iter().map(ToString::to_string).collect();
    let mut text = String::new();
    for row in [&headings].into_iter().chain(rows) {
        for (cell, width) in row.iter().zip(&widths) {
            text.push_str(cell);
            text.extend(std::iter::repeat_n(' ', width - length(cell)));
            text.push('\t');
        }
        text.push('\n');
    }
    text
}

/// The placeholder for a missing value.
pub const MISSING: &str = "-";

/// Returns the value as text, or a dash if there is none.
pub fn or_dash<T: ToString>(value: &Option<T>) -> String {
    value
        .as_ref()
        .map_or_else(|| MISSING.to_owned(), ToString::to_string)
}

/// Returns the width of the widest string, with a minimum of `least`.
pub fn max_width<'a>(texts: impl IntoIterator<Item = &'a str>, least: usize) -> usize {
    texts
        .into_iter()
        .map(|text| text.chars().count())
        .max()
        .unwrap_or(0)
        .max(least)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn right_aligns_numbers_and_truncates_only_the_widest_column() {
        let mut table = Table::new([text("TOPIC"), number("LAG"), text("HOST")]);
        table.row([
            TableCell::from("a-rather-long-topic-name"),
            1234567.into(),
            "/10.0.0.1".into(),
        ]);
        table.row([TableCell::from("b"), 5.into(), "-".into()]);
        assert_eq!(
            table.render(None, false),
            "TOPIC                         LAG  HOST\n\
             a-rather-long-topic-name  1234567  /10.0.0.1\n\
             b                               5  -\n"
        );
        assert_eq!(
            table.render(Some(36), false),
            "TOPIC                 LAG  HOST\n\
             a-rather-long-t…  1234567  /10.0.0.1\n\
             b                       5  -\n"
        );
    }

    #[test]
    fn narrow_table_drops_columns_then_shortens_headings_then_truncates() {
        let mut table = Table::new([
            text("TOPIC").cut(Elide::Middle),
            number("CURRENT-OFFSET").or("OFFSET"),
            text("MEMBER").cut(Elide::Front),
            text("HOST").optional(),
            text("CLIENT").optional(),
        ]);

        table.row(
            [
                "orders",
                "123456789",
                "console-consumer-9b86f69",
                "/127.0.0.1",
                "console-consumer",
            ]
            .map(TableCell::from),
        );
        assert_eq!(
            table.render(Some(66), false),
            "TOPIC   CURRENT-OFFSET  MEMBER                    HOST\n\
             orders       123456789  console-consumer-9b86f69  /127.0.0.1\n"
        );
        assert_eq!(
            table.render(Some(40), false),
            "TOPIC      OFFSET  MEMBER\n\
             orders  123456789  …ole-consumer-9b86f69\n"
        );

        for width in 15..100 {
            for line in table.render(Some(width), false).lines() {
                assert!(line.width() <= width, "{width}: {line}");
            }
        }
    }

    #[test]
    fn wide_characters_take_two_columns_and_control_characters_do_nothing() {
        let mut table = Table::new([text("GROUP"), number("LAG")]);
        table.row(["注文-読者", "1"].map(TableCell::from));
        table.row(["a\u{1b}[2Jb", "2"].map(TableCell::from));
        assert_eq!(
            table.render(None, false),
            "GROUP        LAG\n注文-読者      1\na\\u001b[2Jb    2\n"
        );
        assert_eq!(cut("注文-読者", 6, Elide::End), "注文-…");
        assert_eq!(cut("注文-読者", 6, Elide::Front), "…-読者");
        assert_eq!(cut("abcdefgh", 6, Elide::Middle), "abc…gh");
    }

    #[test]
    fn uses_normal_not_bright_colors() {
        let mut table = Table::new([number("LAG"), text("STATE")]);
        table.row([
            TableCell::with_tone(5, Tone::Warning),
            TableCell::with_tone("ok", Tone::Good),
        ]);
        assert_eq!(
            table.render(None, true),
            "\u{1b}[1mLAG  \u{1b}[0m\u{1b}[1mSTATE\u{1b}[0m\n\u{1b}[38;5;3m  5  \u{1b}[39m\u{1b}[38;5;2mok   \u{1b}[39m\n"
        );
    }

    #[test]
    fn padding_matches_java() {
        assert_eq!(
            pad(&[("GROUP", 8), ("LAG", 5), ("x", 0)]),
            "GROUP    LAG   x"
        );
        assert_eq!(
            pad(&[("longer than that", 8), ("", 3)]),
            "longer than that    "
        );
    }

    #[test]
    fn tabs_end_the_cells() {
        assert_eq!(format_tab_table(&["Id", "State"], &[]), "Id\tState\t\n");
        assert_eq!(
            format_tab_table(&["Id", "State"], &[vec!["long".into(), "ok".into()]]),
            "Id  \tState\t\nlong\tok   \t\n"
        );
    }
}
