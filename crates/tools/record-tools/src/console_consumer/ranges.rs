//! Parses `--partition` lists and `--offset` ranges.

use std::ops::RangeInclusive;

use ottla_cli::args::Options;
use ottla_cli::exit::Usage;

use super::mode::Mode;

/// Returns the partitions that `--partition` lists, as in `0,2,5-7`. Kafka's tool takes one number.
pub(super) fn parse_partitions(
    options: &Options,
    mode: Mode,
) -> Result<Option<Vec<RangeInclusive<i32>>>, Usage> {
    let texts = options.values("partition");
    // A leading minus belongs to a negative number, not to a range.
    let has_separator = |text: &&str| text.trim_start_matches('-').contains([',', '-', '.']);
    let is_list = texts.len() > 1 || texts.iter().any(has_separator);
    if mode.kafka_syntax || !is_list {
        let partition = options.parsed("partition")?;
        let range = partition.map(|partition| partition..=partition);
        return Ok(range.map(|range| vec![range]));
    }

    texts
        .iter()
        .flat_map(|text| text.split(','))
        .map(partition_range)
        .collect::<Result<_, _>>()
        .map(Some)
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
pub(super) fn parse_offset_range(
    options: &Options,
    mode: Mode,
) -> Result<Option<OffsetRange>, Usage> {
    let bounds = options
        .value("offset")?
        .and_then(|text| text.split_once(".."));
    let Some((start, end)) = bounds.filter(|_| !mode.kafka_syntax) else {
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
