//! Prints a date, a time or both by a pattern.

use std::fmt::Write;

use super::calendar::{DAY_MS, civil, epoch_day, first_week, since_sunday, week_year};
use super::pattern::{Field, Form, Number, Part, Pattern};
use super::zone::{Zone, offset_text};
use crate::failure::{Failure, Outcome, fail};

/// What there is to print. A pattern that asks for more fails, except in an optional section.
#[derive(Clone, Copy, Default)]
pub(crate) struct Moment<'a> {
    days: Option<i64>,
    nanos: Option<i64>,
    /// With the instant.
    zone: Option<(&'a Zone, i64)>,
}

pub(super) const JULIAN_DAY_OF_EPOCH: i64 = 40_587;

impl<'a> Moment<'a> {
    pub(crate) fn date(days: i64) -> Moment<'a> {
        Moment { days: Some(days), ..Moment::default() }
    }

    pub(crate) fn time(ms: i64) -> Moment<'a> {
        Moment { nanos: Some(ms.rem_euclid(DAY_MS) * 1_000_000), ..Moment::default() }
    }

    pub(crate) fn instant(ms: i64, zone: &'a Zone) -> Moment<'a> {
        let time = ms.rem_euclid(DAY_MS) + zone.offset_at(ms) * 1000;
        Moment { days: Some(ms.div_euclid(DAY_MS) + time.div_euclid(DAY_MS)), zone: Some((zone, ms)), ..Moment::time(time) }
    }

    fn get(&self, field: Field) -> Outcome<i64> {
        let value =
            if field.is_of_date() { self.days.map(|days| of_date(field, days)) } else { self.nanos.map(|nanos| of_time(field, nanos)) };
        value.ok_or_else(|| Failure::new(format!("Unsupported field: {field:?}")))
    }

    fn zone(&self) -> Outcome<(&'a Zone, i64)> {
        self.zone.ok_or_else(|| Failure::new("Unsupported field: the value has no time zone"))
    }

    fn offset(&self) -> Outcome<i64> {
        self.zone().map(|(zone, ms)| zone.offset_at(ms))
    }
}

pub(super) fn of_date(field: Field, days: i64) -> i64 {
    let (year, month, day) = civil(days);
    match field {
        Field::Era => i64::from(year > 0),
        Field::YearOfEra if year < 1 => 1 - year,
        Field::Year | Field::YearOfEra => year,
        Field::WeekYear => week_year(days),
        Field::Quarter => (month + 2) / 3,
        Field::Month => month,
        Field::WeekOfYear => (days - first_week(week_year(days))) / 7 + 1,
        Field::WeekOfMonth => (day - 1 + since_sunday(days - day + 1)) / 7 + 1,
        Field::AlignedWeek => (day - 1) / 7 + 1,
        Field::JulianDay => days + JULIAN_DAY_OF_EPOCH,
        Field::DayOfYear => days - epoch_day(year, 1, 1) + 1,
        Field::Weekday => since_sunday(days) + 1,
        _ => day,
    }
}

pub(super) fn of_time(field: Field, nanos: i64) -> i64 {
    let seconds = nanos / 1_000_000_000;
    let hour = seconds / 3600;
    match field {
        Field::HalfDay => hour / 12,
        Field::Hour => hour,
        Field::ClockHour => (hour + 23) % 24 + 1,
        Field::HourOfHalfDay => hour % 12,
        Field::ClockHourOfHalfDay => (hour + 11) % 12 + 1,
        Field::Minute => seconds / 60 % 60,
        Field::Second => seconds % 60,
        Field::Nano => nanos % 1_000_000_000,
        Field::MilliOfDay => nanos / 1_000_000,
        _ => nanos,
    }
}

impl Pattern {
    pub(crate) fn print(&self, moment: Moment) -> Outcome<String> {
        let mut out = String::new();
        self.0.iter().try_for_each(|part| print(part, &moment, &mut out))?;
        Ok(out)
    }
}

fn print(part: &Part, moment: &Moment, out: &mut String) -> Outcome<()> {
    let start = out.len();
    match part {
        Part::Literal(character) => out.push(*character),
        Part::Number(number) => print_number(number, moment.get(number.field)?, out),
        Part::Name(field, style) => out.extend(field.name(moment.get(*field)?, *style)),
        Part::Offset { separator, least, most, zero } => match moment.offset()? {
            0 => out.push_str(zero),
            seconds => out.push_str(&offset_text(seconds, separator, *least, *most)),
        },
        Part::GmtOffset { is_long } => {
            out.push_str("GMT");
            match moment.offset()? {
                0 => {}
                seconds if *is_long => out.push_str(&offset_text(seconds, ":", 2, 3)),
                seconds => out.push_str(&offset_text(seconds, ":", 1, 3).replace("+0", "+").replace("-0", "-")),
            }
        }
        Part::ZoneId => out.push_str(&moment.zone()?.0.id),
        Part::ZoneName { is_long } => out.push_str(&moment.zone().map(|(zone, ms)| zone.name_at(ms, *is_long))?),
        Part::Padded(width, inner) => {
            print(inner, moment, out)?;
            let Some(missing) = width.checked_sub(out.len() - start) else { fail!("The output exceeds the pad width of {width}") };
            out.insert_str(start, &" ".repeat(missing));
        }
        Part::Optional(parts) => {
            if parts.iter().try_for_each(|part| print(part, moment, out)).is_err() {
                out.truncate(start);
            }
        }
    }
    Ok(())
}

fn print_number(number: &Number, value: i64, out: &mut String) {
    let width = number.least;
    let (sign, digits) = match number.form {
        Form::ShortYear => ("", value.abs() % 100),
        Form::Fraction => ("", value / 10_i64.pow(9 - width as u32)),
        _ if value < 0 => ("-", -value),
        Form::Year if value.checked_ilog10().is_some_and(|log| log as usize >= width) => ("+", value),
        _ => ("", value),
    };
    // Writing to a string cannot fail.
    let _ = write!(out, "{sign}{digits:0width$}");
}
