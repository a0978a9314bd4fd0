//! Parses and normalizes numeric literals, which the syntax tree stores as source text.

/// Parses a decimal, hexadecimal or octal integer.
pub(super) fn parse_integer(text: &str) -> Option<i128> {
    let (sign, digits) = text
        .strip_prefix('-')
        .map_or((1, text), |digits| (-1, digits));
    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', _, ..] => (8, &digits[1..]),
        _ => (10, digits),
    };
    i128::from_str_radix(digits, radix).ok()?.checked_mul(sign)
}

/// Normalizes a number to plain decimal, rounded to three places. `None` for `inf` and `nan`.
pub(super) fn normal(text: &str) -> Option<String> {
    if let Some(integer) = parse_integer(text.strip_suffix(['l', 'L']).unwrap_or(text)) {
        return Some(integer.to_string());
    }
    if !text.contains(['.', 'e', 'E', 'f', 'F', 'd', 'D']) {
        return None;
    }

    let digits = text.strip_suffix(['f', 'F', 'd', 'D']).unwrap_or(text);
    let double = digits
        .parse::<f64>()
        .ok()
        .filter(|double| double.is_finite())?;
    let single = digits.parse::<f32>().ok()?;

    // Java parses a number as a float if that prints the same, which exposes its rounding error.
    let is_single = single.is_finite()
        && (text.ends_with(['f', 'F'])
            || !text.ends_with(['d', 'D']) && single.to_string() == double.to_string());
    let value = if is_single { f64::from(single) } else { double };
    let shortest = value.to_string();

    if shortest
        .split_once('.')
        .is_none_or(|(_, fraction)| fraction.len() <= 3)
    {
        return Some(shortest);
    }

    Some(
        format!("{value:.3}")
            .trim_end_matches('0')
            .trim_end_matches('.')
            .to_owned(),
    )
}
