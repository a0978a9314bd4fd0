//! The compiled form of `SimpleDateFormat` and `DateTimeFormatter` patterns.

use super::field::{Field, NameStyle};
use super::text::{OffsetFormat, Token, tokenize};

#[derive(Clone, Debug)]
pub(super) enum Part {
    Literal(char),
    Number(NumberField),
    Name(Field, NameStyle),
    /// A UTC offset, with the string to print if it is zero.
    Offset {
        form: OffsetFormat,
        zero: &'static str,
    },
    /// `GMT`, followed by the UTC offset unless it is zero.
    GmtOffset(OffsetFormat),
    ZoneId,
    ZoneName {
        is_long: bool,
    },
    Padded(usize, Box<Part>),
    Optional(Vec<Part>),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct NumberField {
    pub(super) field: Field,
    pub(super) least: usize,
    pub(super) most: usize,
    pub(super) form: NumberStyle,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum NumberStyle {
    Unsigned,
    Signed,
    /// A year, printed with `+` if it exceeds the minimum width.
    Year,
    /// A two-digit year, relative to 2000.
    ShortYear,
    /// The sign and the last two digits of a year.
    SignedShortYear,
    /// The fraction of a second.
    Fraction,
}

impl Part {
    /// Returns the name or number part for a field whose pattern letter repeats `count` times.
    pub(super) fn from_field(field: Field, count: usize, form: NumberStyle) -> Part {
        match (field, count) {
            (Field::Month | Field::Weekday, 4..) => Part::Name(field, NameStyle::Long),
            (Field::Month, 3) | (Field::Era | Field::Weekday | Field::HalfDay, _) => {
                Part::Name(field, NameStyle::Short)
            }
            _ => Part::Number(NumberField {
                field,
                least: count,
                most: count,
                form,
            }),
        }
    }
}

/// Compiles a `SimpleDateFormat` or Joda-Time pattern. Neither has optional sections.
pub(super) fn compile_flat(
    pattern: &str,
    part: fn(char, usize) -> Result<Part, String>,
) -> Result<Vec<Part>, String> {
    let mut parts = Vec::new();
    for token in tokenize(pattern) {
        match token {
            Token::Letter(letter, count) => parts.push(part(letter, count)?),
            Token::Quoted(text) => parts.extend(text.chars().map(Part::Literal)),
            Token::Unterminated => return Err("Unterminated quote".to_owned()),
            Token::Other(character) => parts.push(Part::Literal(character)),
        }
    }
    Ok(parts)
}
