//! Detects the separator of a CSV file and the title rows above its header, from its first lines.

use std::cmp::Reverse;
use std::io::Read;

use anyhow::bail;
use csv::{ByteRecord, Reader, ReaderBuilder};
use ottla_wire::internal::SharedSort;

use super::stream::Stream;

const SEPARATORS: [u8; 4] = *b",;\t|";
/// How many non-empty lines are examined.
const SAMPLE_LINES: usize = 20;

/// The user's overrides for CSV layout detection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) separator: Option<u8>,
    pub(super) header_line: Option<u64>,
}

#[derive(Clone, Copy)]
pub(super) struct Layout {
    pub(super) separator: u8,
    /// The number of non-blank rows above the header.
    pub(super) title_rows: usize,
    /// Whether the first title row could also be the header.
    is_ambiguous: bool,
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

/// Skips Excel's `sep=` line and the lines before `--header-line`, and detects the layout.
pub(super) fn detect(
    stream: &mut Stream,
    settings: Settings,
    key_field: Option<&str>,
) -> anyhow::Result<Layout> {
    // Read enough bytes to recognize the longest form of the declaration.
    stream.peek("\"sep=;\"".len())?;
    let (declared, length) = match *stream.pending() {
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

    while settings.header_line.is_some_and(|line| stream.line < line) && stream.peek(0)?.is_some() {
        stream.consume(1);
    }
    while matches!(stream.peek(0)?, Some(b'\r' | b'\n')) {
        stream.consume(1);
    }

    let first_line = stream.line;
    let sample = sample(stream)?;
    let candidates = settings
        .separator
        .or(declared)
        .map_or(SEPARATORS.to_vec(), |separator| vec![separator]);
    let may_be_title = |row: &ByteRecord| {
        settings.header_line.is_none()
            && filled_cells(row) == 1
            && row
                .iter()
                .all(|cell| Some(cell) != key_field.map(str::as_bytes))
    };

    let mut layouts: Vec<_> = candidates
        .iter()
        .filter_map(|separator| score_separator(sample, *separator, &may_be_title))
        .collect();
    layouts.shared_sort_by_key(|(score, _)| Reverse(*score));

    match layouts[..] {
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
            let unused = candidates
                .iter()
                .find(|separator| settings.header_line.is_some() && !sample.contains(separator));
            Ok(Layout {
                separator: *unused.unwrap_or(&candidates[0]),
                title_rows: 0,
                is_ambiguous: false,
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
    may_be_title: &dyn Fn(&ByteRecord) -> bool,
) -> Option<((usize, usize), Layout)> {
    let rows: Vec<ByteRecord> = reader(sample, separator)
        .into_byte_records()
        .flatten()
        .filter(|row| filled_cells(row) > 0)
        .collect();

    let title_rows = rows.iter().position(|row| !may_be_title(row)).unwrap_or(0);
    let table = &rows[title_rows..];
    let width = table.first()?.len();
    let matching_rows = table.iter().filter(|row| row.len() == width).count();

    // Do not mistake a one-column file with stray separators for a title followed by a table.
    let is_table = title_rows == 0 || (matching_rows > 1 && 2 * matching_rows > table.len());
    let is_ambiguous = title_rows > 0 && !is_clearly_title(&rows[0], table);
    let layout = Layout {
        separator,
        title_rows,
        is_ambiguous,
    };
    (width > 1 && is_table).then_some(((matching_rows, width), layout))
}

/// Returns whether `title` is clearly not the header: either it is padded with separators, as in
/// spreadsheets, or the next row looks like column names rather than data.
fn is_clearly_title(title: &ByteRecord, table: &[ByteRecord]) -> bool {
    let first_filled = |row: &ByteRecord| row.iter().position(|cell| !cell.trim_ascii().is_empty());
    let has_digits = |row: &ByteRecord| row.as_slice().iter().any(u8::is_ascii_digit);
    let is_padded = title.len() > 1 && first_filled(title) <= first_filled(&table[0]);
    is_padded || (!has_digits(&table[0]) && table[1..].iter().all(has_digits))
}
