//! Parses with a `SimpleDateFormat` and resolves the fields like a lenient `GregorianCalendar`.

use super::{ISO_8601, RFC_822, SimpleDateFormat};
use crate::string::digit_value;
use crate::time::calendar::{Calendar, DAY_MS, GREGORIAN_START_DAY, civil, epoch_day, week_start};
use crate::time::field::{Field, NameStyle};
use crate::time::part::{NumberField, Part};
use crate::time::text::{OffsetFormat, eat_ignore_case};
use crate::time::zone::read_named_offset;

impl SimpleDateFormat {
    /// Parses a timestamp at the start of `text`, defaulting to UTC. As in Java, trailing text is
    /// ignored, and out-of-range fields roll over: month 13 is January of the next year.
    pub fn parse(&self, text: &str) -> Option<i64> {
        let mut rest = text;
        let mut fields = ParsedFields::default();

        // Two-digit years map to the 100-year window starting 80 years ago. The boundary year can
        // fall at either end, depending on the date.
        let mut not_before = None;
        for (index, part) in self.0.iter().enumerate() {
            match *part {
                Part::Literal(character) => rest = rest.strip_prefix(character)?,
                Part::Name(field, _) => {
                    fields.set(field, field.read_name(&mut rest, NameStyle::Long)?)
                }
                Part::Offset { form, zero: "Z" } => fields.offset = read_iso_zone(&mut rest, form)?,
                Part::Number(NumberField {
                    field,
                    least: width,
                    ..
                }) => {
                    // A number that is directly followed by another is delimited only by its width.
                    let is_adjacent = matches!(self.0.get(index + 1), Some(Part::Number(..)));
                    let (mut value, length) = read_number(&mut rest, is_adjacent.then_some(width))?;
                    if matches!(field, Field::YearOfEra | Field::WeekYear)
                        && width <= 2
                        && length == Some(2)
                    {
                        let (first_year, start) = century_start();
                        value = first_year + (value - first_year).rem_euclid(100);
                        not_before = (value == first_year).then_some(start);
                    }
                    fields.set(field, value);
                }
                // The remaining letters, `z` and `Z`, parse identically.
                _ => fields.offset = read_zone(&mut rest)?,
            }
        }

        let time = fields.time(0)?;
        if not_before.is_some_and(|start| time < start) {
            fields.time(100)
        } else {
            Some(time)
        }
    }
}

/// Returns the year and timestamp 80 years ago, where the two-digit year window starts.
fn century_start() -> (i64, i64) {
    let now = jiff::Timestamp::now().as_millisecond();
    let (year, month, day) = civil(now / DAY_MS);
    (
        year - 80,
        epoch_day(year - 80, month, day) * DAY_MS + now % DAY_MS,
    )
}

/// The parsed fields. If they conflict, later fields take precedence.
#[derive(Default)]
struct ParsedFields {
    values: [i64; Field::COUNT],
    /// The position of each field in the input, or 0 if it is missing.
    places: [usize; Field::COUNT],
    count: usize,
    /// The UTC offset in seconds.
    offset: i64,
}

impl ParsedFields {
    fn set(&mut self, field: Field, value: i64) {
        let (field, value) = match (field, value) {
            (Field::ClockHour, 24) => (Field::Hour, 0),
            (Field::ClockHour, _) => (Field::Hour, value),
            (Field::ClockHourOfHalfDay, 12) => (Field::HourOfHalfDay, 0),
            (Field::ClockHourOfHalfDay, _) => (Field::HourOfHalfDay, value),
            (Field::IsoWeekday, 1..=7) => (Field::Weekday, value % 7 + 1),
            (Field::IsoWeekday, _) => (Field::Weekday, value),
            other => other,
        };
        self.count += 1;
        (self.values[field as usize], self.places[field as usize]) = (value, self.count);
    }

    fn place(&self, field: Field) -> usize {
        self.places[field as usize]
    }

    /// Returns the combined position of two fields that apply only if both are present.
    fn joint_position(&self, one: Field, other: Field) -> usize {
        let one = self.place(one);
        let other = self.place(other);
        if one.min(other) == 0 {
            0
        } else {
            one.max(other)
        }
    }

    fn or(&self, field: Field, absent: i64) -> i64 {
        if self.place(field) == 0 {
            absent
        } else {
            self.values[field as usize]
        }
    }

    /// Resolves the fields to epoch milliseconds. Of competing fields, the one parsed last wins.
    fn time(&self, added_years: i64) -> Option<i64> {
        let uses_24_hours =
            self.place(Field::Hour) > self.joint_position(Field::HourOfHalfDay, Field::HalfDay);
        let hour = if uses_24_hours {
            self.or(Field::Hour, 0)
        } else {
            self.or(Field::HourOfHalfDay, 0) + 12 * self.or(Field::HalfDay, 0)
        };
        let time = ((hour * 60 + self.or(Field::Minute, 0)) * 60 + self.or(Field::Second, 0))
            * 1000
            + self.or(Field::Milli, 0);
        let days = if self.place(Field::WeekYear) > self.place(Field::YearOfEra) {
            self.week_date(added_years)?
        } else {
            self.date(added_years, time.div_euclid(DAY_MS))
        };
        days.checked_mul(DAY_MS)?
            .checked_add(time - self.offset * 1000)
    }

    /// Differs: rejects an out-of-range weekday, and a BC week year, whose era Java loses.
    fn week_date(&self, added_years: i64) -> Option<i64> {
        let calendar = Calendar::Historical;
        let days = self.day_in_week(
            calendar.first_week(self.or(Field::WeekYear, 0) + added_years),
            Field::WeekOfYear,
        );
        let is_before_christ = self.or(Field::Era, 1) == 0 || calendar.civil(days).0 < 1;
        (!is_before_christ && Field::Weekday.range().contains(&self.or(Field::Weekday, 1)))
            .then_some(days)
    }

    /// Returns the date. `carried` is the number of days by which the time of day overflows.
    fn date(&self, added_years: i64, carried: i64) -> i64 {
        let year = self.or(Field::YearOfEra, 1970) + added_years;
        let year = if self.or(Field::Era, 1) == 0 {
            1 - year
        } else {
            year
        };
        let month = self.or(Field::Month, 1);
        let day_field = self.day_field();

        let days_in = |calendar: Calendar| match day_field {
            Field::Day => calendar.epoch_day(year, month, self.or(Field::Day, 1)),
            Field::DayOfYear => calendar.epoch_day(year, 1, self.or(Field::DayOfYear, 1)),
            Field::WeekOfYear => self.day_in_week(calendar.first_week(year), day_field),
            Field::WeekOfMonth => {
                self.day_in_week(week_start(calendar.epoch_day(year, month, 1)), day_field)
            }
            _ => {
                // The week -1 is the last of the month.
                let week = self.or(Field::AlignedWeek, 1);
                let (month, weeks) = if week < 0 {
                    (month + 1, week)
                } else {
                    (month, week - 1)
                };
                let first = calendar.epoch_day(year, month, 1) + 7 * weeks;
                first + (week_start(first) + self.or(Field::Weekday, 1) - 1 - first).rem_euclid(7)
            }
        };

        // Days and weeks of the year 1582 are counted from the Julian 1 January.
        let first_gregorian_year = if matches!(day_field, Field::DayOfYear | Field::WeekOfYear) {
            1583
        } else {
            1582
        };
        let gregorian = days_in(Calendar::Iso);

        if year >= first_gregorian_year && gregorian + carried >= GREGORIAN_START_DAY {
            gregorian
        } else {
            days_in(Calendar::Julian)
        }
    }

    fn day_in_week(&self, first_sunday: i64, week: Field) -> i64 {
        first_sunday + (self.or(week, 1) - 1) * 7 + (self.or(Field::Weekday, 1) - 1).rem_euclid(7)
    }

    /// Returns the field that determines the day. A week without a weekday is the last resort.
    fn day_field(&self) -> Field {
        let weeks = [Field::AlignedWeek, Field::WeekOfMonth, Field::WeekOfYear];
        let week = weeks
            .into_iter()
            .filter(|week| self.place(*week) > 0)
            .max_by_key(|week| self.place(*week));
        let day = if self.place(Field::DayOfYear) > self.place(Field::Day) {
            Field::DayOfYear
        } else {
            Field::Day
        };

        match week {
            Some(week)
                if self.place(day) == 0
                    || self.joint_position(week, Field::Weekday) > self.place(day) =>
            {
                week
            }
            None if self.place(day) == 0 && self.place(Field::Weekday) > 0 => Field::AlignedWeek,
            _ => day,
        }
    }
}

/// Parses a number from at most `width` characters, skipping leading blanks. Returns its value as a
/// Java `int` and, if it is unsigned, its digit count.
fn read_number(rest: &mut &str, width: Option<usize>) -> Option<(i64, Option<usize>)> {
    let end = width.map_or(Some(rest.len()), |width| {
        rest.char_indices().nth(width).map(|(end, _)| end)
    })?;
    let signed = rest[..end].trim_start_matches([' ', '\t']);
    let unsigned = signed.strip_prefix('-').unwrap_or(signed);
    let mut value = 0_i64;
    let mut length = 0;
    let mut after = unsigned;

    for character in unsigned.chars() {
        let Some(digit) = digit_value(character) else {
            break;
        };
        value = value.checked_mul(10)?.checked_add(digit.into())?;
        length += 1;
        after = &after[character.len_utf8()..];
    }

    // Differs: Java parses `1E1` as day 10. Exponents are rejected here.
    let exponent = after
        .strip_prefix('E')
        .map(|exponent| exponent.strip_prefix('-').unwrap_or(exponent));
    let has_exponent = exponent
        .and_then(|exponent| exponent.chars().next())
        .and_then(digit_value)
        .is_some();
    if length == 0 || has_exponent {
        return None;
    }

    *rest = &rest[end - after.len()..];
    Some(if unsigned.len() < signed.len() {
        ((-value as i32).into(), None)
    } else {
        ((value as i32).into(), Some(length))
    })
}

/// Parses `GMT`, `GMT+1:00`, `+0100` or a zone name, and returns the UTC offset in seconds.
///
/// Differs: after a space that is not in the pattern, Java ignores the offset in `GMT+1:00`.
fn read_zone(rest: &mut &str) -> Option<i64> {
    *rest = rest.trim_start_matches([' ', '\t']);
    if eat_ignore_case(rest, "GMT").is_some() {
        return if rest.starts_with(['+', '-']) {
            ISO_8601[2].unpadded().read(rest)
        } else {
            Some(0)
        };
    }
    RFC_822.read(rest).or_else(|| read_named_offset(rest))
}

fn read_iso_zone(rest: &mut &str, form: OffsetFormat) -> Option<i64> {
    *rest = rest.trim_start_matches([' ', '\t']);
    let Some(after) = rest.strip_prefix('Z') else {
        return form.read(rest);
    };
    *rest = after;
    Some(0)
}
