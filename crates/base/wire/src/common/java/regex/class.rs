//! Translates a class in brackets, with its ranges, nested classes and intersections.

use super::error::{InvalidRegex, syntax_error};
use super::escape::{Escaped, escape};
use super::literal::{literal, translate_range};
use super::reader::{Reader, append};

const UNCLOSED_CLASS_ERROR: &str = "unclosed character class";
const POSIX_NAMES: &str =
    "ASCII Alnum Alpha Blank Cntrl Digit Graph Lower Print Punct Space Upper XDigit";

/// Parses a character class after its opening `[`.
pub(super) fn parse_class(reader: &mut Reader) -> Result<String, InvalidRegex> {
    reader.descend()?;
    let is_negated = reader.peek_raw(0) == Some('^') && reader.eat("^");
    let mut translation = String::from(if is_negated { "[^" } else { "[" });
    let mut is_empty = true;
    let mut is_intersection = false;

    // After `&&` and only nested classes, Java treats a single `&` as the end of the operand.
    let mut has_plain_member = false;
    loop {
        let Some(next) = reader.peek() else {
            return syntax_error(UNCLOSED_CLASS_ERROR);
        };

        let is_operator = reader.eat("&&");
        let is_open_operand = is_intersection && !has_plain_member;
        if (is_empty && (is_operator || (next == ']' && is_intersection)))
            || (next == '&' && !is_operator && is_open_operand)
        {
            return syntax_error("&& in a character class needs a set on each side");
        }

        if is_operator {
            translation.push_str("&&");
            is_empty = true;
            is_intersection = true;
            has_plain_member = false;
            continue;
        }

        // At the start of a class, `]` is a literal.
        if !is_empty && reader.eat("]") {
            reader.ascend();
            return Ok(translation + "]");
        }

        refuse_posix_name(reader)?;
        let members = if reader.eat("[") {
            parse_class(reader)?
        } else {
            parse_member(reader)?
        };
        append(&mut translation, &members)?;
        is_empty = false;
        has_plain_member |= next != '[';
    }
}

/// Rejects `[[:digit:]]`, which Java reads as a set of letters and grep as the digits. Either
/// reading could select unintended topics or users.
fn refuse_posix_name(reader: &Reader) -> Result<(), InvalidRegex> {
    if (reader.peek_raw(0), reader.peek_raw(1)) != (Some('['), Some(':')) {
        return Ok(());
    }
    let is_negated = reader.peek_raw(2) == Some('^');
    let ahead = (2 + usize::from(is_negated)..).map_while(|ahead| reader.peek_raw(ahead));
    let text: String = ahead.take("xdigit:]".len()).collect();
    let Some((name, _)) = text.split_once(":]") else {
        return Ok(());
    };
    let escape = match POSIX_NAMES
        .split(' ')
        .find(|known| known.to_ascii_lowercase() == name)
    {
        Some(known) => format!(r"\{}{{{known}}}", if is_negated { 'P' } else { 'p' }),
        None if name == "word" => (if is_negated { r"\W" } else { r"\w" }).to_owned(),
        None => return Ok(()),
    };
    syntax_error(format!("Java has no class [:{name}:]; write {escape}"))
}

/// Reads a character, a range, or an escape for a set.
fn parse_member(reader: &mut Reader) -> Result<String, InvalidRegex> {
    let begins_range = reader.peek_raw(2) == Some('-');
    let first = match parse_element(reader, begins_range)? {
        Escaped::Set(set) => return Ok(set),
        Escaped::CodePoint(first) => first,
    };
    if reader.peek() != Some('-') || matches!(reader.peek_raw(1), Some('[' | ']')) {
        // Emit `:` as a range, or the engine would parse `[[\:digit\:]]` as a POSIX class.
        return Ok(if first == u32::from(':') {
            translate_range(first, first, reader.flags)
        } else {
            literal(first, reader.flags)
        });
    }
    reader.next();
    match parse_element(reader, true)? {
        Escaped::CodePoint(last) if first <= last => Ok(translate_range(first, last, reader.flags)),
        _ => syntax_error("invalid range in a character class"),
    }
}

/// Reads one character or escape of a class. `is_in_range` means that it is a bound of a range.
fn parse_element(reader: &mut Reader, is_in_range: bool) -> Result<Escaped, InvalidRegex> {
    // As a bound of a range, `\v` has its older meaning, the vertical tab.
    if is_in_range
        && reader.peek() == Some('\\')
        && reader.peek_raw(1) == Some('v')
        && reader.eat(r"\v")
    {
        return Ok(Escaped::CodePoint(0x0b));
    }
    match reader.next() {
        Some('\\') => escape(reader),
        Some(character) => Ok(Escaped::CodePoint(character.into())),
        None => syntax_error(UNCLOSED_CLASS_ERROR),
    }
}
