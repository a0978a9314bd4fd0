//! Converts a topology to tasks: determines the number of partitions of each internal topic, the
//! missing internal topics, and the number of tasks of each subtopology. Source:
//! `InternalTopicManager`, `RepartitionTopics`, `CopartitionedTopicsEnforcer`, `ChangelogTopics`.
//!
//! A repartition topic's partition count defaults to the maximum among its upstream topics. Joined
//! topics must be co-partitioned. A changelog has one partition per task of its subtopology.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_wire::protocol::messages::streams_group_describe_response as describe_response;
use ottla_wire::protocol::messages::streams_group_heartbeat_response::Status;
use ottla_wire::protocol::messages::streams_group_topology_value::{Subtopology, TopicInfo};

use super::StreamsError;
use super::topology::{StreamsTopology, source_topics};

/// The status codes of a StreamsGroupHeartbeat response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    MissingClientTags = 6,
}

impl StatusCode {
    pub(super) fn with(self, detail: String) -> Status {
        Status {
            status_code: self as i8,
            status_detail: detail,
            ..Default::default()
        }
    }
}

/// An internal topic, with everything needed to create it.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfiguredInternalTopic {
    pub name: String,
    pub partitions: i32,
    /// `None` for the controller's default.
    pub replication_factor: Option<i16>,
    pub configs: BTreeMap<String, String>,
}

/// A subtopology with a known number of tasks.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfiguredSubtopology {
    pub number_of_tasks: i32,
    pub source_topics: BTreeSet<String>,
    pub repartition_source_topics: BTreeMap<String, ConfiguredInternalTopic>,
    pub repartition_sink_topics: BTreeSet<String>,
    pub state_changelog_topics: BTreeMap<String, ConfiguredInternalTopic>,
}

impl ConfiguredSubtopology {
    /// Returns whether the subtopology's tasks are stateful and so can have standbys.
    pub fn is_stateful(&self) -> bool {
        !self.state_changelog_topics.is_empty()
    }
}

/// A topology resolved against the cluster's current topics.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfiguredTopology {
    pub epoch: i32,
    /// `None` if the task counts cannot be derived from the existing topics.
    pub subtopologies: Option<BTreeMap<String, ConfiguredSubtopology>>,
    pub topics_to_create: Vec<CreatableTopic>,
    /// Why no tasks can run yet.
    pub problem: Option<Status>,
}

impl ConfiguredTopology {
    /// Returns the subtopologies if tasks can run.
    pub fn ready(&self) -> Option<&BTreeMap<String, ConfiguredSubtopology>> {
        self.subtopologies
            .as_ref()
            .filter(|_| self.problem.is_none())
    }

    pub(super) fn describe(&self) -> describe_response::Topology {
        let subtopologies = self
            .subtopologies
            .iter()
            .flatten()
            .map(|(id, subtopology)| describe_response::Subtopology {
                subtopology_id: id.clone(),
                source_topics: subtopology.source_topics.iter().cloned().collect(),
                repartition_sink_topics: subtopology
                    .repartition_sink_topics
                    .iter()
                    .cloned()
                    .collect(),
                state_changelog_topics: subtopology
                    .state_changelog_topics
                    .values()
                    .map(describe_topic)
                    .collect(),
                repartition_source_topics: subtopology
                    .repartition_source_topics
                    .values()
                    .map(describe_topic)
                    .collect(),
                ..Default::default()
            });

        describe_response::Topology {
            epoch: self.epoch,
            subtopologies: Some(subtopologies.collect()),
            ..Default::default()
        }
    }
}

fn describe_topic(topic: &ConfiguredInternalTopic) -> describe_response::TopicInfo {
    let config = |(key, value): (&String, &String)| describe_response::KeyValue {
        key: key.clone(),
        value: value.clone(),
        ..Default::default()
    };
    describe_response::TopicInfo {
        name: topic.name.clone(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor.unwrap_or(0),
        topic_configs: topic.configs.iter().map(config).collect(),
        ..Default::default()
    }
}

/// Why a topology cannot be configured.
enum ConfigureError {
    /// Topics are missing or misconfigured. Reported to members as a heartbeat status.
    Topics(Status),
    /// The topology is invalid, which fails the request.
    Topology(StreamsError),
}

impl From<StreamsError> for ConfigureError {
    fn from(error: StreamsError) -> ConfigureError {
        ConfigureError::Topology(error)
    }
}

/// Resolves `topology` against the cluster's topics, whose partition counts come from `partitions`.
/// Fails only if the topology itself is invalid.
pub fn configure(
    topology: &StreamsTopology,
    partitions: &dyn Fn(&str) -> Option<i32>,
) -> Result<ConfiguredTopology, StreamsError> {
    let copartition_groups = copartition_groups(topology)?;
    match subtopologies_and_missing_topics(topology, partitions, &copartition_groups) {
        Ok((subtopologies, topics_to_create)) => {
            let missing = summarize_names(topics_to_create.iter().map(|topic| topic.name.as_str()));
            let problem = (!topics_to_create.is_empty()).then(|| {
                StatusCode::MissingInternalTopics
                    .with(format!("Internal topics are missing: {missing}"))
            });
            Ok(ConfiguredTopology {
                epoch: topology.epoch,
                subtopologies: Some(subtopologies),
                topics_to_create,
                problem,
            })
        }
        Err(ConfigureError::Topics(problem)) => Ok(ConfiguredTopology {
            epoch: topology.epoch,
            subtopologies: None,
            topics_to_create: Vec::new(),
            problem: Some(problem),
        }),
        Err(ConfigureError::Topology(error)) => Err(error),
    }
}

/// The subtopologies by id, and the internal topics that must be created for them.
type Configured = (BTreeMap<String, ConfiguredSubtopology>, Vec<CreatableTopic>);

fn subtopologies_and_missing_topics(
    topology: &StreamsTopology,
    partitions: &dyn Fn(&str) -> Option<i32>,
    copartition_groups: &[BTreeSet<&str>],
) -> Result<Configured, ConfigureError> {
    let external = topology
        .subtopologies
        .values()
        .flat_map(|subtopology| &subtopology.source_topics);
    let missing: BTreeSet<&str> = external
        .map(String::as_str)
        .filter(|topic| partitions(topic).is_none())
        .collect();
    if !missing.is_empty() {
        let detail = format!(
            "Source topics {} are missing.",
            summarize_names(missing.into_iter())
        );
        return Err(ConfigureError::Topics(
            StatusCode::MissingSourceTopics.with(detail),
        ));
    }

    let mut counts = PartitionCounts {
        existing: partitions,
        decided: repartition_counts(topology, partitions)?,
    };
    enforce_copartitioning(topology, copartition_groups, &mut counts)?;
    decide_changelog_counts(topology, &mut counts)?;

    let mut subtopologies = BTreeMap::new();
    for (id, subtopology) in &topology.subtopologies {
        subtopologies.insert(id.clone(), configured_subtopology(subtopology, &counts)?);
    }

    let topics_to_create = missing_topics(&subtopologies, partitions)?;
    Ok((subtopologies, topics_to_create))
}

/// The partition counts of existing topics and of internal topics yet to be created.
struct PartitionCounts<'a> {
    existing: &'a dyn Fn(&str) -> Option<i32>,
    decided: BTreeMap<String, i32>,
}

impl PartitionCounts<'_> {
    fn get(&self, topic: &str) -> Option<i32> {
        (self.existing)(topic).or_else(|| self.decided.get(topic).copied())
    }

    fn expect(&self, topic: &str) -> Result<i32, StreamsError> {
        self.get(topic)
            .ok_or_else(|| StreamsError::unknown("the partition count of a topic is unknown"))
    }
}

/// Returns the sets of topics that must have the same number of partitions, one for each join. The
/// record refers to them by their index in the subtopology.
fn copartition_groups(topology: &StreamsTopology) -> Result<Vec<BTreeSet<&str>>, StreamsError> {
    let out_of_range = || StreamsError::unknown("a copartition group refers to an unknown topic");
    let mut groups = Vec::new();
    for subtopology in topology.subtopologies.values() {
        for group in &subtopology.copartition_groups {
            let mut topics = BTreeSet::new();
            for &index in &group.source_topics {
                let topic = usize::try_from(index)
                    .ok()
                    .and_then(|index| subtopology.source_topics.get(index));
                topics.insert(topic.ok_or_else(out_of_range)?.as_str());
            }

            for &index in &group.repartition_source_topics {
                let topic = usize::try_from(index)
                    .ok()
                    .and_then(|index| subtopology.repartition_source_topics.get(index));
                topics.insert(topic.ok_or_else(out_of_range)?.name.as_str());
            }
            groups.push(topics);
        }
    }

    Ok(groups)
}

fn repartition_source_topics(topology: &StreamsTopology) -> impl Iterator<Item = &TopicInfo> {
    topology
        .subtopologies
        .values()
        .flat_map(|subtopology| &subtopology.repartition_source_topics)
}

/// Propagates partition counts through the subtopologies to every repartition topic.
/// `partitions` returns the partition count of an external topic.
fn repartition_counts(
    topology: &StreamsTopology,
    partitions: &dyn Fn(&str) -> Option<i32>,
) -> Result<BTreeMap<String, i32>, StreamsError> {
    // A count of 0 means that the topology leaves it open.
    let mut counts: BTreeMap<String, i32> = repartition_source_topics(topology)
        .filter(|topic| topic.partitions != 0)
        .map(|topic| (topic.name.clone(), topic.partitions))
        .collect();

    // A sink may depend on another sink, so repeat until all are resolved.
    loop {
        let mut made_progress = false;
        let mut has_unresolved = false;
        for subtopology in topology.subtopologies.values() {
            for sink in &subtopology.repartition_sink_topics {
                if counts.contains_key(sink) {
                    continue;
                }

                let repartitioned = subtopology
                    .repartition_source_topics
                    .iter()
                    .filter_map(|topic| counts.get(&topic.name).copied());
                let external = subtopology
                    .source_topics
                    .iter()
                    .filter_map(|topic| partitions(topic));

                match repartitioned.chain(external).max() {
                    Some(count) => {
                        counts.insert(sink.clone(), count);
                        made_progress = true;
                    }
                    None => has_unresolved = true,
                }
            }
        }

        if !has_unresolved {
            break;
        }
        if !made_progress {
            return Err(StreamsError::invalid_topology(
                "Failed to compute number of partitions for all repartition topics. There may be \
                 loops in the topology that cannot be resolved.",
            ));
        }
    }

    if repartition_source_topics(topology).any(|topic| !counts.contains_key(&topic.name)) {
        return Err(StreamsError::invalid_topology(
            "Failed to compute number of partitions for all repartition topics, because a \
             repartition source topic is never used as a sink topic.",
        ));
    }

    Ok(counts)
}

/// Gives the repartition topics of each copartition group the same number of partitions as its
/// other topics. Fails if counts that cannot be changed disagree.
fn enforce_copartitioning(
    topology: &StreamsTopology,
    groups: &[BTreeSet<&str>],
    counts: &mut PartitionCounts<'_>,
) -> Result<(), ConfigureError> {
    // A repartition topic is fixed if the topology specifies its number of partitions.
    let fixed: BTreeSet<&str> = repartition_source_topics(topology)
        .filter(|topic| topic.partitions != 0)
        .map(|topic| topic.name.as_str())
        .collect();
    let repartition: BTreeSet<&str> = repartition_source_topics(topology)
        .map(|topic| topic.name.as_str())
        .collect();

    for group in groups.iter().filter(|group| !group.is_empty()) {
        let mut internal = BTreeMap::new();
        let mut external = BTreeMap::new();
        for &topic in group {
            let counted = if repartition.contains(topic) {
                &mut internal
            } else {
                &mut external
            };
            counted.insert(topic, counts.expect(topic)?);
        }

        let count = if let Some(&count) = external.values().next() {
            if external.values().any(|&other| other != count) {
                return Err(incorrectly_partitioned(count_mismatch_message(&external)));
            }
            count
        } else if let Some(first) = fixed.first() {
            // Kafka compares all fixed-size topics in the topology, not just this copartition
            // group.
            let count = counts.expect(first)?;
            for topic in &fixed {
                if counts.expect(topic)? != count {
                    return Err(incorrectly_partitioned(count_mismatch_message(&internal)));
                }
            }
            count
        } else {
            internal.values().copied().max().unwrap_or(0)
        };

        for (topic, topic_count) in internal {
            if fixed.contains(topic) && topic_count != count {
                return Err(incorrectly_partitioned(format!(
                    "Number of partitions [{topic_count}] of repartition topic [{topic}] doesn't \
                     match number of partitions [{count}] of the source topic."
                )));
            }
            counts.decided.insert(topic.to_owned(), count);
        }
    }

    Ok(())
}

fn incorrectly_partitioned(detail: String) -> ConfigureError {
    ConfigureError::Topics(StatusCode::IncorrectlyPartitionedTopics.with(detail))
}

fn count_mismatch_message(counts: &BTreeMap<&str, i32>) -> String {
    let counts: Vec<String> = counts
        .iter()
        .map(|(topic, count)| format!("{topic}={count}"))
        .collect();
    format!(
        "Following topics do not have the same number of partitions: [{{{}}}]",
        counts.join(", ")
    )
}

/// Returns a subtopology's task count: the maximum partition count of its input topics.
fn number_of_tasks(
    subtopology: &Subtopology,
    counts: &PartitionCounts<'_>,
) -> Result<Option<i32>, StreamsError> {
    let mut max_partitions = None;
    for topic in source_topics(subtopology) {
        max_partitions = max_partitions.max(Some(counts.expect(topic)?));
    }
    Ok(max_partitions)
}

fn decide_changelog_counts(
    topology: &StreamsTopology,
    counts: &mut PartitionCounts<'_>,
) -> Result<(), StreamsError> {
    let mut changelogs = Vec::new();
    for (id, subtopology) in &topology.subtopologies {
        let tasks = number_of_tasks(subtopology, counts)?.ok_or_else(|| {
            StreamsError::invalid_topology(&format!("No source topics found for subtopology {id}"))
        })?;
        changelogs.extend(
            subtopology
                .state_changelog_topics
                .iter()
                .map(|topic| (topic.name.clone(), tasks)),
        );
    }
    counts.decided.extend(changelogs);
    Ok(())
}

fn configured_subtopology(
    subtopology: &Subtopology,
    counts: &PartitionCounts<'_>,
) -> Result<ConfiguredSubtopology, StreamsError> {
    let configure_all = |topics: &[TopicInfo]| -> Result<_, StreamsError> {
        let configured = topics.iter().map(|topic| {
            let configured = configured_topic(topic, &counts.decided)?;
            Ok((topic.name.clone(), configured))
        });
        configured.collect::<Result<BTreeMap<_, _>, _>>()
    };

    let number_of_tasks = number_of_tasks(subtopology, counts)?
        .filter(|&tasks| tasks > 0)
        .ok_or_else(|| StreamsError::unknown("a subtopology without tasks"))?;
    Ok(ConfiguredSubtopology {
        number_of_tasks,
        source_topics: subtopology.source_topics.iter().cloned().collect(),
        repartition_source_topics: configure_all(&subtopology.repartition_source_topics)?,
        repartition_sink_topics: subtopology
            .repartition_sink_topics
            .iter()
            .cloned()
            .collect(),
        state_changelog_topics: configure_all(&subtopology.state_changelog_topics)?,
    })
}

fn configured_topic(
    topic: &TopicInfo,
    decided: &BTreeMap<String, i32>,
) -> Result<ConfiguredInternalTopic, StreamsError> {
    let partitions = if topic.partitions == 0 {
        decided.get(&topic.name).copied()
    } else {
        Some(topic.partitions)
    };
    let partitions = partitions
        .filter(|&partitions| partitions > 0)
        .ok_or_else(|| StreamsError::unknown("an internal topic has no partition count"))?;

    Ok(ConfiguredInternalTopic {
        name: topic.name.clone(),
        partitions,
        replication_factor: (topic.replication_factor != 0).then_some(topic.replication_factor),
        configs: topic
            .topic_configs
            .iter()
            .map(|config| (config.key.clone(), config.value.clone()))
            .collect(),
    })
}

/// Returns the missing internal topics. Fails if an existing one has a wrong partition count.
fn missing_topics(
    subtopologies: &BTreeMap<String, ConfiguredSubtopology>,
    partitions: &dyn Fn(&str) -> Option<i32>,
) -> Result<Vec<CreatableTopic>, ConfigureError> {
    let internal = subtopologies.values().flat_map(|subtopology| {
        subtopology
            .repartition_source_topics
            .values()
            .chain(subtopology.state_changelog_topics.values())
    });
    let internal: BTreeMap<&str, &ConfiguredInternalTopic> =
        internal.map(|topic| (topic.name.as_str(), topic)).collect();

    let mut missing = Vec::new();
    for topic in internal.into_values() {
        match partitions(&topic.name) {
            None => missing.push(to_creatable_topic(topic)),
            Some(found) if found != topic.partitions => {
                return Err(incorrectly_partitioned(format!(
                    "Existing topic {} has different number of partitions: expected {}, found \
                     {found}",
                    topic.name, topic.partitions
                )));
            }
            Some(_) => {}
        }
    }

    Ok(missing)
}

fn to_creatable_topic(topic: &ConfiguredInternalTopic) -> CreatableTopic {
    let config = |(name, value): (&String, &String)| CreatableTopicConfig {
        name: name.clone(),
        value: Some(value.clone()),
        ..Default::default()
    };
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions: topic.partitions,
        replication_factor: topic.replication_factor.unwrap_or(-1),
        configs: topic.configs.iter().map(config).collect(),
        ..Default::default()
    }
}

/// Formats the first three names, followed by a count of the rest.
fn summarize_names<'a>(names: impl Iterator<Item = &'a str>) -> String {
    const MAX_NAMES_SHOWN: usize = 3;
    let names: Vec<&str> = names.collect();
    let shown = names
        .iter()
        .take(MAX_NAMES_SHOWN)
        .copied()
        .collect::<Vec<_>>()
        .join(", ");
    match names.len().saturating_sub(MAX_NAMES_SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} additional topics"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_wire::protocol::error_code::ErrorCode;
    use ottla_wire::protocol::messages::StreamsGroupTopologyValue;
    use ottla_wire::protocol::messages::streams_group_topology_value::{
        CopartitionGroup, TopicConfig,
    };

    fn topic(name: &str, partitions: i32) -> TopicInfo {
        TopicInfo {
            name: name.to_owned(),
            partitions,
            ..Default::default()
        }
    }

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    struct SubBuilder(Subtopology);

    impl SubBuilder {
        fn new(id: &str, sources: &[&str]) -> SubBuilder {
            SubBuilder(Subtopology {
                subtopology_id: id.to_owned(),
                source_topics: names(sources),
                ..Default::default()
            })
        }

        fn repartition_sources(mut self, topics: &[(&str, i32)]) -> SubBuilder {
            self.0.repartition_source_topics = topics
                .iter()
                .map(|(name, partitions)| topic(name, *partitions))
                .collect();
            self
        }

        fn sinks(mut self, topics: &[&str]) -> SubBuilder {
            self.0.repartition_sink_topics = names(topics);
            self
        }

        fn changelogs(mut self, topics: &[&str]) -> SubBuilder {
            self.0.state_changelog_topics = topics.iter().map(|name| topic(name, 0)).collect();
            self
        }

        fn copartition(mut self, sources: &[i16], repartition: &[i16]) -> SubBuilder {
            self.0.copartition_groups.push(CopartitionGroup {
                source_topics: sources.to_vec(),
                repartition_source_topics: repartition.to_vec(),
                ..Default::default()
            });
            self
        }
    }

    fn topology(subtopologies: Vec<SubBuilder>) -> StreamsTopology {
        let subtopologies = subtopologies
            .into_iter()
            .map(|SubBuilder(subtopology)| subtopology)
            .collect();
        StreamsTopology::from_record(StreamsGroupTopologyValue {
            epoch: 3,
            subtopologies,
            ..Default::default()
        })
        .expect("valid")
    }

    fn configured(subtopologies: Vec<SubBuilder>, topics: &[(&str, i32)]) -> ConfiguredTopology {
        configure(&topology(subtopologies), &lookup(topics)).expect("a topology without fault")
    }

    fn lookup(topics: &[(&str, i32)]) -> impl Fn(&str) -> Option<i32> {
        let topics: BTreeMap<String, i32> = topics
            .iter()
            .map(|(name, partitions)| ((*name).to_owned(), *partitions))
            .collect();
        move |name: &str| topics.get(name).copied()
    }

    fn problem(configured: &ConfiguredTopology) -> (i8, &str) {
        let problem = configured.problem.as_ref().expect("a problem");
        (problem.status_code, problem.status_detail.as_str())
    }

    fn to_create(configured: &ConfiguredTopology) -> Vec<(&str, i32)> {
        configured
            .topics_to_create
            .iter()
            .map(|topic| (topic.name.as_str(), topic.num_partitions))
            .collect()
    }

    #[test]
    fn counts_flow_through_repartition_topics_into_changelogs() {
        let subtopologies = || {
            vec![
                // List the downstream subtopology first, to require more than one propagation pass.
                SubBuilder::new("0", &[])
                    .repartition_sources(&[("r2", 0)])
                    .changelogs(&["c0"]),
                SubBuilder::new("1", &[])
                    .repartition_sources(&[("r1", 0)])
                    .sinks(&["r2"])
                    .changelogs(&["c1"]),
                SubBuilder::new("2", &["a", "b"]).sinks(&["r1"]),
            ]
        };

        let before = configured(subtopologies(), &[("a", 2), ("b", 5)]);
        assert_eq!(
            to_create(&before),
            [("c0", 5), ("c1", 5), ("r1", 5), ("r2", 5)]
        );
        assert_eq!(
            problem(&before),
            (
                3,
                "Internal topics are missing: c0, c1, r1 and 1 additional topics"
            )
        );
        assert!(before.ready().is_none());

        let after = configured(
            subtopologies(),
            &[
                ("a", 2),
                ("b", 5),
                ("c0", 5),
                ("c1", 5),
                ("r1", 5),
                ("r2", 5),
            ],
        );

        let tasks: Vec<i32> = after
            .ready()
            .expect("ready")
            .values()
            .map(|subtopology| subtopology.number_of_tasks)
            .collect();
        assert_eq!(tasks, [5, 5, 5]);
    }

    #[test]
    fn missing_source_topics_are_named() {
        let configured = configured(
            vec![SubBuilder::new("0", &["d", "c", "b", "a", "x"])],
            &[("x", 1)],
        );
        assert_eq!(
            problem(&configured),
            (
                1,
                "Source topics a, b, c and 1 additional topics are missing."
            )
        );
        assert_eq!(configured.subtopologies, None);
    }

    #[test]
    fn topics_that_are_joined_must_have_equally_many_partitions() {
        let join = |topics: &[(&str, i32)]| {
            configured(
                vec![SubBuilder::new("0", &["a", "b"]).copartition(&[0, 1], &[])],
                topics,
            )
        };
        assert_eq!(join(&[("a", 2), ("b", 2)]).problem, None);
        let text = "Following topics do not have the same number of partitions: [{a=2, b=3}]";
        assert_eq!(problem(&join(&[("a", 2), ("b", 3)])), (2, text));
    }

    #[test]
    fn a_repartition_topic_takes_the_count_of_the_topic_it_is_joined_with() {
        let subtopologies = |count| {
            vec![
                SubBuilder::new("0", &["big"]).sinks(&["r"]),
                SubBuilder::new("1", &["a"])
                    .repartition_sources(&[("r", count)])
                    .copartition(&[0], &[0]),
            ]
        };
        assert_eq!(
            to_create(&configured(subtopologies(0), &[("a", 2), ("big", 9)])),
            [("r", 2)]
        );
        assert_eq!(
            problem(&configured(subtopologies(4), &[("a", 2), ("big", 9)])),
            (
                2,
                "Number of partitions [4] of repartition topic [r] doesn't match number of \
                 partitions [2] of the source topic."
            )
        );
    }

    #[test]
    fn repartition_topics_that_are_joined_take_the_largest_count_or_the_one_that_is_fixed() {
        let subtopologies = |first, second| {
            vec![
                SubBuilder::new("0", &["a"]).sinks(&["r1"]),
                SubBuilder::new("1", &["b"]).sinks(&["r2"]),
                SubBuilder::new("2", &[])
                    .repartition_sources(&[("r1", first), ("r2", second)])
                    .copartition(&[], &[0, 1]),
            ]
        };

        let topics = [("a", 2), ("b", 6)];
        assert_eq!(
            to_create(&configured(subtopologies(0, 0), &topics)),
            [("r1", 6), ("r2", 6)]
        );
        assert_eq!(
            to_create(&configured(subtopologies(3, 0), &topics)),
            [("r1", 3), ("r2", 3)]
        );

        let text = "Following topics do not have the same number of partitions: [{r1=3, r2=4}]";
        assert_eq!(
            problem(&configured(subtopologies(3, 4), &topics)),
            (2, text)
        );
    }

    #[test]
    fn an_internal_topic_that_exists_must_have_the_right_count() {
        let configured = configured(
            vec![SubBuilder::new("0", &["a"]).changelogs(&["c"])],
            &[("a", 2), ("c", 1)],
        );
        assert_eq!(
            problem(&configured),
            (
                2,
                "Existing topic c has different number of partitions: expected 2, found 1"
            )
        );
    }

    #[test]
    fn invalid_topology_fails_the_request() {
        let code = |subtopologies| {
            configure(&topology(subtopologies), &lookup(&[("a", 1)]))
                .expect_err("a fault")
                .code
        };
        let looping = SubBuilder::new("0", &[])
            .repartition_sources(&[("r", 0)])
            .sinks(&["r"]);
        assert_eq!(code(vec![looping]), ErrorCode::StreamsInvalidTopology);
        assert_eq!(
            code(vec![
                SubBuilder::new("0", &["a"]).repartition_sources(&[("r", 0)])
            ]),
            ErrorCode::StreamsInvalidTopology
        );
        assert_eq!(
            code(vec![SubBuilder::new("0", &[])]),
            ErrorCode::StreamsInvalidTopology
        );
        assert_eq!(
            code(vec![SubBuilder::new("0", &["a"]).copartition(&[1], &[])]),
            ErrorCode::UnknownServerError
        );
        assert_eq!(
            code(vec![SubBuilder::new("0", &["a"]).copartition(&[-1], &[])]),
            ErrorCode::UnknownServerError
        );
        assert_eq!(
            code(vec![
                SubBuilder::new("0", &["a"]).repartition_sources(&[("r", -1)])
            ]),
            ErrorCode::UnknownServerError
        );
    }

    #[test]
    fn internal_topic_is_created_with_requested_settings() {
        let mut subtopology = SubBuilder::new("0", &["a"]).changelogs(&["c", "d"]);
        subtopology.0.state_changelog_topics[0].replication_factor = 3;
        let config = TopicConfig {
            key: "cleanup.policy".to_owned(),
            value: "compact".to_owned(),
            ..Default::default()
        };
        subtopology.0.state_changelog_topics[0].topic_configs = vec![config];
        let configured = configured(vec![subtopology], &[("a", 2)]);
        let [c, d] = configured.topics_to_create.as_slice() else {
            panic!("two topics")
        };
        assert_eq!((c.replication_factor, d.replication_factor), (3, -1));
        assert_eq!(
            (c.configs[0].name.as_str(), c.configs[0].value.as_deref()),
            ("cleanup.policy", Some("compact"))
        );
    }
}
