//! The parts to which both kinds of pattern are compiled.

use super::field::{Field, Style};
use super::text::{OffsetForm, Token, tokens};

#[derive(Clone, Debug)]
pub(super) enum Part {
    Literal(char),
    Number(Number),
    Name(Field, Style),
    /// With the text for no offset.
    Offset {
        form: OffsetForm,
        zero: &'static str,
    },
    /// `GMT`, and then the offset if there is one.
    GmtOffset(OffsetForm),
    ZoneId,
    ZoneName {
        is_long: bool,
    },
    Padded(usize, Box<Part>),
    Optional(Vec<Part>),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Number {
    pub(super) field: Field,
    pub(super) least: usize,
    pub(super) most: usize,
    pub(super) form: Form,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Form {
    Unsigned,
    Signed,
    /// Has a plus if it has more than the least digits.
    Year,
    /// The last two digits of a year from 2000 on.
    ShortYear,
    /// The sign and the last two digits of a year.
    SignedShortYear,
    /// The first digits of the nanoseconds.
    Fraction,
}

impl Part {
    /// Returns the name or the number for which a letter stands in a pattern without sections.
    pub(super) fn of_field(field: Field, count: usize, form: Form) -> Part {
        match (field, count) {
            (Field::Month | Field::Weekday, 4..) => Part::Name(field, Style::Long),
            (Field::Month, 3) | (Field::Era | Field::Weekday | Field::HalfDay, _) => Part::Name(field, Style::Short),
            _ => Part::Number(Number { field, least: count, most: count, form }),
        }
    }
}

/// Compiles a pattern without sections, which `SimpleDateFormat` and Joda-Time have.
pub(super) fn compile_flat(pattern: &str, part: fn(char, usize) -> Result<Part, String>) -> Result<Vec<Part>, String> {
    let mut parts = Vec::new();
    for token in tokens(pattern) {
        match token {
            Token::Letter(letter, count) => parts.push(part(letter, count)?),
            Token::Quoted(text) => parts.extend(text.chars().map(Part::Literal)),
            Token::Unterminated => return Err("Unterminated quote".to_owned()),
            Token::Other(character) => parts.push(Part::Literal(character)),
        }
    }
    Ok(parts)
}
