//! Summarizes an assessment in sentences.

use ottla_serdes_core::{LocalSchema, Registry};

use super::assessment::{Candidate, CheckResult};
use super::{breaks, subjects};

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
    let versions = subjects::version_numbers(registry, subject, false).await?;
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
