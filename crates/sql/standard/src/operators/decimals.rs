//! Decimal arithmetic. Result types follow ksqlDB, but affect only printing, not range.

use std::borrow::Cow;

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, RoundingMode, Signed, ToPrimitive, Zero};
use ottla_java::decimal::{MAX_SCALE, integer_digit_count, parse_with_limits};
use ottla_sql_language::ast::ArithmeticOperator;
use ottla_sql_language::{MAX_PRECISION, Value, double_text};

use super::values::{integer, no_value};
use crate::function::{Failure, Outcome};
use crate::types::Type;

/// A decimal type whose values print with their own scale, without zero padding.
pub(crate) const ANY_DECIMAL: Type = Type::Decimal {
    precision: 38,
    scale: 0,
};

pub(crate) const MAX_DIGITS: i64 = MAX_PRECISION as i64;

/// The maximum number of significant digits in PostgreSQL's quotient of small operands.
pub(super) const QUOTIENT_DIGITS: i64 = 21;

/// Returns the number of integer and fractional digits of an integer or decimal type.
pub(crate) fn digit_counts(ty: &Type) -> (i64, i64) {
    match *ty {
        Type::Decimal { precision, scale } => {
            (i64::from(precision) - i64::from(scale), scale.into())
        }
        Type::Integer => (10, 0),
        _ => (19, 0),
    }
}

pub(crate) fn decimal_type(whole: i64, scale: i64) -> Type {
    let scale = scale.clamp(0, MAX_DIGITS);
    Type::Decimal {
        precision: (whole.max(0) + scale).clamp(1, MAX_DIGITS) as u32,
        scale: scale as u32,
    }
}

pub(super) fn common_decimal_type(left: &Type, right: &Type) -> Type {
    let left = digit_counts(left);
    let right = digit_counts(right);
    decimal_type(left.0.max(right.0), left.1.max(right.1))
}

pub(super) fn result_type(operator: ArithmeticOperator, left: &Type, right: &Type) -> Type {
    let (left_whole, left_scale) = digit_counts(left);
    let (right_whole, right_scale) = digit_counts(right);
    let scale = left_scale.max(right_scale);
    match operator {
        ArithmeticOperator::Add | ArithmeticOperator::Subtract => {
            decimal_type(left_whole.max(right_whole) + 1, scale)
        }
        ArithmeticOperator::Multiply => {
            decimal_type(left_whole + right_whole + 1, left_scale + right_scale)
        }
        // A 38-digit integer operand, such as a SUM, yields a quotient without zero padding.
        ArithmeticOperator::Divide if scale == 0 && left_whole.max(right_whole) >= 38 => {
            decimal_type(left_whole.max(right_whole), 0)
        }
        ArithmeticOperator::Divide => decimal_type(
            left_whole + right_scale,
            6.max(left_scale + right_whole + right_scale + 1),
        ),
        ArithmeticOperator::Modulus => decimal_type(left_whole.min(right_whole), scale),
    }
}

pub(super) fn parse(text: &str) -> Option<BigDecimal> {
    parse_with_limits(text, 2 * MAX_PRECISION as usize, MAX_SCALE)
}

/// Converts a number to a decimal. Doubles are converted via their string form.
pub(crate) fn exact(value: &Value) -> Outcome<Cow<'_, BigDecimal>> {
    match value {
        Value::Decimal(number) => Ok(Cow::Borrowed(&**number)),
        Value::Double(number) => {
            let text = double_text(*number);
            parse(&text)
                .map(Cow::Owned)
                .ok_or_else(|| Failure::NoValue(format!("{text} is not an exact number")))
        }
        _ => Ok(Cow::Owned(integer(value).into())),
    }
}

/// Rounds half away from zero. `None` if the result exceeds BIGINT.
pub(crate) fn nearest_integer(number: &BigDecimal) -> Option<i64> {
    (integer_digit_count(number) <= 19)
        .then(|| number.with_scale_round(0, RoundingMode::HalfUp).to_i64())?
}

pub(crate) fn compute(
    operator: ArithmeticOperator,
    left: &BigDecimal,
    right: &BigDecimal,
) -> Outcome<BigDecimal> {
    compute_with_scale(operator, left, right, 0)
}

/// Computes quotients to at least `places` decimals, so that all printed digits are real.
pub(super) fn compute_with_scale(
    operator: ArithmeticOperator,
    left: &BigDecimal,
    right: &BigDecimal,
    places: u32,
) -> Outcome<BigDecimal> {
    limit_digits(match operator {
        ArithmeticOperator::Add => left + right,
        ArithmeticOperator::Subtract => left - right,
        ArithmeticOperator::Multiply => left * right,
        _ if right.is_zero() => return no_value("Division by zero"),
        ArithmeticOperator::Divide => quotient(left, right, places),
        ArithmeticOperator::Modulus => {
            let scale = left
                .fractional_digit_count()
                .max(right.fractional_digit_count());
            BigDecimal::new(unscaled(left, scale) % unscaled(right, scale), scale)
        }
    })
}

fn unscaled(number: &BigDecimal, scale: i64) -> BigInt {
    number.with_scale(scale).into_bigint_and_scale().0
}

/// Divides exactly if the quotient terminates. Otherwise keeps [`QUOTIENT_DIGITS`] significant
/// digits, and at least the operands' scale, ignoring their trailing zeros.
fn quotient(left: &BigDecimal, right: &BigDecimal, places: u32) -> BigDecimal {
    let (dividend, left_scale) = left.as_bigint_and_scale();
    let (divisor, right_scale) = right.as_bigint_and_scale();
    // A terminating quotient gains at most one place per factor 2 or 5 of the divisor.
    let extra_places = divisor.bits() as i64;
    let shifted = unscaled(left, left_scale + extra_places);
    if (&shifted % &*divisor).is_zero() {
        return BigDecimal::new(shifted / &*divisor, left_scale + extra_places - right_scale)
            .normalized();
    }
    let magnitude = integer_digit_count(left) - integer_digit_count(right);
    // If the dividend's leading digits are not below the divisor's, the quotient has one more
    // digit.
    let begins_higher = BigDecimal::new(dividend.abs(), left_scale)
        >= BigDecimal::new(divisor.abs(), right_scale - magnitude);
    let mut scale = (QUOTIENT_DIGITS - magnitude - i64::from(begins_higher)).max(places.into());
    for operand in [left, right] {
        if operand.fractional_digit_count() > scale {
            scale = scale.max(operand.normalized().fractional_digit_count());
        }
    }
    // Compute one extra digit for rounding.
    let longer = unscaled(left, scale + 1 + right_scale) / &*divisor;
    BigDecimal::new(longer, scale + 1).with_scale_round(scale, RoundingMode::HalfUp)
}

/// Caps the digit count, so that repeated multiplication cannot grow without bound.
fn limit_digits(number: BigDecimal) -> Outcome<BigDecimal> {
    let bits = number.as_bigint_and_scale().0.bits();
    let scale = number.fractional_digit_count();
    if bits < 1000 && scale.abs() < 1000 {
        return Ok(number);
    }
    if integer_digit_count(&number) > MAX_DIGITS {
        return Err(Failure::Fatal(format!(
            "A DECIMAL would have more than {MAX_DIGITS} digits. Cast an operand to DOUBLE."
        )));
    }
    Ok(number.with_scale_round(scale.clamp(0, MAX_SCALE as i64), RoundingMode::HalfUp))
}

/// Pads to `places` decimal places, and strips any trailing zeros beyond them.
pub(super) fn pad_to_scale(number: &BigDecimal, places: i64) -> BigDecimal {
    let needed = if number.fractional_digit_count() > places {
        number.normalized().fractional_digit_count()
    } else {
        places
    };
    number.with_scale(needed.max(places))
}
