//! Days since 1970, and their years, months and weeks.

pub(crate) use ottla_java::time::simple::DAY_MS;

pub(crate) const MAX_YEAR: i64 = 999_999_999;

/// Returns the year, month and day.
pub(crate) fn civil(days: i64) -> (i64, i64, i64) {
    ottla_java::time::simple::civil(days, false)
}

/// The sums count years from March, so that a leap day is last.
pub(crate) fn epoch_day(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = (year + (month - 3).div_euclid(12), (month - 3).rem_euclid(12));
    year * 365 + year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400) + (153 * month + 2) / 5 + day - 719_469
}

pub(crate) fn month_length(year: i64, month: i64) -> i64 {
    epoch_day(year, month + 1, 1) - epoch_day(year, month, 1)
}

/// Returns the days since the last Sunday.
pub(crate) fn since_sunday(days: i64) -> i64 {
    (days + 4).rem_euclid(7)
}

/// Returns the Sunday that begins the week of 1 January, which is the first week in America.
pub(crate) fn first_week(year: i64) -> i64 {
    let first = epoch_day(year, 1, 1);
    first - since_sunday(first)
}

/// Returns the year to which the week of a day belongs.
pub(crate) fn week_year(days: i64) -> i64 {
    civil(days - since_sunday(days) + 6).0
}
