//! The extra checks that `validateFields` applies to a new schema.

use std::collections::HashMap;

use ottla_schema::{
    CodecOptions, Dependency, Schema, SchemaError, SchemaType, Strictness, protobuf,
};
use serde_json::Value;

pub(super) fn check(schema: &dyn Schema, dependencies: &[Dependency]) -> Result<(), SchemaError> {
    match schema.schema_type() {
        SchemaType::Avro => Ok(()),
        SchemaType::Json => check_property_names(schema.canonical()),
        SchemaType::Protobuf => check_messages(schema.canonical(), dependencies),
    }
}

/// Checks JSON Schema property names. Like Confluent, only inspects plain object schemas.
fn check_property_names(text: &str) -> Result<(), SchemaError> {
    let root: Value = serde_json::from_str(text).unwrap_or_default();
    let is_object = root["type"].is_null() || root["type"] == "object";
    let is_combined = ["allOf", "anyOf", "oneOf"]
        .into_iter()
        .any(|keyword| root.get(keyword).is_some());
    let properties = root["properties"]
        .as_object()
        .filter(|_| is_object && !is_combined);
    match properties.and_then(|properties| properties.keys().find(|name| name.starts_with("$$"))) {
        Some(name) => Err(SchemaError::Invalid(format!(
            "#/properties/{name}: Field names cannot start with $$ prefix"
        ))),
        None => Ok(()),
    }
}

/// Builds the Protobuf messages using only the dependencies that are actually imported.
fn check_messages(text: &str, dependencies: &[Dependency]) -> Result<(), SchemaError> {
    if !text.lines().any(|line| line.starts_with("message ")) {
        return Ok(());
    }
    let mut others: HashMap<&str, &Dependency> = dependencies
        .iter()
        .map(|dependency| (dependency.name.as_str(), dependency))
        .collect();
    let mut imported: Vec<Dependency> = Vec::new();
    let mut pending = protobuf::imports(text)?;
    while let Some(path) = pending.pop() {
        if let Some(dependency) = others.remove(path.as_str()) {
            pending.extend(protobuf::imports(&dependency.text)?);
            imported.push(dependency.clone());
        }
    }
    ottla_schema::parse(SchemaType::Protobuf, text, &imported, Strictness::Stored)?
        .codec(&CodecOptions::default())
        .map(drop)
}
