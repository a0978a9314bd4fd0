//! Computes what a deletion of records would delete, before anything is deleted.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ConfigEntry, ConfigResource, OffsetSpec};
use ottla_wire::common::errors::Failure;
use ottla_wire::common::escape::shell_word;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;

use super::offset_ranges::list;
use super::partitions::Partitions;
use crate::configs::values::{topic_overrides, values};

/// The offset that means the end of a partition.
pub const END_OFFSET: i64 = -1;

/// The point before which all records are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cutoff {
    /// An explicit offset. [`END_OFFSET`] deletes all records.
    Offset(i64),
    /// The first record at or after this time, in milliseconds since 1970.
    Time(i64),
}

/// The configs with which brokers accept a deletion in a compacted topic. The policy alone would
/// also enable retention, which deletes the old records of every partition.
const DELETABLE: [(&str, &str); 3] = [
    ("cleanup.policy", "compact,delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
];

pub enum Selection {
    /// The first offset to keep in each partition, or [`END_OFFSET`].
    Offsets(BTreeMap<TopicPartition, i64>),
    Topics(Vec<(String, Partitions)>, Cutoff),
}

pub struct Plan {
    pub deletions: Vec<PlannedDeletion>,
    /// Nothing should be deleted unless this is empty.
    pub problems: Vec<Problem>,
}

#[derive(Debug, thiserror::Error)]
pub enum Problem {
    /// The topic does not exist, or the ACLs hide it.
    #[error("topic '{0}' does not exist")]
    UnlistedTopic(String),
    #[error("{0}: {1}")]
    UnreadableOffsets(TopicPartition, ClientError),
    #[error("{0}")]
    Invalid(Failure),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedDeletion {
    pub partition: TopicPartition,
    /// The current log start offset.
    pub start: i64,
    /// All records before this offset will be deleted.
    pub before: i64,
}

impl PlannedDeletion {
    /// Returns the number of offsets to delete. Compaction may have left fewer records.
    pub fn records(&self) -> i64 {
        (self.before - self.start).max(0)
    }
}

/// Returns the deletions, and every invalid part of the selection.
pub async fn plan(admin: &Admin, selection: &Selection) -> Result<Plan, ClientError> {
    let (wanted, mut problems) = partitions(admin, selection).await?;
    let selected = Vec::from_iter(wanted.keys().cloned());

    let mut starts = list(admin, &selected, OffsetSpec::Earliest).await;
    let mut ends = list(admin, &selected, OffsetSpec::Latest).await;
    let mut offsets_at_time = BTreeMap::new();
    // A selection by time gives all partitions the same cutoff.
    if let Some(Cutoff::Time(moment)) = wanted.values().next() {
        offsets_at_time = list(admin, &selected, OffsetSpec::Timestamp(*moment)).await;
    }

    let mut deletions = Vec::new();
    for (partition, before) in &wanted {
        let missing = || Err(ClientError::from(ErrorCode::UnknownServerError));
        let take_result =
            |results: &mut BTreeMap<_, _>| results.remove(partition).unwrap_or_else(missing);
        let found = take_result(&mut starts).and_then(|start| {
            let end = take_result(&mut ends)?.offset;
            let before = match before {
                Cutoff::Offset(END_OFFSET) => end,
                Cutoff::Offset(offset) => *offset,
                // If there is no record at or after the timestamp, delete up to the end offset.
                Cutoff::Time(_) => Some(take_result(&mut offsets_at_time)?.offset)
                    .filter(|offset| *offset >= 0)
                    .unwrap_or(end),
            };
            Ok((start.offset, end, before))
        });

        match found {
            Err(error) => problems.push(Problem::UnreadableOffsets(partition.clone(), error)),
            Ok((_, _, before)) if before < 0 => {
                let failure = Failure::new(format!("{partition}: {before} is not an offset"));
                problems.push(Problem::Invalid(failure));
            }
            Ok((_, end, before)) if before > end => {
                let failure =
                    Failure::new(format!("{partition} ends at {end}, before offset {before}"));
                problems.push(Problem::Invalid(
                    failure.with_code(ErrorCode::OffsetOutOfRange),
                ));
            }
            Ok((start, _, before)) => deletions.push(PlannedDeletion {
                partition: partition.clone(),
                start,
                before,
            }),
        }
    }

    let compacted = compacted_topic_errors(admin, &deletions).await;
    problems.extend(compacted.into_iter().map(Problem::Invalid));
    Ok(Plan {
        deletions,
        problems,
    })
}

/// Returns the selected partitions, and a problem for each one that does not exist.
async fn partitions(
    admin: &Admin,
    selection: &Selection,
) -> Result<(BTreeMap<TopicPartition, Cutoff>, Vec<Problem>), ClientError> {
    // Listing refreshes the metadata of all topics.
    admin.list_topics().await?;
    let metadata = admin.cluster().metadata();
    let count = |topic: &str| {
        metadata
            .topic(topic)
            .map(|topic| topic.partitions.len() as i32)
    };
    let no_partition = |topic: &str, partition: i32, count: i32| {
        Failure::new(format!("topic '{topic}' has no partition {partition}"))
            .with_code(ErrorCode::UnknownTopicOrPartition)
            .advise(format!("the last partition is {}", count - 1))
    };
    let mut wanted = BTreeMap::new();
    let mut missing_topics = BTreeSet::new();
    let mut failures = Vec::new();

    match selection {
        Selection::Offsets(offsets) => {
            for (partition, offset) in offsets {
                match count(&partition.topic) {
                    None => {
                        missing_topics.insert(partition.topic.clone());
                    }
                    Some(count) if !(0..count).contains(&partition.partition) => {
                        failures.push(no_partition(&partition.topic, partition.partition, count));
                    }
                    Some(_) => {
                        wanted.insert(partition.clone(), Cutoff::Offset(*offset));
                    }
                }
            }
        }
        Selection::Topics(topics, before) => {
            for (topic, partitions) in topics {
                let Some(count) = count(topic) else {
                    missing_topics.insert(topic.clone());
                    continue;
                };
                failures.extend(
                    partitions
                        .first_missing(count)
                        .map(|missing| no_partition(topic, missing, count)),
                );
                let numbers = (0..count).filter(|number| partitions.contains(*number));
                wanted.extend(
                    numbers.map(|number| (TopicPartition::new(topic.clone(), number), *before)),
                );
            }
        }
    }

    let mut problems = Vec::from_iter(failures.into_iter().map(Problem::Invalid));
    problems.extend(missing_topics.into_iter().map(Problem::UnlistedTopic));
    Ok((wanted, problems))
}

/// Returns an error for each compact-only topic, because brokers do not delete its records. Topics
/// with unreadable configs are skipped, because the broker will reject the deletion.
async fn compacted_topic_errors(admin: &Admin, rows: &[PlannedDeletion]) -> Vec<Failure> {
    let topics: BTreeSet<&String> = rows.iter().map(|row| &row.partition.topic).collect();
    let resources: Vec<ConfigResource> = topics.into_iter().map(ConfigResource::topic).collect();
    if resources.is_empty() {
        return Vec::new();
    }

    let keys = DELETABLE.map(|(name, _)| name.to_owned());
    let configs = admin
        .describe_configs(&resources, Some(&keys), false, false)
        .await;

    configs
        .into_iter()
        .filter_map(|(topic, entries)| compacted_topic_error(&topic.name, &entries.ok()?))
        .collect()
}

/// Returns an error if the topic is only compacted, with the commands that allow the deletion and
/// that restore its overrides. Each changes all configs at once, so retention never takes effect.
fn compacted_topic_error(topic: &str, entries: &[ConfigEntry]) -> Option<Failure> {
    let policy = values(entries).remove("cleanup.policy")?;
    if policy.contains("delete") || !policy.contains("compact") {
        return None;
    }

    // A name that begins with a hyphen would be read as a flag.
    let flag = if topic.starts_with('-') {
        "--topic="
    } else {
        ""
    };
    let mut allow = format!("ottla topics alter {flag}{}", shell_word(topic));
    let mut restore = allow.clone();

    let overrides = topic_overrides(entries);
    for (name, value) in DELETABLE {
        allow += &format!(" -c {name}={value}");
        restore += &match overrides.get(name) {
            Some(old) => format!(" -c {name}={}", shell_word(old)),
            None => format!(" --delete-config {name}"),
        };
    }

    let failure = Failure::new(format!(
        "topic '{topic}' is compacted, so its records cannot be deleted"
    ));
    Some(failure.advise(format!("first run '{allow}', and afterwards '{restore}'")))
}
