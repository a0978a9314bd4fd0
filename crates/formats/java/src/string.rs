//! Java string semantics: length and order in UTF-16 units, and Unicode digits.

use std::borrow::Cow;
use std::cmp::Ordering;

pub fn utf16_len(text: &str) -> usize {
    if text.is_ascii() {
        text.len()
    } else {
        text.chars().map(char::len_utf16).sum()
    }
}

/// Returns the UTF-16 units `start..end`. A split surrogate pair becomes `?`, as Java writes it.
pub fn substring(text: &str, start: usize, end: usize) -> Cow<'_, str> {
    if text.is_ascii() {
        return text.get(start..end.min(text.len())).unwrap_or("").into();
    }
    from_utf16(text.encode_utf16().take(end).skip(start)).into()
}

pub fn from_utf16(units: impl IntoIterator<Item = u16>) -> String {
    char::decode_utf16(units)
        .map(|character| character.unwrap_or('?'))
        .collect()
}

/// Compares strings by UTF-16 units, like Java. UTF-8 order differs only at U+E000 and above.
pub fn compare_text(left: &str, right: &str) -> Ordering {
    match left
        .bytes()
        .zip(right.bytes())
        .find(|(left, right)| left != right)
    {
        Some((0xEE.., 0xEE..)) => left.encode_utf16().cmp(right.encode_utf16()),
        Some((left, right)) => left.cmp(&right),
        None => left.len().cmp(&right.len()),
    }
}

/// Returns the value of a decimal digit as `Character.digit` does for one UTF-16 unit.
pub(crate) fn digit_value(character: char) -> Option<u8> {
    /// The code point of the digit 0 in each Unicode script. Digits 1 to 9 follow consecutively.
    const ZEROS: [u32; 37] = [
        0x30, 0x660, 0x6F0, 0x7C0, 0x966, 0x9E6, 0xA66, 0xAE6, 0xB66, 0xBE6, 0xC66, 0xCE6, 0xD66,
        0xDE6, 0xE50, 0xED0, 0xF20, 0x1040, 0x1090, 0x17E0, 0x1810, 0x1946, 0x19D0, 0x1A80, 0x1A90,
        0x1B50, 0x1BB0, 0x1C40, 0x1C50, 0xA620, 0xA8D0, 0xA900, 0xA9D0, 0xA9F0, 0xAA50, 0xABF0,
        0xFF10,
    ];
    let zeros = if character.is_ascii() {
        &ZEROS[..1]
    } else {
        &ZEROS[1..]
    };
    zeros
        .iter()
        .map(|zero| u32::from(character).wrapping_sub(*zero))
        .find(|value| *value < 10)
        .map(|value| value as u8)
}
