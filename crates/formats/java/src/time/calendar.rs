//! Converts between epoch days and years, months and weeks. Year 0 is 1 BC.
//!
//! jiff is not used because it only supports years up to 9999, and records can exceed that.

use super::text::push_number;

pub const DAY_MS: i64 = 86_400_000;
/// 15 October 1582, the first day of the Gregorian calendar.
pub(super) const GREGORIAN_START_DAY: i64 = -141_427;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Calendar {
    /// Gregorian for all years, as in `java.time`.
    Iso,
    Julian,
    /// Julian before the cutover, as in `GregorianCalendar`.
    Historical,
}

impl Calendar {
    /// Converts epoch days to year, month and day.
    pub(super) fn civil(self, days: i64) -> (i64, i64, i64) {
        // Count from 1 March of year 0, so that a leap day ends its year. 400 Gregorian years have
        // 146,097 days, four years have 1461, and five months from March have 153.
        let (centuries, days) = if self.is_gregorian(days) {
            let quarters = 4 * (days + 719_468) + 3;
            (
                quarters.div_euclid(146_097),
                quarters.rem_euclid(146_097) / 4,
            )
        } else {
            (0, days + 719_470)
        };
        let year = centuries * 100 + (4 * days + 3).div_euclid(1461);
        let day = (4 * days + 3).rem_euclid(1461) / 4;
        let month = (5 * day + 2) / 153;
        (
            year + i64::from(month >= 10),
            (month + 2) % 12 + 1,
            day - (153 * month + 2) / 5 + 1,
        )
    }

    /// Returns days since 1970. Years are counted from March, so that the leap day comes last.
    pub(super) fn epoch_day(self, year: i64, month: i64, day: i64) -> i64 {
        let year = year + (month - 3).div_euclid(12);
        let month = (month - 3).rem_euclid(12);
        let common = year * 365 + year.div_euclid(4) + (153 * month + 2) / 5 + day - 1;
        let gregorian = common - year.div_euclid(100) + year.div_euclid(400) - 719_468;
        if self.is_gregorian(gregorian) {
            gregorian
        } else {
            common - 719_470
        }
    }

    /// Returns the first day of week 1 under US rules: the Sunday on or before 1 January.
    pub(super) fn first_week(self, year: i64) -> i64 {
        week_start(self.epoch_day(year, 1, 1))
    }

    fn is_gregorian(self, days: i64) -> bool {
        self == Calendar::Iso || self == Calendar::Historical && days >= GREGORIAN_START_DAY
    }
}

/// Converts an epoch day to a year, month and day.
pub fn civil(days: i64) -> (i64, i64, i64) {
    Calendar::Iso.civil(days)
}

/// Returns the days since 1970. A month or a day that is out of range carries over.
pub fn epoch_day(year: i64, month: i64, day: i64) -> i64 {
    Calendar::Iso.epoch_day(year, month, day)
}

pub fn month_length(year: i64, month: i64) -> i64 {
    epoch_day(year, month + 1, 1) - epoch_day(year, month, 1)
}

/// Returns the Sunday on or before the given epoch day.
pub(super) fn week_start(days: i64) -> i64 {
    days - (days + 4).rem_euclid(7)
}

/// Prints days since 1970 as `LocalDate.toString` does: `2026-03-07`, or `+12026-03-07`.
pub fn format_date(days: i64) -> String {
    let (year, month, day) = civil(days);
    // Reserve extra capacity, because most callers append a time.
    let mut text = String::with_capacity(32);
    if year > 9999 {
        text.push('+');
    }
    push_number(&mut text, year, 4);
    for number in [month, day] {
        text.push('-');
        push_number(&mut text, number, 2);
    }
    text
}

/// Prints the time of day as `14:30:00.000`.
pub fn format_time(ms: i64) -> String {
    let ms = ms.rem_euclid(DAY_MS);
    format!(
        "{:02}:{:02}:{:02}.{:03}",
        ms / 3_600_000,
        ms / 60_000 % 60,
        ms / 1000 % 60,
        ms % 1000
    )
}

/// Prints milliseconds since 1970 as `2026-03-07T14:30:00.000`.
pub fn format_timestamp(ms: i64) -> String {
    format!("{}T{}", format_date(ms.div_euclid(DAY_MS)), format_time(ms))
}
