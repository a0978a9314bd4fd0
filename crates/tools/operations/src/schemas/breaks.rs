//! Explains schema incompatibilities by field, reader schema and writer schema.

use ottla_schema::compatibility::{Level, Policy};
use ottla_schema::{Incompatibility, Schema, SchemaError};
use serde_json::{Value, json};

/// A schema and its display name, such as `version 2` or `order.avsc`.
#[derive(Clone, Copy)]
pub struct NamedSchema<'a> {
    pub name: &'a str,
    pub schema: &'a dyn Schema,
}

/// A reason why a reader schema cannot read a writer schema's records.
pub struct BreakingChange {
    pub reader: String,
    pub writer: String,
    /// Whether the reader is the newer schema.
    is_backward: bool,
    pub causes: Vec<Incompatibility>,
}

/// Returns the earlier versions, oldest first, that a compatibility level checks against.
pub fn versions_to_check<T>(level: Level, earlier: &[T]) -> &[T] {
    let count = if level.is_transitive() {
        earlier.len()
    } else {
        usize::from(level != Level::None)
    };
    &earlier[earlier.len().saturating_sub(count)..]
}

/// Returns the incompatibilities in the directions that the level requires.
pub fn find_breaks(
    old: NamedSchema<'_>,
    new: NamedSchema<'_>,
    level: Level,
    policy: Policy,
) -> Result<Vec<BreakingChange>, SchemaError> {
    let mut breaks = Vec::new();
    for (is_required, is_backward, reader, writer) in [
        (level.is_backward(), true, new, old),
        (level.is_forward(), false, old, new),
    ] {
        if !is_required {
            continue;
        }

        let reader_type = reader.schema.schema_type();
        let writer_type = writer.schema.schema_type();
        let causes = if reader_type == writer_type {
            reader.schema.incompatibilities(writer.schema, policy)?
        } else {
            let reason = format!("the reader is {reader_type}, and the writer is {writer_type}");
            vec![Incompatibility {
                kind: "SCHEMA_TYPE_CHANGED",
                field: String::new(),
                reason,
                message: String::new(),
            }]
        };

        if !causes.is_empty() {
            breaks.push(BreakingChange {
                reader: reader.name.to_owned(),
                writer: writer.name.to_owned(),
                is_backward,
                causes,
            });
        }
    }

    Ok(breaks)
}

impl BreakingChange {
    pub fn reason(&self, cause: &Incompatibility) -> String {
        insert_schema_names(&cause.reason, &self.reader, &self.writer)
    }
}

/// Replaces "the reader" and "the writer" in `reason` with the schemas' names.
pub fn insert_schema_names(reason: &str, reader: &str, writer: &str) -> String {
    reason
        .split("the reader")
        .map(|part| part.replace("the writer", writer))
        .collect::<Vec<_>>()
        .join(reader)
}

pub fn describe_breaks(breaks: &[BreakingChange]) -> Vec<String> {
    let mut sentences = Vec::new();
    for broken @ BreakingChange { reader, writer, .. } in breaks {
        sentences.extend(broken.causes.iter().map(|cause| {
            let field = if cause.field.is_empty() {
                "the schema"
            } else {
                &cause.field
            };
            format!(
                "Consumers that use {reader} cannot read records written with {writer}: {field}: \
                 {}.",
                broken.reason(cause)
            )
        }));
    }
    sentences
}

pub fn to_json(breaks: &[BreakingChange]) -> Value {
    let mut entries = Vec::new();
    for broken in breaks {
        entries.extend(broken.causes.iter().map(|cause| {
            json!({
                "field": cause.field,
                "kind": cause.kind,
                "direction": if broken.is_backward { "BACKWARD" } else { "FORWARD" },
                "reader": broken.reader,
                "writer": broken.writer,
                "reason": broken.reason(cause),
            })
        }));
    }
    entries.into()
}
