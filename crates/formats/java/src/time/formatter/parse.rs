//! Parses a date string, ignoring case, and resolves the fields like Java's `ResolverStyle.SMART`.
//!
//! Differs: a short name such as `Mar` is accepted where the pattern expects a full name.

use std::collections::BTreeMap;

use super::DateTimeFormatter;
use crate::time::calendar::{Calendar, DAY_MS, epoch_day, month_length, week_start};
use crate::time::field::{DAY_NANOS, Date, Field, JULIAN_DAY_OF_EPOCH};
use crate::time::part::{NumberField, NumberStyle, Part};
use crate::time::text::{OffsetFormat, eat_ignore_case, leading_digits};
use crate::time::zone::{MAX_OFFSET_SECS, ZoneId};

#[derive(Clone, Default)]
pub struct ParsedFields {
    fields: BTreeMap<Field, i64>,
    offset: Option<i64>,
    zone: Option<ZoneId>,
}

impl DateTimeFormatter {
    pub fn parse(&self, text: &str) -> Result<ParsedFields, String> {
        let mut parsed = ParsedFields::default();
        let mut rest = text;
        let is_read = parsed.read_all(&self.0, &mut rest).is_some();
        if !is_read || !rest.is_empty() {
            let index = text[..text.len() - rest.len()].encode_utf16().count();
            let detail = if is_read { ", unparsed text found" } else { "" };
            return Err(format!(
                "Text '{text}' could not be parsed{detail} at index {index}"
            ));
        }

        match parsed
            .fields
            .iter()
            .find(|(field, value)| !field.range().contains(value))
        {
            Some((field, value)) => Err(format!(
                "Text '{text}' could not be parsed: Invalid value for {field:?}: {value}"
            )),
            None => Ok(parsed),
        }
    }
}

impl ParsedFields {
    fn read_all(&mut self, parts: &[Part], rest: &mut &str) -> Option<()> {
        for (index, part) in parts.iter().enumerate() {
            let mut after = *rest;
            self.read(part, &parts[index + 1..], &mut after)?;
            *rest = after;
        }
        Some(())
    }

    /// Parses one part from the start of `rest`. `following` are the parts that come after it.
    fn read(&mut self, part: &Part, following: &[Part], rest: &mut &str) -> Option<()> {
        match part {
            Part::Literal(character) => eat_ignore_case(rest, character.encode_utf8(&mut [0; 4]))?,
            Part::Number(number) => {
                self.set(number.field, read_number(number, following, rest)?)?
            }
            Part::Name(field, style) => self.set(*field, field.read_name(rest, *style)?)?,
            Part::Offset { form, zero } => self.set_offset(
                read_offset(rest, *form).or_else(|| eat_ignore_case(rest, zero).map(|()| 0))?,
            )?,
            Part::GmtOffset(form) => {
                eat_ignore_case(rest, "GMT")?;
                self.set_offset(read_offset(rest, *form).unwrap_or(0))?;
            }
            Part::ZoneId | Part::ZoneName { .. } => {
                self.zone = Some(read_zone(rest, matches!(part, Part::ZoneName { .. }))?)
            }
            Part::Padded(width, inner) => {
                let (room, after) = rest.split_at_checked(*width)?;
                let mut room = room.trim_start_matches(' ');
                self.read(inner, &[], &mut room)
                    .filter(|()| room.is_empty())?;
                *rest = after;
            }
            Part::Optional(parts) => {
                let mut attempt = self.clone();
                let mut after = *rest;
                if attempt.read_all(parts, &mut after).is_some() {
                    *self = attempt;
                    *rest = after;
                }
            }
        }

        Some(())
    }

    /// Sets a field. Fails if it was already parsed with a different value.
    fn set(&mut self, field: Field, value: i64) -> Option<()> {
        (*self.fields.entry(field).or_insert(value) == value).then_some(())
    }

    fn set_offset(&mut self, seconds: i64) -> Option<()> {
        (*self.offset.get_or_insert(seconds) == seconds).then_some(())
    }

    fn get(&self, field: Field) -> Option<i64> {
        self.fields.get(&field).copied()
    }

    /// Differs: Java ignores the year of `YYYY-MM-dd`, so ksqlDB puts all such dates in 1970.
    fn year(&self) -> Option<i64> {
        let of_era = self.get(Field::YearOfEra).map(|year| {
            if self.get(Field::Era) == Some(0) {
                1 - year
            } else {
                year
            }
        });
        self.get(Field::Year)
            .or(of_era)
            .or(self.get(Field::WeekYear))
    }

    pub fn has_date_field(&self) -> bool {
        self.fields.keys().any(|field| field.is_date_field())
    }

    /// Returns the epoch day, or `None` if the fields do not form a complete date.
    pub fn date(&self) -> Result<Option<i64>, String> {
        let Some(days) = self.whole_date() else {
            return Ok(None);
        };
        let date = Date::new(Calendar::Iso, days);
        let has_own_year = self
            .get(Field::Year)
            .or(self.get(Field::YearOfEra))
            .is_some();
        self.cross_check(|field, value| match field {
            // A day past the end of its month was clamped to the last day.
            Field::Day => {
                date.get(field)
                    == value.min(month_length(date.get(Field::Year), date.get(Field::Month)))
            }
            Field::WeekYear if !has_own_year => true,
            _ => !field.is_date_field() || date.get(field) == value,
        })?;
        Ok(Some(days))
    }

    fn cross_check(&self, agrees: impl Fn(Field, i64) -> bool) -> Result<(), String> {
        match self
            .fields
            .iter()
            .find(|(field, value)| !agrees(**field, **value))
        {
            Some((field, value)) => Err(format!(
                "Conflict found: {field:?} {value} differs from the value derived from the other \
                 fields"
            )),
            None => Ok(()),
        }
    }

    /// Returns the epoch day from the first set of fields that determines a date, if there is one.
    fn whole_date(&self) -> Option<i64> {
        let get = |field| self.get(field);
        let in_week = |first_sunday: i64, week| {
            Some(first_sunday + (get(week)? - 1) * 7 + get(Field::Weekday)? - 1)
        };
        let in_year = |year| match (get(Field::Month), get(Field::Day), get(Field::DayOfYear)) {
            (Some(month), Some(day), _) => {
                Some(epoch_day(year, month, day.min(month_length(year, month))))
            }
            (.., Some(day)) => Some(epoch_day(year, 1, day)),
            (Some(month), ..) => in_week(week_start(epoch_day(year, month, 1)), Field::WeekOfMonth),
            _ => None,
        };

        let by_julian_day = || Some(get(Field::JulianDay)? - JULIAN_DAY_OF_EPOCH);
        let by_week_year = || {
            in_week(
                Calendar::Iso.first_week(get(Field::WeekYear)?),
                Field::WeekOfYear,
            )
        };
        self.year()
            .and_then(in_year)
            .or_else(by_julian_day)
            .or_else(by_week_year)
    }

    pub fn has_hour(&self) -> bool {
        let has = |field| self.fields.contains_key(&field);
        [
            Field::Hour,
            Field::ClockHour,
            Field::MilliOfDay,
            Field::NanoOfDay,
        ]
        .into_iter()
        .any(has)
            || has(Field::HalfDay) && (has(Field::HourOfHalfDay) || has(Field::ClockHourOfHalfDay))
    }

    /// Returns milliseconds since midnight. Missing fields default to 0, and 24:00 does not wrap.
    pub fn time(&self) -> Result<i64, String> {
        let get = |field| self.get(field);
        let or_zero = |field| get(field).unwrap_or(0);

        // AM or PM alone means 06:00 or 18:00.
        let is_half_day_alone = self
            .fields
            .keys()
            .filter(|field| !field.is_date_field())
            .eq(&[Field::HalfDay]);
        let in_half_day = if is_half_day_alone {
            6
        } else {
            get(Field::HourOfHalfDay).unwrap_or(or_zero(Field::ClockHourOfHalfDay) % 12)
        };
        let hour = get(Field::Hour)
            .or(get(Field::ClockHour).map(|hour| hour % 24))
            .unwrap_or(or_zero(Field::HalfDay) * 12 + in_half_day);
        let by_clock = ((hour * 60 + or_zero(Field::Minute)) * 60 + or_zero(Field::Second))
            * 1_000_000_000
            + or_zero(Field::Nano);
        let nanos = get(Field::NanoOfDay)
            .or(get(Field::MilliOfDay).map(|ms| ms * 1_000_000))
            .unwrap_or(by_clock);
        if nanos > DAY_NANOS {
            return Err("Invalid value for Hour: 24".to_owned());
        }

        self.cross_check(|field, value| match field {
            Field::Hour | Field::ClockHour => (field.value_at_nanos(nanos) - value) % 24 == 0,
            Field::ClockHourOfHalfDay => (field.value_at_nanos(nanos) - value) % 12 == 0,
            _ => field.is_date_field() || field.value_at_nanos(nanos % DAY_NANOS) == value,
        })?;
        Ok(nanos / 1_000_000)
    }

    /// Returns epoch milliseconds. As in ksqlDB, fields default to 1970-01-01T00:00 in `zone`.
    pub fn instant(&self, zone: &ZoneId) -> Result<i64, String> {
        let (days, time) = match self.date()? {
            Some(days) => (days, self.time()?),
            None => (self.partial_date()?, self.time()? % DAY_MS),
        };
        let too_far = || "The time is too far from 1970".to_owned();
        let local = days
            .checked_mul(DAY_MS)
            .and_then(|ms| ms.checked_add(time))
            .ok_or_else(too_far)?;
        let offset = self
            .offset
            .unwrap_or_else(|| self.zone.as_ref().unwrap_or(zone).offset_of_local(local));
        local.checked_sub(offset * 1000).ok_or_else(too_far)
    }

    /// Returns the epoch day for an incomplete date, taking missing fields from 1970-01-01.
    ///
    /// Differs: ksqlDB applies a weekday to the first week of 1970, and then replaces the day,
    /// month and year. Here a day overrides a weekday, and a weekday with only a month or year is
    /// rejected.
    fn partial_date(&self) -> Result<i64, String> {
        let year = self.year().unwrap_or(1970);
        let month = self.get(Field::Month).unwrap_or(1);
        let day = self.get(Field::Day).unwrap_or(1);
        let days = match self.get(Field::DayOfYear) {
            Some(366) => {
                return Err("Leap day cannot be parsed without supplying the year field".to_owned());
            }
            Some(day) => epoch_day(year, 1, day),
            None if day > month_length(year, month) => {
                return Err(format!(
                    "Invalid date: month {month} of {year} has no day {day}"
                ));
            }
            None => epoch_day(year, month, day),
        };

        let date = Date::new(Calendar::Iso, days);
        let checked = [Field::Era, Field::YearOfEra, Field::Month, Field::Day];
        self.cross_check(|field, value| !checked.contains(&field) || date.get(field) == value)?;

        let has_any = |fields: &[Field]| fields.iter().any(|field| self.fields.contains_key(field));
        if has_any(&[Field::Day, Field::DayOfYear])
            || !has_any(&[Field::Weekday, Field::AlignedDay])
        {
            return Ok(days);
        }

        let date_fields = self.fields.keys().filter(|field| field.is_date_field());
        match self
            .get(Field::Weekday)
            .filter(|_| date_fields.count() == 1)
        {
            // A weekday alone moves the date within its week, which begins on Monday.
            Some(weekday) => Ok(week_start(days - 1) + 1 + (weekday + 5) % 7),
            None => Err("The pattern has a weekday, but no day of the month: add d".to_owned()),
        }
    }
}

fn read_number(number: &NumberField, following: &[Part], rest: &mut &str) -> Option<i64> {
    let is_negative = matches!(number.form, NumberStyle::Signed | NumberStyle::Year)
        && eat_ignore_case(rest, "-").is_some();
    let has_plus =
        !is_negative && number.form == NumberStyle::Year && eat_ignore_case(rest, "+").is_some();

    // Reserve digits for the fixed-width numbers that follow directly, as in `yyyyMMdd`.
    let fixed_width = |part: &Part| {
        if let Part::Number(next) = part {
            (next.least == next.most).then_some(next.least)
        } else {
            None
        }
    };

    let reserved: usize = following.iter().map_while(fixed_width).sum();
    let available = leading_digits(rest);
    let width = available
        .saturating_sub(reserved)
        .clamp(number.least, number.most);

    // A positive year has a `+` exactly if it is wider than the pattern.
    let has_wrong_sign =
        number.form == NumberStyle::Year && !is_negative && has_plus != (width > number.least);
    if available < width || has_wrong_sign {
        return None;
    }

    let value: i64 = rest[..width].parse().ok()?;
    *rest = &rest[width..];
    Some(match number.form {
        NumberStyle::ShortYear => 2000 + value,
        NumberStyle::Fraction => value * 10_i64.pow(9 - width as u32),
        _ if is_negative => -value,
        _ => value,
    })
}

fn read_offset(rest: &mut &str, form: OffsetFormat) -> Option<i64> {
    let mut after = *rest;
    form.read(&mut after)
        .filter(|seconds| seconds.abs() <= MAX_OFFSET_SECS)
        .inspect(|_| *rest = after)
}

/// Parses an offset or a region id. With `by_name`, also accepts a name such as `PST`.
fn read_zone(rest: &mut &str, by_name: bool) -> Option<ZoneId> {
    let prefix = ["UTC", "GMT", "UT"]
        .into_iter()
        .find(|prefix| eat_ignore_case(rest, prefix).is_some());
    if let Some(seconds) = read_offset(rest, OffsetFormat::ID).or(prefix.map(|_| 0)) {
        return ZoneId::fixed(prefix.unwrap_or(""), seconds);
    }

    let word_length = rest
        .bytes()
        .take(40)
        .take_while(|byte| byte.is_ascii_alphanumeric() || b"/_+-".contains(byte))
        .count();
    let region = (1..=word_length)
        .rev()
        .find_map(|length| Some((ZoneId::parse(&rest[..length]).ok()?, length)));
    let named = if by_name {
        ZoneId::parse_name_prefix(rest)
    } else {
        None
    };

    // The longer match wins. In a tie, the zone name beats the region id.
    let (zone, length) = region
        .into_iter()
        .chain(named)
        .max_by_key(|(_, length)| *length)?;
    *rest = &rest[length..];
    Some(zone)
}
