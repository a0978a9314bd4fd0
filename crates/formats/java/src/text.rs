//! Converts bytes of an unknown format to text that can be compared. Java's `new String(bytes)`
//! cannot serve for that, because it gives every invalid byte the same character.

use std::borrow::Cow;
use std::fmt::Write;

/// Returns the bytes as text if they are UTF-8 without unusual control characters. Checking UTF-8
/// alone is not enough, since a small serialized integer is valid UTF-8.
#[inline]
pub fn as_text(bytes: &[u8]) -> Option<&str> {
    let is_binary = |byte: &u8| matches!(byte, 0..=6 | 0x0e..=0x1a | 0x1c..=0x1f);
    str::from_utf8(bytes)
        .ok()
        .filter(|_| !bytes.iter().any(is_binary))
}

/// Like `String::from_utf8_lossy`, but keeps different bytes apart: each invalid byte follows its
/// replacement character in hex, as in `M\u{fffd}[fc]ller`. A backslash escape would be invalid
/// inside JSON, and is common in valid text.
#[inline]
pub fn exact_text(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(bytes) {
        return text.into();
    }

    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        for byte in chunk.invalid() {
            _ = write!(text, "\u{fffd}[{byte:02x}]");
        }
    }
    text.into()
}

/// Formats bytes as in `0x00ff`.
pub fn hex_text(bytes: &[u8]) -> String {
    let mut text = "0x".to_owned();
    for byte in bytes {
        _ = write!(text, "{byte:02x}");
    }
    text
}

/// Reads 4 or 8 bytes that are not text as a big-endian integer, as Java writes them.
pub fn binary_integer(bytes: &[u8]) -> Option<i64> {
    let number = match bytes.try_into() {
        Ok(four) => i32::from_be_bytes(four).into(),
        Err(_) => i64::from_be_bytes(bytes.try_into().ok()?),
    };
    as_text(bytes).is_none().then_some(number)
}

/// Reads a header's value as a [`binary_integer`], as text, or else as hex. Spring and Camel write
/// numeric headers beside text headers.
pub fn mixed_text(bytes: &[u8]) -> Cow<'_, str> {
    match (binary_integer(bytes), str::from_utf8(bytes)) {
        (Some(number), _) => number.to_string().into(),
        (None, Ok(text)) => text.into(),
        (None, Err(_)) if is_damaged_text(bytes) => exact_text(bytes),
        (None, Err(_)) => hex_text(bytes).into(),
    }
}

/// Returns whether the bytes are text apart from a few, as in Latin-1 or after a cut character.
fn is_damaged_text(bytes: &[u8]) -> bool {
    let mut valid = bytes.utf8_chunks().map(|chunk| chunk.valid().as_bytes());
    let invalid: usize = bytes.utf8_chunks().map(|chunk| chunk.invalid().len()).sum();
    invalid * 5 <= bytes.len() && valid.all(|part| as_text(part).is_some())
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn different_bytes_give_different_text() {
        for convert in [exact_text, mixed_text] {
            let pairs = (0..=u16::MAX).map(|bits| convert(&bits.to_be_bytes()).into_owned());
            assert_eq!(pairs.collect::<HashSet<_>>().len(), 1 << 16);
        }
        assert_eq!(exact_text(b"M\xfcller"), "M\u{fffd}[fc]ller");
    }

    #[test]
    fn numbers_are_read_beside_text() {
        for (bytes, text) in [
            (&200_i64.to_be_bytes()[..], "200"),
            (&(-2_i32).to_be_bytes(), "-2"),
            (&[0; 8], "0"),
            (b"shop", "shop"),
            (b"checkout", "checkout"),
            (b"a\x01b", "a\u{1}b"),
            (b"\0\xff", "0x00ff"),
            (b"timeout for M\xc3", "timeout for M\u{fffd}[c3]"),
            (b"\0\0\0\0\0\xff", "0x0000000000ff"),
            (b"a\xffb\xfec", "0x61ff62fe63"),
            (b"", ""),
        ] {
            assert_eq!(mixed_text(bytes), text);
        }
    }
}
