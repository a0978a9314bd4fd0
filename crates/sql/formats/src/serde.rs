//! Reads and writes the key or the value of records.

use std::any::Any;
use std::sync::Arc;

use ottla_serdes_core::Part;
use ottla_sql_language::{Column, Row, SqlError, SqlResult, SqlType, Value};

use crate::delimited::Delimited;
use crate::error::RecordError;
use crate::format::{Format, FormatSpec};
use crate::json::{Json, Transcoder};
use crate::kafka::Kafka;
use crate::layout::{Input, RowCodec, format_columns};
use crate::registered::{LenientJsonSrCodec, ProtobufNoSrCodec, RegistryCodec};
use crate::registry::SchemaRegistry;
use crate::schemas::spec_for_insert;

/// Rejects columns that the format cannot hold, with ksqlDB's messages. Does no I/O.
pub fn validate(spec: &FormatSpec, part: Part, columns: &[Column]) -> SqlResult<()> {
    Serde::new(spec, part, columns, None).map(drop)
}

/// A thread-safe serde for a key or value. Clones share a schema cache; a miss blocks.
#[derive(Clone)]
pub struct Serde {
    /// `None` if there is no column.
    layout: Option<Arc<dyn RowCodec>>,
    part: Part,
    columns: usize,
    used: Arc<[bool]>,
    on_mismatch: Option<Arc<dyn Fn(RecordError) -> RecordError + Send + Sync>>,
}

impl Serde {
    /// Creates a serde after running [`validate`]. The registry is contacted lazily.
    pub fn new(
        spec: &FormatSpec,
        part: Part,
        columns: &[Column],
        registry: Option<Arc<dyn SchemaRegistry>>,
    ) -> SqlResult<Serde> {
        let has_map = |column: &&Column| {
            column
                .sql_type
                .contains(&|inner| matches!(inner, SqlType::Map(..)))
        };

        if let Some(column) = columns.iter().find(has_map).filter(|_| part == Part::Key) {
            return Err(SqlError::new(format!(
                "Map keys, including types that contain maps, are not supported as they may lead \
                 to unexpected behavior due to inconsistent serialization. Key column name: `{}`. \
                 Column type: {}.",
                column.name, column.sql_type
            )));
        }

        spec.validate_properties()?;
        let layout = layout(spec, part, columns, registry).map_err(|reason| {
            SqlError::new(format!(
                "{} format does not support schema.\nformat: {}\nschema: Persistence{{columns={}, \
                 features=[{}]}}\nreason: {reason}",
                if part == Part::Key { "Key" } else { "Value" },
                spec.format,
                format_columns(columns),
                spec.wrapping.map_or("", |wrapping| wrapping.name())
            ))
        })?;

        Ok(Serde {
            layout,
            part,
            columns: columns.len(),
            used: Arc::default(),
            on_mismatch: None,
        })
    }

    /// Creates the serde for `INSERT … VALUES`. Uses the topic's latest schema when ksqlDB would,
    /// and fails if the registered key schema has different columns.
    pub fn for_insert(
        spec: &FormatSpec,
        part: Part,
        columns: &[Column],
        topic: &str,
        source: &str,
        registry: Option<Arc<dyn SchemaRegistry>>,
    ) -> SqlResult<Serde> {
        match &registry {
            Some(known) if spec.format.uses_registry() && !columns.is_empty() => Serde::new(
                &spec_for_insert(&**known, topic, source, part, spec, columns)?,
                part,
                columns,
                registry,
            ),
            _ => Serde::new(spec, part, columns, registry),
        }
    }

    /// Returns a reader that may leave unused columns NULL. It still validates them, unless the
    /// record has a registered schema, so the set of skipped records does not depend on the
    /// projection.
    #[must_use]
    pub fn only(self, used: &[bool]) -> Serde {
        Serde {
            used: used.into(),
            ..self
        }
    }

    /// Returns a reader that passes each error with a [`RecordError::mismatch`] through `handler`.
    #[must_use]
    pub fn on_mismatch(
        self,
        handler: impl Fn(RecordError) -> RecordError + Send + Sync + 'static,
    ) -> Serde {
        Serde {
            on_mismatch: Some(Arc::new(handler)),
            ..self
        }
    }

    /// Returns a reader that skips the schema id and reads JSON_SR as plain JSON, without the
    /// registry. Other formats are unaffected. Takes the same arguments as [`Serde::new`].
    #[must_use]
    pub fn ignoring_json_schemas(self, spec: &FormatSpec, columns: &[Column]) -> Serde {
        let Some(writer) = self
            .layout
            .clone()
            .filter(|_| spec.format == Format::JsonSr)
        else {
            return self;
        };
        Serde {
            layout: Some(Arc::new(LenientJsonSrCodec {
                reader: Json::new(spec, columns),
                writer,
                part: self.part,
            })),
            ..self
        }
    }

    /// Deserializes non-null bytes. Returns `None` for NONE, and for KAFKA with no column.
    pub fn read(&self, topic: &str, bytes: &[u8]) -> Result<Option<Row>, RecordError> {
        let Some(layout) = &self.layout else {
            return Ok(None);
        };
        let row = layout.read(Input {
            topic,
            bytes,
            used: &self.used,
        });
        row.map(Some).map_err(|error| {
            let error = match &self.on_mismatch {
                Some(handler) if error.mismatch.is_some() => handler(error),
                _ => error,
            };
            error.after(format_args!(
                "Failed to deserialize {} from topic: {topic}. ",
                self.part.name()
            ))
        })
    }

    /// Serializes a row into `out`. Returns false if the row serializes to null (an unwrapped
    /// NULL). `out` is unchanged in that case and on error.
    pub fn write(
        &self,
        topic: &str,
        row: &[Value],
        out: &mut Vec<u8>,
    ) -> Result<bool, RecordError> {
        let Some(layout) = &self.layout else {
            return Ok(false);
        };
        let start = out.len();
        let written = match row.len() {
            count if count == self.columns => layout.write(topic, row, out),
            count => Err(RecordError::bad_setup(format!(
                "Column count mismatch on serialization: expected {}, got {count}",
                self.columns
            ))),
        };
        written.map_err(|error| {
            out.truncate(start);
            error.after(format_args!(
                "Error serializing message to topic: {topic}. "
            ))
        })
    }

    /// True only if decoding and re-encoding these bytes reproduces them.
    #[inline]
    pub fn is_canonical(&self, bytes: &[u8]) -> bool {
        self.layout
            .as_ref()
            .is_some_and(|layout| layout.is_canonical(bytes))
    }

    /// Returns a transcoder to `to`, if both are plain JSON objects. `copies` gives each output
    /// column's input column, if any. `looked_at` marks the inputs to decode.
    pub fn transcript(
        &self,
        to: &Serde,
        copies: &[Option<usize>],
        looked_at: &[bool],
    ) -> Option<Transcoder> {
        self.as_json()?.transcript(to.as_json()?, copies, looked_at)
    }

    fn as_json(&self) -> Option<&Json> {
        (self.layout.as_deref()? as &dyn Any).downcast_ref()
    }

    pub fn to_bytes(&self, topic: &str, row: &[Value]) -> Result<Option<Vec<u8>>, RecordError> {
        let mut bytes = Vec::new();
        Ok(self.write(topic, row, &mut bytes)?.then_some(bytes))
    }
}

/// Checks that the format supports `columns`, and returns its codec. `None` if the format is NONE
/// or KAFKA and there are no columns.
fn layout(
    spec: &FormatSpec,
    part: Part,
    columns: &[Column],
    registry: Option<Arc<dyn SchemaRegistry>>,
) -> SqlResult<Option<Arc<dyn RowCodec>>> {
    if spec.wrapping.is_some() && columns.len() != 1 {
        return Err(SqlError::new("Unwrapping only valid for single field"));
    }

    if let Some(wrapping) = spec
        .wrapping
        .filter(|wrapping| !spec.format.supports(*wrapping))
    {
        return Err(SqlError::new(format!(
            "Unsupported features: [{}]",
            wrapping.name()
        )));
    }

    let has_non_string_key =
        |inner: &SqlType| matches!(inner, SqlType::Map(key, _) if **key != SqlType::String);
    if columns
        .iter()
        .any(|column| column.sql_type.contains(&has_non_string_key))
    {
        let refusal = match spec.format {
            Format::Json | Format::JsonSr => Some("JSON only supports MAP types with STRING keys"),
            Format::Avro => Some("Avro only supports MAPs with STRING keys"),
            Format::Protobuf | Format::ProtobufNoSr => {
                Some("PROTOBUF format only supports MAP types with STRING keys.")
            }
            _ => None,
        };
        if let Some(refusal) = refusal {
            return Err(SqlError::new(refusal));
        }
    }

    Ok(Some(match spec.format {
        Format::None | Format::Kafka if columns.is_empty() => return Ok(None),
        Format::None => {
            return Err(SqlError::new(format!(
                "The 'NONE' format can only be used when no columns are defined. Got: {}",
                format_columns(columns)
            )));
        }
        Format::Kafka => Arc::new(Kafka::new(columns, spec.is_strict)?),
        Format::Delimited => Arc::new(Delimited::new(spec, columns)?),
        Format::Json => Arc::new(Json::new(spec, columns)),
        Format::ProtobufNoSr => Arc::new(ProtobufNoSrCodec::new(spec, columns)?),
        Format::Avro | Format::JsonSr | Format::Protobuf => {
            Arc::new(RegistryCodec::new(spec, part, columns, registry)?)
        }
    }))
}
