//! Converts dates and times between database text formats and Connect's epoch counts.
//!
//! Instants are durations since the epoch, because jiff's `Timestamp` cannot represent 9999-12-31,
//! which many tables use to mean "never".

use jiff::civil::{Date, DateTime, Time, date};
use jiff::fmt::temporal::Pieces;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};
use ottla_java::time::calendar::format_date;

pub const EPOCH: DateTime = date(1970, 1, 1).at(0, 0, 0, 0);

/// The sentinels that pgjdbc and Debezium use for `infinity` and `-infinity`.
pub const INFINITY: i64 = 9_223_372_036_825_200_000;
pub const MINUS_INFINITY: i64 = -9_223_372_036_832_400_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// A wall-clock time in `db.timezone`.
    Local(DateTime),
    Instant(SignedDuration),
}

impl Moment {
    /// Parses ISO 8601 with `T` or a space, an optional time and offset, and PostgreSQL's `BC`
    /// suffix.
    pub fn parse(text: &str) -> Option<Moment> {
        if let Some((year, rest)) = text
            .strip_suffix(" BC")
            .and_then(|text| text.split_once('-'))
        {
            // 1 BC is the year 0.
            let year = 1 - i32::from(year.parse::<u16>().ok().filter(|year| *year > 0)?);
            return Moment::parse_iso(&format!("{year:+07}-{rest}"));
        }
        // CDC events write negative years with four digits, but jiff requires six.
        match text
            .strip_prefix('-')
            .filter(|rest| rest.find('-') == Some(4))
        {
            Some(rest) => Moment::parse_iso(&format!("-00{rest}")),
            None => Moment::parse_iso(text),
        }
    }

    fn parse_iso(text: &str) -> Option<Moment> {
        let pieces = Pieces::parse(text).ok()?;
        let local = pieces
            .date()
            .to_datetime(pieces.time().unwrap_or(Time::midnight()));
        match pieces.to_numeric_offset() {
            Some(offset) => Some(Moment::Instant(
                local.duration_since(EPOCH) - offset.duration_since(Offset::UTC),
            )),
            None => pieces
                .time_zone_annotation()
                .is_none()
                .then_some(Moment::Local(local)),
        }
    }

    /// Resolves an ambiguous local time to the earlier instant.
    pub fn instant(self, zone: &TimeZone) -> SignedDuration {
        match self {
            Moment::Instant(instant) => instant,
            Moment::Local(local) => {
                let (AmbiguousOffset::Unambiguous { offset }
                | AmbiguousOffset::Gap { before: offset, .. }
                | AmbiguousOffset::Fold { before: offset, .. }) =
                    zone.to_ambiguous_timestamp(local).offset();
                local.duration_since(EPOCH) - offset.duration_since(Offset::UTC)
            }
        }
    }

    /// Returns `None` after the year 9999.
    pub fn local(self, zone: &TimeZone) -> Option<DateTime> {
        match self {
            Moment::Local(local) => Some(local),
            Moment::Instant(instant) => EPOCH
                .checked_add(
                    instant.checked_add(offset_at(instant, zone).duration_since(Offset::UTC))?,
                )
                .ok(),
        }
    }
}

pub fn offset_at(instant: SignedDuration, zone: &TimeZone) -> Offset {
    let end = if instant.is_negative() {
        Timestamp::MIN
    } else {
        Timestamp::MAX
    };
    zone.to_offset(Timestamp::from_duration(instant).unwrap_or(end))
}

/// Converts to whole units of `unit_ns` nanoseconds, rounding down.
pub fn to_units(instant: SignedDuration, unit_ns: i128) -> Option<i64> {
    instant.as_nanos().div_euclid(unit_ns).try_into().ok()
}

pub fn date_of(days: i64) -> Option<Date> {
    Some(
        EPOCH
            .checked_add(SignedDuration::from_secs(days.checked_mul(86_400)?))
            .ok()?
            .date(),
    )
}

/// Parses an ISO 8601 date or timestamp with a signed, extended year. The default offset is UTC.
pub fn parse_extended_year(text: &str) -> Option<SignedDuration> {
    const GREGORIAN_CYCLE_SECS: i64 = 146_097 * 86_400;
    let (year, rest) = text.split_at(1 + text.strip_prefix(['+', '-'])?.find('-')?);
    let year = i64::from(year.parse::<i32>().ok()?);
    // The calendar repeats every 400 years.
    let near = 2000 + year.rem_euclid(400);
    let since = Moment::parse(&format!("{near}{rest}"))?.instant(&TimeZone::UTC);
    since.checked_add(SignedDuration::from_secs(
        (year - near) / 400 * GREGORIAN_CYCLE_SECS,
    ))
}

/// Prints a moment of any year in UTC, as `+12345-02-28T10:00:00`. Midnight is left out.
pub fn format_extended_year(since: SignedDuration) -> String {
    const DAY_NS: i128 = 86_400_000_000_000;
    let date = format_date(to_units(since, DAY_NS).unwrap_or_default());
    match since.as_nanos().rem_euclid(DAY_NS) as i64 {
        0 => date,
        nanos => format!("{date}T{}", format_time(SignedDuration::from_nanos(nanos))),
    }
}

/// Prints a time, which in MySQL and in an interval may be negative or longer than a day.
pub fn format_time(time: SignedDuration) -> String {
    let sign = if time.is_negative() { "-" } else { "" };
    let length = time.unsigned_abs();
    let seconds = length.as_secs();
    let fraction = format!(".{:09}", length.subsec_nanos());
    format!(
        "{sign}{:02}:{:02}:{:02}{}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60,
        fraction.trim_end_matches('0').trim_end_matches('.')
    )
}

pub fn sql_text(local: DateTime) -> String {
    format!("{} {}", local.date(), local.time())
}

/// Converts a date string to PostgreSQL's era notation, in which year 0 is 1 BC.
pub fn with_era(text: String, year: i16) -> String {
    match text.trim_start_matches('-').split_once('-') {
        Some((_, rest)) if year <= 0 => format!("{:04}-{rest} BC", 1 - year),
        _ => text,
    }
}

/// Reads a name such as `Europe/Paris`, or one of Java's offsets such as `GMT+8` and `+05:30`.
pub fn parse_zone(name: &str) -> Result<TimeZone, String> {
    let offset = name
        .strip_prefix("GMT")
        .or_else(|| name.strip_prefix("UTC"))
        .unwrap_or(name);
    let fixed = || {
        let sign = if offset.starts_with('-') { -1 } else { 1 };
        let digits = offset.strip_prefix(['+', '-'])?;
        let (hours, minutes) = digits.split_once(':').unwrap_or((digits, "0"));
        let minutes =
            i32::from(hours.parse::<u8>().ok()?) * 60 + i32::from(minutes.parse::<u8>().ok()?);
        Offset::from_seconds(sign * minutes * 60)
            .ok()
            .map(TimeZone::fixed)
    };

    if offset.is_empty() || name == "Etc/UTC" {
        return Ok(TimeZone::UTC);
    }

    fixed()
        .or_else(|| TimeZone::get(name).ok())
        .ok_or_else(|| "this machine has no such time zone; write one like Europe/Paris".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(text: &str, name: &str) -> Option<i64> {
        to_units(
            Moment::parse(text)?.instant(&parse_zone(name).unwrap()),
            1_000_000,
        )
    }

    #[test]
    fn the_zone_applies_only_to_times_without_an_offset() {
        assert_eq!(millis("1970-01-01 08:00:01.5", "GMT+8"), Some(1500));
        assert_eq!(millis("1970-01-01T00:00:01Z", "GMT+8"), Some(1000));
        assert_eq!(millis("1970-01-01 00:53:28+00:53:28", "-05:30"), Some(0));
        assert_eq!(millis("1969-12-31 23:59:59.9995", "UTC"), Some(-1));
        assert_eq!(
            millis("0044-03-15 00:00:00+00 BC", "UTC"),
            Some(-735_160 * 86_400_000)
        );
        assert_eq!(millis("0001-12-31 BC", "UTC"), Some(-719_163 * 86_400_000));
        assert_eq!(millis("tomorrow", "UTC"), None);
    }

    proptest::proptest! {
        #[test]
        fn years_beyond_9999_round_trip(micros in 253_402_300_800_000_000..i64::MAX) {
            let since = SignedDuration::from_micros(micros);
            proptest::prop_assert_eq!(parse_extended_year(&format_extended_year(since)), Some(since));
        }
    }

    #[test]
    fn the_last_day_of_9999_is_in_range() {
        let last = millis("9999-12-31 23:59:59", "UTC").unwrap();
        let local = Moment::Instant(SignedDuration::from_millis(last)).local(&TimeZone::UTC);
        assert_eq!(local.map(sql_text).as_deref(), Some("9999-12-31 23:59:59"));
        assert_eq!(
            Moment::Instant(SignedDuration::MAX).local(&parse_zone("+01:00").unwrap()),
            None
        );
    }
}
