//! Writes results to stdout in the selected format, and to the `SPOOL` file.

use std::fs::File;
use std::io::{self, Write};

use ottla_cli::output;
use ottla_cli::session::Session;
use ottla_sql_language::LogicalSchema;
use ottla_sql_topics::csv_line;

use crate::cell::{self, Cell};
use crate::grid::{self, Grid, Overflow};

/// The number of rows that are buffered to compute column widths.
const BATCH_ROWS: usize = 1000;
/// The width that ksqlDB's shell assumes without a terminal.
const PIPE_WIDTH: usize = 100;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// The tables of ksqlDB's CLI.
    Plain,
    Table,
    Json,
    Csv,
}

impl Format {
    /// The operands of the `OUTPUT` command.
    pub(crate) const NAMES: [(&str, Format); 4] = [
        ("TABULAR", Format::Plain),
        ("TABLE", Format::Table),
        ("JSON", Format::Json),
        ("CSV", Format::Csv),
    ];
}

fn csv_of_texts(texts: &[impl AsRef<str>]) -> String {
    csv_line(&Vec::from_iter(
        texts
            .iter()
            .map(|text| Cell::String(text.as_ref().to_owned().into())),
    )) + "\n"
}

pub(crate) struct Screen<'a> {
    pub(crate) session: &'a mut Session,
    pub(crate) format: Format,
    /// Whether JSON output matches ksqlDB's CLI.
    pub(crate) is_ksql: bool,
    pub(crate) keeps_case: bool,
    pub(crate) spool: Option<File>,
    /// `SET CLI WRAP`
    pub(crate) overflow: Overflow,
    /// The `SET CLI COLUMN-WIDTH` setting. 0 divides the screen width evenly.
    pub(crate) column_width: usize,
    pub(crate) row_limit: Option<u64>,
    rows: Option<CurrentResult>,
}

struct CurrentResult {
    names: Vec<String>,
    grid: Grid,
    waiting: Vec<Vec<String>>,
    count: u64,
}

#[derive(Clone, Copy)]
pub(crate) struct ScreenSettings {
    pub(crate) is_csv: bool,
    /// Whether the program runs as ksqlDB's `ksql`.
    pub(crate) is_ksql: bool,
    pub(crate) keeps_case: bool,
    pub(crate) row_limit: Option<u64>,
}

impl<'a> Screen<'a> {
    pub(crate) fn new(session: &'a mut Session, settings: ScreenSettings) -> Screen<'a> {
        let ScreenSettings {
            is_csv,
            is_ksql,
            keeps_case,
            row_limit,
        } = settings;
        let format = match session.format() {
            _ if is_csv => Format::Csv,
            output::Format::Plain => Format::Plain,
            output::Format::Table => Format::Table,
            output::Format::Json => Format::Json,
        };
        let overflow = if session.terminals.stdout {
            Overflow::Wrap
        } else {
            Overflow::Extend
        };

        Screen {
            session,
            format,
            is_ksql,
            keeps_case,
            spool: None,
            overflow,
            column_width: 0,
            row_limit,
            rows: None,
        }
    }

    pub(crate) fn write(&mut self, text: &str) -> io::Result<()> {
        self.spool
            .iter_mut()
            .try_for_each(|spool| spool.write_all(text.as_bytes()))?;
        self.session.out.write_all(text.as_bytes())
    }

    /// Prints a line of text. With CSV it goes to stderr, because it is not a row.
    pub(crate) fn line(&mut self, text: &str) -> io::Result<()> {
        if self.format == Format::Csv {
            self.notice(text)
        } else {
            self.write(&format!("{text}\n"))
        }
    }

    /// Prints a status line as ksqlDB's CLI does, without corrupting JSON output.
    pub(crate) fn print_status(&mut self, text: &str) -> io::Result<()> {
        if self.format != Format::Json || self.is_ksql {
            self.line(text)
        } else {
            self.notice(text)
        }
    }

    pub(crate) fn notice(&mut self, text: &str) -> io::Result<()> {
        if self.session.quiet() {
            Ok(())
        } else {
            self.warn(text)
        }
    }

    /// Prints a line to stderr, after flushing pending rows.
    pub(crate) fn warn(&mut self, text: &str) -> io::Result<()> {
        self.flush()?;
        self.session.warn(text);
        Ok(())
    }

    pub(crate) fn json(&mut self, value: &Cell) -> io::Result<()> {
        self.line(&cell::format_json(value, self.is_ksql.then_some(0)))
    }

    fn color(&self) -> bool {
        self.session.color() && self.spool.is_none()
    }

    pub(crate) fn table(&mut self, headings: &[&str], rows: &[Vec<String>]) -> io::Result<()> {
        let text = match self.format {
            Format::Table => Grid::new(
                headings
                    .iter()
                    .map(|heading| ((*heading).to_owned(), false)),
            )
            .draw(rows, self.session.width(), self.color()),
            Format::Csv => std::iter::once(csv_of_texts(headings))
                .chain(rows.iter().map(|row| csv_of_texts(row)))
                .collect(),
            _ => grid::ksql_table(headings, rows, self.session.width().unwrap_or(PIPE_WIDTH)),
        };
        self.write(&text)
    }

    fn cell_width(&self, columns: usize) -> usize {
        let shared = (self.session.width().unwrap_or(PIPE_WIDTH) / columns.max(1))
            .saturating_sub(2)
            .max(5);
        if self.column_width > 0 {
            self.column_width
        } else {
            shared
        }
    }

    /// Starts printing a query result. `header` is the server's response header, if any.
    pub(crate) fn begin(
        &mut self,
        schema: &LogicalSchema,
        header: Option<&Cell>,
    ) -> io::Result<()> {
        let names: Vec<String> = schema
            .columns
            .iter()
            .map(|column| column.name.to_string())
            .collect();

        // A continuous query begins again when the type of a column changes.
        if self.rows.as_ref().is_some_and(|rows| rows.names == names) {
            return Ok(());
        }

        match (self.format, header) {
            (Format::Plain, _) => self.write(&grid::ksql_heading(
                &names,
                self.cell_width(names.len()),
                self.overflow,
            ))?,
            (Format::Csv, _) => self.write(&csv_of_texts(&names))?,
            (Format::Json, Some(header)) if self.is_ksql => self.json(header)?,
            _ => {}
        }

        let grid = Grid::new(
            schema
                .columns
                .iter()
                .map(|column| (column.name.to_string(), column.sql_type.is_number())),
        );
        self.rows = Some(CurrentResult {
            names,
            grid,
            waiting: Vec::new(),
            count: 0,
        });
        Ok(())
    }

    /// Prints a row. Returns false if the caller should stop sending rows.
    pub(crate) fn row(&mut self, mut cells: Vec<Cell>, is_tombstone: bool) -> io::Result<bool> {
        let width = self.cell_width(cells.len());
        let Some(rows) = &mut self.rows else {
            return Ok(true);
        };

        rows.count += 1;
        let wants_more = self.row_limit.is_none_or(|limit| rows.count < limit);

        if is_tombstone && self.format != Format::Json {
            cells
                .iter_mut()
                .filter(|cell| cell.is_null())
                .for_each(|cell| *cell = Cell::String("<TOMBSTONE>".into()));
        }

        let texts = || cells.iter().map(cell::text).collect::<Vec<_>>();
        match self.format {
            Format::Plain => self.write(&grid::ksql_row(&texts(), width, self.overflow))?,
            Format::Table => {
                rows.waiting.push(texts());
                if rows.waiting.len() == BATCH_ROWS {
                    self.flush()?;
                }
            }
            Format::Csv => self.write(&(csv_line(&cells) + "\n"))?,
            Format::Json => {
                let mut members = if self.is_ksql {
                    vec![("columns".into(), Cell::Array(cells))]
                } else {
                    rows.names
                        .iter()
                        .map(|name| name.clone().into())
                        .zip(cells)
                        .collect()
                };

                let mark = if self.is_ksql {
                    "tombstone"
                } else {
                    "@tombstone"
                };
                members.extend(is_tombstone.then(|| (mark.into(), Cell::Bool(true))));
                self.json(&Cell::Object(members.into()))?;
            }
        }

        Ok(wants_more)
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        let width = self.session.width();
        let color = self.color();
        if let Some(rows) = self.rows.as_mut().filter(|rows| !rows.waiting.is_empty()) {
            let text = rows
                .grid
                .draw(&std::mem::take(&mut rows.waiting), width, color);
            self.write(&text)?;
        }
        self.session.out.flush()
    }

    /// Finishes a statement's output, on success or failure.
    pub(crate) fn end(&mut self) -> io::Result<()> {
        self.flush()?;
        if let Some(mut rows) = self.rows.take().filter(|_| self.format == Format::Table) {
            if rows.count == 0 {
                self.write(&rows.grid.draw(&[], self.session.width(), self.color()))?;
            }
            if !self.session.quiet() {
                self.session.out.flush()?;
                writeln!(
                    self.session.err,
                    "({} {})",
                    rows.count,
                    if rows.count == 1 { "row" } else { "rows" }
                )?;
            }
        }
        self.session.out.flush()
    }
}
