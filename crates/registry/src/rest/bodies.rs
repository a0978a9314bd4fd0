//! Response bodies for schema versions. Each kind has its own field order.

use std::collections::BTreeSet;

use ottla_schema::fields::object_without_empty;
use ottla_schema::names;
use ottla_schema::tags::EntityTags;
use serde_json::{Value, json};

use super::call::ApiRequest;
use crate::rules::error::Result;
use crate::rules::parser::{self, Schemas};
use crate::rules::tags;
use crate::store::version::{SchemaContent, Version};

/// Applies the `format` and `referenceFormat` parameters. Only `format` needs parsing.
pub(super) fn format_content(
    schemas: Schemas<'_>,
    call: &ApiRequest,
    version: &Version,
) -> Result<SchemaContent> {
    let mut content = SchemaContent::clone(&version.content);
    if let Some(format) = call.format() {
        let formatted = schemas.parse_stored(version)?.formatted(format);
        content.text = formatted
            .map_err(|error| parser::invalid(&content, &error.to_string()))?
            .into();
    }
    if call.text("referenceFormat") == Some("qualified") {
        for reference in &mut content.references {
            reference.subject = names::resolve_relative(&version.subject, &reference.subject);
        }
    }
    Ok(content)
}

/// Adds the records and fields that match the `findTags` parameter (`*` for any tag) to `body`.
pub(super) fn add_matching_tags(
    schemas: Schemas<'_>,
    call: &ApiRequest,
    version: &Version,
    mut body: Value,
) -> Result<Value> {
    let wanted: BTreeSet<&str> = call.texts("findTags").collect();
    if wanted.is_empty() {
        return Ok(body);
    }

    let mut found = tags::version_tags(schemas, version)?;
    found.retain(|tagged| {
        wanted.contains("*") || tagged.tags.iter().any(|tag| wanted.contains(tag.as_str()))
    });

    if let Some(fields) = body.as_object_mut().filter(|_| !found.is_empty()) {
        let place = fields
            .keys()
            .position(|name| ["maxId", "ts"].contains(&name.as_str()))
            .unwrap_or(fields.len());
        fields.shift_insert(
            place,
            "schemaTags".to_owned(),
            found.iter().map(EntityTags::to_json).collect(),
        );
    }

    Ok(body)
}

/// Serializes a body, avoiding the formatter overhead of `to_string`.
pub(super) fn serialize(body: &Value) -> String {
    serde_json::to_string(body).expect("a JSON value has only strings as keys")
}

fn state_fields(version: &Version) -> [(&'static str, Value); 2] {
    [
        ("ts", json!(version.timestamp)),
        ("deleted", json!(version.timestamp.map(|_| version.deleted))),
    ]
}

/// Builds the response body for one version, which is also the format of `/schemas` entries.
pub(super) fn version(version: &Version, content: &SchemaContent, aliases: &[String]) -> Value {
    let mut fields = vec![
        ("subject", json!(*version.subject)),
        ("version", json!(version.number)),
        ("id", json!(version.id)),
    ];
    fields.push(("guid", version.guid.to_string().into()));
    fields.extend(content.to_fields());
    fields.extend(state_fields(version));
    fields.push(("aliases", json!(aliases)));
    object_without_empty(fields)
}

pub(super) fn registration_response(version: &Version, content: &SchemaContent) -> Value {
    let mut fields = vec![
        ("id", json!(version.id)),
        ("version", json!(version.number)),
        ("guid", version.guid.to_string().into()),
    ];
    fields.extend(content.to_fields());
    fields.extend(state_fields(version));
    object_without_empty(fields)
}

/// Builds the response to a lookup by id or, if `with_subject` is false, by GUID.
pub(super) fn schema(
    version: &Version,
    content: &SchemaContent,
    with_subject: bool,
    max_id: Option<i32>,
) -> Value {
    let mut fields = if with_subject {
        vec![
            ("subject", json!(*version.subject)),
            ("version", json!(version.number)),
        ]
    } else {
        Vec::new()
    };

    let [schema_type, references, metadata, rule_set, text] = content.to_fields();
    fields.extend([
        ("guid", version.guid.to_string().into()),
        schema_type,
        text,
        references,
        metadata,
        rule_set,
        ("maxId", json!(max_id)),
    ]);

    fields.extend(state_fields(version));
    object_without_empty(fields)
}
