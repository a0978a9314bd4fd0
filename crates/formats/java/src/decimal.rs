//! Java-compatible `BigDecimal` operations, with limits that keep the arithmetic fast.
//!
//! The Rust type's `digits` and `with_scale_round` match Java's `precision` and `setScale`. Its
//! parsing and formatting differ from Java's, so use this module's functions instead.

pub use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::{BigInt, Sign};
use bigdecimal::{ToPrimitive, Zero};

use crate::string::digit_value;

/// The maximum scale, which is PostgreSQL's limit.
pub const MAX_SCALE: u64 = 16_383;
/// The maximum length of a number in characters, as in Jackson.
pub const MAX_NUMBER_CHARS: usize = 1000;

/// Parses like Java's `new BigDecimal(text)`. Returns `None` if the size limits are exceeded.
pub fn parse(text: &str) -> Option<BigDecimal> {
    parse_with_limits(text, MAX_NUMBER_CHARS, MAX_SCALE)
}

/// Parses a number with at most `max_digits` digits and an absolute scale of at most `max_scale`.
pub fn parse_with_limits(text: &str, max_digits: usize, max_scale: u64) -> Option<BigDecimal> {
    if !text.is_ascii() {
        let to_ascii = |other: char| {
            if other.is_ascii() {
                Some(other)
            } else {
                digit_value(other).map(|value| char::from(b'0' + value))
            }
        };
        return parse_with_limits(
            &text.chars().map(to_ascii).collect::<Option<String>>()?,
            max_digits,
            max_scale,
        );
    }

    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let unsigned = number.strip_prefix(['+', '-']).unwrap_or(number);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let scale = fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?);
    let count = whole.len() + fraction.len();
    let digits = || whole.bytes().chain(fraction.bytes());

    if !(1..=max_digits).contains(&count)
        || scale.unsigned_abs() > max_scale
        || !digits().all(|byte| byte.is_ascii_digit())
    {
        return None;
    }

    let unscaled: BigInt = match count {
        ..=18 => digits()
            .fold(0, |sum, byte| sum * 10 + i64::from(byte - b'0'))
            .into(),
        _ => [whole, fraction].concat().parse().ok()?,
    };

    Some(BigDecimal::new(
        if number.starts_with('-') {
            -unscaled
        } else {
            unscaled
        },
        scale,
    ))
}

/// Reads the unscaled value in two's complement.
pub fn from_bytes(bytes: &[u8], scale: i64) -> BigDecimal {
    BigDecimal::new(BigInt::from_signed_bytes_be(bytes), scale)
}

/// Returns the unscaled value in two's complement, as `unscaledValue().toByteArray()` does.
pub fn to_bytes(number: &BigDecimal) -> Vec<u8> {
    number.as_bigint_and_scale().0.to_signed_bytes_be()
}

/// Returns the number of digits before the decimal point (zero or negative for numbers below 1).
pub fn integer_digit_count(number: &BigDecimal) -> i64 {
    if number.is_zero() {
        0
    } else {
        (number.digits() as i64).saturating_sub(number.fractional_digit_count())
    }
}

/// Rescales a number like Java's `setScale`, or returns `None` if that needs rounding. The cost
/// grows with the result's length, so check [`integer_digit_count`] first for untrusted input.
pub fn set_scale(number: &BigDecimal, scale: i64) -> Option<BigDecimal> {
    if scale >= number.fractional_digit_count() || number.is_zero() {
        return Some(number.with_scale(scale));
    }
    // Fail without arithmetic if all digits would be truncated.
    (integer_digit_count(number).saturating_add(scale) > 0)
        .then(|| number.with_scale(scale))
        .filter(|scaled| scaled == number)
}

/// Returns the low 64 bits of the integer part, like Java's `longValue`.
pub fn long_value(number: &BigDecimal) -> i64 {
    let (unscaled, scale) = number.as_bigint_and_scale();
    // The result is 0 for a multiple of 10^64 (and so of 2^64), or if all digits are fractional.
    if scale <= -64 || scale > (unscaled.bits() / 3) as i64 {
        return 0;
    }
    let (whole, _) = number.with_scale(0).into_bigint_and_scale();
    let low = whole.iter_u64_digits().next().unwrap_or(0) as i64;
    if whole.sign() == Sign::Minus {
        low.wrapping_neg()
    } else {
        low
    }
}

/// Returns the nearest double, as `doubleValue` does.
pub fn double_value(number: &BigDecimal) -> f64 {
    let (unscaled, scale) = number.as_bigint_and_scale();
    match unscaled.to_i64() {
        // Fast path: both operands are exact doubles, so the quotient is correctly rounded.
        Some(small) if small.unsigned_abs() < 1 << 53 && (0..=18).contains(&scale) => {
            small as f64 / 10_i64.pow(scale as u32) as f64
        }
        _ => float_text(number).parse().unwrap_or(f64::NAN),
    }
}

/// Formats the number as a string that parses to the nearest `f32` or `f64`.
pub fn float_text(number: &BigDecimal) -> String {
    let (unscaled, scale) = number.as_bigint_and_scale();
    format!("{unscaled}e{}", -i128::from(scale))
}

/// Prints as `toString` does: with an exponent if the scale is negative, or if more than five zeros
/// would follow the point.
pub fn to_java_string(number: &BigDecimal) -> String {
    let (unscaled, scale) = number.as_bigint_and_scale();
    let text = unscaled.to_string();
    let (sign, digits) = text.split_at(usize::from(text.starts_with('-')));
    let exponent = digits.len() as i128 - 1 - i128::from(scale);
    if scale == 0 {
        text
    } else if scale < 0 || exponent < -6 {
        let (first, rest) = digits.split_at(1);
        format!(
            "{sign}{first}{}{rest}E{exponent:+}",
            if rest.is_empty() { "" } else { "." }
        )
    } else if exponent < 0 {
        format!("{sign}0.{}{digits}", &"00000"[..(-exponent - 1) as usize])
    } else {
        let (whole, fraction) = digits.split_at(exponent as usize + 1);
        format!("{sign}{whole}.{fraction}")
    }
}

/// Prints without an exponent, as `toPlainString` does.
pub fn to_plain_string(number: &BigDecimal) -> String {
    // Special-case zero, because the Rust library prints `0E+3` as `0000`.
    if number.is_zero() && number.fractional_digit_count() < 0 {
        "0".to_owned()
    } else {
        number.to_plain_string()
    }
}

#[cfg(test)]
mod tests;
