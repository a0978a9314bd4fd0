//! Parses and formats times and durations, in Kafka's formats and in human-friendly formats.
//!
//! Kafka's own forms are `2026-01-31T08:30:00.000` with or without an offset (`Utils.getDateTime`),
//! and ISO 8601 durations (`java.time.Duration.parse`). Beyond Kafka: shorter forms of RFC 3339, a
//! date alone, `now`, `-2h`, `2h ago`, `+3s`, `09:00`, `yesterday 09:00`, and milliseconds since
//! 1970.
//!
//! A time without an offset is local, like the times that the tools print. Only a date in Kafka's
//! `--to-datetime` is in UTC.
//!
//! Invariant: ambiguous input is rejected, and the error says what was probably meant. Every option
//! that deletes or moves by time reads its value with [`parse_past_time`], [`parse_to_datetime`] or
//! [`parse_time_ago`].

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use ottla_wire::common::duration;

/// The tolerance for timestamps in the future, to allow for clock skew.
const CLOCK_SKEW_MS: i64 = 2000;

/// The days that have a name, each with its distance from today.
const NAMED_DAYS: [(&str, i32); 3] = [("yesterday", -1), ("today", 0), ("tomorrow", 1)];

/// Parses a time as Kafka's tools do, into epoch milliseconds. Errors have Java's message.
pub fn kafka_datetime(text: &str) -> Result<i64, String> {
    let Some((_, time)) = text.split_once('T') else {
        return Err(
            "java.text.ParseException: Error parsing timestamp. It does not contain a 'T' \
             according to ISO8601 format"
                .to_owned(),
        );
    };
    let zoned = if time.contains(['+', '-', 'Z']) {
        text.to_owned()
    } else {
        format!("{text}Z")
    };
    let unparseable = || format!("java.text.ParseException: Unparseable date: \"{zoned}\"");
    // Kafka's date pattern requires fractional seconds.
    if !time.contains('.') {
        return Err(unparseable());
    }
    parse_instant(&zoned).ok_or_else(unparseable)
}

/// Parses a human-friendly time into epoch milliseconds. "now" and "-2h" are relative to `now_ms`.
pub fn parse_time(text: &str, now_ms: i64) -> Result<i64, String> {
    parse_time_in(text, now_ms, TimeZone::system)
}

/// Calls `zone` only for a time that depends on it.
fn parse_time_in(text: &str, now_ms: i64, zone: fn() -> TimeZone) -> Result<i64, String> {
    let text = text.trim();
    if text == "now" {
        return Ok(now_ms);
    }

    if let Some(length) = text.strip_prefix('-').or_else(|| text.strip_suffix(" ago"))
        && !length.starts_with('+')
        && let Ok(ms) = duration_ms(length)
    {
        return Ok(now_ms.saturating_sub(ms));
    }
    if let Some(Ok(ms)) = text.strip_prefix('+').map(duration_ms) {
        return Ok(now_ms.saturating_add(ms));
    }

    // More than 8 digits means epoch milliseconds rather than a YYYYMMDD date.
    if text.len() > 8 && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return wrong_unit_hint(text).map_or_else(
            || text.parse().map_err(|_| format!("{text} is out of range")),
            Err,
        );
    }

    let parsed = parse_date(text, zone)
        .or_else(|| parse_date(&date_of_clock_time(text, now_ms, &zone())?, zone));
    parsed.ok_or_else(|| match strip_sign(text) {
        length if duration_ms(length).is_err() => {
            format!(
                "'{text}' is not a time; try -2h, 09:00, yesterday, 2026-01-31, \
                 2026-01-31T08:30:00, the same with Z or +02:00, or now"
            )
        }
        length if length == text => {
            format!("'{text}' is a duration, not a time; did you mean -{text}, that long ago?")
        }
        length => format!("'{text}' is not a time; did you mean -{length}, that long ago?"),
    })?
}

/// Like [`parse_time`], for a time up to which records are deleted or skipped. A future time would
/// select all records, so it is rejected, and the error suggests the flag `everything`.
pub fn parse_past_time(text: &str, now_ms: i64, everything: &str) -> Result<i64, String> {
    check_past(parse_time(text, now_ms)?, now_ms, everything)
}

/// Like [`parse_past_time`], for Kafka's `--to-datetime`, in which a date without an offset is UTC.
pub fn parse_to_datetime(text: &str, now_ms: i64) -> Result<i64, String> {
    let in_utc = parse_date(text.trim(), || TimeZone::UTC);
    let ms = in_utc.unwrap_or_else(|| parse_time(text, now_ms))?;
    check_past(ms, now_ms, "--to-latest")
}

/// Adds the local offset to a date that lacks one, so that `--to-datetime` does not read it as UTC.
pub fn with_local_offset(text: &str) -> Result<String, String> {
    let date = parse_date(text.trim(), TimeZone::system).transpose()?;
    Ok(date.map_or_else(|| text.to_owned(), |ms| TimeFormat::Local.text(ms.max(0))))
}

fn check_past(ms: i64, now_ms: i64, everything: &str) -> Result<i64, String> {
    if ms > now_ms.saturating_add(CLOCK_SKEW_MS) {
        let then = local_text(ms);
        let now = local_text(now_ms);
        return Err(format!(
            "{then} is in the future (it is {now}); to pass every record, use {everything}"
        ));
    }

    // Clamp to 0, because negative ListOffsets timestamps are sentinels (-1 is latest).
    Ok(ms.max(0))
}

/// Parses a duration with an optional "ago" suffix, and subtracts it from `now_ms`.
pub fn parse_time_ago(text: &str, now_ms: i64) -> Result<i64, String> {
    let length = duration_ms(text.trim().strip_suffix(" ago").unwrap_or(text))?;
    Ok(now_ms.saturating_sub(length).max(0))
}

/// Strips leading signs and a trailing "ago" from a duration.
fn strip_sign(text: &str) -> &str {
    text.trim()
        .trim_start_matches(['-', '+'])
        .trim_end_matches("ago")
        .trim()
}

/// Returns a hint if a number looks like a date or another unit rather than epoch milliseconds.
pub fn wrong_unit_hint(number: &str) -> Option<String> {
    if !number.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }

    let as_date =
        matches!(number.len(), 12 | 14) && (number.starts_with("19") || number.starts_with("20"));
    if as_date && let Ok(time) = format!("{}T{}", &number[..8], &number[8..]).parse::<DateTime>() {
        return Some(format!(
            "{number} looks like a date, but a number counts milliseconds since 1970; did you mean \
             {time}?"
        ));
    }

    // Current times have 10 digits in seconds and 13 in milliseconds.
    let (unit, meant) = match number.len() {
        9..=11 => ("seconds", format!("{number}000")),
        14..=17 => ("microseconds", number[..number.len() - 3].to_owned()),
        18.. => ("nanoseconds", number[..number.len() - 6].to_owned()),
        _ => return None,
    };
    let time = meant
        .parse()
        .map_or_else(|_| "out of range".to_owned(), local_text);
    Some(format!(
        "{number} looks like {unit}, but a number counts milliseconds since 1970; did you mean \
         {meant} ({time})?"
    ))
}

/// Rewrites a day's name, a time of day, or both, with a date. The default day is today.
fn date_of_clock_time(text: &str, now_ms: i64, zone: &TimeZone) -> Option<String> {
    let text = text.to_ascii_lowercase();
    let named = NAMED_DAYS.iter().find_map(|&(name, days)| {
        let rest = text.strip_prefix(name).or(text.strip_suffix(name))?;
        Some((rest.trim(), days))
    });
    let (time, days) = named.unwrap_or((&text, 0));

    let now = zone.to_datetime(Timestamp::from_millisecond(now_ms).ok()?);
    let date = now.date().checked_add(jiff::Span::new().days(days)).ok()?;
    if named.is_some() && time.is_empty() {
        return Some(date.to_string());
    }

    // A number alone could be an offset or a duration as well as an hour.
    let zero = if time.find(':')? == 1 { "0" } else { "" };
    Some(format!("{date}T{zero}{time}"))
}

/// Parses a date with or without a time of day, or returns `None` for other text. Without an offset
/// or a zone in brackets, it is in `zone`.
fn parse_date(text: &str, zone: fn() -> TimeZone) -> Option<Result<i64, String>> {
    if let Some(ms) = parse_instant(text) {
        return Some(Ok(ms));
    }

    let pieces = Pieces::parse(text).ok();
    let pieces = pieces.filter(|pieces| pieces.offset().is_none())?;
    let zone = pieces.to_time_zone().ok()?.unwrap_or_else(zone);
    let Some(time) = pieces.time() else {
        // Where the clocks change at midnight, this is still the first instant of the day.
        let start = pieces.date().to_zoned_datetime(zone).ok()?;
        return Some(Ok(start.timestamp().as_millisecond()));
    };

    let datetime = pieces.date().to_datetime(time);
    let candidates = zone.to_ambiguous_timestamp(datetime);
    let earlier = candidates.earlier().ok()?;
    let problem = match candidates.offset() {
        AmbiguousOffset::Unambiguous { .. } => return Some(Ok(earlier.as_millisecond())),
        AmbiguousOffset::Gap { .. } => "does not exist, because the clocks go forward",
        AmbiguousOffset::Fold { .. } => "occurs twice, because the clocks go back",
    };

    let [earlier, later] = [earlier, candidates.later().ok()?].map(|timestamp| {
        let zoned = timestamp.to_zoned_datetime(zone.clone());
        zoned.strftime("%Y-%m-%dT%H:%M:%S%.f%:z").to_string()
    });
    Some(Err(format!(
        "{datetime} {problem}; write {earlier} or {later}"
    )))
}

/// Parses a date and time with an offset.
fn parse_instant(text: &str) -> Option<i64> {
    if let Ok(timestamp) = text.parse::<Timestamp>() {
        return Some(timestamp.as_millisecond());
    }

    // Java also accepts an offset of a single digit, such as +2.
    let (rest, hours) = text.split_at(text.rfind(['+', '-'])?);
    if !rest.contains('T') || hours.len() > 3 {
        return None;
    }
    let zone = Offset::from_hours(hours.parse().ok()?).ok()?.to_time_zone();
    let timestamp = zone.to_timestamp(rest.parse().ok()?).ok()?;
    Some(timestamp.as_millisecond())
}

/// Parses a duration as `java.time.Duration` does, and returns milliseconds.
pub fn kafka_duration_ms(text: &str) -> Result<i64, String> {
    duration::parse_iso(text)
        .and_then(|length| i64::try_from(length.as_millis()).ok())
        .ok_or_else(|| "Text cannot be parsed to a Duration".to_owned())
}

/// Parses a non-negative duration, ISO 8601 or short (`90s`, `2h 30m`, `1d`), into milliseconds.
pub fn duration_ms(text: &str) -> Result<i64, String> {
    let Some(length) = duration::parse(text.trim()) else {
        return Err(format!(
            "'{text}' is not a duration; try 90s, 2h30m, 1d or P1DT2H3M4S"
        ));
    };

    if length.is_negative() {
        return Err(format!(
            "'{text}' is a negative duration; did you mean {}?",
            strip_sign(text).replace('-', "")
        ));
    }

    // A comma before three digits could be a thousands separator or a decimal comma.
    let has_thousands = text
        .split(',')
        .skip(1)
        .any(|rest| rest.bytes().take_while(u8::is_ascii_digit).count() == 3);
    if has_thousands && !text.starts_with(['P', 'p']) {
        return Err(format!(
            "'{text}' can mean {} or {}; specify one of these",
            text.replace(',', ""),
            text.replace(',', ".")
        ));
    }

    if length.subsec_nanos() % 1_000_000 != 0 {
        return Err(format!("'{text}' is not a whole number of milliseconds"));
    }

    i64::try_from(length.as_millis()).map_err(|_| format!("'{text}' is out of range"))
}

/// Returns whether the text has the form of a duration, even if [`duration_ms`] rejects it.
pub fn is_duration(text: &str) -> bool {
    duration::parse(text.trim()).is_some()
}

/// Formats milliseconds since 1970 as RFC 3339 in UTC, without fractions of a second.
pub fn utc_text(ms: i64) -> String {
    match Timestamp::from_millisecond(ms) {
        Ok(timestamp) => timestamp.strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
        Err(_) => ms.to_string(),
    }
}

/// Formats a time in the local time zone, with its UTC offset.
pub fn local_text(ms: i64) -> String {
    match Timestamp::from_millisecond(ms) {
        Ok(timestamp) => timestamp
            .to_zoned_datetime(TimeZone::system())
            .strftime("%Y-%m-%dT%H:%M:%S%:z")
            .to_string(),
        Err(_) => ms.to_string(),
    }
}

/// Formats the local time like Java's `yyyy-MM-dd'T'HH:mm`.
pub fn local_minute(ms: i64) -> String {
    match Timestamp::from_millisecond(ms) {
        Ok(timestamp) => timestamp
            .to_zoned_datetime(TimeZone::system())
            .strftime("%Y-%m-%dT%H:%M")
            .to_string(),
        Err(_) => ms.to_string(),
    }
}

/// The format for the timestamps of records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum TimeFormat {
    /// Milliseconds since 1970, as in Kafka.
    #[default]
    Millis,
    /// RFC 3339 in UTC.
    Utc,
    /// RFC 3339 in the local time zone.
    Local,
    /// A `strftime` pattern, in the local time zone.
    Pattern(String),
}

impl TimeFormat {
    /// Parses `ms`, `utc`, `local` or a pattern such as `%H:%M:%S`.
    pub fn parse(text: &str) -> Result<TimeFormat, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "ms" => return Ok(TimeFormat::Millis),
            "utc" => return Ok(TimeFormat::Utc),
            "local" => return Ok(TimeFormat::Local),
            _ => {}
        }
        let invalid = |reason: &str| {
            format!(
                "'{text}' is not a valid time format{reason}; try utc, local, ms, or a pattern \
                 such as %H:%M:%S"
            )
        };
        if !text.contains('%') {
            return Err(invalid(""));
        }
        match jiff::fmt::strtime::format(
            text,
            &Timestamp::UNIX_EPOCH.to_zoned_datetime(TimeZone::UTC),
        ) {
            Ok(_) => Ok(TimeFormat::Pattern(text.to_owned())),
            Err(error) => Err(invalid(&format!(" ({error})"))),
        }
    }

    /// Formats epoch milliseconds. The value -1 means no timestamp, and stays a number.
    pub fn text(&self, ms: i64) -> String {
        let Some(timestamp) = Timestamp::from_millisecond(ms).ok().filter(|_| ms >= 0) else {
            return ms.to_string();
        };
        let local = |pattern: &str| {
            timestamp
                .to_zoned_datetime(TimeZone::system())
                .strftime(pattern)
                .to_string()
        };
        match self {
            TimeFormat::Millis => ms.to_string(),
            TimeFormat::Utc => timestamp.strftime("%Y-%m-%dT%H:%M:%S.%3fZ").to_string(),
            TimeFormat::Local => local("%Y-%m-%dT%H:%M:%S.%3f%:z"),
            TimeFormat::Pattern(pattern) => local(pattern),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE_TIME_MS: i64 = 1_769_848_200_000; // 2026-01-31T08:30:00Z

    #[test]
    fn kafka_datetime_requires_milliseconds() {
        assert_eq!(
            kafka_datetime("2026-01-31T08:30:00.000"),
            Ok(SAMPLE_TIME_MS)
        );
        assert_eq!(
            kafka_datetime("2026-01-31T10:30:00.000+02:00"),
            Ok(SAMPLE_TIME_MS)
        );
        assert_eq!(
            kafka_datetime("2026-01-31T10:30:00.000+02"),
            Ok(SAMPLE_TIME_MS)
        );
        assert_eq!(
            kafka_datetime("2026-01-31T08:30:00.250Z"),
            Ok(SAMPLE_TIME_MS + 250)
        );
        assert_eq!(
            kafka_datetime("2026-01-31T08:30:00"),
            Err("java.text.ParseException: Unparseable date: \"2026-01-31T08:30:00Z\"".into())
        );
        assert!(
            kafka_datetime("2026-01-31")
                .unwrap_err()
                .contains("does not contain a 'T'")
        );
        assert!(kafka_datetime("2026-13-31T08:30:00.000").is_err());
    }

    #[test]
    fn parses_short_time_forms() {
        let parse_time = |text, now_ms| parse_time_in(text, now_ms, || TimeZone::UTC);
        for text in [
            "2026-01-31T08:30:00",
            "2026-01-31T08:30",
            "2026-01-31 08:30",
            "2026-01-31T10:30+02:00",
            "2026-01-31T06:30-2",
            "1769848200000",
        ] {
            assert_eq!(parse_time(text, 0), Ok(SAMPLE_TIME_MS), "{text}");
        }

        assert_eq!(parse_time("2026-01-31", 0), Ok(SAMPLE_TIME_MS - 30_600_000));
        assert_eq!(
            parse_time("-2h", SAMPLE_TIME_MS),
            Ok(SAMPLE_TIME_MS - 7_200_000)
        );
        assert_eq!(parse_time("+3s", SAMPLE_TIME_MS), Ok(SAMPLE_TIME_MS + 3000));
        assert_eq!(parse_time("now", SAMPLE_TIME_MS), Ok(SAMPLE_TIME_MS));
        assert!(
            parse_time("soon", SAMPLE_TIME_MS)
                .unwrap_err()
                .starts_with("'soon' is not a time; try -2h")
        );
        assert!(
            parse_time("2h", SAMPLE_TIME_MS)
                .unwrap_err()
                .ends_with("did you mean -2h, that long ago?")
        );
    }

    #[test]
    fn times_without_an_offset_are_local() {
        // It is already Monday in Berlin, whose clocks went forward on Sunday morning.
        let now_ms = parse_time("2026-03-29T22:30Z", 0).unwrap();
        let berlin = || TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let parse = |text| parse_time_in(text, now_ms, berlin).map(utc_text);

        for (text, meant) in [
            ("today", "2026-03-29T22:00:00Z"),
            ("yesterday", "2026-03-28T23:00:00Z"),
            ("tomorrow", "2026-03-30T22:00:00Z"),
            ("09:00", "2026-03-30T07:00:00Z"),
            ("9:00:30.5", "2026-03-30T07:00:30Z"),
            ("09:00Z", "2026-03-30T09:00:00Z"),
            ("09:00-05:00", "2026-03-30T14:00:00Z"),
            ("Yesterday 9:00", "2026-03-29T07:00:00Z"),
            ("09:00 yesterday", "2026-03-29T07:00:00Z"),
            ("2026-03-30 09:00", "2026-03-30T07:00:00Z"),
            ("2026-03-30", "2026-03-29T22:00:00Z"),
            ("2026-10-25T02:30:00+01:00", "2026-10-25T01:30:00Z"),
        ] {
            assert_eq!(parse(text).as_deref(), Ok(meant), "{text}");
        }
        for text in ["9", "0900", "25:00", "-1:30", "today 9", "9:00pm", ":", ""] {
            assert!(parse(text).is_err(), "{text}");
        }

        for (text, advice) in [
            (
                "yesterday 02:30",
                "forward; write 2026-03-29T01:30:00+01:00 or 2026-03-29T03:30:00+02:00",
            ),
            (
                "2026-10-25T02:30",
                "back; write 2026-10-25T02:30:00+02:00 or 2026-10-25T02:30:00+01:00",
            ),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.ends_with(advice), "{error}");
        }
        assert!(parse_past_time("tomorrow", now_ms, "--all").is_err());
    }

    #[test]
    fn a_day_starts_even_if_the_clocks_change_at_midnight() {
        let havana = || TimeZone::posix("CST5CDT,M3.2.0/0,M11.1.0/1").unwrap();
        let now_ms = parse_time("2026-03-08T20:00Z", 0).unwrap();

        for (text, meant) in [
            ("2026-03-08", "2026-03-08T05:00:00Z"),
            ("today", "2026-03-08T05:00:00Z"),
            ("2026-11-01", "2026-11-01T04:00:00Z"),
        ] {
            let parsed = parse_time_in(text, now_ms, havana).map(utc_text);
            assert_eq!(parsed.as_deref(), Ok(meant), "{text}");
        }
    }

    #[test]
    fn parses_short_durations() {
        for (text, ms) in [
            ("90s", 90_000),
            ("2h30m", 9_000_000),
            ("1d", 86_400_000),
            ("2h 30m", 9_000_000),
        ] {
            assert_eq!(duration_ms(text), Ok(ms), "{text}");
        }
        assert!(duration_ms("soon").is_err());
    }

    #[test]
    fn timestamps_use_the_requested_format() {
        let text =
            |format: &str| TimeFormat::parse(format).map(|format| format.text(SAMPLE_TIME_MS + 7));
        assert_eq!(text("ms"), Ok("1769848200007".into()));
        assert_eq!(text("UTC"), Ok("2026-01-31T08:30:00.007Z".into()));
        assert_eq!(text("%Y").unwrap(), "2026");
        assert_eq!(TimeFormat::Utc.text(-1), "-1");
        assert!(
            text("iso")
                .unwrap_err()
                .starts_with("'iso' is not a valid time format; try utc")
        );
        assert!(
            text("%!")
                .unwrap_err()
                .starts_with("'%!' is not a valid time format (")
        );

        // The string depends on the local time zone, so compare the parsed instant.
        assert_eq!(
            parse_time(&text("local").unwrap(), 0),
            Ok(SAMPLE_TIME_MS + 7)
        );
    }
}
