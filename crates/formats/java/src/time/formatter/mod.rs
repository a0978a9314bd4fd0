//! Compiles Java `DateTimeFormatter` patterns. The letters `B` and `v` are not supported.

mod joda;
mod parse;

pub use parse::ParsedFields;

use super::field::{Field, NameStyle};
use super::part::{NumberField, NumberStyle, Part};
use super::print::Temporal;
use super::text::{OffsetFormat, Token, tokenize};

const MAX_NESTING: usize = 50;
const MAX_PATTERN_BYTES: usize = 10_000;

#[derive(Clone, Debug)]
pub struct DateTimeFormatter(Vec<Part>);

impl DateTimeFormatter {
    pub fn from_pattern(pattern: &str) -> Result<DateTimeFormatter, String> {
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(format!(
                "The pattern is longer than {MAX_PATTERN_BYTES} bytes"
            ));
        }
        compile_section(&mut tokenize(pattern), 0).map(DateTimeFormatter)
    }

    pub fn format(&self, temporal: Temporal) -> Result<String, String> {
        temporal.print(&self.0)
    }
}

/// Compiles tokens up to the `]` that closes this optional section, or to the end of the pattern.
fn compile_section(
    tokens: &mut dyn Iterator<Item = Token>,
    depth: usize,
) -> Result<Vec<Part>, String> {
    let mut parts = Vec::new();
    while let Some(token) = tokens.next() {
        match token {
            Token::Quoted(text) => {
                // Unlike in `SimpleDateFormat`, four quotes produce one quote.
                let is_enclosed = text.len() > 1 && text.bytes().all(|byte| byte == b'\'');
                parts.extend(text.chars().skip(is_enclosed.into()).map(Part::Literal));
            }
            Token::Unterminated => {
                return Err("Pattern ends with an incomplete string literal".to_owned());
            }
            Token::Other('[') if depth == MAX_NESTING => {
                return Err(format!(
                    "Optional sections are nested more than {MAX_NESTING} deep"
                ));
            }
            Token::Other('[') => parts.push(Part::Optional(compile_section(tokens, depth + 1)?)),
            Token::Other(']') if depth == 0 => {
                return Err("Pattern invalid as it contains ] without previous [".to_owned());
            }
            Token::Other(']') => break,
            Token::Other(reserved @ ('{' | '}' | '#')) => {
                return Err(format!("Pattern includes reserved character: '{reserved}'"));
            }
            Token::Other(character) => parts.push(Part::Literal(character)),
            Token::Letter('p', width) => {
                let Some(Token::Letter(letter, count)) = tokens.next() else {
                    return Err("Pad letter 'p' must be followed by valid pad pattern".to_owned());
                };
                parts.push(Part::Padded(
                    width,
                    Box::new(compile_letter(letter, count)?),
                ));
            }
            Token::Letter(letter, count) => parts.push(compile_letter(letter, count)?),
        }
    }

    Ok(parts)
}

/// Compiles a run of `count` equal pattern letters.
fn compile_letter(letter: char, count: usize) -> Result<Part, String> {
    let field = match letter {
        'u' => Field::Year,
        'Q' | 'q' => Field::Quarter,
        // `F` is the aligned weekday in Java 17. Java 19 changed it to the aligned week.
        'F' => Field::AlignedDay,
        'g' => Field::JulianDay,
        'e' | 'c' => Field::Weekday,
        'S' | 'n' => Field::Nano,
        'A' => Field::MilliOfDay,
        'N' => Field::NanoOfDay,
        'V' | 'z' | 'O' | 'X' | 'x' | 'Z' => return compile_zone_letter(letter, count),
        _ => {
            Field::from_letter(letter).ok_or_else(|| format!("Unknown pattern letter: {letter}"))?
        }
    };

    let number = |least, most, form| {
        Part::Number(NumberField {
            field,
            least,
            most,
            form,
        })
    };

    let name = Part::Name(
        field,
        [NameStyle::Short, NameStyle::Long, NameStyle::Narrow][count.clamp(3, 5) - 3],
    );
    Ok(match (letter, count) {
        ('u' | 'y' | 'Y', 2) => number(2, 2, NumberStyle::ShortYear),
        ('u' | 'y' | 'Y', 1 | 3) | ('g', ..=19) => number(count, 19, NumberStyle::Signed),
        ('u' | 'y' | 'Y', ..=19) => number(count, 19, NumberStyle::Year),
        ('G' | 'E', ..=5) | ('a', 1) | ('Q' | 'q' | 'M' | 'L' | 'e' | 'c', 3..=5) => name,
        ('S', ..=9) => number(count, count, NumberStyle::Fraction),
        ('n' | 'A' | 'N', ..=19) => number(count, 19, NumberStyle::Unsigned),
        ('W' | 'e' | 'c', 1) => number(1, 1, NumberStyle::Unsigned),
        ('w', 1) => number(1, 2, NumberStyle::Unsigned),
        ('D', 2 | 3) => number(count, 3, NumberStyle::Unsigned),
        (_, 1) => number(1, 19, NumberStyle::Signed),
        (_, 2) if !"aFWc".contains(letter) => number(2, 2, NumberStyle::Unsigned),
        _ => return Err(format!("Too many pattern letters: {letter}")),
    })
}

fn compile_zone_letter(letter: char, count: usize) -> Result<Part, String> {
    Ok(match (letter, count) {
        ('V', 2) => Part::ZoneId,
        ('z', ..=4) => Part::ZoneName {
            is_long: count == 4,
        },
        ('O', 1) => Part::GmtOffset(OffsetFormat::new(":", 1, 3).unpadded()),
        ('O' | 'Z', 4) => Part::GmtOffset(OffsetFormat::ID),
        ('Z', ..=3) => compile_zone_letter('x', 2)?,
        ('Z', 5) => compile_zone_letter('X', 5)?,
        ('X' | 'x', ..=5) => {
            let (separator, zero) = [
                ("", "+00"),
                ("", "+0000"),
                (":", "+00:00"),
                ("", "+0000"),
                (":", "+00:00"),
            ][count - 1];
            let form = OffsetFormat::new(separator, count.min(2), if count > 3 { 3 } else { 2 });
            Part::Offset {
                form,
                zero: if letter == 'X' { "Z" } else { zero },
            }
        }
        _ => return Err(format!("Wrong number of pattern letters: {letter}")),
    })
}
