//! Reads a text by a pattern, in any letter case, and resolves the fields as Java's style `SMART` does.

use std::collections::BTreeMap;

use super::calendar::{DAY_MS, epoch_day, first_week, month_length, since_sunday};
use super::pattern::{DAY_NANOS, Field, Form, Number, Part, Pattern, Style};
use super::print::{JULIAN_DAY_OF_EPOCH, of_date, of_time};
use super::zone::Zone;
use crate::failure::{Failure, Outcome, fail};

/// What a text has said.
#[derive(Clone, Default)]
pub(crate) struct Parsed {
    fields: BTreeMap<Field, i64>,
    offset: Option<i64>,
    zone: Option<Zone>,
}

impl Pattern {
    pub(crate) fn parse(&self, text: &str) -> Outcome<Parsed> {
        let (mut parsed, mut rest) = (Parsed::default(), text);
        let is_read = parsed.read_all(&self.0, &mut rest).is_some();
        if !is_read || !rest.is_empty() {
            let index = text[..text.len() - rest.len()].encode_utf16().count();
            fail!("Text '{text}' could not be parsed{} at index {index}", if is_read { ", unparsed text found" } else { "" });
        }
        match parsed.fields.iter().find(|(field, value)| !field.range().contains(value)) {
            Some((field, value)) => fail!("Text '{text}' could not be parsed: Invalid value for {field:?}: {value}"),
            None => Ok(parsed),
        }
    }
}

/// Removes a word in any letter case from the front of a text, if it is there.
fn take(rest: &mut &str, word: &str) -> Option<()> {
    *rest = rest.split_at_checked(word.len()).filter(|(front, _)| front.eq_ignore_ascii_case(word))?.1;
    Some(())
}

fn leading_digits(text: &str) -> usize {
    text.bytes().take_while(u8::is_ascii_digit).count()
}

impl Parsed {
    fn read_all(&mut self, parts: &[Part], rest: &mut &str) -> Option<()> {
        for (index, part) in parts.iter().enumerate() {
            let mut after = *rest;
            self.read(part, &parts[index + 1..], &mut after)?;
            *rest = after;
        }
        Some(())
    }

    fn read(&mut self, part: &Part, following: &[Part], rest: &mut &str) -> Option<()> {
        match part {
            Part::Literal(character) => take(rest, character.encode_utf8(&mut [0; 4]))?,
            Part::Number(number) => self.set(number.field, read_number(number, following, rest)?)?,
            Part::Name(field, style) => {
                let mut named = |style| field.range().find(|value| field.name(*value, style).and_then(|name| take(rest, name)).is_some());
                let value = named(*style).or_else(|| if *style == Style::Long { named(Style::Short) } else { None })?;
                self.set(*field, value)?;
            }
            Part::Offset { separator, least, most, zero } => {
                let signed = read_offset(rest, separator, *least, *most, 2);
                self.offset = Some(signed.or_else(|| take(rest, zero).map(|()| 0))?);
            }
            Part::GmtOffset { is_long } => {
                take(rest, "GMT")?;
                let least = if *is_long { 2 } else { 1 };
                self.offset = Some(read_offset(rest, ":", least, 3, least).unwrap_or(0));
            }
            Part::ZoneId | Part::ZoneName { .. } => self.zone = Some(read_zone(rest, matches!(part, Part::ZoneName { .. }))?),
            Part::Padded(width, inner) => {
                let (room, after) = rest.split_at_checked(*width)?;
                let mut room = room.trim_start_matches(' ');
                self.read(inner, &[], &mut room).filter(|()| room.is_empty())?;
                *rest = after;
            }
            Part::Optional(parts) => {
                let (mut attempt, mut after) = (self.clone(), *rest);
                if attempt.read_all(parts, &mut after).is_some() {
                    (*self, *rest) = (attempt, after);
                }
            }
        }
        Some(())
    }

    /// A field that stands twice in a text must have one value.
    fn set(&mut self, field: Field, value: i64) -> Option<()> {
        (*self.fields.entry(field).or_insert(value) == value).then_some(())
    }

    fn get(&self, field: Field) -> Option<i64> {
        self.fields.get(&field).copied()
    }

    /// Differs: Java ignores the year of `YYYY-MM-dd`, and so ksqlDB reads every such date as one of 1970.
    fn year(&self) -> Option<i64> {
        let of_era = self.get(Field::YearOfEra).map(|year| if self.get(Field::Era) == Some(0) { 1 - year } else { year });
        self.get(Field::Year).or(of_era).or(self.get(Field::WeekYear))
    }

    pub(crate) fn has_date_field(&self) -> bool {
        self.fields.keys().any(|field| field.is_of_date())
    }

    /// Returns the days since 1970 if the fields make a whole date.
    pub(crate) fn date(&self) -> Outcome<Option<i64>> {
        let get = |field| self.get(field);
        let days = match (self.year(), get(Field::Month).zip(get(Field::Day)), get(Field::DayOfYear)) {
            (Some(year), Some((month, day)), _) => epoch_day(year, month, day.min(month_length(year, month))),
            (Some(year), _, Some(day)) => epoch_day(year, 1, day),
            _ => match (get(Field::JulianDay), get(Field::WeekYear), get(Field::WeekOfYear).zip(get(Field::Weekday))) {
                (Some(day), ..) => day - JULIAN_DAY_OF_EPOCH,
                (_, Some(year), Some((week, day))) => first_week(year) + (week - 1) * 7 + day - 1,
                _ => return Ok(None),
            },
        };
        // A day past the end of its month has become the last day.
        let conflicts =
            |field: Field, value| field.is_of_date() && ![Field::Day, Field::WeekYear].contains(&field) && of_date(field, days) != value;
        match self.fields.iter().find(|(field, value)| conflicts(**field, **value)) {
            Some((field, value)) => fail!("Conflict found: {field:?} {value} differs from that of the date"),
            None => Ok(Some(days)),
        }
    }

    /// Returns whether the fields tell the hour of the day.
    pub(crate) fn has_hour(&self) -> bool {
        let has = |field| self.fields.contains_key(&field);
        [Field::Hour, Field::ClockHour, Field::MilliOfDay, Field::NanoOfDay].into_iter().any(has)
            || has(Field::HalfDay) && (has(Field::HourOfHalfDay) || has(Field::ClockHourOfHalfDay))
    }

    /// Returns the milliseconds since midnight, where a missing field is 0. 24:00 is a whole day.
    pub(crate) fn time(&self) -> Outcome<i64> {
        let get = |field| self.get(field);
        let or_zero = |field| get(field).unwrap_or(0);
        let in_half_day = get(Field::HourOfHalfDay).unwrap_or(or_zero(Field::ClockHourOfHalfDay) % 12);
        let hour = get(Field::Hour).or(get(Field::ClockHour).map(|hour| hour % 24)).unwrap_or(or_zero(Field::HalfDay) * 12 + in_half_day);
        let by_clock = ((hour * 60 + or_zero(Field::Minute)) * 60 + or_zero(Field::Second)) * 1_000_000_000 + or_zero(Field::Nano);
        let nanos = get(Field::NanoOfDay).or(get(Field::MilliOfDay).map(|ms| ms * 1_000_000)).unwrap_or(by_clock);
        if nanos > DAY_NANOS {
            fail!("Invalid value for Hour: 24");
        }
        if get(Field::HalfDay).is_some_and(|half| half != of_time(Field::HalfDay, nanos % DAY_NANOS)) {
            fail!("Conflict found: AM or PM differs from the hour");
        }
        Ok(nanos / 1_000_000)
    }

    /// Returns the milliseconds since 1970. What the text leaves out is that of 1970-01-01T00:00 in `zone`.
    pub(crate) fn instant(&self, zone: &Zone) -> Outcome<i64> {
        let days = match self.date()? {
            Some(days) => days,
            None => self.partial_date()?,
        };
        let too_far = || Failure::new("The time is too far from 1970");
        let time = self.time()?;
        let local = days.checked_mul(DAY_MS).and_then(|ms| ms.checked_add(time)).ok_or_else(too_far)?;
        let offset = self.offset.unwrap_or_else(|| self.zone.as_ref().unwrap_or(zone).offset_of_local(local));
        local.checked_sub(offset * 1000).ok_or_else(too_far)
    }

    fn partial_date(&self) -> Outcome<i64> {
        let (year, month, day) = (self.year().unwrap_or(1970), self.get(Field::Month).unwrap_or(1), self.get(Field::Day).unwrap_or(1));
        let days = match self.get(Field::DayOfYear) {
            Some(366) => fail!("Leap day cannot be parsed without supplying the year field"),
            Some(day) => epoch_day(year, 1, day),
            None if day > month_length(year, month) => fail!("Invalid date: month {month} of {year} has no day {day}"),
            None => epoch_day(year, month, day),
        };
        // A weekday alone moves the date within its week, which begins on Monday.
        let weekday = self.get(Field::Weekday).filter(|_| self.get(Field::Day).or(self.get(Field::DayOfYear)).is_none());
        Ok(weekday.map_or(days, |weekday| days + (weekday + 5) % 7 - (since_sunday(days) + 6) % 7))
    }
}

fn read_number(number: &Number, following: &[Part], rest: &mut &str) -> Option<i64> {
    let is_negative = matches!(number.form, Form::Signed | Form::Year) && take(rest, "-").is_some();
    let has_plus = !is_negative && number.form == Form::Year && take(rest, "+").is_some();
    // Numbers of a fixed width that follow directly keep their digits, as in `yyyyMMdd`.
    let fixed = |part: &Part| if let Part::Number(next) = part { (next.least == next.most).then_some(next.least) } else { None };
    let reserved: usize = following.iter().map_while(fixed).sum();
    let available = leading_digits(rest);
    let width = available.saturating_sub(reserved).clamp(number.least, number.most);
    if available < width || number.form == Form::Year && !is_negative && has_plus != (width > number.least) {
        return None;
    }
    let value: i64 = rest[..width].parse().ok()?;
    *rest = &rest[width..];
    Some(match number.form {
        Form::ShortYear => 2000 + value,
        Form::Fraction => value * 10_i64.pow(9 - width as u32),
        _ if is_negative => -value,
        _ => value,
    })
}

/// Reads a sign and from `least` to `most` of hours, minutes and seconds. Reads nothing if it fails.
fn read_offset(text: &mut &str, separator: &str, least: usize, most: usize, hour_digits: usize) -> Option<i64> {
    let mut rest = text.strip_prefix(['+', '-'])?;
    let mut seconds = 0;
    for (index, unit) in [3600, 60, 1].into_iter().enumerate().take(most) {
        let digits = if index == 0 { rest } else { rest.strip_prefix(separator).unwrap_or("") };
        let width = leading_digits(digits).min(2);
        match digits[..width].parse::<i64>() {
            Ok(number) if number < 60 && width >= if index == 0 { hour_digits } else { 2 } => seconds += number * unit,
            _ if index < least => return None,
            _ => break,
        }
        rest = &digits[width..];
    }
    let seconds = if text.starts_with('-') { -seconds } else { seconds };
    Zone::fixed("", seconds)?;
    *text = rest;
    Some(seconds)
}

fn read_zone(rest: &mut &str, by_name: bool) -> Option<Zone> {
    let prefix = ["UTC", "GMT", "UT"].into_iter().find(|prefix| take(rest, prefix).is_some());
    if let Some(seconds) = read_offset(rest, ":", 2, 3, 2).or(prefix.map(|_| 0)) {
        return Zone::fixed(prefix.unwrap_or(""), seconds);
    }
    let word = rest.bytes().take(40).take_while(|byte| byte.is_ascii_alphanumeric() || b"/_+-".contains(byte)).count();
    let region = (1..=word).rev().find_map(|length| Some((Zone::of(&rest[..length]).ok()?, length)));
    let named = if by_name { Zone::named(rest) } else { None };
    // Of two of one length the name wins.
    let (zone, length) = region.into_iter().chain(named).max_by_key(|(_, length)| *length)?;
    *rest = &rest[length..];
    Some(zone)
}
