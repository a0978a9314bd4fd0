//! Resolves key and value schemas, and serializes the input with them or with a serializer.
//!
//! Invariant: a schema is registered only when a valid record is about to be sent, so running with
//! the wrong file leaves the registry unchanged.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Context;
use ottla_cli::exit::{Failure, Usage, excerpt};
use ottla_cli::session::Session;
use ottla_client_core::producer::ProducerRecord;
use ottla_schema::{Schema, SchemaType};
use ottla_serdes_core::{
    Encoder, LocalSchema, NoWriteRules, Part, PublishMode, References, RegisteredSchema, Registry,
    SchemaId, SchemaText, SerdesError, SubjectNameStrategy, Version, subject_name,
};
use ottla_wire::protocol::batch::RecordHeader;

use super::schemas::{SchemaChoice, SchemaIdMode, Schemas, Source};
use crate::schema_options::{self, PARTS};

const IGNORE_RULES: &str = "add --ignore-rules";

/// Encodes keys and values. In each array of two, the key comes first, as in [`PARTS`].
pub(super) struct RecordEncoder<'a> {
    schemas: &'a Schemas,
    encoders: [Option<Encoder>; 2],
    /// The schemas of the key and value encoders.
    loaded: [Option<LocalSchema>; 2],
    /// The key and value schemas that have no registry id yet.
    unpublished: [Option<UnregisteredSchema>; 2],
    /// Whether the current key and value were exported as bytes, and so are imported unchanged.
    pub(super) is_current_raw: [bool; 2],
    /// Whether the subject depends on a topic that each line names.
    lacks_topic: [bool; 2],
    /// The topics of such lines that are known to have no subject.
    plain_topics: BTreeSet<String>,
}

struct UnregisteredSchema {
    schema: LocalSchema,
    subject: String,
    publication: PublishMode,
    rules_check: NoWriteRules,
}

/// The parts of a record that encoding replaces.
pub(super) struct EncodedParts {
    /// The encoded key and value. `None` leaves the original unchanged.
    parts: [Option<Vec<u8>>; 2],
    headers: Vec<RecordHeader>,
}

impl EncodedParts {
    pub(super) fn replace<'a>(&'a self, record: ProducerRecord<'a>) -> ProducerRecord<'a> {
        let [key, value] = &self.parts;
        ProducerRecord {
            key: key.as_deref().or(record.key),
            value: value.as_deref().or(record.value),
            headers: &self.headers,
            ..record
        }
    }
}

impl<'a> RecordEncoder<'a> {
    /// Returns an encoder that has loaded no schema yet.
    pub(super) fn new(schemas: &'a Schemas) -> RecordEncoder<'a> {
        RecordEncoder {
            schemas,
            encoders: [None, None],
            loaded: [None, None],
            unpublished: [None, None],
            is_current_raw: [false; 2],
            lacks_topic: [false; 2],
            plain_topics: BTreeSet::new(),
        }
    }

    /// Loads the schemas without registering any. Returns `None` if there is nothing to encode.
    pub(super) async fn load_schemas(
        session: &mut Session,
        schemas: &'a Schemas,
        topic: Option<&str>,
    ) -> anyhow::Result<Option<RecordEncoder<'a>>> {
        let mut encoder = RecordEncoder::new(schemas);
        for (index, choice) in schemas.choices.iter().enumerate() {
            match choice {
                Some(choice) if choice.is_on_demand => {}
                Some(choice) if choice.is_optional && topic.is_none() => {
                    encoder.lacks_topic[index] = true;
                }
                _ => encoder.load(session, index, topic).await?,
            }
        }

        let is_needed = encoder.has_schema().contains(&true)
            || encoder.lacks_topic.contains(&true)
            || schemas.serializers.iter().any(Option::is_some);
        Ok(is_needed.then_some(encoder))
    }

    fn resolver<'t>(&self, index: usize, topic: Option<&'t str>) -> Option<SchemaResolver<'t>>
    where
        'a: 't,
    {
        let schemas = self.schemas;
        Some(SchemaResolver {
            schemas,
            choice: schemas.choices[index].as_ref()?,
            part: PARTS[index],
            topic,
        })
    }

    /// Loads the schema of the keys or of the values, if they have one.
    pub(super) async fn load(
        &mut self,
        session: &mut Session,
        index: usize,
        topic: Option<&str>,
    ) -> anyhow::Result<()> {
        let Some(resolver) = self.resolver(index, topic) else {
            return Ok(());
        };
        let part = resolver.part.name();

        if resolver.choice.is_optional {
            let Some(subject) = resolver.existing_subject().await? else {
                return Ok(());
            };

            let registry = registry(self.schemas)?;
            if registry.is_discovered() && session.terminals.stderr && !session.quiet() {
                session.warn(format_args!(
                    "the {part}s are encoded by subject {subject} of the schema registry at {}",
                    registry.url()
                ));
            }
        }

        let (encoder, schema, unpublished) = resolver.encoder().await?;
        if let Some(warning) = encoder.warning().filter(|_| !session.quiet()) {
            session.warn(warning);
        }
        self.encoders[index] = Some(encoder);
        self.loaded[index] = Some(schema);
        self.unpublished[index] = unpublished;

        if matches!(resolver.choice.id_mode, SchemaIdMode::Bare)
            && self.schemas.registry.is_none()
            && !session.quiet()
        {
            session.warn(format_args!(
                "the {part}s are written without a schema id, so their readers need the same file"
            ));
        }
        Ok(())
    }

    /// Returns whether [`RecordEncoder::refuse_subjects`] has yet to check this topic.
    pub(super) fn needs_check_of(&self, topic: &str) -> bool {
        self.lacks_topic.contains(&true) && !self.plain_topics.contains(topic)
    }

    /// Fails if a topic that a line names has a subject, because one schema serves all lines.
    pub(super) async fn refuse_subjects(&mut self, topic: &str) -> anyhow::Result<()> {
        for index in [0, 1] {
            if self.lacks_topic[index]
                && let Some(resolver) = self.resolver(index, Some(topic))
                && let Some(subject) = resolver.existing_subject().await?
            {
                let problem = format!("topic '{topic}' has the subject {subject}");
                let advice = format!(
                    "to encode its records, name that topic instead of using %t; {}",
                    unencoded_advice(resolver.part)
                );
                return Err(Failure::new(problem).advise(advice).into());
            }
        }

        self.plain_topics.insert(topic.to_owned());
        Ok(())
    }

    /// Returns whether the key and the value are JSON to be encoded with a schema.
    pub(super) fn has_schema(&self) -> [bool; 2] {
        self.encoders.each_ref().map(Option::is_some)
    }

    pub(super) fn loaded_schemas(&self) -> [Option<&LocalSchema>; 2] {
        self.loaded.each_ref().map(Option::as_ref)
    }

    /// Returns whether encoded keys have their final bytes, which include their schema's id.
    pub(super) fn knows_keys(&self) -> bool {
        self.unpublished[0].is_none()
    }

    /// Makes [`RecordEncoder::encode`] leave the registry unchanged. A schema that is not
    /// registered has no id to write.
    pub(super) async fn skip_registration(&mut self, session: &mut Session) -> anyhow::Result<()> {
        for slot in &mut self.unpublished {
            let Some(new) = slot
                .as_mut()
                .filter(|new| new.publication == PublishMode::Register)
            else {
                continue;
            };

            new.publication = PublishMode::LookUp;
            let registry = registry(self.schemas)?;
            let subject = &new.subject;
            let lookup =
                new.schema
                    .publish(registry, subject, new.publication, self.schemas.normalize);
            let is_unregistered = lookup.await.is_err_and(|error| error.is_not_found());
            if !is_unregistered {
                continue;
            }

            // The registry cannot check a schema whose imports are not registered.
            let normalize = self.schemas.normalize;
            let checking = async {
                let text = new
                    .schema
                    .publish_imports(registry, subject, new.publication, normalize)
                    .await?;
                registry
                    .compatibility(subject, None, &text, normalize)
                    .await
            };
            let condition = match checking.await {
                Ok(result) if result.is_compatible => "",
                Ok(result) => anyhow::bail!(
                    "the schema is incompatible with subject {subject}: {}",
                    excerpt(result.messages.join("; "))
                ),
                Err(_) => ", if it is compatible",
            };

            session.warn(format_args!(
                "would register the schema under subject {subject}{condition}"
            ));
            *slot = None;
        }
        Ok(())
    }

    /// Encodes one input record. The inner error means that the input line is invalid.
    pub(super) async fn encode(
        &mut self,
        record: &ProducerRecord<'_>,
        place: &dyn Fn() -> String,
    ) -> anyhow::Result<Result<EncodedParts, Failure>> {
        let mut encoded = self.convert(record, place);

        // The first valid record registers the schema, and is then encoded again with its id.
        for (index, bytes) in [record.key, record.value].into_iter().enumerate() {
            if encoded.is_ok()
                && bytes.is_some()
                && !self.is_current_raw[index]
                && let (Some(unpublished), Some(choice)) =
                    (self.unpublished[index].take(), &self.schemas.choices[index])
            {
                let UnregisteredSchema {
                    schema,
                    subject,
                    publication,
                    rules_check,
                } = unpublished;
                let registry = registry(self.schemas)?;
                let registered = schema
                    .publish(registry, &subject, publication, self.schemas.normalize)
                    .await?;

                let encoder = Encoder::new(&*schema.parsed, &choice.codec)?;
                self.encoders[index] =
                    Some(encoder.naming(rules_check, &registered, choice.id_location)?);
                encoded = self.convert(record, place);
            }
        }
        Ok(encoded)
    }

    /// Encodes a record with the current encoders, without contacting the registry.
    pub(super) fn convert(
        &self,
        record: &ProducerRecord<'_>,
        place: &dyn Fn() -> String,
    ) -> Result<EncodedParts, Failure> {
        let mut encoded = EncodedParts {
            parts: [None, None],
            headers: record.headers.to_vec(),
        };

        for (index, bytes) in [record.key, record.value].into_iter().enumerate() {
            let Some(bytes) = bytes else { continue };
            let part = PARTS[index];
            let choice = self.schemas.choices[index].as_ref();
            let is_implied = choice.is_some_and(|choice| choice.is_optional);

            let mistake = |reason: String| {
                let name = part.name();
                let failure = Failure::new(format!("{}: the {name} {reason}", place()));
                if is_implied {
                    let advice = unencoded_advice(part);
                    failure.advise(format!("the topic has a {name} schema; {advice}"))
                } else {
                    failure
                }
            };
            if let Some(serializer) = self.schemas.serializers[index] {
                let serialized = serializer.serialize(bytes).map_err(|reason| {
                    mistake(reason).advise("correct it, or choose another serializer")
                })?;
                encoded.parts[index] = Some(serialized);
            }

            let encoder = self.encoders[index].as_ref();
            let Some(encoder) = encoder.filter(|_| !self.is_current_raw[index]) else {
                continue;
            };
            let text = std::str::from_utf8(bytes).map_err(|_| {
                let failure = mistake("is not UTF-8".to_owned());
                if is_implied {
                    failure
                } else {
                    failure.advise("save the input as UTF-8, or name its encoding with --encoding")
                }
            })?;

            let mut out = Vec::with_capacity(bytes.len());
            let is_typed_key = part == Part::Key && self.schemas.has_typed_keys;
            let written = if is_typed_key {
                encoder.encode_key(text, &mut out)
            } else {
                encoder.encode(text, &mut out)
            };
            written.map_err(|error| mistake(format!("does not fit its schema: {error}")))?;
            encoded.parts[index] = Some(out);

            // Consumers prefer the schema id header, so drop a stale one from an exported record.
            encoded
                .headers
                .retain(|header| header.key != part.header().as_bytes());
            encoded.headers.extend(encoder.header().cloned());
        }
        Ok(encoded)
    }
}

fn unencoded_advice(part: Part) -> &'static str {
    match part {
        Part::Key => "--plain-keys sends keys unencoded",
        _ => "--value-serializer string sends values unencoded",
    }
}

fn registry(schemas: &Schemas) -> Result<&Registry, Usage> {
    schemas.registry.as_ref().ok_or_else(|| {
        Usage::new(
            "no schema registry is configured; add --schema-registry URL, or specify a schema file",
        )
    })
}

/// Resolves the schema of either the key or the value.
struct SchemaResolver<'a> {
    schemas: &'a Schemas,
    choice: &'a SchemaChoice,
    part: Part,
    topic: Option<&'a str>,
}

impl SchemaResolver<'_> {
    /// Returns the subject if it exists. Without an answer, nothing may be sent unencoded.
    async fn existing_subject(&self) -> anyhow::Result<Option<String>> {
        let subject = self.subject(None)?;
        let latest = registry(self.schemas)?.latest(&subject).await;
        let latest = latest.map_err(|error| {
            to_user_error(&error, &format!("subject {subject}")).advise(unencoded_advice(self.part))
        })?;
        Ok(latest.map(|_| subject))
    }

    /// Rejects a subject with data contract rules before anything is registered or sent.
    async fn check_contract_rules(
        &self,
        name: Option<&str>,
        found: Option<&RegisteredSchema>,
    ) -> anyhow::Result<NoWriteRules> {
        let Some(registry) = &self.schemas.registry else {
            return Ok(NoWriteRules::without_registry());
        };

        let subject = self.subject(name).ok().or_else(|| found?.subject.clone());
        Ok(NoWriteRules::verify(registry, subject.as_deref(), IGNORE_RULES).await?)
    }

    /// Returns the encoder and its schema. The third value is set if that schema still needs an id
    /// from the registry.
    async fn encoder(&self) -> anyhow::Result<(Encoder, LocalSchema, Option<UnregisteredSchema>)> {
        let (mut schema, mut found) = self.load(&self.choice.source, None).await?;
        let name = self
            .choice
            .codec
            .message
            .clone()
            .or_else(|| schema.parsed.name());
        let rules_check = self
            .check_contract_rules(name.as_deref(), found.as_ref())
            .await?;

        let mut unpublished = None;
        match self.choice.id_mode {
            SchemaIdMode::Bare | SchemaIdMode::AsFound => {}
            SchemaIdMode::Latest => {
                (schema, found) = self
                    .load(&Source::Version(Version::Latest), name.as_deref())
                    .await?
            }
            SchemaIdMode::Id(id) => found = Some(self.with_id(&*schema.parsed, id).await?),
            SchemaIdMode::Published(publication) => {
                let registry = registry(self.schemas)?;
                let subject = self.subject(name.as_deref())?;
                let usages = match found.as_ref().and_then(|found| found.id) {
                    Some(id) => registry
                        .usages(id, Some(&subject), false)
                        .await
                        .unwrap_or_default(),
                    None => Vec::new(),
                };

                // An id that already belongs to the subject can be used as it is.
                if usages.iter().all(|(known, _)| *known != subject) {
                    found = None;
                    unpublished = Some(UnregisteredSchema {
                        schema: schema.clone(),
                        subject,
                        publication,
                        rules_check,
                    });
                }
            }
        }

        let schema_type = schema.parsed.schema_type();
        if let Some(format) = self.schemas.format.filter(|format| *format != schema_type) {
            let failure = Failure::new(format!(
                "the {} schema is of type {schema_type}, and not {format}",
                self.part.name()
            ));
            return Err(failure
                .advise("kafka-console-producer supports all schema types")
                .into());
        }
        if self.choice.codec.message.is_some() && schema_type != SchemaType::Protobuf {
            return Err(Usage(format!(
                "the {} schema is of type {schema_type}, which has no message types",
                self.part.name()
            ))
            .into());
        }

        let encoder = Encoder::new(&*schema.parsed, &self.choice.codec)?;
        match found {
            Some(found) => {
                let encoder = encoder.naming(rules_check, &found, self.choice.id_location)?;
                Ok((encoder, schema, None))
            }
            None => Ok((encoder, schema, unpublished)),
        }
    }

    /// Loads a schema, with its registry entry if it has one. `name` is the record type name.
    async fn load(
        &self,
        source: &Source,
        name: Option<&str>,
    ) -> anyhow::Result<(LocalSchema, Option<RegisteredSchema>)> {
        let found = match source {
            Source::File(path) => {
                let references = self.references().await?;
                let schema = schema_options::load(
                    path,
                    self.schemas.format,
                    &self.schemas.folders,
                    references,
                )?;
                return Ok((schema, None));
            }
            Source::Text(schema_type, text) => {
                let schema = LocalSchema::new(*schema_type, text, self.references().await?)
                    .with_context(|| format!("{}.schema", self.part.name()))?;
                return Ok((schema, None));
            }
            Source::Model(schema) => return Ok((schema.clone(), None)),
            Source::Id(id) => self.fetch_by_id(*id).await?,
            Source::Version(version) => {
                let subject = self.subject(name)?;
                let found = registry(self.schemas)?
                    .version_in_context(&subject, *version, false)
                    .await;
                found.map_err(|error| {
                    to_user_error(&error, &format!("version {version} of subject {subject}"))
                })?
            }
        };

        let subject = found.subject.clone().unwrap_or_else(|| self.context());
        let references = registry(self.schemas)?
            .references(&subject, found.schema.references.clone())
            .await?;
        let schema = LocalSchema::new(found.schema.schema_type, &found.schema.text, references)?;
        Ok((schema, Some(found)))
    }

    /// Fetches a schema by id, and checks that it is in the schema context of the subject.
    async fn fetch_by_id(&self, id: i32) -> anyhow::Result<RegisteredSchema> {
        let subject = self.context();
        let found = registry(self.schemas)?
            .schema(
                SchemaId::Id(id),
                Some(subject.as_str()).filter(|subject| !subject.is_empty()),
            )
            .await;
        let found = found.map_err(|error| to_user_error(&error, &format!("schema {id}")))?;
        if subject.is_empty() {
            return Ok(found);
        }

        let other = found.subject.clone().unwrap_or_default();
        match registry(self.schemas)?.confine(&subject, found).await {
            Err(error) if error.is_not_found() => {
                let failure = Failure::new(format!(
                    "for subject '{subject}', the registry resolves schema {id} to '{other}' in \
                     another context"
                ));
                Err(failure
                    .advise(format!(
                        "use --{}-subject instead, or put that context into the URL",
                        self.part.name()
                    ))
                    .into())
            }
            found => Ok(found?),
        }
    }

    /// Pairs a local schema with a user-supplied id. Verifies the id if a registry is available,
    /// since a wrong id would make the records unreadable.
    async fn with_id(&self, schema: &dyn Schema, id: i32) -> anyhow::Result<RegisteredSchema> {
        let Some(registry) = &self.schemas.registry else {
            let schema = SchemaText {
                schema_type: schema.schema_type(),
                text: Arc::from(schema.canonical()),
                references: Vec::new(),
            };
            return Ok(RegisteredSchema {
                subject: None,
                version: None,
                id: Some(id),
                guid: None,
                schema,
                others: serde_json::Map::new(),
            });
        };

        let resolved = registry.resolve(self.fetch_by_id(id).await?).await?;
        if resolved.parse()?.normalized()? != schema.normalized()? {
            let failure =
                Failure::new(format!("schema {id} in the registry differs from the file"));
            return Err(failure
                .advise(format!(
                    "leave out --{0}-schema or --{0}-schema-id",
                    self.part.name()
                ))
                .into());
        }
        Ok(resolved.registered)
    }

    async fn references(&self) -> anyhow::Result<References> {
        if self.choice.references.is_empty() {
            return Ok(References::default());
        }

        let registry = registry(self.schemas)?;
        let home = registry.home(&self.context()).await?;
        Ok(registry
            .references(&home, self.choice.references.clone())
            .await?)
    }

    /// Returns a subject that selects the registry's schema context, or an empty string.
    fn context(&self) -> String {
        self.subject(None).unwrap_or_default()
    }

    /// Returns the explicit subject, or the one that the naming strategy derives. `name` is the
    /// record type name.
    fn subject(&self, name: Option<&str>) -> anyhow::Result<String> {
        let SchemaChoice {
            subject, strategy, ..
        } = self.choice;
        match (subject, self.topic) {
            (Some(subject), _) => Ok(subject.clone()),
            (None, None) if *strategy != SubjectNameStrategy::RecordName => Err(Usage(format!(
                "--{}-subject is required without --topic",
                self.part.name()
            ))
            .into()),
            (None, topic) => Ok(subject_name(
                *strategy,
                topic.unwrap_or_default(),
                self.part,
                name,
            )?),
        }
    }
}

fn to_user_error(error: &SerdesError, wanted: &str) -> Failure {
    if error.is_not_found() {
        Failure::new(format!("the schema registry has no {wanted}"))
            .advise("'ottla schemas list' shows its subjects")
    } else {
        Failure::new(format!("cannot get {wanted}: {error}"))
    }
}
