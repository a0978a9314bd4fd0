//! Rescales a decimal to a column's type, in time that does not depend on its exponent.

pub(crate) use ottla_java::decimal::to_java_string;
use ottla_java::decimal::{self, BigDecimal};

/// Rescales a decimal to the column's scale. Fails on rounding or overflow.
pub fn rescale_exact(number: BigDecimal, precision: u32, scale: u32) -> Result<BigDecimal, String> {
    let own_scale = number.fractional_digit_count();
    let whole = precision.saturating_sub(scale);
    let shown = || {
        if own_scale.unsigned_abs() <= 100 {
            decimal::to_plain_string(&number)
        } else {
            to_java_string(&number)
        }
    };

    if decimal::integer_digit_count(&number) > i64::from(whole) {
        return Err(format!(
            "Numeric field overflow: A field with precision {precision} and scale {scale} must \
             round to an absolute value less than 10^{whole}. Got {}",
            shown()
        ));
    }

    if own_scale == i64::from(scale) {
        return Ok(number);
    }

    decimal::set_scale(&number, scale.into()).ok_or_else(|| {
        let digits = number.digits();
        format!(
            "Cannot fit decimal '{}' into DECIMAL({precision}, {scale}) without rounding. \
             (Requires {digits},{own_scale})",
            shown()
        )
    })
}

pub(crate) fn parse(text: &str) -> Result<BigDecimal, String> {
    decimal::parse(text).ok_or_else(|| {
        format!("Not a decimal of at most 1000 digits and a scale within 16383: {text}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_decimals_that_java_rescales_without_rounding() {
        for line in include_str!("../../../../tests/golden/decimals/cases.jsonl").lines() {
            let java = ottla_data::json::read_plain(line.as_bytes()).unwrap();
            let column = |name| java.get(name).and_then(ottla_data::Value::as_str);
            let fitted =
                parse(column("input").unwrap()).and_then(|number| rescale_exact(number, 400, 2));
            assert_eq!(
                fitted.ok().as_ref().map(to_java_string).as_deref(),
                column("exact"),
                "{line}"
            );
        }
    }
}
