//! `CAST`, and the value conversions shared with implicit coercion.

use std::sync::Arc;

use bigdecimal::RoundingMode;
use ottla_java::decimal::{integer_digit_count, to_plain_string};
use ottla_java::time::calendar::DAY_MS;
use ottla_sql_functions::{Settings, format_date, format_timestamp, time_text};
use ottla_sql_language::ast::ExprKind;
use ottla_sql_language::standard::CastType;
use ottla_sql_language::times::{DAY_US, parse_instant, time_of_day, time_value, timestamp_value};
use ottla_sql_language::{Name, SqlError, SqlResult, SqlType, Value, double_text};
use ottla_wire::common::java::{number, trim};

use super::decimals::{self, ANY_DECIMAL, exact, nearest_integer};
use super::epoch_times::as_epoch_count;
use super::field_names::position_of;
use super::interval::{Interval, out_of_range};
use super::presentation::{display_type, spell_microseconds, to_display_value};
use super::stream_plan;
use super::values::{
    check_value_size, collect_array, double, excerpt, fit_integer, integer, items, milliseconds,
    no_value, text,
};
use crate::expression::{Expr, Origin};
use crate::function::{Failure, Outcome};
use crate::types::{TimeForm, Type};

/// Converts a value that is not NULL.
pub(super) type Conversion = Arc<dyn Fn(&Value) -> Outcome + Send + Sync>;

/// Whether a conversion to DECIMAL rounds to the target's scale.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum DecimalRounding {
    Rounded,
    Kept,
}

pub(crate) fn cast(value: Expr, to: &CastType, is_try: bool) -> SqlResult<Expr> {
    let origin = if *to == CastType::Sql(SqlType::Timestamp) {
        Origin::LocalTime
    } else {
        Origin::Plain
    };

    let (to, digits) = match to {
        CastType::Sql(to) => (Type::from(to), DecimalRounding::Rounded),
        CastType::AnyDecimal if matches!(value.ty, Type::Decimal { .. }) => {
            return Ok(value.with_origin(origin));
        }
        CastType::AnyDecimal => (ANY_DECIMAL, DecimalRounding::Kept),
        CastType::Instant => (Type::Timestamp, DecimalRounding::Rounded),
        CastType::Interval => (Type::Interval, DecimalRounding::Kept),
    };

    let value = if to.is_number() {
        as_epoch_count(value)
    } else {
        value
    };

    // A cast to STRING can only hit the size limit, which TRY_CAST must not hide.
    let is_try = is_try && to != Type::String;
    Ok(build_cast(value, to, digits, is_try)?.with_origin(origin))
}

/// Casts without rounding to the scale of a DECIMAL.
pub(crate) fn cast_to(value: Expr, to: &Type) -> SqlResult<Expr> {
    build_cast(value, to.clone(), DecimalRounding::Kept, false)
}

fn build_cast(value: Expr, to: Type, digits: DecimalRounding, is_try: bool) -> SqlResult<Expr> {
    if is_identity_cast(&value.ty, &to, digits) {
        return Ok(Expr { ty: to, ..value });
    }

    let convert = conversion(&value.ty, &to, digits).ok_or_else(|| unsupported(&value.ty, &to))?;

    // Include the target type in the name, because coercion may change the call's type.
    let name = format!(
        "{}{} {to}",
        if is_try { "TRY_" } else { "" },
        if digits == DecimalRounding::Rounded {
            "CAST"
        } else {
            "CONVERT"
        }
    );

    Ok(Expr::strict_call(
        &name,
        to,
        vec![value],
        move |values| match convert(&values[0]) {
            Err(_) if is_try => Ok(Value::Null),
            outcome => outcome,
        },
    ))
}

fn unsupported(from: &Type, to: &Type) -> SqlError {
    let advice = match (from, to) {
        (Type::Integer | Type::BigInt, Type::Timestamp | Type::Date | Type::Time) => {
            "Convert milliseconds since 1970 with FROM_UNIXTIME."
        }
        (Type::Timestamp | Type::Date | Type::Interval, _) if to.is_number() => {
            "EPOCH gives the seconds, and EPOCH_MS the milliseconds."
        }
        (Type::Bytes, _) => "Decode the bytes with FROM_BYTES.",
        (Type::String, Type::Array(_) | Type::Map(..) | Type::Struct(_)) => {
            "Read JSON with JSON_ITEMS, JSON_RECORDS or EXTRACTJSONFIELD."
        }
        _ => "Cast the value to STRING first, or cast its parts separately.",
    };
    SqlError::new(format!("Cast of {from} to {to} is not supported. {advice}"))
}

/// Coerces an operand to TIMESTAMP. `operation` names the function or operator in errors.
pub(crate) fn to_timestamp(value: Expr, operation: &str) -> SqlResult<Expr> {
    to_date_or_timestamp(value, &Type::Timestamp, operation)
}

/// Converts a time of day that is held as text to a TIME. Other values are unchanged.
pub(crate) fn typed_time_of_day(value: Expr) -> SqlResult<Expr> {
    match value.ty {
        Type::TimeText(TimeForm::OfDay) => cast_to(value, &Type::Time),
        _ => Ok(value),
    }
}

pub(crate) fn to_date(value: Expr, operation: &str) -> SqlResult<Expr> {
    to_date_or_timestamp(value, &Type::Date, operation)
}

fn to_date_or_timestamp(value: Expr, to: &Type, operation: &str) -> SqlResult<Expr> {
    let advice = match value.ty {
        Type::Null | Type::String | Type::TimeText(_) | Type::Date | Type::Timestamp => {
            return cast_to(value, to);
        }
        ref ty if ty.is_number() => {
            "Convert milliseconds since 1970 with FROM_UNIXTIME, and seconds with TO_TIMESTAMP."
        }
        _ => "Pass a DATE, a TIMESTAMP or a string that contains one.",
    };
    Err(SqlError::new(format!(
        "{operation} needs a time, not {}. {advice}",
        value.ty
    )))
}

/// Narrows a whole number, such as a count or a sum, to INT or BIGINT. It never rounds.
pub(crate) fn to_integer(value: Expr, to: &Type) -> SqlResult<Expr> {
    match value.ty {
        Type::Null | Type::Integer | Type::BigInt => cast_to(value, to),
        Type::Decimal { scale: 0, .. } => {
            let is_int = *to == Type::Integer;
            Ok(Expr::strict_call(
                "NARROW",
                to.clone(),
                vec![value],
                move |values| match &values[0] {
                    Value::Decimal(number) if !number.is_integer() => no_value(format!(
                        "{} is not a whole number",
                        excerpt(&to_plain_string(number))
                    )),
                    whole => rounded_to_integer(whole, is_int),
                },
            ))
        }
        _ => Err(SqlError::new(format!(
            "Expected an integer, not {}. Cast the value to {to}.",
            value.ty
        ))),
    }
}

/// Returns whether the cast leaves every value unchanged, so that only the type needs replacing.
pub(super) fn is_identity_cast(from: &Type, to: &Type, digits: DecimalRounding) -> bool {
    match (from, to) {
        (Type::Null, _) | (Type::TimeText(_), Type::String | Type::TimeText(_)) => true,
        (Type::Decimal { .. }, Type::Decimal { .. }) => digits == DecimalRounding::Kept,
        (Type::Array(from), Type::Array(to)) => is_identity_cast(from, to, digits),
        (Type::Map(from_key, from), Type::Map(to_key, to)) => {
            is_identity_cast(from_key, to_key, digits) && is_identity_cast(from, to, digits)
        }
        (Type::Struct(from), Type::Struct(to)) => {
            from.len() == to.len()
                && from
                    .iter()
                    .zip(to.iter())
                    .all(|(from, to)| from.0 == to.0 && is_identity_cast(&from.1, &to.1, digits))
        }
        _ => from == to,
    }
}

fn conversion_from_fn(
    convert: impl Fn(&Value) -> Outcome + Send + Sync + 'static,
) -> Option<Conversion> {
    Some(Arc::new(convert))
}

fn apply(convert: &Conversion, value: &Value) -> Outcome {
    if value.is_null() {
        Ok(Value::Null)
    } else {
        convert(value)
    }
}

/// Returns the conversion function, or `None` if the types are incompatible.
pub(super) fn conversion(from: &Type, to: &Type, digits: DecimalRounding) -> Option<Conversion> {
    match (from, to) {
        _ if is_identity_cast(from, to, digits) => conversion_from_fn(|value| Ok(value.clone())),
        (Type::Array(from), Type::Array(to)) => {
            let convert = conversion(from, to, digits)?;
            conversion_from_fn(move |array| {
                collect_array(&mut items(array).iter().map(|item| apply(&convert, item)))
            })
        }
        (Type::Map(from_key, from), Type::Map(to_key, to)) => {
            let of_key = conversion(from_key, to_key, digits)?;
            let of_value = conversion(from, to, digits)?;
            conversion_from_fn(move |map| {
                let Value::Map(entries) = map else {
                    return Ok(Value::Null);
                };
                let entries = entries
                    .iter()
                    .map(|(key, value)| Ok((apply(&of_key, key)?, apply(&of_value, value)?)));
                check_value_size(Value::Map(Arc::new(entries.collect::<Outcome<_>>()?)))
            })
        }
        (Type::Struct(from), Type::Struct(to)) => struct_conversion(from, to, digits),
        (Type::Bytes, _) => None,
        (_, Type::String) => to_text(from),
        (
            Type::String | Type::TimeText(_),
            Type::Array(_) | Type::Map(..) | Type::Struct(_) | Type::Null,
        ) => None,
        (Type::String | Type::TimeText(_), _) => {
            let to = to.clone();
            conversion_from_fn(move |value| {
                let unreadable =
                    || Failure::NoValue(format!("Cannot read {} as {to}", excerpt(text(value))));
                from_text(trim(text(value)), &to, digits).ok_or_else(unreadable)
            })
        }
        (Type::Timestamp, Type::Date) => conversion_from_fn(|value| {
            i32::try_from(milliseconds(value).div_euclid(DAY_MS))
                .map(Value::Date)
                .map_err(|_| out_of_range())
        }),
        (Type::Timestamp, Type::Time) => conversion_from_fn(|value| Ok(time_value(integer(value)))),
        (Type::Date, Type::Timestamp) => {
            conversion_from_fn(|value| Ok(Value::Timestamp(integer(value) * DAY_MS)))
        }
        (Type::Time, Type::Interval) => {
            conversion_from_fn(|value| Ok(Interval::from_micros(integer(value)).into()))
        }
        (Type::Boolean, _) if to.is_number() => {
            let convert = conversion(&Type::Integer, to, digits)?;
            conversion_from_fn(move |value| {
                convert(&Value::Integer(i32::from(value.as_bool() == Some(true))))
            })
        }
        _ if !from.is_number() => None,
        (_, Type::Boolean) => conversion_from_fn(|value| Ok((double(value) != 0.0).into())),
        (_, Type::Double) => conversion_from_fn(|value| Ok(double(value).into())),
        (_, Type::Integer) => conversion_from_fn(|value| rounded_to_integer(value, true)),
        (_, Type::BigInt) => conversion_from_fn(|value| rounded_to_integer(value, false)),
        (_, Type::Decimal { .. }) => {
            let to = to.clone();
            conversion_from_fn(move |value| to_decimal(value, &to, digits))
        }
        _ => None,
    }
}

/// Converts structs by field name. Fields missing from the source become NULL.
fn struct_conversion(
    from: &[(Name, Type)],
    to: &[(Name, Type)],
    digits: DecimalRounding,
) -> Option<Conversion> {
    let mut sources = Vec::new();
    for (name, field) in to {
        // A source field that another target field names exactly is not available.
        let is_free = |position: &usize| {
            from[*position].0 == *name || !to.iter().any(|(other, _)| *other == from[*position].0)
        };
        sources.push(match position_of(from, name).filter(is_free) {
            Some(position) => Some((position, conversion(&from[position].1, field, digits)?)),
            None => None,
        });
    }

    conversion_from_fn(move |value| {
        let field = |source: &Option<(usize, Conversion)>| match source {
            Some((position, convert)) => items(value)
                .get(*position)
                .map_or(Ok(Value::Null), |field| apply(convert, field)),
            None => Ok(Value::Null),
        };
        check_value_size(Value::Struct(
            sources.iter().map(field).collect::<Outcome<_>>()?,
        ))
    })
}

/// Formats values as a cast in a streaming query does.
fn to_text(from: &Type) -> Option<Conversion> {
    let from = from.clone();
    if from.is_nested() {
        let cast = ExprKind::Cast {
            value: Box::new(stream_plan::operand(0)),
            to: SqlType::String,
        };
        let compiled =
            stream_plan::compile(&cast.into(), &[display_type(&from)], &Settings::default())
                .ok()?;
        return conversion_from_fn(move |value| {
            stream_plan::evaluate(
                &compiled,
                &[to_display_value(&spell_microseconds(value, &from)?, &from)?],
            )
        });
    }

    conversion_from_fn(move |value| {
        Ok(
            match to_display_value(&spell_microseconds(value, &from)?, &from)? {
                Value::Boolean(truth) => truth.to_string().into(),
                Value::Integer(number) => number.to_string().into(),
                Value::BigInt(number) => number.to_string().into(),
                Value::Double(number) => double_text(number).into(),
                Value::Decimal(number) => to_plain_string(&number).into(),
                Value::Date(days) => format_date(days.into()).into(),
                Value::Time(ms) => time_text(ms.into()).into(),
                Value::Timestamp(ms) => format_timestamp(ms).into(),
                text => text,
            },
        )
    })
}

fn from_text(text: &str, to: &Type, digits: DecimalRounding) -> Option<Value> {
    // Streaming queries also accept Base64 and partial timestamps.
    let as_in_streams =
        |to: SqlType| ottla_sql_functions::coerce(&text.into(), &SqlType::String, &to);
    match to {
        Type::Boolean => parse_bool(text).map(Value::Boolean),
        Type::Integer => text.parse().ok().map(Value::Integer),
        Type::BigInt => text.parse().ok().map(Value::BigInt),
        Type::Double => number::parse_double(text)
            .filter(|number| number.is_finite())
            .or_else(|| parse_non_finite(text))
            .map(Value::Double),
        Type::Decimal { .. } => to_decimal(&decimals::parse(text)?.into(), to, digits).ok(),
        Type::Bytes => as_in_streams(SqlType::Bytes),
        Type::TimeText(_) => parse_instant(text).map(|_| text.into()),
        Type::Timestamp => parse_instant(text)
            .map(timestamp_value)
            .or_else(|| as_in_streams(SqlType::Timestamp)),
        Type::Date => parse_instant(text)
            .map(|micros| Value::Date(micros.div_euclid(DAY_US) as i32))
            .or_else(|| as_in_streams(SqlType::Date)),
        Type::Time => time_of_day(text)
            .or_else(|| parse_instant(text))
            .map(time_value),
        Type::Interval => Interval::parse(text).map(Value::from),
        _ => None,
    }
}

/// Parses PostgreSQL's boolean literals, including unambiguous prefixes.
fn parse_bool(text: &str) -> Option<bool> {
    let begins = |words: [&str; 4]| {
        words.iter().any(|word| {
            word.get(..text.len())
                .is_some_and(|front| front.eq_ignore_ascii_case(text))
        })
    };
    let is_true = begins(["true", "yes", "on", "1"]);
    (is_true != begins(["false", "no", "off", "0"])).then_some(is_true)
}

/// Parses `NaN` and `Infinity`, but rejects numbers that overflow a double.
fn parse_non_finite(text: &str) -> Option<f64> {
    text.parse()
        .ok()
        .filter(|_| !text.contains(|character: char| character.is_ascii_digit()))
}

/// As in PostgreSQL, DOUBLE rounds half to even, and DECIMAL half away from zero.
fn rounded_to_integer(value: &Value, is_int: bool) -> Outcome {
    let number = match value {
        Value::Double(number) if !number.is_finite() => {
            return no_value(format!("{} is not an exact number", double_text(*number)));
        }
        Value::Double(number) => i64::try_from(number.round_ties_even() as i128).ok(),
        Value::Decimal(number) => nearest_integer(number),
        _ => Some(integer(value)),
    };

    fit_integer(number, is_int).map_err(|[name, wider]| {
        Failure::Fatal(format!(
            "A number is out of the range of {name}. Use {wider}, or TRY_CAST to get NULL."
        ))
    })
}

fn to_decimal(value: &Value, to: &Type, digits: DecimalRounding) -> Outcome {
    let number = exact(value)?;
    if digits == DecimalRounding::Kept {
        return Ok(number.into_owned().into());
    }
    let (whole, scale) = decimals::digit_counts(to);
    let rounded = number.with_scale_round(scale, RoundingMode::HalfUp);
    if integer_digit_count(&rounded) > whole {
        let number = excerpt(&to_plain_string(&rounded));
        return Err(Failure::Fatal(format!(
            "{number} does not fit {to}. Raise the precision, or use TRY_CAST to get NULL."
        )));
    }
    Ok(rounded.into())
}
