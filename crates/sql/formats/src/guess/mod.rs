//! Guesses the format and the columns of a topic from a sample of its records.
//!
//! `sample` summarizes records, and `shape` the values at each JSON path. `registered` adds what
//! their schemas state. `projection` reads records with the inferred schema, and detects those that
//! would change it.

mod projection;
mod registered;
mod sample;
mod shape;

use std::sync::Arc;

use ottla_java::json::Json;
use ottla_serdes_core::Part;
use ottla_sql_language::{Column, SqlError, SqlResult, SqlType};
use ottla_wire::protocol::batch::RecordHeader;

pub use self::projection::{Projection, SchemaDrift, UsedFields};
pub use self::sample::{Sample, is_blank};
use crate::declared::{TopicSchemas, parse_frame};
use crate::format::{Format, FormatSpec};
use crate::inferred_type::{InferredType, Member};
use crate::registry::{SchemaRegistry, subject};

#[derive(Clone, Debug, PartialEq)]
pub struct SchemaGuess {
    pub part: Part,
    pub spec: FormatSpec,
    /// The inferred columns. A key becomes ROWKEY (absent if all keys are null), and an unwrapped
    /// value ROWVAL. Other names are uppercased unless they would collide.
    pub columns: Vec<Column>,
    /// Inference details per column. Empty for the binary types of the KAFKA format.
    pub members: Vec<Member>,
    /// The fields that cannot be columns because their names are reserved.
    pub reserved: Vec<String>,
    schemas: Option<TopicSchemas>,
    /// Whether only zeros were sampled, so the BIGINT could equally be a DOUBLE.
    has_only_zeros: bool,
}

impl SchemaGuess {
    /// Returns whether the columns are the members of JSON objects.
    pub fn is_json_object(&self) -> bool {
        self.spec.format == Format::Json && !self.spec.is_unwrapped()
    }

    /// Whether both guesses apply the same defaults and renamings to the records that both know.
    pub fn resolves_like(&self, other: &SchemaGuess) -> bool {
        self.spec == other.spec && self.schemas == other.schemas
    }

    /// Whether the record is an outlier, which is skipped and must not change the inferred schema.
    pub fn is_outlier(&self, headers: &[RecordHeader], bytes: &[u8]) -> bool {
        match &self.members[..] {
            _ if self.schemas.is_some() || self.is_json_object() => {
                parse_frame(self.part, headers, bytes).is_none()
                    && !matches!(
                        sample::parse_document(self.part, bytes),
                        Some(Json::Object(_))
                    )
            }
            [
                Member {
                    kind: InferredType::Text(_),
                    ..
                },
            ] => {
                self.part == Part::Value
                    && self.spec.format == Format::Kafka
                    && str::from_utf8(bytes).is_err()
            }
            _ => false,
        }
    }

    /// Whether these bytes, though readable as KAFKA, contradict the inferred type.
    pub fn is_refuted_by(&self, bytes: &[u8]) -> bool {
        let ([column], Format::Kafka) = (&self.columns[..], self.spec.format) else {
            return false;
        };
        match (&column.sql_type, self.part) {
            (SqlType::String, Part::Key) => sample::text(bytes).is_none(),
            (SqlType::String, Part::Value) => self
                .members
                .iter()
                .any(|member| member.kind == InferredType::Unknown),
            (SqlType::Double, _) => !sample::is_double(bytes),
            (SqlType::BigInt, _) => self.has_only_zeros && bytes != [0; 8],
            _ => false,
        }
    }
}

/// Infers a schema from a sample (newest last), or from the topic's subject if it is empty.
pub fn guess(
    topic: &str,
    sample: &mut Sample,
    registry: Option<&Arc<dyn SchemaRegistry>>,
) -> SqlResult<SchemaGuess> {
    let part = sample.part;
    let frames = std::mem::take(&mut sample.frames);

    // A topic that has moved to a schema still has its older JSON objects.
    let has_schemas = sample.counts.framed > 0
        && (sample.counts.framed + sample.counts.objects) * 2 > sample.counts.all;
    let mut advice = Some("give the URL of the registry");
    if let Some(registry) =
        registry.filter(|_| has_schemas || sample.is_empty() || sample.schemas.is_some())
    {
        let failed = |error| {
            SqlError::new(format!(
                "Cannot read the schema of the subject {}: {error}",
                subject(topic, part)
            ))
        };

        match registered::guess(topic, sample, &frames, registry).map_err(failed)? {
            registered::Outcome::Found(guess) => return Ok(*guess),
            registered::Outcome::Unrelated => {}
            registered::Outcome::UnknownIds => {
                advice = Some("the registry does not know them; check its URL")
            }
            registered::Outcome::Undecodable => advice = None,
        }
    }

    // JSON with its schema id in a header is readable without the schema.
    frames.iter().for_each(|(_, bytes)| sample.add_plain(bytes));
    let counts = &sample.counts;

    // The integer 0x0000_0001_0000_0000 also starts like the Confluent wire format.
    let needs_registry = || {
        sample.is_framed() && counts.of_eight_bytes < counts.all && counts.documents < counts.framed
    };
    match advice.filter(|_| needs_registry()) {
        Some(next) => Err(SqlError::new(format!(
            "The {}s of the topic {topic} reference schemas of a Schema Registry: {next}",
            part.name()
        ))),
        None => Ok(sample.guess_without_schema()),
    }
}
