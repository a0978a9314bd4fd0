//! Dates and times as `java.time` has them: the Gregorian calendar for all years, zones, and the
//! patterns of `DateTimeFormatter`.

pub(crate) mod calendar;
pub(crate) mod iso;
pub(crate) mod parse;
pub(crate) mod pattern;
pub(crate) mod print;
pub(crate) mod zone;
