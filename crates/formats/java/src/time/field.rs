//! The date and time fields of a format pattern, with their ranges, names and values.

use std::ops::RangeInclusive;

use super::calendar::{Calendar, week_start};
use super::text::eat_ignore_case;

const MAX_YEAR: i64 = 999_999_999;
pub(super) const DAY_NANOS: i64 = 86_400_000_000_000;
pub(super) const JULIAN_DAY_OF_EPOCH: i64 = 40_587;

/// A date or time field. Date fields are declared before time fields.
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
    /// The aligned week and weekday, for which week 1 starts on the first day of the month.
    AlignedWeek,
    AlignedDay,
    JulianDay,
    DayOfYear,
    Day,
    /// Monday is 1.
    IsoWeekday,
    /// Sunday is 1.
    Weekday,
    HalfDay,
    Hour,
    ClockHour,
    HourOfHalfDay,
    ClockHourOfHalfDay,
    Minute,
    Second,
    Milli,
    Nano,
    MilliOfDay,
    NanoOfDay,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum NameStyle {
    Short,
    Long,
    Narrow,
}

impl Field {
    pub(super) const COUNT: usize = Field::NanoOfDay as usize + 1;

    /// Maps a letter that means the same in `SimpleDateFormat` and `DateTimeFormatter`.
    pub(super) fn from_letter(letter: char) -> Option<Field> {
        Some(match letter {
            'G' => Field::Era,
            'y' => Field::YearOfEra,
            'Y' => Field::WeekYear,
            'M' | 'L' => Field::Month,
            'w' => Field::WeekOfYear,
            'W' => Field::WeekOfMonth,
            'D' => Field::DayOfYear,
            'd' => Field::Day,
            'E' => Field::Weekday,
            'a' => Field::HalfDay,
            'H' => Field::Hour,
            'k' => Field::ClockHour,
            'K' => Field::HourOfHalfDay,
            'h' => Field::ClockHourOfHalfDay,
            'm' => Field::Minute,
            's' => Field::Second,
            _ => return None,
        })
    }

    pub(super) fn is_date_field(self) -> bool {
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
            Field::AlignedDay | Field::IsoWeekday | Field::Weekday => 1..=7,
            Field::Hour | Field::ClockHour => 0..=24,
            Field::HourOfHalfDay => 0..=11,
            Field::ClockHourOfHalfDay => 0..=12,
            Field::Minute | Field::Second => 0..=59,
            Field::Milli => 0..=999,
            Field::Nano => 0..=999_999_999,
            Field::MilliOfDay => 0..=86_399_999,
            Field::NanoOfDay => 0..=DAY_NANOS - 1,
        }
    }

    /// Returns a value's name, such as a month name, or `None` if it is out of range.
    pub(super) fn name(self, value: i64, style: NameStyle) -> Option<&'static str> {
        let names: &[&str] = match (self, style) {
            (Field::Era, NameStyle::Short) => &["BC", "AD"],
            (Field::Era, _) => &["Before Christ", "Anno Domini"],
            (Field::Quarter, NameStyle::Short) => &["Q1", "Q2", "Q3", "Q4"],
            (Field::Quarter, _) => &["1st quarter", "2nd quarter", "3rd quarter", "4th quarter"],
            (Field::Month, _) => &[
                "January",
                "February",
                "March",
                "April",
                "May",
                "June",
                "July",
                "August",
                "September",
                "October",
                "November",
                "December",
            ],
            (Field::Weekday, _) => &[
                "Sunday",
                "Monday",
                "Tuesday",
                "Wednesday",
                "Thursday",
                "Friday",
                "Saturday",
            ],
            _ => &["AM", "PM"],
        };

        let name = names.get(usize::try_from(value - self.range().start()).ok()?)?;
        Some(match style {
            NameStyle::Short => name.get(..3).unwrap_or(name),
            NameStyle::Long => name,
            NameStyle::Narrow => &name[..1],
        })
    }

    /// Parses a name to its value, ignoring case. A short name is accepted for a long one.
    pub(super) fn read_name(self, rest: &mut &str, style: NameStyle) -> Option<i64> {
        let mut named = |style| {
            self.range().find(|value| {
                self.name(*value, style)
                    .and_then(|name| eat_ignore_case(rest, name))
                    .is_some()
            })
        };
        named(style).or_else(|| {
            if style == NameStyle::Long {
                named(NameStyle::Short)
            } else {
                None
            }
        })
    }

    /// Returns the value of this time field at `nanos` after midnight.
    pub(super) fn value_at_nanos(self, nanos: i64) -> i64 {
        let seconds = nanos / 1_000_000_000;
        let hour = seconds / 3600;
        match self {
            Field::HalfDay => hour / 12,
            Field::Hour => hour,
            Field::ClockHour => (hour + 23) % 24 + 1,
            Field::HourOfHalfDay => hour % 12,
            Field::ClockHourOfHalfDay => (hour + 11) % 12 + 1,
            Field::Minute => seconds / 60 % 60,
            Field::Second => seconds % 60,
            Field::Milli => nanos / 1_000_000 % 1000,
            Field::Nano => nanos % 1_000_000_000,
            Field::MilliOfDay => nanos / 1_000_000,
            _ => nanos,
        }
    }
}

/// An epoch day and the calendar used to interpret it.
#[derive(Clone, Copy)]
pub(super) struct Date {
    calendar: Calendar,
    days: i64,
    civil: (i64, i64, i64),
}

impl Date {
    pub(super) fn new(calendar: Calendar, days: i64) -> Date {
        Date {
            calendar,
            days,
            civil: calendar.civil(days),
        }
    }

    pub(super) fn get(&self, field: Field) -> i64 {
        let Date {
            calendar,
            days,
            civil: (year, month, day),
        } = *self;
        let week_year = || calendar.civil(week_start(days) + 6).0;

        // October 1582 lacks ten days, so this cannot be derived from the day of the month.
        let first_of_month = || calendar.epoch_day(year, month, 1);
        match field {
            Field::Era => i64::from(year > 0),
            Field::YearOfEra if year < 1 => 1 - year,
            Field::Year | Field::YearOfEra => year,
            Field::WeekYear => week_year(),
            Field::Quarter => (month + 2) / 3,
            Field::Month => month,
            Field::WeekOfYear => (days - calendar.first_week(week_year())) / 7 + 1,
            Field::WeekOfMonth => (days - week_start(first_of_month())) / 7 + 1,
            Field::AlignedWeek => (days - first_of_month()) / 7 + 1,
            Field::AlignedDay => (days - first_of_month()) % 7 + 1,
            Field::JulianDay => days + JULIAN_DAY_OF_EPOCH,
            Field::DayOfYear => days - calendar.epoch_day(year, 1, 1) + 1,
            // Weeks start on Sunday, but ISO weeks on Monday.
            Field::IsoWeekday => days - week_start(days - 1),
            Field::Weekday => days - week_start(days) + 1,
            _ => day,
        }
    }
}
