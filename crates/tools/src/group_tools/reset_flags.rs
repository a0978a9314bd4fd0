//! The flags that choose the new offsets of a reset. [`super::target`] reads them.

use clap::Arg;

use crate::args::{file, flag, value};

/// Defines `--export` and all flags that choose the new offsets.
pub(crate) fn all() -> [Arg; 9] {
    [
        export(),
        to_earliest(),
        to_latest(),
        flag("to-current", "To the offset committed now"),
        to_offset(),
        shift_by(),
        to_datetime(),
        by_duration(),
        from_file(),
    ]
}

pub(crate) fn export() -> Arg {
    flag("export", "Print the new offsets as CSV, which --from-file reads")
}

pub(crate) fn to_earliest() -> Arg {
    flag("to-earliest", "To the first offset there is")
}

pub(crate) fn to_latest() -> Arg {
    flag("to-latest", "To the end")
}

pub(crate) fn to_offset() -> Arg {
    value("to-offset", "OFFSET", "To this offset")
}

pub(crate) fn shift_by() -> Arg {
    value("shift-by", "N", "By so many offsets forward, or back when negative")
}

pub(crate) fn to_datetime() -> Arg {
    value("to-datetime", "TIME", "To the first record since a moment").long_help(
        "To the first record since a moment: 2026-01-31T08:30:00.000, UTC unless it ends in an offset such as +02:00. \
         Seconds and their fraction may be left out, the time of day too; -2h is two hours ago",
    )
}

pub(crate) fn by_duration() -> Arg {
    value("by-duration", "DURATION", "To the first record since so long ago: P1DT2H3M4S")
}

pub(crate) fn from_file() -> Arg {
    file("from-file", "To the offsets in a CSV file: lines of TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET")
}
