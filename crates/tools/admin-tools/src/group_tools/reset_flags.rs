//! Defines the flags that select a reset's target offsets. [`super::arguments`] parses them.

use clap::Arg;
use ottla_cli::args::{file, flag, value};

/// Defines `--export` and all flags that choose the new offsets.
pub(crate) fn all() -> [Arg; 10] {
    [
        export(),
        to_earliest(),
        to_latest(),
        flag("to-current", "Keep the committed offsets"),
        to_offset(),
        shift_by(),
        to_datetime(),
        by_duration(),
        from_file(),
        ottla_cli::args::encoding("the CSV file"),
    ]
}

/// Defines `--dry-run` and `--execute` for the share and streams groups tools.
pub(crate) fn dry_run_and_execute() -> [Arg; 2] {
    [
        flag("dry-run", "Preview the changes without applying them"),
        flag("execute", "Apply the reset"),
    ]
}

pub(crate) fn export() -> Arg {
    flag("export", "Print the new offsets as CSV for --from-file")
}

pub(crate) fn to_earliest() -> Arg {
    flag("to-earliest", "Reset to the earliest offset")
}

pub(crate) fn to_latest() -> Arg {
    flag("to-latest", "Reset to the latest offset")
}

pub(crate) fn to_offset() -> Arg {
    value("to-offset", "OFFSET", "Reset to this offset")
}

pub(crate) fn shift_by() -> Arg {
    value("shift-by", "N", "Move by N offsets; a negative N rewinds")
}

pub(crate) fn to_datetime() -> Arg {
    value(
        "to-datetime",
        "TIME",
        "Reset to the first record since this time",
    )
    .long_help(
        "Reset to the first record at or after this time, such as 2026-01-31, 2026-01-31T08:30 or \
         -2h (two hours ago). A date is in UTC unless it ends with an offset such as +02:00, while \
         09:00 and yesterday are local",
    )
}

pub(crate) fn by_duration() -> Arg {
    value(
        "by-duration",
        "DURATION",
        "Reset to this long ago, such as 2h or PT2H",
    )
}

pub(crate) fn from_file() -> Arg {
    file("from-file", "Reset to the offsets in a CSV file").long_help(
        "Reset to the offsets in a CSV file with lines of TOPIC,PARTITION,OFFSET or \
         GROUP,TOPIC,PARTITION,OFFSET. With --all-groups, it resets all groups in the file, also \
         those that do not exist yet",
    )
}
