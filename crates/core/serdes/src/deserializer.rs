//! Deserializes keys and values that carry a schema id into Rust values.

use std::fmt;
use std::sync::Arc;

use ottla_schema::avro::{ExtraFields, Resolver};
use ottla_schema::protobuf::outline::has_message;
use ottla_schema::{Codec, CodecOptions, SchemaType, limits};
use ottla_wire::protocol::batch::RecordHeader;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use crate::avro::{self, RustTypeSchema};
use crate::client::RegistryClient;
use crate::entities::ResolvedSchema;
use crate::error::{BoxedFuture, Result, SerdesError, invalid_record, invalid_schema};
use crate::notices::Notices;
use crate::registry::Registry;
use crate::schema::{Schema, expect_type, message_path};
use crate::wire::{Framed, Part, SchemaId};
use crate::writers::{self, WriterSchemaCache};

/// Deserializes values of type `T`. Fetches each schema once per topic. Tasks can share it.
pub struct Deserializer<T> {
    core: UntypedCore,
    /// Decodes the output of [`WriterSchema::resolved_payload`].
    read: Box<DecodeFn<T>>,
}

type DecodeFn<T> = dyn Fn(&[u8]) -> Result<T> + Send + Sync;

/// The non-generic part of a deserializer, split out so that it is compiled only once.
struct UntypedCore {
    registry: Registry,
    part: Part,
    format: Format,
    writers: Mutex<WriterSchemaCache<Arc<WriterSchema>>>,
    notices: Notices,
}

enum Format {
    Avro(Arc<RustTypeSchema>),
    /// The full name of the message.
    Protobuf(Option<String>),
    Json {
        validates: bool,
    },
}

/// The cached state for reading records of one writer schema.
enum WriterSchema {
    Avro(Resolver),
    /// The indexes of the application's message in the writer schema.
    Protobuf(Vec<i32>, Arc<dyn ottla_schema::Schema>),
    Json(Option<Box<dyn Codec>>),
}

impl<T> Deserializer<T> {
    /// Creates an Avro deserializer for a serde type, with `schema` as the reader schema. For
    /// records of other schema versions, unknown fields are dropped and missing fields get their
    /// defaults.
    pub fn avro(registry: &RegistryClient, schema: &Schema) -> Result<Deserializer<T>, SerdesError>
    where
        T: DeserializeOwned,
    {
        let own = Arc::new(RustTypeSchema::new(schema.require_type(SchemaType::Avro)?)?);
        Ok(Deserializer {
            core: UntypedCore::new(registry, Format::Avro(Arc::clone(&own))),
            read: Box::new(move |data| own.read(data)),
        })
    }

    /// Creates a deserializer for the prost message in `schema`. Other message types are rejected.
    pub fn protobuf(
        registry: &RegistryClient,
        schema: &Schema,
    ) -> Result<Deserializer<T>, SerdesError>
    where
        T: prost::Message + Default,
    {
        schema.require_type(SchemaType::Protobuf)?;
        let core = UntypedCore::new(registry, Format::Protobuf(schema.name()));
        Ok(Deserializer {
            core,
            read: Box::new(|data| T::decode(data).map_err(invalid_record)),
        })
    }

    /// Creates a JSON deserializer for a serde type.
    pub fn json(registry: &RegistryClient) -> Deserializer<T>
    where
        T: DeserializeOwned,
    {
        let core = UntypedCore::new(registry, Format::Json { validates: false });
        Deserializer {
            core,
            read: Box::new(|data| serde_json::from_slice(data).map_err(invalid_record)),
        }
    }

    /// Like [`Deserializer::json`], but also validates each record against its writer schema.
    pub fn validated_json(registry: &RegistryClient) -> Deserializer<T>
    where
        T: DeserializeOwned,
    {
        Deserializer {
            core: UntypedCore::new(registry, Format::Json { validates: true }),
            ..Deserializer::json(registry)
        }
    }

    /// Deserializes keys instead of values. Keys use a different schema id header.
    pub fn for_keys(mut self) -> Deserializer<T> {
        self.core.part = Part::Key;
        self
    }

    /// Deserializes a record's key or value. Returns `None` if `bytes` is `None`, as in a
    /// tombstone.
    pub async fn deserialize(
        &self,
        topic: &str,
        headers: &[RecordHeader],
        bytes: Option<&[u8]>,
    ) -> Result<Option<T>, SerdesError> {
        let Some(bytes) = bytes else { return Ok(None) };
        let part = self.core.part;
        let unnamed = || {
            SerdesError::Record(format!(
                "the {} has no schema id in its prefix or in the header {}",
                part.name(),
                part.header()
            ))
        };

        let framed = Framed::read(part, headers, bytes).ok_or_else(unnamed)?;
        let writer = match self.core.cached(topic, framed.id) {
            Some(writer) => writer?,
            None => self.core.fetch(topic, framed.id).await?,
        };
        let value = writer
            .resolved_payload(&framed, &mut Vec::new())
            .and_then(&self.read);
        value
            .map(Some)
            .map_err(|error| error.about(format_args!("schema {}", framed.id)))
    }
}

impl<T> fmt::Debug for Deserializer<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Deserializer")
            .field("registry", &self.core.registry)
            .finish_non_exhaustive()
    }
}

impl UntypedCore {
    fn new(registry: &RegistryClient, format: Format) -> UntypedCore {
        UntypedCore {
            registry: registry.0.clone(),
            part: Part::Value,
            format,
            writers: Mutex::default(),
            notices: Notices::new_logging(),
        }
    }

    fn cached(&self, topic: &str, id: SchemaId) -> Option<Result<Arc<WriterSchema>>> {
        self.writers
            .lock()
            .get(topic, id)
            .map(|writer| writer.cloned())
    }

    /// Fetches and prepares a writer schema, and caches the result, even if it is an error.
    fn fetch<'a>(
        &'a self,
        topic: &'a str,
        id: SchemaId,
    ) -> BoxedFuture<'a, Result<Arc<WriterSchema>>> {
        Box::pin(async move {
            let writer = writers::fetch(&self.registry, topic, self.part, id, &self.notices)
                .await
                .and_then(|schema| {
                    let writer = self
                        .writer(&schema)
                        .map_err(|error| error.about(format_args!("schema {id}")))?;
                    Ok((Arc::new(writer), schema.size()))
                });
            self.writers.lock().put(topic, id, writer.clone());
            writer.map(|(writer, _)| writer)
        })
    }

    /// Prepares for reading records written with `schema`. Fails if it has another format.
    fn writer(&self, schema: &ResolvedSchema) -> Result<WriterSchema> {
        let parse = |expected| {
            expect_type(schema.registered.schema.schema_type, expected)
                .and_then(|()| schema.parse())
        };
        Ok(match &self.format {
            Format::Avro(own) => WriterSchema::Avro(Resolver::new(
                &avro::types(&*parse(SchemaType::Avro)?)?,
                &own.types,
                ExtraFields::Drop,
            )),
            Format::Protobuf(name) => {
                let schema = parse(SchemaType::Protobuf)?;
                WriterSchema::Protobuf(message_path(&*schema, name.as_deref())?, schema)
            }
            Format::Json { validates } => {
                let schema = parse(SchemaType::Json)?;
                let options = CodecOptions {
                    validate: true,
                    ..CodecOptions::default()
                };
                WriterSchema::Json(
                    validates
                        .then(|| schema.codec(&options))
                        .transpose()
                        .map_err(invalid_schema)?,
                )
            }
        })
    }
}

impl WriterSchema {
    /// Returns the record's payload, resolved to the application's schema.
    fn resolved_payload<'a>(
        &self,
        framed: &Framed<'a>,
        buffer: &'a mut Vec<u8>,
    ) -> Result<&'a [u8]> {
        match self {
            WriterSchema::Avro(resolver) => {
                resolver
                    .resolve_record(framed.data(), buffer)
                    .map_err(invalid_record)?;
                Ok(buffer)
            }
            WriterSchema::Protobuf(expected, schema) => {
                match framed.unambiguous_message(&mut [0; limits::DEPTH], |path| {
                    has_message(&**schema, path)
                })? {
                    (path, data) if path == expected => Ok(data),
                    _ => Err(invalid_record(
                        "the record is another message of that schema",
                    )),
                }
            }
            WriterSchema::Json(validator) => {
                validator
                    .as_ref()
                    .map_or(Ok(()), |codec| codec.decode(&[], framed.data(), buffer))
                    .map_err(invalid_record)?;
                Ok(framed.data())
            }
        }
    }
}
