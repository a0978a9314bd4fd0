//! Formats and parses times with `strftime` formats and PostgreSQL templates.

use jiff::fmt::strtime::{self, BrokenDownTime};
use jiff::tz::{Offset, TimeZone};
use ottla_sql_language::times::{DAY_US, timestamp_value};
use ottla_sql_language::{SqlResult, Value};

use super::binding::Param::{Text, Timestamp};
use super::binding::{Call, CompiledArg, Definition};
use super::number_formats;
use crate::expression::Expr;
use crate::function::{Failure, Outcome};
use crate::operators::cast_to;
use crate::operators::constants::constant_text;
use crate::operators::interval::Interval;
use crate::operators::values::{check_bytes, excerpt, integer, no_value, text};
use crate::types::Type;

pub(super) const FUNCTIONS: &[Definition] = &[
    (&["STRFTIME"], strftime),
    (&["STRPTIME"], |call| {
        read(call, |format| Ok(from_strftime(format)))
    }),
    (&["TO_CHAR"], to_char),
    (&["TO_DATE"], read_by_template),
    (&["DAYNAME"], |call| name(call, "%A")),
    (&["MONTHNAME"], |call| name(call, "%B")),
];

/// A part of a format, in jiff's notation.
struct FormatSegment {
    format: String,
    /// The padded width. PostgreSQL pads month and day names with spaces.
    width: usize,
    is_lower_case: bool,
    /// Computes the text from the formatted number, for the patterns that jiff lacks.
    from_number: Option<fn(u32) -> String>,
}

type FormatTranslator = fn(&str) -> Result<Vec<FormatSegment>, String>;

/// Numeric template patterns, case-insensitive. Ordered so that the longest match wins.
const NUMERIC_PATTERNS: &[(&str, &str)] = &[
    ("YYYY", "%Y"),
    ("IYYY", "%G"),
    ("YY", "%y"),
    ("MM", "%m"),
    ("DDD", "%j"),
    ("DD", "%d"),
    ("IW", "%V"),
    ("ID", "%u"),
    ("Q", "%q"),
    ("HH24", "%H"),
    ("HH12", "%I"),
    ("HH", "%I"),
    ("MI", "%M"),
    ("SS", "%S"),
    ("MS", "%3f"),
    ("US", "%6f"),
    ("TZH:TZM", "%:z"),
    ("OF", "%:::z"),
];

/// Textual patterns, whose case sets the output's case, with jiff's specifier and the width.
const TEXT_PATTERNS: &[(&str, char, usize)] = &[
    ("MONTH", 'B', 9),
    ("MON", 'b', 0),
    ("DAY", 'A', 9),
    ("DY", 'a', 0),
    ("AM", 'p', 0),
    ("PM", 'p', 0),
    ("TZ", 'Z', 0),
];

fn piece(format: impl Into<String>) -> FormatSegment {
    FormatSegment {
        format: format.into(),
        width: 0,
        is_lower_case: false,
        from_number: None,
    }
}

/// Translates the DuckDB format specifiers that differ from jiff's.
fn from_strftime(format: &str) -> Vec<FormatSegment> {
    let mut characters = format.chars();
    let mut translated = String::new();
    while let Some(character) = characters.next() {
        translated.push(character);
        match (character == '%').then(|| characters.next()).flatten() {
            Some('f') => translated += "6f",
            Some('g') => translated += "3f",
            Some('n') => translated += "9f",
            Some('c') => translated += "F %T",
            Some('x') => translated += "F",
            Some('X') => translated += "T",
            other => translated.extend(other),
        }
    }
    vec![piece(translated)]
}

fn from_template(template: &str) -> Result<Vec<FormatSegment>, String> {
    let mut rest = template;
    let mut pieces = Vec::new();
    while let Some(first) = rest.chars().next() {
        let is_unpadded = begins_with(rest, "FM");
        let (next, length) = match pattern(if is_unpadded { &rest[2..] } else { rest }, is_unpadded)
        {
            Some((next, length)) => (next, length + if is_unpadded { 2 } else { 0 }),
            None if first == '"' => {
                let quoted = rest[1..].split('"').next().unwrap_or("");
                (
                    piece(quoted.replace('%', "%%")),
                    (quoted.len() + 2).min(rest.len()),
                )
            }
            // Reject unsupported PostgreSQL patterns instead of copying them as literal text.
            None if first.is_ascii_alphabetic() && !matches!(first, 'T' | 'Z')
                || begins_with(rest, "TH") =>
            {
                return Err(format!(
                    "Unknown pattern at {}. Put plain text in double quotes",
                    excerpt(rest)
                ));
            }
            None => (
                piece(first.to_string().replace('%', "%%")),
                first.len_utf8(),
            ),
        };
        rest = &rest[length..];

        let is_ordinal = begins_with(rest, "TH")
            && matches!(&*next.format, "%d" | "%-d" | "%q")
            && next.from_number.is_none();
        let suffix = is_ordinal.then(|| FormatSegment {
            is_lower_case: rest.starts_with('t'),
            from_number: Some(ordinal_suffix),
            ..piece(&next.format)
        });
        pieces.extend([next].into_iter().chain(suffix));
        if is_ordinal {
            rest = &rest["TH".len()..];
        }
    }

    Ok(pieces)
}

fn ordinal_suffix(day: u32) -> String {
    match day {
        1 | 21 | 31 => "ST",
        2 | 22 => "ND",
        3 | 23 => "RD",
        _ => "TH",
    }
    .to_owned()
}

fn begins_with(text: &str, pattern: &str) -> bool {
    text.get(..pattern.len())
        .is_some_and(|front| front.eq_ignore_ascii_case(pattern))
}

/// Parses the template pattern at the start of `text`. Also returns its length.
fn pattern(text: &str, is_unpadded: bool) -> Option<(FormatSegment, usize)> {
    if let Some((name, format)) = NUMERIC_PATTERNS
        .iter()
        .find(|(name, _)| begins_with(text, name) && !begins_with(text, "SSSS"))
    {
        let drops_zeros = is_unpadded && format.len() == 2;
        return Some((
            piece(if drops_zeros {
                format.replace('%', "%-")
            } else {
                (*format).to_owned()
            }),
            name.len(),
        ));
    }

    let Some((name, letter, width)) = TEXT_PATTERNS
        .iter()
        .find(|(name, ..)| begins_with(text, name))
    else {
        let name = ["WW", "W", "D"]
            .into_iter()
            .find(|name| begins_with(text, name))?;
        let (format, compute): (&str, fn(u32) -> String) = match name {
            "D" => ("%w", |weekday| (weekday + 1).to_string()),
            "WW" if !is_unpadded => ("%j", |day| format!("{:02}", day.div_ceil(7))),
            _ => (if name == "W" { "%d" } else { "%j" }, |day| {
                day.div_ceil(7).to_string()
            }),
        };

        return Some((
            FormatSegment {
                from_number: Some(compute),
                ..piece(format)
            },
            name.len(),
        ));
    };

    let format = format!("%{}{letter}", if text.starts_with(name) { "^" } else { "" });
    let is_lower_case = text.starts_with(|first: char| first.is_ascii_lowercase());
    Some((
        FormatSegment {
            format,
            width: if is_unpadded { 0 } else { *width },
            is_lower_case,
            from_number: None,
        },
        name.len(),
    ))
}

fn format_time(micros: i64, pieces: &[FormatSegment]) -> Result<String, jiff::Error> {
    let time = BrokenDownTime::from(
        &jiff::Timestamp::from_microsecond(micros)?.to_zoned_datetime(TimeZone::UTC),
    );
    let mut whole = String::new();
    for FormatSegment {
        format,
        width,
        is_lower_case,
        from_number,
    } in pieces
    {
        let part = format!("{:<width$}", time.to_string(format)?);
        let part = from_number
            .and_then(|compute| part.parse().ok().map(compute))
            .unwrap_or(part);
        whole += &if *is_lower_case {
            part.to_lowercase()
        } else {
            part
        };
    }

    Ok(whole)
}

fn format_value(time: &Value, pieces: &[FormatSegment]) -> Outcome {
    let whole = format_time(integer(time), pieces)
        .map_err(|error| Failure::NoValue(format!("Cannot print a time: {error}")))?;
    check_bytes(whole.len()).map(|()| whole.into())
}

/// Limits format strings, which may come from records and expand to many times their size.
const MAX_FORMAT_BYTES: usize = 1000;

fn compile_format_arg(
    call: &Call,
    translate: FormatTranslator,
) -> SqlResult<CompiledArg<Vec<FormatSegment>>> {
    CompiledArg::new(&call.arguments[1], move |format| {
        if format.len() > MAX_FORMAT_BYTES {
            return Err(format!(
                "The format of a time is longer than {MAX_FORMAT_BYTES} bytes. Shorten it"
            ));
        }
        let pieces = translate(format)?;
        // Validate the format by formatting an arbitrary time.
        format_time(0, &pieces).map_err(|error| {
            format!(
                "Cannot use {} as the format of a time: {error}",
                excerpt(format)
            )
        })?;
        Ok(pieces)
    })
}

fn print(call: Call, translate: FormatTranslator) -> SqlResult<Expr> {
    let call = call.takes(&[Timestamp, Text])?;
    let formats = compile_format_arg(&call, translate)?;
    call.build(Type::String, move |values| {
        formats.with(&values[1], |pieces| format_value(&values[0], pieces))
    })
}

fn to_char(mut call: Call) -> SqlResult<Expr> {
    if call.ty(0).is_number() {
        return number_formats::to_char(call);
    }
    if !matches!(call.ty(0), Type::Time | Type::Interval) {
        return print(call, from_template);
    }

    let span = cast_to(call.arguments[0].clone(), &Type::Interval)?;
    call.arguments[0] = Expr::strict_call("TIME OF DAY", Type::Timestamp, vec![span], |values| {
        match Interval::from_value(&values[0]) {
            Interval {
                months: 0,
                micros: micros @ 0..DAY_US,
            } => Ok(timestamp_value(micros)),
            other => no_value(format!(
                "TO_CHAR takes an interval of 0 to 24 hours, not {other}"
            )),
        }
    });

    print(call, |template| {
        let pieces = from_template(template)?;
        // These two times differ only in their dates.
        let has_date = format_time(0, &pieces).ok() != format_time(500 * DAY_US, &pieces).ok();
        if has_date {
            Err("A TIME or an INTERVAL has no date to format. Use EXTRACT".to_owned())
        } else {
            Ok(pieces)
        }
    })
}

/// As in DuckDB and SQLite, the format may come first.
fn strftime(mut call: Call) -> SqlResult<Expr> {
    if call
        .arguments
        .first()
        .and_then(constant_text)
        .is_some_and(|first| first.contains('%'))
    {
        call.arguments.reverse();
    }
    print(call, |format| Ok(from_strftime(format)))
}

fn name(call: Call, format: &str) -> SqlResult<Expr> {
    let pieces = [piece(format)];
    call.takes(&[Timestamp])?
        .build(Type::String, move |values| {
            format_value(&values[0], &pieces)
        })
}

pub(super) fn read_by_template(call: Call) -> SqlResult<Expr> {
    read(call, |template| {
        let pieces = from_template(template)?;
        if pieces.iter().any(|piece| piece.from_number.is_some()) {
            Err("Only TO_CHAR takes D, W, WW and TH".to_owned())
        } else {
            Ok(pieces)
        }
    })
}

/// Binds a function that parses its first argument by the format in its second.
fn read(call: Call, translate: FormatTranslator) -> SqlResult<Expr> {
    let call = call.takes(&[Text, Text])?;
    let formats = compile_format_arg(&call, translate)?;
    let is_date = call.identity == "TO_DATE";
    let to_value = move |micros: i64| {
        if is_date {
            Value::Date(micros.div_euclid(DAY_US) as i32)
        } else {
            timestamp_value(micros)
        }
    };

    call.build(
        if is_date { Type::Date } else { Type::Timestamp },
        move |values| {
            formats.with(&values[1], |pieces| {
                let format: String = pieces.iter().map(|piece| piece.format.as_str()).collect();
                let unreadable = |_| {
                    Failure::NoValue(format!(
                        "Cannot read {} by {}",
                        excerpt(text(&values[0])),
                        excerpt(text(&values[1]))
                    ))
                };
                parse_time(text(&values[0]).trim_end(), &format)
                    .map(to_value)
                    .map_err(unreadable)
            })
        },
    )
}

/// Parses a time. Missing fields default to 1900-01-01T00:00Z, as in C and DuckDB.
fn parse_time(text: &str, format: &str) -> Result<i64, jiff::Error> {
    let mut time = strtime::parse(format, text)?;
    let instant = match time.timestamp() {
        Some(instant) => instant,
        None => {
            if time.iso_week().is_none() {
                time.set_year(time.year().or(Some(1900)))?;
            }

            let weeks = [
                time.iso_week(),
                time.sunday_based_week(),
                time.monday_based_week(),
            ];
            if weeks == [None; 3] && time.day_of_year().is_none() {
                time.set_month(time.month().or(Some(1)))?;
                time.set_day(time.day().or(Some(1)))?;
            }

            time.offset()
                .unwrap_or(Offset::UTC)
                .to_timestamp(time.to_datetime()?)?
        }
    };

    Ok(instant.as_microsecond())
}
