//! Subject name strategies.

use crate::error::{Result, SerdesError};
use crate::wire::Part;

/// How a serializer derives the subject name. Compatibility is enforced per subject.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SubjectNameStrategy {
    /// `TOPIC-key` or `TOPIC-value`: a topic has one type of record.
    #[default]
    TopicName,
    /// The full name of the Avro record or Protobuf message, or the title of the JSON Schema.
    RecordName,
    /// `TOPIC-NAME`: a topic can have several record types, which evolve independently per topic.
    TopicRecordName,
}

/// Parses a `value.subject.name.strategy` class name, with or without its Java package.
pub fn strategy_of_class(class: &str) -> Option<SubjectNameStrategy> {
    match class
        .trim()
        .trim_start_matches("io.confluent.kafka.serializers.subject.")
    {
        "TopicNameStrategy" => Some(SubjectNameStrategy::TopicName),
        "RecordNameStrategy" => Some(SubjectNameStrategy::RecordName),
        "TopicRecordNameStrategy" => Some(SubjectNameStrategy::TopicRecordName),
        _ => None,
    }
}

/// Returns the subject for a topic's keys or values. `name` is the schema's record name or title.
pub fn subject_name(
    strategy: SubjectNameStrategy,
    topic: &str,
    part: Part,
    name: Option<&str>,
) -> Result<String> {
    match (strategy, name) {
        (SubjectNameStrategy::TopicName, _) => Ok(format!("{topic}-{}", part.name())),
        (SubjectNameStrategy::RecordName, Some(name)) => Ok(name.to_owned()),
        (SubjectNameStrategy::TopicRecordName, Some(name)) => Ok(format!("{topic}-{name}")),
        (_, None) => Err(SerdesError::Config(format!(
            "{strategy:?}Strategy needs a schema with a name or a title"
        ))),
    }
}
