//! Java's `SimpleDateFormat` patterns. The calendar is Julian before 15 October 1582.
//!
//! Differs: in the last days of a BC year, Java's week year can be one less than ours.

mod parse;

use jiff::ZonedDateTime;

use super::calendar::Calendar;
use super::field::Field;
use super::part::{NumberStyle, Part, compile_flat};
use super::print::Temporal;
use super::text::OffsetFormat;
use super::zone::ZoneId;

const RFC_822: OffsetFormat = OffsetFormat::new("", 2, 2);
/// The offset formats for the patterns `X`, `XX` and `XXX`.
pub(super) const ISO_8601: [OffsetFormat; 3] = [
    OffsetFormat::new("", 1, 1),
    RFC_822,
    OffsetFormat::new(":", 2, 2),
];

#[derive(Clone, Debug)]
pub struct SimpleDateFormat(Vec<Part>);

impl SimpleDateFormat {
    /// Compiles a pattern. The error is Java's message.
    pub fn new(pattern: &str) -> Result<SimpleDateFormat, String> {
        compile_flat(pattern, compile_letter).map(SimpleDateFormat)
    }

    /// Formats milliseconds since 1970 in UTC.
    pub fn format(&self, ms: i64) -> String {
        self.format_in_zone(ms, &ZoneId::UTC)
    }

    pub fn format_zoned(&self, moment: &ZonedDateTime) -> String {
        self.format_in_zone(
            moment.timestamp().as_millisecond(),
            &moment.time_zone().clone().into(),
        )
    }

    pub(super) fn format_in_zone(&self, ms: i64, zone: &ZoneId) -> String {
        Temporal::from_calendar_instant(Calendar::Historical, ms, zone)
            .print(&self.0)
            .expect("an instant has every field, and no part is padded")
    }
}

fn compile_letter(letter: char, count: usize) -> Result<Part, String> {
    let field = match letter {
        'z' => return Ok(Part::ZoneName { is_long: count > 3 }),
        'Z' => {
            return Ok(Part::Offset {
                form: RFC_822,
                zero: "+0000",
            });
        }
        'X' if count > 3 => return Err(format!("invalid ISO 8601 format: length={count}")),
        'X' => {
            return Ok(Part::Offset {
                form: ISO_8601[count - 1],
                zero: "Z",
            });
        }
        'F' => Field::AlignedWeek,
        'u' => Field::IsoWeekday,
        'S' => Field::Milli,
        _ => Field::from_letter(letter)
            .ok_or_else(|| format!("Illegal pattern character '{letter}'"))?,
    };

    let is_short_year = matches!((letter, count), ('y' | 'Y', 2));
    Ok(Part::from_field(
        field,
        count,
        if is_short_year {
            NumberStyle::SignedShortYear
        } else {
            NumberStyle::Signed
        },
    ))
}
