//! Resolves and caches the schemas of records that are read or written.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use ottla_schema::protobuf::outline::has_message;
use ottla_schema::{SchemaType, limits};
use ottla_serdes_core::{
    Cache, Framed, Part, SchemaId, SchemaText, SerdesError, WriterSchemaCache,
};
use ottla_sql_language::{Column, Row, SqlError, SqlResult, SqlType, Value};
use parking_lot::RwLock;

use super::from_columns::{
    generate_schema, is_bare_message, message_name, options_of, root_type, unregistered_schema,
};
use super::physical::SchemaCodec;
use super::reading::ReadPlan;
use super::writing::WritePlan;
use crate::error::{ErrorCause, RecordError, RegistryError, SchemaMismatch};
use crate::format::{Format, FormatSpec};
use crate::json::{Json, leading_value};
use crate::layout::{Input, RowCodec};
use crate::registry::{SchemaRegistry, StoredSchema, subject};

/// Reads the records of one schema or message into the columns.
struct RowReader {
    physical: SchemaCodec,
    reading: ReadPlan,
    is_unwrapped: bool,
}

impl RowReader {
    fn new(
        physical: SchemaCodec,
        root: &SqlType,
        is_unwrapped: bool,
        spec: &FormatSpec,
    ) -> Result<RowReader, RecordError> {
        let schema = physical.schema().ok_or_else(|| {
            RecordError::bad_setup("Unsupported schema: it accepts values of any type")
        })?;
        Ok(RowReader {
            reading: ReadPlan::for_record(root, schema, spec, physical.id),
            physical,
            is_unwrapped,
        })
    }

    fn read(&self, data: &[u8], input: Input<'_>) -> Result<Row, RecordError> {
        let value = self.physical.read(data)?;
        if self.is_unwrapped {
            Ok(vec![self.reading.value(value)?])
        } else {
            self.reading.fields(value, &|column| input.uses(column))
        }
    }
}

struct RowWriter {
    physical: SchemaCodec,
    writing: WritePlan,
    is_unwrapped: bool,
}

impl RowWriter {
    fn new(
        physical: SchemaCodec,
        root: &SqlType,
        is_unwrapped: bool,
        format: Format,
    ) -> Result<RowWriter, RecordError> {
        let schema = physical.schema().ok_or_else(|| {
            RecordError::bad_setup("Unsupported schema: it accepts values of any type")
        })?;
        Ok(RowWriter {
            writing: WritePlan::new(root, schema, format)?,
            physical,
            is_unwrapped,
        })
    }

    fn write(&self, row: &[Value], out: &mut Vec<u8>) -> Result<(), RecordError> {
        let value = if self.is_unwrapped {
            self.writing.value(&row[0])?
        } else {
            self.writing.fields(row)?
        };
        self.physical.write(&value, out)
    }
}

struct WriterSchema {
    stored: StoredSchema,
    /// Cached readers: one per Protobuf message type seen, or just one for other formats.
    sources: RwLock<Sources>,
    /// Parsed lazily, for records that may lack their Protobuf message indexes.
    parsed: OnceLock<Option<Arc<dyn ottla_schema::Schema>>>,
}

impl WriterSchema {
    fn has_message(&self, path: &[i32]) -> bool {
        self.parsed
            .get_or_init(|| self.stored.parse().ok())
            .as_deref()
            .is_some_and(|parsed| has_message(parsed, path))
    }
}

type Sources = Cache<Vec<i32>, Result<Arc<RowReader>, RecordError>>;

/// A format whose records carry a Schema Registry id.
pub(crate) struct RegistryCodec {
    spec: FormatSpec,
    part: Part,
    root: SqlType,
    own: SchemaText,
    /// The fallback reader for JSON_SR schemas that map to no Connect type.
    plain: Option<Json>,
    registry: Option<Arc<dyn SchemaRegistry>>,
    written: RwLock<WriterSchemaCache<Arc<WriterSchema>>>,
    /// Cached writers, keyed by topic.
    targets: RwLock<HashMap<String, Arc<RowWriter>>>,
}

impl RegistryCodec {
    pub(crate) fn new(
        spec: &FormatSpec,
        part: Part,
        columns: &[Column],
        registry: Option<Arc<dyn SchemaRegistry>>,
    ) -> SqlResult<RegistryCodec> {
        Ok(RegistryCodec {
            own: generate_schema(spec, columns)?,
            root: root_type(columns, spec.is_unwrapped()),
            plain: (spec.format == Format::JsonSr).then(|| Json::new(spec, columns)),
            spec: spec.clone(),
            part,
            registry,
            written: RwLock::default(),
            targets: RwLock::default(),
        })
    }

    fn registry(&self) -> Result<&dyn SchemaRegistry, RegistryError> {
        let unset = || {
            RegistryError::Refused(format!(
                "The format {} needs 'ksql.schema.registry.url'",
                self.spec.format
            ))
        };
        self.registry.as_deref().ok_or_else(unset)
    }

    /// Returns the schema with which a record was written, from the cache or the registry.
    fn written(&self, topic: &str, id: SchemaId) -> Result<Arc<WriterSchema>, RecordError> {
        let known = self
            .written
            .read()
            .get(topic, id)
            .map(|found| found.cloned());

        let found = known.unwrap_or_else(|| {
            let found = match self
                .registry()
                .and_then(|registry| registry.schema(id, Some(&subject(topic, self.part))))
            {
                Ok(Some(stored)) => Ok(Arc::new(WriterSchema {
                    stored,
                    sources: RwLock::default(),
                    parsed: OnceLock::new(),
                })),
                Ok(None) => Err(SerdesError::Record(format!(
                    "The Schema Registry has no schema {id}"
                ))),
                Err(RegistryError::Unavailable(reason)) => Err(SerdesError::Unavailable(reason)),
                Err(RegistryError::Refused(reason)) => Err(SerdesError::Config(reason)),
            };

            let weighed = found
                .clone()
                .map(|written| (written.clone(), written.stored.size()));
            self.written.write().put(topic, id, weighed);
            found
        });

        found.map_err(|error| match error {
            SerdesError::Record(reason) => RecordError::bad_record(reason),
            SerdesError::Unavailable(reason) => RegistryError::Unavailable(reason).into(),
            refusal => RecordError::bad_setup(refusal),
        })
    }

    /// Returns the cached reader for a writer schema. `path` has the Protobuf message indexes.
    fn source(&self, written: &WriterSchema, path: &[i32]) -> Result<Arc<RowReader>, RecordError> {
        if let Some(source) = written.sources.read().get(path) {
            return source.clone();
        }
        let physical =
            SchemaCodec::from_message_indexes(&written.stored, path, options_of(&self.spec))
                .map(|physical| physical.with_warning_sink(self.registry.clone()));
        let source = physical
            .and_then(|physical| {
                RowReader::new(physical, &self.root, self.spec.is_unwrapped(), &self.spec)
            })
            .map(Arc::new);
        written
            .sources
            .write()
            .insert(path.to_vec(), source.clone(), written.stored.size(), None);
        source
    }

    /// Returns the cached writer for a topic. Without a schema id, the first call registers the
    /// schema that was generated from the columns.
    fn target(&self, topic: &str) -> Result<Arc<RowWriter>, RecordError> {
        if let Some(target) = self.targets.read().get(topic) {
            return Ok(target.clone());
        }

        let registry = self.registry()?;
        let subject = subject(topic, self.part);
        let stored = match self.spec.schema_id() {
            Some(id) => registry
                .schema(SchemaId::Id(id), Some(&subject))?
                .ok_or_else(|| {
                    RecordError::bad_setup(format!(
                        "Failed to fetch schema for serialization from Schema Registry using \
                         schema id: {id}"
                    ))
                })?,
            None => StoredSchema {
                id: registry.register(&subject, &self.own)?,
                schema: self.own.clone(),
                dependencies: Vec::new(),
            },
        };
        if stored.schema.schema_type != self.own.schema_type {
            return Err(RecordError::bad_setup(self.wrong_type_message(&stored)));
        }

        registry.check_rules(&subject, stored.id)?;
        let physical = SchemaCodec::from_message_name(
            &stored,
            message_name(&self.spec),
            options_of(&self.spec),
        )?
        .with_warning_sink(self.registry.clone());
        let target = Arc::new(RowWriter::new(
            physical,
            &self.root,
            self.spec.is_unwrapped(),
            self.spec.format,
        )?);
        self.targets
            .write()
            .insert(topic.to_owned(), target.clone());
        Ok(target)
    }

    fn wrong_type_message(&self, stored: &StoredSchema) -> String {
        format!(
            "Schema {} has type {}, which does not match format {}",
            stored.id, stored.schema.schema_type, self.spec.format
        )
    }
}

impl RowCodec for RegistryCodec {
    fn read(&self, input: Input<'_>) -> Result<Row, RecordError> {
        let frame = parse_frame(self.part, input)?;
        let written = self.written(input.topic, frame.id)?;
        let mut buffer = [0; limits::DEPTH];
        let (path, data) = match written.stored.schema.schema_type {
            other if other != self.own.schema_type => {
                return Err(RecordError::bad_record(
                    self.wrong_type_message(&written.stored),
                ));
            }
            SchemaType::Protobuf => frame
                .unambiguous_message(&mut buffer, |path| written.has_message(path))
                .map_err(RecordError::bad_record)?,
            _ => (&[][..], frame.data()),
        };

        match (self.source(&written, path), &self.plain) {
            (
                Err(RecordError {
                    fault: ErrorCause::Setup,
                    ..
                }),
                Some(plain),
            ) => {
                let input = Input {
                    bytes: data,
                    ..input
                };
                if let Some(row) = plain.scan(input) {
                    return Ok(row);
                }
                plain.read_with(input, |reason| {
                    let schema_id = written.stored.id;
                    RecordError::schema_mismatch(
                        format_args!("A value of the schema {schema_id} does not fit: {reason}."),
                        SchemaMismatch {
                            schema_id,
                            wider_type: None,
                        },
                    )
                })
            }
            (Ok(source), Some(_)) => source
                .read(data, input)
                .or_else(|error| source.read(leading_value(data).ok_or(error)?.as_bytes(), input)),
            (source, _) => source?.read(data, input),
        }
    }

    fn write(&self, topic: &str, row: &[Value], out: &mut Vec<u8>) -> Result<bool, RecordError> {
        if self.spec.is_unwrapped() && row[0].is_null() {
            return Ok(false);
        }
        let target = self.target(topic)?;
        out.extend_from_slice(target.physical.prefix());
        target.write(row, out).map(|()| true)
    }
}

fn parse_frame(part: Part, input: Input<'_>) -> Result<Framed<'_>, RecordError> {
    Framed::read(part, &[], input.bytes).ok_or_else(|| {
        RecordError::bad_record("Unknown magic byte! The record has no Schema Registry id")
    })
}

/// Reads JSON_SR as plain JSON, ignoring the registered schema.
pub(crate) struct LenientJsonSrCodec {
    pub(crate) reader: Json,
    pub(crate) writer: Arc<dyn RowCodec>,
    pub(crate) part: Part,
}

impl RowCodec for LenientJsonSrCodec {
    fn read(&self, input: Input<'_>) -> Result<Row, RecordError> {
        self.reader.read(Input {
            bytes: parse_frame(self.part, input)?.data(),
            ..input
        })
    }

    fn write(&self, topic: &str, row: &[Value], out: &mut Vec<u8>) -> Result<bool, RecordError> {
        self.writer.write(topic, row, out)
    }
}

/// The PROTOBUF_NOSR codec: derives the message from the columns, and writes no schema id.
pub(crate) struct ProtobufNoSrCodec {
    source: RowReader,
    target: RowWriter,
    is_unwrapped: bool,
}

impl ProtobufNoSrCodec {
    pub(crate) fn new(spec: &FormatSpec, columns: &[Column]) -> SqlResult<ProtobufNoSrCodec> {
        let is_bare = is_bare_message(spec, columns);
        let stored = unregistered_schema(spec, columns)?;
        let root = root_type(columns, is_bare);
        let physical = || SchemaCodec::from_message_name(&stored, None, options_of(spec));
        let source = physical().and_then(|physical| RowReader::new(physical, &root, is_bare, spec));
        let target =
            physical().and_then(|physical| RowWriter::new(physical, &root, is_bare, spec.format));
        let refused = |error: RecordError| SqlError::new(error.message);
        Ok(ProtobufNoSrCodec {
            source: source.map_err(refused)?,
            target: target.map_err(refused)?,
            is_unwrapped: spec.is_unwrapped(),
        })
    }
}

impl RowCodec for ProtobufNoSrCodec {
    fn read(&self, input: Input<'_>) -> Result<Row, RecordError> {
        self.source.read(input.bytes, input)
    }

    fn write(&self, _: &str, row: &[Value], out: &mut Vec<u8>) -> Result<bool, RecordError> {
        if self.is_unwrapped && row[0].is_null() {
            Ok(false)
        } else {
            self.target.write(row, out).map(|()| true)
        }
    }
}
