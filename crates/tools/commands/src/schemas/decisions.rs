//! The logic of `ottla schemas` without its I/O, for the console.

use ottla_serdes_core::{LocalSchema, Registry, Version};

use super::assessment::{self, Candidate, CheckResult};
use super::{breaks, delete, diff, registry};

/// The predicted result of registering a schema.
pub enum SchemaVerdict {
    /// The schema would be accepted, with these warnings.
    Accepted(Vec<String>),
    /// The schema is already registered as this version.
    Registered(i32),
    Refused(Vec<String>),
}

/// Checks a schema against a subject, as `ottla schemas check` does.
pub async fn assess_schema(
    registry: &Registry,
    subject: &str,
    schema: &LocalSchema,
) -> anyhow::Result<SchemaVerdict> {
    let versions = registry::version_numbers(registry, subject, false).await?;
    let assessment = Candidate {
        registry,
        subject,
        path: "the new schema",
        schema,
        normalize: false,
    }
    .assess(&versions, None)
    .await?;

    Ok(match assessment.verdict {
        CheckResult::Compatible | CheckResult::Unconfirmed => SchemaVerdict::Accepted(
            assessment
                .warnings
                .lines()
                .map(|line| format!("Warning for {line}"))
                .collect(),
        ),
        CheckResult::Registered(version) => SchemaVerdict::Registered(version),
        CheckResult::Closed(mode) => SchemaVerdict::Refused(vec![format!(
            "The subject is in the mode {mode}, and takes no new version."
        )]),
        CheckResult::Incompatible if assessment.breaks.is_empty() => {
            SchemaVerdict::Refused(assessment.messages)
        }
        CheckResult::Incompatible => {
            SchemaVerdict::Refused(breaks::describe_breaks(&assessment.breaks))
        }
    })
}

/// Returns a subject's effective compatibility level.
pub async fn level_of_subject(registry: &Registry, subject: &str) -> anyhow::Result<&'static str> {
    Ok(assessment::fetch_level_and_policy(registry, subject)
        .await?
        .0
        .name())
}

/// Returns a full line diff of two versions. Each line is marked `-`, `+` or space.
pub async fn schema_diff(
    registry: &Registry,
    subject: &str,
    old: i32,
    new: i32,
) -> anyhow::Result<Vec<(char, String)>> {
    diff::lines(registry, subject, old, new).await
}

/// Describes the effect of a soft delete on each version, or fails if it is not allowed.
pub async fn preview_schema_deletion(
    registry: &Registry,
    subject: &str,
    version: Option<i32>,
) -> anyhow::Result<Vec<String>> {
    delete::preview_deletion(registry, subject, version.map(Version::Number)).await
}
