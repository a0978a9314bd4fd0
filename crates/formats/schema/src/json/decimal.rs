//! Exact decimal arithmetic for JSON Schema numbers, such as `multipleOf` checks.

use num_bigint::{BigUint, Sign};
use ottla_java::decimal::{self, BigDecimal};

/// Parses a JSON number. Returns `None` if the exponent overflows 32 bits.
pub(super) fn parse(text: &str) -> Option<BigDecimal> {
    let number = decimal::parse_with_limits(text, decimal::MAX_NUMBER_CHARS, i32::MAX as u64)?;
    i32::try_from(decimal::integer_digit_count(&number))
        .is_ok()
        .then_some(number)
}

/// A `multipleOf` value with trailing zeros stripped, so that comparisons need no rescaling.
#[derive(Clone, Debug)]
pub(super) struct MultipleOf(BigDecimal);

impl MultipleOf {
    pub(super) fn parse(text: &str) -> Option<MultipleOf> {
        parse(text).map(|number| MultipleOf(number.normalized()))
    }

    pub(super) fn is_zero(&self) -> bool {
        self.0.sign() == Sign::NoSign
    }

    pub(super) fn equals_numerically(&self, other: &MultipleOf) -> bool {
        self.0.as_bigint_and_scale() == other.0.as_bigint_and_scale()
    }

    /// Returns whether `divisor` divides this number. A divisor over 128 bits divides only zero.
    pub(super) fn is_multiple_of(&self, divisor: &MultipleOf) -> bool {
        if self.is_zero() || divisor.is_zero() {
            return !divisor.is_zero();
        }
        let (digits, scale) = self.0.as_bigint_and_scale();
        let (divisor, divisor_scale) = divisor.0.as_bigint_and_scale();
        // Cap at 128 zeros: a 128-bit divisor has fewer than 128 factors of 2 or 5.
        let Ok(zeros) = u32::try_from((divisor_scale - scale).min(128)) else {
            return false;
        };
        divisor.bits() <= 128
            && digits.magnitude() * BigUint::from(10_u8).pow(zeros) % divisor.magnitude()
                == BigUint::ZERO
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_huge_exponent_is_cheap() {
        let [huge, tiny, three] =
            ["1e2000000000", "25e-2000000000", "3.0"].map(|text| MultipleOf::parse(text).unwrap());
        assert!(
            huge.is_multiple_of(&tiny)
                && !tiny.is_multiple_of(&huge)
                && !huge.is_multiple_of(&three)
                && !huge.equals_numerically(&tiny)
        );
        assert!(
            three.equals_numerically(&MultipleOf::parse("0.3e1").unwrap())
                && parse("10e2147483646").is_none()
        );
    }
}
