//! Checks that a parsed schema can be registered.

use ottla_schema::Strictness;
use ottla_serdes_core::LocalSchema;

/// The error for a file that cannot be read, or is not a schema.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidFile(pub String);

/// Rejects a comment-only Protobuf file, which is valid but cannot be registered.
pub fn check_not_empty(schema: &LocalSchema, path: &str) -> Result<(), InvalidFile> {
    if schema.parsed.canonical().trim().is_empty() {
        Err(InvalidFile(format!("{path} contains no schema")))
    } else {
        Ok(())
    }
}

/// Validates a schema by the stricter rules for new registrations.
pub fn check_as_new(schema: &LocalSchema, path: &str) -> Result<(), InvalidFile> {
    let parsed = ottla_schema::parse(
        schema.parsed.schema_type(),
        &schema.text,
        &schema.dependencies(),
        Strictness::New,
    );
    parsed
        .map(drop)
        .map_err(|error| InvalidFile(format!("{path}: {error}")))
}
