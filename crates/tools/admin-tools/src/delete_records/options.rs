//! Defines the arguments of `kafka-delete-records`, and parses them and its JSON file.

use std::collections::{BTreeMap, BTreeSet};

use clap::Command;
use ottla_cli::args::{self, Options, connection_args, file, flag, join_names, value};
use ottla_cli::connect::{self, Connection};
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_cli::time;
use ottla_operations::topics::delete_records::{Cutoff, END_OFFSET};
use ottla_operations::topics::partitions::Partitions;
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::common::topic_partition::TopicPartition;

use crate::group_tools::arguments::check_exclusive;
use crate::json_file::{self, Node};

pub(super) fn command() -> Command {
    let command = args::command(
        "kafka-delete-records",
        "Delete records before an offset or a time",
    )
    .long_about(
        "Delete the oldest records of partitions by advancing their log start offset. The topic, \
         its configs and the committed offsets of consumer groups are kept. This cannot be undone, \
         and does not work on a compacted topic; see 'ottla topics purge --help'.\n\n\
         Select records with --topic and one of --before-offset, --before-time or --all, or with \
         Apache Kafka's --offset-json-file. Nothing is deleted if any part of the request is \
         invalid. In scripts, --topic requires --yes.",
    )
    .args(connection_args())
    .next_help_heading("Partitions")
    .args([
        value("topic", "TOPIC", "Topic name; can be repeated")
            .long_help("Topic name; can be repeated. Use TOPIC:0,2,5-7 to select partitions"),
        value(
            "partitions",
            "N,...",
            "Partitions to delete from [default: all]",
        ),
    ])
    .next_help_heading("What to delete")
    .args([
        value(
            "before-offset",
            "OFFSET",
            "Delete records before this offset",
        ),
        value("before-time", "TIME", "Delete records before this time").long_help(
            "Delete everything before the first record at or after this time, such as -7d, \
             2026-01-31 or 2026-01-31T08:30:00Z",
        ),
        flag("all", "Delete all records"),
        file(
            "offset-json-file",
            "Read partitions and offsets from a JSON file",
        )
        .long_help(
            "Read the first offset to keep in each partition from a JSON file: {\"partitions\": \
             [{\"topic\": \"orders\", \"partition\": 0, \"offset\": 42}], \"version\": 1}. An \
             offset of -1 deletes all records",
        ),
        args::encoding("the JSON file"),
        flag("dry-run", "Show what would be deleted"),
    ])
    .after_help(
        "Examples:\n  kafka-delete-records --bootstrap-server localhost:9092 --topic orders \
         --before-time -7d\n  kafka-delete-records --bootstrap-server localhost:9092 --topic \
         orders:0 --before-offset 42 --dry-run",
    );

    args::with_general_args(command)
}

pub(super) struct Request {
    pub(super) connection: Connection,
    pub(super) action: Action,
}

pub(super) enum Action {
    /// Deletes without a plan or a prompt, and succeeds despite errors, as Kafka's tool does.
    DeleteUnchecked(BTreeMap<TopicPartition, i64>),
    Delete {
        records: Records,
        dry_run: bool,
    },
}

pub(super) enum Records {
    File(BTreeMap<TopicPartition, i64>),
    Flags {
        topics: Vec<(String, Partitions)>,
        /// The pattern of `--include`, which only `ottla topics purge` has, and its partitions.
        include: Option<(String, Partitions)>,
        before: Cutoff,
    },
}

const CUTOFF_FLAGS: [&str; 3] = ["before-offset", "before-time", "all"];

/// Makes the checks for which Kafka's tool prints its usage.
pub(super) fn check(session: &Session, options: &Options) -> Result<(), Usage> {
    connect::require_servers(session, options.connection())?;
    if session.compat() {
        if let Some(ottla_only_flag) = [
            "topic",
            "partitions",
            "before-offset",
            "before-time",
            "all",
            "dry-run",
        ]
        .iter()
        .find(|flag| options.has(flag))
        {
            return Err(Usage(format!(
                "{ottla_only_flag} is not a recognized option"
            )));
        }
        options.require("offset-json-file")?;
    }

    Ok(())
}

pub(super) fn parse(session: &mut Session, options: &Options) -> anyhow::Result<Request> {
    let dry_run = options.has("dry-run");
    let action = match parse_records(session, options)? {
        Records::File(offsets) if session.compat() => Action::DeleteUnchecked(offsets),
        records => Action::Delete { records, dry_run },
    };

    let connection = options.connection().clone();
    Ok(Request { connection, action })
}

fn parse_records(session: &mut Session, options: &Options) -> anyhow::Result<Records> {
    if let Some(path) = options.value("offset-json-file")? {
        options.conflict(
            "offset-json-file",
            &["topic", "partitions", "before-offset", "before-time", "all"],
        )?;
        let value = json_file::read(path, session.compat(), session.encoding())?;
        return Ok(Records::File(parse_file(&Node::root(
            &value,
            path,
            session.compat(),
        ))?));
    }

    let include = options.value_if_defined("include")?;
    if !options.has("topic") && include.is_none() {
        return Err(Usage::new("--topic or --offset-json-file is required").into());
    }

    check_exclusive(options, &CUTOFF_FLAGS)?;

    let before = if let Some(offset) = options.parsed::<i64>("before-offset")? {
        if offset < 0 {
            return Err(Usage(format!(
                "--before-offset must be 0 or greater, not {offset}; to delete every record, use \
                 --all"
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
                time::local_text(moment)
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
    let chosen = match options.value("partitions")? {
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
    Ok(Records::Flags {
        topics,
        include,
        before,
    })
}

/// Parses `{"partitions":[{"topic":"t","partition":0,"offset":1}],"version":1}`.
fn parse_file(root: &Node) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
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
        let offsets = parse_file(&Node::root(&value, "f", is_compat))
            .map_err(|failure| failure.to_string())?;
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
