//! Reads JSON records leniently: in an array, or spanning several lines.
//!
//! Invariant: the common case of one record per line is neither copied nor parsed here.

use ottla_cli::exit::Failure;
use ottla_wire::common::text::without_mark;

use crate::record_json::{self, ParsedRecord};

/// Parses all records in `text`. Fails if any is invalid or there are more than `max_records`.
///
/// `has_schema` says whether keys and values have a schema. The flags returned with each record say
/// whether its key and value are JSON to encode, rather than exported bytes.
pub fn read_all(
    text: &str,
    max_records: usize,
    has_schema: [bool; 2],
) -> Result<Vec<(ParsedRecord, [bool; 2])>, Failure> {
    let mut splitter = JsonRecordSplitter::default();
    let mut records = Vec::new();

    for (number, line) in (1..).zip(without_mark(text).lines()) {
        let not_a_record = || {
            Failure::new(format!("line {number} is not a record"))
                .advise("expected records like {\"key\":\"k\",\"value\":\"v\"}")
        };
        for (number, record) in splitter
            .feed_line(line.as_bytes(), number)
            .ok_or_else(not_a_record)?
        {
            if records.len() == max_records {
                return Err(
                    Failure::new(format!("there are more than {max_records} records"))
                        .advise("send them with 'ottla produce'"),
                );
            }

            let read = |by_schema| {
                record_json::read(&record, number, by_schema).map(|record| (record, by_schema))
            };
            // A key or value that was exported without its schema is read as stored bytes.
            let mut fallbacks =
                [[false, has_schema[1]], [has_schema[0], false], [false; 2]].into_iter();
            let parsed = read(has_schema).or_else(|error| {
                fallbacks
                    .find_map(|by_schema| read(by_schema).ok())
                    .ok_or(error)
            });
            records.push(parsed.map_err(|error| Failure::new(error.to_string()))?);
        }
    }

    splitter.finish().map_err(|failure| {
        Failure::new(failure.message).advise("check that the file is complete")
    })?;
    Ok(records)
}

/// Collects records that are spread over several lines or are items of a list.
#[derive(Debug, Default)]
pub(super) struct JsonRecordSplitter {
    /// The text of an incomplete record.
    text: Vec<u8>,
    /// The line on which the incomplete record began.
    line: u64,
    /// The current JSON nesting depth within the incomplete record.
    depth: usize,
    in_string: bool,
    is_escaped: bool,
    in_list: bool,
    /// Whether the incomplete record is too long, so that its text is dropped.
    is_too_long: bool,
}

impl JsonRecordSplitter {
    /// Returns whether the splitter is outside any record or array.
    pub(super) fn is_empty(&self) -> bool {
        self.depth == 0 && !self.in_list
    }

    pub(super) fn has_open_record(&self) -> bool {
        self.depth > 0
    }

    /// Like [`JsonRecordSplitter::feed_fragment`], but for a complete line.
    pub(super) fn feed_line(&mut self, line: &[u8], number: u64) -> Option<Vec<(u64, Vec<u8>)>> {
        let completed = self.feed_fragment(line, number)?;
        if self.depth > 0 && !self.is_too_long {
            self.text.push(b'\n');
        }
        Some(completed)
    }

    /// Drops the text of the incomplete record if it has more than `max_bytes`.
    pub(super) fn limit(&mut self, max_bytes: usize) {
        if self.text.len() > max_bytes {
            self.text = Vec::new();
            self.is_too_long = true;
        }
    }

    /// Feeds a full or partial line. Returns the completed records with their starting line
    /// numbers, or `None` on input that cannot start a record. Oversized records come back empty.
    pub(super) fn feed_fragment(
        &mut self,
        line: &[u8],
        number: u64,
    ) -> Option<Vec<(u64, Vec<u8>)>> {
        let mut completed = Vec::new();
        for &byte in line {
            if self.depth == 0 {
                match byte {
                    b'{' => {
                        self.line = number;
                        self.depth = 1;
                        self.text.push(byte);
                    }
                    b'[' if !self.in_list => self.in_list = true,
                    b']' if self.in_list => self.in_list = false,
                    b',' if self.in_list => {}
                    _ if byte.is_ascii_whitespace() => {}
                    _ => return None,
                }
                continue;
            }

            if !self.is_too_long {
                self.text.push(byte);
            }
            if self.is_escaped {
                self.is_escaped = false;
            } else if self.in_string {
                self.is_escaped = byte == b'\\';
                self.in_string = byte != b'"';
            } else {
                match byte {
                    b'"' => self.in_string = true,
                    b'{' | b'[' => self.depth += 1,
                    b'}' | b']' => self.depth -= 1,
                    _ => {}
                }
                if self.depth == 0 {
                    self.is_too_long = false;
                    completed.push((self.line, std::mem::take(&mut self.text)));
                }
            }
        }
        Some(completed)
    }

    /// Fails if the input ends inside a record or array, which suggests a truncated file.
    pub(super) fn finish(&self) -> Result<(), Failure> {
        if self.has_open_record() {
            Err(self.incomplete_record_error())
        } else if self.in_list {
            Err(Failure::new("the list of records has no ] at its end")
                .advise("is the file complete?"))
        } else {
            Ok(())
        }
    }

    pub(super) fn incomplete_record_error(&self) -> Failure {
        Failure::new(format!(
            "the record that begins on line {} does not end",
            self.line
        ))
        .advise("is a } or a quote missing?")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records(text: &str) -> Option<Vec<(u64, String)>> {
        let mut records = JsonRecordSplitter::default();
        let mut all = Vec::new();
        for (at, line) in text.lines().enumerate() {
            all.extend(records.feed_line(line.as_bytes(), at as u64 + 1)?);
        }
        records.finish().ok()?;
        Some(
            all.into_iter()
                .map(|(line, text)| (line, String::from_utf8(text).unwrap()))
                .collect(),
        )
    }

    #[test]
    fn records_may_be_a_list_or_spread_over_lines() {
        let of = |line, text: &str| (line, text.to_owned());
        assert_eq!(
            records("[{\"a\":1},\n{\"b\":[2]}]"),
            Some(vec![of(1, "{\"a\":1}"), of(2, "{\"b\":[2]}")])
        );
        assert_eq!(
            records("{\n  \"a\": \"}\\\"{\"\n}\n{}"),
            Some(vec![of(1, "{\n  \"a\": \"}\\\"{\"\n}"), of(4, "{}")])
        );
        assert_eq!(records("[\n]"), Some(Vec::new()));
        assert_eq!(records("{\"a\":1} x"), None);
        assert_eq!(records("{\"a\":"), None, "it does not end");
        assert_eq!(records("[{},{}"), None, "the list does not end");
        assert_eq!(records("{},{}"), None, "only a list has commas");
    }
}
