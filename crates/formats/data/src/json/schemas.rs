//! Converts the `schema` member of a `JsonConverter` envelope to and from a Connect schema.
//!
//! Source: `JsonConverter.asJsonSchema` and `asConnectSchema`.
//!
//! Differs: struct defaults are supported. Java writes them but cannot read them back.

use std::collections::HashSet;
use std::sync::Arc;

use ottla_java::json::{Json, close, integer, is_integer, list, stream_string as string};

use super::read::{Reader, long_value};
use super::write::Style;
use crate::{ConnectError, Field, Result, Schema, SchemaRef, Type};

const PRIMITIVE_TYPES: [(&str, Type); 9] = [
    ("string", Type::String),
    ("int8", Type::Int8),
    ("int16", Type::Int16),
    ("int32", Type::Int32),
    ("int64", Type::Int64),
    ("float", Type::Float32),
    ("double", Type::Float64),
    ("boolean", Type::Boolean),
    ("bytes", Type::Bytes),
];

/// Writes a schema as a JSON object. `field` is its name, if it is a struct's field.
pub fn write(out: &mut Vec<u8>, schema: &Schema, field: Option<&str>, style: Style) -> Result<()> {
    out.extend_from_slice(b"{\"type\":");
    match &schema.ty {
        Type::Array(items) => {
            out.extend_from_slice(b"\"array\",\"items\":");
            write(out, items, None, style)?;
        }
        Type::Map(keys, values) => {
            out.extend_from_slice(b"\"map\",\"keys\":");
            write(out, keys, None, style)?;
            write_key(out, "values");
            write(out, values, None, style)?;
        }
        Type::Struct(fields) => {
            out.extend_from_slice(b"\"struct\",\"fields\":");
            list(out, b"[]", fields, |out, field| {
                write(out, &field.schema, Some(&field.name), style)
            })?;
        }
        simple => string(
            out,
            PRIMITIVE_TYPES
                .iter()
                .find(|(_, ty)| ty == simple)
                .map_or("", |(name, _)| name),
        ),
    }

    write_key(out, "optional");
    out.extend_from_slice(if schema.optional { b"true" } else { b"false" });
    write_string_member(out, "name", schema.name.as_deref());

    if let Some(version) = schema.version {
        write_key(out, "version");
        integer(out, version.into());
    }

    write_string_member(out, "doc", schema.doc.as_deref());
    if !schema.parameters.is_empty() {
        write_key(out, "parameters");
        out.push(b'{');
        for (key, value) in &schema.parameters {
            string(out, key);
            out.push(b':');
            string(out, value);
            out.push(b',');
        }
        close(out, b'}');
    }

    if let Some(default) = schema.default.as_ref().filter(|default| !default.is_null()) {
        write_key(out, "default");
        style.write(out, Some(schema), default)?;
    }

    write_string_member(out, "field", field);
    out.push(b'}');
    Ok(())
}

fn write_key(out: &mut Vec<u8>, name: &str) {
    out.push(b',');
    string(out, name);
    out.push(b':');
}

fn write_string_member(out: &mut Vec<u8>, name: &str, text: Option<&str>) {
    if let Some(text) = text {
        write_key(out, name);
        string(out, text);
    }
}

pub fn read(node: &Json<'_>, reader: &mut Reader) -> Result<SchemaRef> {
    let text = |name| node.get(name).and_then(Json::as_str);
    let mut child_schema = |name, missing_error: &str| match node.get(name) {
        None | Some(Json::Null) => Err(ConnectError::data(missing_error)),
        Some(child) => read(child, reader),
    };

    let ty =
        match text("type").ok_or_else(|| ConnectError::data("Schema must contain 'type' field"))? {
            "array" => Type::Array(child_schema(
                "items",
                "Array schema did not specify the element type",
            )?),
            "map" => {
                let keys = child_schema("keys", "Map schema did not specify the key type")?;
                Type::Map(
                    keys,
                    child_schema("values", "Map schema did not specify the value type")?,
                )
            }
            "struct" => Type::Struct(read_fields(node, reader)?),
            other => match PRIMITIVE_TYPES.iter().find(|(name, _)| *name == other) {
                Some((_, ty)) => ty.clone(),
                None => {
                    return Err(ConnectError::data(format!(
                        "Unknown schema type: {}",
                        other.escape_debug()
                    )));
                }
            },
        };

    build_schema(ty, node, reader)
}

/// Builds a schema of type `ty` with the attributes in `node`, such as its name and default.
fn build_schema(ty: Type, node: &Json<'_>, reader: &mut Reader) -> Result<SchemaRef> {
    let text = |name| node.get(name).and_then(Json::as_str).map(str::to_owned);
    let mut schema =
        Schema::new(ty).with_optional(matches!(node.get("optional"), Some(Json::Bool(true))));
    schema.name = text("name");
    schema.doc = text("doc");

    if let Some(version @ Json::Number(text)) = node.get("version")
        && is_integer(text)
    {
        schema.version = Some(long_value(version)? as i32);
    }

    if let Some(Json::Object(parameters)) = node.get("parameters") {
        for (key, value) in parameters {
            let value = value
                .as_str()
                .ok_or_else(|| ConnectError::data("Schema parameters must have string values."))?;
            schema
                .parameters
                .insert(key.as_ref().to_owned(), value.to_owned());
        }
    }

    if let Some(default) = node.get("default") {
        let default = reader.read(Some(&Arc::new(schema.clone())), default)?;
        if default.is_null() && !schema.optional {
            return Err(ConnectError::data("Invalid default value"));
        }
        schema.default = Some(default).filter(|default| !default.is_null());
    }

    Ok(schema.into())
}

fn read_fields(node: &Json<'_>, reader: &mut Reader) -> Result<Vec<Field>> {
    let Some(Json::Array(nodes)) = node.get("fields") else {
        return Err(ConnectError::data(
            "Struct schema's \"fields\" argument is not an array.",
        ));
    };

    let mut fields = Vec::with_capacity(nodes.len());
    let mut names = HashSet::new();
    for node in nodes {
        let name = node
            .get("field")
            .and_then(Json::as_str)
            .filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| {
            ConnectError::data("Struct schema's field name not specified properly")
        })?;

        if !names.insert(name) {
            return Err(ConnectError::data(format!(
                "Cannot create field because of field name duplication {}",
                name.escape_debug()
            )));
        }
        fields.push(Field::new(name, read(node, reader)?));
    }

    Ok(fields)
}
