//! Parses `--partition` lists and `--offset` ranges.

use std::ops::RangeInclusive;

use ottla_cli::exit::Usage;

/// Returns whether the values of `--partition` are more than one number.
pub(super) fn is_list(texts: &[&str]) -> bool {
    // A leading minus belongs to a negative number, not to a range.
    let has_separator = |text: &&str| text.trim_start_matches('-').contains([',', '-', '.']);
    texts.len() > 1 || texts.iter().any(has_separator)
}

/// Parses lists such as `0,2,5-7`.
pub(super) fn parse_partitions(texts: &[&str]) -> Result<Vec<RangeInclusive<i32>>, Usage> {
    texts
        .iter()
        .flat_map(|text| text.split(','))
        .map(partition_range)
        .collect()
}

/// Parses a number, or a range that includes its end.
pub fn partition_range(text: &str) -> Result<RangeInclusive<i32>, Usage> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let number = |text: &str| {
        text.trim()
            .parse::<i32>()
            .ok()
            .filter(|number| *number >= 0)
    };

    match number(first).zip(number(last)) {
        Some((first, last)) if first <= last => Ok(first..=last),
        Some((first, last)) => Err(Usage(format!(
            "--partition {text} is backwards; write {last}-{first}"
        ))),
        None => Err(Usage(format!(
            "--partition takes numbers and ranges, as in 0,2,5-7, not '{text}'"
        ))),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OffsetRange {
    pub(super) start: Option<i64>,
    /// The exclusive end offset.
    pub(super) end: Option<i64>,
}

/// Parses an `--offset` range such as `100..200`. Returns `None` if it is not a range.
pub(super) fn parse_offset_range(text: &str) -> Result<Option<OffsetRange>, Usage> {
    let Some((start, end)) = text.split_once("..") else {
        return Ok(None);
    };

    let invalid = || {
        Usage(format!(
            "--offset takes a range as in 100..200, 100..=199, 100.. or ..200, not '{start}..{end}'"
        ))
    };
    let number = |text: &str| {
        text.trim()
            .parse::<i64>()
            .ok()
            .filter(|number| *number >= 0)
            .ok_or_else(invalid)
    };

    let range = OffsetRange {
        start: if start.is_empty() {
            None
        } else {
            Some(number(start)?)
        },
        end: match end.strip_prefix('=') {
            Some(last) => Some(number(last)?.saturating_add(1)),
            None if end.is_empty() && !start.is_empty() => None,
            None => Some(number(end)?),
        },
    };

    if range.end.is_some_and(|end| end <= range.start.unwrap_or(0)) {
        return Err(Usage(format!(
            "--offset {start}..{end} is empty; the start comes first, and the end is left out \
             unless you write ..="
        )));
    }
    Ok(Some(range))
}
