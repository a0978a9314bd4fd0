//! The schemas of one topic's keys or values, each resolved against the newest of its type.

use std::cmp::Reverse;
use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;

use ottla_data::json::DIALECT;
use ottla_java::json::{self, Dialect};
use ottla_schema::protobuf::outline::resolve_message_types;
use ottla_schema::{CodecOptions, Schema, SchemaType};
use ottla_serdes_core::{
    Decoded, Framed, Notices, Part, RecordReader, SchemaId, unknown_fields_notice,
};
use ottla_wire::protocol::batch::RecordHeader;

use super::node::Node;
use super::{avro, evolution, json_schema, protobuf, rewrite};
use crate::error::RecordError;
use crate::inferred_type::InferredType;
use crate::registry::{SchemaRegistry, StoredSchema, subject};

/// The limit on the schema ids of a topic, and on its types of record.
const MAX_SCHEMAS: usize = 10_000;

pub(crate) fn parse_frame<'a>(
    part: Part,
    headers: &'a [RecordHeader],
    bytes: &'a [u8],
) -> Option<Framed<'a>> {
    Framed::read(part, headers, bytes).filter(Framed::has_plausible_id)
}

fn codec_options() -> CodecOptions {
    CodecOptions {
        plain_json: true,
        bare_values: true,
        preserve_field_names: true,
        for_sql: true,
        ..CodecOptions::default()
    }
}

struct ParsedSchema {
    stored: StoredSchema,
    parsed: Arc<dyn Schema>,
    reader: RecordReader,
}

impl ParsedSchema {
    fn new(stored: StoredSchema) -> Result<Arc<ParsedSchema>, RecordError> {
        let unusable = |reason: &dyn fmt::Display| {
            RecordError::bad_setup(format!("The schema {} cannot be used: {reason}", stored.id))
        };
        let parsed = stored.parse().map_err(|error| unusable(&error))?;
        let reader =
            RecordReader::new(&*parsed, &codec_options()).map_err(|error| unusable(&error))?;
        Ok(Arc::new(ParsedSchema {
            stored,
            parsed,
            reader,
        }))
    }

    /// Describes the schema, or the Protobuf message with this name, by default the first.
    fn describe(&self, message: Option<&str>) -> Option<Node> {
        Some(match self.parsed.schema_type() {
            SchemaType::Avro => avro::describe(
                ottla_schema::avro::types_of(&*self.parsed)?,
                &codec_options(),
            ),
            SchemaType::Json => {
                json_schema::describe(self.parsed.canonical(), &self.stored.dependencies)
            }
            SchemaType::Protobuf => {
                let path =
                    message.map_or(Some(&[0][..]), |name| self.reader.message_indexes(name))?;
                protobuf::describe(&resolve_message_types(&*self.parsed, path).ok()?)
            }
        })
    }
}

/// A schema, or one message of a Protobuf schema.
#[derive(Clone)]
struct RecordType {
    schema: Arc<ParsedSchema>,
    message: Option<String>,
    node: Arc<Node>,
    /// Whether the schema is the latest version of the topic's subject.
    is_latest: bool,
}

#[derive(Clone)]
struct Writer {
    written: RecordType,
    /// The node after resolution, and whether it changes records.
    resolved: Option<(Arc<Node>, bool)>,
}

/// A schema and its indexes in `TopicSchemas::writers`.
type KnownSchema = (Arc<ParsedSchema>, Vec<usize>);

#[derive(Clone)]
pub(crate) struct TopicSchemas {
    registry: Arc<dyn SchemaRegistry>,
    subject: String,
    part: Part,
    latest: Option<Arc<ParsedSchema>>,
    /// `None` if the registry does not know the id.
    by_id: HashMap<SchemaId, Option<KnownSchema>>,
    writers: Vec<Writer>,
    /// The types that the columns come from, newest first.
    readers: Vec<RecordType>,
    /// The uppercased names for which aliases are added.
    pub(crate) requested: BTreeSet<String>,
    /// The same, and the names of all columns: one type's column may be an alias in another.
    top_level_names: BTreeSet<String>,
    /// Counts the changes to how a known writer is resolved.
    revision: usize,
    notices: Notices,
}

impl TopicSchemas {
    pub(crate) fn new(
        registry: Arc<dyn SchemaRegistry>,
        topic: &str,
        part: Part,
    ) -> Result<TopicSchemas, RecordError> {
        let subject = subject(topic, part);
        let latest = registry
            .latest(&subject)?
            .and_then(|stored| ParsedSchema::new(stored).ok());
        let (by_id, writers, readers, requested, top_level_names, notices) = Default::default();
        Ok(TopicSchemas {
            registry,
            subject,
            part,
            latest,
            by_id,
            writers,
            readers,
            requested,
            top_level_names,
            revision: 0,
            notices,
        })
    }

    pub(crate) fn has_subject(&self) -> bool {
        self.latest.is_some()
    }

    /// Whether no record had a schema that the registry knows.
    pub(crate) fn is_empty(&self) -> bool {
        self.writers.is_empty()
    }

    pub(crate) fn lookups(&self) -> usize {
        self.by_id.len()
    }

    /// Fetches a record's schema if it is new. Returns the index of its writer.
    pub(crate) fn add(&mut self, frame: &Framed<'_>) -> Result<usize, RecordError> {
        let has_room = self.by_id.len().max(self.writers.len()) < MAX_SCHEMAS;
        let too_many = || {
            RecordError::bad_record(format!(
                "The topic has more than {MAX_SCHEMAS} schemas; declare it with CREATE STREAM"
            ))
        };

        let known = match self.by_id.entry(frame.id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(_) if !has_room => return Err(too_many()),
            Entry::Vacant(new) => {
                let schema = self
                    .registry
                    .schema(frame.id, Some(&self.subject))?
                    .map(ParsedSchema::new)
                    .transpose()?;
                new.insert(schema.map(|schema| (schema, Vec::new())))
            }
        };

        let (schema, indexes) = known.as_mut().ok_or_else(|| {
            RecordError::bad_record(format!("The Schema Registry has no schema {}", frame.id))
        })?;
        let message = schema.reader.message_name(frame);
        if let Some(index) = indexes
            .iter()
            .find(|index| self.writers[**index].written.message.as_deref() == message)
        {
            return Ok(*index);
        }

        let node = has_room
            .then(|| schema.describe(message).unwrap_or_default())
            .ok_or_else(too_many)?;
        let written = RecordType {
            schema: Arc::clone(schema),
            message: message.map(str::to_owned),
            node: node.into(),
            is_latest: false,
        };
        indexes.push(self.writers.len());
        self.writers.push(Writer {
            written,
            resolved: None,
        });
        Ok(self.writers.len() - 1)
    }

    /// Resolves all writers. Returns the newest one's format, and a type that holds all records.
    pub(crate) fn resolve(&mut self) -> Option<(SchemaType, InferredType)> {
        let mut newest_first = Vec::from_iter(0..self.writers.len());
        newest_first.sort_by_key(|index| Reverse(self.writers[*index].written.schema.stored.id));
        let latest = self.latest_types();
        self.readers = latest
            .iter()
            .chain(
                newest_first
                    .iter()
                    .map(|index| &self.writers[*index].written),
            )
            .cloned()
            .collect();

        let newest = self.readers.iter().filter(|own| {
            self.reader_of(own)
                .is_none_or(|reader| Arc::ptr_eq(&reader.node, &own.node))
        });
        let columns = newest
            .filter_map(|reader| reader.node.as_record())
            .flat_map(|record| record.shown_names());
        self.top_level_names = columns.chain(self.requested.iter().cloned()).collect();

        let mut kinds: Vec<InferredType> = latest
            .iter()
            .map(|own| self.resolved(own).0.to_type())
            .collect();
        for index in newest_first {
            let resolved = self.resolved(&self.writers[index].written);
            kinds.push(resolved.0.to_type());
            let before = self.writers[index].resolved.replace(resolved.clone());
            if before.is_some_and(|before| before != resolved) {
                self.revision += 1;
            }
        }

        // A stray scalar must not turn the columns of the other records into one string.
        if kinds
            .iter()
            .any(|kind| matches!(kind, InferredType::Struct(_)))
        {
            kinds.retain(|kind| matches!(kind, InferredType::Struct(_)));
        }

        Some((
            self.readers.first()?.schema.parsed.schema_type(),
            kinds.into_iter().reduce(InferredType::merge)?,
        ))
    }

    /// Describes the subject's latest schema, which may have columns that no record has yet.
    fn latest_types(&self) -> Vec<RecordType> {
        let Some(schema) = &self.latest else {
            return Vec::new();
        };
        let written = self
            .writers
            .iter()
            .map(|writer| &writer.written)
            .filter(|own| own.schema.parsed.schema_type() == schema.parsed.schema_type());
        let messages: BTreeSet<Option<String>> = written
            .map(|own| own.message.clone())
            .chain(self.is_empty().then_some(None))
            .collect();

        let describe = |message: Option<String>| {
            Some(RecordType {
                node: schema.describe(message.as_deref())?.into(),
                schema: Arc::clone(schema),
                message,
                is_latest: true,
            })
        };
        messages.into_iter().filter_map(describe).collect()
    }

    fn reader_of(&self, written: &RecordType) -> Option<&RecordType> {
        self.readers.iter().find(|reader| {
            reader.schema.parsed.schema_type() == written.schema.parsed.schema_type()
                && evolution::is_same_type(
                    &written.node,
                    &reader.node,
                    reader.is_latest && reader.message.is_none(),
                )
        })
    }

    fn resolved(&self, written: &RecordType) -> (Arc<Node>, bool) {
        let mut node = Node::clone(&written.node);
        if let Some(reader) = self.reader_of(written) {
            evolution::resolve(&mut node, &reader.node);
        }
        node.add_aliases(&self.top_level_names, &self.requested, 0);
        let changes_records = rewrite::is_needed(&node);
        (node.into(), changes_records)
    }

    /// Replaces `out` with the JSON of a record's columns. Returns whether its type is new.
    pub(crate) fn decode(
        &mut self,
        frame: &Framed<'_>,
        out: &mut Vec<u8>,
    ) -> Result<bool, RecordError> {
        let index = self.add(frame)?;
        out.clear();

        let decoded = self.writers[index].written.schema.reader.framed(frame, out);
        let decoded = decoded
            .map_err(|error| RecordError::bad_record(format!("schema {}: {error}", frame.id)))?;
        if let Decoded::Json {
            unknown_fields: 1..,
            ..
        } = decoded
        {
            self.notices.warn(&unknown_fields_notice(self.part));
        }

        self.notices
            .take()
            .iter()
            .for_each(|notice| self.registry.tell(&notice.text));
        let is_new = self.writers[index].resolved.is_none();
        if is_new {
            self.writers[index].resolved = Some(self.resolved(&self.writers[index].written));
        }

        if let Some((node, needs_rewrite)) = &self.writers[index].resolved
            && *needs_rewrite
        {
            let text = str::from_utf8(out)
                .map_err(RecordError::bad_record)?
                .to_owned();
            out.clear();

            rewrite::write(
                node,
                &json::read(
                    &text,
                    Dialect {
                        keeps_repeated_names: false,
                        ..DIALECT
                    },
                )
                .map_err(RecordError::bad_record)?,
                out,
            );

            if out.len() > rewrite::MAX_BYTES {
                return Err(RecordError::bad_record(format!(
                    "With its defaults, the record exceeds {} MiB",
                    rewrite::MAX_BYTES >> 20
                )));
            }
        }

        Ok(is_new)
    }
}

impl PartialEq for TopicSchemas {
    fn eq(&self, other: &TopicSchemas) -> bool {
        (&self.subject, self.revision) == (&other.subject, other.revision)
    }
}

impl fmt::Debug for TopicSchemas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at revision {}", self.subject, self.revision)
    }
}
