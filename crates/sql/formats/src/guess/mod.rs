//! Guesses the format and the columns of a topic from a sample of its records.
//!
//! `sample` summarizes records, and `shape` the values at each JSON path. `projection` reads
//! records with the inferred schema, and detects those that would change it.

mod omissions;
mod projection;
mod sample;
mod shape;

use ottla_data::registry::Options;
use ottla_java::json::Json;
use ottla_schema::SchemaType;
use ottla_serdes::internal::{Framed, Part, SchemaId};
use ottla_sql_language::{Column, SqlError, SqlResult, SqlType, is_system_column};

pub use self::omissions::OmittedFieldFinder;
pub use self::projection::{Projection, SchemaDrift, UsedFields};
pub use self::sample::{Sample, is_blank};
pub use self::shape::{InferredType, Member, StringContent};
use crate::format::{Format, FormatSpec, property};
use crate::registered::SchemaCodec;
use crate::registry::{SchemaRegistry, StoredSchema, subject};
use crate::schemas::columns_of;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaGuess {
    pub part: Part,
    /// The inferred format. Decoding is strict unless a JSON or Protobuf schema is used.
    pub spec: FormatSpec,
    /// The inferred columns. A key becomes ROWKEY (absent if all keys are null), and an unwrapped
    /// value ROWVAL. Other names are uppercased unless they would collide.
    pub columns: Vec<Column>,
    /// Inference details per column for JSON and text. Empty for other formats.
    pub members: Vec<Member>,
    /// Whether only zeros were sampled, so the BIGINT could equally be a DOUBLE.
    has_only_zeros: bool,
}

impl SchemaGuess {
    /// Returns whether the columns are the members of JSON objects.
    pub fn is_json_object(&self) -> bool {
        self.spec.format == Format::Json && !self.spec.is_unwrapped()
    }

    /// Whether the record is an outlier, which is skipped and must not change the inferred schema.
    pub fn is_outlier(&self, bytes: &[u8]) -> bool {
        match &self.members[..] {
            _ if self.spec.format.uses_registry() => sample::parse_frame(self.part, bytes).is_none(),
            _ if self.is_json_object() => !matches!(sample::parse_document(self.part, bytes), Some(Json::Object(_))),
            [Member { kind: InferredType::Text(_), .. }] => {
                self.part == Part::Value && self.spec.format == Format::Kafka && str::from_utf8(bytes).is_err()
            }
            _ => false,
        }
    }

    /// Whether these bytes, though readable as KAFKA, contradict the inferred type.
    pub fn is_refuted_by(&self, bytes: &[u8]) -> bool {
        let ([column], Format::Kafka) = (&self.columns[..], self.spec.format) else { return false };
        match (&column.sql_type, self.part) {
            (SqlType::String, Part::Key) => sample::text(bytes).is_none(),
            (SqlType::String, Part::Value) => self.members.iter().any(|member| member.kind == InferredType::Unknown),
            (SqlType::Double, _) => !sample::is_double(bytes),
            (SqlType::BigInt, _) => self.has_only_zeros && bytes != [0; 8],
            _ => false,
        }
    }
}

/// Infers a schema from a sample (newest last), or from the topic's subject if it is empty.
pub fn guess(topic: &str, sample: &Sample, registry: Option<&dyn SchemaRegistry>) -> SqlResult<SchemaGuess> {
    let (part, is_framed) = (sample.part, sample.is_framed());
    let frames: Vec<Framed<'_>> = sample.frames.iter().filter_map(|bytes| sample::parse_frame(part, bytes)).collect();
    if let Some(registry) = registry.filter(|_| is_framed || sample.is_empty()) {
        let subject = subject(topic, part);
        let failed = |error| SqlError::new(format!("Cannot read the schema of the subject {subject}: {error}"));
        let latest = registry.latest(&subject).map_err(failed)?;
        // Without a subject, the schema id may be a coincidence, as with a windowed BIGINT key.
        if latest.is_none() && registry.is_discovered() {
            return guess(topic, sample, None);
        }
        let written = frames.last().map(|frame| registry.schema(frame.id, Some(&subject))).transpose().map_err(failed)?.flatten();
        // Keys that fail to decode are either windowed or only resemble the wire format.
        if part == Part::Key
            && written.as_ref().zip(frames.last()).is_some_and(|(stored, last)| decodes_no_sample(stored, last.id, &frames))
        {
            return Ok(sample.guess_without_schema());
        }
        // Prefer the latest schema, which has the newest columns. The Protobuf message type,
        // however, must come from a record.
        let message = written.as_ref().zip(frames.last()).and_then(|(stored, frame)| SchemaCodec::message_of(stored, frame));
        let newer = latest.filter(|latest| match &written {
            Some(written) => written.schema.schema_type == latest.schema.schema_type,
            None => sample.is_empty(),
        });
        match (newer.map(|stored| from_schema(&stored, message.clone(), part)), written) {
            (Some(Ok(found)), _) => return Ok(found),
            (_, Some(stored)) => return from_schema(&stored, message, part),
            (Some(Err(error)), None) => return Err(error),
            (None, None) => {}
        }
    }
    // The integer 0x0000_0001_0000_0000 also starts like the Confluent wire format.
    if is_framed && sample.counts.of_eight_bytes < sample.counts.all {
        let next = if registry.is_some() { "the registry does not know them; check its URL" } else { "give the URL of the registry" };
        return Err(SqlError::new(format!("The {}s of the topic {topic} reference schemas of a Schema Registry: {next}", part.name())));
    }
    Ok(sample.guess_without_schema())
}

/// Whether this is an Avro schema that cannot fully decode any of its sampled records.
fn decodes_no_sample(stored: &StoredSchema, id: SchemaId, frames: &[Framed<'_>]) -> bool {
    let options = Options { rejects_trailing_bytes: true, ..Options::default() };
    let fails = |physical: SchemaCodec| frames.iter().filter(|frame| frame.id == id).all(|frame| physical.read(frame.data()).is_err());
    stored.schema.schema_type == SchemaType::Avro && SchemaCodec::from_message_indexes(stored, &[], options).is_ok_and(fails)
}

fn from_schema(stored: &StoredSchema, message: Option<String>, part: Part) -> SqlResult<SchemaGuess> {
    let mut spec = match stored.schema.schema_type {
        SchemaType::Avro => FormatSpec { is_strict: true, ..FormatSpec::new(Format::Avro) },
        SchemaType::Json => FormatSpec::new(Format::JsonSr),
        SchemaType::Protobuf => FormatSpec::new(Format::Protobuf).with(property::UNWRAP_PRIMITIVES, "true"),
    };
    if let Some(name) = message {
        spec = spec.with(property::FULL_SCHEMA_NAME, name);
    }
    let bare = spec.clone().with_wrapping(spec.format.key_wrapping(1));
    let candidates = if part == Part::Key { [&bare, &bare] } else { [&spec, &bare] };
    let mut failure = None;
    for (spec, keeps_case) in candidates.into_iter().flat_map(|spec| [(spec, false), (spec, true)]) {
        match columns_of(stored, part, spec, keeps_case) {
            Ok(mut columns) => {
                columns.retain(|column| !is_system_column(&column.name));
                return Ok(SchemaGuess { part, spec: spec.clone(), columns, members: Vec::new(), has_only_zeros: false });
            }
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    let reason = failure.map(|error| error.message).unwrap_or_default();
    Err(SqlError::new(format!("Cannot infer columns from schema {}: {reason}", stored.id)))
}
