//! The functions that make, shift and convert times.

use bigdecimal::BigDecimal;
use ottla_java::time::ZoneId;
use ottla_java::time::calendar::{DAY_MS, epoch_day, month_length};
use ottla_sql_language::ast::ArithmeticOperator::{self, Add, Multiply, Subtract};
use ottla_sql_language::times::{SECOND_US, time_value, timestamp_value};
use ottla_sql_language::{SqlResult, Value};

use super::binding::Param::{Any, Integer, Number, Span, Text, Timestamp};
use super::binding::{Call, CompiledArg, Definition};
use super::{calendar, fallback, time_formats};
use crate::expression::{Expr, Origin};
use crate::function::{Function, Outcome};
use crate::operators::constants::{constant_text, literal, parse_if_numeric};
use crate::operators::decimals::{exact, nearest_integer};
use crate::operators::interval::{HOUR_US, Interval, MINUTE_US, on_day, out_of_range};
use crate::operators::values::{double, excerpt, integer, milliseconds, no_value, text};
use crate::operators::{arithmetic, cast_to, coerce, days_as_interval, to_date, to_timestamp};
use crate::types::{TimeForm, Type};

pub(super) const FUNCTIONS: &[Definition] = &[
    (&["NOW", "CURRENT_TIMESTAMP"], |call| {
        now(call, &Type::Timestamp)
    }),
    (&["LOCALTIMESTAMP"], |call| {
        Ok(now(call, &Type::Timestamp)?.with_origin(Origin::LocalTime))
    }),
    (&["CURRENT_DATE", "TODAY"], |call| now(call, &Type::Date)),
    (&["CURRENT_TIME", "LOCALTIME"], |call| {
        now(call, &Type::Time)
    }),
    (&["INTERVAL"], interval),
    (&["DATE"], |call| {
        call.takes(&[Timestamp])
            .map(Call::into_arguments)
            .and_then(|[moment]| cast_to(moment, &Type::Date))
    }),
    (&["MAKE_DATE"], |call| {
        call.takes(&[Integer; 3])?
            .build(Type::Date, |values| date(values).map(Value::Date))
    }),
    (&["MAKE_TIME"], |call| {
        call.takes(&[Integer, Integer, Number])?
            .build(Type::Time, |values| make_time(values).map(time_value))
    }),
    (&["MAKE_TIMESTAMP"], |call| {
        let body = |values: &[Value]| {
            on_day(date(values)?.into(), make_time(&values[3..])?).map(timestamp_value)
        };
        call.takes(&[Integer, Integer, Integer, Integer, Integer, Number])?
            .build(Type::Timestamp, body)
            .map(|time| time.with_origin(Origin::LocalTime))
    }),
    (&["TO_TIMESTAMP"], from_seconds),
    (&["FROM_UNIXTIME"], from_milliseconds),
    (&["UNIX_TIMESTAMP"], |call| {
        to_milliseconds(default_to_now(call))
    }),
    (&["UNIX_DATE"], |call| fallback::call(default_to_now(call))),
    (&["EPOCH_MS"], |mut call| {
        call.arguments = call
            .arguments
            .into_iter()
            .map(days_as_interval)
            .collect::<SqlResult<_>>()?;
        if call.ty(0).is_number() {
            from_milliseconds(call)
        } else {
            to_milliseconds(call)
        }
    }),
    (&["TIMEZONE"], at_time_zone),
    (&["DATEADD"], |call| shift_date(call, Add)),
    (&["DATESUB"], |call| shift_date(call, Subtract)),
    (&["TIMESTAMPADD"], |call| shift(call, Add, &Type::Timestamp)),
    (&["TIMESTAMPSUB"], |call| {
        shift(call, Subtract, &Type::Timestamp)
    }),
    (&["TIMEADD"], |call| shift(call, Add, &Type::Time)),
    (&["TIMESUB"], |call| shift(call, Subtract, &Type::Time)),
    (&["DATE_ADD"], |call| {
        let [moment, span] = call.takes(&[Timestamp, Span])?.into_arguments();
        arithmetic(Add, moment, span)
    }),
];

fn current_time(call: &Call) -> Expr {
    if !call.context.is_continuous {
        return literal(Value::Timestamp(call.context.now_ms));
    }
    let clock = Function::new("NOW", |_| {
        Ok(Value::Timestamp(jiff::Timestamp::now().as_millisecond()))
    });
    Expr::call(clock.volatile(), Type::Timestamp, Vec::new())
}

fn now(call: Call, ty: &Type) -> SqlResult<Expr> {
    cast_to(current_time(&call.takes(&[])?), ty)
}

fn default_to_now(mut call: Call) -> Call {
    if call.arguments.is_empty() {
        call.arguments.push(current_time(&call));
    }
    call
}

fn interval(call: Call) -> SqlResult<Expr> {
    if call.arguments.len() == 1 {
        return call
            .takes(&[Span])
            .map(Call::into_arguments)
            .map(|[span]| span);
    }
    let call = call.takes(&[Number, Text])?;
    let unit = call.unit(1)?;
    let [amount, _] = call.into_arguments();
    multiply_unit(unit, amount)
}

fn multiply_unit(unit: Interval, amount: Expr) -> SqlResult<Expr> {
    coerce(
        arithmetic(Multiply, Expr::constant(unit, Type::Interval), amount)?,
        &Type::Interval,
    )
}

/// `TIMESTAMPADD(unit, amount, time)` and its relatives.
fn shift(call: Call, operator: ArithmeticOperator, ty: &Type) -> SqlResult<Expr> {
    let call = call.takes(&[Text, Number, Any])?;
    let name = call.name;
    let unit = call.unit(0)?;
    let [_, amount, time] = call.into_arguments();
    let time = if *ty == Type::Time {
        coerce(time, ty)?
    } else {
        to_timestamp(time, name)?
    };
    arithmetic(operator, time, multiply_unit(unit, amount)?)
}

/// Shifts a date or date string to a DATE, like ksqlDB. Other inputs keep their time of day.
fn shift_date(call: Call, operator: ArithmeticOperator) -> SqlResult<Expr> {
    let name = call.name;
    let is_timestamp = *call.ty(2) == Type::Timestamp;
    let is_date = |spelled: &str| spelled.trim().len() <= "2026-01-31".len();
    let spelled = call
        .arguments
        .get(2)
        .filter(|time| time.ty.is_text() && !constant_text(time).is_some_and(is_date))
        .cloned();
    let form = if let Type::TimeText(form) = call.ty(2) {
        form.without_epoch()
    } else {
        TimeForm::Instant
    };

    let shifted = shift(call, operator, &Type::Timestamp)?;
    let Some(spelled) = spelled else {
        return if is_timestamp {
            Ok(shifted)
        } else {
            to_date(shifted, name)
        };
    };

    // Decide per row: a date string gives a date string, and any other a timestamp string.
    let forms = vec![
        spelled,
        cast_to(to_date(shifted.clone(), name)?, &Type::String)?,
        cast_to(shifted, &Type::String)?,
    ];
    Ok(Expr::strict_call(
        "IN THE FORM OF",
        Type::TimeText(form),
        forms,
        move |forms| Ok(forms[if is_date(text(&forms[0])) { 1 } else { 2 }].clone()),
    ))
}

/// Builds a DATE from year, month and day arguments.
fn date(values: &[Value]) -> Outcome<i32> {
    let [year, month, day] = [0, 1, 2].map(|position| integer(&values[position]));
    if year.unsigned_abs() > 5_000_000
        || !(1..=12).contains(&month)
        || !(1..=month_length(year, month)).contains(&day)
    {
        return no_value(format!("There is no date {year}-{month:02}-{day:02}"));
    }
    Ok(epoch_day(year, month, day) as i32)
}

/// Returns the microseconds of hour, minute and second arguments.
fn make_time(values: &[Value]) -> Outcome<i64> {
    let hour = integer(&values[0]);
    let minute = integer(&values[1]);
    let seconds = double(&values[2]);
    if !(0..24).contains(&hour) || !(0..60).contains(&minute) || !(0.0..60.0).contains(&seconds) {
        return no_value(format!(
            "There is no time {hour:02}:{minute:02}:{seconds:02}"
        ));
    }
    Ok(hour * HOUR_US + minute * MINUTE_US + ((seconds * 1e6).round() as i64).min(MINUTE_US - 1))
}

/// Converts seconds since 1970 or a time to a timestamp, or parses text by a template.
fn from_seconds(mut call: Call) -> SqlResult<Expr> {
    if call.arguments.len() == 2 {
        return time_formats::read_by_template(call);
    }
    call.arguments = call.arguments.into_iter().map(parse_if_numeric).collect();
    if !call.ty(0).is_number() {
        return call
            .takes(&[Timestamp])
            .map(Call::into_arguments)
            .map(|[moment]| moment);
    }
    call.takes(&[Number])?.build(Type::Timestamp, |values| {
        nearest_integer(&(&*exact(&values[0])? * BigDecimal::from(SECOND_US)))
            .map(timestamp_value)
            .ok_or_else(out_of_range)
    })
}

fn from_milliseconds(call: Call) -> SqlResult<Expr> {
    let call = Call {
        identity: "FROM_UNIXTIME",
        ..call
    };
    call.takes(&[Integer])?.build(Type::Timestamp, |values| {
        Ok(Value::Timestamp(integer(&values[0])))
    })
}

fn to_milliseconds(call: Call) -> SqlResult<Expr> {
    let call = Call {
        identity: "UNIX_TIMESTAMP",
        ..call
    };
    if *call.ty(0) == Type::Interval {
        return call.takes(&[Span])?.build(Type::BigInt, |values| {
            Ok((calendar::epoch_micros(Interval::from_value(&values[0])) / 1000).into())
        });
    }
    call.takes(&[Timestamp])?
        .build(Type::BigInt, |values| Ok(milliseconds(&values[0]).into()))
}

/// Converts an instant to a time zone's local time, or a local time in that zone to an instant.
fn at_time_zone(mut call: Call) -> SqlResult<Expr> {
    if let [_, time] = &mut call.arguments[..]
        && time.as_constant().is_none()
        && matches!(time.ty, Type::String | Type::TimeText(TimeForm::Instant))
    {
        let message = "AT TIME ZONE reads a text without an offset as UTC here; cast it to \
                       TIMESTAMPTZ, or to TIMESTAMP for a local time";
        let check = call.context.warnings.when(message.to_owned(), |values| {
            TimeForm::of(text(&values[0])) == TimeForm::Local
        });
        *time = check.on_value(time.clone());
    }

    // Schemas use TIMESTAMP for both kinds, and `AT TIME ZONE 'UTC'` says that a column is in UTC.
    let declares_utc = match &call.arguments[..] {
        [zone, time] => {
            constant_text(zone).is_some_and(|zone| zone.eq_ignore_ascii_case("UTC"))
                && time.ty == Type::Timestamp
                && time.as_constant().is_none()
        }
        _ => false,
    };
    let call = call.takes(&[Text, Timestamp])?;
    let is_local = call.arguments[1].origin == Origin::LocalTime;
    let unknown = |name: &str| {
        format!(
            "Unknown time zone {}. Name one like 'Europe/Paris' or '+01:00'",
            excerpt(name)
        )
    };
    let zones = CompiledArg::new(&call.arguments[0], move |name| {
        ZoneId::parse(name)
            .or_else(|_| ZoneId::parse(&name.to_uppercase()))
            .map_err(|_| unknown(name))
    })?;

    let converted = Expr::strict_call(
        if is_local { "FROM ZONE" } else { "TO ZONE" },
        Type::Timestamp,
        call.arguments,
        move |values| {
            let ms = milliseconds(&values[1]);
            zones.with(&values[0], |zone| {
                let seconds = if is_local {
                    -offset_of_local_time(zone, ms)
                } else {
                    zone.offset_at(ms)
                };
                integer(&values[1])
                    .checked_add(seconds * SECOND_US)
                    .map(timestamp_value)
                    .ok_or_else(out_of_range)
            })
        },
    );

    Ok(converted.with_origin(if is_local || declares_utc {
        Origin::Plain
    } else {
        Origin::LocalTime
    }))
}

/// As in PostgreSQL, a skipped time has the offset before the change, and a repeated one that
/// after.
fn offset_of_local_time(zone: &ZoneId, local_ms: i64) -> i64 {
    let later = zone.offset_at(local_ms.saturating_add(DAY_MS));
    zone.offset_at(local_ms.saturating_sub(later * 1000))
}
