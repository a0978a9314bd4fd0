//! Formats dates and times using a compiled pattern.

use super::calendar::{Calendar, DAY_MS};
use super::field::{Date, Field};
use super::part::{NumberField, NumberStyle, Part};
use super::text::push_number;
use super::zone::ZoneId;

const UNSUPPORTED: &str = "Unsupported field";

/// The value to format. A pattern that needs a missing field fails, except in optional sections.
#[derive(Clone, Copy, Default)]
pub struct Temporal<'a> {
    date: Option<Date>,
    nanos: Option<i64>,
    /// The time zone and the instant in epoch milliseconds.
    zone: Option<(&'a ZoneId, i64)>,
}

impl<'a> Temporal<'a> {
    pub fn date(days: i64) -> Temporal<'a> {
        Temporal {
            date: Some(Date::new(Calendar::Iso, days)),
            ..Temporal::default()
        }
    }

    pub fn time(ms: i64) -> Temporal<'a> {
        Temporal {
            nanos: Some(ms.rem_euclid(DAY_MS) * 1_000_000),
            ..Temporal::default()
        }
    }

    pub fn instant(ms: i64, zone: &'a ZoneId) -> Temporal<'a> {
        Temporal::from_calendar_instant(Calendar::Iso, ms, zone)
    }

    pub(super) fn from_calendar_instant(
        calendar: Calendar,
        ms: i64,
        zone: &'a ZoneId,
    ) -> Temporal<'a> {
        let time = ms.rem_euclid(DAY_MS) + zone.offset_at(ms) * 1000;
        let date = Date::new(calendar, ms.div_euclid(DAY_MS) + time.div_euclid(DAY_MS));
        Temporal {
            date: Some(date),
            zone: Some((zone, ms)),
            ..Temporal::time(time)
        }
    }

    pub(super) fn print(&self, parts: &[Part]) -> Result<String, String> {
        let mut out = String::new();
        parts
            .iter()
            .try_for_each(|part| print(part, self, &mut out))?;
        Ok(out)
    }

    fn get(&self, field: Field) -> Result<i64, String> {
        let value = if field.is_date_field() {
            self.date.map(|date| date.get(field))
        } else {
            self.nanos.map(|nanos| field.value_at_nanos(nanos))
        };
        value.ok_or_else(|| format!("{UNSUPPORTED}: {field:?}"))
    }

    fn zone(&self) -> Result<(&'a ZoneId, i64), String> {
        self.zone
            .ok_or_else(|| format!("{UNSUPPORTED}: the value has no time zone"))
    }

    fn offset(&self) -> Result<i64, String> {
        self.zone().map(|(zone, ms)| zone.offset_at(ms))
    }
}

fn print(part: &Part, temporal: &Temporal, out: &mut String) -> Result<(), String> {
    let start = out.len();
    match part {
        Part::Literal(character) => out.push(*character),
        Part::Number(number) => print_number(number, temporal.get(number.field)?, out),
        Part::Name(field, style) => out.extend(field.name(temporal.get(*field)?, *style)),
        Part::Offset { form, zero } => match temporal.offset()? {
            seconds if form.is_zero(seconds) => out.push_str(zero),
            seconds => form.print(seconds, out),
        },
        Part::GmtOffset(form) => {
            out.push_str("GMT");
            match temporal.offset()? {
                0 => {}
                seconds => form.print(seconds, out),
            }
        }
        Part::ZoneId => out.push_str(&temporal.zone()?.0.id),
        Part::ZoneName { is_long } => temporal
            .zone()
            .map(|(zone, ms)| zone.push_name(ms, *is_long, out))?,
        Part::Padded(width, inner) => {
            print(inner, temporal, out)?;
            let Some(missing) = width.checked_sub(out.len() - start) else {
                return Err(format!("The output exceeds the pad width of {width}"));
            };
            out.insert_str(start, &" ".repeat(missing));
        }
        Part::Optional(parts) => match parts.iter().try_for_each(|part| print(part, temporal, out))
        {
            Err(cause) if cause.starts_with(UNSUPPORTED) => out.truncate(start),
            printed => printed?,
        },
    }

    Ok(())
}

fn print_number(number: &NumberField, value: i64, out: &mut String) {
    let width = number.least;
    match number.form {
        NumberStyle::Year
            if value
                .checked_ilog10()
                .is_some_and(|log| log as usize >= width) =>
        {
            out.push('+')
        }
        NumberStyle::SignedShortYear if value < 0 => out.push('-'),
        _ => {}
    }
    let shown = match number.form {
        NumberStyle::ShortYear | NumberStyle::SignedShortYear => value.abs() % 100,
        NumberStyle::Fraction => value / 10_i64.pow(9 - width as u32),
        _ => value,
    };
    push_number(out, shown, width);
}
