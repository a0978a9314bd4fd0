//! Looks up each record's schema in the registry, and caches the conversion plans.
//!
//! Only invalid records cause `Data` errors. Registry outages, authentication failures and rejected
//! schema versions must not make the worker skip records.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use ottla_connect_api::{
    Bytes, Config, ConnectError, Converter, Data, Discrepancy, RecordHeader, Result, SchemaRef,
};
use ottla_data::registry::{self, Options, ValueCodec};
use ottla_schema::protobuf::outline::has_message;
use ottla_schema::{CodecOptions, Dependency, SchemaType, Strictness, limits};
use ottla_serdes_core::{
    Cache, DISABLE_RULES_HINT, Frame, Framed, IdLocation, NoWriteRules, Notices, Part, Registry,
    RegistryConfig, ResolvedSchema, SchemaChoice, SchemaId, SchemaText, SerdesError,
    SubjectNameStrategy, Version, WriterSchemaCache, fetch_writer, is_registry_property,
    strategy_of_class, subject_name,
};

use super::options;
use super::protobuf_losses::find_losses;
use crate::nulls::ReplacedNulls;

const LATEST_SCHEMA_TTL: Duration = Duration::from_secs(60);
const SCHEMA_NOT_FOUND: i32 = 40403;

pub(super) fn new(
    schema_type: SchemaType,
    config: &Config,
    is_key: bool,
) -> Result<Box<dyn Converter>> {
    let part = if is_key { Part::Key } else { Part::Value };
    let mut properties = config.originals().clone();
    properties.retain(|key, _| is_registry_property(key));

    let in_header = config
        .string(&format!("{}.schema.id.serializer", part.name()))
        .ends_with("HeaderSchemaIdSerializer");
    let options = options::read(config);
    Ok(Box::new(RegistryConverter {
        schema_type,
        nulls: ReplacedNulls::new(
            is_key,
            (!options.keeps_nulls).then_some("ignore.default.for.nullables=true"),
        ),
        options,
        registry: Registry::new(
            RegistryConfig::new(&properties).map_err(ConnectError::config)?,
            None,
        ),
        part,
        place: if in_header {
            IdLocation::Header(part)
        } else {
            IdLocation::Prefix
        },
        strategy: strategy_of_class(
            config.string(&format!("{}.subject.name.strategy", part.name())),
        )
        .unwrap_or_default(),
        choice: match (
            config.boolean("auto.register.schemas"),
            config.boolean("use.latest.version"),
        ) {
            (true, _) => SchemaChoice::Register,
            (false, false) => SchemaChoice::LookUp,
            (false, true) => SchemaChoice::Latest,
        },
        normalize: config.boolean("normalize.schemas"),
        by_address: Cache::default(),
        by_text: Cache::default(),
        writers: WriterSchemaCache::default(),
        notices: Notices::default(),
    }))
}

struct RegistryConverter {
    schema_type: SchemaType,
    options: Options,
    registry: Registry,
    part: Part,
    place: IdLocation,
    strategy: SubjectNameStrategy,
    choice: SchemaChoice,
    normalize: bool,
    /// Keyed by topic and schema pointer. The entry holds the schema, so the pointer is not reused.
    by_address: Cache<(String, usize), (Option<SchemaRef>, Arc<TargetSchema>)>,
    /// Keyed by topic, schema name and schema text, for connectors that keep rebuilding equal
    /// schemas. With the latest version the text is omitted, and the name selects the Protobuf
    /// message.
    by_text: Cache<(String, Option<String>, String), Arc<TargetSchema>>,
    writers: WriterSchemaCache<Arc<WriterSchema>>,
    notices: Notices,
    nulls: ReplacedNulls,
}

/// The schema framing and conversion plan for serializing records.
struct TargetSchema {
    frame: Frame,
    plan: Box<dyn ValueCodec>,
}

struct WriterSchema {
    schema: ResolvedSchema,
    /// One plan per Protobuf message type seen, or a single plan for other formats.
    plans: parking_lot::Mutex<CodecsByMessage>,
    /// Parsed lazily, only for records that may lack Protobuf message indexes.
    parsed: OnceLock<Option<Arc<dyn ottla_schema::Schema>>>,
}

impl WriterSchema {
    fn has_message(&self, path: &[i32]) -> bool {
        self.parsed
            .get_or_init(|| self.schema.parse().ok())
            .as_deref()
            .is_some_and(|parsed| has_message(parsed, path))
    }
}

/// One schema's codecs, keyed by Protobuf message indexes.
type CodecsByMessage = Cache<Vec<i32>, Result<Arc<dyn ValueCodec>>>;

fn from_registry_error(error: &SerdesError) -> ConnectError {
    match error {
        SerdesError::Registry { status: 401, .. } => {
            ConnectError::failed(error).with_slow_restart()
        }
        _ if error.is_retriable() => ConnectError::retriable(error),
        _ => ConnectError::failed(error),
    }
}

impl RegistryConverter {
    fn warn(&self, topic: &str, text: &str) {
        self.notices.warn(&format!("in topic {topic}, {text}"));
    }

    fn cache_ttl(&self) -> Option<Duration> {
        (self.choice == SchemaChoice::Latest).then_some(LATEST_SCHEMA_TTL)
    }

    /// Returns the registry's schema for writing records of `schema` to `topic`. It is cached by
    /// the schema's address, and then by its text.
    async fn target(
        &mut self,
        topic: &str,
        schema: Option<&SchemaRef>,
    ) -> Result<Arc<TargetSchema>> {
        let address = (
            topic.to_owned(),
            schema.map_or(0, |schema| Arc::as_ptr(schema).addr()),
        );
        if let Some((_, target)) = self.by_address.get(&address) {
            return Ok(target.clone());
        }

        let text = match (self.choice, self.strategy) {
            (SchemaChoice::Latest, SubjectNameStrategy::TopicName) => String::new(),
            _ => registry::text(self.schema_type, schema.map(Arc::as_ref), self.options)?,
        };
        let cache_weight = text.len();
        let key = (
            topic.to_owned(),
            schema.and_then(|schema| schema.name.clone()),
            text,
        );

        let target = match self.by_text.get(&key) {
            Some(target) => target.clone(),
            None => {
                let target = Arc::new(self.fetch_target(topic, &key.2, key.1.as_deref()).await?);
                self.by_text
                    .insert(key, target.clone(), cache_weight, self.cache_ttl());
                target
            }
        };

        self.by_address.insert(
            address,
            (schema.cloned(), target.clone()),
            cache_weight,
            self.cache_ttl(),
        );
        Ok(target)
    }

    /// Registers or looks up the record's own schema `text`, or gets the subject's latest version
    /// if that is configured or `text` is empty.
    async fn fetch_target(
        &self,
        topic: &str,
        text: &str,
        own_name: Option<&str>,
    ) -> Result<TargetSchema> {
        let schema_type = self.schema_type;
        let invalid = |error| {
            ConnectError::failed(format!(
                "cannot convert the record's schema to {schema_type}: {error}"
            ))
        };
        let own = (!text.is_empty())
            .then(|| ottla_schema::parse(schema_type, text, &[], Strictness::New))
            .transpose()
            .map_err(invalid)?;
        let name = own.as_ref().and_then(|own| own.name());
        let subject = subject_name(
            self.strategy,
            topic,
            self.part,
            name.as_deref().or(own_name),
        )
        .map_err(ConnectError::config)?;

        let subject_error = |error: SerdesError| {
            from_registry_error(&error).context(format_args!("the subject {subject}"))
        };
        let permit = NoWriteRules::verify(&self.registry, Some(&subject), DISABLE_RULES_HINT)
            .await
            .map_err(|error| from_registry_error(&error))?;

        let (registered, parsed, dependencies) =
            match own.filter(|_| self.choice != SchemaChoice::Latest) {
                Some(own) => {
                    let text = SchemaText {
                        schema_type,
                        text: own.canonical().into(),
                        references: Vec::new(),
                    };

                    let registered = match self.choice {
                        SchemaChoice::Register => {
                            self.registry
                                .register(&subject, &text, self.normalize)
                                .await
                        }
                        _ => self.registry.look_up(&subject, &text, self.normalize).await,
                    };
                    (registered.map_err(subject_error)?, own, Vec::new())
                }
                None => {
                    let latest = self
                        .registry
                        .version_in_context(&subject, Version::Latest, false)
                        .await
                        .map_err(subject_error)?;
                    let latest = self.registry.resolve(latest).await.map_err(subject_error)?;
                    let parsed = latest.parse().map_err(subject_error)?;
                    (latest.registered, parsed, latest.dependencies)
                }
            };

        // Protobuf frames also identify the message within the schema. `[0]` is its first message.
        let path = match parsed.schema_type() {
            SchemaType::Protobuf => {
                let named = CodecOptions {
                    message: own_name.map(str::to_owned),
                    ..CodecOptions::default()
                };
                parsed
                    .codec(&named)
                    .map_or_else(|_| vec![0], |codec| codec.message_path().to_vec())
            }
            _ => Vec::new(),
        };

        let plan = self.plan(&*parsed, &dependencies, &path);
        let plan =
            plan.map_err(|error| ConnectError::failed(format!("the subject {subject}: {error}")))?;
        Ok(TargetSchema {
            frame: permit
                .frame(&registered, self.place, &path)
                .map_err(subject_error)?,
            plan,
        })
    }

    /// Builds the codec for a schema, which must have the type of this converter. `path` has the
    /// indexes of a Protobuf message.
    fn plan(
        &self,
        parsed: &dyn ottla_schema::Schema,
        dependencies: &[Dependency],
        path: &[i32],
    ) -> Result<Box<dyn ValueCodec>> {
        match (parsed.schema_type(), self.schema_type) {
            // An unsupported schema is fatal: its records are valid and must not be skipped.
            (found, own) if found == own => {
                registry::build_codec(parsed, dependencies, path, self.options)
                    .map_err(ConnectError::failed)
            }
            (found, own) => Err(ConnectError::data(format!(
                "the schema type is {found}, but the converter expects {own}"
            ))),
        }
    }

    /// Returns the schema that a record with this id was written with, from the cache or the
    /// registry.
    async fn writer(&mut self, topic: &str, id: SchemaId) -> Result<Arc<WriterSchema>> {
        let found = match self.writers.get(topic, id) {
            Some(found) => found.cloned(),
            None => {
                let fetched =
                    fetch_writer(&self.registry, topic, self.part, id, &self.notices).await;
                let found = fetched.map(|schema| {
                    Arc::new(WriterSchema {
                        schema,
                        plans: Default::default(),
                        parsed: OnceLock::new(),
                    })
                });

                self.writers.put(
                    topic,
                    id,
                    found
                        .clone()
                        .map(|writer| (writer.clone(), writer.schema.size())),
                );

                found
            }
        };

        found.map_err(|error| match error.error_code() {
            Some(SCHEMA_NOT_FOUND) => ConnectError::data(error),
            // A wrong path or a proxy also answers with 404, and does so for every record.
            _ if error.is_not_found() => {
                ConnectError::failed(format!("{error}; check schema.registry.url"))
            }
            _ => from_registry_error(&error),
        })
    }

    /// Returns the cached or new codec for `writer`. `path` has the indexes of a Protobuf message,
    /// and is empty for other types.
    fn reader(&self, writer: &WriterSchema, path: &[i32]) -> Result<Arc<dyn ValueCodec>> {
        let mut plans = writer.plans.lock();
        if let Some(plan) = plans.get(path) {
            return plan.clone();
        }
        let plan = writer
            .schema
            .parse()
            .map_err(ConnectError::failed)
            .and_then(|parsed| {
                if !path.is_empty() && !has_message(&*parsed, path) {
                    return Err(ConnectError::data(
                        "the schema has no message at the record's indexes",
                    ));
                }
                self.plan(&*parsed, &writer.schema.dependencies, path)
                    .map(Arc::from)
            });
        plans.insert(path.to_vec(), plan.clone(), writer.schema.size(), None);
        plan
    }
}

#[async_trait]
impl Converter for RegistryConverter {
    async fn encode(
        &mut self,
        topic: &str,
        data: &Data,
        headers: &mut Vec<RecordHeader>,
    ) -> Result<Option<Bytes>> {
        // Remove any existing schema id header, which would not match the new bytes.
        headers.retain(|header| header.key != self.part.header().as_bytes());
        if data.value.is_null() {
            return Ok(None);
        }

        let target = self.target(topic, data.schema.as_ref()).await?;
        let mut bytes = Vec::with_capacity(128);
        bytes.extend_from_slice(&target.frame.prefix);
        target
            .plan
            .write(&data.value, &mut bytes, &|text| self.warn(topic, text))?;
        self.nulls.record_serialized(topic, &data.value);

        if self.schema_type == SchemaType::Protobuf {
            find_losses(
                topic,
                self.part.name(),
                &data.value,
                &*target.plan,
                self.options,
                &mut self.nulls.found,
            );
        }

        headers.extend(target.frame.header.clone());
        Ok(Some(bytes.into()))
    }

    async fn decode(
        &mut self,
        topic: &str,
        bytes: Option<&Bytes>,
        headers: &[RecordHeader],
    ) -> Result<Data> {
        let Some(bytes) = bytes else {
            return Ok(Data::default());
        };

        let unknown = || {
            ConnectError::data(format!(
                "Unknown magic byte! The {} names no schema of a registry",
                self.part.name()
            ))
        };
        let framed = Framed::read(self.part, headers, bytes).ok_or_else(unknown)?;
        let writer = self.writer(topic, framed.id).await?;
        let mut buffer = [0; limits::DEPTH];
        let (path, data) = match writer.schema.registered.schema.schema_type {
            SchemaType::Protobuf => framed
                .unambiguous_message(&mut buffer, |path| writer.has_message(path))
                .map_err(ConnectError::data)?,
            _ => (&[][..], framed.data()),
        };
        let read = self
            .reader(&writer, path)
            .and_then(|plan| plan.read(bytes.slice_ref(data), &|text| self.warn(topic, text)));
        let read = read.map_err(|error| error.context(format_args!("schema {}", framed.id)))?;

        // Only the JSON Schema deserializer replaces nulls with defaults.
        if self.schema_type == SchemaType::Json {
            self.nulls
                .record_deserialized_text(topic, data, &read.value);
        }

        Ok(read)
    }

    fn take_discrepancies(&mut self) -> Vec<Discrepancy> {
        self.nulls.take()
    }

    fn take_warnings(&mut self) -> Vec<String> {
        self.notices
            .take()
            .into_iter()
            .map(|notice| notice.text)
            .collect()
    }
}
