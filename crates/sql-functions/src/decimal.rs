//! Decimals: their types, and the arithmetic and roundings of Java's `BigDecimal`.

use bigdecimal::num_bigint::{BigInt, Sign};
use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive, Zero};
use ottla_sql_language::ast::ArithmeticOperator;
use ottla_sql_language::{MAX_PRECISION, SqlResult, SqlType, Value};

use crate::failure::{Failure, Outcome, fail};

/// The most digits and the largest exponent of a text. More could not fit any type.
const MAX_DIGITS: usize = 2 * MAX_PRECISION as usize;

/// Returns the digits before and after the point that hold every value of an exact type.
pub(crate) fn digits(sql_type: &SqlType) -> (i64, i64) {
    match sql_type {
        SqlType::Decimal { precision, scale } => (i64::from(*precision) - i64::from(*scale), i64::from(*scale)),
        SqlType::Integer => (10, 0),
        _ => (19, 0),
    }
}

/// Returns the smallest DECIMAL that holds the values of two exact types.
pub(crate) fn widen(left: &SqlType, right: &SqlType) -> SqlResult<SqlType> {
    let (left, right) = (digits(left), digits(right));
    let scale = left.1.max(right.1);
    SqlType::decimal(left.0.max(right.0) + scale, scale)
}

pub(crate) fn type_of(number: &BigDecimal) -> SqlResult<SqlType> {
    let scale = number.fractional_digit_count().max(0);
    SqlType::decimal(whole_digits(number).max(1) + scale, scale)
}

pub(crate) fn result_type(operator: ArithmeticOperator, left: &SqlType, right: &SqlType) -> SqlResult<SqlType> {
    let ((left_whole, left_scale), (right_whole, right_scale)) = (digits(left), digits(right));
    let (whole, scale) = match operator {
        ArithmeticOperator::Add | ArithmeticOperator::Subtract => (left_whole.max(right_whole) + 1, left_scale.max(right_scale)),
        ArithmeticOperator::Multiply => (left_whole + right_whole + 1, left_scale + right_scale),
        ArithmeticOperator::Divide => (left_whole + right_scale, 6.max(left_scale + right_whole + right_scale + 1)),
        ArithmeticOperator::Modulus => (left_whole.min(right_whole), left_scale.max(right_scale)),
    };
    SqlType::decimal(whole + scale, scale)
}

/// Computes exactly. As in ksqlDB, a quotient that needs more places than `scale` fails.
pub(crate) fn compute(operator: ArithmeticOperator, left: &BigDecimal, right: &BigDecimal, scale: i64) -> Outcome<BigDecimal> {
    let unscaled = |number: &BigDecimal, scale: i64| number.with_scale(scale).into_bigint_and_scale().0;
    Ok(match operator {
        ArithmeticOperator::Add => (left + right).with_scale(scale),
        ArithmeticOperator::Subtract => (left - right).with_scale(scale),
        ArithmeticOperator::Multiply => (left * right).with_scale(scale),
        _ if right.is_zero() => fail!("Division by zero"),
        ArithmeticOperator::Divide => {
            let (divisor, divisor_scale) = right.as_bigint_and_scale();
            let dividend = unscaled(left, scale + divisor_scale);
            if !(&dividend % &*divisor).is_zero() {
                fail!("Rounding necessary: the quotient has more than {scale} decimal places. Cast one side to DOUBLE");
            }
            BigDecimal::new(dividend / &*divisor, scale)
        }
        ArithmeticOperator::Modulus => BigDecimal::new(unscaled(left, scale) % unscaled(right, scale), scale),
    })
}

/// The digits before the point, which are 0 or fewer for a number below 1.
fn whole_digits(number: &BigDecimal) -> i64 {
    if number.is_zero() { 0 } else { number.digits() as i64 - number.fractional_digit_count() }
}

/// Rounds half up to the scale of the type `to`, and fails if the digits before the point do not fit.
pub(crate) fn fit(number: &BigDecimal, to: &SqlType) -> Outcome<BigDecimal> {
    let (whole, scale) = digits(to);
    let rounded = number.with_scale_round(scale, RoundingMode::HalfUp);
    if whole_digits(&rounded) > whole {
        fail!(
            "Numeric field overflow: A field with precision {} and scale {scale} must round to an absolute value less than 10^{whole}. Got {}",
            whole + scale,
            number.to_plain_string()
        );
    }
    Ok(rounded)
}

/// Whether a value of the type can hold a decimal.
pub fn has_decimals(sql_type: &SqlType) -> bool {
    match sql_type {
        SqlType::Decimal { .. } => true,
        SqlType::Array(item) => has_decimals(item),
        SqlType::Map(key, value) => has_decimals(key) || has_decimals(value),
        SqlType::Struct(fields) => fields.iter().any(|field| has_decimals(&field.sql_type)),
        _ => false,
    }
}

/// Gives each decimal in a value exactly the places of its type, unless that would round it.
/// As keys and in sets, 1.5, 1.50 and 1.500 would be three values.
pub fn at_scale(value: &Value, sql_type: &SqlType) -> Value {
    match (value, sql_type) {
        (Value::Decimal(number), SqlType::Decimal { .. }) => rescaled(number, sql_type).map_or_else(|| value.clone(), Value::from),
        (Value::Array(items), SqlType::Array(of_items)) => Value::array(items.iter().map(|item| at_scale(item, of_items))),
        (Value::Map(entries), SqlType::Map(of_keys, of_values)) => {
            Value::map(entries.iter().map(|(key, entry)| (at_scale(key, of_keys), at_scale(entry, of_values))))
        }
        (Value::Struct(values), SqlType::Struct(fields)) if values.len() == fields.len() => {
            Value::structure(values.iter().zip(fields.iter()).map(|(own, field)| at_scale(own, &field.sql_type)))
        }
        _ => value.clone(),
    }
}

/// The same number with the scale of the type `to`, or `None` if it stays as it is.
fn rescaled(number: &BigDecimal, to: &SqlType) -> Option<BigDecimal> {
    let ((whole, scale), own) = (digits(to), number.fractional_digit_count());
    // A record's exponent must not raise the cost. Rounding up adds one digit to what a type holds.
    let is_near = number.is_zero() || (whole_digits(number) <= whole + 1 && whole_digits(number) + scale > 0);
    (own != scale && is_near).then(|| number.with_scale(scale)).filter(|scaled| scaled == number)
}

/// Reads what `new BigDecimal(text)` reads.
pub(crate) fn parse(text: &str) -> Outcome<BigDecimal> {
    let read = || {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent: i32 = exponent.parse().ok()?;
        let unsigned = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let digits = [whole, fraction].concat();
        if digits.len().max(exponent.unsigned_abs() as usize) > MAX_DIGITS || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let unscaled: BigInt = digits.parse().ok()?;
        Some(BigDecimal::new(if mantissa.starts_with('-') { -unscaled } else { unscaled }, fraction.len() as i64 - i64::from(exponent)))
    };
    read().ok_or_else(|| Failure::new(format!("Not a decimal number: \"{text}\"")))
}

/// Returns a number as a decimal. A double has the digits with which it is printed.
pub(crate) fn of(value: &Value) -> Outcome<BigDecimal> {
    match value {
        Value::Integer(number) => Ok((*number).into()),
        Value::BigInt(number) => Ok((*number).into()),
        Value::Double(number) => parse(&ottla_sql_language::double_text(*number)),
        Value::Decimal(number) => Ok((**number).clone()),
        _ => Err(Failure::wrong_type()),
    }
}

/// Returns the nearest double.
pub(crate) fn to_double(number: &BigDecimal) -> f64 {
    let (unscaled, scale) = number.as_bigint_and_scale();
    match unscaled.to_i64() {
        // Both sides of the division are exact, so it rounds once.
        Some(small) if small.unsigned_abs() < 1 << 53 && (0..=18).contains(&scale) => small as f64 / 10_i64.pow(scale as u32) as f64,
        _ => format!("{unscaled}e{}", -scale).parse().unwrap_or(f64::NAN),
    }
}

/// Drops the fraction, and keeps the lowest 64 bits of the rest.
pub(crate) fn to_long(number: &BigDecimal) -> i64 {
    let whole = number.with_scale(0).into_bigint_and_scale().0;
    let low = whole.iter_u64_digits().next().unwrap_or(0) as i64;
    if whole.sign() == Sign::Minus { low.wrapping_neg() } else { low }
}

/// Prints as `BigDecimal.toString` does, which uses an exponent for very small and for rounded numbers.
pub(crate) fn java_text(number: &BigDecimal) -> String {
    ottla_java::decimal::text(number)
}
