//! Interval parsing, formatting and arithmetic. Times are UTC, so a day is always 24 hours.

use std::fmt;

use bigdecimal::{BigDecimal, RoundingMode};
use ottla_java::time::calendar::{civil, epoch_day, month_length};
use ottla_sql_language::Value;
use ottla_sql_language::times::{DAY_US, SECOND_US};

use super::decimals::{self, nearest_integer};
use super::values::{integer, items};
use crate::function::{Failure, Outcome};

pub(crate) const MINUTE_US: i64 = 60 * SECOND_US;
pub(crate) const HOUR_US: i64 = 60 * MINUTE_US;
/// A 30-day month, used like in PostgreSQL for comparisons and fractional months.
pub(crate) const MONTH_US: i64 = 30 * DAY_US;

/// The maximum length of an interval string, which also bounds the numbers in it.
const MAX_TEXT_LEN: usize = 200;

const UNITS: &[(&[&str], Interval)] = &[
    (
        &["microsecond", "microseconds", "us", "usec", "usecs"],
        Interval::from_micros(1),
    ),
    (
        &["millisecond", "milliseconds", "ms", "msec", "msecs"],
        Interval::from_micros(1000),
    ),
    (
        &["second", "seconds", "s", "sec", "secs"],
        Interval::from_micros(SECOND_US),
    ),
    (
        &["minute", "minutes", "m", "min", "mins"],
        Interval::from_micros(MINUTE_US),
    ),
    (
        &["hour", "hours", "h", "hr", "hrs"],
        Interval::from_micros(HOUR_US),
    ),
    (&["day", "days", "d"], Interval::DAY),
    (&["week", "weeks", "w"], Interval::WEEK),
    (
        &["month", "months", "mon", "mons"],
        Interval::from_months(1),
    ),
    (&["quarter", "quarters", "qtr"], Interval::from_months(3)),
    (
        &["year", "years", "y", "yr", "yrs"],
        Interval::from_months(12),
    ),
    (&["decade", "decades"], Interval::from_months(120)),
    (&["century", "centuries"], Interval::from_months(1200)),
    (
        &["millennium", "millennia", "millenniums"],
        Interval::from_months(12_000),
    ),
];

/// Months and microseconds. Months fit in an INT, and negating either part cannot overflow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Interval {
    pub(crate) months: i64,
    pub(crate) micros: i64,
}

pub(crate) fn out_of_range() -> Failure {
    Failure::Fatal(
        "A time or an interval is out of range. Check the units of its operands.".to_owned(),
    )
}

/// Returns the microseconds since 1970 of a time of day on a date.
pub(crate) fn on_day(days: i64, time: i64) -> Outcome<i64> {
    days.checked_mul(DAY_US)
        .and_then(|midnight| midnight.checked_add(time))
        .ok_or_else(out_of_range)
}

impl Interval {
    pub(crate) const DAY: Interval = Interval::from_micros(DAY_US);
    pub(crate) const WEEK: Interval = Interval::from_micros(7 * DAY_US);

    pub(crate) const fn from_micros(micros: i64) -> Interval {
        Interval { months: 0, micros }
    }

    pub(crate) const fn from_months(months: i64) -> Interval {
        Interval { months, micros: 0 }
    }

    /// Range-checks both parts. `None` means that the caller's arithmetic overflowed.
    pub(crate) fn try_from_parts(months: Option<i64>, micros: Option<i64>) -> Outcome<Interval> {
        let months = months.filter(|months| months.unsigned_abs() <= i32::MAX as u64);
        months
            .zip(micros.filter(|micros| *micros != i64::MIN))
            .map(|(months, micros)| Interval { months, micros })
            .ok_or_else(out_of_range)
    }

    pub(crate) fn from_value(value: &Value) -> Interval {
        let part = |index: usize| items(value).get(index).map_or(0, integer);
        Interval {
            months: part(0),
            micros: part(1),
        }
    }

    /// Returns the length of a unit such as `DAY` or `hours`.
    pub(crate) fn unit(name: &str) -> Option<Interval> {
        UNITS
            .iter()
            .find(|(names, _)| names.iter().any(|known| known.eq_ignore_ascii_case(name)))
            .map(|(_, length)| *length)
    }

    /// Returns the total length in microseconds, for comparisons.
    pub(crate) fn length(self) -> i64 {
        self.months
            .saturating_mul(MONTH_US)
            .saturating_add(self.micros)
    }

    pub(crate) fn negated(self) -> Interval {
        Interval {
            months: self.months.saturating_neg(),
            micros: self.micros.saturating_neg(),
        }
    }

    pub(crate) fn plus(self, other: Interval) -> Outcome<Interval> {
        Interval::try_from_parts(
            self.months.checked_add(other.months),
            self.micros.checked_add(other.micros),
        )
    }

    pub(crate) fn times(self, factor: &Value) -> Outcome<Interval> {
        if let Some(factor) = factor.as_i64() {
            return Interval::try_from_parts(
                self.months.checked_mul(factor),
                self.micros.checked_mul(factor),
            );
        }
        let factor = decimals::exact(factor)?;
        self.scaled(&|part| Ok(part * &*factor))
    }

    /// Multiplies or divides both parts. A fraction of a month becomes days.
    pub(super) fn scaled(
        self,
        scale: &dyn Fn(&BigDecimal) -> Outcome<BigDecimal>,
    ) -> Outcome<Interval> {
        let months = scale(&self.months.into())?;
        let whole_months = months.with_scale_round(0, RoundingMode::Down);
        let micros =
            scale(&self.micros.into())? + (&months - &whole_months) * BigDecimal::from(MONTH_US);
        Interval::try_from_parts(nearest_integer(&whole_months), nearest_integer(&micros))
    }

    /// Adds the months first, clamping the day to the end of the month.
    pub(crate) fn added_to(self, mut micros: i64) -> Outcome<i64> {
        if self.months != 0 {
            let (year, month, day) = civil(micros.div_euclid(DAY_US));
            let month = month + self.months;
            let days = epoch_day(year, month, day.min(month_length(year, month)));
            micros = on_day(days, micros.rem_euclid(DAY_US))?;
        }
        micros.checked_add(self.micros).ok_or_else(out_of_range)
    }

    /// Reads `1 day 2.5 hours`, `3 days 04:05:06`, `2 months ago` or `P1DT2H`. A bare number is
    /// seconds.
    pub(crate) fn parse(text: &str) -> Option<Interval> {
        let text = (text.len() <= MAX_TEXT_LEN).then(|| text.trim().to_ascii_lowercase())?;
        if let Some(period) = text.strip_prefix('p').filter(|period| !period.is_empty()) {
            let (date, time) = period.split_once('t').unwrap_or((period, ""));
            return Interval::parse_terms(&format!("{} {time}", date.replace('m', "mon")));
        }
        match text.strip_suffix(" ago") {
            Some(terms) => Interval::parse_terms(terms).map(Interval::negated),
            None => Interval::parse_terms(&text),
        }
    }

    /// Sums terms such as `1 day 04:05`. A final number without a unit is seconds.
    fn parse_terms(text: &str) -> Option<Interval> {
        let mut rest = text.trim_start();
        let mut sum = Interval::default();
        loop {
            let (amount, after) = split_while(rest, |character| {
                character.is_ascii_digit() || "+-.:".contains(character)
            });
            let (unit, after) = split_while(after, |character| character.is_ascii_alphabetic());
            let term = match unit {
                "" if amount.contains(':') => Interval::parse_clock_time(amount)?,
                "" if after.is_empty() => {
                    Interval::from_micros(SECOND_US).multiply_by_literal(amount)?
                }
                _ => Interval::unit(unit)?.multiply_by_literal(amount)?,
            };
            (rest, sum) = (after, sum.plus(term).ok()?);
            if rest.is_empty() {
                return Some(sum);
            }
        }
    }

    fn multiply_by_literal(self, amount: &str) -> Option<Interval> {
        self.times(&decimals::parse(amount)?.into()).ok()
    }

    /// Reads `-04:05` or `04:05:06.789`.
    fn parse_clock_time(text: &str) -> Option<Interval> {
        let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
        let mut units = [HOUR_US, MINUTE_US, SECOND_US].into_iter();
        let mut sum = Interval::default();
        for amount in unsigned.split(':') {
            let unit = units.next().filter(|unit| {
                !amount.contains(['+', '-']) && (*unit == SECOND_US || !amount.contains('.'))
            })?;
            sum = sum
                .plus(Interval::from_micros(unit).multiply_by_literal(amount)?)
                .ok()?;
        }
        Some(if text.starts_with('-') {
            sum.negated()
        } else {
            sum
        })
    }
}

/// Splits off the prefix matching `test`, and trims leading whitespace from the rest.
fn split_while(text: &str, test: fn(char) -> bool) -> (&str, &str) {
    let (front, rest) = text.split_at(
        text.find(|character| !test(character))
            .unwrap_or(text.len()),
    );
    (front, rest.trim_start())
}

impl From<Interval> for Value {
    fn from(interval: Interval) -> Value {
        Value::structure([interval.months.into(), interval.micros.into()])
    }
}

/// Prints as PostgreSQL does: `1 year 2 mons 3 days 04:05:06.7`.
impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        let mut follows_negative = false;
        for (amount, unit) in [
            (self.months / 12, "year"),
            (self.months % 12, "mon"),
            (self.micros / DAY_US, "day"),
        ] {
            if amount != 0 {
                let sign = if follows_negative && amount > 0 {
                    "+"
                } else {
                    ""
                };
                let plural = if amount == 1 { "" } else { "s" };
                write!(f, "{separator}{sign}{amount} {unit}{plural}")?;
                separator = " ";
                follows_negative = amount < 0;
            }
        }

        let clock = self.micros % DAY_US;
        if clock == 0 && !separator.is_empty() {
            return Ok(());
        }

        let sign = match (clock < 0, follows_negative) {
            (true, _) => "-",
            (false, true) => "+",
            (false, false) => "",
        };
        let micros = clock.abs();
        let fraction = format!(".{:06}", micros % SECOND_US);
        let fraction = fraction.trim_end_matches(['0', '.']);
        write!(
            f,
            "{separator}{sign}{:02}:{:02}:{:02}{fraction}",
            micros / HOUR_US,
            micros / MINUTE_US % 60,
            micros / SECOND_US % 60
        )
    }
}
