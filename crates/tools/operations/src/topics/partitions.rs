//! Sets of partition numbers as users write them: `0,2`, `0-3`, `5-`.
//!
//! A range includes its end. Only `--topic-partitions` of `kafka-get-offsets` excludes it, as in
//! Kafka. Source: `GetOffsetShell.parseRuleSpec`.

use std::ops::Range;

/// The maximum range length. No topic has this many partitions, so a longer range is a typo.
const RANGE_LIMIT: usize = 1_000_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partitions(Vec<Range<i32>>);

impl Partitions {
    pub fn all() -> Partitions {
        Partitions::from(0..i32::MAX)
    }

    /// Parses a comma-separated list of numbers and ranges. Returns `None` if an item is neither.
    pub fn parse(text: &str) -> Option<Partitions> {
        let part = |part: &str| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let end = match last.trim() {
                "" => i32::MAX,
                last => number(last)?.saturating_add(1),
            };
            Some(number(first.trim())?..end).filter(|range| !range.is_empty())
        };
        text.trim_end_matches(',')
            .split(',')
            .map(part)
            .collect::<Option<_>>()
            .map(Partitions)
    }

    pub fn contains(&self, partition: i32) -> bool {
        self.0.iter().any(|range| range.contains(&partition))
    }

    /// Returns the first selected partition that a topic with `count` partitions does not have.
    pub fn first_missing(&self, count: i32) -> Option<i32> {
        let is_missing = |range: &&Range<i32>| match range.end {
            i32::MAX => range.start >= count.max(1),
            end => end > count,
        };
        let missing = self.0.iter().filter(is_missing);
        missing.map(|range| range.start.max(count)).min()
    }

    /// Expands the set to a list. Returns `None` if a range is open-ended or too long.
    pub fn numbers(&self) -> Option<Vec<i32>> {
        let are_few = self.0.iter().map(|range| range.len()).sum::<usize>() < RANGE_LIMIT;
        are_few.then(|| self.0.iter().cloned().flatten().collect())
    }
}

impl From<Range<i32>> for Partitions {
    fn from(range: Range<i32>) -> Partitions {
        Partitions(Vec::from([range]))
    }
}

/// Java would accept a sign, but Kafka's regular expression does not.
fn number(text: &str) -> Option<i32> {
    let has_only_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| has_only_digits)
}

/// Parses Kafka's `3`, `0-3`, `5-`, `-3`, or an empty string for all. A range excludes its end.
pub fn parse_range(text: &str) -> Option<Range<i32>> {
    let number_or = |text: &str, default| {
        if text.is_empty() {
            Some(default)
        } else {
            number(text)
        }
    };
    match text.split_once('-') {
        Some((start, end)) => Some(number_or(start, 0)?..number_or(end, i32::MAX)?),
        None if text.is_empty() => Some(0..i32::MAX),
        None => number(text).map(|only| only..only.saturating_add(1)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafkas_range_may_be_open_at_either_end() {
        assert_eq!(
            (parse_range("3"), parse_range("0-3"), parse_range("5-")),
            (Some(3..4), Some(0..3), Some(5..i32::MAX))
        );
        assert_eq!(
            (parse_range("-3"), parse_range(""), parse_range("-")),
            (Some(0..3), Some(0..i32::MAX), Some(0..i32::MAX))
        );
        assert_eq!(
            (
                parse_range("a"),
                parse_range("1-2-3"),
                parse_range("99999999999")
            ),
            (None, None, None)
        );
    }

    #[test]
    fn a_range_includes_its_end_and_needs_a_start() {
        let numbers = |text| Partitions::parse(text)?.numbers();
        assert_eq!(numbers("0-2, 4-4,7"), Some(vec![0, 1, 2, 4, 7]));

        for wrong in ["-3", "-", "", "2-1", "1-2-3", "1,,2"] {
            assert_eq!(Partitions::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn numbers_beyond_the_last_partition_are_found() {
        let missing = |text| Partitions::parse(text).unwrap().first_missing(3);
        assert_eq!(
            (
                missing("0,2"),
                missing("0-2"),
                missing("1-"),
                missing("0-3")
            ),
            (None, None, None, Some(3))
        );
        assert_eq!(
            (
                missing("7,4"),
                missing("5-"),
                Partitions::all().first_missing(0)
            ),
            (Some(4), Some(5), None)
        );
    }
}
