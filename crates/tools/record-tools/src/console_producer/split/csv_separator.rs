//! Finds the separator of a CSV file for which `--delimiter` names none.
//!
//! Invariant: it is declared by Excel's `sep=` line, or occurs in the first row outside quotes. If
//! that leaves several, the file is rejected.

use std::io;

use anyhow::bail;

use super::stream::Stream;

const SEPARATORS: [u8; 4] = *b",;\t|";
/// Stands in for the separator of a file with one column. Text does not contain it.
pub(super) const UNIT_SEPARATOR: u8 = 0x1f;

/// Consumes Excel's `sep=` line, and returns the separator that it declares.
pub(super) fn take_declared(stream: &mut Stream) -> io::Result<Option<u8>> {
    // Read enough bytes to recognize the longest form of the declaration.
    stream.peek("\"sep=;\"".len())?;
    let (separator, length) = match *stream.pending() {
        [b's', b'e', b'p', b'=', separator, ..] | [b'S', b'E', b'P', b'=', separator, ..] => {
            (separator, 5)
        }
        [b'"', b's', b'e', b'p', b'=', separator, b'"', ..] => (separator, 7),
        _ => return Ok(None),
    };

    stream.consume(length);
    Ok(Some(separator))
}

/// Returns the separator of the next row, or `None` if that has one column. `column_count` is the
/// number of names in `--columns`.
pub(super) fn of_first_row(
    stream: &mut Stream,
    column_count: Option<usize>,
) -> anyhow::Result<Option<u8>> {
    let (found, end) = in_row(stream, 0)?;
    let candidates: Vec<u8> = SEPARATORS
        .into_iter()
        .filter(|separator| found.contains(separator))
        .collect();
    let [one, other, ..] = candidates[..] else {
        return Ok(candidates.first().copied());
    };

    // A name such as `price, net` has another separator, but the rows do not repeat it.
    let (next, _) = in_row(stream, end)?;
    let count = |row: &[u8], separator| memchr::memchr_iter(separator, row).count();
    let mut fitting = candidates.into_iter().filter(|separator| {
        let expected = column_count.unwrap_or(count(&next, *separator) + 1);
        count(&found, *separator) + 1 == expected
    });

    match (fitting.next(), fitting.next()) {
        (Some(separator), None) => Ok(Some(separator)),
        _ => bail!(
            "cannot tell whether '{}' or '{}' separates the columns of line {}; choose one with \
             --delimiter, or skip a title with --header-line",
            one.escape_ascii(),
            other.escape_ascii(),
            stream.line
        ),
    }
}

/// Returns the usual separators that are outside quotes in the first row with text after the
/// position `start`, and the end of that row. It consumes nothing.
pub(super) fn in_row(stream: &mut Stream, start: usize) -> io::Result<(Vec<u8>, usize)> {
    let mut found = Vec::new();
    let mut at = start;
    let mut has_text = false;
    let mut is_quoted = false;
    // A quote is special only at the start of a cell, or as the second half of `""`.
    let mut may_open_quote = true;

    while let Some(byte) = stream.peek(at)? {
        match byte {
            b'"' if is_quoted || may_open_quote => {
                is_quoted = !is_quoted;
                may_open_quote = true;
            }
            _ if is_quoted => {}
            b'\r' | b'\n' if has_text => break,
            b'\r' | b'\n' => {
                found.clear();
                may_open_quote = true;
            }
            _ => {
                may_open_quote = SEPARATORS.contains(&byte);
                found.extend(may_open_quote.then_some(byte));
            }
        }
        has_text |= !byte.is_ascii_whitespace();
        at += 1;
    }
    Ok((found, at))
}
