//! Java's patterns of dates, and its calendars.

pub mod simple;
pub mod zoned;
