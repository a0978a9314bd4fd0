//! Parses the `kafka-delete-records` request from a JSON file or from flags.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli::args::{Options, join_names};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_cli::time;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::topic_partition::TopicPartition;

use crate::json_file::{self, Node};
use crate::topic_partitions::Partitions;

/// The offset that means the end of a partition.
pub(super) const END_OFFSET: i64 = -1;

/// The point before which all records are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cutoff {
    /// An explicit offset. [`END_OFFSET`] deletes all records.
    Offset(i64),
    /// The first record at or after this time, in milliseconds since 1970.
    Time(i64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    File(BTreeMap<TopicPartition, i64>),
    Flags {
        topics: Vec<(String, Partitions)>,
        /// The pattern of `--include`, which only `ottla topics purge` has, and its partitions.
        include: Option<(String, Partitions)>,
        before: Cutoff,
    },
}

const CUTOFF_FLAGS: [&str; 3] = ["before-offset", "before-time", "all"];

impl Request {
    pub(super) fn read(session: &mut Session, options: &Options) -> anyhow::Result<Request> {
        if let Some(path) = options.value("offset-json-file")? {
            options.conflict(
                "offset-json-file",
                &["topic", "partitions", "before-offset", "before-time", "all"],
            )?;
            let value = json_file::read(path, session.compat(), session.encoding())?;
            return Ok(Request::File(parse(&Node::root(
                &value,
                path,
                session.compat(),
            ))?));
        }

        let include = options.value_if_defined("include")?;
        if !options.has("topic") && include.is_none() {
            return Err(Usage::new("--topic or --offset-json-file is required").into());
        }

        for (at, name) in CUTOFF_FLAGS.iter().enumerate() {
            options.conflict(name, &CUTOFF_FLAGS[at + 1..])?;
        }

        let before = if let Some(offset) = options.parsed::<i64>("before-offset")? {
            if offset < 0 {
                return Err(Usage(format!(
                    "--before-offset must be 0 or greater, not {offset}; to delete every record, \
                     use --all"
                ))
                .into());
            }
            Cutoff::Offset(offset)
        } else if let Some(text) = options.value("before-time")? {
            let moment = time::parse_past_time(text, SystemClock::new().now_ms(), "--all")
                .map_err(|error| Usage(format!("--before-time: {error}")))?;
            if !session.quiet() {
                session.warn(format_args!(
                    "selecting records older than {}",
                    time::utc_and_local_text(moment)
                ));
            }
            Cutoff::Time(moment)
        } else if options.has("all") {
            Cutoff::Offset(END_OFFSET)
        } else {
            let flags = join_names(CUTOFF_FLAGS.map(|name| format!("--{name}")), "or");
            return Err(Usage(format!("specify what to delete with {flags}")).into());
        };

        let not_numbers =
            |text: &str| Usage(format!("invalid partition list '{text}'; try 0,2 or 0-3"));
        let listed = options.value("partitions")?;
        if options.is_short() && listed.is_some_and(|text| text.contains('-')) {
            session
                .warn("a range excludes its end here, unlike in 'ottla consume': 0-2 is 0 and 1");
        }
        let chosen = match listed {
            Some(text) => Some(Partitions::parse(text).ok_or_else(|| not_numbers(text))?),
            None => None,
        };
        let mut topics = Vec::new();

        for argument in options.values("topic") {
            let (topic, partitions) = match (argument.split_once(':'), &chosen) {
                (None, chosen) => (argument, chosen.clone().unwrap_or_else(Partitions::all)),
                (Some(_), Some(_)) => {
                    return Err(Usage(format!(
                        "'{argument}' already selects partitions, so --partitions cannot be used"
                    ))
                    .into());
                }
                (Some((topic, numbers)), None) => (
                    topic,
                    Partitions::parse(numbers).ok_or_else(|| not_numbers(numbers))?,
                ),
            };
            topics.push((topic.to_owned(), partitions));
        }

        let include =
            include.map(|pattern| (pattern.to_owned(), chosen.unwrap_or_else(Partitions::all)));
        Ok(Request::Flags {
            topics,
            include,
            before,
        })
    }

    /// Returns whether the request was given by flags, which Kafka's tool does not support.
    pub(super) fn is_from_flags(&self) -> bool {
        matches!(self, Request::Flags { .. })
    }

    pub(super) fn offsets(&self) -> BTreeMap<TopicPartition, i64> {
        match self {
            Request::File(offsets) => offsets.clone(),
            Request::Flags { .. } => BTreeMap::new(),
        }
    }
}

/// Parses `{"partitions":[{"topic":"t","partition":0,"offset":1}],"version":1}`.
fn parse(root: &Node) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    const ROOT_KEYS: [&str; 2] = ["partitions", "version"];
    const ENTRY_KEYS: [&str; 3] = ["topic", "partition", "offset"];

    root.version()?;
    let missing = || root.refuse("Missing partitions field", "'partitions' is missing");
    let mut offsets = BTreeMap::new();
    let mut duplicates = BTreeSet::new();
    for entry in root
        .get("partitions", &ROOT_KEYS)?
        .ok_or_else(missing)?
        .items()?
    {
        let topic = entry.field("topic", &ENTRY_KEYS)?.topic()?;
        let partition = TopicPartition::new(
            topic,
            entry.field("partition", &ENTRY_KEYS)?.integer("Integer")?,
        );

        if offsets
            .insert(
                partition.clone(),
                entry.field("offset", &ENTRY_KEYS)?.integer("Long")?,
            )
            .is_some()
        {
            duplicates.insert(partition.to_string());
        }
    }

    if !duplicates.is_empty() {
        let duplicates: Vec<String> = duplicates.into_iter().collect();
        let duplicates = duplicates.join(",");
        return Err(root.refuse(
            format!("Offset json file contains duplicate topic partitions: {duplicates}"),
            format_args!("more than one offset for {duplicates}"),
        ));
    }

    Ok(offsets)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, is_compat: bool) -> Result<Vec<String>, String> {
        let value = serde_json::from_str(text).unwrap();
        let offsets =
            parse(&Node::root(&value, "f", is_compat)).map_err(|failure| failure.to_string())?;
        Ok(offsets
            .iter()
            .map(|(partition, offset)| format!("{partition} {offset}"))
            .collect())
    }

    #[test]
    fn a_file_names_each_partition_once() {
        let entry = r#"{"topic":"t","partition":1,"offset":-1}"#;
        for is_compat in [false, true] {
            assert_eq!(
                read(&format!(r#"{{"partitions":[{entry}]}}"#), is_compat),
                Ok(vec!["t-1 -1".into()])
            );
        }
        let twice = format!(r#"{{"version":1,"partitions":[{entry},{entry}]}}"#);
        assert_eq!(
            read(&twice, false),
            Err("f: more than one offset for t-1".into())
        );
        assert_eq!(
            read(&twice, true),
            Err("Offset json file contains duplicate topic partitions: t-1".into())
        );
    }

    #[test]
    fn error_names_the_missing_field() {
        assert_eq!(read("{}", true), Err("Missing partitions field".into()));
        assert_eq!(
            read(r#"{"partitions":[{"topic":"t","partition":1}]}"#, true),
            Err("No such field exists: `offset`".into())
        );
        assert_eq!(
            read(r#"{"partitions":[{"topic":"t","partition":1}]}"#, false),
            Err("f: partitions[0]: 'offset' is missing".into())
        );
        assert_eq!(
            read(r#"{"version":2,"partitions":[]}"#, true),
            Err("Not supported version field value 2".into())
        );
        assert_eq!(
            read(r#"{"version":2,"partitions":[]}"#, false),
            Err("f: version: expected 1, not 2".into())
        );
    }
}
