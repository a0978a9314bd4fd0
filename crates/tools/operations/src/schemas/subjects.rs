//! Looks up the versions of subjects, and explains not-found errors.

use ottla_serdes_core::{RegisteredSchema, Registry, SerdesError, Version};
use ottla_wire::common::errors::Failure;
use ottla_wire::common::suggest;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Value, json};

/// The exception by which the tools give an unknown subject its error code.
const SUBJECT_NOT_FOUND: &str = "SubjectNotFoundException";

pub fn ignore_not_found<T>(answer: Result<T, SerdesError>) -> Result<Option<T>, SerdesError> {
    match answer {
        Err(error) if error.is_not_found() => Ok(None),
        answer => answer.map(Some),
    }
}

/// Maps an unsupported or denied registry call to `None`.
pub fn ignore_unsupported<T>(answer: Result<T, SerdesError>) -> Result<Option<T>, SerdesError> {
    match answer {
        Err(
            SerdesError::Registry {
                status: 403..=405 | 501,
                ..
            }
            | SerdesError::Protocol(_),
        ) => Ok(None),
        answer => answer.map(Some),
    }
}

/// Returns a subject's version numbers in ascending order, or none for an unknown subject.
pub async fn version_numbers(
    registry: &Registry,
    subject: &str,
    deleted: bool,
) -> Result<Vec<i32>, SerdesError> {
    let mut numbers =
        ignore_not_found(registry.versions(subject, deleted).await)?.unwrap_or_default();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Like [`version_numbers`], but fails if the subject does not exist.
pub async fn require_versions(
    registry: &Registry,
    subject: &str,
    deleted: bool,
) -> anyhow::Result<Vec<i32>> {
    let numbers = version_numbers(registry, subject, deleted).await?;
    if numbers.is_empty() {
        Err(unknown_subject(registry, subject).await.into())
    } else {
        Ok(numbers)
    }
}

/// Fetches a version, or fails with the versions that exist. `deleted` includes soft-deleted ones.
pub async fn fetch(
    registry: &Registry,
    subject: &str,
    version: Version,
    deleted: bool,
) -> anyhow::Result<RegisteredSchema> {
    if let Some(schema) =
        ignore_not_found(registry.version_in_context(subject, version, deleted).await)?
    {
        return Ok(schema);
    }
    let numbers = require_versions(registry, subject, deleted).await?;
    Err(
        Failure::new(format!("'{subject}' has no version {version}"))
            .with_code(ErrorCode::ResourceNotFound)
            .advise(format!("it has {}", format_versions(&numbers)))
            .into(),
    )
}

pub async fn unknown_subject(registry: &Registry, subject: &str) -> Failure {
    if version_numbers(registry, subject, true)
        .await
        .is_ok_and(|numbers| !numbers.is_empty())
    {
        return Failure::new(format!("the subject '{subject}' was soft deleted"))
            .with_java_exception(SUBJECT_NOT_FOUND.to_owned())
            .advise("'ottla schemas list --deleted' still lists it");
    }
    let advice = match similar_subject(registry, subject).await {
        Some(near) => format!("did you mean '{near}'?"),
        None => "'ottla schemas list' lists the subjects".to_owned(),
    };
    Failure::new(format!("{} has no subject '{subject}'", registry.url()))
        .with_java_exception(SUBJECT_NOT_FOUND.to_owned())
        .advise(advice)
}

pub async fn similar_subject(registry: &Registry, subject: &str) -> Option<String> {
    let subjects = registry.subjects(None, false).await.ok()?;
    let others = || {
        subjects
            .iter()
            .map(String::as_str)
            .filter(|other| *other != subject)
    };
    // Users often type `TOPIC` instead of `TOPIC-value`.
    let of_topic = others().find(|other| other.strip_suffix("-value") == Some(subject));
    of_topic
        .or_else(|| suggest::closest(subject, others()))
        .map(str::to_owned)
}

/// Formats sorted version numbers, as in `versions 1 to 3, 7`.
pub fn format_versions(numbers: &[i32]) -> String {
    let runs = numbers
        .chunk_by(|a, b| a.checked_add(1) == Some(*b))
        .map(|run| match run {
            [first, _, .., last] => format!("{first} to {last}"),
            _ => run
                .iter()
                .map(i32::to_string)
                .collect::<Vec<_>>()
                .join(", "),
        });
    format!(
        "version{} {}",
        if numbers.len() == 1 { "" } else { "s" },
        runs.collect::<Vec<_>>().join(", ")
    )
}

/// Returns the fields of JSON output that identify a schema.
pub fn summary(schema: &RegisteredSchema) -> Value {
    json!({
        "subject": schema.subject,
        "version": schema.version,
        "id": schema.id,
        "guid": schema.guid.map(|guid| guid.to_string()),
        "schemaType": schema.schema.schema_type.name(),
    })
}
