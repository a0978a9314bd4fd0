//! Decimal type inference, arithmetic and rescaling.

use bigdecimal::{BigDecimal, RoundingMode, Zero};
pub(crate) use ottla_java::decimal::{double_value, long_value, to_java_string, to_plain_string};
use ottla_java::decimal::{integer_digit_count, parse_with_limits, set_scale};
use ottla_sql_language::ast::ArithmeticOperator;
use ottla_sql_language::{MAX_PRECISION, SqlResult, SqlType, Value};

use crate::failure::{Failure, Outcome, fail};

/// The maximum digit count and scale of a parsed decimal. More would not fit any type.
const MAX_DIGITS: usize = 2 * MAX_PRECISION as usize;

/// Returns the number of integer and fractional digits of an integer or decimal type.
pub(crate) fn digit_counts(sql_type: &SqlType) -> (i64, i64) {
    match sql_type {
        SqlType::Decimal { precision, scale } => {
            (i64::from(*precision) - i64::from(*scale), i64::from(*scale))
        }
        SqlType::Integer => (10, 0),
        _ => (19, 0),
    }
}

/// Returns the smallest DECIMAL that holds the values of two exact types.
pub(crate) fn widen(left: &SqlType, right: &SqlType) -> SqlResult<SqlType> {
    let left = digit_counts(left);
    let right = digit_counts(right);
    let scale = left.1.max(right.1);
    SqlType::decimal(left.0.max(right.0) + scale, scale)
}

pub(crate) fn type_of(number: &BigDecimal) -> SqlResult<SqlType> {
    let scale = number.fractional_digit_count().max(0);
    SqlType::decimal(integer_digit_count(number).max(1) + scale, scale)
}

pub(crate) fn result_type(
    operator: ArithmeticOperator,
    left: &SqlType,
    right: &SqlType,
) -> SqlResult<SqlType> {
    let (left_whole, left_scale) = digit_counts(left);
    let (right_whole, right_scale) = digit_counts(right);
    let (whole, scale) = match operator {
        ArithmeticOperator::Add | ArithmeticOperator::Subtract => {
            (left_whole.max(right_whole) + 1, left_scale.max(right_scale))
        }
        ArithmeticOperator::Multiply => (left_whole + right_whole + 1, left_scale + right_scale),
        ArithmeticOperator::Divide => (
            left_whole + right_scale,
            6.max(left_scale + right_whole + right_scale + 1),
        ),
        ArithmeticOperator::Modulus => (left_whole.min(right_whole), left_scale.max(right_scale)),
    };
    SqlType::decimal(whole + scale, scale)
}

/// Computes exactly. As in ksqlDB, a quotient that needs more places than `scale` fails.
pub(crate) fn compute(
    operator: ArithmeticOperator,
    left: &BigDecimal,
    right: &BigDecimal,
    scale: i64,
) -> Outcome<BigDecimal> {
    let unscaled =
        |number: &BigDecimal, scale: i64| number.with_scale(scale).into_bigint_and_scale().0;
    Ok(match operator {
        ArithmeticOperator::Add => (left + right).with_scale(scale),
        ArithmeticOperator::Subtract => (left - right).with_scale(scale),
        ArithmeticOperator::Multiply => (left * right).with_scale(scale),
        _ if right.is_zero() => fail!("Division by zero"),
        ArithmeticOperator::Divide => {
            let (divisor, divisor_scale) = right.as_bigint_and_scale();
            let dividend = unscaled(left, scale + divisor_scale);
            if !(&dividend % &*divisor).is_zero() {
                fail!(
                    "Rounding necessary: the quotient has more than {scale} decimal places. Cast \
                     one side to DOUBLE"
                );
            }
            BigDecimal::new(dividend / &*divisor, scale)
        }
        ArithmeticOperator::Modulus => {
            BigDecimal::new(unscaled(left, scale) % unscaled(right, scale), scale)
        }
    })
}

/// Rounds half up to the scale of `to`. Fails if the integer part overflows.
pub(crate) fn round_to_type(number: &BigDecimal, to: &SqlType) -> Outcome<BigDecimal> {
    let (whole, scale) = digit_counts(to);
    let rounded = number.with_scale_round(scale, RoundingMode::HalfUp);
    if integer_digit_count(&rounded) > whole {
        fail!(
            "Numeric field overflow: A field with precision {} and scale {scale} must round to an \
             absolute value less than 10^{whole}. Got {}",
            whole + scale,
            to_plain_string(number)
        );
    }
    Ok(rounded)
}

pub fn has_decimals(sql_type: &SqlType) -> bool {
    sql_type.contains(&|inner| matches!(inner, SqlType::Decimal { .. }))
}

/// Losslessly rescales a value's decimals to their type, so that 1.5 and 1.50 are the same key.
pub fn rescale_to_type(value: &Value, sql_type: &SqlType) -> Value {
    match (value, sql_type) {
        (Value::Decimal(number), SqlType::Decimal { .. }) => {
            rescale_if_needed(number, sql_type).map_or_else(|| value.clone(), Value::from)
        }
        (Value::Array(items), SqlType::Array(of_items)) => {
            Value::array(items.iter().map(|item| rescale_to_type(item, of_items)))
        }
        (Value::Map(entries), SqlType::Map(of_keys, of_values)) => {
            Value::map(entries.iter().map(|(key, entry)| {
                (
                    rescale_to_type(key, of_keys),
                    rescale_to_type(entry, of_values),
                )
            }))
        }
        (Value::Struct(values), SqlType::Struct(fields)) if values.len() == fields.len() => {
            Value::structure(
                values
                    .iter()
                    .zip(fields.iter())
                    .map(|(own, field)| rescale_to_type(own, &field.sql_type)),
            )
        }
        _ => value.clone(),
    }
}

/// Rescales to the scale of `to`. Returns `None` if the number is left unchanged.
fn rescale_if_needed(number: &BigDecimal, to: &SqlType) -> Option<BigDecimal> {
    let (whole, scale) = digit_counts(to);
    let own = number.fractional_digit_count();
    // Bound the cost for huge exponents. Allow one extra digit, which rounding up can add.
    if own != scale && integer_digit_count(number) <= whole + 1 {
        set_scale(number, scale)
    } else {
        None
    }
}

/// Parses the same syntax as Java's `new BigDecimal(text)`.
pub(crate) fn parse(text: &str) -> Outcome<BigDecimal> {
    parse_with_limits(text, MAX_DIGITS, MAX_DIGITS as u64)
        .ok_or_else(|| Failure::new(format!("Not a decimal number: \"{text}\"")))
}

/// Converts a number to a decimal. Doubles are converted via their string form.
pub(crate) fn from_value(value: &Value) -> Outcome<BigDecimal> {
    match value {
        Value::Integer(number) => Ok((*number).into()),
        Value::BigInt(number) => Ok((*number).into()),
        Value::Double(number) => parse(&ottla_sql_language::double_text(*number)),
        Value::Decimal(number) => Ok((**number).clone()),
        _ => Err(Failure::wrong_type()),
    }
}
