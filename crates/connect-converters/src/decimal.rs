//! Decimals as Java's `BigDecimal` has them, within limits that keep arithmetic on them quick.
//!
//! Source: `Decimal`.

use bigdecimal::num_bigint::{BigInt, Sign};
use ottla_connect_api::{BigDecimal, ConnectError, Result, Schema};

/// The most digits that PostgreSQL has after the point.
const MAX_SCALE: u64 = 16_383;
/// Jackson's limit for the characters of a number.
pub(crate) const MAX_TEXT: usize = 1000;
/// PostgreSQL's longest number has 61,229 bytes.
const MAX_BYTES: usize = 65_536;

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

fn scale_of(schema: &Schema) -> Result<i64> {
    let scale = i64::from(schema.scale().ok_or_else(|| ConnectError::data("Invalid Decimal schema: scale parameter not found."))?);
    if scale.unsigned_abs() > MAX_SCALE {
        return Err(ConnectError::data(format!("Invalid Decimal schema: the scale {scale} is beyond the limit of {MAX_SCALE}.")));
    }
    Ok(scale)
}

/// Returns the unscaled value in two's complement.
///
/// Differs: Java refuses a value whose scale is not the schema's. Here it is refused only if the
/// schema's scale would lose a digit.
pub(crate) fn to_bytes(schema: &Schema, number: &BigDecimal) -> Result<Vec<u8>> {
    let ((unscaled, scale), wanted) = (number.as_bigint_and_scale(), scale_of(schema)?);
    if scale == wanted {
        return Ok(unscaled.to_signed_bytes_be());
    }
    match (scale.unsigned_abs() <= MAX_SCALE).then(|| number.with_scale(wanted)) {
        Some(scaled) if scaled == *number => Ok(scaled.as_bigint_and_scale().0.to_signed_bytes_be()),
        _ => Err(ConnectError::data(format!(
            "Decimal value has mismatching scale for given Decimal schema. Schema has scale {wanted}, value has scale {scale}."
        ))),
    }
}

pub(crate) fn from_bytes(schema: &Schema, bytes: &[u8]) -> Result<BigDecimal> {
    if bytes.is_empty() || bytes.len() > MAX_BYTES {
        return Err(ConnectError::data(format!("it has {} bytes, and must have 1 to {MAX_BYTES}", bytes.len())));
    }
    Ok(BigDecimal::new(BigInt::from_signed_bytes_be(bytes), scale_of(schema)?))
}
