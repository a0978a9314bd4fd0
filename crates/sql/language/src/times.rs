//! Times to the microsecond: their values, and ISO 8601. A time without an offset is in UTC.
//!
//! In ksqlDB's dialect and in stored rows, times have milliseconds. In standard SQL, a TIME or
//! TIMESTAMP with further digits is a `Value::BigInt` of microseconds. So each time has exactly one
//! value, and the rows of both engines need no conversion.

use ottla_java::time::calendar::{DAY_MS, epoch_day, format_time, format_timestamp, month_length};

use crate::types::SqlType;
use crate::value::Value;

pub const SECOND_US: i64 = 1_000_000;
pub const DAY_US: i64 = DAY_MS * 1000;

pub fn timestamp_value(micros: i64) -> Value {
    match micros % 1000 {
        0 => Value::Timestamp(micros / 1000),
        _ => Value::BigInt(micros),
    }
}

/// Returns the time of day, and ignores whole days.
pub fn time_value(micros: i64) -> Value {
    match timestamp_value(micros.rem_euclid(DAY_US)) {
        Value::Timestamp(ms) => Value::Time(ms as i32),
        finer => finer,
    }
}

/// The inverse of both. It saturates 292,000 years from 1970.
pub fn microseconds(time: &Value) -> i64 {
    match *time {
        Value::Time(ms) => i64::from(ms) * 1000,
        Value::Timestamp(ms) => ms.saturating_mul(1000),
        _ => time.as_i64().unwrap_or(0),
    }
}

/// Formats a TIME or a TIMESTAMP with six digits of a second.
pub fn format_microseconds(micros: i64, sql_type: &SqlType) -> String {
    let format = match sql_type {
        SqlType::Time => format_time,
        _ => format_timestamp,
    };
    format!(
        "{}{:03}",
        format(micros.div_euclid(1000)),
        micros.rem_euclid(1000)
    )
}

/// Returns whether a string is a date, with or without a time: `2026-03-07`, `2026-03-07 14:30` or
/// `2026-03-07T14:30:00.123456+01:00`.
pub fn is_time_text(text: &str) -> bool {
    Reader {
        rest: text.as_bytes(),
        is_strict: true,
    }
    .instant()
    .is_some()
}

/// Parses microseconds since 1970. Accepts loose forms such as `2026-3-7 9:30 UTC`.
pub fn parse_instant(text: &str) -> Option<i64> {
    Reader {
        rest: text.trim().as_bytes(),
        is_strict: false,
    }
    .instant()
}

/// Parses a string such as `9:30` or `09:30:00.5` to microseconds since midnight.
pub fn time_of_day(text: &str) -> Option<i64> {
    let mut reader = Reader {
        rest: text.as_bytes(),
        is_strict: false,
    };
    reader.clock().filter(|_| reader.rest.is_empty())
}

/// Parses a timestamp or a time of day to a count that has up to nine `digits` of a second.
pub fn parse_count(text: &str, digits: u8) -> Option<i64> {
    let last_digits = text
        .split_once('.')
        .and_then(|(_, fraction)| fraction.get(6..9)?.parse::<i128>().ok());
    let micros = parse_instant(text).or_else(|| time_of_day(text))?;
    let nanos = i128::from(micros) * 1000 + last_digits.unwrap_or(0);
    i64::try_from(nanos.div_euclid(10_i128.pow(9 - u32::from(digits)))).ok()
}

struct Reader<'a> {
    rest: &'a [u8],
    is_strict: bool,
}

impl Reader<'_> {
    fn instant(mut self) -> Option<i64> {
        let midnight = self.date()? * DAY_US;
        if self.rest.is_empty() {
            return Some(midnight);
        }
        self.one_of(b"Tt ")?;
        let clock = self.clock()?;
        let offset = self.offset()?;
        self.rest.is_empty().then_some(midnight + clock - offset)
    }

    fn date(&mut self) -> Option<i64> {
        let year = self.digits(4, 4)?;
        self.one_of(b"-")?;
        let month = self.field().filter(|month| (1..=12).contains(month))?;
        self.one_of(b"-")?;
        let day = self
            .field()
            .filter(|day| *day >= 1 && (*day <= 28 || *day <= month_length(year, month)))?;
        Some(epoch_day(year, month, day))
    }

    fn clock(&mut self) -> Option<i64> {
        let hour = self.field().filter(|hour| *hour < 24)?;
        self.one_of(b":")?;
        let minute = self.field().filter(|minute| *minute < 60)?;
        let mut micros = (hour * 60 + minute) * 60 * SECOND_US;
        if self.one_of(b":").is_some() {
            micros += self.field().filter(|second| *second < 60)? * SECOND_US;
            if self.one_of(b".").is_some() {
                micros += self.fraction()?;
            }
        }
        Some(micros)
    }

    /// Parses fractional seconds, truncating to microseconds.
    fn fraction(&mut self) -> Option<i64> {
        let count = self
            .rest
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        let kept = count.min(6);
        let micros = self.digits(1, kept)? * 10_i64.pow(6 - kept as u32);
        self.rest = &self.rest[count - kept..];
        Some(micros)
    }

    /// Consumes a UTC offset and returns it in microseconds: 0 if absent, `None` if malformed.
    fn offset(&mut self) -> Option<i64> {
        if !self.is_strict {
            self.one_of(b" ");
            if self.rest.eq_ignore_ascii_case(b"UTC") {
                self.rest = &[];
            }
        }
        if self.rest.is_empty() || self.one_of(b"Zz").is_some() {
            return Some(0);
        }
        let sign = if self.one_of(b"+-")? == b'-' { -1 } else { 1 };
        let hours = self.digits(2, 2).filter(|hours| *hours <= 18)?;
        let has_minutes = self.one_of(b":").is_some() || !self.rest.is_empty();
        let minutes = if has_minutes {
            self.digits(2, 2).filter(|minutes| *minutes < 60)?
        } else {
            0
        };
        Some(sign * (hours * 60 + minutes) * 60 * SECOND_US)
    }

    fn one_of(&mut self, bytes: &[u8]) -> Option<u8> {
        let (first, rest) = self
            .rest
            .split_first()
            .filter(|(first, _)| bytes.contains(first))?;
        self.rest = rest;
        Some(*first)
    }

    fn field(&mut self) -> Option<i64> {
        self.digits(if self.is_strict { 2 } else { 1 }, 2)
    }

    /// Consumes up to `most` digits and returns their value, or `None` if fewer than `least`.
    fn digits(&mut self, least: usize, most: usize) -> Option<i64> {
        let count = self
            .rest
            .iter()
            .take(most)
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        let (digits, rest) = self.rest.split_at(count);
        self.rest = rest;
        (count >= least).then(|| {
            digits
                .iter()
                .fold(0, |number, digit| number * 10 + i64::from(digit - b'0'))
        })
    }
}
