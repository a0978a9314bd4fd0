//! Chooses the JSON type of a CSV cell.
//!
//! Invariant: a cell is a string unless the value schema requires another type. Types are never
//! guessed from the data, which would turn the postal code 01067 into a number.

use ottla_schema::{Schema, SchemaType};
use serde_json::Value;

use crate::json_tokens::is_json;
use crate::record_json::write_text;

/// Limits how many union branches and references are followed, since they can form a cycle.
const MAX_TYPE_RESOLUTION_STEPS: usize = 256;

/// The column types that the value schema prescribes.
pub(super) enum FieldTypes {
    Strings,
    /// Protobuf's JSON accepts a string for every scalar type.
    Protobuf,
    /// An Avro schema or a JSON Schema.
    Declared(Value),
}

impl FieldTypes {
    pub(super) fn from_schema(schema: Option<&dyn Schema>) -> FieldTypes {
        match schema {
            None => FieldTypes::Strings,
            Some(schema) if schema.schema_type() == SchemaType::Protobuf => FieldTypes::Protobuf,
            Some(schema) => serde_json::from_str(schema.canonical())
                .map_or(FieldTypes::Strings, FieldTypes::Declared),
        }
    }

    /// Returns the JSON types that the Avro or JSON schema allows for the column `name`.
    pub(super) fn column_type(&self, name: &str) -> CellType {
        let mut found = CellType {
            string: matches!(self, FieldTypes::Strings),
            ..CellType::default()
        };
        let FieldTypes::Declared(root) = self else {
            return found;
        };

        let referenced = |node: &Value| root.pointer(node["$ref"].as_str()?.strip_prefix('#')?);
        let avro_field = root["fields"]
            .as_array()
            .and_then(|fields| fields.iter().find(|field| field["name"] == name));
        let json_property = &referenced(root).unwrap_or(root)["properties"][name];
        let mut pending = vec![avro_field.unwrap_or(json_property)];

        for _ in 0..MAX_TYPE_RESOLUTION_STEPS {
            match pending.pop() {
                Some(Value::String(name)) => match name.as_str() {
                    "string" => found.string = true,
                    "null" => found.null = true,
                    "boolean" => found.boolean = true,
                    "int" | "long" | "float" | "double" | "integer" | "number" | "array"
                    | "map" | "record" | "object" => found.json = true,
                    _ => {}
                },
                Some(Value::Array(branches)) => pending.extend(branches),
                Some(node) => pending.extend(
                    ["type", "oneOf", "anyOf", "allOf"]
                        .iter()
                        .filter_map(|key| node.get(key))
                        .chain(referenced(node)),
                ),
                None => break,
            }
        }
        found
    }
}

/// The types that a column accepts.
#[derive(Clone, Copy, Default)]
pub(super) struct CellType {
    string: bool,
    null: bool,
    boolean: bool,
    /// Whether the column accepts numbers, arrays or objects, written as JSON.
    json: bool,
}

impl CellType {
    pub(super) fn accepts_empty_cell(self) -> bool {
        self.string || self.null
    }

    /// Appends `"name":value,`. A cell that does not fit stays a string, for the encoder to reject.
    pub(super) fn write_field(self, name: &str, cell: &str, out: &mut Vec<u8>) {
        let literal = match cell {
            "" if self.null => Some("null"),
            _ if self.string => None,
            // Omit an empty cell, so that the schema's default applies.
            "" => return,
            _ if self.json && is_json(cell) => Some(cell),
            _ => ["true", "false"]
                .into_iter()
                .find(|word| self.boolean && cell.eq_ignore_ascii_case(word)),
        };

        write_text(out, name);
        out.push(b':');
        match literal {
            Some(json) => out.extend_from_slice(json.as_bytes()),
            None => write_text(out, cell),
        }
        out.push(b',');
    }
}
