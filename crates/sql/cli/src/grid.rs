//! Draws result tables: ottla's style, which fits the terminal without truncating, and the two
//! styles of ksqlDB's CLI.

use ottla_cli::output::{COLUMN_GAP, Tone, paint, printable, split_by_width};
use unicode_width::UnicodeWidthStr;

/// The minimum column width. If the columns still do not fit, each is printed on its own line.
const MIN_WIDTH: usize = 8;

/// A table printed in batches of rows. The heading is repeated when column widths change.
pub(crate) struct Grid {
    headings: Vec<String>,
    /// Per column, whether it is numeric. Numbers are right-aligned and never wrapped.
    is_numeric: Vec<bool>,
    wanted: Vec<usize>,
    drawn: Vec<usize>,
}

impl Grid {
    /// `columns` has each column's heading, and whether it is numeric.
    pub(crate) fn new(columns: impl IntoIterator<Item = (String, bool)>) -> Grid {
        let (headings, is_numeric): (Vec<String>, Vec<bool>) = columns
            .into_iter()
            .map(|(name, is_numeric)| (printable(&name), is_numeric))
            .unzip();
        Grid {
            wanted: headings
                .iter()
                .map(|heading| heading.width().max(1))
                .collect(),
            headings,
            is_numeric,
            drawn: Vec::new(),
        }
    }

    /// Computes column widths that fit within `limit`, or `None` if impossible.
    fn fit(&self, limit: usize) -> Option<Vec<usize>> {
        // Text columns share one maximum width. Numeric ones are never narrowed.
        let capped = |cap: usize| {
            self.wanted
                .iter()
                .zip(&self.is_numeric)
                .map(move |(wanted, is_numeric)| {
                    if *is_numeric {
                        *wanted
                    } else {
                        cap.min(*wanted)
                    }
                })
        };

        let fits = |cap: &usize| {
            capped(*cap).map(|width| width + COLUMN_GAP).sum::<usize>()
                <= limit.saturating_add(COLUMN_GAP)
        };

        let widest = self
            .wanted
            .iter()
            .copied()
            .max()
            .unwrap_or(0)
            .min(limit)
            .max(MIN_WIDTH);

        (MIN_WIDTH..=widest)
            .rev()
            .find(fits)
            .map(|cap| capped(cap).collect())
    }

    /// Draws rows within `limit` terminal columns, with a heading whenever the widths change. If no
    /// table fits, each row is drawn as a record.
    pub(crate) fn draw(
        &mut self,
        rows: &[Vec<String>],
        limit: Option<usize>,
        color: bool,
    ) -> String {
        let rows: Vec<Vec<String>> = rows
            .iter()
            .map(|row| row.iter().map(|cell| printable(cell)).collect())
            .collect();

        // Widen a growing column by a margin, so that the heading is repeated less often.
        let spare = if self.drawn.is_empty() { 0 } else { 4 };
        for (column, cell) in rows.iter().flat_map(|row| row.iter().enumerate()) {
            if let Some(wanted) = self
                .wanted
                .get_mut(column)
                .filter(|wanted| **wanted < cell.width())
            {
                *wanted = cell.width() + spare;
            }
        }

        let limit = limit.unwrap_or(usize::MAX);
        let Some(widths) = self.fit(limit) else {
            return rows
                .iter()
                .map(|row| self.record(row, limit, color))
                .collect();
        };

        let mut out = String::new();
        if widths != self.drawn {
            out += if self.drawn.is_empty() { "" } else { "\n" };
            self.drawn = widths;
            out += &self.line(&self.headings, Tone::Strong, color);
        }

        out + &rows
            .iter()
            .map(|row| self.line(row, Tone::Normal, color))
            .collect::<String>()
    }

    /// Draws one row. A cell that is wider than its column continues on further lines.
    fn line(&self, cells: &[String], tone: Tone, color: bool) -> String {
        let parts: Vec<Vec<String>> = cells
            .iter()
            .zip(&self.drawn)
            .map(|(cell, width)| split_by_width(cell, *width))
            .collect();
        let mut out = String::new();

        for index in 0..parts.iter().map(Vec::len).max().unwrap_or(0) {
            let mut line = String::new();
            for ((parts, width), is_numeric) in parts.iter().zip(&self.drawn).zip(&self.is_numeric)
            {
                let part = parts.get(index).map_or("", String::as_str);
                let fill = " ".repeat(width.saturating_sub(part.width()));
                let part = paint(part, tone, color);
                line.extend(if *is_numeric {
                    [fill, part]
                } else {
                    [part, fill]
                });
                line += &" ".repeat(COLUMN_GAP);
            }
            out.extend([line.trim_end(), "\n"]);
        }

        out
    }

    /// Draws a row with a line for each column.
    fn record(&self, row: &[String], limit: usize, color: bool) -> String {
        let margin = self
            .headings
            .iter()
            .map(|heading| heading.width())
            .max()
            .unwrap_or(0)
            .min(limit / 2)
            + COLUMN_GAP;
        let mut out = String::new();
        for (heading, cell) in self.headings.iter().zip(row) {
            let value = split_by_width(cell, limit.saturating_sub(margin).max(MIN_WIDTH))
                .join(&format!("\n{}", " ".repeat(margin)));
            out += &format!(
                "{}{}{value}\n",
                paint(heading, Tone::Strong, color),
                " ".repeat(margin.saturating_sub(heading.width()).max(1))
            );
        }
        out + "\n"
    }
}

fn padded(text: &str, width: usize) -> String {
    format!(
        "{text}{}",
        " ".repeat(width.saturating_sub(text.chars().count()))
    )
}

/// Draws a table in the style ksqlDB uses for `SHOW` and similar statements.
pub(crate) fn ksql_table(headings: &[&str], rows: &[Vec<String>], limit: usize) -> String {
    let longest = |column: usize| {
        rows.iter()
            .filter_map(|row| row.get(column))
            .flat_map(|cell| cell.lines())
            .map(|line| line.chars().count())
            .max()
    };

    let widths: Vec<usize> = headings
        .iter()
        .enumerate()
        .map(|(column, heading)| longest(column).unwrap_or(0).max(heading.len()))
        .collect();

    let line = |cells: Vec<&str>| {
        format!(
            " {} \n",
            cells
                .iter()
                .zip(&widths)
                .map(|(cell, width)| padded(cell, *width))
                .collect::<Vec<_>>()
                .join(" | ")
        )
    };

    let rule = "-".repeat(
        limit.min(
            widths
                .iter()
                .map(|width| width + 3)
                .sum::<usize>()
                .saturating_sub(1),
        ),
    ) + "\n";

    let body: String = rows
        .iter()
        .map(|row| line(row.iter().map(String::as_str).collect()))
        .collect();
    format!("{}{rule}{body}{rule}", line(headings.to_vec()))
}

/// What happens to a value that is wider than its column.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Overflow {
    Wrap,
    Truncate,
    /// The value stays whole and on one line, for programs such as grep.
    Extend,
}

/// Draws a ksqlDB-style row with equal column widths.
pub(crate) fn ksql_row(cells: &[String], width: usize, overflow: Overflow) -> String {
    let split = |cell: &String| -> Vec<String> {
        let characters: Vec<char> = cell.chars().collect();
        match overflow {
            Overflow::Extend => vec![cell.replace('\n', r"\n").replace('\r', r"\r")],
            Overflow::Truncate if characters.len() > width => {
                vec![String::from_iter(&characters[..width.saturating_sub(3)]) + "..."]
            }
            _ => characters.chunks(width).map(String::from_iter).collect(),
        }
    };

    let parts: Vec<Vec<String>> = cells.iter().map(split).collect();
    let line = |index: usize| {
        parts
            .iter()
            .map(|parts| padded(parts.get(index).map_or("", String::as_str), width) + "|")
            .collect::<String>()
    };
    (0..parts.iter().map(Vec::len).max().unwrap_or(0).max(1))
        .map(|index| format!("|{}\n", line(index)))
        .collect()
}

pub(crate) fn ksql_heading(headings: &[String], width: usize, overflow: Overflow) -> String {
    let rule = format!(
        "+{}\n",
        format!("{}+", "-".repeat(width)).repeat(headings.len())
    );
    format!(
        "{rule}{}{rule}",
        ksql_row(
            headings,
            width,
            if overflow == Overflow::Truncate {
                Overflow::Wrap
            } else {
                overflow
            }
        )
    )
}
