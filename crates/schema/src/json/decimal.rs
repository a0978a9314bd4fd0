//! Numbers as exact decimals, printed as Java's `BigDecimal` prints them.

use std::fmt;

/// The number `digits` × 10^`exponent`. Trailing zeros stay, so 1.0 and 1.00 print differently.
#[derive(Clone, Debug)]
pub(super) struct Decimal {
    negative: bool,
    /// Without leading zeros, and so empty for zero.
    digits: String,
    exponent: i64,
}

impl Decimal {
    /// Reads a number of JSON's grammar. Returns `None` if its exponent does not fit 32 bits.
    pub(super) fn parse(text: &str) -> Option<Decimal> {
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let exponent = i64::from(exponent.parse::<i32>().ok()?) - fraction.len() as i64;
        let digits: String = whole.chars().chain(fraction.chars()).skip_while(|c| matches!(c, '-' | '0')).collect();
        let fits = i32::try_from(-exponent).is_ok() && i32::try_from(exponent + digits.len() as i64).is_ok();
        fits.then(|| Decimal { negative: whole.starts_with('-') && !digits.is_empty(), digits, exponent })
    }

    pub(super) fn is_zero(&self) -> bool {
        self.digits.is_empty()
    }

    /// Returns the digits without trailing zeros, and their exponent.
    fn reduced(&self) -> (&str, i64) {
        let digits = self.digits.trim_end_matches('0');
        (digits, if digits.is_empty() { 0 } else { self.exponent + (self.digits.len() - digits.len()) as i64 })
    }

    pub(super) fn has_value_of(&self, other: &Decimal) -> bool {
        self.negative == other.negative && self.reduced() == other.reduced()
    }

    /// Returns whether `divisor` divides this number. One of over 37 digits divides only zero.
    pub(super) fn is_multiple_of(&self, divisor: &Decimal) -> bool {
        if self.is_zero() {
            return !divisor.is_zero();
        }
        let ((digits, exponent), (divisor, divisor_exponent)) = (self.reduced(), divisor.reduced());
        let Some(divisor) = divisor.parse::<u128>().ok().filter(|divisor| *divisor < u128::MAX / 11) else { return false };
        // The divisor has fewer than 128 factors 2 or 5, so further zeros change nothing.
        let Ok(zeros) = usize::try_from((exponent - divisor_exponent).min(128)) else { return false };
        let digits = digits.bytes().chain(std::iter::repeat_n(b'0', zeros));
        digits.fold(0, |rest, digit| (rest * 10 + u128::from(digit - b'0')) % divisor) == 0
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.negative { "-" } else { "" };
        let digits = if self.is_zero() { "0" } else { &self.digits };
        let point = digits.len() as i64 + self.exponent;
        if self.exponent == 0 {
            write!(f, "{sign}{digits}")
        } else if self.exponent > 0 || point < -5 {
            let (first, rest) = digits.split_at(1);
            write!(f, "{sign}{first}{}{rest}E{:+}", if rest.is_empty() { "" } else { "." }, point - 1)
        } else if point > 0 {
            let (whole, fraction) = digits.split_at(point as usize);
            write!(f, "{sign}{whole}.{fraction}")
        } else {
            write!(f, "{sign}0.{}{digits}", "0".repeat(-point as usize))
        }
    }
}
