//! Parses and formats dates and times for casts, comparisons, `INSERT` and `TIMESTAMP_FORMAT`.

use std::sync::{Arc, LazyLock};

use ottla_java::time::calendar::{epoch_day, month_length};
pub use ottla_java::time::calendar::{format_date, format_time, format_timestamp};
use ottla_java::time::{DateTimeFormatter, ZoneId};

use crate::failure::{Failure, Outcome};

/// A `TIMESTAMP_FORMAT` parser, using Java `DateTimeFormatter` patterns. Defaults to UTC.
#[derive(Clone, Debug)]
pub struct TimestampFormat(Arc<DateTimeFormatter>);

impl TimestampFormat {
    pub fn new(pattern: &str) -> Result<TimestampFormat, Failure> {
        Ok(TimestampFormat(Arc::new(DateTimeFormatter::from_pattern(
            pattern,
        )?)))
    }

    /// Returns the milliseconds since 1970.
    pub fn parse(&self, text: &str) -> Result<i64, Failure> {
        Ok(self.0.parse(text)?.instant(&ZoneId::UTC)?)
    }
}

/// Parses a string such as `2020-01` or `2020-01-02T03:04:05.678+0100` to epoch millis.
pub fn parse_partial_timestamp(text: &str) -> Result<i64, Failure> {
    const FORMAT: &str = "yyyy-MM-dd'T'HH:mm:ss.SSS";
    static PATTERN: LazyLock<DateTimeFormatter> =
        LazyLock::new(|| DateTimeFormatter::from_pattern(FORMAT).expect("a valid pattern"));

    let (date, time) = text.split_once('T').map_or_else(
        || (complete_date(text), ""),
        |(date, time)| (date.to_owned(), time),
    );
    let (time, offset) = time.split_at(time.find('+').or(time.find('-')).unwrap_or(time.len()));
    let time = time.strip_suffix('Z').unwrap_or(time);

    let read = || {
        let zone = ZoneId::parse(if offset.is_empty() { "Z" } else { offset });
        let zone = zone.map_err(|cause| format!("Failed to parse timezone '{offset}': {cause}"))?;
        let whole = format!(
            "{date}T{time}{}",
            "00:00:00.000".get(time.len()..).unwrap_or("")
        );
        PATTERN.parse(&whole)?.instant(&zone)
    };

    read().map_err(|failure| {
        Failure::new(format!(
            "Failed to parse timestamp '{text}': {failure}\nRequired format is: \"{FORMAT}\", with \
             an optional numeric 4-digit timezone, such as 2026-03-07T14:30:00.000+0100. The end \
             may be left out, as in 2026-03-07"
        ))
    })
}

fn complete_date(text: &str) -> String {
    format!(
        "{text}{}",
        ["-01-01", "-01", ""][text.matches('-').count().min(2)]
    )
}

/// Reads numbers of exactly the given widths, with `separator` between them.
fn parse_fixed_width<const N: usize>(
    text: &str,
    separator: char,
    widths: [usize; N],
) -> Option<[i64; N]> {
    let mut parts = text.split(separator);
    let mut numbers = [0; N];
    for (number, width) in numbers.iter_mut().zip(widths) {
        *number = parts
            .next()
            .filter(|part| part.len() == width && part.bytes().all(|byte| byte.is_ascii_digit()))?
            .parse()
            .ok()?;
    }
    parts.next().is_none().then_some(numbers)
}

/// Parses a possibly partial date to days since the epoch.
pub(crate) fn parse_date(text: &str) -> Outcome<i32> {
    let whole = complete_date(text);
    let read = || {
        let (sign, rest) = whole.split_at(usize::from(whole.starts_with(['+', '-'])));
        // As in Java, a year before 0 or after 9999 has a sign.
        let width = rest
            .find('-')
            .filter(|width| matches!((sign, *width), ("", 4) | ("+", 5..=7) | ("-", 4..=7)))?;
        let [year, month @ 1..=12, day] = parse_fixed_width(rest, '-', [width, 2, 2])? else {
            return None;
        };
        let year = if sign == "-" { -year } else { year };
        i32::try_from(epoch_day(year, month, day))
            .ok()
            .filter(|_| (1..=month_length(year, month)).contains(&day))
    };

    read().ok_or_else(|| {
        Failure::new(format!(
            "Failed to parse date '{text}'\nRequired format is: \"yyyy-MM-dd\". The end may be \
             left out"
        ))
    })
}

/// Parses a time of day to milliseconds since midnight.
pub(crate) fn parse_time(text: &str) -> Outcome<i32> {
    let (clock, fraction) = text.split_once('.').unwrap_or((text, ""));
    let read = || {
        let short = || parse_fixed_width(text, ':', [2, 2]).map(|[hour, minute]| [hour, minute, 0]);
        let [hour @ ..24, minute @ ..60, second @ ..60] =
            parse_fixed_width(clock, ':', [2, 2, 2]).or_else(short)?
        else {
            return None;
        };
        let [nanos] = parse_fixed_width(&format!("{fraction:0<9}"), '.', [9])?;
        Some((((hour * 60 + minute) * 60 + second) * 1000 + nanos / 1_000_000) as i32)
    };
    read().ok_or_else(|| {
        Failure::new(format!(
            "Failed to parse time '{text}'\nRequired format is: \"HH:mm:ss.SSS\". The seconds may \
             be left out"
        ))
    })
}

/// Formats a TIME for CAST to STRING, omitting milliseconds and zero seconds.
pub fn time_text(ms: i64) -> String {
    format_time(ms)[..if ms / 1000 % 60 == 0 { 5 } else { 8 }].to_owned()
}
