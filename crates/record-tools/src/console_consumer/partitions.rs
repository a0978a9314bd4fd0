//! Finds the partitions to read, and their end offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_wire::internal::Collect;

use super::options::Source;
use crate::client::admin::OffsetSpec;
use crate::client::cluster::{AutoCreate, Topics};
use crate::client::consumer::Consumer;
use crate::client::{ApiError, ClientError};
use crate::common::pattern::{Pattern, PatternError};
use crate::common::topic_name;
use crate::common::topic_partition::TopicPartition;
use crate::exit::Failure;
use crate::protocol::error_code::ErrorCode;
use crate::suggest;

/// How long requests to the other leaders wait for one leader that does not answer.
const PATIENCE: Duration = Duration::from_secs(3);

/// The partitions of a source.
#[derive(Clone, Debug, Default)]
pub(super) struct Found {
    pub(super) all: BTreeSet<TopicPartition>,
    /// The partitions that have no leader at the moment.
    pub(super) leaderless: BTreeSet<TopicPartition>,
}

/// Finds the partitions of a source. It can be asked repeatedly.
pub(super) struct Finder {
    topic: Option<String>,
    pattern: Option<Pattern>,
    partition: Option<i32>,
    exclude_internal: bool,
    auto_create: AutoCreate,
}

impl Finder {
    pub(super) fn new(source: &Source, partition: Option<i32>, exclude_internal: bool) -> anyhow::Result<Finder> {
        let (topic, pattern) = match source {
            Source::Topic(topic) => {
                topic_name::validate(topic).map_err(|reason| match topic.split([',', ' ', '|']).collect::<Vec<_>>() {
                    topics if topics.len() > 1 && topics.iter().all(|topic| topic_name::validate(topic).is_ok()) => {
                        Failure::new(format!("--topic takes one topic, not '{topic}'"))
                            .advise(format!("for several use --include '{}'", topics.join("|")))
                    }
                    _ => Failure::new(reason),
                })?;
                (Some(topic.clone()), None)
            }
            Source::Include(pattern) => {
                let invalid = |error: PatternError| {
                    let advice = if pattern == "*" { "for all topics write '.*'".to_owned() } else { error.to_string() };
                    Failure::new(format!("'{pattern}' is not a valid regular expression")).advise(advice)
                };
                (None, Some(Pattern::whole(pattern).map_err(invalid)?))
            }
        };
        Ok(Finder { topic, pattern, partition, exclude_internal, auto_create: AutoCreate::Never })
    }

    /// Says whether the search may create a missing topic, if the broker allows that.
    pub(super) fn creating(self, creates: bool) -> Finder {
        Finder { auto_create: if creates { AutoCreate::Allowed } else { AutoCreate::Never }, ..self }
    }

    /// Returns the current partitions, or `None` if the topic does not exist.
    pub(super) async fn find(&self, consumer: &Consumer) -> Result<Option<Found>, ClientError> {
        let names: Vec<String> = self.topic.iter().cloned().collect();
        let asked = if names.is_empty() { Topics::All } else { Topics::Named(&names) };
        let response = consumer.cluster().refresh(asked, self.auto_create).await?;
        let mut found = Found::default();
        for topic in response.topics {
            let Some(name) = topic.name else { continue };
            match &self.pattern {
                Some(pattern) => {
                    if !pattern.is_match(&name).unwrap_or(false) || (self.exclude_internal && topic.is_internal) {
                        continue;
                    }
                }
                None => match ErrorCode::from_code(topic.error_code) {
                    ErrorCode::UnknownTopicOrPartition => return Ok(None),
                    // The topic is being created.
                    ErrorCode::LeaderNotAvailable if topic.partitions.is_empty() => return Ok(None),
                    // The partitions are known. The consumer looks for their leaders when it reads
                    // them.
                    ErrorCode::LeaderNotAvailable => {}
                    _ => ApiError::check(topic.error_code, None)?,
                },
            }
            for partition in topic.partitions {
                let number = partition.partition_index;
                if self.partition.is_some_and(|wanted| wanted != number) {
                    continue;
                }
                let topic_partition = TopicPartition::new(name.clone(), number);
                if partition.leader_id < 0 {
                    found.leaderless.insert(topic_partition.clone());
                }
                found.all.insert(topic_partition);
            }
        }
        Ok(Some(found))
    }

    /// Returns the existing topic whose name is most similar to that of the missing one.
    pub(super) async fn near(&self, consumer: &Consumer) -> Option<String> {
        let known = consumer.list_topics().await.unwrap_or_default();
        suggest::closest(self.topic.as_deref()?, known.iter().map(String::as_str)).map(str::to_owned)
    }

    /// Returns the error for a topic that does not exist.
    pub(super) async fn does_not_exist(&self, consumer: &Consumer) -> anyhow::Error {
        let topic = self.topic.as_deref().unwrap_or_default();
        let failure = Failure::new(format!("topic '{topic}' does not exist"));
        match self.near(consumer).await {
            Some(near) => failure.advise(format!("did you mean '{near}'?")).into(),
            None => failure.into(),
        }
    }
}

/// Offsets by partition, and the partitions whose offset could not be found out at the moment.
#[derive(Clone, Debug, Default)]
pub(super) struct Offsets {
    pub(super) known: BTreeMap<TopicPartition, i64>,
    pub(super) unknown: BTreeSet<TopicPartition>,
}

/// Asks all leaders for the offsets of a place. A leader that is missing or does not answer does
/// not delay the others.
pub(super) async fn offsets<'a>(
    consumer: &Consumer,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    place: OffsetSpec,
) -> Result<Offsets, ClientError> {
    let specs = partitions.into_iter().map(|partition| (partition.clone(), place)).collect_map();
    let mut offsets = Offsets::default();
    for (partition, listed) in consumer.available_offsets(&specs, PATIENCE).await {
        match listed {
            Ok(listed) => _ = offsets.known.insert(partition, listed.offset),
            Err(error) if error.recovery().is_retriable() || matches!(error, ClientError::TimedOut { .. }) => {
                offsets.unknown.insert(partition);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(offsets)
}

/// Returns the end offsets, or with `to` (milliseconds since 1970) the offsets of the first records
/// at or after that time.
pub(super) async fn ends(consumer: &Consumer, partitions: &BTreeSet<TopicPartition>, to: Option<i64>) -> Result<Offsets, ClientError> {
    let mut ends = offsets(consumer, partitions, OffsetSpec::Latest).await?;
    if let Some(to) = to {
        let found = offsets(consumer, ends.known.keys(), OffsetSpec::Timestamp(to)).await?;
        // If there is no such record, the offset is -1 and the partition is read to its end.
        ends.known.extend(found.known.into_iter().filter(|(_, offset)| *offset >= 0));
    }
    Ok(ends)
}

/// Lists partitions for a sentence: `t-0, t-1 and 14 others`.
pub(super) fn named(partitions: &BTreeSet<TopicPartition>) -> String {
    const SHOWN: usize = 5;
    let names: Vec<String> = partitions.iter().take(SHOWN).map(ToString::to_string).collect();
    match partitions.len().saturating_sub(SHOWN) {
        0 => crate::args::listed(names, "and"),
        1 => format!("{} and 1 other", names.join(", ")),
        others => format!("{} and {others} others", names.join(", ")),
    }
}
