//! Formats and parses numbers as Java does.

use std::fmt::{Display, UpperExp};

/// Formats a number as `%.{places}f` of `java.util.Formatter` does.
///
/// Rust rounds the exact binary value. Java rounds the shortest decimal representation half up, so
/// 0.125 becomes 0.13.
pub fn fixed(value: f64, places: usize) -> String {
    if let Some(name) = non_finite_name(value) {
        return name.to_owned();
    }

    let shortest = format!("{}", value.abs());
    let (whole, fraction) = shortest.split_once('.').unwrap_or((&shortest, ""));
    let kept: String = fraction
        .chars()
        .chain(std::iter::repeat('0'))
        .take(places)
        .collect();
    let mut digits: Vec<u8> = whole.bytes().chain(kept.bytes()).collect();

    let rounds_up = fraction
        .as_bytes()
        .get(places)
        .is_some_and(|digit| *digit >= b'5');
    if rounds_up {
        let nines = digits
            .iter()
            .rev()
            .take_while(|digit| **digit == b'9')
            .count();
        let at = digits.len() - nines;
        digits[at..].fill(b'0');
        match at.checked_sub(1) {
            Some(last) => digits[last] += 1,
            None => digits.insert(0, b'1'),
        }
    }

    let (whole, fraction) = digits.split_at(digits.len() - places);
    let sign = if value.is_sign_negative() { "-" } else { "" };
    let point = if places == 0 { "" } else { "." };
    format!(
        "{sign}{}{point}{}",
        String::from_utf8_lossy(whole),
        String::from_utf8_lossy(fraction)
    )
}

/// Formats a number like `Double.toString`: always with a fraction, and in scientific notation if
/// it is below 1e-3 or at least 1e7.
///
/// Differs: the digits are always the fewest that identify the number. Java 17 prints more for a
/// few numbers, such as `1.9999999999999998E23` for 2e23 and `4.9E-324` for 5e-324.
pub fn double(value: f64) -> String {
    format_shortest(value)
}

/// Formats a number as `Float.toString` does, in the form of [`double`].
pub fn float(value: f32) -> String {
    format_shortest(value)
}

/// Formats like Java's `toString`: always with a decimal point, and in scientific notation below
/// 10^-3 and from 10^7.
fn format_shortest(value: impl Into<f64> + Copy + Display + UpperExp) -> String {
    let wide: f64 = value.into();
    if let Some(name) = non_finite_name(wide) {
        return name.to_owned();
    }

    let size = wide.abs();
    let text = if size == 0.0 || (1e-3..1e7).contains(&size) {
        format!("{value}")
    } else {
        format!("{value:E}")
    };
    let (digits, exponent) = text
        .split_once('E')
        .map_or((text.as_str(), None), |(digits, exponent)| {
            (digits, Some(exponent))
        });
    let point = if digits.contains('.') { "" } else { ".0" };

    match exponent {
        Some(exponent) => format!("{digits}{point}E{exponent}"),
        None => format!("{digits}{point}"),
    }
}

/// Parses a number as `Double.parseDouble` does, except for hexadecimal numbers.
pub fn parse_double(text: &str) -> Option<f64> {
    let text = super::trim(text);
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    if matches!(unsigned, "NaN" | "Infinity") {
        return text.parse().ok();
    }
    // Java accepts a `d` or `f` suffix, and no words other than `NaN` and `Infinity`.
    let number = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
    let is_number = number
        .bytes()
        .all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte));
    if is_number { number.parse().ok() } else { None }
}

fn non_finite_name(value: f64) -> Option<&'static str> {
    match value {
        _ if value.is_nan() => Some("NaN"),
        f64::INFINITY => Some("Infinity"),
        f64::NEG_INFINITY => Some("-Infinity"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_double_is_read_as_java_does() {
        for (text, number) in [
            ("1024", 1024.0),
            (" 25.5 ", 25.5),
            ("1e3", 1000.0),
            ("7d", 7.0),
            (".5", 0.5),
            ("5.", 5.0),
            ("+1", 1.0),
        ] {
            assert_eq!(parse_double(text), Some(number), "{text}");
        }

        assert_eq!(parse_double("-Infinity"), Some(f64::NEG_INFINITY));
        assert_eq!(parse_double("\u{1}1e+2f\0"), Some(100.0));
        assert!(parse_double("-NaN").is_some_and(f64::is_nan));

        for text in [
            "",
            "inf",
            "infinity",
            "nan",
            "NaNd",
            "ten",
            "1,5",
            "1m",
            "d",
            "1.5dd",
            "1 d",
            "1e",
            ".",
            "+-1",
            "\u{a0}1.5",
        ] {
            assert_eq!(parse_double(text), None, "{text}");
        }
    }

    #[test]
    fn rounds_the_shortest_decimal_half_up() {
        let golden = [
            (0.125, 2, "0.13"),
            (0.375, 2, "0.38"),
            (1.005, 2, "1.01"),
            (2.5, 0, "3"),
            (9.996, 2, "10.00"),
            (99.95, 1, "100.0"),
            (0.0, 6, "0.000000"),
            (-1.25, 1, "-1.3"),
            (123456.0, 6, "123456.000000"),
            (1e-7, 4, "0.0000"),
            (f64::NAN, 2, "NaN"),
            (f64::INFINITY, 4, "Infinity"),
        ];
        for (value, places, text) in golden {
            assert_eq!(fixed(value, places), text, "{value}");
        }
    }

    #[test]
    fn doubles_have_a_fraction_and_an_exponent_where_java_has_one() {
        let golden = [
            (0.5, "0.5"),
            (12.0, "12.0"),
            (0.0, "0.0"),
            (-0.0, "-0.0"),
            (0.001, "0.001"),
            (0.0001, "1.0E-4"),
            (0.00012, "1.2E-4"),
            (1234567.25, "1234567.25"),
            (9_999_999.0, "9999999.0"),
            (1e7, "1.0E7"),
            (f64::MAX, "1.7976931348623157E308"),
            (f64::INFINITY, "Infinity"),
        ];
        for (value, text) in golden {
            assert_eq!(double(value), text);
        }
    }

    #[test]
    fn float_is_printed_with_f32_precision() {
        for (value, text) in [
            (0.1, "0.1"),
            (0.001, "0.001"),
            (9.999999e-4, "9.999999E-4"),
            (1e7, "1.0E7"),
            (f32::MAX, "3.4028235E38"),
        ] {
            assert_eq!(float(value), text);
        }
    }
}
