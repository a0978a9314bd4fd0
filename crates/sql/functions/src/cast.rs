//! `CAST` and implicit conversions.

use std::sync::Arc;

use bigdecimal::{BigDecimal, RoundingMode};
use ottla_java::time::calendar::{DAY_MS, format_date};
use ottla_sql_language::{Field, SqlError, SqlResult, SqlType, Value};
use ottla_wire::common::java::{number, trim};

use crate::arguments::{double, items};
use crate::failure::{Failure, Outcome, fail};
use crate::limits::{add_element_size, add_size};
use crate::time::{format_timestamp, parse_date, parse_partial_timestamp, parse_time, time_text};
use crate::{decimal, java};

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Mode {
    /// `CAST`, which rounds and truncates.
    Explicit,
    /// `CAST` without `ksql.cast.strings.preserve.nulls`, where NULL can become `'null'`.
    ExplicitPrintingNull,
    /// Fails where digits would be lost.
    Exact,
}

/// Rejects casts between incompatible types.
pub(crate) fn check(from: &SqlType, to: &SqlType) -> SqlResult<()> {
    fn is_supported(from: &SqlType, to: &SqlType) -> bool {
        match (from, to) {
            _ if from == to => true,
            (SqlType::Array(from), SqlType::Array(to)) => is_supported(from, to),
            (SqlType::Map(from_key, from), SqlType::Map(to_key, to)) => {
                is_supported(from_key, to_key) && is_supported(from, to)
            }
            (SqlType::Struct(fields), SqlType::Struct(_)) => fields.iter().all(|field| {
                to.field(&field.name)
                    .is_none_or(|(_, to)| is_supported(&field.sql_type, to))
            }),
            (_, SqlType::String) => *from != SqlType::Bytes,
            (SqlType::String, _) => !matches!(
                to,
                SqlType::Array(_) | SqlType::Map(..) | SqlType::Struct(_)
            ),
            (SqlType::Timestamp, SqlType::Date | SqlType::Time)
            | (SqlType::Date, SqlType::Timestamp) => true,
            _ => from.is_number() && to.is_number(),
        }
    }

    if is_supported(from, to) {
        Ok(())
    } else {
        Err(SqlError::new(format!(
            "Cast of {from} to {to} is not supported"
        )))
    }
}

/// Converts a value of the type `from`, for which [`check`] has passed.
pub(crate) fn convert(value: &Value, from: &SqlType, to: &SqlType, mode: Mode) -> Outcome {
    let mut size = 0;
    let mut part = |value: &Value, from: &SqlType, to: &SqlType| -> Outcome {
        let part = convert(value, from, to, mode)?;
        add_element_size(&part, &mut size).map(|()| part)
    };

    Ok(match (value, from, to) {
        _ if from == to => value.clone(),
        (Value::Null, _, SqlType::String)
            if mode == Mode::ExplicitPrintingNull
                && !from.is_time()
                && !matches!(from, SqlType::Decimal { .. }) =>
        {
            "null".into()
        }
        (Value::Null, ..) => Value::Null,
        (_, _, SqlType::String) => to_text(value, from)?.into(),
        (Value::String(text), ..) => from_text(trim(text), to, mode)?,
        (Value::Array(items), SqlType::Array(from), SqlType::Array(to)) => Value::Array(
            items
                .iter()
                .map(|item| part(item, from, to))
                .collect::<Outcome<_>>()?,
        ),
        (Value::Map(entries), SqlType::Map(from_key, from), SqlType::Map(to_key, to)) => {
            let entries = entries.iter().map(|(key, value)| {
                Ok((
                    convert(key, from_key, to_key, mode)?,
                    part(value, from, to)?,
                ))
            });
            let map = Value::Map(Arc::new(entries.collect::<Outcome<_>>()?));
            // `part` has checked the size of the values only. This includes the keys.
            add_size(&map, &mut 0)?;
            map
        }
        (Value::Struct(_), _, SqlType::Struct(fields)) => {
            let field = |field: &Field| match from
                .field(&field.name)
                .and_then(|(index, from)| Some((items(value).get(index)?, from)))
            {
                Some((value, from)) => part(value, from, &field.sql_type),
                None => Ok(Value::Null),
            };
            Value::Struct(fields.iter().map(field).collect::<Outcome<_>>()?)
        }
        (Value::Timestamp(ms), _, SqlType::Date) => Value::Date(
            ms.div_euclid(DAY_MS)
                .try_into()
                .map_err(|_| Failure::new("The date is too far from 1970"))?,
        ),
        (Value::Timestamp(ms), _, SqlType::Time) => Value::Time(ms.rem_euclid(DAY_MS) as i32),
        (Value::Date(days), _, SqlType::Timestamp) => Value::Timestamp(i64::from(*days) * DAY_MS),
        _ => to_number(value, to, mode)?,
    })
}

fn to_text(value: &Value, from: &SqlType) -> Outcome<String> {
    Ok(match value {
        Value::Decimal(number) => decimal::to_plain_string(number),
        Value::Date(days) => format_date((*days).into()),
        Value::Time(ms) => time_text((*ms).into()),
        Value::Timestamp(ms) => format_timestamp(*ms),
        _ => java::text(value, from)?,
    })
}

fn from_text(text: &str, to: &SqlType, mode: Mode) -> Outcome {
    let is_prefix_of = |words: [&str; 2]| {
        !text.is_empty()
            && words.iter().any(|word| {
                word.get(..text.len())
                    .is_some_and(|front| front.eq_ignore_ascii_case(text))
            })
    };

    let value = match to {
        SqlType::Boolean if is_prefix_of(["true", "yes"]) => Some(true.into()),
        SqlType::Boolean => {
            (mode != Mode::Exact || is_prefix_of(["false", "no"])).then_some(false.into())
        }
        SqlType::Integer => text.parse().ok().map(Value::Integer),
        SqlType::BigInt => text.parse().ok().map(Value::BigInt),
        SqlType::Double => number::parse_double(text)
            .filter(|number| number.is_finite())
            .map(Value::Double),
        SqlType::Decimal { .. } => Some(to_decimal(&decimal::parse(text)?, to, mode)?),
        SqlType::Bytes => Some(java::from_base64(text)?.into()),
        SqlType::Date => Some(Value::Date(parse_date(text)?)),
        SqlType::Time => Some(Value::Time(parse_time(text)?)),
        SqlType::Timestamp => Some(Value::Timestamp(parse_partial_timestamp(text)?)),
        _ => None,
    };

    value.ok_or_else(|| Failure::new(format!("For input string: \"{text}\"")))
}

fn to_number(value: &Value, to: &SqlType, mode: Mode) -> Outcome {
    Ok(match (value, to) {
        (_, SqlType::Double) => double(value)?.into(),
        (Value::Double(number), SqlType::Integer) => (*number as i32).into(),
        (Value::Double(number), SqlType::BigInt) => (*number as i64).into(),
        (Value::Double(number), SqlType::Decimal { precision, .. }) => {
            // Java takes the exact binary value, and rounds it first to the precision.
            let Ok(mut exact) = BigDecimal::try_from(*number) else {
                fail!("Infinite or NaN")
            };
            if let Some(precision) = std::num::NonZero::new(u64::from(*precision))
                .filter(|precision| exact.digits() > precision.get())
            {
                exact = exact.with_precision_round(precision, RoundingMode::HalfUp);
            }
            to_decimal(&exact, to, mode)?
        }
        (_, SqlType::Decimal { .. }) => to_decimal(&decimal::from_value(value)?, to, mode)?,
        (_, SqlType::Integer | SqlType::BigInt) => {
            let long = if let Value::Decimal(number) = value {
                decimal::long_value(number)
            } else {
                value.as_i64().ok_or_else(Failure::wrong_type)?
            };
            if *to == SqlType::Integer {
                Value::Integer(long as i32)
            } else {
                Value::BigInt(long)
            }
        }
        _ => return Err(Failure::wrong_type()),
    })
}

fn to_decimal(number: &BigDecimal, to: &SqlType, mode: Mode) -> Outcome {
    let fitted = decimal::round_to_type(number, to)?;
    if mode == Mode::Exact && fitted != *number {
        fail!(
            "Cannot fit decimal '{}' into {to} without rounding.",
            decimal::to_plain_string(number)
        );
    }
    Ok(fitted.into())
}

/// Returns the common type if `from` coerces to `to`. Literals also coerce to and from strings.
pub(crate) fn implicit_common_type(
    from: &SqlType,
    to: &SqlType,
    is_literal: bool,
) -> Option<SqlType> {
    use SqlType::{Array, BigInt, Boolean, Bytes, Decimal, Double, Integer, Map, Struct};

    let is_allowed = match (from, to) {
        _ if from == to => true,
        (Integer | BigInt | Decimal { .. }, Decimal { .. }) => {
            return decimal::widen(from, to).ok();
        }
        (Array(from), Array(to)) => {
            return implicit_common_type(from, to, is_literal).map(SqlType::array);
        }
        (Map(from_key, from), Map(to_key, to)) => {
            return Some(SqlType::map(
                implicit_common_type(from_key, to_key, is_literal)?,
                implicit_common_type(from, to, is_literal)?,
            ));
        }
        (Struct(from_fields), Struct(to_fields)) => {
            let common = |field: &Field| match to.field(&field.name) {
                Some((_, to)) => implicit_common_type(&field.sql_type, to, is_literal)
                    .map(|common| Field::new(field.name.clone(), common)),
                None => Some(field.clone()),
            };
            let only_in_target = to_fields
                .iter()
                .filter(|field| from.field(&field.name).is_none())
                .cloned()
                .map(Some);
            return from_fields
                .iter()
                .map(common)
                .chain(only_in_target)
                .collect::<Option<_>>()
                .map(Struct);
        }
        (Integer, BigInt) | (Integer | BigInt | Decimal { .. }, Double) => true,
        (SqlType::String, _) => {
            to.is_time() || *to == Bytes || is_literal && (to.is_number() || *to == Boolean)
        }
        (_, SqlType::String) => {
            is_literal && (from.is_number() || from.is_time() || *from == Boolean)
        }
        _ => false,
    };

    is_allowed.then(|| to.clone())
}

/// Whether `from` converts implicitly to `to`. Individual values may still not fit.
pub fn can_coerce(from: &SqlType, to: &SqlType) -> bool {
    implicit_common_type(from, to, false).is_some()
}

/// Widens `value` to `to` without loss, and reads times and Base64 from strings. `None` if it does
/// not fit.
pub fn coerce(value: &Value, from: &SqlType, to: &SqlType) -> Option<Value> {
    if value.is_null() {
        Some(Value::Null)
    } else {
        can_coerce(from, to).then(|| convert(value, from, to, Mode::Exact).ok())?
    }
}
