//! Derives an index mapping from a schema.

use ottla_connect_api::{Logical, Schema, Type};
use serde_json::{Map, json};

use crate::forms::LogicalType;

/// Returns whether a map with such keys is written as a list of `{"key":…,"value":…}`.
pub(crate) fn is_written_as_entry_list(keys: &Schema, has_compact_maps: bool) -> bool {
    !has_compact_maps || keys.ty != Type::String
}

pub(crate) fn mapping(schema: &Schema, has_compact_maps: bool) -> serde_json::Value {
    nested_mapping(schema, has_compact_maps, false)
}

/// Map values keep their raw representation.
fn nested_mapping(schema: &Schema, has_compact_maps: bool, is_in_map: bool) -> serde_json::Value {
    if let Some(meaning) = LogicalType::from_schema(schema).filter(|_| !is_in_map) {
        return meaning.mapping();
    }

    let inner = |inner| {
        nested_mapping(
            inner,
            has_compact_maps,
            is_in_map || matches!(schema.ty, Type::Map(..)),
        )
    };

    let name = match (&schema.ty, schema.logical()) {
        (_, Some(Logical::Date | Logical::Time | Logical::Timestamp)) => "date",
        (_, Some(Logical::Decimal)) | (Type::Float64, _) => "double",
        (Type::Float32, _) => "float",
        (Type::Int8, _) => "byte",
        (Type::Int16, _) => "short",
        (Type::Int32, _) => "integer",
        (Type::Int64, _) => "long",
        (Type::Boolean, _) => "boolean",
        (Type::Bytes, _) => "binary",
        (Type::String, _) => {
            return json!({
                "type": "text",
                "fields": {"keyword": {"type": "keyword", "ignore_above": 256}},
            });
        }
        (Type::Array(items), _) => return inner(items),
        (Type::Map(keys, values), _) if is_written_as_entry_list(keys, has_compact_maps) => {
            return json!({"properties": {"key": inner(keys), "value": inner(values)}});
        }
        (Type::Map(..), _) => "object",
        (Type::Struct(fields), _) => {
            return json!({
                "properties": fields
                    .iter()
                    .map(|field| (field.name.clone(), inner(&field.schema)))
                    .collect::<Map<_, _>>(),
            });
        }
    };

    json!({"type": name})
}
