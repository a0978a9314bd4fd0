//! Compiles the patterns of Java's `DateTimeFormatter`. Names and weeks are those of American English.
//!
//! These are not the patterns of `SimpleDateFormat`: letters such as `S` and `u` mean something else,
//! sections can be optional, and reading is strict. The letters `B` and `v` are refused.

use std::iter::Peekable;
use std::ops::RangeInclusive;
use std::str::Chars;

use super::calendar::MAX_YEAR;
use crate::failure::{Outcome, fail};

const MAX_NESTING: usize = 50;
const MAX_PATTERN_BYTES: usize = 10_000;
pub(super) const DAY_NANOS: i64 = 86_400_000_000_000;

#[derive(Clone, Debug)]
pub(crate) struct Pattern(pub(super) Vec<Part>);

#[derive(Clone, Debug)]
pub(super) enum Part {
    Literal(char),
    Number(Number),
    Name(Field, Style),
    /// With a separator, the least and the most of its three parts, and the text for no offset.
    Offset {
        separator: &'static str,
        least: usize,
        most: usize,
        zero: &'static str,
    },
    /// `GMT+8`, or in the long form `GMT+08:00`.
    GmtOffset {
        is_long: bool,
    },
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
    /// The first digits of the nanoseconds.
    Fraction,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Style {
    Short,
    Long,
    Narrow,
}

/// The fields of a date come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Field {
    Era,
    Year,
    YearOfEra,
    WeekYear,
    Quarter,
    Month,
    WeekOfYear,
    WeekOfMonth,
    AlignedWeek,
    JulianDay,
    DayOfYear,
    Day,
    /// Sunday is 1.
    Weekday,
    HalfDay,
    Hour,
    ClockHour,
    HourOfHalfDay,
    ClockHourOfHalfDay,
    Minute,
    Second,
    Nano,
    MilliOfDay,
    NanoOfDay,
}

impl Field {
    pub(super) fn is_of_date(self) -> bool {
        self <= Field::Weekday
    }

    pub(super) fn range(self) -> RangeInclusive<i64> {
        match self {
            Field::Era | Field::HalfDay => 0..=1,
            Field::Year | Field::WeekYear | Field::JulianDay => -MAX_YEAR..=MAX_YEAR,
            Field::YearOfEra => 1..=MAX_YEAR,
            Field::Quarter => 1..=4,
            Field::Month => 1..=12,
            Field::WeekOfYear => 1..=53,
            Field::WeekOfMonth => 1..=6,
            Field::AlignedWeek => 1..=5,
            Field::DayOfYear => 1..=366,
            Field::Day => 1..=31,
            Field::Weekday => 1..=7,
            Field::Hour | Field::ClockHour => 0..=24,
            Field::HourOfHalfDay => 0..=11,
            Field::ClockHourOfHalfDay => 0..=12,
            Field::Minute | Field::Second => 0..=59,
            Field::Nano => 0..=999_999_999,
            Field::MilliOfDay => 0..=86_399_999,
            Field::NanoOfDay => 0..=DAY_NANOS - 1,
        }
    }

    /// Returns the name of a value, or nothing if the value is out of range.
    pub(super) fn name(self, value: i64, style: Style) -> Option<&'static str> {
        let names: &[&str] = match (self, style) {
            (Field::Era, Style::Short) => &["BC", "AD"],
            (Field::Era, _) => &["Before Christ", "Anno Domini"],
            (Field::Quarter, Style::Short) => &["Q1", "Q2", "Q3", "Q4"],
            (Field::Quarter, _) => &["1st quarter", "2nd quarter", "3rd quarter", "4th quarter"],
            (Field::Month, _) => {
                &["January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November", "December"]
            }
            (Field::Weekday, _) => &["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"],
            _ => &["AM", "PM"],
        };
        let name = names.get(usize::try_from(value - self.range().start()).ok()?)?;
        Some(match style {
            Style::Short => name.get(..3).unwrap_or(name),
            Style::Long => name,
            Style::Narrow => &name[..1],
        })
    }
}

impl Pattern {
    pub(crate) fn new(pattern: &str) -> Outcome<Pattern> {
        if pattern.len() > MAX_PATTERN_BYTES {
            fail!("The pattern is longer than {MAX_PATTERN_BYTES} bytes");
        }
        section(&mut pattern.chars().peekable(), 0).map(Pattern)
    }
}

fn section(letters: &mut Peekable<Chars>, depth: usize) -> Outcome<Vec<Part>> {
    let mut parts = Vec::new();
    while let Some(letter) = letters.next() {
        match letter {
            '\'' if letters.next_if_eq(&'\'').is_some() => parts.push(Part::Literal('\'')),
            '\'' => loop {
                match letters.next() {
                    None => fail!("Pattern ends with an incomplete string literal"),
                    Some('\'') if letters.next_if_eq(&'\'').is_none() => break,
                    Some(character) => parts.push(Part::Literal(character)),
                }
            },
            '[' if depth == MAX_NESTING => fail!("Optional sections are nested more than {MAX_NESTING} deep"),
            '[' => parts.push(Part::Optional(section(letters, depth + 1)?)),
            ']' if depth == 0 => fail!("Pattern invalid as it contains ] without previous ["),
            ']' => break,
            '{' | '}' | '#' => fail!("Pattern includes reserved character: '{letter}'"),
            'p' => {
                let width = run(letters, 'p');
                let Some(letter) = letters.next_if(char::is_ascii_alphabetic) else {
                    fail!("Pad letter 'p' must be followed by valid pad pattern")
                };
                parts.push(Part::Padded(width, Box::new(part(letter, run(letters, letter))?)));
            }
            _ if letter.is_ascii_alphabetic() => parts.push(part(letter, run(letters, letter))?),
            _ => parts.push(Part::Literal(letter)),
        }
    }
    Ok(parts)
}

/// Takes the repetitions of a letter that has been read, and returns how often it stands there.
fn run(letters: &mut Peekable<Chars>, letter: char) -> usize {
    1 + std::iter::from_fn(|| letters.next_if_eq(&letter)).count()
}

fn part(letter: char, count: usize) -> Outcome<Part> {
    let field = match letter {
        'G' => Field::Era,
        'u' => Field::Year,
        'y' => Field::YearOfEra,
        'Y' => Field::WeekYear,
        'Q' | 'q' => Field::Quarter,
        'M' | 'L' => Field::Month,
        'w' => Field::WeekOfYear,
        'W' => Field::WeekOfMonth,
        'F' => Field::AlignedWeek,
        'g' => Field::JulianDay,
        'D' => Field::DayOfYear,
        'd' => Field::Day,
        'E' | 'e' | 'c' => Field::Weekday,
        'a' => Field::HalfDay,
        'H' => Field::Hour,
        'k' => Field::ClockHour,
        'K' => Field::HourOfHalfDay,
        'h' => Field::ClockHourOfHalfDay,
        'm' => Field::Minute,
        's' => Field::Second,
        'S' | 'n' => Field::Nano,
        'A' => Field::MilliOfDay,
        'N' => Field::NanoOfDay,
        'V' | 'z' | 'O' | 'X' | 'x' | 'Z' => return zone_part(letter, count),
        _ => fail!("Unknown pattern letter: {letter}"),
    };
    let number = |least, most, form| Part::Number(Number { field, least, most, form });
    let name = Part::Name(field, [Style::Short, Style::Long, Style::Narrow][count.clamp(3, 5) - 3]);
    Ok(match (letter, count) {
        ('u' | 'y' | 'Y', 2) => number(2, 2, Form::ShortYear),
        ('u' | 'y' | 'Y', 1 | 3) | ('g', ..=19) => number(count, 19, Form::Signed),
        ('u' | 'y' | 'Y', ..=19) => number(count, 19, Form::Year),
        ('G' | 'E', ..=5) | ('a', 1) | ('Q' | 'q' | 'M' | 'L' | 'e' | 'c', 3..=5) => name,
        ('S', ..=9) => number(count, count, Form::Fraction),
        ('n' | 'A' | 'N', ..=19) => number(count, 19, Form::Unsigned),
        ('W' | 'e' | 'c', 1) => number(1, 1, Form::Unsigned),
        ('w', 1) => number(1, 2, Form::Unsigned),
        ('D', 2 | 3) => number(count, 3, Form::Unsigned),
        (_, 1) => number(1, 19, Form::Signed),
        (_, 2) if !"aFWc".contains(letter) => number(2, 2, Form::Unsigned),
        _ => fail!("Too many pattern letters: {letter}"),
    })
}

fn zone_part(letter: char, count: usize) -> Outcome<Part> {
    Ok(match (letter, count) {
        ('V', 2) => Part::ZoneId,
        ('z', ..=4) => Part::ZoneName { is_long: count == 4 },
        ('O', 1 | 4) | ('Z', 4) => Part::GmtOffset { is_long: count == 4 },
        ('Z', ..=3) => zone_part('x', 2)?,
        ('Z', 5) => zone_part('X', 5)?,
        ('X' | 'x', ..=5) => {
            let (separator, zero) = [("", "+00"), ("", "+0000"), (":", "+00:00"), ("", "+0000"), (":", "+00:00")][count - 1];
            Part::Offset {
                separator,
                least: count.min(2),
                most: if count > 3 { 3 } else { 2 },
                zero: if letter == 'X' { "Z" } else { zero },
            }
        }
        _ => fail!("Wrong number of pattern letters: {letter}"),
    })
}
