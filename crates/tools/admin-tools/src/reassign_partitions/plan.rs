//! Reads and writes reassignment plans in Kafka's JSON format.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli::exit::Failure;
use ottla_client_core::admin::TopicPartitionReplica;
use ottla_wire::common::text::Encoding;
use ottla_wire::common::topic_partition::TopicPartition;
use serde_json::{Value, json};

use crate::json_file::{self, Node};
use crate::moves::Assignment;

pub(super) type LogDirs = BTreeMap<TopicPartitionReplica, String>;

/// The `log_dirs` value that lets the broker choose the directory.
const ANY_LOG_DIR: &str = "any";

/// The target replica assignment and log directories.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    /// The assignments in file order. [`Plan::checked`] rejects duplicates.
    pub(super) partitions: Vec<(TopicPartition, Vec<i32>)>,
    /// The explicitly specified target log directories.
    pub(super) log_dirs: LogDirs,
}

pub(super) fn replica(partition: &TopicPartition, broker_id: i32) -> TopicPartitionReplica {
    TopicPartitionReplica {
        topic_partition: partition.clone(),
        broker_id,
    }
}

fn duplicates<T: Ord + Clone>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    let twice: BTreeSet<T> = items
        .into_iter()
        .filter(|item| !seen.insert(item.clone()))
        .collect();
    twice.into_iter().collect()
}

fn join_items<T: ToString>(items: &[T], separator: &str) -> String {
    items
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(separator)
}

impl Plan {
    pub(super) fn read(path: &str, is_compat: bool, encoding: Encoding) -> Result<Plan, Failure> {
        let value = json_file::read_with_jackson_errors(path, is_compat, encoding)?;
        Plan::parse(&Node::root(&value, path, is_compat))
    }

    fn parse(root: &Node) -> Result<Plan, Failure> {
        const ROOT_KEYS: [&str; 2] = ["partitions", "version"];
        const ENTRY_KEYS: [&str; 4] = ["topic", "partition", "replicas", "log_dirs"];

        root.version()?;
        let mut plan = Plan::default();
        let partitions = match root.get("partitions", &ROOT_KEYS)? {
            Some(partitions) => partitions.items()?,
            None => Vec::new(),
        };

        for entry in partitions {
            let topic = entry.field("topic", &ENTRY_KEYS)?.topic()?;
            let partition = TopicPartition::new(
                topic,
                entry.field("partition", &ENTRY_KEYS)?.integer("Integer")?,
            );
            let replicas = entry.field("replicas", &ENTRY_KEYS)?.list()?;
            let replicas: Vec<i32> = replicas
                .iter()
                .map(|node| node.integer("Integer"))
                .collect::<Result<_, _>>()?;

            if let Some(log_dirs) = entry.get("log_dirs", &ENTRY_KEYS)? {
                let log_dirs: Vec<String> = log_dirs
                    .list()?
                    .iter()
                    .map(Node::text)
                    .collect::<Result<_, _>>()?;

                if log_dirs.len() != replicas.len() {
                    let brokers = join_items(&replicas, ", ");
                    let dirs = join_items(&log_dirs, ", ");
                    return Err(entry.refuse(
                        format!(
                            "Size of replicas list [{brokers}] is different from size of log dirs \
                             list [{dirs}] for partition {partition}"
                        ),
                        format_args!(
                            "{} replicas, but {} log_dirs; write \"any\" where the broker may \
                             choose",
                            replicas.len(),
                            log_dirs.len()
                        ),
                    ));
                }

                let chosen = replicas
                    .iter()
                    .zip(log_dirs)
                    .filter(|(_, log_dir)| log_dir != ANY_LOG_DIR);
                plan.log_dirs.extend(
                    chosen.map(|(broker, log_dir)| (replica(&partition, *broker), log_dir)),
                );
            }

            plan.partitions.push((partition, replicas));
        }

        Ok(plan)
    }

    /// Returns the partitions, or an error if a partition occurs twice or has two replicas on one
    /// broker.
    pub(super) fn checked(&self) -> Result<Assignment, Failure> {
        if self.partitions.is_empty() {
            return Err(Failure::new("Partition reassignment list cannot be empty"));
        }

        if self
            .partitions
            .iter()
            .any(|(_, replicas)| replicas.is_empty())
        {
            return Err(Failure::new("Partition replica list cannot be empty"));
        }

        let twice = duplicates(
            self.partitions
                .iter()
                .map(|(partition, _)| partition.clone()),
        );

        if !twice.is_empty() {
            return Err(Failure::new(format!(
                "Partition reassignment contains duplicate topic partitions: {}",
                join_items(&twice, ",")
            )));
        }

        let twice: Vec<String> = self
            .partitions
            .iter()
            .map(|(partition, replicas)| (partition, duplicates(replicas.iter().copied())))
            .filter(|(_, twice)| !twice.is_empty())
            .map(|(partition, twice)| {
                format!(
                    "{partition} contains multiple entries for {}",
                    join_items(&twice, ",")
                )
            })
            .collect();

        if !twice.is_empty() {
            return Err(Failure::new(format!(
                "Partition replica lists may not contain duplicate entries: {}",
                join_items(&twice, ". ")
            )));
        }

        Ok(self.partitions.iter().cloned().collect())
    }

    /// Returns a plan that lets the brokers choose the directories.
    pub(super) fn from_assignment(assignment: Assignment) -> Plan {
        Plan {
            partitions: assignment.into_iter().collect(),
            log_dirs: LogDirs::new(),
        }
    }
}

/// Returns the JSON document for a plan, which [`Plan::read`] can read.
pub(super) fn plan_json(assignment: &Assignment, log_dirs: &LogDirs) -> Value {
    let entry = |(partition, replicas): (&TopicPartition, &Vec<i32>)| {
        let log_dir = |broker: &i32| {
            log_dirs
                .get(&replica(partition, *broker))
                .map_or(ANY_LOG_DIR, String::as_str)
        };
        let log_dirs: Vec<&str> = replicas.iter().map(log_dir).collect();
        json!({
            "topic": partition.topic,
            "partition": partition.partition,
            "replicas": replicas,
            "log_dirs": log_dirs,
        })
    };
    json!({"version": 1, "partitions": assignment.iter().map(entry).collect::<Vec<Value>>()})
}

/// Reads the topic names from a topics-to-move JSON file, and rejects duplicates.
pub(super) fn read_topics(
    path: &str,
    is_compat: bool,
    encoding: Encoding,
) -> Result<Vec<String>, Failure> {
    let value = json_file::read(path, is_compat, encoding)?;
    let root = Node::root(&value, path, is_compat);
    root.version()?;
    let topics = match root.get("topics", &["topics", "version"])? {
        Some(topics) => topics.items()?,
        None => Vec::new(),
    };
    let topics: Vec<String> = topics
        .iter()
        .map(|topic| topic.field("topic", &["topic"])?.topic())
        .collect::<Result<_, _>>()?;
    let repeated = duplicates(topics.iter().cloned());
    match repeated.is_empty() {
        true => Ok(topics),
        false => Err(Failure::new(format!(
            "List of topics to reassign contains duplicate entries: [{}]",
            join_items(&repeated, ", ")
        ))),
    }
}

/// Parses a list of brokers, which must not contain duplicates. `name` is the flag.
pub(super) fn read_brokers(name: &str, text: &str, is_compat: bool) -> Result<Vec<i32>, Failure> {
    let number = |part: &str| {
        let part = if is_compat { part } else { part.trim() };
        part.parse::<i32>().map_err(|_| match is_compat {
            true => Failure::new(format!("For input string: \"{part}\"")),
            false => Failure::new(format!(
                "--{name} takes comma-separated broker ids, not '{text}'"
            )),
        })
    };

    let brokers: Vec<i32> = text
        .trim_end_matches(',')
        .split(',')
        .map(number)
        .collect::<Result<_, _>>()?;
    let repeated = duplicates(brokers.iter().copied());

    match repeated.is_empty() {
        true => Ok(brokers),
        false => Err(Failure::new(format!(
            "Broker list contains duplicate entries: [{}]",
            join_items(&repeated, ", ")
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, is_compat: bool) -> Result<Plan, String> {
        let value = serde_json::from_str(text).unwrap();
        Plan::parse(&Node::root(&value, "f", is_compat)).map_err(|failure| failure.to_string())
    }

    #[test]
    fn plan_json_round_trips() {
        let text = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,2],"log_dirs":["any","/d"]}]}"#;
        let plan = parse(text, false).unwrap();
        assert_eq!(
            plan_json(&plan.checked().unwrap(), &plan.log_dirs).to_string(),
            text
        );
        assert_eq!(plan.log_dirs.len(), 1);
    }

    #[test]
    fn duplicate_partitions_and_replicas_are_rejected() {
        let checked = |text: &str| parse(text, false).unwrap().checked().unwrap_err().message;
        assert_eq!(checked("{}"), "Partition reassignment list cannot be empty");
        let entry =
            |replicas: &str| format!(r#"{{"topic":"t","partition":0,"replicas":{replicas}}}"#);
        assert_eq!(
            checked(&format!(r#"{{"partitions":[{}]}}"#, entry("[]"))),
            "Partition replica list cannot be empty"
        );
        assert_eq!(
            checked(&format!(r#"{{"partitions":[{0},{0}]}}"#, entry("[1]"))),
            "Partition reassignment contains duplicate topic partitions: t-0"
        );
        assert_eq!(
            checked(&format!(r#"{{"partitions":[{}]}}"#, entry("[1,2,1]"))),
            "Partition replica lists may not contain duplicate entries: t-0 contains multiple \
             entries for 1"
        );
    }

    #[test]
    fn log_dirs_must_match_the_replica_count() {
        let text =
            r#"{"partitions":[{"topic":"t","partition":0,"replicas":[1,2],"log_dirs":["any"]}]}"#;
        assert_eq!(
            parse(text, true).unwrap_err(),
            "Size of replicas list [1, 2] is different from size of log dirs list [any] for \
             partition t-0"
        );
        assert_eq!(
            parse(text, false).unwrap_err(),
            "f: partitions[0]: 2 replicas, but 1 log_dirs; write \"any\" where the broker may \
             choose"
        );
    }

    #[test]
    fn duplicate_brokers_are_rejected() {
        assert_eq!(read_brokers("broker-list", "1, 2", false), Ok(vec![1, 2]));
        assert_eq!(
            read_brokers("broker-list", "1,x", true)
                .unwrap_err()
                .message,
            "For input string: \"x\""
        );
        assert_eq!(
            read_brokers("broker-list", "1,2,1", false)
                .unwrap_err()
                .message,
            "Broker list contains duplicate entries: [1]"
        );
    }
}
