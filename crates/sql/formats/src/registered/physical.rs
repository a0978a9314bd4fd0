//! A codec that reads and writes Connect values for one registered schema.

use std::sync::Arc;

use bytes::Bytes;
use ottla_data::registry::{self, Options, ValueCodec};
use ottla_data::{SchemaRef, Value};
use ottla_schema::protobuf::outline::has_message;
use ottla_schema::{CodecOptions, SchemaType};
use ottla_serdes_core::Frame;

use crate::error::RecordError;
use crate::registry::{SchemaRegistry, StoredSchema};

pub struct SchemaCodec {
    plan: Box<dyn ValueCodec>,
    /// The wire format prefix: the schema id and any Protobuf message indexes.
    prefix: Vec<u8>,
    pub(super) id: i32,
    /// Receives the conversion plan's warnings.
    registry: Option<Arc<dyn SchemaRegistry>>,
}

fn unusable_schema_error(stored: &StoredSchema, reason: impl std::fmt::Display) -> RecordError {
    RecordError::bad_setup(format!("The schema {} cannot be used: {reason}", stored.id))
}

impl SchemaCodec {
    /// For Protobuf, selects the named message, or the first by default.
    pub fn from_message_name(
        stored: &StoredSchema,
        message: Option<&str>,
        options: Options,
    ) -> Result<SchemaCodec, RecordError> {
        let parsed = stored
            .parse()
            .map_err(|error| unusable_schema_error(stored, error))?;
        let path = match (stored.schema.schema_type, message) {
            (SchemaType::Protobuf, Some(name)) => {
                let codec = parsed.codec(&CodecOptions {
                    message: Some(name.to_owned()),
                    ..CodecOptions::default()
                });
                codec
                    .map_err(|error| unusable_schema_error(stored, error))?
                    .message_path()
                    .to_vec()
            }
            (SchemaType::Protobuf, None) => vec![0],
            _ => Vec::new(),
        };
        SchemaCodec::from_parsed(stored, &*parsed, &path, options)
    }

    /// For Protobuf, selects the message by a record's message indexes.
    pub fn from_message_indexes(
        stored: &StoredSchema,
        path: &[i32],
        options: Options,
    ) -> Result<SchemaCodec, RecordError> {
        let parsed = stored
            .parse()
            .map_err(|error| unusable_schema_error(stored, error))?;
        if !path.is_empty() && !has_message(&*parsed, path) {
            return Err(RecordError::bad_record(format!(
                "The schema {} has no message at the record's indexes",
                stored.id
            )));
        }
        SchemaCodec::from_parsed(stored, &*parsed, path, options)
    }

    fn from_parsed(
        stored: &StoredSchema,
        parsed: &dyn ottla_schema::Schema,
        path: &[i32],
        options: Options,
    ) -> Result<SchemaCodec, RecordError> {
        let plan = registry::build_codec(parsed, &stored.dependencies, path, options)
            .map_err(|error| unusable_schema_error(stored, error))?;
        Ok(SchemaCodec {
            plan,
            prefix: Frame::new_prefix(stored.id, path).prefix,
            id: stored.id,
            registry: None,
        })
    }

    pub(crate) fn with_warning_sink(
        self,
        registry: Option<Arc<dyn SchemaRegistry>>,
    ) -> SchemaCodec {
        SchemaCodec { registry, ..self }
    }

    fn tell(&self, text: &str) {
        if let Some(registry) = &self.registry {
            registry.tell(&format!("with schema {}, {text}", self.id));
        }
    }

    /// Returns `None` if the schema allows every value.
    pub fn schema(&self) -> Option<&SchemaRef> {
        self.plan.schema()
    }

    pub fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    /// Decodes the payload that follows the wire format prefix.
    pub fn read(&self, data: &[u8]) -> Result<Value, RecordError> {
        self.plan
            .read(Bytes::copy_from_slice(data), &|text| self.tell(text))
            .map(|data| data.value)
            .map_err(RecordError::bad_record)
    }

    /// Appends the encoded payload, without the wire format prefix.
    pub fn write(&self, value: &Value, out: &mut Vec<u8>) -> Result<(), RecordError> {
        self.plan
            .write(value, out, &|text| self.tell(text))
            .map_err(RecordError::bad_record)
    }
}
