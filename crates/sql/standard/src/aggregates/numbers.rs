//! The arithmetic that several aggregates share.

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, Signed, ToPrimitive};
use ottla_sql_language::Value;

use crate::function::{Failure, Outcome};
use crate::operators::interval::MONTH_US;

pub(super) fn overflow(type_name: &str, next_step: &str) -> Failure {
    Failure::Fatal(format!(
        "The result of an aggregate is too large for {type_name}. {next_step}."
    ))
}

pub(super) fn require_finite(number: f64) -> Outcome<f64> {
    if number.is_finite() {
        Ok(number)
    } else {
        Err(overflow(
            "a DOUBLE",
            "Divide the values by a constant first",
        ))
    }
}

/// Rounds half away from zero. The divisor is positive.
pub(super) fn rounded_quotient(dividend: &BigInt, divisor: i64) -> BigInt {
    (dividend + dividend.signum() * (divisor / 2)) / divisor
}

/// Returns a number as a double, or 0 for any other value.
pub(super) fn double_of(number: &Value) -> f64 {
    match number {
        Value::Double(number) => *number,
        Value::Decimal(number) => ottla_java::decimal::double_value(number),
        _ => number.as_i64().unwrap_or(0) as f64,
    }
}

/// Subtracts before converting to double, to keep precision for large, close values.
pub(super) fn difference(left: &Value, right: &Value) -> f64 {
    match (left, right) {
        (Value::BigInt(left), Value::BigInt(right)) => {
            let distance = left.abs_diff(*right) as f64;
            if left < right { -distance } else { distance }
        }
        (Value::Decimal(left), Value::Decimal(right)) => {
            ottla_java::decimal::double_value(&(&**left - &**right))
        }
        _ => double_of(left) - double_of(right),
    }
}

/// Divides with at least 20 significant digits, and at least the dividend's scale.
pub(super) fn decimal_quotient(dividend: &BigDecimal, divisor: i64, min_scale: u32) -> BigDecimal {
    const SIGNIFICANT_DIGITS: i64 = 20;
    // Normalize, so that trailing zeros do not affect the result.
    let dividend = dividend.normalized();
    let min_whole_digits =
        ottla_java::decimal::integer_digit_count(&dividend) - i64::from(divisor.ilog10() + 1);
    let scale = (SIGNIFICANT_DIGITS - min_whole_digits)
        .max(dividend.fractional_digit_count())
        .max(min_scale.into());
    BigDecimal::new(
        rounded_quotient(
            &dividend.with_scale(scale).into_bigint_and_scale().0,
            divisor,
        ),
        scale,
    )
}

pub(super) fn interval_parts(interval: &[Value]) -> [i128; 2] {
    [0, 1].map(|index: usize| {
        interval
            .get(index)
            .and_then(Value::as_i64)
            .unwrap_or(0)
            .into()
    })
}

pub(super) fn interval_quotient([months, micros]: [i128; 2], divisor: i64) -> Outcome {
    let whole_months = months / i128::from(divisor);
    let rest = months % i128::from(divisor);
    let micros = rounded_quotient(&(BigInt::from(rest) * MONTH_US + micros), divisor);
    match (whole_months.to_i64(), micros.to_i64()) {
        (Some(months), Some(micros)) => Ok(Value::structure([months.into(), micros.into()])),
        _ => Err(overflow(
            "an INTERVAL",
            "Aggregate EXTRACT(EPOCH FROM ...) instead",
        )),
    }
}
