//! Detects the separator of a CSV file and the title rows above its header, from its first lines.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::io::Read;
use std::sync::Arc;

use anyhow::bail;
use csv::{ByteRecord, Reader, ReaderBuilder};
use parking_lot::Mutex;

use super::stream::Stream;

const SEPARATORS: [u8; 4] = *b",;\t|";
/// How many non-empty lines are examined.
const SAMPLE_LINES: usize = 20;
/// How many rows decide whether a table has row names, as in R's `read.table`.
const ROW_NAME_SAMPLE: usize = 5;

/// The user's overrides for CSV layout detection.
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

#[derive(Clone, Copy, Default)]
pub(super) struct Layout {
    pub(super) separator: u8,
    /// The number of non-blank rows above the header.
    pub(super) title_rows: usize,
    /// Whether the first title row could also be the header.
    is_ambiguous: bool,
    /// Whether the header lacks a cell above the first column, as R's `write.table` writes it.
    pub(super) has_row_names: bool,
    /// The index of a row after the header that looks more like column names than the header does.
    pub(super) likely_header: Option<usize>,
}

pub(super) fn reader<R: Read>(input: R, separator: u8) -> Reader<R> {
    ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(input)
}

pub(super) fn filled_cells(row: &ByteRecord) -> usize {
    row.iter()
        .filter(|cell| !cell.trim_ascii().is_empty())
        .count()
}

/// Skips Excel's `sep=` line, PowerShell's `#TYPE` line and the lines before `--header-line`, and
/// detects the layout.
pub(super) fn detect(
    stream: &mut Stream,
    settings: &Settings,
    key_field: Option<&str>,
) -> anyhow::Result<Layout> {
    // Read enough bytes to recognize the longest form of the declaration.
    stream.peek("\"sep=;\"".len())?;
    let (declared, length) = match *stream.pending() {
        // The magic numbers of ZIP (`.xlsx`) and of OLE (`.xls`).
        [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => {
            bail!("the input is a workbook or ZIP archive; save the sheet as CSV")
        }
        [b's', b'e', b'p', b'=', separator, ..] | [b'S', b'E', b'P', b'=', separator, ..] => {
            (Some(separator), 5)
        }
        [b'"', b's', b'e', b'p', b'=', separator, b'"', ..] => (Some(separator), 7),
        _ => (None, 0),
    };
    stream.consume(length);

    // Above a single column, this line would be taken for the header.
    if settings.header_line.is_none() && stream.pending().starts_with(b"#TYPE ") {
        while !matches!(stream.peek(0)?, None | Some(b'\r' | b'\n')) {
            stream.consume(1);
        }
    }

    while settings.header_line.is_some_and(|line| stream.line < line) && stream.peek(0)?.is_some() {
        stream.consume(1);
    }
    while matches!(stream.peek(0)?, Some(b'\r' | b'\n')) {
        stream.consume(1);
    }

    let first_line = stream.line;
    let sample = sample(stream)?;
    // R separates its quoted names with spaces by default.
    let between_quotes: Vec<&[u8]> = sample.splitn(4, |byte| *byte == b'"').collect();
    let space = matches!(between_quotes[..], [b"", _, b" ", _]).then_some(b' ');
    let candidates = settings
        .separator
        .or(declared)
        .or(space)
        .map_or(SEPARATORS.to_vec(), |separator| vec![separator]);

    let mut layouts: Vec<_> = candidates
        .iter()
        .filter_map(|separator| score_separator(sample, *separator, settings, key_field))
        .collect();
    layouts.sort_by_key(|(score, _)| Reverse(*score));

    match layouts[..] {
        // Two separators give equally many matching rows.
        [((best, _), one), ((second, _), other), ..] if best == second => {
            let [one, other] = [one, other].map(|layout| layout.separator.escape_ascii());
            bail!(
                "cannot tell whether '{one}' or '{other}' separates the columns; choose one with \
                 --delimiter"
            )
        }
        [(_, layout), ..] if layout.is_ambiguous && key_field.is_none() => {
            bail!(
                "cannot tell whether line {first_line} is a title or the header; set the header's \
                 line with --header-line"
            )
        }
        [(_, layout), ..] => Ok(layout),
        // The file has a single column. If the user has confirmed that header, cells may have
        // commas.
        [] => {
            let is_confirmed = settings.header_line.is_some() || settings.columns.is_some();
            let unused = candidates
                .iter()
                .find(|separator| is_confirmed && !sample.contains(separator));
            Ok(Layout {
                separator: *unused.unwrap_or(&candidates[0]),
                ..Layout::default()
            })
        }
    }
}

/// Returns the first lines without consuming them.
fn sample(stream: &mut Stream) -> anyhow::Result<&[u8]> {
    let mut length = 0;
    let mut lines = 0;
    let mut was_break = true;

    while lines < SAMPLE_LINES
        && (length < stream.pending().len() || !stream.is_full())
        && let Some(byte) = stream.peek(length)?
    {
        let is_break = matches!(byte, b'\r' | b'\n');
        // A run of line breaks ends one line, so empty lines do not count.
        lines += usize::from(is_break && !was_break);
        length += 1;
        was_break = is_break;
    }
    Ok(&stream.pending()[..length])
}

/// Rates a separator by the number of rows that are as wide as the header, and then by that width.
/// Returns `None` if it does not produce a table.
fn score_separator(
    sample: &[u8],
    separator: u8,
    settings: &Settings,
    key_field: Option<&str>,
) -> Option<((usize, usize), Layout)> {
    let rows: Vec<ByteRecord> = reader(sample, separator)
        .into_byte_records()
        .flatten()
        .filter(|row| filled_cells(row) > 0)
        .collect();

    let has_key = |row: &ByteRecord| {
        row.iter()
            .any(|cell| Some(cell) == key_field.map(str::as_bytes))
    };
    let may_have_title = settings.header_line.is_none() && settings.columns.is_none();
    let may_be_title = |row| may_have_title && filled_cells(row) == 1 && !has_key(row);
    let mut title_rows = rows.iter().position(|row| !may_be_title(row)).unwrap_or(0);
    let mut is_ambiguous = title_rows > 0 && !is_clearly_title(&rows[0], &rows[title_rows..]);

    // pandas and R write the header of a single column after an empty cell for the index.
    if is_ambiguous && rows[0].len() > 1 && !has_key(&rows[title_rows]) {
        title_rows = 0;
        is_ambiguous = false;
    }

    let table = &rows[title_rows..];
    let has_row_names = has_row_names(sample, separator, table);
    let width = match &settings.columns {
        Some(columns) => {
            let widest = table.iter().map(ByteRecord::len).max()?;
            widest.min(columns.split(',').count())
        }
        None => table.first()?.len() + usize::from(has_row_names),
    };
    let matching_rows = table.iter().filter(|row| row.len() == width).count();

    // Do not mistake a one-column file with stray separators for a title followed by a table.
    let is_table = title_rows == 0 || (matching_rows > 1 && 2 * matching_rows > table.len());
    let layout = Layout {
        separator,
        title_rows,
        is_ambiguous,
        has_row_names,
        likely_header: likely_header(table).filter(|_| may_have_title),
    };
    (width > 1 && is_table).then_some(((matching_rows, width), layout))
}

/// Returns whether each row starts with a name for which the header has no cell. A separator in an
/// unquoted cell also widens a row, so this needs R's quotes, or tabs, which cells rarely contain.
fn has_row_names(sample: &[u8], separator: u8, table: &[ByteRecord]) -> bool {
    let [header, rows @ ..] = table else {
        return false;
    };
    let rows = &rows[..rows.len().min(ROW_NAME_SAMPLE)];

    let is_quoted = |row: &ByteRecord| {
        let start = row.position().map_or(0, |at| at.byte() as usize);
        sample[start..].trim_ascii_start().starts_with(b"\"")
    };
    let has_tabs = separator == b'\t' && header.len() > 1;
    let has_name = |row: &ByteRecord| {
        row.len() == header.len() + 1 && (has_tabs || (is_quoted(header) && is_quoted(row)))
    };

    // Rows are also wider if they end with a separator, or if the first line is a preamble.
    rows.iter().all(has_name)
        && rows.iter().any(|row| !row[header.len()].is_empty())
        && !starts_with_names(rows)
}

/// Finds the column names below a preamble that is as wide as the table. Such a preamble has a date
/// or a number, or is padded with empty cells, and the names are the last row without digits.
fn likely_header(table: &[ByteRecord]) -> Option<usize> {
    let (first, rows) = table.split_first()?;
    let is_preamble = has_digits(first) || filled_cells(first) < first.len();
    let index = rows.iter().rposition(|row| !has_digits(row))?;

    // Most rows of a table with few numbers lack digits.
    let has_data = rows.len() - index > index + 2;
    let are_names =
        rows[index] != *first && filled_cells(&rows[index]) == rows[index + 1..].first()?.len();
    (is_preamble && has_data && are_names).then_some(index)
}

/// Returns whether `title` is clearly not the header: either it is padded with separators, as in
/// spreadsheets, or the next row looks like column names rather than data.
fn is_clearly_title(title: &ByteRecord, table: &[ByteRecord]) -> bool {
    let first_filled = |row: &ByteRecord| row.iter().position(|cell| !cell.trim_ascii().is_empty());
    let ends_with_separator = title[title.len() - 1].trim_ascii().is_empty();
    let is_padded =
        ends_with_separator || (title.len() > 1 && first_filled(title) <= first_filled(&table[0]));
    is_padded || starts_with_names(table)
}

/// Returns whether the first row is the only one without digits.
fn starts_with_names(table: &[ByteRecord]) -> bool {
    !has_digits(&table[0]) && table[1..].iter().all(has_digits)
}

fn has_digits(row: &ByteRecord) -> bool {
    row.as_slice().iter().any(u8::is_ascii_digit)
}
