//! Serializes Rust values into keys and values that carry a schema id.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_schema::avro::binary::strip_length_prefix;
use ottla_schema::avro::{ExtraFields, Resolver};
use ottla_schema::compatibility::Policy;
use ottla_schema::{Codec, CodecOptions, SchemaType};
use ottla_wire::protocol::batch::RecordHeader;
use parking_lot::Mutex;
use serde::Serialize;

use crate::avro::{self, RustTypeSchema};
use crate::cache::Cache;
use crate::client::RegistryClient;
use crate::entities::Version;
use crate::error::{BoxedFuture, Result, SerdesError, bounded, invalid_record, invalid_schema};
use crate::local::PublishMode;
use crate::registry::Registry;
use crate::rules::{DISABLE_RULES_HINT, NoWriteRules};
use crate::schema::{Schema, expect_type, message_path};
use crate::subject::{SubjectNameStrategy, subject_name};
use crate::wire::{Frame, IdLocation, Part};

const LATEST_VERSION_TTL: Duration = Duration::from_secs(60);
const FAILURE_CACHE_TTL: Duration = Duration::from_secs(5);

/// Selects the schema version that a serializer writes with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SchemaChoice {
    /// Use the serializer's schema, and register it if necessary (`auto.register.schemas=true`).
    #[default]
    Register,
    /// Use the serializer's schema, which must already be registered
    /// (`auto.register.schemas=false`).
    LookUp,
    /// Use the subject's latest version (`use.latest.version=true`), which must be able to
    /// represent the values. The version is refreshed every minute.
    Latest,
}

/// A key or a value for a `ProducerRecord`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Serialized {
    pub bytes: Vec<u8>,
    /// The headers to add to the record. Empty unless [`Serializer::id_in_header`] is used.
    pub headers: Vec<RecordHeader>,
}

/// Serializes values of type `T`. Queries the registry once per topic. Tasks can share it.
pub struct Serializer<T> {
    core: UntypedCore,
    write: Box<EncodeFn<T>>,
}

type EncodeFn<T> = dyn Fn(&T, &mut Vec<u8>) -> Result<()> + Send + Sync;

/// The non-generic part of a serializer, split out so that it is compiled only once.
struct UntypedCore {
    registry: Registry,
    schema: Schema,
    avro: Option<Arc<RustTypeSchema>>,
    part: Part,
    strategy: SubjectNameStrategy,
    choice: SchemaChoice,
    normalize: bool,
    is_id_in_header: bool,
    targets: Mutex<Cache<String, Result<Arc<TopicEncoding>>>>,
}

struct TopicEncoding {
    frame: Frame,
    finish: PostProcessing,
}

enum PostProcessing {
    Keep,
    /// Remove the length prefix of top-level Avro `bytes`.
    DropLength,
    Resolve(Resolver),
    Validate(Box<dyn Codec>),
}

impl<T> Serializer<T> {
    /// Creates an Avro serializer for a serde type.
    pub fn avro(registry: &RegistryClient, schema: &Schema) -> Result<Serializer<T>, SerdesError>
    where
        T: Serialize,
    {
        let own = Arc::new(RustTypeSchema::new(schema.require_type(SchemaType::Avro)?)?);
        let core = UntypedCore::new(registry, schema, Some(Arc::clone(&own)));
        Ok(Serializer {
            core,
            write: Box::new(move |value, out| own.write(value, out)),
        })
    }

    /// Creates a Protobuf serializer for a prost message, which must match `schema`.
    pub fn protobuf(
        registry: &RegistryClient,
        schema: &Schema,
    ) -> Result<Serializer<T>, SerdesError>
    where
        T: prost::Message,
    {
        schema.require_type(SchemaType::Protobuf)?;
        Ok(Serializer {
            core: UntypedCore::new(registry, schema, None),
            write: Box::new(|value, out| value.encode(out).map_err(invalid_record)),
        })
    }

    /// Creates a JSON serializer for a serde type. Values that violate the schema are rejected.
    pub fn json(registry: &RegistryClient, schema: &Schema) -> Result<Serializer<T>, SerdesError>
    where
        T: Serialize,
    {
        schema.require_type(SchemaType::Json)?;
        let write = Box::new(|value: &T, out: &mut Vec<u8>| {
            serde_json::to_writer(out, value).map_err(invalid_record)
        });
        Ok(Serializer {
            core: UntypedCore::new(registry, schema, None),
            write,
        })
    }

    /// Serializes keys instead of values. Keys use a different subject and schema id header.
    pub fn for_keys(self) -> Serializer<T> {
        self.with(|core| core.part = Part::Key)
    }

    pub fn subject_name_strategy(self, strategy: SubjectNameStrategy) -> Serializer<T> {
        self.with(|core| core.strategy = strategy)
    }

    pub fn schema_choice(self, choice: SchemaChoice) -> Serializer<T> {
        self.with(|core| core.choice = choice)
    }

    /// Makes the registry normalize the schema, so that cosmetic changes do not create a new
    /// version.
    pub fn normalize(self) -> Serializer<T> {
        self.with(|core| core.normalize = true)
    }

    /// Puts the schema's GUID in [`Serialized::headers`] instead of an id prefix in the bytes.
    pub fn id_in_header(self) -> Serializer<T> {
        self.with(|core| core.is_id_in_header = true)
    }

    fn with(mut self, change: impl FnOnce(&mut UntypedCore)) -> Serializer<T> {
        change(&mut self.core);
        self.core.targets = Mutex::default();
        self
    }

    /// Serializes a value for a record of `topic`. A tombstone needs no serializer: its value is
    /// `None`.
    pub async fn serialize(&self, topic: &str, value: &T) -> Result<Serialized, SerdesError> {
        let target = match self.core.cached(topic) {
            Some(target) => target?,
            None => self.core.fetch(topic).await?,
        };
        let mut bytes = Vec::with_capacity(128);
        bytes.extend_from_slice(&target.frame.prefix);
        (self.write)(value, &mut bytes)?;
        target.finish(bytes)
    }
}

impl<T> fmt::Debug for Serializer<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Serializer")
            .field("registry", &self.core.registry)
            .field("schema", &self.core.schema.name())
            .finish_non_exhaustive()
    }
}

impl UntypedCore {
    fn new(
        registry: &RegistryClient,
        schema: &Schema,
        avro: Option<Arc<RustTypeSchema>>,
    ) -> UntypedCore {
        UntypedCore {
            registry: registry.0.clone(),
            schema: schema.clone(),
            avro,
            part: Part::Value,
            strategy: SubjectNameStrategy::default(),
            choice: SchemaChoice::default(),
            normalize: false,
            is_id_in_header: false,
            targets: Mutex::default(),
        }
    }

    fn cached(&self, topic: &str) -> Option<Result<Arc<TopicEncoding>>> {
        self.targets.lock().get(topic).cloned()
    }

    /// Determines how to encode records for a topic, and caches the result. Failures and latest
    /// versions expire.
    fn fetch<'a>(&'a self, topic: &'a str) -> BoxedFuture<'a, Result<Arc<TopicEncoding>>> {
        Box::pin(async move {
            let target = self.target(topic).await.map(Arc::new);
            let lifetime = if target.is_err() {
                Some(FAILURE_CACHE_TTL)
            } else {
                (self.choice == SchemaChoice::Latest).then_some(LATEST_VERSION_TTL)
            };
            self.targets.lock().insert(
                topic.to_owned(),
                target.clone(),
                self.schema.local.text.len(),
                lifetime,
            );
            target
        })
    }

    /// Registers or looks up the schema for a topic, and returns how to frame its records.
    async fn target(&self, topic: &str) -> Result<TopicEncoding> {
        let own = &self.schema.local;
        let name = self.schema.name();
        let subject = subject_name(self.strategy, topic, self.part, name.as_deref())?;
        let permit =
            NoWriteRules::verify(&self.registry, Some(&subject), DISABLE_RULES_HINT).await?;

        let (registered, schema) = match self.choice {
            SchemaChoice::Latest => {
                let latest = self
                    .registry
                    .resolve(
                        self.registry
                            .version_in_context(&subject, Version::Latest, false)
                            .await?,
                    )
                    .await?;

                let parsed = latest
                    .parse()
                    .and_then(|parsed| self.check_latest(&*parsed).map(|()| parsed));
                (
                    latest.registered,
                    parsed.map_err(|error| {
                        error.about(format_args!("the latest version of {subject}"))
                    })?,
                )
            }
            choice => {
                let publication = if choice == SchemaChoice::Register {
                    PublishMode::Register
                } else {
                    PublishMode::LookUp
                };
                (
                    own.publish(&self.registry, &subject, publication, self.normalize)
                        .await?,
                    Arc::clone(&own.parsed),
                )
            }
        };

        let (path, finish) = match (schema.schema_type(), &self.avro) {
            // Use the registry's text, because normalizing can change a message's index.
            (SchemaType::Protobuf, _) if self.normalize && self.choice != SchemaChoice::Latest => (
                message_path(
                    &*self.registry.resolve(registered.clone()).await?.parse()?,
                    name.as_deref(),
                )?,
                PostProcessing::Keep,
            ),
            (SchemaType::Protobuf, _) => (
                message_path(&*schema, name.as_deref())?,
                PostProcessing::Keep,
            ),
            (SchemaType::Json, _) => {
                let options = CodecOptions {
                    validate: true,
                    ..CodecOptions::default()
                };
                (
                    Vec::new(),
                    PostProcessing::Validate(schema.codec(&options).map_err(invalid_schema)?),
                )
            }
            (SchemaType::Avro, Some(own)) if self.choice == SchemaChoice::Latest => (
                Vec::new(),
                PostProcessing::Resolve(Resolver::new(
                    &own.types,
                    &avro::types(&*schema)?,
                    ExtraFields::Refuse,
                )),
            ),
            (SchemaType::Avro, Some(own)) if own.types.is_bare() => {
                (Vec::new(), PostProcessing::DropLength)
            }
            (SchemaType::Avro, _) => (Vec::new(), PostProcessing::Keep),
        };

        let place = if self.is_id_in_header {
            IdLocation::Header(self.part)
        } else {
            IdLocation::Prefix
        };
        Ok(TopicEncoding {
            frame: permit.frame(&registered, place, &path)?,
            finish,
        })
    }

    /// Protobuf bytes are sent as is, so they must suit `latest`. Avro and JSON check each record.
    fn check_latest(&self, latest: &dyn ottla_schema::Schema) -> Result<()> {
        let own = &*self.schema.local.parsed;
        expect_type(latest.schema_type(), own.schema_type())?;
        if own.schema_type() == SchemaType::Protobuf
            && let Some(first) = latest
                .incompatibilities(own, Policy::Strict)
                .map_err(invalid_schema)?
                .first()
        {
            return Err(SerdesError::Schema(bounded(&format!(
                "it cannot read this serializer's schema: {}: {}",
                first.field, first.reason
            ))));
        }
        Ok(())
    }
}

impl TopicEncoding {
    /// Post-processes `bytes`, which holds the frame's prefix followed by the encoded value.
    fn finish(&self, mut bytes: Vec<u8>) -> Result<Serialized> {
        let data = &bytes[self.frame.prefix.len()..];
        match &self.finish {
            PostProcessing::Keep => {}
            PostProcessing::DropLength => strip_length_prefix(&mut bytes, self.frame.prefix.len()),
            PostProcessing::Resolve(resolver) => {
                let mut resolved = self.frame.prefix.clone();
                resolver
                    .resolve(data, &mut resolved)
                    .map_err(|error| invalid_record(error).about("the latest version"))?;
                bytes = resolved;
                if resolver.reader().is_bare() {
                    strip_length_prefix(&mut bytes, self.frame.prefix.len());
                }
            }
            PostProcessing::Validate(codec) => codec
                .decode(&[], data, &mut Vec::new())
                .map_err(invalid_record)?,
        }

        Ok(Serialized {
            bytes,
            headers: self.frame.header.iter().cloned().collect(),
        })
    }
}
