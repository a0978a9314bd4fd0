//! Decodes MySQL's binary JSON and its partial updates into Debezium's text form.
//!
//! The driver's decoder is not used, because it rounds decimals and cannot apply an update.
//!
//! Differs: doubles, times and bytes are formatted as a query returns them, matching snapshots.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_wire::common::java::number::double;

use super::cursor::{CORRUPT_EVENT, Cursor, Decoded};
use super::numbers;

/// The server's own nesting limit is 100.
const MAX_DEPTH: usize = 128;
const BAD_PARTIAL_UPDATE: &str = "has a partial update of JSON that does not fit the old value";

pub(super) enum Json {
    /// The scalar's JSON text.
    Scalar(String),
    Array(Vec<Json>),
    /// Shorter keys come first, as on the server.
    Object(Vec<(String, Json)>),
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

impl Json {
    pub(super) fn parse(bytes: &[u8]) -> Decoded<Json> {
        // The server reads an empty value as null.
        let Some((kind, rest)) = bytes.split_first() else {
            return Ok(Json::Scalar("null".to_owned()));
        };
        Reader {
            budget: bytes.len(),
        }
        .value(*kind, rest, 0)
    }

    pub(super) fn write(&self, out: &mut String) {
        match self {
            Json::Scalar(text) => out.push_str(text),
            Json::Array(items) => {
                out.push('[');
                for (place, item) in items.iter().enumerate() {
                    out.push_str(if place > 0 { "," } else { "" });
                    item.write(out);
                }
                out.push(']');
            }
            Json::Object(members) => {
                out.push('{');
                for (place, (key, value)) in members.iter().enumerate() {
                    out.extend([if place > 0 { "," } else { "" }, &quoted(key), ":"]);
                    value.write(out);
                }
                out.push('}');
            }
        }
    }

    /// Applies the changes that `binlog_row_value_options=PARTIAL_JSON` logs in place of a value.
    pub(super) fn update(&mut self, mut changes: Cursor<'_>) -> Decoded<()> {
        const INSERT: u8 = 1;
        const REMOVE: u8 = 2;

        while !changes.0.is_empty() {
            let operation = changes.byte()?;
            let mut legs = parse_json_path(
                str::from_utf8(changes.packed_bytes()?).map_err(|_| CORRUPT_EVENT)?,
            )
            .ok_or(BAD_PARTIAL_UPDATE)?;
            let value = match operation {
                REMOVE => None,
                _ => Some(Reader::nested(changes.packed_bytes()?, legs.len())?),
            };
            let Some(last) = legs.pop() else {
                *self = value.ok_or(BAD_PARTIAL_UPDATE)?;
                continue;
            };

            match (
                legs.iter()
                    .try_fold(&mut *self, Json::child)
                    .ok_or(BAD_PARTIAL_UPDATE)?,
                last,
                value,
            ) {
                (Json::Array(items), PathSegment::Index(index), Some(value))
                    if operation == INSERT =>
                {
                    items.insert(index.min(items.len()), value)
                }
                (Json::Array(items), PathSegment::Index(index), None) if index < items.len() => {
                    items.remove(index);
                }
                // MySQL sorts an object's keys by length first.
                (Json::Object(members), PathSegment::Key(key), value) => {
                    match (
                        members.binary_search_by(|(other, _)| {
                            (other.len(), other).cmp(&(key.len(), &key))
                        }),
                        value,
                    ) {
                        (Ok(place), Some(value)) => members[place].1 = value,
                        (Ok(place), None) => drop(members.remove(place)),
                        (Err(place), Some(value)) => members.insert(place, (key, value)),
                        (Err(_), None) => return Err(BAD_PARTIAL_UPDATE),
                    }
                }
                (parent, last, Some(value)) if operation != INSERT => {
                    *parent.child(&last).ok_or(BAD_PARTIAL_UPDATE)? = value
                }
                _ => return Err(BAD_PARTIAL_UPDATE),
            }
        }

        Ok(())
    }

    fn child(&mut self, leg: &PathSegment) -> Option<&mut Json> {
        match (self, leg) {
            (Json::Array(items), PathSegment::Index(index)) => items.get_mut(*index),
            (Json::Array(items), PathSegment::FromEnd(back)) => items.iter_mut().nth_back(*back),
            (Json::Object(members), PathSegment::Key(key)) => members
                .iter_mut()
                .find(|(other, _)| other == key)
                .map(|(_, value)| value),
            // In a JSON path, a non-array value acts as a one-element array.
            (other, PathSegment::Index(0) | PathSegment::FromEnd(0)) => Some(other),
            _ => None,
        }
    }
}

enum PathSegment {
    Key(String),
    Index(usize),
    FromEnd(usize),
}

/// Reads a path such as `$.a[2]."b c"`.
fn parse_json_path(path: &str) -> Option<Vec<PathSegment>> {
    let mut rest = path.strip_prefix('$')?;
    let mut segments = Vec::new();
    while !rest.is_empty() {
        if let Some(inside) = rest.strip_prefix('[') {
            let (index, after) = inside.split_once(']')?;
            segments.push(match index.strip_prefix("last") {
                Some("") => PathSegment::FromEnd(0),
                Some(back) => PathSegment::FromEnd(back.strip_prefix('-')?.parse().ok()?),
                None => PathSegment::Index(index.parse().ok()?),
            });
            rest = after;
            continue;
        }

        rest = rest.strip_prefix('.')?;
        let (key, length) = if rest.starts_with('"') {
            let mut strings = serde_json::Deserializer::from_str(rest).into_iter::<String>();
            (strings.next()?.ok()?, strings.byte_offset())
        } else {
            let length = rest.find(['.', '[']).unwrap_or(rest.len());
            (rest[..length].to_owned(), length)
        };
        segments.push(PathSegment::Key(key));
        rest = &rest[length..];
    }

    Some(segments)
}

struct Reader {
    /// The remaining byte budget. Prevents output blowup when many entries point to one value.
    budget: usize,
}

impl Reader {
    fn nested(bytes: &[u8], depth: usize) -> Decoded<Json> {
        let (kind, rest) = bytes.split_first().ok_or(CORRUPT_EVENT)?;
        Reader {
            budget: bytes.len(),
        }
        .value(*kind, rest, depth)
    }

    fn charge_budget<'a>(&mut self, bytes: &'a [u8]) -> Decoded<&'a [u8]> {
        self.budget = self.budget.checked_sub(bytes.len()).ok_or(CORRUPT_EVENT)?;
        Ok(bytes)
    }

    /// Reads bytes with a varint length prefix.
    fn length_prefixed<'a>(&mut self, cursor: &mut Cursor<'a>) -> Decoded<&'a [u8]> {
        let mut length = 0;
        for shift in [0, 7, 14, 21, 28] {
            let byte = cursor.byte()?;
            length |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                break;
            }
        }
        self.charge_budget(cursor.take(length)?)
    }

    /// Decodes a value whose binary JSON type code is `kind`.
    fn value(&mut self, kind: u8, bytes: &[u8], depth: usize) -> Decoded<Json> {
        let mut cursor = Cursor(bytes);
        Ok(Json::Scalar(match kind {
            // Objects and arrays.
            0..=3 if depth < MAX_DEPTH => return self.container(kind, bytes, depth),
            4 => (*["null", "true", "false"]
                .get(usize::from(cursor.byte()?))
                .ok_or(CORRUPT_EVENT)?)
            .to_owned(),
            // Signed and unsigned integers of 2, 4 and 8 bytes.
            5 | 7 | 9 => cursor.signed(1 << ((kind - 3) / 2))?.to_string(),
            6 | 8 | 10 => cursor.uint_le(1 << ((kind - 4) / 2))?.to_string(),
            // A double, a string, and an opaque value.
            11 => format_double(f64::from_bits(cursor.uint_le(8)?)),
            12 => quoted(&String::from_utf8_lossy(self.length_prefixed(&mut cursor)?)),
            15 => format_opaque(cursor.byte()?, Cursor(self.length_prefixed(&mut cursor)?))?,
            _ => return Err(CORRUPT_EVENT),
        }))
    }

    /// Decodes an object (`kind` 0 or 1) or an array (2 or 3). Odd kinds have 4-byte offsets.
    fn container(&mut self, kind: u8, bytes: &[u8], depth: usize) -> Decoded<Json> {
        let is_object = kind < 2;
        let width = if kind & 1 == 1 { 4 } else { 2 };
        let mut entries = Cursor(bytes);
        let at = |offset: u64| bytes.get(offset as usize..).ok_or(CORRUPT_EVENT);
        let count = entries.uint_le(width)?;
        let _size = entries.take(width)?;
        let mut keys = Vec::new();
        let mut values = Vec::new();

        for _ in 0..if is_object { count } else { 0 } {
            let key = Cursor(at(entries.uint_le(width)?)?).take(entries.uint_le(2)? as usize)?;
            keys.push(String::from_utf8_lossy(self.charge_budget(key)?).into_owned());
        }

        for _ in 0..count {
            let kind = entries.byte()?;
            let entry = self.charge_budget(entries.take(width)?)?;
            // Literals and integers that fit in the entry are stored there, in place of an offset.
            let is_inline = matches!(kind, 4..=6) || width == 4 && matches!(kind, 7 | 8);
            values.push(self.value(
                kind,
                if is_inline {
                    entry
                } else {
                    at(Cursor(entry).uint_le(width)?)?
                },
                depth + 1,
            )?);
        }

        Ok(if is_object {
            Json::Object(keys.into_iter().zip(values).collect())
        } else {
            Json::Array(values)
        })
    }
}

/// Formats a double. Debezium instead prints the exact value where Java would use an exponent,
/// including digits that the server does not show.
fn format_double(value: f64) -> String {
    let text = double(value);
    match value.abs() {
        _ if !text.contains('E') => text,
        1e-6..=1e22 => value.to_string(),
        _ => format!("{value:E}"),
    }
}

/// Formats an opaque value, which has a SQL column type.
fn format_opaque(column_type: u8, mut bytes: Cursor<'_>) -> Decoded<String> {
    const TIMESTAMP: u8 = 7;
    const DATE: u8 = 10;
    const TIME: u8 = 11;
    const DATETIME: u8 = 12;
    const NEWDECIMAL: u8 = 246;
    const VAR_STRING: u8 = 253;

    let clock = |micros: i64| {
        let seconds = micros.abs() / 1_000_000;
        let fraction = micros.abs() % 1_000_000;
        let sign = if micros < 0 { "-" } else { "" };
        format!(
            "{sign}{:02}:{:02}:{:02}.{fraction:06}",
            seconds / 3600,
            seconds / 60 % 60,
            seconds % 60
        )
    };

    Ok(quoted(&match column_type {
        NEWDECIMAL => {
            let precision = bytes.byte()?;
            let scale = bytes.byte()?;
            return numbers::decimal(&mut bytes, precision.into(), scale.into());
        }
        TIME => clock(numbers::unpack_time(bytes.signed(8)?)),
        TIMESTAMP | DATE | DATETIME => {
            let moment = numbers::unpack_datetime(bytes.signed(8)?);
            let date = format!("{:04}-{:02}-{:02}", moment.year, moment.month, moment.day);
            if column_type == DATE {
                date
            } else {
                format!("{date} {}", clock(moment.micros))
            }
        }
        VAR_STRING => String::from_utf8_lossy(bytes.0).into_owned(),
        _ => {
            // 57 bytes make a Base64 line of 76 characters.
            let lines: Vec<_> = bytes
                .0
                .chunks(57)
                .map(|line| STANDARD.encode(line))
                .collect();
            format!("base64:type{column_type}:{}", lines.join("\n"))
        }
    }))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn decoded_values_match_query_results() {
        assert_eq!(
            [12_345_678.9, 1e20, 1e23, 1e-7, 1e-4].map(format_double),
            [
                "12345678.9",
                "100000000000000000000",
                "1E23",
                "1E-7",
                "0.0001"
            ]
        );
        assert_eq!(
            format_opaque(15, Cursor(&[0, 0xff])).unwrap(),
            r#""base64:type15:AP8=""#
        );
        assert_eq!(
            format_opaque(11, Cursor(&(1_i64 << 24 | 500_000).to_le_bytes())).unwrap(),
            r#""00:00:01.500000""#
        );
    }

    proptest! {
        #[test]
        fn a_double_keeps_its_value_in_few_digits(value in prop::num::f64::NORMAL) {
            let text = format_double(value);
            prop_assert!(text.parse() == Ok(value) && text.len() <= 25, "{text}");
        }
    }
}
