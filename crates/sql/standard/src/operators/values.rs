//! Accessors for function arguments, and size limits for results.

use bytes::Bytes;
use ottla_java::decimal::double_value;
use ottla_sql_functions::{ELEMENT_BYTES, MAX_VALUE_BYTES, add_element_size, add_size};
use ottla_sql_language::Value;
use ottla_sql_language::times::microseconds;
use ottla_wire::common::errors::truncate;

use crate::expression::Expr;
use crate::function::{Failure, Outcome};
use crate::types::Type;

pub(crate) fn null_result(operands: Vec<Expr>) -> Expr {
    Expr::strict_call("NULL", Type::Null, operands, |_| Ok(Value::Null))
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or("")
}

/// Returns an integer, the days of a date, or the microseconds of a time.
pub(crate) fn integer(value: &Value) -> i64 {
    match value {
        Value::Integer(number) | Value::Date(number) => (*number).into(),
        Value::BigInt(number) => *number,
        time => microseconds(time),
    }
}

/// Returns the whole milliseconds of a time.
pub(crate) fn milliseconds(time: &Value) -> i64 {
    match time {
        Value::Timestamp(ms) => *ms,
        _ => microseconds(time).div_euclid(1000),
    }
}

pub(crate) fn double(value: &Value) -> f64 {
    match value {
        Value::Double(number) => *number,
        Value::Decimal(number) => double_value(number),
        _ => integer(value) as f64,
    }
}

pub(crate) fn items(value: &Value) -> &[Value] {
    if let Value::Array(items) | Value::Struct(items) = value {
        items
    } else {
        &[]
    }
}

pub(crate) fn int_from_usize(number: usize) -> Value {
    Value::Integer(i32::try_from(number).unwrap_or(i32::MAX))
}

pub(crate) fn raw_bytes(value: &Value) -> &[u8] {
    if let Value::Bytes(bytes) = value {
        bytes
    } else {
        text(value).as_bytes()
    }
}

pub(crate) fn join_non_null(parts: &[Value], separator: &Value, is_binary: bool) -> Outcome {
    let present = || parts.iter().filter(|part| !part.is_null());
    let separator_bytes = raw_bytes(separator).len();
    check_bytes(
        present()
            .map(|part| raw_bytes(part).len() + separator_bytes)
            .sum::<usize>()
            .saturating_sub(separator_bytes),
    )?;

    if is_binary {
        return Ok(Bytes::from(
            present()
                .map(raw_bytes)
                .collect::<Vec<_>>()
                .join(raw_bytes(separator)),
        )
        .into());
    }

    Ok(present()
        .map(text)
        .collect::<Vec<_>>()
        .join(text(separator))
        .into())
}

/// Builds a range-checked INT or BIGINT. `None` means the caller's arithmetic overflowed.
pub(crate) fn checked_integer(number: Option<i64>, is_int: bool) -> Outcome {
    fit_integer(number, is_int).map_err(|[name, wider]| {
        Failure::Fatal(format!(
            "A result is out of the range of {name}. Cast an operand to {wider}."
        ))
    })
}

/// Builds an INT or BIGINT. The error has the names of that type and of the next wider one.
pub(super) fn fit_integer(number: Option<i64>, is_int: bool) -> Result<Value, [&'static str; 2]> {
    if is_int {
        number
            .and_then(|number| i32::try_from(number).ok())
            .map(Value::Integer)
            .ok_or(["INT", "BIGINT"])
    } else {
        number.map(Value::BigInt).ok_or(["BIGINT", "DECIMAL"])
    }
}

pub(crate) fn no_value<T>(message: impl Into<String>) -> Outcome<T> {
    Err(Failure::NoValue(message.into()))
}

/// Truncates and quotes a string for an error message.
pub(crate) fn excerpt(text: &str) -> String {
    format!("'{}'", truncate(text, 100).escape_debug())
}

pub(crate) fn too_large() -> Failure {
    let limit = MAX_VALUE_BYTES >> 20;
    Failure::Fatal(format!(
        "A value would be larger than the limit of {limit} MiB. Use smaller inputs, or filter out \
         the row with WHERE."
    ))
}

pub(crate) fn check_bytes(bytes: usize) -> Outcome<()> {
    if bytes > MAX_VALUE_BYTES {
        Err(too_large())
    } else {
        Ok(())
    }
}

pub(crate) fn check_elements(count: usize) -> Outcome<()> {
    check_bytes(count.saturating_mul(ELEMENT_BYTES))
}

/// Checks a value's written size, which can far exceed its memory if elements are shared.
pub(crate) fn check_value_size(value: Value) -> Outcome {
    add_size(&value, &mut 0).map_err(|_| too_large())?;
    Ok(value)
}

/// Collects an array, failing on the first error or when the size limit is exceeded.
pub(crate) fn collect_array(elements: &mut dyn Iterator<Item = Outcome>) -> Outcome {
    let mut all = Vec::new();
    let mut size = 0;
    for element in elements {
        let element = element?;
        add_element_size(&element, &mut size).map_err(|_| too_large())?;
        all.push(element);
    }
    Ok(Value::Array(all.into()))
}
