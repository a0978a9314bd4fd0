//! Parses input lines with a `--format` template: the inverse of the consumer's `--format`.

use bytes::Bytes;
use memchr::memmem::Finder;
use ottla_cli::exit::{Failure, Usage, excerpt};
use ottla_cli::time;
use ottla_client_core::producer::ProducerRecord;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::protocol::batch::RecordHeader;

use crate::template::{self, Field, Part};

/// A template field and its terminating literal. The last field runs to the end of the line.
#[derive(Clone, Debug)]
struct DelimitedField {
    field: Field,
    until: Option<Finder<'static>>,
}

#[derive(Clone, Debug)]
pub(super) struct TemplateReader {
    template: String,
    /// The text at the beginning of each line.
    prefix: Vec<u8>,
    steps: Vec<DelimitedField>,
    /// The text that stands for a null key or value.
    null_marker: Option<Vec<u8>>,
}

impl TemplateReader {
    pub(super) fn new(template: &str) -> Result<TemplateReader, Usage> {
        let mistake = |reason: String| Usage(format!("--format: {reason}"));
        let mut parts = template::parse(template).map_err(mistake)?;

        // Lines are parsed without their line end, so the template must not contain it either.
        if let Some(Part::Text(text)) = parts.last_mut()
            && text.ends_with(b"\n")
        {
            text.pop();
        }
        parts.retain(|part| *part != Part::Text(Vec::new()));

        let mut reader = TemplateReader {
            template: template.to_owned(),
            prefix: Vec::new(),
            steps: Vec::new(),
            null_marker: None,
        };
        for part in parts {
            match part {
                Part::Text(text) if text.contains(&b'\n') => {
                    return Err(mistake(
                        "each line is a record, so \\n can only be at the end".to_owned(),
                    ));
                }
                Part::Text(text) => match reader.steps.last_mut() {
                    Some(step) => step.until = Some(Finder::new(&text).into_owned()),
                    None => reader.prefix = text,
                },
                Part::Field(
                    field @ (Field::KeyLength | Field::ValueLength | Field::ValueLengthBytes),
                ) => {
                    return Err(mistake(format!(
                        "{} can only be printed, not parsed; input fields end at the next \
                         separator",
                        field.token()
                    )));
                }
                Part::Field(field) => {
                    if let Some(DelimitedField {
                        field: before,
                        until: None,
                    }) = reader.steps.last()
                    {
                        let before = before.token();
                        let after = field.token();
                        return Err(mistake(format!(
                            "{before}{after} needs a separator after {before}"
                        )));
                    }
                    if reader.steps.iter().any(|step| step.field == field) {
                        return Err(mistake(format!("{} appears twice", field.token())));
                    }
                    reader.steps.push(DelimitedField { field, until: None });
                }
            }
        }

        if reader.reads(Field::Value) {
            Ok(reader)
        } else {
            Err(mistake("%s, the value, is missing".to_owned()))
        }
    }

    pub(super) fn with_null_marker(self, marker: Option<&str>) -> TemplateReader {
        TemplateReader {
            null_marker: marker.map(|marker| marker.as_bytes().to_vec()),
            ..self
        }
    }

    pub(super) fn reads(&self, field: Field) -> bool {
        self.steps.iter().any(|step| step.field == field)
    }

    /// Parses line `number` (counted from 1) into `record` and `headers`.
    pub(super) fn parse<'a>(
        &self,
        line: &'a [u8],
        number: u64,
        record: &mut ProducerRecord<'a>,
        headers: &mut Vec<RecordHeader>,
    ) -> Result<(), Failure> {
        let mismatch = || {
            let text = excerpt(line);
            Failure::new(format!(
                "line {number} is not {}: '{text}'",
                self.template.trim_end_matches("\\n")
            ))
        };

        let mut rest = line.strip_prefix(&self.prefix[..]).ok_or_else(mismatch)?;
        for (at, step) in self.steps.iter().enumerate() {
            let field = match &step.until {
                None => std::mem::take(&mut rest),
                // Match the final literal as a suffix, because the value may contain it too.
                Some(until) if at + 1 == self.steps.len() => std::mem::take(&mut rest)
                    .strip_suffix(until.needle())
                    .ok_or_else(mismatch)?,
                Some(until) => {
                    let end = until.find(rest).ok_or_else(mismatch)?;
                    let field = &rest[..end];
                    rest = &rest[end + until.needle().len()..];
                    field
                }
            };

            let text = || std::str::from_utf8(field).map_err(|_| mismatch());
            let not_a = |expected: &str| {
                Failure::new(format!(
                    "line {number}: {} is '{}', not a {expected}",
                    step.field.token(),
                    excerpt(field)
                ))
            };
            match step.field {
                Field::Key => record.key = self.unless_null(field),
                Field::Value => record.value = self.unless_null(field),
                Field::Topic => record.topic = text()?,
                Field::Partition => match text()?.parse::<i32>() {
                    Ok(partition @ 0..) => record.partition = Some(partition),
                    _ => return Err(not_a("number")),
                },
                Field::Timestamp | Field::Date => match parse_timestamp(text()?) {
                    // -1 means that the record has no timestamp.
                    Some(-1) => {}
                    Some(ms @ 0..) => record.timestamp = Some(ms),
                    _ => return Err(not_a("number or a time")),
                },
                // Offsets are checked and then ignored, because the log assigns them.
                Field::Offset => _ = text()?.parse::<i64>().map_err(|_| not_a("number"))?,
                Field::Headers => {
                    let null = self
                        .null_marker
                        .as_deref()
                        .unwrap_or(template::NULL_HEADER.as_bytes());
                    let pairs = field
                        .split(|byte| *byte == b',')
                        .filter(|pair| !pair.is_empty());
                    headers.extend(pairs.map(|pair| header(pair, null)));
                }
                Field::KeyLength | Field::ValueLength | Field::ValueLengthBytes => {}
            }
        }

        Ok(())
    }

    fn unless_null<'a>(&self, field: &'a [u8]) -> Option<&'a [u8]> {
        (self.null_marker.as_deref() != Some(field)).then_some(field)
    }
}

/// Parses milliseconds since 1970, or a time as the consumer prints it for `%d`.
fn parse_timestamp(text: &str) -> Option<i64> {
    let as_text = || time::parse_time(text, SystemClock::new().now_ms()).ok();
    text.parse().ok().or_else(as_text)
}

/// Parses `name=value`. A name alone, or the value `null`, makes a header without a value.
fn header(pair: &[u8], null: &[u8]) -> RecordHeader {
    match memchr::memchr(b'=', pair) {
        Some(at) => RecordHeader {
            key: Bytes::copy_from_slice(&pair[..at]),
            value: Some(&pair[at + 1..])
                .filter(|value| *value != null)
                .map(Bytes::copy_from_slice),
        },
        None => RecordHeader {
            key: Bytes::copy_from_slice(pair),
            value: None,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns topic, partition, timestamp, key, value and headers, with `-` for missing ones.
    fn parsed(template: &str, line: &str) -> Result<String, String> {
        let reader = TemplateReader::new(template).map_err(|error| error.0)?;
        let mut record = ProducerRecord {
            topic: "-",
            partition: None,
            timestamp: None,
            key: None,
            value: None,
            headers: &[],
        };

        let mut headers = Vec::new();
        reader
            .parse(line.as_bytes(), 3, &mut record, &mut headers)
            .map_err(|error| error.to_string())?;
        let text = |bytes: Option<&[u8]>| {
            bytes.map_or("-".to_owned(), |bytes| {
                String::from_utf8_lossy(bytes).into_owned()
            })
        };
        let number =
            |number: Option<i64>| number.map_or("-".to_owned(), |number| number.to_string());
        let headers: Vec<String> = headers
            .iter()
            .map(|header| {
                format!(
                    "{}={}",
                    text(Some(&header.key)),
                    text(header.value.as_deref())
                )
            })
            .collect();

        let partition = number(record.partition.map(i64::from));
        let timestamp = number(record.timestamp);
        Ok([
            record.topic,
            &partition,
            &timestamp,
            &text(record.key),
            &text(record.value),
            &headers.join(" "),
        ]
        .join("|"))
    }

    #[test]
    fn line_is_parsed_by_the_template_that_printed_it() {
        assert_eq!(parsed("%k:%s\\n", "a:b:c"), Ok("-|-|-|a|b:c|".into()));
        assert_eq!(
            parsed(
                "%t [%p] %o %T %h: %k = %s",
                "t [3] 17 1700000000000 a=1,b: k = v"
            ),
            Ok("t|3|1700000000000|k|v|a=1 b=-".into())
        );
        assert_eq!(parsed("<%k|%s>\\n", "<|a>b>"), Ok("-|-|-||a>b|".into()));
        assert_eq!(parsed("%T %s", "-1 v"), Ok("-|-|-|-|v|".into()));
    }

    #[test]
    fn lines_not_matching_the_template_are_rejected() {
        assert_eq!(
            parsed("%k:%s\\n", "none"),
            Err("line 3 is not %k:%s: 'none'".into())
        );
        assert_eq!(parsed("<%s>", "a>"), Err("line 3 is not <%s>: 'a>'".into()));
        assert_eq!(
            parsed("%p %s", "x v"),
            Err("line 3: %p is 'x', not a number".into())
        );
        assert_eq!(
            parsed("%p %s", "-1 v"),
            Err("line 3: %p is '-1', not a number".into())
        );
    }

    #[test]
    fn template_needs_separators_between_fields() {
        assert_eq!(
            parsed("%k%s", ""),
            Err("--format: %k%s needs a separator after %k".into())
        );
        assert_eq!(
            parsed("%k\\n%s", ""),
            Err("--format: each line is a record, so \\n can only be at the end".into())
        );
        assert_eq!(
            parsed("%k\\n", ""),
            Err("--format: %s, the value, is missing".into())
        );
        assert_eq!(
            parsed("%s %s", ""),
            Err("--format: %s appears twice".into())
        );
        assert!(
            parsed("%K %s", "")
                .unwrap_err()
                .starts_with("--format: %K can only be printed")
        );
    }
}
