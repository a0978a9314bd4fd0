//! DELIMITED: one line of CSV, with the quoting of Commons CSV 1.4.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_sql_language::{Column, Row, SqlError, SqlResult, SqlType, Value, double_text};
use ottla_wire::common::java::number::parse_double;

use crate::decimals;
use crate::error::RecordError;
use crate::format::{FormatSpec, parse_delimiter, property};
use crate::layout::{Input, RowCodec, from_base64, iso_time, time, type_mismatch};

pub(crate) struct Delimited {
    columns: Vec<Column>,
    delimiter: char,
    is_strict: bool,
    /// In internal topics, only an unquoted empty field (or an empty line) is NULL.
    is_internal: bool,
    keeps_microseconds: bool,
}

impl Delimited {
    pub(crate) fn new(spec: &FormatSpec, columns: &[Column]) -> SqlResult<Delimited> {
        let delimiter = parse_delimiter(spec.property(property::DELIMITER).unwrap_or(","))?;
        if delimiter == '"' {
            return Err(SqlError::new(
                "The quoteChar character and the delimiter cannot be the same ('\"')",
            ));
        }

        let is_nested = |column: &&Column| {
            matches!(
                column.sql_type,
                SqlType::Array(_) | SqlType::Map(..) | SqlType::Struct(_)
            )
        };

        if let Some(Column { name, sql_type, .. }) = columns.iter().find(is_nested) {
            return Err(SqlError::new(format!(
                "The 'DELIMITED' format does not support type '{}', column: `{name}`",
                sql_type.base_name()
            )));
        }

        Ok(Delimited {
            columns: columns.to_vec(),
            delimiter,
            is_strict: spec.is_strict,
            keeps_microseconds: spec.keeps_microseconds,
            is_internal: spec.is_internal,
        })
    }

    /// Consumes one field from `rest`, but not its terminator.
    fn field<'a>(&self, rest: &mut &'a str) -> Result<Cow<'a, str>, String> {
        let ends = |letter: char| letter == self.delimiter || letter == '\n' || letter == '\r';
        let Some(mut quoted) = rest.strip_prefix('"') else {
            let field;
            (field, *rest) = rest.split_at(rest.find(ends).unwrap_or(rest.len()));
            return Ok(field.into());
        };

        let mut field = String::new();
        loop {
            let (text, after) = quoted
                .split_once('"')
                .ok_or("A quoted field has no closing quote")?;
            field.push_str(text);

            let Some(more) = after.strip_prefix('"') else {
                *rest = after
                    .trim_start_matches(|letter: char| letter.is_whitespace() && !ends(letter));
                let is_complete = rest.is_empty() || rest.starts_with(ends);
                return if is_complete {
                    Ok(field.into())
                } else {
                    Err("Text follows a closing quote".to_owned())
                };
            };

            field.push('"');
            quoted = more;
        }
    }

    /// Parses a field. Without `is_used`, a string becomes NULL, while other types are still
    /// checked.
    fn value(&self, text: &str, sql_type: &SqlType, is_used: bool) -> Result<Value, String> {
        if let Some(time) = iso_time(text, sql_type, self.keeps_microseconds) {
            return Ok(time);
        }

        let unfit = || format!("Cannot read \"{text}\" as {sql_type}");
        Ok(match sql_type {
            SqlType::Boolean if text.eq_ignore_ascii_case("true") => Value::Boolean(true),
            SqlType::Boolean if self.is_strict && !text.eq_ignore_ascii_case("false") => {
                return Err(unfit());
            }
            SqlType::Boolean => Value::Boolean(false),
            SqlType::Integer => Value::Integer(text.parse().map_err(|_| unfit())?),
            SqlType::BigInt => Value::BigInt(text.parse().map_err(|_| unfit())?),
            SqlType::Double => Value::Double(parse_double(text).ok_or_else(unfit)?),
            SqlType::Decimal { precision, scale } => {
                decimals::rescale_exact(decimals::parse(text)?, *precision, *scale)?.into()
            }
            SqlType::Date => Value::Date(text.parse().map_err(|_| unfit())?),
            SqlType::Time => time(text.parse().map_err(|_| unfit())?)?,
            SqlType::Timestamp => Value::Timestamp(text.parse().map_err(|_| unfit())?),
            SqlType::Bytes => from_base64(text)?,
            _ if is_used => text.into(),
            _ => Value::Null,
        })
    }

    fn needs_quotes(&self, text: &str, is_first: bool) -> bool {
        match text.chars().next() {
            None => is_first || self.is_internal,
            Some(first) => {
                (is_first && !first.is_ascii_alphanumeric())
                    || first <= '#'
                    || text.contains([self.delimiter, '"', '\n', '\r'])
                    || text.ends_with(|last| last <= ' ')
            }
        }
    }
}

impl RowCodec for Delimited {
    /// Reads the first line that is not empty.
    fn read(&self, input: Input<'_>) -> Result<Row, RecordError> {
        let text = ottla_java::text::exact_text(input.bytes);
        let mut rest = text.trim_start_matches(['\n', '\r']);
        if rest.is_empty() && !self.is_internal {
            return Err(RecordError::bad_record("No fields in record"));
        }

        let mut row = Vec::with_capacity(self.columns.len());
        let mut count = 0;
        loop {
            let keeps_empty_string = self.is_internal && rest.starts_with('"');
            let field = self.field(&mut rest).map_err(RecordError::bad_record)?;
            if let Some(column) = self.columns.get(count) {
                let value = if field.is_empty() && !keeps_empty_string {
                    Ok(Value::Null)
                } else {
                    self.value(&field, &column.sql_type, input.uses(count))
                };
                row.push(value.map_err(|reason| {
                    RecordError::bad_record(format!("{reason}, column: `{}`", column.name))
                })?);
            }

            count += 1;
            let Some(more) = rest.strip_prefix(self.delimiter) else {
                break;
            };
            rest = more;
        }

        match self.columns.len() {
            expected if expected == count => Ok(row),
            expected => Err(RecordError::bad_record(format!(
                "Column count mismatch on deserialization. expected: {expected}, got: {count}"
            ))),
        }
    }

    fn write(&self, _: &str, row: &[Value], out: &mut Vec<u8>) -> Result<bool, RecordError> {
        for (index, (value, column)) in row.iter().zip(&self.columns).enumerate() {
            if index > 0 {
                out.extend_from_slice(self.delimiter.encode_utf8(&mut [0; 4]).as_bytes());
            }

            let text: Cow<'_, str> = match value {
                Value::Null => continue,
                Value::String(text) => Cow::Borrowed(text),
                Value::Boolean(value) => value.to_string().into(),
                Value::Integer(number) | Value::Date(number) | Value::Time(number) => {
                    number.to_string().into()
                }
                Value::BigInt(number) | Value::Timestamp(number) => number.to_string().into(),
                Value::Double(number) => double_text(*number).into(),
                Value::Decimal(number) => number.to_plain_string().into(),
                Value::Bytes(bytes) => STANDARD.encode(bytes).into(),
                Value::Array(_) | Value::Map(_) | Value::Struct(_) => {
                    return Err(type_mismatch(&column.sql_type));
                }
            };

            if self.needs_quotes(&text, index == 0) {
                out.push(b'"');
                out.extend_from_slice(text.replace('"', "\"\"").as_bytes());
                out.push(b'"');
            } else {
                out.extend_from_slice(text.as_bytes());
            }
        }

        Ok(true)
    }
}
