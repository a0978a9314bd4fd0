//! Writes JSON with the escapes and numbers of Jackson, Java's library, and quotes users' text in
//! messages.

use std::fmt::{self, Debug, UpperExp};
use std::io::Write;
use std::str::FromStr;

use super::syntax::Json;

pub(super) fn formatted(out: &mut Vec<u8>, arguments: fmt::Arguments<'_>) {
    out.write_fmt(arguments).expect("a vector takes all bytes");
}

fn needs_escape(byte: u8) -> bool {
    byte < b' ' || byte == b'"' || byte == b'\\'
}

fn escape(out: &mut Vec<u8>, unit: u16) {
    match b"\"\\\x08\x0c\n\r\t".iter().position(|&byte| u16::from(byte) == unit) {
        Some(position) => out.extend_from_slice(&[b'\\', b"\"\\bfnrt"[position]]),
        None => {
            out.extend_from_slice(b"\\u");
            out.extend([12, 8, 4, 0].map(|shift| b"0123456789ABCDEF"[usize::from((unit >> shift) & 15)]));
        }
    }
}

/// Returns whether the bytes are ASCII and need no escape. It has no early exit, so that the compiler
/// can test many bytes at once.
pub(super) fn is_verbatim(bytes: &[u8]) -> bool {
    !bytes.iter().fold(false, |found, &byte| found | needs_escape(byte) | (byte >= 0x80))
}

pub(super) fn string(out: &mut Vec<u8>, text: &str) {
    string_with(out, text, false);
}

/// Jackson escapes characters beyond U+FFFF when it writes to a stream, as for a record, but not when
/// it writes to a string, as for a schema.
pub(super) fn string_with(out: &mut Vec<u8>, text: &str, escape_surrogates: bool) {
    out.push(b'"');
    let mut rest = text;
    while let Some(at) = rest.bytes().position(|byte| needs_escape(byte) || (escape_surrogates && byte >= 0xf0)) {
        out.extend_from_slice(&rest.as_bytes()[..at]);
        let mut characters = rest[at..].chars();
        if let Some(character) = characters.next() {
            character.encode_utf16(&mut [0; 2]).iter().for_each(|&unit| escape(out, unit));
        }
        rest = characters.as_str();
    }
    out.extend_from_slice(rest.as_bytes());
    out.push(b'"');
}

/// Writes bytes as a string with one character for each.
pub(super) fn latin1(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(b'"');
    for &byte in bytes {
        match byte {
            0x80.. => out.extend_from_slice(&[0xc0 | (byte >> 6), byte & 0xbf]),
            _ if needs_escape(byte) => escape(out, byte.into()),
            _ => out.push(byte),
        }
    }
    out.push(b'"');
}

pub(super) fn integer(out: &mut Vec<u8>, value: i64) {
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

/// Writes an `f32` or an `f64` as Java does from version 19 on, without allocating. Older versions print
/// more digits than needed for some large numbers.
pub(super) fn real<T: Copy + Debug + UpperExp + FromStr + PartialEq + Into<f64>>(out: &mut Vec<u8>, value: T) {
    let wide: f64 = value.into();
    if wide.is_nan() {
        return out.extend_from_slice(b"\"NaN\"");
    } else if wide.is_infinite() {
        return string(out, if wide < 0.0 { "-Infinity" } else { "Infinity" });
    }
    let (start, is_plain) = (out.len(), wide == 0.0 || (1e-3..1e7).contains(&wide.abs()));
    if is_plain {
        formatted(out, format_args!("{value:?}"));
    } else {
        formatted(out, format_args!("{value:E}"));
    }
    let end = out.len();
    let digits = out[start..].split(|&byte| byte == b'E').next().unwrap_or_default();
    let Some(point) = digits.iter().position(|&byte| byte == b'.') else {
        out.truncate(start);
        return formatted(out, format_args!("{value:.1E}"));
    };
    // Of two shortest texts that are equally near, Java takes the even one, and so does Rust if it
    // is told the precision. Only a text with about all the digits of its type can have such a twin.
    if digits.len() < 2 * size_of::<T>() || digits[digits.len() - 1].is_multiple_of(2) {
        return;
    }
    let places = digits.len() - point - 1;
    if is_plain {
        formatted(out, format_args!("{value:.places$?}"));
    } else {
        formatted(out, format_args!("{value:.places$E}"));
    }
    let is_same = str::from_utf8(&out[end..]).is_ok_and(|text| text.parse::<T>().is_ok_and(|parsed| parsed == value));
    let unwanted = if is_same { start..end } else { end..out.len() };
    out.drain(unwanted);
}

pub(super) fn value(out: &mut Vec<u8>, json: &Json<'_>) {
    match json {
        Json::Null => out.extend_from_slice(b"null"),
        Json::Bool(flag) => out.extend_from_slice(if *flag { b"true" } else { b"false" }),
        Json::Number(text) => out.extend_from_slice(text.as_bytes()),
        Json::Double(number) => real(out, *number),
        Json::String(text) => string(out, text),
        Json::Array(items) => {
            out.push(b'[');
            for item in items {
                value(out, item);
                out.push(b',');
            }
            close(out, b']');
        }
        Json::Object(members) => {
            out.push(b'{');
            for (key, member) in members.iter() {
                string(out, key);
                out.push(b':');
                value(out, member);
                out.push(b',');
            }
            close(out, b'}');
        }
    }
}

/// Ends an array or an object in which a comma follows every item.
pub(super) fn close(out: &mut Vec<u8>, bracket: u8) {
    match out.last_mut() {
        Some(last) if *last == b',' => *last = bracket,
        _ => out.push(bracket),
    }
}

/// Spreads JSON without spaces over indented lines.
pub(super) fn indented(json: &str) -> String {
    // Deeper lines are not indented further, or spaces could make a text a hundred times as long.
    const MAX_LEVELS: usize = 32;
    let mut out = String::new();
    let (mut depth, mut in_string, mut escaped, mut previous) = (0, false, false, ' ');
    for character in json.chars() {
        if in_string {
            in_string = escaped || character != '"';
            escaped = !escaped && character == '\\';
        } else {
            let (opened, closes) = (matches!(previous, '[' | '{'), matches!(character, ']' | '}'));
            depth = depth + usize::from(opened) - usize::from(closes);
            if opened != closes || previous == ',' {
                out.push('\n');
                out.extend(std::iter::repeat_n("  ", depth.min(MAX_LEVELS)));
            } else if previous == ':' {
                out.push(' ');
            }
            in_string = character == '"';
        }
        out.push(character);
        previous = character;
    }
    out
}

/// Returns the start of a user's text in quotes, with its control characters escaped.
pub(super) fn quoted(text: &str) -> String {
    match text.char_indices().nth(100) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}

/// Returns a few words for a value in a message.
pub(super) fn described(json: &Json<'_>) -> String {
    match json {
        Json::Null => "null".to_owned(),
        Json::Bool(flag) => flag.to_string(),
        Json::Number(text) if text.len() > 100 => format!("{}...", &text[..100]),
        Json::Number(text) => text.to_string(),
        Json::Double(number) => format!("{number:?}"),
        Json::String(text) => quoted(text),
        Json::Array(_) => "an array".to_owned(),
        Json::Object(_) => "an object".to_owned(),
    }
}

/// Joins the first of some names for a message.
pub(super) fn listed<'a>(mut names: impl Iterator<Item = &'a str>) -> String {
    let mut shown: Vec<String> = names.by_ref().take(12).map(|name| name.escape_debug().take(200).collect()).collect();
    shown.extend(names.next().map(|_| "...".to_owned()));
    shown.join(", ")
}

#[cfg(test)]
mod tests {
    use super::real;

    #[test]
    fn of_two_equally_near_texts_the_even_one_is_written() {
        let mut out = Vec::new();
        real(&mut out, 98_305_499_267.0 + 37.0 / 64.0);
        out.push(b' ');
        real(&mut out, 2_097_152.0_f32 + 0.25);
        out.push(b' ');
        real(&mut out, 1.0_f64 / 3.0);
        assert_eq!(String::from_utf8_lossy(&out), "9.830549926757812E10 2097152.2 0.3333333333333333");
    }
}
