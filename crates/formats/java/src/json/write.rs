//! Writes JSON with Jackson's string escaping and number formatting.

use std::fmt::{self, Debug, Display, UpperExp};
use std::io::Write;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::tree::Json;

pub fn write_formatted(out: &mut Vec<u8>, arguments: fmt::Arguments<'_>) {
    out.write_fmt(arguments).expect("a vector takes all bytes");
}

#[inline]
pub(super) fn needs_escape(byte: u8) -> bool {
    (byte < b' ') | (byte == b'"') | (byte == b'\\')
}

/// Writes the shortest escape of a UTF-16 unit.
pub fn escape(out: &mut Vec<u8>, unit: u16) {
    match b"\"\\\x08\x0c\n\r\t"
        .iter()
        .position(|&byte| u16::from(byte) == unit)
    {
        Some(position) => out.extend_from_slice(&[b'\\', b"\"\\bfnrt"[position]]),
        None => {
            out.extend_from_slice(b"\\u");
            out.extend(
                [12, 8, 4, 0].map(|shift| b"0123456789ABCDEF"[usize::from((unit >> shift) & 15)]),
            );
        }
    }
}

/// Returns whether the bytes are ASCII and need no escaping. Avoids early exit so it vectorizes.
#[inline]
pub fn is_plain_ascii(bytes: &[u8]) -> bool {
    !bytes.iter().fold(false, |found, &byte| {
        found | needs_escape(byte) | (byte >= 0x80)
    })
}

/// Writes a JSON string like Jackson's character-based generator, which is used for schema text.
pub fn string(out: &mut Vec<u8>, text: &str) {
    write_string(out, text, false);
}

/// Writes a JSON string like Jackson's byte-based generator, which is used for records. Characters
/// above U+FFFF are escaped as surrogate pairs.
pub fn stream_string(out: &mut Vec<u8>, text: &str) {
    write_string(out, text, true);
}

/// Inlined, so that `escapes_surrogates` is a compile-time constant.
#[inline(always)]
fn write_string(out: &mut Vec<u8>, text: &str, escapes_surrogates: bool) {
    // In UTF-8, characters above U+FFFF start with a byte >= 0xf0, and 0xff never occurs.
    let first_escaped = if escapes_surrogates { 0xf0 } else { 0xff };
    let is_escaped =
        |byte: u8| !(b' '..first_escaped).contains(&byte) | (byte == b'"') | (byte == b'\\');
    out.reserve(text.len() + 2);
    out.push(b'"');

    let mut rest = text;

    // Most strings need no escaping. Check with `fold`, which vectorizes, unlike `any`.
    if text
        .bytes()
        .fold(false, |found, byte| found | is_escaped(byte))
    {
        while let Some(at) = rest.bytes().position(is_escaped) {
            out.extend_from_slice(&rest.as_bytes()[..at]);
            let character = rest[at..].chars().next().unwrap_or_default();
            character
                .encode_utf16(&mut [0; 2])
                .iter()
                .for_each(|&unit| escape(out, unit));
            rest = &rest[at + character.len_utf8()..];
        }
    }

    out.extend_from_slice(rest.as_bytes());
    out.push(b'"');
}

pub fn base64(out: &mut Vec<u8>, bytes: &[u8]) {
    let start = out.len() + 1;
    out.resize(start + bytes.len().div_ceil(3) * 4 + 1, b'"');
    STANDARD
        .encode_slice(bytes, &mut out[start..])
        .expect("there is room");
}

/// Writes bytes as a JSON string with one Latin-1 character per byte.
pub fn latin1(out: &mut Vec<u8>, bytes: &[u8]) {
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

#[inline]
pub fn integer(out: &mut Vec<u8>, value: i64) {
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

/// Writes an `f32` or an `f64` as Java does from version 19 on, without allocating. Older
/// versions print more digits than needed for some large numbers.
pub fn real<T: Copy + Debug + UpperExp + FromStr + PartialEq + Into<f64>>(
    out: &mut Vec<u8>,
    value: T,
) {
    let wide: f64 = value.into();
    if wide.is_nan() {
        return out.extend_from_slice(b"\"NaN\"");
    } else if wide.is_infinite() {
        return string(out, if wide < 0.0 { "-Infinity" } else { "Infinity" });
    }

    let start = out.len();
    let is_plain = wide == 0.0 || (1e-3..1e7).contains(&wide.abs());
    if is_plain {
        write_formatted(out, format_args!("{value:?}"));
    } else {
        write_formatted(out, format_args!("{value:E}"));
    }

    let end = out.len();
    let digits = out[start..]
        .split(|&byte| byte == b'E')
        .next()
        .unwrap_or_default();
    // Java always writes a fraction, as in `1.0E10`.
    let Some(point) = digits.iter().position(|&byte| byte == b'.') else {
        out.truncate(start);
        return write_formatted(out, format_args!("{value:.1E}"));
    };

    // If two shortest representations tie, Java rounds to even, as Rust does when given a
    // precision. Ties occur only close to the type's full precision.
    if digits.len() < 2 * size_of::<T>() || digits[digits.len() - 1].is_multiple_of(2) {
        return;
    }

    let places = digits.len() - point - 1;
    if is_plain {
        write_formatted(out, format_args!("{value:.places$?}"));
    } else {
        write_formatted(out, format_args!("{value:.places$E}"));
    }

    let is_same = str::from_utf8(&out[end..])
        .is_ok_and(|text| text.parse::<T>().is_ok_and(|parsed| parsed == value));
    let unwanted = if is_same { start..end } else { end..out.len() };
    out.drain(unwanted);
}

/// Writes a value as compact JSON.
pub fn value(out: &mut Vec<u8>, json: &Json<'_>) {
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
            for (key, member) in members {
                string(out, key);
                out.push(b':');
                value(out, member);
                out.push(b',');
            }
            close(out, b'}');
        }
    }
}

/// Formats as compact JSON, like Jackson's `JsonNode.toString`.
impl Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = Vec::new();
        value(&mut out, self);
        f.write_str(str::from_utf8(&out).expect("the writer cuts texts only between characters"))
    }
}

/// Writes items between two brackets, with commas between them.
#[inline]
pub fn list<T, E>(
    out: &mut Vec<u8>,
    brackets: &[u8; 2],
    items: impl IntoIterator<Item = T>,
    mut write: impl FnMut(&mut Vec<u8>, T) -> Result<(), E>,
) -> Result<(), E> {
    out.push(brackets[0]);
    for item in items {
        write(out, item)?;
        out.push(b',');
    }
    close(out, brackets[1]);
    Ok(())
}

/// Closes an array or object, removing the trailing comma after its last item.
#[inline]
pub fn close(out: &mut Vec<u8>, bracket: u8) {
    match out.last_mut() {
        Some(last) if *last == b',' => *last = bracket,
        _ => out.push(bracket),
    }
}

pub fn pretty_print(json: &str) -> String {
    // Cap the indentation, or deep nesting could make the output a hundred times larger.
    const MAX_LEVELS: usize = 32;

    let mut out = String::new();
    let mut depth = 0;
    let mut in_string = false;
    let mut escaped = false;
    let mut previous = ' ';

    for character in json.chars() {
        if in_string {
            in_string = escaped || character != '"';
            escaped = !escaped && character == '\\';
        } else {
            let opened = matches!(previous, '[' | '{');
            let closes = matches!(character, ']' | '}');
            depth = depth + usize::from(opened) - usize::from(closes);
            // Break the line after an opening or before a closing bracket, but not within `[]` or
            // `{}`.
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
