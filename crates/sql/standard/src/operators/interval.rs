//! Interval parsing, formatting and arithmetic. Times are UTC, so a day is always 24 hours.

use std::fmt;

use bigdecimal::{BigDecimal, RoundingMode};
use ottla_java::time::calendar::{DAY_MS, civil, epoch_day, month_length};
use ottla_sql_language::Value;

use super::decimals::{self, nearest_integer};
use super::values::{integer, items};
use crate::function::{Failure, Outcome};

pub(crate) const MINUTE_MS: i64 = 60_000;
pub(crate) const HOUR_MS: i64 = 3_600_000;
/// A 30-day month, used like in PostgreSQL for comparisons and fractional months.
pub(crate) const MONTH_MS: i64 = 30 * DAY_MS;

/// The maximum length of an interval string, which also bounds the numbers in it.
const MAX_TEXT_LEN: usize = 200;

const UNITS: &[(&[&str], Interval)] = &[
    (
        &["millisecond", "milliseconds", "ms", "msec", "msecs"],
        Interval::from_ms(1),
    ),
    (
        &["second", "seconds", "s", "sec", "secs"],
        Interval::from_ms(1000),
    ),
    (
        &["minute", "minutes", "m", "min", "mins"],
        Interval::from_ms(MINUTE_MS),
    ),
    (
        &["hour", "hours", "h", "hr", "hrs"],
        Interval::from_ms(HOUR_MS),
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

/// Months and milliseconds. Months fit in an INT, and negating either part cannot overflow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Interval {
    pub(crate) months: i64,
    pub(crate) ms: i64,
}

pub(crate) fn out_of_range() -> Failure {
    Failure::Fatal(
        "A time or an interval is out of range. Check the units of its operands.".to_owned(),
    )
}

impl Interval {
    pub(crate) const DAY: Interval = Interval::from_ms(DAY_MS);
    pub(crate) const WEEK: Interval = Interval::from_ms(7 * DAY_MS);

    pub(crate) const fn from_ms(ms: i64) -> Interval {
        Interval { months: 0, ms }
    }

    pub(crate) const fn from_months(months: i64) -> Interval {
        Interval { months, ms: 0 }
    }

    /// Range-checks both parts. `None` means that the caller's arithmetic overflowed.
    pub(crate) fn try_from_parts(months: Option<i64>, ms: Option<i64>) -> Outcome<Interval> {
        let months = months.filter(|months| months.unsigned_abs() <= i32::MAX as u64);
        months
            .zip(ms.filter(|ms| *ms != i64::MIN))
            .map(|(months, ms)| Interval { months, ms })
            .ok_or_else(out_of_range)
    }

    pub(crate) fn from_value(value: &Value) -> Interval {
        let part = |index: usize| items(value).get(index).map_or(0, integer);
        Interval {
            months: part(0),
            ms: part(1),
        }
    }

    /// Returns the length of a unit such as `DAY` or `hours`.
    pub(crate) fn unit(name: &str) -> Option<Interval> {
        UNITS
            .iter()
            .find(|(names, _)| names.iter().any(|known| known.eq_ignore_ascii_case(name)))
            .map(|(_, length)| *length)
    }

    /// Returns the total length in milliseconds, for comparisons.
    pub(crate) fn length(self) -> i64 {
        self.months.saturating_mul(MONTH_MS).saturating_add(self.ms)
    }

    pub(crate) fn negated(self) -> Interval {
        Interval {
            months: self.months.saturating_neg(),
            ms: self.ms.saturating_neg(),
        }
    }

    pub(crate) fn plus(self, other: Interval) -> Outcome<Interval> {
        Interval::try_from_parts(
            self.months.checked_add(other.months),
            self.ms.checked_add(other.ms),
        )
    }

    pub(crate) fn times(self, factor: &Value) -> Outcome<Interval> {
        if let Some(factor) = factor.as_i64() {
            return Interval::try_from_parts(
                self.months.checked_mul(factor),
                self.ms.checked_mul(factor),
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
        let ms = scale(&self.ms.into())? + (&months - &whole_months) * BigDecimal::from(MONTH_MS);
        Interval::try_from_parts(nearest_integer(&whole_months), nearest_integer(&ms))
    }

    /// Adds the months first, clamping the day to the end of the month.
    pub(crate) fn added_to(self, mut ms: i64) -> Outcome<i64> {
        if self.months != 0 {
            let (year, month, day) = civil(ms.div_euclid(DAY_MS));
            let month = month + self.months;
            let days = epoch_day(year, month, day.min(month_length(year, month)));
            ms = days
                .checked_mul(DAY_MS)
                .and_then(|midnight| midnight.checked_add(ms.rem_euclid(DAY_MS)))
                .ok_or_else(out_of_range)?;
        }
        ms.checked_add(self.ms).ok_or_else(out_of_range)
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

    fn parse_terms(text: &str) -> Option<Interval> {
        let (mut rest, mut sum) = (text.trim_start(), Interval::default());
        loop {
            let (amount, after) = split_while(rest, |character| {
                character.is_ascii_digit() || "+-.:".contains(character)
            });
            let (unit, after) = split_while(after, |character| character.is_ascii_alphabetic());
            let term = match unit {
                "" if amount.contains(':') => Interval::parse_clock_time(amount)?,
                "" if after.is_empty() => Interval::from_ms(1000).multiply_by_literal(amount)?,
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
        let (mut units, mut sum) = ([HOUR_MS, MINUTE_MS, 1000].into_iter(), Interval::default());
        for amount in unsigned.split(':') {
            let unit = units.next().filter(|unit| {
                !amount.contains(['+', '-']) && (*unit == 1000 || !amount.contains('.'))
            })?;
            sum = sum
                .plus(Interval::from_ms(unit).multiply_by_literal(amount)?)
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
        Value::structure([interval.months.into(), interval.ms.into()])
    }
}

/// Prints as PostgreSQL does: `1 year 2 mons 3 days 04:05:06.7`.
impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut separator, mut follows_negative) = ("", false);
        for (amount, unit) in [
            (self.months / 12, "year"),
            (self.months % 12, "mon"),
            (self.ms / DAY_MS, "day"),
        ] {
            if amount != 0 {
                let (sign, plural) = (
                    if follows_negative && amount > 0 {
                        "+"
                    } else {
                        ""
                    },
                    if amount == 1 { "" } else { "s" },
                );
                write!(f, "{separator}{sign}{amount} {unit}{plural}")?;
                (separator, follows_negative) = (" ", amount < 0);
            }
        }
        let clock = self.ms % DAY_MS;
        if clock == 0 && !separator.is_empty() {
            return Ok(());
        }
        let sign = match (clock < 0, follows_negative) {
            (true, _) => "-",
            (false, true) => "+",
            (false, false) => "",
        };
        let ms = clock.abs();
        let fraction = format!(".{:03}", ms % 1000);
        let fraction = fraction.trim_end_matches(['0', '.']);
        write!(
            f,
            "{separator}{sign}{:02}:{:02}:{:02}{fraction}",
            ms / HOUR_MS,
            ms / MINUTE_MS % 60,
            ms / 1000 % 60
        )
    }
}
