//! Functions that extract date parts, and that truncate or bucket times.

use bigdecimal::BigDecimal;
use ottla_java::time::calendar::{civil, epoch_day, month_length};
use ottla_sql_language::times::{DAY_US, timestamp_value};
use ottla_sql_language::{SqlResult, Value};

use super::binding::Param::{Any, Span, Text, Timestamp};
use super::binding::{Call, Definition};
use crate::expression::Expr;
use crate::function::Outcome;
use crate::operators::decimals::ANY_DECIMAL;
use crate::operators::interval::{HOUR_US, Interval, MINUTE_US, MONTH_US, on_day, out_of_range};
use crate::operators::values::{excerpt, integer, no_value};
use crate::operators::{cast_to, days_as_interval, literal, to_timestamp, typed_time_of_day};
use crate::types::Type;

pub(super) const FUNCTIONS: &[Definition] = &[
    (&["DATE_PART", "DATEPART"], date_part),
    (&["EPOCH"], |call| {
        extract_as_decimal(call.takes(&[Any])?, "epoch")
    }),
    (&["YEAR"], |call| extract_as_integer(call, "year")),
    (&["QUARTER"], |call| extract_as_integer(call, "quarter")),
    (&["MONTH"], |call| extract_as_integer(call, "month")),
    (&["WEEK", "WEEKOFYEAR"], |call| {
        extract_as_integer(call, "week")
    }),
    (&["DAY", "DAYOFMONTH"], |call| {
        extract_as_integer(call, "day")
    }),
    (&["DAYOFWEEK"], |call| extract_as_integer(call, "dow")),
    (&["ISODOW"], |call| extract_as_integer(call, "isodow")),
    (&["ISOYEAR"], |call| extract_as_integer(call, "isoyear")),
    (&["DAYOFYEAR"], |call| extract_as_integer(call, "doy")),
    (&["HOUR"], |call| extract_as_integer(call, "hour")),
    (&["MINUTE"], |call| extract_as_integer(call, "minute")),
    (&["SECOND"], |call| extract_as_integer(call, "second")),
    (&["AGE"], age),
    (&["LAST_DAY"], last_day),
    (&["DATE_TRUNC", "DATETRUNC"], truncate),
    (&["DATE_DIFF", "DATEDIFF"], date_diff),
    (&["DATE_BIN"], |call| {
        bucket(call.takes_at_least(2, &[Span, Timestamp, Timestamp])?)
    }),
    (&["TIME_BUCKET"], |call| {
        let is_date = *call.ty(1) == Type::Date;
        let start = bucket(call.takes_at_least(2, &[Span, Timestamp, Timestamp])?)?;
        if is_date {
            cast_to(start, &Type::Date)
        } else {
            Ok(start)
        }
    }),
];

/// Monday, 3 January 2000: the origin for time buckets, except month-based ones.
const FIRST_MONDAY_US: i64 = 946_857_600_000_000;

struct Field {
    /// Aliases besides the unit's own names.
    names: &'static [&'static str],
    /// The decimal scale of the extracted value.
    places: i64,
    /// Whether the field applies to TIME.
    applies_to_time: bool,
    of_timestamp: fn(i64) -> i64,
    of_interval: Option<fn(Interval) -> i64>,
}

const fn date_field(
    names: &'static [&'static str],
    of_timestamp: fn(i64) -> i64,
    of_interval: Option<fn(Interval) -> i64>,
) -> Field {
    Field {
        names,
        places: 0,
        applies_to_time: false,
        of_timestamp,
        of_interval,
    }
}

const fn time_field(
    names: &'static [&'static str],
    places: i64,
    of_timestamp: fn(i64) -> i64,
    of_interval: fn(Interval) -> i64,
) -> Field {
    Field {
        names,
        places,
        applies_to_time: true,
        of_timestamp,
        of_interval: Some(of_interval),
    }
}

const FIELDS: &[Field] = &[
    date_field(
        &["millennium"],
        |micros| (year(micros) + 999).div_euclid(1000),
        Some(|span| span.months / 12_000),
    ),
    date_field(
        &["century"],
        |micros| (year(micros) + 99).div_euclid(100),
        Some(|span| span.months / 1200),
    ),
    date_field(
        &["decade"],
        |micros| year(micros).div_euclid(10),
        Some(|span| span.months / 120),
    ),
    date_field(&["year"], year, Some(|span| span.months / 12)),
    date_field(
        &["isoyear"],
        |micros| civil(iso_week_thursday(micros)).0,
        None,
    ),
    date_field(
        &["quarter"],
        |micros| (civil(days(micros)).1 + 2) / 3,
        Some(|span| span.months % 12 / 3 + 1),
    ),
    date_field(
        &["month"],
        |micros| civil(days(micros)).1,
        Some(|span| span.months % 12),
    ),
    date_field(
        &["week", "weekofyear"],
        |micros| (day_of_year(iso_week_thursday(micros)) + 6) / 7,
        None,
    ),
    date_field(
        &["day", "dayofmonth"],
        |micros| civil(days(micros)).2,
        Some(|span| span.micros / DAY_US),
    ),
    date_field(
        &["dow", "dayofweek", "weekday"],
        |micros| (days(micros) + 4).rem_euclid(7),
        None,
    ),
    date_field(
        &["isodow"],
        |micros| (days(micros) + 3).rem_euclid(7) + 1,
        None,
    ),
    date_field(
        &["doy", "dayofyear"],
        |micros| day_of_year(days(micros)),
        None,
    ),
    date_field(
        &["timezone", "timezone_hour", "timezone_minute"],
        |_| 0,
        None,
    ),
    time_field(
        &["hour"],
        0,
        |micros| micros.rem_euclid(DAY_US) / HOUR_US,
        |span| span.micros % DAY_US / HOUR_US,
    ),
    time_field(
        &["minute"],
        0,
        |micros| micros.rem_euclid(HOUR_US) / MINUTE_US,
        |span| span.micros % HOUR_US / MINUTE_US,
    ),
    time_field(
        &["second"],
        6,
        |micros| micros.rem_euclid(MINUTE_US),
        |span| span.micros % MINUTE_US,
    ),
    time_field(
        &["millisecond"],
        3,
        |micros| micros.rem_euclid(MINUTE_US),
        |span| span.micros % MINUTE_US,
    ),
    time_field(
        &["microsecond"],
        0,
        |micros| micros.rem_euclid(MINUTE_US),
        |span| span.micros % MINUTE_US,
    ),
    time_field(&["epoch"], 6, |micros| micros, epoch_micros),
];

fn days(micros: i64) -> i64 {
    micros.div_euclid(DAY_US)
}

fn year(micros: i64) -> i64 {
    civil(days(micros)).0
}

/// Returns the months since January of the year 0.
fn months(micros: i64) -> i64 {
    let (year, month, _) = civil(days(micros));
    year * 12 + month - 1
}

fn start_of_month(months: i64) -> Outcome<i64> {
    on_day(epoch_day(0, months + 1, 1), 0)
}

fn day_of_year(days: i64) -> i64 {
    days - epoch_day(civil(days).0, 1, 1) + 1
}

/// Returns the Thursday of a time's week. In ISO 8601 the week belongs to the year of that day.
fn iso_week_thursday(micros: i64) -> i64 {
    days(micros) - (days(micros) + 3).rem_euclid(7) + 3
}

/// Returns the length of an interval, with years of 365.25 days as in PostgreSQL.
pub(super) fn epoch_micros(span: Interval) -> i64 {
    (span.months / 12)
        .saturating_mul(365 * DAY_US + DAY_US / 4)
        .saturating_add(span.months % 12 * MONTH_US)
        .saturating_add(span.micros)
}

/// Builds a call that extracts a field of the last argument. `make` gets the value and its scale.
fn extract_field(
    mut call: Call,
    name: &str,
    ty: Type,
    make: fn(i64, i64) -> Value,
) -> SqlResult<Expr> {
    let is_named = |field: &&Field| {
        let is_unit =
            Interval::unit(name).is_some_and(|unit| Interval::unit(field.names[0]) == Some(unit));
        is_unit || field.names.iter().any(|own| own.eq_ignore_ascii_case(name))
    };
    let field = FIELDS
        .iter()
        .find(is_named)
        .ok_or_else(|| call.refusal(&format!("does not know the field {}", excerpt(name))))?;
    let source = typed_time_of_day(days_as_interval(
        call.arguments.remove(call.arguments.len() - 1),
    )?)?;
    let identity = format!("{} {}", call.identity, field.names[0]);
    let places = field.places;

    let source = match (&source.ty, field.of_interval) {
        (Type::Interval, Some(read)) => {
            return Ok(Expr::strict_call(
                &identity,
                ty,
                vec![source],
                move |values| Ok(make(read(Interval::from_value(&values[0])), places)),
            ));
        }
        (Type::Time, _) if field.applies_to_time => source,
        (Type::Interval | Type::Time, _) => {
            return Err(call.refusal(&format!(
                "finds no {} in a value of the type {}",
                field.names[0], source.ty
            )));
        }
        _ => to_timestamp(source, call.name)?,
    };

    Ok(Expr::strict_call(
        &identity,
        ty,
        vec![source],
        move |values| Ok(make((field.of_timestamp)(integer(&values[0])), places)),
    ))
}

fn date_part(call: Call) -> SqlResult<Expr> {
    let call = call.takes(&[Text, Any])?;
    let name = call.constant(0, "a field such as 'year'")?.to_owned();
    extract_as_decimal(call, &name)
}

/// Returns a DECIMAL like PostgreSQL, so that dividing the result does not truncate.
fn extract_as_decimal(call: Call, name: &str) -> SqlResult<Expr> {
    extract_field(call, name, ANY_DECIMAL, |number, places| {
        BigDecimal::new(number.into(), places).into()
    })
}

fn extract_as_integer(call: Call, name: &str) -> SqlResult<Expr> {
    extract_field(call.takes(&[Any])?, name, Type::BigInt, |number, places| {
        (number / 10_i64.pow(places as u32)).into()
    })
}

/// Subtracts field by field. As in PostgreSQL, missing days are borrowed from the earlier month.
fn age(mut call: Call) -> SqlResult<Expr> {
    if call.arguments.len() == 1 {
        let today = days(call.context.now_ms * 1000);
        call.arguments.insert(0, literal(Value::Date(today as i32)));
    }

    call.takes(&[Timestamp, Timestamp])?
        .build(Type::Interval, |values| {
            let end = integer(&values[0]);
            let start = integer(&values[1]);
            let earlier = start.min(end);
            let later = start.max(end);
            let micros = (later - start_of_month(months(later))?)
                - (earlier - start_of_month(months(earlier))?);
            let borrowed = i64::from(micros < 0);
            let (year, month, _) = civil(days(earlier));
            let micros = micros + borrowed * month_length(year, month) * DAY_US;
            let span = Interval::try_from_parts(
                Some(months(later) - months(earlier) - borrowed),
                Some(micros),
            )?;
            Ok(if end < start { span.negated() } else { span }.into())
        })
}

fn last_day(call: Call) -> SqlResult<Expr> {
    call.takes(&[Timestamp])?.build(Type::Date, |values| {
        i32::try_from(epoch_day(0, months(integer(&values[0])) + 2, 0))
            .map(Value::Date)
            .map_err(|_| out_of_range())
    })
}

/// Returns the start of the bucket containing `micros`. Buckets are aligned to `origin`.
fn bucket_start(micros: i64, width: Interval, origin: i64) -> Outcome {
    let start = match width {
        Interval {
            months: 0,
            micros: length @ 1..,
        } => {
            let past_start = (i128::from(micros) - i128::from(origin)).rem_euclid(length.into());
            micros
                .checked_sub(past_start as i64)
                .ok_or_else(out_of_range)?
        }
        Interval {
            months: length @ 1..,
            micros: 0,
        } => start_of_month(months(micros) - (months(micros) - months(origin)).rem_euclid(length))?,
        _ => {
            return no_value(format!(
                "A bucket cannot be {width} wide: it must be positive, and have either months or \
                 smaller units"
            ));
        }
    };

    Ok(timestamp_value(start))
}

fn bucket(call: Call) -> SqlResult<Expr> {
    call.build(Type::Timestamp, |values| {
        bucket_start(
            integer(&values[1]),
            Interval::from_value(&values[0]),
            values.get(2).map_or(FIRST_MONDAY_US, integer),
        )
    })
}

/// Moves the unit argument into the function name, so that `'day'` and `'DAY'` compare equal.
fn with_unit(mut call: Call, ty: Type, body: fn(Interval, &[Value]) -> Outcome) -> SqlResult<Expr> {
    let unit = call.unit(0)?;
    call.arguments.remove(0);
    Ok(Expr::strict_call(
        &format!("{} {unit}", call.identity),
        ty,
        call.arguments,
        move |values| body(unit, values),
    ))
}

fn truncate(call: Call) -> SqlResult<Expr> {
    with_unit(
        call.takes(&[Text, Timestamp])?,
        Type::Timestamp,
        |unit, values| {
            // Centuries and millennia start in years such as 2001, not 2000.
            let origin = if unit.months >= 1200 {
                epoch_day(2001, 1, 1) * DAY_US
            } else {
                FIRST_MONDAY_US
            };
            bucket_start(integer(&values[0]), unit, origin)
        },
    )
}

/// Counts the unit boundaries between two times, like DuckDB. The two-argument form follows MySQL,
/// and subtracts the second date from the first.
fn date_diff(call: Call) -> SqlResult<Expr> {
    if call.arguments.len() == 2 {
        return call
            .takes(&[Timestamp, Timestamp])?
            .build(Type::BigInt, |values| {
                Ok((days(integer(&values[0])) - days(integer(&values[1]))).into())
            });
    }

    with_unit(
        call.takes(&[Text, Timestamp, Timestamp])?,
        Type::BigInt,
        |unit, values| {
            let start = integer(&values[0]);
            let end = integer(&values[1]);
            let count = match unit {
                Interval::WEEK => Some((days(end) - days(start)) / 7),
                Interval { months: 0, micros } => {
                    end.div_euclid(micros).checked_sub(start.div_euclid(micros))
                }
                Interval { months: length, .. } => {
                    Some(months(end).div_euclid(length) - months(start).div_euclid(length))
                }
            };
            count.map(Value::BigInt).ok_or_else(out_of_range)
        },
    )
}
