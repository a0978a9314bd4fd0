//! Finds JSON numbers that MySQL would alter: it stores all but 64-bit integers as floats.

use ottla_connector_datum::Datum;

use super::{ConvertError, nearest_float, to_exact_decimal};
use crate::sink::loss::Loss;

const NUMBER_ROUNDED: ConvertError =
    ConvertError::Value("has a number that MySQL's JSON would round; make the column a LONGTEXT");

/// Rejects numbers that no float can represent. Numbers that MySQL merely parses imprecisely are
/// common, so they are only reported as a loss.
pub(super) fn check(json: &str) -> Result<Option<Loss>, ConvertError> {
    let mut loss = None;
    for text in
        numbers(json).filter(|text| text.parse::<i64>().is_err() && text.parse::<u64>().is_err())
    {
        let float = to_exact_decimal(&Datum::Text(text))
            .and_then(|number| nearest_float(&number, false))
            .map_err(|_| NUMBER_ROUNDED)?;
        if parse_like_mysql(text) != Some(float.abs()) {
            loss = Some(Loss::JsonFraction);
        }
    }
    Ok(loss)
}

/// Returns the number literals of a JSON text, skipping strings.
fn numbers(json: &str) -> impl Iterator<Item = &str> {
    let mut rest = json;
    std::iter::from_fn(move || {
        loop {
            rest = &rest[rest.find(|character: char| {
                character == '"' || character == '-' || character.is_ascii_digit()
            })?..];
            let Some(string) = rest.strip_prefix('"') else {
                let (number, after) = rest.split_at(
                    rest.find(|character: char| !"+-.eE0123456789".contains(character))
                        .unwrap_or(rest.len()),
                );
                rest = after;
                return Some(number);
            };

            let mut is_escaped = false;
            let is_end = |byte: u8| {
                let is_end = byte == b'"' && !is_escaped;
                is_escaped = byte == b'\\' && !is_escaped;
                is_end
            };
            rest = &string[string.bytes().position(is_end)? + 1..];
        }
    })
}

/// Emulates MySQL's parser, which converts the digits to a float and then scales it, rounding at
/// each step. Returns the magnitude, or `None` if there are too many digits.
fn parse_like_mysql(text: &str) -> Option<f64> {
    let (digits, exponent) = text
        .trim_start_matches('-')
        .split_once(['e', 'E'])
        .unwrap_or((text.trim_start_matches('-'), "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let mut significand = whole.parse::<u64>().ok()?;
    let mut exponent = exponent.parse::<i16>().map(i32::from).ok()?;
    for digit in fraction.bytes() {
        significand = significand
            .checked_mul(10)?
            .checked_add(u64::from(digit.wrapping_sub(b'0')))?;
        exponent -= 1;
    }
    let power: f64 = format!("1e{}", exponent.abs()).parse().ok()?;
    Some(if exponent < 0 {
        significand as f64 / power
    } else {
        significand as f64 * power
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_numbers_that_change_are_reported() {
        assert_eq!(
            check(
                r#"{"1.00000000000000000001\"":[18446744073709551615,-0.1,1.50,1.0E20,true],"\\":0.0}"#
            ),
            Ok(None)
        );
        assert_eq!(
            check(r#"{"\\": 123456789012345678901}"#),
            Err(NUMBER_ROUNDED)
        );
        assert_eq!(check("[0.9999999999999999]"), Ok(Some(Loss::JsonFraction)));
    }

    proptest! {
        #[test]
        fn arbitrary_input_never_panics(text in r#"[-+0-9eE."\\é]{0,24}"#) {
            let _ = check(&text);
        }
    }
}
