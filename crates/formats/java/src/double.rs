//! Formats doubles exactly like Java 17, which ksqlDB runs on. In SQL, the digits become part of
//! the serialized key, so they affect partitioning and joins.

use std::cmp::Ordering;

use bigdecimal::num_bigint::BigUint;
use ottla_wire::common::java::number::double;

const FRACTION_BITS: i32 = 52;

/// Implements `Double.toString`. The result is usually the shortest string that round-trips, but
/// Java 17 adds a digit or two to some very large or small numbers (`1.9999999999999998E23`).
pub fn double_text(value: f64) -> String {
    if value == 0.0 || !value.is_finite() || (1e-3..1e15).contains(&value.abs()) {
        let shortest = double(value);
        let tie_places = if shortest.len() > 16 {
            tie_decimal_places(value)
        } else {
            None
        };
        match tie_places {
            None => return shortest,
            Some(places) if value.abs() < 1e7 => return format!("{value:.places$}"),
            // Java uses scientific notation from 1e7 on.
            Some(_) => {}
        }
    }
    let (digits, exponent) = digits_and_exponent(value.abs());
    let (first, rest) = digits.trim_end_matches('0').split_at(1);
    format!(
        "{}{first}.{}E{exponent}",
        if value < 0.0 { "-" } else { "" },
        if rest.is_empty() { "0" } else { rest }
    )
}

/// Returns the decimal places if two shortest representations tie. Java rounds to even.
fn tie_decimal_places(value: f64) -> Option<usize> {
    let bits = value.abs().to_bits();
    // A fraction with n binary places has exactly n decimal places and ends in 5.
    let exact = 1075usize.checked_sub(
        (bits >> FRACTION_BITS) as usize + (bits | 1 << FRACTION_BITS).trailing_zeros() as usize,
    )?;
    (exact <= 21 && value.to_string().split_once('.')?.1.len() + 1 == exact).then(|| exact - 1)
}

/// Returns the decimal digits of a positive number and the exponent of the first digit.
fn digits_and_exponent(value: f64) -> (String, i32) {
    let stored = value.to_bits() & ((1 << FRACTION_BITS) - 1);
    let biased = (value.to_bits() >> FRACTION_BITS) as i32;
    let mantissa = if biased == 0 {
        stored
    } else {
        stored | 1 << FRACTION_BITS
    };

    // The value is `mantissa * 2^step`, and its highest bit is `2^top`.
    let step = biased.max(1) - 1075;
    let top = step + mantissa.ilog2() as i32;
    let with_point = |whole: u128, last: i32| (whole.to_string(), last + whole.ilog10() as i32);
    if value.fract() == 0.0 && top <= 62 {
        // Java drops the digits below a quarter ULP.
        let dropped = if step > 2 {
            (1u64 << (step - 2)).ilog10()
        } else {
            0
        };
        let unit = 10u128.pow(dropped);
        return with_point((value as u128 + unit / 2) / unit, dropped as i32);
    }

    let leading = mantissa as f64 / (1u64 << mantissa.ilog2()) as f64;
    #[allow(
        clippy::approx_constant,
        reason = "the digits must be Java's, so its rounded constants are too"
    )]
    let estimate =
        ((leading - 1.5) * 0.289_529_654 + 0.176_091_259 + f64::from(top) * 0.301_029_995_663_981)
            .floor() as i32;

    // The remainder, the next digit's unit and the error margin are all in quarter ULPs. At a power
    // of two, Java uses the narrower margin on both sides.
    let power = |base: u8, exponent: i32| BigUint::from(base).pow(exponent.max(0) as u32);
    let quarter = power(2, step - 2) * power(10, -estimate);
    let mut rest = &quarter * mantissa * 4u8;
    let unit = power(2, 2 - step) * power(10, estimate);
    let mut margin = quarter * if mantissa.is_power_of_two() { 1u8 } else { 2 };

    // In its 64-bit code path, Java excludes a result that is exactly on the margin.
    let common = [&rest, &unit, &margin]
        .iter()
        .filter_map(|number| number.trailing_zeros())
        .min()
        .unwrap_or(0);
    let is_narrow = rest.bits().max((&unit * 10u8).bits()) < 63 + common;
    // Generate digits until rounding down (`is_low`) or up (`is_high`) stays within the margin.
    // `whole` has the digits so far, and `last` is the exponent of the last one.
    let mut whole = 0u128;
    let mut last = estimate + 1;

    loop {
        whole = whole * 10 + u128::try_from(&rest / &unit).unwrap_or(0);
        rest %= &unit;
        last -= 1;

        let reach = (&rest + &margin).cmp(&unit);
        let is_low = rest < margin;
        let is_high = reach.is_gt() || (reach.is_eq() && !is_narrow);
        if last < estimate && (is_low || is_high) {
            let is_nearer_above = match (&rest * 2u8).cmp(&unit) {
                Ordering::Equal => whole % 2 == 1,
                order => order.is_gt(),
            };
            return with_point(
                (whole + u128::from(is_high && (!is_low || is_nearer_above))).max(1),
                last,
            );
        }

        rest *= 10u8;
        margin *= 10u8;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The expected strings are Java 17's output.
    #[test]
    fn some_doubles_print_extra_digits_like_java_17() {
        for text in [
            "1.9999999999999998E23",
            "9.999999999999999E22",
            "-4.9E-324",
            "2.305843009213694E18",
            "1.0E-5",
            "1.7976931348623157E308",
            "12.5",
        ] {
            assert_eq!(double_text(text.parse().unwrap()), text);
        }
    }

    #[test]
    fn a_tie_goes_to_the_even_digit() {
        assert_eq!(
            double_text(725_093_147_824_942.0 + 0.25),
            "7.250931478249422E14"
        );
        assert_eq!(double_text(1.0 + 0.5f64.powi(17)), "1.0000076293945312");
    }

    proptest! {
        #[test]
        fn formatting_and_parsing_round_trip(bits: u64) {
            let value = f64::from_bits(bits);
            prop_assert!(value.is_nan() || double_text(value).parse() == Ok(value));
        }
    }
}
