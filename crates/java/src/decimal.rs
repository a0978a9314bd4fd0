//! Decimals as Java's `BigDecimal` has them, within limits that keep arithmetic on them quick.
//!
//! Source: `BigDecimal`.

use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::{BigInt, Sign};

/// The most digits that PostgreSQL has after the point.
pub const MAX_SCALE: u64 = 16_383;
/// Jackson's limit for the characters of a number.
pub const MAX_TEXT: usize = 1000;

/// Parses as `new BigDecimal(text)` does. A number beyond the limits is `None`.
pub fn parse(text: &str) -> Option<BigDecimal> {
    let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let unsigned = number.strip_prefix(['+', '-']).unwrap_or(number);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let scale = fraction.len() as i64 - i64::from(exponent.parse::<i32>().ok()?);
    let digits = [whole, fraction].concat();
    if digits.len() > MAX_TEXT || scale.unsigned_abs() > MAX_SCALE || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let unscaled: BigInt = digits.parse().ok()?;
    Some(BigDecimal::new(if number.starts_with('-') { -unscaled } else { unscaled }, scale))
}

/// Returns the lowest 64 bits of the whole part, as `longValue` does.
pub fn long_value(number: &BigDecimal) -> i64 {
    let (unscaled, scale) = number.as_bigint_and_scale();
    // Ten to the 64th is a multiple of two to the 64th, and a digit needs more than three bits.
    if scale <= -64 || scale > (unscaled.bits() / 3) as i64 {
        return 0;
    }
    let (whole, _) = number.with_scale(0).into_bigint_and_scale();
    let low = whole.iter_u64_digits().next().unwrap_or(0) as i64;
    if whole.sign() == Sign::Minus { low.wrapping_neg() } else { low }
}

/// Returns a text from which `f32` and `f64` parse their nearest value.
pub fn float_text(number: &BigDecimal) -> String {
    let (unscaled, scale) = number.as_bigint_and_scale();
    format!("{unscaled}e{}", -i128::from(scale))
}

/// Prints as `toString` does: with an exponent if the scale is negative, or if more than five zeros
/// would follow the point.
pub fn text(number: &BigDecimal) -> String {
    let (unscaled, scale) = number.as_bigint_and_scale();
    let text = unscaled.to_string();
    let (sign, digits) = text.split_at(usize::from(text.starts_with('-')));
    let exponent = digits.len() as i128 - 1 - i128::from(scale);
    if scale == 0 {
        text
    } else if scale < 0 || exponent < -6 {
        let (first, rest) = digits.split_at(1);
        format!("{sign}{first}{}{rest}E{exponent:+}", if rest.is_empty() { "" } else { "." })
    } else if exponent < 0 {
        format!("{sign}0.{}{digits}", &"00000"[..(-exponent - 1) as usize])
    } else {
        let (whole, fraction) = digits.split_at(exponent as usize + 1);
        format!("{sign}{whole}.{fraction}")
    }
}
