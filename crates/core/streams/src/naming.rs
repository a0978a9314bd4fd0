//! Topics known only at run time: pattern subscriptions and dynamically routed outputs.

use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::{escape, topic_name};

use crate::description::{Description, Naming, TopicDescription};
use crate::error::StreamsError;

/// The (sub-topology index, input index) of a pattern subscription.
pub(crate) type PatternInput = (usize, usize);

impl TopicDescription {
    pub(crate) fn is_fixed(&self) -> bool {
        matches!(self.naming, Naming::Fixed)
    }
}

impl Description {
    pub(crate) fn patterns(&self) -> impl Iterator<Item = (PatternInput, &Pattern)> {
        self.subtopologies
            .iter()
            .enumerate()
            .flat_map(|(id, subtopology)| {
                subtopology
                    .inputs
                    .iter()
                    .enumerate()
                    .filter_map(move |(at, input)| match &input.naming {
                        Naming::Pattern(pattern) => Some(((id, at), pattern)),
                        _ => None,
                    })
            })
    }

    pub(crate) fn pattern_name(&self, (subtopology, input): PatternInput) -> &str {
        &self.subtopologies[subtopology].inputs[input].name
    }

    /// Returns a topic's pattern. Kafka's and this application's internal topics never match.
    pub(crate) fn matching(&self, topic: &str) -> Result<Option<PatternInput>, StreamsError> {
        let mut found = None;
        for (input, pattern) in self.patterns() {
            let name = self.pattern_name(input);
            let is_match = pattern.is_match(topic).map_err(|error| {
                StreamsError::Topology(format!("the pattern {name} fails: {error}"))
            })?;
            let is_read =
                is_match && topic_name::validate(topic).is_ok() && !self.is_internal(topic);
            if is_read && let Some(other) = found.replace(input) {
                let other = self.pattern_name(other);
                return Err(StreamsError::Topology(format!(
                    "the patterns {other} and {name} both match {topic}; narrow one of them"
                )));
            }
        }
        Ok(found)
    }

    pub(crate) fn is_matched(&self, topic: &str) -> bool {
        self.matching(topic) != Ok(None)
    }

    /// Includes the internal topics left by earlier versions of the topology.
    pub(crate) fn is_internal(&self, topic: &str) -> bool {
        topic_name::is_internal(topic)
            || self.is_repartition(topic)
            || self.is_own(topic, "-changelog")
    }

    /// Whether `topic` is a repartition topic of this or any other version of the topology.
    pub(crate) fn is_repartition(&self, topic: &str) -> bool {
        topic_name::REPARTITION_ENDINGS
            .iter()
            .any(|ending| self.is_own(topic, ending))
            || self
                .sinks
                .iter()
                .any(|sink| sink.internal && sink.name == topic)
    }

    fn is_own(&self, topic: &str, ending: &str) -> bool {
        topic
            .strip_prefix(&self.application_id)
            .is_some_and(|rest| rest.starts_with('-') && rest.ends_with(ending))
    }

    /// Rejects a pattern that matches an explicitly named topic, or that feeds a store.
    pub(crate) fn check_patterns(&self) -> Result<(), String> {
        let inputs = self
            .subtopologies
            .iter()
            .flat_map(|subtopology| &subtopology.inputs)
            .map(|input| (input, "reads by its name"));

        for (topic, use_) in inputs
            .chain(self.sinks.iter().map(|sink| (sink, "writes")))
            .filter(|(topic, _)| topic.is_fixed())
        {
            let Some(input) = self.matching(&topic.name).transpose() else {
                continue;
            };
            let pattern = input.map_or("a pattern".to_owned(), |input| {
                format!("the pattern {}", self.pattern_name(input))
            });
            return Err(format!(
                "{pattern} matches {}, which the application {use_}; narrow the pattern",
                topic.name
            ));
        }

        for (input, _) in self.patterns() {
            if let Some(store) = self.subtopologies[input.0].stores.first() {
                return Err(format!(
                    "the store {} is in the tasks that read {}, whose topics may have any number \
                     of partitions; repartition first",
                    self.stores[*store].name,
                    self.pattern_name(input)
                ));
            }
        }

        Ok(())
    }

    /// Checks that a record may be routed to this topic.
    pub(crate) fn check_routed_topic(&self, topic: &str) -> Result<(), String> {
        topic_name::validate(topic).map_err(|cause| escape::line(&cause).to_string())?;
        if self.is_internal(topic) {
            Err(format!(
                "cannot route a record to the internal topic {topic}"
            ))
        } else if self.is_matched(topic) {
            Err(format!(
                "cannot route a record to the topic {topic}, which a pattern of the application \
                 reads; narrow the pattern"
            ))
        } else {
            Ok(())
        }
    }
}
