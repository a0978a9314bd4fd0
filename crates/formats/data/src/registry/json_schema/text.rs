//! Generates a JSON Schema from a Connect schema.

use serde_json::{Value as Json, json};

use super::{ENUM, NAMESPACE, NULL_SYMBOL, values};
use crate::registry::model::{enum_symbols, increment_depth, is_plain_key, is_union};
use crate::registry::options::Options;
use crate::{ConnectError, JsonMap, Logical, Result, Schema, Type};

pub(crate) fn generate_schema(schema: Option<&Schema>, options: Options) -> Result<String> {
    schema
        .map_or(Ok(json!({})), |schema| {
            nullable_schema(schema, None, options, 0)
        })
        .map(|json| json.to_string())
}

/// `index` records the field's position, because JSON properties are unordered.
fn nullable_schema(
    schema: &Schema,
    index: Option<usize>,
    options: Options,
    depth: usize,
) -> Result<Json> {
    let depth = increment_depth(depth)?;
    let mut branches = Vec::from_iter(schema.optional.then(|| json!({"type": "null"})));
    if is_union(schema) {
        for (index, field) in schema.fields().iter().enumerate() {
            branches.push(non_null_schema(&field.schema, Some(index), options, depth)?);
        }
    } else if schema.optional {
        branches.push(non_null_schema(schema, None, options, depth)?);
    } else {
        return non_null_schema(schema, index, options, depth);
    }
    Ok(index.map_or_else(
        || json!({"oneOf": branches}),
        |index| json!({"connect.index": index, "oneOf": branches}),
    ))
}

/// Returns the JSON Schema of the non-null values. `index` is a field's position in its struct.
fn non_null_schema(
    schema: &Schema,
    index: Option<usize>,
    options: Options,
    depth: usize,
) -> Result<Json> {
    let type_name = schema.ty.name().to_lowercase();
    let (mut json, connect_type) = match &schema.ty {
        Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64 => {
            (json!({"type": "integer"}), Some(type_name))
        }
        Type::Float32 | Type::Float64 => (json!({"type": "number"}), Some(type_name)),
        Type::Boolean => (json!({"type": "boolean"}), None),
        Type::String if schema.parameters.contains_key(ENUM) => {
            let symbols = enum_symbols(schema, ENUM)
                .map(|(symbol, _)| (symbol != NULL_SYMBOL).then_some(symbol));
            (json!({"enum": symbols.collect::<Vec<_>>()}), None)
        }
        Type::String => (json!({"type": "string"}), None),
        Type::Bytes if options.numeric_decimals && schema.logical() == Some(Logical::Decimal) => {
            (json!({"type": "number"}), Some(type_name))
        }
        Type::Bytes => (json!({"type": "string"}), Some(type_name)),
        Type::Array(items) => (
            json!({"type": "array", "items": nullable_schema(items, None, options, depth)?}),
            None,
        ),
        Type::Map(key, value) if is_plain_key(key) => (
            json!({
                "type": "object",
                "additionalProperties": nullable_schema(value, None, options, depth)?,
            }),
            Some(type_name),
        ),
        Type::Map(key, value) => {
            let entry = json!({
                "key": nullable_schema(key, Some(0), options, depth)?,
                "value": nullable_schema(value, Some(1), options, depth)?,
            });
            (
                json!({"type": "array", "items": {"type": "object", "properties": entry}}),
                Some(type_name),
            )
        }
        Type::Struct(fields) => {
            let properties = fields.iter().enumerate().map(|(index, field)| {
                Ok((
                    field.name.clone(),
                    nullable_schema(&field.schema, Some(index), options, depth)?,
                ))
            });
            let mut json =
                json!({"type": "object", "properties": properties.collect::<Result<JsonMap>>()?});
            if options.closes_objects {
                json["additionalProperties"] = false.into();
            }
            (json, None)
        }
    };

    let mut default = Vec::new();
    schema
        .default
        .iter()
        .try_for_each(|value| values::write(Some(schema), value, options, depth, &mut default))?;

    let parameters = schema
        .parameters
        .iter()
        .filter(|(key, _)| !key.starts_with(NAMESPACE));
    let parameters: JsonMap = parameters
        .map(|(key, value)| (key.clone(), value.as_str().into()))
        .collect();

    for (key, value) in [
        ("title", schema.name.as_deref().map(Json::from)),
        ("description", schema.doc.as_deref().map(Json::from)),
        (
            "default",
            (!default.is_empty())
                .then(|| serde_json::from_slice(&default))
                .transpose()
                .map_err(ConnectError::data)?,
        ),
        ("connect.index", index.map(Json::from)),
        ("connect.version", schema.version.map(Json::from)),
        ("connect.type", connect_type.map(Json::from)),
        (
            "connect.parameters",
            (!parameters.is_empty()).then(|| parameters.into()),
        ),
    ] {
        if let Some(value) = value {
            json[key] = value;
        }
    }

    Ok(json)
}
