//! Converts a value for the type of its column.
//!
//! Invariant: values that would be silently rounded or truncated fail, or report a [`Loss`].

mod json_numbers;
mod vendor_types;

use std::borrow::Cow;

use bigdecimal::{BigDecimal, Signed, ToPrimitive};
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use ottla_connect_api::{Schema, Type, Value};
use ottla_connector_datum::time::{
    Moment, format_extended_year, format_time, parse_extended_year, sql_text, to_units, with_era,
};
use ottla_connector_datum::{Datum, bit_text, debezium_name, hex};
use ottla_data::java_text::exact_text;

use super::change::Entry;
use super::encoding::Encoding;
use super::loss::Loss;
use crate::dialect::Dialect;
use crate::driver::{Cell, Column, SqlType, Unit};

/// The maximum digit count and exponent. Arithmetic on larger numbers is too slow.
const MAX_DIGITS: usize = 20_000;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum ConvertError {
    /// Why this value does not fit, phrased to follow "the value".
    Value(&'static str),
    /// No value of this kind fits the column.
    Type(&'static str),
}

const OUT_OF_RANGE: ConvertError = ConvertError::Value("is out of range");
const TOO_MANY_DIGITS: ConvertError = ConvertError::Value("has more digits than the column keeps");
const NOT_A_NUMBER: ConvertError = ConvertError::Value("is not a number");
const TIME_PART_LOST: ConvertError =
    ConvertError::Value("has a time of day, which the column does not keep");
const SUBSECONDS_LOST: ConvertError =
    ConvertError::Value("has a finer fraction of a second than the column keeps");
const TOO_LONG: ConvertError = ConvertError::Value("is longer than the column");
const LEADING_CHARACTERS_LOST: ConvertError =
    ConvertError::Value("is a string that would change as a number, as 01067 becomes 1067");

impl ConvertError {
    /// Returns whether a larger column of the same kind may hold the value.
    pub(super) fn is_about_size(&self) -> bool {
        [OUT_OF_RANGE, TOO_MANY_DIGITS, SUBSECONDS_LOST, TOO_LONG].contains(self)
    }

    pub(super) fn is_adjustable(&self) -> bool {
        [SUBSECONDS_LOST, LEADING_CHARACTERS_LOST].contains(self)
    }
}

pub(super) struct ValueConverter<'a> {
    pub(super) dialect: Dialect,
    pub(super) zone: &'a TimeZone,
    pub(super) encoding: Option<Encoding>,
}

impl ValueConverter<'_> {
    /// Like [`Self::fit`], for `inexact.value.handling.mode=adjust`.
    pub(super) fn adjust(
        &self,
        entry: &Entry,
        column: &Column,
        is_captured: bool,
        is_in_utc: bool,
    ) -> Result<(Cell, Option<Loss>), ConvertError> {
        match self.fit(entry, column, is_captured, is_in_utc) {
            Ok((Cell::Text(text), loss)) if self.dialect == Dialect::Postgres => {
                // In JSON, split at escaped backslashes, so that `\\u0000` is not taken for a NUL.
                let stripped = match column.ty {
                    SqlType::Json => text
                        .split(r"\\")
                        .map(|part| part.replace(r"\u0000", ""))
                        .collect::<Vec<_>>()
                        .join(r"\\"),
                    _ => text.replace('\0', ""),
                };
                let loss = (stripped.len() < text.len())
                    .then_some(Loss::RemovedNul)
                    .or(loss);
                Ok((Cell::Text(stripped), loss))
            }
            Err(SUBSECONDS_LOST) => {
                // Convert with nanosecond precision, then cut the fraction to the column's digits.
                let mut finest = column.clone();
                let kept = match &mut finest.ty {
                    SqlType::Time(digits)
                    | SqlType::ZonedTime(digits)
                    | SqlType::Interval(Unit::Second(digits))
                    | SqlType::Timestamp(digits)
                    | SqlType::ZonedTimestamp(digits)
                    | SqlType::SessionTimestamp { digits, .. } => {
                        usize::from(std::mem::replace(digits, 9))
                    }
                    _ => return Err(SUBSECONDS_LOST),
                };

                let (cell, _) = self.fit(entry, &finest, is_captured, is_in_utc)?;
                let (whole, rest) = cell
                    .as_text()
                    .and_then(|text| text.rsplit_once('.'))
                    .ok_or(SUBSECONDS_LOST)?;
                let suffix = rest.trim_start_matches(|character: char| character.is_ascii_digit());
                Ok((
                    Cell::Text(format!("{whole}.{rest:.kept$}0{suffix}")),
                    Some(Loss::CutFraction),
                ))
            }
            fitted => fitted,
        }
    }

    /// Converts a field to a cell, with any loss. `is_in_utc` describes MySQL's session zone.
    pub(super) fn fit(
        &self,
        entry: &Entry,
        column: &Column,
        is_captured: bool,
        is_in_utc: bool,
    ) -> Result<(Cell, Option<Loss>), ConvertError> {
        let schema = entry.schema;
        let value = &*entry.value;
        let cell = match (&column.ty, value) {
            // Reject the null, because MySQL may store the current time instead.
            (SqlType::SessionTimestamp { .. }, Value::Null) if !column.nullable => {
                return Err(ConvertError::Value("is null"));
            }
            (_, Value::Null) => return Ok((Cell::Null, None)),
            (SqlType::Unsigned, Value::Int64(number @ ..0)) if is_captured => {
                return Ok((
                    Cell::Unsigned(number.cast_unsigned()),
                    Some(Loss::NegativeUnsigned),
                ));
            }
            (SqlType::SessionTimestamp { digits, .. }, _) if is_in_utc => {
                match self.cell(schema, value, &SqlType::ZonedTimestamp(*digits))? {
                    // MySQL accepts the epoch only when written as the zero timestamp.
                    Cell::Text(text) if is_captured && text == "1970-01-01 00:00:00" => {
                        Cell::Text("0000-00-00 00:00:00".to_owned())
                    }
                    cell => cell,
                }
            }
            (ty, _) => self.cell(schema, value, ty)?,
        };

        let has_encoded_text = || is_captured && self.encoding.is_none() && holds_text(schema);
        let loss = match (&column.ty, &cell) {
            (_, Cell::Integer(number))
                if column
                    .range
                    .is_some_and(|(low, high)| !(low..=high).contains(number)) =>
            {
                return Err(OUT_OF_RANGE);
            }
            (SqlType::Decimal(Some((precision, scale))), Cell::Text(text))
                if whole_digits(text) > precision.saturating_add_signed(-scale) as usize =>
            {
                return Err(OUT_OF_RANGE);
            }
            (SqlType::Bytes | SqlType::PaddedBytes(_), _) if has_encoded_text() => {
                Some(Loss::TextAsBytes)
            }
            (SqlType::Array(element), _) if **element == SqlType::Bytes && has_encoded_text() => {
                Some(Loss::TextAsBytes)
            }
            (SqlType::PaddedBytes(length), Cell::Bytes(bytes)) if bytes.len() < *length => {
                Some(Loss::PaddedBytes)
            }
            (SqlType::Bits { is_varying: true }, _)
                if schema.and_then(debezium_name) == Some("data.Bits") =>
            {
                Some(Loss::LengthOfBits)
            }
            (SqlType::SessionTimestamp { offset_seconds, .. }, _) if !is_in_utc => {
                // A wall-clock time is interpreted in the server's own zone.
                let is_instant = matches!(value, Value::Timestamp(_));
                (is_instant && self.zone.to_offset(Timestamp::now()).seconds() != *offset_seconds)
                    .then_some(Loss::SessionZone)
            }
            (SqlType::Json, Cell::Text(text)) if self.dialect == Dialect::Mysql => {
                json_numbers::check(text)?
            }
            _ => None,
        };

        Ok((cell, loss))
    }

    pub(super) fn cell(
        &self,
        schema: Option<&Schema>,
        value: &Value,
        ty: &SqlType,
    ) -> Result<Cell, ConvertError> {
        // Tables created by the Java sink store Debezium's temporal types as plain numbers.
        match (value.as_i64(), ty) {
            _ if value.is_null() => return Ok(Cell::Null),
            (Some(number), SqlType::Integer(_) | SqlType::Any | SqlType::Numeric)
            | (Some(number @ 0..), SqlType::Unsigned) => {
                return Ok(Cell::Integer(number));
            }
            _ => {}
        }

        let datum = Datum::from_value(schema, value).ok_or(OUT_OF_RANGE)?;
        let is_sqlite = self.dialect == Dialect::Sqlite;
        if is_sqlite
            && matches!(ty, SqlType::Integer(_) | SqlType::Any | SqlType::Numeric)
            && let Some(ms) = self.millis(&datum)
        {
            return ms.map(Cell::Integer);
        }

        match ty {
            SqlType::Boolean => boolean(&datum),
            SqlType::Integer(_) => self.integer(&datum),
            SqlType::Float32 | SqlType::Float64 => self.float(&datum, *ty == SqlType::Float32),
            SqlType::Decimal(limits) => self.decimal(&datum, *limits),
            SqlType::Text(max_chars) => match self.text(schema, &datum)? {
                text if max_chars.is_some_and(|max_chars| {
                    text.len() > max_chars && text.chars().count() > max_chars
                }) =>
                {
                    Err(TOO_LONG)
                }
                text => Ok(Cell::Text(text)),
            },
            SqlType::Json => match datum {
                Datum::Text(text) => Ok(Cell::Text(text.to_owned())),
                _ => self.json(schema, value).map(Cell::Text),
            },
            SqlType::Bytes | SqlType::PaddedBytes(_) => match datum {
                Datum::Bytes(bytes) | Datum::Bits(bytes, _) => Ok(Cell::Bytes(bytes.to_vec())),
                Datum::Text(text) => {
                    let bytes = self.encoding.unwrap_or(Encoding::Bytes).decode(text);
                    bytes.map(Cell::Bytes).ok_or(ConvertError::Value(
                        "is not in the form that binary.handling.mode names",
                    ))
                }
                _ => Err(ConvertError::Type(datum.noun())),
            },
            SqlType::Date
            | SqlType::Time(_)
            | SqlType::Timestamp(_)
            | SqlType::ZonedTimestamp(_) => match datum {
                Datum::Integer(number) if is_sqlite => Ok(Cell::Integer(number)),
                Datum::Text(text @ ("infinity" | "-infinity"))
                    if self.dialect == Dialect::Postgres =>
                {
                    Ok(Cell::Text(text.to_owned()))
                }
                _ => self.temporal(&datum, ty).map(Cell::Text),
            },
            SqlType::Array(element) => match datum {
                Datum::Nested(Value::Array(items)) => {
                    self.array(schema, items, element).map(Cell::Text)
                }
                Datum::Text(text) => Ok(Cell::Text(text.to_owned())),
                _ => Err(ConvertError::Type(datum.noun())),
            },
            SqlType::Any | SqlType::Numeric => match datum {
                Datum::Boolean(_) => boolean(&datum),
                Datum::Float(..) => self.float(&datum, false),
                Datum::Text(text) if *ty == SqlType::Numeric && is_number(text) => {
                    self.decimal(&datum, None)
                }
                Datum::Decimal(_) => self.decimal(&datum, None),
                Datum::Bytes(bytes) | Datum::Bits(bytes, _) => Ok(Cell::Bytes(bytes.to_vec())),
                _ => self.text(schema, &datum).map(Cell::Text),
            },
            SqlType::SessionTimestamp { digits, .. } => self
                .temporal(&datum, &SqlType::Timestamp(*digits))
                .map(Cell::Text),
            SqlType::Unsigned => to_exact_decimal(&datum).and_then(|number| {
                if number.is_negative() {
                    Err(OUT_OF_RANGE)
                } else {
                    self.integer(&datum)
                }
            }),
            SqlType::ScaledFloat { is_single, scale } => {
                vendor_types::scaled_float(&datum, *is_single, *scale)
            }
            SqlType::Money { scale, point } => self.money(&datum, *scale, point),
            SqlType::Bits { is_varying } => self.bits(schema, &datum, *is_varying),
            SqlType::Labels { labels, .. } => {
                vendor_types::convert_enum_label(self.text(schema, &datum)?, labels)
            }
            SqlType::Year => self.year(&datum),
            SqlType::ZonedTime(digits) => {
                vendor_types::check_fraction_digits(self.text(schema, &datum)?, *digits)
            }
            SqlType::Interval(unit) => self.interval(schema, &datum, *unit),
            SqlType::Hstore => vendor_types::hstore(&datum),
            SqlType::Point => vendor_types::point(&datum),
            SqlType::Geometry => self.geometry(&datum),
            SqlType::Vector => self.vector(&datum),
            SqlType::Other | SqlType::Rectangle => self.other(schema, &datum),
        }
    }

    /// Returns a date or time as Java's driver for SQLite stores it.
    fn millis(&self, datum: &Datum) -> Option<Result<i64, ConvertError>> {
        let since = match datum {
            Datum::Date(date) => Moment::Local((*date).into()).instant(&TimeZone::UTC),
            Datum::Time(time) => *time,
            Datum::Moment(moment) => moment.instant(self.zone),
            _ => return None,
        };
        Some(
            check_digits(since.subsec_nanos(), 3)
                .and_then(|()| to_units(since, 1_000_000).ok_or(OUT_OF_RANGE)),
        )
    }

    fn integer(&self, datum: &Datum) -> Result<Cell, ConvertError> {
        if let Datum::Text(text) = datum
            && let Ok(number) = text.parse()
        {
            return Ok(Cell::Integer(number));
        }
        let number = to_exact_decimal(datum)?;
        match (number.is_integer(), number.to_i64(), number.to_u64()) {
            (false, ..) => Err(TOO_MANY_DIGITS),
            (_, Some(number), _) => Ok(Cell::Integer(number)),
            (_, _, Some(unsigned)) if self.dialect == Dialect::Mysql => {
                Ok(Cell::Unsigned(unsigned))
            }
            _ => Err(OUT_OF_RANGE),
        }
    }

    /// Converts a value for a float column, which has 32 bits if `is_single`.
    fn float(&self, datum: &Datum, is_single: bool) -> Result<Cell, ConvertError> {
        if let Some(converted) = self.convert_non_finite(datum) {
            return converted;
        }
        if let Datum::Float(number, text) = datum {
            let meant = text.parse().unwrap_or(*number);
            match (is_single, *number as f32) {
                (false, _) => return Ok(Cell::Float(meant)),
                (true, single) if f64::from(single) == *number => return Ok(Cell::Float(*number)),
                _ => {}
            }
        }
        let number = to_exact_decimal(datum)?;
        nearest_float(&number, is_single).map(Cell::Float)
    }

    /// Converts a value for a decimal column. `limits` holds its precision and scale.
    fn decimal(&self, datum: &Datum, limits: Option<(u32, i32)>) -> Result<Cell, ConvertError> {
        if let Some(converted) = self.convert_non_finite(datum) {
            return converted;
        }

        let mut number = to_exact_decimal(datum)?;
        if let Some((_, scale)) =
            limits.filter(|(_, scale)| number.fractional_digit_count() > (*scale).into())
        {
            let shorter = number.with_scale(scale.into());
            if shorter != *number {
                return Err(TOO_MANY_DIGITS);
            }
            number = Cow::Owned(shorter);
        }

        if self.dialect != Dialect::Sqlite {
            return Ok(Cell::Text(number.to_plain_string()));
        }

        // SQLite has only integers and floats.
        match number.to_i64().filter(|_| number.is_integer()) {
            Some(whole) => Ok(Cell::Integer(whole)),
            None => nearest_float(&number, false).map(Cell::Float),
        }
    }

    /// Handles NaN and the infinities, which only PostgreSQL stores.
    fn convert_non_finite(&self, datum: &Datum) -> Option<Result<Cell, ConvertError>> {
        let number = match datum {
            Datum::Float(number, _) if !number.is_finite() => *number,
            Datum::Text("NaN" | "NAN") => f64::NAN,
            Datum::Text("Infinity" | "POSITIVE_INFINITY") => f64::INFINITY,
            Datum::Text("-Infinity" | "NEGATIVE_INFINITY") => f64::NEG_INFINITY,
            _ => return None,
        };
        Some(if self.dialect == Dialect::Postgres {
            Ok(Cell::Float(number))
        } else {
            Err(NOT_A_NUMBER)
        })
    }

    /// Formats a value as text for a date, time or timestamp column.
    fn temporal(&self, datum: &Datum, ty: &SqlType) -> Result<String, ConvertError> {
        if let SqlType::Time(digits) = ty {
            let time = match datum {
                Datum::Time(time) => *time,
                Datum::Text(text) => parse_time_of_day(text)
                    .ok_or(ConvertError::Value("is not a time such as 13:45:00"))?,
                _ => return Err(ConvertError::Type(datum.noun())),
            };
            return check_digits(time.subsec_nanos(), *digits).map(|()| format_time(time));
        }

        let moment = match datum {
            Datum::Date(date) => Moment::Local((*date).into()),
            Datum::Far(since) => return self.convert_extended_year(*since, ty),
            Datum::Moment(Moment::Instant(since)) if utc(*since).is_err() => {
                return self.convert_extended_year(*since, ty);
            }
            Datum::Moment(moment) => *moment,
            Datum::Text(text) => match Moment::parse(text.trim()) {
                Some(moment) => moment,
                None => {
                    return self.convert_extended_year(
                        parse_extended_year(text.trim()).ok_or(ConvertError::Value(
                            "is not a date or timestamp in ISO 8601",
                        ))?,
                        ty,
                    );
                }
            },
            Datum::Integer(_) => {
                return Err(ConvertError::Type(
                    "a number without a unit, which the transform TimestampConverter can convert",
                ));
            }
            _ => return Err(ConvertError::Type(datum.noun())),
        };

        let (local, suffix) = match ty {
            SqlType::ZonedTimestamp(_) => (
                utc(moment.instant(self.zone))?,
                if self.dialect == Dialect::Postgres {
                    "+00"
                } else {
                    ""
                },
            ),
            _ => (moment.local(self.zone).ok_or(OUT_OF_RANGE)?, ""),
        };

        let text = match ty {
            SqlType::Timestamp(digits) | SqlType::ZonedTimestamp(digits) => {
                check_digits(local.subsec_nanosecond(), *digits).map(|()| sql_text(local) + suffix)
            }
            _ if local.time() == Time::midnight() => Ok(local.date().to_string()),
            _ => Err(TIME_PART_LOST),
        }?;

        Ok(if self.dialect == Dialect::Postgres {
            with_era(text, local.year())
        } else {
            text
        })
    }

    /// Years beyond 9999 are supported only in PostgreSQL, and only in UTC.
    fn convert_extended_year(
        &self,
        since: SignedDuration,
        ty: &SqlType,
    ) -> Result<String, ConvertError> {
        if self.dialect != Dialect::Postgres || since.is_negative() || *self.zone != TimeZone::UTC {
            return Err(OUT_OF_RANGE);
        }
        let text = format_extended_year(since)
            .trim_start_matches('+')
            .replace('T', " ");
        match ty {
            SqlType::Timestamp(digits) => {
                check_digits(since.subsec_nanos(), *digits).map(|()| text)
            }
            SqlType::ZonedTimestamp(digits) => {
                check_digits(since.subsec_nanos(), *digits).map(|()| text + " UTC")
            }
            _ if text.contains(' ') => Err(TIME_PART_LOST),
            _ => Ok(text),
        }
    }

    fn text(&self, schema: Option<&Schema>, datum: &Datum) -> Result<String, ConvertError> {
        Ok(match datum {
            Datum::Boolean(value) => value.to_string(),
            Datum::Integer(number) => number.to_string(),
            Datum::Float(_, text) => text.clone(),
            Datum::Decimal(_) => to_exact_decimal(datum)?.to_plain_string(),
            Datum::Text(text) => (*text).to_owned(),
            Datum::Bytes(bytes) => str::from_utf8(bytes)
                .map_err(|_| ConvertError::Value("is not UTF-8"))?
                .to_owned(),
            Datum::Bits(bytes, length) => bit_text(bytes, *length),
            Datum::Date(date) => date.to_string(),
            Datum::Time(time) => format_time(*time),
            Datum::Moment(Moment::Local(local)) => local.to_string(),
            Datum::Moment(Moment::Instant(instant)) => format!("{}Z", utc(*instant)?),
            Datum::Far(since) => format_extended_year(*since),
            Datum::Nested(value) => self.json(schema, value)?,
        })
    }

    /// Unlike `JsonConverter`, this writes decimals and times so that SQL can read them.
    fn json(&self, schema: Option<&Schema>, value: &Value) -> Result<String, ConvertError> {
        let string = |text: &str| serde_json::Value::from(text).to_string();
        let member = |name: &str, schema, value| {
            Ok(format!("{}:{}", string(name), self.json(schema, value)?))
        };
        let inner = inner_schema(schema);
        if value.is_null() {
            return Ok("null".to_owned());
        }

        let (open, close, parts): (char, char, Result<Vec<String>, ConvertError>) =
            match Datum::from_value(schema, value).ok_or(OUT_OF_RANGE)? {
                Datum::Nested(Value::Array(items)) => (
                    '[',
                    ']',
                    items.iter().map(|item| self.json(inner, item)).collect(),
                ),
                Datum::Nested(Value::Map(pairs)) => (
                    '{',
                    '}',
                    pairs
                        .iter()
                        .map(|(key, value)| member(&exact_text(key), inner, value))
                        .collect(),
                ),
                Datum::Nested(Value::Struct(fields)) => {
                    let pairs = fields.schema().fields().iter().zip(fields.values());
                    (
                        '{',
                        '}',
                        pairs
                            .map(|(field, value)| member(&field.name, Some(&field.schema), value))
                            .collect(),
                    )
                }
                Datum::Bytes(_) => return Ok(string(&value.to_string())),
                Datum::Float(number, text) if number.is_finite() => return Ok(text),
                datum @ (Datum::Boolean(_) | Datum::Integer(_) | Datum::Decimal(_)) => {
                    return self.text(schema, &datum);
                }
                datum => return Ok(string(&self.text(schema, &datum)?)),
            };

        Ok(format!("{open}{}{close}", parts?.join(",")))
    }

    /// Formats a PostgreSQL array literal.
    fn array(
        &self,
        schema: Option<&Schema>,
        items: &[Value],
        element: &SqlType,
    ) -> Result<String, ConvertError> {
        let inner = inner_schema(schema);
        let part = |item: &Value| match item {
            Value::Array(items) if *element != SqlType::Json => self.array(inner, items, element),
            _ => Ok(match self.cell(inner, item, element)? {
                Cell::Null => "NULL".to_owned(),
                Cell::Integer(number)
                    if *element == SqlType::Integer(32) && i32::try_from(number).is_err() =>
                {
                    return Err(OUT_OF_RANGE);
                }
                Cell::Integer(number) => number.to_string(),
                Cell::Unsigned(number) => number.to_string(),
                Cell::Float(number) => format!("{number:?}"),
                Cell::Text(text) => {
                    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
                }
                Cell::Bytes(bytes) => format!("\"\\\\x{}\"", hex::encode(&bytes)),
            }),
        };

        let delimiter = if *element == SqlType::Rectangle {
            ";"
        } else {
            ","
        };

        Ok(format!(
            "{{{}}}",
            items
                .iter()
                .map(part)
                .collect::<Result<Vec<_>, _>>()?
                .join(delimiter)
        ))
    }
}

fn whole_digits(number: &str) -> usize {
    number
        .trim_start_matches(['-', '0'])
        .bytes()
        .take_while(u8::is_ascii_digit)
        .count()
}

/// Rejects a CDC string that a numeric column would change. `decimal.handling.mode=string` writes
/// no such string, so the source's column is not a number.
pub(super) fn check_numeric_text(value: &Value, ty: &SqlType) -> Result<(), ConvertError> {
    let (
        Value::String(text),
        SqlType::Integer(_)
        | SqlType::Unsigned
        | SqlType::Decimal(_)
        | SqlType::Float32
        | SqlType::Float64,
    ) = (value, ty)
    else {
        return Ok(());
    };

    let digits = text.trim_start_matches('-').as_bytes();
    let is_plain = digits
        .iter()
        .all(|byte| byte.is_ascii_digit() || *byte == b'.')
        && !matches!(digits, [b'0', b'0'..=b'9', ..]);

    if is_plain || !is_number(text) {
        Ok(())
    } else {
        Err(LEADING_CHARACTERS_LOST)
    }
}

fn inner_schema(schema: Option<&Schema>) -> Option<&Schema> {
    match &schema?.ty {
        Type::Array(inner) | Type::Map(_, inner) => Some(inner),
        _ => None,
    }
}

/// Returns whether a schema is that of a string, or of an array of strings.
fn holds_text(schema: Option<&Schema>) -> bool {
    inner_schema(schema)
        .or(schema)
        .is_some_and(|schema| schema.ty == Type::String)
}

/// Returns whether SQLite would treat a string as a number.
fn is_number(text: &str) -> bool {
    text.contains(|character: char| character.is_ascii_digit())
        && text.trim_ascii().parse::<f64>().is_ok()
}

fn boolean(datum: &Datum) -> Result<Cell, ConvertError> {
    let is_any =
        |text: &str, words: [&str; 4]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    match datum {
        Datum::Boolean(value) => Ok(Cell::Integer((*value).into())),
        Datum::Integer(number @ (0 | 1)) => Ok(Cell::Integer(*number)),
        Datum::Text(text) if is_any(text, ["true", "t", "yes", "1"]) => Ok(Cell::Integer(1)),
        Datum::Text(text) if is_any(text, ["false", "f", "no", "0"]) => Ok(Cell::Integer(0)),
        Datum::Integer(_) | Datum::Text(_) => Err(ConvertError::Value("is neither true nor false")),
        _ => Err(ConvertError::Type(datum.noun())),
    }
}

/// Converts a value to an exact decimal. MySQL booleans become 0 and 1.
fn to_exact_decimal<'a>(datum: &'a Datum) -> Result<Cow<'a, BigDecimal>, ConvertError> {
    let parse = |text: &str| {
        if text.len() > MAX_DIGITS {
            Err(OUT_OF_RANGE)
        } else {
            text.trim().parse().map_err(|_| NOT_A_NUMBER)
        }
    };

    let number: Cow<BigDecimal> = match datum {
        Datum::Decimal(number) => Cow::Borrowed(number),
        Datum::Boolean(value) => Cow::Owned(u8::from(*value).into()),
        Datum::Text(text @ ("true" | "false")) => Cow::Owned(u8::from(*text == "true").into()),
        Datum::Integer(number) => Cow::Owned((*number).into()),
        Datum::Float(_, text) => Cow::Owned(parse(text)?),
        Datum::Text(text) => Cow::Owned(parse(text)?),
        Datum::Bits(bytes, _) if bytes.len() <= 8 => Cow::Owned(
            bytes
                .iter()
                .rev()
                .fold(0, |all, byte| all << 8 | u64::from(*byte))
                .into(),
        ),
        _ => return Err(ConvertError::Type(datum.noun())),
    };

    let (digits, scale) = number.as_bigint_and_scale();
    // A decimal digit takes less than four bits.
    let is_huge = scale.unsigned_abs() > MAX_DIGITS as u64 || digits.bits() > 4 * MAX_DIGITS as u64;
    if is_huge {
        Err(OUT_OF_RANGE)
    } else {
        Ok(number)
    }
}

/// Converts a decimal to a float. Fails if the value does not round-trip.
fn nearest_float(number: &BigDecimal, is_single: bool) -> Result<f64, ConvertError> {
    let text = number.to_scientific_notation();
    let (float, shortest) = if is_single {
        text.parse::<f32>()
            .map(|float| (f64::from(float), format!("{float:e}")))
            .map_err(|_| NOT_A_NUMBER)?
    } else {
        text.parse::<f64>()
            .map(|float| (float, format!("{float:e}")))
            .map_err(|_| NOT_A_NUMBER)?
    };
    match shortest.parse::<BigDecimal>() {
        Ok(printed) if printed == *number => Ok(float),
        Ok(_) => Err(TOO_MANY_DIGITS),
        Err(_) => Err(OUT_OF_RANGE),
    }
}

fn utc(instant: SignedDuration) -> Result<DateTime, ConvertError> {
    Moment::Instant(instant)
        .local(&TimeZone::UTC)
        .ok_or(OUT_OF_RANGE)
}

fn check_digits(nanos: i32, digits: u8) -> Result<(), ConvertError> {
    let fits = nanos % 10_i32.pow(9 - u32::from(digits.min(9))) == 0;
    if fits { Ok(()) } else { Err(SUBSECONDS_LOST) }
}

/// Parses `[-]HOURS:MM[:SS[.FRACTION]]`, where the hours may exceed 23.
fn parse_time_of_day(text: &str) -> Option<SignedDuration> {
    let (hours, rest) = text.trim().split_once(':')?;
    if !rest
        .bytes()
        .all(|byte| byte.is_ascii_digit() || b":.".contains(&byte))
    {
        return None;
    }
    let within_hour = format!("00:{rest}")
        .parse::<Time>()
        .ok()?
        .duration_since(Time::midnight());
    let length =
        SignedDuration::from_hours(hours.trim_start_matches('-').parse::<u16>().ok()?.into())
            + within_hour;
    Some(if hours.starts_with('-') {
        -length
    } else {
        length
    })
}

#[cfg(test)]
mod tests;
