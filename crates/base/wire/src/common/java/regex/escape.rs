//! Parses character escapes and class escapes, both inside and outside character classes.

use super::error::{InvalidRegex, syntax_error};
use super::properties::property;
use super::reader::Reader;

const HORIZONTAL_SPACE: &str =
    r"\t\x20\xa0\x{1680}\x{180e}\x{2000}-\x{200a}\x{202f}\x{205f}\x{3000}";
const VERTICAL_SPACE: &str = r"\n-\r\x{85}\x{2028}\x{2029}";

pub(super) enum Escaped {
    /// May be a surrogate, which never matches.
    CodePoint(u32),
    /// A translated class with its brackets.
    Set(String),
}

/// Parses an escape sequence after its backslash.
pub(super) fn escape(reader: &mut Reader) -> Result<Escaped, InvalidRegex> {
    let Some(letter) = reader.next_raw() else {
        return syntax_error("the expression ends with a backslash");
    };

    let is_unicode = reader.flags.unicode_character_class;
    let set = |members: &str| {
        Ok(Escaped::Set(format!(
            "[{}{members}]",
            if letter.is_ascii_uppercase() { "^" } else { "" }
        )))
    };

    let code_point = match letter {
        'd' | 'D' => return set(if is_unicode { r"\d" } else { "0-9" }),
        's' | 'S' => return set(if is_unicode { r"\s" } else { r"\t-\r\x20" }),
        'w' | 'W' => return set(if is_unicode { r"\w" } else { "0-9A-Z_a-z" }),
        'h' | 'H' => return set(HORIZONTAL_SPACE),
        'v' | 'V' => return set(VERTICAL_SPACE),
        'p' | 'P' => return set(&property(reader)?),
        'N' if reader.peek() != Some('{') => return set(r"\n"),
        'N' => return syntax_error(r"\N{…} is not supported: write the character or its \x{…}"),
        'a' => Some(0x07),
        'e' => Some(0x1b),
        'f' => Some(0x0c),
        'n' => Some(0x0a),
        'r' => Some(0x0d),
        't' => Some(0x09),
        'c' => reader.next().map(|character| u32::from(character) ^ 0x40),
        '0' => parse_octal(reader),
        'x' => parse_hex(reader, 2),
        'u' => parse_utf16_escape(reader),
        // Extensions to Java: `\U`, and `\b` as a backspace inside brackets.
        'U' => parse_hex(reader, 8),
        'b' => Some(0x08),
        _ if letter.is_ascii_alphanumeric() => None,
        _ => Some(u32::from(letter)),
    };

    match code_point.filter(|code_point| *code_point <= u32::from(char::MAX)) {
        Some(code_point) => Ok(Escaped::CodePoint(code_point)),
        None => syntax_error(format!(r"invalid escape sequence \{letter}")),
    }
}

/// Reads up to three digits, as long as they fit a byte.
fn parse_octal(reader: &mut Reader) -> Option<u32> {
    let mut number = reader.digit(8)?;
    for _ in 0..2 {
        let longer = reader
            .attempt(|reader| Some(number * 8 + reader.digit(8)?).filter(|longer| *longer <= 0xff));
        number = longer.unwrap_or(number);
    }
    Some(number)
}

/// Parses exactly `digits` hex digits, or any number of them in braces.
fn parse_hex(reader: &mut Reader, digits: usize) -> Option<u32> {
    if reader.eat("{") {
        return reader.number(16).filter(|_| reader.eat("}"));
    }
    (0..digits).try_fold(0, |number, _| Some(number * 16 + reader.digit(16)?))
}

/// Reads one code unit, or two escapes that make a surrogate pair.
fn parse_utf16_escape(reader: &mut Reader) -> Option<u32> {
    let first = parse_hex(reader, 4)?;
    let pair = reader.attempt(|reader| {
        let is_high = (0xd800..0xdc00).contains(&first);
        let low = (is_high && reader.eat(r"\u"))
            .then(|| parse_hex(reader, 4))?
            .filter(|low| (0xdc00..0xe000).contains(low))?;
        Some(0x10000 + ((first - 0xd800) << 10) + (low - 0xdc00))
    });
    Some(pair.unwrap_or(first))
}
