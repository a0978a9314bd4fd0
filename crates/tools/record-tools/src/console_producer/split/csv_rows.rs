//! `--input csv` sends each row as a JSON object whose field names come from the header or from
//! `--columns`.
//!
//! Invariant: cells are never dropped or shifted. An ambiguous row fails with its line number.

use anyhow::{Context, bail};
use csv::{ByteRecord, Reader, StringRecord};
use ottla_cli::exit::excerpt;
use ottla_schema::Schema;
use ottla_wire::common::text;

use super::csv_header::{Header, is_number, looks_like_data};
use super::csv_layout::{self, Settings, filled_cells};
use super::stream::{Item, Stream};

/// Finds the header, and queues a JSON record for each data row.
pub(super) fn split(
    stream: &mut Stream,
    settings: &Settings,
    key_field: Option<&str>,
    schema: Option<&dyn Schema>,
) -> anyhow::Result<()> {
    stream.size_advice = "check for an unclosed quote, or raise the limit with --command-property";
    let layout = csv_layout::detect(stream, settings, key_field)?;
    let mut rows = Rows {
        reader: csv_layout::reader(stream, layout.separator),
        parsed: ByteRecord::new(),
        trimmed_columns: Vec::new(),
        // Without a header, the first row does not decide which columns are trimmed.
        is_past_header: settings.columns.is_some() && settings.header_line.is_none(),
    };

    let mut cells = StringRecord::new();
    for _ in 0..layout.title_rows {
        let line = rows.next(&mut cells)?.unwrap_or_default();
        rows.push(Item::Warning(format!(
            "skipped the title on line {line}: '{}'",
            excerpt(cells.as_slice())
        )));
    }

    let Some(line) = rows.next(&mut cells)? else {
        if let Some(line) = settings.header_line {
            bail!("the input ends before --header-line {line}");
        }
        return Ok(());
    };
    rows.is_past_header = true;
    if layout.title_rows > 0 {
        let names = excerpt(cells.iter().collect::<Vec<_>>().join(", "));
        rows.push(Item::Warning(format!(
            "using line {line} as the header ({names}); --header-line selects another"
        )));
    }

    let first_row = cells.clone();
    let mut names: Vec<&str> = first_row.iter().collect();
    let mut origin = format!("the header on line {line}");
    let mut has_header = true;
    if let Some(columns) = &settings.columns {
        names = columns.split(',').map(str::trim).collect();
        origin = "--columns".to_owned();
        has_header = settings.header_line.is_some() || first_row == names;
    } else if layout.has_row_names {
        names.insert(0, "");
    } else if settings.header_line.is_none() && key_field.is_none() && looks_like_data(&cells) {
        let advice = format!("name the columns with --columns, or add --header-line {line}");
        // Whole numbers and text may be names, but a row of only fractions is data.
        let is_fraction = |cell: &&str| is_number(cell) && cell.contains('.');
        if !names.iter().all(is_fraction) {
            bail!("line {line} looks like data, not column names; {advice} if it is the header");
        }

        rows.push(Item::Warning(format!(
            "line {line} has only fractions, so it is sent as data; {advice} if it is the header"
        )));
        names.fill("");
        origin = format!("line {line}");
        has_header = false;
    }

    let mut header = Header::new(&names, origin, key_field, schema)?;
    let used_columns = &mut settings.used_columns.lock();
    if !has_header {
        header.push_record(rows.reader.get_mut(), &cells, line, used_columns)?;
    }

    // Only the last row can be a row of totals, so each row overwrites this.
    let mut totals_line = None;
    let header_line = line;
    let mut index = 0;
    while let Some(line) = rows.next(&mut cells)? {
        if has_header && layout.likely_header == Some(index) {
            rows.push(Item::Warning(format!(
                "line {line} looks like column names, but line {header_line} is used as the \
                 header; if that is a preamble, add --header-line {line}"
            )));
        }
        index += 1;

        totals_line = ["total", "totals", "grand total", "sum"]
            .iter()
            .any(|word| cells[0].eq_ignore_ascii_case(word))
            .then_some(line);

        if has_header && cells.len() > 1 && cells == first_row {
            let warning = format!("skipped the repeated header on line {line}");
            rows.push(Item::Warning(warning));
        } else {
            header.push_record(rows.reader.get_mut(), &cells, line, used_columns)?;
        }
    }

    if let Some(line) = totals_line {
        rows.push(Item::Warning(format!(
            "line {line} looks like a row of totals, and is sent as a record too"
        )));
    }
    Ok(())
}

struct Rows<'a> {
    reader: Reader<&'a mut Stream>,
    parsed: ByteRecord,
    /// Which columns to trim. Spaces are kept unless the column's header is padded too.
    trimmed_columns: Vec<bool>,
    is_past_header: bool,
}

impl Rows<'_> {
    fn push(&mut self, item: Item) {
        self.reader.get_mut().push(item);
    }

    /// Reads the next non-blank row and returns its starting line number.
    fn next(&mut self, cells: &mut StringRecord) -> anyhow::Result<Option<u64>> {
        loop {
            let start = self.reader.position().byte();
            if !self.reader.read_byte_record(&mut self.parsed)? {
                return Ok(None);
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

            if self.parsed.as_slice().contains(&0) {
                bail!(
                    "line {line} contains a NUL byte, so it is not text; save the file as CSV in \
                     UTF-8, or name its encoding with --encoding"
                );
            }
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
                         inside a cell as \"\""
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

            stream.consume(length);
            if filled_cells(&self.parsed) > 0 {
                return Ok(Some(line));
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
