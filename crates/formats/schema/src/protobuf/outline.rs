//! Protobuf-specific queries about the messages of a schema.

use super::ProtobufSchema;
use super::codec::{Types, reachable_types};
use super::names::Scope;
use super::tree::{Type, camel_case};
use crate::model::{Schema, SchemaError};

fn message_name_at(schema: &ProtobufSchema, path: &[i32]) -> Option<String> {
    let file = schema.record_file();
    let mut names = Vec::new();
    let mut messages = &file.messages;
    for &index in path {
        let message = messages.get(usize::try_from(index).ok()?)?;
        names.push(message.name.as_str());
        messages = &message.messages;
    }
    Some(file.qualify(&names.join(".")))
}

pub fn message_name(schema: &dyn Schema, path: &[i32]) -> Option<String> {
    schema
        .downcast()
        .and_then(|schema| message_name_at(schema, path))
}

pub fn has_message(schema: &dyn Schema, path: &[i32]) -> bool {
    message_name(schema, path).is_some()
}

/// Returns the indexes and full name of every message. The top-level messages come first.
pub fn all_messages(schema: &dyn Schema) -> Vec<(Vec<i32>, String)> {
    let mut names = Vec::new();
    let mut parents = vec![Vec::new()];
    while let Some(parent) = parents.pop() {
        for path in (0..).map(|index| [&parent[..], &[index]].concat()) {
            let Some(name) = message_name(schema, &path) else {
                break;
            };
            names.push((path.clone(), name));
            parents.push(path);
        }
    }
    names
}

/// Returns the full names of the messages that `protoc` adds for maps and groups.
pub fn implicit_message_names(schema: &dyn Schema) -> Vec<String> {
    let Some(file) = schema.downcast().map(ProtobufSchema::record_file) else {
        return Vec::new();
    };

    let mut names = Vec::new();
    let top_level = file.messages.iter();
    let mut pending = Vec::from_iter(top_level.map(|own| (file.qualify(&own.name), own)));
    while let Some((parent, message)) = pending.pop() {
        for field in &message.fields {
            if matches!(field.kind, Type::Map(..)) {
                let stem = camel_case(&format!("_{}", field.name));
                names.push(format!("{parent}.{stem}Entry"));
            }
        }

        let in_oneofs = message.oneofs.iter().flat_map(|oneof| &oneof.groups);
        let groups = message.groups.iter().chain(in_oneofs);
        names.extend(groups.map(|group| format!("{parent}.{}", group.name)));

        let nested = message.messages.iter();
        pending.extend(nested.map(|own| (format!("{parent}.{}", own.name), own)));
    }
    names
}

/// Returns the full names of the top-level messages and enums.
pub fn top_level_names(schema: &dyn Schema) -> Vec<String> {
    let Some(file) = schema.downcast().map(ProtobufSchema::record_file) else {
        return Vec::new();
    };
    let names = file
        .messages
        .iter()
        .map(|message| &message.name)
        .chain(file.enums.iter().map(|enumeration| &enumeration.name));
    names.map(|name| file.qualify(name)).collect()
}

/// Resolves the message at `path` (returned at index 0) and the types it uses, minus extensions.
pub fn resolve_message_types(schema: &dyn Schema, path: &[i32]) -> Result<Types, SchemaError> {
    let invalid = |reason: &str| SchemaError::Invalid(reason.to_owned());
    let schema: &ProtobufSchema = schema
        .downcast()
        .ok_or_else(|| invalid("the schema is not a Protobuf schema"))?;
    let names = schema.names();
    let root = message_name_at(schema, path)
        .and_then(|name| names.below(Scope::ROOT, &name))
        .filter(|root| names.message(*root).is_some());
    reachable_types(
        &names,
        root.ok_or_else(|| invalid("the schema has no such message"))?,
    )
}
