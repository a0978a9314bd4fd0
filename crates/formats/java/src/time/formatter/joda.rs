//! Compiles Joda-Time patterns (the predecessor of `DateTimeFormatter`), for formatting only.

use super::{DateTimeFormatter, compile_zone_letter};
use crate::time::field::Field;
use crate::time::part::{NumberStyle, Part, compile_flat};
use crate::time::simple::ISO_8601;

impl DateTimeFormatter {
    /// Differs: rejects the ISO week letters (`x`, `w`) and the century (`C`), and accepts
    /// `SimpleDateFormat`'s `L`, `u` and `X`.
    pub fn of_joda_pattern(pattern: &str) -> Result<DateTimeFormatter, String> {
        compile_flat(pattern, compile_letter).map(DateTimeFormatter)
    }

    /// Returns whether the pattern prints a word, such as the name of a month.
    pub fn has_text_fields(&self) -> bool {
        self.0.iter().any(|part| matches!(part, Part::Name(..)))
    }
}

fn compile_letter(letter: char, count: usize) -> Result<Part, String> {
    let field = match (letter, count) {
        ('z', _) => return Ok(Part::ZoneName { is_long: count > 3 }),
        ('Z', 1 | 2) => return compile_zone_letter('x', count + 1),
        ('Z', _) => return Ok(Part::ZoneId),
        ('X', ..=3) => {
            return Ok(Part::Offset {
                form: ISO_8601[count - 1],
                zero: "Z",
            });
        }
        ('Y' | 'y', 2) => return Ok(Part::from_field(Field::Year, 2, NumberStyle::ShortYear)),
        ('S', ..=9) => return Ok(Part::from_field(Field::Nano, count, NumberStyle::Fraction)),
        ('Y', _) => Some(Field::YearOfEra),
        ('y', _) => Some(Field::Year),
        ('e' | 'u', _) => Some(Field::IsoWeekday),
        ('w' | 'W', _) => None,
        _ => Field::from_letter(letter),
    };

    let field = field.ok_or_else(|| format!("Illegal pattern character '{letter}'"))?;
    Ok(Part::from_field(field, count, NumberStyle::Signed))
}
