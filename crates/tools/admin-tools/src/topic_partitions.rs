//! Parses a topic with some of its partitions: `orders:0,2`.
//!
//! Source: `OffsetsUtils.parseTopicPartitionsToReset`.

use ottla_cli::exit::Usage;
use ottla_operations::groups::partitions::Topics;
use ottla_operations::topics::partitions::Partitions;
use ottla_wire::common::topic_partition::TopicPartition;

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
    // Kafka reads `-3` as a partition, although it looks like a range without a start.
    match parse_as_kafka(argument) {
        result if is_like_kafka => return result,
        Ok(listed) if listed.iter().all(|one| one.partition >= 0) => return Ok(listed),
        _ => {}
    }

    let usage = Usage(format!(
        "'{argument}' is not TOPIC or TOPIC:PARTITION,..., as in orders:0,1"
    ));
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
    fn ranges_include_their_last_number() {
        assert_eq!(
            parse_to_strings("t:0-1,5", false),
            Ok(vec!["t-0".into(), "t-1".into(), "t-5".into()])
        );

        for wrong in [
            "t",
            "t:",
            "t:3-2",
            "t:-3",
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
    }
}
