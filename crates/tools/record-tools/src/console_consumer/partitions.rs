//! Finds the partitions to read, and their end offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use ottla_cli::exit::Failure;
use ottla_client_core::admin::{Admin, OffsetSpec};
use ottla_client_core::cluster::{AutoCreate, Topics};
use ottla_client_core::consumer::{Consumer, ConsumerError};
use ottla_client_core::{ApiError, ClientError, KeyHash, with_latency_allowance};
use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::{suggest, topic_name};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::MetadataRequest;
use tokio::time::{Instant, timeout};

/// How long an unresponsive leader may delay requests to the other leaders.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a leader may then take to show that it is responsive.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The partitions to read, as found in the metadata.
#[derive(Clone, Debug, Default)]
pub(super) struct FoundPartitions {
    pub(super) all: BTreeSet<TopicPartition>,
    /// The partitions that have no leader at the moment.
    pub(super) leaderless: BTreeSet<TopicPartition>,
    /// A requested partition that does not exist.
    pub(super) absent: Option<TopicPartition>,
}

/// The topics to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// Topic names. The list is empty only until [`topics_of_group`] has filled it.
    Topics(Vec<String>),
    /// A regular expression for the names of topics.
    Include(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PartitionChoice {
    All,
    Listed(Vec<RangeInclusive<i32>>),
    /// The partition that this hash chooses for this key.
    OfKey(Vec<u8>, KeyHash),
}

impl PartitionChoice {
    fn includes_partition(&self, partition: i32, count: usize) -> bool {
        match self {
            PartitionChoice::All => true,
            PartitionChoice::Listed(listed) => {
                listed.iter().any(|range| range.contains(&partition))
            }
            PartitionChoice::OfKey(key, hash) => {
                // By default, librdkafka sends an empty key to any partition.
                (key.is_empty() && *hash == KeyHash::Crc32)
                    || hash.partition(key, count) == partition
            }
        }
    }

    /// Returns a requested partition that does not exist in a topic with `count` partitions.
    fn find_out_of_range(&self, count: usize) -> Option<i32> {
        let PartitionChoice::Listed(listed) = self else {
            return None;
        };
        listed
            .iter()
            .map(|range| *range.end())
            .find(|last| usize::try_from(*last).ok().is_none_or(|last| last >= count))
    }
}

/// Resolves the requested topics to partitions. Can be polled to discover new ones.
pub(super) struct PartitionFinder {
    topics: Vec<String>,
    pattern: Option<Pattern>,
    choice: PartitionChoice,
    exclude_internal: bool,
    auto_create: AutoCreate,
}

impl PartitionFinder {
    pub(super) fn new(
        source: &Source,
        choice: PartitionChoice,
        exclude_internal: bool,
        creates_topics: bool,
    ) -> anyhow::Result<PartitionFinder> {
        let (topics, pattern) = match source {
            Source::Topics(topics) => {
                for topic in topics {
                    check_topic_name(topic)?;
                }
                (topics.clone(), None)
            }
            Source::Include(pattern) => {
                let compiled = Pattern::whole(pattern).map_err(|error| {
                    let advice = if pattern == "*" {
                        "for all topics write '.*'".to_owned()
                    } else {
                        error.to_string()
                    };
                    Failure::new(format!("'{pattern}' is not a valid regular expression"))
                        .advise(advice)
                })?;
                (Vec::new(), Some(compiled))
            }
        };

        Ok(PartitionFinder {
            topics,
            pattern,
            choice,
            exclude_internal,
            auto_create: if creates_topics {
                AutoCreate::Allowed
            } else {
                AutoCreate::Never
            },
        })
    }

    /// Returns whether a topic matches the pattern, if there is one.
    pub(super) fn matches(&self, topic: &str) -> bool {
        self.pattern
            .as_ref()
            .is_none_or(|pattern| pattern.is_match(topic).unwrap_or(false))
    }

    /// Returns the current partitions, or `None` if a topic does not exist.
    pub(super) async fn find(
        &self,
        consumer: &Consumer,
    ) -> Result<Option<FoundPartitions>, ClientError> {
        let asked = if self.topics.is_empty() {
            Topics::All
        } else {
            Topics::Named(&self.topics)
        };
        let response = consumer.cluster().refresh(asked, self.auto_create).await?;

        let mut found = FoundPartitions::default();
        for topic in response.topics {
            let Some(name) = topic.name else { continue };
            match &self.pattern {
                Some(_) => {
                    if !self.matches(&name) || (self.exclude_internal && topic.is_internal) {
                        continue;
                    }
                }
                None => match ErrorCode::from_code(topic.error_code) {
                    ErrorCode::UnknownTopicOrPartition => return Ok(None),
                    // The topic is being created.
                    ErrorCode::LeaderNotAvailable if topic.partitions.is_empty() => {
                        return Ok(None);
                    }
                    // The partitions are known, and the consumer finds their leaders later.
                    ErrorCode::LeaderNotAvailable => {}
                    _ => ApiError::check(topic.error_code, None)?,
                },
            }

            let count = topic.partitions.len();
            if found.absent.is_none()
                && let Some(number) = self.choice.find_out_of_range(count)
            {
                found.absent = Some(TopicPartition::new(name.clone(), number));
            }

            for partition in topic.partitions {
                let number = partition.partition_index;
                if !self.choice.includes_partition(number, count) {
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

    /// Returns the first topic that is missing.
    pub(super) async fn missing(&self, consumer: &Consumer) -> MissingTopic {
        let known = consumer.list_topics().await.unwrap_or_default();
        let topic = self
            .topics
            .iter()
            .find(|topic| !known.contains(*topic))
            .or(self.topics.first())
            .map_or("", String::as_str);

        MissingTopic::new(topic, known.iter().map(String::as_str))
    }
}

/// A topic that does not exist.
pub(crate) struct MissingTopic {
    name: String,
    /// Names the existing topic that is most similar.
    advice: Option<String>,
}

impl MissingTopic {
    pub(crate) fn new<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> MissingTopic {
        let near = suggest::closest(name, known);
        MissingTopic {
            name: name.to_owned(),
            advice: near.map(|near| format!("did you mean '{near}'?")),
        }
    }

    pub(crate) fn error(self) -> Failure {
        let failure = Failure::new(format!("topic '{}' does not exist", self.name))
            .with_code(ErrorCode::UnknownTopicOrPartition);
        match self.advice {
            Some(advice) => failure.advise(advice),
            None => failure,
        }
    }

    pub(crate) fn waiting_notice(self) -> String {
        let notice = format!("topic '{}' does not exist yet, waiting for it", self.name);
        match self.advice {
            Some(advice) => format!("{notice}; {advice}"),
            None => notice,
        }
    }
}

fn check_topic_name(topic: &str) -> Result<(), Failure> {
    let Err(reason) = topic_name::validate(topic) else {
        return Ok(());
    };

    // The user may have listed several topics with the wrong separator.
    let parts: Vec<&str> = topic.split([',', ' ', '|']).collect();
    if parts.len() > 1 && parts.iter().all(|part| topic_name::validate(part).is_ok()) {
        let failure = Failure::new(format!("'{topic}' is not a valid topic name"));
        return Err(failure.advise(format!("for several write {}", parts.join(","))));
    }
    Err(Failure::new(reason).with_code(ErrorCode::InvalidTopicException))
}

/// The offsets by partition, plus the partitions whose lookup failed.
#[derive(Clone, Debug, Default)]
pub(super) struct Offsets {
    pub(super) known: BTreeMap<TopicPartition, i64>,
    pub(super) unknown: BTreeSet<TopicPartition>,
}

/// Sends ListOffsets to all leaders. Skips missing and unresponsive leaders, but waits for one that
/// is still loading its partitions, as after the creation of a large topic.
pub(super) async fn list_offsets<'a>(
    consumer: &Consumer,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
    spec: OffsetSpec,
) -> Result<Offsets, ClientError> {
    let deadline = Instant::now() + consumer.cluster().call_timeout();
    let limit = with_latency_allowance(consumer.cluster(), LEADER_TIMEOUT);
    let mut offsets = Offsets {
        known: BTreeMap::new(),
        unknown: partitions.into_iter().cloned().collect(),
    };

    loop {
        let specs = offsets
            .unknown
            .iter()
            .map(|partition| (partition.clone(), spec))
            .collect::<BTreeMap<_, _>>();

        let mut timed_out = None;
        for (partition, listed) in consumer.available_offsets(&specs, limit).await {
            match listed {
                Ok(listed) => {
                    offsets.unknown.remove(&partition);
                    offsets.known.insert(partition, listed.offset);
                }
                Err(ClientError::TimedOut { .. }) => timed_out = Some(partition),
                Err(error) if error.recovery().is_retriable() => {}
                Err(error) => return Err(error),
            }
        }

        let should_retry = match timed_out {
            Some(partition) if Instant::now() < deadline => {
                has_responsive_leader(consumer, &partition).await
            }
            _ => false,
        };
        if !should_retry {
            return Ok(offsets);
        }
    }
}

async fn has_responsive_leader(consumer: &Consumer, partition: &TopicPartition) -> bool {
    let cluster = consumer.cluster();
    let probe = async {
        let (leader, _) = cluster.leader(partition).await?;
        let request = MetadataRequest {
            topics: Some(Vec::new()),
            ..Default::default()
        };
        cluster.send_to(leader, &request).await
    };

    let limit = with_latency_allowance(cluster, PROBE_TIMEOUT);
    matches!(timeout(limit, probe).await, Ok(Ok(_)))
}

/// Fetches the end offsets, capped at `limit`.
pub(super) async fn fetch_end_offsets(
    consumer: &Consumer,
    partitions: &BTreeSet<TopicPartition>,
    limit: Option<i64>,
) -> Result<Offsets, ClientError> {
    let mut ends = list_offsets(consumer, partitions, OffsetSpec::Latest).await?;
    for end in ends.known.values_mut() {
        *end = limit.unwrap_or(i64::MAX).min(*end);
    }
    Ok(ends)
}

/// Returns a partition's position without waiting, or `None` if it is unknown or not assigned.
pub(super) async fn known_position(
    consumer: &Consumer,
    partition: &TopicPartition,
) -> Result<Option<i64>, ConsumerError> {
    tokio::select! {
        biased;
        position = consumer.position(partition) => match position {
            Err(ConsumerError::NotAssigned(_)) => Ok(None),
            position => position.map(Some),
        },
        () = std::future::ready(()) => Ok(None),
    }
}

/// Returns the topics in which a group has committed offsets or assigned partitions.
pub(super) async fn topics_of_group(
    consumer: &Consumer,
    group: &str,
) -> anyhow::Result<Vec<String>> {
    let admin = Admin::new(consumer.cluster().clone());
    let names = [group.to_owned()];
    let (offsets, described) = tokio::join!(
        admin.list_group_offsets(group, None, false),
        admin.describe_consumer_groups(&names),
    );

    // A group that only stores offsets, or is not a consumer group, may have no description.
    let members = described
        .into_values()
        .flatten()
        .flat_map(|found| found.members);
    let topics = offsets?
        .into_keys()
        .chain(members.flat_map(|member| member.assignment))
        .map(|partition| partition.topic)
        .collect::<BTreeSet<_>>();

    if topics.is_empty() {
        let failure = Failure::new(format!("group '{group}' has no offsets and no members"))
            .with_code(ErrorCode::GroupIdNotFound);
        return Err(failure.advise("check its name, or name a topic").into());
    }
    Ok(topics.into_iter().collect())
}

/// Formats a partition list, such as `t-0, t-1 and 14 others`.
pub(super) fn format_partitions(partitions: &BTreeSet<TopicPartition>) -> String {
    const MAX_NAMES_SHOWN: usize = 5;
    let names: Vec<String> = partitions
        .iter()
        .take(MAX_NAMES_SHOWN)
        .map(ToString::to_string)
        .collect();

    match partitions.len().saturating_sub(MAX_NAMES_SHOWN) {
        0 => ottla_cli::args::join_names(names, "and"),
        1 => format!("{} and 1 other", names.join(", ")),
        others => format!("{} and {others} others", names.join(", ")),
    }
}
