//! `--input csv` sends each row as a JSON object whose field names come from the header or from
//! `--columns`.
//!
//! Invariant: cells are never dropped or shifted, and no row is skipped as a title unless
//! `--header-line` says so. An ambiguous row fails with its line number.

use std::collections::HashSet;
use std::sync::Arc;

use anyhow::{Context, bail};
use csv::{ByteRecord, Reader, ReaderBuilder};
use ottla_schema::Schema;
use ottla_wire::common::text;
use parking_lot::Mutex;

use super::csv_header::{Header, looks_like_data};
use super::csv_preamble::{self, Row};
use super::csv_separator::{self, UNIT_SEPARATOR};
use super::stream::{Item, Stream};
use crate::console_producer::input::reject_nul;

/// How many rows below the header are searched for better column names.
const PREAMBLE_ROWS: usize = 20;

/// What the user has said about the layout.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) separator: Option<u8>,
    pub(super) header_line: Option<u64>,
    /// The names of the columns, with commas between them.
    pub(super) columns: Option<String>,
    /// The unnamed columns that have a value. Clones share this, so that after validation the
    /// first rows of a file have the same fields as the last.
    pub(super) used_columns: Arc<Mutex<HashSet<usize>>>,
}

/// Reads the header, and queues a JSON record for each data row.
pub(super) fn split(
    stream: &mut Stream,
    settings: &Settings,
    key_field: Option<&str>,
    schema: Option<&dyn Schema>,
) -> anyhow::Result<()> {
    stream.size_advice = "check for an unclosed quote, or raise the limit with --command-property";
    let declared = skip_to_table(stream, settings.header_line)?;
    let named_separator = settings.separator.or(declared);
    let column_count = settings
        .columns
        .as_ref()
        .map(|names| names.split(',').count());
    let separator = match (named_separator, column_count) {
        (Some(separator), _) => separator,
        (None, Some(1)) => UNIT_SEPARATOR,
        (None, Some(_)) => csv_separator::of_first_row(stream, column_count)?.unwrap_or(b','),
        (None, None) => {
            csv_separator::of_first_row(stream, column_count)?.unwrap_or(UNIT_SEPARATOR)
        }
    };

    let mut rows = Rows {
        reader: ReaderBuilder::new()
            .delimiter(separator)
            .has_headers(false)
            .flexible(true)
            .from_reader(stream),
        parsed: ByteRecord::new(),
        trimmed_columns: Vec::new(),
        // Without a header, the first row does not decide which columns are trimmed.
        is_past_header: settings.columns.is_some() && settings.header_line.is_none(),
        possible_title: None,
    };

    let mut row = Row::default();
    if !rows.next(&mut row)? {
        if let Some(line) = settings.header_line {
            bail!("the input ends before --header-line {line}");
        }
        return Ok(());
    }
    let line = row.line;
    let is_header_assumed = settings.header_line.is_none() && settings.columns.is_none();
    rows.is_past_header = true;
    rows.possible_title = (is_header_assumed && named_separator.is_none()).then_some(line);

    let first_row = row.clone();
    let mut names: Vec<&str> = first_row.cells.iter().collect();
    let mut origin = format!("the header on line {line}");
    let mut has_header = true;
    // A header that has the key's column is confirmed by it.
    let is_header_doubtful = is_header_assumed && key_field.is_none();
    if let Some(columns) = &settings.columns {
        names = columns.split(',').map(str::trim).collect();
        origin = "--columns".to_owned();
        has_header = settings.header_line.is_some() || first_row.cells == names;
    } else if is_header_doubtful && looks_like_data(&row.cells) {
        bail!(
            "line {line} looks like data, not column names; name the columns with --columns, or \
             give the header's line with --header-line, even if it is this one"
        );
    }

    let header = Header::new(&names, origin, key_field, schema)?;
    let used_columns = &mut settings.used_columns.lock();
    if !has_header {
        header.push_record(rows.reader.get_mut(), &row, used_columns)?;
    }

    // A spreadsheet pads its title to the width of the table, while pandas writes an unnamed index
    // before a single column.
    let is_series = first_row.cells.len() == 2 && first_row.cells[0].is_empty();
    let has_one_name = is_header_doubtful && first_row.filled_cells() == 1 && !is_series;
    let mut first_rows = is_header_doubtful.then(|| vec![first_row.clone()]);

    while rows.next(&mut row)? {
        let stream = &mut **rows.reader.get_mut();
        if has_one_name && row.filled_cells() > 1 {
            return Err(title_error(stream, first_row.line, row.line));
        }

        if has_header && row.cells.len() > 1 && row.cells == first_row.cells {
            let notice = format!("skipped the repeated header on line {}", row.line);
            stream.push(Item::Warning(notice));
        } else if let Err(error) = header.push_record(stream, &row, used_columns) {
            // A table that is wider than its preamble fails here.
            if first_rows.is_some() && first_row.is_label() {
                stream.discard_queued();
            }
            return Err(error);
        }

        // A read passes the queued records on, so the rows are judged before each one.
        if let Some(seen) = &mut first_rows {
            seen.push(row.clone());
            if seen.len() > PREAMBLE_ROWS || !stream.has_whole_line() {
                reject_preamble(stream, seen)?;
            }
        }
        first_rows.take_if(|seen| seen.len() > PREAMBLE_ROWS);
    }
    reject_preamble(rows.reader.get_mut(), &first_rows.unwrap_or_default())
}

fn reject_preamble(stream: &mut Stream, first_rows: &[Row]) -> anyhow::Result<()> {
    let Some(line) = csv_preamble::header_below(first_rows) else {
        return Ok(());
    };

    stream.discard_queued();
    let first = first_rows[0].line;
    bail!(
        "line {first} looks like a preamble, and line {line} like the header; add --header-line \
         {line}, or --header-line {first} if that is the header"
    )
}

/// Skips Excel's `sep=` line, PowerShell's `#TYPE` line and the lines before `header_line`. Returns
/// the separator that the file declares.
fn skip_to_table(stream: &mut Stream, header_line: Option<u64>) -> anyhow::Result<Option<u8>> {
    let declared = csv_separator::take_declared(stream)?;
    // The magic numbers of ZIP (`.xlsx`) and of OLE (`.xls`).
    if let [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] = stream.pending() {
        bail!("the input is a workbook or ZIP archive; save the sheet as CSV");
    }

    if stream.pending().starts_with(b"```") {
        bail!("the input is a Markdown code block; remove the lines with ```");
    }

    if header_line.is_none() && stream.pending().starts_with(b"#TYPE ") {
        while !matches!(stream.peek(0)?, None | Some(b'\r' | b'\n')) {
            stream.consume(1);
        }
    }
    while header_line.is_some_and(|line| stream.line < line) && stream.peek(0)?.is_some() {
        stream.consume(1);
    }
    while matches!(stream.peek(0)?, Some(b'\r' | b'\n')) {
        stream.consume(1);
    }
    Ok(declared)
}

fn title_error(stream: &mut Stream, first_line: u64, line: u64) -> anyhow::Error {
    // A file of one column may have failed far below its first rows, which were then right.
    if line <= first_line + PREAMBLE_ROWS as u64 {
        stream.discard_queued();
    }

    anyhow::anyhow!(
        "cannot tell whether line {first_line} is a title or the header, because line {line} has \
         other columns; set the header's line with --header-line, or quote a cell that contains \
         a separator"
    )
}

struct Rows<'a> {
    reader: Reader<&'a mut Stream>,
    parsed: ByteRecord,
    /// Which columns to trim. Spaces are kept unless the column's header is padded too.
    trimmed_columns: Vec<bool>,
    is_past_header: bool,
    /// The line from which the separator was taken, until another row has that separator too.
    possible_title: Option<u64>,
}

impl Rows<'_> {
    /// Reads the next row that is not blank. Returns false at the end of the input.
    fn next(&mut self, row: &mut Row) -> anyhow::Result<bool> {
        let next_line = self.reader.get_ref().line;
        let cells = &mut row.cells;

        loop {
            let start = self.reader.position().byte();
            if !self.reader.read_byte_record(&mut self.parsed)? {
                return Ok(false);
            }

            let length = usize::try_from(self.reader.position().byte() - start)?;
            let stream = self.reader.get_mut();
            // Skip leading line breaks, so that `line` is where the row itself starts.
            let breaks = stream.pending()[..length]
                .iter()
                .take_while(|byte| matches!(byte, b'\r' | b'\n'))
                .count();
            stream.consume(breaks);
            let line = stream.line;
            let length = length - breaks;

            // DOS programs end a file with Ctrl-Z.
            let is_empty = |cell: &[u8]| matches!(cell.trim_ascii(), [] | [0x1a]);
            let is_blank = self.parsed.iter().all(is_empty);
            if let Some(first_line) = self.possible_title.filter(|_| !is_blank) {
                if self.parsed.len() > 1 {
                    self.possible_title = None;
                } else if !csv_separator::in_row(stream, 0)?.0.is_empty() {
                    return Err(title_error(stream, first_line, line));
                }
            }

            reject_nul(self.parsed.as_slice(), line)?;
            let mut raw = &stream.pending()[..length];

            cells.clear();
            if !self.is_past_header {
                self.trimmed_columns.clear();
            }
            for (column, cell) in (1_usize..).zip(&self.parsed) {
                let is_quoted = raw.starts_with(b"\"");
                let invalid = || {
                    format!(
                        "line {line}, column {column}: unclosed or misplaced quote; write a quote \
                         inside a cell as \"\", or set the separator with --delimiter"
                    )
                };
                let cell = check_cell_quotes(cell, &mut raw).with_context(invalid)?;
                // Concatenated files have a byte order mark in the middle.
                let cell = text::without_mark(stream.encoding.validate(cell, line)?);

                if !self.is_past_header {
                    self.trimmed_columns
                        .push(!is_quoted && cell.trim().len() < cell.len());
                }
                let kept = if self.trimmed_columns.get(column - 1) == Some(&true) && !is_quoted {
                    cell.trim()
                } else {
                    cell
                };
                if kept.starts_with('"') && !is_quoted {
                    bail!(
                        "line {line}, column {column}: remove the space before the opening quote"
                    );
                }
                cells.push_field(kept);
            }

            row.has_line_end = matches!(stream.pending()[..length], [.., b'\r' | b'\n']);
            stream.consume(length);
            if !is_blank {
                row.line = line;
                row.follows_blank_line = line > next_line;
                return Ok(true);
            }
        }
    }
}

/// Checks the quotes of a parsed cell in its source text, and advances `raw` to the next cell. The
/// csv crate accepts any quoting, so an unclosed quote would silently swallow the rows after it.
/// Returns the cell's content, or `None` if its quoting is invalid.
fn check_cell_quotes<'a>(cell: &'a [u8], raw: &mut &[u8]) -> Option<&'a [u8]> {
    // `length` is the size of the content, and `quotes` counts the quotes that the parser removed.
    let mut length = cell.len();
    let mut quotes = 0;
    if let Some(mut rest) = raw.strip_prefix(b"\"") {
        length = 0;
        quotes = 2;
        loop {
            let at = memchr::memchr(b'"', rest)?;
            length += at;
            let Some(after) = rest[at..].strip_prefix(b"\"\"") else {
                break;
            };
            rest = after;
            length += 1;
            quotes += 1;
        }
    }

    *raw = raw.get(cell.len() + quotes + 1..).unwrap_or_default();
    // Only whitespace may follow the closing quote.
    let (content, after) = cell.split_at_checked(length)?;
    after.trim_ascii().is_empty().then_some(content)
}
