//! Fits a decimal to a column, at a cost that its exponent cannot raise.

use bigdecimal::{BigDecimal, Zero};
use ottla_java::decimal;

/// Returns the number with the column's scale, unless that would round it or it is too large.
pub fn fit(number: BigDecimal, precision: u32, scale: u32) -> Result<BigDecimal, String> {
    if number.is_zero() {
        return Ok(BigDecimal::new(0.into(), scale.into()));
    }
    let (digits, own) = (i128::from(number.digits()), i128::from(number.fractional_digit_count()));
    let whole = precision.saturating_sub(scale);
    let shown = || if own.abs() <= 100 { number.to_plain_string() } else { text(&number) };
    if digits - own > whole.into() {
        return Err(format!(
            "Numeric field overflow: A field with precision {precision} and scale {scale} must round to an absolute value less than \
             10^{whole}. Got {}",
            shown()
        ));
    }
    if own == scale.into() {
        return Ok(number);
    }
    // A number whose digits would all be cut off needs no arithmetic to be refused.
    match (own - i128::from(scale) < digits).then(|| number.with_scale(scale.into())) {
        Some(scaled) if scaled == number => Ok(scaled),
        _ => {
            Err(format!("Cannot fit decimal '{}' into DECIMAL({precision}, {scale}) without rounding. (Requires {digits},{own})", shown()))
        }
    }
}

pub(crate) fn parse(text: &str) -> Result<BigDecimal, String> {
    decimal::parse(text).ok_or_else(|| format!("Not a decimal of at most 1000 digits and a scale within 16383: {text}"))
}

/// Prints as `BigDecimal.toString` does.
pub(crate) fn text(number: &BigDecimal) -> String {
    ottla_data::Value::from(number.clone()).to_string()
}
