//! Parses partitions as users write them: `orders:0,2`, `0-3`, `5-`.
//!
//! The end of a range is exclusive: `0-3` means 0, 1 and 2. Kafka's `kafka-get-offsets` has the
//! same rule. Sources: `GetOffsetShell.parseRuleSpec`, `OffsetsUtils.parseTopicPartitionsToReset`.

use std::ops::Range;

use ottla_cli::exit::Usage;
use ottla_operations::groups::partitions::Topics;
use ottla_wire::common::topic_partition::TopicPartition;

/// The maximum range length. No topic has this many partitions, so a longer range is a typo.
const RANGE_LIMIT: usize = 1_000_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Partitions(Vec<Range<i32>>);

impl Partitions {
    pub(crate) fn all() -> Partitions {
        Partitions::from(0..i32::MAX)
    }

    /// Parses a comma-separated list of numbers and ranges. Returns `None` if an item is neither.
    pub(crate) fn parse(text: &str) -> Option<Partitions> {
        let part = |part: &str| {
            parse_range(part.trim()).filter(|range| !part.trim().is_empty() && !range.is_empty())
        };
        text.trim_end_matches(',')
            .split(',')
            .map(part)
            .collect::<Option<_>>()
            .map(Partitions)
    }

    pub(crate) fn contains(&self, partition: i32) -> bool {
        self.0.iter().any(|range| range.contains(&partition))
    }

    /// Returns the first selected partition that a topic with `count` partitions does not have.
    pub(crate) fn first_missing(&self, count: i32) -> Option<i32> {
        let is_missing = |range: &&Range<i32>| match range.end {
            i32::MAX => range.start >= count.max(1),
            end => end > count,
        };
        let missing = self.0.iter().filter(is_missing);
        missing.map(|range| range.start.max(count)).min()
    }

    /// Expands the set to a list. Returns `None` if a range is open-ended or too long.
    fn numbers(&self) -> Option<Vec<i32>> {
        let are_few = self.0.iter().map(|range| range.len()).sum::<usize>() < RANGE_LIMIT;
        are_few.then(|| self.0.iter().cloned().flatten().collect())
    }
}

impl From<Range<i32>> for Partitions {
    fn from(range: Range<i32>) -> Partitions {
        Partitions(Vec::from([range]))
    }
}

/// Parses `3`, `0-3`, `5-`, `-3`, or an empty string for all. The end of a range is exclusive.
pub(crate) fn parse_range(text: &str) -> Option<Range<i32>> {
    // Java would accept a sign here, but Kafka's regular expression does not.
    let number = |text: &str| {
        if text.bytes().all(|byte| byte.is_ascii_digit()) {
            text.parse::<i32>().ok()
        } else {
            None
        }
    };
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

/// Parses arguments of the form `TOPIC` or `TOPIC:PARTITIONS`.
pub fn parse_topics(arguments: &[&str], is_like_kafka: bool) -> Result<Topics, Usage> {
    let mut topics = Topics::default();
    for argument in arguments {
        if argument.contains(':') {
            topics
                .partitions
                .extend(topic_partitions(argument, is_like_kafka)?);
        } else {
            topics.whole.push((*argument).to_owned());
        }
    }
    Ok(topics)
}

/// Parses `TOPIC:0,2`, and also `TOPIC:0-3`, which Kafka's tool does not support.
fn topic_partitions(argument: &str, is_like_kafka: bool) -> Result<Vec<TopicPartition>, Usage> {
    let kafka_message = match parse_as_kafka(argument) {
        Ok(partitions) => return Ok(partitions),
        Err(error) => error.0,
    };
    let usage = Usage(format!(
        "'{argument}' is not TOPIC or TOPIC:PARTITION,..., as in orders:0,1"
    ));
    if is_like_kafka {
        return Err(Usage(kafka_message));
    }
    let (topic, partitions) = argument.split_once(':').ok_or_else(|| usage.clone())?;
    let numbers = Partitions::parse(partitions).and_then(|partitions| partitions.numbers());
    Ok(numbers
        .ok_or(usage)?
        .into_iter()
        .map(|number| TopicPartition::new(topic, number))
        .collect())
}

/// Like [`topic_partitions`], but without ranges and with Kafka's error messages.
fn parse_as_kafka(argument: &str) -> Result<Vec<TopicPartition>, Usage> {
    let parts: Vec<&str> = argument.trim_end_matches(':').split(':').collect();
    let [topic, partitions] = parts[..] else {
        return Err(Usage(format!(
            "Invalid topic arg '{argument}', expected topic name and partitions"
        )));
    };
    partitions
        .trim_end_matches(',')
        .split(',')
        .map(|partition| match partition.parse() {
            Ok(number) => Ok(TopicPartition::new(topic, number)),
            Err(_) => Err(Usage(format!(
                "Invalid partition '{partition}' specified in topic arg '{argument}''"
            ))),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_to_strings(argument: &str, is_compat: bool) -> Result<Vec<String>, String> {
        let partitions = topic_partitions(argument, is_compat).map_err(|error| error.0)?;
        Ok(partitions.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn partitions_of_a_topic_are_listed_after_a_colon() {
        for is_compat in [false, true] {
            assert_eq!(
                parse_to_strings("t:0,2", is_compat),
                Ok(vec!["t-0".into(), "t-2".into()])
            );
        }
        assert_eq!(
            parse_to_strings("t:x", true),
            Err("Invalid partition 'x' specified in topic arg 't:x''".into())
        );
        assert_eq!(
            parse_to_strings("a:b:c", true),
            Err("Invalid topic arg 'a:b:c', expected topic name and partitions".into())
        );
        assert!(parse_to_strings("t:", true).is_err());
        assert!(parse_to_strings("t:0-2", true).is_err());
    }

    #[test]
    fn ranges_end_before_their_last_number() {
        assert_eq!(
            parse_to_strings("t:0-2,5", false),
            Ok(vec!["t-0".into(), "t-1".into(), "t-5".into()])
        );

        for wrong in [
            "t",
            "t:",
            "t:3-3",
            "t:3-",
            "t:0-2147483647",
            "t:a",
            "t:1,,2",
        ] {
            assert_eq!(
                parse_to_strings(wrong, false),
                Err(format!(
                    "'{wrong}' is not TOPIC or TOPIC:PARTITION,..., as in orders:0,1"
                ))
            );
        }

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
    fn numbers_beyond_the_last_partition_are_found() {
        let missing = |text| Partitions::parse(text).unwrap().first_missing(3);
        assert_eq!(
            (missing("0,2"), missing("0-3"), missing("1-"), missing("-9")),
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
