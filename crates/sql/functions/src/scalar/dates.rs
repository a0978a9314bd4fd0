//! Date and time functions. The default time zone is always UTC.

use ottla_java::time::calendar::DAY_MS;
use ottla_java::time::{DateTimeFormatter, SimpleDateFormat, Temporal, ZoneId};
use ottla_sql_language::Value;

use crate::arguments::Arguments;
use crate::cache::Cache;
use crate::failure::{Failure, Outcome, fail};
use crate::function::{Function, ScalarClosure, functions};

pub(crate) const FUNCTIONS: &[Function] = functions! { "DATE / TIME":
    "CONVERT_TZ" ["TIMESTAMP timestamp, VARCHAR fromTimeZone, VARCHAR toTimeZone -> TIMESTAMP"]
        "Shifts a timestamp by the difference between two time zones." Prepared(|_| convert_zone());
    "DATEADD" ["UNIT unit, INT interval, DATE date -> DATE"] "Adds an interval to a date." Plain(|a| add_interval(a, 1));
    "DATESUB" ["UNIT unit, INT interval, DATE date -> DATE"] "Subtracts an interval from a date." Plain(|a| add_interval(a, -1));
    "DATETOSTRING" ["INT! epochDays, VARCHAR formatPattern -> VARCHAR"] "Formats days since 1970. FORMAT_DATE is its successor."
        Prepared(|_| with_pattern(print_date));
    "FORMAT_DATE" ["DATE date, VARCHAR formatPattern -> VARCHAR"] "Formats a date by a pattern." Prepared(|_| with_pattern(print_date));
    "FORMAT_TIME" ["TIME time, VARCHAR formatPattern -> VARCHAR"] "Formats a time of day by a pattern."
        Prepared(|_| with_pattern(|a, pattern, _| Ok(pattern.format(Temporal::time(a.integer(0)?))?.into())));
    "FORMAT_TIMESTAMP" ["TIMESTAMP timestamp, VARCHAR formatPattern -> VARCHAR", "TIMESTAMP timestamp, VARCHAR formatPattern, VARCHAR timeZone -> VARCHAR"]
        "Formats a timestamp by a pattern, in a time zone or in GMT." Prepared(|_| with_pattern(print_instant));
    "FROM_DAYS" ["INT! days -> DATE"] "Converts days since 1970 to a date." Plain(|a| date(a.integer(0)?));
    "FROM_UNIXTIME" ["BIGINT epochMilli -> TIMESTAMP"] "Converts milliseconds since 1970 to a timestamp."
        Plain(|a| a.integer(0).map(Value::Timestamp));
    "PARSE_DATE" ["VARCHAR formattedDate, VARCHAR formatPattern -> DATE"]
        "Reads a date by a pattern of Java's SimpleDateFormat, and ignores the text after it." Prepared(|_| parse_date());
    "PARSE_TIME" ["VARCHAR formattedTime, VARCHAR formatPattern -> TIME"] "Reads a time of day by a pattern."
        Prepared(|_| with_pattern(parse_time));
    "PARSE_TIMESTAMP" [
        "VARCHAR formattedTimestamp, VARCHAR formatPattern -> TIMESTAMP",
        "VARCHAR formattedTimestamp, VARCHAR formatPattern, VARCHAR timeZone -> TIMESTAMP"
    ] "Reads a timestamp by a pattern. A zone in the text goes before the given one, and that \
       before GMT."
        Prepared(|_| with_pattern(|a, pattern, zone| Ok(Value::Timestamp(pattern.parse(a.text(0)?)?.instant(zone)?))));
    "STRINGTODATE" ["VARCHAR! formattedDate, VARCHAR! formatPattern -> INT"] "Reads a date as days since 1970. PARSE_DATE is its successor."
        Prepared(|_| with_pattern(parse_days));
    "STRINGTOTIMESTAMP" [
        "VARCHAR! formattedTimestamp, VARCHAR! formatPattern -> BIGINT",
        "VARCHAR! formattedTimestamp, VARCHAR! formatPattern, VARCHAR! timeZone -> BIGINT"
    ] "Reads a timestamp as milliseconds since 1970. PARSE_TIMESTAMP is its successor."
        Prepared(|_| with_pattern(|a, pattern, zone| Ok(Value::BigInt(pattern.parse(a.text(0)?)?.instant(zone)?))));
    "TIMEADD" ["UNIT unit, INT interval, TIME time -> TIME"] "Adds an interval to a time of day, around midnight too." Plain(|a| add_interval(a, 1));
    "TIMESUB" ["UNIT unit, INT interval, TIME time -> TIME"] "Subtracts an interval from a time of day, around midnight too."
        Plain(|a| add_interval(a, -1));
    "TIMESTAMPADD" ["UNIT unit, INT interval, TIMESTAMP timestamp -> TIMESTAMP"] "Adds an interval to a timestamp." Plain(|a| add_interval(a, 1));
    "TIMESTAMPSUB" ["UNIT unit, INT interval, TIMESTAMP timestamp -> TIMESTAMP"] "Subtracts an interval from a timestamp."
        Plain(|a| add_interval(a, -1));
    "TIMESTAMPTOSTRING" ["BIGINT! epochMilli, VARCHAR formatPattern -> VARCHAR", "BIGINT! epochMilli, VARCHAR formatPattern, VARCHAR timeZone -> VARCHAR"]
        "Formats milliseconds since 1970. FORMAT_TIMESTAMP is its successor." Prepared(|_| with_pattern(print_instant));
    "UNIX_DATE" ["-> INT", "DATE date -> INT"] "Returns the days since 1970 of a date, or of today."
        Plain(|a| Ok(Value::Integer(if a.0.is_empty() { now().div_euclid(DAY_MS) } else { a.integer(0)? } as i32)));
    "UNIX_TIMESTAMP" ["-> BIGINT", "TIMESTAMP timestamp -> BIGINT"] "Returns the milliseconds since 1970 of a timestamp, or of now."
        Plain(|a| Ok(Value::BigInt(if a.0.is_empty() { now() } else { a.integer(0)? })));
};

fn now() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

fn date(days: i64) -> Outcome {
    i32::try_from(days)
        .map(Value::Date)
        .map_err(|_| Failure::new("The date is too far from 1970"))
}

fn add_interval(arguments: Arguments, sign: i64) -> Outcome {
    let by = arguments.integer(0)? * arguments.integer(1)? * sign;
    let from = arguments.integer(2)?;
    match arguments.get(2) {
        Value::Date(_) => date((from * DAY_MS + by) / DAY_MS),
        Value::Time(_) => Ok(Value::Time((from + by).rem_euclid(DAY_MS) as i32)),
        _ => Ok(Value::Timestamp(from.wrapping_add(by))),
    }
}

fn zone_cache() -> Cache<ZoneId> {
    Cache::new(|id| Ok(ZoneId::parse(id)?))
}

fn convert_zone() -> ScalarClosure {
    let sources = zone_cache();
    let targets = zone_cache();
    Box::new(move |arguments| {
        let ms = arguments.integer(0)?;
        let offset = |zones: &Cache<ZoneId>, index| {
            zones.with(arguments.text(index)?, |zone| Ok(zone.offset_at(ms)))
        };
        Ok(Value::Timestamp(ms.wrapping_add(
            (offset(&targets, 2)? - offset(&sources, 1)?) * 1000,
        )))
    })
}

/// Wraps a function whose second argument is a format pattern and third a time zone.
fn with_pattern(body: fn(Arguments, &DateTimeFormatter, &ZoneId) -> Outcome) -> ScalarClosure {
    let patterns = Cache::new(|pattern| Ok(DateTimeFormatter::from_pattern(pattern)?));
    let zones = zone_cache();
    Box::new(move |arguments| {
        let pattern = arguments.text(1)?;
        let zone = arguments.text_or(2, "GMT");
        let outcome = patterns.with(pattern, |pattern| {
            zones.with(zone, |zone| body(arguments, pattern, zone))
        });
        outcome.map_err(|failure| failure.within(format_args!("With formatter '{pattern}'")))
    })
}

fn print_date(arguments: Arguments, pattern: &DateTimeFormatter, _: &ZoneId) -> Outcome {
    Ok(pattern
        .format(Temporal::date(arguments.integer(0)?))?
        .into())
}

fn print_instant(arguments: Arguments, pattern: &DateTimeFormatter, zone: &ZoneId) -> Outcome {
    Ok(pattern
        .format(Temporal::instant(arguments.integer(0)?, zone))?
        .into())
}

fn parse_time(arguments: Arguments, pattern: &DateTimeFormatter, _: &ZoneId) -> Outcome {
    let parsed = pattern.parse(arguments.text(0)?)?;
    if parsed.has_date_field() {
        fail!("Time format contains date field.");
    }
    if !parsed.has_hour() {
        fail!("The pattern must include the hour of the day");
    }
    Ok(Value::Time((parsed.time()? % DAY_MS) as i32))
}

fn parse_days(arguments: Arguments, pattern: &DateTimeFormatter, _: &ZoneId) -> Outcome {
    let Some(days) = pattern.parse(arguments.text(0)?)?.date()? else {
        fail!("The pattern must specify a complete date")
    };
    Ok(Value::Integer(days as i32))
}

fn parse_date() -> ScalarClosure {
    let formats = Cache::new(|pattern| SimpleDateFormat::new(pattern).map_err(Failure::new));
    Box::new(move |arguments| {
        let text = arguments.text(0)?;
        let pattern = arguments.text(1)?;
        match formats.with(pattern, |format| Ok(format.parse(text)))? {
            None => fail!("Failed to parse date '{text}' with formatter '{pattern}'"),
            Some(ms) if ms % DAY_MS != 0 => fail!("Date format contains time field."),
            Some(ms) => date(ms / DAY_MS),
        }
    })
}
