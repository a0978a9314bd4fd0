//! Encodes new records with a topic's schemas, and detects records that do not use them.

use std::collections::HashMap;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::RecordHeader;
use ottla_record_tools::record_json::ParsedRecord;
use ottla_schema::{CodecOptions, SchemaType};
use ottla_serdes_core::{
    DISABLE_RULES_HINT, Decoded, Decoder, Encoder, Framed, IdLocation, NoWriteRules, Part,
    RegisteredSchema, Registry, SchemaId, SerdesError,
};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::fetch::{self, FetchSpec, TxnOutcome};
use super::record_type::{RecordType, messages};
use crate::call::ApiCall;
use crate::fields::Fields;
use crate::problem::{Cause, Problem, Result, to_sentence};
use ottla_wire::common::errors::pluralize;

const REGISTRY_TIMEOUT: Duration = Duration::from_secs(8);
/// The maximum schema lookups per request. Random bytes can look like many different ids.
const MAX_SCHEMAS: usize = 100;
/// How many partitions, and how many offsets of each, are searched for the newest record.
const RECENT_PARTITIONS: usize = 32;
const RECENT_OFFSETS: i64 = 16;

pub(crate) fn key_or_value(record: &ParsedRecord, part: Part) -> Option<&Bytes> {
    if part == Part::Key {
        record.key.as_ref()
    } else {
        record.value.as_ref()
    }
}

/// Replaces a key or value and drops its schema id header, which would override the new id.
pub(crate) fn replace(record: &mut ParsedRecord, part: Part, bytes: Option<Bytes>) {
    *(if part == Part::Key {
        &mut record.key
    } else {
        &mut record.value
    }) = bytes;
    record
        .headers
        .retain(|header| header.key != part.header().as_bytes());
}

/// Encodes JSON with one schema.
pub(crate) struct Writer {
    encoder: Encoder,
    pub(super) is_protobuf: bool,
    pub(crate) message: Option<String>,
}

impl Writer {
    async fn from_schema(
        registry: &Registry,
        subject: &str,
        schema: RegisteredSchema,
        message: Option<String>,
    ) -> Result<Writer> {
        let permit = NoWriteRules::verify(registry, Some(subject), DISABLE_RULES_HINT)
            .await
            .map_err(to_problem)?;
        let is_protobuf = schema.schema.schema_type == SchemaType::Protobuf;
        let schema = registry.resolve(schema).await?;
        let options = CodecOptions {
            plain_json: true,
            validate: true,
            message: message.clone(),
            ..CodecOptions::default()
        };
        let encoder = Encoder::new(&*schema.parse()?, &options)?.naming(
            permit,
            &schema.registered,
            IdLocation::Prefix,
        );
        Ok(Writer {
            encoder: encoder.map_err(to_problem)?,
            is_protobuf,
            message,
        })
    }

    pub(crate) fn encode(&self, json: &[u8]) -> Result<Bytes> {
        let mut bytes = Vec::new();
        self.encoder.encode(
            str::from_utf8(json).map_err(|_| Cause::Invalid.because("it is not JSON"))?,
            &mut bytes,
        )?;
        Ok(bytes.into())
    }

    /// Encodes user input. Quotes are optional for string keys.
    pub(crate) fn encode_typed(&self, part: Part, text: &str) -> Result<Bytes> {
        let mut bytes = Vec::new();
        match part {
            Part::Key => self.encoder.encode_key(text, &mut bytes)?,
            Part::Value => self.encoder.encode(text, &mut bytes)?,
        }
        Ok(bytes.into())
    }
}

/// Converts a serializer error. A data contract rule that blocks writes is not a bad request.
fn to_problem(error: SerdesError) -> Problem {
    if matches!(error, SerdesError::Config(_)) {
        Cause::Unsupported.because(error.to_string())
    } else {
        error.into()
    }
}

pub(crate) struct PartSchema<'a> {
    topic: &'a str,
    pub(crate) part: Part,
    pub(crate) subject: String,
    registry: Result<&'a Registry>,
    /// The subject's latest version, if it exists.
    pub(crate) latest: Result<Option<RegisteredSchema>>,
    /// The Protobuf message to write: the user's choice, or that of the newest record.
    pub(crate) message: Option<String>,
    /// The type of the topic's newest key or value, if that has a schema id.
    newest: Option<RecordType>,
    /// The encoder's warning about an ambiguous schema.
    write_warning: OnceLock<String>,
}

impl<'a> PartSchema<'a> {
    /// Looks up the schemas for a topic's key and value. A failed lookup is stored in `latest`.
    pub(crate) async fn for_key_and_value(
        call: &'a ApiCall,
        topic: &'a str,
    ) -> [PartSchema<'a>; 2] {
        let newest = timeout(REGISTRY_TIMEOUT, newest_record(call, topic))
            .await
            .ok()
            .flatten()
            .unwrap_or_default();

        let for_part = async |part: Part| {
            let subject = format!("{topic}-{}", part.name());
            let registry = call.clients().registry();
            let newest_type = key_or_value(&newest, part)
                .filter(|bytes| has_schema_id(part, &newest.headers, bytes))
                .map(|_| RecordType::default());

            let mut typed = PartSchema {
                topic,
                part,
                subject,
                registry,
                latest: Ok(None),
                message: None,
                newest: newest_type,
                write_warning: OnceLock::new(),
            };

            let timed_out = |_| {
                Err(Cause::Unreachable
                    .because("the schema registry has not answered in time")
                    .advise("check that the registry is running"))
            };
            typed.latest = timeout(REGISTRY_TIMEOUT, typed.choose_schema(call, &newest))
                .await
                .unwrap_or_else(timed_out);
            typed
        };

        tokio::join!(for_part(Part::Key), for_part(Part::Value)).into()
    }

    /// Sets the subject and message, and returns the subject's latest version.
    async fn choose_schema(
        &mut self,
        call: &ApiCall,
        newest: &ParsedRecord,
    ) -> Result<Option<RegisteredSchema>> {
        let Ok(registry) = self.registry.clone() else {
            return Ok(None);
        };

        let input = call.value(self.part.name());
        let found = self.type_of(newest).await.unwrap_or_default();
        let pinned = call.value("pinned").get(self.part.name());
        let chosen = pinned.unwrap_or(input);
        let named = chosen.maybe_name("subject")?;
        self.subject = named.unwrap_or(&self.subject).to_owned();

        let mut latest = registry.latest(&self.subject).await?;

        // Imports and copies do not adopt another subject, because a topic such as a dead letter
        // queue has the records of many.
        if let (None, None, Some(other)) = (
            &latest,
            named,
            found
                .subjects
                .first()
                .filter(|_| input["as"] == "schema" && call.value("offset").is_null()),
        ) {
            latest = registry.latest(other).await?;
            self.subject = other.clone();
        }

        self.message = chosen.maybe_name("message")?.map(str::to_owned);
        if let (Some(latest), None, None) = (&latest, &self.message, pinned) {
            let all = messages(registry, latest.clone()).await?;
            self.message = found
                .message
                .clone()
                .filter(|name| all.iter().any(|(_, message)| message == name));
        }

        if self.newest.is_some() || !found.subjects.is_empty() {
            self.newest = Some(found);
        }

        Ok(latest)
    }

    async fn type_of(&self, record: &ParsedRecord) -> Option<RecordType> {
        let bytes = key_or_value(record, self.part)?;
        let framed = Framed::read(self.part, &record.headers, bytes)?;
        let found = RecordType::find(self.registry.clone().ok()?, &self.subject, framed)
            .await
            .ok()?;
        // A long can look like a schema id.
        (has_schema_id(self.part, &record.headers, bytes) || self.decoded(record).await.is_some())
            .then_some(found)
    }

    /// Returns the subjects and messages to offer for a new record. The first is the default.
    pub(crate) async fn choices(&self) -> Result<Vec<Value>> {
        let Ok(registry) = self.registry.clone() else {
            return Ok(Vec::new());
        };

        let mut subjects = Vec::from_iter(self.latest.clone()?.map(|_| self.subject.clone()));
        subjects.extend(
            self.newest
                .iter()
                .filter(|newest| !newest.subjects.contains(&self.subject))
                .filter_map(|newest| newest.subjects.first().cloned()),
        );

        let mut choices = Vec::new();
        for subject in subjects {
            let Some(latest) = registry.latest(&subject).await? else {
                continue;
            };
            let mut names: Vec<_> = messages(registry, latest)
                .await?
                .into_iter()
                .map(|(_, name)| Some(name))
                .collect();
            // A schema without Protobuf messages still gets one choice.
            names.resize(names.len().max(1), None);

            // Move the newest record's message to the front.
            let used = names.iter().position(|name| {
                self.newest
                    .as_ref()
                    .is_some_and(|newest| newest.message == *name)
            });
            names[..=used.unwrap_or(0)].rotate_right(1);
            choices.extend(
                names
                    .into_iter()
                    .map(|message| json!({"subject": subject, "message": message})),
            );
        }

        Ok(choices)
    }

    /// Warns if a record's type differs from the newest record's, or had to be guessed.
    async fn type_warning(&self, record: &ParsedRecord) -> Option<String> {
        let latest = self.latest.clone().ok()??;
        let part = self.part.name();
        let differs = |own: String, other: &str| {
            format!("The {part} uses {own}, but the topic's newest record uses {other}")
        };
        let own = self
            .type_of(record)
            .await
            .filter(|own| own.subjects.contains(&self.subject))?;

        match (own.message, &self.newest) {
            (
                Some(own),
                Some(RecordType {
                    message: Some(other),
                    ..
                }),
            ) => (own != *other).then(|| differs(format!("the message {own}"), other)),
            (Some(own), _) if self.message.is_none() => {
                // The path `[1]` is the second top-level message.
                let has_others = messages(self.registry.clone().ok()?, latest)
                    .await
                    .ok()?
                    .iter()
                    .any(|(path, _)| *path == [1]);
                has_others.then(|| {
                    format!(
                        "The {part} uses the message {own}. The schema has several, and no record \
                         shows which the topic uses"
                    )
                })
            }
            (_, newest) => {
                let other = newest
                    .as_ref()
                    .filter(|newest| !newest.subjects.contains(&self.subject))?
                    .subjects
                    .first()?;
                Some(differs(format!("the subject {}", self.subject), other))
            }
        }
    }

    pub(crate) fn has_schema(&self) -> bool {
        matches!(self.latest, Ok(Some(_)))
    }

    /// Returns an encoder for the latest version. `message` overrides the chosen message.
    pub(crate) async fn writer(&self, message: Option<String>) -> Result<Writer> {
        let missing = || {
            Cause::NotFound
                .because(format!("there is no subject '{}'", self.subject))
                .advise("register it, or choose a format")
        };
        self.writer_for_schema(
            self.latest.clone()?.ok_or_else(missing)?,
            message.or_else(|| self.message.clone()),
        )
        .await
    }

    async fn writer_for_schema(
        &self,
        schema: RegisteredSchema,
        message: Option<String>,
    ) -> Result<Writer> {
        let writer =
            Writer::from_schema(self.registry.clone()?, &self.subject, schema, message).await?;
        if let Some(warning) = writer.encoder.warning() {
            self.write_warning.get_or_init(|| to_sentence(&warning));
        }
        Ok(writer)
    }

    /// Returns an encoder for the schema id in a stored key or value, if it has one.
    pub(crate) async fn writer_for_record(
        &self,
        headers: &[RecordHeader],
        bytes: &[u8],
    ) -> Result<Option<Writer>> {
        let Some(framed) = Framed::read(self.part, headers, bytes) else {
            return Ok(None);
        };
        let registry = self.registry.clone()?;
        let schema = match registry.schema(framed.id, Some(&self.subject)).await {
            Err(error) if error.is_not_found() => return Ok(None),
            schema => schema?,
        };
        self.writer_for_schema(
            schema,
            RecordType::find(registry, &self.subject, framed)
                .await?
                .message,
        )
        .await
        .map(Some)
    }

    /// Decodes a key or value to JSON. Returns `None` if it has no usable schema id.
    pub(crate) async fn decoded(&self, record: &ParsedRecord) -> Option<Vec<u8>> {
        self.decode(&mut self.decoder()?, record).await
    }

    fn decoder(&self) -> Option<Decoder> {
        Some(Decoder::new(
            self.registry.clone().ok()?.clone(),
            self.part,
            CodecOptions {
                plain_json: true,
                ..CodecOptions::default()
            },
        ))
    }

    /// Returns a decoder that gives identical JSON for equal values, regardless of their schema.
    pub(super) fn comparing_decoder(&self) -> Option<Decoder> {
        let options = CodecOptions {
            bare_values: true,
            marks_bytes: true,
            both_field_names: true,
            ..CodecOptions::default()
        };
        Some(Decoder::new(
            self.registry.clone().ok()?.clone(),
            self.part,
            options,
        ))
    }

    /// Returns whether the schema id is known to belong to this subject.
    pub(super) async fn has_id(&self, id: Option<i32>) -> bool {
        let (Ok(registry), Some(id)) = (&self.registry, id) else {
            return false;
        };
        self.has_version(registry, SchemaId::Id(id))
            .await
            .unwrap_or(false)
    }

    /// Returns this part of the record as JSON, or `None` if it is null or cannot be decoded.
    pub(super) async fn decode(
        &self,
        decoder: &mut Decoder,
        record: &ParsedRecord,
    ) -> Option<Vec<u8>> {
        let bytes = key_or_value(record, self.part)?;
        let mut json = Vec::new();
        if let Some(id) = decoder.missing(self.topic, &record.headers, bytes) {
            decoder.fetch(self.topic, id).await;
        }
        matches!(
            decoder.decode(self.topic, &record.headers, bytes, &mut json),
            Ok(Decoded::Json { .. })
        )
        .then_some(json)
    }

    /// Returns whether the schema is a version of this subject, including deleted versions.
    async fn has_version(&self, registry: &Registry, id: SchemaId) -> Result<bool> {
        let found = match id {
            SchemaId::Id(id) => registry
                .usages(id, Some(&self.subject), true)
                .await
                .map(|all| all.iter().any(|(subject, _)| *subject == self.subject)),
            SchemaId::Guid(_) => async {
                registry
                    .look_up(
                        &self.subject,
                        &registry.schema(id, None).await?.schema,
                        false,
                    )
                    .await
            }
            .await
            .map(|_| true),
        };

        Ok(found.or_else(|error| {
            if error.is_not_found() {
                Ok(false)
            } else {
                Err(error)
            }
        })?)
    }

    /// Counts the records whose key or value does not use a version of the subject.
    pub(crate) async fn count_mismatches(&self, records: &[ParsedRecord]) -> Result<usize> {
        let (Some(latest), Ok(registry), Some(mut decoder)) =
            (self.latest.clone()?, &self.registry, self.decoder())
        else {
            return Ok(0);
        };

        let mut known: HashMap<SchemaId, bool> = latest
            .id
            .map(|id| (SchemaId::Id(id), true))
            .into_iter()
            .collect();
        let mut mismatches = 0;

        for record in records {
            let Some(bytes) = key_or_value(record, self.part) else {
                continue;
            };
            let id = Framed::read(self.part, &record.headers, bytes).map(|framed| framed.id);
            if let Some(id) = id.filter(|id| !known.contains_key(id) && known.len() < MAX_SCHEMAS) {
                known.insert(id, self.has_version(registry, id).await?);
            }
            let is_in_subject = id.is_some_and(|id| known.get(&id) == Some(&true));
            mismatches +=
                usize::from(!is_in_subject || self.decode(&mut decoder, record).await.is_none());
        }

        Ok(mismatches)
    }
}

/// Returns whether bytes have a plausible schema id (from 1 or 100,001), as opposed to a long.
fn has_schema_id(part: Part, headers: &[RecordHeader], bytes: &[u8]) -> bool {
    let is_in_header = headers
        .iter()
        .any(|header| header.key == part.header().as_bytes());
    let is_likely = |framed: Framed<'_>| {
        matches!(framed.id, SchemaId::Id(1..0x10_0000)) && bytes.len() != size_of::<i64>()
    };
    Framed::read(part, headers, bytes).is_some_and(|framed| is_in_header || is_likely(framed))
}

/// Returns the newest record that is not a tombstone, if the user may read it.
async fn newest_record(call: &ApiCall, topic: &str) -> Option<ParsedRecord> {
    let admin = call.admin().await.ok()?;
    let (bounds, _) = fetch::bounds(admin, &*call.topic(topic).await.ok()?, None)
        .await
        .ok()?;
    let wanted = bounds
        .into_iter()
        .filter(|(_, range)| !range.offsets.is_empty())
        .take(RECENT_PARTITIONS)
        .map(|(partition, range)| FetchSpec {
            partition,
            offset: (range.offsets.end - RECENT_OFFSETS).max(range.offsets.start),
            max_bytes: 256 << 10,
            is_stable: range.stable == range.offsets.end,
        });

    let mut newest = None;
    for fetched in fetch::fetch(admin.cluster(), topic, &wanted.collect::<Vec<_>>())
        .await
        .into_iter()
        .filter_map(|(_, result)| result.ok())
    {
        for batch in fetched
            .batches()
            .into_iter()
            .filter(|batch| batch.txn_outcome != TxnOutcome::Aborted)
        {
            let records = batch
                .records()
                .map_while(|result| result.ok())
                .filter(|record| record.value.is_some());
            newest = records
                .last()
                .into_iter()
                .chain(newest)
                .max_by_key(|record| (record.timestamp, record.offset));
        }
    }

    let record = newest?;
    Some(ParsedRecord {
        key: record.key,
        value: record.value,
        headers: record.headers,
        ..ParsedRecord::default()
    })
}

/// Returns the warnings about records that the topic's consumers may not be able to read.
pub(crate) async fn warnings(parts: &[PartSchema<'_>; 2], records: &[ParsedRecord]) -> Vec<String> {
    let mut warnings = Vec::new();
    for typed @ PartSchema { part, subject, .. } in parts.iter().filter(|schema| {
        records
            .iter()
            .any(|record| key_or_value(record, schema.part).is_some())
    }) {
        warnings.extend(typed.write_warning.get().cloned());
        if let Some(record) = records
            .iter()
            .find(|record| key_or_value(record, *part).is_some())
        {
            warnings.extend(typed.type_warning(record).await);
        }

        let has_id = |record: &ParsedRecord| {
            key_or_value(record, *part).map(|bytes| has_schema_id(*part, &record.headers, bytes))
        };
        let (count, schema) = match typed.count_mismatches(records).await {
            Ok(count) if typed.has_schema() => {
                (count, format!("the schema of subject '{subject}'"))
            }
            // The topic uses schemas, but under another subject name or in an unconfigured
            // registry.
            _ if typed.newest.is_some() && !typed.has_schema() => (
                records
                    .iter()
                    .filter(|record| has_id(record) == Some(false))
                    .count(),
                "a schema, as the topic's others are".to_owned(),
            ),
            Ok(_) => continue,
            Err(problem) => {
                warnings.push(
                    problem
                        .of(&format!(
                            "it is not known whether the {}s must follow a schema",
                            part.name()
                        ))
                        .message,
                );
                continue;
            }
        };

        let which = match (records.len(), count) {
            (_, 0) => continue,
            (1, _) => format!("The {} is", part.name()),
            (_, count) => format!(
                "{} {}",
                pluralize(count, part.name()),
                if count == 1 { "is" } else { "are" }
            ),
        };
        warnings.push(format!(
            "{which} not written by {schema}. Consumers that expect one will fail there"
        ));
    }

    warnings
}
