//! Value ordering, which matches PostgreSQL with the "C" collation.

use std::cmp::Ordering;

use ottla_sql_language::Value;
use ottla_sql_language::times::microseconds;

/// Compares two values of one type. NaN equals itself and is above all numbers, -0.0 equals 0.0,
/// and NULL is above all else.
pub(crate) fn compare(left: &Value, right: &Value) -> Ordering {
    match (left, right) {
        (Value::Boolean(left), Value::Boolean(right)) => left.cmp(right),
        (Value::Integer(left), Value::Integer(right))
        | (Value::Date(left), Value::Date(right))
        | (Value::Time(left), Value::Time(right)) => left.cmp(right),
        (Value::BigInt(left), Value::BigInt(right))
        | (Value::Timestamp(left), Value::Timestamp(right)) => left.cmp(right),
        (Value::Time(_) | Value::Timestamp(_), Value::BigInt(_))
        | (Value::BigInt(_), Value::Time(_) | Value::Timestamp(_)) => {
            microseconds(left).cmp(&microseconds(right))
        }
        (Value::Double(left), Value::Double(right)) => left
            .partial_cmp(right)
            .unwrap_or_else(|| left.is_nan().cmp(&right.is_nan())),
        (Value::Decimal(left), Value::Decimal(right)) => left.cmp(right),
        (Value::String(left), Value::String(right)) => left.cmp(right),
        (Value::Bytes(left), Value::Bytes(right)) => left.cmp(right),
        (Value::Array(left), Value::Array(right)) | (Value::Struct(left), Value::Struct(right)) => {
            compare_sequences(left.iter(), right.iter())
        }
        (Value::Map(left), Value::Map(right)) => compare_sequences(
            left.iter().flat_map(|(key, value)| [key, value]),
            right.iter().flat_map(|(key, value)| [key, value]),
        ),
        _ => left.is_null().cmp(&right.is_null()),
    }
}

fn compare_sequences<'a>(
    mut left: impl Iterator<Item = &'a Value>,
    mut right: impl Iterator<Item = &'a Value>,
) -> Ordering {
    loop {
        match (left.next(), right.next()) {
            (Some(left), Some(right)) if compare(left, right).is_eq() => {}
            (Some(left), Some(right)) => return compare(left, right),
            (left, right) => return left.is_some().cmp(&right.is_some()),
        }
    }
}
