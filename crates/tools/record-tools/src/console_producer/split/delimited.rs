//! Splits input at `--delimiter`.

use std::io::Read;

use anyhow::anyhow;
use ottla_cli::exit::Usage;
use ottla_wire::common::text::Encoding;
use regex::bytes::Regex;

use super::json_values;
use super::stream::{Item, Stream};
use crate::readable;

#[derive(Clone, Debug)]
pub(super) struct Delimiter {
    pattern: Regex,
    longest_match: usize,
    /// False for a delimiter such as NUL, which suggests binary records that must not be altered.
    is_text: bool,
}

impl Delimiter {
    pub(super) fn new(bytes: &[u8]) -> Result<Delimiter, Usage> {
        let is_text = readable::as_text(bytes).is_some();
        let accepts_crlf = is_text && !bytes.contains(&b'\r');
        let escaped = |byte: &u8| {
            if *byte == b'\n' && accepts_crlf {
                r"\r?\n".to_owned()
            } else {
                format!(r"\x{byte:02x}")
            }
        };
        let expression: String = bytes.iter().map(escaped).collect();
        let pattern = Regex::new(&format!("(?-u){expression}"))
            .ok()
            .filter(|_| (1..=256).contains(&bytes.len()))
            .ok_or_else(|| Usage::new("--delimiter takes 1 to 256 bytes; write NUL as '\\0'"))?;

        Ok(Delimiter {
            pattern,
            // Each `\n` may also match `\r\n`.
            longest_match: 2 * bytes.len(),
            is_text,
        })
    }

    /// Converts text with a byte order mark or a named encoding, and leaves other input unchanged.
    pub(super) fn decoded(&self, input: impl Read + 'static, encoding: Encoding) -> Box<dyn Read> {
        if self.is_text || !encoding.is_utf8() {
            Box::new(encoding.reader(input))
        } else {
            Box::new(input)
        }
    }

    pub(super) fn split(&self, stream: &mut Stream, key_field: Option<&str>) -> anyhow::Result<()> {
        stream.size_advice = "check --delimiter, or raise the limit with --command-property";
        let mut search_from = 0;

        loop {
            if let Some(found) = self.pattern.find_at(stream.pending(), search_from) {
                let found = found.range();
                push(stream, found.start, key_field)?;
                stream.consume(found.end);
                search_from = 0;
                continue;
            }

            // A delimiter may begin in the last bytes and end in those that are read next.
            search_from = stream.pending().len().saturating_sub(self.longest_match);
            if !stream.fill()? {
                break;
            }
        }

        // Editors and `echo` end text with a line break, which is not part of the last record.
        let length = match stream.pending() {
            [last @ .., b'\r', b'\n'] | [last @ .., b'\n'] if self.is_text => last.len(),
            last => last.len(),
        };
        if length > 0 {
            push(stream, length, key_field)
        } else {
            Ok(())
        }
    }
}

/// Queues the next `length` bytes as a record. With a key field, blank records are skipped.
fn push(stream: &mut Stream, length: usize, key_field: Option<&str>) -> anyhow::Result<()> {
    let number = stream.line;
    let value = stream.pending()[..length].to_vec();
    if key_field.is_some() && value.trim_ascii().is_empty() {
        return Ok(());
    }

    let key = key_field
        .map(|field| {
            json_values::extract_key(stream.text(length)?, field)
                .map_err(|reason| anyhow!("line {number}: {reason}"))
        })
        .transpose()?;
    stream.push(Item::Record { number, key, value });
    Ok(())
}
