//! Parses Avro, Protobuf and JSON Schema like a Schema Registry, computes canonical texts, checks
//! compatibility, and converts records to and from JSON. Start with [`parse`].
//!
//! Invariant: no I/O or clock access. A `$ref` or import only resolves to a given [`Dependency`].
//!
//! Invariant: input is untrusted, and [`limits`] are checked before time, memory or stack is spent.
//!
//! This crate is internal: it may change in any release, and `ottla` does not re-export it.

pub mod avro;
pub mod compatibility;
mod fault;
pub mod fields;
pub mod hazards;
pub mod identity;
pub mod json;
pub mod limits;
mod model;
pub mod names;
pub mod protobuf;
pub mod tags;

use std::sync::Arc;

pub use self::model::{
    BYTES_MARK, Codec, CodecError, CodecOptions, Dependency, FIELD_NAME_SEPARATOR, Incompatibility,
    Schema, SchemaError, SchemaType, Strictness,
};

/// Parses a schema. `dependencies` lists its transitive references in dependency order.
pub fn parse(
    schema_type: SchemaType,
    text: &str,
    dependencies: &[Dependency],
    strictness: Strictness,
) -> Result<Arc<dyn Schema>, SchemaError> {
    limits::check_size(text, dependencies)?;
    match schema_type {
        SchemaType::Avro => avro::parse(text, dependencies, strictness),
        SchemaType::Json => json::parse(text, dependencies, strictness),
        SchemaType::Protobuf => protobuf::parse(text, dependencies, strictness),
    }
}

/// Returns the records and fields that have tags in the schema's text.
pub fn find_tags(schema: &dyn Schema) -> Result<Vec<tags::EntityTags>, SchemaError> {
    let mut found = tags::TagCollector::default();
    match schema.schema_type() {
        SchemaType::Avro => avro::tags::find(schema, &mut found),
        SchemaType::Json => json::tags::find(schema, &mut found),
        SchemaType::Protobuf => protobuf::tags::find(schema, &mut found),
    }?;
    Ok(found.into_list())
}

/// Applies `added` and then `removed` to the schema's tags, and returns the new schema text.
pub fn edit_tags(
    schema: &dyn Schema,
    added: &[tags::EntityTags],
    removed: &[tags::EntityTags],
) -> Result<String, SchemaError> {
    let edits = tags::group_edits_by_path(added, removed);
    match schema.schema_type() {
        SchemaType::Avro => avro::tags::edit(schema, &edits),
        SchemaType::Json => json::tags::edit(schema, &edits),
        SchemaType::Protobuf => protobuf::tags::edit(schema, &edits),
    }
}
