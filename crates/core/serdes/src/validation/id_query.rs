//! Queries the registry to check whether a schema id is allowed in a topic.
//!
//! Only the context in the registry URL is searched, because ids are per context.

use std::collections::HashSet;

use ottla_schema::{Codec, CodecOptions, SchemaType, names};

use super::rule::Rule;
use crate::error::{Result, SerdesError, invalid_schema};
use crate::registry::Registry;
use crate::subject::{SubjectNameStrategy, subject_name};
use crate::wire::{Part, SchemaId};

pub(super) enum QueryResult {
    Yes(RecordChecks),
    /// Rejected, with the reason to send to the producer.
    No(String),
}

/// The checks that remain for each record whose schema id is registered.
#[derive(Default)]
pub(super) struct RecordChecks {
    /// `None` if only the id is validated.
    pub(super) codec: Option<(SchemaType, Box<dyn Codec>)>,
    /// The subjects that have the schema, if the subject depends on a record's Protobuf message.
    pub(super) subjects: Option<HashSet<String>>,
    /// The size of the schema text, used as the cache weight.
    pub(super) size: usize,
}

pub(super) struct IdQuery<'a> {
    pub(super) registry: &'a Registry,
    pub(super) topic: &'a str,
    pub(super) part: Part,
    pub(super) rule: Rule,
    pub(super) id: SchemaId,
}

impl IdQuery<'_> {
    /// Runs the query. An error means that the lookup failed, not that the schema is invalid.
    pub(super) async fn ask(&self) -> Result<QueryResult> {
        let id = self.id;
        match self.decide().await {
            Err(error) if self.is_unknown_schema_error(&error) => Ok(self.unknown()),
            Err(SerdesError::Schema(cause)) => Ok(QueryResult::No(format!(
                "schema {id} cannot be used: {cause}"
            ))),
            outcome => outcome,
        }
    }

    /// A 404 without a registry error code means a wrong URL, or a registry without GUID support.
    fn is_unknown_schema_error(&self, error: &SerdesError) -> bool {
        error.is_not_found()
            && (error.error_code() != Some(404) || matches!(self.id, SchemaId::Guid(_)))
    }

    fn unknown(&self) -> QueryResult {
        QueryResult::No(format!("the registry has no schema {}", self.id))
    }

    /// Decides whether the schema id is registered under the subject that the topic's rule names.
    async fn decide(&self) -> Result<QueryResult> {
        let Rule { strategy, is_full } = self.rule;
        let context = self
            .registry
            .url()
            .context()
            .unwrap_or_else(|| names::DEFAULT_CONTEXT.to_owned());
        let Some(number) = self.id_in_context(&context).await? else {
            return Ok(self.unknown());
        };

        // `None` if the strategy needs the name of the record.
        let fixed_subject = subject_name(strategy, self.topic, self.part, None).ok();
        let usages = self
            .registry
            .usages(number, fixed_subject.as_deref(), false)
            .await?;
        let subjects: HashSet<String> = usages
            .iter()
            .filter_map(|(subject, _)| strip_context(&context, subject))
            .map(str::to_owned)
            .collect();

        if let Some(subject) = &fixed_subject {
            if !self
                .matches_any_subject(subject, &subjects, &context)
                .await?
            {
                return Ok(QueryResult::No(not_registered_message(self.id, subject)));
            }
            return Ok(QueryResult::Yes(if is_full {
                self.load(number, Some(subject)).await?.1
            } else {
                RecordChecks::default()
            }));
        }

        let (name, checks) = self.load(number, None).await?;
        // A Protobuf schema has several messages, so each record's subject is checked later.
        if matches!(checks.codec, Some((SchemaType::Protobuf, _))) {
            let size = checks.size + subjects.iter().map(String::len).sum::<usize>();
            return Ok(QueryResult::Yes(RecordChecks {
                subjects: Some(subjects),
                size,
                ..checks
            }));
        }

        let subject = subject_name(strategy, self.topic, self.part, name.as_deref())
            .map_err(invalid_schema)?;
        let is_registered = self
            .matches_any_subject(&subject, &subjects, &context)
            .await?;
        Ok(if is_registered {
            QueryResult::Yes(checks)
        } else {
            QueryResult::No(not_registered_message(self.id, &subject))
        })
    }

    async fn id_in_context(&self, context: &str) -> Result<Option<i32>> {
        match self.id {
            SchemaId::Id(number) => Ok(Some(number)),
            SchemaId::Guid(guid) => {
                let ids = self.registry.ids_of_guid(guid).await?;
                Ok(ids
                    .into_iter()
                    .find(|(other, _)| other == context)
                    .map(|(_, number)| number))
            }
        }
    }

    /// Returns whether a subject is one of `subjects`, or an alias of one.
    async fn matches_any_subject(
        &self,
        subject: &str,
        subjects: &HashSet<String>,
        context: &str,
    ) -> Result<bool> {
        if subjects.contains(subject) {
            return Ok(true);
        }
        let target = self.registry.alias(subject).await?;
        Ok(target.is_some_and(|target| {
            strip_context(context, &target).is_some_and(|name| subjects.contains(name))
        }))
    }

    /// Fetches a schema. Returns its name and the per-record checks, including a codec if needed.
    async fn load(
        &self,
        number: i32,
        subject: Option<&str>,
    ) -> Result<(Option<String>, RecordChecks)> {
        let registered = self.registry.schema(SchemaId::Id(number), subject).await?;
        let resolved = self.registry.resolve(registered).await;
        let resolved = resolved.map_err(|error| {
            if self.is_unknown_schema_error(&error) {
                invalid_schema(error)
            } else {
                error
            }
        })?;

        let Rule { strategy, is_full } = self.rule;
        let prepare = move || {
            let schema = resolved.parse()?;
            let names_message = schema.schema_type() == SchemaType::Protobuf
                && strategy != SubjectNameStrategy::TopicName;
            if !(is_full || names_message) {
                return Ok((schema.name(), RecordChecks::default()));
            }

            // Use plain JSON for Protobuf, because Confluent's format omits groups and extensions.
            let plain_json = schema.schema_type() == SchemaType::Protobuf;
            let codec = schema
                .codec(&CodecOptions {
                    validate: true,
                    plain_json,
                    ..CodecOptions::default()
                })
                .map_err(invalid_schema)?;

            Ok((
                schema.name(),
                RecordChecks {
                    codec: Some((schema.schema_type(), codec)),
                    subjects: None,
                    size: resolved.size(),
                },
            ))
        };

        // Parse on a blocking thread, because large schemas are slow to parse.
        tokio::task::spawn_blocking(prepare)
            .await
            .map_err(|failure| SerdesError::Unavailable(failure.to_string()))?
    }
}

/// Strips `context` from a subject. Returns `None` if the subject is in a different context.
fn strip_context<'a>(context: &str, subject: &'a str) -> Option<&'a str> {
    (!names::has_context(subject) || names::context_of(subject) == context)
        .then(|| names::without_context(subject))
}

pub(super) fn not_registered_message(id: SchemaId, subject: &str) -> String {
    format!("schema {id} is not registered under the subject {subject}")
}
