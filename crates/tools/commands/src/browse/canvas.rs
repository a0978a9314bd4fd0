//! Draws text and tables into a frame, and diffs two frames into terminal escape sequences.
//!
//! Invariant: all text goes through [`Canvas::put`], which escapes control characters and clips to
//! the frame. Only foreground colors from the terminal's palette are used.

use std::io;

use crossterm::{cursor, queue, terminal};
use ottla_cli::output::{COLUMN_GAP, Elide, MISSING, TableCell, Tone, cut, printable};
use ottla_wire::common::errors::pluralize_with_commas;
use ottla_wire::common::escape;
use ratatui::backend::{Backend, CrosstermBackend};
use ratatui::buffer::{Buffer, Cell};
use ratatui::layout::Rect;
use ratatui::style::{Color, Modifier, Style};
use unicode_width::UnicodeWidthStr;

pub(super) const STRONG_STYLE: Style = Style::new().add_modifier(Modifier::BOLD);
pub(super) const MUTED_STYLE: Style = Style::new().add_modifier(Modifier::DIM);
pub(super) const SELECTED: Style = Style::new().add_modifier(Modifier::REVERSED);

pub(super) fn style(tone: Tone) -> Style {
    match tone {
        Tone::Normal => Style::new(),
        Tone::Good => Style::new().fg(Color::Green),
        Tone::Warning => Style::new().fg(Color::Yellow),
        Tone::Bad => Style::new().fg(Color::Red),
        Tone::Quiet => MUTED_STYLE,
        Tone::Strong => STRONG_STYLE,
    }
}

/// Returns one row of an area, which is empty if the area has no such row.
pub(super) fn line(area: Rect, row: usize) -> Rect {
    if row < usize::from(area.height) {
        Rect {
            y: area.y + row as u16,
            height: 1,
            ..area
        }
    } else {
        Rect::ZERO
    }
}

/// Formats a count with thousands separators.
pub(super) fn count(number: i64) -> String {
    indicatif::HumanCount(number.max(0).unsigned_abs()).to_string()
}

pub(super) fn pluralize(number: i64, noun: &str) -> String {
    pluralize_with_commas(number.max(0).unsigned_abs(), noun)
}

/// Formats records per second, with decimals only for low rates.
pub(super) fn rate(per_second: Option<f64>) -> TableCell {
    match per_second {
        None => TableCell::with_tone(MISSING, Tone::Quiet),
        Some(rate) if rate <= 0.0 => TableCell::with_tone("0", Tone::Quiet),
        Some(rate) if rate < 10.0 => format!("{rate:.1}").into(),
        Some(rate) => count(rate.round() as i64).into(),
    }
}

#[derive(Clone, Copy)]
pub(super) struct Column {
    heading: &'static str,
    /// `None` for numbers, which are right-aligned and never truncated.
    cut: Option<Elide>,
    /// The minimum width, which keeps the layout stable while values load and change.
    least: usize,
    is_optional: bool,
}

impl Column {
    pub(super) const fn text(heading: &'static str, cut: Elide, least: usize) -> Column {
        Column {
            heading,
            cut: Some(cut),
            least,
            is_optional: false,
        }
    }

    pub(super) const fn number(heading: &'static str, least: usize) -> Column {
        Column {
            heading,
            cut: None,
            least,
            is_optional: false,
        }
    }

    /// Allows a narrow table to drop this column. The rightmost optional column is dropped first.
    pub(super) const fn optional(self) -> Column {
        Column {
            is_optional: true,
            ..self
        }
    }
}

/// Returns the index and the width of each column that is shown.
fn layout(columns: &[Column], rows: &[Vec<TableCell>], room: usize) -> Vec<(usize, usize)> {
    /// Optional columns are dropped before a text column gets narrower than this.
    const MIN_READABLE_WIDTH: usize = 22;
    const MIN_TEXT_WIDTH: usize = 4;

    let natural_width = |(at, column): (usize, &Column)| {
        let widest = rows
            .iter()
            .map(|row| row[at].text.width())
            .max()
            .unwrap_or(0);
        (
            at,
            widest
                .max(column.heading.width())
                .max(column.least)
                .min(room),
        )
    };

    let mut shown: Vec<(usize, usize)> = columns.iter().enumerate().map(natural_width).collect();
    // The total width if text columns are cut to `text_width`. It includes a trailing gap.
    let needed = |shown: &[(usize, usize)], text_width: usize| -> usize {
        shown
            .iter()
            .map(|&(at, width)| {
                COLUMN_GAP
                    + if columns[at].cut.is_some() {
                        width.min(text_width)
                    } else {
                        width
                    }
            })
            .sum()
    };

    while needed(&shown, MIN_READABLE_WIDTH) > room + COLUMN_GAP
        && let Some(last) = shown.iter().rposition(|&(at, _)| columns[at].is_optional)
    {
        shown.remove(last);
    }

    let text_width = (MIN_TEXT_WIDTH..=room)
        .rev()
        .find(|&text_width| needed(&shown, text_width) <= room + COLUMN_GAP)
        .unwrap_or(MIN_TEXT_WIDTH);
    shown
        .into_iter()
        .map(|(at, width)| {
            (
                at,
                if columns[at].cut.is_some() {
                    width.min(text_width)
                } else {
                    width
                },
            )
        })
        .collect()
}

pub(super) struct Canvas {
    buffer: Buffer,
    has_color: bool,
}

impl Canvas {
    pub(super) fn new((columns, rows): (u16, u16), has_color: bool) -> Canvas {
        // Cap the size reported by the terminal, to bound memory use.
        Canvas {
            buffer: Buffer::empty(Rect::new(0, 0, columns.min(1000), rows.min(300))),
            has_color,
        }
    }

    pub(super) fn area(&self) -> Rect {
        self.buffer.area
    }

    /// Writes as much of the text as fits on a line, and returns the rest of the line.
    pub(super) fn put(&mut self, line: Rect, text: &str, style: Style) -> Rect {
        let line = line.intersection(self.buffer.area);
        if line.is_empty() {
            return Rect::ZERO;
        }

        let style = if self.has_color {
            style
        } else {
            Style { fg: None, ..style }
        };
        let (x, _) = self.buffer.set_stringn(
            line.x,
            line.y,
            &*escape::escaped(text, &[]),
            line.width.into(),
            style,
        );

        Rect {
            x,
            width: line.right() - x,
            ..line
        }
    }

    /// Like [`Canvas::put`], but truncates overlong text with an ellipsis.
    pub(super) fn put_elided(&mut self, line: Rect, text: &str, style: Style) -> Rect {
        self.put(
            line,
            &cut(&printable(text), line.width.into(), Elide::End),
            style,
        )
    }

    /// Writes at the end of a line, and returns the part of the line before the text, less a gap of
    /// one column.
    pub(super) fn put_right(&mut self, line: Rect, text: &str, style: Style) -> Rect {
        let width = line
            .width
            .saturating_sub(u16::try_from(text.width()).unwrap_or(u16::MAX));
        self.put(
            Rect {
                x: line.x + width,
                width: line.width - width,
                ..line
            },
            text,
            style,
        );
        Rect {
            width: width.saturating_sub(1),
            ..line
        }
    }

    /// Restyles `text`, already drawn at the start of the line, and returns the rest of the line.
    pub(super) fn restyle_prefix(&mut self, line: Rect, text: &str, style: Style) -> Rect {
        let width = usize::from(line.width).min(text.width()) as u16;
        self.buffer.set_style(
            Rect { width, ..line },
            if self.has_color {
                style
            } else {
                Style { fg: None, ..style }
            },
        );
        Rect {
            x: line.x + width,
            width: line.width - width,
            ..line
        }
    }

    /// Draws the headings, and the rows below them. Returns the area of the last column.
    pub(super) fn table(
        &mut self,
        area: Rect,
        columns: &[Column],
        mut rows: Vec<Vec<TableCell>>,
        selected: usize,
    ) -> Rect {
        for cell in rows.iter_mut().flatten() {
            cell.text = printable(&cell.text);
        }

        let shown = layout(columns, &rows, area.width.into());
        let headings: Vec<TableCell> = columns
            .iter()
            .map(|column| TableCell::with_tone(column.heading, Tone::Strong))
            .collect();

        for (number, row) in std::iter::once(&headings).chain(&rows).enumerate() {
            let whole = line(area, number);
            // Line 0 holds the headings.
            let is_selected = number == selected + 1;
            let mut rest = whole;
            for &(at, width) in &shown {
                let text = &row[at].text;
                let style = if is_selected {
                    SELECTED
                } else {
                    style(row[at].tone)
                };
                let place = Rect {
                    width: rest.width.min(width as u16),
                    ..rest
                };

                match columns[at].cut {
                    Some(part) => self.put(place, &cut(text, place.width.into(), part), style),
                    // Show an ellipsis rather than a misleading truncated number.
                    None if text.width() > usize::from(place.width) => {
                        self.put_right(place, "…", style)
                    }
                    None => self.put_right(place, text, style),
                };

                let used = rest.width.min((width + COLUMN_GAP) as u16);
                rest = Rect {
                    x: rest.x + used,
                    width: rest.width - used,
                    ..rest
                };
            }

            if is_selected {
                self.buffer.set_style(whole, SELECTED);
            }
        }

        let last_column_x: usize = shown
            .iter()
            .rev()
            .skip(1)
            .map(|(_, width)| width + COLUMN_GAP)
            .sum();
        let last_column_x = last_column_x.min(area.width.into()) as u16;
        Rect {
            x: area.x + last_column_x,
            width: area.width - last_column_x,
            ..area
        }
    }

    pub(super) fn draw_placeholder(&mut self, area: Rect, text: &str) {
        self.put_elided(line(area, 2), text, MUTED_STYLE);
    }

    /// Returns the escape sequences that turn `before` into this frame, or redraw all if it is
    /// `None`.
    pub(super) fn diff_escape_codes(&self, before: Option<&Canvas>) -> io::Result<Vec<u8>> {
        let mut codes = Vec::new();
        let mut shown = match before.filter(|before| before.area() == self.area()) {
            Some(before) => before.buffer.clone(),
            None => {
                queue!(codes, terminal::Clear(terminal::ClearType::All))?;
                Buffer::empty(self.area())
            }
        };

        let width = usize::from(self.area().width).max(1);
        for (row, (old, new)) in (0_u16..).zip(
            shown
                .content
                .chunks_mut(width)
                .zip(self.buffer.content.chunks(width)),
        ) {
            // Redraw the whole row if the terminal may give one of its characters another width.
            if *old != *new && old.iter().chain(new).any(has_uncertain_width) {
                queue!(
                    codes,
                    cursor::MoveTo(0, row),
                    terminal::Clear(terminal::ClearType::CurrentLine)
                )?;
                old.fill(Cell::EMPTY);
            }
        }

        let changed = shown.diff(&self.buffer);
        if !changed.is_empty() || !codes.is_empty() {
            CrosstermBackend::new(&mut codes).draw(changed.into_iter())?;
        }

        Ok(codes)
    }
}

/// Detects flags, emoji and combining characters, whose width varies between terminals. Lines that
/// contain them must be cleared before redrawing.
fn has_uncertain_width(cell: &Cell) -> bool {
    let symbol = cell.symbol();
    !symbol.is_ascii() && (symbol.width() != 1 || symbol.chars().count() > 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_changed_line_with_an_uncertain_width_is_cleared() {
        let frame = |text: &str| {
            let mut canvas = Canvas::new((10, 1), false);
            canvas.put(canvas.area(), text, Style::new());
            canvas
        };
        let diff_escape_codes = |old: &str, new: &str| {
            String::from_utf8(frame(new).diff_escape_codes(Some(&frame(old))).unwrap()).unwrap()
        };
        let cleared = diff_escape_codes("🇩🇪x", "abx");
        assert!(
            cleared.contains("\x1b[2K") && cleared.contains("abx"),
            "{cleared:?}"
        );
        assert!(!diff_escape_codes("é█x", "abx").contains("\x1b[2K"));
        assert_eq!(diff_escape_codes("🇩🇪x", "🇩🇪x"), "");
    }
}
